//! Simulates six nodes and an operator who adds nodes, changes the voters, transfers the leadership
//! and recovers the quorum. Meanwhile, nodes crash and links are cut.
//!
//! Each recovery starts a new *incarnation* of the quorum with its own [`History`], which panics if
//! two nodes apply different commands at one index. The operator is careless: after a recovery the
//! old voters often keep running, and the recovered node keeps its directory id.

pub(crate) mod interruptions;
mod membership_manager;
mod operator;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_raft::{ClusterId, IoMode, Member, NodeId, ProposeError, Raft, RaftConfig};
use ottla_sim_disk::rng::Rng;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::history::{HashingStateMachine, History, StateMachineHandle};
use crate::network::{Network, ProcessTransport};
use crate::world::Disk;

/// Nodes 1 to 3 create the cluster, and nodes 4 to 6 join later. Node 6 has only the broker role,
/// so it must not become a voter.
const NODE_IDS: [NodeId; 6] = [
    NodeId(1),
    NodeId(2),
    NodeId(3),
    NodeId(4),
    NodeId(5),
    NodeId(6),
];
const INITIAL_VOTER_COUNT: usize = 3;
const DIR: &str = "/q";

/// The events that must each happen at least once in a run of many seeds.
pub(crate) const EVENT_NAMES: [&str; 14] = [
    "acknowledged commands",
    "joins",
    "voters added",
    "voters removed",
    "removals of the leader",
    "refusals that kept the majority",
    "transfers",
    "dead voters replaced",
    "replaced disks",
    "crashes",
    "recoveries",
    "recoveries from a survivor that was behind",
    "commands that an old incarnation acknowledged",
    "nodes that rejoined",
];

/// A simulated machine: a node's disk, and the node's process while the node is running.
#[derive(Clone)]
struct Host {
    disk: Disk,
    incarnation: usize,
    process: Option<Process>,
}

#[derive(Clone)]
struct Process {
    number: u64,
    incarnation: usize,
    raft: Raft,
    state: StateMachineHandle,
    history: History,
}

pub(crate) struct ClusterWithOperator {
    network: Network,
    /// The nodes that have been started so far.
    hosts: RefCell<BTreeMap<NodeId, Host>>,
    histories: RefCell<Vec<History>>,
    tasks: RefCell<JoinSet<()>>,
    rng: RefCell<Rng>,
    next_number: Cell<u64>,
    is_over: Cell<bool>,
    counts: RefCell<[u64; EVENT_NAMES.len()]>,
}

impl ClusterWithOperator {
    fn new(seed: u64) -> Rc<Self> {
        let mut rng = Rng::new(seed);
        Rc::new(Self {
            network: Network::new(rng.fork(), History::default()),
            hosts: RefCell::default(),
            histories: RefCell::new(vec![History::default()]),
            tasks: RefCell::default(),
            rng: RefCell::new(rng),
            next_number: Cell::new(0),
            is_over: Cell::new(false),
            counts: RefCell::default(),
        })
    }

    /// Creates a quorum of `voters`, and waits for its first leader.
    async fn create_quorum(self: &Rc<Self>, voters: &[NodeId]) {
        for node in voters {
            self.start_node(*node).await;
        }
        let members = voters.iter().map(|node| (*node, self.member(*node)));
        let first = self.process(voters[0]).unwrap().raft;
        first.initialize(members.collect()).await.unwrap();
        self.wait_until("a first leader", async || {
            self.find_leader_that_can_commit().await.is_some()
        })
        .await;
    }

    /// Stops all nodes, and panics if a background task has panicked.
    async fn shut_down(&self) {
        let mut tasks = self.tasks.take();
        while let Some(ended) = tasks.try_join_next() {
            ended.unwrap();
        }
        for process in self.processes() {
            process.raft.shutdown().await;
            self.network.detach(process.raft.node());
        }
    }

    /// Runs one simulation, and returns how often each of [`EVENT_NAMES`] happened.
    pub(crate) async fn simulate(seed: u64) -> [u64; EVENT_NAMES.len()] {
        let world = Self::new(seed);
        world
            .network
            .set_min_latency(Duration::from_millis(world.pick_random(&[0, 0, 5, 30])));
        world.create_quorum(&NODE_IDS[..INITIAL_VOTER_COUNT]).await;
        world
            .tasks
            .borrow_mut()
            .spawn_local(world.clone().propose_commands_until_test_ends());
        for _ in 0..30 {
            sleep(Duration::from_millis(world.random_below(600))).await;
            world.take_random_action().await;
        }
        world.end_faults_and_assert_convergence().await;
        world.shut_down().await;
        world.counts.take()
    }

