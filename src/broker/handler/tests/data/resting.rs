//! Tests of *resting* partitions. A partition is resting if the client has read it to the end and
//! it has not changed since. A fetch must not read such a partition again until it changes.

use std::pin::pin;

use ottla_controller::command::{DeleteTopics, TopicRef};
use ottla_wire::messages::fetch::FetchRequest;

use super::fetch::{assert_waiting, partition_at_offset, record_bytes_per_partition, request};
use super::produce::produce;
use super::*;

/// The number of fetches that a test sends first, so that the logs are open and later fetches skip
/// the unchanged partitions.
const WARM_UP_FETCH_COUNT: usize = 4;

/// A consumer of the three partitions of `t`, with or without a session.
struct Consumer {
    client: Client,
    fetch_request: FetchRequest<'static>,
}

impl Consumer {
    async fn create_topic_and_warm_up(world: &TestNode, has_session: bool) -> Self {
        world.create_topic("t", 3).await;
        let mut fetch_request = request(
            world,
            (0..3).map(|index| partition_at_offset(index, 0)).collect(),
        );
        fetch_request.session_epoch = if has_session { 0 } else { -1 };
        let client = world.client();
        let mut consumer = Self {
            client,
            fetch_request,
        };
        for _ in 0..WARM_UP_FETCH_COUNT {
            consumer.fetch().await;
        }
        consumer
    }

    async fn fetch(&mut self) -> Bytes {
        let bytes = self.client.call(&self.fetch_request, 17).await;
        let session_id = decode_response::<FetchRequest<'_>>(&bytes, 17).session_id;
        if session_id != 0 {
            self.fetch_request.topics.clear();
            self.fetch_request.session_id = session_id;
            self.fetch_request.session_epoch += 1;
        }
        bytes
    }
}

fn decode_record_bytes_per_partition(bytes: &Bytes) -> Vec<(i32, usize)> {
    record_bytes_per_partition(&decode_response::<FetchRequest<'_>>(bytes, 17))
}

/// The total number of partition reads that fetches have made.
fn partition_read_count(world: &TestNode) -> u64 {
    world.broker.replicas.counters().traffic.total.fetches.get()
}

#[test]
fn a_fetch_looks_only_at_the_partitions_that_have_changed() {
    for has_session in [true, false] {
        with_test_node(&[], |world| async move {
            let mut consumer = Consumer::create_topic_and_warm_up(&world, has_session).await;
            let others: &[_] = if has_session { &[] } else { &[(1, 0), (2, 0)] };
            let before = partition_read_count(&world);
            consumer.fetch().await;
            assert_eq!(partition_read_count(&world), before);
            let batch = batch_of(1, 10);
            produce(&world, &world.client(), 9, &batch).await;
            let expected = [&[(0, batch.len())], others].concat();
            assert_eq!(
                decode_record_bytes_per_partition(&consumer.fetch().await),
                expected
            );
            assert_eq!(partition_read_count(&world), before + 1);
        });
    }
}

#[test]
fn appending_to_an_idle_partition_wakes_a_waiting_fetch() {
    for has_session in [true, false] {
        with_test_node(&[], |world| async move {
            let mut consumer = Consumer::create_topic_and_warm_up(&world, has_session).await;
            let batch = batch_of(1, 100);
            consumer.fetch_request.max_wait_ms = 600_000;
            consumer.fetch_request.min_bytes = i32::try_from(batch.len() + 1).unwrap();
            let mut waiting = pin!(await_outcome(
                consumer.client.start_request(&consumer.fetch_request, 17)
            ));
            for _ in 0..2 {
                assert_waiting(&mut waiting).await;
                produce(&world, &world.client(), 9, &batch).await;
            }
            let bytes = waiting.await.unwrap().unwrap();
            assert_eq!(
                decode_record_bytes_per_partition(&bytes)[0],
                (0, 2 * batch.len())
            );
        });
    }
}

#[test]
fn a_full_fetch_reports_an_idle_partition_without_reading_it() {
    with_test_node(&[], |world| async move {
        let mut consumer = Consumer::create_topic_and_warm_up(&world, false).await;
        produce(&world, &world.client(), 9, &batch_of(2, 10)).await;
        consumer.fetch_request.topics[0].partitions[0].fetch_offset = 2;
        let looked_at = consumer.fetch().await;
        let before = partition_read_count(&world);
        let repeated = consumer.fetch().await;
        assert_eq!(partition_read_count(&world), before);
        let [looked_at, repeated] =
            [&looked_at, &repeated].map(|bytes| decode_response::<FetchRequest<'_>>(bytes, 17));
        assert_eq!(repeated, looked_at);
        assert_eq!(repeated.responses[0].partitions[0].last_stable_offset, 2);
    });
}

#[test]
fn deleting_an_idle_topic_fails_a_waiting_fetch() {
    for has_session in [true, false] {
        with_test_node(&[], |world| async move {
            let mut consumer = Consumer::create_topic_and_warm_up(&world, has_session).await;
            consumer.fetch_request.max_wait_ms = 600_000;
            let mut waiting = pin!(await_outcome(
                consumer.client.start_request(&consumer.fetch_request, 17)
            ));
            assert_waiting(&mut waiting).await;
            let topics = vec![TopicRef::Name("t".to_owned())];
            let controller = &world.broker.admin.controller;
            let now = clock::latest();
            let deleted = controller.delete_topics(DeleteTopics { topics, now }).await;
            assert!(deleted.unwrap()[0].is_ok());
            let bytes = waiting.await.unwrap().unwrap();
            let response = decode_response::<FetchRequest<'_>>(&bytes, 17);
            let partitions = response.responses[0].partitions.iter();
            let codes: Vec<_> = partitions.map(|data| data.error_code).collect();
            assert_eq!(codes, [ErrorCode::UnknownTopicId; 3]);
        });
    }
}
