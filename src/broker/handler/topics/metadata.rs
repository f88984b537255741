//! `Metadata`: describes brokers, topics and leaders. Brokers are listed with their addresses on
//! the listener that received the request.
//!
//! If the client and the cluster allow it, the handler first creates missing topics, so that the
//! response already includes them.
//!
//! Many clients ask for all topics, so that response is cached in encoded form until the metadata
//! change.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use ottla_controller::decide::check_name;
use ottla_metadata::{
    BrokerId, BrokerImage, ImageVersion, MetadataImage, PartitionImage, PartitionIndex, TopicId,
    TopicImage, is_internal,
};
use ottla_platform::sync::Mutex;
use ottla_security::groups::Groups;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::metadata::{
    MetadataRequest, MetadataRequestTopic, MetadataResponse, MetadataResponseBroker,
    MetadataResponsePartition, MetadataResponseTopic,
};
use ottla_wire::writer::{EncodeError, Writer};
use tokio::sync::OnceCell;

use crate::handler::topics::create_topics::{
    may_create_topic, request_auto_creation, topic_with_defaults,
};
use crate::handler::topics::topic_view::{is_broker_alive, offline_replicas, wire_broker_ids};
use crate::registry;
use crate::reply::{CloseReason, Reply};
use crate::request::authorize::{
    Operation, Resource, TOPIC_OPERATIONS, allowed_operations, cluster_operations,
    find_allowed_topic, has_authorizer, permits,
};
use crate::request::context::{Body, Context};
use crate::request::partitions::{TopicNameOrId, is_advertised_to_clients};

/// The first version in which an empty list selects no topics. Version 0 has no null list, and uses
/// the empty list for all topics.
const FIRST_VERSION_WHERE_EMPTY_MEANS_NO_TOPICS: i16 = 1;
/// The first version whose response starts with a throttle time. That field differs between
/// clients, so it cannot come from the cache.
const FIRST_VERSION_WITH_THROTTLE_TIME: i16 = 3;
/// The first version that distinguishes a missing listener from a missing leader.
const FIRST_VERSION_WITH_LISTENER_NOT_FOUND: i16 = 6;
/// The first version whose requests have a field for topic ids. In versions 10 and 11 the field
/// exists, but using it is an error.
const FIRST_VERSION_WITH_TOPIC_ID_FIELD: i16 = 10;
const FIRST_VERSION_WITH_LOOKUP_BY_TOPIC_ID: i16 = 12;

/// If the cluster has more topics than this, the response for all topics is built on another
/// thread, so that it delays no connections.
const TOPIC_COUNT_OFFLOAD_THRESHOLD: usize = 200;
/// A response with more partitions than this is built on another thread. On the connection's
/// thread, it would delay other connections.
const PARTITION_COUNT_OFFLOAD_THRESHOLD: usize = 2000;
/// The maximum number of cached responses. Clients need different responses if, for example, they
/// use different API versions.
const CACHED_RESPONSES_MAX: usize = 16;

/// A cache of the encoded responses to requests for all topics.
#[derive(Debug, Default)]
pub(crate) struct AllTopicsCache(Mutex<VecDeque<(ResponseCacheKey, CachedResponse)>>);

/// The inputs on which a cached response depends.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ResponseCacheKey {
    image: ImageVersion,
    controller: BrokerId,
    version: i16,
    listener: Arc<str>,
    /// The client's principal, address and groups, if there is an authorizer. ACLs can match on each.
    caller: Option<(Arc<str>, IpAddr, Groups)>,
    /// Whether the response includes the authorized operations for topics and for the cluster,
    /// respectively.
    with_operations: (bool, bool),
}

/// A cache slot for an encoded response body. The first request that needs the body fills the slot.
pub(crate) type CachedResponse = Arc<OnceCell<Result<Bytes, EncodeError>>>;

