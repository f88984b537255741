//! `ottla backup restore`.

use std::io::Write as _;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;

use super::{back_up, lab_with, three_with};
use crate::lab::records::produce;
use crate::lab::run::finish;
use crate::lab::{until, until_answer};
use crate::repair::{all_but, consumed, create, fill};
use crate::restore::read;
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
