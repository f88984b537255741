//! Checks that a node with a new disk does not take the place of the voter that had its id.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use crate::world::{NODE_IDS, RARE_SNAPSHOTS};
use crate::{run_seeds, simulate_scenario};

/// These fill several append requests.
const COMMANDS: u64 = 1500;
/// This leaves time to cut a node off between two append requests.
const LATENCY: Duration = Duration::from_millis(20);
/// This is longer than any election takes.
const ELECTION_WAIT: Duration = Duration::from_secs(10);

/// If a cluster has grown from one node, its oldest entries list that node as the only voter. The
/// node receives them first after its disk is replaced. Random faults rarely stop it just there.
#[test]
fn the_first_node_does_not_elect_itself_with_the_start_of_the_log() {
    run_seeds(2, |seed| {
        simulate_scenario(seed, async |world| {
            let first = NODE_IDS[0];
            world.snapshot_every.set(RARE_SNAPSHOTS);
            world.grow_from_first_node(COMMANDS).await;
            world.heal_and_wait_for_voters().await;

            world.kill_node(first, false);
            world.replace_disk(first);
            world.network.set_min_latency(LATENCY);
            world.start_node(first).await;
            let mut applied = world.node(first).unwrap().raft.applied();
            let has_entries = timeout(Duration::from_mins(1), applied.wait_for(Option::is_some));
            assert!(has_entries.await.is_ok(), "liveness: no entries arrive");
            world.isolate(first);

            let assert_stays_follower = async || {
                sleep(ELECTION_WAIT).await;
                let metrics = world.node(first).unwrap().raft.metrics();
                assert_ne!(metrics.leader, Some(first), "it has elected itself");
                assert!(metrics.voters.keys().eq([&first]), "it has later entries");
            };
            assert_stays_follower().await;
            world.kill_node(first, false);
            world.start_node(first).await;
            assert_stays_follower().await;

            world.heal_and_wait_for_voters().await;
            world.assert_nodes_agree_and_lost_no_command().await;
        })
    });
}
