//! Tests startup with a truncated, torn or damaged log. The node must either recover a prefix that
//! contains everything synced, or refuse to start. It must never panic or start with a different
//! history.

use std::path::Path;

use crate::common::{
    CommandRecorder, FIRST_SEGMENT_PATH, config, create_single_node_quorum, erase_synced_position,
    read_first_segment, runtime_with_paused_clock, try_start_on_disk, wait_until_leader,
};
use ottla_raft::inspect::{self, Item, Payload};
use ottla_raft::{Raft, StartError};
use ottla_sim_disk::SimDisk;
use ottla_sim_disk::rng::Rng;

/// A disk with a one-segment log, together with that segment's bytes and the commands in it.
struct SingleSegmentLogFixture {
    disk: SimDisk,
    segment: Vec<u8>,
    commands: Vec<Vec<u8>>,
    /// For each command, the byte position in `segment` at which its frame ends, not counting the
    /// frame's padding.
    ends: Vec<usize>,
    /// The byte position in `segment` at which the last frame ends, including its padding.
    end: usize,
}

async fn write_log(count: usize) -> SingleSegmentLogFixture {
    let disk = SimDisk::new();
    let (raft, journal) = create_single_node_quorum(&disk, config()).await;
    for n in 0..count {
        let mut command = format!("command {n} ").into_bytes();
        command.resize(command.len() + n * 7 % 90, b'x');
        raft.propose(command).await.unwrap();
    }
    raft.shutdown().await;
    erase_synced_position(&disk);
    let segment = read_first_segment(&disk);
    let mut ends = Vec::new();
    let mut end = 0;
    for frame in inspect::segment(&segment) {
        let frame = frame.unwrap();
        end = usize::try_from(frame.position + frame.size).unwrap();
        if let Item::Entry {
            payload: Payload::Command(_),
            ..
        } = frame.item
        {
            // Compute where the frame's body ends. `frame.size` would include padding, so read the
            // body's size from bytes 8..12 of the 32-byte frame header.
            let position = usize::try_from(frame.position).unwrap();
            let size = segment[position + 8..position + 12].try_into().unwrap();
            ends.push(position + 32 + usize::try_from(u32::from_le_bytes(size)).unwrap());
        }
    }
    assert_eq!(ends.len(), count);
    SingleSegmentLogFixture {
        disk,
        segment,
        commands: journal.commands(),
        ends,
        end,
    }
}

impl SingleSegmentLogFixture {
    /// Starts a node on a copy of the disk whose segment has been replaced with `content`.
    async fn start_node_with_replaced_segment(
        &self,
        content: Vec<u8>,
    ) -> Result<(SimDisk, Raft, CommandRecorder), StartError> {
        let disk = self.disk.fork();
        disk.plant(Path::new(FIRST_SEGMENT_PATH), content);
        let (raft, journal) = try_start_on_disk(&disk).await?;
        Ok((disk, raft, journal))
    }

    /// Counts the commands that end before the first byte at which `content` differs from the
    /// original segment.
    fn intact_command_count(&self, content: &[u8]) -> usize {
        let same = content
            .iter()
            .zip(&self.segment)
            .take_while(|(a, b)| a == b)
            .count();
        self.ends.iter().filter(|end| **end <= same).count()
    }
}

/// Invariant S6, applied to the quorum's log: wherever a write is torn, the log opens with all
/// complete frames before the tear. The log then accepts new commands, and keeps them across
/// another restart.
#[test]
fn a_log_cut_at_any_byte_of_its_tail_opens_with_every_whole_frame() {
    runtime_with_paused_clock().block_on(async {
        let written = write_log(16).await;
        let from = written.ends[8];
        let mut rng = Rng::new(1);
        for cut in from..=written.end {
            let mut content = written.segment.clone();
            content[cut..].fill(0);
            if cut % 3 == 0 {
                // Put random bytes after the cut, because some disks leave garbage instead of zeros
                // after an interrupted write.
                let garbage = cut..(cut + 40).min(content.len());
                content[garbage].fill_with(|| u8::try_from(rng.below(256)).unwrap());
            }
            let whole = written.intact_command_count(&content);
            let (disk, raft, journal) = written
                .start_node_with_replaced_segment(content)
                .await
                .unwrap();
            wait_until_leader(&raft).await;
            assert_eq!(
                journal.commands(),
                written.commands[..whole],
                "cut at {cut}"
            );
            if cut % 5 == 0 {
                raft.propose(b"after".to_vec()).await.unwrap();
                raft.shutdown().await;
                disk.crash(cut as u64);
                let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
                wait_until_leader(&raft).await;
                let commands = journal.commands();
                assert_eq!(commands.len(), whole + 1, "cut at {cut}");
                assert_eq!(commands.last().unwrap(), b"after");
            } else {
                raft.shutdown().await;
            }
        }
    });
}

