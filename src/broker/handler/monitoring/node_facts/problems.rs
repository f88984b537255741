//! Serves the list of health problems. Invariant A1: a user sees a problem only if the user may
//! describe the affected resources.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_config::describe::ConfigEntry;
use ottla_controller::Settings;
use ottla_metadata::BrokerId;
use ottla_security::principal;
use ottla_telemetry::facts::FACTS_RESOURCE;
use ottla_telemetry::problems::{
    Code, ELECTION_WAIT_ENTRY, ElectionWait, Listing, NOT_CHECKED_ENTRY, OF_NODE, PROBLEM_ENTRY,
    Problem, Severity,
};
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::frame::encode_request;
use ottla_wire::header::{RequestHeader, decode_response_header};
use ottla_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResponse,
};
use ottla_wire::reader::Reader;
use ottla_wire::relay::RelayCall;
use tokio::task::{spawn_blocking, spawn_local};
use tokio::time::timeout;

use crate::control::members;
use crate::handler::security::access_status::json_config_entry;
use crate::peers::CLIENT_ID;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;
use crate::request::dispatch::SIZE_PREFIX_BYTES;

// Both timeouts are shorter than the time after which `ottla cluster health` reports a broker as
// unreachable.
const LOCAL_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const CONTROLLER_TIMEOUT: Duration = Duration::from_millis(1500);

/// The maximum number of problems that a response lists per node and problem code.
const PROBLEMS_PER_CODE_MAX: usize = 100;

pub(super) async fn problems_as_config_entries(
    cx: &Context,
    resource: &DescribeConfigsResource<'_>,
) -> Result<Vec<ConfigEntry>, ErrorCode> {
    if !authorize(cx, Operation::Describe, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed);
    }
    let mut listing = match resource.resource_name.strip_prefix(OF_NODE) {
        Some(id) if id.parse() == Ok(cx.broker.id.get()) => {
            let (listing, election_waits) = tokio::join!(local_problems(cx), election_waits(cx));
            Listing {
                election_waits,
                ..listing
            }
        }
        // The request names another broker, but the client reached this node at that broker's
        // advertised address.
        Some(_) => return Err(ErrorCode::BrokerNotAvailable),
        None => dedicated_controller_problems(cx).await,
    };
    let mut entries = Vec::new();
    let mut shown = BTreeMap::new();
    let mut left_out = BTreeMap::new();
    for problem in &listing.problems {
        let count = shown.entry((problem.node, &problem.code)).or_insert(0);
        let is_hidden = !may_see_problem(cx, problem);
        let reason = if is_hidden {
            "you may not describe the topics, groups or settings that they affect"
        } else if *count == PROBLEMS_PER_CODE_MAX {
            "too many have the same code"
        } else {
            *count += 1;
            entries.push(json_config_entry(PROBLEM_ENTRY, problem));
            continue;
        };
        let (count, hides_errors) = left_out.entry((problem.node, reason)).or_insert((0, false));
        *count += 1;
        *hides_errors |= is_hidden && problem.severity == Severity::Error;
    }
    for ((node, reason), (count, hides_errors)) in left_out {
        let reason = format!("some problems are not listed ({count}), because {reason}");
        listing.leave_out(node, &reason, hides_errors);
    }
    entries.extend(
        listing
            .not_checked
            .iter()
            .map(|it| json_config_entry(NOT_CHECKED_ENTRY, it)),
    );
    let mut keys = resource.configuration_keys.iter().flatten();
    if keys.any(|key| key == ELECTION_WAIT_ENTRY) {
        let waits = listing.election_waits.iter();
        let visible =
            waits.filter(|it| permits(cx, Operation::Describe, Resource::Topic(&it.topic)));
        entries.extend(visible.map(|it| json_config_entry(ELECTION_WAIT_ENTRY, it)));
    }
    Ok(entries)
}

pub(super) fn may_see_problem(cx: &Context, problem: &Problem) -> bool {
    let operation = match problem.known_code() {
        // These problems quote config values, so they require the `DescribeConfigs` permission. So
        // does a problem with an unknown code (`None`), because a newer controller may have quoted
        // config values in it.
        None
        | Some(
            Code::SettingUnsafe
            | Code::SettingUnused
            | Code::SettingsDiffer
            | Code::CertificateNotLoaded
            | Code::TokenKeysUnavailable
            | Code::TokenKeysMissing
            | Code::GroupsUnknown
            | Code::SignInFailing,
        ) => Operation::DescribeConfigs,
        Some(_) => Operation::Describe,
    };
    affected_resources(problem)
        .chain([Resource::Cluster])
        .all(|it| permits(cx, operation, it))
}

