//! Finds the offsets at which this cluster's logs diverge from those of a promoted copy.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_client::{At, Client, ClientError, Isolation, Metadata, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_storage::batch::BatchHeader;
use ottla_wire::error_code::ErrorCode;

use crate::partition::{Offsets, TopicPartition};
use crate::records::last_batch::{Reply, differ};
use crate::records::probe::{self, PROBES_MAX, Probe, Replies};

/// The expected maximum size of a batch. Each larger batch needs a request of its own.
const BATCH_BYTES: usize = 1 << 20;

pub(crate) type Epochs = BTreeMap<TopicPartition, i32>;

/// Returns each partition's offset for `at`. Fails if a partition has none.
pub(crate) async fn offsets(
    client: &mut Client,
    partitions: &[TopicPartition],
    at: At,
) -> Result<Offsets, ClientError> {
    let found = existing_offsets(client, partitions, at).await?;
    match partitions.iter().find(|it| !found.contains_key(*it)) {
        Some(silent) => Err(refused(silent, ErrorCode::OffsetNotAvailable)),
        None => Ok(found),
    }
}

/// Returns each partition's offset for `at`. Omits the partitions that have none, for example
/// because the timestamp is after their last record.
pub(crate) async fn existing_offsets(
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

/// Lowers each of the `shared` ends to the offset at which the leader epochs of the two logs
/// diverge, as a follower does. `epochs` has the last epoch that each pair of logs may share.
pub(crate) async fn compare_epochs(
    own: &mut Client,
    other: &mut Client,
    mut epochs: Epochs,
    shared: &mut Offsets,
) -> Result<(), ClientError> {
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
        epochs.retain(|key, requested| {
            let Some((there, end)) = there.get(key).zip(shared.get_mut(key)) else {
                return false;
            };
            // A log that has lost all earlier epochs answers with the requested epoch, which this
            // cluster may never have reached.
            *end = there.1.min(*end);
            let Some(here) = here.get(key) else {
                // A tiered log lists only the epochs of its local part, so only the comparison of
                // the batches can find a divergence.
                return false;
            };
            *end = here.1.min(*end);
            here.0 < there.0.min(std::mem::replace(requested, here.0))
        });
    }
    Ok(())
}

/// Lowers each of the `shared` ends to where the batches of the two logs differ. Both logs have the
/// offsets from `starts` on.
pub(crate) async fn compare_batches(
    own: &mut Client,
    other: &mut Client,
    starts: &Offsets,
    shared: &mut Offsets,
) -> Result<(), ClientError> {
    let mut common = BTreeMap::new();
    for (key, start) in starts {
        if let Some(end) = shared.get(key).filter(|end| start < *end) {
            common.insert(key, *start..end.saturating_sub(1));
        }
    }
    // Logs that agree at an offset also agree before it, so it is usually enough to compare the
    // last offset.
    let lasts: Offsets = common
        .iter()
        .map(|(key, range)| ((*key).clone(), range.end))
        .collect_tree();
    let forked = differing(own, other, &lasts).await?;
    for (key, range) in common {
        if forked.contains(key) {
            shared.insert(key.clone(), first_difference(own, other, key, range).await?);
        }
    }
    Ok(())
}

/// Returns the first offset in `open` at which the two logs differ, or the end of the range.
async fn first_difference(
    own: &mut Client,
    other: &mut Client,
    key: &TopicPartition,
    mut open: Range<Offset>,
) -> Result<Offset, ClientError> {
    while !open.is_empty() {
        let middle = open
            .start
            .saturating_add(open.end.get().abs_diff(open.start.get()) / 2);
        let offsets = std::iter::once((key.clone(), middle)).collect_tree();
        if differing(own, other, &offsets).await?.is_empty() {
            open.start = middle.next();
        } else {
            open.end = middle;
        }
    }
    Ok(open.end)
}

/// The partitions whose two logs differ at these offsets.
async fn differing(
    own: &mut Client,
    other: &mut Client,
    offsets: &Offsets,
) -> Result<BTreeSet<TopicPartition>, ClientError> {
    let here = batches_at(own, offsets, &|_| BATCH_BYTES).await?;
    let there = batches_at(other, offsets, &|key| {
        here.get(key).map_or(BATCH_BYTES, BatchHeader::size)
    })
    .await?;
    let mut found = BTreeSet::new();
    for (key, offset) in offsets {
        let both = here.get(key).zip(there.get(key));
        if both.is_some_and(|(here, there)| differ(*offset, here, there)) {
            found.insert(key.clone());
        }
    }
    Ok(found)
}

