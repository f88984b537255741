//! Parses the kernel's table of this process's mounts (`proc_pid_mountinfo(5)`).

use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

pub(crate) const PATH: &str = "/proc/self/mountinfo";

/// A line of the table: `id parent device root point options [tags] - type source options`.
pub(crate) struct Mount<'a> {
    pub(crate) id: &'a str,
    pub(crate) parent: &'a str,
    pub(crate) device: &'a str,
    /// The directory of the file system that appears at `point`.
    pub(crate) root: PathBuf,
    pub(crate) point: PathBuf,
    /// The type of the file system, such as `ext4`.
    pub(crate) kind: &'a str,
    options: &'a str,
}

impl<'a> Mount<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let (place, file_system) = line.split_once(" - ")?;
        let mut place = place.split(' ');
        let mut file_system = file_system.split(' ');
        Some(Self {
            id: place.next()?,
            parent: place.next()?,
            device: place.next()?,
            root: unescape(place.next()?),
            point: unescape(place.next()?),
            kind: file_system.next()?,
            options: file_system.nth(1)?,
        })
    }

    /// The options of the file system, which are the last field of the line.
    pub(crate) fn options(&self) -> impl Iterator<Item = &'a str> {
        self.options.split(',')
    }
}

pub(crate) fn parse(table: &str) -> impl Iterator<Item = Mount<'_>> {
    table.lines().filter_map(Mount::parse)
}

/// Decodes octal escapes, such as `\040` for a blank. `/etc/fstab` uses them too.
pub(crate) fn unescape(field: &str) -> PathBuf {
    let mut parts = field.split('\\');
    let mut bytes = Vec::from(parts.next().unwrap_or_default());
    for part in parts {
        let escape = part
            .split_at_checked(3)
            .and_then(|(digits, rest)| Some((u8::from_str_radix(digits, 8).ok()?, rest)));
        let (byte, rest) = escape.unwrap_or((b'\\', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    OsString::from_vec(bytes).into()
}
