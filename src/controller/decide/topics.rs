//! Creating and deleting topics, and adding partitions to them.
//!
//! Each topic of a request is checked against the earlier ones, so a request cannot create two
//! topics whose names collide. A new topic and all its partitions are written atomically, in one
//! entry of the quorum's log.

use std::collections::BTreeSet;

use ottla_config::keys::topic_keys;
use ottla_config::{Overrides, schedule};
use ottla_metadata::ids::DIRECTORY_UNASSIGNED;
use ottla_metadata::image::{Assignments, ConfigResource, TopicImage, Vacancy};
use ottla_metadata::record::{PartitionState, Record};
use ottla_metadata::schemas::is_managed;
use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex, TopicId, is_internal};
use ottla_storage::ids::DirectoryId;

use crate::command::{
    Assignment, AssignmentError, CreatePartitions, CreatePartitionsError, CreateTopicError,
    CreateTopics, CreatedTopic, DeleteTopicError, DeleteTopics, DeletedTopic, Mirrored,
    MorePartitions, NameError, NewTopic, OperationTooLarge, PlacementError, TopicRef,
    count_occurrences,
};
use crate::decide::memory::NodeMemories;
use crate::decide::placement::ReplicaPlacer;
use crate::decide::retention::Retentions;
use crate::decide::{Decision, Draw, Settings, configs, kept, schedules};

const NAME_LENGTH_MAX: usize = 249;
/// The topic name under which Kafka exposes its quorum's log.
const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

pub(super) fn create(
    settings: &Settings,
    image: &MetadataImage,
    command: &CreateTopics,
    draw: &mut Draw,
) -> Decision<Vec<Result<CreatedTopic, CreateTopicError>>> {
    let named = count_occurrences(command.topics.iter().map(|topic| &topic.name));
    let mut so_far = image.clone();
    let mut records = Vec::new();
    let mut outcome = Vec::with_capacity(command.topics.len());
    let mut is_too_large = false;
    let mut memories = NodeMemories::new(image);
    // This includes the records that are refused for memory, so that the budget bounds the work.
    let mut built_count = 0;
    // Schedule topics come last, because the request may also create their targets.
    let mut in_order: Vec<_> = command.topics.iter().enumerate().collect();
    in_order.sort_by_key(|(_, topic)| schedules::is_requested(topic));
    for (position, topic) in in_order {
        let is_duplicate = named.get(&topic.name).is_some_and(|count| *count > 1);
        let budget = settings.operation_records_max.saturating_sub(built_count);
        let result = if is_duplicate {
            Err(CreateTopicError::Duplicate)
        } else if schedules::is_requested(topic) {
            schedules::fit_to_target(settings, &so_far, topic)
                .and_then(|topic| create_topic(settings, &so_far, &topic, budget, draw))
        } else {
            create_topic(settings, &so_far, topic, budget, draw)
        };
        is_too_large |= matches!(result, Err(CreateTopicError::TooLarge(_)));
        let result = result.and_then(|(created, facts)| {
            built_count += facts.len();
            let is_own = is_internal(&topic.name) || is_managed(&topic.name, &created.overrides);
            if !is_own {
                memories.reserve(&facts)?;
            }
            // An error would be a bug. It can be ignored here, because the driver applies the same
            // records again and checks the result.
            let _ = so_far.apply_records(&facts);
            records.extend(facts);
            Ok(created)
        });
        outcome.push((position, result));
    }
    outcome.sort_by_key(|(position, _)| *position);
    let mut outcome: Vec<_> = outcome.into_iter().map(|(_, result)| result).collect();
    if is_too_large {
        // If the request needs more than `operation_records_max` metadata records, none of its
        // topics is created.
        let error = OperationTooLarge {
            max: settings.operation_records_max,
        };
        for result in outcome.iter_mut().filter(|result| result.is_ok()) {
            *result = Err(error.into());
        }
        records.clear();
    }
    if command.validate_only {
        records.clear();
    }
    Decision::last_step(records, outcome)
}