    fn random_below(&self, limit: u64) -> u64 {
        self.rng.borrow_mut().below(limit)
    }

    fn pick_random<T: Copy>(&self, all: &[T]) -> T {
        all[self.rng.borrow_mut().index(all.len())]
    }

    fn next_unique_number(&self) -> u64 {
        self.next_number.replace(self.next_number.get() + 1)
    }

    fn count_event_if(&self, has_happened: bool, event: &str) {
        let at = EVENT_NAMES.iter().position(|name| *name == event).unwrap();
        self.counts.borrow_mut()[at] += u64::from(has_happened);
    }

    fn quorum_recovery_count(&self) -> usize {
        self.histories.borrow().len() - 1
    }

    fn host(&self, node: NodeId) -> Option<Host> {
        self.hosts.borrow().get(&node).cloned()
    }

    fn process(&self, node: NodeId) -> Option<Process> {
        self.host(node)?.process
    }

    fn processes(&self) -> impl Iterator<Item = Process> {
        NODE_IDS.into_iter().filter_map(|node| self.process(node))
    }

    fn member(&self, node: NodeId) -> Member {
        Member {
            directory: self.host(node).unwrap().disk.directory,
            address: node.to_string(),
        }
    }

    fn new_host_with_empty_disk(&self) -> Host {
        Host {
            disk: Disk::new(&mut self.rng.borrow_mut()),
            incarnation: self.quorum_recovery_count(),
            process: None,
        }
    }

    /// Starts `node` unless it is running. On its first start, the node gets an empty disk and the
    /// current cluster id, which changes with each quorum recovery.
    async fn start_node(self: &Rc<Self>, node: NodeId) {
        let mut host = self
            .host(node)
            .unwrap_or_else(|| self.new_host_with_empty_disk());
        if host.process.is_some() {
            return;
        }
        let number = self.next_unique_number();
        let incarnation = host.incarnation;
        let cluster = ClusterId([u8::try_from(incarnation).unwrap(); 16]);
        let config = RaftConfig {
            segment_size: 68 << 10,
            snapshot_every: self.pick_random(&[20, 10_000]),
            entries_kept: 5,
            io: IoMode::Task {
                delay_max: Duration::from_millis(self.pick_random(&[1, 1, 4, 50])),
            },
            seed: Some(self.random_below(u64::MAX)),
            ..RaftConfig::new(cluster, node, host.disk.directory)
        };
        let history = self.histories.borrow()[incarnation].clone();
        let (machine, state) = HashingStateMachine::new(node, history.clone());
        let transport = Arc::new(ProcessTransport {
            node,
            incarnation: number,
            network: self.network.clone(),
        });
        let fs = Arc::new(host.disk.disk.mount());
        let raft = Raft::start(config, fs, DIR.into(), transport, machine)
            .await
            .unwrap();
        self.network.attach(node, number, raft.clone());
        let process = Process {
            number,
            incarnation,
            raft,
            state,
            history,
        };
        host.process = Some(process.clone());
        self.hosts.borrow_mut().insert(node, host);
        let mut tasks = self.tasks.borrow_mut();
        tasks.spawn_local(self.clone().watch_node(process.clone()));
        tasks.spawn_local(self.clone().maintain_membership(process));
    }

    fn cut_power(&self, node: NodeId) {
        let mut hosts = self.hosts.borrow_mut();
        if let Some(host) = hosts.get_mut(&node)
            && let Some(process) = host.process.take()
        {
            self.network.detach(node);
            host.disk.disk.crash(self.random_below(u64::MAX));
            self.count_event_if(true, "crashes");
            tokio::task::spawn_local(async move { process.raft.shutdown().await });
        }
    }

    fn is_running(&self, process: &Process) -> bool {
        self.process(process.raft.node())
            .is_some_and(|now| now.number == process.number)
    }

