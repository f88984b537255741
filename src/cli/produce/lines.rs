//! The source of `ottla produce`: each line of the input becomes a record.

use anyhow::{Context, Result};
use ottla_storage::batch::NewRecord;
use ottla_telemetry::clock;
use tokio::sync::mpsc;

use super::input::{Chunk, Parsing};
use super::json::Consumed;
use super::progress::Progress;
use super::sender::{Sender, Source};

/// Name and value.
pub(super) type Header = (Vec<u8>, Option<Vec<u8>>);

pub(super) struct Lines {
    pub(super) input: mpsc::Receiver<Chunk>,
    pub(super) parsing: Parsing,
    /// Added to every record.
    pub(super) headers: Vec<Header>,
    pub(super) progress: Progress,
    /// Whether the input is what `consume --json` prints; `None` before the first record.
    pub(super) is_json: Option<bool>,
}

impl Source for Lines {
    type Chunk = Chunk;
    const BUFFERED_SIZE_MAX: usize = 64 << 20;

    async fn next(&mut self) -> Option<Chunk> {
        self.input.recv().await
    }

    fn feed(&mut self, chunk: Chunk, sender: &mut Sender) -> Result<()> {
        let (lines, bytes) = chunk?;
        let (now, timestamp) = (clock::mono(), clock::wall());
        let common: Vec<_> = self.headers.iter().map(borrowed).collect();
        for line in &lines {
            let is_json = self.parsing.may_be_json
                && *self
                    .is_json
                    .get_or_insert_with(|| Consumed::read(line).is_ok());
            if is_json {
                let number = sender.summary().read_count() + 1;
                let consumed = Consumed::read(line).with_context(|| format!("record {number}"))?;
                let headers = consumed.headers.iter().chain(&self.headers);
                let headers: Vec<_> = headers.map(borrowed).collect();
                let record = NewRecord {
                    timestamp: consumed.timestamp.unwrap_or(timestamp),
                    key: consumed.key.as_deref(),
                    value: consumed.value.as_deref(),
                    headers: &headers,
                };
                sender.push(&record, now)?;
            } else {
                let line = self.parsing.line(line);
                let record = NewRecord {
                    timestamp,
                    key: line.key,
                    value: line.value,
                    headers: &common,
                };
                sender.push(&record, now)?;
            }
        }
        self.progress.read(bytes);
        Ok(())
    }

    fn acknowledged(&mut self, _partition: i32, records: usize) {
        self.progress.acknowledged(records);
    }

    /// The other records go on; the summary has the reason.
    fn refused(&mut self, _reason: &str) -> Result<()> {
        Ok(())
    }
}

fn borrowed((name, value): &Header) -> (&[u8], Option<&[u8]>) {
    (name, value.as_deref())
}
