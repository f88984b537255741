//! Decides which steps take a cluster to the state of the files, in which order, and which of them
//! need consent. Pure.
//!
//! ACLs are added first and removed last, so that no resource is more open in between than before
//! or afterwards.

mod access;
mod queues;
mod risk;
mod schemas;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::keys::topic_keys;
use ottla_config::share::{DEAD_LETTER_TOPIC, TAKES_DEAD_LETTERS};
use ottla_metadata::credential::ScramHash;
use ottla_metadata::mirror::DELETE_PROTECTION;
use ottla_metadata::schedules;
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::shell_word;
use serde::Serialize;

pub(super) use self::risk::Risk;
use super::state::{Declared, Id, Observed, Settings, Topic, Version};
use crate::queue::NEEDED_BY_QUEUES;

#[derive(Debug, Default, PartialEq)]
pub(super) struct Plan {
    pub(super) steps: Vec<Step>,
    /// The reasons why the files cannot be applied with any flag.
    pub(super) obstacles: Vec<String>,
    pub(super) warnings: Vec<String>,
}

#[derive(Debug, PartialEq)]
pub(super) struct Step {
    pub(super) id: Id,
    pub(super) effect: Effect,
    pub(super) action: Action,
    pub(super) edits: Vec<Edit>,
    pub(super) risks: BTreeSet<Risk>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Effect {
    Create,
    Change,
    Delete,
}

/// The request that a step sends about its resource.
#[derive(Debug, PartialEq)]
pub(super) enum Action {
    /// Applies the step's edits.
    Configure,
    CreateTopic(Topic),
    AddPartitions(i32),
    SetReplicationFactor(i16),
    DeleteTopic,
    /// Starts a queue at the oldest job of this topic, unless it has a position there.
    StartQueue(String),
    SetPassword(Vec<ScramHash>),
    RemovePassword(Vec<ScramHash>),
    AddAcl,
    RemoveAcl,
    SetMode(Option<String>),
    SetCompatibility {
        level: Option<String>,
        normalize: Option<bool>,
    },
    /// `is_checkable` is set if the registry can check the version's compatibility before any other
    /// step has run.
    Register {
        version: Box<Version>,
        is_checkable: bool,
    },
    DeleteVersion,
}

/// A value that changes. `None` means that it is not set.
#[derive(Debug, PartialEq, Serialize)]
pub(super) struct Edit {
    pub(super) key: String,
    pub(super) from: Option<String>,
    pub(super) to: Option<String>,
}

impl Step {
    fn new(id: &Id, effect: Effect, action: Action) -> Self {
        Self {
            id: id.clone(),
            effect,
            action,
            edits: Vec::new(),
            risks: BTreeSet::new(),
        }
    }

    /// Adds an edit, unless the value is unchanged.
    fn editing<T: ToString + PartialEq>(
        mut self,
        key: &str,
        from: Option<T>,
        to: Option<T>,
    ) -> Self {
        if from != to {
            self.edits.push(Edit {
                key: key.to_owned(),
                from: from.map(|it| it.to_string()),
                to: to.map(|it| it.to_string()),
            });
        }
        self
    }

    fn editing_all(self, from: &Settings, to: &Settings) -> Self {
        keys(from, to).into_iter().fold(self, |step, key| {
            step.editing(key, from.get(key), to.get(key))
        })
    }

    fn risking(mut self, risk: Risk) -> Self {
        self.risks.insert(risk);
        self
    }
}

fn keys<'a, K: Ord, V>(one: &'a BTreeMap<K, V>, other: &'a BTreeMap<K, V>) -> BTreeSet<&'a K> {
    one.keys().chain(other.keys()).collect_tree()
}

fn command_to_create(name: &str, topic: &Topic) -> String {
    let mut words = vec![format!("ottla topic create {name}")];
    words.extend(topic.partitions.map(|it| format!("--partitions {it}")));
    words.extend(
        topic
            .replication_factor
            .map(|it| format!("--replication-factor {it}")),
    );
    for (key, value) in &topic.settings {
        words.push(format!(
            "--config {}={}",
            shell_word(key),
            shell_word(value)
        ));
    }
    words.join(" ")
}

struct Planner<'a> {
    files: &'a Declared,
    cluster: &'a Observed,
    plan: Plan,
    /// The topics that the plan creates, keyed by their names with dots replaced by underscores.
    new_topics: BTreeMap<String, String>,
}

