//! Fetch: what a consumer or a follower may see of its partitions, now or when enough has come.
//!
//! - R7: a consumer gets what lies below the high watermark; with `read_committed`, below the last
//!   stable offset. One view answers for a partition, so the two and the log belong together.
//! - A follower gets all there is, and its fetch offset is its acknowledgement of what lies below (R4). A fetch of an
//!   earlier registration, or of a broker that holds no replica, counts for nothing (KIP-903).
//! - A follower may have several fetches in flight. Each acknowledges when it arrives, and reads when its turn comes (decision 0013).
//! - Rights are those of each request, not of its session. Who asks as a follower and may not is refused every partition,
//!   and has none of a follower's privileges in quotas and sessions.
//! - Records are named as ranges of files and never pass through this process's memory here. The log reads them only to verify
//!   those that it has not lately written or verified (S9).
//! - A fetch looks only at the partitions that are awake: see [`crate::fetch_session::Partitions`]. One that waits reads them anew
//!   when it is woken, because what it was told to expect is a hint.
//! - As in Kafka, a partition that nobody knows, or that the client may not read, does not keep it from waiting for the
//!   others; every other fault is told at once. A follower's fetch of an unknown partition does not wait either: the follower may
//!   have heard of a new topic before its leader, and producers wait for it.
//! - A consumer that names its rack is sent to a replica there and reads from it what is committed, if the broker's
//!   `replica.selector.class` says so (KIP-392).
//! - A request's partitions are served in their order until the bytes are spent; a session rotates
//!   them, so none starves.

mod answer;
mod park;
pub mod read;
mod steps;
mod targets;

use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_metadata::{BrokerEpoch, BrokerId, ImageVersion, MetadataImage, TopicId};
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::messages::fetch::{FetchRequest, FetchResponse};
use ottla_wire::reader::DecodeError;

use crate::authorize::{Operation, Resource, authorize, has_authorizer};
use crate::context::{Body, Context};
use crate::fetch_session::{
    Admission, Grant, PartitionAsk, PartitionKey, SessionAsk, SessionCache, TopicKey, Viewpoint,
    Visit,
};
use crate::partitions;
use crate::reply::Reply;
use answer::{answer, refuse};
use read::Reading;
use steps::Progress;
use targets::Target;

pub use targets::standing;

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
    viewpoint: Viewpoint,
    session: SessionAsk,
    /// When it arrived, if it has a grant. The follower measures its link with the time that the fetch was held.
    arrived_at: Option<Duration>,
}

/// A broker that fetches as a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follower {
    /// The follower's broker id.
    pub id: BrokerId,
    /// Its registration, if it says.
    pub epoch: Option<BrokerEpoch>,
}

/// How a fetch stands to sessions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Sessionless,
    WantsSession,
    Incremental,
}

/// A fetch that was let in.
#[derive(Clone, Debug)]
struct Admitted {
    fetch: Fetch,
    mode: Mode,
    visit: Visit,
    /// The partitions that are awake, in the order of service.
    targets: Vec<Target>,
    /// How many others there are.
    resting_count: usize,
    /// The metadata by which the targets were found.
    judged_by: ImageVersion,
    /// How many fetches of the session had begun by then.
    begun_count: u64,
    /// The way to tiered records, if the cluster has an object store.
    remote: Option<Arc<crate::remote::Remote>>,
}

