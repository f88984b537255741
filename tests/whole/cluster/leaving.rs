//! A node that leaves the cluster for good, and one that only gives its leaderships away.

use std::io::{BufRead as _, BufReader};
use std::time::Duration;

use ottla::clock::mono;
use serde_json::Value;

use crate::lab::run::{finish, run_against};
use crate::lab::{Lab, assert_says, at, until};

#[test]
fn the_controller_is_decommissioned_and_comes_back_when_it_is_let_in() {
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t -p 6 -r 2", "");
    let lines: Vec<_> = (0..1000).map(|number| number.to_string()).collect();
    lab.run("produce t", &lines.join("\n"));
    let (leaving, _) = lab.cluster(1);
    lab.run(&format!("broker decommission {leaving} --yes --wait"), "");
    let mut node = lab.take(leaving);
    until("its process has ended", || !node.is_running().unwrap());
    assert_eq!(lab.voters().len(), 2);
    let replicas = lab.whole("t").unwrap();
    let is_elsewhere = |ids: &Vec<i64>| ids.len() == 2 && !ids.contains(&i64::from(leaving));
    assert!(replicas.iter().all(is_elsewhere), "{replicas:?}");
    let read = lab.run("consume t --from-beginning --exit", "");
    let mut numbers: Vec<u32> = read.lines().map(|line| line.parse().unwrap()).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(0..1000));

    // Its --peers and its disk say that it is a member.
    let refused = lab.commands[at(leaving)].start();
    let refused = refused.map(|_| ()).unwrap_err().to_string();
    assert!(refused.contains("ottla broker recommission"), "{refused}");
    lab.run(&format!("broker decommission {leaving} --yes"), "");
    lab.run(&format!("broker recommission {leaving}"), "");
    lab.start_all();
    lab.until_live(&[1, 2, 3]);
    until("it votes again", || lab.voters().len() == 3);
}

/// The node gave up its vote at once. The death of another one then stopped the quorum, and with it
/// the elections and `broker recommission`.
#[test]
fn a_leaving_node_votes_while_it_has_replicas_and_answers() {
    const DECOMMISSION: &str = "broker decommission 3 --yes --throttle 1KiB";
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t -p 3 -r 2 -c min.insync.replicas=1", "");
    let lines = ("x".repeat(1000) + "\n").repeat(3000);
    for partition in 0..3 {
        lab.run(&format!("produce t -p {partition}"), &lines);
    }
    // The next leader of the quorum has not heard from node 3 when it first checks the voters.
    lab.run("quorum transfer 3", "");
    let begun = lab.try_run(DECOMMISSION, "");
    begun.succeeded();
    until("another node is the controller", || {
        [1, 2].contains(&lab.cluster(1).0)
    });
    let elected = mono();
    until("the controller has checked the voters", || {
        mono().since(elected) > Duration::from_secs(1)
    });
    assert_eq!(lab.voters().len(), 3);
    let warning = "once the replicas of broker 3 have moved, the quorum would stop";
    assert!(begun.stderr().contains(warning), "{}", begun.stderr());

    lab.kill(1);
    lab.until_live(&[2, 3]);
    for partition in 0..3 {
        lab.run(&format!("produce t -p {partition}"), "more\n");
    }
    lab.run("broker recommission 3", "");

    lab.start_all();
    lab.until_live(&[1, 2, 3]);
    lab.run(DECOMMISSION, "");
    lab.kill(3);
    until("the silent node has no vote", || lab.voters().len() == 2);
    assert_ne!(lab.json("broker list")["brokers"][2]["replicas"], 0);
}

