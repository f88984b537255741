//! The copy of a record that its target gets.
//!
//! It lacks the header `deliver-at`. Otherwise a consumer that schedules a retry with the same
//! headers would make it due at once.

use ottla_storage::batch::{BatchBuilder, BuildError, HEADER_SIZE, Header, NewRecord, Record};
use ottla_storage::time::WallMillis;

use crate::settings::Refusal;
use crate::time::DELIVER_AT_HEADER;

/// The header that names the scheduled record, as `TOPIC-PARTITION@OFFSET`.
pub const ORIGIN_HEADER: &str = "scheduled-from";

/// The most bytes of a length in a record.
const LENGTH_BYTES_MAX: usize = 5;
/// A record's attributes and timestamp, and five numbers: its length, its offset, the lengths of
/// its key and value, and the count of its headers.
const RECORD_FRAMING_BYTES_MAX: usize = 2 + 5 * LENGTH_BYTES_MAX;
/// The header of the origin, without the topic's name.
const ORIGIN_BYTES_MAX: usize = ORIGIN_HEADER.len() + 3 + "-2147483647@9223372036854775807".len();

/// What a target demands of each record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TargetLimits {
    pub batch_bytes_max: usize,
    pub needs_keys: bool,
}

type Bytes = Box<[u8]>;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordCopy {
    key: Option<Bytes>,
    value: Option<Bytes>,
    headers: Box<[(Bytes, Option<Bytes>)]>,
    bytes_max: usize,
}

impl TargetLimits {
    /// Decides whether the target would accept the copy of a record from the topic `schedule`.
    ///
    /// # Errors
    /// [`Refusal`].
    pub fn admit(&self, schedule: &str, record: &Record<'_>) -> Result<(), Refusal> {
        if self.needs_keys && record.key.is_none() {
            return Err(Refusal::TargetNeedsKey);
        }
        let bytes = HEADER_SIZE + copy_bytes_max(schedule, record);
        let bytes_max = self.batch_bytes_max;
        if bytes > bytes_max {
            return Err(Refusal::TooLargeForTarget { bytes, bytes_max });
        }
        Ok(())
    }
}

impl RecordCopy {
    /// The copy of a record from the topic `schedule`.
    pub fn of(schedule: &str, record: &Record<'_>) -> Self {
        let headers = copied_headers(record).map(|it| (it.key.into(), it.value.map(Bytes::from)));
        Self {
            key: record.key.map(Bytes::from),
            value: record.value.map(Bytes::from),
            headers: headers.collect(),
            bytes_max: copy_bytes_max(schedule, record),
        }
    }

    pub fn key(&self) -> Option<&[u8]> {
        self.key.as_deref()
    }

    /// The most that the copy adds to an uncompressed batch.
    pub const fn bytes_max(&self) -> usize {
        self.bytes_max
    }

    /// Adds the copy to a batch whose records all have this `timestamp`.
    ///
    /// # Errors
    /// The batch would exceed the limits of its format.
    pub fn append_to(
        &self,
        batch: &mut BatchBuilder,
        origin: &str,
        timestamp: WallMillis,
    ) -> Result<(), BuildError> {
        let own = self.headers.iter();
        let headers: Vec<_> = own
            .map(|(name, value)| (&**name, value.as_deref()))
            .chain([(ORIGIN_HEADER.as_bytes(), Some(origin.as_bytes()))])
            .collect();
        batch.append(&NewRecord {
            timestamp,
            key: self.key.as_deref(),
            value: self.value.as_deref(),
            headers: &headers,
        })
    }
}

/// A record that is scheduled again, such as a retry, keeps only its latest origin.
fn copied_headers<'a>(record: &Record<'a>) -> impl Iterator<Item = Header<'a>> {
    let left_out = [DELIVER_AT_HEADER.as_bytes(), ORIGIN_HEADER.as_bytes()];
    let headers = record.headers.into_iter();
    headers.filter(move |it| !left_out.contains(&it.key))
}

fn copy_bytes_max(schedule: &str, record: &Record<'_>) -> usize {
    let length = |bytes: Option<&[u8]>| bytes.map_or(0, <[u8]>::len);
    let header_bytes = |it: Header<'_>| 2 * LENGTH_BYTES_MAX + it.key.len() + length(it.value);
    let headers: usize = copied_headers(record).map(header_bytes).sum();
    let origin = ORIGIN_BYTES_MAX + schedule.len();
    RECORD_FRAMING_BYTES_MAX + length(record.key) + length(record.value) + headers + origin
}

#[cfg(test)]
mod tests {
    use ottla_storage::batch::BatchView;

    use super::*;
    use crate::Written;

    fn batch_with(key: Option<&[u8]>, headers: &[(&[u8], Option<&[u8]>)]) -> Vec<u8> {
        let mut batch = BatchBuilder::new();
        let record = NewRecord {
            timestamp: WallMillis::ZERO,
            key,
            value: Some(&[7; 300]),
            headers,
        };
        batch.append(&record).unwrap();
        batch.build().unwrap()
    }

    fn with_record<T>(batch: &[u8], look: impl FnOnce(&Record<'_>) -> T) -> T {
        let batch = BatchView::parse(batch).unwrap();
        let records = batch.records(usize::MAX).unwrap();
        look(&records.iter().next().unwrap().unwrap())
    }

    #[test]
    fn a_copy_has_one_origin_and_no_time_and_fits_its_estimate() {
        let written = batch_with(
            Some(b"k"),
            &[
                (b"deliver-at", Some(b"1")),
                (b"trace", None),
                (b"scheduled-from", Some(b"earlier-0@1")),
                (b"deliver-at", Some(b"2")),
            ],
        );
        let copy = with_record(&written, |record| {
            assert_eq!(Written::of(record).deliver_at, Some(&b"2"[..]));
            RecordCopy::of("later", record)
        });
        let origin = format!("later-{}@{}", i32::MAX, i64::MAX);
        let mut batch = BatchBuilder::new();
        copy.append_to(&mut batch, &origin, WallMillis::ZERO)
            .unwrap();
        let built = batch.build().unwrap();
        let headers = [
            (&b"trace"[..], None),
            (b"scheduled-from", Some(origin.as_bytes())),
        ];
        assert_eq!(built, batch_with(Some(b"k"), &headers));
        assert!(built.len() <= HEADER_SIZE + copy.bytes_max());
    }

    #[test]
    fn a_record_that_the_target_would_refuse_is_not_admitted() {
        let too_large = Refusal::TooLargeForTarget {
            bytes: 441,
            bytes_max: 440,
        };
        for (batch_bytes_max, needs_keys, refusal) in [
            (441, false, None),
            (440, false, Some(too_large)),
            (441, true, Some(Refusal::TargetNeedsKey)),
        ] {
            let limits = TargetLimits {
                batch_bytes_max,
                needs_keys,
            };
            let verdict = with_record(&batch_with(None, &[]), |it| limits.admit("later", it));
            assert_eq!(verdict.err(), refusal, "{limits:?}");
        }
    }
}
