//! Runs sweeps, and keeps the findings of the latest one.
//!
//! The findings are not stored. A broker that takes charge recomputes them with a dry run, before
//! it makes a backup.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::remote::{BackupInfo, DeletedOffsets, StoredBackup, SweepReport};
use ottla_config::keys::broker_keys;
use ottla_config::{BackupConfig, agreement};
use ottla_metadata::remote::{RemoteChange, RemoteStore};
use ottla_platform::collect::CollectTree as _;
use ottla_remote::catalog::{self, Expiry, Retention};
use ottla_remote::name::Directory;
use ottla_remote::sweep::{Order, Swept, sweep};
use ottla_remote::{Error, Result, stamp};
use ottla_replica::ReplicaKey;
use ottla_telemetry::clock;

use super::connection::{Connection, ignore_store_failure};
use super::judge::losses::unexamined;
use super::judge::sweep::{Kind, Verdict};
use super::losses::{self, key_of};
use super::problems::Subject;
use super::steps::{Step, parsed};
use super::{Agent, damage, status};

const NAMED_MAX: usize = 20;
const RANGES_MAX: usize = 1000;
const RETENTION: &str = broker_keys::BACKUP_RETENTION_MS.name;

/// What the latest sweep or dry run has found.
#[derive(Default)]
pub(super) struct Findings {
    pub(super) problems: Vec<String>,
    pub(super) partitions: Vec<ReplicaKey>,
    /// The partitions whose latest copies are incomplete. The next backup does not build on them.
    pub(super) broken: Vec<([u8; 16], i32)>,
    /// The backups that the metadata do not record.
    pub(super) unrecorded: Vec<StoredBackup>,
    /// The backups that need a lost object, each with the first reason.
    pub(super) damaged: BTreeMap<i64, String>,
    /// Whether a directory could not be read, so that any other backup may be damaged too.
    pub(super) is_incomplete: bool,
    pub(super) pins: BTreeSet<i64>,
    /// The newest backup, if it is partial.
    pub(super) partial: Option<BackupInfo>,
}

/// Whether this broker is in charge, and does not know yet whether the store lacks objects.
pub(super) fn is_check_due(agent: &Agent) -> bool {
    agent.scheduler.findings.borrow().is_none()
        && agent.is_in_charge()
        && (agent.image().remote().is_in_use() || agent.connection().is_ok())
}

/// Computes the findings if they are due, and returns whether they are known now.
pub(super) async fn check(agent: &Agent) -> bool {
    if is_check_due(agent) {
        let checked = recompute_findings(agent).await;
        let introduction = || "the store cannot be checked for missing objects: ".to_owned();
        agent.problems.note(Subject::Sweep, introduction, &checked);
        agent.publish();
    }
    !is_check_due(agent)
}

/// Recomputes the findings with a dry run, which deletes nothing.
pub(super) async fn recompute_findings(agent: &Agent) -> Result<Swept> {
    let _guard = agent.scheduler.work_lock.lock().await;
    let connection = agent.connection()?;
    agent.confirm_without_upload(&connection).await?;
    Box::pin(pass(agent, &connection, Kind::DryRun, BTreeSet::new())).await
}

fn store_of(agent: &Agent) -> RemoteStore {
    agent.image().remote().store().cloned().unwrap_or_default()
}

