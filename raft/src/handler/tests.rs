//! Tests how a node answers malformed calls, and calls that contradict its committed entries.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::*;
use crate::archive::{
    EntryRecord, LogIdRecord, MemberRecord, MembershipRecord, PayloadRecord, SnapshotMetaRecord,
    VoteRecord,
};
use crate::config::RaftConfig;
use crate::fs::Fs as _;
use crate::fs::memory::MemoryFs;
use crate::ports::{CallClass, CallFuture, StateMachine, Transport, TransportError};
use crate::types::{ClusterId, DirectoryId, LogIndex, NodeId, Peer};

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

const LEADER_VOTE: VoteRecord = VoteRecord {
    term: 5,
    voted_for: Some(2),
    is_committed: true,
};

async fn start_node() -> Raft {
    start_node_on_disk(&MemoryFs::default()).await
}

async fn start_node_on_disk(fs: &MemoryFs) -> Raft {
    let config = RaftConfig::new(ClusterId([7; 16]), NodeId(1), DirectoryId([1; 16]));
    let fs = Arc::new(fs.clone());
    let dir = PathBuf::from("/q");
    let started = Raft::start(config, fs, dir, Arc::new(NoNetwork), NoopMachine).await;
    started.unwrap()
}

async fn send_call(raft: &Raft, call: Call) -> Answer {
    let identity = |node: u8| MemberIdentity {
        node: node.into(),
        directory: [node; 16],
    };
    let address = Envelope {
        cluster: [7; 16],
        from: identity(2),
        to: identity(1),
    };
    let request = rpc::encode_request(&rpc::Request { address, call });
    let response = rpc::decode_response(&raft.handle(&request).await);
    response.unwrap().answer
}

async fn send_append(raft: &Raft, ids: &[(u64, u64)]) -> Answer {
    let entries = ids.iter().map(|(term, index)| EntryRecord {
        id: LogIdRecord {
            term: *term,
            index: *index,
        },
        payload: PayloadRecord::Blank,
    });
    let append = Call::Append {
        vote: LEADER_VOTE,
        previous: None,
        entries: entries.collect(),
        committed: None,
    };
    send_call(raft, append).await
}

/// Regression: an append with a gap in its indexes stopped the node. The log store rejected the
/// entries, and openraft treated that error as a disk failure.
#[tokio::test]
async fn an_append_with_an_index_gap_or_a_decreasing_term_is_refused_and_changes_nothing() {
    let raft = start_node().await;
    for ids in [[(1, 0), (1, 2)], [(2, 0), (1, 1)], [(5, 0), (6, 1)]] {
        let answer = send_append(&raft, &ids).await;
        assert_eq!(answer, Answer::Refused(Refusal::Malformed), "{ids:?}");
    }
    assert_eq!(raft.metrics().log_end, LogIndex(0));
    let answer = send_append(&raft, &[(1, 0), (5, 1)]).await;
    assert_eq!(answer, Answer::Append(AppendAnswer::Success));
    assert_eq!(raft.metrics().log_end, LogIndex(2));
}

async fn send_snapshot_piece(raft: &Raft, offset: u64, is_last: bool) -> Answer {
    send_call(raft, snapshot_call(LEADER_VOTE, 4, 9, offset, is_last)).await
}

fn snapshot_call(vote: VoteRecord, term: u64, index: u64, offset: u64, is_last: bool) -> Call {
    let meta = SnapshotMetaRecord {
        last: Some(LogIdRecord { term, index }),
        membership_at: None,
        membership: MembershipRecord {
            voters: vec![vec![2]],
            members: vec![MemberRecord {
                node: 2,
                directory: [2; 16],
                address: String::new(),
            }],
        },
        id: format!("{term}-{index}"),
    };
    Call::Snapshot {
        vote,
        meta,
        offset,
        data: vec![1; 10],
        is_last,
    }
}

