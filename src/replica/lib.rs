//! One partition on this broker: its decisions (`core`), and the glue that carries them out.
//!
//! - Every event of a partition goes through its one queue, and one writer at a time works it off
//!   (`combining`, `driver`).
//! - Readers look at the published view and take no lock.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod agenda;
pub mod combining;
pub(crate) mod core;
mod directories;
pub mod directory_moves;
mod driver;
pub mod following;
pub mod isr_change;
mod last_fetches;
pub mod mirrored;
pub mod news;
pub mod placement;
mod producer_holds;
pub mod repair;
pub mod replicas;
pub mod request;
mod settings;
pub mod stats;
pub mod throttle;
pub mod tiered;
pub mod view;
pub mod worker;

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
use ottla_storage::{Clock, DirectoryId, LogEvent, Offset};
use ottla_telemetry::traffic::ReplicaTraffic;

use agenda::{Agenda, Entries};
use combining::{Combining, Limits};
use core::effect::FollowerFetch;
use core::judge::Eviction;
use core::partition::Partition;
use directories::Directories;
use driver::{Closing, Driver, Event, Part};
use following::FromLeader;
use isr_change::IsrAnswer;
use last_fetches::LastFetches;
use replicas::Outbound;
use request::{Refusal, Submission};
use settings::PartitionConfig;
pub use settings::policy as batch_policy;
use stats::FollowerEnds;
use view::{Published, View, Watch};
use worker::WorkQueue;

pub use agenda::Chore;
pub use replicas::{PartitionChange, ReplicaMap, Replicas};

/// Names a partition whatever its topic is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReplicaKey {
    /// The topic.
    pub topic: TopicId,
    /// Which of its partitions.
    pub partition: PartitionIndex,
}

/// Between two tries to open a log. Requests that wait for it ask again at once.
pub const OPEN_PAUSE: Duration = Duration::from_secs(1);

/// Why a log is not open.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OpenFailure {
    /// It waits for its scan; an event tells of its end.
    Unrecovered,
    /// Not now (a full disk, an earlier topic's log in its place); another try may succeed.
    Unavailable,
    /// The log or its directory is lost until the process restarts.
    Offline,
}

/// A log that was opened, and what its journal knows of the high watermark.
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
    follower_ends: FollowerEnds,
    published: Arc<Published>,
    config: ArcSwap<PartitionConfig>,
    lock: Combining<Event, Driver>,
    /// This replica itself, to be handed to the thread that goes on with its work.
    me: Weak<Replica>,
    work: WorkQueue,
    clock: Arc<dyn Clock>,
    /// Whether it stands in the line already.
    is_handed_over: AtomicBool,
    is_open_asked: AtomicBool,
    /// Whether an expiry of producers was asked for and is not known to be finished.
    is_expiring: AtomicBool,
    /// The moment, in monotonic milliseconds, before which nobody asks.
    no_open_before: AtomicU64,
    /// The directory that the metadata name.
    assigned_directory: Mutex<DirectoryId>,
    /// Where the log is, or will be made.
    directory: Mutex<Option<DirectoryId>>,
    trouble: Mutex<repair::Trouble>,
    /// Whether the recovery of its log could not tell damage from a torn tail.
    is_in_doubt: AtomicBool,
    /// Whether its topic was deleted and is kept, so that no copy of its log may be removed.
    is_kept: AtomicBool,
}

impl Replica {
    /// A replica whose log is not open; it refuses everything until it is told who leads.
    pub(crate) fn new(
        (key, topic, me): (ReplicaKey, Arc<str>, BrokerId),
        config: Arc<PartitionConfig>,
        (directories, assigned_directory): (Arc<Directories>, DirectoryId),
        initial: Arc<View>,
        (agenda, last_fetches): (Arc<Agenda>, Arc<LastFetches>),
        outbound: &Outbound,
    ) -> Arc<Self> {
        Arc::new_cyclic(|replica| {
            let published = Arc::new(Published::new(initial));
            let core = Partition::new(me, config.settings);
            let traffic = Arc::new(ReplicaTraffic::new(outbound.counters.traffic.of(&topic)));
            let driver = Driver::new(
                replica.clone(),
                directories,
                published.clone(),
                core,
                config.clone(),
                traffic.clone(),
                (Entries::new(agenda, replica.clone()), last_fetches),
                outbound,
            );
            Self {
                key,
                topic,
                traffic,
                follower_ends: FollowerEnds::default(),
                published,
                config: ArcSwap::new(config),
                lock: Combining::new(Limits::default(), driver),
                me: replica.clone(),
                work: outbound.work.clone(),
                clock: outbound.clock.clone(),
                is_handed_over: AtomicBool::new(false),
                is_open_asked: AtomicBool::new(false),
                is_expiring: AtomicBool::new(false),
                no_open_before: AtomicU64::new(0),
                assigned_directory: Mutex::new(assigned_directory),
                directory: Mutex::default(),
                trouble: Mutex::default(),
                is_in_doubt: AtomicBool::new(false),
                is_kept: AtomicBool::new(false),
            }
        })
    }

