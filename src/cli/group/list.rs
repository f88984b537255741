//! `ottla group list`: asks every broker for the groups that it coordinates.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use anyhow::{Result, bail, ensure};
use ottla_cli_base::inspect::inspect;
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_cli_base::value::one_of;
use ottla_cli_base::{Reporting, access, share};
use ottla_client::{Client, ClientError, CommittedOffsets};
use ottla_metadata::GROUP_TOPIC;
use ottla_wire::messages::list_groups::ListGroupsRequest;
use serde::Serialize;

use super::ahead::{self, Position, Survey};
use super::lag;
use crate::queries::coordinators;
use crate::queries::coordinators::Listing;

/// The states that groups can be in, as brokers spell them.
const STATES: &[&str] = &[
    "PreparingRebalance",
    "CompletingRebalance",
    "Assigning",
    "Reconciling",
    "Stable",
    "Empty",
    "Dead",
    "NotReady",
];

const STREAMS: &str = "streams";
const TYPES: &[&str] = &["classic", "consumer", "share", STREAMS];

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only groups in these states, such as Stable or Empty
    #[arg(long, value_name = "STATE,...", value_delimiter = ',', value_parser = state)]
    state: Vec<&'static str>,
    /// Only groups of these types, such as consumer, classic or share
    #[arg(long = "type", value_name = "TYPE,...", value_delimiter = ',', value_parser = group_type)]
    types: Vec<&'static str>,
    /// Include the groups named QUEUE.redrive, which only record the dead letters that were sent
    /// back, and ottla.schedule, which holds the progress of the schedules
    #[arg(long)]
    internal: bool,
    #[command(flatten)]
    reporting: Reporting,
}

fn state(text: &str) -> Result<&'static str, String> {
    one_of(STATES, text)
}

fn group_type(text: &str) -> Result<&'static str, String> {
    one_of(TYPES, text)
}

#[derive(Debug, Serialize)]
struct List {
    groups: Vec<Listed>,
    /// The brokers whose groups are missing.
    unavailable_coordinators: BTreeSet<i32>,
}

#[derive(Debug, Serialize)]
struct Listed {
    group: String,
    /// Empty if the broker is too old to report it.
    #[serde(rename = "type")]
    group_type: String,
    /// Empty if the broker is too old to report it.
    state: String,
    /// The kind of members, such as `consumer` or `connect`. Empty for a group that only stores
    /// offsets.
    protocol_type: String,
    coordinator: i32,
    /// The total over the partitions in which the group has committed offsets. Null unless the lag
    /// of each is known.
    lag: Option<i64>,
}

impl Listed {
    fn is_internal(&self) -> bool {
        self.group == ottla_metadata::schedules::GROUP
            || share::is_bookmark(&self.group, &self.group_type, &self.state)
    }
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["GROUP", "TYPE", "STATE", "PROTOCOL", "COORDINATOR", "LAG"]);
        for one in &self.groups {
            table.row([
                &one.group,
                &one.group_type,
                &one.state,
                &one.protocol_type,
                &one.coordinator,
                &optional(one.lag),
            ]);
        }
        table.write(out)
    }
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let query = async |client: &Client, broker: i32| {
        of_broker(client, broker, &options.state, &options.types).await
    };
    let listing = coordinators::list(&mut client, GROUP_TOPIC, query).await?;
    let mut groups = listing.entries;
    access::note_hidden(&mut client, "groups and topics").await;
    // Brokers that do not support filters return all groups.
    let lacks = |wanted: &[&str], said: fn(&Listed) -> &str| {
        !wanted.is_empty() && groups.iter().any(|one: &Listed| said(one).is_empty())
    };
    if lacks(&options.state, |one| &one.state) || lacks(&options.types, |one| &one.group_type) {
        bail!("a broker is too old to report the states or types of groups: leave the filter out");
    }
    let is_wanted = |wanted: &[&str], said: &str| {
        wanted.is_empty() || wanted.iter().any(|one| one.eq_ignore_ascii_case(said))
    };
    groups.retain(|one| {
        is_wanted(&options.state, &one.state) && is_wanted(&options.types, &one.group_type)
    });
    groups.retain(|one| options.internal || !one.is_internal());
    groups.sort_by(|a, b| a.group.cmp(&b.group));
    let mut by_coordinator = BTreeMap::<_, Vec<_>>::new();
    for one in groups.iter().filter(|one| one.group_type != share::TYPE) {
        let names = by_coordinator.entry(one.coordinator).or_default();
        names.push(one.group.clone());
    }
    let lags = lag::of_groups(&mut client, by_coordinator).await;
    for one in &mut groups {
        one.lag = if one.group_type == share::TYPE {
            lag::of_share_group(&mut client, &one.group).await
        } else {
            lags.get(&one.group).copied()
        };
    }
    let list = List {
        groups,
        unavailable_coordinators: listing.unavailable,
    };
    print(&list, options.reporting.format())
}

