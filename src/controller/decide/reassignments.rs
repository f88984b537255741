//! Reassigns partitions to other brokers (KIP-455). A reassignment is also called a *move*.
//!
//! A reassignment starts by adding the new replicas alongside the old ones. Every later change to
//! the partition checks whether the target replicas are in sync, and if so completes the
//! reassignment. No background task is needed.
//!
//! A reassignment that would shorten what the partition keeps is refused. A cancellation is not.
//!
//! If a reassignment gets a new target and is then cancelled, the partition returns to its original
//! replicas. Kafka differs here: it keeps the replicas of the first target.

use std::collections::BTreeSet;

use ottla_balance::Flaw;
use ottla_metadata::feature::Feature;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicImage};

use crate::command::{AlterReassignments, OperationTooLarge, ReassignError, Reassignment};
use crate::decide::partitions::{PartitionRecords, PartitionUpdate};
use crate::decide::retention::Retentions;
use crate::decide::spread::situation::final_replicas;
use crate::decide::topics::check_replica_list;
use crate::decide::{Decision, Settings};

/// Starts, changes and cancels reassignments.
pub(super) fn alter_reassignments(
    settings: &Settings,
    image: &MetadataImage,
    command: &AlterReassignments,
) -> Decision<Vec<Result<(), ReassignError>>> {
    let mut named = BTreeSet::new();
    let mut records = Vec::new();
    let mut outcome = Vec::with_capacity(command.partitions.len());
    let retentions = Retentions::if_different(image);
    for wanted in &command.partitions {
        let is_new = named.insert((&wanted.topic, wanted.partition));
        let result = if is_new {
            let retentions = retentions.as_ref();
            reassign_partition(
                settings,
                image,
                retentions,
                wanted,
                command.allows_other_factor,
            )
        } else {
            Err(ReassignError::Duplicate {
                topic: wanted.topic.clone(),
                partition: wanted.partition,
            })
        };
        outcome.push(result.map(|facts| records.extend(facts.into_iter().flatten())));
    }
    for topic in image
        .growing_topics()
        .filter_map(|id| image.topics().by_id(id))
    {
        // The controller adds replicas to this internal topic as brokers join the cluster. Turn
        // that off if the operator cancels one of the topic's reassignments or chooses another
        // replication factor.
        let chooses = |wanted: &Reassignment| {
            let partition =
                PartitionIndex::from_wire(wanted.partition).and_then(|it| topic.partition(it));
            *wanted.topic == **topic.name()
                && wanted.replicas.as_ref().map(Vec::len)
                    != partition.map(|it| target_replication_factor(it))
        };
        if command
            .partitions
            .iter()
            .zip(&outcome)
            .any(|(wanted, result)| result.is_ok() && chooses(wanted))
        {
            records.push(super::growth::build_disable_growth_record(topic.id()));
        }
    }
    let max = settings.operation_records_max;
    if records.len() > max {
        // A request that exceeds the limit fails as a whole.
        for result in outcome.iter_mut().filter(|result| result.is_ok()) {
            *result = Err(OperationTooLarge { max }.into());
        }
        records.clear();
    }
    Decision::last_step(records, outcome)
}

fn reassign_partition(
    settings: &Settings,
    image: &MetadataImage,
    retentions: Option<&Retentions>,
    wanted: &Reassignment,
    allows_other_factor: bool,
) -> Result<Option<PartitionRecords>, ReassignError> {
    if !image.supports(Feature::Reassignments) {
        return Err(ReassignError::Level {
            level: image.feature_level(),
            since: Feature::Reassignments.level(),
        });
    }
    let found = image
        .topics()
        .by_name(&wanted.topic)
        .zip(PartitionIndex::from_wire(wanted.partition))
        .and_then(|(topic, index)| Some((topic, index, topic.partition(index)?)));
    let Some((topic, index, partition)) = found else {
        return Err(ReassignError::UnknownPartition {
            topic: wanted.topic.clone(),
            partition: wanted.partition,
        });
    };
    let mut update = PartitionUpdate::with_topic_settings(settings, image, topic, partition);
    if let Some(target) = &wanted.replicas {
        let target = check_replica_list(image, target, &partition.replicas)?;
        let from = target_replication_factor(partition);
        let to = target.len();
        if from != to && !allows_other_factor {
            return Err(ReassignError::OtherFactor { from, to });
        }
        let shortening = retentions.and_then(|it| shortening(it, image, topic, partition, &target));
        if let Some((flaw, broker)) = shortening {
            return Err(ReassignError::KeepsLess {
                topic: wanted.topic.clone(),
                partition: wanted.partition,
                flaw,
                broker,
            });
        }
        update.start_reassignment(&target);
    } else {
        if !partition.is_reassigning() {
            return Err(ReassignError::NotReassigning);
        }
        if !update.cancel_reassignment() && !settings.allows_unclean_election(image, topic) {
            return Err(ReassignError::Unclean {
                topic: wanted.topic.clone(),
                partition: wanted.partition,
            });
        }
    }
    Ok(update.build_records(topic.id(), index))
}

/// The flaw through which the partition would keep less on `target` than before any move that is
/// under way. That move itself is not judged again, because a refusal would not stop it.
fn shortening(
    retentions: &Retentions,
    image: &MetadataImage,
    topic: &TopicImage,
    partition: &PartitionImage,
    target: &[BrokerId],
) -> Option<(Flaw, BrokerId)> {
    let has_this_target = target.len() == target_replication_factor(partition)
        && final_replicas(partition).all(|id| target.contains(&id));
    if has_this_target {
        return None;
    }
    let replicas = partition.replicas.iter().copied();
    let origin: Vec<_> = replicas.filter(|id| partition.is_settled(*id)).collect();
    retentions.shortening(image.topic_overrides(topic.id()), &origin, target)
}

/// The partition's replication factor after any reassignment in progress has completed.
fn target_replication_factor(partition: &PartitionImage) -> usize {
    partition.replicas.len() - partition.removing_replicas.len()
}
