//! The problems of this node's disks, replicas and process.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::ids::Location;
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId};
use ottla_storage::log_dir::{LogDir, NotedOffsets, NotedRecords};
use ottla_telemetry::clock;
use ottla_telemetry::facts::{descriptor_problem, open_descriptors, space_problem};
use ottla_telemetry::listing::listed;
use ottla_telemetry::problems::{Code, Problem};
use rustix::process::{Resource, getrlimit};

use super::cluster::problem_for_matching_partitions;
use crate::Broker;
use crate::upkeep::repair::Troubled;

/// The maximum number of replicas that are reported individually for a broken invariant. Further
/// replicas are only reported as offline. The limit is needed because restoring the metadata from a
/// backup can make every replica break an invariant.
const REPORTED_INVARIANT_VIOLATIONS_MAX: usize = 20;
/// This is longer than a broker's default session, for which writes may wait in an ordinary
/// failover.
const WRITES_STALLED_AFTER: Duration = Duration::from_secs(10);

pub(super) fn disk_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let found = broker.replicas.directories().iter().filter_map(|dir| {
        let path = dir.path().display().to_string();
        let (code, state) = match dir.failure() {
            Some(failure) => (Code::DiskFailed, format!("has failed: {}", failure.source)),
            None if dir.is_disk_full() => (Code::DiskFull, "is full".to_owned()),
            None if broker.replicas.is_slow(dir) => (
                Code::DiskStalled,
                "is very slow or hangs, so writes wait; its partitions stay online, because they \
                 have no other replica"
                    .to_owned(),
            ),
            None if !broker.replicas.answers(dir) => {
                (Code::DiskStalled, "does not respond".to_owned())
            }
            None => {
                let space = dir.space().ok()?;
                return space_problem(&path, space.available, space.total);
            }
        };
        Some(
            Problem::new(code, format!("the disk of {path} {state}"))
                .affecting("directory", [path]),
        )
    });
    let answering = broker
        .replicas
        .directories()
        .iter()
        .filter(|dir| broker.replicas.answers(dir));
    let strays = answering.filter_map(|dir| stray_logs_problem(broker, image, dir));
    found.chain(strays).collect()
}

fn stray_logs_problem(broker: &Broker, image: &MetadataImage, dir: &LogDir) -> Option<Problem> {
    let sizes = broker.stray_sizes.of(dir);
    let count = sizes.len();
    if count == 0 {
        return None;
    }
    let mebibytes = sizes.iter().sum::<u64>().div_ceil(1 << 20);
    let path = dir.path().display();
    let message = format!(
        "logs that no replica uses, in {path}/*-stray.* and {path}/*-stray: {count}, with {mebibytes} MiB"
    );
    let mut problem = Problem::new(Code::StrayLogs, message).affecting("directory", [path]);
    let only_copies = dir.strays().into_iter().filter_map(|(key, name)| {
        let topic = image.topics().by_id(TopicId::new(key.log.uuid()))?;
        let index = PartitionIndex::from_wire(key.partition.try_into().ok()?)?;
        let is_only_replica = topic.partition(index)?.replicas == [broker.id];
        (is_only_replica && dir.path().join(name).exists())
            .then(|| format!("{}-{index}", topic.name()))
    });
    let only_copies: Vec<_> = only_copies.collect();
    if !only_copies.is_empty() {
        problem.message = format!(
            "{}; they may hold records that are missing from {}, of which no other broker has a replica",
            problem.message,
            listed(only_copies)
        );
        "read these logs with `ottla log dump`, and produce the records that you need again before \
         you remove them; see \"Records were set aside\" in docs/disks.md"
            .clone_into(&mut problem.cure);
    }
    Some(problem)
}

