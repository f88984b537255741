//! Produces records over HTTP: a plain body as one record, and the produce calls of Confluent's
//! REST Proxy (decision 0054).
//!
//! - The records take the broker's Produce handler in their user's name, so the rules of the Kafka
//!   port apply to them (A1).
//! - A record gets an offset only after `acks=all`, and "not written" is said only if that is
//!   certain. See [`verdict`].
//! - Large bodies and all schemas are handled by [`thread_pool`], so that they delay no probe.

mod access;
mod answer;
mod batches;
mod cloud_event;
mod content;
mod delivery;
mod payload;
mod pool;
mod progress;
mod refusal;
mod schemas;
mod target;
mod thread_pool;
mod verdict;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{
    CONTENT_ENCODING, CONTENT_LENGTH, CONTENT_TYPE, HeaderName, HeaderValue, RETRY_AFTER,
    TRANSFER_ENCODING, WWW_AUTHENTICATE,
};
use hyper::http::request::Parts;
use ottla_client::{ClientError, RETRY_BACKOFF, Said, Topics};
use ottla_encoding::records::NamedSchema;
use ottla_platform::memory::usable_bytes;
use ottla_platform::shell::command_for;
use ottla_platform::sync::Mutex;
use ottla_quorum::Carriers;
use ottla_quorum::relay::{self, Relay, User};
use rand::seq::IndexedRandom as _;
use tokio::sync::OwnedSemaphorePermit;

use super::admission::Lane;
use super::guard::{CHALLENGE, Client, Guard, TOO_EARLY, UNDECIDED};
use super::intake::{Intake, IntakeError};
use super::routes::{Page, Response, response};
use crate::broker::Broker;
use crate::broker::apply::topic_config;
use crate::clock;
use crate::config::http_produce::Mode;
use crate::console::Console;
use crate::metadata::acl::Operation;
use crate::metadata::mirror::ReadOnly;
use crate::metadata::schemas::TOPIC as REGISTRY_TOPIC;
use crate::metadata::{PartitionIndex, TopicImage, is_internal};
use crate::monitor::Monitor;
use crate::security::authorizer::Resource;
use crate::security::users::LoginError;
use crate::wire::error_code::ErrorCode;
use answer::Answer;
use batches::{Batch, Layout, no_partition};
use content::Content;
use delivery::Delivery;
use payload::{Extent, Payload, Room};
use pool::{Destination, Load};
use refusal::{Code, Refusal};
use schemas::{Question, Schemas};
use target::{Body, Embedded, Head, Target};
use thread_pool::ThreadPool;
use verdict::PATIENCE;

pub(super) use target::is_own_path;

const BODY_BYTES_MAX: usize = 8 << 20;
/// What a broker may take beyond the time that a request gives it.
const ANSWER_WITHIN: Duration = Duration::from_secs(5);
const REST_TYPE: &str = "application/vnd.kafka.v2+json";

#[derive(Debug)]
pub(super) struct ProduceRoutes {
    monitor: Arc<Monitor>,
    console: Arc<Console>,
    /// Each request in progress holds a reference to one of these.
    carriers: Mutex<Vec<(Arc<Carriers>, Destination)>>,
    schemas: Schemas,
    thread_pool: ThreadPool,
    room: Room,
}

/// A request whose user may write its topic.
struct Admitted<'a> {
    broker: &'a Arc<Broker>,
    user: User,
    target: Target,
    headers: cloud_event::Headers,
    /// The topic whose subjects hold the schemas. For a schedule topic, that is its target.
    subject_stem: String,
    may_register: bool,
}

/// The records of a request, ready to be sent.
struct Prepared {
    topic: Arc<TopicImage>,
    batches: Vec<Batch>,
    key_schema: Option<i32>,
    value_schema: Option<i32>,
}

impl ProduceRoutes {
    pub(super) fn new(monitor: Arc<Monitor>, console: Arc<Console>) -> Self {
        let memory_bytes = usable_bytes();
        Self {
            monitor,
            console,
            carriers: Mutex::default(),
            schemas: Schemas::new(memory_bytes),
            thread_pool: ThreadPool::new(),
            room: Room::new(memory_bytes),
        }
    }

