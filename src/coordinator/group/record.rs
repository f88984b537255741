//! The records that the group coordinator writes, and from which the next coordinator rebuilds the
//! groups.
//!
//! Each record holds one *fact*, which is the new value of one part of a group's state. A value of
//! `None` is a tombstone.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::TopicId;
use ottla_storage::time::WallMillis;

use super::names::{GroupId, InstanceId, MemberId};
use super::request::{
    Client, ENTRY_OVERHEAD_BYTES, Partitions, Protocol, RECORD_OVERHEAD_BYTES, TopicPartition,
};
use super::share::ShareFact;

/// A record of `__consumer_offsets`. The group id is the first part of its key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// The group's id.
    pub group: GroupId,
    /// The record's content: the part of its key that follows the group id, and its value.
    pub fact: Fact,
}

/// The new value of one part of a group's state. `None` deletes that part.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fact {
    /// The group's committed offset in a partition.
    Offset(TopicPartition, Option<OffsetValue>),
    /// The whole state of a classic group: its generation, members and assignments.
    Classic(Option<ClassicValue>),
    /// The epoch of a consumer group.
    ConsumerEpoch(Option<ConsumerEpochValue>),
    /// The subscription and settings of a consumer group's member.
    ConsumerMember(MemberId, Option<ConsumerMemberValue>),
    /// The topics that a subscription pattern matches.
    ConsumerRegex(Arc<str>, Option<ConsumerRegexValue>),
    /// The epoch of the target assignment.
    ConsumerTargetEpoch(Option<ConsumerTargetEpochValue>),
    /// The target assignment of a consumer group's member.
    ConsumerTarget(MemberId, Option<Partitions>),
    /// The current assignment of a consumer group's member.
    ConsumerCurrent(MemberId, Option<ConsumerCurrentValue>),
    /// A part of a share group's state.
    Share(ShareFact),
}

impl Record {
    /// Whether this is anything other than an offset record. Despite the function's name, that
    /// includes a share group's progress.
    ///
    /// Unlike offset records, these records take effect in memory before they are committed in the
    /// log. The group's responses must therefore wait for that commit.
    pub(crate) fn is_about_members(&self) -> bool {
        !matches!(self.fact, Fact::Offset(..))
    }

    /// A rough estimate of the record's size in the log. Some fields are not counted.
    pub(crate) fn bytes(&self) -> usize {
        RECORD_OVERHEAD_BYTES + self.group.as_str().len() + self.fact.estimated_size()
    }
}

/// A committed offset as the log stores it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OffsetValue {
    /// The offset of the next record to consume.
    pub offset: i64,
    /// The leader epoch of the last record that was read; -1 if not known.
    pub leader_epoch: i32,
    /// An opaque string that the client stores with the offset.
    pub metadata: Arc<str>,
    /// When the offset was committed.
    pub committed_at: WallMillis,
    /// When the offset expires, if the client gave a retention time.
    pub expires_at: Option<WallMillis>,
    /// The topic's id, which tells the topic apart from a later topic with the same name. `None` if
    /// the id is not known.
    pub topic: Option<TopicId>,
}

/// The stored state of a classic group in one generation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicValue {
    /// The protocol type, such as `consumer`. Empty if the group has never had members.
    pub protocol_type: Arc<str>,
    /// The generation's number.
    pub generation: i32,
    /// The chosen protocol, if the group has members.
    pub protocol: Option<Arc<str>>,
    /// The member that computes the group's assignment.
    pub leader: Option<MemberId>,
    /// When the group entered its current state, if that is known.
    pub state_since: Option<WallMillis>,
    /// The members of the generation.
    pub members: Vec<ClassicMemberValue>,
}

/// The stored state of a member of a classic group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClassicMemberValue {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The member's client id and host, as shown by `DescribeGroups`.
    pub client: Client,
    /// How long the member may take to rejoin in a rebalance.
    pub rebalance_timeout: Duration,
    /// How long the member may go without a heartbeat.
    pub session_timeout: Duration,
    /// The member's metadata for the chosen protocol.
    pub subscription: Bytes,
    /// The member's encoded assignment.
    pub assignment: Bytes,
}

impl ClassicMemberValue {
    fn estimated_size(&self) -> usize {
        let names = self.member.as_str().len() + self.client.bytes();
        let instance = self.instance.as_ref().map_or(0, |it| it.as_str().len());
        ENTRY_OVERHEAD_BYTES + names + instance + self.subscription.len() + self.assignment.len()
    }
}

/// The epoch of a consumer group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerEpochValue {
    /// The group's epoch.
    pub epoch: i32,
    /// A hash of the subscribed topics' metadata (KIP-1101). It is 0 if it was not computed or none
    /// of the topics exists.
    pub metadata_hash: i64,
}

/// The subscription and settings of a consumer group's member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerMemberValue {
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// `client.rack`.
    pub rack: Option<Arc<str>>,
    /// The member's client id and host, as shown by `ConsumerGroupDescribe`.
    pub client: Client,
    /// The topics that the member subscribes to by name.
    pub topics: BTreeSet<Arc<str>>,
    /// The regular expression that the member subscribes to.
    pub topics_regex: Option<Arc<str>>,
    /// How long the member may take to revoke partitions.
    pub rebalance_timeout: Duration,
    /// The server-side assignor that the member asks for.
    pub assignor: Option<Arc<str>>,
    /// Set if the member uses the classic protocol.
    pub classic: Option<ConsumerClassicValue>,
}

