//! The broker's part of the schema registry. It authorizes each call, routes it to the leader of
//! `_schemas`, and audits changes.
//!
//! Calls arrive over HTTP or in a `CallRegistry` request. A broker starts its registry thread only
//! when that thread is first needed.

pub(crate) mod admission;
mod parsers;
mod route;

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use ottla_config::registry::{Strategy, is_enabled};
use ottla_coordinator::{Coordinators, Job};
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::MirrorOptions;
use ottla_metadata::schemas::{TOPIC, acl_name};
use ottla_metadata::{BrokerId, MetadataDelta, MetadataImage};
use ottla_platform::sync::Mutex;
use ottla_registry::{Call, Code, Refusal, RegistryMachine, Reply, Settings, Summary};
use ottla_replica::Replicas;
use ottla_security::audit::Act;
use ottla_security::authorizer::Caller;
use ottla_security::groups::Groups;
use ottla_security::shortened;
use ottla_telemetry::problems::{self, Problem};
use ottla_wire::api::ApiKey;

use crate::Broker;
use crate::apply::topic_config;
use crate::request::authorize::{Operation, Resource};
use crate::request::context::Context;

/// A function that returns whether a mirror with the given options copies the named topic.
pub type Selects = fn(&MirrorOptions, &str) -> bool;

/// A request to the schema registry's REST API.
#[derive(Clone, Debug)]
pub struct RestRequest {
    pub method: String,
    /// The percent-encoded path and query.
    pub target: String,
    pub body: Bytes,
}

impl RestRequest {
    fn parse(&self) -> Result<Arc<Call>, Refusal> {
        let call = Call::parse(&self.method, &self.target, &self.body)?;
        Ok(Arc::new(call.deferring_work()))
    }
}

/// The client that calls the schema registry.
#[derive(Clone, Debug)]
pub struct Origin {
    pub principal: Arc<str>,
    pub groups: Groups,
    pub address: SocketAddr,
    pub listener: Arc<str>,
    /// `false` if `schema.registry.anonymous` restricts this client to reading.
    pub may_change: bool,
}

impl Origin {
    pub(crate) fn of_request(cx: &Context) -> Self {
        let connection = &cx.connection;
        Self {
            principal: connection.principal.clone(),
            groups: connection.groups(),
            address: connection.peer,
            listener: connection.listener.clone(),
            may_change: true,
        }
    }

    fn caller(&self) -> Caller<'_> {
        Caller {
            principal: &self.principal,
            address: self.address.ip(),
            groups: &self.groups,
        }
    }
}

/// A broker's state for the schema registry.
#[derive(Debug)]
pub(crate) struct SchemaRegistryState {
    machine: Coordinators<RegistryMachine>,
    is_started: Mutex<bool>,
    summary: Mutex<Option<Job<RegistryMachine>>>,
    selects: OnceLock<Selects>,
    valid_ids: admission::ValidIdCache,
    parsers: parsers::ParserPools,
}

impl SchemaRegistryState {
    pub(crate) fn new(me: BrokerId, replicas: Arc<Replicas>) -> Self {
        Self {
            machine: Coordinators::new(me, Settings::default(), replicas),
            is_started: Mutex::default(),
            summary: Mutex::default(),
            selects: OnceLock::new(),
            valid_ids: admission::ValidIdCache::default(),
            parsers: parsers::ParserPools::default(),
        }
    }

    fn ensure_thread_started(&self) -> Result<(), Refusal> {
        let mut is_started = self.is_started.lock();
        if !*is_started {
            self.machine.start().map_err(|error| {
                Code::Unavailable.because(format!(
                    "The broker cannot start the schema registry's thread: {error}."
                ))
            })?;
            *is_started = true;
        }
        Ok(())
    }
}

pub(crate) fn on_metadata_change(broker: &Broker, image: &Arc<MetadataImage>) {
    let config = image
        .topics()
        .by_name(TOPIC)
        .map(|it| topic_config(broker.here(), image, it.id()));
    let settings = Settings {
        batch_bytes_max: config.map_or(0, |it| it.batch_size_max.min(it.segment_size) as usize),
    };
    let schemas = &broker.schemas;
    // Pass an empty delta, because the registry does not need to know which topics were deleted.
    // With the real delta, the deletions would be queued for the registry's thread, which may not
    // be running.
    schemas
        .machine
        .metadata_changed(&MetadataDelta::default(), image, settings);
    if image.is_registry_topic(TOPIC)
        && check_enabled(broker, image).is_ok()
        && !schemas.machine.led(image).is_empty()
    {
        // If this fails, the next registry call tries again and reports the error to its client.
        drop(schemas.ensure_thread_started());
    }
}

