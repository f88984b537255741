//! What a whole cluster is asked: who is there, is it well, what is wrong with its partitions.

use std::io::{BufRead as _, BufReader};

use rustix::process::Signal;
use serde_json::Value;

use crate::lab::http::{http_address, shows};
use crate::lab::run::{ottla, signal};
use crate::lab::{Lab, free_address, until};

#[test]
fn brokers_are_listed_with_what_they_carry() {
    let lab = Lab::start();
    lab.run("topic create t -p 3", "");
    let brokers = &lab.json("broker list")["brokers"];
    assert_eq!(brokers.as_array().unwrap().len(), 1);
    assert_eq!(brokers[0]["state"], "live");
    assert_eq!(brokers[0]["controller"], true);
    assert_eq!(
        (&brokers[0]["leaders"], &brokers[0]["replicas"]),
        (&3.into(), &3.into())
    );
    let table = lab.run("broker list", "");
    assert!(table.starts_with("BROKER  RACK  ADDRESS "), "{table}");
    let short: Value = serde_json::from_str(&lab.run("broker list --json", "")).unwrap();
    assert_eq!(&short["brokers"], brokers);
}

#[test]
fn partitions_that_lack_nothing_are_not_shown_by_filters() {
    let lab = Lab::start();
    lab.run("topic create t -p 2", "");
    for filter in ["--under-replicated", "--under-min-isr", "--unavailable"] {
        assert_eq!(lab.run(&format!("topic describe {filter}"), ""), "");
    }
}

/// A single node was reported as refusing writes after its first transaction, because
/// `__transaction_state` asks for two replicas.
#[test]
fn a_minimum_above_the_number_of_replicas_is_no_alarm_anywhere() {
    let lab = Lab::start();
    lab.run("topic create strict -c min.insync.replicas=2", "");
    lab.run("produce strict --transactional-id first", "a\n");
    assert_eq!(lab.run("topic describe --under-min-isr", ""), "");
    assert_eq!(lab.json("cluster status")["under_min_isr_partitions"], 0);
    assert_eq!(lab.run("cluster health", ""), "healthy\n");
    let http = http_address(lab.node(1), "http://");
    shows(&http, "/metrics", &["\nottla_under_min_isr_partitions 0\n"]);
}

#[test]
fn a_partition_that_rejects_writes_is_counted_and_shown() {
    let mut lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("topic create strict -r 3 -c min.insync.replicas=3", "");
    lab.stop(3);
    until("it is counted", || {
        lab.json("cluster status")["under_min_isr_partitions"] == 1
    });
    let under = lab.json("topic describe --under-min-isr");
    assert_eq!(under["topics"][0]["name"], "strict");
    let partition = &under["topics"][0]["partitions"][0];
    assert_eq!(partition["isr"].as_array().unwrap().len(), 2);
    assert_eq!(partition["elr"], serde_json::json!([3]));
    assert_eq!(partition["last_known_elr"], Value::Array(Vec::new()));
}

#[test]
fn a_node_alone_is_healthy_and_two_are_waited_for() {
    let mut lab = Lab::start();
    assert_eq!(lab.run("cluster health", ""), "healthy\n");
    lab.run("cluster health --wait --brokers 1", "");
    let done = lab.try_run("cluster health --wait --timeout 2s --brokers 2", "");
    assert_eq!(done.code(), 10, "{}", done.stderr());
    assert_eq!(done.stdout(), "unhealthy: 1 of 2 brokers are live\n");
    let done = lab.try_run("cluster health --brokers 2 --json", "");
    assert_eq!(done.code(), 10);
    let health: Value = serde_json::from_str(&done.stdout()).unwrap();
    assert_eq!(health["healthy"], false);
    lab.stop(1);
    let done = lab.try_run("cluster health", "");
    assert_eq!(done.code(), 10);
    assert!(done.stdout().starts_with("unhealthy: cannot connect to "));
}

#[test]
fn a_cluster_that_is_not_there_is_not_healthy() {
    let gone = free_address().to_string();
    let line = [
        "cluster",
        "health",
        "--wait",
        "--timeout",
        "500ms",
        "-b",
        &gone,
    ];
    assert_eq!(ottla(&line).code(), 10);
}

#[test]
fn a_watcher_hears_of_changes_once() {
    let lab = Lab::start();
    let mut watcher = lab.background("cluster status --watch");
    let mut lines = BufReader::new(watcher.stdout.take().unwrap()).lines();
    let first = lines.next().unwrap().unwrap();
    for words in ["live=1 ", "fenced=- ", "topics=0 ", "leaderless=0 "] {
        assert!(first.contains(words), "{words} is not in: {first}");
    }
    lab.run("topic create t -p 3", "");
    let second = lines.next().unwrap().unwrap();
    assert!(second.contains("topics=1 partitions=3 "), "{second}");
    signal(watcher.id(), Signal::INT);
    assert_eq!(watcher.wait().unwrap().code(), Some(0));
    assert!(lines.next().is_none());
}