/// The broker that left kept its rate, and the command waited for ever if that broker was its only
/// bootstrap address.
#[test]
fn a_decommission_removes_its_own_throttle_and_no_other() {
    const KEY: &str = "follower.replication.throttled.replicas";
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t -p 3 -r 2", "");
    lab.run(&format!("topic create other -p 3 -r 2 -c {KEY}=*"), "");
    let line = "broker decommission 3 --yes --wait --throttle 7MiB";
    run_against(&lab.address(3).to_string(), line, "").succeeded();
    let mut node = lab.take(3);
    until("its process has ended", || !node.is_running().unwrap());
    let is_throttled = |topic: &str| {
        let settings = lab.run(&format!("topic describe {topic} --configs"), "");
        settings
            .lines()
            .any(|line| line.contains(KEY) && line.contains('*'))
    };
    until("its throttle is gone", || !is_throttled("t"));
    assert!(is_throttled("other"));

    lab.run("reassign throttle --off", "");
    lab.run("broker recommission 3", "");
    lab.start_all();
    lab.until_live(&[1, 2, 3]);
    assert_eq!(lab.run("reassign status", ""), "nothing moves\n");
}

/// The throttle kept all the node's replicas out of sync, even those of partitions that stay.
#[test]
fn a_restarted_node_catches_up_during_a_throttled_decommission() {
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t -p 3 -r 2 -c min.insync.replicas=1", "");
    let lines = ("x".repeat(1000) + "\n").repeat(4000);
    let fill = |lab: &Lab| {
        for partition in 0..3 {
            lab.run(&format!("produce t -p {partition}"), &lines);
        }
    };
    let moves = |lab: &Lab| {
        lab.json("reassign status")["moves"]
            .as_array()
            .unwrap()
            .len()
    };
    let lagging = |lab: &Lab| lab.json("cluster status")["under_replicated_partitions"].clone();
    fill(&lab);
    lab.run("broker decommission 3 --yes --throttle 1KiB", "");
    until("both partitions of node 3 move", || moves(&lab) == 2);

    lab.stop(2);
    until("both replicas of node 2 lag", || lagging(&lab) == 2);
    fill(&lab);
    lab.start_all();
    until("node 2 has caught up", || lagging(&lab) == 0);
    assert_eq!(moves(&lab), 2, "the new replicas are still throttled");
}

#[test]
fn a_recommission_ends_the_command_that_waits_for_the_decommission() {
    let lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t -p 3 -r 1", "");
    let line = "x".repeat(1000) + "\n";
    for partition in 0..3 {
        lab.run(&format!("produce t -p {partition}"), &line.repeat(3000));
    }
    let mut waiting = lab.background("broker decommission 3 --yes --wait --throttle 1KiB");
    let mut messages = BufReader::new(waiting.stderr.as_mut().unwrap()).lines();
    assert!(messages.any(|line| line.unwrap().contains("partitions move")));
    lab.run("broker recommission 3", "");
    until("the command has ended", || {
        waiting.try_wait().unwrap().is_some()
    });
    let done = finish(waiting, b"");
    let error = done.stderr();
    assert_eq!(done.code(), 1, "{error}");
    assert!(error.contains("broker 3 was cancelled"), "{error}");
}

#[test]
fn a_drained_node_leads_nothing_until_it_is_recommissioned() {
    let lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create t -p 6 -r 3", "");
    let leaders = |id: i64| {
        let text = lab.run("broker list --json", "");
        let list: Value = serde_json::from_str(&text).unwrap();
        let mut brokers = list["brokers"].as_array().unwrap().iter();
        let broker = brokers.find(|one| one["id"] == id).unwrap();
        (broker["assignments"].clone(), broker["leaders"].as_u64())
    };
    lab.run("broker drain 2", "");
    assert_eq!(leaders(2), ("replicas".into(), Some(0)));
    lab.run("broker recommission 2", "");
    until("it leads again", || leaders(2) == ("all".into(), Some(2)));
}

/// A node that found no controller believed its own old metadata, and exited with the advice to
/// recommission it.
#[test]
fn a_recommissioned_node_waits_for_the_quorum() {
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("broker decommission 3 --yes --wait", "");
    let mut node = lab.take(3);
    until("its process has ended", || !node.is_running().unwrap());
    lab.run("broker recommission 3", "");
    lab.kill(1);
    lab.kill(2);
    lab.spawn(3);
    assert_says(lab.node(3), &["the controller did not answer", "register"]);
    lab.start_all();
    lab.until_live(&[1, 2, 3]);
}
