//! Tests the rules of `Window` that the simulator does not check, such as how many records a fetch
//! acquires.

use std::time::Duration;

use ottla_config::share::{ShareGroupConfig, ShareRules};
use ottla_storage::time::MonoMillis;

use super::*;

const NOW: MonoMillis = MonoMillis::ZERO;

/// A share group's record states (`Window`) for a log of 10 batches with 8 records each. The limit
/// on locked records is 20.
struct TestWindow(Window, ShareRules);

impl TestWindow {
    fn new(progress: &Progress, valid_end: i64) -> Self {
        let rules = ShareRules {
            locks_max: 20,
            ..ShareGroupConfig::default().rules(None)
        };
        Self(Window::new(Claim::default(), progress, valid_end), rules)
    }

    fn save_progress(&mut self) -> Progress {
        let stored = self.0.next_save().unwrap();
        self.0.saved(stored.revision);
        stored.progress.unwrap()
    }

    /// Acquires records for the member "m". Returns the first offset, the last offset and the
    /// delivery count of each acquired range.
    fn fetch(&mut self, records: i64, is_strict: bool) -> Vec<(i64, i64, i8)> {
        let batches: Vec<_> = (0..10)
            .map(|n| Extent {
                offsets: 8 * n..8 * n + 8,
                is_deliverable: true,
            })
            .collect();
        let Some(reserved) = self.0.reserve(
            0,
            &batches,
            Appetite {
                records,
                is_strict,
                has_records: false,
            },
            &self.1,
        ) else {
            return Vec::new();
        };
        self.save_progress();
        let lent = self
            .0
            .hand_over(reserved.revision, &"m".into(), NOW, &self.1);
        lent.iter()
            .map(|it| (it.offsets.start, it.offsets.end - 1, it.delivery_count))
            .collect()
    }

    fn ack(&mut self, ranges: &[(i64, i64, &[i8])]) -> Result<Revision, AckError> {
        let mut acks = Acknowledgements::default();
        for (first, last, types) in ranges {
            acks.add(*first, *last, types, false)?;
        }
        self.0.acknowledge(&"m".into(), &acks, NOW, &self.1)
    }
}

fn new_window() -> TestWindow {
    TestWindow::new(&Progress::at(0), 80)
}

#[test]
fn the_size_of_a_fetch_depends_on_batch_boundaries_and_the_lock_limit() {
    let mut queue = new_window();
    assert_eq!(queue.fetch(3, true), [(0, 2, 1)]);
    assert_eq!(queue.fetch(3, false), [(3, 7, 1)]);
    assert_eq!(queue.fetch(500, false), [(8, 23, 1)]);
    assert_eq!(queue.fetch(500, false), []);
    queue.ack(&[(1, 23, &[1])]).unwrap();
    assert_eq!(queue.save_progress().lag(0, 80), 57);
    assert_eq!(queue.fetch(500, true), [(24, 42, 1)]);
}

/// Invariant C6: a record that always fails must not use up the delivery attempts of other records.
///
/// Regression: with a delivery limit of 2, one bad record made all records of its batch reach the
/// limit.
#[test]
fn c6_only_the_poison_record_reaches_the_delivery_limit() {
    for limit in 2..=25 {
        let mut queue = new_window();
        queue.1.delivery_limit = limit;
        while let lent @ [_, ..] = &queue.fetch(500, false)[..] {
            let is_bad = lent.iter().any(|it| (it.0..=it.1).contains(&2));
            for &(first, last, _) in lent {
                queue
                    .ack(&[(first, last, &[if is_bad { 2 } else { 1 }])])
                    .unwrap();
            }
        }
        let bad = DeadLetters {
            offsets: 2..3,
            delivery_count: limit,
            cause: Cause::DeliveryLimit,
        };
        assert_eq!(queue.0.dead_letters().1, [bad]);
        assert_eq!(queue.save_progress().lag(0, 80), 1);
    }
}

