//! `ottla partition elect`, and what health says about partitions that need a decision.

use std::process::Command;

use ottla::wire::error_code::ErrorCode;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::numbers;
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::run::signal;
use crate::lab::{IDS, Lab, until, until_answer};
use crate::repair::{create, until_in_sync};

/// The first partition that the command lists, once it is as expected.
#[track_caller]
fn until_listed(lab: &Lab, is_expected: impl Fn(&Value) -> bool) -> Value {
    let first = || {
        let listed = lab.try_run("partition elect --json", "").stdout();
        let listed: Value = serde_json::from_str(&listed).unwrap_or_default();
        listed["partitions"][0].clone()
    };
    until_answer(first, is_expected)
}

/// Health advised deleting a topic whose last leader was gone, although two whole copies existed.
#[test]
fn an_operator_ends_the_wait_for_a_machine_that_is_gone() {
    let mut lab = Lab::start_three();
    // Broker 3 then stays eligible, whichever broker the controller fences first.
    create(&lab, &[1, 2, 3], &[("min.insync.replicas", "3")]);
    lab.run("produce t", &numbers(0..50));
    // All stop before any is killed, as in a power failure.
    for id in IDS {
        signal(lab.node(id).id(), Signal::STOP);
    }
    for id in IDS {
        lab.take(id).kill().unwrap();
    }
    lab.spawn(1);
    lab.spawn(2);
    lab.until_ready();
    let listed = until_listed(&lab, |it| {
        it["waits_for"] == json!([3]) && (0..2).all(|at| it["replicas"][at]["log_end_offset"] == 50)
    });
    assert_eq!(
        (&listed["most_complete"], &listed["replicas"][2]["state"]),
        (&json!(1), &json!("down"))
    );
    let said = lab.try_run("cluster health", "").stdout();
    assert!(
        said.contains("the election for t-0 waits for broker 3 (down), because "),
        "{said}"
    );
    assert!(
        said.contains("ottla partition elect") && !said.contains("delete"),
        "{said}"
    );

    lab.try_run("partition elect t --replica 3 --yes", "")
        .assert_failed(&["is down"]);
    lab.try_run("partition elect t --replica 7 --yes", "")
        .assert_failed(&["choose one of 1,2,3"]);
    let unconfirmed = lab.try_run("partition elect t -p 0 --replica 2", "");
    let said = unconfirmed.stderr();
    assert!(
        said.contains("any records that only it has are lost") && said.contains("--yes"),
        "{said}"
    );
    assert!(lab.json("partition elect")["partitions"][0]["leader"].is_null());

    assert_eq!(
        lab.json("partition elect t -p 0 --replica 2 --yes")["partitions"][0]["elected"],
        2
    );
    assert_eq!(until_in_sync(&lab, &[1, 2]), 2);
    lab.run("topic alter t --set min.insync.replicas=2", "");
    until_answer(
        || lab.run("consume t --from-beginning --exit", ""),
        |text| *text == numbers(0..50),
    );
}

/// The command guessed from the metadata that either broker would do, although only the last leader
/// could be elected. The reason comes from a separate controller here.
#[test]
fn the_controller_says_that_it_waits_for_the_last_leader_alone() {
    let mut lab = Lab::three();
    let _controller = lab.start_separate_controller(&["-c", "broker.session.timeout.ms=25000"]);
    lab.start_all();
    create(&lab, &[1, 2], &[("min.insync.replicas", "2")]);
    lab.stop(2);
    lab.stop(1);
    until_listed(&lab, |it| it["waits_for"] == json!([1]));
    let said = lab.try_run("partition elect", "").stderr();
    let wait = "t-0 waits for broker 1 (down), because the last leader may have records";
    assert!(said.contains(wait), "{said}");
}

/// Regression: the comparison made the broker create an empty log, so the controller no longer
/// elected the real one when its disk was back.
#[test]
fn comparing_the_replicas_does_not_give_up_a_disk_that_is_missing() {
    let mut lab = Lab::start_three();
    create(&lab, &[1], &[]);
    lab.run("produce t", &numbers(0..50));
    let (data, away) = (lab.data(1), lab.path("away"));
    let start_without_disk = |lab: &mut Lab| {
        lab.stop(1);
        std::fs::rename(&data, &away).unwrap();
        lab.start_all();
        until_listed(lab, |it| it["replicas"][0]["state"] == "offline");
    };
    start_without_disk(&mut lab);
    lab.try_run("log repair t", "");
    lab.stop(1);
    lab.wipe(1);
    std::fs::rename(&away, &data).unwrap();
    lab.start_all();
    let read = |lab: &Lab| {
        lab.try_run("consume t --from-beginning --exit", "")
            .stdout()
    };
    until_answer(|| read(&lab), |text| *text == numbers(0..50));

    start_without_disk(&mut lab);
    lab.run("partition elect t --replica 1 --yes", "");
    lab.run("produce t", "new\n");
    assert_eq!(read(&lab), "new\n");
}

