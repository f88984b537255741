//! Tests that damage to synced files is detected, and that a single-node quorum then either
//! recovers every entry or refuses to start.

use std::path::Path;

use crate::common::{
    CommandRecorder, FIRST_SEGMENT_PATH, NODE, config, create_single_node_quorum,
    read_first_segment, runtime_with_paused_clock, single_node_membership, snapshot_and_purge,
    try_start_on_disk, wait_until_leader,
};
use ottla_raft::inspect::{self, Item};
use ottla_raft::{NodeId, Raft, Remains, StartError, StateMachine};
use ottla_sim_disk::SimDisk;

const DIR: &str = "/q";
const COMMAND_COUNT: u8 = 6;

/// Returns the disk of a node that committed `COMMAND_COUNT` commands and was then killed. With
/// `is_purged`, a snapshot has replaced the first half of the commands.
async fn disk_with_commands(is_purged: bool) -> SimDisk {
    let disk = SimDisk::new();
    let (raft, _) = create_single_node_quorum(&disk, config()).await;
    for n in 0..COMMAND_COUNT {
        if is_purged && n == COMMAND_COUNT / 2 {
            snapshot_and_purge(&raft).await;
        }
        raft.propose(vec![n; 100]).await.unwrap();
    }
    let killed = disk.fork();
    raft.shutdown().await;
    killed
}

fn is_damaged(disk: &SimDisk) -> bool {
    let problems = inspect::verify(&disk.mount(), Path::new(DIR));
    matches!(problems[..], [StartError::Corrupt { .. }, ..])
}

/// Calls `Raft::salvage` on the damaged `disk`, and returns whether the disk was repaired. A
/// repaired disk must have all commands. An unrepaired disk must still be reported as damaged.
async fn try_repair_disk_and_verify_outcome(disk: &SimDisk) -> bool {
    assert!(is_damaged(disk));
    assert!(matches!(
        try_start_on_disk(&disk.fork()).await,
        Err(StartError::Corrupt { .. })
    ));
    assert!(!Raft::salvage(&disk.mount(), Path::new(DIR), NodeId(2)).unwrap());
    let is_salvaged = Raft::salvage(&disk.mount(), Path::new(DIR), NODE).unwrap();
    assert_eq!(is_damaged(disk), !is_salvaged);
    if is_salvaged {
        disk.crash(1);
        let (raft, journal) = try_start_on_disk(disk).await.unwrap();
        wait_until_leader(&raft).await;
        let all: Vec<_> = (0..COMMAND_COUNT).map(|n| vec![n; 100]).collect();
        assert_eq!(journal.commands(), all);
        raft.propose(b"after".to_vec()).await.unwrap();
        raft.shutdown().await;
        assert!(!is_damaged(disk));
    }
    is_salvaged
}

fn copy_disk_replacing_first_segment(disk: &SimDisk, content: Vec<u8>) -> SimDisk {
    let disk = disk.fork();
    disk.plant(Path::new(FIRST_SEGMENT_PATH), content);
    disk
}

#[test]
fn a_log_with_a_damaged_frame_is_repairable_unless_the_frame_is_an_entry_after_the_snapshot() {
    runtime_with_paused_clock().block_on(async {
        for is_purged in [false, true] {
            let disk = disk_with_commands(is_purged).await;
            assert!(!is_damaged(&disk));
            let whole = read_first_segment(&disk);
            let frames: Vec<_> = inspect::segment(&whole).map(Result::unwrap).collect();
            let covered = frames.iter().find_map(|frame| match frame.item {
                Item::Purge(index) => Some(index),
                _ => None,
            });
            assert_eq!(covered.is_some(), is_purged);
            for frame in frames {
                let mut content = whole.clone();
                content[usize::try_from(frame.position).unwrap() + 33] ^= 4;
                let is_needed =
                    matches!(frame.item, Item::Entry { index, .. } if Some(index) > covered);
                let disk = copy_disk_replacing_first_segment(&disk, content);
                assert_eq!(
                    try_repair_disk_and_verify_outcome(&disk).await,
                    !is_needed,
                    "{frame:?}"
                );
            }
        }
    });
}

