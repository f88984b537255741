//! The lab in which the tests run: a temporary directory with one node or a cluster of three.
//!
//! This file configures, starts and stops the nodes. Its modules talk to them and wait for them.

pub(crate) mod client;
pub(crate) mod http;
pub(crate) mod issuer;
pub(crate) mod keys;
pub(crate) mod machine;
pub(crate) mod member;
mod openssl;
mod own_process;
pub(crate) mod problems;
pub(crate) mod records;
pub(crate) mod run;
pub(crate) mod secured;
pub(crate) mod transaction;
pub(crate) mod trap;
mod wait;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use ottla::testing::{Builder, Cluster, port};
use ottla_launch::{NodeCommand, NodeProcess};
use tempfile::TempDir;

use client::Client;
use keys::Authority;
pub(crate) use own_process::in_own_process;
pub(crate) use wait::{PATIENCE, assert_says, until, until_answer};

/// The binary under test.
pub(crate) const OTTLA: &str = env!("CARGO_BIN_EXE_ottla");
/// The nodes of a cluster. A node that is alone has the id 1.
pub(crate) const IDS: [i32; 3] = [1, 2, 3];

/// Nodes with a data directory each. The test fails if a node exits while the lab still owns it.
pub(crate) struct Lab {
    nodes: Vec<Option<NodeProcess>>,
    /// How each node is started, at the index [`at`].
    pub(crate) commands: Vec<NodeCommand>,
    /// The quorum addresses of a cluster. A node that is alone has none.
    pub(crate) quorum: Vec<SocketAddr>,
    /// The client address of a node that is alone. It stays the same over restarts, so that running
    /// clients find the node again. The nodes of a cluster get a new port at each start.
    alone: Option<SocketAddr>,
    /// The `--listen` and `--config` flags that all nodes get.
    flags: Vec<String>,
    /// The limit of open files that the nodes start with, if it is not the test's own.
    pub(crate) open_files: Option<u32>,
    authority: Option<Authority>,
    /// Nodes that run inside the test, in place of the processes in `nodes`.
    embedded: Option<Cluster>,
    directory: TempDir,
}

impl Lab {
    /// One node that runs.
    pub(crate) fn start() -> Self {
        Self::with(&[])
    }

    /// One node that runs with these settings.
    pub(crate) fn with(settings: &[&str]) -> Self {
        let mut lab = Self::alone();
        lab.listen("PLAINTEXT", settings);
        lab
    }

    /// Running nodes inside this process, for a test that only acts as their client. They have no
    /// log and cannot be killed.
    pub(crate) fn embedded(cluster: &Builder) -> Self {
        let mut lab = Self::new(None, &[]);
        lab.embedded = Some(cluster.start().unwrap());
        lab
    }

    /// One node that does not run yet.
    pub(crate) fn alone() -> Self {
        Self::alone_at(free_address())
    }

    /// One node that does not run yet, and that clients look for at this address.
    pub(crate) fn alone_at(address: SocketAddr) -> Self {
        Self::new(Some(address), &[])
    }

    /// Three nodes that run.
    pub(crate) fn start_three() -> Self {
        let mut lab = Self::three();
        lab.start_all();
        lab
    }

    /// Three nodes that do not run yet.
    pub(crate) fn three() -> Self {
        Self::three_at(&free_addresses())
    }

    /// Three nodes that do not run yet, and that look for their quorum at these addresses.
    pub(crate) fn three_at(quorum: &[SocketAddr]) -> Self {
        Self::new(None, quorum)
    }

    fn new(alone: Option<SocketAddr>, quorum: &[SocketAddr]) -> Self {
        let mut lab = Self {
            nodes: (0..quorum.len().max(1)).map(|_| None).collect(),
            commands: Vec::new(),
            quorum: quorum.to_vec(),
            alone,
            flags: Vec::new(),
            open_files: None,
            authority: None,
            embedded: None,
            directory: tempfile::tempdir().unwrap(),
        };
        lab.configure("PLAINTEXT", &[]);
        lab
    }

