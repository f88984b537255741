//! The rules for a compacted topic, which must hold the latest record of each key and the last
//! batch of its producer.
//!
//! Pure, and used for both simulated and real nodes. One idempotent producer writes one record at a
//! time, and resends it until it is acknowledged. Other producers, whose records need not be
//! acknowledged, keep the cleaner busy and leave uncommitted records.

use std::collections::BTreeMap;

use ottla_storage::batch::{BatchBuilder, Batches, NewRecord, ProducerStamp};
use ottla_storage::time::WallMillis;
use ottla_storage::{ProducerEpoch, ProducerId, Sequence};

use crate::rng::Rng;

/// Bytes that the records of a batch may have.
const RECORDS_BYTES_MAX: usize = 1 << 20;

/// A key's latest record: its offset and its value. A missing value deletes the key.
type Latest = (i64, Option<String>);

/// The state of a compacted topic's producer.
#[derive(Debug)]
pub(crate) struct Table {
    id: ProducerId,
    epoch: ProducerEpoch,
    /// How many keys there are. The fewer, the sooner a record is superseded.
    keys: u64,
    /// The sequence number of the next batch, or of the unanswered one.
    sequence: i32,
    pending: Option<Pending>,
    acknowledged: BTreeMap<u64, Latest>,
    may_expire: bool,
}

#[derive(Debug)]
struct Pending {
    key: u64,
    value: Option<String>,
    batch: Vec<u8>,
}

impl Table {
    pub(crate) fn new(id: ProducerId, epoch: ProducerEpoch, keys: u64) -> Self {
        Self {
            id,
            epoch,
            keys,
            sequence: 0,
            pending: None,
            acknowledged: BTreeMap::new(),
            may_expire: false,
        }
    }

    /// The batch to send. It stays the same until it is acknowledged.
    pub(crate) fn batch(&mut self, now: WallMillis, rng: &mut Rng) -> &[u8] {
        let stamp = ProducerStamp {
            id: self.id,
            epoch: self.epoch,
            base_sequence: Sequence::from_wire(self.sequence),
        };
        let sequence = self.sequence;
        let keys = self.keys;
        let pending = self.pending.get_or_insert_with(|| {
            let (key, value) = draw(&sequence.to_string(), keys, rng);
            let batch = record(Some(stamp), now, key, value.as_deref());
            Pending { key, value, batch }
        });
        &pending.batch
    }

    /// Records that the batch was acknowledged at this offset.
    pub(crate) fn acknowledged(&mut self, offset: i64) {
        if let Some(Pending { key, value, .. }) = self.pending.take() {
            self.acknowledged.insert(key, (offset, value));
            self.sequence = self.sequence.wrapping_add(1) & i32::MAX;
        }
    }

    /// Allows the partition to forget the producer. The cleaner then need not keep its last batch.
    pub(crate) fn allow_expiry(&mut self) {
        self.may_expire = true;
    }

    /// Whether any record was acknowledged, so that the logs must hold something.
    pub(crate) fn has_acknowledged(&self) -> bool {
        !self.acknowledged.is_empty()
    }

    /// Checks a log, given as the bytes of its segments. The error says what the log lacks.
    pub(crate) fn check(&self, log: &[u8]) -> Result<(), String> {
        let mut found: BTreeMap<u64, Latest> = BTreeMap::new();
        let mut last = None;
        for batch in Batches::new(log) {
            let batch = batch.map_err(|error| error.to_string())?;
            let header = batch.header();
            if header.producer_id() == Some(self.id) {
                last = header.base_sequence().map(Sequence::get).max(last);
            }
            let records = batch.records(RECORDS_BYTES_MAX);
            for record in &records.map_err(|error| error.to_string())? {
                let record = record.map_err(|error| error.to_string())?;
                let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
                let key = record.key.and_then(|key| text(key).parse().ok());
                let key = key.ok_or("a record has nobody's key")?;
                found.insert(key, (record.offset.get(), record.value.map(text)));
            }
        }
        for (key, acknowledged) in &self.acknowledged {
            let now = found.get(key);
            let is_later = now.is_some_and(|(offset, _)| *offset > acknowledged.0);
            if !is_later && now != Some(acknowledged) {
                return Err(format!(
                    "key {key} was acknowledged as {acknowledged:?} and is {now:?}"
                ));
            }
        }
        let acknowledged = self.sequence.checked_sub(1).filter(|last| *last >= 0);
        if last < acknowledged && !self.may_expire {
            return Err(format!(
                "its producer's last batch was {acknowledged:?}, the last in the log is {last:?}"
            ));
        }
        Ok(())
    }
}

