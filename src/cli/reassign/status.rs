//! `ottla reassign status`: the moves in progress.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, IsTerminal as _, Write};
use std::time::Duration;

use anyhow::Result;
use ottla_balance::Standing;
use ottla_cli_base::extent::Name;
use ottla_cli_base::output::{
    CLEAR, OutputFormat, Report, Stdout, Table, classify, joined, print, printable,
};
use ottla_cli_base::value::{bytes, cell_bytes};
use ottla_cli_base::{Reporting, say};
use ottla_client::{Client, Topics};
use ottla_config::healing::RATE_DEFAULT;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::problems::Code;
use serde::Serialize;
use tokio::time::sleep;

use super::directories::{self, DirectoryMove};
use super::{auto, moves, retarget, throttle};
use crate::broker::assignments;
use crate::queries::{log_dirs, problems};

/// The interval between status checks.
pub(super) const PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Refresh every second until all reassignments finish; without a terminal, print one line per
    /// change
    #[arg(short, long)]
    watch: bool,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Status {
    moves: Vec<Move>,
    directory_moves: Vec<DirectoryMove>,
    /// Brokers that do not answer: their sizes and their moves between directories are missing.
    silent_brokers: Vec<i32>,
    /// The lowest rate limit for moves on any broker, in bytes per second. Null if unlimited.
    throttle_bytes: Option<u64>,
    /// The lowest rate at which a broker copies the backlog of repairs, in bytes per second. Null if
    /// healing is off.
    healing_bytes_per_second: Option<u64>,
    /// Whether `reassign auto on` is set. Null if the user may not read that.
    pub(super) automatic_balancing: Option<bool>,
    #[serde(skip)]
    has_decommission: bool,
}

#[derive(Debug, Serialize)]
struct Move {
    topic: String,
    partition: i32,
    /// The partition's target replicas.
    replicas: Vec<i32>,
    adding: Vec<i32>,
    removing: Vec<i32>,
    /// The bytes that the new replicas have so far, and the bytes that they need in total.
    copied_bytes: u64,
    total_bytes: u64,
    /// The unavailable brokers that hold the only copies of the records, so that nothing can be
    /// copied.
    waits_for: Vec<i32>,
    /// The purpose of the move. The controller's log shows who started it.
    purpose: String,
    /// The new replicas whose disks are full or have failed.
    #[serde(skip)]
    without_disk: Vec<i32>,
    /// Whether it takes a replica off a leaving or dead broker.
    #[serde(skip)]
    must_finish: bool,
    /// Whether it replaces an offline replica, and is no decommission.
    #[serde(skip)]
    is_repair: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let format = options.reporting.format();
    let is_drawn = io::stdout().is_terminal() && format == OutputFormat::Table;
    let mut last = String::new();
    loop {
        let status = Status::query(&mut client, None).await?;
        if !options.watch {
            directories::warn_of(&status.silent_brokers);
            if status.has_decommission
                && status.is_empty()
                && let Some(obstacles) = super::obstacles(&mut client).await
            {
                say(&format!("warning: {obstacles}"));
            }
            if status.automatic_balancing == Some(true) && status.is_empty() {
                for problem in problems::of_controller(&mut client, Code::BalancingBlocked).await {
                    say(&printable(&format!(
                        "warning: {}: {}",
                        problem.message, problem.cure
                    )));
                }
            }
            return print(&status, format);
        }
        let line = status.line();
        if is_drawn {
            let mut out = Stdout::lock();
            let drawn = write!(out, "{CLEAR}").and_then(|()| status.write_table(&mut out));
            drawn.and_then(|()| out.flush()).map_err(classify)?;
        } else if line != last {
            let mut out = Stdout::lock();
            let told = match format {
                OutputFormat::Table => writeln!(out, "{line}"),
                OutputFormat::Json => serde_json::to_writer(&mut out, &status)
                    .map_err(io::Error::from)
                    .and_then(|()| writeln!(out)),
            };
            told.and_then(|()| out.flush()).map_err(classify)?;
            last = line;
        }
        if status.is_empty() {
            return Ok(());
        }
        sleep(PAUSE).await;
    }
}

impl Move {
    /// Whether the move may have to wait for the broker. A replica that stays matters only once all
    /// copying is done.
    fn needs(&self, broker: i32) -> bool {
        let is_copied = self.copied_bytes >= self.total_bytes;
        self.replicas.contains(&broker) && (is_copied || self.adding.contains(&broker))
    }
}

