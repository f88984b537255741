//! Nodes with real `Links` call each other on a virtual clock, and node 1 draws the conclusions.

use super::*;
use crate::checkup::links::{Links, Port};
use crate::metadata::BrokerEpoch;

fn id(node: i32) -> BrokerId {
    BrokerId::from_wire(node).unwrap()
}

/// The picture after two good seconds and `lasts` milliseconds of a fault. `delay` gets the caller,
/// the addressee, the port and the time since the fault began, and returns how long the answer
/// takes.
fn picture(count: i32, lasts: i64, delay: impl Fn(i32, i32, Port, i64) -> Option<i64>) -> Picture {
    let mut nodes: BTreeMap<_, _> = (1..=count).map(|it| (it, Links::default())).collect();
    let mut answers = Vec::new();
    for now in (-2000..=lasts).step_by(10) {
        for (from, links) in &mut nodes {
            links.advance(MonoMillis::from_millis((now + 2000).unsigned_abs()));
            let others = (1..=count).filter(|to| to != from);
            links.follow(
                others
                    .clone()
                    .map(|to| (id(to), Some(BrokerEpoch::default()))),
            );
            for (to, port) in others
                .filter(|_| now % 250 == 0)
                .flat_map(|to| [(to, Port::Quorum), (to, Port::InterBroker)])
            {
                if let Some((sent, delay)) =
                    links.begin(id(to), port).zip(delay(*from, to, port, now))
                {
                    answers.push((now + delay, *from, to, port, sent));
                }
            }
        }
        for (_, from, to, port, sent) in answers.extract_if(.., |(at, ..)| *at <= now) {
            nodes.get_mut(&from).unwrap().end(id(to), sent, true);
            if matches!(port, Port::Quorum) {
                nodes.get_mut(&to).unwrap().note_call(id(from), 0);
            }
        }
    }
    let all: BTreeSet<_> = (1..=count).map(id).collect();
    nodes.retain(|to, _| *to == 1 || delay(1, *to, Port::Quorum, lasts).is_some());
    Picture {
        observations: nodes
            .iter()
            .map(|(node, it)| (id(*node), it.observations()))
            .collect(),
        voters: all.clone(),
        live: all,
    }
}

fn blocked(count: i32, lasts: i64, is_blocked: impl Fn(i32, i32, bool) -> bool) -> Picture {
    picture(count, lasts, |from, to, port, now| {
        (now < 0 || !is_blocked(from, to, matches!(port, Port::Quorum))).then_some(0)
    })
}

fn ailments(picture: &Picture) -> Vec<(i32, Ailment)> {
    picture
        .ailments(|_| false)
        .into_iter()
        .map(|(node, it)| (node.get(), it))
        .collect()
}

#[test]
fn a_node_is_silent_only_if_a_majority_and_everybody_else_misses_it() {
    let frozen = |from, to, _| from == 3 || to == 3;
    assert!(!blocked(3, 700, frozen).is_silent(id(3)));
    assert!(blocked(3, 1000, frozen).is_silent(id(3)));
    assert_eq!(ailments(&blocked(3, 9000, frozen)), []);
    assert!(!blocked(3, 9000, |_, to, _| to == 3).is_silent(id(3)));
    assert!(!blocked(3, 9000, |from, to, _| from + to == 4).is_silent(id(3)));
    assert!(!blocked(5, 9000, |from, to, _| (from <= 2) != (to <= 2)).is_silent(id(3)));
}

#[test]
fn a_limping_node_is_slow_but_a_distant_or_stalled_one_and_a_busy_cluster_are_not() {
    let with_third = |delay: fn(i64) -> i64| {
        ailments(&picture(3, 6000, |from, to, _, now| {
            Some(if from == 3 || to == 3 { delay(now) } else { 0 })
        }))
    };
    assert_eq!(
        with_third(|now| if now < 0 { 0 } else { (500 - now % 500) % 500 }),
        [(3, Ailment::Slow)]
    );
    assert_eq!(with_third(|now| 150 + now.abs() % 90), []);
    assert_eq!(with_third(|now| if now == 3000 { 2000 } else { 0 }), []);
    assert_eq!(
        ailments(&picture(3, 6000, |_, to, _, now| Some(if now < 0 {
            0
        } else {
            50 * i64::from(to)
        }))),
        []
    );
}

#[test]
fn closed_ports_are_blamed_on_one_node_or_on_none() {
    let closed = |is_closed: fn(i32, i32) -> bool| {
        ailments(&blocked(3, 4000, |from, to, is_quorum| {
            !is_quorum && is_closed(from, to)
        }))
    };
    assert_eq!(closed(|_, to| to == 2), [(2, Ailment::Unreachable)]);
    assert_eq!(closed(|from, _| from == 2), [(2, Ailment::Isolated)]);
    assert_eq!(
        closed(|from, to| (from, to) == (3, 2)),
        [(2, Ailment::Unreachable)]
    );
    assert_eq!(closed(|from, to| from + to == 3).len(), 1);
    assert_eq!(closed(|_, _| true), []);
}

