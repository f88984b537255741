//! Asks brokers for facts about themselves (docs/formats/protocol-extensions.md).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_client::{Answer, Client, told};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::facts::{FACTS_RESOURCE, POSITIONS, Position, RELEASE};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;
use tokio::time::timeout;

/// A broker that hangs delays a list of brokers by no more than this.
const ANSWER_WITHIN: Duration = Duration::from_secs(2);

/// The request for one resource of a node's facts.
pub fn request(name: &str) -> DescribeConfigsRequest<'_> {
    DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: FACTS_RESOURCE,
            resource_name: name.into(),
            configuration_keys: None,
        }],
        ..DescribeConfigsRequest::default()
    }
}

/// Reads a resource that has one entry.
pub fn read<T: DeserializeOwned>(answer: &Answer<DescribeConfigsRequest<'_>>) -> Result<T> {
    let result = answer.decode()?.results.pop().unwrap_or_default();
    if result.error_code != ErrorCode::InvalidRequest {
        told(result.error_code, result.error_message.as_deref())?;
    }
    let Some(json) = result.configs.first().and_then(|one| one.value.as_deref()) else {
        bail!("the broker does not report this; it is Apache Kafka or an older release of ottla");
    };
    serde_json::from_str(json).context("cannot parse the broker's report")
}

/// Returns the release of each of these brokers that reports one.
pub async fn releases(client: &Client, brokers: &[i32]) -> BTreeMap<i32, String> {
    of_each(client, brokers, RELEASE).await
}

/// The racks of all nodes, and whether they may vote. `None` if the cluster does not report that.
pub async fn positions(client: &mut Client) -> Option<Vec<Position>> {
    read(&client.call_any(&request(POSITIONS)).await.ok()?).ok()
}

/// Returns one resource from each of these brokers that reports it.
pub async fn of_each<T: DeserializeOwned + Send + 'static>(
    client: &Client,
    brokers: &[i32],
    name: &'static str,
) -> BTreeMap<i32, T> {
    let answers = answers_of_each(client, brokers, name).await.into_iter();
    answers
        .filter_map(|(id, it)| Some((id, it?)))
        .collect_tree()
}

/// Like [`of_each`], and also lists the brokers that answer without the resource.
pub async fn answers_of_each<T: DeserializeOwned + Send + 'static>(
    client: &Client,
    brokers: &[i32],
    name: &'static str,
) -> BTreeMap<i32, Option<T>> {
    let mut calls = JoinSet::new();
    for &id in brokers {
        let Ok(link) = client.broker(id) else {
            continue;
        };
        calls.spawn(async move {
            let answer = timeout(ANSWER_WITHIN, link.call(&request(name)))
                .await
                .ok()?
                .ok()?;
            Some((id, read(&answer).ok()))
        });
    }
    calls.join_all().await.into_iter().flatten().collect_tree()
}
