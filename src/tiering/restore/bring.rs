//! Sends the groups' positions from a backup to their coordinators, and then lets the leaders fill
//! the topic.
//!
//! A coordinator stores a position only if the group has none for that partition. Any broker that
//! takes charge can therefore safely repeat these steps.

use std::time::Duration;

use futures_util::{StreamExt, TryStreamExt, stream};
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::group::readers::{Position, Positions, RestorePositions};
use ottla_coordinator::share::Stored;
use ottla_metadata::mirror::MirroredTopic;
use ottla_metadata::remote::RemoteChange;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_quorum::relay;
use ottla_remote::{Error, Result};
use ottla_storage::Offset;
use ottla_telemetry::clock;
use ottla_telemetry::listing::listed;
use ottla_wire::versioned;
use serde::{Deserialize, Serialize};

use super::places;
use super::positions::Groups;
use super::readers::Replays;
use super::source::Source;
use crate::steps::{Step, parsed};
use crate::{Agent, local_error};

const GROUPS_AT_ONCE: usize = 16;

/// This many offsets fit into one batch of a coordinator's log. A queue's progress is larger, so
/// each is sent in its own parcel.
const OFFSETS_AT_ONCE: usize = 64;

const COORDINATOR_WITHIN: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_millis(50);

/// The format version in which a queue's progress includes its tally.
const PROGRESS_VERSION: i16 = 1;

/// Some positions of one group, on their way to its coordinator.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Parcel {
    group: String,
    topic: [u8; 16],
    /// Each partition with its offset and metadata.
    offsets: Vec<(i32, i64, String)>,
    /// Each partition with its progress, as in docs/formats/share-groups.md.
    progress: Vec<(i32, Vec<u8>)>,
}

/// A coordinator's final answer.
#[derive(Serialize, Deserialize)]
pub(crate) enum Reply {
    /// The positions are stored, except in the partitions `kept`, where the group keeps a different
    /// position.
    Stored {
        kept: Vec<i32>,
    },
    Refused(String),
}

#[derive(Default)]
pub(super) struct Outcome {
    /// The groups that have the backup's position in some partition.
    pub(super) brought: Vec<String>,
    /// One sentence for each group that has not got all its positions.
    pub(super) warnings: Vec<String>,
}

/// Resumes storing the positions, after a broker has failed or a command could not finish.
pub(super) async fn resume(agent: &Agent, topic: TopicId, state: &MirroredTopic) -> Result<()> {
    let _guard = agent.restores.positions_lock.lock().await;
    if !agent.image().awaits_positions(topic) {
        return Ok(());
    }
    let listed = places::of_restore(agent, state.complete_at).await?;
    let backup = listed.read().await?;
    let source = Source::with_id(&backup, state.source_id)?;
    let source = source.ok_or_else(|| local_error("the backup does not have the topic"))?;
    let offsets = Source::of_groups(&backup)?;
    let found = Replays::default()
        .read(agent, &listed.place, &source, offsets.as_ref())
        .await?;
    let outcome = bring(agent, topic, &found.groups).await?;
    for warning in found.gaps.iter().chain(&outcome.warnings) {
        tracing::warn!(
            topic = agent.topic_name(topic),
            warning,
            "the restore of a topic has not brought every position"
        );
    }
    Ok(())
}

/// Stores the positions, and thaws the topic. The caller must hold `Restores::positions_lock`.
pub(super) async fn bring(agent: &Agent, topic: TopicId, groups: &Groups) -> Result<Outcome> {
    // After the thaw, a group may have moved on from the position that it was given.
    let is_awaited = agent.image().awaits_positions(topic);
    let replies = stream::iter(groups).map(async |(id, positions)| {
        let reply = store(agent, topic, id, positions).await;
        reply.map(|it| (id, positions.len(), it))
    });
    let replies: Vec<_> = replies.buffered(GROUPS_AT_ONCE).try_collect().await?;
    let mut outcome = Outcome::default();
    for (id, count, reply) in replies {
        match reply {
            Reply::Refused(reason) => outcome.warnings.push(format!(
                "the group {id} does not get its positions from the backup, because {reason}"
            )),
            Reply::Stored { kept } if kept.is_empty() || !is_awaited => {
                outcome.brought.push(id.to_string());
            }
            Reply::Stored { kept } => {
                outcome
                    .brought
                    .extend((kept.len() < count).then(|| id.to_string()));
                outcome.warnings.push(format!(
                    "the group {id} keeps the positions that it already has in the partitions {}",
                    listed(kept)
                ));
            }
        }
    }
    if is_awaited {
        match agent
            .record(RemoteChange::ThawRestore(topic.to_bytes()))
            .await
        {
            // Another broker has thawed the topic, or the topic was deleted.
            Err(Error::Outdated) => {}
            recorded => recorded?,
        }
    }
    Ok(outcome)
}

