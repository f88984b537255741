//! A streaming decoder for LZ4 frames.
//!
//! - A block is decompressed directly into the caller's buffer if that buffer can hold the frame's
//!   maximum block size.
//! - All checksums in a frame are verified. A frame without its end mark is rejected.
//! - With `is_strict`, the input must be a single frame of independent blocks, because Kafka's Java
//!   clients can read nothing else.
//! - Without `is_strict`, multiple frames and dependent blocks are accepted too, because existing
//!   logs may contain them.

use std::io;

use lz4_flex::block::{decompress_into, decompress_into_with_dict};
use twox_hash::XxHash32;

use crate::cursor::Cursor;

const MAGIC: [u8; 4] = 0x184D_2204_u32.to_le_bytes();
/// The number of bytes of earlier output that the decoder keeps for back-references.
const WINDOW_SIZE: usize = 64 << 10;
/// The top bit of a block's size field marks an uncompressed block. The other 31 bits hold the
/// size.
const UNCOMPRESSED_BLOCK_BIT: u32 = 1 << 31;

const VERSION_MASK: u8 = 0b1100_0000;
const SUPPORTED_VERSION_BITS: u8 = 0b0100_0000;
const INDEPENDENT_BLOCKS_FLAG: u8 = 0b0010_0000;
const BLOCK_CHECKSUMS_FLAG: u8 = 0b0001_0000;
const CONTENT_SIZE_FLAG: u8 = 0b0000_1000;
const CONTENT_CHECKSUM_FLAG: u8 = 0b0000_0100;
const RESERVED_FLAG: u8 = 0b0000_0010;
const DICTIONARY_FLAG: u8 = 0b0000_0001;

/// Decompresses the LZ4 frames that hold the records of one batch.
#[derive(Debug)]
pub(super) struct FrameDecoder<'a> {
    input: Cursor<'a>,
    is_strict: bool,
    frame: Option<FrameDecodingState>,
    frame_count: usize,
    /// Holds a decompressed block when the caller's buffer is too small. The caller has already
    /// received the first `self.read` bytes.
    block: Vec<u8>,
    read: usize,
}

#[derive(Debug)]
struct FrameDecodingState {
    flags: u8,
    block_size_max: usize,
    content_size: Option<u64>,
    /// The number of bytes decompressed so far.
    size: u64,
    hasher: XxHash32,
    /// The last 64 KiB of output, to which the next block may refer. The window stays empty if the
    /// frame's blocks are independent.
    window: Vec<u8>,
}

impl<'a> FrameDecoder<'a> {
    pub(super) fn new(body: &'a [u8], is_strict: bool) -> Self {
        Self {
            input: Cursor::new(body),
            is_strict,
            frame: None,
            frame_count: 0,
            block: Vec::new(),
            read: 0,
        }
    }

    /// Decodes the next frame header, block or end mark. Returns the number of bytes written to
    /// `out`, or `None` at the end of the input.
    ///
    /// If `out` is smaller than the maximum block size, a block is decompressed into `self.block`
    /// instead, and the result is `Some(0)`.
    fn decode_next_frame_part(&mut self, out: &mut [u8]) -> io::Result<Option<usize>> {
        let Some(frame) = &mut self.frame else {
            if self.input.remaining() == 0 && (self.frame_count > 0 || !self.is_strict) {
                return Ok(None);
            }
            if self.is_strict && self.frame_count > 0 {
                return Err(invalid_data("bytes follow the frame"));
            }
            self.frame = Some(FrameDecodingState::read_header(
                &mut self.input,
                self.is_strict,
            )?);
            self.frame_count += 1;
            return Ok(Some(0));
        };
        let size = u32::from_le_bytes(self.input.array().ok_or_else(unexpected_eof)?);
        if size == 0 {
            frame.verify_frame_end(&mut self.input)?;
            self.frame = None;
            return Ok(Some(0));
        }
        let length = usize::try_from(size & !UNCOMPRESSED_BLOCK_BIT).map_err(io::Error::other)?;
        if length > frame.block_size_max {
            return Err(invalid_data("a block is larger than its frame allows"));
        }
        let data = self.input.bytes(length).ok_or_else(unexpected_eof)?;
        if frame.has_flag(BLOCK_CHECKSUMS_FLAG) {
            verify_checksum(XxHash32::oneshot(0, data), &mut self.input)?;
        }
        let direct = out.get_mut(..frame.block_size_max);
        let is_direct = direct.is_some();
        let room = direct.unwrap_or_else(|| {
            self.block.resize(frame.block_size_max, 0);
            &mut self.block
        });
        let written = if size & UNCOMPRESSED_BLOCK_BIT != 0 {
            let room = room.get_mut(..length).unwrap_or_default();
            room.copy_from_slice(data);
            length
        } else if frame.window.is_empty() {
            decompress_into(data, room).map_err(io::Error::other)?
        } else {
            decompress_into_with_dict(data, room, &frame.window).map_err(io::Error::other)?
        };
        frame.record_block(room.get(..written).unwrap_or_default());
        if is_direct {
            return Ok(Some(written));
        }
        self.block.truncate(written);
        self.read = 0;
        Ok(Some(0))
    }
}

