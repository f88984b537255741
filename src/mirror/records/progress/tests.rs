//! Tests X4 in edge cases that tests with running nodes reach only by chance.

use ottla_storage::batch::{BatchBuilder, NewRecord, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use super::*;

fn offset(raw: i64) -> Offset {
    Offset::from_wire(raw).unwrap()
}

fn at(seconds: i64) -> WallMillis {
    WallMillis::from_millis(seconds * 1000)
}

fn log(end: i64) -> Log {
    Log {
        high_watermark: offset(end),
        end: offset(end),
        last_epoch: Some(LeaderEpoch::ZERO),
        ..Log::default()
    }
}

fn batch(base: i64) -> Vec<u8> {
    let mut builder = BatchBuilder::new()
        .base_offset(offset(base))
        .leader_epoch(LeaderEpoch::ZERO);
    builder.append(&NewRecord::default()).unwrap();
    builder.build().unwrap()
}

fn compacted() -> Progress {
    let rules = Rules {
        tombstone_retention: Some(Duration::from_secs(10)),
        ..Rules::default()
    };
    Progress {
        rules,
        ..Progress::default()
    }
}

#[test]
fn a_gap_is_safe_for_as_long_as_tombstones_last_after_the_last_end_that_was_reached() {
    let mut progress = compacted();
    let takes = |progress: &Progress, now, base| {
        progress
            .on_records(at(now), &log(50), batch(base).into(), LeaderEpoch::ZERO)
            .is_ok()
    };
    progress.saw(at(100), offset(20), &log(0));
    assert!(takes(&progress, 110, 60) && !takes(&progress, 111, 60));
    // The mirror is always behind, but it passes the ends that it has seen.
    progress.saw(at(105), offset(40), &log(20));
    progress.saw(at(109), offset(90), &log(50));
    assert_eq!(progress.complete_at, Some(at(105)));
    assert!(takes(&progress, 115, 60) && !takes(&progress, 116, 60));
    assert!(takes(&progress, 999, 50), "nothing was compacted there");
    progress.source_tombstone_retention = Some(Duration::from_secs(1));
    assert!(!takes(&progress, 107, 60));
    progress.rules.allows_missed_deletes = true;
    assert!(takes(&progress, 999, 60));
}

/// A batch at offset 60 with this timestamp and this delete horizon, in seconds.
fn cleaned(written: i64, horizon: i64) -> Vec<u8> {
    let mut bytes = batch(60);
    bytes[22] |= 0x40;
    bytes[27..35].copy_from_slice(&at(horizon).as_millis().to_be_bytes());
    bytes[35..43].copy_from_slice(&at(written).as_millis().to_be_bytes());
    let checksum = crc32c::crc32c(&bytes[21..]);
    bytes[17..21].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

#[test]
fn a_passed_horizon_stops_the_copy_only_if_its_batch_is_newer_than_the_copy() {
    let mut progress = compacted();
    let takes = |progress: &Progress, written, horizon| {
        let records = cleaned(written, horizon).into();
        progress
            .on_records(at(105), &log(50), records, LeaderEpoch::ZERO)
            .is_ok()
    };
    progress.saw(at(100), offset(50), &log(0));
    assert!(
        takes(&progress, 93, 103),
        "old tombstones expire during a first copy"
    );
    assert!(takes(&progress, 101, 111), "the horizon has not passed");
    assert!(!takes(&progress, 101, 103));
    // Once the copy has been complete, the producer's timestamp does not matter.
    progress.saw(at(100), offset(50), &log(50));
    assert!(!takes(&progress, 1, 103));
    assert!(
        takes(&progress, 1, 11),
        "the source is itself copying old batches"
    );
}

#[test]
fn a_batch_vouches_only_for_its_own_transaction_and_leader() {
    let id = ProducerId::default();
    let epoch = LeaderEpoch::ZERO;
    let stamp = ProducerStamp {
        id,
        epoch: ProducerEpoch::ZERO,
        base_sequence: Some(Sequence::ZERO),
    };
    let mut builder = BatchBuilder::new()
        .base_offset(offset(7))
        .producer(stamp)
        .transactional(true);
    builder.append(&NewRecord::default()).unwrap();
    let mut witnesses = markers::Witnesses::default();
    witnesses.note(epoch, at(1), &builder.build().unwrap());
    let seen_at = |epoch, end| witnesses.seen_at(epoch, id, &(offset(5)..offset(end)));
    assert_eq!(seen_at(epoch, 8), Some(at(1)));
    assert_eq!(seen_at(epoch, 7), None, "the batch was never appended");
    assert_eq!(seen_at(epoch.next().unwrap(), 8), None);
}

#[test]
fn a_cut_off_batch_is_fetched_again_and_an_old_format_stops() {
    let verdict = |bytes: &[u8]| {
        Progress::default().on_records(
            at(0),
            &log(5),
            Bytes::copy_from_slice(bytes),
            LeaderEpoch::ZERO,
        )
    };
    let mut bytes = batch(5);
    assert_eq!(verdict(&bytes[..bytes.len() - 1]), Ok(None));
    bytes[16] = 1;
    assert!(verdict(&bytes).unwrap_err().contains("message format 1"));
}

#[test]
fn a_reversal_cuts_only_the_reported_records_and_none_of_a_compacted_log() {
    let mut progress = Progress::default();
    progress.rules.fork = Some(Fork {
        shared_end: offset(10),
        own_end: Some(offset(15)),
        first_epoch: 100,
    });
    assert_eq!(
        progress.before_fetch(&log(15)),
        Ok(Some(Step::SetAside(offset(10))))
    );
    assert!(progress.on_divergence(&log(10), offset(10)).is_ok());
    assert!(progress.on_divergence(&log(10), offset(9)).is_err());
    let copied = Log {
        last_epoch: LeaderEpoch::from_wire(100),
        ..log(15)
    };
    assert_eq!(progress.before_fetch(&copied), Ok(None));
    assert!(progress.on_divergence(&copied, offset(12)).is_err());
    let tiered = |end| Log {
        remote_end: Some(offset(end)),
        ..log(15)
    };
    assert!(progress.before_fetch(&tiered(10)).is_ok());
    assert!(progress.before_fetch(&tiered(11)).is_err());
    progress.rules.tombstone_retention = Some(Duration::MAX);
    assert!(progress.before_fetch(&log(15)).is_err());
}

#[test]
fn only_offsets_that_the_source_was_seen_to_have_are_missing() {
    let from = |start| Log {
        start: offset(start),
        ..log(50)
    };
    let missing = |progress: &Progress, start| {
        let ranges = progress.missing(&from(start), std::iter::once(offset(30)..offset(40)));
        ranges
            .iter()
            .map(|it| (it.start.get(), it.end.get()))
            .collect::<Vec<_>>()
    };
    let mut progress = Progress::default();
    assert_eq!(missing(&progress, 10), [(30, 40)]);
    progress.saw_start(Some(offset(10)), &from(10));
    assert_eq!(missing(&progress, 20), [(30, 40)], "the sighting is stale");
    progress.saw_start(Some(offset(10)), &from(20));
    assert_eq!(missing(&progress, 20), [(10, 20), (30, 40)]);
    progress.saw_start(Some(offset(35)), &from(20));
    assert_eq!(missing(&progress, 20), [(35, 40)]);
}

/// The records of an added partition have low leader epochs, so cutting by epoch would cut and copy
/// them endlessly.
#[test]
fn x6_a_reversal_cuts_only_the_partitions_that_existed_at_the_promotion() {
    let reversal = Reversal {
        shared_ends: vec![10],
        first_epoch: 100,
        own_ends: vec![15, 0],
    };
    for (position, expected) in [(0, Some(Step::SetAside(offset(10)))), (1, None), (2, None)] {
        let mut progress = Progress::default();
        progress.rules.fork = Fork::of(&reversal, PartitionIndex::from_position(position).unwrap());
        assert_eq!(progress.before_fetch(&log(15)), Ok(expected), "{position}");
    }
}

#[test]
fn a_log_needs_its_reversal_until_the_cut_and_a_tiered_one_until_the_next_record() {
    let mut progress = Progress::default();
    progress.rules.fork = Some(Fork {
        shared_end: offset(10),
        own_end: Some(offset(15)),
        first_epoch: 100,
    });
    let continued = Log {
        last_epoch: LeaderEpoch::from_wire(100),
        ..log(11)
    };
    let tiered = |log| Log {
        remote_end: Some(offset(5)),
        ..log
    };
    let table = [
        (log(15), false),
        (log(10), true),
        (continued, true),
        (tiered(log(10)), false),
        (tiered(continued), true),
    ];
    for (log, expected) in table {
        assert_eq!(progress.is_past_fork(&log), expected, "{log:?}");
    }
}
