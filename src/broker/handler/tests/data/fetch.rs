//! Tests of `Fetch`: the records that it returns, how it waits, and its sessions.

use std::pin::pin;

use ottla_controller::command::{Assignment, CreateTopics, DeleteTopics, TopicRef};
use ottla_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchResponse, FetchTopic, ForgottenTopic, PartitionData,
};
use ottla_wire::messages::produce::ProduceRequest;
use ottla_wire::records::Records;

use super::produce::produce;
use super::*;

pub(super) fn partition_at_offset(partition: i32, fetch_offset: i64) -> FetchPartition {
    FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..FetchPartition::default()
    }
}

/// Builds a fetch request for topic "t", with no wait time and no fetch session.
pub(super) fn request(world: &TestNode, partitions: Vec<FetchPartition>) -> FetchRequest<'static> {
    FetchRequest {
        max_bytes: 1 << 20,
        min_bytes: 1,
        topics: vec![FetchTopic {
            topic: "t".into(),
            topic_id: world.topic_id("t"),
            partitions,
        }],
        ..FetchRequest::default()
    }
}

async fn fetch_single_partition(
    client: &Client,
    request: &FetchRequest<'_>,
    version: i16,
) -> PartitionSummary {
    let bytes = client.call(request, version).await;
    let response = decode_response::<FetchRequest<'_>>(&bytes, version);
    assert_eq!(response.error_code, ErrorCode::None);
    PartitionSummary::of(&response.responses[0].partitions[0])
}

/// The fields of a partition's response that the tests compare.
#[derive(Clone, Debug, PartialEq, Eq)]
struct PartitionSummary {
    code: ErrorCode,
    high_watermark: i64,
    bytes: usize,
    diverging: (i32, i64),
}

impl PartitionSummary {
    fn of(data: &PartitionData<'_>) -> Self {
        let records = data.records.as_ref().and_then(Records::as_slice);
        Self {
            code: data.error_code,
            high_watermark: data.high_watermark,
            bytes: records.map_or(0, <[u8]>::len),
            diverging: (data.diverging_epoch.epoch, data.diverging_epoch.end_offset),
        }
    }
}

#[test]
fn every_fetch_version_returns_the_produced_batch() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let mut sent = batch_of(3, 50);
        assert_eq!(
            produce(&world, &client, 9, &sent).await.error_code,
            ErrorCode::None
        );
        // The leader writes its epoch into these four bytes of the batch.
        sent[12..16].copy_from_slice(&0_i32.to_be_bytes());
        for version in 4..=18 {
            let ask = request(&world, vec![partition_at_offset(0, 0)]);
            let bytes = client.call(&ask, version).await;
            let response = decode_response::<FetchRequest<'_>>(&bytes, version);
            let data = &response.responses[0].partitions[0];
            assert_eq!(
                data.records.as_ref().unwrap().as_slice(),
                Some(&sent[..]),
                "{version}"
            );
            assert_eq!((data.high_watermark, data.last_stable_offset), (3, 3));
            assert_eq!(data.aborted_transactions, None);
        }
    });
}

/// Regression: older versions named the leader without its address, and kafka-python's `poll` failed
/// if that broker had been down when the client last fetched the metadata.
#[test]
fn a_fetch_names_another_leader_only_together_with_its_address() {
    with_test_node(&[], |world| async move {
        let controller = &world.broker.admin.controller;
        testing::join(controller, testing::registration(2)).await;
        let mut command = CreateTopics::with_defaults("t");
        command.topics[0].assignments = vec![Assignment {
            partition: 0,
            brokers: vec![2],
        }];
        let created = controller.create_topics(command).await;
        created.unwrap()[0].as_ref().unwrap();
        let client = world.client();
        let ask = request(&world, vec![partition_at_offset(0, 0)]);
        for version in 12..=18 {
            let bytes = client.call(&ask, version).await;
            let response = decode_response::<FetchRequest<'_>>(&bytes, version);
            let data = &response.responses[0].partitions[0];
            assert_eq!(data.error_code, ErrorCode::NotLeaderOrFollower);
            let leader = data.current_leader.leader_id;
            let address = response.node_endpoints.first().map(|it| it.node_id);
            let expected = if version < 16 {
                (-1, None)
            } else {
                (2, Some(2))
            };
            assert_eq!((leader, address), expected, "version {version}");
        }
    });
}

