//! Records the events of a simulation and checks the invariants.
//!
//! A [`History`] records the commands that the nodes apply, the leader of each term, and the
//! commands that were acknowledged or refused. It panics as soon as two recorded events contradict
//! each other.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;
use std::sync::{Arc, Mutex, MutexGuard};

use ottla_raft::{LogIndex, NodeId, StateMachine, Term};

/// The recorded events of one quorum, shared by its state machines and clients. A quorum recovery
/// starts a new history.
#[derive(Clone, Default)]
pub(crate) struct History(Arc<Mutex<RecordedEvents>>);

#[derive(Default)]
struct RecordedEvents {
    /// Maps each log index to the command applied there, and to the digest of the state after that
    /// command.
    applied: BTreeMap<u64, (Vec<u8>, u64)>,
    leaders: BTreeMap<u64, NodeId>,
    acknowledged: BTreeMap<u64, Vec<u8>>,
    refused: BTreeSet<Vec<u8>>,
    counts: EventCounts,
    /// The index of the last command that a quorum recovery kept from the previous quorum, or 0 if
    /// there was no recovery.
    inherited: u64,
    /// Set while a quorum recovery replays a node's log, to the last index that the node had
    /// applied before the recovery. Commands after this index may be uncommitted, so they overwrite
    /// the entries of `applied` instead of being compared with them.
    open_after: Option<u64>,
}

/// Counts each kind of event. A total of zero over all seeds means that the simulation does not
/// cover that event.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct EventCounts {
    pub(crate) elections: u64,
    pub(crate) acknowledged: u64,
    pub(crate) refused: u64,
    pub(crate) unknown: u64,
    pub(crate) barriers: u64,
    pub(crate) snapshot_installs: u64,
    pub(crate) snapshot_restarts: u64,
    pub(crate) drops: u64,
    pub(crate) power_cuts: u64,
    pub(crate) kills: u64,
    pub(crate) torn_writes: u64,
    pub(crate) lost_writes: u64,
    pub(crate) partitions: u64,
    pub(crate) grown: u64,
    pub(crate) far_apart: u64,
    pub(crate) replaced_disks: u64,
    pub(crate) stale_processes: u64,
    pub(crate) membership_changes: u64,
    pub(crate) full_disks: u64,
    pub(crate) refused_writes: u64,
    pub(crate) slow_disks: u64,
    /// The longest time, in milliseconds, from the end of all faults until a majority had confirmed
    /// a leader.
    pub(crate) leader_after_ms_max: u64,
}

impl EventCounts {
    pub(crate) fn name_and_count_pairs(&self) -> [(&'static str, u64); 22] {
        [
            ("elections", self.elections),
            ("acknowledged", self.acknowledged),
            ("refused", self.refused),
            ("unknown", self.unknown),
            ("barriers", self.barriers),
            ("snapshot installs", self.snapshot_installs),
            ("restarts from a snapshot", self.snapshot_restarts),
            ("drops", self.drops),
            ("power cuts", self.power_cuts),
            ("kills", self.kills),
            ("torn writes", self.torn_writes),
            ("lost writes", self.lost_writes),
            ("partitions", self.partitions),
            ("clusters grown from one node", self.grown),
            ("clusters far apart", self.far_apart),
            ("replaced disks", self.replaced_disks),
            (
                "old processes beside their successors",
                self.stale_processes,
            ),
            ("membership changes", self.membership_changes),
            ("full disks", self.full_disks),
            ("disks that refuse to overwrite", self.refused_writes),
            ("disks with slow syncs", self.slow_disks),
            ("milliseconds to a leader at most", self.leader_after_ms_max),
        ]
    }

    pub(crate) fn add(&mut self, other: &Self) {
        self.elections += other.elections;
        self.acknowledged += other.acknowledged;
        self.refused += other.refused;
        self.unknown += other.unknown;
        self.barriers += other.barriers;
        self.snapshot_installs += other.snapshot_installs;
        self.snapshot_restarts += other.snapshot_restarts;
        self.drops += other.drops;
        self.power_cuts += other.power_cuts;
        self.kills += other.kills;
        self.torn_writes += other.torn_writes;
        self.lost_writes += other.lost_writes;
        self.partitions += other.partitions;
        self.grown += other.grown;
        self.far_apart += other.far_apart;
        self.replaced_disks += other.replaced_disks;
        self.stale_processes += other.stale_processes;
        self.membership_changes += other.membership_changes;
        self.full_disks += other.full_disks;
        self.refused_writes += other.refused_writes;
        self.slow_disks += other.slow_disks;
        self.leader_after_ms_max = self.leader_after_ms_max.max(other.leader_after_ms_max);
    }
}

impl History {
    fn lock(&self) -> MutexGuard<'_, RecordedEvents> {
        self.0.lock().unwrap()
    }

