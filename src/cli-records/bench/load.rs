//! The record source for a benchmark's producer. It generates each record when that record is due.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_storage::batch::NewRecord;
use ottla_telemetry::clock;
use tokio::task::JoinHandle;

use super::meter::Meter;
use super::pace::Pace;
use super::payload::Payloads;
use crate::produce::{Sender, Source};

/// The number of bytes generated before the producer handles responses again, and the overhead
/// counted for each record in addition to its value.
const TURN_BYTES: usize = 256 << 10;
const RECORD_OVERHEAD: usize = 16;

pub(super) struct Load<'m> {
    pace: Pace,
    payloads: Payloads,
    sent: u64,
    /// Sleeps until the next record is due. The runtime's timer would add a millisecond to every
    /// latency.
    alarm: Option<JoinHandle<()>>,
    /// Set if the benchmark measures the latency of acknowledgements.
    meter: Option<&'m mut Meter>,
    /// Due time and size of each record that the meter waits for, by partition, oldest first.
    unacknowledged: BTreeMap<i32, VecDeque<(Duration, usize)>>,
}

impl<'m> Load<'m> {
    pub(super) fn new(pace: Pace, payloads: Payloads, meter: Option<&'m mut Meter>) -> Self {
        Self {
            pace,
            payloads,
            sent: 0,
            alarm: None,
            meter,
            unacknowledged: BTreeMap::new(),
        }
    }
}

impl Source for Load<'_> {
    type Chunk = ();
    /// Without a rate, a record's latency is mostly its time in this buffer.
    const BUFFERED_SIZE_MAX: usize = 8 << 20;

    async fn next(&mut self) -> Option<()> {
        let now = clock::uptime();
        let due = self.pace.due(self.sent, now)?;
        if due > now {
            let sleep = move || std::thread::park_timeout(due.saturating_sub(clock::uptime()));
            let _ = self
                .alarm
                .get_or_insert_with(|| tokio::task::spawn_blocking(sleep))
                .await;
        } else {
            tokio::task::yield_now().await;
        }
        self.alarm = None;
        Some(())
    }

    fn feed(&mut self, (): (), sender: &mut Sender) -> Result<()> {
        let now = clock::uptime();
        let mono = clock::mono();
        let timestamp = clock::wall();
        let mut bytes = 0;
        let mut last = None;
        while bytes < TURN_BYTES
            && let Some(due) = self.pace.due(self.sent, now).filter(|due| *due <= now)
        {
            let value = self.payloads.next(due);
            let record = NewRecord {
                timestamp,
                value: Some(value),
                ..NewRecord::default()
            };
            let partition = sender.push(&record, mono)?;
            if self.meter.is_some() {
                let waiting = self.unacknowledged.entry(partition).or_default();
                waiting.push_back((due, value.len()));
            }
            bytes += value.len() + RECORD_OVERHEAD;
            self.sent += 1;
            last = Some(partition);
        }
        // At a low rate no batch fills, and all records would go to one partition.
        if let Some(partition) = last.filter(|_| bytes < TURN_BYTES) {
            sender.move_on_from(partition);
        }
        Ok(())
    }

    fn acknowledged(&mut self, partition: i32, records: usize) {
        let waiting = self.unacknowledged.get_mut(&partition);
        let Some((meter, waiting)) = self.meter.as_mut().zip(waiting) else {
            return;
        };
        let now = clock::uptime();
        for (due, size) in waiting.drain(..records.min(waiting.len())) {
            meter.count(size, Some(now.saturating_sub(due)));
        }
        waiting.shrink_to(4 * waiting.len());
    }

    fn refused(&mut self, reason: &str) -> Result<()> {
        bail!("the broker refuses these records: {reason}")
    }
}
