//! `ottla broker config`: the settings of running brokers. The command asks each broker separately,
//! because only that broker knows its configuration file.

mod change;

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_client::{Client, Topics};
use ottla_config::keys::broker_keys;
use ottla_config::keys::key::Effect;
use serde::Serialize;

use ottla_cli_base::Reporting;
use ottla_cli_base::configs::{self, Entry, Kind};
use ottla_cli_base::output::{Report, Table, joined, print, printable};

/// A setting that only ottla has. An Apache Kafka broker lacks it, and uses all of its own
/// settings.
const ONLY_IN_OTTLA: &str = "http.listener";

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List the settings that have been set, with their sources
    #[command(visible_alias = "ls")]
    List(List),
    /// Print the value of one setting
    Get(Get),
    /// Change settings of all brokers, or of one, without a restart
    Set(change::Set),
    /// Remove values that were set with `broker config set`
    #[command(alias = "delete")]
    Unset(change::Unset),
}

#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// List every setting whose name contains this text, even if it has its default value
    text: Option<String>,
    /// Include the settings that have their default values
    #[arg(short, long)]
    all: bool,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Get {
    /// The name of the setting
    key: String,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, clap::Args)]
struct Scope {
    /// Only this broker [default: all brokers]
    #[arg(long, alias = "broker", value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    id: Option<i32>,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Settings {
    settings: Vec<Setting>,
    /// Print the value alone if the brokers agree on it.
    #[serde(skip)]
    is_brief: bool,
}

/// A value that some brokers have from the same source.
#[derive(Debug, Serialize)]
struct Setting {
    #[serde(flatten)]
    entry: Entry,
    used: bool,
    brokers: Vec<i32>,
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(List { text, all, scope }) => {
            let is_wanted = |entry: &Entry| match &text {
                Some(text) => entry.key.contains(text),
                None => all || entry.source != configs::DEFAULT,
            };
            show(&scope, is_wanted, text.as_deref(), false).await
        }
        Command::Get(Get { key, scope }) => {
            show(&scope, |entry| entry.key == key, Some(&key), true).await
        }
        Command::Set(options) => change::set(options).await,
        Command::Unset(options) => change::unset(options).await,
    }
}

async fn show(
    scope: &Scope,
    is_wanted: impl Fn(&Entry) -> bool,
    sought: Option<&str>,
    is_brief: bool,
) -> Result<()> {
    let mut client = scope.reporting.connect.client()?;
    let (mut settings, outcome) = of_brokers(&mut client, scope.id).await?;
    if settings.is_empty() {
        return outcome;
    }
    settings.retain(|setting| is_wanted(&setting.entry));
    if let Some(sought) = sought.filter(|_| settings.is_empty()) {
        // Brokers describe a throttle only while it is set.
        if broker_keys::find_given(sought).is_some() {
            bail!("{sought} is not set");
        }
        bail!(
            "no broker setting matches {sought}: `ottla broker config list --all` shows all settings"
        );
    }
    print(&Settings { settings, is_brief }, scope.reporting.format())?;
    outcome
}

/// The settings of the live brokers, or of one of them, by key. The second value is the first
/// failure to ask a broker.
async fn of_brokers(client: &mut Client, id: Option<i32>) -> Result<(Vec<Setting>, Result<()>)> {
    let mut brokers = client.metadata(Topics::NONE).await?.brokers;
    if let Some(id) = id {
        if !brokers.contains_key(&id) {
            let live: Vec<_> = brokers.keys().collect();
            bail!(
                "broker {id} is not live; the live brokers are {}",
                joined(&live)
            );
        }
        brokers.retain(|broker, _| *broker == id);
    }
    let mut found = BTreeMap::<Entry, Vec<i32>>::new();
    let mut outcome = Ok(());
    for (id, broker) in brokers {
        let mut client = client.only(broker.address);
        match configs::entries(&mut client, Kind::Broker, &id.to_string()).await {
            Ok(entries) => {
                for entry in entries {
                    found.entry(entry).or_default().push(id);
                }
            }
            Err(error) => outcome = outcome.and(Err(error.context(format!("broker {id}")))),
        }
    }
    let is_ottla = found.keys().any(|entry| entry.key == ONLY_IN_OTTLA);
    let settings = found.into_iter().map(|(entry, brokers)| Setting {
        used: !is_ottla || is_used(&entry.key, entry.source),
        entry,
        brokers,
    });
    Ok((settings.collect(), outcome))
}

/// Whether ottla acts on a value from this source. Some settings take effect only if they are given
/// at startup.
fn is_used(key: &str, source: &str) -> bool {
    let is_dynamic = [configs::OF_ONE_BROKER, configs::OF_ALL_BROKERS].contains(&source);
    broker_keys::find_given(key)
        .is_some_and(|key| key.effect == Effect::Used && !(is_dynamic && key.is_stored_only()))
}

impl Setting {
    fn shown_value(&self) -> &str {
        match &self.entry.value {
            Some(value) => value,
            None if self.entry.sensitive && self.entry.source != configs::DEFAULT => "(hidden)",
            None => "",
        }
    }
}

impl Report for Settings {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut values = self.settings.iter().map(Setting::shown_value);
        if let Some(first) = values.next()
            && self.is_brief
            && values.all(|value| value == first)
        {
            return writeln!(out, "{}", printable(first));
        }
        let mut table = Table::new(&["KEY", "BROKERS", "SOURCE", "NOTE", "VALUE"]);
        for one in &self.settings {
            let note = match (one.used, one.entry.read_only) {
                (false, _) => "unused",
                (true, true) => "read-only",
                (true, false) => "",
            };
            table.row([
                &one.entry.key,
                &joined(&one.brokers),
                &one.entry.source,
                &note,
                &one.shown_value(),
            ]);
        }
        table.write(out)
    }
}
