//! `ottla group describe --watch`. Warnings are part of the report, because each refresh clears the
//! terminal.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::access;
use ottla_cli_base::inspect::no_such_group;
use ottla_cli_base::output::{Report, printable};
use ottla_cli_base::watch::watch;
use ottla_client::Client;
use serde::Serialize;

use super::{Description, Options, describe};

#[derive(Serialize)]
struct Watched {
    #[serde(flatten)]
    description: Description,
    warnings: Vec<String>,
}

pub(super) async fn run(client: &mut Client, options: &Options) -> Result<()> {
    // A wrong name or address fails the command. Later errors are only shown.
    look(client, options).await?;
    let next = async || look(client, options).await;
    watch(next, Watched::tables, "error", options.reporting.format()).await
}

async fn look(client: &mut Client, options: &Options) -> Result<Watched> {
    let mut groups = Vec::new();
    let mut warnings = Vec::new();
    for name in &options.groups {
        let found = describe(client, name).await?;
        let group = found.ok_or_else(|| no_such_group(name))?;
        warnings.extend(group.warnings());
        groups.push(group);
    }
    warnings.extend(access::hidden(client, "topics").await);
    let sections = options.sections();
    Ok(Watched {
        description: Description { groups, sections },
        warnings,
    })
}

impl Watched {
    /// The tables, starting on a new line.
    fn tables(&self) -> Result<String> {
        let mut text = vec![b'\n'];
        self.write_table(&mut text)?;
        Ok(String::from_utf8(text)?)
    }
}

impl Report for Watched {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        self.description.write_table(out)?;
        self.warnings
            .iter()
            .try_for_each(|warning| writeln!(out, "warning: {}", printable(warning)))
    }
}
