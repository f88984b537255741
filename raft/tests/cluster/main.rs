//! Simulates three nodes in one process, with disks that lose unsynced data and a network that
//! drops messages. Checks the crate's invariants Q1 to Q4, and that a restored snapshot gives the
//! same state as applying the commands (invariant M1).
//!
//! Each seed is one simulation on a virtual clock. The cluster starts with three nodes or grows
//! from one, and the one-way latency is up to 200 ms. For about twelve seconds the cluster runs
//! under load, with elections, power failures, kills, network partitions, snapshots, and full or
//! replaced disks. Then the faults stop and the final checks run.
//!
//! A failure prints its seed. `OTTLA_SEED=n` runs that seed, and `OTTLA_SEEDS=n` runs the first n
//! seeds. A seed does not fix the order in which tokio wakes the tasks that wait on one `watch`
//! channel, so a failure may need several runs to recur.
//!
//! Without these variables, the tests run only a few seeds. The long-running test
//! `cluster/simulated-quorum` runs many more.
//!
//! The simulations in [`operated`] have less load, more nodes, and an operator who changes the
//! voters and recovers the quorum.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a test fails by panicking, and prints its seeds and counts"
)]

mod clients;
mod faulty;
mod history;
mod network;
mod operated;
mod replaced_disk;
mod timing;
mod world;

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::time::Duration;

use crate::history::EventCounts;
use crate::operated::interruptions::{Interruption, KINDS, Outcome};
use crate::operated::{ClusterWithOperator, EVENT_NAMES};
use crate::world::SimulatedCluster;

/// Extra seeds, which a test runs until every kind of event has happened. A fixed number of seeds
/// would sometimes miss a rare event.
const EXTRA_COVERAGE_SEEDS: Range<u64> = 100..300;

fn simulate_random_faults(seed: u64) -> EventCounts {
    simulate_scenario(seed, run_with_random_faults)
}

fn run_on_virtual_clock<T>(story: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    let runtime = runtime.unwrap();
    let tasks = tokio::task::LocalSet::new();
    tasks.block_on(&runtime, story)
}

/// Runs one simulation and returns its event counts.
fn simulate_scenario<S: Future<Output = ()>>(
    seed: u64,
    story: impl FnOnce(Rc<SimulatedCluster>) -> S,
) -> EventCounts {
    let world = SimulatedCluster::new(seed);
    run_on_virtual_clock(async {
        story(Rc::clone(&world)).await;
        world.propagate_task_panics().await;
    });
    world.network.detach_all();
    world.history.counts()
}

async fn run_with_random_faults(world: Rc<SimulatedCluster>) {
    world.create_cluster().await;
    let mut tasks: Vec<_> = (0..3)
        .map(|client| {
            tokio::task::spawn_local(Rc::clone(&world).propose_commands_until_test_ends(client))
        })
        .collect();
    tasks.push(tokio::task::spawn_local(
        Rc::clone(&world).check_reads_until_test_ends(),
    ));
    for _ in 0..40 {
        let pause = world.with_rng(|rng| rng.below(600));
        tokio::time::sleep(Duration::from_millis(pause)).await;
        world.take_random_action().await;
    }
    world.heal_and_wait_for_voters().await;
    for task in tasks {
        task.await.unwrap();
    }
    world.assert_nodes_agree_and_lost_no_command().await;
}

#[test]
fn a_leader_is_elected_despite_one_full_disk_and_one_dead_node() {
    let wanted = if seeds_from_env().is_some() { 10 } else { 4 };
    let count = Cell::new(0);
    for seed in (0..20).take_while(|_| count.get() < wanted) {
        simulate_scenario(seed, async |world| {
            world.create_cluster().await;
            let was_tried = world
                .check_election_with_full_disk_and_lagging_voter()
                .await;
            count.set(count.get() + u32::from(was_tried));
        });
    }
    assert_eq!(count.get(), wanted, "too few histories came to it");
}

fn number_from_env(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

/// Returns the seeds that `OTTLA_SEED` or `OTTLA_SEEDS` selects, or `None` if neither variable is
/// set.
fn seeds_from_env() -> Option<Range<u64>> {
    if let Some(seed) = number_from_env("OTTLA_SEED") {
        return Some(seed..seed + 1);
    }
    number_from_env("OTTLA_SEEDS").map(|count| 0..count)
}

/// Calls `run` with the seeds `0..count`, or with the seeds that `OTTLA_SEED` or `OTTLA_SEEDS`
/// selects.
fn run_seeds<T: Send + 'static>(count: u64, run: fn(u64) -> T) -> Vec<T> {
    run_seeds_in_parallel(seeds_from_env().unwrap_or(0..count), run)
}

