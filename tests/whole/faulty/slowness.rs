//! A node that limps, freezes or has a slow disk.

use std::sync::mpsc::{RecvTimeoutError, sync_channel};
use std::thread::{self, park_timeout};
use std::time::Duration;

use rustix::process::Signal;

use crate::lab::problems::Health as _;
use crate::lab::run::signal;
use crate::lab::{Lab, PATIENCE};
use crate::repair::{create, until_in_sync};

/// Repeats `step` on another thread while `test` runs.
fn beside(step: impl Fn() + Send, test: impl FnOnce()) {
    thread::scope(|scope| {
        let (_running, ended) = sync_channel::<()>(0);
        scope.spawn(move || {
            while ended.recv_timeout(Duration::from_millis(50)) == Err(RecvTimeoutError::Timeout) {
                step();
            }
        });
        test();
    });
}

/// N3.
#[test]
fn a_limping_broker_is_sidelined_unless_that_is_turned_off() {
    let mut lab = Lab::start_three();
    lab.let_control(1);
    create(&lab, &[3, 1, 2], &[]);
    lab.run("broker config set broker.sideline.enable=false", "");
    let process = lab.node(3).id();
    let limp = || {
        signal(process, Signal::STOP);
        park_timeout(Duration::from_millis(450));
        signal(process, Signal::CONT);
    };
    beside(limp, || {
        lab.until_problem("node-slow", "node:3");
        assert_eq!(until_in_sync(&lab, &[1, 2, 3]), 3);
        lab.run("broker config unset broker.sideline.enable", "");
        lab.until_problem("broker-sidelined", "broker:3");
        assert_eq!(until_in_sync(&lab, &[1, 2]), 1);
    });
    lab.stop_and_restart(3);
    lab.until_cured("broker-sidelined");
    lab.until_cured("node-slow");
    until_in_sync(&lab, &[1, 2, 3]);
}

#[test]
fn a_frozen_follower_leaves_the_isr_early_unless_the_operator_has_set_its_session() {
    for (settings, why) in [
        (&[][..], "no node gets a response from a follower"),
        (
            &["broker.session.timeout.ms=5000"],
            "the broker's session timed out",
        ),
    ] {
        let mut lab = Lab::three();
        lab.listen("PLAINTEXT", settings);
        lab.let_control(1);
        create(&lab, &[1, 2, 3], &[]);
        signal(lab.node(3).id(), Signal::STOP);
        lab.until_written(1);
        assert!(lab.node(1).says(&["isr_shrunk", why], PATIENCE));
        signal(lab.node(3).id(), Signal::CONT);
        until_in_sync(&lab, &[1, 2, 3]);
    }
}

/// It was replaced after a second, and lost the records that it acknowledged while its links were
/// down.
#[test]
fn a_frozen_leader_keeps_its_partition_until_its_session_ends() {
    let lab = Lab::start_three();
    lab.let_control(1);
    create(&lab, &[3, 1, 2], &[]);
    signal(lab.node(3).id(), Signal::STOP);
    lab.until_written(1);
    let why = "the broker's session timed out";
    assert!(lab.node(1).says(&["t-0 by 1", why], PATIENCE));
    signal(lab.node(3).id(), Signal::CONT);
    until_in_sync(&lab, &[1, 2, 3]);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_slow_disk_is_reported_and_no_longer_delays_acknowledgements() {
    let mut lab = Lab::three().with_machines();
    lab.listen("PLAINTEXT", &[]);
    lab.let_control(1);
    create(&lab, &[1, 2, 3], &[("flush.on.ack", "true")]);
    lab.until_written(1);
    lab.set_machine(3, "sync-ms", 600);
    beside(
        || lab.until_written(1),
        || assert_eq!(until_in_sync(&lab, &[1, 2]), 1),
    );
    let change = || {
        lab.run("topic alter t --set retention.ms=-1", "");
        lab.run("topic alter t --delete retention.ms", "");
    };
    beside(change, || {
        lab.until_problem("quorum-disk-slow", "node:3");
        lab.set_machine(3, "sync-ms", 0);
        lab.until_cured("quorum-disk-slow");
    });
}
