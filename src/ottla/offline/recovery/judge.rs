//! Decides whether a stopped node may begin or enter an incarnation, and which of its logs count.
//! Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use ottla_quorum::{ProbeResult, node_id};
use ottla_raft::{Member, NodeId};
use ottla_storage::LogId;
use ottla_storage::log_dir::StoredLog;
use ottla_storage::time::WallMillis;
use uuid::Uuid;

use super::error::RecoveryError;
use crate::metadata::BrokerId;
use crate::offline::incarnation::generation;

/// The stopped node.
#[derive(Clone, Copy, Debug)]
pub(super) struct Own {
    pub(super) node: BrokerId,
    pub(super) cluster: Uuid,
    pub(super) incarnation: Option<Uuid>,
    /// Whether an earlier command was interrupted while it moved the node to that incarnation.
    pub(super) is_unfinished: bool,
    /// Whether its settings name other nodes.
    pub(super) knows_peers: bool,
}

/// The quorum, as the stopped node's files describe it.
pub(super) struct OldQuorum<'a> {
    pub(super) members: &'a BTreeMap<NodeId, Member>,
    pub(super) voters: &'a BTreeSet<NodeId>,
    /// Whether the node could start with these files.
    pub(super) is_intact: bool,
}

/// An address at which a node of the cluster may listen.
pub(super) struct Neighbour {
    pub(super) address: String,
    /// Whether `--lost` names the node of this address.
    pub(super) is_given_up: bool,
    pub(super) probe_result: ProbeResult,
}

/// Why a node cannot rejoin through an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refusal {
    #[error(
        "nothing listens there. Start the recovered node, and give the address of its quorum listener"
    )]
    Nobody,
    #[error(
        "no node answers there. Give the quorum port (usually 9093) and not the client port, \
         and give this command the node's security settings"
    )]
    NoNode,
    #[error("that node is not in this node's cluster. Check the address and --data")]
    OtherCluster,
    #[error("that node has this node's id. Check the address and --data")]
    SameNode,
    #[error(
        "that node has not been recovered. Name the node on which you ran `ottla quorum recover`"
    )]
    NotRecovered,
    #[error("this node already belongs to the recovered cluster. Start it")]
    Rejoined,
    #[error(
        "this node took part in a recovery that the other node does not know. Stop all nodes and \
         recover again, with a current --survivor report from each"
    )]
    OtherRecovery,
    #[error(
        "without its metadata this node could not find the cluster. Give --peers or --join, here and when you start it"
    )]
    NoPeers,
}

impl Own {
    /// The neighbours that stand in the way of a recovery. It is an error if the old quorum could
    /// go on with them.
    pub(super) fn obstacles(
        &self,
        quorum: &OldQuorum<'_>,
        neighbours: Vec<Neighbour>,
    ) -> Result<Vec<RecoveryError>, RecoveryError> {
        let voters = neighbours
            .iter()
            .filter_map(|it| self.voter(quorum, &it.probe_result));
        let votes = voters.collect::<BTreeSet<_>>().len();
        let has_own_vote = quorum.is_intact && quorum.voters.contains(&node_id(self.node));
        if votes > 0 && votes + usize::from(has_own_vote) > quorum.voters.len() / 2 {
            return Err(RecoveryError::HasMajority);
        }
        let obstacles = neighbours.into_iter().filter_map(|it| self.obstacle(it));
        Ok(obstacles.collect())
    }

    /// The voter that is present, if it still has its log of this node's incarnation.
    fn voter(&self, quorum: &OldQuorum<'_>, probe_result: &ProbeResult) -> Option<NodeId> {
        let &ProbeResult::Node {
            node,
            directory,
            cluster,
            incarnation,
            is_initialized,
        } = probe_result
        else {
            return None;
        };
        let id = node_id(node);
        let is_same_quorum = cluster == Some(self.cluster) && incarnation == self.incarnation;
        let has_log =
            is_initialized && quorum.members.get(&id)?.directory.0 == directory.into_bytes();
        (is_same_quorum && has_log && quorum.voters.contains(&id)).then_some(id)
    }