/// Runs a sweep. If the brokers disagree on the retention or the time, a periodic sweep fails with
/// [`Error::Outdated`], because the cause is reported as a separate problem.
pub(super) async fn run(agent: &Agent, kind: Kind) -> Result<SweepReport> {
    let _guard = agent.scheduler.work_lock.lock().await;
    let connection = agent.connection()?;
    let cloud = &connection.cloud;
    let bucket = &connection.bucket;
    agent.confirm_without_upload(&connection).await?;
    let agreed = agreed(agent).await;
    let mut delays =
        Vec::from_iter(agreed.as_ref().err().map(|doubt| {
            format!("no backup expires and the scheduled sweeps wait, because {doubt}")
        }));
    let verdict = kind.judge(agreed.is_err());
    if verdict == Verdict::Wait {
        agent.scheduler.delays.replace(delays);
        return Err(Error::Outdated);
    }
    if let Verdict::Delete {
        is_thorough,
        ends_hold,
    } = verdict
    {
        let witnesses = cloud.witnesses().await?;
        agent.current_image(&connection).await?;
        cloud.check_witnesses(&witnesses, &store_of(agent)).await?;
        stamp::before_sweep(bucket, agent).await?;
        agent
            .record(RemoteChange::BeginSweep {
                now_ms: clock::wall().as_millis(),
                backups_from_ms: 0,
                is_thorough,
                ends_hold,
            })
            .await?;
        cloud.replace_witnesses(witnesses, &store_of(agent)).await?;
    }
    let expiry = match agreed {
        Ok(retention) => Expiry::of(bucket, &agent.image(), &retention).await?,
        Err(_) => Expiry::default(),
    };
    if kind != Kind::DryRun {
        expiry.record(agent).await?;
    }
    let swept = Box::pin(pass(agent, &connection, kind, expiry.expired)).await?;
    delays.extend(swept.refusal.iter().map(|first| {
        format!(
            "{} unneeded objects stay until the store lets them go; {first}",
            swept.refused.objects
        )
    }));
    delays.extend(
        expiry
            .spared
            .iter()
            .map(|(id, reason)| format!("backup {id} stays beyond {RETENTION}, because {reason}")),
    );
    let future = swept
        .backups
        .iter()
        .filter(|it| it.id > clock::wall().saturating_add(clock::TOLERANCE).as_millis());
    delays.extend(future.map(|it| {
        format!(
            "backup {} expires late, because it is dated in the future",
            it.id
        )
    }));
    delays.truncate(NAMED_MAX);
    let mut report = report(agent, &swept, kind == Kind::DryRun, delays.clone());
    // This is not listed as a problem, because the broker cannot see whether a lifecycle rule has
    // already fixed it.
    if cloud.is_versioned() && swept.deleted.objects > 0 {
        let note = "the bucket is versioned, so it keeps deleted objects until a lifecycle rule expires noncurrent versions";
        report.delays.push(note.to_owned());
    }
    if kind != Kind::DryRun {
        cloud.remove_unfinished(store_of(agent).fence).await;
        tracing::info!(
            objects = swept.deleted.objects,
            bytes = swept.deleted.bytes,
            backups = ?swept.deleted_backups,
            refused = swept.refusal,
            "swept the object store"
        );
        agent.scheduler.delays.replace(delays);
        agent.scheduler.last_sweep.replace(Some(report.clone()));
        let generation = store_of(agent).generation;
        let newest_kept = swept.backups.last().map(|it| it.id);
        let last_partial = &agent.scheduler.last_partial;
        last_partial.update(|it| it?.after_sweep(generation, newest_kept));
        cloud.remove_probes().await?;
    }
    Ok(report)
}

/// Goes through the store's objects once, and notes the findings.
async fn pass(
    agent: &Agent,
    connection: &Connection,
    kind: Kind,
    expired: BTreeSet<i64>,
) -> Result<Swept> {
    if is_check_due(agent) {
        losses::gather(agent).await;
    }
    let order = Order {
        is_dry_run: kind == Kind::DryRun,
        expired,
        damaged: agent.losses.nonces(),
    };
    let (image, mut swept) = loop {
        let image = agent.image();
        let swept = sweep(&connection.bucket, &image, &order).await?;
        let gone = kind.gives_up(&swept.unreadable);
        if gone.is_empty() {
            break (image, swept);
        }
        for id in gone {
            agent.record(RemoteChange::DropBackup(id)).await?;
            tracing::warn!(
                id,
                "removed a backup from the list, because its object is missing from the store"
            );
        }
    };
    if order.is_dry_run {
        // After a recovery, a partition's record may name a manifest that was replaced, until its
        // leader has searched the store.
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
        // Metadata that are behind the store also make objects look lost, so check for that first.
        if !(swept.missing.is_empty() && swept.skipped.is_empty()) {
            ignore_store_failure(agent.check_identity(connection).await)?;
        }
    }
    losses::announce(agent, &connection.bucket, &swept, &order.damaged).await?;
    let findings = findings(agent, connection, &swept).await?;
    for problem in &findings.problems {
        tracing::error!(problem, "the sweep has found a problem in the object store");
    }
    agent.scheduler.findings.replace(Some(findings));
    Ok(swept)
}

/// This broker's view of the expiry of backups. Time that the clock has skipped in a jump does not
/// count towards a backup's age.
pub(super) fn retention(agent: &Agent) -> Retention {
    let broker = &agent.broker;
    let image = agent.image();
    let now = clock::expiry();
    let own = &broker.config.remote.backup;
    let longest = agreement::duration(&broker.config_layers(&image, None), &image, RETENTION);
    Retention {
        now_ms: clock::agree(now, clock::wall()).then(|| now.as_millis()),
        setting_ms: BackupConfig::retention(&broker.config.values).map(status::millis),
        from_ms: broker.clock_jumps.borrow().rewind(now, longest).as_millis(),
        keeps_newest: own.is_enabled
            || agreement::values(&image, broker_keys::BACKUP_ENABLE.name)
                .any(|(_, it)| it == "true"),
    }
}

