//! Adds brokers to even layouts with topics of mixed sizes, and checks how balancing spreads each
//! topic: with one plan, and with the controller's few moves at a time.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::{Extent, Movable, draft};
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::zoned::Zoned;
use super::*;
use crate::decide::spread::situation::Situation;

fn movables(zoned: &mut Zoned) -> Vec<Movable> {
    let survey = zoned.survey();
    let situation = Situation::new(&zoned.world.settings.fixed, &zoned.world.image, &survey);
    situation.movables()
}

/// The partitions after one plan.
fn planned(zoned: &mut Zoned, mut partitions: Vec<Movable>) -> Vec<Movable> {
    let survey = zoned.survey();
    let situation = Situation::new(&zoned.world.settings.fixed, &zoned.world.image, &survey);
    for one in draft(&situation.places(), &partitions, Extent::Even, usize::MAX).moves {
        partitions[one.partition].replicas = one.replicas;
    }
    partitions
}

/// Whether a chain of handovers could take a leadership from `from` to a broker with two fewer.
fn can_hand_over(topic: &[&Movable], from: BrokerId) -> bool {
    let led = |id: BrokerId| topic.iter().filter(move |it| it.replicas[0] == id);
    let mut reached = BTreeSet::from([from]);
    let mut next = vec![from];
    while let Some(at) = next.pop() {
        next.extend(
            led(at)
                .flat_map(|it| &it.replicas)
                .filter(|id| reached.insert(**id)),
        );
    }
    reached
        .iter()
        .any(|id| led(*id).count() + 1 < led(from).count())
}

/// `racks` has each broker's rack. There are either three racks or none.
fn assert_spread(racks: &BTreeMap<BrokerId, char>, partitions: &[Movable]) {
    for number in 0..=partitions.last().unwrap().topic {
        let topic: Vec<_> = partitions.iter().filter(|it| it.topic == number).collect();
        for (id, rack) in racks {
            let (replicas, brokers) = if *rack != '-' && topic[0].factor == 3 {
                (topic.len(), racks.values().filter(|it| *it == rack).count())
            } else {
                (topic.len() * topic[0].factor, racks.len())
            };
            let held = topic.iter().filter(|it| it.replicas.contains(id)).count();
            assert!(
                held <= (3 * replicas).div_ceil(2 * brokers),
                "broker {id} has {held} of {topic:?}"
            );
            assert!(
                !can_hand_over(&topic, *id),
                "broker {id} leads too much of {topic:?}"
            );
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn new_brokers_take_their_share_of_each_topic(
        (old, new) in select(vec![
            ("---", "-"), ("---", "---"), ("----", "-------"), ("abc", "abc"), ("abc", "abcabc"), ("abc", "ab"), ("abcabc", "abca"),
        ]),
        topics in vec((select(vec![1, 2, 4, 7, 12, 24]), select(vec![1, 3, 3, 3]), 10..36_u32), 1..6),
    ) {
        let mut zoned = Zoned::new(old);
        let mut brokers = (1..=old.len()).cycle();
        for (number, (count, factor, size)) in topics.into_iter().enumerate() {
            let partition = |_| brokers.by_ref().take(factor).map(|id| id.to_string()).collect();
            let words: Vec<String> = (0..count).map(partition).collect();
            zoned = zoned.with_topic(&format!("t{number}"), &words.join(" "));
            zoned.sizes.insert(format!("t{number}"), 1 << size);
        }
        zoned.scale = 1 << 30;
        zoned.set("", "balance.enable", "true").unwrap();
        for (id, rack) in (20..).zip(new.chars()) {
            zoned.join(id, rack);
        }
        let ids = zoned.world.image.brokers().iter().map(|it| it.id);
        let racks = ids.zip(old.chars().chain(new.chars())).collect();

        let before = movables(&mut zoned);
        let after = planned(&mut zoned, before);
        assert_spread(&racks, &after);
        prop_assert_eq!(planned(&mut zoned, after.clone()), after);

        for round in 0.. {
            prop_assert!(round < 100, "the moves do not end");
            let before = movables(&mut zoned);
            zoned.wait(1);
            let partitions = zoned.world.image.topics().iter().flat_map(|it| it.partitions());
            prop_assert!(partitions.filter(|(_, it)| it.is_reassigning()).count() <= 8);
            zoned.catch_up();
            if movables(&mut zoned) == before {
                break;
            }
        }
        let at_rest = movables(&mut zoned);
        assert_spread(&racks, &at_rest);
        prop_assert_eq!(planned(&mut zoned, at_rest.clone()), at_rest);
    }
}
