//! Moves a classic group from one generation to the next, and handles its timeouts.

use std::fmt;
use std::time::Duration;

use super::state::{InitialDelay, JoinPhase, State};
use super::{ClassicGroup, Timer};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::request::Response;

/// The minimum extension of the join phase. If only static members remain and none has rejoined,
/// the phase is extended by the rebalance timeout. Clients can set that timeout to zero, which
/// would cause an endless loop without this minimum.
const JOIN_PHASE_EXTENSION_MIN: Duration = Duration::from_secs(1);

impl ClassicGroup {
    /// Handles all timers that are due. Afterwards the next deadline, if there is one, is in the
    /// future.
    pub(crate) fn tick(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        while let Some(timer) = self.timers.pop_due(cx.now) {
            match timer {
                Timer::Join => self.handle_join_timeout(cx, fx),
                Timer::Sync => self.handle_sync_timeout(cx, fx),
                Timer::StaticRejoins => self.process_static_rejoins(cx, fx),
                Timer::Session(id) => self.handle_session_timeout(cx, &id, fx),
            }
        }
    }

    /// Starts a rebalance, in which all members must rejoin. `why` is logged.
    pub(crate) fn rebalance(&mut self, cx: &Cx<'_>, why: fmt::Arguments<'_>, fx: &mut Effects) {
        let generation = self.generation;
        fx.note(format_args!(
            "rebalance after generation {generation}: {why}"
        ));
        self.refuse_static_rejoins(fx);
        if self.state == State::Completing {
            self.refuse_waiting_syncs(cx, fx);
        }
        self.members.stop_expecting_syncs();
        self.timers.cancel(&Timer::Sync);
        let rebalance_timeout = self.members.longest_rebalance_timeout();
        if self.is_empty() {
            let delay = cx.settings.initial_rebalance_delay;
            let delay = InitialDelay::new(delay, rebalance_timeout);
            self.start_initial_delay(cx, delay);
            return;
        }
        self.enter_state(cx, State::Preparing(JoinPhase::Again));
        let end = cx.now.saturating_add(rebalance_timeout);
        self.timers.set(Timer::Join, end);
        self.complete_join_if_all_joined(cx, fx);
    }

    /// Starts a rebalance after a membership change. If the group is already preparing one, checks
    /// instead whether all members have joined.
    pub(super) fn on_membership_change(
        &mut self,
        cx: &Cx<'_>,
        why: fmt::Arguments<'_>,
        fx: &mut Effects,
    ) {
        match self.state {
            State::Empty | State::Completing | State::Stable => self.rebalance(cx, why, fx),
            State::Preparing(_) => self.complete_join_if_all_joined(cx, fx),
        }
    }

    /// Removes every member, and leaves the group empty at once.
    pub(in crate::group) fn remove_all_members(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        self.refuse_static_rejoins(fx);
        for id in self.members.ids_matching(|_| true) {
            self.remove_member(&id, fx);
        }
        self.members.stop_expecting_syncs();
        self.timers.cancel(&Timer::Sync);
        self.try_complete_join_phase(cx, fx);
    }

    /// Starts the next generation early if all members have rejoined. Does nothing during the
    /// initial rebalance delay, because more members may still arrive.
    pub(super) fn complete_join_if_all_joined(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        let is_rebalance = self.state == State::Preparing(JoinPhase::Again);
        if is_rebalance && self.members.have_all_joined() {
            self.try_complete_join_phase(cx, fx);
        }
    }

    fn start_initial_delay(&mut self, cx: &Cx<'_>, delay: InitialDelay) {
        let end = cx.now.saturating_add(delay.delay);
        self.timers.set(Timer::Join, end);
        self.enter_state(cx, State::Preparing(JoinPhase::Initial(delay)));
    }

    fn handle_join_timeout(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        let delay = cx.settings.initial_rebalance_delay;
        match self.state {
            State::Preparing(JoinPhase::Initial(initial)) => {
                match initial.extension_if_member_joined(delay) {
                    Some(longer) => self.start_initial_delay(cx, longer),
                    None => self.try_complete_join_phase(cx, fx),
                }
            }
            State::Preparing(JoinPhase::Again) => self.try_complete_join_phase(cx, fx),
            State::Empty | State::Completing | State::Stable => {}
        }
    }