/// franz-go followed such a hint in a loop, and never asked another broker.
#[test]
fn a_replaced_leader_with_outdated_metadata_does_not_name_itself() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 10)).await;
        for replica in world.broker.replicas.all() {
            replica.set_deposed(Some(ottla_storage::LeaderEpoch::ZERO));
        }
        let ask = request(&world, vec![partition_at_offset(0, 0)]);
        loop {
            let bytes = client.call(&ask, 16).await;
            let response = decode_response::<FetchRequest<'_>>(&bytes, 16);
            let data = &response.responses[0].partitions[0];
            if data.error_code == ErrorCode::NotLeaderOrFollower {
                assert_eq!(data.current_leader.leader_id, -1);
                break;
            }
            tokio::task::yield_now().await;
        }
    });
}

#[test]
fn a_fetch_is_empty_at_the_log_end_and_out_of_range_outside_the_log() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(2, 10)).await;
        for (offset, code) in [
            (2, ErrorCode::None),
            (3, ErrorCode::OffsetOutOfRange),
            (-1, ErrorCode::OffsetOutOfRange),
        ] {
            let seen = fetch_single_partition(
                &client,
                &request(&world, vec![partition_at_offset(0, offset)]),
                12,
            )
            .await;
            assert_eq!((seen.code, seen.bytes), (code, 0), "offset {offset}");
        }
    });
}

#[test]
fn a_fetch_with_a_future_leader_epoch_is_rejected() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(2, 10)).await;
        let with_epoch = |epoch, last| FetchPartition {
            current_leader_epoch: epoch,
            last_fetched_epoch: last,
            ..partition_at_offset(0, 2)
        };
        let seen =
            fetch_single_partition(&client, &request(&world, vec![with_epoch(0, 0)]), 12).await;
        assert_eq!((seen.code, seen.diverging), (ErrorCode::None, (-1, -1)));
        let seen =
            fetch_single_partition(&client, &request(&world, vec![with_epoch(1, -1)]), 12).await;
        assert_eq!(seen.code, ErrorCode::UnknownLeaderEpoch);
        // A `last_fetched_epoch` of 5 is newer than every epoch in the leader's log, so the leader
        // cannot find that epoch's end offset.
        let seen =
            fetch_single_partition(&client, &request(&world, vec![with_epoch(0, 5)]), 12).await;
        assert_eq!(seen.code, ErrorCode::OffsetOutOfRange);
    });
}

/// The first batch of a response is returned whatever its size. The size limits apply to the
/// batches after it.
#[test]
fn size_limits_do_not_apply_to_the_first_batch() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 2).await;
        let client = world.client();
        let batch = batch_of(1, 1000);
        for _ in 0..3 {
            produce(&world, &client, 9, &batch).await;
        }
        let mut second = produce::request("t", world.topic_id("t"), -1, &batch);
        second.topic_data[0].partition_data[0].index = 1;
        client.call(&second, 9).await;
        let mut ask = request(
            &world,
            vec![partition_at_offset(0, 0), partition_at_offset(1, 0)],
        );
        ask.max_bytes = 10;
        let bytes = client.call(&ask, 11).await;
        let response = decode_response::<FetchRequest<'_>>(&bytes, 11);
        let sizes: Vec<_> = response.responses[0]
            .partitions
            .iter()
            .map(|data| PartitionSummary::of(data).bytes)
            .collect();
        assert_eq!(sizes, [batch.len(), 0]);
        let two = FetchPartition {
            partition_max_bytes: i32::try_from(2 * batch.len() + 5).unwrap(),
            ..partition_at_offset(0, 0)
        };
        assert_eq!(
            fetch_single_partition(&client, &request(&world, vec![two]), 11)
                .await
                .bytes,
            2 * batch.len()
        );
    });
}

