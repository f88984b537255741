//! `TransactionLog`, records of type 0, versions 0-1, flexible from 1: generated from
//! `src/wire/schema/data/transaction_log.txt`, do not edit. A version's fields are written and read;
//! a field that a version lacks reads as its default.

use std::borrow::Cow;

use super::Versioned;
use crate::{api::Versions, reader::{DecodeError, Reader}, writer::Writer};

/// What the key of such a record begins with.
pub const TYPE: i16 = 0;

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct TransactionLogKey<'a> {
    pub transactional_id: Cow<'a, str>,
}

impl<'a> TransactionLogKey<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(false);
        let mut m = Self::default();
        m.transactional_id = r.string()?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(false);
        w.string(&self.transactional_id);
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TransactionLogValue<'a> {
    pub producer_id: i64,
    pub previous_producer_id: i64,
    pub next_producer_id: i64,
    pub producer_epoch: i16,
    pub next_producer_epoch: i16,
    pub transaction_timeout_ms: i32,
    pub transaction_status: i8,
    pub transaction_partitions: Option<Vec<PartitionsSchema<'a>>>,
    pub transaction_last_update_timestamp_ms: i64,
    pub transaction_start_timestamp_ms: i64,
    pub client_transaction_version: i16,
}

impl Default for TransactionLogValue<'_> {
    fn default() -> Self {
        Self {
            producer_id: 0,
            previous_producer_id: -1,
            next_producer_id: -1,
            producer_epoch: 0,
            next_producer_epoch: -1,
            transaction_timeout_ms: 0,
            transaction_status: 0,
            transaction_partitions: Some(Vec::new()),
            transaction_last_update_timestamp_ms: 0,
            transaction_start_timestamp_ms: 0,
            client_transaction_version: 0,
        }
    }
}

impl<'a> TransactionLogValue<'a> {
    pub fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        r.set_flexible(v >= 1);
        let mut m = Self::default();
        m.producer_id = r.i64()?;
        m.producer_epoch = r.i16()?;
        m.transaction_timeout_ms = r.i32()?;
        m.transaction_status = r.i8()?;
        m.transaction_partitions = r.nullable_array(true, |r| PartitionsSchema::decode(r, v))?;
        m.transaction_last_update_timestamp_ms = r.i64()?;
        m.transaction_start_timestamp_ms = r.i64()?;
        r.tags(|r, tag| {
            match tag {
                0 => m.previous_producer_id = r.i64()?,
                1 => m.next_producer_id = r.i64()?,
                2 => m.client_transaction_version = r.i16()?,
                3 => m.next_producer_epoch = r.i16()?,
                _ => return Ok(false),
            }
            Ok(true)
        })?;
        Ok(m)
    }

    pub fn encode(&self, w: &mut Writer, v: i16) {
        w.set_flexible(v >= 1);
        w.i64(self.producer_id);
        w.i16(self.producer_epoch);
        w.i32(self.transaction_timeout_ms);
        w.i8(self.transaction_status);
        w.nullable_array(true, self.transaction_partitions.as_deref(), |w, e| e.encode(w, v));
        w.i64(self.transaction_last_update_timestamp_ms);
        w.i64(self.transaction_start_timestamp_ms);
        let has_previous_producer_id = v >= 1 && self.previous_producer_id != -1;
        let has_next_producer_id = v >= 1 && self.next_producer_id != -1;
        let has_client_transaction_version = v >= 1 && self.client_transaction_version != 0;
        let has_next_producer_epoch = v >= 1 && self.next_producer_epoch != -1;
        w.tag_count(&[has_previous_producer_id, has_next_producer_id, has_client_transaction_version, has_next_producer_epoch]);
        if has_previous_producer_id {
            w.tag(0, |w| w.i64(self.previous_producer_id));
        }
        if has_next_producer_id {
            w.tag(1, |w| w.i64(self.next_producer_id));
        }
        if has_client_transaction_version {
            w.tag(2, |w| w.i16(self.client_transaction_version));
        }
        if has_next_producer_epoch {
            w.tag(3, |w| w.i16(self.next_producer_epoch));
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct PartitionsSchema<'a> {
    pub topic: Cow<'a, str>,
    pub partition_ids: Vec<i32>,
}

impl<'a> PartitionsSchema<'a> {
    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        let mut m = Self::default();
        m.topic = r.string()?;
        m.partition_ids = r.array(Reader::i32)?;
        r.skip_tags()?;
        Ok(m)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        w.string(&self.topic);
        w.array(&self.partition_ids, |w, e| w.i32(*e));
        w.no_tags();
    }
}

impl<'a> Versioned<'a> for TransactionLogValue<'a> {
    const NAME: &'static str = "TransactionLogValue";
    const VERSIONS: Versions = Versions { min: 0, max: 1 };

    fn decode(r: &mut Reader<'a>, v: i16) -> Result<Self, DecodeError> {
        Self::decode(r, v)
    }

    fn encode(&self, w: &mut Writer, v: i16) {
        self.encode(w, v);
    }
}