pub(super) fn create_topic(
    settings: &Settings,
    image: &MetadataImage,
    topic: &NewTopic,
    budget: usize,
    draw: &mut Draw,
) -> Result<(CreatedTopic, Vec<Record>), CreateTopicError> {
    check_new_topic_name(image, &topic.name)?;
    let given = refuse_null_config_values(&topic.configs)?;
    let overrides =
        configs::validated_topic_configs(settings, image, &topic.name, &Overrides::new(), &given)?;
    let replicas = if topic.assignments.is_empty() {
        place_new_topic(settings, image, topic, &overrides, budget, draw)?
    } else {
        check_manual_assignments(settings, image, topic, budget)?
    };
    let too_large = OperationTooLarge {
        max: settings.operation_records_max,
    };
    if replicas.len() + overrides.len() + 1 > budget {
        return Err(too_large.into());
    }
    let id = unused_topic_id(image, draw);
    let mut records = vec![Record::Topic {
        id: id.to_bytes(),
        name: topic.name.clone(),
    }];
    records.extend(overrides.iter().map(|(key, value)| Record::Config {
        resource: ConfigResource::Topic(id).to_record(),
        key: key.clone(),
        value: Some(value.clone()),
    }));
    let replication_factor = replicas.first().map_or(0, Vec::len);
    let partitions = i32::try_from(replicas.len()).map_err(|_| too_large)?;
    for (index, replicas) in (0..).zip(&replicas) {
        records.push(new_partition_record(image, id, index, replicas));
    }
    records.extend(super::growth::build_enable_growth_record(
        settings,
        image,
        id,
        topic,
        replication_factor,
    ));
    let created = CreatedTopic {
        id,
        partitions,
        replication_factor: i16::try_from(replication_factor).map_err(|_| too_large)?,
        overrides,
    };
    Ok((created, records))
}

pub(super) fn check_new_topic_name(
    image: &MetadataImage,
    name: &str,
) -> Result<(), CreateTopicError> {
    if name == CLUSTER_METADATA_TOPIC {
        return Err(CreateTopicError::Reserved);
    }
    check_name(name).map_err(CreateTopicError::Name)?;
    if image.topics().by_name(name).is_some() {
        return Err(CreateTopicError::Exists {
            name: name.to_owned(),
        });
    }
    if name.contains(['.', '_'])
        && let Some(existing) = image.topics().colliding_name(name)
    {
        return Err(CreateTopicError::Collision {
            name: name.to_owned(),
            existing: existing.to_string(),
        });
    }
    Ok(())
}

/// Checks that `name` is a valid topic name.
///
/// # Errors
/// Returns the rule that the name violates.
pub fn check_name(name: &str) -> Result<(), NameError> {
    let is_legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    match name {
        "" => Err(NameError::Empty),
        "." | ".." => Err(NameError::Dots),
        _ if name.len() > NAME_LENGTH_MAX => Err(NameError::Length {
            name: name.to_owned(),
        }),
        _ if !name.chars().all(is_legal) => Err(NameError::Characters {
            name: name.to_owned(),
        }),
        _ => Ok(()),
    }
}

pub(super) fn refuse_null_config_values(
    configs: &[(String, Option<String>)],
) -> Result<Overrides, CreateTopicError> {
    let null = configs.iter().filter(|(_, value)| value.is_none());
    let keys: Vec<String> = null.map(|(key, _)| key.clone()).collect();
    if !keys.is_empty() {
        return Err(CreateTopicError::NullConfig { keys });
    }
    let given = configs
        .iter()
        .filter_map(|(key, value)| Some((key.clone(), value.clone()?)));
    Ok(given.collect())
}

fn place_new_topic(
    settings: &Settings,
    image: &MetadataImage,
    topic: &NewTopic,
    overrides: &Overrides,
    budget: usize,
    draw: &mut Draw,
) -> Result<Vec<Vec<BrokerId>>, CreateTopicError> {
    let placer = ReplicaPlacer::new(image);
    let replication_factor = match (
        topic.replication_factor,
        settings.replication_factor_default,
    ) {
        (-1, None) if image.has_separate_controllers() => placer.broker_count().clamp(1, 3),
        (-1, None) => placer
            .broker_count()
            .max(
                settings
                    .founder_count
                    .saturating_sub(image.leaving().count()),
            )
            .clamp(1, 3),
        (-1, Some(default)) => usize::try_from(default).unwrap_or(0),
        // Any other negative value becomes 0, which is refused below.
        (given, _) => usize::try_from(given).unwrap_or(0),
    };
    if replication_factor == 0 {
        return Err(PlacementError::NotPositive.into());
    }
    let partitions = match topic.partitions {
        -1 => settings.partitions_default,
        given => given,
    };
    let partitions = usize::try_from(partitions).unwrap_or(0);
    if partitions == 0 {
        return Err(CreateTopicError::Partitions);
    }
    if partitions > budget {
        return Err(OperationTooLarge {
            max: settings.operation_records_max,
        }
        .into());
    }
    placer.check_replication_factor(replication_factor)?;
    let avoided = Retentions::if_different(image).map_or_default(|retentions| {
        let brokers = image.brokers().iter().map(|it| it.id);
        let staying = brokers.filter(|id| image.assignments(*id) != Assignments::Nothing);
        retentions.to_avoid(image, Some(overrides), &staying.collect::<Vec<_>>())
    });
    Ok(place(image, avoided, partitions, replication_factor, draw)?)
}

