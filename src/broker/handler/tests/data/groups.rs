//! Tests of the group APIs with a real coordinator and log.

use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;
use ottla_wire::messages::describe_groups::DescribeGroupsRequest;
use ottla_wire::messages::find_coordinator::{FindCoordinatorRequest, FindCoordinatorResponse};
use ottla_wire::messages::join_group::JoinGroupRequest;
use ottla_wire::messages::list_groups::ListGroupsRequest;
use ottla_wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use ottla_wire::messages::offset_fetch::{
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};

use super::*;

/// Sends `FindCoordinator` for group "g", then polls until the group coordinator has finished
/// loading `__consumer_offsets`.
async fn wait_for_coordinator(client: &Client) {
    let request = FindCoordinatorRequest {
        key: "g".into(),
        ..FindCoordinatorRequest::default()
    };
    let answer = client.call(&request, 3).await;
    let found: FindCoordinatorResponse<'_> =
        decode_response::<FindCoordinatorRequest<'_>>(&answer, 3);
    assert_eq!((found.error_code, found.node_id), (ErrorCode::None, 1));
    loop {
        let answer = client.call(&ListGroupsRequest::default(), 5).await;
        let listed = decode_response::<ListGroupsRequest<'_>>(&answer, 5);
        match listed.error_code {
            ErrorCode::None => return,
            ErrorCode::CoordinatorLoadInProgress | ErrorCode::NotCoordinator => {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            code => panic!("{code}"),
        }
    }
}

async fn commit_offset(world: &TestNode, client: &Client, version: i16, offset: i64) -> ErrorCode {
    let request = OffsetCommitRequest {
        group_id: "g".into(),
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            topic_id: world.topic_id("t"),
            partitions: vec![OffsetCommitRequestPartition {
                committed_offset: offset,
                committed_metadata: Some("m".into()),
                ..OffsetCommitRequestPartition::default()
            }],
        }],
        ..OffsetCommitRequest::default()
    };
    let answer = client.call(&request, version).await;
    let response = decode_response::<OffsetCommitRequest<'_>>(&answer, version);
    response.topics[0].partitions[0].error_code
}

/// Fetches the offset that group "g" has committed for partition 0 of "t". Returns the error code
/// and the offset, or -1 for no offset.
async fn fetch_committed_offset(
    world: &TestNode,
    client: &Client,
    version: i16,
) -> (ErrorCode, i64) {
    let request = OffsetFetchRequest {
        group_id: "g".into(),
        topics: Some(vec![OffsetFetchRequestTopic {
            name: "t".into(),
            partition_indexes: vec![0],
        }]),
        groups: vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            topics: Some(vec![OffsetFetchRequestTopics {
                name: "t".into(),
                topic_id: world.topic_id("t"),
                partition_indexes: vec![0],
            }]),
            ..OffsetFetchRequestGroup::default()
        }],
        require_stable: true,
    };
    let answer = client.call(&request, version).await;
    let response = decode_response::<OffsetFetchRequest<'_>>(&answer, version);
    if version >= 8 {
        let group = &response.groups[0];
        let partition = group.topics.first().map(|topic| &topic.partitions[0]);
        let offset = partition.map_or(-1, |p| p.committed_offset);
        return (group.error_code, offset);
    }
    // Like aiokafka, this ignores the error of the whole group.
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.committed_offset)
}

#[test]
fn offset_commit_and_offset_fetch_agree_in_all_versions() {
    with_test_node(&[], async |world| {
        world.create_topic("t", 1).await;
        let client = world.client();
        wait_for_coordinator(&client).await;
        let commits = ApiKey::OffsetCommit.served();
        let fetches = ApiKey::OffsetFetch.served();
        for version in commits.min..=commits.max {
            let offset = i64::from(version) * 100;
            let code = commit_offset(&world, &client, version, offset).await;
            assert_eq!(code, ErrorCode::None, "{version}");
            for version in fetches.min..=fetches.max {
                let fetched = fetch_committed_offset(&world, &client, version).await;
                assert_eq!(fetched, (ErrorCode::None, offset), "{version}");
            }
        }
    });
}