#[test]
fn the_leader_hands_over_only_to_a_voter_that_works_with_more_brokers() {
    let successor = |is_closed: fn(i32, i32) -> bool, slow| {
        let picture = blocked(3, 4000, |from, to, is_quorum| {
            is_quorum && is_closed(from, to)
        });
        picture
            .successor(id(1), &picture.live, |it| it.get() == slow)
            .map(BrokerId::get)
    };
    assert_eq!(successor(|_, _| false, 0), None);
    assert_eq!(successor(|_, to| to == 2, 0), None);
    assert_eq!(successor(|_, to| to == 1, 3), Some(2));
    assert_eq!(successor(|from, to| from + to == 4, 0), Some(2));
    assert!(successor(|_, _| false, 1).is_some());
}

#[test]
fn a_sidelined_node_returns_after_a_stable_period_that_grows_with_each_relapse() {
    let mut history = AilmentHistory::new(MonoMillis::ZERO);
    let mut sidelined = None;
    let mut changes = Vec::new();
    for second in 0..300 {
        let is_sick = matches!(second, 0..=3 | 10..=20 | 40 | 100..=110);
        let symptoms = Symptoms {
            ailment: is_sick.then_some(Ailment::Slow),
            is_heard: true,
            sidelined,
        };
        let next = history.note(
            MonoMillis::from_millis(second * 1000),
            symptoms,
            Duration::ZERO,
        );
        changes.extend((std::mem::replace(&mut sidelined, next) != next).then_some(second));
    }
    assert_eq!(changes, [15, 70, 105, 170]);
}

#[test]
fn a_paused_node_blames_nobody() {
    let mut links = Links::default();
    links.follow([(id(2), None)].into_iter());
    links.advance(MonoMillis::from_millis(60_000));
    assert_eq!(links.observations().peers[&2], Sight::default());
}

#[test]
fn a_disk_is_slow_only_if_it_has_been_much_faster() {
    for (best, expected) in [(5, vec![(3, Ailment::Slow)]), (150, vec![])] {
        let mut picture = blocked(3, 0, |_, _, _| false);
        for (node, seen) in &mut picture.observations {
            (seen.flush_ms, seen.best_flush_ms) = if *node == id(3) {
                (Some(200), best)
            } else {
                (Some(5), 5)
            };
        }
        assert_eq!(ailments(&picture), expected);
    }
}

#[test]
fn the_allowed_lag_does_not_protect_an_unreachable_leader() {
    for (ailment, is_sidelined) in [
        (Ailment::Unreachable, true),
        (Ailment::Isolated, false),
        (Ailment::Slow, false),
    ] {
        let mut history = AilmentHistory::new(MonoMillis::ZERO);
        let symptoms = Symptoms {
            ailment: Some(ailment),
            is_heard: true,
            sidelined: None,
        };
        let [_, later] = [0, 10_000].map(|now| {
            history.note(
                MonoMillis::from_millis(now),
                symptoms,
                Duration::from_secs(30),
            )
        });
        assert_eq!(later.is_some(), is_sidelined, "{ailment:?}");
    }
}

#[test]
fn one_witness_keeps_a_node_sidelined_but_sidelines_nobody() {
    let picture = picture(3, 6000, |from, to, _, now| match (from, to) {
        _ if now < 0 => Some(0),
        (2, _) | (_, 2) => None,
        (_, 3) => Some(200),
        _ => Some(0),
    });
    assert_eq!(ailments(&picture), []);
    assert_eq!(
        picture.ailments(|it| it == id(3)),
        [(id(3), Ailment::Slow)].into()
    );
}

/// A node that had just started did not yet call the links to a dead node broken, so it seemed to
/// be the better controller.
#[test]
fn a_silent_node_counts_for_no_successor() {
    let mut picture = blocked(3, 5000, |from, to, _| from == 3 || to == 3);
    picture.observations.get_mut(&id(2)).unwrap().peers.insert(
        3,
        Sight {
            is_silent: true,
            ..Sight::default()
        },
    );
    assert_eq!(picture.successor(id(1), &picture.live, |_| false), None);
}

/// Three pauses of 1.5 s sidelined a broker for half a minute.
#[test]
fn silences_sideline_nobody() {
    let mut history = AilmentHistory::new(MonoMillis::ZERO);
    for second in 0..60 {
        let symptoms = Symptoms {
            ailment: None,
            is_heard: second % 5 != 0,
            sidelined: None,
        };
        let now = MonoMillis::from_millis(second * 1000);
        assert_eq!(history.note(now, symptoms, Duration::ZERO), None);
    }
}

/// One node's view of another, whose calls never arrive and whose quorum port answers only during
/// these seconds.
fn answered_during(seconds: impl Fn(u64) -> bool, end: u64) -> Links {
    let mut links = Links::default();
    for now in (0..=end).step_by(250) {
        links.advance(MonoMillis::from_millis(now));
        links.follow([(id(2), Some(BrokerEpoch::default()))].into_iter());
        let sent = links.begin(id(2), Port::Quorum).unwrap();
        links.end(id(2), sent, seconds(now / 1000));
    }
    links
}

/// After a blip, one connection recovers before the others. A deaf broker that is behind has itself
/// fenced at once.
#[test]
fn after_a_silence_the_other_connections_have_time_to_recover() {
    for (end, is_broken) in [(6_000, false), (8_000, false), (10_000, true)] {
        let mut links = answered_during(|second| second >= 7, end);
        assert_eq!(links.is_deaf(false), is_broken, "{end}");
        let sight = links.observations().peers[&2];
        assert_eq!(sight.is_closed && !sight.is_silent, is_broken, "{end}");
    }
}
