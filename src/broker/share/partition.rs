//! Defines `SharePartition`, which is named after Kafka's class . It holds one share group's
//! delivery state in one partition (a `Window`), and the queue of sessions that wait for records.
//! All data cores share it.
//!
//! New records wake only one waiting fetch. That fetch wakes the next fetch if records are left. So
//! the cost of an append does not grow with the number of members.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use ottla_config::share::ShareRules;
use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::share::{Revision, Window};
use ottla_platform::sync::Mutex;
use ottla_replica::Replica;
use ottla_replica::view::{Change, Led, View, Watch};
use ottla_storage::LeaderEpoch;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use tokio::sync::Notify;

use super::inbox::ReadyPartitionInbox;
use super::{Refusal, TopicIdPartition, driver, log};
use crate::request::context::Context;

#[derive(Debug)]
pub(super) struct SharePartition {
    pub(super) group: GroupId,
    pub(super) replica: Arc<Replica>,
    /// Wakes the driver, the background task that saves changes and expires locks.
    pub(super) driver_wakeup: Notify,
    /// Whether the background task has a short timer running, and so will save new changes soon
    /// without being woken. The task updates this flag before each check for changes.
    pub(super) is_lingering: AtomicBool,
    /// Why the last attempt to write dead letters failed. `None` if it succeeded, or if no letters
    /// are pending.
    pub(super) dead_letter_error: Mutex<Option<String>>,
    /// Wakes the requests that wait for a save.
    save_finished: Notify,
    me: Weak<Self>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    rules: ShareRules,
    /// The last revision that the coordinator has saved. It is stored outside `phase`, so that it
    /// is still known in `Phase::Ended`.
    saved: Revision,
    session_count: usize,
    waiting_sessions: VecDeque<Arc<ReadyPartitionInbox>>,
}

#[derive(Debug)]
enum Phase {
    Loading,
    Serving(LeaderEpoch, Window),
    /// The background task has stopped. If this holds a `Refusal`, fetches fail with it. With
    /// `None`, a fetch loads the share group's progress again.
    Ended(Option<Refusal>),
}

/// Whether a partition has records for a share fetch.
#[derive(Debug)]
pub(super) enum Availability {
    /// Records may be available from this offset on.
    From(i64, Led),
    /// No records are available, so the session joins the partition's wait queue.
    Nothing,
    /// The group's progress is still being loaded, so the session joins the partition's wait queue.
    Loading,
    /// The replica is not serving as the leader right now, or the leader epoch has changed since
    /// the group's progress was loaded.
    Unsettled,
    Ended(Option<Refusal>),
}

impl SharePartition {
    /// Returns the `SharePartition` for this group and replica, and increments its `session_count`.
    /// Creates and starts one if none is running. The caller must call [`Self::detach_session`]
    /// when it is done.
    pub(super) fn attach_session(
        cx: &Context,
        group: &GroupId,
        replica: &Arc<Replica>,
    ) -> Arc<Self> {
        let key = (group.clone(), replica.key());
        let mut share_partitions = cx.broker.shares.share_partitions.lock();
        if let Some(share_partition) = share_partitions.get(&key) {
            let mut state = share_partition.state.lock();
            if !matches!(state.phase, Phase::Ended(_)) {
                state.session_count += 1;
                drop(state);
                share_partition.request_save_even_if_unchanged();
                return share_partition.clone();
            }
        }
        let share_partition = Arc::new_cyclic(|me| Self {
            group: group.clone(),
            replica: replica.clone(),
            driver_wakeup: Notify::new(),
            is_lingering: AtomicBool::new(false),
            dead_letter_error: Mutex::default(),
            save_finished: Notify::new(),
            me: me.clone(),
            state: Mutex::new(State {
                phase: Phase::Loading,
                rules: super::rules_of_group(&cx.broker, group),
                saved: Revision::default(),
                session_count: 1,
                waiting_sessions: VecDeque::new(),
            }),
        });
        share_partitions.insert(key, share_partition.clone());
        drop(share_partitions);
        driver::spawn(cx, share_partition.clone());
        share_partition
    }

