//! Runs backups and sweeps, when they are due or an operator asks. The live broker with the lowest id is in charge.
//!
//! They run one at a time, because a sweep would invalidate a backup that is under way. It is safe if two brokers both believe
//! that they are in charge: the controller then refuses the backup (T3).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use ottla_client::remote::{
    self as orders, Action, Job, Receipt, RemoteStatus, StoredBackup, SweepReport, Ticket,
};
use ottla_remote::{Result, catalog};
use ottla_storage::pace::Backoff;
use ottla_storage::time::{MonoMillis, WallMillis};
use tokio::sync::{Mutex, Notify};

use super::cut::Anew;
use super::problems::Subject;
use super::steps::Step;
use super::{Agent, backup, local, prefix, restore, sweeps, verification};
use crate::clock;
use crate::controller::command::RemoteError;
use crate::duty::broker_in_charge;
use crate::metadata::feature::Feature;
use crate::task;
use crate::telemetry::listing::sentences;

const LOOK_EVERY: Duration = Duration::from_millis(500);
const CLAIM_WITHIN: Duration = Duration::from_secs(5);

/// The pause after periodic work has failed, unless its interval is shorter.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// The jobs that may wait, and those whose outcomes are remembered.
const JOBS_MAX: usize = 16;

/// A scheduled backup waits at most this long for a clock that is in doubt. One that is dated in the future would pass for the newest.
const CLOCK_PATIENCE: Duration = Duration::from_mins(10);

const PUT_OFF_INTERVALS: u32 = 24;
const UNKNOWN: &str = "this broker does not know the action";

/// A new cluster that has topics mentions the backups of other clusters for this long.
const NEW_FOR: Duration = Duration::from_hours(24);

#[derive(Clone, PartialEq, Eq)]
enum Work {
    PeriodicBackup,
    Backup,
    FullBackup,
    Sweep(sweeps::Kind),
    Other(Action),
}

#[derive(Default)]
pub(super) struct Scheduler {
    /// The operators' jobs. The work of those that have begun is `None`.
    waiting: RefCell<VecDeque<(String, Option<Work>)>>,
    done: RefCell<VecDeque<Job>>,
    ordered: Notify,
    is_backing_up: Cell<bool>,
    pub(super) last_sweep: RefCell<Option<SweepReport>>,
    /// `None` until this broker, while it is in charge, has looked for missing objects.
    pub(super) findings: RefCell<Option<sweeps::Findings>>,
    /// Held by a backup and by a sweep.
    pub(super) turn: Mutex<()>,
    /// Why something that has expired stays in the store.
    pub(super) delays: RefCell<Vec<String>>,
    /// See [`prefix::earlier_backups`].
    pub(super) earlier_backups: RefCell<Option<String>>,
    pub(super) basis: backup::Basis,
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
        if let Some(findings) = &*findings {
            status.backup.partial.clone_from(&findings.partial);
            status
                .stored_backups
                .extend(findings.unrecorded.iter().cloned());
            status.stored_backups.sort_by_key(|it| it.moment_ms);
            for backup in &mut status.stored_backups {
                backup.pinned = findings.pins.contains(&backup.moment_ms);
            }
        }
        for own in &mut status.brokers {
            own.notes.extend(
                self.delays
                    .borrow()
                    .iter()
                    .chain(&*self.earlier_backups.borrow())
                    .cloned(),
            );
        }
        let found = findings.iter().flat_map(|it| it.problems.clone());
        match (&mut status.last_sweep, status.brokers.first_mut()) {
            (Some(sweep), _) => sweep.problems = found.collect(),
            (None, Some(own)) => own.problems.extend(found),
            (None, None) => {}
        }
    }

    fn finish(&self, job: Job) {
        self.waiting.borrow_mut().retain(|(id, _)| *id != job.id);
        self.done.borrow_mut().push_front(job);
        self.done.borrow_mut().truncate(JOBS_MAX);
    }

    /// Whether the newest backup is a partial one from within the last interval.
    fn has_fresh_partial(&self, interval: Duration) -> bool {
        let moment = self
            .findings
            .borrow()
            .as_ref()
            .and_then(|it| Some(it.partial.as_ref()?.moment_ms));
        moment.is_some_and(|it| {
            Duration::from_millis(it.abs_diff(clock::wall().as_millis())) < interval
        })
    }
}

