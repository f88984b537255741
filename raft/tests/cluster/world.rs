//! The simulated cluster of three nodes, with their disks and the faults that are injected into
//! them.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_raft::{ClusterId, DirectoryId, IoMode, LogIndex, Member, NodeId, Raft, RaftConfig};
use ottla_sim_disk::SimDisk;
use ottla_sim_disk::rng::Rng;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::history::{AppliedIndexAndHash, HashingStateMachine, History, StateMachineHandle};
use crate::network::{Network, ProcessTransport};

pub(crate) const NODE_IDS: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

/// One-way network latencies in milliseconds. Each simulation run picks a random element.
const ONE_WAY_LATENCIES_MS: [u64; 8] = [0, 0, 0, 0, 5, 27, 100, 200];

/// So many entries between snapshots that a simulation never purges its log.
pub(crate) const RARE_SNAPSHOTS: u64 = 10_000;

/// A simulated disk, and the directory id that identifies its node as a voter.
#[derive(Clone)]
pub(crate) struct Disk {
    pub(crate) disk: SimDisk,
    pub(crate) directory: DirectoryId,
}

impl Disk {
    pub(crate) fn new(rng: &mut Rng) -> Self {
        let mut directory = [0; 16];
        directory[..8].copy_from_slice(&rng.next_u64().to_le_bytes());
        Self {
            disk: SimDisk::new(),
            directory: DirectoryId(directory),
        }
    }
}

/// The whole state of one simulation. It runs on one thread, together with the nodes.
pub(crate) struct SimulatedCluster {
    pub(crate) history: History,
    pub(crate) network: Network,
    disks: RefCell<BTreeMap<NodeId, Disk>>,
    running: RefCell<BTreeMap<NodeId, RunningNode>>,
    tasks: RefCell<Vec<JoinHandle<()>>>,
    /// Extra processes that share a node id with a current process. Each was either left running
    /// when its node restarted with a new disk, or started on a copy of a node's disk.
    stale_processes: RefCell<Vec<RunningNode>>,
    incarnations: Cell<u64>,
    rng: RefCell<Rng>,
    /// The number of entries between snapshots, for the nodes that start from now on.
    pub(crate) snapshot_every: Cell<u64>,
    /// The nodes that a background task is restarting. Random crashes and disk replacements skip
    /// these nodes.
    bouncing: RefCell<BTreeSet<NodeId>>,
    pub(crate) is_over: Cell<bool>,
}

#[derive(Clone)]
pub(crate) struct RunningNode {
    incarnation: u64,
    pub(crate) raft: Raft,
    pub(crate) state: StateMachineHandle,
    /// The number of power failures that the disk had seen when this process started.
    crashes: u64,
}

impl SimulatedCluster {
    pub(crate) fn new(seed: u64) -> Rc<Self> {
        let mut rng = Rng::new(seed);
        let history = History::default();
        Rc::new(Self {
            network: Network::new(rng.fork(), history.clone()),
            history,
            disks: RefCell::new(NODE_IDS.map(|node| (node, Disk::new(&mut rng))).into()),
            running: RefCell::default(),
            tasks: RefCell::default(),
            stale_processes: RefCell::default(),
            incarnations: Cell::new(0),
            snapshot_every: Cell::new(if rng.chance(50) { 50 } else { RARE_SNAPSHOTS }),
            rng: RefCell::new(rng),
            bouncing: RefCell::default(),
            is_over: Cell::new(false),
        })
    }

    pub(crate) fn with_rng<R>(&self, f: impl FnOnce(&mut Rng) -> R) -> R {
        f(&mut self.rng.borrow_mut())
    }

    fn disk(&self, node: NodeId) -> Disk {
        self.disks.borrow()[&node].clone()
    }

    /// Returns the membership record that matches the node's current disk.
    pub(crate) fn member(&self, node: NodeId) -> Member {
        Member {
            directory: self.disk(node).directory,
            address: node.to_string(),
        }
    }

    /// Creates a cluster with a random latency. At random, the cluster either starts with three
    /// voters or grows from a single voter.
    pub(crate) async fn create_cluster(self: &Rc<Self>) {
        self.create_three_voter_cluster(true).await;
    }

