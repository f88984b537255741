//! Clusters that have forgotten a part of their store, or do not agree on which store they have.
//! These tests check T5.

use std::fs;

use super::{assert_has, back_up, lab_with, restored, three_with};
use crate::lab::problems::Health as _;
use crate::lab::{IDS, Lab, copy_directory, until};
use crate::repair::{consumed, create};
use crate::tiering::{ALL_REMOTE, SETTINGS, chunks, until_local_start, until_status_says};

/// Runs `later`, and puts the stopped node back to its state from before that.
fn roll_back(lab: &mut Lab, later: impl FnOnce(&mut Lab)) {
    lab.stop(1);
    copy_directory(&lab.data(1), &lab.path("snapshot"));
    lab.start_all();
    later(lab);
    lab.stop(1);
    fs::remove_dir_all(lab.data(1)).unwrap();
    fs::rename(lab.path("snapshot"), lab.data(1)).unwrap();
}

fn recover(lab: &mut Lab) {
    lab.run("quorum recover --data data-1 --adopt-all --yes", "");
    lab.start_all();
}

/// A node whose record 0 is only in the store.
fn tiered() -> Lab {
    let lab = lab_with(&[]);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    lab
}

#[test]
fn b3_the_sweep_after_a_recovery_keeps_a_forgotten_backup() {
    let mut lab = lab_with(&[]);
    back_up(&lab);
    roll_back(&mut lab, |lab| {
        lab.run("produce t", "0\n");
        back_up(lab);
    });
    recover(&mut lab);
    lab.run("remote sweep --yes", "");
    assert_eq!(consumed(&restored(&lab, "").0), [0]);
    lab.run("backup restore t", "");
    assert_eq!(consumed(&lab), [0]);
}

/// No sweep lies between the snapshot and the rollback, so only the stamp reveals it.
#[test]
fn t5_a_rolled_back_node_neither_sweeps_nor_reuses_uploaded_offsets() {
    let mut lab = tiered();
    lab.run("topic create quiet -c remote.storage.enable=true", "");
    roll_back(&mut lab, |lab| {
        lab.run("produce t", "1\n");
        until_local_start(lab, 1, 2);
    });
    lab.start_all();
    lab.until_problem("store-ahead", "partition:t-0");
    assert_ne!(
        lab.try_run("produce t --delivery-timeout 1s", "9\n").code(),
        0
    );
    lab.run("produce quiet", "0\n");
    lab.try_run("remote sweep", "")
        .assert_failed(&["quorum recover"]);
    lab.stop(1);
    recover(&mut lab);
    lab.run("produce t", "2\n");
    assert_eq!(consumed(&lab), [0, 1, 2]);
    lab.until_cured("store-ahead");
}

#[test]
fn t4_records_that_a_rolled_back_node_took_during_an_outage_stay_with_the_shared_tier() {
    let mut lab = tiered();
    roll_back(&mut lab, |lab| {
        lab.run("produce t", "8\n9\n");
        until_local_start(lab, 1, 3);
        lab.run("remote sweep", "");
    });
    fs::rename(lab.path("store"), lab.path("away")).unwrap();
    lab.start_all();
    lab.run("produce t", "1\n");
    lab.stop(1);
    copy_directory(&lab.path("away"), &lab.path("store"));
    recover(&mut lab);
    lab.run("produce t", "2\n");
    assert_eq!(consumed(&lab), [0, 1, 2]);
    until_local_start(&lab, 1, 3);
    assert_has(
        &lab.run("remote sweep --dry-run", ""),
        "offsets 1 to 2 of t-0",
    );
}

/// The operator takes the rollback for a copy of the cluster, and deletes the stamps.
#[test]
fn t5_sweeps_wait_for_an_operator_after_the_store_was_ahead() {
    let mut lab = tiered();
    roll_back(&mut lab, |lab| {
        lab.run("produce t", "1\n");
        until_local_start(lab, 1, 2);
    });
    lab.start_all();
    lab.until_problem("store-ahead", "partition:t-0");
    fs::remove_dir_all(
        crate::restore::object(&lab, "owner")
            .0
            .with_file_name("sweeps"),
    )
    .unwrap();
    lab.until_cured("store-ahead");
    lab.try_run("remote sweep", "");
    assert_eq!(chunks(&lab).len(), 2);
    lab.run("produce t", "2\n");
}

