//! `ottla cluster read-only` and `ottla cluster writable`.

use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, print, printable};
use ottla_cli_base::{Reporting, confirm, say};
use ottla_client::mirror::Order;
use ottla_metadata::mirror::MirrorState;
use serde::Serialize;

use crate::mirror::site;

const SUCCESSOR: &str = "warning: this cluster cannot know whether its standby has been promoted. If it has, clients could write \
    to both clusters, and one of them would lose its new records. Check with `ottla mirror status` at the standby, and run \
    `ottla mirror switch` there instead if it is promoted";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct WritableOptions {
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct State {
    read_only: bool,
    changed: bool,
}

pub(super) async fn set(Options { dry_run, reporting }: Options) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let before = site::inventory(&mut client).await?;
    if before.standby_of.is_some() {
        bail!(
            "this cluster is a standby, so it is already read-only: run the command against the active cluster"
        );
    }
    if dry_run.is_on {
        let verb = if before.is_read_only { "leave" } else { "make" };
        return dry_run.would(&format!("{verb} the cluster read-only"), reporting.format());
    }
    site::order(&mut client, &Order::SetReadOnly { is_on: true }).await?;
    let state = State {
        read_only: true,
        changed: !before.is_read_only,
    };
    print(&state, reporting.format())
}

pub(super) async fn end(
    WritableOptions {
        yes,
        dry_run,
        reporting,
    }: WritableOptions,
) -> Result<()> {
    let mut client = reporting.connect.client()?;
    let before = site::inventory(&mut client).await?;
    if before.standby_of.is_some() {
        let mirrors = client.mirrors(None).await?;
        let standby = mirrors.iter().find(|it| it.state != MirrorState::Promoted);
        bail!(
            "this cluster is a standby, so only a promotion makes it writable: run `ottla mirror switch {0}`, or \
             `ottla mirror promote {0} --force` if its source has failed",
            printable(standby.map_or("NAME", |it| &it.name))
        );
    }
    if before.is_read_only {
        say(SUCCESSOR);
        if dry_run.is_on {
            return dry_run.would("make the cluster writable", reporting.format());
        }
        if !yes {
            confirm::ask("Make this cluster writable?", "nothing was changed")?;
        }
        site::order(&mut client, &Order::SetReadOnly { is_on: false }).await?;
    }
    let state = State {
        read_only: false,
        changed: before.is_read_only,
    };
    print(&state, reporting.format())
}

impl Report for State {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let when = if self.changed { "now" } else { "already" };
        let state = if self.read_only {
            "read-only"
        } else {
            "writable"
        };
        writeln!(out, "the cluster is {when} {state}")
    }
}
