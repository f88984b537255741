//! Tests the transaction coordinator's state transitions, and how requests wait for log commits and
//! transaction markers.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_config::TransactionConfig;
use ottla_metadata::MetadataImage;
use ottla_storage::Offset;
use ottla_storage::producer_state::TxnVersion::{self, V1, V2};
use ottla_storage::time::{MonoMillis, WallMillis};

use super::request::TxnError::{
    self, Concurrent, EmptyId, Fenced, InvalidState, InvalidTimeout, NeedsProducerId, NotFound,
    TooLarge, WrongProducerId,
};
use super::request::{Answer, End, Init, ListFilter, Operation, Partitions, Request, Response};
use super::shard::{Action, Cx, Event, Markers, Record, Shard};
use super::state::{LAST_EPOCH, Producer, State, Transaction};
use crate::core::{AskId, BatchId, TopicPartition, Unserved};
use crate::read_only_tests::{make_read_only, make_standby};

const TRANSACTIONAL_ID: &str = "id";
const PID: i64 = 7;
const SPARE_PID: i64 = 8;
const TIMEOUT_MS: i32 = 10_000;

/// The coordinator of one `__transaction_state` partition (a shard), with its log and the markers
/// and responses that it has produced.
#[derive(Default)]
struct TestCoordinator {
    shard: Shard,
    now: u64,
    image: MetadataImage,
    settings: TransactionConfig,
    unwritten: Vec<(BatchId, Vec<Record>)>,
    log: Vec<Record>,
    markers: Vec<Markers>,
    answers: BTreeMap<AskId, Response>,
    request_count: u64,
}

impl TestCoordinator {
    /// Creates a transactional id whose producer has this epoch and has not started a transaction.
    fn with_producer_at_epoch(epoch: i16) -> Self {
        let mut world = Self::default();
        world
            .send_and_get_response(init_pid_request(None, Some(PID)))
            .unwrap();
        world.log[0].value.as_mut().unwrap().producer.epoch = epoch;
        world.fail_over();
        world
    }

    fn run_and_collect_actions(
        &mut self,
        then: impl FnOnce(&mut Shard, &Cx<'_>, &mut Vec<Action>),
    ) {
        let cx = Cx {
            now: MonoMillis::from_millis(self.now),
            wall: WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap()),
            expiry: WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap()),
            image: &self.image,
            settings: &self.settings,
        };
        let mut actions = Vec::new();
        then(&mut self.shard, &cx, &mut actions);
        self.shard.flush(&mut actions);
        for action in actions {
            match action {
                Action::Append(id, records) => self.unwritten.push((id, records)),
                Action::Answer(ask, response) => {
                    assert!(self.answers.insert(ask, response).is_none());
                }
                Action::WriteMarkers(markers) => self.markers.push(markers),
                Action::TimedOut(_) => {}
            }
        }
    }

    fn handle_event(&mut self, event: Event) {
        self.run_and_collect_actions(|shard, cx, actions| shard.handle(cx, event, actions));
    }

    fn send_request(&mut self, id: &str, operation: Operation) -> AskId {
        self.request_count += 1;
        self.handle_event(Event::Ask(
            AskId(self.request_count),
            Request::Of(id.into(), operation),
        ));
        AskId(self.request_count)
    }

    /// Appends and commits all batches that the shard has requested.
    fn commit_batches(&mut self) {
        for (id, records) in std::mem::take(&mut self.unwritten) {
            self.log.extend(records);
            let end = Offset::ZERO.saturating_add(self.log.len() as u64);
            self.handle_event(Event::Appended(id, end));
            self.handle_event(Event::Committed(end));
        }
    }

    fn write_markers(&mut self) {
        for markers in std::mem::take(&mut self.markers) {
            self.run_and_collect_actions(|shard, cx, actions| {
                shard.markers_written(cx, &markers.id, actions);
            });
        }
        self.commit_batches();
    }

    fn advance_millis(&mut self, millis: u64) {
        self.now += millis;
        self.handle_event(Event::Tick);
        self.commit_batches();
    }

    /// Sends a request and returns the response. No markers are written, so a request that waits
    /// for markers fails with `Concurrent`.
    fn send_and_get_response(&mut self, operation: Operation) -> Response {
        let ask = self.send_request(TRANSACTIONAL_ID, operation);
        self.commit_batches();
        if !self.answers.contains_key(&ask) {
            self.advance_millis(100);
        }
        self.answers.remove(&ask).unwrap()
    }

    /// Simulates a failover by rebuilding the shard from the log.
    fn fail_over(&mut self) {
        self.shard = Shard::default();
        self.unwritten.clear();
        self.markers.clear();
        for mut record in self.log.clone() {
            record.value.iter_mut().for_each(|it| it.last_epoch = None);
            self.shard.replay(record);
        }
        self.run_and_collect_actions(Shard::start);
    }

    fn last_logged_state(&self) -> Option<&Transaction> {
        self.log.last()?.value.as_ref()
    }
}

