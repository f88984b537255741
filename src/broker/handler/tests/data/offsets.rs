//! Tests of `ListOffsets`, `OffsetForLeaderEpoch`, `DeleteRecords` and `DescribeLogDirs`.

use ottla_controller::command::{Assignment, CreateTopics};
use ottla_controller::testing::registration;
use ottla_metadata::PartitionIndex;
use ottla_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use ottla_wire::messages::describe_log_dirs::DescribeLogDirsRequest;
use ottla_wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::produce::produce;
use super::*;
use crate::request::partitions::{self, TopicNameOrId, await_leader_view};

async fn list_offset(client: &Client, version: i16, timestamp: i64) -> (ErrorCode, i64, i32) {
    let request = ListOffsetsRequest {
        replica_id: -1,
        topics: vec![ListOffsetsTopic {
            name: "t".into(),
            partitions: vec![ListOffsetsPartition {
                timestamp,
                ..Default::default()
            }],
        }],
        ..ListOffsetsRequest::default()
    };
    let bytes = client.call(&request, version).await;
    let response = decode_response::<ListOffsetsRequest<'_>>(&bytes, version);
    let found = &response.topics[0].partitions[0];
    (found.error_code, found.offset, found.leader_epoch)
}

#[test]
fn list_offsets_resolves_special_timestamps_in_every_version() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        assert_eq!(list_offset(&client, 1, -1).await, (ErrorCode::None, 0, -1));
        produce(&world, &client, 9, &batch_of(3, 10)).await;
        for version in 1..=11 {
            let epoch = if version >= 4 { 0 } else { -1 };
            assert_eq!(
                list_offset(&client, version, -1).await,
                (ErrorCode::None, 3, epoch)
            );
            assert_eq!(
                list_offset(&client, version, -2).await,
                (ErrorCode::None, 0, epoch)
            );
            assert_eq!(
                list_offset(&client, version, 0).await,
                (ErrorCode::None, 0, epoch)
            );
            let future = clock::wall().as_millis() + 1_000_000;
            assert_eq!(
                list_offset(&client, version, future).await,
                (ErrorCode::None, -1, -1)
            );
            for (timestamp, since, offset) in [(-3, 7, 0), (-4, 8, 0), (-5, 9, -1), (-6, 11, -1)] {
                let (code, found, _) = list_offset(&client, version, timestamp).await;
                let expected = if version >= since {
                    (ErrorCode::None, offset)
                } else {
                    (ErrorCode::UnsupportedVersion, -1)
                };
                assert_eq!(
                    (code, found),
                    expected,
                    "version {version}, timestamp {timestamp}"
                );
            }
        }
    });
}

/// Reading an empty partition needs no disk space, because its log is created only for the first
/// record.
#[test]
fn list_offsets_succeeds_for_an_empty_partition_even_if_the_disk_is_full() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        world.disk.limit_space(Some(0));
        assert_eq!(
            list_offset(&world.client(), 5, -1).await,
            (ErrorCode::None, 0, 0)
        );
    });
}

#[test]
fn list_offsets_rejects_a_duplicate_partition() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let partition = ListOffsetsPartition {
            timestamp: -1,
            ..Default::default()
        };
        let request = ListOffsetsRequest {
            replica_id: -1,
            topics: vec![ListOffsetsTopic {
                name: "t".into(),
                partitions: vec![partition.clone(), partition],
            }],
            ..ListOffsetsRequest::default()
        };
        let bytes = world.client().call(&request, 5).await;
        let response = decode_response::<ListOffsetsRequest<'_>>(&bytes, 5);
        let codes: Vec<_> = response.topics[0]
            .partitions
            .iter()
            .map(|p| p.error_code)
            .collect();
        assert_eq!(codes, [ErrorCode::InvalidRequest; 2]);
    });
}

#[test]
fn only_a_known_leader_epoch_has_an_end_offset() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(3, 10)).await;
        for version in 2..=4 {
            for (current, asked, expected) in [
                (-1, 0, (ErrorCode::None, 0, 3)),
                (0, 0, (ErrorCode::None, 0, 3)),
                (-1, -1, (ErrorCode::None, -1, -1)),
                (-1, 7, (ErrorCode::None, -1, -1)),
                (7, 0, (ErrorCode::UnknownLeaderEpoch, -1, -1)),
            ] {
                let request = OffsetForLeaderEpochRequest {
                    topics: vec![OffsetForLeaderTopic {
                        topic: "t".into(),
                        partitions: vec![OffsetForLeaderPartition {
                            partition: 0,
                            current_leader_epoch: current,
                            leader_epoch: asked,
                        }],
                    }],
                    ..OffsetForLeaderEpochRequest::default()
                };
                let bytes = client.call(&request, version).await;
                let response = decode_response::<OffsetForLeaderEpochRequest<'_>>(&bytes, version);
                let found = &response.topics[0].partitions[0];
                let found = (found.error_code, found.leader_epoch, found.end_offset);
                assert_eq!(found, expected, "version {version}, epoch {asked}");
            }
        }
    });
}

