//! Command output: tables for people and JSON for scripts, both from one report value.
//!
//! - A table has upper-case headers and left-aligned columns with two spaces between them. It has
//!   no borders and no colour, so that `awk` and `sort` work on it.
//! - Every command has one report type, so its JSON shape does not depend on flags.
//! - If the reader closes the pipe (`| head`), the command exits quietly. See [`PipeClosed`].
//! - Control characters are escaped, so that text from a broker cannot move the cursor.

use std::fmt;
use std::io::{self, BufWriter, StdoutLock, Write};

use serde::Serialize;

use crate::consequences::{self, Consequence};

pub use ottla_client::printable;
pub use ottla_client::text::counted;

/// Moves the cursor to the top left corner of the terminal, and clears the screen.
pub const CLEAR: &str = "\x1b[H\x1b[2J";

/// How a command prints its report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum OutputFormat {
    /// Human-readable columns
    #[default]
    Table,
    /// One JSON document (`consume`: one per record), for scripts
    Json,
}

impl OutputFormat {
    /// The format that `--output` and `--json` choose together.
    #[must_use]
    pub const fn or_json(self, is_json: bool) -> Self {
        if is_json { Self::Json } else { self }
    }
}

/// The reader has closed the standard output. This is returned as an error so that every command
/// stops, and it results in exit code 0 without a message.
#[derive(Debug, thiserror::Error)]
#[error("the output pipe was closed")]
pub struct PipeClosed;

/// The result of a command, which can be printed as a table or as JSON.
pub trait Report: Serialize {
    fn write_table(&self, out: &mut dyn Write) -> io::Result<()>;
}

/// The JSON of a command that destroys something.
#[derive(Serialize)]
struct WithConsequences {
    #[serde(flatten)]
    report: serde_json::Value,
    consequences: Vec<Consequence>,
}

/// Prints one report on the standard output.
pub fn print(report: &impl Report, format: OutputFormat) -> anyhow::Result<()> {
    print_with(report, format, Report::write_table)
}

/// Prints a report that the node shares, and that therefore cannot implement [`Report`].
pub fn print_with<R: Serialize>(
    report: &R,
    format: OutputFormat,
    write_table: fn(&R, &mut dyn Write) -> io::Result<()>,
) -> anyhow::Result<()> {
    let consequences = consequences::take_recorded();
    if format == OutputFormat::Table {
        return write_out(|out| write_table(report, out));
    }
    if consequences.is_empty() {
        return print_json(report);
    }
    print_json(&WithConsequences {
        report: serde_json::to_value(report)?,
        consequences,
    })
}

fn print_json(document: &impl Serialize) -> anyhow::Result<()> {
    if let Some(printed) = super::embedded::print(document) {
        return Ok(printed?);
    }
    write_out(|out| {
        serde_json::to_writer_pretty(&mut *out, document)?;
        out.write_all(b"\n")
    })
}

fn write_out(write: impl FnOnce(&mut Stdout) -> io::Result<()>) -> anyhow::Result<()> {
    let mut out = Stdout::lock();
    write(&mut out).and_then(|()| out.flush()).map_err(classify)
}

/// Distinguishes a closed pipe from other errors on the standard output.
pub fn classify(error: io::Error) -> anyhow::Error {
    if error.kind() == io::ErrorKind::BrokenPipe {
        anyhow::Error::new(PipeClosed)
    } else {
        anyhow::Error::new(error).context("cannot write to the standard output")
    }
}

/// The locked and buffered standard output.
pub struct Stdout(BufWriter<StdoutLock<'static>>);

impl Stdout {
    pub fn lock() -> Self {
        Self(BufWriter::with_capacity(64 * 1024, io::stdout().lock()))
    }
}

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write(bytes)
    }

    /// JSON is written in dozens of small pieces for each record.
    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Rows under upper-case headers.
pub struct Table {
    headers: Vec<&'static str>,
    rows: Vec<Vec<String>>,
}

