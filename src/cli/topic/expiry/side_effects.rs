//! The settings that are no limits of a topic, and can still lose records or offsets.

use ottla_client::{Client, Topics};
use ottla_config::broker_keys::DELETE_TOPIC_RETENTION_FREE_PERCENT;
use ottla_config::topic_keys::CLEANUP_POLICY;
use ottla_telemetry::listing::listed;

use super::{Edit, Level, Operation, concerned};
use crate::consequences::{Consequence, Loss, survey};
use crate::log_dirs;
use crate::topic::{is_internal, restorable};

const UNCLEAN_ELECTIONS: &str = "unclean.leader.election.enable";

pub(super) async fn of(
    client: &Client,
    level: Level,
    topics: &[String],
    edits: &[Edit<'_>],
) -> Vec<Consequence> {
    let value = |key| edits.iter().find(|it| it.key == key)?.value.map(str::trim);
    let mut messages = Vec::new();
    if value(UNCLEAN_ELECTIONS).is_some_and(|it| it.eq_ignore_ascii_case("true")) {
        messages.extend(
            survey(client, async |it| {
                unclean_elections(it, level, topics).await
            })
            .await,
        );
    }
    if let Some(Ok(percent)) = value(DELETE_TOPIC_RETENTION_FREE_PERCENT.name).map(str::parse) {
        messages.extend(survey(client, async |it| early_purges(it, level, percent).await).await);
    }
    let consequences = messages.into_iter().map(|it| Loss::Records.of(None, it));
    let internal = expiry_of_internal(topics, edits).filter(|_| level == Level::Topic);
    consequences.chain(internal).collect()
}

/// The coordinators keep their state in compacted topics, and may not write it again for months.
fn expiry_of_internal(topics: &[String], edits: &[Edit<'_>]) -> Option<Consequence> {
    let internal: Vec<_> = topics.iter().filter(|it| is_internal(it)).collect();
    let mut policies = edits.iter().filter(|it| it.key == CLEANUP_POLICY.key.name);
    let deletes = policies.any(|edit| {
        edit.operation != Operation::Subtract && edit.value.is_none_or(|it| it.contains("delete"))
    });
    (deletes && !internal.is_empty()).then(|| {
        let message = format!(
            "retention then deletes the old records of {}, and with them the state of groups or transactions",
            listed(&internal)
        );
        Loss::Offsets.of(None, message)
    })
}

async fn unclean_elections(client: &mut Client, level: Level, topics: &[String]) -> Option<String> {
    let metadata = concerned(client, level, topics).await?;
    let mut leaderless = Vec::new();
    for (name, topic) in &metadata.topics {
        let partitions = topic
            .partitions
            .iter()
            .filter(|(_, it)| it.leader.is_none());
        leaderless.extend(partitions.map(|(index, _)| format!("{name}-{index}")));
    }
    (!leaderless.is_empty()).then(|| {
        format!(
            "an unclean election loses the records that only unavailable replicas have: {}",
            listed(&leaderless)
        )
    })
}

async fn early_purges(client: &mut Client, level: Level, percent: u64) -> Option<String> {
    let kept = restorable(client).await.ok().filter(|it| !it.is_empty())?;
    let brokers: Vec<_> = match level {
        Level::Broker(id) => vec![id],
        Level::Topic | Level::Cluster => client
            .metadata(Topics::NONE)
            .await
            .ok()?
            .brokers
            .into_keys()
            .collect(),
    };
    let directories = log_dirs::query(client, &brokers, None).await;
    let mut sizes = directories
        .iter()
        .filter_map(|it| it.free_bytes.zip(it.total_bytes));
    sizes.any(|(free, total)| free < (total / 100).saturating_mul(percent)).then(|| {
        format!(
            "a disk has less than {percent}% free, so these deleted topics can be purged at once: {}",
            listed(&kept)
        )
    })
}
