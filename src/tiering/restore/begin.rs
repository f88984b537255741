//! Runs `ottla backup restore` up to the point where the leaders start to copy the records.

use ottla_client::remote::Receipt;
use ottla_config::keys::topic_keys;
use ottla_config::{TopicConfig, agreement};
use ottla_metadata::feature::Feature;
use ottla_metadata::is_internal;
use ottla_metadata::remote::{RemoteChange, TopicRestore};
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::damage::Inspection;
use ottla_remote::{Error, Result};
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;
use ottla_telemetry::listing::{listed, sentences};

use super::bring;
use super::choice::{self, Content, Verdict};
use super::places::{self, Listed};
use super::positions::Groups;
use super::readers::Replays;
use super::source::{Detail, Source};
use crate::{Agent, damage, local_error};

/// Starts restoring `topic` under `name`. If the same restore is already running, the caller only
/// has to wait for it.
pub(crate) async fn begin(
    agent: &Agent,
    topic: &str,
    name: String,
    wanted: Option<i64>,
    keeps_records: bool,
    is_dry_run: bool,
) -> Result<Receipt> {
    let connection = agent.connection()?;
    let image = agent.image();
    let running = image
        .restoring_topics()
        .find(|(it, _)| **it.name() == *name)
        .map(|(_, it)| (it.complete_at, it.source_id));
    let exists = || {
        local_error(format!(
            "the topic {name} exists, and a restore never overwrites a topic: choose another name \
             with --as. If you were restoring it, that restore has finished"
        ))
    };
    if is_internal(topic) {
        return Err(local_error(
            "an internal topic comes back only with `ottla cluster restore`",
        ));
    } else if running.is_none() && image.topics().by_name(&name).is_some() {
        return Err(exists());
    }
    agent.confirm_without_upload(&connection).await?;
    let mut warnings = Vec::new();
    let wanted = wanted.or_else(|| Some(running?.0));
    let chosen = choose(agent, topic, wanted, &mut warnings).await?;
    let id = chosen.entry.id;
    let backup = chosen.read().await.map_err(|error| unusable(id, &error))?;
    let mut source = Source::named(&backup, topic)?.ok_or(Error::Outdated)?;
    if running.is_some_and(|it| it != (id, source.id.to_bytes())) {
        return Err(exists());
    }
    if running.is_none() {
        warnings.extend(check(agent, &chosen, &backup, &source).await?);
        warnings.extend(source.adapt(agent, &backup, keeps_records)?);
    }
    let offsets = Source::of_groups(&backup)?;
    let found = Replays::default()
        .read(agent, &chosen.place, &source, offsets.as_ref())
        .await?;
    let mut line = chosen.line();
    source.describe(Detail::FULL, &mut line);
    source.describe_groups(&found.groups, Detail::FULL, &mut line);
    line.restorable = Some(true);
    line.damage.clone_from(&found.gaps);
    warnings.extend(found.gaps);
    if is_dry_run {
        return Ok(Receipt {
            backup: Some(id),
            warnings,
            contents: vec![line],
            restored_groups: Vec::new(),
        });
    }

    let _guard = agent.restores.positions_lock.lock().await;
    if running.is_none() {
        let restore = source.into_restore(id, name.clone())?;
        agent
            .record(RemoteChange::BeginRestore(Box::new(restore)))
            .await?;
    }
    let outcome = bring_groups(agent, &name, &found.groups).await;
    warnings.extend(outcome.warnings);
    Ok(Receipt {
        backup: Some(id),
        warnings,
        contents: vec![line],
        restored_groups: outcome.brought,
    })
}

fn unusable(id: i64, reason: &dyn std::fmt::Display) -> Error {
    local_error(format!(
        "backup {id} cannot be used: {reason}. Choose another one with --backup"
    ))
}

async fn choose(
    agent: &Agent,
    topic: &str,
    wanted: Option<i64>,
    warnings: &mut Vec<String>,
) -> Result<Listed> {
    let mut backups = places::backups(agent, wanted, warnings).await?;
    let mut contents = Vec::new();
    let mut remarks = Vec::new();
    for backup in &backups {
        let (content, remark) = inspect(backup, topic).await?;
        contents.push(content);
        remarks.push(match backup.place.earlier_url() {
            Some(url) => format!("{remark} (in the prefix {url})"),
            None => remark,
        });
    }
    let ids = |positions: &[usize]| listed(positions.iter().map(|it| backups[*it].entry.id));
    let is_trusted = |it: &&Listed| wanted.is_some() || it.place.earlier_url().is_none();
    let trusted = backups.iter().take_while(is_trusted).count();
    match choice::choose(&contents, trusted) {
        Verdict::Take {
            chosen,
            passed_over,
            unread,
        } => {
            if !passed_over.is_empty() {
                warnings.push(format!(
                    "these newer backups lack records of {topic}, and were passed over: {}",
                    ids(&passed_over)
                ));
            }
            if !unread.is_empty() {
                warnings.push(format!(
                    "these older backups cannot be read, and may hold another topic named {topic}: {}",
                    ids(&unread)
                ));
            }
            Ok(backups.swap_remove(chosen))
        }
        Verdict::SeveralTopics(best) => {
            let choice =
                |it: &usize| format!("--backup {} has {}", backups[*it].entry.id, remarks[*it]);
            Err(local_error(format!(
                "the backups hold {} different topics named {topic}, so you must choose one: {}. \
                 `ottla backup list {topic}` shows all their backups",
                best.len(),
                sentences(&best.iter().map(choice).collect::<Vec<_>>())
            )))
        }
        Verdict::Unproven(found) => Err(local_error(format!(
            "no backup in this cluster's own prefix has all records of {topic}. These backups in other \
             prefixes have them, but may belong to another cluster with the same id: {}. Check their \
             prefix with `ottla backup list {topic}`, and choose one with --backup",
            ids(&found)
        ))),
        Verdict::Unreadable(position) => {
            Err(unusable(backups[position].entry.id, &remarks[position]))
        }
        Verdict::NoBackup => {
            let which = wanted.map_or_else(String::new, |id| format!(" with the id {id}"));
            warnings.push(format!(
                "no backup{which} has the records of all partitions of {topic}: see `ottla backup list {topic}`"
            ));
            if places::has_history(&agent.image()) {
                warnings.push(
                    "if this cluster was restored from another store, set restore.source.url on \
                     the brokers to reach the backups there"
                        .to_owned(),
                );
            }
            Err(local_error(warnings.join("; ")))
        }
    }
}

