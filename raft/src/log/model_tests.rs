//! Compares the log with a simple in-memory model, over random sequences of operations and
//! restarts.

use std::path::PathBuf;
use std::sync::Arc;

use futures_util::FutureExt as _;
use openraft::storage::{RaftLogStorage, RaftLogStorageExt};
use openraft::{EntryPayload, RaftLogReader};
use proptest::prelude::*;

use super::LogStore;
use crate::archive::LogIdRecord;
use crate::config::{IoMode, RaftConfig};
use crate::engine::{Command, Entry, FlushCallback, Vote};
use crate::fs::Fs;
use crate::fs::memory::MemoryFs;
use crate::types::{ClusterId, DirectoryId, NodeId};

#[derive(Clone, Debug)]
enum Step {
    /// Raise the term by the second field, then append one command for each size in the first
    /// field.
    Append(Vec<usize>, u64),
    /// Cut up to this many uncommitted entries off the end.
    Truncate(usize),
    /// Drop this many entries at the front.
    Purge(usize),
    /// Purges the whole log, as installing a snapshot does. The purge extends this many indexes
    /// beyond the log's next index.
    PurgeBeyondEnd(u64),
    Vote(u64),
    Commit(usize),
    Seal,
    Reopen,
}

fn any_step() -> impl Strategy<Value = Step> {
    prop_oneof![
        4 => (prop::collection::vec(0..900_usize, 1..8), 0..2_u64)
            .prop_map(|(sizes, rise)| Step::Append(sizes, rise)),
        2 => (0..6_usize).prop_map(Step::Truncate),
        2 => (0..12_usize).prop_map(Step::Purge),
        1 => (0..5_u64).prop_map(Step::PurgeBeyondEnd),
        1 => (1..4_u64).prop_map(Step::Vote),
        1 => (0..4_usize).prop_map(Step::Commit),
        1 => Just(Step::Seal),
        2 => Just(Step::Reopen),
    ]
}

/// The expected state of the log.
#[derive(Default)]
struct Model {
    purged: Option<LogIdRecord>,
    entries: Vec<(LogIdRecord, Vec<u8>)>,
    vote: Option<Vote>,
    committed: Option<LogIdRecord>,
    term: u64,
}

impl Model {
    fn last_id(&self) -> Option<LogIdRecord> {
        self.entries.last().map(|(id, _)| *id).or(self.purged)
    }

    fn next_index(&self) -> u64 {
        self.last_id().map_or(0, |id| id.index + 1)
    }
}

fn open_log(fs: &MemoryFs) -> LogStore {
    let mut config = RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default());
    // Use tiny segments, which hold only a few frames each, so that the log rolls often.
    config.segment_size = 4 << 10;
    config.io = IoMode::Task {
        delay_max: std::time::Duration::ZERO,
    };
    let fs: Arc<dyn Fs> = Arc::new(fs.clone());
    LogStore::open(&fs, PathBuf::from("/log"), &config, None).unwrap()
}

async fn apply_step(log: &mut LogStore, fs: &MemoryFs, model: &mut Model, step: Step) {
    match step {
        Step::Append(sizes, rise) => {
            model.term += rise;
            let mut entries = Vec::new();
            for size in sizes {
                let id = LogIdRecord {
                    term: model.term,
                    index: model.next_index(),
                };
                let command = vec![u8::try_from(id.index % 251).unwrap(); size];
                model.entries.push((id, command.clone()));
                let payload = EntryPayload::Normal(Command(command.into()));
                entries.push(Entry {
                    log_id: id.into(),
                    payload,
                });
            }
            log.blocking_append(entries).await.unwrap();
        }
        Step::Truncate(count) => {
            // Committed entries are never truncated.
            let committed = model.committed.map(|id| id.index);
            let fixed = model
                .entries
                .iter()
                .filter(|(id, _)| Some(id.index) <= committed)
                .count();
            let keep = model.entries.len().saturating_sub(count).max(fixed);
            if keep < model.entries.len() {
                model.entries.truncate(keep);
                // Raise the term, so that later appends at the truncated indexes get different log
                // ids.
                model.term += 1;
                log.truncate_after(model.last_id().map(Into::into))
                    .await
                    .unwrap();
            }
        }
        Step::Purge(count) => {
            let count = count.min(model.entries.len());
            if let Some((id, _)) = model.entries.drain(..count).next_back() {
                model.purged = Some(id);
                log.purge(id.into()).await.unwrap();
            }
        }
        Step::PurgeBeyondEnd(distance) => {
            let id = LogIdRecord {
                term: model.term,
                index: model.next_index() + distance,
            };
            model.entries.clear();
            model.purged = Some(id);
            log.purge(id.into()).await.unwrap();
        }
        Step::Vote(rise) => {
            model.term += rise;
            let vote = Vote::new(model.term, NodeId(2));
            model.vote = Some(vote);
            log.save_vote(&vote).await.unwrap();
        }
        Step::Commit(back) => {
            let position = model.entries.len().checked_sub(back + 1);
            if let Some((id, _)) = position.and_then(|position| model.entries.get(position))
                && model
                    .committed
                    .is_none_or(|committed| committed.index < id.index)
            {
                model.committed = Some(*id);
                log.save_committed(Some((*id).into())).await.unwrap();
            }
        }
        Step::Seal => {
            log.seal_active_segment().await.unwrap();
        }
        Step::Reopen => {
            // Save a vote to force any pending truncation to disk, which `flush` alone would not
            // do. Production code needs no such step: if a restart loses a truncation, openraft
            // truncates again.
            let vote = Vote::new(model.term, NodeId(2));
            model.vote = Some(vote);
            log.save_vote(&vote).await.unwrap();
            log.flush().await.unwrap();
            *log = open_log(fs);
        }
    }
}

