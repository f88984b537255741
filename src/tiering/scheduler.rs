//! Runs backups and sweeps, when they are due or an operator asks. The active broker with the
//! lowest id is in charge.
//!
//! They run one at a time, because a sweep would invalidate a backup that is under way. It is safe
//! if two brokers both believe that they are in charge: the controller then refuses the backup
//! (T3).

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::time::Duration;

use ottla_broker::duty::broker_in_charge;
use ottla_client::remote::{
    self as orders, Action, Job, Receipt, RemoteStatus, StoredBackup, SweepReport, Ticket,
};
use ottla_controller::command::RemoteError;
use ottla_metadata::feature::Feature;
use ottla_metadata::remote::RemoteStore;
use ottla_remote::{Result, catalog};
use ottla_runtime::task;
use ottla_storage::pace::Backoff;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_telemetry::clock;
use ottla_telemetry::listing::sentences;
use tokio::sync::{Mutex, Notify};

use super::judge::basis::{Anew, LastPartial};
use super::judge::schedule::Schedule;
use super::judge::store::is_newly_claimed;
use super::judge::sweep::Kind;
use super::problems::Subject;
use super::steps::Step;
use super::{Agent, backup, damage, local_error, prefix, restore, sweeps, verification};

const POLL_EVERY: Duration = Duration::from_millis(500);
const CLAIM_WITHIN: Duration = Duration::from_secs(5);

/// The pause after periodic work has failed, unless its interval is shorter.
const RETRY_AFTER: Duration = Duration::from_mins(1);

/// The most jobs that may wait, and also the most finished jobs whose outcomes are kept.
const JOBS_MAX: usize = 16;

const UNKNOWN: &str = "this broker does not know the action";

#[derive(Clone, PartialEq, Eq)]
enum Work {
    PeriodicBackup,
    Backup,
    FullBackup,
    Sweep(Kind),
    Other(Action),
}

#[derive(Default)]
pub(super) struct Scheduler {
    /// The operators' unfinished jobs, each with its id. The work is `None` once the job has
    /// started.
    waiting: RefCell<VecDeque<(String, Option<Work>)>>,
    done: RefCell<VecDeque<Job>>,
    ordered: Notify,
    is_backing_up: Cell<bool>,
    pub(super) last_sweep: RefCell<Option<SweepReport>>,
    /// `None` until this broker, while it is in charge, has looked for missing objects.
    pub(super) findings: RefCell<Option<sweeps::Findings>>,
    /// Held by a backup and by a sweep.
    pub(super) work_lock: Mutex<()>,
    /// Why something that has expired stays in the store.
    pub(super) delays: RefCell<Vec<String>>,
    /// See [`prefix::earlier_backups`].
    pub(super) earlier_backups: RefCell<Option<String>>,
    pub(super) last_partial: Cell<Option<LastPartial>>,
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
                backup.damage = findings.damaged.get(&backup.moment_ms).cloned();
                backup.unchecked = findings.is_incomplete;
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

    fn begin_next(&self) -> Option<(String, Work)> {
        let mut waiting = self.waiting.borrow_mut();
        waiting
            .iter_mut()
            .find_map(|(id, work)| Some((id.clone(), work.take()?)))
    }

    fn finish(&self, job: Job) {
        self.waiting.borrow_mut().retain(|(id, _)| *id != job.id);
        self.done.borrow_mut().push_front(job);
        self.done.borrow_mut().truncate(JOBS_MAX);
    }
}

pub(super) async fn pass_order(agent: &Agent, action: String) -> Result<Vec<u8>> {
    if !agent.image().supports(Feature::Remote) {
        return Err(local_error(RemoteError::Level));
    }
    let in_charge = broker_in_charge(&agent.image());
    agent
        .send_step(in_charge.as_slice(), &Step::Order(action))
        .await
        .pop()
        .ok_or_else(|| local_error("no broker is live"))?
}

impl Agent {
    pub(super) fn is_in_charge(&self) -> bool {
        broker_in_charge(&self.image()) == Some(self.broker.id)
    }

