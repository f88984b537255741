//! Finds the local replica for a topic and partition in a request, or the error that the client
//! should get.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use ottla_metadata::{
    BrokerId, BrokerImage, ImageVersion, MetadataImage, PartitionImage, PartitionIndex, TopicId,
    TopicImage,
};
use ottla_replica::request::Refusal;
use ottla_replica::view::{Followed, Led, View};
use ottla_replica::{OPEN_PAUSE, Replica};
use ottla_storage::LeaderEpoch;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use uuid::Uuid;

use super::context::Context;
use crate::threads::purgatory::WakeCell;
use crate::{Broker, ToErrorCode as _};

/// How long a request waits for a metadata change to reach this broker's replicas. Clients can
/// learn of a change before the replicas do.
const METADATA_APPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a request waits for a log to be opened.
const LOG_OPEN_TIMEOUT: Duration = Duration::from_secs(20);

/// A topic's name or id, as given in a request.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TopicNameOrId<'a> {
    Name(&'a str),
    Id(Uuid),
}

/// Why this broker cannot serve a partition.
#[derive(Clone, Debug)]
pub(crate) enum PartitionLookupError {
    /// The topic or partition does not exist, or the client is not authorized for it.
    Unknown(ErrorCode),
    /// This broker is not the leader.
    Elsewhere,
    /// The metadata name this broker as the leader, but its replica has not applied that change
    /// yet.
    NotApplied,
}

impl PartitionLookupError {
    pub(crate) fn error_code(&self) -> ErrorCode {
        match self {
            Self::Unknown(code) => *code,
            Self::Elsewhere | Self::NotApplied => ErrorCode::NotLeaderOrFollower,
        }
    }
}

/// The topic that a request names.
pub(crate) fn find_topic<'i>(
    image: &'i MetadataImage,
    named: TopicNameOrId<'_>,
) -> Result<&'i Arc<TopicImage>, PartitionLookupError> {
    let (topic, unknown) = match named {
        TopicNameOrId::Name(name) => (
            image.topics().by_name(name),
            ErrorCode::UnknownTopicOrPartition,
        ),
        TopicNameOrId::Id(id) => (
            image.topics().by_id(TopicId::new(id)),
            ErrorCode::UnknownTopicId,
        ),
    };
    topic.ok_or(PartitionLookupError::Unknown(unknown))
}

/// The metadata of a partition.
pub(crate) fn find_partition(
    topic: &TopicImage,
    partition: i32,
) -> Result<(PartitionIndex, &Arc<PartitionImage>), PartitionLookupError> {
    let index = PartitionIndex::from_wire(partition);
    let found = index.and_then(|index| topic.partition(index).map(|found| (index, found)));
    found.ok_or(PartitionLookupError::Unknown(
        ErrorCode::UnknownTopicOrPartition,
    ))
}

/// Returns the local replica of a partition that this broker leads. Fails with `NotApplied` if the
/// replica does not know yet that it leads.
pub(crate) fn find_local_leader(
    broker: &Broker,
    topic: &TopicImage,
    partition: i32,
) -> Result<Arc<Replica>, PartitionLookupError> {
    let (index, image) = find_partition(topic, partition)?;
    if image.leader != Some(broker.id) {
        return Err(PartitionLookupError::Elsewhere);
    }
    let replica = broker
        .replicas
        .find(topic.id(), index)
        .ok_or(PartitionLookupError::NotApplied)?;
    if matches!(
        **replica.view(),
        View::Refused(Refusal::NotLeader) | View::Followed(_)
    ) {
        return Err(PartitionLookupError::NotApplied);
    }
    Ok(replica)
}

/// This broker's replica of a partition that another broker leads.
pub(crate) fn find_local_follower(
    broker: &Broker,
    topic: &TopicImage,
    partition: i32,
) -> Option<Arc<Replica>> {
    let (index, image) = find_partition(topic, partition).ok()?;
    let follows = image.leader.is_some_and(|leader| leader != broker.id);
    let replica = broker.replicas.find(topic.id(), index);
    replica.filter(|_| follows && image.replicas.contains(&broker.id))
}

