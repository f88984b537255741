//! Starts and ends the nodes' processes, and decides what their disks keep.

use std::ffi::OsStr;
use std::path::Path;

use ottla::metadata::BrokerEpoch;

use super::check::Violation;
use super::healing::odd_nodes::Lack;
use super::node::Node;
use super::world::{Event, World};

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    /// Its page cache stays.
    Killed,
    /// What was not synced is gone.
    PowerCut,
    /// It stopped cleanly.
    Clean,
    /// It exits after a failed sync. Its page cache stays, with bytes that the disk lacks.
    FailedSync,
}

impl World<'_> {
    pub(super) fn boot(&mut self, node: usize) -> Result<(), Violation> {
        if self.dead.contains(&node) {
            return Ok(());
        }
        let has = self.nodes.get(node).map_or(0, |node| node.log_index);
        // A new process starts from the entries in its own log, and may apply the last few of them
        // later.
        let back = usize::try_from(self.rng.below(4)).unwrap_or(0);
        let machine = self.quorum.restored(has.saturating_sub(back))?;
        let clock = self.clock.clone();
        let mut config = self.config_of(node).clone();
        config.rack = node
            .checked_rem(self.plan.shape.racks)
            .filter(|_| !self.plan.shape.lacks(node, Lack::Rack))
            .map(|it| it.to_string());
        let mut rng = self.rng.fork();
        let Some(machine_here) = self.nodes.get_mut(node) else {
            return Ok(());
        };
        if machine_here.boot > 0 {
            self.counts.add("restart");
        }
        let names = machine_here.disk.mount().list(super::node::data_path());
        let is_write_ahead = |name: &String| name.starts_with("write-ahead-");
        if names.is_ok_and(|names| names.iter().any(is_write_ahead)) {
            self.counts.add("start with a write-ahead log");
        }
        machine_here
            .start(&clock, &config, machine, &mut rng)
            .map_err(|error| {
                Violation::new("S6", format!("node {} does not start: {error}", node + 1))
            })?;
        // These histories append to their checksums and leave out producer snapshots, as large logs
        // do.
        if self.plan.seed.is_multiple_of(7)
            && let Some(process) = &machine_here.process
        {
            process.directory.treat_files_as_large();
        }
        self.schedule_on(node, 1, Event::Tick);
        self.schedule_on(node, 1, Event::Follow);
        self.touch(node);
        Ok(())
    }

    pub(super) fn end(&mut self, node: usize, ending: Ending) {
        let seed = self.rng.next_u64();
        let suspect = self
            .process(node)
            .and_then(|process| Some((process.registration.broker, process.epoch?)));
        let Some(machine) = self.nodes.get_mut(node) else {
            return;
        };
        if machine.process.is_none() {
            return;
        }
        // The power may have failed in the middle of a call, even during a clean stop. After a
        // failed sync, either the process or the whole machine restarts.
        let ending = if !machine.has_failed() {
            ending
        } else if machine.has_lost_power() || ending == Ending::PowerCut || seed.is_multiple_of(4) {
            Ending::PowerCut
        } else {
            Ending::FailedSync
        };
        let is_whole = matches!(ending, Ending::Killed | Ending::Clean);
        self.oracle.leave(machine, node, is_whole);
        machine.end();
        self.deferred.remove(&node);
        match ending {
            Ending::PowerCut => {
                machine.disk.crash(seed);
                // The recovery point may go back, and damage above it ends the log.
                for injury in &mut machine.injuries {
                    injury.confined_to = None;
                }
                self.oracle.lose_page_cache(node);
                self.counts.add("lost page cache");
                self.degraded.insert(node);
            }
            Ending::Killed => {
                machine.disk.kill();
                self.counts.add("process killed");
            }
            Ending::FailedSync => {
                machine.disk.kill();
                self.counts.add("page cache kept after a failed sync");
                self.degraded.insert(node);
            }
            Ending::Clean => machine.disk.kill(),
        }
        self.armed.remove(&node);
        self.touch(node);
        if let Some((id, epoch)) = suspect.filter(|_| self.plan.shape.probes) {
            let after = 1 + self.rng.below(20);
            self.schedule(self.now + after, None, Event::Suspect(id, epoch));
        }
    }

    /// Whether one more node can lose its unsynced data without any record being lost.
    pub(super) fn may_degrade(&self, node: usize, is_disk_lost: bool) -> bool {
        if self.injured().count() > 1 {
            return false;
        }
        if self.plan.shape.flush_on_ack && !is_disk_lost && self.wiped.is_empty() {
            return true;
        }
        let mut all = self.degraded.clone();
        all.extend(&self.armed);
        all.extend(self.injured());
        all.insert(node);
        all.len() < usize::try_from(self.plan.shape.min_insync).unwrap_or(1)
    }

    /// Ends the process of a node whose only directory has failed, and schedules its restart.
    pub(super) fn note_failure(&mut self, node: usize) {
        if self.nodes.get(node).is_some_and(Node::has_failed) {
            self.end(node, Ending::FailedSync);
            let after = 20 + self.rng.below(400);
            self.schedule_on(node, after, Event::Restart);
        }
    }

    /// Performs the clean stop that a process has been waiting for.
    pub(super) fn stop_in_order(&mut self, node: usize) {
        if let Some(machine) = self.nodes.get(node) {
            self.oracle.leave(machine, node, true);
        }
        let Some(process) = self.process(node) else {
            return;
        };
        let closed = process.replicas.begin_to_close();
        process.work();
        process.directory.run_pending();
        process.work();
        process.directory.run_pending();
        let is_closed = closed.try_recv() == Err(std::sync::mpsc::TryRecvError::Disconnected);
        process.replicas.forget();
        let epoch = BrokerEpoch::to_wire(process.epoch);
        let is_clean = process.directory.stop(epoch).is_ok();
        if is_closed && is_clean {
            self.counts.add("clean stop");
            let boot = self.nodes.get(node).map_or(0, |node| node.boot);
            self.oracle.stopped_in_order(node, boot);
        }
        self.end(node, Ending::Clean);
    }

    /// Deletes a node's index files while it is down. They are only caches (S8).
    pub(super) fn lose_indexes(&mut self, node: usize) {
        if self.process(node).is_some() {
            self.end(node, Ending::Killed);
        }
        let Some(machine) = self.nodes.get_mut(node) else {
            return;
        };
        let fs = machine.disk.mount();
        let mut is_any = false;
        let data = super::node::data_path();
        for log in fs.list(data).unwrap_or_default() {
            let log = data.join(log);
            for name in fs.list(&log).unwrap_or_default() {
                let kind = Path::new(&name).extension().and_then(OsStr::to_str);
                let is_index = matches!(kind, Some("index" | "timeindex"));
                if is_index && fs.remove(&log.join(&name)).is_ok() {
                    is_any = true;
                }
            }
        }
        if is_any {
            self.counts.add("index files lost");
        }
    }
}
