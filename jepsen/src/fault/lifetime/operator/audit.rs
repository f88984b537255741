//! An audit ends the faults, applies the cures, and shows the ledger everything that clients can
//! see on both sites.

use anyhow::{Context as _, Result, ensure};
use ottla::clock;

use super::differences::Named;
use super::faults::Faults;
use super::mirrors::MIRROR;
use super::{Operator, PATIENCE};
use crate::fault::lifetime::client::OpenTransaction;
use crate::fault::lifetime::command::{items, number, string};
use crate::fault::lifetime::ledger::{Fact, Finding, Log, Rule, Truth};
use crate::fault::lifetime::plan::{Feature, Kind};
use crate::fault::lifetime::readers::position;
use crate::fault::lifetime::topics::{ADDED_PARTITIONS, JOBS, SHORT_RETENTION_MS, Topic, names};
use crate::fault::lifetime::{Deadline, pause, retry};

/// The number of seconds for which a cluster may report itself healthy while a partition fails.
const UNNOTICED_SECONDS: u32 = 25;
/// The number of seconds within which a metadata change reaches all nodes of a healthy cluster.
const SPREAD_SECONDS: u32 = 10;

/// A request that still fails after the cures is a finding too.
pub(super) fn as_finding(error: anyhow::Error) -> anyhow::Error {
    if error.is::<Finding>() {
        error
    } else {
        Rule::NotCured.broken(error).into()
    }
}

