//! Fetch: what a consumer or a follower may see of its partitions, now or when enough has come.
//!
//! - R7: a consumer gets what lies below the high watermark; with `read_committed`, below the last
//!   stable offset. One view answers for a partition, so the two and the log belong together.
//! - A follower gets all there is, and its fetch offset is its acknowledgement of what lies below (R4). A fetch of an
//!   earlier registration, or of a broker that holds no replica, counts for nothing (KIP-903).
//! - Rights are those of each request, not of its session. Who asks as a follower and may not is refused every partition,
//!   and has none of a follower's privileges in quotas and sessions.
//! - Records are named as ranges of files and never pass through this process's memory here. The log reads them only to verify
//!   those that it has not lately written or verified (S9).
//! - A fetch that waits reads everything anew when it is woken: what it was told to expect is a hint.
//! - As in Kafka, a partition that nobody knows, or that the client may not read, does not keep it from waiting for the
//!   others; every other fault is told at once. A follower's fetch of an unknown partition does not wait either: the follower may
//!   have heard of a new topic before its leader, and producers wait for it.
//! - A consumer that names its rack is sent to a replica there and reads from it what is committed, if the broker's
//!   `replica.selector.class` says so (KIP-392).
//! - A request's partitions are served in their order until the bytes are spent; a session rotates
//!   them, so none starves.

mod cold;
mod park;
pub mod read;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::Waker;
use std::time::Duration;

use ottla_metadata::record::REASSIGNMENTS_SINCE;
use ottla_metadata::{
    BrokerEpoch, BrokerId, ImageVersion, MetadataImage, PartitionIndex, TopicId, TopicImage,
};
use ottla_replica::Replica;
use ottla_replica::throttle::{Side, Throttle};
use ottla_storage::FileRange;
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{
    AbortedTransaction, FetchRequest, FetchResponse, FetchableTopicResponse, LeaderIdAndEpoch,
    NodeEndpoint, PartitionData,
};
use ottla_wire::reader::DecodeError;
use ottla_wire::records::{ExternalRange, Records};

use crate::authorize::{Operation, Resource, authorize, find_allowed_topic, has_authorizer};
use crate::context::{Body, Context};
use crate::fetch_session::{
    self, Admission, PartitionAnswer, PartitionAsk, PartitionKey, Session, SessionAsk, TopicKey,
};
use crate::partitions::{self, Missing, Named};
use crate::reply::{FileSlice, Reply};
use read::{PartitionRead, Reading};

/// From here on consumers can read from a replica that does not lead.
const NEARBY_SINCE: i16 = 11;
/// From here on topics have ids instead of names.
const TOPIC_IDS_SINCE: i16 = 13;

/// What the request asks, without its bytes.
#[derive(Clone, Debug)]
struct Fetch {
    max_wait: Duration,
    min_bytes: u64,
    max_bytes: u64,
    is_read_committed: bool,
    follower: Option<Follower>,
    /// Whether it asks as a follower and may not; `follower` is none then.
    is_refused: bool,
    /// Whether it is a consumer that may read from a replica that does not lead.
    reads_anywhere: bool,
    /// Where the consumer stands; empty if it does not say.
    rack: String,
    session: SessionAsk,
}

/// A broker that fetches as a replica.
#[derive(Clone, Copy, Debug)]
pub struct Follower {
    /// The follower's broker id.
    pub id: BrokerId,
    /// Its registration, if it says.
    pub epoch: Option<BrokerEpoch>,
}

/// One partition to be read.
#[derive(Clone, Debug)]
struct Target {
    key: PartitionKey,
    ask: PartitionAsk,
    /// The topic's id if it is known, for hints at its leader.
    topic: Option<TopicId>,
    /// Whether the metadata lets the follower that asks be in sync.
    is_eligible: bool,
    replica: Result<Arc<Replica>, ErrorCode>,
    /// The metadata have nothing that this client could wait for.
    is_unknown: bool,
    /// Another broker leads, and this consumer may read here all the same.
    is_followed: bool,
    /// The replica in the consumer's rack, if that does not lead.
    nearby: Option<BrokerId>,
    /// What holds the follower's copy back, if anything does.
    throttle: Option<Arc<Throttle>>,
}

