//! How followers fetch: on several threads (`num.replica.fetchers`), and with or without sessions.

use ottla::wire::error_code::ErrorCode;

use crate::lab::http::{http_get, http_socket};
use crate::lab::records::{batch, produce};
use crate::lab::{IDS, Lab, until};
use crate::repair::create_named;

#[test]
fn every_partition_is_fetched_by_one_of_the_threads_also_from_a_new_leader() {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &["num.replica.fetchers=4", "min.insync.replicas=2"],
    );
    lab.until_live(&IDS);
    lab.run("topic create t -p 12 -r 3", "");
    let lines = "x\n".repeat(500);
    // Each partition acknowledges only what a follower has fetched.
    lab.run("produce t --partitioner random", &lines);
    lab.take(1).kill().unwrap();
    lab.until_live(&[2, 3]);
    lab.run("produce t --partitioner random", &lines);
    assert_eq!(lab.run("consume t -o start -e", ""), lines.repeat(2));
}

/// The followers' fetches wait for ten minutes here, so the records are acknowledged only if each
/// new topic ends such a wait.
#[test]
fn a_new_topic_does_not_wait_behind_a_parked_fetch() {
    for slots in ["1000", "0"] {
        let mut lab = Lab::three();
        let slots = format!("max.incremental.fetch.session.cache.slots={slots}");
        let settings = [
            "replica.fetch.wait.max.ms=600000",
            "replica.lag.time.max.ms=900000",
            &slots,
        ];
        lab.listen("PLAINTEXT", &settings);
        lab.until_live(&IDS);
        let lines = "x\n".repeat(50);
        for topic in ["a", "b", "c"] {
            lab.run(&format!("topic create {topic} -p 3 -r 3"), "");
            lab.run(&format!("produce {topic} --partitioner random"), &lines);
        }
        assert_eq!(lab.run("consume c -o start -e", ""), lines);
    }
}

/// Starts the nodes with fetches that wait for ten minutes, so that no timeout hides a missing fetch.
/// Node 1 leads the topics `durable` and `cached`.
fn with_two_topics(mut lab: Lab) -> Lab {
    let settings = [
        "replica.fetch.wait.max.ms=600000",
        "replica.lag.time.max.ms=1800000",
        "log.dir.stall.ms=20000",
        "message.max.bytes=2000000",
    ];
    lab.listen("PLAINTEXT", &settings);
    lab.until_live(&IDS);
    create_named(&lab, "durable", &IDS, &[("flush.on.ack", "true")]);
    create_named(&lab, "cached", &IDS, &[]);
    lab.run("produce cached", "first\n");
    lab.run("produce durable", "first\n");
    lab
}

fn answered_fetches(lab: &Lab) -> usize {
    let (_, page) = http_get(http_socket(lab.node(1)), "/metrics", None);
    let series = "ottla_requests_total{api=\"FetchFollower\"} ";
    let count = page.lines().find_map(|line| line.strip_prefix(series));
    count.unwrap().parse().unwrap()
}

/// Regression: each follower sent one fetch before its flush and one after it.
#[test]
fn a_durable_record_costs_each_follower_one_fetch() {
    const RECORDS: usize = 5;
    let lab = with_two_topics(Lab::three());
    let mut client = lab.connect(1);
    // A busy machine looks like a link whose length changes, and resizing the window costs fetches.
    until("a few records need one fetch from each follower", || {
        let before = answered_fetches(&lab);
        for _ in 0..RECORDS {
            let (code, _) = produce(&mut client, "durable", -1, &batch(&["x"]));
            assert_eq!(code, ErrorCode::None);
        }
        answered_fetches(&lab) - before <= 2 * RECORDS
    });
}

/// The large batch fills the leader's window, so the follower must confirm it before its flush ends.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_follower_whose_flush_hangs_still_fetches_other_partitions() {
    let lab = with_two_topics(Lab::three().with_machines());
    let mut client = lab.connect(1);
    let mut write = |topic, acks, size| {
        let (code, _) = produce(&mut client, topic, acks, &batch(&[&"x".repeat(size)]));
        assert_eq!(code, ErrorCode::None, "{size} bytes for {topic}");
    };
    for size in [1, 1_500_000] {
        write("durable", -1, 1);
        lab.set_machine(2, "hangs", 1);
        write("durable", 1, size);
        // The first write may share an answer with the durable batch.
        write("cached", -1, 1);
        write("cached", -1, 1);
        lab.set_machine(2, "hangs", 0);
    }
}
