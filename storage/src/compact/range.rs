//! Decides which part of a log may be compacted, and whether compacting it is worthwhile. Pure: it
//! uses no I/O and no clock.
//!
//! The *clean* part of a log has already been compacted. The *dirty* part begins at the cleaner's
//! checkpoint, or at the log start offset if there is no valid checkpoint. The dirty part ends
//! before the first segment that:
//!
//! - is the active segment,
//! - is younger than `min.compaction.lag.ms`, or
//! - extends beyond the high watermark, the last stable offset or the recovery point.

use std::time::Duration;

use crate::ids::Offset;
use crate::time::WallMillis;

/// The inputs that `choose_range_to_compact` needs about one inactive segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct SegmentCleaningInputs {
    pub(crate) end: Offset,
    pub(crate) size: u64,
    /// The highest record timestamp in the segment, or the file's modification time if no record
    /// has a timestamp. This field is set only if the segment has uncompacted records and
    /// `min.compaction.lag.ms` is above 0.
    pub(crate) latest: Option<WallMillis>,
    /// The maximum timestamp of the segment's first batch. This field is set only if the segment
    /// has uncompacted records and `max.compaction.lag.ms` is set.
    pub(crate) first: Option<WallMillis>,
}

/// The inputs that `choose_range_to_compact` needs about the log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogCleaningInputs {
    pub(crate) log_start: Offset,
    pub(crate) log_end: Offset,
    /// The offset up to which the log has been compacted, according to the cleaner's checkpoint.
    pub(crate) checkpoint: Option<Offset>,
    /// The minimum of the high watermark, the last stable offset and the recovery point. Nothing at
    /// or above it may be cleaned.
    pub(crate) stable_end: Offset,
    /// Dirty segments below this offset are compacted regardless of the dirty ratio. The log's
    /// writer sets it to the log end offset after a long time without appends (see `log::idle`).
    pub(crate) idle_end: Offset,
    pub(crate) now: WallMillis,
    pub(crate) lag_min: Duration,
    pub(crate) lag_max: Option<Duration>,
}

/// How much of a log needs compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dirtiness {
    /// The total size of the segments that have already been compacted.
    pub clean_bytes: u64,
    /// The total size of the uncompacted segments that the cleaner may compact now.
    pub dirty_bytes: u64,
    /// Whether the log must be compacted regardless of its dirty ratio. This is true in two cases:
    ///
    /// - The first timestamp of a dirty segment is more than `max.compaction.lag.ms` in the past or
    ///   in the future.
    /// - After a dirty segment was written, the log had no appends for `segment.ms` or
    ///   `delete.retention.ms`, whichever is longer.
    pub is_overdue: bool,
}

impl Dirtiness {
    /// The dirty ratio, `dirty_bytes / (clean_bytes + dirty_bytes)`, in parts per million.
    pub(crate) fn ratio_ppm(&self) -> u32 {
        let all = u128::from(self.clean_bytes) + u128::from(self.dirty_bytes);
        let ppm = (u128::from(self.dirty_bytes) * 1_000_000).checked_div(all);
        ppm.and_then(|ppm| u32::try_from(ppm).ok())
            .unwrap_or_default()
    }

    /// Whether the log needs compaction. It must have dirty bytes, and must either be overdue or
    /// have a dirty ratio above `ratio_ppm_min`.
    pub(crate) fn is_due(&self, ratio_ppm_min: u32) -> bool {
        self.dirty_bytes > 0 && (self.is_overdue || self.ratio_ppm() > ratio_ppm_min)
    }
}

/// The part of a log that one compaction pass processes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CleaningRange {
    /// The first offset that has not been compacted yet.
    pub(crate) first_dirty: Offset,
    /// The exclusive end of the range to compact. It is always the base offset of a segment.
    pub(crate) end: Offset,
    /// The number of segments below `end`.
    pub(crate) segment_count: usize,
    pub(crate) dirtiness: Dirtiness,
    /// The base offset of the first segment that is not fully compacted. `clean_count` is the
    /// number of segments below this offset.
    pub(crate) clean_end: Offset,
    clean_count: usize,
    /// The segment that begins at `end` and cannot be compacted yet. `None` if the range extends up
    /// to the active segment.
    pub(crate) next: Option<SegmentCleaningInputs>,
}

impl CleaningRange {
    /// Shortens the range to the segments that have already been compacted.
    pub(crate) fn already_compacted_part(self) -> Self {
        Self {
            first_dirty: self.clean_end,
            end: self.clean_end,
            segment_count: self.clean_count,
            ..self
        }
    }
}

/// The first uncompacted offset. This is the cleaner's checkpoint if that lies within the log, and
/// otherwise the log start offset.
pub(crate) fn first_dirty_offset(log: &LogCleaningInputs) -> Offset {
    let is_inside = |offset: &Offset| (log.log_start..=log.log_end).contains(offset);
    log.checkpoint.filter(is_inside).unwrap_or(log.log_start)
}

/// Chooses the range to compact. `segments` are all segments except the active segment. `base` is
/// the base offset of the first segment.
pub(crate) fn choose_range_to_compact(
    base: Offset,
    segments: impl Iterator<Item = SegmentCleaningInputs>,
    log: &LogCleaningInputs,
) -> CleaningRange {
    let first_dirty = first_dirty_offset(log);
    let mut range = CleaningRange {
        first_dirty,
        end: base,
        segment_count: 0,
        dirtiness: Dirtiness {
            clean_bytes: 0,
            dirty_bytes: 0,
            is_overdue: false,
        },
        clean_end: base,
        clean_count: 0,
        next: None,
    };
    for segment in segments {
        let is_dirty = segment.end > first_dirty;
        if is_dirty && !is_cleanable(&segment, log) {
            range.next = Some(segment);
            break;
        }
        range.end = segment.end;
        range.segment_count += 1;
        let found = &mut range.dirtiness;
        if is_dirty {
            found.dirty_bytes += segment.size;
            found.is_overdue |=
                segment.end <= log.idle_end || exceeds_max_compaction_lag(&segment, log);
        } else {
            found.clean_bytes += segment.size;
            range.clean_end = segment.end;
            range.clean_count += 1;
        }
    }
    range
}

