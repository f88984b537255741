//! `ottla find` and `ottla top` against a real node.

use std::fmt::Write as _;

use serde_json::{Value, json};

use crate::lab::{Lab, until_answer};

fn offsets(found: &Value) -> Vec<i64> {
    let records = found["records"].as_array().unwrap().iter();
    records
        .map(|record| record["offset"].as_i64().unwrap())
        .collect()
}

#[test]
fn find_pages_through_what_matches_in_both_directions() {
    let lab = Lab::start();
    lab.run("topic create t", "");
    let lines = (0..300).fold(String::new(), |mut lines, n| {
        writeln!(
            lines,
            "k{}|{{\"n\":{n},\"user\":{{\"id\":{}}}}}",
            n % 100,
            n % 7
        )
        .unwrap();
        lines
    });
    lab.run("produce t -K | -z zstd --batch-size 1KiB", &lines);
    assert_eq!(offsets(&lab.json("find t -n 2")), [299, 298]);
    let first = lab.json("find t --key k5 -n 2");
    assert_eq!(
        (offsets(&first), &first["has_more"]),
        (vec![205, 105], &json!(true))
    );
    let rest = lab.json(&format!(
        "find t --key k5 -n 2 --resume {}",
        first["resume"].as_str().unwrap()
    ));
    assert_eq!(
        (offsets(&rest), &rest["has_more"]),
        (vec![5], &json!(false))
    );
    assert_eq!(
        offsets(&lab.json("find t --field user.id=3 --offset 280")),
        [283, 290, 297]
    );
    assert_eq!(
        offsets(&lab.json("find t --text K99 --offset start")),
        [99, 199, 299]
    );
    let late = lab.try_run("find t --key none --within 0ms --json", "");
    assert!(late.stdout().contains(r#""timed_out": true"#));
    lab.try_run("find t -p 1", "")
        .assert_failed(&["there is no partition 1"]);
}

#[test]
fn top_tells_sizes_rates_and_who_is_behind() {
    let lab = Lab::for_groups();
    lab.run("topic create t -p 2", "");
    lab.run(
        "group reset-offsets g --topic t --to-earliest --execute",
        "",
    );
    let topic = || lab.json("top topics t")["topics"][0].clone();
    assert_eq!(topic()["records_in"], 0.0);
    let write_and_look = || {
        lab.run("produce t -p 1", "a\nb\n");
        topic()
    };
    let busy = until_answer(write_and_look, |row| row["records_in"].as_f64() > Some(0.0));
    assert!(busy["bytes"].as_u64() > Some(0) && busy["bytes_in"].as_f64() > Some(0.0));
    let written = lab.json("topic offsets t")["partitions"][1]["offset"].clone();
    let group = until_answer(
        || lab.json("top groups")["groups"][0].clone(),
        |group| group["lag"] == written,
    );
    assert_eq!(
        (&group["worst"]["topic"], &group["worst"]["partition"]),
        (&json!("t"), &json!(1))
    );
    let table = lab.run("top", "");
    assert!(
        ["TOPIC", "LEADER", "ottla-cli", "t-1"]
            .iter()
            .all(|word| table.contains(word)),
        "{table}"
    );
}

#[test]
fn a_topics_partitions_come_before_its_settings() {
    let lab = Lab::for_groups();
    lab.run("topic create t", "");
    let described = lab.run("topic describe t", "");
    let headings = described.split("\n\n").filter_map(|it| it.lines().next());
    assert_eq!(
        headings.collect::<Vec<_>>(),
        ["SUMMARY", "PARTITIONS", "CONFIGS"]
    );
}
