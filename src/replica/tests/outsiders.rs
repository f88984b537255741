//! Invariant R9: what a replica does with its records if it returns after an outsider election. Its
//! log has offsets 0 to 2 from epoch 0, and the election has begun epoch 2.

use ottla_storage::fs::{Fs, read_all};

use super::*;
use crate::following::{Answer, LeaderState};

impl TestBroker {
    /// The records were acknowledged with `acks=1`, and lie above the high watermark.
    fn with_uncommitted_records() -> Self {
        let world = Self::with_open_log(&[]);
        let both = [LOCAL_BROKER, OTHER_BROKER];
        let mut partition = world.partition_image(Some(LOCAL_BROKER), &both, &both);
        partition.partition_epoch = PartitionEpoch::from_wire(1).unwrap();
        world.apply_partition(replica_key(), &partition);
        for _ in 0..3 {
            world.produce(Acks::Leader, LONG_TIMEOUT);
        }
        world.run_io();
        world
    }

    /// Follows the other broker in epoch 5, long after the election.
    fn return_after_election(&self, is_unclean: bool) {
        let both = [LOCAL_BROKER, OTHER_BROKER];
        let partition = PartitionImage {
            leader_epoch: 5.into(),
            partition_epoch: PartitionEpoch::from_wire(9).unwrap(),
            outsider_epoch: Some(2.into()),
            unclean_epoch: is_unclean.then_some(2.into()),
            ..self.partition_image(Some(OTHER_BROKER), &both, &[OTHER_BROKER])
        };
        self.replicas.set_feature_level(29);
        self.apply_partition(replica_key(), &partition);
        self.replica().ask_open();
        self.run_io();
    }

    fn followed_end(&self) -> Offset {
        self.replica().condition().unwrap().log_end
    }

    /// Does not run the I/O that the answer causes.
    fn hear_from_leader(&self, answer: Answer) {
        self.replica().leader_said(FromLeader {
            leader_epoch: 5.into(),
            offset: self.followed_end(),
            answer,
        });
    }

    fn noted_offsets(&self) -> Vec<(i64, i64)> {
        let noted = self.dir.noted_records().into_iter();
        noted
            .map(|it| (it.offsets.start.get(), it.offsets.end.unwrap().get()))
            .collect()
    }

    /// The offsets of the batches in the noted directories' files that end in `suffix`.
    fn offsets_in_noted_files(&self, suffix: &str) -> Vec<i64> {
        let fs = self.disk.mount();
        let mut offsets = Vec::new();
        for noted in self.dir.noted_records() {
            let entries = Fs::list(&fs, &noted.dir).unwrap().into_iter();
            for entry in entries.filter(|it| it.name.ends_with(suffix)) {
                let bytes = read_all(&fs, &noted.dir.join(entry.name), 1 << 20).unwrap();
                let mut rest = &bytes[..];
                while !rest.is_empty() {
                    let size = ottla_storage::batch::BatchHeader::decode(rest)
                        .unwrap()
                        .size();
                    let batch = BatchView::parse(&rest[..size]).unwrap();
                    offsets.push(batch.header().base_offset().get());
                    rest = &rest[size..];
                }
            }
        }
        offsets.sort_unstable();
        offsets.dedup();
        offsets
    }

    fn cut_power_and_restart(self, seed: u64) -> Self {
        let disk = self.disk.clone();
        disk.crash(seed);
        drop(self);
        Self::start_on_disk(disk, Vec::new())
    }
}

fn diverged_at(end: u32) -> Answer {
    Answer::Diverged {
        epoch: LeaderEpoch::ZERO,
        end: end.into(),
    }
}

fn leader_has(start: u32, end: u32) -> Answer {
    Answer::OutOfRange {
        start: start.into(),
        end: end.into(),
    }
}

