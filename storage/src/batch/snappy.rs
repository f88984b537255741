//! Snappy compression with the stream framing of the Xerial library (snappy-java), which Kafka's
//! Java client uses.
//!
//! - A stream is a 16-byte header followed by chunks. Each chunk is a big-endian length followed by
//!   a raw snappy block.
//! - The writer compresses at most 32 KiB of input into each chunk.
//! - The decoder accepts concatenated streams, so the header may appear again between two chunks.
//! - Input that does not start with the header is read as one raw snappy block. This is the format
//!   that librdkafka sends.
//! - A block that does not fit the caller's buffer is decompressed incrementally. The decoder keeps
//!   1 MiB of earlier output for back-references, which is ample because common encoders look back
//!   at most 64 KiB.

use std::io::{self, Read, Write};

use crate::cursor::Cursor;

const MAGIC: [u8; 8] = *b"\x82SNAPPY\0";
/// The format version and the minimum compatible version, which are both 1.
const HEADER_VERSION_FIELDS: [u8; 8] = [0, 0, 0, 1, 0, 0, 0, 1];
const CHUNK_INPUT_SIZE: usize = 32 * 1024;
/// A block that declares a higher compression ratio than this is rejected as invalid. Valid snappy
/// data stays well below it.
const COMPRESSION_RATIO_MAX: usize = 64;
/// How many bytes of recent output `LargeBlockDecoder` keeps for back-references.
const WINDOW_SIZE: usize = 1 << 20;
/// The maximum number of bytes that one back-reference (a snappy "copy element") produces.
const BACK_REFERENCE_LENGTH_MAX: usize = 64;

/// A snappy compressor that writes the framing of the Xerial library, as Kafka's Java client does.
#[derive(Debug)]
pub(crate) struct XerialEncoder {
    out: Vec<u8>,
    /// Buffered input that does not fill a chunk yet.
    input: Vec<u8>,
}

impl XerialEncoder {
    pub(super) fn new(mut out: Vec<u8>) -> Self {
        out.extend_from_slice(&MAGIC);
        out.extend_from_slice(&HEADER_VERSION_FIELDS);
        let input = Vec::new();
        Self { out, input }
    }

    /// The current size of the output buffer.
    pub(super) fn output_size(&self) -> usize {
        self.out.len()
    }

    pub(super) fn finish(mut self) -> io::Result<Vec<u8>> {
        let last = std::mem::take(&mut self.input);
        if !last.is_empty() {
            self.write_chunk(&last)?;
        }
        Ok(self.out)
    }

    fn write_chunk(&mut self, chunk: &[u8]) -> io::Result<()> {
        let block = snap::raw::Encoder::new().compress_vec(chunk)?;
        let length = u32::try_from(block.len()).map_err(io::Error::other)?;
        self.out.extend_from_slice(&length.to_be_bytes());
        self.out.extend_from_slice(&block);
        Ok(())
    }
}

impl Write for XerialEncoder {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let room = CHUNK_INPUT_SIZE - self.input.len();
        let (now, _) = bytes.split_at(room.min(bytes.len()));
        if now.len() == CHUNK_INPUT_SIZE {
            self.write_chunk(now)?;
        } else {
            self.input.extend_from_slice(now);
            if self.input.len() == CHUNK_INPUT_SIZE {
                let chunk = std::mem::take(&mut self.input);
                self.write_chunk(&chunk)?;
            }
        }
        Ok(now.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Decompresses the snappy blocks that hold the records of one batch.
#[derive(Debug)]
pub(super) struct BlockDecoder<'a> {
    input: Cursor<'a>,
    is_framed: bool,
    long: Option<LargeBlockDecoder<'a>>,
}

impl<'a> BlockDecoder<'a> {
    pub(super) fn new(body: &'a [u8]) -> Self {
        Self {
            input: Cursor::new(body),
            is_framed: body.starts_with(&MAGIC),
            long: None,
        }
    }

    fn next_block(&mut self) -> io::Result<Option<&'a [u8]>> {
        if !self.is_framed {
            let block = self.input.bytes(self.input.remaining());
            return Ok(block.filter(|block| !block.is_empty()));
        }
        while self.input.rest().starts_with(&MAGIC) {
            let header = self.input.bytes(MAGIC.len() + HEADER_VERSION_FIELDS.len());
            header.ok_or(io::ErrorKind::UnexpectedEof)?;
        }
        if self.input.remaining() == 0 {
            return Ok(None);
        }
        let length = self.input.i32().map(usize::try_from);
        let block = match length {
            Some(Ok(length)) => self.input.bytes(length),
            _ => None,
        };
        block
            .map(Some)
            .ok_or_else(|| io::ErrorKind::UnexpectedEof.into())
    }
}

