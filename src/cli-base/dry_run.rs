//! The flag `--dry-run`, and what a command prints instead of making its change.
//!
//! Many requests cannot be validated without being executed. A dry run then checks what it can by
//! reading, and notes that the cluster may still refuse the change.

use std::io::{self, Write};

use anyhow::Result;
use serde::Serialize;

use crate::output::{OutputFormat, Report, print, printable};
use crate::{embedded, say};

#[derive(Clone, Copy, Debug, clap::Args)]
pub struct DryRun {
    /// Show what would change, without changing anything
    #[arg(id = "dry_run", long = "dry-run")]
    pub is_on: bool,
}

impl DryRun {
    /// The status of a row in a report.
    pub const fn status(self, done: &'static str, planned: &'static str) -> &'static str {
        if self.is_on { planned } else { done }
    }

    /// Marks a dry run whose change has passed all checks.
    pub fn note_validated(self) {
        if self.is_on {
            note("dry run: nothing was changed");
        }
    }

    /// Marks a dry run whose change the cluster has not validated.
    pub fn note_unvalidated(self) {
        if self.is_on {
            note(
                "dry run: nothing was changed; the cluster can still refuse the change, for example if you lack a permission",
            );
        }
    }

    /// Reports a change that the cluster has not validated. `change` is the text after "would".
    pub fn would(self, change: &str, format: OutputFormat) -> Result<()> {
        self.note_unvalidated();
        self.print(change, format)
    }

    /// Reports a change that has passed all checks.
    pub fn would_succeed(self, change: &str, format: OutputFormat) -> Result<()> {
        self.note_validated();
        self.print(change, format)
    }

    fn print(self, would: &str, format: OutputFormat) -> Result<()> {
        let dry_run = self.is_on;
        print(&Planned { dry_run, would }, format)
    }
}

/// Says that this was only a dry run. The console shows that by itself.
pub fn note(text: &str) {
    if !embedded::is_inside_node() {
        say(text);
    }
}

#[derive(Serialize)]
struct Planned<'a> {
    dry_run: bool,
    would: &'a str,
}

impl Report for Planned<'_> {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "would {}", printable(self.would))
    }
}
