//! Single steps of a leader. The simulator in `jepsen` checks whole histories.

use super::*;
use crate::KeyHasher;

/// A leader whose two clocks show the same time, and whose log is committed up to its end.
struct Partition {
    leader: Leader,
    now: u64,
    end: Offset,
}

fn offset(raw: u64) -> Offset {
    Offset::ZERO.saturating_add(raw)
}

fn deliver(offsets: &[u64]) -> Effect {
    let turn = |raw: &u64| Turn {
        due: WallMillis::ZERO,
        offset: offset(*raw),
    };
    Effect::Deliver(offsets.iter().map(turn).collect())
}

fn delivered(offsets: &[u64], has_failed: bool) -> Event {
    let acknowledged = offsets.iter().copied().map(offset).collect();
    Event::Delivered {
        acknowledged,
        has_failed,
    }
}

fn progress(start: u64, metadata: &str) -> Progress {
    Progress::decode(offset(start), metadata).unwrap()
}

fn commit(start: u64, metadata: &str) -> Effect {
    Effect::Commit(progress(start, metadata))
}

impl Partition {
    fn loading(replaces: bool) -> Self {
        let settings = Settings {
            delay: Duration::ZERO,
            replaces,
            delay_max: Duration::MAX,
            is_paused: false,
        };
        let mut effects = Vec::new();
        let leader = Leader::new(settings, MonoMillis::ZERO, &mut effects);
        assert_eq!(effects, [Effect::Load]);
        Self {
            leader,
            now: 0,
            end: Offset::ZERO,
        }
    }

    fn leading(replaces: bool) -> Self {
        let mut partition = Self::loading(replaces);
        assert_eq!(
            partition.handle(Event::Loaded(None)),
            [commit(0, "1;open;")]
        );
        assert_eq!(partition.handle(Event::Committed), []);
        partition
    }

    /// A leader whose records have these due times, and whose first round has sent `first` at time 100.
    fn delivering(dues: &[i64], first: &[u64]) -> Self {
        let mut partition = Self::leading(false);
        for due in dues {
            assert_eq!(partition.append(Some(*due), b"k"), []);
        }
        assert_eq!(partition.tick_at(100), [deliver(first)]);
        partition
    }

    fn handle(&mut self, event: Event) -> Vec<Effect> {
        let now = Now {
            mono: MonoMillis::from_millis(self.now),
            expiry: WallMillis::from_millis(self.now.cast_signed()),
        };
        let log = LogEnds {
            last_stable: self.end,
            high_watermark: self.end,
            end: self.end,
        };
        let mut effects = Vec::new();
        self.leader.handle(now, log, event, &mut effects);
        // The tests name records by their offsets alone.
        for effect in &mut effects {
            if let Effect::Deliver(turns) = effect {
                for turn in turns {
                    turn.due = WallMillis::ZERO;
                }
            }
        }
        effects
    }

    fn tick_at(&mut self, now: u64) -> Vec<Effect> {
        self.now = now;
        self.handle(Event::Tick)
    }

    fn append(&mut self, due: Option<i64>, key: &[u8]) -> Vec<Effect> {
        let entry = Entry {
            offset: self.end,
            due: due.map(WallMillis::from_millis),
            key: self
                .leader
                .settings
                .replaces
                .then(|| KeyHasher::new(&[0; 16]).hash(key)),
        };
        self.end = self.end.next();
        self.handle(Event::Read {
            entries: vec![entry],
            end: self.end,
        })
    }
}

#[test]
fn a_distant_record_holds_up_no_other() {
    let mut partition = Partition::delivering(&[9000, 100, 50, 101], &[2, 1]);
    assert_eq!(partition.handle(delivered(&[2, 1], false)), []);
    assert_eq!(
        partition.leader.wake().expiry,
        Some(WallMillis::from_millis(101))
    );
    assert_eq!(partition.tick_at(101), [deliver(&[3])]);
    assert_eq!(partition.handle(delivered(&[3], false)), []);
    assert_eq!(partition.tick_at(1100), [commit(0, "1;open;101:4")]);
}

#[test]
fn a_leader_delivers_and_closes_nothing_before_its_open_progress_is_stored() {
    let mut partition = Partition::loading(false);
    partition.handle(Event::Loaded(None));
    partition.append(Some(50), b"k");
    assert_eq!(partition.tick_at(100), []);
    assert_eq!(partition.handle(Event::Stop), [Effect::Finish]);
    assert_eq!(partition.handle(Event::Committed), []);
}

