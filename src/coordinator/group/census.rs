//! Decides which groups get their lag measured when a node has too many to measure them all. Pure:
//! it uses no I/O and no clock.
//!
//! There are three priority classes: groups with members, empty groups and empty share groups. Each
//! class has its own limits, so abandoned groups never displace a group with members. Within a
//! class, the most recently active groups come first, because lag alerts matter most for a consumer
//! that has just died.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_storage::time::WallMillis;

use super::groups::footprint::GroupSizeAndState;
use super::names::GroupId;

/// Determines which groups get their lag measured if a node has too many groups to measure them
/// all. The variants are listed from the highest priority to the lowest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum LagMetricsPriority {
    WithMembers,
    Empty,
    /// Share groups without members. Measuring their lag is expensive, because it takes a separate
    /// call for each group.
    EmptyShare,
}

impl LagMetricsPriority {
    const ALL: [Self; 3] = [Self::WithMembers, Self::Empty, Self::EmptyShare];

    /// Returns the maximum number of groups of this priority whose lag one node measures, and the
    /// maximum number of committed offsets that those groups may have in total.
    const fn limits(self) -> (usize, usize) {
        match self {
            Self::WithMembers => (10_000, 200_000),
            Self::Empty => (5_000, 100_000),
            Self::EmptyShare => (1_000, 20_000),
        }
    }
}

/// A group that is a candidate for the lag metrics. Groups sort by priority class, and then with
/// the most recently active first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Candidate {
    class: LagMetricsPriority,
    active_at: Reverse<Option<WallMillis>>,
    pub group: GroupId,
    pub offset_count: usize,
}

/// A summary of one coordinator's groups, for the metrics.
#[derive(Clone, Debug, Default)]
pub struct Census {
    /// The number of groups in each state.
    pub states: BTreeMap<&'static str, usize>,
    /// The groups that this coordinator nominates to have their lag measured. To bound the cost, a
    /// node measures only a limited number of groups and offsets, so `select` chooses among the
    /// nominees of all the node's coordinators.
    pub candidates: Vec<Candidate>,
}

/// A request for a coordinator's [`Census`].
#[derive(Clone, Debug)]
pub struct TakeCensus;

/// A request for the listed groups and their offsets. The response is in the order of the list, and
/// omits groups that no longer exist.
#[derive(Clone, Debug)]
pub struct SurveyGroups(pub Vec<GroupId>);

/// Chooses the groups whose lag this node measures, from the candidates of all its coordinators.
/// Each priority class is cut off at its maximum number of groups or offsets. The result lists the
/// most important groups first.
pub fn select(mut candidates: Vec<Candidate>) -> Vec<Candidate> {
    candidates.sort_unstable();
    let classes = candidates.chunk_by(|one, next| one.class == next.class);
    let selected = classes.flat_map(|class| take_groups_within_limits(class.iter()));
    selected.cloned().collect()
}

/// Chooses which groups of one priority class get their lag measured. Takes them in order until the
/// class's limit on groups or on committed offsets is reached. The last group may overshoot the
/// limit on offsets, so that even a very large group can be measured.
fn take_groups_within_limits<'a>(
    class: impl Iterator<Item = &'a Candidate>,
) -> impl Iterator<Item = &'a Candidate> {
    let mut group_count = 0;
    let mut offset_count = 0;
    class.take_while(move |candidate| {
        let (groups_max, offsets_max) = candidate.class.limits();
        let has_room = group_count < groups_max && offset_count < offsets_max;
        group_count += 1;
        offset_count += candidate.offset_count;
        has_room
    })
}

/// Keeps a coordinator's groups sorted by their priority for lag metrics. Lag is measured for only
/// a limited number of groups, and the sorting lets the coordinator pick them without visiting
/// every group.
#[derive(Debug, Default)]
pub(crate) struct GroupRankingForLagMetrics {
    by_id: BTreeMap<GroupId, (Candidate, &'static str)>,
    by_class: [BTreeSet<Candidate>; LagMetricsPriority::ALL.len()],
    states: BTreeMap<&'static str, usize>,
}

impl GroupRankingForLagMetrics {
    /// Updates the group's priority for lag metrics, and the number of groups in each state.
    /// `footprint` is `None` if the group no longer exists.
    pub(crate) fn update(&mut self, id: &GroupId, footprint: Option<&GroupSizeAndState>) {
        // The progress of a schedule topic stays at its oldest waiting record, which is no lag.
        let footprint = footprint.filter(|_| id.as_str() != ottla_metadata::schedules::GROUP);
        let new =
            footprint.map(|footprint| (candidate_for_lag_metrics(id, footprint), footprint.state));
        if self.by_id.get(id) == new.as_ref() {
            return;
        }
        if let Some((candidate, state)) = self.by_id.remove(id) {
            self.by_class[candidate.class as usize].remove(&candidate);
            self.states.entry(state).and_modify(|count| *count -= 1);
        }
        if let Some((candidate, state)) = new {
            self.by_class[candidate.class as usize].insert(candidate.clone());
            *self.states.entry(state).or_default() += 1;
            self.by_id.insert(id.clone(), (candidate, state));
        }
    }

