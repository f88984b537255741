//! The quorum over real sockets and real files: how nodes find each other, and what a wiped disk
//! may not do.
//!
//! Each node runs on a thread and runtime of its own, as in the process; a crash is the end of its
//! runtime.

use std::sync::mpsc::RecvTimeoutError;
use std::time::Duration;

use ottla::quorum::ClusterIdentity as _;
use ottla_raft::{DirectoryId, NodeId, Raft};
use uuid::Uuid;

use crate::lab::member::{Disk, Member, directory};
use crate::lab::{IDS, Lab, PATIENCE, until};

/// Long enough for a node that would begin a second cluster to do so.
const TEMPTATION: Duration = Duration::from_millis(700);

impl Member {
    fn is_waiting(&self) -> bool {
        self.joined_within(TEMPTATION).err() == Some(RecvTimeoutError::Timeout)
    }
}

/// Has the command committed by whichever of these nodes leads.
fn commit(nodes: &[&Raft], command: &[u8]) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    until("a commit", || {
        let mut raft = nodes.iter();
        raft.any(|raft| {
            // A leader that has lost its majority does not answer.
            let proposed = runtime.block_on(async {
                tokio::time::timeout(PATIENCE, raft.propose(command.to_vec())).await
            });
            matches!(proposed, Ok(Ok(_)))
        })
    });
}

#[test]
fn nodes_that_start_one_after_the_other_begin_one_cluster() {
    let lab = Lab::three();
    let third = lab.start_member(3);
    assert!(third.is_waiting());
    let second = lab.start_member(2);
    assert!(third.is_waiting() && second.is_waiting());
    let first = lab.start_member(1);
    let nodes = [first, second, third];
    let joined: Vec<_> = nodes.iter().map(Member::joined).collect();
    assert!(joined.iter().all(|(_, cluster)| *cluster == joined[0].1));
    let rafts: Vec<_> = joined.iter().map(|(raft, _)| raft).collect();
    commit(&rafts, b"one");
    until("applied everywhere", || {
        nodes.iter().all(|node| node.has_applied(b"one"))
    });
    let voters = rafts[0].metrics().voters;
    assert_eq!(voters.len(), 3);
    assert!(voters.values().all(|voter| !voter.address.is_empty()));
    drop(joined);
    // All at once, and again: what was committed is there.
    nodes.into_iter().for_each(Member::stop);
    let nodes = IDS.map(|id| lab.start_member(id));
    until("applied after a restart", || {
        nodes.iter().all(|node| node.has_applied(b"one"))
    });
    nodes.into_iter().for_each(Member::stop);
}

/// A wiped disk joins its old cluster, and neither votes nor counts there.
#[test]
fn a_wiped_voter_joins_and_casts_no_vote() {
    let lab = Lab::three();
    let [first, second, third] = IDS.map(|id| lab.start_member(id));
    let (raft, cluster) = first.joined();
    let (second_raft, _) = second.joined();
    let (third_raft, _) = third.joined();
    commit(&[&raft, &second_raft, &third_raft], b"kept");
    drop((third_raft, second_raft, raft));
    third.stop();
    second.stop();
    lab.wipe(3);
    let third = lab.start_member(3);
    let (third_raft, joined) = third.joined();
    assert_eq!(joined, cluster);
    // One voter and one wiped disk are no majority: nothing is committed, nobody leads.
    first.stop();
    let first = lab.start_member(1);
    let (raft, _) = first.joined();
    std::thread::park_timeout(TEMPTATION);
    assert_eq!(raft.metrics().leader, None);
    assert!(!third.has_applied(b"kept"));
    // With a majority of the voters, the old vote is withdrawn and the new disk gets one.
    let second = lab.start_member(2);
    let (second_raft, _) = second.joined();
    commit(&[&raft, &second_raft], b"more");
    until("everything is on the new disk", || {
        third.has_applied(b"kept") && third.has_applied(b"more")
    });
    let directory = directory(&lab.data(3));
    until("the new disk votes", || {
        let metrics = raft.metrics();
        let third = metrics.voters.get(&NodeId(3));
        // In the middle of the change the second is still needed.
        metrics.voter_sets.len() == 1
            && third.is_some_and(|third| third.directory == DirectoryId(*directory.as_bytes()))
    });
    // So it counts: the second may go.
    second.stop();
    commit(&[&raft, &third_raft], b"again");
}

