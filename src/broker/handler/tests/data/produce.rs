//! Tests of `Produce`: the batches that it accepts, and the error for each kind of invalid batch.

use std::task::Poll;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_replica::view::View;
use ottla_storage::batch::{Attributes, BatchMut, ProducerStamp};
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};
use ottla_wire::messages::produce::{
    PartitionProduceData, PartitionProduceResponse, ProduceRequest, TopicProduceData,
};
use ottla_wire::records::Records;

use super::*;
use crate::request::partitions;

/// A request with one batch for partition 0 of a topic.
pub(super) fn request<'a>(
    name: &'a str,
    topic_id: Uuid,
    acks: i16,
    records: &'a [u8],
) -> ProduceRequest<'a> {
    ProduceRequest {
        acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: name.into(),
            topic_id,
            partition_data: vec![PartitionProduceData {
                index: 0,
                records: Some(Records::Slice(records)),
            }],
        }],
        ..ProduceRequest::default()
    }
}

/// Produces one batch to partition 0 of topic `t` and returns the partition's answer.
pub(super) async fn produce(
    world: &TestNode,
    client: &Client,
    version: i16,
    records: &[u8],
) -> PartitionProduceResponse<'static> {
    let request = request("t", world.topic_id("t"), -1, records);
    let bytes = client.call(&request, version).await;
    let response = decode_response::<ProduceRequest<'_>>(&bytes, version);
    let found = &response.responses[0].partition_responses[0];
    PartitionProduceResponse {
        index: found.index,
        error_code: found.error_code,
        base_offset: found.base_offset,
        log_append_time_ms: found.log_append_time_ms,
        log_start_offset: found.log_start_offset,
        ..PartitionProduceResponse::default()
    }
}

#[test]
fn every_supported_produce_version_appends_the_batch() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        for version in 3..=13 {
            let answer = produce(&world, &client, version, &batch_of(2, 10)).await;
            assert_eq!(answer.error_code, ErrorCode::None, "version {version}");
            assert_eq!(answer.base_offset, i64::from(version - 3) * 2);
            assert_eq!(answer.log_append_time_ms, -1);
        }
    });
}

/// `Produce` versions 0 to 2 are advertised for compatibility with old clients, but are refused.
/// This is an exception to the rule that every advertised version works (invariant W3).
#[test]
fn produce_before_version_three_is_refused_per_partition() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        for version in 0..3 {
            let answer = produce(&world, &client, version, &batch_of(1, 10)).await;
            assert_eq!(answer.error_code, ErrorCode::UnsupportedVersion);
            let records = batch_of(1, 10);
            let unanswered = client.start_request(&request("t", Uuid::nil(), 0, &records), version);
            assert!(await_outcome(unanswered).await.is_err());
        }
    });
}

#[test]
fn invalid_batches_get_the_matching_error_codes() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let good = batch_of(1, 10);
        let mut flipped = good.clone();
        *flipped.last_mut().unwrap() ^= 1;
        let mut old_magic = good.clone();
        old_magic[16] = 1;
        let mut shifted = good.clone();
        shifted[7] = 1;
        let truncated = &good[..good.len() - 1];
        let cases: [(&[u8], ErrorCode); 8] = [
            (&flipped, ErrorCode::CorruptMessage),
            (&old_magic, ErrorCode::InvalidRecord),
            (&shifted, ErrorCode::InvalidRecord),
            (truncated, ErrorCode::InvalidRecord),
            (b"", ErrorCode::InvalidRecord),
            (
                &[good.clone(), good.clone()].concat(),
                ErrorCode::InvalidRecord,
            ),
            (&batch_of(1, 2 << 20), ErrorCode::MessageTooLarge),
            (
                &build_batch(
                    BatchBuilder::new()
                        .producer(producer_fields_with_sequence(0))
                        .transactional(true),
                    1,
                    1,
                ),
                ErrorCode::TransactionalIdAuthorizationFailed,
            ),
        ];
        for (records, code) in cases {
            let answer = produce(&world, &client, 9, records).await;
            assert_eq!((answer.error_code, answer.base_offset), (code, -1));
        }
        let zstd = compressed_batch(Compression::Zstd);
        let early = produce(&world, &client, 6, &zstd).await;
        assert_eq!(early.error_code, ErrorCode::UnsupportedCompressionType);
        assert_eq!(
            produce(&world, &client, 7, &zstd).await.error_code,
            ErrorCode::None
        );
        let errors = world.broker.metrics.requests().errors;
        assert!(
            errors
                .keys()
                .all(|(_, code)| *code != ErrorCode::UnknownServerError)
        );
    });
}

