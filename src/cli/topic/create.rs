//! `ottla topic create`.

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::value::KeyValue;
use ottla_cli_base::{Reporting, configs, power, say};
use ottla_client::{Client, Topics, message, told};
use ottla_config::keys::topic_keys;
use ottla_metadata::schedules;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::create_topics::{
    CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};

use super::Outcomes;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The topics to create
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// The number of partitions of each topic, at most 131071
    /// [default: the broker's num.partitions]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The number of replicas of each partition [default: the broker's default.replication.factor]
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,
    /// A topic setting, by its Kafka name (repeatable)
    #[arg(
        short,
        long,
        short_alias = 's',
        visible_alias = "set",
        value_name = "KEY=VALUE"
    )]
    config: Vec<KeyValue>,
    /// Create a schedule, whose records are copied to this topic when they are due; it gets that
    /// topic's number of partitions by default
    #[arg(long, value_name = "TOPIC", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    deliver_to: Option<String>,
    /// Do not fail if a topic already exists; leave it as it is, and warn if it differs
    #[arg(long)]
    if_not_exists: bool,
    /// Check whether the command would succeed, without changing anything
    // The help does not offer -d, which deletes a setting in `topic alter`.
    #[arg(long, short_alias = 'd')]
    dry_run: bool,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(mut options: Options) -> Result<()> {
    if let Some(value) = options.deliver_to.take() {
        let key = schedules::TARGET.to_owned();
        ensure!(
            options.config.iter().all(|it| it.key != key),
            "give either --deliver-to or {key}"
        );
        options.config.push(KeyValue { key, value });
    }
    let mut client = options.reporting.connect.client()?;
    let configs = options.config.iter().map(|setting| CreatableTopicConfig {
        name: setting.key.as_str().into(),
        value: Some(setting.value.as_str().into()),
    });
    let configs: Vec<_> = configs.collect();
    let topic = |name: &'_ String| CreatableTopic {
        name: name.clone().into(),
        // -1 leaves the choice to the broker.
        num_partitions: options.partitions.unwrap_or(-1),
        replication_factor: options.replication_factor.unwrap_or(-1),
        configs: configs.clone(),
        ..CreatableTopic::default()
    };
    let request = CreateTopicsRequest {
        topics: options.topics.iter().map(topic).collect(),
        timeout_ms: client.timeout_ms(),
        validate_only: options.dry_run,
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    configs::review(&options.config);
    power::review_creation(&request, &response);
    let created = if options.dry_run { "valid" } else { "created" };
    let mut outcomes = Outcomes::default();
    for topic in &response.topics {
        match topic.error_code {
            ErrorCode::None => outcomes.done(topic.name.as_ref(), created),
            ErrorCode::TopicAlreadyExists if options.if_not_exists => {
                outcomes.done(topic.name.as_ref(), "exists");
                warn_of_differences(&mut client, &topic.name, &options).await;
            }
            code => outcomes.failed(topic.name.as_ref(), code, topic.error_message.as_deref()),
        }
    }
    outcomes.finish(options.reporting.format(), "created")
}

/// Creates one topic for another command. A refusal by the cluster is an error.
pub(crate) async fn create_one(
    client: &mut Client,
    topic: CreatableTopic<'_>,
    validate_only: bool,
) -> Result<()> {
    let outcomes = create_each(client, vec![topic], validate_only).await?;
    outcomes.into_iter().collect()
}

/// Creates topics in one request. Returns the outcome of each, in the given order.
pub(crate) async fn create_each(
    client: &mut Client,
    topics: Vec<CreatableTopic<'_>>,
    validate_only: bool,
) -> Result<Vec<Result<()>>> {
    let request = CreateTopicsRequest {
        topics,
        timeout_ms: client.timeout_ms(),
        validate_only,
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    power::review_creation(&request, &response);
    let outcome = |topic: &CreatableTopic<'_>| -> Result<()> {
        let result = response.topics.iter().find(|it| it.name == topic.name);
        let result = result.context("the broker's answer does not mention the topic")?;
        told(result.error_code, result.error_message.as_deref())?;
        Ok(())
    };
    Ok(request.topics.iter().map(outcome).collect())
}

async fn warn_of_differences(client: &mut Client, name: &str, options: &Options) {
    match differences(client, name, options).await {
        Ok(found) if found.is_empty() => {}
        Ok(found) => say(&format!(
            "warning: topic {name} exists with {}; `ottla topic alter` changes an existing topic",
            found.join(", and ")
        )),
        Err(error) => say(&format!(
            "warning: cannot compare the existing topic {name} with the flags: {}",
            message(&error)
        )),
    }
}

/// How an existing topic differs from the flags that were given.
async fn differences(client: &mut Client, name: &str, options: &Options) -> Result<Vec<String>> {
    let mut found = Vec::new();
    let mut compare = |what: &str, actual: &str, wanted: &str| {
        if actual != wanted {
            found.push(format!("{what}={actual} instead of {wanted}"));
        }
    };
    if options.partitions.is_some() || options.replication_factor.is_some() {
        let requested = Topics::Named {
            names: &[name.to_owned()],
            may_create: false,
        };
        let metadata = client.metadata(requested).await?;
        let topic = metadata.existing(name)?;
        if let Some(wanted) = options.partitions {
            compare(
                "partitions",
                &topic.partition_count().to_string(),
                &wanted.to_string(),
            );
        }
        // A partition that is moving has additional replicas.
        let factor = topic
            .partitions
            .values()
            .map(|one| one.replicas.len())
            .min();
        if let Some((factor, wanted)) = factor.zip(options.replication_factor) {
            compare(
                "replication-factor",
                &factor.to_string(),
                &wanted.to_string(),
            );
        }
    }
    if !options.config.is_empty() {
        let settings = configs::all(client, configs::Kind::Topic, name).await?;
        for KeyValue { key, value } in &options.config {
            let actual = settings.iter().find(|(known, _)| known == key);
            let normalised =
                topic_keys::find(key).and_then(|entry| entry.key.normalise(value).ok());
            compare(
                key,
                actual.map_or("(none)", |(_, value)| value.as_str()),
                normalised.as_ref().unwrap_or(value),
            );
        }
    }
    Ok(found)
}
