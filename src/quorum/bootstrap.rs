//! Decides whether a node without a quorum joins one, creates one or waits, based on its peers'
//! `Hello` responses. Pure: it uses no I/O and no clock.
//!
//! - To avoid a second cluster, a node creates a cluster only if *every* peer has answered, has the
//!   same `--peers`, and knows of no quorum. A peer that stores committed entries reports a quorum,
//!   so a new, empty quorum never replaces those entries.
//! - A node that has lost its metadata reports a quorum too, and never creates one (invariant Q5).
//! - Only the node with the lowest id creates the cluster.
//! - Peers that are listed without ids report their own ids. A host name can resolve differently on
//!   each machine, so the nodes also check that they have all found the same ids at the same
//!   addresses.
//! - A node that finds a mismatch logs it and waits for an operator to fix it. As an exception, a
//!   node may join an existing quorum even if its `--peers` differs.

use std::collections::BTreeMap;
use std::fmt;

use ottla_config::Peer;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use uuid::Uuid;

use super::hello::{Hello, PeersDigest};

/// An entry of `--peers`, which may be this node, and the response from its address.
#[derive(Clone, Debug)]
pub(super) struct PeerResponse {
    pub(super) peer: Peer,
    pub(super) hello: Option<Hello>,
}

/// The next action of a node without a quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BootstrapStep {
    /// Wait, and then ask the peers again.
    Wait(WaitReason),
    /// A quorum exists. Store its cluster id on disk, start Raft, and wait for the leader to
    /// contact this node.
    Join { cluster: Uuid },
    /// Create a quorum with these members.
    Initialize {
        /// The cluster id, if an earlier attempt has already chosen one.
        cluster: Option<Uuid>,
        /// The initial voters: all peers, including this node.
        members: BTreeMap<BrokerId, InitialVoter>,
    },
}

/// An initial voter of a new quorum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct InitialVoter {
    pub(super) directory: Uuid,
    /// The address of the voter's quorum listener. Empty for a node without `--peers`.
    pub(super) address: String,
}

/// The reason why a starting node can neither join nor create a quorum yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WaitReason {
    /// Peers that have not answered yet.
    Silent(Vec<Peer>),
    /// Peers whose `--peers` list differs from this node's list.
    OtherPeers(Vec<BrokerId>),
    /// Peers that do not stem from the same import or restore as this node.
    OtherImport(Vec<BrokerId>),
    /// A node with an unexpected id answers at a peer's address.
    OtherNode { wanted: BrokerId, found: BrokerId },
    /// A peer's cluster id differs from this node's, or from another peer's.
    OtherCluster {
        peer: BrokerId,
        theirs: Uuid,
        ours: Uuid,
    },
    /// Two addresses of the peer list answer with the same node id.
    DuplicateId { node: BrokerId, peers: [Peer; 2] },
    /// None of the configured peer addresses has led to this node itself. The value lists the
    /// configured peers.
    Unnamed(Vec<Peer>),
    /// A peer's host name resolves to several addresses, so a different machine may answer each
    /// call.
    Ambiguous(Peer),
    /// This node is waiting for these peers, which have not yet learned the ids of all other peers.
    Finding(Vec<BrokerId>),
    /// This peer has the lowest id, so it will create the cluster.
    Lowest(BrokerId),
    /// A member of an existing cluster is contacting this node, so no new cluster may be created.
    /// The values are that member's id and IP.
    Called(BrokerId, core::net::IpAddr),
    /// This node has partition logs but no metadata, so it may only join a quorum.
    MetadataLost,
}

/// Returns the peer list with each missing node id filled in from that peer's response. Returns
/// `None` while any id is still unknown.
pub(super) fn fill_in_peer_ids(responses: &[PeerResponse]) -> Option<Vec<Peer>> {
    let named = |response: &PeerResponse| {
        let reported_id = || response.hello.map(|hello| hello.node);
        let id = response.peer.id.or_else(reported_id)?;
        Some(Peer {
            id: Some(id),
            ..response.peer.clone()
        })
    };
    responses.iter().map(named).collect()
}

