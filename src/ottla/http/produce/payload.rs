//! The body of a request as it has arrived, and the memory that its records will take.

use std::borrow::Cow;
use std::io::{self, Read as _};
use std::sync::Arc;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::content::RECORDS_MAX;
use super::refusal::{Code, Refusal};
use super::verdict::PATIENCE;

/// Parsing and packing a body of this size takes about as long as handing it to another thread.
const QUICK_BYTES_MAX: usize = 16 << 10;
/// The text, the records and the batches each hold the bytes.
const COPIES: usize = 3;
/// A record's place in the lists, and its entry in the answer.
const BYTES_PER_RECORD: usize = 256;
/// The listener's places bound such requests well enough, so they never wait behind large ones.
const UNCOUNTED_BYTES_MAX: usize = 64 << 10;

#[derive(Clone, Debug)]
pub(super) struct Payload {
    pub(super) bytes: Bytes,
    pub(super) is_gzip: bool,
}

/// The size of a body after decompression.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) bytes: usize,
    /// The number of `{` characters, which is an upper bound for the number of records in a batch.
    braces: usize,
}

impl Extent {
    fn add(&mut self, text: &[u8]) {
        self.bytes += text.len();
        self.braces += memchr::memchr_iter(b'{', text).count();
    }
}

impl Payload {
    pub(super) fn is_quick(&self) -> bool {
        !self.is_gzip && self.bytes.len() <= QUICK_BYTES_MAX
    }

    /// Keeps nothing of what it decompresses, so a request takes no memory before it has [`Room`].
    pub(super) fn measure(&self, bytes_max: usize) -> Result<Extent, Refusal> {
        let mut extent = Extent::default();
        if !self.is_gzip {
            extent.add(&self.bytes);
            return Ok(extent);
        }
        let mut decoder = MultiGzDecoder::new(&*self.bytes);
        let mut buffer = vec![0; 32 << 10];
        while extent.bytes <= bytes_max {
            match decoder.read(&mut buffer).map_err(|it| not_gzip(&it))? {
                0 => return Ok(extent),
                count => extent.add(&buffer[..count]),
            }
        }
        Err(Code::TooLarge.because(format!(
            "The body has more than {bytes_max} bytes without its compression: send less at a time."
        )))
    }

    pub(super) fn decompress(&self, extent: Extent) -> Result<Cow<'_, [u8]>, Refusal> {
        if !self.is_gzip {
            return Ok(Cow::Borrowed(&self.bytes));
        }
        let mut text = vec![0; extent.bytes];
        MultiGzDecoder::new(&*self.bytes)
            .read_exact(&mut text)
            .map_err(|it| not_gzip(&it))?;
        Ok(text.into())
    }
}

fn not_gzip(error: &io::Error) -> Refusal {
    Code::BadRequest.because(format!(
        "The body is not valid gzip ({error}): send it whole and as binary data, or remove the Content-Encoding."
    ))
}

/// The memory for the records of all requests in progress. Requests get it in the order of their
/// arrival.
#[derive(Debug)]
pub(super) struct Room {
    free: Arc<Semaphore>,
    bytes: u32,
}

impl Room {
    pub(super) fn new(memory_bytes: u64) -> Self {
        let bytes = u32::try_from(memory_bytes / 8)
            .unwrap_or(u32::MAX)
            .min(256 << 20);
        Self {
            free: Arc::new(Semaphore::new(bytes as usize)),
            bytes,
        }
    }

    /// One request gets at most three quarters, so that smaller ones go on while it waits for a
    /// leader.
    pub(super) async fn take(
        &self,
        extent: Extent,
    ) -> Result<Option<OwnedSemaphorePermit>, Refusal> {
        let needed = COPIES * extent.bytes + BYTES_PER_RECORD * extent.braces.min(RECORDS_MAX);
        if needed <= UNCOUNTED_BYTES_MAX {
            return Ok(None);
        }
        let wanted = u32::try_from(needed)
            .unwrap_or(u32::MAX)
            .min(self.bytes / 4 * 3);
        match tokio::time::timeout(PATIENCE, self.free.clone().acquire_many_owned(wanted)).await {
            Ok(Ok(permit)) => Ok(Some(permit)),
            _ => Err(Code::Unavailable.because(
                "Nothing was written: the records of other requests take too much memory. Send the request again in a second.",
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::bufread::GzEncoder;
    use futures_util::FutureExt as _;

    use super::*;

    fn gzip(text: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        GzEncoder::new(text.as_bytes(), Compression::fast())
            .read_to_end(&mut bytes)
            .unwrap();
        bytes
    }

    #[test]
    fn gzip_is_read_whole_and_bounded_after_decompression() {
        let whole = gzip("abc");
        for (bytes, expected) in [
            ([gzip("abc"), gzip("de")].concat(), Ok(b"abcde".to_vec())),
            (gzip("abcdef"), Err(Code::TooLarge)),
            (whole[..whole.len() - 1].to_vec(), Err(Code::BadRequest)),
            (b"abc".to_vec(), Err(Code::BadRequest)),
            (Vec::new(), Err(Code::BadRequest)),
        ] {
            let payload = Payload {
                bytes: bytes.into(),
                is_gzip: true,
            };
            let text = payload.measure(5).and_then(|it| payload.decompress(it));
            assert_eq!(text.map(Cow::into_owned).map_err(|it| it.code), expected);
        }
    }

    /// 150 small bodies with 10 000 records each took 200 MiB.
    #[tokio::test]
    async fn many_tiny_records_wait_for_room_but_a_small_request_does_not() {
        let room = Room::new(256 << 20);
        let take = |bytes, braces| room.take(Extent { bytes, braces }).now_or_never();
        let taken: Vec<_> = (0..150).map_while(|_| take(120_000, 10_000)).collect();
        assert_eq!(taken.len(), 11);
        assert!(take(1000, 10).is_some());
        drop(taken);
        let largest = take(8 << 20, RECORDS_MAX);
        assert!(largest.is_some() && take(120_000, 10_000).is_some());
    }
}