/// How far a follower has kept up with its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FollowerState {
    /// It has every committed record.
    InSync,
    /// It may lack committed records, but receives them.
    Copying,
    /// It has left the ISR, and receives no records.
    Stalled,
    /// It receives neither records nor metadata, and was in the ISR when it last did.
    CutOff,
}

/// Like [`find_local_follower`], for a consumer. Without `is_metadata_current`, the follower may
/// have left the ISR without knowing it.
///
/// A follower that is out of sync is readable only once the leader has confirmed its log. Until
/// then, it may hold records that an unclean election has discarded.
pub(crate) fn find_readable_follower(
    broker: &Broker,
    topic: &TopicImage,
    partition: i32,
    is_metadata_current: bool,
) -> Option<(Arc<Replica>, FollowerState)> {
    let (_, image) = find_partition(topic, partition).ok()?;
    let replica = find_local_follower(broker, topic, partition)?;
    let is_in_isr = image.isr.contains(&broker.id);
    let state = if is_in_isr && is_metadata_current {
        FollowerState::InSync
    } else if !replica.is_aligned_in(image.leader_epoch) {
        return None;
    } else if replica.is_copying(clock::mono()) {
        FollowerState::Copying
    } else if is_in_isr {
        FollowerState::CutOff
    } else {
        FollowerState::Stalled
    };
    Some((replica, state))
}

/// Selects an in-sync follower in the consumer's `rack` as the preferred read replica (KIP-392).
/// Selects none if the partition has no leader, or if the leader itself is in that rack and the
/// consumer can reach it.
pub(crate) fn find_replica_in_rack(
    cx: &Context,
    image: &MetadataImage,
    topic: &TopicImage,
    partition: i32,
    rack: &str,
) -> Option<BrokerId> {
    let (_, partition) = find_partition(topic, partition).ok()?;
    let is_nearby = |id: &BrokerId| {
        let broker = image.brokers().find(*id);
        let is_reachable = |broker: &BrokerImage| {
            is_advertised_to_clients(broker) && broker.endpoint(&cx.connection.listener).is_some()
        };
        broker.is_some_and(|broker| is_reachable(broker) && broker.rack.as_deref() == Some(rack))
    };
    if partition.leader.as_ref().is_none_or(is_nearby) {
        return None;
    }
    partition.isr.iter().copied().find(is_nearby)
}

/// Returns a view of a partition that this broker leads, after waiting for its log to open.
///
/// `current_epoch` is the leader epoch that the client sent, or -1 for none.
pub(crate) async fn find_leader_view(
    cx: &Context,
    named: TopicNameOrId<'_>,
    partition: i32,
    current_epoch: i32,
) -> Result<Led, ErrorCode> {
    Ok(
        find_leader_replica_and_view(cx, named, partition, current_epoch)
            .await?
            .1,
    )
}

/// Like [`find_leader_view`], but returns the leader's `Replica` as well as its view.
pub(crate) async fn find_leader_replica_and_view(
    cx: &Context,
    named: TopicNameOrId<'_>,
    partition: i32,
    current_epoch: i32,
) -> Result<(Arc<Replica>, Led), ErrorCode> {
    let replica = await_local_leader(&cx.broker, named, partition).await;
    let image = cx.broker.metadata.image();
    let known = find_topic(&image, named).and_then(|topic| find_partition(topic, partition));
    let (_, known) = known.map_err(|missing| missing.error_code())?;
    // As in Kafka, a replica checks the client's leader epoch before it answers
    // NOT_LEADER_OR_FOLLOWER.
    if replica.is_err() && known.has_replica(cx.broker.id) {
        check_leader_epoch(known.leader_epoch, current_epoch)?;
    }
    let replica = replica?;
    let led = await_leader_view(cx, &replica, known.leader_epoch).await?;
    check_leader_epoch(led.state.leader_epoch, current_epoch)?;
    Ok((replica, led))
}

