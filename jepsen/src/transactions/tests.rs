//! A history that is valid, and each anomaly planted in it once.

use super::*;
use crate::history::{
    Action, Format, HistoryBuilder, Index, Key, Kind, MicroOp, Note, Offset, Operation, Process,
    Reader, Record, Value, Verb, Writer,
};
use crate::log::{Doubt, Word};

/// Key, offset and value.
pub(crate) type Entry = (u64, u64, i64);
pub(crate) type Ending = (TransactionVersion, End, Option<Disturbance>);

/// The key for the extra transactions that make a history conclusive.
const ASIDE: u64 = 9;

/// A history while it is written. Each operation has a process of its own, so no order of a process
/// is judged.
#[derive(Debug, Default)]
pub(crate) struct Story {
    events: Vec<Operation>,
}

/// An operation that has begun.
#[derive(Debug)]
pub(crate) struct Open {
    process: u64,
    action: Action,
    account: Account,
}

impl Story {
    /// A history with one transaction for each of these endings.
    pub(crate) fn with(endings: &[Ending]) -> Self {
        let mut story = Self::default();
        let mut committed = Vec::new();
        for (offset, (version, end, disturbance)) in (0_u64..).zip(endings) {
            let entry = (ASIDE, offset, offset.cast_signed());
            let mut open = story.begin(&[entry], &[]);
            open.account.version = *version;
            open.account.disturbance = *disturbance;
            story.end(open, *end);
            committed.extend((*end == End::Committed).then_some(entry));
        }
        story.poll(&committed);
        story.look(ASIDE, 0, 100, 100);
        story
    }

    fn push(&mut self, process: u64, kind: Kind, action: Action, notes: Vec<Note>) {
        let index = self.next_index();
        self.events.push(Operation {
            index,
            time: index.0,
            kind,
            process: Process::Client(process),
            action,
            notes,
        });
    }

    fn next_index(&self) -> Index {
        Index(self.events.len().try_into().unwrap())
    }

    fn invoke(&mut self, action: Action) -> u64 {
        let process = self.next_index().0;
        self.push(process, Kind::Invoke, action, Vec::new());
        process
    }

    pub(crate) fn state(&mut self, action: Action) {
        let process = self.invoke(action.clone());
        self.push(process, Kind::Ok, action, Vec::new());
    }

    pub(crate) fn begin(&mut self, sends: &[Entry], polls: &[Entry]) -> Open {
        let send = |(key, offset, value): &Entry| MicroOp::Send {
            key: Key(*key),
            offset: Some(Offset(*offset)),
            value: Value(*value),
        };
        let parts = sends.iter().map(send).chain([polled(polls)]);
        let action = Action::MicroOps(Verb::Txn, parts.collect());
        Open {
            process: self.invoke(action.clone()),
            action,
            account: Account {
                version: TransactionVersion::Two,
                end: End::Committed,
                disturbance: None,
                commit_asked: None,
                consumed: Vec::new(),
            },
        }
    }

    fn ask_to_commit(&self, open: &mut Open) {
        open.account
            .commit_asked
            .get_or_insert_with(|| self.next_index());
    }

    pub(crate) fn end(&mut self, mut open: Open, end: End) {
        let kind = match end {
            End::Committed => Kind::Ok,
            End::Unclear => Kind::Info,
            _ => Kind::Fail,
        };
        if kind != Kind::Fail {
            self.ask_to_commit(&mut open);
        }
        open.account.end = end;
        self.push(open.process, kind, open.action, open.account.notes());
    }

    pub(crate) fn transact(&mut self, sends: &[Entry], consumed: &[Consumed], end: End) {
        let mut open = self.begin(sends, &[]);
        open.account.consumed = consumed.to_vec();
        self.end(open, end);
    }

    pub(crate) fn poll(&mut self, entries: &[Entry]) {
        self.state(Action::MicroOps(Verb::Poll, vec![polled(entries)]));
    }

    pub(crate) fn look(&mut self, key: u64, epoch: u64, end: u64, stable: u64) {
        self.state(look(key, epoch, end, stable));
    }

