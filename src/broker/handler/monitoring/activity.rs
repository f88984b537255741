//! Reports traffic rates and consumer lag as an ottla-specific `DescribeConfigs` resource. Each row
//! is one config entry with a JSON value.
//!
//! Topics and groups that the caller may not describe are left out.

use std::collections::BTreeSet;
use std::sync::Weak;

use ottla_config::describe::ConfigEntry;
use ottla_metadata::mirror::NO_MIRROR;
use ottla_metadata::{GROUP_TOPIC, MetadataImage};
use ottla_telemetry::activity::{GroupRow, LagRow, LogRow, Section};
use ottla_wire::error_code::ErrorCode;
use serde::Serialize;

use crate::activity::GroupSample;
use crate::handler::security::access_status::json_config_entry;
use crate::request::authorize::{Operation, Resource, authorize, permits};
use crate::request::context::Context;

/// Each row of statistics is sent as a config entry with a JSON value. This is the maximum size of
/// that value: the Kafka protocol's maximum string length. A group id alone can be this long, so
/// the id is sent as the entry's name and is left out of the JSON.
const ROW_BYTES_MAX: usize = i16::MAX as usize;

const METRICS_PER_ROW_MAX: usize = 16;
/// A group's worst partition is the one with the oldest unread record. Ages that differ by at most
/// this much are treated as equal, because the partitions' leaders measure them at slightly
/// different times.
const TIME_LAG_TIE_THRESHOLD_MS: u64 = 1000;

/// Returns the statistics that `section` names, such as those of topics, groups or clients. Each
/// topic, group or client id becomes one config entry with that name. Unless `names` is empty, only
/// the topics or groups in it are included.
pub(crate) async fn statistics_as_config_entries(
    cx: &Context,
    section: &str,
    names: &BTreeSet<&str>,
) -> Result<Vec<ConfigEntry>, ErrorCode> {
    let section = Section::named(section).ok_or(ErrorCode::InvalidRequest)?;
    let activity = cx.broker.activity.get().and_then(Weak::upgrade);
    let activity = activity.ok_or(ErrorCode::BrokerNotAvailable)?;
    let is_wanted = |name: &str| names.is_empty() || names.contains(name);
    let sees_topic = |topic: &str| permits(cx, Operation::Describe, Resource::Topic(topic));
    let mut entries = JsonConfigEntries::default();
    let image = cx.broker.metadata.image();
    match section {
        Section::Topics | Section::Partitions => {
            let partitions = activity.partitions().await;
            for rows in partitions.chunk_by(|one, next| one.topic == next.topic) {
                let topic = &rows[0].topic;
                match section {
                    _ if !is_wanted(topic) || !sees_topic(topic) => {}
                    Section::Topics => entries.push_if_fits(
                        topic,
                        &with_tiering_and_mirror_status(&image, sum_partition_rows(topic, rows)),
                    ),
                    _ => rows.iter().for_each(|row| {
                        entries.push_if_fits(
                            topic,
                            &with_tiering_and_mirror_status(&image, row.clone()),
                        );
                    }),
                }
            }
            for topic in image.topics().iter() {
                let name = &**topic.name();
                let all = topic.partitions();
                let leaderless: Vec<_> = all
                    .filter(|(_, it)| it.leader.is_none())
                    .map(|(index, _)| index.get())
                    .collect();
                let row = |partition, leaderless| {
                    with_tiering_and_mirror_status(
                        &image,
                        LogRow {
                            topic: name.to_owned(),
                            partition,
                            leaderless,
                            ..LogRow::default()
                        },
                    )
                };
                match section {
                    _ if leaderless.is_empty() || !is_wanted(name) || !sees_topic(name) => {}
                    Section::Topics => entries.push_if_fits(name, &row(None, leaderless.len())),
                    _ => leaderless
                        .iter()
                        .for_each(|index| entries.push_if_fits(name, &row(Some(*index), 1))),
                }
            }
        }
        Section::Groups | Section::Lag => {
            for sample in activity.groups().await.iter() {
                let group = &sample.0.group;
                if !is_wanted(group) || !permits(cx, Operation::Describe, Resource::Group(group)) {
                    continue;
                }
                let seen: Vec<_> = sample
                    .1
                    .iter()
                    .filter(|row| sees_topic(&row.topic))
                    .collect();
                if section == Section::Groups {
                    entries.push_if_fits(
                        group,
                        &summarize_group_lag(&image, sample, &seen, !names.is_empty()),
                    );
                } else {
                    for row in seen {
                        entries.push_if_fits(group, &lag_row_without_group_id(row));
                    }
                }
            }
        }
        _ if !authorize(cx, Operation::Describe, Resource::Cluster) => {
            return Err(ErrorCode::ClusterAuthorizationFailed);
        }
        Section::Clients => {
            for row in activity.clients().await.iter() {
                entries.push_if_fits(&row.client_id, row);
            }
        }
        Section::ClientMetrics => {
            for mut client in cx.broker.client_metrics.snapshot() {
                // Split the client's metrics over several rows, because a single row could exceed
                // `ROW_BYTES_MAX`.
                for some in std::mem::take(&mut client.metrics).chunks(METRICS_PER_ROW_MAX) {
                    client.metrics = some.to_vec();
                    entries.push_if_fits(&client.client_id, &client);
                }
            }
        }
    }
    Ok(entries.0)
}

