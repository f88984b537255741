//! The replicas of partitions on this broker.
//!
//! Each replica has a state machine that makes its decisions (`core`), and a `driver` that applies
//! those decisions to the log.
//!
//! - All events of a partition go through one queue, which one thread at a time processes
//!   (`combining`).
//! - Readers take no lock. They use the partition's *view*, an immutable state which the driver
//!   publishes after changes.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod combining;
pub mod core;
mod directories;
pub mod directory_moves;
mod driver;
pub mod following;
pub mod grant;
pub mod isr_change;
mod last_fetches;
pub mod mirrored;
pub mod news;
mod order_guard;
pub mod placement;
mod producer_holds;
mod recovery;
pub mod repair;
pub mod replicas;
pub mod request;
mod schedule;
mod settings;
mod stalls;
pub mod stats;
pub mod throttle;
pub mod tiered;
pub mod view;
pub mod worker;

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak, mpsc};
use std::task::{Poll, Waker};
use std::time::Duration;

use arc_swap::ArcSwap;
use ottla_metadata::{BrokerId, ImageVersion, PartitionEpoch, PartitionIndex, TopicId};
use ottla_platform::sync::Mutex;
use ottla_storage::ProducerId;
use ottla_storage::log::PartitionLog;
use ottla_storage::producer_state::ProducerEntry;
use ottla_storage::time::MonoMillis;
use ottla_storage::validate::Policy;
use ottla_storage::{Clock, DirectoryId, LeaderEpoch, LogEvent, Offset};
use ottla_telemetry::traffic::ReplicaTraffic;

use combining::{Combining, Limits};
use core::effect::FollowerFetch;
use core::first_batch::FirstBatchCheck;
use core::judge::WholeLogRemoval;
use core::partition::Partition;
use core::role::AssignedRole;
use directories::Directories;
use driver::{CloseGuard, Driver, Event, WaitGuard};
use following::FromLeader;
use isr_change::IsrAnswer;
use last_fetches::LastFetches;
use replicas::Outbound;
use request::{Refusal, Submission};
use schedule::{PeriodicWorkSchedule, ReplicaDueTimes};
use settings::PartitionConfig;
pub use settings::{policy as batch_policy, replication_settings};
use stats::FollowerEndOffsets;
use view::{PublishedView, View, Watch};
use worker::WorkQueue;

pub use replicas::{PartitionChange, ReplicaMap, Replicas};
pub use schedule::Chore;

/// Identifies a partition by its topic id, independently of the topic's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    /// The topic.
    pub topic: TopicId,
    /// The partition's index within the topic.
    pub partition: PartitionIndex,
}

/// The pause after a failed attempt to open or create a log. Without this pause, waiting requests
/// would retry continuously.
pub const OPEN_PAUSE: Duration = Duration::from_secs(1);

/// Why a log is not open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenFailure {
    /// The log is waiting for its recovery scan. An event will announce the end of that scan.
    Unrecovered,
    /// A temporary failure, such as a full disk or an earlier topic's log at the same path. A retry
    /// may succeed.
    Unavailable,
    /// The log or its directory is offline until the process restarts.
    Offline,
}

/// A newly opened log, with the high watermark that was last saved for it.
#[derive(Debug)]
pub(crate) struct OpenedLog {
    pub(crate) log: PartitionLog,
    pub(crate) high_watermark: Offset,
}

/// One replica of one partition.
#[derive(Debug)]
pub struct Replica {
    key: ReplicaKey,
    topic: Arc<str>,
    traffic: Arc<ReplicaTraffic>,
    follower_ends: FollowerEndOffsets,
    published: Arc<PublishedView>,
    config: ArcSwap<PartitionConfig>,
    first_batches: Arc<Mutex<FirstBatchCheck>>,
    lock: Combining<Event, Driver>,
    /// A reference to this replica, with which it adds itself to the replica worker's queue.
    me: Weak<Replica>,
    work: WorkQueue,
    clock: Arc<dyn Clock>,
    /// Whether this replica is already in the replica worker's queue.
    is_queued_for_worker: AtomicBool,
    is_open_requested: AtomicBool,
    /// Whether expired producers may still be waiting for removal. They are removed in several
    /// steps, and the last step clears this flag.
    is_expiring_producers: AtomicBool,
    /// The earliest time for another attempt to open the log, in monotonic milliseconds.
    no_open_before: AtomicU64,
    /// Until when this replica counts as copying from its leader, in monotonic milliseconds.
    copying_until: AtomicU64,
    is_falling_behind: AtomicBool,
    /// The data directory that the metadata assign to this replica.
    assigned_directory: Mutex<DirectoryId>,
    /// The directory that has the log, or in which the log will be created.
    directory: Mutex<Option<DirectoryId>>,
    damage_state: Mutex<repair::DamageState>,
    /// Whether synced records may be missing at the log's end, because its recovery could not
    /// distinguish damage from an incomplete write.
    is_in_doubt: AtomicBool,
    /// Whether the topic was deleted but is kept for a restore, so that its log must stay on disk.
    is_kept: AtomicBool,
    /// Whether the replica is offline, deleted or shut down. The view of a deposed leader refuses
    /// requests too, but only for a while.
    has_stopped: AtomicBool,
}