impl AllTopicsCache {
    fn find_or_insert(&self, key: ResponseCacheKey) -> CachedResponse {
        let mut kept = self.0.lock();
        if let Some((_, made)) = kept.iter().find(|(known, _)| *known == key) {
            return made.clone();
        }
        kept.retain(|(known, _)| known.image >= key.image);
        kept.truncate(CACHED_RESPONSES_MAX - 1);
        let made = CachedResponse::default();
        kept.push_front((key, made.clone()));
        made
    }
}

/// If the request asks for all topics, returns the cache slot for its response. The slot is empty
/// if that response has not been built yet. Returns `None` for any other request.
pub(crate) fn all_topics_cache_slot(cx: &Context, body: &Body) -> Option<CachedResponse> {
    let request = MetadataRequest::decode(&mut body.reader(), cx.version).ok()?;
    let with_operations = (
        request.include_topic_authorized_operations,
        request.include_cluster_authorized_operations,
    );
    if !matches!(
        select_topics(cx.version, request.topics),
        TopicSelection::All
    ) {
        return None;
    }
    let image = cx.broker.metadata.load();
    Some(cx.broker.all_topics.find_or_insert(ResponseCacheKey {
        image: image.version(),
        controller: cx.broker.controller_id(&image),
        version: cx.version,
        listener: cx.connection.listener.clone(),
        caller: has_authorizer(cx).then(|| {
            let connection = &cx.connection;
            (
                connection.principal.clone(),
                connection.peer.ip(),
                connection.groups(),
            )
        }),
        with_operations,
    }))
}

/// Whether the response is large and not cached yet. Such a response must not be built on the
/// connection's thread.
pub(crate) fn is_expensive_to_answer(cx: &Context, body: &Body) -> bool {
    let image = cx.broker.metadata.load();
    let topics = image.topics();
    let has_many_partitions = topics.partition_count() > PARTITION_COUNT_OFFLOAD_THRESHOLD;
    if !has_many_partitions && topics.iter().nth(TOPIC_COUNT_OFFLOAD_THRESHOLD).is_none() {
        return false;
    }
    match all_topics_cache_slot(cx, body) {
        Some(made) => !made.initialized(),
        None => {
            has_many_partitions
                && requested_partition_count(cx, body) > PARTITION_COUNT_OFFLOAD_THRESHOLD
        }
    }
}

/// The total number of partitions in the topics that the request names.
fn requested_partition_count(cx: &Context, body: &Body) -> usize {
    let image = cx.broker.metadata.load();
    let request = MetadataRequest::decode(&mut body.reader(), cx.version);
    let named = request.ok().and_then(|it| it.topics).unwrap_or_default();
    let known = named.iter().filter_map(|topic| {
        let by_name = topic
            .name
            .as_ref()
            .and_then(|it| image.topics().by_name(it));
        by_name.or_else(|| image.topics().by_id(TopicId::new(topic.topic_id)))
    });
    known.map(|topic| topic.partition_count()).sum()
}

/// Answers a request for all topics from the cache slot `made`, filling the slot first if it is
/// empty.
pub(crate) fn answer_all_topics(cx: Context, body: Body, made: CachedResponse) -> Reply {
    let respond = |cx: &Context, made: &Result<Bytes, EncodeError>| match made {
        Ok(answer) if cx.version >= FIRST_VERSION_WITH_THROTTLE_TIME && !answer.is_empty() => cx
            .respond(|writer| {
                writer.throttle_time(0);
                writer.written_before(&answer.slice(size_of::<i32>()..));
            }),
        Ok(answer) => cx.respond(|writer| writer.written_before(answer)),
        Err(source) => Reply::Close(CloseReason::Response {
            api: cx.api,
            source: *source,
        }),
    };
    if let Some(made) = made.get() {
        return respond(&cx, made);
    }
    Reply::held(async move {
        let make = async || {
            let mut writer = Writer::new();
            if let Ok(request) = MetadataRequest::decode(&mut body.reader(), cx.version) {
                let response = handle(&cx, request).await;
                response.encode(&mut writer, cx.version);
            }
            Ok(writer.finish()?.into_bytes().unwrap_or_default())
        };
        respond(&cx, made.get_or_init(make).await)
    })
}

