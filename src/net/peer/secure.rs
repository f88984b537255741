//! Secures a connection that this process has opened: the TLS handshake, then the login.

use std::io;
use std::time::Duration;

use ottla_security::client::Login;

use ottla_security::tls::{self, ClientTls};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::frame::encode_request;
use ottla_wire::header::{RequestHeader, decode_response_header};
use ottla_wire::messages::Request;
use ottla_wire::messages::sasl_authenticate::SaslAuthenticateRequest;
use ottla_wire::messages::sasl_handshake::SaslHandshakeRequest;
use ottla_wire::reader::Reader;
use rustls::ClientConnection;
use tokio::net::TcpStream;
use tokio::time::timeout;

use super::{LoginFailure, PeerConnection, PeerError};
use crate::stream::Stream;
use crate::tls::TlsStream;

/// The version of the `SaslHandshake` and `SaslAuthenticate` requests. Brokers support this version
/// since Kafka 2.2, and its `SaslAuthenticate` response contains the session's lifetime.
const SASL_API_VERSION: i16 = 1;
const TOKEN_UNANSWERED: &str =
    "it gave no answer to the token, as a node does while it cannot load the issuer's keys";

pub(super) async fn run_tls_handshake(
    socket: TcpStream,
    host: &str,
    tls: &ClientTls,
    within: Duration,
) -> Result<Stream, PeerError> {
    let name = host.to_owned().try_into();
    let name = name.map_err(|_| {
        PeerError::Tls(tls::Failure::other(format!(
            "{host} is not a valid host name for a TLS certificate"
        )))
    })?;
    let connecting = TlsStream::establish(socket, || ClientConnection::new(tls.current(), name));
    match timeout(within, tls::naming_refused_certificate(connecting)).await {
        Ok(Ok((stream, _))) => Ok(Stream::Tls(stream)),
        Ok(Err(error)) if error.kind() == io::ErrorKind::InvalidData => {
            Err(PeerError::Tls(tls::explain(&error)))
        }
        Ok(Err(error)) => Err(PeerError::Closed(error)),
        Err(_) => Err(PeerError::Timeout { after: within }),
    }
}

/// Runs the SASL login, and returns the session's lifetime if it is limited. `within` is the
/// timeout of each request.
pub(super) async fn log_in(
    connection: &PeerConnection,
    login: &Login,
    within: Duration,
) -> Result<Option<Duration>, PeerError> {
    let mechanism = login.mechanism();
    let request = SaslHandshakeRequest {
        mechanism: mechanism.name().into(),
    };
    let frame = sasl_round_trip(connection, &request, within).await?;
    let response = decode_sasl_response::<SaslHandshakeRequest<'_>>(&frame)?;
    if response.error_code.is_error() {
        return Err(PeerError::Login(match &*response.mechanisms {
            [] => LoginFailure::NoLogins(mechanism),
            offered => LoginFailure::NotOffered {
                tried: mechanism,
                offered: offered.iter().map(ToString::to_string).collect(),
            },
        }));
    }
    let (mut message, mut conversation) = login.begin();
    loop {
        let request = SaslAuthenticateRequest {
            auth_bytes: message.into(),
        };
        let frame = match sasl_round_trip(connection, &request, within).await {
            Err(PeerError::Closed(_)) if matches!(login, Login::Token(_)) => {
                let kind = io::ErrorKind::ConnectionAborted;
                return Err(PeerError::Closed(io::Error::new(kind, TOKEN_UNANSWERED)));
            }
            frame => frame?,
        };
        let response = decode_sasl_response::<SaslAuthenticateRequest<'_>>(&frame)?;
        if response.error_code != ErrorCode::None {
            let told = response.error_message.as_deref();
            return Err(refused(
                told.unwrap_or_else(|| response.error_code.message())
                    .to_owned(),
            ));
        }
        let next = conversation.answer(&response.auth_bytes);
        let Some(next) = next.map_err(|error| refused(error.to_string()))? else {
            let lifetime = u64::try_from(response.session_lifetime_ms).ok();
            return Ok(lifetime
                .filter(|millis| *millis > 0)
                .map(Duration::from_millis));
        };
        (message, conversation) = next;
    }
}

fn refused(reason: String) -> PeerError {
    PeerError::Login(LoginFailure::Refused(reason))
}

async fn sasl_round_trip<R: Request>(
    connection: &PeerConnection,
    request: &R,
    within: Duration,
) -> Result<bytes::Bytes, PeerError> {
    let encode = |correlation_id| {
        let header = RequestHeader {
            api: R::API,
            version: SASL_API_VERSION,
            correlation_id,
            client_id: None,
        };
        encode_request(&header, |writer| request.encode(writer, SASL_API_VERSION))
    };
    connection.call(encode, within).await
}

fn decode_sasl_response<R: Request>(frame: &[u8]) -> Result<R::Response<'_>, PeerError> {
    let mut reader = Reader::new(frame);
    let response = decode_response_header(&mut reader, R::API, SASL_API_VERSION)
        .and_then(|_| R::decode_response(&mut reader, SASL_API_VERSION));
    response.map_err(|error| refused(format!("cannot decode the response to {}: {error}", R::API)))
}
