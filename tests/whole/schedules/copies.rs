//! Schedule topics that are mirrored or restored.

use super::{
    assert_delivered_so_far, assert_row_failed, create, delivered, described, node,
    node_with_schedule, until_delivered, until_obstacle, until_past, until_progress, until_waiting,
    write_in,
};
use crate::lab::{Lab, until_answer};
use crate::restore::restore;

const CAUGHT_UP: &str = "mirror status m --wait --within 1m";

fn create_mirror(source: &Lab, flags: &str) -> String {
    let line = format!(
        "mirror create m --source {} --sync-interval 1s {flags}",
        source.address(1)
    );
    line.trim_end().to_owned()
}

/// A schedule topic whose record `done` is finished, behind one that waits for an hour. Only a step of
/// the progress says so.
fn deliver_behind_a_distant_record(lab: &Lab) {
    lab.run("produce t --at +1h", "distant");
    lab.run("produce t", "done");
    until_delivered(lab, "done");
    let stored = || {
        let mut command = lab.client_command("consume __consumer_offsets --from-beginning -e");
        String::from_utf8_lossy(&command.output().unwrap().stdout).into_owned()
    };
    until_answer(stored, |it| it.contains(":2\0"));
}

/// D2.
#[test]
fn a_switch_moves_the_deliveries_and_repeats_none() {
    let east = node_with_schedule("");
    deliver_behind_a_distant_record(&east);
    let west = node(&[]);
    west.run(&create_mirror(&east, "--standby"), "");
    west.run(CAUGHT_UP, "");
    until_obstacle(&west, "read-only");
    let due = write_in(&east, 5000, "k:across");
    west.run("mirror switch m --yes", "");
    until_past(due);
    until_delivered(&west, "done across");
    east.run(CAUGHT_UP, "");
    east.run("mirror switch m --yes", "");
    assert_delivered_so_far(&east, "done across");
    assert_eq!(described(&east)["waiting"], 1);
}

#[test]
fn a_mirror_keeps_a_schedule_with_its_target_and_its_progress() {
    let east = node_with_schedule("");
    deliver_behind_a_distant_record(&east);
    let west = node(&[]);
    for (flags, reason) in [
        ("--topic t", "only with its target"),
        ("--no-groups", "only with its progress"),
    ] {
        west.try_run(&create_mirror(&east, flags), "")
            .assert_failed(&[reason]);
    }
    west.run(&create_mirror(&east, "--group other"), "");
    west.run(CAUGHT_UP, "");
    until_obstacle(&west, "until its mirror is promoted");
    let own = west.try_run("topic create own --deliver-to out", "");
    assert_row_failed(&own, "until its mirror is promoted");
    for topic in ["t", "out"] {
        west.try_run(&format!("mirror promote m --topic {topic}"), "")
            .assert_failed(&["promoted together"]);
    }
    let receipt = west.run("mirror promote m --force --yes", "");
    assert!(receipt.contains("the schedule t"), "{receipt}");
    assert_delivered_so_far(&west, "done");
}

#[test]
fn a_restored_schedule_starts_paused_with_its_progress() {
    let lab = node(&[
        "remote.storage.url=file://{}/store",
        "delete.topic.retention.free.percent=0",
    ]);
    create(&lab, "");
    deliver_behind_a_distant_record(&lab);
    let due = write_in(&lab, 5000, "k:later");
    lab.run("backup now", "");
    assert!(
        super::now_ms() < due,
        "the machine is too slow for this test"
    );
    let resume = |lab: &Lab, before: &str, after: &str| {
        assert_eq!(described(lab)["state"], "paused");
        until_past(due);
        until_waiting(lab, 2);
        assert_eq!(delivered(lab), before);
        lab.run("schedule resume t", "");
        assert_delivered_so_far(lab, after);
    };

    let warnings = lab.try_run("topic delete t --yes", "").stderr();
    assert!(warnings.contains("will not be delivered"), "{warnings}");
    lab.try_run("cluster downgrade --to 28 --yes", "")
        .assert_failed(&["schedule"]);
    assert!(
        lab.try_run("topic restore t", "")
            .stderr()
            .contains("ottla schedule resume t")
    );
    resume(&lab, "done", "done later");

    lab.run("topic delete t --yes", "");
    lab.run("topic trim out --all --yes", "");
    lab.run("backup restore t", "");
    until_progress(&lab, 0);
    resume(&lab, "", "later");

    let mut new = Lab::alone();
    let report = restore(&lab, &new, 1, "--nodes 1");
    assert!(
        format!("{}{}", report.succeeded(), report.stderr()).contains("schedules start paused: t")
    );
    new.start_all();
    resume(&new, "done", "done later");
}

#[test]
fn a_copied_schedule_never_delivers_to_a_topic_of_the_other_cluster() {
    let east = node(&[]);
    let west = node(&[]);
    west.run("topic create out", "");
    east.run("topic create first", "");
    west.run(&create_mirror(&east, ""), "");
    create(&east, "");
    let status = || west.try_run("mirror status m", "").stdout();
    until_answer(status, |it| {
        it.contains("this cluster has another topic out")
    });
    assert!(
        !west
            .run("topic list", "")
            .lines()
            .any(|it| it.starts_with("t "))
    );

    west.run("topic delete out --yes", "");
    until_answer(|| west.try_run(CAUGHT_UP, "").code(), |code| *code == 0);
    let rehearsal = west.run("mirror promote m --dry-run", "");
    assert!(
        rehearsal.contains("also delivers at the source"),
        "{rehearsal}"
    );
    west.run("mirror promote m --topic out --force --yes", "");
    west.try_run("mirror promote m --topic t --yes", "")
        .assert_failed(&["does not follow the source"]);
}
