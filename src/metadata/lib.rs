//! The cluster's replicated metadata: brokers, topics, partitions, configs, users, ACLs, quotas and
//! counters.
//!
//! The controller writes changes as [`record`]s in the entries of the quorum's log. Each node
//! passes these entries to [`MetadataImage::apply`] and publishes the resulting image. A published
//! image never changes.
//!
//! - Invariant M1: the image depends only on the log. At the same index all nodes have the same
//!   digest, even after loading a snapshot.
//! - Invariant M2: the partition epoch increases with every `PartitionChange`.
//! - Invariant M3: the ISR and the ELR are disjoint subsets of the replicas, and the leader is in
//!   the ISR.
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
pub mod schedules;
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

/// The topic in which the group coordinators store their state.
pub const GROUP_TOPIC: &str = "__consumer_offsets";
/// The topic in which the transaction coordinators store their state.
pub const TRANSACTION_TOPIC: &str = "__transaction_state";

/// Topics that only coordinators write.
const INTERNAL_TOPICS: [&str; 3] = [GROUP_TOPIC, TRANSACTION_TOPIC, "__share_group_state"];

/// Whether only coordinators write the topic.
pub fn is_internal(topic: &str) -> bool {
    INTERNAL_TOPICS.contains(&topic)
}
