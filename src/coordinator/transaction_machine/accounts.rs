//! Charges the memory of each transactional id to a client, so that the broker can limit the state
//! that clients create (decision 0053).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_telemetry::holdings::{Hold, Holdings, Kind, Size};

use crate::Caller;
use crate::transaction::request::{TransactionalId, TxnError};
use crate::transaction::state::Transaction;

/// The estimated memory for a transactional id's state, deadline and accounting entry. The id's
/// string is counted separately.
const ID_OVERHEAD_BYTES: usize = 550;
/// A transactional id is held in memory twice: in the map of states, and in the map of deadlines.
const ID_COPIES_IN_MEMORY: usize = 2;
/// The estimated memory that an open transaction uses for each partition that was added to it.
const MEMORY_BYTES_PER_PARTITION: usize = 64;

#[derive(Debug, Default)]
pub(super) struct TransactionMemoryUsage {
    holdings: Arc<Holdings>,
    all: BTreeMap<TransactionalId, Hold>,
}

impl TransactionMemoryUsage {
    pub(super) fn new(holdings: Arc<Holdings>) -> Self {
        Self {
            holdings,
            all: BTreeMap::new(),
        }
    }

    /// Fails with `NoRoom` if creating this transactional id would exceed a limit on the state that
    /// clients may create.
    pub(super) fn check_limit_allows_new_id(
        &self,
        id: &str,
        caller: &Caller,
    ) -> Result<(), TxnError> {
        let holder = caller.memory_account(&self.holdings);
        let admitted = holder.admit(Kind::TransactionalIds, estimate_memory_of_id(id, 0));
        admitted.map_err(|_| TxnError::NoRoom)
    }

    /// Updates the memory that is charged for the id. `transaction` is `None` if the id does not
    /// exist or has expired.
    pub(super) fn update_usage_of_id(
        &mut self,
        id: &TransactionalId,
        transaction: Option<&Transaction>,
    ) {
        let Some(transaction) = transaction else {
            self.all.remove(id);
            return;
        };
        let unclaimed = || {
            let holder = self.holdings.unknown();
            holder.hold(Kind::TransactionalIds, Size::ZERO)
        };
        let hold = self.all.entry(id.clone()).or_insert_with(unclaimed);
        hold.resize(estimate_memory_of_id(id, transaction.partitions.len()));
    }

    /// Counts the memory of the transactional id against the caller's limits, unless it already
    /// counts against some client's.
    pub(super) fn assign_owner_if_unknown(&mut self, id: &str, caller: &Caller) {
        if let Some(hold) = self.all.get_mut(id).filter(|it| it.is_unknown()) {
            hold.move_to(&caller.memory_account(&self.holdings));
        }
    }
}

fn estimate_memory_of_id(id: &str, partition_count: usize) -> Size {
    let bytes = ID_OVERHEAD_BYTES
        + ID_COPIES_IN_MEMORY * id.len()
        + MEMORY_BYTES_PER_PARTITION * partition_count;
    Size::one(bytes as u64)
}
