//! The positions and the settings of groups.

use ottla::wire::error_code::ErrorCode;

use super::{
    assert_has, commit, committed, create, mirror_of, node, run_all, source, status, verified,
};
use crate::lab::{Lab, until_answer};
use crate::share::member::Member;
use crate::share::{ACCEPT, RELEASE};

/// How many records the group coordinator has written.
fn commits(lab: &Lab) -> usize {
    lab.run("consume __consumer_offsets --from-beginning -e -f x", "")
        .len()
}

fn groups(lab: &Lab) -> String {
    lab.run("group list", "").to_lowercase()
}

/// Both outputs of a command, whether it succeeds or not.
fn said(lab: &Lab, line: &str) -> String {
    let done = lab.try_run(line, "");
    done.stdout() + &done.stderr()
}

#[test]
fn a_queue_continues_with_its_settings_after_a_forced_promotion() {
    let mut source = source();
    run_all(
        &source,
        &[
            "group config set q share.isolation.level=read_committed",
            "group config set unborn share.auto.offset.reset=earliest",
        ],
    );
    assert_eq!(
        source.run("consume t --queue q --from-beginning -e", ""),
        "a\nb\n"
    );
    source.run("produce t", "open\n");
    let target = mirror_of(&source);
    verified(&target);
    target.run("mirror pause m", "");
    source.run(
        "group reset-offsets q --topic t --to-offset 1 --execute",
        "",
    );
    target.run("mirror resume m", "");
    verified(&target);
    let settings = source.run("group config list q", "");
    source.kill(1);
    target.run("mirror promote m --force --yes", "");
    assert_eq!(target.run("group config list q", ""), settings);
    assert_eq!(target.run("consume t --queue q -e", ""), "b\nopen\n");
    assert_eq!(
        target.run("consume t --queue unborn -e", ""),
        "a\nb\nopen\n"
    );
}

#[test]
fn a_replay_reaches_a_group_that_has_run_here_and_a_promotion_renews_equal_offsets() {
    for promotion in ["mirror promote m", "mirror promote m --force --yes"] {
        let source = source();
        commit(&source, 1);
        let target = mirror_of(&source);
        until_answer(|| committed(&target), |it| *it == 1);
        assert_eq!(target.run("consume t --group g -n 1", ""), "b\n");
        commit(&source, 0);
        until_answer(|| committed(&target), |it| *it == 0);

        let before = commits(&target);
        target.run(promotion, "");
        assert!(commits(&target) > before, "{promotion}");
    }
}

#[test]
fn a_stale_offset_of_a_moved_group_does_not_block_the_promotion() {
    let source = source();
    commit(&source, 1);
    let target = mirror_of(&source);
    until_answer(|| committed(&target), |it| *it == 1);
    target.run("topic create own", "");
    let mut member = target.background("consume own --group g");
    until_answer(|| groups(&target), |it| it.contains("stable"));
    source.run("topic trim t --all --yes", "");
    let done = target.try_run("mirror promote m --within 1m", "");
    member.kill().unwrap();
    member.wait().unwrap();
    done.succeeded();
}

/// Only the start offset was copied, so one delayed job made all later ones run again.
#[test]
fn finished_jobs_stay_finished_behind_a_delayed_one() {
    let source = source();
    source.run(
        "group config set g share.auto.offset.reset=earliest share.retry.delay.ms=10m",
        "",
    );
    source.run("produce t", "c\nd\n");
    let mut worker = Member::join(&source, 1, "one");
    assert_eq!(worker.take(4), "a1 b1 c1 d1");
    assert_eq!(
        worker.acknowledge(0, &[RELEASE, ACCEPT, ACCEPT]),
        ErrorCode::None
    );
    let target = mirror_of(&source);
    verified(&target);
    let before = commits(&target);
    let counted_at = ottla::clock::wall().as_millis();
    until_answer(
        || status(&target)["synced_at_ms"].as_i64(),
        |began| *began > Some(counted_at),
    );
    assert_eq!(
        commits(&target),
        before,
        "an equal state is not written again"
    );

    // From here on, the leader may save the state at any time, because it has a delayed job to look
    // after.
    target.run("mirror promote m", "");
    let mut successor = Member::join(&target, 1, "two");
    assert_eq!(successor.take(1), "d1");
    target.run("group config set g share.retry.delay.ms=0", "");
    assert_eq!(successor.take(1), "a2");
}

