//! The operator's steps: moves, upgrades, and nodes that join and leave. They follow the order
//! given in docs/cluster.md, docs/upgrade.md and docs/moving.md.
//!
//! A run may end between any two steps. The `Mend` step therefore inspects the cluster's state and
//! finishes any procedure that was started.

use anyhow::{Result, ensure};
use ottla::clock;
use tokio::time::sleep;

use super::{LOOK_EVERY, Nemesis, numbers, stop};
use crate::fault::plan::{Build, Who};
use crate::fault::run::{RECOVER_WITHIN, patience, unrecovered_problem};
use crate::fault::scenario::met;
use crate::fault::shared::TOPIC;
use crate::history::Datum;

/// The text that a node logs once an older release can open its metadata.
const WRITTEN_ANEW: &str = "form of the lower feature level";

impl Nemesis {
    /// Moves every partition to random nodes. The request is not retried if it fails.
    pub(super) async fn move_partitions(&mut self) {
        if self.homes.is_empty() {
            let view = self.shared.view.borrow();
            let partitions = view.partitions.iter();
            self.homes = partitions.map(|known| known.replicas.clone()).collect();
        }
        let nodes = self.cluster.borrow().ids();
        let fewest = self.replication.saturating_sub(1).max(1);
        let mut draw = || {
            let count = fewest + self.rng.index(self.replication - fewest + 1);
            let mut left = nodes.clone();
            let mut chosen = Vec::new();
            while chosen.len() < count && !left.is_empty() {
                chosen.push(left.swap_remove(self.rng.index(left.len())));
            }
            chosen
        };
        let homes: Vec<_> = self.homes.iter().map(|_| draw()).collect();
        self.record(
            "move",
            Datum::Vector(homes.iter().map(|home| numbers(home)).collect()),
        );
        if self.shared.move_to(TOPIC, &homes).await.is_ok() {
            self.shared.meet(met::MOVE);
        }
    }

    /// Moves these nodes' replicas of the chosen partitions to the data directory with this number.
    pub(super) async fn move_to_directory(
        &self,
        who: Who,
        number: usize,
        is_chosen: fn(&i32) -> bool,
    ) {
        let ids = self.nodes(who);
        let partitions = (0..).take(self.shared.keys.len()).filter(is_chosen);
        let data = self.cluster.borrow().data_dirs();
        self.record("move-to-directory", numbers(&ids));
        for id in ids {
            if let Some(path) = data.get(&id).and_then(|dirs| dirs.get(number)) {
                let partitions = partitions.clone().collect();
                // A node that is not up yet moves nothing.
                let _ = self.shared.move_to_directory(id, path, partitions).await;
            }
        }
    }

    /// Moves every partition back to where it was at first, if any has moved.
    pub(super) async fn move_back(&self) {
        if !self.homes.is_empty() {
            self.record("move-back", Datum::Nil);
            let request = async || self.shared.move_to(TOPIC, &self.homes).await;
            self.retry("partitions can't be moved back", request).await;
        }
    }

    pub(super) async fn downgrade(&mut self) -> Result<()> {
        self.record("downgrade", Datum::Nil);
        self.is_downgraded = true;
        let request = async || self.shared.set_feature_level(Build::Older).await;
        self.retry("the feature level can't be lowered", request)
            .await;
        for id in self.nodes(Who::All) {
            if !self.await_line(id, WRITTEN_ANEW, RECOVER_WITHIN).await? && !self.shared.is_over() {
                self.shared.problem(format!(
                    "node {id} does not rewrite its metadata after a downgrade"
                ));
            }
        }
        Ok(())
    }

    pub(super) fn install(&self, ids: &[i32], build: Build) -> Result<()> {
        let name = match build {
            Build::Current => "install-current",
            Build::Older => "install-older",
        };
        self.record(name, numbers(ids));
        for id in ids {
            self.cluster.borrow_mut().install(*id, build)?;
            if build == Build::Current && !self.shared.is_over() {
                self.shared.meet(met::UPGRADE);
            }
        }
        Ok(())
    }

