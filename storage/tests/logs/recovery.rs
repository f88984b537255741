//! Tests of opening a log after a crash, with truncated files, missing indexes, damage and leftover
//! files.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_sim_disk::SimDisk;
use ottla_storage::OpenError;
use ottla_storage::epoch_cache::EpochEnd;
use ottla_storage::fs::{Fs, OpenMode, StdFs};
use ottla_storage::log::PartitionLog;

use crate::support::*;

const DATA_DIR: &str = "/data";

fn path_in_log_dir(name: &str) -> PathBuf {
    Path::new(DATA_DIR).join(format!("{TOPIC}-0")).join(name)
}

/// Invariant S6: a crash may lose any part of the last segment's unsynced tail. The recovered log
/// must be a prefix of the appended records, and must include all flushed records.
#[test]
fn recovery_keeps_flushed_records_wherever_the_unsynced_tail_is_torn() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 17);
    append(&mut log, epoch(1), producer_batch(5, 0, &["p"], 1_000_000)).unwrap();
    log.request_flush();
    bench.dir.run_pending();
    let flushed = log.flushed_end().get();
    let base = log.view().active_base();
    let name = format!("{:020}.log", base.get());
    let synced = disk.read(&path_in_log_dir(&name)).unwrap().len();
    append_many(&mut log, 3);
    append(
        &mut log,
        epoch(2),
        producer_batch(5, 1, &["q", "r"], 1_000_000),
    )
    .unwrap();
    let expected = contents(&log);
    assert_eq!(log.view().active_base(), base, "all of it in one segment");
    disk.kill();
    let whole = disk.read(&path_in_log_dir(&name)).unwrap();
    for cut in synced..=whole.len() {
        for filler in [None, Some(0_u8), Some(0xa5)] {
            let copy = disk.fork();
            let mut bytes = whole[..cut].to_vec();
            if let Some(filler) = filler {
                bytes.resize(whole.len(), filler);
            }
            copy.plant(&path_in_log_dir(&name), bytes);
            let bench = start(Arc::new(copy.mount()), Path::new(DATA_DIR)).unwrap();
            assert!(matches!(
                bench.create(key(0), &config),
                Err(OpenError::Unrecovered)
            ));
            bench.recover(&config);
            let log = bench.create(key(0), &config).unwrap();
            let end = log.log_end().get();
            assert!(end >= flushed, "cut {cut}");
            assert_eq!(
                contents(&log),
                expected[..usize::try_from(end).unwrap()],
                "cut {cut}"
            );
            assert_eq!(
                log.flushed_end(),
                log.log_end(),
                "what recovery found it has synced"
            );
            let producer = log
                .producers()
                .get(ottla_storage::ProducerId::from_wire(5).unwrap());
            let last = producer.unwrap().last_batch().unwrap().last_offset.get();
            assert_eq!(last, if end > 22 { 22 } else { 17 }, "cut {cut}");
        }
    }
}