    /// The history after a round trip through both file formats.
    pub(crate) fn history(&self) -> History {
        let [edn, json] = [Format::Edn, Format::JsonLines].map(|format| {
            let mut writer = Writer::new(Vec::new(), format);
            for event in &self.events {
                writer.write(event).unwrap();
            }
            let mut builder = HistoryBuilder::default();
            for event in Reader::new(writer.sink().as_slice(), format) {
                builder.push(event.unwrap()).unwrap();
            }
            builder.finish()
        });
        assert_eq!(edn, json);
        edn
    }

    /// The classes that make the history invalid, once keys 0 and 1 have settled.
    fn wrong(mut self) -> Vec<&'static str> {
        self.look(0, 9, 100, 100);
        self.look(1, 9, 100, 100);
        wrong(&check(&self.history()))
    }
}

fn look(key: u64, epoch: u64, end: u64, stable: u64) -> Action {
    Look::action(Some(Look {
        key: Key(key),
        epoch,
        end: Offset(end),
        stable: Offset(stable),
    }))
}

fn polled(entries: &[Entry]) -> MicroOp {
    let record = |(_, offset, value): &Entry| Record {
        offset: Offset(*offset),
        value: Value(*value),
    };
    let by_key = entries.chunk_by(|a, b| a.0 == b.0);
    let by_key = by_key.map(|entries| (Key(entries[0].0), entries.iter().map(record).collect()));
    MicroOp::Poll(Some(by_key.collect()))
}

/// The classes that make a verdict invalid.
pub(crate) fn wrong(verdict: &Verdict) -> Vec<&'static str> {
    let wrong = verdict.anomalies.iter().filter(|anomaly| !anomaly.allowed);
    let wrong: Vec<_> = wrong.map(|anomaly| anomaly.class.name()).collect();
    let word = if wrong.is_empty() {
        Word::Valid
    } else {
        Word::Invalid
    };
    assert_eq!(verdict.verdict, word, "{verdict}");
    wrong
}

/// A commit, an abort, a fencing and a timeout in each version.
pub(crate) fn endings() -> Vec<Ending> {
    let of = |version| {
        [
            (version, End::Committed, None),
            (version, End::Aborted, None),
            (version, End::Refused, Some(Disturbance::Fenced)),
            (version, End::Refused, Some(Disturbance::Overslept)),
        ]
    };
    [of(TransactionVersion::One), of(TransactionVersion::Two)].concat()
}

fn story() -> Story {
    Story::with(&endings())
}

const A: Entry = (0, 0, 10);
const B: Entry = (1, 0, 11);
const NOTHING: [&str; 0] = [];

#[test]
fn an_unclear_transaction_may_be_read_whole_or_not_at_all() {
    for read in [&[A, B][..], &[]] {
        let mut story = story();
        story.transact(&[A, B], &[], End::Unclear);
        story.poll(read);
        assert_eq!(story.wrong(), NOTHING);
    }
}

#[test]
fn a_history_that_lacks_one_kind_of_ending_proves_nothing() {
    for left_out in 0..endings().len() {
        let mut endings = endings();
        endings.remove(left_out);
        let verdict = check(&Story::with(&endings).history());
        let event = [COMMITS, ABORTS, FENCINGS, TIMEOUTS][left_out % 4][left_out / 4];
        assert_eq!(verdict.verdict, Word::Unknown);
        assert_eq!(verdict.doubt, Some(Doubt::NotMet(event)));
    }
}

#[test]
fn an_aborted_read_is_found_whatever_becomes_of_the_reader() {
    for end in [End::Committed, End::Aborted] {
        let mut story = story();
        story.transact(&[A], &[], End::Aborted);
        let reader = story.begin(&[], &[A]);
        story.end(reader, end);
        assert_eq!(story.wrong(), ["G1a"]);
    }
}

#[test]
fn a_transaction_that_reads_its_own_write_is_found() {
    let mut story = story();
    let open = story.begin(&[A], &[A]);
    story.end(open, End::Committed);
    assert_eq!(story.wrong(), ["precommitted-read"]);
}

#[test]
fn a_read_may_come_before_the_answer_to_a_commit_but_not_before_the_request() {
    for (is_asked, wrong) in [(true, &[][..]), (false, &["precommitted-read"])] {
        let mut story = story();
        let mut open = story.begin(&[A], &[]);
        if is_asked {
            story.ask_to_commit(&mut open);
        }
        story.poll(&[A]);
        story.end(open, End::Committed);
        assert_eq!(story.wrong(), wrong);
    }
}

