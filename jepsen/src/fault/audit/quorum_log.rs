//! Follows one node's copy of the quorum's log on its disk, while the node writes it.
//!
//! A power cut or a new disk may remove frames that were already read. Each read therefore starts
//! at the last frame read. If that frame is gone, the log is read again from its start.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use ottla_raft::inspect::{self, Frame, Item, Payload};

use crate::fault::replicas::segments;

/// The size of the first read. More is read if a frame extends beyond it.
const READ_BYTES: u64 = 8 << 10;

/// A fact in a node's log that can never change again.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fact {
    /// An entry is committed.
    Entry {
        index: u64,
        term: u64,
        payload: Payload,
    },
    /// A majority has elected a node.
    Leader { term: u64, node: u64 },
}

/// A reader's place in one log.
#[derive(Debug, Default)]
pub(super) struct QuorumLog {
    /// The frame that was read last, and its segment.
    last: Option<(PathBuf, Frame)>,
    /// Term and payload of entries that are not known to be committed, by index.
    open: BTreeMap<u64, (u64, Payload)>,
    /// One above the index of the last entry.
    pub(super) end: u64,
}

impl QuorumLog {
    /// Reads the new frames. Returns `None` while the files are being replaced, and `end` is then
    /// meaningless.
    pub(super) fn read(&mut self, dir: &Path, facts: &mut Vec<Fact>) -> Option<()> {
        let read = self.read_on(dir, facts);
        if read.is_none() {
            *self = Self::default();
        }
        read
    }

    fn read_on(&mut self, dir: &Path, facts: &mut Vec<Fact>) -> Option<()> {
        let mut paths = segments(dir).ok()?;
        paths.retain(|path| !path.ends_with("spare.log"));
        if let Some((path, last)) = self.last.clone() {
            let mut frames = frames(&path, last.position)?.into_iter();
            frames.next().filter(|first| *first == last)?;
            frames.for_each(|frame| self.take(&path, frame, facts));
            paths.retain(|later| *later > path);
        }
        for path in paths {
            let frames = frames(&path, 0)?;
            let first = frames.first()?.sequence;
            if self
                .last
                .as_ref()
                .is_some_and(|(_, last)| last.sequence + 1 != first)
            {
                return None;
            }
            for frame in frames {
                self.take(&path, frame, facts);
            }
        }
        self.last.as_ref().map(drop)
    }

    fn take(&mut self, path: &Path, frame: Frame, facts: &mut Vec<Fact>) {
        match &frame.item {
            Item::Entry {
                term,
                index,
                payload,
            } => {
                self.open.insert(index.0, (term.0, payload.clone()));
                self.end = index.0 + 1;
            }
            Item::Truncate(from) => {
                self.open.split_off(&from.0);
                self.end = self.end.min(from.0);
            }
            // A snapshot has replaced these entries, so they may differ from the committed ones.
            Item::Purge(last) => self.open = self.open.split_off(&(last.0 + 1)),
            Item::Committed(last) => {
                let open = self.open.split_off(&(last.0 + 1));
                let committed = std::mem::replace(&mut self.open, open);
                // If the entry at `last` is missing, the commit refers to a snapshot, as above.
                if committed.contains_key(&last.0) {
                    let fact = |(index, (term, payload))| Fact::Entry {
                        index,
                        term,
                        payload,
                    };
                    facts.extend(committed.into_iter().map(fact));
                }
            }
            Item::Vote {
                term,
                voted_for: Some(node),
                is_committed: true,
            } => {
                facts.push(Fact::Leader {
                    term: term.0,
                    node: node.0,
                });
            }
            Item::Vote { .. } | Item::Segment { .. } => {}
        }
        self.last = Some((path.to_owned(), frame));
    }
}

/// The whole frames of a segment from a position on.
fn frames(path: &Path, from: u64) -> Option<Vec<Frame>> {
    let mut file = File::open(path).ok()?;
    file.seek(SeekFrom::Start(from)).ok()?;
    let mut bytes = Vec::new();
    let mut wanted = READ_BYTES;
    // A segment has megabytes of zeros after its last frame.
    while (&file).take(wanted).read_to_end(&mut bytes).ok()? > 0 && !bytes.ends_with(&[0; 1024]) {
        wanted *= 2;
    }
    let whole = inspect::segment(&bytes).map_while(Result::ok);
    let placed = |frame: Frame| Frame {
        position: from + frame.position,
        ..frame
    };
    Some(whole.map(placed).collect())
}
