//! Verifies all objects in the store: at full speed for `ottla backup verify`, and slowly once a
//! week.
//!
//! A verification runs concurrently with backups and sweeps. It passes its findings to a dry run of
//! a sweep, which determines whether the objects are still needed.

mod conclusion;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use ottla_broker::findings::FindingsFile;
use ottla_client::remote::VerifyReport;
use ottla_metadata::feature::Feature;
use ottla_remote::name::Name;
use ottla_remote::verify::{Inspector, verify};
use ottla_remote::{Error, Result, async_trait, catalog};
use ottla_replica::throttle::Throttle;
use ottla_telemetry::clock;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;

use self::conclusion::{Facts, Failure};
use super::losses::key_of;
use super::{Agent, damage, local_error, sweeps, transfers, unreadable};

const FILE: &str = "verification.json";
const KEY: &str = "pass";
const PASS_EVERY: Duration = Duration::from_hours(7 * 24);

/// After this long, the slow pass saves its position and recomputes which objects are needed.
const STRETCH: Duration = Duration::from_hours(1);
const NAMED_MAX: usize = 100;

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Pass {
    /// When the last complete pass ended.
    ended_ms: Option<i64>,
    /// The last object that the current pass has read.
    after: Option<String>,
}

#[derive(Default)]
pub(super) struct Verifier {
    pub(super) ended_ms: Cell<Option<i64>>,
    /// Held during an operator's verification.
    order_lock: tokio::sync::Mutex<()>,
}

struct Run<'a> {
    agent: &'a Agent,
    /// For the slow pass only: its own throttle, and the uptime at which it pauses.
    slow: Option<(Throttle, Duration)>,
    last: Cell<Option<Name>>,
    report: RefCell<VerifyReport>,
    lost: RefCell<Vec<(Name, Error)>>,
}

impl<'a> Run<'a> {
    fn new(agent: &'a Agent, slow: Option<(Throttle, Duration)>) -> Self {
        Self {
            agent,
            slow,
            last: Cell::default(),
            report: RefCell::default(),
            lost: RefCell::default(),
        }
    }

    async fn read(&self, only: Option<i64>) -> Result<Vec<(i64, Error)>> {
        let connection = self.agent.connection()?;
        self.agent.confirm_without_upload(&connection).await?;
        Box::pin(verify(
            &connection.bucket,
            &self.agent.image(),
            only,
            self.last.get(),
            self,
        ))
        .await
    }
}

#[async_trait(?Send)]
impl Inspector for Run<'_> {
    fn window(&self) -> usize {
        if self.slow.is_some() {
            1
        } else {
            self.agent.broker.live.borrow().remote.downloads
        }
    }

    async fn pace(&self, bytes: u64) -> Result<()> {
        if let Some((throttle, until)) = &self.slow {
            if clock::uptime() > *until || !self.agent.is_in_charge() {
                return Err(Error::Outdated);
            }
            // Charge a minimum for each object, because requests have a cost too.
            transfers::pace(throttle, bytes.max(64 << 10)).await;
        }
        transfers::pace(&self.agent.transfers.download_rate, bytes).await;
        Ok(())
    }

    fn saw(&self, name: Name, result: Result<u64>) {
        self.last.set(Some(name));
        self.agent
            .losses
            .note(&name, matches!(result, Err(Error::Damaged(_))));
        let mut report = self.report.borrow_mut();
        let mut lost = self.lost.borrow_mut();
        match result {
            Ok(bytes) => {
                (report.objects, report.bytes) = (report.objects + 1, report.bytes + bytes);
            }
            Err(error) if lost.len() < NAMED_MAX => lost.push((name, error)),
            Err(_) => {}
        }
    }
}

