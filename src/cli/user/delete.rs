//! `ottla user delete`. Without `--if-exists`, an unknown name makes the command fail before it
//! deletes any user.

use std::collections::BTreeMap;

use anyhow::{Context as _, Result};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print;
use ottla_cli_base::{Reporting, access, confirm};
use ottla_client::Client;
use ottla_metadata::acl::Operation;
use ottla_security::authorizer::Resource;
use ottla_security::principal;
use ottla_telemetry::listing::listed;

use super::{Outcomes, forget, no_such_user, users};
use crate::acl;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The users to delete
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Do not fail if a user does not exist
    #[arg(long)]
    if_exists: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut users = users(&mut client).await?;
    let missing = options.names.iter().find(|name| !users.contains_key(*name));
    if let Some(name) = missing.filter(|_| !options.if_exists) {
        return Err(no_such_user(name));
    }
    let existing: Vec<_> = options
        .names
        .iter()
        .filter(|name| users.contains_key(*name))
        .collect();
    let mut messages = Vec::new();
    let own = super::own_name(&mut client).await;
    if own.as_ref().is_some_and(|own| existing.contains(&own)) {
        messages.push("this deletes your own login".to_owned());
    }
    if let Ok(Some(names)) = last_administrators(&mut client, &options.names, &users).await {
        messages.push(format!(
            "after the deletion of {names}, no user with a password can manage users and \
             ACLs. The first administrator is not created again: you will need a user in \
             super.users, or --secret-file."
        ));
    }
    if !existing.is_empty() {
        let message = format!(
            "{} can then no longer log in. The ACLs and quotas stay, and apply to any new user of the same name",
            listed(&existing)
        );
        consequences::announce([Loss::Access.of_exactly(existing.len(), message)]);
    }
    consequences::announce(
        messages
            .into_iter()
            .map(|it| Loss::Access.of_exactly(1, it)),
    );
    if !options.yes && !options.dry_run.is_on {
        confirm::deletion_of(&options.names.join(", "))?;
    }
    let mut outcomes = Outcomes::default();
    // Delete the calling user last, because that closes this connection.
    let mut names: Vec<_> = options.names.iter().collect();
    names.sort_by_key(|name| own.as_ref() == Some(*name));
    for name in names {
        let hashes = users.remove(name);
        let status = options.dry_run.status("deleted", "would-delete");
        outcomes = outcomes.with(name, if hashes.is_some() { status } else { "absent" });
        if options.dry_run.is_on {
            continue;
        }
        for hash in hashes.iter().flatten() {
            let forgotten = forget(&mut client, name, *hash).await;
            forgotten.with_context(|| format!("cannot delete the user {name}"))?;
        }
    }
    options.dry_run.note_unvalidated();
    print(&outcomes, options.reporting.format())
}

/// Returns the administrators among `names`, if deleting them would leave none among `users`. Users
/// from JAAS lines, tokens and certificates are not known here.
async fn last_administrators<T>(
    client: &mut Client,
    names: &[String],
    users: &BTreeMap<String, T>,
) -> Result<Option<String>> {
    let Some((status, _)) = access::read(&client.call_any(&access::request()).await?)? else {
        return Ok(None);
    };
    if !status.has_authorizer {
        return Ok(None);
    }
    let rules = acl::Rules::read(client, status).await?;
    let administrators = users.keys().filter(|name| {
        let principal = principal::of_user(name);
        rules
            .judge(
                acl::Rules::caller(&principal, &[], None),
                Operation::Alter,
                Resource::Cluster,
            )
            .is_allowed()
    });
    let (deleted, kept): (Vec<_>, Vec<_>) = administrators
        .cloned()
        .partition(|name| names.contains(name));
    Ok((kept.is_empty() && !deleted.is_empty()).then(|| deleted.join(", ")))
}
