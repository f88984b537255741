//! Tests that invalid batches are rejected with the right errors, and that an accepted batch also
//! passes the log's own checks.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::batch::{BatchBuilder, HEADER_SIZE, NewRecord, ProducerStamp, RecordError};
use crate::ids::{ProducerEpoch, ProducerId, Sequence};
use crate::producer_state::ProducerAppend;

const NOW: WallMillis = WallMillis::from_millis(1_700_000_000_000);
const DEFAULT_ARRIVAL: Arrival = Arrival {
    now: NOW,
    accepts_zstd: true,
    checked: None,
};

fn three_record_builder(codec: Compression) -> BatchBuilder {
    let mut builder = BatchBuilder::new().compression(codec, CompressionLevels::default());
    for age in [30, 10, 20] {
        let timestamp = WallMillis::from_millis(NOW.as_millis() - age);
        let key = Some(b"key".as_slice());
        let value = Some(b"the same value".as_slice());
        builder
            .append(&NewRecord {
                timestamp,
                key,
                value,
                headers: &[],
            })
            .unwrap();
    }
    builder
}

fn valid_batch() -> Vec<u8> {
    three_record_builder(Compression::None).build().unwrap()
}

/// Returns `valid_batch()` with `bytes` written over it at position `at`, and with the CRC
/// recomputed.
fn patched_batch(at: usize, bytes: &[u8]) -> Vec<u8> {
    patch_and_fix_crc(valid_batch(), at, bytes)
}

fn patch_and_fix_crc(mut batch: Vec<u8>, at: usize, bytes: &[u8]) -> Vec<u8> {
    batch[at..at + bytes.len()].copy_from_slice(bytes);
    let crc = crc32c::crc32c(&batch[21..]).to_be_bytes();
    batch[17..21].copy_from_slice(&crc);
    batch
}

fn validate_with_policy(records: &mut [u8], policy: &Policy) -> Result<Validated, ValidateError> {
    validate(records, policy, DEFAULT_ARRIVAL)
}

fn expect_validation_error(mut records: Vec<u8>) -> ValidateError {
    validate_with_policy(&mut records, &Policy::default()).unwrap_err()
}

fn with_log_append_time(policy: Policy) -> Policy {
    let timestamps = TimestampPolicy {
        kind: TimestampType::LogAppendTime,
        ..policy.timestamps
    };
    Policy {
        timestamps,
        ..policy
    }
}

macro_rules! assert_refused {
    ($records:expr, $error:pat) => {
        let error = expect_validation_error($records);
        assert!(matches!(error, $error), "{error:?}");
    };
}

#[test]
fn a_valid_batch_is_accepted_unchanged() {
    let before = valid_batch();
    let mut records = before.clone();
    let mut validated = validate_with_policy(&mut records, &Policy::default()).unwrap();
    assert_eq!(validated.bytes(&mut records), before);
    assert_eq!(validated.offset_count(), 3);
    assert_eq!(
        validated.header().max_timestamp().as_millis(),
        NOW.as_millis() - 10
    );
    assert_eq!(
        (
            validated.append_time(),
            ProducerAppend::of(validated.header())
        ),
        (None, None)
    );
    assert!(validated.into_rewritten().is_none());
}

#[test]
fn invalid_framing_or_a_nonzero_base_offset_is_refused() {
    assert_refused!(Vec::new(), ValidateError::NoBatch { size: 0 });
    assert_refused!(
        valid_batch()[..70].to_vec(),
        ValidateError::NoBatch { size: 70 }
    );
    assert_refused!(
        patched_batch(16, &[1]),
        ValidateError::OldMagic { magic: 1 }
    );
    assert_refused!(patched_batch(16, &[3]), ValidateError::Corrupt);
    assert_refused!(patched_batch(8, &[0xff; 4]), ValidateError::Corrupt);
    assert_refused!(
        patched_batch(8, &48_i32.to_be_bytes()),
        ValidateError::Corrupt
    );
    assert_refused!(
        [valid_batch(), valid_batch()].concat(),
        ValidateError::SeveralBatches { .. }
    );
    assert_refused!(
        patched_batch(7, &[1]),
        ValidateError::BaseOffset { offset: 1 }
    );
    assert_refused!(patched_batch(0, &[0xff]), ValidateError::BaseOffset { .. });
}

