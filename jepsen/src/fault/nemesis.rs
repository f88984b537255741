//! Carries out the steps of a run on the real cluster.
//!
//! Every wait, such as for a request in flight or for a log line, has a timeout. Every kill hits
//! work in progress. If the node gets no work, for example because none of its partitions has a
//! leader, the scenario ends there.

mod disks;
mod operator;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{Read as _, Seek as _, SeekFrom};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla::clock;
use tokio::time::{sleep, timeout};

use super::cluster::Cluster;
use super::companion::Companion;
use super::plan::{Role, Step, Who};
use super::run::{RECOVER_WITHIN, unrecovered_problem};
use super::scenario::met;
use super::shared::{Shared, TOPIC};
use crate::history::{Datum, Key, Verb};
use crate::rng::Rng;

/// How often the nemesis checks that all nodes still run.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// How often the nemesis polls a log for an awaited line.
const GLANCE_EVERY: Duration = Duration::from_millis(1);
/// The timeout for waiting until produce requests are in flight.
const PRODUCE_WITHIN: Duration = Duration::from_millis(500);
const WORK_WITHIN: Duration = Duration::from_secs(3);
const LINE_WITHIN: Duration = Duration::from_secs(3);
const STOP_WITHIN: Duration = Duration::from_mins(1);
/// The number of requests that should be in flight when a node dies. After `LOOKS` checks, one is
/// enough.
const UNDER_WAY: usize = 3;
const LOOKS: u32 = 50;
/// The longest time, in microseconds, that a node gets to work on those requests.
const AIM_MICROS_MAX: u64 = 1500;

/// The component that injects the faults of a run.
#[derive(Debug)]
pub(super) struct Nemesis {
    pub(super) shared: Rc<Shared>,
    pub(super) cluster: Rc<RefCell<Cluster>>,
    pub(super) companion: Option<Rc<Companion>>,
    pub(super) rng: Rng,
    /// The replication factor.
    pub(super) replication: usize,
    /// The nodes in the order that steps refer to.
    pub(super) order: Vec<i32>,
    /// Whether no step has disturbed the cluster since all replicas were last in sync.
    pub(super) is_whole: bool,
    /// Whether the last step waited for a log line and saw it.
    pub(super) has_seen_line: bool,
    /// The feature level is that of the older release.
    pub(super) is_downgraded: bool,
    /// How often each scenario was begun.
    pub(super) done: BTreeMap<&'static str, u64>,
    /// Each partition's replicas before the first move. Empty if no partition has moved.
    pub(super) homes: Vec<Vec<i32>>,
    /// The length of each node's log when the last step began. Steps that wait for a line do not
    /// update it.
    pub(super) log_ends: BTreeMap<i32, u64>,
}