async fn store(
    agent: &Agent,
    topic: TopicId,
    id: &GroupId,
    positions: &Positions,
) -> Result<Reply> {
    let mut kept = Vec::new();
    for parcel in pack(topic, id, positions)? {
        match deliver(agent, id, &Step::Positions(parcel)).await? {
            Reply::Stored { kept: more } => kept.extend(more),
            refused @ Reply::Refused(_) => return Ok(refused),
        }
    }
    Ok(Reply::Stored { kept })
}

fn pack(topic: TopicId, id: &GroupId, positions: &Positions) -> Result<Vec<Parcel>> {
    let empty = || Parcel {
        group: id.to_string(),
        topic: topic.to_bytes(),
        ..Parcel::default()
    };
    let mut parcels = Vec::new();
    let mut offsets = Vec::new();
    for (index, position) in positions {
        match position {
            Position::Committed(offset, metadata) => {
                offsets.push((index.get(), offset.get(), metadata.to_string()));
            }
            Position::Shared(progress) => {
                let stored = Stored {
                    progress: Some(progress.clone()),
                    ..Stored::default()
                };
                let bytes = versioned::encode(&stored, PROGRESS_VERSION).map_err(local_error)?;
                parcels.push(Parcel {
                    progress: vec![(index.get(), bytes.to_vec())],
                    ..empty()
                });
            }
        }
    }
    parcels.extend(offsets.chunks(OFFSETS_AT_ONCE).map(|offsets| Parcel {
        offsets: offsets.to_vec(),
        ..empty()
    }));
    Ok(parcels)
}

fn unpack(parcel: Parcel) -> Option<RestorePositions> {
    let mut positions = Positions::new();
    for (index, offset, metadata) in parcel.offsets {
        let position = Position::Committed(Offset::from_wire(offset)?, metadata.into());
        positions.insert(PartitionIndex::from_wire(index)?, position);
    }
    for (index, bytes) in parcel.progress {
        let position = Position::Shared(versioned::decode::<Stored>(&bytes).ok()?.progress?);
        positions.insert(PartitionIndex::from_wire(index)?, position);
    }
    Some(RestorePositions {
        group: parcel.group.into(),
        topic: TopicId::from_wire(parcel.topic)?,
        positions,
    })
}

/// Sends `step` to the group's coordinator, and retries while the coordinator moves or loads.
async fn deliver(agent: &Agent, id: &GroupId, step: &Step) -> Result<Reply> {
    let deadline = clock::uptime() + COORDINATOR_WITHIN;
    loop {
        match call_coordinator(agent, id, step).await {
            Ok(reply) => return Ok(reply),
            Err(error) if clock::uptime() > deadline => {
                return Err(local_error(format!(
                    "the coordinator of the group {id} has not stored its positions: {error}"
                )));
            }
            Err(_) => tokio::time::sleep(RETRY_AFTER).await,
        }
    }
}

async fn call_coordinator(agent: &Agent, id: &GroupId, step: &Step) -> Result<Reply> {
    let locate = || {
        agent
            .broker
            .coordinators
            .locate(&agent.image(), id.as_str())
    };
    if locate().is_none() {
        // The search for a coordinator creates `__consumer_offsets`.
        let mut client = relay::node_client(&agent.broker, &agent.carriers, COORDINATOR_WITHIN);
        Box::pin(client.coordinator(id.as_str()))
            .await
            .map_err(local_error)?;
    }
    let coordinator = locate().and_then(|(_, leader)| leader);
    let answer = agent.send_step(coordinator.as_slice(), step).await.pop();
    parsed(&answer.ok_or_else(|| local_error("the group has no coordinator"))??)
}

/// Passes a parcel to this broker's coordinator. An error means that the sender should try again.
pub(crate) async fn accept(agent: &Agent, parcel: Parcel) -> Result<Reply> {
    let restore = unpack(parcel).ok_or_else(|| local_error("the positions are invalid"))?;
    let coordinators = &agent.broker.coordinators;
    let located = coordinators.locate(&agent.image(), restore.group.as_str());
    let (partition, _) = located.ok_or_else(|| local_error(GroupError::NotCoordinator))?;
    match coordinators.ask(partition, restore).answer().await {
        Ok(kept) => Ok(Reply::Stored {
            kept: kept.into_iter().map(PartitionIndex::get).collect(),
        }),
        Err(GroupError::NotOfKind(kind)) => {
            Ok(Reply::Refused(format!("it is no longer a {kind} group")))
        }
        Err(error @ GroupError::TooLarge) => Ok(Reply::Refused(error.to_string())),
        Err(error) => Err(local_error(error)),
    }
}
