//! `ReadLogRange` (key 31001), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/read_log_range.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use super::Request;
use crate::{Uuid, api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, records::Records, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ReadLogRangeRequest {
    pub topic_id: Uuid,
    pub partition_index: i32,
    pub leader_epoch: i32,
    pub start_offset: i64,
    pub end_offset: i64,
    pub max_bytes: i32,
}

impl ReadLogRangeRequest {
    pub fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.topic_id = r.uuid()?;
        m.partition_index = r.i32()?;
        m.leader_epoch = r.i32()?;
        m.start_offset = r.i64()?;
        m.end_offset = r.i64()?;
        m.max_bytes = r.i32()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.uuid(self.topic_id);
        w.i32(self.partition_index);
        w.i32(self.leader_epoch);
        w.i64(self.start_offset);
        w.i64(self.end_offset);
        w.i32(self.max_bytes);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadLogRangeResponse<'a> {
    pub error_code: ErrorCode,
    pub outcome: i8,
    pub offset: i64,
    pub records: Option<Records<'a>>,
}

impl Default for ReadLogRangeResponse<'_> {
    fn default() -> Self {
        Self {
            error_code: ErrorCode::None,
            outcome: 0,
            offset: -1,
            records: None,
        }
    }
}

impl<'a> ReadLogRangeResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.error_code = r.error_code()?;
        m.outcome = r.i8()?;
        m.offset = r.i64()?;
        m.records = r.records(true)?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.error_code(self.error_code);
        w.i8(self.outcome);
        w.i64(self.offset);
        w.records(true, self.records.as_ref());
        w.no_tags();
    }
}

impl Request for ReadLogRangeRequest {
    const API: ApiKey = ApiKey::ReadLogRange;
    type Response<'r> = ReadLogRangeResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
