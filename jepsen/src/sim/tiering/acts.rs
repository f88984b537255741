//! Applies the events of clients, operators and failures to the cluster.

use std::collections::BTreeSet;
use std::rc::Rc;

use ottla::metadata::image::QuorumRecovery;
use ottla::metadata::record::{PartitionChange, PartitionState, Record, Resource};
use ottla::metadata::remote::{LogChange, TIERING};
use ottla::replica::tiered::Floor;
use ottla_remote::Result;
use ottla_remote::tier::{self, Leader as _};
use ottla_remote::upload::Source as _;
use ottla_storage::LeaderEpoch;
use ottla_storage::time::WallMillis;

use super::audit::{Audit, Ledger, at_once};
use super::executor::Owner;
use super::leader::Term;
use super::log::{Entry, Log, offset};
use super::plan::Act;
use super::store::LATE_MS_MAX;
use super::world::{Cluster, NODE_COUNT, Node, View, World};

/// How often the end of a history waits for the tasks that are still running.
const SETTLE_WAITS_MAX: usize = 60;

impl World {
    pub(super) fn step(&self, act: Act, wait_ms: i64) {
        if !self.sim.has_failed() {
            self.sim.tell(format_args!("{act:?}"));
            self.act(act);
            self.sim.run_for(wait_ms);
            self.cluster.borrow_mut().audit_deletions();
        }
    }

    /// Ends the faults. The cluster must then finish its work.
    pub(super) fn settle(&self) {
        self.sim.faults.set(0);
        self.cluster.borrow().audit_restores();
        self.act(Act::Mislead(None));
        self.act(Act::Lock(false));
        let is_busy = |node| self.sim.runs(Owner::Leader(node)) || self.sim.runs(Owner::Job(node));
        let step = |act| {
            self.step(act, LATE_MS_MAX);
            // A task uses up all its retries on each damaged or missing object that it meets.
            for _ in (0..SETTLE_WAITS_MAX).take_while(|_| (0..NODE_COUNT).any(is_busy)) {
                self.step(Act::CatchUp(0), LATE_MS_MAX);
            }
        };
        for act in [Act::Commit(None), Act::Round, Act::Commit(None), Act::Round] {
            step(act);
        }
        let gap = self.cluster.borrow().expired_gap();
        if let Some(end) = gap {
            self.sim
                .count("gap of expired records closed by the operator");
            self.delete_records(end);
        }
        for act in [
            Act::Commit(None),
            Act::Round,
            Act::Round,
            Act::CatchUp(0),
            Act::Backup(0),
            Act::Sweep {
                node: 0,
                is_by_operator: true,
            },
            Act::Sweep {
                node: 0,
                is_by_operator: true,
            },
        ] {
            step(act);
        }
        self.cluster.borrow().audit_restores();
        self.cluster.borrow().audit_end();
    }

    fn act(&self, act: Act) {
        let cluster = || self.cluster.borrow_mut();
        match act {
            Act::Produce => cluster().produce(),
            Act::Commit(absent) => cluster().commit(absent),
            Act::Round => (0..NODE_COUNT).for_each(|node| self.round(node)),
            Act::Read(node) => self.spawn(Owner::Network, self.clone().read(node)),
            Act::CatchUp(node) => cluster().catch_up(node),
            Act::DeleteRecords => {
                let end = cluster().led().high_watermark;
                self.sim.count("records deleted by a client");
                self.delete_records(self.sim.below(end + 1));
            }
            Act::Kill(node) => cluster().kill(node),
            Act::Wipe(node) => cluster().wipe(node),
            Act::Elect {
                node,
                may_be_unclean,
            } => {
                let is_settled = !cluster().view.store().is_held;
                if (may_be_unclean && is_settled) || cluster().is_in_sync(node) {
                    cluster().elect(node);
                }
            }
            Act::Switch(is_on) => cluster().switch(is_on),
            Act::DeleteTopic => cluster().delete_topic(),
            Act::Backup(node) => self.spawn(Owner::Job(node), self.clone().back_up(node)),
            Act::Sweep {
                node,
                is_by_operator,
            } => self.spawn(Owner::Job(node), self.clone().sweep(node, is_by_operator)),
            Act::Pin(node) => self.spawn(Owner::Job(node), self.clone().pin(node)),
            Act::Mislead(node) => cluster().mislead(node),
            Act::Lock(is_locked) => cluster().prefix.is_locked.set(is_locked),
            Act::RollBack => {
                if cluster().roll_back().is_some() {
                    self.sim.count("nodes rolled back");
                    self.step(
                        Act::Sweep {
                            node: 0,
                            is_by_operator: true,
                        },
                        LATE_MS_MAX,
                    );
                    self.act(Act::Recover);
                }
            }
            Act::Recover => self
                .sim
                .count_if(cluster().recover().is_some(), "quorum recovered"),
            Act::Restore => self
                .sim
                .count_if(cluster().restore().is_some(), "cluster restored"),
        }
    }

