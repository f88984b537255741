//! `ottla mirror promote`.

use std::time::Duration;

use anyhow::{Result, ensure};
use ottla_cli_base::value;
use ottla_client::Client;
use ottla_client::mirror::Order;

use super::receipt::{Action, Outcome};
use super::{Named, find, repeat, send};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Promote only this topic (repeatable)
    #[arg(long = "topic", value_name = "TOPIC", value_delimiter = ',')]
    topics: Vec<String>,
    /// Promote all topics but this one (repeatable); with --force, this also pauses the mirror
    #[arg(
        long,
        value_name = "TOPIC",
        value_delimiter = ',',
        conflicts_with = "topics"
    )]
    except: Vec<String>,
    /// Do not contact the source: give up the records that were not copied, and abort open
    /// transactions
    #[arg(long)]
    force: bool,
    /// Run the checks and show the result, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation of --force
    #[arg(short, long)]
    yes: bool,
    /// How long to wait for the lag to reach zero and for open transactions to finish
    #[arg(long, value_name = "TIME", default_value = "2m", value_parser = value::duration)]
    within: Duration,
    #[command(flatten)]
    mirror: Named,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.mirror.reporting.connect.client()?;
    let name = &options.mirror.name;
    let status = find(&mut client, name).await?;
    let mut topics = options.topics;
    if !options.except.is_empty() {
        topics = status.topics.into_iter().map(|it| it.name).collect();
        for topic in &options.except {
            ensure!(
                topics.contains(topic),
                "topic {topic} is not among the mirrored topics"
            );
        }
        topics.retain(|it| !options.except.contains(it));
        ensure!(!topics.is_empty(), "--except leaves no topic to promote");
    }
    let promotion = Promotion {
        mirror: name,
        standby: status.standby,
        topics,
        force: options.force,
        within: options.within,
    };
    if options.force && !options.dry_run && !options.yes {
        promotion
            .attempts(&mut client, true)
            .await?
            .confirm("Promote these topics without any later records that the source may have?")?;
    }
    if options.force && !options.except.is_empty() && !options.dry_run {
        // A source that returns must not undo the changes that are made here in the meantime.
        send(&mut client, name, &Order::Pause).await?;
        ottla_cli_base::say(&format!(
            "note: the mirror is paused; finish the failover with \
             `ottla mirror promote {name} --force` once the other topics have recovered"
        ));
    }
    let outcome = promotion.attempts(&mut client, options.dry_run).await?;
    outcome.print(options.mirror.reporting.format())
}

pub(super) struct Promotion<'a> {
    pub(super) mirror: &'a str,
    pub(super) standby: bool,
    /// Without topics, the whole mirror is promoted.
    pub(super) topics: Vec<String>,
    pub(super) force: bool,
    pub(super) within: Duration,
}

impl<'a> Promotion<'a> {
    pub(super) async fn attempts(&self, client: &mut Client, dry_run: bool) -> Result<Outcome<'a>> {
        let order = Order::Promote {
            topics: self.topics.clone(),
            force: self.force,
            dry_run,
        };
        let action = if self.force {
            Action::Force
        } else {
            Action::Promote
        };
        Ok(Outcome {
            mirror: self.mirror,
            standby: self.standby,
            dry_run,
            receipt: repeat(client, self.mirror, &order, self.within).await?,
            action,
        })
    }
}