    pub(crate) async fn create_three_voter_cluster(self: &Rc<Self>, may_grow: bool) {
        let distance =
            ONE_WAY_LATENCIES_MS[self.with_rng(|rng| rng.index(ONE_WAY_LATENCIES_MS.len()))];
        self.network
            .set_min_latency(Duration::from_millis(distance));
        let grows = may_grow && self.with_rng(|rng| rng.chance(40));
        self.history.update_counts(|counts| {
            counts.far_apart += u64::from(distance > 20);
            counts.grown += u64::from(grows);
        });
        if grows {
            let commands = self.with_rng(|rng| rng.below(2000));
            self.grow_from_first_node(commands).await;
        } else {
            self.initialize(&NODE_IDS).await;
        }
    }

    /// Starts `voters` as a new cluster, and returns the first of them.
    async fn initialize(self: &Rc<Self>, voters: &[NodeId]) -> Raft {
        for node in voters {
            self.start_node(*node).await;
        }
        let members = voters.iter().map(|node| (*node, self.member(*node)));
        let first = self.node(voters[0]).expect("it was started").raft;
        first
            .initialize(members.collect())
            .await
            .expect("it is empty");
        first
    }

    /// Commits commands while the first node is alone, and then starts the other nodes, which have
    /// to catch up when they join.
    pub(crate) async fn grow_from_first_node(self: &Rc<Self>, commands: u64) {
        let first = self.initialize(&NODE_IDS[..1]).await;
        let mut leadership = first.leadership();
        let leads = leadership.wait_for(|now| now.leader.is_some());
        leads.await.expect("it runs");
        for number in 0..commands {
            let command = format!("alone:{number}").into_bytes();
            let applied = first.propose(command.clone()).await.expect("it is alone");
            self.history.on_acknowledged(applied.index, command);
        }
        for node in &NODE_IDS[1..] {
            self.start_node(*node).await;
        }
    }

    pub(crate) async fn start_node(self: &Rc<Self>, node: NodeId) {
        self.start_with_write_delay(node, None).await;
    }

    /// Restarts a node with a disk whose writes take up to `delay`.
    pub(crate) async fn restart_with_write_delay(self: &Rc<Self>, node: NodeId, delay: Duration) {
        self.kill_node(node, false);
        self.start_with_write_delay(node, Some(delay)).await;
    }

    /// Starts a second process on a copy of the disk of `node`. The clone can call other nodes, but
    /// calls to `node` reach the original.
    pub(crate) async fn start_second_process_on_disk_copy(&self, node: NodeId) {
        let Disk { disk, directory } = self.disk(node);
        let incarnation = u64::MAX;
        let mut config = self.config(node, directory);
        config.io = IoMode::Task {
            delay_max: Duration::from_millis(1),
        };
        config.seed = Some(self.with_rng(Rng::next_u64));
        let (machine, state) = HashingStateMachine::new(node, self.history.clone());
        let transport = Arc::new(ProcessTransport {
            node,
            incarnation,
            network: self.network.clone(),
        });
        self.network.allow_calls_from_stale_process(incarnation);
        let raft = Raft::start(
            config,
            Arc::new(disk.fork().mount()),
            "/q".into(),
            transport,
            machine,
        )
        .await
        .unwrap();
        self.stale_processes.borrow_mut().push(RunningNode {
            incarnation,
            raft,
            state,
            crashes: 0,
        });
    }

    fn config(&self, node: NodeId, directory: DirectoryId) -> RaftConfig {
        let mut config = RaftConfig::new(ClusterId([9; 16]), node, directory);
        config.command_size_max = 1 << 10;
        config.segment_size = 68 << 10;
        config.snapshot_every = self.snapshot_every.get();
        config.entries_kept = 5;
        config
    }

