//! Moves replicas between this broker's data directories, as requested by `AlterReplicaLogDirs`
//! (KIP-113).
//!
//! One thread copies the logs one at a time, throttled by
//! `replica.alter.log.dirs.io.max.bytes.per.second`. When little is left to copy, the copy replaces
//! the log. This last step is called the *switch*.
//!
//! - The replica stays in use throughout. Writes wait only during the switch (see [`mover`]).
//! - A move that is interrupted by a shutdown resumes after the next start.
//! - A move is abandoned if one of its directories fails, or if the destination has no space.

mod mover;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use ottla_platform::sync::{Condvar, Mutex};
use ottla_storage::{Clock, DirectoryId, Offset};

use super::ReplicaKey;
use super::directories::replica_key;
use super::replicas::Replicas;
use super::request::Refusal;
use super::view::View;
use crate::throttle::Throttle;
use mover::Mover;

/// The pause before retrying a move that cannot proceed.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The replicas that are moving between this broker's data directories, and the throttle for
/// copying their logs.
#[derive(Debug)]
pub struct DirectoryMoves {
    moves: Mutex<MoveTable>,
    changed: Condvar,
    throttle: Throttle,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct MoveTable {
    wanted: BTreeMap<ReplicaKey, FutureReplica>,
    /// The moves whose `-future` directory still has to be created because the move has started, or
    /// removed because it has ended. Each entry is the replica and its destination.
    changed: BTreeSet<(ReplicaKey, DirectoryId)>,
    /// The move whose copy is currently replacing the original log.
    switching: Option<MoveRequest>,
    /// How many moves have been started. Each move takes its sequence number from this counter.
    count: u64,
    /// Set when the node shuts down, to stop all moves.
    is_shutting_down: bool,
}

/// The copy of a moving replica in its destination directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FutureReplica {
    /// The destination directory.
    pub to: DirectoryId,
    /// The number of bytes copied so far.
    pub size_bytes: u64,
    /// All records below this offset have been copied.
    pub copied_end: Offset,
    number: u64,
}

/// The reason why a request to move a replica is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveRefusal {
    /// The broker has no such directory.
    #[error("the broker has no such log directory")]
    NoSuchDirectory,
    /// The replica is offline, or one of the broker's directories has failed. A failed directory
    /// blocks the move even if it is neither the source nor the destination, because it might hold
    /// a copy of the replica.
    #[error("the replica or a log directory of the broker is offline")]
    Offline,
    /// The broker has no such replica. If it gets the replica later, it prefers the requested
    /// directory for the new log.
    #[error("the replica is not on this broker")]
    NoReplica,
    /// `cordoned.log.dirs` names the directory.
    #[error("the log directory is cordoned")]
    Cordoned,
}

/// One request to move a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct MoveRequest {
    key: ReplicaKey,
    to: DirectoryId,
    /// Distinguishes this move from an earlier move of the replica to the same directory. The
    /// earlier move's partial copy of the log must not be continued, because it may have been
    /// deleted.
    number: u64,
}

impl MoveTable {
    fn future_replica_mut(&mut self, request: MoveRequest) -> Option<&mut FutureReplica> {
        self.wanted
            .get_mut(&request.key)
            .filter(|future| future.number == request.number)
    }

    fn remove(&mut self, key: ReplicaKey) {
        let before = self.wanted.remove(&key);
        self.changed.extend(before.map(|before| (key, before.to)));
    }
}

