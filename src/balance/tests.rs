//! Plans over clusters as people have them, and over random ones.

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;

mod flaws;
mod growth;
mod racks;

pub(crate) fn ids(raw: &[i32]) -> Vec<BrokerId> {
    raw.iter()
        .filter_map(|id| BrokerId::from_wire(*id))
        .collect()
}

/// Brokers 1 to `count`, each in the rack that is given by its position.
fn places(count: i32, racks: &[&str]) -> BTreeMap<BrokerId, Place> {
    let ids = ids(&(1..=count).collect::<Vec<_>>());
    let racks = racks.iter().map(|rack| Some((*rack).to_owned()));
    let racks = racks.chain(std::iter::repeat(None));
    let places = racks.map(|rack| Place {
        rack,
        ..Place::default()
    });
    ids.into_iter().zip(places).collect()
}

fn partition(replicas: &[i32], bytes: u64) -> Movable {
    Movable {
        topic: 0,
        replicas: ids(replicas),
        bytes,
        factor: replicas.len(),
        out_of_sync: Vec::new(),
        unusable: Vec::new(),
        needs: Arc::default(),
        origin: None,
    }
}

/// The replicas after a plan.
fn after(partitions: &[Movable], moves: &[Move]) -> Vec<Vec<BrokerId>> {
    let mut replicas: Vec<_> = partitions.iter().map(|one| one.replicas.clone()).collect();
    for each in moves {
        replicas[each.partition].clone_from(&each.replicas);
    }
    replicas
}

/// The most and the fewest replicas that a broker has.
fn spread(places: &BTreeMap<BrokerId, Place>, replicas: &[Vec<BrokerId>]) -> (usize, usize) {
    let open = places.iter().filter(|(_, place)| place.room == Room::Open);
    let counts = open.map(|(id, _)| replicas.iter().filter(|all| all.contains(id)).count());
    let counts: Vec<_> = counts.collect();
    (*counts.iter().max().unwrap(), *counts.iter().min().unwrap())
}

/// No repair runs, and none is urgent.
fn at_most(count_max: usize) -> Repairs {
    Repairs {
        count_max,
        ..Repairs::default()
    }
}

/// The plan dropped a live replica, and the move then waited for the dead one.
#[test]
fn a_lower_factor_drops_dead_replicas_and_then_lagging_ones() {
    let mut places = places(4, &[]);
    places.get_mut(&ids(&[1])[0]).unwrap().room = Room::Closed;
    let cases: [(&[i32], &[i32], &[i32]); 4] = [
        (&[2, 1, 3], &[1], &[2, 3]),
        (&[1, 2, 3], &[1], &[2, 3]),
        (&[2, 1, 3], &[1, 3], &[2, 3]),
        (&[2, 3, 4], &[3], &[2, 4]),
    ];
    for (replicas, out_of_sync, kept) in cases {
        let partitions = [Movable {
            factor: 2,
            out_of_sync: ids(out_of_sync),
            ..partition(replicas, 10)
        }];
        let moves = plan(&places, &partitions, Extent::Needed).unwrap();
        assert_eq!(after(&partitions, &moves), [ids(kept)]);
    }
}

#[test]
fn a_topic_of_one_node_gets_replicas_on_the_new_ones() {
    let places = places(3, &[]);
    let partitions: Vec<_> = (0..6)
        .map(|_| Movable {
            factor: 3,
            ..partition(&[1], 10)
        })
        .collect();
    let moves = plan(&places, &partitions, Extent::Needed).unwrap();
    assert!(
        moves
            .iter()
            .all(|one| one.replicas.len() == 3 && one.replicas[0] == ids(&[1])[0])
    );
    assert_eq!(moves.iter().map(|one| one.bytes).sum::<u64>(), 6 * 2 * 10);
    // Leaders are spread only if that is asked for.
    let moves = plan(&places, &partitions, Extent::Even).unwrap();
    let first = moves
        .iter()
        .map(|one| one.replicas[0])
        .collect::<BTreeSet<_>>();
    assert_eq!(first.len(), 3);
}

#[test]
fn who_leaves_is_replaced_where_it_stood() {
    let mut places = places(4, &[]);
    places.get_mut(&ids(&[1])[0]).unwrap().room = Room::Leaving;
    let partitions = [partition(&[1, 2, 3], 10), partition(&[2, 3, 4], 10)];
    let moves = plan(&places, &partitions, Extent::Needed).unwrap();
    let wanted = Move {
        partition: 0,
        replicas: ids(&[4, 2, 3]),
        bytes: 10,
    };
    assert_eq!(moves, [wanted]);
}

