//! Topics that require valid schema ids.

use ottla::wire::error_code::ErrorCode;

use super::register;
use crate::lab::Lab;
use crate::lab::records::{batch, consume, produce};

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
    let (mut client, mut accepted) = (lab.connect(1), Vec::new());
    let value = |id: u8| format!("\0\0\0\0{}", char::from(id));
    for (strategy, valid) in [("Topic", 1), ("Record", 2), ("TopicRecord", 3)] {
        lab.run(&format!("topic alter t --set confluent.value.subject.name.strategy=io.confluent.kafka.serializers.subject.{strategy}NameStrategy"), "");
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
    lab.try_run("produce t --key k", &value(3))
        .assert_failed(&["The key has no schema id"]);
    // A record without a key needs no id there. This batch is too large for a data core to look into.
    let large = "x".repeat(600_000);
    lab.run("produce t --compression zstd", &(value(3) + &large));
    lab.try_run("produce t --compression zstd", &(value(9) + &large))
        .assert_failed(&["Schema 9 not found"]);
}
