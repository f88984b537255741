//! `ottla schema show`. Only the schema goes to the standard output, so it can be saved as a file.

use std::io::{self, Write};

use anyhow::{Result, ensure};
use ottla_cli_base::output::{OutputFormat, Report, joined, optional};
use ottla_cli_base::{printable_lines, say};
use ottla_encoding::registry::{Reference, Registry, Version};
use ottla_schema::id::SchemaId;
use serde::Serialize;
use serde_json::Value;

use super::Common;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// The subject, such as orders-value
    #[arg(value_name = "SUBJECT", required_unless_present = "id")]
    subject: Option<String>,
    /// The version of the subject
    #[arg(long, value_name = "N", default_value = "latest")]
    version: Version,
    /// Print the schema with this id or GUID instead
    #[arg(long, value_name = "ID", value_parser = schema_id, conflicts_with_all = ["subject", "version"])]
    id: Option<SchemaId>,
    #[command(flatten)]
    common: Common,
}

fn schema_id(text: &str) -> Result<SchemaId, &'static str> {
    let digits = text.replace('-', "");
    let guid = u128::from_str_radix(&digits, 16)
        .ok()
        .filter(|_| digits.len() == 32);
    let guid = guid.map(|guid| SchemaId::Guid(guid.to_be_bytes()));
    guid.or_else(|| text.parse().ok().map(SchemaId::Number))
        .ok_or("expected a number or a GUID")
}

#[derive(Debug, Serialize)]
struct Shown<'a> {
    subject: Option<&'a str>,
    version: Option<u32>,
    id: Option<i32>,
    format: &'a str,
    references: &'a [Reference],
    /// All versions of the subject, if a subject was named.
    versions: Vec<u32>,
    /// The subjects and versions that have this schema, if an id was named.
    used_by: Vec<Value>,
    schema: String,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut registry = options.common.registry()?;
    let mut versions = Vec::new();
    let mut used_by = Vec::new();
    let stored = if let Some(id) = options.id {
        let mut stored = registry.by_id(id).await?;
        if let SchemaId::Number(number) = id {
            stored.id = Some(number);
            if let Value::Array(all) = registry.get(&format!("/schemas/ids/{id}/versions")).await? {
                used_by = all;
            }
        }
        used_by = visible_users(&registry, used_by)?;
        stored
    } else {
        let subject = options.subject.as_deref().unwrap_or_default();
        versions = registry.versions(subject).await?;
        registry.by_version(subject, options.version).await?
    };
    let shown = Shown {
        subject: stored.subject.as_deref(),
        version: stored.version,
        id: stored.id,
        format: stored.format_name(),
        references: stored.references(),
        versions,
        used_by,
        schema: stored.indented(),
    };
    if options.common.reporting.format() == OutputFormat::Table {
        shown.introduce();
    }
    options.common.print(&shown)
}

/// Removes the subjects that the console's user must not see. Fails if no visible subject has the
/// schema.
fn visible_users(registry: &Registry, mut used_by: Vec<Value>) -> Result<Vec<Value>> {
    // A schema without known subjects needs an ACL for all subjects.
    let is_open = used_by.is_empty() && !registry.hides_subject("*");
    used_by.retain(|it| !registry.hides_subject(it["subject"].as_str().unwrap_or("*")));
    ensure!(
        is_open || !used_by.is_empty(),
        "you need an ACL that allows Describe on a subject that has this schema"
    );
    Ok(used_by)
}

impl Shown<'_> {
    fn introduce(&self) {
        let users = self
            .used_by
            .iter()
            .map(|it| format!("{}:{}", optional(it["subject"].as_str()), it["version"]));
        let facts = [
            ("format", self.format.to_owned()),
            ("id", optional(self.id)),
            ("version", optional(self.version)),
            ("all versions", joined(&self.versions)),
            ("registered as", joined(&users.collect::<Vec<_>>())),
            ("references", joined(self.references)),
        ];
        let known = facts.iter().filter(|(_, value)| !value.is_empty());
        say(&known
            .map(|(name, value)| format!("{name} {value}"))
            .collect::<Vec<_>>()
            .join("; "));
    }
}

impl Report for Shown<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        // An outside registry may keep the tabs and line ends of the original file, which must not
        // be escaped.
        let text = self.schema.replace("\r\n", "\n");
        let pieces: Vec<_> = text.split('\t').map(printable_lines).collect();
        writeln!(out, "{}", pieces.join("\t"))
    }
}
