//! A last part of a history, in which a partition moves while its producer is faster than the
//! throttle.

use ottla::metadata::{BrokerId, PartitionImage};

use super::odd_nodes::Lack;
use crate::sim::check::Violation;
use crate::sim::node::{broker, position};
use crate::sim::world::{Event, World};

/// The throttle, in bytes per second. A batch has at least 61 bytes, so the producer is more than
/// twice as fast.
pub(super) const RATE: u64 = 3_000;
const WRITE_EVERY_MS: u64 = 10;
/// An answer has at most this many bytes, so that a copy takes several.
pub(super) const RESPONSE_BYTES: u64 = 600;
const PATIENCE_MS: u64 = 30_000;
/// A simulated leader takes milliseconds for each fetch, so dozens are queued when the writes end.
const DRAIN_MS: u64 = 1_500;

impl World<'_> {
    /// Moves one replica of the first partition, and checks that the copy ends.
    pub(in crate::sim) fn outrun_the_throttle(&mut self) -> Result<(), Violation> {
        let Some(before) = self.first_partition() else {
            return Ok(());
        };
        let living = (0..self.nodes.len()).filter(|node| !self.dead.contains(node));
        // The controller refuses a move that would shorten the retention.
        let keeps_all = |id: &BrokerId| !self.plan.shape.lacks(position(*id), Lack::Retention);
        let mut keepers = before.replicas.iter().filter(|id| keeps_all(id));
        let last_keeper = keepers.next_back();
        let needs_keeper = last_keeper.is_some() && last_keeper == before.replicas.first();
        let suits = |id: &BrokerId| !before.has_replica(*id) && (keeps_all(id) || !needs_keeper);
        let Some(new) = living.map(broker).find(suits) else {
            return Ok(());
        };
        let staying = before.replicas.iter().skip(1).chain([&new]);
        let target: Vec<_> = staying.map(|id| id.get()).collect();
        self.is_outrunning = true;
        let deadline = self.now + PATIENCE_MS;
        let mut next_write = self.now;
        while let Some(now) = self.first_partition().filter(|it| !it.isr.contains(&new)) {
            if self.now > deadline {
                let text = "a throttled copy does not catch up with its producer".to_owned();
                return Err(Violation::new("liveness", text));
            }
            if self.now >= next_write {
                next_write = self.now + WRITE_EVERY_MS;
                if let Some((leader, key)) = now.leader.zip(self.key(0)) {
                    let to_all = false;
                    self.schedule_on(position(leader), 0, Event::Produce { key, to_all });
                }
                if !now.has_replica(new) {
                    self.reassign(0, Some(target.clone()));
                }
            }
            self.step()?;
        }
        self.is_outrunning = false;
        let drained = self.now + DRAIN_MS;
        while self.now < drained {
            self.step()?;
        }
        self.counts
            .add("copy beside a producer that is faster than the throttle");
        Ok(())
    }

    fn first_partition(&self) -> Option<PartitionImage> {
        let (image, key) = (self.quorum.image(), self.key(0)?);
        let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
        Some(PartitionImage::clone(partition))
    }
}
