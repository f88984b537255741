//! The public handle of a Raft node. It connects openraft with the log, the state machine, the
//! network and the election timer.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::async_runtime::WatchReceiver as _;
use openraft::errors::{ChangeMembershipError, ClientWriteError, LinearizableReadError, RaftError};
use openraft::{
    ChangeMembers, Config, LinearizerOption, ReadPolicy, ServerState, SnapshotPolicy,
    StepDownPolicy,
};
use ottla_platform::sync::Mutex;
use tokio::sync::watch;

use crate::config::RaftConfig;
use crate::elections::{ElectionDriver, ElectionTimer, OPENRAFT_LEADER_LEASE};
use crate::engine::{self, Command, Engine, EngineMetrics, FatalEngineError, ServerMetrics, Vote};
use crate::error::{
    BarrierError, Fatal, InitializeError, MembershipError, ProposeError, StartError,
};
use crate::fs::Fs;
use crate::handler::{LogDivergedFlag, SnapshotAssembler};
use crate::jitter;
use crate::log::LogStore;
use crate::machine::StateMachineAdapter;
use crate::members::{Change, Seen};
use crate::network::Network;
use crate::ports::{StateMachine, Transport};
use crate::progress::CatchUpTimes;
use crate::repair;
use crate::rpc::MemberIdentity;
use crate::snapshot::SnapshotStore;
use crate::types::{Leadership, LogIndex, Member, NodeId, Term};
use crate::{Applied, Metrics};

#[cfg(test)]
mod tests;

/// The subdirectory that holds the log.
pub(crate) const LOG_DIR: &str = "log";
pub(crate) const SNAPSHOTS_DIR: &str = "snapshots";
/// The maximum number of entries in one append request. [`LogStore`] separately limits the size of
/// a request's entries in bytes.
const ENTRIES_PER_APPEND_MAX: u64 = 300;
/// How long `Raft::barrier` waits for a majority to confirm this node's leadership. The
/// confirmation can take two round trips, because openraft sends a new heartbeat only after the
/// previous heartbeat has been answered.
const LEADERSHIP_CONFIRMATION_TIMEOUT: Duration = Duration::from_millis(1500);

/// A handle to a running node of a quorum. Clones refer to the same node.
///
/// The node runs on the runtime that started it. Every method may be called from any thread.
#[derive(Clone)]
pub struct Raft {
    pub(crate) inner: Arc<RaftInner>,
}

pub(crate) struct RaftInner {
    pub(crate) config: RaftConfig,
    pub(crate) engine: Engine,
    pub(crate) log: LogStore,
    pub(crate) elections: ElectionDriver,
    /// The received part of the snapshot that a leader is sending.
    pub(crate) snapshot_assembler: Mutex<SnapshotAssembler>,
    pub(crate) log_diverged: LogDivergedFlag,
    snapshots: SnapshotStore,
    pub(crate) network: Network,
    /// Each proposal in progress holds this lock in shared mode. A leadership transfer takes it
    /// exclusively.
    pub(crate) proposal_lock: tokio::sync::RwLock<()>,
    /// A proposal holds this lock while it waits for a new leader to commit its first entry. The
    /// lock keeps waiting proposals in order.
    proposal_order_lock: tokio::sync::Mutex<()>,
    progress: CatchUpTimes,
    applied: watch::Receiver<Option<LogIndex>>,
    leadership: watch::Receiver<Leadership>,
    fatal: watch::Receiver<Option<Fatal>>,
}

impl std::fmt::Debug for Raft {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Raft")
            .field("node", &self.inner.config.node)
            .finish_non_exhaustive()
    }
}

impl Raft {
    /// Whether `dir` holds a log. [`Raft::start`] creates a log if there is none, so a caller that
    /// expects an existing log must check first.
    ///
    /// # Errors
    ///
    /// The directory exists and can't be read.
    pub fn has_log(fs: &dyn Fs, dir: &Path) -> io::Result<bool> {
        LogStore::exists_in(fs, &dir.join(LOG_DIR))
    }