#[test]
fn a_round_goes_on_after_a_full_or_a_shortened_delivery() {
    let offsets: Vec<_> = (0..2002).collect();
    let mut partition = Partition::delivering(&[50; 2002], &offsets[..2000]);
    assert_eq!(
        partition.handle(delivered(&offsets[..2000], false)),
        [deliver(&[2000, 2001])]
    );
    assert_eq!(
        partition.handle(delivered(&[2000], false)),
        [deliver(&[2001])]
    );
}

#[test]
fn a_record_behind_a_refused_one_is_not_sent_again_once_the_target_has_it() {
    let mut partition = Partition::delivering(&[50, 60, 70], &[0, 1, 2]);
    assert_eq!(partition.handle(delivered(&[1], true)), []);
    assert_eq!(partition.tick_at(600), [deliver(&[0, 2])]);
}

#[test]
fn a_waiting_round_follows_a_clock_that_goes_back() {
    let mut partition = Partition::leading(true);
    partition.append(Some(50), b"early");
    partition.append(Some(90), b"late");
    assert_eq!(partition.tick_at(100), [Effect::Confirm]);
    partition.now = 60;
    assert_eq!(partition.handle(Event::Confirmed), [deliver(&[0])]);
}

#[test]
fn a_stopping_leader_finishes_its_delivery_and_closes_its_progress() {
    let mut partition = Partition::delivering(&[9000, 50, 60, 60], &[1, 2, 3]);
    assert_eq!(partition.handle(Event::Stop), []);
    assert_eq!(
        partition.handle(delivered(&[1, 2], false)),
        [commit(0, "1;closed;60:3,59:4")]
    );
    assert_eq!(partition.handle(Event::Committed), [Effect::Finish]);
}

#[test]
fn a_successor_waits_three_seconds_for_an_open_progress() {
    let loaded = |metadata| {
        Event::Loaded(Some(Stored {
            progress: progress(7, metadata),
            epoch_end: offset(9),
        }))
    };
    for (now, metadata, next_to_read) in [
        (0, "1;closed;", Some(offset(7))),
        (2999, "1;open;", None),
        (3000, "1;open;", Some(offset(7))),
    ] {
        let mut partition = Partition::loading(false);
        partition.now = now;
        partition.handle(loaded(metadata));
        assert_eq!(
            partition.leader.next_to_read(),
            next_to_read,
            "{now} {metadata}"
        );
        let reloads = partition.tick_at(now + 50) == [Effect::Load];
        assert_eq!(reloads, next_to_read.is_none(), "{now} {metadata}");
    }
}

#[test]
fn a_refused_record_stops_the_partition_until_it_is_skipped() {
    let mut partition = Partition::delivering(&[9000, 50, 60], &[1, 2]);
    assert_eq!(partition.handle(delivered(&[], true)), []);
    assert_eq!(
        partition.handle(Event::Skip(offset(2))),
        [],
        "it has not failed"
    );
    assert_eq!(partition.tick_at(600), [deliver(&[1, 2])]);
    assert_eq!(partition.handle(delivered(&[], true)), []);
    assert_eq!(partition.handle(Event::Skip(offset(1))), [deliver(&[2])]);
}

#[test]
fn a_skip_survives_a_stop_during_a_pause() {
    let mut partition = Partition::delivering(&[9000, 50], &[1]);
    partition.handle(delivered(&[], true));
    partition.handle(Event::Paused(true));
    assert_eq!(partition.handle(Event::Skip(offset(1))), []);
    assert_eq!(partition.handle(Event::Stop), [commit(0, "1;closed;50:2")]);
}

#[test]
fn a_cancellation_during_a_pause_wins_even_after_the_due_time() {
    let mut partition = Partition::leading(true);
    partition.append(Some(50), b"stays");
    partition.append(Some(50), b"goes");
    partition.handle(Event::Paused(true));
    assert_eq!(partition.tick_at(100), []);
    assert_eq!(partition.append(None, b"goes"), []);
    assert_eq!(partition.handle(Event::Paused(false)), [Effect::Confirm]);
    assert_eq!(partition.handle(Event::Confirmed), [deliver(&[0])]);
}