    pub(super) async fn answer(
        &self,
        guard: &Guard,
        request: &Parts,
        intake: &mut Intake<'_>,
        client: &Client,
    ) -> Response {
        let mut room = None;
        let answering = async {
            let admitted = self.admit(guard, request, intake, client).await?;
            let bytes_max =
                BODY_BYTES_MAX.min(admitted.broker.config.network.request_size_max as usize);
            let payload = Payload {
                bytes: intake.read_body(Lane::Produce, bytes_max).await?,
                is_gzip: admitted.target.is_gzip,
            };
            let measured = payload.clone();
            let measure = move || measured.measure(bytes_max);
            let extent = self.thread_pool.run(payload.is_quick(), measure).await?;
            room = self.room.take(extent).await?;
            self.write(&admitted, payload, extent).await
        };
        // The future is large, and every connection would otherwise have room for it.
        let answer = Box::pin(answering).await;
        respond(request, answer.unwrap_or_else(Answer::from), room)
    }

    async fn admit(
        &self,
        guard: &Guard,
        request: &Parts,
        intake: &mut Intake<'_>,
        client: &Client,
    ) -> Result<Admitted<'_>, Refusal> {
        let target = head(request).target()?;
        let broker = self.monitor.serving_broker().ok_or_else(|| {
            Code::Unavailable.because(
                "This node is still starting; its log and /startupz show what it is waiting for.",
            )
        })?;
        if !broker.config.roles.is_broker {
            return Err(Code::Disabled
                .because("This node is only a controller: send the records to a broker."));
        }
        let facts = access_facts(&self.monitor, broker, guard, client);
        facts.judge()?;
        let has_schemas = matches!(target.body, Body::Rest(Embedded::Schema(_)));
        let may_register = has_schemas && facts.may_register(broker.config.registry.anonymous)?;
        intake.enter(Lane::Produce).await?;
        let identity = guard
            .identify(&request.headers, &guard.for_data(client))
            .await;
        if let Err(LoginError::Undecided(_)) = identity {
            return Err(Code::Unavailable.because(UNDECIDED));
        }
        let identity = identity.ok().flatten().ok_or_else(|| {
            Code::Unauthenticated.because(
                "Log in with the password, token or certificate of one of the cluster's users.",
            )
        })?;
        let user = User {
            principal: identity.principal,
            address: client.address,
            groups: identity.groups,
        };
        authorize(guard, &user, &target.topic)?;
        let mut headers = match target.body {
            Body::Plain { .. } => cloud_event::record_headers(&request.headers),
            Body::Rest(_) => Vec::new(),
        };
        let image = broker.metadata.load();
        let topic = image.topics().by_name(&target.topic);
        let delivers_to = topic.and_then(|it| image.schedule_target(it.id()));
        if let Some(time) = &target.deliver_at {
            if delivers_to.is_none() {
                let flaw = topic.map_or("does not exist", |_| "is not a schedule");
                return Err(Code::BadRequest.because(format!(
                    "Nothing was written, because {} {flaw}: only a topic that was created with --deliver-to takes a time.",
                    target.topic
                )));
            }
            headers.push((ottla_schedule::DELIVER_AT_HEADER.to_owned(), time.clone()));
        }
        let subject_stem = delivers_to.unwrap_or(&target.topic).to_owned();
        Ok(Admitted {
            broker,
            user,
            target,
            headers,
            subject_stem,
            may_register,
        })
    }

    async fn write(
        &self,
        admitted: &Admitted<'_>,
        payload: Payload,
        extent: Extent,
    ) -> Result<Answer, Refusal> {
        // This client asks only its own broker, so it opens no connection.
        let own = admitted.relay(self.console.new_carriers());
        let client = ottla_client::Client::relayed(own, ANSWER_WITHIN);
        let prepared =
            tokio::time::timeout(PATIENCE, self.prepare(admitted, &client, payload, extent)).await;
        let prepared = prepared.map_err(|_| {
            Code::Unavailable.because(
                "Nothing was written, because the topic or the schemas were not ready in time: see \
                 `ottla cluster health`, and try again.",
            )
        })??;
        let carriers = self.carriers_for(&prepared);
        let relay = admitted.relay(Carriers::clone(&carriers));
        let delivery = Delivery {
            broker: admitted.broker,
            relay: &relay,
            client: &ottla_client::Client::relayed(relay.clone(), ANSWER_WITHIN),
            topic: &prepared.topic,
        };
        let outcomes = delivery.run(prepared.batches).await;
        Ok(match (&admitted.target.body, outcomes.as_slice()) {
            (Body::Plain { .. }, [outcome]) => Answer::plain(&admitted.target.topic, outcome),
            _ => Answer::rest(&outcomes, prepared.key_schema, prepared.value_schema),
        })
    }

    /// Checks come first, then the creation of the topic, and then the registration of schemas.
    async fn prepare(
        &self,
        admitted: &Admitted<'_>,
        client: &ottla_client::Client,
        payload: Payload,
        extent: Extent,
    ) -> Result<Prepared, Refusal> {
        let body_size = extent.bytes;
        let is_small = payload.is_quick();
        let target = admitted.target.clone();
        let parse = move || Content::parse(&target, &payload.decompress(extent)?);
        let content = self.thread_pool.run(is_small, parse).await?;
        let existing = existing_topic(admitted.broker, &admitted.target.topic);
        admitted.check_partitions(&content, existing.as_deref())?;
        self.rehearse(admitted, client, &content, body_size, existing.is_none())
            .await?;
        let topic = find_topic(admitted.broker, client, &admitted.target.topic).await?;
        let mut encoders = [None, None];
        let sides = [("key", content.key_schema), ("value", content.value_schema)];
        for (encoder, (side, named)) in encoders.iter_mut().zip(sides) {
            if let Some(question) = named.and_then(|named| admitted.question(side, named)) {
                *encoder = Some(
                    self.schemas
                        .encoder(question, client, &self.thread_pool)
                        .await?,
                );
            }
        }
        let [of_keys, of_values] = encoders;
        let key_schema = of_keys.as_ref().map(|it| it.id());
        let value_schema = of_values.as_ref().map(|it| it.id());
        let is_quick = is_small && key_schema.is_none() && value_schema.is_none();
        let layout = Self::layout(admitted.broker, &topic);
        let mut records = content.records;
        let headers = admitted.headers.clone();
        let pack = move || {
            content::encode(
                &mut records,
                of_keys.as_deref(),
                of_values.as_deref(),
                body_size,
            )?;
            layout.pack(&records, &headers, clock::wall())
        };
        Ok(Prepared {
            topic,
            batches: self.thread_pool.run(is_quick, pack).await?,
            key_schema,
            value_schema,
        })
    }

    /// Encodes a copy of the records if the request would create its topic or register a schema, so
    /// that a mismatch leaves neither behind.
    async fn rehearse(
        &self,
        admitted: &Admitted<'_>,
        client: &ottla_client::Client,
        content: &Content,
        body_size: usize,
        is_topic_missing: bool,
    ) -> Result<(), Refusal> {
        let mut has_effects = is_topic_missing;
        let mut encoders = [None, None];
        let sides = [
            ("key", &content.key_schema),
            ("value", &content.value_schema),
        ];
        for (encoder, (side, named)) in encoders.iter_mut().zip(sides) {
            let Some(question) = named
                .clone()
                .and_then(|named| admitted.question(side, named))
            else {
                continue;
            };
            *encoder = self
                .schemas
                .draft(&question, client, &self.thread_pool)
                .await?;
            has_effects |= encoder.is_some();
            if encoder.is_none() {
                *encoder = Some(
                    self.schemas
                        .encoder(question, client, &self.thread_pool)
                        .await?,
                );
            }
        }
        if !has_effects || encoders.iter().all(Option::is_none) {
            return Ok(());
        }
        let [of_keys, of_values] = encoders;
        let mut records = content.records.clone();
        let encode = move || {
            content::encode(
                &mut records,
                of_keys.as_deref(),
                of_values.as_deref(),
                body_size,
            )
        };
        self.thread_pool.run(false, encode).await
    }

    fn layout(broker: &Broker, topic: &TopicImage) -> Layout {
        let config = topic_config(broker.here(), &broker.metadata.load(), topic.id());
        let led: Vec<_> = topic
            .partitions()
            .filter_map(|(index, partition)| partition.leader.map(|_| index))
            .collect();
        Layout {
            partition_count: u32::try_from(topic.partition_count()).unwrap_or(u32::MAX),
            // If no partition has a leader, the request waits for the first.
            keyless: *led
                .choose(&mut rand::rng())
                .unwrap_or(&PartitionIndex::ZERO),
            batch_size_max: config.batch_size_max.min(config.segment_size) as usize,
        }
    }

    fn carriers_for(&self, prepared: &Prepared) -> Arc<Carriers> {
        let partitions = prepared.batches.iter().map(|it| it.partition);
        let destination = (prepared.topic.id(), partitions.collect());
        let mut all = self.carriers.lock();
        let load = |(carriers, last): &(Arc<Carriers>, Destination)| Load {
            requests: Arc::strong_count(carriers) - 1,
            has_same_destination: *last == destination,
        };
        let loads: Vec<_> = all.iter().map(load).collect();
        let Some(index) = pool::choose(&loads) else {
            let carriers = Arc::new(self.console.new_carriers());
            all.push((carriers.clone(), destination));
            return carriers;
        };
        if loads[index].requests == 0 {
            all[index].1 = destination;
        }
        all[index].0.clone()
    }
}

