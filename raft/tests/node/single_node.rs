//! Tests that a single-node quorum elects itself at once, keeps acknowledged commands, and reports
//! failures.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use crate::common::{
    CLUSTER, DIRECTORY_ID, NODE, NoNetwork, config, create_single_node_quorum,
    runtime_with_paused_clock, single_node_membership, try_start, try_start_on_disk,
    wait_until_leader,
};
use ottla_raft::fs::StdFs;
use ottla_raft::{
    InitializeError, IoMode, LogIndex, ProposeError, Raft, RaftConfig, StartError, StateMachine,
};
use ottla_sim_disk::SimDisk;
use tokio::time::Instant;

/// Uses real files and the log's own thread, as in production.
#[tokio::test]
async fn a_single_node_elects_itself_and_reads_its_own_writes() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftConfig::new(CLUSTER, NODE, DIRECTORY_ID);
    let begun = Instant::now();
    let start = || try_start(Arc::new(StdFs), dir.path().to_owned(), config.clone());
    let (raft, journal) = start().await.unwrap();
    let opened = begun.elapsed();
    assert!(!raft.is_initialized().await.unwrap());
    raft.initialize(single_node_membership()).await.unwrap();
    wait_until_leader(&raft).await;
    let ready = begun.elapsed();
    let applied = raft.propose(b"one".to_vec()).await.unwrap();
    assert_eq!(applied.response, 1_usize.to_le_bytes());
    let read = raft.barrier().await.unwrap();
    assert!(read >= applied.index);
    assert_eq!(journal.commands(), [b"one"]);
    let begun = Instant::now();
    for _ in 0..200 {
        raft.propose(b"more".to_vec()).await.unwrap();
    }
    println!(
        "open {opened:?}, leading {ready:?}, 200 proposals {:?}",
        begun.elapsed()
    );
    assert!(matches!(
        raft.initialize(single_node_membership()).await,
        Err(InitializeError::NotEmpty)
    ));
    let metrics = raft.metrics();
    assert_eq!(metrics.leader, Some(NODE));
    assert_eq!(metrics.high_watermark, metrics.log_end);
    assert_eq!(metrics.replicas[&NODE].log_end, Some(metrics.log_end));
    raft.shutdown().await;
    assert!(matches!(
        raft.propose(b"late".to_vec()).await,
        Err(ProposeError::Stopped(_))
    ));
    drop(raft);

    let begun = Instant::now();
    let (raft, journal) = start().await.unwrap();
    wait_until_leader(&raft).await;
    println!("restarted and leading {:?}", begun.elapsed());
    assert_eq!(journal.commands().len(), 201);
    raft.shutdown().await;
}

#[test]
fn each_restart_elects_the_node_in_a_higher_term() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        let mut term = raft.leadership().borrow().term;
        raft.shutdown().await;
        for _ in 0..3 {
            let (raft, _) = try_start_on_disk(&disk).await.unwrap();
            wait_until_leader(&raft).await;
            let next = raft.leadership().borrow().term;
            assert!(next > term);
            term = next;
            raft.shutdown().await;
        }
    });
}

#[test]
fn a_command_above_the_size_limit_is_refused() {
    runtime_with_paused_clock().block_on(async {
        let (raft, _) = create_single_node_quorum(&SimDisk::new(), config()).await;
        let refused = raft.propose(vec![0; 1025]).await;
        assert!(matches!(
            refused,
            Err(ProposeError::TooLarge {
                size: 1025,
                max: 1024
            })
        ));
        raft.propose(vec![0; 1024]).await.unwrap();
        raft.propose(Vec::new()).await.unwrap();
    });
}

#[test]
fn initialization_fails_if_the_node_is_listed_with_another_directory_id() {
    runtime_with_paused_clock().block_on(async {
        let fs = Arc::new(SimDisk::new().mount());
        let (raft, _) = try_start(fs, PathBuf::from("/q"), config()).await.unwrap();
        let mut others = single_node_membership();
        others.get_mut(&NODE).unwrap().directory.0[0] = 9;
        let refused = raft.initialize(others).await;
        assert!(matches!(refused, Err(InitializeError::NotAMember)));
        assert!(!raft.is_initialized().await.unwrap());
    });
}