/// A record of another producer, for one of `keys` keys. `name` must be unique.
pub(crate) fn other_producers_batch(
    name: &str,
    keys: u64,
    now: WallMillis,
    rng: &mut Rng,
) -> Vec<u8> {
    let (key, value) = draw(name, keys, rng);
    record(None, now, key, value.as_deref())
}

fn draw(name: &str, keys: u64, rng: &mut Rng) -> (u64, Option<String>) {
    debug_assert!(keys > 0);
    (rng.below(keys), rng.chance(75).then(|| name.to_owned()))
}

fn record(
    stamp: Option<ProducerStamp>,
    timestamp: WallMillis,
    key: u64,
    value: Option<&str>,
) -> Vec<u8> {
    let mut builder = BatchBuilder::new();
    if let Some(stamp) = stamp {
        builder = builder.producer(stamp);
    }
    let key = key.to_string();
    let new = NewRecord {
        timestamp,
        key: Some(key.as_bytes()),
        value: value.map(str::as_bytes),
        headers: &[],
    };
    // A few bytes always fit.
    let _ = builder.append(&new);
    builder.build().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYS: u64 = 4;

    /// A table whose producer has written three records, and the batches that it sent.
    fn written() -> (Table, Vec<Vec<u8>>) {
        let id = ProducerId::from_wire(7).unwrap();
        let mut table = Table::new(id, ProducerEpoch::ZERO, KEYS);
        let mut rng = Rng::new(1);
        let mut sent = Vec::new();
        for offset in 0..3_i64 {
            let batch = table.batch(WallMillis::ZERO, &mut rng).to_vec();
            assert_eq!(table.batch(WallMillis::ZERO, &mut rng), batch, "sent again");
            let mut stored = batch;
            stored[..8].copy_from_slice(&offset.to_be_bytes());
            sent.push(stored);
            table.acknowledged(offset);
        }
        (table, sent)
    }

    /// Records of another producer that supersede every key.
    fn later_records() -> Vec<Vec<u8>> {
        let records = (0..KEYS).map(|key| {
            let mut later = record(None, WallMillis::ZERO, key, None);
            later[..8].copy_from_slice(&(10 + key).to_be_bytes());
            later
        });
        records.collect()
    }

    #[test]
    fn the_latest_record_of_each_key_must_be_there() {
        let (table, sent) = written();
        assert_eq!(table.check(&sent.concat()), Ok(()));
        let last = sent.len() - 1;
        assert!(table.check(&sent[..last].concat()).is_err());
        assert!(table.check(&[]).is_err());
    }

    #[test]
    fn only_a_producer_that_expires_may_lose_its_superseded_last_batch() {
        let (mut table, _) = written();
        let cleaned = later_records().concat();
        assert!(table.check(&cleaned).is_err());
        table.allow_expiry();
        assert_eq!(table.check(&cleaned), Ok(()));
        assert!(table.check(&[]).is_err());
    }

    #[test]
    fn whoever_writes_later_is_right() {
        let (table, mut sent) = written();
        sent.extend(later_records());
        assert_eq!(table.check(&sent.concat()), Ok(()));
    }
}
