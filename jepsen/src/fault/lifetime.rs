//! `ottla-fault run lifetime` plays the life of a cluster, with real processes, a store and a
//! standby.
//!
//! A seed draws a [`plan`]. The [`operator`] carries it out with the real command line while the
//! [`load`] writes, and one [`ledger`] judges what the clients see. This file runs many lifetimes,
//! reduces those that fail, and prints the report.

mod client;
mod command;
#[cfg(test)]
mod coverage;
mod ledger;
mod load;
mod operator;
mod pairs;
mod plan;
mod readers;
mod registry;
mod shrink;
mod timers;
mod topics;

use std::collections::BTreeSet;
use std::fs;
use std::io::{self, Write as _};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla::clock;
use ottla_platform::sync::Mutex;

use super::cluster::make_dir;
use super::network::NetworkKind;
use super::setup;
use ledger::{Finding, Rule};
use operator::Outcome;
use pairs::{Pairs, Thing};
use plan::{Feature, Kind, Line, Plan};

/// The options of `ottla-fault run lifetime`.
#[derive(Debug, clap::Args)]
pub struct Lifetime {
    /// The first seed. A seed repeats the plan, but not the timing [default: a new one]
    #[arg(long)]
    seed: Option<u64>,
    /// How many seeds to run
    #[arg(long, default_value_t = NonZeroUsize::MIN)]
    seeds: NonZeroUsize,
    /// Keep starting new seeds for this long
    #[arg(long, conflicts_with = "seeds", value_parser = clap::value_parser!(u32).range(1..))]
    seconds: Option<u32>,
    /// Skip the seeds whose plans lack one of these features or steps
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = Thing::named)]
    with: Vec<Thing>,
    /// Skip the seeds whose plans have one of these features or steps
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', value_parser = Thing::named)]
    without: Vec<Thing>,
    /// Skip the seeds whose plans do not have these steps in this order
    #[arg(
        long,
        value_name = "STEP,...",
        value_delimiter = ',',
        hide_possible_values = true
    )]
    in_order: Vec<Kind>,
    /// Run the plans in these files instead of drawing new ones
    #[arg(long, value_name = "FILE", num_args = 1.., conflicts_with_all = ["seed", "seeds", "seconds", "with", "without", "in_order"])]
    replay: Vec<PathBuf>,
    /// How many lifetimes run at once
    #[arg(long, default_value = "4")]
    jobs: NonZeroUsize,
    /// How long to search for a shorter plan, for the first failure of each rule. 0 turns the
    /// search off
    #[arg(long, default_value_t = 300, value_name = "SECONDS")]
    shrink: u32,
    /// The directory for the report, and for the plans, logs and data of failed lifetimes
    /// [default: ottla-fault-SEED]
    #[arg(long)]
    out: Option<PathBuf>,
    /// The program to test [default: `ottla` beside this one]
    #[arg(long, env = "OTTLA_BIN")]
    ottla: Option<PathBuf>,
    /// An older release with feature level 12 or later, on which some clusters begin
    #[arg(long, value_name = "PROGRAM")]
    older: Option<PathBuf>,
}

/// The programs of a run, and the means that this machine has to cause faults.
#[derive(Debug)]
struct Machine {
    ottla: PathBuf,
    older: Option<PathBuf>,
    harness: PathBuf,
    /// The `ottla-fault` beside `ottla`, which runs the nodes on a disk that can lose power or
    /// fill up.
    lossy: Option<PathBuf>,
    faketime: Option<PathBuf>,
    network: NetworkKind,
    /// Whether `ottla` has standbys and the read-only state, which came with the same feature
    /// level.
    has_standbys: bool,
}

/// Whether a release has a command.
fn knows(ottla: &Path, words: &str) -> Result<bool> {
    let mut command = Command::new(ottla);
    command.args(words.split(' ')).arg("-h");
    Ok(command.output()?.status.success())
}

impl Machine {
    /// A line for each program that runs nodes.
    fn builds(&self) -> Result<Vec<String>> {
        let programs = [
            ("nodes", Some(&self.ottla)),
            (
                "nodes on disks that lose power or fill up",
                self.lossy.as_ref(),
            ),
            ("nodes before an upgrade", self.older.as_ref()),
        ];
        let mut lines = Vec::new();
        for (which, program) in programs {
            if let Some(program) = program {
                lines.push(format!("{which}: {}", setup::describe_build(program)?));
            }
        }
        Ok(lines)
    }