/// Equal offsets counted as settled, although the workers could not have joined the copied consumer
/// group.
#[test]
fn a_queue_replaces_the_copy_of_a_consumer_group_and_no_other_group() {
    let source = source();
    commit(&source, 1);
    let target = mirror_of(&source);
    until_answer(|| committed(&target), |it| *it == 1);
    target.run("consume t --group mine --from-beginning -n 1", "");
    run_all(
        &source,
        &[
            "group delete g --yes",
            "group reset-offsets g --queue --topic t --to-offset 1 --execute",
            "group reset-offsets mine --queue --topic t --to-offset 1 --execute",
        ],
    );
    until_answer(
        || status(&target)["problems"].to_string(),
        |it| it.contains("share group mine is not copied"),
    );
    target.run("mirror promote m --force --yes", "");
    assert_eq!(target.run("consume t --queue g -e", ""), "b\n");
    assert_eq!(target.run("consume t --group mine -n 1", ""), "b\n");
}

/// X7
#[test]
fn a_standby_has_only_the_groups_of_its_source_also_after_a_switch_with_members() {
    let east = source();
    east.run("topic create u -p 1", "");
    east.run("consume t --group g --from-beginning -n 2", "");
    east.run(
        "group reset-offsets g --topic u --to-offset 0 --execute",
        "",
    );
    let west = node(&[]);
    run_all(
        &west,
        &[
            "topic create own -p 1",
            "group reset-offsets mine --topic own --to-offset 0 --execute",
            "group config set g share.retry.delay.ms=5",
        ],
    );
    assert_has(
        &said(&west, &create(&east, "--standby --dry-run")),
        &["Group:mine: delete", "Group:g: delete share.retry.delay.ms"],
    );
    west.run(&create(&east, "--standby --yes"), "");
    verified(&west);
    assert_eq!(committed(&west), 2);
    assert!(!groups(&west).contains("mine"));
    assert_eq!(
        west.run("group config list g", ""),
        east.run("group config list g", "")
    );

    // A killed consumer stays a member until its session ends.
    let mut member = east.background("consume t --group g");
    until_answer(|| groups(&east), |it| it.contains("stable"));
    member.kill().unwrap();
    member.wait().unwrap();
    west.run("mirror switch m --yes", "");
    assert!(!groups(&east).contains("stable"));
    assert_has(&said(&east, "consume t --group late -n 1"), &["standby"]);

    commit(&west, 1);
    west.run("group delete-offsets g --topic u --yes", "");
    verified(&east);
    let offsets = |lab: &Lab| lab.json("group describe g")["groups"][0]["partitions"].clone();
    assert_eq!(committed(&east), 1);
    assert_eq!(offsets(&east).as_array().unwrap().len(), 1);
}

/// A forced promotion left the offsets of an exactly-once job ahead of its output, and named no
/// group.
#[test]
fn offsets_wait_for_a_lagging_output_or_a_forced_promotion_names_their_group() {
    const THROTTLE: &str = "--throttle 100KiB";
    const WARNING: &str = "the offsets of the groups g may be ahead";
    let source = source();
    source.run("topic create output -p 1", "");
    commit(&source, 1);
    let follower = node(&[]);
    follower.run(&create(&source, THROTTLE), "");
    until_answer(|| committed(&follower), |it| *it == 1);
    until_answer(|| status(&follower), |it| it["offsets_confirmed"] == true);

    source.run("produce output", &("x".repeat(999) + "\n").repeat(20_000));
    commit(&source, 2);
    let waits = |it: &String| it.contains("wait for the records of output-0");
    until_answer(|| status(&follower)["notes"].to_string(), waits);
    // A first copy has no earlier offsets to keep.
    let newcomer = node(&[]);
    newcomer.run(&create(&source, THROTTLE), "");
    until_answer(|| committed(&newcomer), |it| !it.is_null());

    assert_has(
        &said(&newcomer, "mirror promote m --force --yes"),
        &[WARNING],
    );
    let promoted = follower.run("mirror promote m --force --yes --json", "");
    assert!(!promoted.contains(WARNING), "{promoted}");
    assert_eq!(committed(&follower), 1);
}
