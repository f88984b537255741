//! A mirror reports into the list of problems.

use super::{await_partition, create, mirror_of, node, read, source, status};
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::repair::{damage, fill};

/// Neither health nor `doctor` mentioned a mirror that had lost its source.
#[test]
fn a_broken_mirror_shows_everywhere_and_blocks_no_restart() {
    let mut source = source();
    let target = mirror_of(&source);
    source.stop(1);
    target.until_problem("mirror-sync-failed", "mirror:m");
    let health = target.try_run("cluster health", "");
    assert_eq!(health.succeeded(), "healthy\n");
    assert!(
        health.stderr().contains("warning (mirror-sync-failed)"),
        "{}",
        health.stderr()
    );
    assert!(
        target
            .run("cluster status", "")
            .contains("mirror-sync-failed")
    );
    let doctor = target.try_run("doctor", "");
    assert_eq!(doctor.code(), 10);
    assert!(
        doctor.stdout().contains("code: mirror-sync-failed"),
        "{}",
        doctor.stdout()
    );
    let http = http_address(target.node(1), "http://");
    shows(&http, "/readyz", &["200 OK"]);
    shows(&http, "/debug/problems.json", &["mirror-sync-failed"]);
    shows(
        &http,
        "/debug/mirrors.jsonl",
        &[r#""sync_interval_ms":1000"#, "cannot connect to the source"],
    );
    shows(
        &http,
        "/metrics",
        &[r#"ottla_problems{code="mirror-sync-failed",severity="warning"} 1"#],
    );

    source.start_all();
    target.until_cured("mirror-sync-failed");
}

/// A partition that waited for ever never counted as trouble.
#[test]
fn a_mirror_that_waits_at_a_lost_batch_is_stalled() {
    let mut source = node(&[]);
    let target = node(&[]);
    fill(&source, &[1]);
    source.stop(1);
    damage(&source, 1, &[60]);
    source.start_all();
    target.run(&create(&source, ""), "");
    target.until_problem("mirror-stalled", "partition:t-0");
    target
        .try_run("mirror status m", "")
        .assert_failed(&["1 stalled partition"]);
    source.run("log repair --skip-lost --yes", "");
    target.until_cured("mirror-stalled");
    target.run("mirror status m --wait --within 1m", "");
}

/// A restart forgot the late writes once the source was shut down.
#[test]
fn late_writes_are_remembered_without_the_source() {
    let mut source = source();
    let mut target = mirror_of(&source);
    target.run("mirror promote m --force --yes", "");
    source.run("produce t", "late\n");
    target.until_problem("mirror-late-writes", "topic:t");
    let stored = std::fs::read_to_string(target.data(1).join("late-writes.json")).unwrap();
    assert!(
        stored.starts_with(r#"{"version":1,"findings":{""#),
        "{stored}"
    );
    assert!(
        stored.ends_with(r#":[{"partition":0,"start":2,"end":3}]}}"#),
        "{stored}"
    );
    source.stop(1);
    target.crash_and_restart(1);
    target.until_problem("mirror-late-writes", "topic:t");
    target.run("mirror delete m --yes", "");
    target.until_cured("mirror-late-writes");
}

/// The command paused the mirror and deleted the other topics before it failed.
#[test]
fn a_protected_topic_stops_the_deletion_before_anything_changes() {
    let source = source();
    source.run("topic create vault -c delete.protection=true", "");
    let target = mirror_of(&source);
    let delete = "mirror delete m --delete-topics --yes";
    target
        .try_run(delete, "")
        .assert_failed(&["delete.protection", "vault"]);
    assert_eq!(status(&target)["state"], "running");
    assert_eq!(read(&target), "a\nb\n");
    target.run("topic alter vault --set delete.protection=false", "");
    target.run(delete, "");
}

/// The status showed a lag of 0, although nobody knew what the source had received since.
#[test]
fn a_mirrored_topic_is_marked_and_its_lag_is_unknown_without_the_source() {
    let mut source = source();
    let target = mirror_of(&source);
    source.kill(1);
    assert!(await_partition(&target, "state", "waiting")["lag"].is_null());
    assert!(target.json("mirror list")["mirrors"][0]["lag"].is_null());
    assert_eq!(target.json("top topics t")["topics"][0]["mirror"], "m");
}