/// If recovery cuts off a log's tail, the log may lack acknowledged records. `is_in_doubt` must
/// report this, even after another restart.
///
/// Regression: recovery mistook a damaged last record for an unfinished write. The replica then
/// counted as complete, and became the leader without being compared with other replicas.
#[test]
fn a_log_with_a_damaged_tail_stays_marked_as_possibly_incomplete() {
    type Corruption = fn(&mut Vec<u8>, usize);
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    bench.dir.store_doubts();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    let flush = |log: &mut PartitionLog| {
        log.request_flush();
        bench.dir.run_pending();
    };
    append_many(&mut log, 1);
    flush(&mut log);
    let journal = Path::new(DATA_DIR).join("partition-journal");
    let outdated = disk.read(&journal).unwrap();
    append_many(&mut log, 16);
    let segment = path_in_log_dir(&format!("{:020}.log", log.view().active_base().get()));
    let last = disk.read(&segment).unwrap().len();
    append_many(&mut log, 1);
    flush(&mut log);
    disk.kill();
    // Put back the older journal file, which has an earlier recovery point. A power failure can
    // have the same effect, because the journal's later records were not synced.
    disk.plant(&journal, outdated);

    let is_in_doubt = |disk: &SimDisk| {
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        disk.kill();
        let restarted = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        restarted.dir.is_in_doubt(key(0))
    };
    assert!(!is_in_doubt(&disk.fork()));
    let harms: [(&str, Corruption); 8] = [
        ("a record", |bytes, last| bytes[last + 65] ^= 1),
        ("the length", |bytes, last| bytes[last + 10] ^= 1),
        ("the magic", |bytes, last| bytes[last + 16] ^= 1),
        ("a lower offset", |bytes, last| bytes[last + 7] ^= 1),
        ("a lower epoch", |bytes, last| bytes[last + 15] ^= 1),
        ("zeros", |bytes, last| bytes[last..].fill(0)),
        ("a short file", |bytes, last| bytes.truncate(last + 20)),
        ("an empty file", |bytes, _| bytes.clear()),
    ];
    let mut unnoticed = Vec::new();
    for (what, harm) in harms {
        let copy = disk.fork();
        let mut bytes = copy.read(&segment).unwrap();
        harm(&mut bytes, last);
        copy.plant(&segment, bytes);
        unnoticed.extend((!is_in_doubt(&copy)).then_some(what));
    }
    disk.lose(&segment);
    unnoticed.extend((!is_in_doubt(&disk)).then_some("a missing file"));
    assert_eq!(unnoticed, [""; 0]);
}

/// Invariant S8: indexes and producer snapshots are derived from the segments, so losing them
/// changes no result of a read or a lookup.
#[test]
fn losing_indexes_or_producer_snapshots_changes_no_query_result() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append(
        &mut log,
        epoch(1),
        producer_batch(5, 0, &["p", "q"], 1_000_000),
    )
    .unwrap();
    append_many(&mut log, 50);
    let answers = |log: &PartitionLog| {
        let view = log.view();
        let times: Vec<_> = (999_999..1_000_002)
            .map(|at| {
                view.offset_for_timestamp(
                    ottla_storage::time::WallMillis::from_millis(at),
                    usize::MAX,
                )
                .unwrap()
            })
            .collect();
        let reads: Vec<_> = (0..52)
            .map(|at| {
                view.read(offset(at), read_limits(200))
                    .unwrap()
                    .read_to_vec()
                    .unwrap()
            })
            .collect();
        let epochs = view.end_offset_for(epoch(1));
        (
            times,
            view.max_timestamp(usize::MAX).unwrap(),
            reads,
            epochs,
            log.producers().clone(),
        )
    };
    bench.close(log);
    let log = bench.create(key(0), &config).unwrap();
    let before = answers(&log);
    bench.close(log);
    drop(bench);
    disk.kill();
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    for kinds in [
        &["index"][..],
        &["timeindex"],
        &["snapshot"],
        &["index", "timeindex", "snapshot"],
    ] {
        for damage in ["gone", "empty", "odd", "noise"] {
            let copy = disk.fork();
            let fs: Arc<dyn Fs> = Arc::new(copy.mount());
            for entry in fs.list(&path_in_log_dir("")).unwrap() {
                let Some((_, extension)) = entry.name.rsplit_once('.') else {
                    continue;
                };
                if !kinds.contains(&extension) {
                    continue;
                }
                let path = path_in_log_dir(&entry.name);
                match damage {
                    "gone" => fs.remove(&path).unwrap(),
                    "empty" => copy.plant(&path, Vec::new()),
                    "odd" => copy.plant(&path, vec![0; 7]),
                    _ => copy.plant(&path, vec![0x77; 96]),
                }
            }
            let bench = start(fs, Path::new(DATA_DIR)).unwrap();
            let log = bench.create(key(0), &config).unwrap();
            assert!(answers(&log) == before, "{kinds:?} {damage}");
        }
    }
    drop(fs);
}