impl ConsumerMemberValue {
    fn estimated_size(&self) -> usize {
        let instance = self.instance.as_ref().map_or(0, |it| it.as_str().len());
        let texts = [&self.rack, &self.topics_regex, &self.assignor];
        let texts = texts.into_iter().flatten().map(|text| text.len());
        let topics = self
            .topics
            .iter()
            .map(|topic| ENTRY_OVERHEAD_BYTES + topic.len());
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let all = texts.chain(topics).chain(protocols.map(Protocol::bytes));
        self.client.bytes() + instance + all.sum::<usize>()
    }
}

/// The additional settings of a classic member in a consumer group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerClassicValue {
    /// How long the member may go without a heartbeat.
    pub session_timeout: Duration,
    /// The protocols that the member supports, in order of preference.
    pub protocols: Vec<Protocol>,
}

/// The result of matching a subscription's regular expression against the cluster's topics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConsumerRegexValue {
    /// The names of the matching topics.
    pub topics: BTreeSet<Arc<str>>,
    /// The version of the metadata against which the pattern was resolved.
    pub version: i64,
    /// When the regular expression was matched against the topics.
    pub at: WallMillis,
}

/// The epoch and the time of a target assignment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConsumerTargetEpochValue {
    /// The group epoch that the assignment was computed for.
    pub epoch: i32,
    /// When the assignment was computed, if that is known.
    pub at: Option<WallMillis>,
}

/// The current assignment of a consumer group's member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumerCurrentValue {
    /// The member epoch.
    pub epoch: i32,
    /// The previous member epoch, which the member still sends if it has missed the last response.
    pub previous_epoch: i32,
    /// Kafka's code for the state of the member's reconciliation.
    pub state: i8,
    /// The partitions that are assigned to the member.
    pub assigned: Partitions,
    /// The partitions that the member must revoke but still owns.
    pub revoking: Partitions,
    /// For each partition in `assigned` and `revoking`, the member epoch in which the partition was
    /// assigned (KIP-1251). Empty if the log record was written without these epochs.
    pub assigned_since: BTreeMap<TopicId, BTreeMap<ottla_metadata::PartitionIndex, i32>>,
}

impl ConsumerCurrentValue {
    /// Removes the entries of `assigned_since` for the partitions that the member no longer owns.
    #[must_use]
    pub(crate) fn forgetting_what_is_gone(mut self) -> Self {
        let assigned = &self.assigned;
        let revoking = &self.revoking;
        self.assigned_since.retain(|topic, since| {
            since.retain(|index, _| {
                let mut held = [assigned, revoking]
                    .into_iter()
                    .filter_map(|it| it.get(topic));
                held.any(|indexes| indexes.contains(index))
            });
            !since.is_empty()
        });
        self
    }
}

impl Fact {
    fn estimated_size(&self) -> usize {
        let partitions = |all: &Partitions| {
            let topics = all.values();
            topics
                .map(|of| ENTRY_OVERHEAD_BYTES + 12 * of.len())
                .sum::<usize>()
        };
        match self {
            Self::Offset(of, value) => {
                of.topic.len() + value.as_ref().map_or(0, |value| value.metadata.len())
            }
            Self::Classic(value) => {
                let members = value.iter().flat_map(|value| &value.members);
                members.map(ClassicMemberValue::estimated_size).sum()
            }
            Self::ConsumerEpoch(_) | Self::ConsumerTargetEpoch(_) => 0,
            Self::Share(fact) => fact.bytes(),
            Self::ConsumerMember(id, value) => {
                let value = value
                    .as_ref()
                    .map_or(0, ConsumerMemberValue::estimated_size);
                id.as_str().len() + value
            }
            Self::ConsumerRegex(pattern, value) => {
                let topics = value.iter().flat_map(|value| &value.topics);
                let topics = topics.map(|topic| ENTRY_OVERHEAD_BYTES + topic.len());
                pattern.len() + topics.sum::<usize>()
            }
            Self::ConsumerTarget(id, value) => {
                id.as_str().len() + value.as_ref().map_or(0, partitions)
            }
            Self::ConsumerCurrent(id, value) => {
                let value = value.iter();
                let value = value.map(|it| partitions(&it.assigned) + partitions(&it.revoking));
                id.as_str().len() + value.sum::<usize>()
            }
        }
    }

    /// Whether the fact sets a value, as opposed to being a tombstone.
    pub fn is_set(&self) -> bool {
        match self {
            Self::Offset(_, value) => value.is_some(),
            Self::Classic(value) => value.is_some(),
            Self::ConsumerEpoch(value) => value.is_some(),
            Self::ConsumerMember(_, value) => value.is_some(),
            Self::ConsumerRegex(_, value) => value.is_some(),
            Self::ConsumerTargetEpoch(value) => value.is_some(),
            Self::ConsumerTarget(_, value) => value.is_some(),
            Self::ConsumerCurrent(_, value) => value.is_some(),
            Self::Share(fact) => fact.is_set(),
        }
    }
}
