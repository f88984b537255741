//! The schema registry's paths. This file finds out who calls and reads the body; the broker does the rest.

use http_body_util::{BodyExt as _, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_registry::{BODY_BYTES_MAX, Code, Refusal, Reply, is_registry_path};
use tokio::sync::Semaphore;

use super::guard::{CHALLENGE, Client, Guard};
use super::routes::{Response, header_contains, response};
use crate::broker::registry::{Origin, RestRequest};
use crate::config::registry::AnonymousAccess;
use crate::monitor::Monitor;

const OWN_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Calls with a body that are being read or answered.
const BODIES_MAX: usize = 64;

#[derive(Debug)]
pub(super) struct RegistryRoutes {
    bodies: Semaphore,
}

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
    response
}

impl RegistryRoutes {
    pub(super) fn new() -> Self {
        Self {
            bodies: Semaphore::new(BODIES_MAX),
        }
    }

    pub(super) async fn call(
        &self,
        (guard, monitor): (&Guard, &Monitor),
        request: &Parts,
        mut body: Incoming,
        client: &Client,
    ) -> Reply {
        let reply = self
            .try_call((guard, monitor), request, &mut body, client)
            .await;
        // A client that is still sending would see a reset connection instead of the refusal.
        while reply.is_err() && matches!(body.frame().await, Some(Ok(_))) {}
        reply.unwrap_or_else(Reply::from)
    }

    async fn try_call(
        &self,
        (guard, monitor): (&Guard, &Monitor),
        request: &Parts,
        body: &mut Incoming,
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
        let identity = guard
            .identify(&request.headers, &guard.for_data(client))
            .await
            .ok()
            .flatten();
        let identity = identity.ok_or_else(|| {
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
                .map(ToString::to_string)
                .unwrap_or_default(),
            body: bytes::Bytes::new(),
        };
        let _room;
        if matches!(*method, Method::POST | Method::PUT) {
            _room = self.bodies.acquire().await;
            let read = Limited::new(body, BODY_BYTES_MAX).collect().await;
            rest.body = read
                .map_err(|error| {
                    Code::TooLarge.because(format!(
                        "Cannot read the request, which may have at most {BODY_BYTES_MAX} bytes: \
                         {error}."
                    ))
                })?
                .to_bytes();
        }
        let origin = Origin {
            principal: identity.principal,
            address: client.address,
            listener: "HTTP".into(),
            may_change: access == AnonymousAccess::Write,
        };
        Ok(broker.call_registry(origin, rest).await)
    }
}
