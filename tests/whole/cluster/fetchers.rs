//! How followers fetch: on several threads (`num.replica.fetchers`), and with or without sessions.

use ottla::wire::error_code::ErrorCode;

use crate::lab::http::{http_get, http_socket};
use crate::lab::records::{batch, produce};
use crate::lab::{IDS, Lab};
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

/// Three nodes whose followers' fetches wait for ten minutes, so that no timeout hides a missing
/// fetch. Node 1 leads the topics `durable` and `cached`.
fn durable_and_cached_topics() -> Lab {
    let mut lab = Lab::three();
    let settings = [
        "replica.fetch.wait.max.ms=600000",
        "replica.lag.time.max.ms=900000",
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
    const RECORDS: usize = 200;
    let lab = durable_and_cached_topics();
    let mut client = lab.connect(1);
    let before = answered_fetches(&lab);
    for _ in 0..RECORDS {
        let (code, _) = produce(&mut client, "durable", -1, &batch(&["x"]));
        assert_eq!(code, ErrorCode::None);
    }
    let fetches = answered_fetches(&lab) - before;
    // A busy machine can look like a long link, whose window costs some further fetches.
    assert!(fetches < 3 * RECORDS, "{fetches}");
}

/// The large batches nearly fill the leader's window, so the followers must confirm them.
#[test]
fn no_mix_of_durable_and_cached_writes_waits_for_a_fetch_to_time_out() {
    let lab = durable_and_cached_topics();
    let mut client = lab.connect(1);
    let small = batch(&["x"]);
    let large = batch(&[&"x".repeat(900_000)]);
    let writes = [("durable", &small), ("durable", &large), ("cached", &small)];
    for (first, first_batch) in writes {
        for (second, second_batch) in writes {
            for (topic, records) in [(first, first_batch), (second, second_batch)] {
                assert_eq!(produce(&mut client, topic, -1, records).0, ErrorCode::None);
            }
        }
    }
}
