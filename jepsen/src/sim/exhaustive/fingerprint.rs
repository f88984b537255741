//! Reduces a state to 64 bits, by which the search recognises it.
//!
//! Partition epochs and broker epochs count what has happened, but the node only asks whether one
//! is the current one. So they are numbered anew in each state, and two histories that differ only
//! in these counts meet. The two types announce themselves to the hasher, and every other number
//! counts as it is.

use std::hash::Hasher;

use ottla::metadata::{BrokerEpoch, PartitionEpoch};

const EPOCH_PREFIXES: [&[u8]; 2] = [PartitionEpoch::HASH_PREFIX, BrokerEpoch::HASH_PREFIX];

pub(super) struct Fingerprint {
    value: u64,
    /// For each of [`EPOCH_PREFIXES`], the epochs in the order of their first appearance.
    epochs: [Vec<i64>; 2],
    /// The position in [`EPOCH_PREFIXES`] of the type that has announced the next number.
    announced: Option<usize>,
}

impl Fingerprint {
    pub(super) const fn new() -> Self {
        Self {
            value: 1,
            epochs: [Vec::new(), Vec::new()],
            announced: None,
        }
    }
}

/// Numbers an epoch by its first appearance. Zero stands for an unknown epoch, and stays.
fn renumber(known: &mut Vec<i64>, epoch: i64) -> u64 {
    if epoch == 0 {
        return 0;
    }
    let position = known.iter().position(|it| *it == epoch).unwrap_or_else(|| {
        known.push(epoch);
        known.len() - 1
    });
    position as u64 + 1
}

impl Hasher for Fingerprint {
    fn finish(&self) -> u64 {
        self.value
    }

    fn write(&mut self, bytes: &[u8]) {
        self.announced = EPOCH_PREFIXES.iter().position(|it| *it == bytes);
        if self.announced.is_some() {
            return;
        }
        let (words, rest) = bytes.as_chunks();
        for word in words {
            self.write_u64(u64::from_le_bytes(*word));
        }
        for byte in rest {
            self.write_u8(*byte);
        }
    }

    fn write_u64(&mut self, word: u64) {
        let mixed = (self.value ^ word)
            .wrapping_add(1)
            .wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.value = mixed ^ (mixed >> 29);
    }

    fn write_u8(&mut self, byte: u8) {
        self.write_u64(byte.into());
    }

    fn write_usize(&mut self, number: usize) {
        self.write_u64(number as u64);
    }

    fn write_i32(&mut self, number: i32) {
        self.write_u64(number.cast_unsigned().into());
    }

    fn write_i64(&mut self, number: i64) {
        let known = self.announced.take().and_then(|it| self.epochs.get_mut(it));
        let word = known.map_or_else(|| number.cast_unsigned(), |it| renumber(it, number));
        self.write_u64(word);
    }
}

#[cfg(test)]
mod tests {
    use std::hash::Hash;

    use super::*;

    fn of(value: impl Hash) -> u64 {
        let mut state = Fingerprint::new();
        value.hash(&mut state);
        state.finish()
    }

    /// Every large number was taken for an epoch, so a timestamp would have merged states.
    #[test]
    fn only_epochs_are_renumbered() {
        assert_ne!(of(1_700_000_000_000_i64), of(1_700_000_000_001_i64));
        assert_ne!(of(1_700_000_000_i32), of(1_700_000_001_i32));
        let brokers = |epochs: [i64; 2]| of(epochs.map(BrokerEpoch::from_wire));
        assert_eq!(brokers([1, 2]), brokers([5, 9]));
        assert_ne!(brokers([1, 2]), brokers([5, 5]));
        let partitions = |epochs: [i32; 2]| of(epochs.map(PartitionEpoch::from_wire));
        assert_eq!(partitions([1, 2]), partitions([5, 9]));
        assert_ne!(partitions([1, 2]), partitions([5, 5]));
    }
}