/// Returns a warning if groups may be missing from the statistics that
/// [`statistics_as_config_entries`] returns for `section`, for example because a partition of
/// `__consumer_offsets` has no leader. The client may not be allowed to describe that topic and
/// check for itself.
pub(crate) fn incomplete_group_list_warning(cx: &Context, section: &str) -> Option<String> {
    Section::named(section).filter(|it| matches!(it, Section::Groups | Section::Lag))?;
    let image = cx.broker.metadata.image();
    let mut partitions = image.topics().by_name(GROUP_TOPIC)?.partitions();
    if partitions.any(|(_, it)| it.leader.is_none()) {
        return Some(format!(
            "groups may be missing, because partitions of {GROUP_TOPIC} have no leader; see `ottla cluster health`"
        ));
    }
    let activity = cx.broker.activity.get()?.upgrade()?;
    let broker = cx.broker.id;
    if activity.silent_coordinators() > 0 {
        return Some(format!(
            "groups may be missing, because the coordinator on broker {broker} is loading or unavailable"
        ));
    }
    (activity.omitted_groups() > 0).then(|| {
        format!(
            "groups are missing, because broker {broker} cannot measure the lag of all of them; `ottla group list` shows all groups"
        )
    })
}

/// Marks the row as tiered, mirrored or being restored, according to its topic's metadata.
fn with_tiering_and_mirror_status(image: &MetadataImage, mut row: LogRow) -> LogRow {
    let Some(topic) = image.topics().by_name(&row.topic) else {
        return row;
    };
    if image.is_tiered(topic.id()) {
        row.remote_bytes.get_or_insert(0);
        row.total_bytes.get_or_insert(row.bytes);
    }
    match image.mirrors().writer_of(topic.id()) {
        Some(NO_MIRROR) => row.restoring = true,
        mirror => row.mirror = mirror.map(str::to_owned),
    }
    row
}

#[derive(Default)]
struct JsonConfigEntries(Vec<ConfigEntry>);

impl JsonConfigEntries {
    fn push_if_fits(&mut self, name: &str, row: &impl Serialize) {
        let entry = json_config_entry(name, row);
        let fits = entry
            .value
            .as_ref()
            .is_some_and(|json| json.len() <= ROW_BYTES_MAX);
        self.0
            .extend((fits && name.len() <= ROW_BYTES_MAX).then_some(entry));
    }
}

fn sum_partition_rows(topic: &str, partitions: &[LogRow]) -> LogRow {
    let mut sum = LogRow {
        topic: topic.to_owned(),
        ..LogRow::default()
    };
    for partition in partitions {
        sum.add(partition);
    }
    LogRow {
        leader: None,
        ..sum
    }
}

fn lag_row_without_group_id(row: &LagRow) -> LagRow {
    LagRow {
        group: String::new(),
        topic: row.topic.clone(),
        ..*row
    }
}

/// Summarizes a group's lag over `seen`, the partitions that the caller may describe. The
/// consumption rate and the history are totals for the whole group, so they are left out if any
/// partition is hidden from the caller.
fn summarize_group_lag(
    image: &MetadataImage,
    sample: &GroupSample,
    seen: &[&LagRow],
    has_history: bool,
) -> GroupRow {
    let (group, all) = sample;
    let is_whole = seen.len() == all.len();
    let lag: Option<Vec<u64>> = seen.iter().map(|row| row.lag).collect();
    // Partitions of a deleted topic have no lag to measure, so they do not count towards
    // `unknown_partitions`.
    let is_unknown =
        |row: &LagRow| row.lag.is_none() && image.topics().by_name(&row.topic).is_some();
    let behind = seen.iter().filter(|row| row.lag > Some(0));
    let oldest = behind.clone().filter_map(|row| row.behind_ms).max();
    GroupRow {
        group: String::new(),
        kind: group.kind.clone(),
        state: group.state.clone(),
        members: group.members,
        lag: lag.and_then(|lags| lags.into_iter().reduce(u64::saturating_add)),
        unknown_partitions: seen.iter().filter(|row| is_unknown(row)).count(),
        records_out: group.records_out.filter(|_| is_whole),
        worst: behind
            .filter(|row| {
                row.behind_ms
                    .map(|age| age.saturating_add(TIME_LAG_TIE_THRESHOLD_MS))
                    >= oldest
            })
            .max_by_key(|row| row.lag)
            .map(|row| lag_row_without_group_id(row)),
        history: if is_whole && has_history {
            group.history.clone()
        } else {
            Vec::new()
        },
    }
}
