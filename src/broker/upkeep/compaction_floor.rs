//! Keeps the cleaner from removing a tombstone or a transaction marker until every other replica
//! has compacted its log past that record.
//!
//! A replica that misses a tombstone would keep the deleted value. A replica that misses an abort
//! marker would serve aborted records.
//!
//! So for each open compacted log, the broker asks the other replicas up to which offset they have
//! compacted. The lowest answer is the log's *floor*, and the cleaner removes tombstones and
//! markers only below it. If a replica does not answer, the floor is 0. No floor applies while the
//! cluster's feature level is too low for `Feature::Repair`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex, TopicId};
use ottla_replica::ReplicaKey;
use ottla_storage::Offset;
use ottla_storage::journal::LogKey;
use ottla_telemetry::clock;
use ottla_wire::messages::describe_logs::{
    DescribeLogsRequest, DescribeLogsRequestTopic, DescribeLogsResponse,
};
use tokio::task::JoinSet;

use crate::Broker;
use crate::handler::replicas::named_logs::PARTITIONS_MAX;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::compaction_floor";

/// Each compacted log has a floor, the offset below which the cleaner may remove tombstones and
/// markers. The floors are updated this many times per `log.cleaner.backoff.ms`, so that a log
/// usually has its floor before it is first compacted.
const UPDATES_PER_CLEANER_BACKOFF: u32 = 4;
const BACKOFF_MIN: Duration = Duration::from_millis(40);

/// Another broker's compaction progress: for each partition, the offset up to which that broker has
/// compacted its replica.
type CleanedOffsets = BTreeMap<ReplicaKey, Offset>;

/// Periodically tells each compacted log below which offset it may remove tombstones and markers.
/// Run this task inside a `LocalSet`.
pub async fn run(broker: Arc<Broker>) {
    let mut settings = broker.live.subscribe();
    let mut answers: BTreeMap<BrokerId, CleanedOffsets> = BTreeMap::new();
    let mut requests = JoinSet::new();
    let mut awaited = BTreeSet::new();
    let mut asked_at = None;
    loop {
        let backoff = settings
            .borrow_and_update()
            .cleaner
            .as_ref()
            .map(|it| it.backoff.max(BACKOFF_MIN));
        if let Some(backoff) = backoff {
            let wanted = set_tombstone_removal_limits(&broker, &answers);
            answers.retain(|peer, _| wanted.contains_key(peer));
            let now = clock::mono();
            if !wanted.is_empty() && asked_at.is_none_or(|then| now.since(then) >= backoff) {
                asked_at = Some(now);
                for (peer, keys) in wanted.into_iter().filter(|(peer, _)| awaited.insert(*peer)) {
                    let broker = broker.clone();
                    requests.spawn_local(async move {
                        (
                            peer,
                            ask_peer_for_cleaned_offsets(&broker, peer, &keys).await,
                        )
                    });
                }
            }
        }
        let tick = backoff.unwrap_or_default() / UPDATES_PER_CLEANER_BACKOFF;
        tokio::select! {
            () = tokio::time::sleep(tick), if backoff.is_some() => {}
            _ = settings.changed() => {}
            Some(Ok((peer, cleaned))) = requests.join_next() => {
                awaited.remove(&peer);
                answers.insert(peer, cleaned);
            }
        }
    }
}

/// Tells every open compacted log below which offset it may remove tombstones and transaction
/// markers. `answers` holds how far the other brokers have compacted their replicas. Returns the
/// partitions that each of those brokers should be asked about next.
fn set_tombstone_removal_limits(
    broker: &Broker,
    answers: &BTreeMap<BrokerId, CleanedOffsets>,
) -> BTreeMap<BrokerId, Vec<ReplicaKey>> {
    let image = broker.metadata.image();
    let mut wanted: BTreeMap<BrokerId, Vec<ReplicaKey>> = BTreeMap::new();
    let dirs = broker.replicas.directories().iter();
    for log in dirs.flat_map(|dir| dir.compacted()) {
        let Some((key, replicas)) = partition_and_replicas(&image, log.key()) else {
            continue;
        };
        let is_guarded = image.supports(Feature::Repair);
        let others = replicas.iter().filter(|id| is_guarded && **id != broker.id);
        let cleaned = others
            .clone()
            .map(|peer| answers.get(peer)?.get(&key).copied());
        log.allow_deletes_below(lowest_cleaned_offset(cleaned));
        if log.may_remove_deletes() {
            others.for_each(|peer| wanted.entry(*peer).or_default().push(key));
        }
    }
    wanted
}

