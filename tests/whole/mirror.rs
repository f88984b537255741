//! Mirrors between two ottla clusters. The proofs in `tests/proofs/migration` have Kafka as the
//! source.

mod access;
mod complete;
mod contradictions;
mod copying;
mod groups;
mod problems;
mod promotion;
mod reversal;
mod standby;
mod stops;

use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use ottla::wire::own_client;
use ottla::wire::records::Records;
use serde_json::Value;

use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, copy_directory, until_answer};

const SMALL: [&str; 2] = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];

/// A node with these further settings.
fn node(settings: &[&str]) -> Lab {
    Lab::with(&[&SMALL, settings].concat())
}

/// A source whose topic `t` has the records `a` and `b`.
fn source() -> Lab {
    let source = node(&[]);
    source.run("topic create t -p 1", "");
    source.run("produce t", "a\nb\n");
    source
}

fn create(source: &Lab, flags: &str) -> String {
    format!(
        "mirror create m --source {} --sync-interval 1s {flags}",
        source.address(1)
    )
    .trim_end()
    .to_owned()
}

/// A node whose mirror `m` has caught up.
fn mirror_of(source: &Lab) -> Lab {
    let target = node(&[]);
    target.run(&create(source, ""), "");
    target.run("mirror status m --wait --within 1m", "");
    target
}

/// Copies the disk of the stopped node, and starts it again.
fn take_snapshot(lab: &mut Lab) {
    lab.stop(1);
    copy_directory(&lab.data(1), &lab.path("snapshot"));
    lab.start_all();
}

/// The node starts in the same leader epochs as it did after [`take_snapshot`].
fn roll_back(lab: &mut Lab) {
    lab.kill(1);
    lab.wipe(1);
    copy_directory(&lab.path("snapshot"), &lab.data(1));
    lab.start_all();
}

/// The status of `m`, whether it is healthy or not.
fn status(lab: &Lab) -> Value {
    let all: Value = serde_json::from_str(&lab.try_run("mirror status m --json", "").stdout())
        .unwrap_or_default();
    all["mirrors"][0].clone()
}

/// Waits until a field of the first partition has this value, and returns the partition's status.
#[track_caller]
fn await_partition(lab: &Lab, field: &str, value: impl Into<Value>) -> Value {
    let value = value.into();
    until_answer(
        || status(lab)["topics"][0]["partitions"][0].clone(),
        |it| it[field] == value,
    )
}

/// What a `read_committed` consumer gets from `t`.
fn read(lab: &Lab) -> String {
    lab.try_run(
        "consume t --from-beginning -e --isolation read_committed",
        "",
    )
    .stdout()
}

#[track_caller]
fn await_records(lab: &Lab, expected: &str) {
    until_answer(|| read(lab), |records| records == expected);
}

/// The bytes of the batches at the start of `t`.
fn batches(lab: &Lab) -> Vec<u8> {
    let partitions = vec![FetchPartition {
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    }];
    let topics = vec![FetchTopic {
        topic: "t".into(),
        partitions,
        ..FetchTopic::default()
    }];
    lab.connect(1).named(own_client::CLIENT_ID).call(
        12,
        &FetchRequest {
            topics,
            ..FetchRequest::default()
        },
        |response| {
            let records = response.responses[0].partitions[0].records.as_ref();
            records.and_then(Records::as_slice).unwrap().to_vec()
        },
    )
}

fn commit(lab: &Lab, offset: i64) {
    lab.run(
        &format!("group reset-offsets g --topic t --to-offset {offset} --execute"),
        "",
    );
}

fn committed(lab: &Lab) -> Value {
    let all: Value = serde_json::from_str(&lab.try_run("group describe g --json", "").stdout())
        .unwrap_or_default();
    all["groups"][0]["partitions"][0]["committed_offset"].clone()
}

fn guarded() -> Lab {
    node(&[AUTHORIZER, "super.users=User:ANONYMOUS"])
}

#[track_caller]
fn run_all(lab: &Lab, lines: &[&str]) {
    for line in lines {
        lab.run(line, "");
    }
}

/// Waits until the mirror `m` has everything that its source has now.
#[track_caller]
fn verified(lab: &Lab) {
    lab.run("mirror status m --wait --within 1m", "");
    lab.run("mirror verify m", "");
}

/// `question` is a user, an operation and a resource.
#[track_caller]
fn allows(lab: &Lab, question: &str) -> bool {
    let done = lab.try_run(&format!("acl check {question}"), "");
    assert!(
        done.code() == 0 || (done.stdout() + &done.stderr()).contains("denied"),
        "{}",
        done.stderr()
    );
    done.code() == 0
}

#[track_caller]
fn assert_has(text: &str, parts: &[&str]) {
    for part in parts {
        assert!(text.contains(part), "{part} is not in {text}");
    }
}

/// Returns whether the cluster has gone to feature level 15.
pub(crate) fn downgrade(lab: &Lab) -> bool {
    let update = FeatureUpdateKey {
        feature: "ottla.version".into(),
        max_version_level: 15,
        upgrade_type: 2,
        ..FeatureUpdateKey::default()
    };
    let request = UpdateFeaturesRequest {
        feature_updates: vec![update],
        ..UpdateFeaturesRequest::default()
    };
    lab.connect(1)
        .call(2, &request, |it| !it.error_code.is_error())
}
