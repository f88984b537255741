//! The actions with the standby: pauses, rehearsals, planned switches, failovers and reversals.

use std::collections::BTreeSet;

use anyhow::{Result, ensure};
use serde_json::Value;

use super::access::{GUEST, PROPERTIES, READERS, revocation};
use super::differences::Named;
use super::schemas::named_ids;
use super::{Operator, PATIENCE};
use crate::fault::lifetime::command::{items, number};
use crate::fault::lifetime::ledger::{Entry, Fact, Listed, Rule, Tick, Truth};
use crate::fault::lifetime::plan::Feature;
use crate::fault::lifetime::retry;
use crate::fault::lifetime::topics::{OF_TIMERS, SCHEMAS, names};

/// The mirror has this name in both directions.
pub(super) const MIRROR: &str = "standby";

#[derive(Debug, Default)]
pub(super) struct Mirror {
    state: State,
    /// The last time at which an audit has found everything on the standby.
    pub(super) synced_at: Tick,
    /// The differences that the status reported at that time. A standby that has lost its source
    /// may no longer be able to report them.
    pub(super) named: Named,
    /// Whether the active site was restored, recovered or replaced since then, so that it may
    /// contradict the copy.
    pub(super) has_lost_source: bool,
}

#[derive(Debug, Default)]
enum State {
    /// There is no standby, or it has to be built anew.
    #[default]
    Absent,
    Following,
    Paused,
    /// The standby has taken over, and the other site is down.
    Promoted(Failover),
}

#[derive(Debug)]
struct Failover {
    at: Tick,
    /// The acknowledged records that the new site lacks. The reversal has to name them.
    lost: Vec<Entry>,
    /// The schemas that the new site lacks. `None` if the registry's topic had not reached that
    /// site.
    lost_schemas: Option<Vec<Listed>>,
    /// The commands that remove from the old site the topics and ACLs that may never have reached
    /// the new one. The reversal of an ordinary mirror keeps those.
    cleanup: Vec<String>,
}

impl Mirror {
    pub(super) const fn has_standby(&self) -> bool {
        matches!(self.state, State::Following | State::Paused)
    }

    pub(super) const fn is_following(&self) -> bool {
        matches!(self.state, State::Following)
    }

    /// Called when the active site has lost the record of its promotion, so that no reversal is
    /// possible.
    pub(super) fn forget_promotion(&mut self) {
        if !self.has_standby() {
            self.state = State::Absent;
        }
    }
}

fn topic_in<'a>(receipt: &'a Value, name: &str) -> Option<&'a Value> {
    items(&receipt["topics"]).find(|topic| topic["name"] == name)
}

