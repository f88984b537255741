//! Assigns this broker's replicas to data directories, and asks the directories' I/O threads to
//! open, repair and close their logs.
//!
//! A replica's directory is called its *home*. For an existing log, that is the directory whose
//! journal lists it. A new log goes to the directory given in the metadata, or else to the one that
//! `choose_directory` picks. Only a move changes the home afterwards.
//!
//! - A log is created on its first write, and uses no disk space until then. Reading a partition
//!   creates no files.
//! - If a replica may be in a directory that this process cannot use, its log is neither created
//!   nor assumed to be empty. Otherwise an empty log would be mistaken for the real one.
//! - A log is normally opened in the background, and the replica receives the result as an event.
//!   If opening fails, the replica must request it again.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU16, Ordering};
use std::sync::{Arc, MutexGuard, Weak, mpsc};
use std::time::Duration;

use ottla_metadata::feature::Feature;
use ottla_metadata::ids::DIRECTORY_UNASSIGNED;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_platform::sync::Mutex;
use ottla_storage::journal::{LogKey, LogState};
use ottla_storage::log::{LogConfig, PartitionLog};
use ottla_storage::log_dir::{Done, LogDir, LogStatus, Repair, Repaired};
use ottla_storage::{DirectoryId, LeaderEpoch, LogView, OpenError};

use super::core::home::{self, Home, StoredLog};
use super::core::judge::{InvariantViolation, WholeLogRemoval};
use super::driver::evict_log;
use super::placement::InDoubt;
use super::repair::DamagedReplicas;
use super::{OpenFailure, OpenedLog, Replica, ReplicaKey};

/// The data directories of a node.
#[derive(Debug)]
pub(crate) struct Directories {
    dirs: Vec<Arc<LogDir>>,
    pending_reports: Arc<InDoubt>,
    planned: Mutex<UncreatedLogPlacements>,
    /// The directories that `AlterReplicaLogDirs` has requested for replicas that this broker did
    /// not have yet.
    requested: Mutex<BTreeMap<ReplicaKey, DirectoryId>>,
    hanging: Mutex<BTreeSet<DirectoryId>>,
    /// The directories that have stalled lately, but stay online because no other broker could
    /// take their partitions over.
    slow: Mutex<BTreeSet<DirectoryId>>,
    /// The directories whose leaders give way. The flag spares each append the lock.
    giving_way: Mutex<BTreeSet<DirectoryId>>,
    is_any_giving_way: AtomicBool,
    cordoned: Mutex<Vec<DirectoryId>>,
    /// A cache of empty `LogView`s by leader epoch, shared by the partitions that have never been
    /// written to.
    unwritten: Mutex<BTreeMap<Option<LeaderEpoch>, Weak<LogView>>>,
    pub(crate) damaged: DamagedReplicas,
    violations: Mutex<BTreeMap<ReplicaKey, InvariantViolation>>,
    feature_level: AtomicU16,
}

/// The immediate result of a request to open a log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenStatus {
    /// The log does not exist yet, because it has never been written to.
    Unwritten,
    /// The log is being opened. The replica will receive the result as an event.
    UnderWay,
}

/// The directories chosen for logs that have not been created yet. Placement includes these planned
/// logs in a directory's log count.
#[derive(Debug, Default)]
struct UncreatedLogPlacements {
    homes: BTreeMap<ReplicaKey, DirectoryId>,
    counts: BTreeMap<DirectoryId, usize>,
}

impl UncreatedLogPlacements {
    fn insert(&mut self, key: ReplicaKey, home: DirectoryId) {
        self.remove(key);
        self.homes.insert(key, home);
        *self.counts.entry(home).or_default() += 1;
    }

    fn remove(&mut self, key: ReplicaKey) {
        let home = self.homes.remove(&key);
        if let Some(count) = home.and_then(|home| self.counts.get_mut(&home)) {
            *count = count.saturating_sub(1);
        }
    }

    fn count_in_directory(&self, home: DirectoryId) -> usize {
        self.counts.get(&home).copied().unwrap_or_default()
    }
}

/// Converts a replica's key to the storage crate's key for its log.
pub(crate) fn log_key(key: ReplicaKey) -> LogKey {
    LogKey {
        log: key.topic.log_id(),
        partition: key.partition.get().unsigned_abs(),
    }
}