    /// Removes the dynamic members that have not rejoined, and starts the next generation. Static
    /// members stay, so that their partitions do not move while they restart. If members remain but
    /// none has rejoined, the group keeps waiting instead.
    fn try_complete_join_phase(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        self.timers.cancel(&Timer::Join);
        let is_late =
            |member: &super::Member| member.joining.is_none() && member.details.instance.is_none();
        for id in self.members.ids_matching(is_late) {
            self.remove_member(&id, fx);
            fx.note(format_args!("member {id} was removed: it did not rejoin within the rebalance timeout (max.poll.interval.ms)"));
        }
        if !self.members.elect_leader() && !self.members.is_empty() {
            let wait = self
                .members
                .longest_rebalance_timeout()
                .max(JOIN_PHASE_EXTENSION_MIN);
            self.timers.set(Timer::Join, cx.now.saturating_add(wait));
            return;
        }
        self.generation = next_generation(self.generation);
        self.protocol = self.members.choose_protocol();
        let generation = self.generation;
        let count = self.members.len();
        fx.note(format_args!(
            "generation {generation} starts with {count} member(s)"
        ));
        if self.members.is_empty() {
            self.enter_state(cx, State::Empty);
            self.write_group_record(fx);
        } else {
            self.enter_state(cx, State::Completing);
            self.write_record_without_assignments(fx);
            self.start_sync_phase(cx, fx);
        }
    }

    /// Answers the waiting `JoinGroup` requests, and starts to wait for `SyncGroup`.
    fn start_sync_phase(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        debug_assert_eq!(self.state, State::Completing);
        self.members.reset_for_new_generation();
        let mut ids = self.members.ids_matching(|_| true);
        // Answer the leader first, because all other members wait for its assignment.
        ids.sort_by_key(|id| !self.members.is_leader(id));
        for id in ids {
            if let Some(ask) = self.members.take_waiting_join(&id) {
                let answer = self.join_response(&id, self.members.is_leader(&id));
                fx.answer(ask, Response::Join(Ok(answer)));
            }
            self.refresh_session(cx, &id);
        }
        let end = cx
            .now
            .saturating_add(self.members.longest_rebalance_timeout());
        self.timers.set(Timer::Sync, end);
    }

    /// Refuses the waiting `SyncGroup` requests, and restarts their members' session timeouts.
    ///
    /// This deliberately does not clear the members' assignments: cooperative members keep
    /// consuming their partitions during a rebalance.
    fn refuse_waiting_syncs(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        debug_assert_eq!(self.state, State::Completing);
        for (id, ask) in self.members.take_waiting_syncs() {
            fx.answer(ask, Response::Sync(Err(GroupError::RebalanceInProgress)));
            self.refresh_session(cx, &id);
        }
    }

    /// Removes the members that have not sent `SyncGroup` in time, and rebalances. Their partitions
    /// would otherwise stay unconsumed.
    fn handle_sync_timeout(&mut self, cx: &Cx<'_>, fx: &mut Effects) {
        let late = self.members.ids_without_sync_request().clone();
        if late.is_empty() {
            return;
        }
        for id in &late {
            self.remove_member(id, fx);
            let why = "it did not request its assignment (SyncGroup) within the rebalance timeout";
            fx.note(format_args!("member {id} was removed: {why}"));
        }
        self.rebalance(cx, format_args!("members timed out"), fx);
    }

    fn handle_session_timeout(&mut self, cx: &Cx<'_>, id: &MemberId, fx: &mut Effects) {
        if self.members.is_pending(id) {
            self.remove_member(id, fx);
            self.complete_join_if_all_joined(cx, fx);
        } else if self.members.get(id).is_some_and(super::Member::can_expire) {
            self.remove_member(id, fx);
            fx.note(format_args!("member {id} was removed: its session timed out without a heartbeat (session.timeout.ms)"));
            self.on_membership_change(cx, format_args!("a member timed out"), fx);
        }
    }
}

/// Increments a generation id, wrapping around to 1. Generations must stay positive, because
/// clients send -1 to mean "no generation".
fn next_generation(generation: i32) -> i32 {
    match generation.checked_add(1) {
        Some(next) if next > 0 => next,
        _ => 1,
    }
}
