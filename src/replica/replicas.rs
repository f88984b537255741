//! The set of this broker's replicas. Replicas are created, updated and removed in response to
//! metadata changes.
//!
//! Lookups take no lock, and changes are made one at a time. Topics are identified by id, so a
//! topic that is deleted and created again with the same name is a different topic.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak, mpsc};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_config::{StorageConfig, TopicConfig};
use ottla_metadata::MetadataImage;
use ottla_metadata::ids::{DIRECTORY_DAMAGED, DIRECTORY_UNASSIGNED};
use ottla_metadata::{BrokerId, CowMap, ImageVersion, PartitionImage, PartitionIndex, TopicId};
use ottla_platform::sync::Mutex;
use ottla_storage::journal::{LogKey, LogState};
use ottla_storage::log::LogConfig;
use ottla_storage::log_dir::{LogDir, LogStatus};
use ottla_storage::{Clock, DirectoryEvent, DirectoryId, LeaderEpoch, LogEvent, LogEvents};
use ottla_telemetry::counters::Counters;
use tokio::sync::Notify;

use super::core::home::{self, Usability};
use super::core::judge::WholeLogRemoval;
use super::core::role::AssignedRole;
use super::directories::{Directories, log_key, replica_key};
use super::directory_moves::DirectoryMoves;
use super::driver::evict_log;
use super::following::{FetchOrder, FetchOrders};
use super::isr_change::{IsrAnswer, IsrProposal, IsrProposals};
use super::last_fetches::LastFetches;
use super::placement::InDoubt;
use super::request::Refusal;
use super::schedule::{Chore, PeriodicWorkSchedule};
use super::settings::PartitionConfig;
use super::view::View;
use super::worker::WorkQueue;
use super::{Replica, ReplicaKey};

/// A copy-on-write map, in which a change copies only the chunks that it touches. It iterates in
/// key order, which keeps the broker's behavior reproducible.
type ReplicasByKey = CowMap<ReplicaKey, Arc<Replica>>;

/// The replicas by key. This map is created before the data directories, because each directory
/// delivers its logs' events to the map.
#[derive(Debug, Default)]
pub struct ReplicaMap {
    all: ArcSwap<ReplicasByKey>,
    directory_lost: Notify,
    directory_states_changed: Notify,
}

impl ReplicaMap {
    fn find(&self, key: ReplicaKey) -> Option<Arc<Replica>> {
        self.all.load().find(&key).cloned()
    }

    fn all(&self) -> Vec<Arc<Replica>> {
        let all = self.all.load();
        all.iter().map(|(_, replica)| replica.clone()).collect()
    }
}

impl LogEvents for ReplicaMap {
    fn partition(&self, key: LogKey, event: LogEvent) {
        if let Some(replica) = replica_key(key).and_then(|key| self.find(key)) {
            replica.post_log_event(event);
        }
    }

    fn directory(&self, directory: DirectoryId, event: DirectoryEvent) {
        match event {
            DirectoryEvent::Offline => {
                let all = self.all();
                let lost = all.iter().filter(|r| r.directory() == Some(directory));
                // Taking a replica offline also reports that replica to the controller. Reporting
                // only the failed directory is not enough, because the controller may not know yet
                // which directory holds the replica.
                lost.for_each(|replica| replica.take_offline());
                self.directory_lost.notify_one();
            }
            DirectoryEvent::DiskFull | DirectoryEvent::SpaceBack => {
                self.directory_states_changed.notify_one();
            }
        }
    }
}

/// The queues and services that the rest of the node provides to the replicas.
#[derive(Clone, Debug)]
pub struct Outbound {
    /// The queue of ISR changes that leaders propose to the controller.
    pub isr_proposals: IsrProposals,
    /// The queue that tells the fetchers which partitions to start or stop fetching.
    pub fetch_orders: FetchOrders,
    /// The queue of the replica worker, which processes the events that other threads have left
    /// unfinished.
    pub work: WorkQueue,
    /// The only source of time for the replicas.
    pub clock: Arc<dyn Clock>,
    /// The counters of traffic, truncations and repairs.
    pub counters: Arc<Counters>,
}

