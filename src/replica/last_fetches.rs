//! Records when each follower last sent this broker a fetch for any partition.
//!
//! An incremental fetch does not list idle partitions, which implies that the follower's offsets in
//! them are unchanged. A follower that was caught up in such a partition was therefore still caught
//! up at its last fetch. The leader uses that time once the log grows again.

use std::collections::BTreeMap;
use std::sync::MutexGuard;

use ottla_metadata::BrokerId;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;

/// The maximum number of tracked followers. A limit is needed because broker ids come from the
/// network. When the limit is exceeded, the follower that has been silent the longest is dropped.
const TRACKED_FOLLOWERS_MAX: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct LastFetches(Mutex<BTreeMap<BrokerId, MonoMillis>>);

impl LastFetches {
    pub(crate) fn record_fetch(&self, follower: BrokerId, now: MonoMillis) {
        let mut all = self.lock();
        let last = all.entry(follower).or_insert(now);
        *last = now.max(*last);
        if all.len() > TRACKED_FOLLOWERS_MAX
            && let Some((&oldest, _)) = all.iter().min_by_key(|(_, at)| **at)
        {
            all.remove(&oldest);
        }
    }

    pub(crate) fn last_fetch_time(&self, follower: BrokerId) -> Option<MonoMillis> {
        self.lock().get(&follower).copied()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<BrokerId, MonoMillis>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn above_the_limit_the_follower_with_the_oldest_fetch_is_forgotten() {
        let id = |id| BrokerId::from_wire(id).unwrap();
        let at = MonoMillis::from_millis;
        let fetches = LastFetches::default();
        fetches.record_fetch(id(1), at(9));
        fetches.record_fetch(id(1), at(8));
        fetches.record_fetch(id(2), at(1));
        for invented in (3..).take(TRACKED_FOLLOWERS_MAX) {
            fetches.record_fetch(id(invented), at(5));
        }
        assert_eq!(fetches.lock().len(), TRACKED_FOLLOWERS_MAX);
        assert_eq!(
            (
                fetches.last_fetch_time(id(1)),
                fetches.last_fetch_time(id(2))
            ),
            (Some(at(9)), None)
        );
    }
}
