//! Tests of the `Metadata` API.

use ottla_controller::testing::registration;
use ottla_wire::Uuid;
use ottla_wire::messages::describe_cluster::DescribeClusterRequest;
use ottla_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};

use super::*;
use crate::handler::cluster::{api_versions, describe_cluster};
use crate::handler::topics::metadata::handle;
use crate::request::partitions::advertised_endpoint;

fn topic_by_name(name: &str) -> MetadataRequestTopic<'_> {
    MetadataRequestTopic {
        topic_id: Uuid::nil(),
        name: Some(name.into()),
    }
}

fn request(topics: Option<Vec<MetadataRequestTopic<'_>>>, create: bool) -> MetadataRequest<'_> {
    MetadataRequest {
        topics,
        allow_auto_topic_creation: create,
        ..MetadataRequest::default()
    }
}

#[test]
fn a_single_broker_lists_itself_and_its_topics() {
    with_test_node(&[], |world| async move {
        world.create_topic("b", 2).await;
        world.create_topic("a", 1).await;
        for version in 0..=13 {
            let all = if version == 0 { Some(vec![]) } else { None };
            let response = call_api!(world, Metadata, version, handle, request(all, true));
            let [own] = response.brokers.as_slice() else {
                panic!()
            };
            assert_eq!((own.node_id, &*own.host, own.port), (1, "localhost", 9092));
            assert_eq!(response.controller_id, 1);
            assert_eq!(response.cluster_id.as_deref(), Some(CLUSTER_ID));
            let names: Vec<_> = response
                .topics
                .iter()
                .map(|t| t.name.as_deref().unwrap())
                .collect();
            assert_eq!(names, ["a", "b"]);
            let partition = &response.topics[1].partitions[1];
            assert_eq!(
                (partition.error_code, partition.leader_id),
                (ErrorCode::None, 1)
            );
            assert_eq!(partition.replica_nodes, [1]);
            assert_eq!(partition.isr_nodes, [1]);
            assert!(partition.offline_replicas.is_empty());
        }
        for version in 1..=13 {
            let none = request(Some(vec![]), true);
            assert!(
                call_api!(world, Metadata, version, handle, none)
                    .topics
                    .is_empty()
            );
        }
    });
}

#[test]
fn a_topic_is_auto_created_only_if_client_and_cluster_allow_it() {
    with_test_node(&[], |world| async move {
        let topics = || {
            Some(vec![
                topic_by_name("new"),
                topic_by_name("bad name"),
                topic_by_name("new"),
            ])
        };
        let response = call_api!(world, Metadata, 12, handle, request(topics(), false));
        let codes: Vec<_> = response
            .topics
            .iter()
            .map(|topic| topic.error_code)
            .collect();
        assert_eq!(
            codes,
            [
                ErrorCode::UnknownTopicOrPartition,
                ErrorCode::InvalidTopicException
            ]
        );
        let response = call_api!(world, Metadata, 12, handle, request(topics(), true));
        let codes: Vec<_> = response
            .topics
            .iter()
            .map(|topic| topic.error_code)
            .collect();
        assert_eq!(codes, [ErrorCode::None, ErrorCode::InvalidTopicException]);
        assert_eq!(response.topics[0].partitions[0].leader_id, 1);
        // A metadata request does not create internal topics.
        let internal = request(Some(vec![topic_by_name("__consumer_offsets")]), true);
        let response = call_api!(world, Metadata, 12, handle, internal);
        assert_eq!(
            response.topics[0].error_code,
            ErrorCode::UnknownTopicOrPartition
        );
        assert!(response.topics[0].is_internal);
    });
    with_test_node(
        &[("auto.create.topics.enable", "false")],
        |world| async move {
            let response = call_api!(
                world,
                Metadata,
                4,
                handle,
                request(Some(vec![topic_by_name("t")]), true)
            );
            assert_eq!(
                response.topics[0].error_code,
                ErrorCode::UnknownTopicOrPartition
            );
        },
    );
}

#[test]
fn a_failed_auto_creation_returns_its_error_code() {
    with_test_node(&[("default.replication.factor", "3")], |world| async move {
        let response = call_api!(
            world,
            Metadata,
            4,
            handle,
            request(Some(vec![topic_by_name("t")]), true)
        );
        assert_eq!(
            response.topics[0].error_code,
            ErrorCode::InvalidReplicationFactor
        );
    });
}

#[test]
fn requesting_topics_by_id_needs_version_12() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let image = world.broker.metadata.image();
        let id = image.topics().by_name("t").unwrap().id().uuid();
        let by_id = |topic_id| MetadataRequestTopic {
            topic_id,
            name: None,
        };
        for version in 12..=13 {
            let topics = Some(vec![by_id(id), by_id(Uuid::from_u128(7))]);
            let response = call_api!(world, Metadata, version, handle, request(topics, true));
            assert_eq!(response.topics[0].name.as_deref(), Some("t"));
            let unknown = &response.topics[1];
            assert_eq!(
                (unknown.error_code, &unknown.name),
                (ErrorCode::UnknownTopicId, &None)
            );
            assert_eq!(unknown.topic_id, Uuid::from_u128(7));
        }
        for version in 10..=11 {
            for topic in [
                by_id(id),
                MetadataRequestTopic {
                    topic_id: id,
                    name: Some("t".into()),
                },
            ] {
                let topics = request(Some(vec![topic]), true);
                let response = call_api!(world, Metadata, version, handle, topics);
                assert_eq!(response.topics[0].error_code, ErrorCode::InvalidRequest);
            }
        }
    });
}

