//! Tests of `cleaner-offset-checkpoint`, which records up to which offset each log is compacted.
//!
//! An entry must never apply to another log, or to records appended after a truncation. Otherwise
//! the cleaner would treat uncompacted records as compacted, and keep older values of their keys.

use std::path::Path;
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_storage::LogId;
use ottla_storage::journal::LogKey;
use ottla_storage::log::PartitionLog;
use uuid::Uuid;

use crate::support::*;

use super::support::*;

/// Appends 40 values for one key, and seals their segments. Compaction keeps only the last value,
/// unless the cleaner's checkpoint wrongly says that these offsets are already compacted.
fn write_one_key_repeatedly(log: &mut PartitionLog, bench: &Bench) {
    for round in 0..40 {
        append_keyed(log, &[("a", Some(&format!("value {round}")))]);
    }
    append_until_roll(log);
    commit_and_flush(log, bench);
}

fn kill_and_restart(disk: &SimDisk) -> Bench {
    disk.kill();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
    bench.recover(&config());
    bench
}

fn delete_log(bench: &Bench, log: PartitionLog) {
    let done = Box::new(|result: Result<(), _>| result.unwrap());
    let delay = std::time::Duration::ZERO;
    bench.dir.delete(log.key(), Some(log), delay, done);
    bench.dir.run_pending();
}

fn read_cleaner_checkpoint(disk: &SimDisk) -> String {
    let text = disk.read(&Path::new(DATA).join("cleaner-offset-checkpoint"));
    String::from_utf8(text.unwrap()).unwrap()
}

/// Regression: after a topic was recreated and the node restarted, the new log inherited the old
/// log's cleaned offset, because the cleaner's checkpoint file identifies logs by name.
#[test]
fn a_recreated_log_does_not_inherit_the_cleaned_offset() {
    let (disk, bench, mut log) = open(&config());
    write_one_key_repeatedly(&mut log, &bench);
    clean_once(&mut log, &bench);
    delete_log(&bench, log);
    assert_eq!(read_cleaner_checkpoint(&disk), "0\n0\n");
    let new = LogKey {
        log: LogId::new(Uuid::from_u128(0xdef)),
        partition: 0,
    };
    let mut log = bench.create(new, &config()).unwrap();
    write_one_key_repeatedly(&mut log, &bench);
    drop((log, bench));
    let bench = kill_and_restart(&disk);
    let mut log = bench.create(new, &config()).unwrap();
    commit_and_flush(&mut log, &bench);
    clean_once(&mut log, &bench);
    assert_eq!(offsets_of_key(&read_records(&log), "a"), [39]);
}

/// A replica that is reassigned to another broker and back gets a new log with the same `LogKey`.
/// The cleaner's checkpoint for the deleted log must not apply to the new log.
#[test]
fn a_log_recreated_with_the_same_key_is_compacted_from_its_start() {
    let (_disk, bench, mut log) = open(&config());
    write_one_key_repeatedly(&mut log, &bench);
    clean_once(&mut log, &bench);
    delete_log(&bench, log);
    let mut log = bench.create(key(0), &config()).unwrap();
    write_one_key_repeatedly(&mut log, &bench);
    clean_once(&mut log, &bench);
    assert_eq!(offsets_of_key(&read_records(&log), "a"), [39]);
}

/// The checkpoint file has entries for partitions 0 and 1, but the data directory has only
/// partition 0. Startup drops the other entry.
#[test]
fn the_checkpoint_entry_of_an_unknown_log_is_dropped_at_startup() {
    let (disk, bench, log) = open(&config());
    bench.close(log);
    drop(bench);
    let path = Path::new(DATA).join("cleaner-offset-checkpoint");
    let text = format!("0\n2\n{TOPIC} 0 0\n{TOPIC} 1 30\n");
    disk.plant(&path, text.into_bytes());
    drop(kill_and_restart(&disk));
    assert_eq!(
        read_cleaner_checkpoint(&disk),
        format!("0\n1\n{TOPIC} 0 0\n")
    );
}

/// Regression: a crash after a truncation, but before the cleaner's checkpoint was updated, left
/// the checkpointed offset above the log end. New records below the checkpointed offset then
/// counted as already compacted.
#[test]
fn a_crash_during_truncation_marks_no_dirty_range_as_clean() {
    let mut cuts = 0;
    for changes in 0..40 {
        let (disk, bench, mut log) = open(&config());
        write_one_key_repeatedly(&mut log, &bench);
        let cleaned_up_to = clean_once(&mut log, &bench).first_dirty;
        disk.crash_in(changes, changes);
        let _ = log.truncate_to(offset(10), arrival().now);
        bench.dir.run_pending();
        drop((log, bench));
        let bench = kill_and_restart(&disk);
        let mut log = bench.create(key(0), &config()).unwrap();
        cuts += u32::from(log.log_end() < cleaned_up_to);
        for _ in 0..5 {
            append_keyed(&mut log, &[("a", Some("again"))]);
        }
        let last = log.log_end().get() - 1;
        while log.log_end() <= cleaned_up_to {
            append_until_roll(&mut log);
        }
        append_until_roll(&mut log);
        commit_and_flush(&mut log, &bench);
        clean_once(&mut log, &bench);
        let found = offsets_of_key(&read_records(&log), "a");
        assert_eq!(found, [last], "{changes} changes");
    }
    assert!(cuts > 5, "{cuts} of them cut what was clean");
}
