//! The records of a TLS connection after its handshake (RFC 8446 section 5, RFC 5246 section 6). Pure.
//!
//! Records are decrypted where they were received. rustls's own connection allocates and copies for each one, which doubles the cost of
//! the small records that librdkafka sends (decision 0029).
//!
//! - No byte is handed out before its whole record is authenticated.
//! - The first error is final in both directions. An alert for the peer is queued with it.
//! - A request to renegotiate is an error, and session tickets are dropped.

use std::collections::VecDeque;
use std::io::IoSlice;

use bytes::{Buf as _, BufMut, Bytes, BytesMut};
use rustls::crypto::cipher::OutboundChunks;
use rustls::{AlertDescription, ContentType, Error, HandshakeType, InvalidMessage, PeerMisbehaved};

use super::keys::Keys;

/// Content type, version and length.
pub(super) const HEADER_BYTES: usize = 5;
/// What both TLS 1.2 and TLS 1.3 put in the header.
const VERSION: [u8; 2] = [3, 3];
const PLAINTEXT_MAX: usize = 16 << 10;
/// The longest record, with its header.
pub const RECORD_MAX: usize = HEADER_BYTES + PLAINTEXT_MAX + 2048;
/// What is kept of a handshake message that is incomplete, as in rustls.
pub(super) const HANDSHAKE_BYTES_MAX: usize = 64 << 10;
/// Records without data (key updates, warnings, empty ones) that may come in a row. The limit stops a peer from wasting CPU.
const CONTROL_RECORDS: u16 = 32;
/// Each record that is written allows one more, up to this many: Java asks for new keys as it reads a long answer.
const CONTROL_RECORDS_MAX: u16 = 4096;
/// The levels of an alert.
const WARNING: u8 = 1;
const FATAL: u8 = 2;

/// The size of the record that `bytes` begin with, once its header has come.
pub(super) fn record_size(bytes: &[u8]) -> Option<usize> {
    let [_, _, _, high, low] = *bytes.first_chunk()?;
    Some(HEADER_BYTES + usize::from(u16::from_be_bytes([high, low])))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Client,
    Server,
}

/// Both directions of one connection.
pub struct Records {
    keys: Keys,
    role: Role,
    /// In order: `plaintext` decrypted bytes, `trailer` bytes of their record's padding and tag, then encrypted records.
    received: BytesMut,
    plaintext: usize,
    trailer: usize,
    /// The beginning of a handshake message that spans records.
    message: Vec<u8>,
    control_records_left: u16,
    has_peer_closed: bool,
    /// The peer has asked for a new write key. All its requests until the next write get one answer.
    is_update_requested: bool,
    /// Encrypted, in the order in which they must be sent.
    unsent: VecDeque<Bytes>,
    has_closed: bool,
    failure: Option<Error>,
}

impl Records {
    pub(super) fn new(keys: Keys, role: Role, received: BytesMut) -> Self {
        Self {
            keys,
            role,
            received,
            plaintext: 0,
            trailer: 0,
            message: Vec::new(),
            control_records_left: CONTROL_RECORDS,
            has_peer_closed: false,
            is_update_requested: false,
            unsent: VecDeque::new(),
            has_closed: false,
            failure: None,
        }
    }

    /// The buffer to append the peer's bytes to. While nothing is readable it holds less than [`RECORD_MAX`].
    pub const fn received(&mut self) -> &mut BytesMut {
        &mut self.received
    }

    /// Decrypts up to the next data; whether there is any, or the peer has closed its side.
    ///
    /// # Errors
    /// The peer has broken the protocol or sent a fatal alert.
    pub fn is_readable(&mut self) -> Result<bool, Error> {
        self.check()?;
        while self.plaintext == 0 && !self.has_peer_closed {
            match self.open_record() {
                Ok(true) => {}
                Ok(false) => return Ok(false),
                Err(error) => return Err(self.fail(error)),
            }
        }
        Ok(true)
    }

    /// Moves data to `buffer`, up to the first record that is incomplete or bad; how many bytes. [`Records::is_readable`] tells why
    /// there is no more.
    pub fn read(&mut self, buffer: &mut impl BufMut) -> usize {
        let mut total = 0;
        while buffer.has_remaining_mut() && self.is_readable().is_ok() && self.plaintext > 0 {
            let count = self.plaintext.min(buffer.remaining_mut());
            buffer.put_slice(&self.received[..count]);
            self.plaintext -= count;
            let trailer = if self.plaintext == 0 { self.trailer } else { 0 };
            self.received.advance(count + trailer);
            total += count;
        }
        total
    }