/// Regression: a coordinator that could not reach the controller answered `NOT_COORDINATOR`, and
/// librdkafka consumers then hung forever.
#[test]
fn a_coordinator_without_a_controller_still_serves_offset_fetch() {
    with_test_node(&[("broker.session.timeout.ms", "200")], async |world| {
        world.create_topic("t", 1).await;
        let client = world.client();
        wait_for_coordinator(&client).await;
        assert_eq!(commit_offset(&world, &client, 9, 7).await, ErrorCode::None);
        world
            .broker
            .contact
            .record_confirmed_unfenced(clock::mono());
        tokio::time::sleep(Duration::from_millis(250)).await;
        assert!(!world.broker.has_controller());
        for version in [1, 7, 9] {
            let answer = fetch_committed_offset(&world, &client, version).await;
            assert_eq!(answer, (ErrorCode::None, 7), "{version}");
        }
    });
}

/// Invariant C2: a coordinator with outdated metadata must not return offsets, because its
/// successor may have acknowledged newer commits.
#[test]
fn a_stale_or_fenced_coordinator_rejects_offset_fetch() {
    with_test_node(&[], async |world| {
        world.create_topic("t", 1).await;
        let client = world.client();
        wait_for_coordinator(&client).await;
        assert_eq!(commit_offset(&world, &client, 9, 7).await, ErrorCode::None);
        let own = world.broker.metadata.load().version();
        let unknown = own.next();
        world.broker.contact.set_deaf(true);
        world
            .broker
            .contact
            .record_heartbeat_versions(clock::mono(), own, unknown);
        for version in [1, 7, 9] {
            let answer = fetch_committed_offset(&world, &client, version).await;
            assert_eq!(
                answer,
                (ErrorCode::CoordinatorLoadInProgress, -1),
                "{version}"
            );
        }
        world.broker.heard_of_fence(unknown);
        for version in [1, 7, 9] {
            let answer = fetch_committed_offset(&world, &client, version).await;
            assert_eq!(answer, (ErrorCode::NotCoordinator, -1), "{version}");
        }
    });
}

#[test]
fn offsets_of_partitions_that_do_not_exist_are_refused() {
    with_test_node(&[], async |world| {
        world.create_topic("t", 1).await;
        let client = world.client();
        wait_for_coordinator(&client).await;
        let partition = |index| OffsetCommitRequestPartition {
            partition_index: index,
            ..OffsetCommitRequestPartition::default()
        };
        let request = OffsetCommitRequest {
            group_id: "g".into(),
            topics: vec![
                OffsetCommitRequestTopic {
                    name: "t".into(),
                    partitions: vec![partition(1), partition(0)],
                    ..OffsetCommitRequestTopic::default()
                },
                OffsetCommitRequestTopic {
                    name: "nothing".into(),
                    partitions: vec![partition(0)],
                    ..OffsetCommitRequestTopic::default()
                },
            ],
            ..OffsetCommitRequest::default()
        };
        let answer = client.call(&request, 9).await;
        let response = decode_response::<OffsetCommitRequest<'_>>(&answer, 9);
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let codes: Vec<_> = partitions.map(|partition| partition.error_code).collect();
        let unknown = ErrorCode::UnknownTopicOrPartition;
        assert_eq!(codes, [unknown, ErrorCode::None, unknown]);
    });
}

