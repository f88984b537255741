//! The model of the metadata quorum: one linear log that the nodes follow, each at its own pace.
//!
//! - An entry is in the log exactly once and permanently, and only a leader that reached a majority
//!   can add one (Q1, Q2).
//! - If a leader is deposed before its proposal is committed, the next leader may or may not commit
//!   it. No node can tell which.
//! - A reference state machine applies every entry at once. Every node's image is compared with its
//!   image (M1).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla::controller::MetadataMachine;
use ottla::controller::machine::{Applied, MachineError};
use ottla::metadata::{ImageVersion, MetadataImage, Publisher};
use ottla_raft::{LogIndex, StateMachine as _};

use super::check::Violation;

/// Entries between two snapshots.
const SNAPSHOT_EVERY: usize = 7;

/// An entry that a leader has proposed.
#[derive(Clone, Debug)]
pub(super) struct Proposal {
    pub(super) number: u64,
    pub(super) by: usize,
    pub(super) boot: u64,
    pub(super) bytes: Vec<u8>,
}

/// The log, its leader, and the image that results from the log.
pub(super) struct Quorum {
    entries: Vec<Vec<u8>>,
    snapshots: BTreeMap<usize, Vec<u8>>,
    pub(super) term: u64,
    pub(super) leader: Option<usize>,
    /// The boot of the process that was elected. A later process on the same machine is not the
    /// leader.
    pub(super) leader_boot: u64,
    pub(super) pending: Option<Proposal>,
    /// Since when the leader has had no majority.
    pub(super) alone_since: Option<u64>,
    machine: MetadataMachine,
    publisher: Publisher,
    /// The image's version and digest after each number of entries, starting with zero.
    digests: Vec<(ImageVersion, u64)>,
}

/// A state machine and where it publishes.
pub(super) fn machine() -> (MetadataMachine, Publisher) {
    let publisher = Publisher::default();
    // A state machine that fails keeps its old image, which the comparison with the reference image
    // detects.
    let on_fatal = Box::new(|_: &MachineError| ());
    (MetadataMachine::new(publisher.clone(), on_fatal), publisher)
}

impl Quorum {
    pub(super) fn new() -> Self {
        let (machine, publisher) = machine();
        let image = publisher.image();
        Self {
            entries: Vec::new(),
            snapshots: BTreeMap::new(),
            term: 0,
            leader: None,
            leader_boot: 0,
            pending: None,
            alone_since: None,
            machine,
            publisher,
            digests: vec![(ImageVersion::default(), image.digest())],
        }
    }

    /// How many entries there are.
    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    /// The image that results from the whole log.
    pub(super) fn image(&self) -> Arc<MetadataImage> {
        self.publisher.image()
    }

    /// Adds an entry. Returns the images before and after it, and the result of applying it.
    pub(super) fn commit(
        &mut self,
        bytes: Vec<u8>,
    ) -> (Arc<MetadataImage>, Arc<MetadataImage>, Option<Applied>) {
        let before = self.image();
        let answer = self.machine.apply(index(self.entries.len()), &bytes);
        self.entries.push(bytes);
        let after = self.image();
        self.digests.push((after.version(), after.digest()));
        if self.entries.len().is_multiple_of(SNAPSHOT_EVERY) {
            self.snapshots
                .insert(self.entries.len(), self.machine.snapshot());
        }
        (before, after, Applied::decode(&answer))
    }

    /// Advances a state machine from `from` to `to` entries, and returns the result of the last
    /// one.
    pub(super) fn apply(
        &self,
        machine: &mut MetadataMachine,
        from: usize,
        to: usize,
    ) -> Option<Applied> {
        let mut last = None;
        for (position, entry) in self.entries.iter().enumerate().take(to).skip(from) {
            last = Applied::decode(&machine.apply(index(position), entry));
        }
        last
    }

    /// The latest snapshot that has at most `most` entries, and how many it has.
    pub(super) fn snapshot(&self, most: usize) -> Option<(usize, &[u8])> {
        let (count, bytes) = self.snapshots.range(..=most).next_back()?;
        Some((*count, bytes))
    }

    /// The state machine of a process that starts with `count` entries on its disk, built from a
    /// snapshot and the rest of the log.
    pub(super) fn restored(
        &self,
        count: usize,
    ) -> Result<(MetadataMachine, Publisher, usize), Violation> {
        let (mut machine, publisher) = machine();
        let mut at = 0;
        if let Some((covers, bytes)) = self.snapshot(count) {
            restore(&mut machine, covers, bytes)?;
            at = covers;
        }
        self.apply(&mut machine, at, count);
        self.check(&publisher.image(), count)?;
        Ok((machine, publisher, count))
    }

    /// M1, Q1: a node that has applied `count` entries has the same image as the reference had
    /// then.
    pub(super) fn check(&self, image: &MetadataImage, count: usize) -> Result<(), Violation> {
        if self.digests.get(count) == Some(&(image.version(), image.digest())) {
            return Ok(());
        }
        let text = format!("a node's image after {count} entries is another one");
        Err(Violation::new("M1", text))
    }

    /// M1: a replay of the whole log, and each snapshot with the rest of it, make the same image.
    pub(super) fn check_replays(&self) -> Result<(), Violation> {
        let starts = std::iter::once((0, None)).chain(
            self.snapshots
                .iter()
                .map(|(count, bytes)| (*count, Some(bytes))),
        );
        for (from, snapshot) in starts {
            let (mut machine, publisher) = machine();
            if let Some(bytes) = snapshot {
                restore(&mut machine, from, bytes)?;
            }
            self.apply(&mut machine, from, self.entries.len());
            if publisher.image().digest() != self.image().digest() {
                return Err(Violation::new(
                    "M1",
                    format!("the log replayed from entry {from} makes another image"),
                ));
            }
        }
        Ok(())
    }
}

/// Restores a state machine from a snapshot.
pub(super) fn restore(
    machine: &mut MetadataMachine,
    covers: usize,
    bytes: &[u8],
) -> Result<(), Violation> {
    let restored = machine.restore(index(covers), bytes);
    restored.map_err(|error| Violation::new("M1", format!("a snapshot can't be loaded: {error}")))
}

fn index(position: usize) -> LogIndex {
    LogIndex(u64::try_from(position).unwrap_or(u64::MAX))
}