impl Broker {
    /// Answers a call that has arrived over HTTP.
    pub async fn call_registry(self: &Arc<Self>, origin: Origin, request: RestRequest) -> Reply {
        let broker = self.clone();
        let answered = self.long_requests.run_job(move |core| {
            authorize_and_answer(
                Context::for_internal_request(broker, core, ApiKey::CallRegistry),
                origin,
                request,
            )
        });
        answered.await.unwrap_or_else(|| {
            Code::Unavailable
                .because("The broker cannot start a thread for this call.")
                .into()
        })
    }

    /// Keeps the schema registry's status (`registry_summary`) up to date until the future is
    /// dropped. First installs `selects`, the function with which the registry checks whether a
    /// mirror copies `_schemas`.
    pub async fn attend_registry(&self, selects: Selects) {
        self.schemas.selects.get_or_init(|| selects);
        let Some(mut summaries) = self.schemas.machine.take_jobs() else {
            return;
        };
        while let Some(summary) = summaries.recv().await {
            *self.schemas.summary.lock() = Some(summary);
        }
    }

    /// The schema registry's latest status, if this broker leads the `_schemas` partition and has
    /// produced a status.
    pub fn registry_summary(&self) -> Option<Summary> {
        let latest = self.schemas.summary.lock();
        latest
            .as_ref()
            .filter(|it| it.is_wanted())
            .map(|it| it.work.clone())
    }

    /// Refuses the pending calls, and stops the registry's thread.
    pub fn stop_registry(&self) {
        self.schemas.machine.stop();
    }
}

/// Authorizes and answers a schema registry call. The call runs in its own task, so it completes
/// even if the client disconnects.
pub(crate) async fn authorize_and_answer(
    cx: Context,
    origin: Origin,
    request: RestRequest,
) -> Reply {
    let call = match request.parse() {
        Ok(call) => call,
        Err(refusal) => return refusal.into(),
    };
    let answered = tokio::task::spawn_local(async move {
        let reply = match authorize(&cx.broker, &origin, &call) {
            Ok(()) => route::call_leader_with_retries(&cx, &origin, &call, &request).await,
            Err(refusal) => refusal.into(),
        };
        audit_call(&cx, &origin, &call, &request, &reply).await;
        reply
    });
    answered
        .await
        .unwrap_or_else(|_| Code::Unconfirmed.because("The broker is stopping.").into())
}

/// Answers a call that another broker has authorized and forwarded.
pub(crate) async fn answer_forwarded_call(
    broker: &Broker,
    origin: &Origin,
    request: &RestRequest,
) -> Reply {
    match request.parse() {
        Ok(call) => route::answer_locally(broker, origin, &call)
            .await
            .unwrap_or_else(Reply::from),
        Err(refusal) => refusal.into(),
    }
}

fn check_enabled(broker: &Broker, image: &MetadataImage) -> Result<(), Refusal> {
    if image.needs_upgrade_for(Feature::Schemas) {
        let refusal = Feature::Schemas.refusal();
        return Err(Code::Disabled.because(format!("{refusal} and `ottla schema enable`")));
    }
    if !image.supports(Feature::Schemas) {
        return Err(Code::Unavailable.because(
            "The schema registry starts once all of the cluster's first nodes have started.",
        ));
    }
    if !is_enabled(&broker.config_layers(image, None)) {
        return Err(Code::Disabled.because(
            "The schema registry is turned off (schema.registry.enable=false): run \
             `ottla schema enable`.",
        ));
    }
    Ok(())
}

/// Whether the topic `name` must not be auto-created. This holds for `_schemas` while the built-in
/// schema registry is enabled. The registry would mistake an auto-created `_schemas` for the topic
/// of an external registry.
pub(crate) fn is_created_by_registry(broker: &Broker, image: &MetadataImage, name: &str) -> bool {
    name == TOPIC && check_enabled(broker, image).is_ok()
}

