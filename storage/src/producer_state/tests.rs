//! Tests of the producer state, including a comparison with a model that remembers every appended
//! batch.

use std::collections::BTreeMap;

use proptest::collection::vec;
use proptest::prelude::*;

use super::*;
use crate::batch::{BatchBuilder, NewRecord, ProducerStamp};

const DAY: Duration = Duration::from_hours(24);

fn id(raw: i64) -> ProducerId {
    ProducerId::from_wire(raw).unwrap()
}

fn epoch(raw: i16) -> ProducerEpoch {
    ProducerEpoch::from_wire(raw).unwrap()
}

fn sequence(raw: i32) -> Sequence {
    Sequence::from_wire(raw).unwrap()
}

/// Describes a batch of producer 7 that has `count` records and begins at the sequence number
/// `first`.
fn producer_append(at_epoch: i16, first: i32, count: u32) -> ProducerAppend {
    ProducerAppend {
        id: id(7),
        epoch: epoch(at_epoch),
        first_sequence: sequence(first),
        last_sequence: sequence(first).wrapping_add(count - 1),
        is_transactional: false,
    }
}

fn appended_batch(base: u32, count: u32) -> AppendedBatch {
    AppendedBatch {
        base_offset: Offset::from(base),
        last_offset: Offset::from(base + count - 1),
        timestamp: WallMillis::from_millis(i64::from(base) + 1000),
    }
}

fn encode_data_batch(base: u32, append: &ProducerAppend, count: u32) -> Vec<u8> {
    let mut builder = BatchBuilder::new()
        .base_offset(Offset::from(base))
        .transactional(append.is_transactional)
        .producer(ProducerStamp {
            id: append.id,
            epoch: append.epoch,
            base_sequence: Some(append.first_sequence),
        });
    for _ in 0..count {
        let timestamp = WallMillis::from_millis(i64::from(base) + 1000);
        builder
            .append(&NewRecord {
                timestamp,
                ..NewRecord::default()
            })
            .unwrap();
    }
    builder.build().unwrap()
}

fn encode_marker(base: u32, at_epoch: i16, is_commit: bool) -> Vec<u8> {
    let stamp = ProducerStamp {
        id: id(7),
        epoch: epoch(at_epoch),
        base_sequence: None,
    };
    let marker = EndTxnMarker {
        is_commit,
        coordinator_epoch: 3,
    };
    let timestamp = WallMillis::from_millis(i64::from(base) + 1000);
    let builder = BatchBuilder::end_txn(stamp, marker, timestamp).unwrap();
    builder.base_offset(Offset::from(base)).build().unwrap()
}

fn check_client_append(
    states: &ProducerStates,
    append: &ProducerAppend,
) -> Result<Verdict, ProducerError> {
    states.check(&StagedProducers::new(), append, AppendOrigin::Client)
}

fn commit_append(states: &mut ProducerStates, append: &ProducerAppend, at: AppendedBatch) {
    let mut staged = StagedProducers::new();
    staged.add(states, append, at);
    states.commit(staged, at.last_offset.next());
}

fn replay_batch(states: &mut ProducerStates, bytes: &[u8]) -> Option<CompletedTxn> {
    states.replay(&BatchView::parse(bytes).unwrap()).unwrap()
}

#[test]
fn an_unknown_producer_may_start_at_any_sequence() {
    let states = ProducerStates::new(Offset::ZERO);
    assert_eq!(
        check_client_append(&states, &producer_append(3, 99, 2)),
        Ok(Verdict::New)
    );
}

/// The next leader took batch 6 for a duplicate and refused batch 7, which is fatal to librdkafka.
#[test]
fn a_producer_continues_after_a_leader_that_forgot_it_has_repeated_its_batches() {
    let mut states = ProducerStates::new(Offset::ZERO);
    for (base, first) in [(0, 5), (1, 6), (2, 5)] {
        replay_batch(
            &mut states,
            &encode_data_batch(base, &producer_append(0, first, 1), 1),
        );
    }
    let next = producer_append(0, 6, 1);
    assert_eq!(check_client_append(&states, &next), Ok(Verdict::New));
}

