//! Nodes that restart without a line of their configuration (invariant N5).

use std::thread::park_timeout;
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;
use ottla_storage::batch::{BatchBuilder, NewRecord};
use ottla_storage::time::WallMillis;

use super::{FREQUENT_RETENTION, assert_exits};
use crate::lab::problems::Health as _;
use crate::lab::records::produce;
use crate::lab::secured::AUTHORIZER;
use crate::lab::{IDS, Lab, PATIENCE, free_address, until};
use crate::repair::create;

const FOR_EVER: &str = "log.retention.ms=-1";

/// Creates the topic `t` with one record that is years old.
fn create_with_old_record(lab: &Lab, replicas: &[i32]) {
    create(lab, replicas, &[]);
    let mut builder = BatchBuilder::new();
    let record = NewRecord {
        value: Some(b"old"),
        timestamp: WallMillis::from_millis(1_600_000_000_000),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    let batch = builder.build().unwrap();
    until("the leader accepts the record", || {
        produce(&mut lab.connect(replicas[0]), "t", -1, &batch).0 == ErrorCode::None
    });
}

fn described(lab: &Lab, id: i32, key: &str) -> String {
    let value = lab.run(&format!("broker config get {key} --id {id}"), "");
    value.trim().to_owned()
}

/// The node deleted all records at its first check of the retention, and health stayed green.
#[test]
fn a_single_node_keeps_its_records_until_a_shorter_retention_is_written_out() {
    let mut lab = Lab::with(&[FOR_EVER, "offsets.retention.minutes=20000"]);
    create_with_old_record(&lab, &[1]);
    lab.kill(1);
    lab.listen("PLAINTEXT", &[FREQUENT_RETENTION]);
    lab.listen(
        "PLAINTEXT",
        &[FREQUENT_RETENTION, "log.retention.hours=168"],
    );
    assert_eq!(lab.retained(1), 1);
    assert_eq!(lab.run("topic config get t retention.ms", "").trim(), "-1");
    assert_eq!(described(&lab, 1, "offsets.retention.minutes"), "20000");
    let problem = lab.until_problem("settings-differ", "setting:log.retention.ms");
    for words in [
        "log.retention.ms=-1 back",
        "write out",
        "rollback to release 0.1.8",
    ] {
        assert!(problem.to_string().contains(words), "{problem}");
    }

    let written_out = [
        "log.retention.ms=604800000",
        "offsets.retention.minutes=10080",
    ];
    lab.listen(
        "PLAINTEXT",
        &[FREQUENT_RETENTION, written_out[0], written_out[1]],
    );
    let logged = ["log.retention.ms from -1 to 604800000"];
    assert!(lab.node(1).says(&logged, PATIENCE));
    lab.until_cured("settings-differ");
    lab.until_empty();
}

/// The warning ended with the third restart, and all replicas deleted their records.
#[test]
fn three_nodes_keep_their_values_through_a_rolling_restart_and_a_new_disk() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &[FOR_EVER, "flush.on.ack=true"]);
    create_with_old_record(&lab, &IDS);
    lab.run("cluster health --wait --brokers 3", "");
    // This command waits until all brokers have declared their settings.
    lab.run("reassign plan --balance", "");
    lab.configure("PLAINTEXT", &[FREQUENT_RETENTION]);
    for id in IDS {
        lab.stop(id);
        if id == 3 {
            lab.wipe(id);
        }
        lab.start_all();
        lab.run("cluster health --wait --brokers 3", "");
    }
    lab.until_problem("settings-differ", "node:3");
    for id in IDS {
        assert_eq!(described(&lab, id, "log.retention.ms"), "-1");
        assert_eq!(described(&lab, id, "flush.on.ack"), "true");
    }
    let leader = lab.json("topic describe t")["topics"][0]["partitions"][0]["leader"].clone();
    assert_eq!(lab.retained(serde_json::from_value(leader).unwrap()), 1);
}

/// The sweeps read the node's file instead of the value in force.
#[test]
fn backups_keep_their_retention_without_the_line() {
    let store = "remote.storage.url=file://{}/store";
    let mut lab = Lab::with(&[store, "backup.retention.ms=-1"]);
    lab.listen("PLAINTEXT", &[store]);
    let backup = &lab.json("remote status")["backup"];
    assert!(
        backup["count"] == 0 && backup["retention_ms"].is_null(),
        "{backup}"
    );
}

/// Every Deny was void, and nothing said so.
#[test]
fn a_node_without_its_authorizer_exits_unless_that_is_turned_off() {
    let mut lab = Lab::with(&[AUTHORIZER]);
    lab.try_run("topic create t", "").assert_failed(&[]);
    lab.kill(1);
    lab.configure("PLAINTEXT", &[]);
    lab.spawn(1);
    assert_exits(lab.take(1), "authorizer.class.name=off");

    lab.listen("PLAINTEXT", &["authorizer.class.name=off"]);
    lab.run("topic create t", "");
    lab.listen("PLAINTEXT", &[]);
    lab.run("topic create u", "");
}

/// The leader gave the new node a vote just before it exited, which left no majority.
#[test]
fn a_new_broker_without_the_authorizer_exits_and_costs_a_single_node_nothing() {
    let seed = [free_address()];
    let mut lab = Lab::three_at(&seed);
    let secured = ["-c", AUTHORIZER, "-c", "super.users=User:ANONYMOUS"];
    lab.add_flags(1, &secured);
    lab.start_all();
    let joining = lab
        .command(2, "")
        .arguments(["--join", &seed[0].to_string()]);
    assert_exits(
        joining.spawn().unwrap(),
        "all other brokers have authorizer.class.name",
    );
    // The leader looks for new voters twice a second.
    park_timeout(Duration::from_millis(1500));
    lab.run("topic create t -r 1 --timeout 10s", "");

    let _joined = joining.arguments(secured).start().unwrap();
    lab.run("cluster health --wait --brokers 2", "");
}

/// The refused start had registered, so the next one was taken for an older copy of the disk.
#[test]
fn a_start_that_is_refused_for_the_authorizer_leaves_a_clean_stop_clean() {
    let secured = [AUTHORIZER, "super.users=User:ANONYMOUS"];
    let mut lab = Lab::with(&secured);
    create_with_old_record(&lab, &[1]);
    lab.stop(1);
    lab.configure("PLAINTEXT", &[]);
    lab.spawn(1);
    assert_exits(lab.take(1), "authorizer.class.name=off");
    lab.listen("PLAINTEXT", &secured);
    assert!(!lab.node(1).says(&["older copy"], Duration::ZERO));
}
