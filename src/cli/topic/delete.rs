//! `ottla topic delete`.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, bail};
use ottla_cli_base::configs::{self, Kind};
use ottla_cli_base::consequences::Loss;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::selection::{Internal, NoMatch, matching};
use ottla_cli_base::{Reporting, confirm, consequences, extent, say};
use ottla_client::{Client, ClientError, Topics};
use ottla_config::keys::topic_keys::DELETE_PROTECTION;
use ottla_config::share::TAKES_DEAD_LETTERS;
use ottla_metadata::{GROUP_TOPIC, TRANSACTION_TOPIC};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_topics::{DeleteTopicState, DeleteTopicsRequest};

use super::{Outcomes, deleted};
use crate::mirror;
use crate::queue::NEEDED_BY_QUEUES;

/// The topics of the coordinators, each with what it holds. Only Apache Kafka has the last one.
const INTERNAL: [(&str, &str); 3] = [
    (GROUP_TOPIC, "every group and queue with its offsets"),
    (TRANSACTION_TOPIC, "the state of every transaction"),
    ("__share_group_state", "the progress of every queue"),
];

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub(crate) struct Options {
    /// The topics to delete
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,
    /// Treat each TOPIC as a regular expression that must match the whole name
    #[arg(short, long)]
    regex: bool,
    /// Do not fail if a topic does not exist
    #[arg(long)]
    if_exists: bool,
    /// Allow the deletion of an internal topic, which removes all groups or transactions for good
    #[arg(long)]
    internal: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut outcomes = Outcomes::default();
    let names = if options.regex {
        match matching(&mut client, &options.topics, Internal::Hidden).await {
            Err(error) if options.if_exists && error.is::<NoMatch>() => {
                for expression in &options.topics {
                    outcomes.done(expression, "absent");
                }
                return outcomes.finish(options.reporting.format(), "deleted");
            }
            names => names?,
        }
    } else {
        options.topics
    };
    for (name, content) in INTERNAL
        .iter()
        .filter(|it| names.iter().any(|name| name == it.0))
    {
        let effect =
            format!("{name} is an internal topic that holds {content}, and cannot be restored");
        if !options.internal {
            bail!("nothing was deleted: {effect}; only `ottla topic delete --internal` deletes it");
        }
        consequences::announce([Loss::Offsets.of(None, effect)]);
    }
    if !options.yes && !options.dry_run.is_on {
        // A script without --yes must fail at once, even if the cluster is unreachable.
        confirm::require_terminal()?;
    }
    warn_of_dead_letters(&mut client, &names).await?;
    consequences::announce(extent::of_deletion(&client, &names).await);
    if options.dry_run.is_on {
        let planned = plan(&mut client, &names, options.if_exists).await?;
        options.dry_run.note_unvalidated();
        return planned.finish(options.reporting.format(), "deleted");
    }
    if !options.yes {
        confirm::deletion_of(&format!("{} and all records", names.join(", ")))?;
    }
    let request = delete_request(&names, client.timeout_ms());
    let answer = client.call_any(&request).await?;
    let responses = answer.decode()?.responses;
    let kept_until = kept_until(&mut client, &names).await;
    for topic in &responses {
        let name = topic.name.as_deref().unwrap_or_default();
        match topic.error_code {
            ErrorCode::None => {
                outcomes.done(name, "deleted");
                if let Some(outcome) = outcomes.topics.last_mut() {
                    outcome.kept_until_ms = kept_until.get(&topic.topic_id).copied();
                }
            }
            ErrorCode::UnknownTopicOrPartition if options.if_exists => {
                outcomes.done(name, "absent");
            }
            code => outcomes.failed(name, code, topic.error_message.as_deref()),
        }
    }
    outcomes.finish(options.reporting.format(), "deleted")
}

pub(crate) fn is_internal(topic: &str) -> bool {
    INTERNAL.iter().any(|(name, _)| *name == topic)
}

async fn warn_of_dead_letters(client: &mut Client, names: &[String]) -> Result<()> {
    let found = configs::readable(client, Kind::Topic, names, &[TAKES_DEAD_LETTERS]).await?;
    for (topic, value) in found.values {
        if value == "true" {
            say(&format!("warning: {topic} {NEEDED_BY_QUEUES}"));
        }
    }
    Ok(())
}

async fn plan(client: &mut Client, names: &[String], if_exists: bool) -> Result<Outcomes> {
    let requested = Topics::Named {
        names,
        may_create: false,
    };
    let metadata = client.metadata(requested).await?;
    let brokers: Vec<_> = metadata.brokers.keys().map(i32::to_string).collect();
    let enabled =
        configs::readable(client, Kind::Broker, &brokers, &["delete.topic.enable"]).await?;
    let is_disabled = enabled
        .values
        .iter()
        .any(|(_, value)| value.eq_ignore_ascii_case("false"));
    let mut protected = protected(client, names).await?;
    // Apache Kafka has no mirrors. If the user may not list them, assume that the protection
    // applies.
    if !protected.is_empty()
        && let Ok(mirrors) = client.mirrors(None).await
    {
        // The protection of a standby's copy takes effect only with the promotion.
        let standbys = mirrors.iter().filter(|it| it.standby);
        let copies: BTreeSet<String> = standbys.flat_map(mirror::unpromoted).collect_tree();
        protected.retain(|name| !copies.contains(name));
    }
    let mut outcomes = Outcomes::default();
    for name in names {
        match metadata.existing(name) {
            _ if is_disabled => {
                let reason = "the cluster has delete.topic.enable=false";
                outcomes.failed(name, ErrorCode::TopicDeletionDisabled, Some(reason));
            }
            Ok(_) if protected.contains(name) => {
                let reason = "the topic has delete.protection=true; set it to false first";
                outcomes.failed(name, ErrorCode::PolicyViolation, Some(reason));
            }
            Ok(_) => outcomes.done(name, "would-delete"),
            Err(ClientError::Topic {
                code: ErrorCode::UnknownTopicOrPartition,
                ..
            }) if if_exists => outcomes.done(name, "absent"),
            Err(ClientError::Topic { code, .. }) => outcomes.failed(name, code, None),
            Err(error) => return Err(error.into()),
        }
    }
    Ok(outcomes)
}

/// Those of the topics that have `delete.protection`.
pub(crate) async fn protected(client: &mut Client, names: &[String]) -> Result<Vec<String>> {
    let mut found =
        configs::described(client, Kind::Topic, names, &[DELETE_PROTECTION.key.name]).await?;
    found.retain(|(_, value)| value.trim().eq_ignore_ascii_case("true"));
    Ok(found.into_iter().map(|(topic, _)| topic).collect())
}

/// Returns the time until which each deleted topic of these names is kept, by id. Apache Kafka and
/// older releases do not support the request, and keep no topics.
async fn kept_until(client: &mut Client, names: &[String]) -> BTreeMap<Uuid, i64> {
    let kept = deleted::kept(client, Some(names)).await.unwrap_or_default();
    kept.iter()
        .map(|kept| (kept.id, kept.until_ms))
        .collect_tree()
}

pub(crate) fn delete_request(names: &[String], timeout_ms: i32) -> DeleteTopicsRequest<'_> {
    DeleteTopicsRequest {
        topics: names.iter().map(|name| by_name(name)).collect(),
        // Older request versions have no topic ids, and use this field instead.
        topic_names: names.iter().map(|name| name.as_str().into()).collect(),
        timeout_ms,
    }
}

fn by_name(name: &str) -> DeleteTopicState<'_> {
    DeleteTopicState {
        name: Some(name.into()),
        ..DeleteTopicState::default()
    }
}