/// The topics and groups that a problem names.
pub(super) fn affected_resources(problem: &Problem) -> impl Iterator<Item = Resource<'_>> {
    problem
        .affects
        .iter()
        .filter_map(|it| match it.split_once(':')? {
            ("topic", name) => Some(Resource::Topic(name)),
            ("partition", name) => Some(Resource::Topic(name.rsplit_once('-')?.0)),
            ("group", name) => Some(Resource::Group(name)),
            _ => None,
        })
}

async fn local_problems(cx: &Context) -> Listing {
    let broker = cx.broker.clone();
    let id = cx.broker.id.get();
    if let Ok(Ok(listing)) = timeout(
        LOCAL_CHECK_TIMEOUT,
        spawn_blocking(move || broker.problems()),
    )
    .await
    {
        return listing;
    }
    let mut listing = cx.broker.problem_list().list(id);
    listing.skip(
        Some(id),
        "the node could not check its disks in time, so its list may be out of date",
    );
    listing
}

/// Empty unless this node is the controller, and finds the time.
async fn election_waits(cx: &Context) -> Vec<ElectionWait> {
    let broker = cx.broker.clone();
    if broker.confirmed_quorum_leader() != Some(members::node_id(broker.id)) {
        return Vec::new();
    }
    let found = spawn_blocking(move || {
        let settings = Settings::new(&broker.config);
        let controller = &broker.admin.controller;
        controller.election_waits(&settings, &broker.metadata.image())
    });
    match timeout(LOCAL_CHECK_TIMEOUT, found).await {
        Ok(Ok(waits)) => waits,
        _ => Vec::new(),
    }
}

async fn dedicated_controller_problems(cx: &Context) -> Listing {
    let image = cx.broker.metadata.image();
    let quorum = cx.broker.admin.quorum.metrics();
    let ids = members::voters_and_observers(&quorum).map(|(id, _)| id);
    let ids = ids.filter(|id| image.node(*id).is_some_and(|node| !node.is_broker));
    let calls: Vec<_> = ids
        .map(|id| (id, spawn_local(fetch_controller_problems(cx.clone(), id))))
        .collect();
    let mut all = Listing::default();
    for (id, call) in calls {
        match call.await {
            Ok(Some(listing)) => all.append(listing),
            _ => all.skip(Some(id.get()), "the controller does not answer, or runs an older release that does not list its problems"),
        }
    }
    all
}

/// Fetches the problems of the dedicated controller `id`. The request is sent with the nodes'
/// internal principal, not the user's. This broker later filters the problems by the user's
/// permissions, because the controller may have no authorizer.
async fn fetch_controller_problems(cx: Context, id: BrokerId) -> Option<Listing> {
    let api = ApiKey::DescribeConfigs;
    let version = ApiKey::DescribeConfigs.served().max;
    let header = RequestHeader {
        api,
        version,
        correlation_id: 0,
        client_id: Some(CLIENT_ID.into()),
    };
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: FACTS_RESOURCE,
            resource_name: format!("{OF_NODE}{id}").into(),
            configuration_keys: Some(
                [PROBLEM_ENTRY, NOT_CHECKED_ENTRY, ELECTION_WAIT_ENTRY]
                    .map(Into::into)
                    .into(),
            ),
        }],
        ..DescribeConfigsRequest::default()
    };
    let frame = encode_request(&header, |writer| request.encode(writer, version));
    let frame = frame.ok()?.into_bytes()?;
    let call = RelayCall {
        listener: (*cx.connection.listener).into(),
        principal: principal::NODE.into(),
        client: cx.connection.peer,
        frame: frame.get(SIZE_PREFIX_BYTES..)?,
    };
    let channel = cx.broker.admin.channel();
    let answer = channel
        .relay(id, call.encode()?, CONTROLLER_TIMEOUT)
        .await?;
    let mut reader = Reader::new(&answer);
    decode_response_header(&mut reader, api, version).ok()?;
    let result = DescribeConfigsResponse::decode(&mut reader, version)
        .ok()?
        .results
        .pop()?;
    let mut listing = Listing::default();
    for entry in &result.configs {
        listing.read_entry(&entry.name, entry.value.as_deref()?);
    }
    (!result.error_code.is_error()).then_some(listing)
}
