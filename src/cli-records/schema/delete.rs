//! `ottla schema delete`.

use std::io::{self, Write};

use anyhow::{Context as _, Result};
use ottla_cli_base::confirm;
use ottla_cli_base::consequences::{self, Loss, amount};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, joined};
use ottla_encoding::registry::{Refusal, UNEXPECTED, Version, segment};
use reqwest::Method;
use serde::Serialize;
use serde_json::Value;

use super::Common;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The subject, such as orders-value
    #[arg(value_name = "SUBJECT")]
    subject: String,
    /// Delete only this version: a number, or latest
    #[arg(long, value_name = "N")]
    version: Option<Version>,
    /// Also remove the schemas' ids, so that their records can no longer be decoded
    #[arg(long)]
    permanent: bool,
    /// Do not ask for confirmation
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Deleted<'a> {
    subject: &'a str,
    versions: Vec<Value>,
    permanent: bool,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut registry = options.common.registry()?;
    let subject = &options.subject;
    let version = match options.version {
        // After the soft deletion, another version would be the latest.
        Some(Version::Latest) => Some(
            registry
                .by_version(subject, Version::Latest)
                .await?
                .version
                .context(UNEXPECTED)?,
        ),
        Some(Version::Number(number)) => Some(number),
        None => None,
    };
    let (what, rest) = match version {
        Some(number) => (format!("version {number}"), format!("/versions/{number}")),
        None => ("all versions".to_owned(), String::new()),
    };
    let target = format!("/subjects/{}{rest}", segment(subject)?);
    let how = if options.permanent {
        " permanently, which can make existing records unreadable"
    } else {
        ""
    };
    // A permanent deletion also removes the soft-deleted versions.
    let versions = if version.is_some() { "" } else { "/versions" };
    let found = registry
        .get(&format!("{target}{versions}?deleted={}", options.permanent))
        .await;
    let count = found
        .as_ref()
        .ok()
        .map(|it| it.as_array().map_or(1, Vec::len) as u64);
    let message = format!(
        "this deletes {} of subject {subject}{how}",
        amount(count, "version")
    );
    consequences::announce([Loss::Schemas.of(count, message)]);
    if options.dry_run.is_on {
        found?;
        let change = format!("delete {what} of subject {subject}{how}");
        return options
            .dry_run
            .would(&change, options.common.reporting.format());
    }
    if !options.yes {
        confirm::deletion_of(&format!("{what} of subject {subject}{how}"))?;
    }
    let mut answer = registry.call(Method::DELETE, &target, None).await;
    let failure = answer.as_ref().err().map(Refusal::code_of);
    if options.permanent && failure.is_none_or(|code| Refusal::SOFTLY_DELETED.contains(&code)) {
        answer = registry
            .call(Method::DELETE, &format!("{target}?permanent=true"), None)
            .await;
    }
    let versions = match answer? {
        Value::Array(versions) => versions,
        version => vec![version],
    };
    options.common.print(&Deleted {
        subject,
        versions,
        permanent: options.permanent,
    })
}

impl Report for Deleted<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["SUBJECT", "VERSIONS", "DELETED"]);
        table.row([
            &self.subject,
            &joined(&self.versions),
            &if self.permanent {
                "permanently"
            } else {
                "softly"
            },
        ]);
        table.write(out)
    }
}