/// Regression (invariant W1): a snapshot is sent in pieces, each with a byte offset. The receiver
/// grew its buffer up to that offset, however large the offset was.
#[tokio::test]
async fn a_snapshot_piece_that_leaves_a_gap_is_refused() {
    let raft = start_node().await;
    let mismatch = |received, offset| Answer::SnapshotMismatch {
        expected: ("4-9".to_owned(), received),
        found: ("4-9".to_owned(), offset),
    };
    // Make the leader's vote known to the node first, so that its responses carry that vote.
    send_append(&raft, &[]).await;
    let taken = Answer::Snapshot { vote: LEADER_VOTE };
    assert_eq!(send_snapshot_piece(&raft, 0, false).await, taken);
    assert_eq!(
        send_snapshot_piece(&raft, 1 << 40, false).await,
        mismatch(10, 1 << 40)
    );
    assert_eq!(send_snapshot_piece(&raft, 11, true).await, mismatch(10, 11));
    assert_eq!(send_snapshot_piece(&raft, 10, true).await, taken);
    assert_eq!(*raft.applied().borrow(), Some(LogIndex(9)));
    // The completed transfer has emptied the receive buffer, so the node expects offset 0 again.
    assert_eq!(send_snapshot_piece(&raft, 20, false).await, mismatch(0, 20));
}

/// Regression (invariant W1): each of these votes made openraft panic, at once or at the next
/// election. The first vote names a second leader for term 5, which can happen after a disk is
/// restored from a backup.
#[tokio::test]
async fn a_malformed_vote_or_a_second_leader_of_a_term_is_refused() {
    for (term, voted_for, refusal) in [
        (5, Some(3), Refusal::UnknownSender),
        (6, None, Refusal::Malformed),
        (u64::MAX, Some(2), Refusal::Malformed),
    ] {
        let raft = start_node().await;
        send_append(&raft, &[]).await;
        let vote = VoteRecord {
            term,
            voted_for,
            ..LEADER_VOTE
        };
        let heartbeat = Call::Append {
            vote,
            previous: None,
            entries: Vec::new(),
            committed: None,
        };
        for bad in [heartbeat, Call::Vote { vote, last: None }] {
            assert_eq!(
                send_call(&raft, bad).await,
                Answer::Refused(refusal),
                "{vote:?}"
            );
        }
        let answer = send_append(&raft, &[(5, 0)]).await;
        assert_eq!(answer, Answer::Append(AppendAnswer::Success));
    }
}

/// Regression (invariant W1): openraft orders log ids by term first, so (term 4, index 100) sorts
/// before (term 5, index 0). openraft therefore accepted a commit id beyond the end of the log, and
/// tried to apply entries that did not exist.
#[tokio::test]
async fn a_commit_id_with_an_older_term_but_a_higher_index_is_refused() {
    let raft = start_node().await;
    send_append(&raft, &[(5, 0)]).await;
    let id = |term, index| Some(LogIdRecord { term, index });
    let bad = Call::Append {
        vote: LEADER_VOTE,
        previous: id(5, 0),
        entries: Vec::new(),
        committed: id(4, 100),
    };
    assert_eq!(
        send_call(&raft, bad).await,
        Answer::Refused(Refusal::Malformed)
    );
}

const REFUSED_FOR_DIVERGED_LOG: Answer = Answer::Refused(Refusal::UnknownSender);
const APPEND_ACCEPTED: Answer = Answer::Append(AppendAnswer::Success);

/// Returns the vote of the leader of `term`. Each term has a different leader.
fn leader_vote(term: u64) -> VoteRecord {
    VoteRecord {
        term,
        voted_for: Some(term),
        is_committed: true,
    }
}

/// Builds an append from the leader of `term`, with one entry for each of `terms`. The first
/// `committed` entries are committed.
fn append_call(term: u64, terms: &[u64], committed: usize) -> Call {
    let ids = terms.iter().zip(0..);
    let ids = ids.map(|(&term, index)| LogIdRecord { term, index });
    let entries = ids.clone().map(|id| EntryRecord {
        id,
        payload: PayloadRecord::Blank,
    });
    Call::Append {
        vote: leader_vote(term),
        previous: None,
        entries: entries.collect(),
        committed: ids.take(committed).last(),
    }
}

/// Starts a node and commits three entries on it, with the terms 1, 5 and 5.
async fn start_node_with_committed_entries() -> Raft {
    let raft = start_node().await;
    assert_eq!(
        send_call(&raft, append_call(5, &[1, 5, 5], 3)).await,
        APPEND_ACCEPTED
    );
    let mut applied = raft.applied();
    let all = applied.wait_for(|applied| *applied == Some(LogIndex(2)));
    all.await.unwrap();
    raft
}

