//! The history of a run: the clients' requests, the answers, and their times.
//!
//! A history is a sequence of [`Operation`]s in real-time order. Its file format is Jepsen's, so
//! that others can judge the same run with their own tools. Each line is one EDN map or one JSON
//! object.
//!
//! - `index` is dense from 0 and `time` never goes back: [`History`] refuses anything else.
//! - A process has one open operation; after `info` (or `:end-process?`) its number never comes
//!   back, because a process stands for one producer and consumer.
//! - Bad input gives an error with its line number. No file content causes a panic.
//!
//! The types are deliberately separate from those of the log, so that the checker shares no code
//! with the system under test.

mod attempt;
mod codec;
mod datum;
mod edn;
mod file;
mod json;
#[cfg(test)]
mod tests;

pub(crate) use attempt::{Attempt, BEGIN, END, Moment, Outcome};
pub use attempt::{DisorderError, History, HistoryBuilder};
pub use codec::Problem;
pub use datum::{Datum, Name};
pub use edn::SyntaxError;
pub use file::{Format, ReadError, Reader, Writer};

/// The name of the operation that asks for a key's high watermark and last stable offset.
pub(crate) const OFFSETS: &str = "offsets";
/// The name of the operation that lists the keys of the copy workload.
pub(crate) const LEVELS: &str = "levels";
/// The operations of the queue workload.
pub(crate) const BORROW: &str = "borrow";
pub(crate) const ACKNOWLEDGE: &str = "acknowledge";
pub(crate) const DEAD_LETTERS: &str = "dead-letters";

/// A partition, by its number in the history. Only the harness knows its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct Key(pub u64);

/// The position of a record in one key's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct Offset(pub u64);

/// What a record holds; a key never gets the same value twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct Value(pub i64);

/// The position of an operation in its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize)]
pub struct Index(pub u64);

/// One event: an operation begins, or it ends.
#[derive(Clone, Debug, PartialEq)]
pub struct Operation {
    /// Its position in the history.
    pub index: Index,
    /// Nanoseconds since the start of the run.
    pub time: u64,
    /// Whether the operation begins or ends.
    pub kind: Kind,
    /// The process that ran the operation.
    pub process: Process,
    /// What was done: Jepsen's `:f` and `:value`.
    pub action: Action,
    /// The optional fields, in the order of the file.
    pub notes: Vec<Note>,
}

/// Whether an operation begins, and how it ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Kind {
    /// It begins.
    Invoke,
    /// It took effect.
    Ok,
    /// It had no effect and never will.
    Fail,
    /// Its outcome is unknown. It may take effect at any later time, or never.
    Info,
}

/// The actor of an operation.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum Process {
    /// One producer and consumer.
    Client(u64),
    /// Anything else, such as `:nemesis`: kept in the file, not judged.
    Other(Name),
}

/// What an operation does.
#[derive(Clone, Debug, PartialEq)]
pub enum Action {
    /// Replaces the consumer's partitions by these.
    Assign(Vec<Key>),
    /// Subscribes to the topics of these keys. The group assigns the keys to its members.
    Subscribe(Vec<Key>),
    /// Sends and polls.
    MicroOps(Verb, Vec<MicroOp>),
    /// The client was discarded.
    Crash,
    /// A fault, or an inspection of the cluster.
    Other(Name, Datum),
}

/// Which micro-operations an operation holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Verb {
    /// Sends only.
    Send,
    /// Polls only.
    Poll,
    /// Both, in one transaction if the run has transactions.
    Txn,
}

/// A part of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MicroOp {
    /// A record for one key, with its offset if that is known.
    Send {
        /// The partition that the record was sent to.
        key: Key,
        /// The record's offset, if the broker reported it.
        offset: Option<Offset>,
        value: Value,
    },
    /// What a poll returned by key; `None` if it never ran.
    Poll(Option<Vec<(Key, Vec<Record>)>>),
}

/// A record as a consumer saw it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Record {
    pub offset: Offset,
    pub value: Value,
}

/// An optional field of an operation.
#[derive(Clone, Debug, PartialEq)]
pub enum Note {
    /// The reason why the operation failed, or why its outcome is unknown.
    Error(Datum),
    /// The keys of each rebalance that happened during the operation.
    RebalanceLog(Vec<Vec<Key>>),
    /// The assignment starts at the beginning of its keys.
    SeekToBeginning(bool),
    /// The process ends although its operation's outcome is known.
    EndProcess(bool),
    /// A field that only its workload's checker reads, if any checker does.
    Other(Name, Datum),
}
