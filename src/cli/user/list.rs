//! `ottla user list`.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::output::{Report, Table, joined, print};
use ottla_cli_base::{Reporting, say};
use ottla_metadata::credential::ScramHash;
use serde::Serialize;

use super::export::write_export;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Users {
    users: Vec<User>,
    /// The principal that may export the users.
    export: Option<String>,
}

#[derive(Debug, Serialize)]
struct User {
    name: String,
    mechanisms: Vec<&'static str>,
}

pub(super) async fn run(Options { reporting }: Options) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let users = super::users(&mut client).await?;
    let export = match client.inventory().await {
        Ok(inventory) => inventory.and_then(|it| it.user_export),
        Err(error) => {
            say(&format!(
                "warning: cannot tell who may export the users: {error}"
            ));
            None
        }
    };
    let users = users.into_iter().map(|(name, hashes)| User {
        name,
        mechanisms: hashes.into_iter().map(ScramHash::mechanism).collect(),
    });
    let users = users.collect();
    print(&Users { users, export }, reporting.format())
}

impl Report for Users {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in &self.users {
            table.row([&user.name, &joined(&user.mechanisms)]);
        }
        table.write(out)?;
        if let Some(principal) = &self.export {
            writeln!(out)?;
            write_export(out, principal)?;
        }
        Ok(())
    }
}
