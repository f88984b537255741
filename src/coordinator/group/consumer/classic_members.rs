//! Serves the members of a consumer group that use the classic protocol, while an application
//! migrates between the protocols.
//!
//! - The coordinator moves a classic member towards its target assignment when the member sends
//!   `JoinGroup`. The subscription in that request lists the partitions that the member still owns.
//!   The member epoch serves as the generation id. The member's requests never wait for other
//!   members.
//! - The member must rejoin when the group epoch has risen, when it has to confirm a revocation, or
//!   when the partitions that it waits for are free. It is fenced if it does not rejoin in time.
//! - The member never computes an assignment, so its `JoinGroup` response names no leader.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_config::group::MigrationPolicy;
use ottla_storage::time::MonoMillis;

use super::embedded::{self, DecodedSubscription};
use super::members::Member;
use super::reconcile::MemberState;
use super::{ConsumerGroup, Timer};
use crate::group::classic::CONSUMER;
use crate::group::effects::{Cx, Effects, Said};
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::record::ConsumerClassicValue;
use crate::group::request::{
    AskId, Heartbeat, Identity, Join, Joined, Leave, Leaving, Protocol, Response, Sync, Synced,
};

impl ConsumerGroup {
    /// Answers a classic member's `JoinGroup` request.
    pub(crate) fn join(&mut self, cx: &Cx<'_>, ask: AskId, join: &Join, fx: &mut Effects) {
        let joined = self
            .handle_classic_join(cx, join, fx)
            .map_err(|error| match error {
                GroupError::MemberIdRequired => error,
                _ => GroupError::NotAdmitted(Box::new(error)),
            });
        fx.answer(ask, Response::Join(joined));
    }

    /// Answers a classic member's `SyncGroup` request.
    pub(crate) fn sync(&mut self, cx: &Cx<'_>, ask: AskId, sync: &Sync, fx: &mut Effects) {
        let synced = self.handle_classic_sync(cx, sync);
        fx.answer(ask, Response::Sync(synced));
    }

    /// Answers a classic member's `Heartbeat` request.
    pub(crate) fn classic_heartbeat(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        heartbeat: &Heartbeat,
        fx: &mut Effects,
    ) {
        let heard = self.handle_classic_heartbeat(cx, &heartbeat.by);
        fx.answer(ask, Response::Heartbeat(heard));
    }

    /// Answers a `LeaveGroup` request, which can remove members of either protocol. Each named
    /// member gets its own result. If a member is named twice, both entries succeed.
    pub(crate) fn classic_leave(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        leave: &Leave,
        fx: &mut Effects,
    ) {
        let mut gone = BTreeSet::new();
        let answers = leave.members.iter().map(|leaving| {
            let id = self.find_leaving_member(leaving)?;
            let said = Said(leaving.reason.as_deref());
            fx.note(format_args!("member {id} has left{said}"));
            gone.insert(id);
            Ok(())
        });
        let answers = answers.collect();
        let gone: Vec<MemberId> = gone.into_iter().collect();
        self.remove_members(cx, &gone, fx);
        fx.answer(ask, Response::Leave(Ok(answers)));
    }

