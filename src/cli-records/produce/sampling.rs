//! Finds the hash by which a compacted topic's keys were placed. Compaction works within a partition,
//! so a value or a tombstone in another one does not replace the key's old value.

use std::collections::{BTreeMap, BTreeSet};
use std::slice;

use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::consequences::survey;
use ottla_cli_base::{access, extent, say};
use ottla_client::{At, Client, Metadata, partition_of_key};
use ottla_config::keys::topic_keys::CLEANUP_POLICY;
use ottla_metadata::acl::Operation;
use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};

use super::partitioner::{Partitioner, crc32_partition};
use crate::consume::keys_in;

const PARTITIONS_MAX: usize = 32;
/// The sample is the end of each partition, because older keys may be from before it had as many.
const OFFSETS_PER_PARTITION: i64 = 200;
const BYTES_PER_PARTITION: i32 = 128 << 10;
/// Keys that are placed at random fit a hash at most once in this many samples that count as clear.
const ODDS_MIN: u64 = 1000;

/// What the user can find out about a topic's cleanup policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Compaction {
    On,
    /// The user may read the records, but not the settings.
    Unknown,
    /// The topic is not compacted, or the user may not read it.
    Irrelevant,
}

/// The distinct keys of a sample by the hash that explains their partitions. A key that both hashes
/// explain says nothing.
#[derive(Debug, Default)]
struct Evidence {
    murmur2: u32,
    crc32: u32,
    neither: u32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Finding {
    Murmur2,
    Crc32,
    Unclear,
}

impl Evidence {
    fn add(&mut self, key: &[u8], partition: u32, partition_count: u32) {
        let fits_murmur2 = partition_of_key(key, partition_count) == partition;
        let fits_crc32 = crc32_partition(key, partition_count) == partition;
        match (fits_murmur2, fits_crc32) {
            (true, true) => {}
            (true, false) => self.murmur2 += 1,
            (false, true) => self.crc32 += 1,
            (false, false) => self.neither += 1,
        }
    }

    fn finding(&self, partition_count: u32) -> Finding {
        let odds = u64::from(partition_count).saturating_pow(self.crc32);
        match (self.murmur2, self.crc32, self.neither) {
            (_, 0, 0) => Finding::Murmur2,
            (0, _, 0) if odds >= ODDS_MIN => Finding::Crc32,
            _ => Finding::Unclear,
        }
    }
}

/// The partitioner for a user who has named none. Says so if that is not the default, or may be wrong.
pub(super) async fn choose(client: &Client, topic: &String) -> Partitioner {
    let sampled = survey(client, async |client| {
        let metadata = extent::metadata_of(client, slice::from_ref(topic)).await?;
        let count = metadata.existing(topic).ok()?.partition_count();
        if count < 2 {
            return None;
        }
        let compaction = compaction(client, topic).await;
        if compaction == Compaction::Irrelevant {
            return None;
        }
        Some((compaction, sample(client, &metadata, topic).await?, count))
    });
    let Some((compaction, evidence, count)) = sampled.await else {
        return Partitioner::default();
    };
    let Evidence {
        murmur2,
        crc32,
        neither,
    } = evidence;
    match (evidence.finding(count), compaction) {
        (Finding::Crc32, Compaction::On) => {
            say(&format!(
                "note: the keys of topic {topic} are in the partitions that librdkafka chooses, so this uses --partitioner crc32"
            ));
            return Partitioner::Crc32;
        }
        (Finding::Crc32, _) | (Finding::Unclear, Compaction::On) => say(&format!(
            "warning: a key may go to another partition of topic {topic} than its earlier records, and then does not replace them. \
             Of its recent keys, {murmur2} fit only the hash of Java clients, which this uses, {crc32} only that of librdkafka, and \
             {neither} neither. Look a key up with `ottla find --key`, and choose with --partition or --partitioner"
        )),
        _ => {}
    }
    Partitioner::default()
}

/// Asks for the user's permissions first, because a denied request would be logged.
pub(crate) async fn compaction(client: &mut Client, topic: &String) -> Compaction {
    let operations = permitted_operations(client, topic).await.unwrap_or(0);
    let may = |operation| access::includes(operations, operation);
    if !may(Operation::Read) {
        return Compaction::Irrelevant;
    }
    if !may(Operation::DescribeConfigs) {
        return Compaction::Unknown;
    }
    let keys = [CLEANUP_POLICY.key.name];
    match configs::readable(client, Kind::Topic, slice::from_ref(topic), &keys).await {
        Ok(found) if found.values.iter().any(|(_, it)| it.contains("compact")) => Compaction::On,
        Ok(_) => Compaction::Irrelevant,
        Err(_) => Compaction::Unknown,
    }
}

async fn permitted_operations(client: &mut Client, topic: &str) -> Option<i32> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some(topic.into()),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..MetadataRequest::default()
    };
    let answer = client.call_any(&request).await.ok()?;
    Some(
        answer
            .decode()
            .ok()?
            .topics
            .first()?
            .topic_authorized_operations,
    )
}