    /// Returns the reason why this machine must skip a line of a plan, if there is one.
    fn obstacle(&self, line: &Line) -> Option<&'static str> {
        match line {
            Line::Feature(Feature::OlderRelease) | Line::Step(Kind::Upgrade, _)
                if self.older.is_none() =>
            {
                Some("upgrades need --older")
            }
            Line::Feature(Feature::ExactStandby) | Line::Step(Kind::ReadOnly, _)
                if !self.has_standbys =>
            {
                Some("the program under test has neither exact standbys nor a read-only state")
            }
            Line::Step(kind, _) if kind.needs_a_lossy_disk() && self.lossy.is_none() => {
                Some("power cuts and full disks need an ottla-fault beside the program under test")
            }
            Line::Step(Kind::WrongClock, _) if self.faketime.is_none() => {
                Some("wrong clocks need libfaketime")
            }
            Line::Step(Kind::CutLink | Kind::ClosedPort, _)
                if self.network == NetworkKind::Plain =>
            {
                Some("cut links and closed ports need root, iproute2 and nftables")
            }
            _ => None,
        }
    }
}

impl Lifetime {
    /// Prints a line for each lifetime as it ends, and then the report. Returns whether all of them
    /// were valid.
    ///
    /// # Errors
    /// The options do not fit, or a lifetime could not be carried out and no other one was invalid.
    pub fn run(&self, fresh_seed: u64) -> Result<bool> {
        let machine = self.machine()?;
        let first = self.seed.unwrap_or(fresh_seed);
        let plans = self.plans(first)?;
        let out = self
            .out
            .clone()
            .unwrap_or_else(|| format!("ottla-fault-{first}").into());
        make_dir(&out)?;
        let out = out.canonicalize()?;
        let mut obstacles = BTreeSet::new();
        let plans = plans.map(|(name, mut plan)| {
            obstacles.extend(plan.lines.iter().filter_map(|line| machine.obstacle(line)));
            plan.lines.retain(|line| machine.obstacle(line).is_none());
            (name, plan)
        });
        let outcomes = in_parallel(self.jobs, plans, |(name, plan)| {
            let outcome = operator::live(&machine, &plan, &out.join(&name));
            say(&format!("{name}: {outcome}"));
            (name, outcome)
        });

        let mut pairs = Pairs::default();
        let mut reduced = BTreeSet::new();
        for (name, outcome) in &outcomes {
            pairs.merge(&outcome.pairs);
            if let Some(finding) = outcome.finding()
                && self.shrink > 0
                && reduced.insert(finding.rule)
            {
                self.reduce(&machine, &outcome.played, finding, &out.join(name))?;
            }
        }
        let count = |is: fn(&Outcome) -> bool| outcomes.iter().filter(|(_, one)| is(one)).count();
        let valid = count(|one| one.result.is_ok());
        let invalid = count(|one| one.finding().is_some());
        let records: usize = outcomes.iter().map(|(_, one)| one.acknowledged).sum();
        let mut report = machine.builds()?;
        report.push(pairs.to_string());
        let failed = outcomes.iter().filter(|(_, one)| one.result.is_err());
        report.extend(failed.map(|(name, _)| format!("FAILED: see {}", out.join(name).display())));
        report.extend(obstacles.iter().map(|why| format!("MISSING HERE: {why}")));
        report.push(format!(
            "{valid} of {} lifetimes are valid, with {records} acknowledged records; see {}",
            outcomes.len(),
            out.display()
        ));
        say(&report.join("\n"));
        let verdicts = outcomes.iter().map(|(name, one)| format!("{name}: {one}"));
        let lines: Vec<_> = verdicts.chain(report).collect();
        fs::write(out.join("report.txt"), lines.join("\n") + "\n")?;
        fs::write(out.join("unmet-pairs.txt"), pairs.unmet().concat())?;
        ensure!(
            invalid > 0 || valid == outcomes.len(),
            "some lifetimes could not be carried out"
        );
        Ok(invalid == 0)
    }

