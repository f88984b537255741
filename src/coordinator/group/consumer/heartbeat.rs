//! Handles `ConsumerGroupHeartbeat`, in which a member reports its subscription and its partitions,
//! and receives its assignment.
//!
//! - A refused heartbeat changes nothing, because all checks run before the first write.
//! - The response contains the assignment only if it has changed or the member may not know it.

use std::sync::Arc;

use ottla_config::group::GroupConfig;
use ottla_config::pattern::Pattern;

use super::members::Member;
use super::membership::SenderMembership;
use super::reconcile::{ReconciliationInput, is_reconciled, next_assignment};
use super::subscription::UnresolvedPattern;
use super::{ConsumerGroup, JOIN_EPOCH, LEAVE_EPOCH, STATIC_LEAVE_EPOCH, Timer};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::record::Fact;
use crate::group::request::{AskId, ConsumerHeard, ConsumerHeartbeat, Partitions, Response};

/// Validates a heartbeat's fields without looking at the group. Call this before creating or
/// upgrading a group for the heartbeat.
///
/// # Errors
/// [`GroupError::InvalidRequest`], [`GroupError::UnsupportedAssignor`].
pub(crate) fn check(
    heartbeat: &ConsumerHeartbeat,
    settings: &GroupConfig,
) -> Result<(), GroupError> {
    let is_blank = |text: &str| text.trim().is_empty();
    let invalid = |why| Err(GroupError::InvalidRequest(why));
    if is_blank(heartbeat.group.as_str()) {
        return invalid("the group's id is empty");
    }
    if is_blank(heartbeat.member.as_str()) {
        return invalid("the member's id is empty");
    }
    if heartbeat
        .instance
        .as_ref()
        .is_some_and(|id| is_blank(id.as_str()))
    {
        return invalid("the instance id is empty");
    }
    if heartbeat.rack.as_deref().is_some_and(is_blank) {
        return invalid("the rack is empty");
    }
    match heartbeat.epoch {
        JOIN_EPOCH if heartbeat.rebalance_timeout.is_none() => {
            return invalid("a joining member must specify a rebalance timeout");
        }
        JOIN_EPOCH
            if heartbeat
                .owned
                .as_ref()
                .is_none_or(|owned| !owned.is_empty()) =>
        {
            return invalid("a joining member must send an empty list of owned partitions");
        }
        JOIN_EPOCH if heartbeat.topics.is_none() && heartbeat.topics_regex.is_none() => {
            return invalid("a joining member must subscribe to topics or to a regular expression");
        }
        STATIC_LEAVE_EPOCH if heartbeat.instance.is_none() => {
            return invalid("only a static member can leave temporarily");
        }
        epoch if epoch < STATIC_LEAVE_EPOCH => return invalid("the member epoch is invalid"),
        _ => {}
    }
    let mut assignors = settings.consumer.assignors.iter();
    match &heartbeat.assignor {
        Some(name) if !assignors.any(|assignor| assignor.name() == &**name) => {
            Err(GroupError::UnsupportedAssignor)
        }
        _ => Ok(()),
    }
}

impl ConsumerGroup {
    /// Answers a `ConsumerGroupHeartbeat` request. The caller must have validated the request with
    /// [`check`].
    pub(crate) fn heartbeat(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        heartbeat: &ConsumerHeartbeat,
        fx: &mut Effects,
    ) {
        let heard = match heartbeat.epoch {
            LEAVE_EPOCH | STATIC_LEAVE_EPOCH => self.handle_leave_heartbeat(cx, heartbeat, fx),
            _ => self.apply_heartbeat(cx, heartbeat, fx),
        };
        fx.answer(ask, Response::ConsumerHeartbeat(heard));
    }