/// Places `count` partitions. The `avoided` brokers get none if the others can do without them.
fn place(
    image: &MetadataImage,
    avoided: Vec<BrokerId>,
    count: usize,
    replication_factor: usize,
    draw: &mut Draw,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    let avoids_any = !avoided.is_empty();
    let mut placer = ReplicaPlacer::new(image);
    placer.avoid(avoided, replication_factor, draw);
    let placed = (0..count).map(|_| placer.place_next_partition(replication_factor, draw));
    let placed = placed.collect::<Result<Vec<_>, _>>()?;
    if avoids_any && !NodeMemories::new(image).can_hold(&placed) {
        return place(image, Vec::new(), count, replication_factor, draw);
    }
    Ok(placed)
}

fn check_manual_assignments(
    settings: &Settings,
    image: &MetadataImage,
    topic: &NewTopic,
    budget: usize,
) -> Result<Vec<Vec<BrokerId>>, CreateTopicError> {
    if topic.replication_factor != -1 {
        return Err(CreateTopicError::NumberWithAssignment {
            what: "replication factor",
        });
    }
    if topic.partitions != -1 {
        return Err(CreateTopicError::NumberWithAssignment {
            what: "numPartitions",
        });
    }
    if topic.assignments.len() > budget {
        let max = settings.operation_records_max;
        return Err(OperationTooLarge { max }.into());
    }
    let mut assignments: Vec<&Assignment> = topic.assignments.iter().collect();
    assignments.sort_by_key(|assignment| assignment.partition);
    let mut placed: Vec<Vec<BrokerId>> = Vec::with_capacity(assignments.len());
    for (expected, assignment) in (0_i32..).zip(assignments) {
        let partition = assignment.partition;
        if partition < expected && partition >= 0 {
            return Err(AssignmentError::DuplicatePartition { partition }.into());
        }
        if partition != expected {
            return Err(AssignmentError::Gap.into());
        }
        let replication_factor = placed.first().map(Vec::len);
        placed.push(check_assignment(
            image,
            partition,
            &assignment.brokers,
            replication_factor,
        )?);
    }
    Ok(placed)
}

/// Validates a manually chosen list of replicas. A cordoned broker is allowed only if it is among
/// the `current` replicas.
pub(super) fn check_replica_list(
    image: &MetadataImage,
    brokers: &[i32],
    current: &[BrokerId],
) -> Result<Vec<BrokerId>, AssignmentError> {
    if brokers.is_empty() {
        return Err(AssignmentError::Empty);
    }
    let mut replicas = Vec::with_capacity(brokers.len());
    let mut sorted: Vec<i32> = brokers.to_vec();
    sorted.sort_unstable();
    for pair in sorted.windows(2) {
        if let [a, b] = pair
            && a == b
        {
            return Err(AssignmentError::DuplicateBroker { broker: *a });
        }
    }
    for broker in brokers {
        let id = BrokerId::from_wire(*broker).filter(|id| image.brokers().find(*id).is_some());
        let id = id.ok_or(AssignmentError::UnknownBroker { broker: *broker })?;
        if image.assignments(id) == Assignments::Nothing {
            return Err(AssignmentError::Leaving { broker: *broker });
        }
        if image.vacancy(id) == Vacancy::Cordoned && !current.contains(&id) {
            return Err(AssignmentError::Cordoned { broker: *broker });
        }
        replicas.push(id);
    }
    Ok(replicas)
}

/// Validates the manual replica assignment of a new partition.
fn check_assignment(
    image: &MetadataImage,
    partition: i32,
    brokers: &[i32],
    replication_factor: Option<usize>,
) -> Result<Vec<BrokerId>, AssignmentError> {
    let replicas = check_replica_list(image, brokers, &[])?;
    if let Some(expected) = replication_factor.filter(|expected| *expected != replicas.len()) {
        return Err(AssignmentError::ReplicationFactor {
            found: replicas.len(),
            expected,
        });
    }
    if !replicas
        .iter()
        .any(|replica| image.brokers().is_active(*replica))
    {
        return Err(AssignmentError::NobodyActive { partition });
    }
    Ok(replicas)
}

fn unused_topic_id(image: &MetadataImage, draw: &mut Draw) -> TopicId {
    let is_free =
        |id: &TopicId| image.topics().by_id(*id).is_none() && image.deletions().find(*id).is_none();
    loop {
        let id = TopicId::from_random(draw.wide_bits());
        if let Some(id) = id.filter(is_free) {
            return id;
        }
    }
}

