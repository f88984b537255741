//! The four compression codecs of the Kafka protocol.
//!
//! - Decompression never returns more bytes than the caller allows. The output buffer grows with
//!   the bytes that are actually decoded, not with a size that the input declares.
//! - Compression uses the Java client's formats: gzip, snappy in the Xerial framing, LZ4 frames of
//!   independent 64 KiB blocks, and zstd. Decompression also accepts snappy as a single unframed
//!   block.

use std::borrow::Cow;
use std::io::{self, Read, Write};

use flate2::write::GzEncoder;
use lz4_flex::frame::{BlockMode, BlockSize, FrameEncoder, FrameInfo};

use super::snappy;
use super::unpack::Decompressor;

/// The codec with which the records of a batch are compressed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Compression {
    /// No compression.
    #[default]
    None,
    /// gzip (RFC 1952).
    Gzip,
    /// Snappy. It is written in the Xerial stream framing, and read with or without that framing.
    Snappy,
    /// The LZ4 frame format.
    Lz4,
    /// Zstandard.
    Zstd,
}

/// The attributes in a batch header contain an unknown codec number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("unknown compression codec {id}")]
pub struct UnknownCompression {
    /// The codec's number, 5 to 7.
    pub id: i16,
}

/// The compression level of each codec: `compression.{gzip,lz4,zstd}.level`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CompressionLevels {
    /// The gzip level: 1 to 9, or -1 for the library's default.
    pub gzip: i32,
    /// Accepted for compatibility but ignored, because the encoder has only one level.
    pub lz4: i32,
    /// The zstd level: -131072 to 22.
    pub zstd: i32,
}

impl Default for CompressionLevels {
    fn default() -> Self {
        Self {
            gzip: -1,
            lz4: 9,
            zstd: 3,
        }
    }
}

/// Why the records of a batch could not be compressed.
#[derive(Debug, thiserror::Error)]
#[error("cannot compress with {codec:?}")]
pub struct CompressError {
    /// The codec in use.
    pub codec: Compression,
    /// The codec's error.
    pub source: io::Error,
}

/// Why the records of a batch could not be decompressed.
#[derive(Debug, thiserror::Error)]
pub enum DecompressError {
    /// The decompressed data exceeds the caller's limit.
    #[error("decompresses to more than {size_max} bytes")]
    TooLarge {
        /// The caller's limit.
        size_max: usize,
    },
    /// The data is not valid for the codec.
    #[error("the data is not valid {}: {source}", codec.name())]
    Corrupt {
        /// The codec named by the batch.
        codec: Compression,
        /// The codec's error.
        source: io::Error,
    },
}

impl Compression {
    /// Every codec, in the order of their numbers.
    pub const ALL: [Self; 5] = [Self::None, Self::Gzip, Self::Snappy, Self::Lz4, Self::Zstd];

    /// The codec's number in the attributes field of a batch header.
    pub const fn id(self) -> i16 {
        match self {
            Self::None => 0,
            Self::Gzip => 1,
            Self::Snappy => 2,
            Self::Lz4 => 3,
            Self::Zstd => 4,
        }
    }

    pub(super) const fn from_id(id: i16) -> Result<Self, UnknownCompression> {
        match id {
            0 => Ok(Self::None),
            1 => Ok(Self::Gzip),
            2 => Ok(Self::Snappy),
            3 => Ok(Self::Lz4),
            4 => Ok(Self::Zstd),
            id => Err(UnknownCompression { id }),
        }
    }

