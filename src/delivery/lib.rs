//! Delivers the records of the schedule topics that this broker leads (decision 0066). The crate
//! `schedule` makes the decisions, and this one carries them out.
//!
//! - Each partition has a task, and all tasks share one thread. A node without schedule topics does
//!   not start it.
//! - The tasks read their logs in short steps on the broker's threads for disk reads.
//! - They write to the targets, commit and trim with Kafka's requests, in the node's name.
//!
//! The public items of this crate exist for ottla's own parts and tests.

mod cache;
mod confirm;
mod courier;
mod leadership;
mod log;
mod partition;
mod producer;
mod progress;

use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;

use ottla_broker::Broker;
use ottla_quorum::{AddressRoster, Carriers};
use ottla_replica::ReplicaKey;
use ottla_runtime::task;

/// What the tasks of all partitions share.
#[derive(Debug)]
pub struct Deliveries {
    broker: Arc<Broker>,
    /// A connection answers in order, so writes that wait for a slow target have their own.
    to_targets: Carriers,
    to_coordinators: Carriers,
    to_replicas: Carriers,
}

impl Deliveries {
    pub fn new(broker: &Arc<Broker>, roster: &AddressRoster) -> Self {
        let carriers = || Carriers::new(roster.clone(), &broker.security.to_quorum);
        Self {
            broker: broker.clone(),
            to_targets: carriers(),
            to_coordinators: carriers(),
            to_replicas: carriers(),
        }
    }

    /// Returns once this broker leads a partition of a schedule topic.
    pub async fn needed(&self) {
        let mut applied = self.broker.applied.subscribe();
        while self.led_partitions().is_empty() {
            // The broker holds the sender.
            let _ = applied.changed().await;
        }
    }

    /// Runs until the future is dropped. Must be called inside a `LocalSet`.
    ///
    /// The future is boxed, so that its code is compiled in this crate (decision 0030).
    pub fn run(self) -> Pin<Box<dyn Future<Output = ()>>> {
        Box::pin(Rc::new(self).start_tasks())
    }

    async fn start_tasks(self: Rc<Self>) {
        let mut applied = self.broker.applied.subscribe();
        loop {
            for key in self.led_partitions() {
                if let Some(posting) = self.broker.schedules.post(key) {
                    task::spawn_local(partition::attend(self.clone(), posting));
                }
            }
            let _ = applied.changed().await;
        }
    }

    fn led_partitions(&self) -> Vec<ReplicaKey> {
        let image = self.broker.metadata.load();
        let mut keys = Vec::new();
        for topic in image.schedules() {
            let all = topic.partitions();
            let led = all.filter(|(_, it)| it.leader == Some(self.broker.id));
            keys.extend(led.map(|(partition, _)| ReplicaKey {
                topic: topic.id(),
                partition,
            }));
        }
        keys
    }
}