    fn spawn(&self, owner: Owner, work: impl Future<Output = Result<()>> + 'static) {
        let sim = self.sim.clone();
        self.sim.spawn(owner, async move {
            if let Err(error) = work.await {
                sim.tell(format_args!("  a task has failed: {error}"));
            }
        });
    }

    /// Retention goes on while an upload waits for the store.
    fn round(&self, node: usize) {
        let (Some(term), owner) = (Term::of(self, node), Owner::Leader(node)) else {
            return;
        };
        if self.sim.runs(owner) {
            self.spawn(owner, async move { tier::trim(&term).await.map(drop) });
        } else {
            self.spawn(owner, self.clone().upload(node));
        }
    }

    fn delete_records(&self, before: i64) {
        let node = self.cluster.borrow().leader;
        let (view, Some(term)) = (self.view_of(node), Term::of(self, node)) else {
            return;
        };
        let mut cluster = self.cluster.borrow_mut();
        cluster.audit.ledger.release(before);
        if !view.is_tiered() {
            cluster.drop_local(node, before);
        } else if before
            > view
                .log()
                .map_or(cluster.nodes[node].log.start, |it| it.start)
        {
            self.spawn(Owner::Leader(node), async move {
                term.record(LogChange::StartAt(before)).await
            });
        }
    }
}

impl Cluster {
    /// A deposed leader appends too, but commits nothing.
    fn produce(&mut self) {
        for (_, node) in self
            .nodes
            .iter_mut()
            .enumerate()
            .filter(|(at, it)| it.view.is_led_by(*at) && !it.view.may_have_forgotten())
        {
            let entry = Entry {
                epoch: node.view.epoch(),
                written_ms: self.sim.now(),
            };
            node.log
                .entries
                .extend(std::iter::repeat_n(entry, 1 + self.sim.index(4)));
        }
    }

    fn commit(&mut self, absent: Option<usize>) {
        // The followers learn of the new high watermark only with their next fetch.
        let fetched = self.led().clone();
        for node in (0..NODE_COUNT).filter(|it| Some(*it) != absent) {
            self.catch_up(node);
            self.nodes[node].log.clone_from(&fetched);
        }
        let log = &mut self.nodes[self.leader].log;
        log.high_watermark = log.end();
        log.stable_end = log.stable_end.max(log.end() - self.sim.below(6));
        self.audit.ledger.committed_end = log.end();
    }

    fn is_in_sync(&self, node: usize) -> bool {
        let end = self.audit.ledger.committed_end;
        self.nodes[node].log.slice(0..end) == self.led().slice(0..end)
    }

    pub(super) fn drop_local(&mut self, node: usize, before: i64) {
        self.audit_local_start(node, before);
        let log = &mut self.nodes[node].log;
        let start = before.min(log.high_watermark);
        self.sim
            .count_if(start > log.start, "local records dropped");
        log.start = log.start.max(start);
    }

