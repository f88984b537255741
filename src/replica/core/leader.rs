//! The leader's role during one leader epoch.
//!
//! The leader tracks its followers' progress, advances the high watermark, and proposes changes to
//! the ISR. It holds each pending request until the high watermark, the flushed end or the log
//! start reaches that request's offset.
//!
//! - Each request is answered exactly once: when its offset is reached, at its deadline, or when
//!   the epoch ends. Its offset may refer to other records in a later epoch, so it outlives the
//!   epoch only if a move has ended and the leader stays.
//! - Invariant R3: the high watermark does not advance while the ISR is below its minimum size.
//! - Invariant R4: the high watermark never passes a replica that is, or may be, in the ISR. See
//!   [`Isr`].
//! - To join the ISR, a follower must have all committed records, and all records from before this
//!   epoch. Otherwise it could be elected without them. It must also have deleted the records that
//!   the leader has deleted, or its election would bring them back.
//! - Invariant R14: the leader grants a handover only when the followers have every record that it
//!   has acknowledged. See [`handover`].
//! - Invariant N1: a leader that gives way acknowledges nothing alone. See [`giving_way`].

mod giving_way;
mod handover;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla_metadata::{BrokerId, ImageVersion, PartitionEpoch};
use ottla_storage::ids::{LeaderEpoch, Offset};
use ottla_storage::time::MonoMillis;

use super::effect::{
    Acks, Effect, Effects, FollowerFetch, LeaderMetadata, LogBounds, Refusal, RequestOutcome,
    RequestTicket, Settings,
};
use super::high_watermark::HighWatermark;
use super::isr::Isr;
use super::judge::Removal;
use super::progress::FollowerProgress;
use crate::isr_change::IsrAnswer;
use handover::Handover;

/// A produce request that has no answer yet.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PendingProduce {
    pub(crate) ticket: RequestTicket,
    pub(crate) acks: Acks,
    pub(crate) deadline: MonoMillis,
}

/// The deadlines of pending requests, ordered by the offset that each request waits for.
#[derive(Clone, Debug, Default, Hash)]
struct PendingRequests(BTreeMap<(Offset, RequestTicket), MonoMillis>);

impl PendingRequests {
    fn add(&mut self, end: Offset, ticket: RequestTicket, deadline: MonoMillis) {
        debug_assert!(
            !self.0.contains_key(&(end, ticket)),
            "a request waits only once"
        );
        self.0.insert((end, ticket), deadline);
    }

    fn complete_requests(
        &mut self,
        reached: Offset,
        outcome: RequestOutcome,
        effects: &mut Effects,
    ) {
        while let Some(first) = self.0.first_entry()
            && first.key().0 <= reached
        {
            let ((_, ticket), _) = first.remove_entry();
            effects.push(Effect::Answer { ticket, outcome });
        }
    }

    fn time_out_requests(&mut self, now: MonoMillis, effects: &mut Effects) {
        self.0.retain(|(_, ticket), deadline| {
            let waits = *deadline > now;
            if !waits {
                effects.push(Effect::Answer {
                    ticket: *ticket,
                    outcome: RequestOutcome::Refused(Refusal::TimedOut),
                });
            }
            waits
        });
    }
}

#[derive(Clone, Debug, Hash)]
pub(crate) struct Leader {
    me: BrokerId,
    epoch: LeaderEpoch,
    partition_epoch: PartitionEpoch,
    isr: Isr,
    /// The progress of every other replica. Boxing saves memory, because even a small `BTreeMap`
    /// allocates room for eleven values.
    followers: BTreeMap<BrokerId, Box<FollowerProgress>>,
    epoch_start: Offset,
    bounds: LogBounds,
    high_watermark: HighWatermark,
    /// Set if the controller, as of `partition_epoch`, asks this leader to hand its leadership
    /// over.
    handover: Option<Handover>,
    /// The end offset of the last `acks=1` write, ignoring those that were treated as `acks=all`
    /// during a handover. The followers must reach this offset before the leadership is handed
    /// over.
    acks_one_end: Offset,
    /// While this leader gives way, the value that `acks_one_end` had when it began to.
    giving_way_from: Option<Offset>,
    awaiting_high_watermark: PendingRequests,
    /// The `acks=1` writes that wait for a flush, or for the followers of a leader that gives way.
    awaiting_acks_one: PendingRequests,
    awaiting_log_start: PendingRequests,
}

