//! `TakeShareTurn` (key 31023), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/take_share_turn.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TakeShareTurnRequest<'a> {
    pub group_id: Cow<'a, str>,
    pub member_id: Cow<'a, str>,
    pub broker_id: i32,
    pub last_turn: i64,
    pub care: i8,
}

impl<'a> TakeShareTurnRequest<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.group_id = r.string()?;
        m.member_id = r.string()?;
        m.broker_id = r.i32()?;
        m.last_turn = r.i64()?;
        m.care = r.i8()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.string(&self.group_id);
        w.string(&self.member_id);
        w.i32(self.broker_id);
        w.i64(self.last_turn);
        w.i8(self.care);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TakeShareTurnResponse {
    pub error_code: ErrorCode,
    pub must_wait: bool,
}

impl TakeShareTurnResponse {
    pub fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.error_code = r.error_code()?;
        m.must_wait = r.bool()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.error_code(self.error_code);
        w.bool(self.must_wait);
        w.no_tags();
    }
}

impl Request for TakeShareTurnRequest<'_> {
    const API: ApiKey = ApiKey::TakeShareTurn;
    type Response<'r> = TakeShareTurnResponse;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
