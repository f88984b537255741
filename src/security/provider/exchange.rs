//! The steps of a sign-in: the authorization code flow with PKCE (OpenID Connect Core 3.1, RFC 7636),
//! renewal and revocation.
//!
//! - The caller keeps the verifier and the state. The challenge is also the nonce, so the node can
//!   check a token against the verifier without having stored anything.
//! - Only the provider's refusal of the grant, an unreadable seal or the rules for people end a
//!   login. Every other failure may pass.
//! - No error contains a code, a token or a secret (A3).

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ottla_config::Secret;
use ottla_telemetry::clock;
use reqwest::Url;
use serde::Deserialize;
use serde_json::Value;
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::time::{sleep, timeout};

use super::discovery::Endpoints;
use super::failure::{Cause, Failure};
use super::seal::Renewal;
use super::{Provider, rules};
use crate::oauth;
use crate::token::Unverified;
use crate::users::{Identity, LoginError};

/// How long a call waits for the endpoints, and for its turn.
const WAIT_MAX: Duration = Duration::from_secs(3);
/// A late answer may have the only copy of a rotated refresh token. So the node waits almost as long
/// as a command of release 0.1.7 does.
const ANSWER_WITHIN: Duration = Duration::from_secs(18);
/// How long the provider counts as reachable after it has answered.
const CONFIRMED_FOR: Duration = Duration::from_secs(5);
/// A refused code keeps its turn for this long, which limits what strangers can make the node send.
const REFUSAL_DELAY: Duration = Duration::from_millis(100);
const SECRET_FIELDS: [&str; 4] = ["code", "code_verifier", "refresh_token", "token"];
const NO_ID_TOKEN: &str =
    "the provider has sent no ID token: let it send one with each code and each renewal";
const STATE_BYTES_MAX: usize = 200;
const CHALLENGE_BYTES: usize = 43;
/// RFC 7636, section 4.1.
const VERIFIER_BYTES: std::ops::RangeInclusive<usize> = 43..=128;

/// Who keeps a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Holder {
    /// A tab of the console.
    Page,
    /// A profile of the command line.
    Command,
}

impl Holder {
    /// The time after which a login is no longer renewed.
    const fn login_lifetime(self) -> Duration {
        match self {
            Self::Page => Duration::from_hours(12),
            Self::Command => Duration::from_hours(30 * 24),
        }
    }
}

/// What a caller says about its sign-in, in the same way when it begins and when it finishes.
#[derive(Clone, Debug)]
pub struct Attempt {
    pub holder: Holder,
    /// One of the consoles' URLs. The default is the first.
    pub console: Option<String>,
    /// The provider has refused this person offline access.
    pub is_online: bool,
}

impl Attempt {
    fn is_offline(&self) -> bool {
        self.holder == Holder::Command && !self.is_online
    }
}

/// The end of a login that its holder has given up.
#[derive(Debug)]
pub struct Revocation {
    /// `None` if the login had already reached its maximum age.
    pub principal: Option<String>,
    /// `Ok(false)` if the provider offers no revocation.
    pub outcome: Result<bool, SignInError>,
}

/// What a sign-in or a renewal yields.
#[derive(Debug)]
pub struct Grant {
    pub token: Secret,
    pub identity: Identity,
    /// The sealed refresh token, if the provider has issued one.
    pub renewal: Option<Secret>,
    /// When renewals end, in milliseconds since 1970.
    pub ends_ms: i64,
}

/// Why a step has failed. The text is for the person.
#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    #[error("{0}")]
    Malformed(&'static str),
    /// The person has to sign in again, or may not.
    #[error("{0}")]
    Refused(String),
    /// The provider has refused a sign-in with offline access, and may allow one without.
    #[error("the provider refuses a sign-in with offline access ({0})")]
    Offline(String),
    /// A later attempt may succeed.
    #[error("{reason}")]
    Unavailable {
        reason: String,
        /// Replaces the caller's renewal, which the provider has already used up.
        renewal: Option<Secret>,
    },
}