/// The replicas of this broker.
#[derive(Debug)]
pub struct Replicas {
    me: BrokerId,
    map: Arc<ReplicaMap>,
    /// Serializes changes to the map.
    changing: Mutex<()>,
    directories: Arc<Directories>,
    directory_moves: DirectoryMoves,
    storage: StorageConfig,
    lag_max: Duration,
    outbound: Outbound,
    /// The `View` with which every new replica starts, and which refuses requests with `NotLeader`.
    /// All replicas share this one allocation, to save memory on idle partitions.
    unassigned: Arc<View>,
    /// The settings that were last given to a replica. The next replica usually has equal settings,
    /// and then shares this allocation.
    last_config: Mutex<Weak<PartitionConfig>>,
    pub(crate) schedule: Arc<PeriodicWorkSchedule>,
    last_fetches: Arc<LastFetches>,
}

impl Replicas {
    /// Creates an empty set of replicas. The directories in `dirs` must send their events to `map`.
    pub fn new(
        me: BrokerId,
        map: Arc<ReplicaMap>,
        dirs: Vec<Arc<LogDir>>,
        (storage, lag_max): (StorageConfig, Duration),
        outbound: Outbound,
    ) -> Self {
        Self {
            me,
            map,
            changing: Mutex::new(()),
            directories: Directories::new(dirs),
            directory_moves: DirectoryMoves::new(outbound.clock.clone()),
            storage,
            lag_max,
            outbound,
            unassigned: Arc::new(View::Refused(Refusal::NotLeader)),
            last_config: Mutex::default(),
            schedule: Arc::default(),
            last_fetches: Arc::default(),
        }
    }

    /// Starts the recovery scans of the logs that were not closed cleanly. Each such partition
    /// waits for its own scan, while the other partitions are served.
    ///
    /// # Errors
    /// Fails if a thread cannot be started.
    pub fn recover(&self) -> std::io::Result<()> {
        // The defaults suffice, because a scan uses a topic's settings only for the layout of the
        // indexes.
        let config = Arc::new(LogConfig::default());
        self.directories
            .all()
            .iter()
            .try_for_each(|dir| dir.recover(&config))
    }

    /// The replica of a partition, if this broker has one.
    pub fn find(&self, topic: TopicId, partition: PartitionIndex) -> Option<Arc<Replica>> {
        self.map.find(ReplicaKey { topic, partition })
    }

    /// All replicas as of now, in the order of their keys.
    pub fn all(&self) -> Vec<Arc<Replica>> {
        self.map.all()
    }

    /// The replicas for which a kind of periodic work is due. The caller must call
    /// [`Replica::attend`] on each, or the replica may never be scheduled again.
    #[must_use]
    pub fn take_due(&self, chore: Chore) -> Vec<Arc<Replica>> {
        self.schedule
            .take_due_replicas(chore, self.outbound.clock.wall())
    }

    /// Records the time of a follower's fetch. This keeps the follower caught up in every partition
    /// where it is in the ISR and its last reported offset equals the leader's log end offset.
    pub fn heard_from(&self, follower: BrokerId) {
        self.last_fetches
            .record_fetch(follower, self.outbound.clock.mono());
    }

    /// The replicas' shared counters, such as those for traffic, truncations and repairs.
    pub fn counters(&self) -> &Counters {
        &self.outbound.counters
    }

    /// The data directories.
    pub fn directories(&self) -> &[Arc<LogDir>] {
        self.directories.all()
    }

    /// The directory that has a replica's log, or in which the log will be created.
    pub fn home_of(&self, replica: &Replica) -> Option<&Arc<LogDir>> {
        self.directories.find_by_id(replica.directory()?)
    }

    /// False if the directory has failed or its I/O hangs. Check this before querying the state of
    /// its logs, which can block during a hang.
    pub fn answers(&self, dir: &LogDir) -> bool {
        dir.failure().is_none() && dir.oldest_call_age() < self.storage.stall
    }

    /// Whether the directory has stalled lately, and stays online nevertheless.
    pub fn is_slow(&self, dir: &LogDir) -> bool {
        self.directories.is_slow(dir.id())
    }

    /// Replaces the set of directories for which [`Self::is_slow`] holds.
    pub fn set_slow(&self, slow: BTreeSet<DirectoryId>) {
        self.directories.set_slow(slow);
    }