fn producer(epoch: i16) -> Producer {
    Producer { id: PID, epoch }
}

fn init_pid_request(continues: Option<Producer>, spare_id: Option<i64>) -> Operation {
    Operation::Init(Init {
        timeout_ms: TIMEOUT_MS,
        continues,
        spare_id,
    })
}

fn one_partition(producer: Producer, partition: i32) -> Partitions {
    let partitions = [TopicPartition {
        topic: "t".into(),
        partition,
    }]
    .into();
    Partitions {
        producer,
        partitions,
    }
}

fn add_partition_request(producer: Producer) -> Operation {
    Operation::Add(one_partition(producer, 0), V1)
}

fn end_txn_request(producer: Producer, is_commit: bool, version: TxnVersion) -> Operation {
    Operation::End(End {
        producer,
        is_commit,
        version,
        spare_id: Some(SPARE_PID),
    })
}

/// The state of the transactional id at the start of a test case. The setup uses a producer that
/// starts at epoch 5.
#[derive(Clone, Copy, Debug)]
enum InitialState {
    Unknown,
    Empty,
    Ongoing,
    /// The transaction is committed (true) or aborted (false), but its markers are not written yet.
    Prepared(bool, TxnVersion),
    Completed(bool, TxnVersion),
    TimedOut,
}

impl InitialState {
    fn build_coordinator(self) -> TestCoordinator {
        if matches!(self, Self::Unknown) {
            return TestCoordinator::default();
        }
        let mut world = TestCoordinator::with_producer_at_epoch(5);
        if !matches!(self, Self::Empty) {
            world
                .send_and_get_response(add_partition_request(producer(5)))
                .unwrap();
        }
        match self {
            Self::Prepared(is_commit, version) | Self::Completed(is_commit, version) => {
                world
                    .send_and_get_response(end_txn_request(producer(5), is_commit, version))
                    .unwrap();
            }
            Self::TimedOut => world.advance_millis(10_000),
            Self::Unknown | Self::Empty | Self::Ongoing => {}
        }
        if matches!(self, Self::Completed(..) | Self::TimedOut) {
            world.write_markers();
        }
        world
    }
}

