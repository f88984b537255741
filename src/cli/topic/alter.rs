//! `ottla topic alter`: settings, the number of partitions and that of replicas.

use std::collections::BTreeSet;

use anyhow::{Result, bail};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::consequences::Consequence;
use ottla_cli_base::value::KeyValue;
use ottla_cli_base::{Reporting, say};
use ottla_client::Client;
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::Outcomes;
use super::expiry::{self, Edit, Level, Operation};
use super::grow::grow;
use super::settings::{Setting, TOPIC_RESOURCE, described};
use crate::reassign::{Moving, dropped_by_factor, with_factor};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    edits: Edits,
    /// Increase the number of partitions to N; keys then map to other partitions, and groups read
    /// the new ones from their start
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    partitions: Option<i32>,
    /// The new number of replicas for each partition; `ottla reassign status` shows the progress
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    #[command(flatten)]
    moving: Moving,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Default, clap::Args)]
pub(super) struct Edits {
    /// The topics to change
    #[arg(required = true, value_name = "TOPIC")]
    pub(super) topics: Vec<String>,
    /// Change a setting (repeatable)
    #[arg(
        short,
        long,
        visible_short_alias = 'c',
        visible_alias = "config",
        alias = "add-config",
        value_name = "KEY=VALUE"
    )]
    pub(super) set: Vec<KeyValue>,
    /// Reset a setting to its default (repeatable)
    #[arg(short, long, aliases = ["unset", "delete-config"], value_name = "KEY")]
    pub(super) delete: Vec<String>,
    /// Add a value to a list setting (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) append: Vec<KeyValue>,
    /// Remove a value from a list setting (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub(super) subtract: Vec<KeyValue>,
    /// Check whether the command would succeed, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,
    #[command(flatten)]
    pub(super) consent: Consent,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let edits = &options.edits;
    let changes = edits.changes();
    let has_counts = options.partitions.is_some() || options.replication_factor.is_some();
    if changes.is_empty() && !has_counts {
        bail!(
            "nothing to change: give --set, --delete, --append, --subtract, --partitions or --replication-factor"
        );
    }
    let mut client = options.reporting.connect.client()?;
    let mut outcomes = Outcomes::default();
    // The replication factor is changed last, so that it applies to new partitions too. Validate it
    // first, before anything changes.
    if let Some(factor) = options.replication_factor
        && (!changes.is_empty() || options.partitions.is_some())
    {
        let mut moving = options.moving.clone();
        moving.changes_minimum = changes
            .iter()
            .any(|change| change.key == "min.insync.replicas");
        for (topic, (_, refusal)) in
            with_factor(&mut client, &edits.topics, factor, &moving, true).await?
        {
            if let Some((_, reason)) = refusal {
                bail!("nothing was changed: topic {topic}, {reason}");
            }
        }
    }
    let mut consequences = edits.consequences(&client).await;
    if let Some(factor) = options.replication_factor {
        let moving = &options.moving;
        consequences.extend(dropped_by_factor(&mut client, &edits.topics, factor, moving).await);
    }
    edits.consent.obtain(consequences, edits.dry_run)?;
    if !changes.is_empty() {
        alter_configs(&mut client, edits, &mut outcomes).await?;
    }
    if let Some(count) = options.partitions {
        grow(
            &mut client,
            &edits.topics,
            count,
            edits.dry_run,
            &mut outcomes,
        )
        .await?;
    }
    if let Some(factor) = options.replication_factor {
        let factor_change = with_factor(
            &mut client,
            &edits.topics,
            factor,
            &options.moving,
            edits.dry_run,
        );
        for (topic, (state, refusal)) in factor_change.await? {
            match refusal {
                Some((code, message)) => outcomes.failed(topic, code, Some(&message)),
                None => outcomes.done(topic, edits.done(state)),
            }
        }
    }
    outcomes.finish(options.reporting.format(), "changed")
}