    /// Whether a partition with several replicas depends on the directory, because this broker's
    /// log is in it or is just being switched to it.
    pub fn has_replicated_partition(&self, dir: &LogDir, image: &MetadataImage) -> bool {
        let switching = self.directory_moves.replica_switching_to_copy();
        let is_replicated = |key: ReplicaKey| {
            let topic = image.topics().by_id(key.topic);
            let partition = topic.and_then(|it| it.partition(key.partition));
            partition.is_some_and(|it| it.replicas.len() > 1)
        };
        self.map.all.load().iter().any(|(_, replica)| {
            let key = replica.key();
            (replica.directory() == Some(dir.id()) || switching == Some((key, dir.id())))
                && is_replicated(key)
        })
    }

    pub(super) fn directory_manager(&self) -> &Arc<Directories> {
        &self.directories
    }

    /// The moves of replicas between this broker's data directories.
    pub fn directory_moves(&self) -> &DirectoryMoves {
        &self.directory_moves
    }

    /// The replicas whose actual directory may differ from the one in the metadata.
    pub fn in_doubt(&self) -> &InDoubt {
        self.directories.pending_directory_reports()
    }

    /// Returns the directory id to report to the controller for a replica: the id of its data
    /// directory, or one of the special ids `DIRECTORY_LOST` and `DIRECTORY_DAMAGED`. Returns
    /// `None` if there is nothing to report.
    pub fn lies_in(&self, key: ReplicaKey) -> Option<DirectoryId> {
        let replica = self.map.find(key)?;
        let home = replica.directory()?;
        let dir = self.directories.find_by_id(home)?;
        let report =
            |usability| home::directory_to_report(home, usability, replica.assigned_directory());
        if dir.failure().is_some() {
            return report(Usability::DirectoryFailed);
        }
        let is_stuck = |(moving, to)| {
            let has_failed = || {
                self.directories
                    .find_by_id(to)
                    .is_some_and(|dir| dir.failure().is_some())
            };
            moving == key && (self.directories.is_io_hanging(to) || has_failed())
        };
        let is_lost = self.directories.is_io_hanging(home)
            || self
                .directory_moves
                .replica_switching_to_copy()
                .is_some_and(is_stuck)
            || matches!(**replica.view(), View::Refused(Refusal::Offline))
            || matches!(dir.status(log_key(key)), LogStatus::Offline(_));
        let damage_state = replica.lock_damage_state();
        let is_damaged = damage_state.has_damage()
            || (!damage_state.is_known && replica.assigned_directory() == DIRECTORY_DAMAGED);
        report(match (is_lost, is_damaged) {
            (true, _) => Usability::Lost,
            (false, true) => Usability::Damaged,
            (false, false) => Usability::Usable,
        })
    }

    /// Replaces the set of directories whose I/O hangs. Returns the directories that have started
    /// or stopped hanging.
    pub fn set_hanging(&self, hanging: BTreeSet<DirectoryId>) -> BTreeSet<DirectoryId> {
        let changed = self.directories.replace_hanging_dirs(hanging);
        if !changed.is_empty() {
            let all = self.all();
            let is_there = |replica: &&Arc<Replica>| {
                let home = replica.directory();
                home.is_some_and(|home| changed.contains(&home))
            };
            let concerned = all.iter().filter(is_there);
            let switching = self
                .directory_moves
                .replica_switching_to_copy()
                .map(|(key, _)| key);
            self.in_doubt()
                .add_replicas(concerned.map(|replica| replica.key()).chain(switching));
        }
        changed
    }

    /// Makes the leaders in `dirs` give way, and no others: they answer `acks=1` only for records
    /// that their in-sync followers have. The result completes once those followers also have what
    /// was acknowledged before.
    pub fn give_way(&self, dirs: &BTreeSet<DirectoryId>) -> impl Future<Output = ()> + use<> {
        let before = self.directories.replace_giving_way(dirs.clone());
        let is_concerned = |home| dirs.contains(&home) || before.contains(&home);
        let (guard, mut guards) = tokio::sync::mpsc::channel(1);
        for replica in self.all() {
            if replica.directory().is_some_and(is_concerned) {
                replica.give_way(&guard);
            }
        }
        async move {
            guards.recv().await;
        }
    }

    /// Waits until a directory fails. Returns at once if a directory has failed since the previous
    /// call. Used by the task that reports failures to the controller.
    pub async fn directory_lost(&self) {
        self.map.directory_lost.notified().await;
    }

    /// The directories in `cordoned.log.dirs`, which should get no new replicas.
    pub fn cordoned(&self) -> Vec<DirectoryId> {
        self.directories.cordoned()
    }

