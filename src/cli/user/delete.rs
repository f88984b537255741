//! `ottla user delete`. A name that is no user's stops it before anybody is deleted.

use anyhow::{Context as _, Result};

use super::{Outcomes, forget, no_such_user, users};
use crate::output::print;
use crate::{Reporting, confirm};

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
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut users = users(&mut client).await?;
    let missing = options.names.iter().find(|name| !users.contains_key(*name));
    if let Some(name) = missing.filter(|_| !options.if_exists) {
        return Err(no_such_user(name));
    }
    if !options.yes {
        confirm::deletion_of(&options.names.join(", "))?;
    }
    let mut outcomes = Outcomes::default();
    for name in &options.names {
        let hashes = users.remove(name);
        for hash in hashes.iter().flatten() {
            let forgotten = forget(&mut client, name, *hash).await;
            forgotten.with_context(|| format!("delete the user {name}"))?;
        }
        outcomes = outcomes.with(name, hashes.map_or("absent", |_| "deleted"));
    }
    print(&outcomes, options.reporting.format())
}
