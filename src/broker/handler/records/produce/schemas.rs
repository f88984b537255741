//! Refuses batches that lack a valid schema id, for topics that require one. A null key or value
//! needs no id.
//!
//! If a batch fails with a retriable error, the producer's later batches for that partition must
//! fail too, or they could be appended before the retry. Sequence numbers alone do not prevent
//! that: a log accepts any sequence from a producer that it does not know yet.

use std::collections::BTreeMap;
use std::sync::Weak;

use bytes::BytesMut;
use ottla_config::registry::Strategy;
use ottla_metadata::PartitionIndex;
use ottla_schema::id::{KEY_HEADER, SchemaId, VALUE_HEADER, split};
use ottla_storage::batch::{BatchView, Record};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::produce::{BatchIndexAndErrorMessage, PartitionProduceResponse};

use super::checks::RequestValidation;
use super::{ResolvedRequest, partition_error_response};
use crate::registry::admission;
use crate::request::context::{Context, UnconfirmedBatch};
use crate::threads::thread_pool::FIRST_ATTEMPT_BUDGET;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::produce::schemas";

const KEY_AND_VALUE_LABELS: [&str; 2] = ["key", "value"];
const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;
const SCHEMA_IDS_PER_BATCH_MAX: usize = 1000;

/// The subject name strategies for a topic's keys and values, in that order. `None` means that no
/// schema id is required.
pub(super) type SubjectNameStrategies = [Option<Strategy>; 2];
/// The responses for the refused batches, keyed by their index in `ResolvedRequest::batches`.
pub(super) type RefusalResponses = BTreeMap<usize, PartitionProduceResponse<'static>>;

/// A schema id in a batch, with the index of the first record that uses it. `part` is "key" or
/// "value".
struct UsedSchemaId {
    part: &'static str,
    strategy: Strategy,
    id: SchemaId,
    record: i32,
}

struct SchemaRefusal {
    code: ErrorCode,
    record: Option<i32>,
    reason: String,
}

fn invalid_record_refusal(record: Option<i32>, reason: String) -> SchemaRefusal {
    SchemaRefusal {
        code: ErrorCode::InvalidRecord,
        record,
        reason,
    }
}

fn registry_unavailable_refusal(reason: &str) -> SchemaRefusal {
    SchemaRefusal {
        code: ErrorCode::NotEnoughReplicas,
        record: None,
        reason: reason.to_owned(),
    }
}

pub(super) fn needs_schema_validation(cx: &Context, resolved: &ResolvedRequest) -> bool {
    resolved.topics.iter().any(|it| it.schemas != [None, None])
        || !cx.connection.learned.first_unchecked.borrow().is_empty()
}

/// Returns the values that order a batch among its producer's batches: producer id, producer epoch,
/// leader epoch and base sequence. Returns `None` if the batch is malformed or not idempotent, or
/// if the partition is unknown.
fn position_in_producer_sequence(
    cx: &Context,
    topic: &str,
    partition: i32,
    batch: &[u8],
) -> Option<UnconfirmedBatch> {
    let header = *BatchView::parse(batch).ok()?.header();
    let image = cx.broker.metadata.load();
    let partition = image
        .topics()
        .by_name(topic)?
        .partition(PartitionIndex::from_wire(partition)?)?;
    Some(UnconfirmedBatch {
        writer: (
            header.producer_id()?,
            header.producer_epoch()?,
            partition.leader_epoch,
        ),
        sequence: header.base_sequence()?,
        request: Weak::new(),
    })
}

pub(super) async fn refuse_invalid_batches(
    cx: &Context,
    resolved: &mut ResolvedRequest,
    checks: &mut RequestValidation,
) {
    let first_unchecked = &cx.connection.learned.first_unchecked;
    let mut outage: Option<String> = None;
    for batch in checks.valid_batches() {
        let Some(entry) = resolved.batches.get_mut(batch.batch_index) else {
            continue;
        };
        let (Some(topic), Ok(replica)) = (resolved.topics.get(entry.topic), &entry.target) else {
            continue;
        };
        let key = replica.key();
        let place = position_in_producer_sequence(cx, &topic.name, entry.partition, &batch.bytes);
        let earlier = first_unchecked
            .borrow_mut()
            .remove(&key)
            .filter(|first| place.as_ref().is_some_and(|it| first.precedes(it)));
        let checked = if earlier.is_some() {
            Err(registry_unavailable_refusal(
                "An earlier batch must be sent again first, because the schema registry was unavailable.",
            ))
        } else if topic.schemas == [None, None] {
            continue;
        } else if let Some(reason) = &outage {
            // The schema registry was unavailable for an earlier batch of this request. Fail at
            // once instead of waiting again.
            Err(registry_unavailable_refusal(reason))
        } else {
            check_schema_ids(cx, &topic.name, topic.schemas, &mut batch.bytes).await
        };
        let Err(SchemaRefusal {
            code,
            record,
            reason,
        }) = checked
        else {
            continue;
        };
        let message = format!(
            "The topic {} requires valid schema ids. {reason}",
            topic.name
        );
        // Log the reason, because librdkafka shows its user only the error code.
        tracing::warn!(
            target: LOG_TARGET,
            peer = %cx.connection.peer,
            client_id = cx.client_id.as_deref(),
            topic = &*topic.name,
            reason,
            "rejected a batch for a topic that requires valid schema ids"
        );
        if code.is_retriable() {
            if earlier.is_none() {
                outage = Some(reason);
            }
            first_unchecked
                .borrow_mut()
                .extend(earlier.or(place).map(|first| (key, first)));
        }
        let record_error = record.map(|batch_index| BatchIndexAndErrorMessage {
            batch_index,
            batch_index_error_message: Some(message.clone().into()),
        });
        entry.target = Err(code);
        let response = PartitionProduceResponse {
            record_errors: record_error.into_iter().collect(),
            error_message: Some(message.into()),
            ..partition_error_response(entry.partition, code)
        };
        resolved.schema_refusals.insert(batch.batch_index, response);
    }
}