impl Operator<'_> {
    pub(super) fn audit(&mut self) -> Result<()> {
        let logs = self.audit_active()?;
        let now = self.ledger().now();
        if self.mirror.is_following() {
            self.audit_standby(&logs).context("on the standby")?;
            self.mirror.synced_at = now;
            self.mirror.has_lost_source = false;
        }
        self.ledger().audited_at = now;
        self.faults = Faults::default();
        Ok(())
    }

    /// Returns the logs of all partitions.
    pub(super) fn audit_active(&mut self) -> Result<Vec<Log>> {
        self.heal()?;
        self.stop_load();
        self.shell.note("the audit begins");
        for (fact, is_true) in retry(SPREAD_SECONDS, || self.check_facts(self.active))? {
            match fact {
                Fact::Exists(topic) if !is_true => self.ledger().delete(topic),
                // The other site may still have a right that a mirror has left out.
                Fact::MayRead { .. }
                    if self.may_narrow_rights() && self.ledger().truth(fact) != Truth::No =>
                {
                    self.ledger().set(fact, Truth::Yes);
                }
                _ => self.ledger().set(fact, is_true.into()),
            }
        }
        let mut client = self.client(self.active);
        self.topics = retry(PATIENCE, || client.refresh()).map_err(as_finding)?;
        if self.has_timers() {
            self.provide_timers()?;
        }
        self.end_transaction()?;
        let mut logs = Vec::new();
        for (topic, partition) in self.partitions() {
            let log = self.round_trip(topic, partition).map_err(as_finding)?;
            let mut ledger = self.ledger.lock();
            // This setting gives up the lost disk of an only replica without a command.
            if self.plan.allows_unclean_elections() && self.faults.destroyed.is_some() {
                ledger.name_lost(topic, partition, &(0..i64::MAX));
            }
            ledger.judge_log(&log)?;
            ledger.confirm(&log);
            if self.plan.has(Feature::Groups) {
                self.readers.consume(&mut client, &mut ledger, &log)?;
            }
            if topic == JOBS {
                self.readers
                    .work(&mut client, &mut ledger, &log, self.topics[topic])?;
            }
            logs.push(log);
        }
        self.ledger().judge_transactions(&logs)?;
        if self.has_registry() {
            self.audit_schemas().map_err(as_finding)?;
        }
        if self.has_timers() {
            self.audit_timers()?;
        }
        self.check_kept_topics()?;
        self.cure(self.active)?;
        for (index, site) in self.sites.iter().enumerate() {
            self.locate(index, &site.backups)?;
        }
        Ok(logs)
    }

    /// A mirror that does not copy all topics narrows wildcards to those that it has, so it may
    /// grant less than its source.
    fn may_narrow_rights(&self) -> bool {
        let rehearses = self.plan.steps().any(|(kind, _)| kind == Kind::Rehearse);
        !self.plan.has(Feature::ExactStandby)
            && (self.plan.has(Feature::MirrorPattern) || rehearses)
    }

    pub(super) fn partitions(&self) -> Vec<(Topic, i32)> {
        let ledger = self.ledger();
        self.topics
            .keys()
            .flat_map(|topic| {
                ledger
                    .partitions(topic)
                    .into_iter()
                    .map(|partition| (*topic, partition))
            })
            .collect()
    }

    pub(super) fn end_transaction(&self) -> Result<()> {
        if self.plan.has(Feature::Transactions) {
            let mut writer = self.writer();
            retry(PATIENCE, || writer.begin()).map_err(as_finding)?;
        }
        Ok(())
    }

    /// Writes a batch, and reads everything up to it.
    fn round_trip(&mut self, topic: Topic, partition: i32) -> Result<Log> {
        let mut writer = self.writer();
        let mut end = None;
        let hesitation = Deadline::after(SPREAD_SECONDS);
        retry(PATIENCE, || {
            let written = end.map_or_else(
                || {
                    writer
                        .write(topic, partition, None)
                        .map(|(end, _)| end)
                        .context("cannot write")
                },
                Ok,
            );
            let read = written.and_then(|offset| {
                writer
                    .client
                    .read(topic, partition, *end.insert(offset))
                    .context("cannot read")
            });
            if let Err(error) = &read
                && hesitation.has_passed()
            {
                self.shell.note(error);
                // Some problems appear only once a client runs into them.
                self.cure(self.active)?;
                if let Some(OpenTransaction(offset)) =
                    error.downcast_ref().filter(|_| self.faults.has_recovered)
                {
                    self.attempt(&format!("txn abort --topic {topic} --partition {partition} --start-offset {offset} --yes"))?;
                }
            }
            read
        })
    }

    /// A site's topics, settings, logins and rights.
    pub(super) fn observe_facts(&self, site: usize) -> Result<Vec<(Fact, bool)>> {
        let mut facts = retry(PATIENCE, || self.observe_access(site)).map_err(as_finding)?;
        let described = self.insist(site, "topic describe --summary")?;
        for topic in names() {
            let found = items(&described["topics"]).find(|one| one["name"] == topic);
            facts.push((Fact::Exists(topic), found.is_some()));
            if let Some(found) = found {
                let count: i32 = number(&found["partition_count"])?;
                facts.extend(
                    ADDED_PARTITIONS
                        .map(|partition| (Fact::Partition(topic, partition), partition < count)),
                );
                let setting = |key: &str| {
                    items(&found["configs"])
                        .find(|one| one["key"] == key)
                        .map_or("", |one| string(&one["value"]))
                };
                facts.push((
                    Fact::Compacted(topic),
                    setting("cleanup.policy").contains("compact"),
                ));
                facts.push((
                    Fact::ShortRetention(topic),
                    setting("retention.ms") == SHORT_RETENTION_MS,
                ));
            }
        }
        Ok(facts)
    }

    /// Compares a site's facts with the ledger, and returns them.
    fn check_facts(&self, site: usize) -> Result<Vec<(Fact, bool)>> {
        let facts = self.observe_facts(site)?;
        for &(fact, is_true) in &facts {
            ensure!(
                !facts.contains(&(fact, !is_true)),
                Rule::AccessWidened.broken(format!("the nodes disagree about {fact:?}"))
            );
            if is_true || !matches!(fact, Fact::MayRead { .. }) || !self.may_narrow_rights() {
                self.ledger().judge_fact(fact, is_true)?;
            }
        }
        Ok(facts)
    }

    /// The standby has to catch up until the ledger accepts it as it would accept the active site.
    fn audit_standby(&mut self, logs: &[Log]) -> Result<()> {
        let site = self.standby();
        let mut client = self.client(site);
        let began_ms = clock::wall().as_millis();
        let agreed = retry(PATIENCE, || {
            self.follow_mirror_advice(site)?;
            self.cure(site)?;
            self.check_facts(site)?;
            for log in logs {
                let copy = client.read(log.topic, log.partition, log.offsets.end)?;
                self.ledger().judge_log(&copy)?;
                if self.plan.has(Feature::Groups) {
                    let position = position(&mut client, log.topic, log.partition)?;
                    self.ledger().judge_position(&copy, position)?;
                }
            }
            if self.has_registry() {
                self.check_standby_schemas()?;
            }
            let status = self
                .ottla(site, &format!("mirror status {MIRROR} --wait --within 5s"))?
                .ok()?;
            let synced_at_ms: i64 = number(&status["mirrors"][0]["synced_at_ms"])?;
            ensure!(
                synced_at_ms > began_ms,
                "no sync has begun since the audit of the active site"
            );
            Ok(status)
        });
        let status = agreed.map_err(as_finding)?;
        self.mirror.named = Named::default();
        self.mirror.named.read(&status);
        Ok(())
    }

    /// While the faults last, each partition must soon work again, or `cluster health` must say
    /// that something is wrong.
    pub(super) fn check_health_is_honest(&mut self) -> Result<()> {
        let mut writer = self.writer();
        let mut failing = self.partitions();
        while let Some((topic, partition)) = failing.pop().filter(|_| self.false_health.is_none()) {
            let deadline = Deadline::after(UNNOTICED_SECONDS);
            let mut is_overdue = false;
            loop {
                let written = writer.write(topic, partition, None);
                let takes_writes = written.is_ok();
                let Err(error) =
                    written.and_then(|(end, _)| writer.client.read(topic, partition, end))
                else {
                    break;
                };
                if error.is::<Finding>() {
                    return Err(error);
                }
                if error.is::<OpenTransaction>() {
                    break;
                }
                if is_overdue {
                    let text = format!(
                        "the cluster is called healthy after {:?}, but clients have failed for {UNNOTICED_SECONDS} s: {error:#}",
                        self.faults.kinds
                    );
                    self.shell.note(&text);
                    self.false_health = Some(Rule::FalselyHealthy.broken(text));
                    break;
                }
                is_overdue = deadline.has_passed();
                let health = self.ottla(self.active, "cluster health --timeout 3s")?;
                // A store that fails stops only the readers of old records, and is a warning
                // because restarts remain safe.
                let has_warned =
                    items(&health.json["problems"]).any(|one| one["severity"] == "warning");
                let cannot_warn = !self.is_upgraded || health.json["problems"].is_null();
                if !health.is_ok || takes_writes && (has_warned || cannot_warn) {
                    return Ok(());
                }
                pause(500);
            }
        }
        Ok(())
    }
}