impl Admitted<'_> {
    fn relay(&self, carriers: Carriers) -> Arc<Relay> {
        Arc::new(relay::for_user(
            self.broker.clone(),
            carriers,
            self.user.clone(),
        ))
    }

    /// A missing topic is taken to have this broker's `num.partitions`.
    fn check_partitions(
        &self,
        content: &Content,
        existing: Option<&TopicImage>,
    ) -> Result<(), Refusal> {
        let of_new_topic = self.broker.config.broker.partitions_default.unsigned_abs() as usize;
        let count = existing.map_or(of_new_topic, TopicImage::partition_count);
        let Some(number) = content
            .partition_beyond(count)
            .map(|it| it.get().unsigned_abs())
        else {
            return Ok(());
        };
        if existing.is_some() {
            return Err(no_partition(number, count));
        }
        let name = &self.target.topic;
        Err(Code::UnknownTopic.because(format!(
            "The topic {name} does not exist, and was not created, because a new topic has no partition {number}. \
             Run `{}` with enough partitions.",
            command_for("topic create", name, "")
        )))
    }

    /// What to ask the registry for the `key` or the `value`. `None` if the format has no schemas.
    fn question(&self, side: &str, named: NamedSchema) -> Option<Question> {
        let Body::Rest(Embedded::Schema(format)) = self.target.body else {
            return None;
        };
        Some(Question {
            principal: self.user.principal.clone(),
            groups: self.user.groups.clone(),
            address: self.user.address.ip(),
            subject: format!("{}-{side}", self.subject_stem),
            format,
            named,
            may_register: self.may_register,
        })
    }
}

