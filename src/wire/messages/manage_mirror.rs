//! `ManageMirror` (key 31012), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/manage_mirror.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ManageMirrorRequest<'a> {
    pub name: Cow<'a, str>,
    pub action: Cow<'a, str>,
    pub order: Cow<'a, [u8]>,
}

impl<'a> ManageMirrorRequest<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.name = r.string()?;
        m.action = r.string()?;
        m.order = r.bytes()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.string(&self.name);
        w.string(&self.action);
        w.bytes(&self.order);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ManageMirrorResponse<'a> {
    pub throttle_time_ms: i32,
    pub error_code: ErrorCode,
    pub error_message: Option<Cow<'a, str>>,
    pub receipt: Cow<'a, [u8]>,
}

impl<'a> ManageMirrorResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.throttle_time_ms = r.i32()?;
        m.error_code = r.error_code()?;
        m.error_message = r.nullable_string(true)?;
        m.receipt = r.bytes()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.throttle_time(self.throttle_time_ms);
        w.error_code(self.error_code);
        w.error_message(true, self.error_message.as_deref());
        w.bytes(&self.receipt);
        w.no_tags();
    }
}

impl Request for ManageMirrorRequest<'_> {
    const API: ApiKey = ApiKey::ManageMirror;
    type Response<'r> = ManageMirrorResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
