//! Upgrades a classic group to a consumer group, and downgrades it again, while its members keep
//! consuming.
//!
//! - Invariant C1: members keep their partitions, including those that a cooperative member has not
//!   revoked yet. A partition that two members claim goes to only one of them.
//! - The old group's tombstones and the new group's records are written in the same batch.
//! - A downgrade uses the group epoch as the generation, so neither epochs nor generations
//!   decrease.

use std::collections::BTreeSet;

use bytes::Bytes;
use ottla_config::group::{GroupConfig, MigrationPolicy};
use ottla_config::pattern::Pattern;
use ottla_metadata::MetadataImage;

use super::ConsumerGroup;
use super::embedded;
use super::reconcile::STATE_STABLE;
use crate::group::classic::{CONSUMER, ClassicGroup, ClassicMember};
use crate::group::effects::{Cx, Effects};
use crate::group::error::GroupError;
use crate::group::names::{GroupId, MemberId};
use crate::group::record::{
    ClassicMemberValue, ClassicValue, ConsumerClassicValue, ConsumerCurrentValue,
    ConsumerEpochValue, ConsumerMemberValue, ConsumerTargetEpochValue, Fact, Record,
};
use crate::group::request::{ConsumerHeartbeat, Partitions};

/// Checks that a classic group can be upgraded, and that the sender of `heartbeat` can then join
/// it. Both are checked in advance, so that a refused heartbeat changes nothing. For a group
/// without members, only the heartbeat is checked.
///
/// # Errors
/// - [`GroupError::NotUpgradable`] if the settings or the members prevent an upgrade.
/// - [`GroupError::NotAvailable`] if the group has not chosen a protocol yet, so that its
///   subscriptions are unknown.
/// - [`GroupError::GroupMaxSizeReached`] or [`GroupError::InvalidRegularExpression`] if the
///   consumer group would refuse the member.
pub(crate) fn check_upgrade(
    classic: &ClassicValue,
    heartbeat: &ConsumerHeartbeat,
    cx: &Cx<'_>,
) -> Result<(), GroupError> {
    if !classic.members.is_empty() {
        check_members_upgradable(classic, cx)?;
    }
    let is_itself = |member: &ClassicMemberValue| {
        member.member == heartbeat.member
            || (member.instance.is_some() && member.instance == heartbeat.instance)
    };
    let is_full = classic.members.len() >= cx.settings.consumer.size_max;
    if is_full && !classic.members.iter().any(is_itself) {
        return Err(GroupError::GroupMaxSizeReached);
    }
    let pattern = heartbeat.topics_regex.as_deref();
    let pattern = pattern.filter(|text| !text.is_empty());
    pattern.map(Pattern::new).transpose()?;
    Ok(())
}

/// Checks that the classic members can continue in a consumer group.
fn check_members_upgradable(classic: &ClassicValue, cx: &Cx<'_>) -> Result<(), GroupError> {
    let is_allowed = matches!(
        cx.settings.consumer.migration,
        MigrationPolicy::Bidirectional | MigrationPolicy::Upgrade
    );
    let refused = |reason| Err(GroupError::NotUpgradable(reason));
    if !is_allowed {
        return refused("online upgrade is disabled by group.consumer.migration.policy");
    }
    if &*classic.protocol_type != CONSUMER {
        return refused("its members are not consumers");
    }
    if classic.members.len() > cx.settings.consumer.size_max {
        return refused("it has more members than group.consumer.max.size allows");
    }
    if classic.protocol.is_none() {
        return Err(GroupError::NotAvailable);
    }
    for member in &classic.members {
        let subscription = embedded::decode_subscription(&member.subscription, cx.image);
        let assigned = embedded::decode_assignment(&member.assignment, cx.image);
        let (Ok(_), Ok(assigned)) = (subscription, assigned) else {
            return refused("the subscription or assignment of a member is malformed");
        };
        // Refuse an assignment with user data from a custom assignor, because the upgrade would
        // lose that data.
        if assigned.has_user_data {
            return refused(
                "an unsupported custom assignor is in use; switch to a default assignor, or stop all members first",
            );
        }
    }
    Ok(())
}

impl ConsumerGroup {
    /// Upgrades a classic group that has passed [`check_upgrade`]. The members keep their
    /// partitions. The heartbeat that caused the upgrade then starts a new epoch, so the classic
    /// members are asked to rejoin.
    pub(crate) fn of_classic(
        cx: &Cx<'_>,
        id: GroupId,
        classic: ClassicGroup,
        fx: &mut Effects,
    ) -> Self {
        let mut group = Self::new(id);
        let epoch = classic.generation().max(1);
        let protocol = classic.protocol().cloned().unwrap_or_default();
        group.write_fact(Fact::Classic(None), fx);
        let members = classic.into_members(fx);
        let said = members.iter().map(|member| {
            let said = embedded::decode_subscription(&member.metadata(&protocol), cx.image);
            said.unwrap_or_default()
        });
        let said: Vec<embedded::DecodedSubscription> = said.collect();
        let shares = owned_partitions_by_member(&members, &said, cx.image);
        for (member, said) in members.iter().zip(said) {
            let wanted = Some(to_consumer_member(member, said));
            group.write_fact(Fact::ConsumerMember(member.member.clone(), wanted), fx);
        }
        // The classic leader's assignment may be based on outdated topic metadata. Store 0 instead
        // of the real metadata hash, so that the group sees a metadata change and computes a new
        // assignment even if no subscription changes.
        let value = ConsumerEpochValue {
            epoch,
            metadata_hash: 0,
        };
        group.write_fact(Fact::ConsumerEpoch(Some(value)), fx);
        for (member, share) in members.iter().zip(shares) {
            group.write_initial_assignment(&member.member, epoch, share, fx);
            group.restart_session_timer(cx, &member.member);
        }
        // The target assignment was copied from the classic group, so it has no computation time
        // (`at`). The next target assignment can therefore be computed at once, without waiting for
        // the assignment interval.
        let value = ConsumerTargetEpochValue { epoch, at: None };
        group.write_fact(Fact::ConsumerTargetEpoch(Some(value)), fx);
        group
    }

