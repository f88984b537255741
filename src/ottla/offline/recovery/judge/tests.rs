//! The verdicts about node 1. Each node's directory has the node's number as its id.

use ottla_quorum::raft_member;
use ottla_storage::journal::LogKey;

use super::*;
use crate::offline::fixtures::broker;
use crate::offline::incarnation;

const CLUSTER: Uuid = Uuid::from_u128(99);

fn own() -> Own {
    Own {
        node: broker(1),
        cluster: CLUSTER,
        incarnation: None,
        is_unfinished: false,
        knows_peers: true,
    }
}

fn of_generation(generation: u16, byte: u8) -> Uuid {
    incarnation::new(generation, [byte; 16])
}

fn present(node: u8, directory: u8, cluster: Uuid, incarnation: Option<Uuid>) -> ProbeResult {
    ProbeResult::Node {
        node: broker(node.into()),
        directory: Uuid::from_u128(directory.into()),
        cluster: Some(cluster),
        incarnation,
        is_initialized: true,
    }
}

fn running(node: u8) -> ProbeResult {
    present(node, node, CLUSTER, None)
}

/// The names of the obstacles, if the nodes up to `voter_count` vote and the next one observes.
/// `--lost` names the first neighbour.
fn obstacles(voter_count: u8, is_intact: bool, found: Vec<ProbeResult>) -> String {
    let id = |node: u8| node_id(broker(node.into()));
    let entry = |node: u8| {
        (
            id(node),
            raft_member(Uuid::from_u128(node.into()), String::new()),
        )
    };
    let quorum = OldQuorum {
        members: &(1..=voter_count + 1).map(entry).collect(),
        voters: &(1..=voter_count).map(id).collect(),
        is_intact,
    };
    let neighbours = found
        .into_iter()
        .enumerate()
        .map(|(at, probe_result)| Neighbour {
            address: String::new(),
            is_given_up: at == 0,
            probe_result,
        });
    let verdict = own().obstacles(&quorum, neighbours.collect());
    let errors = verdict.unwrap_or_else(|error| vec![error]);
    let name = |error: &RecoveryError| format!("{error:?}").split('(').next().unwrap().to_owned();
    errors.iter().map(name).collect::<Vec<_>>().join(" ")
}

#[test]
fn a_quorum_that_still_has_a_majority_is_not_recovered() {
    let recovered = Some(of_generation(1, 1));
    for (voter_count, is_intact, found, expected) in [
        (1, true, vec![], ""),
        (3, true, vec![running(2)], "HasMajority"),
        (3, false, vec![running(2)], "Running"),
        (3, false, vec![running(2), running(3)], "HasMajority"),
        (4, true, vec![running(2)], "Running"),
        (5, true, vec![running(2), running(2)], "Running Running"),
        (3, true, vec![running(4)], "Running"),
        (3, true, vec![present(2, 9, CLUSTER, None)], "Running"),
        (
            3,
            true,
            vec![present(2, 2, CLUSTER, recovered)],
            "Recovered",
        ),
        (3, true, vec![present(2, 2, Uuid::max(), None)], ""),
    ] {
        let case = format!("{voter_count} {is_intact} {found:?}");
        assert_eq!(obstacles(voter_count, is_intact, found), expected, "{case}");
    }
}

#[test]
fn an_unidentified_listener_is_an_obstacle_unless_its_node_is_given_up() {
    let unknown = || ProbeResult::Unknown(String::new());
    assert_eq!(obstacles(3, true, vec![unknown(), ProbeResult::Nobody]), "");
    assert_eq!(
        obstacles(3, true, vec![ProbeResult::Nobody, unknown()]),
        "Unidentified"
    );
}

#[test]
fn a_node_enters_only_a_generation_in_which_it_has_not_run() {
    let original = Some(of_generation(0, 1));
    let first = Some(of_generation(1, 1));
    let rival = Some(of_generation(1, 2));
    let second = Some(of_generation(2, 1));
    for (stored, is_unfinished, offered, refusal) in [
        (None, false, first, None),
        (original, false, first, None),
        (first, false, second, None),
        (first, true, first, None),
        (first, true, rival, None),
        (first, false, first, Some(Refusal::Rejoined)),
        (first, false, rival, Some(Refusal::OtherRecovery)),
        (second, true, first, Some(Refusal::OtherRecovery)),
        (None, false, None, Some(Refusal::NotRecovered)),
        // A node of an imported or restored cluster was told that it had rejoined, although nobody
        // had recovered that cluster.
        (original, false, original, Some(Refusal::NotRecovered)),
    ] {
        let own = Own {
            incarnation: stored,
            is_unfinished,
            ..own()
        };
        let verdict = own.rejoin(&present(2, 2, CLUSTER, offered));
        assert_eq!(
            verdict.map(Some),
            refusal.map_or(Ok(offered), Err),
            "{own:?}"
        );
    }
}

