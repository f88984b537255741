//! Three nodes in one process, on disks that forget and a network that loses: Q1 to Q4 and M1.
//!
//! A seed is one history on a virtual clock: a cluster of three, or of one that grows, up to 200 ms apart; about twelve
//! seconds of elections, power cuts, kills, partitions, snapshots, full and replaced disks under load; then peace, then
//! the checks. A failure prints its seed; `OTTLA_SEED=n` runs that one, `OTTLA_SEEDS=n` the first n. A seed does
//! not fix the order in which tokio wakes the tasks that wait for one `watch` channel, so a failure may need several runs to recur.
//!
//! The histories in [`operated`] have less load, more nodes, and an operator who changes the voters and recovers the quorum.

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
mod timing;
mod world;

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use crate::history::Counts;
use crate::operated::{EVENTS, Operated};
use crate::world::World;

fn run(seed: u64) -> Counts {
    play(seed, live)
}

fn on_virtual_clock<T>(story: impl Future<Output = T>) -> T {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .start_paused(true)
        .build();
    let runtime = runtime.unwrap();
    let tasks = tokio::task::LocalSet::new();
    tasks.block_on(&runtime, story)
}

/// Lives one history.
fn play<S: Future<Output = ()>>(seed: u64, story: impl FnOnce(Rc<World>) -> S) -> Counts {
    let world = World::new(seed);
    on_virtual_clock(async {
        story(Rc::clone(&world)).await;
        world.check_tasks().await;
    });
    world.network.detach_all();
    world.history.counts()
}

async fn live(world: Rc<World>) {
    world.begin().await;
    let mut tasks: Vec<_> = (0..3)
        .map(|client| tokio::task::spawn_local(Rc::clone(&world).propose_forever(client)))
        .collect();
    tasks.push(tokio::task::spawn_local(Rc::clone(&world).read_forever()));
    for _ in 0..40 {
        let pause = world.rng(|rng| rng.below(600));
        tokio::time::sleep(Duration::from_millis(pause)).await;
        world.disturb().await;
    }
    world.settle().await;
    for task in tasks {
        task.await.unwrap();
    }
    world.check().await;
}

#[test]
fn a_full_disk_and_a_dead_node_leave_a_leader() {
    let count = Cell::new(0);
    for seed in 0..20 {
        play(seed, async |world| {
            world.begin().await;
            let was_tried = world.leave_the_full_and_the_late().await;
            count.set(count.get() + u32::from(was_tried));
        });
    }
    assert!(count.get() >= 10, "tried {} times", count.get());
}

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|value| value.parse().unwrap())
}

/// Runs the seeds on all processors, and returns the result of each.
fn each_seed<T: Send + 'static>(count: u64, run: fn(u64) -> T) -> Vec<T> {
    let all = 0..number("OTTLA_SEEDS").unwrap_or(count);
    let seeds = number("OTTLA_SEED").map_or(all, |seed| seed..seed + 1);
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

/// Prints how often each event happened. A zero says that many seeds tested nothing.
fn report(seeds: usize, counts: &[(&str, u64)]) {
    println!("{seeds} seeds: {counts:?}");
    for (name, count) in counts {
        assert!(*count > 0 || seeds == 1, "no {name} in {seeds} seeds");
    }
}

#[test]
fn histories_with_faults_keep_what_was_acknowledged() {
    let (all, mut sum) = (each_seed(100, run), Counts::default());
    for counts in &all {
        sum.add(counts);
    }
    report(all.len(), &sum.named());
}

#[test]
fn an_operated_quorum_has_one_history_in_each_incarnation() {
    let all = each_seed(60, |seed| on_virtual_clock(Operated::live(seed)));
    let sum = |(at, name): (usize, _)| (name, all.iter().map(|it| it[at]).sum());
    let sums: Vec<(&str, u64)> = EVENTS.into_iter().enumerate().map(sum).collect();
    report(all.len(), &sums);
}

/// A follower whose port was closed used to win the election, and two voters with slow disks elected nobody.
#[test]
fn one_faulty_node_neither_stops_nor_disturbs_the_quorum() {
    let all = each_seed(90, |seed| {
        let fault = usize::try_from(seed).unwrap() % faulty::FAULTS.len();
        play(seed, |world| faulty::live(world, fault));
        faulty::FAULTS[fault]
    });
    report(
        all.len(),
        &faulty::FAULTS.map(|name| (name, all.iter().filter(|it| **it == name).count() as u64)),
    );
}
