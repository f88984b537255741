//! Compares index lookups with a full scan, and feeds corrupt bytes to the indexes.

use proptest::collection::vec;
use proptest::prelude::*;

use super::offset::last_entry_at_or_below;
use super::time::last_entry_older_than;
use super::*;
use crate::batch::{BatchBuilder, BatchView, NewRecord};
use crate::time::WallMillis;

const BASE_OFFSET: u32 = 1000;

fn offset(raw: u32) -> Offset {
    Offset::from(raw)
}

/// Builds consecutive batches from (last offset delta, value size, timestamp) tuples. Returns each
/// batch's header and byte position.
fn build_batch_headers(batches: &[(i32, usize, i64)]) -> Vec<(crate::batch::BatchHeader, u32)> {
    let mut next = offset(BASE_OFFSET);
    let mut position = 0;
    let mut out = Vec::new();
    for (delta, size, timestamp) in batches {
        let value = vec![0; *size];
        let timestamp = WallMillis::from_millis(*timestamp);
        let record = NewRecord {
            timestamp,
            value: Some(&value),
            ..NewRecord::default()
        };
        let mut builder = BatchBuilder::new().base_offset(next);
        builder.append_at(*delta, &record).unwrap();
        let bytes = builder.build().unwrap();
        let header = *BatchView::parse(&bytes).unwrap().header();
        out.push((header, position));
        next = header.next_offset();
        position += u32::try_from(bytes.len()).unwrap();
    }
    out
}

fn build_index(batches: &[(crate::batch::BatchHeader, u32)], limits: IndexLimits) -> SegmentIndex {
    let mut index = SegmentIndex::new(offset(BASE_OFFSET), limits);
    for (header, position) in batches {
        index.observe(header, *position).unwrap();
    }
    index
}

#[test]
fn the_entry_encoding_matches_kafka() {
    let mut offsets = ActiveOffsetIndex::new(offset(BASE_OFFSET), 16);
    offsets
        .append(OffsetEntry {
            offset: offset(1258),
            position: 4200,
        })
        .unwrap();
    assert_eq!(offsets.encode_from(0), [0, 0, 1, 2, 0, 0, 0x10, 0x68]);
    let mut times = ActiveTimeIndex::new(offset(BASE_OFFSET), 36);
    let timestamp = WallMillis::from_millis(0x0102_0304_0506_0708);
    times
        .append(TimeEntry {
            timestamp,
            offset: offset(1258),
        })
        .unwrap();
    assert_eq!(times.encode_from(0), [1, 2, 3, 4, 5, 6, 7, 8, 0, 0, 1, 2]);
}

#[test]
fn append_fails_if_the_entry_is_invalid_or_the_index_is_full() {
    let mut offsets = ActiveOffsetIndex::new(offset(BASE_OFFSET), 24);
    let entry = |at, position| OffsetEntry {
        offset: offset(at),
        position,
    };
    offsets.append(entry(1010, 5)).unwrap();
    for refused in [entry(1010, 6), entry(1011, 5), entry(1009, 9)] {
        assert!(matches!(
            offsets.append(refused),
            Err(IndexError::NotRising { .. })
        ));
    }
    let far = OffsetEntry {
        offset: offset(BASE_OFFSET).saturating_add(1 << 31),
        position: 9,
    };
    assert!(matches!(
        offsets.append(far),
        Err(IndexError::OutOfRange { .. })
    ));
    assert!(matches!(
        offsets.append(entry(999, 9)),
        Err(IndexError::OutOfRange { .. })
    ));
    offsets.append(entry(1011, 6)).unwrap();
    offsets.append(entry(1012, 7)).unwrap();
    assert!(matches!(
        offsets.append(entry(1013, 8)),
        Err(IndexError::Full { .. })
    ));
}

#[test]
fn the_last_time_index_slot_is_reserved_for_the_final_entry() {
    let mut times = ActiveTimeIndex::new(offset(BASE_OFFSET), 24);
    let entry = |at, millis| TimeEntry {
        timestamp: WallMillis::from_millis(millis),
        offset: offset(at),
    };
    times.append(entry(1001, 50)).unwrap();
    assert!(times.is_full());
    assert!(matches!(
        times.append(entry(1002, 60)),
        Err(IndexError::Full { .. })
    ));
    times.append_last(entry(1002, 50)).unwrap();
    assert_eq!(times.len(), 1);
    times.append_last(entry(1002, 60)).unwrap();
    assert_eq!(times.last(), Some(entry(1002, 60)));
}

