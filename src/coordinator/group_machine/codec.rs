//! Encodes and decodes the records of `__consumer_offsets`. The formats are identical to Kafka's,
//! except for those of share groups.

mod share;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_storage::time::WallMillis;
use ottla_wire::consumer_offsets::{Key, encode_value};
use ottla_wire::messages::data::consumer_group_current_member_assignment::{
    self as current, ConsumerGroupCurrentMemberAssignmentKey,
    ConsumerGroupCurrentMemberAssignmentValue,
};
use ottla_wire::messages::data::consumer_group_member_metadata::{
    ClassicMemberMetadata, ClassicProtocol, ConsumerGroupMemberMetadataKey,
    ConsumerGroupMemberMetadataValue,
};
use ottla_wire::messages::data::consumer_group_metadata::{
    ConsumerGroupMetadataKey, ConsumerGroupMetadataValue,
};
use ottla_wire::messages::data::consumer_group_regular_expression::{
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue,
};
use ottla_wire::messages::data::consumer_group_target_assignment_member::{
    self as target, ConsumerGroupTargetAssignmentMemberKey,
    ConsumerGroupTargetAssignmentMemberValue,
};
use ottla_wire::messages::data::consumer_group_target_assignment_metadata::{
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue,
};
use ottla_wire::messages::data::group_metadata::{
    GroupMetadataKey, GroupMetadataValue, MemberMetadata,
};
use ottla_wire::messages::data::legacy_offset_commit::LegacyOffsetCommitValue;
use ottla_wire::messages::data::offset_commit::{OffsetCommitKey, OffsetCommitValue};
use ottla_wire::versioned::{self, Versioned, VersionedError};
use ottla_wire::writer::EncodeError;
use uuid::Uuid;

use crate::batch::{CodecError, LogRecord};
use crate::group::names::{GroupId, InstanceId, MemberId};
use crate::group::record::{
    ClassicMemberValue, ClassicValue, ConsumerClassicValue, ConsumerCurrentValue,
    ConsumerEpochValue, ConsumerMemberValue, ConsumerRegexValue, ConsumerTargetEpochValue, Fact,
    OffsetValue, Record,
};
use crate::group::request::{Client, Partitions, Protocol, TopicPartition};

impl LogRecord for Record {
    fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
        encode(self)
    }

    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self>, CodecError> {
        decode(key, value)
    }
}

/// Encodes a record's key and value. The value is `None` for a tombstone.
fn encode(record: &Record) -> Result<(Bytes, Option<Bytes>), EncodeError> {
    let group = record.group.as_str();
    let key = encode_key(group, &record.fact)?;
    let value = match &record.fact {
        Fact::Offset(_, value) => value.as_ref().map(encode_offset),
        Fact::Classic(value) => value.as_ref().map(encode_classic_group),
        Fact::ConsumerEpoch(value) => value.map(|value| {
            encode_value(&ConsumerGroupMetadataValue {
                epoch: value.epoch,
                metadata_hash: value.metadata_hash,
            })
        }),
        Fact::ConsumerMember(_, value) => value.as_ref().map(encode_consumer_member),
        Fact::ConsumerRegex(_, value) => value.as_ref().map(|value| {
            encode_value(&ConsumerGroupRegularExpressionValue {
                topics: borrow_names(&value.topics),
                version: value.version,
                timestamp: value.at.as_millis(),
            })
        }),
        Fact::ConsumerTargetEpoch(value) => value.map(|value| {
            encode_value(&ConsumerGroupTargetAssignmentMetadataValue {
                assignment_epoch: value.epoch,
                assignment_timestamp: value.at.map_or(0, WallMillis::as_millis),
            })
        }),
        Fact::ConsumerTarget(_, value) => value.as_ref().map(|value| {
            let topic =
                |(id, partitions): (&TopicId, &BTreeSet<PartitionIndex>)| target::TopicPartition {
                    topic_id: id.uuid(),
                    partitions: partition_numbers(partitions),
                };
            encode_value(&ConsumerGroupTargetAssignmentMemberValue {
                topic_partitions: value.iter().map(topic).collect(),
            })
        }),
        Fact::ConsumerCurrent(_, value) => value.as_ref().map(encode_current_assignment),
        Fact::Share(fact) => share::encode_value(fact),
    };
    Ok((key, value.transpose()?))
}