/// On a full disk, the log uses its preallocated space and then refuses commands. Once space is
/// freed, the log accepts commands again without a restart (design decision 0022).
#[test]
fn commands_are_refused_on_a_full_disk_until_space_is_freed() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, journal) = create_single_node_quorum(&disk, config()).await;
        disk.limit_space(Some(0));
        let mut taken = 0;
        let refused = loop {
            match raft.propose(vec![b'x'; 1000]).await {
                Ok(_) => taken += 1,
                Err(error) => break error,
            }
            assert!(taken < 1000, "the disk never filled up");
        };
        assert!(matches!(refused, ProposeError::DiskFull), "{refused}");
        assert!(raft.metrics().is_disk_full);
        // The node still serves reads while its disk is full.
        raft.barrier().await.unwrap();
        disk.limit_space(None);
        assert!(matches!(
            raft.propose(b"nudge".to_vec()).await,
            Err(ProposeError::DiskFull)
        ));
        tokio::time::sleep(Duration::from_millis(10)).await;
        raft.propose(b"healed".to_vec()).await.unwrap();
        assert_eq!(journal.commands().len(), taken + 1);
        assert!(!raft.metrics().is_disk_full);
    });
}

#[test]
fn an_idle_quorum_notices_that_its_disk_has_space_again() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        disk.limit_space(Some(0));
        while raft.propose(vec![b'x'; 1000]).await.is_ok() {}
        tokio::time::sleep(Duration::from_secs(12)).await;
        assert!(raft.metrics().is_disk_full);
        disk.limit_space(None);
        tokio::time::sleep(Duration::from_secs(6)).await;
        assert!(!raft.metrics().is_disk_full);
    });
}

/// On a full disk, saving a snapshot must wait rather than fail, because openraft stops the node if
/// a snapshot fails.
#[test]
fn a_snapshot_on_a_full_disk_waits_for_space_without_stopping_the_node() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, journal) = create_single_node_quorum(&disk, config()).await;
        raft.propose(b"before".to_vec()).await.unwrap();
        disk.limit_space(Some(10));
        raft.trigger_snapshot().await.unwrap();
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert!(raft.metrics().is_disk_full);
        assert_eq!(raft.metrics().snapshot, None);
        let unfinished = PathBuf::from("/q/snapshots/snapshot.unfinished");
        assert_eq!(disk.read(&unfinished), None);
        // Proposals still succeed, because the log has preallocated space.
        raft.propose(b"meanwhile".to_vec()).await.unwrap();
        raft.barrier().await.unwrap();
        disk.limit_space(None);
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert!(raft.metrics().snapshot.is_some());
        assert!(!raft.metrics().is_disk_full);
        raft.propose(b"after".to_vec()).await.unwrap();
        assert_eq!(journal.commands().len(), 3);
        disk.limit_space(Some(10));
        raft.trigger_snapshot().await.unwrap();
        tokio::time::sleep(Duration::from_secs(2)).await;
        let stopped = tokio::time::timeout(Duration::from_mins(1), raft.shutdown());
        assert!(stopped.await.is_ok());
    });
}