/// Decides the next step of the node `me` from the peers' latest responses.
pub(super) fn decide_next_step(me: &Hello, responses: &[PeerResponse]) -> BootstrapStep {
    let answered: Vec<(&Peer, Hello)> = responses
        .iter()
        .filter_map(|response| Some((&response.peer, response.hello?)))
        .collect();
    if let Some(reason) = find_id_mismatch(&answered) {
        return BootstrapStep::Wait(reason);
    }
    let peers: Vec<Peer> = responses
        .iter()
        .map(|response| response.peer.clone())
        .collect();
    let is_me = |hello: &Hello| hello.node == me.node && hello.directory == me.directory;
    let others = || answered.iter().filter(|(_, hello)| hello.node != me.node);
    let mut cluster = me.cluster;
    for (_, hello) in others() {
        match (cluster, hello.cluster) {
            (Some(ours), Some(theirs)) if ours != theirs => {
                let peer = hello.node;
                return BootstrapStep::Wait(WaitReason::OtherCluster { peer, theirs, ours });
            }
            (None, theirs) => cluster = theirs,
            _ => {}
        }
    }
    let is_initialized = others().any(|(_, hello)| hello.is_initialized);
    if let Some(cluster) = cluster.filter(|_| is_initialized) {
        return BootstrapStep::Join { cluster };
    }
    if me.is_initialized {
        return BootstrapStep::Wait(WaitReason::MetadataLost);
    }
    let strangers = others().filter(|(_, hello)| hello.incarnation != me.incarnation);
    let strangers: Vec<_> = strangers.map(|(_, hello)| hello.node).collect();
    if !strangers.is_empty() {
        return BootstrapStep::Wait(WaitReason::OtherImport(strangers));
    }
    if !peers.is_empty() && !answered.iter().any(|(_, hello)| is_me(hello)) {
        return BootstrapStep::Wait(WaitReason::Unnamed(peers));
    }
    let silent = responses.iter().filter(|response| response.hello.is_none());
    let silent: Vec<_> = silent.map(|response| response.peer.clone()).collect();
    if !silent.is_empty() {
        return BootstrapStep::Wait(WaitReason::Silent(silent));
    }
    let differing = others().filter(|(_, hello)| hello.peers != me.peers);
    let as_given = PeersDigest::of(&peers);
    let (finding, differing): (Vec<_>, Vec<_>) =
        differing.partition(|(_, hello)| hello.peers == as_given);
    let ids = |peers: Vec<&(&Peer, Hello)>| peers.iter().map(|(_, hello)| hello.node).collect();
    if !differing.is_empty() {
        return BootstrapStep::Wait(WaitReason::OtherPeers(ids(differing)));
    }
    if !finding.is_empty() {
        return BootstrapStep::Wait(WaitReason::Finding(ids(finding)));
    }
    let initial_voter = |(peer, hello): &(&Peer, Hello)| InitialVoter {
        directory: hello.directory,
        address: peer.address(),
    };
    let mut members: BTreeMap<BrokerId, InitialVoter> = answered
        .iter()
        .map(|answer| (answer.1.node, initial_voter(answer)))
        .collect_tree();
    members.entry(me.node).or_insert_with(|| InitialVoter {
        directory: me.directory,
        address: String::new(),
    });
    match members.first_key_value() {
        Some((lowest, _)) if *lowest != me.node => BootstrapStep::Wait(WaitReason::Lowest(*lowest)),
        _ => BootstrapStep::Initialize { cluster, members },
    }
}

