//! `ReadProducers` (key 31019), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/read_producers.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{Uuid, api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ReadProducersRequest {
    pub topic_id: Uuid,
    pub partition_index: i32,
    pub leader_epoch: i32,
    pub below_offset: i64,
}

impl ReadProducersRequest {
    pub fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.topic_id = r.uuid()?;
        m.partition_index = r.i32()?;
        m.leader_epoch = r.i32()?;
        m.below_offset = r.i64()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.uuid(self.topic_id);
        w.i32(self.partition_index);
        w.i32(self.leader_epoch);
        w.i64(self.below_offset);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ReadProducersResponse<'a> {
    pub throttle_time_ms: i32,
    pub error_code: ErrorCode,
    pub snapshot: Cow<'a, [u8]>,
}

impl<'a> ReadProducersResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.throttle_time_ms = r.i32()?;
        m.error_code = r.error_code()?;
        m.snapshot = r.bytes()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.throttle_time(self.throttle_time_ms);
        w.error_code(self.error_code);
        w.bytes(&self.snapshot);
        w.no_tags();
    }
}

impl Request for ReadProducersRequest {
    const API: ApiKey = ApiKey::ReadProducers;
    type Response<'r> = ReadProducersResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
