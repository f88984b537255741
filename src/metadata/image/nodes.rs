//! The stored `NodeRecord`s. A node has one only if it joined a running cluster, has a single role, or was promised or denied a vote.

use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::node::NodeRecord;
use crate::{BrokerId, MetadataImage};

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct NodesImage {
    by_id: CowMap<BrokerId, NodeRecord>,
    digest: u64,
}

impl NodesImage {
    pub(super) fn set(&mut self, node: BrokerId, value: Option<&NodeRecord>) {
        let old = match value {
            Some(value) => self.by_id.insert(node, value.clone()),
            None => self.by_id.remove(&node),
        };
        let of = |one: Option<&NodeRecord>| one.map_or(0, |one| item_digest(node, one));
        self.digest = self
            .digest
            .wrapping_sub(of(old.as_ref()))
            .wrapping_add(of(value));
    }

    /// `None` without records, so that the image has the digest that older releases compute.
    pub(super) fn digest(&self) -> Option<u64> {
        (self.by_id.len() > 0).then_some(self.digest)
    }
}

fn item_digest(node: BrokerId, value: &NodeRecord) -> u64 {
    let mut digest = Digest::new(20);
    digest.signed(node.get());
    for flag in [value.is_broker, value.is_controller, value.has_joined] {
        digest.flag(flag);
    }
    digest.text(value.rack.as_deref().unwrap_or_default());
    for number in [value.feature_min, value.feature_max, value.seat as u16] {
        digest.number(number.into());
    }
    digest.finish()
}

impl MetadataImage {
    /// The node's record, or `None` if the node has the default values.
    pub fn node(&self, node: BrokerId) -> Option<&NodeRecord> {
        self.nodes.by_id.find(&node)
    }

    /// Whether some node is only a controller. The number of voters then says nothing about the number of brokers.
    pub fn has_separate_controllers(&self) -> bool {
        self.nodes().any(|(_, node)| !node.is_broker)
    }

    /// All records of nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = (BrokerId, &NodeRecord)> {
        self.nodes.by_id.iter().map(|(id, value)| (*id, value))
    }
}