impl Read for BlockDecoder<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        loop {
            if let Some(long) = &mut self.long {
                let count = long.read(out)?;
                if count > 0 || out.is_empty() {
                    return Ok(count);
                }
                self.long = None;
            }
            let Some(block) = self.next_block()? else {
                return Ok(0);
            };
            if block.is_empty() {
                continue;
            }
            let size = snap::raw::decompress_len(block)?;
            if size > block.len().saturating_mul(COMPRESSION_RATIO_MAX) {
                return Err(io::ErrorKind::InvalidData.into());
            }
            let Some(room) = out.get_mut(..size) else {
                self.long = Some(LargeBlockDecoder::new(block, size));
                continue;
            };
            // Decode the block even if its declared size is 0. Otherwise an invalid block could
            // enter the log and make consumers fail.
            let count = snap::raw::Decoder::new().decompress(block, room)?;
            if count > 0 {
                return Ok(count);
            }
        }
    }
}

/// An incremental decoder for a block that does not fit the caller's buffer.
#[derive(Debug)]
struct LargeBlockDecoder<'a> {
    input: Cursor<'a>,
    /// The number of output bytes that remain to be decoded.
    left: usize,
    /// The number of bytes of the current literal that remain to be copied from the input.
    literal: usize,
    /// The most recent output, kept for back-references. The caller has already received the first
    /// `self.read` bytes.
    recent: Vec<u8>,
    read: usize,
}

