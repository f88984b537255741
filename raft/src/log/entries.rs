//! The entries that the log holds now, in memory or as slices of mapped segments.
//!
//! The indexes are consecutive. A purge removes entries from the front, and the remaining entries
//! start right after the last purged index. A log that has never been purged may start at any
//! index.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use crate::archive::LogIdRecord;

/// An entry's term and its serialized bytes, which are on the heap or in a mapped segment.
#[derive(Clone, Debug)]
pub(super) struct StoredEntry {
    pub(super) term: u64,
    pub(super) archive: Bytes,
    /// The checksum of the entry's bytes in `archive`. Each read verifies it, because the bytes may
    /// be in a memory-mapped file, which can be damaged after it was written.
    pub(super) checksum: u32,
}

#[derive(Debug, Default)]
pub(super) struct Entries {
    purged: Option<LogIdRecord>,
    /// The log index of the first entry in `slots`. The value has no meaning while `slots` is
    /// empty.
    first: u64,
    slots: VecDeque<StoredEntry>,
}

/// Whether the entry at an index has been purged (`Purged`), is in the log (`Held`), or has not
/// been appended yet (`Free`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum EntryPresence {
    Purged,
    Held,
    Free,
}

/// The error for an appended entry whose index is not the log's next index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("entry {found} does not follow {expected}")]
pub(super) struct IndexGap {
    expected: u64,
    found: u64,
}

impl Entries {
    /// An empty log whose next entry is the one after `purged`.
    pub(super) fn starting_after(purged: Option<LogIdRecord>) -> Self {
        Self {
            purged,
            ..Self::default()
        }
    }

    pub(super) fn last_purged(&self) -> Option<LogIdRecord> {
        self.purged
    }

    pub(super) fn last_id(&self) -> Option<LogIdRecord> {
        let Some(slot) = self.slots.back() else {
            return self.purged;
        };
        Some(LogIdRecord {
            term: slot.term,
            index: self.end_index() - 1,
        })
    }

    pub(super) fn append(&mut self, id: LogIdRecord, archive: Bytes) -> Result<(), IndexGap> {
        if self.slots.is_empty() {
            let after = self.purged.map_or(id.index, |purged| purged.index + 1);
            if id.index != after {
                return Err(IndexGap {
                    expected: after,
                    found: id.index,
                });
            }
            self.first = id.index;
        } else if id.index != self.end_index() {
            return Err(IndexGap {
                expected: self.end_index(),
                found: id.index,
            });
        }
        self.slots.push_back(StoredEntry {
            term: id.term,
            checksum: crc32fast::hash(&archive),
            archive,
        });
        Ok(())
    }

    /// Drops the entries whose index is `since` or higher.
    pub(super) fn truncate(&mut self, since: u64) {
        let keep = since.saturating_sub(self.first);
        self.slots
            .truncate(usize::try_from(keep).unwrap_or(usize::MAX));
    }

    /// Replays a truncation from index `since` during recovery.
    ///
    /// The segment that held entry `since` may have been deleted after the truncation, so that the
    /// entry counts as purged. In that case `purged` moves back to `since - 1`. Otherwise recovery
    /// could not append the entries that were written after the truncation.
    pub(super) fn replay_truncate(&mut self, since: u64) {
        self.truncate(since);
        if self.purged.is_some_and(|purged| purged.index >= since) {
            // The term of entry `since - 1` is unknown, because its segment has been deleted. Use 0
            // as a placeholder. The purge that deleted the segment comes later in the log, and
            // replaying it replaces this value.
            self.purged = since
                .checked_sub(1)
                .map(|index| LogIdRecord { term: 0, index });
        }
    }

    /// Drops the entries up to and including `upto`. `upto` may lie beyond the end of the log.
    pub(super) fn purge(&mut self, upto: LogIdRecord) {
        if self.purged.is_some_and(|purged| purged.index >= upto.index) {
            return;
        }
        let gone = (upto.index + 1).saturating_sub(self.first);
        let gone = usize::try_from(gone)
            .unwrap_or(usize::MAX)
            .min(self.slots.len());
        self.slots.drain(..gone);
        self.first = if self.slots.is_empty() {
            upto.index + 1
        } else {
            // Never move `first` back. It can already be above `upto.index + 1`, in which case no
            // entry was dropped.
            self.first.max(upto.index + 1)
        };
        self.purged = Some(upto);
    }

