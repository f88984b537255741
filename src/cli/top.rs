//! `ottla top`: the cluster's current activity. Each broker reports on the partitions that it leads
//! and the groups that it coordinates, and the command adds up the rows.

mod tables;

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_cli_base::activity::{Entry, LIVE_ANSWER_WITHIN, parse_row, query_section};
use ottla_client::{Client, Topics, message};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::activity::{ClientRow, GroupRow, LagRow, LogRow, Section};
use ottla_telemetry::clients::ClientInstance;
use ottla_telemetry::listing::listed;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::task::JoinSet;

use ottla_cli_base::output::{
    CLEAR, OutputFormat, Report as _, Stdout, classify, print, printable,
};
use ottla_cli_base::{Reporting, say, value};

/// The sections that are shown by default.
const OVERVIEW: [Section; 4] = [
    Section::Topics,
    Section::Partitions,
    Section::Clients,
    Section::Groups,
];
/// The lines of a section other than its rows: the header, the count of hidden rows, and a blank
/// line.
const LINES_AROUND: usize = 3;

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    /// The table to show [default: topics, partitions, clients and groups]
    #[arg(value_name = "WHAT")]
    section: Option<Section>,
    /// Only these topics, groups or client ids
    #[arg(value_name = "NAME")]
    names: Vec<String>,
    /// The sort order
    #[arg(short, long, value_name = "ORDER", default_value = "rate")]
    sort: Order,
    /// The number of rows in each table [default: as many as fit on the terminal, or all without
    /// one]
    #[arg(short = 'n', long, value_name = "N")]
    rows: Option<usize>,
    /// Print once and exit; implied by --json, or if there is no terminal
    #[arg(long)]
    once: bool,
    /// The time between refreshes
    #[arg(long, value_name = "TIME", default_value = "1s", value_parser = value::duration)]
    interval: Duration,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Order {
    /// Highest rate first
    Rate,
    /// Largest topics first, and groups with the most lag first (alias: lag)
    #[value(alias = "lag")]
    Size,
}

/// The sections that were asked for.
#[derive(Debug, Default, Serialize)]
struct Top {
    #[serde(skip_serializing_if = "Option::is_none")]
    topics: Option<Vec<LogRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partitions: Option<Vec<LogRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    clients: Option<Vec<ClientRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    groups: Option<Vec<GroupRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lag: Option<Vec<LagRow>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    client_metrics: Option<Vec<ClientInstance>>,
    /// Why rows are missing.
    warnings: Vec<String>,
    #[serde(skip)]
    rows_shown: Option<usize>,
    #[serde(skip)]
    has_rows: bool,
}

