//! `WriteTxnMarkers`: appends commit or abort markers to partitions that this broker leads. The
//! request comes from a transaction coordinator, or from an operator who aborts a hanging
//! transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_coordinator::core::{TopicPartition, by_topic};
use ottla_storage::batch::EndTxnMarker;
use ottla_storage::producer_state::{MarkerAppend, TxnVersion};
use ottla_storage::{ProducerEpoch, ProducerId};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::write_txn_markers::{
    WritableTxnMarker, WritableTxnMarkerPartitionResult, WritableTxnMarkerResult,
    WritableTxnMarkerTopicResult, WriteTxnMarkersRequest, WriteTxnMarkersResponse,
};

use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;
use crate::transactions::write_markers;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: WriteTxnMarkersRequest<'r>,
) -> WriteTxnMarkersResponse<'r> {
    let is_allowed = permits(cx, Operation::Alter, Resource::Cluster)
        || authorize(cx, Operation::ClusterAction, Resource::Cluster);
    let mut outcomes: BTreeMap<i64, BTreeMap<TopicPartition, ErrorCode>> = BTreeMap::new();
    for asked in request.markers {
        let partitions = partitions_of(&asked);
        let codes = match parse_marker(&asked) {
            _ if !is_allowed => vec![ErrorCode::ClusterAuthorizationFailed; partitions.len()],
            Ok(marker) => write_markers(&cx.broker, &marker, &partitions).await,
            Err(code) => vec![code; partitions.len()],
        };
        // Group the results by producer id. Clients look them up by that id, and a producer may
        // have several markers in the request.
        for (of, code) in partitions.into_iter().zip(codes) {
            outcomes
                .entry(asked.producer_id)
                .or_default()
                .insert(of, code);
        }
    }
    let markers = outcomes
        .into_iter()
        .map(|(producer_id, codes)| marker_result(producer_id, &codes));
    WriteTxnMarkersResponse {
        markers: markers.collect(),
    }
}

fn parse_marker(asked: &WritableTxnMarker<'_>) -> Result<MarkerAppend, ErrorCode> {
    Ok(MarkerAppend {
        id: ProducerId::from_wire(asked.producer_id).ok_or(ErrorCode::InvalidRequest)?,
        epoch: ProducerEpoch::from_wire(asked.producer_epoch)
            .ok_or(ErrorCode::InvalidProducerEpoch)?,
        marker: EndTxnMarker {
            is_commit: asked.transaction_result,
            coordinator_epoch: asked.coordinator_epoch,
        },
        version: if asked.transaction_version >= 2 {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
    })
}

fn partitions_of(asked: &WritableTxnMarker<'_>) -> Vec<TopicPartition> {
    let all = asked.topics.iter().flat_map(|asked| {
        let topic: Arc<str> = (*asked.name).into();
        asked
            .partition_indexes
            .iter()
            .map(move |partition| TopicPartition {
                topic: topic.clone(),
                partition: *partition,
            })
    });
    all.collect()
}

fn marker_result(
    producer_id: i64,
    codes: &BTreeMap<TopicPartition, ErrorCode>,
) -> WritableTxnMarkerResult<'static> {
    let mut in_order = codes.values().copied();
    let topics = by_topic(codes.keys())
        .into_iter()
        .map(|(name, partitions)| {
            let partitions = partitions.into_iter().zip(&mut in_order);
            let partitions =
                partitions.map(
                    |(partition_index, error_code)| WritableTxnMarkerPartitionResult {
                        partition_index,
                        error_code,
                    },
                );
            WritableTxnMarkerTopicResult {
                name: name.to_owned().into(),
                partitions: partitions.collect(),
            }
        });
    WritableTxnMarkerResult {
        producer_id,
        topics: topics.collect(),
    }
}
