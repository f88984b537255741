//! The cleaner's checkpoint must never apply to another log, or to records that replaced the cleaned ones. A range that wrongly counts as
//! clean would keep the records that its tombstones should delete.

use std::path::Path;
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_storage::LogId;
use ottla_storage::journal::LogKey;
use ottla_storage::log::PartitionLog;
use uuid::Uuid;

use crate::support::*;

use super::support::*;

/// Writes 40 values of one key. A round keeps only the last, provided that it treats them as dirty.
fn write_one_key_repeatedly(log: &mut PartitionLog, bench: &Bench) {
    for round in 0..40 {
        put(log, &[("a", Some(&format!("value {round}")))]);
    }
    fill(log);
    settle(log, bench);
}

fn restarted(disk: &SimDisk) -> Bench {
    disk.kill();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA)).unwrap();
    bench.recover(&config());
    bench
}

fn delete(bench: &Bench, log: PartitionLog) {
    let done = Box::new(|result: Result<(), _>| result.unwrap());
    let delay = std::time::Duration::ZERO;
    bench.dir.delete(log.key(), Some(log), delay, done);
    bench.dir.run_pending();
}

fn checkpoint(disk: &SimDisk) -> String {
    let text = disk.read(&Path::new(DATA).join("cleaner-offset-checkpoint"));
    String::from_utf8(text.unwrap()).unwrap()
}

/// Regression: the checkpoint lists logs by name. After a topic was recreated and the node restarted, the new log inherited the old log's
/// cleaned offset.
#[test]
fn a_recreated_log_does_not_inherit_the_cleaned_offset() {
    let (disk, bench, mut log) = open(&config());
    write_one_key_repeatedly(&mut log, &bench);
    clean(&mut log, &bench);
    delete(&bench, log);
    assert_eq!(checkpoint(&disk), "0\n0\n");
    let new = LogKey {
        log: LogId::new(Uuid::from_u128(0xdef)),
        partition: 0,
    };
    let mut log = bench.create(new, &config()).unwrap();
    write_one_key_repeatedly(&mut log, &bench);
    drop((log, bench));
    let bench = restarted(&disk);
    let mut log = bench.create(new, &config()).unwrap();
    settle(&mut log, &bench);
    clean(&mut log, &bench);
    assert_eq!(offsets_of(&records(&log), "a"), [39]);
}

/// A replica that is moved away and back has the same `LogKey` as before.
#[test]
fn a_replica_that_returns_is_compacted_from_its_start() {
    let (_disk, bench, mut log) = open(&config());
    write_one_key_repeatedly(&mut log, &bench);
    clean(&mut log, &bench);
    delete(&bench, log);
    let mut log = bench.create(key(0), &config()).unwrap();
    write_one_key_repeatedly(&mut log, &bench);
    clean(&mut log, &bench);
    assert_eq!(offsets_of(&records(&log), "a"), [39]);
}

/// Startup drops the checkpoint entry of a log that the journal does not list, because the log was lost or set aside.
#[test]
fn the_entry_of_an_unknown_log_is_dropped() {
    let (disk, bench, log) = open(&config());
    bench.close(log);
    drop(bench);
    let path = Path::new(DATA).join("cleaner-offset-checkpoint");
    let text = format!("0\n2\n{TOPIC} 0 0\n{TOPIC} 1 30\n");
    disk.plant(&path, text.into_bytes());
    drop(restarted(&disk));
    assert_eq!(checkpoint(&disk), format!("0\n1\n{TOPIC} 0 0\n"));
}

/// Regression: a truncation updates the journal before the checkpoint. A crash in between left a cleaned offset above the log end, which
/// was trusted once the log had grown past it.
#[test]
fn a_crash_during_truncation_marks_no_dirty_range_as_clean() {
    let mut cuts = 0;
    for changes in 0..40 {
        let (disk, bench, mut log) = open(&config());
        write_one_key_repeatedly(&mut log, &bench);
        let cleaned_up_to = clean(&mut log, &bench).first_dirty;
        disk.crash_in(changes, changes);
        let _ = log.truncate_to(offset(10), arrival().now);
        bench.dir.run_pending();
        drop((log, bench));
        let bench = restarted(&disk);
        let mut log = bench.create(key(0), &config()).unwrap();
        cuts += u32::from(log.log_end() < cleaned_up_to);
        for _ in 0..5 {
            put(&mut log, &[("a", Some("again"))]);
        }
        let last = log.log_end().get() - 1;
        while log.log_end() <= cleaned_up_to {
            fill(&mut log);
        }
        fill(&mut log);
        settle(&mut log, &bench);
        clean(&mut log, &bench);
        let found = offsets_of(&records(&log), "a");
        assert_eq!(found, [last], "{changes} changes");
    }
    assert!(cuts > 5, "{cuts} of them cut what was clean");
}