    /// Opens the log and the snapshots in `dir`, restores the state machine, and rejoins the quorum
    /// that is recorded there. Must be called within a tokio runtime.
    ///
    /// If this node is the only voter, it elects itself at once.
    ///
    /// # Errors
    ///
    /// See [`StartError`].
    pub async fn start(
        config: RaftConfig,
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        transport: Arc<dyn Transport>,
        machine: impl StateMachine,
    ) -> Result<Self, StartError> {
        Self::start_boxed(config, fs, dir, transport, Box::new(machine)).await
    }

    /// Boxes the future of `open_and_start`. Otherwise every crate that awaits `start` would
    /// compile openraft's generic code again.
    fn start_boxed(
        config: RaftConfig,
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        transport: Arc<dyn Transport>,
        machine: Box<dyn StateMachine>,
    ) -> Pin<Box<dyn Future<Output = Result<Self, StartError>> + Send>> {
        Box::pin(Self::open_and_start(config, fs, dir, transport, machine))
    }

    async fn open_and_start(
        config: RaftConfig,
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        transport: Arc<dyn Transport>,
        machine: Box<dyn StateMachine>,
    ) -> Result<Self, StartError> {
        if config.segment_size <= 64 << 10 {
            return Err(StartError::Config("a segment must be larger than 64 KiB"));
        }
        jitter::seed_this_thread(config.seed);
        fs.create_dir(&dir).map_err(|source| StartError::Io {
            action: "create directory",
            path: dir.clone(),
            source,
        })?;
        let snapshots = SnapshotStore::open(Arc::clone(&fs), dir.join(SNAPSHOTS_DIR), config.io)?;
        let coverage = snapshots.watch_status();
        let machine = StateMachineAdapter::open(machine, snapshots.clone(), &config)?;
        let applied = machine.watch_applied_index();
        let snapshot_due = machine.watch_snapshot_due();
        let log = LogStore::open(&fs, dir.join(LOG_DIR), &config, Some(coverage))?;
        let covered = machine.last_applied().map(|id| id.index);
        repair::check_snapshot_includes_purged_entries(&dir, log.last_purged_index(), covered)?;
        if let Some(snapshot) = machine.last_applied() {
            let replaced = log.align_with_snapshot(snapshot).await;
            replaced.map_err(|source| StartError::Io {
                action: "remove the entries that a snapshot replaces from",
                path: dir.join(LOG_DIR),
                source,
            })?;
        }
        let election_timer = ElectionTimer::new();
        let are_heartbeats_paused = Arc::default();
        let network = Network {
            transport,
            cluster: config.cluster,
            local: MemberIdentity {
                node: config.node.0,
                directory: config.directory.0,
            },
            peer_answers: Arc::default(),
            heartbeat: config.timing.heartbeat,
            election_timer: election_timer.clone(),
            are_heartbeats_paused: Arc::clone(&are_heartbeats_paused),
            server: Arc::default(),
            log: log.clone(),
        };
        let engine_config = Arc::new(openraft_config(&config)?);
        let engine = Engine::new(
            config.node,
            engine_config,
            network.clone(),
            log.clone(),
            machine,
        );
        let engine = engine
            .await
            .map_err(|error| StartError::Engine(fatal_error(error)))?;
        network.server.get_or_init(|| engine.server_metrics());
        let elections = ElectionDriver {
            node: config.node,
            directory: config.directory,
            timing: config.timing,
            election_timer,
            log: log.clone(),
            are_heartbeats_paused,
            is_leaving: Arc::default(),
        };
        let stood = elections.elect_if_sole_voter(&engine).await;
        stood.map_err(|error| StartError::Engine(fatal_error(error)))?;
        tokio::spawn(elections.clone().run(engine.clone()));
        tokio::spawn(log.retry_preallocation_periodically());
        tokio::spawn(take_snapshots_when_due(engine.clone(), snapshot_due));
        let (leadership, fatal) =
            spawn_status_publisher(&engine, &log, elections.election_timer.watch_leader_lost());
        let progress = CatchUpTimes::start_tracking(&engine);
        let log_diverged =
            LogDivergedFlag::load_and_spawn_tasks(fs, &dir, &config, leadership.clone())?;
        let inner = RaftInner {
            config,
            engine,
            log,
            elections,
            snapshot_assembler: Mutex::default(),
            log_diverged,
            snapshots,
            network,
            proposal_lock: tokio::sync::RwLock::default(),
            proposal_order_lock: tokio::sync::Mutex::default(),
            progress,
            applied,
            leadership,
            fatal,
        };
        Ok(Self {
            inner: Arc::new(inner),
        })
    }