fn unavailable(reason: impl std::fmt::Display) -> SignInError {
    SignInError::Unavailable {
        reason: format!(
            "the identity provider cannot be used now ({reason}); if that lasts, an operator can run `ottla doctor`"
        ),
        renewal: None,
    }
}

fn refused(reason: impl std::fmt::Display) -> SignInError {
    SignInError::Refused(reason.to_string())
}

/// The PKCE challenge of a verifier, by the method S256.
pub fn challenge_of(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&SHA256, verifier.as_bytes()))
}

fn is_unreserved(text: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~".contains(&byte);
    text.bytes().all(is_plain)
}

async fn turn(turns: &Semaphore) -> Result<SemaphorePermit<'_>, SignInError> {
    match timeout(WAIT_MAX, turns.acquire()).await {
        Ok(Ok(turn)) => Ok(turn),
        _ => Err(unavailable("too many sign-ins are waiting for it")),
    }
}

impl Provider {
    /// Returns the provider's URL at which the person signs in.
    ///
    /// # Errors
    /// [`SignInError`].
    pub async fn begin(
        &self,
        attempt: &Attempt,
        challenge: &str,
        state: &str,
    ) -> Result<String, SignInError> {
        let console = self.redirect_uri(attempt)?;
        if challenge.len() != CHALLENGE_BYTES || !is_unreserved(challenge) {
            return Err(SignInError::Malformed("the challenge is not one of S256"));
        }
        if !(1..=STATE_BYTES_MAX).contains(&state.len()) || !is_unreserved(state) {
            return Err(SignInError::Malformed(
                "the state is not a short, plain text",
            ));
        }
        self.confirm_presence().await?;
        let endpoints = self.endpoints().await?;
        Ok(self
            .authorization_url(&endpoints, console, attempt.is_offline(), challenge, state)
            .into())
    }

    /// A4: a caller can only choose among the operator's URLs.
    fn redirect_uri(&self, attempt: &Attempt) -> Result<&str, SignInError> {
        let mut listed = self.console_urls().iter();
        let chosen = listed.find(|it| attempt.console.as_ref().is_none_or(|own| own == *it));
        let unlisted = SignInError::Malformed("the console is not in this node's oidc.console.url");
        Ok(chosen.ok_or(unlisted)?)
    }

    pub(super) fn authorization_url(
        &self,
        endpoints: &Endpoints,
        console: &str,
        is_offline: bool,
        challenge: &str,
        state: &str,
    ) -> Url {
        let mut url = endpoints.authorization.clone();
        let mut query = url.query_pairs_mut();
        query.extend_pairs([
            ("response_type", "code"),
            ("client_id", &self.config.client_id),
            ("redirect_uri", console),
            ("scope", &self.scope(endpoints, is_offline)),
            ("state", state),
            ("nonce", challenge),
            ("code_challenge", challenge),
            ("code_challenge_method", "S256"),
        ]);
        if endpoints.offers_fragment {
            query.append_pair("response_mode", "fragment");
        }
        if is_offline {
            // Google's way to ask for offline access, and that of section 11 of the specification.
            query.append_pair("access_type", "offline");
            if endpoints.takes_consent_prompt {
                query.append_pair("prompt", "consent");
            }
        }
        drop(query);
        url
    }

    fn scope(&self, endpoints: &Endpoints, is_offline: bool) -> String {
        let scope = self.config.scopes.join(" ");
        if is_offline && endpoints.offers_offline_scope {
            return scope + " offline_access";
        }
        scope
    }

