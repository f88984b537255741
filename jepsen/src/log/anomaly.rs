//! The anomalies that a history can have, and the evidence for them.

use serde::{Serialize, Serializer};

use crate::history::{Index, Key, Offset, Value};

/// The kinds of anomaly, worst first; the spelling is that of Jepsen's Kafka workload, where that
/// has them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Class {
    /// A polled value that nobody sent.
    Phantom,
    /// A committed value that no ok operation read, at or before one that was read.
    LostWrite,
    /// One offset of a key holds two values.
    InconsistentOffsets,
    /// One value appears at two offsets of a key.
    Duplicate,
    /// Aborted read: an ok operation polled a value whose send failed.
    G1a,
    /// A transaction polled its own value. In transactional workloads, also any client polled a
    /// value before its transaction asked to commit.
    PrecommittedRead,
    /// Some values of a transaction were read, and others never.
    TornTransaction,
    /// A cycle of reads alone: each transaction saw the one before it committed.
    G1cWr,
    /// A producer committed after another one had taken over its transactional id.
    FencedCommit,
    /// A last stable offset is lower than one that was reported before.
    NonmonotonicLso,
    /// A last stable offset is beyond a record of a transaction that is still open.
    PrematureLso,
    /// In the end, a last stable offset has not reached its log's end: a transaction hangs.
    StuckLso,
    /// A committed record was never copied to the next level.
    LostCopy,
    /// A record was copied to the next level more than once.
    DuplicateCopy,
    /// A copy of a record that the level before does not have.
    PhantomCopy,
    /// The copies of two records of one partition are in the opposite order.
    ReorderedCopy,
    /// Two committed transactions have consumed the same offset.
    ConsumedTwice,
    /// A share group has neither accepted a record nor made a dead letter of it.
    Unfinished,
    /// A record was lent after its acceptance had been confirmed.
    LentAfterAcceptance,
    /// A record was lent to two members within one leader epoch and lock period.
    LentTwice,
    /// A poll ended before the send of what it returned began.
    FutureRead,
    /// Within one operation, a poll skips a value.
    IntPollSkip,
    /// Within one operation, a poll does not go forward.
    IntNonmonotonicPoll,
    /// Between two operations of a process, polling skips a value.
    PollSkip,
    /// Between two operations of a process, polling does not go forward.
    NonmonotonicPoll,
    /// Within one operation, sends do not go forward.
    IntNonmonotonicSend,
    /// Between two operations of a process, sends do not go forward.
    NonmonotonicSend,
    /// Acknowledged values that no ok operation read: lost, or late.
    Unseen,
    /// Within one operation, other clients' values lie between its sends.
    IntSendSkip,
    /// A cycle of writes in the order of the logs.
    G0,
    /// A cycle of writes and reads.
    G1c,
    /// A cycle of writes and process order.
    G0Process,
    /// A cycle of writes, reads and process order.
    G1cProcess,
    /// A cycle of writes and real time.
    G0Realtime,
    /// A cycle of writes, reads and real time.
    G1cRealtime,
}

impl Class {
    /// Every class of the log workload, worst first.
    pub const ALL: [Self; 21] = [
        Self::Phantom,
        Self::LostWrite,
        Self::InconsistentOffsets,
        Self::Duplicate,
        Self::G1a,
        Self::PrecommittedRead,
        Self::FutureRead,
        Self::IntPollSkip,
        Self::IntNonmonotonicPoll,
        Self::PollSkip,
        Self::NonmonotonicPoll,
        Self::IntNonmonotonicSend,
        Self::NonmonotonicSend,
        Self::Unseen,
        Self::IntSendSkip,
        Self::G0,
        Self::G1c,
        Self::G0Process,
        Self::G1cProcess,
        Self::G0Realtime,
        Self::G1cRealtime,
    ];

