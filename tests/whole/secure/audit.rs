//! Nothing changes without a line in the audit log.

use std::io::Write as _;

use ottla::wire::api::ApiKey;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::create_acls::{AclCreation, CreateAclsRequest};
use ottla::wire::messages::init_producer_id::InitProducerIdRequest;
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use serde_json::Value;

use super::{generated_request, secured};
use crate::lab::http::{http_get, http_socket};
use crate::lab::run::finish;
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, until_answer};

/// Whether every request of the API must be recorded. There is no wildcard, so whoever adds an API
/// has to decide.
const fn is_administrative(api: ApiKey) -> bool {
    use ApiKey as A;
    match api {
        A::CreateTopics
        | A::DeleteTopics
        | A::CreatePartitions
        | A::DeleteRecords
        | A::AlterConfigs
        | A::IncrementalAlterConfigs
        | A::AlterReplicaLogDirs
        | A::ElectLeaders
        | A::ElectReplica
        | A::AlterPartitionReassignments
        | A::DeleteGroups
        | A::OffsetDelete
        | A::DeleteShareGroupOffsets
        | A::AlterShareGroupOffsets
        | A::UpdateFeatures
        | A::UnregisterBroker
        | A::AddRaftVoter
        | A::RemoveRaftVoter
        | A::TransferQuorum
        | A::CreateAcls
        | A::DeleteAcls
        | A::AlterClientQuotas
        | A::AlterUserScramCredentials
        | A::RepairLogs
        | A::RestoreTopic
        | A::SkipScheduledRecord
        | A::PurgeTopic
        | A::ManageMirror
        | A::UpdateMirror
        | A::ManageRemote
        | A::DeferTxnMarker
        | A::WriteTxnMarkers => true,
        // These read, or change only a client's own records, offsets, memberships and transactions.
        A::Produce
        | A::Fetch
        | A::ListOffsets
        | A::Metadata
        | A::OffsetCommit
        | A::OffsetFetch
        | A::FindCoordinator
        | A::JoinGroup
        | A::Heartbeat
        | A::LeaveGroup
        | A::SyncGroup
        | A::DescribeGroups
        | A::ListGroups
        | A::SaslHandshake
        | A::ApiVersions
        | A::InitProducerId
        | A::OffsetForLeaderEpoch
        | A::AddPartitionsToTxn
        | A::AddOffsetsToTxn
        | A::EndTxn
        | A::TxnOffsetCommit
        | A::DescribeAcls
        | A::DescribeConfigs
        | A::DescribeLogDirs
        | A::SaslAuthenticate
        | A::ListPartitionReassignments
        | A::DescribeClientQuotas
        | A::DescribeUserScramCredentials
        | A::DescribeQuorum
        | A::DescribeNodes
        | A::DescribeMirrors
        | A::DescribeRemote
        | A::UpdateRemote
        | A::CoordinateRemote
        | A::ReadProducers
        | A::DescribeCluster
        | A::DescribeProducers
        | A::DescribeTransactions
        | A::ListTransactions
        | A::ConsumerGroupHeartbeat
        | A::ConsumerGroupDescribe
        | A::InspectSharePartitions
        // The registry records those of its calls that change something.
        | A::CallRegistry
        | A::StoreShareState
        | A::TakeShareTurn
        | A::DescribeSchedules
        | A::DescribeShareGroupOffsets
        | A::ShareAcknowledge
        | A::ShareFetch
        | A::ShareGroupDescribe
        | A::ShareGroupHeartbeat
        | A::GetTelemetrySubscriptions
        | A::PushTelemetry
        | A::ListConfigResources
        | A::DescribeTopicPartitions
        | A::DescribeLogs
        | A::ListKeptTopics
        | A::ReadLogRange => false,
    }
}

fn audited() -> Lab {
    let settings = [
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
        "audit.log={}/audit",
        "offsets.topic.num.partitions=1",
        "transaction.state.log.num.partitions=1",
    ];
    secured("PLAINTEXT", &settings)
}

