//! What a running mirror copies, and what it refuses.

mod compacted;
mod holes;
mod tiered;

use rustix::process::Signal;

use super::{
    await_partition, await_records, batches, commit, committed, create, mirror_of, node, source,
    status,
};
use crate::lab::run::signal;
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, free_address, until, until_answer};

/// X1.
#[test]
fn only_the_mirror_changes_its_topics_and_it_copies_every_byte() {
    let mut source = source();
    let mut target = mirror_of(&source);
    for line in [
        "produce t",
        "produce t --transactional-id local",
        "topic trim t --all --yes",
        "topic alter t --partitions 2",
        "topic alter t --set retention.ms=5",
    ] {
        let done = target.try_run(line, "local\n");
        let said = done.stdout() + &done.stderr();
        assert!(
            done.code() == 1 && said.contains("POLICY_VIOLATION"),
            "{line}: {said}"
        );
    }
    // The coordinator must get past the marker that the mirrored partition refuses.
    target.run("produce own --transactional-id local", "x\n");
    target.run("topic alter t --set flush.on.ack=true", "");
    target
        .try_run("mirror delete m --yes", "")
        .assert_failed(&["--delete-topics"]);

    source.crash_and_restart(1);
    source.run("produce t --transactional-id remote", "c\n");
    target.crash_and_restart(1);
    await_records(&target, "a\nb\nc\n");
    assert_eq!(batches(&target), batches(&source));

    commit(&source, 2);
    source.run("topic trim t --to-offset 1 --yes", "");
    source.run("topic alter t --set retention.ms=987654321", "");
    source.run("topic alter t --partitions 2", "");
    source.run("produce u", "new\n");
    until_answer(
        || status(&target),
        |it| {
            it["topics"][0]["partitions"][1]["lag"] == 0
                && it["topics"][1]["partitions"][0]["end_offset"] == 1
        },
    );
    until_answer(|| committed(&target), |it| *it == 2);
    until_answer(
        || target.run("topic describe t", ""),
        |it| it.contains("987654321") && it.contains("flush.on.ack"),
    );
    await_records(&target, "b\nc\n");
}

#[test]
fn replicas_follow_a_mirror_across_a_pause_a_new_log_start_and_a_failover() {
    let source = source();
    let mut target = Lab::start_three();
    target.run("cluster health --wait --brokers 3", "");
    target.run(&create(&source, "--no-groups"), "");
    await_partition(&target, "end_offset", 2);
    target.run("mirror pause m", "");
    await_partition(&target, "state", "paused");
    source.run("produce t", "c\nd\ne\n");
    source.run("topic trim t --to-offset 4 --yes", "");
    await_partition(&target, "lag", 3);
    target.run("mirror resume m", "");
    await_records(&target, "e\n");
    until_answer(
        || status(&target)["notes"].to_string(),
        |it| it.contains("t-0 from 2 to 3"),
    );

    let leader = target.json("topic describe t")["topics"][0]["partitions"][0]["leader"]
        .as_i64()
        .unwrap();
    target.kill(leader.try_into().unwrap());
    source.run("produce t", "f\n");
    await_records(&target, "e\nf\n");
    target.run("mirror promote m", "");
    target.run("produce t", "g\n");
    await_records(&target, "e\nf\ng\n");
}

#[test]
fn a_trial_that_has_read_ahead_is_named_and_a_hung_source_does_not_look_caught_up() {
    let source = source();
    commit(&source, 1);
    let target = mirror_of(&source);
    until_answer(|| committed(&target), |it| *it == 1);
    assert_eq!(target.run("consume t --group g -n 1", ""), "b\n");
    let notes = target.json("mirror promote m --dry-run")["notes"].to_string();
    assert!(notes.contains("g (t-0 at 2 instead of 1)"), "{notes}");

    signal(source.node(1).id(), Signal::STOP);
    let partition = await_partition(&target, "state", "waiting");
    signal(source.node(1).id(), Signal::CONT);
    assert!(
        partition["reason"]
            .to_string()
            .contains("not confirmed its end")
            && partition["lag_ms"] != 0,
        "{partition}"
    );
}

#[test]
fn acls_and_quotas_follow_the_source_but_fences_and_local_ones_do_not() {
    let [source, target] = [(); 2].map(|()| node(&[AUTHORIZER, "super.users=User:ANONYMOUS"]));
    for line in [
        "acl add --allow reader --topic t --operation read",
        "acl add --deny guest --topic t --operation write",
        "quota set user:reader --consume 1234",
    ] {
        source.run(line, "");
    }
    target.run("acl add --allow owner --topic t --operation read", "");
    target.run(&create(&source, ""), "");
    assert!(target.run("acl list", "").contains("reader"));
    assert_eq!(target.json("quota list"), source.json("quota list"));

    source.run("acl add --deny writer --topic t --operation write", "");
    source.run(
        "acl remove --allow reader --topic t --operation read --yes",
        "",
    );
    source.run("quota set user:reader --off", "");
    until("the quota is removed", || {
        target.json("quota list") == source.json("quota list")
    });
    let acls = until_answer(|| target.run("acl list", ""), |it| !it.contains("reader"));
    assert!(
        acls.contains("guest") && acls.contains("owner") && !acls.contains("writer"),
        "{acls}"
    );
    until_answer(
        || status(&target)["notes"].to_string(),
        |it| it.contains("User:writer"),
    );
    target.run("mirror delete m --yes", "");
    let acls = target.run("acl list", "");
    assert!(acls.contains("owner") && !acls.contains("guest"), "{acls}");
}

#[test]
fn a_mirror_that_cannot_work_is_refused_and_leaves_nothing_behind() {
    let source = source();
    let target = node(&[]);
    source.run("topic create other", "");
    target.run("topic create t", "");
    for (line, words) in [
        (
            create(&source, ""),
            "a local topic of that name already exists",
        ),
        (
            create(&source, "--reverse --yes"),
            "no mirror that copied the local topic",
        ),
        (create(&source, "--topic missing"), "no topic missing"),
        (
            create(&source, "--topic other --replication-factor 2"),
            "topic other",
        ),
        (create(&source, "--pattern ("), "regular expression"),
        (create(&target, ""), "the source is this cluster"),
        (
            format!("mirror create m --source {}", free_address()),
            "cannot connect to the source",
        ),
        ("mirror promote m".to_owned(), "no mirror named m"),
    ] {
        target.try_run(&line, "").assert_failed(&[words]);
    }
    target.run(&create(&source, "--exclude t --dry-run"), "");
    assert!(status(&target).is_null() && !target.run("topic list", "").contains("other"));
}