    /// Whether a whole record was there.
    fn open_record(&mut self) -> Result<bool, Error> {
        let (Some(size), [kind, major, minor, ..]) =
            (record_size(&self.received), &self.received[..])
        else {
            return Ok(false);
        };
        let kind = ContentType::from(*kind);
        // The ciphers authenticate the header that a record should have, not the one it came with.
        if self.keys.is_tls13() && kind != ContentType::ApplicationData {
            return Err(InvalidMessage::InvalidContentType.into());
        }
        if [*major, *minor] != VERSION {
            return Err(InvalidMessage::UnknownProtocolVersion.into());
        }
        if size > RECORD_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        let front = self.received.as_ptr().addr();
        let Some(body) = self.received.get_mut(HEADER_BYTES..size) else {
            return Ok(false);
        };
        let record = self.keys.decrypt(kind, body)?;
        let (kind, content) = (record.typ, record.payload);
        if kind != ContentType::Handshake && !self.message.is_empty() {
            return Err(PeerMisbehaved::MessageInterleavedWithHandshakeMessage.into());
        }
        if kind == ContentType::ApplicationData && !content.is_empty() {
            let start = content.as_ptr().addr() - front;
            (self.plaintext, self.trailer) = (content.len(), size - start - content.len());
            self.received.advance(start);
            self.control_records_left = self.control_records_left.max(CONTROL_RECORDS);
            return Ok(true);
        }
        let content = content.to_vec();
        self.received.advance(size);
        self.take_control_record(kind, &content).map(|()| true)
    }

    fn take_control_record(&mut self, kind: ContentType, content: &[u8]) -> Result<(), Error> {
        let left = self.control_records_left.checked_sub(1);
        self.control_records_left = left.ok_or(PeerMisbehaved::TooManyEmptyFragments)?;
        match (kind, content) {
            (ContentType::ApplicationData, _) => Ok(()),
            (ContentType::Alert, [level, description]) => {
                self.take_alert(*level, (*description).into())
            }
            (ContentType::Handshake, _) if !self.keys.is_tls13() => {
                Err(PeerMisbehaved::TooManyRenegotiationRequests.into())
            }
            (ContentType::Handshake, [_, ..]) => self.take_handshake(content),
            _ => Err(Error::InappropriateMessage {
                expect_types: vec![ContentType::ApplicationData],
                got_type: kind,
            }),
        }
    }

    fn take_alert(&mut self, level: u8, description: AlertDescription) -> Result<(), Error> {
        match description {
            AlertDescription::CloseNotify => self.has_peer_closed = true,
            // The only warning of TLS 1.3. Java sends it before it closes.
            AlertDescription::UserCanceled if level == WARNING => {}
            _ if level == WARNING && !self.keys.is_tls13() => {}
            _ => return Err(Error::AlertReceived(description)),
        }
        Ok(())
    }

