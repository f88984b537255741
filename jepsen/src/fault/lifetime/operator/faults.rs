//! Injects and clears the faults. A fault lasts until the next audit, or until an action needs an
//! intact cluster.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Result, bail};

use super::Operator;
use crate::fault::damage;
use crate::fault::lifetime::ledger::Fact;
use crate::fault::lifetime::pause;
use crate::fault::lifetime::plan::{Kind, Plan, pick};
use crate::fault::lifetime::topics::SCRATCH;
use crate::fault::network::{Direction, Port, Rejection};
use crate::fault::plan::{Disk, Traffic};

const FAULTS_MAX: usize = 3;
const YEAR_SECONDS: i64 = 365 * 86_400;

/// The mistakes in one node's configuration: a key, and its wrong value.
const MISTAKES: [(&str, &str); 3] = [
    ("log.retention.ms", "604800000"),
    ("backup.retention.ms", "1s"),
    ("authorizer.class.name", "off"),
];
/// The lines that a node may lack without any harm. The first one is listed twice, because the
/// load's old records show at once if it is not carried over.
const OMISSIONS: [&str; 5] = [
    "log.retention.ms=",
    "log.retention.ms=",
    "backup.retention.ms=",
    "delete.topic.retention.free.percent=",
    "flush.on.ack=",
];

#[derive(Debug, Default)]
pub(super) struct Faults {
    /// The faults since the last audit.
    pub(super) kinds: Vec<Kind>,
    pub(super) are_lasting: bool,
    /// Whether the quorum was recovered since the last audit, after which a transaction may hang.
    pub(super) has_recovered: bool,
    /// The node of the latest fault.
    pub(super) victim: Option<i32>,
    /// The node whose data a fault has destroyed since the last audit.
    pub(super) destroyed: Option<i32>,
    /// The node with wrong settings, and one bit for each of its [`MISTAKES`].
    pub(super) misconfigured: Option<(i32, u64)>,
    /// The nodes that lack a line, and the start of that line.
    without_line: Option<(Vec<i32>, &'static str)>,
    /// The nodes whose `--data` does not list their second disk.
    pub(super) without_second_disk: Vec<i32>,
    /// The original paths of the store and of the object that a fault has moved away.
    pub(super) hidden_store: Option<PathBuf>,
    hidden_object: Option<PathBuf>,
}

impl Faults {
    /// Whether a step may begin without an audit before it. Two wrong clocks, for example, would be
    /// a majority.
    pub(super) fn admit(&self, kind: Kind, plan: &Plan) -> bool {
        let is_one_too_many = plan.survives_only_one_fault() && kind.disturbs_replication();
        let clashes = |other: &Kind| {
            *other == kind && kind != Kind::Kill
                || other.is_destructive() && kind.is_destructive()
                || other.disturbs_replication() && is_one_too_many
        };
        !kind.is_fault() || self.kinds.len() < FAULTS_MAX && !self.kinds.iter().any(clashes)
    }

    /// Applies the node's configuration mistakes to a `KEY=VALUE` pair. Returns `None` if the
    /// setting is left out.
    pub(super) fn garble(&self, node: i32, pair: String) -> Option<String> {
        if let Some((nodes, line)) = &self.without_line
            && nodes.contains(&node)
            && pair.starts_with(line)
        {
            return None;
        }
        let bits = self
            .misconfigured
            .filter(|(id, _)| *id == node)
            .map_or(0, |(_, bits)| bits);
        match MISTAKES
            .iter()
            .zip(0..)
            .find(|((key, _), bit)| bits >> bit & 1 == 1 && pair.starts_with(key))
        {
            Some(((key, value), _)) => Some(format!("{key}={value}")),
            None => Some(pair),
        }
    }
}

impl Operator<'_> {
    pub(super) fn cause(&mut self, kind: Kind) -> Result<bool> {
        let nodes = self.nodes(self.active);
        // The first node is chosen more often, because it makes the backups and is usually the
        // controller.
        let node = self.pick(&[&nodes[..], &nodes[..1], &nodes[..1]].concat())?;
        self.shell.note(format!(
            "if this fault needs one node, it takes node {node}"
        ));
        match kind {
            Kind::Kill => self.cluster.kill(node)?,
            Kind::Freeze => self.cluster.pause(node)?,
            Kind::CrashAll => self.crash(&nodes, false)?,
            Kind::PowerCut => self.crash(&[node], true)?,
            Kind::Blackout => self.crash(&nodes, true)?,
            Kind::CutLink => self.cut_links(node, &nodes)?,
            Kind::ClosedPort => self.close_port(node)?,
            Kind::WrongClock => {
                let years = self.pick(&[2, 2, -2])?;
                self.shell.note(format!("the clock jumps by {years} years"));
                self.had_clock_ahead |= years > 0;
                self.cluster.set_clock(node, years * YEAR_SECONDS)?;
            }
            Kind::WrongSettings => {
                self.faults.misconfigured =
                    Some((node, 1 + self.rng.below((1 << MISTAKES.len()) - 1)));
                self.crash(&[node], false)?;
            }
            Kind::MissingLine => self.leave_out_line(node, &nodes)?,
            Kind::FullDisk => self.cluster.set_disk_fault(node, Some(Disk::Full))?,
            Kind::LostDisk => {
                self.cluster.kill(node)?;
                self.cluster.wipe(node)?;
                self.start(&[node])?;
            }
            Kind::DamagedFiles => self.damage_files(node)?,
            Kind::OldDisk => self.return_to_old_disk(node)?,
            Kind::MissingDisks if self.plan.allows_unclean_elections() => return Ok(false),
            Kind::MissingDisks => self.leave_out_disks(node, &nodes)?,
            Kind::StoreOutage if nodes.iter().all(|node| self.knows_store(*node)) => {
                self.hide_store()?;
            }
            Kind::LostObject if self.hide_object() => {}
            Kind::StandbyCrash if self.mirror.has_standby() => {
                let mut victims = self.nodes(self.standby());
                victims.truncate(1 + self.rng.index(3));
                self.crash(&victims, false)?;
            }
            Kind::StoreOutage | Kind::LostObject | Kind::StandbyCrash => return Ok(false),
            _ => bail!("{kind:?} is not a fault"),
        }
        if kind.is_destructive() && kind != Kind::Blackout {
            self.faults.destroyed = Some(node);
        }
        if matches!(kind, Kind::LostDisk | Kind::DamagedFiles) {
            self.ledger().endangered.insert(SCRATCH);
        }
        self.faults.kinds.push(kind);
        self.faults.are_lasting = true;
        self.faults.victim = Some(node);
        Ok(true)
    }

