//! The life cycle of a partition's log, from opening it to closing or removing it.
//!
//! - The directory's I/O thread opens the log when it is first needed. Requests wait until then.
//! - A log that has never been written to has no files. The replica can lead or follow without
//!   them, and the first write waits until they are created.
//! - While a log is closed for a repair or a move, readers use its last view. Writes and role
//!   changes wait until it is open again.
//! - A log in the state `Doomed` or `Gone` is never used again, and waiting requests are refused.

use std::sync::atomic::Ordering;
use std::sync::{Arc, mpsc};

use ottla_storage::log::PartitionLog;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LogEvent, LogView};

use super::super::core::effect::{self, LogBounds};
use super::super::core::judge::WholeLogRemoval;
use super::super::core::partition::RoleState;
use super::super::directories::{OpenStatus, log_key};
use super::super::{OPEN_PAUSE, OpenFailure, OpenedLog};
use super::{AssignedRole, Driver};

/// The state of a partition's log.
#[derive(Debug)]
pub(super) enum Log {
    Closed,
    /// The I/O thread is opening the log. `is_scanned` is set if the log's recovery scan finishes
    /// in the meantime.
    Opening {
        is_scanned: bool,
    },
    /// The log is waiting for its recovery scan.
    Recovering,
    /// The log cannot be opened at the moment. Requests are refused, and a later request triggers
    /// another attempt.
    Unavailable,
    /// The log has never been written to, and has no files. A write creates them, but not before
    /// the given time. That time enforces a pause after a failed attempt to create the files.
    Unwritten(MonoMillis),
    /// The I/O thread is creating the log's files.
    Creating,
    Open(Box<PartitionLog>),
    /// The log is closed for a repair or for a move to another directory. Readers keep using the
    /// view from before it was closed.
    Moving(Arc<LogView>),
    /// The replica has stopped while its log was being opened, created, repaired or moved.
    /// When that operation finishes, the driver applies the given action to the log.
    Doomed(LogActionOnStop),
    /// The replica has stopped, and will never have a log again.
    Gone,
}

impl Log {
    /// Whether requests have to wait until the log is open.
    pub(super) fn blocks_requests(&self) -> bool {
        matches!(
            self,
            Self::Closed
                | Self::Opening { .. }
                | Self::Recovering
                | Self::Creating
                | Self::Moving(_)
        )
    }
}

/// The action to take on the log of a replica that has stopped.
#[derive(Debug)]
pub(super) enum LogActionOnStop {
    /// Keep the files, for example because the log is offline, or because its deleted topic can
    /// still be restored.
    Keep,
    Evict(WholeLogRemoval),
    Close(CloseGuard),
}

/// A guard that is dropped when the attempt to close a log has ended. A shutdown waits until all
/// clones have been dropped.
pub(crate) type CloseGuard = mpsc::SyncSender<()>;

/// The channel through which the driver hands its log to the thread that moves it to another
/// directory. If the log is not available, the driver drops this sender instead. The thread gives
/// the log back through [`Replica::post_open_result`](super::super::Replica::post_open_result).
pub(crate) type LogSender = mpsc::SyncSender<PartitionLog>;

impl Driver {
    pub(super) fn open_log_if_closed(&mut self, now: MonoMillis) {
        let is_closed = matches!(self.log, Log::Closed | Log::Unavailable);
        if is_closed {
            self.start_opening_log(now);
        }
    }

    /// Applies retention to a closed log. Opens the log if it may need compaction, because the
    /// cleaner works only on open logs.
    ///
    /// Returns when retention is due again, or `None` if that is not known yet.
    pub(super) fn apply_retention_to_closed_log(&mut self, now: MonoMillis) -> Option<WallMillis> {
        let replica = self.replica.upgrade()?;
        let compaction = &self.config.log.compaction;
        if !compaction.is_enabled || !self.directories.log_has_records(&replica) {
            return self.expire_closed_log(now, replica);
        }
        let has_work =
            compaction.lag_max.is_some() || self.directories.log_has_inactive_segments(&replica);
        let dir = self
            .directories
            .find_by_id(replica.directory()?)
            .filter(|_| !has_work);
        let idle_at = dir.and_then(|dir| dir.idle_at(log_key(replica.key()), &self.config.log));
        let Some(idle_at) = idle_at.filter(|at| *at > self.clock.expiry()) else {
            self.open_log_if_closed(now);
            return None;
        };
        Some(self.expire_closed_log(now, replica)?.min(idle_at))
    }

    fn start_opening_log(&mut self, now: MonoMillis) {
        let Some(replica) = self.replica.upgrade() else {
            return;
        };
        let is_led = matches!(self.pending_role, Some(AssignedRole::Lead(_)));
        let config = self.config.log.clone();
        match self.directories.open_log(replica, config, is_led) {
            OpenStatus::UnderWay => self.log = Log::Opening { is_scanned: false },
            OpenStatus::Unwritten => {
                self.turn.is_changed = true;
                self.log = Log::Unwritten(now);
                self.apply_pending_role(now);
            }
        }
    }

