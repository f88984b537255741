//! Tests offsets that are committed in transactions.

use ottla_storage::batch::EndTxnMarker;
use ottla_storage::producer_state::{MarkerAppend, ProducerError, TxnContext, TxnVersion};
use ottla_storage::{ProducerEpoch, ProducerId};

use super::*;
use crate::group::request::InTransaction;

fn producer_id(id: i64) -> ProducerId {
    ProducerId::from_wire(id).unwrap()
}

pub(super) fn transactional_commit_request(producer: i64, offset: i64, by: Identity) -> Request {
    let Request::CommitOffsets(plain) = commit_request("g", offset) else {
        unreachable!()
    };
    let transaction = Some(InTransaction {
        producer: producer_id(producer),
        epoch: ProducerEpoch::ZERO,
        context: TxnContext::default(),
    });
    Request::CommitOffsets(CommitOffsets {
        by,
        transaction,
        ..plain
    })
}

pub(super) fn end_transaction_request(producer: i64, is_commit: bool) -> Request {
    Request::EndTransaction(MarkerAppend {
        id: producer_id(producer),
        epoch: ProducerEpoch::ZERO,
        marker: EndTxnMarker {
            is_commit,
            coordinator_epoch: 0,
        },
        version: TxnVersion::V1,
    })
}

impl World {
    /// Sends the request, appends and commits its records, and returns the response.
    pub(super) fn complete_request(&mut self, request: Request) -> Response {
        let ask = self.send_request(request);
        self.append_batches();
        for id in std::mem::take(&mut self.transactional_batches) {
            self.handle_event(Event::Appended(id, self.log_end_offset()));
        }
        self.advance_high_watermark();
        self.answers.remove(&ask).unwrap()
    }

    /// The group's committed offset, and whether an open transaction may still change it.
    fn fetch_offset_and_unstable_flag(&mut self) -> (Option<i64>, bool) {
        let Response::FetchOffsets(Ok(fetched)) = self.complete_request(fetch_request("g", true))
        else {
            panic!()
        };
        let fetched = &fetched.offsets[0];
        (
            fetched.committed.as_ref().map(|it| it.offset),
            fetched.is_unstable,
        )
    }
}

/// Invariant C3: a transaction's offset takes effect only if the transaction commits. Among the
/// offsets that take effect, the last record in the log wins.
#[test]
fn c3_the_last_committed_offset_in_log_order_wins() {
    let pending =
        |producer, offset| transactional_commit_request(producer, offset, anonymous_identity());
    let delete = || Request::DeleteGroup("g".into());
    #[rustfmt::skip]
    let table = [
        (vec![pending(1, 5)], (None, true)),
        (vec![pending(1, 5), end_transaction_request(1, true)], (Some(5), false)),
        (vec![pending(1, 5), pending(1, 6), end_transaction_request(1, true)], (Some(6), false)),
        (vec![commit_request("g", 3), pending(1, 5), end_transaction_request(1, false)], (Some(3), false)),
        (vec![pending(1, 5), commit_request("g", 3), end_transaction_request(1, true)], (Some(3), false)),
        (vec![pending(1, 5), end_transaction_request(2, true)], (None, true)),
        (vec![pending(1, 5), pending(2, 6), end_transaction_request(1, true)], (Some(5), true)),
        (vec![pending(1, 5), pending(2, 6), end_transaction_request(2, true), end_transaction_request(1, true)], (Some(6), false)),
        (vec![pending(1, 5), pending(2, 6), end_transaction_request(2, false), end_transaction_request(1, true)], (Some(5), false)),
        (vec![pending(1, 5), delete(), end_transaction_request(1, true)], (None, false)),
    ];
    for (requests, expected) in table {
        let mut world = World::new();
        let case = format!("{requests:?}");
        for request in requests {
            world.complete_request(request);
        }
        assert_eq!(world.fetch_offset_and_unstable_flag(), expected, "{case}");
    }
}

/// Invariant C4: a producer that the log refuses cannot commit offsets. The refusal does not affect
/// other requests.
#[test]
fn c4_a_rejected_append_fails_only_the_request_that_caused_it() {
    let mut world = World::new();
    let zombie = world.send_request(transactional_commit_request(1, 5, anonymous_identity()));
    let plain = world.send_request(commit_request("g", 3));
    let error = ProducerError::NotVerified { id: producer_id(1) };
    let refused = world.transactional_batches.pop().unwrap();
    world.handle_event(Event::Refused(refused, error));
    assert_eq!(world.fetch_offset_and_unstable_flag(), (Some(3), false));
    assert!(
        matches!(&world.answers[&zombie], Response::CommitOffsets(Err(GroupError::Producer(it))) if *it == error)
    );
    assert!(matches!(
        world.answers[&plain],
        Response::CommitOffsets(Ok(_))
    ));
}

/// Invariant C4: a fenced member cannot commit offsets, even in a transaction.
#[test]
fn c4_a_transactional_commit_with_a_member_id_needs_the_current_generation() {
    let mut world = World::new();
    world.send_request(Request::Join(join_request("g")));
    world.tick_after(world.settings.initial_rebalance_delay);
    let by = |member: &str, generation| Identity {
        member: member.into(),
        instance: None,
        generation,
    };
    for (by, expected) in [
        (by("m", 1), None),
        (anonymous_identity(), None),
        (by("m", 0), Some(GroupError::IllegalGeneration)),
        (by("gone", 1), Some(GroupError::UnknownMemberId)),
    ] {
        let Response::CommitOffsets(answer) =
            world.complete_request(transactional_commit_request(1, 5, by))
        else {
            panic!()
        };
        assert_eq!(answer.err(), expected);
    }
}
