//! The progress of a share group, and the requests that change it. Its start offsets take the place
//! of committed offsets.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result, bail};
use ottla_client::{
    At, Client, CommitOutcomes, Committed, CommittedOffsets, Isolation, Said, printable, told,
};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::{command_for, flag_with};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition,
    AlterShareGroupOffsetsRequestTopic,
};
use ottla_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use ottla_wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
    DescribeShareGroupOffsetsResponsePartition,
};
use serde::Serialize;

use super::inspect::inspect;

/// The type of a share group, as `ListGroups` names it.
pub const TYPE: &str = "share";
pub const BOOKMARK_SUFFIX: &str = ".redrive";

/// The records of a share group by state. A count is null if it is unknown, as all of them are with
/// Apache Kafka.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub struct Counts {
    pub waiting: Option<i64>,
    pub lent: Option<i64>,
    pub dead: Option<i64>,
    /// The part of the waiting records whose retry delay has not ended.
    pub delayed: Option<i64>,
    /// The offsets that were deleted before the group had finished them.
    pub expired: Option<i64>,
    pub redelivered: Option<i64>,
    /// The deliveries whose lock expired.
    pub timed_out: Option<i64>,
    pub incomplete_letters: Option<i64>,
}

#[derive(Debug)]
pub struct SharePartition {
    /// The oldest record that is not finished. `None` if the group has not started to read the
    /// partition.
    pub start_offset: Option<i64>,
    /// The records that are waiting or lent.
    pub lag: Option<i64>,
    pub counts: Counts,
    pub error: ErrorCode,
    /// Why records stay unfinished: the leader cannot write their dead letters, or cannot download
    /// them.
    pub problem: Option<String>,
}

pub type SharePartitions = BTreeMap<(String, i32), SharePartition>;

impl Counts {
    pub fn sum(partitions: &SharePartitions) -> Self {
        Self {
            waiting: total(partitions, |one| one.counts.waiting),
            lent: total(partitions, |one| one.counts.lent),
            dead: total_of_started(partitions, |counts| counts.dead),
            delayed: total_of_started(partitions, |counts| counts.delayed),
            expired: total_of_started(partitions, |counts| counts.expired),
            redelivered: total_of_started(partitions, |counts| counts.redelivered),
            timed_out: total_of_started(partitions, |counts| counts.timed_out),
            incomplete_letters: total_of_started(partitions, |counts| counts.incomplete_letters),
        }
    }
}

impl SharePartition {
    fn of(found: &DescribeShareGroupOffsetsResponsePartition<'_>) -> Self {
        let known = |number: i64| (number >= 0 && !found.error_code.is_error()).then_some(number);
        let lag = known(found.lag);
        let lent = known(found.lent);
        Self {
            start_offset: known(found.start_offset),
            lag,
            counts: Counts {
                waiting: lag.zip(lent).map(|(lag, lent)| (lag - lent).max(0)),
                lent,
                dead: known(found.dead),
                delayed: known(found.delayed),
                expired: known(found.expired),
                redelivered: known(found.redelivered),
                timed_out: known(found.timed_out),
                incomplete_letters: known(found.incomplete_letters),
            },
            error: found.error_code,
            problem: found
                .error_message
                .as_deref()
                .filter(|text| !text.is_empty() && !found.error_code.is_error())
                .map(printable),
        }
    }
}

/// `None` if no group has this name. A group of another type is an error.
pub async fn member_count(client: &mut Client, group: &str) -> Result<Option<usize>> {
    match inspect(client, group).await? {
        Some(found) if !found.is_share() => Err(of_another_type(group)),
        found => Ok(found.map(|it| it.members.len())),
    }
}

/// Empty if the group is not a share group.
pub async fn partitions(client: &mut Client, group: &str) -> Result<SharePartitions> {
    let request = DescribeShareGroupOffsetsRequest {
        groups: vec![DescribeShareGroupOffsetsRequestGroup {
            group_id: group.into(),
            topics: None,
        }],
        with_counts: true,
        with_progress: false,
    };
    let answer = client.call_coordinator(group, &request).await?;
    let found = answer.decode()?.groups.pop();
    let found = found.context("the group is missing from the coordinator's response")?;
    told(found.error_code, found.error_message.as_deref())?;
    let mut partitions = SharePartitions::new();
    for topic in &found.topics {
        for one in &topic.partitions {
            let key = (topic.topic_name.to_string(), one.partition_index);
            partitions.insert(key, SharePartition::of(one));
        }
    }
    Ok(partitions)
}

/// A sum over all partitions, if there are any and each has a value.
pub fn total(partitions: &SharePartitions, of: fn(&SharePartition) -> Option<i64>) -> Option<i64> {
    let values = partitions.values().map(of);
    values.reduce(|sum, value| Some(sum?.saturating_add(value?)))?
}

/// Like `total`, for a count of failures. It skips the partitions that the group has not started to
/// read, because they have none.
fn total_of_started(partitions: &SharePartitions, of: fn(&Counts) -> Option<i64>) -> Option<i64> {
    let started = partitions
        .values()
        .filter(|it| it.start_offset.is_some() || it.error.is_error());
    started
        .map(|it| of(&it.counts))
        .reduce(|sum, value| Some(sum?.saturating_add(value?)))?
}

pub fn start_offsets(partitions: &SharePartitions) -> CommittedOffsets {
    let offsets = partitions.iter().map(|(key, one)| {
        let start = one.start_offset.map(|offset| Committed {
            offset,
            leader_epoch: None,
            metadata: String::new(),
        });
        (
            key.clone(),
            if one.error.is_error() {
                Err(one.error)
            } else {
                Ok(start)
            },
        )
    });
    offsets.collect_tree()
}

