//! A node whose settings differ from the others'.

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::create_topics::{CreatableTopic, CreateTopicsRequest};
use ottla::wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};
use ottla::wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

use super::FREQUENT_RETENTION;
use crate::lab::problems::Health as _;
use crate::lab::records::partition_counts;
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, free_address, named, until};
use crate::repair::{create, create_named};

/// N2.
#[test]
fn retention_keeps_more_until_all_nodes_agree() {
    let mut lab = Lab::three();
    lab.add_flags(3, &["-c", "log.retention.ms=1", "-c", FREQUENT_RETENTION]);
    lab.start_all();
    let problem = lab.until_problem("settings-differ", "node:3");
    assert!(
        problem["message"]
            .to_string()
            .contains("each partition keeps as much"),
        "{problem}"
    );
    create(&lab, &[3, 1], &[]);
    lab.until_written(3);
    assert_eq!(lab.retained(3), 1);
    // Node 3 described its own value. A mirror copied that, and the standby deleted the records
    // after its promotion.
    let resources = vec![DescribeConfigsResource {
        resource_type: 2,
        resource_name: "t".into(),
        configuration_keys: Some(vec!["retention.ms".into()]),
    }];
    let request = DescribeConfigsRequest {
        resources,
        include_synonyms: true,
        ..DescribeConfigsRequest::default()
    };
    lab.connect(3).call(4, &request, |it| {
        let described = &it.results[0].configs[0];
        assert_eq!(described.value.as_deref(), Some("604800000"));
        assert_eq!(described.synonyms[0].value, described.value);
    });
    lab.run("broker config set log.retention.ms=1", "");
    lab.until_cured("settings-differ");
    lab.until_empty();
}

/// N2. A node that held no replica kept the records of every topic for its own, longer time.
#[test]
fn a_node_has_a_say_in_retention_only_while_it_holds_a_replica() {
    let mut lab = Lab::three();
    for id in [1, 2] {
        lab.add_flags(id, &["-c", "log.retention.ms=1", "-c", FREQUENT_RETENTION]);
    }
    lab.start_all();
    lab.until_problem("settings-differ", "node:3");
    create(&lab, &[1, 2, 3], &[]);
    lab.stop(3);
    lab.until_written(1);
    assert_eq!(lab.retained(1), 1);
    create_named(&lab, "elsewhere", &[1, 2], &[]);
    lab.run("produce elsewhere", "value\n");
    until("retention deletes the record", || {
        let left = lab.run("consume elsewhere --from-beginning --exit", "");
        left.is_empty()
    });
}

/// A1. A user without any ACL deleted a topic through a broker that had the authorizer.
#[test]
fn a_broker_forwards_only_what_its_own_authorizer_allows() {
    let mut lab = Lab::three().with_keys();
    lab.listen("PLAINTEXT", &["cluster.secret.file={}/secret.txt"]);
    lab.run("topic create theirs", "");
    lab.add_flags(2, &["-c", AUTHORIZER, "-c", "super.users=User:ANONYMOUS"]);
    lab.stop_and_restart(2);
    lab.let_control(2);
    lab.run(
        "acl add --allow ANONYMOUS --operation create --operation delete --topic mine",
        "",
    );
    lab.let_control(1);
    lab.add_flags(3, &["-c", AUTHORIZER]);
    lab.stop_and_restart(3);

    let expected = [
        ("mine".to_owned(), ErrorCode::None),
        ("theirs".to_owned(), ErrorCode::TopicAuthorizationFailed),
    ];
    let topics = ["theirs", "mine"].map(|name| CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..CreatableTopic::default()
    });
    let request = CreateTopicsRequest {
        topics: topics.into(),
        timeout_ms: 30_000,
        ..CreateTopicsRequest::default()
    };
    let created: Vec<_> = lab.connect(3).call(7, &request, |it| {
        assert!(
            it.topics
                .iter()
                .all(|it| it.configs.as_ref().is_none_or(Vec::is_empty))
        );
        it.topics
            .iter()
            .map(|it| (it.name.to_string(), it.error_code))
            .collect()
    });
    assert_eq!(created, expected);
    let topics = ["theirs", "mine"].map(|name| DeleteTopicState {
        name: Some(name.into()),
        ..DeleteTopicState::default()
    });
    let request = DeleteTopicsRequest {
        topics: topics.into(),
        timeout_ms: 30_000,
        ..DeleteTopicsRequest::default()
    };
    let deleted: Vec<_> = lab.connect(3).call(6, &request, |it| {
        it.responses
            .iter()
            .rev()
            .map(|it| (it.name.as_deref().unwrap().to_owned(), it.error_code))
            .collect()
    });
    assert_eq!(deleted, expected);
    assert!(partition_counts(&mut lab.connect(1)).keys().eq(["theirs"]));
}

#[test]
fn an_internal_topic_that_was_created_early_grows_when_brokers_arrive() {
    let seed = [free_address()];
    let mut lab = Lab::three_at(&seed);
    lab.commands[0] = lab
        .command(1, &named(&seed))
        .arguments(["-c", "offsets.topic.num.partitions=2"]);
    lab.start_all();
    create(&lab, &[1], &[]);
    lab.run("consume t --group g --exit", "");
    let _joined = [2, 3].map(|id| {
        lab.command(id, "")
            .arguments(["--join", &seed[0].to_string()])
            .start()
            .unwrap()
    });
    let in_sync = |topic: &str| {
        lab.json(&format!("topic describe {topic}"))["topics"][0]["partitions"][0]["isr"]
            .as_array()
            .unwrap()
            .len()
    };
    until("the topic has three replicas", || {
        in_sync("__consumer_offsets") == 3
    });
    assert_eq!(in_sync("t"), 1);
}

/// The record was acknowledged, and compaction removed it once the nodes agreed again.
#[test]
fn a_default_of_compaction_needs_keys_even_while_a_node_lacks_it() {
    let mut lab = Lab::three();
    for id in [1, 2] {
        lab.add_flags(id, &["-c", "log.cleanup.policy=compact"]);
    }
    lab.add_flags(3, &["-c", "log.cleanup.policy=delete"]);
    lab.start_all();
    lab.until_problem("settings-differ", "node:3");
    create(&lab, &[1], &[]);
    until("a record without a key is refused", || {
        lab.try_write(1) == ErrorCode::InvalidRecord
    });
}