#[test]
fn a_fetch_of_only_unknown_partitions_is_answered_at_once() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let mut ask = request(&world, vec![partition_at_offset(4, 0)]);
        ask.max_wait_ms = 60_000;
        let seen = fetch_single_partition(&client, &ask, 12).await;
        assert_eq!(seen.code, ErrorCode::UnknownTopicOrPartition);
        ask.topics[0].topic_id = Uuid::from_u128(99);
        assert_eq!(
            fetch_single_partition(&client, &ask, 13).await.code,
            ErrorCode::UnknownTopicId
        );
        ask.topics[0].topic = "nobody".into();
        assert_eq!(
            fetch_single_partition(&client, &ask, 12).await.code,
            ErrorCode::UnknownTopicOrPartition
        );
    });
}

#[test]
fn a_fetch_waits_for_min_bytes() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let batch = batch_of(1, 100);
        produce(&world, &client, 9, &batch).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 1)]);
        ask.max_wait_ms = 60_000;
        ask.min_bytes = i32::try_from(2 * batch.len()).unwrap();
        let mut waiting = pin!(await_outcome(client.start_request(&ask, 11)));
        assert_waiting(&mut waiting).await;
        assert_eq!(world.broker.purgatory.parked(), 1);
        produce(&world, &client, 9, &batch).await;
        assert_waiting(&mut waiting).await;
        produce(&world, &client, 9, &batch).await;
        let bytes = waiting.await.unwrap().unwrap();
        let response = decode_response::<FetchRequest<'_>>(&bytes, 11);
        let seen = PartitionSummary::of(&response.responses[0].partitions[0]);
        assert_eq!((seen.bytes, seen.high_watermark), (2 * batch.len(), 3));
        assert_eq!(world.broker.purgatory.parked(), 0);
    });
}

/// Regression: a consumer of one idle topic and one deleted topic got an immediate response to
/// every fetch, and so never waited.
#[test]
fn an_unknown_partition_does_not_end_a_consumers_wait() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let batch = batch_of(1, 100);
        produce(&world, &client, 9, &batch).await;
        for version in [12, 17] {
            let mut ask = request(
                &world,
                vec![partition_at_offset(0, 1), partition_at_offset(4, 0)],
            );
            ask.max_wait_ms = 60_000;
            ask.topics.insert(
                0,
                FetchTopic {
                    topic: "gone".into(),
                    topic_id: Uuid::from_u128(99),
                    partitions: vec![partition_at_offset(0, 0)],
                },
            );
            assert_waiting(&mut pin!(await_outcome(
                client.start_request(&ask, version)
            )))
            .await;
            // In contrast, an offset that is out of range ends the wait at once.
            ask.topics[1].partitions[0].fetch_offset = 7;
            let bytes = client.call(&ask, version).await;
            let response = decode_response::<FetchRequest<'_>>(&bytes, version);
            let partitions = response.responses.iter().flat_map(|t| &t.partitions);
            let codes: Vec<_> = partitions.map(|data| data.error_code).collect();
            let unknown = if version < 13 {
                ErrorCode::UnknownTopicOrPartition
            } else {
                ErrorCode::UnknownTopicId
            };
            assert_eq!(
                codes,
                [
                    unknown,
                    ErrorCode::OffsetOutOfRange,
                    ErrorCode::UnknownTopicOrPartition
                ]
            );
        }
    });
}

/// Regression: a follower learned of a new topic before the leader did. The leader held the
/// follower's fetch, waiting for records in other partitions. This delayed the first
/// acknowledgements in the new topic.
#[test]
fn a_follower_fetch_with_an_unknown_topic_is_answered_at_once() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 100)).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 1)]);
        (ask.replica_id, ask.max_wait_ms) = (1, 600_000);
        assert_waiting(&mut pin!(await_outcome(client.start_request(&ask, 13)))).await;
        ask.topics.push(FetchTopic {
            topic_id: Uuid::from_u128(99),
            partitions: vec![partition_at_offset(0, 0)],
            ..FetchTopic::default()
        });
        assert!(matches!(client.start_request(&ask, 13), Reply::Ready(_)));
    });
}