    /// Replaces the set of directories that should get no new replicas.
    pub fn set_cordoned(&self, cordoned: Vec<DirectoryId>) {
        self.directories.set_cordoned(cordoned);
        self.map.directory_states_changed.notify_one();
    }

    /// Waits until a disk fills up, a disk has space again, or the list of cordoned directories is
    /// set. Returns at once if one of these has happened since the previous call.
    pub async fn directory_states_changed(&self) {
        self.map.directory_states_changed.notified().await;
    }

    /// Converts a replica's key to the storage crate's key for its log.
    pub fn log_key(key: ReplicaKey) -> LogKey {
        log_key(key)
    }

    /// Sets the cluster's feature level. Among other things, it determines whether followers refuse
    /// to truncate committed records.
    pub fn set_feature_level(&self, level: u16) {
        self.directories.set_feature_level(level);
    }

    /// Creates the new replicas, and passes each changed partition's metadata to its replica. Tiered
    /// replicas also get the state of their remote logs from `image`.
    pub fn apply(&self, changes: Vec<PartitionChange<'_>>, image: &MetadataImage) {
        let new: Vec<_> = {
            let map = self.map.all.load();
            changes
                .iter()
                .filter(|c| map.find(&c.key).is_none())
                .map(|c| self.new_replica(c))
                .collect()
        };
        if !new.is_empty() {
            self.update_replica_map(|map| {
                for replica in new {
                    map.insert(replica.key(), replica);
                }
            });
        }
        for change in changes {
            if let Some(replica) = self.map.find(change.key) {
                if change.config.tiering.is_some() {
                    replica.learn_of_tier(image);
                }
                self.apply_partition_metadata(replica, change.partition);
            }
        }
    }

    /// Makes the replica a leader or a follower as the metadata say, and tells the fetchers to
    /// start or stop fetching the partition.
    fn apply_partition_metadata(&self, replica: Arc<Replica>, partition: &PartitionImage) {
        let key = replica.key();
        let assigned = directory_of(partition, self.me);
        replica.set_assigned_directory(assigned);
        if !partition.is_settled(self.me) && !partition.isr.contains(&self.me) {
            self.directories.avoid_failed_directory(&replica);
        }
        let named = partition.home_of(self.me).unwrap_or(assigned);
        self.directories.try_assign_directory(&replica, named);
        if self.lies_in(key).is_some_and(|found| found != assigned) {
            self.directories.queue_directory_report(key);
        }
        if assigned == DIRECTORY_DAMAGED || self.directories.has_recovery_found_damage(&replica) {
            // Open the possibly damaged log now, because only an open log can be repaired or
            // reported as intact.
            replica.ask_open();
        }
        if replica.directory().is_none()
            && home::opens_for_election(partition, self.me)
            && self.directories.are_unclean_elections_recorded()
        {
            replica.ask_open();
        }
        if partition.isr.contains(&self.me)
            && let Some(home) = self.home_of(&replica)
        {
            home.end_doubt(log_key(key));
            replica
                .is_in_doubt
                .store(home.is_in_doubt(log_key(key)), Ordering::Relaxed);
        }
        replica.assign_role(AssignedRole::of(partition, self.me));
        self.send_to_fetchers(match partition.leader.filter(|id| *id != self.me) {
            Some(leader) => FetchOrder::Follow {
                replica,
                leader,
                leader_epoch: partition.leader_epoch,
                is_in_sync: partition.isr.contains(&self.me),
            },
            None => FetchOrder::Stop(key),
        });
    }

    fn send_to_fetchers(&self, order: FetchOrder) {
        // The send fails only during a shutdown, when the fetchers have exited.
        let _ = self.outbound.fetch_orders.send(order);
    }

    /// Passes the controller's answer to the replica that proposed the ISR change.
    pub fn isr_answered(&self, proposal: &IsrProposal, answer: IsrAnswer) {
        if let Some(replica) = self.map.find(proposal.key) {
            replica.queue_isr_answer(proposal.partition_epoch, answer);
        }
    }

    /// Tells this broker's leader replicas that `brokers` are fenced or shutting down, as of the
    /// metadata version `since`.
    pub fn brokers_gone(&self, brokers: &[BrokerId], since: ImageVersion) {
        for replica in self.all() {
            for id in brokers {
                replica.report_ineligible_follower(*id, since);
            }
        }
    }

