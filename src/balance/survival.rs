//! What would stop if a node or a rack were lost.

use std::collections::BTreeMap;
use std::fmt;

use ottla_metadata::BrokerId;

/// A partition with fewer replicas is not expected to survive a loss. Neither is a cluster with
/// fewer racks.
pub const REDUNDANCY_MIN: usize = 3;

/// Something that can fail as a whole.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Loss {
    /// All nodes of this rack.
    Rack(String),
    /// This node.
    Node(BrokerId),
}

impl Loss {
    /// `rack` or `node`.
    pub const fn kind(&self) -> &'static str {
        match self {
            Self::Rack(_) => "rack",
            Self::Node(_) => "node",
        }
    }

    /// The rack's name or the node's id.
    pub fn name(&self) -> String {
        match self {
            Self::Rack(name) => name.clone(),
            Self::Node(id) => id.to_string(),
        }
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.kind(), self.name())
    }
}

/// The nodes that keep a partition or the quorum going.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Members {
    working: Vec<BrokerId>,
    needed: usize,
}

impl Members {
    /// The quorum needs a majority of its `voter_count` voters.
    pub const fn of_quorum(working: Vec<BrokerId>, voter_count: usize) -> Self {
        let needed = voter_count / 2 + 1;
        Self { working, needed }
    }

    /// A write with `acks=all` needs `minimum` in-sync replicas, but no more than the partition has.
    pub fn of_partition(working: Vec<BrokerId>, factor: usize, minimum: usize) -> Self {
        let needed = minimum.min(factor).max(1);
        Self { working, needed }
    }

    fn stop_without(&self, lost: &[BrokerId]) -> bool {
        let left = self.working.iter().filter(|id| !lost.contains(id));
        left.count() < self.needed
    }
}

/// What does not work after a loss, including what has stopped already.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outage {
    /// The node or rack that is lost.
    pub loss: Loss,
    /// Whether the voters lack a majority. No leader can then be replaced.
    pub stops_quorum: bool,
    /// The positions of the partitions that have too few in-sync replicas.
    pub partitions: Vec<usize>,
}

/// The outage for each rack, and then for each node. `racks` lists every node.
pub fn outages(
    racks: &BTreeMap<BrokerId, Option<String>>,
    quorum: &Members,
    partitions: &[Members],
) -> Vec<Outage> {
    let mut losses: BTreeMap<Loss, Vec<BrokerId>> = BTreeMap::new();
    for (id, rack) in racks {
        let rack = rack.clone().map(Loss::Rack);
        for loss in rack.into_iter().chain([Loss::Node(*id)]) {
            losses.entry(loss).or_default().push(*id);
        }
    }
    let outages = losses.into_iter().map(|(loss, lost)| {
        let all = partitions.iter().enumerate();
        let stopped = all.filter(|(_, members)| members.stop_without(&lost));
        Outage {
            loss,
            stops_quorum: quorum.stop_without(&lost),
            partitions: stopped.map(|(position, _)| position).collect(),
        }
    });
    outages.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::ids;

    /// The losses that stop the quorum, and those that stop the partition. Nodes 1 to 5 are in the
    /// racks a, a, b, c and none.
    fn fatal(quorum: &Members, partition: Members) -> [String; 2] {
        let racks = ["a", "a", "b", "c"].map(|rack| Some(rack.to_owned()));
        let racks = racks.into_iter().chain([None]);
        let racks = ids(&[1, 2, 3, 4, 5]).into_iter().zip(racks).collect();
        let outages = outages(&racks, quorum, &[partition]);
        let of_quorum = outages.iter().filter(|it| it.stops_quorum);
        let of_partition = outages.iter().filter(|it| it.partitions == [0]);
        [
            of_quorum.map(|it| it.loss.name()).collect(),
            of_partition.map(|it| it.loss.name()).collect(),
        ]
    }

    #[test]
    fn a_loss_stops_whatever_keeps_too_few_members() {
        let table: [(&[i32], usize, usize, [&str; 2]); 8] = [
            (&[1, 3, 4], 3, 2, ["", ""]),
            (&[1, 2, 3], 3, 2, ["a", "a"]),
            (&[1, 2, 3], 3, 1, ["a", ""]),
            (&[1, 2, 3, 4], 4, 2, ["a", ""]),
            (&[1, 3, 5], 3, 3, ["", "ab135"]),
            (&[1, 3], 3, 2, ["ab13", "ab13"]),
            (&[4], 1, 2, ["c4", "c4"]),
            (&[4], 3, 2, ["abc12345", "abc12345"]),
        ];
        for (working, count, minimum, expected) in table {
            let quorum = Members::of_quorum(ids(working), count);
            let partition = Members::of_partition(ids(working), count, minimum);
            assert_eq!(fatal(&quorum, partition), expected, "{working:?}");
        }
    }
}