/// The first batch that reaches each offset. A partition is left out if its offset has been deleted
/// meanwhile.
async fn batches_at(
    client: &mut Client,
    offsets: &Offsets,
    size_of: &dyn Fn(&TopicPartition) -> usize,
) -> Result<BTreeMap<TopicPartition, BatchHeader>, ClientError> {
    let mut open = offsets.clone();
    let mut batches = BTreeMap::new();
    while let Some(first) = open.keys().next() {
        let mut names: Vec<_> = open
            .keys()
            .take(PROBES_MAX)
            .map(|it| it.topic.clone())
            .collect();
        names.dedup();
        let topics = Topics::Named {
            names: &names,
            may_create: false,
        };
        let replies = client
            .ask_brokers(topics, async |client, metadata| {
                let mut by_leader = BTreeMap::<i32, Vec<_>>::new();
                for (key, offset) in open.iter().take(PROBES_MAX) {
                    by_leader
                        .entry(leader_of(metadata, key)?)
                        .or_default()
                        .push(Probe {
                            key: key.clone(),
                            topic_id: metadata.existing(&key.topic)?.id,
                            leader_epoch: None,
                            offset: *offset,
                            bytes_max: size_of(key),
                        });
                }
                let mut replies = Replies::new();
                for (leader, probes) in by_leader {
                    let link = client.broker(leader)?;
                    replies.extend(probe::send(&link, &probes).await?);
                }
                replies.retain(|key, it| {
                    open.contains_key(key) && !matches!(it, Reply::Nothing { .. })
                });
                for (key, reply) in &replies {
                    if let Reply::Refused(code) = reply
                        && *code != ErrorCode::OffsetOutOfRange
                    {
                        return Err(refused(key, *code));
                    }
                }
                if replies.is_empty() {
                    // The leaders may still be reading the batches from tiered storage.
                    return Err(refused(first, ErrorCode::OffsetNotAvailable));
                }
                Ok(replies)
            })
            .await?;
        for (key, reply) in replies {
            open.remove(&key);
            if let Reply::Batch(header) = reply {
                batches.insert(key, header);
            }
        }
    }
    Ok(batches)
}

fn leader_of(metadata: &Metadata, key: &TopicPartition) -> Result<i32, ClientError> {
    let partition = metadata
        .existing(&key.topic)?
        .partitions
        .get(&key.index.get());
    partition
        .and_then(|it| it.leader)
        .ok_or_else(|| refused(key, ErrorCode::LeaderNotAvailable))
}

fn refused(key: &TopicPartition, code: ErrorCode) -> ClientError {
    ClientError::Partition {
        topic: key.topic.clone(),
        partition: key.index.get(),
        code,
    }
}

/// For each log, returns its last epoch at or below the given one, and that epoch's end offset.
/// Omits a log whose leader does not know the end offset.
async fn epoch_ends(
    client: &mut Client,
    epochs: &Epochs,
) -> Result<BTreeMap<TopicPartition, (i32, Offset)>, ClientError> {
    client
        .ask_brokers(Topics::All, async |client, metadata| {
            let mut by_leader = BTreeMap::<i32, BTreeMap<_, _>>::new();
            for (key, epoch) in epochs {
                let asked = by_leader.entry(leader_of(metadata, key)?).or_default();
                asked.insert((key.topic.clone(), key.index.get()), *epoch);
            }
            let mut ends = BTreeMap::new();
            for (leader, asked) in by_leader {
                for ((topic, index), found) in client.broker(leader)?.epoch_ends(&asked).await? {
                    let Some(key) = TopicPartition::from_wire(&topic, index) else {
                        continue;
                    };
                    if let Some((epoch, end)) = found.map_err(|code| refused(&key, code))?
                        && let Some(end) = Offset::from_wire(end)
                    {
                        ends.insert(key, (epoch, end));
                    }
                }
            }
            Ok(ends)
        })
        .await
}
