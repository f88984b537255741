//! Tracks deleted topics, which the cluster keeps for a while so that they can be restored
//! (decision 0032).
//!
//! A deleted topic is eventually either restored or purged (removed for good). The topic's
//! `Deletion` also stores the transaction markers that could not be written while the topic was
//! deleted.
//!
//! - A deleted topic is not in `TopicsImage`, so its partitions do not change and its name can be
//!   reused. Its configs stay under its id.
//! - The `Deletion` remains after the topic is restored, because a transaction that was open at the
//!   deletion may still be open.
//! - The `Deletion` also remains after the purge, so a broker that missed the purge can see that
//!   the logs may be removed (invariant S11).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_storage::time::WallMillis;

use crate::TopicId;
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::image::{RecordError, TopicImage, TopicsImage};
use crate::record::{DeferredMarker, Record};

/// The latest deletion of one topic.
#[derive(Clone, Debug, PartialEq)]
pub struct Deletion {
    /// The topic's id, which a restoration does not change.
    pub id: TopicId,
    /// The topic's name at the deletion.
    pub name: Arc<str>,
    /// If this topic has been deleted and restored before, the other names that it had at those
    /// deletions. An open transaction may still refer to the topic by such a name.
    pub former_names: BTreeSet<Arc<str>>,
    /// When the topic was deleted.
    pub deleted_at: WallMillis,
    /// The time at which the controller will purge the topic (remove it for good), unless the topic
    /// is restored first. If the topic has already been purged, this is the time at which that
    /// happened.
    pub kept_until: WallMillis,
    /// The lowest broker epoch that was still unassigned when the topic was deleted. A broker with
    /// a lower epoch has not restarted since the deletion.
    pub next_broker_epoch: i64,
    /// The lowest producer id that was still unallocated when the topic was deleted. It is reset to
    /// 0 when the topic is purged, that is, permanently removed.
    pub next_producer_id: i64,
    /// The topic's state at the deletion, or `None` once it is restored or purged.
    pub topic: Option<Arc<TopicImage>>,
    /// The commit and abort markers that could not be written because the topic was deleted, by
    /// producer id. Only a producer's first such marker is kept. The value becomes `None` once the
    /// marker is written to the restored topic.
    pub markers: BTreeMap<i64, Option<DeferredMarker>>,
}

impl Deletion {
    /// Whether this producer may have a transaction that is still open in the deleted topic's logs,
    /// with no commit or abort recorded in `markers`.
    pub fn awaits_outcome(&self, producer_id: i64) -> bool {
        (0..self.next_producer_id).contains(&producer_id)
            && !self.markers.contains_key(&producer_id)
    }

    /// Whether a transaction marker of this producer has yet to be written to the topic's logs.
    pub fn lacks_marker(&self, producer_id: i64) -> bool {
        self.markers.get(&producer_id).is_some_and(Option::is_some)
    }

    /// The markers of transactions that ended after the topic's deletion, with their producer ids.
    /// Markers that have already been written to the restored topic are omitted.
    pub fn unwritten(&self) -> impl Iterator<Item = (i64, &DeferredMarker)> {
        let markers = self.markers.iter();
        markers.filter_map(|(producer_id, marker)| Some((*producer_id, marker.as_ref()?)))
    }

    fn former_and_latest_topic_names(&self) -> impl Iterator<Item = &Arc<str>> {
        self.former_names.iter().chain([&self.name])
    }

    fn digest(&self) -> u64 {
        let mut digest = Digest::new(32);
        digest.write_uuid(self.id.to_bytes());
        digest.write_u64(self.former_names.len() as u64);
        self.former_and_latest_topic_names()
            .for_each(|name| digest.write_str(name));
        for number in [
            self.deleted_at.as_millis(),
            self.kept_until.as_millis(),
            self.next_broker_epoch,
            self.next_producer_id,
        ] {
            digest.write_u64(number.cast_unsigned());
        }
        digest.write_u64(
            self.topic
                .as_ref()
                .map_or(0, |topic| topic.digest_with_partitions()),
        );
        for (producer_id, marker) in &self.markers {
            digest.write_u64(producer_id.cast_unsigned());
            digest.write_bool(marker.is_some());
            if let Some(marker) = marker {
                digest.write_u64(marker.partitions.len() as u64);
                marker
                    .partitions
                    .iter()
                    .for_each(|at| digest.write_i32(*at));
                digest.write_i32(marker.producer_epoch.into());
                digest.write_i32(marker.coordinator_epoch);
                digest.write_bool(marker.is_commit);
                digest.write_i32(marker.transaction_version.into());
            }
        }
        digest.finish()
    }

