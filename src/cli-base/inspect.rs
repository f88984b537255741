//! Describes a group through its coordinator, in one form for all group types.
//!
//! The members of a classic group exchange data that is opaque to the coordinator. An assignment
//! that cannot be decoded is therefore shown as unknown, and is not an error.

use anyhow::{Result, bail};
use ottla_client::{Client, ClientError, CommittedOffsets};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::consumer_group_describe::{
    self as consumer, ConsumerGroupDescribeRequest,
};
use ottla_wire::messages::data::consumer_protocol_assignment::ConsumerProtocolAssignment;
use ottla_wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_wire::messages::describe_groups::{self as classic, DescribeGroupsRequest};
use ottla_wire::messages::share_group_describe::{self as shared, ShareGroupDescribeRequest};
use ottla_wire::versioned::decode_known_part;
use serde::Serialize;

use super::share;

/// The protocol type of groups whose members are consumers.
const CONSUMERS: &str = "consumer";

#[derive(Debug, Serialize)]
pub struct Group {
    #[serde(rename = "group")]
    pub name: String,
    /// `consumer` (KIP-848), `classic` or `share`
    #[serde(rename = "type")]
    pub kind: &'static str,
    pub state: String,
    /// Empty for a classic group that never had members.
    pub protocol_type: String,
    pub assignor: String,
    #[serde(rename = "group_epoch")]
    pub epoch: Option<i32>,
    pub assignment_epoch: Option<i32>,
    pub members: Vec<Member>,
}

#[derive(Debug, Serialize)]
pub struct Member {
    #[serde(rename = "member_id")]
    pub id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    pub rack: Option<String>,
    pub epoch: Option<i32>,
    pub subscribed_topics: Vec<String>,
    pub subscribed_regex: Option<String>,
    /// Null if it cannot be read.
    pub assignment: Option<Vec<Assigned>>,
    /// The member's upcoming assignment. Null in a classic group and in a share group.
    pub target_assignment: Option<Vec<Assigned>>,
}

/// Partitions of one topic.
#[derive(Debug, PartialEq, Eq, Serialize)]
pub struct Assigned {
    pub topic: String,
    pub partitions: Vec<i32>,
}

impl Assigned {
    pub fn keys(&self) -> impl Iterator<Item = (String, i32)> {
        let topic = |&partition| (self.topic.clone(), partition);
        self.partitions.iter().map(topic)
    }
}

/// Describes a group, or returns `None` if it does not exist. Errors do not include the group's
/// name.
pub async fn inspect(client: &mut Client, group: &str) -> Result<Option<Group>> {
    if let Some(found) = consumer_group(client, group).await? {
        return Ok(Some(found));
    }
    if let Some(found) = classic_group(client, group).await? {
        return Ok(Some(found));
    }
    share_group(client, group).await
}

/// The start offsets of a share group, or the committed offsets of any other.
pub async fn offsets(client: &mut Client, group: &str, is_share: bool) -> Result<CommittedOffsets> {
    if is_share {
        Ok(share::start_offsets(
            &share::partitions(client, group).await?,
        ))
    } else {
        Ok(client.committed(group).await?)
    }
}

pub async fn share_group(client: &mut Client, group: &str) -> Result<Option<Group>> {
    let request = ShareGroupDescribeRequest {
        group_ids: vec![group.into()],
        ..ShareGroupDescribeRequest::default()
    };
    let answer = match client.call_coordinator(group, &request).await {
        Err(ClientError::NoCommonVersion { .. }) => return Ok(None),
        answer => answer?,
    };
    let Some(found) = answer.decode()?.groups.pop() else {
        bail!("the group is missing from the coordinator's response");
    };
    match found.error_code {
        ErrorCode::None => Ok(Some(Group::of_share(found))),
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => Ok(None),
        code => Err(refused(code, found.error_message.as_deref())),
    }
}

async fn consumer_group(client: &mut Client, group: &str) -> Result<Option<Group>> {
    let request = ConsumerGroupDescribeRequest {
        group_ids: vec![group.into()],
        ..ConsumerGroupDescribeRequest::default()
    };
    let answer = match client.call_coordinator(group, &request).await {
        // The broker does not support the consumer protocol.
        Err(ClientError::NoCommonVersion { .. }) => return Ok(None),
        answer => answer?,
    };
    let response = answer.decode()?;
    let Some(found) = response.groups.into_iter().next() else {
        bail!("the group is missing from the coordinator's response");
    };
    match found.error_code {
        ErrorCode::None => Ok(Some(Group::of_consumers(found))),
        ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion => Ok(None),
        code => Err(refused(code, found.error_message.as_deref())),
    }
}