impl Replica {
    /// Creates a replica whose log is closed, and which is neither a leader nor a follower yet.
    pub(crate) fn new(
        key: ReplicaKey,
        topic: Arc<str>,
        me: BrokerId,
        config: Arc<PartitionConfig>,
        directories: Arc<Directories>,
        assigned_directory: DirectoryId,
        initial: Arc<View>,
        schedule: Arc<PeriodicWorkSchedule>,
        last_fetches: Arc<LastFetches>,
        outbound: &Outbound,
    ) -> Arc<Self> {
        Arc::new_cyclic(|replica| {
            let published = Arc::new(PublishedView::new(initial));
            let core = Partition::new(me, config.settings);
            let traffic = Arc::new(ReplicaTraffic::new(outbound.counters.traffic.of(&topic)));
            let driver = Driver::new(
                replica.clone(),
                directories,
                published.clone(),
                core,
                config.clone(),
                traffic.clone(),
                ReplicaDueTimes::new(schedule, replica.clone()),
                last_fetches,
                outbound,
            );
            Self {
                key,
                topic,
                traffic,
                follower_ends: FollowerEndOffsets::default(),
                published,
                config: ArcSwap::new(config),
                first_batches: driver.first_batches.clone(),
                lock: Combining::new(Limits::default(), driver),
                me: replica.clone(),
                work: outbound.work.clone(),
                clock: outbound.clock.clone(),
                is_queued_for_worker: AtomicBool::new(false),
                is_open_requested: AtomicBool::new(false),
                is_expiring_producers: AtomicBool::new(false),
                no_open_before: AtomicU64::new(0),
                copying_until: AtomicU64::new(0),
                is_falling_behind: AtomicBool::new(false),
                assigned_directory: Mutex::new(assigned_directory),
                directory: Mutex::default(),
                damage_state: Mutex::default(),
                is_in_doubt: AtomicBool::new(false),
                is_kept: AtomicBool::new(false),
                has_stopped: AtomicBool::new(false),
            }
        })
    }

    /// The topic id and the partition index.
    pub fn key(&self) -> ReplicaKey {
        self.key
    }

    /// The topic's name.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// The replica's counters of records and bytes.
    pub fn traffic(&self) -> &ReplicaTraffic {
        &self.traffic
    }

    /// Returns the latest view of the partition. This is cheap, but the guard should not be held
    /// for long.
    pub fn view(&self) -> arc_swap::Guard<Arc<View>> {
        self.published.load()
    }

    /// Returns the current view of the partition, in a form that the caller may keep.
    pub fn view_owned(&self) -> Arc<View> {
        arc_swap::Guard::into_inner(self.published.load())
    }

    /// Notifies `watcher` of changes to the partition, until the returned guard is dropped. Call
    /// `view` after this call, so that no change is missed.
    pub fn watch(self: &Arc<Self>, watcher: Arc<dyn Watch>) -> Watching {
        let id = self.published.add_watcher(watcher);
        Watching {
            published: self.published.clone(),
            id,
        }
    }

    /// Submits a request and processes the partition's queue. If the queue is full, returns
    /// `Pending` and wakes `waker` when there may be room.
    pub fn poll_submit(&self, submission: &mut Submission, waker: &Waker) -> Poll<()> {
        let size = match &submission.0 {
            Some(Event::Request(request)) => request.size(),
            _ => 0,
        };
        let submitted = self.lock.poll_submit(size, &mut submission.0, waker);
        self.ask_open();
        self.lock.run();
        submitted
    }

    /// Starts opening the log if it is closed. If the attempt fails with a temporary error, the
    /// replica's watchers are not notified. A caller that waits for the log must therefore call
    /// this again periodically.
    pub fn ask_open(&self) {
        if self.is_open_requested.load(Ordering::Acquire)
            || self.clock.mono().as_millis() < self.no_open_before.load(Ordering::Relaxed)
        {
            return;
        }
        if !self.is_open_requested.swap(true, Ordering::AcqRel) {
            self.post_event(Event::Open);
        }
    }

