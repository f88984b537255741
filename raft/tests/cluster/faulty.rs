//! Simulations of partial faults, such as a one-way network failure or a slow disk. The quorum must
//! continue to commit during the fault.

use std::rc::Rc;
use std::time::Duration;

use ottla_raft::{NodeId, Term};
use tokio::time::{Instant, sleep, timeout};

use crate::world::{NODE_IDS, SimulatedCluster};

pub(crate) const FAULT_NAMES: [&str; 9] = [
    "incoming calls refused",
    "incoming calls dropped",
    "outgoing calls refused",
    "outgoing calls dropped",
    "pairs cut",
    "limping processes",
    "clones",
    "slow disks",
    "elections with only slow disks",
];
/// The maximum duration of a write to a slow disk. The mean is half as long.
const SLOW_WRITE_DELAY_MAX: Duration = Duration::from_millis(1400);

/// Injects the fault `FAULT_NAMES[fault]`, and checks that the quorum still commits.
pub(crate) async fn assert_quorum_commits_despite_fault(world: Rc<SimulatedCluster>, fault: usize) {
    world.create_three_voter_cluster(false).await;
    world.network.set_min_latency(Duration::from_millis(
        world.with_rng(|rng| [0, 5, 27][rng.index(3)]),
    ));
    sleep(Duration::from_secs(5)).await;
    let before = propose_until_committed(&world, "before", Duration::from_secs(15)).await;
    let at = world.with_rng(|rng| rng.index(NODE_IDS.len()));
    let node = NODE_IDS[at];
    let network = &world.network;
    let mut within = Duration::from_secs(15);
    let mut keeps_leader = node != before.0;
    match FAULT_NAMES[fault] {
        name if name.contains("calls") => network.add_firewall_rule(
            node,
            name.starts_with("incoming"),
            name.ends_with("refused"),
        ),
        "pairs cut" => {
            let other = NODE_IDS[(at + 1) % NODE_IDS.len()];
            network.cut_one_way(node, other);
            network.cut_one_way(other, node);
        }
        "limping processes" => network.freeze_node_periodically(node),
        "clones" => {
            world.start_second_process_on_disk_copy(node).await;
            if node != before.0 {
                sleep(Duration::from_secs(1)).await;
                world.kill_node(before.0, false);
                keeps_leader = false;
            }
        }
        "slow disks" => {
            world
                .restart_with_write_delay(node, SLOW_WRITE_DELAY_MAX)
                .await;
        }
        _ => {
            (within, keeps_leader) = (Duration::from_secs(50), false);
            for node in NODE_IDS {
                world
                    .restart_with_write_delay(node, SLOW_WRITE_DELAY_MAX)
                    .await;
            }
            world.kill_node(node, false);
        }
    }
    sleep(Duration::from_secs(3)).await;
    let after = propose_until_committed(&world, "during", within).await;
    assert!(
        !keeps_leader || after == before,
        "{}: follower {node} has replaced the leader {before:?} by {after:?}",
        FAULT_NAMES[fault]
    );
    if FAULT_NAMES[fault].contains("slow") {
        for node in NODE_IDS {
            world
                .restart_with_write_delay(node, Duration::from_millis(1))
                .await;
        }
    }
    if world.node(before.0).is_none() {
        world.start_node(before.0).await;
    }
    world.heal_and_wait_for_voters().await;
    world.assert_nodes_agree_and_lost_no_command().await;
}

/// Proposes a command to one running node after another until a proposal succeeds, and returns the
/// leader's id and term. The commands start with `name`. Panics if the timeout `within` expires
/// first.
pub(crate) async fn propose_until_committed(
    world: &SimulatedCluster,
    name: &str,
    within: Duration,
) -> (NodeId, Term) {
    let began = Instant::now();
    let mut attempt = 0;
    loop {
        for running in NODE_IDS.into_iter().filter_map(|node| world.node(node)) {
            attempt += 1;
            let command = format!("{name}:{attempt}").into_bytes();
            if let Ok(Ok(applied)) =
                timeout(within / 3, running.raft.propose(command.clone())).await
            {
                world.history.on_acknowledged(applied.index, command);
                return (running.raft.node(), running.raft.metrics().term);
            }
        }
        assert!(
            began.elapsed() < within,
            "liveness: no commit {name} the fault; leaders and terms: {:?}",
            NODE_IDS.map(|it| world
                .node(it)
                .map(|it| (it.raft.leader(), it.raft.metrics().term)))
        );
        sleep(Duration::from_millis(100)).await;
    }
}
