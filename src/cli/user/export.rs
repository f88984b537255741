//! `ottla user allow-export` and `ottla user deny-export`.

use std::io::{self, Write};

use anyhow::Result;
use ottla_cli_base::Reporting;
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::consequences::Loss;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, print, printable};
use ottla_client::mirror::Order;
use serde::Serialize;

use crate::acl;
use crate::mirror::site;

#[derive(Debug, clap::Args)]
pub(crate) struct AllowOptions {
    /// The user that the standby's mirror logs in as; it replaces the one that was allowed before
    #[arg(value_parser = one_principal)]
    principal: String,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, clap::Args)]
pub(crate) struct DenyOptions {
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Serialize)]
struct Export {
    export: Option<String>,
}

fn one_principal(text: &str) -> Result<String, &'static str> {
    if text.is_empty() || text == "*" || text.ends_with(":*") {
        return Err("expected the name of one user");
    }
    acl::principal(text)
}

pub(super) async fn allow(options: AllowOptions) -> Result<()> {
    set(
        Some(options.principal),
        options.dry_run,
        options.consent,
        &options.reporting,
    )
    .await
}

pub(super) async fn deny(options: DenyOptions) -> Result<()> {
    set(None, options.dry_run, options.consent, &options.reporting).await
}

async fn set(
    export: Option<String>,
    dry_run: DryRun,
    consent: Consent,
    reporting: &Reporting,
) -> Result<()> {
    let mut client = reporting.connect.client()?;
    // If the cluster does not support the export, this call gives a clearer error than the order
    // would.
    let former = site::inventory(&mut client).await?.user_export;
    let loss = former
        .filter(|it| Some(it) != export.as_ref())
        .map(|former| {
            let message = format!(
                "{former} can then no longer copy the users, so its standby stops following them"
            );
            Loss::Access.of_exactly(1, message)
        });
    consent.obtain(Vec::from_iter(loss), dry_run.is_on)?;
    if dry_run.is_on {
        let change = format!(
            "let {} export the users with their credentials",
            export.as_deref().unwrap_or("nobody")
        );
        return dry_run.would(&change, reporting.format());
    }
    let principal = export.clone();
    site::order(&mut client, &Order::ExportUsers { principal }).await?;
    print(&Export { export }, reporting.format())
}

pub(super) fn write_export(out: &mut dyn Write, principal: &str) -> io::Result<()> {
    let principal = printable(principal);
    writeln!(
        out,
        "{principal} may export the users with their credentials"
    )
}

impl Report for Export {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        write_export(out, self.export.as_deref().unwrap_or("nobody"))
    }
}
