//! `ottla backup restore`: restores one topic into the running cluster.

use std::time::Duration;

use anyhow::{Result, ensure};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{OutputFormat, optional, print, printable};
use ottla_cli_base::waiting::Waiting;
use ottla_cli_base::{Reporting, power, say, value};
use ottla_client::remote::Action;
use ottla_client::{ClientError, Topics};
use ottla_telemetry::listing::listed;

use super::contents::Contents;
use crate::remote::{Done, calls, problems};

const OLDER_BROKER: &str = "warning: the broker that manages backups runs an older release, which does \
    not check whether several topics have had this name, and restores no positions of groups";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The topic's name in the backup
    topic: String,
    /// The name of the new topic, which must not exist [default: the same name]
    #[arg(long = "as", value_name = "NAME")]
    name: Option<String>,
    /// The id of the backup, as `ottla backup list TOPIC` shows it; required if several topics have
    /// had the name [default: the newest one that has the topic]
    #[arg(long, value_name = "ID")]
    backup: Option<i64>,
    /// Set retention.ms=-1 on the new topic, so that old records do not expire at once
    #[arg(long)]
    keep_records: bool,
    /// How long to wait; the restore goes on after that
    #[arg(long, value_name = "TIME", default_value = "1h", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let mut waiting = Waiting::new(options.within);
    let format = options.reporting.format();
    let name = options.name.unwrap_or_else(|| options.topic.clone());
    let action = if options.dry_run.is_on {
        Action::PlanRestore {
            topic: options.topic,
            name: name.clone(),
            backup: options.backup,
            keep_records: options.keep_records,
        }
    } else {
        Action::Restore {
            topic: options.topic,
            name: name.clone(),
            backup: options.backup,
            keep_records: options.keep_records,
        }
    };
    let receipt = calls::act(&mut client, &action, "restore", options.within).await?;
    if receipt.contents.is_empty() {
        say(OLDER_BROKER);
    } else if matches!(format, OutputFormat::Table) {
        let contents = Contents {
            backups: &receipt.contents,
            warnings: &receipt.warnings,
        };
        print(&contents, format)?;
    }
    if options.dry_run.is_on {
        options.dry_run.note_unvalidated();
        let text = format!(
            "would restore the topic {} from backup {}",
            printable(&name),
            optional(receipt.backup)
        );
        return print(&Done { receipt, text }, format);
    }
    loop {
        let reason = match calls::status(&mut client).await {
            Ok(status) if !status.restoring.contains(&name) => break,
            Ok(status) => problems::failures(&status)
                .pop()
                .unwrap_or_else(|| "the leaders are copying the records".to_owned()),
            Err(error) if error.downcast_ref().is_some_and(ClientError::is_transient) => {
                error.to_string()
            }
            Err(error) => return Err(error),
        };
        ensure!(
            waiting.pause(&reason).await,
            "the --within timeout has expired ({reason}). The restore continues: repeat this \
             command to wait for it, or delete {name} to cancel it"
        );
    }
    // Deleting the topic also ends its restore.
    let topics = Topics::Named {
        names: std::slice::from_ref(&name),
        may_create: false,
    };
    let topic = client
        .ask_brokers(topics, async |_, metadata| {
            metadata.existing(&name).cloned()
        })
        .await?;
    power::review_new_topic(&mut client, &name, &topic).await;
    let groups = match receipt.restored_groups.as_slice() {
        [] => String::new(),
        names => format!(", with the positions of {}", printable(&listed(names))),
    };
    let text = format!(
        "restored the topic {name} from backup {}{groups}",
        optional(receipt.backup)
    );
    print(&Done { receipt, text }, format)
}
