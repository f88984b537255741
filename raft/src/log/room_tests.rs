//! Tests how the log preallocates space, and how it reacts to a full or hanging disk.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use openraft::EntryPayload;
use openraft::storage::RaftLogStorageExt as _;
use tokio::time::timeout;

use super::LogStore;
use crate::archive::LogIdRecord;
use crate::config::{IoMode, RaftConfig};
use crate::engine::{Command, Entry};
use crate::fs::Fs;
use crate::fs::memory::MemoryFs;
use crate::types::{ClusterId, DirectoryId, NodeId};

fn open_log(memory: &MemoryFs) -> LogStore {
    let mut config = RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default());
    config.segment_size = 68 << 10;
    config.io = IoMode::Thread;
    let fs: Arc<dyn Fs> = Arc::new(memory.clone());
    LogStore::open(&fs, PathBuf::from("/log"), &config, None).unwrap()
}

/// Regression: a node that started on a full disk accepted commands because no write had failed
/// yet. It then exited when the active segment filled up.
#[tokio::test]
#[expect(
    clippy::await_holding_lock,
    reason = "the disk is slow until the test lets go"
)]
async fn a_command_that_overflows_the_active_segment_waits_for_preallocation() {
    let memory = MemoryFs::default();
    let spare = Path::new("/log/spare.log");
    let log = open_log(&memory);
    while memory.open(spare).is_err() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    drop(log);
    memory.remove(spare).unwrap();

    let creating = memory.creating.lock().unwrap();
    let log = open_log(&memory);
    let at_once = |size| {
        timeout(
            Duration::from_millis(50),
            log.ensure_preallocated_space(size),
        )
    };
    assert_eq!(at_once(1 << 10).await, Ok(true));
    assert!(!log.is_disk_full());
    assert!(at_once(5 << 10).await.is_err());
    // Commands may use 4 KiB of the active segment. After a proposal has reserved 3 KiB plus
    // overhead, another 1 KiB no longer fits.
    let claim = log.reserve_space(3 << 10).await.unwrap();
    assert!(at_once(1 << 10).await.is_err());
    drop(claim);
    assert_eq!(at_once(1 << 10).await, Ok(true));
    let waiting = log.reserve_space(5 << 10);
    drop(creating);
    assert!(waiting.await.is_some());
    assert_eq!(at_once(5 << 10).await, Ok(true));
}

/// A follower calls `ensure_preallocated_space` before it accepts entries. That call must
/// preallocate a segment that is large enough for the entries.
#[tokio::test]
async fn space_for_a_large_entry_is_preallocated_before_the_entry_is_accepted() {
    let memory = MemoryFs::default();
    let mut log = open_log(&memory);
    assert!(log.ensure_preallocated_space(400 << 10).await);
    let spare = memory.open(Path::new("/log/spare.log")).unwrap();
    let command = Command(vec![7; 400 << 10].into());
    let entry = Entry {
        log_id: LogIdRecord { term: 1, index: 0 }.into(),
        payload: EntryPayload::Normal(command),
    };
    log.blocking_append([entry]).await.unwrap();
    let mut byte = [0];
    spare.read_at(400 << 10, &mut byte).unwrap();
    assert_eq!(byte, [7]);
}

/// Regression: stall detection timed only writes. A leader whose disk hung while preallocating a
/// segment kept leading but applied nothing.
#[tokio::test]
#[expect(
    clippy::await_holding_lock,
    reason = "the disk hangs until the test lets go"
)]
async fn a_disk_that_hangs_between_two_writes_stalls_the_log() {
    let memory = MemoryFs::default();
    let log = open_log(&memory);
    while memory.open(Path::new("/log/spare.log")).is_err() {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let creating = memory.creating.lock().unwrap();
    let stalled = async {
        while !log.is_stalled() {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::select! {
        _ = log.ensure_preallocated_space(200 << 10) => panic!("the disk does not hang"),
        stalled = timeout(Duration::from_secs(30), stalled) => stalled.unwrap(),
    }
    drop(creating);
}

#[tokio::test]
async fn a_sync_that_finds_the_disk_full_is_not_retried() {
    let memory = MemoryFs::default();
    let mut log = open_log(&memory);
    // Wait until the next segment is preallocated, so that the injected failure hits the sync of
    // the entry.
    assert!(log.ensure_preallocated_space(400 << 10).await);
    memory.fails_next_sync.store(true, Ordering::SeqCst);
    let entry = Entry {
        log_id: LogIdRecord { term: 1, index: 0 }.into(),
        payload: EntryPayload::Normal(Command(vec![7; 10].into())),
    };
    assert!(log.blocking_append([entry]).await.is_err());
}
