//! Checks on the virtual clock that failover is fast and that distant nodes keep their leader, as
//! design decision 0019 requires.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::faulty::propose_until_committed;
use crate::world::{NODE_IDS, SimulatedCluster};
use crate::{run_on_virtual_clock, run_seeds, simulate_scenario};

const PROGRESS_TIMEOUT: Duration = Duration::from_secs(15);

/// An openraft leader accepts commands only if a majority has answered a call that was sent within
/// openraft's lease period. That period must be longer than this crate's own lease of 240 ms.
/// Otherwise nodes with a network latency of 300 ms could never commit.
#[test]
fn nodes_300_ms_apart_keep_their_leader_and_commit() {
    for seed in 0..3 {
        simulate_scenario(seed, async |world| {
            world.create_three_voter_cluster(false).await;
            world.network.set_min_latency(Duration::from_millis(300));
            sleep(Duration::from_secs(5)).await;
            let first = propose_until_committed(&world, "first", PROGRESS_TIMEOUT).await;
            let leader = world.node(first.0).unwrap().raft;
            for number in 0..5 {
                assert_eq!(
                    propose_until_committed(&world, &number.to_string(), PROGRESS_TIMEOUT).await,
                    first
                );
                leader.barrier().await.unwrap();
            }
        });
    }
}

#[test]
fn a_dead_leader_is_usually_replaced_within_half_a_second() {
    let mut times = run_seeds(15, |seed| run_on_virtual_clock(measure_failover_time(seed)));
    times.sort();
    let median = times[times.len() / 2];
    let longest = times[times.len() - 1];
    println!("without a leader: {median:?} in the median, {longest:?} at most");
    assert!(median < Duration::from_millis(500) || times.len() == 1);
}

async fn measure_failover_time(seed: u64) -> Duration {
    let world = SimulatedCluster::new(seed);
    world.create_three_voter_cluster(false).await;
    world.network.set_min_latency(Duration::ZERO);
    sleep(Duration::from_secs(1)).await;
    let (leader, _) = propose_until_committed(&world, "before", PROGRESS_TIMEOUT).await;
    world.kill_node(leader, false);
    let died = Instant::now();
    while !has_confirmed_leader(&world).await {
        assert!(died.elapsed() < PROGRESS_TIMEOUT, "liveness: no leader");
        sleep(Duration::from_millis(2)).await;
    }
    died.elapsed()
}

async fn has_confirmed_leader(world: &SimulatedCluster) -> bool {
    for running in NODE_IDS.into_iter().filter_map(|node| world.node(node)) {
        if running.raft.barrier().await.is_ok() {
            return true;
        }
    }
    false
}
