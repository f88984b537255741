//! The SASL session of one connection, which handles the login and re-authentication (KIP-152,
//! KIP-368).
//!
//! The session sees each frame before the service does, and answers the SASL requests itself.
//!
//! - Invariant A2: while a login is required, the only non-SASL request that is served is
//!   `ApiVersions`. Any other request closes the connection. Between the SASL handshake and the end
//!   of the login, `ApiVersions` and a second handshake get `ILLEGAL_SASL_STATE`, and also close
//!   the connection.
//! - A failed login closes the connection. Refused credentials are reported only after a delay. A
//!   token that cannot be verified now gets no answer, because clients retry only then.
//! - As in Kafka, re-authentication can change neither the mechanism nor the principal, and a
//!   request after the session has expired closes the connection.
//! - Unlike in Kafka, a request of a deleted user closes the connection too.
//! - A token's groups replace the earlier ones at each re-authentication, and when the cluster's
//!   settings for groups change.

use std::cell::{Cell, RefCell};
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use ottla_config::security::sasl::Mechanism;
use ottla_security::authorizer::Caller;
use ottla_security::groups::Membership;
use ottla_security::users::{Exchange, Identity, Refusal, Step, Users, told};
use ottla_security::{Policy, shortened};
use ottla_telemetry::clock;
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::frame::{self, encode_response};
use ottla_wire::header::RequestHeader;
use ottla_wire::messages::api_versions::ApiVersionsResponse;
use ottla_wire::messages::sasl_authenticate::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use ottla_wire::messages::sasl_handshake::{SaslHandshakeRequest, SaslHandshakeResponse};
use ottla_wire::reader::Reader;
use ottla_wire::writer::Writer;
use tokio::time::Instant;

use crate::reply::{CloseReason, Reply, Response, Service};

/// The minimum time between two re-authentications, because each one costs a password hash.
const REAUTH_INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Session lifetimes are capped at this value, so that adding a lifetime to an `Instant` cannot
/// overflow.
const LIFETIME_MAX: Duration = Duration::from_hours(365 * 24);

#[derive(Debug)]
pub(super) struct Session {
    policy: Arc<Policy>,
    client: IpAddr,
    state: RefCell<LoginState>,
    /// The result of the last successful login.
    established: RefCell<Option<EstablishedSession>>,
    /// Whether a login must succeed before other requests are served.
    is_pending: Cell<bool>,
    /// A successful first login, or the reason for a failed login. The connection collects it with
    /// `take_login_result`.
    login_result: RefCell<Option<Result<FirstLogin, Refusal>>>,
}

/// What the service must learn of a connection's first login.
#[derive(Debug)]
pub(super) struct FirstLogin {
    principal: Arc<str>,
    membership: Option<Arc<Membership>>,
}

impl FirstLogin {
    pub(super) fn pass_to(self, service: &mut impl Service) {
        service.authenticated(self.principal);
        if let Some(membership) = self.membership {
            service.share_membership(membership);
        }
    }
}

#[derive(Debug, Default)]
enum LoginState {
    #[default]
    Idle,
    Exchanging(LoginParameters, Exchange),
}

/// The parameters of a login, as the SASL handshake has set them.
#[derive(Clone, Copy, Debug)]
struct LoginParameters {
    mechanism: Mechanism,
    /// How long the session lasts before the client must re-authenticate
    /// (`connections.max.reauth.ms`). `None` means no limit.
    lifetime: Option<Duration>,
    /// Whether SASL messages arrive as bare frames without a request header, as they do after a
    /// handshake of version 0.
    uses_headerless_frames: bool,
}

#[derive(Debug)]
struct EstablishedSession {
    mechanism: Mechanism,
    identity: Identity,
    /// Shared with the service. Only a login with a token has one.
    membership: Option<Arc<Membership>>,
    expires_at: Option<Instant>,
    /// When the client last began to log in again.
    reauth_started_at: Option<Instant>,
    /// The version of the user list against which this session was last checked. When the version
    /// changes, the session checks again that its user has not been deleted, and which groups count.
    users_version: Option<u64>,
}

impl EstablishedSession {
    fn publish_groups(&self) {
        if let Some(membership) = &self.membership {
            membership.replace(&self.identity);
        }
    }

    /// Applies a change of the metadata, and fails if that ends the session.
    fn follow(&mut self, users: &Users) -> Result<(), Refusal> {
        let version = Some(users.version());
        if self.users_version == version {
            return Ok(());
        }
        let principal = &self.identity.principal;
        if users.is_deleted(principal, self.mechanism) {
            return Err(Refusal(format!(
                "{:?} has been deleted",
                shortened(principal)
            )));
        }
        if users.update_groups(&mut self.identity)? {
            self.publish_groups();
        }
        self.users_version = version;
        Ok(())
    }
}