proptest! {
    /// Invariant S8: a scan from the position that the index returns finds the same batch as a scan
    /// from the start of the segment.
    #[test]
    fn a_lookup_returns_a_position_at_or_before_the_target_batch(
        batches in vec((0..5_i32, 0..300_usize, -1..60_i64), 1..60),
        interval in 0..700_u64,
        target in 0..400_u32,
        time in -2..70_i64,
    ) {
        let batches = build_batch_headers(&batches);
        let index = build_index(&batches, IndexLimits { size_max: 4096, interval });
        let target = offset(BASE_OFFSET + target);
        let snapshot = index.offsets().snapshot();
        let start = last_entry_at_or_below(snapshot.len(), |i| snapshot.get(i), target);
        let start = start.map_or(0, |entry| entry.position);
        let holds = |(header, _): &&(crate::batch::BatchHeader, u32)| header.last_offset() >= target;
        let scanned = batches.iter().find(holds).map(|b| b.1);
        let found = batches.iter().filter(|b| b.1 >= start).find(holds).map(|b| b.1);
        prop_assert_eq!(found, scanned);

        let time = WallMillis::from_millis(time);
        let snapshot = index.times().snapshot();
        let start = last_entry_older_than(snapshot.len(), |i| snapshot.get(i), time);
        let start = start.map_or_else(|| offset(BASE_OFFSET), |entry| entry.offset);
        let is_late = |(header, _): &&(crate::batch::BatchHeader, u32)| header.max_timestamp() >= time;
        let scanned = batches.iter().find(is_late).map(|b| b.1);
        let found = batches.iter().filter(|b| b.0.last_offset() >= start).find(is_late);
        prop_assert_eq!(found.map(|b| b.1), scanned);
    }

    #[test]
    fn indexes_round_trip_through_their_files(
        batches in vec((0..5_i32, 0..300_usize, -1..60_i64), 1..60),
        interval in 0..700_u64,
    ) {
        let limits = IndexLimits { size_max: 4096, interval };
        let batches = build_batch_headers(&batches);
        let mut index = build_index(&batches, limits);
        index.close().unwrap();
        let offsets = index.offsets().encode_from(0);
        let times = index.times().encode_from(0);
        let offset_file = OffsetIndexBytes::new(offset(BASE_OFFSET), &offsets);
        let time_file = TimeIndexBytes::new(offset(BASE_OFFSET), &times);
        prop_assert_eq!(offset_file.verify(), Ok(()));
        prop_assert_eq!(time_file.verify(), Ok(()));
        let live = index.offsets().snapshot();
        prop_assert_eq!(offset_file.len(), live.len());
        prop_assert!((0..live.len()).all(|i| offset_file.get(i) == live.get(i)));
        let live = index.times().snapshot();
        prop_assert_eq!(time_file.len(), live.len());
        prop_assert!((0..live.len()).all(|i| time_file.get(i) == live.get(i)));

        let taken = ActiveOffsetIndex::from_bytes(offset(BASE_OFFSET), &offsets, 4096).unwrap();
        prop_assert_eq!(taken.encode_from(0), &offsets[..]);
        let taken = ActiveTimeIndex::from_bytes(offset(BASE_OFFSET), &times, 4096).unwrap();
        prop_assert_eq!(taken.encode_from(0), &times[..]);
    }

    /// An index that is closed cleanly and reopened gets the same offset entries as an index that
    /// stayed open.
    #[test]
    fn a_reopened_index_matches_one_that_stayed_open(
        batches in vec((0..5_i32, 0..300_usize, -1..60_i64), 2..60),
        at in any::<prop::sample::Index>(),
    ) {
        let limits = IndexLimits { size_max: 4096, interval: 300 };
        let batches = build_batch_headers(&batches);
        let (first, second) = batches.split_at(at.index(batches.len()));
        let mut closed = build_index(first, limits);
        let last = closed.offsets().last();
        closed.close().unwrap();
        let offsets = closed.offsets().encode_from(0);
        let times = closed.times().encode_from(0);
        let mut reopened =
            SegmentIndex::from_bytes(offset(BASE_OFFSET), limits, &offsets, &times).unwrap();
        for (header, _) in first.iter().filter(|b| last.is_none_or(|l| b.1 >= l.position)) {
            reopened.observe_tail(header);
        }
        for (header, position) in second {
            reopened.observe(header, *position).unwrap();
        }
        let whole = build_index(&batches, limits);
        prop_assert_eq!(reopened.offsets().encode_from(0), whole.offsets().encode_from(0));
        prop_assert_eq!(
            reopened.max_timestamp().map(|max| max.timestamp),
            whole.max_timestamp().map(|max| max.timestamp)
        );
    }

    #[test]
    fn lookups_in_random_bytes_never_panic(bytes in vec(any::<u8>(), 0..200), target in any::<i64>()) {
        let base = offset(BASE_OFFSET);
        let offsets = OffsetIndexBytes::new(base, &bytes);
        let at = Offset::from_wire(target).unwrap_or(base);
        let _ = last_entry_at_or_below(offsets.len(), |i| offsets.get(i), at);
        prop_assert_eq!(
            ActiveOffsetIndex::from_bytes(base, &bytes, 8192).is_ok(),
            offsets.verify().is_ok()
        );
        let times = TimeIndexBytes::new(Offset::MAX, &bytes);
        let _ = last_entry_older_than(times.len(), |i| times.get(i), WallMillis::from_millis(target));
        let _ = (times.verify(), times.last());
    }
}