    /// Starts creating the files of a log that has never been written to, unless a recent attempt
    /// has failed.
    pub(super) fn start_creating_log_if_due(&mut self, now: MonoMillis) {
        let is_due = matches!(self.log, Log::Unwritten(after) if after <= now);
        if let Some(replica) = self.replica.upgrade().filter(|_| is_due) {
            self.turn.is_changed = true;
            self.log = Log::Creating;
            self.directories
                .create_log(replica, self.config.log.clone());
        }
    }

    pub(super) fn hand_out_log_for_move(&mut self, taker: &LogSender) {
        if let Log::Open(log) = &mut self.log
            && !log.is_ready()
        {
            return;
        }
        match std::mem::replace(&mut self.log, Log::Gone) {
            Log::Open(log) => {
                let view = log.view();
                self.log = match taker.send(*log) {
                    Ok(()) => Log::Moving(view),
                    Err(mpsc::SendError(log)) => Log::Open(Box::new(log)),
                };
                self.turn.is_changed = true;
            }
            other => self.log = other,
        }
    }

    fn install_log(&mut self, mut log: PartitionLog) {
        log.set_config(self.config.log.clone());
        // Make the cleaner keep tombstones and transaction markers for now. This broker does not
        // know yet whether another replica still needs to copy them.
        log.hold_deletes();
        // Record the current leader epoch in the log again. A newly created or recovered log knows
        // only the epochs that have records.
        if let RoleState::Leads(state) = self.core.role_state()
            && let Some(epoch) = self.core.policy().epoch_to_record(state.leader_epoch)
        {
            log.assign_epoch(epoch);
        }
        self.may_have_foreign_producers = true;
        self.log = Log::Open(Box::new(log));
        self.damage.is_stale = true;
    }

    pub(super) fn log_bounds(&self) -> LogBounds {
        match &self.log {
            Log::Open(log) => log_bounds(log),
            _ => LogBounds::default(),
        }
    }

    /// Handles the result of reopening the log after a move or a repair.
    fn on_log_reopened(&mut self, now: MonoMillis, result: Result<OpenedLog, OpenFailure>) {
        match result {
            Ok(OpenedLog { log, .. }) => {
                self.install_log(log);
                // A repair may have restored records that fetches are waiting for. Forget what was
                // last published to readers, so that the next `publish_view` wakes those fetches.
                self.published_state = None;
                self.enforce_invariants(now);
                self.on_bounds_changed(now);
                self.apply_pending_role(now);
            }
            Err(OpenFailure::Offline) => {
                self.stop_replica(now, effect::Event::Offline, LogActionOnStop::Keep);
            }
            // Do not retry here. The thread that moves a log does its own retries, and reports this
            // failure only when the replica or the node is stopping.
            Err(OpenFailure::Unavailable | OpenFailure::Unrecovered) => {
                self.stop_replica(now, effect::Event::Resign, LogActionOnStop::Keep);
            }
        }
    }

    fn on_log_created(&mut self, now: MonoMillis, result: Result<OpenedLog, OpenFailure>) {
        self.turn.is_changed = true;
        match result {
            Ok(OpenedLog { log, .. }) => {
                self.install_log(log);
                self.on_bounds_changed(now);
            }
            // The log could not be created, so the waiting writes are refused. The first write
            // after `OPEN_PAUSE` tries again to create it.
            Err(OpenFailure::Unavailable | OpenFailure::Unrecovered) => {
                self.log = Log::Unwritten(now.saturating_add(OPEN_PAUSE));
            }
            Err(OpenFailure::Offline) => {
                self.stop_replica(now, effect::Event::Offline, LogActionOnStop::Keep);
            }
        }
    }

    pub(super) fn on_log_opened(
        &mut self,
        now: MonoMillis,
        result: Result<OpenedLog, OpenFailure>,
    ) {
        let is_scanned = match std::mem::replace(&mut self.log, Log::Gone) {
            Log::Opening { is_scanned } => is_scanned,
            Log::Creating => return self.on_log_created(now, result),
            Log::Moving(_) => return self.on_log_reopened(now, result),
            Log::Doomed(action) => {
                self.apply_stop_action_to_log(result.ok().map(|opened| opened.log), action);
                return;
            }
            other => unreachable!("only one opening is under way: {other:?}"),
        };
        match result {
            Ok(OpenedLog {
                log,
                high_watermark,
            }) => {
                self.turn.is_changed = true;
                if self.was_stopped_cleanly() {
                    self.end_at_clean_stop = log.log_end();
                }
                self.install_log(log);
                self.opened_high_watermark = high_watermark;
                self.apply_pending_role(now);
            }
            // Opening failed because the log still needed its recovery scan, but the scan has
            // finished since. No further event would trigger a retry, so retry now.
            Err(OpenFailure::Unrecovered) if is_scanned => self.start_opening_log(now),
            Err(OpenFailure::Unrecovered) => self.log = Log::Recovering,
            // Do not set `is_changed`, because that would wake the waiting readers. They would at
            // once trigger another attempt to open the log, whose failure would wake them again, in
            // an endless loop.
            Err(OpenFailure::Unavailable) => {
                self.log = Log::Unavailable;
                if let Some(replica) = self.replica.upgrade() {
                    replica.allow_open_retry_at(now.saturating_add(OPEN_PAUSE));
                }
            }
            Err(OpenFailure::Offline) => {
                self.stop_replica(now, effect::Event::Offline, LogActionOnStop::Keep);
            }
        }
    }

