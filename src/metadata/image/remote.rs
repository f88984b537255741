//! The cluster's directory in the object store, the remote logs of its partitions, and its backups.

use std::sync::Arc;

use ottla_storage::Offset;

use super::MetadataImage;
use super::cow_map::CowMap;
use super::digest::Digest;
use crate::epochs::Era;
use crate::mirror::{MirroredTopic, NO_MIRROR, Phase};
use crate::record::Record;
use crate::remote::{BACKUP_EXCLUDE, BackupRef, RemoteLog, RemoteStore, StoreHistory, TIERING};
use crate::{PartitionIndex, TopicId};

/// The metadata about the object store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct RemoteImage {
    store: Option<Arc<RemoteStore>>,
    logs: CowMap<(TopicId, PartitionIndex), Arc<RemoteLog>>,
    backups: CowMap<i64, BackupRef>,
    history: Arc<StoreHistory>,
    bytes: u64,
    inherited_bytes: u64,
    pub(super) digest: u64,
}

impl MetadataImage {
    /// The metadata about the object store.
    pub const fn remote(&self) -> &RemoteImage {
        &self.remote
    }

    /// Whether the topic has `remote.storage.enable=true`.
    pub fn is_tiered(&self, topic: TopicId) -> bool {
        self.topic_overrides(topic)
            .and_then(|it| it.get(TIERING))
            .is_some_and(|it| it == "true")
    }

    /// Whether backups leave out the topic's records. Always false for an internal topic.
    pub fn is_excluded_from_backups(&self, topic: TopicId) -> bool {
        let value = self
            .topic_overrides(topic)
            .and_then(|it| it.get(BACKUP_EXCLUDE));
        value.is_some_and(|it| it == "true")
            && self
                .topics()
                .by_id(topic)
                .is_some_and(|it| !crate::is_internal(it.name()))
    }

    /// The topics that are being restored from a backup. [`MirroredTopic::complete_at`] holds the
    /// timestamp that identifies the backup.
    pub fn restoring_topics(
        &self,
    ) -> impl Iterator<Item = (&Arc<super::TopicImage>, &Arc<MirroredTopic>)> {
        let unfinished = self
            .mirrors()
            .topics_of(NO_MIRROR)
            .filter(|(_, it)| it.is_read_only());
        unfinished.filter_map(|(id, state)| Some((self.topics().by_id(id)?, state)))
    }

    /// Whether the topic is being restored from a backup.
    pub fn is_restoring(&self, topic: TopicId) -> bool {
        self.mirrors().writer_of(topic) == Some(NO_MIRROR)
    }

    /// Whether the topic is being restored from a backup, and the consumer groups' committed
    /// offsets for it have yet to be restored. The restore copies the topic's records only after
    /// those offsets.
    pub fn awaits_positions(&self, topic: TopicId) -> bool {
        let state = self.mirrors().topic(topic);
        state.is_some_and(|it| it.mirror == NO_MIRROR && matches!(it.phase, Phase::Frozen(_)))
    }

    /// Whether the object store may hold uploads of this partition that are missing from the
    /// metadata. That is possible after a quorum recovery, until a leader has compared the
    /// partition's remote log with the store.
    pub fn may_have_forgotten_uploads(&self, topic: TopicId, index: PartitionIndex) -> bool {
        let partition = self
            .existing_or_kept(topic)
            .and_then(|it| it.partition(index));
        let recorded = self
            .remote
            .log(topic, index)
            .map_or(0, |it| it.leader_epoch);
        self.remote.store().is_some_and(|it| it.is_held)
            && partition.is_some_and(|it| {
                Era::containing_epoch(recorded) < Era::containing_epoch(it.leader_epoch.get())
            })
    }
}

impl RemoteImage {
    pub fn store(&self) -> Option<&RemoteStore> {
        self.store.as_deref()
    }

    pub fn history(&self) -> &StoreHistory {
        &self.history
    }

    /// Whether a clone of this cluster has already uploaded records at the offsets that this
    /// partition would write next.
    pub fn is_overtaken(&self, topic: TopicId, partition: PartitionIndex) -> bool {
        self.history
            .overtaken
            .binary_search(&(topic.to_bytes(), partition.get()))
            .is_ok()
    }

    /// The metadata about a tiered partition's records in the object store. `None` until records
    /// are first uploaded or deleted.
    pub fn log(&self, topic: TopicId, partition: PartitionIndex) -> Option<&RemoteLog> {
        self.logs.find(&(topic, partition)).map(AsRef::as_ref)
    }

