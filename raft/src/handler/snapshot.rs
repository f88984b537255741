//! Receives a snapshot in pieces, and passes it to openraft once it is complete.

use std::sync::Arc;

use openraft::async_runtime::WatchReceiver as _;

use super::pieces::PieceError;
use crate::archive::SnapshotMetaRecord;
use crate::engine::{Snapshot, Vote};
use crate::node::RaftInner;
use crate::rpc::{Answer, Refusal};

impl RaftInner {
    /// Buffers one piece of the leader's snapshot, and installs the snapshot after the last piece.
    pub(super) async fn receive_snapshot_piece(
        &self,
        vote: Vote,
        meta: SnapshotMetaRecord,
        offset: u64,
        data: &[u8],
        is_last: bool,
    ) -> Result<Answer, Refusal> {
        // On a full disk, installing the snapshot would block openraft, and with it the whole node.
        if self.is_disk_full() {
            self.log.wake_writer();
            return Err(Refusal::DiskFull);
        }
        let own = self.engine.server_metrics().borrow_watched().vote;
        let own_vote = Answer::Snapshot {
            vote: (&own).into(),
        };
        // Ignore a piece from a deposed leader. Storing the piece could discard the partial
        // snapshot that the current leader is sending.
        if own > vote {
            return Ok(own_vote);
        }
        let state = {
            let mut assembler = self.snapshot_assembler.lock();
            match assembler.add(&meta.id, offset, data) {
                Ok(()) if is_last => assembler.take(),
                Ok(()) => return Ok(own_vote),
                // This response makes the sender restart the transfer.
                Err(PieceError::Gap { received }) => {
                    return Ok(Answer::SnapshotMismatch {
                        expected: (meta.id.clone(), received),
                        found: (meta.id, offset),
                    });
                }
                Err(PieceError::TooLarge) => return Err(Refusal::Malformed),
            }
        };
        let snapshot = Snapshot {
            meta: meta.into(),
            snapshot: Arc::new(state),
        };
        let answer = self.engine.install_full_snapshot(vote, snapshot).await;
        let answer = answer.map_err(|_| Refusal::Stopped)?;
        Ok(Answer::Snapshot {
            vote: (&answer.vote).into(),
        })
    }
}