pub(crate) async fn handle<'r>(cx: &Context, request: MetadataRequest<'r>) -> MetadataResponse<'r> {
    let with_topic_operations = request.include_topic_authorized_operations;
    let asked = select_topics(cx.version, request.topics);
    let lists_dead =
        cx.connection.learned.is_librdkafka.get() && matches!(asked, TopicSelection::Some(_));
    let topics: Vec<_> = match asked {
        TopicSelection::All => {
            let image = cx.broker.metadata.image();
            let visible = image
                .topics()
                .iter_by_name()
                .filter(|topic| permits(cx, Operation::Describe, Resource::Topic(topic.name())));
            visible
                .map(|topic| topic_response(cx, &image, topic))
                .collect()
        }
        TopicSelection::Some(wanted) => {
            let created =
                create_missing_topics(cx, &wanted, request.allow_auto_topic_creation).await;
            let image = cx.broker.metadata.image();
            let answers = wanted
                .into_iter()
                .map(|topic| describe_requested_topic(cx, &image, topic, &created));
            answers.collect()
        }
        TopicSelection::Illegal(topics) => topics,
    };
    let cluster = cluster_response(cx, if lists_dead { &topics } else { &[] });
    let mut response = MetadataResponse { topics, ..cluster };
    if with_topic_operations {
        for topic in &mut response.topics {
            let is_refused = matches!(
                topic.error_code,
                ErrorCode::TopicAuthorizationFailed | ErrorCode::InvalidRequest
            );
            if let (false, Some(name)) = (is_refused, &topic.name) {
                topic.topic_authorized_operations =
                    allowed_operations(cx, Resource::Topic(name), TOPIC_OPERATIONS);
            }
        }
    }
    if request.include_cluster_authorized_operations {
        response.cluster_authorized_operations = cluster_operations(cx);
    }
    response
}