    fn apply_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        heartbeat: &ConsumerHeartbeat,
        fx: &mut Effects,
    ) -> Result<ConsumerHeard, GroupError> {
        let id = &heartbeat.member;
        let membership = self.check_sender_membership(heartbeat)?;
        let known = self.durable_state.member(id);
        let is_news = !matches!(membership, SenderMembership::Known)
            || known.is_none_or(|known| is_member_metadata_changed(known, heartbeat));
        let must_bump_epoch =
            is_news && self.apply_member_changes(cx, heartbeat, &membership, fx)?;
        let have_patterns_changed = self.refresh_patterns(cx, heartbeat.sight.as_ref(), fx);
        self.bump_epoch_if_needed(cx, must_bump_epoch || have_patterns_changed, fx);
        self.update_target_assignment(cx, fx);
        let epoch = self.durable_state.current_assignment(id).epoch;
        let is_new = self.reconcile_member(cx, id, heartbeat.owned.as_ref(), fx);
        self.restart_session_timer(cx, id);
        let tells_all = heartbeat.rebalance_timeout.is_some()
            && (heartbeat.topics.is_some() || heartbeat.topics_regex.is_some())
            && heartbeat.owned.is_some();
        let may_not_know = tells_all || heartbeat.epoch != epoch || heartbeat.epoch == JOIN_EPOCH;
        let current = self.durable_state.current_assignment(id);
        Ok(ConsumerHeard {
            member: id.clone(),
            epoch: current.epoch,
            heartbeat_interval: cx.timing(&self.id).heartbeat_interval,
            assignment: (may_not_know || is_new).then(|| current.assigned.clone()),
        })
    }

    /// Adds, replaces or updates the member as its heartbeat says. Returns whether the group needs
    /// a new epoch.
    fn apply_member_changes(
        &mut self,
        cx: &Cx<'_>,
        heartbeat: &ConsumerHeartbeat,
        membership: &SenderMembership,
        fx: &mut Effects,
    ) -> Result<bool, GroupError> {
        let id = &heartbeat.member;
        let known = match membership {
            SenderMembership::New => {
                self.check_room_for_member(cx)?;
                None
            }
            SenderMembership::Known => self.durable_state.member(id),
            SenderMembership::Replaces(old) => self.durable_state.member(old),
        };
        let before = known.cloned();
        let wanted = member_from_heartbeat(known, heartbeat);
        let old_pattern = before
            .as_ref()
            .and_then(|before| before.topics_regex.as_ref());
        let pattern = wanted.topics_regex.as_ref().filter(|text| {
            old_pattern != Some(text) && !self.durable_state.resolved_patterns().contains_key(*text)
        });
        let pattern = pattern.map(|text| Pattern::new(text)).transpose()?;
        // All checks have passed, so the state may change from here on.
        let assignor = self.preferred_assignor(&cx.settings.consumer);
        if let SenderMembership::Replaces(old) = membership {
            self.replace_static_member(old, id, fx);
        }
        for timer in [Timer::Join, Timer::Sync] {
            self.timers.cancel(&(id.clone(), timer));
        }
        let sight = heartbeat.sight.as_ref();
        let pattern = pattern
            .as_ref()
            .map(|pattern| UnresolvedPattern { pattern, sight });
        let has_subscription_changed =
            self.update_member(cx, id, before.as_ref(), wanted, pattern, fx);
        Ok(has_subscription_changed || assignor != self.preferred_assignor(&cx.settings.consumer))
    }

    /// Checks that the group has room for a new member. Unlike in Kafka, callers skip this check
    /// for a returning static member.
    pub(super) fn check_room_for_member(&self, cx: &Cx<'_>) -> Result<(), GroupError> {
        if self.durable_state.members().len() >= cx.settings.consumer.size_max {
            return Err(GroupError::GroupMaxSizeReached);
        }
        Ok(())
    }

    /// Stores `wanted` as the member's metadata, and returns whether the group needs a new epoch.
    /// `pattern` is the member's new regular expression, if the group has yet to match it against
    /// the topics.
    pub(super) fn update_member(
        &mut self,
        cx: &Cx<'_>,
        id: &MemberId,
        before: Option<&Member>,
        wanted: Member,
        pattern: Option<UnresolvedPattern<'_>>,
        fx: &mut Effects,
    ) -> bool {
        let old_pattern = before.and_then(|before| before.topics_regex.as_ref());
        let new_pattern = wanted.topics_regex.clone();
        let has_pattern_changed = old_pattern != new_pattern.as_ref();
        let have_topics_changed = before.map_or(!wanted.topics.is_empty(), |before| {
            before.topics != wanted.topics
        });
        if self.durable_state.member(id) != Some(&wanted) {
            self.write_fact(
                Fact::ConsumerMember(id.clone(), Some(wanted.into_record_value())),
                fx,
            );
        }
        if has_pattern_changed {
            self.handle_pattern_change(cx, old_pattern, new_pattern.as_ref().zip(pattern), fx);
        }
        have_topics_changed || has_pattern_changed || self.durable_state.epoch() == 0
    }

    /// Moves the member's current assignment one step towards its target assignment. Returns
    /// whether the assigned partitions changed.
    pub(super) fn reconcile_member(
        &mut self,
        cx: &Cx<'_>,
        id: &MemberId,
        owned: Option<&Partitions>,
        fx: &mut Effects,
    ) -> bool {
        let current = self.durable_state.current_assignment(id);
        let Some(member) = self.durable_state.member(id) else {
            return false;
        };
        // Fast path: most heartbeats come from members that are already reconciled.
        let has_newest_target = self.durable_state.epoch() <= self.durable_state.target_epoch();
        if has_newest_target && is_reconciled(current, self.durable_state.target_epoch()) {
            return false;
        }
        let nothing = Partitions::new();
        let target = self.durable_state.target_assignment(id).unwrap_or(&nothing);
        // Check the subscription only for the topics in the member's current and target
        // assignments. This saves time, because the member may subscribe to many more topics.
        let concerned = current.assigned.keys().chain(target.keys()).copied();
        let subscribed = concerned.filter(|topic| self.is_subscribed_to(member, *topic, cx.image));
        let next = next_assignment(
            current,
            &ReconciliationInput {
                epoch: self.durable_state.target_epoch(),
                target,
                subscribed: &subscribed.collect(),
                owned,
                is_free: |topic, index| {
                    let owner = self.durable_state.partition_owner(topic, index);
                    owner.is_none_or(|owner| owner == id)
                },
            },
        );
        if next == *current {
            return false;
        }
        let is_new = next.assigned != current.assigned;
        self.write_fact(Fact::ConsumerCurrent(id.clone(), Some(next)), fx);
        self.update_revocation_timer(cx, id);
        is_new
    }
}

