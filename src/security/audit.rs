//! The audit log: one JSON line for each administrative act, written by a thread of its own.
//!
//! - A request is answered after its lines are written. If the disk hangs, administration waits;
//!   nothing is dropped.
//! - The file is opened for each write, so it can be rotated by renaming it.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use ottla_config::security::AuditTarget;
use ottla_platform::sync::Mutex;
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem, Reporter};
use serde::{Serialize, Serializer};

use super::worker::Worker;
use super::{SetupError, groups};

/// One thing that somebody did, or tried to do.
#[derive(Clone, Debug, Serialize)]
pub struct Act<'a> {
    pub principal: &'a str,
    /// The entries of its [`Groups`](groups::Groups), of which only the names are written.
    #[serde(skip_serializing_if = "has_no_names", serialize_with = "write_names")]
    pub groups: &'a [String],
    /// The client's `host:port`.
    pub address: String,
    pub listener: &'a str,
    pub client_id: Option<&'a str>,
    /// The request's name, such as `CreateTopics`.
    pub api: &'a str,
    /// What it was about, such as `Topic:orders`.
    pub target: &'a str,
    /// What was asked for. Never a secret.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub detail: Option<&'a str>,
    pub allowed: bool,
    /// Kafka's name of the error; null if it was carried out.
    pub error: Option<&'a str>,
}

fn has_no_names(entries: &[String]) -> bool {
    groups::names(entries).is_empty()
}

fn write_names<S: Serializer>(entries: &[String], out: S) -> Result<S::Ok, S::Error> {
    groups::names(entries).serialize(out)
}

#[derive(Serialize)]
struct Line<'a> {
    time: &'a str,
    #[serde(flatten)]
    act: &'a Act<'a>,
}

#[derive(Debug)]
pub struct AuditLog {
    target: AuditTarget,
    writer: Worker,
    reporter: Arc<Mutex<Reporter>>,
}

impl AuditLog {
    pub(super) fn open(target: &AuditTarget, reporter: Reporter) -> Result<Self, SetupError> {
        if let AuditTarget::File(path) = target {
            append_to(path).map_err(|source| SetupError::AuditLog {
                path: path.clone(),
                source,
            })?;
        }
        Ok(Self {
            target: target.clone(),
            writer: Worker::start("audit").map_err(SetupError::Thread)?,
            reporter: Arc::new(Mutex::new(reporter)),
        })
    }

    pub async fn record(&self, acts: &[Act<'_>]) {
        let time = jiff::Timestamp::from_millisecond(clock::wall().as_millis()).unwrap_or_default();
        let time = &format!("{time:.3}");
        let line = |act| serde_json::to_string(&Line { time, act }).unwrap_or_default() + "\n";
        let lines: String = acts.iter().map(line).collect();
        let target = self.target.clone();
        let reporter = self.reporter.clone();
        let write = async move {
            let written = match &target {
                AuditTarget::Journal => io::stderr().write_all(lines.as_bytes()),
                AuditTarget::File(path) => {
                    append_to(path).and_then(|mut file| file.write_all(lines.as_bytes()))
                }
            };
            let mut reporter = reporter.lock();
            if let Err(error) = written {
                tracing::error!(%error, lines, "could not write the audit log");
                let message = format!("the audit log cannot be written: {error}");
                reporter.raise(Problem::new(Code::AuditLogFailed, message));
            } else {
                reporter.clear();
            }
        };
        self.writer.run(write).await;
    }
}

fn append_to(path: &Path) -> io::Result<File> {
    OpenOptions::new()
        .append(true)
        .create(true)
        .mode(0o600)
        .open(path)
}
