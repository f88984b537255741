//! `ottla schema config`: the compatibility level and the mode.

use std::io::{self, Write};

use anyhow::{Context as _, Result};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, optional};
use ottla_encoding::registry::{Refusal, segment};
use reqwest::Method;
use serde::Serialize;
use serde_json::json;

use super::Common;

const DEFAULT: &str = "DEFAULT";
pub const LEVELS: [&str; 8] = [
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
    DEFAULT,
];
pub const MODES: [&str; 5] = [
    "READWRITE",
    "READONLY",
    "READONLY_OVERRIDE",
    "IMPORT",
    DEFAULT,
];

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The subject [default: the whole registry]
    #[arg(value_name = "SUBJECT")]
    subject: Option<String>,
    /// Set the compatibility level; DEFAULT removes the setting
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    compatibility: Option<String>,
    /// Set the mode; DEFAULT removes the setting
    #[arg(long, value_name = "MODE", value_parser = MODES, ignore_case = true)]
    mode: Option<String>,
    /// Enter the mode IMPORT even if schemas exist
    #[arg(long, requires = "mode")]
    force: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Settings<'a> {
    subject: Option<&'a str>,
    compatibility: Option<&'a str>,
    mode: Option<&'a str>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut registry = options.common.registry()?;
    let subject = options.subject.as_deref();
    let scope = subject
        .map(segment)
        .transpose()?
        .map_or_default(|it| format!("/{it}"));
    let mut changes = [
        (
            "mode",
            &options.mode,
            format!("/mode{scope}?force={}", options.force),
        ),
        (
            "compatibility",
            &options.compatibility,
            format!("/config{scope}"),
        ),
    ];
    // A read-only subject refuses a new level, so change the level before making it read-only.
    if options
        .mode
        .as_ref()
        .is_some_and(|mode| mode.to_uppercase().starts_with("READONLY"))
    {
        changes.reverse();
    }
    let planned = changes.iter().filter_map(|(name, value, _)| {
        Some(format!("the {name} to {}", value.as_ref()?.to_uppercase()))
    });
    let planned: Vec<_> = planned.collect();
    if options.dry_run.is_on && !planned.is_empty() {
        registry
            .get(&format!("/config{scope}?defaultToGlobal=true"))
            .await?;
        let change = format!(
            "set {} for {}",
            planned.join(" and "),
            subject.unwrap_or("the whole registry")
        );
        return options
            .dry_run
            .would(&change, options.common.reporting.format());
    }
    for (name, value, target) in changes {
        let (method, body) = match value.as_deref().map(str::to_uppercase) {
            None => continue,
            Some(value) if value == DEFAULT => (Method::DELETE, None),
            Some(value) => (Method::PUT, Some(json!({ name: value }))),
        };
        let is_removal = body.is_none();
        match registry.call(method, &target, body).await {
            Err(error) if is_removal && Refusal::code_of(&error) / 100 == 404 => {}
            answer => drop(answer.with_context(|| format!("cannot set the {name}"))?),
        }
    }
    let config = registry
        .get(&format!("/config{scope}?defaultToGlobal=true"))
        .await?;
    let mode = registry
        .get(&format!("/mode{scope}?defaultToGlobal=true"))
        .await?;
    options.common.print(&Settings {
        subject,
        compatibility: config["compatibilityLevel"].as_str(),
        mode: mode["mode"].as_str(),
    })
}

impl Report for Settings<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["SUBJECT", "COMPATIBILITY", "MODE"]);
        table.row([
            &optional(self.subject),
            &optional(self.compatibility),
            &optional(self.mode),
        ]);
        table.write(out)
    }
}