/// A fetch that was let in, with its partitions in the order of service.
#[derive(Clone, Debug)]
struct Admitted {
    fetch: Fetch,
    /// The session that it goes on with, and the epoch under which it came.
    session: Option<(Arc<Mutex<Session>>, i32)>,
    wants_session: bool,
    targets: Vec<Target>,
    /// The metadata by which they were found.
    judged_by: ImageVersion,
}

pub(crate) fn start(cx: Context, body: Body) -> Reply {
    let fetch = match decode(&cx, &body) {
        Ok(fetch) => fetch,
        Err(error) => return cx.undecodable(error),
    };
    drop(body);
    cx.connection
        .learned
        .is_follower
        .set(fetch.follower.is_some());
    let mut sessions = cx
        .broker
        .sessions
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let admission = sessions.admit(clock::mono(), &fetch.session);
    drop(sessions);
    let (session, wants_session) = match admission {
        Ok(Admission::Sessionless) => (None, false),
        Ok(Admission::Full) => (None, true),
        Ok(Admission::Incremental { session, epoch }) => (Some((session, epoch)), false),
        Err(error) => return refuse(&cx, error.into()),
    };
    if fetch.follower.is_none() && cx.is_fetch_quota_overdrawn() {
        // As in Kafka: no records, and the time to wait. A new connection would otherwise escape it.
        let response = FetchResponse {
            session_id: session.map_or(0, |(session, _)| fetch_session::session_id(&session)),
            ..FetchResponse::default()
        };
        return cx.respond(|writer| response.encode(writer, cx.version));
    }
    let mut admitted = Admitted {
        fetch,
        session,
        wants_session,
        targets: Vec::new(),
        judged_by: ImageVersion::default(),
    };
    let image = cx.broker.metadata.load();
    let is_behind = admitted.find_targets(&cx, &image);
    if !is_behind || partitions::is_caught_up(&cx.broker, &image) {
        return serve(cx, admitted);
    }
    let version = image.version();
    Reply::waiting(async move {
        partitions::catch_up(&cx.broker, version).await;
        let image = cx.broker.metadata.image();
        admitted.find_targets(&cx, &image);
        serve(cx, admitted)
    })
}

/// Reads at once, or when the records have come from the disk.
fn serve(cx: Context, admitted: Admitted) -> Reply {
    read::note_progress(&admitted);
    if !cold::is_expected(&cx) {
        let reading = read::locate(&admitted);
        let is_from_disk = cold::distrust_if_from_disk(&reading);
        if !(is_from_disk && reading.ranges().any(FileRange::has_more)) {
            let reading = if reading.is_checked() && !is_from_disk {
                reading
            } else {
                read::read(&admitted)
            };
            return answer_or_park(cx, admitted, reading);
        }
        cold::expect_more(&cx);
    }
    Reply::waiting(async move {
        cold::load(&cx, admitted.clone()).await;
        let reading = read::read(&admitted);
        answer_or_park(cx, admitted, reading)
    })
}

/// Answers at once if there is enough, or waits for it.
fn answer_or_park(cx: Context, admitted: Admitted, reading: Reading) -> Reply {
    if reading.is_due(&admitted.fetch) {
        return answer(&cx, &admitted, reading);
    }
    match cx.broker.purgatory.park() {
        Some(place) => Reply::waiting(park::wait(cx, admitted, place)),
        None => answer(&cx, &admitted, reading),
    }
}