/// Polls a request for a short time, and asserts that it does not complete.
pub(super) async fn assert_waiting(waiting: &mut (impl Future<Output = RequestOutcome> + Unpin)) {
    let some_time = Duration::from_millis(30);
    assert!(
        tokio::time::timeout(some_time, waiting).await.is_err(),
        "it did not wait"
    );
}

#[test]
fn a_fetch_returns_less_than_min_bytes_after_max_wait() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let batch = batch_of(1, 100);
        produce(&world, &client, 9, &batch).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 0)]);
        ask.max_wait_ms = 20;
        ask.min_bytes = 10_000;
        assert_eq!(
            fetch_single_partition(&client, &ask, 11).await.bytes,
            batch.len()
        );
    });
}

/// Regression: one partition whose log could not be opened delayed every fetch by 2 s, even if
/// `min_bytes` were available. A delayed follower fetch in turn delayed the acknowledgements to
/// producers of the other partitions. Later the closed log had no error and a high watermark of -1,
/// so a job that read up to the high watermark ended early.
#[test]
fn a_closed_log_does_not_delay_the_other_partitions() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 2).await;
        let client = world.client();
        let batch = batch_of(1, 100);
        produce(&world, &client, 9, &batch).await;
        // Do not await before the fetch is answered: the I/O task could then run and open the log
        // of partition 1.
        let mut ask = request(
            &world,
            vec![partition_at_offset(0, 0), partition_at_offset(1, 0)],
        );
        ask.max_wait_ms = 60_000;
        let reply = client.start_request(&ask, 11);
        assert!(matches!(reply, Reply::Ready(_)), "{reply:?}");
        let bytes = await_outcome(reply).await.unwrap().unwrap();
        let response = decode_response::<FetchRequest<'_>>(&bytes, 11);
        let [full, closed] = &response.responses[0].partitions[..] else {
            panic!("{response:?}");
        };
        assert_eq!(PartitionSummary::of(full).bytes, batch.len());
        assert_eq!(closed.error_code, ErrorCode::NotLeaderOrFollower);
    });
}

/// A consumer that would get an empty response waits briefly for a log to open. A follower does not
/// wait.
#[test]
fn a_consumer_waits_for_a_log_to_open_but_a_follower_does_not() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let mut ask = request(&world, vec![partition_at_offset(0, 0)]);
        let consumer = client.start_request(&ask, 11);
        assert!(matches!(consumer, Reply::Waiting(_)), "{consumer:?}");
        ask.replica_id = 1;
        let follower = client.start_request(&ask, 11);
        assert!(matches!(follower, Reply::Ready(_)), "{follower:?}");
        let bytes = await_outcome(consumer).await.unwrap().unwrap();
        let response = decode_response::<FetchRequest<'_>>(&bytes, 11);
        let code = response.responses[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::None, "it was opened meanwhile");
    });
}

#[test]
fn a_waiting_fetch_is_answered_when_the_node_stops() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 100)).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 1)]);
        ask.max_wait_ms = 60_000;
        let mut waiting = pin!(await_outcome(client.start_request(&ask, 11)));
        assert_waiting(&mut waiting).await;
        world.broker.purgatory.close();
        assert!(waiting.await.unwrap().is_some());
    });
}

/// Simulates the topic's deletion by deleting its only replica.
#[test]
fn deleting_a_topic_completes_a_waiting_fetch() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 100)).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 1)]);
        ask.max_wait_ms = 60_000;
        let mut waiting = pin!(await_outcome(client.start_request(&ask, 11)));
        assert_waiting(&mut waiting).await;
        let image = world.broker.metadata.image();
        let topic = image.topics().by_name("t").unwrap().id();
        let partition = ottla_metadata::PartitionIndex::ZERO;
        world.broker.replicas.delete(
            &[ottla_replica::ReplicaKey { topic, partition }],
            ottla_replica::request::Refusal::Gone,
            |_| None,
        );
        let bytes = waiting.await.unwrap().unwrap();
        let response = decode_response::<FetchRequest<'_>>(&bytes, 11);
        let code = response.responses[0].partitions[0].error_code;
        assert_eq!(code, ErrorCode::UnknownTopicOrPartition);
    });
}

