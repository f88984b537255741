//! `ottla reassign plan`: computes the moves that are needed, without starting them.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::path::{PathBuf, absolute};

use anyhow::{Result, bail};
use ottla_balance::{Extent, Hindrance, Move, Space, draft};
use ottla_cli_base::extent::Name;
use ottla_cli_base::output::{Report, Table, joined, print};
use ottla_cli_base::value::{self, bytes, cell_bytes};
use ottla_cli_base::{Reporting, consequences, say};
use ottla_platform::collect::CollectTree as _;
use serde::Serialize;

use super::layout::{Layout, Located};
use super::plan_file::{PlanFile, Target};
use super::{check, drops, flaws, moves, weakening};

/// The rate in bytes per second that the time estimate assumes without a throttle. It is about the
/// throughput of a gigabit link.
const ASSUMED_RATE: u64 = 100 << 20;
/// A plan that leaves a broker less free space than this gets a warning.
const SCARCE_BYTES: u64 = 1 << 30;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The topics to plan for [default: all topics]
    #[arg(value_name = "TOPIC")]
    topics: Vec<String>,
    /// Place the replicas on these brokers, and move them off all others
    #[arg(long, value_name = "ID,...", value_delimiter = ',')]
    to: Vec<i32>,
    /// The new number of replicas for each partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..))]
    replication_factor: Option<u16>,
    /// Spread each partition over the racks, and replicas and preferred leaders evenly
    #[arg(long)]
    balance: bool,
    /// Estimate the duration at this throttle, in bytes per second; to enforce it, also pass it to
    /// `apply` [default: 100MiB]
    #[arg(long, value_name = "SIZE", value_parser = value::rate)]
    throttle: Option<u64>,
    /// Write the plan to a file for `ottla reassign apply`, renaming an earlier plan; - prints it
    /// instead of the table
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Write the current assignment to a new file, as a rollback plan
    #[arg(long, value_name = "FILE")]
    back: Option<PathBuf>,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
pub(super) struct Plan {
    moves: Vec<PlannedMove>,
    /// The number of bytes to copy to new replicas.
    bytes: u64,
    /// How long the broker with the most to send or to fetch takes at `bytes_per_second`.
    estimated_seconds: u64,
    bytes_per_second: u64,
    brokers: Vec<Share>,
    problems: Vec<Problem>,
    /// The losses that the cluster survives only before the plan, and the flaws of its brokers.
    pub(super) warnings: Vec<String>,
}

/// Why `apply` would refuse the plan.
#[derive(Debug, Serialize)]
struct Problem {
    topic: String,
    partition: i32,
    /// Kafka's name of the error.
    error: &'static str,
    message: String,
}

#[derive(Debug, Serialize)]
struct PlannedMove {
    topic: String,
    partition: i32,
    from: Vec<i32>,
    to: Vec<i32>,
    bytes: u64,
}

/// A broker's share of these partitions, before and after the plan.
#[derive(Debug, Default, Serialize)]
struct Share {
    id: i32,
    before: Load,
    after: Load,
}

#[derive(Debug, Default, Serialize)]
struct Load {
    replicas: usize,
    /// The number of partitions for which the broker is the preferred leader.
    leaders: usize,
    bytes: u64,
}

pub(super) async fn run(options: Options) -> Result<()> {
    if options.to.is_empty() && options.replication_factor.is_none() && !options.balance {
        bail!("nothing to plan: give --to, --replication-factor or --balance");
    }
    if let Some(out) = &options.out
        && let Some(back) = &options.back
        && absolute(out)? == absolute(back)?
    {
        bail!("--out and --back name the same file: choose two names");
    }
    let mut client = options.reporting.connect.client()?;
    let layout = Layout::query(&mut client, &options.topics).await?;
    let extent = if options.balance {
        Extent::Even
    } else {
        Extent::Needed
    };
    let only = options.to.into_iter().collect_tree();
    let targets = targets(&layout, &only, options.replication_factor, extent)?;
    let mut plan = Plan::of(&layout, &targets, options.throttle);
    if options.balance {
        plan.warnings
            .extend(flaws::against_balancing(&layout, &only, &targets)?);
    }
    for warning in &plan.warnings {
        say(&format!("warning: {warning}"));
    }
    consequences::announce(drops::consequences(&layout, &targets, false));
    let file = |targets| PlanFile::new(Some(layout.cluster_id.clone()), targets);
    if let Some(path) = &options.back {
        let current = layout
            .partitions
            .iter()
            .map(|(name, now)| current_target(name, now));
        file(current.collect()).write_rollback(path)?;
    }
    match &options.out {
        Some(path) if path.as_os_str() == "-" => return file(targets).print(),
        Some(path) => file(targets).write(path)?,
        None => {}
    }
    print(&plan, options.reporting.format())
}

pub(super) fn current_target(name: &Name, now: &Located) -> Target {
    let (topic, index) = name;
    Target::new(topic.clone(), *index, now.replicas.clone())
}

