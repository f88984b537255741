//! When a backup may leave the store. These tests check B3.

use super::{assert_has, back_up, lab_with, restored, three_with};
use crate::lab::problems::Health as _;
use crate::lab::{Lab, until, until_answer};
use crate::repair::consumed;
use crate::restore::restore;

fn until_swept(lab: &Lab, id: &str) {
    until("the backup has expired", || {
        lab.run("remote sweep", "");
        !lab.run("backup list", "").contains(id)
    });
}

#[test]
fn b3_a_pinned_backup_outlasts_its_retention_and_is_reported() {
    let lab = lab_with(&["backup.retention.ms=1000"]);
    lab.run("produce t", "0\n1\n");
    let pinned = back_up(&lab);
    lab.try_run("backup pin 7", "")
        .assert_failed(&["no backup 7"]);
    lab.run(&format!("backup pin {pinned}"), "");
    lab.run(&format!("backup unpin {pinned} --dry-run"), "");
    assert_has(
        &lab.run("backup restore t --as copy --dry-run", ""),
        &format!("would restore the topic copy from backup {pinned}"),
    );
    assert!(!lab.run("topic list", "").contains("copy"));
    lab.try_run("remote attach --new --dry-run", "")
        .assert_failed(&["has a prefix already"]);
    lab.run("topic trim t --all --yes", "");
    until_swept(&lab, &back_up(&lab));
    assert_has(
        &lab.until_problem("deletion-delayed", "store:").to_string(),
        "it is pinned",
    );
    assert_eq!(consumed(&restored(&lab, "").0), [0, 1]);

    lab.run(&format!("backup unpin {pinned}"), "");
    let plan = lab.run("remote sweep --dry-run", "");
    assert_has(&plan, &format!("expired backups: {pinned}"));
    assert_has(&plan, "offsets 0 to 1 of t-0");
    until_swept(&lab, &pinned);
    lab.until_cured("deletion-delayed");
}

#[test]
fn b3_one_broker_with_a_short_retention_holds_the_sweeps() {
    let mut lab = three_with(&["remote.storage.sweep.interval.ms=500"]);
    let id = back_up(&lab);
    lab.commands[0] = lab.commands[0]
        .clone()
        .arguments(["--config", "backup.retention.ms=1000"]);
    lab.stop_and_restart(1);
    until_answer(
        || lab.try_run("remote status", "").stdout(),
        |it| it.contains("sweeps wait, because the brokers differ in backup.retention.ms"),
    );
    assert_has(&lab.run("remote sweep", ""), "no backup expires");
    restore(&lab, &Lab::alone(), 1, &format!("--backup {id} --dry-run")).succeeded();
}

#[test]
fn b3_the_newest_backup_stays_while_any_broker_has_backups_enabled() {
    let mut lab = three_with(&["backup.retention.ms=1000"]);
    lab.commands[2] = lab.commands[2]
        .clone()
        .arguments(["--config", "backup.enable=true"]);
    lab.stop_and_restart(3);
    let id = back_up(&lab);
    until_answer(
        || lab.run("remote sweep", ""),
        |it| it.contains(&format!("backup {id} stays")),
    );
}
