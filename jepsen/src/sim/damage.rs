//! Damages a node's files, as long as every committed record keeps an intact copy on another node.
//!
//! A committed record is on at least two nodes. So only one node at a time may be damaged or short
//! of records, unless the damage of each is confined to other offsets. A node counts as damaged
//! until `repair` has seen it whole again.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla::metadata::{MetadataImage, PartitionIndex};
use ottla::replica::{ReplicaKey, Replicas};
use ottla_storage::batch::{BatchHeader, HEADER_SIZE};
use ottla_storage::fs::Fs;
use ottla_storage::journal::{Journal, LogKey};
use ottla_storage::log_dir::LogStatus;
use ottla_storage::{LogId, LogView};

use super::check::log_of;
use super::log_content::raw;
use super::machine::Ending;
use super::node::{Node, data_path};
use super::plan::{Damage, Harm, Target};
use super::world::World;
use crate::disk::SimDisk;
use crate::rng::Rng;

const SECTOR: usize = 512;
/// The base offset, the length and the leader epoch of a batch, which its CRC does not cover.
const UNCOVERED: usize = 16;

/// Damage that a node has not repaired yet.
#[derive(Clone, Debug)]
pub(super) struct Injury {
    /// The log whose records may be lost, if the damage is to one log's segments.
    pub(super) log: Option<ReplicaKey>,
    /// The offsets that may be lost, if the damage cannot spread to others.
    pub(super) confined_to: Option<Range<u64>>,
    /// The boot of a process that may not notice the damage, because the file is read or looked up
    /// only at startup.
    pub(super) hidden_from: Option<u64>,
}

impl Injury {
    fn is_apart_from(&self, other: &Self) -> bool {
        let both = self.confined_to.as_ref().zip(other.confined_to.as_ref());
        both.is_some_and(|(a, b)| self.log != other.log || a.end <= b.start || b.end <= a.start)
    }
}

