//! Applies the rules and requests of tiered storage to a partition's local log.
//!
//! Invariant T4: a replica leads only if its local log continues the log in the object store (the
//! *remote log*) without a gap or a divergence. Uploaded records therefore survive every election.

use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::log::Log;
use super::remove::RemovalError;
use super::{AssignedRole, Driver};
use crate::core::effect;
use crate::core::judge::Removal;
use crate::tiered::TieredStorageMessage;

impl Driver {
    pub(super) fn handle_tiered_storage_message(
        &mut self,
        now: MonoMillis,
        message: TieredStorageMessage,
    ) {
        match message {
            TieredStorageMessage::Policy(restrictions) => {
                self.run_state_machine(now, effect::Event::RemoteLog(restrictions));
            }
            TieredStorageMessage::Producers(earlier) => {
                self.earlier_producers = Some(Box::new(earlier));
            }
            // A failure can be ignored, because tiered storage repeats the request periodically.
            TieredStorageMessage::Remove(removal) => {
                drop(self.remove_records(now, &removal));
            }
        }
    }

    /// Checks, before the replica becomes the leader, that its local log continues the log in
    /// tiered storage (invariant T4). If the local log ends too early or has diverged, it is
    /// emptied and restarts at the remote log's end. Returns false if the replica cannot lead yet.
    pub(super) fn ensure_log_continues_remote_log(&mut self, now: MonoMillis) -> bool {
        let (Some(floor), Some(AssignedRole::Lead(_))) =
            (self.core.remote_log_end(), &self.pending_role)
        else {
            return true;
        };
        let Log::Open(log) = &self.log else {
            self.start_creating_log_if_due(now);
            return false;
        };
        let view = log.view();
        let is_whole = view.holes().next().is_none();
        let epoch_before = |end: Offset| view.epoch_at(end.saturating_sub(1)).filter(|_| is_whole);
        let removal = Removal::MissesRemoteLog {
            at_floor: epoch_before(floor.end),
            at_end: epoch_before(view.log_end()),
        };
        !matches!(
            self.remove_records(now, &removal),
            Err(RemovalError::Failed(_))
        )
    }

    /// Whether the replica is to become the leader, but is still waiting for
    /// [`Self::ensure_log_continues_remote_log`] to succeed.
    pub(super) fn awaits_remote_log_check(&self) -> bool {
        self.pending_role.is_some() && matches!(self.log, Log::Open(_) | Log::Unwritten(_))
    }

    /// Runs after each turn, and does two things:
    ///
    /// - Gives the local log `earlier_producers`, the producer state of records in the object
    ///   store. This waits until the local log starts after those records.
    /// - Retries a role change that is waiting for `ensure_log_continues_remote_log`.
    pub(super) fn resume_tiered_work(&mut self, now: MonoMillis) {
        if let Log::Open(log) = &mut self.log
            && let Some(earlier) = self
                .earlier_producers
                .take_if(|it| it.end() <= log.log_start() && log.is_ready())
        {
            log.inherit_producers(*earlier);
        }
        if self.awaits_remote_log_check() {
            self.apply_pending_role(now);
        }
    }
}
