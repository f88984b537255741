//! Handles a share group's membership: joins, heartbeats with their assignments, leaves and session
//! timeouts.

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_config::share::{ShareRules, divides_partitions};
use ottla_metadata::MetadataImage;

use super::{ShareFact, ShareGroup, ShareHeartbeat, ShareMember, TargetAssignment};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::request::{ConsumerHeard, Partitions};

const JOIN_EPOCH: i32 = 0;
const LEAVE_EPOCH: i32 = -1;

impl ShareHeartbeat {
    /// Validates the heartbeat's fields without looking at the group.
    ///
    /// # Errors
    /// A field has a value that the protocol does not allow.
    pub fn check(&self) -> Result<(), GroupError> {
        let reason = if self.group.as_str().trim().is_empty()
            || self.member.as_str().trim().is_empty()
        {
            "the group id and the member id must not be empty"
        } else if self
            .rack
            .as_ref()
            .is_some_and(|rack| rack.trim().is_empty())
        {
            "the rack id must not be empty"
        } else if self.epoch == JOIN_EPOCH && self.topics.as_ref().is_none_or(BTreeSet::is_empty) {
            "a member must subscribe to a topic when it joins"
        } else if self.epoch < LEAVE_EPOCH {
            "the member epoch must be -1 or higher"
        } else {
            return Ok(());
        };
        Err(GroupError::InvalidRequest(reason))
    }
}

impl ShareGroup {
    fn effective_settings(&self, cx: &Cx<'_>) -> ShareRules {
        cx.settings
            .share
            .rules(cx.image.group_overrides(self.id.as_str()))
    }

    /// Starts the members' sessions after the log was replayed.
    pub(in crate::group) fn start(&mut self, cx: &Cx<'_>) {
        let until = cx
            .now
            .saturating_add(self.effective_settings(cx).session_timeout);
        for (id, member) in &self.members {
            self.target_assignment
                .restore_member_assignment(id.clone(), member.assigned.clone());
            self.sessions.set(id.clone(), until);
        }
    }

    pub(in crate::group) fn tick(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        let epoch_before = self.value.epoch;
        while let Some(id) = self.sessions.pop_due(cx.now) {
            fx.note(format_args!("the session of member {id} has timed out"));
            self.remove_member_and_bump_epoch(&id, fx);
        }
        // The group's record lists all its topics and can be large, so write it only once for all
        // removed members.
        if self.value.epoch != epoch_before {
            self.write_group_record(fx);
        }
    }

    /// Removes the member with the lowest id. Called repeatedly to empty the group when the cluster
    /// is a standby.
    pub(in crate::group) fn remove_first_member(&mut self, fx: &mut Effects) {
        if let Some(id) = self.members.keys().next().cloned() {
            self.remove_member(&id, fx);
        }
    }

