//! `ottla log repair`: shows what damaged replicas lack, and skips the offsets that are lost.
//!
//! The brokers repair replicas by themselves. Skipping is the only step that needs an operator,
//! because it cannot be undone.

use std::collections::BTreeSet;
use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, joined, optional, print, printable};
use ottla_cli_base::{Reporting, confirm, say};
use ottla_client::{Client, ClientError, Metadata, told};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::messages::repair_logs::{RepairLogsRequest, RepairLogsRequestTopic};
use serde::Serialize;

use crate::queries::replica_logs::{self, Offsets, ReplicaLog, State, unanswered};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only this topic [default: all topics]
    #[arg(value_name = "TOPIC")]
    topic: Option<String>,
    /// Only this partition of the topic
    #[arg(short, long, value_name = "N", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,
    /// Give up the offsets that no replica has, so that consumers can read past them
    #[arg(long)]
    skip_lost: bool,
    /// Skip them even if a replica that may have them has not answered
    #[arg(long, requires = "skip_lost")]
    force: bool,
    /// Do not ask for confirmation
    #[arg(short, long, requires = "skip_lost")]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Repairs {
    /// The partitions that have a damaged replica.
    partitions: Vec<Damaged>,
    /// The replicas of other partitions that may lack their last records.
    in_doubt: Vec<ReplicaLog>,
    /// Why the list may be incomplete.
    warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Damaged {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    /// The offsets that no replica has.
    lost: Vec<Offsets>,
    /// The offsets that this command has skipped.
    skipped: Vec<Offsets>,
    /// Why the command could not skip the lost offsets.
    error: Option<String>,
    /// All replicas, as they were before anything was skipped.
    replicas: Vec<ReplicaLog>,
}

pub(super) async fn run(options: &Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let metadata =
        replica_logs::scope(&mut client, options.topic.as_ref(), options.partition).await?;
    let mut repairs = Repairs::query(&client, &metadata).await?;
    for warning in &repairs.warnings {
        say(&format!("warning: {warning}"));
    }
    if options.skip_lost {
        skip_all(&client, &metadata, &mut repairs.partitions, options).await?;
    }
    let printed = print(&repairs, options.reporting.format());
    let errors: Vec<_> = repairs
        .partitions
        .iter()
        .filter_map(|one| one.error.as_deref())
        .collect();
    if !errors.is_empty() {
        bail!("{}", errors.join("\n"));
    }
    if !options.skip_lost {
        for line in repairs.advice() {
            say(line);
        }
    }
    printed
}

async fn skip_all(
    client: &Client,
    metadata: &Metadata,
    partitions: &mut [Damaged],
    options: &Options,
) -> Result<()> {
    let mut wanted: Vec<_> = partitions
        .iter_mut()
        .filter(|one| !one.unreadable().is_empty())
        .collect();
    if wanted.is_empty() {
        say("no offsets are lost, so nothing was skipped");
        return Ok(());
    }
    consequences::record(wanted.iter().map(|one| {
        let ranges = one.unreadable();
        let count = ranges
            .iter()
            .map(|it| it.end_offset.abs_diff(it.start_offset))
            .sum();
        Loss::Records.of(
            Some(count),
            format!("this gives up {}", one.describe_skip()),
        )
    }));
    if options.dry_run.is_on {
        for one in &wanted {
            say(&format!("would skip {}", one.describe_skip()));
        }
        options.dry_run.note_unvalidated();
        return Ok(());
    }
    if !options.yes {
        for one in &wanted {
            say(&one.describe_skip());
        }
        let question = "Skip these offsets? Consumers will never receive their records.";
        confirm::ask(question, "nothing was skipped")?;
    }
    for one in &mut wanted {
        let name = format!("{}-{}", one.topic, one.partition);
        let Some(leader) = one.leader else {
            one.error = Some(format!(
                "{name} has no leader: `ottla partition elect` shows why"
            ));
            continue;
        };
        match skip(client, metadata, leader, one, options.force).await {
            Ok(skipped) => one.skipped = skipped,
            Err(error) => {
                one.error = Some(format!(
                    "{name} was not skipped: {}",
                    unanswered(leader, &error)
                ));
            }
        }
    }
    Ok(())
}

async fn skip(
    client: &Client,
    metadata: &Metadata,
    leader: i32,
    damaged: &Damaged,
    force: bool,
) -> Result<Vec<Offsets>, ClientError> {
    let request = RepairLogsRequest {
        topics: Some(vec![RepairLogsRequestTopic {
            topic_id: metadata.existing(&damaged.topic)?.id,
            partitions: vec![damaged.partition],
        }]),
        skip_lost: true,
        force,
    };
    let answer = client.broker(leader)?.call(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())?;
    let mut skipped = Vec::new();
    for one in response.topics.iter().flat_map(|topic| &topic.partitions) {
        told(one.error_code, one.error_message.as_deref())?;
        skipped.extend(
            one.skipped
                .iter()
                .map(|it| Offsets::from(it.start_offset..it.end_offset)),
        );
    }
    Ok(replica_logs::merged(skipped.iter()))
}