    /// Appends metadata records that rebuild this `Deletion` when they are replayed. Earlier
    /// records must have created the topic under the name `current`. To rebuild `former_names`, the
    /// records delete and restore the topic once for each former name.
    fn append_records(&self, current: &str, records: &mut Vec<Record>) {
        let id = self.id.to_bytes();
        let deletion = |name: &str| Record::TopicDeletion {
            id,
            name: name.to_owned(),
            deleted_at: self.deleted_at.as_millis(),
            kept_until: self.kept_until.as_millis(),
            next_broker_epoch: self.next_broker_epoch,
            next_producer_id: self.next_producer_id,
        };
        for former in &self.former_names {
            let name = current.to_owned();
            records.extend([deletion(former), Record::TopicRestoration { id, name }]);
        }
        records.push(deletion(&self.name));
        let markers = self.markers.iter();
        records.extend(markers.map(|(producer_id, marker)| Record::DeferredMarker {
            topic: id,
            producer_id: *producer_id,
            marker: marker.clone(),
        }));
    }
}

/// All deletions that the cluster remembers.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct DeletionsImage {
    by_id: CowMap<TopicId, Arc<Deletion>>,
    by_name: CowMap<(Arc<str>, [u8; 16]), Arc<Deletion>>,
    digest: u64,
}

impl DeletionsImage {
    /// Whether no deletions are recorded.
    pub const fn is_empty(&self) -> bool {
        self.by_id.len() == 0
    }

    /// The deletion of the topic with this id.
    pub fn find(&self, id: TopicId) -> Option<&Arc<Deletion>> {
        self.by_id.find(&id)
    }

    /// The deleted topic with this id, unless it has been restored or purged.
    pub fn kept(&self, id: TopicId) -> Option<&Arc<TopicImage>> {
        self.find(id)?.topic.as_ref()
    }

    /// Every deletion, sorted by topic id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Deletion>> {
        self.by_id.iter().map(|(_, deletion)| deletion)
    }

    /// The deletions of all topics that were deleted under this name. That includes a topic that
    /// was later restored and deleted again under another name.
    pub fn named<'a>(
        &'a self,
        name: &Arc<str>,
    ) -> impl Iterator<Item = &'a Arc<Deletion>> + use<'a> {
        let from = (name.clone(), [0; 16]);
        let later = self.by_name.iter_from(&from);
        let found = later.take_while(move |((name, _), _)| *name == from.0);
        found.map(|(_, deletion)| deletion)
    }

    pub(crate) const fn by_id_map(&self) -> &CowMap<TopicId, Arc<Deletion>> {
        &self.by_id
    }

    pub(super) const fn digest(&self) -> u64 {
        self.digest
    }

    /// Records the deletion of a topic. If the topic was deleted and restored before, the new entry
    /// replaces the earlier one. It takes over the topic's former names, and the transaction
    /// markers that have not been written yet.
    pub(super) fn insert(&mut self, mut deletion: Deletion) {
        if let Some(earlier) = self.remove(deletion.id) {
            let unwritten = earlier.unwritten();
            let markers =
                unwritten.map(|(producer_id, marker)| (producer_id, Some(marker.clone())));
            deletion.markers.extend(markers);
            deletion
                .former_names
                .extend(earlier.former_and_latest_topic_names().cloned());
            deletion.former_names.remove(&deletion.name);
        }
        self.digest = self.digest.wrapping_add(deletion.digest());
        let deletion = Arc::new(deletion);
        for name in deletion.former_and_latest_topic_names() {
            let key = (name.clone(), deletion.id.to_bytes());
            self.by_name.insert(key, deletion.clone());
        }
        self.by_id.insert(deletion.id, deletion);
    }

    pub(super) fn remove(&mut self, id: TopicId) -> Option<Arc<Deletion>> {
        let deletion = self.by_id.remove(&id)?;
        for name in deletion.former_and_latest_topic_names() {
            self.by_name.remove(&(name.clone(), id.to_bytes()));
        }
        self.digest = self.digest.wrapping_sub(deletion.digest());
        Some(deletion)
    }

    pub(super) fn modify_deletion<T>(
        &mut self,
        id: TopicId,
        change: impl FnOnce(&mut Deletion) -> T,
    ) -> Result<T, RecordError> {
        let mut deletion = Arc::unwrap_or_clone(self.remove(id).ok_or(RecordError::UnknownTopic)?);
        let result = change(&mut deletion);
        self.insert(deletion);
        Ok(result)
    }

    /// Appends the records that rebuild `topics` and the deletions. Deleted topics come first,
    /// because a live topic may have reused a deleted topic's name.
    pub(super) fn append_topic_and_deletion_records(
        &self,
        topics: &TopicsImage,
        records: &mut Vec<Record>,
    ) {
        for deletion in self.iter() {
            if let Some(topic) = &deletion.topic {
                topic.append_records(records);
                deletion.append_records(topic.name(), records);
            } else if topics.by_id(deletion.id).is_none() {
                let id = deletion.id.to_bytes();
                let name = deletion.name.to_string();
                records.push(Record::Topic { id, name });
                deletion.append_records(&deletion.name, records);
                let purged_at = Some(deletion.kept_until.as_millis());
                records.push(Record::TopicPurge { id, purged_at });
            }
        }
        for topic in topics.iter() {
            topic.append_records(records);
            if let Some(deletion) = self.find(topic.id()) {
                deletion.append_records(topic.name(), records);
                records.push(Record::TopicRestoration {
                    id: topic.id().to_bytes(),
                    name: topic.name().to_string(),
                });
            }
        }
    }
}