impl Edits {
    fn changes(&self) -> Vec<Edit<'_>> {
        let pairs = [
            (Operation::Set, &self.set),
            (Operation::Append, &self.append),
            (Operation::Subtract, &self.subtract),
        ];
        let mut changes = Vec::new();
        for (operation, settings) in pairs {
            for KeyValue { key, value } in settings {
                changes.push(Edit {
                    operation,
                    key,
                    value: Some(value),
                });
            }
        }
        for key in &self.delete {
            changes.push(Edit::new(key, None));
        }
        changes
    }

    /// Also points out the values that may be mistakes, so that the user sees them before any question.
    pub(super) async fn consequences(&self, client: &Client) -> Vec<Consequence> {
        configs::review(&self.set);
        expiry::consequences(client, Level::Topic, &self.topics, &self.changes()).await
    }

    fn done(&self, action: &'static str) -> &'static str {
        if self.dry_run { "valid" } else { action }
    }
}

fn on_the_wire<'a>(edit: &Edit<'a>) -> AlterableConfig<'a> {
    AlterableConfig {
        name: edit.key.into(),
        config_operation: edit.operation as i8,
        value: edit.value.map(Into::into),
    }
}

/// Refuses to delete an unknown key, and warns of each removal that finds nothing to remove.
/// Returns the topics for which that is true of all `change_count` changes.
async fn review_removals(
    client: &mut Client,
    edits: &Edits,
    change_count: usize,
) -> Result<BTreeSet<String>> {
    let mut unchanged = BTreeSet::new();
    if edits.delete.is_empty() && edits.subtract.is_empty() {
        return Ok(unchanged);
    }
    for (topic, settings) in described(client, &edits.topics, None).await? {
        // Ignore errors here, because the change itself reports a missing permission.
        let settings = settings.unwrap_or_default();
        let find = |key: &str| settings.iter().find(|it| it.key() == key);
        let mut futile = Vec::new();
        for key in &edits.delete {
            configs::check_removal(Kind::Topic, key, settings.iter().map(Setting::key))?;
            if find(key).is_some_and(|it| it.source() != configs::OF_TOPIC) {
                futile.push(format!("{key} is not set for topic {topic}"));
            }
        }
        for KeyValue { key, value } in &edits.subtract {
            let is_subtracted = |item: &str| value.split(',').any(|it| it.trim() == item.trim());
            if find(key)
                .and_then(Setting::value)
                .is_some_and(|list| !list.split(',').any(is_subtracted))
            {
                futile.push(format!("{key} of topic {topic} does not contain {value}"));
            }
        }
        for reason in &futile {
            say(&format!("warning: {reason}, so it keeps its value"));
        }
        if futile.len() == change_count {
            unchanged.insert(topic);
        }
    }
    Ok(unchanged)
}

pub(super) async fn alter_configs(
    client: &mut Client,
    edits: &Edits,
    outcomes: &mut Outcomes,
) -> Result<()> {
    let changes = edits.changes();
    let unchanged = review_removals(client, edits, changes.len()).await?;
    let mut request = IncrementalAlterConfigsRequest {
        validate_only: edits.dry_run,
        ..IncrementalAlterConfigsRequest::default()
    };
    for name in &edits.topics {
        request.resources.push(AlterConfigsResource {
            resource_type: TOPIC_RESOURCE,
            resource_name: name.as_str().into(),
            configs: changes.iter().map(on_the_wire).collect(),
        });
    }
    let answer = client.call_any(&request).await?;
    for topic in &answer.decode()?.responses {
        let name = topic.resource_name.as_ref();
        if topic.error_code.is_error() {
            outcomes.failed(name, topic.error_code, topic.error_message.as_deref());
        } else if unchanged.contains(name) {
            outcomes.done(name, edits.done("unchanged"));
        } else {
            outcomes.done(name, edits.done("changed"));
        }
    }
    Ok(())
}
