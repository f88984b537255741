//! The call with which a node has another one answer a Kafka request of a user of its console
//! (docs/formats/relay.md).

use core::net::SocketAddr;
use std::borrow::Cow;

use super::reader::Reader;
use super::writer::Writer;

const VERSION: i8 = 1;

/// A request and whose it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RelayCall<'a> {
    /// The listener whose addresses the answer names.
    pub listener: Cow<'a, str>,
    pub principal: Cow<'a, str>,
    /// The browser's address, for ACLs and the audit log.
    pub client: SocketAddr,
    /// The request without its size.
    pub frame: &'a [u8],
}

impl<'a> RelayCall<'a> {
    /// `None` if a text is too long for the protocol.
    pub fn encode(&self) -> Option<Vec<u8>> {
        let mut writer = Writer::new();
        writer.i8(VERSION);
        for text in [&*self.listener, &*self.principal, &self.client.to_string()] {
            writer.classic_nullable_str(Some(text));
        }
        writer.raw(self.frame);
        super::envelope::bytes(writer).ok()
    }

    /// `None` if the body is no call of this version.
    pub fn decode(body: &'a [u8]) -> Option<Self> {
        let mut reader = Reader::new(body);
        reader.i8().ok().filter(|version| *version == VERSION)?;
        let mut text = || reader.classic_nullable_str().ok().flatten();
        Some(Self {
            listener: text()?,
            principal: text()?,
            client: text()?.parse().ok()?,
            frame: body.get(reader.position()..)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_those_of_the_format() {
        let call = RelayCall {
            listener: "L".into(),
            principal: "User:a".into(),
            client: "1.2.3.4:5".parse().unwrap(),
            frame: b"xy",
        };
        let bytes = b"\x01\0\x01L\0\x06User:a\0\x091.2.3.4:5xy";
        assert_eq!(call.encode().unwrap(), bytes);
        assert_eq!(RelayCall::decode(bytes), Some(call));
        assert!((0..bytes.len() - 2).all(|len| RelayCall::decode(&bytes[..len]).is_none()));
    }
}
