//! An append-only list with one writer and lock-free readers.
//!
//! An entry never changes once it is written. A reader's snapshot therefore needs only a pointer to
//! the shared storage and a length. The entries are stored in chunks, each four times as large as
//! the previous chunk. Growing the list moves no entry, and an empty list allocates no chunk.

use std::sync::{Arc, OnceLock};

const FIRST_CHUNK_LEN: usize = 16;
/// The maximum number of chunks in a list. The first chunk holds 16 entries and each later one four
/// times as many as the one before, so twelve chunks hold about 89 million entries.
const CHUNKS_MAX: usize = 12;

/// The storage that an `AppendOnlyList` shares with its snapshots. Only the list writes to it. The
/// storage does not record how many entries it holds: the list and each snapshot keep their own
/// length.
#[derive(Debug)]
struct ChunkedStorage<E> {
    chunks: [OnceLock<Box<[OnceLock<E>]>>; CHUNKS_MAX],
}

impl<E: Copy> ChunkedStorage<E> {
    fn new() -> Self {
        Self {
            chunks: [const { OnceLock::new() }; CHUNKS_MAX],
        }
    }

    fn get(&self, index: usize) -> Option<E> {
        let (chunk, at, _) = locate_entry(index)?;
        self.chunks.get(chunk)?.get()?.get(at)?.get().copied()
    }

    /// Stores `entry` at `index`. Returns false if `index` is beyond the capacity, or if an entry
    /// is already stored there.
    fn put(&self, index: usize, entry: E) -> bool {
        let Some((chunk, at, size)) = locate_entry(index) else {
            return false;
        };
        let Some(chunk) = self.chunks.get(chunk) else {
            return false;
        };
        let cells = chunk.get_or_init(|| (0..size).map(|_| OnceLock::new()).collect());
        cells.get(at).is_some_and(|cell| cell.set(entry).is_ok())
    }
}

/// Returns the number of the chunk that holds entry `index`, the entry's index within that chunk,
/// and the chunk's size.
fn locate_entry(index: usize) -> Option<(usize, usize, usize)> {
    let mut size = FIRST_CHUNK_LEN;
    let mut at = index;
    for chunk in 0..CHUNKS_MAX {
        if at < size {
            return Some((chunk, at, size));
        }
        at -= size;
        size *= 4;
    }
    None
}

/// An append-only list. Its owner adds entries, and other threads read them through snapshots.
#[derive(Debug)]
pub(super) struct AppendOnlyList<E> {
    cells: Arc<ChunkedStorage<E>>,
    len: usize,
}

impl<E: Copy> AppendOnlyList<E> {
    pub(super) fn new() -> Self {
        Self {
            cells: Arc::new(ChunkedStorage::new()),
            len: 0,
        }
    }

    /// Appends an entry. Returns false if the list is full.
    pub(super) fn push(&mut self, entry: E) -> bool {
        let done = self.cells.put(self.len, entry);
        self.len += usize::from(done);
        done
    }

    pub(super) fn snapshot(&self) -> ListSnapshot<E> {
        ListSnapshot {
            cells: Arc::clone(&self.cells),
            len: self.len,
        }
    }

    pub(super) const fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, index: usize) -> Option<E> {
        if index < self.len {
            self.cells.get(index)
        } else {
            None
        }
    }

    pub(super) fn last(&self) -> Option<E> {
        self.get(self.len.checked_sub(1)?)
    }
}

/// An immutable snapshot of a list. It shares the writer's storage, so it is cheap to clone.
#[derive(Clone, Debug)]
pub(crate) struct ListSnapshot<E> {
    cells: Arc<ChunkedStorage<E>>,
    len: usize,
}

impl<E: Copy> ListSnapshot<E> {
    /// The number of entries.
    pub(crate) const fn len(&self) -> usize {
        self.len
    }

    /// The entry at `index`.
    pub(crate) fn get(&self, index: usize) -> Option<E> {
        if index < self.len {
            self.cells.get(index)
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_unaffected_by_later_appends() {
        let mut list = AppendOnlyList::new();
        for entry in 0..5000_usize {
            assert!(list.push(entry));
        }
        let before = list.snapshot();
        list.push(9);
        list.push(7);
        assert_eq!(
            (before.len(), before.get(4999), before.get(5000)),
            (5000, Some(4999), None)
        );
        assert_eq!(
            (list.len(), list.get(99), list.last()),
            (5002, Some(99), Some(7))
        );
        assert!((0..5000).all(|i| before.get(i) == Some(i)));
    }
}
