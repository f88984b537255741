//! The state that all clients of a run share on one thread: the view of the cluster, the history,
//! and the source of unique values.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla::clock;
use ottla::wire::Uuid;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::describe_quorum::{
    DescribeQuorumRequest, RequestedPartitionData, RequestedTopicData,
};
use ottla::wire::messages::metadata::{MetadataRequest, MetadataResponsePartition};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::client::{CallError, Connection};
use super::leaders::Leaders;
use super::link::login_delay;
use super::outcome::OperationError;
use super::recorder::Recorder;
use super::scenario::met;
use super::topic::TopicShape;
use super::view::View;
use crate::history::{Datum, Key, Offset, Value, Verb};

/// The topic whose partitions are the keys.
pub(super) const TOPIC: &str = "w1";
/// How often each node is asked for metadata, and how long an answer may take.
const REFRESH_EVERY: Duration = Duration::from_millis(250);
const REFRESH_WITHIN: Duration = Duration::from_millis(500);
/// How often to check whether the cluster is whole.
const LOOK_EVERY: Duration = Duration::from_millis(50);
/// The cluster counts as whole only after it has seemed so for this long, because a lagging node
/// reports outdated ISRs.
const WHOLE_FOR: Duration = Duration::from_secs(1);
/// A node's report expires after this time, because the node may be down or out of date by then.
const NEWS_FOR: Duration = Duration::from_secs(2);
/// The topic name under which `DescribeQuorum` lists the members of the quorum.
const QUORUM_TOPIC: &str = "__cluster_metadata";

/// The state of a partition, or the worst state of several.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wholeness {
    /// It has a leader, but a replica is out of sync.
    CatchingUp,
    /// It has no leader, so none of its replicas can catch up.
    Leaderless,
    Whole,
}

/// The state that all clients of a run share.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) addresses: BTreeMap<i32, SocketAddr>,
    /// The nodes that belong to the cluster now. The spare one has an address all the time.
    pub(super) members: RefCell<Vec<i32>>,
    pub(super) keys: Vec<Key>,
    /// How far in the past the timestamps of the log workload's records lie.
    pub(super) record_age: Duration,
    /// Whether partitions remember every idempotent producer until the run ends. Otherwise a retry
    /// may be stored twice.
    pub(super) keeps_producers: bool,
    pub(super) view: RefCell<View>,
    /// Notified when a client finds that a node is no longer the leader.
    pub(super) stale: Notify,
    pub(super) recorder: RefCell<Recorder>,
    /// Notified when a produce request has been sent.
    pub(super) sent: Notify,
    /// Requests without an answer, by node and kind.
    under_way: RefCell<BTreeMap<(i32, Verb), usize>>,
    /// Produce requests without an answer, by key.
    sending: RefCell<BTreeMap<Key, usize>>,
    /// The number of times that each event happened, by the names of [`met`].
    pub(super) met: RefCell<BTreeMap<&'static str, u64>>,
    /// The process's uptime at which clients and faults stop.
    pub(super) until: Cell<Duration>,
    /// The violations that were found outside the history of operations.
    pub(super) problems: RefCell<Vec<String>>,
    /// The number of polls that a node answered with `OFFSET_OUT_OF_RANGE`.
    pub(super) out_of_range: RefCell<u64>,
    last_value: Cell<i64>,
    rotation: Cell<usize>,
    pub(super) leaders: RefCell<Leaders>,
    /// The nodes to which clients currently send no topic changes.
    pub(super) avoided: RefCell<Vec<i32>>,
    /// Whether clients ask the avoided nodes after all, if their own topic was created or deleted
    /// since.
    pub(super) are_avoided_asked: Cell<bool>,
    /// The latest reported leader epoch of each partition outside the log workload.
    pub(super) leader_epochs: RefCell<BTreeMap<(Uuid, i32), i32>>,
    /// Each node's latest report on the partitions of all topics, with its time. A quorum that lacks
    /// a voter counts as catching up.
    wholeness_reports: RefCell<BTreeMap<SocketAddr, (Duration, Wholeness)>>,
    ends: RefCell<BTreeMap<Key, u64>>,
}

impl Shared {
    pub(super) fn new(
        addresses: BTreeMap<i32, SocketAddr>,
        members: Vec<i32>,
        partition_count: u32,
        recorder: Recorder,
    ) -> Self {
        let keys: Vec<_> = (0..u64::from(partition_count)).map(Key).collect();
        Self {
            addresses,
            members: RefCell::new(members),
            view: RefCell::new(View::new(keys.len())),
            record_age: Duration::ZERO,
            keeps_producers: true,
            stale: Notify::new(),
            sent: Notify::new(),
            under_way: RefCell::default(),
            sending: RefCell::default(),
            met: RefCell::default(),
            recorder: RefCell::new(recorder),
            until: Cell::default(),
            problems: RefCell::default(),
            out_of_range: RefCell::default(),
            last_value: Cell::default(),
            rotation: Cell::default(),
            leaders: RefCell::default(),
            avoided: RefCell::default(),
            are_avoided_asked: Cell::default(),
            leader_epochs: RefCell::default(),
            wholeness_reports: RefCell::default(),
            ends: RefCell::default(),
            keys,
        }
    }

