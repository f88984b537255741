//! Tests how long a leader keeps sending heartbeats while a write to its own disk is slow, and
//! which responses from peers it rejects.

use std::path::PathBuf;

use openraft::storage::RaftLogStorage as _;

use super::*;
use crate::archive::{LogIdRecord, VoteRecord};
use crate::config::{IoMode, RaftConfig};
use crate::engine::{Command, Entry, FlushCallback};
use crate::fs::Fs;
use crate::fs::memory::MemoryFs;
use crate::ports::CallFuture;
use crate::types::DirectoryId;

/// Connects node 1 to node 2, which `transport` simulates. A write to the log of node 1 takes up to
/// a day.
async fn connect_with_slow_disk(transport: Arc<dyn Transport>) -> (Connection, LogStore) {
    let mut config = RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default());
    config.io = IoMode::Task {
        delay_max: Duration::from_hours(24),
    };
    crate::jitter::seed_this_thread(Some(1));
    let fs: Arc<dyn Fs> = Arc::new(MemoryFs::default());
    let log = LogStore::open(&fs, PathBuf::from("/log"), &config, None).unwrap();
    let mut network = Network {
        transport,
        cluster: config.cluster,
        local: MemberIdentity {
            node: 1,
            directory: [0; 16],
        },
        peer_answers: Arc::default(),
        heartbeat: config.timing.heartbeat,
        election_timer: ElectionTimer::new(),
        are_heartbeats_paused: Arc::default(),
        server: Arc::default(),
        log: log.clone(),
    };
    let member = Member {
        directory: config.directory,
        address: String::new(),
    };
    (network.new_client(NodeId(2), &member).await, log)
}

fn heartbeat_request() -> AppendEntriesRequest<Types> {
    AppendEntriesRequest {
        vote: Vote::new_committed(5, NodeId(1)),
        prev_log_id: None,
        entries: Vec::new(),
        leader_commit: None,
    }
}

async fn try_heartbeat(connection: &mut Connection) -> bool {
    let option = RPCOption::new(Duration::ZERO);
    connection
        .append_entries(heartbeat_request(), option)
        .await
        .is_ok()
}

#[tokio::test(start_paused = true)]
async fn heartbeats_stop_once_a_write_exceeds_the_time_allowed_for_its_size() {
    for (size, seconds) in [(100, 1), (8 << 20, 3)] {
        let peer = Arc::new(FixedAnswerPeer(Answer::Append(AppendAnswer::Success)));
        let (mut connection, mut log) = connect_with_slow_disk(peer).await;
        let entry = Entry {
            log_id: LogIdRecord { term: 5, index: 0 }.into(),
            payload: EntryPayload::Normal(Command(vec![0; size].into())),
        };
        log.append([entry], FlushCallback::noop()).await.unwrap();
        sleep(Duration::from_secs(seconds).mul_f64(0.9)).await;
        assert!(try_heartbeat(&mut connection).await, "{size}");
        sleep(Duration::from_millis(500)).await;
        assert!(!try_heartbeat(&mut connection).await, "{size}");
    }
}

/// A peer that gives the same answer to every call.
struct FixedAnswerPeer(Answer);

impl Transport for FixedAnswerPeer {
    fn call<'a>(&'a self, _: &'a Peer, _: CallClass, call: Vec<u8>, _: Duration) -> CallFuture<'a> {
        let mut address = crate::rpc::decode_request(&call).unwrap().address;
        std::mem::swap(&mut address.from, &mut address.to);
        let answer = self.0.clone();
        let response = crate::rpc::encode_response(&crate::rpc::Response { address, answer });
        Box::pin(async { Ok(response) })
    }
}

/// Invariant W1: responses that no correct peer can send must be rejected before they reach
/// openraft, which would panic on them.
#[tokio::test(start_paused = true)]
async fn an_impossible_response_is_rejected_before_it_reaches_openraft() {
    let leader = |term, voted_for| {
        AppendAnswer::HigherVote(VoteRecord {
            term,
            voted_for,
            is_committed: true,
        })
    };
    let unsent = LogIdRecord { term: 5, index: 99 };
    for (answer, is_accepted) in [
        (AppendAnswer::Success, true),
        (leader(6, Some(3)), true),
        (leader(5, Some(3)), false),
        (leader(6, None), false),
        (AppendAnswer::Conflict, false),
        (AppendAnswer::PartialSuccess(Some(unsent)), false),
    ] {
        let peer = Arc::new(FixedAnswerPeer(Answer::Append(answer.clone())));
        let (mut connection, _) = connect_with_slow_disk(peer).await;
        assert_eq!(
            try_heartbeat(&mut connection).await,
            is_accepted,
            "{answer:?}"
        );
    }
}

/// Regression: a voter that could not write to its log was considered healthy, because it still
/// answered heartbeats. The quorum therefore reported a healthy majority although it could commit
/// nothing.
#[tokio::test(start_paused = true)]
async fn answers_to_heartbeats_are_ignored_shortly_after_a_failed_append() {
    let peer_answers = PeerAnswerTracker::default();
    let peer = NodeId(2);
    let is_heard = async || {
        sleep(Duration::from_secs(2)).await;
        peer_answers.record_call_result(peer, CallClass::Consensus, true);
        peer_answers.last_answered_at(peer) == Some(Instant::now())
    };
    assert!(is_heard().await);
    peer_answers.record_call_result(peer, CallClass::Snapshot, false);
    assert!(!is_heard().await);
    assert!(is_heard().await, "the call was not repeated");
    peer_answers.record_call_result(peer, CallClass::Snapshot, false);
    peer_answers.record_call_result(peer, CallClass::Snapshot, true);
    assert!(is_heard().await);
}
