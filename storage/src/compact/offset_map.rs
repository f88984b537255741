//! A fixed-size hash table from each record key to its latest offset. It stores only the hashes of
//! the keys. Pure: it uses no I/O and no clock.
//!
//! - Memory is bounded. An entry takes 24 bytes, and the load factor limits the number of entries.
//!   A full map rejects new keys, but still updates the offsets of existing keys.
//! - A hash collision would lose a record, and clients choose the keys. The map therefore uses
//!   128-bit SipHash-1-3 with a new random secret for each compaction pass, so that a client cannot
//!   construct colliding keys.

use std::hash::Hasher as _;

use siphasher::sip128::{Hasher128 as _, SipHasher13};

use crate::ids::Offset;

/// The secret with which the cleaner hashes record keys during one compaction pass.
pub type HashKey = [u8; 16];

/// One entry of the hash table: `[high half of the hash, low half of the hash, offset + 1]`. The
/// third element is 0 in an empty slot.
type Slot = [u64; 3];

const SLOT_BYTES: u64 = size_of::<Slot>() as u64;

/// A map from the hash of each record key to the latest offset with that key.
#[derive(Debug)]
pub(crate) struct OffsetMap {
    slots: Vec<Slot>,
    len: usize,
    len_max: usize,
    key: HashKey,
}

impl OffsetMap {
    /// Creates a table with room for `keys` entries, or a smaller table if the limit of `memory`
    /// bytes requires it. `load` is the maximum load factor in percent. `key` is the secret of the
    /// hash function.
    pub(crate) fn new(memory: u64, load: u32, keys: u64, key: HashKey) -> Self {
        let load = u64::from(load.clamp(1, 99));
        let needed = keys.saturating_mul(100).div_ceil(load).saturating_add(1);
        let count = needed.min(memory / SLOT_BYTES);
        let count = usize::try_from(count).unwrap_or(usize::MAX);
        let len_max = u64::try_from(count).unwrap_or(u64::MAX);
        let len_max = len_max.saturating_mul(load) / 100;
        Self {
            slots: vec![[0; 3]; count],
            len: 0,
            len_max: usize::try_from(len_max).unwrap_or(usize::MAX),
            key,
        }
    }

    /// Records `offset` as the latest offset of `key`. Offsets must arrive in ascending order.
    /// Returns false, and changes nothing, if the key is new and the map is full.
    pub(crate) fn put(&mut self, key: &[u8], offset: Offset) -> bool {
        let hash = self.hash(key);
        let Some(at) = self.find_slot(hash) else {
            return false;
        };
        let is_full = self.len >= self.len_max;
        let Some(slot) = self.slots.get_mut(at) else {
            return false;
        };
        let [_, _, stored] = *slot;
        if stored == 0 {
            if is_full {
                return false;
            }
            self.len += 1;
        }
        let [high, low] = hash;
        *slot = [high, low, offset.get().unsigned_abs() + 1];
        true
    }

    /// The latest offset recorded for `key`.
    pub(crate) fn get(&self, key: &[u8]) -> Option<Offset> {
        let [_, _, stored] = *self.slots.get(self.find_slot(self.hash(key))?)?;
        Offset::from_wire(i64::try_from(stored.checked_sub(1)?).ok()?)
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let mut hasher = SipHasher13::new_with_key(&self.key);
        hasher.write(key);
        let hash = hasher.finish128();
        [hash.h1, hash.h2]
    }

    /// Returns the index of the slot that holds `hash`, or of the empty slot where `hash` belongs.
    ///
    /// Returns `None` only for a table of size zero. Any other table has an empty slot, because the
    /// load factor is below 100 percent.
    fn find_slot(&self, hash: [u64; 2]) -> Option<usize> {
        let [high, low] = hash;
        let count = self.slots.len();
        // Map the hash's high word to a slot index in `0..count`. A multiplication and a shift are
        // faster than `%`.
        let scaled = (u128::from(high) * u128::try_from(count).ok()?) >> 64;
        let mut at = usize::try_from(scaled).ok()?;
        for _ in 0..count {
            let slot = self.slots.get(at)?;
            let [stored_high, stored_low, stored] = *slot;
            if stored == 0 || (stored_high == high && stored_low == low) {
                return Some(at);
            }
            at = if at + 1 == count { 0 } else { at + 1 };
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    #[test]
    fn a_full_map_refuses_new_keys_but_updates_existing_keys() {
        let mut map = OffsetMap::new(24 * 10, 90, u64::MAX, [7; 16]);
        for key in 0..9_u8 {
            assert!(map.put(&[key], Offset::from(u32::from(key))));
        }
        assert_eq!((map.len, map.len_max), (9, 9));
        assert!(!map.put(b"another", Offset::from(100_u32)));
        assert!(map.put(&[3], Offset::from(101_u32)));
        assert_eq!(map.get(&[3]), Some(Offset::from(101_u32)));
        assert_eq!(map.get(b"another"), None);
    }

    #[test]
    fn the_table_is_sized_by_key_count_and_memory_limit() {
        assert_eq!(OffsetMap::new(1 << 30, 90, 9, [0; 16]).slots.len(), 11);
        assert_eq!(OffsetMap::new(240, 90, u64::MAX, [0; 16]).slots.len(), 10);
        let mut none = OffsetMap::new(10, 90, 5, [0; 16]);
        assert!(!none.put(b"k", Offset::ZERO));
        assert_eq!(none.get(b"k"), None);
    }

    proptest! {
        #[test]
        fn lookups_match_a_btree_map(puts in vec(vec(0..4_u8, 0..4), 0..300), key: HashKey) {
            let mut map = OffsetMap::new(1 << 20, 90, 400, key);
            let mut model = BTreeMap::new();
            for (offset, key) in (0_u32..).zip(&puts) {
                prop_assert!(map.put(key, Offset::from(offset)));
                model.insert(key.clone(), Offset::from(offset));
            }
            prop_assert_eq!(map.len, model.len());
            for (key, offset) in &model {
                prop_assert_eq!(map.get(key), Some(*offset));
            }
            prop_assert_eq!(map.get(b"a key that nobody put"), None);
        }
    }
}
