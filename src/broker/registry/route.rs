//! Routes a schema registry call to the broker that leads `_schemas`, retrying during a failover.
//! The first call that changes the registry also creates the `_schemas` topic.

use std::sync::Arc;
use std::time::Duration;

use ottla_coordinator::core::Unserved;
use ottla_metadata::mirror::MirrorState;
use ottla_metadata::schemas::{TOPIC, TOPIC_SETTINGS, acl_name};
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_net::peers::SLOW_ANSWER_WITHIN;
use ottla_registry::{Call, Code, Refusal, Reply, Request};
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::groups::RegistryCall;
use ottla_wire::messages::call_registry::{CallRegistryRequest, CallRegistryResponse};
use ottla_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};

use super::{Origin, RestRequest, check_enabled};
use crate::Broker;
use crate::handler::topics::create_topics::{request_auto_creation, topic_with_defaults};
use crate::peers::ConnectionKind;
use crate::request::authorize::{Operation, Resource};
use crate::request::context::Context;

/// How long a schema registry call is retried. An attempt that is still running at the end of this
/// time is not interrupted.
const RETRY_TIMEOUT: Duration = Duration::from_secs(8);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_millis(200));
/// The time after which a registry call fails instead of parsing more schemas. Other clients may
/// keep adding schemas to the same subject, so without this limit the parsing might never finish.
const PARSE_TIMEOUT: Duration = Duration::from_secs(SLOW_ANSWER_WITHIN.as_secs() / 2);
/// The `max.message.bytes` of `_schemas`. It fits the largest schema, including JSON escapes.
const BATCH_BYTES_MAX: &str = "8388608";
const HTTP_STATUS_OUTCOME_UNKNOWN: u16 = 500;
const HTTP_STATUS_UNAVAILABLE: u16 = 503;

fn unavailable_error(reason: &str) -> Refusal {
    Code::Unavailable.because(format!("The schema registry is unavailable, because {reason}: try again, and see `ottla cluster health`."))
}

pub(super) async fn call_leader_with_retries(
    cx: &Context,
    origin: &Origin,
    call: &Arc<Call>,
    request: &RestRequest,
) -> Reply {
    let began = clock::mono();
    let mut backoff = RETRY_BACKOFF;
    let mut unconfirmed = None;
    loop {
        let reply = call_leader_once(cx, origin, call, request)
            .await
            .unwrap_or_else(Reply::from);
        match reply.status {
            HTTP_STATUS_OUTCOME_UNKNOWN if call.is_repeatable() => {
                unconfirmed = Some(reply.clone());
            }
            HTTP_STATUS_UNAVAILABLE => {}
            _ => return reply,
        }
        if clock::mono().since(began) >= RETRY_TIMEOUT {
            return unconfirmed.unwrap_or(reply);
        }
        tokio::time::sleep(backoff.fail()).await;
    }
}

fn registry_leader(broker: &Broker, image: &MetadataImage) -> Option<BrokerId> {
    broker.schemas.machine.locate(image, "")?.1
}

async fn call_leader_once(
    cx: &Context,
    origin: &Origin,
    call: &Arc<Call>,
    request: &RestRequest,
) -> Result<Reply, Refusal> {
    let broker = &*cx.broker;
    let image = cx.broker.metadata.image();
    check_enabled(broker, &image)?;
    if let Some(reply) = call.answer_about_server(broker.cluster_id(&image)) {
        return Ok(reply);
    }
    let Some(topic) = image.topics().by_name(TOPIC) else {
        check_in_sync_with_controller(broker)?;
        return match answer_from_empty_registry(broker, &image, origin, call).await? {
            Some(reply) => Ok(reply),
            None => Err(match image.read_only() {
                Some(reason) => Code::NotPermitted.because(reason.to_string()),
                None => request_topic_creation(cx).await,
            }),
        };
    };
    if topic.partition_count() != 1 || image.is_tiered(topic.id()) {
        return Err(Code::NotPermitted.because(
            "The topic _schemas is tiered or has several partitions, so it cannot hold a registry: \
             delete it if no other program needs it.",
        ));
    }
    match registry_leader(broker, &image) {
        None => Err(unavailable_error("the topic _schemas has no leader")),
        Some(to) if to == broker.id => answer_locally(broker, origin, call).await,
        Some(to) => forward(broker, to, origin, call, request)
            .await
            .map_err(|reason| {
                let reason =
                    format!("broker {to}, which leads _schemas, did not answer ({reason})");
                match call.change() {
                    Some(_) => Code::Unconfirmed.because(format!(
                        "The change may or may not have been made, because {reason}: check, and \
                         try again."
                    )),
                    None => unavailable_error(&reason),
                }
            }),
    }
}