    pub(super) fn presence_at(&self, index: u64) -> EntryPresence {
        if self.purged.is_some_and(|purged| index <= purged.index) {
            EntryPresence::Purged
        } else if !self.slots.is_empty() && index < self.end_index() {
            EntryPresence::Held
        } else {
            EntryPresence::Free
        }
    }

    /// Whether the log holds an entry with this index and term, or has purged this index.
    pub(super) fn contains_or_has_purged(&self, id: LogIdRecord) -> bool {
        let mut held = self.range(id.index..id.index + 1);
        self.presence_at(id.index) == EntryPresence::Purged || held.any(|slot| slot.term == id.term)
    }

    /// The highest index in `range` for which the log stores an entry.
    pub(super) fn last_stored_index_in(&self, range: Range<u64>) -> Option<u64> {
        let last = range.end.min(self.end_index()).checked_sub(1)?;
        let is_held = last >= range.start && self.presence_at(last) == EntryPresence::Held;
        is_held.then_some(last)
    }

    /// Whether an entry with `id` conflicts with this log's entries up to `committed`.
    ///
    /// Terms never decrease within a log. So an entry after `committed` conflicts if its term is
    /// lower than that of `committed`, and an entry before the last purged entry conflicts if its
    /// term is higher than that of the last purged entry.
    pub(super) fn contradicts_committed(&self, id: LogIdRecord, committed: LogIdRecord) -> bool {
        if id.index > committed.index {
            return id.term < committed.term;
        }
        match self.purged {
            Some(purged) if id.index < purged.index => id.term > purged.term,
            Some(purged) if id.index == purged.index => id.term != purged.term,
            _ => {
                let mut held = self.range(id.index..id.index + 1);
                held.any(|slot| slot.term != id.term)
            }
        }
    }

    /// Iterates over the entries whose indexes are in `range`. Indexes that the log does not hold
    /// are skipped.
    pub(super) fn range(&self, range: Range<u64>) -> impl Iterator<Item = &StoredEntry> {
        let at = |index: u64| {
            let offset = index.saturating_sub(self.first);
            usize::try_from(offset)
                .unwrap_or(usize::MAX)
                .min(self.slots.len())
        };
        let start = at(range.start);
        let end = at(range.end);
        self.slots.range(start..end.max(start))
    }

    /// Replaces the heap copy of entry `id` with `archive`, which holds the same bytes in the
    /// memory-mapped segment file. Does nothing if the log no longer holds `id`.
    pub(super) fn replace_entry_bytes(&mut self, id: LogIdRecord, archive: Bytes) {
        let Some(offset) = id.index.checked_sub(self.first) else {
            return;
        };
        let slot = usize::try_from(offset)
            .ok()
            .and_then(|offset| self.slots.get_mut(offset));
        if let Some(slot) = slot.filter(|slot| slot.term == id.term) {
            slot.archive = archive;
        }
    }

    fn end_index(&self) -> u64 {
        self.first + u64::try_from(self.slots.len()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn terms_reveal_a_conflict_even_at_purged_or_uncommitted_indexes() {
        let id = |term, index| LogIdRecord { term, index };
        let mut entries = Entries::starting_after(Some(id(3, 10)));
        for held in [id(3, 11), id(5, 12), id(5, 13)] {
            entries.append(held, Bytes::new()).unwrap();
        }
        for (other, contradicts) in [
            (id(2, 9), false),
            (id(3, 9), false),
            (id(4, 9), true),
            (id(2, 10), true),
            (id(3, 10), false),
            (id(3, 11), false),
            (id(4, 11), true),
            (id(5, 12), false),
            (id(6, 12), true),
            // The log is committed up to index 12, in term 5. Above that index, an entry of a later
            // term is no conflict, because a later leader may replace uncommitted entries. An entry
            // of an earlier term is a conflict, because terms never decrease within a log.
            (id(6, 13), false),
            (id(4, 13), true),
            (id(4, 99), true),
        ] {
            let found = entries.contradicts_committed(other, id(5, 12));
            assert_eq!(found, contradicts, "{other:?}");
        }
    }
}