fn encode_key(group: &str, fact: &Fact) -> Result<Bytes, EncodeError> {
    let group_id = Cow::Borrowed(group);
    let key = match fact {
        Fact::Share(fact) => return share::encode_key(group, fact),
        Fact::Offset(of, _) => Key::from(OffsetCommitKey {
            group: group_id,
            topic: Cow::Borrowed(&of.topic),
            partition: of.partition,
        }),
        Fact::Classic(_) => Key::from(GroupMetadataKey { group: group_id }),
        Fact::ConsumerEpoch(_) => Key::from(ConsumerGroupMetadataKey { group_id }),
        Fact::ConsumerMember(member, _) => Key::from(ConsumerGroupMemberMetadataKey {
            group_id,
            member_id: Cow::Borrowed(member.as_str()),
        }),
        Fact::ConsumerRegex(regex, _) => Key::from(ConsumerGroupRegularExpressionKey {
            group_id,
            regular_expression: Cow::Borrowed(regex),
        }),
        Fact::ConsumerTargetEpoch(_) => {
            Key::from(ConsumerGroupTargetAssignmentMetadataKey { group_id })
        }
        Fact::ConsumerTarget(member, _) => Key::from(ConsumerGroupTargetAssignmentMemberKey {
            group_id,
            member_id: Cow::Borrowed(member.as_str()),
        }),
        Fact::ConsumerCurrent(member, _) => Key::from(ConsumerGroupCurrentMemberAssignmentKey {
            group_id,
            member_id: Cow::Borrowed(member.as_str()),
        }),
    };
    key.encode()
}

fn encode_offset(value: &OffsetValue) -> Result<Bytes, EncodeError> {
    encode_value(&OffsetCommitValue {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: Cow::Borrowed(&value.metadata),
        commit_timestamp: value.committed_at.as_millis(),
        expire_timestamp: value.expires_at.map_or(-1, WallMillis::as_millis),
        topic_id: value.topic.map_or(Uuid::nil(), TopicId::uuid),
    })
}

fn encode_classic_group(value: &ClassicValue) -> Result<Bytes, EncodeError> {
    encode_value(&GroupMetadataValue {
        protocol_type: Cow::Borrowed(&value.protocol_type),
        generation: value.generation,
        protocol: value.protocol.as_deref().map(Cow::Borrowed),
        leader: value.leader.as_ref().map(|id| Cow::Borrowed(id.as_str())),
        current_state_timestamp: value.state_since.map_or(-1, WallMillis::as_millis),
        members: value.members.iter().map(to_member_metadata).collect(),
    })
}

fn to_member_metadata(member: &ClassicMemberValue) -> MemberMetadata<'_> {
    MemberMetadata {
        member_id: Cow::Borrowed(member.member.as_str()),
        group_instance_id: member
            .instance
            .as_ref()
            .map(|id| Cow::Borrowed(id.as_str())),
        client_id: Cow::Borrowed(&member.client.id),
        client_host: Cow::Borrowed(&member.client.host),
        rebalance_timeout: saturating_millis(member.rebalance_timeout),
        session_timeout: saturating_millis(member.session_timeout),
        subscription: Cow::Borrowed(&member.subscription),
        assignment: Cow::Borrowed(&member.assignment),
    }
}

