//! Builds the response to a fetch from the results of its reads.
//!
//! An incremental response omits partitions with nothing to report. A full response lists every
//! partition of the request. For an unchanged partition that the fetch has skipped, it repeats the
//! offsets that were last sent to the client.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_metadata::BrokerId;
use ottla_storage::FileRange;
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{
    AbortedTransaction, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch, NodeEndpoint,
    PartitionData, StreamPosition,
};
use ottla_wire::records::{ExternalRange, Records};

use super::read::{FetchResults, PartitionRead};
use super::{AdmittedFetch, PartitionToRead, SessionMode, lock_session_cache};
use crate::fetch_session::{Offsets, PartitionKey, TopicKey};
use crate::reply::{FileSlice, Reply};
use crate::request::context::Context;
use crate::request::partitions;

/// The first version that can give a new leader's address (KIP-951). As in Kafka, older versions do
/// not name the leader either, because the client may not know how to reach it.
const FIRST_VERSION_WITH_NODE_ENDPOINTS: i16 = 16;

pub(super) fn refuse(cx: &Context, error_code: ErrorCode) -> Reply {
    let response = FetchResponse {
        error_code,
        ..FetchResponse::default()
    };
    cx.respond(|writer| response.encode(writer, cx.version))
}

/// Encodes the response, and records in the session which offsets were sent to the client.
pub(super) fn answer(cx: &Context, admitted: &AdmittedFetch, mut results: FetchResults) -> Reply {
    results.adapt_errors_to(&admitted.fetch);
    let session_id = match admitted.mode {
        SessionMode::Sessionless => 0,
        SessionMode::WantsSession => create_session(cx, admitted),
        SessionMode::Incremental => admitted.fetch.session.session_id,
    };
    let Some(mut session) = admitted.visit.open() else {
        return refuse(cx, ErrorCode::InvalidFetchSessionEpoch);
    };
    let viewpoint = &admitted.fetch.viewpoint;
    for (target, read) in admitted.targets.iter().zip(&results.partitions) {
        record_traffic(target, read, viewpoint.follower.is_some());
    }
    let partition_count = match admitted.mode {
        SessionMode::Incremental => admitted.targets.len(),
        SessionMode::Sessionless | SessionMode::WantsSession => session.partitions.count(),
    };
    let mut parts = ResponseParts {
        partitions: Vec::with_capacity(partition_count),
        is_read_committed: viewpoint.is_read_committed,
        ..ResponseParts::default()
    };
    session.end_turn(results.bytes);
    let partitions = &mut session.partitions;
    if admitted.mode == SessionMode::Incremental {
        for (target, read) in admitted.targets.iter().zip(results.partitions) {
            if partitions.learn(target.place, &read.answer()) {
                parts.add_read(cx, target, read);
            }
        }
    } else {
        for (target, read) in admitted.targets.iter().zip(&results.partitions) {
            partitions.learn(target.place, &read.answer());
        }
        // A full response lists all requested partitions, but only those in `targets` were read.
        // Both lists are in request order, so one pass can merge them.
        let mut awake = admitted.targets.iter().peekable();
        let mut reads = results.partitions.into_iter();
        for (place, key, last_sent) in partitions.partitions_of_last_full_request() {
            if let Some(target) = awake.next_if(|target| target.place == place)
                && let Some(read) = reads.next()
            {
                parts.add_read(cx, target, read);
            } else {
                parts.add_unchanged(key, last_sent);
            }
        }
    }
    let held = admitted
        .fetch
        .arrived_at
        .map(|at| clock::uptime().saturating_sub(at));
    let response = FetchResponse {
        held_micros: held
            .and_then(|it| it.as_micros().try_into().ok())
            .unwrap_or(-1),
        session_id,
        responses: parts.take_topics(),
        node_endpoints: parts
            .leaders
            .into_endpoints(|node_id, host, port, rack| NodeEndpoint {
                node_id,
                host,
                port,
                rack,
            }),
        ..FetchResponse::default()
    };
    if viewpoint.follower.is_none() {
        cx.charge_fetch_quota(parts.files.iter().map(|slice| u64::from(slice.len)).sum());
    }
    cx.respond_with_files(parts.files, |writer| response.encode(writer, cx.version))
}

/// The parts of a response that is being built.
#[derive(Default)]
struct ResponseParts<'a> {
    /// The partitions of all topics. They share a vector, because only their total number is known
    /// in advance.
    partitions: Vec<PartitionData<'a>>,
    /// Each topic, with the index of its first partition.
    topics: Vec<(&'a TopicKey, usize)>,
    is_read_committed: bool,
    files: Vec<FileSlice>,
    leaders: partitions::LeaderHints,
}

impl<'a> ResponseParts<'a> {
    fn enter_topic(&mut self, topic: &'a TopicKey) {
        if self.topics.last().is_none_or(|(last, _)| *last != topic) {
            self.topics.push((topic, self.partitions.len()));
        }
    }

    /// Adds a partition that the fetch has skipped.
    fn add_unchanged(&mut self, key: &'a PartitionKey, last_sent: Offsets) {
        self.enter_topic(&key.topic);
        self.partitions.push(PartitionData {
            partition_index: key.partition,
            high_watermark: last_sent.high_watermark,
            last_stable_offset: last_sent.last_stable_offset,
            log_start_offset: last_sent.log_start_offset,
            aborted_transactions: self.is_read_committed.then(Vec::new),
            records: Some(Records::Slice(&[])),
            ..PartitionData::default()
        });
    }