impl Leader {
    /// Begins a leader epoch. The leader's whole log is authoritative, so nothing is truncated.
    pub(crate) fn new(
        now: MonoMillis,
        me: BrokerId,
        leadership: LeaderMetadata,
        bounds: LogBounds,
        high_watermark: Offset,
    ) -> Self {
        let others = leadership.replicas.iter().filter(|id| **id != me);
        let followers = others
            .map(|id| {
                (
                    *id,
                    Box::new(FollowerProgress::initial(now, leadership.isr.contains(id))),
                )
            })
            .collect();
        Self {
            me,
            epoch: leadership.leader_epoch,
            partition_epoch: leadership.partition_epoch,
            isr: Isr::new(leadership.isr, leadership.settled_count),
            followers,
            epoch_start: bounds.end,
            high_watermark: HighWatermark::clamped_to_log(high_watermark, &bounds),
            bounds,
            handover: leadership
                .is_handing_over
                .then(|| Handover::of_new_leader(now)),
            acks_one_end: Offset::ZERO,
            giving_way_from: None,
            awaiting_high_watermark: PendingRequests::default(),
            awaiting_acks_one: PendingRequests::default(),
            awaiting_log_start: PendingRequests::default(),
        }
    }

    /// Returns the leader's state for a later leader epoch, when this broker remains the leader.
    /// The caller must refuse the requests that are left in `self`.
    pub(crate) fn for_later_epoch(
        &mut self,
        now: MonoMillis,
        leadership: LeaderMetadata,
        bounds: LogBounds,
    ) -> Self {
        debug_assert!(
            leadership.leader_epoch > self.epoch,
            "R5: the epoch must be a later one"
        );
        let high_watermark = self.high_watermark();
        self.set_handover(now, leadership.is_handing_over);
        let mut next = Self::new(now, self.me, leadership, bounds, high_watermark);
        next.handover = self.handover;
        next.acks_one_end = self.acks_one_end.min(bounds.end);
        next.giving_way_from = self.giving_way_from;
        // Keep the followers' progress only if the new epoch directly follows the old epoch. During
        // an epoch that this broker has missed, a follower may have truncated its log.
        let is_next = self.epoch.next() == Some(next.epoch);
        for (id, progress) in &mut next.followers {
            if let Some(known) = self.followers.get(id).filter(|_| is_next) {
                let is_in_sync = next.isr.committed().contains(id);
                **progress = known.for_next_epoch(now, is_in_sync, bounds.end);
            }
        }
        // The end of a move changes no record. Refusing the appended writes would make producers
        // without idempotence repeat them.
        let has_moved = self.isr.settled_count() != next.isr.settled_count()
            || self.followers.keys().ne(next.followers.keys());
        if is_next && has_moved {
            next.awaiting_high_watermark = std::mem::take(&mut self.awaiting_high_watermark);
            next.awaiting_acks_one = std::mem::take(&mut self.awaiting_acks_one);
        }
        next
    }

    pub(crate) fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    pub(crate) fn epoch_start(&self) -> Offset {
        self.epoch_start
    }

    pub(crate) fn high_watermark(&self) -> Offset {
        self.high_watermark.offset()
    }

    pub(crate) fn partition_epoch(&self) -> PartitionEpoch {
        self.partition_epoch
    }

    /// Applies metadata from the same leader epoch. A newer partition epoch replaces the ISR and
    /// resolves any pending ISR proposal. Otherwise the ISR is left unchanged, because the leader
    /// already knows an ISR that is at least as recent.
    pub(crate) fn apply_metadata(&mut self, now: MonoMillis, leadership: LeaderMetadata) {
        debug_assert_eq!(leadership.leader_epoch, self.epoch);
        if leadership.partition_epoch >= self.partition_epoch {
            // Take this flag even if the partition epoch is not new. The leader may have learned
            // the epoch from the controller's answer to an ISR proposal, and that answer does not
            // include the flag.
            self.set_handover(now, leadership.is_handing_over);
        }
        if leadership.partition_epoch <= self.partition_epoch {
            return;
        }
        self.partition_epoch = leadership.partition_epoch;
        self.followers
            .retain(|id, _| leadership.replicas.contains(id));
        for id in leadership.replicas.iter().filter(|id| **id != self.me) {
            let is_in_sync = leadership.isr.contains(id);
            let progress = self.followers.entry(*id);
            let progress =
                progress.or_insert_with(|| Box::new(FollowerProgress::initial(now, is_in_sync)));
            if !is_in_sync && self.isr.committed().contains(id) {
                progress.mark_refused_by_controller();
            }
        }
        self.isr = Isr::new(leadership.isr, leadership.settled_count);
    }