/// Returns `(partition index, bytes of records)` for each partition in a response.
pub(super) fn record_bytes_per_partition(response: &FetchResponse<'_>) -> Vec<(i32, usize)> {
    let partitions = response
        .responses
        .iter()
        .flat_map(|topic| &topic.partitions);
    partitions
        .map(|data| (data.partition_index, PartitionSummary::of(data).bytes))
        .collect()
}

#[test]
fn an_incremental_fetch_lists_only_changed_partitions() {
    for version in [12, 17] {
        with_test_node(&[], |world| async move {
            world.create_topic("t", 2).await;
            let client = world.client();
            let mut ask = request(
                &world,
                vec![partition_at_offset(0, 0), partition_at_offset(1, 0)],
            );
            (ask.session_id, ask.session_epoch) = (0, 0);
            let bytes = client.call(&ask, version).await;
            let first = decode_response::<FetchRequest<'_>>(&bytes, version);
            assert_eq!(record_bytes_per_partition(&first), [(0, 0), (1, 0)]);
            assert!(first.session_id > 0);

            let mut next = request(&world, Vec::new());
            next.topics.clear();
            (next.session_id, next.session_epoch) = (first.session_id, 1);
            let bytes = client.call(&next, version).await;
            assert_eq!(
                record_bytes_per_partition(&decode_response::<FetchRequest<'_>>(&bytes, version)),
                []
            );

            let batch = batch_of(1, 10);
            produce(&world, &client, 9, &batch).await;
            next.session_epoch = 2;
            let bytes = client.call(&next, version).await;
            let third = decode_response::<FetchRequest<'_>>(&bytes, version);
            assert_eq!(
                (record_bytes_per_partition(&third), third.session_id),
                (vec![(0, batch.len())], next.session_id)
            );

            let wrong = client.call(&next, version).await;
            let wrong = decode_response::<FetchRequest<'_>>(&wrong, version);
            assert_eq!(wrong.error_code, ErrorCode::InvalidFetchSessionEpoch);

            // Forgotten partitions are no longer read, and a session that has no partitions left is
            // closed.
            next.session_epoch = 3;
            next.forgotten_topics_data = vec![ForgottenTopic {
                topic: "t".into(),
                topic_id: world.topic_id("t"),
                partitions: vec![0, 1],
            }];
            let bytes = client.call(&next, version).await;
            assert_eq!(
                decode_response::<FetchRequest<'_>>(&bytes, version).session_id,
                0
            );
            next.session_epoch = 4;
            let gone = client.call(&next, version).await;
            let gone = decode_response::<FetchRequest<'_>>(&gone, version);
            assert_eq!(gone.error_code, ErrorCode::FetchSessionIdNotFound);
        });
    }
}

/// When a newer fetch of the same session arrives, the waiting fetch has an outdated session epoch,
/// and is refused at once.
#[test]
fn a_waiting_fetch_is_rejected_when_its_session_gets_a_newer_fetch() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 100)).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 1)]);
        (ask.session_id, ask.session_epoch) = (0, 0);
        let bytes = client.call(&ask, 17).await;
        let session_id = decode_response::<FetchRequest<'_>>(&bytes, 17).session_id;
        let mut next = request(&world, Vec::new());
        next.topics.clear();
        next.max_wait_ms = 60_000;
        (next.session_id, next.session_epoch) = (session_id, 1);
        let mut first = pin!(await_outcome(client.start_request(&next, 17)));
        assert_waiting(&mut first).await;
        next.session_epoch = 2;
        let mut second = pin!(await_outcome(client.start_request(&next, 17)));
        assert_waiting(&mut second).await;
        let bytes = first.await.unwrap().unwrap();
        let refused = decode_response::<FetchRequest<'_>>(&bytes, 17);
        assert_eq!(refused.error_code, ErrorCode::InvalidFetchSessionEpoch);
        assert_waiting(&mut second).await;
    });
}

