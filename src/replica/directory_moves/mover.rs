//! The thread that copies logs to other directories, and lets each copy take its log's place.
//!
//! The switch goes in this order, so that the directory which the metadata names has the whole log at every moment: the log is
//! closed, the rest is copied, the controller notes the new directory, the old log is removed, the new one is opened.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use ottla_storage::log::PartitionLog;
use ottla_storage::log_dir::{FutureLog, LogDir, MoveError};
use ottla_storage::{DirectoryId, LogView, Offset};

use super::{DirectoryMoves, Move};
use crate::core::judge::Eviction;
use crate::directories::{log_key, wait_for};
use crate::driver::evict;
use crate::replicas::Replicas;
use crate::view::View;
use crate::{OpenFailure, OpenedLog, Replica, ReplicaKey};

/// After a round of copying that was this small or this short, writes may wait for the next one.
const LAST_ROUND_BYTES: u64 = 1 << 20;
const LAST_ROUND_TIME: Duration = Duration::from_millis(50);
/// A log that grows as fast as it is copied lets other moves have their turn after so many rounds.
const ROUNDS_MAX: usize = 4;
/// A long wait is cut into pieces of this length, so that a stop or a deletion is noticed.
const WAIT_MAX: Duration = Duration::from_millis(100);
/// Between two looks at whether the metadata names the new directory; writes wait meanwhile.
const LOOK_EVERY: Duration = Duration::from_millis(2);

/// What became of one turn.
#[derive(Debug)]
enum Course {
    /// The replica is in its new directory, or not on this broker any more.
    Over,
    /// It can't begin just now.
    Waits,
    /// The copy is behind, or the switch has to wait.
    Copying(Box<FutureLog>),
}

pub(super) struct Mover<C> {
    pub(super) replicas: Arc<Replicas>,
    /// Whether the controller has answered lately. Without one, a switch would keep writes waiting.
    pub(super) has_controller: C,
}

impl<C: Fn() -> bool> Mover<C> {
    pub(super) fn run(&self) {
        let mut copies: BTreeMap<ReplicaKey, (u64, Box<FutureLog>)> = BTreeMap::new();
        let mut has_waiting = false;
        while let Some(wanted) = self.moves().next(has_waiting) {
            let mut begun = std::mem::take(&mut copies);
            has_waiting = false;
            self.update_disks(None);
            for wanted in wanted {
                let copy = begun
                    .remove(&wanted.key)
                    .filter(|(number, _)| *number == wanted.number);
                let course = self.take_turn(wanted, copy.map(|(_, copy)| *copy));
                has_waiting |= !matches!(course, Course::Over);
                if let Course::Copying(copy) = course {
                    copies.insert(wanted.key, (wanted.number, copy));
                }
            }
        }
        self.update_disks(None);
    }

    fn moves(&self) -> &DirectoryMoves {
        self.replicas.directory_moves()
    }

    fn dir(&self, id: DirectoryId) -> Option<&Arc<LogDir>> {
        self.replicas.homes().find(id)
    }

    /// Gives each new move its `-future` directory and removes those of moves that are over: the next start goes by them.
    /// That of the replica which is being copied is left for later.
    fn update_disks(&self, copying: Option<ReplicaKey>) {
        for (key, to, is_wanted) in self.moves().take_changed(copying) {
            let (Some(dir), log) = (
                self.dir(to).filter(|dir| dir.failure().is_none()),
                log_key(key),
            ) else {
                continue;
            };
            let replica = self.replicas.find(key.topic, key.partition);
            if let Some(replica) = replica.filter(|_| is_wanted) {
                // What goes wrong here is met again when its turn comes.
                let _ = dir.note_future(log, replica.topic());
            } else if let Err(error) = dir.remove_future(log) {
                tracing::warn!(%log, %error, "could not remove the copy that a cancelled move between directories has left");
            }
        }
    }

