//! The uniform assignor for members that read the same topics.
//!
//! - The partition counts of any two members differ by at most one.
//! - A partition moves only if its owner has more than its share, or has left.

use ottla_metadata::{PartitionIndex, TopicId};

use super::{Assignment, AssignorInput, count_partitions, pop_last_partition};
use crate::group::names::MemberId;

/// Distributes the partitions evenly.
pub(super) fn assign(subscribers: &AssignorInput<'_>) -> Assignment {
    let total: usize = subscribers.partition_counts.values().sum();
    let member_count = subscribers.members.len();
    let Some(share) = total.checked_div(member_count) else {
        return Assignment::new();
    };
    let mut larger_shares = total % member_count;
    let (mut assignment, mut free) = subscribers.split_retained_partitions();

    // If the division leaves a remainder, some members get one extra partition. Choose the members
    // that already own the most partitions, so that the fewest partitions move.
    let mut by_count: Vec<(usize, MemberId)> = assignment
        .iter()
        .map(|(id, partitions)| (count_partitions(partitions), id.clone()))
        .collect();
    by_count.sort_by(|(a, a_id), (b, b_id)| b.cmp(a).then_with(|| a_id.cmp(b_id)));

    let mut rooms = Vec::new();
    for (held, id) in by_count {
        let is_larger = larger_shares > 0;
        larger_shares -= usize::from(is_larger);
        let share = share + usize::from(is_larger);
        if let Some(partitions) = assignment.get_mut(&id) {
            free.extend((share..held).filter_map(|_| pop_last_partition(partitions)));
        }
        if held < share {
            rooms.push((share - held, id));
        }
    }
    assign_round_robin(free, rooms, &mut assignment);
    assignment
}

/// Assigns the `free` partitions round-robin, so that each topic is spread over the members.
/// `rooms` has the number of partitions that each member still needs.
fn assign_round_robin(
    mut free: Vec<(TopicId, PartitionIndex)>,
    mut rooms: Vec<(usize, MemberId)>,
    assignment: &mut Assignment,
) {
    free.sort_unstable();
    let mut free = free.into_iter();
    while !rooms.is_empty() {
        for (room, id) in &mut rooms {
            let Some((topic, index)) = free.next() else {
                return;
            };
            if let Some(partitions) = assignment.get_mut(id) {
                partitions.entry(topic).or_default().insert(index);
            }
            *room -= 1;
        }
        rooms.retain(|(room, _)| *room > 0);
    }
}
