//! Computes a CRC-32C incrementally, over several byte slices.

use crc_fast::{CrcAlgorithm, Digest};

pub(crate) struct Crc32c(Digest);

impl Crc32c {
    pub(crate) fn new() -> Self {
        Self(Digest::new(CrcAlgorithm::Crc32Iscsi))
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    #[expect(
        clippy::cast_possible_truncation,
        reason = "this algorithm has 32 bits"
    )]
    pub(crate) fn value(&self) -> u32 {
        self.0.finalize() as u32
    }
}
