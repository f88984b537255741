//! Jobs and workers that fail: isolation, retry delays, counts, and work that is left after a
//! restart.

use ottla::wire::messages::share_fetch::FetchPartition;
use serde_json::{Value, json};

use super::member::{Member, beat, configure};
use super::{
    ACCEPT, DEAD_LETTERS, EARLIEST, REJECT, RELEASE, await_counts, lab, set_start_offset, write,
};
use crate::lab::{Lab, PATIENCE, until, until_answer};

#[track_caller]
fn await_figures(lab: &Lab, expected: &Value) {
    until_answer(
        || lab.json("group describe g")["groups"][0].clone(),
        |group| {
            expected
                .as_object()
                .unwrap()
                .iter()
                .all(|(name, value)| group[name] == *value)
        },
    );
}

/// A fetch used to take a last delivery from each partition, and all of them died with the bad one.
#[test]
fn a_last_delivery_shares_its_member_with_no_record_of_any_partition() {
    let lab = lab(&[EARLIEST, ("share.delivery.count.limit", "2")], &["a"]);
    lab.run("topic alter t --partitions 3", "");
    lab.run("produce t -p 1", "b\n");
    let join = |id| {
        let mut member = Member::join(&lab, 1, id);
        let partitions = (0..3).map(|partition_index| FetchPartition {
            partition_index,
            ..FetchPartition::default()
        });
        member.request.topics[0].partitions = partitions.collect();
        member.request.max_bytes = 1 << 20;
        member
    };
    let mut crashing = join("crashing");
    let mut one = join("one");
    let mut two = join("two");
    crashing.take(2);
    assert!(one.fetch(9, 0).records.is_empty());
    drop(crashing);
    await_figures(&lab, &json!({"waiting": 2}));
    lab.run("produce t -p 2", "c\n");
    assert_eq!(two.fetch(9, i32::MAX).records, ["a2"]);
    assert!(
        two.fetch(9, 0).records.is_empty(),
        "a client must not fetch ahead"
    );
    two.acknowledge(0, &[ACCEPT]);
    assert_eq!(two.fetch(9, i32::MAX).records, ["b2"]);
    assert_eq!(one.take(1), "c1");
    write(&lab, &["d"]);
    assert_eq!(one.take(1), "d1");
    one.acknowledge(1, &[RELEASE]);
    assert!(one.fetch(9, 0).records.is_empty(), "it still holds c");
}

/// The new session inherited the lock, but did not know of it.
#[test]
fn a_last_delivery_stays_alone_when_its_member_opens_a_new_session() {
    let lab = lab(
        &[EARLIEST, ("share.delivery.count.limit", "2")],
        &["a", "b"],
    );
    let mut one = Member::join(&lab, 1, "one");
    one.take(1);
    one.acknowledge(0, &[RELEASE]);
    assert_eq!(one.take(1), "a2");
    one.request.share_session_epoch = 0;
    assert!(one.fetch(9, 0).records.is_empty());
    one.acknowledge(0, &[ACCEPT]);
    assert_eq!(one.take(1), "b1");
}

/// The Java client fetches from all leaders at once. Each of them lent it records, whose locks
/// expired before the worker saw them.
#[test]
fn a_new_member_gets_the_records_of_one_broker_at_a_time() {
    let lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    lab.run("topic create t -p 2 -r 1", "");
    configure(
        &lab,
        &[EARLIEST, ("share.record.lock.duration.ms", "60000")],
    );
    let topic = lab.json("topic describe t");
    let [mut first, mut second] = [0_u8, 1].map(|index| {
        let leader = &topic["topics"][0]["partitions"][usize::from(index)]["leader"];
        let mut member = Member::join(&lab, leader.as_i64().unwrap().try_into().unwrap(), "one");
        member.request.topics[0].partitions[0].partition_index = index.into();
        member
    });
    lab.run("produce t -p 0", "a\n");
    lab.run("produce t -p 1", "b\n");
    assert_eq!(second.take(1), "b1");
    second.acknowledge(0, &[ACCEPT]);
    assert_eq!(first.take(1), "a1");
    // A broker whose answer is late counts as agreeing, which can happen on a busy machine.
    until("the second broker waits for its turn", || {
        lab.run("produce t -p 1", "c\n");
        // A new session has no history of quick fetches.
        second.request.share_session_epoch = 0;
        second.fetch(1, 100).records.is_empty()
    });
    first.acknowledge(0, &[ACCEPT]);
    assert_eq!(second.take(1), "c1");
}