#[test]
fn a_broker_without_a_replica_cannot_fetch_as_a_follower() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let mut ask = request(&world, vec![partition_at_offset(0, 0)]);
        ask.replica_id = 5;
        assert_eq!(
            fetch_single_partition(&client, &ask, 11).await.code,
            ErrorCode::NotLeaderOrFollower
        );
        ask.topics[0].partitions[0].current_leader_epoch = 0;
        assert_eq!(
            fetch_single_partition(&client, &ask, 11).await.code,
            ErrorCode::UnknownLeaderEpoch
        );
    });
}

/// KIP-903: a fetch with an old broker epoch was sent before the follower restarted, so it may no
/// longer describe the follower's log.
#[test]
fn a_fetch_with_a_stale_broker_epoch_is_refused() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 10)).await;
        let dirs = world.broker.replicas.directories().iter();
        let again = ottla_controller::command::RegisterBroker {
            incarnation: ottla_metadata::Incarnation(Uuid::from_u128(9)),
            directories: dirs.map(|dir| dir.id()).collect(),
            ..testing::registration(1)
        };
        let old = world
            .broker
            .metadata
            .image()
            .brokers()
            .find(to_broker_id(1))
            .unwrap()
            .epoch;
        let now = testing::join(&world.broker.admin.controller, again).await;
        assert!(now > old);
        for (epoch, code) in [
            (old, ErrorCode::NotLeaderOrFollower),
            (now, ErrorCode::None),
        ] {
            let mut ask = request(&world, vec![partition_at_offset(0, 1)]);
            ask.replica_state.replica_id = 1;
            ask.replica_state.replica_epoch = epoch.get();
            assert_eq!(fetch_single_partition(&client, &ask, 17).await.code, code);
        }
    });
}

/// KIP-516: a client that reads or writes a topic by id never reaches a newer topic with the same
/// name.
#[test]
fn an_old_topic_id_does_not_reach_a_recreated_topic() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 13, &batch_of(1, 100)).await;
        let mut ask = request(&world, vec![partition_at_offset(0, 0)]);
        (ask.session_id, ask.session_epoch) = (0, 0);
        let bytes = client.call(&ask, 17).await;
        let session_id = decode_response::<FetchRequest<'_>>(&bytes, 17).session_id;
        let old = world.topic_id("t");
        let delete = DeleteTopics {
            topics: vec![TopicRef::Name("t".to_owned())],
            now: clock::latest(),
        };
        let controller = &world.broker.admin.controller;
        controller.delete_topics(delete).await.unwrap()[0]
            .as_ref()
            .unwrap();
        world.create_topic("t", 1).await;
        produce(&world, &client, 13, &batch_of(2, 100)).await;
        let anew = request(&world, vec![partition_at_offset(0, 0)]);
        assert_ne!(anew.topics[0].topic_id, old);
        assert_eq!(
            fetch_single_partition(&client, &anew, 17).await.code,
            ErrorCode::None
        );
        // Fetch the old id, first without a session and then in the session that contains the old
        // topic.
        (ask.session_id, ask.session_epoch) = (0, -1);
        let found = fetch_single_partition(&client, &ask, 17).await;
        assert_eq!((found.code, found.bytes), (ErrorCode::UnknownTopicId, 0));
        (ask.session_id, ask.session_epoch) = (session_id, 1);
        ask.topics.clear();
        let found = fetch_single_partition(&client, &ask, 17).await;
        assert_eq!((found.code, found.bytes), (ErrorCode::UnknownTopicId, 0));
        // A session that uses topic ids cannot switch to topic names.
        ask.session_epoch = 2;
        let bytes = client.call(&ask, 12).await;
        let refused = decode_response::<FetchRequest<'_>>(&bytes, 12);
        assert_eq!(refused.error_code, ErrorCode::FetchSessionTopicIdError);
        let records = batch_of(1, 1);
        let late = produce::request("t", old, 1, &records);
        let bytes = client.call(&late, 13).await;
        let answer = decode_response::<ProduceRequest<'_>>(&bytes, 13);
        let code = answer.responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::UnknownTopicId);
    });
}
