//! A compacted topic on a node: small segments are cleaned while clients write and read.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fs;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::records::Records;
use ottla_storage::batch::{BatchBuilder, Batches, NewRecord};
use rustix::process::Signal;

use crate::lab::client::Client;
use crate::lab::records::{create_topic, produce};
use crate::lab::run::signal;
use crate::lab::{IDS, Lab, PATIENCE, assert_says, until};

const KEYS: usize = 7;

fn keyed(number: usize) -> Vec<u8> {
    let key = format!("key {}", number % KEYS);
    let value = number.to_string();
    let mut builder = BatchBuilder::new();
    let padding = vec![b'x'; 40_000];
    let record = NewRecord {
        timestamp: wall(),
        key: Some(key.as_bytes()),
        value: Some(value.as_bytes()),
        headers: &[(b"padding", Some(&padding))],
    };
    builder.append(&record).unwrap();
    builder.build().unwrap()
}

/// The records of partition 0 from its start to its high watermark, whatever offsets are missing.
fn read_all(client: &mut Client, topic: &str) -> Vec<(i64, String, String)> {
    let mut found = Vec::new();
    let mut next = 0;
    loop {
        let partition = FetchPartition {
            fetch_offset: next,
            partition_max_bytes: 1 << 20,
            ..FetchPartition::default()
        };
        let topic = FetchTopic {
            topic: Cow::Borrowed(topic),
            partitions: vec![partition],
            ..FetchTopic::default()
        };
        let request = FetchRequest {
            max_bytes: 1 << 24,
            topics: vec![topic],
            ..FetchRequest::default()
        };
        let high_watermark = client.call(12, &request, |answer| {
            let partition = &answer.responses[0].partitions[0];
            assert_eq!(partition.error_code, ErrorCode::None);
            let records = partition.records.as_ref().and_then(Records::as_slice);
            for batch in Batches::new(records.unwrap_or_default()).map_while(Result::ok) {
                assert!(batch.is_crc_valid());
                next = batch.header().next_offset().get();
                for record in &batch.records(1 << 26).unwrap() {
                    let record = record.unwrap();
                    let text =
                        |bytes: Option<&[u8]>| String::from_utf8(bytes.unwrap().to_vec()).unwrap();
                    let key = text(record.key);
                    let value = text(record.value);
                    found.push((record.offset.get(), key, value));
                }
            }
            partition.high_watermark
        });
        if next == high_watermark {
            return found;
        }
    }
}

fn latest(found: &[(i64, String, String)]) -> BTreeMap<String, String> {
    let pairs = found
        .iter()
        .map(|(_, key, value)| (key.clone(), value.clone()));
    pairs.collect()
}

#[test]
fn the_latest_value_of_each_key_is_served_throughout() {
    let mut lab = Lab::with(&[
        "log.cleanup.policy=compact",
        "log.segment.bytes=1048576",
        "log.cleaner.backoff.ms=20",
        "log.cleaner.min.cleanable.ratio=0.01",
        "log.segment.delete.delay.ms=100",
        "log.retention.check.interval.ms=200",
    ]);
    assert_eq!(create_topic(&mut lab.connect(1), "t"), ErrorCode::None);
    let mut count = 0;
    for round in 0..3 {
        let mut client = lab.connect(1);
        let mut wanted = BTreeMap::new();
        for _ in 0..120 {
            assert_eq!(
                produce(&mut client, "t", -1, &keyed(count)).0,
                ErrorCode::None
            );
            count += 1;
            if count % 20 == 0 {
                let from = count.saturating_sub(KEYS);
                wanted = (from..count)
                    .map(|number| (format!("key {}", number % KEYS), number.to_string()))
                    .collect();
                assert_eq!(latest(&read_all(&mut client, "t")), wanted);
            }
        }
        assert!(
            lab.node(1)
                .says(&["cleaned a log", "records_dropped"], PATIENCE)
        );
        // A read of it takes a few milliseconds: the cleaner has some tens of seconds.
        let is_small = (0..5000).any(|_| read_all(&mut client, "t").len() < 60);
        assert!(is_small, "round {round} drops too little");
        let found = read_all(&mut client, "t");
        assert_eq!(latest(&found), wanted);
        assert!(found.is_sorted_by(|a, b| a.0 < b.0), "S2");
        signal(lab.node(1).id(), Signal::USR1);
        let counted = ["log cleaner since the start", "uncleanable_partitions=0"];
        assert!(lab.node(1).says(&counted, PATIENCE));
        if round == 0 {
            lab.crash_and_restart(1);
        } else {
            lab.stop_and_restart(1);
        }
        assert_eq!(latest(&read_all(&mut lab.connect(1), "t")), wanted);
    }
}

/// Regression: on a share whose files belong to root, the first compaction stopped the node.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_node_that_may_not_set_file_times_compacts() {
    let mut lab = Lab::alone().with_machines();
    lab.set_machine(1, "foreign-files", 1);
    let settings = [
        "log.cleanup.policy=compact",
        "log.segment.bytes=1048576",
        "log.cleaner.backoff.ms=20",
    ];
    lab.listen("PLAINTEXT", &settings);
    let mut client = lab.connect(1);
    assert_eq!(create_topic(&mut client, "t"), ErrorCode::None);
    for number in 0..30 {
        let (error, _) = produce(&mut client, "t", -1, &keyed(number));
        assert_eq!(error, ErrorCode::None);
    }
    assert_says(lab.node(1), &["refuses to set the time"]);
    assert_says(lab.node(1), &["cleaned a log", "records_dropped"]);
    let found = read_all(&mut client, "t");
    assert!(found.len() < 30);
    assert_eq!(latest(&found).len(), KEYS);
}

/// Whether a segment of `t-0` on this node has these bytes. `None` if a file was replaced
/// meanwhile.
fn stores(lab: &Lab, id: i32, text: &str) -> Option<bool> {
    let mut is_found = false;
    for entry in fs::read_dir(lab.data(id).join("t-0")).ok()? {
        let path = entry.ok()?.path();
        if path.extension().is_some_and(|it| it == "log") {
            is_found |= String::from_utf8_lossy(&fs::read(path).ok()?).contains(text);
        }
    }
    Some(is_found)
}

/// R10. A tombstone stayed until more was written, and in the active segment it was never seen.
/// Only the log's last record may wait for a later write.
#[test]
fn an_idle_topic_loses_its_tombstones_on_all_replicas_after_a_restart() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["log.cleaner.backoff.ms=50"]);
    lab.run("cluster health --wait --brokers 3", "");
    let settings = "-c cleanup.policy=compact -c segment.ms=500 -c delete.retention.ms=500";
    lab.run(
        &format!("topic create t --replication-factor 3 {settings}"),
        "",
    );
    lab.run(
        "produce t -K : --null-on-empty",
        "deleted:value\nkept:value\ndeleted:\nlast:\n",
    );
    let settings = [
        "log.cleaner.backoff.ms=50",
        "log.retention.check.interval.ms=200",
    ];
    lab.listen("PLAINTEXT", &settings);
    for id in IDS {
        until("the deleted key is gone", || {
            stores(&lab, id, "deleted") == Some(false) && stores(&lab, id, "kept") == Some(true)
        });
    }
    let keys = lab.run("consume t --from-beginning --exit -f %k,", "");
    assert_eq!(keys.trim(), "kept,last,");
    lab.run("produce t -K :", "later:value\n");
    for id in IDS {
        until("the last tombstone is gone", || {
            stores(&lab, id, "last") == Some(false)
        });
    }
}