/// A batch with a valid CRC whose records cannot be decompressed with `codec`.
fn undecompressable_batch(codec: Compression) -> Vec<u8> {
    let mut bytes = batch_of(1, 10);
    let mut batch = BatchMut::parse(&mut bytes).unwrap();
    batch.set_attributes(Attributes::from_bits(codec.id()));
    bytes
}

/// Regression: a batch that could not be decompressed was acknowledged, and no consumer could read
/// past it.
#[test]
fn a_batch_that_cannot_be_decompressed_is_rejected() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        for codec in Compression::ALL.into_iter().skip(1) {
            for version in [7, 8, 13] {
                let answer =
                    produce(&world, &client, version, &undecompressable_batch(codec)).await;
                assert_eq!(answer.error_code, ErrorCode::InvalidRecord, "{codec:?}");
            }
        }
        for codec in Compression::ALL {
            let answer = produce(&world, &client, 9, &compressed_batch(codec)).await;
            assert_eq!(answer.error_code, ErrorCode::None, "{codec:?}");
        }
    });
}

/// An operator who trusts the producers can turn off the validation of compressed records.
#[test]
fn compressed_records_are_validated_as_configured() {
    for (value, code) in [
        ("full", ErrorCode::InvalidRecord),
        ("auto", ErrorCode::None),
        ("header", ErrorCode::None),
    ] {
        with_test_node(&[("validate.records", value)], |world| async move {
            world.create_topic("t", 1).await;
            let answer = produce(
                &world,
                &world.client(),
                9,
                &undecompressable_batch(Compression::Gzip),
            )
            .await;
            assert_eq!(answer.error_code, code, "{value}");
        });
    }
}

#[test]
fn the_response_lists_each_invalid_record() {
    with_test_node(&[("log.cleanup.policy", "compact")], |world| async move {
        world.create_topic("t", 1).await;
        let records = compressed_batch(Compression::Lz4);
        let bytes = world
            .client()
            .call(&request("t", Uuid::nil(), -1, &records), 8)
            .await;
        let response = decode_response::<ProduceRequest<'_>>(&bytes, 8);
        let part = &response.responses[0].partition_responses[0];
        assert_eq!(part.error_code, ErrorCode::InvalidRecord);
        let named: Vec<_> = part.record_errors.iter().map(|e| e.batch_index).collect();
        assert_eq!(named, [0, 1, 2]);
    });
}

/// Regression: a small batch that decompressed to gigabytes blocked every connection on the same
/// thread. Now only the batch's own connection waits (`Reply::Held`), which keeps that connection's
/// batches in order.
#[test]
fn a_long_validation_runs_on_a_worker_thread() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let zeros = vec![0; 40 << 20];
        let mut builder = BatchBuilder::new()
            .producer(producer_fields_with_sequence(0))
            .compression(Compression::Zstd, CompressionLevels::default());
        let record = NewRecord {
            timestamp: clock::wall(),
            value: Some(&zeros),
            ..NewRecord::default()
        };
        builder.append(&record).unwrap();
        let long = builder.build().unwrap();
        let reply = client.start_request(&request("t", Uuid::nil(), -1, &long), 9);
        assert!(matches!(reply, Reply::Held(_)), "{reply:?}");
        let bytes = await_outcome(reply).await.unwrap().unwrap();
        let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
        let code = response.responses[0].partition_responses[0].error_code;
        assert_eq!(code, ErrorCode::None);
        let short = build_batch(
            BatchBuilder::new()
                .producer(producer_fields_with_sequence(1))
                .compression(Compression::Zstd, CompressionLevels::default()),
            1,
            100,
        );
        let reply = client.start_request(&request("t", Uuid::nil(), 1, &short), 9);
        assert!(!matches!(reply, Reply::Held(_)), "{reply:?}");
    });
}

pub(super) fn producer_fields_with_sequence(sequence: i32) -> ProducerStamp {
    ProducerStamp {
        id: ProducerId::from_wire(7).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Sequence::from_wire(sequence),
    }
}

/// A retried batch is not appended again, and gets the same response as the original.
#[test]
fn a_batch_sent_twice_is_appended_once() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let batch = |sequence| {
            build_batch(
                BatchBuilder::new().producer(producer_fields_with_sequence(sequence)),
                2,
                10,
            )
        };
        for (sequence, code, offset) in [
            (0, ErrorCode::None, 0),
            (2, ErrorCode::None, 2),
            (0, ErrorCode::None, 0),
            (9, ErrorCode::OutOfOrderSequenceNumber, -1),
            (4, ErrorCode::None, 4),
        ] {
            let answer = produce(&world, &client, 9, &batch(sequence)).await;
            assert_eq!(
                (answer.error_code, answer.base_offset),
                (code, offset),
                "{sequence}"
            );
        }
    });
}