/// The partitions that have to change, and their new replicas.
pub(super) fn targets(
    layout: &Layout,
    only: &BTreeSet<i32>,
    factor: Option<u16>,
    extent: Extent,
) -> Result<Vec<Target>> {
    let (targets, awaited) = possible_targets(layout, only, factor, extent)?;
    if !awaited.is_empty() {
        let ids = joined(&awaited);
        bail!(
            "partitions would lose the rack of broker {ids}, which is down: start or decommission broker {ids}, or \
             choose the brokers with `ottla reassign plan --to`"
        );
    }
    Ok(targets)
}

/// Like [`targets`], but leaves out the partitions that wait for a rack. Also returns the brokers
/// for which they wait.
pub(super) fn possible_targets(
    layout: &Layout,
    only: &BTreeSet<i32>,
    factor: Option<u16>,
    extent: Extent,
) -> Result<(Vec<Target>, Vec<i32>)> {
    let mut places = layout.places(only)?;
    let movables = layout.movables(factor);
    let mut planned = draft(&places, &movables, extent, usize::MAX);
    if planned.held.values().any(|it| *it == Hindrance::NoSpace) {
        // The check of this plan says how much space is missing, and --force can override it.
        for place in places.values_mut() {
            place.space = Space::default();
        }
        planned = draft(&places, &movables, extent, usize::MAX);
    }
    let mut awaited = BTreeSet::new();
    for (position, (topic, index)) in layout.partitions.keys().enumerate() {
        match planned.held.get(&position) {
            Some(Hindrance::TooFewBrokers(error)) => bail!(
                "{topic}-{index}: {error}; brokers that are fenced, full, cordoned or decommissioned get no new replicas"
            ),
            Some(Hindrance::RackDown(ids)) => awaited.extend(ids.iter().map(|id| id.get())),
            _ => {}
        }
    }
    Ok((targets_of(layout, &planned.moves), Vec::from_iter(awaited)))
}

pub(super) fn targets_of(layout: &Layout, moves: &[Move]) -> Vec<Target> {
    let names: Vec<_> = layout.partitions.keys().collect();
    let targets = moves.iter().filter_map(|one| {
        let (topic, index) = names.get(one.partition)?;
        let replicas = one.replicas.iter().map(|id| id.get());
        Some(Target::new(topic.clone(), *index, replicas.collect()))
    });
    targets.collect()
}

impl Load {
    /// Counts a replica that is at position `place` in its partition's replica list.
    fn add(&mut self, place: usize, bytes: u64) {
        self.replicas += 1;
        self.leaders += usize::from(place == 0);
        self.bytes += bytes;
    }
}

impl Plan {
    pub(super) fn of(layout: &Layout, targets: &[Target], throttle: Option<u64>) -> Self {
        let wanted: BTreeMap<_, _> = targets
            .iter()
            .map(|one| (one.name(), &one.replicas))
            .collect_tree();
        let mut planned = Vec::new();
        let mut shares: BTreeMap<i32, Share> = BTreeMap::new();
        let mut sent = BTreeMap::<_, u64>::new();
        let mut fetched = BTreeMap::<_, u64>::new();
        for (name, now) in &layout.partitions {
            let after = wanted.get(name).copied().unwrap_or(&now.replicas);
            for (place, id) in now.replicas.iter().enumerate() {
                shares.entry(*id).or_default().before.add(place, now.bytes);
            }
            for (place, id) in after.iter().enumerate() {
                shares.entry(*id).or_default().after.add(place, now.bytes);
            }
            if *after == now.replicas {
                continue;
            }
            let added = moves::without(after, &now.replicas);
            let bytes = now.bytes * added.len() as u64;
            *sent.entry(now.replicas.first()).or_default() += bytes;
            for id in added {
                *fetched.entry(id).or_default() += now.bytes;
            }
            planned.push(PlannedMove {
                topic: name.0.clone(),
                partition: name.1,
                from: now.replicas.clone(),
                to: after.clone(),
                bytes,
            });
        }
        let mut warnings = weakening::of_moves(layout, targets);
        for (id, copied) in fetched.iter().filter(|(_, copied)| **copied > 0) {
            let left = layout
                .space(*id)
                .free_bytes()
                .and_then(|free| free.checked_sub(*copied));
            if let Some(left) = left.filter(|it| *it < SCARCE_BYTES) {
                let left = bytes(left);
                warnings.push(format!("after this change, broker {id} has only {left} free, and a full disk stops all of its replicas"));
            }
        }
        let busiest = sent
            .into_values()
            .chain(fetched.into_values())
            .max()
            .unwrap_or(0);
        let bytes_per_second = throttle.unwrap_or(ASSUMED_RATE).max(1);
        let problems =
            check::obstacles(layout, targets)
                .into_iter()
                .map(|((topic, partition), obstacle)| Problem {
                    topic,
                    partition,
                    error: obstacle.code().name(),
                    message: obstacle.to_string(),
                });
        Self {
            bytes: planned.iter().map(|one| one.bytes).sum(),
            estimated_seconds: busiest.div_ceil(bytes_per_second),
            bytes_per_second,
            moves: planned,
            brokers: shares
                .into_iter()
                .map(|(id, share)| Share { id, ..share })
                .collect(),
            problems: problems.collect(),
            warnings,
        }
    }

