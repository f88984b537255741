//! Builds a batch of dead letters, with Kafka's headers.

use std::sync::Arc;

use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::share::{Cause, DeadLetters};
use ottla_storage::batch::{BatchBuilder, Batches, HEADER_SIZE, NewRecord, Record};
use ottla_storage::time::WallMillis;

/// The records of a batch that decompresses to more than this are not copied.
const UNPACKED_BYTES_MAX: usize = 128 << 20;
/// More than a letter needs besides its key, its value, and the names of its group and topic.
const LETTER_BYTES: usize = 384;
/// A batch of several letters is no larger than this, whatever the topic allows.
const BATCH_BYTES: usize = 1 << 20;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Debug)]
pub(super) struct Draft {
    pub(super) group: GroupId,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) letters: Vec<DeadLetters>,
    pub(super) copies_record: bool,
    /// The largest batch that the dead-letter topic accepts.
    pub(super) bytes_max: usize,
    pub(super) now: WallMillis,
}

impl Draft {
    /// Returns a batch with the letters below an offset, and that offset. A record that `source` lacks gets headers only.
    pub(super) fn compose(&self, source: &[u8]) -> Result<(Vec<u8>, i64), Error> {
        let mut builder = BatchBuilder::new();
        let mut pending = self
            .letters
            .iter()
            .flat_map(|it| it.offsets.clone().map(move |offset| (offset, it)))
            .peekable();
        for batch in Batches::new(source) {
            let batch = batch?;
            let end = batch.header().next_offset().get();
            if pending.peek().is_none_or(|(offset, _)| *offset >= end) {
                continue;
            }
            let unpacked = batch.records(UNPACKED_BYTES_MAX).ok();
            let mut records = unpacked.iter().flatten().map_while(Result::ok).peekable();
            while let Some((offset, letter)) = pending.next_if(|(offset, _)| *offset < end) {
                while records.next_if(|it| it.offset.get() < offset).is_some() {}
                let record = records.peek().filter(|it| it.offset.get() == offset);
                if !self.append(&mut builder, offset, letter, record)? {
                    return Ok((builder.build()?, offset));
                }
            }
        }
        for (offset, letter) in pending {
            if !self.append(&mut builder, offset, letter, None)? {
                return Ok((builder.build()?, offset));
            }
        }
        Ok((builder.build()?, i64::MAX))
    }

    /// Returns false if the letter has to wait for the next batch.
    fn append(
        &self,
        builder: &mut BatchBuilder,
        offset: i64,
        letter: &DeadLetters,
        record: Option<&Record<'_>>,
    ) -> Result<bool, Error> {
        let mut message = match letter.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        }
        .to_owned();
        let mut copy = record.map_or([None, None], |it| [it.key, it.value]);
        let bare = HEADER_SIZE + LETTER_BYTES + self.group.as_str().len() + self.topic.len();
        let size = bare + copy.iter().flatten().map(|it| it.len()).sum::<usize>();
        if builder.record_count() > 0
            && builder.size_uncompressed() + size > self.bytes_max.min(BATCH_BYTES)
        {
            return Ok(false);
        }
        if size > self.bytes_max && record.is_some() {
            copy = [None, None];
            message.push_str(" The record is too large to be copied to this topic.");
        } else if self.copies_record && record.is_none() {
            message.push_str(" The record was deleted or is unreadable, so it is not copied.");
        }
        let [partition, offset, count] =
            [self.partition.into(), offset, letter.delivery_count.into()].map(|it| it.to_string());
        let headers = [
            ("__dlq.errors.topic", &*self.topic),
            ("__dlq.errors.partition", &partition),
            ("__dlq.errors.offset", &offset),
            ("__dlq.errors.group", self.group.as_str()),
            ("__dlq.errors.delivery.count", &count),
            ("__dlq.errors.message", &message),
        ];
        let headers = headers.map(|(key, value)| (key.as_bytes(), Some(value.as_bytes())));
        let [key, value] = copy;
        builder.append(&NewRecord {
            timestamp: self.now,
            key,
            value,
            headers: &headers,
        })?;
        Ok(true)
    }
}
