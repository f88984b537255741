//! `ShareFetch`: a member of a share group acknowledges records and acquires more records.
//! The group coordinator saves the acknowledgements and the acquisitions.
//!
//! The response lists each partition that is new in the share session, has acknowledgements in the
//! request, or has records or an error.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::share::Appetite;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::share_fetch::{
    AcquiredRecords, LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareFetchRequest,
    ShareFetchResponse, ShareFetchableTopicResponse,
};
use ottla_wire::records::{ExternalRange, Records};

use super::LeaderEndpoints;
use crate::reply::Reply;
use crate::request::context::{Body, Context};
use crate::share::acknowledge::{AppliedAcks, RequestedAcks};
use crate::share::gather::{FetchLimits, RecordGatherer};
use crate::share::session::{self, CLOSING_EPOCH, OPENING_EPOCH, Session};
use crate::share::{self, Refusal, TopicIdPartition};

/// The `share_acquire_mode` in which a fetch may exceed `max_records` in order to end at a batch
/// boundary. With `ACQUIRE_MODE_RECORD_LIMIT`, `max_records` is a strict limit.
const ACQUIRE_MODE_BATCH_OPTIMIZED: i8 = 0;
const ACQUIRE_MODE_RECORD_LIMIT: i8 = 1;

struct StartedFetch {
    session: Arc<Session>,
    added: Vec<TopicIdPartition>,
    applied: AppliedAcks,
}

pub(crate) fn start(cx: Context, body: &Body) -> Reply {
    let request = match ShareFetchRequest::decode(&mut body.reader(), cx.version) {
        Ok(request) => request,
        Err(error) => return cx.close_as_undecodable(error),
    };
    let number = |value| u64::try_from(value).unwrap_or(0);
    let max_bytes = number(request.max_bytes).min(cx.broker.config.broker.fetch_size_max.into());
    let max_bytes = max_bytes.min(cx.fetch_bytes_limit().unwrap_or(u64::MAX));
    let limits = FetchLimits {
        appetite: Appetite {
            records: request.max_records.into(),
            is_strict: request.share_acquire_mode == ACQUIRE_MODE_RECORD_LIMIT,
            has_records: false,
        },
        min_bytes: number(request.min_bytes).min(max_bytes),
        max_bytes,
        max_wait: Duration::from_millis(number(request.max_wait_ms)),
    };
    match apply_to_session(&cx, &request) {
        Ok(started) => Reply::waiting(deliver_records(cx, started, limits)),
        Err(refusal) => Reply::waiting(respond_with_error(cx, refusal, limits.max_wait)),
    }
}

/// Updates the share session and applies the acknowledgements.
/// The function is not async, so that the requests of one connection take effect in the order of
/// their arrival.
fn apply_to_session(
    cx: &Context,
    request: &ShareFetchRequest<'_>,
) -> Result<StartedFetch, Refusal> {
    let name = share::check_member_access(
        cx,
        request.group_id.as_deref(),
        request.member_id.as_deref(),
    )?;
    let named = request.topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|it| {
            (
                (topic.topic_id, it.partition_index),
                &it.acknowledgement_batches,
            )
        })
    });
    session::check_partition_count(cx, named.clone().count())?;
    session::check_partition_count(
        cx,
        request
            .forgotten_topics_data
            .iter()
            .map(|it| it.partitions.len())
            .sum(),
    )?;
    let has_acknowledgements = named.clone().any(|(_, batches)| !batches.is_empty());
    let invalid = |message| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if request.is_renew_ack
        && [
            request.max_bytes,
            request.min_bytes,
            request.max_records,
            request.max_wait_ms,
        ] != [0; 4]
    {
        return invalid(
            "MaxBytes, MinBytes, MaxRecords and MaxWaitMs must be 0 in a request with IsRenewAck.",
        );
    }
    if ![ACQUIRE_MODE_BATCH_OPTIMIZED, ACQUIRE_MODE_RECORD_LIMIT]
        .contains(&request.share_acquire_mode)
    {
        return invalid("ShareAcquireMode must be 0 or 1.");
    }
    let session = match request.share_session_epoch {
        OPENING_EPOCH if has_acknowledgements => {
            return invalid("The request that opens a share session cannot acknowledge records.");
        }
        OPENING_EPOCH => Session::open(cx, name)?,
        epoch => Session::find_and_advance_epoch(cx, &name, epoch)?,
    };
    let mut forgotten = request.forgotten_topics_data.iter().flat_map(|topic| {
        topic
            .partitions
            .iter()
            .map(|index| (topic.topic_id, *index))
    });
    let added =
        session.update_partitions(cx, &mut named.clone().map(|(key, _)| key), &mut forgotten)?;
    let mut requested = RequestedAcks::default();
    for (key, batches) in named.filter(|_| has_acknowledgements) {
        let mut batches = batches
            .iter()
            .map(|it| (it.first_offset, it.last_offset, &it.acknowledge_types[..]));
        requested.add(key, &mut batches, request.is_renew_ack);
    }
    let applied = requested.apply(cx, &session);
    if request.share_session_epoch == CLOSING_EPOCH {
        session.close();
    }
    Ok(StartedFetch {
        session,
        added,
        applied,
    })
}

