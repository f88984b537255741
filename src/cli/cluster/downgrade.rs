//! `ottla cluster downgrade`: lowers the feature level, so that an older release can open the
//! cluster's data.

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::levels::levels;
use ottla_cli_base::output::{Report, print};
use ottla_cli_base::{Reporting, confirm, say};
use ottla_client::ClientError;
use ottla_metadata::feature::Feature;
use serde::Serialize;

use super::upgrade::{Change, set_level};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The new feature level, which the older release must support
    #[arg(long, value_name = "LEVEL", value_parser = clap::value_parser!(i16).range(1..))]
    to: i16,
    /// Delete the metadata that the lower level cannot represent, instead of failing
    #[arg(long = "unsafe")]
    accepts_losses: bool,
    /// Do not ask for confirmation before an unsafe downgrade
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Downgrade {
    from: i16,
    to: i16,
    dry_run: bool,
    /// The features that the lower level lacks.
    disabled: Vec<&'static str>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut client = options.reporting.connect.client()?;
    let (from, _) = levels(&mut client).await?;
    let to = options.to;
    if to > from {
        bail!(
            "the cluster works at level {from}, which is below {to}: `ottla cluster upgrade` raises the level"
        );
    }
    let is_disabled =
        |it: &&Feature| it.exists_at(from.cast_unsigned()) && !it.exists_at(to.cast_unsigned());
    let disabled = Feature::ALL.iter().filter(is_disabled).map(|it| it.name());
    let downgrade = Downgrade {
        from,
        to,
        dry_run: options.dry_run.is_on,
        disabled: disabled.collect(),
    };

    // First report the obstacles that no flag overrides. If the safe downgrade is then refused,
    // the reason must be a loss of data.
    set_level(&mut client, to, Change::UnsafeDowngrade, true).await?;
    let mut change = Change::SafeDowngrade;
    if let Err(loss) = set_level(&mut client, to, change, true).await {
        if loss.is::<ClientError>() {
            return Err(loss);
        }
        if !options.accepts_losses {
            bail!("{loss} The flag for an unsafe downgrade is --unsafe.");
        }
        let message = format!("the downgrade is unsafe for at least this reason: {loss}");
        consequences::announce([Loss::Metadata.of(None, message)]);
        change = Change::UnsafeDowngrade;
        if !options.yes && !downgrade.dry_run {
            let features = downgrade.disabled.join("; ");
            confirm::ask(
                &format!("Delete all metadata of these features: {features}?"),
                "nothing was changed",
            )?;
        }
    }
    if !downgrade.dry_run {
        set_level(&mut client, to, change, false).await?;
    }
    print(&downgrade, options.reporting.format())?;
    options.dry_run.note_validated();
    if !downgrade.dry_run && to < from {
        say(
            "note: before you install the older release on a node, wait until it logs \"the metadata are written in the form of \
             the lower feature level\"",
        );
    }
    Ok(())
}

impl Report for Downgrade {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let Self { from, to, .. } = self;
        if from == to {
            return writeln!(out, "the cluster works at level {to} already");
        }
        let verb = if self.dry_run {
            "would lower"
        } else {
            "lowered"
        };
        writeln!(
            out,
            "{verb} the level from {from} to {to}, which turns off:"
        )?;
        for feature in &self.disabled {
            writeln!(out, "  {feature}")?;
        }
        Ok(())
    }
}
