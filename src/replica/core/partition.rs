//! The entry point of a replica's state machine. It tracks the replica's role, passes events to
//! that role, and refuses requests that the role cannot serve.
//!
//! - Invariant R5: a replica never acts under a leader epoch older than the latest one that it has
//!   seen.
//! - Every `Produce` and `DeleteRecords` gets exactly one answer. After an `Append` effect, the
//!   driver must report `Appended`, fail the request itself, or queue the request again.
//! - A replica that has gone offline or stopped refuses all requests permanently.

use std::cmp::Ordering;

use ottla_metadata::BrokerId;
use ottla_storage::ids::{LeaderEpoch, Offset};
use ottla_storage::time::MonoMillis;

use super::effect::{
    Effect, Effects, Event, FollowerFetch, FollowerMetadata, LeaderMetadata, LogBounds, Refusal,
    RequestOutcome, RequestTicket, Settings,
};
use super::follower::Follower;
use super::judge::Removal;
use super::leader::{Leader, PendingProduce};
use super::policy::{AllowedWriters, Floor, LogPolicy, RemoteLogRestrictions, WriteOrigin};

/// A partition leader's current leader epoch and offsets. They are published to readers together
/// with the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochState {
    pub leader_epoch: LeaderEpoch,
    /// The log end offset when this leader epoch began. If a mirror truncates or discards the log,
    /// this is reset to the new log end offset.
    pub epoch_start: Offset,
    pub high_watermark: Offset,
    /// The highest log start offset among the in-sync followers, or 0 if there are none.
    /// `Offset::MAX` until each of them has fetched.
    pub common_start: Offset,
}

/// A summary of a replica's current role.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RoleState {
    Leads(EpochState),
    Follows {
        following: FollowerMetadata,
        high_watermark: Offset,
    },
    Refuses(Refusal),
}

impl RoleState {
    /// The leader epoch and the high watermark of a replica that leads or follows.
    pub fn epoch_and_high_watermark(self) -> Option<(LeaderEpoch, Offset)> {
        match self {
            Self::Leads(state) => Some((state.leader_epoch, state.high_watermark)),
            Self::Follows {
                following,
                high_watermark,
            } => Some((following.leader_epoch, high_watermark)),
            Self::Refuses(_) => None,
        }
    }
}

#[derive(Clone, Debug, Hash)]
enum Role {
    /// The replica has not been given a role yet.
    Unassigned,
    Leader(Leader),
    Follower(Follower),
    /// The replica has stopped permanently, and every request gets this refusal.
    Ended(Refusal),
}

/// The state machine of one replica.
#[derive(Clone, Debug, Hash)]
pub struct Partition {
    me: BrokerId,
    settings: Settings,
    /// The partition's state in tiered storage. It is boxed to save memory, because few partitions
    /// are tiered.
    remote_log: Option<Box<RemoteLogRestrictions>>,
    role: Role,
    /// The last leader epoch of this broker that is known to have ended. It matters only until the
    /// metadata show that too.
    deposed_in: Option<LeaderEpoch>,
}

impl Partition {
    pub fn new(me: BrokerId, settings: Settings) -> Self {
        Self {
            me,
            settings,
            remote_log: None,
            role: Role::Unassigned,
            deposed_in: None,
        }
    }

    pub fn role_state(&self) -> RoleState {
        match &self.role {
            Role::Unassigned => RoleState::Refuses(Refusal::NotLeader),
            Role::Ended(refusal) => RoleState::Refuses(*refusal),
            Role::Leader(leader) => RoleState::Leads(EpochState {
                leader_epoch: leader.epoch(),
                epoch_start: leader.epoch_start(),
                high_watermark: leader.high_watermark(),
                common_start: leader.highest_follower_log_start(),
            }),
            Role::Follower(follower) => RoleState::Follows {
                following: follower.metadata(),
                high_watermark: follower.high_watermark(),
            },
        }
    }

    pub(crate) fn policy(&self) -> LogPolicy {
        self.settings.policy
    }

    /// Whether the partition is mirrored, and this broker leads it in `leader_epoch`.
    pub(crate) fn is_mirror_leader_in_epoch(&self, leader_epoch: LeaderEpoch) -> bool {
        self.policy().writers == AllowedWriters::Mirror
            && matches!(&self.role, Role::Leader(leader) if leader.epoch() == leader_epoch)
    }

    /// The end of the partition's remote log in tiered storage. `None` if there is no remote log,
    /// or if its end offset is 0.
    pub(crate) fn remote_log_end(&self) -> Option<Floor> {
        self.remote_log
            .as_ref()?
            .floor
            .filter(|it| it.end > Offset::ZERO)
    }

