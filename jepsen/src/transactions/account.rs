//! A producer's account of a transaction, apart from its sends and polls. It is stored in further
//! fields of the operation's end.
//!
//! An [`Account`] that is written as notes reads back as itself.

use std::ops::Range;

use crate::history::{Attempt, Datum, Index, Key, Name, Note};

const VERSION: &str = "transaction-version";
const ENDED: &str = "ended";
const DISTURBED: &str = "disturbed";
const COMMIT_ASKED: &str = "commit-asked";
const CONSUMED: &str = "consumed";

const ENDS: [(End, &str); 7] = [
    (End::Committed, "committed"),
    (End::Aborted, "aborted"),
    (End::Refused, "refused"),
    (End::StaleMember, "stale-member"),
    (End::Abandoned, "abandoned"),
    (End::GivenUp, "given-up"),
    (End::Unclear, "unclear"),
];
const DISTURBANCES: [(Disturbance, &str); 2] = [
    (Disturbance::Fenced, "fenced"),
    (Disturbance::Overslept, "overslept"),
];

/// How one transaction went, as its producer saw it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Account {
    /// The producer's transaction version.
    pub version: TransactionVersion,
    /// How it ended.
    pub end: End,
    /// The deliberate disturbance before it asked to commit, if there was one.
    pub disturbance: Option<Disturbance>,
    /// How many events the history had when it first asked to commit.
    pub commit_asked: Option<Index>,
    /// The input whose offsets it commits.
    pub consumed: Vec<Consumed>,
}

/// The protocol of a producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum TransactionVersion {
    /// The producer adds partitions itself and keeps its epoch.
    One,
    /// KIP-890: the broker adds partitions, and each transaction has an epoch of its own.
    Two,
}

/// How a transaction ended for its producer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// The commit was acknowledged.
    Committed,
    /// The producer wanted to abort, and that was acknowledged.
    Aborted,
    /// The producer was told that its epoch or its transaction is over.
    Refused,
    /// The group refused its offsets: the member or its generation is gone.
    StaleMember,
    /// The producer vanished; only the timeout ends the transaction.
    Abandoned,
    /// A request did not succeed in time, and no commit can have taken effect.
    GivenUp,
    /// Nobody knows whether the commit took effect.
    Unclear,
}

/// A deliberate disturbance of an open transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Disturbance {
    /// Another producer was given a later epoch of its transactional id.
    Fenced,
    /// Its producer slept for longer than the transaction's timeout.
    Overslept,
}

/// Offsets of an input partition, markers and aborted records included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Consumed {
    /// The partition.
    pub key: Key,
    /// From the offset that the group had committed to the one that is committed now.
    pub offsets: Range<u64>,
}

impl Account {
    /// The account of an operation; none if it is no transaction, or never ended.
    pub(crate) fn of(attempt: &Attempt) -> Option<Self> {
        let field = |wanted: &str| {
            let mut fields = attempt.fields.iter();
            fields.find_map(|(name, datum)| (name.as_str() == wanted).then_some(datum))
        };
        let version = match field(VERSION)? {
            Datum::Int(1) => TransactionVersion::One,
            Datum::Int(2) => TransactionVersion::Two,
            _ => return None,
        };
        let consumed = field(CONSUMED).map_or_default(Datum::items);
        let consumed = consumed.iter().filter_map(|one| {
            let [key, from, to] = one.naturals()?;
            Some(Consumed {
                key: Key(key),
                offsets: from..to,
            })
        });
        Some(Self {
            version,
            end: named(&ENDS, field(ENDED)?)?,
            disturbance: field(DISTURBED).and_then(|datum| named(&DISTURBANCES, datum)),
            commit_asked: field(COMMIT_ASKED).and_then(Datum::natural).map(Index),
            consumed: consumed.collect(),
        })
    }

    /// Encodes the account as the notes of an operation.
    pub(crate) fn notes(&self) -> Vec<Note> {
        let version = match self.version {
            TransactionVersion::One => 1,
            TransactionVersion::Two => 2,
        };
        let range =
            |one: &Consumed| Datum::of_naturals([one.key.0, one.offsets.start, one.offsets.end]);
        let consumed = Datum::Vector(self.consumed.iter().map(range).collect());
        let fields = [
            (VERSION, Some(Datum::Int(version))),
            (ENDED, keyword(&ENDS, &self.end)),
            (
                DISTURBED,
                self.disturbance
                    .and_then(|one| keyword(&DISTURBANCES, &one)),
            ),
            (
                COMMIT_ASKED,
                self.commit_asked
                    .map(|index| Datum::Int(index.0.cast_signed())),
            ),
            (CONSUMED, (!self.consumed.is_empty()).then_some(consumed)),
        ];
        let note = |(name, datum): (_, Option<_>)| Some(Note::Other(Name::literal(name), datum?));
        fields.into_iter().filter_map(note).collect()
    }
}

fn named<T: Copy>(names: &[(T, &str)], datum: &Datum) -> Option<T> {
    let Datum::Keyword(wanted) = datum else {
        return None;
    };
    let found = names.iter().find(|(_, name)| *name == wanted.as_str());
    found.map(|(item, _)| *item)
}

fn keyword<T: PartialEq>(names: &[(T, &'static str)], wanted: &T) -> Option<Datum> {
    let found = names.iter().find(|(item, _)| item == wanted);
    found.map(|(_, name)| Datum::keyword(name))
}