/// C3. No acknowledged value is missing, so the log workload finds nothing here.
#[test]
fn a_torn_transaction_is_found() {
    let mut story = story();
    story.transact(&[A, B], &[], End::Unclear);
    story.poll(&[A]);
    assert_eq!(story.wrong(), ["torn-transaction"]);
}

#[test]
fn a_lost_write_is_found() {
    let mut story = story();
    story.transact(&[A], &[], End::Committed);
    story.transact(&[(0, 2, 12)], &[], End::Committed);
    story.poll(&[(0, 2, 12)]);
    assert_eq!(story.wrong(), ["lost-write", "unseen"]);
}

#[test]
fn a_duplicate_write_is_found() {
    let mut story = story();
    story.transact(&[A], &[], End::Committed);
    story.poll(&[A]);
    story.poll(&[(0, 1, 10)]);
    assert_eq!(story.wrong(), ["duplicate"]);
}

#[test]
fn transactions_that_read_each_other_are_found() {
    let mut story = story();
    let mut one = story.begin(&[A], &[B]);
    let mut other = story.begin(&[B], &[A]);
    story.ask_to_commit(&mut one);
    story.ask_to_commit(&mut other);
    story.end(one, End::Committed);
    story.end(other, End::Committed);
    assert_eq!(story.wrong(), ["G1c-wr"]);
}

#[test]
fn a_cycle_that_needs_the_order_of_writes_is_allowed() {
    let mut story = story();
    let first = story.begin(&[A], &[B]);
    let second = story.begin(&[(0, 1, 12), B], &[]);
    story.end(second, End::Committed);
    story.end(first, End::Committed);
    story.poll(&[A, (0, 1, 12)]);
    let anomalies = check(&story.history()).anomalies;
    assert!(anomalies.iter().any(|anomaly| anomaly.class == Class::G1c));
    assert_eq!(story.wrong(), NOTHING);
}

/// C4.
#[test]
fn a_commit_of_a_fenced_producer_is_found_even_if_its_answer_is_lost() {
    for end in [End::Committed, End::Unclear] {
        let mut story = story();
        let mut open = story.begin(&[A], &[]);
        open.account.disturbance = Some(Disturbance::Fenced);
        story.end(open, end);
        story.poll(&[A]);
        assert_eq!(story.wrong(), ["fenced-commit"]);
    }
}

#[test]
fn only_a_deposed_leader_may_tell_a_lower_stable_offset() {
    let found = ["nonmonotonic-lso"];
    for (epoch, wrong) in [(2, &[][..]), (3, &found), (4, &found)] {
        let mut story = story();
        story.look(0, 3, 8, 5);
        story.look(0, epoch, 8, 4);
        assert_eq!(story.wrong(), wrong);
    }
}

#[test]
fn looks_at_the_same_time_have_no_order() {
    let mut story = story();
    let slow = story.invoke(Look::action(None));
    story.look(0, 3, 8, 5);
    story.push(slow, Kind::Ok, look(0, 3, 8, 4), Vec::new());
    assert_eq!(story.wrong(), NOTHING);
}

/// R7.
#[test]
fn a_stable_offset_behind_an_open_transaction_is_found() {
    for (stable, wrong) in [(0, &[][..]), (1, &["premature-lso"])] {
        let mut story = story();
        let open = story.begin(&[A], &[]);
        story.look(0, 0, 1, stable);
        story.end(open, End::Committed);
        story.poll(&[A]);
        assert_eq!(story.wrong(), wrong);
    }
}

#[test]
fn a_transaction_that_hangs_is_found_and_so_is_a_key_that_tells_nothing() {
    let mut story = story();
    story.transact(&[A], &[], End::Abandoned);
    assert_eq!(wrong(&check(&story.history())), ["stuck-lso"]);
    story.look(0, 0, 1, 0);
    assert_eq!(wrong(&check(&story.history())), ["stuck-lso"]);
    story.look(0, 0, 2, 2);
    assert_eq!(wrong(&check(&story.history())), NOTHING);
}
