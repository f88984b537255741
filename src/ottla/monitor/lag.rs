//! The lag of the groups that this node coordinates: their committed offsets from the coordinators,
//! and what lies behind those from the leaders of the partitions. Lag that a leader does not tell
//! in time is unknown, never zero.
//!
//! The groups are measured in rounds, the most important first. A round is one short step for the
//! coordinators' thread, and if time runs out, only the last groups lack their lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::collect::CollectTree as _;
use ottla_quorum::{Carriers, peer_of};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::coverage::Coverage;
use super::queues::{Counting, Counts};
use crate::broker::control::controller_channel::{Carry as _, CarryClass};
use crate::broker::{Broker, backlog};
use crate::coordinator::group::census::{self, Candidate, SurveyGroups, TakeCensus};
use crate::coordinator::group::request::{Surveyed, TopicPartition};
use crate::coordinator::partition_of;
use crate::metadata::{BrokerId, GROUP_TOPIC, MetadataImage, PartitionIndex};
use crate::wire::backlog::{Backlog, POSITIONS_MAX, Position, decode_answer, encode_call};

/// The time limit for all lookups: below the timeout of a scraper that comes every second.
const WITHIN: Duration = Duration::from_millis(700);
/// A round ends once it has this many groups and offsets together. A request of a client may wait
/// for a whole round.
const ROUND_SIZE: usize = 2_000;

/// A group, and what it has not read.
#[derive(Debug)]
pub(crate) struct GroupLag {
    pub(super) group: Surveyed,
    /// One for each of the group's offsets.
    pub(super) backlogs: Vec<Backlog>,
    /// The totals of a share group, if those of all its partitions are known.
    pub(super) counts: Option<Counts>,
}

impl GroupLag {
    fn unknown(mut group: Surveyed) -> Self {
        // Clients commit -1 for "no offset".
        group.offsets.retain(|(_, offset)| *offset >= 0);
        Self {
            backlogs: vec![Backlog::default(); group.offsets.len()],
            counts: None,
            group,
        }
    }
}

/// Where a backlog belongs: the index of the group, and of the offset in that group.
type Place = (usize, usize);

/// One measurement of a node's groups.
struct Measurement<'a> {
    broker: &'a Arc<Broker>,
    carriers: &'a Carriers,
    image: Arc<MetadataImage>,
    deadline: Instant,
    groups: Vec<GroupLag>,
    coverage: Coverage,
    /// Each call returns its key in `unanswered`, and a backlog for each of those places.
    calls: JoinSet<(usize, Vec<Backlog>)>,
    unanswered: BTreeMap<usize, Vec<Place>>,
}

/// Returns the groups that were measured, sorted by name, and what was left out.
pub(super) async fn of_groups(
    broker: &Arc<Broker>,
    carriers: &Carriers,
) -> (Vec<GroupLag>, Coverage) {
    let mut measurement = Measurement {
        broker,
        carriers,
        image: broker.metadata.image(),
        deadline: Instant::now() + WITHIN,
        groups: Vec::new(),
        coverage: Coverage::default(),
        calls: JoinSet::new(),
        unanswered: BTreeMap::new(),
    };
    let selected = measurement.select().await;
    let mut counting = Counting::default();
    for round in rounds(&selected) {
        let first = measurement.groups.len();
        measurement.survey(round).await;
        measurement.request_backlogs(first);
        counting.begin(broker, &measurement.groups, first);
    }
    let mut late = measurement.collect_backlogs().await;
    let Measurement {
        mut groups,
        mut coverage,
        deadline,
        ..
    } = measurement;
    late.extend(counting.finish(&mut groups, deadline).await);
    coverage.late_groups = coverage.unsurveyed_groups + late.len();
    groups.sort_unstable_by(|one, other| one.group.listed.group.cmp(&other.group.listed.group));
    (groups, coverage)
}

fn rounds(mut rest: &[Candidate]) -> Vec<&[Candidate]> {
    let mut rounds = Vec::new();
    while !rest.is_empty() {
        let mut size = 0;
        let last = rest.iter().position(|candidate| {
            size += 1 + candidate.offset_count;
            size >= ROUND_SIZE
        });
        let (round, later) = rest.split_at(last.map_or(rest.len(), |last| last + 1));
        rounds.push(round);
        rest = later;
    }
    rounds
}

