//! Tests that build, parse, patch and decode whole record batches.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

const RECORDS_SIZE_MAX: usize = 1 << 24;

/// A record that owns its bytes.
#[derive(Clone, Debug)]
struct OwnedRecord {
    timestamp: i64,
    key: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
}

fn any_bytes() -> impl Strategy<Value = Vec<u8>> {
    vec(any::<u8>(), 0..40)
}

fn any_record() -> impl Strategy<Value = OwnedRecord> {
    let nullable = || proptest::option::of(any_bytes());
    (
        any::<i64>(),
        nullable(),
        nullable(),
        vec((any_bytes(), nullable()), 0..4),
    )
        .prop_map(|(timestamp, key, value, headers)| OwnedRecord {
            timestamp,
            key,
            value,
            headers,
        })
}

fn any_codec() -> impl Strategy<Value = Compression> {
    proptest::sample::select(Compression::ALL.to_vec())
}

fn append_owned_record(builder: &mut BatchBuilder, delta: i32, record: &OwnedRecord) {
    let headers: Vec<_> = record
        .headers
        .iter()
        .map(|(key, value)| (key.as_slice(), value.as_deref()))
        .collect();
    let record = NewRecord {
        timestamp: WallMillis::from_millis(record.timestamp),
        key: record.key.as_deref(),
        value: record.value.as_deref(),
        headers: &headers,
    };
    builder.append_at(delta, &record).unwrap();
}

fn batch_with_records(count: u32) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    for i in 0..count {
        let value = i.to_be_bytes();
        let timestamp = WallMillis::from_millis(i64::from(i));
        let value = Some(value.as_slice());
        builder
            .append(&NewRecord {
                timestamp,
                value,
                ..NewRecord::default()
            })
            .unwrap();
    }
    builder.build().unwrap()
}

#[test]
fn crc_is_castagnoli() {
    assert_eq!(crc32c::crc32c(b"123456789"), 0xe306_9283);
}

#[test]
fn setting_the_base_offset_and_leader_epoch_leaves_the_crc_valid() {
    let mut bytes = batch_with_records(3);
    let before = *BatchView::parse(&bytes).unwrap().header();
    let mut batch = BatchMut::parse(&mut bytes).unwrap();
    batch.stamp(Offset::from(70_u32), LeaderEpoch::from(9_u16));
    let stamped = *batch.header();
    let view = BatchView::parse(&bytes).unwrap();
    assert_eq!(*view.header(), stamped);
    assert!(view.is_crc_valid());
    assert_eq!(view.header().crc(), before.crc());
    assert_eq!(view.header().last_offset(), Offset::from(72_u32));
    assert_eq!(view.header().leader_epoch(), Some(LeaderEpoch::from(9_u16)));
}

#[test]
fn log_append_time_applies_to_every_record() {
    let mut bytes = batch_with_records(3);
    let now = WallMillis::from_millis(1_700_000_000_000);
    BatchMut::parse(&mut bytes)
        .unwrap()
        .set_timestamps(TimestampType::LogAppendTime, now);
    let view = BatchView::parse(&bytes).unwrap();
    assert!(view.is_crc_valid());
    assert_eq!(view.header().max_timestamp(), now);
    let records = view.records(RECORDS_SIZE_MAX).unwrap();
    assert!(
        records
            .iter()
            .all(|record| record.unwrap().timestamp == now)
    );
}

#[test]
fn truncation_and_corruption_give_different_errors() {
    let mut buffer = batch_with_records(2);
    let first = buffer.len();
    buffer.extend(batch_with_records(5));
    for cut in first + 1..buffer.len() {
        let mut batches = Batches::new(&buffer[..cut]);
        assert!(batches.next().unwrap().is_ok());
        assert!(
            batches.next().unwrap().unwrap_err().is_truncation(),
            "cut at {cut}"
        );
        assert_eq!(batches.position(), first);
        assert!(batches.next().is_none());
    }
    buffer[first + 16] = 3;
    let mut batches = Batches::new(&buffer).skip(1);
    assert_eq!(
        batches.next().unwrap().unwrap_err(),
        BatchError::UnknownMagic { magic: 3 }
    );
    assert!(batches.next().is_none());
}

#[test]
fn magic_0_and_1_are_rejected_as_old_formats() {
    let mut old = vec![0; 40];
    old[11] = 28;
    assert_eq!(
        BatchView::parse(&old).unwrap_err(),
        BatchError::OldMagic { magic: 0 }
    );
    old[16] = 1;
    assert_eq!(
        BatchView::parse(&old).unwrap_err(),
        BatchError::OldMagic { magic: 1 }
    );
    old[16] = 2;
    assert_eq!(
        BatchView::parse(&old).unwrap_err(),
        BatchError::Length { length: 28 }
    );
}

