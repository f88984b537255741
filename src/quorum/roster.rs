//! Distinguishes the nodes of this cluster from those of a restored copy. Pure: it uses no I/O and
//! no clock.
//!
//! A restored backup has the same cluster id, node ids and directory ids as the original, and its
//! metadata holds the original's addresses. Only the nodes' own addresses and `--peers` differ.
//! Before using a connection, this node therefore asks the other node: "Which address do you have
//! for me?"
//!
//! - If the other node's address is in this node's `--peers`, the connection is normally used. It
//!   is refused only if the answer is not this node's address, and another process with this node's
//!   id still runs there.
//! - If the other node is known only from the stored membership, the answer must be this node's
//!   actual address. There is one exception: if this node's id is missing from either node's
//!   `--peers`, it is enough that the two `--peers` lists have an address in common.
//!
//! A node that has missed the addition of new voters learns their addresses from the nodes that it
//! knows.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use ottla_config::Peer;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_raft::Metrics;
use ottla_storage::time::MonoMillis;

use super::broker_id;
use super::hello::{Addresses, Hello, KnownAddresses, PeersDigest};

/// The quorum addresses that this node knows for its cluster's nodes, from `--peers` and from the
/// membership. They are used to tell this cluster's nodes from those of a restored copy of the
/// cluster. Clones of this struct share the addresses learned at run time.
#[derive(Clone, Debug, Default)]
pub struct AddressRoster {
    /// This node's id, if it is known.
    pub(super) own: Option<BrokerId>,
    pub(super) peers: Vec<Peer>,
    learned: Arc<Mutex<LearnedAddresses>>,
}

#[derive(Debug, Default)]
struct LearnedAddresses {
    /// This process's actual address, which may differ from its address in the membership.
    address: Option<String>,
    own_name_stale_until: Option<MonoMillis>,
    /// The address of each node, according to the Raft membership that this node has stored.
    stored: BTreeMap<BrokerId, String>,
    voters: Vec<BrokerId>,
    /// The voters that another node listed in its latest response to this node's request to join.
    /// They are kept because this node's own copy of the quorum's membership may be outdated or
    /// empty.
    reported_voters: Addresses,
}

/// Whether another node belongs to this cluster, or to a copy with the same ids, such as a restored
/// backup.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ClusterMatch {
    Ours,
    /// The other node must not be called. It may belong to another cluster with the same ids, as
    /// after a restore from a backup.
    Foreign,
    /// The other node knows this node under the given address, which is not this node's current
    /// address. Perhaps this node has only moved, and both are in the same cluster. But this node
    /// may also be a restored copy, whose original (its *twin*) still runs at that address.
    OursUnlessTwinAt(String),
}

impl AddressRoster {
    pub fn new(own: Option<BrokerId>, peers: &[Peer]) -> Self {
        let roster = Self {
            own,
            peers: peers.to_vec(),
            learned: Arc::default(),
        };
        roster.lock_learned_addresses().address = roster.own_address_in(peers);
        roster
    }