/// A node refuses to start if a synced frame is damaged, with two exceptions. Damage to a frame's
/// padding is ignored. Damage in the last write looks like a torn write, because the fixture
/// (`write_log`) erases the evidence that this write was synced.
#[test]
fn a_damaged_byte_in_a_synced_frame_prevents_startup() {
    runtime_with_paused_clock().block_on(async {
        let written = write_log(12).await;
        // Find the position at which the last write starts. It is in the last frame's `durable`
        // field, which tells how much of the segment had been synced when that frame was written.
        let frames: Vec<_> = inspect::segment(&written.segment)
            .map(Result::unwrap)
            .collect();
        let last_group = frames.last().unwrap().durable;
        let last_group = usize::try_from(last_group).unwrap();
        assert!(last_group > written.ends[10]);
        for position in 0..written.end {
            let mut content = written.segment.clone();
            content[position] ^= 0x10;
            match written.start_node_with_replaced_segment(content).await {
                Err(StartError::Corrupt { .. }) if position < last_group => {}
                Ok((_, raft, journal)) => {
                    let commands = journal.commands();
                    assert!(
                        written.commands.starts_with(&commands),
                        "damage at {position}"
                    );
                    // The node has started, which is correct only if the damaged byte is padding or
                    // belongs to the last write. This test assumes that any byte that was zero
                    // before the damage is padding.
                    let is_padding = written.segment[position] == 0;
                    assert!(is_padding || position >= last_group, "damage at {position}");
                    raft.shutdown().await;
                }
                Err(error) => panic!("damage at {position}: {error}"),
            }
        }
    });
}

#[test]
fn a_missing_segment_in_the_middle_is_refused() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        for _ in 0..300 {
            raft.propose(vec![b'x'; 900]).await.unwrap();
        }
        raft.shutdown().await;
        disk.kill();
        let fs = disk.mount();
        let names = fs.list(Path::new("/q/log")).unwrap();
        assert!(names.len() > 4, "{names:?}");
        fs.remove(Path::new("/q/log/00000000000000000002.log"))
            .unwrap();
        assert!(matches!(
            try_start_on_disk(&disk).await,
            Err(StartError::Corrupt { .. })
        ));
    });
}

/// Regression: the first segment had lost its last frame, and the second segment held only one
/// write. Recovery mistook the gap for a torn write at the end of the log, and zeroed the whole
/// second segment.
#[test]
fn a_full_segment_that_lost_its_last_frame_prevents_startup() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        for _ in 0..80 {
            raft.propose(vec![b'x'; 900]).await.unwrap();
        }
        raft.shutdown().await;
        disk.kill();
        erase_synced_position(&disk);
        let second = Path::new("/q/log/00000000000000000002.log");
        let mut content = disk.read(second).unwrap();
        let later = inspect::segment(&content)
            .map(Result::unwrap)
            .find(|frame| frame.durable > 0)
            .unwrap();
        let end_of_group = usize::try_from(later.position).unwrap();
        content[end_of_group..].fill(0);
        disk.plant(second, content.clone());
        let (raft, _) = try_start_on_disk(&disk.fork()).await.unwrap();
        raft.shutdown().await;

        let mut first = read_first_segment(&disk);
        let last = inspect::segment(&first).last().unwrap().unwrap();
        let last = usize::try_from(last.position).unwrap();
        first[last..].fill(0);
        disk.plant(Path::new(FIRST_SEGMENT_PATH), first);
        assert!(matches!(
            try_start_on_disk(&disk).await,
            Err(StartError::Corrupt { .. })
        ));
        assert_eq!(disk.read(second).unwrap(), content);
    });
}

#[test]
fn a_newer_format_is_refused_and_left_alone() {
    runtime_with_paused_clock().block_on(async {
        let written = write_log(2).await;
        let mut content = written.segment.clone();
        let header: Vec<u8> = content[..32].to_vec();
        let body = usize::from(header[8]);
        content[4] = 2;
        let mut sum = crc32fast::Hasher::new();
        sum.update(&content[..28]);
        sum.update(&content[32..32 + body]);
        content[28..32].copy_from_slice(&sum.finalize().to_le_bytes());
        let before = content.clone();
        let disk = written.disk.fork();
        disk.plant(Path::new(FIRST_SEGMENT_PATH), content);
        let refused = try_start_on_disk(&disk).await;
        assert!(matches!(
            refused,
            Err(StartError::NewerFormat {
                found: 2,
                known: 1,
                ..
            })
        ));
        assert_eq!(read_first_segment(&disk), before);
    });
}

#[test]
fn a_snapshot_damaged_or_truncated_at_any_byte_prevents_startup() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let mut config = config();
        config.snapshot_every = 5;
        let (raft, _) = create_single_node_quorum(&disk, config).await;
        for _ in 0..6 {
            raft.propose(b"command".to_vec()).await.unwrap();
        }
        tokio::time::sleep(std::time::Duration::from_secs(1)).await;
        raft.shutdown().await;
        let dir = Path::new("/q/snapshots");
        disk.kill();
        let name = disk.mount().list(dir).unwrap().pop().unwrap();
        let path = dir.join(name);
        let whole = disk.read(&path).unwrap();
        for position in 0..whole.len() {
            let disk = disk.fork();
            let mut content = whole.clone();
            content[position] ^= 1;
            disk.plant(&path, content);
            let refused = try_start_on_disk(&disk).await;
            assert!(
                matches!(refused, Err(StartError::Corrupt { .. })),
                "damage at {position}"
            );
        }
        for size in 0..whole.len() {
            let disk = disk.fork();
            disk.plant(&path, whole[..size].to_vec());
            assert!(
                matches!(
                    try_start_on_disk(&disk).await,
                    Err(StartError::Corrupt { .. })
                ),
                "cut at {size}"
            );
        }
        let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
        wait_until_leader(&raft).await;
        assert_eq!(journal.commands().len(), 6);
    });
}
