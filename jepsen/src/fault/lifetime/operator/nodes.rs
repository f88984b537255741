//! The actions on nodes: moves, restarts, upgrades, joining and leaving, the read-only state, and
//! the recovery of the quorum.

use std::fs;

use anyhow::{Result, ensure};
use kafka_protocol::ResponseError;
use serde_json::{Value, json};

use super::{Operator, PATIENCE};
use crate::fault::lifetime::command::{each, items, string};
use crate::fault::lifetime::ledger::{Fact, Rule, Truth};
use crate::fault::lifetime::plan::Feature;
use crate::fault::lifetime::retry;
use crate::fault::lifetime::topics::{self, OF_TIMERS, PARTITIONS, SCHEMAS, SCRATCH};

impl Operator<'_> {
    /// Moves the replicas of a topic and of the timers to other nodes and directories, and does not
    /// wait for them.
    pub(super) fn move_replicas(&mut self) -> Result<bool> {
        let Some(topic) = self.any_topic(|_| true) else {
            return Ok(false);
        };
        let dirs = self.cluster.data_dirs();
        let mut moving = self.partitions();
        moving.retain(|(name, _)| *name == topic);
        if self.has_timers() {
            let partition = self.pick(&PARTITIONS)?;
            moving.extend(OF_TIMERS.map(|name| (name, partition)));
        }
        let mut partitions = Vec::new();
        for (topic, partition) in moving {
            let mut replicas = self.nodes(self.active);
            replicas.sort_by_cached_key(|_| self.rng.next_u64());
            replicas.truncate(if topic == SCRATCH { 1 } else { 3 });
            let mut log_dirs = Vec::new();
            for node in &replicas {
                let dir = dirs[node].get(self.rng.index(4));
                log_dirs.push(dir.map_or_else(|| "any".into(), |dir| dir.to_string_lossy()));
            }
            partitions.push(json!({"topic": topic, "partition": partition, "replicas": replicas, "log_dirs": log_dirs}));
        }
        let plan = json!({"version": 1, "partitions": partitions}).to_string();
        self.shell.note(&plan);
        fs::write(self.shell.dir.join("move.json"), plan)?;
        self.attempt("reassign apply move.json")
    }

    /// Restarts a site's nodes one at a time, and waits for `cluster health` in between.
    pub(super) fn roll(&mut self, site: usize) -> Result<()> {
        for node in self.nodes(site) {
            self.stop(node)?;
            self.start(&[node])?;
            self.cure_errors(site)?;
        }
        Ok(())
    }

    pub(super) fn upgrade(&mut self) -> Result<bool> {
        if self.is_upgraded {
            return Ok(false);
        }
        self.heal()?;
        self.is_upgraded = true;
        let mut sites = vec![self.active];
        if self.mirror.has_standby() {
            sites.insert(self.rng.index(2), self.standby());
        }
        for &site in &sites {
            self.roll(site)?;
            self.insist(site, "cluster upgrade")?;
        }
        if self.has_registry() {
            for site in sites {
                self.insist(site, "schema enable")?;
            }
            // The next load registers schemas too.
            self.stop_load();
        }
        if self.has_timers() {
            self.provide_timers()?;
            self.stop_load();
        }
        self.convert_mirror()?;
        // A mirror notices only the password changes made after the upgrade, so the manual asks for
        // equal passwords at this point.
        if self.mirror.has_standby() && self.guest_password_may_differ() {
            self.repeat_guest_on_standby()?;
        }
        Ok(true)
    }

    /// Every partition of a read-only cluster has to refuse writes, also after a crash of all
    /// nodes.
    pub(super) fn exercise_read_only(&mut self) -> Result<bool> {
        self.heal()?;
        self.insist(self.active, "cluster read-only")?;
        if self.rng.chance(50) {
            self.kill_all(self.active)?;
            self.start(&self.nodes(self.active))?;
        }
        let mut writer = self.writer();
        for (topic, partition) in self.partitions() {
            let is_refused = retry(PATIENCE, || match writer.write(topic, partition, None) {
                Err(error)
                    if matches!(
                        error.downcast_ref(),
                        Some(ResponseError::PolicyViolation | ResponseError::NotEnoughReplicas)
                    ) =>
                {
                    Ok(true)
                }
                written => written.map(|_| false),
            });
            ensure!(
                is_refused.map_err(|error| Rule::NotCured.broken(error))?,
                Rule::WriteAccepted.broken(format!(
                    "{topic}-{partition} has accepted a write in a read-only cluster"
                ))
            );
        }
        self.insist(self.active, "cluster writable --yes")?;
        self.cure(self.active).map(|()| true)
    }

    pub(super) fn join_node(&mut self) -> Result<bool> {
        let site = &mut self.sites[self.active];
        let spare = site.spare;
        let was_grown = std::mem::replace(&mut site.is_grown, true);
        if !was_grown {
            self.start(&[spare])?;
        }
        Ok(!was_grown)
    }

    pub(super) fn remove_node(&mut self) -> Result<bool> {
        let spare = self.sites[self.active].spare;
        if !self.sites[self.active].is_grown {
            return Ok(false);
        }
        self.heal()?;
        // A deleted topic loses its replicas on that node.
        self.kept.clear();
        self.cluster.leaving = Some(spare);
        self.insist(
            self.active,
            &format!("broker decommission {spare} --yes --wait"),
        )?;
        self.cluster.kill(spare)?;
        self.cluster.wipe(spare)?;
        self.cluster.leaving = None;
        self.sites[self.active].is_grown = false;
        // This frees the id, so that the node can join again.
        self.insist(self.active, &format!("broker recommission {spare}"))?;
        self.audit().map(|()| true)
    }

    /// Destroys the last founder, whose rack has a second node. Without any command, every
    /// replicated partition has to become whole on the other nodes.
    pub(super) fn lose_node(&mut self) -> Result<bool> {
        let &[_, _, victim] = &self.sites[self.active].founders[..] else {
            return Ok(false);
        };
        self.join_node()?;
        self.audit()?;
        self.start_load();
        self.cluster.kill(victim)?;
        self.cluster.wipe(victim)?;
        self.faults.destroyed = Some(victim);
        self.ledger().endangered.insert(SCRATCH);
        retry(PATIENCE, || {
            let described = self.ottla(self.active, "topic describe")?.ok()?;
            let partitions =
                items(&described["topics"]).flat_map(|topic| items(&topic["partitions"]));
            let replicas = partitions.map(|partition| &partition["replicas"]);
            let mut replicated = replicas.filter(|ids| items(ids).count() > 1);
            ensure!(
                !replicated.any(|ids| items(ids).any(|id| *id == victim)),
                Rule::NotCured.broken(format!(
                    "healing has not replaced the replicas of node {victim}"
                ))
            );
            Ok(())
        })?;
        self.audit().map(|()| true)
    }

    /// Wipes the disks of all nodes but one, and recovers the quorum. The survivor is the node of
    /// the latest fault, so it is often behind.
    pub(super) fn recover_quorum(&mut self) -> Result<bool> {
        if !self.plan.has(Feature::Replication) {
            return self.recover_without_metadata();
        }
        // With three nodes, the survivor has a replica of every replicated partition.
        self.remove_node()?;
        let nodes = self.nodes(self.active);
        let intact: Vec<_> = nodes
            .iter()
            .copied()
            .filter(|node| Some(*node) != self.faults.destroyed)
            .collect();
        let any = self.pick(&intact)?;
        let survivor = self
            .faults
            .victim
            .filter(|node| intact.contains(node))
            .unwrap_or(any);
        self.lose_site()?;
        for &node in nodes.iter().filter(|node| **node != survivor) {
            self.cluster.wipe(node)?;
        }
        let audited_at = self.ledger().audited_at;
        let period = audited_at..=self.ledger().now();
        self.ledger().rewind(&period, |_| true);
        // The survivor's replicas may be behind by different amounts, as the manual warns.
        self.ledger().allow_splits(audited_at, |_| true);
        self.ledger().endangered.insert(SCRATCH);
        self.recover_on(survivor)?;
        self.audit().map(|()| true)
    }

    /// A single node loses its directory `raft`. The operator has a record of the topics' settings,
    /// and enters them again. An adopted log cannot become a schedule, so the timers are given up.
    fn recover_without_metadata(&mut self) -> Result<bool> {
        self.audit()?;
        let site = self.active;
        let node = self.nodes(self.active)[0];
        if self.has_store() {
            let status = self.ottla(site, "remote status")?.json;
            self.sites[site].prefix = string(&status["url"]).rsplit('/').take(1).collect();
        }
        let described = self.insist(site, "topic describe")?;
        self.lose_site()?;
        fs::remove_dir_all(self.cluster.data_dirs()[&node][0].join("raft"))?;
        self.ledger()
            .rewind(&(0..=0), |fact| matches!(fact, Fact::MayRead { .. }));
        let now = self.ledger().now();
        self.ledger().rewind(&(now..=now), |_| true);
        self.ledger().forget_timers();
        self.mirror.forget_promotion();
        self.recover_on(node)?;
        self.insist(site, "cluster upgrade")?;
        for topic in
            items(&described["topics"]).filter(|it| !OF_TIMERS.contains(&string(&it["name"])))
        {
            let pairs: Vec<_> = items(&topic["configs"])
                .filter(|one| one["source"] == "DYNAMIC_TOPIC_CONFIG")
                .map(|one| format!("{}={}", string(&one["key"]), string(&one["value"])))
                .collect();
            self.insist(
                site,
                &format!(
                    "topic alter {} {}",
                    string(&topic["name"]),
                    each("--set", &pairs.join(" "))
                ),
            )?;
        }
        self.create_users(site)?;
        self.configure_queue()?;
        self.audit().map(|()| true)
    }

    fn recover_on(&mut self, survivor: i32) -> Result<()> {
        self.cluster.settle_disk(survivor)?;
        let report = self
            .offline(survivor, &["quorum", "recover", "--adopt-all", "--yes"])?
            .ok();
        let report: Value = report.map_err(|error| Rule::NotCured.broken(error))?;
        self.faults.has_recovered = true;
        self.start(&self.nodes(self.active))?;
        // The manual says to check the adopted logs for topics that were deleted on purpose.
        for name in items(&report["plan"]["unknown"]).filter_map(|one| one["adopted_as"].as_str()) {
            let is_wanted = topics::find(name)
                .is_some_and(|topic| self.ledger().truth(Fact::Exists(topic)) == Truth::Yes);
            if !is_wanted && name != SCHEMAS && !name.starts_with("__") {
                self.insist(
                    self.active,
                    &format!("topic delete {name} --if-exists --yes"),
                )?;
            }
        }
        Ok(())
    }
}
