//! The traffic keys of one TLS connection, with the sequence number of each direction. Pure.
//!
//! - The ciphers, nonces, padding and the derivation of new keys are rustls's.
//! - No sequence number is used twice with a key.

use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, MessageDecrypter, MessageEncrypter,
    OutboundChunks, OutboundPlainMessage,
};
use rustls::kernel::KernelConnection;
use rustls::{
    ConnectionTrafficSecrets, ContentType, Error, ExtractedSecrets, ProtocolVersion,
    SupportedCipherSuite,
};

/// A first sequence number and the key that it belongs to.
type Secret = (u64, ConnectionTrafficSecrets);

/// The key schedule of a client or a server.
trait Schedule: Send + Sync {
    fn next_read_secret(&mut self) -> Result<Secret, Error>;
    fn next_write_secret(&mut self) -> Result<Secret, Error>;
}

impl<Data: Send + Sync> Schedule for KernelConnection<Data> {
    fn next_read_secret(&mut self) -> Result<Secret, Error> {
        self.update_rx_secret()
    }

    fn next_write_secret(&mut self) -> Result<Secret, Error> {
        self.update_tx_secret()
    }
}

struct Direction<Cipher: ?Sized> {
    sequence: u64,
    cipher: Box<Cipher>,
}

pub(super) struct Keys {
    suite: SupportedCipherSuite,
    schedule: Box<dyn Schedule>,
    read: Direction<dyn MessageDecrypter>,
    write: Direction<dyn MessageEncrypter>,
}

impl Keys {
    pub(super) fn new<Data: Send + Sync + 'static>(
        (secrets, schedule): (ExtractedSecrets, KernelConnection<Data>),
    ) -> Result<Self, Error> {
        let suite = schedule.negotiated_cipher_suite();
        Ok(Self {
            suite,
            schedule: Box::new(schedule),
            read: reading(suite, secrets.rx)?,
            write: writing(suite, secrets.tx)?,
        })
    }

    pub(super) const fn is_tls13(&self) -> bool {
        matches!(self.suite, SupportedCipherSuite::Tls13(_))
    }

    /// Decrypts the body of the next record in place.
    pub(super) fn decrypt<'a>(
        &mut self,
        kind: ContentType,
        body: &'a mut [u8],
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let message = InboundOpaqueMessage::new(kind, ProtocolVersion::TLSv1_2, body);
        let plain = self.read.cipher.decrypt(message, self.read.sequence)?;
        self.read.sequence += 1;
        Ok(plain)
    }

    /// The next record, with its header.
    pub(super) fn encrypt(
        &mut self,
        kind: ContentType,
        payload: OutboundChunks<'_>,
    ) -> Result<Vec<u8>, Error> {
        let message = OutboundPlainMessage {
            typ: kind,
            version: ProtocolVersion::TLSv1_2,
            payload,
        };
        let sequence = self.write.sequence;
        self.write.sequence += 1;
        Ok(self.write.cipher.encrypt(message, sequence)?.encode())
    }

    /// Whether the write key has only one record left within its cipher's limit: the one that replaces the key or says goodbye.
    pub(super) const fn is_write_key_spent(&self) -> bool {
        let limit = match self.suite {
            SupportedCipherSuite::Tls12(suite) => suite.common.confidentiality_limit,
            SupportedCipherSuite::Tls13(suite) => suite.common.confidentiality_limit,
        };
        self.write.sequence + 1 >= limit
    }

    pub(super) fn update_read_key(&mut self) -> Result<(), Error> {
        self.read = reading(self.suite, self.schedule.next_read_secret()?)?;
        Ok(())
    }

    pub(super) fn update_write_key(&mut self) -> Result<(), Error> {
        self.write = writing(self.suite, self.schedule.next_write_secret()?)?;
        Ok(())
    }
}

fn reading(
    suite: SupportedCipherSuite,
    (sequence, secrets): Secret,
) -> Result<Direction<dyn MessageDecrypter>, Error> {
    let (key, iv) = key_and_iv(secrets)?;
    let cipher = match suite {
        SupportedCipherSuite::Tls13(suite) => suite.aead_alg.decrypter(key, iv),
        SupportedCipherSuite::Tls12(suite) => {
            let fixed = suite.aead_alg.key_block_shape().fixed_iv_len;
            suite.aead_alg.decrypter(key, &iv.as_ref()[..fixed])
        }
    };
    Ok(Direction { sequence, cipher })
}

fn writing(
    suite: SupportedCipherSuite,
    (sequence, secrets): Secret,
) -> Result<Direction<dyn MessageEncrypter>, Error> {
    let (key, iv) = key_and_iv(secrets)?;
    let cipher = match suite {
        SupportedCipherSuite::Tls13(suite) => suite.aead_alg.encrypter(key, iv),
        SupportedCipherSuite::Tls12(suite) => {
            let fixed = suite.aead_alg.key_block_shape().fixed_iv_len;
            let (fixed, explicit) = iv.as_ref().split_at(fixed);
            suite.aead_alg.encrypter(key, fixed, explicit)
        }
    };
    Ok(Direction { sequence, cipher })
}

fn key_and_iv(secrets: ConnectionTrafficSecrets) -> Result<(AeadKey, Iv), Error> {
    match secrets {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv }
        | ConnectionTrafficSecrets::Aes256Gcm { key, iv }
        | ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => Ok((key, iv)),
        _ => Err(Error::General("the cipher is not supported".to_owned())),
    }
}
