//! Decides which clients may commit and fetch a consumer group's offsets.
//!
//! - Invariant C4: a fenced member cannot commit.
//! - A member of the consumer protocol may commit with an older epoch for the partitions that it
//!   has owned ever since that epoch (KIP-1251). This is safe because no other member has owned
//!   them in the meantime.

use std::collections::BTreeMap;

use ottla_config::pattern::Pattern;
use ottla_metadata::{PartitionIndex, TopicId};

use super::ConsumerGroup;
use crate::group::error::GroupError;
use crate::group::names::MemberId;
use crate::group::record::ConsumerCurrentValue;
use crate::group::request::Identity;

/// The partitions for which a client may commit offsets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum MayCommit {
    /// All partitions.
    All,
    /// Only those of the member's partitions that it already owned in the member epoch that its
    /// request carries.
    HeldSince {
        /// The member epoch in the request.
        epoch: i32,
        /// The epoch in which the member got each of its partitions.
        since: BTreeMap<TopicId, BTreeMap<PartitionIndex, i32>>,
    },
}

impl MayCommit {
    /// Checks that the client may commit for this partition. `topic` is `None` if the topic does
    /// not exist.
    ///
    /// # Errors
    /// [`GroupError::StaleMemberEpoch`].
    pub(crate) fn check(&self, topic: Option<TopicId>, partition: i32) -> Result<(), GroupError> {
        let Self::HeldSince { epoch, since } = self else {
            return Ok(());
        };
        let since = topic
            .and_then(|topic| since.get(&topic))
            .zip(PartitionIndex::from_wire(partition))
            .and_then(|(since, index)| since.get(&index));
        match since {
            Some(since) if since <= epoch => Ok(()),
            _ => Err(GroupError::StaleMemberEpoch),
        }
    }
}

impl ConsumerGroup {
    /// Checks that the client `by` may commit offsets, and returns for which partitions.
    /// `knows_epochs` says whether the request's version supports member epochs, as `OffsetCommit`
    /// does from version 9.
    ///
    /// # Errors
    /// [`GroupError::UnknownMemberId`], [`GroupError::UnsupportedVersion`],
    /// [`GroupError::IllegalGeneration`], [`GroupError::StaleMemberEpoch`].
    pub(crate) fn check_commit(
        &self,
        by: &Identity,
        knows_epochs: bool,
    ) -> Result<MayCommit, GroupError> {
        // Admin tools and consumers with a manual assignment send a negative generation. They may
        // commit while the group is empty.
        if by.generation < 0 && self.is_empty() {
            return Ok(MayCommit::All);
        }
        let (is_classic, current) = self.find_member_kind_and_assignment(&by.member)?;
        if !is_classic && !knows_epochs {
            return Err(GroupError::UnsupportedVersion(
                "members of a consumer group must use OffsetCommit version 9 or later",
            ));
        }
        if by.generation == current.epoch {
            Ok(MayCommit::All)
        } else if is_classic {
            Err(GroupError::IllegalGeneration)
        } else if by.generation > current.epoch {
            Err(GroupError::StaleMemberEpoch)
        } else {
            Ok(MayCommit::HeldSince {
                epoch: by.generation,
                since: current.assigned_since.clone(),
            })
        }
    }

    /// Checks that a client may fetch offsets. A client that identifies itself as a member must
    /// send its current epoch.
    ///
    /// # Errors
    /// [`GroupError::UnknownMemberId`], [`GroupError::IllegalGeneration`],
    /// [`GroupError::StaleMemberEpoch`].
    pub(crate) fn check_fetch(&self, by: &Identity) -> Result<(), GroupError> {
        if by.generation < 0 && by.member.is_empty() {
            return Ok(());
        }
        let (is_classic, current) = self.find_member_kind_and_assignment(&by.member)?;
        if by.generation == current.epoch {
            Ok(())
        } else if is_classic {
            Err(GroupError::IllegalGeneration)
        } else {
            Err(GroupError::StaleMemberEpoch)
        }
    }

    /// Compiles the regular expressions that members subscribe to. Expressions that do not compile
    /// are left out.
    pub(in crate::group) fn compiled_patterns(&self) -> Vec<Pattern> {
        let texts = self.durable_state.indexed_members().patterns();
        texts.filter_map(|text| Pattern::new(text).ok()).collect()
    }

    fn find_member_kind_and_assignment(
        &self,
        id: &MemberId,
    ) -> Result<(bool, &ConsumerCurrentValue), GroupError> {
        let member = self
            .durable_state
            .member(id)
            .ok_or(GroupError::UnknownMemberId)?;
        Ok((
            member.classic.is_some(),
            self.durable_state.current_assignment(id),
        ))
    }
}
