//! Queries a node's access control: its rules other than the ACLs, and the requests that it has
//! denied or would deny.

use std::net::IpAddr;

use anyhow::{Context as _, Result, anyhow};
use ottla_client::{Answer, Client, told};
use ottla_metadata::acl::Operation;
use ottla_security::access::{
    AccessStatus, CALLER_ENTRY, CALLER_GROUP_ENTRY, DENIAL_ENTRY, Denial, STATUS_ENTRY,
    STATUS_RESOURCE,
};
use ottla_security::groups::Groups;
use ottla_telemetry::facts::HIDDEN_TOPICS;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_cluster::DescribeClusterRequest;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};

use crate::{embedded, facts, say};

/// Tells a user who is no administrator that an empty list or a low count may be due to ACLs.
/// Brokers leave out forbidden entries without an error. The console's pages say this themselves.
pub async fn note_hidden(client: &mut Client, things: &str) {
    if let Some(caveat) = hidden(client, things).await {
        say(&format!("note: {caveat}"));
    }
}

/// Returns the text of [`note_hidden`], if it applies to this user.
pub async fn hidden(client: &mut Client, things: &str) -> Option<String> {
    (!embedded::is_inside_node() && is_no_administrator(client).await).then(|| {
        format!("the result covers only the {things} that you have permission to describe")
    })
}

async fn is_no_administrator(client: &mut Client) -> bool {
    let request = DescribeClusterRequest {
        include_cluster_authorized_operations: true,
        ..DescribeClusterRequest::default()
    };
    let answer = client.call_any(&request).await;
    let operations = answer
        .ok()
        .and_then(|it| Some(it.decode().ok()?.cluster_authorized_operations));
    operations.is_some_and(|it| !includes(it, Operation::Alter))
}

/// Whether the authorized operations of a response, which are a bit field, include this one.
pub fn includes(operations: i32, operation: Operation) -> bool {
    operations & (1 << operation.code()) != 0
}

/// Whether the cluster may have topics that it does not list for this user. Apache Kafka and older
/// releases do not say, and an administrator is then taken to see all.
pub async fn hides_topics(client: &mut Client) -> bool {
    let answer = client.call_any(&facts::request(HIDDEN_TOPICS)).await;
    match answer.ok().and_then(|it| facts::read::<usize>(&it).ok()) {
        Some(count) => count > 0,
        None => is_no_administrator(client).await,
    }
}

/// Builds the error for a group in which no offsets were found. The coordinator omits the offsets
/// of topics that the user may not describe.
pub async fn no_offsets(client: &mut Client, finding: &str, advice: &str) -> anyhow::Error {
    match hidden(client, "topics").await {
        Some(_) => anyhow!(
            "{finding}, or they are in a topic that you have no permission to describe; {advice}"
        ),
        None => anyhow!("{finding}; {advice}"),
    }
}

/// Builds the request for the access status of whichever node receives it.
pub fn request() -> DescribeConfigsRequest<'static> {
    DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: STATUS_RESOURCE,
            resource_name: "".into(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    }
}

/// Returns `None` if the broker does not support the request, because it is an older release or
/// Apache Kafka.
pub fn read(
    answer: &Answer<DescribeConfigsRequest<'_>>,
) -> Result<Option<(AccessStatus, Vec<Denial>)>> {
    const WHAT: &str = "cannot read the node's access rules";
    let result = answer.decode()?.results.pop().unwrap_or_default();
    if result.error_code == ErrorCode::InvalidRequest {
        return Ok(None);
    }
    told(result.error_code, result.error_message.as_deref()).context(WHAT)?;
    let mut status = None;
    let mut denials = Vec::new();
    for entry in &result.configs {
        let value = entry.value.as_deref().unwrap_or_default();
        match &*entry.name {
            STATUS_ENTRY => status = Some(serde_json::from_str(value).context(WHAT)?),
            DENIAL_ENTRY => denials.push(serde_json::from_str(value).context(WHAT)?),
            _ => {}
        }
    }
    Ok(status.map(|status| (status, denials)))
}

/// The principal and the address under which the node knows this client. Older releases and Apache
/// Kafka do not say.
pub fn caller(answer: &Answer<DescribeConfigsRequest<'_>>) -> Result<Option<(String, IpAddr)>> {
    let result = answer.decode()?.results.pop().unwrap_or_default();
    let entry = result.configs.iter().find(|it| it.name == CALLER_ENTRY);
    let Some(text) = entry.and_then(|it| it.value.as_deref()) else {
        return Ok(None);
    };
    Ok(Some(serde_json::from_str(text)?))
}

/// The groups with which the node judges this client.
pub fn caller_groups(answer: &Answer<DescribeConfigsRequest<'_>>) -> Result<Groups> {
    let result = answer.decode()?.results.pop().unwrap_or_default();
    let entries = result
        .configs
        .iter()
        .filter(|it| it.name == CALLER_GROUP_ENTRY);
    let names = entries.map(|it| serde_json::from_str(it.value.as_deref().unwrap_or_default()));
    Ok(names.collect::<Result<Vec<String>, _>>()?.into())
}
