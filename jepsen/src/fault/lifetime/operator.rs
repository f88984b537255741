//! The simulated operator, who carries out one plan. The modules below add the steps of one area
//! each.
//!
//! A step returns whether it has taken place. It is skipped if it does not apply, and its command
//! may fail while a fault lasts.

mod access;
mod audit;
mod backups;
mod cures;
mod differences;
mod faults;
mod mirrors;
mod nodes;
mod schemas;
mod sites;
mod snapshots;
mod timers;
mod topics;

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::{Arc, MutexGuard};
use std::{fmt, fs};

use anyhow::{Context as _, Result, ensure};
use ottla::clock;
use ottla_platform::sync::Mutex;
use uuid::Uuid;

use super::command::Shell;
use super::ledger::{Fact, Finding, Ledger, Rule, Tick, Truth};
use super::load::{Load, Writer};
use super::pairs::{Pairs, Thing};
use super::plan::{Feature, Kind, Line, Plan, name, pick};
use super::readers::Readers;
use super::topics::Topic;
use super::{Machine, pause};
use crate::fault::cluster::Cluster;
use crate::rng::Rng;
use faults::Faults;
use mirrors::Mirror;
use sites::Site;
use snapshots::Snapshot;

/// The time in seconds within which a cluster without faults must complete a request.
pub(super) const PATIENCE: u32 = 90;

#[derive(Debug)]
pub(super) struct Outcome {
    pub(super) result: Result<()>,
    /// The plan up to the step that has failed.
    pub(super) played: Plan,
    pub(super) pairs: Pairs,
    pub(super) acknowledged: usize,
    schemas: usize,
    steps_done: usize,
    seconds: u64,
}

impl Outcome {
    /// An error without a finding means that the harness itself could not go on.
    pub(super) fn finding(&self) -> Option<&Finding> {
        self.result.as_ref().err()?.downcast_ref()
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            steps_done,
            seconds,
            acknowledged,
            schemas,
            ..
        } = self;
        match (&self.result, self.finding()) {
            (Ok(()), _) => write!(
                f,
                "valid, with {steps_done} steps, {acknowledged} records and {schemas} schemas in {seconds} s"
            ),
            (Err(error), Some(finding)) => write!(
                f,
                "INVALID ({}) after {seconds} s: {error:#}",
                name(&finding.rule)
            ),
            (Err(error), None) => write!(f, "NOT RUN: {error:#}"),
        }
    }
}

/// Plays one lifetime in a new directory, which remains only after a failure.
pub(super) fn live(machine: &Machine, plan: &Plan, dir: &Path) -> Outcome {
    let began = clock::uptime();
    let mut played = plan.clone();
    played.lines.retain(|line| !matches!(line, Line::Step(..)));
    let mut outcome = Outcome {
        result: Ok(()),
        played,
        pairs: Pairs::default(),
        acknowledged: 0,
        schemas: 0,
        steps_done: 0,
        seconds: 0,
    };
    outcome.result = Operator::new(machine, plan, dir).and_then(|mut operator| {
        let result = operator.play(&mut outcome);
        outcome.acknowledged = operator.ledger().acknowledged;
        outcome.schemas = operator.ledger().known_schemas().count();
        // A node that has crashed explains a failure better than its consequences do.
        let result = operator
            .check_nodes()
            .and(result)
            .inspect_err(|error| operator.shell.note(error));
        let data_dirs = operator.cluster.data_dirs();
        drop(operator);
        for data in data_dirs.values().flatten() {
            // The reserved space of many failed lifetimes would fill the disk. A node that never
            // ran has none.
            let _ = fs::remove_file(data.join(".ballast"));
        }
        result?;
        Ok(fs::remove_dir_all(dir)?)
    });
    outcome.seconds = clock::uptime().saturating_sub(began).as_secs();
    outcome
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
struct Operator<'a> {
    machine: &'a Machine,
    plan: &'a Plan,
    /// The load is dropped before the nodes.
    load: Option<Load>,
    /// The processes of both clusters.
    cluster: Cluster,
    shell: Shell,
    sites: [Site; 2],
    /// The site that the clients use.
    active: usize,
    mirror: Mirror,
    /// The last copy of the active site's disks, until the other site takes over.
    snapshot: Option<Snapshot>,
    faults: Faults,
    /// Whether a node's clock has ever been ahead. The transaction markers of that time keep its
    /// timestamps.
    had_clock_ahead: bool,
    is_upgraded: bool,
    /// Whether the release under test has a schema registry.
    knows_schemas: bool,
    /// Whether the release under test has schedule topics.
    knows_schedules: bool,
    /// The topics that certainly exist on the active site.
    topics: BTreeMap<Topic, Uuid>,
    /// The deleted topics that the active site has promised to keep, each with its last moment.
    kept: BTreeMap<Topic, (Uuid, Tick)>,
    deleted_ids: BTreeSet<Uuid>,
    ledger: Arc<Mutex<Ledger>>,
    readers: Readers,
    /// A false "healthy" does not end the lifetime, because it could hide a loss that the next
    /// audit finds.
    false_health: Option<Finding>,
    /// Draws the details of the current step.
    rng: Rng,
}

