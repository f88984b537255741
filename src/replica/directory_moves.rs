//! Replicas that move from one directory of this broker to another, as `AlterReplicaLogDirs` asks (KIP-113).
//!
//! - One thread copies one log after the other, at the pace of `replica.alter.log.dirs.io.max.bytes.per.second`.
//! - The replica is used throughout. Once little is left to copy, writes wait for a moment ([`mover`]).
//! - A move that a stop of the node has cut short goes on after the next start. One whose directory fails or has no room is
//!   given up.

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

/// Between two tries of a move that can't go on now.
const PAUSE: Duration = Duration::from_millis(200);

/// The moves of a broker, and the pace at which its one thread copies.
#[derive(Debug)]
pub struct DirectoryMoves {
    moves: Mutex<Moves>,
    changed: Condvar,
    throttle: Throttle,
    clock: Arc<dyn Clock>,
}

#[derive(Debug, Default)]
struct Moves {
    wanted: BTreeMap<ReplicaKey, FutureReplica>,
    /// Moves that began or ended, and whose `-future` directory is still to be made or removed.
    changed: BTreeSet<(ReplicaKey, DirectoryId)>,
    /// The move whose copy takes the log's place just now.
    switching: Option<Move>,
    /// How many moves were asked for so far.
    count: u64,
    /// The node stops: nothing goes on.
    is_over: bool,
}

/// The copy of a replica in the directory that it moves to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FutureReplica {
    /// Where it moves.
    pub to: DirectoryId,
    /// How much is copied.
    pub size_bytes: u64,
    /// Everything below is copied.
    pub copied_end: Offset,
    number: u64,
}

/// Why a replica does not move.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MoveRefusal {
    /// The broker has no such directory.
    #[error("the broker has no such log directory")]
    NoSuchDirectory,
    /// The replica or a directory of the broker has failed. What lies there is not known, and might be a copy of the replica.
    #[error("the replica or a log directory of the broker is offline")]
    Offline,
    /// The broker has no such replica. One that it gets later is made in the directory.
    #[error("the replica is not on this broker")]
    NoReplica,
    /// `cordoned.log.dirs` names the directory.
    #[error("the log directory is cordoned")]
    Cordoned,
}

/// One request to move a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Move {
    key: ReplicaKey,
    to: DirectoryId,
    /// Tells it from an earlier one to the same place, whose copy may have been removed since.
    number: u64,
}