impl Operator<'_> {
    fn login_flag(&self, flag: &str) -> String {
        if self.plan.has(Feature::Acls) {
            format!("{flag} {PROPERTIES}")
        } else {
            String::new()
        }
    }

    /// Whether the mirror has `--standby`.
    pub(super) fn is_exact(&self) -> bool {
        self.plan.has(Feature::ExactStandby) && self.is_upgraded
    }

    /// Converts the mirror that an older release created into a standby, once both sites are
    /// upgraded.
    pub(super) fn convert_mirror(&self) -> Result<()> {
        if self.is_exact() && self.mirror.has_standby() {
            self.insist(
                self.standby(),
                &format!("mirror alter {MIRROR} --standby --yes"),
            )?;
        }
        Ok(())
    }

    /// `is_reversed` says that the standby was the active site before.
    fn mirror_creation(&self, is_reversed: bool) -> String {
        let reversal = if is_reversed { "--reverse" } else { "" };
        let consent = if is_reversed || self.is_exact() {
            "--yes"
        } else {
            ""
        };
        let selection = if self.is_exact() {
            "--standby"
        } else if self.plan.has(Feature::MirrorPattern) {
            "--pattern [a-z].*|_schemas"
        } else {
            ""
        };
        format!(
            "mirror create {MIRROR} --source {} --sync-interval 1s {selection} {reversal} {consent} {}",
            self.bootstrap(self.active),
            self.login_flag("--source-config")
        )
    }

    fn mirror_switch(&self) -> String {
        format!(
            "mirror switch {MIRROR} --yes --within 20s {} {}",
            self.login_flag("--source-config"),
            self.login_flag("--source-admin-config")
        )
    }

    pub(super) fn build_standby(&mut self) -> Result<()> {
        self.found(self.standby())?;
        self.repeat_guest_on_standby()?;
        self.insist(self.standby(), &self.mirror_creation(false))?;
        self.mirror.state = State::Following;
        Ok(())
    }

    /// Pauses the mirror, or resumes it if it is paused.
    pub(super) fn pause_mirror(&mut self) -> Result<bool> {
        if !self.mirror.is_following() {
            return self.resume_mirror();
        }
        self.insist(self.standby(), &format!("mirror pause {MIRROR}"))?;
        self.mirror.state = State::Paused;
        Ok(true)
    }

    /// Resumes a paused mirror without accepting a new source, and returns whether the mirror
    /// follows now.
    pub(super) fn try_to_resume(&mut self) -> Result<bool> {
        let is_paused = matches!(self.mirror.state, State::Paused);
        if is_paused
            && self
                .ottla(self.standby(), &format!("mirror resume {MIRROR}"))?
                .is_ok
        {
            self.mirror.state = State::Following;
        }
        Ok(self.mirror.is_following())
    }

    pub(super) fn resume_mirror(&mut self) -> Result<bool> {
        let is_paused = matches!(self.mirror.state, State::Paused);
        if is_paused {
            // To accept a source that was restored meanwhile, the mirror has to reach it.
            self.heal()?;
            let resume = format!("mirror resume {MIRROR}");
            let resumed = retry(PATIENCE, || {
                let reply = self.ottla(self.standby(), &resume)?;
                if reply.errors.contains("--accept-source") && self.mirror.has_lost_source {
                    return self
                        .ottla(self.standby(), &format!("{resume} --accept-source --yes"))?
                        .ok();
                }
                reply.ok()
            });
            resumed.map_err(|error| Rule::NotCured.broken(error))?;
            self.mirror.state = State::Following;
        }
        Ok(is_paused)
    }

    /// Promotes one topic as a drill, and deletes it so that it is mirrored again. An exact standby
    /// is promoted only as a whole, so there the topic is only deleted.
    pub(super) fn rehearse(&mut self) -> Result<bool> {
        if !self.mirror.is_following() {
            return Ok(false);
        }
        self.audit()?;
        self.start_load();
        // The promotion of its only topic would end the mirror.
        let Some(topic) = self.any_topic(|_| true).filter(|_| self.topics.len() > 1) else {
            return Ok(false);
        };
        if !self.is_exact() {
            self.insist(
                self.standby(),
                &format!("mirror promote {MIRROR} --topic {topic} --force --yes"),
            )?;
        }
        self.insist(
            self.standby(),
            &format!("topic delete {topic} --if-exists --yes"),
        )?;
        self.audit().map(|()| true)
    }

    fn change_sides(&mut self) {
        self.active = self.standby();
        self.kept.clear();
        self.snapshot = None;
    }

    /// A planned switch may lose nothing, although the last changes have had no time to reach the
    /// standby.
    pub(super) fn switch(&mut self) -> Result<bool> {
        self.reverse()?;
        self.heal()?;
        self.resume_mirror()?;
        let is_one_command = self.knows("mirror switch")? && self.rng.chance(60);
        let command = if is_one_command {
            self.mirror_switch()
        } else {
            format!("mirror promote {MIRROR} --yes --within 20s")
        };
        if self.is_exact() {
            // The source becomes read-only, so its clients may go on trying.
            self.start_load();
        } else {
            self.stop_load();
            self.end_transaction()?;
        }
        self.cure(self.standby())?;
        if self.is_exact() && !is_one_command {
            self.insist(self.active, "cluster read-only")?;
        }
        let mut named = Named::default();
        let promoted = retry(PATIENCE, || {
            let reply = self.ottla(self.standby(), &command)?;
            named.read(&reply.json);
            reply.ok().or_else(|error| {
                self.follow_mirror_advice(self.standby())?;
                Err(error)
            })
        });
        promoted.map_err(|error| Rule::NotCured.broken(error))?;
        self.change_sides();
        let now = self.ledger().now();
        self.accept_differences(&named, &(now..=now));
        if !is_one_command {
            self.create_reversed()?;
        }
        self.stop_load();
        self.audit()?;
        if named.has(GUEST) {
            // If the password now changed on the other side too, no mirror could tell that the two
            // differ.
            self.repeat_guest_on_standby()?;
        }
        Ok(true)
    }

    /// The active site dies under load, and the standby is promoted by force.
    pub(super) fn fail_over(&mut self) -> Result<bool> {
        if !self.mirror.has_standby() {
            return Ok(false);
        }
        self.lose_site()?;
        self.mirror.state = State::Absent;
        self.change_sides();
        self.cure_errors(self.active)?;
        // The promotion must keep the schemas that the standby serves. A standby that has no
        // registry yet promises nothing.
        let served = self
            .has_registry()
            .then(|| self.client(self.active).schemas().ok())
            .flatten()
            .unwrap_or_default();
        let receipt = self.insist(
            self.active,
            &format!("mirror promote {MIRROR} --force --yes"),
        )?;

        let mut ledger = self.ledger();
        let synced_at = self.mirror.synced_at;
        let due = ledger.entries().iter().filter(|entry| {
            ledger.truth(entry.fact()) == Truth::Yes && ledger.is_continuous(entry.topic, synced_at)
        });
        let mut due: Vec<_> = due.copied().collect();
        // The promotion has printed how far each partition was copied. Below that, it may only
        // abort transactions.
        let end = |entry: &Entry| {
            topic_in(&receipt, entry.topic)?["promotion"]["end_offsets"]
                [usize::try_from(entry.partition).ok()?]
            .as_i64()
        };
        let mut due_schemas = ledger.schemas(Truth::Yes);
        let copied_schemas = served.iter().filter(|one| due_schemas.contains(one));
        let copied: BTreeSet<_> = due
            .iter()
            .filter(|entry| !entry.is_transactional && entry.offset < end(entry))
            .map(Entry::fact)
            .chain(copied_schemas.map(|one| Fact::Schema(one.number)))
            .collect();
        due.retain(|entry| !ledger.may_shrink(entry.topic));
        let period = synced_at..=ledger.now();
        ledger.rewind(&period, |fact| {
            !copied.contains(&fact) && !matches!(fact, Fact::OpensLogin { .. })
        });

        ledger.allow_splits(synced_at, |producer| {
            items(&receipt["split_transactions"]).any(|one| one["producer_id"] == producer)
        });

        let is_unsure = |fact| ledger.truth(fact) == Truth::Maybe;
        let topics = names()
            .filter(|topic| is_unsure(Fact::Exists(topic)))
            .chain(OF_TIMERS)
            .filter(|topic| topic_in(&receipt, topic).is_none());
        let users = READERS
            .into_iter()
            .filter(|user| names().any(|topic| is_unsure(Fact::MayRead { user, topic })));
        let cleanup = topics
            .map(|topic| format!("topic delete {topic} --if-exists --yes"))
            .chain(users.map(revocation))
            .collect();
        drop(ledger);
        let mut named = self.mirror.named.clone();
        named.read(&receipt);
        self.accept_differences(&named, &period);

        self.audit()?;
        due.retain(|entry| self.ledger().truth(entry.fact()) != Truth::Yes);
        due_schemas.retain(|one| self.ledger().truth(Fact::Schema(one.number)) != Truth::Yes);
        let at = self.ledger().now();
        self.mirror.state = State::Promoted(Failover {
            at,
            lost: due,
            lost_schemas: topic_in(&receipt, SCHEMAS).map(|_| due_schemas),
            cleanup,
        });
        Ok(true)
    }

    /// The site that had failed returns, and becomes the standby.
    pub(super) fn reverse(&mut self) -> Result<bool> {
        if self.mirror.has_standby() || !self.plan.has(Feature::Standby) {
            return Ok(false);
        }
        self.heal()?;
        if let State::Promoted(failover) = std::mem::take(&mut self.mirror.state) {
            self.start(&self.nodes(self.standby()))?;
            self.cure(self.standby())?;
            // The reversal of an exact standby removes by itself what only the returned site has.
            if !self.is_exact() {
                for command in &failover.cleanup {
                    self.insist(self.standby(), command)?;
                }
                if self.has_registry() && failover.lost_schemas.is_none() {
                    self.delete_standby_schemas()?;
                }
            }
            self.add_lost_partitions()?;
            if self.guest_may_differ() {
                self.repeat_guest_on_standby()?;
            }
            let receipt = if self.knows("mirror switch")? && self.rng.chance(60) {
                self.insist(self.active, &self.mirror_switch())?["reversal"].take()
            } else {
                self.create_reversed()?
            };
            self.check_losses_are_named(&failover, &receipt)?;
            self.mirror.state = State::Following;
        } else {
            self.attempt(&format!("mirror delete {MIRROR} --yes"))?;
            self.build_standby()?;
        }
        self.audit().map(|()| true)
    }

    /// A reversal refuses a topic that has more partitions on the returned site, and the manual
    /// says to add them on the active one.
    fn add_lost_partitions(&self) -> Result<()> {
        let returned = self.insist(self.standby(), "topic describe --summary")?;
        for &topic in self.topics.keys() {
            let Some(old) = topic_in(&returned, topic) else {
                continue;
            };
            let present = self.ledger().partitions(topic).len();
            for _ in present..number(&old["partition_count"])? {
                self.add_partition(topic)?;
            }
        }
        Ok(())
    }

    fn create_reversed(&self) -> Result<Value> {
        if !self.knows("mirror switch")? {
            // A release without `mirror switch` does not replace the mirror of an earlier
            // promotion.
            self.ottla(self.standby(), &format!("mirror delete {MIRROR} --yes"))?;
        }
        self.insist(self.standby(), &self.mirror_creation(true))
    }

    fn check_losses_are_named(&self, failover: &Failover, receipt: &Value) -> Result<()> {
        if let Some(lost) = &failover.lost_schemas {
            self.ledger()
                .judge_named_schemas(lost, &named_ids(receipt))?;
        }
        for entry in failover
            .lost
            .iter()
            .filter(|entry| self.ledger().is_continuous(entry.topic, failover.at))
        {
            let holds = |range: &Value| {
                range["partition"] == entry.partition
                    && (range["start"].as_i64()..range["end"].as_i64()).contains(&entry.offset)
            };
            let is_named = topic_in(receipt, entry.topic).is_some_and(|topic| {
                !topic["kept"].is_null()
                    || ["set_aside", "aborted", "trimmed"]
                        .iter()
                        .any(|list| items(&topic[list]).any(holds))
            });
            ensure!(
                is_named,
                Rule::LossUnnamed
                    .broken(format!("the reversal removes {entry:?} without naming it"))
            );
        }
        Ok(())
    }
}
