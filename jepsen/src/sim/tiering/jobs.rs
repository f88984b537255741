//! The tasks that a node runs against the store: uploads, reads, backups and sweeps.

use std::rc::Rc;

use ottla::metadata::remote::{GENERATION_MARGIN, RemoteChange};
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::catalog::{Expiry, Retention};
use ottla_remote::copy::{Progress, Wanted};
use ottla_remote::name::{Directory, Kind};
use ottla_remote::{Error, Result, stamp, sweep, tier};
use ottla_storage::time::WallMillis;

use super::audit::holds;
use super::leader::Term;
use super::world::{Member, World};

impl World {
    pub(super) async fn upload(self, node: usize) -> Result<()> {
        let term = Term::of(&self, node).ok_or(Error::Outdated)?;
        let bucket = self.bucket_of(node);
        while tier::advance(&bucket, &term, 0).await? {}
        Ok(())
    }

    /// T2: a read may fail, but it never returns other records than those that were uploaded.
    pub(super) async fn read(self, node: usize) -> Result<()> {
        self.cluster.borrow_mut().catch_up(node);
        let view = self.view_of(node);
        let bucket = self.bucket_of(node);
        let expected = self.cluster.borrow().uploaded().clone();
        let log = view.log().ok_or(Error::Outdated)?;
        let offset = log.start + self.sim.below(log.end - log.start);
        for chunk in bucket
            .chunks(view.directory(), &log, (offset, i64::MIN), 1)
            .await?
        {
            let bytes = bucket
                .get(view.directory(), Kind::Chunk, &chunk.object)
                .await?;
            self.sim.check(
                holds(&bytes, offset..chunk.extent.end, &expected),
                "T2",
                format_args!("a read at offset {offset} has returned wrong records"),
            );
            self.sim.count("remote records read");
        }
        Ok(())
    }

    pub(super) async fn back_up(self, node: usize) -> Result<()> {
        let view = self.view_of(node);
        let bucket = self.bucket_of(node);
        let skew = if self.sim.fault("backup dated in the future") {
            self.sim.below(10_000)
        } else {
            0
        };
        let moment_ms = self.sim.now() + skew;
        if !self.cluster.borrow_mut().audit.moments.insert(moment_ms) {
            return Err(Error::Outdated);
        }
        let basis = view
            .image
            .remote()
            .backups()
            .last()
            .map(|it| it.object.number);
        let generation = view.store().generation;
        let as_of = WallMillis::from_millis(moment_ms);
        let mut earlier = Vec::new();
        // The history that a recovery has lost may have swept the backups from before it.
        if let Some(newest) = view
            .image
            .remote()
            .backups()
            .last()
            .filter(|it| generation - it.object.generation < GENERATION_MARGIN)
        {
            earlier = bucket.backup(newest).await?.logs;
        }
        let leader = self.cluster.borrow().leader;
        self.cluster.borrow_mut().catch_up(leader);
        let term = Term::of(&self, leader).ok_or(Error::Outdated)?;
        if self.view_of(leader).is_tiered() {
            tier::advance(&bucket, &term, i64::MAX).await?;
        }

        let (view, cut) = term.node().map(|it| (it.view.clone(), it.log.clone()))?;
        let (topic, partition) = view.key();
        let tier = view.log();
        if view.may_have_forgotten()
            || tier.is_some_and(|it| it.inherited_bytes > 0 || it.end < cut.start)
        {
            return Err(Error::Outdated);
        }
        let start = tier.map_or(cut.start, |it| it.end);
        let wanted = Wanted {
            offsets: start..cut.high_watermark.max(start),
            seen_at: as_of,
            compaction: None,
        };
        let earlier = earlier
            .iter()
            .find(|it| it.key() == view.key())
            .map(|it| Progress {
                log: it.copy,
                as_of,
            });
        let mut copy = Progress::towards(earlier, &wanted, &cut);
        self.sim.count_if(
            copy.log.manifest.is_some(),
            "backup extends an earlier copy",
        );
        while !copy
            .step(
                &bucket,
                (Directory::Copies(topic, partition), generation),
                &wanted,
                &cut,
            )
            .await?
        {}

        let logs = vec![LogBackup {
            topic: topic.to_bytes(),
            partition: 0,
            leader_epoch: view.epoch(),
            tier,
            copy: copy.log,
        }];
        self.stamp(node).await?;
        let stored = bucket
            .put_backup(
                generation,
                &Backup::new(moment_ms, String::new(), &view.image, logs, None)?,
            )
            .await?;
        self.cluster
            .borrow_mut()
            .audit
            .cuts
            .insert(moment_ms, cut.part(wanted.offsets));
        self.record(
            node,
            RemoteChange::AddBackup {
                backup: stored,
                basis,
            },
        )
        .await
    }

    pub(super) async fn sweep(self, node: usize, is_by_operator: bool) -> Result<()> {
        let now_ms = self.sim.now();
        let bucket = self.bucket_of(node);
        let member = Member(&self, node);
        let agreed = Retention::agreed(&self.cluster.borrow().retentions());
        if agreed.is_err() && !is_by_operator {
            self.sim.count("sweep held by a doubt");
            return Ok(());
        }
        let stamped = stamp::before_sweep(&bucket, &member).await;
        self.sim.count_if(
            stamped == Err(Error::OtherHistory),
            "sweep stopped by a later stamp",
        );
        stamped?;
        self.record(
            node,
            RemoteChange::BeginSweep {
                now_ms,
                backups_from_ms: 0,
                is_thorough: is_by_operator,
                ends_hold: is_by_operator,
            },
        )
        .await?;
        let expiry = match agreed {
            Ok(retention) => Expiry::of(&bucket, &self.view_of(node).image, &retention).await?,
            Err(_) => Expiry::default(),
        };
        expiry.record(&member).await?;
        let image = self.view_of(node).image;
        self.sim.sleep(self.sim.below(1_000)).await;
        self.sim.count_if(
            !Rc::ptr_eq(&image, &self.cluster.borrow().view.image),
            "sweep by a stale image",
        );
        let swept = sweep::sweep(
            &bucket,
            &image,
            &sweep::Order {
                expired: expiry.expired,
                ..sweep::Order::default()
            },
        )
        .await?;
        for (id, _) in swept
            .unreadable
            .iter()
            .filter(|(_, error)| is_by_operator && matches!(error, Error::Missing(_)))
        {
            self.record(node, RemoteChange::DropBackup(*id)).await?;
        }
        self.sim.count("sweep finished");
        Ok(())
    }
}
