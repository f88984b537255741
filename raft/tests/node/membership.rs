//! Tests membership changes and identity checks, with observers, voters and replaced disks.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use crate::common::{
    CommandRecorder, config, runtime_with_paused_clock, snapshot_and_purge, wait_until_leader,
};
use ottla_raft::{
    CallClass, CallFuture, ClusterId, DirectoryId, Member, MembershipError, NodeId, Peer,
    ProposeError, Raft, Transport, TransportError,
};
use ottla_sim_disk::SimDisk;
use tokio::time::{sleep, timeout};

/// A test network that delivers each call to the node with the recipient's node id. It ignores the
/// directory id, so the nodes themselves must detect a wrong one.
#[derive(Clone, Default)]
struct LocalNetwork(Arc<Mutex<BTreeMap<NodeId, Raft>>>);

impl Transport for LocalNetwork {
    fn call<'a>(
        &'a self,
        peer: &'a Peer,
        _: CallClass,
        request: Vec<u8>,
        _: Duration,
    ) -> CallFuture<'a> {
        let target = self.0.lock().unwrap().get(&peer.id).cloned();
        Box::pin(async move {
            let Some(target) = target else {
                return Err(TransportError::Unreachable("nobody is there".into()));
            };
            sleep(Duration::from_micros(100)).await;
            Ok(target.handle(&request).await)
        })
    }
}

struct Node {
    raft: Raft,
    journal: CommandRecorder,
    disk: SimDisk,
}

fn member(node: u64, directory: u8) -> (NodeId, Member) {
    let directory = DirectoryId([directory; 16]);
    (
        NodeId(node),
        Member {
            directory,
            address: format!("node-{node}:9093"),
        },
    )
}

async fn start_node_with_cluster_id(
    wire: &LocalNetwork,
    cluster: u8,
    node: u64,
    directory: u8,
) -> Node {
    start_on_disk(SimDisk::new(), wire, cluster, node, directory).await
}

async fn start_on_disk(
    disk: SimDisk,
    wire: &LocalNetwork,
    cluster: u8,
    node: u64,
    directory: u8,
) -> Node {
    let mut config = config();
    config.cluster = ClusterId([cluster; 16]);
    config.node = NodeId(node);
    config.directory = DirectoryId([directory; 16]);
    config.seed = Some(node);
    let journal = CommandRecorder::default();
    let fs = Arc::new(disk.mount());
    let transport = Arc::new(wire.clone());
    let started = Raft::start(config, fs, PathBuf::from("/q"), transport, journal.clone()).await;
    let raft = started.unwrap();
    wire.0.lock().unwrap().insert(NodeId(node), raft.clone());
    Node {
        raft,
        journal,
        disk,
    }
}

async fn start_node(wire: &LocalNetwork, node: u64, directory: u8) -> Node {
    start_node_with_cluster_id(wire, 7, node, directory).await
}

/// Starts a quorum of three voters, and waits until it has a leader.
async fn start_three_voters(wire: &LocalNetwork) -> Vec<Node> {
    let mut nodes = Vec::new();
    for id in 1..=3 {
        nodes.push(start_node(wire, id, u8::try_from(id).unwrap()).await);
    }
    let members = [member(1, 1), member(2, 2), member(3, 3)]
        .into_iter()
        .collect();
    nodes[0].raft.initialize(members).await.unwrap();
    wait_for_leader(&nodes).await;
    nodes
}