    /// The nodes die together, and start again at once.
    fn crash(&mut self, nodes: &[i32], loses_power: bool) -> Result<()> {
        for &node in nodes {
            if loses_power {
                self.cluster.cut_power(node)?;
            } else {
                self.cluster.kill(node)?;
            }
        }
        self.start(nodes)
    }

    /// Restarts `node`, or all nodes in turn, without one line of their configuration.
    fn leave_out_line(&mut self, node: i32, nodes: &[i32]) -> Result<()> {
        self.heal()?;
        let settings = self.settings(self.active);
        let mut lines = OMISSIONS.to_vec();
        lines.retain(|line| settings.iter().any(|pair| pair.starts_with(line)));
        let line = self.pick(&lines)?;
        let lacking = self.pick(&[vec![node], nodes.to_vec()])?;
        self.shell
            .note(format!("the nodes {lacking:?} lack the line {line}"));
        self.faults.without_line = Some((lacking.clone(), line));
        for node in lacking {
            self.stop_or_kill_and_start(&[node])?;
            self.cure_errors(self.active)?;
        }
        // Retention runs every second.
        pause(2000);
        Ok(())
    }

    fn cut_links(&mut self, node: i32, nodes: &[i32]) -> Result<()> {
        let traffic = self.pick(&[Traffic::Everything, Traffic::Records])?;
        let count = self.pick(&[1, nodes.len()])?;
        for &other in nodes.iter().filter(|other| **other != node).take(count) {
            self.shell
                .note(format!("the link to node {other} loses {traffic:?}"));
            self.cluster.network().cut(node, other, traffic)?;
            self.cluster.network().cut(other, node, traffic)?;
        }
        Ok(())
    }

    fn close_port(&mut self, node: i32) -> Result<()> {
        let port = self.pick(&[Port::Clients, Port::Quorum])?;
        let direction = self.pick(&[Direction::In, Direction::Out])?;
        let how = self.pick(&[Rejection::Refuse, Rejection::Drop])?;
        self.shell.note(format!(
            "the firewall gets the rule {port:?} {direction:?} {how:?}"
        ));
        self.cluster.network().close(node, port, direction, how)
    }

    /// Damages a node's files after a clean stop. After a crash, the node could not tell damage at
    /// the end of a log from an unfinished write.
    fn damage_files(&mut self, node: i32) -> Result<()> {
        self.heal()?;
        self.stop(node)?;
        let is_busy = |log: &str| !log.starts_with("__");
        for damage in self.cluster.damage(node, is_busy, &mut self.rng)? {
            self.shell.note(damage);
        }
        self.sites[self.active].needs_scrub = true;
        self.start(&[node])
    }

    /// Restarts a node from an older copy of its disk. The manual allows this only while all other
    /// nodes run.
    fn return_to_old_disk(&mut self, node: i32) -> Result<()> {
        self.heal()?;
        let copied_at = self.ledger().now();
        self.stop(node)?;
        self.cluster.back_up(node)?;
        self.start(&[node])?;
        pause(2000);
        self.cure(self.active)?;
        self.stop(node)?;
        self.stop_load();
        self.cluster.restore(node)?;
        // A partition's only replica cannot notice that it has gone back in time.
        let period = copied_at..=self.ledger().now();
        self.ledger()
            .rewind(&period, |fact| matches!(fact, Fact::Record(SCRATCH, _)));
        self.ledger().endangered.insert(SCRATCH);
        self.start(&[node])?;
        self.start_load();
        self.cure(self.active)
    }

