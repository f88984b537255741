//! The follower's side of a fetch session (KIP-227). It tracks the positions that the leader has
//! cached. Pure.
//!
//! - An incremental fetch names only the changes since the last fetch. The leader reuses the cached
//!   positions of the other partitions.
//! - After any failure, the next fetch is a full fetch. A session only saves bytes, and correctness
//!   does not depend on it.

use std::collections::{BTreeMap, BTreeSet};

use ottla_replica::ReplicaKey;
use ottla_storage::{LeaderEpoch, Offset};

/// The position from which a follower fetches a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The leader epoch that the follower expects. A leader in another epoch refuses the fetch.
    pub leader_epoch: LeaderEpoch,
    /// The end of the follower's log, or of its flushed part with `flush.on.ack`.
    pub offset: Offset,
    /// The last leader epoch that the follower's log knows.
    pub last_epoch: Option<LeaderEpoch>,
    /// Where the follower's log starts.
    pub log_start: Offset,
    /// The id of the stream of answers that this position acknowledges, or 0. A new id makes the
    /// leader restart at `offset`.
    pub stream_id: i32,
}

/// The contents of one fetch request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ask {
    /// The id of the fetch session, or 0 if there is none.
    pub session_id: i32,
    /// The fetch's sequence number in the session. 0 requests a new session.
    pub session_epoch: i32,
    /// The positions that are new or have changed. A full fetch has all positions.
    pub named: Vec<(ReplicaKey, Position)>,
    /// The partitions to remove from the session.
    pub forgotten: Vec<ReplicaKey>,
    /// How soon the leader should answer.
    pub purpose: Purpose,
}

/// The purpose of a fetch, which determines how long the leader may hold it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// The leader answers when it has records.
    Wait,
    /// The leader creates a session and answers at once, because only a fetch within a session can
    /// be hurried.
    Begin,
    /// The leader waits only briefly. Used when it keeps no session and an omitted partition will
    /// soon be ready.
    Brief,
    /// The leader stops holding the previous fetch, and answers at once with as few records as it
    /// can.
    Hurry,
}

impl Ask {
    /// Whether the leader may hold the fetch for so long that a new position must not wait for its
    /// answer.
    pub fn may_wait(&self) -> bool {
        self.purpose == Purpose::Wait
    }
}

/// The state of a session.
#[derive(Clone, Debug, Default)]
pub struct Session {
    /// The session id, or 0 if there is no session.
    id: i32,
    /// The session epoch of the next fetch. 0 requests a new session.
    epoch: i32,
    /// Whether the leader has answered that it keeps no session.
    is_declined: bool,
    /// The positions of the last fetch.
    requested: BTreeMap<ReplicaKey, Position>,
    /// The positions that the next fetch names.
    named: BTreeMap<ReplicaKey, Position>,
    /// The partitions of `requested` that the next fetch removes from the session.
    forgotten: BTreeSet<ReplicaKey>,
}

impl Session {
    /// Makes the next fetch a full fetch. That fetch carries the old session's id, so the leader
    /// closes the old session.
    pub fn reset(&mut self) {
        self.epoch = 0;
    }

    /// Sets the position from which the next fetch reads a partition. `None` removes the partition.
    /// A partition that is removed and added again is named even at its old position, because it
    /// may have missed an answer.
    pub fn want(&mut self, key: ReplicaKey, position: Option<Position>) {
        let requested = self.asked(key);
        let has_changed = self.named.remove(&key).is_some() || self.forgotten.remove(&key);
        match position {
            Some(position) if has_changed || requested != Some(position) => {
                self.named.insert(key, position);
            }
            None if requested.is_some() => {
                self.forgotten.insert(key);
            }
            _ => {}
        }
    }

    pub fn asked(&self, key: ReplicaKey) -> Option<Position> {
        self.requested.get(&key).copied()
    }

    pub(super) fn has_new_position(&self) -> bool {
        !self.named.is_empty()
    }

    /// Whether the next fetch would ask for nothing.
    pub fn is_empty(&self) -> bool {
        self.forgotten.len() == self.requested.len() && !self.has_new_position()
    }

    /// Builds the next fetch, and records its positions as sent.
    pub fn ask(&mut self) -> Ask {
        let mut named = Vec::from_iter(std::mem::take(&mut self.named));
        let mut forgotten = Vec::from_iter(std::mem::take(&mut self.forgotten));
        self.requested.extend(named.iter().copied());
        for key in &forgotten {
            self.requested.remove(key);
        }
        let is_full = self.epoch == 0;
        if is_full {
            named = self.requested.iter().map(|(key, at)| (*key, *at)).collect();
            forgotten.clear();
        }
        Ask {
            session_id: self.id,
            session_epoch: self.epoch,
            named,
            forgotten,
            purpose: if is_full && !self.is_declined {
                Purpose::Begin
            } else {
                Purpose::Wait
            },
        }
    }

