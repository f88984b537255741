//! Reads a partition's log for share groups. A fetch sends ranges of files, so it needs to parse
//! only the batch headers. Records are parsed only in batches from which compaction has removed
//! records.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_config::share::{OffsetReset, ShareRules};
use ottla_coordinator::share::Extent;
use ottla_replica::Replica;
use ottla_replica::view::Led;
use ottla_storage::batch::BatchView;
use ottla_storage::time::WallMillis;
use ottla_storage::{FileRange, LeaderEpoch, LogView, Offset, ReadError, ReadLimits};
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use crate::aborted::AbortedBatches;
use crate::reply::FileSlice;
use crate::request::context::Context;
use crate::threads::cold_reads::{self, DiskReadSnapshot};
use crate::{Broker, ToErrorCode as _};

/// The most batches in one read. This limit and `BYTES_PER_READ_MAX` bound how long a read occupies
/// a data core.
const BATCHES_PER_READ_MAX: usize = 2000;
const BYTES_PER_READ_MAX: u64 = 8 << 20;
/// If compaction has removed records from a batch, the broker must parse the batch to learn which
/// offsets remain. To limit that work, a read stops once such batches total this many bytes on
/// disk. `DECOMPRESSED_BYTES_MAX` limits their size after decompression.
const COMPACTED_BYTES_PER_READ_MAX: usize = 64 << 10;
const DECOMPRESSED_BYTES_MAX: usize = 2 << 20;
/// The timeout for looking up a timestamp in the object store.
const TIMESTAMP_SEARCH_TIMEOUT: Duration = Duration::from_secs(30);

/// The offsets and limits of a read. The first batch is returned even if it exceeds `records` or
/// `bytes`.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReadRequest {
    pub(super) from: i64,
    pub(super) end: Offset,
    pub(super) records: i64,
    pub(super) bytes: u64,
    pub(super) skips_aborted: bool,
}

impl ReadRequest {
    fn start_offset(&self) -> Offset {
        Offset::from_wire(self.from).unwrap_or_default()
    }

    fn limits(&self) -> ReadLimits {
        ReadLimits {
            bytes_max: self.bytes.min(BYTES_PER_READ_MAX),
            upper_bound: self.end,
            is_one_batch_due: true,
        }
    }
}

/// The consecutive batches that a read has found.
#[derive(Debug)]
pub(super) struct FoundBatches {
    pub(super) batches: Vec<Extent>,
    /// Whether more records may follow these batches, because the read stopped at a limit or came
    /// from the object store. If so, the fetch does not wait for `min_bytes`.
    pub(super) has_more: bool,
    /// The byte position in `range` at which each batch starts, followed by the end position of the
    /// last batch.
    bounds: Vec<u64>,
    /// The deliverable batches from which compaction has removed some records, as indexes into
    /// `batches`.
    sparse: Vec<usize>,
    range: FileRange,
}

impl FoundBatches {
    pub(super) fn byte_count(&self) -> u64 {
        self.bounds[self.batches.len()]
    }

    /// The offset ranges of the batches, without the offsets that compaction has removed, which
    /// would otherwise count against the fetch's limits. To find those offsets, each batch that has
    /// lost records (`self.sparse`) is parsed.
    ///
    /// If a batch cannot be parsed, for example because it is too large, the list ends before that
    /// batch. If it is the very first batch, the list consists of its whole offset range instead,
    /// and the member acknowledges the missing offsets as gaps.
    pub(super) fn offset_ranges(&self) -> Vec<Extent> {
        let mut extents = Vec::with_capacity(self.batches.len());
        let mut budget = DECOMPRESSED_BYTES_MAX;
        for (at, batch) in self.batches.iter().enumerate() {
            if self.sparse.binary_search(&at).is_err() {
                extents.push(batch.clone());
            } else if let Some(offsets) = self.parse_record_offsets(at, &mut budget) {
                let runs = offsets.chunk_by(|a, b| a + 1 == *b);
                extents.extend(runs.map(|run| Extent {
                    offsets: run[0]..run[run.len() - 1] + 1,
                    is_deliverable: true,
                }));
                extents.push(Extent {
                    offsets: batch.offsets.end..batch.offsets.end,
                    is_deliverable: false,
                });
            } else {
                extents.extend((at == 0).then(|| batch.clone()));
                break;
            }
        }
        extents
    }