    /// Returns the log start offset that clients see: the start of the partition's remote log if it
    /// has one, and otherwise `local`, the start of the local log.
    ///
    /// The remote log takes precedence because the local log may lack older records, or may still
    /// hold deleted ones.
    pub fn visible_start(&self, topic: TopicId, index: PartitionIndex, local: Offset) -> Offset {
        let remote = self.log(topic, index);
        remote
            .and_then(|log| Offset::from_wire(log.start))
            .unwrap_or(local)
    }

    /// All remote logs, including the logs of deleted topics that can still be restored.
    pub fn logs(&self) -> impl Iterator<Item = ((TopicId, PartitionIndex), &RemoteLog)> {
        self.logs.iter().map(|(key, log)| (*key, &**log))
    }

    /// The backups, oldest first.
    pub fn backups(&self) -> impl Iterator<Item = &BackupRef> {
        self.backups.iter().map(|(_, backup)| backup)
    }

    /// Whether any remote log or backup refers to an object in the store.
    pub const fn is_in_use(&self) -> bool {
        self.bytes > 0 || self.backups.len() > 0
    }

    /// The size of all remote logs.
    pub const fn bytes(&self) -> u64 {
        self.bytes
    }

    /// In a cluster that was restored from a backup: how many bytes of remote logs are still under
    /// the original cluster's store prefix.
    pub const fn inherited_bytes(&self) -> u64 {
        self.inherited_bytes
    }

    pub(super) fn set_object_store(&mut self, store: &RemoteStore) {
        let old = self.store.replace(Arc::new(store.clone()));
        self.digest = Digest::hash_sum_after_replacing_record(
            self.digest,
            [old.as_deref(), Some(store)].map(|it| it.cloned().map(Record::of_store)),
        );
    }

    pub(super) fn set_object_store_history(&mut self, history: &StoreHistory) {
        let old = self.object_store_history_record();
        self.history = Arc::new(history.clone());
        self.digest = Digest::hash_sum_after_replacing_record(
            self.digest,
            [old, self.object_store_history_record()],
        );
    }

    fn object_store_history_record(&self) -> Option<Record> {
        (*self.history != StoreHistory::default()).then(|| self.history().clone().into())
    }

    pub(super) fn set_remote_log(
        &mut self,
        key: (TopicId, PartitionIndex),
        log: Option<&RemoteLog>,
    ) {
        let old = match log {
            Some(log) => self.logs.insert(key, Arc::new(*log)),
            None => self.logs.remove(&key),
        };
        let both = [old.as_deref(), log];
        self.digest = Digest::hash_sum_after_replacing_record(
            self.digest,
            both.map(|it| Some(Record::of_remote_log(key, *it?))),
        );
        let [old, new] = both.map(|it| it.copied().unwrap_or_default());
        self.bytes = self.bytes.wrapping_sub(old.bytes).wrapping_add(new.bytes);
        self.inherited_bytes = self
            .inherited_bytes
            .wrapping_sub(old.inherited_bytes)
            .wrapping_add(new.inherited_bytes);
    }

    pub(super) fn remove_topic(&mut self, topic: TopicId) {
        let first = (topic, PartitionIndex::default());
        let keys: Vec<_> = self
            .logs
            .iter_from(&first)
            .map(|(key, _)| *key)
            .take_while(|key| key.0 == topic)
            .collect();
        for key in keys {
            self.set_remote_log(key, None);
        }
    }

    pub(super) fn set_backup(&mut self, moment_ms: i64, backup: Option<BackupRef>) {
        let old = match backup {
            Some(backup) => self.backups.insert(moment_ms, backup),
            None => self.backups.remove(&moment_ms),
        };
        self.digest = Digest::hash_sum_after_replacing_record(
            self.digest,
            [old, backup].map(|it| it.map(Record::of_backup)),
        );
    }

    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let store = self.store().cloned().map(Record::of_store);
        let logs = self
            .logs()
            .map(|(key, log)| Record::of_remote_log(key, *log));
        store
            .into_iter()
            .chain(self.object_store_history_record())
            .chain(logs)
            .chain(self.backups().copied().map(Record::of_backup))
    }
}

impl From<StoreHistory> for Record {
    fn from(history: StoreHistory) -> Self {
        Self::StoreHistory(Box::new(history))
    }
}

impl Record {
    pub fn of_store(store: RemoteStore) -> Self {
        Self::RemoteStore(Box::new(store))
    }

    pub fn of_remote_log((topic, partition): (TopicId, PartitionIndex), log: RemoteLog) -> Self {
        Self::RemoteLog {
            topic: topic.to_bytes(),
            partition: partition.get(),
            value: Box::new(log),
        }
    }

    pub fn of_backup(backup: BackupRef) -> Self {
        Self::Backup {
            moment_ms: backup.object.number,
            value: Some(Box::new(backup)),
        }
    }
}
