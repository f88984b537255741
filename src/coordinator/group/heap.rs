//! Estimates, in bytes, of the memory that the parts of a group use. The broker uses them to limit
//! the state that clients can create.
//!
//! The estimates include the allocator's overhead and the unused slots of B-trees, whose smallest
//! node has room for eleven entries.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::record::{ConsumerCurrentValue, ConsumerRegexValue, OffsetValue};
use super::request::Partitions;
use super::share::ShareMember;

/// The estimated memory use of a group, not counting its members, offsets and name.
pub(super) const GROUP_BYTES: usize = 2600;
/// The minimum size of a group's tables of members and timers. This memory stays allocated after
/// the last member has left.
pub(super) const MEMBER_TABLES_BYTES: usize = 3500;
/// The overhead for each topic in which a group has offsets.
pub(super) const TOPIC_OVERHEAD_BYTES: usize = 400;
/// The estimated memory of a committed offset, excluding its metadata string. The estimate for a
/// share group's progress in one partition also starts from this value, which excludes the
/// progress's list of offset ranges.
pub(super) const OFFSET_BYTES: usize = 180;
/// The estimated memory of one group member, excluding its subscription and assignment.
pub(super) const MEMBER_BYTES: usize = 1000;

/// The overhead for each entry in a set of topic names.
const NAME_OVERHEAD_BYTES: usize = 56;
/// The estimated memory that an assignment uses per topic, excluding the topic's partitions.
const ASSIGNED_TOPIC_BYTES: usize = 140;
const ASSIGNED_PARTITION_BYTES: usize = 10;
/// A current assignment uses this many times the memory of a plain set of partitions, because the
/// group also stores each partition's owner and assignment epoch.
const CURRENT_ASSIGNMENT_SIZE_FACTOR: usize = 4;

pub(super) fn offset_bytes(value: &OffsetValue) -> usize {
    OFFSET_BYTES + value.metadata.len()
}

pub(super) fn assignment_bytes(partitions: &Partitions) -> usize {
    let topics = partitions.values();
    topics
        .map(|indexes| ASSIGNED_TOPIC_BYTES + ASSIGNED_PARTITION_BYTES * indexes.len())
        .sum()
}

pub(super) fn current_assignment_bytes(value: &ConsumerCurrentValue) -> usize {
    CURRENT_ASSIGNMENT_SIZE_FACTOR
        * (assignment_bytes(&value.assigned) + assignment_bytes(&value.revoking))
}

pub(super) fn resolved_pattern_bytes(value: &ConsumerRegexValue) -> usize {
    topic_names_bytes(&value.topics)
}

pub(super) fn share_member_bytes(member: &ShareMember) -> usize {
    let rack = member.rack.as_ref().map_or(0, |it| it.len());
    member.client.bytes()
        + rack
        + topic_names_bytes(&member.topics)
        + assignment_bytes(&member.assigned)
}

pub(super) fn topic_names_bytes(names: &BTreeSet<Arc<str>>) -> usize {
    names
        .iter()
        .map(|name| NAME_OVERHEAD_BYTES + name.len())
        .sum()
}
