//! Reads, checks and builds record batches (magic 2). Pure: it uses no I/O and no clock.
//!
//! The broker stores a batch as raw bytes, without converting it into objects first. Most callers
//! read only its header. The records are decoded only when a caller needs them.
//!
//! - Parsing checks only the framing: length, magic and completeness. Do not trust the other header
//!   fields until [`crate::validate`] or [`LogOrder`] has checked them.
//! - No input can cause a panic, and no length or count from the input is used unchecked as the
//!   size of an allocation.
//!
//! The layout is in docs/formats/record-batch.md.

#![deny(clippy::indexing_slicing)]

mod builder;
mod check;
mod compression;
mod filler;
mod filter;
mod header;
mod lz4;
mod patch;
mod record;
mod snappy;
mod unpack;
mod varint;
mod view;
mod walk;

pub(crate) use builder::fill_in_batch_header;
pub use builder::{BatchBuilder, BuildError, EndTxnMarker, NewRecord, ProducerStamp};
pub use check::{CheckError, LogOrder};
pub(crate) use compression::Compressor;
pub use compression::{
    CompressError, Compression, CompressionLevels, DecompressError, UnknownCompression,
};
pub(crate) use filler::{
    OFFSETS_PER_BATCH_MAX, encode_lost_records_placeholder, encode_offset_gap_filler,
    has_no_records_or_producer, is_lost_records_placeholder, trim_filler_to_start_at,
};
pub(crate) use filter::{rebuild_with_records, rebuild_without_records};
pub(crate) use header::CRC_INPUT_START;
pub use header::{Attributes, BatchHeader, HEADER_SIZE, LENGTH_PREFIX_SIZE, TimestampType};
pub use patch::BatchMut;
pub(crate) use record::RawRecord;
pub use record::{
    Header, HeaderIter, Headers, Record, RecordError, RecordSet, Records, RecordsError,
};
pub use view::{BatchError, BatchView, Batches};
pub(crate) use walk::{RecordScanError, RecordScanLimits, RecordSummary, scan_records};

#[cfg(test)]
mod tests;
