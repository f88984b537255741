//! The `simple` assignor for share groups. In each topic, every partition gets a member and every
//! subscriber gets a partition, as evenly as possible. It tries to let members keep their
//! partitions.

use std::collections::BTreeSet;

use ottla_metadata::{PartitionIndex, TopicImage};

use crate::group::request::Partitions;

/// Divides one topic among its subscribers. `subscribers` holds their target assignments, which are
/// updated in place.
pub(super) fn assign_topic(topic: &TopicImage, subscribers: Vec<&mut Partitions>) {
    if subscribers.is_empty() || topic.partition_count() == 0 {
        return;
    }
    // If there are more members than partitions, give each member one partition. Otherwise give
    // each partition one member. In both cases, the more numerous side is the "items", and the
    // other side is the "bins".
    let is_crowded = subscribers.len() > topic.partition_count();
    let turn = |a, b| if is_crowded { (a, b) } else { (b, a) };
    let (item_count, bin_count) = turn(subscribers.len(), topic.partition_count());
    let mut bins = vec![None; item_count];
    for (member, own) in subscribers.iter().enumerate() {
        for index in own.get(&topic.id()).into_iter().flatten() {
            let (item, bin) = turn(member, index.position());
            if item < item_count && bin < bin_count {
                bins[item] = Some(bin);
            }
        }
    }
    let mut shares = vec![BTreeSet::new(); subscribers.len()];
    for (item, bin) in distribute_items_evenly(bins, bin_count)
        .into_iter()
        .enumerate()
    {
        let (member, position) = turn(item, bin);
        shares[member].extend(PartitionIndex::from_position(position));
    }
    for (own, share) in subscribers.into_iter().zip(shares) {
        own.insert(topic.id(), share);
    }
}

/// Returns a bin for each item, such that the bins' item counts differ by at most one. `bins` has
/// each item's previous bin, if any. An item stays in its previous bin if that bin has room.
fn distribute_items_evenly(mut bins: Vec<Option<usize>>, bin_count: usize) -> Vec<usize> {
    let share = bins.len() / bin_count;
    let mut extras = bins.len() % bin_count;
    let mut loads = vec![0; bin_count];
    let mut admit = |bin: usize| {
        let is_extra = loads[bin] == share && extras > 0;
        let has_room = loads[bin] < share || is_extra;
        extras -= usize::from(is_extra);
        loads[bin] += usize::from(has_room);
        has_room
    };
    for bin in &mut bins {
        *bin = bin.filter(|bin| admit(*bin));
    }
    let mut next = 0;
    let mut first_with_room = || {
        while !admit(next) {
            next += 1;
        }
        next
    };
    bins.into_iter()
        .map(|bin| bin.unwrap_or_else(&mut first_with_room))
        .collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn bins_are_balanced_and_adding_an_item_moves_no_other(before in prop::collection::vec(prop::option::of(0..5_usize), 5..30)) {
            let bins = distribute_items_evenly(before, 5);
            for bin in 0..5 {
                let load = bins.iter().filter(|it| **it == bin).count();
                prop_assert!((bins.len() / 5..=bins.len().div_ceil(5)).contains(&load));
            }
            let more = bins.iter().copied().map(Some).chain([None]).collect();
            prop_assert!(distribute_items_evenly(more, 5).starts_with(&bins));
        }
    }
}
