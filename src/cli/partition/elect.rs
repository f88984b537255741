//! `ottla partition elect`: shows the replicas of partitions that need a decision, and elects the
//! one that the operator chooses.
//!
//! The request names the leader epoch in which the replicas were compared. If the controller has
//! elected a leader in the meantime, it refuses the request, so a confirmation never applies to a
//! situation that the operator has not seen.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, joined, optional, print, printable};
use ottla_cli_base::{Reporting, confirm, say};
use ottla_client::{Client, ClientError, Metadata, told};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::elect_replica::ElectReplicaRequest;
use serde::Serialize;

use super::bulk::{self, Kind};
use super::losses;
use crate::queries::leaderless::{self, Leaderless};
use crate::queries::problems::Reported;
use crate::queries::replica_logs::{self, ReplicaLog, State};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Only this topic [default: all topics]
    #[arg(value_name = "TOPIC")]
    pub(super) topic: Option<String>,
    /// Only this partition of the topic, which is shown even if it has a leader
    #[arg(short, long, value_name = "N", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    pub(super) partition: Option<i32>,
    /// Make the replica on this broker the leader; the other replicas discard the records that it
    /// lacks; without --partition, this applies to every listed partition of the topic
    #[arg(long, value_name = "BROKER", group = "choice", requires = "topic", value_parser = clap::value_parser!(i32).range(0..))]
    replica: Option<i32>,
    /// Return each partition to its preferred (first) replica, if that replica is in sync
    #[arg(long, group = "choice")]
    preferred: bool,
    /// Elect the most complete running replica of each partition that has no leader; this can lose
    /// records
    #[arg(long, group = "choice")]
    unclean: bool,
    /// Do not ask for confirmation
    #[arg(short, long, requires = "choice")]
    pub(super) yes: bool,
    #[command(flatten)]
    pub(super) dry_run: DryRun,
    #[command(flatten)]
    pub(super) reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Elections {
    partitions: Vec<Election>,
    /// Why the list may be incomplete.
    warnings: Vec<String>,
}

/// A partition as it was before this command elected anything.
#[derive(Debug, Serialize)]
struct Election {
    topic: String,
    partition: i32,
    leader: Option<i32>,
    leader_epoch: i32,
    /// The brokers that the controller waits for, while there is no leader.
    waits_for: Vec<i32>,
    /// The best of the replicas that have answered.
    most_complete: Option<i32>,
    /// The replica that this command has made the leader.
    elected: Option<i32>,
    /// The data that electing the replica named by `--replica` would lose.
    losses: Vec<String>,
    /// Why that replica was not elected.
    error: Option<String>,
    replicas: Vec<ReplicaLog>,
}

pub(super) async fn run(options: &Options) -> Result<()> {
    if options.preferred {
        return bulk::run(options, Kind::Preferred).await;
    }
    if options.unclean {
        return bulk::run(options, Kind::Unclean).await;
    }
    let mut client = options.reporting.connect.client()?;
    let mut metadata =
        replica_logs::scope(&mut client, options.topic.as_ref(), options.partition).await?;
    crate::reassign::note_additions(&client, &mut metadata).await;
    let reported = Reported::query_if_leaderless(&mut client, &metadata).await;
    let leaderless = leaderless::query(&mut client, &metadata, &reported).await?;
    let mut elections = Elections::query(&client, &metadata, &leaderless, options).await?;
    for warning in &elections.warnings {
        say(&format!("warning: {warning}"));
    }
    if let Some(replica) = options.replica {
        elect_all(&mut client, &mut elections.partitions, replica, options).await?;
    }
    let printed = print(&elections, options.reporting.format());
    let errors = elections
        .partitions
        .iter()
        .filter_map(|one| one.error.as_deref());
    let errors: Vec<_> = errors.collect();
    if !errors.is_empty() {
        bail!("{}", errors.join("\n"));
    }
    if options.replica.is_none() {
        for line in leaderless::advice(&leaderless) {
            say(&printable(&line));
        }
        say(if elections.partitions.iter().any(Election::is_open) {
            "to choose a leader, run `ottla partition elect TOPIC -p N --replica BROKER`, which first says what would be lost"
        } else {
            NOTHING_TO_ELECT
        });
    }
    printed
}

const NOTHING_TO_ELECT: &str = "each partition has a leader, and no replica reports a conflict";

async fn elect_all(
    client: &mut Client,
    partitions: &mut [Election],
    replica: i32,
    options: &Options,
) -> Result<()> {
    let mut open: Vec<_> = partitions.iter_mut().filter(|one| one.is_open()).collect();
    if open.is_empty() {
        bail!(
            "there is nothing to elect: {NOTHING_TO_ELECT}; to prefer another leader, change the \
             order of the replicas with `ottla reassign`"
        );
    }
    for one in &mut open {
        one.prepare(replica);
    }
    open.retain(|one| one.error.is_none());
    for one in &open {
        let losses = match one.losses.as_slice() {
            [] => "no other replica has records that it lacks".to_owned(),
            losses => losses.join("; "),
        };
        say(&format!(
            "{} with broker {replica} as its leader: {losses}",
            one.name()
        ));
        if !one.losses.is_empty() {
            consequences::record([Loss::Records.of(None, format!("{}: {losses}", one.name()))]);
        }
    }
    if options.dry_run.is_on {
        options.dry_run.note_unvalidated();
        return Ok(());
    }
    if !options.yes && !open.is_empty() {
        confirm::ask(&format!("Elect broker {replica}?"), "nothing was elected")?;
    }
    for one in open {
        match elect(client, one, replica).await {
            Ok(()) => one.elected = Some(replica),
            Err(error) => one.error = Some(format!("{}: {}", one.name(), explain(&error))),
        }
    }
    Ok(())
}

