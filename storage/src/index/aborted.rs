//! The index of a log's aborted transactions, sorted by the offsets of their abort markers. This
//! module also encodes and decodes the `.txnindex` files (docs/formats/indexes.md).

use super::list::{AppendOnlyList, ListSnapshot};
use crate::cursor::Cursor;
use crate::ids::{Offset, ProducerId};

const ENTRY_VERSION: i16 = 0;
const ENTRY_BYTES: usize = 34;

/// An aborted transaction. Consumers with `read_committed` skip its records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTransaction {
    /// The transaction's producer.
    pub producer_id: ProducerId,
    /// The transaction's first offset in this partition.
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub last_offset: Offset,
    /// The last stable offset after the abort. Every transaction that ends later begins at or above
    /// this offset.
    pub last_stable_offset: Offset,
}

impl AbortedTransaction {
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut cursor = Cursor::new(bytes);
        cursor.i16().filter(|version| *version == ENTRY_VERSION)?;
        let entry = Self {
            producer_id: ProducerId::from_wire(cursor.i64()?)?,
            first_offset: Offset::from_wire(cursor.i64()?)?,
            last_offset: Offset::from_wire(cursor.i64()?)?,
            last_stable_offset: Offset::from_wire(cursor.i64()?)?,
        };
        let is_possible = entry.first_offset < entry.last_offset
            && entry.last_stable_offset <= entry.last_offset.next();
        is_possible.then_some(entry)
    }

    /// Decodes a `.txnindex` file. Returns `None` if an entry is incomplete, invalid or out of
    /// order.
    pub fn decode_all(bytes: &[u8]) -> Option<Vec<Self>> {
        let entries: Option<Vec<_>> = bytes.chunks(ENTRY_BYTES).map(Self::decode).collect();
        entries.filter(|all| all.is_sorted_by(|a, b| a.last_offset < b.last_offset))
    }

    /// Encodes the entries as a `.txnindex` file.
    pub(crate) fn encode_all(entries: impl Iterator<Item = Self>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for entry in entries {
            bytes.extend(ENTRY_VERSION.to_be_bytes());
            bytes.extend(entry.producer_id.get().to_be_bytes());
            for offset in [
                entry.first_offset,
                entry.last_offset,
                entry.last_stable_offset,
            ] {
                bytes.extend(offset.get().to_be_bytes());
            }
        }
        bytes
    }
}

/// The aborted transactions of a log, owned by the log's writer. An empty index allocates no
/// memory.
#[derive(Debug, Default)]
pub(crate) struct AbortedTxnIndex {
    list: Option<AppendOnlyList<AbortedTransaction>>,
    /// The index of the first live entry in `list`. Earlier entries count as removed, but are still
    /// in memory.
    first: usize,
}

impl AbortedTxnIndex {
    pub(crate) fn push(&mut self, entry: AbortedTransaction) {
        if !self
            .list
            .get_or_insert_with(AppendOnlyList::new)
            .push(entry)
        {
            tracing::error!("the log has more aborted transactions than its index holds");
        }
    }

    /// Removes the transactions whose abort markers have offsets in `from..to`. Existing snapshots
    /// are not affected.
    ///
    /// Entries removed from the front stay in memory until they make up half of the list. This
    /// avoids copying the list each time retention deletes a segment.
    pub(crate) fn remove_aborted_in_range(&mut self, from: Offset, to: Offset) {
        let all = self.snapshot();
        let removed =
            all.first_index_aborted_at_or_after(from)..all.first_index_aborted_at_or_after(to);
        if removed.is_empty() {
            return;
        }
        if removed.start == self.first && removed.end < all.end_index() / 2 {
            self.first = removed.end;
            return;
        }
        *self = Self::default();
        let kept = all.aborted_in_range(Offset::ZERO, from);
        kept.chain(all.aborted_at_or_after(to))
            .for_each(|entry| self.push(entry));
    }

    pub(crate) fn snapshot(&self) -> AbortedTxnSnapshot {
        AbortedTxnSnapshot {
            list: self.list.as_ref().map(AppendOnlyList::snapshot),
            first: self.first,
        }
    }
}

