//! A client that leaves groups and transactional ids behind.

use std::borrow::Cow;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::delete_groups::DeleteGroupsRequest;
use ottla::wire::messages::init_producer_id::InitProducerIdRequest;
use ottla::wire::messages::join_group::{JoinGroupRequest, JoinGroupRequestProtocol};
use ottla::wire::messages::offset_commit::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};

use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::{Lab, until_answer};

const FEW_PARTITIONS: [&str; 2] = [
    "offsets.topic.num.partitions=2",
    "transaction.state.log.num.partitions=1",
];

fn commit_request(group: &str) -> OffsetCommitRequest<'_> {
    OffsetCommitRequest {
        group_id: group.into(),
        generation_id_or_member_epoch: -1,
        topics: vec![OffsetCommitRequestTopic {
            name: "t".into(),
            partitions: vec![OffsetCommitRequestPartition::default()],
            ..OffsetCommitRequestTopic::default()
        }],
        ..OffsetCommitRequest::default()
    }
}

/// Commits as the command line, which is another client than the lab's connections.
fn commit_as_tool(lab: &Lab, group: &str) {
    let line = format!("group reset-offsets {group} --topic t --to-earliest --execute");
    lab.run(&line, "");
}

fn abandon(lab: &Lab, count: usize) -> Vec<String> {
    let groups: Vec<_> = (0..count).map(|it| format!("run-{it}")).collect();
    let mut client = lab.connect(1);
    for some in groups.chunks(100) {
        for group in some {
            client.send_request(8, &commit_request(group));
        }
        for _ in some {
            client.receive().unwrap();
        }
    }
    groups
}

fn delete(lab: &Lab, groups: &[String]) {
    let request = DeleteGroupsRequest {
        groups_names: groups.iter().map(Cow::from).collect(),
    };
    lab.connect(1).call(2, &request, |_| ());
}

fn shows_metrics(lab: &Lab, lines: &[&str]) {
    shows(&http_address(lab.node(1), "http://"), "/metrics", lines);
}

/// All groups shared the time of one scrape in no order, so the lag of any group could be missing,
/// and nothing said so.
#[test]
fn abandoned_groups_are_counted_and_do_not_hide_the_lag_of_an_active_one() {
    let lab = Lab::with(&FEW_PARTITIONS);
    lab.run("produce t", "a\nb\n");
    // The two groups are in different partitions, so both coordinators serve afterwards.
    commit_as_tool(&lab, "a");
    commit_as_tool(&lab, "b");
    let abandoned = abandon(&lab, 5_000);
    commit_as_tool(&lab, "settlement");
    shows_metrics(
        &lab,
        &[
            "ottla_group_lag_records{group=\"settlement\"} 2\n",
            "ottla_groups{state=\"Empty\"} 5003\n",
            "ottla_group_lag_omitted_groups{reason=\"limit\"} 3\n",
        ],
    );
    lab.until_problem("group-lag-incomplete", "node:1");

    delete(&lab, &abandoned);
    shows_metrics(
        &lab,
        &[
            "ottla_group_lag_records{group=\"a\"} 2\n",
            "ottla_groups{state=\"Empty\"} 3\n",
            "ottla_group_lag_omitted_groups{reason=\"limit\"} 0\n",
            "ottla_group_lag_omitted_groups{reason=\"timeout\"} 0\n",
        ],
    );
    lab.until_cured("group-lag-incomplete");
}

#[test]
fn a_client_with_very_many_groups_is_named_long_before_it_is_refused() {
    let lab = Lab::with(&FEW_PARTITIONS);
    lab.run("produce t", "a\n");
    commit_as_tool(&lab, "a");
    commit_as_tool(&lab, "b");
    let abandoned = abandon(&lab, 10_000);
    let problem = lab.until_problem("client-state-large", "client:");
    let message = problem["message"].as_str().unwrap();
    assert!(message.ends_with("holds 10000 groups"), "{message}");
    delete(&lab, &abandoned[..1]);
    lab.until_cured("client-state-large");
}

/// The answer of a coordinator that has finished loading.
fn once_served(ask: impl Fn() -> ErrorCode) -> ErrorCode {
    let passing = [
        ErrorCode::NotCoordinator,
        ErrorCode::CoordinatorLoadInProgress,
        ErrorCode::CoordinatorNotAvailable,
    ];
    until_answer(ask, |code| !passing.contains(code))
}