fn encode_consumer_member(value: &ConsumerMemberValue) -> Result<Bytes, EncodeError> {
    let classic = value.classic.as_ref().map(|classic| ClassicMemberMetadata {
        session_timeout_ms: saturating_millis(classic.session_timeout),
        supported_protocols: classic
            .protocols
            .iter()
            .map(|protocol| ClassicProtocol {
                name: to_owned_cow(&protocol.name),
                metadata: Cow::Owned(protocol.metadata.to_vec()),
            })
            .collect(),
    });
    encode_value(&ConsumerGroupMemberMetadataValue {
        instance_id: value.instance.as_ref().map(|id| Cow::Borrowed(id.as_str())),
        rack_id: value.rack.as_deref().map(Cow::Borrowed),
        client_id: Cow::Borrowed(&value.client.id),
        client_host: Cow::Borrowed(&value.client.host),
        subscribed_topic_names: borrow_names(&value.topics),
        subscribed_topic_regex: value.topics_regex.as_deref().map(Cow::Borrowed),
        rebalance_timeout_ms: saturating_millis(value.rebalance_timeout),
        server_assignor: value.assignor.as_deref().map(Cow::Borrowed),
        classic_member_metadata: classic,
    })
}

fn encode_current_assignment(value: &ConsumerCurrentValue) -> Result<Bytes, EncodeError> {
    let topic = |(id, partitions): (&TopicId, &BTreeSet<PartitionIndex>)| {
        let since = value.assigned_since.get(id);
        current::TopicPartitions {
            topic_id: id.uuid(),
            partitions: partition_numbers(partitions),
            assignment_epochs: since.and_then(|since| {
                let epochs = partitions.iter().map(|p| since.get(p).copied());
                epochs.collect()
            }),
        }
    };
    encode_value(&ConsumerGroupCurrentMemberAssignmentValue {
        member_epoch: value.epoch,
        previous_member_epoch: value.previous_epoch,
        state: value.state,
        assigned_partitions: value.assigned.iter().map(topic).collect(),
        partitions_pending_revocation: value.revoking.iter().map(topic).collect(),
    })
}

/// Decodes a record. Returns `None` for a record type that this release does not use, such as one
/// from a newer release.
fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Record>, CodecError> {
    let (group, fact) = match Key::decode(key)? {
        Key::OffsetCommit(key) => {
            let value = decode_optional_value(value, to_offset_value)?;
            (
                key.group,
                Fact::Offset(to_topic_partition(&key.topic, key.partition), value),
            )
        }
        Key::LegacyOffsetCommit(key) => {
            let value = decode_optional_value(value, from_legacy_offset_value)?;
            (
                key.group,
                Fact::Offset(to_topic_partition(&key.topic, key.partition), value),
            )
        }
        Key::GroupMetadata(key) => (
            key.group,
            Fact::Classic(decode_optional_value(value, to_classic_value)?),
        ),
        Key::ConsumerGroupMetadata(key) => {
            let epoch = |value: &ConsumerGroupMetadataValue| ConsumerEpochValue {
                epoch: value.epoch,
                metadata_hash: value.metadata_hash,
            };
            (
                key.group_id,
                Fact::ConsumerEpoch(decode_optional_value(value, epoch)?),
            )
        }
        Key::ConsumerGroupMemberMetadata(key) => {
            let member = MemberId::from(&*key.member_id);
            (
                key.group_id,
                Fact::ConsumerMember(
                    member,
                    decode_optional_value(value, to_consumer_member_value)?,
                ),
            )
        }
        Key::ConsumerGroupRegularExpression(key) => {
            let regex = Arc::from(&*key.regular_expression);
            (
                key.group_id,
                Fact::ConsumerRegex(regex, decode_optional_value(value, to_regex_value)?),
            )
        }
        Key::ConsumerGroupTargetAssignmentMetadata(key) => {
            let epoch = |value: &ConsumerGroupTargetAssignmentMetadataValue| {
                let at = Some(value.assignment_timestamp).filter(|at| *at > 0);
                ConsumerTargetEpochValue {
                    epoch: value.assignment_epoch,
                    at: at.map(WallMillis::from_millis),
                }
            };
            (
                key.group_id,
                Fact::ConsumerTargetEpoch(decode_optional_value(value, epoch)?),
            )
        }
        Key::ConsumerGroupTargetAssignmentMember(key) => {
            let all = |value: &ConsumerGroupTargetAssignmentMemberValue| {
                let topics = value.topic_partitions.iter();
                to_partitions_by_topic(
                    topics.map(|topic| (topic.topic_id, topic.partitions.as_slice())),
                )
            };
            let member = MemberId::from(&*key.member_id);
            (
                key.group_id,
                Fact::ConsumerTarget(member, decode_optional_value(value, all)?),
            )
        }
        Key::ConsumerGroupCurrentMemberAssignment(key) => {
            let member = MemberId::from(&*key.member_id);
            (
                key.group_id,
                Fact::ConsumerCurrent(
                    member,
                    decode_optional_value(value, to_current_assignment_value)?,
                ),
            )
        }
        // Ignore this record. It is Kafka's copy of the subscribed topics' metadata, which this
        // coordinator reads from the metadata image.
        Key::ConsumerGroupPartitionMetadata(_) => return Ok(None),
        Key::Unknown(key) => return share::decode(key, value),
    };
    Ok(Some(Record {
        group: GroupId::from(&*group),
        fact,
    }))
}

