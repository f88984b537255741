//! The queue of responses that are waiting to be written to one socket.
//!
//! Pieces of several responses share one `writev`, and a file range starts in the same TCP segment
//! as the header before it. A range that cannot use `sendfile` is read just before the write, into
//! the thread's buffer. Bytes that the socket does not accept are read again later, so a slow
//! client holds no copy of them.
//!
//! Each call of `UnsentResponses::write` writes a bounded amount, so that other connections on the
//! same thread can run in between. The queue itself is unbounded, so the connection checks the
//! queue's size before starting further requests.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::time::Duration;

use bytes::{Buf, Bytes};
use ottla_wire::writer::Piece;
use tokio::time::Instant;

use super::file_buffer::{self, FILE_BUFFER_BYTES, FileBuffer};
use super::sendfile;
use super::stream::Stream;
use crate::reply::{FileSlice, Holding, Response};

/// The maximum number of buffers in one `writev`.
const WRITEV_SLICES_MAX: usize = 32;
/// `UnsentResponses::write` returns once it has written at least this many bytes, so that other
/// connections can run.
const YIELD_AFTER_BYTES: usize = 1 << 20;
/// `UnsentResponses::write` returns after this time even if it has written little, because reading
/// files that are not in the page cache is slow.
const YIELD_AFTER_TIME: Duration = Duration::from_millis(2);

#[derive(Debug)]
enum ResponsePart {
    Bytes(Bytes),
    File(FileSlice),
    /// Marks the end of a response. The request's share of the memory budget is released when this
    /// item leaves the queue.
    End {
        _holding: Option<Holding>,
    },
}

/// The reason why `UnsentResponses::write` has returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteOutcome {
    /// All responses have been written to the stream. A TLS stream may still have unsent bytes.
    Done,
    /// The socket's send buffer is full.
    Blocked,
    /// The call has reached `YIELD_AFTER_BYTES` or `YIELD_AFTER_TIME`, so the connection should let
    /// other connections run.
    Yield,
}

/// The responses that have not been sent completely, in order.
#[derive(Debug, Default)]
pub(crate) struct UnsentResponses {
    items: VecDeque<ResponsePart>,
    /// The number of responses that have not been sent completely.
    response_count: usize,
    /// The number of unsent bytes in memory, which excludes file ranges.
    size: usize,
}

impl UnsentResponses {
    pub(crate) fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    pub(crate) fn response_count(&self) -> usize {
        self.response_count
    }

    /// The number of unsent bytes in memory.
    pub(crate) fn buffered_bytes(&self) -> usize {
        self.size
    }

    /// Queues a response. `holding` is the request's share of the memory budget, and is kept until
    /// the last byte has been written.
    pub(crate) fn push(&mut self, response: Response, holding: Option<Holding>) {
        let mut files = response.files;
        for piece in response.segments.pieces {
            self.items.push_back(match piece {
                Piece::Bytes(bytes) => {
                    self.size += bytes.len();
                    ResponsePart::Bytes(bytes)
                }
                Piece::External(range) => {
                    let index = usize::try_from(range.token).unwrap_or(usize::MAX);
                    match files.get_mut(index) {
                        Some(file) => ResponsePart::File(file.clone()),
                        // This node built the response itself, so a missing file range is a bug and
                        // cannot result from bad input.
                        None => unreachable!("a response names file {index} of {}", files.len()),
                    }
                }
            });
        }
        self.items
            .push_back(ResponsePart::End { _holding: holding });
        self.response_count += 1;
    }

    /// Writes queued responses until the socket is full, the queue is empty, or `YIELD_AFTER_BYTES`
    /// or `YIELD_AFTER_TIME` is reached.
    pub(super) fn write(&mut self, stream: &mut Stream) -> io::Result<WriteOutcome> {
        let mut turn = YIELD_AFTER_BYTES;
        let end = Instant::now() + YIELD_AFTER_TIME;
        self.pop_sent_items();
        loop {
            let written = match (self.items.front(), stream.plaintext_socket()) {
                (None, _) => return Ok(WriteOutcome::Done),
                (Some(_), _) if stream.has_unsent_tls_bytes() => return Ok(WriteOutcome::Blocked),
                (Some(ResponsePart::File(slice)), Some(socket))
                    if sendfile::is_zero_copy_eligible(slice) =>
                {
                    sendfile::try_send_slice(socket, slice)
                }
                (Some(_), _) => {
                    file_buffer::with_buffer(|buffer| self.write_front(stream, buffer, end))
                }
            };
            let written = match written {
                Ok(count) => count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    return Ok(WriteOutcome::Blocked);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
                Err(error) => return Err(error),
            };
            self.consume_written_bytes(written);
            self.pop_sent_items();
            turn = turn.saturating_sub(written);
            if turn == 0 || (!self.is_empty() && Instant::now() >= end) {
                return Ok(WriteOutcome::Yield);
            }
        }
    }

    fn pop_sent_items(&mut self) {
        while let Some(front) = self.items.front() {
            match front {
                ResponsePart::Bytes(bytes) if bytes.is_empty() => {}
                ResponsePart::File(slice) if slice.len == 0 => {}
                ResponsePart::End { .. } => self.response_count -= 1,
                ResponsePart::Bytes(_) | ResponsePart::File(_) => return,
            }
            self.items.pop_front();
        }
    }

    /// Writes the front of the queue with one call, and returns the number of bytes that the stream
    /// has accepted.
    ///
    /// It stops before a range that can use `sendfile`. After the deadline `end`, it reads only the
    /// first two parts of the queue.
    fn write_front(
        &self,
        stream: &mut Stream,
        mut buffer: FileBuffer<'_>,
        end: Instant,
    ) -> io::Result<usize> {
        let is_plain = stream.plaintext_socket().is_some();
        let mut slices = [IoSlice::new(&[]); WRITEV_SLICES_MAX];
        let mut count = 0;
        let mut room = FILE_BUFFER_BYTES;
        let mut file_follows = false;
        for item in &self.items {
            let bytes = match item {
                ResponsePart::End { .. } => continue,
                ResponsePart::Bytes(bytes) => bytes,
                ResponsePart::File(slice) => {
                    let is_late = count > 1 && Instant::now() >= end;
                    if room == 0 || is_late || (is_plain && sendfile::is_zero_copy_eligible(slice))
                    {
                        file_follows = true;
                        break;
                    }
                    let len = room.min(slice.len as usize);
                    let bytes = match slice
                        .file
                        .in_memory(slice.position..slice.position + len as u64)
                    {
                        Some(bytes) => bytes,
                        None => buffer.read(slice, len)?,
                    };
                    file_follows = bytes.len() < slice.len as usize;
                    bytes
                }
            };
            slices[count] = IoSlice::new(bytes);
            count += 1;
            room = room.saturating_sub(bytes.len());
            if file_follows || count == WRITEV_SLICES_MAX {
                break;
            }
        }
        stream.try_write(&slices[..count], file_follows)
    }

    fn consume_written_bytes(&mut self, mut written: usize) {
        for item in &mut self.items {
            match item {
                _ if written == 0 => break,
                ResponsePart::Bytes(bytes) => {
                    let here = written.min(bytes.len());
                    bytes.advance(here);
                    self.size -= here;
                    written -= here;
                }
                ResponsePart::File(slice) => {
                    let here = slice.len.min(written.try_into().unwrap_or(u32::MAX));
                    slice.position += u64::from(here);
                    slice.len -= here;
                    written -= here as usize;
                }
                ResponsePart::End { .. } => {}
            }
        }
    }
}
