//! Removes the replication throttles that were set for replica moves, once the moves are over.
//!
//! - A throttle is removed automatically only if the config request that set the throttle also
//!   contained the key [`MARKER`].
//! - A topic's lists of throttled replicas are removed once the topic has stopped moving. A topic
//!   counts as moving during a reassignment, and while it has a replica on a broker that is being
//!   decommissioned.
//! - A broker's replication rates apply to all topics, so they are removed only when no throttled
//!   topic is moving. They also pace healing and balancing, so they stay while a repair copies or is
//!   next in line, and while balancing has further copies.
//! - The controller cannot see moves between a broker's data directories. The rate limit for such
//!   moves is therefore removed at the broker's request, or when the broker leaves the cluster.

use std::cell::LazyCell;
use std::time::Duration;

use ottla_config::move_throttle::{DIRECTORY_RATE, FOLLOWERS, LEADERS, MARKER, RATES};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::{Assignments, MoveThrottle};
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, ConfigResource, MetadataImage, Overrides, TopicId};

use crate::Settings;
use crate::command::{ConfigChange, ConfigOp};
use crate::decide::spread::situation::Situation;
use crate::survey::Survey;

/// Whether `change` assigns `value` to the config key `MARKER`, which controls temporary throttles.
/// Always false if the cluster's feature level is too low for that key.
pub(crate) fn sets_throttle_control_key_to(
    image: &MetadataImage,
    change: &ConfigChange,
    value: &str,
) -> bool {
    let mut assigned = key_value_pairs_set_by(change);
    image.supports(Feature::MoveThrottles) && assigned.any(|it| it == (MARKER, value))
}

/// The keys that an incremental change sets, with their values.
fn key_value_pairs_set_by(change: &ConfigChange) -> impl Iterator<Item = (&str, &str)> {
    let ops: &[(String, ConfigOp)] = match change {
        ConfigChange::Incremental(ops) => ops,
        ConfigChange::Replace(_) => &[],
    };
    ops.iter().filter_map(|(key, op)| match op {
        ConfigOp::Set(Some(value)) => Some((key.as_str(), value.as_str())),
        _ => None,
    })
}

/// Returns the records that mark each throttle set by `change` as temporary, so that it is removed
/// once the replicas have finished moving. `new` holds the configs of `resource` after the change.
pub(super) fn temporary_throttle_records(
    image: &MetadataImage,
    resource: &ConfigResource,
    change: &ConfigChange,
    new: &Overrides,
) -> Vec<Record> {
    let mut records = Vec::new();
    for (key, _) in key_value_pairs_set_by(change) {
        let is_throttle = RATES.contains(&key) || [LEADERS, FOLLOWERS].contains(&key);
        if is_throttle && let Some(value) = new.get(key) {
            let throttle = MoveThrottle {
                previous: value_without_move_throttle(image, resource, key),
                value: value.clone(),
            };
            if image.move_throttle(resource, key) != Some(&throttle) {
                records.push(MoveThrottle::record(resource, key, Some(throttle)));
            }
        }
    }
    records
}

/// Returns the records that carry out a request to remove temporary throttles. If `resource` is the
/// cluster, the throttles of all finished moves are removed. If it is a broker, its rate limit for
/// moves between data directories is removed.
pub(super) fn requested_removal_records(
    settings: &Settings,
    image: &MetadataImage,
    resource: &ConfigResource,
) -> Vec<Record> {
    if *resource == ConfigResource::Cluster {
        // Without a survey, any repair may be next in line. The controller's timer knows better.
        removals(settings, image, &Survey::default(), Duration::MAX)
    } else if image.move_throttle(resource, DIRECTORY_RATE).is_some() {
        records_to_revert_throttle(image, resource, DIRECTORY_RATE)
    } else {
        Vec::new()
    }
}

/// Returns the records that remove the throttles that were set for replica moves and are no longer
/// needed.
pub(super) fn unneeded_throttle_removals(
    settings: &Settings,
    image: &MetadataImage,
    survey: &Survey,
) -> Vec<Record> {
    removals(settings, image, survey, Duration::ZERO)
}

/// The rates stay for the repairs that are due within `horizon`.
fn removals(
    settings: &Settings,
    image: &MetadataImage,
    survey: &Survey,
    horizon: Duration,
) -> Vec<Record> {
    let has_automatic_copies = || {
        let situation = Situation::new(&settings.fixed, image, survey);
        situation.has_repairs_within(horizon) || situation.has_copies_for_balance()
    };
    let is_any_moving = image.configs().iter().any(|(resource, values)| {
        let is_throttled = values.contains_key(LEADERS) || values.contains_key(FOLLOWERS);
        is_throttled && matches!(resource, ConfigResource::Topic(id) if has_current_or_upcoming_move(image, *id))
    });
    let are_rates_needed = LazyCell::new(|| is_any_moving || has_automatic_copies());
    let mut records = Vec::new();
    for (resource, key) in image.move_throttles() {
        let is_needed = match resource {
            ConfigResource::Topic(id) => has_current_or_upcoming_move(image, *id),
            ConfigResource::Broker(id) if key == DIRECTORY_RATE => {
                image.brokers().find(*id).is_some()
            }
            _ => *are_rates_needed,
        };
        if !is_needed {
            records.extend(records_to_revert_throttle(image, resource, key));
        }
    }
    records
}

/// Whether a partition of the topic is being reassigned, or is about to leave a decommissioned
/// broker.
fn has_current_or_upcoming_move(image: &MetadataImage, topic: TopicId) -> bool {
    let Some(topic) = image.topics().by_id(topic) else {
        return false;
    };
    let is_leaving = |id: &BrokerId| image.assignments(*id) == Assignments::Nothing;
    topic.partitions().any(|(_, partition)| {
        partition.is_reassigning() || partition.replicas.iter().any(is_leaving)
    })
}

fn records_to_revert_throttle(
    image: &MetadataImage,
    resource: &ConfigResource,
    key: &str,
) -> Vec<Record> {
    let mut records = Vec::new();
    let value = value_without_move_throttle(image, resource, key);
    if value.as_ref() != current_config_value(image, resource, key) {
        records.push(Record::Config {
            resource: resource.to_record(),
            key: key.to_owned(),
            value,
        });
    }
    records.push(MoveThrottle::record(resource, key, None));
    records
}

/// The value that the config `key` of `resource` would have without the throttle that was set for
/// replica moves.
fn value_without_move_throttle(
    image: &MetadataImage,
    resource: &ConfigResource,
    key: &str,
) -> Option<String> {
    let value = current_config_value(image, resource, key)?;
    match image.move_throttle(resource, key) {
        Some(throttle) => throttle.undone(value),
        None => Some(value.clone()),
    }
}

fn current_config_value<'a>(
    image: &'a MetadataImage,
    resource: &ConfigResource,
    key: &str,
) -> Option<&'a String> {
    image.configs().find(resource)?.get(key)
}