impl Status {
    /// Describes all moves in progress, or only those of the partitions in `of`.
    pub(super) async fn query(client: &mut Client, of: Option<&BTreeSet<Name>>) -> Result<Self> {
        let mut ongoing = moves::ongoing(client).await?;
        if let Some(names) = of {
            ongoing.retain(|name, _| names.contains(name));
        }
        let throttle_bytes = throttle::rate(client).await?;
        let automatic_balancing = auto::is_on(client).await?;
        let is_balancing = automatic_balancing == Some(true);
        let healing_bytes_per_second = throttle::healing_rate(client, is_balancing).await?;
        let metadata = client.metadata(Topics::All).await?;
        let brokers: Vec<_> = metadata.brokers.keys().copied().collect();
        let dirs = log_dirs::query(client, &brokers, of.map(moves::by_topic).as_ref()).await;
        let sizes = log_dirs::sizes(&dirs);
        let cluster = client.cluster().await?;
        let mut standing = Standing {
            leaving: assignments::leaving(client, &cluster).await?,
            racks: cluster
                .brokers
                .iter()
                .filter_map(|it| Some((it.id, it.rack.clone()?)))
                .collect_tree(),
            ..Standing::default()
        };
        for id in metadata
            .partitions()
            .flat_map(|partition| &partition.replicas)
        {
            *standing.replicas.entry(*id).or_default() += 1;
        }
        for id in ongoing.values().flat_map(|ongoing| &ongoing.adding) {
            standing
                .replicas
                .entry(*id)
                .and_modify(|count| *count = count.saturating_sub(1));
        }
        let none = BTreeMap::new();
        let moves = ongoing.into_iter().map(|(name, ongoing)| {
            let sizes = sizes.get(&name).unwrap_or(&none);
            let whole = sizes.values().max().copied().unwrap_or(0);
            let targets = moves::without(&ongoing.adding, &ongoing.removing);
            let copied = targets.iter().filter_map(|id| sizes.get(id));
            let topic = metadata.topics.get(&name.0);
            let partition = topic.and_then(|topic| topic.partitions.get(&name.1));
            let leaderless = partition.filter(|partition| partition.leader.is_none());
            let offline = partition.map_or(&[][..], |it| &it.offline);
            let lacks_disk = |id: &i32| {
                (offline.contains(id) && dirs.iter().any(|it| it.broker == *id))
                    || retarget::is_full(&dirs, &name, *id)
            };
            let sources = moves::without(&ongoing.removing, &ongoing.adding);
            Move {
                without_disk: targets.iter().copied().filter(lacks_disk).collect(),
                must_finish: sources
                    .iter()
                    .any(|id| offline.contains(id) || standing.leaving.contains(id)),
                is_repair: sources.iter().any(|id| offline.contains(id)) && !sources.iter().any(|id| standing.leaving.contains(id)),
                purpose: standing
                    .purpose(&ongoing.origin(), &ongoing.target(), offline)
                    .unwrap_or_else(|| "chosen by hand, for even disk use, or to replace a replica that has returned".to_owned()),
                replicas: ongoing.target(),
                copied_bytes: copied.sum(),
                total_bytes: whole * targets.len() as u64,
                waits_for: leaderless.map_or_else(Vec::new, |one| one.offline.clone()),
                topic: name.0,
                partition: name.1,
                adding: ongoing.adding,
                removing: ongoing.removing,
            }
        });
        Ok(Self {
            moves: moves.collect(),
            directory_moves: directories::ongoing(&dirs),
            silent_brokers: directories::silent(
                &dirs,
                cluster.brokers.iter().map(|broker| broker.id),
            ),
            throttle_bytes,
            healing_bytes_per_second,
            automatic_balancing,
            has_decommission: !standing.leaving.is_empty(),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.moves.is_empty() && !self.has_directory_moves()
    }

    pub(super) fn has_repairs(&self) -> bool {
        self.healing_bytes_per_second.is_some() && self.moves.iter().any(|it| it.is_repair)
    }

    pub(super) fn has_directory_moves(&self) -> bool {
        !self.directory_moves.is_empty()
    }

    /// Whether the broker has confirmed that it moves nothing between its directories.
    pub(super) fn are_directories_idle(&self, broker: i32) -> bool {
        !self.silent_brokers.contains(&broker)
            && self.directory_moves.iter().all(|it| it.broker != broker)
    }

    pub(super) fn line(&self) -> String {
        let rate = self.throttle_bytes.map(bytes);
        if self.is_empty() {
            return match rate {
                None => "nothing moves".to_owned(),
                Some(rate) => format!(
                    "nothing moves, and later moves are throttled to {rate} a second: `ottla \
                     reassign throttle --off` removes the throttle"
                ),
            };
        }
        let remote = self
            .moves
            .iter()
            .map(|one| (one.copied_bytes, one.total_bytes));
        let local = self
            .directory_moves
            .iter()
            .map(|one| (one.copied_bytes, one.total_bytes));
        let mut parts = Vec::from_iter(progress("partitions move", remote));
        parts.extend(progress("replicas move to other directories", local));
        parts.extend(rate.map(|rate| format!("old records at {rate} a second at most")));
        parts.extend(self.rate_of_repairs());
        let waiting = self.moves.iter().filter(|one| !one.waits_for.is_empty());
        let brokers: BTreeSet<_> = waiting
            .clone()
            .flat_map(|one| &one.waits_for)
            .collect_tree();
        if !brokers.is_empty() {
            let brokers: Vec<_> = brokers.into_iter().copied().collect();
            let count = waiting.count();
            let brokers = joined(&brokers);
            parts.push(format!(
                "{count} wait for broker {brokers}, which is unavailable and has the only copy of their records"
            ));
        }
        parts.extend(self.advice());
        parts.join("; ")
    }

    /// Says what the throttle does not show about the speed of the repairs, if any run.
    fn rate_of_repairs(&self) -> Option<String> {
        let rate = self
            .healing_bytes_per_second
            .filter(|_| self.has_repairs())?;
        if rate < RATE_DEFAULT {
            Some(format!(
                "repairs of partitions that refuse writes copy {} a second, unless a throttle covers them",
                bytes(RATE_DEFAULT)
            ))
        } else {
            (self.throttle_bytes != Some(rate))
                .then(|| format!("repairs copy {} a second on each broker", bytes(rate)))
        }
    }

    /// Names each broker that moves cannot finish without.
    fn advice(&self) -> impl Iterator<Item = String> {
        let mut awaited = BTreeSet::new();
        for one in &self.moves {
            let silent = self.silent_brokers.iter().filter(|id| one.needs(**id));
            let silent = silent.map(|id| (*id, "it is back"));
            let full = one
                .without_disk
                .iter()
                .map(|id| (*id, "its disk takes writes"));
            for (id, condition) in silent.chain(full) {
                awaited.insert((id, condition, one.must_finish && one.adding.contains(&id)));
            }
        }
        awaited.into_iter().map(|(id, condition, is_retargeted)| {
            let effect = if is_retargeted { "chooses other targets if there are any" } else { "ends them" };
            format!("moves to broker {id} cannot finish until {condition} (`ottla reassign cancel --all` {effect})")
        })
    }
}

/// Sums up moves, given the copied and the total bytes of each.
fn progress(what: &str, moves: impl ExactSizeIterator<Item = (u64, u64)>) -> Option<String> {
    let count = moves.len();
    let (copied, total) = moves.reduce(|sum, one| (sum.0 + one.0, sum.1 + one.1))?;
    Some(format!(
        "{count} {what}: {} of {} are copied",
        bytes(copied),
        bytes(total)
    ))
}

impl Report for Status {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if !self.moves.is_empty() {
            let headers = [
                "TOPIC",
                "PARTITION",
                "TO",
                "ADDING",
                "REMOVING",
                "COPIED",
                "PURPOSE",
            ];
            let mut table = Table::new(&headers);
            for one in &self.moves {
                let copied = [one.copied_bytes, one.total_bytes].map(cell_bytes);
                table.row([
                    &one.topic,
                    &one.partition,
                    &joined(&one.replicas),
                    &joined(&one.adding),
                    &joined(&one.removing),
                    &copied.join("/"),
                    &one.purpose,
                ]);
            }
            table.write(out)?;
            writeln!(out)?;
        }
        if self.has_directory_moves() {
            let mut table = Table::new(&["TOPIC", "PARTITION", "BROKER", "FROM", "TO", "COPIED"]);
            for one in &self.directory_moves {
                let copied = [one.copied_bytes, one.total_bytes]
                    .map(cell_bytes)
                    .join("/");
                table.row([
                    &one.topic,
                    &one.partition,
                    &one.broker,
                    &one.from,
                    &one.to,
                    &copied,
                ]);
            }
            table.write(out)?;
            writeln!(out)?;
        }
        if self.automatic_balancing == Some(true) {
            writeln!(out, "automatic balancing is on")?;
        }
        writeln!(out, "{}", self.line())
    }
}