/// A flipped bit in the bytes that the CRC covers must cause the CRC error, which is retriable. An
/// error about an invalid header would be fatal for the client.
#[test]
fn a_flipped_bit_is_reported_as_a_crc_error() {
    let good = valid_batch();
    let crc_end = 21;
    for at in crc_end..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 0x10;
        assert_refused!(bad, ValidateError::Crc { .. });
    }
}

#[test]
fn an_invalid_header_is_rejected() {
    assert_refused!(
        patched_batch(57, &2_i32.to_be_bytes()),
        ValidateError::OffsetRange { count: 2, .. }
    );
    assert_refused!(
        patched_batch(23, &(-1_i32).to_be_bytes()),
        ValidateError::OffsetRange { .. }
    );
    assert_refused!(
        patched_batch(57, &i32::MIN.to_be_bytes()),
        ValidateError::OffsetRange {
            count: i32::MIN,
            ..
        }
    );
    assert_refused!(patched_batch(22, &[0x20]), ValidateError::ControlBatch);
    assert_refused!(
        patched_batch(22, &[0x10]),
        ValidateError::TransactionWithoutProducer
    );
    assert_refused!(patched_batch(22, &[0x40]), ValidateError::DeleteHorizon);
    assert_refused!(patched_batch(22, &[0x08]), ValidateError::LogAppendTime);
    assert_refused!(
        patched_batch(22, &[0x05]),
        ValidateError::UnknownCompression(_)
    );
    assert_refused!(
        patched_batch(43, &7_i64.to_be_bytes()),
        ValidateError::MissingSequence { .. }
    );
    let stamp = ProducerStamp {
        id: ProducerId::ZERO,
        epoch: ProducerEpoch::ZERO,
        base_sequence: Some(Sequence::ZERO),
    };
    let idempotent = three_record_builder(Compression::None)
        .producer(stamp)
        .build()
        .unwrap();
    assert_refused!(
        patch_and_fix_crc(idempotent, 51, &[0xff, 0xff]),
        ValidateError::MissingEpoch { .. }
    );
}

#[test]
fn malformed_records_are_rejected() {
    assert_refused!(
        patched_batch(HEADER_SIZE, &[2]),
        ValidateError::Malformed(RecordError::Malformed { index: 0 })
    );
    let header = Policy {
        records: RecordChecks::Header,
        ..Policy::default()
    };
    validate_with_policy(&mut patched_batch(HEADER_SIZE, &[2]), &header).unwrap();
    // Change the second record's offset delta from 1 to 2, which is 4 in zigzag encoding. The delta
    // is the fourth byte of this record.
    let record_size = valid_batch()[HEADER_SIZE..].len() / 3;
    let lie = patched_batch(HEADER_SIZE + record_size + 3, &[4]);
    let ValidateError::InvalidRecords { records } = expect_validation_error(lie) else {
        panic!("not refused for its records")
    };
    let reason = RejectReason::OffsetDelta { delta: 2 };
    assert_eq!(records, [RejectedRecord { index: 1, reason }]);
}

#[test]
fn a_batch_over_a_size_limit_is_rejected() {
    let size = valid_batch().len();
    let mut policy = Policy {
        message_size_max: size - 1,
        ..Policy::default()
    };
    let error = validate_with_policy(&mut valid_batch(), &policy).unwrap_err();
    assert!(matches!(error, ValidateError::TooLarge { .. }));
    policy = Policy {
        segment_size_max: size - 1,
        ..Policy::default()
    };
    let error = validate_with_policy(&mut valid_batch(), &policy).unwrap_err();
    assert!(matches!(error, ValidateError::LargerThanSegment { .. }));
    policy = Policy {
        decompressed_size_max: 40,
        ..Policy::default()
    };
    let mut packed = three_record_builder(Compression::Lz4).build().unwrap();
    let error = validate_with_policy(&mut packed, &policy).unwrap_err();
    assert!(matches!(
        error,
        ValidateError::DecompressedTooLarge { size_max: 40 }
    ));
}

