//! Carries out sweeps, and keeps what the latest one has found.
//!
//! The findings are not stored. A broker that takes charge finds them again with a dry run, before it makes a backup.

use std::sync::Arc;

use ottla_client::remote::SweepReport;
use ottla_remote::name::Directory;
use ottla_remote::sweep::{Swept, sweep};
use ottla_remote::{Error, Result};
use ottla_storage::time::WallMillis;

use super::Agent;
use super::problems::Subject;
use super::scheduler::Work;
use crate::clock;
use crate::config::agreement;
use crate::metadata::MetadataImage;
use crate::metadata::remote::RemoteChange;
use crate::replica::ReplicaKey;

const NAMED_MAX: usize = 20;

/// What the latest sweep or dry run has found missing.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<String>,
    pub(super) partitions: Vec<ReplicaKey>,
    /// The partitions whose copies are incomplete. The next backup does not build on them.
    pub(super) broken: Vec<([u8; 16], i32)>,
}

/// Whether this broker is in charge, and does not know yet whether the store lacks objects.
pub(super) fn is_check_due(agent: &Agent) -> bool {
    agent.scheduler.findings.borrow().is_none()
        && agent.is_in_charge()
        && agent.image().remote().is_in_use()
}

/// Makes the findings if they are due, and returns whether they are known now.
pub(super) async fn check(agent: &Agent) -> bool {
    if !agent.image().remote().is_in_use() {
        agent.scheduler.findings.replace(Some(Findings::default()));
    } else if is_check_due(agent) {
        let checked = Box::pin(run(agent, Work::DryRun)).await;
        let introduction = || "the store cannot be checked for missing objects: ".to_owned();
        agent.problems.note(Subject::Sweep, introduction, &checked);
        agent.publish();
    }
    !is_check_due(agent)
}

pub(super) async fn run(agent: &Agent, work: Work) -> Result<SweepReport> {
    let (connection, dry_run) = (agent.connection()?, work == Work::DryRun);
    agent.confirm(&connection).await?;
    if !dry_run {
        let witnesses = connection.cloud.witnesses().await?;
        let store_of =
            |image: Arc<MetadataImage>| image.remote().store().cloned().unwrap_or_default();
        connection
            .cloud
            .check_witnesses(
                &witnesses,
                &store_of(agent.current_image(&connection).await?),
            )
            .await?;
        let (now, config) = (clock::wall(), &agent.broker.config.remote.backup);
        let retained_from = retained_from(agent).as_millis().max(0);
        let newest = agent
            .image()
            .remote()
            .backups()
            .last()
            .map_or(0, |it| it.object.number);
        agent
            .record(RemoteChange::BeginSweep {
                now_ms: now.as_millis(),
                backups_from_ms: if config.is_enabled {
                    retained_from.min(newest)
                } else {
                    retained_from
                },
                is_thorough: work != Work::PeriodicSweep,
                ends_hold: work == Work::Sweep { ends_hold: true },
            })
            .await?;
        connection
            .cloud
            .replace_witnesses(witnesses, &store_of(agent.image()))
            .await?;
    }
    let (image, mut swept) = loop {
        let image = agent.image();
        let swept = sweep(&connection.bucket, &image, dry_run).await?;
        let gone: Vec<_> = swept
            .unreadable
            .iter()
            .filter(|(_, error)| matches!(error, Error::Missing(_)))
            .map(|(moment, _)| *moment)
            .collect();
        if gone.is_empty() || !matches!(work, Work::Sweep { .. }) {
            break (image, swept);
        }
        for id in gone {
            agent.record(RemoteChange::DropBackup(id)).await?;
            tracing::warn!(id, "gave up a backup whose object is gone");
        }
    };
    if dry_run {
        // After a recovery, a partition's record may name a manifest that was replaced, until its leader has searched the store.
        let is_current = |it: &Directory| !matches!(*it, Directory::Tier(topic, index) if image.may_have_forgotten_uploads(topic, index));
        swept.missing.retain(|it, _| is_current(it));
        swept.skipped.retain(|it, _| is_current(it));
        // A failed request says nothing about the objects, so the first check must be repeated.
        let failed = swept
            .skipped
            .values()
            .find(|it| matches!(it, Error::Store(_)));
        if let Some(error) = failed.filter(|_| is_check_due(agent)) {
            return Err(error.clone());
        }
    }
    let report = report(agent, &swept, dry_run);
    remember(agent, &swept, &report);
    if !dry_run {
        connection
            .cloud
            .remove_unfinished(image.remote().store().map_or(0, |it| it.fence))
            .await;
        tracing::info!(
            objects = swept.deleted.objects,
            bytes = swept.deleted.bytes,
            "swept the object store"
        );
        agent.scheduler.last_sweep.replace(Some(report.clone()));
        connection.cloud.remove_probes().await?;
    }
    Ok(report)
}