async fn delete_records_before(client: &Client, version: i16, offset: i64) -> (ErrorCode, i64) {
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "t".into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset,
            }],
        }],
        timeout_ms: 10_000,
    };
    let bytes = client.call(&request, version).await;
    let response = decode_response::<DeleteRecordsRequest<'_>>(&bytes, version);
    let found = &response.topics[0].partitions[0];
    (found.error_code, found.low_watermark)
}

#[test]
fn records_are_deleted_up_to_the_high_watermark() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(10, 10)).await;
        for (version, offset, expected) in [
            (0, 3, (ErrorCode::None, 3)),
            (1, 2, (ErrorCode::None, 3)),
            (2, 11, (ErrorCode::OffsetOutOfRange, -1)),
            (2, -2, (ErrorCode::OffsetOutOfRange, -1)),
            (2, -1, (ErrorCode::None, 10)),
        ] {
            assert_eq!(
                delete_records_before(&client, version, offset).await,
                expected,
                "offset {offset}"
            );
        }
        assert_eq!(list_offset(&client, 5, -2).await.1, 10);
    });
}

#[test]
fn delete_records_is_refused_for_a_compact_only_topic() {
    with_test_node(&[("log.cleanup.policy", "compact")], |world| async move {
        world.create_topic("t", 1).await;
        assert_eq!(
            delete_records_before(&world.client(), 2, 0).await,
            (ErrorCode::PolicyViolation, -1)
        );
    });
}

#[test]
fn log_directories_report_their_sizes() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 2).await;
        let client = world.client();
        let batch = batch_of(10, 10);
        produce(&world, &client, 9, &batch).await;
        for version in 1..=5 {
            let request = DescribeLogDirsRequest { topics: None };
            let bytes = client.call(&request, version).await;
            let response = decode_response::<DescribeLogDirsRequest<'_>>(&bytes, version);
            let [dir] = response.results.as_slice() else {
                panic!("{response:?}")
            };
            assert_eq!((dir.error_code, &*dir.log_dir), (ErrorCode::None, "/data0"));
            let sizes: Vec<_> = dir.topics[0]
                .partitions
                .iter()
                .map(|partition| (partition.partition_index, partition.partition_size))
                .collect();
            let written = i64::try_from(batch.len()).unwrap();
            assert_eq!(sizes, [(0, written), (1, 0)], "version {version}");
        }
    });
}

/// KIP-207: a new leader's high watermark may be lower than the previous leader's.
/// A consumer that reset its position to the lower offset would move backwards.
#[test]
fn a_new_leader_reports_no_end_offset_until_earlier_epochs_are_committed() {
    with_test_node(&[("min.insync.replicas", "2")], |world| async move {
        let controller = &world.broker.admin.controller;
        testing::join(controller, registration(2)).await;
        let mut command = CreateTopics::with_defaults("t");
        command.topics[0].assignments = vec![Assignment {
            partition: 0,
            brokers: vec![1, 2],
        }];
        let created = controller.create_topics(command).await;
        created.unwrap()[0].as_ref().unwrap();
        let client = world.client();
        let records = batch_of(3, 10);
        let ask = produce::request("t", world.topic_id("t"), 1, &records);
        client.call(&ask, 9).await;
        assert_eq!(list_offset(&client, 5, -1).await, (ErrorCode::None, 0, 0));
        // Fence broker 2, so that the ISR is below `min.insync.replicas` and nothing is committed.
        // Then get broker 1 re-elected. Its new leader epoch starts at offset 3, above the high
        // watermark.
        world.set_broker_state(2, BrokerState::Fenced).await;
        world.set_local_broker_state(BrokerState::Fenced).await;
        world.set_local_broker_state(BrokerState::Unfenced).await;
        for (version, code) in [
            (4, ErrorCode::LeaderNotAvailable),
            (5, ErrorCode::OffsetNotAvailable),
            (11, ErrorCode::OffsetNotAvailable),
        ] {
            assert_eq!(list_offset(&client, version, -1).await, (code, -1, -1));
            assert_eq!(list_offset(&client, version, -2).await.0, ErrorCode::None);
        }
    });
}