#[test]
fn a_new_epoch_starts_at_sequence_zero_and_fences_the_old_epoch() {
    let mut states = ProducerStates::new(Offset::ZERO);
    commit_append(&mut states, &producer_append(3, 5, 2), appended_batch(0, 2));
    let refused = check_client_append(&states, &producer_append(4, 7, 1));
    assert!(matches!(
        refused,
        Err(ProducerError::OutOfOrderSequence { .. })
    ));
    assert_eq!(
        check_client_append(&states, &producer_append(4, 0, 1)),
        Ok(Verdict::New)
    );
    commit_append(&mut states, &producer_append(4, 0, 1), appended_batch(2, 1));
    let refused = check_client_append(&states, &producer_append(3, 7, 1));
    assert!(matches!(refused, Err(ProducerError::InvalidEpoch { .. })));
}

#[test]
fn retries_of_the_last_five_batches_are_duplicates() {
    let mut states = ProducerStates::new(Offset::ZERO);
    for i in 0..7 {
        let first = i32::try_from(i).unwrap() * 2;
        commit_append(
            &mut states,
            &producer_append(0, first, 2),
            appended_batch(i * 2, 2),
        );
    }
    for i in 2..7 {
        let first = i32::try_from(i).unwrap() * 2;
        let found = check_client_append(&states, &producer_append(0, first, 2));
        assert_eq!(found, Ok(Verdict::Duplicate(appended_batch(i * 2, 2))));
    }
    let refused = check_client_append(&states, &producer_append(0, 2, 2));
    assert!(matches!(
        refused,
        Err(ProducerError::OutOfOrderSequence { .. })
    ));
    // A batch with the same first sequence but a different record count is not a retry.
    let refused = check_client_append(&states, &producer_append(0, 12, 1));
    assert!(matches!(
        refused,
        Err(ProducerError::OutOfOrderSequence { .. })
    ));
}

#[test]
fn sequences_continue_after_wrapping() {
    let mut states = ProducerStates::new(Offset::ZERO);
    let across = producer_append(0, i32::MAX - 1, 4);
    assert_eq!(across.last_sequence, sequence(1));
    commit_append(&mut states, &across, appended_batch(0, 4));
    assert_eq!(
        check_client_append(&states, &across),
        Ok(Verdict::Duplicate(appended_batch(0, 4)))
    );
    assert_eq!(
        check_client_append(&states, &producer_append(0, 2, 1)),
        Ok(Verdict::New)
    );
    let reloaded =
        ProducerStates::decode(&states.encode(), Offset::from(4_u32), WallMillis::ZERO, DAY);
    assert_eq!(
        check_client_append(&reloaded.unwrap(), &across),
        Ok(Verdict::Duplicate(appended_batch(0, 4)))
    );
}

/// A staged batch is accepted but not yet written. The sequence check and the duplicate check must
/// both take it into account.
#[test]
fn a_staged_batch_affects_later_checks_but_not_the_committed_state() {
    let mut states = ProducerStates::new(Offset::ZERO);
    let first = producer_append(0, 0, 2);
    let second = producer_append(0, 2, 3);
    commit_append(&mut states, &first, appended_batch(0, 2));
    let before = states.clone();
    let mut staged = StagedProducers::new();
    staged.add(&states, &second, appended_batch(2, 3));
    let third = producer_append(0, 5, 1);
    let check = |states: &ProducerStates, staged: &StagedProducers, append| {
        states.check(staged, append, AppendOrigin::Client)
    };
    assert_eq!(check(&states, &staged, &third), Ok(Verdict::New));
    assert_eq!(
        check(&states, &staged, &second),
        Ok(Verdict::Duplicate(appended_batch(2, 3)))
    );
    assert!(check(&states, &StagedProducers::new(), &third).is_err());
    drop(staged.clone());
    assert_eq!(states, before);
    states.commit(staged, Offset::from(5_u32));
    assert_eq!(
        check(&states, &StagedProducers::new(), &third),
        Ok(Verdict::New)
    );
    assert_eq!(states.end(), Offset::from(5_u32));
}