pub(crate) fn start(cx: Context, body: Body) -> Reply {
    let mut fetch = match decode(&cx, &body) {
        Ok(fetch) => fetch,
        Err(error) => return cx.undecodable(error),
    };
    drop(body);
    let (learned, follower) = (&cx.connection.learned, fetch.viewpoint.follower);
    learned.is_follower.set(follower.is_some());

    let admission = if fetch.session.concerns_sessions() {
        sessions(&cx).admit(clock::mono(), &fetch.session)
    } else {
        Ok(Admission::Sessionless)
    };
    let (mode, visit) = match admission {
        Ok(Admission::Sessionless) => (Mode::Sessionless, None),
        Ok(Admission::Full) => (Mode::WantsSession, None),
        Ok(Admission::Incremental(visit)) => (Mode::Incremental, Some(visit)),
        Err(error) => return refuse(&cx, error.into()),
    };
    if let Some(follower) = follower {
        cx.broker.replicas.heard_from(follower.id);
    } else if cx.is_fetch_quota_overdrawn() {
        // As in Kafka: no records, and the time to wait. A new connection would otherwise escape it.
        let response = FetchResponse {
            session_id: visit.map_or(0, |_| fetch.session.session_id),
            ..FetchResponse::default()
        };
        return cx.respond(|writer| response.encode(writer, cx.version));
    }
    let room = &cx.broker.last_fetches;
    let visit = visit.unwrap_or_else(|| learned.last_fetch.visit(room, &fetch.session));
    // The visit has the partitions now, and a fetch may wait for long.
    (fetch.session.partitions, fetch.session.forgotten) = (Vec::new(), Vec::new());
    let mut admitted = Admitted {
        fetch,
        mode,
        visit,
        targets: Vec::new(),
        resting_count: 0,
        judged_by: ImageVersion::default(),
        begun_count: 0,
        remote: None,
    };
    let is_behind = admitted.begin(&cx);
    if !is_behind || *cx.broker.applied.borrow() >= admitted.judged_by {
        return serve(cx, admitted);
    }
    // An earlier fetch may be answered during the wait, and let the partitions rest that this one acknowledges.
    read::note_progress(&admitted);
    Reply::waiting(async move {
        partitions::catch_up(&cx.broker, admitted.judged_by).await;
        admitted.begin(&cx);
        serve(cx, admitted)
    })
}

fn sessions(cx: &Context) -> MutexGuard<'_, SessionCache> {
    let mut sessions = cx.broker.sessions.lock();
    sessions.fit(
        cx.broker
            .metadata
            .load()
            .topics()
            .load(cx.broker.id)
            .replicas,
    );
    sessions
}

/// Takes in a follower's acknowledgements, and reads when it is this fetch's turn.
fn serve(cx: Context, admitted: Admitted) -> Reply {
    read::note_progress(&admitted);
    if admitted.fetch.session.grant.is_none() || admitted.visit.has_turn() {
        take_turn(cx, admitted)
    } else {
        Reply::waiting(park::wait_in_line(cx, admitted))
    }
}

/// Reads at once, or when the records have come from the disk.
fn take_turn(cx: Context, mut admitted: Admitted) -> Reply {
    let mut reading = Reading::new(&admitted);
    let progress = steps::on_core(&cx, &admitted, &mut reading);
    if progress == Progress::Done {
        return answer_or_park(cx, admitted, reading);
    }
    Reply::waiting(async move {
        let reading = steps::finish(&cx, &mut admitted, reading, progress).await;
        answer_or_park(cx, admitted, reading)
    })
}

/// Answers at once if there is enough, or waits for it.
fn answer_or_park(cx: Context, admitted: Admitted, reading: Reading) -> Reply {
    if reading.is_due(&admitted.fetch) {
        return answer(&cx, &admitted, reading);
    }
    match cx.broker.purgatory.park() {
        Some(place) => Reply::waiting(park::wait(cx, admitted, reading, place)),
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
        uses_topic_ids: cx.version >= TOPIC_IDS_SINCE,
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
        // More than may be returned can't be waited for.
        min_bytes: u64::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
        max_bytes,
        viewpoint: Viewpoint {
            rules: image.brokers_and_acls_version(),
            follower,
            is_refused,
            is_read_committed: request.isolation_level == 1,
            reads_anywhere: cx.version >= NEARBY_SINCE && follower.is_none(),
            rack: request.rack_id.into_owned(),
            origin: Some((cx.connection.listener.clone(), cx.connection.peer.ip())),
        },
        session,
        arrived_at: grant.map(|_| clock::uptime()),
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
