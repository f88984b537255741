//! Runs backups and sweeps, when they are due or an operator asks. The live broker with the lowest id is in charge.
//!
//! They run one at a time, because a sweep would invalidate a backup that is under way. It is safe if two brokers both believe
//! that they are in charge: the controller then refuses the backup (T3).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use ottla_client::remote::{self as orders, Job, RemoteStatus, SweepReport, Ticket};
use ottla_remote::Result;
use ottla_storage::pace::Backoff;
use ottla_storage::time::{MonoMillis, WallMillis};
use tokio::sync::Notify;

use super::cut::Anew;
use super::problems::Subject;
use super::steps::Step;
use super::{Agent, backup, local, status, sweeps};
use crate::clock;
use crate::controller::command::RemoteError;
use crate::duty::broker_in_charge;
use crate::metadata::record::REMOTE_SINCE;

const LOOK_EVERY: Duration = Duration::from_millis(500);
const CLAIM_WITHIN: Duration = Duration::from_secs(5);

/// The pause after periodic work has failed, unless its interval is shorter.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// The jobs that may wait, and those whose outcomes are remembered.
const JOBS_MAX: usize = 16;

const PUT_OFF_INTERVALS: u32 = 24;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    Backup,
    FullBackup,
    PeriodicSweep,
    Sweep { ends_hold: bool },
    DryRun,
}

#[derive(Default)]
pub(super) struct Scheduler {
    /// The operators' jobs. The first one may be running.
    waiting: RefCell<VecDeque<(String, Work)>>,
    done: RefCell<VecDeque<Job>>,
    ordered: Notify,
    is_backing_up: Cell<bool>,
    pub(super) last_sweep: RefCell<Option<SweepReport>>,
    /// `None` until this broker, while it is in charge, has looked for missing objects.
    pub(super) findings: RefCell<Option<sweeps::Findings>>,
}

impl Scheduler {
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
        let findings = self.findings.borrow();
        let found = findings.iter().flat_map(|it| it.problems.clone());
        match (&mut status.last_sweep, status.brokers.first_mut()) {
            (Some(sweep), _) => sweep.problems = found.collect(),
            (None, Some(own)) => own.problems.extend(found),
            (None, None) => {}
        }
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
        let mut waiting = self.scheduler.waiting.borrow_mut();
        if waiting.len() >= JOBS_MAX {
            return Err(local(
                "too many backups and sweeps are waiting already: see `ottla remote status`",
            ));
        }
        let id = uuid::Uuid::new_v4().to_string();
        waiting.push_back((id.clone(), work));
        self.scheduler.ordered.notify_one();
        Ok(Ticket {
            id,
            broker: self.broker.id.get(),
        })
    }
}

pub(super) async fn run(agent: Rc<Agent>) {
    let (scheduler, config) = (&agent.scheduler, &agent.broker.config.remote);
    let mut periodic = [
        (Work::Backup, config.backup.interval, MonoMillis::ZERO),
        (Work::PeriodicSweep, config.sweep_interval, MonoMillis::ZERO),
    ];
    let (mut backoff, mut check_at) = (Backoff::new(LOOK_EVERY, RETRY_AFTER), MonoMillis::ZERO);
    loop {
        if check_at <= clock::mono() && agent.problems.of(Subject::Store).is_none() {
            if sweeps::check(&agent).await {
                backoff.reset();
            } else {
                check_at = clock::mono().saturating_add(backoff.fail());
            }
        }
        let next = scheduler.waiting.borrow().front().cloned();
        if let Some((id, work)) = next {
            let job = Job {
                id,
                ..carry_out(&agent, work).await
            };
            scheduler.waiting.borrow_mut().pop_front();
            scheduler.done.borrow_mut().push_front(job);
            scheduler.done.borrow_mut().truncate(JOBS_MAX);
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
            scheduler.last_sweep.take();
            scheduler.findings.take();
        }
        let _ = tokio::time::timeout(LOOK_EVERY, scheduler.ordered.notified()).await;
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
    let scheduler = &agent.scheduler;
    let job = if matches!(work, Work::Backup | Work::FullBackup) {
        sweeps::check(agent).await;
        let anew = Anew {
            all: (work == Work::FullBackup).then(|| clock::wall().as_millis()),
            partitions: scheduler
                .findings
                .borrow()
                .iter()
                .flat_map(|it| it.broken.clone())
                .collect(),
        };
        scheduler.is_backing_up.set(true);
        let made = Box::pin(backup::make(agent, &anew)).await.map_err(local);
        scheduler.is_backing_up.set(false);
        // Nothing repeats a failed `ottla backup now`, and its operator has seen the error.
        if agent.broker.config.remote.backup.is_enabled {
            agent.problems.note(
                Subject::Backup,
                || "the latest backup has failed: ".to_owned(),
                &made,
            );
        }
        made.map(|backup| {
            if let Some(findings) = &mut *scheduler.findings.borrow_mut() {
                findings.broken.clear();
            }
            Job {
                backup: Some(status::info(&backup)),
                ..Job::default()
            }
        })
    } else {
        let swept = Box::pin(sweeps::run(agent, work)).await;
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
    agent.publish();
    job.unwrap_or_else(|error| Job {
        error: Some(error.to_string()),
        ..Job::default()
    })
}
