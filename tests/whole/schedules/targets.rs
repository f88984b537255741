//! What a target demands of a schedule topic and of those who use it.

use ottla_client::partition_of_key;

use super::{
    REPLACES, assert_delivered_so_far, assert_row_failed, create, delivered, node,
    node_with_schedule, until_delivered, until_obstacle, until_waiting,
};
use crate::lab::problems::Health as _;
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER};
use crate::lab::{Lab, until_answer};

/// D2. The target's limit falls after the records were accepted, and they travel in one batch.
#[test]
fn a_refused_record_stops_its_partition_until_an_operator_skips_it() {
    let lab = node_with_schedule("-c schedule.paused=true");
    let large = "x".repeat(3000);
    lab.run(
        "produce t -K :",
        &format!("1:a\n2:b\n3:{large}\nkeyless\n5:c\n"),
    );
    lab.run(
        "topic alter out --set max.message.bytes=2000 --set cleanup.policy=compact --yes",
        "",
    );
    lab.try_run("produce t -k k", &large)
        .assert_failed(&["max.message.bytes"]);
    lab.try_run("produce t", "v")
        .assert_failed(&["target is compacted"]);
    lab.run("schedule resume t", "");
    for (offset, reason) in [(2, "2000"), (3, "key")] {
        until_obstacle(
            &lab,
            &format!("the record at offset {offset} is not delivered"),
        );
        let skip = format!("schedule skip t --partition 0 --offset {offset}");
        let problem = lab.until_problem("schedule-blocked", "topic:t");
        assert!(problem["message"].to_string().contains(reason), "{problem}");
        assert!(problem["cure"].to_string().contains(&skip), "{problem}");
        assert_eq!(delivered(&lab), "a b");
        lab.try_run("schedule skip t --partition 0 --offset 4", "")
            .assert_failed(&["only that record"]);
        lab.run(&format!("{skip} --dry-run"), "");
        lab.run(&skip, "");
    }
    lab.until_cured("schedule-blocked");
    until_delivered(&lab, "a b c");
}

/// D2 and D3.
#[test]
fn records_wait_for_a_missing_target_and_can_still_be_cancelled() {
    let lab = node(&["delete.topic.retention.free.percent=0"]);
    create(&lab, REPLACES);
    let warnings = lab.try_run("topic delete out --yes", "").stderr();
    assert!(
        warnings.contains("the schedule t delivers nothing"),
        "{warnings}"
    );
    lab.run("produce t -K :", "a:kept\nb:cancelled\n");
    let problem = lab.until_problem("schedule-blocked", "topic:t");
    assert!(
        problem["message"]
            .to_string()
            .contains("ottla topic restore out"),
        "{problem}"
    );
    lab.try_run("schedule skip t --partition 0 --offset 0 --yes", "")
        .assert_failed(&["no refused record"]);
    lab.run("schedule cancel t --key b", "");
    assert!(!lab.run("topic list", "").contains("out"));
    lab.run("topic create other", "");
    lab.run("topic create out --deliver-to other", "");
    until_obstacle(&lab, "is a schedule too");
    assert_eq!(lab.run("consume out --from-beginning -e", ""), "");
    lab.run("topic delete out --yes", "");
    lab.run("topic create out", "");
    lab.until_cured("schedule-blocked");
    assert_delivered_so_far(&lab, "kept");
}

#[test]
fn a_record_keeps_its_partition_until_the_target_grows() {
    let lab = node(&[]);
    lab.run("topic create out -p 3", "");
    lab.run(&format!("topic create t --deliver-to out {REPLACES}"), "");
    let places = |count: usize| {
        let read = || lab.run("consume out --from-beginning -e -f %k=%p\\n", "");
        until_answer(read, |it| it.lines().count() == count)
    };
    let other = (partition_of_key(b"a", 3) + 1) % 3;
    lab.run(&format!("produce t -k a -p {other}"), "v");
    assert_eq!(places(1), format!("a={other}\n"));
    lab.run(&format!("produce t -k a -p {other} --at +1h"), "v");
    until_waiting(&lab, 1);
    lab.run("schedule cancel t --key a", "");
    until_waiting(&lab, 0);

    let grown = lab.try_run("topic alter t --partitions 7 --yes", "");
    assert_row_failed(&grown, "cancellation would then miss");
    lab.run("topic alter out --partitions 7 --yes", "");
    let lines: Vec<_> = (0..20).map(|key| format!("{key}:v")).collect();
    lab.run("produce t -K : -p 0", &lines.join("\n"));
    let found = places(21);
    for key in (0..20).map(|it: i32| it.to_string()) {
        let place = format!("{key}={}", partition_of_key(key.as_bytes(), 7));
        assert!(found.lines().any(|it| it == place), "{place} in {found}");
    }
}

