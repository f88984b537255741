//! Runs backups and sweeps, when they are due or an operator asks. The live broker with the lowest id is in charge.
//!
//! They run one at a time, because a sweep would invalidate a backup that is under way. It is safe if two brokers both believe
//! that they are in charge: the controller then refuses the backup (T3).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::remote::{self as orders, Job, RemoteStatus, SweepReport, Ticket};
use ottla_remote::name::Directory;
use ottla_remote::sweep::{Swept, sweep};
use ottla_remote::{Error, Result};
use ottla_storage::time::{MonoMillis, WallMillis};
use tokio::sync::Notify;

use super::cut::Anew;
use super::problems::Subject;
use super::steps::Step;
use super::{Agent, backup, local, status};
use crate::clock;
use crate::controller::command::RemoteError;
use crate::duty::broker_in_charge;
use crate::metadata::MetadataImage;
use crate::metadata::record::REMOTE_SINCE;
use crate::metadata::remote::RemoteChange;
use crate::replica::ReplicaKey;

const LOOK_EVERY: Duration = Duration::from_millis(500);
const CLAIM_WITHIN: Duration = Duration::from_secs(5);

/// The pause after periodic work has failed, unless its interval is shorter.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// The jobs that may wait, and those whose outcomes are remembered.
const JOBS_MAX: usize = 16;
const NAMED_MAX: usize = 20;

const PUT_OFF_INTERVALS: u32 = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Backup,
    FullBackup,
    PeriodicSweep,
    Sweep { ends_hold: bool },
    DryRun,
}

#[derive(Default)]
pub(super) struct Office {
    /// The operators' jobs. The first one may be running.
    waiting: RefCell<VecDeque<(String, Work)>>,
    done: RefCell<VecDeque<Job>>,
    ordered: Notify,
    is_backing_up: Cell<bool>,
    last_sweep: RefCell<Option<SweepReport>>,
    /// The partitions whose copies a sweep has found incomplete. The next backup does not build on them.
    broken: RefCell<Vec<([u8; 16], i32)>>,
}

impl Office {
    pub(super) fn report(&self, status: &mut RemoteStatus) {
        status.jobs = self.done.borrow().iter().cloned().collect();
        status
            .jobs
            .extend(self.waiting.borrow().iter().map(|(id, _)| Job {
                id: id.clone(),
                ..Job::default()
            }));
        status.backup.running = self.is_backing_up.get();
        status.last_sweep.clone_from(&self.last_sweep.borrow());
    }
}

pub(super) async fn pass_order(agent: &Agent, action: String) -> Result<Vec<u8>> {
    if agent.image().feature_level() < REMOTE_SINCE {
        return Err(local(RemoteError::Level));
    }
    let in_charge = broker_in_charge(&agent.image());
    agent
        .ask(in_charge.as_slice(), &Step::Order(action))
        .await
        .pop()
        .ok_or_else(|| local("no broker is live"))?
}

impl Agent {
    pub(super) fn is_in_charge(&self) -> bool {
        broker_in_charge(&self.image()) == Some(self.broker.id)
    }

    pub(super) async fn order(&self, action: &str) -> Result<Ticket> {
        let work = match action {
            orders::BACKUP => Work::Backup,
            orders::FULL_BACKUP => Work::FullBackup,
            orders::SWEEP => Work::Sweep { ends_hold: false },
            orders::SWEEP_AND_RESUME => Work::Sweep { ends_hold: true },
            orders::SWEEP_DRY_RUN => Work::DryRun,
            _ => return Err(local("this broker does not know the action")),
        };
        // A new cluster gets its directory just after its start.
        let mut versions = self.broker.metadata.versions();
        let claimed = versions
            .wait_for(|_| self.broker.config.remote.url.is_none() || self.connection().is_ok());
        drop(tokio::time::timeout(CLAIM_WITHIN, claimed).await);
        self.connection()?;
        let mut waiting = self.office.waiting.borrow_mut();
        if waiting.len() >= JOBS_MAX {
            return Err(local(
                "too many backups and sweeps are waiting already: see `ottla remote status`",
            ));
        }
        let id = uuid::Uuid::new_v4().to_string();
        waiting.push_back((id.clone(), work));
        self.office.ordered.notify_one();
        Ok(Ticket {
            id,
            broker: self.broker.id.get(),
        })
    }
}