#[test]
fn authorized_operations_are_included_on_request() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let request = MetadataRequest {
            include_cluster_authorized_operations: true,
            include_topic_authorized_operations: true,
            ..request(None, false)
        };
        let response = call_api!(world, Metadata, 8, handle, request);
        // One bit is set for each operation that applies to the resource, at the position of
        // Kafka's code for that operation.
        assert_eq!(response.cluster_authorized_operations, 0b1_1111_1010_0000);
        assert_eq!(
            response.topics[0].topic_authorized_operations,
            0b1101_1111_1000
        );
    });
}

/// The broker avoids an empty broker list, because librdkafka would then forget all brokers and
/// send no request for five minutes.
#[test]
fn a_broker_lists_itself_when_all_brokers_are_fenced() {
    with_test_node(&[], |world| async move {
        world.set_local_broker_state(BrokerState::Fenced).await;
        for version in 0..=13 {
            let response = call_api!(world, Metadata, version, handle, request(None, false));
            let shown: Vec<_> = response
                .brokers
                .iter()
                .map(|broker| broker.node_id)
                .collect();
            assert_eq!(shown, [1]);
        }
    });
}

/// Responses neither list a fenced broker nor name it as a leader, not even in a leader hint,
/// provided that another broker is live (KAFKA-15220, KAFKA-15390).
#[test]
fn fenced_brokers_are_not_advertised_to_clients() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        testing::join(&world.broker.admin.controller, registration(2)).await;
        world.set_local_broker_state(BrokerState::Fenced).await;
        for version in 0..=13 {
            let topics = Some(vec![topic_by_name("t")]);
            let response = call_api!(world, Metadata, version, handle, request(topics, false));
            let shown: Vec<_> = response
                .brokers
                .iter()
                .map(|broker| broker.node_id)
                .collect();
            assert_eq!(shown, [2]);
            let partition = &response.topics[0].partitions[0];
            assert_eq!(partition.error_code, ErrorCode::LeaderNotAvailable);
            assert_eq!((partition.leader_id, partition.leader_epoch), (-1, 1));
            assert_eq!(partition.offline_replicas, [1]);
            assert_eq!(partition.replica_nodes.is_empty(), version == 0);
        }
        let request = DescribeClusterRequest {
            endpoint_type: 1,
            ..DescribeClusterRequest::default()
        };
        let response = call_api!(world, DescribeCluster, 2, describe_cluster::handle, request);
        let shown: Vec<_> = response.brokers.iter().map(|b| b.broker_id).collect();
        assert_eq!(shown, [2]);
        let cx = world.context(ApiKey::Fetch, 16);
        let image = world.broker.metadata.image();
        assert_eq!(advertised_endpoint(&cx, &image, to_broker_id(1)), None);
        assert!(advertised_endpoint(&cx, &image, to_broker_id(2)).is_some());
    });
}

