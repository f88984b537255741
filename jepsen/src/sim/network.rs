//! The messages between nodes, and how the links lose, delay or duplicate them.

use std::collections::{BTreeMap, BTreeSet};

use ottla::controller::PartitionKey;
use ottla::controller::command::LogReport;
use ottla::replica::ReplicaKey;
use ottla::replica::repair::{Lent, Need};

use super::call::{Asked, Outcome};
use super::faulty::Port;
use super::fetch::{Request, Response};
use super::plan::Shape;
use crate::rng::Rng;

/// A message between two nodes.
#[derive(Clone, Debug)]
pub(super) struct Message {
    pub(super) from: usize,
    pub(super) to: usize,
    pub(super) body: Body,
}

#[derive(Clone, Debug)]
pub(super) enum Body {
    /// A broker asks the controller.
    Ask(Asked),
    /// The controller's answer to the process `boot`. The outcome is `None` if another node is the
    /// controller.
    Answer {
        boot: u64,
        call: u64,
        outcome: Option<Box<Outcome>>,
    },
    /// The controller asks a broker to describe these logs.
    Describe(Vec<PartitionKey>),
    /// The broker describes those that are open.
    Described(Vec<(PartitionKey, LogReport)>),
    /// A replica asks another one for a range that it has lost.
    Borrow(ReplicaKey, Need),
    Lent(ReplicaKey, Need, Lent),
    /// A follower fetches.
    Fetch(Box<Request>),
    /// The leader answers it; `None` refuses the session.
    Fetched {
        boot: u64,
        number: u64,
        response: Option<Box<Response>>,
    },
}

/// The links.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// The cut links, as (sender, receiver).
    cut: BTreeSet<(usize, usize)>,
    /// The node, the port, and whether incoming or outgoing calls fail.
    closed: BTreeSet<(usize, Port, bool)>,
    /// When the latest fetch of each session arrives. A connection keeps the order of its requests.
    fetch_arrivals: BTreeMap<i32, u64>,
}

/// The arrival times of a message. It may arrive once, twice or never.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Fate {
    pub(super) arrivals: Vec<u64>,
    pub(super) is_delayed: bool,
}

impl Links {
    pub(super) fn cut(&mut self, from: usize, to: usize) {
        self.cut.insert((from, to));
    }

    pub(super) fn heal(&mut self) {
        self.cut.clear();
    }

    pub(super) fn close(&mut self, node: usize, port: Port, is_incoming: bool) {
        self.closed.insert((node, port, is_incoming));
    }

    pub(super) fn reopen(&mut self, node: usize) {
        self.closed.retain(|(other, ..)| *other != node);
    }

    /// Whether the firewalls let a call through. Unlike a cut, they do not stop the answers to
    /// calls in the other direction.
    pub(super) fn admits(&self, from: usize, to: usize, port: Port) -> bool {
        !self.closed.contains(&(from, port, false)) && !self.closed.contains(&(to, port, true))
    }

    pub(super) fn is_open(&self, from: usize, to: usize) -> bool {
        !self.cut.contains(&(from, to))
    }

    pub(super) fn is_open_both_ways(&self, a: usize, b: usize) -> bool {
        self.is_open(a, b) && self.is_open(b, a)
    }

    pub(super) fn fate(
        &mut self,
        now: u64,
        message: &Message,
        shape: &Shape,
        rng: &mut Rng,
    ) -> Fate {
        let mut fate = Fate::default();
        let port = match message.body {
            Body::Ask(_) => Some(Port::Quorum),
            Body::Describe(_) | Body::Borrow(..) | Body::Fetch(_) => Some(Port::Broker),
            _ => None,
        };
        let is_lost = rng.chance(shape.lost)
            || port.is_some_and(|port| !self.admits(message.from, message.to, port));
        let mut delay = 1 + rng.below(shape.delay);
        if rng.chance(shape.delayed) {
            delay += 20 + rng.below(shape.delay_long);
            fate.is_delayed = true;
        }
        if let Body::Fetch(request) = &message.body
            && request.ask.session_epoch != 0
        {
            let arrival = self
                .fetch_arrivals
                .entry(request.ask.session_id)
                .or_default();
            *arrival = (now + delay).max(*arrival + 1);
            delay = *arrival - now;
        }
        let is_duplicated = rng.chance(shape.duplicated);
        let again = rng.below(200);
        if message.from == message.to {
            // A node's calls to itself go over a socket, too, but no link loses them.
            fate.arrivals.push(now + 1);
            fate.is_delayed = false;
        } else if !is_lost && self.is_open(message.from, message.to) {
            fate.arrivals.push(now + delay);
            if is_duplicated {
                fate.arrivals.push(now + delay + again);
            }
        }
        fate
    }
}
