//! The workloads of a run: which clients work, and which checker judges them. All use the
//! partitions of one topic as keys.

use std::fmt;
use std::net::SocketAddr;
use std::rc::Rc;
use std::str::FromStr;
use std::time::Duration;

use ottla::clock;
use ottla_storage::time::WallMillis;
use uuid::Uuid;

use super::queue::{self as share_group, Member};
use super::run::READER_COUNT;
use super::shared::{Shared, TOPIC};
use super::worker::Worker;
use crate::history::{Action, History, Index, Key, Kind, Note, Offset, Value, Verb};
use crate::log::{self, Rules, Verdict};
use crate::rng::Rng;
use crate::txn::{Run, Thread, copy, mix};
use crate::{queue, transactions, txn};

/// What clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Workload {
    /// `log`: sends and polls.
    W1,
    /// `transactions`: transactions that commit, abort, are fenced and time out.
    W3,
    /// `copy`: an exactly-once copy through three groups.
    W4,
    /// `queue`: sends and polls, while a share group works on the records.
    Queue,
}

impl Workload {
    const ALL: [Self; 4] = [Self::W1, Self::W3, Self::W4, Self::Queue];

    /// Infers which workload produced a history.
    pub fn of(history: &History) -> Self {
        let mut attempts = history.attempts().iter();
        if crate::copy::Levels::of(history).is_some() {
            Self::W4
        } else if attempts
            .clone()
            .any(|attempt| queue::Operation::of(&attempt.action).is_some())
        {
            Self::Queue
        } else if attempts.any(|attempt| transactions::Account::of(attempt).is_some()) {
            Self::W3
        } else {
            Self::W1
        }
    }

    /// Judges a history.
    pub fn check(self, history: &History) -> Verdict {
        match self {
            Self::W1 => log::check(history, Rules::default()),
            Self::W3 => transactions::check(history),
            Self::W4 => crate::copy::check(history),
            Self::Queue => queue::check(history),
        }
    }

    /// The name that a report stores. The command line accepts it as an alias.
    pub(super) fn stored_name(self) -> &'static str {
        match self {
            Self::W1 => "w1",
            Self::W3 => "w3",
            Self::W4 => "w4",
            Self::Queue => "queue",
        }
    }

    pub(super) fn has_transactions(self) -> bool {
        matches!(self, Self::W3 | Self::W4)
    }

    /// The settings of the nodes that its clients need.
    pub(super) fn config(self) -> &'static [&'static str] {
        match self {
            Self::W1 => &[],
            Self::W3 | Self::W4 => &txn::CONFIG,
            Self::Queue => &share_group::CONFIG,
        }
    }
}

impl fmt::Display for Workload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::W1 => "log",
            Self::W3 => "transactions",
            Self::W4 => "copy",
            Self::Queue => "queue",
        })
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        let found = Self::ALL
            .into_iter()
            .find(|one| one.to_string() == name || one.stored_name() == name);
        found.ok_or_else(|| format!("{name:?} is no workload: log, transactions, copy, queue"))
    }
}

/// A client thread of any workload.
#[derive(Debug)]
pub(super) enum Client {
    Log(Box<Worker>),
    Mix(Box<mix::Worker>),
    Copy(Box<copy::Worker>),
    Member(Box<Member>),
}

impl Client {
    pub(super) fn new(workload: Workload, shared: &Rc<Shared>, thread: Thread, rng: Rng) -> Self {
        let run: Rc<dyn Run> = Rc::<Shared>::clone(shared);
        match workload {
            Workload::Queue if thread.number >= (thread.count - READER_COUNT) / 2 => {
                Self::Member(Box::new(Member::new(Rc::clone(shared), thread, rng)))
            }
            Workload::W1 | Workload::Queue => {
                let worker = Worker::new(Rc::clone(shared), thread.number, thread.count, rng);
                Self::Log(Box::new(worker))
            }
            Workload::W3 => Self::Mix(Box::new(mix::Worker::new(&run, thread, &shared.keys, rng))),
            Workload::W4 => {
                Self::Copy(Box::new(copy::Worker::new(&run, thread, &shared.keys, rng)))
            }
        }
    }

