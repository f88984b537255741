//! A node whose clock is wrong.

use ottla::wire::messages::describe_producers::{DescribeProducersRequest, TopicRequest};

use super::FREQUENT_RETENTION;
use crate::lab::problems::Health as _;
use crate::lab::{Lab, until};
use crate::repair::create;

/// R12, N2. Within seconds, such a node emptied its partitions, purged a kept topic and expired a
/// group's offsets.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_wrong_clock_deletes_nothing_and_stamps_nothing_too_early() {
    let mut lab = Lab::three().with_machines();
    let groups = [
        "offsets.retention.check.interval.ms=100",
        "offsets.topic.num.partitions=1",
    ];
    lab.listen(
        "PLAINTEXT",
        &[
            FREQUENT_RETENTION,
            groups[0],
            groups[1],
            "delete.topic.retention.free.percent=0",
        ],
    );
    lab.let_control(1);
    create(&lab, &[1, 2, 3], &[]);
    lab.run("topic create kept", "");
    lab.set_machine(1, "days-ahead", -365);
    lab.until_problem("clock-wrong", "node:1");
    lab.until_written(1);
    lab.run("topic delete kept --yes", "");
    assert_eq!(
        lab.run("consume t --group g --from-beginning --exit", ""),
        "value\n"
    );
    for id in [1, 2, 3] {
        lab.set_machine(id, "days-ahead", 365);
        lab.until_problem("clock-wrong", &format!("node:{id}"));
        assert_eq!(lab.retained(1), 1);
        lab.set_machine(id, "days-ahead", 0);
        lab.until_cured("clock-wrong");
    }
    lab.run("topic restore kept", "");
    assert_eq!(
        lab.run("consume t --group g --from-beginning --exit", ""),
        ""
    );

    lab.stop(1);
    lab.set_machine(1, "days-ahead", 365);
    lab.start_all();
    lab.until_problem("clock-wrong", "node:1");
    lab.run("cluster health --wait", "");
    lab.run("broker drain 2", "");
    lab.until_written(1);
    assert_eq!(lab.retained(1), 2);
    lab.set_machine(1, "days-ahead", 0);
    lab.run("topic alter t --set retention.ms=1", "");
    lab.until_empty();
}

/// N2. Such a node deleted nothing by time, so its partitions grew without end on every replica.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_wrong_clock_does_not_stop_retention() {
    let mut lab = Lab::three().with_machines();
    lab.listen("PLAINTEXT", &[FREQUENT_RETENTION]);
    create(&lab, &[1, 2, 3], &[]);
    lab.until_written(1);
    lab.set_machine(1, "days-ahead", 1);
    lab.until_problem("clock-wrong", "node:1");
    lab.run("topic alter t --set retention.ms=1", "");
    lab.until_empty();
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_single_node_distrusts_a_jump_even_across_a_restart() {
    let mut lab = Lab::alone().with_machines();
    lab.listen("PLAINTEXT", &[FREQUENT_RETENTION]);
    create(&lab, &[1], &[]);
    lab.until_written(1);
    until("the time is stored", || {
        lab.data(1).join("clock.json").exists()
    });
    lab.set_machine(1, "days-ahead", 365);
    let jump = lab.until_problem("clock-wrong", "node:1");
    assert!(jump["cure"].to_string().contains("has slept"), "{jump}");
    lab.stop_and_restart(1);
    lab.until_problem("clock-unconfirmed", "node:1");
    assert_eq!(lab.retained(1), 1);
    lab.set_machine(1, "days-ahead", 0);
    lab.stop_and_restart(1);
    lab.until_cured("clock-unconfirmed");
}

/// The new backup was dated before the others, so the controller dropped them.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_clock_that_is_behind_drops_no_backup() {
    let mut lab = Lab::alone().with_machines();
    lab.listen(
        "PLAINTEXT",
        &["remote.storage.url=file://{}/store", "backup.enable=true"],
    );
    let backups = |lab: &Lab| {
        let status = lab.try_run("backup status --json", "").stdout();
        serde_json::from_str::<serde_json::Value>(&status).unwrap()["count"].clone()
    };
    until("the first backup is made", || backups(&lab) == 1);
    lab.stop(1);
    drop(std::fs::remove_file(lab.data(1).join("clock.json")));
    lab.set_machine(1, "days-ahead", -1);
    lab.start_all();
    until("the backup is refused", || {
        lab.try_run("backup now", "")
            .stderr()
            .contains("behind the newest backup")
    });
    lab.run("backup now --full", "");
    assert_eq!(backups(&lab), 1);
}

/// The node forgot the producers as it opened the log, so it would have appended their retries
/// again.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_start_with_a_wrong_clock_forgets_no_producer() {
    let mut lab = Lab::alone().with_machines();
    lab.start_all();
    create(&lab, &[1], &[]);
    lab.run("produce t", "value\n");
    until("the time is stored", || {
        lab.data(1).join("clock.json").exists()
    });
    lab.set_machine(1, "days-ahead", 365);
    lab.stop_and_restart(1);
    lab.until_written(1);
    let request = DescribeProducersRequest {
        topics: vec![TopicRequest {
            name: "t".into(),
            partition_indexes: vec![0],
        }],
    };
    assert_eq!(
        lab.connect(1)
            .call(0, &request, |it| it.topics[0].partitions[0]
                .active_producers
                .len()),
        1
    );
}

/// The controller counted the topic's deadline from its own time, so the next controller purged the
/// topic at once.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_topic_that_is_deleted_under_a_disputed_clock_is_kept() {
    let mut lab = Lab::three().with_machines();
    lab.listen("PLAINTEXT", &["delete.topic.retention.free.percent=0"]);
    create(&lab, &[1, 2], &[]);
    for id in [3, 2, 1] {
        lab.stop(id);
    }
    drop(std::fs::remove_file(lab.data(1).join("clock.json")));
    lab.set_machine(1, "days-ahead", -365);
    for id in [1, 2] {
        lab.spawn(id);
    }
    for id in [1, 2] {
        lab.until_serves(id);
    }
    until("node 1 leads the quorum", || {
        lab.try_run("quorum transfer 1", "").code() == 0
    });
    lab.until_problem("clock-wrong", "node:1");
    lab.run("topic delete t --yes", "");
    lab.start_all();
    lab.let_control(2);
    std::thread::park_timeout(std::time::Duration::from_secs(2));
    lab.run("topic restore t", "");
}

/// The jump makes a backup due. Dated in the future, it would block the later ones, and a restore
/// would take it for the newest.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_clock_that_jumps_ahead_causes_no_backup() {
    let mut lab = Lab::alone().with_machines();
    lab.listen(
        "PLAINTEXT",
        &["remote.storage.url=file://{}/store", "backup.enable=true"],
    );
    until("the first backup is made", || {
        lab.try_run("backup status", "").code() == 0
    });
    lab.set_machine(1, "days-ahead", 365);
    // The sweep that reports this comes after any backup that is due.
    until("a sweep is put off", || {
        lab.try_run("cluster health --json", "")
            .stdout()
            .contains("deletion-delayed")
    });
    lab.set_machine(1, "days-ahead", 0);
    lab.until_cured("clock-wrong");
    lab.run("backup now", "");
    assert_eq!(lab.json("backup status")["count"], 2);
}