async fn classic_group(client: &mut Client, group: &str) -> Result<Option<Group>> {
    let request = DescribeGroupsRequest {
        groups: vec![group.into()],
        ..DescribeGroupsRequest::default()
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    let Some(found) = response.groups.into_iter().next() else {
        bail!("the group is missing from the coordinator's response");
    };
    match found.error_code {
        // Before version 6, this is how brokers report a group that does not exist.
        ErrorCode::None if found.group_state == "Dead" => Ok(None),
        ErrorCode::None => Ok(Some(Group::of_classic(found))),
        ErrorCode::GroupIdNotFound => Ok(None),
        code => Err(refused(code, found.error_message.as_deref())),
    }
}

fn refused(code: ErrorCode, message: Option<&str>) -> anyhow::Error {
    let message = message.filter(|text| !text.is_empty());
    let message = message.unwrap_or_else(|| code.message());
    anyhow::anyhow!("{message} ({})", code.name())
}

/// The error for a group that does not exist.
pub fn no_such_group(group: &str) -> anyhow::Error {
    anyhow::anyhow!("there is no group {group}; `ottla group list` shows the groups")
}

impl Group {
    fn of_consumers(found: consumer::DescribedGroup<'_>) -> Self {
        Self {
            name: found.group_id.into_owned(),
            kind: "consumer",
            state: found.group_state.into_owned(),
            protocol_type: CONSUMERS.to_owned(),
            assignor: found.assignor_name.into_owned(),
            epoch: Some(found.group_epoch),
            assignment_epoch: Some(found.assignment_epoch),
            members: found
                .members
                .into_iter()
                .map(Member::of_consumers)
                .collect(),
        }
    }

    fn of_classic(found: classic::DescribedGroup<'_>) -> Self {
        let are_consumers = found.protocol_type == CONSUMERS;
        let members = found.members.into_iter();
        Self {
            name: found.group_id.into_owned(),
            kind: "classic",
            state: found.group_state.into_owned(),
            assignor: found.protocol_data.into_owned(),
            epoch: None,
            assignment_epoch: None,
            members: members
                .map(|member| Member::of_classic(member, are_consumers))
                .collect(),
            protocol_type: found.protocol_type.into_owned(),
        }
    }

    fn of_share(found: shared::DescribedGroup<'_>) -> Self {
        Self {
            name: found.group_id.into_owned(),
            kind: share::TYPE,
            state: found.group_state.into_owned(),
            protocol_type: share::TYPE.to_owned(),
            assignor: found.assignor_name.into_owned(),
            epoch: Some(found.group_epoch),
            assignment_epoch: Some(found.assignment_epoch),
            members: found.members.into_iter().map(Member::of_share).collect(),
        }
    }

    pub fn is_share(&self) -> bool {
        self.kind == share::TYPE
    }

    /// Whether the group has no members.
    pub fn is_idle(&self) -> bool {
        self.members.is_empty() && matches!(self.state.as_str(), "Empty" | "Dead")
    }

    /// The member that reads a partition. During a rebalance there may briefly be two, and this
    /// returns the first.
    pub fn reader(&self, topic: &str, partition: i32) -> Option<&Member> {
        self.members
            .iter()
            .find(|member| member.reads(topic, partition))
    }
}

impl Member {
    pub fn reads(&self, topic: &str, partition: i32) -> bool {
        let mut assigned = self.assignment.iter().flatten();
        assigned.any(|one| one.topic == topic && one.partitions.contains(&partition))
    }

    fn of_share(member: shared::Member<'_>) -> Self {
        let topics = member.assignment.topic_partitions.into_iter();
        let assignment = topics.map(|topic| Assigned {
            topic: topic.topic_name.into_owned(),
            partitions: topic.partitions,
        });
        let names = member.subscribed_topic_names.into_iter();
        Self {
            id: member.member_id.into_owned(),
            instance_id: None,
            client_id: member.client_id.into_owned(),
            host: member.client_host.into_owned(),
            rack: member.rack_id.map(String::from),
            epoch: Some(member.member_epoch),
            subscribed_topics: names.map(String::from).collect(),
            subscribed_regex: None,
            assignment: Some(assignment.collect()),
            target_assignment: None,
        }
    }

    fn of_consumers(member: consumer::Member<'_>) -> Self {
        let names = member.subscribed_topic_names.into_iter();
        let regex = member
            .subscribed_topic_regex
            .map(std::borrow::Cow::into_owned);
        Self {
            id: member.member_id.into_owned(),
            instance_id: member.instance_id.map(std::borrow::Cow::into_owned),
            client_id: member.client_id.into_owned(),
            host: member.client_host.into_owned(),
            rack: member.rack_id.map(std::borrow::Cow::into_owned),
            epoch: Some(member.member_epoch),
            subscribed_topics: names.map(std::borrow::Cow::into_owned).collect(),
            subscribed_regex: regex.filter(|regex| !regex.is_empty()),
            assignment: Some(assigned(member.assignment)),
            target_assignment: Some(assigned(member.target_assignment)),
        }
    }

    fn of_classic(member: classic::DescribedGroupMember<'_>, is_consumer: bool) -> Self {
        let subscription = read_subscription(&member.member_metadata).filter(|_| is_consumer);
        Self {
            id: member.member_id.into_owned(),
            instance_id: member.group_instance_id.map(std::borrow::Cow::into_owned),
            client_id: member.client_id.into_owned(),
            host: member.client_host.into_owned(),
            rack: None,
            epoch: None,
            subscribed_topics: subscription.unwrap_or_default(),
            subscribed_regex: None,
            assignment: read_assignment(&member.member_assignment).filter(|_| is_consumer),
            target_assignment: None,
        }
    }
}

fn assigned(assignment: consumer::Assignment<'_>) -> Vec<Assigned> {
    let topics = assignment
        .topic_partitions
        .into_iter()
        .map(|topic| Assigned {
            topic: topic.topic_name.into_owned(),
            partitions: topic.partitions,
        });
    topics.collect()
}

fn read_subscription(bytes: &[u8]) -> Option<Vec<String>> {
    let read: ConsumerProtocolSubscription<'_> = decode_known_part(bytes).ok()?;
    Some(
        read.topics
            .into_iter()
            .map(std::borrow::Cow::into_owned)
            .collect(),
    )
}

/// Empty bytes mean no partitions, because members get no assignment until the group is stable.
fn read_assignment(bytes: &[u8]) -> Option<Vec<Assigned>> {
    if bytes.is_empty() {
        return Some(Vec::new());
    }
    let read: ConsumerProtocolAssignment<'_> = decode_known_part(bytes).ok()?;
    let topics = read.assigned_partitions.into_iter().map(|topic| Assigned {
        topic: topic.topic.into_owned(),
        partitions: topic.partitions,
    });
    Some(topics.collect())
}

#[cfg(test)]
mod tests {
    use ottla_wire::messages::data::consumer_protocol_assignment::TopicPartition;
    use ottla_wire::versioned::encode;

    use super::*;

    fn member(assignment: &[u8]) -> classic::DescribedGroupMember<'_> {
        classic::DescribedGroupMember {
            member_id: "m".into(),
            member_assignment: assignment.into(),
            ..classic::DescribedGroupMember::default()
        }
    }

    fn group(protocol_type: &'static str, assignment: &[u8]) -> Group {
        Group::of_classic(classic::DescribedGroup {
            protocol_type: protocol_type.into(),
            members: vec![member(assignment)],
            ..classic::DescribedGroup::default()
        })
    }

    #[test]
    fn the_reader_of_a_partition_is_found_in_the_members_own_bytes() {
        let assignment = ConsumerProtocolAssignment {
            assigned_partitions: vec![TopicPartition {
                topic: "t".into(),
                partitions: vec![1, 2],
            }],
            ..ConsumerProtocolAssignment::default()
        };
        let bytes = encode(&assignment, 3).unwrap();
        let group = group("consumer", &bytes);
        assert_eq!(group.reader("t", 2).unwrap().id, "m");
        assert!(group.reader("t", 0).is_none());
        assert!(group.reader("u", 1).is_none());
    }

    #[test]
    fn bytes_that_are_no_assignment_are_unknown_and_none_are_no_partitions() {
        assert_eq!(group("consumer", &[0, 0, 0, 9]).members[0].assignment, None);
        assert_eq!(group("connect", &[0, 1]).members[0].assignment, None);
        let waiting = group("consumer", &[]);
        assert_eq!(waiting.members[0].assignment, Some(Vec::new()));
    }
}
