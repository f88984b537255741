//! Describes a consumer group for admin requests and metrics.

use ottla_config::group::GroupConfig;

use super::ConsumerGroup;
use super::members::Member;
use crate::group::classic::CONSUMER;
use crate::group::names::MemberId;
use crate::group::request::{ConsumerDescribed, ConsumerDescribedMember, Listed};

impl ConsumerGroup {
    /// Describes the group and its members for `ConsumerGroupDescribe`.
    pub(crate) fn describe(&self, settings: &GroupConfig) -> ConsumerDescribed {
        let members = self.durable_state.members().iter();
        ConsumerDescribed {
            state: self.state_name(),
            epoch: self.durable_state.epoch(),
            assignment_epoch: self.durable_state.target_epoch(),
            assignor: self.preferred_assignor(&settings.consumer).name().into(),
            members: members
                .map(|(id, member)| self.describe_member(id, member))
                .collect(),
        }
    }

    /// The group's entry for `ListGroups`.
    pub(crate) fn listed(&self) -> Listed {
        Listed {
            group: self.id.clone(),
            protocol_type: CONSUMER.into(),
            state: self.state_name(),
            kind: "consumer",
        }
    }

    /// The number of members, and the group epoch.
    pub(crate) fn size_and_epoch(&self) -> (usize, i32) {
        (
            self.durable_state.members().len(),
            self.durable_state.epoch(),
        )
    }

    fn state_name(&self) -> &'static str {
        let target_epoch = self.durable_state.target_epoch();
        if self.is_empty() {
            "Empty"
        } else if self.durable_state.epoch() > target_epoch {
            "Assigning"
        } else if self.durable_state.are_all_reconciled() {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    fn describe_member(&self, id: &MemberId, member: &Member) -> ConsumerDescribedMember {
        let current = self.durable_state.current_assignment(id);
        // Report the partitions that are being revoked as assigned, because the member owns them
        // until it confirms the revocation.
        let mut assigned = current.assigned.clone();
        for (topic, indexes) in &current.revoking {
            assigned.entry(*topic).or_default().extend(indexes);
        }
        ConsumerDescribedMember {
            member: id.clone(),
            instance: member.instance.clone(),
            rack: member.rack.clone(),
            epoch: current.epoch,
            client: member.client.clone(),
            topics: (*member.topics).clone(),
            topics_regex: member.topics_regex.clone(),
            assigned,
            target: self
                .durable_state
                .target_assignment(id)
                .cloned()
                .unwrap_or_default(),
            is_classic: member.classic.is_some(),
        }
    }
}
