//! `ottla mirror status`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::output::{Report, Table, joined, optional, print, printable};
use ottla_cli_base::waiting::Waiting;
use ottla_cli_base::{Reporting, embedded, value};
use ottla_client::mirror::{MirrorStatus, PartitionState, TopicStatus};
use ottla_client::{Client, ClientError};
use ottla_metadata::mirror::{MirrorOptions, MirrorState};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;
use serde::Serialize;

use super::progress::{
    Lag, drop_unconfirmed_lags, outstanding, partitions, seconds, state_name, stopped,
    unhealthy_reason,
};
use super::receipt::write_ranges;
use super::{besides_topics, counted, explain, find, kind, write_remarks};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The mirror to show; without a name, all mirrors are shown
    name: Option<String>,
    /// Show only this topic (repeatable)
    #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Show a row for each partition
    #[arg(long)]
    partitions: bool,
    /// Wait until the lag is zero and the first sync has completed
    #[arg(long)]
    wait: bool,
    /// The time limit of --wait
    #[arg(long, value_name = "TIME", default_value = "5m", value_parser = value::duration, requires = "wait")]
    within: Duration,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Status<'a> {
    mirrors: Vec<Assessed<'a>>,
    #[serde(skip)]
    by_partition: bool,
}

#[derive(Debug, Serialize)]
struct Assessed<'a> {
    #[serde(flatten)]
    status: &'a MirrorStatus,
    #[serde(flatten)]
    lag: Lag,
    healthy: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut mirrors = query(&mut client, &options).await?;
    let mut failures = Vec::new();
    if options.wait {
        failures.extend(wait(&mut client, &options, &mut mirrors).await?);
    } else if let Some(missing) = missing_topic(&options, &mirrors) {
        bail!(missing);
    }
    let assessed = mirrors.iter().map(|status| Assessed {
        status,
        lag: Lag::of(partitions(status)),
        healthy: unhealthy_reason(status).is_none(),
    });
    print(
        &Status {
            mirrors: assessed.collect(),
            by_partition: options.partitions,
        },
        options.reporting.format(),
    )?;
    failures.extend(mirrors.iter().filter_map(unhealthy_reason));
    // The console shows the report, and has no use for an exit code.
    if !failures.is_empty() && !embedded::is_inside_node() {
        bail!(failures.join("; "));
    }
    Ok(())
}

async fn query(client: &mut Client, options: &Options) -> Result<Vec<MirrorStatus>> {
    let mut mirrors = match &options.name {
        Some(name) => vec![find(client, name).await?],
        None => client.mirrors(None).await.map_err(explain)?,
    };
    if !options.topics.is_empty() {
        mirrors.retain_mut(|mirror| {
            mirror
                .topics
                .retain(|topic| options.topics.contains(&topic.name));
            options.name.is_some() || !mirror.topics.is_empty()
        });
    }
    drop_unconfirmed_lags(&mut mirrors);
    Ok(mirrors)
}

fn missing_topic(options: &Options, mirrors: &[MirrorStatus]) -> Option<String> {
    let known = || mirrors.iter().flat_map(|mirror| &mirror.topics);
    let name = options
        .topics
        .iter()
        .find(|name| known().all(|topic| topic.name != **name))?;
    Some(format!("topic {name} is not among the mirrored topics"))
}

/// Refreshes `mirrors` until they have caught up or a partition has stopped. Returns any other
/// reason for giving up.
async fn wait(
    client: &mut Client,
    options: &Options,
    mirrors: &mut Vec<MirrorStatus>,
) -> Result<Option<String>> {
    let mut waiting = Waiting::new(options.within);
    let mut unanswered = None;
    while mirrors.iter().all(|mirror| stopped(mirror) == 0) {
        if let Some(paused) = mirrors.iter().find(|it| it.state == MirrorState::Paused) {
            return Ok(outstanding(paused));
        }
        let reason = unanswered
            .take()
            .or_else(|| missing_topic(options, mirrors));
        let Some(reason) = reason.or_else(|| mirrors.iter().find_map(outstanding)) else {
            return Ok(mirrors
                .is_empty()
                .then(|| "there is no mirror to wait for".to_owned()));
        };
        if !waiting.pause(&reason).await {
            return Ok(Some(format!(
                "the --within timeout has expired, and {reason}"
            )));
        }
        match query(client, options).await {
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_transient) => {
                unanswered = Some(error.to_string());
            }
            answer => *mirrors = answer?,
        }
    }
    Ok(None)
}

impl Report for Status<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.mirrors.is_empty() {
            return writeln!(out, "this cluster has no mirrors");
        }
        for (position, Assessed { status, .. }) in self.mirrors.iter().enumerate() {
            if position > 0 {
                writeln!(out)?;
            }
            write_head(out, status)?;
            let topics = &status.topics;
            let table = if self.by_partition {
                partition_table(topics)
            } else {
                topic_table(topics)
            };
            table.write(out)?;
            write_ranges(
                out,
                "Late writes: the source has these records, but the promoted topics do not:",
                topics.iter().map(|it| (&it.name, &it.late_writes)),
            )?;
            write_ranges(
                out,
                "The reversal set aside these records, which never reached the source:",
                topics.iter().map(|it| (&it.name, &it.set_aside)),
            )?;
            write_ranges(
                out,
                "The source has these records, but the copy has lost them. If the mirror cannot \
                 fetch them again, delete the local topic for a new copy:",
                topics
                    .iter()
                    .flat_map(|topic| topic.partitions.iter().map(|it| (&topic.name, &it.missing))),
            )?;
            write_reasons(out, status)?;
        }
        Ok(())
    }
}

