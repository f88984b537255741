//! Reassembles a snapshot from the pieces that the leader sends. Pure: it uses no I/O and no clock.

/// The maximum size of a received snapshot, which is buffered in memory. Real metadata is far
/// smaller, so only a faulty sender exceeds this limit.
const SNAPSHOT_SIZE_MAX: usize = 1 << 30;

/// The part of a snapshot that has been received so far.
#[derive(Default)]
pub(crate) struct SnapshotAssembler {
    snapshot: String,
    state: Vec<u8>,
}

/// The reason why a piece of a snapshot was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PieceError {
    /// An earlier piece of the snapshot is missing. Only the snapshot's first `received` bytes have
    /// arrived.
    Gap {
        received: u64,
    },
    TooLarge,
}

impl SnapshotAssembler {
    /// Stores `data` at `offset` of the snapshot whose id is `snapshot`. Any buffered bytes at or
    /// after `offset` are discarded first.
    pub(super) fn add(
        &mut self,
        snapshot: &str,
        offset: u64,
        data: &[u8],
    ) -> Result<(), PieceError> {
        let is_same = self.snapshot == snapshot;
        let received = if is_same { self.state.len() } else { 0 };
        let start = check_piece_position(received, offset, data.len())?;
        snapshot.clone_into(&mut self.snapshot);
        self.state.truncate(start);
        self.state.extend_from_slice(data);
        Ok(())
    }

    /// Returns the received bytes and resets the buffer.
    pub(super) fn take(&mut self) -> Vec<u8> {
        std::mem::take(self).state
    }
}

/// Checks that a piece of `size` bytes at `offset` leaves no gap after the `received` bytes, and
/// ends within `SNAPSHOT_SIZE_MAX`. Returns `offset` as a `usize`.
fn check_piece_position(received: usize, offset: u64, size: usize) -> Result<usize, PieceError> {
    let start = usize::try_from(offset).ok();
    let Some(start) = start.filter(|start| *start <= received) else {
        let received = received as u64;
        return Err(PieceError::Gap { received });
    };
    if start.saturating_add(size) > SNAPSHOT_SIZE_MAX {
        return Err(PieceError::TooLarge);
    }
    Ok(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_piece_is_accepted_unless_it_leaves_a_gap() {
        let gap = |received| Err(PieceError::Gap { received });
        let mut assembler = SnapshotAssembler::default();
        assert_eq!(assembler.add("a", 1, b"bc"), gap(0));
        assert_eq!(assembler.add("a", 0, b"ab"), Ok(()));
        assert_eq!(assembler.add("a", 2, b"cd"), Ok(()));
        // The sender repeats a piece whose response was lost.
        assert_eq!(assembler.add("a", 2, b"cd"), Ok(()));
        assert_eq!(assembler.add("a", 5, b"f"), gap(4));
        assert_eq!(assembler.add("b", 4, b"e"), gap(0));
        assert_eq!(assembler.add("a", 4, b"e"), Ok(()));
        assert_eq!(assembler.take(), b"abcde");
    }

    #[test]
    fn a_new_snapshot_replaces_a_partly_received_snapshot() {
        let mut assembler = SnapshotAssembler::default();
        assert_eq!(assembler.add("a", 0, b"abc"), Ok(()));
        assert_eq!(assembler.add("b", 0, b"x"), Ok(()));
        assert_eq!(assembler.take(), b"x");
    }

    #[test]
    fn a_snapshot_above_the_size_limit_is_refused() {
        let end = SNAPSHOT_SIZE_MAX as u64;
        assert_eq!(
            check_piece_position(SNAPSHOT_SIZE_MAX, end, 0),
            Ok(SNAPSHOT_SIZE_MAX)
        );
        assert_eq!(
            check_piece_position(SNAPSHOT_SIZE_MAX, end, 1),
            Err(PieceError::TooLarge)
        );
    }
}
