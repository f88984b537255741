//! `ottla doctor`: looks for mistakes in the setup of a cluster, and says how to correct each one.
//!
//! It starts from the cluster's list of problems, and adds the checks that need a client or a
//! probe. This file and `visit` query the brokers. `machine`, `replication` and `advice` evaluate
//! the responses, and `report` collects the verdicts.

mod advice;
mod machine;
mod replication;
mod report;
mod sign_in;
mod visit;

use std::sync::Arc;

use anyhow::Result;
use ottla_cli_base::output::print;
use ottla_cli_base::{Reporting, access};
use ottla_client::{Client, Cluster, HostPort, Metadata, Security, Topics, if_denied, message};
use ottla_platform::shell::command_for;
use ottla_telemetry::listing::listed;
use tokio::task::JoinSet;

use self::advice::Setup;
use self::report::{Check, Diagnosis, Notes};
use self::visit::Visit;
use crate::cluster::{self, Unhealthy};
use crate::queries::problems::Reported;
use crate::remote::{calls, problems};
use crate::topic::{MIN_INSYNC_REPLICAS, min_insync_replicas, settings};
use crate::{group, reassign};

#[derive(Debug, clap::Args)]
pub(super) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let connect = &options.reporting.connect;
    let client = connect.client()?;
    let security = connect.credentials.security()?;
    let bootstrap = connect.bootstrap.clone();
    let mut notes = Notes::default();
    match try_bootstrap(&client, bootstrap, &mut notes).await {
        Some(entrance) => examine(&client, &security, entrance, &mut notes).await,
        None => notes.skip(
            Check::all_except(Check::Connection),
            "no bootstrap address answered",
        ),
    }
    let diagnosis = Diagnosis::of(notes);
    print(&diagnosis, options.reporting.format())?;
    if diagnosis.has_findings() {
        return Err(Unhealthy.into());
    }
    Ok(())
}

/// The first bootstrap address that answers, and the cluster behind it.
struct Entrance {
    address: HostPort,
    cluster: Cluster,
}

/// Tries every bootstrap address, because a client may start with any of them.
async fn try_bootstrap(
    client: &Client,
    bootstrap: Vec<HostPort>,
    notes: &mut Notes,
) -> Option<Entrance> {
    let tries = bootstrap.into_iter().map(|address| {
        let mut client = client.only(address.clone());
        tokio::spawn(async move { (address, client.cluster().await) })
    });
    let mut entrance: Option<Entrance> = None;
    for attempt in tries.collect::<Vec<_>>() {
        // A panic in a task is a bug in this program, so propagate it.
        let attempt = attempt.await;
        match attempt.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic())) {
            (address, Ok(cluster)) => match &entrance {
                None => entrance = Some(Entrance { address, cluster }),
                Some(first) if first.cluster.id == cluster.id => {}
                Some(first) => notes.find(
                    Check::Connection,
                    format!(
                        "the bootstrap addresses lead to different clusters: {} to {}, and {address} to {}",
                        first.address, first.cluster.id, cluster.id
                    ),
                    "list the brokers of one cluster only; nodes form one cluster only if they start with the same --peers",
                ),
            },
            (address, Err(error)) => {
                let subject = format!("the bootstrap address {address}");
                let cure = "start the node, or correct the address in --bootstrap";
                let usual = (Check::Connection, cure);
                visit::note_failure(&subject, &error, usual, notes).await;
            }
        }
    }
    entrance
}

async fn examine(client: &Client, security: &Arc<Security>, entrance: Entrance, notes: &mut Notes) {
    let Entrance { address, cluster } = entrance;
    let is_remote = visit::is_loopback(&address).await == Some(false);
    let mut client = client.only(address);
    let mut metadata = match client.metadata(Topics::All).await {
        Ok(metadata) => metadata,
        Err(error) => {
            let problem = format!("the cluster does not list its brokers: {error}");
            notes.find(Check::Connection, problem, "read the node's log");
            let reason = "the brokers are not known";
            return notes.skip(Check::all_except(Check::Connection), reason);
        }
    };
    let Reported {
        listing, brokers, ..
    } = cluster::problems(&mut client)
        .await
        .unwrap_or_else(|error| {
            notes.skip([Check::Health], &reason(&error));
            Reported::default()
        });
    notes.list(listing);
    let mut visits = JoinSet::new();
    for (id, broker) in &metadata.brokers {
        let visit = Visit {
            id: *id,
            address: broker.address.clone(),
            cluster_id: cluster.id.clone(),
            broker_count: cluster.brokers.len(),
            is_remote,
            has_listed: brokers.contains(id),
        };
        visits.spawn(visit.run(client.only(broker.address.clone())));
    }
    for absent in cluster.brokers.iter().filter(|one| one.is_fenced) {
        let mut own = Notes::about(absent.id);
        own.skip(Check::PER_BROKER, "the broker is fenced");
        notes.append(own);
    }
    let mut setups = Vec::new();
    let mut entries = Vec::new();
    for (own, setup, entry) in visits.join_all().await {
        notes.append(own);
        setups.push(setup);
        entries.push(entry);
    }
    sign_in::check(&entries, &cluster, security, notes).await;
    setups.resize(setups.len().max(cluster.brokers.len()), Setup::default());
    notes.advice = advice::about(&setups)
        .into_iter()
        .map(str::to_owned)
        .collect();

    reassign::note_additions(&client, &mut metadata).await;
    let mut outcomes = vec![
        (
            Check::Replication,
            replicas(&mut client, &cluster, &metadata, notes).await,
        ),
        (Check::Replication, throttles(&mut client, notes).await),
        (
            Check::Replication,
            balance(&mut client, &metadata, notes).await,
        ),
        (Check::Groups, groups(&mut client, notes).await),
    ];
    if metadata.brokers.keys().any(|id| !brokers.contains(id)) {
        outcomes.push((Check::Health, object_store(&mut client, notes).await));
    }
    for (check, outcome) in outcomes {
        if let Err(error) = outcome {
            notes.skip([check], &reason(&error));
        }
    }
}

