//! Finds the share groups whose dead letters cannot be written, or lack their records.

use std::collections::BTreeMap;

use ottla_metadata::{ConfigResource, MetadataImage};
use ottla_platform::collect::CollectTree as _;
use ottla_security::shortened;
use ottla_telemetry::problems::{Code, Problem};

use super::dead_letters::{dead_letter_config, find_and_check_topic, reason_to_withhold_copies};
use crate::Broker;

/// Reports a problem for each group whose settings prevent it from writing dead letters. Only the
/// groups that this broker coordinates are checked. The check needs only the metadata, so it works
/// before any member has fetched.
pub(crate) fn dead_letter_config_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    coordinated_groups_with_overrides(broker, image)
        .filter_map(|group| {
            Some(dead_letter_problem(
                group,
                &dead_letter_config_error(broker, image, group)?,
            ))
        })
        .collect()
}

/// The groups that this broker coordinates and that have settings of their own.
pub(super) fn coordinated_groups_with_overrides<'a>(
    broker: &'a Broker,
    image: &'a MetadataImage,
) -> impl Iterator<Item = &'a str> {
    image.configs().iter().filter_map(move |(resource, _)| {
        let ConfigResource::Group(group) = resource else {
            return None;
        };
        let (_, coordinator) = broker.coordinators.locate(image, group)?;
        (coordinator == Some(broker.id)).then_some(&**group)
    })
}

/// Returns one problem report for each share group whose dead letters this broker has failed to
/// write. Groups with a `dead_letter_config_error` are left out, because their coordinator reports
/// them.
pub(crate) fn dead_letter_write_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let failing: BTreeMap<_, _> = broker
        .shares
        .share_partitions
        .lock()
        .values()
        .filter_map(|it| {
            it.dead_letter_error
                .lock()
                .clone()
                .map(|reason| (it.group.clone(), reason))
        })
        .collect_tree();
    let failing = failing
        .iter()
        .map(|(group, reason)| (group.as_str(), reason));
    let unexplained =
        failing.filter(|(group, _)| dead_letter_config_error(broker, image, group).is_none());
    unexplained
        .map(|(group, reason)| dead_letter_problem(group, reason))
        .collect()
}

/// The problem of a share group that would leave the records of `source` out of their dead letters.
pub(super) fn withheld_copies_problem(
    broker: &Broker,
    group: &str,
    source: &str,
) -> Option<Problem> {
    let config = dead_letter_config(broker, &broker.metadata.load(), group);
    let reason = reason_to_withhold_copies(broker, group, source, &config)?;
    let message = format!("share group {} {reason}", shortened(group));
    Some(Problem::new(Code::DeadLettersWithheld, message).affecting("group", [group]))
}

/// Returns the reason if the settings prevent the group from writing dead letters.
pub(crate) fn dead_letter_config_error(
    broker: &Broker,
    image: &MetadataImage,
    group: &str,
) -> Option<String> {
    let config = dead_letter_config(broker, image, group);
    if config.topic.is_empty() {
        return None;
    }
    find_and_check_topic(image, &config).err()
}

fn dead_letter_problem(group: &str, reason: &str) -> Problem {
    let message = format!(
        "share group {} cannot write dead letters, so its rejected records pile up until deliveries stop: {reason}",
        shortened(group)
    );
    Problem::new(Code::DeadLettersBlocked, message).affecting("group", [group])
}

/// Builds the message that tells a client why dead letters cannot be written, and what the
/// consequence is.
pub(crate) fn dead_letter_failure_message(reason: &str) -> String {
    format!(
        "Dead letters cannot be written, so their records are kept: {reason}. \
         A partition stops its deliveries once it keeps share.partition.max.record.locks records."
    )
}