/// Invariant C4: a fenced producer cannot change a transaction. The table also covers valid
/// requests and retries.
#[test]
fn c4_each_request_gets_the_expected_response_in_each_state() {
    use InitialState::{Completed, Empty, Ongoing, Prepared, TimedOut, Unknown};
    let p = producer;
    let other = Producer { id: 99, epoch: 5 };
    let told = |epoch| Ok(Answer::Producer(p(epoch)));
    let verify = |producer, partition| Operation::Verify(one_partition(producer, partition));
    let missing = || Ok(Answer::Missing(one_partition(other, 1).partitions));
    let timeout = |timeout_ms| {
        Operation::Init(Init {
            timeout_ms,
            continues: None,
            spare_id: Some(PID),
        })
    };
    // Columns: initial state, request, expected response, state that is written (if any).
    #[rustfmt::skip]
    let table: Vec<(InitialState, Operation, Response, Option<&str>)> = vec![
        (Unknown, init_pid_request(None, None), Err(NeedsProducerId), None),
        (Unknown, init_pid_request(None, Some(PID)), told(0), Some("Empty")),
        (Unknown, init_pid_request(Some(other), Some(PID)), told(0), Some("Empty")),
        (Unknown, timeout(0), Err(InvalidTimeout), None),
        (Unknown, timeout(-1), Err(InvalidTimeout), None),
        (Unknown, timeout(900_001), Err(InvalidTimeout), None),
        (Unknown, timeout(900_000), told(0), Some("Empty")),
        (Unknown, add_partition_request(p(5)), Err(WrongProducerId), None),
        (Unknown, verify(p(5), 0), Err(WrongProducerId), None),
        (Unknown, end_txn_request(p(5), true, V1), Err(WrongProducerId), None),
        (Unknown, end_txn_request(p(5), false, V2), Err(WrongProducerId), None),
        (Unknown, Operation::Describe, Err(NotFound), None),

        (Empty, init_pid_request(None, None), told(6), Some("Empty")),
        (Empty, init_pid_request(Some(p(5)), None), told(6), Some("Empty")),
        (Empty, init_pid_request(Some(p(4)), None), Err(Fenced), None),
        (Empty, init_pid_request(Some(other), None), Err(Fenced), None),
        (Empty, add_partition_request(p(5)), Ok(Answer::Done), Some("Ongoing")),
        (Empty, add_partition_request(p(4)), Err(Fenced), None),
        (Empty, add_partition_request(p(6)), Err(Fenced), None),
        (Empty, add_partition_request(other), Err(WrongProducerId), None),
        (Empty, verify(p(5), 1), missing(), None),
        (Empty, end_txn_request(p(5), true, V1), Err(InvalidState), None),
        (Empty, end_txn_request(p(5), false, V1), Err(InvalidState), None),
        (Empty, end_txn_request(p(5), true, V2), Err(InvalidState), None),
        (Empty, end_txn_request(p(5), false, V2), told(6), Some("CompleteAbort")),
        (Empty, end_txn_request(p(4), false, V2), Err(Fenced), None),

        (Ongoing, init_pid_request(None, None), Err(Concurrent), Some("PrepareAbort")),
        (Ongoing, init_pid_request(Some(p(5)), None), Err(Concurrent), Some("PrepareAbort")),
        (Ongoing, init_pid_request(Some(p(4)), None), Err(Fenced), None),
        (Ongoing, add_partition_request(p(5)), Ok(Answer::Done), Some("Ongoing")),
        (Ongoing, Operation::Add(one_partition(p(5), 0), V2), Ok(Answer::Done), None),
        (Ongoing, Operation::Add(one_partition(p(5), 1), V2), Ok(Answer::Done), Some("Ongoing")),
        (Ongoing, add_partition_request(p(4)), Err(Fenced), None),
        (Ongoing, verify(p(5), 0), Ok(Answer::Missing([].into())), None),
        (Ongoing, verify(p(5), 1), missing(), None),
        (Ongoing, verify(p(4), 0), Err(Fenced), None),
        (Ongoing, verify(other, 0), Err(WrongProducerId), None),
        (Ongoing, end_txn_request(p(5), true, V1), told(5), Some("PrepareCommit")),
        (Ongoing, end_txn_request(p(5), false, V1), told(5), Some("PrepareAbort")),
        (Ongoing, end_txn_request(p(5), true, V2), told(6), Some("PrepareCommit")),
        (Ongoing, end_txn_request(p(5), false, V2), told(6), Some("PrepareAbort")),
        (Ongoing, end_txn_request(p(4), true, V1), Err(Fenced), None),
        (Ongoing, end_txn_request(p(4), true, V2), Err(Fenced), None),
        (Ongoing, end_txn_request(other, true, V1), Err(WrongProducerId), None),
        (Ongoing, end_txn_request(other, true, V2), Err(WrongProducerId), None),

        (Prepared(true, V1), init_pid_request(None, None), Err(Concurrent), None),
        (Prepared(true, V1), add_partition_request(p(5)), Err(Concurrent), None),
        (Prepared(true, V1), verify(p(5), 0), Err(Concurrent), None),
        (Prepared(true, V1), end_txn_request(p(5), true, V1), Err(Concurrent), None),
        (Prepared(true, V1), end_txn_request(p(5), false, V1), Err(InvalidState), None),
        (Prepared(false, V1), end_txn_request(p(5), false, V1), Err(Concurrent), None),
        (Prepared(false, V1), end_txn_request(p(5), true, V1), Err(InvalidState), None),
        (Prepared(true, V2), add_partition_request(p(6)), Err(Concurrent), None),
        (Prepared(true, V2), end_txn_request(p(5), true, V2), told(6), None),
        (Prepared(true, V2), end_txn_request(p(5), false, V2), Err(InvalidState), None),
        (Prepared(true, V2), end_txn_request(p(6), false, V2), Err(Concurrent), None),
        (Prepared(false, V2), end_txn_request(p(5), false, V2), told(6), None),
        (Prepared(false, V2), end_txn_request(p(5), true, V2), Err(InvalidState), None),

        (Completed(true, V1), init_pid_request(None, None), told(6), Some("Empty")),
        (Completed(true, V1), add_partition_request(p(5)), Ok(Answer::Done), Some("Ongoing")),
        (Completed(true, V1), verify(p(5), 1), missing(), None),
        (Completed(true, V1), end_txn_request(p(5), true, V1), told(5), Some("CompleteCommit")),
        (Completed(true, V1), end_txn_request(p(5), false, V1), Err(InvalidState), None),
        (Completed(false, V1), end_txn_request(p(5), false, V1), told(5), Some("CompleteAbort")),
        (Completed(false, V1), end_txn_request(p(5), true, V1), Err(InvalidState), None),
        (Completed(true, V2), init_pid_request(Some(p(5)), None), told(6), Some("Empty")),
        (Completed(true, V2), add_partition_request(p(5)), Err(Fenced), None),
        (Completed(true, V2), add_partition_request(p(6)), Ok(Answer::Done), Some("Ongoing")),
        (Completed(true, V2), end_txn_request(p(5), true, V2), told(6), None),
        (Completed(true, V2), end_txn_request(p(5), false, V2), Err(InvalidState), None),
        (Completed(true, V2), end_txn_request(p(6), true, V2), Err(InvalidState), None),
        (Completed(true, V2), end_txn_request(p(6), false, V2), told(7), Some("CompleteAbort")),
        (Completed(true, V2), end_txn_request(p(4), true, V2), Err(Fenced), None),
        (Completed(false, V2), end_txn_request(p(5), false, V2), told(6), None),
        (Completed(false, V2), end_txn_request(p(5), true, V2), Err(InvalidState), None),

        (TimedOut, init_pid_request(Some(p(5)), None), told(6), Some("Empty")),
        (TimedOut, init_pid_request(None, None), told(7), Some("Empty")),
        (TimedOut, add_partition_request(p(5)), Err(Fenced), None),
        (TimedOut, end_txn_request(p(5), true, V1), Err(Fenced), None),
        (TimedOut, end_txn_request(p(5), true, V2), Err(InvalidState), None),
        (TimedOut, end_txn_request(p(5), false, V2), told(6), None),
    ];
    // The results must be the same after a failover.
    for has_moved in [false, true] {
        for (from, operation, expected, state) in table.clone() {
            let mut world = from.build_coordinator();
            if has_moved {
                world.fail_over();
            }
            let case = format!("{from:?} {operation:?}, moved: {has_moved}");
            let before = world.log.len();
            assert_eq!(world.send_and_get_response(operation), expected, "{case}");
            let written = world
                .last_logged_state()
                .filter(|_| world.log.len() > before);
            assert_eq!(written.map(|it| it.state.name()), state, "{case}");
        }
    }
}