fn decode(cx: &Context, body: &Body) -> Result<Fetch, DecodeError> {
    let mut reader = body.reader();
    let request = FetchRequest::decode(&mut reader, cx.version)?;
    let replica_id = request.replica_id.max(request.replica_state.replica_id);
    let follower = BrokerId::from_wire(replica_id).map(|id| Follower {
        id,
        epoch: BrokerEpoch::from_wire(request.replica_state.replica_epoch),
    });
    let is_refused =
        follower.is_some() && !authorize(cx, Operation::ClusterAction, Resource::Cluster);
    let follower = follower.filter(|_| !is_refused);
    let max_bytes = u64::try_from(request.max_bytes).unwrap_or(0);
    let max_bytes = max_bytes.min(u64::from(cx.broker.config.broker.fetch_size_max));
    let quota = cx.fetch_quota().filter(|_| follower.is_none());
    let max_bytes = quota.map_or(max_bytes, |quota| quota.min(max_bytes));
    let mut session = SessionAsk {
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        uses_topic_ids: cx.version >= TOPIC_IDS_SINCE,
        is_follower: follower.is_some(),
        owner: has_authorizer(cx).then(|| cx.connection.principal.clone()),
        partitions: Vec::new(),
        forgotten: Vec::new(),
    };
    let image = cx.broker.metadata.load();
    let key = |name: &str, id: Uuid| topic_key(cx, &image, name, id);
    for asked in &request.topics {
        let topic = key(&asked.topic, asked.topic_id);
        for partition in &asked.partitions {
            let key = PartitionKey {
                topic: topic.clone(),
                partition: partition.partition,
            };
            session.partitions.push((
                key,
                PartitionAsk {
                    fetch_offset: partition.fetch_offset,
                    max_bytes: partition.partition_max_bytes,
                    current_leader_epoch: partition.current_leader_epoch,
                    last_fetched_epoch: partition.last_fetched_epoch,
                    log_start_offset: partition.log_start_offset,
                },
            ));
        }
    }
    for forgotten in &request.forgotten_topics_data {
        let topic = key(&forgotten.topic, forgotten.topic_id);
        let keys = forgotten.partitions.iter();
        let keys = keys.map(|p| PartitionKey {
            topic: topic.clone(),
            partition: *p,
        });
        session.forgotten.extend(keys);
    }
    Ok(Fetch {
        max_wait: Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0)),
        // More than may be returned can't be waited for.
        min_bytes: u64::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        is_read_committed: request.isolation_level == 1,
        follower,
        is_refused,
        reads_anywhere: cx.version >= NEARBY_SINCE && follower.is_none(),
        rack: request.rack_id.into_owned(),
        session,
    })
}

/// The topic as the request names it; a known name shares its text with the metadata.
fn topic_key(cx: &Context, image: &MetadataImage, name: &str, id: Uuid) -> TopicKey {
    if cx.version >= TOPIC_IDS_SINCE {
        return TopicKey::Id(TopicId::new(id));
    }
    let known = image
        .topics()
        .by_name(name)
        .map(|topic| topic.name().clone());
    TopicKey::Name(known.unwrap_or_else(|| Arc::from(name)))
}

impl Admitted {
    /// Whether its session, if it has one, lets it wait; `waker` is woken when it does not any more.
    fn may_wait(&self, waker: &Waker) -> bool {
        let session = self.session.as_ref();
        session.is_none_or(|(session, epoch)| fetch_session::lock(session).may_wait(*epoch, waker))
    }

    /// Finds the partitions' replicas; whether this broker is behind what the metadata says.
    fn find_targets(&mut self, cx: &Context, image: &MetadataImage) -> bool {
        self.judged_by = image.version();
        let mut is_behind = false;
        let (follower, is_refused) = (self.fetch.follower, self.fetch.is_refused);
        let (reads_anywhere, rack) = (self.fetch.reads_anywhere, self.fetch.rack.as_str());
        // Older releases send consumers back from a follower.
        let sends_nearby = cx.broker.config.broker.reads_nearby
            && !rack.is_empty()
            && image.feature_level() >= REASSIGNMENTS_SINCE;
        let mut find = |key: &PartitionKey, ask: &PartitionAsk| {
            let named = match &key.topic {
                TopicKey::Name(name) => Named::Name(name),
                TopicKey::Id(id) => Named::Id(Uuid::from_bytes(id.to_bytes())),
            };
            let topic = match follower {
                Some(_) => partitions::find_topic(image, named),
                None if is_refused => Err(Missing::Unknown(ErrorCode::TopicAuthorizationFailed)),
                None => find_allowed_topic(cx, image, Operation::Read, named),
            };
            let leader = topic
                .as_ref()
                .map_err(Clone::clone)
                .and_then(|topic| partitions::find_leader(&cx.broker, topic, key.partition));
            let here = topic.as_ref().ok().filter(|_| reads_anywhere);
            let followed = here
                .filter(|_| matches!(leader, Err(Missing::Elsewhere)))
                .and_then(|topic| partitions::find_follower(&cx.broker, topic, key.partition));
            let is_followed = followed.is_some();
            let leader = followed.map_or(leader, Ok);
            let nearby = here
                .filter(|_| !is_followed && sends_nearby)
                .and_then(|topic| partitions::find_nearby(cx, image, topic, key.partition, rack));
            is_behind |= matches!(leader, Err(Missing::NotApplied));
            let is_unknown =
                follower.is_none() && !is_refused && matches!(leader, Err(Missing::Unknown(_)));
            let standing = match (follower, &topic) {
                (Some(follower), Ok(topic)) => standing(image, topic, key.partition, follower, ask),
                _ => Ok(false),
            };
            let replica = match (leader, standing) {
                (Err(missing), _) => Err(missing.error_code()),
                (Ok(_), Err(code)) => Err(code),
                (Ok(replica), Ok(_)) => Ok(replica),
            };
            let topic = topic.ok().map(|topic| topic.id());
            let throttle = Some(&cx.broker.leader_throttle).filter(|throttle| {
                throttle.is_set() && is_throttled(cx, image, topic, key.partition, follower)
            });
            Target {
                throttle: throttle.cloned(),
                is_eligible: standing.unwrap_or(false),
                key: key.clone(),
                ask: *ask,
                topic,
                replica,
                is_unknown,
                is_followed,
                nearby,
            }
        };
        let targets = match &self.session {
            Some((session, _)) => {
                let session = fetch_session::lock(session);
                session
                    .partitions()
                    .map(|(key, ask)| find(key, ask))
                    .collect()
            }
            None => self
                .fetch
                .session
                .partitions
                .iter()
                .map(|(k, a)| find(k, a))
                .collect(),
        };
        self.targets = targets;
        is_behind
    }
}