/// A producer snapshot in Kafka's format, with `count` producers that have each sent one record.
fn encode_producer_snapshot(count: i32) -> Vec<u8> {
    let mut body = count.to_be_bytes().to_vec();
    for id in 0..i64::from(count) {
        body.extend(id.to_be_bytes());
        // Epoch, last sequence, last offset, offset delta.
        body.extend([0; 2 + 4 + 8 + 4]);
        body.extend(1_000_000_i64.to_be_bytes());
        // The coordinator epoch and the first offset of the open transaction. Both are -1, which
        // means none.
        body.extend([0xff; 4 + 8]);
    }
    let mut bytes = vec![0, 1];
    bytes.extend(crc32c::crc32c(&body).to_be_bytes());
    bytes.extend(body);
    bytes
}

/// Regression: a log whose producer snapshot exceeded 64 MiB could not be opened. With 17 new
/// producers per second, a snapshot reaches that size in a day. The test also checks that a damaged
/// snapshot of that size is skipped.
#[test]
fn a_producer_snapshot_larger_than_64_mib_is_loaded() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append(&mut log, epoch(1), producer_batch(5, 0, &["p"], 1_000_000)).unwrap();
    append_many(&mut log, 20);
    bench.close(log);
    let newest = path_in_log_dir(&format!("{:020}.snapshot", 21));
    let many = 1_458_889;
    for (bytes, known) in [
        (
            encode_producer_snapshot(many),
            usize::try_from(many).unwrap(),
        ),
        (vec![0; (64 << 20) + 1], 1),
    ] {
        disk.plant(&newest, bytes.clone());
        let mut log = bench.create(key(0), &config).unwrap();
        assert_eq!(log.producers().len(), known);
        append_many(&mut log, 5);
        disk.plant(&newest, bytes);
        log.truncate_to(offset(21), arrival().now).unwrap();
        bench.dir.run_pending();
        assert!(log.is_ready() && bench.dir.failure().is_none());
        assert_eq!(log.producers().len(), known);
        bench.close(log);
    }
}

/// Regression: each clean shutdown wrote a full producer snapshot, and the snapshots of earlier
/// shutdowns were never removed.
#[test]
fn old_producer_snapshots_are_removed() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    for _ in 0..5 {
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 7);
        bench.close(log);
    }
    let log = bench.create(key(0), &config).unwrap();
    let files = bench.files();
    let count = |suffix: &str| files.iter().filter(|name| name.ends_with(suffix)).count();
    // There is a snapshot at the start of each segment except the first, and one at the log end.
    assert_eq!(count(".snapshot"), count(".log"), "{files:?}");
    bench.close(log);
}

#[test]
fn opening_a_log_installs_swap_files_and_removes_temporary_files() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    let expected = append_many(&mut log, 30);
    bench.close(log);
    drop(bench);
    disk.kill();
    let first = "00000000000000000000.log";
    let bytes = disk.read(&path_in_log_dir(first)).unwrap();
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    fs.rename(
        &path_in_log_dir(first),
        &path_in_log_dir("00000000000000000000.log.swap"),
    )
    .unwrap();
    for name in [
        "00000000000000000011.log.deleted",
        "00000000000000000011.log.cleaned",
        "x.index.tmp",
    ] {
        disk.plant(&path_in_log_dir(name), bytes.clone());
    }
    let bench = start(fs, Path::new(DATA_DIR)).unwrap();
    let log = bench.create(key(0), &config).unwrap();
    assert_eq!(contents(&log), expected);
    let odd = |name: &String| {
        [".swap", ".deleted", ".cleaned", ".tmp"]
            .iter()
            .any(|s| name.ends_with(s))
    };
    assert!(!bench.files().iter().any(odd));
}

