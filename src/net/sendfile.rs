//! File bytes to a socket, without a copy where that pays.
//!
//! Below 64 KiB a read and a shared `writev` with the response's head are cheaper than `sendfile`;
//! above, `sendfile` takes half the time. A file that lives in memory has no
//! descriptor and is read.

use std::io;
use std::os::fd::AsFd as _;

use bytes::{Bytes, BytesMut};
use ottla_platform::socket::{send, send_file};
use ottla_storage::fs::File;
use rustix::io::Errno;
use tokio::io::Interest;
use tokio::net::TcpStream;

use super::last_read;
use crate::reply::FileSlice;

/// From here on `sendfile` is the cheaper way.
const SENDFILE_MIN: u32 = 64 << 10;
/// What one call moves at most, so that one reader who catches up does not hold the core.
pub(crate) const CHUNK_MAX: u32 = 1 << 20;

/// Whether the slice is sent by `sendfile`.
pub(crate) fn is_sendable(slice: &FileSlice) -> bool {
    let fd = slice.file.file().and_then(File::fd);
    slice.len >= SENDFILE_MIN && fd.is_some()
}

/// Sends some of the slice and cuts off what was sent; `WouldBlock` if the socket takes nothing.
pub(crate) fn try_send(socket: &TcpStream, slice: &mut FileSlice) -> io::Result<()> {
    let held = slice.file.clone();
    let file = held.file().ok_or(io::ErrorKind::Unsupported)?;
    let fd = file.fd().ok_or(io::ErrorKind::Unsupported)?;
    let count = usize::try_from(slice.len.min(CHUNK_MAX)).unwrap_or(usize::MAX);
    let sent = socket.try_io(Interest::WRITABLE, || {
        send_file(socket.as_fd(), fd, slice.position, count)
    });
    let sent = sent.inspect_err(|error| {
        // The file's error, not the socket's: its directory hears of it when the file is read.
        if error.raw_os_error() == Some(Errno::IO.raw_os_error()) {
            let _ = file.read_at(&mut [0], slice.position);
        }
    })?;
    advance(slice, sent)
}

/// Reads the next bytes of a slice, at most `most`, and cuts them off.
pub(crate) fn read(slice: &mut FileSlice, most: u32) -> io::Result<Bytes> {
    let count = usize::try_from(slice.len.min(most)).unwrap_or(usize::MAX);
    let bytes = if slice.len <= most.min(SENDFILE_MIN) {
        last_read::share(slice, || read_front(slice, count))?
    } else {
        read_front(slice, count)?
    };
    advance(slice, count)?;
    Ok(bytes)
}

fn read_front(slice: &FileSlice, count: usize) -> io::Result<Bytes> {
    let mut bytes = BytesMut::zeroed(count);
    let file = slice.file.file().ok_or(io::ErrorKind::UnexpectedEof)?;
    // A file that has lost its name answers `WouldBlock`, which must not be taken for a full socket.
    let read = file.read_at(&mut bytes, slice.position);
    if read.map_err(io::Error::other)? < count {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes.freeze())
}

/// Writes the buffers; `more` says that a file follows, which then shares a segment with them.
pub(crate) fn try_write(
    socket: &TcpStream,
    buffers: &[io::IoSlice<'_>],
    more: bool,
) -> io::Result<usize> {
    socket.try_io(Interest::WRITABLE, || send(socket.as_fd(), buffers, more))
}

fn advance(slice: &mut FileSlice, sent: usize) -> io::Result<()> {
    // Nothing sent although the file was named: it is shorter than the log said.
    let sent = u32::try_from(sent).ok().filter(|sent| *sent > 0);
    let sent = sent.ok_or(io::ErrorKind::UnexpectedEof)?;
    slice.position = slice.position.saturating_add(u64::from(sent));
    slice.len = slice.len.saturating_sub(sent);
    Ok(())
}
