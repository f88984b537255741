//! `ottla schema list`.

use std::collections::BTreeMap;
use std::io::{self, Write};

use anyhow::{Result, bail};
use ottla_cli_base::embedded;
use ottla_cli_base::output::{Report, Table, optional};
use ottla_encoding::registry::{Stored, UNEXPECTED, escaped};
use serde::Serialize;
use serde_json::Value;

use super::Common;

/// The registry sends the text of each schema, so a page has to be short.
const PAGE: usize = 200;
const CONSOLE_SUBJECTS_MAX: usize = 2000;

#[derive(Debug, clap::Args)]
pub struct Options {
    /// List only the subjects whose names start with this text
    prefix: Option<String>,
    /// Include softly deleted subjects and versions
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    common: Common,
}

#[derive(Debug, Serialize)]
struct Subjects {
    subjects: Vec<Row>,
    /// Whether the list was truncated, which happens only in the console.
    has_more: bool,
}

#[derive(Debug, Serialize)]
struct Row {
    format: String,
    subject: String,
    version: Option<u32>,
    id: Option<i32>,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let mut registry = options.common.registry()?;
    let prefix = options.prefix.as_deref().unwrap_or_default();
    let query = format!(
        "latestOnly=true&deleted={}&subjectPrefix={}&limit={PAGE}",
        options.deleted,
        escaped(prefix)
    );
    let mut rows = BTreeMap::new();
    let mut offset = 0;
    let has_more = loop {
        let Value::Array(page) = registry
            .get(&format!("/schemas?{query}&offset={offset}"))
            .await?
        else {
            bail!(UNEXPECTED);
        };
        let before = rows.len();
        offset += page.len();
        for entry in page {
            let stored = Stored::of(entry)?;
            let row = Row {
                format: stored.format_name().to_owned(),
                subject: stored.subject.unwrap_or_default(),
                version: stored.version,
                id: stored.id,
            };
            rows.insert(row.subject.clone(), row);
        }
        // A registry that ignores the offset repeats its page.
        if rows.len() == before || (embedded::is_inside_node() && rows.len() > CONSOLE_SUBJECTS_MAX)
        {
            break rows.len() > before;
        }
    };
    let subjects = rows
        .into_values()
        .filter(|row| row.subject.starts_with(prefix) && !registry.hides_subject(&row.subject))
        .collect();
    options.common.print(&Subjects { subjects, has_more })
}

impl Report for Subjects {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "FORMAT"]);
        for row in &self.subjects {
            table.row([
                &row.subject,
                &optional(row.version),
                &optional(row.id),
                &row.format,
            ]);
        }
        table.write(out)
    }
}