impl<'a> Operator<'a> {
    fn new(machine: &'a Machine, plan: &'a Plan, dir: &Path) -> Result<Self> {
        fs::create_dir(dir)?;
        fs::write(dir.join("whole.plan"), plan.to_string())?;
        Ok(Self {
            machine,
            plan,
            load: None,
            cluster: sites::prepare(machine, plan, dir)?,
            shell: Shell::new(dir)?,
            sites: Site::both(plan),
            active: 0,
            mirror: Mirror::default(),
            snapshot: None,
            faults: Faults::default(),
            had_clock_ahead: false,
            is_upgraded: !plan.has(Feature::OlderRelease),
            knows_schemas: false,
            knows_schedules: false,
            topics: BTreeMap::new(),
            kept: BTreeMap::new(),
            deleted_ids: BTreeSet::new(),
            ledger: Arc::default(),
            readers: Readers::default(),
            false_health: None,
            rng: Rng::new(0),
        })
    }

    fn play(&mut self, outcome: &mut Outcome) -> Result<()> {
        self.begin().context("at the start")?;
        for line in &self.plan.lines {
            if let Line::Feature(feature) = line {
                outcome.pairs.add(Thing::Feature(*feature), &[]);
            }
        }
        for (kind, seed) in self.plan.steps() {
            if !self.plan.allows(kind) || !self.is_upgraded && !kind.suits_an_older_release() {
                continue;
            }
            outcome.played.lines.push(Line::Step(kind, seed));
            let title = format!("{} {seed}", name(&kind));
            self.shell.note(format!("== {title}"));
            self.play_step(kind, seed, outcome)
                .with_context(|| format!("in `{title}`"))?;
        }
        self.shell.note("== the end");
        self.end().context("at the end")?;
        self.false_health
            .take()
            .map_or(Ok(()), |finding| Err(finding.into()))
    }

    fn play_step(&mut self, kind: Kind, seed: u64, outcome: &mut Outcome) -> Result<()> {
        if !self.faults.admit(kind, self.plan) {
            self.audit()?;
        }
        self.rng = Rng::new(seed);
        self.start_load();
        let faults = self.faults.kinds.clone();
        self.ledger()
            .expect_repeats(kind.may_repeat_deliveries() || !faults.is_empty());
        if self.step(kind)? && kind != Kind::Audit {
            outcome.pairs.add(Thing::Step(kind), &faults);
            outcome.steps_done += 1;
            self.start_load();
            let longest_ms = if kind.is_fault() { 5000 } else { 1500 };
            pause(Rng::new(!seed).below(longest_ms));
        }
        self.check_nodes()
    }