async fn sample(client: &mut Client, metadata: &Metadata, topic: &str) -> Option<Evidence> {
    let known = metadata.existing(topic).ok()?;
    let partitions = extent::partitions_in(metadata);
    let starts = extent::offsets(client, &partitions, At::Earliest).await;
    let ends = extent::offsets(client, &partitions, At::Latest).await;
    let tails = partitions.iter().filter_map(|name| {
        let start = (*starts.get(name)?)?;
        let end = (*ends.get(name)?).filter(|end| *end > start)?;
        let tail = FetchPartition {
            partition: name.1,
            fetch_offset: start.max(end - OFFSETS_PER_PARTITION),
            partition_max_bytes: BYTES_PER_PARTITION,
            ..FetchPartition::default()
        };
        Some((known.partitions.get(&name.1)?.leader?, tail))
    });
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for (leader, tail) in tails.take(PARTITIONS_MAX) {
        by_leader.entry(leader).or_default().push(tail);
    }
    let mut evidence = Evidence::default();
    for (leader, partitions) in by_leader {
        let request = FetchRequest {
            topics: vec![FetchTopic {
                topic: topic.into(),
                topic_id: known.id,
                partitions,
            }],
            ..FetchRequest::default()
        };
        let answer = client.broker(leader).ok()?.call(&request).await.ok()?;
        for data in answer
            .decode()
            .ok()?
            .responses
            .iter()
            .flat_map(|it| &it.partitions)
        {
            let keys: BTreeSet<_> = keys_in(topic, data).into_iter().collect();
            for key in keys {
                evidence.add(
                    &key,
                    data.partition_index.unsigned_abs(),
                    known.partition_count(),
                );
            }
        }
    }
    Some(evidence)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn finding(keys: u32, count: u32, place: impl Fn(u32, &[u8]) -> u32) -> Finding {
        let mut evidence = Evidence::default();
        for number in 0..keys {
            let key = format!("customer-{number}").into_bytes();
            evidence.add(&key, place(number, &key), count);
        }
        evidence.finding(count)
    }

    #[test]
    fn only_enough_keys_that_all_fit_crc32_change_the_hash() {
        let java = |_, key: &[u8]| partition_of_key(key, 6);
        let python = |_, key: &[u8]| crc32_partition(key, 6);
        assert_eq!(finding(0, 6, java), Finding::Murmur2);
        assert_eq!(finding(50, 6, java), Finding::Murmur2);
        assert_eq!(finding(12, 6, python), Finding::Crc32);
        assert_eq!(finding(3, 6, python), Finding::Unclear);
        let both = |number, key: &[u8]| {
            if number < 40 {
                python(0, key)
            } else {
                java(0, key)
            }
        };
        assert_eq!(finding(50, 6, both), Finding::Unclear);
        // The topic has grown since.
        assert_eq!(finding(50, 8, python), Finding::Unclear);
        assert_eq!(finding(50, 6, |number, _| number % 6), Finding::Unclear);
    }
}
