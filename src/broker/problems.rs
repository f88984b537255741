//! Checks a node's state for health problems, and adds them to the node's list of problems.
//! Background tasks also report their own failures to that list.
//!
//! The check runs on each call of `Broker::problems`, so that a fixed problem disappears at once.
//! It also runs periodically, so that the age of a problem is accurate even if nobody reads the
//! list.

mod cleanup;
mod cluster;
mod node;
pub(crate) mod settings;
pub(crate) mod strays;

use std::sync::{Arc, Weak};
use std::time::Duration;

use ottla_controller::survival;
use ottla_metadata::{BrokerId, ImageVersion, schemas};
use ottla_platform::sync::Mutex;
use ottla_telemetry::problems::{Code, Listing, Problem, Problems, Reporter};

use crate::control::members::{node_id, voters};
use crate::{Broker, registry, share};

const PROBLEM_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The state that is kept between two checks of the node for problems.
#[derive(Debug)]
pub(crate) struct ProblemCheckState {
    state_reporter: Reporter,
    /// Reports the problems that are derived from the metadata. Searching for them is expensive, so
    /// the search is repeated only when the metadata or the voters change, or when this node
    /// becomes or stops being the controller (see `last_checked`).
    metadata_reporter: Reporter,
    /// The metadata version and the voters at the last check for problems, and whether this node
    /// was the controller at that check.
    last_checked: Option<(ImageVersion, Vec<BrokerId>, bool)>,
}

impl ProblemCheckState {
    pub(crate) fn new(list: &Problems) -> Mutex<Self> {
        Mutex::new(Self {
            state_reporter: list.reporter(),
            metadata_reporter: list.reporter(),
            last_checked: None,
        })
    }
}

impl Broker {
    /// Checks this node for problems, and returns all of them. The check may block on a disk, so do
    /// not call it on a data core.
    pub fn problems(&self) -> Listing {
        let mut found = node::disk_problems(self, &self.metadata.image());
        found.extend(node::records_set_aside_problems(self));
        let mut checks = self.problem_checks.lock();
        let image = self.metadata.image();
        let is_controller = self.confirmed_quorum_leader() == Some(node_id(self.id));
        let voters = voters(&self.admin.quorum.metrics());
        let last_checked = Some((image.version(), voters.clone(), is_controller));
        if checks.last_checked != last_checked {
            checks.last_checked = last_checked;
            let mut derived = settings::node_setting_problems(self, &image);
            derived.extend(node::offline_replicas_problem(self, &image));
            derived.extend(node::missing_directory_problems(self, &image));
            derived.extend(share::problems::dead_letter_config_problems(self, &image));
            if is_controller {
                derived.extend(cluster::metadata_problems(&image));
                derived.extend(survival::problems(&self.config.values, &image, &voters));
                derived.extend(ottla_controller::balancing_problems(
                    &self.config.values,
                    &image,
                ));
                derived.extend(registry::schema_validation_problem(self, &image));
                derived.extend(settings::cluster_setting_problems(self, &image, |_| true));
            }
            checks.metadata_reporter.replace(derived, Vec::new());
        }
        if is_controller {
            let survey = self.admin.controller.survey();
            found.extend(survey.problems(&self.config.values, &image));
            found.extend(cluster::stalled_broker_problems(self, &image));
        }
        // Check for a running log recovery before checking for damage. Otherwise a recovery could
        // find damage and finish between the checks, and the node would appear healthy.
        found.extend(node::log_recovery_problem(self));
        found.extend(node::logs_in_doubt_problem(self, &image));
        found.extend(node::replica_problems(self));
        found.extend(node::stalled_writes_problem(self));
        found.extend(node::falling_behind_problem(self, &image));
        found.extend(cleanup::blocked_cleanup_problems(self, &image));
        found.extend(node::certificate_and_descriptor_problems(self));
        found.extend(self.replicas.counters().holdings.problems());
        found.extend(cluster::quorum_problems(self, &image));
        found.extend(share::problems::dead_letter_write_problems(self, &image));
        let schedules = self.schedules.statuses();
        found.extend(crate::schedules::problems(
            &image,
            &schedules,
            ottla_telemetry::clock::wall(),
        ));
        found.extend(self.security.unknown_groups_problem());
        found.extend(settings::missing_line_problems(self, &image));
        let activity = self.activity.get().and_then(Weak::upgrade);
        found.extend(activity.and_then(|it| it.lag_problem()));
        let trouble = self.registry_summary().and_then(|it| it.trouble);
        found.extend(trouble.map(|it| {
            Problem::new(Code::SchemasNotServed, it).affecting("topic", [schemas::TOPIC])
        }));
        let mut missing = self.missing_topics.lock();
        missing.retain(|name, _| image.topics().by_name(name).is_none());
        found.extend(missing.values().cloned());
        checks.state_reporter.replace(found, Vec::new());
        self.problem_list().list(self.id.get())
    }

    /// Periodically checks this node for problems and logs the changes in the list, until the
    /// future is dropped.
    pub async fn watch_problems(self: Arc<Self>) {
        let mut logged = Vec::new();
        loop {
            tokio::time::sleep(PROBLEM_CHECK_INTERVAL).await;
            let broker = self.clone();
            if let Ok(listing) = tokio::task::spawn_blocking(move || broker.problems()).await {
                listing.log_changes(&mut logged);
            }
        }
    }

    /// The shared list to which this node's components report their health problems.
    pub fn problem_list(&self) -> &Problems {
        &self.replicas.counters().problems
    }

    /// Reports `problem` until the internal topic `name` exists.
    pub(crate) fn report_missing_topic(&self, name: &'static str, problem: Problem) {
        self.missing_topics.lock().insert(name, problem);
    }
}
