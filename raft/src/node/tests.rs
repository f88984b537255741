//! Tests how a node handles a snapshot installation that a power failure interrupted, and a failure
//! of its state machine.

use std::error::Error;

use openraft::EntryPayload;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use tokio::time::timeout;

use super::*;
use crate::archive::LogIdRecord;
use crate::engine::{Entry, LogId, Membership, SnapshotMeta, StoredMembership, Vote};
use crate::fs::memory::MemoryFs;
use crate::ports::{CallClass, CallFuture, TransportError};
use crate::types::{ClusterId, DirectoryId, Peer};

struct NoopMachine;

impl StateMachine for NoopMachine {
    fn apply(&mut self, _: LogIndex, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: LogIndex, _: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }
}

struct NoNetwork;

impl Transport for NoNetwork {
    fn call<'a>(&'a self, _: &'a Peer, _: CallClass, _: Vec<u8>, _: Duration) -> CallFuture<'a> {
        Box::pin(async { Err(TransportError::Unreachable("there is nobody else".into())) })
    }
}

fn config() -> RaftConfig {
    RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default())
}

fn log_id(term: u64, index: u64) -> LogId {
    LogIdRecord { term, index }.into()
}

/// Returns a membership with these voters, none of which can be reached.
fn membership_with_voters<const N: usize>(voters: [u64; N]) -> Membership {
    let voters: BTreeSet<NodeId> = voters.into_iter().map(NodeId).collect();
    let member = Member {
        directory: DirectoryId::default(),
        address: String::new(),
    };
    let members: BTreeMap<NodeId, Member> =
        voters.iter().map(|node| (*node, member.clone())).collect();
    Membership::new(vec![voters], members).unwrap()
}

fn open_log(fs: &Arc<dyn Fs>) -> LogStore {
    LogStore::open(fs, PathBuf::from("/q/log"), &config(), None).unwrap()
}

/// Regression: the power failed after a received snapshot was saved, but before the stale log was
/// discarded. The restarted node then took its voters from a stale membership entry beyond the
/// snapshot's index.
#[tokio::test]
async fn a_log_older_than_the_snapshot_is_dropped_before_its_membership_is_read() {
    assert_startup_discards_stale_log(1).await;
}

/// The stale log has term 4, and the snapshot has term 3. This can happen when a new leader commits
/// entries of an old term, and thereby replaces uncommitted entries of a higher term.
#[tokio::test]
async fn a_log_that_conflicts_with_the_snapshot_is_dropped_even_if_its_term_is_later() {
    assert_startup_discards_stale_log(4).await;
}

/// Starts a node whose log has entries of `term` and whose snapshot ends with a conflicting entry
/// of term 3. Checks that the node discards the log and takes its voters from the snapshot.
async fn assert_startup_discards_stale_log(term: u64) {
    let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    let mut log = open_log(&fs);
    let mut entries: Vec<Entry> = (0..8)
        .map(|index| Entry {
            log_id: log_id(term, index),
            payload: EntryPayload::Blank,
        })
        .collect();
    entries[0].payload = EntryPayload::Membership(membership_with_voters([1, 2, 3]));
    entries[7].payload = EntryPayload::Membership(membership_with_voters([1, 8, 9]));
    log.save_vote(&Vote::new(5, NodeId(2))).await.unwrap();
    log.blocking_append(entries).await.unwrap();
    log.flush().await.unwrap();
    drop(log);
    let snapshots =
        SnapshotStore::open(Arc::clone(&fs), PathBuf::from("/q/snapshots"), config().io);
    let meta = SnapshotMeta {
        last_log_id: Some(log_id(3, 5)),
        last_membership: StoredMembership::new(
            Some(log_id(1, 0)),
            membership_with_voters([1, 2, 3]),
        ),
    };
    snapshots.unwrap().save(meta, Arc::default()).await.unwrap();

    let files = Arc::clone(&fs);
    let dir = PathBuf::from("/q");
    let started = Raft::start(config(), files, dir, Arc::new(NoNetwork), NoopMachine).await;
    let raft = started.unwrap();
    let metrics = raft.metrics();
    let voters: Vec<u64> = metrics.voters.keys().map(|node| node.0).collect();
    assert_eq!(voters, [1, 2, 3]);
    assert_eq!(metrics.log_end, LogIndex(6));
    raft.shutdown().await;
    drop(raft);

    let state = open_log(&fs).get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(3, 5)));
    assert_eq!(state.last_log_id, Some(log_id(3, 5)));
}

struct PanickingMachine;

impl StateMachine for PanickingMachine {
    fn apply(&mut self, _: LogIndex, _: &[u8]) -> Vec<u8> {
        panic!("the state machine fails");
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: LogIndex, _: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }
}

/// Regression: openraft reported a panic of the state machine as a normal stop, so the node stopped
/// working but its process did not exit.
#[tokio::test]
async fn a_panic_of_the_state_machine_is_fatal() {
    let fs = Arc::new(MemoryFs::default());
    let dir = PathBuf::from("/q");
    let started = Raft::start(config(), fs, dir, Arc::new(NoNetwork), PanickingMachine).await;
    let raft = started.unwrap();
    let member = Member {
        directory: DirectoryId::default(),
        address: String::new(),
    };
    raft.initialize([(NodeId(1), member)].into()).await.unwrap();
    let proposing = async {
        loop {
            drop(timeout(Duration::from_millis(100), raft.propose(vec![1])).await);
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        () = proposing => {}
        failed = timeout(Duration::from_secs(30), raft.fatal()) => drop(failed.unwrap()),
    }
}