/// Sets start offsets, and creates the group if it does not exist. If the group has members, every
/// outcome is `NonEmptyGroup`.
pub async fn alter(
    client: &mut Client,
    group: &str,
    offsets: &BTreeMap<(String, i32), i64>,
) -> Result<CommitOutcomes> {
    let mut topics = BTreeMap::<&str, Vec<_>>::new();
    for ((topic, partition), offset) in offsets {
        topics
            .entry(topic)
            .or_default()
            .push(AlterShareGroupOffsetsRequestPartition {
                partition_index: *partition,
                start_offset: *offset,
            });
    }
    let topics = topics
        .into_iter()
        .map(|(name, partitions)| AlterShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
            partitions,
            copies: Vec::new(),
        });
    let request = AlterShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    let unanswered = match response.error_code {
        ErrorCode::GroupIdNotFound => return Err(of_another_type(group)),
        ErrorCode::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        code => {
            told(code, response.error_message.as_deref()).map(|()| ErrorCode::UnknownServerError)?
        }
    };
    let mut outcomes: CommitOutcomes = offsets
        .keys()
        .map(|key| (key.clone(), unanswered))
        .collect_tree();
    for topic in &response.responses {
        for one in &topic.partitions {
            outcomes.insert(
                (topic.topic_name.to_string(), one.partition_index),
                one.error_code,
            );
        }
    }
    Ok(outcomes)
}

/// The outcome of [`start_at_beginning`].
pub enum Start {
    Set,
    /// The group has already started to read all the partitions.
    Kept,
    /// The group has members, so its offsets cannot be changed.
    Occupied,
}

/// Sets the group's start offset to the oldest record in each partition that it has not started to
/// read.
pub async fn start_at_beginning(
    client: &mut Client,
    group: &str,
    mut unread: Vec<(String, i32)>,
) -> Result<Start> {
    // The second attempt finds the offsets set by another member that started at the same time.
    for _ in 0..2 {
        let known = partitions(client, group).await?;
        unread.retain(|key| {
            known
                .get(key)
                .is_none_or(|one| one.start_offset.is_none() && !one.error.is_error())
        });
        if unread.is_empty() {
            return Ok(Start::Kept);
        }
        let starts = client
            .all_offsets(&unread, At::Earliest, Isolation::ReadUncommitted)
            .await?;
        let starts = starts
            .into_iter()
            .map(|(key, start)| (key, start.unwrap_or(0)));
        let outcomes = alter(client, group, &starts.collect_tree()).await?;
        match outcomes.into_iter().find(|(_, code)| code.is_error()) {
            None => return Ok(Start::Set),
            Some((_, ErrorCode::NonEmptyGroup)) => {}
            Some(((topic, partition), code)) => bail!("{topic}-{partition}: {}", Said(code)),
        }
    }
    Ok(Start::Occupied)
}

/// Explains [`Start::Kept`].
pub fn how_to_start_over(group: &str) -> String {
    format!(
        "group {group} has already started, and keeps its position; to deliver all records, including finished ones, stop its \
         members and run `{}`",
        command_for(
            "group reset-offsets",
            group,
            "--all-topics --to-earliest --execute"
        )
    )
}

/// Deletes the group's progress in every partition of the topics that appear in `offsets`.
pub async fn delete(
    client: &mut Client,
    group: &str,
    offsets: &CommittedOffsets,
) -> Result<CommitOutcomes> {
    let mut names: Vec<&str> = offsets.keys().map(|(topic, _)| topic.as_str()).collect();
    names.dedup();
    let topics = names
        .into_iter()
        .map(|name| DeleteShareGroupOffsetsRequestTopic {
            topic_name: name.into(),
        });
    let request = DeleteShareGroupOffsetsRequest {
        group_id: group.into(),
        topics: topics.collect(),
    };
    let answer = client.call_coordinator(group, &request).await?;
    let response = answer.decode()?;
    if response.error_code == ErrorCode::NonEmptyGroup {
        bail!(
            "group {group} has members, which must stop first; `{}` shows them",
            command_for("group describe", group, "--members")
        );
    }
    told(response.error_code, response.error_message.as_deref())?;
    let outcomes = offsets.keys().filter_map(|key| {
        let topic = response
            .responses
            .iter()
            .find(|one| one.topic_name == key.0)?;
        Some((key.clone(), topic.error_code))
    });
    Ok(outcomes.collect_tree())
}

/// The last part of a message for a user who expects a share group to start at another offset.
pub fn how_to_move(group: &str) -> String {
    format!(
        "and once it has started, only `{}` moves it",
        command_for("group reset-offsets", group, "")
    )
}

/// The error for `--queue` with the name of a consumer group.
pub fn of_another_type(group: &str) -> anyhow::Error {
    anyhow::anyhow!(
        "group {group} exists and is not a share group; choose another name, or use `ottla group` and `ottla consume TOPIC {}` for it",
        flag_with("--group", group)
    )
}

/// The share group whose start offsets record which dead letters of `group` were sent back.
pub fn bookmark_of(group: &str) -> String {
    format!("{group}{BOOKMARK_SUFFIX}")
}

/// Whether a listed group only holds the position of a redrive.
pub fn is_bookmark(group: &str, group_type: &str, state: &str) -> bool {
    group_type == TYPE && state == "Empty" && group.ends_with(BOOKMARK_SUFFIX)
}