    /// Whether this node has any Raft state: either `initialize` was called on this node, or it has
    /// stored another node's vote or entries.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub async fn is_initialized(&self) -> Result<bool, Fatal> {
        self.inner
            .engine
            .is_initialized()
            .await
            .map_err(fatal_error)
    }

    /// Creates a quorum with these voters. Exactly one node of a new cluster calls this, once.
    ///
    /// # Errors
    ///
    /// The node is already initialized or has stopped, or `members` does not include this node with
    /// its directory id.
    pub async fn initialize(
        &self,
        members: BTreeMap<NodeId, Member>,
    ) -> Result<(), InitializeError> {
        let config = &self.inner.config;
        if members.get(&config.node).map(|own| own.directory) != Some(config.directory) {
            return Err(InitializeError::NotAMember);
        }
        self.inner
            .engine
            .initialize(members)
            .await
            .map_err(|error| match error {
                RaftError::APIError(openraft::errors::InitializeError::NotAllowed(_)) => {
                    InitializeError::NotEmpty
                }
                RaftError::APIError(_) => InitializeError::NotAMember,
                RaftError::Fatal(error) => InitializeError::Stopped(fatal_error(error)),
            })
    }

    /// The largest command that [`Raft::propose`] takes, in bytes.
    pub fn command_size_max(&self) -> usize {
        usize::try_from(self.inner.config.command_size_max).unwrap_or(usize::MAX)
    }

    /// Replicates `command`, waits until this node has applied it, and returns the state machine's
    /// response. Concurrent proposals are appended in the order in which they were started.
    ///
    /// # Errors
    ///
    /// See [`ProposeError`]. The command may still be applied after `OutcomeUnknown`, or after
    /// `Stopped` if the node stopped during the call. All other errors mean that the command was
    /// not accepted.
    pub async fn propose(&self, command: Vec<u8>) -> Result<Applied, ProposeError> {
        let inner = &*self.inner;
        inner.check_running()?;
        let max = self.command_size_max();
        if command.len() > max {
            return Err(ProposeError::TooLarge {
                size: command.len(),
                max,
            });
        }
        let _proposing = inner.proposal_lock.read().await;
        let term = inner.wait_for_commit_in_own_term().await;
        let term = term.map_err(|leader| ProposeError::NotLeader { leader })?;
        let Some(_claim) = inner.log.reserve_space(command.len()).await else {
            return Err(ProposeError::DiskFull);
        };
        let command = Command(command.into());
        let written = tokio::select! {
            biased;
            written = inner.engine.client_write(command) => written,
            () = inner.wait_for_leadership_loss(term) => return Err(ProposeError::OutcomeUnknown),
        };
        match written {
            Ok(written) => Ok(Applied {
                index: LogIndex(written.log_id.index),
                response: written.data.0,
            }),
            Err(RaftError::APIError(ClientWriteError::ForwardToLeader(forward))) => {
                Err(ProposeError::NotLeader {
                    leader: forward.leader_id,
                })
            }
            // This node has discarded the entry. The outcome is still unknown, because a node with
            // a copy may be elected and commit it.
            Err(RaftError::APIError(_)) => Err(ProposeError::OutcomeUnknown),
            Err(RaftError::Fatal(error)) => Err(ProposeError::Stopped(fatal_error(error))),
        }
    }

    /// Waits until a majority has confirmed that this node is the leader, and this node has applied
    /// every command that was committed before the call (invariant Q3). A subsequent read of the
    /// state machine is linearizable.
    ///
    /// # Errors
    ///
    /// - This node is not the leader, or has stopped.
    /// - This node has paused its heartbeats to let another voter lead.
    /// - The leadership was not confirmed, or the commands were not applied, within 1.5 s.
    pub async fn barrier(&self) -> Result<LogIndex, BarrierError> {
        let inner = &*self.inner;
        inner.check_running()?;
        let (term, leader) = inner.current_term_and_leader();
        if leader != Some(inner.config.node) {
            return Err(BarrierError::NotLeader { leader });
        }
        // Fail if this leader has paused its heartbeats to let another voter lead. The leadership
        // check below sends heartbeats, which would defeat the pause.
        if inner
            .elections
            .are_heartbeats_paused
            .load(Ordering::Relaxed)
        {
            return Err(BarrierError::NoQuorum);
        }
        let by_majority = LinearizerOption::from(ReadPolicy::ReadIndex)
            .with_wait_timeout(LEADERSHIP_CONFIRMATION_TIMEOUT);
        let confirmed = tokio::select! {
            biased;
            confirmed = inner.engine.ensure_linearizable(by_majority) => confirmed,
            () = tokio::time::sleep(LEADERSHIP_CONFIRMATION_TIMEOUT) => return Err(BarrierError::NoQuorum),
            () = inner.wait_for_leadership_loss(term) => {
                return Err(BarrierError::NotLeader { leader: inner.current_term_and_leader().1 });
            }
        };
        match confirmed {
            Ok(read) => Ok(LogIndex(read.index())),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(BarrierError::NotLeader {
                    leader: forward.leader_id,
                })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(BarrierError::NoQuorum)
            }
            Err(RaftError::Fatal(error)) => Err(BarrierError::Stopped(fatal_error(error))),
        }
    }

    /// Watches the current term and leader.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.inner.leadership.clone()
    }

    /// This node's id.
    pub fn node(&self) -> NodeId {
        self.inner.config.node
    }

    /// Returns the current leader, if known. This is cheaper than [`Raft::metrics`], which copies
    /// the whole membership.
    pub fn leader(&self) -> Option<NodeId> {
        self.inner.current_term_and_leader().1
    }

    /// The time since this process last received a Raft RPC from a leader, or `None` if it has
    /// received none yet.
    pub fn since_leader(&self) -> Option<Duration> {
        self.inner
            .elections
            .election_timer
            .lock_last_leader_call_time()
            .map(|at| at.elapsed())
    }

    /// Records that another member of the quorum has contacted this process by other means than a
    /// Raft call. A process that no member has contacted yet might be running on a copy of a live
    /// node's disk, so it waits longer before it starts an election.
    pub fn note_reached(&self) {
        self.inner.elections.election_timer.record_rpc_from_member();
    }

    /// How long the current write to the log has taken so far, or zero if there is none.
    pub fn write_age(&self) -> Duration {
        self.inner.log.write_timer().current_write_age()
    }

    /// Whether this node refuses the leader's entries and snapshots because they contradict its own
    /// committed entries.
    pub fn is_forked(&self) -> bool {
        self.inner.log_diverged.is_set()
    }

    /// The shortest duration among the recent writes to the log.
    pub fn write_time(&self) -> Duration {
        self.inner.log.write_timer().shortest_recent_write()
    }

    /// Waits until the index of the current membership entry differs from `at`. Returns `false` if
    /// the node has stopped.
    pub async fn membership_after(&self, at: Option<LogIndex>) -> bool {
        let mut metrics = self.inner.engine.server_metrics();
        let changed = metrics
            .wait_until(|now| now.membership_config.log_id().map(|id| LogIndex(id.index)) != at);
        changed.await.is_ok()
    }

    /// Watches the index of the last applied entry. Blank entries and membership entries count too.
    pub fn applied(&self) -> watch::Receiver<Option<LogIndex>> {
        self.inner.applied.clone()
    }

    /// Returns this node's current status.
    pub fn metrics(&self) -> Metrics {
        let inner = &*self.inner;
        let engine = inner.engine.metrics().borrow_watched().clone();
        let next = |index: Option<u64>| LogIndex(index.map_or(0, |index| index + 1));
        let index = |id: engine::LogId| LogIndex(id.index);
        let membership = engine.membership_config.membership();
        let voters: BTreeSet<NodeId> = membership.voter_ids().collect();
        let voter_sets = membership.get_joint_config().clone();
        let (voters, observers) = membership
            .nodes()
            .map(|(node, member)| (*node, member.clone()))
            .partition(|(node, _)| voters.contains(node));
        let committed = inner
            .log
            .committed_index()
            .max(engine.last_applied.map(|id| id.index));
        Metrics {
            node: inner.config.node,
            term: Term(engine.vote.leader_id.term),
            leader: inner.current_term_and_leader().1,
            log_end: next(inner.log.last_index()),
            high_watermark: next(committed),
            applied: *inner.applied.borrow(),
            snapshot: engine.snapshot.map(index),
            purged: engine.purged.map(index),
            voters,
            voter_sets,
            observers,
            membership_at: engine.membership_config.log_id().map(index),
            replicas: inner
                .progress
                .replica_metrics(&engine, &inner.network.peer_answers),
            is_disk_full: inner.is_disk_full(),
        }
    }

    /// Adds a node as an observer, and returns the index of the membership entry. This does not
    /// wait for the node to catch up.
    ///
    /// # Errors
    ///
    /// See [`MembershipError`].
    pub async fn add_learner(
        &self,
        node: NodeId,
        member: Member,
    ) -> Result<LogIndex, MembershipError> {
        let added = BTreeMap::from([(node, member)]);
        self.propose_membership(ChangeMembers::AddNodes(added), false)
            .await
    }

    /// Changes a member's address. The member keeps its directory id, and therefore its identity.
    ///
    /// # Errors
    ///
    /// See [`MembershipError`].
    pub(crate) async fn set_address(
        &self,
        node: NodeId,
        address: String,
    ) -> Result<LogIndex, MembershipError> {
        let Metrics {
            voters, observers, ..
        } = self.metrics();
        let known = voters.get(&node).or_else(|| observers.get(&node));
        let Some(Member { directory, .. }) = known.cloned() else {
            return Err(MembershipError::NotALearner { node });
        };
        let member = Member { directory, address };
        let set = BTreeMap::from([(node, member)]);
        self.propose_membership(ChangeMembers::SetNodes(set), false)
            .await
    }

    /// Replaces the set of voters. Each of these nodes must already be a voter or an observer.
    /// Former voters that are not in the set leave the quorum.
    ///
    /// # Errors
    ///
    /// See [`MembershipError`].
    pub async fn change_voters(
        &self,
        voters: BTreeSet<NodeId>,
    ) -> Result<LogIndex, MembershipError> {
        self.propose_membership(ChangeMembers::ReplaceAllVoters(voters), false)
            .await
    }

    /// Removes an observer.
    ///
    /// # Errors
    ///
    /// See [`MembershipError`].
    pub(crate) async fn remove_learner(&self, node: NodeId) -> Result<LogIndex, MembershipError> {
        let removed = BTreeSet::from([node]);
        self.propose_membership(ChangeMembers::RemoveNodes(removed), false)
            .await
    }

    /// Sets whether this node is about to leave the quorum. A leaving leader pauses its heartbeats
    /// to let another voter be elected, and a leaving follower delays its own candidacy.
    pub fn set_leaving(&self, is_leaving: bool) {
        let elections = &self.inner.elections;
        elections.is_leaving.store(is_leaving, Ordering::Relaxed);
    }

    /// Carries out a change that [`members::next_change`](crate::members::next_change) has
    /// returned.
    ///
    /// # Errors
    ///
    /// See [`MembershipError`].
    pub async fn change_membership(&self, change: Change) -> Result<LogIndex, MembershipError> {
        match change {
            Change::AddLearner(Seen { node, member }) => self.add_learner(node, member).await,
            Change::RemoveLearner(node) | Change::Dismiss(node) => self.remove_learner(node).await,
            Change::Address(node, address) => self.set_address(node, address).await,
            Change::Voters(voters) => self.change_voters(voters).await,
            Change::FewerVotes(voters) => {
                let voters = ChangeMembers::ReplaceAllVoters(voters);
                self.propose_membership(voters, true).await
            }
        }
    }

    /// Proposes a membership change. With `keeps_observers`, removed voters become observers
    /// instead of leaving the quorum.
    async fn propose_membership(
        &self,
        change: ChangeMembers<NodeId, Member>,
        keeps_observers: bool,
    ) -> Result<LogIndex, MembershipError> {
        let inner = &*self.inner;
        inner.check_running()?;
        let term = inner.wait_for_commit_in_own_term().await;
        let term = term.map_err(|leader| MembershipError::NotLeader { leader })?;
        let changed = tokio::select! {
            biased;
            changed = inner.engine.change_membership(change, keeps_observers) => changed,
            () = inner.wait_for_leadership_loss(term) => return Err(MembershipError::OutcomeUnknown),
        };
        match changed {
            Ok(changed) => Ok(LogIndex(changed.log_id.index)),
            Err(RaftError::APIError(ClientWriteError::ChangeMembershipError(error))) => {
                Err(match error {
                    ChangeMembershipError::EmptyMembership(_) => MembershipError::NoVoters,
                    ChangeMembershipError::LearnerNotFound(missing) => {
                        MembershipError::NotALearner {
                            node: missing.node_id,
                        }
                    }
                    // Of openraft's remaining errors, only "change in progress" can occur with the
                    // features that this crate uses.
                    _ => MembershipError::InProgress,
                })
            }
            // The outcome is unknown, because a change of the voters takes two entries (joint
            // consensus) and the first may be committed.
            Err(RaftError::APIError(_)) => Err(MembershipError::OutcomeUnknown),
            Err(RaftError::Fatal(error)) => Err(MembershipError::Stopped(fatal_error(error))),
        }
    }

    /// Requests a snapshot, which is taken in the background.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub async fn trigger_snapshot(&self) -> Result<(), Fatal> {
        self.inner
            .engine
            .trigger()
            .snapshot()
            .await
            .map_err(fatal_error)
    }

    /// Requests a purge of the entries up to and including `upto`. Entries after the latest
    /// snapshot are not purged. The purge may be delayed while the entries are being sent to a
    /// follower. [`Metrics::purged`] shows the progress.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub async fn trigger_purge(&self, upto: LogIndex) -> Result<(), Fatal> {
        let trigger = self.inner.engine.trigger();
        trigger.purge_log(upto.0).await.map_err(fatal_error)
    }

    /// Waits for a fatal error, after which the process must exit. This never returns while the
    /// node is healthy, and [`Raft::shutdown`] does not make it return.
    pub async fn fatal(&self) -> Fatal {
        let mut watched = self.inner.fatal.clone();
        loop {
            if let Some(fatal) = &*watched.borrow_and_update() {
                return fatal.clone();
            }
            if watched.changed().await.is_err() {
                // The node was shut down normally, so there will never be an error to report.
                std::future::pending::<()>().await;
            }
        }
    }

    /// Stops the node and flushes its log. Afterwards the node no longer writes to its directory.
    /// Later proposals fail, though not always with `Stopped`: a follower, for example, still
    /// returns `NotLeader`.
    pub async fn shutdown(&self) {
        self.inner.snapshots.stop_waiting_for_space();
        self.inner.log.stop_waiting_for_space();
        if let Err(error) = self.inner.engine.shutdown().await {
            tracing::warn!(%error, "the consensus engine did not stop cleanly");
        }
        self.inner.snapshots.close().await;
        // Ignore a failed flush. The log reports its own failures, and all acknowledged writes are
        // durable without this flush.
        let _ = self.inner.log.flush().await;
    }
}

