//! Objects that the store has lost, and records that only a backup still has.

use std::fs;
use std::time::Duration;

use super::{assert_has, back_up, flip_bit, lab_with, restored, three_with};
use crate::lab::problems::Health as _;
use crate::lab::{assert_says, until};
use crate::repair::{all_but, consumed, create, damage, fill};
use crate::restore::object;
use crate::tiering::{ALL_REMOTE, chunks, until_local_start, until_status_says};

#[test]
fn a_lost_tiered_object_is_uploaded_again_before_its_local_copy_goes() {
    for kind in [".chunk", ".manifest"] {
        let mut lab = lab_with(&[]);
        create(&lab, &[1], &ALL_REMOTE[..1]);
        lab.run("produce t", "0\n1\n");
        back_up(&lab);
        fs::remove_file(object(&lab, kind).0).unwrap();
        lab.stop_and_restart(1);
        assert_eq!(lab.try_run("remote sweep", "").code(), 1);
        lab.run("topic alter t --set local.retention.bytes=0", "");
        until_local_start(&lab, 1, 2);
        lab.run(&format!("backup verify --backup {}", back_up(&lab)), "");
        assert_eq!(consumed(&lab), [0, 1]);
    }
}

#[test]
fn a_verification_finds_damage_on_which_no_later_backup_builds() {
    let mut lab = lab_with(&[]);
    lab.run("produce t", "0\n");
    back_up(&lab);
    assert_eq!(lab.json("backup verify")["objects"], 2);
    let chunk = chunks(&lab).remove(0);
    flip_bit(&chunk);
    lab.try_run("backup verify", "")
        .assert_failed(&["t-0", chunk.file_name().unwrap().to_str().unwrap()]);
    until("the finding is stored", || {
        lab.data(1).join("damaged-objects.json").exists()
    });
    lab.crash_and_restart(1);
    back_up(&lab);
    assert_eq!(consumed(&restored(&lab, "").0), [0]);

    assert_eq!(lab.try_run("remote sweep", "").code(), 1);
    back_up(&lab);
    assert_eq!(
        chunks(&lab).len(),
        2,
        "the intact copy is not uploaded again"
    );
    flip_bit(&chunk);
    lab.run("backup verify", "");
    lab.run("backup status", "");
}

#[test]
fn the_slow_verification_finds_a_damaged_tiered_chunk() {
    let mut lab = lab_with(&[]);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    flip_bit(&chunks(&lab)[0]);
    lab.listen(
        "PLAINTEXT",
        &[
            crate::tiering::SETTINGS[0],
            "remote.storage.sweep.interval.ms=500",
        ],
    );
    until_status_says(&lab, "offsets 0 to 0 of t-0");
    lab.until_problem("objects-missing", "partition:t-0");
}

#[test]
fn a_backup_repairs_records_that_no_replica_has() {
    let mut lab = lab_with(&[]);
    fill(&lab, &[1]);
    back_up(&lab);
    lab.stop(1);
    damage(&lab, 1, &[7, 70]);
    fs::rename(lab.path("store"), lab.path("away")).unwrap();
    lab.start_all();
    until("the skip is refused", || {
        let done = lab.try_run("log repair t -p 0 --skip-lost --yes", "");
        lab.try_run("log verify -t t", "");
        (done.stdout() + &done.stderr()).contains("a backup may have these offsets")
    });
    fs::rename(lab.path("away"), lab.path("store")).unwrap();
    assert_says(lab.node(1), &["repaired a damaged range from a backup"]);
    assert_eq!(consumed(&lab), all_but(&[]));
}