#[test]
fn who_is_away_keeps_its_replicas_and_gets_none() {
    let mut places = places(4, &[]);
    places.get_mut(&ids(&[4])[0]).unwrap().room = Room::Closed;
    let kept = [partition(&[4, 2, 3], 10)];
    assert_eq!(plan(&places, &kept, Extent::Even), Ok(Vec::new()));
    places.get_mut(&ids(&[1])[0]).unwrap().room = Room::Leaving;
    let partitions = [partition(&[1, 2, 3], 10)];
    let there = plan(&places, &partitions, Extent::Needed).map_err(|refused| refused.there);
    assert_eq!(there, Err(2));
}

#[test]
fn too_few_brokers_are_named() {
    let partitions = [partition(&[1, 2], 1), partition(&[1, 2, 3], 1)];
    let refused = plan(&places(2, &[]), &partitions, Extent::Needed);
    assert_eq!(
        refused,
        Err(TooFewBrokers {
            partition: 1,
            factor: 3,
            there: 2
        })
    );
}

#[test]
fn replicas_are_in_as_many_racks_as_they_can() {
    let places = places(4, &["a", "a", "b", "c"]);
    let partitions = [Movable {
        factor: 3,
        ..partition(&[1], 1)
    }];
    let moves = plan(&places, &partitions, Extent::Even).unwrap();
    let replicas: BTreeSet<_> = moves[0].replicas.iter().copied().collect();
    assert_eq!(replicas, ids(&[1, 3, 4]).into_iter().collect());
}

/// Two nodes join three: a fifth of all replicas goes to each, and nothing else moves.
#[test]
fn new_brokers_get_their_share_and_no_more() {
    let partitions: Vec<_> = (0..30)
        .map(|n| partition(&[1 + n % 3, 1 + (n + 1) % 3], 5))
        .collect();
    let places = places(5, &[]);
    let moves = plan(&places, &partitions, Extent::Even).unwrap();
    let copied: u64 = moves.iter().map(|one| one.bytes).sum();
    assert_eq!(copied, 24 * 5, "12 of 60 replicas for each");
    assert_eq!(spread(&places, &after(&partitions, &moves)), (12, 12));
}

/// Fifty partitions that nobody uses hid that one broker led all of a topic.
#[test]
fn each_topic_is_led_by_all() {
    let places = places(3, &[]);
    let busy = (0..6).map(|_| partition(&[1, 2, 3], 5));
    let idle = (0..12).map(|n| Movable {
        topic: 1,
        ..partition(if n % 2 == 0 { &[2, 3, 1] } else { &[3, 1, 2] }, 0)
    });
    let partitions: Vec<_> = busy.chain(idle).collect();
    let moves = plan(&places, &partitions, Extent::Even).unwrap();
    let after = after(&partitions, &moves);
    for (topic, count) in [(0..6, 2), (6..18, 4)] {
        for id in ids(&[1, 2, 3]) {
            let led = after[topic.clone()].iter().filter(|all| all[0] == id);
            assert_eq!(led.count(), count);
        }
    }
}

/// Every broker has two replicas. One has both large ones.
#[test]
fn full_disks_exchange_replicas_with_empty_ones() {
    const GIB: u64 = 1 << 30;
    let places = places(2, &[]);
    let of = |sizes: [u64; 4]| {
        let replicas = [&[1], &[1], &[2], &[2]];
        let partitions = replicas.iter().zip(sizes);
        let partitions = partitions.map(|(replicas, size)| partition(*replicas, size));
        plan(&places, &partitions.collect::<Vec<_>>(), Extent::Even).unwrap()
    };
    let moved: Vec<_> = of([100 * GIB, 90 * GIB, 10 * GIB, GIB])
        .iter()
        .map(|one| one.partition)
        .collect();
    assert_eq!(moved, [1, 3]);
    assert_eq!(
        of([100 * GIB, 100 * GIB, 90 * GIB, 90 * GIB]),
        [],
        "nearly even"
    );
    assert_eq!(of([100, 90, 1, 1]), [], "too little to be worth it");
}

/// Even disks would need all of topic 1 on broker 2, because broker 1 has one huge log.
#[test]
fn an_exchange_takes_no_broker_above_its_limit_for_a_topic() {
    let of = |topic, broker, gibibytes: u64| Movable {
        topic,
        ..partition(&[broker], gibibytes << 30)
    };
    let mut partitions = vec![of(0, 1, 1000), of(0, 2, 0)];
    for broker in [1, 2] {
        partitions.extend(vec![of(1, broker, 100); 4]);
        partitions.extend(vec![of(2, broker, 0); 20]);
    }
    let moves = plan(&places(2, &[]), &partitions, Extent::Even).unwrap();
    let after = after(&partitions, &moves);
    let held = partitions
        .iter()
        .zip(&after)
        .filter(|(one, replicas)| one.topic == 1 && **replicas == ids(&[2]));
    assert_eq!(held.count(), 6, "its share is 4");
}