    /// Gives every node one listener of `protocol` and these settings. `{}` in a setting is the
    /// lab's directory.
    pub(crate) fn configure(&mut self, protocol: &str, settings: &[&str]) {
        let any_port = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let listen = format!("{protocol}://{}", self.alone.unwrap_or(any_port));
        // The default HTTP port stays free for the test that is about it.
        let mut all = vec!["http.listener=127.0.0.1:0"];
        if self.authority.is_some() {
            all.extend(secured::STORES);
        }
        all.extend(settings);
        let here = self.directory.path().to_str().unwrap();
        self.flags = vec!["--listen".to_owned(), listen];
        for setting in all {
            self.flags
                .extend(["--config".to_owned(), setting.replace("{}", here)]);
        }
        let ids = &IDS[..self.nodes.len()];
        self.commands = ids
            .iter()
            .map(|id| self.command(*id, &named(&self.quorum)))
            .collect();
    }

    /// How a node is started with these `--peers`. If there are none, the node is alone.
    pub(crate) fn command(&self, id: i32, peers: &str) -> NodeCommand {
        let library = self.path(machine::LIBRARY);
        let program = if library.exists() {
            let library = library.display();
            let machine = self.data(id);
            NodeCommand::new("env").arguments([
                &format!("LD_PRELOAD={library}"),
                &format!("LAB_MACHINE={}", machine.display()),
                OTTLA,
            ])
        } else if let Some(limit) = self.open_files {
            let script = format!("ulimit -n {limit} && exec \"$@\"");
            NodeCommand::new("sh").arguments(["-c", &script, "sh", OTTLA])
        } else {
            NodeCommand::new(OTTLA)
        };
        let command = program
            .arguments(["node", "start", "--data"])
            .arguments([self.data(id)])
            .arguments(&self.flags);
        if peers.is_empty() {
            return command;
        }
        command.arguments(["--id", &id.to_string(), "--peers", peers])
    }

    /// Starts a fourth node as the only controller, and makes the lab's nodes its brokers. All four
    /// get these flags.
    pub(crate) fn start_separate_controller(&mut self, flags: &[&str]) -> NodeProcess {
        let [controller] = self.start_separate_controllers([9], flags);
        controller
    }

    /// Like [`Self::start_separate_controller`], with a controller for each of `ids`.
    pub(crate) fn start_separate_controllers<const N: usize>(
        &mut self,
        ids: [i32; N],
        flags: &[&str],
    ) -> [NodeProcess; N] {
        let peers = ids.map(|id| format!("{id}@{}", free_address())).join(",");
        for id in IDS {
            let command = self.command(id, &peers).arguments(flags);
            self.commands[at(id)] = command.arguments(["--roles", "broker"]);
        }
        let mut controllers = ids.map(|id| {
            NodeCommand::new(OTTLA)
                .arguments(["node", "start", "--http", "127.0.0.1:0", "--data"])
                .arguments([self.path(&format!("controller-{id}"))])
                .arguments(["--id", &id.to_string(), "--peers", &peers])
                .arguments(["--roles", "controller"])
                .arguments(flags)
                .spawn()
                .unwrap()
        });
        for controller in &mut controllers {
            controller.wait_until_ready().unwrap();
        }
        controllers
    }

    /// Starts all nodes, or restarts them on their data, with one listener of `protocol` and these
    /// settings. `{}` in a setting is the lab's directory.
    pub(crate) fn listen(&mut self, protocol: &str, settings: &[&str]) {
        for id in self.running() {
            self.stop(id);
        }
        self.configure(protocol, settings);
        self.start_all();
    }

    /// Starts a node that may wait for others.
    pub(crate) fn spawn(&mut self, id: i32) {
        self.nodes[at(id)] = Some(self.commands[at(id)].spawn().unwrap());
    }

    /// Starts what does not run, all at once: a node is ready when its cluster is.
    pub(crate) fn start_all(&mut self) {
        for (node, command) in self.nodes.iter_mut().zip(&self.commands) {
            node.get_or_insert_with(|| command.spawn().unwrap());
        }
        self.until_ready();
    }

    /// Waits until a node serves.
    pub(crate) fn until_serves(&mut self, id: i32) {
        let node = self.nodes[at(id)].as_mut().expect("the node runs");
        node.wait_until_ready().unwrap();
    }

