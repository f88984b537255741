//! Followers with several threads: `num.replica.fetchers`.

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
