//! Tests that a log deduplicates a retry of any of a producer's last five batches, although a
//! producer snapshot stores only the last batch.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_sim_disk::SimDisk;
use ottla_storage::Clock as _;
use ottla_storage::fs::StdFs;
use ottla_storage::log::{LeaderAppend, PartitionLog, PrepareError, Prepared};
use ottla_storage::producer_state::{AppendOrigin, ProducerError, TxnContext};
use ottla_storage::time::WallMillis;
use ottla_storage::validate::{Arrival, Policy};

use crate::support::*;

const PRODUCER_ID: i64 = 9;

fn start_and_open_log(disk: &SimDisk) -> (Bench, PartitionLog) {
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    bench.recover(&small_config());
    let log = bench.create(key(0), &small_config()).unwrap();
    (bench, log)
}

fn close_and_reopen(bench: &Bench, log: PartitionLog) -> PartitionLog {
    bench.close(log);
    bench.create(key(0), &small_config()).unwrap()
}

fn send_numbered_batch(
    log: &mut PartitionLog,
    id: i64,
    number: i32,
) -> Result<Prepared, PrepareError> {
    let batch = producer_batch(id, 2 * number, &["a", "b"], 1_000_000);
    append(log, epoch(1), batch).map(|(prepared, _)| prepared)
}

/// Appends seven batches from `PRODUCER_ID`, interleaved with other batches and spread over several
/// segments. Returns the base offsets of the seven batches.
fn write_seven_batches(bench: &Bench, log: &mut PartitionLog) -> Vec<i64> {
    let mut offsets = Vec::new();
    for number in 0..7 {
        offsets.push(log.log_end().get());
        send_numbered_batch(log, PRODUCER_ID, number).unwrap();
        send_numbered_batch(log, PRODUCER_ID + 1, number).unwrap();
        append_many(log, 4);
        bench.dir.run_pending();
    }
    offsets
}

/// Sends batch number `number` of `PRODUCER_ID` again. Returns the original batch's base offset if
/// the log detects the duplicate, or `None` if the log rejects the sequence number as out of order.
fn retry_numbered_batch(log: &mut PartitionLog, number: i32) -> Option<i64> {
    match send_numbered_batch(log, PRODUCER_ID, number) {
        Ok(Prepared::Duplicate { at }) => Some(at.base_offset.get()),
        Err(PrepareError::Producer(ProducerError::OutOfOrderSequence { .. })) => None,
        other => panic!("batch {number}: {other:?}"),
    }
}

#[track_caller]
fn assert_last_five_are_deduplicated(log: &mut PartitionLog, offsets: &[i64]) {
    for (number, offset) in (0..).zip(offsets) {
        let is_recent = offsets.last_chunk::<5>().unwrap().contains(offset);
        assert_eq!(
            retry_numbered_batch(log, number),
            is_recent.then_some(*offset),
            "{number}"
        );
    }
}

/// Regression: after a restart, only a retry of a producer's last batch was recognised. Earlier
/// batches were rejected as out of order, so the client bumped its producer epoch and wrote them
/// again as duplicates.
#[test]
fn retries_of_the_last_five_batches_are_recognised_after_a_close_or_a_kill() {
    let disk = SimDisk::new();
    let (bench, mut log) = start_and_open_log(&disk);
    let offsets = write_seven_batches(&bench, &mut log);
    assert_last_five_are_deduplicated(&mut log, &offsets);
    let killed = disk.fork();
    killed.kill();
    assert_last_five_are_deduplicated(&mut start_and_open_log(&killed).1, &offsets);
    assert_last_five_are_deduplicated(&mut close_and_reopen(&bench, log), &offsets);
}

#[test]
fn the_deduplication_window_spans_batches_before_and_after_a_snapshot() {
    let (bench, mut log) = start_and_open_log(&SimDisk::new());
    let mut offsets = write_seven_batches(&bench, &mut log);
    let mut log = close_and_reopen(&bench, log);
    offsets.push(log.log_end().get());
    send_numbered_batch(&mut log, PRODUCER_ID, 7).unwrap();
    assert_last_five_are_deduplicated(&mut log, &offsets);
}

#[test]
fn a_former_follower_recognises_retries_after_a_truncation() {
    let (bench, mut leader) = start_and_open_log(&SimDisk::new());
    let offsets = write_seven_batches(&bench, &mut leader);
    let (bench, mut log) = start_and_open_log(&SimDisk::new());
    let now = WallMillis::from_millis(1_000_000);
    while log.log_end() < leader.log_end() {
        let range = leader.view().read(log.log_end(), read_limits(200)).unwrap();
        let records = range.read_to_vec().unwrap();
        log.append_as_follower(&records, now).unwrap();
        bench.dir.run_pending();
    }
    let last = offset(offsets[6].try_into().unwrap());
    log.truncate_to(last, now).unwrap();
    bench.dir.run_pending();
    assert_last_five_are_deduplicated(&mut log, &offsets[..6]);
}