    pub(crate) fn summarize_for_metrics(&self) -> Census {
        let classes = self.by_class.iter();
        let candidates = classes.flat_map(|class| take_groups_within_limits(class.iter()));
        Census {
            states: self.states.clone(),
            candidates: candidates.cloned().collect(),
        }
    }
}

fn candidate_for_lag_metrics(id: &GroupId, footprint: &GroupSizeAndState) -> Candidate {
    let class = if footprint.member_count > 0 {
        LagMetricsPriority::WithMembers
    } else if footprint.is_share {
        LagMetricsPriority::EmptyShare
    } else {
        LagMetricsPriority::Empty
    };
    Candidate {
        class,
        active_at: Reverse(footprint.active_at),
        group: id.clone(),
        offset_count: footprint.offset_count,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group_footprint_with_counts(
        member_count: usize,
        offset_count: usize,
        active_at: i64,
    ) -> GroupSizeAndState {
        GroupSizeAndState {
            pending_count: 0,
            bytes: 0,
            member_count,
            member_bytes: 0,
            offset_count,
            active_at: Some(WallMillis::from_millis(active_at)),
            state: if member_count > 0 { "Stable" } else { "Empty" },
            is_share: false,
        }
    }

    fn update_group(
        ranking: &mut GroupRankingForLagMetrics,
        id: &str,
        footprint: &GroupSizeAndState,
    ) {
        ranking.update(&id.into(), Some(footprint));
    }

    fn group_ids(candidates: &[Candidate]) -> Vec<&str> {
        candidates.iter().map(|it| it.group.as_str()).collect()
    }

    #[test]
    fn groups_with_members_come_first_and_then_the_most_recently_active() {
        let mut ranking = GroupRankingForLagMetrics::default();
        let queue = GroupSizeAndState {
            is_share: true,
            active_at: None,
            ..group_footprint_with_counts(0, 1, 0)
        };
        update_group(&mut ranking, "a-queue", &queue);
        update_group(
            &mut ranking,
            "abandoned",
            &group_footprint_with_counts(0, 1, 10),
        );
        update_group(
            &mut ranking,
            "commits-alone",
            &group_footprint_with_counts(0, 1, 5),
        );
        update_group(
            &mut ranking,
            "commits-alone",
            &group_footprint_with_counts(0, 1, 20),
        );
        update_group(
            &mut ranking,
            "deleted",
            &group_footprint_with_counts(0, 1, 30),
        );
        ranking.update(&"deleted".into(), None);
        update_group(
            &mut ranking,
            "just-died",
            &group_footprint_with_counts(1, 1, 2),
        );
        update_group(
            &mut ranking,
            "just-died",
            &group_footprint_with_counts(0, 1, 40),
        );
        update_group(&mut ranking, "quiet", &group_footprint_with_counts(1, 1, 1));
        let census = ranking.summarize_for_metrics();
        assert_eq!(
            group_ids(&select(census.candidates)),
            [
                "quiet",
                "just-died",
                "commits-alone",
                "abandoned",
                "a-queue"
            ]
        );
        assert_eq!(census.states, [("Empty", 4), ("Stable", 1)].into());
    }

    #[test]
    fn empty_groups_are_capped_and_never_displace_groups_with_members() {
        // Each of two coordinators has one group with a member, and many empty groups. Columns:
        // offsets per empty group, empty groups per coordinator, and the expected total of empty
        // groups that are selected for the lag metrics.
        let table = [
            (1, 2_000, 4_000),
            (1, 6_000, 5_000),
            (1_000, 300, 100),
            (500_000, 2, 1),
        ];
        for (offset_count, group_count, expected) in table {
            let mut candidates = Vec::new();
            for shard in 0..2 {
                let mut ranking = GroupRankingForLagMetrics::default();
                update_group(
                    &mut ranking,
                    &format!("live-{shard}"),
                    &group_footprint_with_counts(1, 1, 0),
                );
                for time in 1..=group_count {
                    let id = format!("old-{time}-{shard}");
                    update_group(
                        &mut ranking,
                        &id,
                        &group_footprint_with_counts(0, offset_count, time),
                    );
                }
                let census = ranking.summarize_for_metrics();
                assert!(census.candidates.len() <= 1 + expected);
                candidates.extend(census.candidates);
            }
            let selected = select(candidates);
            let newest = format!("old-{group_count}-0");
            assert_eq!(group_ids(&selected)[..3], ["live-0", "live-1", &newest]);
            assert_eq!(selected.len(), 2 + expected);
        }
    }
}