async fn replicas(
    client: &mut Client,
    cluster: &Cluster,
    metadata: &Metadata,
    notes: &mut Notes,
) -> Result<()> {
    replication::factors(metadata, cluster.brokers.len(), notes);
    replication::racks(metadata, notes);
    let names: Vec<_> = metadata.topics.keys().cloned().collect();
    let settings = settings(client, &names, Some(MIN_INSYNC_REPLICAS)).await?;
    let minimums = settings
        .iter()
        .filter_map(|(name, settings)| Some((name.as_str(), min_insync_replicas(settings)?)));
    replication::minimums(metadata, minimums, notes);
    Ok(())
}

/// An uneven cluster may be intended, so this is only advice.
async fn balance(client: &mut Client, metadata: &Metadata, notes: &mut Notes) -> Result<()> {
    let underused = reassign::uneven::underused_brokers(client, metadata).await?;
    if !underused.is_empty() {
        let each = underused
            .iter()
            .map(|it| format!("broker {} has {} of {}", it.broker, it.replicas, it.share));
        let advice = if reassign::is_balancing(client).await? == Some(true) {
            "automatic balancing fills them while all nodes are up and in sync, as `ottla reassign status` shows"
        } else {
            "run `ottla reassign plan --balance --out plan.json` and `ottla reassign apply plan.json --throttle 50MiB`, or \
             `ottla reassign auto on`"
        };
        notes.advice.push(format!(
            "some brokers have less than half of their share of the replicas ({}); {advice} (docs/moving.md)",
            listed(each)
        ));
    }
    Ok(())
}

async fn throttles(client: &mut Client, notes: &mut Notes) -> Result<()> {
    let topics = reassign::forgotten_throttles(client).await?;
    if !topics.is_empty() {
        notes.find(
            Check::Replication,
            format!(
                "no reassignment is running, but a throttle still slows down replicas that must catch up: {}",
                listed(&topics)
            ),
            "run `ottla reassign throttle --off`",
        );
    }
    Ok(())
}

async fn groups(client: &mut Client, notes: &mut Notes) -> Result<()> {
    let survey = group::list::ahead_of_logs(client).await?;
    for (name, partitions) in &survey.ahead {
        let mut partitions = partitions.clone();
        partitions.sort_by_key(|it| !it.is_certain());
        let Some((first, others)) = partitions.split_first() else {
            continue;
        };
        let mut problem = first.problem(name);
        let mut cure = first.cure(name);
        if !others.is_empty() {
            let others = others
                .iter()
                .map(|it| format!("{}-{}", it.topic, it.partition));
            problem = format!("{problem}; this also concerns {}", listed(others));
            let command = command_for("group describe", name, "");
            cure = format!("{cure}; `{command}` shows the command for each partition");
        }
        if first.is_certain() {
            notes.find(Check::Groups, problem, cure);
        } else {
            notes.warn(format!("{problem}; {cure}"));
            notes.skip(
                [Check::Groups],
                "only you can tell whether the warnings about groups apply",
            );
        }
    }
    if let Some(gap) = survey.gap {
        notes.skip([Check::Groups], &gap);
    } else if let Some(hidden) = access::hidden(client, "groups and topics").await {
        notes.skip([Check::Groups], &hidden);
    }
    Ok(())
}

/// An older broker reports the problems of the store only in its status.
async fn object_store(client: &mut Client, notes: &mut Notes) -> Result<()> {
    let status = match calls::status(client).await {
        Ok(status) if problems::is_configured(&status) => status,
        Err(error) if !error.is::<calls::Unsupported>() => return Err(error),
        _ => return Ok(()),
    };
    for problem in problems::of_store(&status) {
        notes.find(
            Check::Health,
            problem,
            "see `ottla remote status` and docs/tiered-storage.md",
        );
    }
    if status.backup.enabled {
        for problem in problems::of_backups(&status) {
            notes.find(
                Check::Health,
                problem,
                "see `ottla backup status` and docs/backup.md",
            );
        }
    }
    Ok(())
}

/// Why a check could not be made.
fn reason(error: &anyhow::Error) -> String {
    let message = message(error);
    format!("{message}{}", if_denied(&message))
}
