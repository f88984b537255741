//! Decides what a consumer gets from a follower that is out of sync (decision 0061).
//!
//! The follower serves the committed records that it has, because some libraries keep their
//! follower after any error. It never judges an offset that it lacks, since that offset may be valid
//! at the leader, and the consumer would reset its position.

use ottla_metadata::BrokerId;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::EpochEndOffset;

use super::PartitionRead;
use crate::request::partitions::FollowerState;

/// Turns the result of an ordinary read into the answer of a follower in this `state`. `fallback`
/// is the leader, if the consumer can be redirected.
pub(super) fn adapt(
    mut read: PartitionRead,
    state: FollowerState,
    fallback: Option<BrokerId>,
) -> PartitionRead {
    let is_outside_log = read.error_code == ErrorCode::OffsetOutOfRange
        || read.diverging_epoch != EpochEndOffset::default();
    if is_outside_log {
        return PartitionRead::error(ErrorCode::NotLeaderOrFollower);
    }
    if read.is_at_end && state != FollowerState::Copying {
        // The other nodes no longer list a broker that is cut off. After an error, some libraries
        // would load such metadata, and then stall for minutes even if the broker returns at once.
        read.nearby = fallback.filter(|_| state == FollowerState::CutOff);
        if read.nearby.is_none() {
            return PartitionRead::error(ErrorCode::NotLeaderOrFollower);
        }
    }
    // The partition must not rest, because nothing would wake it when the follower stalls.
    read.is_at_end = false;
    read
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consumer_at_the_end_waits_only_while_the_follower_copies_and_its_partition_never_rests() {
        let leader = BrokerId::from_wire(1);
        let refused = ErrorCode::NotLeaderOrFollower;
        for (state, fallback, expected) in [
            (FollowerState::Copying, leader, (ErrorCode::None, None)),
            (FollowerState::Stalled, leader, (refused, None)),
            (FollowerState::CutOff, leader, (ErrorCode::None, leader)),
            (FollowerState::CutOff, None, (refused, None)),
        ] {
            let mut at_end = PartitionRead::error(ErrorCode::None);
            at_end.is_at_end = true;
            let answer = adapt(at_end, state, fallback);
            assert_eq!((answer.error_code, answer.nearby), expected, "{state:?}");
            assert!(!answer.answer().is_at_end, "{state:?}");
        }
    }
}