/// What comes of one SASL message.
enum SaslOutcome {
    /// The server's reply. The final one comes with the session's lifetime, if that is limited.
    Answer(Vec<u8>, Option<Duration>),
    Refused,
    Undecided,
}

/// The fields of a request's header that are needed to encode its response.
#[derive(Clone, Copy)]
struct ResponseEncoder {
    api: ApiKey,
    version: i16,
    correlation_id: i32,
}

impl ResponseEncoder {
    fn encode_reply(self, body: impl FnOnce(&mut Writer, i16)) -> Reply {
        let Self {
            api,
            version,
            correlation_id,
        } = self;
        let encoded = encode_response(api, version, correlation_id, |writer| body(writer, version));
        encoded.map_or_else(
            |source| Reply::Close(CloseReason::Response { api, source }),
            |segments| Reply::Ready(Response::from(segments)),
        )
    }
}

impl Session {
    /// Creates the session for a connection from the address `client`. Returns `None` if the
    /// listener accepts no SASL logins.
    pub(super) fn new(policy: &Arc<Policy>, client: IpAddr) -> Option<Rc<Self>> {
        policy.has_logins().then(|| {
            Rc::new(Self {
                is_pending: Cell::new(policy.requires_login),
                policy: policy.clone(),
                client,
                state: RefCell::default(),
                established: RefCell::default(),
                login_result: RefCell::default(),
            })
        })
    }

    /// Whether a login must succeed before other requests are served.
    pub(super) fn needs_login(&self) -> bool {
        self.is_pending.get()
    }

    /// Takes the pending result of a login: the connection's first login if it has just
    /// succeeded, or the reason if any login has failed. After a failure, the connection must send
    /// its queued responses and close.
    pub(super) fn take_login_result(&self) -> Option<Result<FirstLogin, Refusal>> {
        self.login_result.take()
    }

    /// If the login in progress is already certain to fail, returns the reason. The caller can then
    /// log the reason even if the client disconnects before the last step of the login.
    pub(super) fn reason_login_will_fail(&self) -> Option<Refusal> {
        match &*self.state.borrow() {
            LoginState::Exchanging(login, exchange) => exchange
                .refusal()
                .map(|refusal| prefix_error_with_sasl_mechanism(login.mechanism, refusal)),
            LoginState::Idle => None,
        }
    }

    /// Answers a request frame that belongs to a SASL login, and refuses a frame that the client
    /// may not send in the session's current state. Returns `None` for any other frame, which the
    /// caller then passes to the service.
    ///
    /// After getting a reply, the caller must wait for it and call [`Session::take_login_result`]
    /// before it starts another frame.
    pub(super) fn intercept_request(self: &Rc<Self>, frame: &BytesMut) -> Option<Reply> {
        let key = frame.first_chunk().copied().map_or(-1, i16::from_be_bytes);
        let reply = match self.state.take() {
            LoginState::Exchanging(login, exchange) => {
                self.clone().continue_login(login, exchange, frame.clone())
            }
            LoginState::Idle if key == ApiKey::SaslHandshake.code() && self.may_begin_login() => {
                self.clone().handle_handshake(frame.clone())
            }
            LoginState::Idle if self.needs_login() => {
                return (key != ApiKey::ApiVersions.code()).then(|| refuse_before_login(key));
            }
            LoginState::Idle => Reply::Close(self.reason_to_close_connection()?),
        };
        Some(reply)
    }

    /// Returns a reason to close the connection if the logged-in user has been deleted or the SASL
    /// session has expired.
    fn reason_to_close_connection(&self) -> Option<CloseReason> {
        let mut established = self.established.borrow_mut();
        let session = established.as_mut()?;
        if let Err(refusal) = session.follow(&self.policy.users) {
            return Some(CloseReason::Refused(refusal));
        }
        let expires_at = session.expires_at?;
        (Instant::now() >= expires_at).then_some(CloseReason::SessionEnded)
    }

    /// Whether a SASL handshake may start a login now. The first login is always allowed.
    /// Re-authentication is allowed only if the session has an expiry time, and at most once per
    /// `REAUTH_INTERVAL_MIN`.
    fn may_begin_login(&self) -> bool {
        self.established.borrow().as_ref().is_none_or(|session| {
            session.expires_at.is_some()
                && session.reauth_started_at.is_none_or(|reauth_started_at| {
                    reauth_started_at.elapsed() >= REAUTH_INTERVAL_MIN
                })
        })
    }

