//! Validates a broker's change to a mirror and turns it into records (decision 0037).
//!
//! - A change names the revision of the mirrors' metadata that the broker saw. It is refused if
//!   that revision is no longer current.
//! - Invariant X2: a mirrored partition's leader epoch is above every leader epoch of the source
//!   partition. The leader epoch also rises whenever the topic enters another `Phase`, for example
//!   when it is promoted (made writable).

use std::collections::BTreeSet;
use std::fmt::Display;
use std::mem::discriminant;
use std::time::Duration;

use ottla_metadata::acl::Acl;
use ottla_metadata::epochs::{self, RaiseError, beginning_in};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{
    Addition, DELETE_PROTECTION, FORMER_MIRROR, MirrorChange, MirrorState, MirroredTopic, Phase,
    SourceTopic, StandbyChange,
};
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::{ConfigResource, MetadataImage, TopicId, TopicImage, is_internal};
use ottla_storage::time::WallMillis;

use crate::command::{
    DeletedTopic, MirrorError, MorePartitions, NewTopic, OperationTooLarge, UpdateMirror,
};
use crate::decide::{Decision, Draw, Settings, configs, kept, topics};

/// A protected topic that a mirror deletes can be restored for at least this long, even if the
/// cluster's own setting is shorter.
const DELETED_TOPIC_RETENTION_MIN: Duration = Duration::from_hours(7 * 24);

pub(super) fn update_mirror(
    settings: &Settings,
    image: &MetadataImage,
    command: &UpdateMirror,
    draw: &mut Draw,
) -> Decision<Result<(), MirrorError>> {
    let mut plan = MirrorChangePlan {
        settings,
        name: &command.name,
        image: image.clone(),
        records: Vec::new(),
    };
    let outcome = plan.add_records_for_command(command, draw);
    if outcome.is_err() || command.change.validate_only {
        plan.records.clear();
    }
    Decision::last_step(plan.records, outcome)
}

/// Returns the records that stop mirrors from managing these ACLs, because an operator has created
/// or deleted them locally.
pub(super) fn stop_mirroring_acls(image: &MetadataImage, acls: &BTreeSet<&Acl>) -> Vec<Record> {
    let mut records = Vec::new();
    for (name, mirror) in image.mirrors().iter() {
        if mirror.state != MirrorState::Promoted
            && acls
                .iter()
                .any(|acl| mirror.acls.binary_search(acl).is_ok())
        {
            let mut mirror = (**mirror).clone();
            mirror.acls.retain(|acl| !acls.contains(acl));
            records.push(Record::of_mirror(name, &mirror));
        }
    }
    records
}

/// The records collected for a mirror change so far, and an image with those records applied.
struct MirrorChangePlan<'a> {
    settings: &'a Settings,
    name: &'a str,
    image: MetadataImage,
    records: Vec<Record>,
}

