//! The console's paths: its files, which hold no data and are for everybody, and `/console/api`.
//!
//! - Every call of the API is a POST of JSON. So a browser names the page's origin, and asks first
//!   if that is another one.
//! - The pages' policy lets them run only the console's own scripts, turn no text into markup, and
//!   be framed by nobody.

mod audit;
mod sign_in;

use std::sync::Arc;

use bytes::Bytes;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue};
use hyper::http::request::Parts;
use hyper::{Method, StatusCode};
use serde_json::{Value, json};

use super::admission::Lane;
use super::guard::{Client, Guard, TOO_EARLY, UNDECIDED};
use super::intake::{Intake, IntakeError};
use super::routes::{Page, Response, TEXT, header_contains, response};
use super::sessions::Sessions;
use crate::config::{ConsoleMode, Secret};
use crate::console::commands::Request;
use crate::console::{Console, Facts, Outcome, User, files};
use crate::metadata::acl::Operation;
use crate::security::authorizer::Resource;
use crate::security::groups;
use crate::security::users::{Identity, LoginError};

const JSON: &str = "application/json";
const SESSION: &str = "x-ottla-session";
/// Room for a record of 1 MiB, in base64, in a JSON text.
const BODY_BYTES_MAX: usize = 4 << 20;
const HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; script-src 'self' 'sha256-xpMFD/RxU42OdwduTWyl/4HRZkk3Fe8TkJTbrcYNDGw='; style-src 'self'; \
         img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
         require-trusted-types-for 'script'; trusted-types 'none'",
    ),
    ("cross-origin-resource-policy", "same-origin"),
    ("x-frame-options", "DENY"),
    ("referrer-policy", "same-origin"),
];

/// A status and what to tell the user.
type Refusal = (StatusCode, String);

impl From<IntakeError> for Refusal {
    fn from(error: IntakeError) -> Self {
        (error.status(), error.to_string())
    }
}

#[derive(Debug)]
pub(super) struct ConsoleRoutes {
    console: Arc<Console>,
    sessions: Sessions,
    /// Only pages of the listener's own origin can read it. See [`super::hosts`].
    secret: Secret,
}

impl ConsoleRoutes {
    pub(super) fn new(console: Arc<Console>, secret: Secret) -> Self {
        Self {
            console,
            sessions: Sessions::default(),
            secret,
        }
    }

