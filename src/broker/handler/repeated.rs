//! What a request names more than once is refused once, before it is authorised or counted.

use std::collections::BTreeMap;

/// The items whose key is there once, and the first item of each other key.
pub(super) fn split<T, K: Ord>(items: Vec<T>, key: impl Fn(&T) -> K) -> (Vec<T>, Vec<T>) {
    let mut counts = BTreeMap::new();
    for item in &items {
        *counts.entry(key(item)).or_insert(0_usize) += 1;
    }
    let (mut single, mut repeated) = (Vec::new(), Vec::new());
    for item in items {
        match counts.remove(&key(&item)) {
            Some(1) => single.push(item),
            Some(_) => repeated.push(item),
            None => {}
        }
    }
    (single, repeated)
}