    /// Handshake messages are a stream: a record may hold several, or a part of one.
    fn take_handshake(&mut self, content: &[u8]) -> Result<(), Error> {
        let mut messages = std::mem::take(&mut self.message);
        messages.extend_from_slice(content);
        let mut unread = &messages[..];
        while let Some((&[kind, high, middle, low], rest)) = unread.split_first_chunk() {
            let kind = HandshakeType::from(kind);
            let size = usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low);
            let is_expected = kind == HandshakeType::KeyUpdate
                || (kind == HandshakeType::NewSessionTicket && self.role == Role::Client);
            if !is_expected {
                return Err(Error::InappropriateHandshakeMessage {
                    expect_types: vec![HandshakeType::KeyUpdate],
                    got_type: kind,
                });
            }
            match (kind, size, rest) {
                (HandshakeType::KeyUpdate, 1, []) => break,
                (HandshakeType::KeyUpdate, 1, [request @ (0 | 1)]) => {
                    self.is_update_requested |= *request == 1;
                    return self.keys.update_read_key();
                }
                (HandshakeType::KeyUpdate, 1, [_]) => {
                    return Err(InvalidMessage::InvalidKeyUpdate.into());
                }
                // It must end its record: what follows has the new key.
                (HandshakeType::KeyUpdate, 1, _) => {
                    return Err(PeerMisbehaved::KeyEpochWithPendingFragment.into());
                }
                (HandshakeType::KeyUpdate, ..) => {
                    return Err(InvalidMessage::TrailingData("KeyUpdate").into());
                }
                _ if size > HANDSHAKE_BYTES_MAX => {
                    return Err(InvalidMessage::HandshakePayloadTooLarge.into());
                }
                _ => match rest.get(size..) {
                    Some(next) => unread = next,
                    None => break,
                },
            }
        }
        self.message = unread.to_vec();
        Ok(())
    }

    /// Encrypts the first bytes of `buffers`, no more than `most`, and queues their records; how many bytes.
    ///
    /// # Errors
    /// The connection has failed or was closed, or it is of TLS 1.2 and its key is spent.
    pub fn write(&mut self, buffers: &[IoSlice<'_>], most: usize) -> Result<usize, Error> {
        self.check()?;
        let buffers: Vec<&[u8]> = buffers.iter().map(|buffer| &**buffer).collect();
        let (mut rest, _) = OutboundChunks::new(&buffers).split_at(most);
        let count = rest.len();
        while !rest.is_empty() {
            let content;
            (content, rest) = rest.split_at(PLAINTEXT_MAX);
            self.write_record(content)
                .map_err(|error| self.fail(error))?;
        }
        Ok(count)
    }

    fn write_record(&mut self, content: OutboundChunks<'_>) -> Result<(), Error> {
        let is_spent = self.keys.is_write_key_spent();
        if is_spent && !self.keys.is_tls13() {
            self.close();
            let reason = "the key of this TLS 1.2 connection is spent; TLS 1.3 renews its keys";
            return Err(Error::General(reason.to_owned()));
        }
        if is_spent || self.is_update_requested {
            // OpenSSL and Go renew their own key only when asked. An answer must not ask back.
            let request = u8::from(!self.is_update_requested);
            let update = [HandshakeType::KeyUpdate.into(), 0, 0, 1, request];
            self.queue(ContentType::Handshake, update.as_slice().into())?;
            self.keys.update_write_key()?;
            self.is_update_requested = false;
        }
        self.control_records_left = CONTROL_RECORDS_MAX.min(self.control_records_left + 1);
        self.queue(ContentType::ApplicationData, content)
    }

    /// Tells the peer that nothing more is written. Reading goes on.
    pub fn close(&mut self) {
        self.queue_last_alert(WARNING, AlertDescription::CloseNotify);
    }

    /// The records that wait to be sent.
    pub fn unsent(&self) -> impl ExactSizeIterator<Item = IoSlice<'_>> {
        self.unsent.iter().map(|record| IoSlice::new(record))
    }

    /// Drops the first `count` bytes of [`Records::unsent`].
    pub fn sent(&mut self, mut count: usize) {
        while let Some(record) = self.unsent.pop_front_if(|record| record.len() <= count) {
            count -= record.len();
        }
        if let Some(record) = self.unsent.front_mut() {
            record.advance(count);
        }
    }

    fn queue(&mut self, kind: ContentType, content: OutboundChunks<'_>) -> Result<(), Error> {
        if self.has_closed {
            return Err(Error::General("the connection was closed".to_owned()));
        }
        let record = self.keys.encrypt(kind, content)?;
        self.unsent.push_back(record.into());
        Ok(())
    }

    fn queue_last_alert(&mut self, level: u8, description: AlertDescription) {
        // Fails if the connection is closed already: only the first alert is sent.
        let _ = self.queue(
            ContentType::Alert,
            [level, description.into()].as_slice().into(),
        );
        self.has_closed = true;
    }

    fn check(&self) -> Result<(), Error> {
        self.failure.clone().map_or(Ok(()), Err)
    }

    fn fail(&mut self, error: Error) -> Error {
        if let Some(description) = alert_for(&error) {
            self.queue_last_alert(FATAL, description);
        }
        self.has_closed = true;
        self.failure.insert(error).clone()
    }
}

/// The alert to send for an error. An alert from the peer is not answered.
const fn alert_for(error: &Error) -> Option<AlertDescription> {
    Some(match error {
        Error::AlertReceived(_) => return None,
        Error::PeerMisbehaved(PeerMisbehaved::TooManyRenegotiationRequests) => {
            AlertDescription::NoRenegotiation
        }
        Error::DecryptError => AlertDescription::BadRecordMac,
        Error::PeerSentOversizedRecord => AlertDescription::RecordOverflow,
        Error::InvalidMessage(InvalidMessage::InvalidKeyUpdate) => {
            AlertDescription::IllegalParameter
        }
        Error::InvalidMessage(InvalidMessage::InvalidContentType)
        | Error::InappropriateMessage { .. }
        | Error::InappropriateHandshakeMessage { .. }
        | Error::PeerMisbehaved(_) => AlertDescription::UnexpectedMessage,
        Error::InvalidMessage(_) => AlertDescription::DecodeError,
        _ => AlertDescription::InternalError,
    })
}

#[cfg(test)]
mod tests;
