//! The mistakes and the surroundings that a new user brings along.

use std::os::unix::fs::symlink;

use crate::lab::assert_says;
use crate::lab::run::{ottla, run_against};
use crate::lab::{Lab, free_address};

/// A link stands in for a disk that ignores case: both names lead to one directory.
#[test]
fn topics_that_differ_in_case_keep_their_own_records() {
    let mut lab = Lab::start();
    lab.run("produce orders", "lower\n");
    symlink("orders-0", lab.data(1).join("Orders-0")).unwrap();
    lab.run("produce Orders --delivery-timeout 20s", "upper\n");
    lab.crash_and_restart(1);
    assert_eq!(lab.run("consume orders -o start -n 1", ""), "lower\n");
    assert_eq!(lab.run("consume Orders -o start -n 1", ""), "upper\n");
}

#[test]
fn a_client_that_keeps_failing_is_named_and_does_not_flood_the_log() {
    let lab = Lab::start();
    for _ in 0..50 {
        let mut client = lab.connect(1);
        client.send_frame(b"\0\x01\0\x03\0\0\0\x01\0\x08invoices");
        assert!(client.is_closed_by_the_node());
    }
    lab.connect(1)
        .send_frame(b"\0\0\0\x01\0\0\0\x01\0\x06legacy\0\x01\0\0\0\0\0\0\0\0");
    lab.connect(1).send(b"GET / HTTP/1.1\r\n\r\n");
    let node = lab.node(1);
    assert_says(node, &["legacy", "Produce request of version 1"]);
    assert_says(node, &["HTTP request to a Kafka port"]);
    assert_says(node, &["has occurred 10 times"]);
    assert_says(node, &["invoices", "upgrade the client"]);
    assert_eq!(node.output().concat().matches("invoices").count(), 12);
}

#[test]
fn an_endless_input_is_refused_with_its_limit() {
    let lab = Lab::start();
    lab.run("topic create t", "");
    for line in [
        "produce t /dev/zero",
        "group import-offsets g /dev/zero",
        "reassign apply /dev/zero",
        "topic list --command-config /dev/zero",
    ] {
        lab.try_run(line, "").assert_failed(&["MiB"]);
    }
}

#[test]
fn a_wrong_advertised_address_is_named_as_the_cause() {
    let lab = Lab::with(&[&format!(
        "advertised.listeners=PLAINTEXT://{}",
        free_address()
    )]);
    let done = run_against(
        &format!("PLAINTEXT://{}", lab.address(1)),
        "produce t --delivery-timeout 1s",
        "a\n",
    );
    assert!(
        done.stderr().contains("correct its --advertise"),
        "{}",
        done.stderr()
    );
}

#[test]
fn the_commands_of_other_tools_lead_to_ours() {
    assert!(
        ottla(&["topic", "consume", "t"])
            .stderr()
            .contains("use `ottla consume`")
    );
    let said = ottla(&["version"]).stderr();
    assert!(
        said.contains("--version") && !said.contains("reassign"),
        "{said}"
    );
}

#[test]
fn the_log_tells_when_a_problem_begins_and_ends() {
    let mut lab = Lab::start_three();
    lab.kill(2);
    lab.kill(3);
    assert_says(lab.node(1), &["problem: ", "quorum", "cure="]);
    lab.spawn(2);
    assert_says(lab.node(1), &["no longer reports the problem"]);
}
