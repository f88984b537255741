//! The thread that copies logs to other directories, and then switches each replica to its copy.
//!
//! A switch closes the log, copies the remaining records, waits until the controller has recorded
//! the new directory, removes the old log, and opens the new one. This order ensures that the
//! directory named in the metadata always has the whole log.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use ottla_storage::log::PartitionLog;
use ottla_storage::log_dir::{FutureLog, LogDir, MoveError};
use ottla_storage::{DirectoryId, LogView, Offset};

use super::{DirectoryMoves, MoveRequest};
use crate::core::judge::WholeLogRemoval;
use crate::directories::{call_io_thread, log_key};
use crate::driver::evict_log;
use crate::replicas::Replicas;
use crate::view::View;
use crate::{OpenFailure, OpenedLog, Replica, ReplicaKey};

/// A log is copied in rounds, each up to the log's current end. The copy has nearly caught up once
/// a round copies at most this many bytes, or takes at most `FINAL_COPY_ROUND_TIME_MAX`. Writes can
/// then be blocked while the rest is copied.
const FINAL_COPY_ROUND_BYTES_MAX: u64 = 1 << 20;
const FINAL_COPY_ROUND_TIME_MAX: Duration = Duration::from_millis(50);
/// How many rounds of copying one log gets in a row, where a round copies up to the log's current
/// end. Without a limit, a fast-growing log would block the moves of other logs.
const COPY_ROUNDS_MAX: usize = 4;
/// How often the copying thread checks whether to give up, while it waits for the throttle or for a
/// log to be removed or reopened.
const STOP_CHECK_INTERVAL: Duration = Duration::from_millis(100);
/// How often the last step of a move checks whether the metadata name the new directory. Writes are
/// blocked during this step.
const METADATA_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// The state of a move after the copying thread has tried to advance the move.
#[derive(Debug)]
enum MoveStatus {
    /// The move has finished or failed permanently, or the replica is no longer on this broker.
    Over,
    /// The move will be retried, because it cannot start yet, was interrupted, or has failed
    /// temporarily.
    Waits,
    /// The copy has not caught up yet, or cannot replace the original log yet.
    Copying(Box<FutureLog>),
}

pub(super) struct Mover<C> {
    pub(super) replicas: Arc<Replicas>,
    /// Returns whether the controller has recently confirmed that this broker is unfenced. The last
    /// step of a move blocks writes until the controller has recorded the new directory, so that
    /// step must not start without a controller.
    pub(super) has_controller: C,
}

impl<C: Fn() -> bool> Mover<C> {
    pub(super) fn run(&self) {
        let mut copies: BTreeMap<ReplicaKey, (u64, Box<FutureLog>)> = BTreeMap::new();
        let mut has_waiting = false;
        while let Some(requests) = self.moves().wait_for_moves(has_waiting) {
            let mut begun = std::mem::take(&mut copies);
            has_waiting = false;
            self.update_future_dirs(None);
            for request in requests {
                let copy = begun
                    .remove(&request.key)
                    .filter(|(number, _)| *number == request.number);
                let status = self.advance_move(request, copy.map(|(_, copy)| *copy));
                has_waiting |= !matches!(status, MoveStatus::Over);
                if let MoveStatus::Copying(copy) = status {
                    copies.insert(request.key, (request.number, copy));
                }
            }
        }
        self.update_future_dirs(None);
    }

    fn moves(&self) -> &DirectoryMoves {
        self.replicas.directory_moves()
    }

    fn dir(&self, id: DirectoryId) -> Option<&Arc<LogDir>> {
        self.replicas.directory_manager().find_by_id(id)
    }

    /// Creates a `-future` directory for each new move, and removes the `-future` directory of each
    /// ended move. After a restart, these directories determine which moves resume.
    /// `copying` is the replica that is being copied right now, if any. Its directories are left
    /// for a later call.
    fn update_future_dirs(&self, copying: Option<ReplicaKey>) {
        for (key, to, is_wanted) in self.moves().take_changed_moves(copying) {
            let (Some(dir), log) = (
                self.dir(to).filter(|dir| dir.failure().is_none()),
                log_key(key),
            ) else {
                continue;
            };
            let replica = self.replicas.find(key.topic, key.partition);
            if let Some(replica) = replica.filter(|_| is_wanted) {
                // An error can be ignored here. If its cause persists, it is reported when the
                // copying starts.
                let _ = dir.note_future(log, replica.topic());
            } else if let Err(error) = dir.remove_future(log) {
                tracing::warn!(%log, %error, "could not remove the copy that a cancelled move between directories has left");
            }
        }
    }

