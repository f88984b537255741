//! Runs a cluster inside the process of a test, for any Kafka client to connect to.
//!
//! ```no_run
//! use ottla::testing::Cluster;
//!
//! let mut cluster = Cluster::builder().nodes(3).config("num.partitions", "6").start()?;
//! let bootstrap_servers = cluster.bootstrap();
//! cluster.stop_node(2)?;
//! cluster.start_node(2)?;
//! # Ok::<(), ottla::testing::Error>(())
//! ```
//!
//! The nodes listen on free ports of 127.0.0.1 and keep their data in a temporary directory. They
//! run on threads of their own, so the blocking calls here also work inside an asynchronous test.
//! They install no signal handler and no `tracing` subscriber, and take no settings from the
//! environment.

#[doc(hidden)]
pub mod port;

use std::fs::{self, DirBuilder};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use uuid::Uuid;

use crate::clock;
use crate::config::{ConfigError, NodeConfig, Sources};
use crate::node::StartError;
use crate::node::embedded::EmbeddedNode;

/// Far above the time that a start takes, so that only a hang exceeds it.
const START_WITHIN: Duration = Duration::from_mins(1);
/// The time between two checks whether the nodes are ready.
const PAUSE: Duration = Duration::from_millis(2);
/// How often a start is repeated because another process has taken one of the chosen ports.
const RETRIES: usize = 3;
/// Writes do not wait for the disk, groups form at once, and many clusters fit into one process.
const DEFAULTS: [(&str, &str); 4] = [
    ("flush.on.ack", "false"),
    ("group.initial.rebalance.delay.ms", "0"),
    ("http.listener", "off"),
    ("num.network.threads", "1"),
];
/// The settings by which a [`Cluster`] finds its nodes and their data.
const RESERVED: [&str; 6] = [
    "node.id",
    "broker.id",
    "listeners",
    "log.dirs",
    "log.dir",
    "controller.quorum.voters",
];

/// Why a cluster or one of its nodes did not start or stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The cluster was to have no nodes.
    #[error("a cluster needs at least one node")]
    NoNodes,
    /// No node has this id.
    #[error("the cluster has no node {0}: its nodes are numbered from 1")]
    UnknownNode(i32),
    /// The cluster chooses this setting itself.
    #[error("the test cluster chooses {0} itself: leave this setting out")]
    Reserved(String),
    /// A setting is unknown or invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The system refused a resource.
    #[error("could not get a temporary directory, a port or a thread: {0}")]
    Io(#[from] io::Error),
    /// The node with this id could not start, or has had a fatal error since.
    #[error("node {0} failed: {1}")]
    Node(i32, Box<StartError>),
    /// The nodes did not become ready.
    #[error(
        "the nodes were not ready after {START_WITHIN:?}: install a `tracing` subscriber to see what they wait for"
    )]
    TimedOut,
}

impl Error {
    fn is_port_taken(&self) -> bool {
        matches!(self, Self::Node(_, error) if matches!(**error, StartError::Bind { .. }))
    }
}

/// Describes a [`Cluster`] before it starts.
#[derive(Clone, Debug)]
#[must_use]
pub struct Builder {
    nodes: u8,
    settings: Vec<(String, String)>,
}

impl Builder {
    /// Sets the number of nodes. Their ids begin at 1.
    pub fn nodes(mut self, count: u8) -> Self {
        self.nodes = count;
        self
    }

    /// Gives every node a setting, by its Kafka name.
    pub fn config(mut self, key: impl Into<String>, value: impl Into<String>) -> Self {
        self.settings.push((key.into(), value.into()));
        self
    }

    /// Starts the nodes, and returns when each of them serves clients and knows the others.
    ///
    /// # Errors
    /// A setting is refused, or a node does not start. The other nodes are then stopped, and the
    /// directory is removed.
    pub fn start(&self) -> Result<Cluster, Error> {
        if self.nodes == 0 {
            return Err(Error::NoNodes);
        }
        let mut keys = self.settings.iter().map(|(key, _)| key);
        if let Some(key) = keys.find(|key| RESERVED.contains(&key.as_str())) {
            return Err(Error::Reserved(key.clone()));
        }
        for _ in 0..RETRIES {
            match self.start_once() {
                Err(error) if error.is_port_taken() => {}
                outcome => return outcome,
            }
        }
        self.start_once()
    }