/// Verifies one backup or everything, as fast as the limits of downloads allow.
pub(super) async fn run_ordered(agent: &Agent, only: Option<i64>) -> Result<VerifyReport> {
    let _guard = agent.verifier.order_lock.lock().await;
    let connection = agent.connection()?;
    agent.confirm_without_upload(&connection).await?;
    let entries = catalog::entries(&connection.bucket, &agent.image()).await?;
    let backup = entries
        .iter()
        .map(|it| it.id)
        .rfind(|id| only.is_none_or(|only| only == *id));
    if backup.is_none() && (only.is_some() || !agent.image().remote().is_in_use()) {
        return Err(local_error(
            "there is no such backup: see `ottla backup list`",
        ));
    }
    let run = Run::new(agent, None);
    let generation = || agent.image().remote().store().map(|it| it.generation);
    let began_in = generation();
    let unreadable = run.read(only).await?;
    let swept = sweeps::recompute_findings(agent).await?;
    let unreadable_backups = unreadable.iter().map(|(id, error)| Failure {
        message: format!("backup {id} cannot be read: {error}"),
        is_confirmed: swept.unreadable.contains_key(id),
    });
    let lost_objects = run.lost.take().into_iter().filter_map(|(name, error)| {
        let directory = name.directory;
        Some(Failure {
            message: format!("{}: {error}", agent.name_of(key_of(directory)?)),
            is_confirmed: swept.missing.contains_key(&directory)
                || swept.skipped.contains_key(&directory),
        })
    });
    let ids = entries.iter().map(|it| it.id);
    let facts = Facts {
        only,
        was_swept: generation() != began_in,
        unreadable_backups: unreadable_backups.collect(),
        lost_objects: lost_objects.collect(),
        store_problems: sweeps::problems(agent, &swept),
        damaged_backups: ids
            .filter(|id| damage::known(agent, *id).is_some())
            .collect(),
    };
    let problems = facts.conclude();
    if only.is_none() {
        agent.verifier.ended_ms.set(Some(clock::wall().as_millis()));
    }
    if problems.is_empty() {
        unreadable::recheck_all(agent).await;
    }
    Ok(VerifyReport {
        backup,
        problems,
        ..run.report.take()
    })
}

/// Runs the slow pass while this broker is in charge.
pub(super) async fn run(agent: Rc<Agent>) {
    let config = &agent.broker.config.remote;
    let ended_ms = &agent.verifier.ended_ms;
    let mut file = FindingsFile::<Pass>::load(&agent.broker, FILE).await;
    let pass = file.saved.get(KEY).cloned().unwrap_or_default();
    let mut after = pass.after.as_deref().and_then(Name::parse);
    let mut goes_on = false;
    ended_ms.set(pass.ended_ms);
    loop {
        if !std::mem::take(&mut goes_on) {
            sleep(config.sweep_interval.min(STRETCH)).await;
        }
        let is_due = ended_ms.get().is_none_or(|it| {
            Duration::from_millis(it.abs_diff(clock::wall().as_millis())) >= PASS_EVERY
        });
        if is_due
            && config.backup.verify_rate > 0
            && agent.is_in_charge()
            && agent.image().remote().is_in_use()
        {
            let throttle = Throttle::default();
            let until = clock::uptime() + STRETCH;
            throttle.set(Some(config.backup.verify_rate));
            let run = Run::new(&agent, Some((throttle, until)));
            run.last.set(after);
            // The error is ignored, because other tasks report a failing store. The pass resumes at
            // the same object later.
            let has_ended = run.read(None).await.is_ok();
            (after, goes_on) = (
                run.last.get().filter(|_| !has_ended),
                clock::uptime() > until,
            );
            if has_ended {
                ended_ms.set(Some(clock::wall().as_millis()));
            }
            if !run.lost.take().is_empty() {
                drop(sweeps::recompute_findings(&agent).await);
            }
        }
        let pass = Pass {
            ended_ms: ended_ms.get(),
            after: after.map(|it| it.to_string()),
        };
        if pass != Pass::default() && agent.image().supports(Feature::Stamps) {
            file.save(BTreeMap::from([(KEY.to_owned(), pass)])).await;
        }
    }
}