/// Determines what the backup has under the name `topic`. Also returns a description for messages.
async fn inspect(backup: &Listed, topic: &str) -> Result<(Content, String)> {
    let source = match backup.read().await.and_then(|it| Source::named(&it, topic)) {
        Ok(Some(source)) => source,
        Ok(None) => return Ok((Content::Absent, String::new())),
        Err(error @ Error::Store(_)) if backup.place.earlier_url().is_none() => return Err(error),
        Err(error) => return Ok((Content::Unreadable, error.to_string())),
    };
    let id = source.id;
    Ok(match source.lack() {
        Some(lack) => (
            Content::Incomplete(id),
            format!("the topic id {id}, but {lack}"),
        ),
        None => (
            Content::Whole(id),
            format!("the topic id {id} with {} offsets", source.offset_count()),
        ),
    })
}

/// Fails if the topic cannot be restored from this backup. Returns a warning if only other parts of
/// the backup are damaged.
async fn check(
    agent: &Agent,
    chosen: &Listed,
    backup: &Backup,
    source: &Source,
) -> Result<Option<String>> {
    let id = chosen.entry.id;
    let is_own = chosen.place.earlier_url().is_none();
    if !is_own && !agent.image().supports(Feature::Standby) {
        return Err(local_error(format!(
            "backup {id} is in an earlier prefix, from which only feature level {} can restore: run `ottla cluster upgrade`",
            Feature::Standby.level()
        )));
    }
    let damaged = agent.losses.nonces();
    let inspection = Inspection::new(chosen.place.bucket(), &damaged);
    if let Some(lost) = inspection.first_loss(backup, &|it| source.owns(it)).await? {
        if is_own {
            damage::announce(agent, id);
        }
        return Err(unusable(id, &damage::lost(&lost)));
    }
    Ok(damage::known(agent, id).map(|reason| {
        format!("backup {id} has all records of this topic, but is damaged elsewhere: {reason}")
    }))
}

/// Restores the groups' positions. The topic already exists, so a failure is only a warning.
async fn bring_groups(agent: &Agent, name: &str, groups: &Groups) -> bring::Outcome {
    let image = agent.image();
    let names = listed(groups.keys());
    let warning = match image.topics().by_name(name) {
        None => return bring::Outcome::default(),
        Some(topic) if image.supports(Feature::Standby) => {
            match bring::bring(agent, topic.id(), groups).await {
                Ok(outcome) => return outcome,
                Err(error) => format!(
                    "the restore cannot go on yet, and the cluster keeps trying: {error}. Repeat \
                     the command to see which groups have got their positions"
                ),
            }
        }
        Some(_) if groups.is_empty() => return bring::Outcome::default(),
        Some(_) => format!(
            "these groups do not get their positions, because that needs feature level {}: {names}. \
             Set them with `ottla group reset-offsets`",
            Feature::Standby.level()
        ),
    };
    bring::Outcome {
        brought: Vec::new(),
        warnings: vec![warning],
    }
}

impl Source {
    fn into_restore(self, backup_ms: i64, name: String) -> Result<TopicRestore> {
        let leader_epoch = self.logs.values().map(|it| it.leader_epoch).max();
        Ok(TopicRestore {
            backup_ms,
            source_id: self.id.to_bytes(),
            name,
            partition_count: self.partition_count.try_into().map_err(local_error)?,
            replication_factor: self.replication_factor.try_into().map_err(local_error)?,
            leader_epoch: leader_epoch
                .ok_or_else(|| unusable(backup_ms, &"the topic has no partitions"))?,
            settings: Vec::from_iter(self.settings),
        })
    }

    /// Adapts the topic's settings and replication factor to the current cluster, and returns the
    /// warnings for the operator.
    fn adapt(
        &mut self,
        agent: &Agent,
        backup: &Backup,
        keeps_records: bool,
    ) -> Result<Vec<String>> {
        let image = agent.image();
        let mut warnings = Vec::new();
        let then = backup.defaults()?;
        let now = agreement::defaults(&agent.broker.config_layers(&image, None), &image);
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
            .values()
            .flat_map(LogBackup::logs)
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
        if let Some(target) = ottla_metadata::schedules::target_in(&self.settings) {
            warnings.push(format!(
                "the schedule starts paused; `ottla schedule resume` delivers to {target} all that has become due since the \
                 backup, even if it was delivered or cancelled after the backup"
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
