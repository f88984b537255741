//! Tests that the current snapshot can be read while the next snapshot is being written.

use std::sync::mpsc;
use std::time::Duration;

use super::*;
use crate::archive::LogIdRecord;
use crate::fs::memory::MemoryFs;

fn meta_at_index(index: u64) -> SnapshotMeta {
    SnapshotMeta {
        last_log_id: Some(LogIdRecord { term: 1, index }.into()),
        last_membership: crate::engine::StoredMembership::default(),
    }
}

/// Regression: reading the current snapshot blocked the quorum's async runtime until the next
/// snapshot was synced. A sync can take seconds, during which the leader sent no heartbeats.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn reading_the_current_snapshot_does_not_wait_for_the_next_snapshots_sync() {
    let memory = MemoryFs::default();
    let fs = Arc::new(memory.clone());
    let snapshots = SnapshotStore::open(fs, PathBuf::from("/s"), IoMode::Thread).unwrap();
    snapshots
        .save(meta_at_index(1), b"one".to_vec().into())
        .await
        .unwrap();
    let saving = {
        let _slow = memory.syncing.lock().unwrap();
        let saved = snapshots.clone();
        let saving =
            tokio::spawn(async move { saved.save(meta_at_index(2), b"two".to_vec().into()).await });
        while memory.open(Path::new("/s/snapshot.unfinished")).is_err() {
            std::thread::yield_now();
        }
        let (sender, current) = mpsc::sync_channel(1);
        std::thread::spawn(move || drop(sender.send(snapshots.current())));
        let current = current.recv_timeout(Duration::from_secs(10)).unwrap();
        assert_eq!(current.unwrap().state(), b"one");
        saving
    };
    saving.await.unwrap().unwrap();
}
