//! The model of a replica's local log. Each record counts as one byte.

use std::ops::Range;

use ottla_remote::upload::Source;
use ottla_remote::{Error, Result, async_trait};
use ottla_storage::time::WallMillis;
use ottla_storage::{Excerpt, Offset, SegmentOutline};

const CHUNK_RECORDS: i64 = 3;

/// A record. No two records with the same offset are equal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) epoch: i32,
    pub(super) written_ms: i64,
}

#[derive(Clone, Default)]
pub(super) struct Log {
    /// The records from offset 0 on. Only the audit looks at those below the start.
    pub(super) entries: Vec<Entry>,
    pub(super) start: i64,
    pub(super) stable_end: i64,
    pub(super) high_watermark: i64,
}

pub(super) fn offset(number: i64) -> Offset {
    Offset::from_wire(number).unwrap_or_default()
}

impl Log {
    pub(super) fn end(&self) -> i64 {
        self.entries.len().try_into().unwrap_or(0)
    }

    /// The records at `offsets`. The slice is empty if the log does not reach the end of `offsets`.
    pub(super) fn slice(&self, offsets: Range<i64>) -> &[Entry] {
        let [start, end] = [offsets.start, offsets.end].map(|it| usize::try_from(it).unwrap_or(0));
        self.entries.get(start..end).unwrap_or_default()
    }

    /// A log with these records up to `offsets.end`, all committed, of which only `offsets` are
    /// local.
    pub(super) fn part(&self, offsets: Range<i64>) -> Self {
        Self {
            entries: self.slice(0..offsets.end).to_vec(),
            start: offsets.start,
            stable_end: offsets.end,
            high_watermark: offsets.end,
        }
    }

    /// The content of a chunk with these records.
    pub(super) fn bytes(&self, offsets: Range<i64>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (offset, entry) in (offsets.start..).zip(self.slice(offsets)) {
            bytes.extend_from_slice(
                [offset, entry.epoch.into(), entry.written_ms]
                    .map(i64::to_le_bytes)
                    .as_flattened(),
            );
        }
        bytes
    }

    /// The segments from `from` on, if each ends at a multiple of `size`.
    pub(super) fn outlines(&self, from: i64, size: i64) -> Vec<SegmentOutline> {
        let mut from = from.max(self.start);
        let mut outlines = Vec::new();
        while from < self.end() {
            let end = self.end().min((from / size + 1) * size);
            let newest = self.newest(from..end);
            outlines.push(SegmentOutline {
                end: offset(end),
                bytes: end.abs_diff(from),
                newest,
                written: newest,
                is_sealed: end < self.end(),
            });
            from = end;
        }
        outlines
    }

    fn newest(&self, offsets: Range<i64>) -> WallMillis {
        WallMillis::from_millis(self.slice(offsets).last().map_or(0, |it| it.written_ms))
    }

    pub(super) fn read(&self, offsets: Range<i64>) -> Result<Excerpt> {
        let start = offsets.start;
        let end = offsets.end.min(offsets.start + CHUNK_RECORDS);
        if start < self.start || end > self.end() {
            return Err(Error::Local(format!("offset {start} is not local")));
        }
        Ok(Excerpt {
            bytes: self.bytes(start..end),
            records_bytes: end.abs_diff(start),
            end: offset(end),
            max_timestamp: self.newest(start..end),
        })
    }
}

/// A backup reads the log as it was at the cut.
#[async_trait(?Send)]
impl Source for Log {
    async fn excerpt(&self, offsets: Range<i64>) -> Result<Excerpt> {
        self.read(offsets)
    }

    fn epoch_at(&self, offset: i64) -> i32 {
        self.slice(offset.max(self.start)..offset + 1)
            .first()
            .map_or(-1, |it| it.epoch)
    }

    async fn pace(&self, _: u64) {}

    fn now(&self) -> WallMillis {
        self.newest(0..self.end())
    }
}
