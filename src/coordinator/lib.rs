//! The coordinators of consumer groups and of transactions.
//!
//! - A group belongs to one partition of `__consumer_offsets`, a transactional id to one of `__transaction_state`, and whoever
//!   leads that partition coordinates it. What it decides is in that partition's log, in Kafka's formats; its memory is a
//!   function of the log and of who was heard of.
//! - `group` and `transaction` decide (pure). `runtime` carries it out for both, each through its [`Machine`].
//! - `share` decides about the locks of share groups (pure). The leader of each partition carries that out.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod batch;
mod caller;
pub mod core;
pub mod group;
mod group_machine;
#[cfg(test)]
mod holdings_tests;
mod runtime;
pub mod share;
pub mod transaction;
mod transaction_machine;

use ottla_storage::Offset;

pub use caller::Caller;
pub use group_machine::{GroupMachine, Pending};
pub use runtime::{Answer, Coordinators, Encoded, Job, Machine, Output};
pub use transaction_machine::TransactionMachine;

use ottla_metadata::PartitionIndex;

/// Whether a coordinator that has read its log up to `end` may serve: only once all of that is committed, so that no later
/// leader can contradict what it says.
pub fn may_serve(end: Offset, high_watermark: Offset) -> bool {
    end <= high_watermark
}

/// Which of `partition_count` partitions a group or a transactional id belongs to: Kafka's hash of its id, without its sign.
pub fn partition_of(key: &str, partition_count: usize) -> Option<PartitionIndex> {
    let count = i32::try_from(partition_count).ok().filter(|n| *n > 0)?;
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    // The one number without a positive counterpart is 0 in Kafka.
    PartitionIndex::from_wire(hash.checked_abs().unwrap_or(0) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The numbers of Kafka's `Utils.abs(groupId.hashCode()) % 50`, of hashes of either sign.
    #[test]
    fn a_group_is_where_kafka_has_it() {
        let at = |group| partition_of(group, 50).unwrap().get();
        assert_eq!(at(""), 0);
        assert_eq!(at("a"), 47);
        assert_eq!(at("console-consumer"), 40);
        assert_eq!(at("my-group"), 12);
        assert_eq!(at("group1"), 40);
        assert_eq!(at("\u{1f600}"), 49);
        // Its hash is -2147483648.
        assert_eq!(at("polygenelubricants"), 0);
        assert_eq!(partition_of("a", 0), None);
    }
}
