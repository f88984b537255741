//! Nodes whose settings differ from the others', and the checks of invariant H3. They use the
//! settings that the plan has drawn, and none of the planner's code.

use std::collections::BTreeSet;

use ottla::config::agreement;
use ottla::metadata::{BrokerId, MetadataImage, TopicId};

use crate::rng::Rng;
use crate::sim::act::TABLE;
use crate::sim::node::position;
use crate::sim::plan::Shape;

/// The line that a node's file lacks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::sim) enum Lack {
    Retention,
    Store,
    BatchLimit,
    Rack,
}

impl Lack {
    const ALL: [Self; 4] = [Self::Retention, Self::Store, Self::BatchLimit, Self::Rack];

    /// Most histories have one or two kinds, each on some of the nodes.
    pub(super) fn draw(rng: &mut Rng, nodes: usize) -> Vec<(usize, Self)> {
        let mut lacks = Vec::new();
        for lack in Self::ALL {
            let percent = if rng.chance(30) {
                15 + rng.below(60)
            } else {
                0
            };
            let odd = (0..nodes).filter(|_| rng.chance(percent));
            lacks.extend(odd.map(|node| (node, lack)));
        }
        lacks
    }

    pub(super) const fn kind(self) -> &'static str {
        match self {
            Self::Retention => "node with a shorter retention",
            Self::Store => "node without the store",
            Self::BatchLimit => "node with a lower size limit",
            Self::Rack => "node without a rack",
        }
    }
}

impl Shape {
    pub(in crate::sim) fn lacks(&self, node: usize, lack: Lack) -> bool {
        self.lacks.contains(&(node, lack))
    }

    pub(in crate::sim) fn lacks_a_store(&self) -> bool {
        self.lacks.iter().any(|(_, lack)| *lack == Lack::Store)
    }

    /// The lines of a node's file in which the nodes may differ.
    pub(in crate::sim) fn own_settings(&self, node: usize) -> Vec<(String, String)> {
        let lines = [
            (Lack::Retention, "log.retention.ms", "-1"),
            (Lack::Store, "remote.storage.url", "file:///store"),
            (Lack::BatchLimit, "message.max.bytes", "9000000"),
        ];
        let lines = lines
            .into_iter()
            .filter(|(lack, ..)| !self.lacks(node, *lack));
        let lines = lines.map(|(_, key, value)| (key.to_owned(), value.to_owned()));
        lines.filter(|_| self.heals).collect()
    }

    /// What is wrong with an automatic move of a partition `from` some brokers `to` others. If it
    /// changes a move that is under way, that one began at `origin`.
    pub(super) fn flaw_of_move(
        &self,
        (image, topic): (&MetadataImage, TopicId),
        (origin, from): (&BTreeSet<BrokerId>, &BTreeSet<BrokerId>),
        to: &BTreeSet<BrokerId>,
        is_balancing: bool,
    ) -> Option<&'static str> {
        let lacks = |lack| move |id: &BrokerId| self.lacks(position(*id), lack);
        let adds = |lack| to.difference(from).any(lacks(lack));
        let is_compacted = image
            .topics()
            .by_name(TABLE)
            .is_some_and(|it| it.id() == topic);
        let short = lacks(Lack::Retention);
        let keepers = |ids: &BTreeSet<BrokerId>| ids.iter().filter(|id| !short(id)).count();
        let needed_keepers = if is_balancing {
            keepers(from)
        } else {
            // Nobody can know what a node kept that died before it had declared its settings.
            let is_known = |id: &BrokerId| !agreement::is_undeclared(image, *id);
            keepers(&origin.iter().copied().filter(is_known).collect()).min(1)
        };
        let faults = [
            (
                !is_compacted && keepers(to) < needed_keepers,
                "shortens the retention",
            ),
            (
                image.is_tiered(topic) && adds(Lack::Store) && !self.lacks_everywhere(Lack::Store),
                "gives a tiered partition to a node without the store",
            ),
            (
                is_balancing && adds(Lack::BatchLimit) && !from.iter().any(lacks(Lack::BatchLimit)),
                "lowers the size limit",
            ),
            (
                to.difference(from)
                    .any(|id| agreement::is_undeclared(image, *id)),
                "does not wait for a node's settings",
            ),
        ];
        faults
            .into_iter()
            .find_map(|(is_found, what)| is_found.then_some(what))
    }

    fn lacks_everywhere(&self, lack: Lack) -> bool {
        (0..self.nodes).all(|node| self.lacks(node, lack))
    }

    /// Whether healing has no excuse for not giving the replica of the node `dead` to `other`.
    pub(super) fn is_full_substitute(&self, dead: usize, other: usize) -> bool {
        let is_odd = |node| self.lacks.iter().any(|(odd, _)| *odd == node);
        let is_in_same_rack = self.racks == 0
            || (dead % self.racks == other % self.racks && !self.lacks(dead, Lack::Rack));
        is_in_same_rack && !is_odd(other)
    }
}
