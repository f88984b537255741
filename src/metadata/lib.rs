//! What the cluster has agreed on: brokers, topics, partitions, configs, users, ACLs, quotas, counters.
//!
//! - M1: the image is a function of the log: equal index, equal digest, on every node, also through
//!   snapshots.
//! - M2: a partition's epoch rises with every change of it.
//! - M3: ISR and ELR are disjoint subsets of the replicas; a leader is in the ISR.
//!
//! Facts come in as [`record`]s inside entries of the quorum's log; [`MetadataImage::apply`] is the
//! only thing that changes an image, and an image that was published never changes.
//!
//! The public items of this crate exist for ottla's own parts and tests.

pub mod acl;
pub mod credential;
pub mod delta;
pub mod epochs;
pub mod feature;
pub mod ids;
pub mod image;
pub mod mirror;
pub mod node;
pub mod publisher;
pub mod quota;
pub mod ranking;
pub mod record;
pub mod remote;
pub mod schemas;
pub mod snapshot;
#[cfg(any(test, feature = "testing"))]
pub mod testing;

pub use delta::MetadataDelta;
pub use ids::{
    BrokerEpoch, BrokerId, ImageVersion, Incarnation, PartitionEpoch, PartitionIndex, TopicId,
};
pub use image::cow_map::CowMap;
pub use image::{
    BrokerImage, ConfigResource, MetadataImage, Overrides, PartitionImage, RecoveryState,
    TopicImage,
};
pub use publisher::Publisher;

/// The topic that holds what coordinators know of groups.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// The topic that holds what coordinators know of transactions.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";

/// Topics that only coordinators write.
const INTERNAL_TOPICS: [&str; 3] = [GROUP_TOPIC, TRANSACTION_TOPIC, "__share_group_state"];

/// Whether only coordinators write the topic.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}