    async fn start_with_write_delay(self: &Rc<Self>, node: NodeId, delay: Option<Duration>) {
        let incarnation = self.incarnations.get() + 1;
        self.incarnations.set(incarnation);
        let Disk { disk, directory } = self.disk(node);
        let mut config = self.config(node, directory);
        let is_slow = self.with_rng(|rng| rng.chance(8));
        let delay_us = self.with_rng(|rng| rng.below(if is_slow { 250_000 } else { 4000 }));
        self.history
            .update_counts(|counts| counts.slow_disks += u64::from(is_slow));
        config.io = IoMode::Task {
            delay_max: delay.unwrap_or_else(|| Duration::from_micros(delay_us)),
        };
        config.seed = Some(self.with_rng(Rng::next_u64));
        if self.with_rng(|rng| rng.chance(20)) {
            // Schedule a power failure within the next 40 disk operations, so that it may interrupt
            // the node's startup.
            self.with_rng(|rng| disk.crash_in(rng.below(40), rng.next_u64()));
        }
        disk.limit_space(None);
        disk.refuse_writes(false);
        let (raft, state, crashes) = loop {
            let (machine, state) = HashingStateMachine::new(node, self.history.clone());
            let transport = ProcessTransport {
                node,
                incarnation,
                network: self.network.clone(),
            };
            let fs = Arc::new(disk.mount());
            let dir = PathBuf::from("/q");
            let crashes = disk.counts().crashes;
            let started = Raft::start(config.clone(), fs, dir, Arc::new(transport), machine).await;
            match started {
                Ok(raft) if crashes == disk.counts().crashes => break (raft, state, crashes),
                Err(error) if crashes == disk.counts().crashes => {
                    panic!("node {node} did not start: {error:?}")
                }
                _ => self.history.update_counts(|counts| counts.power_cuts += 1),
            }
        };
        disk.call_off_crash();
        state.mark_startup_finished();
        self.network.attach(node, incarnation, raft.clone());
        let running = RunningNode {
            incarnation,
            raft: raft.clone(),
            state,
            crashes,
        };
        self.running.borrow_mut().insert(node, running);
        self.spawn(Rc::clone(self).watch_node(node, incarnation, raft.clone()));
        let member = self.member(node);
        self.spawn(Rc::clone(self).maintain_membership(node, member, raft));
    }

    /// Spawns a background task. If it panics, so does [`SimulatedCluster::propagate_task_panics`].
    fn spawn(&self, task: impl Future<Output = ()> + 'static) {
        let task = tokio::task::spawn_local(task);
        self.tasks.borrow_mut().push(task);
    }

    /// Panics if a background task has panicked.
    pub(crate) async fn propagate_task_panics(&self) {
        for task in self.tasks.take() {
            if task.is_finished() {
                task.await.unwrap();
            }
        }
    }

    /// Records each term in which this process is the leader, to detect two leaders in one term.
    /// Also panics if Raft reports a fatal error, unless the test has stopped or replaced the
    /// process, or cut its power.
    async fn watch_node(self: Rc<Self>, node: NodeId, incarnation: u64, raft: Raft) {
        let mut leadership = raft.leadership();
        loop {
            let now = *leadership.borrow_and_update();
            if now.leader == Some(node) {
                self.history.on_leader_seen(now.term, node);
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                fatal = raft.fatal() => {
                    let is_expected = !self.is_current_process(node, incarnation) || self.has_lost_power(node);
                    assert!(is_expected, "node {node} failed: {fatal}");
                    return;
                }
            }
        }
    }

    /// Whether the node's disk has lost power since its process started, so that the process should
    /// count as dead.
    fn has_lost_power(&self, node: NodeId) -> bool {
        let running = self.running.borrow();
        running
            .get(&node)
            .is_some_and(|now| now.crashes != self.disk(node).disk.counts().crashes)
    }

    /// Returns the node's current process, or occasionally an old process that has the same node
    /// id.
    pub(crate) fn pick_current_or_replaced_process(&self, node: NodeId) -> Option<RunningNode> {
        let stale_processes = self.stale_processes.borrow();
        let mut stale_processes = stale_processes.iter();
        let namesake = stale_processes.find(|running| running.raft.metrics().node == node);
        let namesake = namesake.filter(|_| self.with_rng(|rng| rng.chance(20)));
        namesake.cloned().or_else(|| self.node(node))
    }

    /// Whether `incarnation` is the number of the node's current process.
    pub(crate) fn is_current_process(&self, node: NodeId, incarnation: u64) -> bool {
        let running = self.running.borrow();
        running
            .get(&node)
            .is_some_and(|now| now.incarnation == incarnation)
    }

    pub(crate) fn is_running(&self, node: NodeId) -> bool {
        self.running.borrow().contains_key(&node)
    }

    /// Kills the node's process. With `is_power_cut`, the disk may also lose unsynced data.
    pub(crate) fn kill_node(&self, node: NodeId, is_power_cut: bool) {
        let Some(running) = self.running.borrow_mut().remove(&node) else {
            return;
        };
        self.network.detach(node);
        let disk = self.disk(node).disk;
        if running.crashes != disk.counts().crashes {
            self.history.update_counts(|counts| counts.power_cuts += 1);
        } else if is_power_cut {
            disk.crash(self.with_rng(Rng::next_u64));
            self.history.update_counts(|counts| counts.power_cuts += 1);
        } else {
            disk.kill();
            self.history.update_counts(|counts| counts.kills += 1);
        }
        // Shut down only to free the node's memory. The simulated disk already rejects all writes
        // from the killed process.
        tokio::task::spawn_local(async move { running.raft.shutdown().await });
    }

