//! Applies the leader's replication throttle to one partition of a follower's fetch.

use std::sync::Arc;

use ottla_metadata::{BrokerId, MetadataImage};
use ottla_replica::Replica;
use ottla_replica::throttle::{Backlog, Charge, Side, Throttle};
use ottla_telemetry::clock;

use crate::Broker;

#[derive(Clone, Debug)]
pub(super) struct Throttled {
    throttle: Arc<Throttle>,
    replica: Arc<Replica>,
    follower: BrokerId,
    charge: Charge,
}

impl Throttled {
    /// `None` if no throttle applies.
    pub(super) fn find(
        broker: &Broker,
        image: &MetadataImage,
        replica: &Arc<Replica>,
        follower: BrokerId,
    ) -> Option<Box<Self>> {
        let throttle = Some(&broker.leader_throttle).filter(|it| it.is_set())?;
        let side = (Side::Leader, broker.id, follower);
        Some(Box::new(Self {
            charge: throttle.charge_for(image, replica.key(), side)?,
            throttle: throttle.clone(),
            replica: replica.clone(),
            follower,
        }))
    }

    /// Whether a response must go without these bytes.
    pub(super) fn holds_back(&self, bytes: u64) -> bool {
        let free = self.with_backlog(|backlog, written| backlog.free(written));
        free.is_none_or(|free| free < bytes) && self.throttle.closed_for(clock::mono()).is_some()
    }

    pub(super) fn note_sent(&self, bytes: u64) {
        let share = self.with_backlog(|backlog, written| backlog.share_of(written, bytes, bytes));
        self.throttle.passed(clock::mono(), share.unwrap_or(bytes));
    }

    /// `None` if all bytes are charged. `work` also gets the bytes that this leader has written.
    fn with_backlog(&self, work: impl FnOnce(&mut Backlog, u64) -> u64) -> Option<u64> {
        let [_, written, _] = self.replica.traffic().counts();
        let copy = (self.replica.key(), self.follower);
        (self.charge == Charge::Backlog).then(|| {
            self.throttle
                .with_backlog(copy, written, |it| work(it, written))
        })
    }
}
