//! Stores a share group's delivery progress. Partition leaders load and save the progress, and
//! operators read, reset and delete it.

use std::collections::BTreeSet;

use ottla_metadata::feature::Feature;
use ottla_metadata::{MetadataImage, TopicId};

use super::{AlterShareOffsets, ShareFact, ShareGroup, ShareOffsets, SharePartition};
use crate::core::TopicPartition;
use crate::group::effects::Effects;
use crate::group::error::GroupError;
use crate::group::kept;
use crate::group::names::GroupId;
use crate::share::{Progress, SnapshotWithDelta, Stored};

impl ShareGroup {
    /// Adds a topic to the group's topics, and returns whether it is new. If so, the caller must
    /// call `write_group_record`.
    pub(super) fn add_topic_if_new(&mut self, image: &MetadataImage, id: TopicId) -> bool {
        let is_new = !self.value.topics.contains_key(&id);
        if is_new {
            let count = image
                .topics()
                .by_id(id)
                .and_then(|it| i32::try_from(it.partition_count()).ok());
            self.value.topics.insert(id, count.unwrap_or(i32::MAX));
        }
        is_new
    }

    /// Adds the topics that were created after a member subscribed to them. Each is recorded as
    /// having had 0 partitions. All its partitions then count as added later, so the group consumes
    /// them from their first record. Returns whether a topic was added. If so, the caller must call
    /// `write_group_record`.
    pub(super) fn add_newly_created_topics(&mut self, image: &MetadataImage) -> bool {
        let count_before = self.value.topics.len();
        let names = self.subscribed.keys();
        for topic in names.filter_map(|name| image.topics().by_name(name)) {
            self.value.topics.entry(topic.id()).or_insert(0);
        }
        self.value.topics.len() > count_before
    }

    /// The group's stored state in a partition, or `None` if the group does not use the topic. If
    /// nothing is stored, and the partition was created after the group began to use the topic, the
    /// progress starts at offset 0.
    pub(in crate::group) fn stored(&self, of: SharePartition) -> Option<Stored> {
        let is_added = of.1.get() >= *self.value.topics.get(&of.0)?;
        let initial = || Stored {
            progress: is_added.then(|| Progress::at(0)),
            ..Stored::default()
        };
        Some(self.last_written_state(of).unwrap_or_else(initial))
    }

    pub(in crate::group) fn store(
        &mut self,
        image: &MetadataImage,
        of: SharePartition,
        request: Stored,
        fx: &mut Effects,
    ) -> Result<Stored, GroupError> {
        let is_load = request.progress.is_none();
        let stored = self.stored(of).ok_or(GroupError::GroupIdNotFound)?;
        let next = stored
            .state_after_load_or_save(request)
            .ok_or(GroupError::FencedStateEpoch)?;
        self.write_state(image, of, &next, fx);
        Ok(if is_load { next } else { Stored::default() })
    }

    /// The state that was last written for the partition, if any.
    pub(in crate::group) fn last_written_state(&self, of: SharePartition) -> Option<Stored> {
        self.partitions
            .get(&of)
            .map(SnapshotWithDelta::current_state)
    }

    pub(in crate::group) fn write_state(
        &mut self,
        image: &MetadataImage,
        of: SharePartition,
        state: &Stored,
        fx: &mut Effects,
    ) {
        let logged = self.partitions.entry(of).or_default();
        let had_supplement = logged.has_delta();
        let (snapshot, supplement) =
            logged.records_to_write(state, image.supports(Feature::ShareRetries));
        if snapshot.is_some() {
            self.write_fact(ShareFact::Partition(of, snapshot), fx);
        }
        if supplement.is_some() || had_supplement {
            self.write_fact(ShareFact::Supplement(of, supplement), fx);
        }
    }

    /// After a downgrade of the feature level, rewrites the progress of each partition that has an
    /// incremental `Supplement` record as a full snapshot. An older release would ignore the
    /// supplements (invariant C5). Each partition gets its own entry in `outcomes`, because the
    /// snapshots together may not fit in one batch.
    pub(in crate::group) fn snapshot_after_downgrade(
        &mut self,
        image: &MetadataImage,
        outcomes: &mut Vec<(GroupId, Effects)>,
    ) {
        if image.needs_upgrade_for(Feature::ShareRetries) {
            let supplemented = self.partitions.iter().filter(|it| it.1.has_delta());
            let states: Vec<_> = supplemented
                .map(|(of, it)| (*of, it.current_state()))
                .collect();
            for (of, state) in states {
                let mut fx = Effects::default();
                self.write_state(image, of, &state, &mut fx);
                outcomes.push((self.id.clone(), fx));
            }
        }
    }

