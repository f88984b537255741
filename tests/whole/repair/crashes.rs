//! What an operator is told about the logs of a single node after a crash.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use ottla::wire::error_code::ErrorCode;

use super::{create, segments, stored};
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::{Lab, assert_says, copy_directory, until};

/// A node that was killed after small synced writes.
struct Crashed {
    lab: Lab,
    /// The segment without its last record, which only the write-ahead log has synced.
    shorter: Vec<u8>,
    last_offset: i64,
}

fn write_ahead_files(lab: &Lab) -> Vec<PathBuf> {
    let entries = fs::read_dir(lab.data(1)).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "wal"));
    paths
}

fn crash() -> Crashed {
    const VALUE: &str = "a small durable record";
    let mut lab = Lab::start();
    create(&lab, &[1], &[("flush.on.ack", "true")]);
    let mut client = lab.connect(1);
    let mut shorter = Vec::new();
    let mut last_offset = produce(&mut client, "t", -1, &batch(&["first"])).1;
    until("a record is in the write-ahead log", || {
        shorter = stored(&lab, 1);
        last_offset += 1;
        let answer = produce(&mut client, "t", -1, &batch(&[VALUE]));
        assert_eq!(answer, (ErrorCode::None, last_offset));
        let mut files = write_ahead_files(&lab).into_iter().flat_map(fs::read);
        files.any(|bytes| String::from_utf8_lossy(&bytes).contains(VALUE))
    });
    lab.kill(1);
    Crashed {
        lab,
        shorter,
        last_offset,
    }
}

impl Crashed {
    fn lose_the_page_cache(&self) {
        fs::write(&segments(&self.lab, 1)[0], &self.shorter).unwrap();
    }
}

/// The replica was in sync with itself at once, which ended its doubt, and no command showed the
/// loss.
#[test]
fn the_loss_of_the_write_ahead_log_is_reported_with_its_first_offset() {
    let crashed = crash();
    crashed.lose_the_page_cache();
    let Crashed {
        mut lab,
        last_offset,
        ..
    } = crashed;
    for path in write_ahead_files(&lab) {
        fs::remove_file(path).unwrap();
    }
    lab.start_all();
    let health = lab.json("cluster health --wait").to_string();
    assert!(
        health.contains(&format!("t-0 from offset {last_offset}")),
        "{health}"
    );
    assert!(
        health.contains("usual cause is an unfinished write"),
        "{health}"
    );
    assert_says(
        lab.node(1),
        &["may lack records", &format!("offset={last_offset}")],
    );
    lab.run("produce t", "later\n");
    lab.until_problem("records-in-doubt", "partition:t-0");
    assert!(lab.run("log repair", "").contains("in-doubt"));
    assert_eq!(lab.json("log repair")["partitions"], serde_json::json!([]));
    lab.run("topic delete t --yes", "");
    lab.until_cured("records-in-doubt");
}

/// The only replica leads before its log is scanned, so the cluster was healthy just before the
/// scan found lost records.
#[test]
fn a_node_is_not_healthy_before_it_has_scanned_its_logs() {
    let mut lab = crash().lab;
    // The scan waits for this pipe as it would for a slow disk.
    let checkpoint = lab.data(1).join("t-0/leader-epoch-checkpoint");
    let pipe = lab.path("pipe");
    assert!(
        Command::new("mkfifo")
            .arg(&pipe)
            .status()
            .unwrap()
            .success()
    );
    drop(fs::remove_file(&checkpoint));
    fs::hard_link(&pipe, &checkpoint).unwrap();
    lab.spawn(1);
    lab.until_serves(1);
    lab.until_problem("logs-recovering", "node:1");
    lab.kill(1);
    fs::remove_file(checkpoint).unwrap();
    lab.start_all();
    lab.until_cured("logs-recovering");
    let health = lab.json("cluster health --wait").to_string();
    assert!(!health.contains("records-in-doubt"), "{health}");
}

#[test]
fn a_directory_that_needs_a_replay_does_not_keep_the_others_from_being_verified() {
    let crashed = crash();
    let lab = &crashed.lab;
    copy_directory(&lab.data(1), &lab.data(2));
    crashed.lose_the_page_cache();
    let done = lab.try_run("log verify data-1 data-2", "");
    assert_eq!(done.code(), 1);
    assert!(done.stderr().contains("data-1 has acknowledged records"));
    assert!(done.stdout().contains("data-2"));
}