/// The broker's data directory, if it has exactly one. A broker with several directories places new
/// replicas itself.
pub(super) fn sole_directory_of_broker(
    image: &MetadataImage,
    broker: BrokerId,
) -> Option<DirectoryId> {
    match image.brokers().find(broker)?.directories[..] {
        [only] => Some(only),
        _ => None,
    }
}

/// Builds the record for a new partition. The ISR consists of the replicas on active brokers, and
/// the first ISR member is the leader. Brokers with full disks are left out of the ISR, unless the
/// ISR would then be empty.
fn new_partition_record(
    image: &MetadataImage,
    topic: TopicId,
    index: i32,
    replicas: &[BrokerId],
) -> Record {
    let active = replicas
        .iter()
        .copied()
        .filter(|id| image.brokers().is_active(*id));
    let mut isr: Vec<BrokerId> = active.collect();
    let has_room = |id: &BrokerId| image.vacancy(*id) != Vacancy::Full;
    if isr.iter().any(has_room) {
        isr.retain(has_room);
    }
    let directories = replicas.iter().map(|replica| {
        let only = sole_directory_of_broker(image, *replica);
        only.unwrap_or(DIRECTORY_UNASSIGNED).uuid().into_bytes()
    });
    let state = PartitionState {
        replicas: replicas.iter().map(|id| id.get()).collect(),
        directories: directories.collect(),
        leader: BrokerId::to_wire(isr.first().copied()),
        isr: isr.iter().map(|id| id.get()).collect(),
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        adding: Vec::new(),
        removing: Vec::new(),
        leader_epoch: 0,
        partition_epoch: 0,
        recovering: false,
    };
    Record::Partition {
        topic: topic.to_bytes(),
        partition: index,
        state,
    }
}

/// Deletes topics. They stay restorable if `restorable_deletion_record` allows it.
pub(super) fn delete(
    settings: &Settings,
    image: &MetadataImage,
    command: &DeleteTopics,
) -> Decision<Vec<Result<DeletedTopic, DeleteTopicError>>> {
    let mut resolved: Vec<Result<DeletedTopic, DeleteTopicError>> = command
        .topics
        .iter()
        .map(|topic| find_deletable_topic(settings, image, topic))
        .collect();
    let ids: Vec<TopicId> = resolved.iter().flatten().map(|topic| topic.id).collect();
    let named = count_occurrences(ids.iter());
    for result in &mut resolved {
        let is_duplicate = result
            .as_ref()
            .is_ok_and(|topic| named.get(&topic.id).is_some_and(|n| *n > 1));
        if is_duplicate {
            *result = Err(DeleteTopicError::Duplicate);
        }
    }
    let deleted = resolved.iter().flatten();
    let records = deleted
        .map(|topic| {
            let at_least = std::time::Duration::ZERO;
            let kept =
                kept::restorable_deletion_record(settings, image, topic, command.now, at_least);
            kept.unwrap_or_else(|| Record::TopicRemoval {
                id: topic.id.to_bytes(),
            })
        })
        .collect();
    Decision::last_step(records, resolved)
}

fn find_deletable_topic(
    settings: &Settings,
    image: &MetadataImage,
    topic: &TopicRef,
) -> Result<DeletedTopic, DeleteTopicError> {
    if !settings.delete_topics {
        return Err(DeleteTopicError::Disabled);
    }
    let found = match topic {
        TopicRef::Name(name) => image
            .topics()
            .by_name(name)
            .ok_or(DeleteTopicError::UnknownName)?,
        TopicRef::Id(id) => image
            .topics()
            .by_id(*id)
            .ok_or(DeleteTopicError::UnknownId)?,
    };
    // A standby cluster ignores `delete.protection` on mirrored topics: the value is copied from
    // the source, and cannot be changed here.
    let writer = image.mirrors().writer_of(found.id());
    let is_copy_of_standby = writer.is_some_and(|it| image.mirrors().is_standby(it));
    if !is_copy_of_standby
        && settings.is_topic_config_true(image, found, topic_keys::DELETE_PROTECTION)
    {
        return Err(DeleteTopicError::Protected);
    }
    Ok(DeletedTopic {
        id: found.id(),
        name: found.name().to_string(),
    })
}

