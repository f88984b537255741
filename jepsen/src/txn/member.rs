//! A member of a group that shares some keys, using either the classic protocol or that of KIP-848.
//!
//! It contacts its coordinator only between transactions. It therefore gives up a partition only
//! when it has finished with it. It loses its membership when a transaction outlasts its session,
//! like a member whose process is paused.

use std::rc::Rc;
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::consumer_protocol_assignment::TopicPartition;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerProtocolAssignment, ConsumerProtocolSubscription,
    HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest, OffsetFetchRequest, SyncGroupRequest,
};
use kafka_protocol::protocol::{Decodable as _, Encodable};
use tokio::time::Instant;

use super::Run;
use super::client::{Call, Client, RequestError, Target, first_error, key_of, millis, partition};
use super::process::Positions;
use crate::frames::text;
use crate::history::Key;

/// The session timeout, which is the same for both protocols. See [`CONFIG`](super::CONFIG).
pub(super) const SESSION: Duration = Duration::from_millis(1500);
const HEARTBEAT_EVERY: Duration = Duration::from_millis(100);
/// The member epochs of KIP-848 that join and that leave.
const JOINING: i32 = 0;
const LEAVING: i32 = -1;

/// Who assigns partitions, and how.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Assignor {
    /// The leader of a classic group assigns ranges of neighbouring partitions.
    Range,
    /// The leader of a classic group assigns round robin, starting with another member in each
    /// generation.
    RoundRobin,
    /// The broker assigns the whole topic (KIP-848). Members ignore the partitions that are not
    /// among their keys.
    Uniform,
}

/// The state of one group member.
#[derive(Debug)]
pub(super) struct Member {
    pub(super) client: Client,
    pub(super) group: String,
    /// Empty until it has one.
    pub(super) id: String,
    /// Its generation or member epoch; [`JOINING`] while it has none.
    pub(super) generation: i32,
    assignor: Assignor,
    keys: Vec<Key>,
    assigned: Vec<i32>,
    heartbeat_due: Instant,
}

impl Member {
    pub(super) fn new(
        run: &Rc<dyn Run>,
        group: String,
        assignor: Assignor,
        keys: Vec<Key>,
    ) -> Self {
        Self {
            client: Client::new(run),
            group,
            id: String::new(),
            generation: JOINING,
            assignor,
            keys,
            assigned: Vec::new(),
            heartbeat_due: Instant::now(),
        }
    }

    /// Joins, or sends a heartbeat if one is due. Returns whether the member may have lost or
    /// gained keys.
    pub(super) async fn keep_up(&mut self) -> Result<bool, RequestError> {
        if self.generation != JOINING && Instant::now() < self.heartbeat_due {
            return Ok(false);
        }
        let has_changed = match self.assignor {
            Assignor::Uniform => self.reconcile().await,
            _ if self.generation == JOINING => self.join().await.map(|()| true),
            _ => self.heartbeat().await.map(|()| false),
        };
        match &has_changed {
            Ok(_) => self.heartbeat_due = Instant::now() + HEARTBEAT_EVERY,
            Err(RequestError::Refused(
                ResponseError::RebalanceInProgress | ResponseError::IllegalGeneration,
            )) => self.generation = JOINING,
            Err(error) if error.is_stale_member() => self.vanish(),
            Err(_) => {}
        }
        has_changed
    }

    /// Forgets the membership without notifying the coordinator. The next join is that of a new
    /// member.
    pub(super) fn vanish(&mut self) {
        self.id.clear();
        self.generation = JOINING;
        self.assigned.clear();
    }

    /// Leaves the group. If the request does not reach the coordinator, the session expires
    /// instead.
    pub(super) async fn leave(&mut self) {
        if self.assignor == Assignor::Uniform {
            self.generation = LEAVING;
            let _ = self.reconcile().await;
        } else {
            let request = LeaveGroupRequest::default()
                .with_group_id(text(&self.group).into())
                .with_member_id(text(&self.id));
            let call = Call::new(Target::GroupCoordinator(&self.group), 2, request, |told| {
                Some(told.error_code)
            });
            let _ = self.client.ask(&call).await;
        }
        self.vanish();
    }

    /// Its keys.
    pub(super) fn owned(&self) -> Vec<Key> {
        let assigned = self.assigned.iter().copied().map(key_of);
        assigned.filter(|key| self.keys.contains(key)).collect()
    }

    /// Fetches the group's committed offsets for these keys. The request is refused while an open
    /// transaction may still change them (KIP-447).
    pub(super) async fn committed(&mut self, keys: &[Key]) -> Result<Positions, RequestError> {
        let topic = OffsetFetchRequestTopic::default()
            .with_name(self.client.topic())
            .with_partition_indexes(keys.iter().copied().map(partition).collect());
        let request = OffsetFetchRequest::default()
            .with_group_id(text(&self.group).into())
            .with_topics(Some(vec![topic]))
            .with_require_stable(true);
        let call = Call::new(
            Target::GroupCoordinator(&self.group),
            7,
            request,
            |told| match told.error_code {
                0 => first_error(
                    told.topics
                        .first()?
                        .partitions
                        .iter()
                        .map(|one| one.error_code),
                ),
                code => Some(code),
            },
        );
        let told = self.client.ask(&call).await?;
        let told = told.topics.iter().flat_map(|topic| &topic.partitions);
        // A key without a committed offset is read from the beginning.
        let positions = told.map(|one| {
            (
                key_of(one.partition_index),
                u64::try_from(one.committed_offset).unwrap_or(0),
            )
        });
        Ok(positions.collect())
    }

