//! The two scans that the cleaner makes before it rewrites segments. The first scan finds the
//! aborted transactions. The second scan builds the map from each key to its latest offset.

use super::error::CleanError;
use super::offset_map::OffsetMap;
use super::range::CleaningRange;
use super::round_control::CompactionIoControl;

use super::rules::{LastBatchesByProducer, RuleError, decode_txn_marker};
use super::transactions::{AbortedTxn, AbortedTxnCollector, TxnTracker};
use crate::batch::{BatchHeader, BatchView};

use crate::ids::Offset;
use crate::segment::checked::VerifyingBatchReader;

use crate::view::LogView;

/// What the cleaner learns from the batch headers and transaction markers of a log, before it reads
/// any keys.
#[derive(Debug)]
pub(super) struct HeaderAndMarkerScan {
    pub(super) aborted: Vec<AbortedTxn>,
    /// The number of records in the dirty data batches of the range to clean. The offset map needs
    /// room for at most this many keys.
    pub(super) dirty_records: u64,
    /// The offset at which compaction must stop: the end of the range to clean, or the start of the
    /// oldest open transaction if lower.
    pub(super) end: Offset,
    /// The last offset of the newest batch whose tombstones or transaction marker have expired,
    /// within the range to clean.
    pub(super) last_expired: Option<Offset>,
    /// Whether the scan saw a control batch or a batch with a delete horizon (an expiry time for
    /// its tombstones).
    pub(super) may_have_deletes: bool,
}

/// Scans the log from its first segment, mainly to find the aborted transactions.
///
/// The scan stops at the end of `range`, unless transactions are still open there: then it reads on
/// to find their markers. It never passes `stable_end`, because later batches may still be
/// truncated.
///
/// For each producer in `producers`, also stores the offset of its last data record before the end
/// of `range`.
pub(super) fn scan_transactions(
    view: &LogView,
    range: &CleaningRange,
    stable_end: Offset,
    producers: &mut LastBatchesByProducer,
    control: &mut CompactionIoControl<'_>,
) -> Result<HeaderAndMarkerScan, CleanError> {
    let mut transactions = AbortedTxnCollector::default();
    let mut dirty_records: u64 = 0;
    let mut may_have_deletes = false;
    let now = control.log.directory.clock.expiry();
    let mut last_expired = None;
    for at in 0..view.segments.len() {
        let Some(visible) = view.segment_at_index(at).filter(|visible| visible.size > 0) else {
            continue;
        };
        let base = visible.base();
        if base >= range.end && transactions.first_open_txn_offset().is_none() {
            break;
        }
        let fault = |source| CleanError::Segment { base, source };
        let file = visible.file().map_err(fault)?;
        // Verify each batch, although this scan uses mostly headers. A damaged header could make
        // the cleaner drop the wrong records.
        let mut reader = VerifyingBatchReader::new(
            view.expected_segment_contents(at, visible),
            file,
            visible.first_boundary(),
            control.io_bytes,
        );
        while let Some(batch) = reader.next().map_err(fault)? {
            let header = *batch.header();
            let is_beyond = header.base_offset() >= range.end;
            let is_done = is_beyond && transactions.first_open_txn_offset().is_none();
            if header.base_offset() >= stable_end || is_done {
                break;
            }
            if !is_beyond && header.delete_horizon().is_some_and(|it| it <= now) {
                last_expired = Some(header.last_offset());
            }
            may_have_deletes |=
                header.delete_horizon().is_some() || header.attributes().is_control();
            if header.attributes().is_control() {
                let marker = decode_txn_marker(&batch);
                transactions.observe_batch(
                    &header,
                    marker.map_err(|error| batch_error(&header, error))?,
                );
            } else if !is_beyond {
                transactions.observe_batch(&header, None);
                let id = header.producer_id();
                if let Some(last) = id.and_then(|id| producers.get_mut(&id)) {
                    last.data = Some(header.last_offset());
                }
                if header.next_offset() > range.first_dirty {
                    let records = u64::try_from(header.record_count()).unwrap_or_default();
                    dirty_records = dirty_records.saturating_add(records);
                }
            }
            control.on_read(reader.batch_reader().take_bytes_read())?;
        }
        reader.verify_last_batch_offsets().map_err(fault)?;
        control.on_read(reader.batch_reader().take_bytes_read())?;
    }
    let end = transactions.first_open_txn_offset();
    let end = end.map_or(range.end, |open| open.min(range.end));
    Ok(HeaderAndMarkerScan {
        aborted: transactions.into_aborted(),
        dirty_records,
        end,
        last_expired,
        may_have_deletes,
    })
}