#[test]
fn groups_and_topics_are_answered_in_the_order_of_the_request() {
    with_test_node(&[], async |world| {
        world.create_topic("t", 1).await;
        let client = world.client();
        wait_for_coordinator(&client).await;
        assert_eq!(commit_offset(&world, &client, 9, 7).await, ErrorCode::None);
        let groups = ["z", "g", "z", "a"].map(Into::into).to_vec();
        let request = DescribeGroupsRequest {
            groups,
            ..Default::default()
        };
        let answer = client.call(&request, 6).await;
        let groups = decode_response::<DescribeGroupsRequest<'_>>(&answer, 6).groups;
        let names: Vec<_> = groups.iter().map(|group| &*group.group_id).collect();
        assert_eq!(names, ["z", "g", "a"]);
        assert_eq!(
            groups[0].error_message.as_deref(),
            Some("Group z not found.")
        );
        let topic = |name: &'static str| OffsetFetchRequestTopic {
            name: name.into(),
            partition_indexes: vec![1, 0],
        };
        let request = OffsetFetchRequest {
            group_id: "g".into(),
            topics: Some(["z", "t", "a"].map(topic).to_vec()),
            ..Default::default()
        };
        let answer = client.call(&request, 7).await;
        let topics = decode_response::<OffsetFetchRequest<'_>>(&answer, 7).topics;
        let offsets: Vec<_> = topics
            .iter()
            .map(|topic| (&*topic.name, topic.partitions[1].committed_offset))
            .collect();
        assert_eq!(offsets, [("z", -1), ("t", 7), ("a", -1)]);
    });
}

#[test]
fn consumer_group_errors_match_those_of_kafka() {
    with_test_node(&[], async |world| {
        let client = world.client();
        wait_for_coordinator(&client).await;
        for (assignor, message) in [
            (
                "funny",
                Some("ServerAssignor funny is not supported. Supported assignors: uniform, range."),
            ),
            ("range", None),
        ] {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "g".into(),
                member_id: "m".into(),
                rebalance_timeout_ms: 60_000,
                subscribed_topic_names: Some(vec!["t".into()]),
                server_assignor: Some(assignor.into()),
                topic_partitions: Some(Vec::new()),
                ..Default::default()
            };
            let answer = client.call(&request, 1).await;
            let heard = decode_response::<ConsumerGroupHeartbeatRequest<'_>>(&answer, 1);
            assert_eq!(heard.error_message.as_deref(), message);
        }
        let request = DescribeGroupsRequest {
            groups: vec!["g".into()],
            ..Default::default()
        };
        let answer = client.call(&request, 6).await;
        let groups = decode_response::<DescribeGroupsRequest<'_>>(&answer, 6).groups;
        assert_eq!(
            groups[0].error_message.as_deref(),
            Some("Group g is not a classic group.")
        );
        let request = JoinGroupRequest {
            group_id: "g".into(),
            member_id: "stranger".into(),
            session_timeout_ms: 30_000,
            ..Default::default()
        };
        let answer = client.call(&request, 9).await;
        let joined = decode_response::<JoinGroupRequest<'_>>(&answer, 9);
        assert_eq!(
            (joined.error_code, &*joined.member_id),
            (ErrorCode::InconsistentGroupProtocol, "")
        );
        // A request with a member epoch is checked as a member's request, even if its member id is
        // empty.
        let groups = vec![OffsetFetchRequestGroup {
            group_id: "g".into(),
            member_id: Some("".into()),
            member_epoch: 2,
            topics: None,
        }];
        let answer = client
            .call(
                &OffsetFetchRequest {
                    groups,
                    ..Default::default()
                },
                9,
            )
            .await;
        let fetched = decode_response::<OffsetFetchRequest<'_>>(&answer, 9);
        assert_eq!(fetched.groups[0].error_code, ErrorCode::UnknownMemberId);
    });
}

#[test]
fn offset_fetch_lists_a_repeated_group_once() {
    with_test_node(&[], async |world| {
        let client = world.client();
        wait_for_coordinator(&client).await;
        let groups = ["g", "h", "g"].map(|name| OffsetFetchRequestGroup {
            group_id: name.into(),
            topics: None,
            ..OffsetFetchRequestGroup::default()
        });
        let request = OffsetFetchRequest {
            groups: groups.into(),
            ..OffsetFetchRequest::default()
        };
        let answer = client.call(&request, 8).await;
        let groups = decode_response::<OffsetFetchRequest<'_>>(&answer, 8).groups;
        let names: Vec<&str> = groups.iter().map(|group| &*group.group_id).collect();
        assert_eq!(names, ["g", "h"]);
    });
}
