//! `ottla import kafka`: the flags. The server does the work on the files.

mod report;

use std::path::PathBuf;

use anyhow::{Result, bail};
use ottla_cli_base::output::print_with;
pub(crate) use ottla_client::offline::import::{ImportReport, ImportRequest, Progress};

use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::say;

use crate::Server;
use crate::node::Start;

#[derive(Debug, clap::Subcommand)]
pub(crate) enum Command {
    /// Create this node's data directories from those of a stopped Apache Kafka node (KRaft, 3.9 to
    /// 4.x)
    Kafka(Box<Options>),
}

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub(crate) struct Options {
    /// All of the Kafka node's log.dirs, and its metadata.log.dir if it has one; they are not
    /// changed
    #[arg(value_name = "DIR", required = true, value_delimiter = ',')]
    directories: Vec<PathBuf>,
    /// The metadata directory of a Kafka controller, or a copy of it (repeatable); in a cluster,
    /// give those of all controllers on every node
    #[arg(long, value_name = "DIR")]
    metadata: Vec<PathBuf>,
    /// Check every record, show what would be imported and what would not, and write nothing
    #[arg(long)]
    dry_run: bool,
    /// Copy all segments instead of making hard links
    #[arg(long)]
    copy: bool,
    /// Accept missing offsets in topics that are not compacted, but once were
    #[arg(long)]
    allow_gaps: bool,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
    #[command(
        flatten,
        next_help_heading = "The new node's flags, as for `ottla node start`"
    )]
    start: Start,
}

pub(crate) fn run(Command::Kafka(options): Command, server: &Server<'_>) -> Result<()> {
    let request = ImportRequest {
        config: options.start.load()?,
        directories: options.directories,
        metadata: options.metadata,
        is_dry_run: options.dry_run,
        copies_all: options.copy,
        allows_gaps: options.allow_gaps,
    };
    let report = (server.import_kafka)(&request, |done, all| {
        say(&format!("{done} of {all} logs are done"));
    })?;
    print_with(
        &report,
        options.output.or_json(options.json),
        report::write_table,
    )?;
    if !report.refused.is_empty() {
        let lines: Vec<_> = report.refused.iter().map(ToString::to_string).collect();
        bail!(
            "nothing was imported, because the following cannot be imported completely:\n  {}",
            lines.join("\n  ")
        );
    }
    Ok(())
}
