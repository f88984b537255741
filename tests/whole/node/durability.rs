//! What an acknowledgement promises over the death of the process, and what a stop and a start
//! keep.

use std::borrow::Cow;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::api_versions::ApiVersionsRequest;
use ottla::wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use ottla::wire::messages::delete_topics::DeleteTopicsRequest;
use ottla::wire::messages::init_producer_id::InitProducerIdRequest;

use crate::lab::Lab;
use crate::lab::client::Client;
use crate::lab::records::{batch, consume, create_topic, idempotent, produce};

fn values(from: usize, to: usize) -> Vec<String> {
    (from..to).map(|number| format!("value {number}")).collect()
}

fn produce_each(client: &mut Client, topic: &str, values: &[String]) {
    for value in values {
        let (code, _) = produce(client, topic, -1, &batch(&[value]));
        assert_eq!(code, ErrorCode::None);
    }
}

#[test]
fn acknowledged_records_survive_the_death_of_the_process() {
    let mut lab = Lab::start();
    create_topic(&mut lab.connect(1), "t");
    for round in 0..3 {
        produce_each(
            &mut lab.connect(1),
            "t",
            &values(round * 20, round * 20 + 20),
        );
        lab.crash_and_restart(1);
        assert_eq!(
            consume(&mut lab.connect(1), "t"),
            values(0, round * 20 + 20)
        );
    }
}

#[test]
fn a_stop_and_a_start_keep_everything() {
    let mut lab = Lab::start();
    let mut client = lab.connect(1);
    create_topic(&mut client, "t");
    produce_each(&mut client, "t", &values(0, 10));
    lab.stop_and_restart(1);
    let mut client = lab.connect(1);
    assert_eq!(consume(&mut client, "t"), values(0, 10));
    assert_eq!(
        produce(&mut client, "t", 1, &batch(&["value 10"])),
        (ErrorCode::None, 10)
    );
    assert_eq!(consume(&mut client, "t"), values(0, 11));
}

#[test]
fn segments_that_rolled_are_recovered_with_the_rest() {
    let mut lab = Lab::with(&["log.segment.bytes=1048576"]);
    let mut client = lab.connect(1);
    create_topic(&mut client, "t");
    let large: Vec<String> = (0..60)
        .map(|number| format!("{number}{}", "x".repeat(100_000)))
        .collect();
    produce_each(&mut client, "t", &large);
    lab.crash_and_restart(1);
    assert_eq!(consume(&mut lab.connect(1), "t"), large);
    lab.stop_and_restart(1);
    assert_eq!(consume(&mut lab.connect(1), "t"), large);
}

#[test]
fn a_retry_over_a_crash_is_still_a_duplicate() {
    let mut lab = Lab::start();
    let mut client = lab.connect(1);
    create_topic(&mut client, "t");
    let request = InitProducerIdRequest {
        transactional_id: None,
        ..Default::default()
    };
    let id = client.call(4, &request, |answer| {
        assert_eq!(answer.error_code, ErrorCode::None);
        answer.producer_id
    });
    // Kafka forgets a producer whose last record is a day old.
    let stamped = |sequence, value: &str| idempotent(id, sequence, Some(value.as_bytes()), wall());
    assert_eq!(
        produce(&mut client, "t", -1, &stamped(0, "a")),
        (ErrorCode::None, 0)
    );
    assert_eq!(
        produce(&mut client, "t", -1, &stamped(1, "b")),
        (ErrorCode::None, 1)
    );
    assert_eq!(
        produce(&mut client, "t", -1, &stamped(0, "a")),
        (ErrorCode::None, 0)
    );
    lab.crash_and_restart(1);
    let mut client = lab.connect(1);
    assert_eq!(
        produce(&mut client, "t", -1, &stamped(1, "b")),
        (ErrorCode::None, 1)
    );
    let (code, _) = produce(&mut client, "t", -1, &stamped(3, "d"));
    assert_eq!(code, ErrorCode::OutOfOrderSequenceNumber);
    assert_eq!(
        produce(&mut client, "t", -1, &stamped(2, "c")),
        (ErrorCode::None, 2)
    );
    assert_eq!(consume(&mut client, "t"), ["a", "b", "c"]);
}

#[test]
fn a_topic_of_the_same_name_starts_empty() {
    let mut lab = Lab::start();
    let mut client = lab.connect(1);
    create_topic(&mut client, "t");
    produce_each(&mut client, "t", &values(0, 5));
    let request = DeleteTopicsRequest {
        topic_names: vec![Cow::Borrowed("t")],
        timeout_ms: 10_000,
        ..Default::default()
    };
    let code = client.call(5, &request, |answer| answer.responses[0].error_code);
    assert_eq!(code, ErrorCode::None);
    assert_eq!(create_topic(&mut client, "t"), ErrorCode::None);
    assert_eq!(consume(&mut client, "t"), [""; 0]);
    assert_eq!(
        produce(&mut client, "t", -1, &batch(&["new"])),
        (ErrorCode::None, 0)
    );
    lab.crash_and_restart(1);
    assert_eq!(consume(&mut lab.connect(1), "t"), ["new"]);
}