/// Invariant C3: the coordinator confirms no `EndTxn` and sends no marker before the record with
/// the outcome is committed.
#[test]
fn c3_no_response_or_marker_is_sent_before_the_outcome_is_committed() {
    let mut world = InitialState::Ongoing.build_coordinator();
    let commit = world.send_request(TRANSACTIONAL_ID, end_txn_request(producer(5), true, V2));
    let again = world.send_request(TRANSACTIONAL_ID, end_txn_request(producer(5), true, V2));
    assert!(world.answers.is_empty() && world.markers.is_empty());
    world.commit_batches();
    assert_eq!(world.answers[&commit], world.answers[&again]);
    let [markers] = world.markers.as_slice() else {
        panic!("{:?}", world.markers)
    };
    assert_eq!((markers.producer, markers.is_commit), (producer(6), true));
    // The next coordinator cannot know whether the markers were written, so it requests them again.
    let expected = world.markers.clone();
    world.fail_over();
    assert_eq!(world.markers, expected);
}

#[test]
fn a_waiting_request_continues_once_the_markers_are_written() {
    let mut world = InitialState::Ongoing.build_coordinator();
    let second = world.send_request(TRANSACTIONAL_ID, init_pid_request(None, None));
    world.commit_batches();
    assert_eq!(
        world.markers[0].producer,
        producer(6),
        "they fence the first producer"
    );
    assert!(world.answers.is_empty());
    world.write_markers();
    assert_eq!(world.answers[&second], Ok(Answer::Producer(producer(7))));
    assert_eq!(
        world.send_and_get_response(init_pid_request(Some(producer(5)), None)),
        Err(Fenced)
    );
}

