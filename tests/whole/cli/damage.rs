//! `ottla log verify` and `ottla log repair`, and what health says about damage.

use std::fs;

use serde_json::{Value, json};

use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::run::Done;
use crate::lab::{Lab, until_answer};
use crate::repair::{all_but, consumed, damage, fill, until_in_sync};

fn report(done: &Done) -> Value {
    serde_json::from_str(&done.stdout()).unwrap_or_else(|_| panic!("{}", done.stderr()))
}

fn range(start: i64, end: i64) -> Value {
    json!({ "start_offset": start, "end_offset": end })
}

#[test]
fn a_stopped_node_is_verified_without_being_changed() {
    let mut lab = Lab::start();
    fill(&lab, &[1]);
    lab.try_run("log verify data-1", "")
        .assert_failed(&["running node"]);
    lab.stop(1);
    let intact = &lab.json("log verify data-1")["directories"][0];
    assert_eq!(
        (&intact["logs"], &intact["findings"]),
        (&json!(1), &json!([]))
    );

    damage(&lab, 1, &[20, 21]);
    let quorum = fs::read_dir(lab.data(1).join("raft/log")).unwrap();
    let quorum = quorum.map(|entry| entry.unwrap().path());
    let quorum = quorum
        .filter(|path| path.extension().is_some_and(|it| it == "log"))
        .min()
        .unwrap();
    let mut bytes = fs::read(&quorum).unwrap();
    bytes[150] ^= 1;
    fs::write(&quorum, &bytes).unwrap();

    let done = lab.try_run("log verify data-1 --json", "");
    done.assert_failed(&["found damage in 2 places"]);
    let findings = &report(&done)["directories"][0]["findings"];
    assert_eq!(findings[0]["file"], "data-1/t-0/00000000000000000000.log");
    assert_eq!(findings[0]["lost"], range(20, 22));
    assert!(
        findings[1]["file"]
            .as_str()
            .unwrap()
            .starts_with("data-1/raft/log/")
    );
    assert_eq!(fs::read(&quorum).unwrap(), bytes);
    let done = lab.try_run("log verify data-1/t-0", "");
    done.assert_failed(&["found damage in 1 place;"]);
    assert!(done.stdout().contains("  20-21  "), "{}", done.stdout());
}

#[test]
fn mistakes_are_answered_with_the_way_out() {
    let lab = Lab::start();
    lab.run("topic create t -p 2", "");
    for (line, words) in [
        ("log verify t", "--topic"),
        ("log verify data-1/meta.properties", "ottla log dump"),
        ("log verify --topic absent", "ottla topic list"),
        ("log verify --broker 9", "the brokers are 1"),
        ("log repair t -p 2", "its partitions are 0 to 1"),
        ("partition elect t --replica 1 --yes", "nothing to elect"),
    ] {
        lab.try_run(line, "").assert_failed(&[words]);
    }
    for line in [
        "log verify data-1 --wait",
        "log repair --force",
        "log repair -p 0",
        "partition elect --replica 1",
    ] {
        assert_eq!(lab.try_run(line, "").code(), 2, "{line}");
    }
    assert_eq!(lab.json("log repair --skip-lost")["partitions"], json!([]));
}

#[test]
fn lost_offsets_are_named_everywhere_until_they_are_skipped() {
    let mut lab = Lab::start();
    fill(&lab, &[1]);
    assert_eq!(
        lab.json("log verify --wait")["brokers"][0]["damaged_logs"],
        0
    );
    lab.stop(1);
    damage(&lab, 1, &[20, 21, 90]);
    lab.start_all();
    let scrub = lab.try_run("log verify --topic t --wait --json", "");
    scrub.assert_failed(&["found damage on broker 1"]);
    assert_eq!(report(&scrub)["brokers"][0]["damaged_logs"], 1);

    let lost = json!([range(20, 22), range(90, 91)]);
    until_answer(
        || lab.json("log repair"),
        |it| it["partitions"][0]["lost"] == lost,
    );
    let health = lab.try_run("cluster health", "");
    assert_eq!(health.code(), 10);
    let said = health.stdout();
    assert!(
        said.contains("records are lost in t-0 (offsets 20-21, 90)"),
        "{said}"
    );
    assert_eq!(
        lab.json("cluster status")["damaged_replicas"][0]["lost"],
        lost
    );
    let http = http_address(lab.node(1), "http://");
    shows(
        &http,
        "/metrics",
        &["\nottla_damaged_replicas 1\n", "\nottla_lost_offsets 3\n"],
    );
    shows(&http, "/readyz", &["200 OK", "\"damaged_replicas\":1"]);

    lab.until_problem("records-lost", "partition:t-0");
    lab.try_run("log repair t --skip-lost --yes --dry-run", "")
        .assert_said(0, &["would skip t-0: offsets 20-21,90"]);
    let unconfirmed = lab.try_run("log repair t -p 0 --skip-lost", "");
    assert_eq!(unconfirmed.code(), 1);
    let said = unconfirmed.stderr();
    assert!(
        said.contains("t-0: offsets 20-21,90") && said.contains("--yes"),
        "{said}"
    );
    assert_eq!(
        lab.json("log repair t --skip-lost --yes")["partitions"][0]["skipped"],
        lost
    );
    lab.run("cluster health --wait", "");
    lab.until_cured("records-lost");
    assert_eq!(consumed(&lab), all_but(&[20, 21, 90]));
    shows(
        &http,
        "/metrics",
        &[
            "\nottla_lost_offsets 0\n",
            "\nottla_skipped_offsets_total 3\n",
        ],
    );
}

/// Node 1 leads with a hole at offset 60, and node 2, which has the only other replica, is down.
fn waiting_for_a_replica() -> Lab {
    let mut lab = Lab::start_three();
    fill(&lab, &[1, 2]);
    lab.stop(1);
    damage(&lab, 1, &[60]);
    lab.start_all();
    until_in_sync(&lab, &[1, 2]);
    lab.stop(2);
    until_in_sync(&lab, &[1]);
    lab.try_run("log verify --wait", "")
        .assert_failed(&["found damage on broker 1", "broker 2 is down"]);
    let missing = json!([range(60, 61)]);
    until_answer(
        || lab.json("log repair"),
        |it| it["partitions"][0]["replicas"][0]["missing"] == missing,
    );
    lab
}

#[test]
fn a_repair_that_waits_for_a_replica_is_shown_until_the_replica_returns() {
    let mut lab = waiting_for_a_replica();
    let partition = &lab.json("log repair")["partitions"][0];
    assert_eq!(
        (&partition["lost"], &partition["replicas"][1]["state"]),
        (&json!([]), &json!("down"))
    );
    let said = lab.try_run("cluster health", "").stdout();
    assert!(said.contains("being repaired in t-0 on broker 1"), "{said}");
    lab.try_run("log repair --skip-lost --yes", "")
        .assert_said(1, &["broker 2", "--force"]);
    lab.until_problem("replica-damaged", "partition:t-0");

    lab.start_all();
    lab.until_cured("replica-damaged");
    lab.run("cluster health --wait", "");
    assert!(lab.json("cluster status")["repairs"][0]["repaired_bytes"].as_u64() > Some(0));
    assert_eq!(consumed(&lab), all_but(&[]));
}

#[test]
fn force_gives_up_offsets_that_a_silent_replica_may_have() {
    let lab = waiting_for_a_replica();
    let skipped = lab.json("log repair --skip-lost --force --yes");
    assert_eq!(skipped["partitions"][0]["skipped"], json!([range(60, 61)]));
}