/// The node starts without a preallocated next segment (`spare.log`), and the disk has no space to
/// create that segment.
#[tokio::test]
async fn a_node_started_on_a_full_disk_refuses_commands_until_space_is_freed() {
    let disk = SimDisk::new();
    let mut config = config();
    config.io = IoMode::Thread;
    let (raft, _) = create_single_node_quorum(&disk, config.clone()).await;
    raft.shutdown().await;
    drop(raft);
    disk.kill();
    let spare = PathBuf::from("/q/log/spare.log");
    if disk.read(&spare).is_some() {
        disk.mount().remove(&spare).unwrap();
    }
    disk.limit_space(Some(0));
    let start = || try_start(Arc::new(disk.mount()), PathBuf::from("/q"), config.clone());
    let (raft, _) = start().await.unwrap();
    wait_until_leader(&raft).await;
    let refused = loop {
        match raft.propose(vec![b'x'; 1000]).await {
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, ProposeError::DiskFull), "{refused}");
    raft.barrier().await.unwrap();
    disk.limit_space(None);
    while let Err(error) = raft.propose(b"healed".to_vec()).await {
        assert!(matches!(error, ProposeError::DiskFull), "{error}");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    raft.shutdown().await;
}

/// After a failed sync, the node acknowledges nothing more and reports a fatal error.
#[test]
fn a_failed_sync_is_a_fatal_error() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        raft.propose(b"kept".to_vec()).await.unwrap();
        disk.fail_next_syncs(1);
        let failed = raft.propose(b"lost".to_vec()).await;
        let is_open = matches!(
            failed,
            Err(ProposeError::OutcomeUnknown | ProposeError::Stopped(_))
        );
        assert!(is_open, "{failed:?}");
        let fatal = raft.fatal().await;
        assert!(fatal.to_string().contains("simulated failure"), "{fatal}");
        assert!(matches!(
            raft.propose(b"more".to_vec()).await,
            Err(ProposeError::Stopped(_))
        ));
        raft.shutdown().await;
        disk.crash(3);
        let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
        wait_until_leader(&raft).await;
        assert_eq!(journal.commands()[0], b"kept");
    });
}

/// Invariant Q4. Regression: the restarted node appended behind frames that were only in the page
/// cache, so its log was damaged after the next reboot.
#[test]
fn frames_whose_sync_failed_are_on_the_disk_after_a_restart() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        disk.fail_next_syncs(1);
        assert!(raft.propose(b"cached".to_vec()).await.is_err());
        disk.kill();
        raft.shutdown().await;

        let (raft, _) = try_start_on_disk(&disk).await.unwrap();
        wait_until_leader(&raft).await;
        raft.propose(b"later".to_vec()).await.unwrap();
        disk.crash(1);
        raft.shutdown().await;

        let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
        wait_until_leader(&raft).await;
        assert_eq!(journal.commands(), [&b"cached"[..], b"later"]);
    });
}

#[test]
fn a_disk_that_refuses_writes_still_starts_with_unsynced_frames() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        disk.kill();
        raft.shutdown().await;
        crate::common::erase_synced_position(&disk);
        disk.refuse_writes(true);
        let (raft, _) = try_start_on_disk(&disk).await.unwrap();
        disk.refuse_writes(false);
        wait_until_leader(&raft).await;
    });
}

#[test]
fn startup_fails_if_the_state_machine_rejects_the_snapshot() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let (raft, _) = create_single_node_quorum(&disk, config()).await;
        raft.propose(b"command".to_vec()).await.unwrap();
        raft.trigger_snapshot().await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert!(raft.metrics().snapshot.is_some());
        raft.shutdown().await;
        let fs = Arc::new(disk.mount());
        let dir = PathBuf::from("/q");
        let transport = Arc::new(NoNetwork);
        let started = Raft::start(
            config(),
            fs,
            dir,
            transport,
            crate::common::SnapshotRejectingStateMachine,
        )
        .await;
        assert!(matches!(started, Err(StartError::Restore { .. })));
    });
}

#[test]
fn settings_that_contradict_each_other_are_refused() {
    runtime_with_paused_clock().block_on(async {
        let mut small = config();
        small.segment_size = 64 << 10;
        let mut hasty = config();
        hasty.timing.lease = hasty.timing.heartbeat;
        for config in [small, hasty] {
            let fs = Arc::new(SimDisk::new().mount());
            let started = try_start(fs, PathBuf::from("/q"), config).await;
            assert!(matches!(started, Err(StartError::Config(_))));
        }
    });
}

#[test]
fn commands_larger_than_a_segment_are_durable_and_trigger_snapshots() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let mut config = config();
        config.command_size_max = 1 << 20;
        let (raft, _) = create_single_node_quorum(&disk, config).await;
        let commands: Vec<_> = (0..7).map(|number| vec![number; 400 << 10]).collect();
        for command in &commands {
            raft.propose(command.clone()).await.unwrap();
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        // A snapshot is due after 16 segments' worth of commands, which is every third command
        // here. At the second snapshot, the log purges the entries that the first snapshot
        // includes.
        let metrics = raft.metrics();
        assert!(metrics.purged.is_some() && metrics.purged < metrics.snapshot);
        assert!(metrics.snapshot < metrics.applied);
        raft.shutdown().await;
        disk.kill();
        let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
        wait_until_leader(&raft).await;
        assert_eq!(journal.commands(), commands);
    });
}

