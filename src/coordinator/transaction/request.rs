//! The requests and responses of the transaction coordinator.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_config::pattern::Pattern;
use ottla_storage::producer_state::TxnVersion;

use super::state::{Producer, State, Transaction};
use crate::core::{TopicPartition, Unserved};

/// The value of a producer's `transactional.id` setting.
pub type TransactionalId = Arc<str>;

/// A request from a client or a broker to the transaction coordinator.
#[derive(Clone, Debug)]
pub enum Request {
    /// An operation on one transactional id.
    Of(TransactionalId, Operation),
    /// Lists all transactional ids that pass the filter, in one step. The broker sends
    /// [`Request::ListPage`] instead, because one long scan would delay other requests.
    List(ListFilter),
    /// Lists one page of transactional ids. The page starts after the given id, or at the beginning
    /// for `None`. Answered with [`Answer::Page`].
    ListPage(ListFilter, Option<TransactionalId>),
}

/// An operation on one transactional id.
#[derive(Clone, Debug)]
pub enum Operation {
    /// Registers a new producer for the id, or raises the current producer's epoch. Answered with
    /// [`Answer::Producer`].
    Init(Init),
    /// Adds partitions to the open transaction, and starts a transaction if none is open. Answered
    /// with [`Answer::Done`].
    Add(Partitions, TxnVersion),
    /// Checks whether the partitions are part of the open transaction. Answered with
    /// [`Answer::Missing`].
    Verify(Partitions),
    /// Commits or aborts the transaction. Answered with [`Answer::Producer`].
    End(End),
    /// Returns the id's state. Answered with [`Answer::Described`].
    Describe,
}

impl Operation {
    /// Gives an `Init` or `End` operation an unused producer id, so that the operation can be
    /// retried after [`TxnError::NeedsProducerId`].
    pub fn supply(&mut self, producer_id: i64) {
        if let Self::Init(Init { spare_id, .. }) | Self::End(End { spare_id, .. }) = self {
            *spare_id = Some(producer_id);
        }
    }
}

/// An `InitProducerId` request.
#[derive(Clone, Copy, Debug)]
pub struct Init {
    /// `transaction.timeout.ms`, as the client sent it.
    pub timeout_ms: i32,
    /// The producer's current id and epoch, if a running producer asks for a new epoch (KIP-360).
    /// `None` for a newly started producer.
    pub continues: Option<Producer>,
    /// An unused producer id. It is needed if the transactional id is new or its epochs are
    /// exhausted.
    pub spare_id: Option<i64>,
}

/// Partitions that a producer writes to.
#[derive(Clone, Debug)]
pub struct Partitions {
    /// The producer id and epoch in the request.
    pub producer: Producer,
    /// The partitions. The caller has checked that they exist.
    pub partitions: BTreeSet<TopicPartition>,
}

/// An `EndTxn` request.
#[derive(Clone, Copy, Debug)]
pub struct End {
    /// The producer id and epoch in the request.
    pub producer: Producer,
    /// True to commit, false to abort.
    pub is_commit: bool,
    /// The version of the transaction protocol, which follows from the request's version.
    pub version: TxnVersion,
    /// An unused producer id. It is needed if the producer's epochs are exhausted.
    pub spare_id: Option<i64>,
}

/// Selects the transactional ids to list. A field that is `None` matches all ids.
#[derive(Clone, Debug, Default)]
pub struct ListFilter {
    /// Lists only the transactional ids that are in one of these states.
    pub states: Option<Vec<State>>,
    /// Matches the transactional ids whose producer id is in this set.
    pub producer_ids: Option<Arc<BTreeSet<i64>>>,
    /// Matches the ids whose transaction start time (`started_at`) is more than this many
    /// milliseconds ago.
    pub older_than_ms: Option<i64>,
    /// A regular expression that the id must match.
    pub pattern: Option<Pattern>,
}

/// An entry in a `ListTransactions` response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// The transactional id.
    pub id: TransactionalId,
    /// The current producer id.
    pub producer_id: i64,
    /// The state of the latest transaction.
    pub state: State,
}

/// A successful response of the transaction coordinator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// The change is committed in the log.
    Done,
    /// The id and epoch that the producer must use from now on.
    Producer(Producer),
    /// The partitions that are not part of the open transaction.
    Missing(BTreeSet<TopicPartition>),
    /// The full state of the transactional id.
    Described(Box<Transaction>),
    /// The transactional ids that match the filter of a list request.
    Listed(Vec<Listed>),
    /// One page of the ids that pass the filter, and the id after which the next page starts.
    /// `None` marks the last page.
    Page(Vec<Listed>, Option<TransactionalId>),
}

/// The answer to a [`Request`].
pub type Response = Result<Answer, TxnError>;

/// Why a request is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnError {
    /// This broker cannot act as the coordinator right now, or the request's record was not
    /// committed in time.
    Unserved(Unserved),
    /// The coordinator needs a new producer id for this request. The broker must allocate one and
    /// submit the request again with it. Clients never see this error.
    NeedsProducerId,
    /// The transactional id is empty.
    EmptyId,
    /// The transactional id to describe does not exist.
    NotFound,
    /// The timeout is not positive, or above `transaction.max.timeout.ms`.
    InvalidTimeout,
    /// The transactional id is unknown, or the request's producer id differs from the stored
    /// producer id.
    WrongProducerId,
    /// The producer's epoch is not the current one.
    Fenced,
    /// There is no transaction to end, or it has already ended with the opposite outcome.
    InvalidState,
    /// The markers of the producer's previous transaction have not all been written yet.
    Concurrent,
    /// The transaction has so many partitions that its record would not fit in one batch.
    TooLarge,
    /// Creating the transactional id would exceed a limit on the state that the broker keeps for
    /// clients.
    NoRoom,
    /// No transaction begins in a read-only cluster, and none commits in a standby.
    ReadOnly,
}

impl From<Unserved> for TxnError {
    fn from(unserved: Unserved) -> Self {
        Self::Unserved(unserved)
    }
}