/// Regression: a node refused entries that contradicted its committed log (a fork), but later
/// accepted a snapshot of the conflicting log.
#[tokio::test]
async fn a_diverged_node_refuses_snapshots_until_the_leaders_log_agrees_with_its_own() {
    let raft = start_node_with_committed_entries().await;
    assert_eq!(
        send_call(&raft, append_call(6, &[1, 6], 2)).await,
        REFUSED_FOR_DIVERGED_LOG
    );
    for term in [6, 7] {
        // The node accepts the first entry, which its log shares with the leader's log. The logs
        // still differ after that entry, so the node must keep refusing snapshots.
        assert_eq!(
            send_call(&raft, append_call(term, &[1], 1)).await,
            APPEND_ACCEPTED
        );
        let other = snapshot_call(leader_vote(term), 6, 9, 0, true);
        assert_eq!(send_call(&raft, other).await, REFUSED_FOR_DIVERGED_LOG);
    }
    assert!(raft.is_forked());
    assert_eq!(*raft.applied().borrow(), Some(LogIndex(2)));

    assert_eq!(
        send_call(&raft, append_call(8, &[1, 5, 5, 8], 3)).await,
        APPEND_ACCEPTED
    );
    assert!(!raft.is_forked());
    let vote = leader_vote(8);
    let answer = send_call(&raft, snapshot_call(vote, 8, 9, 0, true)).await;
    assert_eq!(answer, Answer::Snapshot { vote });
}

/// Regression: a restart made a node forget that the leader's log contradicted its own committed
/// entries (a fork). The node then accepted the leader's snapshot.
#[tokio::test]
async fn the_divergence_marker_survives_a_restart_and_is_removed_when_the_logs_agree() {
    let fs = MemoryFs::default();
    let until_marked = async |is_marked| {
        while fs.open("/q/forked-1".as_ref()).is_ok() != is_marked {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    };
    let patience = Duration::from_secs(30);
    let raft = start_node_on_disk(&fs).await;
    assert_eq!(
        send_call(&raft, append_call(5, &[1, 5, 5], 3)).await,
        APPEND_ACCEPTED
    );
    let mut applied = raft.applied();
    applied.wait_for(Option::is_some).await.unwrap();
    assert_eq!(
        send_call(&raft, append_call(6, &[1, 6], 2)).await,
        REFUSED_FOR_DIVERGED_LOG
    );
    timeout(patience, until_marked(true)).await.unwrap();
    raft.shutdown().await;

    let raft = start_node_on_disk(&fs).await;
    let other = snapshot_call(leader_vote(7), 6, 9, 0, true);
    assert_eq!(send_call(&raft, other).await, REFUSED_FOR_DIVERGED_LOG);
    assert_eq!(
        send_call(&raft, append_call(8, &[1, 5, 5, 8], 3)).await,
        APPEND_ACCEPTED
    );
    timeout(patience, until_marked(false)).await.unwrap();
}

/// Regression: only appends were compared with the log, so the node accepted a snapshot that
/// contradicted its committed entries.
#[tokio::test]
async fn a_snapshot_that_contradicts_committed_entries_is_refused_as_diverged() {
    for (term, index) in [(6, 1), (4, 9)] {
        let raft = start_node_with_committed_entries().await;
        let other = snapshot_call(leader_vote(6), term, index, 0, true);
        assert_eq!(
            send_call(&raft, other).await,
            REFUSED_FOR_DIVERGED_LOG,
            "term {term}, index {index}"
        );
        assert!(raft.is_forked());
    }
}

#[tokio::test]
async fn conflicting_entries_from_a_deposed_leader_count_as_divergence_only_if_committed() {
    let raft = start_node_with_committed_entries().await;
    let answer = send_call(&raft, append_call(4, &[1, 4], 1)).await;
    let term_is_over = AppendAnswer::HigherVote(leader_vote(5));
    assert_eq!(answer, Answer::Append(term_is_over));
    assert!(!raft.is_forked());
    assert_eq!(
        send_call(&raft, append_call(4, &[1, 4], 2)).await,
        REFUSED_FOR_DIVERGED_LOG
    );
    assert!(raft.is_forked());
}
