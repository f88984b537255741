//! Holds the leader elections that clients request, and periodically moves leaderships back to the
//! preferred replicas.
//!
//! A partition's preferred replica is the first in its list of replicas. New partitions get their
//! preferred replicas spread evenly over the brokers, but each broker failure moves leaderships to
//! other replicas.
//!
//! - A successful preferred election does not always change the leader at once, because the old
//!   leader first lets its followers catch up. The caller has to wait for the new leader.
//! - An operator can request an unclean election even if the topic's setting forbids it. From
//!   feature level 7 on, such an election may have to compare the replicas' logs. The caller then
//!   queries the replicas, and the `recovery` module holds the election.

use std::collections::{BTreeMap, BTreeSet};

use ottla_metadata::feature::Feature;
use ottla_metadata::image::Assignments;
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage, PartitionIndex, TopicImage};

use crate::command::{
    ElectLeaders, ElectionError, ElectionKind, OperationTooLarge, TopicElections,
};
use crate::decide::brokers::update_matching_partitions;
use crate::decide::missing_disks::replicas_without_disks;
use crate::decide::partitions::{LeaderEligibility, PartitionUpdate};
use crate::decide::recovery::available_replicas;
use crate::decide::{Decision, Settings};

/// Holds the leader elections that an `ElectLeaders` request asks for.
pub(super) fn elect_leaders(
    settings: &Settings,
    image: &MetadataImage,
    command: &ElectLeaders,
) -> Decision<Vec<TopicElections>> {
    let mut elections = LeaderElector {
        settings,
        image,
        kind: command.kind,
        records: Vec::new(),
        count: 0,
    };
    let outcome = match &command.partitions {
        None => image
            .topics()
            .iter()
            .filter_map(|topic| elections.hold_needed_elections_in_topic(topic))
            .collect(),
        Some(topics) => dedup_topic_partitions(topics)
            .into_iter()
            .map(|(topic, partitions)| elections.elect_named_partitions(topic, partitions))
            .collect(),
    };
    Decision::last_step(elections.records, outcome)
}

/// Removes repeated topics and partitions, because two elections of one partition would get the
/// same epoch (invariant M2). Keeps the order of the topics.
fn dedup_topic_partitions(topics: &[(String, Vec<i32>)]) -> Vec<(&str, BTreeSet<i32>)> {
    let mut merged: BTreeMap<&str, BTreeSet<i32>> = BTreeMap::new();
    for (topic, partitions) in topics {
        merged.entry(topic).or_default().extend(partitions);
    }
    topics
        .iter()
        .filter_map(|(topic, _)| merged.remove_entry(topic.as_str()))
        .collect()
}

/// Adds the replicas that growing topics lack. Once there are none to add, it also:
/// - elects preferred leaders, if `auto.leader.rebalance.enable` is set;
/// - moves leaderships off drained brokers;
/// - retries the elections of leaderless partitions.
pub(super) fn run_periodic_balancing(settings: &Settings, image: &MetadataImage) -> Decision<()> {
    let mut records = super::growth::grow_topics(settings, image);
    if !records.is_empty() {
        // Commit the new assignments first. `is_last: false` makes the controller call this
        // function again, to hold the elections.
        return Decision::step(records, (), false);
    }
    let is_wanted = settings.rebalances_leaders;
    let is_given_up = |leader| image.assignments(leader) != Assignments::All;
    let is_concerned = |partition: &PartitionImage| {
        partition.leader.is_none_or(is_given_up) || (is_wanted && !is_led_by_preferred(partition))
    };
    let is_last = update_matching_partitions(
        settings,
        image,
        &mut records,
        LeaderEligibility::new(image),
        is_concerned,
        |update| {
            if is_wanted {
                update.request_preferred_election();
            }
        },
    );
    Decision::step(records, (), is_last)
}