    fn kill(&mut self, node: usize) {
        self.sim
            .count_if(self.sim.runs(Owner::Leader(node)), "leader killed at work");
        self.sim
            .count_if(self.sim.runs(Owner::Job(node)), "sweep or backup killed");
        self.sim
            .kill(|it| it == Owner::Leader(node) || it == Owner::Job(node));
        self.nodes[node].bucket = None;
        if node == self.leader {
            self.elect(
                (0..NODE_COUNT)
                    .find(|it| *it != node && self.is_in_sync(*it))
                    .unwrap_or(node),
            );
        }
        self.catch_up(node);
    }

    fn wipe(&mut self, node: usize) {
        self.kill(node);
        if node != self.leader {
            self.nodes[node].log = Log::default();
            self.sim.count("empty disk");
        }
    }

    fn elect(&mut self, node: usize) {
        let Some(partition) = self.view.partition() else {
            return;
        };
        let id = partition.replicas[node].get();
        let is_clean = self.is_in_sync(node);
        let change = PartitionChange {
            topic: self.view.key().0.to_bytes(),
            partition: 0,
            replicas: None,
            directories: None,
            isr: Some(vec![id]),
            elr: None,
            last_known_elr: Some(Vec::new()),
            adding: None,
            removing: None,
            leader: Some(id),
            leader_epoch: self.view.epoch() + 1,
            partition_epoch: partition.partition_epoch.get() + 1,
            recovering: Some(false),
        };
        self.apply(&[Record::PartitionChange(change)]);
        self.sim.count(if is_clean {
            "election"
        } else {
            "election, unclean"
        });
        self.lead(node, is_clean && self.audit.ledger.lost.is_none());
    }

    /// Begins a leader epoch.
    pub(super) fn lead(&mut self, node: usize, is_clean: bool) {
        if let Some(remote) = self.view.log() {
            let log = &self.nodes[node].log;
            if Floor::of(&remote).is_missed_by(offset(log.end()), |at| {
                LeaderEpoch::from_wire(log.epoch_at(at.get()))
            }) {
                self.sim.check(
                    !is_clean,
                    "T4",
                    format_args!("node {node} has every committed record, but gives up its log"),
                );
                self.sim
                    .count("leader continues behind the uploaded records");
                self.nodes[node].log = self.uploaded().part(remote.end..remote.end);
            }
            self.audit_successor(node, &remote);
        }
        self.leader = node;
        self.catch_up(node);
        // After an unclean election, a former leader may come back with what it had committed.
        self.audit.ledger.committed_end = self
            .led()
            .high_watermark
            .max(self.audit.ledger.committed_end);
        if !is_clean {
            (
                self.audit.ledger.committed_end,
                self.audit.ledger.was_unclean,
            ) = (self.led().end(), true);
        }
    }

    fn switch(&mut self, is_on: bool) {
        if is_on != self.view.is_tiered() && !self.view.may_have_forgotten() {
            self.sim.count(if is_on {
                "tiering switched on"
            } else {
                "tiering switched off"
            });
            self.set_tiering(is_on);
        }
    }

    fn set_tiering(&mut self, is_on: bool) {
        self.audit
            .ledger
            .give_up_remote_log(self.view.log().map_or(0, |it| it.end));
        self.view.switches += 1;
        self.history.clear();
        self.apply(&[Record::Config {
            resource: Resource::Topic(self.view.key().0.to_bytes()),
            key: TIERING.to_owned(),
            value: Some(is_on.to_string()),
        }]);
    }

    pub(super) fn create_topic(&mut self) {
        let id =
            (i128::from(self.sim.now()) + (1 << 64) + i128::from(self.view.switches)).to_be_bytes();
        let state = PartitionState {
            replicas: (1..).take(NODE_COUNT).collect(),
            leader: -1,
            ..PartitionState::default()
        };
        self.apply(&[
            Record::Topic {
                id,
                name: "events".to_owned(),
            },
            Record::Partition {
                topic: id,
                partition: 0,
                state,
            },
        ]);
        self.set_tiering(true);
        self.begin_with(&Log::default());
    }

