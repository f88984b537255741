//! The leader's side of a mirrored log.
//!
//! - X1: only the mirror changes the log, and the log has only the source's leader epochs.
//! - X3: after a promotion, no producer is checked against what a producer of the source wrote.

use ottla_config::TopicOrigin;
use ottla_storage::LeaderEpoch;
use ottla_storage::log::{FollowerAppendError, PrepareError, TruncateError};
use ottla_storage::time::MonoMillis;

use super::super::core::effect::{self, Effect};
use super::super::core::partition::Standing;
use super::super::mirrored::{Asked, NotTaken, Step};
use super::super::request::{Request, Writer};
use super::Driver;
use super::log::{Log, bounds};

impl Driver {
    /// The epoch that a leader notes in its log, unless the log is mirrored.
    pub(super) fn epoch_in_log(&self, leader_epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        (self.config.origin != TopicOrigin::Mirror).then_some(leader_epoch)
    }

    pub(super) fn is_read_only_for(&self, request: &Request) -> bool {
        match (self.config.origin, request) {
            (TopicOrigin::Clients | TopicOrigin::Promoted { .. }, _) => false,
            (TopicOrigin::Aborts, Request::Produce(produce)) => {
                !matches!(produce.batch.writer, Writer::Marker(_))
            }
            (TopicOrigin::Mirror | TopicOrigin::Aborts, _) => true,
        }
    }

    /// Runs before a leader appends. Replaying or following the log brings the source's producers back, so this is repeated after that.
    pub(super) fn forget_foreign_producers(&mut self) {
        if let TopicOrigin::Promoted {
            first_epoch,
            first_producer_id,
        } = self.config.origin
            && self.may_have_foreign_producers
            && let Log::Open(log) = &mut self.log
            && log.is_ready()
        {
            log.forget_foreign_producers(first_epoch, first_producer_id);
            self.may_have_foreign_producers = false;
        }
    }

    pub(super) fn mirror(&mut self, now: MonoMillis, asked: Asked) {
        let result = self.take_step(now, &asked);
        self.publish();
        // A mirror that has stopped waiting looks at the view.
        let _ = asked.done.send(result);
    }

    fn take_step(&mut self, now: MonoMillis, asked: &Asked) -> Result<(), NotTaken> {
        let Standing::Leads(state) = self.core.standing() else {
            return Err(NotTaken::Outdated);
        };
        if state.leader_epoch != asked.leader_epoch || self.config.origin != TopicOrigin::Mirror {
            return Err(NotTaken::Outdated);
        }
        self.make(now);
        let log = match &mut self.log {
            Log::Open(log) if log.log_end() == asked.log_end => log,
            Log::Unwritten(_) => {
                return Err(NotTaken::Disk(
                    "the log's files cannot be created".to_owned(),
                ));
            }
            _ => return Err(NotTaken::Outdated),
        };
        let wall = self.clock.wall();
        let cut = match &asked.step {
            Step::Append(records) => {
                let appended = log.append_as_follower(records, wall);
                let count = log.log_end().since(asked.log_end).unwrap_or(0);
                // The batches before a fault are in the log too, and readers must wake up for them.
                let bytes = appended
                    .as_ref()
                    .map_or_else(|_| count.min(1), |it| it.bytes);
                self.turn.appended_bytes += bytes;
                self.traffic.appended(count, bytes);
                self.moved(now);
                return match appended {
                    Ok(_) if count == 0 => Err(NotTaken::Invalid(
                        "the next batch is too far ahead".to_owned(),
                    )),
                    Ok(_) => Ok(()),
                    Err(error) => Err(not_appended(&error)),
                };
            }
            Step::StartAt(start) if *start <= asked.log_end => {
                let to = state.high_watermark.min(*start);
                self.execute(now, Effect::AdvanceLogStart { to });
                return Ok(());
            }
            Step::StartAt(start) => log.restart_at(*start, wall),
            Step::SetAside(from) => log.truncate_and_set_aside(*from, wall).map(drop),
        };
        cut.map_err(|error| not_cut(&error))?;
        let bounds = bounds(log);
        // Every waiting fetch has to look at the log again.
        self.shown = None;
        self.decide(now, effect::Event::Restarted(bounds));
        Ok(())
    }
}

fn not_appended(error: &FollowerAppendError) -> NotTaken {
    match error {
        FollowerAppendError::Batch { source, .. } => NotTaken::Invalid(source.to_string()),
        FollowerAppendError::Check { source, .. } => NotTaken::Invalid(source.to_string()),
        FollowerAppendError::Restart(error) => not_cut(error),
        FollowerAppendError::NotWritable(PrepareError::Truncating | PrepareError::Backlogged) => {
            NotTaken::Outdated
        }
        FollowerAppendError::NotWritable(_) | FollowerAppendError::Write(_) => {
            NotTaken::Disk(error.to_string())
        }
    }
}

fn not_cut(error: &TruncateError) -> NotTaken {
    match error {
        TruncateError::Truncating => NotTaken::Outdated,
        error => NotTaken::Disk(error.to_string()),
    }
}