    pub(crate) fn node(&self, node: NodeId) -> Option<RunningNode> {
        self.running.borrow().get(&node).cloned()
    }

    pub(crate) fn random_node(&self) -> Option<RunningNode> {
        let index = self.with_rng(|rng| rng.index(NODE_IDS.len()));
        self.node(NODE_IDS[index])
    }

    /// Takes one random action: injects a fault, heals the network, or triggers a snapshot.
    pub(crate) async fn take_random_action(self: &Rc<Self>) {
        match self.with_rng(|rng| rng.below(18)) {
            0..=2 => {
                let node = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
                self.crash_and_restart(vec![node]);
            }
            3 => {
                let spared = self.with_rng(|rng| rng.index(NODE_IDS.len()));
                self.crash_and_restart(
                    NODE_IDS
                        .iter()
                        .copied()
                        .filter(|node| *node != NODE_IDS[spared])
                        .collect(),
                );
            }
            4 => self.crash_and_restart(NODE_IDS.to_vec()),
            5 | 6 => self.isolate_random_node(),
            7 => {
                let from = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
                let to = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
                self.network.cut_one_way(from, to);
            }
            8 => {
                let (percent, delay) =
                    self.with_rng(|rng| (rng.below(25), 100 + rng.below(12_000)));
                self.network.set_loss_and_delay(percent, delay);
            }
            9 => {
                if let Some(running) = self.random_node() {
                    // Ignore errors, because the node may be stopping.
                    let _ = running.raft.trigger_snapshot().await;
                }
            }
            10 | 11 => self.fill_random_disk_temporarily(),
            12..=14 => self.replace_random_disk_if_safe(),
            _ => {
                self.network.heal();
                self.network.set_loss_and_delay(0, 1000);
            }
        }
    }

