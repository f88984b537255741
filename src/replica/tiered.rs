//! The interface through which tiered storage controls a replica (decision 0039).
//!
//! A replica's log start is the start of its local log. The remote log may hold earlier records.

use ottla_metadata::MetadataImage;
use ottla_metadata::remote::RemoteLog;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::{LeaderEpoch, Offset};

use crate::core::judge::Removal;
pub use crate::core::policy::Floor;
use crate::core::policy::RemoteLogRestrictions;
use crate::driver::Event;
use crate::{Replica, ReplicaKey};

/// A message from tiered storage to the partition's driver.
#[derive(Debug)]
pub(crate) enum TieredStorageMessage {
    Policy(RemoteLogRestrictions),
    Remove(Removal),
    Producers(ProducerStates),
}

impl Replica {
    /// Whether the topic is tiered, so that tiered storage controls the replica's retention.
    pub fn is_tiered(&self) -> bool {
        self.config.load().settings.policy.is_tiered
    }

    /// Deletes the local records before the offset `below`, which have been uploaded. Does nothing
    /// unless `recorded`, the partition's remote log, reaches that offset and this broker still
    /// leads in `leader_epoch`.
    pub fn drop_uploaded(&self, leader_epoch: LeaderEpoch, below: Offset, recorded: &RemoteLog) {
        self.post_tiered_storage_message(TieredStorageMessage::Remove(Removal::Uploaded {
            leader_epoch,
            below,
            recorded: Some(Floor::of(recorded).end),
        }));
    }

    /// Gives a follower the producer state of the records that precede its local log. The follower
    /// applies the state once its log start offset has reached `earlier.end()`.
    pub fn inherit_producers(&self, earlier: ProducerStates) {
        self.post_tiered_storage_message(TieredStorageMessage::Producers(earlier));
    }

    /// Tells the replica where its remote log ends according to `image`. If the object store may
    /// hold records of this partition that the metadata do not know of, also tells the replica to
    /// refuse writes in the current leader epoch.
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
        self.post_tiered_storage_message(TieredStorageMessage::Policy(RemoteLogRestrictions {
            floor: image.remote().log(topic, partition).map(Floor::of),
            no_writes_until: held.map(|it| it.leader_epoch),
        }));
    }

    fn post_tiered_storage_message(&self, message: TieredStorageMessage) {
        self.post_event(Event::Tiered(Box::new(message)));
    }
}
