//! How long a leader sends heartbeats while its engine waits for the disk, and which answers it refuses.

use std::path::PathBuf;

use super::*;
use crate::config::{IoMode, RaftConfig};
use crate::fs::Fs;
use crate::fs::memory::Memory;
use crate::ports::CallFuture;

/// A peer that notes when it was last called.
struct LastCall(Mutex<Instant>);

impl Transport for LastCall {
    fn call<'a>(&'a self, _: &'a Peer, _: CallClass, _: Vec<u8>, _: Duration) -> CallFuture<'a> {
        *lock(&self.0) = Instant::now();
        Box::pin(async { Ok(Vec::new()) })
    }
}

/// Connects node 1 to node 2, which `transport` plays.
async fn connect(transport: Arc<dyn Transport>) -> (Connection, LogStore, RaftConfig) {
    let mut config = RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default());
    config.io = IoMode::Task {
        delay_max: Duration::ZERO,
    };
    let fs: Arc<dyn Fs> = Arc::new(Memory::default());
    let log = LogStore::open(&fs, PathBuf::from("/log"), &config, None).unwrap();
    let mut network = Network {
        transport,
        cluster: config.cluster,
        local: Identity {
            node: 1,
            directory: [0; 16],
        },
        contacts: Arc::default(),
        heartbeat: config.timing.heartbeat,
        silence: Silence::new(),
        is_aside: Arc::default(),
        core: Arc::default(),
        log: log.clone(),
        snapshots: Snapshots::open(fs, PathBuf::from("/snapshots"), config.io).unwrap(),
    };
    let member = Member {
        directory: config.directory,
        address: String::new(),
    };
    (network.new_client(NodeId(2), &member).await, log, config)
}

#[tokio::test(start_paused = true)]
async fn heartbeats_wait_longer_for_a_large_write_but_not_for_ever() {
    let peer = Arc::new(LastCall(Mutex::new(Instant::now())));
    let (mut connection, log, config) = connect(peer.clone()).await;
    for (size, seconds) in [(100, 1), (8 << 20, 3)] {
        let _claim = log.claim(size).await.unwrap();
        let began = Instant::now();
        connection.go_on_with_heartbeats(Vote::new_committed(1, config.node));
        sleep(Duration::from_secs(20)).await;
        let lasted = lock(&peer.0).duration_since(began);
        assert_eq!((lasted + config.timing.heartbeat).as_secs(), seconds);
    }
}

/// A peer that gives the same answer to every call.
struct Always(Answer);

impl Transport for Always {
    fn call<'a>(&'a self, _: &'a Peer, _: CallClass, call: Vec<u8>, _: Duration) -> CallFuture<'a> {
        let mut address = crate::rpc::decode_request(&call).unwrap().address;
        std::mem::swap(&mut address.from, &mut address.to);
        let answer = self.0.clone();
        let response = crate::rpc::encode_response(&crate::rpc::Response { address, answer });
        Box::pin(async { Ok(response) })
    }
}

/// W1: openraft takes answers on trust, and panics on those that are refused here.
#[tokio::test(start_paused = true)]
async fn an_answer_that_cannot_be_true_does_not_reach_the_engine() {
    let leader = |term, voted_for| {
        AppendAnswer::HigherVote(VoteRecord {
            term,
            voted_for,
            is_committed: true,
        })
    };
    let unsent = crate::archive::LogIdRecord { term: 5, index: 99 };
    for (answer, is_accepted) in [
        (AppendAnswer::Success, true),
        (leader(6, Some(3)), true),
        (leader(5, Some(3)), false),
        (leader(6, None), false),
        (AppendAnswer::Conflict, false),
        (AppendAnswer::PartialSuccess(Some(unsent)), false),
    ] {
        let peer = Arc::new(Always(Answer::Append(answer.clone())));
        let (mut connection, _, config) = connect(peer).await;
        let request = AppendEntriesRequest {
            vote: Vote::new_committed(5, config.node),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        };
        let result = connection.append_entries(request, RPCOption::new(ANSWER_TIMEOUT));
        assert_eq!(result.await.is_ok(), is_accepted, "{answer:?}");
    }
}
