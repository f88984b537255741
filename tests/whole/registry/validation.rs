//! Topics that require valid schema ids.

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;

use super::register;
use crate::lab::problems::Health as _;
use crate::lab::records::{batch, consume, idempotent, produce};
use crate::lab::{Lab, until};
use crate::repair::create;

#[test]
fn a_topic_takes_only_the_ids_of_its_subject() {
    let lab = Lab::start();
    lab.run(
        "topic create t -p 1 -c confluent.value.schema.validation=true",
        "",
    );
    for (subject, name) in [
        ("t-value", "One"),
        ("Two", "Two"),
        ("t-Three", "Three"),
        ("t-key", "Four"),
    ] {
        register(&lab, 1, subject, name);
    }
    let mut client = lab.connect(1);
    let mut accepted = Vec::new();
    let value = |id: u8| format!("\0\0\0\0{}", char::from(id));
    for (strategy, valid) in [("Topic", 1), ("Record", 2), ("TopicRecord", 3)] {
        lab.run(&format!("topic alter t --set \
            confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.{strategy}NameStrategy"), "");
        for second in (1..=5)
            .map(value)
            .chain(["plain".to_owned(), String::new()])
        {
            let expected = if second == value(valid) {
                ErrorCode::None
            } else {
                ErrorCode::InvalidRecord
            };
            assert_eq!(
                produce(&mut client, "t", -1, &batch(&[&value(valid), &second])).0,
                expected,
                "{strategy} {second:?}"
            );
        }
        accepted.extend([value(valid), value(valid)]);
    }
    assert_eq!(consume(&mut client, "t"), accepted);

    lab.run(
        "topic alter t --set confluent.key.schema.validation=true",
        "",
    );
    let refused = lab.try_run("produce t --key k", &value(3));
    let said = refused.stderr();
    assert_eq!(refused.code(), 1, "{said}");
    assert!(said.contains("The key has no schema id"), "{said}");
    assert!(said.contains("add `--key-schema t-key`"), "{said}");
    // A record without a key needs no id there. This batch is too large for a data core to look
    // into.
    let large = "x".repeat(600_000);
    lab.run("produce t --compression zstd", &(value(3) + &large));
    lab.try_run("produce t --compression zstd", &(value(9) + &large))
        .assert_failed(&["Schema 9 not found"]);
}

#[test]
fn a_later_batch_does_not_overtake_one_that_waits_for_the_registry() {
    let mut lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    lab.run(
        "topic create _schemas -p 1 -r 1 -c cleanup.policy=compact -c schema.registry.managed=true",
        "",
    );
    let number = |it: &serde_json::Value| i32::try_from(it.as_i64().unwrap()).unwrap();
    let registry =
        number(&lab.json("topic describe _schemas")["topics"][0]["partitions"][0]["leader"]);
    let leader = registry % 3 + 1;
    create(
        &lab,
        &[leader],
        &[("confluent.value.schema.validation", "true")],
    );
    let id = number(&register(&lab, leader, "t-value", "One")["id"]);
    let first = idempotent(7, 0, Some(&[&[0][..], &id.to_be_bytes()].concat()), wall());
    // A null needs no answer from the registry.
    let second = idempotent(7, 1, None, wall());

    lab.stop(registry);
    let mut client = lab.connect(leader);
    let mut send = |batch: &[u8]| produce(&mut client, "t", -1, batch);
    assert_eq!(
        [send(&first).0, send(&second).0],
        [ErrorCode::NotEnoughReplicas; 2]
    );
    lab.spawn(registry);
    until("the first batch is written", || {
        send(&first) == (ErrorCode::None, 0)
    });
    assert_eq!(send(&second), (ErrorCode::None, 1));
}

#[test]
fn health_names_the_topics_whose_ids_nobody_can_confirm() {
    let lab = Lab::start();
    lab.run(
        "topic create t -p 1 -c confluent.value.schema.validation=true",
        "",
    );
    register(&lab, 1, "t-value", "One");
    lab.run("topic alter _schemas --set delete.protection=false", "");
    for (cause, code, cure) in [
        (
            "broker config set schema.registry.enable=false",
            ErrorCode::NotEnoughReplicas,
            "schema enable",
        ),
        (
            "topic delete _schemas --yes",
            ErrorCode::InvalidRecord,
            "topic restore _schemas",
        ),
    ] {
        lab.run(cause, "");
        lab.until_problem("schemas-not-served", "topic:t");
        assert_eq!(
            produce(&mut lab.connect(1), "t", -1, &batch(&["\0\0\0\0\x01"])).0,
            code
        );
        lab.run(cure, "");
        lab.until_cured("schemas-not-served");
    }
}
