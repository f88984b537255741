//! The classic group protocol, in which the group's leader assigns the partitions round robin.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::data::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use ottla::wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla::wire::messages::heartbeat::HeartbeatRequest;
use ottla::wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla::wire::messages::sync_group::{SyncGroupRequest, SyncGroupRequestAssignment};
use ottla::wire::versioned;

use super::member::{Member, MemberError, WITHIN, accepted};

/// The defaults of Kafka's consumer.
const SESSION_MS: i32 = 45_000;
const REBALANCE_MS: i32 = 300_000;
/// How long a join or a sync may be parked.
const PARKED: Duration = Duration::from_mins(2);
const PROTOCOL_TYPE: &str = "consumer";
const PROTOCOL: &str = "roundrobin";
/// The version of the subscriptions and assignments that members exchange.
const VERSION: i16 = 0;

/// The result of a successful `JoinGroup`.
struct Joined {
    generation: i32,
    /// The ids of all members if this member is the leader, and otherwise empty.
    members: Vec<String>,
}

fn garbled(error: impl std::fmt::Display) -> MemberError {
    MemberError::Wrong(error.to_string())
}

impl Member {
    /// Joins the group and receives an assignment.
    pub(super) async fn join_classic(&mut self) -> Result<(), MemberError> {
        let joined = match self.ask_to_join().await? {
            Some(joined) => joined,
            // The coordinator requires a second request with the member id that it has just
            // assigned.
            None => self.ask_to_join().await?.ok_or(MemberError::Unknown)?,
        };
        let assignments = self.assign(&joined.members)?;
        let request = SyncGroupRequest {
            group_id: Cow::Owned(self.group.clone()),
            generation_id: joined.generation,
            member_id: Cow::Owned(self.id.clone()),
            protocol_type: Some(Cow::Borrowed(PROTOCOL_TYPE)),
            protocol_name: Some(Cow::Borrowed(PROTOCOL)),
            assignments,
            ..SyncGroupRequest::default()
        };
        let answer = self.link()?.call(&request, PARKED).await?;
        let response = answer.decode()?;
        accepted("sync", response.error_code)?;
        let assignment: ConsumerProtocolAssignment<'_> =
            versioned::decode(&response.assignment).map_err(garbled)?;
        let topics = assignment.assigned_partitions.iter();
        let owned = topics
            .flat_map(|topic| topic.partitions.iter().copied())
            .collect();
        self.has(joined.generation, owned);
        Ok(())
    }

    /// Sends `JoinGroup`. Returns `None` if the member has only received its id, and must ask again
    /// with it.
    async fn ask_to_join(&mut self) -> Result<Option<Joined>, MemberError> {
        let subscription = ConsumerProtocolSubscription {
            topics: vec![Cow::Borrowed(&self.shared.options.topic)],
            ..ConsumerProtocolSubscription::default()
        };
        let metadata = versioned::encode(&subscription, VERSION).map_err(garbled)?;
        let request = JoinGroupRequest {
            group_id: Cow::Owned(self.group.clone()),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            member_id: Cow::Owned(self.id.clone()),
            protocol_type: Cow::Borrowed(PROTOCOL_TYPE),
            protocols: vec![JoinGroupRequestProtocol {
                name: Cow::Borrowed(PROTOCOL),
                metadata: Cow::Borrowed(&metadata),
            }],
            ..JoinGroupRequest::default()
        };
        let answer = self.link()?.call(&request, PARKED).await?;
        let response = answer.decode()?;
        if response.error_code == ErrorCode::MemberIdRequired {
            self.id = response.member_id.into_owned();
            return Ok(None);
        }
        accepted("join", response.error_code)?;
        self.id = response.member_id.into_owned();
        let members = response.members.into_iter();
        Ok(Some(Joined {
            generation: response.generation_id,
            members: members
                .map(|member| member.member_id.into_owned())
                .collect(),
        }))
    }

    /// Computes each member's assignment. The result is empty unless this member is the leader.
    fn assign(
        &self,
        members: &[String],
    ) -> Result<Vec<SyncGroupRequestAssignment<'static>>, MemberError> {
        let members: BTreeSet<_> = members.iter().collect();
        let count = members.len();
        let one = |(place, member): (usize, &String)| {
            let partitions = (0..).take(self.shared.partition_count);
            let message = ConsumerProtocolAssignment {
                assigned_partitions: vec![TopicPartition {
                    topic: Cow::Borrowed(&self.shared.options.topic),
                    partitions: partitions.skip(place).step_by(count).collect(),
                }],
                user_data: None,
            };
            let assignment = versioned::encode(&message, VERSION).map_err(garbled)?;
            Ok(SyncGroupRequestAssignment {
                member_id: Cow::Owned(member.clone()),
                assignment: Cow::Owned(assignment.to_vec()),
            })
        };
        members.into_iter().enumerate().map(one).collect()
    }

    pub(super) async fn heartbeat_classic(&mut self) -> Result<(), MemberError> {
        let request = HeartbeatRequest {
            group_id: Cow::Owned(self.group.clone()),
            generation_id: self.generation.unwrap_or(-1),
            member_id: Cow::Owned(self.id.clone()),
            group_instance_id: None,
        };
        let answer = self.link()?.call(&request, WITHIN).await?;
        accepted("heartbeat", answer.decode()?.error_code)
    }
}