    /// Runs all nodes, or all but `node`, without their second disks for a while. No disk loses
    /// anything, so the cluster must become healthy without a command when the disks are back.
    fn leave_out_disks(&mut self, node: i32, nodes: &[i32]) -> Result<()> {
        self.heal()?;
        let others = nodes.iter().copied().filter(|other| *other != node);
        // `node` stops first, so it may fall behind.
        let in_order: Vec<_> = std::iter::once(node).chain(others).collect();
        let lacking = in_order[self.rng.index(2)..].to_vec();
        self.shell
            .note(format!("the nodes {lacking:?} lack their second disks"));
        self.faults.without_second_disk = lacking;
        self.stop_or_kill_and_start(&in_order)?;
        pause(4000 + self.rng.below(8000));
        self.check_health_is_honest()?;
        self.shell.note("the disks are back");
        self.faults.without_second_disk.clear();
        self.stop_or_kill_and_start(&in_order)?;
        let health = format!("cluster health --brokers {} --timeout 5s", nodes.len());
        self.insist(self.active, &health).map(drop)
    }

    fn stop_or_kill_and_start(&mut self, nodes: &[i32]) -> Result<()> {
        if self.rng.chance(50) {
            self.shell.note(format!("the nodes {nodes:?} are killed"));
            return self.crash(nodes, false);
        }
        self.shell.note(format!("the nodes {nodes:?} stop in turn"));
        for &node in nodes {
            self.stop(node)?;
        }
        self.start(nodes)
    }

    /// A file takes the place of the store's directory, so that every request fails.
    fn hide_store(&mut self) -> Result<()> {
        let store = self.store(self.active);
        let hidden = self.shell.dir.join("hidden-store");
        fs::write(&hidden, "")?;
        swap(&store, &hidden)?;
        self.faults.hidden_store = Some(store);
        Ok(())
    }

    fn hide_object(&mut self) -> bool {
        // A sweep may delete files meanwhile, in which case the step is skipped.
        let mut objects = damage::files(&self.store(self.active)).unwrap_or_default();
        objects.retain(|path| {
            path.extension()
                .is_some_and(|end| end == "chunk" || end == "manifest")
        });
        let object = pick(&objects, &mut self.rng);
        self.faults.hidden_object =
            object.filter(|path| fs::rename(path, self.shell.dir.join("hidden-object")).is_ok());
        self.shell
            .note(format!("the store loses {:?}", self.faults.hidden_object));
        self.faults.hidden_object.is_some()
    }

    /// Removes the causes of all faults, but starts no node.
    pub(super) fn end_faults(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.faults.are_lasting) {
            return Ok(());
        }
        self.shell.note("the faults end");
        if self
            .faults
            .kinds
            .iter()
            .any(|kind| matches!(kind, Kind::CutLink | Kind::ClosedPort))
        {
            self.cluster.network().heal()?;
        }
        self.cluster.heal_disks()?;
        for node in self.nodes(self.active) {
            self.cluster.set_clock(node, 0)?;
            self.cluster.resume(node)?;
        }
        if let Some(store) = self.faults.hidden_store.take() {
            swap(&store, &self.shell.dir.join("hidden-store"))?;
        }
        if let Some(object) = self.faults.hidden_object.take() {
            object.parent().map_or(Ok(()), fs::create_dir_all)?;
            fs::rename(self.shell.dir.join("hidden-object"), object)?;
        }
        let without_line = self.faults.without_line.take();
        let mut odd_nodes = without_line.map_or_default(|(nodes, _)| nodes);
        odd_nodes.extend(self.faults.misconfigured.take().map(|(node, _)| node));
        odd_nodes.into_iter().try_for_each(|node| self.stop(node))
    }

    /// Checks what the faults do to clients, ends them, and cures the active site.
    pub(super) fn heal(&mut self) -> Result<()> {
        if self.faults.are_lasting {
            self.check_health_is_honest()?;
            self.check_intruder_is_refused()?;
        }
        self.end_faults()?;
        self.start(&self.nodes(self.active))?;
        self.cure(self.active)
    }

    /// Kills all nodes of the active site under load, and clears the faults of their machines.
    pub(super) fn lose_site(&mut self) -> Result<()> {
        self.shell.note("all nodes of the active site are killed");
        self.kill_all(self.active)?;
        self.stop_load();
        self.kept.clear();
        self.mirror.has_lost_source = true;
        self.end_faults()
    }
}

/// Exchanges two names at once, so that no node can create the directory in between.
fn swap(one: &Path, other: &Path) -> Result<()> {
    use rustix::fs::{CWD, RenameFlags, renameat_with};
    Ok(renameat_with(CWD, one, CWD, other, RenameFlags::EXCHANGE)?)
}