fn assert_plan_keeps_its_promises(places: &BTreeMap<BrokerId, Place>, partitions: &[Movable]) {
    let can_have = |one: &Movable, id: &BrokerId| {
        places.get(id).is_some_and(|place| {
            place.room == Room::Open || (place.room == Room::Closed && one.replicas.contains(id))
        })
    };
    let room = |one: &Movable| places.keys().filter(|id| can_have(one, id)).count();
    let is_possible = partitions.iter().all(|one| one.factor <= room(one));
    let Ok(moves) = plan(places, partitions, Extent::Even) else {
        assert!(!is_possible);
        return;
    };
    assert!(is_possible);
    let wanted = after(partitions, &moves);
    for (one, replicas) in partitions.iter().zip(&wanted) {
        let set: BTreeSet<_> = replicas.iter().collect();
        assert_eq!(set.len(), one.factor);
        assert_eq!(replicas.len(), one.factor);
        assert!(set.iter().all(|id| can_have(one, id)));
    }
    // What a plan has made needs no other one.
    let settled: Vec<_> = partitions
        .iter()
        .zip(wanted)
        .map(|(one, replicas)| Movable {
            replicas,
            ..one.clone()
        })
        .collect();
    assert_eq!(plan(places, &settled, Extent::Even).unwrap(), []);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(300))]

    #[test]
    fn plans_keep_what_they_promise(
        brokers in 1..8_i32,
        rooms in vec(0..4_usize, 8),
        racks in vec(0..3_u8, 8),
        drawn in vec((vec(1..9_i32, 1..5), 0..1000_u64, 1..4_usize, 0..4_usize), 0..40),
    ) {
        let names: Vec<_> = racks.iter().map(ToString::to_string).collect();
        let mut places = places(brokers, &names.iter().map(String::as_str).collect::<Vec<_>>());
        for (place, room) in places.values_mut().zip(rooms) {
            place.room = [Room::Open, Room::Open, Room::Closed, Room::Leaving][room];
        }
        let partitions: Vec<_> = drawn
            .into_iter()
            .map(|(mut replicas, bytes, factor, topic)| {
                replicas.sort_unstable();
                replicas.dedup();
                Movable { topic, factor, ..partition(&replicas, bytes << 28) }
            })
            .collect();
        assert_plan_keeps_its_promises(&places, &partitions);
    }
}

/// Random clusters once broke a promise with these racks and sizes.
#[test]
fn a_plan_for_one_crowded_rack_and_two_small_ones_keeps_its_promises() {
    let drawn: [(&[i32], u64, usize); 16] = [
        (&[3], 688, 2),
        (&[1], 0, 3),
        (&[5], 0, 1),
        (&[5], 0, 1),
        (&[2, 4], 824, 2),
        (&[2], 872, 1),
        (&[1], 496, 2),
        (&[4], 0, 1),
        (&[1], 393, 1),
        (&[1, 5], 1, 2),
        (&[2], 541, 1),
        (&[3], 0, 2),
        (&[5], 135, 3),
        (&[1, 2], 880, 2),
        (&[2], 603, 1),
        (&[5], 225, 3),
    ];
    let partitions = drawn.map(|(replicas, bytes, factor)| Movable {
        factor,
        ..partition(replicas, bytes << 28)
    });
    assert_plan_keeps_its_promises(&places(5, &["0", "1", "0", "2", "0"]), &partitions);
}

/// The exchange only turns the gap round. With live sizes the controller would copy the large log
/// to and fro for ever.
#[test]
fn a_large_log_is_not_copied_for_a_small_gain() {
    let id = |id| BrokerId::from_wire(id).unwrap();
    let places = [1, 2].map(|one| (id(one), Place::default())).into();
    let partitions =
        [(1, 100 << 30), (1, 11 << 20), (2, 12 << 20), (2, 10 << 20)].map(|(on, bytes)| Movable {
            out_of_sync: Vec::new(),
            unusable: Vec::new(),
            needs: Arc::default(),
            origin: None,
            topic: 0,
            replicas: vec![id(on)],
            bytes,
            factor: 1,
        });
    assert_eq!(plan(&places, &partitions, Extent::Even), Ok(Vec::new()));
}
