//! `DescribeSchedules` (key 31024), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/describe_schedules.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeSchedulesRequest<'a> {
    pub topics: Option<Vec<Cow<'a, str>>>,
    pub records_max: i32,
    pub key: Option<Cow<'a, [u8]>>,
}

impl Default for DescribeSchedulesRequest<'_> {
    fn default() -> Self {
        Self {
            topics: Some(Vec::new()),
            records_max: 0,
            key: None,
        }
    }
}

impl<'a> DescribeSchedulesRequest<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.topics = r.nullable_array(true, Reader::string)?;
        m.records_max = r.i32()?;
        m.key = r.nullable_bytes(true)?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.nullable_array(true, self.topics.as_deref(), |w, e| w.string(e));
        w.i32(self.records_max);
        w.nullable_bytes(true, self.key.as_deref());
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeSchedulesResponse<'a> {
    pub throttle_time_ms: i32,
    pub metadata_version: i64,
    pub schedules: Vec<DescribedSchedule<'a>>,
}

impl Default for DescribeSchedulesResponse<'_> {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            metadata_version: -1,
            schedules: Vec::new(),
        }
    }
}

impl<'a> DescribeSchedulesResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.throttle_time_ms = r.i32()?;
        m.metadata_version = r.i64()?;
        m.schedules = r.array(|r| DescribedSchedule::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.throttle_time(self.throttle_time_ms);
        w.i64(self.metadata_version);
        w.array(&self.schedules, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribedSchedule<'a> {
    pub name: Cow<'a, str>,
    pub error_code: ErrorCode,
    pub target: Option<Cow<'a, str>>,
    pub delay_ms: i64,
    pub delay_max_ms: i64,
    pub replaces: bool,
    pub is_paused: bool,
    pub partitions: Vec<ScheduledPartition<'a>>,
}

impl<'a> DescribedSchedule<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.name = r.string()?;
        m.error_code = r.error_code()?;
        m.target = r.nullable_string(true)?;
        m.delay_ms = r.i64()?;
        m.delay_max_ms = r.i64()?;
        m.replaces = r.bool()?;
        m.is_paused = r.bool()?;
        m.partitions = r.array(|r| ScheduledPartition::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.string(&self.name);
        w.error_code(self.error_code);
        w.nullable_string(true, self.target.as_deref());
        w.i64(self.delay_ms);
        w.i64(self.delay_max_ms);
        w.bool(self.replaces);
        w.bool(self.is_paused);
        w.array(&self.partitions, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScheduledPartition<'a> {
    pub partition: i32,
    pub waiting: i64,
    pub unread: i64,
    pub next_due_ms: i64,
    pub late_ms: i64,
    pub refused_offset: i64,
    pub obstacle: Option<Cow<'a, str>>,
    pub records: Vec<WaitingRecord>,
}

impl Default for ScheduledPartition<'_> {
    fn default() -> Self {
        Self {
            partition: 0,
            waiting: -1,
            unread: 0,
            next_due_ms: -1,
            late_ms: 0,
            refused_offset: -1,
            obstacle: None,
            records: Vec::new(),
        }
    }
}

impl<'a> ScheduledPartition<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.partition = r.i32()?;
        m.waiting = r.i64()?;
        m.unread = r.i64()?;
        m.next_due_ms = r.i64()?;
        m.late_ms = r.i64()?;
        m.refused_offset = r.i64()?;
        m.obstacle = r.nullable_string(true)?;
        m.records = r.array(|r| WaitingRecord::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i32(self.partition);
        w.i64(self.waiting);
        w.i64(self.unread);
        w.i64(self.next_due_ms);
        w.i64(self.late_ms);
        w.i64(self.refused_offset);
        w.nullable_string(true, self.obstacle.as_deref());
        w.array(&self.records, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct WaitingRecord {
    pub offset: i64,
    pub due_ms: i64,
}

impl WaitingRecord {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.offset = r.i64()?;
        m.due_ms = r.i64()?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i64(self.offset);
        w.i64(self.due_ms);
        w.no_tags();
    }
}

impl Request for DescribeSchedulesRequest<'_> {
    const API: ApiKey = ApiKey::DescribeSchedules;
    type Response<'r> = DescribeSchedulesResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
