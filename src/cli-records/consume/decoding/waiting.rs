//! The decoder of `ottla consume`. Printing is synchronous, so the decoder blocks while it fetches
//! a schema, just as printing blocks on a full pipe.

use std::sync::mpsc;

use anyhow::{Context as _, Result};
use ottla_cli_base::say;
use ottla_encoding::registry::Registry;
use ottla_schema::id::SchemaId;

use super::cache::Entry;
use super::{Cache, Reading, Side, fetch};
use crate::consume::format::Shown;

const WARNINGS_MAX: u64 = 10;

pub(crate) struct Waiting {
    cache: Cache,
    requests: tokio::sync::mpsc::Sender<SchemaId>,
    answers: mpsc::Receiver<Entry>,
    failures: u64,
}

impl Waiting {
    /// Starts the thread that asks the registry.
    pub(crate) fn start(mut registry: Registry) -> Result<Self> {
        let (requests, mut requested_ids) = tokio::sync::mpsc::channel(1);
        let (answer, answers) = mpsc::sync_channel(1);
        let runtime = ottla_cli_base::runtime()?;
        std::thread::spawn(move || {
            runtime.block_on(async {
                while let Some(id) = requested_ids.recv().await {
                    let _ = answer.send(fetch(&mut registry, id).await);
                }
            });
        });
        Ok(Self {
            cache: Cache::default(),
            requests,
            answers,
            failures: 0,
        })
    }

    pub(crate) fn read(&mut self, record: &Shown<'_>, side: Side) -> Result<Reading> {
        let reading = loop {
            match self.cache.read(record, side) {
                Ok(reading) => break reading,
                Err(id) => {
                    let entry = self
                        .requests
                        .try_send(id)
                        .ok()
                        .and_then(|()| self.answers.recv().ok());
                    self.cache.insert(
                        id,
                        entry.context("the client of the schema registry has stopped")?,
                    );
                }
            }
        };
        if let Some(problem) = &reading.problem {
            self.failures += 1;
            let Shown {
                topic,
                partition,
                offset,
                ..
            } = record;
            if self.failures <= WARNINGS_MAX {
                say(&format!(
                    "warning: the {} at offset {offset} of {topic}-{partition} is shown as bytes: {problem}",
                    side.name()
                ));
            } else if self.failures.is_power_of_two() {
                say(&format!(
                    "warning: {} keys and values were shown as bytes so far; --json gives the reason for each",
                    self.failures
                ));
            }
        }
        Ok(reading)
    }
}
