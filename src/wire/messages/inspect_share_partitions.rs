//! `InspectSharePartitions` (key 31021), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/inspect_share_partitions.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{Uuid, api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct InspectSharePartitionsRequest<'a> {
    pub group_id: Cow<'a, str>,
    pub was_reset: bool,
    pub partitions: Vec<WantedPartition>,
}

impl<'a> InspectSharePartitionsRequest<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.group_id = r.string()?;
        m.was_reset = r.bool()?;
        m.partitions = r.array(|r| WantedPartition::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.string(&self.group_id);
        w.bool(self.was_reset);
        w.array(&self.partitions, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WantedPartition {
    pub topic_id: Uuid,
    pub partition: i32,
    pub has_work: bool,
}

impl WantedPartition {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.topic_id = r.uuid()?;
        m.partition = r.i32()?;
        r.tags(|r, tag| {
            match tag {
                0 => m.has_work = r.bool()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.uuid(self.topic_id);
        w.i32(self.partition);
        let has_has_work = self.has_work;
        w.tag_count(&[has_has_work]);
        if has_has_work {
            w.tag(0, |w| w.bool(self.has_work));
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct InspectSharePartitionsResponse<'a> {
    pub error_code: ErrorCode,
    pub partitions: Vec<InspectedPartition<'a>>,
}

impl<'a> InspectSharePartitionsResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.error_code = r.error_code()?;
        m.partitions = r.array(|r| InspectedPartition::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.error_code(self.error_code);
        w.array(&self.partitions, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct InspectedPartition<'a> {
    pub error_code: ErrorCode,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub lent: i64,
    pub trouble: Option<Cow<'a, str>>,
}

impl<'a> InspectedPartition<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.error_code = r.error_code()?;
        m.log_start_offset = r.i64()?;
        m.high_watermark = r.i64()?;
        m.lent = r.i64()?;
        m.trouble = r.nullable_string(true)?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.error_code(self.error_code);
        w.i64(self.log_start_offset);
        w.i64(self.high_watermark);
        w.i64(self.lent);
        w.nullable_string(true, self.trouble.as_deref());
        w.no_tags();
    }
}

impl Request for InspectSharePartitionsRequest<'_> {
    const API: ApiKey = ApiKey::InspectSharePartitions;
    type Response<'r> = InspectSharePartitionsResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