    /// For as long as `process` runs, checks that it has no fatal error and that each term has at
    /// most one leader (invariant Q2).
    async fn watch_node(self: Rc<Self>, process: Process) {
        let node = process.raft.node();
        let mut leadership = process.raft.leadership();
        while self.is_running(&process) {
            let now = *leadership.borrow_and_update();
            if now.leader == Some(node) {
                process.history.on_leader_seen(now.term, node);
            }
            tokio::select! {
                biased;
                fatal = process.raft.fatal() => assert!(!self.is_running(&process), "node {node} failed: {fatal}"),
                changed = leadership.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Proposes a unique command that contains `text`, and returns whether the command was
    /// acknowledged.
    ///
    /// The command starts with `process.incarnation`, which identifies the process's quorum. The
    /// final check uses this prefix to detect a command that has leaked between an old quorum and a
    /// recovered quorum.
    async fn propose(&self, process: &Process, text: &str) -> bool {
        let command = format!(
            "{}:{}:{text}",
            process.incarnation,
            self.next_unique_number()
        )
        .into_bytes();
        match timeout(
            Duration::from_millis(500),
            process.raft.propose(command.clone()),
        )
        .await
        {
            Ok(Ok(applied)) => {
                process.history.on_acknowledged(applied.index, command);
                self.count_event_if(true, "acknowledged commands");
                self.count_event_if(
                    process.incarnation < self.quorum_recovery_count(),
                    "commands that an old incarnation acknowledged",
                );
                return true;
            }
            Ok(Err(ProposeError::NotLeader { .. })) => {
                process.history.on_refused(command);
            }
            _ => {}
        }
        false
    }

    fn leaders(&self) -> impl Iterator<Item = Process> {
        self.processes()
            .filter(|it| it.raft.leader() == Some(it.raft.node()))
    }

    async fn propose_commands_until_test_ends(self: Rc<Self>) {
        while !self.is_over.get() {
            for leader in self.leaders() {
                self.propose(&leader, "").await;
            }
            sleep(Duration::from_millis(self.random_below(400))).await;
        }
    }

    /// Returns the leader if a test proposal to it succeeds, which proves that the leader has
    /// applied every earlier command. Ignores the leaders of old quorums that a recovery has
    /// replaced.
    async fn find_leader_that_can_commit(&self) -> Option<Process> {
        let leaders = self
            .leaders()
            .filter(|it| it.incarnation == self.quorum_recovery_count());
        let leader = leaders.max_by_key(|it| it.raft.metrics().term)?;
        self.propose(&leader, "").await.then_some(leader)
    }

    async fn wait_until(&self, what: &str, holds: impl AsyncFn() -> bool) {
        let began = Instant::now();
        while !holds().await {
            let all = || {
                self.processes()
                    .map(|it| (it.raft.metrics(), it.voter_selection_input()))
                    .collect::<Vec<_>>()
            };
            assert!(
                began.elapsed() < Duration::from_secs(30),
                "liveness: {what}: {:?}",
                all()
            );
            sleep(Duration::from_millis(200)).await;
        }
    }

    /// Ends the faults and makes every node join the most recently created quorum. Then checks that
    /// the membership converges, that all nodes reach the same state, and that this quorum has lost
    /// no acknowledged command.
    async fn end_faults_and_assert_convergence(self: &Rc<Self>) {
        self.network.heal();
        for node in NODE_IDS {
            self.start_node_wiping_pre_recovery_disk(node).await;
        }
        self.is_over.set(true);
        let is_whole = async || {
            self.find_leader_that_can_commit()
                .await
                .is_some_and(|leader| {
                    let metrics = leader.raft.metrics();
                    let seating = leader.voter_selection_input();
                    let members: BTreeMap<_, _> = metrics
                        .voters
                        .clone()
                        .into_iter()
                        .chain(metrics.observers)
                        .collect();
                    let eligible =
                        NODE_IDS.len() - seating.withdrawn.union(&seating.brokers_only).count();
                    members == NODE_IDS.map(|node| (node, self.member(node))).into()
                        && metrics.voter_sets.len() == 1
                        && metrics.voters.len() >= eligible.min(3)
                        && seating.promised.is_empty()
                        && metrics
                            .voters
                            .keys()
                            .all(|it| !seating.withdrawn.contains(it))
                })
        };
        self.wait_until(
            "all nodes are members, and all orders are carried out",
            is_whole,
        )
        .await;
        let first = self.process(NODE_IDS[0]).unwrap();
        self.wait_until("M1", async || {
            self.processes()
                .all(|it| it.state.current_state() == first.state.current_state())
        })
        .await;
        first
            .history
            .assert_no_command_lost_or_duplicated(first.state.current_state().last);
        for (incarnation, history) in self.histories.borrow().iter().enumerate() {
            let own = format!("{incarnation}:");
            let is_own = history
                .commands_since_recovery(u64::MAX)
                .iter()
                .all(|it| it.starts_with(&own));
            assert!(
                is_own,
                "incarnation {incarnation} applied a command of another one"
            );
        }
    }
}
