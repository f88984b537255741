//! The nodes of a run as real processes, and the operations on them.
//!
//! - A node's output goes to `node-N.log` of the run's directory, over all its restarts.
//! - A node that exits without being killed is a finding, unless its disk was made to fail or it
//!   was decommissioned. The harness restarts it so that the run continues.
//! - On a lossy disk a node that is killed keeps its page cache, and one that loses its power does
//!   not.

use std::collections::{BTreeMap, BTreeSet};
use std::env;
use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::net::SocketAddr;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use ottla::metadata::BrokerEpoch;
use rustix::process::{Pid, Signal, kill_process};

use super::damage;
use super::guard::{Guard, Made};
use super::network::{Network, NetworkKind};
use super::node_log::NodeLog;
use super::plan::{Absence, Build, Disk};
use crate::rng::Rng;
use crate::{lossy, relay};

/// The nodes' log filter. It includes the leaders' `AlterPartition` requests, because faults are
/// timed to hit them.
const LOG_FILTER: &str = "info,openraft=off,ottla::broker::alter_partition=debug";
/// The data directories on a node's disk: the first has the metadata log, too.
const DATA: [&str; 2] = ["data", "more-data"];
/// Below the directory of a run, the bytes that a lossy disk has synced.
const DURABLE: &str = "durable";

/// How the nodes are started.
#[derive(Clone, Debug)]
pub(super) struct ClusterOptions {
    pub(super) program: PathBuf,
    /// The program of [`Build::Older`].
    pub(super) older: Option<PathBuf>,
    pub(super) guard: PathBuf,
    pub(super) nodes: usize,
    /// The nodes that are only controllers. If there are any, the others are only brokers.
    pub(super) controllers: Vec<i32>,
    /// Whether there is one more node, which runs only while a scenario has it join.
    pub(super) has_spare: bool,
    pub(super) network: NetworkKind,
    /// An `ottla-fault` in the place of `program`: nodes run on disks that lose what was not
    /// synced.
    pub(super) lossy: Option<PathBuf>,
    /// Whether the nodes on lossy disks run behind a [`relay`].
    pub(super) has_relays: bool,
    /// The path of libfaketime, which makes wall clocks jump.
    pub(super) faketime: Option<PathBuf>,
    /// `KEY=VALUE` settings.
    pub(super) config: Vec<String>,
    /// Further settings of single nodes.
    pub(super) own_config: BTreeMap<i32, &'static [&'static str]>,
    /// Whether all connections have TLS and a login.
    pub(super) is_secure: bool,
    pub(super) dir: PathBuf,
}

/// The nodes.
#[derive(Debug)]
pub(super) struct Cluster {
    options: ClusterOptions,
    // Fields are dropped in order, so the processes go before the network that they run in.
    nodes: BTreeMap<i32, Node>,
    /// Unexpected or failed exits of nodes, and log lines that indicate a bug.
    findings: Vec<String>,
    crashed: BTreeSet<BrokerEpoch>,
    /// Whether the spare node belongs to the cluster now.
    pub(super) is_grown: bool,
    /// The node that may exit by itself, because it is being decommissioned or is a clone.
    pub(super) leaving: Option<i32>,
    /// The node whose files were damaged, until a scrub has found them repaired.
    pub(super) damaged: Option<i32>,
    network: Network,
    guard: Guard,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "each is a state of its own")]
struct Node {
    child: Option<Child>,
    build: Build,
    /// The flags of `node start`, if they do not follow from the options.
    flags: Option<Vec<String>>,
    is_paused: bool,
    /// Whether the harness has asked the node to stop.
    is_stopping: bool,
    /// Set if a sync may have failed. The process may then exit, and the harness does not reuse it.
    has_failed_disk: bool,
    /// The page cache of its last process is gone.
    has_lost_power: bool,
    /// How it lacks its second disk from its next start on.
    absence: Option<Absence>,
    log: NodeLog,
}

impl Cluster {
    /// Creates the network and starts all nodes, without waiting until they serve requests.
    pub(super) fn start(options: ClusterOptions) -> Result<Self> {
        let mut cluster = Self::prepare(options)?;
        for id in cluster.ids() {
            cluster.start_node(id)?;
        }
        Ok(cluster)
    }