impl DirectoryMoves {
    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self {
            moves: Mutex::default(),
            changed: Condvar::new(),
            throttle: Throttle::default(),
            clock,
        }
    }

    /// Sets the maximum rate of copying. `None` removes the limit.
    pub fn set_rate(&self, bytes_per_second: Option<u64>) {
        self.throttle.set(bytes_per_second);
    }

    /// Returns the replicas that are moving, with the progress of each.
    pub fn futures(&self) -> BTreeMap<ReplicaKey, FutureReplica> {
        self.moves.lock().wanted.clone()
    }

    /// Makes the copying thread exit after its current step. Unfinished moves keep their files.
    pub fn stop(&self) {
        self.moves.lock().is_shutting_down = true;
        self.changed.notify_all();
    }

    /// Returns the replica whose copy is currently replacing its log, and the copy's directory.
    /// Writes to that replica are waiting.
    pub(super) fn replica_switching_to_copy(&self) -> Option<(ReplicaKey, DirectoryId)> {
        self.moves.lock().switching.map(|one| (one.key, one.to))
    }

    /// Makes `to` the replica's destination, and cancels any move to another directory. `home`
    /// returns the replica's current directory.
    fn request_move(
        &self,
        key: ReplicaKey,
        to: DirectoryId,
        home: impl FnOnce() -> Option<DirectoryId>,
    ) {
        let mut moves = self.moves.lock();
        if moves.wanted.get(&key).is_some_and(|future| future.to == to) {
            return;
        }
        moves.remove(key);
        // A replica that is already in `to` needs no move, unless an earlier move is just switching
        // it to another directory. It is too late to cancel that move, so a new move must bring the
        // replica back.
        if home() != Some(to) || moves.switching.is_some_and(|one| one.key == key) {
            moves.count += 1;
            let future = FutureReplica {
                to,
                size_bytes: 0,
                copied_end: Offset::ZERO,
                number: moves.count,
            };
            moves.wanted.insert(key, future);
        }
        moves.changed.insert((key, to));
        self.changed.notify_all();
    }

    /// Removes a move that has ended, unless a newer move of the replica has replaced it.
    fn remove_ended_move(&self, request: MoveRequest) {
        let mut moves = self.moves.lock();
        if moves.future_replica_mut(request).is_some() {
            moves.remove(request.key);
        }
    }

    fn should_continue_move(&self, request: MoveRequest) -> bool {
        let mut moves = self.moves.lock();
        !moves.is_shutting_down && moves.future_replica_mut(request).is_some()
    }

    /// Records that the move's copy is about to replace the original log. Returns false if the move
    /// has been cancelled or replaced.
    fn try_begin_switch_to_copy(&self, request: MoveRequest) -> bool {
        let mut moves = self.moves.lock();
        moves.switching = moves.future_replica_mut(request).map(|_| request);
        moves.switching.is_some()
    }

    fn end_switch_to_copy(&self) {
        self.moves.lock().switching = None;
    }

    /// Removes and returns the moves that have started or ended. Each tuple holds the replica, the
    /// destination directory, and whether the move is still wanted. The parameter `but` excludes
    /// one replica, whose moves are left for a later call.
    fn take_changed_moves(&self, but: Option<ReplicaKey>) -> Vec<(ReplicaKey, DirectoryId, bool)> {
        let MoveTable {
            wanted, changed, ..
        } = &mut *self.moves.lock();
        let is_wanted = |key, to| wanted.get(&key).is_some_and(|future| future.to == to);
        let taken = changed.extract_if(.., |(key, _)| Some(*key) != but);
        taken
            .map(|(key, to)| (key, to, is_wanted(key, to)))
            .collect()
    }

    /// Waits for `at_most`, or until a move is requested or the node shuts down.
    fn wait_for_change(&self, at_most: Duration) {
        drop(self.changed.wait_timeout(self.moves.lock(), at_most));
    }

    fn is_shutting_down(&self) -> bool {
        self.moves.lock().is_shutting_down
    }

    /// Waits until there is work, and returns the current moves. Returns `None` when the node shuts
    /// down. The caller sets `has_waiting` if some move must be retried. The method then begins
    /// with a pause of up to `RETRY_PAUSE`.
    fn wait_for_moves(&self, has_waiting: bool) -> Option<Vec<MoveRequest>> {
        let mut moves = self.moves.lock();
        if has_waiting && !moves.is_shutting_down {
            moves = self.changed.wait_timeout(moves, RETRY_PAUSE);
        }
        while !moves.is_shutting_down && moves.wanted.is_empty() && moves.changed.is_empty() {
            moves = self.changed.wait(moves);
        }
        let wanted = moves.wanted.iter();
        let wanted = wanted
            .map(|(key, future)| MoveRequest {
                key: *key,
                to: future.to,
                number: future.number,
            })
            .collect();
        (!moves.is_shutting_down).then_some(wanted)
    }

    fn record_progress(&self, request: MoveRequest, size_bytes: u64, copied_end: Offset) {
        if let Some(future) = self.moves.lock().future_replica_mut(request) {
            (future.size_bytes, future.copied_end) = (size_bytes, copied_end);
        }
    }
}

impl Replicas {
    /// Starts moving a replica to another directory of this broker. If `to` is the replica's
    /// current directory, cancels any move in progress.
    ///
    /// # Errors
    /// Fails with a [`MoveRefusal`] if the replica or the directory is unknown or cannot be used.
    pub fn move_to_directory(&self, key: ReplicaKey, to: DirectoryId) -> Result<(), MoveRefusal> {
        let all = self.directory_manager().all();
        if self.directory_manager().find_by_id(to).is_none() {
            return Err(MoveRefusal::NoSuchDirectory);
        }
        if all.iter().any(|dir| dir.failure().is_some()) {
            return Err(MoveRefusal::Offline);
        }
        let replica = self.find(key.topic, key.partition);
        // A request for the replica's current directory cancels its move, so it is allowed even if
        // that directory is cordoned.
        let is_there = replica
            .as_ref()
            .is_some_and(|it| it.directory() == Some(to));
        if !is_there && self.cordoned().contains(&to) {
            return Err(MoveRefusal::Cordoned);
        }
        let Some(replica) = replica else {
            self.directory_manager().set_preferred_directory(key, to);
            return Err(MoveRefusal::NoReplica);
        };
        if matches!(**replica.view(), View::Refused(Refusal::Offline)) {
            return Err(MoveRefusal::Offline);
        }
        self.directory_moves()
            .request_move(key, to, || replica.directory());
        Ok(())
    }

    /// Resumes the moves that the last shutdown interrupted. Call this once the replicas have been
    /// created.
    pub fn resume_directory_moves(&self) {
        for dir in self.directory_manager().all() {
            let futures = dir.futures().unwrap_or_else(|error| {
                tracing::warn!(path = %dir.path().display(), %error, "could not look for unfinished moves");
                Vec::new()
            });
            for found in futures {
                if let Some(key) = replica_key(found) {
                    self.directory_moves().request_move(key, dir.id(), || None);
                }
            }
        }
    }

    /// Starts the thread that moves replicas between this broker's data directories. It runs until
    /// [`DirectoryMoves::stop`]. The last step of a move needs the controller, so the thread begins
    /// that step only while `has_controller` returns true.
    ///
    /// # Errors
    /// Fails if the thread cannot be started.
    pub fn start_directory_moves(
        self: &Arc<Self>,
        has_controller: impl Fn() -> bool + Send + 'static,
    ) -> io::Result<JoinHandle<()>> {
        let mover = Mover {
            replicas: self.clone(),
            has_controller,
        };
        thread::Builder::new()
            .name("directory-moves".to_owned())
            .spawn(move || mover.run())
    }
}
