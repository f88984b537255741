//! The permissions, the audit trail and the input checks of ottla's own APIs.

use ottla::wire::Uuid;
use ottla::wire::api::ApiKey;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::api_versions::ApiVersionsRequest;
use ottla::wire::messages::describe_logs::{DescribeLogsRequest, DescribeLogsRequestTopic};
use ottla::wire::messages::read_log_range::ReadLogRangeRequest;
use ottla::wire::messages::repair_logs::{RepairLogsRequest, RepairLogsRequestTopic};

use super::{RECORDS, described, fill, shown};
use crate::lab::Lab;
use crate::lab::secured::AUTHORIZER;

/// A1.
#[test]
fn a_client_without_permissions_is_refused_and_its_repair_is_audited() {
    let lab = Lab::with(&[AUTHORIZER, "audit.log={}/audit"]);
    let mut client = lab.connect(1);
    let codes = [
        client.call(0, &DescribeLogsRequest::default(), |it| it.error_code),
        client.call(0, &ReadLogRangeRequest::default(), |it| it.error_code),
        client.call(0, &RepairLogsRequest::default(), |it| it.error_code),
    ];
    assert_eq!(codes, [ErrorCode::ClusterAuthorizationFailed; 3]);
    let audit = std::fs::read_to_string(lab.path("audit")).unwrap();
    let line = r#""api":"RepairLogs","target":"Cluster","detail":"scrub","allowed":false"#;
    assert!(audit.contains(line), "{audit}");
}

#[test]
fn only_ottlas_client_is_told_of_the_apis() {
    let lab = Lab::start();
    for (software, is_told) in [("ottla", true), ("librdkafka", false)] {
        let request = ApiVersionsRequest {
            client_software_name: software.into(),
            client_software_version: "1".into(),
            ..ApiVersionsRequest::default()
        };
        let keys = lab.connect(1).call(3, &request, |it| it.api_keys);
        assert_eq!(
            keys.iter()
                .any(|it| it.api_key == ApiKey::DescribeLogs.code()),
            is_told
        );
    }
}

#[test]
fn a_closed_log_is_described_from_the_journal_and_bad_requests_get_errors() {
    let mut lab = Lab::start();
    fill(&lab, &[1]);
    lab.stop_and_restart(1);
    let topic_id = shown(&lab, 1).unwrap().id;
    let mut client = lab.connect(1);
    let mut describe = |topic_id, partitions| {
        let request = DescribeLogsRequest {
            topics: Some(vec![DescribeLogsRequestTopic {
                topic_id,
                partitions,
            }]),
            open: false,
        };
        client.call(0, &request, |it| {
            let logs = it.topics[0].partitions.iter();
            let logs: Vec<_> = logs
                .map(|log| (log.error_code, log.log_end_offset))
                .collect();
            (logs, it.is_truncated)
        })
    };
    let unknown = (ErrorCode::UnknownTopicOrPartition, -1);
    assert_eq!(
        describe(topic_id, vec![0, -1, 0, 9]).0,
        [unknown, (ErrorCode::None, RECORDS), unknown]
    );
    assert_eq!(
        describe(Uuid::from_u128(999), vec![0]).0,
        [(ErrorCode::UnknownTopicId, -1)]
    );
    let (logs, is_truncated) = describe(topic_id, (0..100_001).collect());
    assert_eq!((logs.len(), is_truncated), (100_000, true));

    let leader_epoch = described(&lab, 1).leader_epoch;
    for (start_offset, end_offset) in [(-1, 5), (5, 5), (9, 5)] {
        let request = ReadLogRangeRequest {
            topic_id,
            leader_epoch,
            start_offset,
            end_offset,
            ..ReadLogRangeRequest::default()
        };
        assert_eq!(
            client.call(0, &request, |it| it.error_code),
            ErrorCode::InvalidRequest
        );
    }
    let partitions = (0..100_001).collect();
    for topics in [
        None,
        Some(vec![RepairLogsRequestTopic {
            topic_id,
            partitions,
        }]),
    ] {
        let request = RepairLogsRequest {
            topics,
            skip_lost: true,
            force: true,
        };
        assert_eq!(
            client.call(0, &request, |it| it.error_code),
            ErrorCode::InvalidRequest
        );
    }
}
