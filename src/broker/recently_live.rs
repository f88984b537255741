//! Brokers that are live, or died a moment ago: `Metadata` goes on listing them beside the partitions that they held.
//!
//! librdkafka loses a second if the old leader vanishes from the very answer that names the new one. Dead brokers are listed only
//! for librdkafka, in requests that name topics: other clients keep the list for minutes, and an admin call that
//! asks every broker would fail.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use ottla_metadata::{BrokerId, MetadataDelta};
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;

/// How long a dead broker stays listed. librdkafka asks for metadata within a second of losing a leader.
const GRACE: Duration = Duration::from_secs(3);

/// Until when each broker may be listed. Live ones are in it too, because requests see an image before its delta comes here.
#[derive(Debug, Default)]
pub(crate) struct RecentlyLive(Mutex<BTreeMap<BrokerId, MonoMillis>>);

impl RecentlyLive {
    pub(crate) fn apply(&self, now: MonoMillis, delta: &MetadataDelta) {
        let mut listed = self.lock();
        for (id, change) in &delta.brokers {
            // One that stops in good order hands its partitions over while it is still listed.
            match change
                .new
                .as_ref()
                .filter(|new| !new.in_controlled_shutdown)
            {
                None => {
                    listed.remove(id);
                }
                Some(new) if new.is_fenced => {
                    if let Some(until) = listed.get_mut(id) {
                        *until = now.saturating_add(GRACE).min(*until);
                    }
                }
                Some(_) => {
                    listed.insert(*id, MonoMillis::MAX);
                }
            }
        }
    }

    pub(crate) fn contains(&self, now: MonoMillis, id: BrokerId) -> bool {
        self.lock().get(&id).is_some_and(|until| now < *until)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<BrokerId, MonoMillis>> {
        self.0.lock()
    }
}
