//! Groups whose topic comes back from a backup.

use super::member::{Member, counts};
use super::{ACCEPT, RELEASE, SETTINGS};
use crate::backups::{back_up, lab_with};
use crate::lab::run::finish;
use crate::lab::{until, until_answer};
use crate::repair::fill;
use ottla::wire::error_code::ErrorCode;

/// A consumer skipped its open records, and a running queue repeated its finished jobs. Here both
/// ask while the log is still too short for their positions.
#[test]
fn groups_continue_at_their_positions_in_a_restored_topic() {
    const THROTTLE: &str = "remote.log.manager.fetch.max.bytes.per.second";
    let lab = lab_with(SETTINGS);
    fill(&lab, &[1]);
    lab.run(
        "group reset-offsets billing --topic t --to-offset 90 --execute",
        "",
    );
    lab.run(
        "group reset-offsets g --queue --topic t --to-offset 90 --execute",
        "",
    );
    let mut worker = Member::join(&lab, 1, "one");
    worker.take(3);
    assert_eq!(
        worker.acknowledge(90, &[RELEASE, ACCEPT, ACCEPT]),
        ErrorCode::None
    );
    let before = counts(&lab).unwrap();
    back_up(&lab);
    lab.run("topic delete t --yes", "");

    lab.run(&format!("broker config set {THROTTLE}=30000"), "");
    let restore = lab.background("backup restore t");
    until("a part is restored", || {
        lab.try_run("consume t --from-beginning -n 1", "").code() == 0
    });
    let consumer = lab.background("consume t --group billing --from-beginning -n 1 -f %o");
    until("the consumer has joined", || {
        lab.try_run("group describe billing", "")
            .stdout()
            .contains("ottla-cli")
    });
    let mut worker = Member::join(&lab, 1, "one");
    assert_eq!(worker.fetch(1, 0).records, [""; 0]);
    lab.run(&format!("broker config set {THROTTLE}=1000000000"), "");

    let said = finish(restore, b"").succeeded();
    assert!(said.contains("with the positions of billing, g"), "{said}");
    assert_eq!(finish(consumer, b"").succeeded().trim(), "90");
    until_answer(|| counts(&lab), |it| it.as_ref() == Some(&before));
    let jobs = worker.take(2);
    assert_eq!(
        jobs.split_whitespace().collect::<Vec<_>>(),
        ["90", "2", "93", "1"]
    );
}