    /// Which partition this is.
    pub fn key(&self) -> ReplicaKey {
        self.key
    }

    /// The topic's name.
    pub fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// The counters of its records and bytes.
    pub fn traffic(&self) -> &ReplicaTraffic {
        &self.traffic
    }

    /// The partition as it is now. Cheap; do not hold it for long.
    pub fn view(&self) -> arc_swap::Guard<Arc<View>> {
        self.published.load()
    }

    /// The partition as it is now, to be kept.
    pub fn view_owned(&self) -> Arc<View> {
        arc_swap::Guard::into_inner(self.published.load())
    }

    /// Watches the partition until the registration is dropped. Look at the view afterwards.
    pub fn watch(self: &Arc<Self>, watcher: Arc<dyn Watch>) -> Watching {
        let id = self.published.watch(watcher);
        Watching {
            published: self.published.clone(),
            id,
        }
    }

    /// Submits a request and works the queue off; pending if there is no room, and then `waker` is
    /// woken when there may be.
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

    /// Has the log opened, if it is not. The view changes when it is, and does not when that fails: a caller that waits asks
    /// again from time to time.
    pub fn ask_open(&self) {
        if self.is_open_asked.load(Ordering::Acquire)
            || self.clock.mono().as_millis() < self.no_open_before.load(Ordering::Relaxed)
        {
            return;
        }
        if !self.is_open_asked.swap(true, Ordering::AcqRel) {
            self.post(Event::Open);
        }
    }

    /// The next request from `then` on asks again.
    pub(crate) fn may_ask_open_again(&self, then: MonoMillis) {
        self.no_open_before
            .store(then.as_millis(), Ordering::Relaxed);
        self.is_open_asked.store(false, Ordering::Release);
    }

    /// Has the waiting requests carried out in the next turn, by the thread that holds the lock then.
    fn resume_later(&self) {
        self.lock.complete(Event::Resume);
    }

    /// Where the metadata say that the log is, or shall be made.
    pub fn assigned_directory(&self) -> DirectoryId {
        *self.assigned_directory.lock()
    }

    fn assign_directory(&self, directory: DirectoryId) {
        *self.assigned_directory.lock() = directory;
    }

    /// Chooses where the log will be made, unless somebody has.
    pub(crate) fn set_directory(&self, directory: DirectoryId) {
        self.directory.lock().get_or_insert(directory);
    }

    /// The log is in another directory than before.
    pub(crate) fn change_directory(&self, directory: DirectoryId) {
        *self.directory.lock() = Some(directory);
    }

    /// Where its log is, or will be made; `None` as long as that is open.
    pub fn directory(&self) -> Option<DirectoryId> {
        *self.directory.lock()
    }

    /// Has the files of a log made that was never written.
    pub(crate) fn ask_for_files(&self) {
        self.post(Event::Make);
    }

    /// Takes the log, which is to move to another directory. `None`: there is none to be had now.
    pub(crate) fn depart(&self) -> Option<PartitionLog> {
        let (log, taken) = mpsc::sync_channel(1);
        self.post(Event::Depart(log));
        taken.recv().ok()
    }

    /// The log was opened, or could not be.
    pub(crate) fn opened(&self, result: Result<OpenedLog, OpenFailure>) {
        self.post(Event::Opened(Box::new(result)));
    }

    /// The log is open again after a repair, or could not be opened.
    pub(crate) fn repaired(&self, result: Result<OpenedLog, OpenFailure>, is_done: bool) {
        self.post(Event::Repaired(Box::new(result), is_done));
    }

    /// The metadata says which part this broker plays.
    pub(crate) fn play(&self, part: Part) {
        self.post(Event::Play(part));
    }

    /// A follower has asked this leader for records, in a way that shows how far it is. For the cores.
    pub fn follower_fetched(&self, fetch: FollowerFetch) {
        self.follower_ends.note(&fetch);
        self.lock.complete(Event::FollowerFetch(fetch));
        self.lock.run();
    }

    /// The leader has answered a fetch for this follower. The view shows the outcome when this returns.
    pub fn leader_said(&self, answer: FromLeader) {
        self.lock.complete(Event::FromLeader(Box::new(answer)));
        if self.lock.finish_completions() {
            self.hand_over();
        }
    }

    /// The controller has answered. The quorum's thread says so, and has no time for the consequences.
    pub(crate) fn isr_answered(&self, proposed_at: PartitionEpoch, answer: IsrAnswer) {
        self.lock.complete(Event::IsrAnswered(proposed_at, answer));
        self.hand_over();
    }