impl RaftInner {
    /// Whether the log or a snapshot is waiting for disk space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.log.is_disk_full() || self.snapshots.is_waiting_for_space()
    }

    fn check_running(&self) -> Result<(), Fatal> {
        match &*self.fatal.borrow() {
            Some(fatal) => Err(fatal.clone()),
            None => Ok(()),
        }
    }

    /// Returns the current term and leader. The leader is `None` if there is none or it has timed
    /// out. It is also `None` while a write waits for disk space, because this node then refuses
    /// all calls and would not learn of a new leader.
    fn current_term_and_leader(&self) -> (Term, Option<NodeId>) {
        let is_blocked = *self.log.watch_write_blocked().borrow();
        let named = leadership_from_metrics(&self.engine.server_metrics().borrow_watched());
        let is_lost = *self.elections.election_timer.watch_leader_lost().borrow();
        let leader = leader_unless_timed_out(self.config.node, named.leader, is_lost)
            .filter(|_| !is_blocked);
        (named.term, leader)
    }

    /// Waits until this leader has committed an entry of its own term, because openraft refuses
    /// changes until then. Returns the term. If this node is not the leader, the error holds the
    /// current leader, if known.
    async fn wait_for_commit_in_own_term(&self) -> Result<Term, Option<NodeId>> {
        let _turn = self.proposal_order_lock.lock().await;
        let (term, leader) = self.current_term_and_leader();
        if leader != Some(self.config.node) {
            return Err(leader);
        }
        let is_in_office = |now: &EngineMetrics| {
            let committed_in = now.cluster_committed.map(|id| Term(id.leader_id.term));
            committed_in == Some(term) && now.last_quorum_acked.is_some()
        };
        let mut metrics = self.engine.metrics();
        while !is_in_office(&metrics.borrow_and_update()) {
            tokio::select! {
                biased;
                () = self.wait_for_leadership_loss(term) => return Err(None),
                // `changed` fails if openraft has stopped. That can be ignored, because the branch
                // above then ends the loop.
                _ = metrics.changed() => {}
            }
        }
        Ok(term)
    }

    /// Waits until this node is no longer the leader of `term`. Also returns when a write blocks on
    /// a full disk, because the node then refuses all calls and would not notice a new leader.
    async fn wait_for_leadership_loss(&self, term: Term) {
        let mut metrics = self.engine.server_metrics();
        let leader = Some(self.config.node);
        let lost =
            metrics.wait_until(|now| leadership_from_metrics(now) != Leadership { term, leader });
        let mut blocked = self.log.watch_write_blocked();
        tokio::select! {
            // `lost` also completes, with an error, if openraft has stopped. That ends the
            // leadership too.
            _ = lost => {}
            _ = blocked.wait_for(|is_blocked| *is_blocked) => {}
        }
    }
}

