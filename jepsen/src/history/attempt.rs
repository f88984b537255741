//! Joins each operation's invocation with its completion, which is the form that checkers use.
//!
//! A [`History`] holds the clients' operations in the order in which they began. The builder
//! rejects anything that would make a history impossible to judge: a gap in the indexes, time that
//! goes back, a process that does two things at once or returns after its end, or a completion that
//! does not match its invocation.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use super::file::{ReadError, Reader};
use super::{
    Action, Datum, Index, Key, Kind, MicroOp, Name, Note, Offset, Operation, Process, Record, Value,
};

/// The time of an event. Moments are ordered by their indexes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Moment {
    /// The event's position in the history.
    pub index: Index,
    /// Nanoseconds since the start of the run.
    pub time: u64,
}

/// The outcome of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Outcome {
    /// It took effect.
    Ok,
    /// It had no effect.
    Fail,
    /// The outcome is unknown, or the operation never ended.
    Info,
}

/// A client's operation from beginning to end.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Attempt {
    /// Its beginning.
    pub invoked: Moment,
    /// Its end, if it ended.
    pub completed: Option<Moment>,
    pub outcome: Outcome,
    /// The client.
    pub process: u64,
    /// The action as recorded at its completion, or at its invocation if it never ended.
    pub action: Action,
    /// Keys that the client gained or lost meanwhile.
    pub rebalanced: Vec<Key>,
    /// The fields of its end that only some workloads have.
    pub fields: Vec<(Name, Datum)>,
}

impl Attempt {
    /// The index of its completion, or of its invocation if it never ended.
    pub(crate) fn index(&self) -> Index {
        self.completed.unwrap_or(self.invoked).index
    }

    /// Its parts; none if it neither sends nor polls.
    pub(crate) fn micro_ops(&self) -> &[MicroOp] {
        match &self.action {
            Action::MicroOps(_, micro_ops) => micro_ops,
            Action::Assign(_) | Action::Subscribe(_) | Action::Crash | Action::Other(..) => &[],
        }
    }

    /// The values that it sent, in order, with the offsets that the broker reported.
    pub(crate) fn sent(&self) -> impl Iterator<Item = (Key, Option<Offset>, Value)> {
        self.micro_ops()
            .iter()
            .filter_map(|micro_op| match micro_op {
                MicroOp::Send { key, offset, value } => Some((*key, *offset, *value)),
                MicroOp::Poll(_) => None,
            })
    }

    /// What it polled, in order.
    pub(crate) fn polled(&self) -> impl Iterator<Item = (Key, &[Record])> {
        let polls = self
            .micro_ops()
            .iter()
            .filter_map(|micro_op| match micro_op {
                MicroOp::Poll(polled) => polled.as_ref(),
                MicroOp::Send { .. } => None,
            });
        polls
            .flatten()
            .map(|(key, records)| (*key, records.as_slice()))
    }
}

/// The operations of all clients, in the order in which they began.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct History {
    attempts: Vec<Attempt>,
    is_cut_off: bool,
}

impl History {
    /// Reads a history file. The file name determines the format.
    ///
    /// # Errors
    /// The first line that is no operation, or that contradicts an earlier one.
    pub fn read(path: &Path) -> Result<Self, ReadError> {
        let mut reader = Reader::open(path)?;
        let mut builder = HistoryBuilder::default();
        while let Some(operation) = reader.next().transpose()? {
            let line = reader.line();
            builder
                .push(operation)
                .map_err(|source| ReadError::Disorder { line, source })?;
        }
        Ok(builder.finish())
    }

    /// The operations, with one entry each.
    pub(crate) fn attempts(&self) -> &[Attempt] {
        &self.attempts
    }

    /// Whether the run recorded its start but not its end, in which case not everything was read.
    pub(crate) fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }
}

/// Why an operation is invalid at its place in the history.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DisorderError {
    /// A line is missing or repeated.
    #[error("operation {} stands where {} is due: lines are missing, or in another order", found.0, expected.0)]
    Index {
        /// The next index.
        expected: Index,
        /// The index that was found.
        found: Index,
    },
    /// Events must be in real-time order.
    #[error("time {found} after {before}")]
    Time {
        /// The time of the line before.
        before: u64,
        /// The time that was found.
        found: u64,
    },
    /// A process may have only one open operation.
    #[error("process {process} begins something while something is open")]
    AlreadyOpen {
        /// The process's number.
        process: u64,
    },
    /// A completion has no invocation.
    #[error("process {process} ends something that it did not begin")]
    NotOpen {
        /// The process's number.
        process: u64,
    },
    /// An unknown outcome, or `:end-process?`, ends a process.
    #[error("process {process} comes back after its end")]
    Ended {
        /// The process's number.
        process: u64,
    },
    /// A completion does not match its invocation.
    #[error("what process {process} ends is not what it began")]
    Different {
        /// The process's number.
        process: u64,
    },
}