/// The backups were asked only for the first offset of a hole, so a skip also gave up the records
/// that they had.
#[test]
fn a_backup_that_lacks_the_start_of_a_hole_repairs_the_rest() {
    let mut lab = lab_with(&[]);
    for value in 0..3 {
        lab.run("produce t", &format!("{value:<20000}\n"));
        back_up(&lab);
    }
    lab.stop(1);
    damage(&lab, 1, &[0, 1]);
    flip_bit(
        &chunks(&lab)
            .into_iter()
            .find(|it| fs::read(it).unwrap().starts_with(&[0; 8]))
            .unwrap(),
    );
    lab.start_all();
    until("the first record is skipped", || {
        lab.try_run("log verify -t t", "");
        lab.try_run("log repair t --skip-lost --yes", "");
        lab.node(1)
            .says(&["skipped lost records"], Duration::from_millis(50))
    });
    assert_eq!(consumed(&lab), [1, 2]);
}

/// The returning broker took charge, and replaced the others' findings with its own empty list.
#[test]
fn a_broker_that_missed_a_verification_learns_of_the_damage() {
    let mut lab = three_with(&[]);
    create(&lab, &[2], &[]);
    lab.run("produce t", "0\n");
    back_up(&lab);
    lab.stop(1);
    flip_bit(&chunks(&lab)[0]);
    lab.try_run("backup verify", "").assert_failed(&["t-0"]);
    lab.start_all();
    lab.run("cluster health --wait --brokers 3", "");
    back_up(&lab);
    assert_eq!(consumed(&restored(&lab, "").0), [0]);
}

/// The proof of a shared store needs a write, which a full store refuses.
#[test]
fn a_store_that_takes_no_probe_is_still_verified_after_a_restart() {
    let mut lab = three_with(&[]);
    back_up(&lab);
    let probes = object(&lab, "owner").0.with_file_name("probes");
    lab.stop(3);
    until("the directory is replaced", || {
        drop(fs::remove_dir_all(&probes));
        fs::write(&probes, "").is_ok()
    });
    lab.start_all();
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("backup verify", "");
}

#[test]
fn damage_that_the_restore_of_a_topic_meets_is_not_built_on() {
    let lab = lab_with(&[]);
    lab.run("produce t", "0\n");
    back_up(&lab);
    flip_bit(&chunks(&lab)[0]);
    lab.try_run("backup restore t --as copy --within 1s", "");
    until_status_says(&lab, "copy cannot be restored");
    lab.run("topic delete copy --yes", "");
    back_up(&lab);
    assert_eq!(consumed(&restored(&lab, "").0), [0]);
}

/// The findings named only directories, so every backup stayed "complete", and could be pinned
/// without a word.
#[test]
fn a_backup_with_a_lost_object_is_called_damaged() {
    let lab = lab_with(&[]);
    lab.run("produce other", "0\n");
    let intact = back_up(&lab);
    let earlier_chunks = chunks(&lab);
    lab.run("produce t", "0\n");
    let broken = back_up(&lab);
    let lost = chunks(&lab)
        .into_iter()
        .find(|it| !earlier_chunks.contains(it));
    fs::remove_file(lost.unwrap()).unwrap();

    assert_has(
        &lab.try_run(&format!("backup pin {broken}"), "").stderr(),
        "is damaged",
    );
    lab.try_run("backup verify", "").assert_failed(&[&broken]);
    lab.try_run("backup status", "")
        .assert_failed(&[&format!("{broken}, is damaged")]);
    lab.try_run("backup restore t --as copy", "")
        .assert_failed(&["cannot be used"]);
    let restored = lab.try_run("backup restore other --as copy", "");
    assert_has(&restored.stderr(), "damaged elsewhere");
    restored.succeeded();

    let mended = back_up(&lab);
    let list = lab.run("backup list", "");
    for (id, kind) in [
        (intact, "complete"),
        (broken, "damaged"),
        (mended, "complete"),
    ] {
        assert_has(list.lines().find(|it| it.starts_with(&id)).unwrap(), kind);
    }
    let backups = &lab.json("backup list t")["backups"];
    assert_eq!(
        [&backups[0]["restorable"], &backups[1]["restorable"]],
        [false, true]
    );
}
