//! Starts automatic reassignments. They move replicas off brokers that are being decommissioned.
//! With `balance.enable`, they also move replicas to brokers that have fewer replicas or far less
//! data than others.
//!
//! - As in any reassignment, a broker keeps its replica until the replacement is in sync.
//! - If any replica of a decommissioned broker has no destination, no move starts. The controller
//!   tries again later.
//! - Balancing moves a few partitions at a time, and only while all brokers are active and no
//!   reassignment is in progress.

use std::collections::BTreeMap;

use ottla_balance::{Extent, Movable, Place, Room, plan};
use ottla_config::{Layers, broker_keys};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::{Assignments, Vacancy};
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicImage};

use crate::command::{AlterConfigsError, LogSizes};
use crate::decide::partitions::PartitionUpdate;
use crate::decide::{RECORDS_PER_STEP_MAX, Settings};

/// The name of the setting that enables automatic balancing of replicas.
pub(super) const BALANCE_ENABLE_KEY: &str = broker_keys::BALANCE_ENABLE.name;
/// The maximum number of partitions that balancing copies at the same time.
const CONCURRENT_MOVES_MAX: usize = 8;

/// A partition and its target replicas.
type PlannedMove<'a> = (
    &'a TopicImage,
    PartitionIndex,
    &'a PartitionImage,
    Vec<BrokerId>,
);

/// Whether `balance.enable` is true, so that the controller spreads replicas evenly over the
/// brokers.
pub fn spreads_replicas(settings: &Settings, image: &MetadataImage) -> bool {
    let layers = Layers {
        cluster: image.cluster_overrides(),
        ..Layers::of_static(&settings.fixed)
    };
    let (value, _) = layers.broker_value(broker_keys::BALANCE_ENABLE);
    value.as_deref() == Some("true")
}

/// Returns the records that start automatic reassignments, for at most `RECORDS_PER_STEP_MAX`
/// partitions. Moving replicas off decommissioned brokers takes priority over balancing.
pub(super) fn start_automatic_moves(
    settings: &Settings,
    image: &MetadataImage,
    sizes: Option<&LogSizes>,
) -> Vec<Record> {
    let mut moves = plan_moves(image, Extent::Needed, sizes).unwrap_or_default();
    if moves.is_empty()
        && sizes.is_some()
        && spreads_replicas(settings, image)
        && is_ready_for_balancing(image)
    {
        moves = plan_moves(image, Extent::Even, sizes).unwrap_or_default();
        // A move that changes only the preferred leader copies no data, so it does not count
        // towards `CONCURRENT_MOVES_MAX`.
        let mut copied = 0;
        moves.retain(|(_, _, partition, replicas)| {
            let is_copied = replicas.iter().any(|id| !partition.has_replica(*id));
            copied += usize::from(is_copied);
            !is_copied || copied <= CONCURRENT_MOVES_MAX
        });
    }
    let changes = moves.into_iter().take(RECORDS_PER_STEP_MAX);
    let changes = changes.filter_map(|(topic, index, partition, replicas)| {
        let mut update = PartitionUpdate::with_topic_settings(settings, image, topic, partition);
        update.start_reassignment(&replicas);
        update.build_records(topic.id(), index)
    });
    changes.flatten().collect()
}

/// Checks that every replica on a broker that is being decommissioned can move to another broker.
///
/// # Errors
/// Returns an error that names a partition for which too few brokers remain.
pub fn check_leaving(image: &MetadataImage) -> Result<(), AlterConfigsError> {
    plan_moves(image, Extent::Needed, None).map(|_| ())
}

/// Whether all brokers are active, all replicas are in sync and intact, and no reassignment is in
/// progress.
fn is_ready_for_balancing(image: &MetadataImage) -> bool {
    let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    image.brokers().iter().all(|broker| broker.is_active())
        && partitions.all(|(_, one)| {
            let is_whole = one.isr.len() == one.replicas.len()
                && !one.leader.is_some_and(|leader| one.is_damaged(leader));
            is_whole && !one.is_reassigning()
        })
}

fn plan_moves<'a>(
    image: &'a MetadataImage,
    extent: Extent,
    sizes: Option<&LogSizes>,
) -> Result<Vec<PlannedMove<'a>>, AlterConfigsError> {
    let places = broker_places(image, &[Vacancy::Open]);
    let leaves = |id: &BrokerId| {
        places
            .get(id)
            .is_some_and(|place| place.room == Room::Leaving)
    };
    let is_due = extent == Extent::Even || places.keys().any(leaves);
    if !image.supports(Feature::Reassignments) || !is_due {
        return Ok(Vec::new());
    }
    let mut all = Vec::new();
    let mut topics = Vec::new();
    for (number, topic) in image.topics().iter().enumerate() {
        for (index, partition) in topic.partitions() {
            let target = partition.replicas.iter().copied();
            let mut target: Vec<_> = target
                .filter(|id| !partition.removing_replicas.contains(id))
                .collect();
            if !target.iter().any(leaves) {
                // Leave replicas on unregistered brokers out of the plan.
                target.retain(|id| places.contains_key(id));
            }
            all.push((&**topic, index, &**partition, target));
            topics.push(number);
        }
    }
    let movable = all
        .iter()
        .zip(topics)
        .map(|((topic, index, _, target), number)| Movable {
            topic: number,
            factor: target.len(),
            // The factor stays, so no replica is dropped.
            out_of_sync: Vec::new(),
            replicas: target.clone(),
            bytes: sizes
                .and_then(|sizes| sizes.get(&(topic.id(), *index)))
                .copied()
                .unwrap_or(0),
        });
    let movable: Vec<_> = movable.collect();
    // If too few brokers have free space, plan again and include brokers with full disks. A move to
    // such a broker waits until space is freed there.
    let with_full = || broker_places(image, &[Vacancy::Open, Vacancy::Full]);
    let planned =
        plan(&places, &movable, extent).or_else(|_| plan(&with_full(), &movable, Extent::Needed));
    let planned = planned.map_err(|error| {
        let partition = all.get(error.partition);
        let partition = partition.map(|(topic, index, ..)| format!("{}-{index}", topic.name()));
        AlterConfigsError::NoRoom {
            partition: partition.unwrap_or_default(),
            factor: error.factor,
            there: error.there,
        }
    })?;
    let moved = planned.into_iter().filter_map(|one| {
        let (topic, index, partition, _) = all.get(one.partition)?;
        Some((*topic, *index, *partition, one.replicas))
    });
    Ok(moved.collect())
}

/// For each broker, its rack and whether it can take replicas. Includes decommissioned brokers that
/// are already unregistered.
fn broker_places(image: &MetadataImage, usable: &[Vacancy]) -> BTreeMap<BrokerId, Place> {
    let gone = image.leaving().map(|id| {
        let rack = None;
        let room = Room::Leaving;
        (id, Place { rack, room })
    });
    let places = image.brokers().iter().map(|broker| {
        let room = match image.assignments(broker.id) {
            Assignments::Nothing => Room::Leaving,
            _ if broker.is_active() && usable.contains(&image.vacancy(broker.id)) => Room::Open,
            _ => Room::Closed,
        };
        let rack = broker.rack.clone();
        (broker.id, Place { rack, room })
    });
    gone.chain(places).collect()
}
