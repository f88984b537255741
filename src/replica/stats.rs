//! Reads a replica's offsets for monitoring, without taking the partition's lock or opening its
//! log.

use std::sync::MutexGuard;

use ottla_metadata::{BrokerId, MetadataImage};
use ottla_platform::sync::Mutex;
use ottla_storage::{LeaderEpoch, Offset};

use super::request::{FollowerFetch, Refusal};
use super::view::{Led, View};
use super::{Replica, Replicas};

/// The leader epoch and the offset of each follower's last fetch, from which the follower's lag is
/// computed.
#[derive(Debug, Default)]
pub(super) struct FollowerEndOffsets(Mutex<Vec<(BrokerId, LeaderEpoch, Offset)>>);

impl FollowerEndOffsets {
    pub(super) fn record_fetch(&self, fetch: &FollowerFetch) {
        let mut ends = self.lock();
        ends.retain(|(follower, ..)| *follower != fetch.follower);
        ends.push((fetch.follower, fetch.leader_epoch, fetch.offset));
    }

    fn lock(&self) -> MutexGuard<'_, Vec<(BrokerId, LeaderEpoch, Offset)>> {
        self.0.lock()
    }
}

/// The offsets of a replica's log.
#[derive(Clone, Copy, Debug, Default)]
pub struct Extent {
    pub start: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
}

impl Replica {
    /// The number of offsets by which a follower lags. A follower that has not fetched in this
    /// leader epoch is assumed to be at the epoch's start offset.
    pub fn follower_lag(&self, led: &Led, follower: BrokerId) -> u64 {
        let ends = self.follower_ends.lock();
        let last = ends
            .iter()
            .find(|(id, epoch, _)| (*id, *epoch) == (follower, led.state.leader_epoch));
        let end = last.map_or(led.state.epoch_start, |(.., end)| *end);
        led.log.log_end().since(end).unwrap_or(0)
    }
}

impl Replicas {
    /// Returns the replica's log start, high watermark and log end. For a closed log, they come
    /// from the partition journal.
    ///
    /// Returns `None` if the offsets are unavailable. For example, the log is offline or awaits
    /// recovery, or the journal is needed but its disk hangs.
    pub fn extent(&self, replica: &Replica, image: &MetadataImage) -> Option<Extent> {
        // With only one replica, the whole log is committed, even if a crash has left an older high
        // watermark in the journal.
        let is_only_replica = || {
            let key = replica.key();
            let partition = image
                .topics()
                .by_id(key.topic)
                .and_then(|topic| topic.partition(key.partition));
            partition.is_some_and(|partition| partition.replicas.len() == 1)
        };
        let view = replica.view();
        let (log, high_watermark) = match &**view {
            View::Led(led) => (&led.log, led.high_watermark()),
            View::Followed(followed) => (&followed.log, followed.high_watermark),
            View::Refused(Refusal::Offline) => return None,
            View::Closed | View::Refused(_) => {
                return self.journaled_extent(replica, is_only_replica());
            }
        };
        Some(Extent {
            start: log.log_start(),
            high_watermark,
            end: log.log_end(),
        })
    }

    /// The offsets in the partition journal. `None` unless the log was closed cleanly or was never
    /// written to.
    fn journaled_extent(&self, replica: &Replica, is_only_replica: bool) -> Option<Extent> {
        let dir = self.home_of(replica).filter(|dir| self.answers(dir))?;
        let Some(state) = dir.log(Self::log_key(replica.key())) else {
            return Some(Extent::default());
        };
        let extent = Extent {
            start: state.log_start,
            high_watermark: if is_only_replica {
                state.log_end
            } else {
                state.high_watermark
            },
            end: state.log_end,
        };
        (!state.is_dirty).then_some(extent)
    }
}