#[test]
fn the_duplicate_search_stops_at_the_log_start() {
    let (bench, mut log) = start_and_open_log(&SimDisk::new());
    let offsets = write_seven_batches(&bench, &mut log);
    log.advance_log_start(offset(offsets[4].try_into().unwrap()));
    let mut log = close_and_reopen(&bench, log);
    assert_eq!(retry_numbered_batch(&mut log, 3), None);
    assert_eq!(retry_numbered_batch(&mut log, 4), Some(offsets[4]));
}

/// Invariant X3: a local producer's batch is never treated as a retry of a batch that a mirror
/// copied from another cluster. The two clusters may have assigned the same producer id to
/// different producers.
#[test]
fn x3_the_duplicate_search_ignores_mirrored_batches() {
    let (bench, mut log) = start_and_open_log(&SimDisk::new());
    send_numbered_batch(&mut log, PRODUCER_ID, 0).unwrap();
    log.forget_foreign_producers(2, 100);
    let own = |number: i32| producer_batch(PRODUCER_ID, 2 * number, &["c", "d"], 1_000_000);
    append(&mut log, epoch(2), own(1)).unwrap();
    let mut log = close_and_reopen(&bench, log);
    log.forget_foreign_producers(2, 100);
    let answer = append(&mut log, epoch(2), own(0));
    assert!(
        matches!(answer, Err(PrepareError::Producer(_))),
        "{answer:?}"
    );
}

const DAY: Duration = Duration::from_hours(24);

fn append_and_check_if_duplicate(log: &mut PartitionLog, batch: &[u8]) -> bool {
    let (prepared, _) = append(log, epoch(1), batch.to_vec()).unwrap();
    matches!(prepared, Prepared::Duplicate { .. })
}

/// Regression: a producer's state expired based on its record timestamps instead of the time of the
/// append. A batch with old timestamps was therefore stored twice if an expiry check ran between
/// the first attempt and the retry.
#[test]
fn producer_state_expires_by_append_time_not_by_record_timestamp() {
    let now = arrival().now.saturating_add(3 * DAY);
    for timestamp in [arrival().now, now.saturating_add(300 * DAY)] {
        let mut batch = producer_batch(PRODUCER_ID, 0, &["a"], timestamp.as_millis());
        let (_bench, mut leader) = start_and_open_log(&SimDisk::new());
        let mut policy = Policy::default();
        policy.timestamps.after_ms_max = i64::MAX;
        let mut group = leader.begin();
        let request = LeaderAppend {
            batch: &mut batch,
            policy: &policy,
            arrival: Arrival { now, ..arrival() },
            leader_epoch: epoch(1),
            origin: AppendOrigin::Client,
            txn: TxnContext::default(),
        };
        leader.prepare(&mut group, request).unwrap();
        leader.write(&group).unwrap();
        leader.commit(group);
        let (_bench, mut follower) = start_and_open_log(&SimDisk::new());
        follower.append_as_follower(&batch, now).unwrap();
        for mut log in [leader, follower] {
            assert_eq!(log.expire_producers(now.saturating_add(DAY / 2)), 0);
            assert_eq!(log.expire_producers(now.saturating_add(DAY)), 1);
        }
        let (_bench, mut copy) = start_and_open_log(&SimDisk::new());
        copy.append_history(&batch, now).unwrap();
        assert_eq!(copy.expire_producers(now), usize::from(timestamp < now));
    }
}

/// After a restart, a producer's last activity is estimated from file modification times. Simulated
/// files have no modification time, so this test uses real files.
#[test]
fn a_retry_with_old_timestamps_is_recognised_for_an_hour_after_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let bench = start(Arc::new(StdFs), dir.path()).unwrap();
    let mut log = bench.create(key(0), &small_config()).unwrap();
    let batch = producer_batch(PRODUCER_ID, 0, &["a"], 1_000_000);
    assert!(!append_and_check_if_duplicate(&mut log, &batch));
    let files = dir.path().join(format!("{TOPIC}-0"));
    let written = std::fs::metadata(&files).unwrap().modified().unwrap();
    bench
        .clock
        .advance(written.duration_since(std::time::UNIX_EPOCH).unwrap());
    let now = bench.clock.wall();
    for has_snapshot in [true, false] {
        bench.close(log);
        if !has_snapshot {
            std::fs::remove_file(files.join(format!("{:020}.snapshot", 1))).unwrap();
        }
        log = bench.create(key(0), &small_config()).unwrap();
        assert_eq!(log.expire_producers(now.saturating_add(DAY / 48)), 0);
        assert!(
            append_and_check_if_duplicate(&mut log, &batch),
            "{has_snapshot}"
        );
    }
    assert_eq!(log.expire_producers(now.saturating_add(DAY / 12)), 1);
}
