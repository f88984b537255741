//! Flushes that run beside writes, and flushes that take long.

use std::path::Path;
use std::sync::Arc;

use ottla_jepsen::disk::SimDisk;
use ottla_storage::log::{LogConfig, PartitionLog};

use crate::support::*;

/// The directory on a disk, and its log.
fn open(disk: &SimDisk, config: &Arc<LogConfig>) -> (Arc<Bench>, PartitionLog) {
    let bench = start(Arc::new(disk.mount()), Path::new("/data")).unwrap();
    bench.recover(config);
    let log = bench.create(key(0), config).unwrap();
    (Arc::new(bench), log)
}

/// The flush of one record runs while the next is being written. If that flush clears the mark of the second write, the next
/// one syncs nothing and announces both: with `flush.on.ack`, an acknowledged record is lost in a power cut.
#[test]
fn a_write_that_overlaps_a_flush_is_synced_by_the_next() {
    let (disk, config) = (SimDisk::new(), small_config());
    let (bench, mut log) = open(&disk, &config);
    append_many(&mut log, 1);
    log.request_flush();
    let io_thread = Arc::clone(&bench);
    disk.during_next_write(move || io_thread.dir.run_pending());
    append_many(&mut log, 1);
    assert_eq!(log.flushed_end(), offset(1));
    log.request_flush();
    bench.dir.run_pending();
    assert_eq!(log.flushed_end(), offset(2));
    for seed in 0..20 {
        let after = disk.fork();
        after.crash(seed);
        assert_eq!(
            contents(&open(&after, &config).1),
            contents(&log),
            "seed {seed}"
        );
    }
}