    fn handle_handshake(self: Rc<Self>, frame: BytesMut) -> Reply {
        Reply::held(async move {
            let (encoder, mut body) = match decode_header(&frame) {
                Ok(found) => found,
                Err(reason) => return Reply::Close(reason),
            };
            let name = match SaslHandshakeRequest::decode(&mut body, encoder.version) {
                Ok(request) => request.mechanism,
                Err(source) => {
                    return Reply::Close(CloseReason::Body {
                        api: encoder.api,
                        source,
                    });
                }
            };
            let mechanisms: Vec<_> = self
                .policy
                .users
                .mechanisms()
                .map(|one| one.name().into())
                .collect();
            let error_code = match self.begin_login(&name, encoder.version == 0) {
                Ok(login) => {
                    self.is_pending.set(true);
                    self.state.replace(LoginState::Exchanging(
                        login,
                        Exchange::begin(login.mechanism),
                    ));
                    ErrorCode::None
                }
                // This listener offers no SASL mechanisms to clients and requires no login from
                // them, so the handshake is out of place. Only other nodes log in here.
                Err(_) if mechanisms.is_empty() && !self.needs_login() => {
                    ErrorCode::IllegalSaslState
                }
                Err(refusal) => {
                    self.fail_login_after_delay(refusal).await;
                    ErrorCode::UnsupportedSaslMechanism
                }
            };
            let response = SaslHandshakeResponse {
                error_code,
                mechanisms,
            };
            encoder.encode_reply(|writer, version| response.encode(writer, version))
        })
    }

    fn begin_login(
        &self,
        name: &str,
        uses_headerless_frames: bool,
    ) -> Result<LoginParameters, Refusal> {
        let offered = self.policy.users.offered(name);
        let (mechanism, lifetime) = offered.ok_or_else(|| {
            Refusal(format!(
                "the SASL mechanism {:?} is not offered on this listener: check the client's sasl.mechanism",
                shortened(name)
            ))
        })?;
        if let Some(session) = &mut *self.established.borrow_mut() {
            if session.mechanism != mechanism || uses_headerless_frames {
                return Err(Refusal(format!(
                    "{:?} tried to re-authenticate with a mechanism other than {}",
                    shortened(&session.identity.principal),
                    session.mechanism
                )));
            }
            session.reauth_started_at = Some(Instant::now());
        }
        Ok(LoginParameters {
            mechanism,
            lifetime,
            uses_headerless_frames,
        })
    }

    fn continue_login(
        self: Rc<Self>,
        login: LoginParameters,
        exchange: Exchange,
        frame: BytesMut,
    ) -> Reply {
        Reply::held(async move {
            if login.uses_headerless_frames {
                return match self.process_sasl_message(login, exchange, &frame).await {
                    SaslOutcome::Answer(message, _) => frame::encode_bare(&message)
                        .map_or(Reply::Silent, |segments| Reply::Ready(segments.into())),
                    SaslOutcome::Refused | SaslOutcome::Undecided => Reply::Silent,
                };
            }
            let (encoder, mut body) = match decode_header(&frame) {
                Ok((encoder, _)) if encoder.api != ApiKey::SaslAuthenticate => {
                    return self.refuse_during_login(encoder).await;
                }
                Ok(found) => found,
                Err(reason) => return Reply::Close(reason),
            };
            let message = match SaslAuthenticateRequest::decode(&mut body, encoder.version) {
                Ok(request) => request.auth_bytes,
                Err(source) => {
                    return Reply::Close(CloseReason::Body {
                        api: encoder.api,
                        source,
                    });
                }
            };
            let response = match self.process_sasl_message(login, exchange, &message).await {
                SaslOutcome::Answer(message, lifetime) => SaslAuthenticateResponse {
                    auth_bytes: message.into(),
                    session_lifetime_ms: lifetime.map_or(0, |time| {
                        i64::try_from(time.as_millis()).unwrap_or(i64::MAX)
                    }),
                    ..SaslAuthenticateResponse::default()
                },
                SaslOutcome::Undecided => return Reply::Silent,
                SaslOutcome::Refused => SaslAuthenticateResponse {
                    error_code: ErrorCode::SaslAuthenticationFailed,
                    error_message: Some(told(login.mechanism).into()),
                    ..SaslAuthenticateResponse::default()
                },
            };
            encoder.encode_reply(|writer, version| response.encode(writer, version))
        })
    }