pub(super) async fn run(agent: Rc<Agent>) {
    let (office, config) = (&agent.office, &agent.broker.config.remote);
    let mut periodic = [
        (Work::Backup, config.backup.interval, MonoMillis::ZERO),
        (Work::PeriodicSweep, config.sweep_interval, MonoMillis::ZERO),
    ];
    loop {
        let next = office.waiting.borrow().front().cloned();
        if let Some((id, work)) = next {
            let job = Job {
                id,
                ..carry_out(&agent, work).await
            };
            office.waiting.borrow_mut().pop_front();
            office.done.borrow_mut().push_front(job);
            office.done.borrow_mut().truncate(JOBS_MAX);
            continue;
        }
        for (work, interval, not_before) in &mut periodic {
            if *not_before <= clock::mono()
                && is_due(&agent, *work, *interval)
                && carry_out(&agent, *work).await.error.is_some()
            {
                *not_before = clock::mono().saturating_add(RETRY_AFTER.min(*interval));
            }
        }
        if !agent.is_in_charge() {
            agent.problems.clear(Subject::Backup);
            agent.problems.clear(Subject::Sweep);
            office.last_sweep.take();
        }
        let _ = tokio::time::timeout(LOOK_EVERY, office.ordered.notified()).await;
    }
}

fn is_due(agent: &Agent, work: Work, interval: Duration) -> bool {
    let (image, config, now) = (agent.image(), &agent.broker.config.remote, clock::wall());
    let Some(store) = image
        .remote()
        .store()
        .filter(|it| it.id.is_some() && config.url.is_some() && agent.is_in_charge())
    else {
        return false;
    };
    let has_passed = |last: i64| WallMillis::from_millis(last).saturating_add(interval) <= now;
    if work == Work::Backup {
        // A clock that was wrong must not put off all further backups.
        let past = image
            .remote()
            .backups()
            .map(|it| it.object.number)
            .filter(|it| *it <= now.saturating_add(interval).as_millis());
        config.backup.is_enabled
            && past.last().is_none_or(has_passed)
            && !backup::awaits_copies(&image)
    } else {
        // A sweep would delete the uploads of a failed backup, on which the next attempt can build.
        let is_put_off = agent.problems.of(Subject::Backup).is_some()
            && now
                < WallMillis::from_millis(store.swept_at_ms)
                    .saturating_add(interval.saturating_mul(PUT_OFF_INTERVALS));
        !is_put_off
            && !store.is_held
            && (has_passed(store.swept_at_ms)
                || store.swept_at_ms > now.saturating_add(interval).as_millis())
    }
}

async fn carry_out(agent: &Agent, work: Work) -> Job {
    let office = &agent.office;
    let job = if matches!(work, Work::Backup | Work::FullBackup) {
        let anew = Anew {
            all: (work == Work::FullBackup).then(|| clock::wall().as_millis()),
            partitions: office.broken.borrow().clone(),
        };
        office.is_backing_up.set(true);
        let made = Box::pin(backup::make(agent, &anew)).await.map_err(local);
        office.is_backing_up.set(false);
        // Nothing repeats a failed `ottla backup now`, and its operator has seen the error.
        if agent.broker.config.remote.backup.is_enabled {
            agent.problems.note(
                Subject::Backup,
                || "the latest backup has failed: ".to_owned(),
                &made,
            );
        }
        made.map(|backup| {
            office.broken.take();
            Job {
                backup: Some(status::info(&backup)),
                ..Job::default()
            }
        })
    } else {
        let swept = Box::pin(run_sweep(agent, work)).await;
        if work == Work::PeriodicSweep || swept.is_ok() {
            agent.problems.note(
                Subject::Sweep,
                || "the latest sweep has failed: ".to_owned(),
                &swept,
            );
        }
        swept.map(|report| Job {
            sweep: Some(report),
            ..Job::default()
        })
    };
    job.unwrap_or_else(|error| Job {
        error: Some(error.to_string()),
        ..Job::default()
    })
}

async fn run_sweep(agent: &Agent, work: Work) -> Result<SweepReport> {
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
        let retained_from = config
            .retention
            .map_or(0, |it| now.saturating_sub(it).as_millis());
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
    let (image, swept) = loop {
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
    let report = report(agent, &swept, dry_run);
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
        for problem in &report.problems {
            tracing::error!(problem, "the sweep has found a problem in the object store");
        }
        let broken = swept
            .missing
            .keys()
            .chain(swept.skipped.keys())
            .filter_map(|directory| match directory {
                Directory::Copies(topic, partition) => Some((topic.to_bytes(), partition.get())),
                Directory::Tier(..) | Directory::Backups => None,
            });
        agent.office.broken.replace(broken.collect());
        agent.office.last_sweep.replace(Some(report.clone()));
        connection.cloud.remove_probes().await?;
    }
    Ok(report)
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