/// If the schema registry could not answer `call` because schemas must first be parsed or compared,
/// does that work and returns `true`. The caller must then submit `call` to the registry again.
async fn parse_schemas_if_needed(
    broker: &Broker,
    call: &Call,
    began: MonoMillis,
) -> Result<bool, Refusal> {
    let Some(work) = call.take_work() else {
        return Ok(false);
    };
    if clock::mono().since(began) >= PARSE_TIMEOUT {
        return Err(Code::Unavailable.because(format!(
            "The registry has not finished parsing and comparing the schemas of this call within {} s: try again.",
            PARSE_TIMEOUT.as_secs()
        )));
    }
    broker.schemas.parsers.run_to_completion(work).await?;
    Ok(true)
}

async fn answer_from_empty_registry(
    broker: &Broker,
    image: &MetadataImage,
    origin: &Origin,
    call: &Arc<Call>,
) -> Result<Option<Reply>, Refusal> {
    let began = clock::mono();
    loop {
        let read_only = mirror_read_only_reason(broker, image);
        let reply = build_registry_request(broker, origin, call).answer_without_topic(read_only);
        if !parse_schemas_if_needed(broker, call, began).await? {
            return Ok(reply);
        }
    }
}

async fn forward(
    broker: &Broker,
    to: BrokerId,
    origin: &Origin,
    call: &Call,
    request: &RestRequest,
) -> Result<Reply, String> {
    let request = CallRegistryRequest {
        method: request.method.clone().into(),
        target: request.target.clone().into(),
        body: request.body.to_vec().into(),
        principal: Some(origin.principal.to_string().into()),
        address: origin.address.to_string().into(),
    };
    let read = |response: CallRegistryResponse<'_>| Reply {
        status: response.status,
        body: String::from_utf8_lossy(&response.body).into_owned(),
    };
    let connection = if call.may_take_long() {
        ConnectionKind::Exclusive
    } else {
        ConnectionKind::Shared
    };
    let is_right = |image: &MetadataImage| registry_leader(broker, image) == Some(to);
    let request = RegistryCall::new(request, origin.groups.to_vec());
    let version = request.version();
    broker
        .ask_peer_in_version(connection, to, request, version, is_right, read)
        .await
}

/// Answers a call by using this broker's own registry. The call is not forwarded.
pub(super) async fn answer_locally(
    broker: &Broker,
    origin: &Origin,
    call: &Arc<Call>,
) -> Result<Reply, Refusal> {
    let began = clock::mono();
    loop {
        let answer = ask_local_registry(broker, origin, call).await;
        if !parse_schemas_if_needed(broker, call, began).await? {
            return answer;
        }
    }
}