/// Joins invocations and completions as they are added.
#[derive(Debug, Default)]
pub struct HistoryBuilder {
    attempts: Vec<Attempt>,
    open: HashMap<u64, usize>,
    ended: HashSet<u64>,
    next_index: u64,
    last_time: u64,
    is_cut_off: bool,
}

/// The names of the first and the last event of a run of `ottla-fault`. No client performs them.
pub(crate) const BEGIN: &str = "begin-run";
/// See [`BEGIN`].
pub(crate) const END: &str = "end-run";

impl HistoryBuilder {
    /// Adds the next event.
    ///
    /// # Errors
    /// The event contradicts an earlier one. The builder is unusable afterwards.
    pub fn push(&mut self, operation: Operation) -> Result<(), DisorderError> {
        let moment = self.moment(&operation)?;
        let Process::Client(process) = operation.process else {
            if let Action::Other(name, _) = &operation.action {
                self.is_cut_off =
                    name.as_str() == BEGIN || (self.is_cut_off && name.as_str() != END);
            }
            return Ok(());
        };
        if self.ended.contains(&process) {
            return Err(DisorderError::Ended { process });
        }
        match operation.kind {
            Kind::Invoke => self.begin(process, moment, operation),
            Kind::Ok => self.end(process, moment, Outcome::Ok, operation),
            Kind::Fail => self.end(process, moment, Outcome::Fail, operation),
            Kind::Info => self.end(process, moment, Outcome::Info, operation),
        }
    }

    /// Returns the history. Operations that are still open keep an unknown outcome.
    pub fn finish(self) -> History {
        History {
            attempts: self.attempts,
            is_cut_off: self.is_cut_off,
        }
    }

    fn moment(&mut self, operation: &Operation) -> Result<Moment, DisorderError> {
        let expected = Index(self.next_index);
        if operation.index != expected {
            let found = operation.index;
            return Err(DisorderError::Index { expected, found });
        }
        if operation.time < self.last_time {
            return Err(DisorderError::Time {
                before: self.last_time,
                found: operation.time,
            });
        }
        self.next_index += 1;
        self.last_time = operation.time;
        Ok(Moment {
            index: operation.index,
            time: operation.time,
        })
    }

    fn begin(
        &mut self,
        process: u64,
        invoked: Moment,
        operation: Operation,
    ) -> Result<(), DisorderError> {
        if self.open.insert(process, self.attempts.len()).is_some() {
            return Err(DisorderError::AlreadyOpen { process });
        }
        self.attempts.push(Attempt {
            invoked,
            completed: None,
            outcome: Outcome::Info,
            process,
            action: operation.action,
            rebalanced: Vec::new(),
            fields: Vec::new(),
        });
        Ok(())
    }

    fn end(
        &mut self,
        process: u64,
        completed: Moment,
        outcome: Outcome,
        operation: Operation,
    ) -> Result<(), DisorderError> {
        let open = self.open.remove(&process);
        let attempt = open.and_then(|position| self.attempts.get_mut(position));
        let attempt = attempt.ok_or(DisorderError::NotOpen { process })?;
        if !is_same(&attempt.action, &operation.action) {
            return Err(DisorderError::Different { process });
        }
        attempt.completed = Some(completed);
        attempt.outcome = outcome;
        attempt.action = operation.action;
        let mut ends_process = outcome == Outcome::Info;
        for note in operation.notes {
            match note {
                Note::RebalanceLog(rebalances) => {
                    attempt.rebalanced = rebalances.into_iter().flatten().collect();
                }
                Note::EndProcess(ends) => ends_process |= ends,
                Note::Other(name, datum) => attempt.fields.push((name, datum)),
                Note::Error(_) | Note::SeekToBeginning(_) => {}
            }
        }
        if ends_process {
            self.ended.insert(process);
        }
        Ok(())
    }
}

/// Whether a completion describes the same request as its invocation. Results such as offsets may
/// differ.
fn is_same(asked: &Action, told: &Action) -> bool {
    match (asked, told) {
        (Action::MicroOps(asked_verb, asked), Action::MicroOps(told_verb, told)) => {
            asked_verb == told_verb
                && asked.len() == told.len()
                && asked.iter().map(sent).eq(told.iter().map(sent))
        }
        (Action::Assign(asked), Action::Assign(told))
        | (Action::Subscribe(asked), Action::Subscribe(told)) => asked == told,
        (Action::Crash, Action::Crash) => true,
        (Action::Other(asked, _), Action::Other(told, _)) => asked == told,
        _ => false,
    }
}

fn sent(micro_op: &MicroOp) -> Option<(Key, Value)> {
    match micro_op {
        MicroOp::Send { key, value, .. } => Some((*key, *value)),
        MicroOp::Poll(_) => None,
    }
}
