//! Runs the operator's commands with a time limit, and keeps a journal of them and of their output.

use std::cell::RefCell;
use std::fmt::Display;
use std::fs::File;
use std::io::{self, Seek as _, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{Deadline, pause};

/// The result of a command.
#[derive(Debug)]
pub(super) struct Reply {
    command: String,
    pub(super) is_ok: bool,
    /// The standard output. It is a string if the command has not printed JSON.
    pub(super) json: Value,
    pub(super) errors: String,
}

impl Reply {
    pub(super) fn ok(self) -> Result<Value> {
        ensure!(
            self.is_ok,
            "`{}` has failed: {} {:.400}",
            self.command,
            self.errors.lines().last().unwrap_or_default(),
            self.json.to_string()
        );
        Ok(self.json)
    }
}

#[derive(Debug)]
pub(super) struct Shell {
    pub(super) dir: PathBuf,
    journal: File,
    last_entry: RefCell<String>,
}

impl Shell {
    pub(super) fn new(dir: &Path) -> Result<Self> {
        Ok(Self {
            dir: dir.to_owned(),
            journal: File::create(dir.join("journal.txt"))?,
            last_entry: RefCell::default(),
        })
    }

    /// Adds an entry unless it repeats the previous one. The time is UTC, as in the nodes' logs.
    pub(super) fn note(&self, text: impl Display) {
        let text = format!("{text:#}");
        if self.last_entry.replace(text.clone()) != text {
            let ms = ottla::clock::wall().as_millis();
            let line = format!(
                "{:02}:{:02}:{:02}.{:03} {text}\n",
                ms / 3_600_000 % 24,
                ms / 60_000 % 60,
                ms / 1000 % 60,
                ms % 1000
            );
            // The verdict does not depend on the journal.
            let _ = (&self.journal).write_all(line.as_bytes());
        }
    }

    /// Runs a command in the lifetime's directory, and kills it after `seconds`.
    pub(super) fn run(&self, title: String, command: &mut Command, seconds: u32) -> Result<Reply> {
        let mut output = tempfile::tempfile()?;
        let mut errors = tempfile::tempfile()?;
        command
            .env_clear()
            .envs(std::env::var_os("PATH").map(|path| ("PATH", path)))
            .env("OTTLA_PROFILE", "");
        command
            .current_dir(&self.dir)
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(errors.try_clone()?);
        let mut child = command
            .spawn()
            .with_context(|| format!("cannot run `{title}`"))?;
        let deadline = Deadline::after(seconds);
        while child.try_wait()?.is_none() && !deadline.has_passed() {
            pause(10);
        }
        child.kill()?;
        let status = child.wait()?;
        output.rewind()?;
        errors.rewind()?;
        let output = io::read_to_string(output)?;
        let errors = io::read_to_string(errors)?;
        let json = serde_json::from_str(&output).unwrap_or(Value::String(output));
        self.note(format!(
            "{title} ({status})\n    {:.6000}",
            format!("{errors}{json}").replace('\n', "\n    ")
        ));
        Ok(Reply {
            command: title,
            is_ok: status.success(),
            json,
            errors,
        })
    }
}

/// The elements of an array. A field that an older release does not print has none.
pub(super) fn items(value: &Value) -> impl Iterator<Item = &Value> {
    value.as_array().into_iter().flatten()
}

pub(super) fn string(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub(super) fn number<T: TryFrom<i64>>(value: &Value) -> Result<T> {
    value
        .as_i64()
        .and_then(|number| number.try_into().ok())
        .with_context(|| format!("a command has printed {value} instead of a number"))
}

/// Repeats a flag in front of each word.
pub(super) fn each(flag: &str, words: &str) -> String {
    words
        .split_whitespace()
        .flat_map(|word| [flag, word])
        .collect::<Vec<_>>()
        .join(" ")
}