/// An immutable snapshot of an `AbortedTxnIndex`, for readers.
#[derive(Clone, Debug, Default)]
pub(crate) struct AbortedTxnSnapshot {
    list: Option<ListSnapshot<AbortedTransaction>>,
    first: usize,
}

impl AbortedTxnSnapshot {
    pub(crate) fn is_empty(&self) -> bool {
        self.list.is_none()
    }

    fn get(&self, at: usize) -> Option<AbortedTransaction> {
        self.list.as_ref()?.get(at)
    }

    fn end_index(&self) -> usize {
        self.list.as_ref().map_or(0, ListSnapshot::len)
    }

    /// The list index of the first transaction whose abort marker is at or above the offset `from`.
    fn first_index_aborted_at_or_after(&self, from: Offset) -> usize {
        let mut low = self.first;
        let mut high = self.end_index();
        while low < high {
            let middle = low.midpoint(high);
            if self.get(middle).is_some_and(|it| it.last_offset < from) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// The transactions whose abort markers are at or above the offset `from`.
    pub(crate) fn aborted_at_or_after(
        &self,
        from: Offset,
    ) -> impl Iterator<Item = AbortedTransaction> {
        (self.first_index_aborted_at_or_after(from)..).map_while(|at| self.get(at))
    }

    /// The transactions whose abort markers have offsets in `from..to`.
    pub(crate) fn aborted_in_range(
        &self,
        from: Offset,
        to: Offset,
    ) -> impl Iterator<Item = AbortedTransaction> {
        self.aborted_at_or_after(from)
            .take_while(move |it| it.last_offset < to)
    }

    /// The aborted transactions whose offsets, from the first record to the abort marker, overlap
    /// `from..to`.
    pub(crate) fn overlapping_range(&self, from: Offset, to: Offset) -> Vec<AbortedTransaction> {
        let mut found = Vec::new();
        for entry in self.aborted_at_or_after(from) {
            if entry.first_offset < to {
                found.push(entry);
            }
            if entry.last_stable_offset >= to {
                break;
            }
        }
        found
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removed_entries_are_gone_whether_or_not_the_list_is_copied() {
        let mut index = AbortedTxnIndex::default();
        for marker in 1..=10_u32 {
            index.push(AbortedTransaction {
                producer_id: ProducerId::from_wire(7).unwrap(),
                first_offset: Offset::ZERO,
                last_offset: marker.into(),
                last_stable_offset: marker.into(),
            });
        }
        let steps: [(u32, u32, &[i64], usize); 5] = [
            (0, 3, &[3, 4, 5, 6, 7, 8, 9, 10], 2),
            (0, 4, &[4, 5, 6, 7, 8, 9, 10], 3),
            (5, 7, &[4, 7, 8, 9, 10], 0),
            (0, 9, &[9, 10], 0),
            (0, 11, &[], 0),
        ];
        for (from, to, left, skipped) in steps {
            index.remove_aborted_in_range(from.into(), to.into());
            let all = index.snapshot();
            let markers = all
                .aborted_at_or_after(Offset::ZERO)
                .map(|it| it.last_offset.get());
            assert_eq!(markers.collect::<Vec<_>>(), left);
            assert_eq!((index.first, all.is_empty()), (skipped, left.is_empty()));
        }
    }

    #[test]
    fn the_encoding_matches_kafka_and_a_damaged_file_is_refused() {
        let entry = AbortedTransaction {
            producer_id: ProducerId::from_wire(7).unwrap(),
            first_offset: 2.into(),
            last_offset: 5.into(),
            last_stable_offset: 4.into(),
        };
        let bytes = AbortedTransaction::encode_all([entry].into_iter());
        let numbers = [7_i64, 2, 5, 4].map(i64::to_be_bytes);
        assert_eq!(bytes, [&[0, 0], numbers.as_flattened()].concat());
        assert_eq!(AbortedTransaction::decode_all(&bytes), Some(vec![entry]));
        for damaged in [&bytes[..33], &[0; 34], &bytes.repeat(2)] {
            assert_eq!(AbortedTransaction::decode_all(damaged), None);
        }
    }
}
