//! Runs and schedules a replica's periodic work: ISR checks, retention and producer expiry.
//!
//! After an event that may have changed the log or its settings, the replica is scheduled for the
//! next round. Only that round computes the exact due time, which keeps appends cheap.

use std::sync::atomic::Ordering;

use ottla_storage::time::{MonoMillis, WallMillis};

use super::super::core::effect;
use super::super::schedule::{Chore, DUE_IN_NEXT_ROUND, NEVER};
use super::{Driver, Event, Log};

impl Event {
    /// Whether the event can bring forward the time at which retention or producer expiry is next
    /// due. Events that only move the high watermark return false. They can unblock retention, but
    /// blocked retention is retried periodically anyway.
    pub(super) fn may_make_expiry_earlier(&self) -> bool {
        !matches!(
            self,
            Self::Chore(_)
                | Self::Tick
                | Self::Producers(_)
                | Self::Unflushed(_)
                | Self::FollowerFetch(_)
                | Self::FollowerGone(..)
                | Self::IsrAnswered(..)
        )
    }
}

impl Driver {
    pub(super) fn run_periodic_work(&mut self, now: MonoMillis, chore: Chore) {
        let next = match chore {
            Chore::CheckIsr => {
                self.run_state_machine(now, effect::Event::CheckIsr);
                // `schedule_periodic_work` runs after the queued events, and schedules another
                // check if one is needed.
                Some(NEVER)
            }
            Chore::Retain => self.enforce_retention(now),
            Chore::ExpireProducers => self.expire_producers(),
        };
        self.due_times
            .set_due_time(chore, next.unwrap_or(DUE_IN_NEXT_ROUND));
    }

    /// Removes a limited number of expired producers. Returns when the next producer can expire, or
    /// `None` if that is not known.
    fn expire_producers(&mut self) -> Option<WallMillis> {
        let now = self.clock.expiry();
        let due = match &mut self.log {
            Log::Open(log) => {
                log.expire_producers(now);
                self.producer_accounting
                    .expire(now, log.config().producers.expiry);
                // During a truncation, the time of the next producer expiry is unknown, because the
                // producer state is being rebuilt.
                log.is_ready().then(|| log.producer_expiry_due())
            }
            _ => Some(NEVER),
        };
        if let Some(replica) = self.replica.upgrade() {
            let has_more = due.is_some_and(|due| due <= now);
            replica
                .is_expiring_producers
                .store(has_more, Ordering::Release);
        }
        due
    }

    /// Reports the log's number of producers to `Holdings`, which tracks the resources that clients
    /// hold.
    pub(super) fn report_producer_count(&mut self) {
        let mut count = 0;
        if let Log::Open(log) = &mut self.log {
            // The producer state is empty during a truncation. Keep the old count, because most
            // producers will be restored.
            if log.producers().is_empty()
                && self.producer_accounting.id_count() > 0
                && !log.is_ready()
            {
                return;
            }
            count = log.producers().len() as u64;
        }
        if count != self.producer_accounting.id_count() {
            self.producer_accounting
                .set_id_count(count, &self.counters.holdings);
        }
    }

    /// Applies retention and returns when it is due again, or `None` if that is not known.
    fn enforce_retention(&mut self, now: MonoMillis) -> Option<WallMillis> {
        if matches!(self.log, Log::Closed | Log::Unavailable) {
            return self.apply_retention_to_closed_log(now);
        }
        self.run_state_machine(now, effect::Event::Retain);
        match &mut self.log {
            Log::Open(log) => log.retention_due(self.clock.wall()),
            // There is no open log to delete from. If the log is opened later,
            // `schedule_periodic_work` schedules retention again.
            _ => Some(NEVER),
        }
    }

    /// Schedules the periodic work (ISR check, retention, producer expiry) that the events just
    /// handled have made necessary.
    pub(super) fn schedule_periodic_work(&mut self) {
        if !self.due_times.is_due_in_next_round(Chore::CheckIsr)
            && (self.core.needs_isr_checks()
                || self.has_waiting_writes()
                || self.awaits_remote_log_check()
                || self.damage.state.has_damage())
        {
            self.due_times
                .set_due_time(Chore::CheckIsr, DUE_IN_NEXT_ROUND);
        }
        if !std::mem::take(&mut self.turn.may_have_changed_log) {
            return;
        }
        match &self.log {
            Log::Open(log) => {
                self.due_times.schedule_for_next_round(Chore::Retain);
                if !log.producers().is_empty() {
                    self.due_times
                        .schedule_for_next_round(Chore::ExpireProducers);
                }
            }
            Log::Closed | Log::Unavailable => self.due_times.schedule_for_next_round(Chore::Retain),
            Log::Doomed(_) | Log::Gone => {
                for chore in Chore::ALL {
                    self.due_times.set_due_time(chore, NEVER);
                }
            }
            Log::Opening { .. }
            | Log::Recovering
            | Log::Unwritten(_)
            | Log::Creating
            | Log::Moving(_) => {}
        }
    }
}
