//! One member of a classic group.

use std::time::Duration;

use bytes::Bytes;

use crate::group::names::{InstanceId, MemberId};
use crate::group::record::ClassicMemberValue;
use crate::group::request::{AskId, Client, Join, Protocol};

/// A classic member's identity, settings and assignment. A conversion to or from a consumer group
/// passes the members in this form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClassicMember {
    /// The member id.
    pub member: MemberId,
    /// `group.instance.id`, if the member is static.
    pub instance: Option<InstanceId>,
    /// The client's id and address.
    pub client: Client,
    /// How long the member may go without a heartbeat.
    pub session_timeout: Duration,
    /// How long the member may take to rejoin in a rebalance.
    pub rebalance_timeout: Duration,
    /// The protocols that the member supports, in order of preference.
    pub protocols: Vec<Protocol>,
    /// The member's encoded assignment. Empty if the member has none.
    pub assignment: Bytes,
}

impl ClassicMember {
    /// Creates a member with this id from its `JoinGroup` request.
    pub(super) fn from_join(member: MemberId, join: &Join) -> Self {
        Self {
            member,
            instance: join.instance.clone(),
            client: join.client.clone(),
            session_timeout: join.session_timeout,
            rebalance_timeout: join.rebalance_timeout,
            protocols: join.protocols.clone(),
            assignment: Bytes::new(),
        }
    }

    /// Rebuilds a member from the log. The member supports only `protocol`, because the log does
    /// not store the member's other protocols.
    pub(super) fn from_record(value: ClassicMemberValue, protocol: std::sync::Arc<str>) -> Self {
        Self {
            member: value.member,
            instance: value.instance,
            client: value.client,
            session_timeout: value.session_timeout,
            rebalance_timeout: value.rebalance_timeout,
            protocols: vec![Protocol {
                name: protocol,
                metadata: value.subscription,
            }],
            assignment: value.assignment,
        }
    }

    /// The member's approximate size in memory.
    pub(super) fn memory_bytes(&self) -> usize {
        let protocols = self.protocols.iter().map(Protocol::bytes).sum::<usize>();
        self.identity_bytes() + protocols + self.assignment.len()
    }

    /// Estimates the member's size in the group's record, without its assignment. Assumes that the
    /// member's largest protocol is chosen.
    pub(super) fn record_bytes_without_assignment(&self) -> usize {
        self.identity_bytes() + Protocol::size_of_largest(&self.protocols)
    }

    /// The size of the member's ids and of the information about its client.
    fn identity_bytes(&self) -> usize {
        let instance = self.instance.as_ref().map_or(0, |it| it.as_str().len());
        self.member.as_str().len() + instance + self.client.bytes()
    }

    /// The member's metadata for a protocol. Empty if the member does not support that protocol.
    pub(crate) fn metadata(&self, protocol: &str) -> Bytes {
        let protocol = self.protocols.iter().find(|own| &*own.name == protocol);
        protocol.map_or_else(Bytes::new, |own| own.metadata.clone())
    }

    /// The member's entry in the group's record.
    pub(super) fn to_record_entry(&self, protocol: &str) -> ClassicMemberValue {
        ClassicMemberValue {
            member: self.member.clone(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            rebalance_timeout: self.rebalance_timeout,
            session_timeout: self.session_timeout,
            subscription: self.metadata(protocol),
            assignment: self.assignment.clone(),
        }
    }
}

/// A member together with its waiting requests.
#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) details: ClassicMember,
    /// Whether the member has not yet been part of a generation. Unlike other members, it can time
    /// out while it waits for its `JoinGroup` response, because its client may have reconnected and
    /// joined under another member id.
    pub(super) is_new: bool,
    /// The `JoinGroup` request that waits for the next generation.
    pub(super) joining: Option<AskId>,
    /// The `SyncGroup` request that waits for the leader's assignment.
    pub(super) syncing: Option<AskId>,
}

impl Member {
    pub(super) fn new(known: ClassicMember, is_new: bool) -> Self {
        Self {
            details: known,
            is_new,
            joining: None,
            syncing: None,
        }
    }

    /// Whether the member is removed when its session times out. An established member is exempt
    /// while it waits for a `JoinGroup` or `SyncGroup` response, because it cannot send heartbeats
    /// then. A new member is never exempt.
    pub(super) fn can_expire(&self) -> bool {
        self.is_new || (self.joining.is_none() && self.syncing.is_none())
    }
}