#[test]
fn unknown_partitions_invalid_acks_and_internal_topics_are_refused() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let records = batch_of(1, 1);
        let ask = async |version, request: ProduceRequest<'_>| {
            let bytes = client.call(&request, version).await;
            let response = decode_response::<ProduceRequest<'_>>(&bytes, version);
            response.responses[0].partition_responses[0].error_code
        };
        let id = world.topic_id("t");
        let unknown = request("nobody", Uuid::nil(), 1, &records);
        assert_eq!(ask(9, unknown).await, ErrorCode::UnknownTopicOrPartition);
        let unknown = request("", Uuid::from_u128(5), 1, &records);
        assert_eq!(ask(13, unknown).await, ErrorCode::UnknownTopicId);
        let mut beyond = request("t", id, 1, &records);
        beyond.topic_data[0].partition_data[0].index = 1;
        assert_eq!(ask(9, beyond).await, ErrorCode::UnknownTopicOrPartition);
        let acks = request("t", id, 2, &records);
        assert_eq!(ask(9, acks).await, ErrorCode::InvalidRequiredAcks);
        world.create_topic("__consumer_offsets", 1).await;
        let internal = request("__consumer_offsets", id, 1, &records);
        assert_eq!(ask(9, internal).await, ErrorCode::InvalidTopicException);
    });
}

/// The request's timeout applies to acknowledgements, so even a timeout of zero leaves time to open
/// the log.
#[test]
fn a_batch_with_zero_timeout_still_opens_its_log() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let records = batch_of(1, 10);
        let mut ask = request("t", world.topic_id("t"), 0, &records);
        ask.timeout_ms = 0;
        assert_eq!(await_outcome(client.start_request(&ask, 9)).await, Ok(None));
        let next = produce(&world, &client, 9, &records).await;
        assert_eq!(next.base_offset, 1);
    });
}

/// Regression: a read of a new partition opened the log without creating the log's files. Because
/// the log was open, the first produce request got no extra time for creating the files, and its
/// batch was dropped.
#[test]
fn a_batch_with_zero_timeout_waits_for_the_log_files_to_be_created() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let topic = TopicId::new(world.topic_id("t"));
        let found = world.broker.replicas.find(topic, PartitionIndex::ZERO);
        let replica = found.unwrap();
        replica.ask_open();
        assert!(matches!(&**replica.view(), View::Led(led) if led.log.is_unwritten()));
        let records = batch_of(1, 10);
        let mut ask = request("t", world.topic_id("t"), 1, &records);
        ask.timeout_ms = 0;
        let bytes = world.client().call(&ask, 9).await;
        let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
        let part = &response.responses[0].partition_responses[0];
        assert_eq!((part.error_code, part.base_offset), (ErrorCode::None, 0));
    });
}

/// Invariant W2: a request with `acks=0` gets no response. A failure must therefore close the
/// connection, or else the client would never refresh its metadata and find the new leader.
#[test]
fn a_failed_produce_with_acks_0_closes_the_connection() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let records = batch_of(1, 10);
        let id = world.topic_id("t");
        let silent = client.start_request(&request("t", id, 0, &records), 9);
        assert_eq!(await_outcome(silent).await, Ok(None));
        let failed = client.start_request(&request("nobody", id, 0, &records), 9);
        assert_eq!(
            await_outcome(failed).await,
            Err(CloseReason::UnacknowledgedProduceFailed)
        );
        let next = produce(&world, &client, 9, &records).await;
        assert_eq!(next.base_offset, 1);
    });
}

#[test]
fn partitions_succeed_or_fail_independently() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 3).await;
        let client = world.client();
        let good = batch_of(1, 100);
        let bad = b"nonsense".as_slice();
        let mut ask = request("t", world.topic_id("t"), -1, &good);
        ask.topic_data[0].partition_data = [(0, &good[..]), (1, bad), (2, &good[..]), (7, bad)]
            .map(|(index, records)| PartitionProduceData {
                index,
                records: Some(Records::Slice(records)),
            })
            .into();
        let bytes = client.call(&ask, 12).await;
        let response = decode_response::<ProduceRequest<'_>>(&bytes, 12);
        let codes: Vec<_> = response.responses[0]
            .partition_responses
            .iter()
            .map(|partition| (partition.index, partition.error_code))
            .collect();
        assert_eq!(
            codes,
            [
                (0, ErrorCode::None),
                (1, ErrorCode::InvalidRecord),
                (2, ErrorCode::None),
                (7, ErrorCode::UnknownTopicOrPartition)
            ]
        );
    });
}

#[test]
fn the_log_append_time_is_returned_if_configured() {
    with_test_node(
        &[("log.message.timestamp.type", "LogAppendTime")],
        |world| async move {
            world.create_topic("t", 1).await;
            let before = clock::wall().as_millis();
            let answer = produce(&world, &world.client(), 9, &batch_of(1, 10)).await;
            assert!(answer.log_append_time_ms >= before);
        },
    );
}