fn decode_optional_value<'a, V: Versioned<'a>, T>(
    value: Option<&'a [u8]>,
    into: impl FnOnce(&V) -> T,
) -> Result<Option<T>, VersionedError> {
    let value = value.map(versioned::decode::<V>).transpose()?;
    Ok(value.as_ref().map(into))
}

fn to_offset_value(value: &OffsetCommitValue<'_>) -> OffsetValue {
    OffsetValue {
        offset: value.offset,
        leader_epoch: value.leader_epoch,
        metadata: Arc::from(&*value.metadata),
        committed_at: WallMillis::from_millis(value.commit_timestamp),
        expires_at: optional_timestamp(value.expire_timestamp),
        topic: Some(value.topic_id)
            .filter(|id| !id.is_nil())
            .map(TopicId::new),
    }
}

fn from_legacy_offset_value(value: &LegacyOffsetCommitValue<'_>) -> OffsetValue {
    OffsetValue {
        offset: value.offset,
        leader_epoch: -1,
        metadata: Arc::from(&*value.metadata),
        committed_at: WallMillis::from_millis(value.commit_timestamp),
        expires_at: None,
        topic: None,
    }
}

fn to_classic_value(value: &GroupMetadataValue<'_>) -> ClassicValue {
    let member = |member: &MemberMetadata<'_>| {
        let session_timeout = duration_from_millis(member.session_timeout).unwrap_or_default();
        ClassicMemberValue {
            member: MemberId::from(&*member.member_id),
            instance: member.group_instance_id.as_deref().map(InstanceId::from),
            client: to_client(&member.client_id, &member.client_host),
            rebalance_timeout: duration_from_millis(member.rebalance_timeout)
                .unwrap_or(session_timeout),
            session_timeout,
            subscription: Bytes::copy_from_slice(&member.subscription),
            assignment: Bytes::copy_from_slice(&member.assignment),
        }
    };
    ClassicValue {
        protocol_type: Arc::from(&*value.protocol_type),
        generation: value.generation,
        protocol: value.protocol.as_deref().map(Arc::from),
        leader: value.leader.as_deref().map(MemberId::from),
        state_since: optional_timestamp(value.current_state_timestamp),
        members: value.members.iter().map(member).collect(),
    }
}

