//! Computes the target assignment, which gives each member the partitions that it should eventually
//! own.
//!
//! - After the group epoch has risen, the coordinator computes a new target while it handles a
//!   heartbeat or a `JoinGroup` request. It uses the assignor that most members ask for.
//! - Two computations are at least one assignment interval apart. If the operator has not set the
//!   interval, a large group waits longer.
//! - A member's target is written only if it has changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_config::group::{Assignor, ConsumerGroupConfig};
use ottla_metadata::MetadataImage;

use super::ConsumerGroup;
use super::assignor::{AssignorInput, Subscriber, assign};
use crate::group::effects::{Cx, Effects};
use crate::group::pace;
use crate::group::record::{ConsumerTargetEpochValue, Fact};

impl ConsumerGroup {
    /// Computes the target assignment for the current group epoch. Does nothing if that assignment
    /// already exists, or if the assignment interval has not passed since the previous computation.
    pub(super) fn update_target_assignment(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        if self.durable_state.epoch() <= self.durable_state.target_epoch()
            || self.is_too_soon_to_run_assignor(cx)
        {
            return;
        }
        let assignor = self.preferred_assignor(&cx.settings.consumer);
        let (subscribers, work) = self.assignor_input_and_cost(cx.image);
        let assignment = assign(assignor, &subscribers);
        self.next_target_at = cx
            .now
            .saturating_add(pace::pause_duration_for_work(work, cx.settings));
        for (id, partitions) in assignment {
            if self.durable_state.target_assignment(&id) != Some(&partitions) {
                self.write_fact(Fact::ConsumerTarget(id, Some(partitions)), fx);
            }
        }
        let value = ConsumerTargetEpochValue {
            epoch: self.durable_state.epoch(),
            at: Some(cx.wall),
        };
        self.write_fact(Fact::ConsumerTargetEpoch(Some(value)), fx);
    }

    fn is_too_soon_to_run_assignor(&self, cx: &Cx<'_>) -> bool {
        let timing = cx.timing(&self.id);
        let last = self
            .durable_state
            .target_computed_at()
            .filter(|last| *last <= cx.wall);
        let is_in_interval =
            last.is_some_and(|last| cx.wall < last.saturating_add(timing.assignment_interval));
        let is_in_pause = !timing.is_assignment_interval_given && cx.now < self.next_target_at;
        is_in_interval || is_in_pause
    }

    /// The assignor that most members ask for. If there is a tie or no member asks, the order in
    /// the broker's settings decides.
    pub(super) fn preferred_assignor(&self, settings: &ConsumerGroupConfig) -> Assignor {
        let votes = |assignor: Assignor| {
            self.durable_state
                .indexed_members()
                .votes_for_assignor(assignor.name())
        };
        // `max_by_key` returns the last maximum, so iterate in reverse to let the first assignor
        // win.
        let assignors = settings.assignors.iter().rev().copied();
        let preferred = assignors.max_by_key(|assignor| votes(*assignor));
        preferred.unwrap_or(Assignor::Uniform)
    }

    /// Builds the assignor's input. Also returns the estimated cost of computing the assignment,
    /// which `pace::pause_duration_for_work` converts to a delay before the next computation.
    fn assignor_input_and_cost(&self, image: &MetadataImage) -> (AssignorInput<'_>, usize) {
        let mut subscribers = AssignorInput::default();
        // Most members have the same subscription, so each distinct subscription is looked up only
        // once.
        let mut seen = BTreeMap::new();
        for (id, member) in self.durable_state.members() {
            let topics = seen.entry((Arc::as_ptr(&member.topics), &member.topics_regex));
            let topics: &Arc<BTreeSet<_>> =
                topics.or_insert_with(|| Arc::new(self.subscribed_topic_ids(member, image)));
            subscribers.members.insert(
                id.clone(),
                Subscriber {
                    instance: member.instance.as_ref(),
                    topics: topics.clone(),
                    target: self.durable_state.target_assignment(id),
                },
            );
        }
        let mut work = pace::WORK_UNITS_PER_MEMBER * subscribers.members.len();
        for id in seen.values().flat_map(|topics| topics.iter()) {
            work += 1;
            if let Some(topic) = image.topics().by_id(*id) {
                subscribers
                    .partition_counts
                    .insert(*id, topic.partition_count());
            }
        }
        work += subscribers.partition_counts.values().sum::<usize>();
        (subscribers, work)
    }
}