async fn ask_local_registry(
    broker: &Broker,
    origin: &Origin,
    call: &Arc<Call>,
) -> Result<Reply, Refusal> {
    const LEADER_CHANGE_REASON: &str = "the leadership of _schemas is moving";
    let schemas = &broker.schemas;
    check_enabled(broker, &broker.metadata.load())?;
    let (partition, _) = schemas
        .machine
        .locate(&broker.metadata.load(), "")
        .ok_or_else(|| unavailable_error(LEADER_CHANGE_REASON))?;
    broker.contact.await_catch_up_after_pause().await;
    if !call.is_timeless() {
        check_metadata_is_current(broker)?;
    }
    // A broker without a controller or current metadata may have lost the leadership of `_schemas`,
    // and may lack the newest schemas. Such a broker answers "unavailable" below, in place of a
    // refusal such as "schema not found".
    let currency = check_in_sync_with_controller(broker);
    schemas.ensure_thread_started()?;
    let reply = schemas
        .machine
        .submit(partition, build_registry_request(broker, origin, call))
        .get()
        .await
        .map_err(|why| {
            unavailable_error(match why {
                Unserved::NotCoordinator => LEADER_CHANGE_REASON,
                Unserved::LoadInProgress => {
                    "its leader is loading _schemas or waiting for in-sync replicas"
                }
                Unserved::NotAvailable => "its leader cannot read or write _schemas",
            })
        })?;
    if !reply.is_success() && reply.status != HTTP_STATUS_OUTCOME_UNKNOWN {
        currency?;
    }
    Ok(reply)
}

fn check_metadata_is_current(broker: &Broker) -> Result<(), Refusal> {
    if broker.contact.has_outdated_metadata() {
        let reason = format!("the metadata of broker {} are out of date", broker.id);
        return Err(unavailable_error(&reason));
    }
    Ok(())
}

fn check_in_sync_with_controller(broker: &Broker) -> Result<(), Refusal> {
    if !broker.has_controller() {
        let reason = format!("broker {} has lost contact with the controller", broker.id);
        return Err(unavailable_error(&reason));
    }
    check_metadata_is_current(broker)
}

fn build_registry_request(broker: &Broker, origin: &Origin, call: &Arc<Call>) -> Request {
    let security = broker.security.clone();
    let origin = origin.clone();
    let sees = move |subject: &str| {
        security.access.permits(
            origin.caller(),
            Operation::Describe,
            Resource::Topic(&acl_name(subject)),
        )
    };
    Request {
        call: call.clone(),
        sees: Box::new(sees),
    }
}

/// Returns an error message if the registry must refuse changes because a mirror is configured to
/// copy `_schemas` into this cluster. A mirror that has been promoted (made writable) is ignored.
///
/// Invariant G2: such a cluster must not create its own `_schemas`, because the mirror may later
/// have to copy that topic from the source.
fn mirror_read_only_reason(broker: &Broker, image: &MetadataImage) -> Option<String> {
    let selects = broker.schemas.selects.get();
    let (name, _) = image.mirrors().iter().find(|(_, it)| {
        it.state != MirrorState::Promoted
            && selects.is_none_or(|selects| selects(&it.options, TOPIC))
    })?;
    Some(format!(
        "The schema registry is read-only, because the mirror {name} selects _schemas: make the \
         change at the source, promote the mirror, or exclude that topic."
    ))
}

/// Asks the controller to create `_schemas`. Returns an "unavailable" error even on success, so
/// that the registry call is retried. The client sees that error only if the topic does not appear
/// before the retries end.
async fn request_topic_creation(cx: &Context) -> Refusal {
    let settings = TOPIC_SETTINGS.into_iter().chain([
        ("max.message.bytes", BATCH_BYTES_MAX),
        ("compression.type", "producer"),
    ]);
    let topic = CreatableTopic {
        num_partitions: 1,
        replication_factor: cx
            .broker
            .config
            .group
            .topic
            .replication_factor
            .unwrap_or(-1),
        configs: settings
            .map(|(name, value)| CreatableTopicConfig {
                name: name.into(),
                value: Some(value.into()),
            })
            .collect(),
        ..topic_with_defaults(TOPIC)
    };
    let node = Context::for_internal_request(cx.broker.clone(), cx.core.clone(), cx.api);
    match request_auto_creation(&node, vec![topic])
        .await
        .remove(TOPIC)
    {
        Some(code) => unavailable_error(&format!(
            "the topic _schemas, which uses offsets.topic.replication.factor, cannot be created ({code})"
        )),
        None => unavailable_error("the controller has not created the topic _schemas yet"),
    }
}
