//! `ottla broker config set` and `unset`. A change that has no effect on some broker is reported
//! with the reason.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::configs::{self, Change, Entry, Kind, OF_ALL_BROKERS, OF_ONE_BROKER, STATIC};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::output::{Report, Table, joined, print};
use ottla_cli_base::say;
use ottla_cli_base::value::KeyValue;
use ottla_client::{Topics, message};
use ottla_config::security::acl_groups;
use serde::Serialize;

use super::{ONLY_IN_OTTLA, Scope, Setting, is_used, of_brokers};
use crate::acl::letters::Letters;
use crate::acl::{dormant, loss};
use crate::topic::expiry::{self, Edit, Level};

#[derive(Debug, clap::Args)]
pub(crate) struct Set {
    /// The new values
    #[arg(required = true, value_name = "KEY=VALUE")]
    settings: Vec<KeyValue>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Unset {
    /// The settings whose values to remove
    #[arg(required = true, value_name = "KEY")]
    keys: Vec<String>,
    #[command(flatten)]
    options: Options,
}

#[derive(Debug, clap::Args)]
struct Options {
    /// Check whether the command would succeed, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    scope: Scope,
}

#[derive(Debug, Serialize)]
struct Changed {
    /// `None` refers to the default for all brokers.
    broker: Option<i32>,
    settings: Vec<Outcome>,
}

#[derive(Debug, Serialize)]
struct Outcome {
    key: String,
    action: &'static str,
    used: bool,
}

pub(super) async fn set(Set { settings, options }: Set) -> Result<()> {
    let values = settings
        .iter()
        .map(|one| (one.key.as_str(), Some(one.value.clone())));
    configs::review(&settings);
    change(values.collect(), &options).await
}

pub(super) async fn unset(Unset { keys, options }: Unset) -> Result<()> {
    change(
        keys.iter().map(|key| (key.as_str(), None)).collect(),
        &options,
    )
    .await
}

async fn change(values: Vec<(&str, Option<String>)>, options: &Options) -> Result<()> {
    let Scope { id, reporting } = &options.scope;
    let mut client = reporting.connect.client()?;
    let live = client.metadata(Topics::NONE).await?.brokers;
    // Prefer the broker itself, because it validates the key stores that are set for it. The
    // settings of a stopped broker can be changed through any other broker.
    let own = id.and_then(|id| live.get(&id));
    let (before, query_outcome) = of_brokers(&mut client, id.filter(|_| own.is_some())).await?;
    if let Some(broker) = own {
        client = client.only(broker.address.clone());
    }
    let name = id.map_or_default(|id| id.to_string());
    let keys: Vec<_> = values.iter().map(|(key, _)| *key).collect();
    let level = id.map_or(OF_ALL_BROKERS, |_| OF_ONE_BROKER);
    let stored = match configs::entries(&mut client, Kind::Broker, &name).await {
        // Other brokers describe a stopped broker only if it has values of its own.
        Err(_) if id.is_some() && own.is_none() => Vec::new(),
        stored => stored?,
    };
    for (key, _) in values.iter().filter(|(_, value)| value.is_none()) {
        let described = before.iter().map(|one| &one.entry).chain(&stored);
        configs::check_removal(Kind::Broker, key, described.map(|it| it.key.as_str()))?;
    }
    let change = Change {
        kind: Kind::Broker,
        name,
        configs: values.clone(),
    };
    let subject = id.map_or("all brokers", |_| "broker");
    let changes_groups = keys.iter().any(|key| acl_groups::KEYS.contains(key));
    let mut letters = None;
    if changes_groups {
        letters = Letters::read(&mut client).await;
    }
    let edits: Vec<_> = values
        .iter()
        .map(|(key, value)| Edit::new(key, value.as_deref()))
        .collect();
    let whose = id.map_or(Level::Cluster, Level::Broker);
    let mut consequences = expiry::consequences(&client, whose, &[], &edits).await;
    if let Some(letters) = letters
        .as_ref()
        .filter(|_| gives_other_groups(&edits, &stored))
    {
        consequences.extend(loss::of_other_groups(letters.acls.iter()));
    }
    options.consent.obtain(consequences, options.dry_run)?;
    configs::alter(&mut client, &[change], options.dry_run, subject).await?;

    if changes_groups {
        dormant::note_affected(&mut client).await;
    }
    if let Some(before) = letters {
        let mut after = before.clone();
        after.change_group_settings(|key| {
            let (_, value) = values.iter().find(|it| it.0 == key)?;
            Some(value.as_ref().is_some_and(|it| !it.trim().is_empty()))
        });
        for warning in after.warnings_since(&before) {
            say(&format!("warning: {warning}"));
        }
    }

    let is_ottla = before.iter().any(|one| one.entry.key == ONLY_IN_OTTLA);
    let outcomes = values.iter().map(|(key, value)| {
        let was_set = stored
            .iter()
            .any(|one| one.key == *key && one.source == level);
        let action = match value {
            None if !was_set => "not set",
            _ if options.dry_run => "valid",
            None => "unset",
            Some(_) => "set",
        };
        Outcome {
            key: (*key).to_owned(),
            action,
            used: !is_ottla || is_used(key, level),
        }
    });
    let changed = Changed {
        broker: *id,
        settings: outcomes.collect(),
    };
    print(&changed, reporting.format())?;
    for (outcome, (key, value)) in changed.settings.iter().zip(&values) {
        if value.is_some() && !outcome.used {
            let reason = if is_used(key, STATIC) {
                "only the value that a node is started with takes effect"
            } else {
                "it has no effect"
            };
            say(&format!(
                "warning: {key} is unused: ottla stores the value, but {reason}"
            ));
        }
        for setting in before.iter().filter(|one| one.entry.key == *key) {
            let is_concerned = id.is_none_or(|id| setting.brokers.contains(&id));
            if let Some(reason) = obstacle(setting, level, outcome).filter(|_| is_concerned) {
                say(&format!(
                    "warning: on broker {}, {key} {reason}",
                    joined(&setting.brokers)
                ));
            }
        }
    }
    if let Err(error) = query_outcome {
        say(&format!(
            "warning: a broker could not be asked for its own values of {}: {}",
            keys.join(", "),
            message(&error)
        ));
    }
    Ok(())
}

fn gives_other_groups(edits: &[Edit<'_>], stored: &[Entry]) -> bool {
    let mut for_groups = edits.iter().filter(|it| acl_groups::KEYS.contains(&it.key));
    for_groups.any(|edit| {
        let old = stored.iter().find(|it| it.key == edit.key);
        old.and_then(|it| it.value.as_deref()).unwrap_or_default() != edit.value.unwrap_or_default()
    })
}

/// Why brokers keep the value that they had before a change at `level`.
fn obstacle(before: &Setting, level: &str, outcome: &Outcome) -> Option<&'static str> {
    match before.entry.source {
        OF_ONE_BROKER if level == OF_ALL_BROKERS => Some(
            "keeps the value that was set for that broker: remove it with `ottla broker config unset KEY --id N`",
        ),
        _ if outcome.action != "not set" => None,
        OF_ALL_BROKERS => {
            Some("keeps the value that was set for all brokers: leave out --id to remove it")
        }
        STATIC => Some(
            "keeps the value that the node was started with: change it there, and restart the node",
        ),
        _ => None,
    }
}

impl Report for Changed {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let broker = self
            .broker
            .map_or_else(|| "all".to_owned(), |id| id.to_string());
        let mut table = Table::new(&["KEY", "BROKER", "STATUS"]);
        for one in &self.settings {
            table.row([&one.key, &broker, &one.action]);
        }
        table.write(out)
    }
}
