//! Share groups on real nodes, driven by single requests. The proofs in `queues` use stock clients.

mod failures;
pub(crate) mod member;
mod redrive;
mod restored;

use std::io::Write as _;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use ottla::wire::messages::metadata::MetadataRequest;

use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::run::finish;
use crate::lab::{Lab, until, until_answer};
use crate::repair::create;
use crate::tiering::{self, until_local_start};
use member::{Member, beat, configure, coordinator, counts};

pub(crate) const ACCEPT: i8 = 1;
pub(crate) const RELEASE: i8 = 2;
const REJECT: i8 = 3;
const SETTINGS: &[&str] = &[
    "log.cleaner.backoff.ms=20",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "group.share.min.record.lock.duration.ms=1000",
    "group.share.max.share.sessions=3",
];
const EARLIEST: (&str, &str) = ("share.auto.offset.reset", "earliest");
const DEAD_LETTERS: [(&str, &str); 2] = [
    ("errors.deadletterqueue.topic.name", "dlq.t"),
    ("errors.deadletterqueue.copy.record.enable", "true"),
];

fn lab(settings: &[(&str, &str)], values: &[&str]) -> Lab {
    let lab = Lab::with(SETTINGS);
    lab.run("topic create t -p 1", "");
    configure(&lab, settings);
    write(&lab, values);
    lab
}

fn write(lab: &Lab, values: &[&str]) {
    assert_eq!(
        produce(&mut lab.connect(1), "t", -1, &batch(values)).0,
        ErrorCode::None
    );
}

fn set_start_offset(lab: &Lab, start_offset: i64) -> ErrorCode {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition {
        partition_index: 0,
        start_offset,
    }];
    let request = AlterShareGroupOffsetsRequest {
        group_id: "g".into(),
        topics: vec![AlterShareGroupOffsetsRequestTopic {
            topic_name: "t".into(),
            partitions,
            copies: Vec::new(),
        }],
    };
    lab.connect(1).call(0, &request, |it| it.error_code)
}

#[track_caller]
fn await_counts(lab: &Lab, expected: [i64; 4]) {
    until_answer(|| counts(lab), |it| *it == Some((expected, String::new())));
}

/// This checks C5.
#[test]
fn c5_confirmed_acknowledgements_and_the_first_start_offset_survive_a_crash() {
    let mut lab = lab(&[], &["old"]);
    let mut one = Member::join(&lab, 1, "one");
    assert!(one.fetch(1, 0).records.is_empty());
    await_counts(&lab, [1, 0, 0, 0]);
    write(&lab, &["a", "b", "c", "d"]);
    lab.crash_and_restart(1);
    let mut one = Member::join(&lab, 1, "one");
    let mut two = Member::join(&lab, 1, "two");
    assert_eq!([one.take(1), two.take(3)], ["a1", "b1 c1 d1"]);
    assert_eq!(one.acknowledge(2, &[ACCEPT]), ErrorCode::InvalidRecordState);
    assert_eq!(
        two.acknowledge(2, &[ACCEPT, REJECT, RELEASE]),
        ErrorCode::None
    );
    assert_eq!(counts(&lab).unwrap().0, [1, 2, 1, 1]);
    lab.crash_and_restart(1);
    assert_eq!(Member::join(&lab, 1, "one").take(2), "a1 d2");
}

#[test]
fn waiting_fetches_get_new_records_and_those_of_closed_connections_and_expired_locks() {
    let lab = lab(&[EARLIEST], &["a"]);
    let [mut one, mut two, mut three] = ["one", "two", "three"].map(|id| Member::join(&lab, 1, id));
    assert_eq!(one.take(1), "a1");
    let mut taken = std::thread::scope(|scope| {
        let waiting = [&mut two, &mut three].map(|member| scope.spawn(|| member.take(1)));
        assert!(one.fetch(1, 100).records.is_empty());
        write(&lab, &["b", "c"]);
        waiting.map(|it| it.join().unwrap())
    });
    taken.sort();
    assert_eq!(taken, ["b1", "c1"]);
    let mut four = Member::join(&lab, 1, "four");
    assert_eq!(four.fetch(1, 0).error, ErrorCode::ShareSessionLimitReached);
    configure(&lab, &[("share.record.lock.duration.ms", "1000")]);
    drop(one);
    assert_eq!([two.take(1), four.take(1)], ["a2", "a3"]);
    assert_eq!(two.acknowledge(0, &[ACCEPT]), ErrorCode::InvalidRecordState);
    two.request.share_session_epoch -= 1;
    assert_eq!(two.fetch(1, 0).error, ErrorCode::InvalidShareSessionEpoch);
}

#[test]
fn an_acknowledgement_is_saved_while_its_fetch_waits_for_records() {
    let mut lab = lab(&[EARLIEST], &["a"]);
    let mut one = Member::join(&lab, 1, "one");
    assert_eq!(one.take(1), "a1");
    (one.request.max_records, one.request.max_wait_ms) = (1, i32::MAX);
    std::thread::scope(|scope| {
        scope.spawn(|| assert_eq!(one.acknowledge(0, &[ACCEPT]), ErrorCode::None));
        await_counts(&lab, [1, 0, 0, 0]);
        write(&lab, &["b"]);
    });
    lab.crash_and_restart(1);
    assert_eq!(Member::join(&lab, 1, "one").take(1), "b1");
}