/// Detects a peer that answers with an unexpected id, or one id that answers at two addresses.
fn find_id_mismatch(answered: &[(&Peer, Hello)]) -> Option<WaitReason> {
    for (at, (peer, hello)) in answered.iter().enumerate() {
        let found = hello.node;
        if let Some(wanted) = peer.id.filter(|wanted| *wanted != found) {
            return Some(WaitReason::OtherNode { wanted, found });
        }
        let mut earlier = answered.iter().take(at);
        if let Some((twin, _)) = earlier.find(|(_, hello)| hello.node == found) {
            let peers = [(*twin).clone(), (*peer).clone()];
            return Some(WaitReason::DuplicateId { node: found, peers });
        }
    }
    None
}

impl fmt::Display for WaitReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const SERVERS_KEY: &str = "controller.quorum.bootstrap.servers";
        match self {
            Self::Silent(peers) => {
                let all = match peers.iter().find(|peer| peer.id.is_none()) {
                    Some(_) => SERVERS_KEY,
                    None => "--peers",
                };
                write!(
                    f,
                    "waiting for {}: this node has no cluster yet, and creating a new cluster requires an answer from \
                     every node in {all} (later starts need only a majority). Start those nodes, or check their quorum \
                     ports. If the cluster already exists and this node's disk is new, start a node that still has its \
                     data",
                    CommaSeparated(peers)
                )
            }
            Self::OtherPeers(peers) => write!(
                f,
                "{} was started with other --peers: give all nodes the same list, and restart those that you changed",
                CommaSeparated(&format_node_ids(peers))
            ),
            Self::OtherImport(peers) => write!(
                f,
                "this node and {} were not restored in the same way, or were not imported from the same metadata of Kafka: run \
                 `ottla cluster restore` for every node with the same --from, --backup, --nodes, --keep-records, --pause-mirrors, \
                 --skip-topic, --without-secrets and retention settings, \
                 or `ottla import kafka` with the same --metadata, so that all report the same id",
                CommaSeparated(&format_node_ids(peers))
            ),
            Self::OtherNode { wanted, found } => write!(
                f,
                "node {found} answers at the address that --peers gives for node {wanted}: correct --peers or its --id"
            ),
            Self::OtherCluster { peer, theirs, ours } => write!(
                f,
                "node {peer} belongs to cluster {theirs}, not to {ours}: correct --peers or --data"
            ),
            Self::DuplicateId { node, peers } => write!(
                f,
                "node {node} answers at {} and at {}: give each node an --id of its own, and name each once in {SERVERS_KEY}",
                peers[0], peers[1]
            ),
            Self::Unnamed(peers) => write!(
                f,
                "none of {SERVERS_KEY} leads to this node: {}. This node will join their cluster once it is running. If this \
                 node should be one of the initial nodes, all of them must name the same addresses, including that of its \
                 quorum listener",
                CommaSeparated(peers)
            ),
            Self::Ambiguous(peer) => write!(
                f,
                "{peer} is the name of several machines: give {SERVERS_KEY} an address for each node"
            ),
            Self::Finding(peers) => {
                write!(
                    f,
                    "waiting for {} to find the others",
                    CommaSeparated(&format_node_ids(peers))
                )
            }
            Self::Called(node, address) => write!(
                f,
                "this node has no cluster metadata, but node {node} of an existing cluster is contacting it from \
                 {address}, so this node's disk was probably emptied or replaced. It waits instead of creating a second \
                 cluster. To join the existing cluster, start this node with --join and the quorum address of node {node} \
                 instead of --peers. If that cluster has lost its voters, see `ottla quorum recover --help`. To create a \
                 new cluster, stop the nodes of the old one"
            ),
            Self::MetadataLost => f.write_str(
                "this node has partitions but not the cluster's metadata, so it creates no new cluster, and waits to copy \
                 them from the quorum's leader. If there is no leader, start the nodes that have the metadata. On a node \
                 that lacks them, list the directory that contains `raft` first in --data again, and check that its disk \
                 is mounted. If a majority of the voters has lost them for good, see `ottla quorum recover --help`",
            ),
            Self::Lowest(peer) => write!(f, "waiting for node {peer} to create the cluster"),
        }
    }
}

