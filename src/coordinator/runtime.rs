//! Runs a coordinator's *shards*: one state machine for each partition of the coordinator's topic
//! that this broker leads.
//!
//! One thread runs all the shards (decision 0017), and requests reach it through a bounded inbox.
//! The thread reads logs from disk, but never waits for a commit or a socket. A [`Machine`]
//! supplies a shard's logic and the format of its records.

mod inbox;
mod load;
mod partition;
mod round_robin;
mod thread;

use std::fmt::Debug;
use std::io;
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;

use ottla_metadata::{BrokerId, MetadataDelta, MetadataImage, PartitionIndex};
use ottla_platform::sync::Mutex;
use ottla_replica::Replicas;
use ottla_storage::LeaderEpoch;
use ottla_storage::batch::BatchView;
use ottla_storage::producer_state::TxnContext;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::holdings::Holdings;
use tokio::sync::{mpsc, oneshot};

use super::batch::{UnreadableError, UnwritableError};
use super::caller::Caller;
use super::core::{AskId, BatchId, Cx, Event, Unserved};
use super::partition_of;
use inbox::{Inbox, MetadataUpdate, QueuedRequest};

/// The runtime's interface to a *shard*: the coordinator's state machine for one partition of an
/// internal topic. The machine also encodes and decodes its own records.
pub trait Machine: Debug + Default + Send + 'static {
    /// The internal topic that stores the shards' state.
    const TOPIC: &'static str;
    /// What this coordinator manages, as a plural noun for log messages, such as "transactions".
    const SUBJECT: &'static str;
    /// The name of the coordinator's thread.
    const THREAD: &'static str;
    /// Whether the machine keeps reading the log after it has started, to see batches from other
    /// writers. If so, the runtime passes every committed batch to [`Machine::replay`], including
    /// the machine's own. It does that before it reports the commit with [`Event::Committed`].
    const FOLLOWS_LOG: bool = false;

    /// The broker's settings for this coordinator.
    type Settings: Clone + Debug + Send + Sync;
    /// The requests that the machine handles.
    type Request: Debug + Send;
    /// The responses that the machine returns for its requests.
    type Response: Debug + Send;
    /// Work that needs the network, and therefore runs outside the coordinator's thread.
    type Work: Debug + Send;

    /// Creates an empty machine. The machine may record in `holdings` how much memory it uses on
    /// behalf of each client.
    fn counting_in(_holdings: &Arc<Holdings>) -> Self {
        Self::default()
    }

    /// The name of the request's type, which is logged if handling the request takes too long.
    fn kind_of(_request: &Self::Request) -> &'static str {
        Self::SUBJECT
    }

    /// Applies the next batch of the log. Unless `FOLLOWS_LOG` is set, this is called only before
    /// [`Machine::start`].
    ///
    /// # Errors
    /// The batch is not in the topic's format.
    fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), UnreadableError>;

    /// Answers a list request, such as `ListGroups`, while the partition is still loading: the log
    /// has been replayed, but its records are not known to be committed yet. Returns `None` for
    /// other requests.
    ///
    /// A listing gives no consistency guarantees, so it need not wait for the commit. Listings
    /// therefore still work while the partition has too few in-sync replicas to commit.
    fn list(
        &self,
        _cx: &Cx<'_, Self::Settings>,
        _request: &Self::Request,
    ) -> Option<Self::Response> {
        None
    }

    /// Called once the whole log is replayed and committed. Returns the number of loaded entries,
    /// such as groups or transactional ids.
    fn start(&mut self, cx: &Cx<'_, Self::Settings>) -> usize;

    /// Handles one event.
    fn handle(&mut self, cx: &Cx<'_, Self::Settings>, event: Event<Self::Request>);

    /// Handles a request. `caller` is `None` for the node's own requests, which are exempt from the
    /// memory limits for clients.
    fn handle_request(
        &mut self,
        cx: &Cx<'_, Self::Settings>,
        ask: AskId,
        request: Self::Request,
        _caller: Option<&Caller>,
    ) {
        self.handle(cx, Event::Ask(ask, request));
    }

    /// Called when work that the machine requested with `Output::Work` has finished.
    fn work_done(&mut self, cx: &Cx<'_, Self::Settings>, work: Self::Work);

    /// Encodes the records collected since the last flush, and returns all outputs that the runtime
    /// must carry out.
    ///
    /// # Errors
    /// The records exceed a size limit of their format.
    fn flush(&mut self, cx: &Cx<'_, Self::Settings>) -> Result<Vec<Output<Self>>, UnwritableError>;

    /// The time at which the runtime should send the next [`Event::Tick`], or `None` if no timer is
    /// pending.
    fn next_deadline(&self) -> Option<MonoMillis>;

    /// Shuts the shard down. Returns the finished responses that the runtime has not yet collected
    /// with `flush`.
    fn end(self) -> Vec<(AskId, Self::Response)>;
}

/// An action that a coordinator's state machine asks the runtime to carry out.
#[derive(Debug)]
pub enum Output<M: Machine> {
    /// Append a batch to the log.
    Append(Encoded),
    /// Send the response to a request.
    Answer(AskId, M::Response),
    /// Run work outside the coordinator's thread. The work is sent to the channel that
    /// [`Coordinators::take_jobs`] returns.
    Work(M::Work),
}

/// A batch that is to be appended.
#[derive(Debug)]
pub struct Encoded {
    /// The shard's id for the batch.
    pub id: BatchId,
    /// The encoded record batch. Its base offset is 0 until the log assigns the real offset.
    pub bytes: Vec<u8>,
    /// The number of records in the batch.
    pub record_count: usize,
    /// The transaction protocol version and the verification result of a transactional batch. Other
    /// batches use the default value.
    pub txn: TxnContext,
}

/// Work that a shard (the coordinator of one partition) hands to another thread. The job is
/// obsolete once that shard is unloaded.
#[derive(Debug)]
pub struct Job<M: Machine> {
    /// The work to do.
    pub work: M::Work,
    /// The leader epoch in which the shard was loaded.
    pub coordinator_epoch: LeaderEpoch,
    partition: PartitionIndex,
    life: Weak<()>,
    inbox: Arc<Inbox<M>>,
}

impl<M: Machine> Job<M> {
    /// Whether the shard that requested the job is still loaded. If not, the job can be dropped,
    /// because the partition's next coordinator requests the work again.
    pub fn is_wanted(&self) -> bool {
        self.life.strong_count() > 0
    }

    /// Reports to the shard that the work has finished.
    pub fn done(self) {
        self.inbox.clone().push_finished_job(self);
    }
}

/// A handle to the thread that runs this broker's coordinators of type `M`: one for each partition
/// of `M::TOPIC` that the broker leads.
#[derive(Debug)]
pub struct Coordinators<M: Machine> {
    me: BrokerId,
    settings: M::Settings,
    replicas: Arc<Replicas>,
    inbox: Arc<Inbox<M>>,
    jobs: Mutex<Option<mpsc::UnboundedReceiver<Job<M>>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
}

impl<M: Machine> Coordinators<M> {
    /// Creates the coordinators for the partitions that this broker will lead. They serve requests
    /// after [`Coordinators::start`].
    pub fn new(me: BrokerId, settings: M::Settings, replicas: Arc<Replicas>) -> Self {
        #[expect(
            clippy::disallowed_methods,
            reason = "bounded by the shards: a job for each transaction, at most"
        )]
        let (sender, jobs) = mpsc::unbounded_channel();
        Self {
            me,
            settings,
            replicas,
            inbox: Arc::new(Inbox::new(sender)),
            jobs: Mutex::new(Some(jobs)),
            thread: Mutex::new(None),
        }
    }

    /// The settings that the coordinators were created with. Later changes of the settings are not
    /// reflected here.
    pub fn config(&self) -> &M::Settings {
        &self.settings
    }

    /// Takes the channel on which the coordinators send work that must run outside their thread.
    /// Returns `None` after the first call.
    pub fn take_jobs(&self) -> Option<mpsc::UnboundedReceiver<Job<M>>> {
        self.jobs.lock().take()
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// The operating system cannot create the thread.
    pub fn start(&self) -> io::Result<()> {
        let coordinator = thread::CoordinatorThread::new(
            self.me,
            self.settings.clone(),
            self.replicas.clone(),
            self.inbox.clone(),
        );
        let thread = std::thread::Builder::new()
            .name(M::THREAD.to_owned())
            .spawn(move || coordinator.run())?;
        *self.thread.lock() = Some(thread);
        Ok(())
    }

    /// Stops the thread, and refuses all waiting and future requests.
    pub fn stop(&self) {
        self.inbox.request_stop();
        let thread = self.thread.lock().take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that coordinates {} panicked", M::SUBJECT);
        }
    }

    /// Passes new cluster metadata and the current settings to the coordinator's thread. Call this
    /// only after this broker's replicas have applied the same metadata.
    pub fn metadata_changed(
        &self,
        delta: &MetadataDelta,
        image: &Arc<MetadataImage>,
        settings: M::Settings,
    ) {
        let is_new = |old: &Option<_>| old.is_none();
        let has_grown = delta.partitions.values().any(|change| is_new(&change.old));
        let deleted = delta.topics_deleted.iter();
        let mut deleted: Vec<_> = deleted.map(|(_, topic)| topic.name().clone()).collect();
        let released = delta.topics_released.keys();
        deleted.extend(released.map(|id| crate::group::kept::deleted_topic_placeholder(*id)));
        self.inbox.push_metadata_update(MetadataUpdate {
            image: image.clone(),
            concerns_shards: has_grown || !deleted.is_empty(),
            deleted,
            settings,
        });
    }

    /// The partitions of the coordinator's internal topic that this broker leads according to
    /// `image`.
    pub fn led(&self, image: &MetadataImage) -> Vec<PartitionIndex> {
        let topic = image.topics().by_name(M::TOPIC);
        let all = topic.into_iter().flat_map(|topic| topic.partitions());
        let led = all.filter(|(_, partition)| partition.leader == Some(self.me));
        led.map(|(index, _)| index).collect()
    }

    /// Returns the partition of the internal topic that stores `key` (a group id or a transactional
    /// id), and that partition's leader. `None` if the internal topic does not exist yet.
    pub fn locate(
        &self,
        image: &MetadataImage,
        key: &str,
    ) -> Option<(PartitionIndex, Option<BrokerId>)> {
        let topic = image.topics().by_name(M::TOPIC)?;
        let index = partition_of(key, topic.partitions().count())?;
        Some((index, topic.partition(index)?.leader))
    }

    /// Sends a request to a partition's shard. The request is queued immediately, even if the
    /// result is never awaited.
    pub fn submit(&self, partition: PartitionIndex, request: M::Request) -> Answer<M> {
        self.submit_for(None, partition, request)
    }

    /// Like `submit`, but names the client that sent the request, so that the memory limits for
    /// clients apply.
    pub fn submit_for(
        &self,
        caller: Option<Caller>,
        partition: PartitionIndex,
        request: M::Request,
    ) -> Answer<M> {
        let (to, answered) = oneshot::channel();
        let queued = QueuedRequest {
            partition,
            request,
            caller,
            to,
        };
        Answer(self.inbox.push_request(queued).map(|()| answered))
    }
}

impl<M: Machine> Drop for Coordinators<M> {
    fn drop(&mut self) {
        self.stop();
    }
}

/// The pending response to a submitted request.
#[derive(Debug)]
pub struct Answer<M: Machine>(Result<oneshot::Receiver<Result<M::Response, Unserved>>, Unserved>);

impl<M: Machine> Answer<M> {
    /// A response that fails with `NotCoordinator`. Use it when no broker can serve the request, as
    /// when the internal topic is missing.
    pub(crate) fn not_coordinator() -> Self {
        Self(Err(Unserved::NotCoordinator))
    }

    /// Waits for the response.
    ///
    /// # Errors
    /// The request was not served, for example because this broker is not the coordinator, is still
    /// loading, or is overloaded.
    pub async fn get(self) -> Result<M::Response, Unserved> {
        // The thread drops a request without a response only when it exits.
        self.0?.await.unwrap_or(Err(Unserved::NotCoordinator))
    }
}