/// Regression: librdkafka waited an extra second if the response that named a new leader no longer
/// listed the old leader.
#[test]
fn a_dead_broker_stays_listed_briefly_for_librdkafka() {
    use ottla_controller::command::CreateTopics;
    use ottla_wire::messages::api_versions::ApiVersionsRequest;
    with_test_node(&[], |world| async move {
        let broker = &world.broker;
        let applied = async || {
            let version = broker.metadata.image().version();
            broker
                .applied
                .subscribe()
                .wait_for(|at| *at >= version)
                .await
                .unwrap();
        };
        testing::join(&broker.admin.controller, registration(2)).await;
        let mut command = CreateTopics::with_defaults("t");
        command.topics[0].replication_factor = 2;
        broker
            .admin
            .controller
            .create_topics(command)
            .await
            .unwrap();
        applied().await;
        world.set_broker_state(2, BrokerState::Fenced).await;
        for (software, topics, count) in [
            ("librdkafka", Some(vec![topic_by_name("t")]), 2),
            ("confluent-kafka-go", Some(vec![topic_by_name("t")]), 2),
            ("librdkafka", Some(Vec::new()), 1),
            ("librdkafka", None, 1),
            ("sarama", Some(vec![topic_by_name("t")]), 1),
        ] {
            let cx = world.context(ApiKey::Metadata, 12);
            let hello = ApiVersionsRequest {
                client_software_name: software.into(),
                client_software_version: "1".into(),
                ..ApiVersionsRequest::default()
            };
            api_versions::handle(&cx, hello).await;
            let response = handle(&cx, request(topics, false)).await;
            assert_eq!(response.brokers.len(), count, "{software}");
        }
        applied().await;
        let later = ottla_telemetry::clock::mono().saturating_add(Duration::from_secs(3));
        assert!(!broker.recently_live.contains(later, to_broker_id(2)));
    });
}

#[test]
fn a_missing_listener_is_distinguished_from_a_missing_leader() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        for (version, code) in [
            (5, ErrorCode::LeaderNotAvailable),
            (6, ErrorCode::ListenerNotFound),
        ] {
            let cx = world.context_on_listener("INSIDE", ApiKey::Metadata, version);
            let response = handle(&cx, request(None, false)).await;
            assert!(response.brokers.is_empty());
            assert_eq!(response.topics[0].partitions[0].error_code, code);
        }
    });
}

/// Regression: only the topic count decided whether a response was built on another thread.
/// Describing one topic with very many partitions therefore blocked the connection's thread.
#[test]
fn a_response_with_many_partitions_is_built_on_another_thread() {
    with_test_node(&[], |world| async move {
        world.create_topic("wide", 2001).await;
        world.create_topic("small", 1).await;
        for (name, is_long) in [(Some("wide"), true), (None, true), (Some("small"), false)] {
            let topic = |name: &'static str| MetadataRequestTopic {
                name: Some(name.into()),
                ..MetadataRequestTopic::default()
            };
            let request = MetadataRequest {
                topics: name.map(|name| vec![topic(name)]),
                ..MetadataRequest::default()
            };
            let mut writer = ottla_wire::writer::Writer::new();
            request.encode(&mut writer, 12);
            let frame = writer.finish().unwrap().into_bytes().unwrap().into();
            let cx = world.context(ApiKey::Metadata, 12);
            let found = crate::handler::topics::metadata::is_expensive_to_answer(
                &cx,
                &Body {
                    frame,
                    start: 0,
                    limits: ottla_wire::reader::Limits::NONE,
                },
            );
            assert_eq!(found, is_long, "{name:?}");
        }
    });
}
