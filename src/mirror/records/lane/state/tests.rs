//! Tests the status that a lane reports, and when the lane may copy.

use super::*;
use crate::records::progress::Fork;

fn assignment() -> Assignment {
    let topic = MirroredTopic {
        mirror: "m".to_owned(),
        source_id: [1; 16],
        phase: Phase::Following,
        complete_at: 0,
        stops: Vec::new(),
        reversal: None,
    };
    Assignment {
        topic: Arc::new(topic),
        leader_epoch: 100.into(),
        is_paused: false,
        halt: None,
    }
}

fn halted() -> Assignment {
    Assignment {
        halt: Some("halted".into()),
        ..assignment()
    }
}

fn wall(seconds: u32) -> WallMillis {
    WallMillis::from_millis(i64::from(seconds) * 1000)
}

fn mono(seconds: u32) -> MonoMillis {
    MonoMillis::from_millis(u64::from(seconds) * 1000)
}

fn log(end: u32) -> Log {
    Log {
        high_watermark: end.into(),
        end: end.into(),
        last_epoch: Some(LeaderEpoch::ZERO),
        ..Log::default()
    }
}

fn seen(seconds: u32, end: u32) -> Observed {
    Observed {
        now: wall(seconds),
        mono: mono(seconds),
        log: Some(log(end)),
        is_damaged: false,
        store_fault: None,
        had_room_at: None,
        held_back_until: None,
        missing: Vec::new(),
    }
}

/// A lane that has connected at the time 0, when its log ended at offset 10.
fn watched(source_end: u32) -> State {
    let mut state = State::new(wall(0), PartitionIndex::ZERO, assignment());
    state.agree();
    state.set_watched(true);
    state.progress.saw(wall(0), source_end.into(), &log(10));
    state.observe(&seen(0, 10));
    state
}

fn report(state: &mut State, seen: &Observed) -> PartitionStatus {
    state.observe(seen);
    state.status(seen)
}

#[test]
fn x4_every_connection_is_compared_before_the_lane_counts_as_mirroring() {
    let mut state = watched(10);
    assert_eq!(
        report(&mut state, &seen(1, 10)).state,
        PartitionState::Mirroring
    );
    state.disconnect();
    for step in [|it: &mut State| it.set_watched(true), State::epochs_agree] {
        step(&mut state);
        assert!(!state.has_agreed());
        assert_eq!(
            report(&mut state, &seen(1, 10)).state,
            PartitionState::Waiting
        );
    }
    state.agree();
    assert_eq!(
        report(&mut state, &seen(1, 10)).state,
        PartitionState::Mirroring
    );
}

#[test]
fn x4_a_halted_lane_looks_for_its_own_contradiction_once_and_continues_after_the_halt() {
    let mut state = watched(10);
    assert!(state.follow(halted(), Rules::default()));
    assert!(state.is_active() && !state.has_agreed());
    state.agree();
    state.disconnect();
    assert!(!state.is_active() && !state.has_agreed());
    let status = report(&mut state, &seen(1, 10));
    assert_eq!(status.state, PartitionState::Stopped);
    assert_eq!(status.reason.as_deref(), Some("halted"));
    assert_eq!(state.stop, None, "a halt is never stored");

    assert!(state.follow(assignment(), Rules::default()));
    assert!(state.is_active() && !state.has_agreed());
}

#[test]
fn an_older_epoch_is_a_contradiction_once_it_has_lasted() {
    let mut state = watched(10);
    let table = [
        (0, true, false),
        (19, true, false),
        (20, false, false),
        (21, true, false),
        (41, true, true),
    ];
    for (seconds, is_older, expected) in table {
        assert_eq!(
            state.stays_older(mono(seconds), is_older),
            expected,
            "{seconds}"
        );
    }
}

/// An append must not count as progress if its records are truncated again immediately.
#[test]
fn a_copy_that_lags_and_does_not_advance_becomes_stalled() {
    type End = fn(u32) -> u32;
    let table: [(&str, End, bool, Option<u32>); 5] = [
        ("stands still", |_| 10, false, Some(61)),
        (
            "copies the same records again",
            |seconds| 10 - seconds % 2,
            false,
            Some(61),
        ),
        ("waits for its turn", |_| 10, true, Some(621)),
        ("advances slowly", |seconds| 10 + seconds / 30, false, None),
        (
            "advances seldom under a throttle",
            |seconds| 10 + seconds / 300,
            true,
            None,
        ),
    ];
    for (case, end, is_held_back, expected) in table {
        let mut state = watched(1000);
        let stalled_at = (1..1000).find(|seconds| {
            state.appended(wall(*seconds), &log(9), 1);
            let seen = Observed {
                held_back_until: is_held_back.then(|| wall(*seconds)),
                ..seen(*seconds, end(*seconds))
            };
            let status = report(&mut state, &seen);
            assert_eq!(status.lag_ms, Some(u64::from(*seconds) * 1000), "{case}");
            status.stalled
        });
        assert_eq!(stalled_at, expected, "{case}");
    }
}

#[test]
fn the_status_names_the_cause_of_a_wait() {
    let unconfirmed = Log {
        end: 11.into(),
        ..log(10)
    };
    let table = [
        (10, seen(3, 10), None),
        (10, seen(4, 10), Some(SILENT)),
        (20, seen(11, 10), None),
        (
            20,
            Observed {
                had_room_at: Some(wall(11)),
                ..seen(11, 10)
            },
            Some(NOT_SENT),
        ),
        (
            20,
            Observed {
                log: Some(unconfirmed),
                ..seen(11, 10)
            },
            Some(UNCONFIRMED),
        ),
        (
            20,
            Observed {
                is_damaged: true,
                ..seen(1, 10)
            },
            Some(DAMAGED),
        ),
        (
            20,
            Observed {
                store_fault: Some("store".to_owned()),
                ..seen(1, 10)
            },
            Some("store"),
        ),
        (20, seen(41, 10), Some(NOT_ADVANCING)),
    ];
    for (source_end, seen, expected) in table {
        let status = report(&mut watched(source_end), &seen);
        assert_eq!(status.reason.as_deref(), expected, "{seen:?}");
    }
}

/// Records that a reversal has yet to cut must not hide the lag, or the copy would count as
/// complete.
#[test]
fn records_that_a_reversal_will_cut_do_not_count_as_copied() {
    let mut state = State::new(wall(0), PartitionIndex::ZERO, assignment());
    let fork = Fork {
        shared_end: 10.into(),
        own_end: Some(15.into()),
        first_epoch: 100,
    };
    state.follow(
        assignment(),
        Rules {
            fork: Some(fork),
            ..Rules::default()
        },
    );
    state.progress.saw(wall(30), 12.into(), &log(15));
    let status = report(&mut state, &seen(30, 15));
    assert_eq!(status.lag, Some(2));
    assert_eq!(status.lag_ms, Some(30_000));
}