/// Returns the replica and a view of a partition that this broker follows, after waiting for the
/// log to open. Returns `None` if this broker is not a follower of the partition, or if the
/// partition has no leader.
pub(crate) async fn find_follower_replica_and_view(
    cx: &Context,
    named: TopicNameOrId<'_>,
    partition: i32,
    current_epoch: i32,
) -> Result<Option<(Arc<Replica>, Followed)>, ErrorCode> {
    let image = cx.broker.metadata.image();
    let topic = find_topic(&image, named).map_err(|missing| missing.error_code())?;
    let Some(replica) = find_local_follower(&cx.broker, topic, partition) else {
        return Ok(None);
    };
    let pick = |view: &View| match view {
        View::Followed(followed) => Some(Ok(followed.clone())),
        View::Refused(refusal) => Some(Err(refusal.code())),
        View::Led(_) => Some(Err(ErrorCode::NotLeaderOrFollower)),
        View::Closed => None,
    };
    let followed = await_replica_state(cx, &replica, pick).await?;
    check_leader_epoch(followed.leader_epoch, current_epoch)?;
    Ok(Some((replica, followed)))
}

/// Like `find_local_leader`, but waits briefly if the replica has not applied its leadership yet.
pub(crate) async fn await_local_leader(
    broker: &Broker,
    named: TopicNameOrId<'_>,
    partition: i32,
) -> Result<Arc<Replica>, ErrorCode> {
    let find = |image: &MetadataImage| {
        find_topic(image, named).and_then(|topic| find_local_leader(broker, topic, partition))
    };
    let image = broker.metadata.image();
    let mut found = find(&image);
    if matches!(found, Err(PartitionLookupError::NotApplied)) {
        await_metadata_applied(broker, image.version()).await;
        found = find(&image);
    }
    found.map_err(|missing| missing.error_code())
}

/// Refuses a client whose leader epoch differs from the one that this broker knows. An epoch of -1
/// is not checked.
pub(crate) fn check_leader_epoch(known: LeaderEpoch, claimed: i32) -> Result<(), ErrorCode> {
    match LeaderEpoch::from_wire(claimed) {
        Some(claimed) if claimed < known => Err(ErrorCode::FencedLeaderEpoch),
        Some(claimed) if claimed > known => Err(ErrorCode::UnknownLeaderEpoch),
        _ => Ok(()),
    }
}

/// Waits until the replica's log is open and the replica leads in `leader_epoch` or later. Returns
/// a view of the replica's state.
///
/// A view from an earlier epoch must not be used. Another broker may have led in between, and
/// reported higher offsets to clients.
pub(crate) async fn await_leader_view(
    cx: &Context,
    replica: &Arc<Replica>,
    leader_epoch: LeaderEpoch,
) -> Result<Led, ErrorCode> {
    let pick = |view: &View| match view {
        View::Led(led) if led.state.leader_epoch < leader_epoch => None,
        View::Led(led) => Some(Ok(led.clone())),
        View::Refused(refusal) => Some(Err(refusal.code())),
        View::Followed(_) => Some(Err(ErrorCode::NotLeaderOrFollower)),
        View::Closed => None,
    };
    await_replica_state(cx, replica, pick).await
}

/// Waits until `pick` returns `Some` for the replica's published state, and meanwhile asks the
/// replica to open its log. Fails with `OFFSET_NOT_AVAILABLE` after `LOG_OPEN_TIMEOUT`.
async fn await_replica_state<T>(
    cx: &Context,
    replica: &Arc<Replica>,
    pick: impl Fn(&View) -> Option<Result<T, ErrorCode>>,
) -> Result<T, ErrorCode> {
    let now = || pick(&replica.view());
    if let Some(known) = now() {
        return known;
    }
    let opened = Arc::new(WakeCell::default());
    let _watching = replica.watch(opened.clone());
    let deadline = clock::mono().saturating_add(LOG_OPEN_TIMEOUT);
    let mut timer = None;
    std::future::poll_fn(|task| {
        opened.register_waker(task.waker());
        replica.ask_open();
        if let Some(known) = now() {
            return Poll::Ready(known);
        }
        let now = clock::mono();
        if now >= deadline {
            return Poll::Ready(Err(ErrorCode::OffsetNotAvailable));
        }
        // A failed attempt to open the log does not wake this task, so set a timer and try again.
        let next = now.saturating_add(OPEN_PAUSE).min(deadline);
        timer = Some(cx.core.timer(next, task.waker().clone()));
        Poll::Pending
    })
    .await
}

