//! The waiting records of one partition, by offset, by due time and by key.
//!
//! `waiting` alone says which records wait. The other two structures keep the entries of finished
//! records until a sweep, so they need no links to each other. A record therefore costs 16 bytes,
//! and about 32 more if it can be replaced.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};

use ottla_storage::Offset;
use ottla_storage::time::WallMillis;
use siphasher::sip128::SipHasher13;

/// A sweep begins when the finished entries exceed a quarter of the waiting ones by this number.
const STALE_ENTRIES_MIN: usize = 64;

/// Stands for a key. It has 96 bits and a secret seed, so the chance that any two of ten million
/// keys have the same hash is below 1 in 10^15.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyHash(u32, u32, u32);

#[derive(Clone, Copy, Debug)]
pub struct KeyHasher(SipHasher13);

impl KeyHasher {
    /// `seed` must be random, so that no client can cancel the record of another key.
    pub fn new(seed: &[u8; 16]) -> Self {
        Self(SipHasher13::new_with_key(seed))
    }

    pub fn hash(&self, key: &[u8]) -> KeyHash {
        let bytes = self.0.hash(key).as_bytes();
        let (words, _) = bytes.as_chunks();
        let word = |position: usize| u32::from_le_bytes(words[position]);
        KeyHash(word(0), word(1), word(2))
    }
}

/// A record's place in the order of deliveries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Turn {
    pub due: WallMillis,
    pub offset: Offset,
}

#[derive(Debug, Default)]
pub(crate) struct Index {
    waiting: Offsets,
    by_turn: BinaryHeap<Reverse<Turn>>,
    by_key: BTreeMap<KeyHash, Offset>,
}

impl Index {
    pub(crate) const fn len(&self) -> usize {
        self.waiting.len
    }

    pub(crate) fn lowest_offset(&self) -> Option<Offset> {
        self.waiting.first()
    }

    /// Finishes the record with the same key, if one waits.
    pub(crate) fn insert(&mut self, turn: Turn, key: Option<KeyHash>) {
        self.waiting.insert(turn.offset);
        self.by_turn.push(Reverse(turn));
        if let Some(replaced) = key.and_then(|key| self.by_key.insert(key, turn.offset)) {
            self.finish(replaced);
        }
    }

    /// Finishes the record with this key, if one waits.
    pub(crate) fn finish_key(&mut self, key: KeyHash) {
        if let Some(offset) = self.by_key.remove(&key) {
            self.finish(offset);
        }
    }

    pub(crate) fn finish(&mut self, offset: Offset) {
        self.waiting.remove(offset);
        let entries_max = self.len() + self.len() / 4 + STALE_ENTRIES_MIN;
        if self.by_turn.len() > entries_max {
            self.by_turn.retain(|it| self.waiting.contains(it.0.offset));
        }
        if self.by_turn.capacity() > 4 * entries_max {
            self.by_turn.shrink_to(entries_max);
        }
        if self.by_key.len() > entries_max {
            self.by_key.retain(|_, it| self.waiting.contains(*it));
        }
    }

    /// The earliest due time among the waiting records that have not been taken.
    pub(crate) fn next_due(&mut self) -> Option<WallMillis> {
        while let Some(Reverse(next)) = self.by_turn.peek() {
            if self.waiting.contains(next.offset) {
                return Some(next.due);
            }
            self.by_turn.pop();
        }
        None
    }

    /// Takes the next record that is due by this time. It waits on until it is finished, and can be
    /// taken again only after [`Self::put_back`].
    pub(crate) fn take(&mut self, due_by: WallMillis) -> Option<Turn> {
        self.next_due().filter(|due| *due <= due_by)?;
        self.by_turn.pop().map(|Reverse(turn)| turn)
    }

