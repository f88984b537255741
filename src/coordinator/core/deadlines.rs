//! A queue of timers, with at most one deadline for each key.

use std::collections::{BTreeMap, BTreeSet};

use ottla_storage::time::MonoMillis;

/// The deadline of each key, indexed both by key and by time.
#[derive(Clone, Debug)]
pub(crate) struct Deadlines<K> {
    at: BTreeMap<K, MonoMillis>,
    by_time: BTreeSet<(MonoMillis, K)>,
}

impl<K> Default for Deadlines<K> {
    fn default() -> Self {
        Self {
            at: BTreeMap::new(),
            by_time: BTreeSet::new(),
        }
    }
}

impl<K: Clone + Ord> Deadlines<K> {
    /// Sets the deadline of `key`, replacing any previous deadline.
    pub(crate) fn set(&mut self, key: K, at: MonoMillis) {
        match self.at.insert(key.clone(), at) {
            Some(before) if before == at => {}
            Some(before) => {
                self.by_time.remove(&(before, key.clone()));
                self.by_time.insert((at, key));
            }
            None => {
                self.by_time.insert((at, key));
            }
        }
    }

    /// Removes the deadline of `key`.
    pub(crate) fn cancel(&mut self, key: &K) {
        if let Some(at) = self.at.remove(key) {
            self.by_time.remove(&(at, key.clone()));
        }
    }

    /// Sets the deadline of `key`, or removes it if `at` is `None`.
    pub(crate) fn put(&mut self, key: K, at: Option<MonoMillis>) {
        match at {
            Some(at) => self.set(key, at),
            None => self.cancel(&key),
        }
    }

    /// The deadline of `key`.
    pub(crate) fn get(&self, key: &K) -> Option<MonoMillis> {
        self.at.get(key).copied()
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<MonoMillis> {
        self.by_time.first().map(|(at, _)| *at)
    }

    /// Removes and returns the key with the earliest deadline, if that deadline has been reached.
    pub(crate) fn pop_due(&mut self, now: MonoMillis) -> Option<K> {
        if self.next()? > now {
            return None;
        }
        let (_, key) = self.by_time.pop_first()?;
        self.at.remove(&key);
        Some(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at_ms(millis: u64) -> MonoMillis {
        MonoMillis::from_millis(millis)
    }

    #[test]
    fn a_key_is_due_once_at_its_most_recently_set_deadline() {
        let mut deadlines = Deadlines::default();
        deadlines.set("a", at_ms(5));
        deadlines.set("b", at_ms(3));
        deadlines.set("a", at_ms(2));
        deadlines.set("c", at_ms(1));
        deadlines.cancel(&"c");
        assert_eq!(deadlines.next(), Some(at_ms(2)));
        assert_eq!(deadlines.pop_due(at_ms(1)), None);
        assert_eq!(deadlines.pop_due(at_ms(9)), Some("a"));
        assert_eq!(deadlines.pop_due(at_ms(9)), Some("b"));
        assert_eq!(deadlines.pop_due(at_ms(9)), None);
    }
}
