//! `ottla profile list` and `ottla profile print`. Neither shows a secret, because a profile only
//! names the files that hold them.

use std::io::{self, Write};

use anyhow::Result;
use ottla_client::message;
use serde::Serialize;

use super::store::Store;
use super::text::{DESCRIPTION, Settings};
use crate::output::{OutputFormat, Report, Table, optional, print};
use crate::say;

#[derive(Debug, clap::Args)]
pub struct Format {
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
}

impl Format {
    fn print(&self, report: &impl Report) -> Result<()> {
        print(report, self.output.or_json(self.json))
    }
}

#[derive(Debug, Serialize)]
struct List {
    profiles: Vec<Shown>,
}

#[derive(Debug, Serialize)]
struct Shown {
    name: String,
    current: bool,
    file: String,
    settings: Settings,
}

fn shown(store: &Store, name: String, settings: Settings) -> Result<Shown> {
    Ok(Shown {
        current: super::selected(store)?.as_ref() == Some(&name),
        file: store.file(&name)?.display().to_string(),
        name,
        settings,
    })
}

pub(super) fn list(store: &Store, format: &Format) -> Result<()> {
    let mut profiles = Vec::new();
    for name in store.names()? {
        let loaded = store.load(&name).map(|profile| profile.settings);
        let settings = loaded.unwrap_or_else(|error| {
            say(&format!("warning: {}", message(&error)));
            Settings::new()
        });
        profiles.push(shown(store, name, settings)?);
    }
    if profiles.is_empty() {
        say("there are no profiles: `ottla profile create NAME -b HOST:PORT` creates one");
    }
    format.print(&List { profiles })
}

pub(super) fn one(store: &Store, name: String, format: &Format) -> Result<()> {
    let settings = store.load(&name)?.settings;
    format.print(&shown(store, name, settings)?)
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["NAME", "CURRENT", "BOOTSTRAP", "USER", "DESCRIPTION"]);
        for one in &self.profiles {
            table.row([
                &one.name,
                &if one.current { "*" } else { "" },
                &optional(one.settings.get("bootstrap")),
                &optional(one.settings.get("user")),
                &optional(one.settings.get(DESCRIPTION)),
            ]);
        }
        table.write(out)
    }
}

impl Report for Shown {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "# {}", self.file)?;
        let mut lines = String::new();
        for (key, value) in &self.settings {
            lines = super::text::with(&lines, key, value).map_err(io::Error::other)?;
        }
        out.write_all(lines.as_bytes())
    }
}
