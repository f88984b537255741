//! Reports the files that a run of `ottla cluster init` has written, and the operator's next steps.

use std::io::{self, Write};

use ottla_cli_base::output::{Report, Table};
use serde::Serialize;

use super::directory::{Action, Change, Directory};
use super::layout::Node;
use super::steps::Run;
use super::{Options, warnings};

#[derive(Serialize)]
pub(super) struct Outcome<'a> {
    dry_run: bool,
    nodes: Vec<Node>,
    files: &'a [Change],
    /// When the first of the nodes' certificates ends.
    certificates_end: Option<String>,
    pub(super) warnings: Vec<String>,
    #[serde(skip)]
    steps: Vec<String>,
    #[serde(skip)]
    directory: &'a Directory,
}

impl<'a> Outcome<'a> {
    pub(super) fn new(run: &Run<'a>, certificates_end: Option<String>, options: &Options) -> Self {
        let directory = run.directory;
        let mut warnings = directory.warnings.clone();
        warnings.extend(warnings::of(run, &options.hosts));
        let mut nodes = run.layout.nodes.clone();
        // A node's settings may hold a password.
        for node in &mut nodes {
            node.settings.clear();
        }
        Self {
            dry_run: options.dry_run.is_on,
            nodes,
            files: &directory.changes,
            certificates_end,
            warnings,
            steps: run.steps(),
            directory,
        }
    }

    fn write_files(&self, out: &mut dyn Write) -> io::Result<()> {
        if self.files.is_empty() {
            return writeln!(out, "no file has changed");
        }
        let mut rows: Vec<(&str, Action, Vec<&str>)> = Vec::new();
        for change in self.files {
            let (parent, name) = change.file.split_once('/').unwrap_or(("", &change.file));
            match rows
                .iter_mut()
                .find(|(known, action, _)| (*known, *action) == (parent, change.action))
            {
                Some((_, _, names)) => names.push(name),
                None => rows.push((parent, change.action, vec![name])),
            }
        }
        let mut table = Table::new(&["DIRECTORY", "STATUS", "FILES"]);
        for (parent, action, names) in rows {
            let status = match (action, self.dry_run) {
                (Action::Create, false) => "created",
                (Action::Create, true) => "would-create",
                (Action::Update, false) => "updated",
                (Action::Update, true) => "would-update",
                (Action::Propose, _) => "kept",
            };
            table.row([
                &self.directory.path(parent).display(),
                &status,
                &names.join(" "),
            ]);
        }
        table.write(out)
    }
}

impl Report for Outcome<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        self.write_files(out)?;
        if let Some(date) = &self.certificates_end {
            writeln!(
                out,
                "\nRenew the nodes' certificates before they end on {date}."
            )?;
        }
        if self.steps.is_empty() {
            return Ok(());
        }
        let heading = if self.dry_run {
            "Steps after a real run"
        } else {
            "Next steps"
        };
        writeln!(out, "\n{heading}, which docs/production.md explains:")?;
        for (number, step) in (1..).zip(&self.steps) {
            let step = step.replace('\n', "\n   ").replace('\t', "    ");
            writeln!(
                out,
                "\n{number}. {}",
                ottla_cli_base::printable_lines(&step)
            )?;
        }
        Ok(())
    }
}