    /// Tells one partition's leader that a follower's replica is offline or barred from the ISR, as
    /// of the metadata version `since`.
    pub fn replica_gone(&self, key: ReplicaKey, follower: BrokerId, since: ImageVersion) {
        if let Some(replica) = self.map.find(key) {
            replica.report_ineligible_follower(follower, since);
        }
    }

    /// Removes replicas and their logs. Further requests get `refusal`, which says whether the
    /// topic was deleted or the partition has moved.
    ///
    /// For a partition that has moved, `missed_election` returns the epoch of an outsider election
    /// since which the replica has not been in sync.
    pub fn delete(
        &self,
        keys: &[ReplicaKey],
        refusal: Refusal,
        missed_election: impl Fn(ReplicaKey) -> Option<LeaderEpoch>,
    ) {
        let mut gone = Vec::new();
        self.update_replica_map(|map| gone.extend(keys.iter().filter_map(|key| map.remove(key))));
        for replica in &gone {
            let eviction = match refusal {
                Refusal::Gone => WholeLogRemoval::TopicDeleted { is_kept: false },
                _ => WholeLogRemoval::Reassigned {
                    outsider_epoch: missed_election(replica.key()),
                },
            };
            self.send_to_fetchers(FetchOrder::Stop(replica.key()));
            replica.evict(eviction, refusal);
        }
    }

    /// Removes the replicas of deleted topics that are kept for a restore. Their logs are closed,
    /// but not deleted.
    pub fn keep(&self, keys: &[ReplicaKey]) {
        let kept: Vec<_> = keys.iter().filter_map(|key| self.map.find(*key)).collect();
        for replica in &kept {
            replica.is_kept.store(true, Ordering::Release);
        }
        self.update_replica_map(|map| {
            for key in keys {
                map.remove(key);
            }
        });
        for replica in &kept {
            self.send_to_fetchers(FetchOrder::Stop(replica.key()));
            replica.evict(
                WholeLogRemoval::TopicDeleted { is_kept: true },
                Refusal::Gone,
            );
            self.directories.forget_uncreated_log(replica.key());
        }
    }

    /// Removes a partition's log from every directory, once its deleted topic is no longer kept for
    /// a restore.
    pub fn purge(&self, key: ReplicaKey) {
        for dir in self.directories.all() {
            evict_log(
                dir,
                log_key(key),
                None,
                WholeLogRemoval::Purged,
                Duration::ZERO,
                (),
            );
        }
    }

    /// Deletes the stray logs of the topics for which `is_gone` returns true. A stray log is one
    /// that this broker no longer uses but has kept on disk, in a `-stray` directory.
    pub fn purge_strays(&self, is_gone: impl Fn(TopicId) -> bool) {
        for dir in self.directories.all() {
            for (key, _) in dir.strays() {
                if is_gone(TopicId::new(key.log.uuid())) {
                    evict_log(dir, key, None, WholeLogRemoval::Purged, Duration::ZERO, ());
                }
            }
        }
    }

    /// Removes the logs that do not belong in their directory, by deleting them or renaming them to
    /// `-stray`. Call this before any log is opened. It removes:
    ///
    /// - logs of purged (permanently deleted) topics;
    /// - logs that `image` does not assign to this broker;
    /// - extra copies of logs that `image` assigns to another directory.
    pub fn evict_strays(&self, image: &MetadataImage) {
        self.purge_strays(|topic| image.is_purged(topic));
        for dir in self.directories.all() {
            for (key, state) in dir.logs() {
                if let Some(eviction) = self.reason_to_remove_log(image, dir, key, &state) {
                    evict_log(dir, key, None, eviction, Duration::ZERO, ());
                }
            }
        }
    }

    /// The reason why a log does not belong in `dir`, if there is one.
    fn reason_to_remove_log(
        &self,
        image: &MetadataImage,
        dir: &LogDir,
        key: LogKey,
        state: &LogState,
    ) -> Option<WholeLogRemoval> {
        if image.is_purged(TopicId::new(key.log.uuid())) {
            return Some(WholeLogRemoval::Purged);
        }
        let known = replica_key(key)
            .and_then(|it| image.existing_or_kept(it.topic)?.partition(it.partition));
        let outsider_epoch = known.and_then(|it| it.outsider_epoch);
        let Some(named) = known.and_then(|it| it.directory_of(self.me)) else {
            return Some(WholeLogRemoval::Stray { outsider_epoch });
        };
        let home = self.directories.find_home(key, named);
        let other = self.directories.find_by_id(named);
        let other = other.filter(|_| home::is_superseded(dir.id(), home, named))?;
        let is_twin = other.log(key)? == *state && !state.is_dirty;
        Some(WholeLogRemoval::Superseded {
            is_twin,
            outsider_epoch,
        })
    }

