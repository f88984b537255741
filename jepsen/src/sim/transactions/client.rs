//! One instance of a transactional producer, with one request under way at a time.
//!
//! It is less careful than a stock client: after a refusal it may go on writing, commit, or abort
//! what it has asked to commit.

use std::collections::BTreeSet;

use ottla::coordinator::transaction::request::{End, Init, Operation, Partitions};
use ottla::coordinator::transaction::state::Producer;
use ottla_storage::producer_state::TxnVersion;

use super::ledger::Ledger;
use super::log::{OFFSETS, name_of};
use super::network::{Call, Message, Question, Reply};
use crate::rng::Rng;

/// The longest `transaction.timeout.ms` of a client.
pub(super) const TIMEOUT_MAX: u64 = 8_000;
/// How long it waits for an answer before it asks again.
const REQUEST_TIMEOUT: u64 = 500;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Request {
    Init,
    /// Adds a log to the transaction, in version 1.
    Add(usize),
    /// A write, by its index in the ledger.
    Write(usize),
    End {
        is_commit: bool,
    },
}

#[derive(Debug)]
pub(super) struct Client {
    /// The last attempt.
    pub(super) call: Call,
    version: TxnVersion,
    timeout_ms: i32,
    producer: Option<Producer>,
    /// The request that it repeats until it succeeds, is refused, or is abandoned.
    request: Option<Request>,
    waits_until: u64,
    /// The next sequence in each data partition.
    sequences: [i32; OFFSETS],
    added: BTreeSet<usize>,
    /// Whether a write of its transaction was acknowledged.
    has_written: bool,
    /// Whether it needs a new epoch, because it cannot know whether a sequence number was used.
    has_gap: bool,
}

impl Client {
    pub(super) fn new(id: usize, instance: u64, version: TxnVersion, rng: &mut Rng) -> Self {
        Self {
            call: Call {
                id,
                instance,
                attempt: 0,
                transaction: None,
            },
            version,
            timeout_ms: i32::try_from(TIMEOUT_MAX - rng.below(7_000)).unwrap_or(1),
            producer: None,
            request: Some(Request::Init),
            waits_until: 0,
            sequences: [0; OFFSETS],
            added: BTreeSet::new(),
            has_written: false,
            has_gap: false,
        }
    }

    /// Returns the client's next message, or `None` while it waits.
    pub(super) fn step(&mut self, now: u64, ledger: &mut Ledger, rng: &mut Rng) -> Option<Message> {
        if now < self.waits_until {
            return None;
        }
        let request = match self.request {
            Some(request) => request,
            None => self.choose(ledger, rng)?,
        };
        self.request = Some(request);
        self.waits_until = now + REQUEST_TIMEOUT;
        self.call.attempt += 1;
        let operation = match request {
            Request::Write(write) => return Some(Message::Write(self.call, write)),
            Request::Init => Operation::Init(Init {
                timeout_ms: self.timeout_ms,
                continues: self.producer,
                spare_id: None,
            }),
            Request::Add(log) => {
                let partitions = Partitions {
                    producer: self.producer?,
                    partitions: [name_of(log)].into(),
                };
                Operation::Add(partitions, self.version)
            }
            Request::End { is_commit } => {
                ledger.end_asked(self.call.transaction?, is_commit);
                Operation::End(End {
                    producer: self.producer?,
                    is_commit,
                    version: self.version,
                    spare_id: None,
                })
            }
        };
        Some(Message::Question(Question {
            call: self.call,
            operation,
            verification: None,
        }))
    }

    fn choose(&mut self, ledger: &mut Ledger, rng: &mut Rng) -> Option<Request> {
        let producer = self.producer?;
        let begin = || ledger.begin(self.call.id, producer, self.version);
        let transaction = self.call.transaction.unwrap_or_else(begin);
        self.call.transaction = Some(transaction);
        if rng.chance(if self.has_written { 35 } else { 3 }) {
            let is_commit = self.has_written && rng.chance(75);
            return Some(Request::End { is_commit });
        }
        let log = match self.added.iter().nth(rng.index(self.added.len() + 1)) {
            Some(added) => *added,
            None => rng.index(OFFSETS + 1),
        };
        if self.version == TxnVersion::V1 && !self.added.contains(&log) {
            return Some(Request::Add(log));
        }
        let sequence = self.sequences.get_mut(log).map_or(0, |next| {
            *next += 1;
            *next - 1
        });
        Some(Request::Write(ledger.write(transaction, log, sequence)))
    }

    /// Handles the answer to the last attempt. Returns whether the client continues to run.
    pub(super) fn hear(&mut self, reply: Reply, rng: &mut Rng) -> bool {
        let Some(request) = self.request else {
            return true;
        };
        self.waits_until = 0;
        // Advance the attempt number, so that a duplicate of this answer is ignored.
        self.call.attempt += 1;
        match (request, reply) {
            (_, Reply::Again) => {}
            (Request::Init, Reply::Refused) => return false,
            (_, Reply::Refused) => {
                self.give_up(rng);
            }
            (_, Reply::Producer(producer)) => self.continue_as(producer),
            (Request::Add(log), Reply::Done) => {
                self.added.insert(log);
                self.request = None;
            }
            (_, Reply::Done) => {
                self.has_written = true;
                self.request = None;
            }
        }
        true
    }

    /// Ends the current transaction, and continues with this producer id and epoch.
    fn continue_as(&mut self, producer: Producer) {
        if self.producer.replace(producer) != Some(producer) {
            self.sequences = [0; OFFSETS];
            self.has_gap = false;
        }
        self.call.transaction = None;
        self.added.clear();
        self.has_written = false;
        self.request = self.has_gap.then_some(Request::Init);
    }

    /// Abandons the current request, whose copies may still arrive. Returns whether there was one.
    pub(super) fn give_up(&mut self, rng: &mut Rng) -> bool {
        let abort = Request::End { is_commit: false };
        self.request = match self.request {
            None | Some(Request::Init) => return false,
            Some(Request::End { is_commit: true }) if rng.chance(50) => Some(abort),
            Some(Request::End { .. }) => Some(Request::Init),
            Some(request) => {
                self.has_gap |= matches!(request, Request::Write(_));
                [None, Some(abort), Some(abort), Some(Request::Init)][rng.index(4)]
            }
        };
        self.waits_until = 0;
        self.call.attempt += 1;
        true
    }
}
