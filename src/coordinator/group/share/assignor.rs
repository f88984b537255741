//! The assignor `simple`. In each topic, every partition gets a member and every subscriber gets a partition, as evenly as
//! possible. Members keep their partitions where that is even.

use std::collections::BTreeMap;

use ottla_metadata::{MetadataImage, PartitionIndex};

use super::ShareMember;
use crate::group::names::MemberId;
use crate::group::request::Partitions;

type Target = BTreeMap<MemberId, Partitions>;

pub(super) fn assign(
    image: &MetadataImage,
    members: &BTreeMap<MemberId, ShareMember>,
    before: &Target,
) -> Target {
    let mut subscribers: BTreeMap<&str, Vec<&MemberId>> = BTreeMap::new();
    let mut target = Target::new();
    for (id, member) in members {
        target.insert(id.clone(), Partitions::new());
        for topic in &member.topics {
            subscribers.entry(topic).or_default().push(id);
        }
    }
    for (name, ids) in subscribers {
        let Some(topic) = image
            .topics()
            .by_name(name)
            .filter(|it| it.partition_count() > 0)
        else {
            continue;
        };
        // Whichever side is more numerous is spread over the other one.
        let is_crowded = ids.len() > topic.partition_count();
        let turn = |a, b| if is_crowded { (a, b) } else { (b, a) };
        let (item_count, bin_count) = turn(ids.len(), topic.partition_count());
        let mut bins = vec![None; item_count];
        for (member, id) in ids.iter().enumerate() {
            for index in before
                .get(*id)
                .and_then(|it| it.get(&topic.id()))
                .into_iter()
                .flatten()
            {
                let (item, bin) = turn(member, index.position());
                if item < item_count && bin < bin_count {
                    bins[item] = Some(bin);
                }
            }
        }
        for (item, bin) in spread(bins, bin_count).into_iter().enumerate() {
            let (member, position) = turn(item, bin);
            let own = target.entry(ids[member].clone()).or_default();
            own.entry(topic.id())
                .or_default()
                .extend(PartitionIndex::from_position(position));
        }
    }
    target
}

/// Gives each item a bin, so that the bins' loads differ by at most one. An item stays in its bin if that has room.
fn spread(mut bins: Vec<Option<usize>>, bin_count: usize) -> Vec<usize> {
    let (share, mut extras) = (bins.len() / bin_count, bins.len() % bin_count);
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
        fn a_spread_is_even_and_another_item_moves_none(before in prop::collection::vec(prop::option::of(0..5_usize), 5..30)) {
            let bins = spread(before, 5);
            for bin in 0..5 {
                let load = bins.iter().filter(|it| **it == bin).count();
                prop_assert!((bins.len() / 5..=bins.len().div_ceil(5)).contains(&load));
            }
            let more = bins.iter().copied().map(Some).chain([None]).collect();
            prop_assert!(spread(more, 5).starts_with(&bins));
        }
    }
}
