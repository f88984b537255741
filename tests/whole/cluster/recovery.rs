//! `ottla quorum recover`. The proof `cluster/lost-majority` covers lost disks and old voters.

use std::fs;

use serde_json::{Value, json};

use crate::lab::run::Done;
use crate::lab::{IDS, Lab, copy_directory, free_addresses, named};

impl Lab {
    fn recover(&self, id: i32, flags: &str) -> Done {
        let peers = match named(&self.quorum).as_str() {
            "" => String::new(),
            peers => format!("--id {id} --peers {peers}"),
        };
        self.try_run(
            &format!("quorum recover --data data-{id} {peers} {flags}"),
            "",
        )
    }

    fn read_first(&self, topic: &str, count: usize) -> String {
        self.run(
            &format!("consume {topic} --from-beginning -n {count} -f %v\\n"),
            "",
        )
    }
}

#[test]
fn a_single_node_recovers_from_a_damaged_log_and_adopts_what_it_had_set_aside() {
    let mut lab = Lab::start();
    for topic in ["early", "the-late-one"] {
        lab.run(&format!("topic create {topic}"), "");
        lab.run(&format!("produce {topic}"), "one\n");
    }
    lab.recover(1, "--yes").assert_failed(&["in use"]);
    lab.stop(1);
    let segment = lab.data(1).join("raft/log/00000000000000000001.log");
    let mut bytes = fs::read(&segment).unwrap();
    let name = bytes.windows(12).position(|it| it == b"the-late-one");
    bytes[name.unwrap()] ^= 1;
    fs::write(&segment, &bytes).unwrap();

    let report: Value =
        serde_json::from_str(&lab.recover(1, "--dry-run --json").succeeded()).unwrap();
    assert_eq!(report["plan"]["unknown"][0]["topic"], "the-late-one");
    assert_ne!(report["lost_entries"], 0);
    lab.recover(1, "--yes --adopt typo")
        .assert_failed(&["typo"]);
    assert!(lab.recover(1, "").stderr().contains("add --yes"));
    let refusal = |lab: &Lab| lab.commands[0].start().unwrap_err().to_string();
    assert!(refusal(&lab).contains("is damaged"));

    // The command fails between the new snapshot and the new log.
    let obstacle = lab.data(1).join("raft/log/unfinished.log");
    fs::create_dir(&obstacle).unwrap();
    lab.recover(1, "--yes").assert_failed(&["again"]);
    fs::remove_dir(&obstacle).unwrap();
    assert!(refusal(&lab).contains("did not finish"));
    lab.recover(1, "--yes").succeeded();
    lab.start_all();
    assert_eq!(lab.read_first("early", 1), "one\n");
    assert_eq!(lab.shown(1, "the-late-one"), None);
    assert!(lab.producer_id(1) >= 1_000_000_000);
    lab.run("topic create the-late-one", "");
    lab.run("produce the-late-one", "other\n");
    lab.stop(1);

    lab.recover(1, "--yes --adopt the-late-one --keep-records")
        .succeeded();
    lab.start_all();
    assert!(
        lab.run("topic describe early", "")
            .contains("DYNAMIC_TOPIC_CONFIG")
    );
    let id = report["plan"]["unknown"][0]["topic_id"].as_str().unwrap();
    assert_eq!(lab.read_first(&format!("the-late-one-{id}"), 1), "one\n");
    assert_eq!(lab.read_first("the-late-one", 1), "other\n");
    lab.run("produce early", "two\n");
    let used = lab.producer_id(1);
    lab.kill(1);

    fs::remove_dir_all(lab.data(1).join("raft")).unwrap();
    let report = lab.recover(1, "--yes --adopt-all --json").succeeded();
    assert!(
        report.contains("had mirrors") && report.contains("starts at level 9"),
        "{report}"
    );
    lab.start_all();
    lab.run("produce early", "three\n");
    assert_eq!(lab.read_first("early", 3), "one\ntwo\nthree\n");
    assert!(lab.producer_id(1) > used);
}

#[test]
fn a_survivor_that_rejoins_brings_its_longer_logs_and_newer_topics() {
    let mut lab = Lab::start_three();
    lab.until_live(&IDS);
    lab.run("topic create early --replication-factor 3", "");
    lab.run("produce early", "one\n");
    lab.stop(1);
    lab.recover(1, "--yes")
        .assert_failed(&["still has a majority"]);
    let through = |id: usize| format!("--yes --rejoin {}", lab.quorum[id - 1]);
    let through_1 = through(1);
    let through_2 = through(2);
    lab.recover(1, &through_2)
        .assert_failed(&["has not been recovered"]);
    lab.run("produce early", "two\n");
    lab.run("topic create late --replication-factor 2", "");
    lab.run("produce late", "one\n");
    lab.kill(2);
    lab.kill(3);
    lab.wipe(3);

    lab.write("2.json", lab.recover(2, "--dry-run --json").succeeded());
    let report = lab.recover(1, "--yes --json --adopt-all --survivor 2.json");
    let report: Value = serde_json::from_str(&report.succeeded()).unwrap();
    assert_eq!(report["plan"]["lost_nodes"], json!([3]));
    assert_eq!(report["plan"]["awaited_nodes"], json!([2]));
    assert!(
        report["warnings"]
            .to_string()
            .contains("node 2 has newer metadata")
    );
    lab.spawn(1);
    lab.until_ready();
    lab.recover(2, "--yes").assert_failed(&["add --rejoin"]);
    // A copy of node 2 that was recovered by itself has used the same epochs as node 1.
    copy_directory(&lab.data(2), &lab.path("copy"));
    let copy = format!(
        "quorum recover --data copy --id 2 --peers {}",
        named(&free_addresses())
    );
    lab.run(&format!("{copy} --yes"), "");
    lab.try_run(&format!("{copy} {through_1}"), "")
        .assert_failed(&["recover again"]);
    lab.recover(2, &through_1).succeeded();
    lab.start_all();
    assert_eq!(lab.read_first("early", 2), "one\ntwo\n");
    assert_eq!(lab.read_first("late", 1), "one\n");
    lab.run("cluster health --wait --brokers 3", "");
}