#[test]
fn a_commit_marker_round_trips() {
    let producer = ProducerStamp {
        id: ProducerId::from_wire(7).unwrap(),
        epoch: ProducerEpoch::from_wire(2).unwrap(),
        base_sequence: Some(Sequence::ZERO),
    };
    let marker = EndTxnMarker {
        is_commit: true,
        coordinator_epoch: 11,
    };
    let built = BatchBuilder::end_txn(producer, marker, WallMillis::from_millis(5)).unwrap();
    let bytes = built.build().unwrap();
    let view = BatchView::parse(&bytes).unwrap();
    assert!(view.header().attributes().is_control());
    assert!(view.header().attributes().is_transactional());
    assert_eq!(view.header().base_sequence(), None);
    let records = view.records(RECORDS_SIZE_MAX).unwrap();
    let record = records.iter().next().unwrap().unwrap();
    assert_eq!(EndTxnMarker::decode(record.key, record.value), Some(marker));
    assert_eq!(
        EndTxnMarker::decode(Some(&[0, 0, 0, 2]), record.value),
        None
    );
}

/// Each case overwrites one byte of a valid batch, and checks which `RecordError` the decoder
/// returns.
#[test]
fn a_malformed_record_is_rejected() {
    let walk = |bytes: &[u8]| {
        let view = BatchView::parse(bytes).unwrap();
        view.records(RECORDS_SIZE_MAX)
            .unwrap()
            .iter()
            .find_map(Result::err)
    };
    let good = batch_with_records(2);
    assert_eq!(walk(&good), None);
    let with = |at: usize, byte: u8| {
        let mut bytes = good.clone();
        bytes[at] = byte;
        walk(&bytes)
    };
    // The first record starts at `HEADER_SIZE`, with its length at +0, its offset delta at +3 and
    // its value's length at +5. These fields are zigzag varints, so the byte 2 means 1. Bytes 57 to
    // 60 of the batch hold the record count.
    assert_eq!(
        with(HEADER_SIZE, 2),
        Some(RecordError::Malformed { index: 0 })
    );
    assert_eq!(
        with(HEADER_SIZE, 127),
        Some(RecordError::Malformed { index: 0 })
    );
    assert_eq!(
        with(HEADER_SIZE + 5, 6),
        Some(RecordError::Length { index: 0 })
    );
    let delta = Some(RecordError::OffsetDelta {
        index: 0,
        delta: -1,
    });
    assert_eq!(with(HEADER_SIZE + 3, 1), delta);
    assert_eq!(with(60, 3), Some(RecordError::Malformed { index: 2 }));
    assert_eq!(
        with(60, 1),
        Some(RecordError::Trailing {
            count: 1,
            bytes: 11
        })
    );
    assert_eq!(
        with(57, 0x80),
        Some(RecordError::Count {
            count: i32::MIN + 2
        })
    );
}

/// `LogOrder` checks that offsets increase (invariant S2), that leader epochs never decrease (S3),
/// and that the CRC is valid (S4).
#[test]
fn the_order_check_rejects_invalid_batches_but_allows_offset_gaps() {
    let batch = |base: u32, epoch: u16| {
        let mut builder = BatchBuilder::new()
            .base_offset(Offset::from(base))
            .leader_epoch(LeaderEpoch::from(epoch));
        builder.append_at(4, &NewRecord::default()).unwrap();
        builder.build().unwrap()
    };
    let mut order = LogOrder::new(Offset::from(10_u32), Some(LeaderEpoch::from(3_u16)));
    let mut check = |bytes: &[u8]| order.check(&BatchView::parse(bytes).unwrap());
    assert!(matches!(
        check(&batch(9, 3)),
        Err(CheckError::Offset { .. })
    ));
    assert!(matches!(
        check(&batch(10, 2)),
        Err(CheckError::Epoch { .. })
    ));
    assert_eq!(check(&batch(12, 3)), Ok(()));
    assert!(matches!(
        check(&batch(16, 3)),
        Err(CheckError::Offset { .. })
    ));
    assert_eq!(check(&batch(17, 4)), Ok(()));
    let mut bytes = batch(100, 4);
    bytes[HEADER_SIZE] ^= 1;
    assert!(matches!(check(&bytes), Err(CheckError::Crc { .. })));
}