    /// `None` if the request is not for the console. `/` is, if a browser asks.
    pub(super) async fn answer(
        &self,
        guard: &Guard,
        request: &Parts,
        intake: &mut Intake<'_>,
        client: &Client,
    ) -> Option<Response> {
        let name = match request.uri.path() {
            _ if guard.config.console == ConsoleMode::Off => return None,
            "/" if header_contains(request, ACCEPT, "text/html") => "index.html",
            path => path.strip_prefix("/console/")?,
        };
        let mut answer = if let Some(call) = name.strip_prefix("api/") {
            let is_json = request
                .headers
                .get(CONTENT_TYPE)
                .is_some_and(|kind| kind.as_bytes().starts_with(JSON.as_bytes()));
            let answer = if request.method == Method::POST && is_json {
                self.call(guard, call, request, intake, client).await
            } else {
                Err((StatusCode::BAD_REQUEST, format!("POST {JSON}")))
            };
            answer
                .unwrap_or_else(|(status, error)| json_response(status, &json!({ "error": error })))
        } else if name == "secret" && request.method == Method::GET {
            response(StatusCode::OK, TEXT, self.secret.expose().to_owned().into())
        } else {
            let (content_type, bytes) = files::find(name)
                .filter(|_| matches!(request.method, Method::GET | Method::HEAD))?;
            response(StatusCode::OK, content_type, Bytes::from_static(bytes))
        };
        for (name, value) in HEADERS {
            answer
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        Some(answer)
    }

    async fn call(
        &self,
        guard: &Guard,
        call: &str,
        request: &Parts,
        intake: &mut Intake<'_>,
        client: &Client,
    ) -> Result<Response, Refusal> {
        let client = &guard.for_data(client);
        let may_change = may_change(guard, client)?;
        if sign_in::CALLS.contains(&call) {
            let broker = self.console.serving_broker();
            return sign_in::answer(guard, broker, call, intake, client).await;
        }
        intake.enter(Lane::Console).await?;
        let answer = match call {
            "login" => {
                // From before the check: a password that is changed meanwhile ends the session.
                let passwords_of = guard.security.http.users.passwords();
                let identity = identify(guard, request, client).await?;
                let identity =
                    identity.ok_or_else(|| signed_out("wrong name, password or token"))?;
                let passwords = passwords_of(&identity.principal);
                audit::record(
                    guard,
                    client,
                    audit::Event::SignIn,
                    &identity.principal,
                    &identity.groups,
                )
                .await;
                json!({ "session": self.sessions.begin(identity, passwords) })
            }
            "logout" => {
                let user = self.user(guard, request, client).await;
                self.sessions.end(session_of(request).unwrap_or_default());
                if let Ok(user) = user {
                    audit::record(
                        guard,
                        client,
                        audit::Event::SignOut,
                        &user.principal,
                        &user.groups,
                    )
                    .await;
                }
                json!({})
            }
            "user" => {
                let user = self.user(guard, request, client).await?;
                let principal = &user.principal;
                let access = &guard.security.access;
                // A page that opens during the start should not hide anything for as long as it
                // stays open.
                let may = |operation| {
                    access.is_too_early_for(principal)
                        || access.permits(user.caller(), operation, Resource::Cluster)
                };
                json!({
                    "principal": &**principal,
                    "groups": groups::names(&user.groups),
                    "groups_unknown": groups::why_unknown(&user.groups),
                    "sees_cluster": may(Operation::Describe),
                    "sees_settings": may(Operation::DescribeConfigs),
                    "cluster_id": self.console.cluster_id(),
                    "may_change": may_change,
                    "has_outside_registry": self.console.has_outside_registry(),
                    "version": crate::VERSION,
                })
            }
            "run" => {
                let user = self.user(guard, request, client).await?;
                if guard.security.access.is_too_early_for(&user.principal) {
                    return Err((StatusCode::SERVICE_UNAVAILABLE, TOO_EARLY.to_owned()));
                }
                return self.run(user, may_change, intake).await;
            }
            _ => return Err((StatusCode::NOT_FOUND, "no such call".to_owned())),
        };
        Ok(json_response(StatusCode::OK, &answer))
    }

    /// Who makes a call: the owner of its session, of its certificate, or of its token. A password
    /// counts only for `login`, because it may be that of a proxy in front of the node.
    async fn user(&self, guard: &Guard, request: &Parts, client: &Client) -> Result<User, Refusal> {
        let mut known = session_of(request)
            .and_then(|token| self.sessions.identity(&guard.security, token))
            .or_else(|| guard.without_login(client).map(Identity::named));
        let scheme = request.headers.get(AUTHORIZATION);
        let scheme = scheme.and_then(|it| it.as_bytes().first_chunk());
        if known.is_none() && scheme.is_some_and(|it: &[u8; 7]| it.eq_ignore_ascii_case(b"bearer "))
        {
            known = identify(guard, request, client).await?;
        }
        let identity = known.ok_or_else(|| signed_out("sign in"))?;
        Ok(User {
            principal: identity.principal,
            address: client.address,
            groups: identity.groups,
        })
    }

    async fn run(
        &self,
        user: User,
        may_change: bool,
        intake: &mut Intake<'_>,
    ) -> Result<Response, Refusal> {
        let bad = |why: String| (StatusCode::BAD_REQUEST, why);
        let body = intake.read_body(Lane::Console, BODY_BYTES_MAX).await?;
        let request: Request =
            serde_json::from_slice(&body).map_err(|error| bad(error.to_string()))?;
        let line = request.command_line().map_err(bad)?;
        if line.is_change && !may_change {
            return Err((
                StatusCode::FORBIDDEN,
                "this console only reads: set http.console=write to allow changes".to_owned(),
            ));
        }
        if !line.is_change
            && let Some((topic, kind)) = request.coordinator_topic()
            && self.console.lacks_topic(topic)
        {
            let error = format!("this {kind} does not exist: the cluster has none yet");
            let outcome = json!({ "report": null, "messages": [], "error": error, "facts": Facts::default() });
            return Ok(json_response(StatusCode::OK, &outcome));
        }
        let ran = self
            .console
            .run(user, line.arguments, request.input.into_bytes())
            .await;
        let (
            Outcome {
                report,
                messages,
                error,
                facts,
            },
            permit,
        ) = ran.map_err(|why| (StatusCode::SERVICE_UNAVAILABLE, why))?;
        let report = String::from_utf8_lossy(if report.is_empty() { b"null" } else { &report });
        let text = format!(
            "{{\"report\":{report},\"messages\":{},\"error\":{},\"facts\":{}}}",
            json!(messages),
            json!(error),
            json!(facts)
        );
        Ok(response(
            StatusCode::OK,
            JSON,
            Bytes::from_owner(Page {
                text,
                _permit: permit,
            }),
        ))
    }
}

fn session_of(request: &Parts) -> Option<&str> {
    request.headers.get(SESSION)?.to_str().ok()
}

fn signed_out(why: &str) -> Refusal {
    (StatusCode::UNAUTHORIZED, why.to_owned())
}

/// `None` if the request has no login, or a wrong one.
async fn identify(
    guard: &Guard,
    request: &Parts,
    client: &Client,
) -> Result<Option<Identity>, Refusal> {
    match guard.identify(&request.headers, client).await {
        Ok(identity) => Ok(identity),
        Err(LoginError::Refused(_)) => Ok(None),
        Err(LoginError::Undecided(_)) => {
            Err((StatusCode::SERVICE_UNAVAILABLE, UNDECIDED.to_owned()))
        }
    }
}

/// Whether the request only reads one of the console's files.
pub(super) fn is_file(request: &Parts) -> bool {
    let name = request.uri.path().strip_prefix("/console/");
    request.method == Method::GET && name.and_then(files::find).is_some()
}

/// Whether the console changes things for this client; an error if it shows it nothing.
fn may_change(guard: &Guard, client: &Client) -> Result<bool, Refusal> {
    match guard.config.console {
        ConsoleMode::Write => Ok(true),
        ConsoleMode::Auto if guard.has_logins() => Ok(true),
        // A port that was opened for Prometheus must not give records away.
        ConsoleMode::Auto if !client.is_local => Err((
            StatusCode::FORBIDDEN,
            "this cluster has no users, so its console is available only on the node's own machine: set http.console=read \
             or write to open it to everyone who can reach it".to_owned(),
        )),
        ConsoleMode::Auto | ConsoleMode::Read | ConsoleMode::Off => Ok(false),
    }
}

fn json_response(status: StatusCode, value: &Value) -> Response {
    response(status, JSON, value.to_string().into())
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::digest::{SHA256, digest};
    use base64::Engine as _;
    use base64::engine::general_purpose::STANDARD as BASE64;

    use super::*;

    #[test]
    fn the_content_policy_allows_the_script_in_the_page() {
        let (_, page) = files::find("index.html").unwrap();
        let (_, rest) = str::from_utf8(page)
            .unwrap()
            .split_once("<script>")
            .unwrap();
        let (script, _) = rest.split_once("</script>").unwrap();
        let hash = BASE64.encode(digest(&SHA256, script.as_bytes()));
        let (_, policy) = HEADERS[0];
        assert!(policy.contains(&format!("'sha256-{hash}'")), "{hash}");
    }
}