#[test]
fn small_commands_succeed_after_a_large_command_is_refused_for_lack_of_space() {
    runtime_with_paused_clock().block_on(async {
        let disk = SimDisk::new();
        let mut config = config();
        config.command_size_max = 1 << 20;
        let (raft, journal) = create_single_node_quorum(&disk, config).await;
        let propose = async |size| {
            let proposed = raft.propose(vec![1; size]);
            let answer = tokio::time::timeout(Duration::from_mins(1), proposed).await;
            answer.expect("the log is blocked")
        };
        disk.limit_space(Some(0));
        // The 61 KiB command would fit into a segment, but is refused too. For a command larger
        // than three quarters of a segment, the log first preallocates more space, which fails
        // here.
        for size in [400 << 10, 61 << 10] {
            assert!(matches!(propose(size).await, Err(ProposeError::DiskFull)));
            assert!(!raft.metrics().is_disk_full);
            propose(10).await.unwrap();
        }
        disk.limit_space(None);
        tokio::time::sleep(Duration::from_secs(2)).await;
        propose(400 << 10).await.unwrap();
        assert_eq!(journal.commands().len(), 3);
    });
}

/// A state machine whose response to a command is the id of the thread that applied the command.
struct ThreadIdReportingStateMachine;

impl StateMachine for ThreadIdReportingStateMachine {
    fn apply(&mut self, _: LogIndex, _: &[u8]) -> Vec<u8> {
        current_thread_id()
    }

    fn snapshot(&self) -> Vec<u8> {
        Vec::new()
    }

    fn restore(&mut self, _: LogIndex, _: &[u8]) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(())
    }
}

fn current_thread_id() -> Vec<u8> {
    format!("{:?}", std::thread::current().id()).into_bytes()
}

#[tokio::test]
async fn a_large_command_is_not_applied_on_the_thread_that_sends_heartbeats() {
    let dir = tempfile::tempdir().unwrap();
    let config = RaftConfig::new(CLUSTER, NODE, DIRECTORY_ID);
    let fs = Arc::new(StdFs);
    let dir = dir.path().to_owned();
    let transport = Arc::new(NoNetwork);
    let raft = Raft::start(config, fs, dir, transport, ThreadIdReportingStateMachine)
        .await
        .unwrap();
    raft.initialize(single_node_membership()).await.unwrap();
    wait_until_leader(&raft).await;
    let applied_on = async |size| raft.propose(vec![0; size]).await.unwrap().response;
    assert_eq!(applied_on(100).await, current_thread_id());
    assert_ne!(applied_on(100 << 10).await, current_thread_id());
    raft.shutdown().await;
}

#[test]
fn a_power_cut_while_erasing_the_log_history_loses_no_applied_state() {
    for (changes, seed) in (0..30).flat_map(|changes| (0..4).map(move |seed| (changes, seed))) {
        runtime_with_paused_clock().block_on(async {
            let disk = SimDisk::new();
            let (raft, _) = create_single_node_quorum(&disk, config()).await;
            raft.propose(b"hunter2".to_vec()).await.unwrap();
            disk.crash_in(changes, seed);
            let erased = raft.erase_history().await;
            assert!(
                erased.is_ok() || changes < 29,
                "the cuts must cover the whole erasure"
            );
            raft.shutdown().await;
            disk.call_off_crash();
            disk.crash(seed);

            let (raft, journal) = try_start_on_disk(&disk).await.unwrap();
            wait_until_leader(&raft).await;
            assert_eq!(journal.commands(), [b"hunter2"]);
            raft.erase_history().await.unwrap();
            let mut files = Raft::files(&disk.mount(), "/q".as_ref()).unwrap();
            files.retain(|path| {
                disk.read(path)
                    .unwrap()
                    .windows(7)
                    .any(|it| it == b"hunter2")
            });
            assert!(
                matches!(&*files, [only] if only.starts_with("/q/snapshots")),
                "{files:?}"
            );
        });
    }
}
