//! The errors of log compaction.

use std::io;

use super::rules::RuleError;
use crate::directory::Fault;
use crate::ids::Offset;
use crate::segment::scan::ScanError;
use crate::view::ReadError;

/// Why a compaction pass over a log did not finish.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The compaction was abandoned, for a reason such as:
    ///
    /// - The log was truncated or closed, or retention removed a segment.
    /// - Compaction was disabled for the topic.
    /// - The log's writer or its disk did not respond in time.
    /// - An open transaction has to end first.
    /// - The cleaner is stopping.
    #[error("the compaction was aborted")]
    Aborted,
    /// The disk has no room for the compacted copy of the segments.
    #[error("no space left on the disk")]
    DiskFull,
    /// The process or the machine has run out of file descriptors or memory.
    #[error("out of file descriptors or memory")]
    OutOfResources,
    /// A file system call failed, which takes the directory offline.
    #[error("a file system call failed")]
    Io {
        /// The operating system's error.
        source: io::Error,
        /// Whether the failed call was a sync.
        is_sync: bool,
    },
    /// A segment can't be read.
    #[error("cannot read segment {base}")]
    Segment {
        /// The segment's base offset.
        base: Offset,
        /// The I/O error or the corruption that was found.
        source: ScanError,
    },
    /// A batch cannot be decoded or rebuilt.
    #[error("cannot compact the batch at offset {base_offset}")]
    Batch {
        /// The batch's base offset.
        base_offset: Offset,
        /// The underlying error.
        source: RuleError,
    },
    /// The map from keys to offsets cannot hold a single key, because
    /// `log.cleaner.dedupe.buffer.size` is too small.
    #[error("log.cleaner.dedupe.buffer.size has no room for a single key")]
    MapTooSmall,
    /// The compacted segment would reach 2 GiB, which is more than its index can address.
    #[error("the copy of segment {base} is larger than 2 GiB")]
    TooLarge {
        /// The segment's base offset.
        base: Offset,
    },
}

impl CleanError {
    pub(super) fn from_io_error(error: io::Error) -> Self {
        Fault::from_io_error(error).into()
    }

    pub(super) fn from_sync_error(source: io::Error) -> Self {
        Self::Io {
            source,
            is_sync: true,
        }
    }

    /// The base offset of the batch or the segment that has caused the error.
    pub(super) fn failed_batch_or_segment_offset(&self) -> Option<Offset> {
        match self {
            Self::Segment { base, .. } | Self::TooLarge { base } => Some(*base),
            Self::Batch { base_offset, .. } => Some(*base_offset),
            _ => None,
        }
    }

    /// Whether the error is permanent, which means that another compaction of this log would fail
    /// in the same way. False for I/O errors.
    pub fn is_about_the_log(&self) -> bool {
        match self {
            Self::Aborted | Self::DiskFull | Self::OutOfResources | Self::Io { .. } => false,
            Self::Segment { source, .. } => matches!(source, ScanError::Corrupt { .. }),
            Self::Batch { .. } | Self::MapTooSmall | Self::TooLarge { .. } => true,
        }
    }
}

impl From<ReadError> for CleanError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Segment { base, source } => Self::Segment { base, source },
            // These errors are not expected here. They arise when records are read through
            // `LogView`, but the cleaner reads segment files directly.
            ReadError::OutOfRange { .. }
            | ReadError::Lost { .. }
            | ReadError::Records { .. }
            | ReadError::Longer => Self::Aborted,
        }
    }
}

impl From<Fault> for CleanError {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Full => Self::DiskFull,
            Fault::OutOfResources(_) => Self::OutOfResources,
            Fault::Call(source) => Self::Io {
                source,
                is_sync: false,
            },
            Fault::Sync(source) => Self::from_sync_error(source),
        }
    }
}
