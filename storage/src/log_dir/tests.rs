//! What needs no disk; the rest is in `tests/logs/directory.rs`.

use super::*;
use crate::LogId;

/// A removal that found a scan under way ended the scan's claim by asking. Its next try renamed the log under the scan, which took
/// the whole directory offline (`ottla-fault run random --nodes 5 --seed 5`, after 28 minutes).
#[test]
fn a_claim_that_is_refused_leaves_the_one_that_stands() {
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