    /// Exchanges the code that the provider has sent to the console's page.
    ///
    /// # Errors
    /// [`SignInError`].
    pub async fn finish(
        &self,
        cluster_id: &str,
        attempt: &Attempt,
        code: &str,
        verifier: &str,
    ) -> Result<Grant, SignInError> {
        if !VERIFIER_BYTES.contains(&verifier.len()) || !is_unreserved(verifier) {
            return Err(SignInError::Malformed("the verifier is not one of PKCE"));
        }
        let console = self.redirect_uri(attempt)?;
        let endpoints = self.endpoints().await?;
        let turn = turn(&self.code_turns).await?;
        let answer = self.send_code(&endpoints, console, code, verifier).await;
        if answer.is_err() {
            sleep(REFUSAL_DELAY).await;
        }
        drop(turn);
        let answer = answer.map_err(|failure| self.explain_refused_code(&failure, attempt))?;
        // A renewal may ask only for the scopes that were granted.
        let granted = answer["scope"].as_str();
        let granted = granted.filter(|scope| scope.split(' ').any(|it| it == "openid"));
        // Anybody with an account can get such an answer, by changing the scope in the address.
        if granted.is_none() && answer["id_token"].is_null() && answer["access_token"].is_string() {
            return Err(refused(NO_ID_TOKEN));
        }
        let text = self.id_token(&answer)?;
        let token = Unverified::parse(text).map_err(|error| self.unusable(error))?;
        let identity = self.verify_granted(&token, None).await?;
        let nonce = challenge_of(verifier);
        if token.claims["nonce"] != nonce {
            return Err(refused(
                "the code belongs to another sign-in: sign in again",
            ));
        }
        let asked = self.scope(&endpoints, attempt.is_offline());
        let ends = clock::wall().saturating_add(attempt.holder.login_lifetime());
        let renewal = answer["refresh_token"]
            .as_str()
            .map(|refresh_token| Renewal {
                refresh_token: refresh_token.to_owned(),
                scope: granted.map_or(asked, str::to_owned),
                subject: token.claims["sub"].as_str().unwrap_or_default().to_owned(),
                nonce,
                ends_ms: ends.as_millis(),
                principal: Some(identity.principal.to_string()),
            });
        self.note_success();
        Ok(Grant {
            token: text.to_owned().into(),
            identity,
            renewal: renewal.and_then(|it| self.seal(cluster_id, &it)),
            ends_ms: ends.as_millis(),
        })
    }