impl Nemesis {
    /// Runs the steps in order until the run is over, and then heals all faults.
    pub(super) async fn run(mut self, steps: Vec<Step>) -> Result<BTreeMap<&'static str, u64>> {
        for scenario in steps.chunk_by(|_, next| !matches!(next, Step::Begin(_))) {
            self.play(scenario).await?;
        }
        self.wait(Duration::MAX).await?;
        self.carry_out(&Step::Mend).await?;
        Ok(self.done)
    }

    async fn play(&mut self, scenario: &[Step]) -> Result<()> {
        for step in scenario {
            if self.shared.is_over() {
                break;
            }
            if let Step::Kill(who) | Step::PowerCut(who) = step
                && !self.aim_at(*who).await?
            {
                if !self.shared.is_over() {
                    self.shared.meet(met::KILL_LEFT_OUT);
                }
                self.carry_out(&Step::Mend).await?;
                return self.await_whole().await;
            }
            self.carry_out(step).await?;
        }
        Ok(())
    }

    async fn carry_out(&mut self, step: &Step) -> Result<()> {
        let is_harmless = matches!(
            step,
            Step::Begin(_)
                | Step::Wait(_)
                | Step::Order(_)
                | Step::AwaitProduce(_)
                | Step::AwaitLine(..)
                | Step::AwaitWhole
                // After a harmful step, `is_whole` is already false.
                | Step::Mend
        );
        self.is_whole &= is_harmless;
        if !matches!(step, Step::AwaitLine(..)) {
            self.log_ends = self.cluster.borrow().log_ends();
        }
        self.has_seen_line = false;
        match step {
            Step::Begin(name) => {
                *self.done.entry(name).or_default() += 1;
                self.record("scenario", Datum::Text((*name).to_owned()));
            }
            Step::Wait(time) => self.wait(*time).await?,
            Step::Order(roles) => self.order(*roles),
            Step::AwaitProduce(place) => self.await_produce(*place).await,
            Step::AwaitLine(place, text) => {
                for id in self.nodes(Who::At(*place)) {
                    self.has_seen_line = self.await_line(id, text, LINE_WITHIN).await?;
                }
            }
            Step::AwaitWhole => self.await_whole().await?,
            Step::Kill(who) => {
                self.each(*who, "kill", |this, id| this.cluster.borrow_mut().kill(id))?;
            }
            Step::PowerCut(who) => {
                self.each(*who, "cut-power", |this, id| {
                    this.shared.meet(met::POWER_CUT);
                    this.cluster.borrow_mut().cut_power(id)
                })?;
            }
            Step::Stop(who) => {
                let ids = self.nodes(*who);
                self.record("stop", numbers(&ids));
                stop(&self.shared, &self.cluster, &ids).await?;
            }
            Step::Wipe(who) => self.each(*who, "wipe", |this, id| {
                this.shared.meet(met::NEW_DISK);
                this.cluster.borrow_mut().wipe(id)
            })?,
            Step::Damage(who) => self.damage(*who)?,
            Step::BackUp(who) => self.each(*who, "back-up", |this, id| {
                this.cluster.borrow().back_up(id)
            })?,
            Step::Restore(who) => self.each(*who, "restore", |this, id| {
                this.shared.meet(met::OLDER_DIRECTORY);
                this.cluster.borrow_mut().restore(id)
            })?,
            Step::RemoveDisk(who, absence) => self.each(*who, absence.name(), |this, id| {
                this.cluster.borrow_mut().set_absence(id, Some(*absence))
            })?,
            Step::ReturnDisk(who) => self.return_disk(*who)?,
            Step::Start(who) => self.start_nodes(*who)?,
            Step::Pause(who) => {
                self.each(*who, "pause", |this, id| {
                    this.cluster.borrow_mut().pause(id)
                })?;
            }
            Step::Resume(who) => self.each(*who, "resume", |this, id| {
                this.cluster.borrow_mut().resume(id)
            })?,
            Step::Cut(from, to, traffic) => {
                self.links(*from, *to, "cut", |cluster, from, to| {
                    cluster.network().cut(from, to, *traffic)
                })?;
            }
            Step::Lose(from, to, percent) => {
                self.links(*from, *to, "lose-packets", |cluster, from, to| {
                    cluster.network().lose(from, to, *percent)
                })?;
            }
            Step::Delay(from, to, percent) => {
                self.links(*from, *to, "delay-packets", |cluster, from, to| {
                    cluster.network().delay(from, to, *percent)
                })?;
            }
            Step::SetClock(who, seconds) => self.each(*who, "set-clock", |this, id| {
                this.shared.meet(met::CLOCK_JUMP);
                this.cluster.borrow().set_clock(id, *seconds)
            })?,
            Step::CutClients(who) => self.each(*who, "cut-clients", |this, id| {
                this.cluster.borrow().network().cut_clients(id)
            })?,
            Step::HealLinks => {
                self.record("heal-links", Datum::Nil);
                self.cluster.borrow().network().heal()?;
            }
            Step::Calls(order) => self.each(Who::All, order.name(), |this, id| {
                this.cluster.borrow().order_relay(id, *order);
                Ok(())
            })?,
            Step::Disk(who, fault) => self.each(*who, fault.name(), |this, id| {
                this.cluster.borrow_mut().set_disk_fault(id, Some(*fault))
            })?,
            Step::HealDisks => {
                self.record("heal-disks", Datum::Nil);
                self.cluster.borrow_mut().heal_disks()?;
            }
            Step::Avoid(who) => {
                let ids = self.nodes(*who);
                self.record("avoid", numbers(&ids));
                self.shared.avoided.replace(ids);
            }
            Step::AskTheAvoided => {
                self.record("ask-the-avoided", Datum::Nil);
                self.shared.are_avoided_asked.set(true);
            }
            Step::SpreadLeaders => {
                self.record("spread-leaders", Datum::Nil);
                // If the request fails, the leaders just stay where they are.
                let _ = self.shared.elect_preferred().await;
            }
            Step::Move => self.move_partitions().await,
            Step::MoveBack => self.move_back().await,
            Step::MoveToDirectory(who, number) => {
                self.move_to_directory(*who, *number, |_| true).await;
            }
            Step::SpreadOverDisks => self.spread_over_disks().await,
            Step::Downgrade => self.downgrade().await?,
            Step::Install(who, build) => self.install(&self.nodes(*who), *build)?,
            Step::Grow => self.grow().await?,
            Step::Decommission(place) => {
                for id in self.nodes(Who::At(*place)) {
                    self.decommission(id).await;
                }
            }
            Step::Mend => {
                self.return_disks_in_turn().await?;
                self.record("mend", Datum::Nil);
                self.cluster.borrow_mut().mend()?;
                self.finish_repairs().await?;
                self.finish_upgrade().await?;
                self.shrink().await?;
                self.move_back().await;
                self.shared.avoided.take();
                self.shared.are_avoided_asked.set(false);
            }
        }
        Ok(())
    }

    fn start_nodes(&mut self, who: Who) -> Result<()> {
        self.each(who, "start", |this, id| {
            let mut cluster = this.cluster.borrow_mut();
            if cluster.has_ended(id)? && cluster.will_lack_logs_of(id, TOPIC) {
                this.shared.meet(met::MISSING_DISK);
            }
            cluster.start_node(id)
        })
    }

    fn record(&self, name: &'static str, what: Datum) {
        self.tell_companion(&format!("{name} {what}"));
        self.shared.recorder.borrow_mut().nemesis(name, what);
    }

    fn tell_companion(&self, line: &str) {
        if let Some(companion) = &self.companion {
            companion.tell(line);
        }
    }

    /// Records the step in the history, and applies `act` to each selected node in turn.
    fn each(
        &mut self,
        who: Who,
        name: &'static str,
        mut act: impl FnMut(&Self, i32) -> Result<()>,
    ) -> Result<()> {
        let ids = self.nodes(who);
        self.record(name, numbers(&ids));
        for id in ids {
            act(self, id).with_context(|| format!("{name} node {id}"))?;
        }
        Ok(())
    }

    /// Records the step in the history, and applies `act` to every link from a node in `from` to a
    /// node in `to`.
    fn links(
        &mut self,
        from: Who,
        to: Who,
        name: &'static str,
        act: impl Fn(&Cluster, i32, i32) -> Result<()>,
    ) -> Result<()> {
        let from = self.nodes(from);
        let to = self.nodes(to);
        self.record(name, Datum::Vector(vec![numbers(&from), numbers(&to)]));
        for from in &from {
            for to in to.iter().filter(|to| *to != from) {
                act(&self.cluster.borrow(), *from, *to)?;
            }
        }
        Ok(())
    }

    fn nodes(&self, who: Who) -> Vec<i32> {
        let at = |place: usize| self.order.get(place).copied();
        match who {
            Who::At(place) => at(place).into_iter().collect(),
            Who::AllBut(place) => {
                let but = at(place);
                let all = self.order.iter().copied();
                all.filter(|id| Some(*id) != but).collect()
            }
            Who::All => self.order.clone(),
        }
    }

    /// Orders the nodes, with one node for each role first. If no remaining node has a role, any
    /// node takes its place.
    fn order(&mut self, roles: [Role; 2]) {
        let mut left = self.cluster.borrow().ids();
        let view = self.shared.view.borrow();
        self.order.clear();
        for role in roles {
            let candidates = match role {
                Role::Leader(key) => view.leader(Key(key)).into_iter().collect(),
                Role::Follower(key) => {
                    let known = view.partition(Key(key));
                    let members = known.map_or_default(|known| known.isr.clone());
                    let leader = view.leader(Key(key));
                    let is_follower = |id: &i32| Some(*id) != leader;
                    members.into_iter().filter(is_follower).collect()
                }
                Role::Controller => view.controller.into_iter().collect(),
                Role::Any => Vec::new(),
            };
            let fitting: Vec<_> = candidates
                .into_iter()
                .filter(|id| left.contains(id))
                .collect();
            let pool = if fitting.is_empty() { &left } else { &fitting };
            if let Some(chosen) = pool.get(self.rng.index(pool.len())).copied() {
                left.retain(|id| *id != chosen);
                self.order.push(chosen);
            }
        }
        while !left.is_empty() {
            self.order
                .push(left.swap_remove(self.rng.index(left.len())));
        }
    }

    /// Waits until the nodes that are about to be killed have work in progress, unless the previous
    /// step saw some, and counts their deaths. Returns false if one of them gets no work.
    async fn aim_at(&self, who: Who) -> Result<bool> {
        let mut ids = Vec::new();
        for id in self.nodes(who) {
            if !self.cluster.borrow_mut().has_ended(id)? {
                ids.push(id);
            }
        }
        let is_at_work = |id: &i32| self.has_seen_line || self.shared.is_written_to(*id);
        let at_work = async {
            while !ids.iter().all(is_at_work) {
                self.shared.sent.notified().await;
            }
        };
        if timeout(WORK_WITHIN, at_work).await.is_err() {
            return Ok(false);
        }
        for id in &ids {
            self.shared.meet(met::DEATH);
            self.shared.meet(met::AIMED_DEATH);
            if self.shared.under_way(*id, Verb::Send) > 0 {
                self.shared.meet(met::DEATH_AT_WORK);
            }
        }
        Ok(true)
    }

    /// Waits, at most until the run ends. Meanwhile it reports and restarts nodes that have exited.
    async fn wait(&mut self, duration: Duration) -> Result<()> {
        let until = clock::uptime().saturating_add(duration);
        loop {
            supervise_nodes(&self.shared, &self.cluster)?;
            let left = until.saturating_sub(clock::uptime());
            if left.is_zero() || self.shared.is_over() {
                return Ok(());
            }
            sleep(left.min(LOOK_EVERY)).await;
        }
    }

    /// Returns just after produce requests have been sent, before any client can read an answer.
    async fn await_produce(&mut self, place: usize) {
        let Some(id) = self.order.get(place).copied() else {
            return;
        };
        let sent = async {
            for look in 0.. {
                self.shared.sent.notified().await;
                let wanted = if look < LOOKS { UNDER_WAY } else { 1 };
                if self.shared.under_way(id, Verb::Send) >= wanted {
                    return;
                }
            }
        };
        let _ = timeout(PRODUCE_WITHIN, sent).await;
        let aim = Duration::from_micros(self.rng.below(AIM_MICROS_MAX));
        #[expect(
            clippy::disallowed_methods,
            reason = "clients must not read answers meanwhile, and timers are too coarse"
        )]
        std::thread::sleep(aim);
    }

    /// Whether the line came in time, and before the end of the run.
    async fn await_line(&self, id: i32, text: &str, within: Duration) -> Result<bool> {
        let path = self.cluster.borrow().log_of(id).map(ToOwned::to_owned);
        let mut log = File::open(path.context("no such node")?).context("read a node's log")?;
        // The line may already be there, because the step that causes it takes time too. So start
        // at the log's end from before that step.
        let end = self.log_ends.get(&id).copied().unwrap_or(0);
        log.seek(SeekFrom::Start(end))
            .context("read a node's log")?;
        let until = clock::uptime() + within;
        let mut news = String::new();
        while clock::uptime() < until && !self.shared.is_over() {
            log.read_to_string(&mut news).context("read a node's log")?;
            if news.contains(text) {
                return Ok(true);
            }
            // Keep an incomplete last line, because its rest may arrive with the next read.
            let last = news.rfind('\n').map_or(0, |end| end + 1);
            news.drain(..last);
            sleep(GLANCE_EVERY).await;
        }
        Ok(false)
    }

    async fn await_whole(&mut self) -> Result<()> {
        if self.is_whole {
            return Ok(());
        }
        let shared = Rc::clone(&self.shared);
        tokio::select! {
            whole = shared.become_whole(self.replication, RECOVER_WITHIN) => {
                self.is_whole = whole.is_some();
                if self.is_whole {
                    self.tell_companion("whole");
                } else {
                    shared.problem(unrecovered_problem());
                }
                Ok(())
            }
            // The run is over.
            waited = self.wait(Duration::MAX) => waited,
        }
    }
}