/// Converts the storage crate's key for a log to the key of its replica.
pub(crate) fn replica_key(log: LogKey) -> Option<ReplicaKey> {
    let partition = i32::try_from(log.partition).ok();
    Some(ReplicaKey {
        topic: TopicId::new(log.log.uuid()),
        partition: partition.and_then(PartitionIndex::from_wire)?,
    })
}

/// Sends a request to a directory's I/O thread and waits for the result. Returns `None` if that
/// thread has exited.
pub(crate) fn call_io_thread<T: Send + 'static>(send_request: impl FnOnce(Done<T>)) -> Option<T> {
    let (result, answer) = mpsc::sync_channel(1);
    send_request(Box::new(move |outcome| {
        // The send cannot fail, because the caller is waiting for the result.
        let _ = result.send(outcome);
    }));
    answer.recv().ok()
}

impl Directories {
    pub(crate) fn new(dirs: Vec<Arc<LogDir>>) -> Arc<Self> {
        Arc::new(Self {
            dirs,
            pending_reports: Arc::default(),
            planned: Mutex::default(),
            requested: Mutex::default(),
            hanging: Mutex::default(),
            slow: Mutex::default(),
            giving_way: Mutex::default(),
            is_any_giving_way: AtomicBool::new(false),
            cordoned: Mutex::default(),
            unwritten: Mutex::default(),
            damaged: DamagedReplicas::default(),
            violations: Mutex::default(),
            feature_level: AtomicU16::new(0),
        })
    }

    pub(crate) fn all(&self) -> &[Arc<LogDir>] {
        &self.dirs
    }

    pub(crate) fn set_feature_level(&self, level: u16) {
        let before = self.feature_level.swap(level, Ordering::Relaxed);
        if !Feature::Checkups.exists_at(before) && Feature::Checkups.exists_at(level) {
            self.all().iter().for_each(|dir| dir.store_doubts());
        }
        for dir in self.all() {
            dir.allow_cheap_rolls(Feature::CheapRolls.exists_at(level));
            dir.allow_write_ahead_log(Feature::WriteAheadLog.exists_at(level));
        }
    }

    pub(crate) fn feature_level(&self) -> u16 {
        self.feature_level.load(Ordering::Relaxed)
    }

    /// Whether the feature level is high enough for the metadata to record unclean elections.
    pub(crate) fn are_unclean_elections_recorded(&self) -> bool {
        Feature::Repair.exists_at(self.feature_level())
    }