    fn was_stopped_cleanly(&self) -> bool {
        let id = self.replica.upgrade().and_then(|it| it.directory());
        let directory = id.and_then(|id| self.directories.find_by_id(id));
        directory.is_some_and(|it| it.clean_broker_epoch().is_some())
    }

    pub(super) fn handle_log_event(&mut self, now: MonoMillis, event: LogEvent) {
        match event {
            LogEvent::Flushed { .. } => self.on_flushed(now),
            LogEvent::Damaged => {
                self.damage.is_stale = true;
                self.with_log(|log| log.rebuild_indexes());
            }
            LogEvent::FlushFailed | LogEvent::RecoveryFailed => {
                self.stop_replica(now, effect::Event::Offline, LogActionOnStop::Keep);
            }
            LogEvent::Recovered { .. } => match &mut self.log {
                Log::Recovering => self.start_opening_log(now),
                Log::Opening { is_scanned } => *is_scanned = true,
                // If the recovery has found damage, open the log now, because only an open log
                // reports its missing ranges. Otherwise the damage would go unreported until a
                // reader opens the log.
                Log::Closed => {
                    let replica = self.replica.upgrade();
                    if replica.is_some_and(|it| self.directories.has_recovery_found_damage(&it)) {
                        self.open_log_if_closed(now);
                    }
                }
                _ => {}
            },
            // Nothing to do here, because the driver tries to resume the waiting requests after
            // each turn.
            LogEvent::CaughtUp => {}
            LogEvent::CleanerWaits => {
                if let Log::Open(log) = &mut self.log {
                    self.turn.is_changed |= log.serve_cleaner();
                }
            }
            LogEvent::FilesReady => {
                self.may_have_foreign_producers = true;
                if let Log::Open(log) = &mut self.log {
                    log.is_ready();
                }
                self.on_bounds_changed(now);
            }
        }
    }

    /// Stops the replica permanently. Pending requests are refused, and the log is handled as
    /// `action` says.
    pub(super) fn stop_replica(
        &mut self,
        now: MonoMillis,
        event: effect::Event,
        action: LogActionOnStop,
    ) {
        self.turn.is_changed = true;
        self.damage.is_stale = true;
        self.pending_role = None;
        if let Some(replica) = self.replica.upgrade() {
            replica.has_stopped.store(true, Ordering::Release);
        }
        self.run_state_machine(now, event);
        match std::mem::replace(&mut self.log, Log::Gone) {
            Log::Open(log) => self.apply_stop_action_to_log(Some(*log), action),
            Log::Closed | Log::Unavailable | Log::Recovering | Log::Unwritten(_) => {
                self.apply_stop_action_to_log(None, action);
            }
            Log::Opening { .. } | Log::Creating | Log::Moving(_) => {
                self.log = Log::Doomed(action);
            }
            Log::Doomed(earlier) => self.log = Log::Doomed(merge_stop_actions(earlier, action)),
            // An offline log must still be removed when its replica is deleted.
            Log::Gone if matches!(action, LogActionOnStop::Evict(_)) => {
                self.apply_stop_action_to_log(None, action);
            }
            Log::Gone => {}
        }
    }

    fn apply_stop_action_to_log(&self, log: Option<PartitionLog>, action: LogActionOnStop) {
        let Some(replica) = self.replica.upgrade() else {
            return;
        };
        match (log, action) {
            (None, LogActionOnStop::Keep | LogActionOnStop::Close(_)) => {}
            (Some(log), LogActionOnStop::Keep) => self.directories.close_kept_log(&replica, log),
            (Some(log), LogActionOnStop::Close(closing)) => {
                self.directories
                    .close_log(&replica, log, move || drop(closing));
            }
            (log, LogActionOnStop::Evict(eviction)) => {
                let delay = self.config.log.retention.file_delete_delay;
                self.directories.evict_log(&replica, log, eviction, delay);
            }
        }
    }
}

/// Chooses what to do with a log whose replica was stopped twice while the log was being opened.
/// The later action wins, unless the earlier one removes the log (`Evict`).
fn merge_stop_actions(earlier: LogActionOnStop, later: LogActionOnStop) -> LogActionOnStop {
    match (earlier, later) {
        (earlier @ LogActionOnStop::Evict(_), _) => earlier,
        (_, later) => later,
    }
}

pub(super) fn log_bounds(log: &PartitionLog) -> LogBounds {
    LogBounds {
        start: log.log_start(),
        end: log.log_end(),
        flushed_end: log.flushed_end(),
        flushed_start: log.flushed_start(),
    }
}
