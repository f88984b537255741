//! Collects the replicas whose directories may have to be reported to the controller.
//!
//! - The set is bounded, because it lists each replica at most once.
//! - The set stores only the replica's key. The reporting task looks up the current directory when
//!   it builds its report.

use std::collections::BTreeSet;

use ottla_platform::sync::Mutex;
use tokio::sync::Notify;

use super::ReplicaKey;

/// The replicas whose actual data directory may differ from their directory in the metadata. One
/// task reports them to the controller.
#[derive(Debug, Default)]
pub struct InDoubt {
    keys: Mutex<BTreeSet<ReplicaKey>>,
    noted: Notify,
}

impl InDoubt {
    /// Adds replicas to the set, and wakes the reporting task.
    pub(crate) fn add_replicas(&self, keys: impl IntoIterator<Item = ReplicaKey>) {
        let mut all = self.keys.lock();
        all.extend(keys);
        if !all.is_empty() {
            self.noted.notify_one();
        }
    }

    /// Removes and returns all listed replicas.
    pub fn take(&self) -> BTreeSet<ReplicaKey> {
        std::mem::take(&mut *self.keys.lock())
    }

    /// Waits until a replica is added to the set. Returns at once if a replica was added since this
    /// method last returned.
    pub async fn noted(&self) {
        self.noted.notified().await;
    }
}