/// This checks C6.
#[test]
fn c6_a_record_is_kept_until_its_dead_letter_is_written() {
    let lab = lab(
        &[EARLIEST, ("share.delivery.count.limit", "2")],
        &["a", &"b".repeat(3000), "c"],
    );
    configure(&lab, &DEAD_LETTERS);
    let mut one = Member::join(&lab, 1, "one");
    one.take(3);
    one.acknowledge(0, &[REJECT, REJECT, RELEASE]);
    assert_eq!(one.take(1), "c2");
    drop(one);
    for (reason, remedy) in [
        (
            "does not exist",
            "topic create dlq.t -p 1 -c max.message.bytes=2000 -c compression.type=uncompressed",
        ),
        (
            "does not allow",
            "topic alter dlq.t --set errors.deadletterqueue.group.enable=true",
        ),
    ] {
        until_answer(
            || counts(&lab).unwrap(),
            |(counts, trouble)| *counts == [0, 3, 0, 0] && trouble.contains(reason),
        );
        lab.run(remedy, "");
    }
    await_counts(&lab, [3, 0, 0, 3]);
    let letters = lab.run("consume dlq.t --from-beginning --exit --output json", "");
    let expected = [
        ["\"a\"", "rejected"],
        ["null", "too large"],
        ["\"c\"", "delivery count exceeded"],
    ];
    assert_eq!(letters.lines().count(), 3, "{letters}");
    for (letter, words) in letters.lines().zip(expected) {
        assert!(words.iter().all(|word| letter.contains(word)), "{letter}");
    }
}

#[test]
fn r7_deleted_records_aborted_records_and_markers_are_passed_over() {
    let lab = lab(
        &[EARLIEST, ("share.isolation.level", "read_committed")],
        &["a", "b", "c"],
    );
    let mut one = Member::join(&lab, 1, "one");
    assert_eq!(one.take(1), "a1");
    lab.run("topic trim t -p 0 --to-offset 2 --yes", "");
    let mut producer = lab.background("produce t --transactional-id x");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"aborted\n")
        .unwrap();
    await_counts(&lab, [2, 2, 1, 0]);
    assert_eq!(one.fetch(9, i32::MAX).records, ["c1"]);
    lab.run("produce t --transactional-id x", "d\n");
    finish(producer, b"");
    assert_eq!(one.take(1), "d1");
    for (offset, verdict) in [(0, RELEASE), (2, ACCEPT), (5, ACCEPT)] {
        assert_eq!(one.acknowledge(offset, &[verdict]), ErrorCode::None);
    }
    assert!(one.fetch(9, 0).records.is_empty());
    await_counts(&lab, [7, 0, 0, 0]);
}

#[test]
fn c4_a_reset_reaches_a_session_that_stayed_open_and_new_partitions_start_at_0() {
    let lab = lab(
        &[("share.auto.offset.reset", "by_duration:P99999D")],
        &["a", "b"],
    );
    let mut one = Member::join(&lab, 1, "one");
    one.request.min_bytes = 1 << 20;
    until("the wait for more bytes ends", || {
        one.fetch(9, 50).records == ["a1", "b1"]
    });
    one.acknowledge(0, &[ACCEPT, ACCEPT]);
    let reset = || set_start_offset(&lab, 1);
    assert_eq!(reset(), ErrorCode::NonEmptyGroup);
    beat(&lab, "one", -1);
    assert_eq!(reset(), ErrorCode::None);
    assert_eq!(one.take(1), "b1");

    configure(
        &lab,
        &[
            ("share.auto.offset.reset", "latest"),
            ("share.assignment.mode", "divided"),
        ],
    );
    lab.run("topic alter t --partitions 2", "");
    lab.run("produce t -p 1", "c\n");
    assert_eq!(
        ["one", "two", "one"].map(|id| beat(&lab, id, 0).1),
        [vec![0, 1], vec![1], vec![0]]
    );
    one.request.topics[0].partitions[0].partition_index = 1;
    assert_eq!(one.take(1), "c1");

    lab.run("topic delete t --yes", "");
    lab.run("topic create t -p 1", "");
    lab.run("produce t", "d\n");
    assert_eq!(Member::join(&lab, 1, "one").take(1), "d1");
}

