//! `Fetch`: returns records to consumers and followers, and waits if too few are available.
//!
//! A fetch's session id and epoch are checked first. Then the submodules take over: `targets` finds
//! the replica of each partition, `steps` and `read` read the logs, `park` waits for more records
//! if necessary, and `answer` builds the response.
//!
//! # Reading
//!
//! - A fetch skips *resting* partitions, which the client has read to the end and which have not
//!   changed. It reads the others, which are *awake*: see [`crate::fetch_session::Partitions`].
//! - Partitions are read in order until the byte limit is reached. A session rotates that order, so
//!   that no partition starves.
//! - The response refers to records as file ranges instead of holding copies. The log verifies the
//!   records unless it has recently written or verified them (invariant S9).
//! - Permissions are checked for each request, not once per session.
//!
//! # Consumers
//!
//! - Invariant R7: a consumer gets only records below the high watermark or, with `read_committed`,
//!   below the last stable offset. These two offsets are taken from the same view of the partition
//!   as the records, so they are consistent.
//! - Stock consumers get no batches without records, and no error from a hole (`read::stock`). For
//!   a log that is still closed, they get `NotLeaderOrFollower`.
//! - If `replica.selector.class` enables it, a consumer that names its rack may be redirected to a
//!   replica in that rack, where it reads committed records (KIP-392).
//! - A follower that is out of sync serves the committed records that it has, and sends the consumer
//!   to the leader for any others (`read::out_of_sync`).
//!
//! # Followers
//!
//! - A follower reads up to the log end, and its fetch offset acknowledges all records below that
//!   offset (invariant R4). A fetch acknowledges nothing if its broker epoch is stale (KIP-903), or
//!   if the sender holds no replica of the partition.
//! - A follower may have several fetches in flight. Their acknowledgements are processed on
//!   arrival, but each fetch reads only after the earlier fetches are answered (decision 0013).
//! - A client that claims to be a follower without permission gets an error for every partition.
//!   Quotas and sessions treat it as a consumer.
//!
//! # Waiting
//!
//! - When a waiting fetch is woken, it is not told which partition has new records, so it reads all
//!   awake partitions again.
//! - An error on a partition normally ends the wait. However, a fetch keeps waiting if a log is
//!   still opening. As in Kafka, a consumer's fetch also keeps waiting if some, but not all, of its
//!   partitions are unknown or unauthorized.
//! - A follower's fetch with an unknown partition returns at once. The follower may have learned of
//!   a new topic before the leader, and the topic's producers are waiting for that follower.

mod answer;
mod park;
pub mod read;
mod steps;
mod targets;
mod throttled;

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, MetadataImage, TopicId};
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::messages::fetch::{FetchRequest, FetchResponse};
use ottla_wire::reader::DecodeError;

use crate::fetch_session::{
    Admission, Grant, PartitionAsk, PartitionKey, SessionAsk, SessionCache, TopicKey, Viewpoint,
    Visit,
};
use crate::reply::Reply;
use crate::request::authorize::{Operation, Resource, authorize, has_authorizer};
use crate::request::context::{Body, Context};
use crate::request::partitions;
use answer::{answer, refuse};
use read::FetchResults;
use steps::ReadStepOutcome;
use targets::PartitionToRead;

pub use targets::standing;

/// The first version in which consumers can fetch from a follower.
const FIRST_VERSION_WITH_FETCH_FROM_FOLLOWER: i16 = 11;
/// The first version that identifies topics by id instead of by name.
const FIRST_VERSION_WITH_TOPIC_IDS: i16 = 13;

/// A decoded fetch request that does not borrow from the request's buffer.
#[derive(Clone, Debug)]
struct Fetch {
    max_wait: Duration,
    min_bytes: u64,
    max_bytes: u64,
    viewpoint: Viewpoint,
    /// Whether the client is neither a follower nor ottla's own, as a mirror is.
    is_stock_consumer: bool,
    session: SessionAsk,
    /// When the request arrived. Set only for a follower that keeps several fetches in flight. The
    /// response reports how long the leader held the fetch, so that the follower can subtract that
    /// time when it measures the network's latency.
    arrived_at: Option<Duration>,
}

