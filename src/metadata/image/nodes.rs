//! The records of the nodes that have joined, have only one role, or have a seat that is not automatic.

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
    /// The record of a node, unless it would be the default one.
    pub fn node(&self, node: BrokerId) -> Option<&NodeRecord> {
        self.nodes.by_id.find(&node)
    }

    /// All records of nodes, by id.
    pub fn nodes(&self) -> impl Iterator<Item = (BrokerId, &NodeRecord)> {
        self.nodes.by_id.iter().map(|(id, value)| (*id, value))
    }
}
