//! The requests that would be denied once an upgrade enforces the authorizer, as recorded by the
//! nodes.

use std::collections::BTreeSet;
use std::io::{self, Write};

use anyhow::Result;
use ottla_client::{Client, Topics, message};
use ottla_metadata::acl::Operation;
use ottla_security::access::{AccessStatus, Denial};
use serde::Serialize;

use ottla_cli_base::access;
use ottla_cli_base::consequences::{Consequence, Loss};
use ottla_cli_base::output::{Table, counted, joined, printable};

#[derive(Debug, Default, Serialize)]
pub(super) struct Enforcement {
    /// The denials from all nodes.
    denials: BTreeSet<Denial>,
    /// Whether followers would no longer be allowed to fetch.
    pub(super) stops_replication: bool,
    /// Nodes that have seen more denials than they remember.
    incomplete_nodes: Vec<i32>,
    unasked_nodes: Vec<Unasked>,
}

#[derive(Debug, Serialize)]
struct Unasked {
    node: i32,
    reason: String,
}

impl Enforcement {
    pub(super) fn consequence(&self) -> Consequence {
        let message = format!(
            "the ACLs are enforced from then on, which would have denied {} of recent requests; --dry-run lists them",
            counted(self.denials.len(), "kind")
        );
        Loss::Access.of(None, message)
    }

    /// Asks every live node; `None` if all say that they have no authorizer.
    pub(super) async fn query(client: &mut Client) -> Result<Option<Self>> {
        let no_topics = Topics::NONE;
        let mut found = Self::default();
        let mut has_authorizer = false;
        for node in client.metadata(no_topics).await?.brokers.into_keys() {
            match query_node(client, node).await {
                Ok((status, denials)) => {
                    has_authorizer |= status.has_authorizer;
                    found.denials.extend(denials);
                    if status.has_more_denials {
                        found.incomplete_nodes.push(node);
                    }
                }
                Err(error) => {
                    let reason = message(&error);
                    found.unasked_nodes.push(Unasked { node, reason });
                }
            }
        }
        let replication = Operation::ClusterAction.name();
        found.stops_replication = found.denials.iter().any(|one| one.operation == replication);
        Ok((has_authorizer || !found.unasked_nodes.is_empty()).then_some(found))
    }

    pub(super) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(
            out,
            "With this upgrade, nodes that have authorizer.class.name enforce it."
        )?;
        if self.denials.is_empty() {
            writeln!(out, "No request that the nodes have seen would be denied.")?;
        } else {
            writeln!(out, "These requests would be denied:\n")?;
            let mut table = Table::new(&["PRINCIPAL", "ADDRESS", "OPERATION", "RESOURCE"]);
            for one in &self.denials {
                table.row([&one.principal, &one.address, &one.operation, &one.resource]);
            }
            table.write(out)?;
            writeln!(out)?;
        }
        writeln!(
            out,
            "Each node knows only what it has seen since it started: clients that were idle are missing."
        )?;
        if !self.incomplete_nodes.is_empty() {
            let nodes = joined(&self.incomplete_nodes);
            writeln!(
                out,
                "The list is incomplete, because there were more denials than node {nodes} can keep."
            )?;
        }
        for Unasked { node, reason } in &self.unasked_nodes {
            writeln!(out, "Node {node} could not be asked: {}", printable(reason))?;
        }
        writeln!(
            out,
            "ACLs can be added only after the upgrade. Until they exist, super.users or \
             allow.everyone.if.no.acl.found=true on every node keeps clients working."
        )
    }
}

async fn query_node(client: &Client, node: i32) -> Result<(AccessStatus, Vec<Denial>)> {
    let answer = client.broker(node)?.call(&access::request()).await?;
    // An older release enforces nothing, and the controller refuses the upgrade while it runs.
    Ok(access::read(&answer)?.unwrap_or_default())
}
