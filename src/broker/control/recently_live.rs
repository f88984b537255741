//! Tracks the brokers that are live or have just been fenced, so that `Metadata` can list a dead
//! broker for a few more seconds.
//!
//! This helps librdkafka, which stalls for a second if a response names a new leader and no longer
//! lists the old leader's broker.
//!
//! A response lists dead brokers only if the client is librdkafka and the request names specific
//! topics. Other clients cache the broker list for minutes. With a dead broker in that list, each
//! admin call that they send to all brokers would fail.

use std::collections::BTreeMap;
use std::sync::MutexGuard;
use std::time::Duration;

use ottla_metadata::{BrokerId, MetadataDelta};
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;

/// How long `Metadata` responses may still list a broker after it was fenced. This is long enough
/// for librdkafka, which asks for metadata within a second of losing a leader.
const DEAD_BROKER_GRACE_PERIOD: Duration = Duration::from_secs(3);

/// For each broker, the time until which `Metadata` responses may list it even if it is fenced.
///
/// Live brokers already have an entry, with no time limit. That entry is needed when a request sees
/// that a broker has been fenced before this map is updated, because the response must still list
/// that broker.
#[derive(Debug, Default)]
pub(crate) struct RecentlyLiveBrokers(Mutex<BTreeMap<BrokerId, MonoMillis>>);

impl RecentlyLiveBrokers {
    pub(crate) fn apply_delta(&self, now: MonoMillis, delta: &MetadataDelta) {
        let mut listed = self.lock();
        for (id, change) in &delta.brokers {
            // A fenced broker stays listed for a grace period, so that librdkafka does not stall
            // when it learns of the new leaders. A broker in controlled shutdown gets no grace
            // period, because its leaderships move before it is fenced.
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
                        *until = now.saturating_add(DEAD_BROKER_GRACE_PERIOD).min(*until);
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