/// The topics that a request selects.
enum TopicSelection<'r> {
    All,
    Some(Vec<RequestedTopic<'r>>),
    /// The request is invalid for its version. The variant holds the error response for each topic.
    Illegal(Vec<MetadataResponseTopic<'r>>),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum RequestedTopic<'r> {
    Name(Cow<'r, str>),
    Id(TopicId),
}

fn select_topics(
    version: i16,
    topics: Option<Vec<MetadataRequestTopic<'_>>>,
) -> TopicSelection<'_> {
    let Some(topics) = topics else {
        return TopicSelection::All;
    };
    if topics.is_empty() && version < FIRST_VERSION_WHERE_EMPTY_MEANS_NO_TOPICS {
        return TopicSelection::All;
    }
    let is_illegal = |topic: &MetadataRequestTopic<'_>| {
        let has_id = !topic.topic_id.is_nil();
        if version < FIRST_VERSION_WITH_LOOKUP_BY_TOPIC_ID {
            topic.name.is_none() || (version >= FIRST_VERSION_WITH_TOPIC_ID_FIELD && has_id)
        } else {
            topic.name.is_none() && !has_id
        }
    };
    if topics.iter().any(is_illegal) {
        let refused = topics.into_iter().map(|topic| MetadataResponseTopic {
            error_code: ErrorCode::InvalidRequest,
            // Before version 12 the name can't be null.
            name: topic
                .name
                .or_else(|| (version < FIRST_VERSION_WITH_LOOKUP_BY_TOPIC_ID).then(|| "".into())),
            topic_id: topic.topic_id,
            ..MetadataResponseTopic::default()
        });
        return TopicSelection::Illegal(refused.collect());
    }
    let mut seen = BTreeSet::new();
    let wanted = topics.into_iter().filter_map(|topic| {
        match (TopicId::from_wire(topic.topic_id.into_bytes()), topic.name) {
            (Some(id), _) => Some(RequestedTopic::Id(id)),
            (None, name) => name.map(RequestedTopic::Name),
        }
    });
    TopicSelection::Some(wanted.filter(|topic| seen.insert(topic.clone())).collect())
}

/// Creates the missing topics if the client and the cluster both allow it. Returns creation and
/// authorization errors by topic name. Invalid names, internal topics and topics that the client
/// may not describe are skipped, as is the schema registry's own topic.
async fn create_missing_topics(
    cx: &Context,
    wanted: &[RequestedTopic<'_>],
    client_allows: bool,
) -> BTreeMap<String, ErrorCode> {
    if !client_allows || !cx.broker.config.broker.auto_create_topics {
        return BTreeMap::new();
    }
    let image = cx.broker.metadata.image();
    let names = wanted.iter().filter_map(|topic| match topic {
        RequestedTopic::Name(name) => Some(name),
        RequestedTopic::Id(_) => None,
    });
    let missing = names
        .map(|name| &**name)
        .filter(|name| image.topics().by_name(name).is_none())
        .filter(|name| permits(cx, Operation::Describe, Resource::Topic(name)));
    let (allowed, refused): (Vec<_>, Vec<_>) = missing.partition(|name| may_create_topic(cx, name));
    let possible = allowed
        .into_iter()
        .filter(|name| check_name(name).is_ok() && !is_internal(name))
        .filter(|name| !registry::is_created_by_registry(&cx.broker, &image, name));
    let topics: Vec<_> = possible.map(topic_with_defaults).collect();
    let mut refusals = if topics.is_empty() {
        BTreeMap::new()
    } else {
        request_auto_creation(cx, topics).await
    };
    let refused = refused.into_iter().map(str::to_owned);
    refusals.extend(refused.map(|name| (name, ErrorCode::TopicAuthorizationFailed)));
    refusals
}

fn describe_requested_topic<'r>(
    cx: &Context,
    image: &MetadataImage,
    wanted: RequestedTopic<'r>,
    refusals: &BTreeMap<String, ErrorCode>,
) -> MetadataResponseTopic<'r> {
    let named = match &wanted {
        RequestedTopic::Name(name) => TopicNameOrId::Name(name),
        RequestedTopic::Id(id) => TopicNameOrId::Id(id.uuid()),
    };
    let error_code = match find_allowed_topic(cx, image, Operation::Describe, named) {
        Ok(topic) => return topic_response(cx, image, topic),
        Err(missing) => missing.error_code(),
    };
    match wanted {
        RequestedTopic::Id(id) => MetadataResponseTopic {
            error_code,
            name: None,
            topic_id: id.uuid(),
            ..MetadataResponseTopic::default()
        },
        RequestedTopic::Name(name) => MetadataResponseTopic {
            error_code: match refusals.get(&*name) {
                _ if error_code == ErrorCode::TopicAuthorizationFailed => error_code,
                Some(refusal) => *refusal,
                None if check_name(&name).is_err() => ErrorCode::InvalidTopicException,
                None => error_code,
            },
            is_internal: is_internal(&name),
            name: Some(name),
            ..MetadataResponseTopic::default()
        },
    }
}

fn topic_response(
    cx: &Context,
    image: &MetadataImage,
    topic: &TopicImage,
) -> MetadataResponseTopic<'static> {
    let partitions = topic.partitions();
    let partitions = partitions.map(|(index, state)| partition_response(cx, image, index, state));
    MetadataResponseTopic {
        error_code: ErrorCode::None,
        name: Some(topic.name().to_string().into()),
        topic_id: topic.id().uuid(),
        is_internal: is_internal(topic.name()),
        partitions: partitions.collect(),
        ..MetadataResponseTopic::default()
    }
}

