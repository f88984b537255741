//! Invariant R9: the records that an election has left out stay on the disk, health names them, and
//! the manual's commands bring them back.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::lab::problems::Health;
use crate::lab::{Lab, OTTLA, until};

const MANUAL: &str = include_str!("../../../docs/disks.md");
const MANUAL_DIRECTORY: &str = "/var/lib/ottla/orders-0";

/// Records whose bytes a dump for people would escape, and a tombstone.
const LEFT_OUT: &str = r#"
{"key":"\u00e9","value":"a \"quote\"\n","timestamp":1769846400000}
{"key_base64":"/w==","value_base64":"AP8=","headers":[{"key":"h","value_base64":"/g=="}]}
{"key":"gone","value":null}
"#;

/// The contents of the code blocks of one language in the manual's section.
fn manual_blocks(language: &str) -> Vec<&'static str> {
    let (_, section) = MANUAL.split_once("## Records were set aside\n").unwrap();
    let (section, _) = section.split_once("\n## ").unwrap();
    let blocks = section.split("```").skip(1).step_by(2);
    blocks.filter_map(|it| it.strip_prefix(language)).collect()
}

/// The keys, values, headers and timestamps of the topic's records from offset 3 on.
fn later_records(lab: &Lab) -> Vec<Value> {
    let printed = lab.run("consume orders --from-beginning --exit --json", "");
    let records = printed.lines().skip(3).map(|line| {
        let mut record: Value = serde_json::from_str(line).unwrap();
        for field in ["offset", "leader_epoch"] {
            record[field].take();
        }
        record
    });
    records.collect()
}

fn until_led_by(lab: &Lab, leader: i32) {
    for id in lab.running() {
        until(&format!("node {id} sees the leader {leader}"), || {
            lab.shown(id, "orders")
                .is_some_and(|it| it.leader == leader)
        });
    }
}

/// Elects a replica that lacks records, while the complete one is down. Returns the brokers of the
/// complete and the elected replica, and the records that are left out.
fn elect_stale_replica(lab: &mut Lab) -> (i32, i32, Vec<Value>) {
    lab.run("topic create orders -p 1 -r 2 -c min.insync.replicas=1", "");
    lab.run("produce orders", "a\nb\nc\n");
    let replicas = lab.shown(1, "orders").unwrap().replicas;
    let complete = replicas[0];
    let stale = replicas[1];
    lab.stop(stale);
    lab.run("produce orders --input json", LEFT_OUT);
    let left_out = later_records(lab);
    assert_eq!(left_out.len(), 3);
    lab.kill(complete);
    lab.spawn(stale);
    lab.until_serves(stale);
    until_led_by(lab, -1);
    lab.run(
        &format!("partition elect orders -p 0 --replica {stale} --yes"),
        "",
    );
    until_led_by(lab, stale);
    (complete, stale, left_out)
}

/// Health called all records of such a log left out, and advised producing them again.
#[test]
fn a_whole_log_is_to_be_compared_with_its_topic_first() {
    let mut lab = Lab::start_three();
    let (_, stale, _) = elect_stale_replica(&mut lab);
    lab.run("topic alter orders -r 1", "");
    until("the elected replica is the only one", || {
        let shown = lab.shown(stale, "orders");
        shown.is_some_and(|it| it.replicas == [stale])
    });
    lab.start_all();
    let problem = lab.until_problem("records-set-aside", "partition:orders-0");
    for words in [
        "kept whole logs",
        "-stray",
        "only those that the topic lacks",
    ] {
        assert!(problem.to_string().contains(words), "{problem}");
    }
}

#[test]
fn the_manuals_commands_bring_back_the_records_that_an_election_left_out() {
    let mut lab = Lab::start_three();
    let (complete, _, left_out) = elect_stale_replica(&mut lab);
    lab.start_all();
    lab.until_problem("records-set-aside", "partition:orders-0");
    until("both replicas are in sync", || {
        lab.whole("orders").is_some()
    });
    assert_eq!(later_records(&lab), Vec::<Value>::new());
    lab.stop_and_restart(complete);
    let problem = lab.until_problem("records-set-aside", "partition:orders-0");
    let directory = lab.data(complete).join("orders-0");
    let localized = |text: &str| text.replace(MANUAL_DIRECTORY, directory.to_str().unwrap());
    assert_eq!(
        problem["message"],
        localized(manual_blocks("text")[0].trim())
    );
    assert_eq!(problem["node"], complete);

    let programs = Path::new(OTTLA).parent().unwrap().display();
    let done = Command::new("sh")
        .args(["-ec", &localized(&manual_blocks("sh").concat())])
        .current_dir(lab.path(""))
        .env("PATH", format!("{programs}:/usr/bin:/bin"))
        .env("OTTLA_PROFILE", "")
        .env("OTTLA_BOOTSTRAP", lab.bootstrap())
        .output()
        .unwrap();
    assert!(done.status.success(), "{done:?}");
    assert!(String::from_utf8_lossy(&done.stdout).contains("\"gone\""));
    assert_eq!(later_records(&lab), left_out);
    lab.until_cured("records-set-aside");
}
