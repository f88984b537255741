//! What a backup holds, and what it leaves out.

use std::io::Write as _;

use super::{assert_has, back_up, lab_with, restored, three_with};
use crate::lab::run::finish;
use crate::lab::{Lab, until};
use crate::repair::{consumed, create};
use crate::restore::{read, restore};
use crate::tiering::{ALL_REMOTE, chunks, until_status_says};

/// This checks B4.
#[test]
fn b4_a_backup_has_neither_a_purged_key_nor_a_trimmed_record() {
    let lab = lab_with(&[
        "log.cleaner.backoff.ms=50",
        "backup.retention.ms=1000",
        "backup.enable=true",
    ]);
    lab.run("topic create users -c cleanup.policy=compact -c segment.ms=100 -c min.cleanable.dirty.ratio=0.01", "");
    lab.run("produce users -K :", "stays:1\ngone:PRIVATE\n");
    lab.run("produce t", "PRIVATE\n");
    lab.run("produce t", "1\n");
    back_up(&lab);
    lab.run("topic trim t --to-offset 1 --yes", "");
    lab.run("topic alter users --set delete.retention.ms=100", "");
    lab.run("produce users -K : -Z", "gone:\n");
    until("the tombstone is gone", || {
        lab.run("produce users -K :", "tick:1\n");
        !read(&lab, "users -f %k").contains("gone")
    });
    lab.run("topic alter users --delete delete.retention.ms", "");
    back_up(&lab);
    until("the values have left the store", || {
        lab.run("remote sweep", "");
        chunks(&lab)
            .iter()
            .all(|it| !String::from_utf8_lossy(&std::fs::read(it).unwrap()).contains("PRIVATE"))
    });
    let (new, _) = restored(&lab, "");
    assert_eq!(
        read(&new, "users -f %k").replace("tick", "").trim(),
        "stays"
    );
    assert_eq!(consumed(&new), [1]);
}

#[test]
fn a_short_delete_retention_alone_uploads_nothing_again() {
    let lab = lab_with(&[]);
    lab.run(
        "topic create t -c cleanup.policy=compact -c delete.retention.ms=1",
        "",
    );
    for record in ["a:FIRST\n", "b:2\n"] {
        lab.run("produce t -K :", record);
        back_up(&lab);
    }
    let has_first = |it: &&std::path::PathBuf| {
        String::from_utf8_lossy(&std::fs::read(it).unwrap()).contains("FIRST")
    };
    assert_eq!(chunks(&lab).iter().filter(has_first).count(), 1);
}

#[test]
fn backups_of_a_slow_partition_do_not_fill_its_tier_with_small_chunks() {
    let lab = lab_with(&[]);
    create(&lab, &[1], &ALL_REMOTE[..1]);
    for number in 0..10 {
        lab.run("produce t", &format!("{number}\n"));
        back_up(&lab);
    }
    assert_eq!(
        chunks(&lab)
            .iter()
            .filter(|it| it.to_str().unwrap().contains("/tier/"))
            .count(),
        8
    );
    assert_eq!(consumed(&restored(&lab, "").0), (0..10).collect::<Vec<_>>());
}

#[test]
fn a_restore_keeps_the_old_defaults_or_names_them() {
    let lab = lab_with(&["log.cleanup.policy=compact", "log.retention.hours=1"]);
    lab.run("topic create t -c retention.ms=5000", "");
    back_up(&lab);
    let (new, report) = restored(&lab, "--keep-records");
    assert_has(&report, "the old nodes had log.retention.ms=3600000");
    assert_has(&report, "--keep-records replaces retention.ms=5000 of t");
    let settings = new.run("topic describe t -c", "");
    assert_has(
        settings
            .lines()
            .find(|it| it.contains("cleanup.policy"))
            .unwrap(),
        "compact",
    );
}

/// The old default became a dynamic one, and won over the longer retention of the new node.
#[test]
fn a_restore_does_not_shorten_the_retention_of_the_new_node() {
    let lab = lab_with(&["log.retention.hours=720"]);
    lab.run("topic create t", "");
    back_up(&lab);
    let (new, report) = restored(&lab, "-c log.retention.ms=-1");
    assert_has(&report, "log.retention.ms=-1 of this node");
    let settings = new.run("topic describe t -c", "");
    let is_retention = |line: &&str| line.trim_start().starts_with("retention.ms");
    assert_has(settings.lines().find(is_retention).unwrap(), "-1");
}