impl<'a> LargeBlockDecoder<'a> {
    /// Creates a decoder for `block`, which decompresses to `size` bytes. Skips the varint that
    /// states this size at the start of the block.
    fn new(block: &'a [u8], size: usize) -> Self {
        let preamble = block.iter().take_while(|byte| **byte >= 0x80).count() + 1;
        Self {
            input: Cursor::new(block.get(preamble..).unwrap_or_default()),
            left: size,
            literal: 0,
            recent: Vec::new(),
            read: 0,
        }
    }

    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.read == self.recent.len() {
            self.decompress_more().ok_or(io::ErrorKind::InvalidData)?;
        }
        let left = self.recent.get(self.read..).unwrap_or_default();
        let count = left.len().min(out.len());
        let (now, _) = left.split_at(count);
        out.get_mut(..count)
            .unwrap_or_default()
            .copy_from_slice(now);
        self.read += count;
        Ok(count)
    }

    /// Decompresses up to `WINDOW_SIZE` more bytes. All earlier output must have been read. Returns
    /// `None` if the block cannot be decoded.
    fn decompress_more(&mut self) -> Option<()> {
        let old = self.recent.len().saturating_sub(WINDOW_SIZE);
        self.recent.drain(..old);
        self.read = self.recent.len();
        let end = self.read + WINDOW_SIZE - BACK_REFERENCE_LENGTH_MAX;
        while self.left > 0 && self.recent.len() < end {
            if self.literal == 0 {
                self.decode_element()?;
            }
            let now = self.literal.min(end.saturating_sub(self.recent.len()));
            self.recent.extend_from_slice(self.input.bytes(now)?);
            self.literal -= now;
            self.left = self.left.checked_sub(now)?;
        }
        (self.left > 0 || self.input.remaining() == 0).then_some(())
    }

    /// Decodes the next element, which either starts a literal or copies earlier output.
    fn decode_element(&mut self) -> Option<()> {
        let [tag] = self.input.array()?;
        let size = usize::from(tag >> 2);
        let (length, offset) = match tag & 3 {
            0 => {
                let extra = (size + 1).saturating_sub(60);
                let mut length = size;
                if extra > 0 {
                    let mut bytes = [0; 4];
                    bytes
                        .get_mut(..extra)?
                        .copy_from_slice(self.input.bytes(extra)?);
                    length = usize::try_from(u32::from_le_bytes(bytes)).ok()?;
                }
                self.literal = length + 1;
                return Some(());
            }
            1 => {
                let [low] = self.input.array()?;
                let high = usize::from(tag >> 5) << 8;
                (4 + (size & 7), high | usize::from(low))
            }
            2 => (
                size + 1,
                usize::from(u16::from_le_bytes(self.input.array()?)),
            ),
            _ => {
                let offset = u32::from_le_bytes(self.input.array()?);
                (size + 1, usize::try_from(offset).ok()?)
            }
        };
        let begin = self.recent.len().checked_sub(offset)?;
        if offset == 0 {
            return None;
        }
        self.left = self.left.checked_sub(length)?;
        // Copy byte by byte, because the source may overlap the bytes that this loop appends.
        for at in begin..begin.checked_add(length)? {
            self.recent.push(*self.recent.get(at)?);
        }
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn compress(body: &[u8]) -> Vec<u8> {
        let mut writer = XerialEncoder::new(Vec::new());
        writer.write_all(body).unwrap();
        writer.finish().unwrap()
    }

    fn decompress(body: &[u8]) -> io::Result<Vec<u8>> {
        let mut out = Vec::new();
        BlockDecoder::new(body).read_to_end(&mut out).map(|_| out)
    }

    #[test]
    fn a_block_without_xerial_framing_is_accepted() {
        let block = snap::raw::Encoder::new()
            .compress_vec(b"no framing")
            .unwrap();
        assert_eq!(decompress(&block).unwrap(), b"no framing");
    }

    #[test]
    fn a_block_that_declares_an_impossible_size_is_refused() {
        let mut lie = vec![0xff, 0xff, 0xff, 0xff, 0x07];
        lie.extend([0; 20]);
        assert!(decompress(&lie).is_err());
    }

    #[test]
    fn a_block_that_declares_size_zero_but_has_content_is_refused() {
        let between = |chunk: &[u8]| [compress(b"a"), chunk.to_vec(), compress(b"b")].concat();
        assert_eq!(decompress(&between(&[0, 0, 0, 1, 0])).unwrap(), b"ab");
        assert!(decompress(&between(&[0, 0, 0, 3, 0, 0, 7])).is_err());
    }

    #[test]
    fn a_truncated_chunk_is_an_error() {
        let out = compress(&vec![7; 100_000]);
        for cut in [9, 17, 19, 21, out.len() - 1] {
            assert!(decompress(&out[..cut]).is_err(), "cut at {cut}");
        }
        assert_eq!(decompress(&out[..16]).unwrap(), b"");
    }

    /// Decompresses `block` through a buffer of `piece` bytes.
    fn decompress_in_pieces(piece: usize, block: &[u8]) -> io::Result<Vec<u8>> {
        let mut blocks = BlockDecoder::new(block);
        let mut out = Vec::new();
        let mut room = vec![0; piece];
        loop {
            match blocks.read(&mut room)? {
                0 => return Ok(out),
                count => out.extend_from_slice(&room[..count]),
            }
        }
    }

    #[test]
    fn a_block_larger_than_the_buffer_is_decompressed_in_pieces() {
        let noise =
            (0..5_000_000_u32).map(|n| n.wrapping_mul(2_654_435_761).to_le_bytes()[3] & 0x1f);
        let mut body: Vec<u8> = noise.collect();
        body.splice(1_000_000..3_000_000, vec![b'x'; 2_000_000]);
        let block = snap::raw::Encoder::new().compress_vec(&body).unwrap();
        for piece in [10_000, 3_000_000] {
            assert!(
                decompress_in_pieces(piece, &block).unwrap() == body,
                "{piece}"
            );
        }
        for cut in [10, 100, block.len() / 2, block.len() - 1] {
            assert!(
                decompress_in_pieces(10_000, &block[..cut]).is_err(),
                "cut at {cut}"
            );
        }
    }

    proptest! {
        /// For small blocks, intact or with one damaged byte, the incremental decoder gives the
        /// same result as the `snap` crate.
        #[test]
        fn incremental_decoding_matches_the_snap_crate(
            body in proptest::collection::vec(0..3_u8, 100..3000),
            damage in proptest::option::of((any::<prop::sample::Index>(), any::<u8>())),
        ) {
            let mut block = snap::raw::Encoder::new().compress_vec(&body).unwrap();
            if let Some((at, byte)) = damage {
                let at = at.index(block.len());
                block[at] = byte;
            }
            let whole = snap::raw::Decoder::new().decompress_vec(&block).ok();
            let size = snap::raw::decompress_len(&block).unwrap_or(usize::MAX);
            if size < block.len() * COMPRESSION_RATIO_MAX && size > 20 {
                prop_assert_eq!(decompress_in_pieces(20, &block).ok(), whole);
            }
        }
    }
}