    /// Records a follower's fetch, which may advance the high watermark and expand the ISR.
    pub(crate) fn on_follower_fetch(
        &mut self,
        now: MonoMillis,
        fetch: &FollowerFetch,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let Some(progress) = self.followers.get_mut(&fetch.follower) else {
            return;
        };
        if fetch.leader_epoch != self.epoch {
            return;
        }
        progress.record_fetch(now, fetch);
        self.advance_high_watermark(now, settings, effects);
        self.maybe_expand_isr(fetch.follower, effects);
    }

    /// Whether `fetch` would lower the offsets recorded for its follower, or make that follower
    /// ineligible for the ISR. Returns false if the follower is unknown. See
    /// [`FollowerProgress::would_lower_progress`].
    pub(crate) fn would_lower_progress(&self, fetch: &FollowerFetch) -> bool {
        let progress = self.followers.get(&fetch.follower);
        progress.is_some_and(|progress| progress.would_lower_progress(fetch))
    }

    /// Called before the log end grows to `end`. Each ISR member that still has the whole log is
    /// marked as caught up as of its last fetch request. That request need not have named this
    /// partition, because a fetch session omits idle partitions.
    ///
    /// Followers outside the ISR are not marked, because the high watermark would then wait for
    /// them too.
    pub(crate) fn mark_followers_caught_up(
        &mut self,
        end: Offset,
        last_fetch_of: impl Fn(BrokerId) -> Option<MonoMillis>,
    ) {
        if end <= self.bounds.end {
            return;
        }
        for (id, progress) in &mut self.followers {
            if progress.log_end() == Some(self.bounds.end)
                && self.isr.is_current_or_proposed_member(*id)
            {
                progress.mark_caught_up(last_fetch_of(*id));
            }
        }
    }

    /// Whether an ISR member lags, records are uncommitted, or a request is pending. The leader
    /// then needs periodic checks for timeouts.
    pub(crate) fn needs_isr_checks(&self) -> bool {
        let lags = |id: &BrokerId| {
            let end = self
                .followers
                .get(id)
                .and_then(|progress| progress.log_end());
            *id != self.me && end != Some(self.bounds.end)
        };
        let waiting = [
            &self.awaiting_high_watermark,
            &self.awaiting_acks_one,
            &self.awaiting_log_start,
        ];
        self.high_watermark() < self.bounds.end
            || waiting.iter().any(|waiting| !waiting.0.is_empty())
            || self.isr.committed().iter().any(lags)
    }

    /// Whether appended records wait for a disk or a follower. Below the minimum ISR, no commit is
    /// expected.
    pub(crate) fn has_waiting_writes(&self, settings: Settings) -> bool {
        let can_commit = self.isr.meets_min_isr(settings.min_insync_replicas);
        can_commit && self.high_watermark() < self.bounds.end
    }

    /// Marks a follower as ineligible for the ISR, for example because it was fenced. The high
    /// watermark stops waiting for the follower, unless the follower is in the committed or the
    /// proposed ISR.
    pub(crate) fn mark_follower_ineligible(
        &mut self,
        now: MonoMillis,
        follower: BrokerId,
        since: ImageVersion,
        settings: Settings,
        effects: &mut Effects,
    ) {
        if let Some(progress) = self.followers.get_mut(&follower) {
            progress.mark_ineligible(since);
            self.advance_high_watermark(now, settings, effects);
        }
    }

    /// Proposes adding the follower to the ISR, if it is eligible and has caught up, and no other
    /// proposal is pending.
    fn maybe_expand_isr(&mut self, follower: BrokerId, effects: &mut Effects) {
        debug_assert_ne!(follower, self.me);
        let Some(progress) = self.followers.get(&follower) else {
            return;
        };
        let has_all = |end| end >= self.high_watermark() && end >= self.epoch_start;
        if !self.isr.has_pending_proposal()
            && !self.isr.is_current_or_proposed_member(follower)
            && progress.is_isr_eligible()
            && progress.log_end().is_some_and(has_all)
            && progress.log_start() >= self.bounds.start
        {
            let mut members = self.isr.committed().clone();
            members.insert(follower);
            self.propose_isr(members, effects);
        }
    }

    /// Proposes removing from the ISR the followers that have lagged for longer than `lag_max`,
    /// unless a proposal is already pending.
    pub(crate) fn maybe_shrink_isr(
        &mut self,
        now: MonoMillis,
        settings: Settings,
        effects: &mut Effects,
    ) {
        if self.isr.has_pending_proposal() {
            return;
        }
        let keeps_up = |id: &BrokerId| {
            let progress = self.followers.get(id);
            *id == self.me
                || progress.is_some_and(|progress| {
                    progress.is_caught_up(now, self.bounds.end, settings.lag_max)
                })
        };
        let members: BTreeSet<_> = self
            .isr
            .committed()
            .iter()
            .copied()
            .filter(keeps_up)
            .collect();
        if members.len() < self.isr.committed().len() {
            self.propose_isr(members, effects);
        }
    }

