//! Tests that periodic work visits every replica that needs it, and no idle replica.

use ottla_storage::batch::ProducerStamp;
use ottla_storage::{ProducerEpoch, Sequence};

use super::*;

const FOLLOWER: BrokerId = BrokerId::from_wire(2).unwrap();
const HOUR_MS: i64 = 3_600_000;
const LAG_MAX_MS: u64 = 600_000;

impl TestBroker {
    /// Runs the periodic work `chore` on the replicas for which it is due, and returns the number
    /// of those replicas.
    fn run_periodic_work(&self, chore: Chore) -> usize {
        let due = self.replicas.take_due(chore);
        for replica in &due {
            replica.attend(chore);
        }
        self.run_io();
        due.len()
    }

    /// Repeats each kind of periodic work until it is no longer due for any replica.
    fn run_periodic_tasks_until_idle(&self) {
        for chore in Chore::ALL {
            assert!(
                (0..4).any(|_| self.run_periodic_work(chore) == 0),
                "{chore:?}"
            );
        }
    }

    fn set_wall_clock_shift(&self, ahead: i64) {
        self.clock.wall.store(ahead, Ordering::Relaxed);
    }

    fn advance_monotonic_clock(&self, millis: u64) {
        self.clock.advance_monotonic(Duration::from_millis(millis));
    }

    /// Appends a batch. The timeout is long, so that the request does not expire when a test has
    /// advanced the clocks.
    fn append_batch(&self, batch: &[u8]) {
        let part = self.produce_bytes(Acks::Leader, Duration::from_hours(9), batch);
        self.run_io();
        assert!(self.result_of(part).unwrap().starts_with("at"));
    }

    /// Creates a broker that leads an empty log. The only follower has not fetched yet.
    fn with_follower(isr: &[BrokerId], flags: &[(&str, &str)]) -> Self {
        let mut world =
            Self::with_open_log(&[flags, &[("replica.lag.time.max.ms", "600000")]].concat());
        world.leader_epoch = 1;
        world.apply_metadata_with_replicas(
            replica_key(),
            Some(LOCAL_BROKER),
            &[LOCAL_BROKER, FOLLOWER],
            isr,
        );
        world
    }

    fn catch_up_follower(&self) {
        self.replica()
            .follower_fetched(self.fetch_request_at_log_end());
    }

    fn fetch_request_at_log_end(&self) -> FollowerFetch {
        let led = self.leader_view();
        FollowerFetch {
            sent_end: None,
            follower: FOLLOWER,
            broker_epoch: None,
            is_eligible: true,
            judged_by: ImageVersion(1),
            leader_epoch: led.state.leader_epoch,
            offset: led.log.log_end(),
            log_start: led.log.log_start(),
            leader_end: led.log.log_end(),
        }
    }

    /// Runs an ISR check, and returns whether it proposes a smaller ISR.
    fn isr_check_shrinks(&self) -> bool {
        self.run_periodic_work(Chore::CheckIsr);
        let proposal = self.proposals.lock().try_recv();
        proposal.is_ok_and(|proposal| proposal.isr == [(LOCAL_BROKER, None)])
    }

    fn log_start(&self) -> i64 {
        self.dir
            .log(Replicas::log_key(replica_key()))
            .unwrap()
            .log_start
            .get()
    }
}

#[test]
fn an_idle_partition_runs_no_periodic_tasks_and_notifies_no_watchers() {
    let world = TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[]);
    world.append_batch(&batch(1, 10));
    world.catch_up_follower();
    // Advance the clock and run the I/O, so that the record is flushed before the test starts
    // watching for changes.
    world.advance_monotonic_clock(LAG_MAX_MS);
    world.run_io();
    let seen = Arc::new(RecordedViewChanges::default());
    let _watching = world.replica().watch(seen.clone());
    world.run_periodic_tasks_until_idle();
    world.catch_up_follower();
    world.advance_monotonic_clock(9 * LAG_MAX_MS);
    assert_eq!(
        Chore::ALL.map(|chore| world.run_periodic_work(chore)),
        [0; 3]
    );
    assert_eq!(*seen.0.lock(), []);
}

/// After each event in this test, the leader needs to see the follower's next fetch. The leader
/// must therefore publish a new `View`, because the follower's fetch session skips an idle
/// partition until that happens.
#[test]
fn events_that_invalidate_a_followers_last_fetch_republish_the_view() {
    let world = TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[]);
    world.append_batch(&batch(2, 10));
    world.catch_up_follower();
    world.delete_records_before(Some(Offset::from(1_u32)));
    let replica = world.replica();
    let true_one = world.fetch_request_at_log_end();
    let late = [
        FollowerFetch {
            offset: Offset::from(1_u32),
            ..true_one
        },
        FollowerFetch {
            log_start: Offset::ZERO,
            ..true_one
        },
        FollowerFetch {
            is_eligible: false,
            ..true_one
        },
    ];
    let events = late.map(Event::FollowerFetch).into_iter().chain([
        Event::IsrAnswered(PartitionEpoch::ZERO, IsrAnswer::NotApplied),
        Event::Configure(replica.config.load_full()),
        Event::FollowerGone(FOLLOWER, ImageVersion(1)),
    ]);
    for (number, event) in events.enumerate() {
        replica.follower_fetched(true_one);
        let before = replica.view_owned();
        replica.post_event(event);
        assert!(!Arc::ptr_eq(&before, &replica.view()), "event {number}");
    }
}