pub(super) fn falling_behind_problem(broker: &Broker, image: &MetadataImage) -> Option<Problem> {
    let load = image.topics().load(broker.id);
    if load.replicas == load.settled {
        return None;
    }
    let mut names = Vec::new();
    for topic in image.topics().iter() {
        for (index, partition) in topic.partitions() {
            if partition.adding_replicas.contains(&broker.id)
                && !partition.isr.contains(&broker.id)
                && broker
                    .replicas
                    .find(topic.id(), index)
                    .is_some_and(|it| it.is_falling_behind())
            {
                names.push(format!("{}-{index}", topic.name()));
            }
        }
    }
    let message = format!(
        "new replicas on broker {} that fall behind their producers, so that their moves do not end: {}",
        broker.id,
        names.len()
    );
    (!names.is_empty())
        .then(|| Problem::new(Code::MoveFallsBehind, message).affecting("partition", names))
}

pub(super) fn log_recovery_problem(broker: &Broker) -> Option<Problem> {
    let count = broker.replicas.recovering_count();
    let message = format!("logs that are still being checked after a crash: {count}");
    (count > 0).then(|| Problem::new(Code::LogsRecovering, message))
}

pub(super) fn logs_in_doubt_problem(broker: &Broker, image: &MetadataImage) -> Option<Problem> {
    let losses = broker.replicas.possible_losses(image);
    if losses.is_empty() {
        return None;
    }
    let named = losses.iter().filter_map(|(key, offset)| {
        let topic = image.topics().by_id(key.topic)?.name();
        Some((format!("{topic}-{}", key.partition), offset))
    });
    let places = named
        .clone()
        .map(|(name, offset)| format!("{name} from offset {offset}"));
    let message = format!(
        "the last records before a crash may be lost, and there is no other replica: {}; the usual cause is an \
         unfinished write, which costs no synced record, but damage looks the same",
        listed(places)
    );
    Some(
        Problem::new(Code::RecordsInDoubt, message)
            .affecting("partition", named.map(|(name, _)| name)),
    )
}

/// This blocks on the disks.
pub(super) fn records_set_aside_problems(broker: &Broker) -> Vec<Problem> {
    let image = broker.metadata.image();
    let directories = broker.replicas.directories().iter();
    let (whole_logs, ends): (Vec<_>, Vec<_>) = directories
        .filter(|dir| broker.replicas.answers(dir))
        .flat_map(|dir| dir.noted_records())
        .partition(|it| it.is_whole_log);
    let of_ends = set_aside_problem(
        &image,
        &ends,
        "an election may have left out acknowledged records, which this broker has set aside",
    );
    let of_whole_logs = set_aside_problem(
        &image,
        &whole_logs,
        "this broker has kept whole logs from before an election, which it could not compare with \
         the leaders' logs; the topics may well have all of their records",
    );
    let of_whole_logs = of_whole_logs.map(|it| {
        it.with_cure(
            "compare the last records of each log with its topic, produce only those that the \
             topic lacks, and then remove the directory; see \"Records were set aside\" in \
             docs/disks.md",
        )
    });
    of_ends.into_iter().chain(of_whole_logs).collect()
}

/// A deleted topic counts until it is purged, because it can be restored.
fn set_aside_problem(image: &MetadataImage, noted: &[NotedRecords], what: &str) -> Option<Problem> {
    let mut names = Vec::new();
    let mut places = Vec::new();
    for records in noted {
        let Some(topic) = image.existing_or_kept(TopicId::new(records.key.log.uuid())) else {
            continue;
        };
        let name = format!("{}-{}", topic.name(), records.key.partition);
        let NotedOffsets { start, end } = records.offsets;
        let offsets = match end {
            Some(end) => format!("offsets {start} to {}", end.saturating_sub(1)),
            None => format!("from offset {start}"),
        };
        places.push(format!("{name} {offsets} in {}", records.dir.display()));
        names.push(name);
    }
    if names.is_empty() {
        return None;
    }
    names.dedup();
    let message = format!("{what}: {}", listed(places));
    Some(Problem::new(Code::RecordsSetAside, message).affecting("partition", names))
}