#[test]
fn a_request_fails_if_its_record_is_not_committed_in_time() {
    let mut world = InitialState::Ongoing.build_coordinator();
    let commit = world.send_request(TRANSACTIONAL_ID, end_txn_request(producer(5), true, V2));
    world.now += 5000;
    world.handle_event(Event::Tick);
    assert_eq!(
        world.answers[&commit],
        Err(TxnError::Unserved(Unserved::NotAvailable))
    );
}

#[test]
fn a_timeout_runs_from_the_transactions_start_even_after_a_failover() {
    let mut world = InitialState::Ongoing.build_coordinator();
    world.advance_millis(6000);
    world
        .send_and_get_response(Operation::Add(one_partition(producer(5), 1), V1))
        .unwrap();
    world.advance_millis(2000);
    world.fail_over();
    world.advance_millis(1999);
    assert!(world.markers.is_empty());
    world.advance_millis(1);
    assert_eq!(
        world.last_logged_state().unwrap().state,
        State::Prepare { is_commit: false }
    );
    assert_eq!(world.markers[0].partitions.len(), 2);
}

#[test]
fn an_idle_id_expires_and_one_that_waits_for_markers_does_not() {
    let week = u64::try_from(Duration::from_hours(7 * 24).as_millis()).unwrap();
    let mut world = InitialState::Prepared(true, V1).build_coordinator();
    world.advance_millis(2 * week);
    world.write_markers();
    world.advance_millis(week - 1);
    assert_eq!(world.shard.id_count(), 1);
    world.advance_millis(1);
    assert_eq!(
        (world.shard.id_count(), world.last_logged_state()),
        (0, None)
    );
}

