//! How followers fetch: on several threads (`num.replica.fetchers`), and with or without sessions.

use crate::lab::{IDS, Lab};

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
