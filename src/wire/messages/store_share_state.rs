//! `StoreShareState` (key 31020), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/store_share_state.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{Uuid, api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct StoreShareStateRequest<'a> {
    pub group_id: Cow<'a, str>,
    pub topic_id: Uuid,
    pub partition: i32,
    pub state: Cow<'a, [u8]>,
}

impl<'a> StoreShareStateRequest<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.group_id = r.string()?;
        m.topic_id = r.uuid()?;
        m.partition = r.i32()?;
        m.state = r.bytes()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.string(&self.group_id);
        w.uuid(self.topic_id);
        w.i32(self.partition);
        w.bytes(&self.state);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct StoreShareStateResponse<'a> {
    pub error_code: ErrorCode,
    pub state: Cow<'a, [u8]>,
}

impl<'a> StoreShareStateResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.error_code = r.error_code()?;
        m.state = r.bytes()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.error_code(self.error_code);
        w.bytes(&self.state);
        w.no_tags();
    }
}

impl Request for StoreShareStateRequest<'_> {
    const API: ApiKey = ApiKey::StoreShareState;
    type Response<'r> = StoreShareStateResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