    /// The codec's name in a producer's `compression.type`. Topic configs use the same names,
    /// except `uncompressed` for `none`.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        }
    }

    /// The estimated CPU cost of decompression per output byte, relative to LZ4.
    pub(crate) const fn decompression_cost_per_byte(self) -> usize {
        match self {
            Self::None => 0,
            Self::Lz4 | Self::Snappy => 1,
            Self::Zstd => 2,
            Self::Gzip => 8,
        }
    }

    /// The estimated CPU cost of compression per input byte. A cost of 1 is the cost of
    /// decompressing one byte with LZ4.
    pub(crate) const fn compression_cost_per_byte(self) -> usize {
        match self {
            Self::None => 1,
            Self::Lz4 | Self::Snappy => 4,
            Self::Zstd => 16,
            Self::Gzip => 64,
        }
    }

    /// Appends the compressed form of `body` to `out`.
    ///
    /// # Errors
    /// [`CompressError`] if the codec fails. `out` is then empty.
    pub fn compress(
        self,
        body: &[u8],
        levels: &CompressionLevels,
        out: &mut Vec<u8>,
    ) -> Result<(), CompressError> {
        let done = Compressor::new(self, levels, std::mem::take(out)).and_then(|mut packer| {
            packer.write_all(body)?;
            packer.finish()
        });
        *out = done.map_err(|source| CompressError {
            codec: self,
            source,
        })?;
        Ok(())
    }

    /// Decompresses `body` into at most `size_max` bytes. An uncompressed body is borrowed instead
    /// of copied.
    ///
    /// # Errors
    /// See [`DecompressError`].
    pub fn decompress(
        self,
        body: &[u8],
        size_max: usize,
    ) -> Result<Cow<'_, [u8]>, DecompressError> {
        if self == Self::None && body.len() <= size_max {
            return Ok(Cow::Borrowed(body));
        }
        // Read one byte beyond the limit, to distinguish output that exceeds the limit from output
        // that exactly reaches it.
        let limit = u64::try_from(size_max)
            .unwrap_or(u64::MAX)
            .saturating_add(1);
        let mut out = Vec::new();
        let read = Decompressor::new(self, body, false)
            .take(limit)
            .read_to_end(&mut out);
        match read {
            Ok(_) if out.len() <= size_max => Ok(Cow::Owned(out)),
            Ok(_) => Err(DecompressError::TooLarge { size_max }),
            Err(source) => Err(DecompressError::Corrupt {
                codec: self,
                source,
            }),
        }
    }
}

/// A streaming compressor that appends its output to a buffer.
pub(crate) enum Compressor {
    Plain(Vec<u8>),
    Gzip(GzEncoder<Vec<u8>>),
    Snappy(snappy::XerialEncoder),
    Lz4(Box<FrameEncoder<Vec<u8>>>),
    Zstd(zstd::Encoder<'static, Vec<u8>>),
}

impl Compressor {
    pub(crate) fn new(
        codec: Compression,
        levels: &CompressionLevels,
        out: Vec<u8>,
    ) -> io::Result<Self> {
        Ok(match codec {
            Compression::None => Self::Plain(out),
            Compression::Gzip => {
                let level = match u32::try_from(levels.gzip) {
                    Ok(level) => flate2::Compression::new(level.min(9)),
                    Err(_) => flate2::Compression::default(),
                };
                Self::Gzip(GzEncoder::new(out, level))
            }
            Compression::Snappy => Self::Snappy(snappy::XerialEncoder::new(out)),
            Compression::Lz4 => {
                // The Java client reads independent blocks only.
                let info = FrameInfo::new()
                    .block_mode(BlockMode::Independent)
                    .block_size(BlockSize::Max64KB);
                Self::Lz4(Box::new(FrameEncoder::with_frame_info(info, out)))
            }
            Compression::Zstd => Self::Zstd(zstd::Encoder::new(out, levels.zstd)?),
        })
    }

    /// The current size of the output buffer. It does not include data that the codec is still
    /// buffering.
    pub(crate) fn output_size(&self) -> usize {
        match self {
            Self::Plain(out) => out.len(),
            Self::Gzip(encoder) => encoder.get_ref().len(),
            Self::Snappy(writer) => writer.output_size(),
            Self::Lz4(encoder) => encoder.get_ref().len(),
            Self::Zstd(encoder) => encoder.get_ref().len(),
        }
    }