fn is_cleanable(segment: &SegmentCleaningInputs, log: &LogCleaningInputs) -> bool {
    debug_assert!(segment.end > first_dirty_offset(log));
    let is_old = log.lag_min.is_zero()
        || segment
            .latest
            .is_some_and(|latest| latest.saturating_add(log.lag_min) <= log.now);
    segment.end <= log.stable_end && is_old
}

fn exceeds_max_compaction_lag(segment: &SegmentCleaningInputs, log: &LogCleaningInputs) -> bool {
    debug_assert!(segment.end > first_dirty_offset(log));
    match (log.lag_max, segment.first) {
        // If the timestamp is far in the future, the record's real age is unknown. Treat such a
        // segment as overdue too.
        (Some(lag_max), Some(first)) => {
            first.saturating_add(lag_max) < log.now || first > log.now.saturating_add(lag_max)
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(raw: u32) -> Offset {
        Offset::from(raw)
    }

    fn wall_time(millis: i64) -> WallMillis {
        WallMillis::from_millis(millis)
    }

    /// Returns `count` segments of ten offsets and 100 bytes each. The timestamps increase by one
    /// second from segment to segment.
    fn sample_segments(count: u32) -> impl Iterator<Item = SegmentCleaningInputs> {
        (1..=count).map(|number| SegmentCleaningInputs {
            end: offset(number * 10),
            size: 100,
            latest: Some(wall_time(i64::from(number) * 1000)),
            first: Some(wall_time(i64::from(number) * 1000 - 500)),
        })
    }

    fn sample_log_inputs() -> LogCleaningInputs {
        LogCleaningInputs {
            log_start: offset(0),
            log_end: offset(55),
            checkpoint: Some(offset(20)),
            stable_end: offset(50),
            idle_end: offset(0),
            now: wall_time(10_000),
            lag_min: Duration::ZERO,
            lag_max: None,
        }
    }

    #[test]
    fn the_dirty_part_extends_from_the_checkpoint_to_the_stable_end() {
        let range = choose_range_to_compact(offset(0), sample_segments(5), &sample_log_inputs());
        assert_eq!((range.first_dirty, range.end), (offset(20), offset(50)));
        assert_eq!(range.segment_count, 5);
        assert_eq!(range.dirtiness.ratio_ppm(), 600_000);
        assert!(range.dirtiness.is_due(500_000) && !range.dirtiness.is_due(600_000));
    }

    /// Records at or above `stable_end` may belong to an open transaction, or may be truncated
    /// after a leader change.
    #[test]
    fn a_segment_that_extends_beyond_the_stable_end_is_not_cleaned() {
        let stable_end = offset(39);
        let range = choose_range_to_compact(
            offset(0),
            sample_segments(5),
            &LogCleaningInputs {
                stable_end,
                ..sample_log_inputs()
            },
        );
        assert_eq!(range.end, offset(30));
        let stable_end = offset(15);
        let range = choose_range_to_compact(
            offset(0),
            sample_segments(5),
            &LogCleaningInputs {
                stable_end,
                ..sample_log_inputs()
            },
        );
        assert_eq!((range.end, range.dirtiness.dirty_bytes), (offset(20), 0));
        assert!(!range.dirtiness.is_due(0));
    }

    #[test]
    fn a_checkpoint_outside_the_log_is_ignored() {
        for checkpoint in [None, Some(offset(4)), Some(offset(56))] {
            let log_start = offset(5);
            let log = LogCleaningInputs {
                log_start,
                checkpoint,
                ..sample_log_inputs()
            };
            assert_eq!(
                choose_range_to_compact(offset(0), sample_segments(5), &log).first_dirty,
                log_start
            );
        }
    }

    #[test]
    fn the_minimum_lag_delays_compaction_and_the_maximum_lag_forces_it() {
        let lag_min = Duration::from_secs(6);
        let range = choose_range_to_compact(
            offset(0),
            sample_segments(5),
            &LogCleaningInputs {
                lag_min,
                ..sample_log_inputs()
            },
        );
        assert_eq!(range.end, offset(40));
        let lag_max = Some(Duration::from_millis(7499));
        let range = choose_range_to_compact(
            offset(0),
            sample_segments(5),
            &LogCleaningInputs {
                lag_max,
                ..sample_log_inputs()
            },
        );
        assert!(range.dirtiness.is_overdue && range.dirtiness.is_due(1_000_000));
        let lag_max = Some(Duration::from_millis(7500));
        let range = choose_range_to_compact(
            offset(0),
            sample_segments(5),
            &LogCleaningInputs {
                lag_max,
                ..sample_log_inputs()
            },
        );
        assert!(!range.dirtiness.is_overdue);
        let postdated = sample_segments(5).map(|segment| SegmentCleaningInputs {
            first: Some(wall_time(17_501)),
            ..segment
        });
        let range = choose_range_to_compact(
            offset(0),
            postdated,
            &LogCleaningInputs {
                lag_max,
                ..sample_log_inputs()
            },
        );
        assert!(range.dirtiness.is_overdue);
    }
}