    fn advance_move(&self, request: MoveRequest, copy: Option<FutureLog>) -> MoveStatus {
        let key = request.key;
        let log = log_key(request.key);
        let replica = self.replicas.find(key.topic, key.partition);
        let status = match replica.map_or(Ok(MoveStatus::Over), |one| {
            self.try_advance_move(&one, request, copy)
        }) {
            Ok(status) => status,
            Err(MoveError::Stopped) => MoveStatus::Waits,
            Err(error @ (MoveError::Offline | MoveError::NoRoom)) => {
                tracing::error!(%log, %error, "the move of a replica to another directory failed, and will not be retried");
                MoveStatus::Over
            }
            Err(error) => {
                tracing::warn!(%log, %error, "the move of a replica to another directory failed, and will be retried");
                MoveStatus::Waits
            }
        };
        if matches!(status, MoveStatus::Over) {
            self.moves().remove_ended_move(request);
        }
        status
    }

    fn try_advance_move(
        &self,
        replica: &Replica,
        request: MoveRequest,
        mut copy: Option<FutureLog>,
    ) -> Result<MoveStatus, MoveError> {
        let from = replica.directory().and_then(|id| self.dir(id));
        let (Some(from), Some(to)) = (from, self.dir(request.to)) else {
            return Ok(MoveStatus::Waits);
        };
        if !self.moves().should_continue_move(request) {
            return Err(MoveError::Stopped);
        }
        if from.id() == to.id() {
            return Ok(MoveStatus::Over);
        }
        if from.failure().is_some() || to.failure().is_some() {
            return Err(MoveError::Offline);
        }
        if to.log(log_key(request.key)).is_some() {
            // An earlier move was interrupted, and left a copy of the log in the destination.
            if replica.assigned_directory() == from.id() {
                let eviction = WholeLogRemoval::Superseded {
                    is_twin: false,
                    outsider_epoch: None,
                };
                evict_log(to, log_key(request.key), None, eviction, Duration::ZERO, ());
            }
            return Ok(MoveStatus::Waits);
        }
        copy.take_if(|copy| !copy.is_from(from));
        if copy.is_none() {
            copy = to.begin_future(from, log_key(request.key))?;
        }
        replica.ask_open();
        let Some(mut copy) = copy else {
            // The log has never been written to. Create its files, so that it can be moved like any
            // other log.
            replica.request_log_creation();
            return Ok(MoveStatus::Waits);
        };
        if self.try_copy_until_caught_up(replica, request, &mut copy)?
            && self.can_switch_to_copy_quickly(replica, from, to)
            && self.moves().try_begin_switch_to_copy(request)
        {
            let status = match replica.take_log_for_move() {
                Some(log) => self
                    .switch_to_copy(replica, log, from, to, copy)
                    .map(|()| MoveStatus::Over),
                None => Ok(MoveStatus::Copying(Box::new(copy))),
            };
            self.moves().end_switch_to_copy();
            self.replicas
                .directory_manager()
                .queue_directory_report(request.key);
            return status;
        }
        Ok(MoveStatus::Copying(Box::new(copy)))
    }