    /// The first reason why `apply` would refuse the plan.
    pub(super) fn refusal(&self) -> Option<String> {
        let first = self.problems.first()?;
        Some(format!(
            "{}-{}: {}",
            first.topic, first.partition, first.message
        ))
    }

    pub(super) fn summary(&self) -> String {
        let time = match self.estimated_seconds {
            seconds @ ..120 => format!("{seconds} s"),
            seconds @ 120..7200 => format!("{} min", seconds / 60),
            seconds => format!("{} h", seconds / 3600),
        };
        let count = self.moves.len();
        let copied = bytes(self.bytes);
        let rate = bytes(self.bytes_per_second);
        format!(
            "{count} partitions change, {copied} are copied: about {time} at {rate} a second for each broker"
        )
    }
}

impl Report for Plan {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let change = |before: usize, after: usize| format!("{before}->{after}");
        let mut brokers = Table::new(&["BROKER", "REPLICAS", "LEADERS", "BYTES"]);
        for Share { id, before, after } in &self.brokers {
            brokers.row([
                id,
                &change(before.replicas, after.replicas),
                &change(before.leaders, after.leaders),
                &format!("{}->{}", cell_bytes(before.bytes), cell_bytes(after.bytes)),
            ]);
        }
        brokers.write(out)?;
        if self.moves.is_empty() {
            return writeln!(out, "\nnothing has to move");
        }
        writeln!(out)?;
        let mut moves = Table::new(&["TOPIC", "PARTITION", "FROM", "TO", "COPIED"]);
        for one in &self.moves {
            moves.row([
                &one.topic,
                &one.partition,
                &joined(&one.from),
                &joined(&one.to),
                &cell_bytes(one.bytes),
            ]);
        }
        moves.write(out)?;
        writeln!(out, "\n{}", self.summary())?;
        if !self.problems.is_empty() {
            writeln!(out, "\n`ottla reassign apply` would refuse this plan:")?;
        }
        for Problem {
            topic,
            partition,
            message,
            ..
        } in &self.problems
        {
            writeln!(
                out,
                "  {}",
                ottla_cli_base::output::printable(&format!("{topic}-{partition}: {message}"))
            )?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::layout::Broker;
    use super::*;
    use crate::queries::log_dirs::LogDir;

    #[test]
    fn a_lower_factor_drops_a_silent_broker_that_is_still_in_the_isr() {
        for answering in [[2, 3], [1, 3], [1, 2]] {
            let located = Located {
                replicas: vec![1, 2, 3],
                isr: vec![1, 2, 3],
                ..Located::default()
            };
            let dirs = answering.map(|broker| LogDir {
                broker,
                ..LogDir::default()
            });
            let layout = Layout {
                partitions: [(("t".to_owned(), 0), located)].into(),
                brokers: (1..=3).map(|id| (id, Broker::default())).collect(),
                dirs: dirs.into(),
                ..Layout::default()
            };
            let targets = targets(&layout, &BTreeSet::new(), Some(2), Extent::Needed).unwrap();
            assert_eq!(targets[0].replicas, answering);
        }
    }

    #[test]
    fn a_plan_says_what_each_broker_has_before_and_after() {
        let partitions = [("a", [1, 2]), ("b", [1, 3])].map(|(topic, replicas)| {
            (
                (topic.to_owned(), 0),
                Located {
                    replicas: replicas.into(),
                    isr: replicas.into(),
                    bytes: 2048,
                    ..Located::default()
                },
            )
        });
        let broker = |id| {
            (
                id,
                Broker {
                    is_fenced: id == 2,
                    ..Broker::default()
                },
            )
        };
        let layout = Layout {
            partitions: partitions.into(),
            brokers: (1..=3).map(broker).collect(),
            ..Layout::default()
        };
        let targets = [Target::new("b".to_owned(), 0, vec![3, 2])];
        let mut out = Vec::new();
        Plan::of(&layout, &targets, Some(1024))
            .write_table(&mut out)
            .unwrap();
        let expected = "\
BROKER  REPLICAS  LEADERS  BYTES
1       2->1      2->1     4.0KiB->2.0KiB
2       1->2      0->0     2.0KiB->4.0KiB
3       1->1      0->1     2.0KiB->2.0KiB

TOPIC  PARTITION  FROM  TO   COPIED
b      0          1,3   3,2  2.0KiB

1 partitions change, 2.0 KiB are copied: about 2 s at 1.0 KiB a second for each broker

`ottla reassign apply` would refuse this plan:
  b-0: broker 2 is fenced: start it first
";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }
}
