//! `ottla user list`.

use std::io::{self, Write};

use anyhow::Result;
use ottla_metadata::credential::ScramHash;
use serde::Serialize;

use crate::Reporting;
use crate::output::{Report, Table, joined, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Users {
    users: Vec<User>,
}

#[derive(Debug, Serialize)]
struct User {
    name: String,
    mechanisms: Vec<&'static str>,
}

pub(super) async fn run(Options { reporting }: Options) -> Result<()> {
    let users = super::users(&mut reporting.connect.client()?).await?;
    let users = users.into_iter().map(|(name, hashes)| User {
        name,
        mechanisms: hashes.into_iter().map(ScramHash::mechanism).collect(),
    });
    let users = users.collect();
    print(&Users { users }, reporting.format())
}

impl Report for Users {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["USER", "MECHANISMS"]);
        for user in &self.users {
            table.row([&user.name, &joined(&user.mechanisms)]);
        }
        table.write(out)
    }
}