/// R9: the follower keeps its committed records although the leader lacks them.
#[test]
fn a_conflict_lasts_until_an_operator_chooses_a_log() {
    let mut lab = Lab::start_three();
    create(&lab, &[1, 2], &[]);
    lab.run("produce t", &numbers(0..50));
    lab.stop(1);
    let copied = Command::new("cp")
        .arg("-a")
        .args([lab.data(1), lab.path("backup")])
        .status();
    assert!(copied.unwrap().success());
    // The marker of the clean stop would show the controller that the copy is old. A snapshot of a
    // running node has none.
    std::fs::remove_file(lab.path("backup").join(".kafka_cleanshutdown")).unwrap();
    lab.start_all();
    until_in_sync(&lab, &[1, 2]);
    lab.run("produce t", &numbers(50..100));

    // Node 1 is the last replica in sync, and returns from the backup while node 2 is down.
    lab.stop(2);
    until_in_sync(&lab, &[1]);
    lab.take(1).kill().unwrap();
    lab.wipe(1);
    std::fs::rename(lab.path("backup"), lab.data(1)).unwrap();
    lab.spawn(1);
    lab.until_ready();
    until_answer(
        || lab.json("partition elect t -p 0")["partitions"][0].take(),
        |it| it["leader"] == 1 && it["replicas"][0]["log_end_offset"] == 50,
    );
    lab.start_all();

    let listed = until_listed(&lab, |it| it["replicas"][1]["state"] == "conflict");
    let follower = &listed["replicas"][1];
    assert_eq!(
        (&follower["conflict_offset"], &follower["log_end_offset"]),
        (&json!(50), &json!(100))
    );
    let said = lab.try_run("cluster health", "").stdout();
    assert!(said.contains("conflict in t-0 on broker 2"), "{said}");
    shows(
        &http_address(lab.node(2), "http://"),
        "/metrics",
        &["\nottla_conflicting_replicas 1\n"],
    );
    let said = lab.try_run("partition elect t --replica 1", "").stderr();
    assert!(said.contains("broker 2 discards offsets 50-99"), "{said}");

    lab.until_problem("replica-conflict", "partition:t-0");
    lab.run("partition elect t --replica 2 --yes", "");
    lab.until_cured("replica-conflict");
    lab.run("cluster health --wait", "");
    assert_eq!(
        lab.run("consume t --from-beginning --exit", ""),
        numbers(0..100)
    );
}

/// The command recommended the replica with the latest epoch, although that epoch's only record was
/// never committed.
#[test]
fn a_replica_with_an_abandoned_epoch_is_not_recommended() {
    // The controller is a fourth node, so that any brokers may fail. It does not fence those that
    // the test suspends.
    let mut lab = Lab::three();
    let patient = ["--config", "broker.session.timeout.ms=120000"];
    let _controller = lab.start_separate_controller(&patient);
    lab.start_all();
    // With the default of such a cluster, one synced replica would end the wait.
    let settings = [("min.insync.replicas", "2"), ("flush.on.ack", "false")];
    create(&lab, &[1, 2, 3], &settings);
    lab.run("produce t", &numbers(0..10));
    let write =
        |lab: &Lab, id, value: &str| produce(&mut lab.connect(id), "t", 1, &batch(&[value]));
    let size = |lab: &Lab, id| {
        let segment = lab.data(id).join("t-0/00000000000000000000.log");
        segment.metadata().unwrap().len()
    };

    // Broker 2 misses records, leads for one record of its own, and fails.
    signal(lab.node(2).id(), Signal::STOP);
    for offset in 10..31 {
        assert_eq!(write(&lab, 1, &offset.to_string()).1, offset);
        until("broker 3 has the record", || size(&lab, 3) == size(&lab, 1));
    }
    signal(lab.node(3).id(), Signal::STOP);
    lab.kill(1);
    signal(lab.node(2).id(), Signal::CONT);
    let (_, fork) = until_answer(|| write(&lab, 2, "alone"), |it| it.0 == ErrorCode::None);
    lab.kill(2);

    // Broker 3 commits the records that broker 2 has missed, and is then lost.
    signal(lab.node(3).id(), Signal::CONT);
    lab.spawn(1);
    lab.until_ready();
    until_in_sync(&lab, &[1, 3]);
    let until_complete = |lab: &Lab| {
        let read = || lab.run("consume t --from-beginning --exit", "");
        until_answer(read, |text| *text == numbers(0..31));
    };
    until_complete(&lab);
    lab.kill(1);
    lab.kill(3);
    lab.spawn(1);
    lab.spawn(2);
    lab.until_ready();

    let listed = until_listed(&lab, |it| {
        (0..2).all(|at| it["replicas"][at]["log_end_offset"].is_number())
    });
    assert_eq!(listed["most_complete"], 1, "{listed}");
    for (replica, loss) in [
        (1, format!("broker 2 discards offsets {fork};")),
        (2, format!("broker 1 discards offsets {fork}-30")),
    ] {
        let asked = lab.try_run(&format!("partition elect t --replica {replica}"), "");
        assert!(asked.stderr().contains(&loss), "{}", asked.stderr());
    }
    lab.run("partition elect t --replica 1 --yes", "");
    until_in_sync(&lab, &[1, 2]);
    until_complete(&lab);
}