    fn step(&mut self, kind: Kind) -> Result<bool> {
        match kind {
            Kind::Audit => self.audit().map(|()| true),
            Kind::ChangeRetention => self.change_retention(),
            Kind::ChangeCompaction => self.change_compaction(),
            Kind::EraseKeys => self.erase_keys(),
            Kind::TierTopic => self.tier_topic(),
            Kind::AddPartition => self.add_any_partition(),
            Kind::Trim => self.trim(),
            Kind::DeleteTopic => self.delete_any_topic(),
            Kind::RecreateTopic => self.recreate_topic(),
            Kind::UndeleteTopic => self.undelete_topic(),
            Kind::MoveReplicas => self.move_replicas(),
            Kind::MoveController => self.attempt("quorum transfer"),
            Kind::RollingRestart => self
                .heal()
                .and_then(|()| self.roll(self.active))
                .map(|()| true),
            Kind::JoinNode => self.join_node(),
            Kind::RemoveNode => self.remove_node(),
            Kind::LoseNode => self.lose_node(),
            Kind::Upgrade => self.upgrade(),
            Kind::ReadOnly => self.exercise_read_only(),
            Kind::ChangeAcls => self.change_acls(),
            Kind::ChangeUser => self.change_user(),
            Kind::DeleteUser => self.delete_user(),
            Kind::BackUp => self.back_up(),
            Kind::Sweep => self.attempt("remote sweep --yes"),
            Kind::RestoreTopic => self.restore_topic(),
            Kind::RestoreCluster => self.restore_cluster(),
            Kind::RecoverQuorum => self.recover_quorum(),
            Kind::SnapshotDisks => self.snapshot_disks(),
            Kind::ReturnToSnapshot => self.return_to_snapshot(),
            Kind::PauseMirror => self.pause_mirror(),
            Kind::Rehearse => self.rehearse(),
            Kind::Switch => self.switch(),
            Kind::FailOver => self.fail_over(),
            Kind::Reverse => self.reverse(),
            fault => self.cause(fault),
        }
    }

    fn begin(&mut self) -> Result<()> {
        self.knows_schemas = self.knows("schema")?;
        self.knows_schedules = self.knows("schedule")?;
        self.write_secrets()?;
        self.found(self.active)?;
        self.create_topics()?;
        self.grant_first_rights()?;
        self.start_load();
        if self.plan.has(Feature::Standby) {
            self.build_standby()?;
        }
        self.audit()
    }

    /// The last audit needs both clusters, so that their lists of problems can be empty.
    fn end(&mut self) -> Result<()> {
        self.upgrade()?;
        self.resume_mirror()?;
        if !self.reverse()? {
            self.audit()?;
        }
        Ok(())
    }

    fn check_nodes(&mut self) -> Result<()> {
        let findings = self.cluster.take_findings()?;
        ensure!(
            findings.is_empty(),
            Rule::NodeFailed.broken(format!(
                "{}; its log is in {}",
                findings[0],
                self.shell.dir.display()
            ))
        );
        Ok(())
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock()
    }

    fn writer(&self) -> Writer {
        Writer {
            client: self.client(self.active),
            topics: self.topics.clone(),
            ledger: Arc::clone(&self.ledger),
            rng: Rng::new(self.ledger().now()),
        }
    }

    fn start_load(&mut self) {
        if self.load.is_none() {
            self.load = Some(Load::start(
                self.writer(),
                self.plan.has(Feature::Transactions),
                self.has_registry().then(|| self.client(self.active)),
                self.has_timers().then(|| self.writer()),
            ));
        }
    }

    fn stop_load(&mut self) {
        self.load = None;
    }

    fn pick<T: Clone>(&mut self, choices: &[T]) -> Result<T> {
        pick(choices, &mut self.rng).context("there is nothing to choose from")
    }

    /// Runs commands that set facts to these values. After a failure, the facts stay uncertain. No
    /// step changes them again before the next audit, because the failed command may still take
    /// effect.
    fn change(&self, facts: &[(Fact, bool)], commands: &[String]) -> Result<bool> {
        if facts
            .iter()
            .any(|(fact, _)| self.ledger().truth(*fact) == Truth::Maybe)
        {
            return Ok(false);
        }
        for (fact, is_true) in facts {
            if *is_true || self.ledger().truth(*fact) == Truth::Yes {
                self.ledger().set(*fact, Truth::Maybe);
            }
        }
        for command in commands {
            if !self.attempt(command)? {
                return Ok(false);
            }
        }
        for (fact, is_true) in facts {
            self.ledger().set(*fact, (*is_true).into());
        }
        Ok(true)
    }
}