fn head(request: &Parts) -> Head<'_> {
    // A header that is not text must not count as missing.
    let header = |name: HeaderName| {
        let value = request.headers.get(name);
        value.map_or("", |it| it.to_str().unwrap_or("?"))
    };
    Head {
        method: request.method.as_str(),
        path: request.uri.path(),
        query: request.uri.query().unwrap_or_default(),
        content_type: header(CONTENT_TYPE),
        content_encoding: header(CONTENT_ENCODING),
        has_length: request.headers.contains_key(CONTENT_LENGTH)
            || request.headers.contains_key(TRANSFER_ENCODING),
        fetch_site: header(HeaderName::from_static("sec-fetch-site")),
        deliver_at: request
            .headers
            .get(ottla_schedule::DELIVER_AT_HEADER)
            .map(AsRef::as_ref),
    }
}

fn access_facts(
    monitor: &Monitor,
    broker: &Broker,
    guard: &Guard,
    client: &Client,
) -> access::Facts {
    let image = broker.metadata.load();
    access::Facts {
        level: image.feature_level(),
        mode: Mode::of(&broker.config_layers(&image, None)),
        has_logins: guard.has_logins(),
        is_local: client.is_local,
        is_shut_out: monitor
            .connection_quota()
            .is_some_and(|it| it.shuts_out(client.address.ip())),
    }
}