impl World<'_> {
    pub(super) fn damage(&mut self, node: usize, damage: Damage) {
        let image = self.quorum.image();
        let mut rng = Rng::new(damage.seed);
        let Some(machine) = self.nodes.get(node) else {
            return;
        };
        let files = files(&machine.disk, damage.target);
        let Some(path) = files.get(rng.index(files.len())) else {
            return;
        };
        let is_running = machine.process.is_some();
        let has_records = matches!(damage.target, Target::Segment | Target::LogDirectory);
        let is_in_place = damage.target == Target::Segment
            && matches!(damage.harm, Harm::FlipBit | Harm::ZeroSector);
        let key = key_of(&image, path);
        let settled = key.and_then(|key| settled_offsets(machine, key, path));
        let injury = Injury {
            log: key.filter(|_| has_records),
            confined_to: settled.clone().filter(|_| is_in_place),
            hidden_from: (is_running && !is_in_place).then_some(machine.boot),
        };
        if !self.may_injure(node, &injury) || !distrust(machine) {
            return;
        }
        match (damage.target, damage.harm) {
            (Target::LogDirectory, _) => machine.disk.lose(path.parent().unwrap_or(path)),
            (_, Harm::Remove) => machine.disk.lose(path),
            (Target::Segment, Harm::FlipBit) => {
                let synced = key.and_then(|key| durable_recovery_point(machine, key, damage.seed));
                machine.disk.corrupt(path, |bytes| {
                    let at = byte_of_a_batch(bytes, settled.is_some(), &mut rng);
                    let intact = bytes.clone();
                    inflict(bytes, Harm::FlipBit, at, &mut rng);
                    if has_undetectable_epoch(&intact, bytes, synced) {
                        *bytes = intact;
                        inflict(bytes, Harm::FlipBit, at + UNCOVERED, &mut rng);
                    }
                });
            }
            (_, harm) => machine.disk.corrupt(path, |bytes| {
                let at = rng.index(bytes.len());
                inflict(bytes, harm, at, &mut rng);
            }),
        }
        self.tell(|| format!("DAMAGE on {}: {damage:?} {}", node + 1, path.display()));
        self.counts.add(damage.target.kind());
        self.counts.add(damage.harm.kind());
        self.counts.add(if is_running {
            "damage under a running node"
        } else {
            "damage under a stopped node"
        });
        self.injure(node, injury, has_records);
    }

    /// Notes a hole that a power cut has caused by tearing the journal and also losing a log's
    /// first segment. The node cannot tell that from damage.
    pub(super) fn note_torn_journal(&mut self, node: usize) {
        let Some(machine) = self.nodes.get_mut(node).filter(|it| !it.is_injured()) else {
            return;
        };
        let Some(process) = &machine.process else {
            return;
        };
        let lacks_beginning = |log: Arc<LogView>| {
            log.holes()
                .next()
                .is_some_and(|hole| hole.start <= log.log_start())
        };
        // The log may stay closed until a later start, which finds the journal rewritten.
        // Only a damaged journal casts doubt on a log that does not exist.
        let nothing = LogKey {
            log: LogId::new(ottla::wire::Uuid::nil()),
            partition: 0,
        };
        if process.directory.is_in_doubt(nothing) {
            self.torn.insert(node);
        }
        let has_hole = || {
            process
                .all_replicas()
                .values()
                .any(|replica| log_of(&replica.view()).is_some_and(lacks_beginning))
        };
        if self.torn.contains(&node) && has_hole() {
            machine.injuries.push(Injury {
                log: None,
                confined_to: None,
                hidden_from: None,
            });
            self.oracle.forget_contents(node, true);
        }
    }

    /// Takes a snapshot of a node's disk, whether or not the node runs.
    pub(super) fn back_up(&mut self, node: usize) {
        if let Some(machine) = self.nodes.get_mut(node) {
            machine.backup = Some((machine.disk.fork(), machine.log_index));
        }
    }

    /// Replaces the node's disk with its snapshot.
    pub(super) fn restore(&mut self, node: usize) {
        let injury = Injury {
            log: None,
            confined_to: None,
            hidden_from: None,
        };
        // With `flush.on.ack` the controller trusts one member's disk if the others stay away, and
        // a restored one looks intact.
        if self.plan.shape.flush_on_ack || !self.may_injure(node, &injury) {
            return;
        }
        let backup = self.nodes.get_mut(node).and_then(|it| it.backup.take());
        let Some((disk, log_index)) = backup else {
            return;
        };
        self.end(node, Ending::Killed);
        disk.crash(self.rng.next_u64());
        if let Some(machine) = self.nodes.get_mut(node) {
            (machine.disk, machine.log_index) = (disk, log_index);
        }
        self.counts.add("older data directory restored");
        self.injure(node, injury, true);
    }

    fn may_injure(&self, node: usize, injury: &Injury) -> bool {
        let is_alone = self
            .degraded
            .iter()
            .chain(&self.armed)
            .all(|at| *at == node);
        let are_others_whole = is_alone || (self.plan.shape.flush_on_ack && self.wiped.is_empty());
        let mut injuries = self.nodes.iter().flat_map(|machine| &machine.injuries);
        let is_first = injuries.clone().next().is_none();
        are_others_whole
            && (is_first || (self.armed.is_empty() && injuries.all(|it| it.is_apart_from(injury))))
    }

    fn injure(&mut self, node: usize, injury: Injury, loses_records: bool) {
        if !self.has_had_damage {
            self.counts.add("history with disk damage");
        }
        self.has_had_damage = true;
        self.oracle.forget_contents(node, loses_records);
        if let Some(machine) = self.nodes.get_mut(node) {
            machine.injuries.push(injury);
        }
        if self.injured().count() > 1 {
            self.counts.add("damage on two nodes at once");
        }
    }

    /// The nodes that have damage.
    pub(super) fn injured(&self) -> impl Iterator<Item = usize> {
        let nodes = self.nodes.iter().enumerate();
        nodes.filter_map(|(node, machine)| machine.is_injured().then_some(node))
    }
}

/// The non-empty files of the kind `target`.
fn files(disk: &SimDisk, target: Target) -> Vec<PathBuf> {
    let fs = disk.mount();
    let within = |dir: &Path| {
        let names = fs.list(dir).unwrap_or_default().into_iter();
        names.map(|name| dir.join(name)).collect::<Vec<_>>()
    };
    let mut all = within(data_path());
    // Directories with a suffix hold deleted or stray logs.
    let logs = all.iter().filter(|path| path.extension().is_none());
    let of_logs: Vec<_> = logs.flat_map(|dir| within(dir)).collect();
    all.extend(of_logs);
    all.retain(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let is_kind = match (target, name.rsplit('.').next().unwrap_or_default()) {
            (Target::Segment | Target::LogDirectory, suffix) => suffix == "log",
            (Target::Index, suffix) => matches!(suffix, "index" | "timeindex"),
            (Target::Journal, suffix) => name == "partition-journal" || suffix == "wal",
            (Target::Checkpoint, suffix) => {
                matches!(
                    suffix,
                    "snapshot" | "metadata" | "checksums" | "kafka_cleanshutdown"
                ) || name.ends_with("-checkpoint")
            }
        };
        is_kind && disk.read(path).is_some_and(|bytes| !bytes.is_empty())
    });
    all
}