    /// Builds a fetch that replaces the pending fetch. It changes no position, so both answers
    /// refer to the same positions.
    pub(super) fn hurry(&self) -> Option<Ask> {
        (self.epoch != 0).then(|| Ask {
            session_id: self.id,
            session_epoch: epoch_after(self.epoch),
            named: Vec::new(),
            forgotten: Vec::new(),
            purpose: Purpose::Hurry,
        })
    }

    /// Records that the leader has answered `ask` with the session `id`. An id of 0 means that the
    /// leader keeps no session.
    pub fn answered(&mut self, ask: &Ask, id: i32) {
        self.is_declined = id == 0;
        (self.id, self.epoch) = match id {
            0 => (0, 0),
            _ if id == ask.session_id => (id, epoch_after(ask.session_epoch)),
            _ => (id, 1),
        };
    }
}

pub(super) fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::{PartitionIndex, TopicId};

    fn key(partition: i32) -> ReplicaKey {
        ReplicaKey {
            topic: TopicId::new(uuid::Uuid::from_u128(1)),
            partition: PartitionIndex::from_wire(partition).unwrap(),
        }
    }

    fn at(offset: u32) -> Position {
        Position {
            leader_epoch: LeaderEpoch::ZERO,
            offset: Offset::from(offset),
            last_epoch: None,
            log_start: Offset::ZERO,
            stream_id: 0,
        }
    }

    /// A session with the id 9 and the partitions 0 and 1.
    fn begun() -> Session {
        let mut session = Session::default();
        session.want(key(0), Some(at(0)));
        session.want(key(1), Some(at(5)));
        let ask = session.ask();
        assert_eq!((ask.session_id, ask.session_epoch), (0, 0));
        assert_eq!((ask.named.len(), ask.purpose), (2, Purpose::Begin));
        session.answered(&ask, 9);
        session
    }

    #[test]
    fn a_session_names_what_is_different() {
        let mut session = begun();
        session.want(key(0), None);
        session.want(key(1), Some(at(6)));
        session.want(key(2), Some(at(0)));
        session.want(key(3), None);
        let ask = session.ask();
        assert_eq!((ask.session_id, ask.session_epoch), (9, 1));
        assert_eq!(ask.named, [(key(1), at(6)), (key(2), at(0))]);
        assert_eq!(ask.forgotten, [key(0)]);
        session.answered(&ask, 9);
        session.want(key(1), Some(at(6)));
        let ask = session.ask();
        assert_eq!((ask.session_epoch, ask.named.len()), (2, 0));
        session.reset();
        session.want(key(2), None);
        let ask = session.ask();
        assert_eq!((ask.session_id, ask.session_epoch), (9, 0));
        assert_eq!((ask.named, ask.forgotten), (vec![(key(1), at(6))], vec![]));
    }

    #[test]
    fn a_partition_that_was_left_out_for_a_moment_is_named_again() {
        let mut session = begun();
        session.want(key(0), None);
        assert!(!session.is_empty());
        session.want(key(1), None);
        assert!(session.is_empty());
        session.want(key(1), Some(at(5)));
        assert!(!session.is_empty());
        assert_eq!(session.ask().named, [(key(1), at(5))]);
    }

    /// A new partition must not cost the follower its connection and its session, because it would
    /// then have to name all partitions again.
    #[test]
    fn a_waiting_fetch_is_hurried_within_its_session() {
        let mut session = begun();
        let waiting = session.ask();
        session.want(key(2), Some(at(0)));
        assert!(session.has_new_position());
        let hurry = session.hurry().unwrap();
        assert_eq!((waiting.session_epoch, hurry.session_epoch), (1, 2));
        assert_eq!((hurry.named.len(), session.asked(key(2))), (0, None));
        session.answered(&hurry, 9);
        let next = session.ask();
        assert_eq!((next.session_id, next.session_epoch), (9, 3));
        assert_eq!(next.named, [(key(2), at(0))]);
    }

    #[test]
    fn without_a_session_every_fetch_is_full_and_waits() {
        let mut session = Session::default();
        session.want(key(0), Some(at(3)));
        for purpose in [Purpose::Begin, Purpose::Wait, Purpose::Wait] {
            let ask = session.ask();
            assert_eq!((ask.session_epoch, ask.named.len()), (0, 1));
            assert_eq!((ask.purpose, session.hurry()), (purpose, None));
            session.answered(&ask, 0);
        }
    }
}