#[test]
fn c6_records_that_only_the_object_store_has_are_delivered_and_copied_to_dead_letters() {
    let mut lab = Lab::with(&[SETTINGS, &tiering::SETTINGS].concat());
    lab.run(
        "topic create t -p 1 -c remote.storage.enable=true -c local.retention.bytes=0",
        "",
    );
    lab.run(
        "topic create dlq.t -p 1 -c errors.deadletterqueue.group.enable=true",
        "",
    );
    configure(
        &lab,
        &[
            ("share.auto.offset.reset", "by_duration:PT1H"),
            ("share.isolation.level", "read_committed"),
            DEAD_LETTERS[0],
            DEAD_LETTERS[1],
        ],
    );
    lab.run("produce t", "a\n");
    until_local_start(&lab, 1, 1);
    let mut producer = lab.background("produce t --transactional-id x");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"aborted\n")
        .unwrap();
    lab.run(
        "consume t --from-beginning -n 2 --isolation read_uncommitted",
        "",
    );
    lab.run("produce t --transactional-id x", "b\n");
    finish(producer, b"");
    until_local_start(&lab, 1, 5);
    lab.crash_and_restart(1);
    let mut one = Member::join(&lab, 1, "one");
    assert_eq!(one.take(1), "a1");
    assert_eq!(counts(&lab).unwrap().0[0], 0);
    assert_eq!(one.take(1), "b1");
    assert_eq!(one.acknowledge(0, &[REJECT]), ErrorCode::None);
    assert_eq!(lab.run("consume dlq.t --from-beginning -n 1", ""), "a\n");
}

#[test]
fn offsets_that_compaction_has_removed_are_not_lent() {
    let lab = Lab::with(SETTINGS);
    lab.run("topic create t -p 1 -c cleanup.policy=compact -c segment.ms=1 -c min.cleanable.dirty.ratio=0", "");
    configure(&lab, &[EARLIEST]);
    lab.run(
        "produce t --key-separator :",
        "x:old\n1:a\nx:old\n2:b\nx:old\n",
    );
    lab.run("produce t -k x", "c\n");
    until("the old values are removed", || {
        lab.run("produce t -k y", "later\n");
        !lab.run("consume t --from-beginning --exit", "")
            .contains("old")
    });
    let mut one = Member::join(&lab, 1, "one");
    for (offset, record) in [(1, "a1"), (3, "b1"), (5, "c1")] {
        assert_eq!(one.take(1), record);
        let [start, _, lent, _] = counts(&lab).unwrap().0;
        assert_eq!((start, lent), (offset, 1));
        assert_eq!(one.acknowledge(offset, &[ACCEPT]), ErrorCode::None);
    }
}

#[test]
fn a_group_writes_no_dead_letter_to_the_topic_of_the_record() {
    let lab = lab(&[EARLIEST, (DEAD_LETTERS[0].0, "t")], &["a"]);
    let mut one = Member::join(&lab, 1, "one");
    one.take(1);
    one.acknowledge(0, &[REJECT]);
    await_counts(&lab, [1, 0, 0, 1]);
}

fn leader(lab: &Lab) -> i32 {
    let request = MetadataRequest {
        topics: None,
        ..Default::default()
    };
    let running = lab.running();
    let ask = || {
        lab.connect(running[0]).call(12, &request, |it| {
            it.topics
                .iter()
                .find(|it| it.name.as_deref() == Some("t"))
                .map_or(-1, |it| it.partitions[0].leader_id)
        })
    };
    until_answer(ask, |id| running.contains(id))
}

#[test]
fn c5_the_progress_outlives_the_leader() {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &[
            SETTINGS[0],
            "errors.deadletterqueue.auto.create.topics.enable=true",
        ],
    );
    // The coordinator never leads the partition, so the saves cross the network.
    let last = coordinator(&lab);
    create(&lab, &[last % 3 + 1, (last + 1) % 3 + 1, last], &[]);
    lab.run("produce t", "a\nb\nc\nd\n");
    configure(&lab, &[EARLIEST, DEAD_LETTERS[0], DEAD_LETTERS[1]]);
    let first = leader(&lab);
    assert_ne!(first, coordinator(&lab), "the saves must cross the network");
    let mut one = Member::join(&lab, first, "one");
    assert_eq!(one.take(4), "a1 b1 c1 d1");
    assert_eq!(
        Member::join(&lab, first % 3 + 1, "two").fetch(1, 0).error,
        ErrorCode::NotLeaderOrFollower
    );
    assert_eq!(
        one.acknowledge(1, &[ACCEPT, REJECT, RELEASE]),
        ErrorCode::None
    );
    lab.kill(first);
    let mut one = Member::join(&lab, leader(&lab), "one");
    assert_eq!(one.take(2), "a1 d2");
    await_counts(&lab, [0, 2, 2, 1]);
    assert!(
        lab.run("consume dlq.t --from-beginning --exit", "")
            .starts_with("c\n")
    );
}

#[test]
fn a_queue_that_waits_for_a_stopped_coordinator_is_reported() {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &[
            "offsets.topic.num.partitions=1",
            "offsets.topic.replication.factor=1",
        ],
    );
    lab.run("cluster health --wait --brokers 3", "");
    let stopped = coordinator(&lab);
    let leader = stopped % 3 + 1;
    create(&lab, &[leader], &[]);
    configure(&lab, &[("share.auto.offset.reset", "earliest")]);
    lab.run("produce t", "a\nb\n");
    let mut member = Member::join(&lab, leader, "m");
    assert_eq!(member.take(1), "a1");

    lab.stop(stopped);
    member.fetch(1, 100);
    lab.until_problem("queue-stalled", "group:g");
    lab.start_all();
    lab.until_cured("queue-stalled");
}
