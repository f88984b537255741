//! The positions and the settings of groups.

use super::{commit, committed, mirror_of, run_all, source, verified};
use crate::lab::{Lab, until_answer};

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
    let commits = |lab: &Lab| {
        lab.run("consume __consumer_offsets --from-beginning -e -f x", "")
            .len()
    };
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
    until_answer(
        || target.run("group list", "").to_lowercase(),
        |it| it.contains("stable"),
    );
    source.run("topic trim t --all --yes", "");
    let done = target.try_run("mirror promote m --within 1m", "");
    member.kill().unwrap();
    member.wait().unwrap();
    done.succeeded();
}
