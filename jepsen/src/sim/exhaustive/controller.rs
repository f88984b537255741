//! The controller of one term, in a form that can be copied. Each command is committed at once.

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use ottla::controller::command::LogReport;
use ottla::controller::driver::group::Decided;
use ottla::controller::{Command, Inquiry, Outcome, Sessions};
use ottla::metadata::{BrokerId, MetadataImage};
use ottla::telemetry::problems::ElectionWait;
use ottla_storage::time::MonoMillis;

use super::setup::Setup;
use crate::sim::call::Asked;
use crate::sim::controller::{Controller, Next};

/// The sessions and the inquiry each have a clock, so that their timers can end in any order.
#[derive(Clone, Debug)]
pub(super) struct Term {
    pub(super) sessions: Sessions,
    pub(super) now: MonoMillis,
    inquiry: Inquiry,
    inquiry_now: MonoMillis,
}

impl Term {
    pub(super) fn begin(setup: &Setup, image: &Arc<MetadataImage>) -> Self {
        let now = MonoMillis::from_millis(1);
        let mut term = Self {
            sessions: Sessions::with_settings(&setup.controller),
            now,
            inquiry: Inquiry::default(),
            inquiry_now: now,
        };
        term.sessions.activate(now, image);
        term.inquiry.follow(&setup.controller, image);
        term
    }

    /// Lets `queue` give the controller its work, and decides that. Returns the last outcome.
    ///
    /// The records do not raise the image's version, which would only tell equal states apart.
    pub(super) fn decide(
        &mut self,
        setup: &Setup,
        image: &mut Arc<MetadataImage>,
        queue: impl FnOnce(&mut Controller, MonoMillis, &MetadataImage),
    ) -> Option<Outcome> {
        let mut controller = Controller::new(0, &setup.controller);
        controller.sessions = std::mem::take(&mut self.sessions);
        queue(&mut controller, self.now, image);
        let mut outcome = None;
        while let Some(next) = controller.decide(self.now, &setup.controller, image, 0, 0, 0) {
            if let Next::Propose(records) = next {
                let applied = Arc::make_mut(image).apply_records(&records);
                assert_eq!(applied, Ok(()), "the controller has checked these records");
                controller.sessions.observe(self.now, image);
                self.inquiry.follow(&setup.controller, image);
            }
            let group = controller.in_flight.take()?;
            for (asked, decision) in group.calls.into_iter().zip(group.decisions) {
                match decision {
                    Decided::Last(result) => {
                        assert!(result.is_ok(), "the records of {asked:?} are invalid");
                        outcome = result.ok();
                    }
                    Decided::Step => controller.put_back(vec![asked]),
                }
            }
        }
        self.sessions = controller.sessions;
        outcome
    }

    pub(super) fn submit(
        &mut self,
        setup: &Setup,
        image: &mut Arc<MetadataImage>,
        command: Command,
    ) -> Option<Outcome> {
        self.decide(setup, image, |controller, now, _| {
            controller.take(now, Asked::by_nobody(command));
        })
    }

    /// Holds an unclean recovery's election if it is due. To hold it later would be the same as
    /// a later arrival of the last report.
    pub(super) fn recover(&mut self, setup: &Setup, image: &mut Arc<MetadataImage>) {
        if let Some(command) = self.inquiry.due(self.inquiry_now) {
            self.submit(setup, image, Command::RecoverPartitions(command));
        }
    }

    /// What the controller says about the partition's election.
    pub(super) fn wait(&self, setup: &Setup, image: &MetadataImage) -> Option<ElectionWait> {
        let settings = &setup.controller;
        let inquiry = &self.inquiry;
        inquiry
            .explain(self.inquiry_now, settings, image, &self.sessions)
            .pop()
    }

    pub(super) fn has_expired_session(&self, image: &MetadataImage) -> bool {
        self.sessions
            .next_deadline(image)
            .is_some_and(|at| at <= self.now)
    }

    pub(super) fn asks(&self, broker: BrokerId) -> bool {
        !self.inquiry.is_empty() && self.inquiry.questions(0).contains_key(&broker)
    }

    pub(super) fn hear(&mut self, setup: &Setup, report: LogReport) {
        self.inquiry.hear(self.inquiry_now, setup.key, report);
    }

    pub(super) fn has_reports(&self, setup: &Setup) -> bool {
        self.inquiry
            .reports(setup.key)
            .is_some_and(|(reports, _)| !reports.is_empty())
    }

    pub(super) fn let_inquiry_wait(&mut self, time: Duration) {
        self.inquiry_now = self.inquiry_now.saturating_add(time);
    }

    pub(super) fn hash(&self, setup: &Setup, state: &mut impl Hasher) {
        (&self.sessions, self.now).hash(state);
        let Some((reports, since)) = self.inquiry.reports(setup.key) else {
            return;
        };
        let mut reports: Vec<_> = reports.iter().collect();
        reports.sort_unstable_by_key(|it| it.broker);
        for it in reports {
            (
                it.broker,
                it.broker_epoch,
                it.leader_epoch,
                self.inquiry_now.since(since),
            )
                .hash(state);
            (it.last_epoch, it.log_end, it.high_watermark).hash(state);
        }
    }
}
