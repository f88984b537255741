//! Tests of pipelined replication, in which a follower has several fetches in flight.

use std::pin::pin;

use ottla_wire::messages::fetch::{FetchGrant, FetchPartition, FetchRequest};

use super::fetch::{assert_waiting, partition_at_offset, record_bytes_per_partition, request};
use super::*;

/// A follower with a fetch session for partition 0 of topic "t". The partition starts with one
/// record.
struct Follower {
    client: Client,
    fetch_request: FetchRequest<'static>,
}

impl Follower {
    async fn new(world: &TestNode, bytes: i32) -> Self {
        world.create_topic("t", 1).await;
        world.append().await;
        let mut fetch_request = request(
            world,
            vec![FetchPartition {
                stream_id: 1,
                ..partition_at_offset(0, 1)
            }],
        );
        (
            fetch_request.replica_state.replica_id,
            fetch_request.session_epoch,
        ) = (1, 0);
        fetch_request.grant = FetchGrant {
            fetch_count: 8,
            bytes,
            in_flight: 0,
        };
        let client = world.client();
        fetch_request.session_id =
            decode_response::<FetchRequest<'_>>(&client.call(&fetch_request, 18).await, 18)
                .session_id;
        fetch_request.max_wait_ms = 600_000;
        Self {
            client,
            fetch_request,
        }
    }

    fn fetch(
        &mut self,
        in_flight: i32,
        stream_id: i32,
        offset: i64,
    ) -> impl Future<Output = RequestOutcome> + use<> {
        self.fetch_request.session_epoch += 1;
        self.fetch_request.grant.in_flight = in_flight;
        self.fetch_request.topics[0].partitions[0] = FetchPartition {
            stream_id,
            ..partition_at_offset(0, offset)
        };
        await_outcome(self.client.start_request(&self.fetch_request, 18))
    }
}

/// Returns `(stream id, offset at which the read started, number of batches)` for the first
/// partition of a fetch response. Pipelined fetches with the same stream id each continue where the
/// previous one ended.
fn stream_position_and_batch_count(answer: RequestOutcome) -> (i32, i64, usize) {
    let bytes = answer.unwrap().unwrap();
    let response = decode_response::<FetchRequest<'_>>(&bytes, 18);
    let stream = &response.responses[0].partitions[0].stream;
    (
        stream.id,
        stream.offset,
        record_bytes_per_partition(&response)[0].1 / batch_of(1, 10).len(),
    )
}

#[test]
fn pipelined_fetches_return_consecutive_batches_until_the_stream_id_changes() {
    with_test_node(&[], |world| async move {
        let mut follower = Follower::new(&world, 1 << 20).await;
        let fetches = [0, 1, 2].map(|in_flight| follower.fetch(in_flight, 1, 1));
        for (offset, fetch) in (1..).zip(fetches) {
            let mut fetch = pin!(fetch);
            assert_waiting(&mut fetch).await;
            world.append().await;
            assert_eq!(stream_position_and_batch_count(fetch.await), (1, offset, 1));
        }
        assert_eq!(
            stream_position_and_batch_count(follower.fetch(0, 2, 2).await),
            (2, 2, 2)
        );
    });
}

#[test]
fn pipelined_fetches_wait_while_unconfirmed_bytes_fill_the_window() {
    with_test_node(&[], |world| async move {
        let mut follower = Follower::new(&world, 10).await;
        let [first, second] = [0, 1].map(|in_flight| follower.fetch(in_flight, 1, 1));
        world.append().await;
        assert_eq!(stream_position_and_batch_count(first.await), (1, 1, 1));
        world.append().await;
        let mut second = pin!(second);
        assert_waiting(&mut second).await;
        let _third = follower.fetch(1, 1, 2);
        assert_eq!(stream_position_and_batch_count(second.await), (1, 2, 1));
    });
}