pub(super) fn plan(files: &Declared, cluster: &Observed) -> Plan {
    let mut planner = Planner {
        files,
        cluster,
        plan: Plan::default(),
        new_topics: BTreeMap::new(),
    };
    let wanted = &files.state;
    let found = &cluster.state;
    planner.add_acls();
    planner.pin_inherited_values();
    planner.configure(&Id::Settings, &found.settings, &wanted.settings);
    // A schedule topic needs its target, and the target's new settings and partitions.
    let mut topics: Vec<_> = wanted.topics.iter().collect();
    topics.sort_by_key(|(_, topic)| schedules::target_in(&topic.settings).is_some());
    for (name, topic) in topics {
        let topic = planner.with_room_for_letters(name, topic.clone());
        planner.topic(&Id::Topic(name.clone()), found.topics.get(name), &topic);
    }
    let is_only_implied = |name: &String| {
        files.dead_letter_topics.contains(name) && !files.names(&Id::Topic(name.clone()))
    };
    for name in &files.dead_letter_topics {
        planner.check_dead_letter_name(name);
        if is_only_implied(name) {
            planner.dead_letter_topic(name);
        }
    }
    planner.schemas();
    for name in keys(&found.groups, &wanted.groups) {
        if !wanted.groups.contains_key(name) {
            planner.warn(&Id::Group(name.clone()), "only its settings are deleted, so it keeps its position and goes on with the defaults");
        }
        planner.replace(
            &Id::Group(name.clone()),
            found.groups.get(name),
            wanted.groups.get(name),
        );
    }
    for entity in keys(&found.quotas, &wanted.quotas) {
        planner.replace(
            &Id::Quota(entity.clone()),
            found.quotas.get(entity),
            wanted.quotas.get(entity),
        );
    }
    for name in keys(&found.users, &wanted.users) {
        planner.user(name);
    }
    for (name, topic) in &found.topics {
        if !wanted.topics.contains_key(name) && !is_only_implied(name) {
            planner.delete_topic(name, topic);
        }
    }
    planner.remove_acls();
    planner.warn_of_remaining_rights();
    for (name, topics) in &wanted.queue_topics {
        for topic in topics {
            planner.start_queue(name, topic);
        }
    }
    planner.warn_of_groups();
    planner.warn_of_dead_letters();
    planner.check_own_access();
    planner.plan
}