/// Recovery must not truncate the log at a damaged record that had been synced. Otherwise new
/// records would reuse acknowledged offsets.
#[test]
fn recovery_reports_damaged_synced_records_as_lost_instead_of_truncating() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 5);
    bench.settle();
    append_many(&mut log, 1);
    disk.kill();
    let name = path_in_log_dir("00000000000000000000.log");
    let mut bytes = disk.read(&name).unwrap();
    bytes[100] ^= 1;
    disk.plant(&name, bytes);
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    bench.recover(&config);
    let log = bench.create(key(0), &config).unwrap();
    assert_eq!(log.log_end(), offset(6));
    assert_eq!(
        log.view().holes().collect::<Vec<_>>(),
        [offset(1)..offset(2)]
    );
}

#[test]
fn a_log_needs_recovery_if_its_directory_or_journal_entry_is_missing() {
    let root = tempfile::tempdir().unwrap();
    let config = small_config();
    let bench = start(Arc::new(StdFs), root.path()).unwrap();
    let mut log = bench.create(key(0), &config).unwrap();
    let expected = append_many(&mut log, 30);
    bench.close(log);
    let other = bench.create(key(1), &config).unwrap();
    bench.close(other);
    bench.dir.stop(7).unwrap();
    StdFs.remove(&root.path().join("orders-1")).unwrap();
    let bench = start(Arc::new(StdFs), root.path()).unwrap();
    assert_eq!(bench.dir.clean_broker_epoch(), None);
    assert_eq!(bench.dir.unrecovered(), [key(1)]);
    assert!(bench.create(key(1), &config).is_err());
    drop(bench);
    StdFs
        .remove(&root.path().join("partition-journal"))
        .unwrap();
    let bench = start(Arc::new(StdFs), root.path()).unwrap();
    assert_eq!(
        bench.dir.clean_broker_epoch(),
        None,
        "the marker is gone after one start"
    );
    assert_eq!(bench.dir.unrecovered(), [key(0)]);
    bench.recover(&config);
    let log = bench.create(key(0), &config).unwrap();
    assert_eq!(contents(&log), expected);
}

#[test]
fn a_log_keeps_its_records_wherever_the_journal_is_truncated() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 12);
    bench.close(log);
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 3);
    let expected = contents(&log);
    disk.kill();
    let journal = Path::new(DATA_DIR).join("partition-journal");
    let whole = disk.read(&journal).unwrap();
    for cut in 0..whole.len() {
        let copy = disk.fork();
        copy.plant(&journal, whole[..cut].to_vec());
        let bench = start(Arc::new(copy.mount()), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        let log = bench.create(key(0), &config).unwrap();
        assert_eq!(contents(&log), expected, "cut {cut}");
    }
}

/// Even a cleanly closed log gets a recovery scan if its active segment no longer has the size that
/// was recorded at closing. That can happen if an operator has copied only some of the files.
#[test]
fn a_cleanly_closed_log_gets_a_recovery_scan_if_its_segment_file_has_grown() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    let mut expected = append_many(&mut log, 4);
    bench.close(log);
    disk.kill();
    let name = path_in_log_dir("00000000000000000000.log");
    let mut bytes = disk.read(&name).unwrap();
    bytes.extend(replicated_batch(offset(4), epoch(1), &["late"]));
    bytes.extend([0; 40]);
    disk.plant(&name, bytes);
    let fs: Arc<dyn Fs> = Arc::new(disk.mount());
    let bench = start(Arc::clone(&fs), Path::new(DATA_DIR)).unwrap();
    let log = bench.create(key(0), &config).unwrap();
    expected.push((4, "late".to_owned()));
    assert_eq!(contents(&log), expected);
    let size = fs.open(&name, OpenMode::Read).unwrap().stat().unwrap().len;
    assert_eq!(size, log.view().size_bytes());
}

const EPOCH_CHECKPOINT_FILE: &str = "leader-epoch-checkpoint";

/// Appends 17 records in each of the leader epochs 1 to 3, so that the epoch changes in
/// mid-segment. Calls `each` after every append.
fn append_in_three_epochs(log: &mut PartitionLog, mut each: impl FnMut(&mut PartitionLog)) {
    for leader in 1..=3 {
        for _ in 0..17 {
            append_values(log, epoch(leader), &["a value of some length"]);
            each(log);
        }
    }
}

