//! Schedule topics whose leaders change, freeze or have a wrong clock.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use rustix::process::Signal;

use super::{
    REPLACES, SMALL, assert_delivered_so_far, create, delivered, described, now_ms,
    until_delivered, until_obstacle, until_past, until_progress, until_waiting, write_in,
};
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::run::{finish, run_against, signal};
use crate::lab::{IDS, Lab, until, until_answer};

fn cluster() -> Lab {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &SMALL);
    lab.run("cluster health --wait --brokers 3", "");
    lab
}

/// Creates a topic of one partition, whose leader is the first of `brokers`.
fn create_on(lab: &Lab, name: &str, brokers: &[i32], settings: &[(&str, &str)]) {
    let configs = settings.iter().map(|&(name, value)| CreatableTopicConfig {
        name: name.into(),
        value: Some(value.into()),
    });
    let topic = CreatableTopic {
        name: name.into(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![CreatableReplicaAssignment {
            partition_index: 0,
            broker_ids: brokers.to_vec(),
        }],
        configs: configs.collect(),
    };
    let request = CreateTopicsRequest {
        topics: vec![topic],
        timeout_ms: 30_000,
        validate_only: false,
    };
    assert_eq!(
        lab.connect(1)
            .call(7, &request, |it| it.topics[0].error_code),
        ErrorCode::None
    );
}

/// D2. Deliveries go on all the time, while the leaders of the schedule, of its target and of the
/// progress each move away and back.
#[test]
fn a_rolling_restart_repeats_no_record() {
    let mut lab = cluster();
    lab.run("topic create out -p 3", "");
    lab.run(&format!("topic create t --deliver-to out {REPLACES}"), "");
    let mut producer = lab.background("produce t -K : --at +300ms --delivery-timeout 1m");
    let input = producer.stdin.as_mut().unwrap();
    let is_done = AtomicBool::new(false);
    let count = std::thread::scope(|scope| {
        let writer = scope.spawn(|| {
            let keys = (0..).take_while(|_| !is_done.load(Ordering::Relaxed));
            let write = |key: &i32| {
                writeln!(input, "{key}:{key}").unwrap();
                #[expect(clippy::disallowed_methods, reason = "it paces the producer")]
                std::thread::sleep(Duration::from_millis(5));
            };
            keys.inspect(write).count()
        });
        let restart = || {
            for id in IDS {
                lab.stop_and_restart(id);
                lab.run("cluster health --wait --brokers 3", "");
                lab.run("partition elect --preferred", "");
            }
        };
        let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(restart));
        is_done.store(true, Ordering::Relaxed);
        outcome.unwrap();
        writer.join().unwrap()
    });
    finish(producer, b"").succeeded();
    until_waiting(&lab, 0);
    let mut values: Vec<usize> = delivered(&lab)
        .split(' ')
        .map(|it| it.parse().unwrap())
        .collect();
    values.sort_unstable();
    assert_eq!(values, (0..count).collect::<Vec<_>>());
}

/// D2. The stored offset lies beyond the new leader's log, whose next records get the same offsets.
#[test]
fn old_progress_does_not_cover_the_records_after_an_unclean_election() {
    let mut lab = cluster();
    create_on(&lab, "out", &[3], &[]);
    create_on(
        &lab,
        "t",
        &[1, 2],
        &[
            ("schedule.target", "out"),
            ("unclean.leader.election.enable", "true"),
        ],
    );
    until_progress(&lab, 0);
    lab.stop(2);
    lab.run("produce t", "a\nb\nc\n");
    until_progress(&lab, 3);
    lab.kill(1);
    lab.spawn(2);
    lab.until_serves(2);
    lab.run("produce t --delivery-timeout 1m", "d\n");
    until_delivered(&lab, "a b c d");
}

/// D3. The old leader wakes with a record that is due, and has not seen its cancellation.
#[test]
fn a_leader_that_was_replaced_delivers_no_cancelled_record() {
    let lab = cluster();
    create_on(&lab, "out", &[2, 3], &[]);
    create_on(
        &lab,
        "t",
        &[1, 2, 3],
        &[("schedule.target", "out"), ("schedule.replace", "true")],
    );
    let due = write_in(&lab, 20_000, "a:cancelled");
    until_waiting(&lab, 1);
    signal(lab.node(1).id(), Signal::STOP);
    let others = format!("{},{}", lab.address(2), lab.address(3));
    until("the successor has the cancellation", || {
        run_against(
            &others,
            "produce t -K : -Z --delivery-timeout 2s --timeout 2s",
            "a:",
        )
        .code()
            == 0
    });
    assert!(now_ms() < due, "the machine is too slow for this test");
    // Without all replicas, the controller confirms the successor.
    run_against(&others, "produce t -K :", "b:b").succeeded();
    until_answer(
        || run_against(&others, "consume out --from-beginning -e", "").stdout(),
        |it| it == "b\n",
    );
    until_past(due);
    signal(lab.node(1).id(), Signal::CONT);
    lab.run("cluster health --wait --brokers 3", "");
    assert_delivered_so_far(&lab, "b");
}

/// D1.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_clock_that_jumps_delivers_nothing_early_and_stamps_no_record() {
    let mut lab = Lab::alone().with_machines();
    lab.listen("PLAINTEXT", &SMALL);
    create(&lab, "");
    lab.run("produce t --at +1h", "early\n");
    until_waiting(&lab, 1);
    lab.set_machine(1, "days-ahead", 365);
    until_obstacle(&lab, "clock is in doubt");
    let problem = lab.until_problem("schedule-late", "topic:t");
    assert!(
        problem["message"].to_string().contains("clock"),
        "{problem}"
    );
    let (code, _) = produce(&mut lab.connect(1), "t", -1, &batch(&["stamped"]));
    assert_eq!(code, ErrorCode::NotEnoughReplicas);
    lab.set_machine(1, "days-ahead", 0);
    lab.until_cured("schedule-late");
    assert_delivered_so_far(&lab, "");
    assert_eq!(described(&lab)["waiting"], 1);
}
