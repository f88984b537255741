//! The two clusters of a lifetime, east and west: their nodes, their flags, and the commands and
//! clients that reach them.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::access::ADMIN;
use super::backups::Backup;
use super::{Operator, PATIENCE};
use crate::fault::cluster::{Cluster, ClusterOptions};
use crate::fault::lifetime::client::{Client, Login};
use crate::fault::lifetime::command::Reply;
use crate::fault::lifetime::ledger::Rule;
use crate::fault::lifetime::plan::{Feature, Kind, Line, Plan};
use crate::fault::lifetime::topics::LONG_RETENTION_MS;
use crate::fault::lifetime::{Machine, knows, retry};
use crate::fault::plan::Build;
use crate::lossy::remove_dir;

/// Background work that takes minutes or hours by default happens within seconds.
const SETTINGS: &str = "log.retention.check.interval.ms=1000 log.cleaner.backoff.ms=1000 log.cleaner.min.cleanable.ratio=0.01 \
    offsets.topic.num.partitions=2 transaction.state.log.num.partitions=2 delete.topic.retention.free.percent=0 \
    group.share.min.record.lock.duration.ms=1000";
const STORE_SETTINGS: &str = "remote.log.manager.task.interval.ms=1000 remote.storage.sweep.interval.ms=3000 backup.retention.ms=30d";
/// The timeout in seconds for the operator's commands while a fault lasts.
const FAULT_TIMEOUT_SECONDS: u32 = 8;

#[derive(Debug)]
pub(super) struct Site {
    pub(super) name: &'static str,
    /// The nodes in `--peers`.
    pub(super) founders: Vec<i32>,
    /// The node that joins and leaves.
    pub(super) spare: i32,
    pub(super) is_grown: bool,
    pub(super) needs_scrub: bool,
    /// The cluster's prefix in the store, which the operator noted before the metadata were lost.
    pub(super) prefix: String,
    pub(super) backups: Vec<Backup>,
}

impl Site {
    pub(super) fn both(plan: &Plan) -> [Self; 2] {
        let count = if plan.has(Feature::Replication) { 3 } else { 1 };
        [("east", 1), ("west", 5)].map(|(name, first)| Self {
            name,
            founders: (first..first + count).collect(),
            spare: first + 3,
            is_grown: false,
            needs_scrub: false,
            prefix: String::new(),
            backups: Vec::new(),
        })
    }
}

/// Makes the network for both sites, and starts no node.
pub(super) fn prepare(machine: &Machine, plan: &Plan, dir: &Path) -> Result<Cluster> {
    let has = |wanted: fn(Kind) -> bool| plan.steps().any(|(kind, _)| wanted(kind));
    Cluster::prepare(ClusterOptions {
        program: machine.ottla.clone(),
        older: machine.older.clone(),
        guard: machine.harness.clone(),
        nodes: if plan.has(Feature::Standby) { 8 } else { 4 },
        controllers: Vec::new(),
        has_spare: false,
        network: machine.network,
        lossy: machine
            .lossy
            .clone()
            .filter(|_| has(Kind::needs_a_lossy_disk)),
        has_relays: false,
        faketime: machine
            .faketime
            .clone()
            .filter(|_| has(|kind| kind == Kind::WrongClock)),
        config: Vec::new(),
        own_config: BTreeMap::new(),
        is_secure: false,
        dir: dir.to_owned(),
    })
}