    pub(crate) fn update_counts(&self, count: impl FnOnce(&mut EventCounts)) {
        count(&mut self.lock().counts);
    }

    pub(crate) fn counts(&self) -> EventCounts {
        self.lock().counts
    }

    /// Records an applied command and checks invariant Q1: at each index, all nodes apply the same
    /// command and reach the same state.
    fn on_command_applied(&self, node: NodeId, index: u64, command: &[u8], digest: u64) {
        let mut facts = self.lock();
        assert!(
            !facts.refused.contains(command),
            "Q1: node {node} applied a refused command"
        );
        if facts.open_after.is_some_and(|last| index > last) {
            facts.applied.split_off(&index);
        }
        if let Some((known, known_digest)) = facts.applied.get(&index) {
            assert_eq!(
                known, command,
                "Q1: node {node} applied another command at {index}"
            );
            assert_eq!(
                *known_digest, digest,
                "Q1: node {node} has another state at {index}"
            );
        } else {
            facts.applied.insert(index, (command.to_vec(), digest));
        }
    }

    fn on_snapshot_restored(&self, node: NodeId, last: u64, digest: u64, is_start: bool) {
        let mut facts = self.lock();
        if last > 0 {
            let known = facts.applied.get(&last).map(|(_, digest)| *digest);
            assert_eq!(
                known,
                Some(digest),
                "M1: node {node} restored another state at {last}"
            );
        }
        if is_start {
            facts.counts.snapshot_restarts += 1;
        } else {
            facts.counts.snapshot_installs += 1;
        }
    }

    /// Creates the history of a recovered quorum. The recovery starts from a node that had applied
    /// the commands of `self` up to `last`.
    pub(crate) fn copy_for_recovered_quorum(&self, last: u64) -> Self {
        Self(Arc::new(Mutex::new(RecordedEvents {
            applied: self.lock().applied.clone(),
            open_after: Some(last),
            ..RecordedEvents::default()
        })))
    }

    /// Notes that a quorum recovery has kept the Raft log up to the index `last`. Forgets the
    /// commands that were applied after that index.
    pub(crate) fn record_last_recovered_index(&self, last: u64) {
        let mut facts = self.lock();
        facts.applied.split_off(&(last + 1));
        (facts.inherited, facts.open_after) = (last, None);
    }

    /// Returns the commands up to the index `last`, without the commands that a recovery kept from
    /// the previous quorum.
    pub(crate) fn commands_since_recovery(&self, last: u64) -> Vec<String> {
        let facts = self.lock();
        let own = facts
            .applied
            .range(facts.inherited + 1..)
            .take_while(|(index, _)| **index <= last);
        own.map(|(_, (command, _))| String::from_utf8_lossy(command).into_owned())
            .collect()
    }

    /// Records that `node` leads in `term`, and checks invariant Q2: a term has at most one leader.
    pub(crate) fn on_leader_seen(&self, term: Term, node: NodeId) {
        let mut facts = self.lock();
        let known = *facts.leaders.entry(term.0).or_insert(node);
        assert_eq!(known, node, "Q2: two leaders in term {term}");
        facts.counts.elections = facts.leaders.len() as u64;
    }

    pub(crate) fn on_acknowledged(&self, index: LogIndex, command: Vec<u8>) {
        let mut facts = self.lock();
        let applied = facts.applied.get(&index.0).map(|(command, _)| command);
        assert_eq!(
            applied,
            Some(&command),
            "Q4: acknowledged at {index} and not applied there"
        );
        facts.counts.acknowledged += 1;
        facts.acknowledged.insert(index.0, command);
    }

