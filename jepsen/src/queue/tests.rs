//! Histories of a single record. Each anomaly is planted once, beside the similar history that is
//! allowed.

use Acknowledgement::{Accept, Reject, Release, Renew};

use super::*;
use crate::history::{self, Action, HistoryBuilder, Index, Kind, MicroOp, Process, Record, Verb};
use crate::log::Word;

const KEY: Key = Key(0);
const RECORD: Record = Record {
    offset: Offset(0),
    value: Value(7),
};
const NOTHING: [&str; 0] = [];

/// The time in milliseconds, the member, how the operation ends, and the operation.
type Step = (u64, u64, Kind, Action);

fn borrow_value(ms: u64, member: u64, epoch: u64, value: Value) -> Step {
    let records = vec![Lent {
        offset: RECORD.offset,
        value,
        delivery_count: 1,
    }];
    let loan = Loan {
        key: KEY,
        epoch: Some(epoch),
        records,
    };
    (ms, member, Kind::Ok, Operation::Borrow(Some(loan)).action())
}

fn borrow(ms: u64, member: u64, epoch: u64) -> Step {
    borrow_value(ms, member, epoch, RECORD.value)
}

fn acknowledge(ms: u64, member: u64, what: Acknowledgement, end: Kind) -> Step {
    (
        ms,
        member,
        end,
        Operation::Acknowledge(KEY, vec![(RECORD.offset, what)]).action(),
    )
}

fn verdict(steps: &[Step], dead_letters: &[Value]) -> Verdict {
    let send = MicroOp::Send {
        key: KEY,
        offset: Some(RECORD.offset),
        value: RECORD.value,
    };
    let poll = MicroOp::Poll(Some(vec![(KEY, vec![RECORD])]));
    let first = [(Verb::Send, send), (Verb::Poll, poll)]
        .map(|(verb, part)| (0, 0, Kind::Ok, Action::MicroOps(verb, vec![part])));
    let last = (
        9000,
        0,
        Kind::Ok,
        Operation::DeadLetters(dead_letters.to_vec()).action(),
    );
    let steps = first.iter().chain(steps).chain([&last]);
    let events = steps.flat_map(|step| [(Kind::Invoke, step), (step.2, step)]);
    let mut builder = HistoryBuilder::default();
    for (index, (kind, (ms, member, _, action))) in (0..).zip(events) {
        let event = history::Operation {
            index: Index(index),
            time: ms * 1_000_000,
            kind,
            process: Process::Client(*member),
            action: action.clone(),
            notes: Vec::new(),
        };
        builder.push(event).unwrap();
    }
    check(&builder.finish())
}

fn wrong(steps: &[Step], dead_letters: &[Value]) -> Vec<&'static str> {
    let anomalies = verdict(steps, dead_letters).anomalies.into_iter();
    anomalies
        .filter(|one| !one.allowed)
        .map(|one| one.class.name())
        .collect()
}

#[test]
fn a_record_must_be_accepted_or_become_a_dead_letter() {
    let ended = |what, end| [borrow(1, 1, 0), acknowledge(2, 1, what, end)];
    assert_eq!(wrong(&[], &[]), ["unfinished"]);
    assert_eq!(wrong(&ended(Accept, Kind::Fail), &[]), ["unfinished"]);
    assert_eq!(wrong(&ended(Reject, Kind::Ok), &[]), ["unfinished"]);
    assert_eq!(wrong(&ended(Reject, Kind::Ok), &[RECORD.value]), NOTHING);
    assert_eq!(wrong(&ended(Accept, Kind::Info), &[]), NOTHING);
}

#[test]
fn a_confirmed_acceptance_outlasts_the_leader() {
    let again = |end| {
        [
            borrow(1, 1, 0),
            acknowledge(2, 1, Accept, end),
            borrow(3000, 2, 1),
        ]
    };
    assert_eq!(wrong(&again(Kind::Ok), &[]), ["lent-after-acceptance"]);
    assert_eq!(wrong(&again(Kind::Info), &[]), NOTHING);
}

#[test]
fn a_lock_lasts_for_its_period_its_epoch_and_its_session() {
    let second = |ms, epoch, end| {
        wrong(
            &[
                borrow(1, 1, 0),
                borrow(ms, 2, epoch),
                acknowledge(2000, 1, Release, end),
            ],
            &[RECORD.value],
        )
    };
    assert_eq!(second(900, 0, Kind::Fail), ["lent-twice"]);
    assert_eq!(second(1100, 0, Kind::Fail), NOTHING);
    assert_eq!(second(900, 1, Kind::Fail), NOTHING);
    assert_eq!(second(900, 0, Kind::Info), NOTHING);
}

#[test]
fn a_renewal_starts_a_new_lock_period() {
    let second = |ms| {
        [
            borrow(1, 1, 0),
            acknowledge(600, 1, Renew, Kind::Ok),
            borrow(ms, 2, 0),
            acknowledge(2000, 1, Release, Kind::Fail),
        ]
    };
    assert_eq!(wrong(&second(1500), &[RECORD.value]), ["lent-twice"]);
    assert_eq!(wrong(&second(1700), &[RECORD.value]), NOTHING);
}

#[test]
fn a_lent_record_must_be_the_one_in_the_log() {
    assert_eq!(
        wrong(&[borrow_value(1, 1, 0, Value(8))], &[RECORD.value]),
        ["inconsistent-offsets"]
    );
}

#[test]
fn acceptances_alone_prove_nothing() {
    let steps = [borrow(1, 1, 0), acknowledge(2, 1, Accept, Kind::Ok)];
    assert_eq!(verdict(&steps, &[]).verdict, Word::Unknown);
}