    /// Makes the network, and starts no node.
    pub(super) fn prepare(mut options: ClusterOptions) -> Result<Self> {
        let mut guard = Guard::start(&options.guard).context("start the guard")?;
        let ids: Vec<i32> = (1..)
            .take(options.nodes + usize::from(options.has_spare))
            .collect();
        let network = Network::create(options.network, &ids, &mut guard)?;
        if options.is_secure {
            let hosts = network.addresses().values().map(|at| at.told.clients.ip());
            let settings = super::link::secure(&std::path::absolute(&options.dir)?, hosts)?;
            options.config.splice(..0, settings);
        }
        let nodes = ids.iter().map(|&id| {
            let log = options.dir.join(format!("node-{id}.log"));
            let node = Node {
                child: None,
                build: Build::Current,
                flags: None,
                is_paused: false,
                is_stopping: false,
                has_failed_disk: false,
                has_lost_power: false,
                absence: None,
                log: NodeLog::create(log).context("create a node's log")?,
            };
            Ok((id, node))
        });
        let nodes = nodes.collect::<Result<_>>()?;
        let cluster = Self {
            options,
            nodes,
            findings: Vec::new(),
            crashed: BTreeSet::new(),
            is_grown: false,
            leaving: None,
            damaged: None,
            network,
            guard,
        };
        for id in ids {
            cluster.set_clock(id, 0)?;
        }
        Ok(cluster)
    }

    /// The nodes that belong to the cluster now.
    pub(super) fn ids(&self) -> Vec<i32> {
        let count = self.options.nodes + usize::from(self.is_grown);
        self.nodes.keys().copied().take(count).collect()
    }

    /// The spare node's id.
    pub(super) fn spare(&self) -> Result<i32> {
        let spare = self.nodes.keys().nth(self.options.nodes);
        spare.copied().context("this run has no spare node")
    }

    /// Selects the build that a node runs from its next start on.
    pub(super) fn install(&mut self, id: i32, build: Build) -> Result<()> {
        self.nodes.get_mut(&id).context("no such node")?.build = build;
        Ok(())
    }

    /// The nodes that have the older release.
    pub(super) fn older(&self) -> Vec<i32> {
        let older = self
            .nodes
            .iter()
            .filter(|(_, node)| node.build == Build::Older);
        older.map(|(id, _)| *id).collect()
    }

    /// Where clients reach the nodes.
    pub(super) fn addresses(&self) -> BTreeMap<i32, SocketAddr> {
        let addresses = self.network.addresses().iter();
        addresses.map(|(id, at)| (*id, at.own.clients)).collect()
    }

    /// Starts a node that is down.
    pub(super) fn start_node(&mut self, id: i32) -> Result<()> {
        self.start_as(id, id)
    }

    /// Boots a snapshot of a running node's disk at the spare node's address.
    pub(super) fn start_clone(&mut self, original: i32) -> Result<()> {
        let spare = self.spare()?;
        let disks = [original, spare].map(|id| data_dir(&self.options.dir, id));
        self.pause(original)?;
        // Writing the ballast out could pause the original for so long that it is fenced.
        let copied = Command::new("cp")
            .args(["-a", "--sparse=always"])
            .args(disks)
            .status();
        self.resume(original)?;
        ensure!(
            copied.context("run cp")?.success(),
            "the disk of node {original} could not be copied"
        );
        self.leaving = Some(spare);
        self.start_as(spare, original)
    }

