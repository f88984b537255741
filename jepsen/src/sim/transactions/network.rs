//! The messages between clients and brokers, which arrive at once, late, twice or never.

use std::collections::BTreeMap;

use ottla::coordinator::transaction::request::{Operation, Response};
use ottla::coordinator::transaction::state::Producer;
use ottla_storage::producer_state::{MarkerAppend, TxnContext};

use super::plan::Shape;
use crate::rng::Rng;
use crate::sim::count::Counts;

/// One attempt of a client's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Call {
    /// The transactional id.
    pub(super) id: usize,
    /// The instance's unique number.
    pub(super) instance: u64,
    pub(super) attempt: u64,
    /// The transaction that the client is in, as a position in the ledger.
    pub(super) transaction: Option<usize>,
}

/// A write, by its index in the ledger, with the state that its leader noted before it asked the
/// coordinator.
#[derive(Clone, Copy, Debug)]
pub(super) struct Verification {
    pub(super) write: usize,
    pub(super) leader_epoch: i32,
    pub(super) context: TxnContext,
}

/// A request to the transaction coordinator.
#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) call: Call,
    pub(super) operation: Operation,
    /// Set if a partition's leader asks on the client's behalf.
    pub(super) verification: Option<Verification>,
}

/// An answer to a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Reply {
    Done,
    Producer(Producer),
    /// An error after which it sends the request again.
    Again,
    /// Any other error.
    Refused,
}

/// A marker for one log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Marker {
    pub(super) job: u64,
    pub(super) log: usize,
    pub(super) append: MarkerAppend,
    /// The number of transactions that its producer epoch had begun when the marker was decided.
    pub(super) begun: u64,
}

#[derive(Clone, Debug)]
pub(super) enum Message {
    Question(Question),
    /// `Produce` or `TxnOffsetCommit`.
    Write(Call, usize),
    /// The coordinator's answer to a leader.
    Verified(Call, Verification, Response),
    Reply(Call, Reply),
    Marker(Marker),
    /// The marker needs no further attempt.
    Marked(Marker),
}

/// Messages under way, by their time of arrival and then in the order of sending.
#[derive(Debug, Default)]
pub(super) struct Network {
    under_way: BTreeMap<(u64, u64), Message>,
    sent: u64,
    /// Nothing is lost, late or repeated any more.
    pub(super) is_healed: bool,
}

impl Network {
    pub(super) fn send(
        &mut self,
        now: u64,
        message: Message,
        shape: &Shape,
        rng: &mut Rng,
        counts: &mut Counts,
    ) {
        if self.is_healed {
            return self.put(now, message);
        }
        if rng.chance(shape.lose) {
            return counts.add("message lost");
        }
        if rng.chance(shape.repeat) {
            counts.add("message repeated");
            self.put(now + delay(rng), message.clone());
        }
        if rng.chance(shape.delay) {
            counts.add("message late");
            return self.put(now + delay(rng), message);
        }
        self.put(now, message);
    }

    fn put(&mut self, at: u64, message: Message) {
        self.sent += 1;
        self.under_way.insert((at, self.sent), message);
    }

    /// Removes and returns the messages that have arrived.
    pub(super) fn arrived(&mut self, now: u64) -> impl Iterator<Item = Message> + use<> {
        let until = if self.is_healed { u64::MAX } else { now + 1 };
        let later = self.under_way.split_off(&(until, 0));
        std::mem::replace(&mut self.under_way, later).into_values()
    }
}

/// A random delay, between the duration of one request and that of many transactions.
fn delay(rng: &mut Rng) -> u64 {
    let longest = 100 << rng.below(8);
    rng.below(longest)
}
