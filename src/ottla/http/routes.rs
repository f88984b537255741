//! From a path to its answer.

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::Full;
use hyper::header::{
    ALLOW, AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderName, HeaderValue, WWW_AUTHENTICATE,
    X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use ottla_registry::Code;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::admission::Lane;
use super::console::{self, ConsoleRoutes};
use super::guard::{CHALLENGE, Client, Guard, Kind, UNDECIDED, Verdict};
use super::hosts::Hosts;
use super::intake::Intake;
use super::produce::{self, ProduceRoutes};
use super::registry;
use crate::config::Secret;
use crate::console::Console;
use crate::monitor::dump;
use crate::monitor::{Health, Monitor, Names, Scope};
use crate::security::nonce;

/// Pages of one kind that are being made or sent.
const PAGES_MAX: usize = 3;
pub(super) const TEXT: &str = "text/plain; charset=utf-8";
const METRICS: &str = "text/plain; version=0.0.4; charset=utf-8";
const INDEX: &str = "\
/                    in a browser: the console
/metrics             metrics of this node, for Prometheus
/metrics/partitions  those by topic and partition
/subjects            the schema registry, with Confluent's REST API
/topics/TOPIC        POST writes a record; also the produce calls of Confluent's REST Proxy
/livez               the process answers
/startupz            it has started and recovered its logs
/readyz              it is in sync: the next node may be restarted";

pub(super) type Response = hyper::Response<Full<Bytes>>;

#[derive(Debug)]
pub(super) struct Routes {
    hosts: Hosts,
    pub(super) guard: Guard,
    monitor: Arc<Monitor>,
    console: ConsoleRoutes,
    produce: ProduceRoutes,
    /// Each kind has its own permits: alerts and bundles do not wait for slow readers of large
    /// pages.
    node_pages: Arc<Semaphore>,
    partition_pages: Arc<Semaphore>,
    dumps: Arc<Semaphore>,
}

/// A page that holds its permit until it is sent.
pub(super) struct Page {
    pub(super) text: String,
    pub(super) _permit: OwnedSemaphorePermit,
}

impl AsRef<[u8]> for Page {
    fn as_ref(&self) -> &[u8] {
        self.text.as_bytes()
    }
}

impl Routes {
    pub(super) fn new(
        host_names: Vec<String>,
        guard: Guard,
        monitor: Arc<Monitor>,
        console: Arc<Console>,
    ) -> Self {
        let secret = Secret::from(nonce());
        Self {
            hosts: Hosts::new(host_names, secret.clone()),
            guard,
            produce: ProduceRoutes::new(monitor.clone(), console.clone()),
            monitor,
            console: ConsoleRoutes::new(console, secret),
            node_pages: Arc::new(Semaphore::new(PAGES_MAX)),
            partition_pages: Arc::new(Semaphore::new(PAGES_MAX)),
            dumps: Arc::new(Semaphore::new(PAGES_MAX)),
        }
    }

    pub(super) async fn answer(
        &self,
        request: &Parts,
        intake: &mut Intake<'_>,
        client: &Client,
    ) -> Response {
        let checked = self
            .hosts
            .check(&request.headers, console::is_file(request));
        if self.guard.config.serves_only_registry || registry::is_wanted(request) {
            let reply = match checked {
                Ok(()) => registry::call(&self.guard, &self.monitor, request, intake, client)
                    .await
                    .unwrap_or_else(Into::into),
                Err(reason) => Code::Denied.because(reason).into(),
            };
            return registry::respond(request, reply);
        }
        if produce::is_own_path(request.uri.path()) {
            return match checked {
                Ok(()) => {
                    self.produce
                        .answer(&self.guard, request, intake, client)
                        .await
                }
                Err(reason) => produce::denied(request, reason),
            };
        }
        if let Err(reason) = checked {
            return text(StatusCode::FORBIDDEN, &reason);
        }
        if let Some(answer) = self
            .console
            .answer(&self.guard, request, intake, client)
            .await
        {
            return answer;
        }
        let query = request.uri.query().unwrap_or_default();
        let path = request.uri.path().trim_end_matches('/');
        let kind = match path {
            "" | "/livez" | "/startupz" | "/readyz" => Kind::Health,
            "/metrics" | "/metrics/partitions" => Kind::Metrics,
            _ => Kind::Other,
        };
        if ![Method::GET, Method::HEAD].contains(&request.method) {
            return refuse_method(path, kind);
        }
        let entered = match kind {
            Kind::Health if request.headers.contains_key(AUTHORIZATION) => {
                intake.enter(Lane::Probes).await
            }
            Kind::Health => Ok(()),
            Kind::Metrics | Kind::Other => intake.enter(Lane::Monitoring).await,
        };
        let is_open_probe = kind == Kind::Health && self.guard.config.is_health_anonymous;
        let verdict = match entered {
            Ok(()) => self.guard.judge(&request.headers, client, kind).await,
            // Its login would only have added the reasons.
            Err(_) if is_open_probe => Verdict::StatusOnly,
            Err(error) => return text(error.status(), &error.to_string()),
        };
        let has_reasons = match verdict {
            Verdict::Allowed => true,
            Verdict::StatusOnly => false,
            Verdict::Denied(reason) => return text(StatusCode::FORBIDDEN, &reason),
            Verdict::Undecided => return text(StatusCode::SERVICE_UNAVAILABLE, UNDECIDED),
            Verdict::Unauthenticated => {
                let mut refusal = text(
                    StatusCode::UNAUTHORIZED,
                    "log in with a user's password, a token or a certificate",
                );
                let challenge = HeaderValue::from_static(CHALLENGE);
                refusal.headers_mut().insert(WWW_AUTHENTICATE, challenge);
                return refusal;
            }
        };
        let probe = |health: &Health| probe(health, has_reasons);
        let page = match path {
            "" => return text(StatusCode::OK, INDEX),
            "/livez" => return probe(&self.monitor.liveness()),
            "/startupz" => return probe(&self.monitor.startup()),
            "/readyz" => return probe(&self.monitor.readiness()),
            "/metrics" => self.metrics(Scope::Node, query).await,
            "/metrics/partitions" => self.metrics(Scope::Partitions, query).await,
            path => {
                self.dump(path, client.is_local || self.guard.has_logins())
                    .await
            }
        };
        page.unwrap_or_else(|| text(StatusCode::SERVICE_UNAVAILABLE, "the node is stopping"))
    }

    async fn metrics(&self, scope: Scope, query: &str) -> Option<Response> {
        let names = match query
            .split('&')
            .find_map(|pair| pair.strip_prefix("names="))
        {
            None | Some("all") => Names::All,
            Some("ottla") => Names::Ottla,
            Some("kafka") => Names::Kafka,
            Some(_) => {
                return Some(text(
                    StatusCode::BAD_REQUEST,
                    "names must be ottla, kafka or all",
                ));
            }
        };
        let permits = match scope {
            Scope::Node => &self.node_pages,
            Scope::Partitions => &self.partition_pages,
        };
        let permit = permits.clone().acquire_owned().await.ok()?;
        let groups = self.monitor.groups().await;
        self.page(permit, METRICS, move |monitor| {
            monitor.metrics(scope, names, &groups)
        })
        .await
    }

    async fn dump(&self, path: &str, is_trusted: bool) -> Option<Response> {
        let Some((_, dump)) = dump::DUMPS
            .into_iter()
            .find(|(name, _)| path.strip_prefix("/debug/") == Some(name))
        else {
            return Some(text(
                StatusCode::NOT_FOUND,
                &format!("no such page; there are:\n{INDEX}"),
            ));
        };
        if !is_trusted {
            return Some(text(
                StatusCode::FORBIDDEN,
                "this page is served to the node's own machine only: run `ottla debug bundle` there",
            ));
        }
        let permit = self.dumps.clone().acquire_owned().await.ok()?;
        self.page(permit, TEXT, dump).await
    }

    async fn page(
        &self,
        permit: OwnedSemaphorePermit,
        content_type: &'static str,
        make: impl FnOnce(&Monitor) -> String + Send + 'static,
    ) -> Option<Response> {
        let monitor = self.monitor.clone();
        let page = tokio::task::spawn_blocking(move || Page {
            text: make(&monitor),
            _permit: permit,
        });
        Some(response(
            StatusCode::OK,
            content_type,
            Bytes::from_owner(page.await.ok()?),
        ))
    }
}

/// The answer to a method other than GET and HEAD, outside the paths that take one.
fn refuse_method(path: &str, kind: Kind) -> Response {
    let is_page =
        kind != Kind::Other || path.starts_with("/debug/") || path.starts_with("/console/");
    if !is_page {
        return text(
            StatusCode::NOT_FOUND,
            "no such path; to write a record, POST to /topics/NAME",
        );
    }
    let mut refusal = text(StatusCode::METHOD_NOT_ALLOWED, "use GET or HEAD");
    refusal
        .headers_mut()
        .insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
    refusal
}

fn probe(health: &Health, has_reasons: bool) -> Response {
    let status = if health.ok {
        StatusCode::OK
    } else {
        StatusCode::SERVICE_UNAVAILABLE
    };
    let body = if has_reasons {
        serde_json::json!(health)
    } else {
        serde_json::json!({ "ok": health.ok })
    };
    response(status, "application/json", format!("{body}\n").into())
}

fn text(status: StatusCode, text: &str) -> Response {
    response(status, TEXT, format!("{text}\n").into())
}

pub(super) fn header_contains(request: &Parts, name: HeaderName, text: &str) -> bool {
    let value = request.headers.get(name).and_then(|it| it.to_str().ok());
    value.is_some_and(|it| it.contains(text))
}

pub(super) fn response(status: StatusCode, content_type: &'static str, body: Bytes) -> Response {
    let mut response = Response::new(Full::new(body));
    *response.status_mut() = status;
    for (name, value) in [
        (CONTENT_TYPE, content_type),
        (CACHE_CONTROL, "no-store"),
        (X_CONTENT_TYPE_OPTIONS, "nosniff"),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}