/// The end offsets of the leader epochs 0 to 4. Followers use them to decide where to truncate, so
/// recovery must not change them.
fn epoch_end_offsets(log: &PartitionLog) -> Vec<Option<EpochEnd>> {
    let ends = 0..5;
    ends.map(|leader| log.view().end_offset_for(epoch(leader)))
        .collect()
}

/// Regression (invariant R6): a recovery scan that began in the middle of an older leader epoch
/// recorded that point as the epoch's start offset. The previous epoch then seemed to end too late,
/// so a follower with diverging records was not told to truncate.
#[test]
fn a_recovery_scan_keeps_the_start_offsets_of_leader_epochs() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append_in_three_epochs(&mut log, |log| {
        log.request_flush();
        bench.dir.run_pending();
        let expected = epoch_end_offsets(log);
        let copy = disk.fork();
        copy.kill();
        let bench = start(Arc::new(copy.mount()), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        let recovered = bench.create(key(0), &config).unwrap();
        assert_eq!(recovered.log_end(), log.log_end());
        assert_eq!(
            epoch_end_offsets(&recovered),
            expected,
            "at {}",
            log.log_end()
        );
    });
}

/// Invariants S8 and R6: if `leader-epoch-checkpoint` is missing or damaged, the log rebuilds its
/// leader epochs from the batch headers.
#[test]
fn a_lost_leader_epoch_checkpoint_is_rebuilt_from_the_batches() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append_in_three_epochs(&mut log, |_| {});
    let expected = epoch_end_offsets(&log);
    log.request_flush();
    bench.dir.run_pending();
    let crashed = disk.fork();
    bench.close(log);
    let written = disk.read(&path_in_log_dir(EPOCH_CHECKPOINT_FILE));
    for (from, is_clean) in [(&disk, true), (&crashed, false)] {
        from.kill();
        for damage in [None, Some(Vec::new()), Some(b"noise".to_vec())] {
            let copy = from.fork();
            let fs: Arc<dyn Fs> = Arc::new(copy.mount());
            match damage.clone() {
                None => fs.remove(&path_in_log_dir(EPOCH_CHECKPOINT_FILE)).unwrap(),
                Some(bytes) => copy.plant(&path_in_log_dir(EPOCH_CHECKPOINT_FILE), bytes),
            }
            let bench = start(fs, Path::new(DATA_DIR)).unwrap();
            bench.recover(&config);
            let log = bench.create(key(0), &config).unwrap();
            assert_eq!(epoch_end_offsets(&log), expected, "{is_clean} {damage:?}");
            // The checkpoint is rewritten, so the next start need not rebuild the epochs again.
            bench.close(log);
            copy.kill();
            assert_eq!(
                copy.read(&path_in_log_dir(EPOCH_CHECKPOINT_FILE)),
                written,
                "{is_clean} {damage:?}"
            );
        }
    }
}

/// KAFKA-16541: a power failure must not leave a half-written checkpoint, with missing or wrong
/// epochs below the recovery point.
#[test]
fn the_leader_epoch_checkpoint_is_replaced_atomically() {
    let config = small_config();
    let mut crashes = 0;
    for (changes, seed) in (0..20).flat_map(|changes| (0..10).map(move |seed| (changes, seed))) {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 30);
        assert!(log.assign_epoch(epoch(2)));
        append_values(&mut log, epoch(2), &["of the second epoch"]);
        bench.settle();
        assert!(log.assign_epoch(epoch(3)));
        log.request_flush();
        disk.crash_in(changes, seed);
        bench.dir.run_pending();
        disk.call_off_crash();
        crashes += disk.counts().crashes;
        disk.kill();
        let bytes = disk
            .read(&path_in_log_dir("leader-epoch-checkpoint"))
            .unwrap();
        let text = String::from_utf8(bytes).unwrap();
        assert!(
            ["0\n2\n1 0\n2 30\n", "0\n3\n1 0\n2 30\n3 31\n"].contains(&&*text),
            "crash {changes}, seed {seed}: {text:?}"
        );
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        let log = bench.create(key(0), &config).unwrap();
        let end = log.view().end_offset_for(epoch(1)).map(|found| found.end);
        assert_eq!(end, Some(offset(30)), "crash {changes}, seed {seed}");
    }
    assert!(
        crashes >= 30,
        "{crashes} crashes while the file was written"
    );
}

