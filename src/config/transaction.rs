//! What the configuration asks of transactions.

use std::time::Duration;

use super::group::CoordinatorTopicConfig;
use super::node::Typed;

/// `transaction.*` of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_max: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.partition.verification.enable`.
    pub is_verifying: bool,
    /// How `__transaction_state` is made.
    pub topic: CoordinatorTopicConfig,
    /// `transaction.state.log.min.isr`.
    pub topic_min_isr: i32,
}

impl TransactionConfig {
    pub(super) fn of(typed: &Typed<'_>) -> Self {
        Self {
            timeout_max: typed.millis("transaction.max.timeout.ms"),
            id_expiration: typed.millis("transactional.id.expiration.ms"),
            is_verifying: typed.flag("transaction.partition.verification.enable"),
            topic: CoordinatorTopicConfig {
                partitions: typed
                    .number("transaction.state.log.num.partitions")
                    .unwrap_or(1),
                replication_factor: typed.number("transaction.state.log.replication.factor"),
                segment_bytes: typed
                    .number("transaction.state.log.segment.bytes")
                    .unwrap_or(u32::MAX),
            },
            topic_min_isr: typed.number("transaction.state.log.min.isr").unwrap_or(1),
        }
    }
}

impl Default for TransactionConfig {
    fn default() -> Self {
        Self {
            timeout_max: Duration::from_mins(15),
            id_expiration: Duration::from_hours(7 * 24),
            is_verifying: true,
            topic: CoordinatorTopicConfig {
                partitions: 50,
                replication_factor: None,
                segment_bytes: 100 << 20,
            },
            topic_min_isr: 2,
        }
    }
}
