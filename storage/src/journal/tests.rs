//! Unit tests of the partition journal. Crash tests, which truncate the journal at every byte and
//! then open the logs, are in `tests/logs`.

use std::path::Path;

use proptest::prelude::*;
use uuid::Uuid;

use super::*;
use crate::fs::{StdFs, read_all};

/// A sample journal in format version 1 (docs/formats/partition-journal.md). Changing these bytes
/// requires a new format version.
const GOLDEN_JOURNAL_V1: &[u8] = include_bytes!("../../tests/golden/partition-journal.v1");

fn log_key(partition: u32) -> LogKey {
    LogKey {
        log: LogId::new(Uuid::from_u128(0x0102_0304_0506_0708_090a_0b0c_0d0e_0f10)),
        partition,
    }
}

fn log_state(log_end: u32, is_dirty: bool) -> LogState {
    LogState {
        topic: Arc::from("orders"),
        recovery_point: Offset::from(log_end / 2),
        log_end: Offset::from(log_end),
        log_start: Offset::from(3),
        high_watermark: Offset::from(log_end / 3),
        last_epoch: (log_end > 10).then_some(LeaderEpoch::from(7)),
        active_base: Offset::from(log_end / 4),
        active_size: 4096,
        is_dirty,
    }
}

fn golden_entries() -> Vec<Entry> {
    vec![
        Entry::Put(log_key(0), log_state(100, true)),
        // A topic name of more than eight bytes, which rkyv stores out of line. The short name
        // above is stored inline.
        Entry::Put(
            log_key(1),
            LogState {
                topic: Arc::from("a-longer-name"),
                ..log_state(9, false)
            },
        ),
        Entry::Removed(log_key(0)),
    ]
}

fn encode_journal(entries: &[Entry]) -> Vec<u8> {
    let mut bytes = header().to_vec();
    for entry in entries {
        bytes.extend(entry.encode().unwrap());
    }
    bytes
}

fn open_journal(dir: &Path) -> Journal {
    let fs: Arc<dyn Fs> = Arc::new(StdFs);
    Journal::open(&fs, dir).unwrap()
}

#[test]
fn format_1_matches_the_golden_file() {
    assert_eq!(encode_journal(&golden_entries()), GOLDEN_JOURNAL_V1);
    let body = decode_header(GOLDEN_JOURNAL_V1).unwrap();
    assert_eq!(Records::new(body).collect::<Vec<_>>(), golden_entries());
}

#[test]
fn reopening_the_journal_restores_the_latest_state_of_each_log() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    for end in 0..50 {
        journal
            .put(log_key(end % 5), log_state(end, end % 2 == 0))
            .unwrap();
    }
    journal.remove(log_key(2)).unwrap();
    let before = journal.logs();
    drop(journal);
    let journal = open_journal(dir.path());
    assert_eq!(journal.logs(), before);
    assert_eq!(
        (journal.len(), journal.state(log_key(4))),
        (4, Some(log_state(49, false)))
    );
}

#[test]
fn a_record_counts_as_synced_only_after_a_sync() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    let first = journal.put(log_key(0), log_state(1, true)).unwrap();
    assert!(!journal.is_synced(first));
    journal.sync().unwrap();
    let second = journal.put(log_key(0), log_state(2, true)).unwrap();
    assert!(journal.is_synced(first) && !journal.is_synced(second));
}

/// Regression: a process recorded a log's removal in the journal, and was killed before it synced
/// the journal. The next process created the log again. A power failure then undid the removal, so
/// the journal showed the old log's end offset, and the new log seemed to have lost records.
#[test]
fn records_of_a_killed_process_count_as_unsynced() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    journal.put(log_key(0), log_state(20, false)).unwrap();
    journal.remove(log_key(0)).unwrap();
    drop(journal);
    let journal = open_journal(dir.path());
    let removal = journal.lock().last_removal;
    assert!(!journal.is_synced(removal));
    journal.sync_removals().unwrap();
    assert!(journal.is_synced(removal));
}

#[test]
fn live_bytes_accounts_for_new_renamed_and_removed_logs() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    for partition in 0..3 {
        journal
            .put(log_key(partition), log_state(1, false))
            .unwrap();
    }
    let renamed = LogState {
        topic: Arc::from("a-longer-name"),
        ..log_state(2, false)
    };
    journal.put(log_key(1), renamed).unwrap();
    for partition in [2, 2, 9] {
        journal.remove(log_key(partition)).unwrap();
    }
    let counted = journal.lock().live_bytes;
    assert_eq!(counted, open_journal(dir.path()).lock().live_bytes);
}