#[test]
fn the_note_of_cut_records_survives_restarts_and_expires_with_their_files() {
    let world = TestBroker::with_uncommitted_records().restart_cleanly();
    world.return_after_election(false);
    world.hear_from_leader(diverged_at(1));
    world.run_io();
    assert_eq!(world.followed_end(), 1.into());
    let world = world.cut_power_and_restart(1).restart_cleanly();
    assert_eq!(world.noted_offsets(), [(1, 3)]);
    assert_eq!(world.offsets_in_noted_files(".aside"), [1, 2]);

    world.clock.advance_monotonic(Duration::from_hours(23));
    world.run_io();
    assert_eq!(world.noted_offsets(), [(1, 3)]);
    world.clock.advance_monotonic(Duration::from_hours(2));
    world.run_io();
    assert_eq!(world.noted_offsets(), []);
    assert_eq!(world.restart_cleanly().noted_offsets(), []);
}

/// The power fails after the log has shrunk in memory, and before its files have changed.
#[test]
fn a_power_cut_during_the_removal_loses_no_record() {
    let answers: [fn() -> Answer; 3] =
        [|| diverged_at(0), || leader_has(0, 0), || leader_has(7, 9)];
    for (case, answer) in answers.into_iter().enumerate() {
        for seed in 0..8 {
            let world = TestBroker::with_uncommitted_records().restart_cleanly();
            world.return_after_election(false);
            world.hear_from_leader(answer());
            let world = world.cut_power_and_restart(seed);
            world.return_after_election(false);
            world.hear_from_leader(answer());
            world.run_io();
            let kept = world.offsets_in_noted_files(".aside");
            assert_eq!(kept, [0, 1, 2], "case {case}, seed {seed}");
        }
    }
}

#[test]
fn a_log_below_the_leaders_start_is_set_aside_before_it_restarts() {
    let world = TestBroker::with_uncommitted_records();
    world.return_after_election(false);
    for _ in 0..2 {
        world.hear_from_leader(leader_has(7, 9));
        world.run_io();
    }
    assert_eq!(world.followed_end(), 7.into());
    assert_eq!(world.noted_offsets(), [(0, 3)]);
    assert_eq!(world.offsets_in_noted_files(".aside"), [0, 1, 2]);
}

/// The leader has deleted the epochs that would show a divergence.
#[test]
fn committed_records_that_end_at_the_leaders_start_are_set_aside() {
    let world = TestBroker::with_open_log(&[]);
    for _ in 0..3 {
        world.produce(Acks::All, LONG_TIMEOUT);
    }
    world.run_io();
    world.return_after_election(true);
    world.hear_from_leader(Answer::Records {
        records: bytes::Bytes::new(),
        state: LeaderState {
            high_watermark: 9.into(),
            log_start: 3.into(),
        },
    });
    world.run_io();
    assert_eq!(world.offsets_in_noted_files(".aside"), [0, 1, 2]);
}

#[test]
fn a_replica_that_moves_away_keeps_what_the_election_left_out() {
    for (has_followed, suffix, kept) in [(false, ".log", &[0, 1, 2][..]), (true, ".aside", &[1, 2])]
    {
        let world = TestBroker::with_uncommitted_records();
        world.return_after_election(false);
        if has_followed {
            world.hear_from_leader(diverged_at(1));
            world.run_io();
        }
        let missed_election = |_| (!has_followed).then_some(2.into());
        world
            .replicas
            .delete(&[replica_key()], Refusal::NotLeader, missed_election);
        world.run_io();
        assert_eq!(world.dir.strays().len(), 1);
        assert_eq!(world.restart_cleanly().offsets_in_noted_files(suffix), kept);
    }
}

/// A cancelled move would otherwise leave its copy behind, and a move off a full disk free nothing.
#[test]
fn a_replica_that_moves_away_is_deleted_if_a_later_leader_has_its_records() {
    let world = TestBroker::with_uncommitted_records();
    world.return_after_election(false);
    world.hear_from_leader(Answer::Records {
        records: bytes::Bytes::new(),
        state: LeaderState {
            high_watermark: 9.into(),
            log_start: Offset::ZERO,
        },
    });
    world
        .replicas
        .delete(&[replica_key()], Refusal::NotLeader, |_| Some(2.into()));
    world.run_io();
    assert!(world.dir.strays().is_empty() && world.noted_offsets().is_empty());
}