#[test]
fn a_node_rejoins_only_through_another_node_of_its_cluster() {
    let first = Some(of_generation(1, 1));
    for (other, knows_peers, refusal) in [
        (ProbeResult::Nobody, true, Refusal::Nobody),
        (ProbeResult::Unknown(String::new()), true, Refusal::NoNode),
        (
            present(2, 2, Uuid::max(), first),
            true,
            Refusal::OtherCluster,
        ),
        (present(1, 2, CLUSTER, first), true, Refusal::SameNode),
        (present(2, 2, CLUSTER, first), false, Refusal::NoPeers),
    ] {
        let own = Own {
            knows_peers,
            ..own()
        };
        assert_eq!(own.rejoin(&other), Err(refusal));
    }
}

#[test]
fn a_stray_is_adopted_only_if_it_is_the_best_copy() {
    let log = |topic: u128, is_stray, epoch: u16, bytes| StoredLog {
        key: LogKey {
            log: LogId::new(Uuid::from_u128(topic)),
            partition: 0,
        },
        topic: "t".to_owned(),
        bytes,
        last_epoch: Some(epoch.into()),
        is_stray,
        is_parked: false,
        dir: "t-0".into(),
    };
    for (pair, kept, warning_count) in [
        ([log(1, true, 9, 9), log(1, false, 1, 1)], vec![1], 1),
        ([log(1, true, 1, 9), log(1, true, 2, 1)], vec![1], 1),
        ([log(1, true, 1, 0), log(1, true, 1, 1)], vec![1], 0),
        ([log(1, false, 2, 1), log(1, false, 1, 1)], vec![0, 1], 0),
        ([log(1, false, 1, 1), log(2, true, 1, 1)], vec![0, 1], 0),
        ([log(0, false, 1, 1), log(1, false, 1, 1)], vec![1], 1),
    ] {
        let mut logs: Vec<_> = pair.iter().cloned().enumerate().collect();
        let warnings = retain_adoptable(&mut logs);
        let positions: Vec<_> = logs.iter().map(|(at, _)| *at).collect();
        assert_eq!(positions, kept, "{pair:?}");
        assert_eq!(warnings.len(), warning_count, "{pair:?}");
    }
}

#[test]
fn a_topic_is_superseded_by_a_later_write_to_another_topic_of_its_name() {
    let id = |topic: u128| LogId::new(Uuid::from_u128(topic));
    let log = |name: &str, topic| StoredLog {
        key: LogKey {
            log: id(topic),
            partition: 0,
        },
        topic: name.to_owned(),
        bytes: 1,
        last_epoch: None,
        is_stray: false,
        is_parked: false,
        dir: "t-0".into(),
    };
    // The name, the topic and the last write of each log.
    for (found, expected) in [
        (vec![("t", 1, 10), ("t", 2, 20)], vec![1]),
        (vec![("t", 1, 20), ("t", 2, 10)], vec![2]),
        (vec![("t", 1, 10), ("t", 2, 30), ("t", 3, 20)], vec![1, 3]),
        // A restored topic, of which only one partition was written again.
        (vec![("t", 1, 30), ("t", 1, 10), ("t", 2, 20)], vec![2]),
        (vec![("t", 1, 10), ("t", 1, 20)], vec![]),
        (vec![("t", 1, 10), ("t", 2, 10)], vec![]),
        (vec![("t", 1, 10), ("u", 2, 20)], vec![]),
    ] {
        let logs: Vec<_> = found.iter().map(|it| log(it.0, it.1)).collect();
        let times = found.iter().map(|it| WallMillis::from_millis(it.2));
        let writes: Vec<_> = logs.iter().zip(times).collect();
        let expected: Vec<_> = expected.into_iter().map(id).collect();
        assert_eq!(Vec::from_iter(superseded(&writes)), expected, "{found:?}");
    }
}
