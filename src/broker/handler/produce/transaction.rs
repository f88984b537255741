//! The batches of a produce request that belong to a transaction: those that begin it in their partition are verified first.
//!
//! Later requests of the connection wait, so batches keep their order. If a first batch has to be sent again, the ones behind it
//! are refused: a log that does not know the producer would take any sequence, and the first batch would be lost.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_storage::Sequence;
use ottla_storage::batch::{BatchHeader, BatchView};
use ottla_storage::producer_state::TxnVersion;

use super::{Part, Plan};
use crate::broker::context::{Context, Unsent};
use crate::broker::transactions::{Claim, Unverified, begin_verification, confirm};
use crate::coordinator::core::TopicPartition;
use crate::replica::Replica;
use crate::replica::request::Writer;
use crate::replica::view::View;
use crate::wire::error_code::ErrorCode;

/// From here on producers know `TRANSACTION_ABORTABLE`.
const ABORTABLE_SINCE: i16 = 11;
/// From here on a batch adds its partition to the transaction.
const VERSION_2_SINCE: i16 = 12;

/// The header of a batch that belongs to a transaction.
pub(super) fn header_of(batch: &[u8]) -> Option<BatchHeader> {
    let header = *BatchView::parse(batch).ok()?.header();
    header.attributes().is_transactional().then_some(header)
}

/// The one producer of a request's transactional batches. Batches that name none are refused by their checks.
pub(super) fn claim(
    cx: &Context,
    transactional_id: &str,
    headers: &[BatchHeader],
) -> Result<Option<Claim>, ErrorCode> {
    let mut producers = headers
        .iter()
        .filter_map(|it| it.producer_id().zip(it.producer_epoch()));
    let Some((producer, epoch)) = producers.next() else {
        return Ok(None);
    };
    if producers.any(|other| other != (producer, epoch)) {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    Ok(Some(Claim {
        transactional_id: transactional_id.into(),
        producer,
        epoch,
        version: if cx.version >= VERSION_2_SINCE {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        },
    }))
}

/// The partition and the first sequence of a transactional batch that is to be appended.
fn transactional(part: &Part) -> Option<(&Arc<Replica>, Sequence)> {
    part.target.as_ref().ok().zip(part.sequence_in_transaction)
}

/// Whether every transactional batch continues a transaction that is open in its partition.
pub(super) fn is_verified(plan: &Plan) -> bool {
    let Some(claim) = &plan.claim else {
        return true;
    };
    plan.parts.iter().filter_map(transactional).all(|(replica, _)| {
        matches!(&**replica.view(), View::Led(led) if led.log.has_open_transaction(claim.producer, claim.epoch))
    })
}

/// Gives each transactional batch what its log will ask for, or refuses it.
pub(super) async fn verify(cx: &Context, plan: &mut Plan) {
    let Some(claim) = &plan.claim else { return };
    let mut asked = Vec::new();
    for part in &mut plan.parts {
        let Some((replica, sequence)) = transactional(part) else {
            continue;
        };
        let (key, topic) = (replica.key(), replica.topic().clone());
        let verification = match begin_verification(cx, replica, claim).await {
            Ok(verification) => verification,
            Err(code) => {
                part.target = Err(code);
                continue;
            }
        };
        part.writer = Writer::Verified(verification.leader_epoch, verification.context);
        let unsent = Unsent {
            writer: (claim.producer, claim.epoch, verification.leader_epoch),
            sequence,
        };
        if verification.needs_coordinator {
            let of = TopicPartition {
                topic,
                partition: part.partition,
            };
            asked.push((part, of, key, unsent));
        }
    }
    let partitions: BTreeSet<_> = asked.iter().map(|(_, of, ..)| of.clone()).collect();
    let refusals = confirm(&cx.broker, claim, &partitions).await;
    let mut first_unsent = cx.connection.learned.first_unsent.borrow_mut();
    for (part, of, key, unsent) in asked {
        let earlier = first_unsent.remove(&key);
        let earlier =
            earlier.filter(|it| it.writer == unsent.writer && it.sequence < unsent.sequence);
        let refusal = refusals.get(&of).copied();
        let is_sent_again = matches!(refusal, Some(Unverified::NoAnswer | Unverified::Concurrent));
        first_unsent.extend(
            earlier
                .or_else(|| is_sent_again.then_some(unsent))
                .map(|it| (key, it)),
        );
        if let Some(code) = refusal
            .map(|why| code(cx, why))
            .or_else(|| earlier.map(|_| ErrorCode::OutOfOrderSequenceNumber))
        {
            part.target = Err(code);
        }
    }
}

fn code(cx: &Context, why: Unverified) -> ErrorCode {
    match why {
        Unverified::Concurrent if cx.version >= VERSION_2_SINCE => {
            ErrorCode::ConcurrentTransactions
        }
        // Every producer sends the batch again after this one, without looking for another leader.
        Unverified::NoAnswer | Unverified::Concurrent => ErrorCode::NotEnoughReplicas,
        Unverified::NotAdded if cx.version >= ABORTABLE_SINCE => ErrorCode::TransactionAbortable,
        Unverified::NotAdded => ErrorCode::InvalidTxnState,
        Unverified::Refused(code) => code,
    }
}
