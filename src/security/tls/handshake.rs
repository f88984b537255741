//! A TLS handshake, by rustls. Pure: bytes come in and go out with each call.
//!
//! rustls sees one record at a time and none after the last of the handshake, so whatever follows is left for [`Records`].

use std::sync::Arc;

use bytes::{Buf as _, BytesMut};
use rustls::client::{ClientConnectionData, UnbufferedClientConnection};
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{
    ConnectionState, EncodeError, EncodeTlsData, UnbufferedConnectionCommon, UnbufferedStatus,
};
use rustls::{ClientConfig, CommonState, Error, InvalidMessage, ServerConfig};

use super::keys::Keys;
use super::records::{HANDSHAKE_BYTES_MAX, HEADER_BYTES, Records, Role, record_size};

/// The content type of every encrypted record of TLS 1.3.
const APPLICATION_DATA: u8 = 23;

type Client = UnbufferedConnectionCommon<ClientConnectionData>;
type Server = UnbufferedConnectionCommon<ServerConnectionData>;

/// The `process_tls_records` of a client or a server, for which rustls has no common trait.
type Process<Data> = for<'c, 'i> fn(
    &'c mut UnbufferedConnectionCommon<Data>,
    &'i mut [u8],
) -> UnbufferedStatus<'c, 'i, Data>;

enum Side {
    Client(UnbufferedClientConnection),
    Server(UnbufferedServerConnection),
}

/// One side of a handshake. Its configuration must have `enable_secret_extraction`.
pub struct Handshake {
    side: Side,
    input: Input,
}

#[derive(Default)]
struct Input {
    /// rustls leaves a message here until all of its records have come.
    received: BytesMut,
    /// The end of the records that are passed to rustls. It lies beyond `received` while the last one is incomplete.
    shown: usize,
}

impl Handshake {
    /// # Errors
    /// rustls refuses the configuration.
    pub fn server(config: Arc<ServerConfig>) -> Result<Self, Error> {
        let side = Side::Server(UnbufferedServerConnection::new(config)?);
        let input = Input::default();
        Ok(Self { side, input })
    }

    /// # Errors
    /// rustls refuses the configuration.
    pub fn client(config: Arc<ClientConfig>, name: ServerName<'static>) -> Result<Self, Error> {
        let side = Side::Client(UnbufferedClientConnection::new(config, name)?);
        let input = Input::default();
        Ok(Self { side, input })
    }

    /// The buffer to append the peer's bytes to.
    pub const fn received(&mut self) -> &mut BytesMut {
        &mut self.input.received
    }

    /// Processes what was received and appends what is to be sent to `output`; whether the handshake is complete.
    ///
    /// # Errors
    /// The handshake has failed for good. `output` may end with an alert for the peer.
    pub fn advance(&mut self, output: &mut Vec<u8>) -> Result<bool, Error> {
        let input = &mut self.input;
        match &mut self.side {
            Side::Client(tls) => input.feed(tls, Client::process_tls_records, output),
            Side::Server(tls) => input.feed(tls, Server::process_tls_records, output),
        }
    }

    /// The certificates that the peer has shown, its own first. They are proven only once the handshake is complete.
    pub fn peer_certificates(&self) -> Option<&[CertificateDer<'static>]> {
        let state: &CommonState = match &self.side {
            Side::Client(tls) => tls,
            Side::Server(tls) => tls,
        };
        state.peer_certificates()
    }

    /// # Errors
    /// The handshake is not complete.
    pub fn finish(self) -> Result<Records, Error> {
        let (keys, role) = match self.side {
            Side::Client(tls) => (
                Keys::new(tls.dangerous_into_kernel_connection()?)?,
                Role::Client,
            ),
            Side::Server(tls) => (
                Keys::new(tls.dangerous_into_kernel_connection()?)?,
                Role::Server,
            ),
        };
        Ok(Records::new(keys, role, self.input.received))
    }
}

impl Input {
    fn feed<Data>(
        &mut self,
        tls: &mut UnbufferedConnectionCommon<Data>,
        process: Process<Data>,
        output: &mut Vec<u8>,
    ) -> Result<bool, Error> {
        loop {
            match self.step(tls, process, output) {
                Ok(false) => {}
                Ok(true) if !tls.is_handshaking() => return Ok(true),
                Ok(true) => match self.received.get(self.shown..).and_then(record_size) {
                    // Each call makes rustls rescan the early data that it has rejected. Its limit for that counts bytes, so
                    // empty records would cost quadratic time.
                    Some(HEADER_BYTES) if self.received[self.shown] == APPLICATION_DATA => {
                        return Err(InvalidMessage::InvalidEmptyPayload.into());
                    }
                    Some(size) => self.shown += size,
                    None if self.received.len() < HANDSHAKE_BYTES_MAX => return Ok(false),
                    None => return Err(InvalidMessage::HandshakePayloadTooLarge.into()),
                },
                Err(error) => {
                    // The alert. rustls hands out what it has queued before it looks at the input again.
                    while tls.wants_write() && self.step(tls, process, output).is_ok() {}
                    return Err(error);
                }
            }
        }
    }

    /// Whether rustls has done all it can with the records that it was shown.
    fn step<Data>(
        &mut self,
        tls: &mut UnbufferedConnectionCommon<Data>,
        process: Process<Data>,
        output: &mut Vec<u8>,
    ) -> Result<bool, Error> {
        let visible = self.shown.min(self.received.len());
        let UnbufferedStatus { discard, state } = process(tls, &mut self.received[..visible]);
        let is_blocked = state.and_then(|state| match state {
            ConnectionState::EncodeTlsData(data) => encode(data, output).map(|()| false),
            ConnectionState::TransmitTlsData(data) => {
                data.done();
                Ok(false)
            }
            ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) => Ok(true),
            _ => Err(Error::HandshakeNotComplete),
        });
        self.received.advance(discard);
        self.shown -= discard;
        is_blocked
    }
}

fn encode<Data>(mut data: EncodeTlsData<'_, Data>, output: &mut Vec<u8>) -> Result<(), Error> {
    let start = output.len();
    // rustls tells the size only to a caller whose buffer is too small.
    if let Err(EncodeError::InsufficientSize(short)) = data.encode(&mut []) {
        output.resize(start + short.required_size, 0);
    }
    let encoded = data.encode(&mut output[start..]);
    encoded.map(drop).map_err(|_| Error::EncryptError)
}
