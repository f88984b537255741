//! The range assignor, which gives each subscriber a contiguous range of each topic's partitions.
//!
//! - If topics have the same subscribers and the same number of partitions, a member gets the same
//!   partition indexes in each.
//! - Static members come first, sorted by instance id, so they keep their partitions when their
//!   member ids change.

use std::collections::BTreeMap;

use ottla_metadata::PartitionIndex;

use super::{Assignment, AssignorInput, Subscriber, subscribers_by_topic};
use crate::group::names::MemberId;

/// Divides each topic's partitions among its subscribers, in contiguous ranges of nearly equal
/// size.
pub(super) fn assign(subscribers: &AssignorInput<'_>) -> Assignment {
    let mut members: Vec<(&MemberId, &Subscriber<'_>)> = subscribers.members.iter().collect();
    members.sort_by_key(|(id, member)| (member.instance.is_none(), member.instance, *id));
    let members_of = subscribers_by_topic(members.iter().map(|(_, member)| *member));

    let ids = subscribers.members.keys().cloned();
    let mut assignment: Assignment = ids.map(|id| (id, BTreeMap::new())).collect();
    for (topic, readers) in members_of {
        let count = subscribers.partition_counts.get(&topic).copied();
        let count = count.unwrap_or(0);
        let share = count / readers.len();
        let larger_shares = count % readers.len();
        let mut start = 0;
        for (position, reader) in readers.into_iter().take(count).enumerate() {
            let (id, _) = members[reader];
            let end = start + share + usize::from(position < larger_shares);
            let range = (start..end).filter_map(PartitionIndex::from_position);
            if let Some(partitions) = assignment.get_mut(id) {
                partitions.insert(topic, range.collect());
            }
            start = end;
        }
    }
    assignment
}
