//! Writes to sockets, and socket options.

use std::ffi::OsStr;
use std::io::{self, IoSlice};
use std::os::fd::BorrowedFd;
use std::os::unix::net::SocketAddr;
use std::time::Duration;

use rustix::io::{pread, retry_on_intr};
use rustix::net::{SendAncillaryBuffer, SendFlags, sendmsg};

use crate::file::COPY_BYTES;

/// Writes the buffers with one call. If `more` is set, Linux lets them share a packet with the next
/// write.
///
/// Like `sendfile`, the fallback relies on SIGPIPE being ignored, which Rust's runtime arranges in
/// every program and test.
pub fn send(socket: BorrowedFd<'_>, buffers: &[IoSlice<'_>], more: bool) -> io::Result<usize> {
    let with = |flags| sendmsg(socket, buffers, &mut SendAncillaryBuffer::default(), flags);
    #[cfg(target_os = "linux")]
    if crate::uses_linux_calls() {
        let mut flags = SendFlags::NOSIGNAL;
        flags.set(SendFlags::MORE, more);
        return Ok(with(flags)?);
    }
    Ok(with(SendFlags::empty())?)
}

/// Lets the system probe a silent connection, at the times that its settings give. The probes keep
/// a balancer or a firewall from forgetting the connection.
pub fn keep_alive(socket: BorrowedFd<'_>) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_socket_keepalive(socket, true)?)
}

/// Sends up to `count` bytes of a file and returns their number, which is 0 at the end of the file.
pub fn send_file(
    socket: BorrowedFd<'_>,
    file: BorrowedFd<'_>,
    position: u64,
    count: usize,
) -> io::Result<usize> {
    #[cfg(target_os = "linux")]
    if crate::uses_linux_calls() {
        let mut position = position;
        return Ok(rustix::fs::sendfile(
            socket,
            file,
            Some(&mut position),
            count,
        )?);
    }
    // Bytes that the socket does not accept are read again by the next call, so a slow client holds
    // no memory.
    let mut buffer = vec![0; count.min(COPY_BYTES)];
    let read = retry_on_intr(|| pread(file, &mut buffer[..], position))?;
    send(socket, &[IoSlice::new(&buffer[..read])], false)
}

/// Closes the connection when sent bytes stay unacknowledged for this long. The fallback keeps the
/// system's own limit.
pub fn limit_unacknowledged(socket: BorrowedFd<'_>, limit: Duration) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    if crate::uses_linux_calls() {
        let millis = u32::try_from(limit.as_millis()).unwrap_or(u32::MAX);
        rustix::net::sockopt::set_tcp_user_timeout(socket, millis)?;
    }
    Ok(())
}

/// Reports the socket as readable only when `mark` bytes have arrived.
///
/// The fallback does nothing, because the caller relies on Linux waking a reader when the mark is
/// lowered.
pub fn set_low_water(socket: BorrowedFd<'_>, mark: usize) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    #[expect(unsafe_code, reason = "neither rustix nor socket2 has this option")]
    if crate::uses_linux_calls() {
        use std::os::fd::AsRawFd as _;
        let value = libc::c_int::try_from(mark.max(1)).map_err(io::Error::other)?;
        let size = libc::socklen_t::try_from(size_of_val(&value)).map_err(io::Error::other)?;
        let fd = socket.as_raw_fd();
        let level = libc::SOL_SOCKET;
        let option = libc::SO_RCVLOWAT;
        // SAFETY: the socket is borrowed, so its descriptor is open, and the call reads `size`
        // bytes of `value`.
        if unsafe { libc::setsockopt(fd, level, option, (&raw const value).cast(), size) } != 0 {
            return Err(io::Error::last_os_error());
        }
    }
    Ok(())
}

/// The address of a Unix socket. On Linux, a name that begins with `@` is an abstract name instead
/// of a path.
pub fn unix_address(name: &OsStr) -> io::Result<SocketAddr> {
    #[cfg(target_os = "linux")]
    if let Some(name) = name.as_encoded_bytes().strip_prefix(b"@") {
        use std::os::linux::net::SocketAddrExt as _;
        return SocketAddr::from_abstract_name(name);
    }
    SocketAddr::from_pathname(name)
}

/// The lowest port that an outgoing connection may get, if the system reports it.
pub fn first_ephemeral_port() -> Option<u32> {
    let range = crate::kernel_file("/proc/sys/net/ipv4/ip_local_port_range")?;
    range.split_whitespace().next()?.parse().ok()
}