async fn elect(client: &mut Client, election: &Election, replica: i32) -> Result<(), ClientError> {
    let request = ElectReplicaRequest {
        topic: election.topic.as_str().into(),
        partition_index: election.partition,
        replica_id: replica,
        leader_epoch: election.leader_epoch,
        timeout_ms: client.timeout_ms(),
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())
}

fn explain(error: &ClientError) -> String {
    match error {
        ClientError::Told {
            code: ErrorCode::FencedLeaderEpoch,
            ..
        } => "its leadership has changed in the meantime, so nothing was elected; run the command again".to_owned(),
        _ => error.to_string(),
    }
}

impl Elections {
    async fn query(
        client: &Client,
        metadata: &Metadata,
        leaderless: &[Leaderless],
        options: &Options,
    ) -> Result<Self> {
        let answers = replica_logs::query_damaged(client, metadata).await;
        let warnings = replica_logs::gaps(&answers)?;
        let waits = leaderless
            .iter()
            .map(|one| ((one.topic.clone(), one.partition), one));
        let waits: BTreeMap<_, _> = waits.collect_tree();
        let mut names: BTreeSet<_> = waits.keys().cloned().collect_tree();
        let damaged = replica_logs::damaged(answers).into_iter();
        let conflicts = damaged.filter(|one| one.state == State::Conflict);
        names.extend(conflicts.map(|one| (one.topic, one.partition)));
        names.extend(options.topic.clone().zip(options.partition));
        let described = replica_logs::of_partitions(client, metadata, names, options.replica).await;
        let partitions = described.into_iter().filter_map(|(name, mut replicas)| {
            let known = metadata.topics.get(&name.0)?.partitions.get(&name.1)?;
            let waiting = waits.get(&name);
            let members = waiting.map_or(&known.isr, |it| &it.members);
            let hanging = waiting.map_or_default(|it| it.wait.hanging());
            for one in &mut replicas {
                if one.state == State::Down && hanging.contains(&one.broker) {
                    one.state = State::Offline;
                }
            }
            Some(Election {
                leader: known.leader,
                leader_epoch: known.leader_epoch,
                waits_for: waiting.map_or_default(|it| it.wait.brokers()),
                most_complete: losses::most_complete(&replicas, members, known.leader_epoch),
                elected: None,
                losses: Vec::new(),
                error: None,
                topic: name.0,
                partition: name.1,
                replicas,
            })
        });
        Ok(Self {
            partitions: partitions.collect(),
            warnings,
        })
    }
}

impl Election {
    fn name(&self) -> String {
        format!("{}-{}", printable(&self.topic), self.partition)
    }

    /// Whether the partition needs a decision. Forcing a leader on any other partition could only
    /// lose records.
    fn is_open(&self) -> bool {
        self.leader.is_none() || self.replicas.iter().any(|one| one.state == State::Conflict)
    }

    /// Works out what the election of `replica` loses, or why it is impossible.
    fn prepare(&mut self, replica: i32) {
        let name = self.name();
        match self.replicas.iter().find(|one| one.broker == replica) {
            None => {
                let brokers: Vec<_> = self.replicas.iter().map(|one| one.broker).collect();
                self.error = Some(format!(
                    "{name} has no replica on broker {replica}: choose one of {}",
                    joined(&brokers)
                ));
            }
            Some(chosen) if matches!(chosen.state, State::Down | State::Offline) => {
                self.error = Some(format!(
                    "{name} cannot be led by broker {replica}, whose replica is {}: bring it back, or choose another replica",
                    chosen.state.word()
                ));
            }
            Some(chosen) => self.losses = losses::of_election(chosen, &self.replicas, self.leader),
        }
    }
}

impl Report for Elections {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.partitions.is_empty() {
            return Ok(());
        }
        let mut table = Table::new(&[
            "TOPIC",
            "PARTITION",
            "LEADER",
            "WAITS-FOR",
            "MOST-COMPLETE",
            "ELECTED",
        ]);
        for one in &self.partitions {
            table.row([
                &one.topic,
                &one.partition,
                &optional(one.leader),
                &joined(&one.waits_for),
                &optional(one.most_complete),
                &optional(one.elected),
            ]);
        }
        table.write(out)?;
        writeln!(out)?;
        replica_logs::write_table(self.partitions.iter().flat_map(|one| &one.replicas), out)
    }
}
