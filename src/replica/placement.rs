//! Collects the replicas whose directories may have to be reported to the controller.
//!
//! - The set is bounded, because it lists each replica at most once.
//! - The set stores only the replica's key. The reporting task looks up the current directory when
//!   it builds its report.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_platform::sync::Mutex;
use tokio::sync::Notify;

use super::ReplicaKey;

/// The replicas whose actual data directory may differ from their directory in the metadata. One
/// task reports them to the controller.
#[derive(Debug, Default)]
pub struct InDoubt {
    keys: Mutex<BTreeSet<ReplicaKey>>,
    noted: Notify,
    /// Whether the controller has yet to answer the report of a replica that was taken.
    is_awaiting_answer: AtomicBool,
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
        let mut keys = self.keys.lock();
        if !keys.is_empty() {
            self.is_awaiting_answer.store(true, Ordering::Release);
        }
        std::mem::take(&mut *keys)
    }

    /// Notes that the controller has answered the reports of all replicas that were taken.
    pub fn note_answered(&self) {
        self.is_awaiting_answer.store(false, Ordering::Release);
    }

    /// Whether the controller has answered the report of every replica that was ever added.
    pub fn is_answered(&self) -> bool {
        let keys = self.keys.lock();
        keys.is_empty() && !self.is_awaiting_answer.load(Ordering::Acquire)
    }

    /// Waits until a replica is added to the set. Returns at once if a replica was added since this
    /// method last returned.
    pub async fn noted(&self) {
        self.noted.notified().await;
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::{PartitionIndex, TopicId};

    use super::*;

    #[test]
    fn a_report_is_open_until_the_controller_has_answered_it() {
        let in_doubt = InDoubt::default();
        assert!(in_doubt.is_answered());
        in_doubt.add_replicas([ReplicaKey {
            topic: TopicId::from_wire([5; 16]).unwrap(),
            partition: PartitionIndex::ZERO,
        }]);
        in_doubt.note_answered();
        assert!(!in_doubt.is_answered());
        assert_eq!(in_doubt.take().len(), 1);
        assert!(!in_doubt.is_answered());
        in_doubt.note_answered();
        assert!(in_doubt.is_answered());
    }
}
