//! Asks brokers for the live activity of their topics, clients and groups.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, bail};
use ottla_client::{Client, ClientError, Link, Topics, told};
use ottla_telemetry::activity::{ACTIVITY_RESOURCE, LogRow, Section};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{DescribeConfigsRequest, DescribeConfigsResource};
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

const TOO_OLD: &str = "it reports no rates: it is Apache Kafka, or an older ottla";

/// A broker that hangs delays a live view by no more than this.
pub const LIVE_ANSWER_WITHIN: Duration = Duration::from_secs(3);

/// The name of an entry, and its row as JSON.
pub type Entry = (String, String);

/// The rows from one broker, and the broker's explanation if some may be missing.
pub async fn query_section(
    link: &Link,
    section: Section,
    names: Vec<String>,
) -> Result<(Vec<Entry>, Option<String>)> {
    let request = DescribeConfigsRequest {
        resources: vec![DescribeConfigsResource {
            resource_type: ACTIVITY_RESOURCE,
            resource_name: section.name().into(),
            configuration_keys: Some(names.into_iter().map(Into::into).collect()),
        }],
        ..DescribeConfigsRequest::default()
    };
    let answer = match link.call(&request).await {
        Err(error @ ClientError::Closed { .. }) => {
            return Err(error).context(format!("it has stopped, or {TOO_OLD}"));
        }
        answer => answer?,
    };
    let result = answer.decode()?.results.pop().unwrap_or_default();
    if result.error_code == ErrorCode::InvalidRequest {
        bail!(TOO_OLD);
    }
    told(result.error_code, result.error_message.as_deref())?;
    let rows = result
        .configs
        .into_iter()
        .filter_map(|entry| Some((entry.name.into_owned(), entry.value?.into_owned())));
    let gap = result.error_message.filter(|text| !text.is_empty());
    Ok((rows.collect(), gap.map(Into::into)))
}

pub fn parse_row<T: DeserializeOwned>(json: &str) -> Result<T> {
    serde_json::from_str(json).context("cannot parse a broker's rates")
}

/// Says for each of these topics which mirror fills it, if any. A topic is left out unless a leader
/// answers for it quickly.
pub async fn mirrors_of(
    client: &mut Client,
    topics: Vec<String>,
) -> Result<BTreeMap<String, Option<String>>> {
    let mut calls = JoinSet::new();
    for &broker in client.metadata(Topics::NONE).await?.brokers.keys() {
        let link = client.broker(broker)?;
        let names = topics.clone();
        calls.spawn(async move {
            let rows = query_section(&link, Section::Topics, names);
            tokio::time::timeout(LIVE_ANSWER_WITHIN, rows).await?
        });
    }
    let mut mirrors = BTreeMap::new();
    for (rows, _) in calls.join_all().await.into_iter().flatten() {
        for (_, json) in rows {
            let row: LogRow = parse_row(&json)?;
            mirrors.insert(row.topic, row.mirror);
        }
    }
    Ok(mirrors)
}