    /// Writes the partitions in `share` as both the target assignment and the current assignment of
    /// member `id`.
    fn write_initial_assignment(
        &mut self,
        id: &MemberId,
        epoch: i32,
        share: Partitions,
        fx: &mut Effects,
    ) {
        let since = share.iter().map(|(topic, indexes)| {
            let since = indexes.iter().map(|index| (*index, epoch));
            (*topic, since.collect())
        });
        let current = ConsumerCurrentValue {
            epoch,
            previous_epoch: epoch,
            state: STATE_STABLE,
            assigned_since: since.collect(),
            assigned: share.clone(),
            revoking: Partitions::new(),
        };
        self.write_fact(Fact::ConsumerTarget(id.clone(), Some(share)), fx);
        self.write_fact(Fact::ConsumerCurrent(id.clone(), Some(current)), fx);
    }

    /// Whether the group should be downgraded to a classic group: it has members, all of them use
    /// the classic protocol, and the migration policy and the size limits allow the downgrade.
    pub(crate) fn is_to_be_classic(&self, settings: &GroupConfig) -> bool {
        let is_allowed = matches!(
            settings.consumer.migration,
            MigrationPolicy::Bidirectional | MigrationPolicy::Downgrade
        );
        let members = self.durable_state.members();
        is_allowed
            && !members.is_empty()
            && members.len() <= settings.size_max
            && self.durable_state.indexed_members().are_all_classic()
            && self
                .durable_state
                .indexed_members()
                .classic_metadata_bytes()
                <= settings.event_bytes_max
    }

    /// Downgrades the group to a classic group, and starts a rebalance.
    pub(crate) fn into_classic(self, cx: &Cx<'_>, fx: &mut Effects) -> ClassicGroup {
        let members = self.durable_state.members().iter();
        let members = members.filter_map(|(id, member)| {
            let classic = member.classic.as_ref()?;
            Some(ClassicMember {
                member: id.clone(),
                instance: member.instance.clone(),
                client: member.client.clone(),
                session_timeout: classic.session_timeout,
                rebalance_timeout: member.rebalance_timeout,
                protocols: classic.protocols.clone(),
                // `ClassicGroup::of_members` fills in the assignment after choosing the group's
                // protocol.
                assignment: Bytes::new(),
            })
        });
        let members: Vec<ClassicMember> = members.collect();
        for fact in self.durable_state.tombstones() {
            let group = self.id.clone();
            fx.write(Record { group, fact });
        }
        let epoch = self.durable_state.epoch();
        let has = |id: &_, subscription: &Bytes| {
            embedded::encode_assignment(
                &self.durable_state.current_assignment(id).assigned,
                subscription,
                cx.image,
            )
        };
        let mut classic = ClassicGroup::of_members(cx, self.id.clone(), epoch, members, has, fx);
        classic.start(cx, fx);
        let why = "its last member of the new protocol is gone";
        classic.rebalance(cx, format_args!("{why}"), fx);
        classic
    }
}

/// Returns the partitions that each member owns, in the order of `members`. A member owns the
/// partitions of its last assignment, and the partitions that its subscription (in `said`) reports
/// as owned. The subscription matters because cooperative members keep consuming during a
/// rebalance, when no assignment is stored for them.
fn owned_partitions_by_member(
    members: &[ClassicMember],
    said: &[embedded::DecodedSubscription],
    image: &MetadataImage,
) -> Vec<Partitions> {
    let assigned = members.iter().map(|member| {
        let assigned = embedded::decode_assignment(&member.assignment, image);
        assigned.unwrap_or_default().partitions
    });
    let assigned: Vec<Partitions> = assigned.collect();
    let claimed: Vec<&Partitions> = said.iter().map(|said| &said.owned).collect();
    let mut taken = BTreeSet::new();
    let mut shares = vec![Partitions::new(); members.len()];
    // If a partition is assigned to one member and reported as owned by another, the assignment
    // wins.
    for all in [assigned.iter().collect(), claimed] {
        for (share, partitions) in shares.iter_mut().zip(all) {
            for (topic, indexes) in partitions {
                let own = indexes.iter().copied();
                let own = own.filter(|index| taken.insert((*topic, *index)));
                let own: BTreeSet<_> = own.collect();
                if !own.is_empty() {
                    share.entry(*topic).or_default().extend(own);
                }
            }
        }
    }
    shares
}

fn to_consumer_member(
    member: &ClassicMember,
    said: embedded::DecodedSubscription,
) -> ConsumerMemberValue {
    ConsumerMemberValue {
        instance: member.instance.clone(),
        rack: said.rack,
        client: member.client.clone(),
        topics: said.topics,
        topics_regex: None,
        rebalance_timeout: member.rebalance_timeout,
        assignor: None,
        classic: Some(ConsumerClassicValue {
            session_timeout: member.session_timeout,
            protocols: member.protocols.clone(),
        }),
    }
}