    /// Replaces a node's own settings from its next start on.
    pub(super) fn configure(&mut self, id: i32, settings: &'static [&'static str]) {
        self.options.own_config.insert(id, settings);
    }

    /// Replaces all flags of a node from its next start on.
    pub(super) fn set_flags(&mut self, id: i32, flags: Vec<String>) -> Result<()> {
        self.nodes.get_mut(&id).context("no such node")?.flags = Some(flags);
        Ok(())
    }

    /// Finishes the rebuild of a lossy disk that a kill may have interrupted, so that an offline
    /// command finds the node's files.
    pub(super) fn settle_disk(&self, id: i32) -> Result<()> {
        let dir = &self.options.dir;
        if durable_dir(dir, id).exists() {
            lossy::LossyDisk::reopen(&data_dir(dir, id), &durable_dir(dir, id))?;
        }
        Ok(())
    }

    /// Takes a node's second disk away from its next start on. `None` returns the disk.
    pub(super) fn set_absence(&mut self, id: i32, absence: Option<Absence>) -> Result<()> {
        self.nodes.get_mut(&id).context("no such node")?.absence = absence;
        Ok(())
    }

    /// Whether a node's next start will be without its second disk.
    pub(super) fn lacks_disk(&self, id: i32) -> bool {
        let node = self.nodes.get(&id);
        node.is_some_and(|node| node.absence.is_some())
    }

    /// Whether a node's next start will be without a disk that has a log of this topic.
    pub(super) fn will_lack_logs_of(&self, id: i32, topic: &str) -> bool {
        let [_, second] = node_data(&self.options.dir, id);
        let mut entries = fs::read_dir(second).into_iter().flatten().flatten();
        self.lacks_disk(id)
            && entries.any(|entry| entry.file_name().to_string_lossy().starts_with(topic))
    }

    /// Exchanges the second disk of a node that is down for an empty directory, or the reverse, if
    /// its absence requires that.
    fn mount_or_unmount(&self, id: i32) -> Result<()> {
        let node = self.nodes.get(&id).context("no such node")?;
        let unmounted = unmounted_dir(&self.options.dir, id);
        let must_be_unmounted = node.absence == Some(Absence::Unmounted);
        if unmounted.exists() == must_be_unmounted {
            return Ok(());
        }
        ensure!(
            !node.has_lost_power,
            "a lossy disk would undo the exchange after a power cut"
        );
        self.settle_disk(id)?;
        let [_, mount_point] = node_data(&self.options.dir, id);
        if must_be_unmounted {
            fs::rename(&mount_point, &unmounted)?;
            fs::create_dir(&mount_point)?;
        } else {
            remove_dir(&mount_point)?;
            fs::rename(&unmounted, &mount_point)?;
        }
        Ok(())
    }

    /// Starts a process that has the disk and the address of `id`, and calls itself node
    /// `identity`.
    fn start_as(&mut self, id: i32, identity: i32) -> Result<()> {
        if !self.has_ended(id)? {
            return Ok(());
        }
        self.read_log(id)?;
        self.mount_or_unmount(id)?;
        let peers = match self.options.controllers.as_slice() {
            [] => self.ids(),
            controllers => controllers.to_vec(),
        };
        let node = self.nodes.get_mut(&id).context("no such node")?;
        node.is_stopping = false;
        (node.log.epoch, node.log.had_no_room_to_start) = (None, false);
        let log = File::options().append(true).open(node.log.path());
        let log = log.with_context(|| format!("open {}", node.log.path().display()))?;
        let (program, is_lossy) = match (node.build, &self.options.lossy) {
            (Build::Older, _) => (
                self.options.older.as_ref().context("no older release")?,
                false,
            ),
            (Build::Current, Some(lossy)) => (lossy, true),
            (Build::Current, None) => (&self.options.program, false),
        };
        let mut command = self.network.command(id, program);
        let has_relay = is_lossy && self.options.has_relays;
        if is_lossy {
            let live = data_dir(&self.options.dir, id);
            let durable = durable_dir(&self.options.dir, id);
            fs::create_dir_all(&durable).with_context(|| format!("make {}", durable.display()))?;
            command
                .args(["lossy-node", "--write-back", "--live"])
                .arg(live);
            command.arg("--durable").arg(durable);
            if !node.has_lost_power {
                command.arg("--keep-cache");
            }
            if let Some(at) = self.network.addresses().get(&id).filter(|_| has_relay) {
                command.arg("--relay").arg(at.own.quorum.to_string());
            }
            command.arg("--");
        } else {
            let disk = data_dir(&self.options.dir, id);
            fs::create_dir_all(&disk).with_context(|| format!("make {}", disk.display()))?;
        }
        node.has_lost_power = false;
        match &node.flags {
            Some(flags) => command.args(["node", "start"]).args(flags),
            None => command.args(arguments(
                &self.options,
                &self.network,
                id,
                identity,
                &peers,
                has_relay,
                node.absence,
            )),
        };
        // A node would read such a variable as a setting, but only the run's options may apply.
        for (name, _) in env::vars_os().filter(|(name, _)| is_setting(name)) {
            command.env_remove(name);
        }
        command.env("OTTLA_LOG", LOG_FILTER);
        if let Some(library) = &self.options.faketime {
            command.env("LD_PRELOAD", library);
            command.env("FAKETIME_TIMESTAMP_FILE", clock_file(&self.options.dir, id));
            // The file is read again in each second.
            command.env("FAKETIME_CACHE_DURATION", "0");
            // Leave monotonic clocks alone, because they do not jump on any real machine.
            command.env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        }
        let starting = self.network.starting();
        let child = command
            .stdin(Stdio::piped())
            .stdout(log.try_clone().context("share the log")?)
            .stderr(log)
            // A separate process group, so that Ctrl-C reaches only the harness.
            .process_group(0)
            .spawn()
            .with_context(|| format!("run {}", program.display()))?;
        if let Some(starting) = starting {
            starting.runs(id, child.id());
        }
        self.guard.made(&Made::Process(child.id()))?;
        node.child = Some(child);
        Ok(())
    }

    /// `kill -9`.
    pub(super) fn kill(&mut self, id: i32) -> Result<()> {
        if self.has_ended(id)? {
            return Ok(());
        }
        let node = self.nodes.get_mut(&id).context("no such node")?;
        let Some(mut child) = node.child.take() else {
            return Ok(());
        };
        node.is_paused = false;
        child.kill().context("kill a node")?;
        child.wait().context("wait for a node")?;
        // A node that was asked to stop may have finished its clean shutdown before the kill.
        if !node.is_stopping {
            self.read_log(id)?;
            self.crashed.extend(self.epoch_of(id));
        }
        Ok(self.guard.gone(&Made::Process(child.id()))?)
    }

    /// Kills a node, so that its next process finds only the data that was synced.
    pub(super) fn cut_power(&mut self, id: i32) -> Result<()> {
        ensure!(self.options.lossy.is_some(), "this disk loses nothing");
        self.kill(id)?;
        let node = self.nodes.get_mut(&id).context("no such node")?;
        node.has_lost_power = true;
        node.has_failed_disk = false;
        Ok(())
    }

    /// `SIGTERM`; [`Self::has_ended`] tells when it has stopped.
    pub(super) fn stop(&mut self, id: i32) -> Result<()> {
        let node = self.nodes.get_mut(&id).context("no such node")?;
        node.is_stopping = true;
        self.signal(id, Signal::TERM, false)
    }

    /// Whether a node is down. An unexpected exit is recorded as a finding.
    pub(super) fn has_ended(&mut self, id: i32) -> Result<bool> {
        let node = self.nodes.get_mut(&id).context("no such node")?;
        let Some(child) = &mut node.child else {
            return Ok(true);
        };
        let Some(status) = child.try_wait().context("look at a node")? else {
            return Ok(false);
        };
        self.guard.gone(&Made::Process(child.id()))?;
        node.child = None;
        self.read_log(id)?;
        let node = self.nodes.get(&id).context("no such node")?;
        // A process that has only just started has no signal handler yet, and nothing to clean up.
        let is_in_order = status.success() || status.signal() == Some(Signal::TERM.as_raw());
        // A decommissioned node exits with 0, or with 1 if it learns of the decommission at
        // startup.
        let has_left = self.leaving == Some(id) && matches!(status.code(), Some(0 | 1));
        let may_end = node.has_failed_disk || has_left || node.log.had_no_room_to_start;
        if !(may_end || node.is_stopping && is_in_order) {
            let how = if node.is_stopping { "" } else { " unasked" };
            let finding = format!("node {id} ended{how}: {status}");
            self.findings.push(finding);
        }
        Ok(true)
    }

    /// Removes the data of a node that is down.
    pub(super) fn wipe(&mut self, id: i32) -> Result<()> {
        let node = self.nodes.get(&id).context("no such node")?;
        ensure!(node.child.is_none(), "node {id} still runs");
        let durable = durable_dir(&self.options.dir, id);
        remove_dir(&durable)?;
        remove_dir(&data_dir(&self.options.dir, id))
    }

    /// Damages some files of a node that is down, and returns what was done. A lossy disk adopts
    /// the damage at the next start.
    pub(super) fn damage(
        &mut self,
        id: i32,
        is_busy: fn(&str) -> bool,
        rng: &mut Rng,
    ) -> Result<Vec<String>> {
        ensure!(self.has_ended(id)?, "node {id} still runs");
        self.read_log(id)?;
        self.damaged = Some(id);
        Ok(damage::damage(
            &node_data(&self.options.dir, id),
            is_busy,
            rng,
        )?)
    }

    /// Copies the data of a node that is down.
    pub(super) fn back_up(&self, id: i32) -> Result<()> {
        let backup = backup_dir(&self.options.dir, id);
        remove_dir(&backup)?;
        Ok(damage::copy(&data_dir(&self.options.dir, id), &backup)?)
    }

    /// Replaces the data of a node that is down with its last copy.
    pub(super) fn restore(&mut self, id: i32) -> Result<()> {
        self.wipe(id)?;
        let dir = &self.options.dir;
        Ok(fs::rename(backup_dir(dir, id), data_dir(dir, id))?)
    }

    /// Injects a fault into a node's disk. `None` clears the fault.
    pub(super) fn set_disk_fault(&mut self, id: i32, how: Option<Disk>) -> Result<()> {
        ensure!(self.options.lossy.is_some(), "this disk can't be tormented");
        let file = durable_dir(&self.options.dir, id).join("FAULTS");
        let node = self.nodes.get_mut(&id).context("no such node")?;
        node.has_failed_disk |= how == Some(Disk::FailSyncs);
        let [first, second] = DATA;
        let done = match how {
            Some(Disk::HangSyncs) => fs::write(&file, format!("hang-sync {first}\n")),
            Some(Disk::HangAllSyncs) => {
                fs::write(&file, format!("hang-sync {first}\nhang-sync {second}\n"))
            }
            Some(Disk::FailSyncs) => fs::write(&file, format!("fail-sync {first}\n")),
            Some(Disk::SlowSyncs) => {
                fs::write(&file, format!("slow-sync {first}\nslow-sync {second}\n"))
            }
            Some(Disk::Full) => fs::write(&file, format!("full {first}\nfull {second}\n")),
            Some(Disk::HangAt(text, count)) => {
                fs::write(&file, format!("hang-at {count} {text}\n"))
            }
            None => fs::remove_file(&file),
        };
        match done {
            // The disk had no fault, or has been removed.
            Err(error) if how.is_none() && error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done.with_context(|| format!("change {}", file.display())),
        }
    }

    /// Sends an order to a node's relay. The order does not survive a restart of the node.
    pub(super) fn order_relay(&self, id: i32, order: relay::Order) {
        let child = self.nodes.get(&id).and_then(|node| node.child.as_ref());
        if self.options.lossy.is_some()
            && let Some(mut stdin) = child.and_then(|child| child.stdin.as_ref())
        {
            // The process may have just exited.
            let _ = writeln!(stdin, "{}", order.name());
        }
    }

    /// Sets a node's wall clock ahead by `seconds`, or behind if that is negative.
    pub(super) fn set_clock(&self, id: i32, seconds: i64) -> Result<()> {
        if self.options.faketime.is_none() {
            ensure!(seconds == 0, "the wall clocks of these nodes do not jump");
            return Ok(());
        }
        let file = clock_file(&self.options.dir, id);
        fs::write(&file, format!("{seconds:+}\n"))
            .with_context(|| format!("write {}", file.display()))
    }

    /// `SIGSTOP`.
    pub(super) fn pause(&mut self, id: i32) -> Result<()> {
        self.signal(id, Signal::STOP, true)
    }

    /// `SIGCONT`.
    pub(super) fn resume(&mut self, id: i32) -> Result<()> {
        self.signal(id, Signal::CONT, false)
    }

    fn signal(&mut self, id: i32, signal: Signal, is_paused: bool) -> Result<()> {
        let node = self.nodes.get_mut(&id).context("no such node")?;
        let pid = node.child.as_ref().map(Child::id);
        let pid = pid.and_then(|id| i32::try_from(id).ok());
        if let Some(pid) = pid.and_then(Pid::from_raw) {
            kill_process(pid, signal).context("signal a node")?;
            node.is_paused = is_paused;
        }
        Ok(())
    }

    /// The links between nodes, and to clients.
    pub(super) fn network(&self) -> &Network {
        &self.network
    }

    /// Clears the faults of all disks.
    pub(super) fn heal_disks(&mut self) -> Result<()> {
        if self.options.lossy.is_some() {
            for id in self.ids() {
                self.set_disk_fault(id, None)?;
            }
        }
        Ok(())
    }

    /// Undoes all faults: starts or resumes every node, and heals links, disks and wall clocks.
    pub(super) fn mend(&mut self) -> Result<()> {
        self.network.heal()?;
        self.heal_disks()?;
        for id in self.ids() {
            self.set_clock(id, 0)?;
            self.order_relay(id, relay::Order::Pass);
            let is = |state: fn(&Node) -> bool| self.nodes.get(&id).is_some_and(state);
            if is(|node| node.has_failed_disk) {
                self.cut_power(id)?;
            } else if is(|node| node.is_paused) {
                self.resume(id)?;
            }
            self.start_node(id)?;
        }
        Ok(())
    }

    /// Returns the findings since the last call, and restarts the nodes that exited unexpectedly.
    pub(super) fn take_findings(&mut self) -> Result<Vec<String>> {
        for id in self.ids() {
            self.read_log(id)?;
            let is = |state: fn(&Node) -> bool| self.nodes.get(&id).is_some_and(state);
            let must_run =
                is(|node| node.child.is_some() && !node.is_stopping && !node.has_failed_disk);
            if must_run && self.leaving != Some(id) && self.has_ended(id)? {
                self.start_node(id)?;
            }
        }
        Ok(std::mem::take(&mut self.findings))
    }

    /// If a node has exited, returns a message with the first error in its log, or else its last
    /// line.
    pub(super) fn last_words(&mut self) -> Result<Option<String>> {
        for id in self.ids() {
            if self.has_ended(id)?
                && let Some(log) = self.log_of(id)
            {
                let text = fs::read(log).with_context(|| format!("read {}", log.display()))?;
                let text = String::from_utf8_lossy(&text);
                let error = text.lines().find(|line| line.starts_with("error"));
                let last = error.or_else(|| text.lines().last());
                let last = last.unwrap_or("nothing");
                return Ok(Some(format!("node {id} ended at once, and wrote: {last}")));
            }
        }
        Ok(None)
    }

    /// Where a node writes its log.
    pub(super) fn log_of(&self, id: i32) -> Option<&Path> {
        self.nodes.get(&id).map(|node| node.log.path())
    }

    /// How long the nodes' logs are.
    pub(super) fn log_ends(&self) -> BTreeMap<i32, u64> {
        let end = |node: &Node| fs::metadata(node.log.path()).map_or(0, |found| found.len());
        let nodes = self.nodes.iter();
        nodes.map(|(id, node)| (*id, end(node))).collect()
    }

    /// Where each node keeps its data.
    pub(super) fn data_dirs(&self) -> BTreeMap<i32, [PathBuf; 2]> {
        let ids = self.ids().into_iter();
        ids.map(|id| (id, node_data(&self.options.dir, id)))
            .collect()
    }

    /// The number of lines in the nodes' logs that report each event.
    pub(super) fn met(&self) -> BTreeMap<&'static str, u64> {
        let mut met = BTreeMap::new();
        for (event, count) in self.nodes.values().flat_map(|node| &node.log.met) {
            *met.entry(*event).or_default() += count;
        }
        met
    }

    /// The broker epoch of a node's present process, once it is known.
    pub(super) fn epoch_of(&self, id: i32) -> Option<BrokerEpoch> {
        self.nodes.get(&id)?.log.epoch
    }

    /// The broker epochs of the processes that were killed.
    pub(super) fn crashed(&self) -> &BTreeSet<BrokerEpoch> {
        &self.crashed
    }

    fn read_log(&mut self, id: i32) -> Result<()> {
        let node = self.nodes.get_mut(&id).context("no such node")?;
        let bugs = node
            .log
            .read(self.damaged.is_some())
            .context("read a node's log")?;
        self.findings
            .extend(bugs.iter().map(|line| format!("node {id} wrote: {line}")));
        Ok(())
    }

    /// Kills all nodes and removes their data.
    pub(super) fn remove_data(mut self) -> Result<()> {
        for id in self.ids() {
            self.kill(id)?;
        }
        for &id in self.nodes.keys() {
            remove_dir(&data_dir(&self.options.dir, id))?;
            remove_dir(&backup_dir(&self.options.dir, id))?;
            // Only nodes whose clocks may jump have one.
            let _ = fs::remove_file(clock_file(&self.options.dir, id));
        }
        remove_dir(&self.options.dir.join(DURABLE))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in self.nodes.values_mut() {
            if let Some(mut child) = node.child.take() {
                // The process may have exited already. The guard kills any process that is left.
                let _ = child.kill();
                let _ = child.wait();
                let _ = self.guard.gone(&Made::Process(child.id()));
            }
        }
    }
}

