//! Finds what a change of settings loses other than by tightening retention or compaction.

use ottla_cli_base::consequences::{Consequence, Loss, of_unclean_election, survey};
use ottla_client::{Client, Topics};
use ottla_config::keys::broker_keys::DELETE_TOPIC_RETENTION_FREE_PERCENT;
use ottla_config::keys::topic_keys::{CLEANUP_POLICY, UNCLEAN_LEADER_ELECTION_ENABLE};
use ottla_telemetry::listing::listed;

use super::{Edit, Level, Operation, concerned};
use crate::queries::log_dirs;
use crate::topic::{is_internal, restorable};

pub(super) async fn of(
    client: &Client,
    level: Level,
    topics: &[String],
    edits: &[Edit<'_>],
) -> Vec<Consequence> {
    let value = |key| edits.iter().find(|it| it.key == key)?.value.map(str::trim);
    // A change of the brokers' settings concerns every topic.
    let topics = if level == Level::Topic { topics } else { &[] };
    let mut all = Vec::new();
    if value(UNCLEAN_LEADER_ELECTION_ENABLE.key.name)
        .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    {
        let ask = async |client: &mut Client| unclean_elections(client, level, topics).await;
        all.extend(survey(client, ask).await);
    }
    if let Some(Ok(percent)) = value(DELETE_TOPIC_RETENTION_FREE_PERCENT.name).map(str::parse) {
        all.extend(survey(client, async |it| early_purges(it, level, percent).await).await);
    }
    all.extend(expiry_of_internal(topics, edits));
    all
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

async fn unclean_elections(
    client: &mut Client,
    level: Level,
    topics: &[String],
) -> Option<Consequence> {
    let metadata = concerned(client, level, topics).await?;
    let mut leaderless = Vec::new();
    for (name, topic) in &metadata.topics {
        let partitions = topic
            .partitions
            .iter()
            .filter(|(_, it)| it.leader.is_none());
        leaderless.extend(partitions.map(|(index, _)| format!("{name}-{index}")));
    }
    (!leaderless.is_empty()).then(|| of_unclean_election(&leaderless))
}

async fn early_purges(client: &mut Client, level: Level, percent: u64) -> Option<Consequence> {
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
    let is_short = sizes.any(|(free, total)| free < (total / 100).saturating_mul(percent));
    let message = format!(
        "a disk has less than {percent}% free, so these deleted topics can be purged at once: {}",
        listed(&kept)
    );
    is_short.then(|| Loss::Records.of(None, message))
}