/// Each partition used to have one member, whether or not that member fetched.
#[test]
fn an_idle_member_gets_the_jobs_of_one_that_hangs_and_they_are_counted() {
    let mut lab = lab(
        &[EARLIEST, ("share.record.lock.duration.ms", "1000")],
        &["a", "b"],
    );
    lab.run("topic alter t --partitions 2", "");
    let mut hanging = Member::join(&lab, 1, "hanging");
    hanging.take(2);
    configure(&lab, &[("share.record.lock.duration.ms", "60000")]);
    assert_eq!(beat(&lab, "idle", 0).1, [0, 1]);
    let mut idle = Member::join(&lab, 1, "idle");
    assert_eq!(idle.take(2), "a2 b2");
    idle.acknowledge(0, &[ACCEPT, REJECT]);
    for words in [
        "their lock expired",
        "client_id=\"test\" peer=127.",
        "has dropped records",
    ] {
        assert!(lab.node(1).says(&[words], PATIENCE), "{words}");
    }
    lab.crash_and_restart(1);
    await_figures(&lab, &json!({"timed_out": 2, "redelivered": 2, "dead": 1}));
}

#[test]
fn a_released_job_waits_for_its_delay_while_later_ones_are_delivered() {
    let mut lab = lab(
        &[EARLIEST, ("share.retry.delay.ms", "3600000")],
        &["a", "b"],
    );
    let mut one = Member::join(&lab, 1, "one");
    one.take(1);
    one.acknowledge(0, &[RELEASE]);
    lab.crash_and_restart(1);
    let mut one = Member::join(&lab, 1, "one");
    assert_eq!(one.take(1), "b1");
    await_figures(&lab, &json!({"waiting": 1, "delayed": 1}));
    configure(&lab, &[("share.retry.delay.ms", "50")]);
    assert_eq!(one.take(1), "a2");
    one.acknowledge(0, &[RELEASE]);
    assert_eq!(one.take(1), "a3");
}

/// They used to look finished.
#[test]
fn deleted_jobs_are_counted_once_with_or_without_a_member() {
    let mut lab = lab(&[], &["a", "b", "c", "d"]);
    lab.run("consume t --queue g --from-beginning -n 1", "");
    lab.run("topic trim t -p 0 --to-offset 3 --yes", "");
    await_figures(&lab, &json!({"expired": 2, "lag": 1}));
    lab.run("consume t --queue g -n 1", "");
    lab.crash_and_restart(1);
    await_figures(&lab, &json!({"expired": 2, "lag": 0}));
}

/// Every save used to repeat all kept records, and after a restart their letters waited for a
/// fetch.
#[test]
fn kept_records_cost_little_and_get_their_letters_after_a_restart_without_members() {
    let mut lab = lab(&[EARLIEST, DEAD_LETTERS[0]], &["a"; 1000]);
    lab.run(
        "topic create dlq.t -p 1 -c errors.deadletterqueue.group.enable=true",
        "",
    );
    lab.run("produce dlq.t", "earlier\n");
    lab.run("topic delete dlq.t --yes", "");
    let mut one = Member::join(&lab, 1, "one");
    one.take(1000);
    one.acknowledge(0, &[REJECT, ACCEPT].repeat(500));
    write(&lab, &["b"; 10]);
    let segment = lab
        .data(1)
        .join("__consumer_offsets-0/00000000000000000000.log");
    let before = segment.metadata().unwrap().len();
    for offset in 1000..1010 {
        one.take(1);
        one.acknowledge(offset, &[ACCEPT]);
    }
    assert!(segment.metadata().unwrap().len() - before < 40_000);

    lab.crash_and_restart(1);
    let said = lab.try_run("group describe g", "").stderr();
    assert!(said.contains("ottla topic restore dlq.t"), "{said}");
    lab.stop_and_restart(1);
    lab.run("topic restore dlq.t", "");
    lab.run("consume dlq.t --from-beginning -n 501", "");
    await_counts(&lab, [1010, 0, 0, 500]);
}

/// An older release reads no supplement, and would deliver the records again whose acceptance only
/// a supplement holds.
#[test]
fn c5_a_downgrade_writes_the_whole_progress() {
    let lab = lab(&[EARLIEST], &["a"; 1000]);
    let mut one = Member::join(&lab, 1, "one");
    one.take(1000);
    one.acknowledge(0, &[RELEASE, ACCEPT].repeat(499));
    one.acknowledge(998, &[ACCEPT, ACCEPT]);
    let segment = lab
        .data(1)
        .join("__consumer_offsets-0/00000000000000000000.log");
    let size = || segment.metadata().unwrap().len();
    let before = size();
    assert!(crate::mirror::downgrade(&lab));
    until_answer(size, |size| *size > before + 9000);
}

/// After a power failure a queue delivers the new jobs by itself, and the advised reset skipped them.
#[test]
fn no_reset_is_advised_for_a_queue_that_is_ahead_of_its_log() {
    let lab = lab(&[EARLIEST], &["a"]);
    beat(&lab, "one", 0);
    beat(&lab, "one", -1);
    assert!(!set_start_offset(&lab, 50).is_error());
    let described = lab.json("group describe g");
    assert_eq!(
        described["groups"][0]["partitions"][0]["committed_offset"],
        50
    );
    for command in ["doctor", "group describe g"] {
        let done = lab.try_run(command, "");
        let said = done.stdout() + &done.stderr();
        assert!(!said.contains("reset-offsets"), "{said}");
    }
}
