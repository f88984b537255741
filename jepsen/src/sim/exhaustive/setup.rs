//! The clusters that are searched, and their first metadata.

#![expect(clippy::expect_used, reason = "the setup is the same in every run")]

use std::fmt;

use ottla::config::{Layers, NodeConfig, Sources, TopicConfig};
use ottla::controller::{PartitionKey, Settings};
use ottla::metadata::image::FeatureRange;
use ottla::metadata::record::{FEATURE, FEATURE_MAX, PartitionState, Record, Resource};
use ottla::metadata::{
    BrokerEpoch, BrokerImage, ImageVersion, Incarnation, MetadataImage, PartitionIndex, TopicId,
};
use ottla::replica::core::effect;
use ottla::replica::replication_settings;
use uuid::Uuid;

use super::node::{Mount, Node};

pub(super) const BROKER_COUNT: usize = 3;
pub(super) const TOPIC_NAME: &str = "t";
pub(super) const FEATURES: FeatureRange = FeatureRange {
    min: 1,
    max: FEATURE_MAX,
};

/// A partition and the machines that it is on.
#[derive(Clone, Copy, Debug)]
pub struct Shape {
    pub replicas: usize,
    pub layout: Layout,
    pub topic: Topic,
}

/// The data directories of each broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Without its disk, a broker runs on the empty directory beneath the mount point.
    OneDisk,
    /// The partition begins on the second disk. The first one is always there.
    TwoDisks,
}

/// The topic's settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    Default,
    Unclean,
    Durable,
}

impl Topic {
    const fn setting(self) -> Option<&'static str> {
        match self {
            Self::Default => None,
            Self::Unclean => Some("unclean.leader.election.enable"),
            Self::Durable => Some("flush.on.ack"),
        }
    }
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disks = match self.layout {
            Layout::OneDisk => "one disk",
            Layout::TwoDisks => "two disks",
        };
        let settings = self.topic.setting().unwrap_or("default settings");
        write!(
            f,
            "replication factor {}, {disks}, {settings}",
            self.replicas
        )
    }
}

/// What all states of a search have in common.
pub(super) struct Setup {
    pub(super) shape: Shape,
    pub(super) key: PartitionKey,
    pub(super) controller: Settings,
    pub(super) replica: effect::Settings,
    /// All brokers are active, and all replicas are in sync.
    pub(super) image: MetadataImage,
}

impl Setup {
    pub(super) fn new(shape: Shape) -> Self {
        let config = NodeConfig::load(&Sources::default()).expect("the defaults are valid");
        let topic = TopicId::new(Uuid::from_bytes([7; 16]));
        let mut image = MetadataImage::default();
        image
            .apply_records(&first_records(shape, topic))
            .expect("the first records are valid");
        let topic_config = TopicConfig::resolve(&Layers {
            topic: image.topic_overrides(topic),
            ..Layers::of_static(&config.values)
        });
        Self {
            shape,
            key: (topic, PartitionIndex::ZERO),
            controller: Settings::new(&config),
            replica: replication_settings(&topic_config, config.replica.lag_max),
            image,
        }
    }
}

fn first_records(shape: Shape, topic: TopicId) -> Vec<Record> {
    let mut records = vec![Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level: FEATURE_MAX,
    }];
    let nodes: Vec<_> = (0..BROKER_COUNT)
        .map(|position| Node::new(position, shape.layout))
        .collect();
    for node in &nodes {
        let registration = BrokerImage {
            id: node.id,
            epoch: BrokerEpoch::from_wire(node.id.get().into()).unwrap_or_default(),
            incarnation: Incarnation(Uuid::max()),
            registered_at: ImageVersion::default(),
            endpoints: Vec::new(),
            rack: None,
            directories: node.mounted(Mount::With).map(|disk| disk.id).collect(),
            feature: FEATURES,
            is_fenced: false,
            in_controlled_shutdown: false,
        };
        records.push(Record::BrokerRegistration(registration.to_record()));
    }
    let holders = || nodes.iter().take(shape.replicas);
    let replicas: Vec<_> = holders().map(|node| node.id.get()).collect();
    let topic = topic.to_bytes();
    records.push(Record::Topic {
        id: topic,
        name: TOPIC_NAME.to_owned(),
    });
    records.push(Record::Partition {
        topic,
        partition: 0,
        state: PartitionState {
            directories: holders()
                .map(|node| node.own.id.uuid().into_bytes())
                .collect(),
            leader: 1,
            isr: replicas.clone(),
            replicas,
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding: Vec::new(),
            removing: Vec::new(),
            leader_epoch: 0,
            partition_epoch: 1,
            recovering: false,
        },
    });
    records.extend(shape.topic.setting().map(|key| Record::Config {
        resource: Resource::Topic(topic),
        key: key.to_owned(),
        value: Some("true".to_owned()),
    }));
    records
}
