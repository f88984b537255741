//! A key stays in its partition, and a search shows its true value.

use serde_json::Value;

use super::GROUPS;
use crate::lab::Lab;
use crate::lab::transaction::Transactor;

fn customers(value: &str) -> String {
    let lines: Vec<_> = (0..12)
        .map(|n| format!("{{\"key\":\"customer-{n}\",\"value\":{value}}}\n"))
        .collect();
    lines.concat()
}

/// A compacted topic whose keys are where librdkafka puts them.
fn written_by_librdkafka() -> Lab {
    let lab = Lab::start();
    lab.run("topic create t -p 6 -c cleanup.policy=compact", "");
    lab.run(
        "produce t --input json --partitioner crc32",
        &customers("1"),
    );
    lab
}

fn found(lab: &Lab, search: &str, field: &str) -> Vec<Value> {
    let report = lab.json(&format!("find t {search}"));
    let records = report["records"].as_array().unwrap().iter();
    records.map(|it| it[field].clone()).collect()
}

#[test]
fn a_tombstone_goes_where_the_values_of_its_key_are() {
    let lab = written_by_librdkafka();
    lab.try_run("produce t --input json", &customers("null"))
        .assert_said(0, &["this uses --partitioner crc32"]);
    for n in 0..12 {
        let partitions = found(&lab, &format!("-k customer-{n}"), "partition");
        assert_eq!(partitions, [partitions[0].clone(), partitions[0].clone()]);
    }
}

#[test]
fn keys_in_two_partitions_get_warnings() {
    let lab = written_by_librdkafka();
    let chosen = "produce t --input json --partitioner murmur2";
    assert!(
        !lab.try_run(chosen, &customers("null"))
            .stderr()
            .contains("hash")
    );
    let warned = (0..12).filter(|n| {
        let search = format!("-k customer-{n}");
        let partitions = found(&lab, &search, "partition");
        let said = lab.try_run(&format!("find t {search} -n 1"), "").stderr();
        let is_warned = said.contains("the key is in the partitions");
        assert_eq!(is_warned, partitions[0] != partitions[1], "{said}");
        is_warned
    });
    assert!(warned.count() > 6);
    lab.try_run("produce t -k another", "a")
        .assert_said(0, &["warning: a key may go to another partition"]);
}

#[test]
fn a_search_leaves_out_aborted_records_and_marks_open_ones() {
    let lab = Lab::with(GROUPS);
    lab.run("topic create t", "");
    let write = |id, value| {
        let mut writer = Transactor::start(&lab, id);
        writer.begin();
        writer.write(value);
        writer
    };
    // Beyond an open transaction, the broker does not name the aborted ones.
    for (id, value) in [("a", "aborted"), ("b", "open"), ("c", "aborted later")] {
        write(id, value);
        if value != "open" {
            lab.run(&format!("txn abort {id} --yes"), "");
        }
    }
    write("d", "committed").commit();
    lab.run("produce t", "plain");
    crate::lab::until_answer(
        || found(&lab, "-o start", "transaction"),
        |marks| *marks == ["open".into(), Value::Null, Value::Null],
    );
    assert_eq!(
        found(&lab, "-o start", "value"),
        ["open", "committed", "plain"]
    );
    assert_eq!(
        found(&lab, "--isolation read_uncommitted", "value").len(),
        5
    );
    assert!(
        lab.run("find t", "")
            .contains("open (transaction still open)")
    );
}

#[test]
fn a_search_that_runs_out_of_time_without_a_match_fails() {
    let lab = written_by_librdkafka();
    lab.try_run("find t -k absent --within 0ms", "")
        .assert_said(1, &["a match may exist"]);
    lab.try_run("find t -k absent", "")
        .assert_said(0, &["no match"]);
    lab.try_run("find t -n 2", "")
        .assert_said(0, &["there may be more"]);
}
