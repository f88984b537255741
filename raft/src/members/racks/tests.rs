//! Invariant H2, as tables of layouts.

use super::super::seats::tests::healthy_cluster;
use super::super::tests::{mark_unresponsive, reachable_node_with_disk};
use super::super::{Change, Step};
use super::*;

/// Takes the leader's steps until there is none, and returns the voters. Node 1 leads at first.
///
/// Each word is a node: its rack or `-`, and then `p` if it is pinned, `o` if it is only a
/// controller, `w` if it was removed, `f` if it is in `--peers`, `?` if it is silent, `!` if it is
/// dead, and `<` if it is leaving. The observers follow the `|`.
fn voters_at_rest(layout: &str, moves_votes: bool) -> String {
    let voter_count = layout.split(' ').take_while(|word| *word != "|").count();
    let words: Vec<_> = layout.split(' ').filter(|word| *word != "|").collect();
    let count = u8::try_from(words.len()).unwrap();
    let (mut metrics, mut seating) = healthy_cluster(voter_count as u64, count);
    let nodes = || (1..).map(NodeId).zip(&words);
    let marked = |marks: &str| -> BTreeSet<NodeId> {
        let found = nodes().filter(|(_, word)| word[1..].contains(|it| marks.contains(it)));
        found.map(|(node, _)| node).collect()
    };
    let mut spreading = Spreading {
        moves_votes,
        controllers_only: marked("o"),
        pinned: marked("p"),
    };
    seating.racks = nodes()
        .map(|(node, word)| (node, word[..1].to_owned()))
        .collect();
    seating.racks.retain(|_, rack| rack != "-");
    seating.promised = marked("p");
    seating.withdrawn = marked("w");
    seating.dead = marked("!");
    seating.leaving.votes = marked("<");
    seating.joined = &seating.joined - &marked("f");
    for node in marked("?!") {
        mark_unresponsive(&mut metrics, node.0);
    }
    let seen: Vec<_> = (1..=count)
        .map(|id| reachable_node_with_disk(id.into(), id))
        .collect();
    for _ in 0..10 {
        match seating.next_step(&metrics, &seen, &spreading) {
            None => return metrics.voters.keys().map(ToString::to_string).collect(),
            Some(Step::Transfer(to)) => metrics.node = to,
            Some(Step::Promise { from, to }) => {
                spreading.pinned.retain(|node| Some(*node) != from);
                seating.promised.retain(|node| Some(*node) != from);
                seating.promised.extend(to);
            }
            Some(Step::Change(Change::Voters(after) | Change::FewerVotes(after))) => {
                let taken = &voter_ids(&metrics) - &after;
                assert!(taken.difference(&marked("<")).count() <= 1, "{layout}");
                metrics.observers.append(&mut metrics.voters);
                metrics.voters = metrics
                    .observers
                    .extract_if(.., |node, _| after.contains(node))
                    .collect();
                metrics.voter_sets = vec![after];
            }
            Some(other) => panic!("{layout}: {other:?}"),
        }
    }
    panic!("{layout}: the voters do not come to rest");
}

#[test]
fn votes_move_only_towards_a_set_that_survives_every_rack() {
    for (layout, expected) in [
        ("a b c | a d", "123"),
        ("a a b | b c", "135"),
        ("a a a | b c", "145"),
        ("a a a a b | b b c", "14568"),
        ("a a a | b b", "123"),
        ("a a b b | c", "1234"),
        ("a a b? | c", "123"),
        ("a a b | c?", "123"),
        ("a a b | c -", "123"),
        ("a a b | cw", "123"),
        ("a ap b | c", "234"),
        ("ap ap b | c", "123"),
        ("ao ao bo | c", "123"),
        ("ao ao bo | c co", "135"),
        ("a ao b | c", "234"),
        ("ao a ao | bo c", "145"),
    ] {
        assert_eq!(voters_at_rest(layout, true), expected, "{layout}");
    }
    assert_eq!(voters_at_rest("a a b | c", false), "123");
}

#[test]
fn joining_replacing_and_leaving_all_prefer_another_rack() {
    for (layout, expected) in [
        ("a b | a c", "124"),
        ("a b c | af af bf", "12346"),
        ("a b c! | a c", "125"),
        ("a b cp! | a c", "125"),
        ("a b c< | a c", "125"),
        ("a b< c a b", "135"),
        ("a bp?< c a b", "135"),
        ("a b< c ap b", "134"),
        ("a b< c ao b", "134"),
        ("a b< cp ap bp", "1345"),
        ("a b cp | af bf", "12345"),
    ] {
        assert_eq!(voters_at_rest(layout, false), expected, "{layout}");
    }
}
