//! Prepares the groups that read a topic for that topic's new partitions.
//!
//! A consumer with `auto.offset.reset=latest` starts at the end of a partition in which its group
//! has no offset. It would skip the records produced before it noticed the partition, so the
//! command commits the start of each new partition for the group. Share groups start there
//! automatically.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::inspect::inspect;
use ottla_cli_base::say;
use ottla_client::{Client, ClientError, GroupTopic, Speaker, commit_request, read_committed};
use ottla_config::group::ADDED_PARTITIONS_MEMBER;
use ottla_metadata::GROUP_TOPIC;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_groups::ListGroupsRequest;
use tokio::time::{Instant, sleep};

use crate::queries::coordinators;

/// The coordinator's broker may hear of the new partitions a moment later than this command.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The names of groups, by topic. Those with members come first, because their consumers are about
/// to look for an offset.
pub(crate) type Readers = BTreeMap<String, Vec<String>>;

struct Found {
    group: String,
    may_have_members: bool,
    /// `None` if the coordinator refused to report the group's offsets.
    committed_topics: Option<BTreeSet<String>>,
}

/// The groups that have offsets in each of the topics, or members that subscribe to it. Warns of
/// groups that it cannot check.
pub(crate) async fn readers(client: &mut Client, topics: &[String]) -> Result<Readers> {
    let listing = coordinators::list(client, GROUP_TOPIC, of_broker).await?;
    let mut groups = listing.entries;
    groups.sort_by_cached_key(|it| (!it.may_have_members, it.group.clone()));
    groups.dedup_by(|one, other| one.group == other.group);
    let mut readers = Readers::new();
    for found in groups {
        let group = found.group.clone();
        match topics_of(client, found, topics).await {
            Ok(own) => {
                for topic in topics.iter().filter(|topic| own.contains(*topic)) {
                    readers
                        .entry(topic.clone())
                        .or_default()
                        .push(group.clone());
                }
            }
            Err(error) => say(&format!(
                "warning: cannot tell which topics group {group} reads: {error}"
            )),
        }
    }
    Ok(readers)
}

async fn of_broker(client: &Client, broker: i32) -> Result<Vec<Found>, ClientError> {
    let link = client.broker(broker)?;
    let answer = link.call(&ListGroupsRequest::default()).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let mut groups = response.groups;
    groups.retain(|one| matches!(&*one.protocol_type, "" | "consumer"));
    // The leaders of a schedule topic start its new partitions themselves.
    groups.retain(|one| one.group_id != ottla_metadata::schedules::GROUP);
    let names: Vec<String> = groups.iter().map(|one| one.group_id.to_string()).collect();
    let mut committed = link.committed(&names).await?;
    let found = groups.iter().zip(names).map(|(one, group)| {
        let offsets = committed.remove(&group);
        Found {
            may_have_members: one.group_state != "Empty",
            committed_topics: offsets.map(|all| all.into_keys().map(|(topic, _)| topic).collect()),
            group,
        }
    });
    Ok(found.collect())
}

/// Returns the topics that the group reads. Topics outside `wanted` may be missing from the result.
async fn topics_of(
    client: &mut Client,
    found: Found,
    wanted: &[String],
) -> Result<BTreeSet<String>> {
    let Some(mut topics) = found.committed_topics else {
        bail!("its coordinator does not show its offsets");
    };
    if !found.may_have_members || wanted.iter().all(|topic| topics.contains(topic)) {
        return Ok(topics);
    }
    // Members that have not read a record yet may not have committed anything.
    let group = inspect(client, &found.group).await?;
    for member in group.into_iter().flat_map(|group| group.members) {
        topics.extend(member.subscribed_topics);
        topics.extend(member.assignment.into_iter().flatten().map(|it| it.topic));
    }
    Ok(topics)
}

/// Commits offset 0 in the added partitions. Kafka and earlier releases refuse that while the group
/// has members.
pub(crate) async fn start(
    client: &mut Client,
    group: &str,
    topic: &str,
    added: Range<i32>,
) -> Result<()> {
    let speaker = Speaker {
        group: group.to_owned(),
        member: Some((ADDED_PARTITIONS_MEMBER.to_owned(), -1)),
    };
    let topic = GroupTopic {
        name: topic.to_owned(),
        id: Uuid::nil(),
    };
    let offsets: BTreeMap<_, _> = added.map(|index| ((topic.clone(), index), 0)).collect();
    let request = commit_request(&speaker, &offsets);
    let deadline = Instant::now() + client.timeout();
    loop {
        let answer = client.call_coordinator(group, &request).await?;
        let outcomes = read_committed(&answer, &offsets)?;
        match outcomes.into_values().find(|code| code.is_error()) {
            None => return Ok(()),
            Some(ErrorCode::UnknownTopicOrPartition) if Instant::now() < deadline => {
                sleep(RETRY_PAUSE).await;
            }
            Some(ErrorCode::UnknownMemberId) => {
                bail!("its coordinator accepts offsets only from the group's members")
            }
            Some(code) => bail!("{} ({})", code.message(), code.name()),
        }
    }
}