#[test]
fn a_coordinator_append_skips_the_sequence_check() {
    let mut states = ProducerStates::new(Offset::ZERO);
    commit_append(&mut states, &producer_append(3, 0, 1), appended_batch(0, 1));
    let check = |append: &ProducerAppend| {
        states.check(&StagedProducers::new(), append, AppendOrigin::Coordinator)
    };
    assert_eq!(check(&producer_append(3, 0, 1)), Ok(Verdict::New));
    assert_eq!(check(&producer_append(3, 9, 1)), Ok(Verdict::New));
    assert!(check(&producer_append(2, 0, 1)).is_err());
}

#[test]
fn a_marker_ends_the_transaction_and_raises_the_epoch() {
    let mut states = ProducerStates::new(Offset::ZERO);
    let inside = ProducerAppend {
        is_transactional: true,
        ..producer_append(1, 0, 2)
    };
    assert_eq!(
        replay_batch(&mut states, &encode_data_batch(10, &inside, 2)),
        None
    );
    assert_eq!(states.first_open_transaction(), Some(Offset::from(10_u32)));
    let outside = producer_append(1, 2, 1);
    let refused = Err(ProducerError::InvalidTxnState { id: id(7) });
    assert_eq!(check_client_append(&states, &outside), refused);
    let more = ProducerAppend {
        is_transactional: true,
        ..outside
    };
    assert_eq!(
        replay_batch(&mut states, &encode_data_batch(12, &more, 1)),
        None
    );
    assert_eq!(states.first_open_transaction(), Some(Offset::from(10_u32)));

    let completed = replay_batch(&mut states, &encode_marker(13, 2, false)).unwrap();
    assert_eq!(completed.first_offset, Offset::from(10_u32));
    assert_eq!(completed.last_offset, Offset::from(13_u32));
    assert!(!completed.is_commit);
    assert_eq!(states.first_open_transaction(), None);
    assert_eq!(states.end(), Offset::from(14_u32));
    let entry = states.get(id(7)).unwrap();
    assert_eq!(
        (entry.coordinator_epoch(), entry.epoch()),
        (3, Some(epoch(2)))
    );
    // The new epoch has no batch yet, so its first sequence must be 0.
    assert_eq!(
        check_client_append(&states, &producer_append(2, 0, 1)),
        Ok(Verdict::New)
    );
    assert!(check_client_append(&states, &producer_append(2, 3, 1)).is_err());
    assert_eq!(replay_batch(&mut states, &encode_marker(14, 2, true)), None);
}

#[test]
fn an_idle_producer_expires_unless_its_transaction_is_open() {
    let mut states = ProducerStates::new(Offset::ZERO);
    let open = ProducerAppend {
        id: id(8),
        is_transactional: true,
        ..producer_append(0, 0, 1)
    };
    commit_append(&mut states, &producer_append(0, 0, 1), appended_batch(0, 1));
    commit_append(&mut states, &open, appended_batch(1, 1));
    let due = WallMillis::from_millis(1000).saturating_add(DAY);
    assert_eq!(
        states.expire(due.saturating_sub(Duration::from_millis(1)), DAY),
        0
    );
    assert_eq!(states.expire(due.saturating_add(DAY), DAY), 1);
    assert!(states.get(id(7)).is_none() && states.get(id(8)).is_some());
}

/// Checks each field except the CRC against docs/formats/producer-snapshot.md.
#[test]
fn the_snapshot_encoding_matches_kafka() {
    let mut states = ProducerStates::new(Offset::ZERO);
    commit_append(
        &mut states,
        &producer_append(3, 5, 2),
        appended_batch(40, 2),
    );
    let bytes = states.encode();
    assert_eq!(bytes.len(), 6 + 4 + 46);
    assert_eq!(bytes[..2], [0, 1]);
    assert_eq!(bytes[6..10], [0, 0, 0, 1]);
    assert_eq!(bytes[10..18], 7_i64.to_be_bytes());
    assert_eq!(bytes[18..20], 3_i16.to_be_bytes());
    assert_eq!(bytes[20..24], 6_i32.to_be_bytes());
    assert_eq!(bytes[24..32], 41_i64.to_be_bytes());
    assert_eq!(bytes[32..36], 1_i32.to_be_bytes());
    assert_eq!(bytes[36..44], 1040_i64.to_be_bytes());
    assert_eq!(bytes[44..48], (-1_i32).to_be_bytes());
    assert_eq!(bytes[48..56], (-1_i64).to_be_bytes());
}

