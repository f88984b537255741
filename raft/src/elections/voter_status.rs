//! Determines whether a node is a voter, an observer or neither. A node counts as a member only if
//! both its node id and directory id match.

use crate::engine::Membership;
use crate::types::{DirectoryId, NodeId};

/// Whether a Raft membership lists a node as a voter, as an observer or not at all.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum VoterStatus {
    /// The node does not know the quorum's members yet. It is one of a new cluster's first nodes,
    /// or has an empty log and is waiting for a leader.
    Unknown,
    /// The membership does not list the node, or lists its id with another directory.
    NotAMember,
    Observer,
    Voter,
    /// The only voter.
    Alone,
}

impl VoterStatus {
    /// The status of a node whose newest membership is `effective`.
    ///
    /// As in openraft, a voter that loses its vote stays a voter until that change is committed. It
    /// may be the only running node that has the change, and the others cannot be elected with their
    /// shorter logs.
    pub(crate) fn of(
        node: NodeId,
        directory: DirectoryId,
        committed: &Membership,
        effective: &Membership,
    ) -> Self {
        let was_voter = || Self::in_membership(node, directory, committed).may_be_candidate();
        match Self::in_membership(node, directory, effective) {
            Self::NotAMember | Self::Observer if was_voter() => Self::Voter,
            status => status,
        }
    }

    fn in_membership(node: NodeId, directory: DirectoryId, membership: &Membership) -> Self {
        if membership.nodes().next().is_none() {
            return Self::Unknown;
        }
        let named = membership.get_node(&node);
        let is_named = named.is_some_and(|member| member.directory == directory);
        if !is_named {
            return Self::NotAMember;
        }
        let is_other = |voter: &NodeId| *voter != node;
        if membership.voter_ids().all(|voter| is_other(&voter)) {
            Self::Observer
        } else if membership.voter_ids().any(|voter| is_other(&voter)) {
            Self::Voter
        } else {
            Self::Alone
        }
    }

    /// Whether the node may grant votes. An observer may vote too, because a log entry that it has
    /// not yet received may have made it a voter.
    pub(crate) fn may_vote(self) -> bool {
        self != Self::NotAMember
    }

    /// Whether the node may stand for election.
    pub(crate) fn may_be_candidate(self) -> bool {
        matches!(self, Self::Voter | Self::Alone)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::types::Member;

    fn membership(voters: &[u64], members: &[(u64, u8)]) -> Membership {
        let voters: BTreeSet<_> = voters.iter().copied().map(NodeId).collect();
        let member = |(node, directory): &(u64, u8)| {
            let directory = DirectoryId([*directory; 16]);
            let address = String::new();
            (NodeId(*node), Member { directory, address })
        };
        let members: BTreeMap<_, _> = members.iter().map(member).collect();
        Membership::new(vec![voters], members).unwrap()
    }

    fn status_of_node_1(committed: &Membership, effective: &Membership) -> VoterStatus {
        VoterStatus::of(NodeId(1), DirectoryId([1; 16]), committed, effective)
    }

    #[test]
    fn a_voter_keeps_its_rights_until_the_loss_of_its_vote_is_committed() {
        let all = [(1, 1), (2, 2), (3, 3)];
        let before = membership(&[1, 2, 3], &all);
        let with_old_disk = membership(&[1, 2, 3], &[(1, 9), (2, 2), (3, 3)]);
        for (after, expected) in [
            (membership(&[2, 3], &all), VoterStatus::Observer),
            (membership(&[2, 3], &all[1..]), VoterStatus::NotAMember),
        ] {
            assert_eq!(status_of_node_1(&before, &after), VoterStatus::Voter);
            assert_eq!(status_of_node_1(&after, &after), expected);
            assert_eq!(status_of_node_1(&with_old_disk, &after), expected);
        }
    }

    #[test]
    fn a_member_must_match_both_node_id_and_directory_id() {
        let status = |membership: &Membership| status_of_node_1(membership, membership);
        let all = [(1, 1), (2, 2), (3, 3)];
        assert_eq!(status(&Membership::default()), VoterStatus::Unknown);
        assert_eq!(status(&membership(&[1, 2, 3], &all)), VoterStatus::Voter);
        assert_eq!(status(&membership(&[1], &all)), VoterStatus::Alone);
        assert_eq!(status(&membership(&[2, 3], &all)), VoterStatus::Observer);
        let without = membership(&[2, 3], &all[1..]);
        assert_eq!(status(&without), VoterStatus::NotAMember);
        // The membership lists node 1 with directory 9 instead of directory 1, as after a disk
        // replacement.
        assert_eq!(
            status(&membership(&[1], &[(1, 9)])),
            VoterStatus::NotAMember
        );
    }
}