fn remove_dir(dir: &Path) -> Result<()> {
    lossy::remove_dir(dir).with_context(|| format!("remove {}", dir.display()))
}

/// Whether a node treats this environment variable as a setting.
fn is_setting(name: &OsStr) -> bool {
    let name = name.to_string_lossy();
    name.starts_with("OTTLA_") && !name.starts_with("OTTLA_LOG") && name != "OTTLA_PORTABLE"
}

/// The file from which libfaketime reads the offset of a node's wall clock.
fn clock_file(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("node-{id}.clock"))
}

/// The directory that serves as a node's disk.
fn data_dir(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("node-{id}"))
}

/// The older copy of a node's disk.
fn backup_dir(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("node-{id}.backup"))
}

/// The contents of a node's second disk while that is not mounted.
fn unmounted_dir(dir: &Path, id: i32) -> PathBuf {
    dir.join(format!("node-{id}.unmounted"))
}

/// The directory with the synced contents of a node's lossy disk.
fn durable_dir(dir: &Path, id: i32) -> PathBuf {
    dir.join(DURABLE).join(id.to_string())
}

/// The data directories that a node is configured with.
fn node_data(dir: &Path, id: i32) -> [PathBuf; 2] {
    DATA.map(|name| data_dir(dir, id).join(name))
}

