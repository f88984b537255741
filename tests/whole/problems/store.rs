//! Problems of tiered storage and backups.

use std::fs;

use crate::lab::problems::Health as _;
use crate::lab::{Lab, until};
use crate::repair::create;
use crate::tiering::{ALL_REMOTE, SETTINGS, chunks, until_local_start};

/// After a restart the next backup built on the lost object again, and `backup status` called it
/// healthy.
#[test]
fn a_lost_object_is_found_again_after_a_restart() {
    let mut lab = Lab::with(&SETTINGS);
    lab.run("produce t", "0\n");
    lab.run("backup now", "");
    let chunk = chunks(&lab).remove(0);
    fs::rename(&chunk, lab.path("chunk")).unwrap();
    assert_eq!(lab.try_run("remote sweep", "").code(), 1);
    lab.stop_and_restart(1);
    lab.run("backup now", "");
    assert_eq!(chunks(&lab).len(), 1, "the records are uploaded again");
    lab.until_problem("objects-missing", "partition:t-0");
    lab.try_run("backup status", "")
        .assert_failed(&["lack 1 of their objects"]);

    fs::rename(lab.path("chunk"), chunk).unwrap();
    lab.run("remote sweep --dry-run", "");
    lab.until_cured("objects-missing");
    lab.run("backup status", "");
}

/// A damaged chunk was forgotten a minute after its last reader had given up.
#[test]
fn a_damaged_object_is_remembered_until_its_offsets_are_deleted() {
    let mut lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    let chunk = chunks(&lab).remove(0);
    let mut bytes = fs::read(&chunk).unwrap();
    bytes[7] ^= 1;
    fs::write(chunk, bytes).unwrap();
    let mut consumer = lab.background("consume t --from-beginning -n 1");
    let before = lab.until_problem("object-unreadable", "partition:t-0");
    consumer.kill().unwrap();
    consumer.wait().unwrap();
    let file = lab.data(1).join("unreadable-objects.json");
    until("the finding is stored", || file.exists());
    let stored: serde_json::Value = serde_json::from_slice(&fs::read(file).unwrap()).unwrap();
    let finding = stored["findings"]
        .as_object()
        .unwrap()
        .values()
        .next()
        .unwrap();
    let fields: Vec<_> = finding.as_object().unwrap().keys().collect();
    assert_eq!(stored["version"], 1);
    assert_eq!(
        fields,
        ["topic", "partition", "last_offset", "since_ms", "message"]
    );

    lab.crash_and_restart(1);
    assert_eq!(
        lab.until_problem("object-unreadable", "partition:t-0"),
        before
    );
    assert!(
        before["cure"].to_string().contains("-p 0 --to-offset 1`"),
        "{before}"
    );
    lab.run("topic trim t -p 0 --to-offset 1 --yes", "");
    lab.until_cured("object-unreadable");
}

#[test]
fn a_store_that_is_away_fails_all_of_its_work_until_it_returns() {
    let scheduled = [
        "backup.enable=true",
        "backup.interval.ms=2000",
        "remote.storage.sweep.interval.ms=500",
    ];
    let lab = Lab::with(&[&SETTINGS[..], &scheduled].concat());
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    lab.run("backup now", "");
    let directory = lab.json("remote status")["url"]
        .as_str()
        .unwrap()
        .replace("file://", "");
    let owner = format!("{directory}/owner");
    fs::remove_file(&owner).unwrap();
    lab.run("produce t", "1\n");
    lab.until_problem("tiering-failed", "partition:t-0");
    lab.until_problem("backup-failed", "node:1");
    lab.until_problem("backup-overdue", "store:file://");
    lab.until_problem("store-unavailable", "node:1");
    lab.until_problem("sweep-failed", "node:1");
    assert_eq!(lab.run("cluster health", ""), "healthy\n");

    fs::write(owner, "").unwrap();
    lab.until_cured("store-unavailable");
    lab.until_cured("tiering-failed");
    lab.until_cured("backup-failed");
    lab.until_cured("backup-overdue");
    lab.until_cured("sweep-failed");
}

#[test]
fn a_backup_without_the_users_is_reported_until_there_is_a_passphrase() {
    let enabled = [
        SETTINGS[0],
        "backup.enable=true",
        "backup.passphrase=a passphrase for backups",
    ];
    let mut lab = Lab::with(&enabled[..2]);
    lab.run("user create alice", "a long password");
    lab.run("backup now", "");
    lab.until_problem("backup-lacks-secrets", "store:");
    lab.listen("PLAINTEXT", &enabled);
    lab.run("backup now", "");
    lab.until_cured("backup-lacks-secrets");
}