pub(super) fn replica_problems(broker: &Broker) -> Vec<Problem> {
    let troubled = broker.troubled_replicas();
    let mut found = Vec::new();
    for (code, label) in [
        (
            Code::ReplicaConflict,
            "replicas with committed records that their leader lacks",
        ),
        (
            Code::RecordsLost,
            "partitions with offsets that no replica has",
        ),
        (
            Code::ReplicaDamaged,
            "damaged replicas that are being repaired",
        ),
    ] {
        let affected = troubled.iter().filter(|it| damage_problem_code(it) == code);
        let count = affected.clone().count();
        if count > 0 {
            let names = affected.map(|it| format!("{}-{}", it.topic, it.key.partition));
            found.push(
                Problem::new(code, format!("{label}: {count}")).affecting("partition", names),
            );
        }
    }
    for (replica, breach) in broker
        .replicas
        .broken_invariants()
        .iter()
        .take(REPORTED_INVARIANT_VIOLATIONS_MAX)
    {
        let name = format!("{}-{}", replica.topic(), replica.key().partition);
        let message =
            format!("a replica of {name} has stopped, because its log breaks invariant {breach}");
        found.push(Problem::new(Code::InvariantBroken, message).affecting("partition", [name]));
    }
    let uncleanable = broker.replicas.counters().cleaner.uncleanable();
    if uncleanable > 0 {
        let message =
            format!("logs that keep growing because they cannot be compacted: {uncleanable}");
        found.push(Problem::new(Code::CompactionStuck, message));
    }
    found
}

pub(super) fn stalled_writes_problem(broker: &Broker) -> Option<Problem> {
    let stalled = broker.replicas.stalled_for(WRITES_STALLED_AFTER);
    if stalled.is_empty() {
        return None;
    }
    let names = stalled
        .iter()
        .map(|it| format!("{}-{}", it.topic(), it.key().partition));
    let message = format!("writes wait without progress in {}", listed(names.clone()));
    Some(Problem::new(Code::WritesStalled, message).affecting("partition", names))
}

fn damage_problem_code(replica: &Troubled) -> Code {
    match &replica.condition {
        Some(condition) if condition.conflict.is_some() => Code::ReplicaConflict,
        _ if replica.lost.is_empty() => Code::ReplicaDamaged,
        _ => Code::RecordsLost,
    }
}

/// Reports this broker's replicas that the metadata show as offline. Damaged replicas are left out,
/// as they are reported separately.
pub(super) fn offline_replicas_problem(broker: &Broker, image: &MetadataImage) -> Option<Problem> {
    let own = image.brokers().find(broker.id)?;
    problem_for_matching_partitions(
        image,
        Code::ReplicaOffline,
        "offline replicas",
        &|partition| {
            let directory = partition.directory_of(broker.id);
            directory.is_some_and(|it| !own.is_online(it) && Location::of(it) != Location::Damaged)
        },
    )
}

/// Reports each data directory that this process lacks, and that holds the log of a member of a
/// partition without a leader. The registration also lacks a directory that has failed, so only the
/// broker can tell the two apart.
pub(super) fn missing_directory_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let own = broker.replicas.directories();
    let is_missing = |id| own.iter().all(|dir| dir.id() != id);
    let mut counts = BTreeMap::<_, usize>::new();
    let partitions = image.topics().iter().flat_map(|topic| topic.partitions());
    for (_, partition) in partitions.filter(|(_, it)| it.leader.is_none()) {
        if partition.is_member(broker.id)
            && let Some(id) = partition.home_of(broker.id).filter(|id| is_missing(*id))
        {
            *counts.entry(id).or_default() += 1;
        }
    }
    let problems = counts.into_iter().map(|(id, count)| {
        let paths = listed(own.iter().map(|dir| dir.path().display()));
        let message = format!(
            "broker {} lacks the data directory whose meta.properties has directory.id={id}, and \
             runs with {paths}; partitions that wait for that directory: {count}",
            broker.id
        );
        Problem::new(Code::DiskMissing, message).affecting("directory", [id])
    });
    problems.collect()
}

pub(super) fn certificate_and_descriptor_problems(broker: &Broker) -> Vec<Problem> {
    let limit = getrlimit(Resource::Nofile).current;
    let now_ms = clock::wall().as_millis();
    let descriptors = limit.and_then(|limit| descriptor_problem(open_descriptors(), limit));
    let expiring = broker
        .security
        .certificates()
        .filter_map(|it| it.problem(now_ms));
    expiring.chain(descriptors).collect()
}
