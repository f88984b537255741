//! The stored `NodeRecord`s. A node needs a record in these cases:
//!
//! - It joined a running cluster.
//! - It is only a broker, or only a controller.
//! - It was explicitly chosen as a voter, or excluded from the voters.

use crate::image::Assignments;
use crate::image::cow_map::CowMap;
use crate::image::digest::Digest;
use crate::node::{NodeRecord, Seat};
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
        let of = |one: Option<&NodeRecord>| one.map_or(0, |one| node_digest(node, one));
        self.digest = self
            .digest
            .wrapping_sub(of(old.as_ref()))
            .wrapping_add(of(value));
    }

    pub(super) fn remove_pins(&mut self) {
        let before = self.by_id.clone();
        for (node, record) in before.iter() {
            self.set(*node, record.without_pin().as_ref());
        }
    }

    /// The digest of the `NodeRecord`s, or `None` if there are none. In that case they add nothing
    /// to the image's digest, which therefore equals the digest that an older release computes.
    pub(super) fn digest(&self) -> Option<u64> {
        (self.by_id.len() > 0).then_some(self.digest)
    }
}

fn node_digest(node: BrokerId, value: &NodeRecord) -> u64 {
    let mut digest = Digest::new(20);
    digest.write_i32(node.get());
    for flag in [value.is_broker, value.is_controller, value.has_joined] {
        digest.write_bool(flag);
    }
    digest.write_str(value.rack.as_deref().unwrap_or_default());
    for number in [value.feature_min, value.feature_max, value.seat as u16] {
        digest.write_u64(number.into());
    }
    digest.finish()
}

impl MetadataImage {
    /// The node's stored roles and voter status. `None` if nothing is stored, in which case the
    /// defaults apply.
    pub fn node(&self, node: BrokerId) -> Option<&NodeRecord> {
        self.nodes.by_id.find(&node)
    }

    /// Whether some node is only a controller. The number of voters then says nothing about the
    /// number of brokers.
    pub fn has_separate_controllers(&self) -> bool {
        self.nodes().any(|(_, node)| !node.is_broker)
    }

    /// Each broker and each controller-only node, with its rack.
    pub fn racks(&self) -> impl Iterator<Item = (BrokerId, &Option<String>)> {
        let brokers = self.brokers().iter().map(|it| (it.id, &it.rack));
        let controllers = self.nodes().filter(|(_, node)| !node.is_broker);
        brokers.chain(controllers.map(|(id, node)| (id, &node.rack)))
    }

    /// Whether the node has the controller role, and was neither decommissioned nor removed from
    /// the voters.
    pub fn may_vote(&self, node: BrokerId) -> bool {
        let is_allowed = |it: &NodeRecord| it.is_controller && it.seat != Seat::Withdrawn;
        self.assignments(node) != Assignments::Nothing && self.node(node).is_none_or(is_allowed)
    }

    /// All stored `NodeRecord`s, in the order of node ids.
    pub fn nodes(&self) -> impl Iterator<Item = (BrokerId, &NodeRecord)> {
        self.nodes.by_id.iter().map(|(id, value)| (*id, value))
    }
}
