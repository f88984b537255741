//! `ottla quorum add`, `remove` and `transfer`: an operator chooses the voters and their leader.
//!
//! The leader decides whether a change is safe. Each command then prints the quorum as its leader
//! describes it afterwards.

use std::io::{self, Write};

use anyhow::{Context as _, Result, bail};
use clap::value_parser;
use ottla_cli_base::Reporting;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, joined, optional, print};
use ottla_client::{Client, RETRY_BACKOFF, told};
use ottla_raft::NodeId;
use ottla_raft::members::OrderError;
use ottla_wire::Uuid;
use ottla_wire::messages::add_raft_voter::{AddRaftVoterRequest, Listener};
use ottla_wire::messages::describe_quorum::DescribeQuorumResponse;
use ottla_wire::messages::remove_raft_voter::RemoveRaftVoterRequest;
use ottla_wire::messages::transfer_quorum::TransferQuorumRequest;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use super::{NoLeader, describe};

#[derive(Debug, clap::Args)]
pub(crate) struct Voter {
    /// The node's id
    #[arg(value_name = "ID", value_parser = value_parser!(i32).range(0..))]
    node: i32,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Transfer {
    /// The id of the next leader [default: the voter that is furthest ahead]
    #[arg(value_name = "ID", value_parser = value_parser!(i32).range(0..))]
    node: Option<i32>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

/// The quorum after a change.
#[derive(Debug, Serialize)]
struct Changed {
    leader: Option<i32>,
    term: i32,
    voters: Vec<i32>,
}

pub(super) async fn add(
    Voter {
        node,
        dry_run,
        reporting,
    }: Voter,
) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let (quorum, described) = describe(&mut client).await?;
    // Check this here, because a single node has no listener to put into the request.
    if quorum.voters().contains(&node) {
        bail!(OrderError::AlreadyVoter(node_id(node)));
    }
    let described = described.decode()?;
    let own = described.nodes.iter().filter(|one| one.node_id == node);
    let listeners = own.flat_map(|one| &one.listeners).map(|one| Listener {
        name: one.name.clone(),
        host: one.host.clone(),
        port: one.port,
    });
    let request = AddRaftVoterRequest {
        cluster_id: None,
        timeout_ms: client.timeout_ms(),
        voter_id: node,
        voter_directory_id: directory_of(&described, node)?,
        listeners: listeners.collect(),
        ack_when_committed: true,
    };
    if dry_run.is_on {
        return dry_run.would(&format!("make node {node} a voter"), reporting.format());
    }
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())?;
    report(&mut client, &reporting).await
}

pub(super) async fn remove(
    Voter {
        node,
        dry_run,
        reporting,
    }: Voter,
) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let (quorum, described) = describe(&mut client).await?;
    let request = RemoveRaftVoterRequest {
        cluster_id: None,
        voter_id: node,
        voter_directory_id: directory_of(&described.decode()?, node)?,
    };
    if dry_run.is_on {
        let mut voters = quorum.voters();
        if !voters.contains(&node) {
            bail!(OrderError::NotAVoter(node_id(node)));
        }
        voters.retain(|id| *id != node);
        if voters.is_empty() || quorum.missing_among(&voters).is_some() {
            bail!(OrderError::CostsMajority);
        }
        return dry_run.would(&format!("make node {node} an observer"), reporting.format());
    }
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())?;
    report(&mut client, &reporting).await
}

pub(super) async fn transfer(
    Transfer {
        node,
        dry_run,
        reporting,
    }: Transfer,
) -> Result<()> {
    let mut client = reporting.connect.client()?;
    if dry_run.is_on {
        let voters = describe(&mut client).await?.0.voters();
        let successor = match node {
            Some(node) if voters.contains(&node) => format!("node {node}"),
            Some(node) => bail!(OrderError::NotAVoter(node_id(node))),
            None if voters.len() == 1 => bail!(OrderError::NoSuccessor),
            None => "the voter that is furthest ahead".to_owned(),
        };
        return dry_run.would(
            &format!("make {successor} the quorum's leader"),
            reporting.format(),
        );
    }
    let request = TransferQuorumRequest {
        voter_id: node.unwrap_or(-1),
        timeout_ms: client.timeout_ms(),
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref())?;
    report(&mut client, &reporting).await
}

fn node_id(node: i32) -> NodeId {
    NodeId(node.unsigned_abs().into())
}

fn directory_of(quorum: &DescribeQuorumResponse<'_>, node: i32) -> Result<Uuid, OrderError> {
    let partitions = quorum.topics.iter().flat_map(|topic| &topic.partitions);
    let mut members = partitions.flat_map(|it| it.current_voters.iter().chain(&it.observers));
    let member = members.find(|one| one.replica_id == node);
    member
        .map(|it| it.replica_directory_id)
        .ok_or_else(|| OrderError::NotAMember(node_id(node)))
}

/// Prints the quorum after a change. A newly elected leader describes the quorum only after a
/// majority has responded to it, so this retries until then.
async fn report(client: &mut Client, reporting: &Reporting) -> Result<()> {
    let deadline = Instant::now() + client.timeout();
    let (quorum, _) = loop {
        match describe(client).await {
            Err(error) if error.is::<NoLeader>() && Instant::now() < deadline => {
                sleep(RETRY_BACKOFF).await;
            }
            described => {
                break described.context("the change was made, but its result cannot be shown")?;
            }
        }
    };
    let changed = Changed {
        leader: quorum.leader,
        term: quorum.term,
        voters: quorum.voters(),
    };
    print(&changed, reporting.format())
}

impl Report for Changed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let voters = joined(&self.voters);
        let leader = optional(self.leader);
        writeln!(
            out,
            "the voters are now {voters}, and the leader is node {leader}"
        )
    }
}
