//! `ottla schema register`. A schema that the subject already has keeps its version and its id.

use std::io::{self, Write};
use std::path::PathBuf;

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::{Report, Table, optional};
use ottla_cli_base::say;
use ottla_encoding::registry::{Refusal, Registry, Stored, UNEXPECTED, segment};
use reqwest::Method;
use serde::Serialize;

use super::check::check;
use super::{Common, file};

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The subject; serializers use TOPIC-value and TOPIC-key
    #[arg(value_name = "SUBJECT")]
    subject: String,
    /// The schema's file, or `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    flags: file::Flags,
    /// Give the schema this id; this needs the mode IMPORT
    #[arg(long, value_name = "ID")]
    id: Option<u32>,
    /// With --id, give the schema this version
    #[arg(long, value_name = "N", requires = "id")]
    version: Option<u32>,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Registered<'a> {
    subject: &'a str,
    version: Option<u64>,
    id: u64,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let schema = options.flags.read(&options.file)?;
    let mut body = file::body(&schema);
    for (name, number) in [("id", options.id), ("version", options.version)] {
        if let Some(number) = number {
            body[name] = number.into();
        }
    }
    let mut registry = options.common.registry()?;
    if let Some(doubt) = registry.doubt_about(&schema).await {
        say(&format!("warning: {doubt}"));
    }
    if options.dry_run.is_on {
        let change = plan(&mut registry, &schema, &options).await?;
        return options
            .dry_run
            .would(&change, options.common.reporting.format());
    }
    let subject = segment(&options.subject)?;
    let normalize = options.flags.normalize;
    let target = format!("/subjects/{subject}/versions?normalize={normalize}");
    let answer = registry.call(Method::POST, &target, Some(body)).await;
    let answer = answer.with_context(|| format!("cannot register {}", options.file.display()))?;
    let id = answer["id"].as_u64().context(UNEXPECTED)?;
    let mut version = answer["version"].as_u64();
    // Older registries answer only with the id. The schema is registered even if this lookup fails.
    if version.is_none() {
        let target = format!("/subjects/{subject}?normalize={normalize}");
        let found = registry
            .call(Method::POST, &target, Some(file::body(&schema)))
            .await;
        version = found.ok().and_then(|found| found["version"].as_u64());
    }
    options.common.print(&Registered {
        subject: &options.subject,
        version,
        id,
    })
}

/// Says what a registration would do, and fails if the schema is malformed or incompatible.
async fn plan(registry: &mut Registry, schema: &Stored, options: &Options) -> Result<String> {
    let subject = &options.subject;
    let name = options.file.display();
    // An import is not checked for compatibility.
    if let Some(id) = options.id {
        registry.imports(schema).await?.parse(schema)?;
        return Ok(format!(
            "import {name} into subject {subject} with the id {id}"
        ));
    }
    let normalize = options.flags.normalize;
    let target = format!("/subjects/{}?normalize={normalize}", segment(subject)?);
    match registry
        .call(Method::POST, &target, Some(file::body(schema)))
        .await
    {
        Ok(found) => {
            return Ok(format!(
                "keep version {} of subject {subject}, which is this schema",
                found["version"]
            ));
        }
        Err(error) if Refusal::code_of(&error) / 100 == 404 => {}
        Err(error) => return Err(error),
    }
    let checked = check(registry, subject, schema, None, normalize, &options.file).await?;
    ensure!(
        checked.compatible,
        "{name} is not compatible with subject {subject}: {}",
        checked.reasons.join("; ")
    );
    Ok(format!(
        "register {name} as a new version of subject {subject}"
    ))
}

impl Report for Registered<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["SUBJECT", "VERSION", "ID"]);
        table.row([&self.subject, &optional(self.version), &self.id]);
        table.write(out)
    }
}
