//! Chooses the partition of a key as the Java client does. Pure: it uses no I/O and no clock.

/// The partition that the Java client chooses for a key. `partition_count` must not be zero.
pub fn partition_of_key(key: &[u8], partition_count: u32) -> u32 {
    // The Java client clears the sign bit ("toPositive") instead of taking an absolute value.
    (murmur2(key) & 0x7fff_ffff) % partition_count
}

/// `MurmurHash2`, 32 bit, with the seed that Kafka's clients agreed on.
fn murmur2(bytes: &[u8]) -> u32 {
    const SEED: u32 = 0x9747_b28c;
    const M: u32 = 0x5bd1_e995;

    // Kafka's keys are below 2 GiB; the hash is defined on the low 32 bits of the length.
    let length = u32::try_from(bytes.len() & 0xffff_ffff).unwrap_or_default();
    let mut hash = SEED ^ length;
    let (words, tail) = bytes.as_chunks::<4>();
    for word in words {
        let mut k = u32::from_le_bytes(*word).wrapping_mul(M);
        k ^= k >> 24;
        hash = hash.wrapping_mul(M) ^ k.wrapping_mul(M);
    }
    if !tail.is_empty() {
        for (position, &byte) in (0_u32..).zip(tail) {
            hash ^= u32::from(byte) << (8 * position);
        }
        hash = hash.wrapping_mul(M);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(M);
    hash ^ (hash >> 15)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Printed by `Utils.murmur2` and `Utils.toPositive` of kafka-clients 4.4.0.
    #[test]
    fn murmur2_equals_the_java_client() {
        let cases: [(&[u8], i32); 8] = [
            (b"", 275_646_681),
            (b"21", -973_932_308),
            (b"foobar", -790_332_482),
            (b"a-little-bit-long-string", -985_981_536),
            (b"a-little-bit-longer-string", -1_486_304_829),
            (
                b"lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8",
                -58_897_971,
            ),
            (b"abc", 479_470_107),
            (b"\xff\x80\x00\x7f\xfe", 768_357_719),
        ];
        for (key, expected) in cases {
            assert_eq!(murmur2(key).cast_signed(), expected, "{key:?}");
        }
    }
}