    /// Finishes the stream and returns the output buffer.
    pub(crate) fn finish(self) -> io::Result<Vec<u8>> {
        match self {
            Self::Plain(out) => Ok(out),
            Self::Gzip(encoder) => encoder.finish(),
            Self::Snappy(writer) => writer.finish(),
            Self::Lz4(encoder) => encoder.finish().map_err(io::Error::from),
            Self::Zstd(encoder) => encoder.finish(),
        }
    }
}

impl Write for Compressor {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Self::Plain(out) => out.write(bytes),
            Self::Gzip(encoder) => encoder.write(bytes),
            Self::Snappy(writer) => writer.write(bytes),
            Self::Lz4(encoder) => encoder.write(bytes),
            Self::Zstd(encoder) => encoder.write(bytes),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const CODECS: [Compression; 4] = [
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ];

    fn compress_with(codec: Compression, body: &[u8]) -> Vec<u8> {
        let mut out = Vec::new();
        codec
            .compress(body, &CompressionLevels::default(), &mut out)
            .unwrap();
        out
    }

    #[test]
    fn decompression_beyond_the_size_limit_fails_for_every_codec() {
        let body = vec![b'x'; 200_000];
        for codec in Compression::ALL {
            let packed = compress_with(codec, &body);
            assert_eq!(
                codec.decompress(&packed, body.len()).unwrap(),
                body,
                "{codec:?}"
            );
            let refused = codec.decompress(&packed, body.len() - 1);
            assert!(
                matches!(refused, Err(DecompressError::TooLarge { .. })),
                "{codec:?}"
            );
        }
    }

    #[test]
    fn codec_ids_round_trip() {
        for codec in Compression::ALL {
            assert_eq!(Compression::from_id(codec.id()), Ok(codec));
        }
        assert_eq!(Compression::from_id(5), Err(UnknownCompression { id: 5 }));
    }

    #[test]
    fn concatenated_frames_decompress_as_one_stream() {
        for codec in CODECS {
            let mut both = compress_with(codec, b"first");
            both.extend(compress_with(codec, b" second"));
            assert_eq!(
                &*codec.decompress(&both, 100).unwrap(),
                b"first second",
                "{codec:?}"
            );
        }
    }

    #[test]
    fn every_codec_round_trips_at_several_levels() {
        let body = b"the same words, the same words, the same words".repeat(20);
        for level in [-1, 1, 9, 22] {
            let levels = CompressionLevels {
                gzip: level,
                lz4: level,
                zstd: level,
            };
            for codec in CODECS {
                let mut out = Vec::new();
                codec.compress(&body, &levels, &mut out).unwrap();
                assert!(out.len() < body.len());
                assert_eq!(codec.decompress(&out, 10_000).unwrap(), body);
            }
        }
    }

    proptest! {
        #[test]
        fn every_codec_round_trips(
            size in 0..100_000_usize,
            seed in any::<u64>(),
        ) {
            // Generate the bytes from a seed, because a proptest strategy for each byte would take
            // longer than the codecs.
            let next = |it: &u64| Some(it.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1));
            let states = std::iter::successors(Some(seed), next).take(size);
            let body: Vec<u8> = states.map(|it| it.to_be_bytes()[0] >> 6).collect();
            for codec in Compression::ALL {
                let packed = compress_with(codec, &body);
                prop_assert_eq!(&*codec.decompress(&packed, body.len()).unwrap(), &body[..]);
            }
        }

        #[test]
        fn decompressing_random_bytes_never_panics(body in proptest::collection::vec(any::<u8>(), 0..300)) {
            for codec in CODECS {
                let _ = codec.decompress(&body, 1 << 20);
            }
        }

        /// Random bytes rarely pass a codec's magic number check, so this test damages a valid
        /// stream instead.
        #[test]
        fn decompressing_a_damaged_stream_never_panics(
            body in proptest::collection::vec(0..3_u8, 1..3000),
            at in any::<prop::sample::Index>(),
            byte in any::<u8>(),
            cut in any::<prop::sample::Index>(),
        ) {
            for codec in CODECS {
                let mut packed = compress_with(codec, &body);
                let at = at.index(packed.len());
                packed[at] = byte;
                let _ = codec.decompress(&packed, 1 << 20);
                packed.truncate(cut.index(packed.len()));
                let _ = codec.decompress(&packed, 1 << 20);
            }
        }
    }
}