    /// Upgrades the nodes that still have the older release, and raises the feature level.
    pub(super) async fn finish_upgrade(&mut self) -> Result<()> {
        if !std::mem::take(&mut self.is_downgraded) {
            return Ok(());
        }
        let older = self.cluster.borrow().older();
        for id in older {
            self.install(&[id], Build::Current)?;
            self.restart(id).await?;
        }
        self.record("upgrade", Datum::Nil);
        let request = async || self.shared.set_feature_level(Build::Current).await;
        self.retry("the feature level can't be raised", request)
            .await;
        Ok(())
    }

    /// Restarts every node with the spare node among its peers, and then starts the spare node.
    pub(super) async fn grow(&mut self) -> Result<()> {
        let spare = self.cluster.borrow().spare()?;
        self.cluster.borrow_mut().is_grown = true;
        for id in self.nodes(Who::All) {
            self.restart(id).await?;
        }
        self.shared.members.borrow_mut().push(spare);
        self.start(spare).await
    }

    pub(super) async fn decommission(&self, id: i32) {
        self.record("decommission", numbers(&[id]));
        self.cluster.borrow_mut().leaving = Some(id);
        let request = async || self.shared.decommission(id).await;
        self.retry(&format!("node {id} can't be decommissioned"), request)
            .await;
    }

    /// Lets a decommissioned node leave and join again, then removes the spare node.
    pub(super) async fn shrink(&mut self) -> Result<()> {
        if !self.cluster.borrow().is_grown {
            return Ok(());
        }
        let spare = self.cluster.borrow().spare()?;
        let leaving = self.cluster.borrow().leaving;
        if leaving != Some(spare) {
            if let Some(id) = leaving {
                self.await_departure(id).await?;
                self.start(id).await?;
            }
            self.decommission(spare).await;
        }
        self.await_departure(spare).await?;
        self.cluster.borrow_mut().is_grown = false;
        self.shared.members.borrow_mut().retain(|id| *id != spare);
        self.order.retain(|id| *id != spare);
        Ok(())
    }

    /// Waits as `ottla broker decommission --wait` does. Then the node's data are removed, and its
    /// id may join again.
    async fn await_departure(&self, id: i32) -> Result<()> {
        let has_left = async || {
            ensure!(
                !self.shared.is_registered(id).await?,
                "it is still registered"
            );
            Ok(())
        };
        if self
            .retry(&format!("node {id} does not leave"), has_left)
            .await
        {
            self.shared.meet(met::DECOMMISSION);
            self.record("stop", numbers(&[id]));
            stop(&self.shared, &self.cluster, &[id]).await?;
            self.record("wipe", numbers(&[id]));
            self.cluster.borrow_mut().wipe(id)?;
        }
        self.cluster.borrow_mut().leaving = None;
        self.record("recommission", numbers(&[id]));
        let request = async || self.shared.recommission(id).await;
        self.retry(&format!("node {id} can't be recommissioned"), request)
            .await;
        Ok(())
    }

    async fn restart(&self, id: i32) -> Result<()> {
        self.record("stop", numbers(&[id]));
        stop(&self.shared, &self.cluster, &[id]).await?;
        self.start(id).await
    }

    /// Starts a node and waits until all replicas are in sync, even if the clients have finished.
    async fn start(&self, id: i32) -> Result<()> {
        self.record("start", numbers(&[id]));
        self.cluster.borrow_mut().start_node(id)?;
        let whole = self.shared.become_whole(self.replication, RECOVER_WITHIN);
        let has_failed = !self.shared.problems.borrow().is_empty();
        if !has_failed && whole.await.is_none() {
            self.shared.problem(unrecovered_problem());
        }
        Ok(())
    }

    /// Repeats a request until it succeeds. If that takes too long, `problem` is reported, and the
    /// result is false.
    async fn retry<E: std::fmt::Display>(
        &self,
        problem: &str,
        request: impl AsyncFn() -> Result<(), E>,
    ) -> bool {
        let until = clock::uptime() + patience(&self.shared);
        while let Err(error) = request().await {
            if clock::uptime() > until {
                self.shared.problem(format!("{problem}: {error}"));
                return false;
            }
            sleep(LOOK_EVERY).await;
        }
        true
    }
}
