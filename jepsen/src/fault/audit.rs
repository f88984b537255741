//! Checks the invariants of a running cluster. Clients notice a broken one only if the right nodes
//! fail right after it.
//!
//! - The metadata log is read from the nodes' disks, and each entry is checked ([`metadata`]).
//! - R4: a replica in the ISR or ELR has every record that a client saw acknowledged or has read.
//!   The audit asks each node for the offset after the last such record. The audit's metadata lag a
//!   little, so a replica that lacks the offset is only a suspect at first. It becomes a problem
//!   once the metadata log shows that the replica was eligible from before the request until after
//!   the answer.
//! - R6: a leader knows where its own epoch ends; followers and consumers truncate by such answers.

mod metadata;
mod quorum_log;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use ottla::metadata::BrokerId;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::client::{CallError, Connection};
use super::cluster::Cluster;
use super::scenario::met;
use super::shared::{Shared, TOPIC};
use crate::history::Key;
use metadata::{Metadata, Replica};
use quorum_log::QuorumLog;

/// How often logs are read and nodes are asked.
const LOOK_EVERY: Duration = Duration::from_millis(25);
const ANSWER_WITHIN: Duration = Duration::from_millis(500);

/// The state of the invariant checks during one run.
#[derive(Debug)]
pub(super) struct Audit {
    shared: Rc<Shared>,
    cluster: Rc<RefCell<Cluster>>,
    logs: RefCell<BTreeMap<i32, QuorumLog>>,
    metadata: RefCell<Metadata>,
    suspects: RefCell<BTreeMap<Replica, Suspect>>,
}

/// A replica that lacked a committed offset.
#[derive(Debug)]
struct Suspect {
    lacked: i64,
    /// The metadata index since which the replica had been eligible when the audit asked it.
    eligible_since: u64,
    /// The end of the longest metadata log after the answer. Every entry that was committed by then
    /// is below this index.
    log_end: Option<u64>,
}

impl Audit {
    /// Starts the audit, which runs until `tasks` is dropped.
    pub(super) fn start(
        shared: &Rc<Shared>,
        cluster: &Rc<RefCell<Cluster>>,
        tasks: &mut JoinSet<()>,
    ) -> Rc<Self> {
        let audit = Rc::new(Self {
            shared: Rc::clone(shared),
            cluster: Rc::clone(cluster),
            logs: RefCell::default(),
            metadata: RefCell::default(),
            suspects: RefCell::default(),
        });
        for (id, address) in &shared.addresses {
            if let Some(id) = BrokerId::from_wire(*id) {
                tasks.spawn_local(Rc::clone(&audit).watch_node(id, *address));
            }
        }
        let reader = Rc::clone(&audit);
        tasks.spawn_local(async move {
            loop {
                reader.read_logs();
                sleep(LOOK_EVERY).await;
            }
        });
        audit
    }

    /// Reads the rest of the logs. Returns whether every committed entry was checked.
    pub(super) fn finish(self: Rc<Self>) -> bool {
        self.read_logs();
        !self.metadata.borrow().has_gap()
    }

    fn read_logs(&self) {
        let cluster = self.cluster.borrow();
        let mut logs = self.logs.borrow_mut();
        let mut facts = Vec::new();
        let mut log_end = Some(0);
        for (id, [first, _]) in cluster.data_dirs() {
            let log = logs.entry(id).or_default();
            let read = log.read(&first.join("raft/log"), &mut facts);
            log_end = read.and(log_end).map(|end| log.end.max(end));
        }
        for suspect in self.suspects.borrow_mut().values_mut() {
            suspect.log_end = suspect.log_end.or(log_end);
        }
        let mut metadata = self.metadata.borrow_mut();
        for fact in facts {
            self.report(metadata.learn(fact));
        }
        self.judge_suspects(&metadata);
        while let Some(checked) = metadata.apply_next(cluster.crashed()) {
            self.shared.meet(met::ENTRY_CHECKED);
            self.report(checked);
            self.judge_suspects(&metadata);
        }
    }

    fn report(&self, checked: Result<(), String>) {
        if let Err(problem) = checked {
            self.shared.problem(problem);
        }
    }

    fn judge_suspects(&self, metadata: &Metadata) {
        self.suspects.borrow_mut().retain(|replica, suspect| {
            if metadata.eligible_since.get(replica) != Some(&suspect.eligible_since) {
                return false;
            }
            let is_proven = suspect.log_end.is_some_and(|end| end <= metadata.next);
            if is_proven && self.shared.problems.borrow().is_empty() {
                let (partition, node) = replica;
                let offset = suspect.lacked;
                self.shared.problem(format!(
                    "node {node} is eligible to lead partition {partition} and lacks committed offset {offset}"
                ));
            }
            !is_proven
        });
    }

