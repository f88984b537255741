//! Verifies transactional batches. Before a batch opens a transaction in a partition, the
//! coordinator must confirm that the partition belongs to the transaction. Later requests on the
//! connection wait for the confirmation, so batches keep their order.
//!
//! If the opening batch fails with a retriable error, the producer's later batches must fail too. A
//! log accepts any sequence number from an unknown producer. If the log accepted a later batch,
//! every retry of the opening batch would be out of order.
//!
//! The opening batch may also be queued but not appended yet: the log is being created, repaired or
//! moved, or another thread is writing to the log. The later batches are then not refused, but wait
//! for the outcome of the opening batch.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;

use ottla_coordinator::core::TopicPartition;
use ottla_platform::collect::CollectTree as _;
use ottla_replica::Replica;
use ottla_replica::request::Writer;
use ottla_replica::view::View;
use ottla_storage::Sequence;
use ottla_storage::batch::{BatchHeader, BatchView};
use ottla_storage::producer_state::TxnVersion;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use super::{PartitionBatch, ResolvedRequest};
use crate::request::context::{Context, UnconfirmedBatch};
use crate::request::wait::PendingResults;
use crate::threads::purgatory::WakeCell;
use crate::transactions::{
    TransactionIdentity, VerificationError, begin_verification, verify_with_coordinator,
};

/// The first version whose producers understand `TRANSACTION_ABORTABLE`.
const FIRST_VERSION_WITH_TRANSACTION_ABORTABLE: i16 = 11;
/// The first `Produce` version in which a batch implicitly adds its partition to the transaction
/// (transaction version 2, KIP-890).
const FIRST_VERSION_WITH_TRANSACTIONS_V2: i16 = 12;
/// How often `await_batch_that_opens_transaction` checks whether the first batch of a transaction
/// was refused. Polling is needed because a refusal does not change the partition, and so does not
/// wake the tasks that watch the partition.
const FIRST_BATCH_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the batch's header if the batch is transactional.
pub(super) fn header_if_transactional(batch: &[u8]) -> Option<BatchHeader> {
    let header = *BatchView::parse(batch).ok()?.header();
    header.attributes().is_transactional().then_some(header)
}