    /// Returns a value that is unique across all keys, so a value that turns up in the wrong key's
    /// log is detected as a phantom.
    pub(super) fn next_value(&self) -> Value {
        self.last_value.update(|value| value + 1);
        Value(self.last_value.get())
    }

    /// Whether clients and faults should stop. They stop at the first problem, because its traces
    /// in the logs would otherwise be lost.
    pub(super) fn is_over(&self) -> bool {
        clock::uptime() >= self.until.get() || !self.problems.borrow().is_empty()
    }

    /// Records that an offset was acknowledged or read. The log must extend beyond it from now on.
    pub(super) fn saw(&self, key: Key, offset: Offset) {
        let mut ends = self.ends.borrow_mut();
        let end = ends.entry(key).or_default();
        *end = (*end).max(offset.0 + 1);
    }

    /// The offset after the last one that was acknowledged or read.
    pub(super) fn end(&self, key: Key) -> u64 {
        self.ends.borrow().get(&key).copied().unwrap_or_default()
    }

    /// Records that a send or poll request is in flight to a node.
    pub(super) fn began_at(&self, node: i32, verb: Verb, key: Key) {
        let mut under_way = self.under_way.borrow_mut();
        *under_way.entry((node, verb)).or_default() += 1;
        if verb == Verb::Send {
            *self.sending.borrow_mut().entry(key).or_default() += 1;
            self.sent.notify_waiters();
        }
    }

    /// Records that such a request was answered or abandoned.
    pub(super) fn ended_at(&self, node: i32, verb: Verb, key: Key) {
        if verb == Verb::Send {
            self.sending
                .borrow_mut()
                .entry(key)
                .and_modify(|count| *count -= 1);
        }
        if let Some(count) = self.under_way.borrow_mut().get_mut(&(node, verb)) {
            *count = count.saturating_sub(1);
        }
    }

    /// How many requests of a kind a node has not answered.
    pub(super) fn under_way(&self, node: i32, verb: Verb) -> usize {
        let under_way = self.under_way.borrow();
        under_way.get(&(node, verb)).copied().unwrap_or(0)
    }

    /// Whether a produce request is under way for a partition that has a replica on the node.
    pub(super) fn is_written_to(&self, node: i32) -> bool {
        let view = self.view.borrow();
        let is_there = |key| {
            view.partition(key)
                .is_some_and(|known| known.replicas.contains(&node))
        };
        self.sending
            .borrow()
            .iter()
            .any(|(key, count)| *count > 0 && is_there(*key))
    }

    /// Counts an event that a scenario may require.
    pub(super) fn meet(&self, event: &'static str) {
        *self.met.borrow_mut().entry(event).or_default() += 1;
    }

    pub(super) fn problem(&self, problem: String) {
        let mut problems = self.problems.borrow_mut();
        if !problems.contains(&problem) {
            // Record the problem in the history, because its time shows which fault caused it.
            let mut recorder = self.recorder.borrow_mut();
            recorder.nemesis("problem", Datum::Text(problem.clone()));
            problems.push(problem);
        }
    }

    /// Returns the cluster's nodes in round-robin order.
    pub(super) fn any_node(&self) -> i32 {
        let rotation = self.rotation.replace(self.rotation.get().wrapping_add(1));
        let members = self.members.borrow();
        members
            .get(rotation % members.len().max(1))
            .copied()
            .unwrap_or(0)
    }

    /// Picks a node for a topic change. `has_changed` says that the topic was created or deleted
    /// since clients began to avoid nodes. An avoided node that is unaware of being behind would
    /// then give a wrong answer.
    pub(super) fn any_admin(&self, has_changed: bool) -> Option<i32> {
        let avoided = self.avoided.borrow();
        if has_changed && self.are_avoided_asked.get() {
            return avoided.first().copied();
        }
        let mut nodes = (0..self.addresses.len()).map(|_| self.any_node());
        nodes.find(|node| !avoided.contains(node))
    }

    /// Creates a topic, retrying until a node succeeds or `within` has passed.
    pub(super) async fn create_topic(
        &self,
        topic: TopicShape<'_>,
        configs: &[(&str, &str)],
        within: Duration,
    ) -> Result<()> {
        let deadline = clock::uptime() + within;
        let mut last = None;
        while clock::uptime() < deadline {
            let node = self.any_node();
            match self.create_on(node, topic, configs).await {
                Ok(_) | Err(OperationError::Refused(ErrorCode::TopicAlreadyExists)) => {
                    return Ok(());
                }
                Err(error) => last = Some((node, error)),
            }
            sleep(REFRESH_EVERY).await;
        }
        bail!("topic {} could not be created: {last:?}", topic.name)
    }

    /// Waits until every partition has a leader and all replicas in sync, and returns how long that
    /// took. Returns `None` after `within`.
    pub(super) async fn become_whole(
        &self,
        replication: usize,
        within: Duration,
    ) -> Option<Duration> {
        let is_whole = |now| {
            self.view.borrow().is_whole(replication)
                && self.does_every_node_report(Wholeness::Whole, now)
        };
        self.await_steady(is_whole, within).await
    }

