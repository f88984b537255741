//! `ottla schema enable`: turns on the cluster's registry, which can take over the topic of an
//! outside registry.

use std::io::{self, Write};

use anyhow::{Result, ensure};
use ottla_client::Topics;
use ottla_config::registry::ENABLE;
use ottla_metadata::feature::Feature;
use ottla_metadata::schemas::{MANAGED, TOPIC, TOPIC_SETTINGS};
use serde::Serialize;

use ottla_cli_base::configs::{self, Change, Kind};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::levels::levels;
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::{Reporting, confirm};

#[derive(Debug, clap::Args)]
pub struct Options {
    /// Take over the topic of an outside registry, which can no longer write to it afterwards
    #[arg(long)]
    take_over: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Enabled {
    taken_over: bool,
    /// Whether the topic still belongs to an outside registry.
    left_alone: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let (level, _) = levels(&mut client).await?;
    let level = level.cast_unsigned();
    ensure!(
        !Feature::Schemas.needs_upgrade_from(level),
        Feature::Schemas.refusal().at(level)
    );
    let metadata = client.metadata(Topics::All).await?;
    let mut is_foreign = false;
    if let Some(topic) = metadata.topics.get(TOPIC) {
        let settings = configs::all(&mut client, Kind::Topic, TOPIC).await?;
        is_foreign = !settings
            .iter()
            .any(|(key, value)| key == MANAGED && value.eq_ignore_ascii_case("true"));
        ensure!(
            !options.take_over || topic.partitions.len() == 1,
            "{TOPIC} has several partitions, so it is not the topic of a schema registry; nothing was changed"
        );
    } else {
        ensure!(
            !options.take_over,
            "there is no topic {TOPIC} to take over, or you may not describe it; leave out --take-over to start an empty registry"
        );
    }
    let taken_over = is_foreign && options.take_over;
    if options.dry_run.is_on {
        let change = if taken_over {
            format!("enable the schema registry, and take over {TOPIC}")
        } else {
            "enable the schema registry".to_owned()
        };
        return options.dry_run.would(&change, options.reporting.format());
    }
    if taken_over && !options.yes {
        let question = format!(
            "The outside registry will no longer be able to write to {TOPIC}, so stop it first. Take over the topic?"
        );
        confirm::ask(&question, "nothing was changed")?;
    }
    let change = Change {
        kind: Kind::Broker,
        name: String::new(),
        configs: vec![(ENABLE, Some("true".to_owned()))],
    };
    configs::alter(&mut client, &[change], false, ENABLE).await?;
    if taken_over {
        let configs = TOPIC_SETTINGS
            .iter()
            .map(|(key, value)| (*key, Some((*value).to_owned())))
            .collect();
        let change = Change {
            kind: Kind::Topic,
            name: TOPIC.to_owned(),
            configs,
        };
        configs::alter(
            &mut client,
            &[change],
            false,
            "the registry is enabled, but cannot take over",
        )
        .await?;
    }
    print(
        &Enabled {
            taken_over,
            left_alone: is_foreign && !taken_over,
        },
        options.reporting.format(),
    )
}

impl Report for Enabled {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "the schema registry is enabled")?;
        if self.taken_over {
            writeln!(
                out,
                "it has taken over {TOPIC}, with all schemas and their ids"
            )?;
        } else if self.left_alone {
            writeln!(
                out,
                "it is read-only, because {TOPIC} belongs to an outside registry and is left \
                 alone; to replace that registry, stop it and run \
                 `ottla schema enable --take-over`"
            )?;
        }
        Ok(())
    }
}
