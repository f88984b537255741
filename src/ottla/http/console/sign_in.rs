//! The console's calls with which a person signs in through the identity provider
//! (docs/formats/sign-in.md). They need no login, so each has a small body and a lane of its own.

use std::time::Duration;

use hyper::StatusCode;
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::super::admission::Lane;
use super::super::guard::{Client, Guard};
use super::super::intake::Intake;
use super::super::routes::Response;
use super::audit::{self, Event};
use super::{Refusal, json_response};
use crate::broker::Broker;
use crate::clock;
use crate::config::{Bracketed, Secret};
use crate::metadata::feature::Feature;
use crate::security::groups;
use crate::security::provider::{Attempt, Grant, Holder, Provider, SignInError};

pub(super) const CALLS: [&str; 5] = ["provider", "begin", "finish", "renew", "revoke"];
/// Room for a code or a sealed refresh token.
const BODY_BYTES_MAX: usize = 32 << 10;
/// A stranger who sends no body holds a place in the lane for this long.
const BODY_WITHIN: Duration = Duration::from_secs(2);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Begin {
    holder: Holder,
    console: Option<String>,
    #[serde(default)]
    online: bool,
    challenge: String,
    state: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Finish {
    holder: Holder,
    console: Option<String>,
    #[serde(default)]
    online: bool,
    code: String,
    verifier: String,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Sealed {
    renewal: String,
}

/// Answers one of [`CALLS`]. `broker` is `None` while the node starts.
pub(super) async fn answer(
    guard: &Guard,
    broker: Option<&Broker>,
    call: &str,
    intake: &mut Intake<'_>,
    client: &Client,
) -> Result<Response, Refusal> {
    let Some(provider) = guard.security.provider() else {
        let reason = "this node has no identity provider: see docs/company-login.md";
        return Err((StatusCode::NOT_FOUND, reason.to_owned()));
    };
    let Some(broker) = broker else {
        let reason = "this node is still starting: try again";
        return Err((StatusCode::SERVICE_UNAVAILABLE, reason.to_owned()));
    };
    // Until then, another node may run a release that knows neither these calls nor the token.
    let level = broker.metadata.load().feature_level();
    if Feature::Groups.needs_upgrade_from(level) {
        let refusal = Feature::Groups.refusal_of("the company's login").at(level);
        return Err((StatusCode::NOT_FOUND, refusal.to_string()));
    }
    intake.enter(Lane::SignIn).await?;
    let body = intake
        .read_body_within(BODY_WITHIN, Lane::SignIn, BODY_BYTES_MAX)
        .await?;
    let error = match step(guard, provider, broker, client, call, &body).await {
        Ok(answer) => return Ok(json_response(StatusCode::OK, &answer)),
        Err(error) => error,
    };
    tracing::warn!(peer = %client.address, call, reason = %error, "a step of a sign-in has failed");
    let (status, renewal) = match &error {
        SignInError::Malformed(_) => (StatusCode::BAD_REQUEST, None),
        SignInError::Refused(_) | SignInError::Offline(_) => (StatusCode::UNAUTHORIZED, None),
        SignInError::Unavailable { renewal, .. } => {
            (StatusCode::SERVICE_UNAVAILABLE, renewal.as_ref())
        }
    };
    let answer = json!({
        "error": error.to_string(),
        "renewal": renewal.map(Secret::expose),
        "try_online": matches!(error, SignInError::Offline(_)),
    });
    Ok(json_response(status, &answer))
}

async fn step(
    guard: &Guard,
    provider: &Provider,
    broker: &Broker,
    client: &Client,
    call: &str,
    body: &[u8],
) -> Result<Value, SignInError> {
    let cluster_id = &broker.cluster_id(&broker.metadata.load()).to_owned();
    Ok(match call {
        "begin" => {
            let asked: Begin = parse(body)?;
            let attempt = Attempt {
                holder: asked.holder,
                console: asked.console,
                is_online: asked.online,
            };
            json!({ "url": provider.begin(&attempt, &asked.challenge, &asked.state).await? })
        }
        "finish" => {
            let asked: Finish = parse(body)?;
            let attempt = Attempt {
                holder: asked.holder,
                console: asked.console,
                is_online: asked.online,
            };
            let grant = provider.finish(cluster_id, &attempt, &asked.code, &asked.verifier);
            let mut grant = grant.await?;
            let identity = &mut grant.identity;
            let users = &guard.security.http.users;
            users
                .update_groups(identity)
                .map_err(|it| SignInError::Refused(it.0))?;
            audit::record(
                guard,
                client,
                Event::SignIn,
                &identity.principal,
                &identity.groups,
            )
            .await;
            let mut answer = describe(&grant, provider);
            answer["groups_unknown"] = json!(groups::why_unknown(&grant.identity.groups));
            answer["listeners"] = listeners_for_people(broker);
            answer
        }
        "renew" => {
            let Sealed { renewal } = parse(body)?;
            describe(&provider.renew(cluster_id, &renewal).await?, provider)
        }
        "revoke" => {
            let Sealed { renewal } = parse(body)?;
            let revocation = provider.revoke(cluster_id, &renewal).await?;
            if let Some(principal) = &revocation.principal {
                let has_failed = revocation.outcome.is_err();
                let event = if has_failed {
                    Event::FailedSignOut
                } else {
                    Event::SignOut
                };
                audit::record(guard, client, event, principal, &[]).await;
            }
            json!({ "revoked": revocation.outcome? })
        }
        _ => {
            let urls = provider.console_urls();
            json!({ "console_url": urls.first(), "console_urls": urls })
        }
    })
}

/// A3: the parser's message could quote a code.
fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, SignInError> {
    serde_json::from_slice(body)
        .map_err(|_| SignInError::Malformed("the body does not have the fields of this call"))
}

/// The times are relative, because the caller's clock may be wrong.
fn describe(grant: &Grant, provider: &Provider) -> Value {
    let now = clock::wall().as_millis();
    let left = grant
        .identity
        .expires
        .map(|end| end.as_millis().saturating_sub(now));
    json!({
        "token": grant.token.expose(),
        "renewal": grant.renewal.as_ref().map(Secret::expose),
        "lifetime_ms": left.map(|left| left.max(0)),
        "renewable_ms": grant.ends_ms.saturating_sub(now).max(0),
        "principal": &*grant.identity.principal,
        "console_urls": provider.console_urls(),
    })
}

/// Where `ottla login` finds brokers that accept the token. A listener that replicates comes last,
/// because people's machines often cannot reach it.
fn listeners_for_people(broker: &Broker) -> Value {
    let image = broker.metadata.load();
    let all = broker.config.security.listeners.iter();
    let mut accepting: Vec<_> = all.filter(|it| it.sasl.accepts_provider).collect();
    accepting.sort_by_key(|it| it.name == broker.config.inter_broker_listener);
    let described = accepting.into_iter().map(|listener| {
        let brokers = image.brokers().iter();
        let endpoints = brokers.filter_map(|it| it.endpoint(&listener.name));
        let addresses = endpoints.map(|it| format!("{}:{}", Bracketed(&it.host), it.port));
        json!({ "brokers": addresses.collect::<Vec<_>>(), "tls": listener.tls.is_some() })
    });
    described.collect()
}
