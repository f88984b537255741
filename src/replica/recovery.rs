//! Reports the progress of the recovery after a crash, and the logs that may have lost records at
//! their ends. It opens no log.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::MetadataImage;
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_storage::journal::LogKey;
use ottla_storage::log_dir::LogDir;

use super::directories::replica_key;
use super::request::Refusal;
use super::view::View;
use super::{Replica, ReplicaKey, Replicas};

impl Replicas {
    /// The number of replicas for which it is not yet known whether, or where, they are damaged.
    /// Such a replica's log is either waiting for its recovery scan, or was found damaged by the
    /// scan and has not been opened yet.
    pub fn recovering_count(&self) -> usize {
        let is_pending = |replica: &Arc<Replica>| {
            let is_offline = matches!(**replica.view(), View::Refused(Refusal::Offline));
            !is_offline && !replica.lock_damage_state().is_known
        };
        // Read `unrecovered` before `salvaged`, so that a damaged log is not missed if its scan
        // finishes between the two reads. This works because a scan adds the log to `salvaged`
        // before it removes the log from `unrecovered`.
        let unscanned = self.replicas_of_listed_logs(LogDir::unrecovered).count();
        unscanned
            + self
                .replicas_of_listed_logs(LogDir::salvaged)
                .filter(is_pending)
                .count()
    }

    /// The replicas for which log recovery found that synced records may be missing at the end of
    /// the log. A replica stays listed until it rejoins the ISR.
    pub fn with_logs_in_doubt(&self) -> impl Iterator<Item = Arc<Replica>> {
        self.replicas_of_listed_logs(LogDir::logs_in_doubt)
    }

    /// The partitions that may have lost their last records and have no other replica, each with
    /// the first offset that may be lost.
    pub fn possible_losses(&self, image: &MetadataImage) -> BTreeMap<ReplicaKey, Offset> {
        let ends = self
            .directories()
            .iter()
            .flat_map(|dir| dir.uncertain_ends());
        let unreplicated = ends.filter_map(|(log, offset)| {
            let key = replica_key(log)?;
            let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
            (partition.replicas.len() == 1).then_some((key, offset))
        });
        unreplicated.collect_tree()
    }

    /// Calls `list` on each directory that has not failed, and returns the replicas of the listed
    /// logs.
    fn replicas_of_listed_logs(
        &self,
        list: fn(&LogDir) -> Vec<LogKey>,
    ) -> impl Iterator<Item = Arc<Replica>> {
        let working = self
            .directories()
            .iter()
            .filter(|dir| dir.failure().is_none());
        working
            .flat_map(move |dir| list(dir))
            .filter_map(replica_key)
            .filter_map(move |key| self.find(key.topic, key.partition))
    }
}
