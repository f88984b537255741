//! Charges the memory of one shard's groups to clients, so that the broker can limit the state that
//! each client creates (decision 0053).
//!
//! A group and its members are charged separately. The group itself is charged to the first client
//! that uses it on this coordinator. Its members are all charged to one client: the first that uses
//! the group while it has members.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_storage::time::WallMillis;
use ottla_telemetry::holdings::{Hold, Holder, Holdings, Kind, Size};

use crate::Caller;
use crate::group::error::GroupError;
use crate::group::groups::footprint::{EstimatedMemoryGrowth, GroupSizeAndState};
use crate::group::names::GroupId;

/// How long a group can regain a size that it has had.
const RECENT: Duration = Duration::from_hours(7 * 24);

#[derive(Debug, Default)]
pub(super) struct MemoryAccounts {
    holdings: Arc<Holdings>,
    has_loaded: bool,
    all: BTreeMap<GroupId, GroupMemoryAccount>,
}

#[derive(Debug)]
struct GroupMemoryAccount {
    group: Hold,
    members: Option<MemberMemoryAccount>,
    sizes: RecentSizes,
}

/// A group's numbers of members, including pending ones.
#[derive(Debug, Default)]
struct RecentSizes {
    current: usize,
    largest: usize,
    largest_at: Option<WallMillis>,
}

impl RecentSizes {
    fn note(&mut self, footprint: &GroupSizeAndState, has_loaded: bool) {
        let previous = self.current;
        self.current = footprint.member_count + footprint.pending_count;
        // A coordinator that loads an empty group may not know its size. It assumes one member for
        // each committed offset.
        let guess = if has_loaded {
            0
        } else {
            footprint.offset_count
        };
        let size = self.current.max(previous).max(guess);
        let is_outdated = self.largest_at.map(|it| it.saturating_add(RECENT)) < footprint.active_at;
        if size >= self.largest || is_outdated {
            self.largest = size;
            self.largest_at = footprint.active_at;
        }
    }
}

#[derive(Debug)]
struct MemberMemoryAccount {
    hold: Hold,
    /// The client that is charged for the members' memory. `None` until `charge_if_unowned` sets
    /// it.
    holder: Option<Holder>,
}

impl MemoryAccounts {
    pub(super) fn new(holdings: Arc<Holdings>) -> Self {
        Self {
            holdings,
            has_loaded: false,
            all: BTreeMap::new(),
        }
    }

    pub(super) fn finish_loading(&mut self) {
        self.has_loaded = true;
    }

    /// Checks the memory limits before a request creates a group or a member. `growth` estimates
    /// the memory for each.
    ///
    /// A new group is charged to `caller`. A new member is charged to the same client as the
    /// group's other members, or to `caller` if there is no such client. A group may always regain
    /// its recent size.
    pub(super) fn check_limits(
        &self,
        id: &GroupId,
        growth: EstimatedMemoryGrowth,
        caller: &Caller,
    ) -> Result<(), GroupError> {
        if let Some(bytes) = growth.group {
            let admitted = caller
                .memory_account(&self.holdings)
                .admit(Kind::Groups, Size::one(bytes as u64));
            admitted.map_err(|refusal| match growth.member {
                Some(_) => GroupError::NoRoomForMember(refusal.to_string()),
                None => GroupError::NoRoomForGroup(refusal.to_string()),
            })?;
        }
        let account = self.all.get(id);
        let is_returning = account.is_some_and(|it| it.sizes.current < it.sizes.largest);
        if let Some(bytes) = growth.member.filter(|_| !is_returning) {
            let members = account.and_then(|it| it.members.as_ref());
            let holder = members.and_then(|it| it.holder.clone());
            let holder = holder.unwrap_or_else(|| caller.memory_account(&self.holdings));
            let admitted = holder.admit(Kind::Members, Size::one(bytes as u64));
            admitted.map_err(|refusal| GroupError::NoRoomForMember(refusal.to_string()))?;
        }
        Ok(())
    }

    /// Updates the memory that is charged for the group and its members. `footprint` is `None` if
    /// the group no longer exists.
    pub(super) fn update_memory_use_of_group(
        &mut self,
        id: &GroupId,
        footprint: Option<&GroupSizeAndState>,
    ) {
        let Some(footprint) = footprint else {
            self.all.remove(id);
            return;
        };
        let unclaimed = |kind| self.holdings.unknown().hold(kind, Size::ZERO);
        let account = self
            .all
            .entry(id.clone())
            .or_insert_with(|| GroupMemoryAccount {
                group: unclaimed(Kind::Groups),
                members: None,
                sizes: RecentSizes::default(),
            });
        account.sizes.note(footprint, self.has_loaded);
        account.group.resize(Size::one(footprint.bytes as u64));
        if footprint.member_bytes == 0 {
            account.members = None;
            return;
        }
        let members = account.members.get_or_insert_with(|| MemberMemoryAccount {
            hold: unclaimed(Kind::Members),
            holder: None,
        });
        members.hold.resize(Size {
            count: footprint.member_count as u64,
            bytes: footprint.member_bytes as u64,
        });
    }

    /// Charges the group and its members to the caller, unless they are already charged to a
    /// client.
    pub(super) fn charge_if_unowned(&mut self, id: &GroupId, caller: &Caller) {
        let Some(account) = self.all.get_mut(id) else {
            return;
        };
        if account.group.is_unknown() {
            account
                .group
                .move_to(&caller.memory_account(&self.holdings));
        }
        if let Some(members) = account.members.as_mut().filter(|it| it.holder.is_none()) {
            let holder = caller.memory_account(&self.holdings);
            members.hold.move_to(&holder);
            members.holder = Some(holder);
        }
    }
}
