//! Tests of two logs with the same topic name and partition, as after a topic is recreated. Only
//! one of them can be open at a time. Opening one renames the other's directory, to free the name.

use std::path::Path;
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_storage::journal::LogKey;
use ottla_storage::{LogId, OpenError};
use uuid::Uuid;

use crate::support::*;

const DATA_DIR: &str = "/data";

fn recreated_topic_key() -> LogKey {
    LogKey {
        log: LogId::new(Uuid::from_u128(9)),
        partition: 0,
    }
}

/// Invariant S11: a crash while a log's directory is renamed loses no record. To cause renames, the
/// test alternately opens two logs that need the same directory name.
#[test]
fn a_closed_log_survives_a_crash_at_any_step_of_renaming_its_directory() {
    let config = small_config();
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let mut log = bench.create(key(0), &config).unwrap();
    let written = append_many(&mut log, 40);
    bench.close(log);
    bench.dir.stop(1).unwrap();
    let mut is_complete = false;
    for changes in 0.. {
        for seed in 0..4 {
            let disk = disk.fork();
            let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
            disk.crash_in(changes, seed);
            let take_turns = || -> Result<(), OpenError> {
                for key in [recreated_topic_key(), key(0)] {
                    let log = bench.create(key, &config)?;
                    bench.dir.close(log, Box::new(drop));
                }
                Ok(())
            };
            is_complete = take_turns().is_ok();
            disk.call_off_crash();
            disk.crash(seed);
            drop(bench);

            let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
            bench.recover(&config);
            let log = bench.create(key(0), &config).unwrap();
            assert_eq!(contents(&log), written, "{changes} changes, seed {seed}");
            bench.close(log);
            assert_eq!(
                contents(&bench.create(recreated_topic_key(), &config).unwrap()),
                []
            );
        }
        if is_complete {
            break;
        }
    }
}

#[test]
fn a_purge_waits_until_the_log_is_closed() {
    let bench = start(Arc::new(SimDisk::new().mount()), Path::new(DATA_DIR)).unwrap();
    let log = bench.create(key(0), &small_config()).unwrap();
    bench.dir.purge(key(0));
    bench.settle();
    assert!(bench.dir.log(key(0)).is_some());
    bench.close(log);
    bench.settle();
    let entries = bench.fs.list(Path::new(DATA_DIR)).unwrap();
    assert!(bench.dir.log(key(0)).is_none() && entries.iter().all(|it| !it.is_dir));
}