    /// Returns the tombstones that delete the group's progress in the topics for which
    /// `should_delete` is true.
    pub(super) fn partition_tombstones(
        &self,
        should_delete: &dyn Fn(TopicId) -> bool,
    ) -> Vec<ShareFact> {
        let mut facts = Vec::new();
        for (of, logged) in self.partitions.iter().filter(|(of, _)| should_delete(of.0)) {
            facts.push(ShareFact::Partition(*of, None));
            facts.extend(
                logged
                    .has_delta()
                    .then_some(ShareFact::Supplement(*of, None)),
            );
        }
        facts
    }

    pub(in crate::group) fn offsets(&self, image: &MetadataImage) -> ShareOffsets {
        let mut offsets = ShareOffsets::new();
        for topic in self
            .value
            .topics
            .keys()
            .filter_map(|id| image.topics().by_id(*id))
        {
            for (index, _) in topic.partitions() {
                let of = (topic.id(), index);
                offsets.insert(of, self.stored(of).unwrap_or_default());
            }
        }
        offsets
    }

    /// The group's start offset in each partition in which it has progress, sorted by topic name
    /// and partition.
    pub(in crate::group) fn start_offsets(
        &self,
        image: &MetadataImage,
    ) -> Vec<(TopicPartition, i64)> {
        let starts = self
            .offsets(image)
            .into_iter()
            .filter_map(|((id, index), stored)| {
                let topic = image.topics().by_id(id)?.name().clone();
                let partition = index.get();
                Some((TopicPartition { topic, partition }, stored.progress?.start))
            });
        let mut starts: Vec<_> = starts.collect();
        starts.sort_unstable();
        starts
    }

    pub(in crate::group) fn alter(
        &mut self,
        image: &MetadataImage,
        mut alter: AlterShareOffsets,
        fx: &mut Effects,
    ) -> Result<(), GroupError> {
        self.check_empty()?;
        for (of, start) in alter.starts {
            self.add_topic_if_new(image, of.0);
            let progress = alter.copies.remove(&of).or_else(|| start.map(Progress::at));
            let reset = self
                .last_written_state(of)
                .unwrap_or_default()
                .with_replaced_progress(progress);
            self.write_state(image, of, &reset, fx);
        }
        self.write_group_record(fx);
        Ok(())
    }

    /// Stores `progress` from a backup, and returns `None`. If the group already has progress in
    /// the partition, stores nothing and returns the existing start offset.
    ///
    /// The group need not be empty, because partition leaders do not load share progress while the
    /// topic is being restored.
    pub(in crate::group) fn restore(
        &mut self,
        image: &MetadataImage,
        of: SharePartition,
        progress: &Progress,
        fx: &mut Effects,
    ) -> Option<i64> {
        let written = self.last_written_state(of).unwrap_or_default();
        if let Some(own) = &written.progress {
            return Some(own.start);
        }
        if self.add_topic_if_new(image, of.0) {
            self.write_group_record(fx);
        }
        self.write_state(
            image,
            of,
            &written.with_replaced_progress(Some(progress.clone())),
            fx,
        );
        None
    }

    /// Removes the group's topics for which `should_delete` is true, with their progress. Returns
    /// the removed topics.
    pub(in crate::group) fn delete_progress(
        &mut self,
        should_delete: &dyn Fn(TopicId) -> bool,
        fx: &mut Effects,
    ) -> BTreeSet<TopicId> {
        let topics: BTreeSet<_> = self
            .value
            .topics
            .keys()
            .copied()
            .filter(|id| should_delete(*id))
            .collect();
        if !topics.is_empty() {
            for fact in self.partition_tombstones(&|id| topics.contains(&id)) {
                self.write_fact(fact, fx);
            }
            self.value.topics.retain(|id, _| !topics.contains(id));
            self.write_group_record(fx);
        }
        topics
    }

    /// Deletes the group's progress in permanently deleted topics. Unlike committed offsets, share
    /// progress does not expire with age.
    pub(in crate::group) fn sweep(&mut self, image: &MetadataImage, fx: &mut Effects) {
        self.delete_progress(
            &|id| kept::topic_name_for_offset_keys(image, id).is_none(),
            fx,
        );
    }
}