pub(super) async fn pass_order(agent: &Agent, action: String) -> Result<Vec<u8>> {
    if !agent.image().supports(Feature::Remote) {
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
            orders::SWEEP | orders::SWEEP_AND_RESUME => Work::Sweep(sweeps::Kind::Ordered {
                ends_hold: action == orders::SWEEP_AND_RESUME,
            }),
            orders::SWEEP_DRY_RUN => Work::Sweep(sweeps::Kind::DryRun),
            _ => Work::Other(serde_json::from_str(action).map_err(|_| local(UNKNOWN))?),
        };
        if !matches!(work, Work::Other(Action::Attach { .. })) {
            // A broker gets its directory, and checks it, just after its start.
            let deadline = clock::uptime() + CLAIM_WITHIN;
            while self.broker.config.remote.url.is_some()
                && !self.trusts_store()
                && self.problems.of(Subject::Store).is_none()
                && clock::uptime() < deadline
            {
                tokio::time::sleep(LOOK_EVERY / 25).await;
            }
            self.connection()?;
        }
        let mut waiting = self.scheduler.waiting.borrow_mut();
        if waiting.len() >= JOBS_MAX {
            return Err(local(
                "too many backups and sweeps are waiting already: see `ottla remote status`",
            ));
        }
        let id = uuid::Uuid::new_v4().to_string();
        waiting.push_back((id.clone(), Some(work)));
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
        (
            Work::PeriodicBackup,
            config.backup.interval,
            MonoMillis::ZERO,
        ),
        (
            Work::Sweep(sweeps::Kind::Periodic),
            config.sweep_interval,
            MonoMillis::ZERO,
        ),
    ];
    let (mut backoff, mut check_at) = (Backoff::new(LOOK_EVERY, RETRY_AFTER), MonoMillis::ZERO);
    let mut has_greeted = false;
    let mut clock_trusted_at = clock::mono();
    loop {
        if agent.is_in_charge()
            && agent.connection().is_ok()
            && !std::mem::replace(&mut has_greeted, true)
        {
            task::spawn_local(mention_earlier_backups(agent.clone()));
        }
        if check_at <= clock::mono() && agent.problems.of(Subject::Store).is_none() {
            if sweeps::check(&agent).await {
                backoff.reset();
            } else {
                check_at = clock::mono().saturating_add(backoff.fail());
            }
        }
        let next = scheduler
            .waiting
            .borrow_mut()
            .iter_mut()
            .find_map(|(id, work)| Some((id.clone(), work.take()?)));
        if let Some((id, work)) = next {
            let (agent, is_long) = (
                agent.clone(),
                matches!(work, Work::Other(Action::Verify { .. })),
            );
            let job = async move {
                agent.scheduler.finish(Job {
                    id,
                    ..carry_out(&agent, work).await
                });
            };
            if is_long {
                task::spawn_local(job);
            } else {
                job.await;
            }
            continue;
        }
        for (work, interval, not_before) in &mut periodic {
            let is_trusted = clock::is_trusted();
            if is_trusted {
                clock_trusted_at = clock::mono();
            }
            let awaits_clock = *work == Work::PeriodicBackup
                && !is_trusted
                && clock::mono().since(clock_trusted_at) < CLOCK_PATIENCE;
            if *not_before <= clock::mono()
                && !awaits_clock
                && is_due(&agent, work, *interval)
                && carry_out(&agent, work.clone()).await.error.is_some()
            {
                *not_before = clock::mono().saturating_add(RETRY_AFTER.min(*interval));
            }
        }
        if !agent.is_in_charge() {
            agent.problems.clear(Subject::Backup);
            agent.problems.clear(Subject::Sweep);
            scheduler.last_sweep.take();
            scheduler.findings.take();
            scheduler.delays.take();
        }
        let _ = tokio::time::timeout(LOOK_EVERY, scheduler.ordered.notified()).await;
    }
}

fn is_due(agent: &Agent, work: &Work, interval: Duration) -> bool {
    let (image, config, now) = (agent.image(), &agent.broker.config.remote, clock::wall());
    let Some(store) = image
        .remote()
        .store()
        .filter(|it| it.id.is_some() && config.url.is_some() && agent.is_in_charge())
    else {
        return false;
    };
    let has_passed = |last: i64| WallMillis::from_millis(last).saturating_add(interval) <= now;
    if *work == Work::PeriodicBackup {
        // A clock that was wrong must not put off all further backups.
        let past = image
            .remote()
            .backups()
            .map(|it| it.object.number)
            .filter(|it| *it <= now.saturating_add(interval).as_millis());
        config.backup.is_enabled
            && past.last().is_none_or(has_passed)
            && (!backup::awaits_copies(&image)
                || (clock::uptime() > interval && image.supports(Feature::Stamps)))
    } else {
        // A sweep would delete the uploads of a failed backup, on which the next attempt can build.
        let is_put_off = agent.problems.of(Subject::Backup).is_some()
            && !agent
                .scheduler
                .has_fresh_partial(config.backup.interval.saturating_mul(2))
            && now
                < WallMillis::from_millis(store.swept_at_ms)
                    .saturating_add(interval.saturating_mul(PUT_OFF_INTERVALS));
        !is_put_off
            && !store.is_held
            && (has_passed(store.swept_at_ms)
                || store.swept_at_ms > now.saturating_add(interval).as_millis())
    }
}

