//! The writer's side of tiered storage.
//!
//! T4: a replica leads only with a log that continues the remote log. Uploaded records therefore survive every election.

use ottla_storage::Offset;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::time::MonoMillis;

use super::log::{Log, bounds};
use super::{Driver, Part};
use crate::core::effect::{self, Effect, LogBounds};
use crate::core::partition::Standing;
use crate::tiered::{Floor, Told};

/// What waits for the log.
#[derive(Debug, Default)]
pub(super) struct Tiered {
    floor: Option<Floor>,
    no_writes_in: Option<ottla_storage::LeaderEpoch>,
    producers: Option<ProducerStates>,
}

impl Driver {
    pub(super) fn hear_of_tier(&mut self, now: MonoMillis, told: Told) {
        match told {
            Told::Floor(floor) => self.tiered.get_or_insert_default().floor = Some(floor),
            Told::NoWrites(epoch) => self.tiered.get_or_insert_default().no_writes_in = Some(epoch),
            Told::Producers(earlier) => {
                self.tiered.get_or_insert_default().producers = Some(earlier);
            }
            Told::StartAt(epoch, offset) => {
                if let Standing::Leads(state) = self.core.standing()
                    && state.leader_epoch == epoch
                    && self.config.is_tiered
                {
                    self.execute(
                        now,
                        Effect::AdvanceLogStart {
                            to: offset.min(state.high_watermark),
                        },
                    );
                }
            }
        }
    }

    /// Makes the log continue the remote log if `part` is to lead, and returns its bounds. `None` means that the part has to wait.
    pub(super) fn reach_floor(
        &mut self,
        now: MonoMillis,
        part: &Part,
        before: LogBounds,
    ) -> Option<LogBounds> {
        let floor = self.tiered.as_ref().and_then(|it| it.floor);
        let Some(floor) = floor.filter(|it| it.end > Offset::ZERO && matches!(part, Part::Lead(_)))
        else {
            return Some(before);
        };
        let Log::Open(log) = &mut self.log else {
            self.make(now);
            return None;
        };
        let view = log.view();
        let is_whole = view.holes().next().is_none();
        if !floor.is_missed_by(view.log_end(), |offset| {
            view.epoch_at(offset).filter(|_| is_whole)
        }) {
            return Some(before);
        }
        if let Err(error) = log.restart_and_set_aside(floor.end, self.clock.wall()) {
            self.not_truncated(now, &error);
            return None;
        }
        let after = bounds(log);
        if let Some(replica) = self.replica.upgrade() {
            tracing::warn!(topic = %replica.topic(), partition = replica.key().partition.get(), local_end = %view.log_end(), remote_end = %floor.end,
                "the new leader's log does not have all uploaded records, so it is set aside and continues at the end of the remote log");
        }
        self.opened_high_watermark = floor.end;
        self.decide(now, effect::Event::Restarted(after));
        Some(after)
    }

    /// Whether this leader must not write yet, because it does not know where the remote log ends.
    pub(super) fn awaits_adoption(&self) -> bool {
        let epoch = self.tiered.as_ref().and_then(|it| it.no_writes_in);
        epoch.is_some_and(|epoch| matches!(self.core.standing(), Standing::Leads(state) if state.leader_epoch <= epoch))
    }

    /// Whether the order to lead waits for [`Self::reach_floor`].
    pub(super) fn awaits_floor(&self) -> bool {
        self.part.is_some() && matches!(self.log, Log::Open(_) | Log::Unwritten(_))
    }

    /// Does what has waited for the log. This runs at the end of each turn.
    pub(super) fn tend_tier(&mut self, now: MonoMillis) {
        if let Some(tiered) = &mut self.tiered
            && let Log::Open(log) = &mut self.log
            && let Some(earlier) = tiered
                .producers
                .take_if(|it| it.end() <= log.log_start() && log.is_ready())
        {
            log.inherit_producers(earlier);
        }
        if self.awaits_floor() {
            self.play_waiting(now, self.bounds());
        }
    }
}