async fn assert_matches_model(log: &mut LogStore, model: &Model) {
    let state = log.get_log_state().await.unwrap();
    assert_eq!(
        state.last_purged_log_id.map(LogIdRecord::from),
        model.purged
    );
    assert_eq!(state.last_log_id.map(LogIdRecord::from), model.last_id());
    let entries = log.try_get_log_entries(..).await.unwrap();
    let entries: Vec<_> = entries
        .into_iter()
        .map(|entry| match entry.payload {
            EntryPayload::Normal(command) => (entry.log_id.into(), command.0.to_vec()),
            other => panic!("{other:?}"),
        })
        .collect();
    assert!(
        entries == model.entries,
        "{} entries, not {}",
        entries.len(),
        model.entries.len()
    );
    assert_eq!(log.read_vote().await.unwrap(), model.vote);
    let committed = log.read_committed().await.unwrap();
    assert_eq!(committed.map(LogIdRecord::from), model.committed);
}

/// Invariant Q1: the log must write an entry before the frame that marks it as committed, even if
/// the other nodes committed it earlier. Otherwise, after a power failure, a stale entry at the
/// same index could count as committed.
#[tokio::test(start_paused = true)]
async fn the_committed_index_is_written_after_its_entry() {
    let fs = MemoryFs::default();
    let mut log = open_log(&fs);
    let id = LogIdRecord { term: 7, index: 0 };
    let entry = Entry {
        log_id: id.into(),
        payload: EntryPayload::Normal(Command("the command".into())),
    };
    log.append([entry], FlushCallback::noop()).await.unwrap();
    log.save_committed(Some(id.into())).await.unwrap();
    log.flush().await.unwrap();
    let path = PathBuf::from("/log").join(super::segment::file_name(1));
    let bytes = crate::fs::read_all(&fs, &path).unwrap();
    let find = |part: &[u8]| bytes.windows(part.len()).position(|it| it == part).unwrap();
    // The id occurs in the `Committed` frame, and also in the entry's frame, after the command. So
    // if the id's first occurrence comes after the command, the entry was written first.
    assert!(find(b"the command") < find(&crate::archive::to_bytes(&id)));
}

/// Regression: a leader applied and acknowledged entries before it had written them to its own
/// disk. If the quorum was then recovered from that disk, the entries were lost.
#[tokio::test(start_paused = true)]
async fn an_entry_is_sent_at_once_and_applied_only_when_it_is_durable() {
    let mut log = open_log(&MemoryFs::default());
    // In term 2, the new entry replaces the already durable entry of term 1.
    for term in [1, 2] {
        let entry = Entry {
            log_id: LogIdRecord { term, index: 0 }.into(),
            payload: EntryPayload::Blank,
        };
        log.append([entry], FlushCallback::noop()).await.unwrap();
        let to_send = log.limited_get_log_entries(0, 1).now_or_never();
        assert_eq!(to_send.unwrap().unwrap().len(), 1);
        assert!(log.try_get_log_entries(0..1).now_or_never().is_none());
        assert_eq!(log.try_get_log_entries(0..1).await.unwrap().len(), 1);
    }
}

proptest! {
    #[test]
    fn the_log_matches_the_model_after_every_step_and_restart(
        steps in prop::collection::vec(any_step(), 1..40),
    ) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build().unwrap();
        runtime.block_on(async {
            let fs = MemoryFs::default();
            let mut log = open_log(&fs);
            let mut model = Model::default();
            for next in steps {
                apply_step(&mut log, &fs, &mut model, next).await;
                assert_matches_model(&mut log, &model).await;
            }
            apply_step(&mut log, &fs, &mut model, Step::Reopen).await;
            assert_matches_model(&mut log, &model).await;
        });
    }
}