/// Regression: a log that had lost its end looked like an intact shorter log, so the node started
/// with outdated metadata.
#[test]
fn a_log_whose_end_is_zeroed_cut_or_removed_is_refused() {
    runtime_with_paused_clock().block_on(async {
        let disk = disk_with_commands(true).await;
        let whole = read_first_segment(&disk);
        let frames: Vec<_> = inspect::segment(&whole).map(Result::unwrap).collect();
        let is_entry = |item: &Item| matches!(item, Item::Entry { .. });
        let last_entry = frames.iter().rposition(|it| is_entry(&it.item)).unwrap();
        for (at, frame) in frames.iter().enumerate() {
            // If the file is truncated after the last entry, it loses only the record of the commit
            // index, so the log can be salvaged.
            let is_whole = at > last_entry;
            let mut content = whole[..usize::try_from(frame.position).unwrap()].to_vec();
            let cut = copy_disk_replacing_first_segment(&disk, content.clone());
            assert_eq!(
                try_repair_disk_and_verify_outcome(&cut).await,
                is_whole,
                "{frame:?}"
            );
            content.resize(whole.len(), 0);
            let zeroed = copy_disk_replacing_first_segment(&disk, content);
            assert_eq!(
                try_repair_disk_and_verify_outcome(&zeroed).await,
                is_whole,
                "{frame:?}"
            );
        }
        disk.mount().remove(Path::new(FIRST_SEGMENT_PATH)).unwrap();
        assert!(!try_repair_disk_and_verify_outcome(&disk).await);
    });
}

/// Regression: a node with a purged log and a missing snapshot started with an empty state.
#[test]
fn a_lost_snapshot_is_rebuilt_if_the_segments_still_have_its_entries() {
    runtime_with_paused_clock().block_on(async {
        let disk = disk_with_commands(true).await;
        let dir = Path::new("/q/snapshots");
        let path = dir.join(disk.mount().list(dir).unwrap().pop().unwrap());
        let cut = disk.fork();
        cut.plant(&path, b"OTRS".to_vec());
        assert!(try_repair_disk_and_verify_outcome(&cut).await);
        disk.mount().remove(&path).unwrap();
        disk.mount().sync_dir(dir).unwrap();
        let mut content = read_first_segment(&disk);
        content[..512].fill(0);
        assert!(
            !try_repair_disk_and_verify_outcome(&copy_disk_replacing_first_segment(&disk, content))
                .await
        );
        assert!(try_repair_disk_and_verify_outcome(&disk).await);
    });
}

#[test]
fn a_node_starts_uninitialized_after_its_files_are_renamed_to_backups() {
    runtime_with_paused_clock().block_on(async {
        let disk = disk_with_commands(true).await;
        let before = read_first_segment(&disk);
        Raft::set_aside(&disk.mount(), Path::new(DIR)).unwrap();
        disk.crash(1);
        let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
        assert!(!raft.is_initialized().await.unwrap());
        assert!(journal.commands().is_empty());
        let kept = format!("{FIRST_SEGMENT_PATH}.aside");
        assert_eq!(disk.read(Path::new(&kept)).unwrap(), before);
    });
}

/// Creates a new quorum from the readable state on `disk`. Returns the description of what was read
/// from the old quorum's files.
fn recover_quorum(disk: &SimDisk) -> std::io::Result<Remains> {
    let fs = disk.mount();
    let dir = Path::new(DIR);
    let mut journal = CommandRecorder::default();
    let remains = Remains::read(&fs, dir, &mut journal).unwrap();
    remains.begin_anew(
        &fs,
        dir,
        NODE,
        single_node_membership()[&NODE].clone(),
        &journal.snapshot(),
    )?;
    Ok(remains)
}

#[test]
fn quorum_recovery_keeps_the_intact_entries_despite_a_power_failure_at_any_step() {
    runtime_with_paused_clock().block_on(async {
        for is_purged in [false, true] {
            let disk = disk_with_commands(is_purged).await;
            let mut content = read_first_segment(&disk);
            let fifth = content.windows(100).position(|bytes| bytes == [4; 100]);
            content[fifth.unwrap()] ^= 1;
            let damaged = copy_disk_replacing_first_segment(&disk, content);
            for changes in 0.. {
                let disk = damaged.fork();
                disk.crash_in(changes, changes);
                let first = recover_quorum(&disk);
                disk.call_off_crash();
                if first.is_err() {
                    recover_quorum(&disk).unwrap();
                }
                disk.crash(changes);
                let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
                wait_until_leader(&raft).await;
                assert!(raft.metrics().term.0 > 1_000_000);
                let intact: Vec<_> = (0..4).map(|n| vec![n; 100]).collect();
                assert_eq!(journal.commands(), intact);
                raft.shutdown().await;
                if let Ok(remains) = first {
                    assert_eq!(remains.lost_count, 2);
                    assert!(changes > 5);
                    break;
                }
            }
        }
    });
}