async fn check_schema_ids(
    cx: &Context,
    topic: &str,
    required: SubjectNameStrategies,
    bytes: &mut BytesMut,
) -> Result<(), SchemaRefusal> {
    let found = if let Some(found) = find_schema_ids_in_batch(bytes, required, FIRST_ATTEMPT_BUDGET)
    {
        found
    } else {
        let mut lent = std::mem::take(bytes);
        let (found, returned) = cx
            .broker
            .worker_pools
            .run_with_growing_budget(move |work_max| {
                Some((
                    find_schema_ids_in_batch(&lent, required, work_max)?,
                    std::mem::take(&mut lent),
                ))
            })
            .await;
        *bytes = returned;
        found
    };
    for UsedSchemaId {
        part,
        strategy,
        id,
        record,
    } in found?
    {
        admission::check_schema_id(cx, topic, part, strategy, id)
            .await
            .map_err(|(code, reason)| SchemaRefusal {
                code,
                record: (!code.is_retriable()).then_some(record),
                reason,
            })?;
    }
    Ok(())
}

/// Returns the schema ids that a batch uses, or the reason for refusing it. `work_max` limits the
/// batch's size in bytes, both before and after decompression. `None` means that the batch could
/// not be read within this limit, and the caller must retry with a higher one.
fn find_schema_ids_in_batch(
    bytes: &[u8],
    required: SubjectNameStrategies,
    work_max: usize,
) -> Option<Result<Vec<UsedSchemaId>, SchemaRefusal>> {
    let batch = BatchView::parse(bytes)
        .ok()
        .filter(|_| bytes.len() <= work_max);
    let Some(records) = batch
        .as_ref()
        .and_then(|it| it.records(work_max.min(DECOMPRESSED_BYTES_MAX)).ok())
    else {
        return (work_max == usize::MAX).then(|| {
            Err(invalid_record_refusal(
                None,
                format!("The batch does not decompress to at most {DECOMPRESSED_BYTES_MAX} bytes."),
            ))
        });
    };
    let mut found = Vec::new();
    let walked = records.iter().zip(0..).try_for_each(|(record, index)| {
        let record =
            record.map_err(|error| invalid_record_refusal(Some(index), error.to_string()))?;
        collect_schema_ids_of_record(&mut found, required, &record, index)
    });
    Some(walked.map(|()| found))
}

fn collect_schema_ids_of_record(
    found: &mut Vec<UsedSchemaId>,
    required: SubjectNameStrategies,
    record: &Record<'_>,
    index: i32,
) -> Result<(), SchemaRefusal> {
    let parts = [(record.key, KEY_HEADER), (record.value, VALUE_HEADER)];
    for ((part, strategy), (bytes, header)) in
        KEY_AND_VALUE_LABELS.into_iter().zip(required).zip(parts)
    {
        let Some((strategy, bytes)) = strategy.zip(bytes) else {
            continue;
        };
        // Find the schema id as deserializers do. If the record has schema id headers, the last one
        // wins. Otherwise the id is at the start of the key or value.
        let header = record
            .headers
            .into_iter()
            .filter(|it| it.key == header.as_bytes())
            .last();
        let (id, _) = split(header.and_then(|it| it.value).unwrap_or(bytes)).ok_or_else(|| {
            invalid_record_refusal(
                Some(index),
                format!(
                    "The {part} has no schema id: write it with a schema registry's serializer."
                ),
            )
        })?;
        if !found.iter().any(|it| it.id == id && it.part == part) {
            found.push(UsedSchemaId {
                part,
                strategy,
                id,
                record: index,
            });
        }
    }
    if found.len() > SCHEMA_IDS_PER_BATCH_MAX {
        return Err(invalid_record_refusal(
            None,
            format!(
                "The batch has more than {SCHEMA_IDS_PER_BATCH_MAX} different ids: send smaller batches."
            ),
        ));
    }
    Ok(())
}
