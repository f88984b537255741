//! What tiered storage asks of a replica (decision 0039). The replica's log start is only the start of its local records.

use ottla_metadata::MetadataImage;
use ottla_metadata::remote::RemoteLog;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::{LeaderEpoch, Offset};

use crate::driver::Event;
use crate::{Replica, ReplicaKey};

/// The end of a partition's remote log. T4: a leader's log must continue from there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Floor {
    pub end: Offset,
    last_epoch: Option<LeaderEpoch>,
    uploader_epoch: Option<LeaderEpoch>,
}

impl Floor {
    pub fn of(log: &RemoteLog) -> Self {
        Self {
            end: Offset::from_wire(log.end).unwrap_or_default(),
            last_epoch: LeaderEpoch::from_wire(log.last_epoch),
            uploader_epoch: LeaderEpoch::from_wire(log.leader_epoch),
        }
    }

    /// Whether a local log lacks uploaded records or has others in their place, which takes an unclean election or a loss of
    /// data. `epoch_at` gives the leader epoch of a local record.
    pub fn is_missed_by(
        &self,
        log_end: Offset,
        epoch_at: impl Fn(Offset) -> Option<LeaderEpoch>,
    ) -> bool {
        let differs = epoch_at(self.end.saturating_sub(1))
            .zip(self.last_epoch)
            .is_some_and(|(local, remote)| local != remote);
        // A log with records of the uploader, or of a later leader, has already been found to agree.
        log_end < self.end || (differs && epoch_at(log_end.saturating_sub(1)) < self.uploader_epoch)
    }
}

/// What the partition's writer is told.
#[derive(Debug)]
pub(crate) enum Told {
    /// It comes before the order to lead.
    Floor(Floor),
    /// The store may already have other records at the next offsets, so the leader of this epoch must not write.
    NoWrites(LeaderEpoch),
    StartAt(LeaderEpoch, Offset),
    Producers(ProducerStates),
}

impl Replica {
    /// Whether the replica has left its retention to tiered storage.
    pub fn is_tiered(&self) -> bool {
        self.config.load().is_tiered
    }

    /// Drops the local records below `offset`, if this broker still leads in `leader_epoch`.
    pub fn start_locally_at(&self, leader_epoch: LeaderEpoch, offset: Offset) {
        self.tell(Told::StartAt(leader_epoch, offset));
    }

    /// Gives a follower the producers that it cannot learn from its log, once that log begins at the end of `earlier`.
    pub fn inherit_producers(&self, earlier: ProducerStates) {
        self.tell(Told::Producers(earlier));
    }

    /// Passes on what the metadata say about the partition's remote log.
    pub fn learn_of_tier(&self, image: &MetadataImage) {
        let ReplicaKey { topic, partition } = self.key();
        if let Some(log) = image.remote().log(topic, partition) {
            self.tell(Told::Floor(Floor::of(log)));
        }
        if image.may_have_forgotten_uploads(topic, partition)
            && let Some(state) = image
                .topics()
                .by_id(topic)
                .and_then(|it| it.partition(partition))
        {
            self.tell(Told::NoWrites(state.leader_epoch));
        }
    }

    fn tell(&self, told: Told) {
        self.post(Event::Tiered(Box::new(told)));
    }
}