pub(super) fn batch_error(header: &BatchHeader, source: RuleError) -> CleanError {
    CleanError::Batch {
        base_offset: header.base_offset(),
        source,
    }
}

/// Adds the keys of the dirty records in `range` to `map`, skipping aborted records. Stops early if
/// the map is full.
///
/// Returns the offset at which the scan stopped. The scan can stop in the middle of a batch.
/// Otherwise a batch with more keys than the map can hold could never be compacted.
pub(super) fn fill_offset_map(
    view: &LogView,
    range: &CleaningRange,
    found: &HeaderAndMarkerScan,
    map: &mut OffsetMap,
    control: &mut CompactionIoControl<'_>,
) -> Result<Offset, CleanError> {
    let mut transactions = TxnTracker::new(&found.aborted, range.first_dirty);
    for at in 0..range.segment_count {
        let Some(visible) = view.segment_at_index(at).filter(|visible| visible.size > 0) else {
            continue;
        };
        let next = view.segments.get(at + 1).map(|next| next.base());
        if next.is_some_and(|next| next <= range.first_dirty) {
            continue;
        }
        let base = visible.base();
        let fault = |source| CleanError::Segment { base, source };
        let file = visible.file().map_err(fault)?;
        let mut reader = VerifyingBatchReader::new(
            view.expected_segment_contents(at, visible),
            file,
            visible.first_boundary(),
            control.io_bytes,
        );
        while let Some(batch) = reader.next().map_err(fault)? {
            let header = *batch.header();
            if header.base_offset() >= found.end {
                return Ok(found.end);
            }
            if header.next_offset() > range.first_dirty {
                let batch_error = |error| batch_error(&header, error);
                if header.attributes().is_control() {
                    let marker = decode_txn_marker(&batch).map_err(batch_error)?;
                    transactions.observe_control_batch(&header, marker);
                } else if !transactions.observe_data_batch(&header) {
                    let full_at = add_batch_keys(&batch, range, map, control.records_bytes_max);
                    if let Some(end) = full_at.map_err(batch_error)? {
                        return fail_if_no_record_fit_in_map(range, end);
                    }
                }
            }
            control.on_read(reader.batch_reader().take_bytes_read())?;
        }
    }
    Ok(found.end)
}

/// Returns `end`, the offset at which the offset map became full. Fails with `MapTooSmall` if not
/// even the first uncompacted record fit.
fn fail_if_no_record_fit_in_map(range: &CleaningRange, end: Offset) -> Result<Offset, CleanError> {
    if end > range.first_dirty {
        Ok(end)
    } else {
        Err(CleanError::MapTooSmall)
    }
}

/// Adds the keys of the batch's uncompacted records to `map`. If a key does not fit, stops and
/// returns the offset of that record.
fn add_batch_keys(
    batch: &BatchView<'_>,
    range: &CleaningRange,
    map: &mut OffsetMap,
    records_bytes_max: usize,
) -> Result<Option<Offset>, RuleError> {
    let records = batch.records(records_bytes_max)?;
    for record in &records {
        let record = record?;
        if record.offset >= range.first_dirty
            && let Some(key) = record.key
            && !map.put(key, record.offset)
        {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}
