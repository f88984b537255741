//! Tests that the cleaner removes expired tombstones and transaction markers even from an idle log,
//! and then stops cleaning that log.

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::holdup::Holdup;
use ottla_storage::log::{CompactionConfig, LogConfig, PartitionLog};
use ottla_storage::{Clock, Offset};

use super::support::*;
use super::transactions::{end_txn, txn_batch, txn_markers};
use crate::support::*;

/// Runs cleaning rounds until the log is no longer due for compaction. Returns the number of
/// rounds.
fn compact_until_no_pass_is_due(log: &mut PartitionLog, bench: &Bench) -> usize {
    let compacted = find_compacted_log(bench, log.key());
    for rounds in 0..5 {
        if !compacted.is_due(&compacted.dirtiness().unwrap()) {
            return rounds;
        }
        clean_once(log, bench);
    }
    panic!("the cleaner does not come to rest");
}

fn append_tombstone_and_compact(log: &mut PartitionLog, bench: &Bench) {
    append_keyed(log, &[("gone", Some("value")), ("kept", Some("value"))]);
    append_keyed(log, &[("gone", None), ("other", Some("x"))]);
    append_until_roll(log);
    commit_and_flush(log, bench);
    assert_eq!(compact_until_no_pass_is_due(log, bench), 1);
}

/// Regression: only uncompacted records triggered a cleaning round, so an expired tombstone stayed
/// until more records were appended.
#[test]
fn an_expired_tombstone_triggers_cleaning_even_after_the_log_is_reopened() {
    for is_reopened in [false, true] {
        let (_disk, bench, mut log) = open(&config());
        append_tombstone_and_compact(&mut log, &bench);
        if is_reopened {
            bench.close(log);
            log = bench.create(key(0), &config()).unwrap();
            assert_eq!(
                compact_until_no_pass_is_due(&mut log, &bench),
                0,
                "nothing is stable yet"
            );
            log.note_high_watermark(log.log_end());
        }
        assert_eq!(
            compact_until_no_pass_is_due(&mut log, &bench),
            usize::from(is_reopened)
        );
        assert_eq!(offsets_of_key(&read_records(&log), "gone"), [2]);
        bench.clock.advance(DELETE_RETENTION);
        assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 1);
        assert!(offsets_of_key(&read_records(&log), "gone").is_empty());
        assert_eq!(offsets_of_key(&read_records(&log), "other"), [3]);
        bench.clock.advance(DELETE_RETENTION);
        assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 0);
    }
}

/// Regression: the cleaner read the whole log again after each leader change that truncated a
/// record.
#[test]
fn a_truncation_above_the_compacted_offsets_does_not_trigger_cleaning() {
    let (_disk, bench, mut log) = open(&config());
    append_tombstone_and_compact(&mut log, &bench);
    let end = log.view().active_base();
    assert!(end < log.log_end());
    log.truncate_to(end, arrival().now).unwrap();
    bench.dir.run_pending();
    assert!(log.is_ready());
    commit_and_flush(&mut log, &bench);
    assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 0);
}

/// Invariant R10: a tombstone is kept until every replica has compacted its own log beyond the
/// tombstone's offset.
#[test]
fn a_tombstone_that_another_replica_needs_does_not_trigger_cleaning() {
    let (_disk, bench, mut log) = open(&config());
    log.hold_deletes();
    append_tombstone_and_compact(&mut log, &bench);
    bench.clock.advance(DELETE_RETENTION);
    assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 0);
    assert!(matches!(
        bench.dir.holdups()[..],
        [(_, Holdup::Deletes { .. })]
    ));
    find_compacted_log(&bench, key(0)).allow_deletes_below(Offset::MAX);
    assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 1);
    assert_eq!(bench.dir.holdups(), []);
    assert!(offsets_of_key(&read_records(&log), "gone").is_empty());
}

