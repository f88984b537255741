//! Unclean recovery: the controller's inquiry asks the replicas of partitions without a leader over
//! the simulated links.

use ottla::controller::command::LogReport;
use ottla::controller::{Command, Inquiry, PartitionKey};

use super::call::Asked;
use super::network::{Body, Message};
use super::node::position;
use super::world::World;

impl World<'_> {
    /// Sends the open questions of this node's controller, if it is one, and submits the elections
    /// that are due.
    pub(super) fn recover_partitions(&mut self, node: usize) {
        let now = self.mono();
        let settings = &self.settings;
        let machine = self.nodes.get_mut(node);
        let Some(process) = machine.and_then(|machine| machine.process.as_mut()) else {
            return;
        };
        let image = process.publisher.image();
        let Some(controller) = process.controller.as_mut().filter(|c| c.is_active) else {
            return;
        };
        let mut due = Vec::new();
        let mut questions = Vec::new();
        for inquiry in &mut controller.inquiries {
            inquiry.follow(settings, &image);
            due.extend(inquiry.due(now));
            questions.extend(inquiry.questions(0));
        }
        for command in due {
            controller.take(now, Asked::by_nobody(Command::RecoverPartitions(command)));
        }
        for (to, keys) in questions {
            self.send(&Message {
                from: node,
                to: position(to),
                body: Body::Describe(keys),
            });
        }
    }

    /// An operator asks for unclean elections of all partitions that have no leader.
    pub(super) fn inquire_for_operator(&mut self) {
        let image = self.quorum.image();
        let keys = image.topics().iter().flat_map(|topic| {
            let leaderless = topic.partitions().filter(|(_, one)| one.leader.is_none());
            leaderless.map(|(index, _)| (topic.id(), index))
        });
        let inquiry = Inquiry::chosen(keys.collect());
        let process = self.quorum.leader.and_then(|leader| self.process(leader));
        if let Some(controller) = process.and_then(|process| process.controller.as_mut()) {
            let [_, chosen] = &mut controller.inquiries;
            *chosen = inquiry;
        }
    }

    /// A broker answers as `DescribeLogs` does: it describes the logs that are open, and opens the
    /// others.
    pub(super) fn describe_logs(&mut self, node: usize, asker: usize, keys: &[PartitionKey]) {
        let Some(process) = self.process(node) else {
            return;
        };
        let reports = keys.iter().filter_map(|key| {
            let replica = process.replicas.find(key.0, key.1)?;
            replica.ask_open();
            let log = replica.condition()?;
            let report = LogReport {
                broker: process.registration.broker,
                broker_epoch: process.epoch?,
                leader_epoch: log.leader_epoch,
                last_epoch: log.last_epoch,
                epochs: log.epochs,
                high_watermark: log.high_watermark,
                log_end: log.log_end,
                is_intact: log.holes.is_empty() && !log.is_suspect,
                is_in_doubt: log.is_in_doubt,
            };
            Some((*key, report))
        });
        let body = Body::Described(reports.collect());
        self.send(&Message {
            from: node,
            to: asker,
            body,
        });
    }

    pub(super) fn hear_reports(&mut self, node: usize, reports: &[(PartitionKey, LogReport)]) {
        let now = self.mono();
        let Some(controller) = self.process(node).and_then(|p| p.controller.as_mut()) else {
            return;
        };
        for inquiry in &mut controller.inquiries {
            for (key, report) in reports {
                inquiry.hear(now, *key, report.clone());
            }
        }
        if !reports.is_empty() {
            self.counts.add("logs described for an election");
        }
    }
}