async fn mention_earlier_backups(agent: Rc<Agent>) {
    let is_empty = || agent.image().topics().count() == 0;
    let is_new = is_empty()
        || agent
            .image()
            .remote()
            .store()
            .is_some_and(|it| it.generation == 0);
    // The brokers may have no right to list other prefixes.
    if is_new
        && !agent.image().is_recovered()
        && let Ok(Some(found)) = prefix::earlier_backups(&agent).await
    {
        tracing::warn!("{found}");
        agent.scheduler.earlier_backups.replace(Some(found));
        while is_empty() || clock::uptime() < NEW_FOR {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        agent.scheduler.earlier_backups.take();
    }
}

async fn carry_out(agent: &Agent, work: Work) -> Job {
    let job = match work {
        Work::Sweep(kind) => {
            let swept = Box::pin(sweeps::run(agent, kind)).await;
            if kind == sweeps::Kind::Periodic || swept.is_ok() {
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
        }
        Work::Other(Action::Verify { backup }) => Box::pin(verification::at_once(agent, backup))
            .await
            .map(|report| Job {
                verification: Some(report),
                ..Job::default()
            }),
        Work::Other(action) => Box::pin(act(agent, action)).await.map(|receipt| Job {
            receipt: Some(receipt),
            ..Job::default()
        }),
        _ => Ok(Box::pin(back_up(agent, work)).await),
    };
    agent.publish();
    job.unwrap_or_else(|error| Job {
        error: Some(error.to_string()),
        ..Job::default()
    })
}

async fn back_up(agent: &Agent, work: Work) -> Job {
    let (scheduler, config) = (&agent.scheduler, &agent.broker.config.remote.backup);
    sweeps::check(agent).await;
    let _turn = scheduler.turn.lock().await;
    let anew = Anew {
        all: (work == Work::FullBackup).then(|| clock::wall().as_millis()),
        partitions: scheduler
            .findings
            .borrow()
            .iter()
            .flat_map(|it| it.broken.clone())
            .collect(),
    };
    // The cluster keeps trying for a complete backup, but stores only one partial backup in each interval.
    let may_be_partial = agent.image().supports(Feature::Stamps)
        && !(work == Work::PeriodicBackup && scheduler.has_fresh_partial(config.interval));
    scheduler.is_backing_up.set(true);
    let made = backup::make(agent, &anew, may_be_partial).await;
    scheduler.is_backing_up.set(false);
    let partial = made.as_ref().ok().filter(|it| !it.lacks.is_empty());
    if let (Ok(made), Some(findings)) = (&made, &mut *scheduler.findings.borrow_mut()) {
        findings.partial = partial.cloned();
        if partial.is_some() {
            findings.unrecorded.push(StoredBackup {
                moment_ms: made.moment_ms,
                partial: true,
                ..StoredBackup::default()
            });
        } else {
            findings.broken.clear();
        }
    }
    // A partial backup counts as a failure, so that older tools do not take it for a complete one.
    let lack = partial.map(|it| {
        format!(
            "only the partial backup {} was stored, which lacks {}",
            it.moment_ms,
            sentences(&it.lacks)
        )
    });
    let error = lack.or_else(|| made.as_ref().err().map(ToString::to_string));
    // Nothing repeats a failed `ottla backup now`, and its operator has seen the error.
    if config.is_enabled {
        agent.problems.note(
            Subject::Backup,
            || "the latest backup has failed: ".to_owned(),
            &error.as_ref().map_or(Ok(()), |it| Err(local(it))),
        );
    }
    Job {
        backup: made.ok(),
        error,
        ..Job::default()
    }
}

async fn act(agent: &Agent, action: Action) -> Result<Receipt> {
    if !agent.image().supports(Feature::Stamps) {
        return Err(local(RemoteError::StampsLevel));
    }
    match action {
        Action::Restore {
            topic,
            name,
            backup,
            keep_records,
        } => return restore::begin(agent, &topic, name, backup, keep_records).await,
        Action::Pin { backup, pinned } => return pin(agent, backup, pinned).await,
        Action::Attach { prefix: Some(id) } => prefix::attach(agent, &id).await?,
        Action::Attach { prefix: None } if agent.connection().is_ok() => {
            return Err(local(
                "the cluster has a prefix already: see `ottla remote status`",
            ));
        }
        Action::Attach { prefix: None } => prefix::claim(agent, prefix::new_id()).await?,
        _ => return Err(local(UNKNOWN)),
    }
    agent.scheduler.findings.take();
    Ok(Receipt::default())
}

async fn pin(agent: &Agent, id: i64, is_pinned: bool) -> Result<Receipt> {
    let (_turn, connection) = (agent.scheduler.turn.lock().await, agent.connection()?);
    agent.confirm_without_upload(&connection).await?;
    if !catalog::entries(&connection.bucket, &agent.image())
        .await?
        .iter()
        .any(|it| it.id == id)
    {
        return Err(local(format!(
            "there is no backup {id}: see `ottla backup list`"
        )));
    }
    catalog::set_pin(&connection.bucket, id, is_pinned).await?;
    if let Some(findings) = &mut *agent.scheduler.findings.borrow_mut() {
        findings.pins.remove(&id);
        findings.pins.extend(is_pinned.then_some(id));
    }
    Ok(Receipt {
        backup: Some(id),
        warnings: Vec::new(),
    })
}
