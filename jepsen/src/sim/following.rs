//! A follower's side of fetching: the node's own bookkeeping says what each fetch names, and when one is sent.
//!
//! The rule "wake-up" compares that with a look at every partition: the session holds no position that is out of date, and an answer
//! leaves out no partition whose high watermark has moved.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla::broker::handler::fetch::Follower;
use ottla::fetcher::{Ask, Limit, Partitions, Position, Purpose};
use ottla::metadata::BrokerId;
use ottla::replica::ReplicaKey;
use ottla::replica::following::FetchOrder;
use ottla::replica::view::View;
use ottla_storage::time::MonoMillis;

use super::check::{Violation, broken};
use super::count::Counts;
use super::fetch::{Alarm, Request, Response};
use super::leading::FETCH_WAIT;
use super::network::{Body, Message};
use super::node::{Process, broker, position};
use super::world::{Event, World};

const FETCH_TIMEOUT: u64 = 100;

/// What a process keeps for fetching from its leaders.
#[derive(Debug, Default)]
pub(super) struct Following {
    leader_of: BTreeMap<ReplicaKey, BrokerId>,
    links: BTreeMap<BrokerId, Link>,
}

/// The task that fetches from one leader.
#[derive(Debug, Default)]
struct Link {
    partitions: Partitions,
    alarm: Arc<Alarm>,
    /// The moment for which a look is scheduled.
    timer: Option<MonoMillis>,
    /// The fetches that are out: one, or that and the one which hurries it.
    out: Vec<Out>,
    /// For the checks: what the requests have asked, and what the answers have told.
    asked: BTreeMap<ReplicaKey, Position>,
    told: BTreeMap<ReplicaKey, Told>,
}

#[derive(Debug)]
struct Out {
    number: u64,
    ask: Ask,
    is_answered: bool,
    /// `None` if the leader has refused the session.
    response: Option<Box<Response>>,
}

#[derive(Clone, Copy, Debug)]
struct Told {
    high_watermark: i64,
    is_resting: bool,
}

impl Following {
    /// Passes an order on to the leaders' tasks.
    pub(super) fn take(&mut self, now: MonoMillis, order: FetchOrder) {
        let (key, leader) = match &order {
            FetchOrder::Follow {
                replica, leader, ..
            } => (replica.key(), Some(*leader)),
            FetchOrder::Stop(key) => (*key, None),
        };
        let before = self.leader_of.remove(&key);
        let before = before.filter(|before| Some(*before) != leader);
        if let Some(link) = before.and_then(|before| self.links.get_mut(&before)) {
            link.partitions.stop(key);
            link.alarm.ring();
        }
        if let FetchOrder::Follow {
            replica,
            leader,
            leader_epoch,
        } = order
        {
            self.leader_of.insert(key, leader);
            let link = self.links.entry(leader).or_default();
            link.partitions.follow(now, replica, leader_epoch);
            link.alarm.ring();
        }
    }

    /// The leaders whose tasks were woken.
    pub(super) fn woken(&self) -> Vec<BrokerId> {
        let woken = self.links.iter().filter(|(_, link)| link.alarm.has_rung());
        woken.map(|(leader, _)| *leader).collect()
    }
}

impl Link {
    fn disconnect(&mut self) {
        self.out.clear();
        self.partitions.reset();
    }

    /// The fetch that the node's task would send now.
    fn next(&mut self, counts: &mut Counts) -> Option<Ask> {
        if let [out] = &self.out[..] {
            let is_outdated = out.ask.may_wait() && self.partitions.has_new_position();
            if let Some(hurry) = self.partitions.hurry().filter(|_| is_outdated) {
                counts.add("fetch hurried");
                return Some(hurry);
            }
            if is_outdated || self.partitions.is_empty() {
                self.disconnect();
            }
        }
        if !self.out.is_empty() || !self.partitions.is_ready() {
            return None;
        }
        let ask = self.partitions.ask();
        if ask.session_epoch == 0 {
            self.asked.clear();
        }
        self.asked.extend(ask.named.iter().copied());
        self.asked.retain(|key, _| !ask.forgotten.contains(key));
        Some(ask)
    }

    /// A partition of the session that stands elsewhere by now.
    fn outdated(&self, process: &Process) -> Option<ReplicaKey> {
        let is_there = |key: &ReplicaKey, asked: &Position| {
            let view = process.replica(*key).map(|replica| replica.view_owned());
            matches!(view.as_deref(), Some(View::Followed(view)) if view.is_fetchable
                && view.leader_epoch == asked.leader_epoch
                && view.goes_on_at() == (asked.offset, asked.last_epoch)
                && view.reported_start == asked.log_start)
        };
        let outdated = self.asked.iter().find(|(key, asked)| !is_there(key, asked));
        outdated.map(|(key, _)| *key)
    }

