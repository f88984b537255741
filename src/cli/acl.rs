//! `ottla acl`: manages the ACLs.

mod add;
mod check;
pub(crate) mod dormant;
pub(crate) mod letters;
mod list;
pub(crate) mod loss;
mod remove;
mod rules;
mod selection;
pub(crate) mod words;

use std::io::{self, Write};

use anyhow::{Context as _, Result};
use serde::Serialize;

pub(super) use self::check::Denied;
use ottla_cli_base::output::{Report, Table};
use ottla_client::{Client, all_acls_request, read_acls, told};
use ottla_metadata::acl::Acl;

pub(crate) use add::create;
pub(crate) use remove::{command_to_remove, remove as delete};
pub(crate) use rules::Rules;
pub(crate) use words::principal;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Add ACLs that allow or deny operations on resources
    Add(add::Options),
    /// List all ACLs, or those that apply to a resource
    #[command(visible_alias = "ls")]
    List(list::Options),
    /// Remove the matching ACLs
    #[command(
        after_help = "A flag that you omit matches everything, but you must give at least one. Unlike in `acl list`, a name \
        matches only the ACLs for exactly that name, and not those for * or for a prefix."
    )]
    #[command(visible_alias = "rm")]
    Remove(remove::Options),
    /// Check whether a user may perform an operation, and show the deciding rule (exit code 0 if
    /// allowed, 1 if denied)
    #[command(
        after_help = "You need Describe and DescribeConfigs on the cluster. The check takes super.users and \
        allow.everyone.if.no.acl.found from the node that it contacts; on Apache Kafka, it considers only the \
        ACLs. For the subjects T-key and T-value, the ACLs of the topic T count too."
    )]
    Check(check::Options),
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::Add(options) => add::run(options).await,
        Command::List(options) => list::run(options).await,
        Command::Remove(options) => remove::run(options).await,
        Command::Check(options) => check::run(options).await,
    }
}

/// Returns all ACLs of the cluster, sorted. Omits those that use codes from a newer protocol
/// version.
pub(crate) async fn all(client: &mut Client) -> Result<Vec<Acl>> {
    let request = all_acls_request();
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    told(response.error_code, response.error_message.as_deref()).context("cannot list the ACLs")?;
    let mut acls: Vec<Acl> = read_acls(&response).into_iter().flatten().collect();
    acls.sort();
    Ok(acls)
}

/// The ACLs that a command has added, found or removed.
#[derive(Debug, Serialize)]
struct Acls<'a> {
    acls: Vec<Row<'a>>,
}

#[derive(Debug, Serialize)]
struct Row<'a> {
    permission: &'static str,
    principal: &'a str,
    host: &'a str,
    operation: &'static str,
    resource_type: &'static str,
    pattern_type: &'static str,
    name: &'a str,
}

impl<'a> Acls<'a> {
    fn of(acls: &'a [Acl]) -> Self {
        let acls = acls.iter().map(Row::of).collect();
        Self { acls }
    }
}

impl<'a> Row<'a> {
    fn of(acl: &'a Acl) -> Self {
        Self {
            permission: acl.permission.name(),
            principal: &acl.principal,
            host: &acl.host,
            operation: acl.operation.name(),
            resource_type: acl.resource_type.name(),
            pattern_type: acl.pattern_type.name(),
            name: &acl.name,
        }
    }
}

impl Report for Acls<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&[
            "PERMISSION",
            "PRINCIPAL",
            "HOST",
            "OPERATION",
            "RESOURCE",
            "PATTERN",
            "NAME",
        ]);
        for acl in &self.acls {
            table.row([
                &acl.permission,
                &acl.principal,
                &acl.host,
                &acl.operation,
                &acl.resource_type,
                &acl.pattern_type,
                &acl.name,
            ]);
        }
        table.write(out)
    }
}
