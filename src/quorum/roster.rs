//! Tells the nodes of this cluster from the nodes of a copy of it. Pure.
//!
//! A restored backup has the same cluster id, node ids and directory ids as the original, and its metadata holds the original's
//! addresses. Only `--peers` differs, so this file compares the `--peers` of both ends before a connection carries any call.
//!
//! - An address that only the membership names is used only if the node there expects this node at this node's own address.
//! - An address in `--peers` is used unless the node there expects this node elsewhere, and another process with this node's id
//!   still runs there.

use super::hello::{Hello, PeersDigest};
use crate::config::Peer;
use crate::metadata::BrokerId;

/// The `--peers` of this node.
#[derive(Clone, Debug, Default)]
pub(super) struct Roster {
    /// This node, if the caller has named it.
    pub(super) own: Option<BrokerId>,
    pub(super) peers: Vec<Peer>,
}

/// Whether a node that has the right identity may be called.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Ours,
    /// It belongs to the original of which this node is a copy, or to a copy of this node's cluster.
    Foreign,
    /// It expects this node at this address. Either this node has moved, or its original still runs there.
    OursUnlessTwinAt(String),
}

impl Roster {
    /// Whether `--peers` contains this address.
    pub(super) fn has(&self, address: &str) -> bool {
        self.peers.iter().any(|peer| peer.address() == address)
    }

    /// Judges the node that answered at `address`. `theirs` are its `--peers`, which earlier releases do not tell.
    pub(super) fn judge(&self, address: &str, hello: &Hello, theirs: Option<&[Peer]>) -> Verdict {
        let expected = theirs.and_then(|theirs| self.own_address_in(theirs));
        let own = self.own_address_in(&self.peers);
        let is_expected_here = match (own.zip(expected), theirs) {
            (Some((own, expected)), _) if own != expected && self.has(address) => {
                return Verdict::OursUnlessTwinAt(expected);
            }
            (Some((own, expected)), _) => own == expected,
            (None, Some(theirs)) => theirs.iter().any(|peer| self.has(&peer.address())),
            (None, None) => hello.peers == PeersDigest::of(&self.peers),
        };
        if is_expected_here || self.has(address) {
            Verdict::Ours
        } else {
            Verdict::Foreign
        }
    }

    /// Whether `other` is a second process with this node's id in `cluster`, rather than this node under another host name.
    pub(super) fn is_twin(&self, other: &Hello, cluster: Option<uuid::Uuid>) -> bool {
        Some(other.node) == self.own
            && other.cluster == cluster
            && other.peers != PeersDigest::of(&self.peers)
    }

    fn own_address_in(&self, peers: &[Peer]) -> Option<String> {
        let own = self.own?;
        let own = peers.iter().find(|peer| peer.id == Some(own));
        own.map(Peer::address)
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Nodes 1, 2 and so on, at these hosts.
    fn peers(hosts: &[&str]) -> Vec<Peer> {
        let peer = |(id, host): (i32, &&str)| Peer {
            id: BrokerId::from_wire(id),
            host: (*host).to_owned(),
            port: 1,
        };
        (1..).zip(hosts).map(peer).collect()
    }

    fn node_1(hosts: &[&str]) -> Roster {
        Roster {
            own: BrokerId::from_wire(1),
            peers: peers(hosts),
        }
    }

    fn hello(node: i32, peers: &[Peer]) -> Hello {
        Hello {
            node: BrokerId::from_wire(node).unwrap(),
            directory: Uuid::nil(),
            cluster: None,
            is_initialized: true,
            peers: PeersDigest::of(peers),
        }
    }

    fn judge(roster: &Roster, address: &str, theirs: &[&str]) -> Verdict {
        let theirs = peers(theirs);
        roster.judge(address, &hello(3, &theirs), Some(&theirs))
    }

    #[test]
    fn a_copy_uses_no_stored_address_of_the_original() {
        let original = ["a", "b", "c"];
        for copy in [&["x", "y", "z"][..], &["x", "y"], &["x"], &[]] {
            let copy = node_1(copy);
            assert_eq!(judge(&copy, "c:1", &original), Verdict::Foreign);
            let of_earlier_release = copy.judge("c:1", &hello(3, &peers(&original)), None);
            assert_eq!(of_earlier_release, Verdict::Foreign);
        }
    }

    #[test]
    fn a_node_with_outdated_peers_finds_moved_and_added_nodes() {
        let outdated = node_1(&["a", "b", "c"]);
        assert_eq!(judge(&outdated, "z:1", &["a", "b", "z"]), Verdict::Ours);
        assert_eq!(
            judge(&outdated, "d:1", &["a", "b", "c", "d"]),
            Verdict::Ours
        );
    }

    #[test]
    fn peers_without_ids_must_have_an_address_in_common() {
        let mut roster = node_1(&["a", "b", "c"]);
        roster.peers.iter_mut().for_each(|peer| peer.id = None);
        assert_eq!(judge(&roster, "z:1", &["a", "b", "z"]), Verdict::Ours);
        assert_eq!(judge(&roster, "z:1", &["x", "y", "z"]), Verdict::Foreign);
    }

    #[test]
    fn a_node_that_has_moved_looks_for_its_twin_at_the_old_address() {
        let (old, moved) = (["a", "b", "c"], node_1(&["x", "b", "c"]));
        let unless = Verdict::OursUnlessTwinAt("a:1".to_owned());
        assert_eq!(judge(&moved, "c:1", &old), unless);
        assert!(moved.is_twin(&hello(1, &peers(&old)), None));
        assert!(!moved.is_twin(&hello(2, &peers(&old)), None));
        assert!(
            !moved.is_twin(&hello(1, &moved.peers), None),
            "it is itself"
        );
    }
}
