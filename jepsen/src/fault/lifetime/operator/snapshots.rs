//! Snapshots of all disks of the active site, and the return to one.
//!
//! The site's store goes back with its disks. The site therefore needs no recovery and keeps its
//! incarnation, and only the standby can notice what has happened.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};

use super::audit::as_finding;
use super::backups::Backup;
use super::mirrors::MIRROR;
use super::{Operator, PATIENCE};
use crate::fault::damage;
use crate::fault::lifetime::command::items;
use crate::fault::lifetime::ledger::{Fact, Rule, Tick};
use crate::fault::lifetime::plan::Feature;
use crate::fault::lifetime::readers::position;
use crate::fault::lifetime::topics::Topic;
use crate::fault::lifetime::{pause, retry};
use crate::lossy::remove_dir;

/// A process that was sent `SIGSTOP` has finished its system calls after this time.
const FREEZE_MS: u64 = 200;
/// The time allowed for several syncs of the mirror, during which it must change nothing.
const MIRROR_WATCH_MS: u64 = 3000;

#[derive(Debug)]
pub(super) struct Snapshot {
    /// The time during which the disks were copied.
    period: RangeInclusive<Tick>,
    is_grown: bool,
    backups: Vec<Backup>,
}

/// One thing that clients see on the standby.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    Fact(Fact, bool),
    End(Topic, i32, i64),
    Position(Topic, i32, i64),
}

impl Operator<'_> {
    /// The directories of the active site, each with the place of its copy.
    fn disks(&self) -> Result<BTreeMap<PathBuf, PathBuf>> {
        let copies = self.shell.dir.join("snapshot");
        let dirs = self.cluster.data_dirs();
        let mut disks = BTreeMap::from([(self.store(self.active), copies.join("store"))]);
        for node in self.nodes(self.active) {
            let disk = dirs[&node][0]
                .parent()
                .context("a data directory is on no disk")?;
            disks.insert(disk.to_owned(), copies.join(node.to_string()));
        }
        Ok(disks)
    }

    /// Copies the disks under load, while all nodes are either stopped or frozen.
    pub(super) fn snapshot_disks(&mut self) -> Result<bool> {
        self.heal()?;
        let nodes = self.nodes(self.active);
        let began = self.ledger().now();
        if self.rng.chance(50) {
            self.shell.note("the nodes are frozen for the snapshot");
            nodes
                .iter()
                .try_for_each(|node| self.cluster.pause(*node))?;
            pause(FREEZE_MS);
        } else {
            self.shell.note("the nodes stop for the snapshot");
            nodes.iter().try_for_each(|node| self.cluster.stop(*node))?;
            nodes.iter().try_for_each(|node| self.await_stop(*node))?;
        }
        for (disk, copy) in self.disks()? {
            remove_dir(&copy)?;
            damage::copy(&disk, &copy)?;
        }
        let period = began..=self.ledger().now();
        let site = &self.sites[self.active];
        self.snapshot = Some(Snapshot {
            period,
            is_grown: site.is_grown,
            backups: site.backups.clone(),
        });
        nodes
            .iter()
            .try_for_each(|node| self.cluster.resume(*node))?;
        self.heal().map(|()| true)
    }

    pub(super) fn return_to_snapshot(&mut self) -> Result<bool> {
        let Some(snapshot) = self.snapshot.take() else {
            return Ok(false);
        };
        self.resume_mirror()?;
        if self.mirror.is_following() {
            self.return_under_mirror(snapshot)?;
        } else {
            self.put_back(snapshot)?;
        }
        self.audit().map(|()| true)
    }

    fn put_back(&mut self, snapshot: Snapshot) -> Result<()> {
        let active = self.active;
        self.lose_site()?;
        self.wipe_all(active)?;
        self.sites[active].is_grown = snapshot.is_grown;
        self.sites[active].backups = snapshot.backups;
        self.shell.note("the disks return to their snapshot");
        for (disk, copy) in self.disks()? {
            remove_dir(&disk)?;
            std::fs::rename(copy, disk)?;
        }
        self.ledger().rewind(
            &snapshot.period,
            |fact| !matches!(fact, Fact::OpensLogin { site, .. } if site != active),
        );
        self.ledger().forget_undone_ids();
        self.mirror.forget_promotion();
        Ok(())
    }

    /// Returns to a snapshot while the standby has the records that this undoes. The mirror must
    /// stop, and the standby must keep everything until the operator decides.
    fn return_under_mirror(&mut self, snapshot: Snapshot) -> Result<()> {
        let pauses = self.rng.chance(50);
        // The audit writes to every partition, so each copy has records that the snapshot lacks.
        self.audit()?;
        let partitions = self.partitions();
        let before = self.observe_standby(&partitions)?;
        if pauses {
            self.pause_mirror()?;
        }
        self.put_back(snapshot)?;
        self.audit_active()?;
        self.overtake(&before)?;
        let objected = if self.try_to_resume()? {
            retry(PATIENCE, || self.check_mirror_has_stopped())
        } else {
            Ok(())
        };
        pause(MIRROR_WATCH_MS);
        let after = self.observe_standby(&partitions)?;
        ensure!(
            after == before,
            Rule::HistoriesMixed.broken(format!(
                "the standby has followed a source that returned to a snapshot, from {:?} to {:?}",
                &before - &after,
                &after - &before
            ))
        );
        objected.map_err(|error| Rule::HistoriesMixed.broken(error))?;
        self.resume_mirror().map(drop)
    }

    fn observe_standby(&self, partitions: &[(Topic, i32)]) -> Result<BTreeSet<Seen>> {
        let facts = self.observe_facts(self.standby())?;
        let mut seen: BTreeSet<_> = facts
            .iter()
            .map(|(fact, is_true)| Seen::Fact(*fact, *is_true))
            .collect();
        let mut client = self.client(self.standby());
        for &(topic, partition) in partitions {
            if !facts.contains(&(Fact::Exists(topic), true)) {
                continue;
            }
            let end = retry(PATIENCE, || client.high_watermark(topic, partition));
            seen.insert(Seen::End(topic, partition, end.map_err(as_finding)?));
            if self.plan.has(Feature::Groups) {
                let offset = retry(PATIENCE, || position(&mut client, topic, partition));
                seen.insert(Seen::Position(
                    topic,
                    partition,
                    offset.map_err(as_finding)?,
                ));
            }
        }
        Ok(seen)
    }

    /// Writes until each log is longer than its copy, so that the offsets alone do not reveal the
    /// new history.
    fn overtake(&self, standby: &BTreeSet<Seen>) -> Result<()> {
        let mut writer = self.writer();
        let partitions = self.partitions();
        for seen in standby {
            let &Seen::End(topic, partition, copied) = seen else {
                continue;
            };
            let mut is_behind = partitions.contains(&(topic, partition));
            while is_behind {
                let (end, _) =
                    retry(PATIENCE, || writer.write(topic, partition, None)).map_err(as_finding)?;
                is_behind = end <= copied;
            }
        }
        Ok(())
    }

    fn check_mirror_has_stopped(&self) -> Result<()> {
        let reply = self.ottla(self.standby(), &format!("mirror status {MIRROR}"))?;
        let mut partitions = items(&reply.json["mirrors"][0]["topics"])
            .flat_map(|topic| items(&topic["partitions"]));
        ensure!(
            !reply.is_ok && partitions.any(|one| one["state"] == "stopped"),
            "the source has returned to a snapshot, but the mirror's status shows no stopped partition"
        );
        Ok(())
    }
}