#[test]
fn a_compacted_topic_refuses_a_record_without_a_key() {
    let policy = Policy {
        is_compacted: true,
        ..Policy::default()
    };
    for codec in Compression::ALL {
        let mut keyless = three_record_builder(codec);
        let timestamp = NOW;
        keyless
            .append(&NewRecord {
                timestamp,
                ..NewRecord::default()
            })
            .unwrap();
        let error = validate_with_policy(&mut keyless.build().unwrap(), &policy).unwrap_err();
        let ValidateError::InvalidRecords { records } = error else {
            panic!("{error:?}")
        };
        assert_eq!(
            records,
            [RejectedRecord {
                index: 3,
                reason: RejectReason::NoKey
            }]
        );
        validate_with_policy(&mut three_record_builder(codec).build().unwrap(), &policy).unwrap();
    }
}

#[test]
fn a_batch_with_a_timestamp_out_of_range_is_refused() {
    let policy = |before, after| Policy {
        timestamps: TimestampPolicy {
            kind: TimestampType::CreateTime,
            before_ms_max: before,
            after_ms_max: after,
        },
        ..Policy::default()
    };
    validate_with_policy(&mut valid_batch(), &policy(30, 0)).unwrap();
    let error = validate_with_policy(&mut valid_batch(), &policy(19, 0)).unwrap_err();
    let ValidateError::InvalidTimestamps { records } = error else {
        panic!("{error:?}")
    };
    assert_eq!(records.iter().map(|r| r.index).collect::<Vec<_>>(), [0, 2]);
    validate_with_policy(&mut valid_batch(), &with_log_append_time(policy(19, 0))).unwrap();

    let mut late = BatchBuilder::new();
    let timestamp = WallMillis::from_millis(NOW.as_millis() + 60);
    late.append(&NewRecord {
        timestamp,
        ..NewRecord::default()
    })
    .unwrap();
    validate_with_policy(&mut late.clone().build().unwrap(), &policy(0, 60)).unwrap();
    for codec in Compression::ALL {
        let late = late
            .clone()
            .compression(codec, CompressionLevels::default());
        let error = validate_with_policy(&mut late.build().unwrap(), &policy(0, 59)).unwrap_err();
        assert!(matches!(error, ValidateError::InvalidTimestamps { .. }));
    }
    let mut timeless = BatchBuilder::new();
    timeless
        .append(&NewRecord {
            timestamp: WallMillis::NONE,
            ..NewRecord::default()
        })
        .unwrap();
    validate_with_policy(&mut timeless.build().unwrap(), &policy(0, 0)).unwrap();
}

#[test]
fn log_append_time_changes_the_header_but_not_the_records() {
    let mut records = valid_batch();
    let mut validated =
        validate_with_policy(&mut records, &with_log_append_time(Policy::default())).unwrap();
    assert_eq!(validated.append_time(), Some(NOW));
    assert_eq!(validated.header().max_timestamp(), NOW);
    let stored = BatchView::parse(validated.bytes(&mut records)).unwrap();
    assert!(stored.is_crc_valid());
    assert_eq!(
        stored.header().attributes().timestamp_type(),
        TimestampType::LogAppendTime
    );
    assert_eq!(
        stored.body(),
        BatchView::parse(&valid_batch()).unwrap().body()
    );
}