    fn obstacle(&self, neighbour: Neighbour) -> Option<RecoveryError> {
        match neighbour.probe_result {
            ProbeResult::Unknown(reason) if !neighbour.is_given_up => {
                Some(RecoveryError::Unidentified(neighbour.address, reason))
            }
            ProbeResult::Node {
                node,
                cluster,
                incarnation,
                ..
            } if cluster == Some(self.cluster) => {
                if generation(incarnation) > generation(self.incarnation) {
                    return Some(RecoveryError::Recovered(node, neighbour.address));
                }
                Some(RecoveryError::Running(node, neighbour.address))
            }
            _ => None,
        }
    }

    /// The incarnation that this node enters if it rejoins through `other`.
    pub(super) fn rejoin(&self, other: &ProbeResult) -> Result<Uuid, Refusal> {
        let incarnation = match *other {
            ProbeResult::Nobody => return Err(Refusal::Nobody),
            ProbeResult::Unknown(_) => return Err(Refusal::NoNode),
            ProbeResult::Node { cluster, .. } if cluster != Some(self.cluster) => {
                return Err(Refusal::OtherCluster);
            }
            ProbeResult::Node { node, .. } if node == self.node => return Err(Refusal::SameNode),
            ProbeResult::Node { incarnation, .. } => incarnation,
        };
        // A cluster can have an incarnation from its beginning, so only the generation shows a
        // recovery.
        let offered = generation(incarnation);
        let Some(incarnation) = incarnation.filter(|_| offered > 0) else {
            return Err(Refusal::NotRecovered);
        };
        if Some(incarnation) == self.incarnation && !self.is_unfinished {
            return Err(Refusal::Rejoined);
        }
        // A node whose command did not finish has never run in the generation that it has stored.
        let used = generation(self.incarnation).saturating_sub(self.is_unfinished.into());
        if offered <= used {
            return Err(Refusal::OtherRecovery);
        }
        if !self.knows_peers {
            return Err(Refusal::NoPeers);
        }
        Ok(incarnation)
    }
}

/// Keeps the logs that can be adopted, each with the position of its directory, and returns a
/// warning for each other one that has records.
///
/// A stray counts only if the node has no better copy. S11: no log is deleted.
pub(super) fn retain_adoptable(logs: &mut Vec<(usize, StoredLog)>) -> Vec<String> {
    logs.sort_unstable_by_key(|(_, log)| {
        (log.key, log.is_stray, Reverse((log.last_epoch, log.bytes)))
    });
    let mut seen = BTreeSet::new();
    let mut warnings = Vec::new();
    logs.retain(|(_, log)| {
        let reason = if log.key.log.uuid().is_nil() {
            "its partition.metadata is missing or damaged. Copy that file from another partition of the topic"
        } else if !seen.insert(log.key) && log.is_stray {
            "this node has another log of the same partition"
        } else {
            return true;
        };
        if log.bytes > 0 {
            let dir = log.dir.display();
            warnings.push(format!("{dir} is kept but cannot be adopted, because {reason}."));
        }
        false
    });
    warnings
}

/// The topics whose name another topic has used later, given the last write to each log of one
/// node.
///
/// A deleted topic's log is parked only if its successor needs the same subdirectory, so in another
/// data directory, or with another partition number, it looks like a log in use. Epochs do not tell
/// the two apart, because each topic has its own.
pub(super) fn superseded(writes: &[(&StoredLog, WallMillis)]) -> BTreeSet<LogId> {
    let mut of_name = BTreeMap::new();
    let mut of_topic = BTreeMap::new();
    for &(log, time) in writes {
        let last = of_name.entry(&log.topic).or_insert(time);
        *last = time.max(*last);
        let last = of_topic.entry(log.key.log).or_insert(time);
        *last = time.max(*last);
    }
    let mut superseded = BTreeSet::new();
    for (log, _) in writes {
        if of_topic[&log.key.log] < of_name[&log.topic] {
            superseded.insert(log.key.log);
        }
    }
    superseded
}

#[cfg(test)]
mod tests;