#[test]
fn a_damaged_snapshot_is_refused() {
    let mut states = ProducerStates::new(Offset::ZERO);
    commit_append(
        &mut states,
        &producer_append(3, 5, 2),
        appended_batch(40, 2),
    );
    let good = states.encode();
    let decode = |bytes: &[u8]| ProducerStates::decode(bytes, Offset::ZERO, WallMillis::ZERO, DAY);
    assert_eq!(decode(&good).unwrap().encode(), good);
    for cut in 0..good.len() {
        assert!(decode(&good[..cut]).is_err(), "cut at {cut}");
    }
    for at in 0..good.len() {
        let mut bad = good.clone();
        bad[at] ^= 1;
        assert!(decode(&bad).is_err(), "damage at {at}");
    }
}

/// A reference model that stores every batch ever appended.
#[derive(Clone, Debug, Default)]
struct ReferenceModel {
    batches: BTreeMap<i64, Vec<(ProducerAppend, AppendedBatch)>>,
    end: u32,
}

#[derive(Debug, PartialEq, Eq)]
enum CheckOutcome {
    New,
    Duplicate(AppendedBatch),
    Epoch,
    Sequence,
}

impl ReferenceModel {
    fn expected_outcome(&self, append: &ProducerAppend) -> CheckOutcome {
        let Some((last, _)) = self
            .batches
            .get(&append.id.get())
            .and_then(|all| all.last())
        else {
            return CheckOutcome::New;
        };
        let all = &self.batches[&append.id.get()];
        let current: Vec<_> = all.iter().filter(|(b, _)| b.epoch == last.epoch).collect();
        let recent = current.iter().rev().take(5);
        let mut same = recent.filter(|(b, _)| {
            b.epoch == append.epoch
                && b.first_sequence == append.first_sequence
                && b.last_sequence == append.last_sequence
        });
        if let Some((_, at)) = same.next() {
            return CheckOutcome::Duplicate(*at);
        }
        if append.epoch < last.epoch {
            return CheckOutcome::Epoch;
        }
        let expected = if append.epoch == last.epoch {
            last.last_sequence.next()
        } else {
            Sequence::ZERO
        };
        if append.first_sequence == expected {
            CheckOutcome::New
        } else {
            CheckOutcome::Sequence
        }
    }

    fn add_batch(&mut self, append: &ProducerAppend, count: u32) -> AppendedBatch {
        let at = appended_batch(self.end, count);
        self.end += count;
        self.batches
            .entry(append.id.get())
            .or_default()
            .push((*append, at));
        at
    }
}

fn to_check_outcome(found: Result<Verdict, ProducerError>) -> CheckOutcome {
    match found {
        Ok(Verdict::New) => CheckOutcome::New,
        Ok(Verdict::Duplicate(at)) => CheckOutcome::Duplicate(at),
        Err(ProducerError::InvalidEpoch { .. }) => CheckOutcome::Epoch,
        Err(ProducerError::OutOfOrderSequence { .. }) => CheckOutcome::Sequence,
        Err(other) => unreachable!("no transactions here: {other}"),
    }
}

/// A batch that a producer may send: its next batch, a retry, or a batch with another epoch or a
/// sequence gap.
#[derive(Clone, Debug)]
struct ProduceAttempt {
    producer: i64,
    back: usize,
    epoch_step: i16,
    sequence_gap: u32,
    count: u32,
}

fn any_attempt() -> impl Strategy<Value = ProduceAttempt> {
    let epoch_step = prop_oneof![8 => Just(0_i16), 1 => Just(1), 1 => Just(-1)];
    let sequence_gap = prop_oneof![8 => Just(0_u32), 1 => 1..3_u32];
    (0..3_i64, 0..8_usize, epoch_step, sequence_gap, 1..4_u32).prop_map(
        |(producer, back, epoch_step, sequence_gap, count)| ProduceAttempt {
            producer,
            back,
            epoch_step,
            sequence_gap,
            count,
        },
    )
}

