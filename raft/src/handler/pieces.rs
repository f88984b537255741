//! What has arrived of a snapshot. Pure.

/// Bytes of a state that are taken at most. It is held in memory while it arrives, and no metadata
/// come near this size: a sender of more is broken.
const SNAPSHOT_SIZE_MAX: usize = 1 << 30;

/// The snapshot that is arriving.
#[derive(Default)]
pub(crate) struct Pieces {
    snapshot: String,
    state: Vec<u8>,
}

/// Why a piece has no place.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Misplaced {
    /// Something before it is missing: this much has arrived.
    Gap {
        received: u64,
    },
    TooLarge,
}

impl Pieces {
    /// Adds a piece of `snapshot`. It replaces whatever was received from `offset` on.
    pub(super) fn add(
        &mut self,
        snapshot: &str,
        offset: u64,
        data: &[u8],
    ) -> Result<(), Misplaced> {
        let is_same = self.snapshot == snapshot;
        let received = if is_same { self.state.len() } else { 0 };
        let start = place(received, offset, data.len())?;
        snapshot.clone_into(&mut self.snapshot);
        self.state.truncate(start);
        self.state.extend_from_slice(data);
        Ok(())
    }

    /// Returns the state, and forgets the snapshot.
    pub(super) fn take(&mut self) -> Vec<u8> {
        std::mem::take(self).state
    }
}

/// Where a piece of `size` bytes begins, if it may follow the `received` ones.
fn place(received: usize, offset: u64, size: usize) -> Result<usize, Misplaced> {
    let start = usize::try_from(offset).ok();
    let Some(start) = start.filter(|start| *start <= received) else {
        let received = received as u64;
        return Err(Misplaced::Gap { received });
    };
    if start.saturating_add(size) > SNAPSHOT_SIZE_MAX {
        return Err(Misplaced::TooLarge);
    }
    Ok(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_are_placed_up_to_what_was_received() {
        let gap = |received| Err(Misplaced::Gap { received });
        let mut pieces = Pieces::default();
        assert_eq!(pieces.add("a", 1, b"bc"), gap(0));
        assert_eq!(pieces.add("a", 0, b"ab"), Ok(()));
        assert_eq!(pieces.add("a", 2, b"cd"), Ok(()));
        // A piece whose answer was lost comes again.
        assert_eq!(pieces.add("a", 2, b"cd"), Ok(()));
        assert_eq!(pieces.add("a", 5, b"f"), gap(4));
        assert_eq!(pieces.add("b", 4, b"e"), gap(0));
        assert_eq!(pieces.add("a", 4, b"e"), Ok(()));
        assert_eq!(pieces.take(), b"abcde");
    }

    #[test]
    fn another_snapshot_replaces_the_one_that_was_arriving() {
        let mut pieces = Pieces::default();
        assert_eq!(pieces.add("a", 0, b"abc"), Ok(()));
        assert_eq!(pieces.add("b", 0, b"x"), Ok(()));
        assert_eq!(pieces.take(), b"x");
    }

    #[test]
    fn a_snapshot_has_a_largest_size() {
        let end = SNAPSHOT_SIZE_MAX as u64;
        assert_eq!(place(SNAPSHOT_SIZE_MAX, end, 0), Ok(SNAPSHOT_SIZE_MAX));
        assert_eq!(place(SNAPSHOT_SIZE_MAX, end, 1), Err(Misplaced::TooLarge));
    }
}