impl Measurement<'_> {
    /// Counts all groups, and returns those that are within the limits.
    async fn select(&mut self) -> Vec<Candidate> {
        let coordinators = &self.broker.coordinators;
        let led = coordinators.led(&self.image).into_iter();
        let requests: Vec<_> = led.map(|it| coordinators.ask(it, TakeCensus)).collect();
        let mut candidates = Vec::new();
        for pending in requests {
            let answer = timeout_at(self.deadline, pending.answer()).await;
            self.coverage.is_census_late |= answer.is_err();
            let Ok(Ok(census)) = answer else {
                self.coverage.silent_coordinators += 1;
                continue;
            };
            for (state, count) in census.states {
                *self.coverage.states.entry(state).or_default() += count;
            }
            candidates.extend(census.candidates);
        }
        let selected = census::select(candidates);
        self.coverage.excess_groups = self.coverage.group_count() - selected.len();
        selected
    }

    /// Adds the groups of one round with their offsets.
    async fn survey(&mut self, round: &[Candidate]) {
        if Instant::now() >= self.deadline {
            self.coverage.unsurveyed_groups += round.len();
            return;
        }
        let coordinators = &self.broker.coordinators;
        let topic = self.image.topics().by_name(GROUP_TOPIC);
        let partition_count = topic.map_or(0, |it| it.partition_count());
        let mut by_partition = BTreeMap::<_, Vec<_>>::new();
        for Candidate { group, .. } in round {
            if let Some(partition) = partition_of(group.as_str(), partition_count) {
                let ids = by_partition.entry(partition).or_default();
                ids.push(group.clone());
            }
        }
        let requests: Vec<_> = by_partition
            .into_iter()
            .map(|(partition, ids)| (ids.len(), coordinators.ask(partition, SurveyGroups(ids))))
            .collect();
        for (group_count, pending) in requests {
            match timeout_at(self.deadline, pending.answer()).await {
                Ok(Ok(found)) => self.groups.extend(found.into_iter().map(GroupLag::unknown)),
                Ok(Err(_)) | Err(_) => self.coverage.unsurveyed_groups += group_count,
            }
        }
    }

    /// Starts the lookups for the groups from index `first` on.
    fn request_backlogs(&mut self, first: usize) {
        let mut by_leader = BTreeMap::<BrokerId, Vec<_>>::new();
        for (group, lag) in self.groups.iter().enumerate().skip(first) {
            for (at, (of, offset)) in lag.group.offsets.iter().enumerate() {
                if let Some((leader, position)) = locate(&self.image, of, *offset) {
                    let lookups = by_leader.entry(leader).or_default();
                    lookups.push((position, (group, at)));
                }
            }
        }
        for (leader, lookups) in by_leader {
            for chunk in lookups.chunks(POSITIONS_MAX) {
                let (positions, places): (Vec<_>, Vec<_>) = chunk.iter().copied().unzip();
                let key = self.unanswered.len();
                self.unanswered.insert(key, places);
                let call = fetch_backlogs(
                    self.broker.clone(),
                    self.carriers.clone(),
                    leader,
                    positions,
                );
                self.calls
                    .spawn(async move { (key, call.await.unwrap_or_default()) });
            }
        }
    }

    /// Waits for the lookups, and returns the indexes of the groups that still wait for one at the
    /// deadline.
    async fn collect_backlogs(&mut self) -> BTreeSet<usize> {
        while let Ok(Some(answer)) = timeout_at(self.deadline, self.calls.join_next()).await {
            let Ok((key, backlogs)) = answer else {
                continue;
            };
            let places = self.unanswered.remove(&key).into_iter().flatten();
            for ((group, at), backlog) in places.zip(backlogs) {
                self.groups[group].backlogs[at] = backlog;
            }
        }
        // A call that runs into its own timeout gives its connection up; one that is dropped would
        // not.
        self.calls.detach_all();
        let places = self.unanswered.values().flatten();
        places.map(|(group, _)| *group).collect_tree()
    }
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

async fn fetch_backlogs(
    broker: Arc<Broker>,
    carriers: Carriers,
    leader: BrokerId,
    positions: Vec<Position>,
) -> Option<Vec<Backlog>> {
    if leader == broker.id {
        return backlog::look_up(broker, positions).await;
    }
    let peer = peer_of(&broker, leader)?;
    let call = encode_call(&positions);
    let answer = carriers
        .carry(&peer, CarryClass::Backlog, &call, WITHIN)
        .await;
    decode_answer(
        &answer
            .inspect_err(|error| tracing::debug!(%leader, %error, "no lag from a leader"))
            .ok()?,
    )
}