    /// Takes in a response, and returns a partition that it should have named.
    fn hear(
        &mut self,
        (now, limit): (MonoMillis, Limit<'_>),
        (ask, response): (&Ask, &Response),
        counts: &mut Counts,
    ) -> Option<ReplicaKey> {
        if response.session_id == 0 {
            counts.add("fetch without a session");
        }
        self.partitions.begin_answer(ask, response.session_id);
        for (key, fetched) in &response.named {
            let asked = self.asked.get(key).map(|asked| asked.offset);
            if fetched.bounds.is_some_and(|(start, _)| Some(start) > asked) {
                counts.add("log begun anew behind its leader");
            }
            let told = Told {
                high_watermark: fetched.data.high_watermark,
                is_resting: false,
            };
            let before = self.told.insert(*key, told);
            if ask.session_epoch != 0 && before.is_some_and(|before| before.is_resting) {
                counts.add("resting partition woken");
            }
            let partition = (*key, &fetched.data);
            self.partitions
                .hear(now, limit, partition, fetched.answer());
        }
        self.partitions.end_answer();
        for (key, high_watermark) in &response.omitted {
            match self.told.get_mut(key) {
                Some(told) if told.high_watermark == *high_watermark => told.is_resting = true,
                _ => return Some(*key),
            }
            counts.add("resting partition left out of a fetch");
        }
        None
    }
}

impl World<'_> {
    /// The task of one leader runs until it waits again.
    pub(super) fn fetch(&mut self, node: usize, leader: BrokerId) -> Result<(), Violation> {
        let (now, me, number) = (self.mono(), broker(node), self.number());
        let rate = self.plan.shape.throttle.filter(|_| !self.is_healed);
        let Some(machine) = self.nodes.get_mut(node) else {
            return Ok(());
        };
        let (boot, Some(process)) = (machine.boot, machine.process.as_mut()) else {
            return Ok(());
        };
        let Some(link) = process.following.links.get_mut(&leader) else {
            return Ok(());
        };
        process.throttle.set(rate);
        let (throttle, image) = (&process.throttle, &*process.publisher.image());
        let limit = Limit {
            throttle,
            image,
            me,
        };
        if link.out.iter().all(|out| out.is_answered) {
            let count = link.out.len();
            for (at, out) in std::mem::take(&mut link.out).into_iter().enumerate() {
                if let Some(response) = &out.response {
                    if let Some(key) =
                        link.hear((now, limit), (&out.ask, response), &mut self.counts)
                    {
                        let text =
                            "the leader's answer left it out although its high watermark has moved";
                        return Err(broken("wake-up", node, key, text));
                    }
                } else if at + 1 == count {
                    self.counts.add("fetch session lost");
                    link.partitions.reset();
                }
            }
        }
        let was_ready = link.partitions.is_ready();
        link.partitions.look(now, limit);
        if was_ready && !link.partitions.is_ready() && throttle.closed_for(now).is_some() {
            self.counts.add("fetch held back by a throttle");
        }
        let ask = link.next(&mut self.counts);
        if link.partitions.poll_news(&link.alarm.waker()).is_ready() {
            link.alarm.ring();
        }
        let next_look = link.partitions.next_look();
        let timer = next_look.filter(|at| link.timer.replace(*at) != Some(*at));
        let request = ask.map(|ask| {
            link.out.push(Out {
                number,
                ask: ask.clone(),
                is_answered: false,
                response: None,
            });
            let epoch = process.epoch;
            Request {
                boot,
                number,
                follower: Follower { id: me, epoch },
                ask,
                all: link.asked.clone(),
            }
        });
        let is_new = |request: &Request| request.ask.purpose != Purpose::Hurry;
        let link = process.following.links.get(&leader);
        let link = link.filter(|_| request.as_ref().is_some_and(is_new));
        if let Some(key) = link.and_then(|link| link.outdated(process)) {
            let text = "the session asks from a position that the replica has left";
            return Err(broken("wake-up", node, key, text));
        }
        if let Some(at) = timer {
            self.schedule(at.as_millis(), Some((node, boot)), Event::Fetch(leader));
        }
        if let Some(request) = request {
            let timeout = FETCH_TIMEOUT + FETCH_WAIT;
            self.schedule_on(node, timeout, Event::FetchTimedOut(leader, number));
            self.send(&Message {
                from: node,
                to: position(leader),
                body: Body::Fetch(Box::new(request)),
            });
        }
        Ok(())
    }

    /// The link whose fetch has this number, and that fetch, if it is still waited for.
    fn awaiting(
        &mut self,
        node: usize,
        leader: BrokerId,
        number: u64,
    ) -> Option<(&mut Link, usize)> {
        let link = self.process(node)?.following.links.get_mut(&leader)?;
        let is_it = |out: &Out| out.number == number && !out.is_answered;
        let at = link.out.iter().position(is_it)?;
        Some((link, at))
    }

    pub(super) fn fetched(
        &mut self,
        (node, leader): (usize, BrokerId),
        number: u64,
        response: Option<Box<Response>>,
    ) {
        if let Some((link, at)) = self.awaiting(node, leader, number)
            && let Some(out) = link.out.get_mut(at)
        {
            (out.is_answered, out.response) = (true, response);
            link.alarm.ring();
        }
    }

    pub(super) fn fetch_timed_out(&mut self, node: usize, leader: BrokerId, number: u64) {
        if let Some((link, _)) = self.awaiting(node, leader, number) {
            link.disconnect();
            link.alarm.ring();
        }
    }
}