    /// The spelling in reports and in the results.
    pub fn name(self) -> &'static str {
        match self {
            Self::Phantom => "phantom",
            Self::LostWrite => "lost-write",
            Self::InconsistentOffsets => "inconsistent-offsets",
            Self::Duplicate => "duplicate",
            Self::G1a => "G1a",
            Self::PrecommittedRead => "precommitted-read",
            Self::TornTransaction => "torn-transaction",
            Self::G1cWr => "G1c-wr",
            Self::FencedCommit => "fenced-commit",
            Self::NonmonotonicLso => "nonmonotonic-lso",
            Self::PrematureLso => "premature-lso",
            Self::StuckLso => "stuck-lso",
            Self::LostCopy => "lost-copy",
            Self::DuplicateCopy => "duplicate-copy",
            Self::PhantomCopy => "phantom-copy",
            Self::ReorderedCopy => "reordered-copy",
            Self::ConsumedTwice => "consumed-twice",
            Self::Unfinished => "unfinished",
            Self::LentAfterAcceptance => "lent-after-acceptance",
            Self::LentTwice => "lent-twice",
            Self::FutureRead => "future-read",
            Self::IntPollSkip => "int-poll-skip",
            Self::IntNonmonotonicPoll => "int-nonmonotonic-poll",
            Self::PollSkip => "poll-skip",
            Self::NonmonotonicPoll => "nonmonotonic-poll",
            Self::IntNonmonotonicSend => "int-nonmonotonic-send",
            Self::NonmonotonicSend => "nonmonotonic-send",
            Self::Unseen => "unseen",
            Self::IntSendSkip => "int-send-skip",
            Self::G0 => "G0",
            Self::G1c => "G1c",
            Self::G0Process => "G0-process",
            Self::G1cProcess => "G1c-process",
            Self::G0Realtime => "G0-realtime",
            Self::G1cRealtime => "G1c-realtime",
        }
    }
}

impl Serialize for Class {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.name())
    }
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Anomaly {
    /// Its kind.
    pub class: Class,
    /// Whether the rules of the run allow it.
    pub allowed: bool,
    #[serde(flatten)]
    pub evidence: Evidence,
}

impl Anomaly {
    /// Creates an anomaly that counts as not allowed until the rules are applied.
    pub(crate) fn new(class: Class, evidence: Evidence) -> Self {
        Self {
            class,
            allowed: false,
            evidence,
        }
    }
}

/// The evidence for an anomaly. An operation is identified by the index of its end, or of its
/// beginning if it never ended.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(untagged)]
pub enum Evidence {
    /// Records of one key, and the operations that sent or saw them.
    Records {
        /// The key.
        key: Key,
        /// The values, each with the offset at which it was seen.
        records: Vec<Sighting>,
        /// The operations that sent or saw them.
        operations: Vec<Index>,
    },
    /// Two values of one key that follow each other in a process and not in the log.
    Pair {
        /// The key.
        key: Key,
        /// The two values, in the process's order.
        records: [Sighting; 2],
        /// The two operations, or only one if it has both values.
        operations: Vec<Index>,
        /// The rank of the second value minus that of the first. The correct difference is 1.
        delta: i64,
    },
    /// Offsets of one key that contradict each other, and the operations that reported them.
    Offsets {
        /// The key.
        key: Key,
        /// The offsets.
        offsets: Vec<Offset>,
        /// The operations that reported them.
        operations: Vec<Index>,
    },
    /// Each operation must come before the next, and the last before the first.
    Cycle {
        /// The steps.
        cycle: Vec<Step>,
    },
}

/// A value at an offset, if one is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Sighting {
    pub offset: Option<Offset>,
    pub value: Value,
}

/// One operation of a cycle, and why it comes before the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Step {
    /// The operation.
    pub operation: Index,
    /// Why the next one comes later.
    pub before_next: Dependency,
}

/// Why one operation comes before another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Dependency {
    /// Its value precedes the other operation's value in a log.
    Ww,
    /// The other read its value.
    Wr,
    /// The same process did the other later.
    Process,
    /// It ended before the other began.
    Realtime,
}