/// The leader checks this again. Checking it here keeps others from having a body read, a topic
/// created or a schema registered.
fn authorize(guard: &Guard, user: &User, topic: &str) -> Result<(), Refusal> {
    let access = &guard.security.access;
    let principal = &*user.principal;
    if access.is_too_early_for(principal) {
        return Err(Code::Unavailable.because(TOO_EARLY));
    }
    if access.authorize(user.caller(), Operation::Write, Resource::Topic(topic)) {
        return Ok(());
    }
    Err(Code::Denied.because(format!(
        "{principal} needs an ACL that allows {} on the topic {topic}, and none that denies it.",
        Operation::Write
    )))
}

fn existing_topic(broker: &Broker, name: &str) -> Option<Arc<TopicImage>> {
    let image = broker.metadata.load();
    let topic = image.topics().by_name(name);
    topic.filter(|it| it.partition_count() > 0).cloned()
}

/// A missing topic is created if a Kafka producer of this user would create it. The caller limits
/// the wait for that.
async fn find_topic(
    broker: &Broker,
    client: &ottla_client::Client,
    name: &String,
) -> Result<Arc<TopicImage>, Refusal> {
    let find = || existing_topic(broker, name);
    if let Some(topic) = find() {
        return Ok(topic);
    }
    // A broker also calls a topic unknown while it is being created, and until the broker has
    // applied the creation.
    let may_appear =
        broker.config.broker.auto_create_topics && !is_internal(name) && name != REGISTRY_TOPIC;
    let is_paused = || broker.metadata.load().read_only() == Some(ReadOnly::Ordered);
    loop {
        let wanted = Topics::Named {
            names: std::slice::from_ref(name),
            may_create: true,
        };
        let was_paused = is_paused();
        let metadata = client.clone().metadata(wanted).await;
        if let Some(topic) = find() {
            return Ok(topic);
        }
        if let Err(ClientError::Topic { code, .. }) =
            metadata.and_then(|it| it.existing(name).map(drop))
        {
            if code == ErrorCode::PolicyViolation && (was_paused || is_paused()) {
                return Err(verdict::paused());
            }
            let stays_unknown = code == ErrorCode::UnknownTopicOrPartition && !may_appear;
            if stays_unknown || !code.is_retriable() {
                return Err(Code::UnknownTopic.because(format!(
                    "The topic {name} does not exist, and was not created: {}. Run `{}`.",
                    Said(code),
                    command_for("topic create", name, "")
                )));
            }
        }
        tokio::time::sleep(RETRY_BACKOFF).await;
    }
}

impl From<IntakeError> for Refusal {
    fn from(error: IntakeError) -> Self {
        let code = match error {
            IntakeError::Busy(full) => {
                return Code::Unavailable.because(format!(
                    "Nothing was written: the node is busy, because {full}. Send the request again in a second."
                ));
            }
            IntakeError::TooLarge(_) => Code::TooLarge,
            IntakeError::TooSlow(_) | IntakeError::Broken(_) => Code::BadRequest,
        };
        code.because(format!("Nothing was written: {error}."))
    }
}

/// The answer to a request whose host or origin the listener does not accept.
pub(super) fn denied(request: &Parts, reason: String) -> Response {
    respond(request, Code::Denied.because(reason).into(), None)
}

/// The answer keeps its `room` until it is sent.
fn respond(request: &Parts, answer: Answer, room: Option<OwnedSemaphorePermit>) -> Response {
    let status = StatusCode::from_u16(answer.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let content_type = if head(request).is_rest() {
        REST_TYPE
    } else {
        "application/json"
    };
    // Only the answer still takes memory.
    let room = room.and_then(|mut it| it.split(answer.body.len().min(it.num_permits())));
    let body = match room {
        Some(permit) => Bytes::from_owner(Page {
            text: answer.body,
            _permit: permit,
        }),
        None => answer.body.into(),
    };
    let mut response = response(status, content_type, body);
    let headers = response.headers_mut();
    if status == StatusCode::UNAUTHORIZED {
        headers.insert(WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    }
    if let Some(wait) = answer.retry_after {
        let seconds = wait.as_secs() + u64::from(wait.subsec_nanos() > 0);
        headers.insert(RETRY_AFTER, seconds.into());
    }
    response
}