#[test]
fn an_offline_partition_makes_a_backup_partial_unless_it_is_excluded() {
    let mut lab = three_with(&[]);
    create(&lab, &[3], &[]);
    lab.run("topic create orders -r 3", "");
    lab.run("produce orders", "a\n");
    let complete = back_up(&lab);
    lab.stop(3);
    lab.run("produce orders", "b\n");
    let made = lab.try_run("backup now --json", "");
    made.assert_failed(&["partial", "t-0 (it has no leader)"]);
    let partial =
        serde_json::from_str::<serde_json::Value>(&made.stdout()).unwrap()["moment_ms"].to_string();
    lab.run("remote sweep", "");
    lab.try_run("backup status", "")
        .assert_failed(&["is partial and lacks t-0"]);
    let report = restore(&lab, &Lab::alone(), 1, "--dry-run").succeeded();
    assert_has(&report, &format!("Backup:     {complete}"));
    assert_has(&report, &format!("backup {partial} is newer, but partial"));
    let (new, report) = restored(&lab, &format!("--backup {partial}"));
    assert_has(&report, "left out: t-0");
    assert_eq!(read(&new, "orders"), "a\nb\n");
    new.run("produce t", "0\n");

    lab.run("topic alter t --set backup.exclude=true", "");
    let count = chunks(&lab).len();
    back_up(&lab);
    assert_eq!(chunks(&lab).len(), count, "it builds on the partial backup");
    assert_has(&lab.run("backup status", ""), "excluded  t");
    assert_has(
        &restore(&lab, &Lab::alone(), 1, "--dry-run").succeeded(),
        "backup.exclude=true",
    );
}

#[test]
fn the_status_names_a_transaction_that_holds_uploads_up() {
    let lab = lab_with(&["transaction.state.log.num.partitions=1"]);
    create(&lab, &[1], &ALL_REMOTE);
    let mut producer = lab.background("produce t --transactional-id payer");
    producer.stdin.as_mut().unwrap().write_all(b"0\n").unwrap();
    until_status_says(
        &lab,
        "an open transaction at offset 0 holds up the uploads of t-0",
    );
    finish(producer, b"").succeeded();
}

/// The throttle stretches each attempt, and a topic that was created meanwhile made it fail.
#[test]
fn topics_that_are_created_during_a_backup_do_not_spoil_it() {
    let lab = lab_with(&["remote.log.manager.copy.max.bytes.per.second=100000"]);
    create(&lab, &[1], &ALL_REMOTE[..1]);
    let record = "x".repeat(200_000);
    let mut count = 0;
    lab.run("produce t", &record);
    back_up(&lab);
    lab.run("produce t", &record);
    let mut backup = lab.background("backup now");
    until("the backup has ended", || {
        count += 1;
        lab.run(&format!("topic create new-{count}"), "");
        lab.run("produce t", &record[190_000..]);
        backup.try_wait().unwrap().is_some()
    });
    assert!(backup.wait().unwrap().success());
}

/// The mirror followed the source's log start at once, in spite of `--keep-records`.
#[test]
fn a_standby_is_restored_or_recovered_with_its_mirror_paused() {
    let source = Lab::start();
    let mut standby = lab_with(&[]);
    source.run("topic create t -p 1", "");
    source.run("produce t", "1\n");
    standby.run(
        &format!(
            "mirror create m --source {} --sync-interval 1s",
            source.address(1)
        ),
        "",
    );
    standby.run("mirror status m --wait", "");
    back_up(&standby);
    standby.stop(1);
    source.run("topic trim t --all --yes", "");
    let check = |lab: &Lab, report: &str| {
        assert_has(report, "the mirror m starts paused");
        assert_has(&lab.try_run("mirror list", "").stdout(), "paused");
        assert_eq!(consumed(lab), [1]);
    };
    for flag in ["--pause-mirrors", "--keep-records"] {
        let (new, report) = restored(&standby, flag);
        check(&new, &report);
    }
    let recovered = standby.try_run(
        "quorum recover --data data-1 --keep-records --yes --json",
        "",
    );
    standby.start_all();
    check(&standby, &recovered.succeeded());
}