#[test]
fn metadata_survives_the_death_of_the_process() {
    let mut lab = Lab::start();
    let mut client = lab.connect(1);
    for number in 0..20 {
        assert_eq!(
            create_topic(&mut client, &format!("topic-{number}")),
            ErrorCode::None
        );
    }
    let topic = CreatePartitionsTopic {
        name: Cow::Borrowed("topic-3"),
        count: 7,
        assignments: None,
    };
    let request = CreatePartitionsRequest {
        topics: vec![topic],
        timeout_ms: 10_000,
        validate_only: false,
    };
    let code = client.call(3, &request, |answer| answer.results[0].error_code);
    assert_eq!(code, ErrorCode::None);
    lab.crash_and_restart(1);
    let mut client = lab.connect(1);
    let partitions = crate::lab::records::partition_counts(&mut client);
    assert_eq!(partitions.len(), 20);
    assert_eq!(partitions["topic-3"], 7);
}

fn greeting(software: &str) -> ApiVersionsRequest<'_> {
    ApiVersionsRequest {
        client_software_name: software.into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    }
}

/// A producer's first batch failed at the old leader, and its second batch reached the new leader
/// before the retry. The leader appended it, so librdkafka reported the first batch as delivered
/// too.
#[test]
fn a_batch_cannot_overtake_the_first_batch_of_its_producer() {
    let lab = Lab::start();
    let mut client = lab.connect(1);
    client.call(3, &greeting("librdkafka"), |_| ());
    create_topic(&mut client, "t");
    let mut send = |id, sequence, value: &str| {
        let records = idempotent(id, sequence, Some(value.as_bytes()), wall());
        produce(&mut client, "t", -1, &records).0
    };
    assert_eq!(send(7, 1, "second"), ErrorCode::NotEnoughReplicas);
    assert_eq!(send(7, 0, "first"), ErrorCode::None);
    assert_eq!(send(7, 1, "second"), ErrorCode::None);
    // A producer that the log has forgotten has no earlier batch to retry.
    assert_eq!(send(8, 5, "forgotten"), ErrorCode::NotEnoughReplicas);
    assert_eq!(send(8, 5, "forgotten"), ErrorCode::None);
    assert_eq!(consume(&mut client, "t"), ["first", "second", "forgotten"]);
}

/// A batch had overtaken a failed one, and was refused as out of order. librdkafka then started a new
/// epoch, and its retries in other partitions were stored twice.
#[test]
fn a_gap_is_reported_only_for_a_retry() {
    let lab = Lab::start();
    let mut client = lab.connect(1);
    client.call(3, &greeting("librdkafka"), |_| ());
    create_topic(&mut client, "t");
    for (sequence, expected) in [
        (0, ErrorCode::None),
        (2, ErrorCode::NotEnoughReplicas),
        (1, ErrorCode::None),
        (2, ErrorCode::None),
    ] {
        let records = idempotent(7, sequence, Some(b"overtaken"), wall());
        assert_eq!(produce(&mut client, "t", -1, &records).0, expected);
    }
    for (sequence, expected) in [
        (0, ErrorCode::None),
        (5, ErrorCode::NotEnoughReplicas),
        (5, ErrorCode::OutOfOrderSequenceNumber),
    ] {
        let records = idempotent(8, sequence, Some(b"gap"), wall());
        assert_eq!(produce(&mut client, "t", -1, &records).0, expected);
    }
}

/// The leader refused a forgotten `KafkaJS` producer, which names no software. The client then
/// reused the sequence numbers of its request's other partitions, and lost an acknowledged record.
#[test]
fn only_clients_that_need_it_must_retry_a_first_batch() {
    let lab = Lab::start();
    create_topic(&mut lab.connect(1), "t");
    for (id, software, expected) in [
        (1, None, ErrorCode::None),
        (2, Some("unheard-of"), ErrorCode::None),
        (3, Some("sarama"), ErrorCode::None),
        (4, Some("confluent-kafka-go"), ErrorCode::NotEnoughReplicas),
        (5, Some("apache-kafka-java"), ErrorCode::NotEnoughReplicas),
        (6, Some("kgo"), ErrorCode::NotEnoughReplicas),
    ] {
        let mut client = lab.connect(1);
        if let Some(software) = software {
            client.call(3, &greeting(software), |_| ());
        }
        let records = idempotent(id, 5, Some(b"forgotten"), wall());
        let code = produce(&mut client, "t", -1, &records).0;
        assert_eq!(code, expected, "{software:?}");
    }
}