    pub(super) async fn step(&mut self) {
        match self {
            Self::Log(worker) => worker.step().await,
            Self::Mix(worker) => worker.step().await,
            Self::Copy(worker) => worker.step().await,
            Self::Member(member) => member.step().await,
        }
    }
}

/// After the faults: the clients of a transactional workload bring it to its end, and `reader`
/// reads everything.
pub(super) async fn finish_transactions(
    clients: Vec<Client>,
    shared: &Rc<Shared>,
    reader: Thread,
    within: Duration,
) {
    let run: Rc<dyn Run> = Rc::<Shared>::clone(shared);
    let mut mixing = Vec::new();
    let mut copying = Vec::new();
    for client in clients {
        match client {
            Client::Log(_) | Client::Member(_) => {}
            Client::Mix(worker) => mixing.push(*worker),
            Client::Copy(worker) => copying.push(*worker),
        }
    }
    if copying.is_empty() {
        mix::finish(mixing, &run, reader, &shared.keys, within).await;
    } else {
        copy::finish(copying, &run, reader, &shared.keys, within).await;
    }
}

/// After the log has been read, the members of the share group finish its records.
pub(super) async fn finish_queue(clients: Vec<Client>, shared: &Shared, within: Duration) {
    let members = clients.into_iter().filter_map(|client| match client {
        Client::Member(member) => Some(*member),
        _ => None,
    });
    share_group::finish(members.collect(), shared, within).await;
}

impl Run for Shared {
    fn topic(&self) -> (&'static str, Uuid) {
        (TOPIC, self.view.borrow().topic_id)
    }

    fn leader(&self, key: Key) -> Option<(i32, i32)> {
        let view = self.view.borrow();
        let known = view.partition(key)?;
        Some((known.leader?, known.leader_epoch))
    }

    fn doubt_leaders(&self) {
        self.stale.notify_waiters();
    }

    fn any_node(&self) -> i32 {
        Self::any_node(self)
    }

    fn address(&self, node: i32) -> Option<SocketAddr> {
        self.addresses.get(&node).copied()
    }

    fn wall(&self) -> WallMillis {
        clock::wall()
    }

    fn next_value(&self) -> Value {
        Self::next_value(self)
    }

    fn record(&self, process: u64, kind: Kind, action: Action, notes: Vec<Note>) {
        self.recorder
            .borrow_mut()
            .client(process, kind, action, notes);
    }

    fn next_index(&self) -> Index {
        self.recorder.borrow().next_index()
    }

    fn producing(&self, node: i32, key: Key, is_under_way: bool) {
        if is_under_way {
            self.began_at(node, Verb::Send, key);
        } else {
            self.ended_at(node, Verb::Send, key);
        }
    }

    fn acknowledged(&self, key: Key, offset: Offset) {
        self.saw(key, offset);
    }

    fn meet(&self, event: &'static str) {
        Self::meet(self, event);
    }

    fn problem(&self, problem: String) {
        Self::problem(self, problem);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_workload_is_chosen_by_its_name_or_its_stored_name() {
        for (workload, name, stored_name) in [
            (Workload::W1, "log", "w1"),
            (Workload::W3, "transactions", "w3"),
            (Workload::W4, "copy", "w4"),
            (Workload::Queue, "queue", "queue"),
        ] {
            assert_eq!(workload.to_string(), name);
            assert_eq!(workload.stored_name(), stored_name);
            assert_eq!(name.parse::<Workload>(), Ok(workload));
            assert_eq!(stored_name.parse::<Workload>(), Ok(workload));
        }
        assert!("w2".parse::<Workload>().is_err());
    }
}
