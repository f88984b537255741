//! Schedules two delayed commands: moving leaderships back to preferred replicas, and removing the
//! throttles of finished reassignments. Pure: it uses no I/O and no clock.
//!
//! The timers exist only in the controller's memory, so they restart after a controller failover.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::move_throttle::BEGIN;
use ottla_metadata::image::{Assignments, Vacancy};
use ottla_metadata::{BrokerId, BrokerImage, MetadataImage};
use ottla_storage::time::MonoMillis;

use crate::decide::throttles::sets_throttle_control_key_to;
use crate::survey::Survey;
use crate::{Command, Settings};

/// The delay before the controller removes unneeded replication throttles. A client sets a throttle
/// first, and needs this time to start the reassignment that uses it.
const THROTTLE_REMOVAL_DELAY: Duration = Duration::from_secs(5);

/// When two kinds of delayed command are due: `ReturnLeaders`, which moves leaderships back to the
/// preferred replicas, and `EndThrottles`, which removes the throttles of finished reassignments.
#[derive(Debug, Default)]
pub(crate) struct DelayedCommandTimers {
    return_leaders_at: BTreeMap<BrokerId, MonoMillis>,
    end_throttles_at: Option<MonoMillis>,
}

impl DelayedCommandTimers {
    /// Starts and cancels timers after a change of the metadata.
    pub(crate) fn update_timers(
        &mut self,
        now: MonoMillis,
        settings: &Settings,
        image: &MetadataImage,
    ) {
        self.schedule_throttle_removal(now, image);
        let Some(delay) = settings.return_delay else {
            return;
        };
        let running = std::mem::take(&mut self.return_leaders_at);
        for broker in image.brokers().iter() {
            if should_regain_preferred_leaderships(image, broker) {
                let at = running.get(&broker.id).copied();
                self.return_leaders_at
                    .insert(broker.id, at.unwrap_or_else(|| now.saturating_add(delay)));
            }
        }
    }

    fn schedule_throttle_removal(&mut self, now: MonoMillis, image: &MetadataImage) {
        if self.end_throttles_at.is_none() && image.move_throttles().next().is_some() {
            self.end_throttles_at = Some(now.saturating_add(THROTTLE_REMOVAL_DELAY));
        }
    }

    /// If `command` sets a throttle for a reassignment, postpones the next removal of unneeded
    /// throttles. The reassignment may not have started yet, and its new throttle could otherwise
    /// be removed as unneeded.
    pub(crate) fn postpone_throttle_removal(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
        command: &Command,
    ) {
        if let Command::AlterConfigs(command) = command
            && command
                .resources
                .iter()
                .any(|it| sets_throttle_control_key_to(image, &it.change, BEGIN))
        {
            self.end_throttles_at = Some(now.saturating_add(THROTTLE_REMOVAL_DELAY));
        }
    }

    /// When the next command is due, or `MonoMillis::MAX` if none is scheduled.
    pub(crate) fn next_deadline(&self) -> MonoMillis {
        let deadlines = self
            .return_leaders_at
            .values()
            .copied()
            .chain(self.end_throttles_at);
        deadlines.min().unwrap_or(MonoMillis::MAX)
    }

    /// Returns the commands that are due, and clears their timers. If a command is needed again,
    /// `update_timers` restarts its timer.
    pub(crate) fn take_due_commands(
        &mut self,
        now: MonoMillis,
        image: &MetadataImage,
        survey: &Arc<Survey>,
    ) -> Vec<Command> {
        let brokers = self.return_leaders_at.extract_if(.., |_, at| *at <= now);
        let mut due: Vec<_> = brokers.map(|(id, _)| Command::ReturnLeaders(id)).collect();
        if self.end_throttles_at.take_if(|at| *at <= now).is_some() {
            due.push(Command::EndThrottles(survey.clone()));
            // An automatic move can become blocked without a change of the metadata.
            self.schedule_throttle_removal(now, image);
        }
        due
    }
}

/// Whether `broker` is the preferred leader of partitions that it does not lead, and is ready to
/// lead them again.
fn should_regain_preferred_leaderships(image: &MetadataImage, broker: &BrokerImage) -> bool {
    let load = image.topics().load(broker.id);
    load.displaced > 0
        && load.lagging == 0
        && broker.is_active()
        && image.ailment(broker.id).is_none()
        && image.vacancy(broker.id) != Vacancy::Full
        && image.assignments(broker.id) == Assignments::All
}