/// Invariant S7: a write whose flush has failed is never acknowledged.
#[test]
fn a_failed_flush_is_answered_as_a_storage_error() {
    with_test_node(&[("flush.on.ack", "true")], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let answer = produce(&world, &client, 9, &batch_of(1, 10)).await;
        assert_eq!(answer.error_code, ErrorCode::None);
        world.disk.fail_next_syncs(1);
        let answer = produce(&world, &client, 9, &batch_of(1, 10)).await;
        assert_eq!(answer.error_code, ErrorCode::KafkaStorageError);
    });
}

/// A timeout of zero expires before the flush has finished. `REQUEST_TIMED_OUT` means that the
/// batch may or may not be in the log.
#[test]
fn a_produce_times_out_if_its_flush_misses_the_deadline() {
    with_test_node(&[("flush.on.ack", "true")], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        produce(&world, &client, 9, &batch_of(1, 10)).await;
        let records = batch_of(1, 10);
        let mut ask = request("t", world.topic_id("t"), -1, &records);
        ask.timeout_ms = 0;
        let bytes = client.call(&ask, 9).await;
        let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
        let part = &response.responses[0].partition_responses[0];
        assert_eq!(part.error_code, ErrorCode::RequestTimedOut);
        // The error must have a message. The message tells the HTTP listener that the batch reached
        // the replica and may have been appended.
        assert!(part.error_message.is_some());
    });
}

#[test]
fn trailing_bytes_after_a_request_are_ignored() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let client = world.client();
        let records = batch_of(1, 10);
        let header = RequestHeader {
            api: ApiKey::Produce,
            version: 8,
            correlation_id: 9,
            client_id: None,
        };
        let request = request("t", Uuid::nil(), 1, &records);
        let encoded = frame::encode_request(&header, |w| request.encode(w, 8)).unwrap();
        let mut bytes = encoded.into_bytes().unwrap().to_vec();
        bytes.push(0);
        let reply = client.dispatcher.start(BytesMut::from(&bytes[4..]));
        assert!(await_outcome(reply).await.is_ok());
    });
}

/// A leader may have been replaced while its process was paused. It must therefore hear from the
/// controller before appending again.
#[test]
fn after_a_process_pause_a_write_waits_for_the_controller() {
    for (is_replaced, expected) in [
        (false, ErrorCode::None),
        (true, ErrorCode::NotLeaderOrFollower),
    ] {
        with_test_node(&[], |world| async move {
            world.create_topic("t", 1).await;
            let contact = &world.broker.contact;
            let woke = clock::mono();
            contact.simulate_process_pause(woke);
            let records = batch_of(1, 10);
            let unanswered = world
                .client()
                .start_request(&request("t", Uuid::nil(), 1, &records), 9);
            if is_replaced {
                let unknown = world.broker.metadata.load().version().next();
                world.broker.heard_of_fence(unknown);
            }
            contact.record_caught_up(woke);
            let bytes = await_outcome(unanswered).await.unwrap().expect("an answer");
            let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
            let part = &response.responses[0].partition_responses[0];
            assert_eq!(part.error_code, expected);
            assert_eq!(part.error_message, None);
        });
    }
}

/// Regression: a client with a short timeout produced to a new partition before the leader had
/// created its replica. The batch timed out while the log was being opened, although the timeout
/// should apply only to acknowledgements.
#[test]
fn a_batch_with_zero_timeout_is_appended_to_a_just_created_partition() {
    with_test_node(&[], |world| async move {
        let world = Rc::new(world);
        let early = world.clone();
        let producing = tokio::task::spawn_local(async move {
            let is_known = || {
                early
                    .broker
                    .metadata
                    .image()
                    .topics()
                    .by_name("t")
                    .is_some()
            };
            // Busy-poll, so that this task sees the new topic in the metadata before the broker
            // creates the topic's replica.
            std::future::poll_fn(|task| {
                if is_known() {
                    return Poll::Ready(());
                }
                task.waker().wake_by_ref();
                Poll::Pending
            })
            .await;
            let image = early.broker.metadata.image();
            assert!(!partitions::is_metadata_applied(&early.broker, &image));
            let records = batch_of(1, 10);
            let asked = ProduceRequest {
                timeout_ms: 0,
                ..request("t", Uuid::nil(), 1, &records)
            };
            early.client().call(&asked, 9).await
        });
        world.create_topic("t", 1).await;
        let bytes = producing.await.unwrap();
        let response = decode_response::<ProduceRequest<'_>>(&bytes, 9);
        let part = &response.responses[0].partition_responses[0];
        assert_eq!((part.error_code, part.base_offset), (ErrorCode::None, 0));
    });
}
