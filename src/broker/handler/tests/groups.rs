//! Tests of the group requests that the handlers answer without a coordinator.

use ottla_wire::messages::consumer_group_describe::ConsumerGroupDescribeRequest;
use ottla_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;

use super::*;
use crate::handler::group::{consumer_group_describe, consumer_group_heartbeat};

/// The KIP-848 consumer protocol is disabled if `group.coordinator.rebalance.protocols` does not
/// list `consumer`.
#[test]
fn the_consumer_protocol_is_refused_when_disabled() {
    let flags = [("group.coordinator.rebalance.protocols", "classic")];
    with_test_node(&flags, |world| async move {
        for version in 0..=1 {
            let request = ConsumerGroupHeartbeatRequest {
                group_id: "g".into(),
                member_id: "m".into(),
                ..ConsumerGroupHeartbeatRequest::default()
            };
            let response = call_api!(
                world,
                ConsumerGroupHeartbeat,
                version,
                consumer_group_heartbeat::handle,
                request
            );
            assert_eq!(response.error_code, ErrorCode::UnsupportedVersion);
            let request = ConsumerGroupDescribeRequest {
                group_ids: vec!["g".into(), "h".into()],
                ..ConsumerGroupDescribeRequest::default()
            };
            let response = call_api!(
                world,
                ConsumerGroupDescribe,
                version,
                consumer_group_describe::handle,
                request
            );
            let codes: Vec<_> = response.groups.iter().map(|it| it.error_code).collect();
            assert_eq!(codes, [ErrorCode::UnsupportedVersion; 2]);
        }
    });
}