/// Some clients send compressed batches with -1 as the maximum timestamp. The broker must compute
/// the real maximum. Otherwise timestamp lookups would skip such a batch, and retention would not
/// know the batch's age.
#[test]
fn a_missing_max_timestamp_is_computed_even_in_a_compressed_batch() {
    for codec in Compression::ALL {
        let packed = three_record_builder(codec).build().unwrap();
        let mut records = patch_and_fix_crc(packed, 35, &(-1_i64).to_be_bytes());
        let validated = validate_with_policy(&mut records, &Policy::default()).unwrap();
        assert_eq!(
            validated.header().max_timestamp().as_millis(),
            NOW.as_millis() - 10,
            "{codec:?}"
        );
        assert!(BatchView::parse(&records).unwrap().is_crc_valid());
    }
}

#[test]
fn a_wrong_max_timestamp_is_corrected_from_the_records() {
    let lie = (NOW.as_millis() + 5).to_be_bytes();
    let mut records = patched_batch(35, &lie);
    let validated = validate_with_policy(&mut records, &Policy::default()).unwrap();
    assert_eq!(
        validated.header().max_timestamp().as_millis(),
        NOW.as_millis() - 10
    );
    assert!(BatchView::parse(&records).unwrap().is_crc_valid());
}

#[test]
fn zstd_is_rejected_in_old_produce_versions() {
    let mut records = three_record_builder(Compression::Zstd).build().unwrap();
    let early = Arrival {
        accepts_zstd: false,
        ..DEFAULT_ARRIVAL
    };
    let error = validate(&mut records, &Policy::default(), early).unwrap_err();
    assert!(matches!(error, ValidateError::ZstdTooEarly));
    validate_with_policy(&mut records, &Policy::default()).unwrap();
}

/// Regression: a batch with invalid compressed data was acknowledged, and no consumer could read
/// past it.
#[test]
fn invalid_compressed_data_is_refused() {
    for codec in Compression::ALL.into_iter().skip(1) {
        let id = u8::try_from(codec.id()).unwrap();
        let error = expect_validation_error(patched_batch(22, &[id]));
        let is_expected = matches!(
            error,
            ValidateError::Decompress(_) | ValidateError::Malformed(_)
        );
        assert!(is_expected, "{codec:?}: {error:?}");
        for records in [RecordChecks::ByCodec, RecordChecks::Header] {
            let policy = Policy {
                records,
                ..Policy::default()
            };
            validate_with_policy(&mut patched_batch(22, &[id]), &policy).unwrap();
        }
    }
}

/// Truncated compressed data can make consumers fail, even if only the end of the last record or
/// the codec's trailer is missing.
#[test]
fn truncated_compressed_records_are_refused() {
    for codec in Compression::ALL.into_iter().skip(1) {
        let whole = three_record_builder(codec).build().unwrap();
        for cut in 1..whole.len() - HEADER_SIZE {
            let mut batch = whole[..whole.len() - cut].to_vec();
            let length = i32::try_from(batch.len() - 12).unwrap();
            batch[8..12].copy_from_slice(&length.to_be_bytes());
            let error = expect_validation_error(patch_and_fix_crc(batch, 22, &whole[22..23]));
            let is_expected = matches!(
                error,
                ValidateError::Decompress(_) | ValidateError::Malformed(_)
            );
            assert!(is_expected, "{codec:?} without {cut} bytes: {error:?}");
        }
    }
}

/// The LZ4 format allows linked blocks and multiple frames, but Java clients can read neither.
#[test]
fn lz4_with_linked_blocks_or_several_frames_is_refused() {
    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
    use std::io::Write;

    let plain = valid_batch();
    let pack = |mode, bodies: &[&[u8]]| {
        let mut batch = plain[..HEADER_SIZE].to_vec();
        for body in bodies {
            let info = FrameInfo::new().block_mode(mode);
            let mut encoder = FrameEncoder::with_frame_info(info, batch);
            encoder.write_all(body).unwrap();
            batch = encoder.finish().unwrap();
        }
        let length = i32::try_from(batch.len() - 12).unwrap();
        batch[8..12].copy_from_slice(&length.to_be_bytes());
        patch_and_fix_crc(batch, 22, &[3])
    };
    let body = &plain[HEADER_SIZE..];
    let (one, other) = body.split_at(body.len() / 3);
    validate_with_policy(
        &mut pack(BlockMode::Independent, &[body]),
        &Policy::default(),
    )
    .unwrap();
    for batch in [
        pack(BlockMode::Linked, &[body]),
        pack(BlockMode::Independent, &[one, other]),
    ] {
        assert_refused!(batch.clone(), ValidateError::Decompress(_));
        // The broker rejects this batch from a producer, but must still be able to read it, because
        // an existing log may contain it.
        let stored = BatchView::parse(&batch).unwrap();
        assert_eq!(stored.records(1 << 20).unwrap().body(), body);
    }
}