/// A broker that fetches as a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The follower's broker id.
    pub id: BrokerId,
    /// The follower's broker epoch, if the request includes it.
    pub epoch: Option<BrokerEpoch>,
}

/// Whether a fetch uses no session, asks for a new session, or continues an existing session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum SessionMode {
    Sessionless,
    WantsSession,
    Incremental,
}

/// The state of a fetch whose session id and session epoch have been accepted.
#[derive(Clone, Debug)]
struct AdmittedFetch {
    fetch: Fetch,
    mode: SessionMode,
    visit: Visit,
    /// The partitions that may have something new for the client, in the order in which they are
    /// read.
    targets: Vec<PartitionToRead>,
    /// The number of partitions that this fetch skips, usually because they are unchanged and the
    /// client has read them to the end.
    resting_count: usize,
    /// The version of the metadata from which `targets` was computed.
    metadata_version: ImageVersion,
    /// How many of the session's fetches had started when `targets` was computed. If another has
    /// started since, `targets` is out of date.
    started_fetch_count: u64,
    /// Gives access to tiered records, if the cluster has an object store.
    remote: Option<Arc<crate::remote::Remote>>,
}

pub(crate) fn start_fetch(cx: Context, body: Body) -> Reply {
    let mut fetch = match decode_fetch(&cx, &body) {
        Ok(fetch) => fetch,
        Err(error) => return cx.close_as_undecodable(error),
    };
    drop(body);
    let learned = &cx.connection.learned;
    let follower = fetch.viewpoint.follower;
    learned.is_follower.set(follower.is_some());

    let admission = if fetch.session.needs_session_cache() {
        lock_session_cache(&cx).admit(clock::mono(), &fetch.session)
    } else {
        Ok(Admission::Sessionless)
    };
    let (mode, visit) = match admission {
        Ok(Admission::Sessionless) => (SessionMode::Sessionless, None),
        Ok(Admission::Full) => (SessionMode::WantsSession, None),
        Ok(Admission::Incremental(visit)) => (SessionMode::Incremental, Some(visit)),
        Err(error) => return refuse(&cx, error.into()),
    };
    if let Some(follower) = follower {
        cx.broker.replicas.heard_from(follower.id);
    } else if cx.throttle_if_over_fetch_quota() {
        // As in Kafka, return the throttle time and no records. If the response had records, a
        // client could evade its quota by reconnecting instead of waiting for the throttle to end.
        let response = FetchResponse {
            session_id: visit.map_or(0, |_| fetch.session.session_id),
            ..FetchResponse::default()
        };
        return cx.respond(|writer| response.encode(writer, cx.version));
    }
    let room = &cx.broker.last_fetches;
    let visit = visit.unwrap_or_else(|| learned.last_fetch.start_full_fetch(room, &fetch.session));
    // The requested partitions have been copied into the session state (`visit`). Free the
    // request's lists, because the fetch may wait for a long time.
    (fetch.session.partitions, fetch.session.forgotten) = (Vec::new(), Vec::new());
    let mut admitted = AdmittedFetch {
        fetch,
        mode,
        visit,
        targets: Vec::new(),
        resting_count: 0,
        metadata_version: ImageVersion::default(),
        started_fetch_count: 0,
        remote: None,
    };
    let is_behind = admitted.begin_fetch(&cx);
    if !is_behind || *cx.broker.applied.borrow() >= admitted.metadata_version {
        return serve_in_order(cx, admitted);
    }
    // Record a follower's fetch offsets before waiting for this broker to apply the metadata.
    // Otherwise they could be lost: during the wait, the response to an earlier fetch may mark the
    // partitions as fully read, and this fetch would then skip them.
    read::report_follower_progress(&admitted);
    Reply::waiting(async move {
        partitions::await_metadata_applied(&cx.broker, admitted.metadata_version).await;
        admitted.begin_fetch(&cx);
        serve_in_order(cx, admitted)
    })
}

/// Locks the session cache, and updates its memory limits.
fn lock_session_cache(cx: &Context) -> MutexGuard<'_, SessionCache> {
    let mut sessions = cx.broker.sessions.lock();
    sessions.scale_memory_limits(
        cx.broker
            .metadata
            .load()
            .topics()
            .load(cx.broker.id)
            .replicas,
    );
    sessions
}