#[test]
fn lag_on_an_idle_partition_counts_from_the_last_fetch_of_any_partition() {
    let world = TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[]);
    world.catch_up_follower();
    world.run_periodic_tasks_until_idle();
    world.advance_monotonic_clock(9 * LAG_MAX_MS);
    world.replicas.heard_from(FOLLOWER);
    world.advance_monotonic_clock(LAG_MAX_MS / 2);
    world.append_batch(&batch(1, 10));
    assert!(!world.isr_check_shrinks());
    // A follower that is behind in this partition does not stay in sync by fetching other
    // partitions.
    world.advance_monotonic_clock(LAG_MAX_MS / 2 + 1);
    world.replicas.heard_from(FOLLOWER);
    world.append_batch(&batch(1, 10));
    assert!(world.isr_check_shrinks());
}

#[test]
fn a_follower_that_stopped_fetching_leaves_the_isr_once_it_lacks_a_record() {
    let world = TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[]);
    world.catch_up_follower();
    world.advance_monotonic_clock(LAG_MAX_MS + 1);
    assert!(!world.isr_check_shrinks());
    world.append_batch(&batch(1, 10));
    assert!(world.isr_check_shrinks());
}

#[test]
fn a_follower_that_never_fetches_leaves_the_isr_of_an_idle_partition() {
    let world = TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[]);
    assert!(!world.isr_check_shrinks());
    world.advance_monotonic_clock(LAG_MAX_MS + 1);
    assert!(world.isr_check_shrinks());
}

#[test]
fn a_follower_outside_the_isr_does_not_stay_caught_up_by_fetching_other_partitions() {
    let world = TestBroker::with_follower(&[LOCAL_BROKER], &[("min.insync.replicas", "1")]);
    world.catch_up_follower();
    let proposal = world.proposals.lock().try_recv().unwrap();
    world.replicas.isr_answered(
        &proposal,
        IsrAnswer::Accepted {
            leader_epoch: proposal.leader_epoch,
            partition_epoch: proposal.partition_epoch,
            isr: vec![LOCAL_BROKER],
        },
    );
    world.run_io();
    world.advance_monotonic_clock(LAG_MAX_MS + 1);
    world.replicas.heard_from(FOLLOWER);
    world.append_batch(&batch(1, 10));
    assert_eq!(world.leader_view().high_watermark().get(), 1);
}

#[test]
fn retention_follows_the_wall_clock_across_backward_and_forward_jumps() {
    for is_closed in [false, true] {
        let mut world = TestBroker::with_open_log(&[("log.retention.hours", "2")]);
        world.append_batch(&batch(1, 10));
        if is_closed {
            world = world.restart_cleanly();
        }
        world.run_periodic_tasks_until_idle();
        for ahead in [-9 * HOUR_MS, HOUR_MS] {
            world.set_wall_clock_shift(ahead);
            assert_eq!(world.run_periodic_work(Chore::Retain), 0);
        }
        world.set_wall_clock_shift(3 * HOUR_MS);
        assert_eq!(
            (world.run_periodic_work(Chore::Retain), world.log_start()),
            (1, 1)
        );
        world.run_periodic_tasks_until_idle();
        assert_eq!(matches!(**world.replica().view(), View::Closed), is_closed);
    }
}

#[test]
fn a_shortened_retention_applies_to_an_idle_log() {
    for is_closed in [false, true] {
        let mut world = TestBroker::with_open_log(&[]);
        world.append_batch(&batch(1, 10));
        if is_closed {
            world = world.restart_cleanly();
        }
        world.run_periodic_tasks_until_idle();
        world.flags = vec![("log.retention.bytes".to_owned(), "0".to_owned())];
        world
            .replicas
            .configure(replica_key(), &world.topic_config());
        world.set_wall_clock_shift(-HOUR_MS);
        assert_eq!(
            (world.run_periodic_work(Chore::Retain), world.log_start()),
            (1, 1)
        );
    }
}

#[test]
fn retention_blocked_by_the_high_watermark_is_retried() {
    let world =
        TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[("log.retention.bytes", "0")]);
    world.append_batch(&batch(1, 10));
    assert_eq!(
        (world.run_periodic_work(Chore::Retain), world.log_start()),
        (1, 0)
    );
    world.catch_up_follower();
    assert_eq!(
        (world.run_periodic_work(Chore::Retain), world.log_start()),
        (1, 1)
    );
}