#[test]
fn a_retry_delay_doubles_up_to_its_maximum_and_survives_a_leader_change() {
    let mut queue = new_window();
    (queue.1.retry_delay, queue.1.retry_delay_max) =
        (Duration::from_secs(1), Duration::from_secs(5));
    for (count, delay) in (1..).zip([1000, 2000, 4000, 5000]) {
        assert_eq!(queue.fetch(1, true), [(0, 0, count)]);
        queue.ack(&[(0, 0, &[2])]).unwrap();
        queue.0 = Window::new(Claim::default(), &queue.save_progress(), 80);
        for (millis, next) in [(0, 1), (delay - 1, 1), (delay, 0)] {
            queue.0.expire(MonoMillis::from_millis(millis), &queue.1);
            assert_eq!(queue.0.next_offset(&queue.1), Some(next));
        }
    }
    let progress = queue.save_progress();
    assert!(!progress.has_work(), "the next leader must not wait again");
    assert_eq!(progress.tally.redelivered, 3);
}

#[test]
fn records_awaiting_a_retry_do_not_block_the_delivery_of_new_records() {
    let mut queue = new_window();
    queue.1.retry_delay = Duration::from_secs(1);
    assert_eq!(queue.fetch(500, true), [(0, 19, 1)]);
    queue.0.expire(queue.0.next_deadline().unwrap(), &queue.1);
    assert_eq!(queue.save_progress().tally.timed_out, 20);
    assert_eq!(queue.fetch(500, true), [(20, 39, 1)]);
}

/// Invariant C4: if one acknowledged range is invalid, none of the request's acknowledgements for
/// the partition takes effect.
#[test]
fn c4_a_bad_acknowledgement_changes_nothing() {
    let mut queue = new_window();
    queue.fetch(8, false);
    for bad in [
        (3, 2, &[1][..]),
        (0, 3, &[1]),
        (2, 3, &[]),
        (2, 4, &[1, 1]),
        (2, 2, &[4]),
        (2, 2, &[-1]),
        (2, i64::MAX, &[1]),
        (i64::MAX, i64::MAX, &[1]),
        (i64::MIN, i64::MAX, &[1, 1]),
    ] {
        assert!(
            matches!(queue.ack(&[(0, 1, &[1]), bad]), Err(AckError::Malformed(_))),
            "{bad:?}"
        );
    }
    assert_eq!(
        queue.ack(&[(0, 1, &[1]), (1, 2, &[1])]),
        Err(AckError::NotHeld(1))
    );
    assert_eq!(queue.0.lent_count(), 8);
    assert!(
        Acknowledgements::default()
            .add(0, 99_999, &[1, 2].repeat(50_000), false)
            .is_err()
    );
}

/// Invariant C6: after an unclean election, acknowledged offsets may hold new records, which must
/// be delivered.
#[test]
fn c6_offsets_that_an_unclean_election_has_reused_are_delivered() {
    let mut queue = new_window();
    queue.fetch(16, false);
    queue.ack(&[(0, 3, &[1]), (5, 15, &[1])]).unwrap();
    let progress = queue.save_progress();
    assert_eq!(
        TestWindow::new(&progress, 8).fetch(3, true),
        [(4, 4, 1), (8, 9, 1)]
    );
    assert_eq!(TestWindow::new(&progress, 2).fetch(3, true), [(2, 4, 1)]);
}

#[test]
fn retention_expires_available_records_once_and_keeps_acquired_records() {
    let mut queue = new_window();
    queue.fetch(8, false);
    queue.ack(&[(0, 2, &[2, 1, 2])]).unwrap();
    assert_eq!(queue.0.follow_log_start(12), 6);
    assert_eq!(queue.0.follow_log_start(12), 0);
    assert_eq!(queue.0.lent_count(), 5);
}

#[test]
fn copied_progress_is_truncated_at_the_log_end() {
    let span = |end, fate, failures| Span {
        end,
        fate,
        failures,
    };
    let delayed = span(4, Fate::Delayed, 2);
    let finished = span(8, Fate::Finished, 0);
    let lent = span(12, Fate::Open, 0);
    let progress = Progress {
        log_epoch: 5,
        spans: vec![delayed, finished, lent],
        ..Progress::at(3)
    };
    for (end, start, spans) in [
        (20, 3, vec![delayed, finished]),
        (8, 3, vec![delayed, finished]),
        (6, 3, vec![delayed, span(6, Fate::Finished, 0)]),
        (4, 3, vec![delayed]),
        (3, 3, vec![]),
        (1, 1, vec![]),
    ] {
        let expected = Progress {
            spans,
            ..Progress::at(start)
        };
        assert_eq!(progress.copied_up_to(end), expected, "{end}");
    }
}