/// The names of all groups, without the bookmarks of redrives. Fails if a coordinator does not
/// answer.
pub(super) async fn names(client: &mut Client) -> Result<Vec<String>> {
    let groups = complete(client).await?;
    Ok(groups.into_iter().map(|it| it.group).collect())
}

async fn complete(client: &mut Client) -> Result<Vec<Listed>> {
    let query = async |client: &Client, broker: i32| of_broker(client, broker, &[], &[]).await;
    let listing = coordinators::list(client, GROUP_TOPIC, query).await?;
    ensure!(
        listing.unavailable.is_empty(),
        "a coordinator does not answer"
    );
    let mut groups = listing.entries;
    groups.retain(|it| !it.is_internal());
    Ok(groups)
}

/// The names of the share groups, sorted and without the bookmarks of redrives.
pub(crate) async fn queues(client: &mut Client) -> Result<Listing<String>> {
    let query =
        async |client: &Client, broker: i32| of_broker(client, broker, &[], &[share::TYPE]).await;
    let listing = coordinators::list(client, GROUP_TOPIC, query).await?;
    let groups = listing.entries.into_iter();
    let queues = groups.filter(|one| one.group_type == share::TYPE && !one.is_internal());
    let mut entries: Vec<_> = queues.map(|one| one.group).collect();
    entries.sort();
    Ok(Listing {
        entries,
        unavailable: listing.unavailable,
    })
}

/// The groups and queues that have a position in each topic, or a member that reads it. Fails if a
/// coordinator does not answer.
pub(crate) async fn readers_by_topic(
    client: &mut Client,
) -> Result<BTreeMap<String, BTreeSet<String>>> {
    let groups = complete(client).await?;
    let mut readers = BTreeMap::<_, BTreeSet<_>>::new();
    for one in groups.iter().filter(|it| it.state != "Empty") {
        let Some(group) = inspect(client, &one.group).await? else {
            continue;
        };
        for member in group.members {
            let assigned = member.assignment.into_iter().flatten().map(|it| it.topic);
            for topic in assigned.chain(member.subscribed_topics) {
                readers.entry(topic).or_default().insert(one.group.clone());
            }
        }
    }
    for (group, partitions) in offsets_of(client, &groups).await? {
        for (topic, _) in partitions.into_keys() {
            readers.entry(topic).or_default().insert(group.clone());
        }
    }
    Ok(readers)
}

/// The number of offsets that each of these groups has, if it exists. Fails if a coordinator does
/// not answer.
pub(super) async fn offset_counts(
    client: &mut Client,
    names: &[String],
) -> Result<BTreeMap<String, Option<u64>>> {
    let names: BTreeSet<_> = names.iter().collect();
    let mut groups = complete(client).await?;
    groups.retain(|it| names.contains(&it.group));
    let offsets = offsets_of(client, &groups).await?;
    // A coordinator leaves out the offsets of hidden topics.
    let is_complete = !access::hides_topics(client).await;
    let counts = groups.into_iter().map(|one| {
        let count = offsets.get(&one.group).map(|it| it.len() as u64);
        (one.group, count.filter(|_| is_complete))
    });
    Ok(counts.collect())
}