#[test]
fn exhausting_the_epochs_assigns_a_new_producer_id() {
    let last = producer(LAST_EPOCH);
    let next = Producer {
        id: SPARE_PID,
        epoch: 0,
    };
    let told = Ok(Answer::Producer(next));

    let mut world = TestCoordinator::with_producer_at_epoch(LAST_EPOCH);
    assert_eq!(
        world.send_and_get_response(init_pid_request(Some(last), None)),
        Err(NeedsProducerId)
    );
    assert_eq!(
        world.send_and_get_response(init_pid_request(Some(last), Some(SPARE_PID))),
        told
    );
    assert_eq!(
        world.send_and_get_response(init_pid_request(Some(last), None)),
        told,
        "asked again"
    );

    let mut world = TestCoordinator::with_producer_at_epoch(LAST_EPOCH);
    world
        .send_and_get_response(add_partition_request(last))
        .unwrap();
    assert_eq!(
        world.send_and_get_response(end_txn_request(last, true, V2)),
        told
    );
    assert_eq!(world.markers[0].producer, producer(i16::MAX));
    world.fail_over();
    assert_eq!(
        world.send_and_get_response(end_txn_request(last, true, V2)),
        told,
        "asked again"
    );
    world.write_markers();
    world.fail_over();
    assert_eq!(
        world.send_and_get_response(end_txn_request(last, true, V2)),
        told,
        "and again"
    );
    assert_eq!(
        world.send_and_get_response(add_partition_request(last)),
        Err(WrongProducerId)
    );
    assert_eq!(
        world.send_and_get_response(add_partition_request(next)),
        Ok(Answer::Done)
    );

    for recovery in [
        end_txn_request(last, false, V2),
        init_pid_request(Some(last), Some(SPARE_PID)),
        init_pid_request(None, Some(SPARE_PID)),
    ] {
        let mut world = TestCoordinator::with_producer_at_epoch(LAST_EPOCH);
        world
            .send_and_get_response(add_partition_request(last))
            .unwrap();
        world.advance_millis(10_000);
        world.write_markers();
        assert_eq!(
            world.send_and_get_response(add_partition_request(producer(i16::MAX))),
            Err(Fenced)
        );
        assert_eq!(world.send_and_get_response(recovery), told);
    }
}

#[test]
fn an_empty_id_and_an_oversized_record_are_refused() {
    let mut world = InitialState::Empty.build_coordinator();
    let ask = world.send_request("", init_pid_request(None, Some(PID)));
    assert_eq!(world.answers[&ask], Err(EmptyId));
    world.settings.topic.segment_bytes = 400;
    assert_eq!(
        world.send_and_get_response(add_partition_request(producer(5))),
        Err(TooLarge)
    );
    assert_eq!(world.last_logged_state().unwrap().state, State::Empty);
}

/// Returns a coordinator that has just loaded `count` idle transactional ids from its log.
fn coordinator_with_idle_ids(count: usize) -> TestCoordinator {
    let mut world = TestCoordinator::with_producer_at_epoch(0);
    let value = world.log.pop().unwrap().value;
    let records = (0..count).map(|index| Record {
        id: format!("idle-{index}").into(),
        value: value.clone(),
    });
    world.log = records.collect();
    world.fail_over();
    world
}

fn is_tick_due(world: &TestCoordinator) -> bool {
    let now = MonoMillis::from_millis(world.now);
    world.shard.next_deadline().is_some_and(|at| at <= now)
}

/// Regression: `Shard::start` set the deadlines of all transactional ids in one call, during which
/// no request could be served.
#[test]
fn loaded_ids_get_their_deadlines_over_several_ticks() {
    let mut world = coordinator_with_idle_ids(2_000);
    let mut step_count = 0;
    while is_tick_due(&world) {
        world.advance_millis(0);
        step_count += 1;
    }
    assert!(step_count >= 4, "{step_count} steps");
    assert_eq!(world.shard.id_count(), 2_000);
    world.now += u64::try_from(world.settings.id_expiration.as_millis()).unwrap();
    while is_tick_due(&world) {
        world.advance_millis(0);
    }
    assert_eq!(world.shard.id_count(), 0);
}

/// Regression: a rolling restart can change the `transactional.id.expiration.ms` that is in effect.
/// Transactional ids that the coordinator had loaded before the change kept their old expiry times.
#[test]
fn a_new_expiration_setting_applies_to_ids_that_are_already_idle() {
    let day = Duration::from_hours(24);
    for (expiration, passed, expected) in [(day, day, 0), (day * 30, day * 8, 2_000)] {
        let mut world = coordinator_with_idle_ids(2_000);
        while is_tick_due(&world) {
            world.advance_millis(0);
        }
        world.settings.id_expiration = expiration;
        world.advance_millis(0);
        while is_tick_due(&world) {
            world.advance_millis(0);
        }
        world.now += u64::try_from(passed.as_millis()).unwrap();
        while is_tick_due(&world) {
            world.advance_millis(0);
        }
        assert_eq!(world.shard.id_count(), expected, "{expiration:?}");
    }
}