    fn parse_record_offsets(&self, at: usize, budget: &mut usize) -> Option<Vec<i64>> {
        let size = usize::try_from(self.bounds[at + 1] - self.bounds[at]).ok();
        let mut bytes = vec![0; size.filter(|size| *size <= *budget)?];
        self.range.read_at(&mut bytes, self.bounds[at]).ok()?;
        let batch = BatchView::parse(&bytes).ok()?;
        let records = batch.records(*budget).ok()?;
        *budget = budget.saturating_sub(records.body().len());
        records
            .iter()
            .map(|record| Some(record.ok()?.offset.get()))
            .collect()
    }

    /// Returns the slice of the file that holds the records at `offsets`, extended to whole
    /// batches.
    pub(super) fn into_file_slice(self, offsets: &Range<i64>) -> FileSlice {
        let start = self.bounds[self
            .batches
            .partition_point(|it| it.offsets.end <= offsets.start)];
        let end = self.bounds[self
            .batches
            .partition_point(|it| it.offsets.start < offsets.end)];
        FileSlice {
            position: self.range.position() + start,
            len: u32::try_from(end - start).unwrap_or(u32::MAX),
            file: Arc::new(self.range),
        }
    }

    pub(super) fn read_bytes(&self) -> std::io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(self.byte_count()).unwrap_or(0)];
        self.range.read_at(&mut bytes, 0).map(|()| bytes)
    }
}

/// The first offset that clients can read, from the local log or from the object store.
pub(super) fn start_offset(broker: &Broker, replica: &Replica, led: &Led) -> i64 {
    broker.remote.log_start(replica.key(), &led.log).get()
}

/// Invariant R7: a share group receives only records below the returned offset, which depends on
/// the group's isolation level.
pub(super) fn visible_end_offset(led: &Led, rules: &ShareRules) -> Offset {
    if rules.is_read_committed {
        led.last_stable_offset()
    } else {
        led.high_watermark()
    }
}

/// The offset at which leader epoch `epoch` ends in this log, or the log end offset if the lookup
/// finds nothing.
pub(super) fn end_of_epoch(led: &Led, epoch: i32) -> i64 {
    let found = LeaderEpoch::from_wire(epoch).and_then(|epoch| led.end_offset_for(epoch));
    found
        .map_or_else(|| led.log.log_end(), |found| found.end)
        .get()
}

/// The offset at which a group starts if it has no saved progress in the partition.
pub(super) async fn initial_offset(
    cx: &Context,
    replica: &Replica,
    led: &Led,
    latest: Offset,
    reset: OffsetReset,
) -> Result<i64, ErrorCode> {
    let time = match reset {
        OffsetReset::Earliest => return Ok(start_offset(&cx.broker, replica, led)),
        OffsetReset::Latest => return Ok(latest.get()),
        OffsetReset::ByDuration(age) => clock::wall().saturating_sub(age),
    };
    let deadline = clock::mono().saturating_add(TIMESTAMP_SEARCH_TIMEOUT);
    let hit = cx
        .broker
        .find_by_timestamp(
            replica.key(),
            &led.log,
            Some(time.max(WallMillis::ZERO)),
            deadline,
        )
        .await?;
    Ok(hit.map_or(latest, |hit| hit.offset.min(latest)).get())
}