/// KAFKA-6264: an older release or another broker may have written a segment with offsets more than
/// 2^31 above its base offset. The index cannot hold such offsets, but the log must still open.
#[test]
fn a_segment_with_offsets_beyond_31_bits_opens() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    let mut expected = append_many(&mut log, 4);
    bench.close(log);
    disk.kill();
    let name = path_in_log_dir("00000000000000000000.log");
    let mut bytes = disk.read(&name).unwrap();
    let far = i64::from(i32::MAX) + 10;
    for at in far..far + 4 {
        let base = ottla_storage::Offset::from_wire(at).unwrap();
        bytes.extend(replicated_batch(base, epoch(1), &["far"]));
        expected.push((at, "far".to_owned()));
    }
    disk.plant(&name, bytes);
    for is_scanned in [true, false] {
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let mut log = bench.create(key(0), &config).unwrap();
        assert_eq!(contents(&log), expected, "scanned: {is_scanned}");
        let end = log.log_end();
        append_values(&mut log, epoch(1), &["behind"]);
        expected.push((end.get(), "behind".to_owned()));
        assert_eq!(contents(&log), expected, "scanned: {is_scanned}");
        if is_scanned {
            assert_eq!(log.view().active_base(), end, "goes on in a new segment");
        }
        bench.create(key(1), &config).unwrap();
        bench.close(log);
        disk.kill();
    }
}

/// Recovery assumes that all records below the recovery point were synced. If the recovery point
/// advanced without a sync, recovery after a power failure would report unsynced records as lost to
/// damage, or accept torn records without checking them.
#[test]
fn only_a_flush_moves_the_recovery_point() {
    let disk = SimDisk::new();
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    let config = small_config();
    let mut log = bench.create(key(0), &config).unwrap();
    append_many(&mut log, 3);
    log.request_flush();
    bench.dir.run_pending();
    append_many(&mut log, 3);
    // Advancing the log start offset also stores the recovery point, which must not include the
    // three unflushed records.
    log.advance_log_start(offset(1));
    let state = bench.dir.log(key(0)).unwrap();
    assert!(state.recovery_point <= offset(3), "{state:?}");
    disk.crash(1);
    let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
    bench.recover(&config);
    let log = bench.create(key(0), &config).unwrap();
    assert!(log.log_end() >= offset(3));
}

/// KIP-516: a directory with the right name may hold the log of an earlier topic with that name, or
/// files that an operator copied there.
#[test]
fn a_log_with_another_topic_id_is_refused() {
    for is_clean in [true, false] {
        let disk = SimDisk::new();
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        let config = small_config();
        let mut log = bench.create(key(0), &config).unwrap();
        append_many(&mut log, 5);
        if is_clean {
            bench.close(log);
        }
        disk.kill();
        let other = ottla_storage::LogId::new(uuid::Uuid::from_u128(0xdef));
        let text = ottla_storage::partition_metadata::encode(other);
        disk.plant(&path_in_log_dir("partition.metadata"), text.into_bytes());
        let bench = start(Arc::new(disk.mount()), Path::new(DATA_DIR)).unwrap();
        bench.recover(&config);
        let refused = bench.create(key(0), &config).map(drop).unwrap_err();
        let reason = match refused {
            OpenError::LogOffline { source } => source,
            reason => Arc::new(reason),
        };
        assert!(
            matches!(&*reason, OpenError::WrongTopic { found, .. } if *found == other),
            "clean: {is_clean}: {reason}"
        );
        assert!(bench.dir.failure().is_none());
        bench.create(key(1), &config).unwrap();
    }
}