/// The state of a group that uses the protocol of Kafka Streams. Only Apache Kafka has such groups.
pub(super) async fn state_of_streams_group(client: &mut Client, name: &str) -> Option<String> {
    let mut groups = complete(client).await.ok()?.into_iter();
    let found = groups.find(|it| it.group == name && it.group_type == STREAMS)?;
    Some(found.state)
}

/// Looks for the groups that are ahead of their logs. A queue finds the new records by itself.
pub(crate) async fn ahead_of_logs(client: &mut Client) -> Result<Survey> {
    let query = async |client: &Client, broker: i32| of_broker(client, broker, &[], &[]).await;
    let listing = coordinators::list(client, GROUP_TOPIC, query).await?;
    let mut groups = listing.entries;
    groups.retain(|it| !it.is_internal() && it.group_type != share::TYPE);
    let mut offsets = offsets_of(client, &groups).await?;
    let mut positions = BTreeMap::new();
    let mut gap = None;
    for one in groups {
        let Some(offsets) = offsets.remove(&one.group) else {
            gap = Some(format!("the offsets of group {} cannot be read", one.group));
            continue;
        };
        let has_members = one.state != "Empty";
        positions.insert(
            one.group,
            Position {
                offsets,
                has_members,
            },
        );
    }
    if !listing.unavailable.is_empty() {
        gap = Some("a coordinator does not answer".to_owned());
    }
    let mut survey = ahead::survey(client, &positions).await;
    survey.gap = gap.or(survey.gap);
    Ok(survey)
}

/// The committed offsets of groups, and the start offsets of queues. Omits a group whose
/// coordinator refuses to tell.
async fn offsets_of(
    client: &mut Client,
    groups: &[Listed],
) -> Result<BTreeMap<String, CommittedOffsets>> {
    let mut offsets = BTreeMap::new();
    let mut by_coordinator = BTreeMap::<_, Vec<_>>::new();
    for one in groups {
        if one.group_type == share::TYPE {
            let partitions = share::partitions(client, &one.group).await?;
            offsets.insert(one.group.clone(), share::start_offsets(&partitions));
        } else {
            let names = by_coordinator.entry(one.coordinator).or_default();
            names.push(one.group.clone());
        }
    }
    for (broker, names) in by_coordinator {
        offsets.extend(client.broker(broker)?.committed(&names).await?);
    }
    Ok(offsets)
}

async fn of_broker(
    client: &Client,
    broker: i32,
    states: &[&'static str],
    types: &[&'static str],
) -> Result<Vec<Listed>, ClientError> {
    let owned = |filter: &[&'static str]| filter.iter().map(|&one| one.into()).collect();
    let request = ListGroupsRequest {
        states_filter: owned(states),
        types_filter: owned(types),
    };
    let answer = client.broker(broker)?.call(&request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let groups = response.groups.into_iter().map(|one| Listed {
        group: one.group_id.into_owned(),
        group_type: one.group_type.to_lowercase(),
        state: one.group_state.into_owned(),
        protocol_type: one.protocol_type.into_owned(),
        coordinator: broker,
        lag: None,
    });
    Ok(groups.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_and_types_are_read_in_every_spelling() {
        for text in [
            "PreparingRebalance",
            "preparing-rebalance",
            "PREPARING_REBALANCE",
        ] {
            assert_eq!(state(text), Ok("PreparingRebalance"));
        }
        assert_eq!(group_type("Consumer"), Ok("consumer"));
        assert!(state("asleep").unwrap_err().contains("Stable"));
    }
}
