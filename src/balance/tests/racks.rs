//! Plans that must respect racks and free space, and the replacement of lost replicas.

use super::*;

/// One word for each broker: its rack or `-`, and then `<` if it is leaving, `?` if it is away,
/// `~` if it is drained, `!` if it is closed, or the free bytes of its disks of 100.
pub(super) fn brokers(words: &str) -> BTreeMap<BrokerId, Place> {
    let places = words.split(' ').map(|word| {
        let (rack, state) = word.split_at(1);
        let mut place = Place {
            rack: (rack != "-").then(|| rack.to_owned()),
            ..Place::default()
        };
        match state {
            "" => {}
            "<" => place.room = Room::Leaving,
            "?" => place.room = Room::Away,
            "~" => place.room = Room::Drained,
            "!" => place.room = Room::Closed,
            disks => {
                for free in disks.split('+') {
                    place.space.add_directory(None, free.parse().unwrap(), 100);
                }
            }
        }
        place
    });
    (1..).filter_map(BrokerId::from_wire).zip(places).collect()
}

/// A partition of 10 bytes, with one digit for each replica.
pub(super) fn placed(places: &BTreeMap<BrokerId, Place>, digits: &str) -> Movable {
    let replicas: Vec<_> = digits.bytes().map(|it| i32::from(it - b'0')).collect();
    let mut out_of_sync = ids(&replicas);
    out_of_sync.retain(|id| matches!(places[id].room, Room::Away | Room::Closed));
    Movable {
        out_of_sync,
        ..partition(&replicas, 10)
    }
}

fn digits(ids: &[BrokerId]) -> String {
    ids.iter().map(ToString::to_string).collect()
}

/// Each partition's replicas after the draft, and what holds it.
pub(super) fn outcome(partitions: &[Movable], draft: &Draft) -> String {
    let after = after(partitions, &draft.moves);
    let each = after.iter().enumerate().map(|(position, replicas)| {
        let hindrance = match draft.held.get(&position) {
            None => String::new(),
            Some(Hindrance::TooFewBrokers(_)) => ":brokers".to_owned(),
            Some(Hindrance::NoSpace) => ":space".to_owned(),
            Some(Hindrance::FewerRacks) => ":racks".to_owned(),
            Some(Hindrance::Flawed(id, flaw)) => {
                format!(":{}-of-{id}", flaw.setting().unwrap_or_default())
            }
            Some(Hindrance::RackDown(ids)) => format!(":awaits-{}", digits(ids)),
        };
        digits(replicas) + &hindrance
    });
    each.collect::<Vec<_>>().join(" ")
}

#[test]
fn a_needed_move_waits_for_a_rack_that_is_only_down_and_for_space() {
    for (words, before, factor, expected) in [
        ("a b c< a b c", "123", 3, "126"),
        ("a b c< a b c?", "123", 3, "123:awaits-6"),
        ("a b c< a b c!", "123", 3, "124"),
        ("a b c< a b c<", "123", 3, "124"),
        ("a b c< a b c?", "13", 2, "12"),
        ("- - -< - -?", "123", 3, "124"),
        ("a b< c< a c b", "231", 3, "561"),
        ("a b c? a b c?", "1", 3, "1:awaits-36"),
        ("a b c? a b", "12345", 3, "12345:awaits-3"),
        ("a b c! a b", "12345", 3, "124"),
        ("a b c? a b", "12345", 2, "12"),
        ("a a b< b c?", "123", 3, "124"),
        ("a b c< c?", "123", 3, "123:brokers"),
        ("a b c< c90+5 c20", "123", 3, "125"),
        ("a b c< c11", "123 123", 3, "124 123:space"),
        ("a b c< c11 a", "123 123", 3, "124 125"),
    ] {
        let places = brokers(words);
        let of = |digits| Movable {
            factor,
            ..placed(&places, digits)
        };
        let partitions: Vec<_> = before.split(' ').map(of).collect();
        let draft = draft(&places, &partitions, Extent::Needed, usize::MAX);
        assert_eq!(outcome(&partitions, &draft), expected, "{words}");
    }
}

#[test]
fn balancing_repairs_racks_if_every_broker_has_one_and_there_is_space() {
    for (words, extent, expected) in [
        ("a a b c", Extent::Even, "143"),
        ("a a a b c", Extent::Even, "154"),
        ("a a b c", Extent::EvenLoad, "123"),
        ("a a b c -", Extent::Even, "123"),
        ("a a b c?", Extent::Even, "123"),
        ("a a b c31", Extent::Even, "143"),
        ("a a b c30", Extent::Even, "123"),
    ] {
        let places = brokers(words);
        let partitions = [placed(&places, "123")];
        let draft = draft(&places, &partitions, extent, usize::MAX);
        assert_eq!(outcome(&partitions, &draft), expected, "{words}");
    }
}

#[test]
fn a_small_disk_gets_less_than_its_share() {
    let places = brokers("-90 -45");
    let partitions = vec![placed(&places, "1"); 10];
    assert_eq!(
        draft(&places, &partitions, Extent::Even, usize::MAX)
            .moves
            .len(),
        2
    );
}

#[test]
fn healing_replaces_only_lost_replicas_and_the_most_urgent_first() {
    for (words, before, count_max, expected) in [
        ("a b c! a b c", "312 124", 8, "612 124"),
        ("a b c! a b", "123 13", 8, "123:racks 15"),
        ("a b c! -", "123", 8, "123:racks"),
        ("a b c!", "123", 8, "123:brokers"),
        ("a a! b c", "123", 8, "143"),
        ("a b c! c35 a", "123 123", 8, "124 123:space"),
        ("a b! c! c", "123", 8, "124:racks"),
        ("- - -! -! - -", "123 134", 1, "123 156"),
        ("a b c! a! a", "123 124", 1, "123:racks 125"),
    ] {
        let places = brokers(words);
        let mut partitions: Vec<_> = before.split(' ').map(|it| placed(&places, it)).collect();
        for one in &mut partitions {
            one.unusable.clone_from(&one.out_of_sync);
        }
        let draft = heal(&places, &partitions, at_most(count_max));
        assert_eq!(outcome(&partitions, &draft), expected, "{words}");
    }
}

#[test]
fn an_urgent_repair_starts_unless_eight_of_a_similar_size_or_32_in_all_run() {
    let places = brokers("- - -! -");
    let running = |sizes: &[(u64, usize)]| {
        sizes
            .iter()
            .flat_map(|(size, count)| vec![*size; *count])
            .collect()
    };
    // The running repairs by size and number, and the sizes of the urgent ones that then start. A
    // partition of 1 byte is due too, but is not urgent.
    for (sizes, expected) in [
        (&[(1000, 4)][..], &[1, 10, 20, 300][..]),
        (&[(1000, 5)], &[10, 20, 300]),
        (&[(1000, 8)], &[10, 20, 300]),
        (&[(600, 8)], &[10, 20]),
        (&[(1000, 8), (40, 7)], &[10]),
        (&[(20, 8)], &[]),
        (&[(1000, 31)], &[10]),
        (&[(1000, 32)], &[]),
    ] {
        let partitions = [300, 1, 20, 10].map(|bytes| Movable {
            bytes,
            unusable: ids(&[3]),
            ..placed(&places, "123")
        });
        let repairs = Repairs {
            count_max: 8,
            running: running(sizes),
            urgent: [0, 2, 3].into(),
        };
        let moves = heal(&places, &partitions, repairs).moves;
        let started: BTreeSet<_> = moves.iter().map(|it| it.bytes).collect();
        assert_eq!(Vec::from_iter(started), expected, "{sizes:?}");
    }
}
