//! Restores the groups' positions (committed offsets, or the progress of share groups) when a topic
//! is restored from a backup (decision 0047).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::{MetadataImage, PartitionIndex, TopicId, TopicImage};
use ottla_storage::Offset;

use super::{Group, GroupKind, Groups, write_records};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::kept::TopicResolver;
use crate::group::names::GroupId;
use crate::group::readers::{Position, Positions, RestorePositions};
use crate::group::record::{Fact, OffsetValue};
use crate::group::request::{FetchedOffset, TopicPartition};

impl Group {
    fn position_in_partition(
        &self,
        topic: TopicId,
        names: &[Arc<str>],
        index: PartitionIndex,
    ) -> Option<Position> {
        if let GroupKind::Share(share) = &self.kind {
            return share.stored((topic, index))?.progress.map(Position::Shared);
        }
        let values = names.iter().filter_map(|name| {
            self.offsets.find(&TopicPartition {
                topic: name.clone(),
                partition: index.get(),
            })
        });
        // Ignore an offset that belongs to an earlier topic of the same name.
        let own = values.filter(|it| it.topic.is_none_or(|id| id == topic));
        let value = own.rev().max_by_key(|it| it.committed_at)?;
        let offset = Offset::from_wire(value.offset)?;
        Some(Position::Committed(offset, value.metadata.clone()))
    }
}

impl Groups {
    /// Returns each group's committed offsets in the topic, or for a share group its delivery
    /// progress. Offsets are stored by topic name, and `names` lists all names under which this
    /// topic's offsets may be stored.
    pub(in crate::group) fn positions_in(
        &self,
        topic: TopicId,
        names: &[Arc<str>],
        partition_count: usize,
    ) -> BTreeMap<GroupId, Positions> {
        let mut all = BTreeMap::<GroupId, Positions>::new();
        for (id, group) in &self.all {
            for index in (0..partition_count).filter_map(PartitionIndex::from_position) {
                if let Some(position) = group.position_in_partition(topic, names, index) {
                    all.entry(id.clone()).or_default().insert(index, position);
                }
            }
        }
        all
    }

    pub(super) fn restore_positions(
        &mut self,
        cx: &Cx<'_>,
        restore: &RestorePositions,
        fx: &mut Effects,
    ) -> Result<Vec<PartitionIndex>, GroupError> {
        // If the topic is unknown, return a retriable error, because this broker's metadata may be
        // behind.
        let topic = cx.image.topics().by_id(restore.topic);
        let topic = topic.ok_or(GroupError::NotAvailable)?;
        // If any of the group's offsets for this topic is still being replicated, make the caller
        // retry. The caller takes a successful response as final and opens the topic to clients, so
        // the response must not depend on a record that may yet be lost.
        if self.has_in_flight_offsets_in_topic(&restore.group, topic.name()) {
            return Err(GroupError::NotAvailable);
        }
        let mut kept = Vec::new();
        for (&index, position) in &restore.positions {
            let own = match position {
                Position::Committed(offset, metadata) => {
                    let value = OffsetValue {
                        offset: offset.get(),
                        // Omit the leader epoch, because consumers would validate the epoch against
                        // a log that is not fully restored yet.
                        leader_epoch: -1,
                        metadata: metadata.clone(),
                        committed_at: cx.wall,
                        expires_at: None,
                        topic: Some(topic.id()),
                    };
                    self.restore_offset_if_absent(
                        cx.image,
                        &restore.group,
                        topic,
                        index,
                        value,
                        fx,
                    )?
                }
                Position::Shared(progress) => {
                    let share = self.share_group_mut(&restore.group, true)?;
                    share.restore(cx.image, (topic.id(), index), progress, fx)
                }
            };
            if own.is_some_and(|it| it != position.offset()) {
                kept.push(index);
            }
        }
        Ok(kept)
    }

    fn has_in_flight_offsets_in_topic(&self, id: &GroupId, topic: &str) -> bool {
        let group = self.all.get(id);
        group.is_some_and(|it| it.offsets.has_in_flight_for_topic(topic))
    }

    /// Writes `value` as the group's offset in the partition, and returns `None`. If the group
    /// already has an offset there, writes nothing and returns the existing offset.
    fn restore_offset_if_absent(
        &mut self,
        image: &MetadataImage,
        id: &GroupId,
        topic: &TopicImage,
        index: PartitionIndex,
        value: OffsetValue,
        fx: &mut Effects,
    ) -> Result<Option<i64>, GroupError> {
        let group = self.all.entry(id.clone()).or_insert_with(|| Group::new(id));
        if matches!(group.kind, GroupKind::Share(_)) {
            return Err(GroupError::NotOfKind("consumer"));
        }
        let of = TopicPartition {
            topic: topic.name().clone(),
            partition: index.get(),
        };
        let dropped = &self.scan.dropped;
        let resolver = TopicResolver { image, dropped };
        if let Some(own) = group.offsets.visible_offset(resolver, &of) {
            return Ok(Some(own.offset));
        }
        write_records(id, vec![Fact::Offset(of, Some(value))], fx);
        Ok(None)
    }
}

/// Makes a consumer retry its `OffsetFetch` while a restore from a backup has yet to bring back the
/// committed offset or the records. Otherwise the consumer would find no offset, or an offset
/// beyond the log's end, and apply `auto.offset.reset`.
pub(super) fn defer_fetch_during_restore(
    image: &MetadataImage,
    offsets: &mut [FetchedOffset],
    require_stable: bool,
) -> Result<(), GroupError> {
    for offset in offsets {
        let Some(topic) = image.topics().by_name(&offset.of.topic) else {
            continue;
        };
        let awaits_records = offset.committed.is_some() && image.is_restoring(topic.id());
        if !awaits_records && !image.awaits_positions(topic.id()) {
            continue;
        }
        // Only a client that asks for stable offsets understands the per-partition error
        // `UNSTABLE_OFFSET_COMMIT`.
        if !require_stable {
            return Err(GroupError::Restoring);
        }
        offset.is_unstable = true;
    }
    Ok(())
}
