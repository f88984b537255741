//! Connects the transaction coordinator's state machine (`Shard`) to the runtime. This module
//! encodes and decodes the records of `__transaction_state`, enforces the limits on clients'
//! transactional ids, and logs transaction timeouts.

mod accounts;
mod codec;

use std::sync::Arc;

use ottla_config::TransactionConfig;
use ottla_metadata::TRANSACTION_TOPIC;
use ottla_storage::batch::BatchView;
use ottla_storage::producer_state::TxnContext;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::holdings::Holdings;

use super::Caller;
use super::batch::{self, UnreadableError, UnwritableError};
use super::core::AskId;
use super::runtime::{Encoded, Machine, Output};
use super::transaction::request::{Operation, Request, Response};
use super::transaction::shard::{Action, Cx, Event, Markers, Record, Shard};
use accounts::TransactionMemoryUsage;

/// The transaction coordinator for one partition of `__transaction_state`.
#[derive(Debug, Default)]
pub struct TransactionMachine {
    shard: Shard,
    actions: Vec<Action>,
    accounts: TransactionMemoryUsage,
}

impl Machine for TransactionMachine {
    const TOPIC: &'static str = TRANSACTION_TOPIC;
    const SUBJECT: &'static str = "transactions";
    const THREAD: &'static str = "transactions";

    type Settings = TransactionConfig;
    type Request = Request;
    type Response = Response;
    type Work = Markers;

    fn counting_in(holdings: &Arc<Holdings>) -> Self {
        Self {
            accounts: TransactionMemoryUsage::new(holdings.clone()),
            ..Self::default()
        }
    }

    fn replay(&mut self, batch: &BatchView<'_>) -> Result<(), UnreadableError> {
        batch::replay(batch, &mut |record: Record| {
            self.accounts
                .update_usage_of_id(&record.id, record.value.as_ref());
            self.shard.replay(record);
        })
    }

    fn list(&self, cx: &Cx<'_>, request: &Request) -> Option<Response> {
        match request {
            Request::List(filter) => Some(Ok(self.shard.list_ids(filter, cx.wall))),
            Request::ListPage(filter, after) => {
                Some(Ok(self.shard.list_page(filter, after.as_deref(), cx.wall)))
            }
            Request::Of(..) => None,
        }
    }

    fn start(&mut self, cx: &Cx<'_>) -> usize {
        self.shard.start(cx, &mut self.actions);
        self.shard.id_count()
    }

    fn handle(&mut self, cx: &Cx<'_>, event: Event) {
        self.shard.handle(cx, event, &mut self.actions);
    }

    fn handle_request(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        request: Request,
        caller: Option<&Caller>,
    ) {
        let (Some(caller), Request::Of(id, operation)) = (caller, &request) else {
            return self.handle(cx, Event::Ask(ask, request));
        };
        let id = id.clone();
        let is_new =
            matches!(operation, Operation::Init(_)) && self.shard.find_transaction(&id).is_none();
        if is_new && let Err(error) = self.accounts.check_limit_allows_new_id(&id, caller) {
            return self.actions.push(Action::Answer(ask, Err(error)));
        }
        self.handle(cx, Event::Ask(ask, request));
        self.accounts
            .update_usage_of_id(&id, self.shard.find_transaction(&id));
        self.accounts.assign_owner_if_unknown(&id, caller);
    }

    fn work_done(&mut self, cx: &Cx<'_>, markers: Markers) {
        self.shard
            .markers_written(cx, &markers.id, &mut self.actions);
    }

    fn flush(&mut self, cx: &Cx<'_>) -> Result<Vec<Output<Self>>, UnwritableError> {
        self.shard.flush(&mut self.actions);
        let mut outputs = Vec::with_capacity(self.actions.len());
        for action in self.actions.drain(..) {
            if let Action::Append(_, records) = &action {
                for Record { id, .. } in records {
                    self.accounts
                        .update_usage_of_id(id, self.shard.find_transaction(id));
                }
            }
            match action {
                Action::Append(id, records) => outputs.push(Output::Append(Encoded {
                    id,
                    bytes: batch::encode(&records, cx.wall)?,
                    record_count: records.len(),
                    txn: TxnContext::default(),
                })),
                Action::Answer(ask, response) => outputs.push(Output::Answer(ask, response)),
                Action::WriteMarkers(markers) => outputs.push(Output::Work(markers)),
                Action::TimedOut(id) if cx.image.mirrors().standby().is_some() => tracing::info!(
                    transactional_id = &*id,
                    "transactions: aborted an open transaction, because the cluster has become a standby"
                ),
                Action::TimedOut(id) => tracing::info!(
                    transactional_id = &*id,
                    "transactions: aborted a transaction that was open for longer than its transaction.timeout.ms"
                ),
            }
        }
        Ok(outputs)
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        self.shard.next_deadline()
    }

    fn end(self) -> Vec<(AskId, Response)> {
        Vec::new()
    }
}