    fn lock_learned_addresses(&self) -> MutexGuard<'_, LearnedAddresses> {
        self.learned.lock()
    }

    /// The address at which other nodes reach this node's quorum listener, or `None` if it is not
    /// known yet.
    pub fn own_address(&self) -> Option<String> {
        self.lock_learned_addresses().address.clone()
    }

    pub(super) fn set_own_address(&self, address: String) {
        self.lock_learned_addresses().address = Some(address);
    }

    /// Whether another node has recently reported that this node's host name does not resolve to
    /// its IP address.
    pub fn is_own_dns_record_stale(&self, now: MonoMillis) -> bool {
        let until = self.lock_learned_addresses().own_name_stale_until;
        until.is_some_and(|until| now < until)
    }

    pub fn set_own_dns_record_stale_until(&self, until: MonoMillis) {
        self.lock_learned_addresses().own_name_stale_until = Some(until);
    }

    pub(super) fn update_from_membership(&self, metrics: &Metrics) {
        let members = metrics.voters.iter().chain(&metrics.observers);
        let members = members.filter(|(_, member)| !member.address.is_empty());
        let mut learned = self.lock_learned_addresses();
        learned.stored = members
            .filter_map(|(node, member)| Some((broker_id(*node)?, member.address.clone())))
            .collect_tree();
        learned.voters = metrics
            .voters
            .keys()
            .copied()
            .filter_map(broker_id)
            .collect();
    }

    pub(super) fn set_reported_voters(&self, voters: Addresses) {
        self.lock_learned_addresses().reported_voters = voters;
    }

    /// Returns the addresses of the voters, of this node, and of `caller` if it is a member.
    pub(super) fn member_addresses(&self, caller: Option<BrokerId>) -> Addresses {
        let learned = self.lock_learned_addresses();
        let nodes = learned.voters.iter().copied().chain(caller);
        let stored = nodes.filter_map(|node| Some((node, learned.stored.get(&node)?.clone())));
        stored
            .chain(self.own.zip(learned.address.clone()))
            .collect()
    }

    /// Returns the address lists for this node's `Hello` response to `caller`.
    pub(super) fn addresses_for_hello(&self, caller: Option<BrokerId>) -> KnownAddresses {
        let mut members = self.member_addresses(caller);
        members.extend_from_slice(&self.lock_learned_addresses().reported_voters);
        KnownAddresses {
            peers: Some(self.peers.clone()),
            members: Some(members),
        }
    }

    /// Decides whether the node that answered at `address` belongs to this cluster, or to a copy
    /// with the same ids, such as a restored backup. `known` holds the addresses that the answering
    /// node has for the cluster's nodes.
    pub(super) fn check_same_cluster(
        &self,
        address: &str,
        hello: &Hello,
        known: &KnownAddresses,
    ) -> ClusterMatch {
        match self.check_by_peer_list(address, hello, known.peers.as_deref()) {
            ClusterMatch::Foreign if self.is_own_address_listed_in(known) => ClusterMatch::Ours,
            verdict => verdict,
        }
    }

    /// Whether the other node's list of members contains this node with its actual address.
    fn is_own_address_listed_in(&self, known: &KnownAddresses) -> bool {
        let own = self.own.zip(self.own_address());
        own.is_some_and(|own| known.members.iter().flatten().any(|it| *it == own))
    }

    /// Whether `--peers` contains this address.
    pub(super) fn is_configured_peer_address(&self, address: &str) -> bool {
        self.peers.iter().any(|peer| peer.address() == address)
    }

    /// Decides whether the node at `address` belongs to this copy of the cluster, by comparing its
    /// `--peers` (`theirs`) with this node's. `theirs` is `None` if the other node runs an older
    /// release that does not send its list.
    fn check_by_peer_list(
        &self,
        address: &str,
        hello: &Hello,
        theirs: Option<&[Peer]>,
    ) -> ClusterMatch {
        let expected = theirs.and_then(|theirs| self.own_address_in(theirs));
        let own = self.own_address_in(&self.peers);
        let is_expected_here = match (own.zip(expected), theirs) {
            (Some((own, expected)), _)
                if own != expected && self.is_configured_peer_address(address) =>
            {
                return ClusterMatch::OursUnlessTwinAt(expected);
            }
            (Some((own, expected)), _) => own == expected,
            (None, Some(theirs)) => theirs
                .iter()
                .any(|peer| self.is_configured_peer_address(&peer.address())),
            (None, None) => hello.peers == PeersDigest::of(&self.peers),
        };
        if is_expected_here || self.is_configured_peer_address(address) {
            ClusterMatch::Ours
        } else {
            ClusterMatch::Foreign
        }
    }

    /// Whether `other` was sent by a second process that uses this node's id in `cluster`. Returns
    /// `false` if the sender has the same `--peers` as this node, because the sender may then be
    /// this node itself, reached under another host name.
    pub(super) fn is_other_process_with_own_id(
        &self,
        other: &Hello,
        cluster: Option<uuid::Uuid>,
    ) -> bool {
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

    /// Builds a `--peers` list with one node for each host. The node ids start at 1.
    fn peers(hosts: &[&str]) -> Vec<Peer> {
        let peer = |(id, host): (i32, &&str)| Peer {
            id: BrokerId::from_wire(id),
            host: (*host).to_owned(),
            port: 1,
        };
        (1..).zip(hosts).map(peer).collect()
    }

    fn roster_of_node_1(hosts: &[&str]) -> AddressRoster {
        AddressRoster::new(BrokerId::from_wire(1), &peers(hosts))
    }

    fn hello(node: i32, peers: &[Peer]) -> Hello {
        Hello {
            node: BrokerId::from_wire(node).unwrap(),
            directory: Uuid::nil(),
            cluster: None,
            is_initialized: true,
            peers: PeersDigest::of(peers),
            incarnation: None,
        }
    }

    fn check_same_cluster_by_hosts(
        roster: &AddressRoster,
        address: &str,
        theirs: &[&str],
    ) -> ClusterMatch {
        let theirs = peers(theirs);
        roster.check_by_peer_list(address, &hello(3, &theirs), Some(&theirs))
    }

    #[test]
    fn a_joined_node_calls_only_nodes_that_know_its_actual_address() {
        let id = BrokerId::from_wire(4);
        let other = roster_of_node_1(&["a", "b", "c"]);
        let judge_from = |address: &str| {
            let roster = AddressRoster::new(id, &[]);
            roster.set_own_address(address.to_owned());
            roster.check_same_cluster(
                "a:1",
                &hello(1, &other.peers),
                &other.addresses_for_hello(id),
            )
        };
        assert_eq!(
            judge_from("d:1"),
            ClusterMatch::Foreign,
            "it may have joined a copy"
        );
        other.set_reported_voters(vec![(id.unwrap(), "d:1".to_owned())]);
        assert_eq!(judge_from("d:1"), ClusterMatch::Ours);
        assert_eq!(judge_from("z:1"), ClusterMatch::Foreign, "it may be a copy");
    }

    #[test]
    fn a_restored_copy_uses_no_stored_address_of_the_original() {
        let original = ["a", "b", "c"];
        for copy in [&["x", "y", "z"][..], &["x", "y"], &["x"], &[]] {
            let copy = roster_of_node_1(copy);
            assert_eq!(
                check_same_cluster_by_hosts(&copy, "c:1", &original),
                ClusterMatch::Foreign
            );
            let of_earlier_release =
                copy.check_by_peer_list("c:1", &hello(3, &peers(&original)), None);
            assert_eq!(of_earlier_release, ClusterMatch::Foreign);
        }
    }

    #[test]
    fn a_node_with_outdated_peers_finds_moved_and_added_nodes() {
        let outdated = roster_of_node_1(&["a", "b", "c"]);
        assert_eq!(
            check_same_cluster_by_hosts(&outdated, "z:1", &["a", "b", "z"]),
            ClusterMatch::Ours
        );
        assert_eq!(
            check_same_cluster_by_hosts(&outdated, "d:1", &["a", "b", "c", "d"]),
            ClusterMatch::Ours
        );
    }

    #[test]
    fn peer_lists_without_ids_match_only_if_they_share_an_address() {
        let mut roster = roster_of_node_1(&["a", "b", "c"]);
        roster.peers.iter_mut().for_each(|peer| peer.id = None);
        assert_eq!(
            check_same_cluster_by_hosts(&roster, "z:1", &["a", "b", "z"]),
            ClusterMatch::Ours
        );
        assert_eq!(
            check_same_cluster_by_hosts(&roster, "z:1", &["x", "y", "z"]),
            ClusterMatch::Foreign
        );
    }

    #[test]
    fn a_moved_node_checks_its_old_address_for_a_process_with_its_id() {
        let old = ["a", "b", "c"];
        let moved = roster_of_node_1(&["x", "b", "c"]);
        let unless = ClusterMatch::OursUnlessTwinAt("a:1".to_owned());
        assert_eq!(check_same_cluster_by_hosts(&moved, "c:1", &old), unless);
        assert!(moved.is_other_process_with_own_id(&hello(1, &peers(&old)), None));
        assert!(!moved.is_other_process_with_own_id(&hello(2, &peers(&old)), None));
        assert!(
            !moved.is_other_process_with_own_id(&hello(1, &moved.peers), None),
            "it is itself"
        );
    }
}