/// The lowest offset up to which the other replicas have cleaned. `None` stands for a replica that
/// has not answered, and counts as 0.
fn lowest_cleaned_offset(cleaned: impl Iterator<Item = Option<Offset>>) -> Offset {
    let cleaned = cleaned.map(|offset| offset.unwrap_or(Offset::ZERO));
    cleaned.min().unwrap_or(Offset::MAX)
}

/// Returns the key of the partition that `log` belongs to, and the partition's replicas, including
/// replicas that a reassignment is adding.
fn partition_and_replicas(image: &MetadataImage, log: LogKey) -> Option<(ReplicaKey, &[BrokerId])> {
    let key = ReplicaKey {
        topic: TopicId::new(log.log.uuid()),
        partition: PartitionIndex::from_wire(log.partition.try_into().ok()?)?,
    };
    let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
    Some((key, &partition.replicas))
}

/// Asks `peer` up to which offset it has compacted each partition in `keys`. Partitions without a
/// successful answer are omitted.
async fn ask_peer_for_cleaned_offsets(
    broker: &Broker,
    peer: BrokerId,
    keys: &[ReplicaKey],
) -> CleanedOffsets {
    let is_live =
        |image: &MetadataImage| image.brokers().find(peer).is_some_and(|it| !it.is_fenced);
    let mut cleaned = CleanedOffsets::new();
    for keys in keys.chunks(PARTITIONS_MAX) {
        if !is_live(&broker.metadata.load()) {
            break;
        }
        let topics = keys.chunk_by(|one, next| one.topic == next.topic);
        let topics = topics.map(|keys| DescribeLogsRequestTopic {
            topic_id: keys[0].topic.uuid(),
            partitions: keys.iter().map(|key| key.partition.get()).collect(),
        });
        let request = DescribeLogsRequest {
            topics: Some(topics.collect()),
            open: false,
        };
        let read = |response: DescribeLogsResponse<'_>| {
            cleaned.extend(cleaned_offsets_in_response(&response));
        };
        if let Err(reason) = broker.ask_peer(peer, request, is_live, read).await {
            tracing::debug!(
                target: LOG_TARGET,
                broker = peer.get(),
                reason,
                "a broker did not say how far it has compacted its logs"
            );
        }
    }
    cleaned
}

fn cleaned_offsets_in_response<'a>(
    response: &'a DescribeLogsResponse<'_>,
) -> impl Iterator<Item = (ReplicaKey, Offset)> + 'a {
    response.topics.iter().flat_map(|topic| {
        let answered = topic
            .partitions
            .iter()
            .filter(|log| !log.error_code.is_error());
        answered.filter_map(|log| {
            let key = ReplicaKey {
                topic: TopicId::new(topic.topic_id),
                partition: PartitionIndex::from_wire(log.partition_index)?,
            };
            Some((key, Offset::from_wire(log.cleaned_to)?))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lowest_cleaned_offset_counts_a_missing_answer_as_zero() {
        let of = |answers: &[Option<u32>]| {
            lowest_cleaned_offset(answers.iter().map(|it| it.map(Offset::from)))
        };
        assert_eq!(of(&[]), Offset::MAX);
        assert_eq!(of(&[Some(90), Some(40)]), Offset::from(40));
        assert_eq!(of(&[Some(90), None]), Offset::ZERO);
    }
}