/// Waits until the metadata of `version` have been applied to this broker's replicas. Returns
/// `false` on timeout.
pub(crate) async fn await_metadata_applied(broker: &Broker, version: ImageVersion) -> bool {
    let mut applied = broker.applied.subscribe();
    let reached = applied.wait_for(|applied| *applied >= version);
    matches!(
        tokio::time::timeout(METADATA_APPLY_TIMEOUT, reached).await,
        Ok(Ok(_))
    )
}

/// Whether `image` has been applied to this broker's replicas.
pub(crate) fn is_metadata_applied(broker: &Broker, image: &MetadataImage) -> bool {
    *broker.applied.borrow() >= image.version()
}

/// The leader and leader epoch of a partition. `None` if there is no leader.
pub(crate) fn leader_of(
    image: &MetadataImage,
    topic: TopicId,
    partition: i32,
) -> Option<(BrokerId, i32)> {
    let index = PartitionIndex::from_wire(partition)?;
    let partition = image.topics().by_id(topic)?.partition(index)?;
    Some((partition.leader?, partition.leader_epoch.get()))
}

/// The leader and leader epoch to name to a client whose request this broker refuses (KIP-951).
///
/// The hint never names this broker. Its metadata may be outdated, and franz-go follows such a hint
/// without a pause and without asking another broker.
pub(crate) fn leader_hint(
    cx: &Context,
    image: &MetadataImage,
    topic: TopicId,
    partition: i32,
) -> Option<(BrokerId, i32)> {
    leader_of(image, topic, partition).filter(|(leader, _)| *leader != cx.broker.id)
}

/// The leaders that one response names, with their endpoints.
#[derive(Default)]
pub(crate) struct LeaderHints(BTreeMap<i32, (String, i32, Option<String>)>);

impl LeaderHints {
    /// Returns the id and the epoch of the partition's [`leader_hint`], or -1 for both.
    pub(crate) fn add(
        &mut self,
        cx: &Context,
        image: &MetadataImage,
        topic: TopicId,
        partition: i32,
    ) -> (i32, i32) {
        let Some((leader, leader_epoch)) = leader_hint(cx, image, topic, partition) else {
            return (-1, -1);
        };
        if let Some(endpoint) = advertised_endpoint(cx, image, leader) {
            self.0.insert(leader.get(), endpoint);
        }
        (leader.get(), leader_epoch)
    }

    /// Each API has its own type of endpoint, which `build` makes from the id, host, port and rack.
    pub(crate) fn into_endpoints<E>(
        self,
        build: fn(i32, Cow<'static, str>, i32, Option<Cow<'static, str>>) -> E,
    ) -> Vec<E> {
        let endpoints = self.0.into_iter();
        endpoints
            .map(|(id, (host, port, rack))| build(id, host.into(), port, rack.map(Into::into)))
            .collect()
    }
}

/// Whether a broker is advertised to clients. A fenced broker is not, because its registered
/// address may be unreachable.
pub(crate) fn is_advertised_to_clients(broker: &BrokerImage) -> bool {
    !broker.is_fenced
}

/// The host, port and rack of an unfenced broker, on the listener that the client uses.
pub(crate) fn advertised_endpoint(
    cx: &Context,
    image: &MetadataImage,
    broker: BrokerId,
) -> Option<(String, i32, Option<String>)> {
    let broker = image
        .brokers()
        .find(broker)
        .filter(|b| is_advertised_to_clients(b))?;
    let endpoint = broker.endpoint(&cx.connection.listener)?;
    Some((
        endpoint.host.clone(),
        i32::from(endpoint.port),
        broker.rack.clone(),
    ))
}
