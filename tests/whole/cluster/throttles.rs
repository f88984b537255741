//! Throttled moves of a partition whose producer is faster than the throttle.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use crate::lab::problems::Health as _;
use crate::lab::records::{PRODUCE_VERSION, batch, produce_request};
use crate::lab::{IDS, Lab, until};
use crate::repair::create;

const PLAN: &str = r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}"#;
const RATE: &str = "100000";

/// Ends the producer, also when the test panics.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs `test` while `t` on node 1 gets up to five times the rate, after a backlog of 300 kB.
#[expect(clippy::disallowed_methods, reason = "the producer keeps to a rate")]
fn beside_a_fast_producer(test: impl FnOnce(&Lab)) {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["replica.fetch.max.bytes=40000"]);
    lab.until_live(&IDS);
    create(&lab, &[1], &[]);
    lab.until_written(1);
    let mut client = lab.connect(1);
    let records = batch(&[&"x".repeat(10_000)]);
    let mut write =
        move || client.call(PRODUCE_VERSION, &produce_request("t", 1, &records), |_| ());
    (0..30).for_each(|_| write());
    let is_over = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                write();
                thread::sleep(Duration::from_millis(20));
            }
        });
        let _stop = Stop(&is_over);
        test(&lab);
    });
}

fn until_moved(lab: &Lab) {
    until("the copy is in sync", || {
        lab.whole("t").is_some_and(|it| it[0].len() == 2)
    });
}

/// Regression: the producer's bytes used up the rate, on the leader and on the follower.
#[test]
fn the_throttle_of_a_plan_limits_only_the_backlog() {
    beside_a_fast_producer(|lab| {
        lab.run(&format!("reassign apply - --throttle {RATE}"), PLAN);
        until_moved(lab);
    });
}

#[test]
fn a_throttle_set_by_hand_limits_all_bytes_and_health_says_that_the_copy_falls_behind() {
    beside_a_fast_producer(|lab| {
        lab.run(
            &format!("broker config set follower.replication.throttled.rate={RATE}"),
            "",
        );
        lab.run(
            "topic alter t --set follower.replication.throttled.replicas=*",
            "",
        );
        lab.run("reassign apply -", PLAN);
        lab.until_problem("move-falls-behind", "partition:t-0");
        let unfinished = lab.until_problem("move-unfinished", "partition:t-0");
        assert!(
            unfinished["cure"]
                .as_str()
                .unwrap()
                .starts_with("raise the throttle")
        );
        lab.run("reassign throttle 1MiB", "");
        until_moved(lab);
        lab.until_cured("move-falls-behind");
    });
}
