//! Streaming decompression of a batch's records, so that the caller does not have to hold the whole
//! output in memory.
//!
//! Each decoder keeps a bounded amount of output in memory:
//!
//! - gzip: 32 KiB.
//! - snappy: up to 2 MiB.
//! - LZ4: about one block.
//! - zstd: the frame's window size, which is at most 128 MiB.

use std::cell::RefCell;
use std::io::{self, Read};

use flate2::bufread::MultiGzDecoder;
use zstd::zstd_safe::{self, DCtx, InBuffer, OutBuffer, ResetDirective};

use super::compression::Compression;
use super::{lz4, snappy};

/// A zstd context that uses more than this many bytes is freed after use. A smaller context is kept
/// for the thread's next batch.
const REUSED_ZSTD_CONTEXT_SIZE_MAX: usize = 12 << 20;

/// A reader that returns the decompressed bytes of one batch's records.
pub(super) enum Decompressor<'a> {
    Plain(&'a [u8]),
    Gzip(Box<MultiGzDecoder<&'a [u8]>>),
    Snappy(snappy::BlockDecoder<'a>),
    Lz4(Box<lz4::FrameDecoder<'a>>),
    Zstd(ZstdDecoder<'a>),
}

impl<'a> Decompressor<'a> {
    /// Creates a reader for `body`. If `is_strict` is set, the reader rejects LZ4 data that Kafka's
    /// Java clients cannot read.
    pub(super) fn new(codec: Compression, body: &'a [u8], is_strict: bool) -> Self {
        match codec {
            Compression::None => Self::Plain(body),
            Compression::Gzip => Self::Gzip(Box::new(MultiGzDecoder::new(body))),
            Compression::Snappy => Self::Snappy(snappy::BlockDecoder::new(body)),
            Compression::Lz4 => Self::Lz4(Box::new(lz4::FrameDecoder::new(body, is_strict))),
            Compression::Zstd => Self::Zstd(ZstdDecoder::new(body)),
        }
    }
}

impl Read for Decompressor<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        match self {
            Self::Plain(rest) => rest.read(out),
            Self::Gzip(decoder) => decoder.read(out),
            Self::Snappy(blocks) => blocks.read(out),
            Self::Lz4(frames) => frames.read(out),
            Self::Zstd(frames) => frames.read(out),
        }
    }
}

/// Decompresses the zstd frames that hold the records of one batch.
pub(super) struct ZstdDecoder<'a> {
    /// The zstd decompression context. It is `None` if the allocation failed, and reads then fail
    /// with `OutOfMemory`.
    context: Option<DCtx<'static>>,
    input: &'a [u8],
    is_within_frame: bool,
}

thread_local! {
    static SPARE_ZSTD_CONTEXT: RefCell<Option<DCtx<'static>>> = const { RefCell::new(None) };
}

impl<'a> ZstdDecoder<'a> {
    fn new(input: &'a [u8]) -> Self {
        Self {
            context: SPARE_ZSTD_CONTEXT.take().or_else(DCtx::try_create),
            input,
            is_within_frame: false,
        }
    }
}

impl Read for ZstdDecoder<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let context = self.context.as_mut().ok_or(io::ErrorKind::OutOfMemory)?;
        while !out.is_empty() && (self.is_within_frame || !self.input.is_empty()) {
            let mut source = InBuffer::around(self.input);
            let mut sink = OutBuffer::around(&mut *out);
            let left = context
                .decompress_stream(&mut sink, &mut source)
                .map_err(|code| io::Error::other(zstd_safe::get_error_name(code)))?;
            let read = source.pos();
            let written = sink.pos();
            self.is_within_frame = left > 0;
            self.input = self.input.get(read..).unwrap_or_default();
            if written > 0 {
                return Ok(written);
            }
            if read == 0 && self.is_within_frame {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(0)
    }
}

impl Drop for ZstdDecoder<'_> {
    fn drop(&mut self) {
        let Some(mut context) = self.context.take() else {
            return;
        };
        let is_small = context.sizeof() <= REUSED_ZSTD_CONTEXT_SIZE_MAX;
        if is_small && context.reset(ResetDirective::SessionOnly).is_ok() {
            // Keep the context for reuse. `try_with` fails only while the thread is exiting, so the
            // error can be ignored.
            let _ = SPARE_ZSTD_CONTEXT.try_with(|spare| spare.replace(Some(context)));
        }
    }
}