impl io::Read for FrameDecoder<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            let left = self.block.get(self.read..).unwrap_or_default();
            if !left.is_empty() || out.is_empty() {
                let count = left.len().min(out.len());
                let (now, _) = left.split_at(count);
                out.get_mut(..count)
                    .unwrap_or_default()
                    .copy_from_slice(now);
                self.read += count;
                return Ok(count);
            }
            match self.decode_next_frame_part(out)? {
                None => return Ok(0),
                Some(0) => {}
                Some(written) => return Ok(written),
            }
        }
    }
}

impl FrameDecodingState {
    fn read_header(input: &mut Cursor<'_>, is_strict: bool) -> io::Result<Self> {
        if input.array().ok_or_else(unexpected_eof)? != MAGIC {
            return Err(invalid_data("no frame begins here"));
        }
        let descriptor = input.rest();
        let [flags, block] = input.array().ok_or_else(unexpected_eof)?;
        if flags & (VERSION_MASK | RESERVED_FLAG) != SUPPORTED_VERSION_BITS
            || block & 0b1000_1111 != 0
        {
            return Err(invalid_data("the frame has an unknown version"));
        }
        if flags & DICTIONARY_FLAG != 0 {
            return Err(invalid_data(
                "the frame needs a dictionary, which is not supported",
            ));
        }
        if is_strict && flags & INDEPENDENT_BLOCKS_FLAG == 0 {
            return Err(invalid_data(
                "the frame has blocks that refer to each other, which Kafka's clients do not read",
            ));
        }
        let block_size_max = match block >> 4 {
            id @ 4..=7 => 1 << (2 * id + 8),
            _ => return Err(invalid_data("the frame has an unknown block size")),
        };
        let content_size = if flags & CONTENT_SIZE_FLAG == 0 {
            None
        } else {
            Some(u64::from_le_bytes(
                input.array().ok_or_else(unexpected_eof)?,
            ))
        };
        let length = descriptor.len() - input.remaining();
        let hash = XxHash32::oneshot(0, descriptor.get(..length).unwrap_or_default());
        let [_, expected, ..] = hash.to_le_bytes();
        if input.array().ok_or_else(unexpected_eof)? != [expected] {
            return Err(invalid_data("the checksum of a frame's header is wrong"));
        }
        Ok(Self {
            flags,
            block_size_max,
            content_size,
            size: 0,
            hasher: XxHash32::with_seed(0),
            window: Vec::new(),
        })
    }

    const fn has_flag(&self, flag: u8) -> bool {
        self.flags & flag != 0
    }

    /// Adds a decompressed block to the frame's size, content checksum and back-reference window.
    fn record_block(&mut self, block: &[u8]) {
        self.size += block.len() as u64;
        if self.has_flag(CONTENT_CHECKSUM_FLAG) {
            std::hash::Hasher::write(&mut self.hasher, block);
        }
        if !self.has_flag(INDEPENDENT_BLOCKS_FLAG) {
            self.window.extend_from_slice(block);
            let old = self.window.len().saturating_sub(WINDOW_SIZE);
            self.window.drain(..old);
        }
    }

    /// Verifies the frame's content size and content checksum.
    fn verify_frame_end(&self, input: &mut Cursor<'_>) -> io::Result<()> {
        if self.content_size.is_some_and(|size| size != self.size) {
            return Err(invalid_data(
                "the frame's content does not have the declared size",
            ));
        }
        if self.has_flag(CONTENT_CHECKSUM_FLAG) {
            verify_checksum(self.hasher.finish_32(), input)?;
        }
        Ok(())
    }
}

fn verify_checksum(hash: u32, input: &mut Cursor<'_>) -> io::Result<()> {
    let expected = input.array().ok_or_else(unexpected_eof)?;
    if hash.to_le_bytes() == expected {
        Ok(())
    } else {
        Err(invalid_data("a checksum is wrong"))
    }
}

fn unexpected_eof() -> io::Error {
    io::ErrorKind::UnexpectedEof.into()
}

fn invalid_data(what: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, what)
}
