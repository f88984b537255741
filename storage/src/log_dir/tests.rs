//! The tests that need no disk. The others are in `tests/logs/directory.rs`.

use super::*;
use crate::LogId;

/// Regression: a removal's failed attempt to claim a log released the claim of a running scan. The removal's retry then renamed the log
/// during the scan, which took the whole directory offline.
#[test]
fn a_refused_claim_does_not_release_the_existing_one() {
    let catalog = Arc::new(Catalog::default());
    let key = LogKey {
        log: LogId::new(Uuid::from_u128(7)),
        partition: 0,
    };
    let scan = catalog.claim(key).unwrap();
    assert!(catalog.claim(key).is_none());
    assert!(catalog.claim(key).is_none());
    drop(scan);
    assert!(catalog.claim(key).is_some());
}