async fn respond_with_error(cx: Context, refusal: Refusal, max_wait: Duration) -> Reply {
    // Clients retry these errors at once, and rely on the broker to slow them down.
    let is_paused = refusal.code == ErrorCode::ShareSessionNotFound
        && cx.broker.metadata.load().read_only().is_some();
    if (is_paused || refusal.code == ErrorCode::ShareSessionLimitReached)
        && let Some(mut place) = cx.broker.purgatory.try_reserve_slot()
    {
        let _ = tokio::time::timeout(max_wait, place.closing.as_mut()).await;
    }
    let response = ShareFetchResponse {
        error_code: refusal.code,
        error_message: refusal.message,
        ..ShareFetchResponse::default()
    };
    cx.respond(|writer| response.encode(writer, cx.version))
}

/// Acquires records for the member, and responds.
async fn deliver_records(cx: Context, started: StartedFetch, limits: FetchLimits) -> Reply {
    let StartedFetch {
        session,
        added,
        applied,
    } = started;
    let mut gatherer = RecordGatherer::new(&cx, &session, limits);
    if limits.appetite.records > 0 && !cx.throttle_if_over_fetch_quota() {
        gatherer.wait_and_reserve_records().await;
    }
    let deadline = share::state_save_deadline();
    let mut partitions: BTreeMap<_, _> = added
        .into_iter()
        .map(|key| (key, PartitionData::default()))
        .collect_tree();
    for (key, outcome) in applied.save_and_wait(deadline).await {
        let data = partitions.entry(key).or_default();
        (data.acknowledge_error_code, data.acknowledge_error_message) =
            (outcome.code, outcome.message);
    }
    let mut files = Vec::new();
    for (key, delivery) in gatherer.acquire_reserved_records(deadline).await {
        let data = partitions.entry(key).or_default();
        match delivery {
            Ok((slice, lent)) => {
                data.records = Some(Records::External(ExternalRange {
                    token: files.len() as u64,
                    len: slice.len,
                }));
                files.push(slice);
                data.acquired_records
                    .extend(lent.iter().map(|it| AcquiredRecords {
                        first_offset: it.offsets.start,
                        last_offset: it.offsets.end - 1,
                        delivery_count: it.delivery_count.into(),
                    }));
            }
            Err(refusal) => (data.error_code, data.error_message) = (refusal.code, refusal.message),
        }
    }
    let mut responses = Vec::<ShareFetchableTopicResponse<'_>>::new();
    let mut leaders = LeaderEndpoints::default();
    for (key @ (topic_id, index), mut data) in partitions {
        let (leader_id, leader_epoch) =
            leaders.hint_at_leader(&cx, key, &[data.error_code, data.acknowledge_error_code]);
        data.partition_index = index;
        data.current_leader = LeaderIdAndEpoch {
            leader_id,
            leader_epoch,
        };
        data.records.get_or_insert(Records::Slice(&[]));
        match responses.last_mut() {
            Some(topic) if topic.topic_id == topic_id => topic.partitions.push(data),
            _ => responses.push(ShareFetchableTopicResponse {
                topic_id,
                partitions: vec![data],
            }),
        }
    }
    let endpoints = leaders
        .0
        .into_iter()
        .map(|(node_id, (host, port, rack))| NodeEndpoint {
            node_id,
            host: host.into(),
            port,
            rack: rack.map(Into::into),
        });
    let response = ShareFetchResponse {
        acquisition_lock_timeout_ms: session.lock_duration_millis(&cx),
        responses,
        node_endpoints: endpoints.collect(),
        ..ShareFetchResponse::default()
    };
    cx.charge_fetch_quota(files.iter().map(|slice| u64::from(slice.len)).sum());
    cx.respond_with_files(files, |writer| response.encode(writer, cx.version))
}
