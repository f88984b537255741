//! Finds duplicates in a request, such as a topic that is named twice.

use std::collections::BTreeMap;

/// Returns two lists: the items with a unique key, and the first item of each repeated key.
pub(super) fn split_unique_and_repeated<T, K: Ord>(
    items: Vec<T>,
    key: impl Fn(&T) -> K,
) -> (Vec<T>, Vec<T>) {
    let mut counts = BTreeMap::new();
    for item in &items {
        *counts.entry(key(item)).or_insert(0_usize) += 1;
    }
    let mut single = Vec::new();
    let mut repeated = Vec::new();
    for item in items {
        match counts.remove(&key(&item)) {
            Some(1) => single.push(item),
            Some(_) => repeated.push(item),
            None => {}
        }
    }
    (single, repeated)
}
