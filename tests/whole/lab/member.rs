//! A member of the quorum inside the test's process, without a broker.

use std::error::Error;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Receiver, RecvTimeoutError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use ottla::config::Peer;
use ottla::metadata::BrokerId;
use ottla::net::{Listener, SocketOptions};
use ottla::quorum::{
    AddressRoster, ClusterIdentity, JoinClient, QuorumConfig, QuorumLog, QuorumMember,
};
use ottla::security::ClientSecurity;
use ottla_raft::fs::StdFs;
use ottla_raft::members::Leaving;
use ottla_raft::{LogIndex, Raft, StateMachine};
use tokio::sync::oneshot;
use uuid::Uuid;

use super::wait::poll;
use super::{IDS, Lab, PATIENCE, at};

/// The commands that a node has applied.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<Vec<u8>>>>);

impl StateMachine for Log {
    fn apply(&mut self, _index: LogIndex, command: &[u8]) -> Vec<u8> {
        self.0.lock().unwrap().push(command.to_vec());
        command.to_vec()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.0.lock().unwrap().concat()
    }

    fn restore(&mut self, _: LogIndex, _: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }
}

/// What a disk knows of its cluster, in a file.
pub(crate) struct Disk(PathBuf);

impl Disk {
    /// Creates the directory if it is missing.
    pub(crate) fn at(dir: PathBuf) -> Self {
        std::fs::create_dir_all(&dir).unwrap();
        Self(dir)
    }
}

impl ClusterIdentity for Disk {
    fn cluster(&self) -> Option<Uuid> {
        let text = std::fs::read_to_string(self.0.join("cluster")).ok()?;
        Some(text.parse().unwrap())
    }

    fn found_cluster(&self, chosen: Option<Uuid>) -> Result<Uuid, Box<dyn Error + Send + Sync>> {
        std::fs::write(self.0.join("founder"), "")?;
        Ok(chosen.unwrap_or_else(Uuid::new_v4))
    }

    fn is_founder(&self) -> bool {
        self.0.join("founder").exists()
    }

    fn bind(&self, cluster: Uuid) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(std::fs::write(self.0.join("cluster"), cluster.to_string())?)
    }

    fn quorum_log(&self) -> QuorumLog {
        match std::fs::exists(self.0.join("begun")) {
            Ok(true) => QuorumLog::Here,
            _ => QuorumLog::None,
        }
    }

    fn note_quorum_log(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(std::fs::write(self.0.join("begun"), "")?)
    }
}

/// A running member.
pub(crate) struct Member {
    log: Log,
    started: Receiver<(Raft, Uuid)>,
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
}

impl Lab {
    /// The peers that name all three members.
    pub(crate) fn peers(&self) -> Vec<Peer> {
        let peer = |(id, address): (i32, &SocketAddr)| Peer {
            id: Some(BrokerId::from_wire(id).unwrap()),
            host: address.ip().to_string(),
            port: address.port(),
        };
        IDS.into_iter().zip(&self.quorum).map(peer).collect()
    }

    /// Starts a member in the place of the node `id`, with its data directory and its quorum
    /// address.
    pub(crate) fn start_member(&self, id: i32) -> Member {
        self.start_member_with(id, self.peers())
    }

    pub(crate) fn start_member_with(&self, id: i32, peers: Vec<Peer>) -> Member {
        let dir = self.data(id);
        let identity = Arc::new(Disk::at(dir.clone()));
        let listener = listen(self.quorum[at(id)]);
        let log = Log::default();
        let machine = log.clone();
        let (start, started) = sync_channel(1);
        let (stop, mut stopped) = oneshot::channel();
        let run = move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build();
            runtime.unwrap().block_on(async {
                let config = QuorumConfig {
                    policy: Arc::default(),
                    dialling: ClientSecurity::default(),
                    node: BrokerId::from_wire(id).unwrap(),
                    directory: directory(&dir),
                    peers,
                    log_dir: dir.join("raft"),
                    disk: Arc::new(StdFs),
                    identity,
                    leaving: Box::new(Leaving::default),
                };
let roster = AddressRoster::new(Some(config.node), &config.peers);
let joining = (roster, JoinClient::default(), None);
                let member = tokio::select! {
                    member = QuorumMember::start(config, Some(listener), machine, joining) => member.unwrap(),
                    _ = &mut stopped => return,
                };
                start.send((member.raft.clone(), member.cluster)).unwrap();
                let _ = stopped.await;
                member.stop().await;
            });
        };
        Member {
            log,
            started,
            stop,
            thread: std::thread::spawn(run),
        }
    }
}

impl Member {
    /// Waits until it has joined; its quorum and the id of its cluster.
    pub(crate) fn joined(&self) -> (Raft, Uuid) {
        self.joined_within(PATIENCE).unwrap()
    }

    pub(crate) fn joined_within(&self, time: Duration) -> Result<(Raft, Uuid), RecvTimeoutError> {
        self.started.recv_timeout(time)
    }

    pub(crate) fn stop(self) {
        drop(self.stop);
        self.thread.join().unwrap();
    }

    pub(crate) fn has_applied(&self, command: &[u8]) -> bool {
        self.log
            .0
            .lock()
            .unwrap()
            .iter()
            .any(|each| each == command)
    }
}

fn listen(address: SocketAddr) -> Listener {
    let options = SocketOptions {
        backlog: 16,
        ..SocketOptions::default()
    };
    // The threads of a node that has just stopped may still hold it.
    poll(|| {
        Listener::bind("QUORUM".to_owned(), address, options).map_err(|error| error.to_string())
    })
}

/// The id of a directory, made when it is first asked for.
pub(crate) fn directory(dir: &Path) -> Uuid {
    let path = dir.join("id");
    if let Ok(text) = std::fs::read_to_string(&path) {
        return text.parse().unwrap();
    }
    let id = Uuid::new_v4();
    std::fs::write(path, id.to_string()).unwrap();
    id
}
