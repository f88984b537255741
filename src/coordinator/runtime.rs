//! What runs the shards of a coordinator: one thread for all partitions of its topic that this broker leads (decision 0017).
//!
//! Requests come to the thread over a bounded inbox, and it never waits for a disk or a socket. What a shard decides, and how
//! that stands in the log, is the business of a [`Machine`].

mod inbox;
mod load;
mod partition;
mod thread;
mod turns;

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
use inbox::{Asked, Inbox, News};

/// A shard together with its formats.
pub trait Machine: Debug + Default + Send + 'static {
    /// The topic that holds what the shards know.
    const TOPIC: &'static str;
    /// What is coordinated, for the operator's log.
    const SUBJECT: &'static str;
    /// The name of the thread.
    const THREAD: &'static str;
    /// Whether the machine's state is exactly the committed log, whoever writes it. [`Machine::replay`] then gets each batch once it
    /// is committed, also after the start and including the machine's own, and before the [`Event::Committed`] that covers it.
    const FOLLOWS_LOG: bool = false;

    /// What the broker's configuration asks.
    type Settings: Clone + Debug + Send + Sync;
    /// What clients ask.
    type Request: Debug + Send;
    /// What they are answered.
    type Response: Debug + Send;
    /// Work that needs sockets, and is therefore done elsewhere.
    type Work: Debug + Send;

    /// A machine that has read nothing, and that counts its clients' state in `holdings`.
    fn counting_in(_holdings: &Arc<Holdings>) -> Self {
        Self::default()
    }

    /// The kind of a request, for the log line about a long step.
    fn kind_of(_request: &Self::Request) -> &'static str {
        Self::SUBJECT
    }

    /// Takes over a batch of the log, in its order, before [`Machine::start`].
    ///
    /// # Errors
    /// The batch is not in the topic's format.
    fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), UnreadableError>;

    /// The answer if the request is for a listing, once the log is replayed. A listing promises nothing, so it need not wait until
    /// the log is committed, which never happens while the partition has too few in-sync replicas.
    fn list(
        &self,
        _cx: &Cx<'_, Self::Settings>,
        _request: &Self::Request,
    ) -> Option<Self::Response> {
        None
    }

    /// Everything in the log was replayed, and is committed. Returns how many groups or ids there are.
    fn start(&mut self, cx: &Cx<'_, Self::Settings>) -> usize;

    /// Decides about one event.
    fn handle(&mut self, cx: &Cx<'_, Self::Settings>, event: Event<Self::Request>);

    /// Decides about a request. `caller` is `None` for the node's own work, which no limit applies to.
    fn handle_request(
        &mut self,
        cx: &Cx<'_, Self::Settings>,
        ask: AskId,
        request: Self::Request,
        _caller: Option<&Caller>,
    ) {
        self.handle(cx, Event::Ask(ask, request));
    }

    /// Work that it has given out is done.
    fn work_done(&mut self, cx: &Cx<'_, Self::Settings>, work: Self::Work);

    /// Closes the open batch, and hands over everything that is to be carried out.
    ///
    /// # Errors
    /// What was decided does not fit the formats.
    fn flush(&mut self, cx: &Cx<'_, Self::Settings>) -> Result<Vec<Output<Self>>, UnwritableError>;

    /// When [`Event::Tick`] has something to do.
    fn next_deadline(&self) -> Option<MonoMillis>;

    /// The shard ends. Returns the answers that it has decided and not handed over.
    fn end(self) -> Vec<(AskId, Self::Response)>;
}

/// What a machine wants carried out.
#[derive(Debug)]
pub enum Output<M: Machine> {
    /// A batch at the end of the log.
    Append(Encoded),
    /// The answer to who asked.
    Answer(AskId, M::Response),
    /// Work for whoever has taken [`Coordinators::take_jobs`].
    Work(M::Work),
}

/// A batch that is to be appended.
#[derive(Debug)]
pub struct Encoded {
    /// What the shard calls it.
    pub id: BatchId,
    /// The whole batch, beginning at offset 0.
    pub bytes: Vec<u8>,
    /// How many offsets it takes.
    pub record_count: usize,
    /// What is known of its transaction, if it has one.
    pub txn: TxnContext,
}

/// Work of a shard. It counts only for as long as that shard lives.
#[derive(Debug)]
pub struct Job<M: Machine> {
    /// What is to be done.
    pub work: M::Work,
    /// The leader epoch that the shard lives in.
    pub coordinator_epoch: LeaderEpoch,
    partition: PartitionIndex,
    life: Weak<()>,
    inbox: Arc<Inbox<M>>,
}

impl<M: Machine> Job<M> {
    /// Whether its shard still lives. The next one gives the work out again.
    pub fn is_wanted(&self) -> bool {
        self.life.strong_count() > 0
    }

    /// Tells the shard.
    pub fn done(self) {
        self.inbox.clone().job_done(self);
    }
}

/// The shards of one machine on this broker.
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
    /// The coordinators for the partitions that `replicas` will lead; [`Coordinators::start`] makes them work.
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

    /// The settings at the node's start.
    pub fn config(&self) -> &M::Settings {
        &self.settings
    }

    /// The work that shards give out, for the first who asks.
    pub fn take_jobs(&self) -> Option<mpsc::UnboundedReceiver<Job<M>>> {
        self.jobs.lock().take()
    }

    /// Starts the thread.
    ///
    /// # Errors
    /// The system has no more threads.
    pub fn start(&self) -> io::Result<()> {
        let worker = thread::Worker::new(
            self.me,
            self.settings.clone(),
            self.replicas.clone(),
            self.inbox.clone(),
        );
        let thread = std::thread::Builder::new()
            .name(M::THREAD.to_owned())
            .spawn(move || worker.run())?;
        *self.thread.lock() = Some(thread);
        Ok(())
    }

    /// Refuses the requests that wait and all that come from now on, and ends the thread.
    pub fn stop(&self) {
        self.inbox.stop();
        let thread = self.thread.lock().take();
        if thread.is_some_and(|thread| thread.join().is_err()) {
            tracing::error!("the thread that coordinates {} panicked", M::SUBJECT);
        }
    }

    /// The metadata have changed, and the replicas know. `settings` are those in force from now on.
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
        deleted.extend(released.map(|id| crate::group::kept::name(*id)));
        self.inbox.news(News {
            image: image.clone(),
            concerns_shards: has_grown || !deleted.is_empty(),
            deleted,
            settings,
        });
    }

    /// The partitions that this broker coordinates.
    pub fn led(&self, image: &MetadataImage) -> Vec<PartitionIndex> {
        let topic = image.topics().by_name(M::TOPIC);
        let all = topic.into_iter().flat_map(|topic| topic.partitions());
        let led = all.filter(|(_, partition)| partition.leader == Some(self.me));
        led.map(|(index, _)| index).collect()
    }

    /// The partition that holds a group or a transactional id, and its leader; `None` as long as there is no topic.
    pub fn locate(
        &self,
        image: &MetadataImage,
        key: &str,
    ) -> Option<(PartitionIndex, Option<BrokerId>)> {
        let topic = image.topics().by_name(M::TOPIC)?;
        let index = partition_of(key, topic.partitions().count())?;
        Some((index, topic.partition(index)?.leader))
    }

    /// Hands a request to the shard of a partition, which begins at once.
    pub fn submit(&self, partition: PartitionIndex, request: M::Request) -> Answer<M> {
        self.submit_for(None, partition, request)
    }

    /// The same for a client, which then holds the state that the request creates.
    pub fn submit_for(
        &self,
        caller: Option<Caller>,
        partition: PartitionIndex,
        request: M::Request,
    ) -> Answer<M> {
        let (to, answered) = oneshot::channel();
        let asked = Asked {
            partition,
            request,
            caller,
            to,
        };
        Answer(self.inbox.ask(asked).map(|()| answered))
    }
}

impl<M: Machine> Drop for Coordinators<M> {
    fn drop(&mut self) {
        self.stop();
    }
}

/// An answer that is to come.
#[derive(Debug)]
pub struct Answer<M: Machine>(Result<oneshot::Receiver<Result<M::Response, Unserved>>, Unserved>);

impl<M: Machine> Answer<M> {
    /// Of a request for which there is no shard anywhere.
    pub fn not_coordinator() -> Self {
        Self(Err(Unserved::NotCoordinator))
    }

    /// Waits for it.
    ///
    /// # Errors
    /// This is the wrong broker, or too early.
    pub async fn get(self) -> Result<M::Response, Unserved> {
        // The thread answers every request, unless it ends.
        self.0?.await.unwrap_or(Err(Unserved::NotCoordinator))
    }
}
