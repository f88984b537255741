//! Decides which local topics have to be created or changed so that they match the source's. Pure.

use std::collections::BTreeMap;

use ottla_client::mirror::SyncStatus;
use ottla_client::{Metadata, Topic};
use ottla_config::Layers;
use ottla_metadata::MetadataImage;
use ottla_metadata::mirror::{Mirror, MirroredTopic, Phase, SourceTopic, is_about_tiering};
use ottla_storage::time::WallMillis;
use ottla_telemetry::listing::listed;

use super::settings::{Described, Target, tombstone_retention};
use crate::failover::reversal::Plan;
use crate::local::topics_of;
use crate::records::contradiction::ways_out;
use crate::selection::{Selection, is_chosen};

/// Kafka's brokers keep their own state in these topics.
const KAFKA_OWN: [&str; 2] = ["__remote_log_metadata", "__share_group_state"];

/// The topics that a mirror has to look at: those that it follows, and those that it selects.
pub(crate) fn wanted(
    image: &MetadataImage,
    name: &str,
    mirror: &Mirror,
    selection: &Selection,
    source: &Metadata,
) -> Vec<String> {
    let names = source.topics.keys().filter(|topic| {
        let writer = image
            .topics()
            .by_name(topic)
            .and_then(|it| image.mirrors().writer_of(it.id()));
        (writer == Some(name) || selection.has_topic(topic))
            && mirror.promoted.binary_search(topic).is_err()
    });
    names.cloned().collect()
}

/// Reports the topics that only one of the clusters has, apart from those that the sync is about to
/// create.
pub(crate) fn compare_sets(
    image: &MetadataImage,
    name: &str,
    mirror: &Mirror,
    selection: &Selection,
    chosen: &[String],
    source: &Metadata,
    status: &mut SyncStatus,
) {
    let own = topics_of(image, name);
    let at_source = |is_meant: &dyn Fn(&String) -> bool| {
        source
            .topics
            .keys()
            .filter(|it| is_chosen(chosen, it) && !own.contains_key(it.as_str()) && is_meant(it))
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(",")
    };
    let forgotten =
        at_source(&|it| selection.has_topic(it) && mirror.promoted.binary_search(it).is_ok());
    if !forgotten.is_empty() {
        status.problems.push(format!(
            "the topic {forgotten} was promoted and then deleted here, but the source still has \
             it: copy it again with `ottla mirror resume {name} --topic {forgotten}`, or leave it \
             out with --exclude"
        ));
    }
    let overlooked = at_source(&|it| selection.overlooks(it) && !KAFKA_OWN.contains(&it.as_str()));
    if !overlooked.is_empty() {
        status.notes.push(format!(
            "these topics are left out, because their names begin with __: {overlooked}; --pattern \
             '.*' selects them too"
        ));
    }
    let gone = own.iter().filter(|(name, (_, state))| {
        state.promotion().is_none()
            && is_chosen(chosen, name)
            && !source.topics.contains_key(**name)
    });
    let gone: Vec<_> = gone.map(|(name, _)| *name).collect();
    if !gone.is_empty() && image.mirrors().is_standby(name) {
        status.problems.push(format!(
            "the source has just deleted the topic {}, or hides it from the mirror's user",
            gone.join(", ")
        ));
    } else if !gone.is_empty() {
        status.problems.push(format!(
            "the source has deleted the topic {}, or hides it from the mirror's user: if an \
             administrator's `ottla topic list` there lacks it and nobody needs it, delete it \
             here too, or keep this copy with `ottla mirror promote {name} --force --topic TOPIC`",
            gone.join(", ")
        ));
    }
}

/// Whether the source's topic is the one that was mirrored so far.
pub(crate) fn is_same_topic(state: &MirroredTopic, source: &Topic) -> bool {
    state.source_id == *source.id.as_bytes()
}

/// A comparison of the source's topics with the local ones.
pub(crate) struct Comparison<'a> {
    pub(crate) image: &'a MetadataImage,
    /// The defaults that a local topic inherits.
    pub(crate) defaults: Layers<'a>,
    pub(crate) mirror: &'a str,
    pub(crate) source: &'a Metadata,
    pub(crate) now: WallMillis,
}

