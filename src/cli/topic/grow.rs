//! `ottla topic alter --partitions`: adds partitions, and makes the topic's groups read them from
//! their start.

use std::collections::BTreeMap;
use std::ops::Range;

use anyhow::{Result, bail};
use ottla_cli_base::say;
use ottla_client::{Client, Refused, Topics};
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::create_partitions::{CreatePartitionsRequest, CreatePartitionsTopic};
use serde::Serialize;

use super::Outcomes;
use crate::group::added::{self, Readers};

const RISK: &str = "auto.offset.reset=latest skips the records that reach the new partitions before the consumers do";

/// A group that reads the topic.
#[derive(Debug, Serialize)]
pub(super) struct Reader {
    group: String,
    /// Whether the start of the new partitions is committed for it.
    start_committed: bool,
}

pub(super) async fn grow(
    client: &mut Client,
    topics: &[String],
    count: i32,
    is_dry_run: bool,
    outcomes: &mut Outcomes,
) -> Result<()> {
    if extend(client, topics, count, is_dry_run, outcomes).await? {
        say(
            "note: with more partitions, producers send most keys to another partition than before. Existing records stay where they \
             are, so consumers may read a key's new records before its old ones, and compaction does not remove the old ones",
        );
    }
    Ok(())
}

/// As [`grow`], for a caller that reports the change itself. A refusal is an error.
pub(crate) async fn add_partitions(
    client: &mut Client,
    topics: &[String],
    count: i32,
    is_dry_run: bool,
) -> Result<()> {
    let mut outcomes = Outcomes::default();
    extend(client, topics, count, is_dry_run, &mut outcomes).await?;
    match outcomes.topics.into_iter().find(|it| it.code.is_error()) {
        Some(failed) => bail!(Refused {
            code: failed.code,
            message: failed.message.unwrap_or_default(),
        }),
        None => Ok(()),
    }
}

/// Returns whether any topic has grown, or would grow.
async fn extend(
    client: &mut Client,
    topics: &[String],
    count: i32,
    is_dry_run: bool,
    outcomes: &mut Outcomes,
) -> Result<bool> {
    // Look up the groups first, so that their offsets can be committed immediately after the
    // partitions are added.
    let (old_counts, mut readers) = survey(client, topics, count).await.unwrap_or_else(|error| {
        say(&format!(
            "warning: cannot find the groups that read the topics: {error}; {RISK}"
        ));
        (BTreeMap::new(), Readers::new())
    });
    let mut request = CreatePartitionsRequest {
        timeout_ms: client.timeout_ms(),
        validate_only: is_dry_run,
        ..CreatePartitionsRequest::default()
    };
    for name in topics {
        request.topics.push(CreatePartitionsTopic {
            name: name.as_str().into(),
            count,
            // Null leaves the placement to the controller.
            assignments: None,
        });
    }
    let answer = client.call_any(&request).await?;
    let mut is_any_valid = false;
    for topic in &answer.decode()?.results {
        let name = topic.name.as_ref();
        if topic.error_code == ErrorCode::InvalidPartitions
            && has_partitions(client, name, count).await
        {
            outcomes.done(name, "unchanged");
            continue;
        }
        if topic.error_code.is_error() {
            outcomes.failed(name, topic.error_code, topic.error_message.as_deref());
            continue;
        }
        is_any_valid = true;
        outcomes.done(name, if is_dry_run { "valid" } else { "grown" });
        let Some(&old_count) = old_counts.get(name) else {
            continue;
        };
        let groups = readers.remove(name).into_iter().flatten();
        let mut groups: Vec<_> = groups
            .map(|group| Reader {
                group,
                start_committed: false,
            })
            .collect();
        if !is_dry_run {
            start_groups(client, name, old_count..count, &mut groups).await;
        } else if !groups.is_empty() {
            let names = listed(groups.iter().map(|it| &it.group));
            say(&format!(
                "the start of the new partitions of {name} would be committed for these groups: {names}"
            ));
        }
        if let Some(outcome) = outcomes.topics.last_mut() {
            outcome.groups = groups;
        }
    }
    Ok(is_any_valid)
}

/// Whether the topic is known to have exactly `count` partitions.
async fn has_partitions(client: &mut Client, name: &str, count: i32) -> bool {
    let requested = Topics::Named {
        names: &[name.to_owned()],
        may_create: false,
    };
    let Ok(metadata) = client.metadata(requested).await else {
        return false;
    };
    metadata
        .existing(name)
        .is_ok_and(|topic| topic.partition_count() == count.unsigned_abs())
}

/// The number of partitions of each topic that can grow to `count`, and the groups that read those
/// topics.
async fn survey(
    client: &mut Client,
    topics: &[String],
    count: i32,
) -> Result<(BTreeMap<String, i32>, Readers)> {
    let requested = Topics::Named {
        names: topics,
        may_create: false,
    };
    let mut old_counts = BTreeMap::new();
    for (name, topic) in client.metadata(requested).await?.topics {
        let old_count = i32::try_from(topic.partition_count())?;
        // Skip the other topics, because the change itself reports their errors.
        if !topic.error.is_error() && old_count < count {
            old_counts.insert(name, old_count);
        }
    }
    if old_counts.is_empty() {
        return Ok((old_counts, Readers::new()));
    }
    let names: Vec<String> = old_counts.keys().cloned().collect();
    let readers = added::readers(client, &names).await?;
    ottla_cli_base::access::note_hidden(client, "groups").await;
    Ok((old_counts, readers))
}

async fn start_groups(client: &mut Client, topic: &str, added: Range<i32>, groups: &mut [Reader]) {
    for reader in &mut *groups {
        let group = &reader.group;
        match added::start(client, group, topic, added.clone()).await {
            Ok(()) => reader.start_committed = true,
            Err(error) => say(&format!(
                "warning: cannot commit the start of the new partitions of {topic} for group {group}: {error}; {RISK}. \
                 To read those records, stop the group and run `ottla group reset-offsets --to-earliest` for the new partitions"
            )),
        }
    }
    let started: Vec<_> = groups.iter().filter(|it| it.start_committed).collect();
    if !started.is_empty() {
        let names = listed(started.iter().map(|it| &it.group));
        say(&format!(
            "these groups read the new partitions of {topic} from their start: {names}"
        ));
    }
}
