//! The broker's settings for transactions.

use std::time::Duration;

use super::group::CoordinatorTopicConfig;
use super::typed::Typed;
use crate::keys::broker_keys;

/// `transaction.*` of the broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionConfig {
    /// `transaction.max.timeout.ms`.
    pub timeout_max: Duration,
    /// `transactional.id.expiration.ms`.
    pub id_expiration: Duration,
    /// `transaction.partition.verification.enable`.
    pub is_verifying: bool,
    /// The settings with which `__transaction_state` is created.
    pub topic: CoordinatorTopicConfig,
    /// `transaction.state.log.min.isr`.
    pub topic_min_isr: i32,
}

impl TransactionConfig {
    pub(super) fn of(typed: &Typed<'_>) -> Self {
        Self {
            timeout_max: typed.millis(broker_keys::TRANSACTION_MAX_TIMEOUT_MS),
            id_expiration: typed.millis(broker_keys::TRANSACTIONAL_ID_EXPIRATION_MS),
            is_verifying: typed.flag(broker_keys::TRANSACTION_PARTITION_VERIFICATION_ENABLE),
            topic: CoordinatorTopicConfig {
                partitions: typed.i32(broker_keys::TRANSACTION_STATE_LOG_NUM_PARTITIONS),
                replication_factor: typed
                    .number(broker_keys::TRANSACTION_STATE_LOG_REPLICATION_FACTOR),
                segment_bytes: typed.u32(broker_keys::TRANSACTION_STATE_LOG_SEGMENT_BYTES),
            },
            topic_min_isr: typed.i32(broker_keys::TRANSACTION_STATE_LOG_MIN_ISR),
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