impl ProduceAttempt {
    fn to_append(&self, model: &ReferenceModel) -> (ProducerAppend, u32) {
        let sent = model.batches.get(&self.producer).map_or(&[][..], |all| all);
        let count = self.count;
        if let Some((old, at)) = self
            .back
            .checked_sub(1)
            .and_then(|back| sent.iter().rev().nth(back))
        {
            let count = at.last_offset.since(at.base_offset).unwrap() + 1;
            return (*old, u32::try_from(count).unwrap());
        }
        // Start near `i32::MAX`, so that the sequence can wrap during the test.
        let start = (0, sequence(i32::MAX - 4));
        let (at_epoch, next) = sent
            .last()
            .map_or(start, |(b, _)| (b.epoch.get(), b.last_sequence.next()));
        let next = if self.epoch_step > 0 {
            Sequence::ZERO
        } else {
            next
        };
        let first_sequence = next.wrapping_add(self.sequence_gap);
        let append = ProducerAppend {
            id: id(self.producer),
            epoch: epoch((at_epoch + self.epoch_step).max(0)),
            first_sequence,
            last_sequence: first_sequence.wrapping_add(count - 1),
            is_transactional: false,
        };
        (append, count)
    }
}

proptest! {
    /// Each element of `groups` is one log write of several batches, and some of the writes fail.
    /// For each batch, `ProducerStates::check` must give the same result as `ReferenceModel`. At
    /// the end, replaying the written batches must produce the same producer state.
    #[test]
    fn producer_checks_match_a_model_that_keeps_every_batch(
        groups in vec((vec(any_attempt(), 1..6), prop::bool::weighted(0.8)), 1..25),
    ) {
        let mut model = ReferenceModel::default();
        let mut states = ProducerStates::new(Offset::ZERO);
        let mut log = Vec::new();
        for (attempts, is_written) in groups {
            let mut staged = StagedProducers::new();
            let mut ahead = model.clone();
            let mut bytes = vec![];
            for attempt in attempts {
                let (append, count) = attempt.to_append(&ahead);
                let found = to_check_outcome(states.check(&staged, &append, AppendOrigin::Client));
                prop_assert_eq!(&found, &ahead.expected_outcome(&append));
                if found == CheckOutcome::New {
                    let at = ahead.add_batch(&append, count);
                    staged.add(&states, &append, at);
                    bytes.push(encode_data_batch(ahead.end - count, &append, count));
                }
            }
            if is_written {
                model = ahead;
                states.commit(staged, Offset::from(model.end));
                log.extend(bytes);
            }
        }
        let mut replayed = ProducerStates::new(Offset::ZERO);
        for bytes in &log {
            replay_batch(&mut replayed, bytes);
        }
        prop_assert_eq!(&replayed, &states);

        let reloaded =
            ProducerStates::decode(&states.encode(), states.end(), WallMillis::ZERO, DAY).unwrap();
        prop_assert_eq!(reloaded.encode(), states.encode());
        for (producer, entry) in states.iter() {
            let loaded = reloaded.get(producer).unwrap();
            prop_assert_eq!(loaded.last_batch(), entry.last_batch());
            prop_assert_eq!(loaded.last_sequence(), entry.last_sequence());
            prop_assert_eq!(loaded.epoch(), entry.epoch());
        }
    }

    #[test]
    fn decoding_a_snapshot_of_random_bytes_never_panics(bytes in vec(any::<u8>(), 0..120), with_crc in any::<bool>()) {
        let mut bytes = bytes;
        if with_crc && bytes.len() > 6 {
            let crc = crc32c::crc32c(&bytes[6..]).to_be_bytes();
            bytes[..2].copy_from_slice(&[0, 1]);
            bytes[2..6].copy_from_slice(&crc);
        }
        let _ = ProducerStates::decode(&bytes, Offset::ZERO, WallMillis::ZERO, DAY);
    }
}