/// A node that began alone, with data, is started again with two empty peers.
#[test]
fn a_node_alone_grows_to_three_voters() {
    let lab = Lab::three();
    let own = lab.peers().swap_remove(0);
    let first = lab.start_member_with(1, vec![own]);
    let (raft, cluster) = first.joined();
    commit(&[&raft], b"early");
    drop(raft);
    first.stop();
    let [first, second, third] = IDS.map(|id| lab.start_member(id));
    let joined = [&first, &second, &third].map(|node| node.joined().1);
    assert_eq!(joined, [cluster; 3]);
    until("the early commit is everywhere", || {
        second.has_applied(b"early") && third.has_applied(b"early")
    });
}

/// The third node, which is down, may hold what was committed.
#[test]
fn two_of_three_wiped_disks_begin_no_second_cluster() {
    let lab = Lab::three();
    let [first, second, third] = IDS.map(|id| lab.start_member(id));
    let cluster = first.joined().1;
    second.joined();
    third.joined();
    [first, second, third].into_iter().for_each(Member::stop);
    lab.wipe(1);
    lab.wipe(2);
    let [first, second] = [1, 2].map(|id| lab.start_member(id));
    assert!(first.is_waiting() && second.is_waiting());
    let third = lab.start_member(3);
    let joined = [&first, &second, &third].map(|node| node.joined().1);
    assert_eq!(joined, [cluster; 3]);
}

#[test]
fn a_node_with_other_peers_holds_up_the_beginning_until_it_is_mended() {
    let lab = Lab::three();
    let [first, second] = [1, 2].map(|id| lab.start_member(id));
    let mut other = lab.peers();
    other.swap_remove(0);
    let third = lab.start_member_with(3, other);
    assert!(first.is_waiting() && second.is_waiting() && third.is_waiting());
    third.stop();
    let third = lab.start_member(3);
    let cluster = third.joined().1;
    assert_eq!([first.joined().1, second.joined().1], [cluster; 2]);
}

/// The node that begins died after it had named the cluster and before the first entry.
#[test]
fn a_beginning_that_was_cut_short_goes_on() {
    let lab = Lab::three();
    let named = Uuid::new_v4();
    Disk::at(lab.data(1)).bind(named).unwrap();
    let first = lab.start_member(1);
    assert!(first.is_waiting());
    let [second, third] = [2, 3].map(|id| lab.start_member(id));
    let joined = [&first, &second, &third].map(Member::joined);
    assert!(joined.iter().all(|(_, cluster)| *cluster == named));
    let rafts: Vec<_> = joined.iter().map(|(raft, _)| raft).collect();
    commit(&rafts, b"begun");
}

#[test]
fn the_death_of_a_leader_costs_one_election_and_no_commit() {
    let lab = Lab::three();
    let mut nodes: Vec<_> = IDS.map(|id| Some(lab.start_member(id))).into();
    let rafts: Vec<_> = nodes
        .iter()
        .map(|node| node.as_ref().unwrap().joined().0)
        .collect();
    for round in 0..3_u8 {
        commit(&rafts.iter().collect::<Vec<_>>(), &[b'r', round]);
    }
    let led = || rafts[0].metrics().leader;
    until("a leader", || led().is_some());
    let leader = usize::try_from(led().unwrap().0).unwrap() - 1;
    nodes[leader].take().unwrap().stop();
    let left: Vec<_> = (0..3).filter(|at| *at != leader).collect();
    let living: Vec<_> = left.iter().map(|at| &rafts[*at]).collect();
    commit(&living, b"after");
    for at in left {
        let node = nodes[at].as_ref().unwrap();
        until("everything applied", || {
            let all = [&b"r\x00"[..], b"r\x01", b"r\x02", b"after"];
            all.iter().all(|command| node.has_applied(command))
        });
    }
}
