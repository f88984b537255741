//! `DescribeLogs`: reports the offsets of this broker's replicas, any corruption in them, and the
//! progress of the background checks (scrubs).
//!
//! The handler reads no log and never waits. If a log has to be opened first, the client retries.

use ottla_metadata::{BrokerEpoch, MetadataImage, PartitionIndex, TopicId};
use ottla_replica::repair::Condition;
use ottla_replica::{Replica, Replicas};
use ottla_storage::log_dir::LogStatus;
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_logs::{
    DescribeLogsRequest, DescribeLogsResponse, DescribedLog, DescribedLogTopic, EpochStart,
    LogHole, ScrubPass,
};

use super::named_logs::{
    PARTITIONS_MAX, find_replica, group_by_topic, topic_name, unavailable_error_code,
};
use crate::Broker;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;
use crate::upkeep::scrub::Pass;

/// A request with null `topics` asks for all replicas that are damaged or may have lost records. At
/// most this many are listed.
const DAMAGED_REPLICAS_PER_RESPONSE_MAX: usize = 10_000;
/// The maximum number of holes (offset ranges that are missing because of corruption) listed for
/// one replica.
const REPORTED_GAPS_PER_REPLICA_MAX: usize = 100;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle(
    cx: &Context,
    request: DescribeLogsRequest,
) -> DescribeLogsResponse<'static> {
    if !permits(cx, Operation::ClusterAction, Resource::Cluster)
        && !authorize(cx, Operation::Describe, Resource::Cluster)
    {
        return DescribeLogsResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed,
            ..DescribeLogsResponse::default()
        };
    }
    let broker = &*cx.broker;
    // Read the status of the background check (scrub) before the replicas' state. If the response
    // shows a finished check, it then also shows all damage that the check found.
    let scrub = broker.scrub_status();
    let image = broker.metadata.image();
    let possible_losses = broker.replicas.possible_losses(&image);
    let (wanted, is_truncated) = if let Some(topics) = &request.topics {
        let named = topics.iter().flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|index| (topic.topic_id, *index))
        });
        group_by_topic(named, PARTITIONS_MAX)
    } else {
        let replicas = &broker.replicas;
        let unreplicated = possible_losses
            .keys()
            .filter_map(|key| replicas.find(key.topic, key.partition));
        let in_doubt = replicas.with_logs_in_doubt().chain(unreplicated);
        // The replicas in `in_doubt` may have lost records. Skip those that the response could list
        // only with an error code, because clients would take that error to mean that the log is
        // damaged and under repair.
        let in_doubt = in_doubt
            .take(DAMAGED_REPLICAS_PER_RESPONSE_MAX + 1)
            .filter(|it| describe_replica(broker, &image, it, false).is_ok());
        let keys = replicas
            .damaged()
            .into_iter()
            .chain(in_doubt)
            .map(|it| it.key());
        group_by_topic(
            keys.map(|key| (key.topic.uuid(), key.partition.get())),
            DAMAGED_REPLICAS_PER_RESPONSE_MAX,
        )
    };
    let topics = wanted.into_iter().map(|(topic_id, partitions)| {
        let partitions = partitions.into_iter().map(|partition_index| {
            let described =
                find_replica(broker, &image, topic_id, partition_index).and_then(|replica| {
                    let mut log = describe_replica(broker, &image, &replica, request.open)?;
                    // `possible_losses` lists the partitions with a single replica that may have
                    // lost their last records. Report their logs as in doubt too. This cannot
                    // affect an election, because a partition's only replica is elected without
                    // comparing logs.
                    log.is_in_doubt |= possible_losses.contains_key(&replica.key());
                    Ok(log)
                });
            let remote = PartitionIndex::from_wire(partition_index)
                .and_then(|index| image.remote().log(TopicId::new(topic_id), index));
            DescribedLog {
                partition_index,
                remote_start_offset: remote.map_or(-1, |log| log.start),
                remote_end_offset: remote.map_or(-1, |log| log.end),
                remote_bytes: remote.map_or(-1, |log| saturating_i64(log.bytes)),
                ..described.unwrap_or_else(|error_code| DescribedLog {
                    error_code,
                    ..DescribedLog::default()
                })
            }
        });
        DescribedLogTopic {
            topic_id,
            name: topic_name(&image, topic_id).into(),
            partitions: partitions.collect(),
        }
    });
    let repairs = &broker.replicas.counters().repairs;
    DescribeLogsResponse {
        broker_epoch: BrokerEpoch::to_wire(broker.epoch()),
        repaired_bytes: saturating_i64(repairs.repaired_bytes.get()),
        skipped_offsets: saturating_i64(repairs.skipped_offsets.get()),
        scheduled_scrub: scrub_progress_response(&scrub.scheduled),
        requested_scrub: scrub_progress_response(&scrub.requested),
        is_truncated,
        topics: topics.collect(),
        ..DescribeLogsResponse::default()
    }
}

