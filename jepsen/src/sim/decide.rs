//! The node that leads the quorum decides, proposes and answers.

use std::time::Duration;

use ottla::controller::decide::first_records;
use ottla::controller::driver::group::Decided;
use ottla::controller::machine::Applied;
use ottla::controller::{Command, Outcome};
use ottla::metadata::record::{Entry, Record};
use ottla::metadata::{BrokerEpoch, BrokerId, MetadataImage};

use super::check::Violation;
use super::controller::{Controller, InFlight, Next};
use super::node::position;
use super::quorum::Proposal;
use super::rules::check_seen;
use super::unfinished::check_unclean_elections;
use super::world::{Event, World};

const BALANCE_EVERY: Duration = Duration::from_millis(700);

impl World<'_> {
    pub(super) fn leads_quorum(&self, node: usize) -> bool {
        let process = self.nodes.get(node).and_then(|node| node.process.as_ref());
        let controller = process.and_then(|process| process.controller.as_ref());
        self.quorum.leader == Some(node)
            && controller.is_some_and(|controller| controller.term == self.quorum.term)
    }

    /// Starts the controller on a node that has learned that it leads. The node applies the whole
    /// log before it decides anything.
    pub(super) fn lead(&mut self, node: usize, term: u64) -> Result<(), Violation> {
        if self.quorum.term != term || self.quorum.leader != Some(node) {
            return Ok(());
        }
        let now = self.mono();
        let all = self.quorum.len();
        let Some(machine) = self.nodes.get_mut(node) else {
            return Ok(());
        };
        machine.log_index = all;
        let Some(process) = machine.process.as_mut() else {
            return Ok(());
        };
        self.quorum
            .apply(&mut process.machine, process.applied_index, all);
        process.applied_index = all;
        let image = process.publisher.image();
        self.quorum.check(&image, all)?;
        let mut controller = Controller::new(term, &self.settings);
        let first = first_records(&self.settings, &image);
        controller.is_active = first.is_empty();
        controller.sessions.activate(now, &image);
        controller.balance_at = now.saturating_add(BALANCE_EVERY);
        process.controller = Some(controller);
        if !first.is_empty() {
            let number = self.number();
            if let Some(controller) = self.process(node).and_then(|p| p.controller.as_mut()) {
                controller.in_flight = Some(InFlight {
                    number,
                    calls: Vec::new(),
                    decisions: Vec::new(),
                    behind: 0,
                });
            }
            self.propose(node, number, &image, first);
        }
        // Probes detect the brokers whose processes are no longer running.
        if self.plan.shape.probes {
            for registered in image.brokers().iter().filter(|broker| !broker.is_fenced) {
                let after = 1 + self.rng.below(20);
                let event = Event::Suspect(registered.id, registered.epoch);
                self.schedule(self.now + after, None, event);
            }
        }
        self.after_applying(node);
        self.touch(node);
        Ok(())
    }

    /// Stops a deposed controller, as soon as the new leader can reach its node.
    pub(super) fn deposed(&mut self, node: usize, term: u64) {
        let is_reached = self
            .quorum
            .leader
            .is_some_and(|leader| leader == node || self.links.is_open_both_ways(leader, node));
        if !is_reached {
            return self.schedule_on(node, 40, Event::Deposed(term));
        }
        if let Some(process) = self.process(node)
            && process
                .controller
                .as_ref()
                .is_some_and(|controller| controller.term == term)
        {
            process.controller = None;
        }
    }

    pub(super) fn suspect(&mut self, id: BrokerId, epoch: BrokerEpoch) {
        let now = self.mono();
        let is_alive = self
            .nodes
            .get(position(id))
            .and_then(|node| node.process.as_ref())
            .is_some_and(|process| process.epoch == Some(epoch));
        let Some(leader) = self.quorum.leader.filter(|_| !is_alive) else {
            return;
        };
        // The controller sees a refused connection only over an open link.
        if !self.links.is_open_both_ways(leader, position(id)) {
            return;
        }
        if let Some(process) = self.process(leader) {
            let image = process.publisher.image();
            if let Some(controller) = process.controller.as_mut().filter(|c| c.is_active) {
                controller.is_gone(now, &image, id, epoch);
                self.touch(leader);
            }
        }
    }

    /// Decides the commands that wait at this node, if it is the active controller.
    pub(super) fn decide(&mut self, node: usize) -> Result<(), Violation> {
        let now = self.mono();
        let number = self.number();
        let seed = (u128::from(self.rng.next_u64()) << 64) | u128::from(self.rng.next_u64());
        let settings = self.settings.clone();
        let committed = self.quorum.len();
        let Some(process) = self.process(node) else {
            return Ok(());
        };
        let behind = committed - process.applied_index;
        let image = process.publisher.image();
        let Some(controller) = process.controller.as_mut().filter(|c| c.is_active) else {
            return Ok(());
        };
        match controller.decide(now, &settings, &image, behind, number, seed) {
            Some(Next::Barrier) => {
                let delay = 1 + self.rng.below(self.plan.shape.delay);
                self.schedule_on(node, delay, Event::Barrier(number));
            }
            Some(Next::Answer) => {
                let applied = Some(Applied::Done(image.version()));
                self.schedule_on(node, 0, Event::Decided(number, applied));
            }
            Some(Next::Propose(records)) => {
                let calls = controller.in_flight.iter().flat_map(|it| &it.calls);
                let commands: Vec<_> = calls.map(|it| &it.command).collect();
                check_unclean_elections(&image, &commands, &records)?;
                self.propose(node, number, &image, records);
            }
            None => {}
        }
        Ok(())
    }

    pub(super) fn propose(
        &mut self,
        node: usize,
        number: u64,
        image: &MetadataImage,
        records: Vec<Record>,
    ) {
        let entry = Entry {
            decided_on: image.version().0,
            records,
        };
        let boot = self.nodes.get(node).map_or(0, |node| node.boot);
        let is_heard = self.leads_quorum(node) && self.quorum.pending.is_none();
        let Ok(bytes) = entry.encode(image.feature_level()) else {
            return;
        };
        if !is_heard {
            self.schedule_on(node, 80, Event::ProposalFailed(number));
            return;
        }
        self.quorum.pending = Some(Proposal {
            number,
            by: node,
            boot,
            bytes,
        });
        let delay = 1 + self.rng.below(2 * self.plan.shape.delay);
        self.schedule(self.now + delay, None, Event::Commit(number));
    }

    pub(super) fn commit_pending(&mut self, number: u64) -> Result<(), Violation> {
        let Some(pending) = self
            .quorum
            .pending
            .take_if(|pending| pending.number == number)
        else {
            return Ok(());
        };
        if self.quorum.leader != Some(pending.by) || !self.has_majority(pending.by) {
            // The entry waits for a majority, or for the next leader.
            self.quorum.pending = Some(pending);
            self.schedule(self.now + 15, None, Event::Commit(number));
            return Ok(());
        }
        let by = pending.by;
        let boot = pending.boot;
        let applied = self.commit(pending)?;
        // The leader applies its own entry before it answers.
        let all = self.quorum.len();
        let is_same = self.nodes.get(by).is_some_and(|node| node.boot == boot);
        if let Some(machine) = self.nodes.get_mut(by).filter(|_| is_same) {
            machine.log_index = all;
            if let Some(process) = machine.process.as_mut() {
                self.quorum
                    .apply(&mut process.machine, process.applied_index, all);
                process.applied_index = all;
                self.quorum.check(&process.publisher.image(), all)?;
            }
            self.after_applying(by);
        }
        self.schedule(self.now, Some((by, boot)), Event::Decided(number, applied));
        Ok(())
    }

    /// Answers a group's commands, once its records are in the image.
    pub(super) fn decided(
        &mut self,
        node: usize,
        number: u64,
        applied: Option<Applied>,
    ) -> Result<(), Violation> {
        let Some(controller) = self.process(node).and_then(|p| p.controller.as_mut()) else {
            return Ok(());
        };
        let Some(group) = controller.in_flight.take_if(|group| group.number == number) else {
            return Ok(());
        };
        if !controller.is_active {
            controller.is_active = true;
            return Ok(());
        }
        if applied == Some(Applied::Stale) {
            controller.put_back(group.calls);
            return Ok(());
        }
        if group.behind > 0 {
            let text = format!(
                "controller {} answers over an image that lacks {} committed entries",
                node + 1,
                group.behind
            );
            return Err(Violation::new("Q3", text));
        }
        let mut unfinished = Vec::new();
        let mut answers = Vec::new();
        for (asked, decision) in group.calls.into_iter().zip(group.decisions) {
            match decision {
                Decided::Last(outcome) => answers.push((asked, outcome.ok())),
                Decided::Step => unfinished.push(asked),
            }
        }
        controller.put_back(unfinished);
        for (asked, outcome) in answers {
            if let (Command::AlterPartition(change), Some(Outcome::AlterPartition(Ok(altered)))) =
                (&asked.command, &outcome)
            {
                check_seen(&self.quorum.image(), change, altered)?;
            }
            self.answer(node, asked.by, outcome);
        }
        Ok(())
    }
}