/// B3: the retention on which all live brokers agree, or else the reason why they do not.
async fn agreed(agent: &Agent) -> Result<Retention, String> {
    let is_retention = |name: &str| name == RETENTION || name.starts_with("log.retention.");
    if let Some(difference) =
        agreement::differences(&agent.image()).find(|it| is_retention(it.name))
    {
        return Err(format!("the brokers differ in {}", difference.name));
    }
    let ids = agent.live_brokers();
    let mut all = Vec::new();
    for (id, answer) in ids
        .iter()
        .zip(agent.send_step(&ids, &Step::Retention).await)
    {
        all.push(
            answer
                .and_then(|it| parsed(&it))
                .map_err(|_| format!("broker {id} does not answer or runs an older release"))?,
        );
    }
    Ok(Retention::agreed(&all)?)
}

async fn findings(
    agent: &Agent,
    Connection { bucket, .. }: &Connection,
    swept: &Swept,
) -> Result<Findings> {
    let affected: BTreeSet<_> = swept
        .missing
        .keys()
        .chain(swept.skipped.keys())
        .copied()
        .collect_tree();
    let unexamined = unexamined(swept);
    let was_broken = |key| {
        let earlier = agent.scheduler.findings.borrow();
        earlier.as_ref().is_some_and(|it| it.broken.contains(&key))
    };
    let unrecorded = swept.backups.iter().filter(|it| it.recorded.is_none());
    let mut findings = Findings {
        problems: problems(agent, swept),
        partitions: affected.iter().filter_map(|it| key_of(*it)).collect(),
        unrecorded: unrecorded
            .map(|it| StoredBackup {
                moment_ms: it.id,
                partial: it.is_partial,
                ..StoredBackup::default()
            })
            .collect(),
        damaged: damage::after_sweep(agent, bucket, swept).await?,
        is_incomplete: !unexamined.is_empty(),
        pins: catalog::pins(bucket).await?,
        ..Findings::default()
    };
    let recorded = swept
        .backups
        .iter()
        .rfind(|it| it.recorded.is_some())
        .filter(|_| !affected.is_empty());
    for entry in recorded
        .into_iter()
        .chain(swept.backups.last().filter(|it| it.is_partial))
    {
        let (backup, _) = entry.read(bucket).await?;
        findings.partial = entry.is_partial.then(|| status::described(&backup));
        for log in &backup.logs {
            let directory = Directory::Copies(log.key().0, log.key().1);
            let is_broken = if unexamined.contains(&directory) {
                was_broken((log.topic, log.partition))
            } else {
                affected.contains(&directory)
                    && !bucket
                        .losses(directory, &log.copy, &swept.damaged)
                        .await?
                        .is_empty()
            };
            if is_broken {
                findings.broken.push((log.topic, log.partition));
            }
        }
    }
    Ok(findings)
}

pub(super) fn problems(agent: &Agent, swept: &Swept) -> Vec<String> {
    let owner = |directory: &Directory| match *directory {
        Directory::Backups => "the backups".to_owned(),
        Directory::Tier(topic, partition) => format!(
            "the tiered records of {}, as they are now or in a backup,",
            agent.name_of(ReplicaKey { topic, partition })
        ),
        Directory::Copies(topic, partition) => {
            format!(
                "the backups of {}",
                agent.name_of(ReplicaKey { topic, partition })
            )
        }
    };
    let missing = swept.missing.iter().map(|(directory, count)| {
        format!(
            "{} lack {count} of their objects in {directory}: run `ottla backup verify`, and see \
             \"Lost objects\" in docs/backup.md",
            owner(directory)
        )
    });
    let skipped = swept
        .skipped
        .iter()
        .map(|(directory, error)| format!("{} were not swept: {error}", owner(directory)));
    let unreadable = swept.unreadable.iter().map(|(id, error)| {
        format!(
            "nothing was deleted, because backup {id} cannot be read: {error}; once that object is \
             gone, `ottla remote sweep` gives the backup up"
        )
    });
    unreadable
        .chain(missing)
        .chain(skipped)
        .take(NAMED_MAX)
        .collect()
}

fn report(agent: &Agent, swept: &Swept, dry_run: bool, delays: Vec<String>) -> SweepReport {
    let ranges =
        swept
            .deleted_offsets
            .iter()
            .take(RANGES_MAX)
            .flat_map(|((topic, index), ranges)| {
                ranges.iter().map(|it| DeletedOffsets {
                    topic: agent.topic_name(*topic),
                    partition: index.get(),
                    first_offset: it.start,
                    last_offset: it.end - 1,
                })
            });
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
            .map(|id| agent.topic_name(*id))
            .collect(),
        missing_objects: swept.missing.values().sum::<usize>() as u64,
        problems: problems(agent, swept),
        deleted_backups: swept.deleted_backups.clone(),
        deleted_offsets: ranges.collect(),
        refused_objects: swept.refused.objects,
        delays,
    }
}
