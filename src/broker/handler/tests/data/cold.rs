//! Tests of fetches of cold records, which were not written recently. Such records are read on
//! another thread than the connection's.

use std::pin::pin;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_replica::view::View;
use ottla_wire::messages::fetch::FetchRequest;
use ottla_wire::messages::produce::ProduceRequest;
use ottla_wire::records::Records;

use super::fetch::{assert_waiting, partition_at_offset, request};
use super::*;

async fn produce_to_partition(world: &TestNode, index: i32, batch: &[u8]) {
    let mut request = produce::request("t", world.topic_id("t"), -1, batch);
    request.topic_data[0].partition_data[0].index = index;
    let bytes = world.client().call(&request, 9).await;
    let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
    assert_eq!(
        response.responses[0].partition_responses[0].error_code,
        ErrorCode::None
    );
}

/// Makes a partition of "t" treat its records as not recently written, as it does after ten seconds
/// without a write.
fn mark_records_as_not_recent(world: &TestNode, index: i32) {
    let topic = TopicId::new(world.topic_id("t"));
    let index = PartitionIndex::from_wire(index).unwrap();
    let view = world
        .broker
        .replicas
        .find(topic, index)
        .unwrap()
        .view_owned();
    let View::Led(led) = &*view else {
        panic!("not led");
    };
    led.log.distrust();
}

/// The size of each partition's records in a fetch response, in bytes.
async fn await_fetched_bytes_per_partition(
    answer: impl Future<Output = RequestOutcome>,
) -> Vec<usize> {
    let bytes = answer.await.unwrap().unwrap();
    let response = decode_response::<FetchRequest<'_>>(&bytes, 12);
    let partitions = response.responses[0].partitions.iter();
    let records = partitions.map(|it| it.records.as_ref().and_then(Records::as_slice));
    records.map(|it| it.unwrap().len()).collect()
}

/// Regression: the connection's thread verified small amounts of old records itself, and so blocked
/// on the disk once per partition.
#[test]
fn a_fetch_moves_to_another_thread_once_it_reaches_old_records() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 4).await;
        let batch = batch_of(1, 100);
        for index in 0..4 {
            produce_to_partition(&world, index, &batch).await;
        }
        mark_records_as_not_recent(&world, 1);
        let mut ask = request(
            &world,
            (0..4).map(|index| partition_at_offset(index, 0)).collect(),
        );
        ask.max_bytes = i32::try_from(3 * batch.len()).unwrap();
        let reply = world.client().start_request(&ask, 12);
        assert!(matches!(reply, Reply::Waiting(_)), "{reply:?}");
        let size = batch.len();
        assert_eq!(
            await_fetched_bytes_per_partition(await_outcome(reply)).await,
            [size, size, size, 0]
        );

        let at_end = request(&world, vec![partition_at_offset(1, 1)]);
        let reply = world.client().start_request(&at_end, 12);
        assert!(matches!(reply, Reply::Ready(_)), "{reply:?}");
    });
}

#[test]
fn an_append_wakes_a_fetch_that_read_less_than_min_bytes_from_disk() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let batch = batch_of(1, 100);
        produce_to_partition(&world, 0, &batch).await;
        mark_records_as_not_recent(&world, 0);
        let mut ask = request(&world, vec![partition_at_offset(0, 0)]);
        ask.max_wait_ms = i32::MAX;
        ask.min_bytes = i32::try_from(2 * batch.len()).unwrap();
        let mut waiting = pin!(await_outcome(world.client().start_request(&ask, 12)));
        assert_waiting(&mut waiting).await;
        produce_to_partition(&world, 0, &batch).await;
        assert_eq!(
            await_fetched_bytes_per_partition(waiting).await,
            [2 * batch.len()]
        );
    });
}
