//! The actions on topics: their settings, partitions, trims, deletions and restorations.

use anyhow::{Context as _, Result};

use super::{Operator, PATIENCE};
use crate::fault::lifetime::command::{each, items, string};
use crate::fault::lifetime::ledger::{Fact, Rule, Truth};
use crate::fault::lifetime::plan::{Feature, pick};
use crate::fault::lifetime::readers::QUEUE;
use crate::fault::lifetime::topics::{
    ADDED_PARTITIONS, ALL, JOBS, PARTITIONS, PROFILES, SCRATCH, SHORT_RETENTION_MS, TIERED, Topic,
    has_old_records,
};
use crate::fault::lifetime::{pause, retry};

fn creation(topic: Topic) -> String {
    let settings = ALL
        .iter()
        .find(|(name, ..)| *name == topic)
        .map_or("", |one| one.2);
    let replicas = if topic == SCRATCH { "-r 1" } else { "" };
    format!(
        "topic create {topic} -p {} {replicas} -c segment.ms=4000 {}",
        PARTITIONS.len(),
        each("-c", settings)
    )
}

impl Operator<'_> {
    fn planned_topics(&self) -> Vec<Topic> {
        let planned = ALL
            .iter()
            .filter(|(_, needs, _)| needs.is_none_or(|feature| self.plan.has(feature)));
        planned.map(|(name, ..)| *name).collect()
    }

    pub(super) fn any_topic(&mut self, fits: impl Fn(Topic) -> bool) -> Option<Topic> {
        let topics: Vec<_> = self
            .topics
            .keys()
            .copied()
            .filter(|topic| fits(topic))
            .collect();
        pick(&topics, &mut self.rng)
    }

    pub(super) fn create_topics(&mut self) -> Result<()> {
        for topic in self.planned_topics() {
            self.insist(self.active, &format!("{} --if-not-exists", creation(topic)))?;
            self.ledger().set(Fact::Exists(topic), Truth::Yes);
            self.ledger()
                .set(Fact::Compacted(topic), (topic == PROFILES).into());
            self.use_new_topic(topic);
        }
        self.configure_queue()
    }

    pub(super) fn configure_queue(&self) -> Result<()> {
        if self.plan.has(Feature::Queues) {
            let settings = "share.auto.offset.reset=earliest share.isolation.level=read_committed share.record.lock.duration.ms=5000";
            self.insist(self.active, &format!("group config set {QUEUE} {settings}"))?;
        }
        Ok(())
    }

    /// Looks up the topic's id for the load. If no node knows the topic yet, the next audit finds
    /// it.
    pub(super) fn use_new_topic(&mut self, topic: Topic) {
        self.stop_load();
        let mut client = self.client(self.active);
        let id = retry(3, || {
            client
                .refresh()?
                .remove(topic)
                .filter(|id| !self.deleted_ids.contains(id))
                .context("the topic is not known yet")
        });
        self.topics.extend(id.map(|id| (topic, id)));
    }

    /// Turns a setting on if it is off, and off if it is on.
    fn toggle(&self, topic: Topic, fact: Fact, key: &str, value: &str) -> Result<bool> {
        let turns_on = self.ledger().truth(fact) == Truth::No;
        let change = if turns_on {
            format!("--set {key}={value}")
        } else {
            format!("--delete {key}")
        };
        self.change(
            &[(fact, turns_on)],
            &[format!("topic alter {topic} {change}")],
        )
    }

    pub(super) fn change_retention(&mut self) -> Result<bool> {
        let Some(topic) = self.any_topic(has_old_records) else {
            return Ok(false);
        };
        self.toggle(
            topic,
            Fact::ShortRetention(topic),
            "retention.ms",
            SHORT_RETENTION_MS,
        )
    }

    pub(super) fn change_compaction(&mut self) -> Result<bool> {
        let Some(topic) = self.any_topic(|topic| topic == PROFILES || topic.starts_with("orders"))
        else {
            return Ok(false);
        };
        let policy = self.pick(&["compact", "compact,delete"])?;
        self.toggle(topic, Fact::Compacted(topic), "cleanup.policy", policy)
    }

    /// Lets the cleaner remove tombstones for a few seconds.
    pub(super) fn erase_keys(&mut self) -> Result<bool> {
        if !self.topics.contains_key(PROFILES)
            || !self.attempt(&format!(
                "topic alter {PROFILES} --set delete.retention.ms=2000"
            ))?
        {
            return Ok(false);
        }
        pause(8000);
        self.attempt(&format!(
            "topic alter {PROFILES} --delete delete.retention.ms"
        ))
    }

    pub(super) fn tier_topic(&mut self) -> Result<bool> {
        let Some(topic) = self.any_topic(|topic| !topic.starts_with("archive")) else {
            return Ok(false);
        };
        self.attempt(&format!("topic alter {topic} {}", each("--set", TIERED)))
    }

    pub(super) fn add_any_partition(&mut self) -> Result<bool> {
        let Some(topic) = self.any_topic(|_| true) else {
            return Ok(false);
        };
        self.add_partition(topic)
    }

    pub(super) fn add_partition(&self, topic: Topic) -> Result<bool> {
        let present = self.ledger().partitions(topic);
        let Some(next) = ADDED_PARTITIONS
            .into_iter()
            .find(|one| !present.contains(one))
        else {
            return Ok(false);
        };
        self.change(
            &[(Fact::Partition(topic, next), true)],
            &[format!("topic alter {topic} --partitions {}", next + 1)],
        )
    }

    pub(super) fn trim(&mut self) -> Result<bool> {
        let Some(topic) = self.any_topic(|topic| topic != PROFILES) else {
            return Ok(false);
        };
        let partitions = self.ledger().partitions(topic);
        let partition = self.pick(&partitions)?;
        let ledger = self.ledger();
        let readable = ledger
            .entries_of(topic, partition)
            .filter(|entry| ledger.truth(entry.fact()) == Truth::Yes);
        let offsets: Vec<_> = readable.filter_map(|entry| entry.offset).collect();
        drop(ledger);
        let Some(last) = pick(&offsets, &mut self.rng) else {
            return Ok(false);
        };
        let end = last + 1;
        let reply = self.ottla(
            self.active,
            &format!("topic trim {topic} -p {partition} --to-offset {end} --yes"),
        )?;
        if reply.errors.contains("POLICY_VIOLATION") {
            return Ok(false);
        }
        let is_done = reply.is_ok;
        self.stop_load();
        self.ledger().remove(
            topic,
            partition,
            &(0..end),
            if is_done { Truth::No } else { Truth::Maybe },
        );
        Ok(is_done)
    }

    pub(super) fn delete_any_topic(&mut self) -> Result<bool> {
        match self.any_topic(|topic| topic != JOBS) {
            Some(topic) if self.topics.len() > 1 => self.delete_topic(topic),
            _ => Ok(false),
        }
    }

    /// Deletes a topic under load, and returns whether it is certainly gone.
    pub(super) fn delete_topic(&mut self, topic: Topic) -> Result<bool> {
        // A change that has timed out could still reach a later topic of this name.
        if [Fact::Compacted(topic), Fact::ShortRetention(topic)]
            .into_iter()
            .chain(ADDED_PARTITIONS.map(|partition| Fact::Partition(topic, partition)))
            .any(|fact| self.ledger().truth(fact) == Truth::Maybe)
        {
            return Ok(false);
        }
        let Some(id) = self.topics.remove(topic) else {
            return Ok(self.ledger().truth(Fact::Exists(topic)) == Truth::No);
        };
        self.deleted_ids.insert(id);
        self.kept.remove(topic);
        self.ledger().set(Fact::Exists(topic), Truth::Maybe);
        let is_done = self.attempt(&format!("topic delete {topic} --yes"))?;
        self.stop_load();
        if is_done {
            let last_moment = self.ledger().now();
            self.ledger().delete(topic);
            if self.rng.chance(20) {
                self.attempt(&format!("topic purge {topic} --id={} --yes", spelled(id)))?;
            } else {
                self.kept.insert(topic, (id, last_moment));
            }
        }
        Ok(is_done)
    }

    pub(super) fn recreate_topic(&mut self) -> Result<bool> {
        let topic = self.pick(&self.planned_topics())?;
        let facts = [
            (Fact::Exists(topic), true),
            (Fact::Compacted(topic), topic == PROFILES),
        ];
        let is_done = self.delete_topic(topic)? && self.change(&facts, &[creation(topic)])?;
        if is_done {
            self.use_new_topic(topic);
        }
        Ok(is_done)
    }

    pub(super) fn undelete_topic(&mut self) -> Result<bool> {
        let kept = Vec::from_iter(self.kept.clone());
        let Some((topic, (id, moment))) = pick(&kept, &mut self.rng) else {
            return Ok(false);
        };
        self.kept.remove(topic);
        if !self.delete_topic(topic)? {
            return Ok(false);
        }
        self.stop_load();
        // At that moment the topic's existence was uncertain, as it is now if the command fails.
        self.ledger()
            .rewind(&(moment..=moment), |fact| fact.topic() == Some(topic));
        let is_done = self
            .demand(&format!("topic restore {topic} --id={}", spelled(id)))?
            .is_some();
        if is_done {
            self.ledger().set(Fact::Exists(topic), Truth::Yes);
            self.topics.insert(topic, id);
        }
        Ok(is_done)
    }

    pub(super) fn check_kept_topics(&self) -> Result<()> {
        self.kept.iter().try_for_each(|(topic, (id, _))| {
            retry(PATIENCE / 10, || {
                let listed = self.insist(self.active, "topic deleted")?;
                let found = items(&listed["topics"])
                    .find(|one| string(&one["topic_id"]) == spelled(*id))
                    .map(drop);
                Ok(found.ok_or_else(|| {
                    Rule::BackupLost.broken(format!("the deleted topic {topic} was purged early"))
                })?)
            })
        })
    }
}

/// A topic id as commands print it.
fn spelled(id: uuid::Uuid) -> String {
    use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
    BASE64_URL_SAFE_NO_PAD.encode(id.as_bytes())
}
