//! The settings and the metadata that the tests of the offline commands share.

use uuid::Uuid;

use crate::config::{NodeConfig, Sources};
use crate::metadata::record::{PartitionState, Record};
use crate::metadata::{BrokerId, TopicId};

/// The id of the topic `t`.
pub(super) const TOPIC: TopicId = TopicId::new(Uuid::from_bytes([7; 16]));

pub(super) fn broker(id: i32) -> BrokerId {
    BrokerId::from_wire(id).unwrap()
}

/// The configuration of node 1. `settings` are words of the form `key=value`.
pub(super) fn config(settings: &str) -> NodeConfig {
    let words = ["node.id=1"].into_iter().chain(settings.split_whitespace());
    let pairs = words.map(|it| it.split_once('=').unwrap());
    let sources = Sources {
        flags: pairs
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .collect(),
        ..Sources::default()
    };
    NodeConfig::load(&sources).unwrap()
}

/// The records of the topic `t`, whose partitions have these replicas. Only the first replica of
/// each is in sync.
pub(super) fn topic(partitions: &[&[i32]]) -> Vec<Record> {
    let mut records = vec![Record::Topic {
        id: TOPIC.to_bytes(),
        name: "t".to_owned(),
    }];
    for (partition, replicas) in (0..).zip(partitions) {
        records.push(Record::Partition {
            topic: TOPIC.to_bytes(),
            partition,
            state: PartitionState {
                replicas: replicas.to_vec(),
                isr: vec![replicas[0]],
                leader: replicas[0],
                ..PartitionState::default()
            },
        });
    }
    records
}