    async fn reconcile(&mut self) -> Result<bool, RequestError> {
        if self.id.is_empty() {
            self.id = format!("member-{}", self.client.run.next_value().0);
        }
        let owned = TopicPartitions::default()
            .with_topic_id(self.client.run.topic().1)
            .with_partitions(self.assigned.clone());
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text(&self.id))
            .with_member_epoch(self.generation)
            .with_rebalance_timeout_ms(millis(SESSION))
            .with_subscribed_topic_names(Some(vec![self.client.topic()]))
            .with_server_assignor(Some(text("uniform")))
            .with_topic_partitions(Some(Vec::from_iter(
                (!self.assigned.is_empty()).then_some(owned),
            )));
        let call = Call::new(Target::GroupCoordinator(&self.group), 1, request, |told| {
            Some(told.error_code)
        });
        let told = self.client.ask(&call).await?;
        let before = (self.generation, self.assigned.clone());
        self.generation = told.member_epoch;
        if let Some(assignment) = told.assignment {
            let topics = assignment.topic_partitions.into_iter();
            self.assigned = topics.flat_map(|topic| topic.partitions).collect();
            self.assigned.sort_unstable();
        }
        Ok(before.0 != self.generation || before.1 != self.assigned)
    }

    async fn heartbeat(&mut self) -> Result<(), RequestError> {
        let request = HeartbeatRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text(&self.id))
            .with_generation_id(self.generation);
        let call = Call::new(Target::GroupCoordinator(&self.group), 4, request, |told| {
            Some(told.error_code)
        });
        self.client.ask(&call).await.map(drop)
    }

    async fn join(&mut self) -> Result<(), RequestError> {
        let name = if self.assignor == Assignor::Range {
            "range"
        } else {
            "roundrobin"
        };
        let subscription =
            ConsumerProtocolSubscription::default().with_topics(vec![self.client.topic().0]);
        let protocol = JoinGroupRequestProtocol::default()
            .with_name(text(name))
            .with_metadata(embed(&subscription)?);
        let request = JoinGroupRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text(&self.id))
            .with_session_timeout_ms(millis(SESSION))
            .with_rebalance_timeout_ms(millis(SESSION))
            .with_protocol_type(text("consumer"))
            .with_protocols(vec![protocol]);
        // This version gives a new member its id without a second request.
        let call = Call::new(Target::GroupCoordinator(&self.group), 3, request, |told| {
            Some(told.error_code)
        });
        let joined = self.client.ask(&call.held(SESSION)).await?;
        self.id = joined.member_id.to_string();
        // Only the leader receives the list of members.
        let mut assignments = Vec::new();
        for (place, member) in joined.members.iter().enumerate() {
            let topic = TopicPartition::default()
                .with_topic(self.client.topic())
                .with_partitions(self.share(place, joined.members.len(), joined.generation_id));
            let assignment =
                ConsumerProtocolAssignment::default().with_assigned_partitions(vec![topic]);
            let assignment = SyncGroupRequestAssignment::default()
                .with_member_id(member.member_id.clone())
                .with_assignment(embed(&assignment)?);
            assignments.push(assignment);
        }
        let request = SyncGroupRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text(&self.id))
            .with_generation_id(joined.generation_id)
            .with_assignments(assignments);
        let call = Call::new(Target::GroupCoordinator(&self.group), 3, request, |told| {
            Some(told.error_code)
        });
        let mut told = self.client.ask(&call.held(SESSION)).await?.assignment;
        let version = told.try_get_i16().map_err(anyhow::Error::from);
        let assignment =
            version.and_then(|version| ConsumerProtocolAssignment::decode(&mut told, version));
        let assignment = assignment.map_err(|error| RequestError::Unanswered(error.to_string()))?;
        let topics = assignment.assigned_partitions.into_iter();
        self.assigned = topics.flat_map(|topic| topic.partitions).collect();
        self.generation = joined.generation_id;
        Ok(())
    }

    /// The partitions of the member at `place` of `count`.
    fn share(&self, place: usize, count: usize, generation: i32) -> Vec<i32> {
        let owner = |number: usize| match self.assignor {
            Assignor::Range => number * count / self.keys.len(),
            _ => (number + usize::try_from(generation).unwrap_or(0)) % count,
        };
        let keys = self.keys.iter().enumerate();
        keys.filter(|(number, _)| owner(*number) == place)
            .map(|(_, key)| partition(*key))
            .collect()
    }
}

/// Encodes a subscription or an assignment in version 0, prefixed with that version number.
fn embed(message: &impl Encodable) -> Result<Bytes, RequestError> {
    let mut bytes = Vec::new();
    bytes.put_i16(0);
    let encoded = message.encode(&mut bytes, 0);
    encoded.map_err(|error| RequestError::Unsent(error.to_string()))?;
    Ok(bytes.into())
}
