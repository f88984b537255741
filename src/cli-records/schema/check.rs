//! `ottla schema check`: asks the registry whether a schema meets a subject's compatibility level.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use ottla_cli_base::output::{Report, printable};
use ottla_cli_base::say;
use ottla_encoding::registry::{Refusal, Registry, Stored, UNEXPECTED, Version, segment};
use ottla_platform::shell::command_for;
use reqwest::Method;
use serde::Serialize;

use super::{Common, file};

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The subject, such as orders-value
    #[arg(value_name = "SUBJECT")]
    subject: String,
    /// The schema's file, or `-` for standard input
    file: PathBuf,
    #[command(flatten)]
    flags: file::Flags,
    /// Compare only with this version [default: the versions that a registration compares with]
    #[arg(long, value_name = "N")]
    version: Option<Version>,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
pub(super) struct Checked {
    pub(super) compatible: bool,
    pub(super) reasons: Vec<String>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let schema = options.flags.read(&options.file)?;
    let name = options.file.display();
    let mut registry = options.common.registry()?;
    let subject = &options.subject;
    if let Some(doubt) = registry.doubt_about(&schema).await {
        say(&format!("warning: {doubt}"));
    }
    let checked = check(
        &mut registry,
        subject,
        &schema,
        options.version,
        options.flags.normalize,
        &options.file,
    )
    .await?;
    options.common.print(&checked)?;
    ensure!(
        checked.compatible,
        "{name} is not compatible with subject {subject}; `{}` shows its compatibility level",
        command_for("schema config", subject, "")
    );
    Ok(())
}

/// Asks whether `subject` admits `schema`, which was read from `path`.
pub(super) async fn check(
    registry: &mut Registry,
    subject: &str,
    schema: &Stored,
    version: Option<Version>,
    normalize: bool,
    path: &Path,
) -> Result<Checked> {
    let failed = || format!("cannot check {}", path.display());
    let checked = match registry.versions(subject).await {
        Err(error) if Refusal::code_of(&error) == Refusal::NO_SUBJECT && version.is_none() => {
            registry
                .imports(schema)
                .await?
                .parse(schema)
                .with_context(failed)?;
            say(&format!(
                "warning: subject {subject} does not exist, so any valid schema is compatible"
            ));
            Checked {
                compatible: true,
                reasons: Vec::new(),
            }
        }
        Err(error) => return Err(error),
        Ok(_) => {
            let version = version.map_or_default(|it| format!("/{it}"));
            let target = format!(
                "/compatibility/subjects/{}/versions{version}?verbose=true&normalize={normalize}",
                segment(subject)?
            );
            let answer = registry
                .call(Method::POST, &target, Some(file::body(schema)))
                .await
                .with_context(failed)?;
            let reasons = answer["messages"].as_array().into_iter().flatten();
            Checked {
                compatible: answer["is_compatible"].as_bool().context(UNEXPECTED)?,
                reasons: reasons
                    .filter_map(|it| Some(it.as_str()?.to_owned()))
                    .collect(),
            }
        }
    };
    // Registries report a malformed schema as incompatible, so parse it here to show the real
    // error.
    if !checked.compatible {
        registry
            .imports(schema)
            .await?
            .parse(schema)
            .with_context(failed)?;
    }
    Ok(checked)
}

impl Report for Checked {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(
            out,
            "{}",
            if self.compatible {
                "compatible"
            } else {
                "incompatible"
            }
        )?;
        self.reasons
            .iter()
            .try_for_each(|reason| writeln!(out, "  {}", printable(reason)))
    }
}
