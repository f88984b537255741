//! `DescribeLogs` (key 31000), versions 0-0, flexible from 0: generated from
//! `src/wire/schema/describe_logs.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Request;
use crate::{Uuid, api::ApiKey, error_code::ErrorCode, reader::{DecodeError, Reader}, writer::Writer};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeLogsRequest {
    pub topics: Option<Vec<DescribeLogsRequestTopic>>,
    pub open: bool,
}

impl Default for DescribeLogsRequest {
    fn default() -> Self {
        Self {
            topics: Some(Vec::new()),
            open: false,
        }
    }
}

impl DescribeLogsRequest {
    pub fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.topics = r.nullable_array(true, |r| DescribeLogsRequestTopic::decode(r, v))?;
        m.open = r.bool()?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.nullable_array(true, self.topics.as_deref(), |w, e| e.encode(w, v));
        w.bool(self.open);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribeLogsRequestTopic {
    pub topic_id: Uuid,
    pub partitions: Vec<i32>,
}

impl DescribeLogsRequestTopic {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.topic_id = r.uuid()?;
        m.partitions = r.array(Reader::i32)?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.uuid(self.topic_id);
        w.array(&self.partitions, |w, e| w.i32(*e));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribeLogsResponse<'a> {
    pub throttle_time_ms: i32,
    pub error_code: ErrorCode,
    pub broker_epoch: i64,
    pub repaired_bytes: i64,
    pub skipped_offsets: i64,
    pub scheduled_scrub: ScrubPass,
    pub requested_scrub: ScrubPass,
    pub is_truncated: bool,
    pub topics: Vec<DescribedLogTopic<'a>>,
}

impl Default for DescribeLogsResponse<'_> {
    fn default() -> Self {
        Self {
            throttle_time_ms: 0,
            error_code: ErrorCode::None,
            broker_epoch: -1,
            repaired_bytes: 0,
            skipped_offsets: 0,
            scheduled_scrub: ScrubPass::default(),
            requested_scrub: ScrubPass::default(),
            is_truncated: false,
            topics: Vec::new(),
        }
    }
}