    fn take_turn(&self, wanted: Move, copy: Option<FutureLog>) -> Course {
        let (key, log) = (wanted.key, log_key(wanted.key));
        let replica = self.replicas.find(key.topic, key.partition);
        let course = match replica
            .map_or(Ok(Course::Over), |one| self.carry_out(&one, wanted, copy))
        {
            Ok(course) => course,
            Err(MoveError::Stopped) => Course::Waits,
            Err(error @ (MoveError::Offline | MoveError::NoRoom)) => {
                tracing::error!(%log, %error, "the move of a replica to another directory failed, and will not be retried");
                Course::Over
            }
            Err(error) => {
                tracing::warn!(%log, %error, "the move of a replica to another directory failed, and will be retried");
                Course::Waits
            }
        };
        if matches!(course, Course::Over) {
            self.moves().end(wanted);
        }
        course
    }

    fn carry_out(
        &self,
        replica: &Replica,
        wanted: Move,
        mut copy: Option<FutureLog>,
    ) -> Result<Course, MoveError> {
        let from = replica.directory().and_then(|id| self.dir(id));
        let (Some(from), Some(to)) = (from, self.dir(wanted.to)) else {
            return Ok(Course::Waits);
        };
        if !self.moves().is_wanted(wanted) {
            return Err(MoveError::Stopped);
        }
        if from.id() == to.id() {
            return Ok(Course::Over);
        }
        if from.failure().is_some() || to.failure().is_some() {
            return Err(MoveError::Offline);
        }
        if to.log(log_key(wanted.key)).is_some() {
            // An earlier move was cut short and left it there.
            if replica.assigned_directory() == from.id() {
                let eviction = Eviction::Superseded { is_twin: false };
                evict(
                    (to, log_key(wanted.key)),
                    None,
                    eviction,
                    Duration::ZERO,
                    (),
                );
            }
            return Ok(Course::Waits);
        }
        copy.take_if(|copy| !copy.is_from(from));
        if copy.is_none() {
            copy = to.begin_future(from, log_key(wanted.key))?;
        }
        replica.ask_open();
        let Some(mut copy) = copy else {
            // Nothing was ever written to it. With files it moves like any other.
            replica.ask_for_files();
            return Ok(Course::Waits);
        };
        if self.catch_up(replica, wanted, &mut copy)?
            && self.may_switch(replica, from, to)
            && self.moves().begin_switch(wanted)
        {
            let course = match replica.depart() {
                Some(log) => self
                    .switch(replica, log, (from, to), copy)
                    .map(|()| Course::Over),
                None => Ok(Course::Copying(Box::new(copy))),
            };
            self.moves().end_switch();
            self.replicas.homes().doubt(wanted.key);
            return course;
        }
        Ok(Course::Copying(Box::new(copy)))
    }

