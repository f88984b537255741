//! Reduces a state to 64 bits, by which the search recognises it.
//!
//! Partition epochs and broker epochs count what has happened, but the node only asks whether one
//! is the current one. So they are numbered anew in each state, and two histories that differ only
//! in these counts meet. They start at [`FIRST_COUNTER`], which tells them from all other numbers.

use std::hash::Hasher;

pub(super) const FIRST_COUNTER: i32 = 1_000_000;

pub(super) struct Fingerprint {
    value: u64,
    partition_epochs: Vec<i64>,
    broker_epochs: Vec<i64>,
}

impl Fingerprint {
    pub(super) const fn new() -> Self {
        Self {
            value: 1,
            partition_epochs: Vec::new(),
            broker_epochs: Vec::new(),
        }
    }
}

/// Numbers a counter by its first appearance, and leaves any other number as it is.
fn renumber(known: &mut Vec<i64>, number: i64) -> u64 {
    if number < FIRST_COUNTER.into() {
        return number.cast_unsigned();
    }
    let position = known
        .iter()
        .position(|it| *it == number)
        .unwrap_or_else(|| {
            known.push(number);
            known.len() - 1
        });
    u64::from(FIRST_COUNTER.cast_unsigned()) + position as u64
}

impl Hasher for Fingerprint {
    fn finish(&self) -> u64 {
        self.value
    }

    fn write(&mut self, bytes: &[u8]) {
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
        let word = renumber(&mut self.partition_epochs, number.into());
        self.write_u64(word);
    }

    fn write_i64(&mut self, number: i64) {
        let word = renumber(&mut self.broker_epochs, number);
        self.write_u64(word);
    }
}