    /// Brings `copy` up to the end of the replica's log, and repeats that for the records that were
    /// appended meanwhile, at most `COPY_ROUNDS_MAX` times in all. Returns whether the copy has
    /// nearly caught up.
    fn try_copy_until_caught_up(
        &self,
        replica: &Replica,
        request: MoveRequest,
        copy: &mut FutureLog,
    ) -> Result<bool, MoveError> {
        let moves = self.moves();
        for _ in 0..COPY_ROUNDS_MAX {
            let Some(view) = log_view_if_open(replica) else {
                break;
            };
            let began = moves.clock.mono();
            let mut size = copy.size_bytes();
            let copied = copy.catch_up(&view, &mut |bytes, end: Offset| {
                size += bytes;
                moves.record_progress(request, size, end);
                self.throttle_copy(replica, request, bytes)
            })?;
            moves.record_progress(request, copy.size_bytes(), view.log_end());
            if copied <= FINAL_COPY_ROUND_BYTES_MAX
                || moves.clock.mono().since(began) <= FINAL_COPY_ROUND_TIME_MAX
            {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Charges `bytes` to the throttle, and waits if the rate is exceeded. Returns whether the
    /// copying should continue.
    fn throttle_copy(&self, replica: &Replica, request: MoveRequest, bytes: u64) -> bool {
        let moves = self.moves();
        moves.throttle.passed(moves.clock.mono(), bytes);
        while moves.should_continue_move(request) && self.is_replica_in_service(replica) {
            self.update_future_dirs(Some(request.key));
            let Some(wait) = moves.throttle.closed_for(moves.clock.mono()) else {
                return true;
            };
            moves.wait_for_change(wait.min(STOP_CHECK_INTERVAL));
        }
        false
    }

    /// Whether replacing the log with its copy can be expected to finish quickly, so that writes
    /// are not blocked for long.
    fn can_switch_to_copy_quickly(&self, replica: &Replica, from: &LogDir, to: &LogDir) -> bool {
        self.is_dir_healthy(from)
            && self.is_dir_healthy(to)
            && replica.assigned_directory() == from.id()
            && (self.has_controller)()
    }

    /// Whether the replica is neither deleted nor offline, and the node is not shutting down.
    fn is_replica_in_service(&self, replica: &Replica) -> bool {
        !self.moves().is_shutting_down() && !replica.has_stopped.load(Ordering::Acquire)
    }

    /// Replaces the log with its copy. On every path, the replica receives either a reopened log or
    /// an error.
    fn switch_to_copy(
        &self,
        replica: &Replica,
        log: PartitionLog,
        from: &LogDir,
        to: &LogDir,
        copy: FutureLog,
    ) -> Result<(), MoveError> {
        let key = replica.key();
        let view = log.view();
        if let Err(error) = close_log_blocking(from, log).and_then(|()| copy.finish(&view)) {
            replica.post_open_result(self.reopen_log_with_retries(replica, from));
            return Err(error);
        }
        replica.set_directory_after_move(to.id());
        self.replicas
            .directory_manager()
            .queue_directory_report(key);
        let is_deleted = || {
            let found = self.replicas.find(key.topic, key.partition);
            found.is_none_or(|found| !std::ptr::eq(&raw const *found, replica))
                && !replica.is_kept.load(Ordering::Acquire)
        };
        loop {
            // If this loop returns early, both directories keep the log. At the next start, the
            // metadata determine which copy is used.
            if to.failure().is_some() {
                replica.post_open_result(Err(OpenFailure::Offline));
                return Err(MoveError::Offline);
            }
            // Check this before `is_deleted`. A deletion first removes the replica from `Replicas`,
            // and then takes it out of service. If the checks were swapped, a deletion between them
            // would look like a failure, and the old log would stay.
            let is_served = self.is_replica_in_service(replica);
            if replica.assigned_directory() == to.id() || is_deleted() {
                break;
            }
            if !is_served {
                replica.post_open_result(Err(OpenFailure::Unavailable));
                return Ok(());
            }
            self.moves().wait_for_change(METADATA_POLL_INTERVAL);
        }
        let log = log_key(key);
        self.remove_old_log(from, to, key);
        tracing::info!(%log, from = %from.path().display(), to = %to.path().display(), "a replica has moved to another directory");
        replica.post_open_result(self.reopen_log_with_retries(replica, to));
        Ok(())
    }

    /// Removes the original log after a move, and waits for the removal. The partition accepts no
    /// writes meanwhile, so the wait ends early if the old disk fails, hangs or is full. The node's
    /// next start cleans up any leftovers.
    fn remove_old_log(&self, from: &LogDir, to: &LogDir, key: ReplicaKey) {
        let (alive, ended) = mpsc::sync_channel::<()>(0);
        let eviction = WholeLogRemoval::Moved {
            has_copy: to.log(log_key(key)).is_some(),
        };
        evict_log(from, log_key(key), None, eviction, Duration::ZERO, alive);
        while ended.recv_timeout(STOP_CHECK_INTERVAL) == Err(RecvTimeoutError::Timeout)
            && self.is_dir_healthy(from)
            && !from.is_disk_full()
        {}
    }

    fn is_dir_healthy(&self, dir: &LogDir) -> bool {
        dir.failure().is_none() && !self.replicas.directory_manager().is_io_hanging(dir.id())
    }

    /// Opens the log, and retries temporary failures for as long as the replica is in service.
    fn reopen_log_with_retries(
        &self,
        replica: &Replica,
        home: &LogDir,
    ) -> Result<OpenedLog, OpenFailure> {
        let mut is_scanned = false;
        loop {
            let config = replica.config.load().log.clone();
            let failure =
                match self
                    .replicas
                    .directory_manager()
                    .reopen_log(home, replica, config.clone())
                {
                    Err(OpenFailure::Offline) => return Err(OpenFailure::Offline),
                    Err(failure) => failure,
                    opened => return opened,
                };
            if !self.is_replica_in_service(replica) {
                return Err(failure);
            }
            // `Unrecovered` means that the log was not closed cleanly. Start its recovery scan
            // here. Waiting for the automatic scan could deadlock: that scan waits for free disk
            // space, which this thread may have to create by moving more logs.
            if failure == OpenFailure::Unrecovered && !std::mem::replace(&mut is_scanned, true) {
                let scanned = home.recover(&config);
                scanned.map_err(|_| OpenFailure::Offline)?;
            }
            self.moves().wait_for_change(STOP_CHECK_INTERVAL);
        }
    }
}

/// The log as readers see it. `None` if the log is closed or the replica refuses requests.
fn log_view_if_open(replica: &Replica) -> Option<Arc<LogView>> {
    match &**replica.view() {
        View::Led(led) => Some(led.log.clone()),
        View::Followed(followed) => Some(followed.log.clone()),
        View::Closed | View::Refused(_) => None,
    }
}

fn close_log_blocking(dir: &LogDir, log: PartitionLog) -> Result<(), MoveError> {
    match call_io_thread(|done| dir.close(log, done)) {
        Some(Ok(())) => Ok(()),
        _ if dir.failure().is_some() => Err(MoveError::Offline),
        _ => Err(MoveError::Shortage),
    }
}
