//! What tiered storage asks of a replica (decision 0039). The replica's log start is only the start of its local records.

use ottla_metadata::MetadataImage;
use ottla_metadata::remote::RemoteLog;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::{LeaderEpoch, Offset};

use crate::core::judge::Removal;
pub use crate::core::policy::Floor;
use crate::core::policy::Tier;
use crate::driver::Event;
use crate::{Replica, ReplicaKey};

/// What the partition's writer is told.
#[derive(Debug)]
pub(crate) enum Told {
    Policy(Tier),
    Remove(Removal),
    Producers(ProducerStates),
}

impl Replica {
    /// Whether the replica has left its retention to tiered storage.
    pub fn is_tiered(&self) -> bool {
        self.config.load().settings.policy.is_tiered
    }

    /// Like [`Self::drop_uploaded`], with the remote log that [`Self::learn_of_tier`] last passed on.
    pub fn start_locally_at(&self, leader_epoch: LeaderEpoch, offset: Offset) {
        self.tell(Told::Remove(Removal::Uploaded {
            leader_epoch,
            below: offset,
            recorded: None,
        }));
    }

    /// Drops the local records below an offset, if the `recorded` remote log reaches it and this broker still leads in `leader_epoch`.
    pub fn drop_uploaded(&self, leader_epoch: LeaderEpoch, below: Offset, recorded: &RemoteLog) {
        self.tell(Told::Remove(Removal::Uploaded {
            leader_epoch,
            below,
            recorded: Some(Floor::of(recorded).end),
        }));
    }

    /// Gives a follower the producers that it cannot learn from its log, once that log begins at the end of `earlier`.
    pub fn inherit_producers(&self, earlier: ProducerStates) {
        self.tell(Told::Producers(earlier));
    }

    /// Passes on what the metadata say about the partition's remote log.
    pub fn learn_of_tier(&self, image: &MetadataImage) {
        let ReplicaKey { topic, partition } = self.key();
        let state = image
            .topics()
            .by_id(topic)
            .and_then(|it| it.partition(partition));
        let held = state.filter(|_| {
            image.may_have_forgotten_uploads(topic, partition)
                || image.remote().is_overtaken(topic, partition)
        });
        self.tell(Told::Policy(Tier {
            floor: image.remote().log(topic, partition).map(Floor::of),
            no_writes_until: held.map(|it| it.leader_epoch),
        }));
    }

    fn tell(&self, told: Told) {
        self.post(Event::Tiered(Box::new(told)));
    }
}
