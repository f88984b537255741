//! Chooses the partition of each record.
//!
//! - A keyed record goes where the Java client would send it, to `murmur2(key) mod partitions`. A
//!   topic that both clients write therefore keeps every key in one partition.
//! - librdkafka, and with it the clients for Python and .NET, use `crc32(key)` instead.
//! - Records without a key go to one partition until its batch is full (KIP-480), because a few
//!   large batches are more efficient than many small ones.
//! - The choice depends only on the key, the partition count and the random numbers passed in.

use ottla_client::partition_of_key;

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
pub(super) struct Chooser {
    partitioner: Partitioner,
    partition_count: u32,
    sticky: Option<u32>,
}

impl Chooser {
    /// `partition_count` must be at least one, because every topic has a partition.
    pub(super) fn new(partitioner: Partitioner, partition_count: u32) -> Self {
        assert!(partition_count > 0, "a topic has a partition");
        Self {
            partitioner,
            partition_count,
            sticky: None,
        }
    }

    /// Returns the partition of the next record. The caller supplies `random`, so that this method
    /// is deterministic.
    pub(super) fn choose(&mut self, key: Option<&[u8]>, random: u32) -> u32 {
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
    pub(super) fn batch_filled(&mut self, partition: u32, random: u32) {
        if self.sticky == Some(partition) && self.partition_count > 1 {
            // Never choose the same partition again. With few partitions, that would leave some
            // idle for a long time.
            let step = 1 + random % (self.partition_count - 1);
            self.sticky = Some((partition + step) % self.partition_count);
        }
    }

    /// Called when the topic has gained partitions. Keys then map to other partitions, as with the
    /// Java client.
    pub(super) fn grow(&mut self, partition_count: u32) {
        self.partition_count = self.partition_count.max(partition_count);
    }
}

/// The partition that librdkafka chooses for a key that is not empty.
pub(crate) fn crc32_partition(key: &[u8], partition_count: u32) -> u32 {
    crc32fast::hash(key) % partition_count
}

#[cfg(test)]
mod tests {
    use super::*;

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
