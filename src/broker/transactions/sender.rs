//! Sends the commit and abort markers of the transactions that this broker coordinates to the
//! leaders of their partitions.
//!
//! - Invariant C3: a transaction is complete when each of its partitions has committed a marker, or
//!   was deleted (see `deferred`). Until then the marker is resent, for as long as this broker is
//!   the transaction's coordinator.
//! - Each transaction has its own task, so a stuck transaction does not delay other transactions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::core::{TopicPartition, by_topic};
use ottla_coordinator::{Job, TransactionMachine};
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::batch::EndTxnMarker;
use ottla_storage::pace::Backoff;
use ottla_storage::producer_state::{MarkerAppend, TxnVersion};
use ottla_storage::{ProducerEpoch, ProducerId};
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};
use tokio::task::JoinSet;

use super::{deferred, write_markers};
use crate::Broker;
use crate::request::partitions::{TopicNameOrId, find_partition, find_topic};

/// The first and the longest pause before markers are sent again.
const RESEND_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(500));
/// How often a warning is logged for a transaction that does not complete.
const STUCK_WARNING_INTERVAL: Duration = Duration::from_mins(1);

/// The partitions to which a transaction's commit or abort marker could not be written, each with
/// the reason.
pub(super) type MarkerFailures = Vec<(TopicPartition, String)>;

/// Sends the markers of each transaction that a coordinator on this broker commits or aborts. Must
/// run inside a `LocalSet`.
pub async fn send_markers(broker: Arc<Broker>) {
    let Some(mut jobs) = broker.transactions.take_jobs() else {
        return;
    };
    let (sender, mut holds) = tokio::sync::mpsc::channel(1);
    broker.marker_pauses.get_or_init(|| sender);
    let mut running = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            Some(_) = running.join_next() => {}
            Some(hold) = holds.recv() => super::hold::pause_marker_writes(&broker, hold, &mut jobs, &mut running).await,
            job = jobs.recv() => {
                let Some(job) = job else { return };
                running.spawn_local(complete_transaction(broker.clone(), job));
            }
        }
    }
}

/// Sends one transaction's markers until all are written. Returns `false` if this broker stops
/// being the coordinator first, in which case the next coordinator writes the rest.
pub(super) async fn complete_transaction(
    broker: Arc<Broker>,
    mut job: Job<TransactionMachine>,
) -> bool {
    let marker = MarkerAppend {
        id: ProducerId::from_wire(job.work.producer.id).unwrap_or_default(),
        epoch: ProducerEpoch::from_wire(job.work.producer.epoch).unwrap_or_default(),
        marker: EndTxnMarker {
            is_commit: job.work.is_commit,
            coordinator_epoch: job.coordinator_epoch.get(),
        },
        version: job.work.version,
    };
    let all = std::mem::take(&mut job.work.partitions);
    let mut left = all.clone();
    let before = broker.metadata.image();
    // If a partition returns one of these errors, it needs no marker:
    // - `InvalidProducerEpoch`: a later coordinator has already completed this transaction.
    // - `PolicyViolation`: the partition is mirrored, so it has refused the transaction's records
    //   too.
    let ended = &[ErrorCode::InvalidProducerEpoch, ErrorCode::PolicyViolation];
    let mut backoff = RESEND_BACKOFF;
    let mut warned = clock::mono();
    let mut reporter = broker.problem_list().reporter();
    while job.is_wanted() {
        let mut failures =
            send_marker_to_leaders(&broker, &broker.metadata.image(), marker, left, ended).await;
        left = failures.iter().map(|(of, _)| of.clone()).collect_tree();
        if failures.is_empty() {
            failures =
                deferred::defer_markers_of_deleted_topics(&broker, &before, &marker, &all).await;
        }
        let Some((of, reason)) = failures.first() else {
            job.done();
            return true;
        };
        let message = format!(
            "a transaction of producer {} cannot complete, because its marker cannot be written to {}-{}: {reason}",
            job.work.producer.id, of.topic, of.partition
        );
        let names = failures
            .iter()
            .map(|(of, _)| format!("{}-{}", of.topic, of.partition));
        reporter.raise(Problem::new(Code::TransactionStuck, message).affecting("partition", names));
        if clock::mono().since(warned) >= STUCK_WARNING_INTERVAL {
            warned = clock::mono();
            tracing::warn!(
                transactional_id = &*job.work.id,
                topic = &*of.topic,
                partition = of.partition,
                reason,
                "transactions: cannot write a commit or abort marker yet, so the producer waits; check that the partition \
                 has a leader and enough in-sync replicas"
            );
        }
        tokio::time::sleep(backoff.fail()).await;
    }
    false
}