/// Records a follower's fetch offsets as its acknowledgements. Then serves the fetch, once the
/// session's earlier fetches are answered and the follower's limit on bytes in flight allows a
/// response.
fn serve_in_order(cx: Context, admitted: AdmittedFetch) -> Reply {
    read::report_follower_progress(&admitted);
    if admitted.fetch.session.grant.is_none() || admitted.visit.may_read_now() {
        serve_now(cx, admitted)
    } else {
        Reply::waiting(park::serve_after_earlier_fetches(cx, admitted))
    }
}

/// Reads the partitions, and then either responds or waits for more records. The read continues
/// asynchronously if it needs the disk or is too large to do without yielding.
fn serve_now(cx: Context, mut admitted: AdmittedFetch) -> Reply {
    let mut results = FetchResults::new(&admitted);
    let progress = steps::read_on_connection_thread(&cx, &admitted, &mut results);
    if progress == ReadStepOutcome::Done {
        return answer_or_park(cx, admitted, results);
    }
    Reply::waiting(async move {
        let results = steps::read_remaining(&cx, &mut admitted, results, progress).await;
        answer_or_park(cx, admitted, results)
    })
}

/// Makes the fetch wait in the purgatory for more records. Responds at once instead if the
/// purgatory is full, or if the fetch need not wait, for example because it already has
/// `min_bytes`.
fn answer_or_park(cx: Context, admitted: AdmittedFetch, results: FetchResults) -> Reply {
    if results.should_respond_now(&admitted.fetch) {
        return answer(&cx, &admitted, results);
    }
    match cx.broker.purgatory.try_reserve_slot() {
        Some(place) => Reply::waiting(park::answer_when_ready(cx, admitted, results, place)),
        None => answer(&cx, &admitted, results),
    }
}

fn decode_fetch(cx: &Context, body: &Body) -> Result<Fetch, DecodeError> {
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
    let quota = cx.fetch_bytes_limit().filter(|_| follower.is_none());
    let max_bytes = quota.map_or(max_bytes, |quota| quota.min(max_bytes));
    let number = |raw| u32::try_from(raw).unwrap_or(0);
    let grant = Grant {
        fetch_count: number(request.grant.fetch_count),
        bytes: number(request.grant.bytes),
        in_flight: number(request.grant.in_flight),
    };
    let grant = (follower.is_some() && grant.fetch_count > 0).then_some(grant);
    let mut session = SessionAsk {
        grant,
        session_id: request.session_id,
        session_epoch: request.session_epoch,
        uses_topic_ids: cx.version >= FIRST_VERSION_WITH_TOPIC_IDS,
        is_follower: follower.is_some(),
        owner: has_authorizer(cx).then(|| cx.connection.principal.clone()),
        partitions: Vec::with_capacity(request.topics.iter().map(|it| it.partitions.len()).sum()),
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
                    stream_id: grant.map_or(0, |_| partition.stream_id),
                    sent: None,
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
        // Do not wait for more bytes than the response may contain.
        min_bytes: u64::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        viewpoint: Viewpoint {
            rules: image.brokers_and_acls_version(),
            follower,
            is_refused,
            is_read_committed: request.isolation_level == 1,
            reads_anywhere: cx.version >= FIRST_VERSION_WITH_FETCH_FROM_FOLLOWER
                && follower.is_none(),
            // `select_partitions_to_read` sets this.
            is_metadata_current: false,
            rack: request.rack_id.into_owned(),
            origin: Some((cx.connection.listener.clone(), cx.connection.peer.ip())),
            groups: cx.connection.groups(),
        },
        is_stock_consumer: follower.is_none() && !cx.is_from_own_client(),
        session,
        arrived_at: grant.map(|_| clock::uptime()),
    })
}

/// Returns the topic's id or name, depending on the request's version. For a known topic, reuses
/// the metadata's copy of the name to avoid an allocation.
fn topic_key(cx: &Context, image: &MetadataImage, name: &str, id: Uuid) -> TopicKey {
    if cx.version >= FIRST_VERSION_WITH_TOPIC_IDS {
        return TopicKey::Id(TopicId::new(id));
    }
    let known = image
        .topics()
        .by_name(name)
        .map(|topic| topic.name().clone());
    TopicKey::Name(known.unwrap_or_else(|| Arc::from(name)))
}
