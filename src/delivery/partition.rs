//! The task of one partition. It lasts as long as the metadata name this broker as the leader, and
//! runs one leadership for each leader epoch.

use std::rc::Rc;
use std::sync::Arc;

use ottla_broker::Broker;
use ottla_broker::schedules::{Hindrance, Posting, Status};
use ottla_config::schedule;
use ottla_replica::view::{Led, View};
use ottla_replica::{OPEN_PAUSE, Replica, ReplicaKey};
use ottla_schedule::Settings;
use ottla_storage::LeaderEpoch;

use crate::Deliveries;
use crate::leadership::{self, Wakeup};

/// A partition in one leader epoch. Its offsets may belong to other records in another one.
pub(crate) struct Partition {
    pub(crate) node: Rc<Deliveries>,
    pub(crate) replica: Arc<Replica>,
    pub(crate) epoch: LeaderEpoch,
    /// The settings when the leadership began. Those that decide about due times never change.
    pub(crate) settings: Settings,
}

/// What the metadata say about this broker's part in a partition.
pub(crate) enum Standing {
    NotLeader,
    /// Another cluster may be delivering the same records.
    Held(Hindrance),
    Leader(LeaderEpoch, Settings),
}

impl Standing {
    pub(crate) fn of(broker: &Broker, key: ReplicaKey) -> Self {
        let image = broker.metadata.load();
        let topic = image.topics().by_id(key.topic);
        let partition = topic.and_then(|it| it.partition(key.partition));
        let led = partition.filter(|it| it.leader == Some(broker.id));
        let settings = image
            .topic_overrides(key.topic)
            .and_then(schedule::settings);
        match led.zip(settings) {
            None => Self::NotLeader,
            Some(_) if image.mirrors().writer_of(key.topic).is_some() => {
                Self::Held(Hindrance::Copy)
            }
            Some(_) if image.read_only().is_some() => Self::Held(Hindrance::ReadOnly),
            Some((led, settings)) => Self::Leader(led.leader_epoch, settings),
        }
    }
}

impl Partition {
    pub(crate) fn broker(&self) -> &Arc<Broker> {
        &self.node.broker
    }

    /// The log, unless the epoch has ended.
    pub(crate) fn led(&self) -> Option<Led> {
        match &**self.replica.view() {
            View::Led(led) if led.state.leader_epoch == self.epoch => Some(led.clone()),
            _ => None,
        }
    }
}

pub(crate) async fn attend(node: Rc<Deliveries>, mut posting: Posting) {
    let broker = node.broker.clone();
    let key = posting.key();
    let mut applied = broker.applied.subscribe();
    while !*posting.is_stopping.borrow() {
        let wakeup = Arc::new(Wakeup::default());
        let replica = broker.replicas.find(key.topic, key.partition);
        let mut watching = None;
        let mut hindrance = None;
        match (Standing::of(&broker, key), replica) {
            (Standing::NotLeader, _) => return,
            (Standing::Held(reason), _) => hindrance = Some(reason),
            (Standing::Leader(..), None) => {}
            (Standing::Leader(epoch, settings), Some(replica)) => {
                watching = Some(replica.watch(wakeup.clone()));
                replica.ask_open();
                let partition = Partition {
                    node: node.clone(),
                    replica,
                    epoch,
                    settings,
                };
                if let Some(led) = partition.led() {
                    leadership::lead(&partition, &led, &wakeup, &mut posting).await;
                    continue;
                }
            }
        }
        posting.publish(Status {
            hindrance,
            ..Status::default()
        });
        tokio::select! {
            () = wakeup.changed() => {}
            // A log that fails to open does not notify its watchers.
            () = tokio::time::sleep(OPEN_PAUSE), if watching.is_some() => {}
            _ = applied.changed() => {}
            _ = posting.is_stopping.changed() => {}
            // Dropping a call answers it.
            _ = posting.calls.recv() => {}
        }
    }
}