/// Returns this node's current term, and the leader of that term according to openraft.
fn leadership_from_metrics(server: &ServerMetrics) -> Leadership {
    let Vote {
        leader_id,
        committed,
    } = server.vote;
    let leader = leader_id.voted_for;
    let is_current = committed && server.current_leader == Some(leader);
    // Report no leader if this node has stepped down, for example after leaving the quorum, even
    // though its vote still names it as leader.
    let has_resigned =
        leader == server.id && matches!(server.state, ServerState::Learner | ServerState::Follower);
    Leadership {
        term: Term(leader_id.term),
        leader: (is_current && !has_resigned).then_some(leader),
    }
}

/// Returns `named`, the leader according to openraft. Returns `None` instead if the leader is
/// another node and has been silent for an election timeout (`is_lost`).
fn leader_unless_timed_out(me: NodeId, named: Option<NodeId>, is_lost: bool) -> Option<NodeId> {
    named.filter(|leader| *leader == me || !is_lost)
}

fn fatal_error(error: impl std::error::Error + Send + Sync + 'static) -> Fatal {
    Fatal(Arc::new(error))
}

fn openraft_config(config: &RaftConfig) -> Result<Config, StartError> {
    let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    let engine_config = Config {
        cluster_name: "ottla".to_owned(),
        heartbeat_interval: millis(config.timing.heartbeat),
        // Disable openraft's election timer, because this crate decides when elections start.
        enable_elect: false,
        // A leader that restarts must be elected again.
        enable_leader_restore: Some(false),
        election_timeout_min: millis(config.timing.lease),
        election_timeout_max: millis(OPENRAFT_LEADER_LEASE),
        removed_leader_step_down: StepDownPolicy::After(millis(config.timing.heartbeat)),
        // Let a follower's log shrink, as it does after a restore from a backup. The leader then
        // resends the missing entries.
        allow_log_reversion: Some(true),
        snapshot_policy: SnapshotPolicy::LogsSinceLast(config.snapshot_every.max(1)),
        max_in_snapshot_log_to_keep: config.entries_kept,
        max_payload_entries: ENTRIES_PER_APPEND_MAX,
        ..Config::default()
    };
    engine_config
        .validate()
        .map_err(|_| StartError::Config("a lease must be longer than a heartbeat"))
}

