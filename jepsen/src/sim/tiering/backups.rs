//! B3: every backup that is within its retention, or pinned, or the newest one, can be restored
//! from the store alone.

use std::collections::BTreeSet;

use ottla::metadata::MetadataImage;
use ottla::metadata::remote::BackupRef;
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::catalog::{self, Retention};
use ottla_remote::{Error, Result};

use super::audit::{Nonces, at_once};
use super::world::{Cluster, NODE_COUNT, World};

const MONTH_MS: i64 = 30 * 86_400_000;

/// A node whose clock or settings would expire backups too early.
#[derive(Clone, Copy)]
pub(super) struct Misled {
    node: usize,
    ahead_ms: i64,
    has_other_settings: bool,
}

impl World {
    pub(super) async fn pin(self, node: usize) -> Result<()> {
        let id = *self
            .cluster
            .borrow()
            .audit
            .backups
            .keys()
            .next_back()
            .ok_or(Error::Outdated)?;
        catalog::set_pin(&self.bucket_of(node), id, true).await?;
        let mut cluster = self.cluster.borrow_mut();
        // A sweep on another node may already have found an older backup expired.
        if cluster.is_young(id) {
            cluster.audit.pins.insert(id);
            self.sim.count("backup pinned");
        }
        Ok(())
    }
}

impl Cluster {
    pub(super) fn mislead(&mut self, node: Option<usize>) {
        self.misled = node.map(|node| {
            let ahead_ms = [0, 0, 25_000, MONTH_MS, -MONTH_MS][self.sim.index(5)];
            self.sim.count(if ahead_ms == 0 {
                "differing retention"
            } else {
                "wrong clock"
            });
            Misled {
                node,
                ahead_ms,
                has_other_settings: ahead_ms == 0,
            }
        });
    }

    /// Each node's answer when a sweep asks for its retention. No node doubts its own clock.
    pub(super) fn retentions(&self) -> [Retention; NODE_COUNT] {
        std::array::from_fn(|node| {
            let misled = self.misled.filter(|it| it.node == node);
            let now_ms = self.sim.now() + misled.map_or(0, |it| it.ahead_ms);
            let setting = if misled.is_some_and(|it| it.has_other_settings) {
                0
            } else {
                self.shape.backup_retention_ms
            };
            Retention {
                now_ms: Some(now_ms),
                setting_ms: Some(setting.unsigned_abs()),
                from_ms: now_ms - setting,
                keeps_newest: misled.is_none(),
            }
        })
    }

    fn is_young(&self, id: i64) -> bool {
        id + self.shape.backup_retention_ms >= self.sim.now()
    }

    /// Stops requiring the backups that have expired by the true time and settings.
    pub(super) fn release_backups(&mut self) {
        let mut backups = std::mem::take(&mut self.audit.backups);
        let newest = self
            .view
            .image
            .remote()
            .backups()
            .last()
            .map(|it| it.object.number);
        backups.retain(|id, _| {
            self.is_young(*id) || self.audit.pins.contains(id) || Some(*id) == newest
        });
        self.audit.backups = backups;
    }

    pub(super) fn audit_backup(&mut self, stored: &BackupRef) {
        if let Some(backup) = self
            .sim
            .require("T3", at_once(self.bucket(true).backup(stored)))
        {
            let mut needed = self.compare(&backup, &self.audit.ledger.needed);
            needed.insert(stored.object.nonce);
            self.audit.backups.insert(backup.moment_ms, needed);
            self.sim.count("backup recorded");
        }
    }

    pub(super) fn is_recorded(&self, id: i64) -> bool {
        self.view
            .image
            .remote()
            .backups()
            .any(|it| it.object.number == id)
    }

    /// Reads every promised backup without the metadata, as a restore does, and compares all of its
    /// records.
    pub(super) fn audit_restores(&self) {
        let bucket = self.bucket(true);
        let entries =
            at_once(catalog::entries(&bucket, &MetadataImage::default())).unwrap_or_default();
        for &id in self.audit.backups.keys() {
            let entry = entries
                .iter()
                .find(|it| it.id == id)
                .ok_or_else(|| Error::Missing(format!("of backup {id}")));
            if let Some((backup, _)) = self
                .sim
                .require("B3", entry.and_then(|it| at_once(it.read(&bucket))))
            {
                self.compare(&backup, &Nonces::new());
                self.sim.count("backup restored exactly");
                self.sim
                    .count_if(!self.is_recorded(id), "forgotten backup restored exactly");
                self.sim.count_if(
                    !self.is_young(id) && self.audit.pins.contains(&id),
                    "pinned backup restored beyond its retention",
                );
            }
        }
    }

    /// The objects that may stay after the last sweep: those of the promised backups, and of any
    /// whose pin has landed late.
    pub(super) fn kept_by_backups(&self) -> (BTreeSet<i64>, Nonces) {
        let bucket = self.bucket(true);
        let mut nonces = Nonces::new();
        let mut ids = at_once(catalog::pins(&bucket)).unwrap_or_default();
        ids.extend(self.audit.backups.keys());
        for entry in at_once(catalog::entries(&bucket, &self.view.image))
            .unwrap_or_default()
            .iter()
            .filter(|it| ids.contains(&it.id))
        {
            if let Some((backup, _)) = self.sim.require("B3", at_once(entry.read(&bucket))) {
                nonces.extend(self.compare(&backup, &Nonces::new()));
            }
        }
        (ids, nonces)
    }

    /// Checks that a backup holds exactly the records of its cut, and returns their objects.
    fn compare(&self, backup: &Backup, verified: &Nonces) -> Nonces {
        let cut = &self.audit.cuts[&backup.moment_ms];
        let is_whole = backup
            .logs
            .iter()
            .all(|it| (it.copy.start, it.copy.end) == (cut.start, cut.end()));
        self.sim.check(
            is_whole,
            "B1",
            format_args!("backup {} has other offsets than its cut", backup.moment_ms),
        );
        let objects = backup
            .logs
            .iter()
            .flat_map(LogBackup::logs)
            .flat_map(|(directory, log)| self.verify(directory, log, cut, verified));
        objects.map(|it| it.nonce).collect()
    }
}
