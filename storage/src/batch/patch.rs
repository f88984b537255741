//! Overwrites header fields in an encoded batch, as a leader does before it appends the batch.
//!
//! The CRC covers neither the base offset nor the leader epoch, so these fields are cheap to set.
//! Changing the attributes or the maximum timestamp requires recomputing the CRC over the batch.

use super::header::{Attributes, BatchHeader, TimestampType};
use super::view::{BatchError, BatchView, compute_batch_crc};
use crate::ids::{LeaderEpoch, Offset};
use crate::time::WallMillis;

const LEADER_EPOCH_POSITION: usize = 12;
const CRC_POSITION: usize = 17;
const ATTRIBUTES_POSITION: usize = 21;
const MAX_TIMESTAMP_POSITION: usize = 35;

/// A complete batch in a mutable buffer.
#[derive(Debug)]
pub struct BatchMut<'a> {
    header: BatchHeader,
    bytes: &'a mut [u8],
}

impl<'a> BatchMut<'a> {
    /// Wraps the batch at the start of `buffer`, and ignores any bytes after it.
    ///
    /// # Errors
    /// Returns the errors of [`BatchView::parse`].
    pub fn parse(buffer: &'a mut [u8]) -> Result<Self, BatchError> {
        let header = *BatchView::parse(buffer)?.header();
        let truncated = BatchError::Truncated {
            have: buffer.len(),
            need: header.size(),
        };
        let bytes = buffer.get_mut(..header.size()).ok_or(truncated)?;
        Ok(Self { header, bytes })
    }

    /// The batch's header, including the changes made through this wrapper.
    pub(crate) const fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// Consumes the wrapper and returns the bytes of the batch.
    pub(crate) fn into_bytes(self) -> &'a [u8] {
        self.bytes
    }

    /// Sets the base offset and the leader epoch. The CRC stays valid.
    pub fn stamp(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch) {
        self.header.base_offset = base_offset;
        self.header.partition_leader_epoch = leader_epoch.get();
        self.write_field(0, base_offset.get().to_be_bytes());
        self.write_field(LEADER_EPOCH_POSITION, leader_epoch.get().to_be_bytes());
    }

    /// Sets the timestamp type and the maximum timestamp. Recomputes the CRC if either has changed.
    pub(crate) fn set_timestamps(&mut self, kind: TimestampType, max: WallMillis) {
        let attributes = self.header.attributes.with_timestamp_type(kind);
        if attributes == self.header.attributes && max == self.header.max_timestamp() {
            return;
        }
        self.header.max_timestamp = max.as_millis();
        self.write_field(MAX_TIMESTAMP_POSITION, max.as_millis().to_be_bytes());
        self.set_attributes(attributes);
    }

    /// Sets the attribute bits and recomputes the CRC.
    pub fn set_attributes(&mut self, attributes: Attributes) {
        self.header.attributes = attributes;
        self.write_field(ATTRIBUTES_POSITION, attributes.bits().to_be_bytes());
        self.header.crc = compute_batch_crc(self.bytes);
        self.write_field(CRC_POSITION, self.header.crc.to_be_bytes());
    }

    /// Overwrites a header field. The field is always in bounds, because `parse` has checked that
    /// the header is complete.
    fn write_field<const N: usize>(&mut self, at: usize, field: [u8; N]) {
        let place = self.bytes.get_mut(at..).and_then(<[u8]>::first_chunk_mut);
        if let Some(place) = place {
            *place = field;
        }
    }
}
