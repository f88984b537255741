//! Finds the share groups whose dead letters cannot be written.

use std::collections::BTreeMap;

use ottla_metadata::{ConfigResource, MetadataImage};
use ottla_security::shortened;
use ottla_telemetry::problems::{Code, Problem};

use super::dead_letters::{configured_topic, settings_of};
use super::lock;
use crate::Broker;

/// The groups of this coordinator whose dead-letter topic is unusable. This needs no fetch, so it also works after a restart.
pub(crate) fn of_settings(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let found = image.configs().iter().filter_map(|(resource, _)| {
        let ConfigResource::Group(group) = resource else {
            return None;
        };
        let (_, coordinator) = broker.coordinators.locate(image, group)?;
        coordinator.filter(|it| *it == broker.id)?;
        Some(blocked(group, &mistake(broker, image, group)?))
    });
    found.collect()
}

/// The groups whose letters fail on this leader for any other reason.
pub(crate) fn of_lenders(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let failing: BTreeMap<_, _> = lock(&broker.shares.lenders)
        .values()
        .filter_map(|it| {
            lock(&it.trouble)
                .clone()
                .map(|reason| (it.group.clone(), reason))
        })
        .collect();
    let failing = failing
        .iter()
        .map(|(group, reason)| (group.as_str(), reason));
    let unexplained = failing.filter(|(group, _)| mistake(broker, image, group).is_none());
    unexplained
        .map(|(group, reason)| blocked(group, reason))
        .collect()
}

fn mistake(broker: &Broker, image: &MetadataImage, group: &str) -> Option<String> {
    let config = settings_of(broker, image, group);
    if config.topic.is_empty() {
        return None;
    }
    configured_topic(image, &config).err()
}

fn blocked(group: &str, reason: &str) -> Problem {
    let message = format!(
        "share group {} cannot write dead letters, so its rejected records pile up until deliveries stop: {reason}",
        shortened(group)
    );
    Problem::new(Code::DeadLettersBlocked, message).affecting("group", [group])
}
