//! Applies the changes that a mirror copies from another cluster (the *source cluster*) to the
//! leader's log.
//!
//! Invariant X3: once a mirrored topic has been made writable, no batch is checked against the
//! state of a producer from the source cluster.

use ottla_config::TopicOrigin;
use ottla_storage::log::{FollowerAppendError, PrepareError, TruncateError};
use ottla_storage::time::MonoMillis;

use super::super::core::judge::Removal;
use super::super::mirrored::{MirrorChangeRequest, NotTaken, Step};
use super::Driver;
use super::log::Log;
use super::remove::RemovalError;

impl Driver {
    /// Removes the source cluster's producers from the producer state of a formerly mirrored log,
    /// before the leader appends. The removal has to be repeated after the log is replayed or
    /// replicated, because both bring those producers back.
    pub(super) fn forget_source_cluster_producers(&mut self) {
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

    pub(super) fn handle_mirror_request(&mut self, now: MonoMillis, request: MirrorChangeRequest) {
        let result = self.apply_mirrored_log_change(now, &request);
        self.publish_view();
        // The send fails if the mirror has stopped waiting. The mirror then learns the result from
        // the partition's view.
        let _ = request.done.send(result);
    }

    fn apply_mirrored_log_change(
        &mut self,
        now: MonoMillis,
        request: &MirrorChangeRequest,
    ) -> Result<(), NotTaken> {
        if !self.core.is_mirror_leader_in_epoch(request.leader_epoch) {
            return Err(NotTaken::Outdated);
        }
        self.start_creating_log_if_due(now);
        let log = match &mut self.log {
            Log::Open(log) if log.log_end() == request.log_end => log,
            Log::Unwritten(_) => {
                return Err(NotTaken::Disk(
                    "the log's files cannot be created".to_owned(),
                ));
            }
            _ => return Err(NotTaken::Outdated),
        };
        let removal = match &request.step {
            Step::Append(records) => {
                let appended = log.append_history(records, self.clock.wall());
                let count = log.log_end().since(request.log_end).unwrap_or(0);
                // A failed append may still have written some batches, but does not report their
                // size. Count them as one byte, which is enough to signal new records to waiting
                // readers.
                let bytes = appended
                    .as_ref()
                    .map_or_else(|_| count.min(1), |it| it.bytes);
                self.turn.appended_bytes += bytes;
                self.traffic.appended(count, bytes);
                self.on_bounds_changed(now);
                return match appended {
                    Ok(_) if count == 0 => Err(NotTaken::Invalid(
                        "the next batch is too far ahead".to_owned(),
                    )),
                    Ok(_) => Ok(()),
                    Err(error) => Err(map_append_error(&error)),
                };
            }
            Step::StartAt(start) => Removal::SourceDeleted(request.leader_epoch, *start),
            Step::SetAside(from) => Removal::Reversal(request.leader_epoch, *from),
        };
        self.try_remove_records(now, &removal)
            .map_err(|error| match error {
                RemovalError::Declined => NotTaken::Outdated,
                RemovalError::Failed(error) => map_truncate_error(&error),
            })
    }
}

fn map_append_error(error: &FollowerAppendError) -> NotTaken {
    match error {
        FollowerAppendError::Batch { source, .. } => NotTaken::Invalid(source.to_string()),
        FollowerAppendError::Check { source, .. } => NotTaken::Invalid(source.to_string()),
        FollowerAppendError::Restart(error) => map_truncate_error(error),
        FollowerAppendError::NotWritable(PrepareError::Truncating | PrepareError::Backlogged) => {
            NotTaken::Outdated
        }
        FollowerAppendError::NotWritable(_) | FollowerAppendError::Write(_) => {
            NotTaken::Disk(error.to_string())
        }
    }
}

fn map_truncate_error(error: &TruncateError) -> NotTaken {
    match error {
        TruncateError::Truncating => NotTaken::Outdated,
        error => NotTaken::Disk(error.to_string()),
    }
}
