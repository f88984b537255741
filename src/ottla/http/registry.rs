//! The schema registry's paths. This file finds out who calls and reads the body; the broker does
//! the rest.

use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue, RETRY_AFTER, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_registry::{BODY_BYTES_MAX, Code, Refusal, Reply, is_registry_path};

use super::admission::Lane;
use super::guard::{CHALLENGE, Client, Guard, UNDECIDED};
use super::intake::{Intake, IntakeError, RETRY_AFTER_SECONDS};
use super::routes::{Response, header_contains, response};
use crate::broker::registry::{Origin, RestRequest};
use crate::config::registry::AnonymousAccess;
use crate::monitor::Monitor;
use crate::security::users::LoginError;

const OWN_TYPE: &str = "application/vnd.schemaregistry.v1+json";

/// `/` belongs to the registry if a registry's client asks for it.
pub(super) fn is_wanted(request: &Parts) -> bool {
    let path = request.uri.path();
    is_registry_path(path)
        || (path == "/"
            && [ACCEPT, CONTENT_TYPE]
                .into_iter()
                .any(|it| header_contains(request, it, "schemaregistry")))
}

pub(super) fn respond(request: &Parts, reply: Reply) -> Response {
    let is_plain = header_contains(request, ACCEPT, "application/json")
        && !header_contains(request, ACCEPT, "schemaregistry");
    let status = StatusCode::from_u16(reply.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    let mut response = response(
        status,
        if is_plain {
            "application/json"
        } else {
            OWN_TYPE
        },
        reply.body.into(),
    );
    if status == StatusCode::UNAUTHORIZED {
        response
            .headers_mut()
            .insert(WWW_AUTHENTICATE, HeaderValue::from_static(CHALLENGE));
    }
    if status == StatusCode::SERVICE_UNAVAILABLE {
        response
            .headers_mut()
            .insert(RETRY_AFTER, RETRY_AFTER_SECONDS);
    }
    response
}

impl From<IntakeError> for Refusal {
    fn from(error: IntakeError) -> Self {
        let code = match error {
            IntakeError::Busy(_) => Code::Unavailable,
            IntakeError::TooLarge(_) => Code::TooLarge,
            IntakeError::TooSlow(_) | IntakeError::Broken(_) => Code::BadRequest,
        };
        code.because(format!("The call was refused: {error}."))
    }
}

pub(super) async fn call(
    guard: &Guard,
    monitor: &Monitor,
    request: &Parts,
    intake: &mut Intake<'_>,
    client: &Client,
) -> Result<Reply, Refusal> {
    let broker = monitor.serving_broker().ok_or_else(|| {
        Code::Unavailable.because(
            "This node is still starting; its log and /startupz show what it is waiting for.",
        )
    })?;
    if !broker.config.roles.is_broker {
        return Err(Code::Disabled
            .because("This node is only a controller: use the schema registry of a broker."));
    }
    let access = if guard.has_logins() || client.is_local {
        AnonymousAccess::Write
    } else {
        broker.config.registry.anonymous
    };
    if access == AnonymousAccess::None {
        return Err(Code::Denied.because(
            "This cluster has no logins, so its schema registry's HTTP API serves only the \
             node's own machine: set schema.registry.anonymous=read or write to open it to \
             everyone who can reach it.",
        ));
    }
    intake.enter(Lane::Registry).await?;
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
    let method = if request.method == Method::HEAD {
        &Method::GET
    } else {
        &request.method
    };
    let mut rest = RestRequest {
        method: method.to_string(),
        target: request
            .uri
            .path_and_query()
            .map_or_default(ToString::to_string),
        body: bytes::Bytes::new(),
    };
    if matches!(*method, Method::POST | Method::PUT) {
        rest.body = intake.read_body(Lane::Registry, BODY_BYTES_MAX).await?;
    }
    let origin = Origin {
        principal: identity.principal,
        groups: identity.groups,
        address: client.address,
        listener: "HTTP".into(),
        may_change: access == AnonymousAccess::Write,
    };
    Ok(broker.call_registry(origin, rest).await)
}