    /// Refuses a request other than `SaslAuthenticate` that arrives between the SASL handshake and
    /// the end of the login.
    async fn refuse_during_login(&self, encoder: ResponseEncoder) -> Reply {
        let error_code = ErrorCode::IllegalSaslState;
        let served = encoder.api.served();
        let reply = match encoder.api {
            _ if !(served.min..=served.max).contains(&encoder.version) => {
                return refuse_before_login(encoder.api.code());
            }
            ApiKey::ApiVersions => {
                let response = ApiVersionsResponse {
                    error_code,
                    ..ApiVersionsResponse::default()
                };
                encoder.encode_reply(|writer, version| response.encode(writer, version))
            }
            ApiKey::SaslHandshake => {
                let response = SaslHandshakeResponse {
                    error_code,
                    mechanisms: Vec::new(),
                };
                encoder.encode_reply(|writer, version| response.encode(writer, version))
            }
            api => return refuse_before_login(api.code()),
        };
        self.fail_login_after_delay(Refusal(format!(
            "a request ({}) came in the middle of the login",
            encoder.api
        )))
        .await;
        reply
    }

    async fn process_sasl_message(
        &self,
        login: LoginParameters,
        exchange: Exchange,
        message: &[u8],
    ) -> SaslOutcome {
        let (refusal, outcome) = match self.policy.step(exchange, message).await {
            Ok(Step::Challenge(message, exchange)) => {
                self.state.replace(LoginState::Exchanging(login, exchange));
                return SaslOutcome::Answer(message, None);
            }
            Ok(Step::Done(message, identity)) => {
                match self.start_or_renew_session(login, identity) {
                    Ok(lifetime) => return SaslOutcome::Answer(message, lifetime),
                    Err(refusal) => (refusal, SaslOutcome::Refused),
                }
            }
            Ok(Step::Undecided(reason)) => (reason, SaslOutcome::Undecided),
            Err(refusal) => (refusal, SaslOutcome::Refused),
        };
        let refusal = prefix_error_with_sasl_mechanism(login.mechanism, &refusal);
        self.fail_login_after_delay(refusal).await;
        outcome
    }

    /// Starts or renews the session after a successful login. Returns the session's lifetime, if it
    /// is limited.
    fn start_or_renew_session(
        &self,
        login: LoginParameters,
        identity: Identity,
    ) -> Result<Option<Duration>, Refusal> {
        let principal = identity.principal.clone();
        self.policy.admit_member(Caller {
            principal: &principal,
            address: self.client,
            groups: &identity.groups,
        })?;
        let expires = identity.expires;
        let left = expires.map(|end| end.as_millis().saturating_sub(clock::wall().as_millis()));
        // Report at least 1 ms, because 0 would tell the client that the session never expires.
        let left = left.map(|left| Duration::from_millis(left.max(1).unsigned_abs()));
        let lifetime = left.into_iter().chain(login.lifetime).min();
        let expires_at = lifetime.map(|lifetime| Instant::now() + lifetime.min(LIFETIME_MAX));
        match &mut *self.established.borrow_mut() {
            Some(session) if session.identity.principal == principal => {
                session.identity = identity;
                session.expires_at = expires_at;
                session.users_version = None;
                session.publish_groups();
            }
            Some(session) => {
                return Err(Refusal(format!(
                    "{:?} tried to re-authenticate as a different user, {:?}",
                    shortened(&session.identity.principal),
                    shortened(&principal)
                )));
            }
            none => {
                let membership = (login.mechanism == Mechanism::OAuthBearer).then(Arc::default);
                let session = none.insert(EstablishedSession {
                    mechanism: login.mechanism,
                    identity,
                    membership: membership.clone(),
                    expires_at,
                    reauth_started_at: None,
                    users_version: None,
                });
                session.publish_groups();
                self.login_result.replace(Some(Ok(FirstLogin {
                    principal,
                    membership,
                })));
            }
        }
        self.is_pending.set(false);
        Ok(lifetime)
    }

    async fn fail_login_after_delay(&self, refusal: Refusal) {
        self.is_pending.set(true);
        tokio::time::sleep(self.policy.failure_delay).await;
        self.login_result.replace(Some(Err(refusal)));
    }
}

fn decode_header(frame: &[u8]) -> Result<(ResponseEncoder, Reader<'_>), CloseReason> {
    let mut reader = Reader::new(frame);
    let RequestHeader {
        api,
        version,
        correlation_id,
        ..
    } = RequestHeader::decode(&mut reader)?;
    Ok((
        ResponseEncoder {
            api,
            version,
            correlation_id,
        },
        reader,
    ))
}

fn prefix_error_with_sasl_mechanism(mechanism: Mechanism, refusal: &Refusal) -> Refusal {
    Refusal(format!("{mechanism}: {refusal}"))
}

fn refuse_before_login(key: i16) -> Reply {
    let request =
        ApiKey::from_code(key).map_or_else(|| format!("key {key}"), |api| api.to_string());
    Reply::Close(CloseReason::Refused(Refusal(format!(
        "a request ({request}) came before the login: this listener requires SASL, so check the client's security.protocol"
    ))))
}
