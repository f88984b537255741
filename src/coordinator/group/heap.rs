//! Estimates of the memory that the parts of a group take, for the ledger of clients' state.
//!
//! They include the allocator's overhead and the unused slots of B-trees, whose smallest node has room for eleven entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::{ConsumerCurrentValue, ConsumerRegexValue, OffsetValue};
use super::request::Partitions;
use super::share::ShareMember;

/// A group without members, offsets and name.
pub(super) const GROUP: usize = 2600;
/// The smallest nodes of a group's tables of members and timers. They remain when the last member has left.
pub(super) const MEMBER_TABLES: usize = 3500;
/// A topic in which a group has offsets.
pub(super) const TOPIC: usize = 400;
/// An offset without metadata, or a share group's progress in a partition without its spans.
pub(super) const OFFSET: usize = 180;
/// A member without its subscription and assignment.
pub(super) const MEMBER: usize = 1000;

/// A name in a set, without its text.
const NAME: usize = 56;
/// A topic of an assignment, and each of its partitions.
const ASSIGNED_TOPIC: usize = 140;
const ASSIGNED_PARTITION: usize = 10;
/// A member's current assignment is also indexed by owner and by epoch, which makes it this many times larger.
const CURRENT_FACTOR: usize = 4;

pub(super) fn of_offset(value: &OffsetValue) -> usize {
    OFFSET + value.metadata.len()
}

pub(super) fn of_assignment(partitions: &Partitions) -> usize {
    let topics = partitions.values();
    topics
        .map(|indexes| ASSIGNED_TOPIC + ASSIGNED_PARTITION * indexes.len())
        .sum()
}

pub(super) fn of_current(value: &ConsumerCurrentValue) -> usize {
    CURRENT_FACTOR * (of_assignment(&value.assigned) + of_assignment(&value.revoking))
}

pub(super) fn of_pattern(value: &ConsumerRegexValue) -> usize {
    of_names(&value.topics)
}

pub(super) fn of_share_member(member: &ShareMember) -> usize {
    let rack = member.rack.as_ref().map_or(0, |it| it.len());
    member.client.bytes() + rack + of_names(&member.topics) + of_assignment(&member.assigned)
}

pub(super) fn of_names(names: &BTreeSet<Arc<str>>) -> usize {
    names.iter().map(|name| NAME + name.len()).sum()
}