    fn handle_classic_join(
        &mut self,
        cx: &Cx<'_>,
        join: &Join,
        fx: &mut Effects,
    ) -> Result<Joined, GroupError> {
        if cx.settings.consumer.migration == MigrationPolicy::Disabled {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let id = if join.member.is_empty() {
            &join.new_member
        } else {
            &join.member
        };
        let old = self.find_member_with_instance_id(join)?;
        if self
            .durable_state
            .member(old.as_ref().unwrap_or(id))
            .is_none()
        {
            self.check_room_for_member(cx)?;
        }
        let protocol = self.check_first_protocol(join)?;
        if join.member.is_empty() && join.instance.is_none() && join.must_know_id {
            return Err(GroupError::MemberIdRequired);
        }
        let subscription = embedded::decode_subscription(&protocol.metadata, cx.image);
        let subscription = subscription.map_err(|_| GroupError::InconsistentGroupProtocol)?;
        let before = self
            .durable_state
            .member(old.as_ref().unwrap_or(id))
            .cloned();
        // An unknown member that reports owned partitions was fenced and has not noticed. Refuse
        // the join, so that the client drops those partitions. (Kafka admits the member, which then
        // consumes other members' partitions until its `SyncGroup`.)
        //
        // The client rejoins with an empty member id. Accept that join even if it reports old
        // partitions, as some static members do.
        if before.is_none() && subscription.claims_any && !join.member.is_empty() {
            return Err(GroupError::UnknownMemberId);
        }
        // All checks have passed, so the state may change from here on.
        let wanted = member_from_join_request(before.as_ref(), join, &subscription);
        if let Some(old) = old.filter(|old| old != id) {
            self.replace_static_member(&old, id, fx);
        }
        let must_bump_epoch = self.update_member(cx, id, before.as_ref(), wanted, None, fx);
        // A group that is about to be downgraded to a classic group keeps its epoch, so that its
        // members' generation stays valid.
        if !self.is_to_be_classic(cx.settings) {
            self.bump_epoch_if_needed(cx, must_bump_epoch, fx);
            self.update_target_assignment(cx, fx);
        }
        self.reconcile_member(cx, id, Some(&subscription.owned), fx);
        self.restart_session_timer(cx, id);
        self.timers.cancel(&(id.clone(), Timer::Join));
        let sync_by = cx.now.saturating_add(join.rebalance_timeout);
        self.timers.set((id.clone(), Timer::Sync), sync_by);
        Ok(Joined {
            generation: self.durable_state.current_assignment(id).epoch,
            protocol_type: CONSUMER.into(),
            protocol: protocol.name.clone(),
            leader: MemberId::from(""),
            skip_assignment: false,
            member: id.clone(),
            members: Vec::new(),
        })
    }

    /// Looks up the static member that has the `group.instance.id` in `join`, and returns its
    /// member id. Returns `None` for a dynamic member or a new instance. Fails if `join` has both
    /// ids, but its member id is not the one registered for that instance.
    fn find_member_with_instance_id(&self, join: &Join) -> Result<Option<MemberId>, GroupError> {
        let Some(instance) = &join.instance else {
            return Ok(None);
        };
        if join.member.is_empty() {
            return Ok(self.durable_state.member_id_of_instance(instance).cloned());
        }
        self.check_member_has_instance_id(instance, &join.member)?;
        Ok(Some(join.member.clone()))
    }

    /// Returns the joining member's first protocol. Fails unless the member is a consumer and
    /// offers a protocol that all classic members support.
    fn check_first_protocol<'a>(&self, join: &'a Join) -> Result<&'a Protocol, GroupError> {
        let mut own = join.protocols.iter();
        let has_common = own.any(|protocol| {
            self.durable_state
                .indexed_members()
                .all_classic_members_support(protocol)
        });
        let first = join.protocols.first();
        first
            .filter(|_| has_common && &*join.protocol_type == CONSUMER)
            .ok_or(GroupError::InconsistentGroupProtocol)
    }

    fn handle_classic_sync(&mut self, cx: &Cx<'_>, sync: &Sync) -> Result<Synced, GroupError> {
        let (member, classic) = self.find_classic_member(&sync.by)?;
        let current = self.durable_state.current_assignment(&sync.by.member);
        if current.epoch != sync.by.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let protocol = classic.protocols.first();
        let protocol = protocol.ok_or(GroupError::InconsistentGroupProtocol)?;
        let is_other =
            |said: &Option<Arc<str>>, is: &str| said.as_deref().is_some_and(|it| it != is);
        if is_other(&sync.protocol_type, CONSUMER) || is_other(&sync.protocol, &protocol.name) {
            return Err(GroupError::InconsistentGroupProtocol);
        }
        let is_behind = self.durable_state.epoch() > current.epoch;
        let join_by = cx.now.saturating_add(member.rebalance_timeout);
        let synced = Synced {
            protocol_type: CONSUMER.into(),
            protocol: protocol.name.clone(),
            assignment: embedded::encode_assignment(
                &current.assigned,
                &protocol.metadata,
                cx.image,
            ),
        };
        // A member whose epoch is behind the group epoch must rejoin. The exception is a member
        // with partitions to revoke: it first needs the `SyncGroup` response, to learn which
        // partitions to give up.
        if is_behind && MemberState::of(current) != MemberState::UnrevokedPartitions {
            self.ensure_rejoin_deadline(&sync.by.member, join_by);
            return Err(GroupError::RebalanceInProgress);
        }
        self.timers.cancel(&(sync.by.member.clone(), Timer::Sync));
        self.restart_session_timer(cx, &sync.by.member);
        Ok(synced)
    }

    fn handle_classic_heartbeat(&mut self, cx: &Cx<'_>, by: &Identity) -> Result<(), GroupError> {
        let (member, _) = self.find_classic_member(by)?;
        let join_by = cx.now.saturating_add(member.rebalance_timeout);
        let current = self.durable_state.current_assignment(&by.member);
        if current.epoch != by.generation {
            return Err(GroupError::IllegalGeneration);
        }
        let must_join = current.epoch < self.durable_state.epoch()
            || match MemberState::of(current) {
                MemberState::UnrevokedPartitions => true,
                MemberState::UnreleasedPartitions => {
                    self.are_target_partitions_released(&by.member)
                }
                MemberState::Stable | MemberState::Unknown => false,
            };
        self.restart_session_timer(cx, &by.member);
        if must_join {
            self.ensure_rejoin_deadline(&by.member, join_by);
            return Err(GroupError::RebalanceInProgress);
        }
        Ok(())
    }

    /// Whether each partition in the target assignment of member `id` is either unowned or already
    /// owned by that member.
    fn are_target_partitions_released(&self, id: &MemberId) -> bool {
        let mut target = self
            .durable_state
            .target_assignment(id)
            .into_iter()
            .flatten();
        target.all(|(topic, indexes)| {
            indexes.iter().all(|index| {
                let owner = self.durable_state.partition_owner(*topic, *index);
                owner.is_none_or(|owner| owner == id)
            })
        })
    }

    /// Sets the member's deadline for rejoining. An existing deadline is not extended.
    fn ensure_rejoin_deadline(&mut self, id: &MemberId, at: MonoMillis) {
        let key = (id.clone(), Timer::Join);
        if self.timers.get(&key).is_none() {
            self.timers.set(key, at);
        }
    }

    fn find_classic_member(
        &self,
        by: &Identity,
    ) -> Result<(&Member, &ConsumerClassicValue), GroupError> {
        if let Some(instance) = &by.instance {
            self.check_member_has_instance_id(instance, &by.member)?;
        }
        let member = self.durable_state.member(&by.member);
        member
            .and_then(|member| Some((member, member.classic.as_ref()?)))
            .ok_or(GroupError::UnknownMemberId)
    }

    /// Finds the member that leaves. An operator may name a static member by its instance id alone.
    fn find_leaving_member(&self, leaving: &Leaving) -> Result<MemberId, GroupError> {
        let id = match &leaving.instance {
            Some(instance) if leaving.member.is_empty() => {
                self.durable_state.member_id_of_instance(instance).cloned()
            }
            Some(instance) => {
                self.check_member_has_instance_id(instance, &leaving.member)?;
                Some(leaving.member.clone())
            }
            None => Some(leaving.member.clone()),
        };
        id.filter(|id| self.durable_state.member(id).is_some())
            .ok_or(GroupError::UnknownMemberId)
    }
}

/// Builds a member's metadata from its `JoinGroup` request. `known` is the member's previous
/// metadata, of which only the choice of a server-side assignor is kept.
fn member_from_join_request(
    known: Option<&Member>,
    join: &Join,
    subscription: &DecodedSubscription,
) -> Member {
    Member {
        instance: join.instance.clone(),
        rack: subscription.rack.clone(),
        client: join.client.clone(),
        topics: Arc::new(subscription.topics.clone()),
        topics_regex: None,
        rebalance_timeout: join.rebalance_timeout,
        assignor: known.and_then(|known| known.assignor.clone()),
        classic: Some(ConsumerClassicValue {
            session_timeout: join.session_timeout,
            protocols: join.protocols.clone(),
        }),
    }
}
