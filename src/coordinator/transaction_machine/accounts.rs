//! Charges the memory of one shard's transactional ids to clients, in the ledger of clients' state (decision 0053).

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_telemetry::holdings::{Hold, Holdings, Kind, Size};

use crate::Caller;
use crate::transaction::request::{TransactionalId, TxnError};
use crate::transaction::state::Transaction;

/// The memory use of an id's state, deadline and ledger entry, without its name.
const ID_BYTES: usize = 550;
/// An id's name may be in memory twice, because its state and its deadline can keep the strings of different requests.
const NAME_COPIES: usize = 2;
/// The memory of each partition of an open transaction.
const PARTITION_BYTES: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Accounts {
    holdings: Arc<Holdings>,
    all: BTreeMap<TransactionalId, Hold>,
}

impl Accounts {
    pub(super) fn new(holdings: Arc<Holdings>) -> Self {
        Self {
            holdings,
            all: BTreeMap::new(),
        }
    }

    /// Whether the caller may create this id.
    pub(super) fn admit(&self, id: &str, caller: &Caller) -> Result<(), TxnError> {
        let holder = caller.holder(&self.holdings);
        let admitted = holder.admit(Kind::TransactionalIds, size(id, 0));
        admitted.map_err(|_| TxnError::NoRoom)
    }

    /// Updates the memory that is charged for the id. `transaction` is `None` if the id does not exist or has expired.
    pub(super) fn update(&mut self, id: &TransactionalId, transaction: Option<&Transaction>) {
        let Some(transaction) = transaction else {
            self.all.remove(id);
            return;
        };
        let unclaimed = || {
            let holder = self.holdings.unknown();
            holder.hold(Kind::TransactionalIds, Size::ZERO)
        };
        let hold = self.all.entry(id.clone()).or_insert_with(unclaimed);
        hold.resize(size(id, transaction.partitions.len()));
    }

    /// Charges the id to the caller, unless it is already charged to a client.
    pub(super) fn charge_if_unowned(&mut self, id: &str, caller: &Caller) {
        if let Some(hold) = self.all.get_mut(id).filter(|it| it.is_unknown()) {
            hold.move_to(&caller.holder(&self.holdings));
        }
    }
}

fn size(id: &str, partition_count: usize) -> Size {
    let bytes = ID_BYTES + NAME_COPIES * id.len() + PARTITION_BYTES * partition_count;
    Size::one(bytes as u64)
}