/// The leader of a partition. `None` if the partition does not exist, and `Some(None)` if it has no
/// leader.
#[expect(clippy::option_option, reason = "the three cases of the doc")]
fn leader_of(image: &MetadataImage, of: &TopicPartition) -> Option<Option<BrokerId>> {
    let topic = find_topic(image, TopicNameOrId::Name(&of.topic)).ok()?;
    Some(find_partition(topic, of.partition).ok()?.1.leader)
}

/// Sends the marker to the leaders of all `partitions` in parallel, without retries, and returns
/// the failures. An error code in `ended` is not a failure: it means that the partition no longer
/// needs the marker.
pub(super) async fn send_marker_to_leaders(
    broker: &Arc<Broker>,
    image: &MetadataImage,
    marker: MarkerAppend,
    partitions: BTreeSet<TopicPartition>,
    ended: &'static [ErrorCode],
) -> MarkerFailures {
    let mut failures = MarkerFailures::new();
    let mut by_leader: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for of in partitions {
        match leader_of(image, &of) {
            Some(Some(leader)) => by_leader.entry(leader).or_default().push(of),
            Some(None) => failures.push((of, "it has no leader".to_owned())),
            None => {}
        }
    }
    let mut sending = JoinSet::new();
    for (leader, partitions) in by_leader {
        sending.spawn_local(send_marker_to_leader(
            broker.clone(),
            leader,
            marker,
            partitions,
            ended,
        ));
    }
    failures.extend(sending.join_all().await.into_iter().flatten());
    failures
}

async fn send_marker_to_leader(
    broker: Arc<Broker>,
    leader: BrokerId,
    marker: MarkerAppend,
    partitions: Vec<TopicPartition>,
    ended: &[ErrorCode],
) -> MarkerFailures {
    let codes = if leader == broker.id {
        Ok(write_markers(&broker, &marker, &partitions).await)
    } else {
        let is_right = |image: &MetadataImage| {
            partitions
                .iter()
                .any(|of| leader_of(image, of) == Some(Some(leader)))
        };
        let read =
            |response: WriteTxnMarkersResponse<'_>| partition_error_codes(&response, &partitions);
        broker
            .ask_peer(
                leader,
                markers_request(&marker, &partitions),
                is_right,
                read,
            )
            .await
    };
    let codes = match codes {
        Ok(codes) => codes,
        Err(reason) => {
            let reason = format!("broker {leader}: {reason}");
            return partitions
                .into_iter()
                .map(|of| (of, reason.clone()))
                .collect();
        }
    };
    let failed = partitions
        .into_iter()
        .zip(codes)
        .filter(|(_, code)| code.is_error() && !ended.contains(code))
        .map(|(of, code)| (of, format!("broker {leader}: {code}")));
    failed.collect()
}

fn markers_request(
    marker: &MarkerAppend,
    partitions: &[TopicPartition],
) -> WriteTxnMarkersRequest<'static> {
    let topics = by_topic(partitions).into_iter();
    let topics = topics.map(|(name, partition_indexes)| WritableTxnMarkerTopic {
        name: name.to_owned().into(),
        partition_indexes,
    });
    let markers = vec![WritableTxnMarker {
        producer_id: marker.id.get(),
        producer_epoch: marker.epoch.get(),
        transaction_result: marker.marker.is_commit,
        topics: topics.collect(),
        coordinator_epoch: marker.marker.coordinator_epoch,
        transaction_version: match marker.version {
            TxnVersion::V1 => 0,
            TxnVersion::V2 => 2,
        },
    }];
    WriteTxnMarkersRequest { markers }
}

/// The error code for each of `partitions`. A partition that is missing from the response counts as
/// failed.
fn partition_error_codes(
    response: &WriteTxnMarkersResponse<'_>,
    partitions: &[TopicPartition],
) -> Vec<ErrorCode> {
    let topics = response.markers.iter().flat_map(|marker| &marker.topics);
    let codes = topics.flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|it| ((&*topic.name, it.partition_index), it.error_code))
    });
    let codes: BTreeMap<_, _> = codes.collect_tree();
    let code = |of: &TopicPartition| codes.get(&(&*of.topic, of.partition)).copied();
    partitions
        .iter()
        .map(|of| code(of).unwrap_or(ErrorCode::UnknownServerError))
        .collect()
}