    pub(super) fn detach_session(&self) {
        self.state.lock().session_count -= 1;
        self.driver_wakeup.notify_one();
    }

    pub(super) fn dequeue_session(&self, inbox: &Arc<ReadyPartitionInbox>) {
        self.state
            .lock()
            .waiting_sessions
            .retain(|it| !Arc::ptr_eq(it, inbox));
    }

    /// Requests a save of the delivery state even if nothing has changed. This reveals whether the
    /// group's progress has been reset or deleted at the coordinator: in that case, the save fails
    /// and the background task stops.
    pub(super) fn request_save_even_if_unchanged(&self) -> Option<Revision> {
        self.update_and_request_save(|window, _| window.touch())
    }

    pub(super) fn set_share_rules(&self, rules: ShareRules) {
        self.state.lock().rules = rules;
    }

    /// Returns the offset at which a share fetch should read, or the reason why it cannot read. If
    /// there are no records yet, the session is queued to be notified of new ones, and the
    /// partition is removed from `inbox`, the session's list of partitions to check.
    pub(super) fn poll_availability(
        &self,
        inbox: &Arc<ReadyPartitionInbox>,
        rules: ShareRules,
    ) -> Availability {
        let mut state = self.state.lock();
        if std::mem::replace(&mut state.rules, rules) != rules {
            // The group's settings have changed. Wake the background task, because a retry delay
            // may now end earlier.
            self.driver_wakeup.notify_one();
        }
        let availability = self.availability(&state);
        if matches!(availability, Availability::Nothing | Availability::Loading) {
            inbox.remove_partition(self.partition_key());
            if !state
                .waiting_sessions
                .iter()
                .any(|it| Arc::ptr_eq(it, inbox))
            {
                state.waiting_sessions.push_back(inbox.clone());
            }
        }
        availability
    }

    /// Checks for available records. The caller holds the mutex of `state`. If there are no
    /// records, it can therefore add a session to `waiting_sessions` before unlocking, and the
    /// session cannot miss the notification of a concurrent append.
    fn availability(&self, state: &State) -> Availability {
        match (&state.phase, &**self.replica.view()) {
            (Phase::Loading, _) => Availability::Loading,
            (Phase::Ended(refusal), _) => Availability::Ended(refusal.clone()),
            (Phase::Serving(epoch, window), View::Led(led)) if led.state.leader_epoch == *epoch => {
                let next = window.next_offset(&state.rules);
                let next =
                    next.filter(|next| *next < log::visible_end_offset(led, &state.rules).get());
                next.map_or(Availability::Nothing, |next| {
                    Availability::From(next, led.clone())
                })
            }
            (Phase::Serving(..), _) => Availability::Unsettled,
        }
    }

    /// Wakes the next waiting fetch. Does nothing while no records are available or the group's
    /// progress is still loading.
    pub(super) fn wake_next_fetch(&self) {
        self.wake_next_fetch_locked(&mut self.state.lock());
    }

    fn wake_next_fetch_locked(&self, state: &mut State) {
        if !state.waiting_sessions.is_empty()
            && !matches!(
                self.availability(state),
                Availability::Nothing | Availability::Loading
            )
        {
            while state
                .waiting_sessions
                .pop_front()
                .is_some_and(|inbox| !inbox.mark_ready(self.partition_key(), self.me.clone()))
            {
            }
        }
    }

    /// Reads the delivery state without waking any task. Returns `None` unless the phase is
    /// `Serving`.
    pub(super) fn read_delivery_state<T>(
        &self,
        read: impl FnOnce(&Window, &ShareRules) -> T,
    ) -> Option<T> {
        let state = self.state.lock();
        let Phase::Serving(_, window) = &state.phase else {
            return None;
        };
        Some(read(window, &state.rules))
    }

    /// Runs `act` on the delivery state, and wakes a waiting fetch if records are then available.
    /// Does not trigger a save. Returns `None` unless the phase is `Serving`.
    pub(super) fn update_delivery_state<T>(
        &self,
        act: impl FnOnce(&mut Window, &ShareRules) -> T,
    ) -> Option<T> {
        let state = &mut *self.state.lock();
        let Phase::Serving(_, window) = &mut state.phase else {
            return None;
        };
        let result = act(window, &state.rules);
        self.wake_next_fetch_locked(state);
        Some(result)
    }