#[test]
fn a_cluster_without_metadata_finds_its_tier_or_asks_for_it() {
    let mut lab = tiered();
    let url = lab.json("remote status")["url"]
        .as_str()
        .unwrap()
        .to_owned();
    let prefix = url.rsplit('/').next().unwrap();
    for end in [2, 3] {
        lab.stop(1);
        fs::remove_dir_all(lab.data(1).join("raft")).unwrap();
        recover(&mut lab);
        if end == 3 {
            let health = lab.until_health(|it| {
                it["not_checked"] == serde_json::json!([]) && it["missing"] == serde_json::json!([])
            });
            assert!(
                health.to_string().contains("ottla remote attach"),
                "{health}"
            );
            until_status_says(&lab, "ottla remote attach");
            lab.try_run("remote attach other", "")
                .assert_failed(&["neither"]);
            lab.run(&format!("remote attach {prefix}"), "");
        }
        until_status_says(&lab, &url);
        lab.run("produce t", &format!("{}\n", end - 1));
        assert_eq!(consumed(&lab), (0..end).collect::<Vec<_>>());
        back_up(&lab);
        lab.run("remote sweep --yes", "");
        copy_directory(
            &lab.path("store").join(prefix),
            &lab.path(&format!("store/{end:032}")),
        );
    }
}

#[test]
fn brokers_with_two_copies_of_the_store_upload_nothing() {
    let mut lab = three_with(&[]);
    back_up(&lab);
    for id in IDS {
        lab.stop(id);
    }
    copy_directory(&lab.path("store"), &lab.path("copy"));
    let usual = lab.commands[2].clone();
    let url = format!("remote.storage.url=file://{}", lab.path("copy").display());
    lab.commands[2] = usual.clone().arguments(["--config", &url]);
    lab.start_all();
    create(&lab, &[3, 1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_status_says(&lab, "has a copy of the store");
    assert_eq!(lab.try_run("backup now", "").code(), 1);
    lab.commands[2] = usual;
    lab.stop_and_restart(3);
    until("the record is uploaded", || !chunks(&lab).is_empty());
    assert_eq!(consumed(&lab), [0]);
}

#[test]
fn a_new_cluster_mentions_the_backups_in_its_store() {
    let mut lab = lab_with(&[]);
    back_up(&lab);
    lab.stop(1);
    lab.wipe(1);
    lab.start_all();
    lab.until_problem("store-has-backups", "store:");
    assert_has(
        &lab.try_run("backup status", "").stdout(),
        "backups of another cluster",
    );
    lab.listen(
        "PLAINTEXT",
        &["remote.storage.url=file://{}/other", SETTINGS[1]],
    );
    lab.until_cured("store-has-backups");
}

/// After a restart, a cluster was advised to replace its data with a younger cluster's backup.
#[test]
fn a_cluster_does_not_mention_the_backups_of_a_younger_one() {
    let mut lab = lab_with(&[]);
    back_up(&lab);
    lab.stop(1);
    fs::rename(lab.data(1), lab.path("older")).unwrap();
    lab.start_all();
    back_up(&lab);
    lab.stop(1);
    lab.wipe(1);
    fs::rename(lab.path("older"), lab.data(1)).unwrap();
    lab.start_all();
    back_up(&lab);
    let said = lab.try_run("backup status", "").stdout();
    assert!(!said.contains("backups of another cluster"), "{said}");
}

/// The backup keeps the first manifest whole. The recovery preferred it to the newest one, whose
/// front was trimmed.
#[test]
fn t4_an_old_manifest_in_a_backup_does_not_displace_the_newest_uploads() {
    let mut lab = tiered();
    back_up(&lab);
    roll_back(&mut lab, |lab| {
        for offset in 1..3 {
            lab.run("produce t", &format!("{offset}\n"));
            until_local_start(lab, 1, offset + 1);
        }
        lab.run("topic trim t --to-offset 2 --yes", "");
        lab.run("remote sweep", "");
    });
    recover(&mut lab);
    lab.run("produce t", "3\n");
    assert_eq!(consumed(&lab), [2, 3]);
}

/// The hidden files that `rm -r DIR/*` leaves were taken for Kafka's data.
#[test]
fn an_emptied_directory_accepts_a_restore_and_a_start() {
    let mut lab = lab_with(&[]);
    back_up(&lab);
    lab.stop(1);
    for entry in fs::read_dir(lab.data(1)).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            fs::remove_dir_all(entry.path()).unwrap();
        } else if !entry.file_name().to_string_lossy().starts_with('.') {
            fs::remove_file(entry.path()).unwrap();
        }
    }
    copy_directory(&lab.data(1), &lab.path("data-2"));
    let done = crate::restore::restore(&lab, &lab, 2, "--without-secrets");
    assert_eq!(done.code(), 0, "{}", done.stderr());
    assert!(!lab.path("data-2/.kafka_cleanshutdown").exists());
    lab.start_all();
}