impl Comparison<'_> {
    /// Returns the topics that differ. `plan` lists the local topics that are taken over or
    /// replaced. Topics and settings that cannot be copied are reported in `status`.
    pub(crate) fn changes(
        &self,
        described: &Described,
        plan: &Plan,
        status: &mut SyncStatus,
    ) -> Vec<SourceTopic> {
        let mut changes = Vec::new();
        let mut problems = BTreeMap::<String, Vec<&str>>::new();
        let mut left_out = BTreeMap::<String, Vec<&str>>::new();
        for (name, settings) in described {
            let settings = settings.as_ref().map_err(String::clone).map(|settings| {
                let mut own = self.image.topics().by_name(name).map(|it| {
                    self.image
                        .topic_overrides(it.id())
                        .cloned()
                        .unwrap_or_default()
                });
                if let Some(own) = own.as_mut().filter(|_| {
                    plan.kept.contains_key(name) && tombstone_retention(settings).is_some()
                }) {
                    // A compacted topic cannot be tiered.
                    own.retain(|key, _| !is_about_tiering(key));
                }
                let target = Target {
                    image: self.image,
                    defaults: &self.defaults,
                    own,
                    changed: plan
                        .since
                        .changed_settings
                        .get(name)
                        .map_or(&[], Vec::as_slice),
                    is_standby: self.image.mirrors().is_standby(self.mirror),
                };
                let choice = target.choose(settings);
                for note in choice.notes {
                    left_out.entry(note).or_default().push(name);
                }
                Vec::from_iter(choice.overrides)
            });
            match settings.and_then(|settings| self.change(name, settings, plan)) {
                Ok(change) => changes.extend(change),
                Err(reason) => problems.entry(reason).or_default().push(name),
            }
        }
        status.problems.extend(
            problems
                .iter()
                .map(|(reason, names)| format!("topic {}: {reason}", names.join(", "))),
        );
        status.notes.extend(
            left_out
                .iter()
                .map(|(note, names)| format!("topic {}: {note}", listed(names))),
        );
        changes
    }

    fn change(
        &self,
        name: &str,
        settings: Vec<(String, String)>,
        plan: &Plan,
    ) -> Result<Option<SourceTopic>, String> {
        let found = self
            .source
            .topics
            .get(name)
            .filter(|it| !it.partitions.is_empty());
        let found = found.ok_or("the source does not list its partitions yet")?;
        if found.id.is_nil() {
            return Err(
                "the source gives it no id, so the mirror could not tell it from a new topic of \
                 the same name: set inter.broker.protocol.version to 2.8 or later there"
                    .to_owned(),
            );
        }
        let mut topic = SourceTopic {
            name: name.to_owned(),
            partition_count: i32::try_from(found.partitions.len()).unwrap_or(i32::MAX),
            leader_epoch: found
                .partitions
                .values()
                .map(|it| it.leader_epoch)
                .max()
                .unwrap_or(0),
            settings,
            first_state: plan.states.get(name).cloned(),
        };
        let Some(local) = self
            .image
            .topics()
            .by_name(name)
            .filter(|_| !plan.kept.contains_key(name))
        else {
            topic.first_state = Some(MirroredTopic {
                mirror: self.mirror.to_owned(),
                source_id: *found.id.as_bytes(),
                phase: Phase::Following,
                complete_at: self.now.as_millis(),
                stops: Vec::new(),
                reversal: None,
            });
            return Ok(Some(topic));
        };
        match self.image.mirrors().topic(local.id()) {
            _ if topic.first_state.is_some() => Ok(Some(topic)),
            Some(state) if state.mirror == self.mirror => {
                let old = self
                    .image
                    .topic_overrides(local.id())
                    .cloned()
                    .unwrap_or_default();
                let is_current = state.phase == Phase::Following && is_same_topic(state, found);
                if is_current && found.partitions.len() < local.partition_count() {
                    return Err(format!(
                        "the source has fewer partitions than this copy: {}",
                        ways_out(self.image.mirrors().is_standby(self.mirror))
                    ));
                }
                let is_standby = self.image.mirrors().is_standby(self.mirror);
                let differs = found.partitions.len() > local.partition_count()
                    || topic.is_near_epochs_of(local)
                    || topic.settings_over(&old, is_standby) != old;
                Ok((is_current && differs).then_some(topic))
            }
            Some(state) if state.is_read_only() => Err(format!(
                "the mirror {} already copies a topic of that name: leave it out with --exclude",
                state.mirror
            )),
            _ => Err(
                "a local topic of that name already exists: delete it if nobody needs its records, or leave it out with \
                 --exclude; if the source is a promoted mirror of it, create the mirror with \
                 --reverse"
                    .to_owned(),
            ),
        }
    }
}