    fn plans(&self, first: u64) -> Result<Box<dyn Iterator<Item = (String, Plan)> + Send + '_>> {
        if !self.replay.is_empty() {
            let read = |path: &Path| -> Result<Plan> {
                String::from_utf8(fs::read(path)?)
                    .context("save it as UTF-8")?
                    .parse::<Plan>()?
                    .checked()
            };
            let plans = self.replay.iter().zip(1..).map(|(path, number)| {
                let plan = read(path)
                    .with_context(|| format!("cannot read the plan {}", path.display()))?;
                Ok((format!("replay-{number}"), plan))
            });
            return Ok(Box::new(plans.collect::<Result<Vec<_>>>()?.into_iter()));
        }
        let plans = (first..=u64::MAX).map(|seed| (format!("seed-{seed}"), Plan::draw(seed)));
        let fits = |(_, plan): &(String, Plan)| {
            self.with.iter().all(|one| one.is_in(plan))
                && !self.without.iter().any(|one| one.is_in(plan))
                && plan.has_in_order(&self.in_order)
        };
        ensure!(
            plans.clone().take(100_000).any(|one| fits(&one)),
            "no seed fits --with, --without and --in-order: name fewer features and steps"
        );
        let plans = plans.filter(fits);
        Ok(match self.seconds {
            None => Box::new(plans.take(self.seeds.get())),
            Some(seconds) => {
                let deadline = Deadline::after(seconds);
                Box::new(plans.take_while(move |_| !deadline.has_passed()))
            }
        })
    }

    fn reduce(&self, machine: &Machine, plan: &Plan, finding: &Finding, dir: &Path) -> Result<()> {
        say(&format!(
            "searching for a shorter plan than that of {}",
            dir.display()
        ));
        let deadline = Deadline::after(self.shrink);
        let shortest = shrink::shrink(plan.clone(), self.jobs.get(), |candidates| {
            (!deadline.has_passed()).then(|| {
                let outcomes = in_parallel(
                    self.jobs,
                    candidates.iter().enumerate(),
                    |(number, plan)| {
                        let trial = dir.join(format!("trial-{number}"));
                        let outcome = operator::live(machine, plan, &trial);
                        // Only a trial that has failed leaves its directory behind.
                        let _ = fs::remove_dir_all(trial);
                        outcome
                    },
                );
                let fails_alike = |one: &Outcome| {
                    one.finding()
                        .is_some_and(|other| other.rule == finding.rule)
                };
                outcomes
                    .into_iter()
                    .filter(fails_alike)
                    .map(|one| one.played)
                    .collect()
            })
        });
        let path = dir.join("shortest.plan");
        fs::write(&path, shortest.to_string())?;
        say(&format!(
            "{shortest}To repeat these steps, use --replay {} with the same programs and a new --out",
            path.display()
        ));
        Ok(())
    }

    fn machine(&self) -> Result<Machine> {
        let harness = std::env::current_exe().context("cannot find this program")?;
        let find = |path: &Path| {
            path.canonicalize().with_context(|| {
                format!(
                    "there is no program {}: build it, or correct --ottla or --older",
                    path.display()
                )
            })
        };
        let ottla = find(
            &self
                .ottla
                .clone()
                .unwrap_or_else(|| harness.with_file_name("ottla")),
        )?;
        Ok(Machine {
            older: self.older.as_deref().map(find).transpose()?,
            lossy: Some(ottla.with_file_name("ottla-fault")).filter(|path| path.is_file()),
            faketime: setup::faketime(),
            network: match NetworkKind::that_can_be_cut() {
                (kind, None) => kind,
                _ => NetworkKind::Plain,
            },
            has_standbys: knows(&ottla, "cluster read-only")?,
            ottla,
            harness,
        })
    }
}

/// Works on up to `jobs` items at once, and returns the results in the order in which they were
/// finished.
fn in_parallel<T, R: Send>(
    jobs: NonZeroUsize,
    items: impl Iterator<Item = T> + Send,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    let items = Mutex::new(items);
    let results = Mutex::new(Vec::new());
    let next = || items.lock().next();
    thread::scope(|scope| {
        for _ in 0..jobs.get() {
            scope.spawn(|| {
                while let Some(item) = next() {
                    let result = work(item);
                    results.lock().push(result);
                }
            });
        }
    });
    results.into_inner()
}

#[derive(Clone, Copy, Debug)]
struct Deadline(Duration);

impl Deadline {
    fn after(seconds: u32) -> Self {
        Self(clock::uptime() + Duration::from_secs(seconds.into()))
    }

    fn has_passed(self) -> bool {
        clock::uptime() >= self.0
    }
}

/// Repeats an attempt until it succeeds. Once the time is over, it returns the last error.
fn retry<T>(seconds: u32, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    let deadline = Deadline::after(seconds);
    let mut wait_ms = 50;
    loop {
        match attempt() {
            // A second read could find that wrong bytes have been repaired.
            Err(error)
                if error.downcast_ref::<Finding>().is_some_and(|found| {
                    matches!(
                        found.rule,
                        Rule::RecordChanged | Rule::SchemaChanged | Rule::SchemaIdReused
                    )
                }) =>
            {
                return Err(error);
            }
            Err(_) if !deadline.has_passed() => pause(wait_ms),
            result => return result,
        }
        wait_ms = (wait_ms * 2).min(1000);
    }
}

fn pause(milliseconds: u64) {
    thread::park_timeout(Duration::from_millis(milliseconds));
}

fn say(text: &str) {
    // The exit code and the report's file still tell the result if nobody reads the output.
    let _ = writeln!(io::stdout(), "{text}");
}
