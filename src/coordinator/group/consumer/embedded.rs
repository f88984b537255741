//! Decodes and encodes the subscriptions and assignments that classic consumers embed in
//! `JoinGroup` and `SyncGroup`. The embedded data identifies topics by name, while a consumer group
//! assigns partitions by topic id.
//!
//! The bytes come from clients. Malformed bytes are an error, and partitions that do not exist are
//! left out.

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use ottla_metadata::{MetadataImage, PartitionIndex};
use ottla_wire::messages::data::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, TopicPartition,
};
use ottla_wire::messages::data::consumer_protocol_subscription::ConsumerProtocolSubscription;
use ottla_wire::versioned::{self, Versioned, VersionedError};

use crate::group::request::Partitions;

/// A classic consumer's decoded subscription.
#[derive(Debug, Default)]
pub(super) struct DecodedSubscription {
    pub(super) topics: BTreeSet<Arc<str>>,
    /// The partitions that the consumer reported as still owned when it rejoined. Consumers that
    /// rebalance eagerly normally report none.
    pub(super) owned: Partitions,
    /// Whether the consumer reported any partition as owned. Unlike `owned`, this also counts
    /// partitions that no longer exist.
    pub(super) claims_any: bool,
    pub(super) rack: Option<Arc<str>>,
}

/// A classic consumer's decoded assignment.
#[derive(Debug, Default)]
pub(super) struct DecodedAssignment {
    pub(super) partitions: Partitions,
    /// Whether the assignment contains user data, which is taken as a sign of a custom assignor.
    pub(super) has_user_data: bool,
}

/// Decodes a subscription.
///
/// # Errors
/// The bytes are not a valid subscription.
pub(super) fn decode_subscription(
    bytes: &[u8],
    image: &MetadataImage,
) -> Result<DecodedSubscription, VersionedError> {
    let said: ConsumerProtocolSubscription<'_> = versioned::decode_known_part(bytes)?;
    let owned = said.owned_partitions.iter();
    let claims_any = owned.clone().any(|of| !of.partitions.is_empty());
    Ok(DecodedSubscription {
        claims_any,
        topics: said.topics.iter().map(|name| Arc::from(&**name)).collect(),
        owned: existing_partitions(
            owned.map(|of| (&*of.topic, of.partitions.as_slice())),
            image,
        ),
        rack: said.rack_id.as_deref().map(Arc::from),
    })
}

/// Decodes an assignment. Empty bytes mean an empty assignment.
///
/// # Errors
/// The bytes are not a valid assignment.
pub(super) fn decode_assignment(
    bytes: &[u8],
    image: &MetadataImage,
) -> Result<DecodedAssignment, VersionedError> {
    if bytes.is_empty() {
        return Ok(DecodedAssignment::default());
    }
    let said: ConsumerProtocolAssignment<'_> = versioned::decode_known_part(bytes)?;
    let partitions = said.assigned_partitions.iter();
    Ok(DecodedAssignment {
        partitions: existing_partitions(
            partitions.map(|of| (&*of.topic, of.partitions.as_slice())),
            image,
        ),
        has_user_data: said.user_data.is_some_and(|data| !data.is_empty()),
    })
}

/// Encodes an assignment in the consumer protocol version that the member used for its
/// `subscription`. If this release does not know that version, uses the nearest one that it knows.
pub(super) fn encode_assignment(
    partitions: &Partitions,
    subscription: &[u8],
    image: &MetadataImage,
) -> Bytes {
    let versions = ConsumerProtocolAssignment::VERSIONS;
    let version = subscription.first_chunk().copied();
    let version = version.map_or(0, i16::from_be_bytes);
    let topics = partitions.iter().filter_map(|(topic, indexes)| {
        Some(TopicPartition {
            topic: image.topics().by_id(*topic)?.name().to_string().into(),
            partitions: indexes.iter().map(|index| index.get()).collect(),
        })
    });
    let assignment = ConsumerProtocolAssignment {
        assigned_partitions: topics.collect(),
        user_data: None,
    };
    // Encoding cannot fail: the topic names and partition counts were received in Kafka requests,
    // so they fit the wire format.
    versioned::encode(&assignment, version.clamp(versions.min, versions.max)).unwrap_or_default()
}

/// The listed partitions that exist, by topic id.
fn existing_partitions<'a>(
    topics: impl Iterator<Item = (&'a str, &'a [i32])>,
    image: &MetadataImage,
) -> Partitions {
    let mut partitions = Partitions::new();
    for (name, indexes) in topics {
        let Some(topic) = image.topics().by_name(name) else {
            continue;
        };
        let indexes = indexes.iter().copied();
        let indexes = indexes.filter_map(PartitionIndex::from_wire);
        let indexes = indexes.filter(|index| topic.partition(*index).is_some());
        let mut indexes = indexes.peekable();
        if indexes.peek().is_some() {
            partitions.entry(topic.id()).or_default().extend(indexes);
        }
    }
    partitions
}
