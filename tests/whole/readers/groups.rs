//! Groups whose consumers cannot go on.

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use ottla::wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla::wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};

use crate::backups::{back_up, lab_with};
use crate::lab::{Lab, assert_says, until_answer};
use crate::repair::fill;

const WAITS: ErrorCode = ErrorCode::CoordinatorLoadInProgress;

/// aiokafka reads only the partitions' errors. It found no offset, and skipped to the end.
#[test]
fn a_restore_repeats_its_error_for_each_partition_of_an_offset_fetch() {
    let lab = lab_with(&["offsets.topic.num.partitions=1"]);
    fill(&lab, &[1]);
    lab.run(
        "group reset-offsets g --topic t --to-offset 10 --execute",
        "",
    );
    back_up(&lab);
    lab.run(
        "broker config set remote.log.manager.fetch.max.bytes.per.second=1000",
        "",
    );
    lab.try_run("backup restore t --as copy --within 1s", "")
        .assert_failed(&["--within"]);

    let mut client = lab.connect(1);
    let single = OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: "copy".into(),
            partition_indexes: vec![0],
        }]),
        ..OffsetFetchRequest::default()
    };
    for version in 2..=7 {
        let errors = client.call(version, &single, |it| {
            [it.error_code, it.topics[0].partitions[0].error_code]
        });
        assert_eq!(errors, [WAITS; 2], "version {version}");
    }
    let several = OffsetFetchRequest {
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "copy".into(),
                partition_indexes: vec![0],
                ..OffsetFetchRequestTopics::default()
            }]),
            ..OffsetFetchRequestGroup::default()
        }],
        ..OffsetFetchRequest::default()
    };
    let errors = client.call(8, &several, |it| {
        let group = &it.groups[0];
        [group.error_code, group.topics[0].partitions[0].error_code]
    });
    assert_eq!(errors, [WAITS; 2]);
}

/// librdkafka only says that the group does not exist.
#[test]
fn the_node_logs_why_a_group_is_not_converted() {
    let lab = Lab::with(&[
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
        "group.consumer.migration.policy=disabled",
    ]);
    lab.run("produce t", "a\n");
    lab.run(
        "group reset-offsets g --topic t --to-earliest --execute",
        "",
    );
    let mut client = lab.connect(1);
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 60_000,
        rebalance_timeout_ms: 60_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            ..JoinGroupRequestProtocol::default()
        }],
        ..JoinGroupRequest::default()
    };
    assert_eq!(client.call(3, &join, |it| it.error_code), ErrorCode::None);
    let heartbeat = ConsumerGroupHeartbeatRequest {
        group_id: "g".into(),
        rebalance_timeout_ms: 60_000,
        subscribed_topic_names: Some(vec!["t".into()]),
        topic_partitions: Some(Vec::new()),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    until_answer(
        || client.call(0, &heartbeat, |it| it.error_code),
        |code| *code == ErrorCode::GroupIdNotFound,
    );
    assert_says(lab.node(1), &["group=g", "group.consumer.migration.policy"]);
}
