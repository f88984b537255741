//! `ottla client-metrics`: subscriptions to the metrics that clients push (KIP-714). A subscription
//! exists while one of its keys is set.

use std::io::{self, Write};
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_client::Client;
use ottla_config::keys::key::list_items;
use ottla_config::subscription;
use ottla_wire::messages::list_config_resources::ListConfigResourcesRequest;
use serde::Serialize;

use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, joined, optional, print};
use ottla_cli_base::{Reporting, confirm, value};

const INTERVAL: &str = "interval.ms";
const MATCH: &str = "match";
const METRICS: &str = "metrics";

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// List the subscriptions; `ottla top client-metrics` shows the metrics themselves
    #[command(visible_alias = "ls")]
    List(Reporting),
    /// Create a subscription, or change the given settings of one
    #[command(visible_alias = "create", alias = "alter")]
    Set(Set),
    /// Delete subscriptions
    Delete(Delete),
}

#[derive(Debug, clap::Args)]
pub(super) struct Set {
    /// The name of the subscription
    name: String,
    /// Prefixes of the names of the metrics to collect, or * for all; a new subscription needs this
    #[arg(long, value_name = "PREFIX,...")]
    metrics: Vec<String>,
    /// The time between two pushes, from 100ms to 1h [default for a new subscription: 5m]
    #[arg(long, value_name = "TIME", value_parser = value::duration)]
    interval: Option<Duration>,
    /// Only clients that match, such as client_id=orders-.* (repeatable); '' selects all clients
    #[allow(clippy::doc_markdown, reason = "this is the help text")]
    #[arg(long = "match", value_name = "SELECTOR=PATTERN")]
    patterns: Vec<String>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(super) struct Delete {
    /// The subscriptions to delete
    #[arg(required = true, value_name = "NAME")]
    names: Vec<String>,
    /// Do not fail if a subscription does not exist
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

#[derive(Debug, Serialize)]
struct List {
    subscriptions: Vec<Subscription>,
}

#[derive(Debug, Serialize)]
struct Subscription {
    name: String,
    metrics: Vec<String>,
    interval_ms: Option<u32>,
    #[serde(rename = "match")]
    patterns: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Outcomes<'a> {
    subscriptions: Vec<Outcome<'a>>,
}

#[derive(Debug, Serialize)]
struct Outcome<'a> {
    name: &'a str,
    status: &'static str,
}

pub(super) async fn run(command: Command) -> Result<()> {
    match command {
        Command::List(reporting) => list(&reporting).await,
        Command::Set(options) => set(&options).await,
        Command::Delete(options) => delete(&options).await,
    }
}

async fn names(client: &mut Client) -> Result<Vec<String>> {
    let request = ListConfigResourcesRequest {
        resource_types: vec![Kind::ClientMetrics as i8],
    };
    let answer = client.call_any(&request).await?;
    let response = answer.decode()?;
    answer.check(response.error_code)?;
    let resources = response.config_resources.into_iter();
    let mut names: Vec<_> = resources.map(|it| it.resource_name.into_owned()).collect();
    names.sort();
    Ok(names)
}

async fn list(reporting: &Reporting) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let mut subscriptions = Vec::new();
    for name in names(&mut client).await? {
        let settings = configs::all(&mut client, Kind::ClientMetrics, &name).await?;
        let text = |key: &str| {
            let found = settings.iter().find(|(name, _)| name == key);
            found.map_or("", |(_, value)| value.as_str())
        };
        let items = |key| {
            list_items(text(key))
                .into_iter()
                .map(str::to_owned)
                .collect()
        };
        subscriptions.push(Subscription {
            name,
            metrics: items(METRICS),
            interval_ms: text(INTERVAL).parse().ok(),
            patterns: items(MATCH),
        });
    }
    print(&List { subscriptions }, reporting.format())
}

async fn set(options: &Set) -> Result<()> {
    let name = &options.name;
    let list = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
    let mut values = vec![
        (METRICS, list(&options.metrics)),
        (
            INTERVAL,
            options.interval.map(|time| time.as_millis().to_string()),
        ),
        (MATCH, list(&options.patterns)),
    ];
    values.retain(|(_, value)| value.is_some());
    let mut client = options.reporting.connect.client()?;
    let exists = names(&mut client).await?.contains(name);
    if !exists && options.metrics.iter().all(String::is_empty) {
        bail!(
            "there is no subscription {name}, and a new one needs --metrics PREFIX or --metrics '*'"
        );
    }
    if values.is_empty() {
        bail!("nothing to change: give --metrics, --interval or --match");
    }
    let change = Change {
        kind: Kind::ClientMetrics,
        name: name.clone(),
        configs: values,
    };
    configs::alter(
        &mut client,
        &[change],
        options.dry_run.is_on,
        "subscription",
    )
    .await?;
    options.dry_run.note_validated();
    let status = if exists {
        options.dry_run.status("changed", "would-change")
    } else {
        options.dry_run.status("created", "would-create")
    };
    let subscriptions = vec![Outcome { name, status }];
    print(&Outcomes { subscriptions }, options.reporting.format())
}

async fn delete(options: &Delete) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut doomed = names(&mut client).await?;
    doomed.retain(|name| options.names.contains(name));
    let absent = options.names.iter().find(|name| !doomed.contains(name));
    if let Some(name) = absent.filter(|_| !options.if_exists) {
        bail!(
            "there is no subscription {name}, so nothing was deleted: `ottla client-metrics list` shows the subscriptions"
        );
    }
    if !doomed.is_empty() {
        if !options.yes && !options.dry_run.is_on {
            confirm::deletion_of(&format!("the subscription {}", doomed.join(", ")))?;
        }
        let removal = |name: &String| Change {
            kind: Kind::ClientMetrics,
            name: name.clone(),
            configs: subscription::keys()
                .iter()
                .map(|key| (key.name, None))
                .collect(),
        };
        let changes: Vec<_> = doomed.iter().map(removal).collect();
        configs::alter(&mut client, &changes, options.dry_run.is_on, "subscription").await?;
        options.dry_run.note_validated();
    }
    let outcomes = options.names.iter().map(|name| Outcome {
        name,
        status: if doomed.contains(name) {
            options.dry_run.status("deleted", "would-delete")
        } else {
            "absent"
        },
    });
    let subscriptions = outcomes.collect();
    print(&Outcomes { subscriptions }, options.reporting.format())
}

impl Report for List {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["NAME", "INTERVAL", "METRICS", "MATCH"]);
        for one in &self.subscriptions {
            table.row([
                &one.name,
                &optional(one.interval_ms.map(|ms| format!("{ms}ms"))),
                &joined(&one.metrics),
                &joined(&one.patterns),
            ]);
        }
        table.write(out)
    }
}

impl Report for Outcomes<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["NAME", "STATUS"]);
        for one in &self.subscriptions {
            table.row([&one.name, &one.status]);
        }
        table.write(out)
    }
}