impl Moves {
    fn future_of(&mut self, wanted: Move) -> Option<&mut FutureReplica> {
        self.wanted
            .get_mut(&wanted.key)
            .filter(|future| future.number == wanted.number)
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

    /// Sets how many bytes a second are copied; `None`: as many as can.
    pub fn set_rate(&self, bytes_per_second: Option<u64>) {
        self.throttle.set(bytes_per_second);
    }

    /// The replicas that are on their way, with what is copied of each.
    pub fn futures(&self) -> BTreeMap<ReplicaKey, FutureReplica> {
        self.moves.lock().wanted.clone()
    }

    /// Ends the thread after the step that it is at. Moves that are not done stay as they are.
    pub fn stop(&self) {
        self.moves.lock().is_over = true;
        self.changed.notify_all();
    }

    /// The replica whose writes wait for its copy just now, and the copy's directory.
    pub(super) fn switching(&self) -> Option<(ReplicaKey, DirectoryId)> {
        self.moves.lock().switching.map(|one| (one.key, one.to))
    }

    /// Has a replica end up there, and nowhere else. `home` says where it is.
    fn want(&self, key: ReplicaKey, to: DirectoryId, home: impl FnOnce() -> Option<DirectoryId>) {
        let mut moves = self.moves.lock();
        if moves.wanted.get(&key).is_some_and(|future| future.to == to) {
            return;
        }
        moves.remove(key);
        // A switch can't be stopped: the replica has to move back.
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

    /// A move is over, unless another one has taken its place.
    fn end(&self, wanted: Move) {
        let mut moves = self.moves.lock();
        if moves.future_of(wanted).is_some() {
            moves.remove(wanted.key);
        }
    }

    fn is_wanted(&self, wanted: Move) -> bool {
        let mut moves = self.moves.lock();
        !moves.is_over && moves.future_of(wanted).is_some()
    }

    /// Returns false if the move is not wanted any more.
    fn begin_switch(&self, wanted: Move) -> bool {
        let mut moves = self.moves.lock();
        moves.switching = moves.future_of(wanted).map(|_| wanted);
        moves.switching.is_some()
    }

    fn end_switch(&self) {
        self.moves.lock().switching = None;
    }

    /// The moves that began or ended, but for those of one replica; each with whether it is wanted now.
    fn take_changed(&self, but: Option<ReplicaKey>) -> Vec<(ReplicaKey, DirectoryId, bool)> {
        let Moves {
            wanted, changed, ..
        } = &mut *self.moves.lock();
        let is_wanted = |key, to| wanted.get(&key).is_some_and(|future| future.to == to);
        let taken = changed.extract_if(.., |(key, _)| Some(*key) != but);
        taken
            .map(|(key, to)| (key, to, is_wanted(key, to)))
            .collect()
    }

    /// Waits for so long, or until something else is wanted.
    fn wait(&self, at_most: Duration) {
        drop(self.changed.wait_timeout(self.moves.lock(), at_most));
    }

    fn is_over(&self) -> bool {
        self.moves.lock().is_over
    }

    /// Waits for something to do. `None`: it is over.
    fn next(&self, has_waiting: bool) -> Option<Vec<Move>> {
        let mut moves = self.moves.lock();
        if has_waiting && !moves.is_over {
            moves = self.changed.wait_timeout(moves, PAUSE);
        }
        while !moves.is_over && moves.wanted.is_empty() && moves.changed.is_empty() {
            moves = self.changed.wait(moves);
        }
        let wanted = moves.wanted.iter();
        let wanted = wanted
            .map(|(key, future)| Move {
                key: *key,
                to: future.to,
                number: future.number,
            })
            .collect();
        (!moves.is_over).then_some(wanted)
    }

    /// Notes how much is copied.
    fn note(&self, wanted: Move, size_bytes: u64, copied_end: Offset) {
        if let Some(future) = self.moves.lock().future_of(wanted) {
            (future.size_bytes, future.copied_end) = (size_bytes, copied_end);
        }
    }
}

impl Replicas {
    /// Has a replica move to another directory of this broker; to the one that it is in ends its move.
    ///
    /// # Errors
    /// [`MoveRefusal`].
    pub fn move_to_directory(&self, key: ReplicaKey, to: DirectoryId) -> Result<(), MoveRefusal> {
        let all = self.homes().all();
        if self.homes().find(to).is_none() {
            return Err(MoveRefusal::NoSuchDirectory);
        }
        if all.iter().any(|dir| dir.failure().is_some()) {
            return Err(MoveRefusal::Offline);
        }
        let replica = self.find(key.topic, key.partition);
        // Naming the directory that a replica is in cancels its move, which a cordon must not prevent.
        let is_there = replica
            .as_ref()
            .is_some_and(|it| it.directory() == Some(to));
        if !is_there && self.cordoned().contains(&to) {
            return Err(MoveRefusal::Cordoned);
        }
        let Some(replica) = replica else {
            self.homes().wish(key, to);
            return Err(MoveRefusal::NoReplica);
        };
        if matches!(**replica.view(), View::Refused(Refusal::Offline)) {
            return Err(MoveRefusal::Offline);
        }
        self.directory_moves().want(key, to, || replica.directory());
        Ok(())
    }

    /// Goes on with what the last stop has cut short. Called once the replicas are known.
    pub fn resume_directory_moves(&self) {
        for dir in self.homes().all() {
            let futures = dir.futures().unwrap_or_else(|error| {
                tracing::warn!(path = %dir.path().display(), %error, "could not look for unfinished moves");
                Vec::new()
            });
            for found in futures {
                if let Some(key) = replica_key(found) {
                    self.directory_moves().want(key, dir.id(), || None);
                }
            }
        }
    }

    /// Starts the thread that copies; it ends after [`DirectoryMoves::stop`]. `has_controller` says whether the controller has
    /// answered lately.
    ///
    /// # Errors
    /// The system has no more threads.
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