    /// The replicas that have stopped because their logs break an invariant, each with a sentence
    /// that describes the breach.
    pub fn broken_invariants(&self) -> Vec<(Arc<Replica>, String)> {
        let violations = self.directories.lock_invariant_violations();
        let all = violations.iter();
        all.filter_map(|(key, violation)| Some((self.map.find(*key)?, violation.to_string())))
            .collect()
    }

    /// Applies new topic settings to a replica.
    pub fn configure(&self, key: ReplicaKey, config: &TopicConfig) {
        if let Some(replica) = self.map.find(key) {
            replica.configure(self.partition_config(config, key));
        }
    }

    /// Closes the open logs, waits until each has closed or failed to close, and removes all
    /// replicas from the map.
    pub fn close(&self) {
        // Nothing is ever sent on this channel, so `recv` returns when the last sender has been
        // dropped.
        let _ = self.begin_to_close().recv();
        self.forget();
    }

    /// Starts closing the open logs. The returned receiver carries no messages. It disconnects once
    /// every log has closed or failed to close.
    pub fn begin_to_close(&self) -> mpsc::Receiver<()> {
        let (closing, closed) = mpsc::sync_channel::<()>(0);
        for replica in self.all() {
            replica.close(closing.clone());
        }
        closed
    }

    /// Removes all replicas from the map, which breaks a reference cycle: directories -> map ->
    /// replicas -> directories.
    pub fn forget(&self) {
        self.update_replica_map(|map| *map = ReplicasByKey::default());
    }

    fn new_replica(&self, change: &PartitionChange<'_>) -> Arc<Replica> {
        Replica::new(
            change.key,
            change.topic.clone(),
            self.me,
            self.partition_config(change.config, change.key),
            self.directories.clone(),
            directory_of(change.partition, self.me),
            self.unassigned.clone(),
            self.schedule.clone(),
            self.last_fetches.clone(),
            &self.outbound,
        )
    }

    fn partition_config(&self, topic: &TopicConfig, key: ReplicaKey) -> Arc<PartitionConfig> {
        let config = PartitionConfig::new(
            topic,
            &self.storage,
            self.lag_max,
            segment_roll_jitter_seed(key),
        );
        let mut last = self.last_config.lock();
        let same = last.upgrade().filter(|last| **last == config);
        let config = same.unwrap_or_else(|| Arc::new(config));
        *last = Arc::downgrade(&config);
        config
    }

    fn update_replica_map(&self, change: impl FnOnce(&mut ReplicasByKey)) {
        let _one = self.changing.lock();
        let mut map = ReplicasByKey::clone(&self.map.all.load());
        change(&mut map);
        self.map.all.store(Arc::new(map));
    }
}

/// A new or changed partition of which this broker has a replica.
#[derive(Clone, Copy, Debug)]
pub struct PartitionChange<'a> {
    /// The partition.
    pub key: ReplicaKey,
    /// The topic's name.
    pub topic: &'a Arc<str>,
    /// The partition's replicas, leader and epochs in the new metadata.
    pub partition: &'a PartitionImage,
    /// The topic's settings.
    pub config: &'a TopicConfig,
}

fn directory_of(partition: &PartitionImage, broker: BrokerId) -> DirectoryId {
    let named = partition.directory_of(broker);
    named.unwrap_or(DIRECTORY_UNASSIGNED)
}

/// Returns the seed for a log's segment jitter. It is stable across restarts, and differs between
/// the partitions of a topic.
fn segment_roll_jitter_seed(key: ReplicaKey) -> u64 {
    let [.., a, b, c, d] = key.topic.to_bytes();
    let topic = u64::from(u32::from_be_bytes([a, b, c, d]));
    topic
        .wrapping_mul(0x9e37_79b9)
        .wrapping_add(u64::from(key.partition.get().unsigned_abs()))
}