async fn wait_for_leader(nodes: &[Node]) -> usize {
    for _ in 0..1000 {
        for (position, node) in nodes.iter().enumerate() {
            if node.raft.barrier().await.is_ok() {
                return position;
            }
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("no leader in ten seconds");
}

async fn wait_until(what: &str, mut is_so: impl FnMut() -> bool) {
    for _ in 0..1000 {
        if is_so() {
            return;
        }
        sleep(Duration::from_millis(10)).await;
    }
    panic!("not in ten seconds: {what}");
}

#[test]
fn only_the_leader_takes_commands_and_every_node_applies_them() {
    runtime_with_paused_clock().block_on(async {
        let wire = LocalNetwork::default();
        let nodes = start_three_voters(&wire).await;
        let leading = wait_for_leader(&nodes).await;
        let id = nodes[leading].raft.metrics().node;
        for (position, node) in nodes.iter().enumerate() {
            let proposed = node.raft.propose(vec![1]).await;
            if position == leading {
                proposed.unwrap();
            } else {
                let refused = proposed.unwrap_err();
                let hint =
                    matches!(refused, ProposeError::NotLeader { leader } if leader == Some(id));
                assert!(hint, "{refused}");
            }
        }
        wait_until("all applied", || {
            nodes.iter().all(|node| node.journal.commands() == [[1]])
        })
        .await;
    });
}

#[test]
fn a_learner_catches_up_becomes_a_voter_and_leaves() {
    runtime_with_paused_clock().block_on(async {
        let wire = LocalNetwork::default();
        let nodes = start_three_voters(&wire).await;
        let leading = &nodes[wait_for_leader(&nodes).await].raft;
        for n in 0..200_u8 {
            leading.propose(vec![n]).await.unwrap();
        }
        let fourth = start_node(&wire, 4, 4).await;
        let voters: BTreeSet<NodeId> = (1..=4).map(NodeId).collect();
        let refused = leading.change_voters(voters.clone()).await;
        assert!(matches!(
            refused,
            Err(MembershipError::NotALearner { node: NodeId(4) })
        ));
        let (id, address) = member(4, 4);
        leading.add_learner(id, address).await.unwrap();
        wait_until("the learner catches up", || {
            fourth.journal.commands().len() == 200
        })
        .await;
        assert!(leading.metrics().observers.contains_key(&id));
        wait_until("the leader knows", || {
            let metrics = leading.metrics();
            metrics.replicas[&id].log_end == Some(metrics.log_end)
                && metrics.replicas[&id].since_caught_up.is_some()
        })
        .await;
        leading.change_voters(voters.clone()).await.unwrap();
        assert_eq!(
            leading
                .metrics()
                .voters
                .keys()
                .copied()
                .collect::<BTreeSet<_>>(),
            voters
        );
        leading
            .change_voters((1..=3).map(NodeId).collect())
            .await
            .unwrap();
        let metrics = leading.metrics();
        assert_eq!(metrics.voters.len(), 3);
        assert!(metrics.observers.is_empty());
        let nobody = leading.change_voters(BTreeSet::new()).await;
        assert!(matches!(nobody, Err(MembershipError::NoVoters)));
    });
}

/// A node with a wiped disk has a new directory id, so the quorum no longer recognises it as a
/// voter.
#[test]
fn a_wiped_node_counts_as_a_voter_only_after_it_is_added_again() {
    runtime_with_paused_clock().block_on(async {
        let wire = LocalNetwork::default();
        let mut nodes = start_three_voters(&wire).await;
        let leading = wait_for_leader(&nodes).await;
        nodes[leading]
            .raft
            .propose(b"before".to_vec())
            .await
            .unwrap();
        let wiped = (leading + 1) % 3;
        let other = (leading + 2) % 3;
        let id = nodes[wiped].raft.metrics().node;
        nodes[wiped].raft.shutdown().await;
        nodes[wiped] = start_node(&wire, id.0, 99).await;

        // Disconnect the healthy follower. A commit could now succeed only if the leader counted
        // the wiped node as a voter.
        let away = nodes[other].raft.metrics().node;
        let gone = wire.0.lock().unwrap().remove(&away).unwrap();
        let raft = nodes[leading].raft.clone();
        let stuck = timeout(Duration::from_secs(2), raft.propose(b"alone".to_vec())).await;
        assert!(
            !matches!(stuck, Ok(Ok(_))),
            "acknowledged without a majority"
        );
        assert!(nodes[wiped].journal.commands().is_empty());
        assert!(!nodes[wiped].raft.is_initialized().await.unwrap());
        wire.0.lock().unwrap().insert(away, gone);

        let leading = wait_for_leader(&nodes).await;
        assert_ne!(leading, wiped);
        let raft = &nodes[leading].raft;
        let rest: BTreeSet<NodeId> = (1..=3).map(NodeId).filter(|node| *node != id).collect();
        raft.change_voters(rest).await.unwrap();
        let (id, new) = member(id.0, 99);
        raft.add_learner(id, new.clone()).await.unwrap();
        raft.change_voters((1..=3).map(NodeId).collect())
            .await
            .unwrap();
        assert_eq!(raft.metrics().voters[&id], new);
        wait_until("the new disk has all", || {
            let commands = nodes[wiped].journal.commands();
            commands.first().is_some_and(|first| first == b"before")
        })
        .await;
        assert_eq!(nodes[wiped].disk.counts().crashes, 0);
    });
}

#[test]
fn a_node_of_another_cluster_is_refused() {
    runtime_with_paused_clock().block_on(async {
        let wire = LocalNetwork::default();
        let nodes = start_three_voters(&wire).await;
        let leading = wait_for_leader(&nodes).await;
        let term = nodes[leading].raft.leadership().borrow().term;
        let stranger = start_node_with_cluster_id(&wire, 8, 4, 4).await;
        let (id, address) = member(4, 4);
        nodes[leading].raft.add_learner(id, address).await.unwrap();
        nodes[leading]
            .raft
            .propose(b"secret".to_vec())
            .await
            .unwrap();
        sleep(Duration::from_secs(2)).await;
        assert!(stranger.journal.commands().is_empty());
        assert!(!stranger.raft.is_initialized().await.unwrap());
        assert_eq!(nodes[leading].raft.leadership().borrow().term, term);
    });
}

#[test]
fn malformed_requests_are_answered_and_change_nothing() {
    runtime_with_paused_clock().block_on(async {
        let wire = LocalNetwork::default();
        let nodes = start_three_voters(&wire).await;
        let before = nodes[0].raft.metrics().log_end;
        let calls: [&[u8]; 4] = [b"", b"OTRP", &[0; 64], &[0xff; 1000]];
        for call in calls {
            let answer = nodes[0].raft.handle(call).await;
            assert!(answer.starts_with(b"OTRP"));
            // Send the response back to the node as if it were a request. That malformed request
            // must be answered too.
            assert!(nodes[0].raft.handle(&answer).await.starts_with(b"OTRP"));
        }
        assert_eq!(nodes[0].raft.metrics().log_end, before);
    });
}

/// Regression: when a follower had lost entries, the leader repeated the same append forever, or
/// stopped on an assertion in openraft. With the third voter down, nothing was ever committed
/// again.
#[test]
fn a_voter_restored_from_an_old_disk_copy_receives_its_lost_entries_again() {
    for is_purged in [false, true] {
        runtime_with_paused_clock().block_on(async {
            let wire = LocalNetwork::default();
            let mut nodes = start_three_voters(&wire).await;
            let leading = nodes.remove(wait_for_leader(&nodes).await);
            leading.raft.propose(vec![0]).await.unwrap();
            let yesterday = nodes[0].disk.fork();
            for n in 1..5 {
                leading.raft.propose(vec![n]).await.unwrap();
            }
            wait_until("all applied", || nodes[0].journal.commands().len() == 5).await;
            if is_purged {
                snapshot_and_purge(&leading.raft).await;
            }
            for node in &nodes {
                node.raft.shutdown().await;
            }
            let id = nodes[0].raft.metrics().node.0;
            let restored = start_on_disk(yesterday, &wire, 7, id, u8::try_from(id).unwrap()).await;
            let proposed = timeout(Duration::from_secs(10), leading.raft.propose(vec![5]));
            proposed.await.unwrap().unwrap();
            let all = [[0], [1], [2], [3], [4], [5]];
            wait_until("it has all", || restored.journal.commands() == all).await;
        });
    }
}

/// Regression: the leader sent an empty state in place of a snapshot whose checksum no longer
/// matched.
#[test]
fn a_leader_sends_an_intact_snapshot_although_its_snapshot_file_is_damaged() {
    runtime_with_paused_clock().block_on(async {
        let dir = tempfile::tempdir().unwrap();
        let wire = LocalNetwork::default();
        let fs = Arc::new(ottla_raft::fs::StdFs);
        let transport = Arc::new(wire.clone());
        let started = Raft::start(
            config(),
            fs,
            dir.path().join("q"),
            transport,
            CommandRecorder::default(),
        );
        let raft = started.await.unwrap();
        raft.initialize([member(1, 1)].into()).await.unwrap();
        wait_until_leader(&raft).await;
        raft.propose(vec![1]).await.unwrap();
        snapshot_and_purge(&raft).await;
        let mut snapshots = std::fs::read_dir(dir.path().join("q/snapshots")).unwrap();
        let path = snapshots.next().unwrap().unwrap().path();
        let size = std::fs::read(&path).unwrap().len();
        std::fs::write(&path, vec![0; size]).unwrap();
        let second = start_node(&wire, 2, 2).await;
        let (id, observer) = member(2, 2);
        raft.add_learner(id, observer).await.unwrap();
        wait_until("it has the state", || second.journal.commands() == [[1]]).await;
        // Taking the next snapshot must succeed even if the old snapshot file is missing.
        std::fs::remove_file(path).unwrap();
        raft.propose(vec![2]).await.unwrap();
        snapshot_and_purge(&raft).await;
        raft.propose(vec![3]).await.unwrap();
    });
}
