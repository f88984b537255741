//! What clients over a quota are told. That the rates hold is measured by
//! `tests/proofs/security/quotas-hold`.

use ottla::clock::uptime;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_client_quotas::{
    AlterClientQuotasRequest, OpData, RequestedEntityData, RequestedEntryData,
};
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};

use super::sasl::{create_user, is_served, logged_in};
use super::secured;
use crate::lab::client::Client;
use crate::lab::records::{PRODUCE_VERSION, batch, create, create_topic, produce, produce_request};
use crate::lab::{assert_says, until};

fn set(client: &mut Client, kind: &str, name: Option<&str>, key: &str, value: f64) {
    let entry = RequestedEntryData {
        entity: vec![RequestedEntityData {
            entity_type: kind.into(),
            entity_name: name.map(Into::into),
        }],
        ops: vec![OpData {
            key: key.into(),
            value,
            remove: false,
        }],
    };
    let request = AlterClientQuotasRequest {
        entries: vec![entry],
        validate_only: false,
    };
    assert_eq!(
        client.call(1, &request, |response| response.entries[0].error_code),
        ErrorCode::None
    );
}

#[test]
fn a_producer_over_its_quota_is_answered_and_then_not_read() {
    let lab = secured("SASL_PLAINTEXT", &["quota.window.num=2"]);
    let node = lab.node(1);
    let connect = |name| logged_in(Client::connect(node.address()), name);
    let mut admin = connect("admin");
    assert_eq!(
        (
            create_user(&mut admin, "bob"),
            create_topic(&mut admin, "t")
        ),
        (ErrorCode::None, ErrorCode::None)
    );
    set(
        &mut admin,
        "user",
        Some("bob"),
        "producer_byte_rate",
        100_000.0,
    );
    let records = batch(&[&"x".repeat(500_000)]);
    let produce = |client: &mut Client| {
        client.call(
            PRODUCE_VERSION,
            &produce_request("t", 1, &records),
            |response| {
                assert_eq!(
                    response.responses[0].partition_responses[0].error_code,
                    ErrorCode::None
                );
                response.throttle_time_ms
            },
        )
    };
    assert_eq!(produce(&mut admin), 0);

    // Five seconds' worth, of which one was saved up.
    let mut bob = connect("bob");
    let sent = uptime();
    assert!((1..=4_010).contains(&produce(&mut bob)));
    assert!(is_served(&mut bob));
    assert!(
        uptime().saturating_sub(sent).as_millis() >= 4_000,
        "its next request was not held back"
    );
}

/// The wait was the connection's alone: a client that connected anew for each fetch had no limit.
#[test]
fn a_consumer_over_its_quota_gets_nothing_on_a_new_connection_either() {
    let lab = secured("PLAINTEXT", &[]);
    let node = lab.node(1);
    let connect = || Client::connect(node.address());
    assert_eq!(create_topic(&mut connect(), "t"), ErrorCode::None);
    assert_eq!(
        produce(&mut connect(), "t", 1, &batch(&[&"x".repeat(200_000)])).0,
        ErrorCode::None
    );
    set(&mut connect(), "user", None, "consumer_byte_rate", 1_000.0);
    let request = FetchRequest {
        topics: vec![FetchTopic {
            topic: "t".into(),
            partitions: vec![FetchPartition {
                partition_max_bytes: 1 << 20,
                ..FetchPartition::default()
            }],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    let fetch = || {
        connect().call(12, &request, |response| {
            (response.responses.len(), response.throttle_time_ms > 0)
        })
    };
    assert_eq!([fetch(), fetch()], [(1, true), (0, true)]);
}

#[test]
fn partitions_beyond_the_quota_of_mutations_are_refused() {
    let lab = secured("PLAINTEXT", &[]);
    let node = lab.node(1);
    let connect = || Client::connect(node.address());
    set(
        &mut connect(),
        "client-id",
        None,
        "controller_mutation_rate",
        1.0,
    );
    assert_eq!(
        create(&mut connect(), "invalid", 100, 9),
        ErrorCode::InvalidReplicationFactor
    );
    assert_eq!(
        create(&mut connect(), "large", 100, 1),
        ErrorCode::None,
        "what failed was not charged"
    );
    assert_eq!(
        create(&mut connect(), "next", 1, 1),
        ErrorCode::ThrottlingQuotaExceeded
    );
}

#[test]
fn connections_of_an_address_are_limited_in_rate_and_number() {
    let lab = secured(
        "PLAINTEXT",
        &[
            "max.connections.per.ip=0",
            "max.connections.per.ip.overrides=localhost:1000",
        ],
    );
    let node = lab.node(1);
    let connect = || Client::connect(node.address());
    set(
        &mut connect(),
        "ip",
        Some("127.0.0.1"),
        "connection_creation_rate",
        1.0,
    );
    until("a connection of a burst is refused", || {
        !is_served(&mut [(); 10].map(|()| connect())[9])
    });
    assert_says(node, &["connection_creation_rate"]);
}
