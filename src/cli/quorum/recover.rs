//! `ottla quorum recover`: the flags and the confirmation. The server does the work on the stopped
//! node's files.

mod report;

use std::path::PathBuf;

use anyhow::{Context, Result};
use ottla_cli_base::output::print_with;
use ottla_client::HostPort;
pub(crate) use ottla_client::offline::recovery::{
    Execute, Plan, Position, RecoveryReport, RecoveryRequest,
};

use ottla_cli_base::consequences::{self, Loss};
use ottla_cli_base::output::OutputFormat;
use ottla_cli_base::{confirm, say};

use crate::Server;
use crate::node::Start;

#[derive(Debug, clap::Args)]
#[expect(clippy::struct_excessive_bools, reason = "each one is a flag")]
pub(crate) struct Options {
    /// Show what would be kept and what may be lost, and change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask; you confirm that the other voters are stopped for good
    #[arg(short, long)]
    yes: bool,
    /// Let this node into a cluster that another node has recovered; give that node's quorum
    /// address
    #[arg(long, value_name = "HOST:PORT", conflicts_with_all = ["survivor", "lost", "adopt", "adopt_all"])]
    rejoin: Option<HostPort>,
    /// The output of `--dry-run --json` on another node that still has its partitions (repeatable)
    #[arg(long, value_name = "FILE")]
    survivor: Vec<PathBuf>,
    /// Nodes whose partitions are gone, in addition to the other voters
    #[arg(long, value_name = "ID,...", value_delimiter = ',', value_parser = clap::value_parser!(i32).range(0..))]
    lost: Vec<i32>,
    /// Add the logs of these topics, given by name or id, to metadata that does not know them
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    adopt: Vec<String>,
    /// Adopt all logs that the metadata does not know
    #[arg(long, conflicts_with = "adopt")]
    adopt_all: bool,
    /// Turn off retention and compaction for all but the internal topics and the schema registry's,
    /// because the recovered settings may be outdated, and pause the mirrors
    #[arg(long, conflicts_with = "rejoin")]
    keep_records: bool,
    /// Print a table or JSON
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    output: OutputFormat,
    /// The same as --output json
    #[arg(long, conflicts_with = "output")]
    json: bool,
    #[command(
        flatten,
        next_help_heading = "The node's own flags, as for `ottla node start`"
    )]
    start: Start,
}

/// Reads a stopped node, and prepares its recovery without changing anything.
pub(crate) type Prepare<'a> = &'a dyn Fn(RecoveryRequest) -> Result<(RecoveryReport, Execute)>;

pub(crate) fn run(options: Options, server: &Server<'_>) -> Result<()> {
    let mut survivors = Vec::new();
    for file in &options.survivor {
        let name = file.display();
        let bytes = ottla_cli_base::input_file::read(file)
            .with_context(|| format!("cannot read {name}"))?;
        let (text, _, _) = encoding_rs::UTF_8.decode(&bytes);
        survivors.push(serde_json::from_str(&text).with_context(|| {
            format!("{name} is not the output of `ottla quorum recover --dry-run --json`")
        })?);
    }
    let (mut report, execute) = (server.prepare_recovery)(RecoveryRequest {
        config: options.start.load()?,
        is_dry_run: options.dry_run,
        rejoin: options.rejoin.map(|address| address.to_string()),
        survivors,
        lost: options.lost,
        adopt: options.adopt,
        adopts_all: options.adopt_all,
        keeps_records: options.keep_records,
    })?;
    let message =
        "this gives up an unknown number of changes to the metadata that only other nodes have";
    consequences::record(
        report
            .plan
            .iter()
            .map(|_| Loss::Metadata.of(None, message.to_owned())),
    );
    if !options.dry_run {
        if !options.yes {
            let mut findings = Vec::new();
            report::write_findings(&report, &mut findings)?;
            say(&String::from_utf8_lossy(&findings));
            let question = match report.plan {
                Some(_) => {
                    "Are all other voters stopped permanently, and do you accept these losses?"
                }
                None => "Set this node's metadata aside?",
            };
            confirm::ask(question, "nothing was changed")?;
        }
        execute()?;
        report.done = true;
    }
    let format = options.output.or_json(options.json);
    print_with(&report, format, report::write_table)
}
