//! Builds a batch of *dead letters*, the records that a share group writes to its dead-letter
//! topic. Each has any headers copied from the original record, followed by Kafka's dead-letter
//! headers.
//!
//! Every letter is adapted to the dead-letter topic's size limits and cleanup policy, because a
//! refused letter would block all later letters.

use std::sync::Arc;

use ottla_config::share::letter::{
    HEADERS, KEY_ADDED, TOO_LARGE, UNREADABLE, VALUE_ADDED, WITHHELD,
};
use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::share::{Cause, DeadLetters};
use ottla_storage::batch::{BatchBuilder, Batches, Compression, HEADER_SIZE, NewRecord, Record};
use ottla_storage::time::WallMillis;
use ottla_storage::validate::Policy;

/// If a source batch decompresses to more bytes than this, its records are not copied into their
/// dead letters.
const DECOMPRESSED_BYTES_MAX: usize = 128 << 20;
/// If a record has more headers than this, neither its headers nor its value are copied into its
/// dead letter. This limits the memory that copied headers take.
const COPIED_HEADERS_MAX: u32 = 1 << 19;
/// The maximum uncompressed size of a batch that holds more than one dead letter. It applies even
/// if the topic allows larger batches.
const MULTI_LETTER_BATCH_BYTES_MAX: usize = 1 << 20;

type Error = Box<dyn std::error::Error + Send + Sync>;

/// Whether letters get a copy of their record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Copying {
    Off,
    On,
    /// The group's settings ask for copies, but those would disclose the records.
    Withheld,
}

#[derive(Debug)]
pub(super) struct DeadLetterBatchBuilder {
    pub(super) group: GroupId,
    pub(super) topic: Arc<str>,
    pub(super) partition: i32,
    pub(super) letters: Vec<DeadLetters>,
    pub(super) copying: Copying,
    /// The validation rules of the dead-letter topic.
    pub(super) policy: Policy,
    pub(super) now: WallMillis,
}

#[derive(Debug)]
pub(super) struct DeadLetterBatch {
    pub(super) batch: Vec<u8>,
    /// The offset in the source partition at which `batch` stops. The batch has the requested dead
    /// letters for all earlier offsets.
    pub(super) end: i64,
    /// The offsets of the records that were not copied in full into their dead letters, although
    /// the group's settings ask for full copies.
    pub(super) incomplete: Vec<i64>,
}

/// Which parts of the original record are copied into a dead letter.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CopiedParts {
    Nothing,
    Key,
    KeyAndHeaders,
    Whole,
}

#[derive(Clone, Copy)]
struct Letter<'a> {
    offset: i64,
    death: &'a DeadLetters,
    record: Option<&'a Record<'a>>,
}

/// The batch that is being filled.
struct UnfinishedBatch {
    builder: BatchBuilder,
    incomplete: Vec<i64>,
}

impl UnfinishedBatch {
    fn finish(self, end: i64) -> Result<DeadLetterBatch, Error> {
        Ok(DeadLetterBatch {
            batch: self.builder.build()?,
            end,
            incomplete: self.incomplete,
        })
    }
}