    /// Waits until all nodes that run serve.
    pub(crate) fn until_ready(&mut self) {
        for id in self.running() {
            self.until_serves(id);
        }
    }

    /// Takes a node out of the lab, so that it may exit.
    pub(crate) fn take(&mut self, id: i32) -> NodeProcess {
        self.nodes[at(id)].take().expect("the node runs")
    }

    /// Sends SIGTERM. The node must exit with success.
    #[track_caller]
    pub(crate) fn stop(&mut self, id: i32) {
        let status = self.take(id).stop().unwrap();
        assert!(status.success(), "node {id} stopped with {status}");
    }

    /// Sends SIGKILL.
    pub(crate) fn kill(&mut self, id: i32) {
        self.take(id).kill().unwrap();
    }

    /// `kill -9`, then the same node again.
    pub(crate) fn crash_and_restart(&mut self, id: i32) {
        self.kill(id);
        self.spawn(id);
        self.until_serves(id);
    }

    /// SIGTERM, then the same node again.
    pub(crate) fn stop_and_restart(&mut self, id: i32) {
        self.stop(id);
        self.spawn(id);
        self.until_serves(id);
    }

    /// A new disk in the place of the old one, whose node does not run.
    pub(crate) fn wipe(&self, id: i32) {
        fs::remove_dir_all(self.data(id)).unwrap();
    }

    /// The ids of the nodes that run.
    pub(crate) fn running(&self) -> Vec<i32> {
        let ids = IDS.into_iter().zip(&self.nodes);
        ids.filter(|(_, node)| node.is_some())
            .map(|(id, _)| id)
            .collect()
    }

    pub(crate) fn node(&self, id: i32) -> &NodeProcess {
        self.nodes[at(id)].as_ref().expect("the node runs")
    }

    /// Where clients connect to a node.
    pub(crate) fn address(&self, id: i32) -> SocketAddr {
        let embedded = self.embedded.as_ref().and_then(|it| it.address(id));
        embedded
            .or(self.alone)
            .unwrap_or_else(|| self.node(id).address())
    }

    /// The addresses that a client starts with, separated by commas.
    pub(crate) fn bootstrap(&self) -> String {
        if let Some(cluster) = &self.embedded {
            return cluster.bootstrap();
        }
        let ids = if self.alone.is_some() {
            vec![1]
        } else {
            self.running()
        };
        let addresses = ids.into_iter().map(|id| self.address(id).to_string());
        addresses.collect::<Vec<_>>().join(",")
    }

    pub(crate) fn connect(&self, id: i32) -> Client {
        Client::connect(self.address(id))
    }

    /// The data directory of a node.
    pub(crate) fn data(&self, id: i32) -> PathBuf {
        self.path(&format!("data-{id}"))
    }

    /// A file in the lab's directory.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Replaces the file at once, as tools that renew certificates do.
    pub(crate) fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        fs::write(self.path("new"), bytes).unwrap();
        fs::rename(self.path("new"), self.path(name)).unwrap();
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for (id, node) in IDS.iter().zip(&mut self.nodes) {
            let Some(node) = node else { continue };
            if std::thread::panicking() {
                eprintln!("node {id} wrote:\n{}", node.output().join("\n"));
            } else {
                assert!(node.is_running().unwrap(), "node {id} ended unasked");
            }
        }
    }
}

/// The index of a node in a list of all nodes.
pub(crate) fn at(id: i32) -> usize {
    usize::try_from(id - 1).unwrap()
}

/// An address where nobody listens. No other test gets it, and the kernel gives its port to no
/// other socket.
pub(crate) fn free_address() -> SocketAddr {
    port::free_address().unwrap()
}

/// Free addresses for a quorum of three.
pub(crate) fn free_addresses() -> [SocketAddr; 3] {
    IDS.map(|_| free_address())
}

/// The `--peers` that name nodes at these addresses.
pub(crate) fn named(addresses: &[SocketAddr]) -> String {
    let named = IDS.iter().zip(addresses);
    let named: Vec<_> = named.map(|(id, at)| format!("{id}@{at}")).collect();
    named.join(",")
}

/// Copies the data directory of a node that does not run, except for the space that it reserves.
pub(crate) fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_directory(&entry.path(), &target);
        } else if entry.file_name() != ".ballast" {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}
