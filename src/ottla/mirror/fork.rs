//! Finds out where this cluster's logs and those of a promoted copy part.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client::{At, Client, ClientError, Isolation, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;

use super::partition::{Offsets, TopicPartition};
use super::verify::epoch_at;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

pub(super) type Epochs = BTreeMap<TopicPartition, i32>;

/// Fails unless every partition has such an offset.
pub(super) async fn offsets(
    client: &mut Client,
    partitions: &[TopicPartition],
    at: At,
) -> Result<Offsets, ClientError> {
    let found = existing_offsets(client, partitions, at).await?;
    match partitions.iter().find(|it| !found.contains_key(*it)) {
        Some(silent) => Err(ClientError::Partition {
            topic: silent.topic.clone(),
            partition: silent.index.get(),
            code: ErrorCode::OffsetNotAvailable,
        }),
        None => Ok(found),
    }
}

/// Leaves out the partitions that have no such offset, as happens for a time after their last record.
pub(super) async fn existing_offsets(
    client: &mut Client,
    partitions: &[TopicPartition],
    at: At,
) -> Result<Offsets, ClientError> {
    let partitions: Vec<_> = partitions.iter().map(TopicPartition::to_wire).collect();
    let found = client
        .all_offsets(&partitions, at, Isolation::ReadUncommitted)
        .await?;
    let offsets = found.into_iter().filter_map(|((topic, index), offset)| {
        let offset = Offset::from_wire(offset?)?;
        Some((TopicPartition::from_wire(&topic, index)?, offset))
    });
    Ok(offsets.collect_tree())
}

/// Lowers each of the `shared` ends to where the leader epochs of the two logs differ, as a follower does. `epochs` has the last epoch
/// that each pair may share. Returns the partitions for which the other log no longer lists an epoch that this one knows.
pub(super) async fn compare_epochs(
    own: &mut Client,
    other: &mut Client,
    mut epochs: Epochs,
    shared: &mut Offsets,
) -> Result<Vec<TopicPartition>, ClientError> {
    let mut undecided = Vec::new();
    while !epochs.is_empty() {
        let there = epoch_ends(other, &epochs).await?;
        let here = epoch_ends(
            own,
            &there
                .iter()
                .map(|(key, (epoch, _))| (key.clone(), *epoch))
                .collect_tree(),
        )
        .await?;
        epochs.retain(|key, asked| {
            let Some((there, end)) = there.get(key).zip(shared.get_mut(key)) else {
                return false;
            };
            // A log that has lost all earlier epochs answers with the asked one, which this cluster may never have reached.
            *end = there.1.min(*end);
            let Some(here) = here.get(key) else {
                undecided.push(key.clone());
                return false;
            };
            *end = here.1.min(*end);
            here.0 < there.0.min(std::mem::replace(asked, here.0))
        });
    }
    Ok(undecided)
}

/// The first of these offsets whose batch has different leader epochs in the two logs, or the end of the range. A tiered log lists
/// only the epochs of its local part, so the earlier ones have to be read from its batches.
pub(super) async fn compare_batches(
    own: &mut Client,
    other: &mut Client,
    key: &TopicPartition,
    mut open: Range<Offset>,
) -> Result<Offset, ClientError> {
    // Logs that agree at an offset also agree before it, so the usual case needs one probe.
    let mut probe = open.end.saturating_sub(1);
    while !open.is_empty() {
        let (here, there) =
            tokio::try_join!(epoch_at(own, key, probe), epoch_at(other, key, probe))?;
        if here.zip(there).is_some_and(|(here, there)| here != there) {
            open.end = probe;
        } else {
            open.start = probe.next();
        }
        probe = open
            .start
            .saturating_add(open.end.get().abs_diff(open.start.get()) / 2);
    }
    Ok(open.end)
}

/// The last epoch that each log has up to the given one, and its end. A log that cannot tell is left out.
async fn epoch_ends(
    client: &mut Client,
    epochs: &Epochs,
) -> Result<BTreeMap<TopicPartition, (i32, Offset)>, ClientError> {
    let refused = |topic: &str, partition, code| ClientError::Partition {
        topic: topic.to_owned(),
        partition,
        code,
    };
    client
        .ask_brokers(Topics::All, async |client, metadata| {
            let mut by_leader = BTreeMap::<i32, BTreeMap<&str, Vec<_>>>::new();
            for (key, epoch) in epochs {
                let topic = key.topic.as_str();
                let partition = key.index.get();
                let leader = metadata
                    .existing(topic)?
                    .partitions
                    .get(&partition)
                    .and_then(|it| it.leader);
                let leader = leader
                    .ok_or_else(|| refused(topic, partition, ErrorCode::LeaderNotAvailable))?;
                by_leader
                    .entry(leader)
                    .or_default()
                    .entry(topic)
                    .or_default()
                    .push(OffsetForLeaderPartition {
                        partition,
                        leader_epoch: *epoch,
                        current_leader_epoch: -1,
                    });
            }
            let mut ends = BTreeMap::new();
            for (leader, topics) in by_leader {
                let topics = topics
                    .into_iter()
                    .map(|(topic, partitions)| OffsetForLeaderTopic {
                        topic: topic.into(),
                        partitions,
                    });
                let answer = client
                    .broker(leader)?
                    .call(&OffsetForLeaderEpochRequest {
                        replica_id: -1,
                        topics: topics.collect(),
                    })
                    .await?;
                for topic in answer.decode()?.topics {
                    for it in topic.partitions {
                        if it.error_code.is_error() {
                            return Err(refused(&topic.topic, it.partition, it.error_code));
                        }
                        if let Some(key) = TopicPartition::from_wire(&topic.topic, it.partition)
                            && let Some(end) = Offset::from_wire(it.end_offset)
                        {
                            ends.insert(key, (it.leader_epoch, end));
                        }
                    }
                }
            }
            Ok(ends)
        })
        .await
}