impl Table {
    pub fn new(headers: &[&'static str]) -> Self {
        Self {
            headers: headers.to_vec(),
            rows: Vec::new(),
        }
    }

    /// Adds a row; an empty cell becomes `-`, so that every row has the same number of words.
    ///
    /// # Panics
    /// The table has another number of columns.
    pub fn row<const N: usize>(&mut self, cells: [&dyn fmt::Display; N]) {
        assert_eq!(N, self.headers.len(), "one cell per column");
        self.rows.push(
            cells
                .iter()
                .map(|cell| printable(&cell.to_string()))
                .collect(),
        );
    }

    /// Leaves the columns with these headers out.
    #[must_use]
    pub fn without(mut self, headers: &[&str]) -> Self {
        for header in headers {
            let Some(at) = self.headers.iter().position(|one| one == header) else {
                continue;
            };
            self.headers.remove(at);
            for row in &mut self.rows {
                row.remove(at);
            }
        }
        self
    }

    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let widths: Vec<usize> = (0..self.headers.len())
            .map(|column| {
                let cells = self.rows.iter().filter_map(|row| row.get(column));
                let header = self.headers.get(column).map_or(0, |header| header.len());
                cells
                    .map(|cell| cell.chars().count())
                    .max()
                    .unwrap_or(0)
                    .max(header)
            })
            .collect();
        write_line(out, self.headers.iter().copied(), &widths)?;
        for row in &self.rows {
            write_line(out, row.iter().map(String::as_str), &widths)?;
        }
        Ok(())
    }
}

fn write_line<'a>(
    out: &mut dyn Write,
    cells: impl Iterator<Item = &'a str>,
    widths: &[usize],
) -> io::Result<()> {
    let mut line = String::new();
    for (cell, width) in cells.zip(widths) {
        line.push_str(cell);
        let padding = width.saturating_sub(cell.chars().count()) + 2;
        line.extend(std::iter::repeat_n(' ', padding));
    }
    writeln!(out, "{}", line.trim_end())
}

/// Joins the items as `1,2,3`. An empty list gives an empty string, which a table prints as `-`.
pub fn joined<T: fmt::Display>(items: &[T]) -> String {
    items
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

/// A sum that lacks `missing` of its parts. It prints as a lower bound, or as `-` if nothing was
/// counted.
pub fn partial(sum: u64, missing: usize, format: fn(u64) -> String) -> String {
    match (missing, sum) {
        (0, _) => format(sum),
        (_, 0) => String::new(),
        _ => format!("{}+", format(sum)),
    }
}

/// Formats an optional value. `None` gives an empty string, which a table prints as `-`.
pub fn optional<T: fmt::Display>(value: Option<T>) -> String {
    value.map_or_default(|value| value.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(table: &Table) -> String {
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn columns_are_aligned_with_two_spaces_and_no_trailing_blanks() {
        let mut table = Table::new(&["NAME", "PARTITIONS"]);
        table.row([&"orders", &8]);
        table.row([&"a-much-longer-name", &16]);
        assert_eq!(
            render(&table),
            "NAME                PARTITIONS\norders              8\na-much-longer-name  16\n"
        );
    }

    #[test]
    fn columns_may_be_left_out() {
        let mut table = Table::new(&["A", "B", "C"]);
        table.row([&1, &2, &3]);
        assert_eq!(render(&table.without(&["C", "A"])), "B\n2\n");
    }

    #[test]
    fn empty_cells_keep_their_column_for_awk() {
        let mut table = Table::new(&["A", "B"]);
        table.row([&"", &1]);
        assert_eq!(render(&table), "A  B\n-  1\n");
    }

    #[test]
    fn control_characters_from_a_broker_do_not_reach_the_terminal() {
        let mut table = Table::new(&["HOST"]);
        table.row([&"evil\u{1b}[2Jhost\n"]);
        assert_eq!(render(&table), "HOST\nevil\\u{1b}[2Jhost\\n\n");
    }

    #[test]
    fn a_closed_pipe_is_told_apart_from_other_trouble() {
        let closed = classify(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(closed.downcast_ref::<PipeClosed>().is_some());
        let full = classify(io::Error::from(io::ErrorKind::StorageFull));
        assert!(full.downcast_ref::<PipeClosed>().is_none());
    }
}