proptest! {
    #[test]
    fn records_round_trip_through_a_batch(
        records in vec((1..5_i32, any_record()), 1..20),
        codec in any_codec(),
        base in 0..i64::MAX / 2,
    ) {
        let base = Offset::from_wire(base).unwrap();
        let mut builder = BatchBuilder::new()
            .base_offset(base)
            .compression(codec, CompressionLevels::default());
        let mut deltas = Vec::new();
        let mut delta = -1;
        for (gap, record) in &records {
            delta += gap;
            append_owned_record(&mut builder, delta, record);
            deltas.push(delta);
        }
        let built = builder.build().unwrap();
        let view = BatchView::parse(&built).unwrap();
        prop_assert!(view.is_crc_valid());
        prop_assert_eq!(view.header().attributes().compression(), Ok(codec));
        prop_assert_eq!(view.header().last_offset_delta(), delta);
        prop_assert_eq!(LogOrder::new(base, None).check(&view), Ok(()));
        let max = records.iter().map(|(_, r)| r.timestamp).max().unwrap().max(-1);
        prop_assert_eq!(view.header().max_timestamp().as_millis(), max);

        assert_record_decoders_agree(&view);
        let set = view.records(RECORDS_SIZE_MAX).unwrap();
        let read: Vec<_> = set.iter().collect::<Result<_, _>>().unwrap();
        prop_assert_eq!(read.len(), records.len());
        for ((read, (_, put)), delta) in read.iter().zip(&records).zip(deltas) {
            prop_assert_eq!(read.offset_delta, delta);
            prop_assert_eq!(read.offset.since(base), u64::try_from(delta).ok());
            prop_assert_eq!(read.timestamp.as_millis(), put.timestamp);
            prop_assert_eq!(read.key, put.key.as_deref());
            prop_assert_eq!(read.value, put.value.as_deref());
            let headers: Vec<_> =
                read.headers.into_iter().map(|h| (h.key, h.value)).collect();
            let put: Vec<_> =
                put.headers.iter().map(|(k, v)| (k.as_slice(), v.as_deref())).collect();
            prop_assert_eq!(headers, put);
        }
    }

    #[test]
    fn parsing_random_bytes_never_panics(noise in vec(any::<u8>(), 0..200)) {
        assert_decoding_does_not_panic(&noise);
    }

    /// The batches have a valid length and magic, but any later byte may be corrupt.
    #[test]
    fn decoding_a_corrupt_batch_never_panics(
        count in 1..4_u32,
        damage in vec((17..160_usize, any::<u8>()), 1..12),
    ) {
        let mut bytes = batch_with_records(count);
        for (at, byte) in damage {
            if let Some(place) = bytes.get_mut(at) {
                *place = byte;
            }
        }
        assert_decoding_does_not_panic(&bytes);
    }
}

/// Asserts that the streaming decoder (`scan_records`) and the in-memory decoder
/// (`BatchView::records`) find the same records, and that both fail or both succeed. Asserts
/// nothing if the batch cannot be decompressed.
fn assert_record_decoders_agree(batch: &BatchView<'_>) {
    let Ok(codec) = batch.header().attributes().compression() else {
        return;
    };
    let mut summaries = Vec::new();
    let scanned = scan_records(
        batch,
        codec,
        &RecordScanLimits::UNLIMITED,
        None,
        |summary| {
            summaries.push((summary.offset_delta, summary.timestamp, summary.has_key));
            std::ops::ControlFlow::Continue(())
        },
    );
    let Ok(records) = batch.records(RECORDS_SIZE_MAX) else {
        return;
    };
    let mut read = Vec::new();
    let mut fault = None;
    for record in &records {
        match record {
            Ok(record) => read.push((record.offset_delta, record.timestamp, record.key.is_some())),
            Err(error) => fault = Some(error),
        }
    }
    assert_eq!(summaries, read);
    // The error variants are not compared, because the two decoders may classify a wrong record
    // length differently.
    assert_eq!(scanned.is_err(), fault.is_some(), "{scanned:?}, {fault:?}");
}

/// The streaming decoder (`scan_records`) must skip keys, values and headers that are larger than
/// its decompression buffer.
#[test]
fn streaming_and_in_memory_decoders_agree_on_very_large_records() {
    let noise: Vec<u8> = (0..900_000_u32)
        .map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()[3])
        .collect();
    let headers = [(&noise[..300_000], Some(&noise[..700_000])), (b"", None)];
    for codec in Compression::ALL {
        let mut builder = BatchBuilder::new().compression(codec, CompressionLevels::default());
        for record in [
            NewRecord {
                key: Some(&noise),
                ..NewRecord::default()
            },
            NewRecord {
                value: Some(b"short"),
                headers: &headers,
                ..NewRecord::default()
            },
            NewRecord {
                value: Some(&noise),
                ..NewRecord::default()
            },
        ] {
            builder.append(&record).unwrap();
        }
        let bytes = builder.build().unwrap();
        assert_record_decoders_agree(&BatchView::parse(&bytes).unwrap());
    }
}

/// Decodes the header, the records and the record headers of each batch in `buffer`. Decoding may
/// fail, but it must not panic.
fn assert_decoding_does_not_panic(buffer: &[u8]) {
    for batch in Batches::new(buffer).flatten() {
        let header = batch.header();
        let _ = (
            header.last_offset(),
            header.next_offset(),
            header.last_sequence(),
        );
        let _ = LogOrder::new(Offset::ZERO, None).check(&batch);
        assert_record_decoders_agree(&batch);
        if let Ok(records) = batch.records(RECORDS_SIZE_MAX) {
            for record in records.iter().flatten() {
                let listed = u32::try_from(record.headers.into_iter().count()).unwrap();
                assert_eq!(listed, record.headers.count());
            }
        }
    }
}