impl Planner<'_> {
    fn add(&mut self, step: Step) {
        self.plan.steps.push(step);
    }

    fn add_if_edited(&mut self, step: Step) {
        if !step.edits.is_empty() {
            self.add(step);
        }
    }

    fn refuse(&mut self, id: &Id, reason: &str) {
        self.plan
            .obstacles
            .push(format!("{}: {reason}", self.files.locate(id)));
    }

    fn warn(&mut self, id: &Id, text: &str) {
        self.plan
            .warnings
            .push(format!("{}: {text}", self.files.locate(id)));
    }

    fn configure(&mut self, id: &Id, from: &Settings, to: &Settings) {
        let mut step = Step::new(id, Effect::Change, Action::Configure).editing_all(from, to);
        let inherited = self.cluster.inherited.get(id);
        for edit in &step.edits {
            if edit.key == topic_keys::FLUSH_ON_ACK.key.name
                && edit.from.as_deref() == Some("true")
                && edit.to.is_none()
            {
                self.warn(
                    id,
                    "flush.on.ack returns to its default, so records may be acknowledged before they are on disk: to keep it, \
                     declare flush.on.ack = true",
                );
            }
            if edit.key == schedules::TARGET
                && schedules::target_in(from) != schedules::target_in(to)
            {
                self.refuse(id, "schedule.target can be given only when a topic is created: keep its value, or use a new topic");
            }
            if edit.key == schedules::PAUSED && edit.from.as_deref() == Some("true") {
                self.warn(
                    id,
                    "this resumes the schedule, which delivers its overdue records at once: to keep it paused, declare \
                     schedule.paused = true",
                );
            }
            let fallback = inherited.and_then(|it| it.get(&edit.key));
            step.risks
                .extend(risk::of_edit(edit, fallback.map(String::as_str)));
        }
        self.add_if_edited(step);
    }

    /// If a default changes while a topic gets its own value, the topic must not follow the new
    /// default in between.
    fn pin_inherited_values(&mut self) {
        let files = self.files;
        let cluster = self.cluster;
        let is_changing =
            |key: &str| files.state.settings.get(key) != cluster.state.settings.get(key);
        for (name, found) in &cluster.state.topics {
            let Some(wanted) = files.state.topics.get(name) else {
                continue;
            };
            let id = Id::Topic(name.clone());
            let mut step = Step::new(&id, Effect::Change, Action::Configure);
            for (key, value) in cluster.inherited.get(&id).into_iter().flatten() {
                let is_new = wanted.settings.contains_key(key) && !found.settings.contains_key(key);
                let has_new_default = topic_keys::find(key)
                    .is_some_and(|it| it.synonyms.iter().any(|it| is_changing(it.broker)));
                if is_new && has_new_default {
                    step = step.editing(key, None, Some(value));
                }
            }
            self.add_if_edited(step);
        }
    }

    /// Plans a resource that consists of nothing but its settings.
    fn replace(&mut self, id: &Id, found: Option<&Settings>, wanted: Option<&Settings>) {
        let step = match (found, wanted) {
            (None, _) => Step::new(id, Effect::Create, Action::Configure),
            (_, None) => Step::new(id, Effect::Delete, Action::Configure).risking(Risk::Delete),
            _ => Step::new(id, Effect::Change, Action::Configure),
        };
        let none = Settings::new();
        let mut step = step.editing_all(found.unwrap_or(&none), wanted.unwrap_or(&none));
        if wanted.is_some() && step.edits.iter().any(risk::drops_failed_jobs) {
            step = step.risking(Risk::ShorterRetention);
        }
        self.add_if_edited(step);
    }

    fn topic(&mut self, id: &Id, found: Option<&Topic>, wanted: &Topic) {
        let Some(found) = found else {
            return self.create_topic(id, wanted);
        };
        self.configure(id, &found.settings, &wanted.settings);
        if let Some((before, after)) = found.partitions.zip(wanted.partitions) {
            if after < before {
                self.refuse(id, &format!("partitions cannot be removed: write partitions = {before}, or use a new topic"));
            } else {
                let step = Step::new(id, Effect::Change, Action::AddPartitions(after))
                    .risking(Risk::MorePartitions);
                self.add_if_edited(step.editing("partitions", Some(before), Some(after)));
            }
        }
        if let Some(factor) = wanted.replication_factor {
            let step = Step::new(id, Effect::Change, Action::SetReplicationFactor(factor))
                .risking(Risk::ReplicationFactor);
            self.add_if_edited(step.editing(
                "replication-factor",
                found.replication_factor,
                Some(factor),
            ));
        }
    }

    fn create_topic(&mut self, id: &Id, wanted: &Topic) {
        let name = id.name();
        if self.cluster.restorable_topics.contains(&name) {
            self.refuse(id, &format!(
                "it was deleted, and `ottla topic restore {name}` brings its records back. To start with an empty topic instead, \
                 run `{}`",
                command_to_create(&name, wanted)
            ));
        }
        // The cluster validates each new topic separately, so it would not detect this collision.
        if let Some(other) = self.new_topics.insert(name.replace('.', "_"), name) {
            self.refuse(
                id,
                &format!(
                    "its name collides with {other}, because dots count as underscores: rename one"
                ),
            );
        }
        let step = Step::new(id, Effect::Create, Action::CreateTopic(wanted.clone()))
            .editing("partitions", None, wanted.partitions)
            .editing("replication-factor", None, wanted.replication_factor);
        self.add(step.editing_all(&Settings::new(), &wanted.settings));
    }

    fn delete_topic(&mut self, name: &str, found: &Topic) {
        let id = Id::Topic(name.to_owned());
        let way_to_keep = if self.files.names(&id) {
            "remove absent"
        } else {
            "declare it, or add --keep-undeclared"
        };
        if found
            .settings
            .get(DELETE_PROTECTION)
            .is_some_and(|it| it == "true")
        {
            self.refuse(
                &id,
                &format!("it would be deleted, but has delete.protection: {way_to_keep}"),
            );
        }
        let is_target =
            |values: &Settings| values.get(DEAD_LETTER_TOPIC).is_some_and(|it| it == name);
        if self.files.state.groups.values().any(is_target) {
            self.refuse(&id, &format!("it would be deleted, but a declared queue sends its dead letters there: {way_to_keep}"));
        }
        if found
            .settings
            .get(TAKES_DEAD_LETTERS)
            .is_some_and(|it| it == "true")
        {
            self.warn(&id, &format!("it {NEEDED_BY_QUEUES}"));
        }
        self.add(Step::new(&id, Effect::Delete, Action::DeleteTopic).risking(Risk::DeleteTopics));
    }
}
