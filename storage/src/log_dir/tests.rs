//! Unit tests of the data directory that need no disk. The tests that use a disk are in
//! `tests/logs/directory.rs`.

use super::*;
use crate::LogId;

/// Regression test: a removal tried to lock a log's files while the recovery scan held that lock.
/// The attempt failed, but wrongly released the scan's lock. The removal's retry then renamed the
/// log during the scan, which took the whole directory offline.
#[test]
fn a_failed_attempt_to_lock_log_files_keeps_the_existing_lock() {
    let catalog = Arc::new(Catalog::default());
    let key = LogKey {
        log: LogId::new(Uuid::from_u128(7)),
        partition: 0,
    };
    let scan = catalog.try_lock_log_files(key).unwrap();
    assert!(catalog.try_lock_log_files(key).is_none());
    assert!(catalog.try_lock_log_files(key).is_none());
    drop(scan);
    assert!(catalog.try_lock_log_files(key).is_some());
}
