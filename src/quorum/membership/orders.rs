//! Carries out an operator's requests (*orders*) to add a voter, remove a voter or transfer the
//! leadership.
//!
//! An order to add or remove a voter is first stored in that node's metadata record, in the field
//! `seat`. The request then waits until the membership has changed. If the leadership moves
//! meanwhile, the new leader makes the change.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use ottla_controller::QuorumView;
use ottla_controller::command::AlterNodes;
use ottla_metadata::BrokerId;
use ottla_metadata::node::Seat;
use ottla_raft::Metrics;
use ottla_raft::members::{Order, OrderError};
use tokio::time::{Instant, sleep, timeout};

use super::MembershipManager;
use super::registry::AlterNodesError;
use crate::broker_id;

/// The name of this module's logger. Operators' settings refer to it, so it keeps the module's
/// former path.
const LOG_TARGET: &str = "ottla_quorum::keeper::orders";

/// The polling interval while an operator's request to change the voters or the leader is in
/// progress.
pub(super) const ORDER_POLL_INTERVAL: Duration = Duration::from_millis(10);
const ORDER_TIMEOUT: Duration = Duration::from_secs(15);
/// If an operator's request fails because a quorum member seems to be behind, it is retried for
/// this long. To a new leader, even a healthy member seems to be behind until it has answered a
/// Raft call, which it does within this time.
const ORDER_RETRY_WINDOW: Duration = Duration::from_millis(600);

/// The handle through which the rest of the node reads the quorum's status and requests changes of
/// the voters or the leader.
#[derive(Clone)]
pub struct QuorumHandle(pub(crate) Arc<MembershipManager>);

impl fmt::Debug for QuorumHandle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.raft.fmt(f)
    }
}

impl QuorumView for QuorumHandle {
    fn metrics(&self) -> Metrics {
        self.0.raft.metrics()
    }

    fn leader(&self) -> Option<BrokerId> {
        self.0.raft.leader().and_then(broker_id)
    }

    fn write_age(&self) -> Duration {
        self.0.raft.write_age()
    }

    fn order(&self, order: Order) -> Pin<Box<dyn Future<Output = Result<(), OrderError>> + Send>> {
        let manager = self.0.clone();
        let done = self.0.runtime.spawn(async move {
            timeout(ORDER_TIMEOUT, manager.execute_order(order))
                .await
                .ok()
        });
        Box::pin(async {
            done.await
                .ok()
                .flatten()
                .unwrap_or(Err(OrderError::OutcomeUnknown))
        })
    }
}

impl QuorumHandle {
    /// If this node is the leader and has a suitable successor, tries to transfer the leadership.
    /// Called before a shutdown.
    pub async fn transfer_leadership_at_shutdown(self) {
        let metrics = self.metrics();
        let (seating, _) = self.0.voter_selection_input();
        let successor = seating.successor(&metrics);
        let Some(to) = successor.filter(|_| metrics.leader == Some(metrics.node)) else {
            return;
        };
        if self.0.raft.transfer(to).await.is_ok() {
            tracing::info!(target: LOG_TARGET, "stopping: transferred the quorum's leadership to node {to}");
        } else {
            tracing::info!(
                target: LOG_TARGET,
                "stopping: could not transfer the quorum's leadership to node {to}, so the voters will elect a leader"
            );
        }
    }
}

impl MembershipManager {
    async fn execute_order(&self, order: Order) -> Result<(), OrderError> {
        let only_order = self.order_lock.lock().await;
        let check = async || {
            self.raft
                .barrier()
                .await
                .map_err(|_| OrderError::NotLeader)?;
            let (seating, _) = self.voter_selection_input();
            order.check(&self.raft.metrics(), &seating)
        };
        let heard_by = Instant::now() + ORDER_RETRY_WINDOW;
        let node = loop {
            match check().await {
                // Retry for a moment, because right after an election or another change, a healthy
                // member can seem to be behind.
                Err(
                    OrderError::Behind(_)
                    | OrderError::CostsMajority
                    | OrderError::NoSuccessor
                    | OrderError::InProgress,
                ) if Instant::now() < heard_by => sleep(ORDER_POLL_INTERVAL).await,
                checked => break checked?,
            }
        };
        let seat = match order {
            Order::Add { .. } => Seat::Pinned,
            Order::Remove { .. } => Seat::Withdrawn,
            Order::Transfer { .. } => return self.raft.transfer(node).await,
        };
        let id = broker_id(node).ok_or(OrderError::NotAMember(node))?;
        self.alter_nodes(AlterNodes::Seats(vec![(id, seat)]))
            .await
            .map_err(|error| match error {
                AlterNodesError::Refused(_) => OrderError::Unsupported,
                AlterNodesError::Unanswered(_) => OrderError::OutcomeUnknown,
            })?;
        drop(only_order);
        self.wake.notify_one();
        loop {
            let metrics = self.raft.metrics();
            let is_settled =
                metrics.voter_sets.len() == 1 && metrics.membership_at <= metrics.applied;
            if is_settled && metrics.voters.contains_key(&node) == seat.is_promised() {
                return Ok(());
            }
            sleep(ORDER_POLL_INTERVAL).await;
        }
    }
}