    /// Copies for a few rounds. Returns whether little is left.
    fn catch_up(
        &self,
        replica: &Replica,
        wanted: Move,
        copy: &mut FutureLog,
    ) -> Result<bool, MoveError> {
        let moves = self.moves();
        for _ in 0..ROUNDS_MAX {
            let Some(view) = log_of(replica) else { break };
            let (began, mut size) = (moves.clock.mono(), copy.size_bytes());
            let copied = copy.catch_up(&view, &mut |bytes, end: Offset| {
                size += bytes;
                moves.note(wanted, size, end);
                self.pace(replica, wanted, bytes)
            })?;
            moves.note(wanted, copy.size_bytes(), view.log_end());
            if copied <= LAST_ROUND_BYTES || moves.clock.mono().since(began) <= LAST_ROUND_TIME {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Waits if these bytes came too fast, and says whether to go on.
    fn pace(&self, replica: &Replica, wanted: Move, bytes: u64) -> bool {
        let moves = self.moves();
        moves.throttle.passed(moves.clock.mono(), bytes);
        while moves.is_wanted(wanted) && self.is_served(replica) {
            self.update_disks(Some(wanted.key));
            let Some(wait) = moves.throttle.closed_for(moves.clock.mono()) else {
                return true;
            };
            moves.wait(wait.min(WAIT_MAX));
        }
        false
    }

    /// Whether nothing is known that would keep writes waiting for long.
    fn may_switch(&self, replica: &Replica, from: &LogDir, to: &LogDir) -> bool {
        self.works(from)
            && self.works(to)
            && replica.assigned_directory() == from.id()
            && (self.has_controller)()
    }

    /// Whether the replica is neither deleted nor offline, and the node does not stop.
    fn is_served(&self, replica: &Replica) -> bool {
        !self.moves().is_over() && !matches!(**replica.view(), View::Refused(_))
    }

    /// Lets the copy take the log's place. Whatever comes of it, the replica hears whether its log is open again.
    fn switch(
        &self,
        replica: &Replica,
        log: PartitionLog,
        (from, to): (&LogDir, &LogDir),
        copy: FutureLog,
    ) -> Result<(), MoveError> {
        let (key, view) = (replica.key(), log.view());
        if let Err(error) = close(from, log).and_then(|()| copy.finish(&view)) {
            replica.opened(self.reopen(replica, from));
            return Err(error);
        }
        replica.change_directory(to.id());
        self.replicas.homes().doubt(key);
        let is_deleted = || {
            let found = self.replicas.find(key.topic, key.partition);
            found.is_none_or(|found| !std::ptr::eq(&raw const *found, replica))
                && !replica.is_kept.load(Ordering::Acquire)
        };
        loop {
            // On either way out both directories keep the log, and at the next start the metadata says which one counts.
            if to.failure().is_some() {
                replica.opened(Err(OpenFailure::Offline));
                return Err(MoveError::Offline);
            }
            // In this order: a replica leaves the map before it refuses requests.
            let is_served = self.is_served(replica);
            if replica.assigned_directory() == to.id() || is_deleted() {
                break;
            }
            if !is_served {
                replica.opened(Err(OpenFailure::Unavailable));
                return Ok(());
            }
            self.moves().wait(LOOK_EVERY);
        }
        let log = log_key(key);
        self.remove_old(from, to, key);
        tracing::info!(%log, from = %from.path().display(), to = %to.path().display(), "a replica has moved to another directory");
        replica.opened(self.reopen(replica, to));
        Ok(())
    }

    /// Removes the log that has moved. A disk that is not well keeps no writes waiting: what stays there, the next start finds.
    fn remove_old(&self, from: &LogDir, to: &LogDir, key: ReplicaKey) {
        let (alive, ended) = mpsc::sync_channel::<()>(0);
        let eviction = Eviction::Moved {
            has_copy: to.log(log_key(key)).is_some(),
        };
        evict((from, log_key(key)), None, eviction, Duration::ZERO, alive);
        while ended.recv_timeout(WAIT_MAX) == Err(RecvTimeoutError::Timeout)
            && self.works(from)
            && !from.is_disk_full()
        {}
    }

    fn works(&self, dir: &LogDir) -> bool {
        dir.failure().is_none() && !self.replicas.homes().hangs(dir.id())
    }

    /// Opens the log as soon as that is possible.
    fn reopen(&self, replica: &Replica, home: &LogDir) -> Result<OpenedLog, OpenFailure> {
        let mut is_scanned = false;
        loop {
            let config = replica.config.load().log.clone();
            let failure = match self.replicas.homes().reopen(home, replica, config.clone()) {
                Err(OpenFailure::Offline) => return Err(OpenFailure::Offline),
                Err(failure) => failure,
                opened => return opened,
            };
            if !self.is_served(replica) {
                return Err(failure);
            }
            // It could not be closed in order. The directory would scan it only when it has room, which further moves may have to make.
            if failure == OpenFailure::Unrecovered && !std::mem::replace(&mut is_scanned, true) {
                let scanned = home.recover(&config);
                scanned.map_err(|_| OpenFailure::Offline)?;
            }
            self.moves().wait(WAIT_MAX);
        }
    }
}

/// The log as readers see it; `None` if it is not open.
fn log_of(replica: &Replica) -> Option<Arc<LogView>> {
    match &**replica.view() {
        View::Led(led) => Some(led.log.clone()),
        View::Followed(followed) => Some(followed.log.clone()),
        View::Closed | View::Refused(_) => None,
    }
}

fn close(dir: &LogDir, log: PartitionLog) -> Result<(), MoveError> {
    match wait_for(|done| dir.close(log, done)) {
        Some(Ok(())) => Ok(()),
        _ if dir.failure().is_some() => Err(MoveError::Offline),
        _ => Err(MoveError::Shortage),
    }
}