fn write_head(out: &mut dyn Write, mirror: &MirrorStatus) -> io::Result<()> {
    let sync = &mirror.sync;
    let users = sync.users.map(|it| format!("{}, ", counted(it, "user")));
    let synced = sync
        .synced_at_ms
        .map(value::rfc3339)
        .map(|at| match mirror.state {
            // Only a complete sync counts everything.
            MirrorState::Running if sync.problems.is_empty() => format!(
                "{at}, with {}{}",
                users.unwrap_or_default(),
                besides_topics(sync.groups, sync.acls, sync.quotas)
            ),
            _ => at,
        });
    for (label, text) in [
        ("MIRROR", mirror.name.clone()),
        ("KIND", kind(mirror.standby).to_owned()),
        ("STATE", state_name(mirror.state).to_owned()),
        (
            "SOURCE",
            format!(
                "{} (cluster {})",
                joined(&mirror.options.source),
                mirror.source_cluster_id
            ),
        ),
        ("OPTIONS", flags(&mirror.options)),
        ("SYNCED", optional(synced)),
        (
            "COMPLETE",
            if mirror.complete { "yes" } else { "no" }.to_owned(),
        ),
    ] {
        writeln!(out, "{label:9}{}", printable(&text))?;
    }
    writeln!(out)
}

/// The options, as the flags that set them.
fn flags(options: &MirrorOptions) -> String {
    let mut flags = Vec::new();
    if !options.topics.is_empty() {
        flags.push(format!("--topic {}", joined(&options.topics)));
    }
    for (flag, list) in [
        ("pattern", &options.patterns),
        ("exclude", &options.exclude),
        ("group", &options.groups),
    ] {
        flags.extend(list.iter().map(|regex| format!("--{flag} '{regex}'")));
    }
    for (flag, is_set) in [
        ("--no-groups", !options.copy_groups),
        ("--no-acls", !options.copy_acls),
        ("--no-quotas", !options.copy_quotas),
        ("--allow-missed-deletes", options.allow_missed_deletes),
    ] {
        flags.extend(is_set.then(|| flag.to_owned()));
    }
    flags.extend(
        options
            .throttle
            .map(|rate| format!("--throttle {}", value::cell_bytes(rate).replace(".0", ""))),
    );
    flags.extend(
        options
            .replication_factor
            .map(|factor| format!("--replication-factor {factor}")),
    );
    flags.push(format!(
        "--sync-interval {:?}",
        Duration::from_millis(options.sync_interval_ms)
    ));
    flags.join(" ")
}

fn topic_table(topics: &[TopicStatus]) -> Table {
    let mut table = Table::new(&["TOPIC", "PARTITIONS", "STATE", "LAG", "LAG-SECONDS"]);
    for topic in topics {
        let states: BTreeSet<_> = topic.partitions.iter().map(|it| it.state).collect_tree();
        let states: Vec<_> = states.into_iter().map(PartitionState::name).collect();
        let lag = Lag::of(&topic.partitions);
        table.row([
            &topic.name,
            &topic.partitions.len(),
            &joined(&states),
            &optional(lag.records),
            &seconds(lag.ms),
        ]);
    }
    table
}

fn partition_table(topics: &[TopicStatus]) -> Table {
    let mut table = Table::new(&[
        "TOPIC",
        "PARTITION",
        "STATE",
        "START",
        "END",
        "SOURCE-END",
        "LAG",
        "LAG-SECONDS",
    ]);
    for topic in topics {
        for one in &topic.partitions {
            table.row([
                &topic.name,
                &one.partition,
                &one.state.name(),
                &optional(one.start_offset),
                &optional(one.end_offset),
                &optional(one.source_end_offset),
                &optional(one.lag),
                &seconds(one.lag_ms),
            ]);
        }
    }
    table
}

/// Partitions with the same reason share a line, so that an unreachable source does not print
/// thousands.
fn write_reasons(out: &mut dyn Write, mirror: &MirrorStatus) -> io::Result<()> {
    let mut reasons: BTreeMap<(PartitionState, &String), Vec<String>> = BTreeMap::new();
    for topic in &mirror.topics {
        for one in &topic.partitions {
            if let Some(reason) = &one.reason {
                reasons
                    .entry((one.state, reason))
                    .or_default()
                    .push(format!("{}-{}", topic.name, one.partition));
            }
        }
    }
    let sync = &mirror.sync;
    let remarks = [&sync.problems, &sync.notes, &sync.differences];
    if !reasons.is_empty() || remarks.iter().any(|it| !it.is_empty()) {
        writeln!(out)?;
    }
    write_remarks(out, "note", &sync.notes)?;
    write_remarks(out, "difference", &sync.differences)?;
    for ((state, reason), names) in reasons {
        write_remarks(
            out,
            state.name(),
            &[format!("{}: {reason}", listed(&names))],
        )?;
    }
    write_remarks(out, "problem", &sync.problems)
}
