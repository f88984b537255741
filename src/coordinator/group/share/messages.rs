//! The requests about a share group, their answers, and the facts that the coordinator writes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_metadata::{PartitionIndex, TopicId};

use crate::group::names::{GroupId, MemberId};
use crate::group::request::{Client, FIELD_BYTES, Partitions, RECORD_BYTES};
use crate::share::{Progress, Stored, Supplement};

/// The size of one span in a record.
const SPAN_BYTES: usize = 10;

/// A partition that a share group consumes. It is identified by topic id, so its progress follows a topic that is deleted and restored.
pub type SharePartition = (TopicId, PartitionIndex);

/// The state of every partition of the group's topics.
pub type ShareOffsets = BTreeMap<SharePartition, Stored>;

/// A `ShareGroupHeartbeat` request. A field that is `None` has not changed since the member's last heartbeat.
#[derive(Clone, Debug)]
pub struct ShareHeartbeat {
    pub group: GroupId,
    pub member: MemberId,
    /// 0 joins and -1 leaves. Any other value is the member's epoch.
    pub epoch: i32,
    pub rack: Option<Arc<str>>,
    pub topics: Option<BTreeSet<Arc<str>>>,
    pub client: Client,
}

/// Asks for a [`ShareDescribed`].
#[derive(Clone, Debug)]
pub struct DescribeShare(pub GroupId);

/// A share group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareDescribed {
    pub state: &'static str,
    pub epoch: i32,
    pub members: BTreeMap<MemberId, ShareMember>,
}

/// Asks for [`ShareOffsets`].
#[derive(Clone, Debug)]
pub struct FetchShareOffsets(pub GroupId);

/// Sets a share group's start offsets. A `None` in `starts` clears the partition's progress, so `share.auto.offset.reset` applies.
#[derive(Clone, Debug)]
pub struct AlterShareOffsets {
    pub group: GroupId,
    pub starts: BTreeMap<SharePartition, Option<i64>>,
    /// The progress that a mirror has read from its source. It replaces the partition's entry in `starts`.
    pub copies: BTreeMap<SharePartition, Progress>,
}

/// Deletes a group's progress in these topics. The response lists the topics that the group had used.
#[derive(Clone, Debug)]
pub struct DeleteShareOffsets {
    pub group: GroupId,
    pub topics: BTreeSet<TopicId>,
}

/// A request with which a partition's leader loads or saves a group's progress. Only the response to a load contains the progress.
#[derive(Clone, Debug)]
pub struct StoreShare {
    pub group: GroupId,
    pub of: SharePartition,
    pub state: Stored,
}

/// The new value of one part of a share group's state, as one log record stores it. `None` is a tombstone.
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
    /// The topics in which the group may have progress, each with the number of partitions that it had when the group first used it.
    pub topics: BTreeMap<TopicId, i32>,
}

/// A member's subscription and assignment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareMember {
    pub epoch: i32,
    /// The epoch that the member sent when its epoch was last raised. A member that has missed the response sends it again.
    pub previous_epoch: i32,
    pub rack: Option<Arc<str>>,
    pub client: Client,
    pub topics: BTreeSet<Arc<str>>,
    pub assigned: Partitions,
}

fn text_bytes<'a>(texts: impl Iterator<Item = &'a Arc<str>>) -> usize {
    texts.map(|text| FIELD_BYTES + text.len()).sum()
}

impl ShareHeartbeat {
    pub(in crate::group) fn bytes(&self) -> usize {
        let texts = text_bytes(self.topics.iter().flatten().chain(&self.rack));
        RECORD_BYTES + self.group.as_str().len() + self.client.bytes() + texts
    }
}

impl AlterShareOffsets {
    pub(in crate::group) fn bytes(&self) -> usize {
        let spans: usize = self.copies.values().map(|it| it.spans.len()).sum();
        // Progress from a mirror may need a second record (a `Supplement`) for its delivery statistics.
        let records = self.starts.len() + self.copies.len();
        records * (RECORD_BYTES + self.group.as_str().len()) + SPAN_BYTES * spans
    }
}

impl Stored {
    pub(in crate::group) fn bytes(&self) -> usize {
        FIELD_BYTES
            + self
                .progress
                .as_ref()
                .map_or(0, |it| SPAN_BYTES * it.spans.len())
    }
}

impl ShareFact {
    /// Whether the fact shows that its group exists. A supplement does not, because an older release leaves the supplements behind when
    /// it deletes a group.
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
            Self::Group(Some(value)) => FIELD_BYTES * value.topics.len(),
            Self::Member(_, Some(member)) => {
                let assigned: usize = member.assigned.values().map(|it| 4 * it.len()).sum();
                member.client.bytes()
                    + text_bytes(member.topics.iter().chain(&member.rack))
                    + assigned
            }
            Self::Partition(_, Some(stored)) => stored.bytes(),
            Self::Supplement(_, Some(it)) => FIELD_BYTES + it.state.bytes() + 8 * it.removed.len(),
            _ => 0,
        }
    }
}
