//! The versions of the calls between nodes that also carry the groups of their user.
//!
//! They are used only for a user who has groups. An earlier release refuses them, so it never
//! judges such a user by the name alone.

use std::borrow::Cow;

use crate::api::ApiKey;
use crate::envelope::bytes;
use crate::messages::Request;
use crate::messages::call_registry::{CallRegistryRequest, CallRegistryResponse};
use crate::reader::{DecodeError, Reader};
use crate::writer::{EncodeError, Writer};

/// The first byte of a forwarded or relayed call with groups (docs/formats/envelope.md).
const VERSION: i8 = 2;
const GROUPS_TAG: u32 = 0;

/// Puts the groups in front of an encoded forwarded or relayed call, unless there are none.
///
/// # Errors
/// A name is longer than a text can be, or the whole longer than a frame.
pub fn wrap(groups: &[String], call: Vec<u8>) -> Result<Vec<u8>, EncodeError> {
    if groups.is_empty() {
        return Ok(call);
    }
    let mut writer = Writer::new();
    writer.i8(VERSION);
    write_names(&mut writer, groups);
    writer.raw(&call);
    bytes(writer)
}

/// The reverse of [`wrap`].
///
/// # Errors
/// The list of groups is malformed.
pub fn unwrap(body: &[u8]) -> Result<(Vec<String>, &[u8]), DecodeError> {
    let mut reader = Reader::new(body);
    if reader.i8()? != VERSION {
        return Ok((Vec::new(), body));
    }
    let groups = read_names(&mut reader)?;
    Ok((groups, body.get(reader.position()..).unwrap_or_default()))
}

fn write_names(writer: &mut Writer, names: &[String]) {
    writer.array(names, |writer, name| writer.string(name));
}

fn read_names(reader: &mut Reader<'_>) -> Result<Vec<String>, DecodeError> {
    reader.array(|reader| reader.string().map(Cow::into_owned))
}

/// A `CallRegistry` request with the tagged field that version 1 adds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RegistryCall<'a> {
    pub request: CallRegistryRequest<'a>,
    /// The groups of the request's principal.
    pub groups: Vec<String>,
}

impl<'a> RegistryCall<'a> {
    pub const fn new(request: CallRegistryRequest<'a>, groups: Vec<String>) -> Self {
        Self { request, groups }
    }

    /// The oldest version that can say this call.
    pub fn version(&self) -> i16 {
        i16::from(!self.groups.is_empty())
    }

    /// # Errors
    /// The request is malformed.
    pub fn decode(reader: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError> {
        reader.set_flexible(true);
        let request = CallRegistryRequest {
            method: reader.string()?,
            target: reader.string()?,
            body: reader.bytes()?,
            principal: reader.nullable_string(true)?,
            address: reader.string()?,
        };
        let mut groups = Vec::new();
        reader.tags(|reader, tag| {
            let is_known = tag == GROUPS_TAG && version >= 1;
            if is_known {
                groups = read_names(reader)?;
            }
            Ok(is_known)
        })?;
        Ok(Self { request, groups })
    }
}

impl Request for RegistryCall<'_> {
    const API: ApiKey = ApiKey::CallRegistry;
    type Response<'r> = CallRegistryResponse<'r>;

    fn encode(&self, writer: &mut Writer, version: i16) {
        let request = &self.request;
        if self.groups.is_empty() {
            return request.encode(writer, version);
        }
        writer.set_flexible(true);
        writer.string(&request.method);
        writer.string(&request.target);
        writer.bytes(&request.body);
        writer.nullable_string(true, request.principal.as_deref());
        writer.string(&request.address);
        writer.tag_count(&[true]);
        writer.tag(GROUPS_TAG, |writer| write_names(writer, &self.groups));
    }

    fn decode_response<'r>(
        reader: &mut Reader<'r>,
        version: i16,
    ) -> Result<Self::Response<'r>, DecodeError> {
        CallRegistryResponse::decode(reader, version)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::envelope::{EnvelopeError, ForwardCall};
    use crate::relay::RelayCall;

    /// A5. The decoders of version 1 are those of the earlier releases.
    #[test]
    fn only_a_call_with_groups_is_wrapped_and_the_first_version_refuses_it() {
        let call = b"\x01\0\x01L\0\x06User:a\0\x091.2.3.4:5xy".to_vec();
        assert_eq!(wrap(&[], call.clone()).unwrap(), call);
        assert_eq!(unwrap(&call).unwrap(), (Vec::new(), &call[..]));

        let groups = vec!["a".to_owned(), "bc".to_owned()];
        let wrapped = wrap(&groups, call.clone()).unwrap();
        let head = b"\x02\0\0\0\x02\0\x01a\0\x02bc";
        assert_eq!(wrapped, [&head[..], &call].concat());
        assert_eq!(unwrap(&wrapped).unwrap(), (groups, &call[..]));
        assert!((0..head.len()).all(|cut| unwrap(&wrapped[..cut]).is_err()));
        assert_eq!(RelayCall::decode(&wrapped), None);
        assert_eq!(
            ForwardCall::decode(&wrapped),
            Err(EnvelopeError::Version(2))
        );
    }

    #[test]
    fn a_registry_call_needs_version_1_only_for_groups() {
        let request = CallRegistryRequest {
            method: "GET".into(),
            target: "/subjects".into(),
            body: b"{}"[..].into(),
            principal: Some("User:a".into()),
            address: "1.2.3.4:5".into(),
        };
        for (groups, version) in [(Vec::new(), 0), (vec!["a".to_owned()], 1)] {
            let call = RegistryCall::new(request.clone(), groups);
            assert_eq!(call.version(), version);
            let mut writer = Writer::new();
            call.encode(&mut writer, version);
            let encoded = bytes(writer).unwrap();
            let plain = CallRegistryRequest::decode(&mut Reader::new(&encoded), version);
            assert_eq!(plain.as_ref(), Ok(&request));
            assert_eq!(
                RegistryCall::decode(&mut Reader::new(&encoded), version),
                Ok(call)
            );
        }
    }
}