fn partition_response(
    cx: &Context,
    image: &MetadataImage,
    index: PartitionIndex,
    state: &PartitionImage,
) -> MetadataResponsePartition {
    let listener = &cx.connection.listener;
    let live_leader = state
        .leader
        .filter(|leader| is_broker_alive(image, *leader));
    let leader = live_leader.filter(|leader| {
        image
            .brokers()
            .find(*leader)
            .is_some_and(|broker| broker.endpoint(listener).is_some())
    });
    let mut replica_nodes = wire_broker_ids(&state.replicas);
    let mut isr_nodes = wire_broker_ids(&state.isr);
    let mut error_code = match (leader, live_leader) {
        (Some(_), _) => ErrorCode::None,
        (None, Some(_)) if cx.version >= FIRST_VERSION_WITH_LISTENER_NOT_FOUND => {
            ErrorCode::ListenerNotFound
        }
        (None, _) => ErrorCode::LeaderNotAvailable,
    };
    if cx.version == 0 {
        // Leave out the replicas on dead brokers, because clients of version 0 assume that every
        // listed replica is alive.
        let is_named = |id: &i32| {
            let broker = BrokerId::from_wire(*id);
            broker.is_some_and(|broker| is_broker_alive(image, broker))
        };
        let all = replica_nodes.len() + isr_nodes.len();
        replica_nodes.retain(is_named);
        isr_nodes.retain(is_named);
        if error_code == ErrorCode::None && replica_nodes.len() + isr_nodes.len() < all {
            error_code = ErrorCode::ReplicaNotAvailable;
        }
    }
    MetadataResponsePartition {
        error_code,
        partition_index: index.get(),
        leader_id: BrokerId::to_wire(leader),
        leader_epoch: state.leader_epoch.get(),
        replica_nodes,
        isr_nodes,
        offline_replicas: offline_replicas(image, state),
    }
}

/// Whether the response should still list the dead `broker`. It should if the broker was alive
/// recently, and a partition in `named` has both a leader and an offline replica on that broker.
///
/// The dead broker may be that partition's old leader, and librdkafka switches to a new leader
/// sooner if the old one is still listed.
fn should_list_dead_broker(
    cx: &Context,
    broker: BrokerId,
    named: &[MetadataResponseTopic<'_>],
) -> bool {
    let mut partitions = named.iter().flat_map(|topic| &topic.partitions);
    cx.broker.recently_live.contains(clock::mono(), broker)
        && partitions.any(|one| one.leader_id >= 0 && one.offline_replicas.contains(&broker.get()))
}

fn cluster_response(
    cx: &Context,
    named: &[MetadataResponseTopic<'_>],
) -> MetadataResponse<'static> {
    let image = cx.broker.metadata.image();
    let listener = &cx.connection.listener;
    let is_live = |broker: &BrokerImage| {
        is_advertised_to_clients(broker) && broker.endpoint(listener).is_some()
    };
    // If no broker is live, this broker lists itself even if fenced. An empty list would make the
    // client forget the brokers that it knew.
    let is_nobody_live = !image.brokers().iter().any(|broker| is_live(broker));
    let shown = image.brokers().iter().filter(|broker| {
        is_live(broker)
            || (is_nobody_live && broker.id == cx.broker.id)
            || should_list_dead_broker(cx, broker.id, named)
    });
    let brokers = shown.filter_map(|broker| {
        let endpoint = broker.endpoint(listener)?;
        Some(MetadataResponseBroker {
            node_id: broker.id.get(),
            host: endpoint.host.clone().into(),
            port: i32::from(endpoint.port),
            rack: broker.rack.clone().map(Into::into),
        })
    });
    MetadataResponse {
        brokers: brokers.collect(),
        cluster_id: Some(cx.broker.cluster_id(&image).to_owned().into()),
        controller_id: cx.broker.controller_id(&image).get(),
        ..MetadataResponse::default()
    }
}