fn arguments(
    options: &ClusterOptions,
    network: &Network,
    id: i32,
    identity: i32,
    peers: &[i32],
    has_relay: bool,
    absence: Option<Absence>,
) -> Vec<String> {
    let id_text = identity.to_string();
    let mut arguments: Vec<String> = ["node", "start", "--id", &id_text]
        .map(str::to_owned)
        .into();
    let mut add = |flag: &str, value: String| arguments.extend([flag.to_owned(), value]);
    let [first, second] = node_data(&options.dir, id);
    add("--data", first.display().to_string());
    if absence != Some(Absence::LeftOut) {
        add("--data", second.display().to_string());
    }
    let addresses = network.addresses();
    if let Some(at) = addresses.get(&id) {
        let protocol = if options.is_secure {
            "SASL_SSL"
        } else {
            "PLAINTEXT"
        };
        if id != identity || !peers.contains(&id) {
            add("--quorum-listen", at.own.quorum.to_string());
        }
        if !peers.contains(&identity) {
            add("--roles", "broker".to_owned());
        }
        if options.controllers.contains(&identity) {
            add("--roles", "controller".to_owned());
        } else if at.own == at.told && !has_relay {
            add(
                "--config",
                format!("listeners={protocol}://{}", at.own.clients),
            );
        } else {
            let clients = at.own.clients;
            let mut quorum = at.own.quorum;
            if has_relay {
                quorum = relay::behind(quorum);
            }
            let listeners = format!("listeners={protocol}://{clients},CONTROLLER://{quorum}");
            add("--config", listeners);
            add(
                "--config",
                "controller.listener.names=CONTROLLER".to_owned(),
            );
            add(
                "--config",
                format!("advertised.listeners={protocol}://{}", at.told.clients),
            );
        }
    }
    if peers.len() > 1 {
        let peers = addresses.iter().filter(|(id, _)| peers.contains(id));
        let peers: Vec<_> = peers
            .map(|(id, at)| format!("{id}@{}", at.told.quorum))
            .collect();
        add("--peers", peers.join(","));
    }
    for pair in &options.config {
        add("--config", pair.clone());
    }
    for pair in options.own_config.get(&id).copied().unwrap_or_default() {
        add("--config", (*pair).to_owned());
    }
    arguments
}

/// Creates the directory of a run. Fails if it is not empty, so an earlier run is never
/// overwritten.
pub(super) fn make_dir(dir: &Path) -> Result<()> {
    let name = std::path::absolute(dir).unwrap_or_else(|_| dir.to_owned());
    let name = name.display();
    let make = || format!("make the directory {name}; --out names another one");
    fs::create_dir_all(dir).with_context(make)?;
    let mut entries = fs::read_dir(dir).with_context(|| format!("read {name}"))?;
    ensure!(
        entries.next().is_none(),
        "{name} is not empty: remove it, or name another one with --out"
    );
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_that_holds_a_run_is_not_written_over() {
        let dir = tempfile::tempdir().unwrap();
        make_dir(&dir.path().join("new")).unwrap();
        fs::write(dir.path().join("history.edn"), "").unwrap();
        assert!(make_dir(dir.path()).is_err());
    }
}