/// Regression: a broker lost and regained a partition's leadership. The new leader epoch reached
/// the broker's metadata before it reached the replica. The replica then reported its old end
/// offset, which could be below the offset that the interim leader had reported.
#[test]
fn a_reelected_leader_does_not_answer_from_its_old_epoch() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(3, 10)).await;
        let image = world.broker.metadata.image();
        let topic = image.topics().by_name("t").unwrap();
        let replicas = &world.broker.replicas;
        let replica = replicas.find(topic.id(), PartitionIndex::ZERO).unwrap();
        let cx = world.context(ApiKey::ListOffsets, 5);
        let next = ottla_storage::LeaderEpoch::from(2_u16);
        let mut led = std::pin::pin!(await_leader_view(&cx, &replica, next));
        let some_time = Duration::from_millis(30);
        let early = tokio::time::timeout(some_time, &mut led).await;
        assert!(early.is_err(), "{early:?}");
        world.set_local_broker_state(BrokerState::Fenced).await;
        world.set_local_broker_state(BrokerState::Unfenced).await;
        // The partition has no leader between fencing and unfencing. If the lookup failed at that
        // moment, repeat the lookup.
        let led = match led.await {
            Ok(led) => led,
            Err(code) => {
                assert_eq!(code, ErrorCode::NotLeaderOrFollower);
                partitions::find_leader_view(&cx, TopicNameOrId::Name("t"), 0, -1)
                    .await
                    .unwrap()
            }
        };
        assert_eq!(led.state.leader_epoch, next);
    });
}

/// As in Kafka, a follower checks the request's leader epoch first, so an epoch error takes
/// precedence over `NOT_LEADER_OR_FOLLOWER`. A follower returns an offset only to a debugging tool,
/// which sends replica id -2.
#[test]
fn a_follower_returns_offsets_only_to_debugging_tools() {
    with_test_node(&[], |world| async move {
        let controller = &world.broker.admin.controller;
        testing::join(controller, registration(2)).await;
        let mut command = CreateTopics::with_defaults("t");
        command.topics[0].assignments = vec![Assignment {
            partition: 0,
            brokers: vec![1, 2],
        }];
        controller.create_topics(command).await.unwrap()[0]
            .as_ref()
            .unwrap();
        // Fence broker 1 briefly, so that broker 2 becomes the leader in epoch 1.
        world.set_local_broker_state(BrokerState::Fenced).await;
        world.set_local_broker_state(BrokerState::Unfenced).await;
        let client = world.client();
        for (replica_id, current_leader_epoch, code) in [
            (-1, 0, ErrorCode::FencedLeaderEpoch),
            (-1, 1, ErrorCode::NotLeaderOrFollower),
            (-1, 2, ErrorCode::UnknownLeaderEpoch),
            (-2, 1, ErrorCode::None),
            (-2, 2, ErrorCode::UnknownLeaderEpoch),
        ] {
            let partitions = vec![ListOffsetsPartition {
                timestamp: -1,
                current_leader_epoch,
                ..Default::default()
            }];
            let topics = vec![ListOffsetsTopic {
                name: "t".into(),
                partitions,
            }];
            let request = ListOffsetsRequest {
                replica_id,
                topics,
                ..ListOffsetsRequest::default()
            };
            let bytes = client.call(&request, 5).await;
            let response = decode_response::<ListOffsetsRequest<'_>>(&bytes, 5);
            let found = &response.topics[0].partitions[0];
            let offset = if code.is_error() { -1 } else { 0 };
            assert_eq!((found.error_code, found.offset), (code, offset));
            if code.is_error() {
                let partitions = vec![OffsetForLeaderPartition {
                    current_leader_epoch,
                    ..Default::default()
                }];
                let topics = vec![OffsetForLeaderTopic {
                    topic: "t".into(),
                    partitions,
                }];
                let request = OffsetForLeaderEpochRequest {
                    topics,
                    ..Default::default()
                };
                let bytes = client.call(&request, 4).await;
                let response = decode_response::<OffsetForLeaderEpochRequest<'_>>(&bytes, 4);
                assert_eq!(response.topics[0].partitions[0].error_code, code);
            }
        }
    });
}