/// Whether the heartbeat changes the member's stored metadata. Most heartbeats do not.
fn is_member_metadata_changed(known: &Member, heartbeat: &ConsumerHeartbeat) -> bool {
    fn is_field_changed<T: PartialEq>(said: Option<&T>, known: Option<&T>) -> bool {
        said.is_some() && said != known
    }
    let regex = heartbeat.topics_regex.as_deref();
    known.classic.is_some()
        || known.client != heartbeat.client
        || is_field_changed(heartbeat.instance.as_ref(), known.instance.as_ref())
        || is_field_changed(heartbeat.rack.as_ref(), known.rack.as_ref())
        || is_field_changed(heartbeat.rebalance_timeout.as_ref(), Some(&known.rebalance_timeout))
        || is_field_changed(heartbeat.topics.as_ref(), Some(&*known.topics))
        || is_field_changed(heartbeat.assignor.as_ref(), known.assignor.as_ref())
        // An empty string in the heartbeat corresponds to a stored `None`.
        || regex.is_some_and(|regex| regex != known.topics_regex.as_deref().unwrap_or_default())
}

/// Builds the member's new metadata. Fields that the heartbeat omits keep their stored values.
fn member_from_heartbeat(known: Option<&Member>, heartbeat: &ConsumerHeartbeat) -> Member {
    fn new_or_stored<T: Clone>(new: Option<&T>, old: Option<&T>) -> Option<T> {
        new.or(old).cloned()
    }
    let topics = heartbeat.topics.clone().map(Arc::new);
    let regex = new_or_stored(
        heartbeat.topics_regex.as_ref(),
        known.and_then(|known| known.topics_regex.as_ref()),
    );
    Member {
        instance: new_or_stored(
            heartbeat.instance.as_ref(),
            known.and_then(|known| known.instance.as_ref()),
        ),
        rack: new_or_stored(
            heartbeat.rack.as_ref(),
            known.and_then(|known| known.rack.as_ref()),
        ),
        client: heartbeat.client.clone(),
        topics: new_or_stored(topics.as_ref(), known.map(|known| &known.topics))
            .unwrap_or_default(),
        topics_regex: regex.filter(|regex: &Arc<str>| !regex.is_empty()),
        rebalance_timeout: new_or_stored(
            heartbeat.rebalance_timeout.as_ref(),
            known.map(|known| &known.rebalance_timeout),
        )
        .unwrap_or_default(),
        assignor: new_or_stored(
            heartbeat.assignor.as_ref(),
            known.and_then(|known| known.assignor.as_ref()),
        ),
        classic: None,
    }
}
