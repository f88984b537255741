//! Writes a dump as table rows or as JSON lines.
//!
//! Rows are streamed, because the file may be of any size. Each column therefore has a fixed width,
//! which a longer cell may exceed.

use std::io::{self, Write};
use std::path::Path;

use serde::Serialize;

use ottla_cli_base::output::{OutputFormat, Stdout, classify, printable};

/// One line of a dump.
pub(super) trait Line: Serialize {
    /// What the line describes, for JSON.
    const KIND: &'static str;
    /// Headers with their widths.
    const COLUMNS: &'static [(&'static str, usize)];
    /// The prefix for rows that are nested under the preceding row.
    const PREFIX: &'static str = "";

    fn cells(&self) -> Vec<String>;
}

pub(super) struct Sink {
    out: Stdout,
    format: OutputFormat,
    file: String,
    /// The kinds of line whose headers have already been printed.
    kinds: Vec<&'static str>,
    is_first: bool,
}

#[derive(Serialize)]
struct JsonLine<'a, L> {
    file: &'a str,
    kind: &'static str,
    #[serde(flatten)]
    line: &'a L,
}

impl Sink {
    pub(super) fn new(format: OutputFormat) -> Self {
        Self {
            out: Stdout::lock(),
            format,
            file: String::new(),
            kinds: Vec::new(),
            is_first: true,
        }
    }

    /// Starts the output for another file.
    pub(super) fn open(&mut self, file: &Path) {
        self.file = file.display().to_string();
        self.kinds.clear();
    }

    pub(super) fn line<L: Line>(&mut self, line: &L) -> anyhow::Result<()> {
        match self.format {
            OutputFormat::Table => self.row(line).map_err(classify),
            OutputFormat::Json => {
                let line = JsonLine {
                    file: &self.file,
                    kind: L::KIND,
                    line,
                };
                write_json_line(&mut self.out, &line)
            }
        }
    }

    /// Writes a JSON line without the fields `file` and `kind`, whatever the format is.
    pub(super) fn bare_json(&mut self, line: &impl Serialize) -> anyhow::Result<()> {
        write_json_line(&mut self.out, line)
    }

    fn row<L: Line>(&mut self, line: &L) -> io::Result<()> {
        if self.kinds.is_empty() {
            let blank = if std::mem::take(&mut self.is_first) {
                ""
            } else {
                "\n"
            };
            writeln!(self.out, "{blank}{}: {}", self.file, L::KIND)?;
        }
        if !self.kinds.contains(&L::KIND) {
            self.kinds.push(L::KIND);
            let headers = L::COLUMNS.iter().map(|(header, _)| (*header).to_owned());
            self.cells::<L>(headers)?;
        }
        self.cells::<L>(line.cells().into_iter())
    }

    fn cells<L: Line>(&mut self, cells: impl Iterator<Item = String>) -> io::Result<()> {
        let mut text = L::PREFIX.to_owned();
        for (cell, (_, width)) in cells.zip(L::COLUMNS) {
            let cell = printable(&cell);
            text.push_str(&cell);
            let padding = width.saturating_sub(cell.chars().count()) + 2;
            text.extend(std::iter::repeat_n(' ', padding));
        }
        writeln!(self.out, "{}", text.trim_end())
    }

    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        self.out.flush().map_err(classify)
    }
}

fn write_json_line(out: &mut Stdout, line: &impl Serialize) -> anyhow::Result<()> {
    serde_json::to_writer(&mut *out, line)
        .map_err(io::Error::from)
        .and_then(|()| out.write_all(b"\n"))
        .map_err(classify)
}