/// Displays items as a comma-separated list.
struct CommaSeparated<'a, T>(&'a [T]);

impl<T: fmt::Display> fmt::Display for CommaSeparated<'_, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, one) in self.0.iter().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            write!(f, "{separator}{one}")?;
        }
        Ok(())
    }
}

fn format_node_ids(ids: &[BrokerId]) -> Vec<String> {
    ids.iter().map(|id| format!("node {id}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn id(node: i32) -> BrokerId {
        BrokerId::from_wire(node).unwrap()
    }

    fn empty_node_hello(node: i32) -> Hello {
        Hello {
            incarnation: None,
            node: id(node),
            directory: directory_id(node),
            cluster: None,
            is_initialized: false,
            peers: PeersDigest(1),
        }
    }

    fn directory_id(node: i32) -> Uuid {
        Uuid::from_u128(u128::from(node.unsigned_abs()))
    }

    const CLUSTER: Uuid = Uuid::from_u128(77);

    fn member_hello(node: i32) -> Hello {
        Hello {
            cluster: Some(CLUSTER),
            is_initialized: true,
            ..empty_node_hello(node)
        }
    }

    fn peer(node: i32) -> Peer {
        Peer {
            id: Some(id(node)),
            host: format!("h{node}"),
            port: 9093,
        }
    }

    /// Builds the response of `node`. `is_named` says whether the node's entry in `--peers`
    /// includes the node id.
    fn peer_response(node: i32, is_named: bool, hello: Option<Hello>) -> PeerResponse {
        let mut peer = peer(node);
        peer.id = peer.id.filter(|_| is_named);
        PeerResponse { peer, hello }
    }

    fn next_step_in_three_node_cluster(me: Hello, answers: &[Hello]) -> BootstrapStep {
        let of = |node| {
            let mut all = answers.iter().copied().chain([me]);
            all.find(|hello| hello.node == id(node))
        };
        decide_next_step(
            &me,
            &[2, 1, 3].map(|node| peer_response(node, true, of(node))),
        )
    }

    fn initial_voters(nodes: &[i32]) -> BTreeMap<BrokerId, InitialVoter> {
        let initial_voter = |node: &i32| InitialVoter {
            directory: directory_id(*node),
            address: peer(*node).address(),
        };
        nodes
            .iter()
            .map(|node| (id(*node), initial_voter(node)))
            .collect()
    }

    #[test]
    fn only_the_lowest_id_creates_the_cluster_and_only_if_all_are_empty() {
        let begin = BootstrapStep::Initialize {
            cluster: None,
            members: initial_voters(&[1, 2, 3]),
        };
        assert_eq!(
            next_step_in_three_node_cluster(
                empty_node_hello(1),
                &[empty_node_hello(2), empty_node_hello(3)]
            ),
            begin
        );
        let wait = BootstrapStep::Wait(WaitReason::Lowest(id(1)));
        assert_eq!(
            next_step_in_three_node_cluster(
                empty_node_hello(2),
                &[empty_node_hello(1), empty_node_hello(3)]
            ),
            wait
        );
        for answers in [vec![], vec![empty_node_hello(2)], vec![empty_node_hello(3)]] {
            assert!(matches!(
                next_step_in_three_node_cluster(empty_node_hello(1), &answers),
                BootstrapStep::Wait(WaitReason::Silent(_))
            ));
        }
    }

    /// Two of three disks were wiped, and the third node is down. The two empty nodes must wait,
    /// because the third may hold committed entries.
    #[test]
    fn a_majority_of_empty_nodes_does_not_create_a_second_cluster() {
        let wait = BootstrapStep::Wait(WaitReason::Silent(vec![peer(3)]));
        assert_eq!(
            next_step_in_three_node_cluster(empty_node_hello(1), &[empty_node_hello(2)]),
            wait
        );
    }

    /// Invariant Q5.
    #[test]
    fn a_node_that_has_lost_its_metadata_joins_a_quorum_but_creates_none() {
        let empty = [empty_node_hello(2), empty_node_hello(3)];
        assert_eq!(
            next_step_in_three_node_cluster(member_hello(1), &empty),
            BootstrapStep::Wait(WaitReason::MetadataLost)
        );
        assert_eq!(
            next_step_in_three_node_cluster(member_hello(1), &[member_hello(2)]),
            BootstrapStep::Join { cluster: CLUSTER }
        );
    }

    #[test]
    fn a_wiped_node_joins_the_existing_cluster() {
        let join = BootstrapStep::Join { cluster: CLUSTER };
        assert_eq!(
            next_step_in_three_node_cluster(empty_node_hello(1), &[member_hello(2)]),
            join
        );
        assert_eq!(
            next_step_in_three_node_cluster(
                empty_node_hello(1),
                &[empty_node_hello(2), member_hello(3)]
            ),
            join
        );
        // Node 1 joins even if node 3 was started with a different --peers list. Node 3 is already
        // a member of a cluster, and the stored membership takes precedence over --peers.
        let other = Hello {
            peers: PeersDigest(2),
            ..member_hello(3)
        };
        assert_eq!(
            next_step_in_three_node_cluster(empty_node_hello(1), &[other]),
            join
        );
    }

    /// A node has stored the cluster id, but crashed before it wrote the first entry. The next
    /// attempt uses the same id.
    #[test]
    fn an_interrupted_bootstrap_keeps_its_cluster_id() {
        let named = |node| Hello {
            cluster: Some(CLUSTER),
            ..empty_node_hello(node)
        };
        for (me, other) in [
            (named(1), empty_node_hello(2)),
            (empty_node_hello(1), named(2)),
        ] {
            let BootstrapStep::Initialize { cluster, .. } =
                next_step_in_three_node_cluster(me, &[other, empty_node_hello(3)])
            else {
                panic!("must begin");
            };
            assert_eq!(cluster, Some(CLUSTER));
        }
        assert!(matches!(
            next_step_in_three_node_cluster(named(1), &[empty_node_hello(2)]),
            BootstrapStep::Wait(WaitReason::Silent(_))
        ));
    }

    #[test]
    fn a_node_waits_if_a_peer_reports_an_unexpected_peer_list_cluster_or_id() {
        let stray = Hello {
            peers: PeersDigest(9),
            ..empty_node_hello(3)
        };
        let wait = BootstrapStep::Wait(WaitReason::OtherPeers(vec![id(3)]));
        assert_eq!(
            next_step_in_three_node_cluster(empty_node_hello(1), &[empty_node_hello(2), stray]),
            wait
        );
        let foreign = Hello {
            cluster: Some(Uuid::from_u128(78)),
            ..member_hello(3)
        };
        assert!(matches!(
            next_step_in_three_node_cluster(empty_node_hello(1), &[member_hello(2), foreign]),
            BootstrapStep::Wait(WaitReason::OtherCluster { .. })
        ));
        let me = Hello {
            cluster: Some(CLUSTER),
            ..empty_node_hello(1)
        };
        let BootstrapStep::Wait(reason) =
            next_step_in_three_node_cluster(me, &[empty_node_hello(2), foreign])
        else {
            panic!("must wait");
        };
        assert!(reason.to_string().starts_with("node 3 belongs to cluster"));
        let answers = [
            peer_response(1, true, Some(empty_node_hello(1))),
            peer_response(2, true, Some(empty_node_hello(3))),
        ];
        let wait = BootstrapStep::Wait(WaitReason::OtherNode {
            wanted: id(2),
            found: id(3),
        });
        assert_eq!(decide_next_step(&empty_node_hello(1), &answers), wait);
    }

    #[test]
    fn a_standalone_node_creates_its_cluster_at_once() {
        let mut members = initial_voters(&[1]);
        members.get_mut(&id(1)).unwrap().address.clear();
        let begin = BootstrapStep::Initialize {
            cluster: None,
            members,
        };
        assert_eq!(decide_next_step(&empty_node_hello(1), &[]), begin);
    }

    /// Returns the decision of node `me` if the peers are listed without ids, and every node has
    /// received the responses in `answers`.
    fn next_step_without_peer_ids(me: i32, answers: &[(i32, Option<Hello>)]) -> BootstrapStep {
        let mut responses: Vec<PeerResponse> = answers
            .iter()
            .map(|(node, hello)| peer_response(*node, false, *hello))
            .collect();
        let heard = |hello: Hello| Hello {
            peers: fill_in_peer_ids(&responses)
                .map_or(PeersDigest(0), |peers| PeersDigest::of(&peers)),
            ..hello
        };
        let me = heard(empty_node_hello(me));
        let heard: Vec<_> = responses
            .iter()
            .map(|response| response.hello.map(heard))
            .collect();
        for (response, hello) in responses.iter_mut().zip(heard) {
            response.hello = hello;
        }
        decide_next_step(&me, &responses)
    }

    /// Regression: three nodes whose peers were listed without ids created three separate clusters,
    /// each of which looked healthy.
    #[test]
    fn peers_listed_without_ids_form_a_single_cluster() {
        let all = [1, 2, 3].map(|node| (node, Some(empty_node_hello(node))));
        let begin = BootstrapStep::Initialize {
            cluster: None,
            members: initial_voters(&[1, 2, 3]),
        };
        assert_eq!(next_step_without_peer_ids(1, &all), begin);
        assert_eq!(
            next_step_without_peer_ids(3, &all),
            BootstrapStep::Wait(WaitReason::Lowest(id(1)))
        );
        let BootstrapStep::Wait(reason) =
            next_step_without_peer_ids(1, &[all[0], all[1], (3, None)])
        else {
            panic!("must wait");
        };
        assert!(reason.to_string().starts_with("waiting for h3:9093: "));
        let join = BootstrapStep::Join { cluster: CLUSTER };
        let one_is_down = [all[0], (2, Some(member_hello(2))), (3, None)];
        assert_eq!(next_step_without_peer_ids(1, &one_is_down), join);
    }

    #[test]
    fn a_node_waits_while_the_ids_of_its_peers_are_ambiguous() {
        let all = [1, 2].map(|node| (node, Some(empty_node_hello(node))));
        let wait = |step| match step {
            BootstrapStep::Wait(reason) => reason.to_string(),
            step => panic!("{step:?}"),
        };
        assert!(wait(next_step_without_peer_ids(3, &all)).starts_with("none of "));
        let twin = (3, Some(empty_node_hello(1)));
        let said = wait(next_step_without_peer_ids(2, &[all[0], all[1], twin]));
        assert!(said.contains("node 1 answers at h1:9093 and at h3:9093"));
        // Nodes 1 and 2 have different digests of their peer lists. In the first case the addresses
        // are the same, but node 2 has not learned the peers' ids yet. In the second case the lists
        // really differ.
        let responses = [1, 2].map(|node| peer_response(node, false, Some(empty_node_hello(node))));
        let peers: Vec<Peer> = responses
            .iter()
            .map(|response| response.peer.clone())
            .collect();
        for (theirs, expected) in [
            (PeersDigest::of(&peers), WaitReason::Finding(vec![id(2)])),
            (PeersDigest(5), WaitReason::OtherPeers(vec![id(2)])),
        ] {
            let mut responses = responses.clone();
            let peers = PeersDigest::of(&fill_in_peer_ids(&responses).unwrap());
            responses[1].hello = Some(Hello {
                peers: theirs,
                ..empty_node_hello(2)
            });
            let me = Hello {
                peers,
                ..empty_node_hello(1)
            };
            assert_eq!(
                decide_next_step(&me, &responses),
                BootstrapStep::Wait(expected)
            );
        }
    }
}