fn is_throttled(
    cx: &Context,
    image: &MetadataImage,
    topic: Option<TopicId>,
    partition: i32,
    follower: Option<Follower>,
) -> bool {
    let partition = topic.zip(PartitionIndex::from_wire(partition));
    let is_it = |(partition, follower): (_, Follower)| {
        let side = (Side::Leader, cx.broker.id, follower.id);
        cx.broker.leader_throttle.covers(image, partition, side)
    };
    partition.zip(follower).is_some_and(is_it)
}

/// Whether a follower may be in sync, or why its fetch does not count as one.
///
/// # Errors
/// The code that its fetch of the partition is answered with.
pub fn standing(
    image: &MetadataImage,
    topic: &TopicImage,
    partition: i32,
    follower: Follower,
    ask: &PartitionAsk,
) -> Result<bool, ErrorCode> {
    let found = partitions::find_partition(topic, partition).ok();
    let directory = found.and_then(|(_, partition)| partition.directory_of(follower.id));
    let Some(directory) = directory else {
        // This broker may be behind: the follower tries again.
        return Err(if ask.current_leader_epoch >= 0 {
            ErrorCode::UnknownLeaderEpoch
        } else {
            ErrorCode::NotLeaderOrFollower
        });
    };
    let Some(registration) = image.brokers().find(follower.id) else {
        return Ok(false);
    };
    // An earlier process of that broker, whose log may be another one by now.
    let is_older = |epoch| epoch < registration.epoch;
    if follower.epoch.is_some_and(is_older) {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    // A follower that names no broker epoch may read, but is never in sync (KIP-903); nor is one whose data directory is offline.
    let is_that_process = follower.epoch == Some(registration.epoch);
    Ok(registration.is_active() && is_that_process && registration.is_online(directory))
}

fn refuse(cx: &Context, error_code: ErrorCode) -> Reply {
    let response = FetchResponse {
        error_code,
        ..FetchResponse::default()
    };
    cx.respond(|writer| response.encode(writer, cx.version))
}

/// Encodes what was read, and remembers in the session what the client now knows.
fn answer(cx: &Context, admitted: &Admitted, reading: Reading) -> Reply {
    let is_current = |(session, epoch): &(Arc<Mutex<Session>>, i32)| {
        fetch_session::lock(session).is_current(*epoch)
    };
    if admitted
        .session
        .as_ref()
        .is_some_and(|session| !is_current(session))
    {
        return refuse(cx, ErrorCode::InvalidFetchSessionEpoch);
    }
    let image = cx.broker.metadata.load();
    let mut files = Vec::new();
    let mut leaders = BTreeMap::new();
    let mut responses: Vec<FetchableTopicResponse<'_>> = Vec::new();
    let mut last_topic = None;
    let answers: Vec<_> = reading
        .partitions
        .iter()
        .map(PartitionRead::answer)
        .collect();
    let is_named = |target: &Target, answer: &PartitionAnswer| match &admitted.session {
        Some((session, _)) => fetch_session::lock(session).learn(&target.key, answer),
        None => true,
    };
    for (target, read) in admitted.targets.iter().zip(&reading.partitions) {
        count(target, read, admitted.fetch.follower.is_some());
    }
    for ((target, read), answer) in admitted
        .targets
        .iter()
        .zip(reading.partitions)
        .zip(answers.iter())
    {
        if !is_named(target, answer) {
            continue;
        }
        if last_topic != Some(&target.key.topic) {
            last_topic = Some(&target.key.topic);
            responses.push(topic_response(&target.key.topic));
        }
        let mut data = partition_data(target, read, &mut files, admitted.fetch.is_read_committed);
        if is_about_the_leader(data.error_code) {
            data.current_leader = current_leader(cx, &image, target, &mut leaders);
        }
        if let Some(topic) = responses.last_mut() {
            topic.partitions.push(data);
        }
    }
    let session_id = match &admitted.session {
        Some((session, _)) => fetch_session::session_id(session),
        None if admitted.wants_session => create_session(cx, admitted, &answers),
        None => 0,
    };
    let node_endpoints = leaders.into_values().collect();
    let response = FetchResponse {
        session_id,
        responses,
        node_endpoints,
        ..FetchResponse::default()
    };
    if admitted.fetch.follower.is_none() {
        cx.charge_fetch(files.iter().map(|slice| u64::from(slice.len)).sum());
    }
    cx.respond_with(files, |writer| response.encode(writer, cx.version))
}

/// Counts what leaves of a partition, for its throttle and for the metrics.
fn count(target: &Target, read: &PartitionRead, is_follower: bool) {
    let bytes = read.range.as_ref().map_or(0, FileRange::len);
    if let Some(throttle) = &target.throttle {
        throttle.passed(clock::mono(), bytes);
    }
    let Ok(replica) = &target.replica else { return };
    let traffic = replica.traffic();
    traffic.add(|flows| &flows.fetches, 1);
    traffic.add(
        |flows| &flows.failed_fetches,
        is_failure(read.error_code).into(),
    );
    if is_follower {
        traffic.add(|flows| &flows.replication_bytes_out, bytes);
    } else {
        traffic.consumed(bytes);
    }
}

fn create_session(cx: &Context, admitted: &Admitted, answers: &[PartitionAnswer]) -> i32 {
    let keys = admitted.targets.iter().map(|target| &target.key);
    let mut sessions = cx
        .broker
        .sessions
        .lock()
        .unwrap_or_else(PoisonError::into_inner);
    let answers = keys.zip(answers.iter().copied());
    sessions.create(
        clock::mono(),
        &admitted.fetch.session,
        answers,
        rand::random::<u32>,
    )
}

fn topic_response(topic: &TopicKey) -> FetchableTopicResponse<'_> {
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
    target: &Target,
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
        partition_index: target.key.partition,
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

/// Whether it is more than what clients meet in a healthy cluster.
fn is_failure(code: ErrorCode) -> bool {
    use ErrorCode::{OffsetNotAvailable, OffsetOutOfRange, UnknownLeaderEpoch};
    let is_usual = matches!(
        code,
        OffsetNotAvailable | OffsetOutOfRange | UnknownLeaderEpoch
    );
    code.is_error() && !is_usual && !is_about_the_leader(code)
}

fn is_about_the_leader(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower | ErrorCode::FencedLeaderEpoch
    )
}

fn current_leader(
    cx: &Context,
    image: &MetadataImage,
    target: &Target,
    leaders: &mut BTreeMap<i32, NodeEndpoint<'static>>,
) -> LeaderIdAndEpoch {
    let hint = target
        .topic
        .and_then(|topic| partitions::leader_hint(image, topic, target.key.partition));
    let Some((leader, leader_epoch)) = hint else {
        return LeaderIdAndEpoch::default();
    };
    let leader_id = leader.get();
    if let Some((host, port, rack)) = partitions::endpoint(cx, image, leader) {
        let rack = rack.map(Cow::Owned);
        let endpoint = NodeEndpoint {
            node_id: leader_id,
            host: Cow::Owned(host),
            port,
            rack,
        };
        leaders.insert(leader_id, endpoint);
    }
    LeaderIdAndEpoch {
        leader_id,
        leader_epoch,
    }
}