impl<'a> DescribeLogsResponse<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(true);
        let mut m = Self::default();
        m.throttle_time_ms = r.i32()?;
        m.error_code = r.error_code()?;
        m.broker_epoch = r.i64()?;
        m.repaired_bytes = r.i64()?;
        m.skipped_offsets = r.i64()?;
        m.scheduled_scrub = ScrubPass::decode(r, v)?;
        m.requested_scrub = ScrubPass::decode(r, v)?;
        m.is_truncated = r.bool()?;
        m.topics = r.array(|r| DescribedLogTopic::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(true);
        w.throttle_time(self.throttle_time_ms);
        w.error_code(self.error_code);
        w.i64(self.broker_epoch);
        w.i64(self.repaired_bytes);
        w.i64(self.skipped_offsets);
        self.scheduled_scrub.encode(w, v);
        self.requested_scrub.encode(w, v);
        w.bool(self.is_truncated);
        w.array(&self.topics, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScrubPass {
    pub is_running: bool,
    pub logs_total: i32,
    pub logs_done: i32,
    pub logs_damaged: i32,
    pub logs_unread: i32,
    pub bytes_done: i64,
    pub finished_ms: i64,
}

impl Default for ScrubPass {
    fn default() -> Self {
        Self {
            is_running: false,
            logs_total: 0,
            logs_done: 0,
            logs_damaged: 0,
            logs_unread: 0,
            bytes_done: 0,
            finished_ms: -1,
        }
    }
}

impl ScrubPass {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.is_running = r.bool()?;
        m.logs_total = r.i32()?;
        m.logs_done = r.i32()?;
        m.logs_damaged = r.i32()?;
        m.logs_unread = r.i32()?;
        m.bytes_done = r.i64()?;
        m.finished_ms = r.i64()?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.bool(self.is_running);
        w.i32(self.logs_total);
        w.i32(self.logs_done);
        w.i32(self.logs_damaged);
        w.i32(self.logs_unread);
        w.i64(self.bytes_done);
        w.i64(self.finished_ms);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct DescribedLogTopic<'a> {
    pub topic_id: Uuid,
    pub name: Cow<'a, str>,
    pub partitions: Vec<DescribedLog>,
}

impl<'a> DescribedLogTopic<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.topic_id = r.uuid()?;
        m.name = r.string()?;
        m.partitions = r.array(|r| DescribedLog::decode(r, v))?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.uuid(self.topic_id);
        w.string(&self.name);
        w.array(&self.partitions, |w, e| e.encode(w, v));
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DescribedLog {
    pub partition_index: i32,
    pub error_code: ErrorCode,
    pub leader_epoch: i32,
    pub last_epoch: i32,
    pub log_start_offset: i64,
    pub high_watermark: i64,
    pub log_end_offset: i64,
    pub cleaned_to: i64,
    pub is_suspect: bool,
    pub is_in_doubt: bool,
    pub conflict_offset: i64,
    pub hole_count: i32,
    pub holes: Vec<LogHole>,
    pub epochs: Vec<EpochStart>,
    pub remote_start_offset: i64,
    pub remote_end_offset: i64,
    pub remote_bytes: i64,
}

impl Default for DescribedLog {
    fn default() -> Self {
        Self {
            partition_index: 0,
            error_code: ErrorCode::None,
            leader_epoch: -1,
            last_epoch: -1,
            log_start_offset: -1,
            high_watermark: -1,
            log_end_offset: -1,
            cleaned_to: 0,
            is_suspect: false,
            is_in_doubt: false,
            conflict_offset: -1,
            hole_count: 0,
            holes: Vec::new(),
            epochs: Vec::new(),
            remote_start_offset: -1,
            remote_end_offset: -1,
            remote_bytes: -1,
        }
    }
}

impl DescribedLog {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.partition_index = r.i32()?;
        m.error_code = r.error_code()?;
        m.leader_epoch = r.i32()?;
        m.last_epoch = r.i32()?;
        m.log_start_offset = r.i64()?;
        m.high_watermark = r.i64()?;
        m.log_end_offset = r.i64()?;
        m.cleaned_to = r.i64()?;
        m.is_suspect = r.bool()?;
        m.is_in_doubt = r.bool()?;
        m.conflict_offset = r.i64()?;
        m.hole_count = r.i32()?;
        m.holes = r.array(|r| LogHole::decode(r, v))?;
        m.epochs = r.array(|r| EpochStart::decode(r, v))?;
        r.tags(|r, tag| {
            match tag {
                0 => m.remote_start_offset = r.i64()?,
                1 => m.remote_end_offset = r.i64()?,
                2 => m.remote_bytes = r.i64()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i32(self.partition_index);
        w.error_code(self.error_code);
        w.i32(self.leader_epoch);
        w.i32(self.last_epoch);
        w.i64(self.log_start_offset);
        w.i64(self.high_watermark);
        w.i64(self.log_end_offset);
        w.i64(self.cleaned_to);
        w.bool(self.is_suspect);
        w.bool(self.is_in_doubt);
        w.i64(self.conflict_offset);
        w.i32(self.hole_count);
        w.array(&self.holes, |w, e| e.encode(w, v));
        w.array(&self.epochs, |w, e| e.encode(w, v));
        let has_remote_start_offset = self.remote_start_offset != -1;
        let has_remote_end_offset = self.remote_end_offset != -1;
        let has_remote_bytes = self.remote_bytes != -1;
        w.tag_count(&[has_remote_start_offset, has_remote_end_offset, has_remote_bytes]);
        if has_remote_start_offset {
            w.tag(0, |w| w.i64(self.remote_start_offset));
        }
        if has_remote_end_offset {
            w.tag(1, |w| w.i64(self.remote_end_offset));
        }
        if has_remote_bytes {
            w.tag(2, |w| w.i64(self.remote_bytes));
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct LogHole {
    pub start_offset: i64,
    pub end_offset: i64,
    pub is_lost: bool,
}

impl LogHole {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.start_offset = r.i64()?;
        m.end_offset = r.i64()?;
        m.is_lost = r.bool()?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i64(self.start_offset);
        w.i64(self.end_offset);
        w.bool(self.is_lost);
        w.no_tags();
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct EpochStart {
    pub epoch: i32,
    pub start_offset: i64,
}

impl EpochStart {
    fn decode(r: &mut Reader<'_>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.epoch = r.i32()?;
        m.start_offset = r.i64()?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.i32(self.epoch);
        w.i64(self.start_offset);
        w.no_tags();
    }
}

impl Request for DescribeLogsRequest {
    const API: ApiKey = ApiKey::DescribeLogs;
    type Response<'r> = DescribeLogsResponse<'r>;

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }

    fn decode_response<'r>(r: &mut Reader<'r>, v: i16) -> Result<Self::Response<'r>, DecodeError> {
        Self::Response::decode(r, v)
    }
}
