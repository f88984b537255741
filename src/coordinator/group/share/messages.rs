//! The requests and responses for share groups, and the contents of the log records that the
//! coordinator writes for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::{PartitionIndex, TopicId};

use crate::group::names::{GroupId, MemberId};
use crate::group::request::{Client, ENTRY_OVERHEAD_BYTES, Partitions, RECORD_OVERHEAD_BYTES};
use crate::share::{Progress, Stored, Supplement};

/// The encoded size of one `Span`, which is a range of offsets with the same delivery state.
const ENCODED_OFFSET_RANGE_BYTES: usize = 10;

/// A partition that a share group consumes. The topic is identified by id, so the group keeps its
/// progress if the topic is deleted and then restored, even under another name.
pub type SharePartition = (TopicId, PartitionIndex);

/// A share group's stored delivery progress in every partition of its topics.
pub type ShareOffsets = BTreeMap<SharePartition, Stored>;

/// A `ShareGroupHeartbeat` request. A field that is `None` has not changed since the member's last
/// heartbeat.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub group: GroupId,
    pub member: MemberId,
    /// The member's epoch, or 0 to join the group, or -1 to leave it.
    pub epoch: i32,
    pub rack: Option<Arc<str>>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    pub client: Client,
}

/// A request to describe a share group. The response is a [`ShareDescribed`].
#[derive(Clone, Debug)]
pub struct DescribeShare(pub GroupId);

/// A share group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareDescribed {
    pub state: &'static str,
    pub epoch: i32,
    pub members: BTreeMap<MemberId, ShareMember>,
}

/// A request for a share group's progress in all its partitions. The response is a
/// [`ShareOffsets`].
#[derive(Clone, Debug)]
pub struct FetchShareOffsets(pub GroupId);

/// Sets a share group's start offsets. A `None` in `starts` clears the partition's progress, so
/// `share.auto.offset.reset` applies.
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    pub group: GroupId,
    pub starts: BTreeMap<SharePartition, Option<i64>>,
    /// The share group's full progress in each partition, as copied by a mirror from its source
    /// cluster. Each of these partitions must also be listed in `starts`, but the copied progress
    /// overrides that start offset.
    pub copies: BTreeMap<SharePartition, Progress>,
}

/// A request to delete a share group's progress in `topics`. The response lists the requested
/// topics that the group had used.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    pub group: GroupId,
    pub topics: BTreeSet<TopicId>,
}

/// A request with which a partition's leader loads or saves a group's progress. Only the response
/// to a load contains the progress.
#[derive(Clone, Debug)]
pub struct StoreShare {
    pub group: GroupId,
    pub of: SharePartition,
    pub state: Stored,
}

/// The new value of one part of a share group's state, as one log record stores it. `None` is a
/// tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShareFact {
    Group(Option<ShareGroupValue>),
    Member(MemberId, Option<ShareMember>),
    Partition(SharePartition, Option<Stored>),
    Supplement(SharePartition, Option<Supplement>),
}

/// The group's epoch and topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareGroupValue {
    pub epoch: i32,
    /// The topics in which the group may have progress, each with the number of partitions that it
    /// had when the group first used it. By default, partitions that were added later are consumed
    /// from their first record. If a topic was created after a member had subscribed to it, the
    /// number is 0, so that this applies to all its partitions.
    pub topics: BTreeMap<TopicId, i32>,
}

/// A member's subscription and assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMember {
    pub epoch: i32,
    /// The member's epoch before it was given `epoch`. A heartbeat with this older epoch is still
    /// accepted, because the response that carried the new epoch may have been lost.
    pub previous_epoch: i32,
    pub rack: Option<Arc<str>>,
    pub client: Client,
    pub topics: BTreeSet<Arc<str>>,
    pub assigned: Partitions,
}

fn estimated_size_of_strings<'a>(texts: impl Iterator<Item = &'a Arc<str>>) -> usize {
    texts.map(|text| ENTRY_OVERHEAD_BYTES + text.len()).sum()
}

impl ShareHeartbeat {
    pub(in crate::group) fn bytes(&self) -> usize {
        let texts = estimated_size_of_strings(self.topics.iter().flatten().chain(&self.rack));
        RECORD_OVERHEAD_BYTES + self.group.as_str().len() + self.client.bytes() + texts
    }
}

impl AlterShareOffsets {
    pub(in crate::group) fn bytes(&self) -> usize {
        let spans: usize = self.copies.values().map(|it| it.spans.len()).sum();
        // Count an extra record for each partition whose progress is copied from another cluster.
        // Its delivery statistics may need a record of their own (a `Supplement`).
        let records = self.starts.len() + self.copies.len();
        records * (RECORD_OVERHEAD_BYTES + self.group.as_str().len())
            + ENCODED_OFFSET_RANGE_BYTES * spans
    }
}

impl Stored {
    pub(in crate::group) fn bytes(&self) -> usize {
        ENTRY_OVERHEAD_BYTES
            + self
                .progress
                .as_ref()
                .map_or(0, |it| ENCODED_OFFSET_RANGE_BYTES * it.spans.len())
    }
}

impl ShareFact {
    /// Whether replaying this record proves that its share group exists. False for tombstones. Also
    /// false for `Supplement` records, because an older release does not know those records and
    /// leaves them behind when it deletes a group.
    pub(in crate::group) fn is_set(&self) -> bool {
        !matches!(
            self,
            Self::Group(None)
                | Self::Member(_, None)
                | Self::Partition(_, None)
                | Self::Supplement(..)
        )
    }

    pub(in crate::group) fn bytes(&self) -> usize {
        match self {
            Self::Group(Some(value)) => ENTRY_OVERHEAD_BYTES * value.topics.len(),
            Self::Member(_, Some(member)) => {
                let assigned: usize = member.assigned.values().map(|it| 4 * it.len()).sum();
                member.client.bytes()
                    + estimated_size_of_strings(member.topics.iter().chain(&member.rack))
                    + assigned
            }
            Self::Partition(_, Some(stored)) => stored.bytes(),
            Self::Supplement(_, Some(it)) => {
                ENTRY_OVERHEAD_BYTES + it.state.bytes() + 8 * it.removed.len()
            }
            _ => 0,
        }
    }
}