/// The moment before which backups have expired. Time that the clock has jumped over does not count.
fn retained_from(agent: &Agent) -> WallMillis {
    let (broker, image, now) = (&agent.broker, agent.image(), clock::expiry());
    let retention = agreement::duration(
        &broker.config_layers(&image, None),
        &image,
        "backup.retention.ms",
    );
    broker.clock_jumps.borrow().rewind(now, retention)
}

fn remember(agent: &Agent, swept: &Swept, report: &SweepReport) {
    let mut findings = Findings {
        problems: report.problems.clone(),
        ..Findings::default()
    };
    for problem in &findings.problems {
        tracing::error!(problem, "the sweep has found a problem in the object store");
    }
    for directory in swept.missing.keys().chain(swept.skipped.keys()) {
        if let Directory::Tier(topic, partition) | Directory::Copies(topic, partition) = *directory
        {
            findings.partitions.push(ReplicaKey { topic, partition });
        }
        if let Directory::Copies(topic, partition) = directory {
            findings.broken.push((topic.to_bytes(), partition.get()));
        }
    }
    agent.scheduler.findings.replace(Some(findings));
}

fn report(agent: &Agent, swept: &Swept, dry_run: bool) -> SweepReport {
    let owner = |directory: &Directory| match *directory {
        Directory::Backups => "the backups".to_owned(),
        Directory::Tier(topic, partition) => format!(
            "the tiered records of {}",
            agent.name_of(ReplicaKey { topic, partition })
        ),
        Directory::Copies(topic, partition) => format!(
            "the backups of {}",
            agent.name_of(ReplicaKey { topic, partition })
        ),
    };
    let missing = swept.missing.iter().map(|(directory, count)| {
        format!(
            "{} lack {count} of their objects in {directory}: see \"Lost objects\" in docs/backup.md",
            owner(directory)
        )
    });
    let skipped = swept
        .skipped
        .iter()
        .map(|(directory, error)| format!("{} were not swept: {error}", owner(directory)));
    let unreadable = swept.unreadable.iter().map(|(id, error)| format!("nothing was deleted, because backup {id} cannot be read: {error}; once that object is gone, `ottla remote sweep` gives the backup up"));
    let image = agent.image();
    SweepReport {
        finished_at_ms: clock::wall().as_millis(),
        dry_run,
        kept_objects: swept.kept.objects,
        kept_bytes: swept.kept.bytes,
        deleted_objects: swept.deleted.objects,
        deleted_bytes: swept.deleted.bytes,
        abandoned_topics: swept
            .abandoned
            .iter()
            .map(|id| {
                image
                    .existing_or_kept(*id)
                    .map_or_else(|| id.to_string(), |it| it.name().to_string())
            })
            .collect(),
        missing_objects: swept.missing.values().sum::<usize>() as u64,
        problems: unreadable
            .chain(missing)
            .chain(skipped)
            .take(NAMED_MAX)
            .collect(),
    }
}