pub(super) fn add_partitions(
    settings: &Settings,
    image: &MetadataImage,
    command: &CreatePartitions,
    draw: &mut Draw,
) -> Decision<Vec<Result<(), CreatePartitionsError>>> {
    let named = count_occurrences(command.topics.iter().map(|topic| &topic.topic));
    let mut records = Vec::new();
    let mut outcome = Vec::with_capacity(command.topics.len());
    let too_large = OperationTooLarge {
        max: settings.operation_records_max,
    };
    let mut memories = NodeMemories::new(image);
    let mut built_count = 0;
    for more in &command.topics {
        let budget = settings.operation_records_max.saturating_sub(built_count);
        let result = if named.get(&more.topic).is_some_and(|count| *count > 1) {
            Err(CreatePartitionsError::Duplicate)
        } else if let Some(topic) = image.topics().by_name(&more.topic)
            && let Some(mirror) = image.mirrors().writer_of(topic.id())
        {
            Err(Mirrored(mirror.to_owned()).into())
        } else {
            add_partitions_to_topic(image, more, budget, too_large, draw)
        };
        outcome.push(result.and_then(|facts| {
            built_count += facts.len();
            memories.reserve(&facts)?;
            records.extend(facts);
            Ok(())
        }));
    }
    let is_too_large = |result| matches!(result, &Err(CreatePartitionsError::TooLarge(_)));
    if outcome.iter().any(is_too_large) {
        for result in outcome.iter_mut().filter(|result| result.is_ok()) {
            *result = Err(too_large.into());
        }
        records.clear();
    }
    if command.validate_only {
        records.clear();
    }
    Decision::last_step(records, outcome)
}

pub(super) fn add_partitions_to_topic(
    image: &MetadataImage,
    more: &MorePartitions,
    budget: usize,
    too_large: OperationTooLarge,
    draw: &mut Draw,
) -> Result<Vec<Record>, CreatePartitionsError> {
    let topic = image
        .topics()
        .by_name(&more.topic)
        .ok_or(CreatePartitionsError::UnknownTopic)?;
    if is_internal(&more.topic) || image.is_registry_topic(&more.topic) {
        let topic = more.topic.clone();
        return Err(CreatePartitionsError::Internal { topic });
    }
    let current = topic.partition_count();
    let total = usize::try_from(more.total).unwrap_or(0);
    if total == current {
        return Err(CreatePartitionsError::Unchanged { current });
    }
    if total < current {
        let topic = more.topic.clone();
        let total = more.total;
        return Err(CreatePartitionsError::Fewer {
            topic,
            current,
            total,
        });
    }
    let own = image.topic_overrides(topic.id());
    if own
        .and_then(schedule::settings)
        .is_some_and(|it| it.replaces)
    {
        let topic = more.topic.clone();
        return Err(CreatePartitionsError::ReplacingSchedule { topic });
    }
    // Limit the partition count so that the topic can be restored after a deletion. A restore must
    // fit in one operation, and writes one record for the topic and one record for each partition.
    if total >= too_large.max {
        let max = too_large.max.saturating_sub(1);
        return Err(CreatePartitionsError::TooMany { max });
    }
    let added = total - current;
    let replicas = match &more.assignments {
        Some(assignments) if assignments.len() != added => {
            let added = i64::try_from(added).unwrap_or(i64::MAX);
            let assigned = assignments.len();
            return Err(AssignmentError::Count { added, assigned }.into());
        }
        _ if added > budget => return Err(too_large.into()),
        Some(assignments) => check_added_assignments(image, topic, assignments)?,
        None => place_added_partitions(image, topic, added, draw)?,
    };
    let positions = (current..).map_while(PartitionIndex::from_position);
    let partitions = positions.zip(&replicas);
    Ok(partitions
        .map(|(index, replicas)| new_partition_record(image, topic.id(), index.get(), replicas))
        .collect())
}

fn check_added_assignments(
    image: &MetadataImage,
    topic: &TopicImage,
    assignments: &[Vec<i32>],
) -> Result<Vec<Vec<BrokerId>>, AssignmentError> {
    let replication_factor = Some(topic.replication_factor());
    let first = i32::try_from(topic.partition_count()).unwrap_or(i32::MAX);
    let partitions = (first..).zip(assignments);
    partitions
        .map(|(partition, brokers)| check_assignment(image, partition, brokers, replication_factor))
        .collect()
}

fn place_added_partitions(
    image: &MetadataImage,
    topic: &TopicImage,
    added: usize,
    draw: &mut Draw,
) -> Result<Vec<Vec<BrokerId>>, PlacementError> {
    let avoided = Retentions::if_different(image).map_or_default(|retentions| {
        let replicas = topic.partitions().flat_map(|(_, it)| &it.replicas);
        let holders = Vec::from_iter(replicas.copied().collect::<BTreeSet<_>>());
        retentions.to_avoid(image, image.topic_overrides(topic.id()), &holders)
    });
    place(image, avoided, added, topic.replication_factor(), draw)
}
