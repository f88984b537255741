//! Deleted topics that are kept, restored and purged. The proof `cluster/deleted-topic-is-restored`
//! does this under load.

use std::fs;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::produce::{PartitionProduceData, ProduceRequest, TopicProduceData};
use ottla::wire::records::Records;
use ottla_storage::time::WallMillis;
use serde_json::json;

use crate::lab::records::idempotent;
use crate::lab::{Lab, until};

impl Lab {
    fn fill_with(&self, records: &str) {
        self.run("topic create t -p 1", "");
        self.run("produce t", records);
    }

    /// Sends the first batch of one idempotent producer, with one record of this time.
    fn produce_first(&self, topic: &str, timestamp: WallMillis) -> ErrorCode {
        let records = Some(Records::Shared(idempotent(7, 0, None, timestamp).into()));
        let request = ProduceRequest {
            acks: -1,
            timeout_ms: 10_000,
            topic_data: vec![TopicProduceData {
                name: topic.into(),
                partition_data: vec![PartitionProduceData { index: 0, records }],
                ..TopicProduceData::default()
            }],
            ..ProduceRequest::default()
        };
        self.connect(1).call(11, &request, |it| {
            it.responses[0].partition_responses[0].error_code
        })
    }

    fn read_all(&self, topic: &str) -> String {
        self.run(&format!("consume {topic} --from-beginning --exit"), "")
    }

    fn until_no_files(&self, id: i32) {
        until("the files of the topic are removed", || {
            let mut entries = fs::read_dir(self.data(id)).unwrap();
            entries.all(|entry| {
                let name = entry.unwrap().file_name().into_string().unwrap();
                !name.starts_with("t-") && !name.starts_with("t~")
            })
        });
    }
}

/// Whatever the disk of the machine holds, nothing is purged early.
const ANY_DISK: &str = "delete.topic.retention.free.percent=0";

#[test]
fn topics_of_one_name_are_restored_and_purged_one_by_one() {
    let lab = Lab::with(&[ANY_DISK]);
    for records in ["first\n", "second\n"] {
        lab.fill_with(records);
        let deleted = lab.json("topic delete t --yes");
        assert!(deleted["topics"][0]["kept_until_ms"].is_i64(), "{deleted}");
    }
    lab.fill_with("third\n");
    let kept = lab.json("topic deleted");
    let id = |at: usize| kept["topics"][at]["topic_id"].as_str().unwrap();
    lab.try_run("topic restore t", "")
        .assert_failed(&["--id", id(0), id(1)]);
    let restore = format!("topic restore t --id {}", id(1));
    lab.try_run(&restore, "")
        .assert_failed(&["already exists", "--as", "producers and consumers"]);
    lab.run(&format!("{restore} --as old"), "");
    assert_eq!(lab.read_all("old"), "first\n");
    assert_eq!(lab.read_all("t"), "third\n");

    lab.run("topic alter t --set delete.protection=true", "");
    let refused = lab.try_run("topic delete t --yes", "");
    assert!(refused.code() == 1 && refused.stdout().contains("delete.protection"));
    lab.run("topic alter t --set delete.protection=false", "");
    assert!(lab.run("topic delete t --yes", "").contains("until"));
    lab.run("topic purge t --yes", "");
    lab.until_no_files(1);
    assert_eq!(lab.json("topic deleted"), json!({ "topics": [] }));
    lab.try_run("topic restore t", "")
        .assert_failed(&["no deleted topic t"]);
    assert_eq!(lab.read_all("old"), "first\n");
}

#[test]
fn a_topic_goes_when_its_time_has_passed_or_its_disk_is_filling_up() {
    for setting in [
        "delete.topic.retention.ms=0",
        "delete.topic.retention.ms=200",
        "delete.topic.retention.free.percent=100",
    ] {
        let lab = Lab::with(&[setting, "log.segment.delete.delay.ms=0"]);
        // A purge must not put off the next one, or the disk would fill up meanwhile.
        for _ in 0..2 {
            lab.fill_with("a\n");
            lab.run("topic delete t --yes", "");
            lab.until_no_files(1);
            assert_eq!(lab.json("topic deleted"), json!({ "topics": [] }));
        }
    }
}

#[test]
fn a_node_that_was_down_follows_a_restoration_and_a_purge() {
    let mut lab = Lab::start_three();
    lab.run(&format!("broker config set {ANY_DISK}"), "");
    lab.fill_with("old\n");
    lab.kill(3);
    lab.run("topic delete t --yes", "");
    lab.fill_with("new\n");
    lab.run("topic restore t --as old", "");
    assert_eq!(lab.read_all("old"), "old\n");
    lab.start_all();
    for (topic, records) in [("t", "new\n"), ("old", "old\n")] {
        until("all replicas are in sync", || lab.whole(topic).is_some());
        let segment = format!("{topic}-0/00000000000000000000.log");
        let bytes = |id| fs::read(lab.data(id).join(&segment)).unwrap();
        assert_eq!(bytes(3), bytes(1));
        assert_eq!(lab.read_all(topic), records);
    }
    lab.kill(3);
    lab.run("topic delete t --yes", "");
    lab.run("topic purge t --yes", "");
    lab.start_all();
    lab.until_no_files(3);
}

/// A producer counts from 0 for a name that is new to it. Its batch must not be acknowledged as a
/// repeat and dropped.
#[test]
fn a_restored_topic_takes_no_other_batch_for_a_repeat() {
    for (kind, repeated) in [
        ("CreateTime", ErrorCode::None),
        ("LogAppendTime", ErrorCode::OutOfOrderSequenceNumber),
    ] {
        let lab = Lab::with(&[ANY_DISK]);
        lab.run(
            &format!("topic create t -p 1 -c message.timestamp.type={kind}"),
            "",
        );
        let first = ottla::clock::wall();
        assert_eq!(lab.produce_first("t", first), ErrorCode::None);
        lab.run("topic delete t --yes", "");
        lab.run("topic restore t --as u", "");
        assert_eq!(lab.read_all("u"), "\n");
        let later = WallMillis::from_millis(first.as_millis() + 1);
        assert_eq!(
            lab.produce_first("u", later),
            ErrorCode::OutOfOrderSequenceNumber
        );
        assert_eq!(lab.produce_first("u", first), repeated);
    }
}
