//! Damaged logs on whole nodes: the scrubber finds the damage, other replicas repair it, and what
//! none of them has is named.
//!
//! The tests use partition 0 of the topic `t`. This file writes, damages and inspects it.

mod compaction;
mod crashes;
mod holes;
pub(crate) mod invariants;
mod requests;
mod scrub;

use std::fs;
use std::path::PathBuf;

use ottla::wire::Uuid;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::create_topics::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use ottla::wire::messages::describe_logs::{
    DescribeLogsRequest, DescribeLogsRequestTopic, DescribedLog, ScrubPass,
};
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use ottla::wire::messages::repair_logs::{RepairLogsRequest, RepairLogsRequestTopic};
use ottla_storage::batch::Batches;

use crate::lab::records::{batch, produce};
use crate::lab::{Lab, until, until_answer};

/// With one record in each batch, the log has three segments.
const RECORDS: i64 = 120;
const RECORD_BYTES: usize = 20_000;

/// The partition as a node's metadata show it.
#[derive(Debug)]
pub(crate) struct Shown {
    id: Uuid,
    pub(crate) leader: i32,
    isr: Vec<i32>,
}

pub(crate) fn shown(lab: &Lab, node: i32) -> Option<Shown> {
    let request = MetadataRequest {
        topics: Some(vec![MetadataRequestTopic {
            name: Some("t".into()),
            ..MetadataRequestTopic::default()
        }]),
        allow_auto_topic_creation: false,
        ..MetadataRequest::default()
    };
    lab.connect(node).call(12, &request, |response| {
        let topic = &response.topics[0];
        let partition = topic.partitions.first()?;
        let mut isr = partition.isr_nodes.clone();
        isr.sort_unstable();
        Some(Shown {
            id: topic.topic_id,
            leader: partition.leader_id,
            isr,
        })
    })
}

/// Waits until all running nodes show a leader and exactly these replicas in sync, and returns the
/// leader.
#[track_caller]
pub(crate) fn until_in_sync(lab: &Lab, replicas: &[i32]) -> i32 {
    let mut leader = -1;
    for node in lab.running() {
        let is_so = |it: &Shown| it.isr == replicas && replicas.contains(&it.leader);
        let found = until_answer(|| shown(lab, node), |it| it.as_ref().is_some_and(is_so));
        leader = found.unwrap().leader;
    }
    leader
}

pub(crate) fn create(lab: &Lab, replicas: &[i32], settings: &[(&str, &str)]) {
    create_named(lab, "t", replicas, settings);
    let mut sorted = replicas.to_vec();
    sorted.sort_unstable();
    until_in_sync(lab, &sorted);
}

/// Creates a topic with one partition on these brokers, and does not wait for them.
pub(crate) fn create_named(lab: &Lab, topic: &str, replicas: &[i32], settings: &[(&str, &str)]) {
    let configs = settings.iter().map(|(name, value)| CreatableTopicConfig {
        name: (*name).into(),
        value: Some((*value).into()),
    });
    let request = CreateTopicsRequest {
        topics: vec![CreatableTopic {
            name: topic.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: vec![CreatableReplicaAssignment {
                partition_index: 0,
                broker_ids: replicas.to_vec(),
            }],
            configs: configs.collect(),
        }],
        timeout_ms: 30_000,
        ..CreateTopicsRequest::default()
    };
    until("the topic is created", || {
        let code = lab
            .connect(1)
            .call(7, &request, |response| response.topics[0].error_code);
        code == ErrorCode::None
    });
}

/// Creates the topic with [`RECORDS`] records. Each value starts with the record's offset.
pub(crate) fn fill(lab: &Lab, replicas: &[i32]) {
    create(lab, replicas, &[("segment.bytes", "1048576")]);
    let mut client = lab.connect(replicas[0]);
    for offset in 0..RECORDS {
        let records = batch(&[&format!("{offset:<RECORD_BYTES$}")]);
        assert_eq!(
            produce(&mut client, "t", -1, &records),
            (ErrorCode::None, offset)
        );
    }
}

/// The offsets that the values name which a consumer receives.
pub(crate) fn consumed(lab: &Lab) -> Vec<i64> {
    let text = lab.run("consume t --from-beginning --exit", "");
    text.lines()
        .map(|line| line.trim().parse().unwrap())
        .collect()
}

