//! Chooses the partition of each record.
//!
//! - A keyed record goes where the Java client would send it, to `murmur2(key) mod partitions`. A
//!   topic that both clients write therefore keeps every key in one partition.
//! - librdkafka, and with it the clients for Python and .NET, use `crc32(key)` instead.
//! - Records without a key go to one partition until its batch is full (KIP-480), because a few
//!   large batches are more efficient than many small ones.
//! - The choice depends only on the key, the partition count and the random numbers passed in.

/// How partitions are chosen when the user names none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Partitioner {
    /// Hash the key as the Java client does; records without a key are treated as with `sticky`
    #[default]
    Murmur2,
    /// Hash the key as librdkafka does; records without a key are treated as with `sticky`
    Crc32,
    /// A random partition for every record
    Random,
    /// Use one partition until a batch is full, ignoring keys
    Sticky,
}

/// The partitions of one topic and where the next record goes.
#[derive(Debug)]
pub(crate) struct Chooser {
    partitioner: Partitioner,
    partition_count: u32,
    sticky: Option<u32>,
}

impl Chooser {
    /// `partition_count` must be at least one, because every topic has a partition.
    pub(crate) fn new(partitioner: Partitioner, partition_count: u32) -> Self {
        assert!(partition_count > 0, "a topic has a partition");
        Self {
            partitioner,
            partition_count,
            sticky: None,
        }
    }

    /// Returns the partition of the next record. The caller supplies `random`, so that this method
    /// is deterministic.
    pub(crate) fn choose(&mut self, key: Option<&[u8]>, random: u32) -> u32 {
        match (self.partitioner, key) {
            (Partitioner::Murmur2, Some(key)) => partition_of_key(key, self.partition_count),
            (Partitioner::Crc32, Some(key @ [_, ..])) => crc32_partition(key, self.partition_count),
            (Partitioner::Random, _) => random % self.partition_count,
            (Partitioner::Murmur2 | Partitioner::Crc32 | Partitioner::Sticky, _) => {
                *self.sticky.get_or_insert(random % self.partition_count)
            }
        }
    }

    /// Called when a batch is full. If it was the sticky partition's, records without a key move to
    /// another partition.
    pub(crate) fn batch_filled(&mut self, partition: u32, random: u32) {
        if self.sticky == Some(partition) && self.partition_count > 1 {
            // Never choose the same partition again. With few partitions, that would leave some
            // idle for a long time.
            let step = 1 + random % (self.partition_count - 1);
            self.sticky = Some((partition + step) % self.partition_count);
        }
    }

    /// Called when the topic has gained partitions. Keys then map to other partitions, as with the
    /// Java client.
    pub(crate) fn grow(&mut self, partition_count: u32) {
        self.partition_count = self.partition_count.max(partition_count);
    }
}

/// The partition that the Java client chooses for a key. `partition_count` must not be zero.
pub fn partition_of_key(key: &[u8], partition_count: u32) -> u32 {
    // The Java client clears the sign bit ("toPositive") instead of taking an absolute value.
    (murmur2(key) & 0x7fff_ffff) % partition_count
}

/// The partition that librdkafka chooses for a key that is not empty.
pub(crate) fn crc32_partition(key: &[u8], partition_count: u32) -> u32 {
    crc32fast::hash(key) % partition_count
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

    #[test]
    fn a_key_has_one_partition_whatever_the_randomness() {
        let mut chooser = Chooser::new(Partitioner::Murmur2, 8);
        let first = chooser.choose(Some(b"key"), 1);
        assert_eq!(chooser.choose(Some(b"key"), 2), first);
        assert!(first < 8);
    }

    #[test]
    fn records_without_a_key_stay_until_the_batch_is_full() {
        let mut chooser = Chooser::new(Partitioner::Murmur2, 3);
        let first = chooser.choose(None, 7);
        assert_eq!(chooser.choose(None, 8), first);
        chooser.batch_filled(first, 11);
        assert_ne!(chooser.choose(None, 9), first);
    }

    #[test]
    fn sticky_ignores_keys_and_random_ignores_batches() {
        let mut sticky = Chooser::new(Partitioner::Sticky, 4);
        assert_eq!(sticky.choose(Some(b"a"), 2), sticky.choose(Some(b"b"), 3));
        let mut random = Chooser::new(Partitioner::Random, 4);
        assert_eq!((random.choose(None, 2), random.choose(None, 3)), (2, 3));
    }

    #[test]
    fn one_partition_takes_everything() {
        let mut chooser = Chooser::new(Partitioner::Sticky, 1);
        chooser.batch_filled(0, 5);
        assert_eq!(chooser.choose(None, u32::MAX), 0);
    }
}