fn commit(lab: &Lab, group: &str) -> ErrorCode {
    let request = commit_request(group);
    once_served(|| {
        lab.connect(1)
            .call(8, &request, |it| it.topics[0].partitions[0].error_code)
    })
}

fn init(lab: &Lab, id: &str) -> ErrorCode {
    let request = InitProducerIdRequest {
        transactional_id: Some(id.into()),
        transaction_timeout_ms: 60_000,
        ..InitProducerIdRequest::default()
    };
    once_served(|| lab.connect(1).call(4, &request, |it| it.error_code))
}

fn join(lab: &Lab, group: &str) -> ErrorCode {
    let request = JoinGroupRequest {
        group_id: group.into(),
        session_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol::default()],
        ..JoinGroupRequest::default()
    };
    once_served(|| lab.connect(1).call(5, &request, |it| it.error_code))
}

/// Creates items until one is refused, and returns the names of the others.
fn fill(create: impl Fn(&str) -> ErrorCode) -> Vec<String> {
    let mut created = Vec::new();
    loop {
        let name = format!("run-{}", created.len());
        match create(&name) {
            ErrorCode::None => created.push(name),
            ErrorCode::PolicyViolation => return created,
            other => panic!("{name}: {other:?}"),
        }
        assert!(created.len() < 200, "nothing is refused");
    }
}

#[test]
fn the_largest_holder_gets_no_new_group_member_or_transactional_id_and_keeps_its_old_ones() {
    let lab = Lab::with(&[&FEW_PARTITIONS[..], &["client.state.max.bytes=150000"]].concat());
    lab.run("produce t --transactional-id early", "a\n");
    commit_as_tool(&lab, "early");
    assert_eq!(init(&lab, "own"), ErrorCode::None);

    let groups = fill(|group| commit(&lab, group));
    let ids = fill(|id| init(&lab, id));
    assert_eq!(join(&lab, "run-0"), ErrorCode::GroupMaxSizeReached);
    assert_eq!(commit(&lab, "run-0"), ErrorCode::None);
    assert_eq!(init(&lab, "own"), ErrorCode::None);
    commit_as_tool(&lab, "late");
    lab.run("produce t --transactional-id late", "b\n");
    let gauge =
        |kind: &str, count: usize| format!("ottla_client_state{{kind=\"{kind}\"}} {count}\n");
    let group_gauge = gauge("groups", groups.len() + 2);
    let id_gauge = gauge("transactional_ids", ids.len() + 3);
    shows_metrics(&lab, &[&group_gauge, &id_gauge]);

    delete(&lab, &groups);
    shows_metrics(&lab, &[&gauge("groups", 2)]);
    assert_eq!(join(&lab, "again"), ErrorCode::MemberIdRequired);
}

/// The limit was fixed, and the log asked for a bug report.
#[test]
fn a_group_that_is_too_large_is_admitted_once_the_named_setting_is_raised() {
    let settings = [
        "offsets.topic.segment.bytes=1048576",
        "group.initial.rebalance.delay.ms=0",
    ];
    let lab = Lab::with(&[&FEW_PARTITIONS[..], &settings].concat());
    lab.run("topic create t", "");
    commit_as_tool(&lab, "wide");
    let request = JoinGroupRequest {
        group_id: "wide".into(),
        session_timeout_ms: 10_000,
        protocol_type: "consumer".into(),
        protocols: vec![JoinGroupRequestProtocol {
            name: "range".into(),
            metadata: vec![0; 300_000].into(),
        }],
        ..JoinGroupRequest::default()
    };
    let join = || lab.connect(1).call(3, &request, |it| it.error_code);
    assert_eq!(once_served(join), ErrorCode::GroupMaxSizeReached);
    let cure = "topic alter __consumer_offsets --set segment.bytes=";
    assert!(
        lab.node(1)
            .says(&["WARN", cure], std::time::Duration::from_secs(30))
    );
    lab.run(&format!("{cure}2097152"), "");
    until_answer(join, |code| *code == ErrorCode::None);
}
