//! Reports logs whose retention or compaction is blocked.
//! A blocked log records the cause in a `Holdup`, so this module needs to visit only the logs that
//! have a `Holdup`.

mod verdict;

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_metadata::mirror::Phase;
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId};
use ottla_storage::holdup::Holdup;
use ottla_storage::journal::LogKey;
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem};

use self::verdict::{BlockedCleanup, BlockedCleanupCause, PartitionCleanupContext};
use crate::Broker;

/// The maximum number of blocked partitions that a node reports per cause.
const REPORTED_PARTITIONS_PER_CAUSE_MAX: usize = 10;

/// Returns the problems of logs whose retention or compaction is blocked.
/// Partitions are reported separately, so that each gets its own suggested fix and can be hidden
/// from users without access to its topic.
pub(super) fn blocked_cleanup_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let mut found: BTreeMap<BlockedCleanupCause, Vec<(String, BlockedCleanup)>> = BTreeMap::new();
    for (context, holdup) in logs_with_blocked_cleanup(broker, image) {
        if let Some(blocked) = context.describe_if_blocked_too_long(&holdup) {
            found
                .entry(blocked.cause)
                .or_default()
                .push((context.partition_name(), blocked));
        }
    }
    let mut problems = Vec::from_iter(disabled_cleaner_problem(broker));
    for (cause, stopped) in found {
        let code = if cause == BlockedCleanupCause::Transaction {
            Code::TransactionHanging
        } else {
            Code::CleanupStopped
        };
        let count = stopped.len();
        for (
            name,
            BlockedCleanup {
                mut message, cure, ..
            },
        ) in stopped.into_iter().take(REPORTED_PARTITIONS_PER_CAUSE_MAX)
        {
            if count > REPORTED_PARTITIONS_PER_CAUSE_MAX {
                message = format!("{message} (one of {count} such partitions)");
            }
            problems.push(
                Problem::new(code, message)
                    .with_cure(cure)
                    .affecting("partition", [name]),
            );
        }
    }
    problems
}

fn disabled_cleaner_problem(broker: &Broker) -> Option<Problem> {
    if broker.live.borrow().cleaner.is_some() {
        return None;
    }
    let mut logs = broker
        .replicas
        .directories()
        .iter()
        .flat_map(|dir| dir.compacted());
    logs.any(|log| log.has_sealed_segments()).then(|| {
        Problem::new(Code::CleanupStopped, "compacted topics keep growing, because this broker's cleaner is disabled")
            .with_cure("set log.cleaner.enable=true and log.cleaner.threads to at least 1, and restart the broker")
    })
}

impl Broker {
    /// How long the oldest open transaction has been blocking `read_committed` consumers, over the
    /// partitions that this broker leads. Mirrored partitions are ignored.
    pub fn oldest_transaction_age(&self) -> Duration {
        let image = self.metadata.image();
        let ages = logs_with_blocked_cleanup(self, &image)
            .filter_map(|(context, holdup)| context.transaction_age(&holdup));
        ages.max().unwrap_or(Duration::ZERO)
    }
}

fn logs_with_blocked_cleanup<'a>(
    broker: &'a Broker,
    image: &'a MetadataImage,
) -> impl Iterator<Item = (PartitionCleanupContext<'a>, Holdup)> {
    let online = broker
        .replicas
        .directories()
        .iter()
        .filter(|dir| dir.failure().is_none());
    online
        .flat_map(|dir| dir.holdups())
        .filter_map(move |(log, holdup)| {
            Some((collect_cleanup_context(broker, image, log)?, holdup))
        })
}

/// Collects the metadata and settings that are needed to decide whether to report a log whose
/// retention or compaction is blocked. Returns `None` if the partition no longer exists.
fn collect_cleanup_context<'a>(
    broker: &Broker,
    image: &'a MetadataImage,
    log: LogKey,
) -> Option<PartitionCleanupContext<'a>> {
    let id = TopicId::new(log.log.uuid());
    let partition = PartitionIndex::from_wire(log.partition.try_into().ok()?)?;
    let topic = image.topics().by_id(id)?;
    let state = topic.partition(partition)?;
    let mirrored = image.mirrors().topic(id);
    let out_of_sync = state.replicas.iter().filter(|it| !state.isr.contains(it));
    Some(PartitionCleanupContext {
        topic: topic.name(),
        partition,
        now: clock::mono(),
        wall: clock::wall(),
        is_leader: state.leader == Some(broker.id),
        is_mirrored: mirrored.is_some_and(|it| !matches!(it.phase, Phase::Promoted(_))),
        out_of_sync: out_of_sync.copied().collect(),
        transaction_timeout_max: broker.config.transaction.timeout_max,
        backoff: broker.live.borrow().cleaner.as_ref().map(|it| it.backoff),
    })
}