fn describe_replica(
    broker: &Broker,
    image: &MetadataImage,
    replica: &Replica,
    open: bool,
) -> Result<DescribedLog, ErrorCode> {
    if open {
        replica.ask_open();
    }
    let condition = match (replica.condition(), unavailable_error_code(replica)) {
        (Some(condition), _) => condition,
        (None, code @ ErrorCode::ReplicaNotAvailable) if !open => {
            describe_closed_log(broker, image, replica).ok_or(code)?
        }
        (None, code) => return Err(code),
    };
    let holes = broker.split_into_lost_and_repairable(replica.key(), &condition.holes);
    let listed = holes
        .iter()
        .take(REPORTED_GAPS_PER_REPLICA_MAX)
        .map(|(offsets, is_lost)| LogHole {
            start_offset: offsets.start.get(),
            end_offset: offsets.end.get(),
            is_lost: *is_lost,
        });
    let epochs = condition.epochs.iter().map(|entry| EpochStart {
        epoch: entry.epoch.get(),
        start_offset: entry.start.get(),
    });
    Ok(DescribedLog {
        leader_epoch: condition.leader_epoch.get(),
        last_epoch: LeaderEpoch::to_wire(condition.last_epoch),
        log_start_offset: condition.log_start.get(),
        high_watermark: condition.high_watermark.get(),
        log_end_offset: condition.log_end.get(),
        cleaned_to: broker.replicas.cleaned_to(replica).get(),
        is_suspect: condition.is_suspect,
        is_in_doubt: condition.is_in_doubt,
        conflict_offset: Offset::to_wire(condition.conflict),
        hole_count: saturating_i32(holes.len()),
        holes: listed.collect(),
        epochs: epochs.collect(),
        ..DescribedLog::default()
    })
}

/// Describes a closed log from the state that its data directory has saved, without opening the
/// log. Returns `None` if that state is unavailable or unreliable, for example after an unclean
/// shutdown.
fn describe_closed_log(
    broker: &Broker,
    image: &MetadataImage,
    replica: &Replica,
) -> Option<Condition> {
    let key = replica.key();
    let replicas = &broker.replicas;
    let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
    let dir = replicas
        .home_of(replica)
        .filter(|dir| replicas.answers(dir))?;
    let log = Replicas::log_key(key);
    let is_whole = replicas.lies_in(key) == Some(dir.id());
    if !is_whole || !matches!(dir.status(log), LogStatus::Closed) {
        return None;
    }
    let unwritten = Condition {
        leader_epoch: partition.leader_epoch,
        last_epoch: None,
        epochs: Vec::new(),
        log_start: Offset::ZERO,
        high_watermark: Offset::ZERO,
        log_end: Offset::ZERO,
        holes: Vec::new(),
        is_suspect: false,
        is_in_doubt: false,
        conflict: None,
    };
    let Some(state) = dir.log(log) else {
        return Some(unwritten);
    };
    (!state.is_dirty).then_some(Condition {
        last_epoch: state.last_epoch,
        log_start: state.log_start,
        high_watermark: state.high_watermark,
        log_end: state.log_end,
        is_in_doubt: dir.is_in_doubt(log),
        ..unwritten
    })
}

fn scrub_progress_response(pass: &Pass) -> ScrubPass {
    ScrubPass {
        is_running: pass.is_running,
        logs_total: saturating_i32(pass.logs_total),
        logs_done: saturating_i32(pass.logs_done),
        logs_damaged: saturating_i32(pass.logs_damaged),
        logs_unread: saturating_i32(pass.logs_unread),
        bytes_done: saturating_i64(pass.bytes_done),
        finished_ms: pass.finished.map_or(-1, WallMillis::as_millis),
    }
}

fn saturating_i32(count: impl TryInto<i32>) -> i32 {
    count.try_into().unwrap_or(i32::MAX)
}

fn saturating_i64(count: u64) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}