    async fn watch_node(self: Rc<Self>, node: BrokerId, address: SocketAddr) {
        loop {
            // A node that is down or cut off is asked again later.
            let _ = self.watch_process(node, address).await;
            sleep(LOOK_EVERY).await;
        }
    }

    async fn watch_process(&self, node: BrokerId, address: SocketAddr) -> Result<(), CallError> {
        let mut connection = Connection::open(address, ANSWER_WITHIN).await?;
        loop {
            // Until a new process has registered, the metadata describe the previous process.
            let metadata = self
                .metadata
                .borrow()
                .image
                .brokers()
                .find(node)
                .map(|one| one.epoch);
            // A damaged replica stays eligible until it has found the damage and has told the
            // controller.
            let is_intact = self.cluster.borrow().damaged != Some(node.get());
            if is_intact
                && metadata.is_some()
                && metadata == self.cluster.borrow().epoch_of(node.get())
            {
                self.check_log_ends(node, &mut connection).await?;
            }
            self.check_epochs(node, &mut connection).await?;
            sleep(LOOK_EVERY).await;
        }
    }

    async fn check_log_ends(
        &self,
        node: BrokerId,
        connection: &mut Connection,
    ) -> Result<(), CallError> {
        let mut asked = BTreeMap::new();
        for ((partition, member), since) in &self.metadata.borrow().eligible_since {
            let end = self.shared.end(Key(partition.unsigned_abs().into()));
            if *member == node {
                asked.insert(*partition, (end.cast_signed(), *since));
            }
        }
        let partitions = asked.iter().map(|(partition, (end, _))| FetchPartition {
            partition: *partition,
            fetch_offset: *end,
            ..FetchPartition::default()
        });
        let request = FetchRequest {
            topics: vec![FetchTopic {
                topic: TOPIC.into(),
                topic_id: self.shared.view.borrow().topic_id,
                partitions: partitions.collect(),
            }],
            ..FetchRequest::default()
        };
        let answer = connection.call(&request, ANSWER_WITHIN).await?;
        for told in answer
            .decode()?
            .responses
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            match (told.error_code, asked.get(&told.partition_index)) {
                (ErrorCode::None, Some((1.., _)))
                    if self.counts_as_check(node, told.partition_index) =>
                {
                    self.shared.meet(met::REPLICA_CHECKED);
                }
                (ErrorCode::OffsetOutOfRange, Some(&(end, eligible_since))) => {
                    let suspect = Suspect {
                        lacked: end - 1,
                        eligible_since,
                        log_end: None,
                    };
                    let mut suspects = self.suspects.borrow_mut();
                    suspects
                        .entry((told.partition_index, node))
                        .or_insert(suspect);
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Only the answers of followers, or of a single node, count as checks. It proves little that a
    /// leader has its own records.
    fn counts_as_check(&self, node: BrokerId, partition: i32) -> bool {
        let leader = self
            .shared
            .view
            .borrow()
            .leader(Key(partition.unsigned_abs().into()));
        leader != Some(node.get()) || self.shared.addresses.len() == 1
    }

    async fn check_epochs(
        &self,
        node: BrokerId,
        connection: &mut Connection,
    ) -> Result<(), CallError> {
        let mut led = BTreeMap::new();
        for (number, partition) in self.metadata.borrow().partitions() {
            if partition.leader == Some(node) {
                led.insert(number, partition.leader_epoch.get());
            }
        }
        let partitions = led
            .iter()
            .map(|(partition, epoch)| OffsetForLeaderPartition {
                partition: *partition,
                current_leader_epoch: *epoch,
                leader_epoch: *epoch,
            });
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: vec![OffsetForLeaderTopic {
                topic: TOPIC.into(),
                partitions: partitions.collect(),
            }],
        };
        let answer = connection.call(&request, ANSWER_WITHIN).await?;
        for told in answer
            .decode()?
            .topics
            .iter()
            .flat_map(|topic| &topic.partitions)
        {
            if told.error_code.is_error() {
                continue;
            }
            self.shared.meet(met::EPOCH_CHECKED);
            if led.get(&told.partition) != Some(&told.leader_epoch) {
                self.shared.problem(format!(
                    "node {node} leads partition {} and does not know where its epoch ends",
                    told.partition
                ));
            }
        }
        Ok(())
    }
}