#[test]
fn an_idle_log_is_cleaned_to_its_end_whatever_its_dirty_ratio_is() {
    let config = Arc::new(LogConfig {
        compaction: CompactionConfig {
            dirty_ppm_min: 1_000_000,
            ..config().compaction.clone()
        },
        ..LogConfig::clone(&config())
    });
    let (_disk, bench, mut log) = open(&config);
    append_keyed(&mut log, &[("gone", Some("value"))]);
    for id in [1, 2] {
        append(
            &mut log,
            epoch(1),
            txn_batch(id, 0, &[("aborted", Some("x"))]),
        )
        .unwrap();
        end_txn(&mut log, id, false);
    }
    append_keyed(&mut log, &[("gone", None)]);
    append_keyed(&mut log, &[("kept", Some("value"))]);
    commit_and_flush(&mut log, &bench);
    let mut rounds_after = |wait: Duration| {
        bench.clock.advance(wait);
        log.expire_producers(bench.clock.wall());
        log.remove_passed(bench.clock.wall());
        bench.dir.run_pending();
        compact_until_no_pass_is_due(&mut log, &bench)
    };
    let day = Duration::from_hours(24);
    let week = config.segment.age;
    // Count the cleaning rounds after each of five waits. Cleaning starts after a week, when the
    // active segment rolls. The first round removes the deleted and aborted values, the second the
    // tombstone, and the third the abort markers.
    assert_eq!(
        [day, week, day, day, week].map(&mut rounds_after),
        [0, 1, 1, 1, 0]
    );
    let keys: Vec<_> = read_records(&log)
        .into_iter()
        .filter_map(|it| it.key)
        .collect();
    assert_eq!(keys, ["kept"]);
    assert_eq!(txn_markers(&log), []);
}

/// An idle log whose last batch has two tombstones, at the offsets 2 and 3, long after they have
/// expired.
fn idle_with_tombstones(config: &Arc<LogConfig>) -> (Bench, PartitionLog) {
    let (_disk, bench, mut log) = open(config);
    append_keyed(&mut log, &[("gone", Some("x")), ("last", Some("x"))]);
    append_keyed(&mut log, &[("gone", None), ("last", None)]);
    commit_and_flush(&mut log, &bench);
    for _ in 0..2 {
        bench.clock.advance(config.segment.age);
        log.remove_passed(bench.clock.wall());
        bench.dir.run_pending();
        assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 1);
    }
    (bench, log)
}

fn offsets(log: &PartitionLog) -> Vec<i64> {
    read_records(log).iter().map(|it| it.offset).collect()
}

#[test]
fn the_last_record_stays_without_further_rounds_until_a_later_write() {
    let (bench, mut log) = idle_with_tombstones(&config());
    assert_eq!(offsets(&log), [3]);
    bench.clock.advance(config().segment.age);
    assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 0);
    assert!(!find_compacted_log(&bench, key(0)).may_remove_deletes());
    assert_eq!(bench.dir.holdups(), []);

    append_keyed(&mut log, &[("later", Some("x"))]);
    assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 0);
    commit_and_flush(&mut log, &bench);
    assert_eq!(compact_until_no_pass_is_due(&mut log, &bench), 1);
    assert_eq!(offsets(&log), [4]);
}

#[test]
fn the_last_record_goes_if_the_topic_limits_the_compaction_lag() {
    let config = Arc::new(LogConfig {
        compaction: CompactionConfig {
            lag_max: Some(Duration::from_hours(1000)),
            ..config().compaction.clone()
        },
        ..LogConfig::clone(&config())
    });
    let (_bench, log) = idle_with_tombstones(&config);
    assert!(offsets(&log).is_empty());
}

/// This imitates `__consumer_offsets` and `__transaction_state`, whose keys are constantly created
/// and deleted.
#[test]
fn a_steady_churn_of_keys_and_transactions_does_not_grow_the_log() {
    let (_disk, bench, mut log) = open(&config());
    let mut sizes = Vec::new();
    for id in 0..200 {
        let name = format!("group {id}");
        append(
            &mut log,
            epoch(1),
            txn_batch(id, 0, &[(&name, Some("offset"))]),
        )
        .unwrap();
        end_txn(&mut log, id, id % 2 == 0);
        append_keyed(&mut log, &[(&name, None)]);
        log.expire_producers(bench.clock.wall().saturating_add(Duration::from_hours(48)));
        commit_and_flush(&mut log, &bench);
        compact_until_no_pass_is_due(&mut log, &bench);
        sizes.push(log.view().size_bytes());
    }
    let (early, late) = sizes.split_at(100);
    let early_max = early.iter().max().unwrap();
    assert!(
        late.iter().all(|size| *size < early_max * 3 / 2),
        "{sizes:?}"
    );
}
