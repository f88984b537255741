//! Writes a transaction's marker to partitions that this broker leads.
//!
//! A marker counts as written once the in-sync replicas have it. In `__consumer_offsets`, the group
//! coordinator writes the marker, and applies the transaction's offset commits at the same time.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use ottla_coordinator::core::TopicPartition;
use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::{Pending, batch};
use ottla_metadata::{GROUP_TOPIC, PartitionIndex};
use ottla_replica::Replica;
use ottla_replica::request::{Acks, AskedBy, Batch, Produce, Request, Submission, Writer};
use ottla_storage::producer_state::MarkerAppend;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_wire::error_code::ErrorCode;

use crate::request::partitions::{TopicNameOrId, await_local_leader};
use crate::request::wait::{PendingResults, outcome_or_timeout};
use crate::{Broker, ToErrorCode as _};

/// How long the replication of a marker may take. After a timeout, the transaction's coordinator
/// sends the marker again.
const MARKER_REPLICATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The state of a marker's write to one partition: refused, submitted to the replica, or submitted
/// to the group coordinator.
enum MarkerWriteState {
    Refused(ErrorCode),
    InLog(Arc<Replica>),
    WithGroups(Pending<MarkerAppend>),
}

/// Writes the marker to all `partitions` concurrently, and returns an error code for each.
pub(crate) async fn write_markers(
    broker: &Broker,
    marker: &MarkerAppend,
    partitions: &[TopicPartition],
) -> Vec<ErrorCode> {
    let Ok(bytes) = batch::encode_marker(marker, clock::wall()) else {
        return vec![ErrorCode::UnknownServerError; partitions.len()];
    };
    let deadline = clock::mono().saturating_add(MARKER_REPLICATION_TIMEOUT);
    let wait = PendingResults::new(partitions.len());
    let mut begun = Vec::with_capacity(partitions.len());
    for (part, of) in partitions.iter().enumerate() {
        // Yield now and then. A transaction may have thousands of partitions, and other tasks share
        // this thread.
        tokio::task::coop::consume_budget().await;
        let leader = await_local_leader(broker, TopicNameOrId::Name(&of.topic), of.partition).await;
        let of_groups =
            PartitionIndex::from_wire(of.partition).filter(|_| *of.topic == *GROUP_TOPIC);
        begun.push(match (leader, of_groups) {
            (Err(code), _) => MarkerWriteState::Refused(code),
            (Ok(_), Some(index)) if super::is_leader_below_min_isr(broker, GROUP_TOPIC, index) => {
                MarkerWriteState::Refused(ErrorCode::NotEnoughReplicas)
            }
            (Ok(_), Some(index)) => {
                MarkerWriteState::WithGroups(broker.coordinators.ask(index, *marker))
            }
            (Ok(replica), None) => {
                submit_marker(
                    &replica,
                    marker,
                    &bytes,
                    deadline,
                    wait.register_pending_result(part),
                )
                .await;
                MarkerWriteState::InLog(replica)
            }
        });
    }
    let patience = deadline.since(clock::mono());
    let is_late = tokio::time::timeout(patience, wait.await_all_results())
        .await
        .is_err();
    let mut codes = Vec::with_capacity(begun.len());
    for (begun, outcome) in begun.into_iter().zip(wait.take_results()) {
        codes.push(match begun {
            MarkerWriteState::Refused(code) => code,
            MarkerWriteState::InLog(replica) => {
                if is_late {
                    replica.tick();
                }
                outcome_or_timeout(outcome).map_or_else(|error| error.code(), |_| ErrorCode::None)
            }
            MarkerWriteState::WithGroups(pending) => match pending.answer().await {
                Ok(()) => ErrorCode::None,
                Err(GroupError::Producer(error)) => error.code(),
                // The transaction coordinator does not expect a group coordinator's error codes.
                // `NotLeaderOrFollower` makes it retry.
                Err(_) => ErrorCode::NotLeaderOrFollower,
            },
        });
    }
    codes
}

/// Submits the marker to the replica. The marker is dropped if the replica's queue stays full until
/// `deadline`.
async fn submit_marker(
    replica: &Replica,
    marker: &MarkerAppend,
    bytes: &[u8],
    deadline: MonoMillis,
    by: AskedBy,
) {
    let mut submission = Submission::from(Request::Produce(Produce {
        batch: Batch {
            writer: Writer::Marker(marker.version),
            bytes: BytesMut::from(bytes),
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding: None,
            guard: None,
        },
        acks: Acks::All,
        deadline,
        by,
    }));
    let submitted = poll_fn(|task| replica.poll_submit(&mut submission, task.waker()));
    let _ = tokio::time::timeout(deadline.since(clock::mono()), submitted).await;
}
