//! A cluster that a single node creates waits for the disk. Other clusters keep what they have.

use std::fs;

use serde_json::Value;

use crate::backups::{back_up, lab_with};
use crate::lab::{Lab, PATIENCE};
use crate::restore::restore;

const FIRST_START: &str = "`ottla broker config set flush.on.ack=false`";

/// The value and the source of the setting for the topic `t`.
fn described(lab: &Lab) -> (String, String) {
    let report = lab.json("topic config get t flush.on.ack");
    let text = |field: &str| find(&report, field).unwrap().to_owned();
    (text("value"), text("source"))
}

fn find<'a>(json: &'a Value, field: &str) -> Option<&'a str> {
    let mut children = json.as_array().into_iter().flatten();
    let mut members = json.as_object().into_iter().flat_map(|it| it.values());
    json[field]
        .as_str()
        .or_else(|| children.find_map(|it| find(it, field)))
        .or_else(|| members.find_map(|it| find(it, field)))
}

#[track_caller]
fn assert_inherits(lab: &Lab, value: &str) {
    let expected = (value.to_owned(), "DEFAULT_CONFIG".to_owned());
    assert_eq!(described(lab), expected);
}

fn with_topic(lab: Lab) -> Lab {
    lab.run("topic create t -p 1", "");
    lab
}

fn restart_with(lab: &mut Lab, settings: &[&str]) {
    lab.stop(1);
    lab.listen("PLAINTEXT", settings);
}

fn has_said(lab: &Lab, words: &str) -> bool {
    lab.node(1).output().iter().any(|it| it.contains(words))
}

#[test]
fn the_closest_source_of_the_setting_wins() {
    let mut lab = with_topic(Lab::start());
    assert!(lab.node(1).says(&[FIRST_START], PATIENCE));
    assert_inherits(&lab, "true");

    restart_with(&mut lab, &["flush.on.ack=false"]);
    assert!(lab.node(1).says(&["has no effect", FIRST_START], PATIENCE));
    assert!(!has_said(&lab, "syncs each record"));
    assert_inherits(&lab, "true");

    for (change, value, source) in [
        (
            "broker config set flush.on.ack=false",
            "false",
            "DEFAULT_CONFIG",
        ),
        (
            "broker config set flush.on.ack=true --id 1",
            "true",
            "DEFAULT_CONFIG",
        ),
        (
            "topic alter t --set flush.on.ack=false",
            "false",
            "DYNAMIC_TOPIC_CONFIG",
        ),
    ] {
        lab.run(change, "");
        assert_eq!(
            described(&lab),
            (value.to_owned(), source.to_owned()),
            "{change}"
        );
    }
}

/// Such a cluster has the same metadata as one that an earlier release has created.
#[test]
fn a_cluster_that_began_without_the_setting_never_gets_it() {
    let mut lab = with_topic(Lab::with(&["log.flush.interval.ms=1000"]));
    assert!(!has_said(&lab, FIRST_START));
    assert_inherits(&lab, "false");
    restart_with(&mut lab, &[]);
    assert_inherits(&lab, "false");
    lab.run("cluster downgrade --to 24 --yes", "");
    lab.run("cluster upgrade --yes", "");
    assert_inherits(&lab, "false");
    assert_inherits(&with_topic(Lab::start_three()), "false");
}

#[test]
fn the_setting_stays_when_the_cluster_grows() {
    let mut lab = Lab::three();
    let alone = lab.command(1, "").start().unwrap();
    assert!(alone.says(&[FIRST_START], PATIENCE));
    alone.stop().unwrap();
    lab.start_all();
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("topic create t -p 1 -r 3", "");
    assert_inherits(&lab, "true");
}

#[test]
fn a_restored_cluster_has_the_value_of_its_backup() {
    for (settings, value) in [(&[][..], "true"), (&["flush.on.ack=false"], "false")] {
        let old = with_topic(lab_with(settings));
        back_up(&old);
        let mut new = Lab::alone();
        restore(&old, &new, 1, "").succeeded();
        new.start_all();
        assert_inherits(&new, value);
    }
}

#[test]
fn a_standby_keeps_its_own_value() {
    let (durable, cached) = (&[][..], &["flush.on.ack=false"][..]);
    for (at_source, at_standby, value) in [(durable, cached, "false"), (cached, durable, "true")] {
        let source = with_topic(Lab::with(at_source));
        let standby = Lab::with(at_standby);
        let address = source.address(1);
        standby.run(&format!("mirror create m --source {address} --standby"), "");
        standby.run("mirror status m --wait --within 1m", "");
        assert_inherits(&standby, value);
    }
}

#[test]
fn a_node_that_has_lost_all_its_metadata_gets_the_setting_again() {
    let mut lab = with_topic(Lab::start());
    lab.run("produce t", "a\n");
    lab.stop(1);
    fs::remove_dir_all(lab.data(1).join("raft")).unwrap();
    lab.run("quorum recover --data data-1 --adopt-all --yes", "");
    lab.start_all();
    assert_inherits(&lab, "true");
}
