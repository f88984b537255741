//! Requests batches from another replica (a *donor*) with `ReadLogRange`, and converts the
//! responses to and from their wire form.

use bytes::Bytes;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_replica::ReplicaKey;
use ottla_replica::repair::{Lent, Need};
use ottla_storage::Offset;
use ottla_wire::messages::read_log_range::{ReadLogRangeRequest, ReadLogRangeResponse};
use ottla_wire::records::Records;

use crate::Broker;

/// The maximum size of the batches in one `ReadLogRange` response. The first batch is returned even
/// if it is larger.
pub(crate) const RANGE_RESPONSE_BYTES_MAX: i32 = 32 << 20;

/// This constant and the next two are the values of the `outcome` field of a `ReadLogRange`
/// response.
const OUTCOME_RECORDS_FOUND: i8 = 0;
const OUTCOME_RECORDS_DELETED: i8 = 1;
const OUTCOME_RECORDS_MISSING: i8 = 2;

pub(crate) fn build_response(lent: Lent) -> ReadLogRangeResponse<'static> {
    let (outcome, offset, records) = match lent {
        Lent::Records { records, end } => {
            (OUTCOME_RECORDS_FOUND, end, Some(Records::Shared(records)))
        }
        Lent::Deleted { log_start } => (OUTCOME_RECORDS_DELETED, log_start, None),
        Lent::Lacks { until } => (OUTCOME_RECORDS_MISSING, until, None),
    };
    ReadLogRangeResponse {
        outcome,
        offset: offset.get(),
        records,
        ..ReadLogRangeResponse::default()
    }
}

fn parse_response(response: &ReadLogRangeResponse<'_>) -> Result<Lent, String> {
    if response.error_code.is_error() {
        return Err(format!("it answered {}", response.error_code.name()));
    }
    let records = response.records.as_ref().and_then(Records::as_slice);
    match (
        response.outcome,
        Offset::from_wire(response.offset),
        records,
    ) {
        (OUTCOME_RECORDS_FOUND, Some(end), Some(records)) => Ok(Lent::Records {
            records: Bytes::copy_from_slice(records),
            end,
        }),
        (OUTCOME_RECORDS_DELETED, Some(log_start), _) => Ok(Lent::Deleted { log_start }),
        (OUTCOME_RECORDS_MISSING, Some(until), _) => Ok(Lent::Lacks { until }),
        _ => Err("its response is malformed".to_owned()),
    }
}

/// Asks the replica on broker `donor` for the batches in `need.offsets`.
/// The call fails at once if `donor` is fenced, so that the caller can ask the next replica without
/// delay.
pub(super) async fn request_batches(
    broker: &Broker,
    donor: BrokerId,
    key: ReplicaKey,
    need: &Need,
    max_bytes: i32,
) -> Result<Lent, String> {
    let is_live =
        |image: &MetadataImage| image.brokers().find(donor).is_some_and(|it| !it.is_fenced);
    if !is_live(&broker.metadata.load()) {
        return Err("it is down".to_owned());
    }
    let request = ReadLogRangeRequest {
        topic_id: key.topic.uuid(),
        partition_index: key.partition.get(),
        leader_epoch: need.leader_epoch.get(),
        start_offset: need.offsets.start.get(),
        end_offset: need.offsets.end.get(),
        max_bytes,
    };
    broker
        .ask_peer(donor, request, is_live, |response| {
            parse_response(&response)
        })
        .await?
}
