//! The coordinators of consumer groups and of transactions.
//!
//! Each group belongs to one partition of `__consumer_offsets`, and each transactional id to one
//! partition of `__transaction_state`. The broker that leads the partition is the coordinator of
//! the partition's groups or ids. The broker runs one state machine, called a *shard*, for each
//! such partition. A shard writes its changes to the partition's log, in Kafka's formats except for
//! share groups. After a failover, the new leader rebuilds the shard from that log and restarts the
//! members' sessions.
//!
//! - `group` and `transaction` make the decisions (pure). `runtime` does the I/O for both, through
//!   the trait [`Machine`].
//! - `share` manages the record locks of share groups (pure). It runs on the leader of each
//!   consumed partition.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod batch;
mod caller;
pub mod core;
pub mod group;
mod group_machine;
#[cfg(test)]
mod holdings_tests;
#[cfg(test)]
mod read_only_tests;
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

/// Whether a coordinator that has replayed its log up to `end` may serve requests. All replayed
/// records must be committed first. Otherwise a response could depend on a record that a later
/// leader does not have.
pub fn may_serve(end: Offset, high_watermark: Offset) -> bool {
    end <= high_watermark
}

/// The partition that a group id or a transactional id belongs to. As in Kafka, this is the
/// absolute value of the id's Java hash code, modulo `partition_count`.
pub fn partition_of(key: &str, partition_count: usize) -> Option<PartitionIndex> {
    let count = i32::try_from(partition_count).ok().filter(|n| *n > 0)?;
    let hash = key.encode_utf16().fold(0_i32, |hash, unit| {
        hash.wrapping_mul(31).wrapping_add(i32::from(unit))
    });
    // `i32::MIN` has no absolute value, and Kafka maps it to 0.
    PartitionIndex::from_wire(hash.checked_abs().unwrap_or(0) % count)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values are those of Kafka's `Utils.abs(groupId.hashCode()) % 50`, for both
    /// positive and negative hashes.
    #[test]
    fn a_group_maps_to_the_same_partition_as_in_kafka() {
        let at = |group| partition_of(group, 50).unwrap().get();
        assert_eq!(at(""), 0);
        assert_eq!(at("a"), 47);
        assert_eq!(at("console-consumer"), 40);
        assert_eq!(at("my-group"), 12);
        assert_eq!(at("group1"), 40);
        assert_eq!(at("\u{1f600}"), 49);
        // The Java hash code of this id is `i32::MIN`, which has no absolute value. Kafka maps it
        // to partition 0.
        assert_eq!(at("polygenelubricants"), 0);
        assert_eq!(partition_of("a", 0), None);
    }
}
