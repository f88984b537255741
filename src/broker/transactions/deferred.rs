//! Defers a transaction's commit or abort marker if the topic was deleted during the transaction
//! and can still be restored (decision 0032).
//!
//! Invariant C3: such a transaction completes only once its outcome is recorded in the metadata. If
//! the topic is restored, the controller's node writes the marker. Until the marker is written, the
//! producer may not add a partition of that topic to a new transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_controller::command::AlterKeptTopics;
use ottla_coordinator::core::{TopicPartition, by_topic};
use ottla_metadata::image::Deletion;
use ottla_metadata::record::DeferredMarker;
use ottla_metadata::{MetadataImage, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::batch::EndTxnMarker;
use ottla_storage::producer_state::{MarkerAppend, TxnVersion};
use ottla_storage::{ProducerEpoch, ProducerId};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::defer_txn_marker::DeferTxnMarkerRequest;

use super::sender::{MarkerFailures, send_marker_to_leaders};
use crate::Broker;
use crate::request::partitions::await_metadata_applied;
use crate::upkeep::kept_topics::alter_deleted_topic;

/// How long the controller may take to record a transaction's outcome for a deleted topic. After a
/// timeout, the transaction coordinator retries.
const DEFER_MARKER_TIMEOUT_MS: i32 = 5000;

/// Asks the controller to record the transaction's outcome (commit or abort) for each deleted topic
/// that may lack the marker. Returns the failures. `before` is the metadata from before the
/// transaction's first marker was sent.
pub(super) async fn defer_markers_of_deleted_topics(
    broker: &Broker,
    before: &MetadataImage,
    marker: &MarkerAppend,
    partitions: &BTreeSet<TopicPartition>,
) -> MarkerFailures {
    let mut failures = MarkerFailures::new();
    let image = broker.metadata.image();
    if image.deletions().is_empty() {
        return failures;
    }
    let producer_id = marker.id.get();
    let was_reached = |deletion: &Deletion, name: &Arc<str>| {
        let topic = before.topics().by_id(deletion.id);
        let earlier = before.deletions().find(deletion.id);
        topic.is_some_and(|topic| topic.name() == name)
            && earlier.is_some_and(|it| it.deleted_at == deletion.deleted_at)
    };
    // Group by topic id, because the controller records one outcome per topic. A topic that was
    // restored under another name can appear in `partitions` under both names.
    let mut lacking: BTreeMap<TopicId, (Arc<str>, Vec<i32>)> = BTreeMap::new();
    for (name, indexes) in by_topic(partitions) {
        let name: Arc<str> = name.into();
        let deletions = image.deletions().named(&name);
        for it in deletions.filter(|it| it.awaits_outcome(producer_id) && !was_reached(it, &name)) {
            let entry = lacking.entry(it.id);
            let (_, all) = entry.or_insert_with(|| (name.clone(), Vec::new()));
            all.extend(&indexes);
        }
    }
    for (id, (topic, indexes)) in lacking {
        let partition = indexes.first().copied().unwrap_or_default();
        if let Err(reason) = ask_controller_to_defer_marker(broker, id, marker, indexes).await {
            let of = TopicPartition { topic, partition };
            failures.push((of, format!("the topic is deleted, and {reason}")));
        }
    }
    if !await_deferred_marker_metadata(broker, producer_id).await {
        let reason = "this broker has not applied the metadata about a deleted topic yet";
        failures.extend(partitions.first().map(|of| (of.clone(), reason.to_owned())));
    }
    failures
}

/// Waits briefly until this broker has applied the metadata that list the producer's deferred
/// markers. Those are transaction markers that could not be written because their topic was
/// deleted. The coordinator must know of them before it lets the producer begin another
/// transaction. Returns `false` if the wait fails.
async fn await_deferred_marker_metadata(broker: &Broker, producer_id: i64) -> bool {
    let image = broker.metadata.image();
    let has_deferred = image
        .deletions()
        .iter()
        .any(|it| it.lacks_marker(producer_id));
    !has_deferred || await_metadata_applied(broker, image.version()).await
}

async fn ask_controller_to_defer_marker(
    broker: &Broker,
    topic: TopicId,
    marker: &MarkerAppend,
    partitions: Vec<i32>,
) -> Result<(), String> {
    let producer_id = marker.id.get();
    let request = DeferTxnMarkerRequest {
        topic_id: topic.uuid(),
        partitions,
        producer_id,
        producer_epoch: marker.epoch.get(),
        coordinator_epoch: marker.marker.coordinator_epoch,
        is_commit: marker.marker.is_commit,
        transaction_version: match marker.version {
            TxnVersion::V1 => 1,
            TxnVersion::V2 => 2,
        },
        timeout_ms: DEFER_MARKER_TIMEOUT_MS,
    };
    let is_awaited = |image: &MetadataImage| {
        let deletion = image.deletions().find(topic);
        deletion.is_some_and(|it| it.awaits_outcome(producer_id))
    };
    let asked = alter_deleted_topic(
        broker,
        defer_marker_command(&request),
        request,
        is_awaited,
        |told| told.error_code,
    );
    let answer = asked.await;
    if !is_awaited(&broker.metadata.load()) {
        return Ok(());
    }
    let reason = answer.map_or_else(|reason| reason, |code| code.to_string());
    Err(format!("the outcome is not recorded yet: {reason}"))
}

/// Converts the request into the controller's command.
pub(crate) fn defer_marker_command(request: &DeferTxnMarkerRequest) -> AlterKeptTopics {
    AlterKeptTopics::DeferMarker {
        id: TopicId::new(request.topic_id),
        producer_id: request.producer_id,
        marker: DeferredMarker {
            partitions: request.partitions.clone(),
            producer_epoch: request.producer_epoch,
            coordinator_epoch: request.coordinator_epoch,
            is_commit: request.is_commit,
            transaction_version: request.transaction_version,
        },
    }
}

/// Tries once to write each deferred transaction marker whose topic has been restored. Returns
/// whether any marker must be retried.
pub(crate) async fn write_deferred_markers(broker: &Arc<Broker>) -> bool {
    let image = broker.metadata.image();
    let mut is_left = false;
    for deletion in image.deletions().iter() {
        let Some(topic) = image.topics().by_id(deletion.id) else {
            continue;
        };
        for (producer_id, marker) in deletion.unwritten() {
            let partitions = marker.partitions.iter().map(|index| TopicPartition {
                topic: topic.name().clone(),
                partition: *index,
            });
            // These errors mean that no marker is needed. The first two report a newer producer or
            // coordinator epoch in the log, so the transaction ended before the topic was deleted.
            // `PolicyViolation` means that the partition is a mirror's read-only copy.
            let ended = &[
                ErrorCode::InvalidProducerEpoch,
                ErrorCode::TransactionCoordinatorFenced,
                ErrorCode::PolicyViolation,
            ];
            let marker = build_marker_append(producer_id, marker);
            let failures =
                send_marker_to_leaders(broker, &image, marker, partitions.collect_tree(), ended)
                    .await;
            let written = AlterKeptTopics::MarkerWritten {
                id: deletion.id,
                producer_id,
            };
            let controller = &broker.admin.controller;
            is_left |= !failures.is_empty() || controller.alter_kept_topics(written).await.is_err();
        }
    }
    is_left
}

fn build_marker_append(producer_id: i64, marker: &DeferredMarker) -> MarkerAppend {
    MarkerAppend {
        id: ProducerId::from_wire(producer_id).unwrap_or_default(),
        epoch: ProducerEpoch::from_wire(marker.producer_epoch).unwrap_or_default(),
        marker: EndTxnMarker {
            is_commit: marker.is_commit,
            coordinator_epoch: marker.coordinator_epoch,
        },
        version: if marker.transaction_version >= 2 {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
    }
}

#[cfg(test)]
mod tests {
    use ottla_controller::command::{DeleteTopics, TopicRef};
    use ottla_telemetry::clock;

    use super::*;
    use crate::handler::tests::with_test_node;

    /// Invariant C3: when a topic is deleted during a transaction, its marker is deferred until the
    /// topic is restored. The producer must not begin a new transaction before its coordinator
    /// knows of that marker. Otherwise the marker could end the new transaction too.
    #[test]
    fn a_transaction_waits_until_its_coordinator_knows_the_deferred_marker() {
        with_test_node(&[], |world| async move {
            let broker = &world.broker;
            world.create_topic("t", 1).await;
            let producer_id = broker.next_producer_id().await.unwrap();
            let before = broker.metadata.image();
            let topics = vec![TopicRef::Name("t".to_owned())];
            let controller = &broker.admin.controller;
            let deleted = controller.delete_topics(DeleteTopics {
                topics,
                now: clock::latest(),
            });
            assert!(deleted.await.unwrap()[0].is_ok());
            let outcome = DeferredMarker {
                partitions: vec![0],
                producer_epoch: 0,
                coordinator_epoch: 0,
                is_commit: true,
                transaction_version: 2,
            };
            let marker = build_marker_append(producer_id, &outcome);
            let partitions = BTreeSet::from([TopicPartition {
                topic: "t".into(),
                partition: 0,
            }]);
            let failures =
                defer_markers_of_deleted_topics(broker, &before, &marker, &partitions).await;
            assert!(failures.is_empty(), "{failures:?}");
            // Pretend that the broker has not yet applied the metadata record with the deferred
            // marker.
            broker.applied.send_replace(before.version());
            assert_eq!(
                defer_markers_of_deleted_topics(broker, &before, &marker, &partitions)
                    .await
                    .len(),
                1
            );
        });
    }
}