    /// Waits until every partition that has a leader has all replicas in sync. Returns false after
    /// `within`.
    pub(super) async fn get_in_sync_where_led(&self, within: Duration) -> bool {
        let is_in_sync = |now| self.does_every_node_report(Wholeness::Leaderless, now);
        self.await_steady(is_in_sync, within).await.is_some()
    }

    /// Waits until a condition has held for [`WHOLE_FOR`], and returns when it began to hold.
    async fn await_steady(
        &self,
        holds_at: impl Fn(Duration) -> bool,
        within: Duration,
    ) -> Option<Duration> {
        // A report from before the last fault may come from a process that no longer exists.
        self.wholeness_reports.take();
        let began = clock::uptime();
        let mut since = None;
        loop {
            let now = clock::uptime();
            if holds_at(now) {
                let since = *since.get_or_insert(now);
                if now.saturating_sub(since) >= WHOLE_FOR {
                    return Some(since.saturating_sub(began));
                }
            } else {
                since = None;
            }
            if now.saturating_sub(began) > within {
                return None;
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// Polls one node for metadata, without end.
    pub(super) async fn follow(self: Rc<Self>, address: SocketAddr) {
        let mut connection = None;
        loop {
            if timeout(look_within(), self.look(address, &mut connection))
                .await
                .is_err()
            {
                connection = None;
            }
            // A client that finds a stale leader triggers an immediate refresh from every node.
            // This sleep limits the rate of those refreshes.
            sleep(Duration::from_millis(20)).await;
            let _ = timeout(REFRESH_EVERY, self.stale.notified()).await;
        }
    }

    async fn look(&self, address: SocketAddr, connection: &mut Option<Connection>) {
        let mut open = match connection.take() {
            Some(open) => open,
            None => match Connection::open(address, REFRESH_WITHIN).await {
                Ok(open) => open,
                Err(_) => return,
            },
        };
        if self.learn(address, &mut open).await.is_ok() {
            *connection = Some(open);
        }
    }

    /// Whether every node has recently reported at least this state for all topics. If a replica is
    /// still missing anywhere, a power cut may lose acknowledged records.
    fn does_every_node_report(&self, least: Wholeness, now: Duration) -> bool {
        let wholeness_reports = self.wholeness_reports.borrow();
        let is_news = |at: Duration| now.saturating_sub(at) < NEWS_FOR;
        self.members.borrow().iter().all(|id| {
            let said = self
                .addresses
                .get(id)
                .and_then(|address| wholeness_reports.get(address));
            said.is_some_and(|(at, state)| *state >= least && is_news(*at))
        })
    }

    async fn learn(
        &self,
        address: SocketAddr,
        connection: &mut Connection,
    ) -> Result<(), CallError> {
        let request = MetadataRequest {
            topics: None,
            allow_auto_topic_creation: false,
            ..MetadataRequest::default()
        };
        let answer = connection.call(&request, look_within()).await?;
        let response = answer.decode()?;
        let topics = response.topics.iter();
        let topics: Vec<_> = topics
            .filter(|topic| !topic.error_code.is_error())
            .collect();
        let now = clock::uptime();
        for topic in &topics {
            for contradiction in self.leaders.borrow_mut().learn(topic) {
                self.problem(contradiction);
            }
            if topic.name.as_deref() == Some(TOPIC) {
                self.view.borrow_mut().learn(now, topic);
            }
        }
        let partitions = topics.into_iter().flat_map(|topic| &topic.partitions);
        let worst = partitions.map(wholeness).min().unwrap_or(Wholeness::Whole);
        let request = DescribeQuorumRequest {
            topics: vec![RequestedTopicData {
                topic_name: QUORUM_TOPIC.into(),
                partitions: vec![RequestedPartitionData::default()],
            }],
        };
        let answer = connection.call(&request, look_within()).await?;
        let response = answer.decode()?;
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let quorum = partitions.next();
        // A node with a new disk gets its replicas back before its vote. Losing another disk in
        // between would destroy the quorum.
        let has_voters =
            quorum.is_some_and(|told| told.current_voters.len() >= self.addresses.len().min(3));
        let state = if has_voters {
            worst
        } else {
            Wholeness::CatchingUp
        };
        self.wholeness_reports
            .borrow_mut()
            .insert(address, (now, state));
        if let Some(told) = quorum {
            let mut view = self.view.borrow_mut();
            if view.learn_controller(told.leader_id, told.leader_epoch) {
                self.meet(met::CONTROLLER_CHANGE);
            }
        }
        Ok(())
    }
}

fn wholeness(partition: &MetadataResponsePartition) -> Wholeness {
    if partition.leader_id < 0 {
        Wholeness::Leaderless
    } else if partition.isr_nodes.len() == partition.replica_nodes.len() {
        Wholeness::Whole
    } else {
        Wholeness::CatchingUp
    }
}

/// The time that a node has to describe the cluster. The logins of other clients can delay its
/// answer.
fn look_within() -> Duration {
    REFRESH_WITHIN + login_delay()
}
