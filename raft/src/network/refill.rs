//! Gives a member back the entries that it has acknowledged and lost, because its directory was restored from a backup.
//!
//! openraft never expects a log to shrink: it would retry the same append for ever. So the conflict is kept from it, and the
//! leader sends its log again up to the last acknowledged entry. The member then holds the current term and everything that
//! the leader counts it for, so the membership does not have to change.

use std::sync::Arc;

use openraft::RaftLogReader as _;
use openraft::error::{Infallible, RPCError, Unreachable};

use super::{CallError, Line, other_answer};
use crate::archive::{EntryRecord, LogIdRecord};
use crate::engine::Vote;
use crate::node::{APPEND_ENTRIES_MAX, SNAPSHOT_PIECE_SIZE};
use crate::ports::CallClass;
use crate::rpc::{Answer, AppendAnswer, Call};

impl Line {
    /// Sends everything up to the entry at `acknowledged`. After an error the next append finds the conflict again.
    pub(super) async fn refill(
        self: &Arc<Self>,
        vote: &Vote,
        acknowledged: u64,
    ) -> Result<(), CallError<Infallible>> {
        let mut previous = match self.log.purged() {
            Some(_) => self.send_snapshot(vote).await?,
            None => None,
        };
        let mut log = self.log.clone();
        while previous.map(|id| id.index) < Some(acknowledged) {
            let start = previous.map_or(0, |id| id.index + 1);
            let end = (acknowledged + 1).min(start + APPEND_ENTRIES_MAX);
            let entries = log.limited_get_log_entries(start, end).await;
            let entries =
                entries.map_err(|error| RPCError::Unreachable(Unreachable::new(&error)))?;
            let entries: Vec<EntryRecord> = entries.iter().map(Into::into).collect();
            let last = entries.last().ok_or_else(other_answer::<Infallible>)?.id;
            let call = Call::Append {
                vote: vote.into(),
                previous,
                entries,
                committed: None,
            };
            let answer = self.call_as_leader::<Infallible>(CallClass::Consensus, vote, call);
            if answer.await? != Answer::Append(AppendAnswer::Success) {
                return Err(other_answer());
            }
            previous = Some(last);
        }
        tracing::warn!(
            "the data directory of node {} went back in time: it had lost metadata that it had acknowledged, and has now \
             received it again up to entry {acknowledged}",
            self.peer.id
        );
        Ok(())
    }

    /// Returns the last entry that the snapshot covers.
    async fn send_snapshot(
        self: &Arc<Self>,
        vote: &Vote,
    ) -> Result<Option<LogIdRecord>, CallError<Infallible>> {
        let snapshot = self.snapshots.current();
        let snapshot = snapshot.ok_or_else(other_answer::<Infallible>)?;
        let piece_size = usize::try_from(SNAPSHOT_PIECE_SIZE).unwrap_or(usize::MAX);
        let (mut rest, mut offset) = (snapshot.state(), 0);
        loop {
            let (piece, after) = rest.split_at(rest.len().min(piece_size));
            let call = Call::Snapshot {
                vote: vote.into(),
                meta: (&snapshot.meta).into(),
                offset,
                data: piece.to_vec(),
                is_last: after.is_empty(),
            };
            let answer = self.call_as_leader::<Infallible>(CallClass::Snapshot, vote, call);
            let taken = Answer::Snapshot { vote: vote.into() };
            if answer.await? != taken {
                return Err(other_answer());
            }
            if after.is_empty() {
                return Ok(snapshot.meta.last_log_id.map(Into::into));
            }
            (rest, offset) = (after, offset + SNAPSHOT_PIECE_SIZE);
        }
    }
}