    pub(super) async fn order(&self, action: &str) -> Result<Ticket> {
        let work = match action {
            orders::BACKUP => Work::Backup,
            orders::FULL_BACKUP => Work::FullBackup,
            orders::SWEEP | orders::SWEEP_AND_RESUME => Work::Sweep(Kind::Ordered {
                ends_hold: action == orders::SWEEP_AND_RESUME,
            }),
            orders::SWEEP_DRY_RUN => Work::Sweep(Kind::DryRun),
            _ => Work::Other(serde_json::from_str(action).map_err(|_| local_error(UNKNOWN))?),
        };
        if !matches!(work, Work::Other(Action::Attach { .. })) {
            // Wait briefly, because a broker that has just started is still getting and checking
            // its directory.
            let deadline = clock::uptime() + CLAIM_WITHIN;
            while self.broker.config.remote.url.is_some()
                && !self.trusts_store()
                && self.problems.of(Subject::Store).is_none()
                && clock::uptime() < deadline
            {
                tokio::time::sleep(POLL_EVERY / 25).await;
            }
            self.connection()?;
        }
        let mut waiting = self.scheduler.waiting.borrow_mut();
        if waiting.len() >= JOBS_MAX {
            return Err(local_error(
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
    let mut duties = Duties {
        agent: &agent,
        has_sought_earlier_backups: false,
        check_backoff: Backoff::new(POLL_EVERY, RETRY_AFTER),
        check_at: MonoMillis::ZERO,
        back_up_at: MonoMillis::ZERO,
        sweep_at: MonoMillis::ZERO,
        clock_trusted_at: clock::mono(),
    };
    loop {
        duties.mention_earlier_backups_once();
        duties.check_for_missing_objects().await;
        if duties.take_order().await {
            continue;
        }
        duties.back_up_if_due().await;
        duties.sweep_if_due().await;
        duties.forget_unless_in_charge();
        let _ = tokio::time::timeout(POLL_EVERY, agent.scheduler.ordered.notified()).await;
    }
}

/// The state of the scheduler's loop. The `*_at` deadlines delay the retry of a duty that has
/// failed.
struct Duties<'a> {
    agent: &'a Rc<Agent>,
    has_sought_earlier_backups: bool,
    check_backoff: Backoff,
    check_at: MonoMillis,
    back_up_at: MonoMillis,
    sweep_at: MonoMillis,
    clock_trusted_at: MonoMillis,
}

impl Duties<'_> {
    fn mention_earlier_backups_once(&mut self) {
        if !self.has_sought_earlier_backups
            && self.agent.is_in_charge()
            && self.agent.connection().is_ok()
        {
            self.has_sought_earlier_backups = true;
            task::spawn_local(mention_earlier_backups(self.agent.clone()));
        }
    }

    async fn check_for_missing_objects(&mut self) {
        if clock::mono() < self.check_at || self.agent.problems.of(Subject::Store).is_some() {
            return;
        }
        if sweeps::check(self.agent).await {
            self.check_backoff.reset();
        } else {
            self.check_at = clock::mono().saturating_add(self.check_backoff.fail());
        }
    }

    /// Runs the operators' next job, and returns whether there was one. Verifications, listings and
    /// dry runs of a restore get their own tasks, so they do not block the loop.
    async fn take_order(&self) -> bool {
        let Some((id, work)) = self.agent.scheduler.begin_next() else {
            return false;
        };
        let is_long = matches!(
            work,
            Work::Other(Action::Verify { .. } | Action::List { .. } | Action::PlanRestore { .. })
        );
        let agent = self.agent.clone();
        let job = async move {
            let outcome = carry_out(&agent, work).await;
            agent.scheduler.finish(Job { id, ..outcome });
        };
        if is_long {
            task::spawn_local(job);
        } else {
            job.await;
        }
        true
    }

    async fn back_up_if_due(&mut self) {
        let now = clock::mono();
        let doubted_for = if clock::is_trusted() {
            self.clock_trusted_at = now;
            None
        } else {
            Some(now.since(self.clock_trusted_at))
        };
        if now < self.back_up_at || self.directed_store().is_none() {
            return;
        }
        if schedule(self.agent).judge_backup(doubted_for).is_ok() {
            let interval = self.agent.broker.config.remote.backup.interval;
            self.back_up_at = self.attempt(Work::PeriodicBackup, interval).await;
        }
    }

    async fn sweep_if_due(&mut self) {
        let Some(store) = self.directed_store() else {
            return;
        };
        let interval = self.agent.broker.config.remote.sweep_interval;
        let is_due = schedule(self.agent).judge_sweep(&store, interval).is_ok();
        if is_due && self.sweep_at <= clock::mono() {
            self.sweep_at = self.attempt(Work::Sweep(Kind::Periodic), interval).await;
        }
    }

    fn forget_unless_in_charge(&self) {
        let agent = self.agent;
        if !agent.is_in_charge() {
            agent.problems.clear(Subject::Backup);
            agent.problems.clear(Subject::Sweep);
            agent.scheduler.last_sweep.take();
            agent.scheduler.findings.take();
            agent.scheduler.delays.take();
        }
    }

    /// The metadata of the cluster's store, if the cluster has a prefix and this broker is in
    /// charge of the periodic work.
    fn directed_store(&self) -> Option<RemoteStore> {
        let is_director =
            self.agent.broker.config.remote.url.is_some() && self.agent.is_in_charge();
        let store = self.agent.image().remote().store().cloned()?;
        (is_director && store.id.is_some()).then_some(store)
    }

    /// Carries out periodic work, and returns the earliest time for its next run.
    async fn attempt(&self, work: Work, interval: Duration) -> MonoMillis {
        match carry_out(self.agent, work).await.error {
            Some(_) => clock::mono().saturating_add(RETRY_AFTER.min(interval)),
            None => MonoMillis::ZERO,
        }
    }
}

fn schedule(agent: &Agent) -> Schedule {
    let image = agent.image();
    let config = &agent.broker.config.remote.backup;
    let complete = image.remote().backups().map(|it| it.object.number);
    let findings = agent.scheduler.findings.borrow();
    let partial = findings.as_ref().and_then(|it| it.partial.as_ref());
    Schedule {
        now: clock::wall(),
        interval: config.interval,
        is_enabled: config.is_enabled,
        complete: complete.map(WallMillis::from_millis).collect(),
        partial: partial.map(|it| WallMillis::from_millis(it.moment_ms)),
        has_failed: agent.problems.of(Subject::Backup).is_some(),
        allows_partial: image.supports(Feature::Stamps),
        copying_for: backup::awaits_copies(&image).then(clock::uptime),
    }
}

async fn mention_earlier_backups(agent: Rc<Agent>) {
    let Some(store) = agent.image().remote().store().cloned() else {
        return;
    };
    let is_new = || agent.image().topics().count() == 0 || is_newly_claimed(&store, clock::wall());
    // Errors are ignored, because the brokers may not be permitted to list other prefixes.
    if is_new()
        && !agent.image().is_recovered()
        && let Ok(Some(found)) = prefix::earlier_backups(&agent, store.swept_at_ms).await
    {
        tracing::warn!("{found}");
        agent.scheduler.earlier_backups.replace(Some(found));
        while is_new() {
            tokio::time::sleep(RETRY_AFTER).await;
        }
        agent.scheduler.earlier_backups.take();
    }
}

async fn carry_out(agent: &Agent, work: Work) -> Job {
    let job = match work {
        Work::Sweep(kind) => {
            let swept = Box::pin(sweeps::run(agent, kind)).await;
            if kind == Kind::Periodic || swept.is_ok() {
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
        Work::Other(Action::Verify { backup }) => {
            Box::pin(verification::run_ordered(agent, backup))
                .await
                .map(|report| Job {
                    verification: Some(report),
                    ..Job::default()
                })
        }
        Work::Other(action) => Box::pin(run_action(agent, action))
            .await
            .map(|receipt| Job {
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
    let scheduler = &agent.scheduler;
    let config = &agent.broker.config.remote.backup;
    sweeps::check(agent).await;
    let _guard = scheduler.work_lock.lock().await;
    let anew = Anew {
        all: (work == Work::FullBackup).then(|| clock::wall().as_millis()),
        partitions: scheduler
            .findings
            .borrow()
            .iter()
            .flat_map(|it| it.broken.clone())
            .collect(),
    };
    let may_be_partial = schedule(agent).may_be_partial(work == Work::PeriodicBackup);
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
    // Without periodic backups, no problem is raised. Nothing would retry a failed
    // `ottla backup now`, and the operator has already seen the error.
    if config.is_enabled {
        agent.problems.note(
            Subject::Backup,
            || "the latest backup has failed: ".to_owned(),
            &error.as_ref().map_or(Ok(()), |it| Err(local_error(it))),
        );
    }
    Job {
        backup: made.ok(),
        error,
        ..Job::default()
    }
}

async fn run_action(agent: &Agent, action: Action) -> Result<Receipt> {
    if let Action::List { topic, backup } = &action {
        return restore::list(agent, topic, *backup).await;
    }
    if !agent.image().supports(Feature::Stamps) {
        return Err(local_error(RemoteError::StampsLevel));
    }
    match action {
        Action::Restore {
            topic,
            name,
            backup,
            keep_records,
        } => return restore::begin(agent, &topic, name, backup, keep_records, false).await,
        Action::PlanRestore {
            topic,
            name,
            backup,
            keep_records,
        } => return restore::begin(agent, &topic, name, backup, keep_records, true).await,
        Action::Pin { backup, pinned } => return pin(agent, backup, pinned).await,
        Action::Attach { prefix: Some(id) } => prefix::attach(agent, &id).await?,
        Action::Attach { prefix: None } if agent.connection().is_ok() => {
            return Err(local_error(
                "the cluster has a prefix already: see `ottla remote status`",
            ));
        }
        Action::Attach { prefix: None } => prefix::claim(agent, prefix::new_id()).await?,
        _ => return Err(local_error(UNKNOWN)),
    }
    agent.scheduler.findings.take();
    Ok(Receipt::default())
}

async fn pin(agent: &Agent, id: i64, is_pinned: bool) -> Result<Receipt> {
    let _guard = agent.scheduler.work_lock.lock().await;
    let connection = agent.connection()?;
    agent.confirm_without_upload(&connection).await?;
    let entries = catalog::entries(&connection.bucket, &agent.image()).await?;
    let Some(entry) = entries.iter().find(|it| it.id == id) else {
        return Err(local_error(format!(
            "there is no backup {id}: see `ottla backup list`"
        )));
    };
    catalog::set_pin(&connection.bucket, id, is_pinned).await?;
    if let Some(findings) = &mut *agent.scheduler.findings.borrow_mut() {
        findings.pins.remove(&id);
        findings.pins.extend(is_pinned.then_some(id));
    }
    let mut warnings = Vec::new();
    if is_pinned {
        warnings.extend(damage::before_pin(agent, &connection.bucket, entry).await);
    }
    Ok(Receipt {
        backup: Some(id),
        warnings,
        ..Receipt::default()
    })
}