impl DeadLetterBatchBuilder {
    /// Builds a batch with as many dead letters as fit. `source` holds the batches with the
    /// original records. A record that is missing from `source` still gets a letter, but without
    /// the record's content.
    pub(super) fn build_batch(&self, source: &[u8]) -> Result<DeadLetterBatch, Error> {
        let mut filling = UnfinishedBatch {
            builder: BatchBuilder::new(),
            incomplete: Vec::new(),
        };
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
            let unpacked = batch.records(DECOMPRESSED_BYTES_MAX).ok();
            let mut records = unpacked.iter().flatten().map_while(Result::ok).peekable();
            while let Some((offset, death)) = pending.next_if(|(offset, _)| *offset < end) {
                while records.next_if(|it| it.offset.get() < offset).is_some() {}
                let record = records.peek().filter(|it| it.offset.get() == offset);
                if !self.try_add_letter(
                    &mut filling,
                    Letter {
                        offset,
                        death,
                        record,
                    },
                )? {
                    return filling.finish(offset);
                }
            }
        }
        for (offset, death) in pending {
            if !self.try_add_letter(
                &mut filling,
                Letter {
                    offset,
                    death,
                    record: None,
                },
            )? {
                return filling.finish(offset);
            }
        }
        filling.finish(i64::MAX)
    }

    /// Adds a letter to the batch. Returns `false` if the letter does not fit and must go into the
    /// next batch.
    fn try_add_letter(
        &self,
        filling: &mut UnfinishedBatch,
        letter: Letter<'_>,
    ) -> Result<bool, Error> {
        let mut content = match letter.record {
            Some(record) if record.headers.count() > COPIED_HEADERS_MAX => CopiedParts::Key,
            Some(_) => CopiedParts::Whole,
            None => CopiedParts::Nothing,
        };
        if filling.builder.record_count() == 0 {
            (filling.builder, content) = self.begin_batch_with_letter(letter, content)?;
        } else {
            let size = self
                .single_letter_batch(letter, content)?
                .size_uncompressed();
            // Leave an eighth of the limit free, because the topic may compress the batch, and
            // compression can enlarge data.
            let size_max = (self.batch_size_max() / 8 * 7)
                .min(self.policy.record_size_max)
                .min(MULTI_LETTER_BATCH_BYTES_MAX);
            if filling.builder.size_uncompressed() + size > size_max {
                return Ok(false);
            }
            self.append_letter(&mut filling.builder, letter, content)?;
        }
        if self.copying != Copying::Off && content != CopiedParts::Whole {
            filling.incomplete.push(letter.offset);
        }
        Ok(true)
    }

    fn batch_size_max(&self) -> usize {
        self.policy
            .message_size_max
            .min(self.policy.segment_size_max)
    }

    /// Starts a batch whose first record is the dead letter `letter`. Returns the batch, and which
    /// parts of the original record were copied.
    ///
    /// The first attempt copies the parts that `most` names. Later attempts copy less and less,
    /// until the batch fits the topic's size limits. The batch uses the topic's codec. If the topic
    /// sets none, each attempt is made first without compression and then with zstd.
    fn begin_batch_with_letter(
        &self,
        letter: Letter<'_>,
        most: CopiedParts,
    ) -> Result<(BatchBuilder, CopiedParts), Error> {
        let policy = &self.policy;
        let codecs = match &policy.compression {
            Some(codec) => std::slice::from_ref(codec),
            None => &[Compression::None, Compression::Zstd],
        };
        let contents = [
            CopiedParts::Whole,
            CopiedParts::KeyAndHeaders,
            CopiedParts::Key,
        ];
        for content in contents.into_iter().filter(|it| *it <= most) {
            let plain = self.single_letter_batch(letter, content)?;
            if plain.size_uncompressed() - HEADER_SIZE
                > policy.record_size_max.min(policy.decompressed_size_max)
            {
                continue;
            }
            for codec in codecs {
                let builder = plain.clone().compression(*codec, policy.levels);
                if builder.clone().build()?.len() <= self.batch_size_max() {
                    return Ok((builder, content));
                }
            }
        }
        Ok((
            self.single_letter_batch(letter, CopiedParts::Nothing)?,
            CopiedParts::Nothing,
        ))
    }

    fn single_letter_batch(
        &self,
        letter: Letter<'_>,
        content: CopiedParts,
    ) -> Result<BatchBuilder, Error> {
        let mut builder = BatchBuilder::new();
        self.append_letter(&mut builder, letter, content)?;
        Ok(builder)
    }

    fn append_letter(
        &self,
        builder: &mut BatchBuilder,
        letter: Letter<'_>,
        content: CopiedParts,
    ) -> Result<(), Error> {
        let Letter {
            offset,
            death,
            record,
        } = letter;
        let mut message = match death.cause {
            Cause::Rejected => "Offset rejected by client.",
            Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
        }
        .to_owned();
        message.push_str(match (self.copying, record) {
            (Copying::Withheld, _) => WITHHELD,
            (Copying::On, None) => UNREADABLE,
            (Copying::On, Some(_)) if content != CopiedParts::Whole => TOO_LARGE,
            _ => "",
        });
        let record_for = |part| record.filter(|_| content >= part);
        let mut key = record_for(CopiedParts::Key).and_then(|it| it.key);
        let mut value = record_for(CopiedParts::Whole).and_then(|it| it.value);
        let unique_key;
        if self.policy.is_compacted && key.is_none() {
            unique_key = format!("{}:{}:{}:{offset}", self.group, self.topic, self.partition);
            key = Some(unique_key.as_bytes());
            message.push_str(KEY_ADDED);
        }
        if self.policy.is_compacted && value.is_none() {
            value = Some(&[]);
            message.push_str(VALUE_ADDED);
        }
        let [partition, offset, count] =
            [self.partition.into(), offset, death.delivery_count.into()].map(|it| it.to_string());
        let texts = [
            &*self.topic,
            &partition,
            &offset,
            self.group.as_str(),
            &count,
            &message,
        ];
        let added = HEADERS
            .into_iter()
            .zip(texts)
            .map(|(key, text)| (key.as_bytes(), Some(text.as_bytes())));
        let own = record_for(CopiedParts::KeyAndHeaders)
            .into_iter()
            .flat_map(|it| it.headers);
        let headers: Vec<_> = own.map(|it| (it.key, it.value)).chain(added).collect();
        Ok(builder.append(&NewRecord {
            timestamp: self.now,
            key,
            value,
            headers: &headers,
        })?)
    }
}