/// The partition to which a file of a log belongs.
fn key_of(image: &MetadataImage, path: &Path) -> Option<ReplicaKey> {
    let (topic, index) = path.parent()?.file_name()?.to_str()?.rsplit_once('-')?;
    Some(ReplicaKey {
        topic: image.topics().by_name(topic)?.id(),
        partition: PartitionIndex::from_wire(index.parse().ok()?)?,
    })
}

/// The offsets of a segment, if it is sealed and synced. Damage in any other segment may be
/// mistaken for a torn tail, which ends the log.
fn settled_offsets(machine: &Node, key: ReplicaKey, segment: &Path) -> Option<Range<u64>> {
    let base_of = |name: &str| name.strip_suffix(".log")?.parse::<u64>().ok();
    let base = base_of(segment.file_name()?.to_str()?)?;
    let names = machine.disk.mount().list(segment.parent()?).ok()?;
    let next = names
        .iter()
        .filter_map(|name| base_of(name))
        .find(|it| *it > base)?;
    let directory = &machine.process.as_ref()?.directory;
    let synced = raw(directory.log(Replicas::log_key(key))?.recovery_point);
    (next <= synced).then_some(base..next)
}

/// Makes a running node verify its next reads, as it does when it notices that pages came from the
/// disk again. Returns false if it has an open log that cannot be reached at present.
fn distrust(machine: &Node) -> bool {
    let Some(process) = &machine.process else {
        return true;
    };
    process.all_replicas().into_iter().all(|(key, replica)| {
        let log = log_of(&replica.view());
        log.inspect(|log| log.distrust()).is_some()
            || !matches!(
                process.directory.status(Replicas::log_key(key)),
                LogStatus::Open
            )
    })
}

/// The positions and headers of a segment's batches.
fn headers(bytes: &[u8]) -> Vec<(usize, BatchHeader)> {
    let mut batches = Vec::new();
    let mut at = 0;
    while let Some(header) = bytes
        .get(at..)
        .and_then(|rest| BatchHeader::decode(rest).ok())
    {
        batches.push((at, header));
        at += header.size();
    }
    batches
}

/// The recovery point that a log would have if the power failed now, or `None` if the journal would
/// not know the log.
fn durable_recovery_point(machine: &Node, key: ReplicaKey, seed: u64) -> Option<u64> {
    let disk = machine.disk.fork();
    disk.crash(seed);
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    let journal = Journal::open(&fs, data_path()).ok()?;
    Some(raw(journal.state(Replicas::log_key(key))?.recovery_point))
}

/// Whether a batch above the recovery point has got a wrong leader epoch that fits between its
/// neighbours. No file can contradict it.
fn has_undetectable_epoch(intact: &[u8], damaged: &[u8], recovery_point: Option<u64>) -> bool {
    let before = headers(intact);
    let after = headers(damaged);
    let fits =
        before.len() == after.len() && after.is_sorted_by_key(|(_, header)| header.leader_epoch());
    fits && before.iter().zip(&after).any(|((_, old), (_, new))| {
        let is_unsynced = recovery_point.is_none_or(|point| raw(old.last_offset()) >= point);
        is_unsynced && old.leader_epoch() != new.leader_epoch()
    })
}

/// A position in one of a segment's batches, half of the time in its header. Nothing follows the
/// last batch of an unsynced log to confirm the fields that its CRC leaves out, so those are
/// spared.
fn byte_of_a_batch(bytes: &[u8], is_settled: bool, rng: &mut Rng) -> usize {
    let batches = headers(bytes);
    let chosen = rng.index(batches.len());
    let (start, size) = batches
        .get(chosen)
        .map_or((0, bytes.len()), |(at, header)| (*at, header.size()));
    let is_spared = !is_settled && chosen + 1 >= batches.len();
    let from = if is_spared { UNCOVERED } else { 0 };
    let to = match rng.below(4) {
        0 if !is_spared => UNCOVERED,
        0 | 1 => HEADER_SIZE,
        _ => size,
    };
    start + from + rng.index(to.saturating_sub(from))
}

fn inflict(bytes: &mut Vec<u8>, harm: Harm, at: usize, rng: &mut Rng) {
    match harm {
        Harm::FlipBit => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << rng.below(8);
            }
        }
        Harm::ZeroSector => {
            let sector = bytes.chunks_mut(SECTOR).nth(at / SECTOR);
            sector.unwrap_or_default().fill(0);
        }
        Harm::Shorten | Harm::Remove => bytes.truncate(at),
    }
}