    fn add_read(&mut self, cx: &Context, target: &'a PartitionToRead, read: PartitionRead) {
        let PartitionToRead { key, ask, .. } = target;
        let mut data = partition_data(key.partition, read, &mut self.files, self.is_read_committed);
        if ask.stream_id != 0 {
            data.stream = StreamPosition {
                id: ask.stream_id,
                offset: ask.read_offset(),
            };
        }
        // After the error alone, franz-go would stay with its follower for 30 minutes.
        if data.error_code == ErrorCode::NotLeaderOrFollower
            && let Some(leader) = target.fallback
        {
            data.preferred_read_replica = leader.get();
        }
        if let Some(id) = target.topic
            && is_leader_change_error(data.error_code)
            && cx.version >= FIRST_VERSION_WITH_NODE_ENDPOINTS
        {
            let image = cx.broker.metadata.load();
            let (leader_id, leader_epoch) = self.leaders.add(cx, &image, id, key.partition);
            data.current_leader = LeaderIdAndEpoch {
                leader_id,
                leader_epoch,
            };
        }
        self.enter_topic(&key.topic);
        self.partitions.push(data);
    }

    fn take_topics(&mut self) -> Vec<FetchableTopicResponse<'a>> {
        let mut topics = Vec::with_capacity(self.topics.len());
        while let Some((topic, start)) = self.topics.pop() {
            let partitions = match start {
                0 => std::mem::take(&mut self.partitions),
                _ => self.partitions.split_off(start),
            };
            topics.push(FetchableTopicResponse {
                partitions,
                ..empty_topic_response(topic)
            });
        }
        topics.reverse();
        topics
    }
}

/// Counts the bytes read from one partition towards the replication throttle, and updates the
/// partition's traffic metrics.
fn record_traffic(target: &PartitionToRead, read: &PartitionRead, is_follower: bool) {
    let bytes = read.range.as_ref().map_or(0, FileRange::len);
    if let Some(throttle) = &target.throttle {
        throttle.note_sent(bytes);
    }
    let Ok(replica) = &target.replica else { return };
    let traffic = replica.traffic();
    traffic.add(|flows| &flows.fetches, 1);
    traffic.add(
        |flows| &flows.failed_fetches,
        counts_as_failed_fetch(read.error_code).into(),
    );
    if is_follower {
        traffic.add(|flows| &flows.replication_bytes_out, bytes);
    } else {
        traffic.consumed(bytes);
    }
}

fn create_session(cx: &Context, admitted: &AdmittedFetch) -> i32 {
    let ask = &admitted.fetch.session;
    let visit = &admitted.visit;
    let holder = (!ask.is_follower).then(|| cx.memory_account());
    let id = lock_session_cache(cx).create(
        holder.as_ref(),
        clock::mono(),
        ask,
        visit,
        rand::random::<u32>,
    );
    if id != 0 {
        cx.connection.learned.last_fetch.forget(visit);
    }
    id
}

fn empty_topic_response(topic: &TopicKey) -> FetchableTopicResponse<'_> {
    match topic {
        TopicKey::Name(name) => FetchableTopicResponse {
            topic: Cow::Borrowed(name),
            ..FetchableTopicResponse::default()
        },
        TopicKey::Id(id) => FetchableTopicResponse {
            topic_id: Uuid::from_bytes(id.to_bytes()),
            ..FetchableTopicResponse::default()
        },
    }
}

fn partition_data(
    partition_index: i32,
    read: PartitionRead,
    files: &mut Vec<FileSlice>,
    is_read_committed: bool,
) -> PartitionData<'static> {
    let records = match read.range.filter(|range| !range.is_empty()) {
        None => Records::Slice(&[]),
        Some(range) => {
            let token = u64::try_from(files.len()).unwrap_or(u64::MAX);
            let len = u32::try_from(range.len()).unwrap_or(u32::MAX);
            files.push(FileSlice {
                position: range.position(),
                len,
                file: Arc::new(range),
            });
            Records::External(ExternalRange { token, len })
        }
    };
    let aborted = read.aborted.iter().map(|txn| AbortedTransaction {
        producer_id: txn.producer_id.get(),
        first_offset: txn.first_offset.get(),
    });
    PartitionData {
        partition_index,
        error_code: read.error_code,
        high_watermark: read.high_watermark,
        last_stable_offset: read.last_stable_offset,
        log_start_offset: read.log_start_offset,
        diverging_epoch: read.diverging_epoch,
        preferred_read_replica: read.nearby.map_or(-1, BrokerId::get),
        aborted_transactions: is_read_committed.then(|| aborted.collect()),
        records: Some(records),
        ..PartitionData::default()
    }
}

/// Whether `code` counts as a failed fetch in the metrics. Routine errors do not count: a leader
/// change, an offset out of range, or a log that is not open yet.
fn counts_as_failed_fetch(code: ErrorCode) -> bool {
    use ErrorCode::{OffsetNotAvailable, OffsetOutOfRange, UnknownLeaderEpoch};
    let is_usual = matches!(
        code,
        OffsetNotAvailable | OffsetOutOfRange | UnknownLeaderEpoch
    );
    code.is_error() && !is_usual && !is_leader_change_error(code)
}

fn is_leader_change_error(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
    )
}