/// `max.decompressed.message.bytes` limits each record of a compressed batch, not the total size of
/// the records.
#[test]
fn the_decompressed_size_of_each_record_is_limited() {
    let size = valid_batch()[HEADER_SIZE..].len() / 3 - 1;
    for (record_size_max, is_taken) in [(size, true), (size - 1, false)] {
        let policy = Policy {
            record_size_max,
            ..Policy::default()
        };
        validate_with_policy(&mut valid_batch(), &policy).unwrap();
        for codec in Compression::ALL.into_iter().skip(1) {
            let result =
                validate_with_policy(&mut three_record_builder(codec).build().unwrap(), &policy);
            let is_refused = matches!(
                result,
                Err(ValidateError::Malformed(RecordError::TooLarge {
                    index: 0,
                    ..
                }))
            );
            assert_eq!(
                (result.is_ok(), is_refused),
                (is_taken, !is_taken),
                "{codec:?}"
            );
        }
    }
}

/// A few compressed bytes may expand to gigabytes, so `check` has a CPU budget. With a small budget
/// it stops early, and with an unlimited budget it accepts the same batch.
#[test]
fn validation_stops_when_its_cpu_budget_is_exhausted() {
    let value = vec![0; 3 << 20];
    let record = NewRecord {
        timestamp: NOW,
        value: Some(&value),
        ..NewRecord::default()
    };
    for codec in Compression::ALL {
        let mut batch = BatchBuilder::new().compression(codec, CompressionLevels::default());
        batch.append(&record).unwrap();
        let batch = batch.build().unwrap();
        let policy = |compression| Policy {
            message_size_max: batch.len(),
            compression,
            ..Policy::default()
        };
        for compression in [None, Some(Compression::Zstd)] {
            let policy = policy(compression);
            let check = |mut work| check(&batch, &policy, DEFAULT_ARRIVAL, &mut work).unwrap();
            assert!(matches!(check(1 << 19), Check::Longer), "{codec:?}");
            let Check::Passed(checked, rewritten) = check(usize::MAX) else {
                panic!("{codec:?} never ends")
            };
            let mut bytes = rewritten.unwrap_or_else(|| batch.clone());
            let arrival = Arrival {
                checked: Some(checked),
                ..DEFAULT_ARRIVAL
            };
            let validated = validate(&mut bytes, &policy, arrival).unwrap();
            assert_eq!(validated.header().max_timestamp(), NOW);
            let stored = BatchView::parse(&bytes).unwrap();
            assert!(stored.is_crc_valid());
            assert_eq!(stored.records(4 << 20).unwrap().iter().count(), 1);
        }
    }
}

#[test]
fn a_batch_is_recompressed_with_the_codec_of_its_topic() {
    for source in Compression::ALL {
        for target in Compression::ALL {
            let policy = Policy {
                compression: Some(target),
                ..Policy::default()
            };
            let stamp = ProducerStamp {
                id: ProducerId::ZERO,
                epoch: ProducerEpoch::MAX,
                base_sequence: Some(Sequence::MAX),
            };
            let mut records = three_record_builder(source)
                .producer(stamp)
                .build()
                .unwrap();
            let before = records.clone();
            let mut validated =
                validate_with_policy(&mut records, &with_log_append_time(policy)).unwrap();
            assert_eq!(validated.rewritten.is_some(), source != target);
            let header = *validated.header();
            let stored = BatchView::parse(validated.bytes(&mut records)).unwrap();
            assert!(stored.is_crc_valid());
            assert_eq!(*stored.header(), header);
            assert_eq!(header.attributes().compression(), Ok(target));
            assert_eq!(header.max_timestamp(), NOW);
            let sent = BatchView::parse(&before).unwrap();
            assert_eq!(
                stored.records(1 << 20).unwrap().body(),
                sent.records(1 << 20).unwrap().body()
            );
            assert_eq!(
                ProducerAppend::of(&header),
                ProducerAppend::of(sent.header())
            );
        }
    }
}