/// Returns a problem if some topics require valid schema ids but the broker cannot verify any id.
/// That happens when the schema registry is turned off or `_schemas` was deleted.
pub(crate) fn schema_validation_problem(broker: &Broker, image: &MetadataImage) -> Option<Problem> {
    let cause = if check_enabled(broker, image).is_err() {
        "the schema registry is turned off"
    } else if image.topics().by_name(TOPIC).is_none()
        && image.deletions().iter().any(|it| *it.name == *TOPIC)
    {
        "the topic _schemas was deleted"
    } else {
        return None;
    };
    let requires_ids = |id| {
        image
            .topic_overrides(id)
            .is_some_and(|it| Strategy::required_by(it) != [None, None])
    };
    let mut topics = image
        .topics()
        .iter()
        .filter(|it| requires_ids(it.id()))
        .peekable();
    topics.peek()?;
    let message = format!("{cause}, so the topics that require valid schema ids reject records");
    Some(
        Problem::new(problems::Code::SchemasNotServed, message)
            .affecting("topic", topics.map(|it| it.name().to_string())),
    )
}

fn authorize(broker: &Broker, origin: &Origin, call: &Call) -> Result<(), Refusal> {
    if call.change().is_some() && !origin.may_change {
        return Err(Code::Denied.because(
            "Over HTTP, other machines may only read this schema registry: set \
             schema.registry.anonymous=write, or require logins.",
        ));
    }
    let principal = &*origin.principal;
    let require = |operation, resource, what: &str| {
        let is_allowed = broker
            .security
            .access
            .authorize(origin.caller(), operation, resource);
        is_allowed.then_some(()).ok_or_else(|| {
            Code::Denied.because(format!(
                "{principal} needs an ACL that allows {operation} on {what}, and none that denies it."
            ))
        })
    };
    let name = call.subject().map(acl_name);
    match (call.operation(), call.subject().zip(name.as_deref())) {
        (Some(operation), Some((subject, name))) => require(
            operation,
            Resource::Topic(name),
            &format!("the subject {subject}"),
        )?,
        (Some(operation), None) => require(operation, Resource::Cluster, "the cluster")?,
        (None, _) => {}
    }
    if call.chooses_id() {
        require(
            Operation::AlterConfigs,
            Resource::Cluster,
            "the cluster in order to choose an id",
        )?;
    }
    // If _schemas belongs to an external registry, require read access to the topic. Otherwise a
    // client could read the schemas here, bypassing the external registry's access rules.
    let image = broker.metadata.load();
    if image.topics().by_name(TOPIC).is_some() && !image.is_registry_topic(TOPIC) {
        require(
            Operation::Read,
            Resource::Topic(TOPIC),
            "the topic _schemas until `ottla schema enable --take-over` has been run",
        )?;
    }
    Ok(())
}

async fn audit_call(
    cx: &Context,
    origin: &Origin,
    call: &Call,
    request: &RestRequest,
    reply: &Reply,
) {
    let Some((log, api)) = cx.broker.security.audit.as_ref().zip(call.change()) else {
        return;
    };
    let target = call.subject().map_or_else(
        || Resource::Cluster.to_string(),
        |it| format!("Subject:{it}"),
    );
    // Copy the body of a successful response to the audit log, but only up to its `guid` field. For
    // a new schema, that part has the schema's version and id.
    let outcome = reply
        .body
        .split(",\"guid\":")
        .next()
        .filter(|_| reply.is_success())
        .unwrap_or_default();
    let detail = format!(
        "{} {} {}",
        request.method,
        shortened(&request.target),
        shortened(outcome.trim_matches(['{', '}']))
    );
    let error = reply.error().map(|(code, _)| code);
    let name = error.map(|it| it.to_string());
    let act = Act {
        principal: shortened(&origin.principal),
        groups: &origin.groups,
        address: origin.address.to_string(),
        listener: &origin.listener,
        client_id: cx.client_id.as_deref().map(shortened),
        api,
        target: shortened(&target),
        detail: Some(detail.trim_end()),
        allowed: error != Some(Code::Denied as u64),
        error: name.as_deref(),
    };
    log.record(&[act]).await;
}
