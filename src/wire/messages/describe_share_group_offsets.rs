//! `DescribeShareGroupOffsets` (key 90), versions 0-1, flexible from 0: generated from
//! `src/wire/schema/describe_share_group_offsets.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{Uuid, api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeShareGroupOffsetsRequest<'a> {
    pub groups: Vec<DescribeShareGroupOffsetsRequestGroup<'a>>,
    pub with_counts: bool,
    pub with_progress: bool,
}

impl<'a> DescribeShareGroupOffsetsRequest<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.groups = r.array(|r| DescribeShareGroupOffsetsRequestGroup::decode(r, v))?;
        r.tags(|r, tag| {
            match tag {
                31000 if v >= 1 => m.with_counts = r.bool()?,
                31001 if v >= 1 => m.with_progress = r.bool()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.array(&self.groups, |w, e| e.encode(w, v));
        let has_with_counts = v >= 1 && self.with_counts;
        let has_with_progress = v >= 1 && self.with_progress;
        w.tag_count(&[has_with_counts, has_with_progress]);
        if has_with_counts {
            w.tag(31000, |w| w.bool(self.with_counts));
        }
        if has_with_progress {
            w.tag(31001, |w| w.bool(self.with_progress));
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeShareGroupOffsetsRequestGroup<'a> {
    pub group_id: Cow<'a, str>,
    pub topics: Option<Vec<DescribeShareGroupOffsetsRequestTopic<'a>>>,
}

impl Default for DescribeShareGroupOffsetsRequestGroup<'_> {
    fn default() -> Self {
        Self {
            group_id: Cow::Borrowed(""),
            topics: Some(Vec::new()),
        }
    }
}

impl<'a> DescribeShareGroupOffsetsRequestGroup<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.group_id = r.string()?;
        m.topics = r.nullable_array(true, |r| DescribeShareGroupOffsetsRequestTopic::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.string(&self.group_id);
        w.nullable_array(true, self.topics.as_deref(), |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeShareGroupOffsetsRequestTopic<'a> {
    pub topic_name: Cow<'a, str>,
    pub partitions: Vec<i32>,
}

impl<'a> DescribeShareGroupOffsetsRequestTopic<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.topic_name = r.string()?;
        m.partitions = r.array(Reader::i32)?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.string(&self.topic_name);
        w.array(&self.partitions, |w, e| w.i32(*e));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeShareGroupOffsetsResponse<'a> {
    pub throttle_time_ms: i32,
    pub groups: Vec<DescribeShareGroupOffsetsResponseGroup<'a>>,
}

impl<'a> DescribeShareGroupOffsetsResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.throttle_time_ms = r.i32()?;
        m.groups = r.array(|r| DescribeShareGroupOffsetsResponseGroup::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.throttle_time(self.throttle_time_ms);
        w.array(&self.groups, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeShareGroupOffsetsResponseGroup<'a> {
    pub group_id: Cow<'a, str>,
    pub topics: Vec<DescribeShareGroupOffsetsResponseTopic<'a>>,
    pub error_code: ErrorCode,
    pub error_message: Option<Cow<'a, str>>,
}

impl<'a> DescribeShareGroupOffsetsResponseGroup<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.group_id = r.string()?;
        m.topics = r.array(|r| DescribeShareGroupOffsetsResponseTopic::decode(r, v))?;
        m.error_code = r.error_code()?;
        m.error_message = r.nullable_string(true)?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.string(&self.group_id);
        w.array(&self.topics, |w, e| e.encode(w, v));
        w.error_code(self.error_code);
        w.error_message(true, self.error_message.as_deref());
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeShareGroupOffsetsResponseTopic<'a> {
    pub topic_name: Cow<'a, str>,
    pub topic_id: Uuid,
    pub partitions: Vec<DescribeShareGroupOffsetsResponsePartition<'a>>,
}

impl<'a> DescribeShareGroupOffsetsResponseTopic<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.topic_name = r.string()?;
        m.topic_id = r.uuid()?;
        m.partitions = r.array(|r| DescribeShareGroupOffsetsResponsePartition::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.string(&self.topic_name);
        w.uuid(self.topic_id);
        w.array(&self.partitions, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeShareGroupOffsetsResponsePartition<'a> {
    pub partition_index: i32,
    pub start_offset: i64,
    pub leader_epoch: i32,
    pub lag: i64,
    pub error_code: ErrorCode,
    pub error_message: Option<Cow<'a, str>>,
    pub end_offset: i64,
    pub lent: i64,
    pub dead: i64,
    pub delayed: i64,
    pub redelivered: i64,
    pub timed_out: i64,
    pub expired: i64,
    pub incomplete_letters: i64,
    pub progress: Option<Cow<'a, [u8]>>,
}

impl Default for DescribeShareGroupOffsetsResponsePartition<'_> {
    fn default() -> Self {
        Self {
            partition_index: 0,
            start_offset: 0,
            leader_epoch: 0,
            lag: -1,
            error_code: ErrorCode::None,
            error_message: None,
            end_offset: -1,
            lent: -1,
            dead: -1,
            delayed: -1,
            redelivered: -1,
            timed_out: -1,
            expired: -1,
            incomplete_letters: -1,
            progress: None,
        }
    }
}

impl<'a> DescribeShareGroupOffsetsResponsePartition<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.partition_index = r.i32()?;
        m.start_offset = r.i64()?;
        m.leader_epoch = r.i32()?;
        if v >= 1 {
            m.lag = r.i64()?;
        }
        m.error_code = r.error_code()?;
        m.error_message = r.nullable_string(true)?;
        r.tags(|r, tag| {
            match tag {
                31000 if v >= 1 => m.end_offset = r.i64()?,
                31001 if v >= 1 => m.lent = r.i64()?,
                31002 if v >= 1 => m.dead = r.i64()?,
                31003 if v >= 1 => m.delayed = r.i64()?,
                31004 if v >= 1 => m.redelivered = r.i64()?,
                31005 if v >= 1 => m.timed_out = r.i64()?,
                31006 if v >= 1 => m.expired = r.i64()?,
                31007 if v >= 1 => m.incomplete_letters = r.i64()?,
                31008 if v >= 1 => m.progress = r.nullable_bytes(true)?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i32(self.partition_index);
        w.i64(self.start_offset);
        w.i32(self.leader_epoch);
        if v >= 1 {
            w.i64(self.lag);
        }
        w.error_code(self.error_code);
        w.error_message(true, self.error_message.as_deref());
        let has_end_offset = v >= 1 && self.end_offset != -1;
        let has_lent = v >= 1 && self.lent != -1;
        let has_dead = v >= 1 && self.dead != -1;
        let has_delayed = v >= 1 && self.delayed != -1;
        let has_redelivered = v >= 1 && self.redelivered != -1;
        let has_timed_out = v >= 1 && self.timed_out != -1;
        let has_expired = v >= 1 && self.expired != -1;
        let has_incomplete_letters = v >= 1 && self.incomplete_letters != -1;
        let has_progress = v >= 1 && self.progress.is_some();
        w.tag_count(&[has_end_offset, has_lent, has_dead, has_delayed, has_redelivered, has_timed_out, has_expired, has_incomplete_letters, has_progress]);
        if has_end_offset {
            w.tag(31000, |w| w.i64(self.end_offset));
        }
        if has_lent {
            w.tag(31001, |w| w.i64(self.lent));
        }
        if has_dead {
            w.tag(31002, |w| w.i64(self.dead));
        }
        if has_delayed {
            w.tag(31003, |w| w.i64(self.delayed));
        }
        if has_redelivered {
            w.tag(31004, |w| w.i64(self.redelivered));
        }
        if has_timed_out {
            w.tag(31005, |w| w.i64(self.timed_out));
        }
        if has_expired {
            w.tag(31006, |w| w.i64(self.expired));
        }
        if has_incomplete_letters {
            w.tag(31007, |w| w.i64(self.incomplete_letters));
        }
        if has_progress {
            w.tag(31008, |w| w.nullable_bytes(true, self.progress.as_deref()));
        }
    }
}

impl Request for DescribeShareGroupOffsetsRequest<'_> {
    const API: ApiKey = ApiKey::DescribeShareGroupOffsets;
    type Response<'r> = DescribeShareGroupOffsetsResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