    /// The replicas that have stopped because their logs break an invariant.
    pub(crate) fn lock_invariant_violations(
        &self,
    ) -> MutexGuard<'_, BTreeMap<ReplicaKey, InvariantViolation>> {
        self.violations.lock()
    }

    pub(crate) fn pending_directory_reports(&self) -> &InDoubt {
        &self.pending_reports
    }

    pub(crate) fn find_by_id(&self, id: DirectoryId) -> Option<&Arc<LogDir>> {
        self.dirs.iter().find(|dir| dir.id() == id)
    }

    /// Whether I/O on a directory hangs. Always false on a broker with only one directory, where a
    /// hang is a failure of the whole broker.
    pub(crate) fn is_io_hanging(&self, id: DirectoryId) -> bool {
        self.dirs.len() > 1 && self.hanging.lock().contains(&id)
    }

    /// Replaces the set of hanging directories. Returns the directories that have started or
    /// stopped hanging.
    pub(crate) fn replace_hanging_dirs(&self, now: BTreeSet<DirectoryId>) -> BTreeSet<DirectoryId> {
        let mut known = self.hanging.lock();
        let changed = known.symmetric_difference(&now).copied().collect();
        *known = now;
        changed
    }

    pub(crate) fn is_slow(&self, id: DirectoryId) -> bool {
        self.slow.lock().contains(&id)
    }

    pub(crate) fn set_slow(&self, slow: BTreeSet<DirectoryId>) {
        *self.slow.lock() = slow;
    }

    /// Whether the leaders in the directory that `home` returns give way.
    pub(crate) fn is_giving_way(&self, home: impl FnOnce() -> Option<DirectoryId>) -> bool {
        self.is_any_giving_way.load(Ordering::Acquire)
            && home().is_some_and(|id| self.giving_way.lock().contains(&id))
    }

    /// Replaces the set of directories whose leaders give way, and returns the previous set.
    pub(crate) fn replace_giving_way(&self, dirs: BTreeSet<DirectoryId>) -> BTreeSet<DirectoryId> {
        let mut known = self.giving_way.lock();
        self.is_any_giving_way
            .store(!dirs.is_empty(), Ordering::Release);
        std::mem::replace(&mut known, dirs)
    }

    pub(crate) fn cordoned(&self) -> Vec<DirectoryId> {
        self.cordoned.lock().clone()
    }

    pub(crate) fn set_cordoned(&self, cordoned: Vec<DirectoryId>) {
        *self.cordoned.lock() = cordoned;
    }

    /// Finds a replica's home, given the directory that the metadata have `assigned`.
    pub(crate) fn find_home(&self, key: LogKey, assigned: DirectoryId) -> Home {
        let directories = self.dirs.iter().map(|dir| {
            let log = dir.log(key).map(|log| StoredLog {
                last_epoch: log.last_epoch,
                log_end: log.log_end,
                is_dirty: log.is_dirty,
            });
            (dir.id(), log)
        });
        home::find(directories, assigned)
    }

    /// Whether the replica's log starts before its active segment. Uses the offsets saved in the
    /// directory's journal, not the log itself.
    pub(crate) fn log_has_inactive_segments(&self, replica: &Replica) -> bool {
        let state = self.journal_state(replica);
        state.is_some_and(|state| state.active_base > state.log_start)
    }

    /// Whether the replica's log end is above its log start. Uses the offsets saved in the
    /// directory's journal, not the log itself.
    pub(crate) fn log_has_records(&self, replica: &Replica) -> bool {
        let state = self.journal_state(replica);
        state.is_some_and(|state| state.log_end > state.log_start)
    }

    fn journal_state(&self, replica: &Replica) -> Option<LogState> {
        let home = replica.directory().and_then(|id| self.find_by_id(id));
        home.and_then(|dir| dir.log(log_key(replica.key())))
    }

    /// Sets the replica's data directory, unless it already has one. The first choice is the
    /// directory that holds its log, and the second is the one `named` in the metadata. If the
    /// metadata name none, this broker tries to choose one. The replica may still have no directory
    /// afterwards.
    pub(crate) fn try_assign_directory(&self, replica: &Replica, named: DirectoryId) {
        if replica.directory().is_some() {
            return;
        }
        let key = replica.key();
        let home = match self.find_home(log_key(key), named) {
            Home::Found(id) => Some(id),
            Home::Assigned(id) => Some(self.place_uncreated_log(key, id)),
            Home::Any => self.choose_directory(key),
            Home::Unknown => None,
        };
        if let Some(home) = home {
            replica.set_directory_if_unset(home);
        }
    }

    /// Gives a working directory to a replica that a move is adding, if a failed one still has the
    /// log of this broker's earlier replica. That log could not be removed, and no longer counts.
    pub(crate) fn avoid_failed_directory(&self, replica: &Replica) {
        let key = replica.key();
        let has_log = |dir: &&Arc<LogDir>| dir.log(log_key(key)).is_some();
        let mut failed = self.dirs.iter().filter(|dir| dir.failure().is_some());
        if replica.directory().is_some() || !failed.any(|dir| has_log(&dir)) {
            return;
        }
        let working = || self.dirs.iter().filter(|dir| dir.failure().is_none());
        let begun = working().find(has_log).map(|dir| dir.id());
        // A copy can wait for space in a full directory, but never for a failed one.
        let any = || Some(self.place_uncreated_log(key, working().next()?.id()));
        if let Some(home) = begun.or_else(|| self.choose_directory(key)).or_else(any) {
            replica.set_directory_if_unset(home);
        }
    }

    /// Whether a recovery has found damage in the replica's log.
    pub(crate) fn has_recovery_found_damage(&self, replica: &Replica) -> bool {
        let home = replica.directory().and_then(|id| self.find_by_id(id));
        home.is_some_and(|home| home.was_salvaged(log_key(replica.key())))
    }

    /// Returns the directory of a replica that is about to be opened, choosing one if necessary.
    fn resolve_directory(
        &self,
        replica: &Replica,
        is_led: bool,
    ) -> Result<&Arc<LogDir>, OpenFailure> {
        self.try_assign_directory(replica, replica.assigned_directory());
        if replica.directory().is_none() {
            // Either the replica's directory is unknown or lost, or the replica is new and no
            // directory can accept it now.
            let failed = self
                .dirs
                .iter()
                .filter(|dir| dir.failure().is_some())
                .count();
            if !home::may_start_empty_log(is_led, failed > 0) {
                let is_new = replica.assigned_directory() == DIRECTORY_UNASSIGNED;
                let may_pass = failed == 0 || (is_new && failed < self.dirs.len());
                return Err(if may_pass {
                    OpenFailure::Unavailable
                } else {
                    OpenFailure::Offline
                });
            }
            let home = self.choose_directory(replica.key());
            replica.set_directory_if_unset(home.ok_or(OpenFailure::Unavailable)?);
        }
        let home = replica.directory().and_then(|id| self.find_by_id(id));
        home.ok_or(OpenFailure::Unavailable)
    }

    /// Chooses a usable directory for a new log. Prefers the directory that `AlterReplicaLogDirs`
    /// requested for the replica, and otherwise takes the directory with the fewest existing and
    /// planned logs. A slow directory is the last choice.
    fn choose_directory(&self, key: ReplicaKey) -> Option<DirectoryId> {
        let wished = self.requested.lock().remove(&key);
        let online = self.dirs.iter().filter(|dir| dir.failure().is_none());
        let mut cordoned = self.cordoned();
        if online.clone().all(|dir| cordoned.contains(&dir.id())) {
            // All online directories are in `cordoned.log.dirs`, so ignore that setting. The
            // controller assigned this replica before it knew of the setting, and the replica has
            // to be stored somewhere.
            cordoned.clear();
        }
        let usable = online.filter(|dir| {
            !cordoned.contains(&dir.id()) && !dir.is_disk_full() && !self.is_io_hanging(dir.id())
        });
        let count =
            |dir: &&Arc<LogDir>| dir.log_count() + self.planned.lock().count_in_directory(dir.id());
        let chosen = usable.clone().find(|dir| Some(dir.id()) == wished);
        let quick = usable.clone().filter(|dir| !self.is_slow(dir.id()));
        let chosen = chosen.or_else(|| quick.min_by_key(count));
        let chosen = chosen.or_else(|| usable.min_by_key(count))?.id();
        Some(self.place_uncreated_log(key, chosen))
    }

    /// Records the preferred directory for a replica that this broker does not have yet.
    pub(crate) fn set_preferred_directory(&self, key: ReplicaKey, directory: DirectoryId) {
        self.requested.lock().insert(key, directory);
    }

    fn place_uncreated_log(&self, key: ReplicaKey, home: DirectoryId) -> DirectoryId {
        if self.dirs.len() > 1 {
            self.planned.lock().insert(key, home);
        }
        home
    }

    /// Forgets a log that was assigned to a directory but will not be created after all. It then no
    /// longer counts towards that directory's number of logs.
    pub(crate) fn forget_uncreated_log(&self, key: ReplicaKey) {
        self.planned.lock().remove(key);
    }

    /// Queues the replica for a check of whether its directory must be reported to the controller.
    pub(crate) fn queue_directory_report(&self, key: ReplicaKey) {
        self.pending_reports.add_replicas([key]);
    }

    /// Returns the view of a log that has never been written to. If `leader_epoch` is given, that
    /// epoch starts at offset 0 in the view. Callers that pass the same epoch share one view.
    pub(crate) fn empty_log_view(&self, leader_epoch: Option<LeaderEpoch>) -> Arc<LogView> {
        let mut shared = self.unwritten.lock();
        if let Some(view) = shared.get(&leader_epoch).and_then(Weak::upgrade) {
            return view;
        }
        let view = Arc::new(LogView::unwritten(leader_epoch));
        shared.retain(|_, view| view.strong_count() > 0);
        shared.insert(leader_epoch, Arc::downgrade(&view));
        view
    }

    /// Starts opening the replica's log, or returns `OpenStatus::Unwritten` if the log has not been
    /// created yet. `is_led` is true if this broker is to lead the partition.
    pub(crate) fn open_log(
        self: &Arc<Self>,
        replica: Arc<Replica>,
        config: Arc<LogConfig>,
        is_led: bool,
    ) -> OpenStatus {
        let Some(dir) = self.directory_for_opening(&replica, is_led) else {
            return OpenStatus::UnderWay;
        };
        if dir.log(log_key(replica.key())).is_none() && dir.failure().is_none() {
            if replica.assigned_directory() != dir.id() {
                self.queue_directory_report(replica.key());
            }
            return OpenStatus::Unwritten;
        }
        self.open_or_create_log_in(&dir, replica, config);
        OpenStatus::UnderWay
    }

    /// Creates and opens the log of a replica that does not have one yet.
    pub(crate) fn create_log(self: &Arc<Self>, replica: Arc<Replica>, config: Arc<LogConfig>) {
        if let Some(dir) = self.directory_for_opening(&replica, true) {
            self.open_or_create_log_in(&dir, replica, config);
        }
    }

    /// Returns the replica's directory. If there is none, reports the failure to the replica and
    /// returns `None`.
    fn directory_for_opening(&self, replica: &Replica, is_led: bool) -> Option<Arc<LogDir>> {
        let home = self.resolve_directory(replica, is_led).cloned();
        home.map_err(|failure| {
            if failure == OpenFailure::Offline {
                tracing::error!(
                    log = %log_key(replica.key()),
                    "a replica is offline, because its log may be in a data directory that has failed: repair or replace \
                     the disk, and restart the broker"
                );
            }
            replica.post_open_result(Err(failure));
        })
        .ok()
    }

    /// Asks `dir` to open the log, and to create it first if it does not exist. The replica
    /// receives the result as an event.
    fn open_or_create_log_in(
        self: &Arc<Self>,
        dir: &Arc<LogDir>,
        replica: Arc<Replica>,
        config: Arc<LogConfig>,
    ) {
        let key = log_key(replica.key());
        let directories = self.clone();
        let topic = replica.topic().clone();
        let home = dir.clone();
        let settings = config.clone();
        let done = move |result: Result<PartitionLog, OpenError>| {
            match result {
                Ok(log) => {
                    replica.post_open_result(Ok(directories.on_opened(&home, &replica, log)));
                }
                // The open failed because the log was waiting for its recovery scan, but that scan
                // has finished in the meantime. No further event would trigger a retry, so retry
                // now.
                Err(OpenError::Unrecovered)
                    if !matches!(home.status(key), LogStatus::Unrecovered) =>
                {
                    directories.open_or_create_log_in(&home, replica, settings);
                }
                Err(error) => {
                    let failure = to_open_failure(&error);
                    // Do not warn of `Unrecovered` or `Busy`. Both only mean that the log cannot be
                    // opened yet, which is normal after a large node has restarted.
                    if !matches!(error, OpenError::Unrecovered | OpenError::Busy(_)) {
                        let error = &error as &dyn std::error::Error;
                        tracing::warn!(log = %key, error, "could not open a log");
                    }
                    replica.post_open_result(Err(failure));
                }
            }
        };
        dir.create(key, &topic, config, Box::new(done));
    }

    fn on_opened(&self, home: &LogDir, replica: &Replica, log: PartitionLog) -> OpenedLog {
        self.planned.lock().remove(replica.key());
        if replica.assigned_directory() != home.id() {
            self.queue_directory_report(replica.key());
        }
        replica
            .is_in_doubt
            .store(home.is_in_doubt(log.key()), Ordering::Relaxed);
        let state = home.log(log.key());
        OpenedLog {
            high_watermark: state.map_or_else(|| log.log_start(), |s| s.high_watermark),
            log,
        }
    }

    /// Reopens a log that was closed for a move between directories, and blocks until that has
    /// finished.
    pub(crate) fn reopen_log(
        &self,
        home: &LogDir,
        replica: &Replica,
        config: Arc<LogConfig>,
    ) -> Result<OpenedLog, OpenFailure> {
        match call_io_thread(|done| home.open(log_key(replica.key()), config, done)) {
            Some(Ok(log)) => Ok(self.on_opened(home, replica, log)),
            Some(Err(error)) => {
                let failure = to_open_failure(&error);
                let log = log_key(replica.key());
                let error = &error as &dyn std::error::Error;
                tracing::warn!(%log, error, "could not open a log during its move to another directory");
                Err(failure)
            }
            None => Err(OpenFailure::Unavailable),
        }
    }

    /// Passes an open log to its directory for a repair. The replica receives an event when the log
    /// is open again.
    pub(crate) fn repair_log(
        self: &Arc<Self>,
        replica: Arc<Replica>,
        log: PartitionLog,
        repair: Repair,
    ) {
        let Some(home) = replica.directory().and_then(|id| self.find_by_id(id)) else {
            return replica.post_repair_result(Err(OpenFailure::Offline), false);
        };
        let directories = self.clone();
        let dir = home.clone();
        let done = move |Repaired { log, is_done }| {
            let opened = log.map(|log| directories.on_opened(&dir, &replica, log)).map_err(|error| {
        let log = log_key(replica.key());
        let error = &error as &dyn std::error::Error;
        tracing::error!(%log, error, "could not open a log after a repair: it is offline");
        OpenFailure::Offline
    });
            replica.post_repair_result(opened, is_done);
        };
        home.repair(log, repair, Box::new(done));
    }

    /// Closes a log that has gone offline, or whose deleted topic can still be restored. The files
    /// stay for now, but a later deletion needs the log to be closed. Does nothing if the whole
    /// directory has failed.
    pub(crate) fn close_kept_log(&self, replica: &Replica, log: PartitionLog) {
        let home = replica.directory().and_then(|id| self.find_by_id(id));
        if home.is_some_and(|dir| dir.failure().is_none()) {
            self.close_log(replica, log, || ());
        }
    }

    /// Asks the log's directory to close the log. Calls `done` afterwards, even if closing has
    /// failed.
    pub(crate) fn close_log(
        &self,
        replica: &Replica,
        log: PartitionLog,
        done: impl FnOnce() + Send + 'static,
    ) {
        let key = replica.key();
        let Some(dir) = replica.directory().and_then(|id| self.find_by_id(id)) else {
            done();
            return;
        };
        dir.close(
            log,
            Box::new(move |result| {
                if let Err(error) = result {
                    tracing::warn!(?key, %error, "could not close a log cleanly");
                }
                done();
            }),
        );
    }

    /// Removes the replica's log from its directory. `eviction` is the reason for the removal.
    /// Depending on that reason, the files are either only renamed, or deleted after `delay`. If
    /// the log is open, the caller must pass it in `log`.
    pub(crate) fn evict_log(
        &self,
        replica: &Replica,
        log: Option<PartitionLog>,
        eviction: WholeLogRemoval,
        delay: Duration,
    ) {
        let key = replica.key();
        self.planned.lock().remove(key);
        let home = replica.directory().and_then(|id| self.find_by_id(id));
        let Some(dir) = home.filter(|dir| log.is_some() || dir.log(log_key(key)).is_some()) else {
            return;
        };
        evict_log(dir, log_key(key), log, eviction, delay, ());
    }
}

fn to_open_failure(error: &OpenError) -> OpenFailure {
    match error {
        OpenError::Unrecovered => OpenFailure::Unrecovered,
        OpenError::AlreadyOpen
        | OpenError::Leaving
        | OpenError::Busy(_)
        | OpenError::DirectoryTaken { .. }
        | OpenError::DiskFull
        | OpenError::OutOfResources { .. } => OpenFailure::Unavailable,
        OpenError::Unknown
        | OpenError::LogOffline { .. }
        | OpenError::NoMetadata
        | OpenError::MissingDirectory { .. }
        | OpenError::WrongTopic { .. }
        | OpenError::DamagedMetadata(_)
        | OpenError::LostSynced { .. }
        | OpenError::Read(_)
        | OpenError::Io { .. }
        | OpenError::Offline(_) => OpenFailure::Offline,
    }
}