impl Operator<'_> {
    pub(super) const fn standby(&self) -> usize {
        1 - self.active
    }

    pub(super) fn nodes(&self, site: usize) -> Vec<i32> {
        let site = &self.sites[site];
        site.founders
            .iter()
            .copied()
            .chain(site.is_grown.then_some(site.spare))
            .collect()
    }

    pub(super) fn has_store(&self) -> bool {
        self.plan.has(Feature::Tiering) || self.plan.has(Feature::Backups)
    }

    pub(super) fn store(&self, site: usize) -> PathBuf {
        self.shell
            .dir
            .join(format!("store-{}", self.sites[site].name))
    }

    pub(super) fn settings(&self, site: usize) -> Vec<String> {
        let words = |text: &'static str| text.split_whitespace().map(str::to_owned);
        let mut settings: Vec<_> = words(SETTINGS).chain(self.security_settings()).collect();
        settings.push(format!("log.retention.ms={LONG_RETENTION_MS}"));
        if self.has_store() {
            settings.push(format!(
                "remote.storage.url=file://{}",
                self.store(site).display()
            ));
            settings.extend(words(STORE_SETTINGS));
        }
        for line in &self.plan.lines {
            match line {
                Line::Feature(Feature::FlushOnAck) => settings.extend(words("flush.on.ack=true")),
                Line::Feature(Feature::Healing) => {
                    settings.extend(words("balance.repair.after.ms=4000"));
                }
                Line::Feature(Feature::ScheduledBackups) if self.has_store() => {
                    settings.extend(words("backup.enable=true backup.interval.ms=30s"));
                }
                // Deriving a key takes much processor time, so only a cluster with secrets to back
                // up gets a passphrase.
                Line::Feature(Feature::Backups) if self.plan.has(Feature::Acls) => {
                    settings.extend(words("backup.passphrase=the-passphrase-of-a-lifetime"));
                }
                Line::Setting(pair) => settings.push(pair.clone()),
                _ => {}
            }
        }
        settings
    }

    /// The flags of `node start`, which the offline commands take too.
    fn flags(&self, node: i32) -> Vec<String> {
        let site = usize::from(node > self.sites[0].spare);
        let founders = &self.sites[site].founders;
        let ports = |node: &i32| self.cluster.network().addresses()[node].own;
        let protocol = if self.plan.has(Feature::Acls) {
            "SASL_PLAINTEXT"
        } else {
            "PLAINTEXT"
        };
        let mut flags = vec![
            format!("--id={node}"),
            "--http=off".to_owned(),
            format!("--listen={protocol}://{}", ports(&node).clients),
        ];
        let [first, second] = &self.cluster.data_dirs()[&node];
        flags.push(format!("--data={}", first.display()));
        if !self.faults.without_second_disk.contains(&node) {
            flags.push(format!("--data={}", second.display()));
        }
        if self.plan.has(Feature::Healing) {
            // The spare node shares the third founder's rack.
            flags.push(format!("--rack=zone-{}", (node - founders[0]).min(2)));
        }
        if !founders.contains(&node) {
            let members: Vec<_> = founders
                .iter()
                .map(|id| ports(id).quorum.to_string())
                .collect();
            flags.extend([
                format!("--join={}", members.join(",")),
                format!("--quorum-listen={}", ports(&node).quorum),
            ]);
        } else if founders.len() > 1 {
            let peers: Vec<_> = founders
                .iter()
                .map(|id| format!("{id}@{}", ports(id).quorum))
                .collect();
            flags.push(format!("--peers={}", peers.join(",")));
        }
        let settings = self
            .settings(site)
            .into_iter()
            .filter_map(|pair| self.faults.garble(node, pair));
        flags.extend(settings.map(|pair| format!("--config={pair}")));
        flags
    }

    /// Whether a node has ever reached its store. Until then it refuses to start without it,
    /// because its URL may be wrong.
    pub(super) fn knows_store(&self, node: i32) -> bool {
        self.cluster.data_dirs()[&node][0]
            .join("remote-store")
            .exists()
    }

    /// Starts those of the nodes that are down and can start.
    pub(super) fn start(&mut self, nodes: &[i32]) -> Result<()> {
        for &node in nodes {
            if self.faults.hidden_store.is_some() && !self.knows_store(node) {
                continue;
            }
            self.cluster.install(
                node,
                if self.is_upgraded {
                    Build::Current
                } else {
                    Build::Older
                },
            )?;
            self.cluster.set_flags(node, self.flags(node))?;
            self.cluster.start_node(node)?;
        }
        Ok(())
    }

    pub(super) fn stop(&mut self, node: i32) -> Result<()> {
        self.cluster.resume(node)?;
        self.cluster.stop(node)?;
        self.await_stop(node)
    }

    pub(super) fn await_stop(&mut self, node: i32) -> Result<()> {
        retry(PATIENCE, || {
            ensure!(
                self.cluster.has_ended(node)?,
                Rule::NodeFailed.broken(format!("node {node} does not stop"))
            );
            Ok(())
        })
    }

    pub(super) fn kill_all(&mut self, site: usize) -> Result<()> {
        self.nodes(site)
            .into_iter()
            .try_for_each(|node| self.cluster.kill(node))
    }

    pub(super) fn wipe_all(&mut self, site: usize) -> Result<()> {
        self.kill_all(site)?;
        self.nodes(site)
            .into_iter()
            .try_for_each(|node| self.cluster.wipe(node))?;
        self.sites[site].is_grown = false;
        Ok(())
    }

    /// Starts a new cluster with empty disks and an empty store.
    pub(super) fn found(&mut self, site: usize) -> Result<()> {
        self.wipe_all(site)?;
        remove_dir(&self.store(site))?;
        fs::create_dir(self.store(site))?;
        self.sites[site].backups.clear();
        self.start(&self.nodes(site))?;
        self.cure(site)?;
        self.create_users(site)
    }

    pub(super) fn client(&self, site: usize) -> Client {
        self.client_as(site, ADMIN)
    }

    pub(super) fn client_as(&self, site: usize, login: Login) -> Client {
        let mut addresses = self.cluster.addresses();
        addresses.retain(|node, _| self.nodes(site).contains(node));
        Client::new(addresses, self.plan.has(Feature::Acls).then_some(login))
    }

    pub(super) fn bootstrap(&self, site: usize) -> String {
        let addresses = self.cluster.addresses();
        let founders: Vec<_> = self.sites[site]
            .founders
            .iter()
            .map(|node| addresses[node].to_string())
            .collect();
        founders.join(",")
    }

    /// Runs a command against a site. The operator always has the command line of the release under
    /// test.
    pub(super) fn ottla(&self, site: usize, words: &str) -> Result<Reply> {
        let mut command = Command::new(&self.machine.ottla);
        command
            .args(words.split_whitespace())
            .args(["-b", &self.bootstrap(site)]);
        if !words.starts_with("broker decommission") {
            command.arg("--json");
        }
        if self.plan.has(Feature::Acls) {
            command.args(["--user", ADMIN.0, "--password-file", ADMIN.1]);
        }
        let seconds = if self.faults.are_lasting {
            FAULT_TIMEOUT_SECONDS
        } else {
            PATIENCE
        };
        self.shell.run(
            format!("{}: ottla {words}", self.sites[site].name),
            &mut command,
            seconds,
        )
    }

    /// Runs a command once against the active site, and returns whether it has succeeded.
    pub(super) fn attempt(&self, words: &str) -> Result<bool> {
        Ok(self.ottla(self.active, words)?.is_ok)
    }

    /// Runs a command against the active site. The command may fail only after a fault.
    pub(super) fn demand(&self, words: &str) -> Result<Option<Value>> {
        if self.faults.kinds.is_empty() {
            self.insist(self.active, words).map(Some)
        } else {
            Ok(self.ottla(self.active, words)?.ok().ok())
        }
    }

    /// Repeats a command that has to succeed.
    pub(super) fn insist(&self, site: usize, words: &str) -> Result<Value> {
        Ok(retry(PATIENCE, || self.ottla(site, words)?.ok())
            .map_err(|error| Rule::NotCured.broken(error))?)
    }

    /// Runs a command on a node's machine, with that node's flags.
    pub(super) fn offline(&self, node: i32, words: &[&str]) -> Result<Reply> {
        let mut command = self.cluster.network().command(node, &self.machine.ottla);
        command.args(words).arg("--json").args(self.flags(node));
        self.shell.run(
            format!("node {node}: ottla {}", words.join(" ")),
            &mut command,
            PATIENCE,
        )
    }

    /// Whether the release under test has a command.
    pub(super) fn knows(&self, words: &str) -> Result<bool> {
        knows(&self.machine.ottla, words)
    }
}
