//! `ottla bench` against a whole node: what it counts is what the topic holds. Nothing here judges
//! speed.

use ottla::testing::Cluster;

use crate::lab::Lab;

#[test]
fn what_is_produced_is_counted_and_read_back() {
    let lab = Lab::embedded(&Cluster::builder());
    lab.run("topic create t -p 3", "");
    let written = lab.json("bench produce t -n 3000 --size 0,100,2KiB -z lz4");
    let read = lab.json("bench consume t");
    for report in [&written, &read] {
        assert_eq!(report["records"], 3000);
        assert_eq!(report["bytes"], 1000 * (100 + 2048));
    }
    assert!(written["latency_ms"]["p50"].as_f64() > Some(0.0));
    assert!(read["latency_ms"].is_null());
    assert_eq!(lab.json("bench consume t -n 7")["records"], 7);
}

#[test]
fn end_to_end_counts_its_own_records_and_uses_all_partitions() {
    let lab = Lab::embedded(&Cluster::builder());
    lab.run("topic create t -p 2", "");
    lab.run("produce t -p 0", "not of the benchmark\n");
    let report = lab.json("bench e2e t --rate 50 --duration 2s --size 16");
    assert_eq!(report["records"], 100);
    assert_eq!(report["bytes"], 1600);
    for partition in 0..2 {
        let offsets = lab.run(
            &format!("consume t -p {partition} -o start -e -f %o\\n"),
            "",
        );
        assert!(offsets.lines().count() > 1, "partition {partition}");
    }
}

#[test]
fn what_can_not_be_measured_is_an_error() {
    let lab = Lab::embedded(&Cluster::builder());
    lab.run("topic create t", "");
    for (line, words) in [
        ("bench consume t", "has no records"),
        ("bench produce typo", "typo"),
        ("bench produce t -d 0s --acks -1", "before its first record"),
        ("bench e2e t --size 15", "at least 16"),
        ("bench produce t --size 2MiB", "MESSAGE_TOO_LARGE"),
    ] {
        lab.try_run(line, "").assert_failed(&[words]);
    }
}
