//! How long a leader sends heartbeats while its engine waits for the disk.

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

#[tokio::test(start_paused = true)]
async fn heartbeats_wait_longer_for_a_large_write_but_not_for_ever() {
    let mut config = RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default());
    config.io = IoMode::Task {
        delay_max: Duration::ZERO,
    };
    let fs: Arc<dyn Fs> = Arc::new(Memory::default());
    let log = LogStore::open(&fs, PathBuf::from("/log"), &config, None).unwrap();
    let peer = Arc::new(LastCall(Mutex::new(Instant::now())));
    let mut network = Network {
        transport: peer.clone(),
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
    let mut connection = network.new_client(NodeId(2), &member).await;
    for (size, seconds) in [(100, 1), (8 << 20, 3)] {
        let _claim = log.claim(size).await.unwrap();
        let began = Instant::now();
        connection.go_on_with_heartbeats(Vote::new_committed(1, config.node));
        sleep(Duration::from_secs(20)).await;
        let lasted = lock(&peer.0).duration_since(began);
        assert_eq!((lasted + config.timing.heartbeat).as_secs(), seconds);
    }
}
