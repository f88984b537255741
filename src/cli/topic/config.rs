//! `ottla topic config`: the settings of a topic, with the same verbs as those of groups and
//! brokers.

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::Reporting;
use ottla_cli_base::configs::{self, Entry, Kind};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, optional, print, printable};
use ottla_cli_base::value::KeyValue;
use ottla_platform::shell::command_for;
use serde::Serialize;

use super::Outcomes;
use super::alter::{Edits, alter_configs};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the settings that have been set for a topic
    #[command(visible_alias = "ls")]
    List {
        /// Include the settings that the topic takes from the brokers
        #[arg(short, long)]
        all: bool,
        #[command(flatten)]
        subject: Subject,
    },
    /// Print the value of one setting
    Get {
        #[command(flatten)]
        subject: Subject,
        /// The name of the setting
        key: String,
    },
    /// Change settings of a topic
    Set {
        #[command(flatten)]
        subject: Subject,
        /// The new values
        #[arg(required = true, value_name = "KEY=VALUE")]
        settings: Vec<KeyValue>,
        #[command(flatten)]
        dry_run: DryRun,
        #[command(flatten)]
        consent: Consent,
    },
    /// Return settings of a topic to their defaults
    Unset {
        #[command(flatten)]
        subject: Subject,
        /// The settings whose values to remove
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
        #[command(flatten)]
        consent: Consent,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Subject {
    /// The topic
    #[arg(value_name = "TOPIC")]
    topic: String,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Settings {
    topic: String,
    settings: Vec<Entry>,
}

#[derive(Debug, Serialize)]
struct Setting {
    topic: String,
    #[serde(flatten)]
    entry: Entry,
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List { all, subject } => list(subject, all).await,
        Command::Get { subject, key } => get(subject, &key).await,
        Command::Set {
            subject,
            settings,
            dry_run,
            consent,
        } => change(subject, settings, Vec::new(), dry_run, consent).await,
        Command::Unset {
            subject,
            keys,
            dry_run,
            consent,
        } => change(subject, Vec::new(), keys, dry_run, consent).await,
    }
}

async fn list(Subject { topic, reporting }: Subject, all: bool) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let mut settings = configs::entries(&mut client, Kind::Topic, &topic).await?;
    settings.retain(|entry| all || entry.source == configs::OF_TOPIC);
    settings.sort();
    print(&Settings { topic, settings }, reporting.format())
}

async fn get(Subject { topic, reporting }: Subject, key: &str) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let settings = configs::entries(&mut client, Kind::Topic, &topic).await?;
    let Some(entry) = settings.into_iter().find(|it| it.key == key) else {
        bail!(
            "topic {topic} has no setting {key}; `{}` lists the settings",
            command_for("topic config list", &topic, "--all")
        );
    };
    print(&Setting { topic, entry }, reporting.format())
}

async fn change(
    Subject { topic, reporting }: Subject,
    set: Vec<KeyValue>,
    delete: Vec<String>,
    dry_run: DryRun,
    consent: Consent,
) -> Result<()> {
    let edits = Edits {
        topics: vec![topic],
        set,
        delete,
        dry_run: dry_run.is_on,
        ..Edits::default()
    };
    let mut client = reporting.connect.client()?;
    consent.obtain(edits.consequences(&client).await, dry_run.is_on)?;
    let mut outcomes = Outcomes::default();
    alter_configs(&mut client, &edits, &mut outcomes).await?;
    outcomes.finish(reporting.format(), "changed")
}

impl Report for Setting {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let value = self.entry.value.as_deref().unwrap_or_default();
        writeln!(out, "{}", printable(value))
    }
}

impl Report for Settings {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["KEY", "VALUE", "SOURCE"]);
        for one in &self.settings {
            table.row([&one.key, &optional(one.value.as_ref()), &one.source]);
        }
        table.write(out)
    }
}
