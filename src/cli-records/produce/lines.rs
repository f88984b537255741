//! The source of `ottla produce`: each entry of the input becomes a record.

use std::sync::Arc;

use anyhow::{Context, Result};
use ottla_cli_base::say;
use ottla_storage::batch::NewRecord;
use ottla_telemetry::clock;
use tokio::sync::mpsc;

use super::decoder::Entry;
use super::input::{Chunk, Parsing};
use super::json::Header;
use super::progress::Progress;
use super::sender::{Sender, Source};
use super::unencoded::Unencoded;

pub(super) struct Lines {
    pub(super) input: mpsc::Receiver<Result<Arc<Chunk>>>,
    pub(super) parsing: Parsing,
    /// Added to every record.
    pub(super) headers: Vec<Header>,
    pub(super) at: Option<super::at::At>,
    pub(super) progress: Progress,
    pub(super) unencoded: Unencoded,
    pub(super) placement: Placement,
    /// Why reading stopped early. The records read before that are still sent, so that the user can
    /// tell where to resume.
    pub(super) failure: Option<anyhow::Error>,
}

/// How to treat the partition that a JSON record names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Placement {
    /// The record goes to that partition.
    Kept,
    /// The partitioner chooses. The first record that goes to another partition than the one it
    /// names causes a warning.
    Watched,
    /// The user has said how to choose partitions, or has been warned.
    Chosen,
}

impl Source for Lines {
    type Chunk = Arc<Chunk>;
    const BUFFERED_SIZE_MAX: usize = 64 << 20;

    async fn next(&mut self) -> Option<Arc<Chunk>> {
        let chunk = self.input.recv().await?;
        chunk.map_err(|error| self.failure = Some(error)).ok()
    }

    fn feed(&mut self, chunk: Arc<Chunk>, sender: &mut Sender) -> Result<()> {
        self.review(&chunk);
        let now = clock::mono();
        let timestamp = clock::wall();
        let time = self.at.map(super::at::At::header);
        let common: Vec<_> = self.headers.iter().chain(&time).map(borrowed).collect();
        for entry in &chunk.decoded.entries {
            let given = match entry {
                Entry::Record(given) => given,
                Entry::Text(line) => {
                    let line = self.parsing.line(line);
                    let record = NewRecord {
                        timestamp,
                        key: line.key,
                        value: line.value,
                        headers: &common,
                    };
                    sender.push(&record, now)?;
                    continue;
                }
            };
            let headers = given.headers.iter().chain(&self.headers).chain(&time);
            let headers: Vec<_> = headers.map(borrowed).collect();
            let record = NewRecord {
                timestamp: given.timestamp.unwrap_or(timestamp),
                key: given.key.as_deref(),
                value: given.value.as_deref(),
                headers: &headers,
            };
            match (self.placement, given.partition) {
                (Placement::Kept, Some(named)) => sender.push_to(named, &record, now)?,
                (placement, named) => {
                    let chosen = sender.push(&record, now)?;
                    let moved = named.filter(|named| *named != chosen);
                    if let (Placement::Watched, Some(named)) = (placement, moved) {
                        self.placement = Placement::Chosen;
                        warn_of_move(sender.summary().read_count(), named, chosen);
                    }
                }
            }
        }
        Ok(())
    }

    fn acknowledged(&mut self, _partition: i32, records: usize) {
        self.progress.acknowledged(records);
    }

    /// Continues with the other records. The summary reports the reason.
    fn refused(&mut self, _reason: &str) -> Result<()> {
        Ok(())
    }
}

impl Lines {
    /// Prints the warnings about a chunk, and counts it as read.
    pub(super) fn review(&mut self, chunk: &Chunk) {
        for warning in &chunk.decoded.warnings {
            say(&format!("warning: {warning}"));
        }
        self.unencoded
            .check(&chunk.decoded.entries, &self.parsing, &self.headers);
        self.progress.read(chunk.bytes);
    }

    /// Fails if the input could not be read to its end. `sent` records came before that point.
    pub(super) fn ending(&mut self, sent: usize) -> Result<()> {
        let ending = self.failure.take().map_or(Ok(()), Err);
        ending.with_context(|| match sent {
            0 => "nothing was sent".to_owned(),
            1 => "only the first record was sent".to_owned(),
            _ => format!("only the first {sent} records were sent"),
        })
    }
}

fn warn_of_move(number: usize, named: i32, chosen: i32) {
    say(&format!(
        "warning: record {number} names partition {named} but goes to partition {chosen}, and others may move too; add \
         --keep-partitions to send each record to the partition that it names, or `--partitioner murmur2` to accept this"
    ));
}

fn borrowed(header: &Header) -> (&[u8], Option<&[u8]>) {
    let (name, value) = header;
    (name, value.as_deref())
}
