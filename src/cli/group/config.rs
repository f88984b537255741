//! `ottla group config`: the settings of one group. They are independent of the group, so they can
//! be set before it exists.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::configs::{self, Change, Entry, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::inspect::inspect;
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_cli_base::value::KeyValue;
use ottla_cli_base::{Reporting, say, share};
use ottla_client::Client;
use serde::Serialize;

use crate::queue;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// List a group's settings with their values and sources
    #[command(visible_alias = "ls")]
    List(Subject),
    /// Change settings of a group, which need not exist yet
    Set {
        #[command(flatten)]
        subject: Subject,
        /// The new values
        #[arg(required = true, value_name = "KEY=VALUE")]
        settings: Vec<KeyValue>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Return settings of a group to their defaults
    Unset {
        #[command(flatten)]
        subject: Subject,
        /// The settings whose values to remove
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Subject {
    /// The group
    #[arg(value_name = "GROUP")]
    group: String,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Settings<'a> {
    group: &'a str,
    settings: Vec<Entry>,
}

#[derive(Debug, Serialize)]
struct Changed<'a> {
    group: &'a str,
    settings: Vec<NewValue<'a>>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    dry_run: bool,
}

#[derive(Debug, Serialize)]
struct NewValue<'a> {
    key: &'a str,
    /// Null if the setting has returned to its default.
    value: Option<&'a str>,
}

pub(super) async fn run(command: Command) -> Result<()> {
    let (subject, dry_run, settings): (_, _, Vec<_>) = match &command {
        Command::List(subject) => return list(subject).await,
        Command::Set {
            subject,
            settings,
            dry_run,
        } => {
            let values = settings.iter().map(|one| NewValue {
                key: &one.key,
                value: Some(&one.value),
            });
            (subject, dry_run, values.collect())
        }
        Command::Unset {
            subject,
            keys,
            dry_run,
        } => (
            subject,
            dry_run,
            keys.iter()
                .map(|key| NewValue { key, value: None })
                .collect(),
        ),
    };
    let Subject { group, reporting } = subject;
    let change = Change {
        kind: Kind::Group,
        name: group.clone(),
        configs: settings
            .iter()
            .map(|one| (one.key, one.value.map(str::to_owned)))
            .collect(),
    };
    let mut client = reporting.connect.client()?;
    if let Command::Unset { keys, .. } = &command {
        review_removals(&mut client, group, keys).await?;
    }
    configs::alter(&mut client, &[change], dry_run.is_on, "group").await?;
    dry_run.note_validated();
    if matches!(command, Command::Set { .. }) {
        advise(&mut client, group, &settings).await;
    }
    if !dry_run.is_on
        && settings
            .iter()
            .any(|it| ottla_config::share::is_key(it.key))
    {
        queue::retries::review(&mut client, group).await;
    }
    print(
        &Changed {
            group,
            settings,
            dry_run: dry_run.is_on,
        },
        reporting.format(),
    )
}

/// Refuses an unknown key, and points out a key that is not set, because the name of the group may
/// be misspelt.
async fn review_removals(client: &mut Client, group: &str, keys: &[String]) -> Result<()> {
    // A user may be allowed to change settings without being allowed to read them.
    let current = configs::entries(client, Kind::Group, group)
        .await
        .unwrap_or_default();
    for key in keys {
        configs::check_removal(Kind::Group, key, current.iter().map(|it| it.key.as_str()))?;
        if current
            .iter()
            .any(|it| it.key == *key && it.source != configs::OF_GROUP)
        {
            say(&format!(
                "warning: {key} is not set for group {group}, so it keeps its value"
            ));
        }
    }
    Ok(())
}

/// Points out new values that have no effect yet. The change has been made, so a failed lookup is
/// not an error.
async fn advise(client: &mut Client, group: &str, settings: &[NewValue<'_>]) {
    let value_of = |key: &str| {
        settings
            .iter()
            .find(|one| one.key == key)
            .and_then(|one| one.value)
    };
    let is_for_queues = settings
        .iter()
        .any(|one| ottla_config::share::is_key(one.key));
    match inspect(client, group).await {
        Ok(None) => say(&format!(
            "group {group} does not exist yet; the settings apply once it does"
        )),
        Ok(Some(found)) if is_for_queues && !found.is_share() => {
            say(&format!(
                "warning: group {group} is not a share group, so it ignores the settings of share groups"
            ));
        }
        Ok(Some(_)) if value_of("share.auto.offset.reset").is_some() => say(&format!(
            "warning: share.auto.offset.reset applies only to topics that the group has not read, {}",
            share::how_to_move(group)
        )),
        _ => {}
    }
    let Some(topic) = value_of("errors.deadletterqueue.topic.name").filter(|name| !name.is_empty())
    else {
        return;
    };
    queue::review_dead_letter_topic(client, topic).await;
}

async fn list(Subject { group, reporting }: &Subject) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let mut settings = configs::entries(&mut client, Kind::Group, group).await?;
    settings.sort();
    print(&Settings { group, settings }, reporting.format())
}

impl Report for Settings<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["KEY", "VALUE", "SOURCE"]);
        for one in &self.settings {
            table.row([&one.key, &optional(one.value.as_ref()), &one.source]);
        }
        table.write(out)
    }
}

impl Report for Changed<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["GROUP", "KEY", "VALUE"]);
        for one in &self.settings {
            table.row([&self.group, &one.key, &one.value.unwrap_or("(default)")]);
        }
        table.write(out)
    }
}
