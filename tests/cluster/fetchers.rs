//! Followers with several threads: `num.replica.fetchers`.

use super::{IDS, Lab};

#[test]
fn every_partition_is_fetched_by_one_of_the_threads_also_from_a_new_leader() {
    let mut lab = Lab::new();
    let settings = [
        "-c",
        "num.replica.fetchers=4",
        "-c",
        "min.insync.replicas=2",
    ];
    lab.commands = IDS
        .map(|id| lab.command(id, &lab.peers).arguments(settings))
        .into();
    lab.start_all();
    lab.until_live(&IDS);
    lab.done("topic create t -p 12 -r 3", "");
    let lines = "x\n".repeat(500);
    // Each partition acknowledges only what a follower has fetched.
    lab.done("produce t --partitioner random", &lines);
    lab.take(1).kill().unwrap();
    lab.until_live(&[2, 3]);
    lab.done("produce t --partitioner random", &lines);
    assert_eq!(lab.done("consume t -o start -e", ""), lines.repeat(2));
}