#[test]
fn a_rewrite_shrinks_the_journal_and_keeps_its_state() {
    let dir = tempfile::tempdir().unwrap();
    let journal = open_journal(dir.path());
    let size = || {
        read_all(&StdFs, &dir.path().join(FILE_NAME), 1 << 30)
            .unwrap()
            .len()
    };
    for end in 0..20_000 {
        journal
            .put(log_key(end % 7), log_state(end, false))
            .unwrap();
    }
    assert!(journal.is_compaction_due());
    let large = size();
    journal.compact().unwrap();
    assert!(!journal.is_compaction_due() && size() < large / 100);
    let number = journal.put(log_key(100), log_state(1, true)).unwrap();
    journal.sync().unwrap();
    assert!(journal.is_synced(number));
    let before = journal.logs();
    drop(journal);
    assert_eq!(open_journal(dir.path()).logs(), before);
}

/// Records that another thread appends during a rewrite must reach the new file.
#[test]
fn records_appended_during_a_rewrite_are_not_lost() {
    let dir = tempfile::tempdir().unwrap();
    let journal = Arc::new(open_journal(dir.path()));
    for end in 0..3000 {
        journal
            .put(log_key(end % 500), log_state(end, false))
            .unwrap();
    }
    let putter = {
        let journal = Arc::clone(&journal);
        std::thread::spawn(move || {
            for end in 0..2000 {
                journal
                    .put(log_key(1000 + end % 300), log_state(end, true))
                    .unwrap();
            }
        })
    };
    for _ in 0..5 {
        journal.compact().unwrap();
    }
    putter.join().unwrap();
    let before = journal.logs();
    assert_eq!(before.len(), 800);
    drop(journal);
    assert_eq!(open_journal(dir.path()).logs(), before);
}

#[test]
fn a_foreign_file_or_newer_format_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let fs: Arc<dyn Fs> = Arc::new(StdFs);
    let path = dir.path().join(FILE_NAME);
    crate::fs::replace(&StdFs, &path, b"certainly not a journal").unwrap();
    assert!(matches!(
        Journal::open(&fs, dir.path()),
        Err(JournalError::NotAJournal { .. })
    ));
    let mut newer = Vec::from(*b"ottlaPJ\n");
    newer.extend(9_u32.to_le_bytes());
    newer.extend(crc32fast::hash(&newer).to_le_bytes());
    crate::fs::replace(&StdFs, &path, &newer).unwrap();
    let error = Journal::open(&fs, dir.path()).unwrap_err();
    assert!(matches!(error, JournalError::Newer { found: 9, .. }));
}

fn any_entry() -> impl Strategy<Value = Entry> {
    (any::<u32>(), 0..u32::MAX, any::<bool>(), 0..4_u8).prop_map(|(partition, end, dirty, kind)| {
        if kind == 0 {
            Entry::Removed(log_key(partition))
        } else {
            Entry::Put(log_key(partition), log_state(end, dirty))
        }
    })
}

proptest! {
    /// Invariant S6: if the journal is truncated or a byte is corrupted, decoding returns a prefix
    /// of the original records.
    #[test]
    fn a_damaged_journal_decodes_to_a_prefix_of_its_records(
        entries in prop::collection::vec(any_entry(), 1..12),
        at in any::<prop::sample::Index>(),
        flip in 0..=255_u8,
    ) {
        let bytes = encode_journal(&entries);
        let at = format::HEADER_BYTES + at.index(bytes.len() - format::HEADER_BYTES);
        let mut damaged = bytes.clone();
        if flip == 0 { damaged.truncate(at) } else { damaged[at] ^= flip }
        let found: Vec<_> = Records::new(decode_header(&damaged).unwrap()).collect();
        prop_assert_eq!(&found[..], &entries[..found.len()]);
        prop_assert!(found.len() < entries.len() || flip == 0);
    }

    #[test]
    fn decoding_arbitrary_bytes_does_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = decode_header(&bytes);
        let _ = Records::new(&bytes).count();
    }
}