impl MirrorChangePlan<'_> {
    fn add_records_for_command(
        &mut self,
        UpdateMirror { change, .. }: &UpdateMirror,
        draw: &mut Draw,
    ) -> Result<(), MirrorError> {
        if !self.image.supports(Feature::Mirrors) {
            return Err(MirrorError::Level);
        }
        let lacks_failover =
            !self.image.supports(Feature::Failover) && change.addition != Addition::default();
        let lacks_standby =
            !self.image.supports(Feature::Standby) && change.standby != StandbyChange::default();
        if lacks_failover || lacks_standby || change.revision != self.image.mirrors().revision() {
            return Err(MirrorError::Outdated);
        }
        if !change
            .standby
            .facts
            .iter()
            .all(Record::is_copied_by_standby)
        {
            return Err(MirrorError::Outdated);
        }
        let has_mirror = change.mirror.is_some() || self.image.mirrors().find(self.name).is_some();
        if !has_mirror && requires_existing_mirror(change) {
            return Err(MirrorError::Outdated);
        }
        // Write the topics' states before the mirror's own state, because a large change spans
        // several log entries. Otherwise the mirror could appear promoted (writable) while its
        // topics are still read-only.
        for (id, state) in &change.states {
            self.transition_topic_state(*id, state)?;
        }
        let before = self.image.clone();
        for id in &change.addition.keep {
            self.delete_topic(*id, change)?;
        }
        self.add_mirror_records(change);
        let Some(mirror) = self.image.mirrors().find(self.name) else {
            return Ok(());
        };
        let replication_factor = mirror.options.replication_factor;
        for topic in &change.topics {
            match &topic.first_state {
                Some(state) if state.reversal.is_none() => {
                    let factor = before
                        .topics()
                        .by_name(&topic.name)
                        .and_then(|it| i16::try_from(it.replication_factor()).ok());
                    self.create_mirrored_topic(topic, state, factor.or(replication_factor), draw)?;
                }
                _ => self.update_topic_from_source(topic, draw)?,
            }
        }

        if change.is_removal {
            self.remove_mirror()?;
        }
        Ok(())
    }

    /// Adds the records for the mirror itself.
    ///
    /// One change can both make the cluster a standby (`standing`) and clear its read-only flag
    /// (`site`). The records must come in that order. Otherwise the cluster would be writable
    /// between the two.
    fn add_mirror_records(&mut self, change: &MirrorChange) {
        let name = self.name;
        let mut records = Vec::new();
        records.extend(change.mirror.iter().map(|it| Record::of_mirror(name, it)));
        records.extend(
            change
                .standby
                .standing
                .iter()
                .map(|it| Record::of_mirror_standing(name, it)),
        );
        records.extend(
            change
                .standby
                .site
                .iter()
                .map(|it| Record::Site(Box::new(it.clone()))),
        );
        records.extend(change.access_records(name, &self.image));
        records.extend(
            change
                .addition
                .history
                .iter()
                .map(|it| Record::of_mirror_history(name, it)),
        );
        self.add_and_apply_records(records);
    }

    fn add_and_apply_records(&mut self, records: Vec<Record>) {
        // Ignoring an error is safe: the controller checks again that the records apply before it
        // commits them.
        let _ = self.image.apply_records(&records);
        self.records.extend(records);
    }

    fn remaining_record_budget(&self) -> usize {
        self.settings
            .operation_records_max
            .saturating_sub(self.records.len())
    }

    /// Deletes a local topic for the mirror. Unless the source has deleted it, it is protected,
    /// because its records may exist nowhere else.
    fn delete_topic(&mut self, id: [u8; 16], change: &MirrorChange) -> Result<(), MirrorError> {
        let topic = TopicId::from_wire(id).and_then(|id| self.image.topics().by_id(id));
        let topic = topic.ok_or(MirrorError::Outdated)?;
        if !self.settings.delete_topics {
            return Err(topic_error(
                topic.name(),
                "the mirror has to delete the local topic, but delete.topic.enable is false: \
                 change that setting, or leave the topic out with --exclude",
            ));
        }
        let copy = self
            .image
            .mirrors()
            .topic(topic.id())
            .filter(|it| it.is_read_only());
        let release = copy
            .filter(|it| self.image.mirrors().is_standby(&it.mirror))
            .map(|state| {
                let released = MirroredTopic {
                    mirror: FORMER_MIRROR.to_owned(),
                    ..MirroredTopic::clone(state)
                };
                Record::of_mirrored_topic(topic.id(), &released)
            });
        let topic = DeletedTopic {
            id: topic.id(),
            name: topic.name().to_string(),
        };
        let is_protected = !change.follows_deletions();
        let at_least = if is_protected {
            DELETED_TOPIC_RETENTION_MIN
        } else {
            Duration::ZERO
        };
        let now = WallMillis::from_millis(change.addition.now_ms);
        let deletion = match kept::restorable_deletion_record(
            self.settings,
            &self.image,
            &topic,
            now,
            at_least,
        ) {
            Some(deletion) => deletion,
            None if is_protected => return Err(MirrorError::Outdated),
            None => {
                self.add_and_apply_records(vec![Record::TopicRemoval { id }]);
                return Ok(());
            }
        };
        let protection = Record::Config {
            resource: Resource::Topic(id),
            key: DELETE_PROTECTION.to_owned(),
            value: is_protected.then(|| "true".to_owned()),
        };
        self.add_and_apply_records([deletion, protection].into_iter().chain(release).collect());
        Ok(())
    }

    fn create_mirrored_topic(
        &mut self,
        source: &SourceTopic,
        state: &MirroredTopic,
        replication_factor: Option<i16>,
        draw: &mut Draw,
    ) -> Result<(), MirrorError> {
        let epoch = leader_epoch_above_source_topic(source)?;
        let configs = source.settings.iter().cloned();
        let new = NewTopic {
            name: source.name.clone(),
            partitions: source.partition_count,
            replication_factor: replication_factor.unwrap_or(-1),
            assignments: Vec::new(),
            configs: configs.map(|(key, value)| (key, Some(value))).collect(),
        };
        let created = topics::create_topic(
            self.settings,
            &self.image,
            &new,
            self.remaining_record_budget(),
            draw,
        );
        let (created, mut records) = created.map_err(|error| topic_error(&source.name, error))?;
        records.push(Record::of_mirrored_topic(created.id, state));
        self.add_and_apply_records(beginning_in(epoch, records));
        Ok(())
    }

    /// Gives an existing local topic the source topic's partition count and settings. Also keeps
    /// the local leader epochs above the source's.
    fn update_topic_from_source(
        &mut self,
        source: &SourceTopic,
        draw: &mut Draw,
    ) -> Result<(), MirrorError> {
        let topic = self
            .image
            .topics()
            .by_name(&source.name)
            .ok_or(MirrorError::Outdated)?
            .clone();
        let id = topic.id();
        let epoch = leader_epoch_above_source_topic(source)?;
        match (&source.first_state, self.image.mirrors().writer_of(id)) {
            (Some(_), None)
                if self.image.is_tiered(id) && !self.image.supports(Feature::Failover) =>
            {
                return Err(MirrorError::Topic {
                    topic: source.name.clone(),
                    reason: Feature::Failover
                        .refusal_of("reversing a tiered topic")
                        .to_string(),
                });
            }
            (Some(state), None) => {
                self.add_and_apply_records(vec![Record::of_mirrored_topic(id, state)]);
                let leader_epoch = self.raise_leader_epochs(&topic, epoch)?;
                // Invariant R9: record an unclean election. The local topic may have committed
                // records that its new source never received, and followers may remove committed
                // records from their logs only after an unclean election.
                let elections = topic
                    .partitions()
                    .map(|(index, _)| Record::UncleanElection {
                        topic: id.to_bytes(),
                        partition: index.get(),
                        leader_epoch,
                    });
                self.add_and_apply_records(elections.collect());
            }
            (None, Some(writer)) if writer == self.name => {
                if source.is_near_epochs_of(&topic) {
                    self.raise_leader_epochs(&topic, epoch)?;
                }
            }
            _ => return Err(MirrorError::Outdated),
        }
        if usize::try_from(source.partition_count) != Ok(topic.partition_count()) {
            let more = MorePartitions {
                topic: source.name.clone(),
                total: source.partition_count,
                assignments: None,
            };
            let too_large = OperationTooLarge {
                max: self.settings.operation_records_max,
            };
            let added = topics::add_partitions_to_topic(
                &self.image,
                &more,
                self.remaining_record_budget(),
                too_large,
                draw,
            );
            self.add_and_apply_records(beginning_in(
                epoch,
                added.map_err(|error| topic_error(&source.name, error))?,
            ));
        }
        let old = self.image.topic_overrides(id).cloned().unwrap_or_default();
        let new = configs::validated_topic_configs(
            self.settings,
            &self.image,
            &source.name,
            &old,
            &source.settings_over(&old, self.image.mirrors().is_standby(self.name)),
        )
        .map_err(|error| topic_error(&source.name, error))?;
        self.add_and_apply_records(configs::config_diff_records(
            &ConfigResource::Topic(id),
            &old,
            &new,
        ));
        Ok(())
    }

    fn transition_topic_state(
        &mut self,
        id: [u8; 16],
        new: &MirroredTopic,
    ) -> Result<(), MirrorError> {
        let id = TopicId::from_wire(id).ok_or(MirrorError::Outdated)?;
        let old = self
            .image
            .mirrors()
            .topic(id)
            .filter(|old| old.mirror == self.name);
        let found = old.cloned().zip(self.image.topics().by_id(id).cloned());
        let (old, topic) = found.ok_or(MirrorError::Outdated)?;
        let is_same_phase = discriminant(&old.phase) == discriminant(&new.phase);
        let is_next_phase = matches!(
            (&old.phase, &new.phase),
            (Phase::Following, Phase::Frozen(_))
                | (Phase::Frozen(_), _)
                | (Phase::Aborting(_), Phase::Promoted(_))
        );
        if !is_same_phase && !is_next_phase {
            return Err(MirrorError::Outdated);
        }
        let next = new.promotion().map_or(0, |it| it.first_producer_id);
        if next > self.image.next_producer_id() {
            self.add_and_apply_records(vec![Record::ProducerIds {
                broker: -1,
                broker_epoch: -1,
                next,
            }]);
        }
        self.add_and_apply_records(vec![Record::of_mirrored_topic(id, new)]);
        if !is_same_phase {
            self.raise_leader_epochs(&topic, 0)?;
        }
        Ok(())
    }

    /// Raises all partitions of a topic to one new leader epoch, which is no lower than `least`.
    /// Returns that epoch.
    fn raise_leader_epochs(&mut self, topic: &TopicImage, least: i32) -> Result<i32, MirrorError> {
        let raised = epochs::raise_topic(topic, least);
        let (leader_epoch, changes) = raised.map_err(|error| topic_error(topic.name(), error))?;
        self.add_and_apply_records(changes);
        Ok(leader_epoch)
    }

    /// Removes the mirror. Its promoted topics, which clients can write to, keep their
    /// `MirroredTopic` state. That state is still needed to distinguish the source cluster's
    /// producer ids from local ids.
    fn remove_mirror(&mut self) -> Result<(), MirrorError> {
        let mut records = Vec::new();
        for (id, state) in self.image.mirrors().topics_of(self.name) {
            if !state.is_read_only() {
                let released = MirroredTopic {
                    mirror: String::new(),
                    ..MirroredTopic::clone(state)
                };
                records.push(Record::of_mirrored_topic(id, &released));
            } else if let Some(topic) = self.image.topics().by_id(id) {
                let reason = "it is still mirrored: promote it first, or delete the mirror with --delete-topics";
                return Err(topic_error(topic.name(), reason));
            }
        }
        records.push(Record::Mirror {
            name: self.name.to_owned(),
            value: None,
        });
        self.add_and_apply_records(records);
        Ok(())
    }
}

/// Whether the change can be made only to a mirror that exists. Some changes need no mirror: those
/// to the state of the whole cluster (`Site`), such as making it read-only, and those to the states
/// of topics whose mirror was deleted.
fn requires_existing_mirror(change: &MirrorChange) -> bool {
    change.is_removal
        || !change.topics.is_empty()
        || change.addition != Addition::default()
        || change.standby.standing.is_some()
        || !change.standby.facts.is_empty()
}

/// A leader epoch for the local copy of `source`, above the source's epochs. Fails if the topic is
/// internal, or if the epoch overflows.
fn leader_epoch_above_source_topic(source: &SourceTopic) -> Result<i32, MirrorError> {
    if is_internal(&source.name) {
        return Err(topic_error(
            &source.name,
            "only this cluster's coordinators write it",
        ));
    }
    epochs::above_source(source.leader_epoch)
        .ok_or_else(|| topic_error(&source.name, RaiseError::Exhausted))
}

fn topic_error(topic: &str, reason: impl Display) -> MirrorError {
    MirrorError::Topic {
        topic: topic.to_owned(),
        reason: reason.to_string(),
    }
}