    /// The first `count` waiting records, among those in the index and those that were `taken`.
    pub(crate) fn earliest<'t>(
        &'t self,
        taken: impl Iterator<Item = &'t Turn>,
        count: usize,
        key: Option<KeyHash>,
    ) -> Vec<Turn> {
        let only = key.map(|key| self.by_key.get(&key).copied());
        if only == Some(None) {
            return Vec::new();
        }
        let mut found = BinaryHeap::new();
        for turn in taken.chain(self.by_turn.iter().map(|it| &it.0)) {
            let is_early = found.len() < count || found.peek().is_some_and(|last| turn < last);
            let is_wanted = only.is_none_or(|offset| offset == Some(turn.offset));
            if is_early && is_wanted && self.waiting.contains(turn.offset) {
                found.push(*turn);
            }
            if found.len() > count {
                found.pop();
            }
        }
        found.into_sorted_vec()
    }

    pub(crate) fn put_back(&mut self, turns: impl IntoIterator<Item = Turn>) {
        self.by_turn.extend(turns.into_iter().map(Reverse));
    }
}

/// A set of offsets, as one bit for each in words of 64.
#[derive(Debug, Default)]
struct Offsets {
    /// By the first offset of each word. No word is zero.
    words: BTreeMap<Offset, u64>,
    len: usize,
}

impl Offsets {
    fn word_and_bit(offset: Offset) -> (Offset, u64) {
        let position = offset.get().unsigned_abs() % 64;
        (offset.saturating_sub(position), 1 << position)
    }

    fn contains(&self, offset: Offset) -> bool {
        let (start, bit) = Self::word_and_bit(offset);
        self.words.get(&start).is_some_and(|word| word & bit != 0)
    }

    fn first(&self) -> Option<Offset> {
        let (start, word) = self.words.first_key_value()?;
        Some(start.saturating_add(word.trailing_zeros().into()))
    }

    fn insert(&mut self, offset: Offset) {
        let (start, bit) = Self::word_and_bit(offset);
        let word = self.words.entry(start).or_default();
        self.len += usize::from(*word & bit == 0);
        *word |= bit;
    }

    fn remove(&mut self, offset: Offset) {
        let (start, bit) = Self::word_and_bit(offset);
        if let Some(word) = self.words.get_mut(&start) {
            self.len -= usize::from(*word & bit != 0);
            *word &= !bit;
            if *word == 0 {
                self.words.remove(&start);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(due: i64, offset: i64) -> Turn {
        Turn {
            due: WallMillis::from_millis(due),
            offset: Offset::from_wire(offset).unwrap(),
        }
    }

    fn key(number: i64) -> KeyHash {
        KeyHasher::new(&[7; 16]).hash(&number.to_be_bytes())
    }

    #[test]
    fn records_are_taken_by_due_time_and_then_by_offset() {
        let mut index = Index::default();
        for (due, offset) in [(30, 63), (20, 64), (10, 200), (20, 201), (15, 202)] {
            index.insert(turn(due, offset), Some(key(offset)));
        }
        index.finish_key(key(202));
        let taken: Vec<_> =
            std::iter::from_fn(|| index.take(WallMillis::from_millis(20))).collect();
        assert_eq!(taken, [turn(10, 200), turn(20, 64), turn(20, 201)]);
        assert_eq!(index.len(), 4, "a record that is taken still waits");
        assert_eq!(index.earliest(taken.iter(), 2, None), taken[..2]);
        for (wanted, found) in [(63, &[turn(30, 63)][..]), (202, &[]), (7, &[])] {
            assert_eq!(index.earliest(taken.iter(), 2, Some(key(wanted))), found);
        }
        index.finish(turn(30, 63).offset);
        assert_eq!(index.lowest_offset(), Some(turn(20, 64).offset));
        assert_eq!(index.next_due(), None);
        index.put_back(taken);
        assert_eq!(index.next_due(), Some(WallMillis::from_millis(10)));
    }

    #[test]
    fn finished_records_leave_no_entries_behind() {
        let mut index = Index::default();
        index.insert(turn(0, 0), Some(key(0)));
        for offset in 1..10_000 {
            index.insert(turn(offset, offset), Some(key(offset)));
        }
        for offset in 1..10_000 {
            if offset % 2 == 0 {
                index.finish_key(key(offset));
            } else {
                index.finish(turn(offset, offset).offset);
            }
        }
        assert_eq!((index.len(), index.waiting.words.len()), (1, 1));
        assert!(index.by_turn.capacity() < 1000 && index.by_key.len() < 100);
        assert_eq!(index.take(WallMillis::from_millis(0)), Some(turn(0, 0)));
    }
}
