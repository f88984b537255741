//! The operator reads the list of problems, and runs the commands that it prints until the list is
//! empty.

use std::collections::BTreeSet;
use std::fs;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::differences::Named;
use super::mirrors::MIRROR;
use super::{Operator, PATIENCE};
use crate::fault::damage::is_stray;
use crate::fault::lifetime::command::{items, number, string};
use crate::fault::lifetime::ledger::{Rule, Truth};
use crate::fault::lifetime::topics::{self, Topic};
use crate::fault::lifetime::{Deadline, pause};

/// The operator's wait in seconds before each round of cures, because most problems resolve
/// themselves.
const CURE_DELAY_SECONDS: u32 = 3;
/// The operator waits longer before a cure that can discard records.
const LONG_CURE_DELAY_SECONDS: u32 = 8;
/// A broker that was sidelined repeatedly needs minutes to return.
const CURED_WITHIN: u32 = 2 * PATIENCE;

/// The commands that a text quotes, without the program's name.
fn commands(text: &str) -> BTreeSet<&str> {
    text.split('`')
        .filter_map(|part| part.strip_prefix("ottla "))
        .collect()
}

impl Operator<'_> {
    /// Waits until a site has no problem of any severity.
    pub(super) fn cure(&mut self, site: usize) -> Result<()> {
        self.cure_until(site, true)?;
        if std::mem::take(&mut self.sites[site].needs_scrub) {
            // Damage that nobody has read could otherwise combine with a later fault.
            let deadline = Deadline::after(3 * PATIENCE);
            while let Err(error) = self.ottla(site, "log verify --wait")?.ok() {
                ensure!(!deadline.has_passed(), Rule::NotCured.broken(error));
                self.cure_until(site, true)?;
            }
            self.cure_until(site, true)?;
        }
        Ok(())
    }

    /// Waits only until a site is healthy.
    pub(super) fn cure_errors(&mut self, site: usize) -> Result<()> {
        self.cure_until(site, false)
    }

    fn cure_until(&mut self, site: usize, is_thorough: bool) -> Result<()> {
        let [deadline, mut next_round, last_resort] =
            [CURED_WITHIN, CURE_DELAY_SECONDS, LONG_CURE_DELAY_SECONDS].map(Deadline::after);
        loop {
            self.check_nodes()?;
            let problems = self.problems(site, is_thorough)?.join("; ");
            if problems.is_empty() {
                return Ok(());
            }
            ensure!(
                !deadline.has_passed(),
                Rule::NotCured.broken(format!(
                    "{} still reports: {problems}",
                    self.sites[site].name
                ))
            );
            if next_round.has_passed() {
                self.follow(site, &problems, last_resort.has_passed())?;
                next_round = Deadline::after(CURE_DELAY_SECONDS);
            }
            pause(if last_resort.has_passed() { 1500 } else { 400 });
        }
    }

    fn problems(&self, site: usize, is_thorough: bool) -> Result<Vec<String>> {
        let reply = self.ottla(
            site,
            &format!(
                "cluster health --brokers {} --timeout 5s",
                self.nodes(site).len()
            ),
        )?;
        let mut problems = Vec::new();
        if !reply.is_ok {
            problems.push(format!(
                "not healthy: {} {}",
                reply.json["missing"],
                reply.errors.trim()
            ));
        } else if !is_thorough {
            return Ok(problems);
        }
        // Any power failure can leave a partition's only replica in doubt, or make a replica set
        // records aside, and only time ends those warnings.
        let curable = items(&reply.json["problems"])
            .filter(|one| one["code"] != "records-in-doubt" && one["code"] != "records-set-aside");
        // If a partition needs all of its replicas, it rightly depends on every rack.
        let curable = curable
            .filter(|one| one["code"] != "rack-critical" || !self.plan.needs_every_replica());
        let listed = curable.map(|one| {
            ["code", "message", "cure"]
                .map(|field| string(&one[field]))
                .join(": ")
        });
        let unchecked = items(&reply.json["not_checked"])
            .map(Value::to_string)
            .filter(|_| self.is_upgraded);
        // A mirror rightly complains while it is paused or the other site is down.
        problems.extend(
            listed
                .chain(unchecked)
                .filter(|text| self.mirror.is_following() || !text.contains("mirror")),
        );
        if reply.is_ok && reply.json["problems"].is_null() && self.has_store() {
            // A release without the list of problems reports those of the store here.
            problems.extend(
                items(&self.ottla(site, "remote status")?.json["problems"]).map(Value::to_string),
            );
        }
        Ok(problems)
    }

    fn follow(&self, site: usize, problems: &str, may_lose: bool) -> Result<()> {
        for command in commands(problems) {
            match command.split(' ').collect::<Vec<_>>()[..] {
                ["backup", "now" | "verify", ..]
                | ["remote", "sweep", "--dry-run"]
                | ["schedule", "resume", _]
                | ["cluster", "upgrade"] => drop(self.ottla(site, command)?),
                ["reassign", "plan", "--balance", "--out", file] => {
                    self.ottla(site, command)?;
                    self.ottla(site, &format!("reassign apply {file}"))?;
                }
                ["remote", "sweep"] => drop(self.ottla(site, "remote sweep --yes")?),
                ["remote", "attach", "PREFIX"] => {
                    drop(self.ottla(site, &format!("remote attach {}", self.sites[site].prefix))?);
                }
                ["mirror", "status", ..] => self.follow_mirror_advice(site)?,
                ["partition", "elect", ..] if may_lose => self.elect(site)?,
                ["log", "repair", "--skip-lost"] if may_lose => self.skip_lost(site)?,
                ["topic", "trim", topic, "-p", partition, "--to-offset", end]
                    if may_lose && self.faults.has_recovered =>
                {
                    self.ottla(site, &format!("{command} --yes"))?;
                    self.name_lost(site, topic, partition.parse()?, 0, end.parse()?);
                }
                ["topic", "trim", topic, "-p", partition, "--to-offset", end]
                    if self.had_clock_ahead && problems.contains("far in the future") =>
                {
                    self.ottla(site, &format!("{command} --yes"))?;
                    self.note_trim(site, topic, partition.parse()?, end.parse()?);
                }
                _ => {}
            }
        }
        if problems.contains("stray-logs") {
            self.remove_strays(site)?;
        }
        Ok(())
    }

    fn name_lost(&self, site: usize, topic: &str, partition: i32, start: i64, end: i64) {
        if let Some(topic) = topics::find(topic).filter(|_| site == self.active) {
            self.ledger().name_lost(topic, partition, &(start..end));
        }
    }

    /// The standby may keep the trimmed records for a while, so they only become uncertain.
    fn note_trim(&self, site: usize, topic: &str, partition: i32, end: i64) {
        if topic == topics::ALARMS {
            self.ledger().doubt_timers();
        }
        if let Some(topic) = topics::find(topic).filter(|_| site == self.active) {
            self.ledger()
                .remove(topic, partition, &(0..end), Truth::Maybe);
        }
    }

    /// Elects the replica that ottla recommends, once all replicas have answered.
    fn elect(&self, site: usize) -> Result<()> {
        for one in items(&self.ottla(site, "partition elect")?.json["partitions"]) {
            let best = items(&one["replicas"]).find(|replica| {
                one["most_complete"].is_null() || replica["broker"] == one["most_complete"]
            });
            let is_awaited = |replica: &Value| {
                matches!(string(&replica["state"]), "down" | "opening" | "unknown")
            };
            let Some(best) = best.filter(|_| !items(&one["replicas"]).any(is_awaited)) else {
                continue;
            };
            let topic = string(&one["topic"]);
            let partition = number(&one["partition"])?;
            self.name_lost(
                site,
                topic,
                partition,
                best["log_end_offset"].as_i64().unwrap_or(0),
                i64::MAX,
            );
            self.ottla(
                site,
                &format!(
                    "partition elect {topic} -p {partition} --replica {} --yes",
                    best["broker"]
                ),
            )?;
        }
        Ok(())
    }

    fn skip_lost(&self, site: usize) -> Result<()> {
        for one in items(&self.ottla(site, "log repair")?.json["partitions"]) {
            let topic = string(&one["topic"]);
            let partition = number(&one["partition"])?;
            let skipped = self
                .ottla(
                    site,
                    &format!("log repair {topic} -p {partition} --skip-lost --yes"),
                )?
                .json;
            for lost in items(&one["lost"]).chain(items(&skipped["partitions"][0]["skipped"])) {
                self.name_lost(
                    site,
                    topic,
                    partition,
                    number(&lost["start_offset"])?,
                    number(&lost["end_offset"])?,
                );
            }
        }
        Ok(())
    }

    fn remove_strays(&self, site: usize) -> Result<()> {
        let dirs = self.cluster.data_dirs();
        for dir in self.nodes(site).iter().flat_map(|node| &dirs[node]) {
            // A node that is still starting may not have its directory yet.
            for entry in fs::read_dir(dir).into_iter().flatten() {
                let path = entry?.path();
                if is_stray(&path) {
                    self.shell.note(format!("rm -r {}", path.display()));
                    crate::lossy::remove_dir(&path)?;
                }
            }
        }
        Ok(())
    }

    /// Where the advice leaves a choice between the copy and the source, the operator follows the
    /// source.
    pub(super) fn follow_mirror_advice(&self, site: usize) -> Result<()> {
        let reply = self.ottla(site, "mirror status")?;
        let status = &reply.json["mirrors"][0];
        if reply.is_ok || !self.mirror.is_following() {
            return Ok(());
        }
        if site == self.active {
            // The mirror of an earlier promotion is no longer needed once the other site follows
            // this one.
            return self
                .ottla(site, &format!("mirror delete {MIRROR} --yes"))
                .map(drop);
        }
        let text = status.to_string();
        let advice = commands(&text);
        if advice.contains("mirror resume --accept-source") && self.mirror.has_lost_source {
            return self
                .ottla(
                    site,
                    &format!("mirror resume {MIRROR} --accept-source --yes"),
                )
                .map(drop);
        }
        for topic in items(&status["topics"]) {
            let name = string(&topic["name"]);
            let is_stopped = items(&topic["partitions"]).any(|one| one["state"] == "stopped");
            let is_gone = items(&status["problems"]).map(string).any(|problem| {
                problem.split([' ', ':', ',']).any(|word| word == name)
                    && problem.contains("delete")
            });
            if !is_stopped && !is_gone {
                continue;
            }
            // A new copy would hide a mirror that has diverged without a reason.
            if name == topics::SCHEMAS {
                if self.ledger().schemas_went_back_since(self.mirror.synced_at) {
                    self.delete_standby_schemas()?;
                }
                continue;
            }
            if topics::find(name).is_none_or(|topic| self.may_have_diverged(topic)) {
                self.ottla(site, &format!("topic delete {name} --yes"))?;
            }
        }
        for rest in advice
            .iter()
            .filter_map(|command| command.strip_prefix("mirror resume"))
            .filter(|rest| !rest.contains("--accept-source"))
        {
            self.ottla(
                site,
                &format!(
                    "mirror resume {MIRROR} {}",
                    rest.trim().trim_start_matches(MIRROR)
                ),
            )?;
        }
        let mut named = Named::default();
        named.read(&reply.json);
        self.repeat_users_on_standby(&named)
    }

    /// Whether the source's past explains why the copy of a topic cannot follow it.
    fn may_have_diverged(&self, topic: Topic) -> bool {
        let ledger = self.ledger();
        if ledger.may_shrink(topic) {
            return true;
        }
        // An exact standby has to follow a deletion by itself.
        if self.is_exact() {
            return self.mirror.has_lost_source;
        }
        !ledger.is_continuous(topic, self.mirror.synced_at)
    }
}
