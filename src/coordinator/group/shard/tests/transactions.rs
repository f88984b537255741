//! Offsets that are committed in transactions.

use ottla_storage::batch::EndTxnMarker;
use ottla_storage::producer_state::{MarkerAppend, ProducerError, TxnContext, TxnVersion};
use ottla_storage::{ProducerEpoch, ProducerId};

use super::*;
use crate::group::request::InTransaction;

fn pid(id: i64) -> ProducerId {
    ProducerId::from_wire(id).unwrap()
}

pub(super) fn commit_in(producer: i64, offset: i64, by: Identity) -> Request {
    let Request::CommitOffsets(plain) = commit("g", offset) else {
        unreachable!()
    };
    let transaction = Some(InTransaction {
        producer: pid(producer),
        epoch: ProducerEpoch::ZERO,
        context: TxnContext::default(),
    });
    Request::CommitOffsets(CommitOffsets {
        by,
        transaction,
        ..plain
    })
}

pub(super) fn marker(producer: i64, is_commit: bool) -> Request {
    Request::EndTransaction(MarkerAppend {
        id: pid(producer),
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
    pub(super) fn carry_out(&mut self, request: Request) -> Response {
        let ask = self.ask(request);
        self.append();
        for id in std::mem::take(&mut self.of_producers) {
            self.event(Event::Appended(id, self.end()));
        }
        self.commit();
        self.answers.remove(&ask).unwrap()
    }

    /// The group's committed offset, and whether an open transaction may still change it.
    fn position(&mut self) -> (Option<i64>, bool) {
        let Response::FetchOffsets(Ok(fetched)) = self.carry_out(fetch("g", true)) else {
            panic!()
        };
        let fetched = &fetched.offsets[0];
        (
            fetched.committed.as_ref().map(|it| it.offset),
            fetched.is_unstable,
        )
    }
}

/// Invariant C3: a transaction's offset takes effect only if the transaction commits. Among the offsets that take effect, the last
/// record in the log wins.
#[test]
fn c3_the_last_committed_offset_in_log_order_wins() {
    let pending = |producer, offset| commit_in(producer, offset, anonymous());
    let delete = || Request::DeleteGroup("g".into());
    #[rustfmt::skip]
    let table = [
        (vec![pending(1, 5)], (None, true)),
        (vec![pending(1, 5), marker(1, true)], (Some(5), false)),
        (vec![pending(1, 5), pending(1, 6), marker(1, true)], (Some(6), false)),
        (vec![commit("g", 3), pending(1, 5), marker(1, false)], (Some(3), false)),
        (vec![pending(1, 5), commit("g", 3), marker(1, true)], (Some(3), false)),
        (vec![pending(1, 5), marker(2, true)], (None, true)),
        (vec![pending(1, 5), pending(2, 6), marker(1, true)], (Some(5), true)),
        (vec![pending(1, 5), pending(2, 6), marker(2, true), marker(1, true)], (Some(6), false)),
        (vec![pending(1, 5), pending(2, 6), marker(2, false), marker(1, true)], (Some(5), false)),
        (vec![pending(1, 5), delete(), marker(1, true)], (None, false)),
    ];
    for (requests, expected) in table {
        let (mut world, case) = (World::new(), format!("{requests:?}"));
        for request in requests {
            world.carry_out(request);
        }
        assert_eq!(world.position(), expected, "{case}");
    }
}

/// Invariant C4: a producer that the log rejects cannot commit offsets. The rejection does not affect other requests.
#[test]
fn c4_a_batch_that_the_log_refuses_fails_its_request_and_nothing_else() {
    let mut world = World::new();
    let zombie = world.ask(commit_in(1, 5, anonymous()));
    let plain = world.ask(commit("g", 3));
    let error = ProducerError::NotVerified { id: pid(1) };
    let refused = world.of_producers.pop().unwrap();
    world.event(Event::Refused(refused, error));
    assert_eq!(world.position(), (Some(3), false));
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
    world.ask(Request::Join(join("g")));
    world.tick_after(world.settings.initial_rebalance_delay);
    let by = |member: &str, generation| Identity {
        member: member.into(),
        instance: None,
        generation,
    };
    for (by, expected) in [
        (by("m", 1), None),
        (anonymous(), None),
        (by("m", 0), Some(GroupError::IllegalGeneration)),
        (by("gone", 1), Some(GroupError::UnknownMemberId)),
    ] {
        let Response::CommitOffsets(answer) = world.carry_out(commit_in(1, 5, by)) else {
            panic!()
        };
        assert_eq!(answer.err(), expected);
    }
}