fn lines(lab: &Lab) -> Vec<Value> {
    let text = std::fs::read_to_string(lab.path("audit")).unwrap();
    text.lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

/// The digest of the cluster's metadata, and the node's settings and log levels.
fn state(lab: &Lab) -> String {
    let page = |path| http_get(http_socket(lab.node(1)), path, None).1;
    let quorum = page("/debug/quorum.txt");
    let digest = quorum
        .split_once("digest ")
        .unwrap()
        .1
        .lines()
        .next()
        .unwrap();
    digest.to_owned() + &page("/debug/settings.jsonl")
}

/// Does something, and returns whether the state has changed and the lines that were written
/// meanwhile.
fn observe(lab: &Lab, act: impl FnOnce()) -> (bool, Vec<Value>) {
    let before = state(lab);
    let count = lines(lab).len();
    act();
    (state(lab) != before, lines(lab).split_off(count))
}

fn has_success(lines: &[Value]) -> bool {
    lines.iter().any(|line| line["error"].is_null())
}

#[test]
fn no_request_of_any_api_changes_anything_without_a_line() {
    let lab = audited();
    // The node takes a block of producer ids once, which is a change that no client has asked for.
    lab.run("topic create t", "");
    lab.run("produce t", "x");
    for &api in ApiKey::ALL {
        for version in [api.served().min, api.served().max] {
            // With these choices every array has one element.
            let frame = generated_request(api, version, &[1; 256]);
            let (has_changed, written) = observe(&lab, || {
                let mut client = lab.connect(1);
                client.send(&frame);
                // A fetch or a join could wait for a long time.
                if !matches!(api, ApiKey::Fetch | ApiKey::JoinGroup) {
                    client.receive();
                }
            });
            assert!(
                !has_changed || has_success(&written),
                "{api} v{version} made a change: {written:?}"
            );
            let is_recorded = written.iter().any(|line| line["api"] == api.name());
            assert_eq!(is_recorded, is_administrative(api), "{api} v{version}");
        }
    }
}

#[test]
fn every_change_that_succeeds_has_its_line() {
    let lab = audited();
    for (line, api) in [
        ("topic create t", "CreateTopics"),
        ("topic alter t --partitions 3", "CreatePartitions"),
        (
            "topic alter t --set retention.ms=1000000",
            "IncrementalAlterConfigs",
        ),
        ("node log-level ottla.net=debug", "IncrementalAlterConfigs"),
        (
            "user create bob --new-password-file admin.txt",
            "AlterUserScramCredentials",
        ),
        (
            "acl add --allow bob --topic t --operation read",
            "CreateAcls",
        ),
        (
            "acl remove --allow bob --topic t --operation read --yes",
            "DeleteAcls",
        ),
        ("topic delete t --yes", "DeleteTopics"),
        ("topic restore t", "RestoreTopic"),
        ("topic delete t --yes", "DeleteTopics"),
        ("topic purge t --yes", "PurgeTopic"),
    ] {
        let (has_changed, written) = observe(&lab, || drop(lab.run(line, "")));
        assert!(
            has_changed
                && written
                    .iter()
                    .any(|it| it["api"] == api && it["error"].is_null()),
            "{line}: {written:?}"
        );
    }
    let topic = MetadataRequestTopic {
        name: Some("automatic".into()),
        ..MetadataRequestTopic::default()
    };
    let request = MetadataRequest {
        topics: Some(vec![topic]),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    let (has_changed, written) = observe(&lab, || lab.connect(1).call(12, &request, |_| ()));
    assert!(has_changed && written[0]["target"] == "Topic:automatic");
}

/// The error message quoted the principal and no longer fitted, so there was neither a response nor
/// a line for the other ACL.
#[test]
fn a_change_beside_an_overlong_error_is_answered_and_recorded() {
    let lab = audited();
    let acl = |principal: String| AclCreation {
        resource_type: 2,
        resource_name: "t".into(),
        resource_pattern_type: 3,
        principal: principal.into(),
        host: "*".into(),
        operation: 3,
        permission_type: 3,
    };
    let request = CreateAclsRequest {
        creations: vec![acl("User:guest".to_owned()), acl("x".repeat(32_767))],
    };
    let codes: Vec<_> = lab.connect(1).call(1, &request, |told| {
        told.results.iter().map(|one| one.error_code).collect()
    });
    assert_eq!(codes, [ErrorCode::None, ErrorCode::InvalidRequest]);
    assert!(
        lines(&lab)
            .iter()
            .any(|line| line.to_string().contains("User:guest"))
    );
}

/// An operator aborts a transaction and resets offsets with the requests of ordinary clients, which
/// were never recorded.
#[test]
fn an_abort_and_a_reset_are_recorded_but_the_work_of_applications_is_not() {
    let lab = audited();
    lab.run("topic create t", "");
    let start_application = || {
        let request = InitProducerIdRequest {
            transactional_id: Some("x".into()),
            transaction_timeout_ms: 60_000,
            ..InitProducerIdRequest::default()
        };
        until_answer(
            || lab.connect(1).call(4, &request, |it| it.error_code),
            |code| !code.is_error(),
        );
    };
    let abort = || drop(lab.run("txn abort x --yes", ""));
    for act in [&abort as &dyn Fn(), &start_application] {
        let mut producer = lab.background("produce t --transactional-id x");
        producer
            .stdin
            .as_mut()
            .unwrap()
            .write_all(b"open\n")
            .unwrap();
        until_answer(
            || lab.try_run("txn describe x", "").stdout(),
            |it| it.contains("Ongoing"),
        );
        let (_, written) = observe(&lab, act);
        assert_eq!(written[0]["target"], "TransactionalId:x");
        assert!(written[0]["detail"].as_str().unwrap().starts_with("abort"));
        finish(producer, b"");
    }
    lab.run("produce t", "a");
    lab.run(
        "group reset-offsets g --topic t --to-earliest --execute",
        "",
    );
    let reset = lines(&lab).pop().unwrap();
    assert_eq!(
        [&reset["target"], &reset["detail"]],
        ["Group:g", "t-0 to offset 0"]
    );
    let (_, written) = observe(&lab, || {
        start_application();
        lab.run("consume t -g g -n 1", "");
    });
    assert!(written.is_empty(), "{written:?}");
}
