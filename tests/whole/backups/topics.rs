//! `ottla backup restore`.

use std::io::Write as _;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use serde_json::json;

use super::{assert_has, back_up, lab_with, three_with};
use crate::lab::records::produce;
use crate::lab::run::finish;
use crate::lab::{Lab, until, until_answer};
use crate::repair::{all_but, consumed, create, fill};
use crate::restore::{files, read, restore};
use crate::tiering::{ALL_REMOTE, numbered};

#[test]
fn a_tiered_topic_comes_back_with_its_offsets_and_without_its_open_transaction() {
    let lab = lab_with(&["transaction.state.log.num.partitions=1"]);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "a\nb\n");
    lab.run("topic trim t --to-offset 1 --yes", "");
    let mut producer = lab.background("produce t --transactional-id payer");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    until_answer(|| read(&lab, "t"), |it| it == "b\nopen\n");
    lab.run("produce t", "c\n");
    back_up(&lab);
    finish(producer, b"").succeeded();

    lab.try_run("backup restore t", "")
        .assert_failed(&["never overwrites", "--as"]);
    lab.try_run("backup restore other", "")
        .assert_failed(&["no backup has"]);
    lab.run("backup restore t --as copy", "");
    lab.run("produce copy", "d\n");
    assert_eq!(
        read(&lab, "copy --isolation read_committed -f %o%v,").trim(),
        "1b,3c,5d,"
    );
    lab.run(&format!("backup verify --backup {}", back_up(&lab)), "");
}

/// The restored batch has the producer and the sequence number of the new one.
#[test]
fn x3_a_producer_of_the_old_topic_is_not_deduplicated_against_the_backup() {
    let lab = lab_with(&[]);
    create(&lab, &[1], &[]);
    lab.run("produce other", "this hands out a producer id\n");
    let send = || produce(&mut lab.connect(1), "t", -1, &numbered(0, wall()));
    assert_eq!(send(), (ErrorCode::None, 0));
    back_up(&lab);
    lab.run("topic delete t --yes", "");
    lab.run("backup restore t", "");
    assert_eq!(until_answer(send, |it| it.0 == ErrorCode::None).1, 1);
}

#[test]
fn a_restore_goes_on_after_all_brokers_were_killed() {
    const THROTTLE: &str = "remote.log.manager.fetch.max.bytes.per.second";
    let mut lab = three_with(&[]);
    fill(&lab, &[1, 2, 3]);
    back_up(&lab);
    lab.run("topic delete t --yes", "");
    lab.run(&format!("broker config set {THROTTLE}=30000"), "");
    lab.try_run("backup restore t --within 2s", "")
        .assert_failed(&["--within"]);
    until("a part is restored", || {
        lab.try_run("consume t --from-beginning -n 1", "").code() == 0
    });
    lab.try_run("produce t", "early\n")
        .assert_failed(&["restored from a backup"]);
    lab.run(&format!("broker config set {THROTTLE}=1000000000"), "");
    for id in lab.running() {
        lab.kill(id);
    }
    lab.start_all();
    until("the topic is writable", || {
        lab.try_run("produce t", "-1\n").code() == 0
    });
    assert_eq!(consumed(&lab), [all_but(&[]), vec![-1]].concat());
}

/// The command took the newest backup with the name, and reported success with none of the lost
/// records.
#[test]
fn the_operator_chooses_between_a_topic_and_its_successor() {
    let lab = lab_with(&["offsets.topic.num.partitions=1"]);
    lab.run("produce t", "a\nb\nc\n");
    let mut lost = String::new();
    for offset in [1, 2] {
        lab.run(
            &format!("group reset-offsets billing --topic t --to-offset {offset} --execute"),
            "",
        );
        lost = back_up(&lab);
    }
    lab.run("topic delete t --yes", "");
    lab.run("produce t", "new\n");
    let successor = back_up(&lab);

    let listed = lab.json("backup list t");
    let backups = listed["backups"].as_array().unwrap();
    let found = backups.iter().map(|it| {
        json!([
            it["partitions"][0]["end_offset"],
            it["groups"][0]["offsets"][0]["offset"],
            it["restorable"]
        ])
    });
    let expected = [
        json!([3, 1, true]),
        json!([3, 2, true]),
        json!([1, null, true]),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    let id = backups[1]["topic_id"].as_str().unwrap();
    assert_ne!(backups[2]["topic_id"], id);

    lab.try_run("backup restore t --as old", "")
        .assert_failed(&[&lost, &successor, id]);
    let said = lab.run(&format!("backup restore t --as old --backup {lost}"), "");
    for part in [id, "0..3", "billing at 2 (lag 1)"] {
        assert_has(&said, part);
    }
    assert_eq!(lab.run("consume old --group billing -n 1", ""), "c\n");
}

#[test]
fn positions_are_brought_after_all_brokers_were_killed() {
    let mut lab = three_with(&[
        "offsets.topic.num.partitions=1",
        "offsets.topic.replication.factor=1",
    ]);
    create(&lab, &[1, 2, 3], &[]);
    lab.run("produce t", "a\nb\nc\n");
    lab.run(
        "group reset-offsets billing --topic t --to-offset 2 --execute",
        "",
    );
    let coordinator = lab.json("group describe billing")["groups"][0]["coordinator"]["id"].clone();
    back_up(&lab);
    lab.stop(serde_json::from_value(coordinator).unwrap());
    let restore = lab.background("backup restore t --as copy --within 1s");
    until("the topic exists", || {
        lab.try_run("topic describe copy", "").code() == 0
    });
    finish(restore, b"").assert_failed(&["--within"]);
    for id in lab.running() {
        lab.kill(id);
    }
    lab.start_all();
    until("the topic is writable", || {
        lab.try_run("produce copy", "d\n").code() == 0
    });
    assert_eq!(lab.run("consume copy --group billing -n 1", ""), "c\n");
}

/// After `ottla cluster restore`, only the new prefix was searched.
#[test]
fn b2_a_restored_cluster_takes_a_topic_from_its_earlier_prefix() {
    let mut old = lab_with(&["offsets.topic.num.partitions=1"]);
    create(&old, &[1], &ALL_REMOTE);
    old.run("produce t", "a\nb\n");
    old.run(
        "group reset-offsets billing --topic t --to-offset 1 --execute",
        "",
    );
    let earlier = back_up(&old);
    old.run("topic delete t --yes", "");
    back_up(&old);
    old.stop(1);
    let before = files(&old.path("store"));

    let mut new = Lab::alone();
    let store = format!("remote.storage.url=file://{}", old.path("store").display());
    restore(&old, &new, 1, &format!("-c {store}")).succeeded();
    new.listen("PLAINTEXT", &[&store]);
    back_up(&new);
    assert_has(
        &new.run("backup list t", ""),
        &format!("backup {earlier} is in the earlier prefix"),
    );
    let unnamed = new.try_run("backup restore t", "");
    assert_has(&unnamed.stderr(), "may belong to another cluster");
    new.run(&format!("backup restore t --backup {earlier}"), "");
    assert_eq!(new.run("consume t --group billing -n 1", ""), "b\n");
    new.run(&format!("backup verify --backup {}", back_up(&new)), "");
    new.run("remote sweep", "");

    let own = new.json("remote status")["url"].clone();
    let own = own.as_str().unwrap().strip_prefix("file://").unwrap();
    let mut after = files(&old.path("store"));
    after.retain(|path, _| !path.starts_with(own));
    assert!(after == before, "the earlier prefix has changed");
}
