//! Fetch sessions, share sessions and pushed metrics count against `client.state.max.bytes`.

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::get_telemetry_subscriptions::GetTelemetrySubscriptionsRequest;
use ottla::wire::messages::push_telemetry::PushTelemetryRequest;
use ottla::wire::messages::share_fetch::ShareFetchRequest;

use crate::lab::client::Client;
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::{Lab, until};

const LIMIT: &str = "client.state.max.bytes=40000";
/// More sessions than fit into that.
const ATTEMPTS: usize = 100;

fn until_count(lab: &Lab, kind: &str, count: usize) {
    let line = format!("ottla_client_state{{kind=\"{kind}\"}} {count}\n");
    shows(&http_address(lab.node(1), "http://"), "/metrics", &[&line]);
}

/// Returns the session id of the answer, which must have no error.
fn fetch(client: &mut Client, session_id: i32, session_epoch: i32) -> i32 {
    let request = FetchRequest {
        session_id,
        session_epoch,
        topics: vec![FetchTopic {
            topic: "t".into(),
            partitions: vec![FetchPartition::default()],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    client.call(12, &request, |response| {
        assert_eq!(response.error_code, ErrorCode::None);
        assert_eq!(response.responses[0].partitions.len(), 1);
        response.session_id
    })
}

fn open_share_session(client: &mut Client, member: &str) -> (ErrorCode, String) {
    let request = ShareFetchRequest {
        group_id: Some("g".into()),
        member_id: Some(member.into()),
        ..ShareFetchRequest::default()
    };
    client.call(2, &request, |response| {
        let message = response.error_message.unwrap_or_default();
        (response.error_code, message.into_owned())
    })
}

#[test]
fn a_client_with_too_many_sessions_gets_no_more_and_others_do() {
    let lab = Lab::with(&[LIMIT]);
    lab.run("topic create t -p 1", "");
    let mut leak = lab.connect(1).named("leak");
    let attempts = (0..ATTEMPTS).map(|_| fetch(&mut leak, 0, 0));
    let sessions: Vec<_> = attempts.take_while(|id| *id != 0).collect();
    assert!(sessions.len() < ATTEMPTS);
    assert_eq!(fetch(&mut leak, sessions[0], 1), sessions[0]);
    let (code, message) = open_share_session(&mut leak, "one");
    assert_eq!(code, ErrorCode::ShareSessionLimitReached);
    assert!(message.contains("client.state.max.bytes"), "{message}");
    lab.until_problem("client-limit-near", "client:client \"leak\"");

    let mut other = lab.connect(1).named("other");
    assert_eq!(open_share_session(&mut other, "two").0, ErrorCode::None);
    until_count(&lab, "sessions", sessions.len() + 1);
    drop(other);
    for id in sessions {
        fetch(&mut leak, id, -1);
    }
    until_count(&lab, "sessions", 0);
}

#[test]
fn one_client_may_use_every_share_session_and_a_refusal_names_it() {
    let lab = Lab::with(&["group.share.max.share.sessions=20"]);
    let mut fleet = lab.connect(1).named("fleet");
    for member in 0..20 {
        let (code, message) = open_share_session(&mut fleet, &format!("m{member}"));
        assert_eq!(code, ErrorCode::None, "{message}");
    }
    let (code, _) = open_share_session(&mut fleet, "late");
    assert_eq!(code, ErrorCode::ShareSessionLimitReached);
    lab.until_problem("client-limit-near", "client:client \"fleet\"");
}

/// A field of Protobuf with a short content.
fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    [
        &[(tag << 3) | 2, u8::try_from(content.len()).unwrap()],
        content,
    ]
    .concat()
}

/// Pushes so many gauges as a new client instance.
fn push(client: &mut Client, count: usize) {
    let one = [&[(4 << 3) | 1], &1.0_f64.to_le_bytes()[..]].concat();
    let gauge = |number| {
        let metric = [
            field(1, format!("m{number}").as_bytes()),
            field(5, &field(1, &one)),
        ];
        field(1, &field(2, &field(2, &metric.concat())))
    };
    let metrics: Vec<u8> = (0..count).flat_map(gauge).collect();
    let request = client.call(0, &GetTelemetrySubscriptionsRequest::default(), |terms| {
        PushTelemetryRequest {
            client_instance_id: terms.client_instance_id,
            subscription_id: terms.subscription_id,
            metrics: metrics.into(),
            ..PushTelemetryRequest::default()
        }
    });
    assert_eq!(
        client.call(0, &request, |it| it.error_code),
        ErrorCode::None
    );
}

#[test]
fn a_client_with_too_many_series_gets_no_more_and_others_do() {
    let lab = Lab::with(&[LIMIT]);
    lab.run("client-metrics create s --metrics m", "");
    let mut leak = lab.connect(1).named("leak");
    until("the subscription is in force", || {
        let request = GetTelemetrySubscriptionsRequest::default();
        leak.call(0, &request, |terms| !terms.requested_metrics.is_empty())
    });
    // Each push counts for about 16 000 bytes.
    for _ in 0..3 {
        push(&mut leak, 100);
    }
    until_count(&lab, "metric_series", 200);
    let mut other = lab.connect(1).named("other");
    push(&mut other, 10);
    until_count(&lab, "metric_series", 210);
    lab.run("client-metrics set s --metrics n", "");
    until_count(&lab, "metric_series", 0);
}
