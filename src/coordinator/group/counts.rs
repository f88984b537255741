//! A multiset. A group uses it to count how many members use each topic, pattern or protocol, so
//! that it need not scan its members.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// A count for each key. A key whose count is zero is absent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Counts<K>(BTreeMap<K, usize>);

impl<K> Default for Counts<K> {
    fn default() -> Self {
        Self(BTreeMap::new())
    }
}

impl<K: Clone + Ord> Counts<K> {
    /// Increments the key's count, and returns whether the key is new.
    pub(super) fn add(&mut self, key: &K) -> bool {
        let count = self.0.entry(key.clone()).or_default();
        *count += 1;
        *count == 1
    }

    /// Decrements the key's count, and returns whether it has reached zero.
    pub(super) fn remove(&mut self, key: &K) -> bool {
        let Some(count) = self.0.get_mut(key) else {
            return false;
        };
        *count -= 1;
        let is_gone = *count == 0;
        if is_gone {
            self.0.remove(key);
        }
        is_gone
    }

    pub(super) fn count_of<Q: Ord + ?Sized>(&self, key: &Q) -> usize
    where
        K: Borrow<Q>,
    {
        self.0.get(key).copied().unwrap_or(0)
    }

    /// The stored key that equals `key`.
    pub(super) fn stored_key(&self, key: &K) -> Option<&K> {
        self.0.get_key_value(key).map(|(key, _)| key)
    }

    pub(super) fn keys(&self) -> impl ExactSizeIterator<Item = &K> {
        self.0.keys()
    }
}