    /// The metadata lets this follower be in sync no more: it was fenced, or stops.
    pub(crate) fn follower_gone(&self, follower: BrokerId, since: ImageVersion) {
        if matches!(**self.view(), View::Led(_)) {
            self.post(Event::FollowerGone(follower, since));
        }
    }

    /// Does the periodic work for which [`Replicas::take_due`] has returned this replica.
    pub fn attend(&self, chore: Chore) {
        if chore == Chore::ExpireProducers {
            self.is_expiring.store(true, Ordering::Release);
        }
        self.post(Event::Chore(chore));
    }

    /// Whether [`Self::attend`] may have done only a slice of the chore, and should be called again after a pause.
    pub fn has_more_of(&self, chore: Chore) -> bool {
        chore == Chore::ExpireProducers && self.is_expiring.load(Ordering::Acquire)
    }

    /// Looks for followers that lag, if this broker leads the partition.
    pub fn check_isr(&self) {
        if matches!(**self.view(), View::Led(_)) {
            self.attend(Chore::CheckIsr);
        }
    }

    /// What is asked of clients' batches.
    pub fn policy(&self) -> Policy {
        self.config.load().policy
    }

    /// Settings changed.
    pub(crate) fn configure(&self, config: Arc<PartitionConfig>) {
        self.config.store(config.clone());
        self.post(Event::Configure(config));
    }

    /// The log's I/O came further.
    pub(crate) fn log_event(&self, event: LogEvent) {
        self.post(Event::Log(event));
    }

    /// A deadline of a request has passed. For the cores.
    pub fn tick(&self) {
        self.lock.complete(Event::Tick);
        self.lock.run();
    }

    /// It is time for retention, also of a log that is not open, or that nobody leads.
    pub fn retain(&self) {
        let is_over = matches!(
            **self.view(),
            View::Refused(Refusal::Offline | Refusal::Gone)
        );
        if !is_over {
            self.attend(Chore::Retain);
        }
    }

    /// It is time to forget producers that are gone. A log that is not open remembers none.
    pub fn expire_producers(&self) {
        if matches!(**self.view(), View::Led(_) | View::Followed(_)) {
            self.attend(Chore::ExpireProducers);
        }
    }

    /// What the log knows of its producers; `None` if it is not open.
    pub async fn producers(&self) -> Option<Producers> {
        /// How many producers are copied before the thread's other tasks get a turn.
        const SLICE_COUNT: usize = 4096;
        let (to, states) = tokio::sync::oneshot::channel();
        self.post(Event::Producers(to));
        let states = states.await.ok()?;
        let mut producers = Vec::with_capacity(states.len());
        for (id, entry) in states.iter() {
            producers.push((id, entry.clone()));
            if producers.len().is_multiple_of(SLICE_COUNT) {
                tokio::task::yield_now().await;
            }
        }
        Some(producers)
    }

    /// The directory is lost.
    pub(crate) fn offline(&self) {
        self.post(Event::Offline);
    }

    /// The partition is not this broker's any more, and further requests get `refusal`.
    pub(crate) fn evict(&self, eviction: Eviction, refusal: Refusal) {
        self.post(Event::Evict(eviction, refusal));
    }

    /// The node stops: the log is closed in order, and then `closing` is dropped.
    pub(crate) fn close(&self, closing: Closing) {
        self.post(Event::Close(closing));
    }

    /// Tells of an event, and leaves the requests that wait to others: this thread is none of the cores'.
    fn post(&self, event: Event) {
        self.lock.complete(event);
        if self.lock.run_completions() {
            self.hand_over();
        }
    }

    fn hand_over(&self) {
        let is_in_line = self.is_handed_over.swap(true, Ordering::AcqRel);
        if let Some(me) = self.me.upgrade().filter(|_| !is_in_line)
            && self.work.send(me).is_err()
        {
            // It does not end before the replicas do.
            tracing::error!(
                "the partitions' worker thread has exited unexpectedly: restart the node, and please report this as a bug"
            );
        }
    }

    /// Works for a few turns, and stands in line again for the rest.
    pub fn work_for(&self, turn_count: usize) {
        // Before the first look: who finds work left after this hands it over again.
        self.is_handed_over.store(false, Ordering::Release);
        if self.lock.run_for(turn_count) {
            self.hand_over();
        }
    }
}

/// The producers of a partition, lowest id first.
pub type Producers = Vec<(ProducerId, ProducerEntry)>;

/// A registration of a watcher.
#[derive(Debug)]
pub struct Watching {
    published: Arc<Published>,
    id: u64,
}

impl Drop for Watching {
    fn drop(&mut self) {
        self.published.forget(self.id);
    }
}

#[cfg(test)]
mod tests;