#[test]
fn an_idle_compacted_log_rolls_when_its_segment_is_overdue() {
    let world = TestBroker::with_open_log(&[
        ("log.cleanup.policy", "compact"),
        ("log.cleaner.max.compaction.lag.ms", "3600000"),
    ]);
    world.append_batch(&keyed_batch(BatchBuilder::new()));
    world.run_periodic_tasks_until_idle();
    world.set_wall_clock_shift(2 * HOUR_MS);
    assert_eq!(world.run_periodic_work(Chore::Retain), 1);
    assert!(world.dir.compacted()[0].has_sealed_segments());
    world.run_periodic_tasks_until_idle();
}

#[test]
fn a_producer_of_an_idle_partition_expires() {
    let world = TestBroker::with_open_log(&[("producer.id.expiration.ms", "7200000")]);
    world.append_batch(&keyed_batch(BatchBuilder::new().producer(ProducerStamp {
        id: ProducerId::from_wire(7).unwrap(),
        epoch: ProducerEpoch::ZERO,
        base_sequence: Some(Sequence::ZERO),
    })));
    world.run_periodic_tasks_until_idle();
    let producers_at = |ahead| {
        world.set_wall_clock_shift(ahead);
        let visited = world.run_periodic_work(Chore::ExpireProducers);
        let (to, mut producers) = tokio::sync::oneshot::channel();
        world.replica().post_event(Event::Producers(to));
        (visited, producers.try_recv().unwrap().len())
    };
    assert_eq!(
        [HOUR_MS, 3 * HOUR_MS, 9 * HOUR_MS].map(producers_at),
        [(0, 1), (1, 0), (0, 0)]
    );
}

#[test]
fn no_periodic_task_is_due_for_a_deleted_replica() {
    let world = TestBroker::with_open_log(&[]);
    world.append_batch(&batch(1, 10));
    world.run_periodic_tasks_until_idle();
    let _still_held = world.replica();
    world
        .replicas
        .delete(&[replica_key()], Refusal::Gone, |_| None);
    world.set_wall_clock_shift(9000 * HOUR_MS);
    assert_eq!(
        Chore::ALL.map(|chore| world.run_periodic_work(chore)),
        [0; 3]
    );
}

fn keyed_batch(mut builder: BatchBuilder) -> Vec<u8> {
    let record = NewRecord {
        timestamp: clock::wall(),
        key: Some(b"k"),
        value: Some(b"v"),
        ..NewRecord::default()
    };
    builder.append(&record).unwrap();
    builder.build().unwrap()
}

/// Invariant R12: after a failover, a follower's log may start later than the new leader's, because
/// of the previous leader's retention.
#[test]
fn a_leader_adopts_a_followers_log_start_only_if_the_records_below_have_expired() {
    for (limit, start) in [
        (("log.retention.bytes", "1"), 2),
        (("log.retention.ms", "1"), 2),
        (("log.retention.ms", "-1"), 0),
    ] {
        let world = TestBroker::with_follower(&[LOCAL_BROKER, FOLLOWER], &[limit]);
        world
            .replicas
            .set_feature_level(ottla_metadata::feature::Feature::Checkups.level());
        world.append_batch(&batch(2, 10));
        world.catch_up_follower();
        world.append_batch(&batch(2, 10));
        world.set_wall_clock_shift(60_000);
        world.replica().follower_fetched(FollowerFetch {
            log_start: Offset::from(2_u32),
            ..world.fetch_request_at_log_end()
        });
        world.run_io();
        world.advance_monotonic_clock(2 * LAG_MAX_MS);
        assert_eq!(
            (world.log_start(), world.isr_check_shrinks()),
            (start, start == 0),
            "{limit:?}"
        );
    }
}

#[test]
fn writes_count_as_stalled_only_while_none_is_committed() {
    let mut world = TestBroker::with_open_log(&[]);
    world.elect_one_of_two(LOCAL_BROKER);
    let is_stalled = || !world.replicas.stalled_for(SHORT_TIMEOUT).is_empty();
    world.clock.advance_monotonic(SHORT_TIMEOUT);
    world.produce(Acks::All, LONG_TIMEOUT);
    assert!(!is_stalled(), "the idle time does not count");
    world.clock.advance_monotonic(SHORT_TIMEOUT);
    world.produce(Acks::All, LONG_TIMEOUT);
    assert!(is_stalled());
    world.acknowledge_as_other_broker(1);
    assert!(!is_stalled(), "one write was committed");
    world.acknowledge_as_other_broker(2);
    world.clock.advance_monotonic(SHORT_TIMEOUT);
    assert!(!is_stalled(), "no write waits");
}
