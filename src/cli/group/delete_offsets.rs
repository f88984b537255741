//! `ottla group delete-offsets`: deletes a group's committed offsets in some topics.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::inspect::{inspect, no_such_group, offsets};
use ottla_cli_base::output::{Report, Table, counted, optional, print};
use ottla_cli_base::{Reporting, confirm, share};
use ottla_client::{Client, CommitOutcomes, CommittedOffsets};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::command_for;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::offset_delete::{
    OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use serde::Serialize;

use super::scope::TopicScope;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The group
    #[arg(value_name = "GROUP")]
    group: String,
    /// The topic, or some of its partitions (repeatable)
    #[arg(long = "topic", required = true, value_name = "TOPIC[:N,...]")]
    topics: Vec<TopicScope>,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Deleted {
    group: String,
    partitions: Vec<DeletedPartition>,
}

#[derive(Debug, Serialize)]
struct DeletedPartition {
    topic: String,
    partition: i32,
    /// The offset that the group had committed.
    offset: Option<i64>,
    /// `deleted` or `failed`
    status: &'static str,
    error: Option<&'static str>,
}

impl Report for Deleted {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["GROUP", "TOPIC", "PARTITION", "OFFSET", "STATUS"]);
        for one in &self.partitions {
            let status = one.error.unwrap_or(one.status);
            let offset = optional(one.offset);
            table.row([&self.group, &one.topic, &one.partition, &offset, &status]);
        }
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    super::check_not_reserved(&options.group)?;
    let mut client = options.reporting.connect.client()?;
    let group = &options.group;
    let found = inspect(&mut client, group).await;
    let found = found.with_context(|| format!("group {group}"))?;
    let found = found.ok_or_else(|| no_such_group(group))?;
    let is_share = found.is_share();
    if is_share
        && options
            .topics
            .iter()
            .any(|scope| scope.partitions.is_some())
    {
        bail!(
            "the offsets of a share group can be deleted only for whole topics; leave the partitions out of --topic"
        );
    }
    let mut committed = offsets(&mut client, group, is_share).await?;
    // Include the offsets of deleted topics. The coordinator refuses to delete them, and its
    // response reports that.
    committed.retain(|(topic, partition), offset| {
        let mut scopes = options.topics.iter();
        scopes.any(|scope| scope.wants(topic, *partition)) && !matches!(offset, Ok(None))
    });
    for scope in &options.topics {
        if !committed
            .keys()
            .any(|(topic, partition)| scope.wants(topic, *partition))
        {
            let topic = &scope.topic;
            let finding = format!("group {group} has no offsets in {topic}");
            let advice = format!("`{}` shows them", command_for("group describe", group, ""));
            return Err(ottla_cli_base::access::no_offsets(&mut client, &finding, &advice).await);
        }
    }
    let message = format!(
        "this deletes {} of group {group}, so new members start over there, and skip or repeat records",
        counted(committed.len(), "offset")
    );
    consequences::announce([Loss::Offsets.of_exactly(committed.len(), message)]);
    if options.dry_run.is_on {
        let is_read = |topic: &String| {
            found
                .members
                .iter()
                .any(|member| is_share || member.subscribed_topics.contains(topic))
        };
        if committed.keys().any(|(topic, _)| is_read(topic)) {
            bail!(
                "members of group {group} use these offsets; `{}` shows them",
                command_for("group describe", group, "--members")
            );
        }
        let names: Vec<_> = committed
            .keys()
            .map(|(topic, index)| format!("{topic}-{index}"))
            .collect();
        let change = format!(
            "delete the offsets of group {group} in {}",
            names.join(", ")
        );
        return options.dry_run.would(&change, options.reporting.format());
    }
    if !options.yes {
        let count = committed.len();
        confirm::deletion_of(&format!(
            "the offsets of {count} partitions in group {group}"
        ))?;
    }
    let outcomes = if is_share {
        share::delete(&mut client, group, &committed).await?
    } else {
        delete(&mut client, group, &committed).await?
    };
    let deleted = Deleted {
        partitions: rows(committed, &outcomes),
        group: group.clone(),
    };
    print(&deleted, options.reporting.format())?;
    match failure(&deleted) {
        None => Ok(()),
        Some(failure) => bail!(failure),
    }
}