pub(crate) fn all_but(missing: &[i64]) -> Vec<i64> {
    (0..RECORDS).filter(|it| !missing.contains(it)).collect()
}

fn segments(lab: &Lab, node: i32) -> Vec<PathBuf> {
    let entries = fs::read_dir(lab.data(node).join("t-0")).unwrap();
    let mut paths: Vec<_> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.retain(|path| path.extension().is_some_and(|it| it == "log"));
    paths.sort();
    paths
}

/// The bytes of a node's log. A segment that the node removes meanwhile is left out.
fn stored(lab: &Lab, node: i32) -> Vec<u8> {
    let files = segments(lab, node).into_iter();
    files
        .flat_map(|path| fs::read(path).unwrap_or_default())
        .collect()
}

/// Flips one bit in the value of each of these records. The node must be stopped, because it trusts
/// what it has just written.
pub(crate) fn damage(lab: &Lab, node: i32, offsets: &[i64]) {
    let mut count = 0;
    for path in segments(lab, node) {
        let mut bytes = fs::read(&path).unwrap();
        let mut position = 0;
        let mut places = Vec::new();
        for batch in Batches::new(&bytes).map(Result::unwrap) {
            if offsets.contains(&batch.header().base_offset().get()) {
                places.push(position + RECORD_BYTES / 2);
            }
            position += batch.header().size();
        }
        count += places.len();
        for place in places {
            bytes[place] ^= 1;
        }
        fs::write(&path, bytes).unwrap();
    }
    assert_eq!(count, offsets.len());
}

/// What a node says about its replica, once the log is open.
fn described(lab: &Lab, node: i32) -> DescribedLog {
    let request = DescribeLogsRequest {
        topics: Some(vec![DescribeLogsRequestTopic {
            topic_id: shown(lab, node).unwrap().id,
            partitions: vec![0],
        }]),
        open: true,
    };
    let ask = || {
        lab.connect(node).call(0, &request, |response| {
            response.topics[0].partitions[0].clone()
        })
    };
    until_answer(ask, |log| log.error_code == ErrorCode::None)
}

/// A node's holes: the first offset, the end, and whether they are lost.
pub(crate) fn holes(lab: &Lab, node: i32) -> Vec<(i64, i64, bool)> {
    let holes = described(lab, node).holes.into_iter();
    holes
        .map(|it| (it.start_offset, it.end_offset, it.is_lost))
        .collect()
}

/// The scheduled pass and the requested one.
fn passes(lab: &Lab, node: i32) -> (ScrubPass, ScrubPass) {
    let request = DescribeLogsRequest {
        topics: None,
        open: false,
    };
    lab.connect(node)
        .call(0, &request, |it| (it.scheduled_scrub, it.requested_scrub))
}

fn request_scrub(lab: &Lab, node: i32) {
    let request = RepairLogsRequest {
        topics: None,
        ..RepairLogsRequest::default()
    };
    let code = lab.connect(node).call(0, &request, |it| it.error_code);
    assert_eq!(code, ErrorCode::None);
}

/// Has a node scrub all its logs, and returns the finished pass.
pub(crate) fn scrub(lab: &Lab, node: i32) -> ScrubPass {
    request_scrub(lab, node);
    until_answer(|| passes(lab, node).1, |pass| !pass.is_running)
}

/// Asks a node to skip the lost offsets, and returns them or the reason for its refusal.
pub(crate) fn skip(
    lab: &Lab,
    node: i32,
    force: bool,
) -> Result<Vec<(i64, i64)>, (ErrorCode, String)> {
    let request = RepairLogsRequest {
        topics: Some(vec![RepairLogsRequestTopic {
            topic_id: shown(lab, node).unwrap().id,
            partitions: vec![0],
        }]),
        skip_lost: true,
        force,
    };
    lab.connect(node).call(0, &request, |response| {
        let log = &response.topics[0].partitions[0];
        if log.error_code.is_error() {
            let message = log.error_message.as_deref().unwrap_or_default();
            return Err((log.error_code, message.to_owned()));
        }
        Ok(log
            .skipped
            .iter()
            .map(|it| (it.start_offset, it.end_offset))
            .collect())
    })
}