#[test]
fn schema_ids_are_checked_by_the_subjects_of_the_target() {
    let lab = node_with_schedule(REPLACES);
    lab.write("text.avsc", r#""string""#);
    lab.write("number.avsc", r#""long""#);
    lab.run("schema register out-value text.avsc", "");
    lab.run("schema register t-value number.avsc", "");
    lab.run(
        "topic alter out --set confluent.value.schema.validation=true",
        "",
    );
    lab.try_run("produce t -k k", "plain")
        .assert_failed(&["has no schema id"]);
    lab.try_run("produce t -k k --value-schema t-value", "7")
        .assert_failed(&["out-value"]);
    lab.run("produce t -k k --value-schema out-value", "\"typed\"");
    until_answer(|| delivered(&lab), |it| it.contains("typed"));
    lab.run("schedule cancel t --key k", "");
}

#[test]
fn a_read_only_cluster_delivers_nothing() {
    let lab = node_with_schedule("");
    let due = super::write_in(&lab, 2500, "a:a");
    lab.run("cluster read-only", "");
    until_obstacle(&lab, "the cluster is read-only");
    super::until_past(due + 500);
    assert_eq!(delivered(&lab), "");
    lab.run("cluster writable --yes", "");
    assert_delivered_so_far(&lab, "a");
}

/// A1.
#[test]
fn only_who_may_write_to_the_target_creates_or_restores_its_schedule() {
    let mut lab = Lab::alone().with_keys();
    let settings = [
        ADMINISTRATOR,
        AUTHORIZER,
        "delete.topic.retention.free.percent=0",
    ];
    lab.listen("SASL_PLAINTEXT", &[&settings[..], &super::SMALL].concat());
    let run_as = |user: &str, line: &str| {
        lab.try_run(
            &format!("{line} --user {user} --password-file admin.txt"),
            "v",
        )
    };
    for line in [
        "topic create out",
        "user create bob --new-password-file admin.txt",
        "user create eve --new-password-file admin.txt",
        "acl add --allow bob --operation all --topic t",
        "acl add --allow eve --operation write --topic t",
    ] {
        run_as("admin", line).succeeded();
    }
    for flags in [
        "--deliver-to out",
        "-c schedule.target=t -c schedule.target=out",
    ] {
        assert_row_failed(
            &run_as("bob", &format!("topic create t {flags}")),
            "Write on its target",
        );
    }
    run_as("bob", "topic create t").succeeded();
    let converted = run_as("bob", "topic alter t --set schedule.target=out");
    assert_row_failed(&converted, "only when a topic is created");
    run_as("bob", "topic delete t --yes").succeeded();
    run_as("bob", "topic purge t --yes").succeeded();

    run_as("admin", "acl add --allow bob --operation write --topic out").succeeded();
    run_as("bob", "topic create t --deliver-to out").succeeded();
    run_as("eve", "produce t --at +1s").succeeded();
    until_answer(
        || run_as("admin", "consume out --from-beginning -e").stdout(),
        |it| it == "v\n",
    );
    run_as("eve", "schedule describe t").succeeded();
    run_as("eve", "schedule records t").assert_failed(&["AUTHORIZATION"]);
    run_as("eve", "schedule pause t").assert_failed(&["Not authorized"]);

    run_as("bob", "topic delete t --yes").succeeded();
    run_as(
        "admin",
        "acl remove --allow bob --operation write --topic out --yes",
    )
    .succeeded();
    assert_row_failed(&run_as("bob", "topic restore t"), "Write on its target");
}
