//! What a process can find out about the Linux container that it runs in. `OTTLA_PORTABLE` has no
//! effect here, because it must not change which directory holds a node's data.

use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::os::unix::net::SocketAddr;

/// The paths at which file systems are mounted, with the kernel's escapes for white space. A system
/// without `/proc` reports none.
pub fn mount_points() -> io::Result<Vec<String>> {
    let table = match std::fs::read("/proc/self/mounts") {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        table => table?,
    };
    let table = String::from_utf8_lossy(&table);
    let paths = table.lines().filter_map(|line| line.split(' ').nth(1));
    Ok(paths.map(str::to_owned).collect())
}

/// The address of a Unix socket that is the same for all processes of this container.
///
/// An abstract name needs no writable directory, and does not outlive its process. Containers that
/// share a network also share those names, so the name includes the identity of the root directory.
pub fn socket_address() -> io::Result<SocketAddr> {
    let root = std::fs::metadata("/")?;
    let name = format!("@ottla-{}-{}", root.dev(), root.ino());
    crate::socket::unix_address(name.as_ref())
}
