//! Refuses batches whose records break a rule of their topic. Only schedule topics and topics that
//! require schema ids have such rules.
//!
//! If a batch fails with a retriable error, the producer's later batches for that partition must
//! fail too, or they could be appended before the retry. Sequence numbers alone do not prevent
//! that: a log accepts any sequence from a producer that it does not know yet.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::BytesMut;
use ottla_config::registry::Strategy;
use ottla_metadata::{MetadataImage, PartitionIndex, TopicImage};
use ottla_storage::batch::{BatchView, RecordSet};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::produce::{BatchIndexAndErrorMessage, PartitionProduceResponse};

use super::checks::RequestValidation;
use super::schedule::{self, ScheduleRules};
use super::schemas::{self, SubjectNameStrategies, UsedSchemaId};
use super::{RequestedTopic, ResolvedRequest, partition_error_response};
use crate::request::context::{Context, UnconfirmedBatch};
use crate::threads::thread_pool::FIRST_ATTEMPT_BUDGET;

const DECOMPRESSED_BYTES_MAX: usize = 64 << 20;

/// The responses for the refused batches, keyed by their index in `ResolvedRequest::batches`.
pub(super) type RefusalResponses = BTreeMap<usize, PartitionProduceResponse<'static>>;

/// What a topic demands of its records.
#[derive(Clone, Debug, Default)]
pub(super) struct ContentRules {
    /// For a schedule topic, these are the target's.
    schemas: SubjectNameStrategies,
    schedule: Option<Arc<ScheduleRules>>,
}

pub(super) struct ContentRefusal {
    pub(super) code: ErrorCode,
    pub(super) record: Option<i32>,
    pub(super) reason: String,
}

/// What remains to be checked after the records of a batch were read.
#[derive(Default)]
struct Findings {
    schema_ids: Vec<UsedSchemaId>,
    waiting_count: u64,
}

impl ContentRules {
    pub(super) fn of(cx: &Context, image: &MetadataImage, topic: &TopicImage) -> Self {
        let Some(own) = image.topic_overrides(topic.id()) else {
            return Self::default();
        };
        let schedule = ScheduleRules::of(cx, image, topic.name(), own);
        let settings = match schedule.as_ref().and_then(|it| it.target.as_ref()) {
            Some((target, _)) => image.topic_overrides(target.id()),
            None => Some(own),
        };
        Self {
            schemas: settings.map_or_default(Strategy::required_by),
            schedule,
        }
    }

    fn is_empty(&self) -> bool {
        self.schedule.is_none() && self.schemas == [None, None]
    }

    fn read(&self, records: &RecordSet<'_>) -> Result<Findings, ContentRefusal> {
        let mut found = Findings::default();
        for (record, index) in records.iter().zip(0..) {
            let record =
                record.map_err(|error| ContentRefusal::invalid(Some(index), error.to_string()))?;
            if let Some(schedule) = &self.schedule {
                if !schedule.admit(&record, index)? {
                    continue;
                }
                found.waiting_count += 1;
            }
            schemas::collect_schema_ids_of_record(
                &mut found.schema_ids,
                self.schemas,
                &record,
                index,
            )?;
        }
        Ok(found)
    }

    /// `work_max` limits the batch's size in bytes, both before and after decompression. `None`
    /// means that the batch could not be read within this limit, and the caller must retry with a
    /// higher one.
    fn read_within(
        &self,
        bytes: &[u8],
        work_max: usize,
    ) -> Option<Result<Findings, ContentRefusal>> {
        let batch = BatchView::parse(bytes)
            .ok()
            .filter(|_| bytes.len() <= work_max);
        let Some(records) = batch
            .as_ref()
            .and_then(|it| it.records(work_max.min(DECOMPRESSED_BYTES_MAX)).ok())
        else {
            let reason =
                format!("The batch does not decompress to at most {DECOMPRESSED_BYTES_MAX} bytes.");
            return (work_max == usize::MAX).then(|| Err(ContentRefusal::invalid(None, reason)));
        };
        Some(self.read(&records))
    }
}

impl ContentRefusal {
    pub(super) const fn invalid(record: Option<i32>, reason: String) -> Self {
        Self {
            code: ErrorCode::InvalidRecord,
            record,
            reason,
        }
    }

    pub(super) const fn retriable(reason: String) -> Self {
        Self {
            code: ErrorCode::NotEnoughReplicas,
            record: None,
            reason,
        }
    }
}

pub(super) fn needs_check(cx: &Context, resolved: &ResolvedRequest) -> bool {
    resolved.topics.iter().any(|it| !it.rules.is_empty())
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
    let mut outage = None;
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
            Err(ContentRefusal::retriable(
                "An earlier batch must be sent again first, because it could not be checked."
                    .to_owned(),
            ))
        } else if topic.rules.is_empty() {
            continue;
        } else {
            check_batch(cx, topic, &mut batch.bytes, &mut outage).await
        };
        let Err(ContentRefusal {
            code,
            record,
            reason,
        }) = checked
        else {
            continue;
        };
        let message = match topic.rules.schedule {
            Some(_) => schedule::announce(cx, &topic.name, &reason),
            None => schemas::announce(cx, &topic.name, &reason),
        };
        if code.is_retriable() {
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
        resolved
            .content_refusals
            .insert(batch.batch_index, response);
    }
}

/// `outage` holds the reason if the schema registry was unavailable for an earlier batch of this
/// request. Later batches then fail at once instead of waiting again.
async fn check_batch(
    cx: &Context,
    topic: &RequestedTopic,
    bytes: &mut BytesMut,
    outage: &mut Option<String>,
) -> Result<(), ContentRefusal> {
    let found = read_records(cx, &topic.rules, bytes).await?;
    let mut subjects_of = &topic.name;
    if let Some(schedule) = &topic.rules.schedule {
        schedule.admit_count(cx, found.waiting_count)?;
        subjects_of = schedule
            .target
            .as_ref()
            .map_or(subjects_of, |(it, _)| it.name());
    }
    if let Some(reason) = outage.clone().filter(|_| !found.schema_ids.is_empty()) {
        return Err(ContentRefusal::retriable(reason));
    }
    let checked = schemas::check_schema_ids(cx, subjects_of, found.schema_ids).await;
    checked.inspect_err(|refusal| {
        if refusal.code.is_retriable() {
            *outage = Some(refusal.reason.clone());
        }
    })
}

/// Reads a small batch on this thread, and a large one in the thread pools.
async fn read_records(
    cx: &Context,
    rules: &ContentRules,
    bytes: &mut BytesMut,
) -> Result<Findings, ContentRefusal> {
    if let Some(found) = rules.read_within(bytes, FIRST_ATTEMPT_BUDGET) {
        return found;
    }
    let rules = rules.clone();
    let mut lent = std::mem::take(bytes);
    let read = move |work_max| {
        Some((
            rules.read_within(&lent, work_max)?,
            std::mem::take(&mut lent),
        ))
    };
    let (found, returned) = cx.broker.worker_pools.run_with_growing_budget(read).await;
    *bytes = returned;
    found
}