/// Reads verified batches (invariant S9). Returns `None` if no batch was found, or while a download
/// from the object store is pending.
pub(super) async fn read_batches(
    cx: &Context,
    replica: &Replica,
    led: &Led,
    wanted: ReadRequest,
) -> Result<Option<FoundBatches>, ErrorCode> {
    let from = wanted.start_offset();
    let is_remote = from < led.log.log_start();
    let log = if is_remote {
        cx.broker
            .remote
            .get_or_request_chunk_at(replica.key(), from)
    } else {
        Some(led.log.clone())
    };
    let Some(log) = log else { return Ok(None) };
    let found = match read_if_in_page_cache(cx, &log, wanted).transpose() {
        Some(found) => found,
        None => {
            cx.broker
                .disk_reads
                .run(move || read_blocking(&log, wanted))
                .await
        }
    };
    let mut found = found.map_err(|error| error.code())?;
    found.has_more |= is_remote;
    Ok((!found.batches.is_empty()).then_some(found))
}

/// Tries to read on the request's own thread, which must not block. Returns `None` if the data
/// might be missing from the page cache.
fn read_if_in_page_cache(
    cx: &Context,
    log: &LogView,
    wanted: ReadRequest,
) -> Result<Option<FoundBatches>, ReadError> {
    if cold_reads::take_cold_read_hint(cx) {
        return Ok(None);
    }
    let Some(range) =
        cold_reads::read_if_likely_in_page_cache(log, wanted.start_offset(), wanted.limits())?
    else {
        return Ok(None);
    };
    let found = scan_batch_headers(log, wanted, range)?;
    if cold_reads::has_read_disk_since_last_check() {
        found.range.distrust();
        cold_reads::set_cold_read_hint(cx);
        return Ok(None);
    }
    Ok(Some(found))
}

/// Reads batches, and may block on the disk. It first scans the batch headers to find the batches
/// that fit the limits in `wanted`. It then verifies only those batches, and loads them into the
/// page cache.
fn read_blocking(log: &LogView, wanted: ReadRequest) -> Result<FoundBatches, ReadError> {
    let before = DiskReadSnapshot::now();
    let found = scan_batch_headers(
        log,
        wanted,
        log.locate(wanted.start_offset(), wanted.limits())?,
    )?;
    if before.has_thread_read_disk_since() {
        found.range.distrust();
    }
    let taken = ReadLimits {
        bytes_max: found.byte_count(),
        ..wanted.limits()
    };
    cold_reads::read_into_page_cache(log, wanted.start_offset(), taken, false)?;
    Ok(found)
}

/// Reads the batch headers in `range`, and notes which batches can be delivered. Stops early once
/// it has found `wanted.records` records, or has reached `BATCHES_PER_READ_MAX` or
/// `COMPACTED_BYTES_PER_READ_MAX`.
fn scan_batch_headers(
    log: &LogView,
    wanted: ReadRequest,
    range: FileRange,
) -> Result<FoundBatches, ReadError> {
    let aborted = if wanted.skips_aborted {
        AbortedBatches::of(log, wanted.start_offset(), &range)?
    } else {
        AbortedBatches::default()
    };
    let mut batches = Vec::new();
    let mut bounds = vec![0];
    let mut size = 0;
    let mut count = 0;
    let mut sparse = Vec::new();
    let mut sparse_bytes = 0;
    log.walk_headers(&range, &mut |header| {
        let is_deliverable = aborted.leave_records_in(header);
        let offsets = header.base_offset().get()..header.next_offset().get();
        if is_deliverable {
            let record_count = i64::from(header.record_count());
            count += record_count.min(offsets.end - offsets.start.max(wanted.from));
            if record_count < offsets.end - offsets.start {
                sparse.push(batches.len());
                sparse_bytes += header.size();
            }
        }
        size += header.size() as u64;
        bounds.push(size);
        batches.push(Extent {
            offsets,
            is_deliverable,
        });
        count < wanted.records
            && batches.len() < BATCHES_PER_READ_MAX
            && sparse_bytes < COMPACTED_BYTES_PER_READ_MAX
    })?;
    let has_more = range.has_more() || size < range.len() || count >= wanted.records;
    Ok(FoundBatches {
        batches,
        has_more,
        bounds,
        sparse,
        range,
    })
}