    fn propose_isr(&mut self, members: BTreeSet<BrokerId>, effects: &mut Effects) {
        let epoch_of = |id: &BrokerId| self.followers.get(id)?.broker_epoch();
        effects.push(Effect::ProposeIsr {
            leader_epoch: self.epoch,
            partition_epoch: self.partition_epoch,
            isr: members.iter().map(|id| (*id, epoch_of(id))).collect(),
        });
        self.isr.propose(self.partition_epoch, members);
    }

    /// Handles the controller's answer to the ISR proposal that was made at the partition epoch
    /// `at`.
    pub(crate) fn on_isr_answer(
        &mut self,
        now: MonoMillis,
        at: PartitionEpoch,
        answer: IsrAnswer,
        settings: Settings,
        effects: &mut Effects,
    ) {
        if !self.isr.has_proposal_at(at) {
            return;
        }
        match answer {
            IsrAnswer::Accepted {
                leader_epoch,
                partition_epoch,
                isr,
            } => {
                let is_ours = leader_epoch == self.epoch
                    && partition_epoch >= self.partition_epoch
                    && isr.contains(&self.me);
                if !is_ours {
                    return;
                }
                self.handover
                    .take_if(|_| partition_epoch != self.partition_epoch);
                self.partition_epoch = partition_epoch;
                self.isr.commit(isr.into_iter().collect());
                self.advance_high_watermark(now, settings, effects);
            }
            // The controller may have applied the change, so it stays pending until the metadata
            // show the result.
            IsrAnswer::Ambiguous => {}
            IsrAnswer::NotApplied => {
                for id in self.isr.discard_proposal() {
                    if let Some(progress) = self.followers.get_mut(&id) {
                        progress.mark_refused_by_controller();
                    }
                }
                self.advance_high_watermark(now, settings, effects);
            }
        }
    }

    pub(crate) fn highest_follower_log_start(&self) -> Offset {
        let members = self.isr.committed().iter().filter(|id| **id != self.me);
        let starts = members.map(|id| {
            let heard = self.followers.get(id).filter(|one| one.log_end().is_some());
            heard.map_or(Offset::MAX, |one| one.log_start())
        });
        starts.max().unwrap_or(Offset::ZERO)
    }

    /// Decides whether a client's batches may be appended.
    pub(crate) fn on_produce(
        &self,
        request: PendingProduce,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let PendingProduce {
            ticket,
            acks,
            deadline,
        } = request;
        let is_promised_by_all = acks == Acks::All;
        if is_promised_by_all && !self.isr.meets_min_isr(settings.min_insync_replicas) {
            let outcome = RequestOutcome::Refused(Refusal::NotEnoughReplicas);
            effects.push(Effect::Answer { ticket, outcome });
            return;
        }
        let leader_epoch = self.epoch;
        effects.push(Effect::Append {
            ticket,
            acks,
            deadline,
            leader_epoch,
        });
    }

    /// Answers the request for an appended batch, or makes it wait as `acks` requires. `end` is the
    /// batch's end offset, which can be below the log's end, for example for a duplicate.
    pub(crate) fn on_appended(
        &mut self,
        now: MonoMillis,
        request: PendingProduce,
        end: Offset,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let PendingProduce {
            ticket,
            acks,
            deadline,
        } = request;
        let acks = match acks {
            Acks::Leader if self.must_delay_acks_1_for_handover(now) => Acks::All,
            requested => requested,
        };
        if acks == Acks::Leader {
            self.acks_one_end = self.acks_one_end.max(end);
        }
        let delays_acks_one = settings.flush_on_ack || self.is_giving_way();
        match acks {
            Acks::All => self.awaiting_high_watermark.add(end, ticket, deadline),
            Acks::Leader if delays_acks_one => self.awaiting_acks_one.add(end, ticket, deadline),
            Acks::None | Acks::Leader => {
                effects.push(Effect::Answer {
                    ticket,
                    outcome: RequestOutcome::Done,
                });
            }
        }
        self.complete_requests(settings, effects);
    }

    pub(crate) fn delete_records(
        &mut self,
        ticket: RequestTicket,
        before: Option<Offset>,
        deadline: MonoMillis,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let to = before.unwrap_or_else(|| self.high_watermark());
        if to > self.high_watermark() {
            let outcome = RequestOutcome::Refused(Refusal::OffsetOutOfRange);
            effects.push(Effect::Answer { ticket, outcome });
            return;
        }
        if to > self.bounds.start {
            effects.push(Effect::Remove(Removal::DeleteRecords(to)));
        }
        self.awaiting_log_start.add(to, ticket, deadline);
        self.complete_requests(settings, effects);
    }

