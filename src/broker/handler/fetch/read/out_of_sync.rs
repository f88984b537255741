//! Decides what a consumer gets from a follower that is out of sync (decision 0061).
//!
//! The follower serves the committed records that it has, because some libraries keep their
//! follower after any error. It never judges an offset that it lacks, since that offset may be valid
//! at the leader, and the consumer would reset its position.

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::EpochEndOffset;

use super::PartitionRead;
use crate::partitions::FollowerState;

/// Turns the result of an ordinary read into the answer of a follower in this `state`.
pub(super) fn adapt(read: PartitionRead, state: FollowerState) -> PartitionRead {
    let is_outside_log = read.error_code == ErrorCode::OffsetOutOfRange
        || read.diverging_epoch != EpochEndOffset::default();
    let would_wait_in_vain = read.is_at_end && state == FollowerState::Stalled;
    if is_outside_log || would_wait_in_vain {
        return PartitionRead::error(ErrorCode::NotLeaderOrFollower);
    }
    // The partition must not rest, because nothing would wake it when the follower stalls.
    PartitionRead {
        is_at_end: false,
        ..read
    }
}