    /// Allows `ask_open` to try again, but not before the given time.
    pub(crate) fn allow_open_retry_at(&self, then: MonoMillis) {
        self.no_open_before
            .store(then.as_millis(), Ordering::Relaxed);
        self.is_open_requested.store(false, Ordering::Release);
    }

    /// Queues a `Resume` event, which makes the driver process the requests that have been waiting
    /// for the log.
    fn queue_resume_event(&self) {
        self.lock.complete(Event::Resume);
    }

    /// The directory that the metadata assign to this replica.
    pub(crate) fn assigned_directory(&self) -> DirectoryId {
        *self.assigned_directory.lock()
    }

    fn set_assigned_directory(&self, directory: DirectoryId) {
        *self.assigned_directory.lock() = directory;
    }

    /// Sets the replica's directory, unless one has already been chosen.
    pub(crate) fn set_directory_if_unset(&self, directory: DirectoryId) {
        self.directory.lock().get_or_insert(directory);
    }

    /// Records that the log has moved to another directory.
    pub(crate) fn set_directory_after_move(&self, directory: DirectoryId) {
        *self.directory.lock() = Some(directory);
    }

    /// The directory that has the log, or in which it will be created. `None` until a directory has
    /// been chosen.
    pub(crate) fn directory(&self) -> Option<DirectoryId> {
        *self.directory.lock()
    }

    /// Asks the driver to create the files of a log that has never been written to.
    pub(crate) fn request_log_creation(&self) {
        self.post_event(Event::CreateLog);
    }

    /// Takes the log from the driver for a move to another directory. Returns `None` if the log is
    /// not available now.
    pub(crate) fn take_log_for_move(&self) -> Option<PartitionLog> {
        let (log, taken) = mpsc::sync_channel(1);
        self.post_event(Event::HandOutLog(log));
        taken.recv().ok()
    }

    /// Passes the result of opening the log to the driver.
    pub(crate) fn post_open_result(&self, result: Result<OpenedLog, OpenFailure>) {
        self.post_event(Event::Opened(Box::new(result)));
    }

    /// Passes the result of reopening the log after a repair to the driver. `is_done` says whether
    /// the repair succeeded.
    pub(crate) fn post_repair_result(&self, result: Result<OpenedLog, OpenFailure>, is_done: bool) {
        self.post_event(Event::Repaired(Box::new(result), is_done));
    }

    /// Gives the replica the role that the metadata assign to it.
    pub(crate) fn assign_role(&self, role: AssignedRole) {
        self.post_event(Event::AssignRole(role));
    }

    /// Reports a follower's fetch offset to this leader. Call it from a data core, because it also
    /// processes queued client requests.
    pub fn follower_fetched(&self, fetch: FollowerFetch) {
        self.follower_ends.record_fetch(&fetch);
        self.lock.complete(Event::FollowerFetch(fetch));
        self.lock.run();
    }

    /// Applies the leader's fetch response to this follower. When this returns, `Replica::view`
    /// shows the result.
    pub fn leader_said(&self, answer: FromLeader) {
        self.lock.complete(Event::FromLeader(Box::new(answer)));
        if self.lock.run_completions_blocking() {
            self.queue_for_worker();
        }
    }

    /// Queues the controller's answer to an ISR proposal for the replica worker.
    pub(crate) fn queue_isr_answer(&self, proposed_at: PartitionEpoch, answer: IsrAnswer) {
        self.post_event_for_worker(Event::IsrAnswered(proposed_at, answer));
    }

    /// Tells a leader that the directories whose leaders give way have changed.
    pub(crate) fn give_way(&self, guard: &WaitGuard) {
        if matches!(**self.view(), View::Led(_)) {
            self.post_event_for_worker(Event::GiveWay(guard.clone()));
        }
    }

    /// Reports that this broker's leadership has ended with `leader_epoch`, although the metadata do
    /// not show that yet. Until a later epoch, the replica then answers as a former leader does.
    /// `None` withdraws the report.
    pub fn set_deposed(&self, leader_epoch: Option<LeaderEpoch>) {
        self.post_event_for_worker(Event::Deposed(leader_epoch));
    }

    /// Tells a leader that the follower is no longer allowed in the ISR, for example because it was
    /// fenced or is shutting down.
    pub(crate) fn report_ineligible_follower(&self, follower: BrokerId, since: ImageVersion) {
        if matches!(**self.view(), View::Led(_)) {
            self.post_event(Event::FollowerGone(follower, since));
        }
    }

    /// Does the periodic work for which [`Replicas::take_due`] has returned this replica.
    pub fn attend(&self, chore: Chore) {
        if chore == Chore::ExpireProducers {
            self.is_expiring_producers.store(true, Ordering::Release);
        }
        self.post_event(Event::Chore(chore));
    }