/// Holds a preferred leader election in each partition whose preferred replica is on `broker` and
/// is not the leader.
pub(super) fn elect_broker_as_preferred_leader(
    settings: &Settings,
    image: &MetadataImage,
    broker: BrokerId,
) -> Decision<()> {
    let mut records = Vec::new();
    let is_displaced = |partition: &PartitionImage| {
        partition.replicas.first() == Some(&broker) && !is_led_by_preferred(partition)
    };
    let is_last = update_matching_partitions(
        settings,
        image,
        &mut records,
        LeaderEligibility::new(image),
        is_displaced,
        |update| {
            update.request_preferred_election();
        },
    );
    Decision::step(records, (), is_last)
}

fn is_led_by_preferred(partition: &PartitionImage) -> bool {
    partition.leader.is_some() && partition.leader.as_ref() == partition.replicas.first()
}

struct LeaderElector<'a> {
    settings: &'a Settings,
    image: &'a MetadataImage,
    kind: ElectionKind,
    records: Vec<Record>,
    /// The number of partitions changed so far.
    count: usize,
}

impl LeaderElector<'_> {
    /// Holds an election in each of the topic's partitions that needs one. Returns `None` if no
    /// partition needs an election.
    fn hold_needed_elections_in_topic(&mut self, topic: &TopicImage) -> Option<TopicElections> {
        let partitions = topic.partitions().filter_map(|(index, partition)| {
            let result = self.elect_partition_leader(topic, index, partition);
            (result != Err(ElectionError::NotNeeded)).then_some((index.get(), result))
        });
        let partitions: Vec<_> = partitions.collect();
        let topic = topic.name().to_string();
        (!partitions.is_empty()).then_some(TopicElections { topic, partitions })
    }

    fn elect_named_partitions(&mut self, name: &str, partitions: BTreeSet<i32>) -> TopicElections {
        let topic = self.image.topics().by_name(name);
        let partitions = partitions.into_iter().map(|index| {
            let found = topic
                .zip(PartitionIndex::from_wire(index))
                .and_then(|(topic, index)| Some((topic, index, topic.partition(index)?)));
            let result = match found {
                Some((topic, index, partition)) => {
                    self.elect_partition_leader(topic, index, partition)
                }
                None => Err(ElectionError::UnknownPartition),
            };
            (index, result)
        });
        TopicElections {
            partitions: partitions.collect(),
            topic: name.to_owned(),
        }
    }

    fn elect_partition_leader(
        &mut self,
        topic: &TopicImage,
        index: PartitionIndex,
        partition: &PartitionImage,
    ) -> Result<(), ElectionError> {
        let (is_needed, impossible) = match self.kind {
            ElectionKind::Preferred => (
                !is_led_by_preferred(partition),
                ElectionError::PreferredNotAvailable,
            ),
            ElectionKind::Unclean => (partition.leader.is_none(), ElectionError::NobodyAvailable),
        };
        if !is_needed {
            return Err(ElectionError::NotNeeded);
        }
        let is_unclean_allowed = self.kind == ElectionKind::Unclean
            || self.settings.allows_unclean_election(self.image, topic);
        let eligibility = match self.kind {
            ElectionKind::Preferred => LeaderEligibility::new(self.image),
            ElectionKind::Unclean => LeaderEligibility::new(self.image).for_operator(),
        };
        let mut update = PartitionUpdate::new(
            partition,
            eligibility,
            self.settings.min_insync_replicas(self.image, topic),
            is_unclean_allowed,
        );
        if self.kind == ElectionKind::Preferred {
            update.request_preferred_election();
        }
        let compares_logs = update.unclean_election_needs_log_comparison()
            && available_replicas(self.image, partition).next().is_some();
        let may_start_empty = self.image.supports(Feature::Repair)
            && replicas_without_disks(self.image, partition)
                .next()
                .is_some();
        let needs_answers =
            self.kind == ElectionKind::Unclean && (compares_logs || may_start_empty);
        let facts = update.build_records(topic.id(), index);
        if needs_answers && facts.as_ref().is_none_or(|it| it.change.leader.is_none()) {
            return Err(ElectionError::NotAnswered);
        }
        if facts.is_none() && partition.is_handing_over {
            return Ok(());
        }
        let facts = facts.ok_or(impossible)?;
        let max = self.settings.operation_records_max;
        if self.count >= max {
            return Err(OperationTooLarge { max }.into());
        }
        self.count += 1;
        self.records.extend(facts);
        Ok(())
    }
}