    fn start_once(&self) -> Result<Cluster, Error> {
        let directory = std::env::temp_dir().join(format!("ottla-test-{}", Uuid::new_v4()));
        DirBuilder::new().mode(0o700).create(&directory)?;
        let mut cluster = Cluster {
            members: Vec::new(),
            directory,
        };
        let ids = 1..=i32::from(self.nodes);
        let mut shared = self.clone();
        if self.nodes > 1 {
            let peers = ids
                .clone()
                .map(|id| Ok(format!("{id}@{}", port::free_address()?)));
            let peers = peers.collect::<io::Result<Vec<_>>>()?;
            shared = shared.config("controller.quorum.voters", peers.join(","));
        }
        for id in ids {
            let address = port::free_address()?;
            let data = cluster.directory.join(format!("node-{id}"));
            let own = shared
                .clone()
                .config("node.id", id.to_string())
                .config("listeners", format!("PLAINTEXT://{address}"))
                .config("log.dirs", data.to_string_lossy());
            let config = NodeConfig::load(&Sources {
                flags: own.settings,
                ..Sources::default()
            })?;
            config.report_unused();
            let node = Some(EmbeddedNode::spawn(config.clone())?);
            cluster.members.push(Member {
                id,
                address,
                config,
                node,
            });
        }
        cluster.wait_until_ready()?;
        Ok(cluster)
    }
}

/// Running nodes. Dropping the cluster stops them and removes their data.
#[derive(Debug)]
#[must_use = "the nodes stop when the cluster is dropped"]
pub struct Cluster {
    members: Vec<Member>,
    directory: PathBuf,
}

#[derive(Debug)]
struct Member {
    id: i32,
    address: SocketAddr,
    config: NodeConfig,
    /// `None` while the node is stopped.
    node: Option<EmbeddedNode>,
}

impl Member {
    fn stop(&mut self) -> Result<(), Error> {
        let stopped = self.node.take().map_or(Ok(()), EmbeddedNode::stop);
        stopped.map_err(|error| Error::Node(self.id, Box::new(error)))
    }
}

impl Cluster {
    /// Starts one node with the default settings.
    ///
    /// # Errors
    /// See [`Builder::start`].
    pub fn start() -> Result<Self, Error> {
        Self::builder().start()
    }

    /// Describes a cluster of one node, to which you can add nodes and settings.
    pub fn builder() -> Builder {
        let settings = DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned()));
        Builder {
            nodes: 1,
            settings: settings.into(),
        }
    }

    /// The value for a client's `bootstrap.servers`: the addresses of all nodes, separated by
    /// commas.
    pub fn bootstrap(&self) -> String {
        let addresses = self.members.iter().map(|it| it.address.to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    /// Where clients connect to the node with this id, if there is one. A restart does not change
    /// the address.
    pub fn address(&self, id: i32) -> Option<SocketAddr> {
        self.members
            .iter()
            .find(|it| it.id == id)
            .map(|it| it.address)
    }

    /// The temporary directory. Each node keeps its data in the subdirectory `node-ID`.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Stops a node, if it runs. The node first hands its leaderships over, and it keeps its data.
    ///
    /// # Errors
    /// There is no such node, or it had failed before.
    pub fn stop_node(&mut self, id: i32) -> Result<(), Error> {
        self.member(id)?.stop()
    }

    /// Starts a stopped node again, and waits until all running nodes serve clients. They cannot do
    /// that without a majority of the nodes, so until a majority has been started, this returns at
    /// once.
    ///
    /// # Errors
    /// There is no such node, or it does not start.
    pub fn start_node(&mut self, id: i32) -> Result<(), Error> {
        let member = self.member(id)?;
        if member.node.is_none() {
            member.node = Some(EmbeddedNode::spawn(member.config.clone())?);
        }
        if self.running().count() * 2 > self.members.len() {
            self.wait_until_ready()?;
        }
        Ok(())
    }

    fn member(&mut self, id: i32) -> Result<&mut Member, Error> {
        let found = self.members.iter_mut().find(|it| it.id == id);
        found.ok_or(Error::UnknownNode(id))
    }

    fn running(&self) -> impl Iterator<Item = &EmbeddedNode> {
        self.members.iter().filter_map(|it| it.node.as_ref())
    }

    fn wait_until_ready(&mut self) -> Result<(), Error> {
        let deadline = clock::mono().saturating_add(START_WITHIN);
        while clock::mono() < deadline {
            for member in &mut self.members {
                if member.node.as_ref().is_some_and(EmbeddedNode::has_ended) {
                    member.stop()?;
                }
            }
            if self.running().all(|node| {
                self.running()
                    .all(|other| node.metadata_lists_as_active(other))
            }) {
                return Ok(());
            }
            thread::park_timeout(PAUSE);
        }
        Err(Error::TimedOut)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.running()
            .for_each(EmbeddedNode::request_stop_without_handover);
        for member in &mut self.members {
            if let Err(error) = member.stop() {
                tracing::error!(%error, "a node of a test cluster did not stop cleanly");
            }
        }
        if let Err(error) = fs::remove_dir_all(&self.directory) {
            tracing::warn!(path = %self.directory.display(), %error, "could not remove a test cluster's directory");
        }
    }
}
