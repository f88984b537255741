//! What is asked of a transaction coordinator, and what it answers.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_config::pattern::Pattern;
use ottla_storage::producer_state::TxnVersion;

use super::state::{Producer, State, Transaction};
use crate::core::{TopicPartition, Unserved};

/// `transactional.id`.
pub type TransactionalId = Arc<str>;

/// What a client or a broker asks.
#[derive(Clone, Debug)]
pub enum Request {
    /// Something about one transactional id.
    Of(TransactionalId, Operation),
    /// Which ids are there? This looks at all of them in one step, so a node uses [`Request::ListPage`] instead.
    List(ListFilter),
    /// The same for a limited number of ids, from the first one or after this one. Answered with [`Answer::Page`].
    ListPage(ListFilter, Option<TransactionalId>),
}

/// What is asked about one transactional id.
#[derive(Clone, Debug)]
pub enum Operation {
    /// A producer takes the id over, or asks for its next epoch. Answered with [`Answer::Producer`].
    Init(Init),
    /// The partitions become part of the open transaction, or begin one. Answered with [`Answer::Done`].
    Add(Partitions, TxnVersion),
    /// Are the partitions part of the open transaction? Answered with [`Answer::Missing`].
    Verify(Partitions),
    /// Commit or abort. Answered with [`Answer::Producer`].
    End(End),
    /// Answered with [`Answer::Described`].
    Describe,
}

impl Operation {
    /// Gives it the producer id that [`TxnError::NeedsProducerId`] asked for.
    pub fn supply(&mut self, producer_id: i64) {
        if let Self::Init(Init { spare_id, .. }) | Self::End(End { spare_id, .. }) = self {
            *spare_id = Some(producer_id);
        }
    }
}

/// `InitProducerId`.
#[derive(Clone, Copy, Debug)]
pub struct Init {
    /// `transaction.timeout.ms`, as the client wrote it.
    pub timeout_ms: i32,
    /// Who the producer was so far, if it only wants a new epoch (KIP-360).
    pub continues: Option<Producer>,
    /// A producer id that nobody has, for a new transactional id or one whose epochs are used up.
    pub spare_id: Option<i64>,
}

/// Partitions that a producer writes to.
#[derive(Clone, Debug)]
pub struct Partitions {
    /// Who it claims to be.
    pub producer: Producer,
    /// All of them exist.
    pub partitions: BTreeSet<TopicPartition>,
}

/// `EndTxn`.
#[derive(Clone, Copy, Debug)]
pub struct End {
    /// Who the producer claims to be.
    pub producer: Producer,
    /// Commit, or abort.
    pub is_commit: bool,
    /// The protocol that the request's version stands for.
    pub version: TxnVersion,
    /// A producer id that nobody has, for when the epochs are used up.
    pub spare_id: Option<i64>,
}

/// Which ids to list; `None` takes all.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// Those in one of these states.
    pub states: Option<Vec<State>>,
    /// Those with one of these producer ids.
    pub producer_ids: Option<Arc<BTreeSet<i64>>>,
    /// Those whose last transaction began more than so many milliseconds ago.
    pub older_than_ms: Option<i64>,
    /// Those whose name matches.
    pub pattern: Option<Pattern>,
}

/// A transactional id in a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// Its name.
    pub id: TransactionalId,
    /// The producer id that it has now.
    pub producer_id: i64,
    /// How far its last transaction is.
    pub state: State,
}

/// What a coordinator says if it does not refuse.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// It is in the log, and committed.
    Done,
    /// Who the producer is from now on.
    Producer(Producer),
    /// The partitions that are not part of the open transaction.
    Missing(BTreeSet<TopicPartition>),
    /// All that is known of the id.
    Described(Box<Transaction>),
    /// The ids that pass the filter.
    Listed(Vec<Listed>),
    /// The ids of one page that pass the filter, and the id after which the next page starts, if there may be one.
    Page(Vec<Listed>, Option<TransactionalId>),
}

/// The answer to a [`Request`].
pub type Response = Result<Answer, TxnError>;

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnError {
    /// There is no shard to ask, or what it decided was not committed in time.
    Unserved(Unserved),
    /// Ask again with a spare producer id. No client hears of this.
    NeedsProducerId,
    /// The transactional id is empty.
    EmptyId,
    /// Nothing is known of the id that is to be described.
    NotFound,
    /// The timeout is not positive, or above `transaction.max.timeout.ms`.
    InvalidTimeout,
    /// The transactional id is not known, or has another producer id.
    WrongProducerId,
    /// The producer's epoch is not the current one.
    Fenced,
    /// There is no such transaction to end, or it has ended the other way.
    InvalidState,
    /// The markers of the last transaction are still being written.
    Concurrent,
    /// The transaction has more partitions than one batch of the log may name.
    TooLarge,
    /// The client holds too much state to add a transactional id.
    NoRoom,
}

impl From<Unserved> for TxnError {
    fn from(unserved: Unserved) -> Self {
        Self::Unserved(unserved)
    }
}
