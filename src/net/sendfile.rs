//! Sends file ranges to a socket, with `sendfile` where that is faster than copying.
//!
//! Below 64 KiB, it is cheaper to read the range and send it in one `writev` with the response's
//! header. Above that size, `sendfile` takes half the time. An in-memory file has no descriptor, so
//! it is always read.

use std::io;
use std::os::fd::AsFd as _;

use ottla_platform::socket::{send, send_file};
use ottla_storage::fs::File;
use rustix::io::Errno;
use tokio::io::Interest;
use tokio::net::TcpStream;

use crate::reply::FileSlice;

/// The smallest range for which `sendfile` is cheaper than a read and a write.
const SENDFILE_BYTES_MIN: u32 = 64 << 10;
/// The maximum number of bytes per `sendfile`, so that a consumer with a large backlog does not
/// monopolize the thread.
const CHUNK_BYTES_MAX: u32 = 1 << 20;

/// Whether `slice` qualifies for `sendfile`: it is long enough, and its file has a descriptor.
pub(crate) fn is_zero_copy_eligible(slice: &FileSlice) -> bool {
    let fd = slice.file.file().and_then(File::fd);
    slice.len >= SENDFILE_BYTES_MIN && fd.is_some()
}

/// Sends bytes from the front of the slice, and returns their number. Fails with `WouldBlock` if
/// the socket is full.
pub(crate) fn try_send_slice(socket: &TcpStream, slice: &FileSlice) -> io::Result<usize> {
    let file = slice.file.file().ok_or(io::ErrorKind::Unsupported)?;
    let fd = file.fd().ok_or(io::ErrorKind::Unsupported)?;
    let count = usize::try_from(slice.len.min(CHUNK_BYTES_MAX)).unwrap_or(usize::MAX);
    let sent = socket.try_io(Interest::WRITABLE, || {
        send_file(socket.as_fd(), fd, slice.position, count)
    });
    let sent = sent.inspect_err(|error| {
        // The storage layer tracks disk errors, but does not see an EIO from `sendfile`. Read one
        // byte through `file`, so that the storage layer runs into the error too.
        if error.raw_os_error() == Some(Errno::IO.raw_os_error()) {
            let _ = file.read_at(&mut [0], slice.position);
        }
    })?;
    if sent == 0 {
        // The file is shorter than the slice claims.
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(sent)
}

/// Writes `buffers` to the socket. Set `more` if a file range follows: the kernel can then send the
/// buffers and the start of the range in one TCP segment.
pub(crate) fn try_write_buffers(
    socket: &TcpStream,
    buffers: &[io::IoSlice<'_>],
    more: bool,
) -> io::Result<usize> {
    socket.try_io(Interest::WRITABLE, || send(socket.as_fd(), buffers, more))
}
