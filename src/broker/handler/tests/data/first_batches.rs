//! Tests that a producer's second batch cannot overtake a first batch that has failed before it
//! reached the replica.

use std::sync::Barrier;
use std::task::Waker;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_replica::Replica;
use ottla_replica::request::{self, AskedBy, Asker, DeleteRecords, Done, RequestError, Submission};
use ottla_storage::Offset;
use ottla_wire::messages::api_versions::ApiVersionsRequest;
use ottla_wire::messages::produce::ProduceRequest;

use super::produce::{producer_fields_with_sequence, request};
use super::*;

async fn send(world: &TestNode, sequence: i32, timeout_ms: i32) -> ErrorCode {
    let builder = BatchBuilder::new().producer(producer_fields_with_sequence(sequence));
    let records = build_batch(builder, 1, 10);
    let mut ask = request("t", Uuid::nil(), -1, &records);
    ask.timeout_ms = timeout_ms;
    let hello = ApiVersionsRequest {
        client_software_name: "librdkafka".into(),
        client_software_version: "2".into(),
        ..ApiVersionsRequest::default()
    };
    let client = world.client();
    client.call(&hello, 3).await;
    let bytes = client.call(&ask, 9).await;
    let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
    response.responses[0].partition_responses[0].error_code
}

/// The new leader refuses the second batch once. It would accept the retry, unless it learns that
/// the first batch has failed in between.
async fn assert_is_not_overtaken(world: &TestNode, fail_first_batch: impl Future<Output = ()>) {
    world.create_topic("t", 1).await;
    assert_eq!(send(world, 1, 30_000).await, ErrorCode::NotEnoughReplicas);
    fail_first_batch.await;
    assert_eq!(send(world, 1, 30_000).await, ErrorCode::NotEnoughReplicas);
    for sequence in [0, 1] {
        assert_eq!(send(world, sequence, 30_000).await, ErrorCode::None);
    }
}

#[test]
fn a_batch_that_was_refused_for_outdated_metadata_is_not_overtaken() {
    with_test_node(&[], async |world| {
        let fail_first_batch = async {
            let own = world.broker.metadata.load().version();
            world.broker.heard_of_fence(own.next());
            assert_eq!(
                send(&world, 0, 30_000).await,
                ErrorCode::NotLeaderOrFollower
            );
            world.broker.contact.record_applied_version(own.next());
        };
        assert_is_not_overtaken(&world, fail_first_batch).await;
    });
}

/// Holds up the replica between two waits at the barrier.
#[derive(Debug)]
struct SlowAsker(Barrier);

impl Asker for SlowAsker {
    fn decided(&self, _part: usize, _outcome: Result<Done, RequestError>) {
        self.0.wait();
        self.0.wait();
    }
}

/// Submits a request that changes nothing. Returns whether the queue had room for it.
fn submit_useless_request(replica: &Replica, asker: Arc<SlowAsker>) -> bool {
    let mut submission = Submission::from(request::Request::DeleteRecords(DeleteRecords {
        before: Some(Offset::MAX),
        deadline: clock::mono().saturating_add(Duration::from_mins(1)),
        by: AskedBy { asker, part: 0 },
    }));
    replica
        .poll_submit(&mut submission, Waker::noop())
        .is_ready()
}

#[test]
fn a_batch_that_timed_out_at_a_full_queue_is_not_overtaken() {
    with_test_node(&[], async |world| {
        let fail_first_batch = async {
            let topic = TopicId::new(world.topic_id("t"));
            let replica = world
                .broker
                .replicas
                .find(topic, PartitionIndex::ZERO)
                .unwrap();
            let slow = Arc::new(SlowAsker(Barrier::new(2)));
            let holder = std::thread::spawn({
                let replica = replica.clone();
                let slow = slow.clone();
                move || submit_useless_request(&replica, slow)
            });
            slow.0.wait();
            let quick = Arc::new(SlowAsker(Barrier::new(1)));
            while submit_useless_request(&replica, quick.clone()) {}
            let code = send(&world, 0, 0).await;
            slow.0.wait();
            assert!(holder.join().unwrap());
            assert_eq!(code, ErrorCode::RequestTimedOut);
        };
        assert_is_not_overtaken(&world, fail_first_batch).await;
    });
}
