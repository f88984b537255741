//! `ottla log verify`: checks the files of a stopped node, or has running nodes scrub theirs.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, bail};
use ottla_cli_base::output::{Report, Table, optional, print};
use ottla_cli_base::value::cell_bytes;
use ottla_cli_base::{Reporting, block_on};
use ottla_storage::fs::{Fs, StdFs};
use serde::Serialize;

use super::scrub;
use crate::queries::replica_logs::Offsets;

/// Where a data directory holds the quorum's files.
const QUORUM_DIRECTORY: &str = "raft";

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// Data directories of a stopped node, or directories of single logs [default: start a scrub
    /// on the running cluster]
    #[arg(value_name = "DIR", conflicts_with_all = ["topic", "partition", "broker", "wait"])]
    directories: Vec<PathBuf>,
    #[command(flatten)]
    scrub: scrub::Request,
    #[command(flatten)]
    reporting: Reporting,
}

#[derive(Debug, Default, Serialize)]
struct Verified {
    directories: Vec<Directory>,
    /// The error of each directory that could not be checked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    not_checked: Vec<String>,
}

#[derive(Debug, Serialize)]
struct Directory {
    path: String,
    logs: usize,
    bytes: u64,
    findings: Vec<Finding>,
}

#[derive(Debug, Serialize)]
struct Finding {
    file: String,
    /// The offsets that this copy of the log has lost.
    lost: Option<Offsets>,
    problem: String,
}

pub(super) fn run(options: &Options) -> Result<()> {
    if options.directories.is_empty() {
        return block_on(scrub::run(&options.scrub, &options.reporting));
    }
    // Check all arguments first, so that a mistake in the last one does not show only after hours
    // spent on the first.
    for path in &options.directories {
        check_is_directory(path)?;
    }
    let mut verified = Verified::default();
    for path in &options.directories {
        match verify(path) {
            Ok(directory) => verified.directories.push(directory),
            Err(error) => verified.not_checked.push(ottla_client::message(&error)),
        }
    }
    let mut failures = verified.not_checked.clone();
    if verified.directories.is_empty() {
        bail!("{}", failures.join("\n"));
    }
    let printed = print(&verified, options.reporting.format());
    let count = verified.findings().count();
    if count > 0 {
        failures.push(format!(
            "found damage in {count} {}; start the node and run `ottla log verify --wait`, so that it repairs its logs \
             from the other replicas",
            if count == 1 { "place" } else { "places" }
        ));
    }
    // A reader that has closed the pipe must not turn damage into success.
    if !failures.is_empty() {
        bail!("{}", failures.join("\n"));
    }
    printed
}

fn check_is_directory(path: &Path) -> Result<()> {
    let shown = path.display();
    let found = path.metadata().with_context(|| {
        format!(
            "cannot open the directory {shown} (to scrub a topic of a running cluster, use --topic)"
        )
    })?;
    if !found.is_dir() {
        bail!(
            "{shown} is not a directory: name the directory that contains it, or read it with `ottla log dump`"
        );
    }
    Ok(())
}

fn verify(path: &Path) -> Result<Directory> {
    let fs: Arc<dyn Fs> = Arc::new(StdFs);
    let mut findings = Vec::new();
    let summary = ottla_storage::verify::directory(&fs, path, |finding| {
        findings.push(Finding {
            file: finding.path.display().to_string(),
            lost: finding
                .lost
                .map(|lost| (lost.start.get()..lost.end.get()).into()),
            problem: finding.problem,
        });
    });
    let summary = summary?;
    let quorum = path.join(QUORUM_DIRECTORY);
    for error in ottla_raft::inspect::verify(&ottla_raft::fs::StdFs, &quorum) {
        let (file, problem) = match error {
            ottla_raft::StartError::Corrupt {
                path,
                position,
                reason,
            } => (path, format!("damaged at byte {position}: {reason}")),
            other => (quorum.clone(), ottla_client::message(&other.into())),
        };
        findings.push(Finding {
            file: file.display().to_string(),
            lost: None,
            problem,
        });
    }
    Ok(Directory {
        path: path.display().to_string(),
        logs: summary.logs,
        bytes: summary.bytes,
        findings,
    })
}

impl Verified {
    fn findings(&self) -> impl Iterator<Item = &Finding> {
        self.directories.iter().flat_map(|one| &one.findings)
    }
}

impl Report for Verified {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut directories = Table::new(&["DIRECTORY", "LOGS", "READ", "FINDINGS"]);
        for one in &self.directories {
            directories.row([
                &one.path,
                &one.logs,
                &cell_bytes(one.bytes),
                &one.findings.len(),
            ]);
        }
        directories.write(out)?;
        if self.findings().next().is_none() {
            return Ok(());
        }
        writeln!(out)?;
        let mut findings = Table::new(&["FILE", "LOST-OFFSETS", "PROBLEM"]);
        for one in self.findings() {
            findings.row([&one.file, &optional(one.lost), &one.problem]);
        }
        findings.write(out)
    }
}
