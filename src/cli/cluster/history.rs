//! `ottla cluster history`: asks every broker for its part of the recent history.

mod report;
mod table;

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_cli_base::output::print;
use ottla_cli_base::{Reporting, facts, value};
use ottla_client::{Link, Topics, message, told};
use ottla_telemetry::clock;
use ottla_telemetry::history::{Entry, Query, RESOURCE_PREFIX, STEP_MS, Scope, Span};
use ottla_wire::error_code::ErrorCode;
use tokio::task::JoinSet;

use self::report::History;
use crate::group;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Show one topic instead of the cluster
    #[arg(long, value_name = "TOPIC", conflicts_with_all = ["group", "broker"])]
    topic: Option<String>,
    /// Show one group or queue
    #[arg(long, value_name = "GROUP", conflicts_with = "broker")]
    group: Option<String>,
    /// Show one broker
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,
    /// How far to look back, at most 24h; a row covers 15 seconds up to 1h, and 5 minutes beyond
    #[arg(long, value_name = "TIME", default_value = "15m", value_parser = length_ms)]
    last: i64,
    #[command(flatten)]
    reporting: Reporting,
}

fn length_ms(text: &str) -> Result<i64, String> {
    let millis = i64::try_from(value::duration(text)?.as_millis()).ok();
    let kept = millis.filter(|it| (STEP_MS..=Span::Day.length_ms()).contains(it));
    kept.ok_or_else(|| "expected a duration from 15s to 24h".to_owned())
}

impl Options {
    fn query(&self) -> Query {
        let scope = match (&self.topic, &self.group, self.broker) {
            (Some(topic), ..) => Scope::Topic(topic.clone()),
            (_, Some(group), _) => Scope::Group(group.clone()),
            (.., Some(_)) => Scope::Broker,
            _ => Scope::Cluster,
        };
        let span = if self.last <= Span::Hour.length_ms() {
            Span::Hour
        } else {
            Span::Day
        };
        Query {
            scope,
            span,
            until_ms: clock::wall().as_millis(),
        }
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let names = options.topic.as_slice();
    let metadata = client
        .metadata(Topics::Named {
            names,
            may_create: false,
        })
        .await?;
    if let Some(topic) = &options.topic {
        metadata.existing(topic)?;
    }
    let mut brokers: Vec<i32> = metadata.brokers.keys().copied().collect();
    if let Some(id) = options.broker {
        if !brokers.contains(&id) {
            let registered = client.cluster().await?.brokers;
            ensure!(
                registered.iter().any(|it| it.id == id),
                "there is no broker {id}: `ottla broker list` shows them"
            );
            anyhow::bail!("broker {id} is down, and no other broker has its history");
        }
        brokers = vec![id];
    }
    let query = options.query();
    let resource = format!("{RESOURCE_PREFIX}{}", serde_json::to_string(&query)?);
    let mut calls = JoinSet::new();
    for id in brokers {
        let link = client.broker(id)?;
        let resource = resource.clone();
        calls.spawn(async move { (id, query_broker(&link, &resource).await) });
    }
    let mut parts = BTreeMap::new();
    for (id, part) in calls.join_all().await {
        parts.insert(id, part.map_err(|error| message(&error)));
    }
    if parts.values().all(Result::is_err)
        && let Some((id, Err(reason))) = parts.first_key_value()
    {
        bail!("cannot read the history of broker {id}: {reason}");
    }
    let history = History::join(&query, options.last, parts);
    // A deleted group may still have a history.
    if !history.has_figures()
        && let Some(name) = &options.group
    {
        group::check_exists(&mut client, name).await?;
    }
    print(&history, options.reporting.format())
}

async fn query_broker(link: &Link, resource: &str) -> Result<Vec<Entry>> {
    let answer = link.call(&facts::request(resource)).await?;
    let result = answer
        .decode()?
        .results
        .pop()
        .context("its response is empty")?;
    ensure!(
        result.error_code != ErrorCode::InvalidRequest,
        "it is Apache Kafka or an older release of ottla"
    );
    told(result.error_code, result.error_message.as_deref())?;
    // A newer broker may send figures and events that this release does not know.
    let values = result.configs.iter().filter_map(|it| it.value.as_deref());
    let entries: Vec<Entry> = values
        .filter_map(|json| serde_json::from_str(json).ok())
        .collect();
    ensure!(
        entries.iter().any(|it| matches!(it, Entry::SampledMs(_))),
        "it is starting, or it records nothing because its console is off (see http.listener and http.console)"
    );
    Ok(entries)
}