/// Reports the nodes' findings as problems, and restarts the nodes that exited unexpectedly.
pub(super) fn supervise_nodes(shared: &Shared, cluster: &RefCell<Cluster>) -> Result<()> {
    for problem in cluster.borrow_mut().take_findings()? {
        shared.problem(problem);
    }
    Ok(())
}

/// Stops nodes cleanly, and returns whether all stopped in time. A node that takes too long is
/// reported as a problem and killed.
pub(super) async fn stop(shared: &Shared, cluster: &RefCell<Cluster>, ids: &[i32]) -> Result<bool> {
    for id in ids {
        cluster.borrow_mut().stop(*id)?;
    }
    let until = clock::uptime() + STOP_WITHIN;
    let mut are_in_order = true;
    for id in ids {
        while !cluster.borrow_mut().has_ended(*id)? {
            if clock::uptime() > until {
                are_in_order = false;
                shared.problem(format!("node {id} did not stop within {STOP_WITHIN:?}"));
                cluster.borrow_mut().kill(*id)?;
            }
            sleep(GLANCE_EVERY).await;
        }
    }
    Ok(are_in_order)
}

fn numbers(ids: &[i32]) -> Datum {
    Datum::Vector(ids.iter().map(|id| Datum::Int(i64::from(*id))).collect())
}