pub(super) async fn run(mut options: Options) -> Result<()> {
    let format = options.reporting.format();
    if options.once || format == OutputFormat::Json || !io::stdout().is_terminal() {
        let mut client = options.reporting.connect.client()?;
        let top = look(&mut client, &options).await?;
        print(&top, format)?;
        if top.has_lags() || (!top.has_rows && options.names.is_empty()) {
            ottla_cli_base::access::note_hidden(&mut client, "topics and groups").await;
        }
        if format == OutputFormat::Table && !top.has_rows && !options.names.is_empty() {
            say(&format!(
                "no broker reports {}: check the name, and that you have the Describe permission",
                options.names.join(", ")
            ));
        }
        return Ok(());
    }
    let timeout = &mut options.reporting.connect.timeout;
    *timeout = LIVE_ANSWER_WITHIN.min(*timeout);
    tokio::select! {
        outcome = watch(&options) => outcome,
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

/// Refreshes the view continuously. Once the cluster has responded, later errors are shown and do
/// not stop the command.
async fn watch(options: &Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut top = Ok(look(&mut client, options).await?);
    let caveat = ottla_cli_base::access::hidden(&mut client, "topics and groups").await;
    loop {
        let size = rustix::termios::tcgetwinsize(io::stdout())
            .ok()
            .filter(|size| size.ws_row > 0);
        let (lines, columns) =
            size.map_or((24, 80), |size| (size.ws_row.into(), size.ws_col.into()));
        let mut screen = Vec::new();
        match &mut top {
            Ok(top) => {
                if top.has_lags() {
                    top.warnings.extend(caveat.clone());
                }
                let room =
                    usize::saturating_sub(lines, top.warnings.len() + 1) / options.sections().len();
                let fitting = room.saturating_sub(LINES_AROUND).max(1);
                top.rows_shown = options.rows.or(Some(fitting));
                top.write_table(&mut screen)?;
            }
            Err(error) => writeln!(screen, "unreachable: {}", printable(&message(error)))?,
        }
        draw(&String::from_utf8_lossy(&screen), columns).map_err(classify)?;
        tokio::time::sleep(options.interval).await;
        top = look(&mut client, options).await;
    }
}

fn draw(screen: &str, columns: usize) -> io::Result<()> {
    let mut out = Stdout::lock();
    write!(out, "{CLEAR}")?;
    for line in screen.lines() {
        writeln!(out, "{line:.columns$}")?;
    }
    out.flush()
}

impl Options {
    fn sections(&self) -> &[Section] {
        self.section
            .as_ref()
            .map_or(&OVERVIEW, std::slice::from_ref)
    }
}

async fn look(client: &mut Client, options: &Options) -> Result<Top> {
    let metadata = client.metadata(Topics::NONE).await?;
    let mut calls = JoinSet::new();
    for &section in options.sections() {
        for &broker in metadata.brokers.keys() {
            let link = client.broker(broker)?;
            let names = options.names.clone();
            calls.spawn(
                async move { (broker, section, query_section(&link, section, names).await) },
            );
        }
    }
    let mut top = Top {
        rows_shown: options.rows,
        ..Top::default()
    };
    let mut failures = Vec::new();
    let mut gaps = BTreeSet::new();
    let count = calls.len();
    for (broker, section, answer) in calls.join_all().await {
        match answer {
            Ok((rows, gap)) => {
                top.take(section, &rows)?;
                gaps.extend(gap);
            }
            Err(error) => failures.push(format!(
                "{} of broker {broker}: {}",
                section.name(),
                message(&error)
            )),
        }
    }
    failures.sort_unstable();
    if let Some(first) = failures.first().filter(|_| failures.len() == count) {
        bail!("{first}");
    }
    top.warnings = failures;
    top.arrange(options.sort);
    top.warnings.extend(gaps);
    let logs = top.topics.as_deref().or(top.partitions.as_deref());
    if let Some(logs) = logs {
        top.warnings
            .extend(uncounted(logs, "without a leader", |row| row.leaderless));
        top.warnings
            .extend(uncounted(logs, "that their leader cannot read", |row| {
                row.unreadable
            }));
        top.warnings
            .extend(absent_topics(client, &options.names, logs).await?);
    }
    if options.names.is_empty()
        && options.reporting.format() == OutputFormat::Table
        && let Some(rows) = &mut top.partitions
    {
        rows.retain(|row| !is_idle_and_internal(row));
    }
    Ok(top)
}

/// The two internal topics have a hundred partitions, which would crowd out those of the user.
fn is_idle_and_internal(row: &LogRow) -> bool {
    let has_traffic = row.bytes_in + row.bytes_out > 0.0;
    let has_problem = row.leaderless + row.unreadable > 0;
    ottla_metadata::is_internal(&row.topic) && !has_traffic && !has_problem
}

/// The warning that partitions of one kind are missing from the numbers, if some are.
fn uncounted(rows: &[LogRow], kind: &str, count: fn(&LogRow) -> usize) -> Option<String> {
    let affected = rows.iter().filter(|row| count(row) > 0);
    let topics: BTreeSet<_> = affected.map(|row| row.topic.clone()).collect_tree();
    (!topics.is_empty())
        .then(|| format!("partitions {kind} are not counted, in {}", listed(topics)))
}

/// Explains why named topics have no row. Brokers omit a forbidden topic just as they omit one that
/// does not exist.
async fn absent_topics(
    client: &mut Client,
    names: &[String],
    rows: &[LogRow],
) -> Result<Vec<String>> {
    let mut names = names.to_vec();
    names.retain(|name| rows.iter().all(|row| row.topic != *name));
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let requested = Topics::Named {
        names: &names,
        may_create: false,
    };
    let metadata = client.metadata(requested).await?;
    let mut reasons = Vec::new();
    for name in &names {
        if let Err(error) = metadata.existing(name) {
            ottla_cli_base::embedded::note(|facts| facts.absent_topics.push(name.clone()));
            reasons.push(error.to_string());
        }
    }
    Ok(reasons)
}

impl Top {
    /// A group's lag leaves out the topics that the user may not describe.
    const fn has_lags(&self) -> bool {
        self.has_rows && (self.groups.is_some() || self.lag.is_some())
    }

    fn take(&mut self, section: Section, rows: &[Entry]) -> Result<()> {
        /// Parses the rows. `name` copies an entry's name into its row, for rows whose JSON lacks
        /// it.
        fn read<T: DeserializeOwned>(
            into: &mut Option<Vec<T>>,
            rows: &[Entry],
            name: fn(&mut T, &String),
        ) -> Result<()> {
            let into = into.get_or_insert_default();
            for (named, json) in rows {
                let mut row = parse_row(json)?;
                name(&mut row, named);
                into.push(row);
            }
            Ok(())
        }
        self.has_rows |= !rows.is_empty();
        match section {
            Section::Topics => read(&mut self.topics, rows, |_, _| {}),
            Section::Partitions => read(&mut self.partitions, rows, |_, _| {}),
            Section::Clients => read(&mut self.clients, rows, |_, _| {}),
            Section::Groups => read(&mut self.groups, rows, |row, group| {
                row.group.clone_from(group);
                if let Some(worst) = &mut row.worst {
                    worst.group.clone_from(group);
                }
            }),
            Section::Lag => read(&mut self.lag, rows, |row, group| {
                row.group.clone_from(group);
            }),
            Section::ClientMetrics => read(&mut self.client_metrics, rows, |_, _| {}),
        }
    }

    /// Adds up the rows that several brokers report for one topic or client, and sorts them. Ties
    /// are ordered by name.
    fn arrange(&mut self, order: Order) {
        let by = |rate: f64, size: f64| {
            if order == Order::Rate {
                [rate, size]
            } else {
                [size, rate]
            }
        };
        for rows in [&mut self.topics, &mut self.partitions]
            .into_iter()
            .flatten()
        {
            merge(rows, |row| (row.topic.clone(), row.partition), LogRow::add);
            sort(rows, |row| {
                by(row.bytes_in + row.bytes_out, number(row.size()))
            });
        }
        if let Some(rows) = &mut self.clients {
            let key = |row: &ClientRow| {
                (
                    row.client_id.clone(),
                    row.principal.clone(),
                    row.host.clone(),
                )
            };
            merge(rows, key, |sum, row| {
                sum.requests += row.requests;
                sum.bytes_in += row.bytes_in;
                sum.bytes_out += row.bytes_out;
            });
            sort(rows, |row| [row.bytes_in + row.bytes_out, row.requests]);
        }
        if let Some(rows) = &mut self.client_metrics {
            // A client that has switched brokers appears on both for a while, so use its latest
            // push.
            let key = |row: &ClientInstance| (row.client_id.clone(), row.instance_id.clone());
            merge(rows, key, |all, row| {
                match row.pushed_at_ms.cmp(&all.pushed_at_ms) {
                    Ordering::Less => {}
                    Ordering::Equal => all.metrics.extend_from_slice(&row.metrics),
                    Ordering::Greater => all.clone_from(row),
                }
            });
        }
        // While a coordinator moves, two brokers may report a group.
        if let Some(rows) = &mut self.groups {
            rows.retain(|row| {
                !ottla_cli_base::share::is_bookmark(&row.group, &row.kind, &row.state)
            });
            merge(rows, |row| row.group.clone(), |_, _| {});
            sort(rows, |row| {
                by(row.records_out.unwrap_or(0.0), number(row.lag.unwrap_or(0)))
            });
        }
        if let Some(rows) = &mut self.lag {
            merge(
                rows,
                |row| (row.group.clone(), row.topic.clone(), row.partition),
                |_, _| {},
            );
            sort(rows, |row| {
                [row.lag, row.behind_ms].map(|it| number(it.unwrap_or(0)))
            });
        }
    }
}

#[expect(clippy::cast_precision_loss, reason = "only for the order of rows")]
const fn number(count: u64) -> f64 {
    count as f64
}

/// One row for each key, in the order of the keys.
fn merge<T, K: Ord>(rows: &mut Vec<T>, key: impl Fn(&T) -> K, add: impl Fn(&mut T, &T)) {
    let mut merged = BTreeMap::new();
    for row in rows.drain(..) {
        merged
            .entry(key(&row))
            .and_modify(|sum| add(sum, &row))
            .or_insert(row);
    }
    rows.extend(merged.into_values());
}

fn sort<T>(rows: &mut [T], key: impl Fn(&T) -> [f64; 2]) {
    rows.sort_by(|a, b| {
        let a = key(a);
        let b = key(b);
        b[0].total_cmp(&a[0]).then(b[1].total_cmp(&a[1]))
    });
}
