//! Elections that somebody asks for, and those that bring leaderships back to where they belong.
//!
//! - The preferred replica of a partition is the first one: placement spreads these evenly, and every failure takes
//!   leaderships away from them.
//! - A preferred election only begins a handover, so the caller waits for the result.
//! - An unclean election that is asked for is held even where the topic allows none: an operator has decided. From feature
//!   level 7 on it needs the replicas' answers, so the caller asks for them and `recovery` holds it.

use std::collections::BTreeSet;

use ottla_metadata::image::Assignments;
use ottla_metadata::record::Record;
use ottla_metadata::{MetadataImage, PartitionImage, PartitionIndex, TopicImage};

use crate::command::{
    ElectLeaders, ElectionError, ElectionKind, LogSizes, OperationTooLarge, TopicElections,
};
use crate::decide::brokers::update_partitions;
use crate::decide::partitions::{Candidates, PartitionUpdate};
use crate::decide::recovery::available;
use crate::decide::{Decision, Settings, spread};

/// Holds the elections of a command.
pub(super) fn elect(
    settings: &Settings,
    image: &MetadataImage,
    command: &ElectLeaders,
) -> Decision<Vec<TopicElections>> {
    let mut elections = Elections {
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
            .filter_map(|topic| elections.of_all(topic))
            .collect(),
        Some(topics) => topics
            .iter()
            .map(|(topic, partitions)| elections.of_some(topic, partitions))
            .collect(),
    };
    Decision::last(elections.records, outcome)
}

/// Moves replicas where they should be, brings leaderships back to preferred replicas that are in sync, if that is
/// wanted, and looks once more for leaders of partitions that have none.
pub(super) fn balance(
    settings: &Settings,
    image: &MetadataImage,
    sizes: Option<&LogSizes>,
) -> Decision<()> {
    let mut records = spread::begin(settings, image, sizes);
    if records.is_empty() {
        records = super::growth::begin(settings, image);
    }
    if !records.is_empty() {
        // Who leads is decided over the replicas that are there then.
        return Decision {
            records,
            outcome: (),
            is_last: false,
        };
    }
    let is_wanted = settings.rebalances_leaders;
    let is_given_up = |leader| image.assignments(leader) != Assignments::All;
    let is_concerned = |partition: &PartitionImage| {
        partition.leader.is_none_or(is_given_up) || (is_wanted && !is_led_by_preferred(partition))
    };
    let is_last = update_partitions(
        settings,
        image,
        &mut records,
        Candidates::new(image),
        is_concerned,
        |update| {
            if is_wanted {
                update.prefer_first();
            }
        },
    );
    Decision {
        records,
        outcome: (),
        is_last,
    }
}

fn is_led_by_preferred(partition: &PartitionImage) -> bool {
    partition.leader.is_some() && partition.leader.as_ref() == partition.replicas.first()
}

struct Elections<'a> {
    settings: &'a Settings,
    image: &'a MetadataImage,
    kind: ElectionKind,
    records: Vec<Record>,
    /// The partitions that have changed.
    count: usize,
}

impl Elections<'_> {
    /// Those that need an election, if any does.
    fn of_all(&mut self, topic: &TopicImage) -> Option<TopicElections> {
        let partitions = topic.partitions().filter_map(|(index, partition)| {
            let result = self.elect(topic, index, partition);
            (result != Err(ElectionError::NotNeeded)).then_some((index.get(), result))
        });
        let partitions: Vec<_> = partitions.collect();
        let topic = topic.name().to_string();
        (!partitions.is_empty()).then_some(TopicElections { topic, partitions })
    }

    fn of_some(&mut self, name: &str, partitions: &[i32]) -> TopicElections {
        let topic = self.image.topics().by_name(name);
        // Named twice is meant once.
        let partitions: BTreeSet<i32> = partitions.iter().copied().collect();
        let partitions = partitions.into_iter().map(|index| {
            let found = topic
                .zip(PartitionIndex::from_wire(index))
                .and_then(|(topic, index)| Some((topic, index, topic.partition(index)?)));
            let result = match found {
                Some((topic, index, partition)) => self.elect(topic, index, partition),
                None => Err(ElectionError::UnknownPartition),
            };
            (index, result)
        });
        TopicElections {
            partitions: partitions.collect(),
            topic: name.to_owned(),
        }
    }

    fn elect(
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
        let mut update = PartitionUpdate::new(
            partition,
            Candidates::new(self.image),
            self.settings.min_insync_replicas(self.image, topic),
            is_unclean_allowed,
        );
        if self.kind == ElectionKind::Preferred {
            update.prefer_first();
        }
        let needs_answers = self.kind == ElectionKind::Unclean
            && update.is_recovered_by_logs()
            && available(self.image, partition).next().is_some();
        let facts = update.build(topic.id(), index);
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
