//! The client of the schedule topic. It sets timers, cancels some of them, and reads their copies.

use std::collections::BTreeMap;

use anyhow::Result;
use kafka_protocol::records::RecordBatchDecoder;
use ottla::clock;

use super::client::{Client, accepted, parse};
use super::ledger::{Fact, Record, TimerId, Truth};
use super::load::Writer;
use super::topics::{ALARMS, PARTITIONS, TIMERS};

/// A timer is due within this time, or does not become due within a lifetime.
pub(super) const SOON_MS: u64 = 2000;
const DISTANT_MS: u64 = 20 * 86_400_000;

impl Writer {
    pub(super) fn set_timer(&mut self) -> Result<()> {
        let is_distant = self.rng.chance(10);
        let delay_ms = if is_distant {
            DISTANT_MS
        } else {
            self.rng.below(SOON_MS)
        };
        let due_ms = clock::wall().as_millis() + i64::try_from(delay_ms)?;
        let partition = PARTITIONS[self.rng.index(PARTITIONS.len())];
        self.client.with_leader(TIMERS, partition, |client, node| {
            let id = self.ledger.lock().send_timer(due_ms);
            let mut record = Record {
                id,
                key: id as u64,
                is_tombstone: false,
            };
            client.schedule(node, partition, record, due_ms)?;
            self.ledger.lock().set(Fact::Timer(id), Truth::Yes);
            if self.rng.chance(30) {
                record.is_tombstone = true;
                self.ledger.lock().set(Fact::Cancelled(id), Truth::Maybe);
                client.schedule(node, partition, record, due_ms)?;
                let now_ms = clock::wall().as_millis();
                self.ledger.lock().acknowledge_cancellation(id, now_ms);
            }
            Ok(())
        })
    }
}

/// The copies in the target, each with the earlier of its timestamp and the present time.
pub(super) fn read_copies(client: &mut Client) -> Result<BTreeMap<TimerId, Vec<i64>>> {
    let mut copies = BTreeMap::<_, Vec<_>>::new();
    for partition in PARTITIONS {
        let end = client.high_watermark(ALARMS, partition)?;
        let mut offset = client.log_start(ALARMS, partition)?;
        while offset < end {
            let data = client.with_leader(ALARMS, partition, |client, node| {
                let data = client.fetch(node, ALARMS, partition, offset)?;
                accepted(data.error_code).map(|()| data)
            })?;
            let batches = RecordBatchDecoder::decode_all(&mut data.records.unwrap_or_default())?;
            anyhow::ensure!(
                !batches.is_empty(),
                "{ALARMS}-{partition} has nothing at offset {offset}"
            );
            for record in batches.iter().flat_map(|batch| &batch.records) {
                let at = record.timestamp.min(clock::wall().as_millis());
                copies.entry(parse(record)?.id).or_default().push(at);
                offset = record.offset + 1;
            }
        }
    }
    Ok(copies)
}