    /// Answers a heartbeat that has passed [`ShareHeartbeat::check`].
    pub(in crate::group) fn heartbeat(
        &mut self,
        cx: &Cx<'_>,
        heartbeat: ShareHeartbeat,
        fx: &mut Effects,
    ) -> Result<ConsumerHeard, GroupError> {
        let ShareHeartbeat {
            member: id,
            epoch,
            rack,
            topics,
            client,
            ..
        } = heartbeat;
        let before = self.members.get(&id).cloned();
        let mut member = match &before {
            None if epoch != LEAVE_EPOCH && self.members.len() >= cx.settings.share.size_max => {
                return Err(GroupError::GroupMaxSizeReached);
            }
            None if epoch != JOIN_EPOCH => return Err(GroupError::UnknownMemberId),
            None => {
                fx.note(format_args!("member {id} joins the share group"));
                ShareMember {
                    epoch,
                    previous_epoch: epoch,
                    rack: None,
                    client,
                    topics: BTreeSet::new(),
                    assigned: Partitions::new(),
                }
            }
            Some(_) if epoch == LEAVE_EPOCH => {
                fx.note(format_args!("member {id} leaves the share group"));
                self.remove_member(&id, fx);
                return Ok(ConsumerHeard {
                    member: id,
                    epoch,
                    heartbeat_interval: Duration::ZERO,
                    assignment: None,
                });
            }
            Some(known) if ![JOIN_EPOCH, known.epoch, known.previous_epoch].contains(&epoch) => {
                return Err(GroupError::FencedMemberEpoch("the member must join again"));
            }
            Some(known) => ShareMember {
                client,
                ..known.clone()
            },
        };
        let wants_assignment = topics.is_some() || epoch != member.epoch;
        member.rack = rack.or(member.rack);
        let mut is_new_epoch =
            std::mem::take(&mut self.are_topics_stale) && self.add_newly_created_topics(cx.image);
        if let Some(topics) = topics.filter(|topics| *topics != member.topics) {
            member.topics = topics;
            self.replay(ShareFact::Member(id.clone(), Some(member.clone())));
            is_new_epoch = true;
        }
        let target = self.compute_target_assignment(cx, &id, &member);
        // A changed assignment must come with a higher member epoch. If the member is already at
        // the group epoch, bump the group epoch.
        is_new_epoch |= target != member.assigned && member.epoch == self.value.epoch;
        for topic in target.keys() {
            is_new_epoch |= self.add_topic_if_new(cx.image, *topic);
        }
        if is_new_epoch {
            self.bump_group_epoch();
            self.write_group_record(fx);
        }
        let assignment = (wants_assignment || target != member.assigned).then(|| target.clone());
        if member.epoch != self.value.epoch {
            (member.previous_epoch, member.epoch) = (epoch, self.value.epoch);
        }
        member.assigned = target;
        if before.as_ref() != Some(&member) {
            self.write_fact(ShareFact::Member(id.clone(), Some(member)), fx);
        }
        let rules = self.effective_settings(cx);
        self.sessions
            .set(id.clone(), cx.now.saturating_add(rules.session_timeout));
        Ok(ConsumerHeard {
            member: id,
            epoch: self.value.epoch,
            heartbeat_interval: rules.heartbeat_interval,
            assignment,
        })
    }

    fn compute_target_assignment(
        &mut self,
        cx: &Cx<'_>,
        id: &MemberId,
        member: &ShareMember,
    ) -> Partitions {
        let own = cx.image.group_overrides(self.id.as_str());
        if !divides_partitions(own, cx.image.feature_level()) {
            self.target_assignment = TargetAssignment::default();
            return subscribed_partitions(cx.image, member);
        }
        self.target_assignment
            .reassign_next_topics(cx, &self.members, &self.subscribed);
        self.target_assignment
            .refresh_member_assignment(cx.image, id, member)
    }

    fn remove_member(&mut self, id: &MemberId, fx: &mut Effects) {
        self.remove_member_and_bump_epoch(id, fx);
        self.write_group_record(fx);
    }

    /// Removes the member and raises the group epoch in memory. The caller must then call
    /// `write_group_record` to persist the epoch.
    fn remove_member_and_bump_epoch(&mut self, id: &MemberId, fx: &mut Effects) {
        self.sessions.cancel(id);
        self.target_assignment.remove_member(id);
        self.write_fact(ShareFact::Member(id.clone(), None), fx);
        self.bump_group_epoch();
    }

    fn bump_group_epoch(&mut self) {
        self.value.epoch = self.value.epoch.checked_add(1).unwrap_or(1);
    }
}

fn subscribed_partitions(image: &MetadataImage, member: &ShareMember) -> Partitions {
    let topics = member
        .topics
        .iter()
        .filter_map(|name| image.topics().by_name(name));
    topics
        .filter(|topic| topic.partition_count() > 0)
        .map(|topic| {
            (
                topic.id(),
                topic.partitions().map(|(index, _)| index).collect(),
            )
        })
        .collect()
}
