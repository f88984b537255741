//! Adapts the user's state machine to openraft.
//!
//! The state is persisted only in snapshots. At startup, the node restores the newest snapshot and
//! replays the later entries in order.
//!
//! With `IoMode::Thread`, snapshots and large commands are processed on another thread, so that
//! they do not delay the quorum's heartbeats.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, OptionalSend, RaftSnapshotBuilder};
use ottla_platform::sync::Mutex;
use tokio::sync::watch;

use crate::config::{IoMode, RaftConfig};
use crate::engine::{
    CommandResponse, LogId, Snapshot, SnapshotData, SnapshotMeta, StoredMembership, Types,
};
use crate::error::StartError;
use crate::ports::StateMachine;
use crate::snapshot::SnapshotStore;
use crate::types::LogIndex;

/// With `IoMode::Thread`, an `apply` call applies commands directly on the async runtime while
/// their total size is within this limit. It applies the remaining commands on a thread that may
/// block.
const BYTES_APPLIED_ON_ASYNC_RUNTIME_MAX: usize = 64 << 10;
/// A snapshot is due once the commands applied since the last snapshot would fill this many
/// segments.
const SEGMENTS_BETWEEN_SNAPSHOTS: usize = 16;

pub(crate) struct StateMachineAdapter {
    /// The state machine that was passed to `Raft::start`. The mutex is never contended: it exists
    /// only so that slow operations can run on another thread, through `spawn_blocking`.
    user: Arc<Mutex<Box<dyn StateMachine>>>,
    io: IoMode,
    /// The total size of the commands applied since a snapshot was last taken, installed or
    /// requested, in bytes.
    bytes_since_snapshot: usize,
    bytes_since_snapshot_max: usize,
    snapshot_due: watch::Sender<()>,
    last_applied: Option<LogId>,
    membership: StoredMembership,
    snapshots: SnapshotStore,
    applied: watch::Sender<Option<LogIndex>>,
}

impl StateMachineAdapter {
    /// Wraps the state machine `user`, and restores its state from the newest snapshot if a
    /// snapshot exists.
    pub(crate) fn open(
        mut user: Box<dyn StateMachine>,
        snapshots: SnapshotStore,
        config: &RaftConfig,
    ) -> Result<Self, StartError> {
        let mut last_applied = None;
        let mut membership = StoredMembership::default();
        if let Some(current) = snapshots.current() {
            last_applied = current.meta.last_log_id;
            membership = current.meta.last_membership.clone();
            let index = LogIndex(last_applied.map_or(0, |id| id.index));
            let restored = user.restore(index, current.state());
            restored.map_err(|source| StartError::Restore {
                path: current.path,
                source,
            })?;
        }
        let applied = watch::Sender::new(last_applied.map(|id| LogIndex(id.index)));
        let segment_size = usize::try_from(config.segment_size).unwrap_or(usize::MAX);
        Ok(Self {
            user: Arc::new(Mutex::new(user)),
            io: config.io,
            bytes_since_snapshot: 0,
            bytes_since_snapshot_max: segment_size.saturating_mul(SEGMENTS_BETWEEN_SNAPSHOTS),
            snapshot_due: watch::Sender::new(()),
            last_applied,
            membership,
            snapshots,
            applied,
        })
    }

    pub(crate) fn watch_applied_index(&self) -> watch::Receiver<Option<LogIndex>> {
        self.applied.subscribe()
    }

    /// The last applied entry. Right after `open`, this is the last entry of the snapshot.
    pub(crate) fn last_applied(&self) -> Option<LogId> {
        self.last_applied
    }

    /// Returns a receiver that is notified whenever enough bytes have been applied to make a
    /// snapshot due.
    pub(crate) fn watch_snapshot_due(&self) -> watch::Receiver<()> {
        self.snapshot_due.subscribe()
    }