    /// Makes a random disk full for up to five seconds. At random, either all writes fail or only
    /// the writes that grow a file.
    fn fill_random_disk_temporarily(self: &Rc<Self>) {
        let disk = self
            .disk(NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))])
            .disk;
        if self.with_rng(|rng| rng.chance(50)) {
            disk.limit_space(Some(0));
            self.history.update_counts(|counts| counts.full_disks += 1);
        } else {
            disk.refuse_writes(true);
            self.history
                .update_counts(|counts| counts.refused_writes += 1);
        }
        let lasts = Duration::from_millis(self.with_rng(|rng| rng.below(5000)));
        self.spawn(async move {
            sleep(lasts).await;
            disk.limit_space(None);
            disk.refuse_writes(false);
        });
    }

    /// Checks that a leader is elected when the old leader is dead, the node with the longest log
    /// has a full disk, and the third node lags. Returns `false` if this situation could not be set
    /// up.
    pub(crate) async fn check_election_with_full_disk_and_lagging_voter(self: &Rc<Self>) -> bool {
        self.wait_for_read_index().await.expect("all is well");
        while !self.are_all_nodes_voters() {
            sleep(Duration::from_millis(50)).await;
        }
        let leading = NODE_IDS.into_iter().find(|node| {
            let running = self.node(*node);
            running.is_some_and(|running| running.raft.metrics().leader == Some(*node))
        });
        let leader = leading.expect("it was just asked");
        let others: Vec<_> = NODE_IDS
            .into_iter()
            .filter(|node| *node != leader)
            .collect();
        let full = others[0];
        let late = others[1];
        let raft = self.node(leader).expect("it leads").raft;
        let propose = async |number: u64| {
            let mut command = format!("full:{number}:").into_bytes();
            command.resize(1000, b'.');
            let applied = raft.propose(command.clone()).await;
            let index = applied.expect("two are enough").index;
            self.history.on_acknowledged(index, command);
        };
        self.disk(full).disk.limit_space(Some(0));
        let is_full = || {
            self.node(full)
                .expect("it runs")
                .raft
                .metrics()
                .is_disk_full
        };
        let mut count = 0;
        while !is_full() {
            propose(count).await;
            count += 1;
        }
        self.network.cut_one_way(leader, late);
        self.network.cut_one_way(full, late);
        if timeout(Duration::from_secs(1), propose(count))
            .await
            .is_err()
        {
            // The scenario cannot be set up with this seed. It needs node `full` to store one more
            // entry in its remaining preallocated space, but that entry was not committed in time.
            return false;
        }
        self.kill_node(leader, false);
        self.network.heal();
        let begin = Instant::now();
        assert!(self.wait_for_read_index().await.is_some(), "no leader");
        let took = begin.elapsed();
        assert!(took < Duration::from_secs(10), "a leader after {took:?}");
        true
    }

    /// Restarts a random node with an empty disk. Like a careful operator, this acts only while all
    /// nodes are voters.
    fn replace_random_disk_if_safe(self: &Rc<Self>) {
        let node = NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))];
        if !self.are_all_nodes_voters() || !self.bouncing.borrow_mut().insert(node) {
            return;
        }
        if self.with_rng(|rng| rng.chance(30)) {
            self.make_process_stale(node);
        } else {
            self.kill_node(node, true);
        }
        self.replace_disk(node);
        let pause = Duration::from_millis(self.with_rng(|rng| rng.below(800)));
        let world = Rc::clone(self);
        self.spawn(async move {
            sleep(pause).await;
            world.start_node(node).await;
            if world.with_rng(|rng| rng.chance(50)) {
                // Restart the node once more, when it may have received only part of the log.
                sleep(Duration::from_millis(world.with_rng(|rng| rng.below(2000)))).await;
                world.kill_node(node, false);
                world.start_node(node).await;
            }
            world.bouncing.borrow_mut().remove(&node);
        });
    }

    /// Gives a node that is not running an empty disk.
    pub(crate) fn replace_disk(&self, node: NodeId) {
        let disk = self.with_rng(Disk::new);
        self.disks.borrow_mut().insert(node, disk);
        self.history
            .update_counts(|counts| counts.replaced_disks += 1);
    }

    /// Turns a node's process into a zombie: it keeps running, but the network delivers no more
    /// calls to it. After a random delay, the network delivers the zombie's outgoing calls, even if
    /// a new process has taken over its node id.
    fn make_process_stale(&self, node: NodeId) {
        let Some(running) = self.running.borrow_mut().remove(&node) else {
            return;
        };
        self.network.detach(node);
        self.history
            .update_counts(|counts| counts.stale_processes += 1);
        let network = self.network.clone();
        let incarnation = running.incarnation;
        let silent = Duration::from_millis(self.with_rng(|rng| rng.below(8000)));
        self.spawn(async move {
            sleep(silent).await;
            network.allow_calls_from_stale_process(incarnation);
        });
        self.stale_processes.borrow_mut().push(running);
    }

    /// Whether there is a leader, and its committed membership lists every node as a voter. Each
    /// node must be listed with the disk that it has now, not with an earlier one.
    pub(crate) fn are_all_nodes_voters(&self) -> bool {
        let metrics = NODE_IDS
            .into_iter()
            .filter_map(|node| Some(self.node(node)?.raft.metrics()));
        let leading = metrics.filter(|metrics| metrics.leader == Some(metrics.node));
        leading
            .max_by_key(|metrics| metrics.term)
            .is_some_and(|metrics| {
                let voters = NODE_IDS.map(|node| (node, self.member(node)));
                let is_committed = metrics.membership_at < Some(metrics.high_watermark);
                is_committed && metrics.voter_sets.len() == 1 && metrics.voters == voters.into()
            })
    }

    fn isolate_random_node(&self) {
        self.isolate(NODE_IDS[self.with_rng(|rng| rng.index(NODE_IDS.len()))]);
    }

    pub(crate) fn isolate(&self, lonely: NodeId) {
        for other in NODE_IDS.into_iter().filter(|node| *node != lonely) {
            self.network.cut_one_way(lonely, other);
            self.network.cut_one_way(other, lonely);
        }
        self.history.update_counts(|counts| counts.partitions += 1);
    }

    /// Kills `nodes` or cuts their power, and restarts each node after a random pause. A power cut
    /// may be delayed to interrupt a write.
    fn crash_and_restart(self: &Rc<Self>, nodes: Vec<NodeId>) {
        let is_power_cut = self.with_rng(|rng| rng.chance(70));
        for node in nodes {
            if !self.bouncing.borrow_mut().insert(node) {
                continue;
            }
            let is_midway = is_power_cut && self.with_rng(|rng| rng.chance(60));
            if is_midway {
                let disk = self.disk(node).disk;
                self.with_rng(|rng| disk.crash_in(rng.below(12), rng.next_u64()));
            } else {
                self.kill_node(node, is_power_cut);
            }
            let pause = Duration::from_millis(self.with_rng(|rng| rng.below(800)));
            let world = Rc::clone(self);
            self.spawn(async move {
                if is_midway {
                    world.wait_for_power_cut(node).await;
                    world.kill_node(node, true);
                }
                sleep(pause).await;
                world.start_node(node).await;
                world.bouncing.borrow_mut().remove(&node);
            });
        }
    }

    /// Waits for a scheduled power failure, but at most 200 ms, because an idle node may not write
    /// enough to trigger it.
    async fn wait_for_power_cut(&self, node: NodeId) {
        for _ in 0..200 {
            if self.has_lost_power(node) || !self.is_running(node) {
                return;
            }
            sleep(Duration::from_millis(1)).await;
        }
    }

    /// Tells the clients to stop, heals the network and the full disks, and waits until every node
    /// is a voter again.
    pub(crate) async fn heal_and_wait_for_voters(self: &Rc<Self>) {
        self.is_over.set(true);
        self.network.heal();
        self.network.set_loss_and_delay(0, 1000);
        for disk in self.disks.borrow().values() {
            disk.disk.limit_space(None);
            disk.disk.refuse_writes(false);
        }
        while !self.bouncing.borrow().is_empty() {
            sleep(Duration::from_millis(10)).await;
        }
        // Stop the stale processes, which share a node id with a current process. A stale process
        // could otherwise stay the leader forever.
        for namesake in self.stale_processes.take() {
            namesake.raft.shutdown().await;
        }
        let healed = Instant::now();
        assert!(
            self.wait_for_read_index().await.is_some(),
            "liveness: no leader"
        );
        let took = u64::try_from(healed.elapsed().as_millis()).unwrap();
        self.history
            .update_counts(|counts| counts.leader_after_ms_max = took.max(1));
        assert!(
            took < 10_000,
            "liveness: no leader for {took} ms without faults"
        );
        while !self.are_all_nodes_voters() {
            let lasted = healed.elapsed();
            assert!(
                lasted < Duration::from_mins(1),
                "liveness: an empty disk is not taken in"
            );
            sleep(Duration::from_millis(50)).await;
        }
    }

    /// Checks that all nodes have the same state and that no acknowledged command is lost. Call
    /// this after all clients have stopped.
    pub(crate) async fn assert_nodes_agree_and_lost_no_command(&self) {
        let mut states = self.read_node_states_once_caught_up().await;
        for _ in 0..10 {
            // Read the states again if their indexes differ. A proposal with an unknown outcome may
            // have been committed between the reads.
            if states.iter().any(|state| state.last != states[0].last) {
                states = self.read_node_states_once_caught_up().await;
            }
        }
        assert!(
            states.iter().all(|state| *state == states[0]),
            "M1: {states:?}"
        );
        self.history
            .assert_no_command_lost_or_duplicated(states[0].last);
        for disk in self.disks.borrow().values() {
            let counts = disk.disk.counts();
            self.history.update_counts(|sum| {
                sum.torn_writes += counts.torn;
                sum.lost_writes += counts.lost;
            });
        }
    }

    /// Waits until every node has applied all entries that are committed now, and returns each
    /// node's state.
    async fn read_node_states_once_caught_up(&self) -> Vec<AppliedIndexAndHash> {
        let read = self.wait_for_read_index().await;
        let mut states = Vec::new();
        for node in NODE_IDS {
            let running = self.node(node).expect("all nodes are back");
            let mut applied = running.raft.applied();
            let reached = applied.wait_for(|applied| *applied >= read);
            let waited = timeout(Duration::from_secs(10), reached).await;
            assert!(waited.is_ok(), "liveness: node {node} does not catch up");
            states.push(running.state.current_state());
        }
        states
    }

    /// Waits until a majority confirms some node as the leader, and returns that leader's read
    /// index. Returns `None` after 20 seconds.
    async fn wait_for_read_index(&self) -> Option<LogIndex> {
        let begin = Instant::now();
        while begin.elapsed() < Duration::from_secs(20) {
            for node in NODE_IDS {
                if let Some(running) = self.node(node)
                    && let Ok(read) = running.raft.barrier().await
                {
                    return Some(read);
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
        None
    }
}
