//! Chooses the backup from which a topic comes back, and creates the topic with the settings that it had.

use std::collections::BTreeSet;

use ottla_client::remote::Receipt;
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::{Result, catalog};
use ottla_storage::time::WallMillis;

use crate::clock;
use crate::config::{TopicConfig, agreement, topic_keys};
use crate::metadata::record::{Record, Resource};
use crate::metadata::remote::{BACKUP_EXCLUDE, RemoteChange, TopicRestore};
use crate::metadata::{Overrides, is_internal};
use crate::tiering::{Agent, local};

/// A topic in a backup.
#[derive(Default)]
struct Source<'a> {
    id: [u8; 16],
    logs: Vec<&'a LogBackup>,
    replication_factor: usize,
    settings: Overrides,
}

/// Begins to restore `topic` under `name`. If that is under way already, the caller only has to wait for it.
pub(in crate::tiering) async fn begin(
    agent: &Agent,
    topic: &str,
    name: String,
    wanted: Option<i64>,
    keeps_records: bool,
) -> Result<Receipt> {
    let (connection, image) = (agent.connection()?, agent.image());
    let running = image
        .restoring_topics()
        .find(|(it, _)| **it.name() == *name)
        .map(|(_, it)| (it.complete_at, it.source_id));
    let exists = || {
        local(format!(
            "the topic {name} exists, and a restore never overwrites a topic: choose another name \
             with --as. If you were restoring it, that restore has finished"
        ))
    };
    if is_internal(topic) {
        return Err(local(
            "an internal topic comes back only with `ottla cluster restore`",
        ));
    } else if running.is_none() && image.topics().by_name(&name).is_some() {
        return Err(exists());
    }
    agent.confirm_without_upload(&connection).await?;
    let wanted = wanted.or_else(|| Some(running?.0));
    for entry in catalog::entries(&connection.bucket, &image)
        .await?
        .iter()
        .rev()
        .filter(|it| wanted.is_none_or(|id| id == it.id))
    {
        let unusable = |reason: &dyn std::fmt::Display| {
            local(format!(
                "backup {} cannot be used: {reason}. Choose another one with --backup",
                entry.id
            ))
        };
        let (backup, _) = entry
            .read(&connection.bucket)
            .await
            .map_err(|error| unusable(&error))?;
        let Some(mut source) = find(&backup, topic)? else {
            continue;
        };
        let mut receipt = Receipt {
            backup: Some(entry.id),
            warnings: Vec::new(),
        };
        if let Some(running) = running {
            return (running == (entry.id, source.id))
                .then_some(receipt)
                .ok_or_else(exists);
        }
        let damaged: BTreeSet<_> = agent.losses.nonces();
        for (directory, log) in source.logs.iter().flat_map(|it| it.logs()) {
            if let Some((lost, _)) = connection
                .bucket
                .losses(directory, &log, &damaged)
                .await?
                .first()
            {
                return Err(unusable(&format_args!(
                    "the object {lost} is missing or damaged"
                )));
            }
        }
        receipt.warnings = source.adapt(agent, &backup, keeps_records)?;
        let restore = TopicRestore {
            backup_ms: entry.id,
            source_id: source.id,
            name,
            partition_count: source.logs.len().try_into().map_err(local)?,
            replication_factor: source.replication_factor.try_into().map_err(local)?,
            leader_epoch: source
                .logs
                .iter()
                .map(|it| it.leader_epoch)
                .max()
                .unwrap_or(0),
            settings: Vec::from_iter(source.settings),
        };
        return agent
            .record(RemoteChange::BeginRestore(Box::new(restore)))
            .await
            .map(|()| receipt);
    }
    let which = wanted.map_or_else(String::new, |id| format!(" with the id {id}"));
    Err(local(format!(
        "no backup{which} has the records of all partitions of {topic}: see `ottla backup list`"
    )))
}

/// The topic with this name, if the backup has the records of all of its partitions.
fn find<'a>(backup: &'a Backup, wanted: &str) -> Result<Option<Source<'a>>> {
    let (mut source, mut count) = (Source::default(), 0);
    for record in backup.facts()? {
        match record {
            Record::Topic { id, name } if name == wanted => source.id = id,
            Record::Partition { topic, state, .. } if topic == source.id => {
                count += 1;
                source.replication_factor = source
                    .replication_factor
                    .max(state.replicas.len().saturating_sub(state.removing.len()));
            }
            // These lists name the old replicas.
            Record::Config { key, .. } if key.ends_with(".replication.throttled.replicas") => {}
            Record::Config {
                resource,
                key,
                value: Some(value),
            } if resource == Resource::Topic(source.id) => drop(source.settings.insert(key, value)),
            _ => {}
        }
    }
    source.logs = backup
        .logs
        .iter()
        .filter(|it| it.topic == source.id)
        .collect();
    Ok(Some(source).filter(|it| {
        count > 0
            && it.logs.len() == count
            && it
                .settings
                .get(BACKUP_EXCLUDE)
                .is_none_or(|it| it != "true")
    }))
}

impl Source<'_> {
    /// Fits the topic into today's cluster, and returns the warnings for the operator.
    fn adapt(
        &mut self,
        agent: &Agent,
        backup: &Backup,
        keeps_records: bool,
    ) -> Result<Vec<String>> {
        let (image, mut warnings) = (agent.image(), Vec::new());
        let (then, now) = (
            backup.defaults()?,
            agreement::defaults(&agent.broker.config_layers(&image, None), &image),
        );
        for key in topic_keys::TOPIC_KEYS {
            if let Some((name, old)) = key
                .synonyms
                .first()
                .and_then(|it| then.get_key_value(it.broker))
                && now
                    .get(name)
                    .is_some_and(|new| agreement::keeps_more(name, old, new))
                && !self.settings.contains_key(key.key.name)
            {
                self.settings.insert(key.key.name.to_owned(), old.clone());
                warnings.push(format!(
                    "the topic gets {}={old}, which was the default at the time of the backup",
                    key.key.name
                ));
            }
        }
        if keeps_records
            && let Some(old) = self
                .settings
                .insert("retention.ms".to_owned(), "-1".to_owned())
                .filter(|it| it != "-1")
        {
            warnings.push(format!("--keep-records replaces retention.ms={old}"));
        }
        let config =
            TopicConfig::resolve(&agent.broker.config_layers(&image, Some(&self.settings)));
        let oldest = self
            .logs
            .iter()
            .flat_map(|it| it.logs())
            .filter(|(_, it)| it.manifest.is_some())
            .map(|(_, it)| it.oldest.newest_ms)
            .min();
        if config.cleanup.delete
            && oldest.zip(config.retention).is_some_and(|(at, age)| {
                WallMillis::from_millis(at).saturating_add(age) < clock::wall()
            })
        {
            warnings.push(
                "some records are older than the topic's retention.ms, and will be deleted again: \
                 restore with --keep-records to prevent that"
                    .to_owned(),
            );
        }
        let brokers = image.brokers().iter().filter(|it| it.is_active()).count();
        if self.replication_factor > brokers {
            self.replication_factor = brokers;
            warnings.push(format!(
                "the replication factor is reduced to {brokers}, the number of live brokers: raise \
                 it later with `ottla reassign`"
            ));
        }
        if !backup.lacks.is_empty() {
            warnings.push(format!(
                "backup {} is partial, so a transaction that was ending at its moment may be \
                 incomplete",
                backup.moment_ms
            ));
        }
        Ok(warnings)
    }
}