    pub(super) async fn send_code(
        &self,
        endpoints: &Endpoints,
        console: &str,
        code: &str,
        verifier: &str,
    ) -> Result<Value, Failure> {
        let form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("code_verifier", verifier),
            ("redirect_uri", console),
        ];
        self.send(endpoints, &endpoints.token, form).await
    }

    /// Anybody can send a code, so only the probe may conclude that something is wrong.
    fn explain_refused_code(&self, failure: &Failure, attempt: &Attempt) -> SignInError {
        if failure.cause != Cause::Grant {
            self.suspicion.notify_one();
        }
        match failure.cause {
            Cause::Grant => refused(format!(
                "the code is wrong, used or expired ({failure}): sign in again"
            )),
            Cause::Other if attempt.is_offline() => SignInError::Offline(failure.to_string()),
            Cause::Other => refused(format!("the provider refuses the sign-in ({failure})")),
            Cause::Client | Cause::Outage => unavailable(failure),
        }
    }

    /// Gets a new token with the renewal of an earlier [`Grant`].
    ///
    /// # Errors
    /// [`SignInError`].
    pub async fn renew(&self, cluster_id: &str, sealed: &str) -> Result<Grant, SignInError> {
        let mut renewal = self.open(cluster_id, sealed)?;
        if clock::wall().as_millis() >= renewal.ends_ms {
            return Err(refused("the login has reached its maximum age"));
        }
        let endpoints = self.endpoints().await?;
        let turn = turn(&self.renewal_turns).await?;
        let form = vec![
            ("grant_type", "refresh_token"),
            ("refresh_token", &renewal.refresh_token),
            ("scope", &renewal.scope),
        ];
        let answer = self.send(&endpoints, &endpoints.token, form).await;
        drop(turn);
        let answer = answer.map_err(|failure| self.explain_refused_renewal(&failure))?;
        if let Some(rotated) = answer["refresh_token"].as_str() {
            rotated.clone_into(&mut renewal.refresh_token);
        }
        let sealed = self.seal(cluster_id, &renewal);
        let text = self.id_token(&answer)?;
        let token = Unverified::parse(text).map_err(|error| self.unusable(error))?;
        let identity = self.verify_granted(&token, sealed.as_ref()).await?;
        // Section 12.2 of the specification. A renewed token need not have a nonce.
        let nonce = token.claims.get("nonce");
        if token.claims["sub"] != renewal.subject || nonce.is_some_and(|it| *it != renewal.nonce) {
            return Err(refused(
                "the provider has renewed the login of somebody else",
            ));
        }
        self.note_success();
        Ok(Grant {
            token: text.to_owned().into(),
            identity,
            renewal: sealed,
            ends_ms: renewal.ends_ms,
        })
    }

    fn explain_refused_renewal(&self, failure: &Failure) -> SignInError {
        if failure.cause == Cause::Grant {
            return refused(format!("the provider has ended the login ({failure})"));
        }
        self.suspicion.notify_one();
        self.note_failure(failure);
        unavailable(failure)
    }

    /// Has the provider revoke a renewal (RFC 7009).
    ///
    /// # Errors
    /// The renewal is not this cluster's.
    pub async fn revoke(&self, cluster_id: &str, sealed: &str) -> Result<Revocation, SignInError> {
        let renewal = self.open(cluster_id, sealed)?;
        let is_current = clock::wall().as_millis() < renewal.ends_ms;
        Ok(Revocation {
            outcome: self.send_revocation(&renewal.refresh_token).await,
            principal: is_current.then(|| renewal.principal.unwrap_or(renewal.subject)),
        })
    }

    async fn send_revocation(&self, refresh_token: &str) -> Result<bool, SignInError> {
        let endpoints = self.endpoints().await?;
        let Some(url) = &endpoints.revocation else {
            return Ok(false);
        };
        let _turn = turn(&self.renewal_turns).await?;
        let form = vec![
            ("token", refresh_token),
            ("token_type_hint", "refresh_token"),
        ];
        self.send(&endpoints, url, form)
            .await
            .inspect_err(|_| self.suspicion.notify_one())
            .map_err(unavailable)?;
        Ok(true)
    }

    /// A tab that leaves for an unreachable provider ends on an error page, and cannot resume.
    async fn confirm_presence(&self) -> Result<(), SignInError> {
        let mut confirmed = self.discovery.confirmed.subscribe();
        let last = *confirmed.borrow();
        if last.is_some_and(|at| at.elapsed() < CONFIRMED_FOR) {
            return Ok(());
        }
        self.issuer.want_fetch();
        match timeout(WAIT_MAX, confirmed.changed()).await {
            Ok(Ok(())) => Ok(()),
            _ => Err(self.unreachable("this node gets no usable answer from it")),
        }
    }

    async fn endpoints(&self) -> Result<Arc<Endpoints>, SignInError> {
        let mut known = self.discovery.endpoints.subscribe();
        if known.borrow().is_none() {
            self.issuer.want_fetch();
            let _ = timeout(WAIT_MAX, known.changed()).await;
        }
        let found = known.borrow().clone();
        found.ok_or_else(|| self.unreachable("this node has not found its endpoints"))
    }

    fn unreachable(&self, finding: &str) -> SignInError {
        unavailable(format!("{finding}{}", self.discovery.route.proxy_advice()))
    }

    /// Posts a form in the client's name.
    async fn send<'a>(
        &'a self,
        endpoints: &Endpoints,
        url: &Url,
        mut form: Vec<(&'a str, &'a str)>,
    ) -> Result<Value, Failure> {
        let id = &self.config.client_id;
        let secret = self.config.client_secret.expose();
        let fields = form.iter().filter(|(name, _)| SECRET_FIELDS.contains(name));
        // The client's secret is replaced first, because a caller chooses the others.
        let secrets: Vec<_> = [secret].into_iter().chain(fields.map(|it| it.1)).collect();
        let mut basic = None;
        if endpoints.wants_secret_in_form {
            form.extend([("client_id", id.as_str()), ("client_secret", secret)]);
        } else {
            basic = Some((oauth::encoded(id), oauth::encoded(secret)));
        }
        let route = &self.discovery.route;
        let answer = oauth::send_form(route, url.as_str(), basic, &form, ANSWER_WITHIN);
        answer.await.map_err(|error| Failure::of(&error, &secrets))
    }

    fn id_token<'a>(&self, answer: &'a Value) -> Result<&'a str, SignInError> {
        let token = answer["id_token"].as_str();
        token.ok_or_else(|| match answer["access_token"] {
            // A gateway's page can have the status 200.
            Value::Null => unavailable("its answer has no token"),
            _ => self.unusable(NO_ID_TOKEN),
        })
    }

    /// Refuses a token that the provider has just issued, for a reason that an operator can mend.
    fn unusable(&self, reason: impl std::fmt::Display) -> SignInError {
        self.note_failure(&reason);
        refused(reason)
    }

    /// The token comes straight from the provider, so only the rules for people can refuse it for
    /// good. Otherwise `renewal` goes to the caller, who tries again.
    async fn verify_granted(
        &self,
        token: &Unverified<'_>,
        renewal: Option<&Secret>,
    ) -> Result<Identity, SignInError> {
        rules::check_addressee(&self.config, &token.claims).map_err(|it| self.unusable(it))?;
        let claims = self.issuer.verify(token).await.map_err(|error| {
            let reason = format!("a token that it has just issued is not accepted: {error}");
            let reason = match error {
                LoginError::Refused(_) => format!("{reason}; compare its clock with this node's"),
                LoginError::Undecided(_) => reason,
            };
            self.note_failure(&format_args!("the provider answers, but {reason}"));
            SignInError::Unavailable {
                reason: unavailable(reason).to_string(),
                renewal: renewal.cloned(),
            }
        })?;
        // The provider may also know strangers, whose names are not the operator's concern.
        if rules::is_allowed(&self.config, &token.claims) {
            rules::name(&self.config.user_claim, &token.claims).map_err(|it| self.unusable(it))?;
        }
        self.admit(token, &claims).map_err(refused)
    }

    fn seal(&self, cluster_id: &str, renewal: &Renewal) -> Option<Secret> {
        self.seals.seal(cluster_id, renewal).map(Secret::from)
    }

    fn open(&self, cluster_id: &str, sealed: &str) -> Result<Renewal, SignInError> {
        self.seals.open(cluster_id, sealed).ok_or_else(|| {
            refused("the login belongs to another cluster, or the cluster's secrets have changed")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::super::rules::tests::config;
    use super::*;

    #[test]
    fn the_challenge_is_that_of_the_rfcs_example() {
        assert_eq!(
            challenge_of("dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"),
            "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"
        );
    }

    #[tokio::test]
    async fn a_login_that_is_too_old_is_not_renewed() {
        let directory = tempfile::tempdir().unwrap();
        let provider = Provider::new(&config(&[]), None, directory.path()).unwrap();
        let renewal = Renewal {
            refresh_token: "refresh".to_owned(),
            scope: "openid".to_owned(),
            subject: "alice".to_owned(),
            nonce: "n".to_owned(),
            ends_ms: clock::wall().as_millis(),
            principal: None,
        };
        let sealed = provider.seal("cluster", &renewal).unwrap();
        let error = provider
            .renew("cluster", sealed.expose())
            .await
            .unwrap_err();
        assert!(matches!(&error, SignInError::Refused(it) if it.contains("maximum age")));
    }
}
