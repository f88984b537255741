//! `--watch`: repeats a report until Ctrl-C. A terminal is redrawn, and any other output gets an
//! entry for each change.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use anyhow::Result;
use ottla_client::message;
use ottla_telemetry::clock;

use crate::output::{CLEAR, OutputFormat, Report, Stdout, classify, printable};
use crate::value::rfc3339;

const PAUSE: Duration = Duration::from_secs(1);

/// A report counts as changed if its `summary` has changed. An error is shown after the text
/// `failure`, and does not stop the command.
pub async fn watch<R: Report>(
    look: impl AsyncFnMut() -> Result<R>,
    summary: fn(&R) -> Result<String>,
    failure: &str,
    format: OutputFormat,
) -> Result<()> {
    tokio::select! {
        outcome = repeat(look, summary, failure, format) => outcome,
        interrupted = tokio::signal::ctrl_c() => Ok(interrupted?),
    }
}

async fn repeat<R: Report>(
    mut look: impl AsyncFnMut() -> Result<R>,
    summary: fn(&R) -> Result<String>,
    failure: &str,
    format: OutputFormat,
) -> Result<()> {
    let is_drawn = io::stdout().is_terminal() && format == OutputFormat::Table;
    let mut last = String::new();
    loop {
        let view = look().await;
        let line = match &view {
            Ok(view) => summary(view)?,
            Err(error) => format!("{failure}: {}", printable(&message(error))),
        };
        let mut out = Stdout::lock();
        let shown = if is_drawn {
            draw(&mut out, view.as_ref().ok(), &line)
        } else if line == last {
            Ok(())
        } else {
            write_update(&mut out, view.as_ref().ok(), &line, format)
        };
        shown.and_then(|()| out.flush()).map_err(classify)?;
        drop(out);
        last = line;
        tokio::time::sleep(PAUSE).await;
    }
}

fn draw(out: &mut Stdout, view: Option<&impl Report>, line: &str) -> io::Result<()> {
    write!(out, "{CLEAR}")?;
    match view {
        Some(view) => view.write_table(out),
        None => writeln!(out, "{line}"),
    }
}

fn write_update(
    out: &mut Stdout,
    view: Option<&impl Report>,
    line: &str,
    format: OutputFormat,
) -> io::Result<()> {
    match (format, view) {
        (OutputFormat::Table, _) => {
            let now = rfc3339(clock::wall().as_millis());
            writeln!(out, "{now} {line}")
        }
        (OutputFormat::Json, Some(view)) => {
            serde_json::to_writer(&mut *out, view)?;
            writeln!(out)
        }
        (OutputFormat::Json, None) => {
            serde_json::to_writer(&mut *out, &serde_json::json!({ "error": line }))?;
            writeln!(out)
        }
    }
}