    pub(crate) fn follower(&self) -> Option<&Follower> {
        match &self.role {
            Role::Follower(follower) => Some(follower),
            Role::Leader(_) | Role::Unassigned | Role::Ended(_) => None,
        }
    }

    /// The high watermark, or `None` if the replica neither leads nor follows.
    pub fn high_watermark(&self) -> Option<Offset> {
        Some(self.role_state().epoch_and_high_watermark()?.1)
    }

    /// Whether the partition needs periodic [`Event::CheckIsr`] events. While this is false, such
    /// an event would have no effect.
    pub fn needs_isr_checks(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.needs_isr_checks())
    }

    pub(crate) fn has_waiting_writes(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.has_waiting_writes(self.settings))
    }

    /// Whether this replica leads, and holds writes for a handover.
    pub(crate) fn is_draining(&self, now: MonoMillis) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_draining(now))
    }

    /// Whether this replica leads, and gives way.
    pub(crate) fn is_giving_way(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.is_giving_way())
    }

    /// See [`Leader::waits_to_give_way`].
    pub fn waits_to_give_way(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.waits_to_give_way())
    }

    /// Whether this broker's leadership in `leader_epoch` is known to have ended.
    pub(crate) fn is_deposed_in(&self, leader_epoch: LeaderEpoch) -> bool {
        Some(leader_epoch) <= self.deposed_in
    }

    /// Whether this replica leads according to its metadata, but knows that it has been replaced.
    pub(crate) fn is_deposed(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.is_deposed_in(leader.epoch()))
    }

    /// Whether this replica is a new copy that must sync its log before it fetches again. With
    /// `flush.on.ack` it need not pause, because it acknowledges only flushed records.
    pub(crate) fn awaits_first_sync(&self) -> bool {
        !self.settings.flush_on_ack && self.follower().is_some_and(Follower::must_sync)
    }

    /// Whether this replica leads, and `fetch` reports less progress than is already recorded for
    /// its follower.
    pub(crate) fn would_lower_progress(&self, fetch: &FollowerFetch) -> bool {
        matches!(&self.role, Role::Leader(leader) if leader.would_lower_progress(fetch))
    }

    /// On a leader, marks each ISR member that has the whole log as caught up at the time of its
    /// last fetch of any partition. Call this before reporting the new log end, `end`, with
    /// [`Event::Moved`].
    pub(crate) fn mark_followers_caught_up(
        &mut self,
        end: Offset,
        last_fetch_of: impl Fn(BrokerId) -> Option<MonoMillis>,
    ) {
        self.with_leader(|leader| {
            leader.mark_followers_caught_up(end, last_fetch_of);
        });
    }

    /// Called when the metadata name this broker as the leader, but its log is not ready yet. If
    /// the controller asks for a leadership handover before the replica has begun to lead, the
    /// replica agrees at once. That is safe if it has an in-sync follower, because it has
    /// acknowledged no writes that the follower lacks.
    pub(crate) fn on_elected_before_log_is_ready(
        &self,
        leadership: &LeaderMetadata,
        effects: &mut Effects,
    ) {
        let has_follower = leadership.isr.len() > 1;
        if leadership.is_handing_over && has_follower && !matches!(self.role, Role::Leader(_)) {
            effects.push(leadership.isr_proposal_without_leader(self.me));
        }
    }

    pub fn handle(&mut self, now: MonoMillis, event: Event, effects: &mut Effects) {
        let settings = self.settings;
        match event {
            Event::Lead {
                leadership,
                bounds,
                high_watermark,
            } => {
                self.become_leader(now, leadership, bounds, high_watermark, effects);
            }
            Event::Follow {
                following,
                bounds,
                high_watermark,
            } => {
                self.become_follower(following, bounds, high_watermark, effects);
            }
            Event::FollowerFetch(fetch) => {
                self.with_leader(|leader| leader.on_follower_fetch(now, &fetch, settings, effects));
            }
            Event::FollowerGone(follower, since) => self.with_leader(|leader| {
                leader.mark_follower_ineligible(now, follower, since, settings, effects);
            }),
            Event::GiveWay(is_giving_way) => self.with_leader(|leader| {
                leader.set_giving_way(is_giving_way, settings, effects);
            }),
            Event::Deposed(leader_epoch) => self.depose(leader_epoch, effects),
            Event::CheckIsr => {
                self.with_leader(|leader| {
                    leader.maybe_shrink_isr(now, settings, effects);
                    // The high watermark can advance merely because time has passed: a follower
                    // outside the ISR no longer holds it back once that follower has lagged for too
                    // long. Also time out overdue requests, in case no other event arrives.
                    leader.advance_high_watermark(now, settings, effects);
                    leader.time_out_requests(now, effects);
                });
            }
            Event::IsrAnswered {
                partition_epoch,
                answer,
            } => self.with_leader(|leader| {
                leader.on_isr_answer(now, partition_epoch, answer, settings, effects);
            }),
            Event::Replicated {
                leader_epoch,
                state,
                bounds,
                last_epoch,
            } => self.with_follower(|follower| {
                follower.on_replicated(leader_epoch, state, bounds, last_epoch, effects);
            }),
            Event::Diverged {
                leader_epoch,
                epoch,
                end,
                own,
            } => self.with_follower(|follower| {
                follower.on_diverged(leader_epoch, epoch, end, own, effects);
            }),
            Event::OutOfRange {
                leader_epoch,
                start,
                end,
            } => self.with_follower(|follower| {
                follower.on_fetch_offset_out_of_range(leader_epoch, start, end, effects);
            }),
            Event::Restarted(bounds) => {
                self.with_follower(|follower| follower.on_log_reset(bounds));
                self.with_leader(|leader| {
                    leader.refuse_pending_requests(Refusal::NotLeader, effects);
                    leader.on_log_reset(now, bounds);
                });
            }
            Event::Configure(settings) => {
                self.settings = settings;
                self.remote_log.take_if(|_| !settings.policy.is_tiered);
                self.with_leader(|leader| {
                    leader.advance_high_watermark(now, settings, effects);
                });
            }
            Event::RemoteLog(restrictions) => {
                let remote_log = self.remote_log.get_or_insert_default();
                remote_log.floor = restrictions.floor.or(remote_log.floor);
                remote_log.no_writes_until =
                    restrictions.no_writes_until.max(remote_log.no_writes_until);
            }
            Event::Produce {
                ticket,
                origin,
                acks,
                deadline,
            } => {
                let no_writes_until = self.remote_log.as_ref().and_then(|it| it.no_writes_until);
                if let Some(leader) =
                    self.leader_or_refuse_write(ticket, origin, no_writes_until, effects)
                {
                    let request = PendingProduce {
                        ticket,
                        acks,
                        deadline,
                    };
                    leader.on_produce(request, settings, effects);
                }
            }
            Event::Appended {
                ticket,
                acks,
                deadline,
                end,
            } => {
                if let Some(leader) = self.leader_or_refuse(ticket, effects) {
                    let request = PendingProduce {
                        ticket,
                        acks,
                        deadline,
                    };
                    leader.on_appended(now, request, end, settings, effects);
                }
            }
            Event::DeleteRecords {
                ticket,
                before,
                deadline,
            } => {
                if let Some(leader) =
                    self.leader_or_refuse_write(ticket, WriteOrigin::Client, None, effects)
                {
                    leader.delete_records(ticket, before, deadline, settings, effects);
                }
            }
            Event::Retain => {
                if self.high_watermark().is_some() {
                    effects.push(Effect::Remove(Removal::Retention));
                }
            }
            Event::Moved(bounds) => match &mut self.role {
                Role::Leader(leader) => leader.on_bounds_changed(now, bounds, settings, effects),
                Role::Follower(follower) => follower.on_bounds_changed(bounds),
                Role::Unassigned | Role::Ended(_) => {}
            },
            Event::Tick => self.with_leader(|leader| leader.time_out_requests(now, effects)),
            Event::Offline => self.stop_permanently(Refusal::Offline, effects),
            Event::Stop(refusal) => self.stop_permanently(refusal, effects),
            Event::Resign => self.stop_permanently(Refusal::NotLeader, effects),
        }
    }

    fn become_leader(
        &mut self,
        now: MonoMillis,
        leadership: LeaderMetadata,
        bounds: LogBounds,
        high_watermark: Offset,
        effects: &mut Effects,
    ) {
        let mut leader = match &mut self.role {
            Role::Ended(_) => return,
            Role::Unassigned => Leader::new(now, self.me, leadership, bounds, high_watermark),
            Role::Follower(follower) => {
                let following = follower.metadata();
                if leadership.leader_epoch <= following.leader_epoch {
                    return;
                }
                let high_watermark = follower.high_watermark();
                Leader::new(now, self.me, leadership, bounds, high_watermark)
            }
            Role::Leader(leader) => match leadership.leader_epoch.cmp(&leader.epoch()) {
                Ordering::Less => return,
                Ordering::Equal => {
                    leader.apply_metadata(now, leadership);
                    leader.advance_high_watermark(now, self.settings, effects);
                    return;
                }
                Ordering::Greater => {
                    let next = leader.for_later_epoch(now, leadership, bounds);
                    leader.refuse_pending_requests(Refusal::NotLeader, effects);
                    next
                }
            },
        };
        effects.push(Effect::StartEpoch(leader.epoch()));
        leader.advance_high_watermark(now, self.settings, effects);
        self.role = Role::Leader(leader);
    }

    fn become_follower(
        &mut self,
        following: FollowerMetadata,
        bounds: LogBounds,
        high_watermark: Offset,
        effects: &mut Effects,
    ) {
        let known = match &mut self.role {
            Role::Ended(_) => return,
            Role::Unassigned => high_watermark,
            Role::Follower(follower) => {
                if following.leader_epoch == follower.metadata().leader_epoch {
                    follower.update_metadata(following);
                    return;
                }
                if following.leader_epoch < follower.metadata().leader_epoch {
                    return;
                }
                follower.high_watermark()
            }
            Role::Leader(leader) => {
                // The leader never changes within a leader epoch, so only a later epoch can turn
                // this leader into a follower.
                if following.leader_epoch <= leader.epoch()
                    || following.partition_epoch < leader.partition_epoch()
                {
                    return;
                }
                leader.refuse_pending_requests(Refusal::NotLeader, effects);
                leader.high_watermark()
            }
        };
        let is_new_copy = self.follower().is_some_and(Follower::is_new_copy);
        let follower = Follower::new(following, bounds, known, is_new_copy);
        self.role = Role::Follower(follower);
    }

    fn depose(&mut self, leader_epoch: Option<LeaderEpoch>, effects: &mut Effects) {
        self.deposed_in = leader_epoch;
        if self.is_deposed() {
            self.with_leader(|leader| leader.refuse_pending_requests(Refusal::NotLeader, effects));
        }
    }

    fn stop_permanently(&mut self, refusal: Refusal, effects: &mut Effects) {
        self.with_leader(|leader| leader.refuse_pending_requests(refusal, effects));
        // A deleted partition keeps reporting `Gone`, even if its directory fails later.
        if !matches!(self.role, Role::Ended(Refusal::Gone)) {
            self.role = Role::Ended(refusal);
        }
    }

    fn with_follower(&mut self, then: impl FnOnce(&mut Follower)) {
        if let Role::Follower(follower) = &mut self.role {
            then(follower);
        }
    }

    fn with_leader(&mut self, then: impl FnOnce(&mut Leader)) {
        if let Role::Leader(leader) = &mut self.role {
            then(leader);
        }
    }

    /// Returns the leader's state if `origin` may write. Refuses the request `ticket` and returns
    /// `None` in these cases:
    ///
    /// - This replica does not lead.
    /// - Mirroring forbids writes by `origin`.
    /// - `origin` names a leader epoch other than the current one.
    /// - The current leader epoch is at most `no_writes_until`, the last epoch in which tiered
    ///   storage blocks writes.
    fn leader_or_refuse_write(
        &mut self,
        ticket: RequestTicket,
        origin: WriteOrigin,
        no_writes_until: Option<LeaderEpoch>,
        effects: &mut Effects,
    ) -> Option<&mut Leader> {
        let is_admitted = self.settings.policy.allows_writes_by(origin);
        let leader = self.leader_or_refuse(ticket, effects)?;
        let is_outdated = matches!(origin, WriteOrigin::InEpoch(epoch) if epoch != leader.epoch());
        let outcome = if !is_admitted {
            RequestOutcome::Refused(Refusal::Mirrored)
        } else if is_outdated || Some(leader.epoch()) <= no_writes_until {
            RequestOutcome::Refused(Refusal::NotLeader)
        } else {
            return Some(leader);
        };
        effects.push(Effect::Answer { ticket, outcome });
        None
    }

    /// Returns the leader's state. If this replica does not lead, refuses the request that `ticket`
    /// identifies and returns `None`.
    fn leader_or_refuse(
        &mut self,
        ticket: RequestTicket,
        effects: &mut Effects,
    ) -> Option<&mut Leader> {
        let is_deposed = self.is_deposed();
        let refusal = match &mut self.role {
            Role::Leader(leader) if !is_deposed => return Some(leader),
            Role::Leader(_) | Role::Unassigned | Role::Follower(_) => Refusal::NotLeader,
            Role::Ended(refusal) => *refusal,
        };
        effects.push(Effect::Answer {
            ticket,
            outcome: RequestOutcome::Refused(refusal),
        });
        None
    }
}

#[cfg(test)]
mod tests;