impl Repairs {
    async fn query(client: &Client, metadata: &Metadata) -> Result<Self> {
        let answers = replica_logs::query_damaged(client, metadata).await;
        let mut warnings = replica_logs::gaps(&answers)?;
        let holders = metadata.partitions().flat_map(|it| &it.replicas);
        let down: BTreeSet<_> = holders
            .filter(|id| !answers.contains_key(id))
            .collect_tree();
        warnings.extend(
            down.iter()
                .map(|id| format!("broker {id} is down, so its replicas were not checked")),
        );
        let logs = answers.values().flatten().flat_map(|it| &it.logs);
        let mut in_doubt: Vec<_> = logs
            .filter(|it| it.state == State::InDoubt)
            .cloned()
            .collect();
        let damaged = replica_logs::damaged(answers).into_iter();
        let names: BTreeSet<_> = damaged.map(|one| (one.topic, one.partition)).collect_tree();
        in_doubt.retain(|one| !names.contains(&(one.topic.clone(), one.partition)));
        let described = replica_logs::of_partitions(client, metadata, names, None).await;
        let partitions = described.into_iter().map(|((topic, partition), replicas)| {
            let known = metadata.topics.get(&topic);
            Damaged {
                leader: known.and_then(|it| it.partitions.get(&partition)?.leader),
                lost: replica_logs::lost(&replicas),
                skipped: Vec::new(),
                error: None,
                topic,
                partition,
                replicas,
            }
        });
        Ok(Self {
            partitions: partitions.collect(),
            in_doubt,
            warnings,
        })
    }

    fn replicas(&self) -> impl Iterator<Item = &ReplicaLog> {
        self.partitions
            .iter()
            .flat_map(|one| &one.replicas)
            .chain(&self.in_doubt)
    }

    /// What the operator can do next.
    fn advice(&self) -> impl Iterator<Item = &'static str> {
        let has = |state| self.replicas().any(|one| one.state == state);
        let mut partitions = self.partitions.iter();
        let is_waiting =
            partitions.any(|one| one.unreadable() != one.lost && !one.silent().is_empty());
        let lines = [
            (
                self.partitions.is_empty() && self.in_doubt.is_empty(),
                "no broker that answered knows of any damage",
            ),
            (
                has(State::Lost),
                "consumers stop at lost offsets until you skip them with `ottla log repair --skip-lost`",
            ),
            (
                is_waiting,
                "a repair waits for a replica that has not answered: start its broker, or, if \
                 its disk is lost for good, skip the missing offsets with --skip-lost --force",
            ),
            (
                has(State::InDoubt),
                "a replica in doubt may have lost its last records in a crash: it copies them from \
                 its leader, and `ottla cluster health` names the offset if there is no other replica",
            ),
            (
                has(State::Conflict),
                "resolve a conflict with `ottla partition elect`",
            ),
        ];
        lines
            .into_iter()
            .filter_map(|(applies, line)| applies.then_some(line))
    }
}

impl Damaged {
    /// The offsets at which consumers stop, and which a skip gives up. They are all the holes of
    /// the leader's log.
    fn unreadable(&self) -> Vec<Offsets> {
        let leader = self
            .replicas
            .iter()
            .find(|one| Some(one.broker) == self.leader);
        leader.map_or_else(|| self.lost.clone(), ReplicaLog::holes)
    }

    /// The brokers whose replicas could not be described.
    fn silent(&self) -> Vec<i32> {
        let silent = self
            .replicas
            .iter()
            .filter(|one| one.log_end_offset.is_none());
        silent.map(|one| one.broker).collect()
    }

    fn describe_skip(&self) -> String {
        let mut parts = vec![format!(
            "{}-{}: offsets {}",
            printable(&self.topic),
            self.partition,
            joined(&self.unreadable())
        )];
        let leader = self
            .replicas
            .iter()
            .find(|one| Some(one.broker) == self.leader);
        if let Some(more) = leader.map(|it| it.unlisted_holes).filter(|more| *more > 0) {
            parts.push(format!("and {more} more ranges"));
        }
        let silent = self.silent();
        if !silent.is_empty() {
            parts.push(format!(
                "(broker {} has not answered and may have them)",
                joined(&silent)
            ));
        }
        parts.join(" ")
    }
}

impl Report for Repairs {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.partitions.is_empty() && self.in_doubt.is_empty() {
            return Ok(());
        }
        if self.partitions.is_empty() {
            return replica_logs::write_table(&self.in_doubt, out);
        }
        let mut table = Table::new(&["TOPIC", "PARTITION", "LEADER", "LOST", "SKIPPED"]);
        for one in &self.partitions {
            table.row([
                &one.topic,
                &one.partition,
                &optional(one.leader),
                &joined(&one.lost),
                &joined(&one.skipped),
            ]);
        }
        table.write(out)?;
        // After a skip, the rows of a partition's replicas would be out of date.
        let unchanged = self.partitions.iter().filter(|one| one.skipped.is_empty());
        let replicas: Vec<_> = unchanged
            .flat_map(|one| &one.replicas)
            .chain(&self.in_doubt)
            .collect();
        if replicas.is_empty() {
            return Ok(());
        }
        writeln!(out)?;
        replica_logs::write_table(replicas, out)
    }
}
