//! Reads from a backup how far each group had consumed a topic: its committed offsets, or a share
//! group's progress. Also defines the request that restores these positions (decision 0047).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_storage::Offset;
use ottla_storage::batch::BatchView;

use super::groups::Groups;
use super::kept;
use super::names::GroupId;
use super::record::{Fact, Record};
use super::request::RECORD_OVERHEAD_BYTES;
use super::share::ShareFact;
use crate::batch::{self, UnreadableError};
use crate::share::Progress;

/// The point from which a group continues to consume a partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Position {
    /// A consumer group's offset, with the metadata of its commit.
    Committed(Offset, Arc<str>),
    /// A share group's progress.
    Shared(Progress),
}

/// One group's position in each partition of a topic. The positions are either all `Committed` or
/// all `Shared`.
pub type Positions = BTreeMap<PartitionIndex, Position>;

/// A request to restore a group's positions from a backup. Partitions in which the group already
/// has a position are skipped. The group may have members, and is created if necessary. The
/// response lists the skipped partitions whose position differs from the backup's.
#[derive(Clone, Debug)]
pub struct RestorePositions {
    pub group: GroupId,
    pub topic: TopicId,
    pub positions: Positions,
}

impl Position {
    /// The offset of the first record that the group has not finished processing.
    pub fn offset(&self) -> i64 {
        match self {
            Self::Committed(offset, _) => offset.get(),
            Self::Shared(progress) => progress.start,
        }
    }
}

impl RestorePositions {
    pub(super) fn estimated_size(&self) -> usize {
        let own_bytes = |position: &Position| match position {
            Position::Committed(_, metadata) => metadata.len(),
            Position::Shared(progress) => 10 * progress.spans.len(),
        };
        let key_bytes = RECORD_OVERHEAD_BYTES + self.group.as_str().len();
        let all = self.positions.values();
        all.map(|it| key_bytes + own_bytes(it)).sum()
    }
}

/// Finds the groups' positions in one topic, by replaying one partition of `__consumer_offsets` as
/// its coordinator would. Records about other topics are ignored.
#[derive(Debug)]
pub struct Readers {
    topic: TopicId,
    /// The topic names under which offsets for this topic may be stored. There can be several:
    /// after a deleted topic is restored, some of its offset records keep an earlier name in their
    /// keys for a while.
    names: Vec<Arc<str>>,
    groups: Groups,
}

impl Readers {
    /// Prepares to find the groups' positions in `topic` by replaying a partition of
    /// `__consumer_offsets`. `name` is the topic's name as of the end of that partition's log.
    pub fn of(topic: TopicId, name: &str) -> Self {
        Self {
            topic,
            names: vec![name.into(), kept::deleted_topic_placeholder(topic)],
            groups: Groups::default(),
        }
    }

    /// Applies the next batch of the log.
    ///
    /// # Errors
    /// The batch is not in the group coordinator's format.
    pub fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), UnreadableError> {
        let attributes = batch.header().attributes();
        let producer = batch.header().producer_id();
        let transaction = producer.filter(|_| attributes.is_transactional());
        if attributes.is_control() {
            if let Some((producer, marker)) = producer.zip(batch::decode_txn_marker(batch)?) {
                self.groups.end_transaction(producer, marker.is_commit);
            }
            return Ok(());
        }
        batch::replay(batch, &mut |record| {
            let Some(record) = self.filter_record_for_topic(record) else {
                return;
            };
            match transaction {
                Some(producer) => self.groups.add_pending(producer, record),
                None => self.groups.replay(record),
            }
        })
    }

    /// Returns each group's positions in the topic (committed offsets, or a share group's
    /// progress), according to the batches replayed so far. Offsets in transactions that are still
    /// open are ignored.
    pub fn positions(&self, partition_count: usize) -> BTreeMap<GroupId, Positions> {
        self.groups
            .positions_in(self.topic, &self.names, partition_count)
    }

    fn filter_record_for_topic(&mut self, mut record: Record) -> Option<Record> {
        let is_relevant = match &mut record.fact {
            Fact::Offset(of, value) => {
                let is_of_topic = value
                    .as_ref()
                    .is_some_and(|it| it.topic == Some(self.topic));
                if is_of_topic && !self.names.contains(&of.topic) {
                    // Insert the name after the topic's current name, and before the placeholder
                    // name that was used while the topic was deleted. If two offsets have the same
                    // commit time, the one whose name comes first in `names` wins, and an offset
                    // under the placeholder is the oldest.
                    self.names.insert(1, of.topic.clone());
                }
                self.names.contains(&of.topic)
            }
            Fact::Share(ShareFact::Partition(of, _) | ShareFact::Supplement(of, _)) => {
                of.0 == self.topic
            }
            // Only the groups that use this topic matter here. Replay any other share group's
            // record as a tombstone, so that the group is not kept in memory.
            Fact::Share(ShareFact::Group(value)) => {
                value.take_if(|it| !it.topics.contains_key(&self.topic));
                true
            }
            _ => false,
        };
        is_relevant.then_some(record)
    }
}