/// Identifies the producer of a request's transactional batches, and fails if they name different
/// producers. Batches without a producer are ignored here, because validation refuses them.
pub(super) fn identify_producer(
    cx: &Context,
    transactional_id: &str,
    headers: &[BatchHeader],
) -> Result<Option<TransactionIdentity>, ErrorCode> {
    let mut producers = headers
        .iter()
        .filter_map(|it| it.producer_id().zip(it.producer_epoch()));
    let Some((producer, epoch)) = producers.next() else {
        return Ok(None);
    };
    if producers.any(|other| other != (producer, epoch)) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    Ok(Some(TransactionIdentity {
        transactional_id: transactional_id.into(),
        producer,
        epoch,
        version: if cx.version >= FIRST_VERSION_WITH_TRANSACTIONS_V2 {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
    }))
}

/// Returns the target replica and the base sequence of the batch, if the batch is transactional and
/// has not been refused.
fn transactional_target(batch: &PartitionBatch) -> Option<(&Arc<Replica>, Sequence)> {
    batch
        .target
        .as_ref()
        .ok()
        .zip(batch.sequence_in_transaction)
}

/// Whether every transactional batch continues a transaction that is open in its partition.
pub(super) fn are_all_transactions_already_open(resolved: &ResolvedRequest) -> bool {
    let Some(claim) = &resolved.claim else {
        return true;
    };
    let mut batches = resolved.batches.iter().filter_map(transactional_target);
    batches.all(|(replica, _)| is_transaction_open(replica, claim))
}

fn is_transaction_open(replica: &Replica, claim: &TransactionIdentity) -> bool {
    matches!(&**replica.view(), View::Led(led) if led.log.has_open_transaction(claim.producer, claim.epoch))
}

/// Verifies each transactional batch, asking the transaction coordinator where necessary. Each such
/// batch is either refused or marked `Writer::Verified`, which allows the batch to open a
/// transaction in the log.
pub(super) async fn verify_batches(cx: &Context, resolved: &mut ResolvedRequest) {
    let Some(claim) = &resolved.claim else { return };
    let mut asked = Vec::new();
    for batch in &mut resolved.batches {
        let Some((replica, sequence)) = transactional_target(batch) else {
            continue;
        };
        let replica = replica.clone();
        let topic = replica.topic().clone();
        await_batch_that_opens_transaction(cx, &replica, claim, resolved.deadline).await;
        let verification = match begin_verification(cx, &replica, claim).await {
            Ok(verification) => verification,
            Err(code) => {
                // `OFFSET_NOT_AVAILABLE` means that the log is still opening. Producers do not
                // expect that code. Send `NOT_ENOUGH_REPLICAS` instead, which makes them retry.
                let is_opening = code == ErrorCode::OffsetNotAvailable;
                batch.target = Err(if is_opening {
                    ErrorCode::NotEnoughReplicas
                } else {
                    code
                });
                continue;
            }
        };
        batch.writer = Writer::Verified(verification.leader_epoch, verification.context);
        let unsent = UnconfirmedBatch {
            writer: (claim.producer, claim.epoch, verification.leader_epoch),
            sequence,
            request: Weak::new(),
        };
        if verification.needs_coordinator {
            let of = TopicPartition {
                topic,
                partition: batch.partition,
            };
            asked.push((batch, of, replica, unsent));
        }
    }
    let partitions: BTreeSet<_> = asked.iter().map(|(_, of, ..)| of.clone()).collect_tree();
    let refusals = verify_with_coordinator(&cx.broker, claim, &partitions).await;
    let mut first_unsent = cx.connection.learned.first_unsent.borrow_mut();
    for (batch, of, replica, unsent) in asked {
        if let Some(why) = refusals.get(&of) {
            batch.target = Err(verification_error_code(cx, *why));
        }
        if batch
            .target
            .as_ref()
            .is_err_and(|code| !code.is_retriable())
        {
            first_unsent.remove(&replica.key());
            continue;
        }
        let first = first_unsent
            .entry(replica.key())
            .or_insert_with(|| unsent.clone());
        if !first.precedes(&unsent) {
            *first = unsent;
        } else if !is_transaction_open(&replica, claim) {
            batch.target = Err(ErrorCode::NotEnoughReplicas);
        }
    }
}

/// If an earlier batch on this connection is about to open the transaction in the partition, waits
/// for that batch. The wait ends when the transaction is open, when the earlier request has results
/// for all its partitions, or at `deadline`.
async fn await_batch_that_opens_transaction(
    cx: &Context,
    replica: &Arc<Replica>,
    claim: &TransactionIdentity,
    deadline: MonoMillis,
) {
    let request = {
        let first_unsent = cx.connection.learned.first_unsent.borrow();
        first_unsent
            .get(&replica.key())
            .and_then(|first| first.request.upgrade())
    };
    let Some(request) = request else { return };
    let changed = Arc::new(WakeCell::default());
    let _watching = replica.watch(changed.clone());
    let mut timer = None;
    std::future::poll_fn(|task| {
        changed.register_waker(task.waker());
        let now = clock::mono();
        if request.has_all_results() || is_transaction_open(replica, claim) || now >= deadline {
            return Poll::Ready(());
        }
        let next = now.saturating_add(FIRST_BATCH_POLL_INTERVAL).min(deadline);
        timer = Some(cx.core.timer(next, task.waker().clone()));
        Poll::Pending
    })
    .await;
}

/// If the batch opens a transaction in the partition, remembers `request`, so that later batches
/// can wait for the request's outcome.
pub(super) fn track_batch_if_it_opens_transaction(
    cx: &Context,
    batch: &PartitionBatch,
    request: &Arc<PendingResults>,
) {
    let Some((replica, sequence)) = transactional_target(batch) else {
        return;
    };
    let mut first_unsent = cx.connection.learned.first_unsent.borrow_mut();
    if let Some(first) = first_unsent.get_mut(&replica.key())
        && first.sequence == sequence
    {
        first.request = Arc::downgrade(request);
    }
}

/// Called when the batch `batch` is answered with `code`. A connection's later batches for a
/// partition wait for the batch that opens the transaction there. This ends that wait if `batch` is
/// a submitted transactional batch that the client will not retry.
pub(super) fn untrack_batch_unless_retriable(
    cx: &Context,
    batch: &PartitionBatch,
    code: ErrorCode,
) {
    if let Some((replica, _)) = transactional_target(batch).filter(|_| !code.is_retriable()) {
        let first_unsent = &cx.connection.learned.first_unsent;
        first_unsent.borrow_mut().remove(&replica.key());
    }
}

fn verification_error_code(cx: &Context, why: VerificationError) -> ErrorCode {
    match why {
        VerificationError::Concurrent if cx.version >= FIRST_VERSION_WITH_TRANSACTIONS_V2 => {
            ErrorCode::ConcurrentTransactions
        }
        // `NOT_ENOUGH_REPLICAS` makes the producer retry, without looking for another leader.
        VerificationError::NoAnswer | VerificationError::Concurrent => ErrorCode::NotEnoughReplicas,
        VerificationError::NotAdded if cx.version >= FIRST_VERSION_WITH_TRANSACTION_ABORTABLE => {
            ErrorCode::TransactionAbortable
        }
        VerificationError::NotAdded => ErrorCode::InvalidTxnState,
        VerificationError::Refused(code) => code,
    }
}