    /// Like `update_delivery_state`, but also wakes the background task to save the change.
    pub(super) fn update_and_request_save<T>(
        &self,
        act: impl FnOnce(&mut Window, &ShareRules) -> T,
    ) -> Option<T> {
        let result = self.update_delivery_state(act);
        self.driver_wakeup.notify_one();
        result
    }

    /// Like `update_and_request_save`, but the save may be delayed by up to `SAVE_LINGER`, so that
    /// several changes share one save. Use this if no request is waiting for the save yet.
    pub(super) fn update_and_request_delayed_save<T>(
        &self,
        act: impl FnOnce(&mut Window, &ShareRules) -> T,
    ) -> Option<T> {
        let result = self.update_delivery_state(act);
        if !self.is_lingering.load(Ordering::SeqCst) {
            self.driver_wakeup.notify_one();
        }
        result
    }

    /// Wakes the background task to save `revision` now, unless that revision is already saved.
    pub(super) fn request_save_of(&self, revision: Revision) {
        if self.state.lock().saved < revision {
            self.driver_wakeup.notify_one();
        }
    }

    /// Waits until the coordinator has replicated `revision` of the delivery state. After an error,
    /// the revision may or may not be saved.
    pub(super) async fn await_save(
        &self,
        revision: Revision,
        deadline: MonoMillis,
    ) -> Result<(), Refusal> {
        loop {
            let saved = self.save_finished.notified();
            match &*self.state.lock() {
                state if state.saved >= revision => return Ok(()),
                State {
                    phase: Phase::Ended(_),
                    ..
                } => return Err(ErrorCode::NotLeaderOrFollower.into()),
                _ => {}
            }
            if tokio::time::timeout(deadline.since(clock::mono()), saved)
                .await
                .is_err()
            {
                let message = "The group's coordinator has not confirmed the acknowledgement in time. The records may be delivered again.";
                // Report the timeout as `NotLeaderOrFollower`. Any other retriable code would make
                // clients resend the acknowledgement, which would then be refused as a duplicate.
                return Err(Refusal::new(ErrorCode::NotLeaderOrFollower, message));
            }
        }
    }

    pub(super) fn mark_saved(&self, revision: Revision) {
        self.update_delivery_state(|window, _| window.saved(revision));
        self.state.lock().saved = revision;
        self.save_finished.notify_waiters();
    }

    pub(super) fn start_serving(&self, epoch: LeaderEpoch, window: Window) {
        self.enter_phase(&mut self.state.lock(), Phase::Serving(epoch, window));
    }

    pub(super) fn stop_serving(&self, refusal: Option<Refusal>) {
        self.enter_phase(&mut self.state.lock(), Phase::Ended(refusal));
    }

    /// Enters `Phase::Ended` and returns `true` if no session is attached and no work is pending.
    /// With `may_abandon`, pending work is ignored, and is left to the partition's next leader.
    pub(super) fn stop_if_unused(&self, may_abandon: bool) -> bool {
        let mut state = self.state.lock();
        let is_idle = state.session_count == 0
            && (may_abandon
                || !matches!(&state.phase, Phase::Serving(_, window) if !window.is_at_rest()));
        if is_idle {
            state.phase = Phase::Ended(None);
        }
        is_idle
    }

    /// Changes the phase, and wakes all sessions and requests that are waiting.
    fn enter_phase(&self, state: &mut State, phase: Phase) {
        state.phase = phase;
        for inbox in state.waiting_sessions.drain(..) {
            inbox.mark_ready(self.partition_key(), Weak::new());
        }
        self.save_finished.notify_waiters();
    }

    fn partition_key(&self) -> TopicIdPartition {
        let key = self.replica.key();
        (key.topic.uuid(), key.partition.get())
    }
}

impl Watch for SharePartition {
    fn changed(&self, change: Change) {
        if change.is_other {
            self.driver_wakeup.notify_one();
        }
        if change.for_consumers() > 0 {
            self.wake_next_fetch();
        }
    }
}