/// Regression: the shard expired ids faster than the log committed the tombstones. The tombstones
/// used up the limit on uncommitted records, so all producers were refused.
#[test]
fn a_mass_expiry_of_ids_does_not_block_producers() {
    let mut world = coordinator_with_idle_ids(21_000);
    world.now += u64::try_from(world.settings.id_expiration.as_millis()).unwrap();
    while is_tick_due(&world) {
        world.handle_event(Event::Tick);
    }
    let answer = world.send_and_get_response(init_pid_request(None, Some(PID)));
    assert_eq!(answer, Ok(Answer::Producer(producer(0))));
    while is_tick_due(&world) {
        world.advance_millis(0);
    }
    assert_eq!(world.shard.id_count(), 1);
}

#[test]
fn the_pages_of_a_listing_have_every_id_once() {
    for (count, expected_pages) in [(1, 1), (1_024, 2), (2_500, 3)] {
        let mut world = coordinator_with_idle_ids(count);
        let mut all = Vec::new();
        let mut after = None;
        for page in 1..=expected_pages {
            let request = Request::ListPage(ListFilter::default(), after);
            world.handle_event(Event::Ask(AskId(0), request));
            let Some(Ok(Answer::Page(listed, next))) = world.answers.remove(&AskId(0)) else {
                panic!("no page");
            };
            assert_eq!(next.is_none(), page == expected_pages);
            all.extend(listed);
            after = next;
        }
        assert_eq!(all.len(), count);
        assert!(all.is_sorted_by(|one, next| one.id < next.id));
    }
}

/// A producer that aborted each refused transaction and began another kept a switch from finishing.
#[test]
fn x7_in_a_read_only_cluster_a_transaction_can_end_but_not_begin() {
    for is_commit in [false, true] {
        let mut world = TestCoordinator::with_producer_at_epoch(0);
        world
            .send_and_get_response(add_partition_request(producer(0)))
            .unwrap();
        make_read_only(&mut world.image);
        world
            .send_and_get_response(end_txn_request(producer(0), is_commit, V1))
            .unwrap();
        world.write_markers();
        let begun = world.send_and_get_response(add_partition_request(producer(0)));
        assert_eq!(begun, Err(TxnError::ReadOnly));
    }
}

/// After a pause of a minute, librdkafka's abort got an error that is fatal for it.
#[test]
fn a_transaction_that_could_not_begin_can_be_aborted_but_a_committed_one_cannot() {
    let mut world = TestCoordinator::with_producer_at_epoch(0);
    let begin = || add_partition_request(producer(0));
    let end = |is_commit| end_txn_request(producer(0), is_commit, V1);
    for is_still_read_only in [true, false] {
        world.image = MetadataImage::default();
        world.send_and_get_response(begin()).unwrap();
        world.send_and_get_response(end(true)).unwrap();
        world.write_markers();
        make_read_only(&mut world.image);
        assert_eq!(world.send_and_get_response(end(false)), Err(InvalidState));
        world.send_and_get_response(begin()).unwrap_err();
        if !is_still_read_only {
            world.image = MetadataImage::default();
        }
        world.send_and_get_response(end(false)).unwrap();
    }
}

/// An overlooked producer was told that its transaction had committed, although the failover had
/// aborted its records.
#[test]
fn x7_a_standby_aborts_open_transactions_and_confirms_no_commit() {
    for is_reloaded in [false, true] {
        let mut world = TestCoordinator::with_producer_at_epoch(0);
        world
            .send_and_get_response(add_partition_request(producer(0)))
            .unwrap();
        make_standby(&mut world.image);
        let commit = || end_txn_request(producer(0), true, V1);
        assert_eq!(
            world.send_and_get_response(commit()),
            Err(TxnError::ReadOnly)
        );
        if is_reloaded {
            world.fail_over();
        } else {
            world.handle_event(Event::Metadata(Vec::new()));
        }
        world.advance_millis(1);
        world.image = MetadataImage::default();
        assert_eq!(
            world.send_and_get_response(commit()),
            Err(Fenced),
            "after a fail-back"
        );
    }
}