    async fn with_machine<R: Send + 'static>(
        &self,
        is_long: bool,
        work: impl FnOnce(&mut dyn StateMachine) -> R + Send + 'static,
    ) -> R {
        let user = Arc::clone(&self.user);
        let work = move || work(&mut **user.lock());
        if !is_long || self.io != IoMode::Thread {
            return work();
        }
        let done = tokio::task::spawn_blocking(work).await;
        match done.map_err(tokio::task::JoinError::try_into_panic) {
            Ok(result) => result,
            Err(Ok(panic)) => std::panic::resume_unwind(panic),
            // The blocking task was cancelled because the runtime is shutting down. Wait here until
            // the runtime drops this task too.
            Err(Err(_)) => std::future::pending().await,
        }
    }
}

impl RaftStateMachine<Types> for StateMachineAdapter {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = UnsavedSnapshot;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((self.last_applied, self.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + OptionalSend,
    {
        let mut responses = Vec::new();
        let mut size = 0_usize;
        while let Some((entry, responder)) = entries.try_next().await? {
            let mut response = CommandResponse::default();
            match entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Normal(command) => {
                    let index = LogIndex(entry.log_id.index);
                    size = size.saturating_add(command.0.len());
                    let apply = move |user: &mut dyn StateMachine| user.apply(index, &command.0);
                    response.0 = self
                        .with_machine(size > BYTES_APPLIED_ON_ASYNC_RUNTIME_MAX, apply)
                        .await;
                }
                EntryPayload::Membership(membership) => {
                    self.membership = StoredMembership::new(Some(entry.log_id), membership);
                }
            }
            self.last_applied = Some(entry.log_id);
            responses.extend(responder.map(|responder| (responder, response)));
        }
        self.applied
            .send_replace(self.last_applied.map(|id| LogIndex(id.index)));
        // Respond only after publishing the applied index, so that a proposer always sees its own
        // command as applied.
        for (responder, response) in responses {
            responder.send(response);
        }
        self.bytes_since_snapshot = self.bytes_since_snapshot.saturating_add(size);
        if self.bytes_since_snapshot > self.bytes_since_snapshot_max {
            self.bytes_since_snapshot = 0;
            self.snapshot_due.send_replace(());
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> UnsavedSnapshot {
        let meta = SnapshotMeta {
            last_log_id: self.last_applied,
            last_membership: self.membership.clone(),
        };
        let state = self.with_machine(true, |user| user.snapshot()).await;
        self.bytes_since_snapshot = 0;
        UnsavedSnapshot {
            meta,
            state: Arc::new(state),
            snapshots: self.snapshots.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        state: SnapshotData,
    ) -> io::Result<()> {
        let index = LogIndex(meta.last_log_id.map_or(0, |id| id.index));
        self.snapshots
            .save(meta.clone(), Arc::clone(&state))
            .await?;
        let restored = self
            .with_machine(true, move |user| user.restore(index, &state))
            .await;
        restored.map_err(io::Error::other)?;
        self.bytes_since_snapshot = 0;
        self.last_applied = meta.last_log_id;
        self.membership = meta.last_membership.clone();
        self.applied
            .send_replace(self.last_applied.map(|id| LogIndex(id.index)));
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<Snapshot>> {
        let current = self.snapshots.current();
        Ok(current.map(|current| Snapshot {
            snapshot: current.state,
            meta: current.meta,
        }))
    }
}

/// A serialized state that has yet to be saved as a snapshot.
pub(crate) struct UnsavedSnapshot {
    meta: SnapshotMeta,
    state: SnapshotData,
    snapshots: SnapshotStore,
}

impl RaftSnapshotBuilder<Types> for UnsavedSnapshot {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> io::Result<Snapshot> {
        let state = Arc::clone(&self.state);
        self.snapshots.save(self.meta.clone(), state).await?;
        Ok(Snapshot {
            meta: self.meta.clone(),
            snapshot: Arc::clone(&self.state),
        })
    }
}
