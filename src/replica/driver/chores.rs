//! The driver's side of the agenda: it does the periodic work, and lists the replica when there will be more.
//!
//! Any event that may have changed the log or its settings lists the replica for the next round. Only that visit works out when
//! the next one is due, so an append pays a few comparisons.

use std::sync::atomic::Ordering;

use ottla_storage::time::{MonoMillis, WallMillis};

use super::super::agenda::{Chore, NEVER, NEXT_ROUND};
use super::super::core::effect;
use super::{Driver, Event, Log};

impl Event {
    /// Whether the event can make records or producers expire earlier. Those that only move the high watermark cannot: a log whose
    /// retention waits for the high watermark stays listed.
    pub(super) fn may_change_log(&self) -> bool {
        !matches!(
            self,
            Self::Chore(_)
                | Self::Tick
                | Self::Producers(_)
                | Self::FollowerFetch(_)
                | Self::FollowerGone(..)
                | Self::IsrAnswered(..)
        )
    }
}

impl Driver {
    pub(super) fn attend(&mut self, now: MonoMillis, chore: Chore) {
        let next = match chore {
            Chore::CheckIsr => {
                self.decide(now, effect::Event::CheckIsr);
                // The end of the turn lists the replica again if that is needed.
                Some(NEVER)
            }
            Chore::Retain => self.retain(now),
            Chore::ExpireProducers => self.expire_producers(),
        };
        self.entries.set(chore, next.unwrap_or(NEXT_ROUND));
    }

    /// Forgets a slice of the producers that have expired and returns when the next one may, or `None` if that is not known.
    fn expire_producers(&mut self) -> Option<WallMillis> {
        let now = self.clock.expiry();
        let due = match &mut self.log {
            Log::Open(log) => {
                log.expire_producers(now);
                self.producer_holds
                    .expire(now, log.config().producers.expiry);
                // A truncation that is under way may bring other producers back.
                log.is_ready().then(|| log.producer_expiry_due())
            }
            _ => Some(NEVER),
        };
        if let Some(replica) = self.replica.upgrade() {
            let has_more = due.is_some_and(|due| due <= now);
            replica.is_expiring.store(has_more, Ordering::Release);
        }
        due
    }

    /// Tells the ledger of clients' state how many producers the log knows.
    pub(super) fn count_producers(&mut self) {
        let mut count = 0;
        if let Log::Open(log) = &mut self.log {
            // A truncation that is under way will bring most of them back.
            if log.producers().is_empty() && self.producer_holds.total() > 0 && !log.is_ready() {
                return;
            }
            count = log.producers().len() as u64;
        }
        if count != self.producer_holds.total() {
            self.producer_holds.measure(count, &self.counters.holdings);
        }
    }

    /// Applies retention and returns when it is due again, or `None` if that is not known.
    fn retain(&mut self, now: MonoMillis) -> Option<WallMillis> {
        if matches!(self.log, Log::Closed | Log::Unavailable) {
            return self.retain_closed(now);
        }
        self.decide(now, effect::Event::Retain);
        match &mut self.log {
            Log::Open(log) => log.retention_due(self.clock.wall()),
            // It has no records, or an event will announce that it is open.
            _ => Some(NEVER),
        }
    }

    /// Lists the replica for whatever the turn has made necessary.
    pub(super) fn plan_chores(&mut self) {
        if !self.entries.is_in_next_round(Chore::CheckIsr)
            && (self.core.depends_on_time()
                || self.awaits_floor()
                || self.damage.trouble.is_damage())
        {
            self.entries.set(Chore::CheckIsr, NEXT_ROUND);
        }
        if !std::mem::take(&mut self.turn.may_have_changed_log) {
            return;
        }
        match &self.log {
            Log::Open(log) => {
                self.entries.join_next_round(Chore::Retain);
                if !log.producers().is_empty() {
                    self.entries.join_next_round(Chore::ExpireProducers);
                }
            }
            Log::Closed | Log::Unavailable => self.entries.join_next_round(Chore::Retain),
            Log::Doomed(_) | Log::Gone => {
                for chore in Chore::ALL {
                    self.entries.set(chore, NEVER);
                }
            }
            Log::Opening { .. }
            | Log::Recovering
            | Log::Unwritten(_)
            | Log::Making
            | Log::Moving(_) => {}
        }
    }
}
