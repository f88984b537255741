//! A 64-bit hash that is the same in every release and on every platform. It detects diverging
//! nodes, and is not cryptographic.
//!
//! A map's digest is the wrapping sum of its items' digests. It is therefore independent of the
//! order of changes, and a change only needs to hash the affected item.

/// Computes the hash of one item of the metadata, such as a partition or an ACL.
#[derive(Debug)]
pub(super) struct Digest(u64);

impl Digest {
    /// Updates `sum`, a sum of record hashes, when one record replaces another. Subtracts the old
    /// record's hash, and adds the new record's hash. A record that is `None` counts as 0.
    pub(super) fn hash_sum_after_replacing_record(
        sum: u64,
        old_and_new: [Option<crate::record::Record>; 2],
    ) -> u64 {
        let [old, new] = old_and_new.map(|record| {
            record.map_or(0, |record| {
                let mut digest = Self::new(30);
                digest.write_bytes(&record.archived());
                digest.finish()
            })
        });
        sum.wrapping_sub(old).wrapping_add(new)
    }

    /// Creates a hasher. `tag` seeds the hash, to distinguish kinds of items such as brokers and
    /// ACLs.
    pub(super) const fn new(tag: u64) -> Self {
        Self(0x6f74_746c_6121_0000 ^ tag)
    }

    pub(super) const fn write_u64(&mut self, word: u64) {
        let mixed = (self.0 ^ word).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        self.0 = mixed ^ (mixed >> 29);
    }

    pub(super) fn write_i32(&mut self, word: i32) {
        self.write_u64(u64::from(word.cast_unsigned()));
    }

    /// Hashes a string together with its length, so that the boundary between adjacent strings
    /// affects the digest.
    pub(super) fn write_str(&mut self, text: &str) {
        self.write_bytes(text.as_bytes());
    }

    /// Hashes bytes together with their length.
    pub(super) fn write_bytes(&mut self, bytes: &[u8]) {
        self.write_u64(bytes.len() as u64);
        for chunk in bytes.chunks(8) {
            let word = chunk
                .iter()
                .rev()
                .fold(0_u64, |word, byte| (word << 8) | u64::from(*byte));
            self.write_u64(word);
        }
    }

    pub(super) const fn write_uuid(&mut self, bytes: [u8; 16]) {
        let value = u128::from_le_bytes(bytes);
        #[expect(clippy::cast_possible_truncation, reason = "both halves are fed")]
        {
            self.write_u64(value as u64);
            self.write_u64((value >> 64) as u64);
        }
    }

    pub(super) fn write_bool(&mut self, flag: bool) {
        self.write_u64(u64::from(flag));
    }

    /// Returns the digest. The bits are mixed once more (as in splitmix64), so that similar items
    /// do not cancel out in a sum of digests.
    pub(super) const fn finish(self) -> u64 {
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest_of(feed: impl FnOnce(&mut Digest)) -> u64 {
        let mut digest = Digest::new(1);
        feed(&mut digest);
        digest.finish()
    }

    #[test]
    fn the_boundary_between_strings_affects_the_digest() {
        let a = digest_of(|digest| {
            digest.write_str("ab");
            digest.write_str("c");
        });
        let b = digest_of(|digest| {
            digest.write_str("a");
            digest.write_str("bc");
        });
        assert_ne!(a, b);
    }

    /// Stored snapshots contain digests, so changing the hash function requires a new format
    /// version.
    #[test]
    fn a_fixed_input_yields_the_expected_digest() {
        let value = digest_of(|digest| {
            digest.write_str("topic-name");
            digest.write_i32(-1);
            digest.write_uuid([7; 16]);
            digest.write_bool(true);
        });
        assert_eq!(value, EXPECTED_DIGEST);
    }

    const EXPECTED_DIGEST: u64 = 6_876_858_391_647_113_942;
}