/// Runs the seeds on all processors, and returns their results in no particular order.
fn run_seeds_in_parallel<T: Send + 'static>(seeds: Range<u64>, run: fn(u64) -> T) -> Vec<T> {
    let workers = std::thread::available_parallelism().map_or(1, usize::from);
    let run = move |seed| {
        let result = std::panic::catch_unwind(|| run(seed));
        result.inspect_err(|_| println!("seed {seed} failed: OTTLA_SEED={seed} repeats it"))
    };
    let workers: Vec<_> = (0..workers)
        .map(|worker| {
            let seeds = seeds.clone().skip(worker).step_by(workers);
            std::thread::spawn(move || seeds.map(run).collect::<Result<Vec<_>, _>>())
        })
        .collect();
    workers
        .into_iter()
        .flat_map(|it| it.join().unwrap().unwrap())
        .collect()
}

/// Prints how often each event happened. Fails if an event never happened, unless only one seed was
/// run.
fn assert_all_events_occurred(seeds: usize, counts: &[(&str, u64)]) {
    println!("{seeds} seeds: {counts:?}");
    for (name, count) in counts {
        assert!(*count > 0 || seeds == 1, "no {name} in {seeds} seeds");
    }
}

/// Calls `run` for each of `seeds`. If some kind of event has not occurred by then, continues with
/// `EXTRA_COVERAGE_SEEDS` until it has, and fails if it never does. `sum` adds up the event counts
/// of the runs.
///
/// If `OTTLA_SEED` or `OTTLA_SEEDS` is set, only the selected seeds run.
fn run_seeds_until_each_event_kind_occurs<T: Send + 'static>(
    seeds: Range<u64>,
    run: fn(u64) -> T,
    sum: fn(&[T]) -> Vec<(&'static str, u64)>,
) {
    if let Some(named) = seeds_from_env() {
        let all = run_seeds_in_parallel(named, run);
        return assert_all_events_occurred(all.len(), &sum(&all));
    }
    let mut all = run_seeds_in_parallel(seeds, run);
    for spare in EXTRA_COVERAGE_SEEDS.step_by(2) {
        if sum(&all).iter().all(|(_, count)| *count > 0) {
            break;
        }
        all.extend(run_seeds_in_parallel(spare..spare + 2, run));
    }
    assert_all_events_occurred(all.len(), &sum(&all));
}

#[test]
fn acknowledged_commands_survive_random_faults() {
    run_seeds_until_each_event_kind_occurs(0..30, simulate_random_faults, |all| {
        let mut sum = EventCounts::default();
        for counts in all {
            sum.add(counts);
        }
        sum.name_and_count_pairs().into()
    });
}

#[test]
fn nodes_agree_on_the_log_across_voter_changes_and_recoveries() {
    let live = |seed| run_on_virtual_clock(ClusterWithOperator::simulate(seed));
    run_seeds_until_each_event_kind_occurs(0..16, live, |all| {
        let events = EVENT_NAMES.into_iter().enumerate();
        events
            .map(|(at, name)| (name, all.iter().map(|it| it[at]).sum()))
            .collect()
    });
}

/// Regression: if only the node that lost its vote had the last entry of a change, nobody was
/// elected. If that node finished the change, it went on leading as an observer.
#[test]
fn writes_resume_after_a_death_at_any_step_of_a_change_of_the_voters() {
    let counts = run_seeds_in_parallel(0..KINDS.len() as u64, |index| {
        let kind = KINDS[usize::try_from(index).unwrap()];
        let mut outcomes = Vec::new();
        'steps: for step in 0.. {
            for victim in kind.victims() {
                for receivers in 0.. {
                    let plan = Interruption {
                        kind,
                        step,
                        receivers,
                        victim,
                    };
                    match run_on_virtual_clock(plan.simulate(outcomes.len() as u64)) {
                        Outcome::NoSuchStep => {
                            assert_eq!(step, kind.steps, "{}", kind.name);
                            break 'steps;
                        }
                        Outcome::NoSuchReceivers => break,
                        outcome => outcomes.push(outcome),
                    }
                }
            }
        }
        let is_without = |it: &&Outcome| **it == Outcome::ResumedWithoutVictim;
        println!("{}: {} interruptions", kind.name, outcomes.len());
        (kind.name, outcomes.iter().filter(is_without).count() as u64)
    });
    assert_all_events_occurred(counts.len(), &counts);
}

/// Regression test for two bugs:
/// - A follower that could not receive calls won an election.
/// - Two voters with slow disks never elected a leader.
#[test]
fn the_quorum_keeps_committing_despite_a_slow_cloned_or_partly_unreachable_node() {
    let all = run_seeds(36, |seed| {
        let fault = usize::try_from(seed).unwrap() % faulty::FAULT_NAMES.len();
        simulate_scenario(seed, |world| {
            faulty::assert_quorum_commits_despite_fault(world, fault)
        });
        faulty::FAULT_NAMES[fault]
    });
    assert_all_events_occurred(
        all.len(),
        &faulty::FAULT_NAMES
            .map(|name| (name, all.iter().filter(|it| **it == name).count() as u64)),
    );
}
