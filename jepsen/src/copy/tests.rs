//! A copy over two levels that is valid, and each anomaly planted in it once.

use std::ops::Range;

use super::*;
use crate::log::{Doubt, Word};
use crate::transactions::tests::{Ending, Entry, Story, endings, wrong};
use crate::transactions::{Consumed, End, TransactionVersion};

const STALE: Ending = (TransactionVersion::Two, End::StaleMember, None);
const NOTHING: [&str; 0] = [];

/// A transaction of the last level: the origins that it writes, what it has consumed, and its end.
type Copy = (&'static [i64], Range<u64>, End);

/// Key 0 has the values 1, 2 and 3, key 1 has their copies, and key 2 has the values that `copies`
/// write. Everything that was not aborted is read.
fn story(endings: &[Ending], copies: &[Copy]) -> Story {
    let mut story = Story::with(endings);
    story.state(Levels((0..3).map(|key| vec![Key(key)]).collect()).action());
    let mut ends = [0; 3];
    let mut write = |key: u8, (origins, offsets, end): &Copy| {
        let entry = |origin: &i64| -> Entry {
            let offset: &mut u64 = &mut ends[usize::from(key)];
            *offset += 1;
            let unused = Value(offset.cast_signed() * i64::from(key));
            (key.into(), *offset, copy_of(Value(*origin), unused).0)
        };
        let entries: Vec<_> = origins.iter().map(entry).collect();
        let consumed = key.checked_sub(1).map(|input| Consumed {
            key: Key(input.into()),
            offsets: offsets.clone(),
        });
        story.transact(&entries, consumed.as_slice(), *end);
        if *end != End::Aborted {
            story.poll(&entries);
        }
        story.look(
            key.into(),
            0,
            ends[usize::from(key)] + 1,
            ends[usize::from(key)] + 1,
        );
    };
    write(0, &(&[1, 2, 3], 0..0, End::Committed));
    write(1, &(&[1, 2, 3], 0..5, End::Committed));
    for copy in copies {
        write(2, copy);
    }
    story
}

fn found(copies: &[Copy]) -> Vec<&'static str> {
    let endings = [endings(), vec![STALE]].concat();
    wrong(&check(&story(&endings, copies).history()))
}

#[test]
fn what_was_aborted_is_copied_again() {
    let copies: [Copy; 3] = [
        (&[1], 0..2, End::Unclear),
        (&[2, 3], 2..5, End::Aborted),
        (&[2, 3], 2..5, End::Committed),
    ];
    assert_eq!(found(&copies), NOTHING);
}

#[test]
fn a_record_that_is_not_copied_is_found() {
    assert_eq!(found(&[(&[1, 3], 0..5, End::Committed)]), ["lost-copy"]);
}

#[test]
fn a_record_that_is_copied_twice_is_found() {
    assert_eq!(
        found(&[(&[1, 2, 2, 3], 0..5, End::Committed)]),
        ["duplicate-copy"]
    );
}

#[test]
fn a_copy_of_nothing_is_found() {
    assert_eq!(
        found(&[(&[1, 2, 3, 4], 0..5, End::Committed)]),
        ["phantom-copy"]
    );
}

#[test]
fn copies_in_another_order_are_found() {
    assert_eq!(
        found(&[(&[1, 3, 2], 0..5, End::Committed)]),
        ["reordered-copy"]
    );
}

/// The sink is right: only a marker was consumed twice.
#[test]
fn an_offset_that_two_transactions_consume_is_found() {
    for end in [End::Committed, End::Unclear] {
        let copies: [Copy; 2] = [(&[1, 2, 3], 0..5, end), (&[], 4..5, End::Committed)];
        assert_eq!(found(&copies), ["consumed-twice"]);
    }
}

#[test]
fn what_transactions_promise_is_judged_here_too() {
    let mut story = story(&endings(), &[(&[1, 2, 3], 0..5, End::Committed)]);
    story.look(2, 0, 9, 4);
    assert_eq!(wrong(&check(&story.history())), ["stuck-lso"]);
}

#[test]
fn a_history_without_a_commit_an_abort_a_fencing_or_a_stale_member_proves_nothing() {
    let all = [endings(), vec![STALE]].concat();
    let events = [
        (0, transactions::COMMITS[0]),
        (5, transactions::ABORTS[1]),
        (2, transactions::FENCINGS[0]),
        (8, transactions::STALE_MEMBERS),
    ];
    for (left_out, event) in events {
        let mut endings = all.clone();
        endings.remove(left_out);
        let verdict = check(&story(&endings, &[(&[1, 2, 3], 0..5, End::Committed)]).history());
        assert_eq!(verdict.verdict, Word::Unknown);
        assert_eq!(verdict.doubt, Some(Doubt::NotMet(event)));
    }
}