    /// Records the log's new bounds, advances the high watermark, and answers the requests that are
    /// now complete.
    pub(crate) fn on_bounds_changed(
        &mut self,
        now: MonoMillis,
        bounds: LogBounds,
        settings: Settings,
        effects: &mut Effects,
    ) {
        self.bounds = bounds;
        self.advance_high_watermark(now, settings, effects);
    }

    /// Resets the state after a mirror has truncated or discarded the log. Forgets the followers'
    /// progress, which refers to the old log.
    pub(crate) fn on_log_reset(&mut self, now: MonoMillis, bounds: LogBounds) {
        self.high_watermark = HighWatermark::clamped_to_log(self.high_watermark(), &bounds);
        self.epoch_start = bounds.end;
        self.bounds = bounds;
        self.acks_one_end = Offset::ZERO;
        for (id, progress) in &mut self.followers {
            **progress =
                FollowerProgress::initial(now, self.isr.is_current_or_proposed_member(*id));
        }
    }

    /// Advances the high watermark as far as the replicas' progress allows, and answers the
    /// requests that are now complete. Also grants a leadership handover, if it is due.
    pub(crate) fn advance_high_watermark(
        &mut self,
        now: MonoMillis,
        settings: Settings,
        effects: &mut Effects,
    ) {
        let own_end = self.acknowledgeable(settings).end;
        if self.isr.meets_min_isr(settings.min_insync_replicas) {
            let isr = &self.isr;
            let end = self.bounds.end;
            // The high watermark also waits for an eligible, caught-up follower outside the ISR,
            // because that follower is about to join.
            let counts = |id: &BrokerId, progress: &FollowerProgress| {
                isr.is_current_or_proposed_member(*id)
                    || (progress.is_isr_eligible()
                        && progress.is_caught_up(now, end, settings.lag_max))
            };
            let followers = self.followers.iter().filter(|(id, p)| counts(id, p));
            let ends = followers.map(|(_, progress)| progress.log_end().unwrap_or(Offset::ZERO));
            self.high_watermark.advance(own_end, ends);
        }
        self.complete_requests(settings, effects);
        self.grant_handover_if_safe(now, settings, effects);
    }

    pub(crate) fn time_out_requests(&mut self, now: MonoMillis, effects: &mut Effects) {
        for waiting in [
            &mut self.awaiting_high_watermark,
            &mut self.awaiting_acks_one,
            &mut self.awaiting_log_start,
        ] {
            waiting.time_out_requests(now, effects);
        }
    }

    /// Refuses all pending requests at the end of the leader epoch, because this broker can no
    /// longer complete them.
    pub(crate) fn refuse_pending_requests(&mut self, refusal: Refusal, effects: &mut Effects) {
        for waiting in [
            &mut self.awaiting_high_watermark,
            &mut self.awaiting_acks_one,
            &mut self.awaiting_log_start,
        ] {
            waiting.complete_requests(Offset::MAX, RequestOutcome::Refused(refusal), effects);
        }
    }

    /// The start and end of the leader's own log, as far as answers may rely on them.
    fn acknowledgeable(&self, settings: Settings) -> Range<Offset> {
        if settings.flush_on_ack {
            self.bounds.flushed_start..self.bounds.flushed_end
        } else {
            self.bounds.start..self.bounds.end
        }
    }

    fn complete_requests(&mut self, settings: Settings, effects: &mut Effects) {
        let own = self.acknowledgeable(settings);
        self.awaiting_high_watermark.complete_requests(
            self.high_watermark.offset(),
            RequestOutcome::Done,
            effects,
        );
        let acks_one_limit = own.end.min(self.acks_one_limit());
        self.awaiting_acks_one
            .complete_requests(acks_one_limit, RequestOutcome::Done, effects);
        // A `DeleteRecords` request completes once the followers have advanced their log start
        // offsets too. It waits for the followers in the committed or proposed ISR, and for any
        // other follower that is eligible for the ISR and has fetched.
        let log_start = self
            .followers
            .iter()
            .filter(|(id, progress)| {
                self.isr.is_current_or_proposed_member(**id)
                    || (progress.log_end().is_some() && progress.is_isr_eligible())
            })
            .map(|(_, progress)| progress.log_start())
            .fold(own.start, Ord::min);
        self.awaiting_log_start.complete_requests(
            log_start,
            RequestOutcome::Deleted { log_start },
            effects,
        );
    }
}
