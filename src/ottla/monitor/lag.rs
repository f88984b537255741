//! The lag of the groups that this node coordinates: their committed offsets from the coordinators, and what lies behind those from
//! the leaders of the partitions. Lag that a leader does not tell in time is unknown, never zero.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::queues::{self, Counts};
use crate::broker::controller_channel::{Carry as _, CarryClass};
use crate::broker::{Broker, backlog};
use crate::coordinator::group::request::{Survey, Surveyed, TopicPartition};
use crate::metadata::{BrokerId, MetadataImage, PartitionIndex};
use crate::quorum::{Carriers, peer_of};
use crate::wire::backlog::{Backlog, POSITIONS_MAX, Position, decode_answer, encode_call};

/// The time limit for all lookups: below the timeout of a scraper that comes every second.
const WITHIN: Duration = Duration::from_millis(700);

/// A group, and what it has not read.
#[derive(Debug)]
pub struct GroupLag {
    pub(super) group: Surveyed,
    /// One for each of the group's offsets.
    pub(super) backlogs: Vec<Backlog>,
    /// The totals of a share group, if those of all its partitions are known.
    pub(super) counts: Option<Counts>,
}

/// Returns the groups, and the number of partitions of the offsets topic whose groups are missing.
pub(super) async fn of_groups(
    broker: &Arc<Broker>,
    carriers: &Carriers,
    is_wanted: impl Fn(&Surveyed) -> bool,
) -> (Vec<GroupLag>, usize) {
    let (image, deadline) = (broker.metadata.image(), Instant::now() + WITHIN);
    let (mut groups, silent) = survey(broker, &image, deadline).await;
    groups.retain(|one| is_wanted(&one.group));
    let counting = queues::begin(broker, &groups);
    // Each position with its place: which group, which of its offsets.
    let mut by_leader = BTreeMap::<BrokerId, Vec<_>>::new();
    for (group, lag) in groups.iter().enumerate() {
        for (at, (of, offset)) in lag.group.offsets.iter().enumerate() {
            if let Some((leader, position)) = locate(&image, of, *offset) {
                by_leader
                    .entry(leader)
                    .or_default()
                    .push((position, (group, at)));
            }
        }
    }
    let mut calls = JoinSet::new();
    for (leader, asked) in by_leader {
        for chunk in asked.chunks(POSITIONS_MAX) {
            let (positions, places): (Vec<_>, Vec<_>) = chunk.iter().copied().unzip();
            let call = ask(broker.clone(), carriers.clone(), leader, positions);
            calls.spawn(async move { places.into_iter().zip(call.await.unwrap_or_default()) });
        }
    }
    while let Ok(Some(answer)) = timeout_at(deadline, calls.join_next()).await {
        for ((group, at), backlog) in answer.into_iter().flatten() {
            groups[group].backlogs[at] = backlog;
        }
    }
    // A call that runs into its own timeout gives its connection up; one that is dropped would not.
    calls.detach_all();
    queues::finish(counting, &mut groups, deadline).await;
    (groups, silent)
}

/// Groups whose coordinator is still loading are left out, and such coordinators are counted.
async fn survey(
    broker: &Broker,
    image: &MetadataImage,
    deadline: Instant,
) -> (Vec<GroupLag>, usize) {
    let coordinators = &broker.coordinators;
    let asked: Vec<_> = coordinators
        .led(image)
        .into_iter()
        .map(|partition| coordinators.ask(partition, Survey))
        .collect();
    let (mut groups, mut silent) = (Vec::new(), 0);
    for pending in asked {
        let Ok(Ok(surveyed)) = timeout_at(deadline, pending.answer()).await else {
            silent += 1;
            continue;
        };
        groups.extend(surveyed.into_iter().map(|mut group| {
            // Clients commit -1 for "no offset".
            group.offsets.retain(|(_, offset)| *offset >= 0);
            GroupLag {
                backlogs: vec![Backlog::default(); group.offsets.len()],
                counts: None,
                group,
            }
        }));
    }
    (groups, silent)
}

fn locate(image: &MetadataImage, of: &TopicPartition, offset: i64) -> Option<(BrokerId, Position)> {
    let topic = image.topics().by_name(&of.topic)?;
    let leader = topic
        .partition(PartitionIndex::from_wire(of.partition)?)?
        .leader?;
    Some((
        leader,
        Position {
            topic: topic.id().uuid(),
            partition: of.partition,
            offset,
        },
    ))
}

async fn ask(
    broker: Arc<Broker>,
    carriers: Carriers,
    leader: BrokerId,
    positions: Vec<Position>,
) -> Option<Vec<Backlog>> {
    if leader == broker.id {
        return backlog::look_up(broker, positions).await;
    }
    let (peer, call) = (peer_of(&broker, leader)?, encode_call(&positions));
    let answer = carriers
        .carry(&peer, CarryClass::Backlog, &call, WITHIN)
        .await;
    decode_answer(
        &answer
            .inspect_err(|error| tracing::debug!(%leader, %error, "no lag from a leader"))
            .ok()?,
    )
}