#[test]
fn a_batch_that_exceeds_the_size_limit_after_recompression_is_refused() {
    let packed = three_record_builder(Compression::Gzip).build().unwrap();
    let policy = Policy {
        message_size_max: valid_batch().len() - 1,
        compression: Some(Compression::None),
        ..Policy::default()
    };
    assert!(packed.len() < valid_batch().len());
    let error = validate_with_policy(&mut packed.clone(), &policy).unwrap_err();
    assert!(matches!(error, ValidateError::TooLarge { .. }));
}

proptest! {
    /// Validating a batch with a correct CRC but corrupt contents does not panic. If validation
    /// accepts the batch, then the batch also passes the `LogOrder` check that followers and
    /// recovery use.
    #[test]
    fn an_accepted_batch_is_readable_and_matches_its_header(
        damage in vec((21..200_usize, any::<u8>()), 0..6),
        codec in proptest::sample::select(Compression::ALL.to_vec()),
        target in proptest::option::of(proptest::sample::select(Compression::ALL.to_vec())),
        is_append_time in any::<bool>(),
        is_compacted in any::<bool>(),
    ) {
        let mut records = three_record_builder(codec).build().unwrap();
        for (at, byte) in damage {
            if at < records.len() {
                records = patch_and_fix_crc(records, at, &[byte]);
            }
        }
        let policy = Policy {
            compression: target,
            is_compacted,
            decompressed_size_max: 1 << 20,
            ..Policy::default()
        };
        let policy = if is_append_time { with_log_append_time(policy) } else { policy };
        if let Ok(mut validated) = validate_with_policy(&mut records, &policy) {
            let count = validated.offset_count();
            let stored = BatchView::parse(validated.bytes(&mut records)).unwrap();
            let mut order = crate::batch::LogOrder::new(Offset::ZERO, None);
            prop_assert_eq!(order.check(&stored), Ok(()));
            let set = stored.records(1 << 20).unwrap();
            let read: Vec<_> = set.iter().collect::<Result<_, _>>().unwrap();
            prop_assert_eq!(u32::try_from(read.len()), Ok(count));
            let max = read.iter().map(|r| r.timestamp).max().unwrap().max(WallMillis::NONE);
            prop_assert_eq!(max, stored.header().max_timestamp());
        }
    }
}

/// By default, a timestamp more than an hour in the future is rejected. A record dated next year
/// would keep its segment from expiring until then, and later records in the segment would get no
/// time index entries.
#[test]
fn timestamps_more_than_an_hour_ahead_are_refused() {
    let hour = 3_600_000;
    for (ahead, is_taken) in [(hour, true), (hour + 1, false), (hour * 24 * 365, false)] {
        for codec in Compression::ALL {
            let mut batch = BatchBuilder::new().compression(codec, CompressionLevels::default());
            for timestamp in [NOW.as_millis(), NOW.as_millis() + ahead] {
                let record = NewRecord {
                    timestamp: WallMillis::from_millis(timestamp),
                    ..NewRecord::default()
                };
                batch.append(&record).unwrap();
            }
            let result = validate_with_policy(&mut batch.build().unwrap(), &Policy::default());
            let is_refused = matches!(result, Err(ValidateError::InvalidTimestamps { .. }));
            assert_eq!(
                (result.is_ok(), is_refused),
                (is_taken, !is_taken),
                "{codec:?}"
            );
        }
    }
}