fn to_consumer_member_value(value: &ConsumerGroupMemberMetadataValue<'_>) -> ConsumerMemberValue {
    // If the record has no `classic_member_metadata`, the field decodes as a default value with no
    // protocols instead of as `None`. Treat that value as `None`.
    let classic = value
        .classic_member_metadata
        .as_ref()
        .filter(|classic| !classic.supported_protocols.is_empty());
    let classic = classic.map(|classic| {
        let protocol = |protocol: &ClassicProtocol<'_>| Protocol {
            name: Arc::from(&*protocol.name),
            metadata: Bytes::copy_from_slice(&protocol.metadata),
        };
        let protocols = classic.supported_protocols.iter();
        ConsumerClassicValue {
            session_timeout: duration_from_millis(classic.session_timeout_ms).unwrap_or_default(),
            protocols: protocols.map(protocol).collect(),
        }
    });
    ConsumerMemberValue {
        instance: value.instance_id.as_deref().map(InstanceId::from),
        rack: value.rack_id.as_deref().map(Arc::from),
        client: to_client(&value.client_id, &value.client_host),
        topics: to_name_set(&value.subscribed_topic_names),
        topics_regex: value.subscribed_topic_regex.as_deref().map(Arc::from),
        rebalance_timeout: duration_from_millis(value.rebalance_timeout_ms).unwrap_or_default(),
        assignor: value.server_assignor.as_deref().map(Arc::from),
        classic,
    }
}

fn to_regex_value(value: &ConsumerGroupRegularExpressionValue<'_>) -> ConsumerRegexValue {
    ConsumerRegexValue {
        topics: to_name_set(&value.topics),
        version: value.version,
        at: WallMillis::from_millis(value.timestamp),
    }
}

fn to_current_assignment_value(
    value: &ConsumerGroupCurrentMemberAssignmentValue,
) -> ConsumerCurrentValue {
    let of = |all: &[current::TopicPartitions]| {
        to_partitions_by_topic(
            all.iter()
                .map(|one| (one.topic_id, one.partitions.as_slice())),
        )
    };
    let assigned = &value.assigned_partitions;
    let revoking = &value.partitions_pending_revocation;
    let mut assigned_since: BTreeMap<TopicId, BTreeMap<_, _>> = BTreeMap::new();
    for one in assigned.iter().chain(revoking) {
        let each = one
            .partitions
            .iter()
            .zip(one.assignment_epochs.iter().flatten());
        for (partition, epoch) in each {
            if let Some(index) = PartitionIndex::from_wire(*partition) {
                let topic = assigned_since.entry(TopicId::new(one.topic_id));
                topic.or_default().insert(index, *epoch);
            }
        }
    }
    ConsumerCurrentValue {
        epoch: value.member_epoch,
        previous_epoch: value.previous_member_epoch,
        state: value.state,
        assigned: of(assigned),
        revoking: of(revoking),
        assigned_since,
    }
}

fn to_topic_partition(topic: &str, partition: i32) -> TopicPartition {
    TopicPartition {
        topic: topic.into(),
        partition,
    }
}

fn to_partitions_by_topic<'a>(topics: impl Iterator<Item = (Uuid, &'a [i32])>) -> Partitions {
    let index = |raw: &i32| PartitionIndex::from_wire(*raw);
    topics
        .map(|(id, all)| (TopicId::new(id), all.iter().filter_map(index).collect()))
        .collect()
}

fn partition_numbers(partitions: &BTreeSet<PartitionIndex>) -> Vec<i32> {
    partitions.iter().map(|partition| partition.get()).collect()
}

fn to_client(id: &str, host: &str) -> Client {
    Client {
        id: id.into(),
        host: host.into(),
    }
}

fn to_owned_cow(text: &str) -> Cow<'static, str> {
    Cow::Owned(text.to_owned())
}

fn borrow_names(names: &BTreeSet<Arc<str>>) -> Vec<Cow<'_, str>> {
    names.iter().map(|name| Cow::Borrowed(&**name)).collect()
}

fn to_name_set(names: &[Cow<'_, str>]) -> BTreeSet<Arc<str>> {
    names.iter().map(|name| Arc::from(&**name)).collect()
}

fn optional_timestamp(millis: i64) -> Option<WallMillis> {
    (millis >= 0).then(|| WallMillis::from_millis(millis))
}

fn duration_from_millis(millis: i32) -> Option<Duration> {
    u64::try_from(millis).ok().map(Duration::from_millis)
}

fn saturating_millis(duration: Duration) -> i32 {
    i32::try_from(duration.as_millis()).unwrap_or(i32::MAX)
}