    /// Whether [`Self::attend`] may have done only part of the work, and should be called again
    /// after a pause.
    pub fn has_more_of(&self, chore: Chore) -> bool {
        chore == Chore::ExpireProducers && self.is_expiring_producers.load(Ordering::Acquire)
    }

    /// Proposes removing lagging followers from the ISR, if this broker leads the partition.
    pub fn check_isr(&self) {
        if matches!(**self.view(), View::Led(_)) {
            self.attend(Chore::CheckIsr);
        }
    }

    /// The validation rules for clients' batches.
    pub fn policy(&self) -> Policy {
        self.config.load().policy
    }

    /// Applies new settings.
    pub(crate) fn configure(&self, config: Arc<PartitionConfig>) {
        self.config.store(config.clone());
        self.post_event(Event::Configure(config));
    }

    /// Passes a notification from the storage crate to the driver.
    pub(crate) fn post_log_event(&self, event: LogEvent) {
        self.post_event(Event::Log(event));
    }

    /// Times out the requests whose deadlines have passed. The calling thread may also process
    /// queued client requests, so call this only from a data core.
    pub fn tick(&self) {
        self.lock.complete(Event::Tick);
        self.lock.run();
    }

    /// Returns the state of the log's producers, or `None` if the log is closed or not ready.
    pub async fn producers(&self) -> Option<Producers> {
        /// How many producers are copied before this task yields to the thread's other tasks.
        const PRODUCERS_PER_YIELD: usize = 4096;
        let (to, states) = tokio::sync::oneshot::channel();
        self.post_event(Event::Producers(to));
        let states = states.await.ok()?;
        let mut producers = Vec::with_capacity(states.len());
        for (id, entry) in states.iter() {
            producers.push((id, entry.clone()));
            if producers.len().is_multiple_of(PRODUCERS_PER_YIELD) {
                tokio::task::yield_now().await;
            }
        }
        Some(producers)
    }

    /// The offsets that await a flush. `None` if the log is not open, or if the replica
    /// acknowledges records without flushing them.
    pub async fn unflushed_offsets(&self) -> Option<Range<Offset>> {
        let (to, offsets) = tokio::sync::oneshot::channel();
        self.post_event_for_worker(Event::Unflushed(to));
        offsets.await.ok().flatten()
    }

    /// Takes the replica offline because its directory has failed.
    pub(crate) fn take_offline(&self) {
        self.post_event(Event::Offline);
    }

    /// Stops the replica permanently. Further requests get `refusal`, and `eviction` determines
    /// what happens to the log.
    pub(crate) fn evict(&self, eviction: WholeLogRemoval, refusal: Refusal) {
        self.post_event(Event::Evict(eviction, refusal));
    }

    /// Starts closing the log for a shutdown. `closing` is dropped when that attempt has ended.
    pub(crate) fn close(&self, closing: CloseGuard) {
        self.post_event(Event::Close(closing));
    }

    /// Queues an event, and processes it if the lock is free. Queued client requests are left to
    /// the replica worker, because the caller may be a thread that must not spend time on appends.
    fn post_event(&self, event: Event) {
        self.lock.complete(event);
        if self.lock.run_completions() {
            self.queue_for_worker();
        }
    }

    /// Queues an event and leaves it to the replica worker. This is for callers on the quorum's
    /// thread, which must not be delayed by the partition's other events.
    fn post_event_for_worker(&self, event: Event) {
        self.lock.complete(event);
        self.queue_for_worker();
    }

    fn queue_for_worker(&self) {
        let was_queued = self.is_queued_for_worker.swap(true, Ordering::AcqRel);
        if let Some(me) = self.me.upgrade().filter(|_| !was_queued)
            && self.work.send(me).is_err()
        {
            // The replica worker should run for as long as any replica exists.
            tracing::error!(
                "the partitions' worker thread has exited unexpectedly: restart the node, and please report this as a bug"
            );
        }
    }

    /// Processes at most `turn_count` turns. If work remains, the replica goes to the back of the
    /// replica worker's queue.
    pub fn work_for(&self, turn_count: usize) {
        // Clear the flag before reading the event queue. From now on, any thread that leaves events
        // unprocessed adds this replica to the worker's queue again.
        self.is_queued_for_worker.store(false, Ordering::Release);
        if self.lock.run_for(turn_count) {
            self.queue_for_worker();
        }
    }
}

/// The producers of a partition, lowest id first.
pub type Producers = Vec<(ProducerId, ProducerEntry)>;

/// A watcher's registration. Dropping it removes the watcher.
#[derive(Debug)]
pub struct Watching {
    published: Arc<PublishedView>,
    id: u64,
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.published.remove_watcher(self.id);
    }
}

#[cfg(test)]
mod tests;
