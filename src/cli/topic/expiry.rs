//! Counts the records that a change of settings makes due for deletion.

mod limits;
mod side_effects;

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{At, Broker, Client, Metadata, Topics};
use ottla_config::keys::topic_keys;
use ottla_metadata::schedules;
use ottla_telemetry::clock;
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResourceResult,
};

pub(crate) use self::limits::{Edit, Level, Operation};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::consequences::{self, Consequence, Loss, survey};
use ottla_cli_base::extent::Name;
use ottla_cli_base::{access, extent};

use self::limits::{KEYS, Layers, Limit, Span};
use crate::queries::log_dirs;

/// Keeps a response small.
const TOPICS_PER_REQUEST: usize = 1000;

/// The topics to which a change applies stricter limits.
#[derive(Default)]
struct Affected {
    by_limit: BTreeMap<Limit, BTreeSet<String>>,
    /// Whether the user may not see some topics or their settings.
    is_incomplete: bool,
}

/// The consequences of `edits`. A change of the brokers' settings concerns all topics except `topics`.
pub(crate) async fn consequences(
    client: &Client,
    level: Level,
    topics: &[String],
    edits: &[Edit<'_>],
) -> Vec<Consequence> {
    consequences_beside(client, level, topics, edits, &[]).await
}

/// The same if the cluster's defaults change at the same time.
pub(crate) async fn consequences_beside(
    client: &Client,
    level: Level,
    topics: &[String],
    edits: &[Edit<'_>],
    of_cluster: &[Edit<'_>],
) -> Vec<Consequence> {
    let mut all = side_effects::of(client, level, topics, edits).await;
    let may_shorten = |level, edits: &[Edit<'_>]| edits.iter().any(|it| it.may_shorten(level));
    if !may_shorten(level, edits) && !may_shorten(Level::Cluster, of_cluster) {
        return all;
    }
    let found = survey(client, async |client| {
        let metadata = concerned(client, level, topics).await?;
        Some((
            affected(client, &metadata, level, edits, of_cluster).await?,
            metadata,
        ))
    })
    .await;
    if let Some((affected, metadata)) = &found {
        for (limit, names) in &affected.by_limit {
            let partitions = partitions_of(metadata, names, level);
            let due = survey(client, async |client| {
                count(client, *limit, &partitions).await
            })
            .await;
            all.extend(describe(*limit, &partitions, &due.unwrap_or_default()));
        }
    }
    if found.is_none_or(|(affected, _)| affected.is_incomplete) {
        let message = "an unknown number of records may become due for deletion, because the settings of some topics cannot be read";
        all.push(Loss::Records.of(None, message.to_owned()));
    }
    all
}

async fn concerned(client: &mut Client, level: Level, topics: &[String]) -> Option<Metadata> {
    if level == Level::Topic {
        return extent::metadata_of(client, topics).await;
    }
    let mut metadata = client.metadata(Topics::All).await.ok()?;
    for name in topics {
        metadata.topics.remove(name);
    }
    Some(metadata)
}

async fn affected(
    client: &mut Client,
    metadata: &Metadata,
    level: Level,
    edits: &[Edit<'_>],
    of_cluster: &[Edit<'_>],
) -> Option<Affected> {
    let mut errors = metadata.topics.values().map(|it| it.error);
    let mut affected = Affected {
        is_incomplete: errors.any(|it| it == ErrorCode::TopicAuthorizationFailed)
            || level != Level::Topic && access::hides_topics(client).await,
        ..Affected::default()
    };
    // Only a broker itself knows its own defaults. A topic's own value replaces them all.
    let is_inherited = !of_cluster.is_empty() || edits.iter().any(|it| it.value.is_none());
    let only = |broker: &Broker| client.only(broker.address.clone());
    let describers: Vec<_> = match level {
        Level::Topic if !is_inherited => vec![client.clone()],
        Level::Broker(id) => vec![only(metadata.brokers.get(&id)?)],
        Level::Topic | Level::Cluster => metadata.brokers.values().map(only).collect(),
    };
    let existing = metadata
        .topics
        .iter()
        .filter(|(_, it)| !it.error.is_error());
    let names: Vec<_> = existing.map(|(name, _)| name.clone()).collect();
    let parts = describers
        .iter()
        .flat_map(|broker| names.chunks(TOPICS_PER_REQUEST).map(move |it| (broker, it)));
    let mut keys = KEYS.map(|it| it.key.name).to_vec();
    keys.push(schedules::TARGET);
    for (broker, names) in parts {
        let request = DescribeConfigsRequest {
            include_synonyms: true,
            ..configs::request_for(Kind::Topic, names, &keys)
        };
        let answer = broker.clone().call_any(&request).await.ok()?;
        for topic in answer.decode().ok()?.results {
            if topic.error_code.is_error() {
                affected.is_incomplete |= topic.error_code != ErrorCode::UnknownTopicOrPartition;
                continue;
            }
            // No retention applies to a schedule topic.
            let target = topic.configs.iter().find(|it| it.name == schedules::TARGET);
            if target
                .and_then(|it| it.value.as_deref())
                .is_some_and(|it| !it.is_empty())
            {
                continue;
            }
            for limit in layers(&topic.configs).stricter_limits(level, edits, of_cluster) {
                let topics = affected.by_limit.entry(limit).or_default();
                topics.insert(topic.resource_name.to_string());
            }
        }
    }
    Some(affected)
}

fn layers(entries: &[DescribeConfigsResourceResult<'_>]) -> Layers {
    let mut layers = Layers::default();
    for entry in entries {
        let Some(key) = topic_keys::find(&entry.name) else {
            continue;
        };
        for synonym in &entry.synonyms {
            let Some(value) = synonym.value.as_deref() else {
                continue;
            };
            let unit = key.synonyms.iter().find(|it| it.broker == synonym.name);
            let value = unit.map_or_else(|| value.to_owned(), |it| it.convert(value));
            layers.add(key, synonym.source, value);
        }
        if entry.synonyms.is_empty()
            && let Some(value) = &entry.value
        {
            layers.add(key, entry.config_source, value.to_string());
        }
    }
    layers
}

fn partitions_of(metadata: &Metadata, names: &BTreeSet<String>, level: Level) -> Vec<Name> {
    let mut partitions = Vec::new();
    for (name, topic) in names
        .iter()
        .filter_map(|it| metadata.topics.get_key_value(it))
    {
        for (index, partition) in &topic.partitions {
            if !matches!(level, Level::Broker(id) if !partition.replicas.contains(&id)) {
                partitions.push((name.clone(), *index));
            }
        }
    }
    partitions
}

/// The records of each partition that `limit` makes due. Omits a partition for which that is unknown.
async fn count(
    client: &mut Client,
    limit: Limit,
    partitions: &[Name],
) -> Option<BTreeMap<Name, u64>> {
    let starts = extent::offsets(client, partitions, At::Earliest).await;
    let ends = extent::offsets(client, partitions, At::Latest).await;
    let mut cuts = BTreeMap::new();
    let mut sizes = log_dirs::Sizes::new();
    match limit {
        // Without a lag, the cleaner ignores the timestamps, even those of the future.
        Limit::Compaction(0) => cuts.clone_from(&ends),
        Limit::Age(ms) | Limit::Compaction(ms) => {
            let moment = clock::wall().as_millis().saturating_sub(ms).max(0);
            cuts = extent::offsets(client, partitions, At::TimestampMs(moment)).await;
        }
        Limit::NoTiering => cuts = extent::offsets(client, partitions, At::EarliestLocal).await,
        Limit::Size(_) => {
            let brokers = client.metadata(Topics::NONE).await.ok()?.brokers;
            let brokers: Vec<_> = brokers.into_keys().collect();
            sizes = log_dirs::sizes(&log_dirs::query(client, &brokers, None).await);
        }
        Limit::TieredSize(_) => {}
    }
    let due = partitions.iter().filter_map(|name| {
        let end = (*ends.get(name)?)?;
        let span = Span {
            start: (*starts.get(name)?)?,
            end,
            cut: cuts.get(name).map(|cut| cut.unwrap_or(end)),
            bytes: sizes.get(name).and_then(|it| it.values().max().copied()),
        };
        Some((name.clone(), limit.due(span)?))
    });
    Some(due.collect())
}

/// `None` if nothing is due.
fn describe(limit: Limit, partitions: &[Name], due: &BTreeMap<Name, u64>) -> Option<Consequence> {
    let losing = partitions.iter().filter(|it| due.get(*it) != Some(&0));
    let mut topics: Vec<_> = losing.map(|(topic, _)| topic).collect();
    topics.dedup();
    let count = partitions.iter().map(|it| due.get(it)).sum();
    let message = format!(
        "this makes {} of {} due for deletion, because {limit}",
        consequences::records(count),
        listed(&topics)
    );
    (!topics.is_empty()).then(|| Loss::Records.of(count, message))
}
