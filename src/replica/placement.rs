//! What the controller may not know yet of where replicas lie.
//!
//! - Bounded by the replicas: each is noted once, however often it is in doubt.
//! - Only the replica is noted, not its directory: that is looked up when the controller is told.

use std::collections::BTreeSet;

use ottla_platform::sync::Mutex;
use tokio::sync::Notify;

use super::ReplicaKey;

/// The replicas that may lie elsewhere than the metadata say, for the one that tells the controller.
#[derive(Debug, Default)]
pub struct InDoubt {
    keys: Mutex<BTreeSet<ReplicaKey>>,
    noted: Notify,
}

impl InDoubt {
    pub(crate) fn note(&self, keys: impl IntoIterator<Item = ReplicaKey>) {
        let mut all = self.keys.lock();
        all.extend(keys);
        if !all.is_empty() {
            self.noted.notify_one();
        }
    }

    /// Takes what was noted since the last time.
    pub fn take(&self) -> BTreeSet<ReplicaKey> {
        std::mem::take(&mut *self.keys.lock())
    }

    /// Returns once something was noted since the last time that this returned.
    pub async fn noted(&self) {
        self.noted.notified().await;
    }
}
