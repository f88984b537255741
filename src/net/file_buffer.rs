//! The buffer into which a data core reads the file ranges of one write to a socket.
//!
//! - All connections of the thread share the buffer, and it is never cleared. It hands out only
//!   bytes that a read has filled completely, so no client gets what was read for another.
//! - The buffer remembers which range it begins with. This saves reads, because an append wakes all
//!   waiting fetches of its partition, and their responses often contain the same bytes.
//! - The remembered `FileSlice` prevents the file's bytes from changing (invariant S5). It also
//!   keeps the file open, so a thread forgets it before it sleeps. A thread that stays busy forgets
//!   it after [`MEMORY_LIFETIME`].

use std::cell::RefCell;
use std::io;
use std::time::Duration;

use tokio::time::Instant;

use crate::reply::FileSlice;

/// The size of the buffer. It is small enough for the bytes to stay in the CPU cache until they are
/// encrypted and sent.
pub(super) const FILE_BUFFER_BYTES: usize = 128 << 10;

/// How long a busy thread remembers a file range. In this time, it can answer hundreds of fetches
/// that the same append has woken.
const MEMORY_LIFETIME: Duration = Duration::from_millis(10);

struct RememberedRange {
    slice: FileSlice,
    read_at: Instant,
}

thread_local! {
    static BUFFER: RefCell<Box<[u8]>> = RefCell::new(vec![0; FILE_BUFFER_BYTES].into());
    static FIRST_RANGE: RefCell<Option<RememberedRange>> = const { RefCell::new(None) };
}

/// The part of the thread's buffer that the current write has not used yet.
pub(super) struct FileBuffer<'a>(&'a mut [u8]);

/// Lends the thread's buffer for one write.
pub(super) fn with_buffer<T>(write: impl FnOnce(FileBuffer<'_>) -> T) -> T {
    BUFFER.with_borrow_mut(|buffer| write(FileBuffer(buffer)))
}

impl<'a> FileBuffer<'a> {
    /// Returns as many bytes from the front of `slice` as fit, but at most `most`.
    pub(super) fn read(&mut self, slice: &FileSlice, most: usize) -> io::Result<&'a [u8]> {
        let is_first = self.0.len() == FILE_BUFFER_BYTES;
        let count = most.min(self.0.len()).min(slice.len as usize);
        let (bytes, rest) = std::mem::take(&mut self.0).split_at_mut(count);
        self.0 = rest;
        if is_first {
            read_unless_remembered(slice, bytes)?;
        } else {
            read_exactly(slice, bytes)?;
        }
        Ok(bytes)
    }
}

fn read_unless_remembered(slice: &FileSlice, bytes: &mut [u8]) -> io::Result<()> {
    let is_whole = bytes.len() == slice.len as usize;
    // The range is taken out first, because a read that fails may still overwrite the buffer.
    let mut first = FIRST_RANGE
        .take()
        .filter(|it| is_whole && is_same_range(&it.slice, slice));
    if first.is_none() {
        read_exactly(slice, bytes)?;
        first = is_whole.then(|| RememberedRange {
            slice: slice.clone(),
            read_at: Instant::now(),
        });
    }
    FIRST_RANGE.set(first);
    Ok(())
}

fn read_exactly(slice: &FileSlice, bytes: &mut [u8]) -> io::Result<()> {
    let file = slice.file.file().ok_or(io::ErrorKind::UnexpectedEof)?;
    // Wrap read errors as `ErrorKind::Other`. A read can fail with `WouldBlock` if the file is no
    // longer at its path, and the caller would mistake that error for a full socket buffer.
    let read = file.read_at(bytes, slice.position);
    if read.map_err(io::Error::other)? < bytes.len() {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(())
}

fn is_same_range(one: &FileSlice, other: &FileSlice) -> bool {
    let files = || one.file.file().zip(other.file.file());
    (one.position, one.len) == (other.position, other.len)
        && files().is_some_and(|(one, other)| std::ptr::addr_eq(one, other))
}

/// Releases the file range that this thread remembers.
pub(super) fn forget() {
    FIRST_RANGE.set(None);
}

/// Releases the file range that this thread remembers, if it is older than [`MEMORY_LIFETIME`].
pub(super) fn forget_if_expired() {
    FIRST_RANGE
        .with_borrow_mut(|first| first.take_if(|it| it.read_at.elapsed() >= MEMORY_LIFETIME));
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;

    use ottla_storage::fs::{File, Fs, OpenMode, StdFs};

    use super::*;
    use crate::reply::HeldFile;

    #[derive(Debug)]
    struct NeverTruncatedFile(Arc<dyn File>);

    impl HeldFile for NeverTruncatedFile {
        fn file(&self) -> Option<&dyn File> {
            Some(&*self.0)
        }
    }

    fn file_with(dir: &Path, content: &str) -> Arc<dyn File> {
        let path = dir.join(content);
        std::fs::write(&path, content).unwrap();
        StdFs.open(&path, OpenMode::Read).unwrap()
    }

    fn slice(file: &Arc<dyn File>, position: u64, len: u32) -> FileSlice {
        let file = Arc::new(NeverTruncatedFile(file.clone()));
        FileSlice {
            file,
            position,
            len,
        }
    }

    /// Reads at most `most` bytes of each slice, as one write does.
    fn read(slices: &[FileSlice], most: usize) -> io::Result<String> {
        with_buffer(|mut buffer| {
            let parts: io::Result<Vec<_>> = slices.iter().map(|it| buffer.read(it, most)).collect();
            Ok(String::from_utf8(parts?.concat()).unwrap())
        })
    }

    #[test]
    fn an_identical_range_is_read_once_until_it_expires() {
        let dir = tempfile::tempdir().unwrap();
        let file = file_with(dir.path(), "abcdef");
        assert_eq!(read(&[slice(&file, 1, 3)], 9).unwrap(), "bcd");
        std::fs::write(dir.path().join("abcdef"), "ABCDEF").unwrap();
        assert_eq!(read(&[slice(&file, 1, 3)], 9).unwrap(), "bcd");
        FIRST_RANGE.with_borrow_mut(|first| first.as_mut().unwrap().read_at -= MEMORY_LIFETIME);
        forget_if_expired();
        assert_eq!(Arc::strong_count(&file), 1);
        assert_eq!(read(&[slice(&file, 1, 3)], 9).unwrap(), "BCD");
    }

    #[test]
    fn a_read_never_returns_what_was_read_for_another_range() {
        let dir = tempfile::tempdir().unwrap();
        let own = file_with(dir.path(), "abcdef");
        let foreign = file_with(dir.path(), "UVWXYZ");
        let disturbances = [
            (vec![slice(&foreign, 1, 4)], 9, Some("VWXY")),
            (vec![slice(&foreign, 1, 4)], 2, Some("VW")),
            (vec![slice(&foreign, 4, 4)], 9, None),
            (vec![slice(&own, 2, 4)], 9, Some("cdef")),
            (
                vec![slice(&own, 1, 2), slice(&foreign, 0, 2)],
                9,
                Some("bcUV"),
            ),
            (
                vec![slice(&own, 1, 4), slice(&foreign, 0, 2)],
                2,
                Some("bcUV"),
            ),
        ];
        for (slices, most, expected) in disturbances {
            assert_eq!(read(&[slice(&own, 1, 4)], 9).unwrap(), "bcde");
            assert_eq!(read(&slices, most).ok().as_deref(), expected);
            assert_eq!(read(&[slice(&own, 1, 4)], 9).unwrap(), "bcde");
        }
    }
}
