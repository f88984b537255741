//! Helpers for a single-node quorum on a simulated disk. Its state machine keeps a list of the
//! applied commands.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ottla_raft::fs::Fs;
use ottla_raft::{
    CallClass, CallFuture, ClusterId, DirectoryId, IoMode, LogIndex, Member, NodeId, Peer, Raft,
    RaftConfig, StartError, StateMachine, Transport, TransportError,
};
use ottla_sim_disk::SimDisk;

pub(crate) const NODE: NodeId = NodeId(1);
pub(crate) const CLUSTER: ClusterId = ClusterId([7; 16]);
pub(crate) const DIRECTORY_ID: DirectoryId = DirectoryId([1; 16]);
pub(crate) const FIRST_SEGMENT_PATH: &str = "/q/log/00000000000000000001.log";

/// A command's log index and bytes.
pub(crate) type AppliedCommand = (u64, Vec<u8>);

/// A state machine that records the applied commands in order.
#[derive(Clone, Default)]
pub(crate) struct CommandRecorder(Arc<Mutex<Vec<AppliedCommand>>>);

impl CommandRecorder {
    pub(crate) fn commands(&self) -> Vec<Vec<u8>> {
        self.0
            .lock()
            .unwrap()
            .iter()
            .map(|(_, command)| command.clone())
            .collect()
    }
}

impl StateMachine for CommandRecorder {
    fn apply(&mut self, index: LogIndex, command: &[u8]) -> Vec<u8> {
        let mut journal = self.0.lock().unwrap();
        journal.push((index.0, command.to_vec()));
        journal.len().to_le_bytes().to_vec()
    }

    fn snapshot(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for (index, command) in &*self.0.lock().unwrap() {
            out.extend_from_slice(&index.to_le_bytes());
            out.extend_from_slice(&command.len().to_le_bytes());
            out.extend_from_slice(command);
        }
        out
    }

    fn restore(
        &mut self,
        _: LogIndex,
        mut rest: &[u8],
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let mut journal = Vec::new();
        while let Some((index, tail)) = rest.split_first_chunk() {
            let (len, tail) = tail.split_first_chunk().ok_or("cut")?;
            let (command, tail) = tail.split_at(usize::from_le_bytes(*len));
            journal.push((u64::from_le_bytes(*index), command.to_vec()));
            rest = tail;
        }
        *self.0.lock().unwrap() = journal;
        Ok(())
    }
}

pub(crate) struct NoNetwork;

impl Transport for NoNetwork {
    fn call<'a>(&'a self, _: &'a Peer, _: CallClass, _: Vec<u8>, _: Duration) -> CallFuture<'a> {
        Box::pin(async { Err(TransportError::Unreachable("there is nobody else".into())) })
    }
}

/// Returns settings with small segments and with I/O on the async runtime.
pub(crate) fn config() -> RaftConfig {
    let mut config = RaftConfig::new(CLUSTER, NODE, DIRECTORY_ID);
    config.command_size_max = 1 << 10;
    config.segment_size = 66 << 10;
    config.io = IoMode::Task {
        delay_max: Duration::ZERO,
    };
    config.seed = Some(1);
    config
}

pub(crate) fn single_node_membership() -> BTreeMap<NodeId, Member> {
    let member = Member {
        directory: DIRECTORY_ID,
        address: "127.0.0.1:9093".to_owned(),
    };
    BTreeMap::from([(NODE, member)])
}

pub(crate) async fn try_start(
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    config: RaftConfig,
) -> Result<(Raft, CommandRecorder), StartError> {
    let journal = CommandRecorder::default();
    let raft = Raft::start(config, fs, dir, Arc::new(NoNetwork), journal.clone()).await?;
    Ok((raft, journal))
}

/// Starts a node from the directory `/q` of the disk.
pub(crate) async fn try_start_on_disk(
    disk: &SimDisk,
) -> Result<(Raft, CommandRecorder), StartError> {
    try_start(Arc::new(disk.mount()), PathBuf::from("/q"), config()).await
}

pub(crate) async fn wait_until_leader(raft: &Raft) {
    let mut leadership = raft.leadership();
    leadership
        .wait_for(|now| now.leader == Some(NODE))
        .await
        .unwrap();
    raft.barrier().await.unwrap();
}

/// Takes a snapshot and purges all applied entries.
pub(crate) async fn snapshot_and_purge(raft: &Raft) {
    let applied = raft.metrics().applied;
    raft.trigger_snapshot().await.unwrap();
    for _ in 0..1000 {
        tokio::time::sleep(Duration::from_millis(10)).await;
        raft.trigger_purge(applied.unwrap()).await.unwrap();
        if raft.metrics().purged >= applied {
            return;
        }
    }
    panic!("not purged in ten seconds");
}

/// Creates a single-node quorum on `disk`, and waits until the node is the leader.
pub(crate) async fn create_single_node_quorum(
    disk: &SimDisk,
    config: RaftConfig,
) -> (Raft, CommandRecorder) {
    let started = try_start(Arc::new(disk.mount()), PathBuf::from("/q"), config).await;
    let (raft, journal) = started.unwrap();
    raft.initialize(single_node_membership()).await.unwrap();
    wait_until_leader(&raft).await;
    (raft, journal)
}

/// Empties the file `durable`, which records how far the log was synced. A power failure can have
/// the same effect.
pub(crate) fn erase_synced_position(disk: &SimDisk) {
    disk.plant(Path::new("/q/log/durable"), Vec::new());
}

pub(crate) fn read_first_segment(disk: &SimDisk) -> Vec<u8> {
    disk.read(Path::new(FIRST_SEGMENT_PATH)).unwrap()
}

pub(crate) fn runtime_with_paused_clock() -> tokio::runtime::Runtime {
    tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build()
        .unwrap()
}

/// A state machine that rejects every snapshot.
pub(crate) struct SnapshotRejectingStateMachine;

impl StateMachine for SnapshotRejectingStateMachine {
    fn apply(&mut self, _: LogIndex, _: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: LogIndex, _: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        Err("not mine".into())
    }
}