/// Takes a snapshot each time `due` signals that enough bytes have been applied. This limits the
/// log's size in bytes, which openraft's own snapshot policy cannot do, because it only counts
/// entries.
///
/// The log is purged only up to the previous snapshot, so that slightly lagging followers can still
/// catch up from the log.
async fn take_snapshots_when_due(engine: Engine, mut due: watch::Receiver<()>) {
    while due.changed().await.is_ok() {
        let previous = engine.metrics().borrow_watched().snapshot;
        // Ignore the results of both triggers, which fail only if openraft has stopped.
        if let Some(previous) = previous {
            drop(engine.trigger().purge_log(previous.index).await);
        }
        drop(engine.trigger().snapshot().await);
    }
}

/// Spawns a task that publishes leadership changes, and the first fatal error of openraft or of the
/// log.
fn spawn_status_publisher(
    engine: &Engine,
    log: &LogStore,
    mut leader_lost: watch::Receiver<bool>,
) -> (watch::Receiver<Leadership>, watch::Receiver<Option<Fatal>>) {
    let (leadership, leadership_watch) = watch::channel(Leadership::default());
    let (fatal_sender, fatal_watch) = watch::channel(None);
    let metrics = engine.metrics();
    // Watch `server_metrics` for changes. Watching the full `metrics` would wake this task at every
    // heartbeat of a leader.
    let mut server = engine.server_metrics();
    let node = server.borrow_watched().id;
    let mut log_failure = log.watch_failure();
    let mut blocked = log.watch_write_blocked();
    let log = log.clone();
    tokio::spawn(async move {
        let mut has_ended = false;
        loop {
            // Report no leader while a write waits for disk space. The node then refuses all calls,
            // so it would not learn of a new leader.
            let is_blocked = *blocked.borrow_and_update();
            let is_lost = *leader_lost.borrow_and_update();
            let stopped = metrics.borrow_watched().running_state.clone().err();
            let mut now = leadership_from_metrics(&server.borrow_and_update());
            now.leader = leader_unless_timed_out(node, now.leader, is_lost).filter(|_| !is_blocked);
            leadership.send_if_modified(|current| std::mem::replace(current, now) != now);
            let log_failed = log_failure.borrow_and_update().clone();
            // `Stopped` is expected during a shutdown, and is ignored then. At any other time it is
            // fatal, because openraft also reports `Stopped` when the state machine's task has
            // failed.
            let stopped =
                stopped.filter(|error| *error != FatalEngineError::Stopped || !log.is_closing());
            if let Some(reason) = log_failed.or_else(|| stopped.map(fatal_error)) {
                fatal_sender.send_replace(Some(reason));
                return;
            }
            if has_ended {
                return;
            }
            tokio::select! {
                // openraft publishes its fatal error just before it closes this channel. Run the
                // loop once more to read that error.
                changed = server.changed() => has_ended = changed.is_err(),
                changed = log_failure.changed() => if changed.is_err() { return },
                changed = blocked.changed() => if changed.is_err() { return },
                changed = leader_lost.changed() => if changed.is_err() { return },
            }
        }
    });
    (leadership_watch, fatal_watch)
}