    pub(crate) fn on_refused(&self, command: Vec<u8>) {
        let mut facts = self.lock();
        let was_applied = facts
            .applied
            .values()
            .any(|(applied, _)| *applied == command);
        assert!(!was_applied, "Q1: a refused command was applied");
        facts.counts.refused += 1;
        facts.refused.insert(command);
    }

    /// The highest index that was acknowledged to a client.
    pub(crate) fn last_acknowledged_index(&self) -> Option<u64> {
        self.lock().acknowledged.keys().next_back().copied()
    }

    /// Checks that the final log, which ends at `last`, has every acknowledged command (invariant
    /// Q4) and no command twice (invariant Q1).
    pub(crate) fn assert_no_command_lost_or_duplicated(&self, last: u64) {
        let facts = self.lock();
        for (index, command) in &facts.acknowledged {
            assert!(
                *index <= last,
                "Q4: acknowledged entry {index} is beyond the end {last}"
            );
            assert_eq!(
                &facts.applied[index].0, command,
                "Q4: entry {index} was replaced"
            );
        }
        let distinct: BTreeSet<&Vec<u8>> =
            facts.applied.values().map(|(command, _)| command).collect();
        assert_eq!(
            distinct.len(),
            facts.applied.len(),
            "Q1: a command was applied twice"
        );
    }
}

/// A state machine whose state is a running hash of all applied commands. It reports each command
/// to the `History`.
pub(crate) struct HashingStateMachine {
    node: NodeId,
    history: History,
    state: Arc<Mutex<AppliedIndexAndHash>>,
    is_started: Arc<Mutex<bool>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct AppliedIndexAndHash {
    pub(crate) last: u64,
    pub(crate) digest: u64,
}

/// A handle through which the test reads the state of a [`HashingStateMachine`].
#[derive(Clone)]
pub(crate) struct StateMachineHandle {
    state: Arc<Mutex<AppliedIndexAndHash>>,
    is_started: Arc<Mutex<bool>>,
}

impl StateMachineHandle {
    pub(crate) fn current_state(&self) -> AppliedIndexAndHash {
        *self.state.lock().unwrap()
    }

    /// Marks the end of startup. Any snapshot that is restored later has come from a peer.
    pub(crate) fn mark_startup_finished(&self) {
        *self.is_started.lock().unwrap() = true;
    }
}

impl HashingStateMachine {
    pub(crate) fn new(node: NodeId, history: History) -> (Self, StateMachineHandle) {
        let state = Arc::<Mutex<AppliedIndexAndHash>>::default();
        let is_started = Arc::<Mutex<bool>>::default();
        let view = StateMachineHandle {
            state: Arc::clone(&state),
            is_started: Arc::clone(&is_started),
        };
        (
            Self {
                node,
                history,
                state,
                is_started,
            },
            view,
        )
    }
}

impl StateMachine for HashingStateMachine {
    fn apply(&mut self, index: LogIndex, command: &[u8]) -> Vec<u8> {
        let mut state = self.state.lock().unwrap();
        assert!(
            index.0 > state.last,
            "Q1: {index} applied after {}",
            state.last
        );
        let mut digest = state.digest ^ index.0.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        for byte in command {
            digest = (digest ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        }
        *state = AppliedIndexAndHash {
            last: index.0,
            digest,
        };
        self.history
            .on_command_applied(self.node, index.0, command, digest);
        digest.to_le_bytes().to_vec()
    }

    fn snapshot(&self) -> Vec<u8> {
        let state = self.state.lock().unwrap();
        let mut out = state.last.to_le_bytes().to_vec();
        out.extend_from_slice(&state.digest.to_le_bytes());
        // Pad the snapshot, so that a simulated power failure can leave it partly written.
        out.resize(2000, 0x5a);
        out
    }

    fn restore(
        &mut self,
        _: LogIndex,
        snapshot: &[u8],
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let (last, rest) = snapshot.split_first_chunk().ok_or("cut off")?;
        let (digest, _) = rest.split_first_chunk().ok_or("cut off")?;
        let last = u64::from_le_bytes(*last);
        let digest = u64::from_le_bytes(*digest);
        *self.state.lock().unwrap() = AppliedIndexAndHash { last, digest };
        let is_start = !*self.is_started.lock().unwrap();
        self.history
            .on_snapshot_restored(self.node, last, digest, is_start);
        Ok(())
    }
}
