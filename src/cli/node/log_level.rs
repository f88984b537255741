//! `ottla node log-level`: the loggers of running nodes. The command asks each node directly, so it
//! needs no controller.

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_client::{Client, Topics};
use ottla_telemetry::levels::{Level, ROOT};
use serde::Serialize;

use ottla_cli_base::Reporting;
use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, joined, print};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The levels to set until the node restarts: trace, debug, info, warn, error, or off (shown as
    /// FATAL); a level without LOGGER applies to the root logger
    #[arg(value_name = "[LOGGER=]LEVEL", value_parser = level)]
    levels: Vec<(String, Level)>,
    /// Remove the level that was set for this logger (repeatable); the root logger cannot be reset
    #[arg(long, value_name = "LOGGER")]
    reset: Vec<String>,
    /// Only this node [default: all live nodes]
    #[arg(long, value_name = "N")]
    id: Option<i32>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Loggers {
    loggers: Vec<Logger>,
}

#[derive(Debug, Serialize)]
struct Logger {
    node: i32,
    name: String,
    level: String,
}

fn level(text: &str) -> Result<(String, Level), &'static str> {
    let (logger, level) = text.split_once('=').unwrap_or((ROOT, text));
    let level =
        Level::parse(level).ok_or("the levels are trace, debug, info, warn, error and off")?;
    Ok((logger.to_owned(), level))
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut brokers = client.metadata(Topics::NONE).await?.brokers;
    if let Some(id) = options.id {
        if !brokers.contains_key(&id) {
            bail!(
                "node {id} is not live; the live nodes are: {}",
                joined(&brokers.keys().collect::<Vec<_>>())
            );
        }
        brokers.retain(|node, _| *node == id);
    }
    let mut loggers = Vec::new();
    let mut outcome = Ok(());
    // Continue with the other nodes if one is down.
    for (node, broker) in brokers {
        match on_node(&mut client.only(broker.address), node, &options).await {
            Ok(found) => loggers.extend(found),
            Err(error) => outcome = outcome.and(Err(error)),
        }
    }
    let set = options
        .levels
        .iter()
        .map(|(logger, level)| format!("set {logger} to {}", level.name()));
    let reset = options.reset.iter().map(|logger| format!("reset {logger}"));
    let changes: Vec<_> = reset.chain(set).collect();
    if options.dry_run.is_on && !changes.is_empty() {
        outcome?;
        return options
            .dry_run
            .would_succeed(&changes.join(", "), options.reporting.format());
    }
    if !loggers.is_empty() {
        print(&Loggers { loggers }, options.reporting.format())?;
    }
    outcome
}

async fn on_node(client: &mut Client, node: i32, options: &Options) -> Result<Vec<Logger>> {
    let set = options
        .levels
        .iter()
        .map(|(logger, level)| (logger.as_str(), Some(level.name().to_owned())));
    let reset = options.reset.iter().map(|logger| (logger.as_str(), None));
    let change = Change {
        kind: Kind::Loggers,
        name: node.to_string(),
        configs: reset.chain(set).collect(),
    };
    if !change.configs.is_empty() {
        configs::alter(client, &[change], options.dry_run.is_on, "node").await?;
    }
    let levels = configs::all(client, Kind::Loggers, &node.to_string()).await?;
    Ok(levels
        .into_iter()
        .map(|(name, level)| Logger { node, name, level })
        .collect())
}

impl Report for Loggers {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["NODE", "LOGGER", "LEVEL"]);
        for logger in &self.loggers {
            table.row([&logger.node, &logger.name, &logger.level]);
        }
        table.write(out)
    }
}