    fn delete_topic(&mut self) {
        self.sim.count("topic deleted");
        self.apply(&[Record::TopicRemoval {
            id: self.view.key().0.to_bytes(),
        }]);
        self.audit.ledger = Ledger::default();
        self.create_topic();
    }

    fn begin_with(&mut self, log: &Log) {
        self.nodes = std::array::from_fn(|_| Node {
            view: self.view.clone(),
            log: log.clone(),
            bucket: None,
        });
        self.elect(0);
    }

    /// Rolls the metadata back to before an upload or a backup, without the cluster knowing it.
    fn roll_back(&mut self) -> Option<()> {
        let old = self.history.get(self.sim.index(self.history.len()))?;
        if old.stamp_number()? > self.audit.outdated_stamp?
            || self.audit.ledger.was_unclean
            || old.partition().is_none()
        {
            return None;
        }
        self.view = old.clone();
        self.history = vec![self.view.clone()];
        self.sim.kill(|_| true);
        (0..NODE_COUNT).for_each(|node| self.catch_up(node));
        Some(())
    }

    /// Stops everything, and recovers the quorum from an earlier image.
    fn recover(&mut self) -> Option<()> {
        let old = self
            .history
            .get(self.sim.index(self.history.len()))
            .filter(|_| !self.audit.ledger.was_unclean)?;
        self.recoveries += 1;
        let recovery = QuorumRecovery {
            node: old.partition()?.replicas[0],
            lost: BTreeSet::new(),
            logs: Vec::new(),
            internal_topics: Vec::new(),
            generation: self.recoveries,
            keeps_records: false,
            now: WallMillis::from_millis(self.sim.now()),
        };
        self.view.image = Rc::new(self.sim.require("M1", old.image.recovered(&recovery))?);
        self.history.clear();
        self.sim.kill(|_| true);
        self.audit.outdated_stamp = None;
        self.sim.count_if(
            self.audit.backups.keys().any(|id| !self.is_recorded(*id)),
            "backup forgotten by the metadata",
        );
        self.keep_only(self.sim.index(NODE_COUNT));
        for node in 0..NODE_COUNT {
            self.kill(node);
        }
        Some(())
    }

    /// If `survivor` is behind, simulates the loss of all other nodes, unless that leads to a case
    /// that the simulator leaves out.
    fn keep_only(&mut self, survivor: usize) {
        let log = self.nodes[survivor].log.clone();
        let has_abandoned_epoch = log
            .entries
            .iter()
            .zip(&self.led().entries)
            .any(|(own, led)| own.epoch > led.epoch);
        if self.is_in_sync(survivor)
            || has_abandoned_epoch
            || self.prefix.has_leftovers.get()
            || !self.view.is_tiered()
        {
            return;
        }
        self.sim.count("quorum recovered on a node that was behind");
        self.audit.ledger.lost = Some(self.led().clone());
        for node in &mut self.nodes {
            node.log.clone_from(&log);
        }
    }

    /// Replaces the cluster with a new one that has its own prefix.
    fn restore(&mut self) -> Option<()> {
        let moment_ms = *self
            .audit
            .backups
            .keys()
            .nth(self.sim.index(self.audit.backups.len()))?;
        let stored = *self
            .view
            .image
            .remote()
            .backups()
            .find(|it| it.object.number == moment_ms)?;
        let backup = self
            .sim
            .require("T3", at_once(self.bucket(true).backup(&stored)))?;
        let log = self.audit.cuts.remove(&moment_ms)?;
        self.sim.kill(|_| true);
        self.origin = std::mem::take(&mut self.prefix);
        self.origin.is_origin.set(true);
        (self.view, self.audit) = (View::default(), Audit::default());
        self.apply(&self.sim.require("M1", backup.facts())?);
        self.history.clear();
        self.apply(&backup.inheritance(&self.view.image, "", stored.object.generation));
        self.audit
            .ledger
            .give_up_remote_log(self.view.log().map_or(log.start, |it| it.start));
        self.audit.ledger.committed_end = log.end();
        self.begin_with(&log);
        self.audit_change(&self.view.clone());
        Some(())
    }
}