/// Builds the error message, with advice, if any offsets were not deleted.
fn failure(deleted: &Deleted) -> Option<String> {
    let errors = deleted.partitions.iter().filter_map(|one| one.error);
    let errors: Vec<&str> = errors.collect();
    let has = |code: ErrorCode| errors.contains(&code.name());
    let group = &deleted.group;
    let failed = errors.len();
    let stay = (failed > 0).then(|| {
        format!(
            "{failed} of {} offsets were not deleted",
            deleted.partitions.len()
        )
    })?;
    let are_read = has(ErrorCode::GroupSubscribedToTopic).then(|| {
        format!(
            ": members of the group read the topic; `{}` \
             shows them",
            command_for("group describe", group, "--members")
        )
    });
    let are_gone = has(ErrorCode::UnknownTopicOrPartition).then(|| {
        format!(
            ": the offsets of a deleted topic expire after offsets.retention.minutes; `{}` \
             would also remove the group's offsets in all other topics",
            command_for("group delete", group, "")
        )
    });
    Some(
        [Some(stay), are_read, are_gone]
            .into_iter()
            .flatten()
            .collect(),
    )
}

async fn delete(
    client: &mut Client,
    group: &str,
    committed: &CommittedOffsets,
) -> Result<CommitOutcomes> {
    let mut topics = BTreeMap::<_, Vec<_>>::new();
    for (topic, partition) in committed.keys() {
        let partition = OffsetDeleteRequestPartition {
            partition_index: *partition,
        };
        topics.entry(topic.as_str()).or_default().push(partition);
    }
    let topics = topics.into_iter();
    let topics = topics.map(|(name, partitions)| OffsetDeleteRequestTopic {
        name: name.into(),
        partitions,
    });
    let request = OffsetDeleteRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let outcomes = response.topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.map(|one| {
            (
                (topic.name.to_string(), one.partition_index),
                one.error_code,
            )
        })
    });
    Ok(outcomes.collect_tree())
}

fn rows(committed: CommittedOffsets, outcomes: &CommitOutcomes) -> Vec<DeletedPartition> {
    let rows = committed.into_iter().map(|(key, offset)| {
        let code = outcomes
            .get(&key)
            .copied()
            .unwrap_or(ErrorCode::UnknownServerError);
        let (topic, partition) = key;
        let offset = offset.as_ref().ok().and_then(Option::as_ref);
        DeletedPartition {
            topic,
            partition,
            offset: offset.map(|committed| committed.offset),
            status: if code.is_error() { "failed" } else { "deleted" },
            error: code.is_error().then(|| code.name()),
        }
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn deleted(errors: &[Option<ErrorCode>]) -> Deleted {
        let partitions = errors.iter().map(|error| DeletedPartition {
            topic: "t".to_owned(),
            partition: 0,
            offset: Some(1),
            status: "",
            error: error.map(ErrorCode::name),
        });
        Deleted {
            group: "g".to_owned(),
            partitions: partitions.collect(),
        }
    }

    /// Kafka's coordinator refuses to delete offsets in topics that are gone.
    #[test]
    fn offsets_that_stay_are_said_with_the_way_out() {
        assert_eq!(failure(&deleted(&[None])), None);
        let gone = Some(ErrorCode::UnknownTopicOrPartition);
        let said = failure(&deleted(&[None, gone, gone])).unwrap();
        assert!(
            said.starts_with("2 of 3 offsets were not deleted"),
            "{said}"
        );
        assert!(said.contains("ottla group delete g"), "{said}");
        let read = Some(ErrorCode::GroupSubscribedToTopic);
        let said = failure(&deleted(&[read])).unwrap();
        assert!(said.contains("--members"), "{said}");
    }
}
