//! The actions with backups: making them, and restoring a topic or the whole cluster.

use std::ops::RangeInclusive;

use anyhow::Result;

use super::Operator;
use crate::fault::lifetime::command::{items, number, string};
use crate::fault::lifetime::ledger::{Fact, Rule, Tick, Truth};
use crate::fault::lifetime::plan::{Feature, Kind, pick};
use crate::fault::lifetime::topics::names;

/// A backup that `ottla backup now` has confirmed. None expires within a lifetime.
#[derive(Clone, Debug)]
pub(super) struct Backup {
    id: i64,
    /// The time during which the command ran.
    period: RangeInclusive<Tick>,
    /// Whether it belongs to the present cluster, and not to one from before a restore.
    is_own: bool,
}

impl Operator<'_> {
    pub(super) fn back_up(&mut self) -> Result<bool> {
        // A single node would timestamp the backup with its wrong clock, and then rightly report a
        // problem with that backup for years.
        if self.faults.kinds.contains(&Kind::WrongClock) && !self.plan.has(Feature::Replication) {
            return Ok(false);
        }
        let full = if self.rng.chance(15) { "--full" } else { "" };
        let began = self.ledger().now();
        let Some(receipt) = self.demand(&format!("backup now {full}"))? else {
            return Ok(false);
        };
        let backup = Backup {
            id: number(&receipt["moment_ms"])?,
            period: began..=self.ledger().now(),
            is_own: true,
        };
        self.sites[self.active].backups.push(backup);
        Ok(true)
    }

    /// Returns the URL of each of these backups, which must all be in the store.
    pub(super) fn locate(&self, site: usize, backups: &[Backup]) -> Result<Vec<String>> {
        if backups.is_empty() {
            return Ok(Vec::new());
        }
        let from = format!("--from=file://{}", self.store(site).display());
        let listed = self.offline(
            self.nodes(site)[0],
            &["cluster", "restore", "--list", &from],
        )?;
        let url = |backup: &Backup| {
            let found = items(&listed.json["backups"]).find(|one| one["moment_ms"] == backup.id);
            let found = found.ok_or_else(|| {
                Rule::BackupLost.broken(format!(
                    "the store no longer has the backup {}. {}",
                    backup.id,
                    listed.errors.trim()
                ))
            })?;
            Ok(string(&found["url"]).to_owned())
        };
        backups.iter().map(url).collect()
    }

    fn any_backup(&mut self) -> Option<Backup> {
        let backups = &self.sites[self.active].backups;
        if self.rng.chance(60) {
            backups.last().cloned()
        } else {
            pick(backups, &mut self.rng)
        }
    }

    /// Replaces a topic with its state in a backup.
    pub(super) fn restore_topic(&mut self) -> Result<bool> {
        let Some(Backup {
            id,
            period,
            is_own: true,
        }) = self.any_backup()
        else {
            return Ok(false);
        };
        let held: Vec<_> = names()
            .filter(|topic| self.ledger().during(Fact::Exists(topic), &period) == Truth::Yes)
            .collect();
        let Some(topic) = pick(&held, &mut self.rng) else {
            return Ok(false);
        };
        self.heal()?;
        if !self.knows("backup restore")? || !self.delete_topic(topic)? {
            return Ok(false);
        }
        self.start_load();
        let receipt = self.insist(
            self.active,
            &format!("backup restore {topic} --backup {id}"),
        )?;
        // Earlier releases and feature levels restore no positions.
        let has_groups = receipt["restored_groups"].is_array();
        self.ledger().rewind(&period, |fact| {
            let is_position = matches!(fact, Fact::Committed(..) | Fact::Finished(..));
            fact.topic() == Some(topic) && (has_groups || !is_position)
        });
        self.use_new_topic(topic);
        Ok(true)
    }

    /// All disks are lost under load, and the cluster starts again from a backup.
    pub(super) fn restore_cluster(&mut self) -> Result<bool> {
        let Some(backup) = self.any_backup() else {
            return Ok(false);
        };
        let active = self.active;
        self.lose_site()?;
        self.wipe_all(active)?;
        let url = self.locate(active, std::slice::from_ref(&backup))?.concat();
        for node in self.nodes(active) {
            let restored = self.offline(
                node,
                &[
                    "cluster",
                    "restore",
                    "--from",
                    &url,
                    "--backup",
                    &backup.id.to_string(),
                ],
            )?;
            restored
                .ok()
                .map_err(|error| Rule::BackupLost.broken(error))?;
        }
        self.ledger().rewind(
            &backup.period,
            |fact| !matches!(fact, Fact::OpensLogin { site, .. } if site != active),
        );
        for backup in &mut self.sites[active].backups {
            backup.is_own = false;
        }
        self.mirror.forget_promotion();
        self.audit().map(|()| true)
    }
}
