//! Keeps the copies of records that will soon be due. Pure.
//!
//! The records of one batch can be due at many different times. Without the cache, each of them
//! would cost a read of the whole batch.

use std::collections::BTreeMap;

use ottla_schedule::{RecordCopy, Turn};
use ottla_storage::batch::Compression;

/// The memory of an entry beyond the bytes of its record.
const ENTRY_BYTES: usize = 100;

#[derive(Debug)]
pub(crate) struct Cached {
    pub(crate) copy: RecordCopy,
    /// The codec that the record's producer has chosen.
    pub(crate) compression: Compression,
}

#[derive(Debug, Default)]
pub(crate) struct Cache {
    copies: BTreeMap<Turn, Cached>,
    bytes: usize,
}

impl Cached {
    const fn bytes(&self) -> usize {
        self.copy.bytes_max() + ENTRY_BYTES
    }
}

impl Cache {
    /// Removes the copy for this turn. The earlier ones go too: their records were cancelled, or they
    /// would have been taken first.
    pub(crate) fn take(&mut self, turn: Turn) -> Option<Cached> {
        while let Some(first) = self.copies.first_entry().filter(|it| *it.key() <= turn) {
            let (found, cached) = first.remove_entry();
            self.bytes -= cached.bytes();
            if found == turn {
                return Some(cached);
            }
        }
        None
    }

    /// Adds copies, and then drops the latest ones that exceed `bytes_max`. The earliest always stays.
    pub(crate) fn add(&mut self, copies: Vec<(Turn, Cached)>, bytes_max: usize) {
        for (turn, cached) in copies {
            self.bytes += cached.bytes();
            self.bytes -= self.copies.insert(turn, cached).map_or(0, |it| it.bytes());
        }
        while self.bytes > bytes_max
            && self.copies.len() > 1
            && let Some((_, latest)) = self.copies.pop_last()
        {
            self.bytes -= latest.bytes();
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_storage::Offset;
    use ottla_storage::batch::{BatchBuilder, BatchView, NewRecord};
    use ottla_storage::time::WallMillis;

    use super::*;

    fn turn(due: i64) -> Turn {
        Turn {
            due: WallMillis::from_millis(due),
            offset: Offset::ZERO,
        }
    }

    fn entry(due: i64) -> (Turn, Cached) {
        let mut batch = BatchBuilder::new();
        let record = NewRecord {
            timestamp: WallMillis::ZERO,
            key: None,
            value: Some(b"v"),
            headers: &[],
        };
        batch.append(&record).unwrap();
        let bytes = batch.build().unwrap();
        let batch = BatchView::parse(&bytes).unwrap();
        let records = batch.records(usize::MAX).unwrap();
        let cached = Cached {
            copy: RecordCopy::of("later", &records.iter().next().unwrap().unwrap()),
            compression: Compression::None,
        };
        (turn(due), cached)
    }

    #[test]
    fn the_earliest_copies_stay_until_their_turns_have_passed() {
        let each = entry(0).1.bytes();
        let mut cache = Cache::default();
        cache.add([4, 1, 3, 2, 1].map(entry).into(), 3 * each);
        assert_eq!(cache.bytes, 3 * each);
        let taken = [2, 1, 3, 4].map(|due| cache.take(turn(due)).is_some());
        assert_eq!(taken, [true, false, true, false]);
        assert_eq!(cache.bytes, 0);
        cache.add([6, 5].map(entry).into(), 0);
        assert!(cache.take(turn(5)).is_some());
    }
}
