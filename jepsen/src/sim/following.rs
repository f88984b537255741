//! A follower's side of fetching. The node's real bookkeeping decides which partitions each fetch
//! names, and when it is sent.
//!
//! The rule "wake-up" compares that with a scan of all partitions: the session must hold no
//! outdated position, and an answer must omit no partition whose high watermark has moved.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ottla::broker::fetch_session::Grant;
use ottla::broker::handler::records::fetch::Follower;
use ottla::fetcher::{Ask, Limit, Partitions, Pipeline, Position, Purpose, Step, Window};
use ottla::metadata::BrokerId;
use ottla::replica::following::FetchOrder;
use ottla::replica::view::View;
use ottla::replica::{Replica, ReplicaKey};
use ottla_storage::time::MonoMillis;
use ottla_storage::{LeaderEpoch, Offset};

use super::check::{Violation, broken};
use super::count::Counts;
use super::fetch::{Alarm, Fetched, Request, Response};
use super::leading::FETCH_WAIT;
use super::network::{Body, Message};
use super::node::{Process, broker, position};
use super::world::{Event, World};

const FETCH_TIMEOUT: u64 = 100;

/// A leader, and whether the replicas that are fetched over this connection are in sync.
pub(super) type Lane = (BrokerId, bool);

/// A process's state for fetching from its leaders.
#[derive(Debug, Default)]
pub(super) struct Following {
    leader_of: BTreeMap<ReplicaKey, Lane>,
    links: BTreeMap<Lane, Link>,
}

/// The task that fetches from one leader.
#[derive(Debug, Default)]
struct Link {
    partitions: Partitions,
    alarm: Arc<Alarm>,
    /// The time for which the task's next wake-up is scheduled.
    timer: Option<MonoMillis>,
    pipeline: Pipeline,
    pending_fetches: VecDeque<PendingFetch>,
    /// The fetch whose answer is due, and the number of its timeout.
    due: Option<(u64, u64)>,
    /// For the checks: the positions that the requests have sent, and the state that the answers
    /// have reported.
    requested: BTreeMap<ReplicaKey, Position>,
    told: BTreeMap<ReplicaKey, Told>,
    replicas: BTreeMap<ReplicaKey, Arc<Replica>>,
}

/// A rule, the partition at which an answer has broken it, and how.
type Breach = (&'static str, ReplicaKey, &'static str);

#[derive(Debug)]
struct PendingFetch {
    number: u64,
    is_incremental: bool,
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
                replica,
                leader,
                is_in_sync,
                ..
            } => (replica.key(), Some((*leader, *is_in_sync))),
            FetchOrder::Stop(key) => (*key, None),
        };
        let before = self.leader_of.remove(&key);
        let before = before.filter(|before| Some(*before) != leader);
        if let Some(link) = before.and_then(|before| self.links.get_mut(&before)) {
            link.partitions.stop(key);
            link.replicas.remove(&key);
            link.alarm.ring();
        }
        if let FetchOrder::Follow {
            replica,
            leader,
            leader_epoch,
            is_in_sync,
        } = order
        {
            let leader = (leader, is_in_sync);
            self.leader_of.insert(key, leader);
            let link = self.links.entry(leader).or_default();
            link.replicas.insert(key, replica.clone());
            link.partitions.follow(now, replica, leader_epoch);
            link.alarm.ring();
        }
    }

    /// The leaders whose tasks were woken.
    pub(super) fn woken(&self) -> Vec<Lane> {
        let woken = self.links.iter().filter(|(_, link)| link.alarm.has_rung());
        woken.map(|(leader, _)| *leader).collect()
    }
}

impl Link {
    fn disconnect(&mut self) {
        self.pending_fetches.clear();
        self.pipeline = Pipeline::default();
        self.partitions.reset();
    }

    /// The fetch that the node's task would send now.
    fn next(&mut self, window: Window, counts: &mut Counts) -> Option<(Ask, Grant)> {
        if self.partitions.is_empty() {
            self.disconnect();
        }
        let (ask, grant) = match self.pipeline.step(&mut self.partitions, window) {
            Step::Send(ask, grant) => (ask, grant),
            Step::Wait => return None,
            Step::Disconnect => {
                self.disconnect();
                return self.next(window, counts);
            }
        };
        if ask.purpose == Purpose::Hurry {
            counts.add("fetch hurried");
        }
        if ask.session_epoch == 0 {
            self.requested.clear();
        }
        self.requested.extend(ask.named.iter().copied());
        self.requested.retain(|key, _| !ask.forgotten.contains(key));
        Some((ask, grant))
    }

    /// Finds a partition whose position in the session no longer matches its replica.
    fn outdated(&self, process: &Process) -> Option<ReplicaKey> {
        let is_there = |key: &ReplicaKey, requested: &Position| {
            let view = process.replica(*key).map(|replica| replica.view_owned());
            matches!(view.as_deref(), Some(View::Followed(view)) if view.leader_epoch == requested.leader_epoch
                && (view.flushing_from == Some(requested.offset)
                    || (view.is_fetchable
                        && view.goes_on_at() == (requested.offset, requested.last_epoch)
                        && view.reported_start == requested.log_start)))
        };
        let outdated = self
            .requested
            .iter()
            .find(|(key, requested)| !is_there(key, requested));
        outdated.map(|(key, _)| *key)
    }

    /// The epoch in which a replica follows, and the end of its log.
    fn followed_end(&self, key: ReplicaKey) -> Option<(LeaderEpoch, Offset)> {
        match &**self.replicas.get(&key)?.view() {
            View::Followed(view) => Some((view.leader_epoch, view.log.log_end())),
            _ => None,
        }
    }

    fn count_stream(&self, key: ReplicaKey, fetched: &Fetched, counts: &mut Counts) {
        if fetched.is_ahead {
            counts.add("answer sent ahead of an acknowledgement");
        }
        let id = fetched.data.stream.id;
        let expected = self.partitions.asked(key);
        if id != 0 && expected.is_none_or(|it| it.stream_id != id) {
            counts.add("answer of an ended stream");
        }
    }

    /// Processes the answers that have arrived, in the order of their fetches.
    fn hear_all(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        counts: &mut Counts,
    ) -> Result<(), Breach> {
        while let Some(pending) = self
            .pending_fetches
            .pop_front_if(|pending| pending.is_answered)
        {
            if let Some(response) = &pending.response {
                self.hear(now, limit, &pending, response, counts)?;
                continue;
            }
            if !self.pipeline.refused(&mut self.partitions) {
                self.disconnect();
            }
            if self.pending_fetches.is_empty() {
                counts.add("fetch session lost");
            }
        }
        Ok(())
    }

    fn hear(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        pending: &PendingFetch,
        response: &Response,
        counts: &mut Counts,
    ) -> Result<(), Breach> {
        if response.accepted.session_id == 0 {
            counts.add("fetch without a session");
        }
        self.pipeline
            .accepted(&mut self.partitions, response.accepted);
        for (key, fetched) in &response.named {
            let requested = self.requested.get(key).map(|requested| requested.offset);
            if fetched
                .bounds
                .is_some_and(|(start, _)| Some(start) > requested)
            {
                counts.add("log begun anew behind its leader");
            }
            self.count_stream(*key, fetched, counts);
            let told = Told {
                high_watermark: fetched.data.high_watermark,
                is_resting: false,
            };
            let before = self.told.insert(*key, told);
            if pending.is_incremental && before.is_some_and(|before| before.is_resting) {
                counts.add("resting partition woken");
            }
            let partition = (*key, &fetched.data);
            let later = self
                .followed_end(*key)
                .filter(|(epoch, _)| epoch.get() > fetched.leader_epoch);
            self.partitions
                .hear(now, limit, partition, fetched.answer());
            if later.is_some() {
                counts.add("answer of an earlier leader epoch");
                if self.followed_end(*key) > later {
                    return Err((
                        "R13",
                        *key,
                        "the follower has appended an answer of an earlier leader epoch",
                    ));
                }
            }
        }
        self.partitions.end_answer();
        for (key, high_watermark) in &response.omitted {
            match self.told.get_mut(key) {
                Some(told) if told.high_watermark == *high_watermark => told.is_resting = true,
                _ => {
                    let text =
                        "the leader's answer left it out although its high watermark has moved";
                    return Err(("wake-up", *key, text));
                }
            }
            counts.add("resting partition left out of a fetch");
        }
        Ok(())
    }
}

impl World<'_> {
    /// Runs the fetch task for one leader until it waits again.
    pub(super) fn fetch(&mut self, node: usize, leader: Lane) -> Result<(), Violation> {
        let shape = &self.plan.shape;
        let has_grants = ![node, position(leader.0)]
            .into_iter()
            .any(|it| Some(it) == shape.without_grants);
        let window = Window {
            fetch_count: 1 + u32::try_from(self.rng.below(shape.fetch_count_max)).unwrap_or(0),
            bytes: if self.rng.chance(20) { 100 } else { 1 << 20 },
        };
        let now = self.mono();
        let me = broker(node);
        let number = self.number();
        let rate = self
            .plan
            .shape
            .throttle
            .filter(|_| !self.is_healed || self.is_outrunning);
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
        let throttle = &process.throttle;
        let image = &*process.publisher.image();
        let limit = Limit {
            throttle,
            image,
            me,
        };
        link.hear_all(now, limit, &mut self.counts)
            .map_err(|(rule, key, text)| broken(rule, node, key, text))?;
        let was_ready = link.partitions.is_ready();
        link.partitions.look(now, limit);
        if was_ready && !link.partitions.is_ready() && throttle.closed_for(now).is_some() {
            self.counts.add("fetch held back by a throttle");
        }
        let ask = link.next(window, &mut self.counts);
        if ask.is_some() || link.partitions.poll_news(&link.alarm.waker()).is_ready() {
            link.alarm.ring();
        }
        let next_look = link.partitions.next_look();
        let timer = next_look.filter(|at| link.timer.replace(*at) != Some(*at));
        let request = ask.map(|(ask, grant)| {
            link.pending_fetches.push_back(PendingFetch {
                number,
                is_incremental: ask.session_epoch != 0,
                is_answered: false,
                response: None,
            });
            let epoch = process.epoch;
            Request {
                boot,
                number,
                follower: Follower { id: me, epoch },
                ask,
                grant: has_grants.then_some(grant),
                all: link.requested.clone(),
            }
        });
        let front = link
            .pending_fetches
            .front()
            .filter(|_| link.pipeline.expects_answer())
            .map(|pending| pending.number);
        let is_other_due = front != link.due.map(|(fetch, _)| fetch);
        if is_other_due {
            link.due = front.map(|fetch| (fetch, number));
        }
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
        if is_other_due {
            let timeout = FETCH_TIMEOUT + FETCH_WAIT;
            self.schedule_on(node, timeout, Event::FetchTimedOut(leader, number));
        }
        if let Some(request) = request {
            self.send(&Message {
                from: node,
                to: position(leader.0),
                body: Body::Fetch(Box::new(request)),
            });
        }
        Ok(())
    }

    pub(super) fn fetched(&mut self, node: usize, number: u64, response: Option<Box<Response>>) {
        for link in self
            .process(node)
            .into_iter()
            .flat_map(|it| it.following.links.values_mut())
        {
            if let Some(pending) = link
                .pending_fetches
                .iter_mut()
                .find(|pending| pending.number == number && !pending.is_answered)
            {
                (pending.is_answered, pending.response) = (true, response);
                return link.alarm.ring();
            }
        }
    }

    pub(super) fn fetch_timed_out(&mut self, node: usize, leader: Lane, number: u64) {
        if let Some(link) = self
            .process(node)
            .and_then(|it| it.following.links.get_mut(&leader))
            && link.due.is_some_and(|(_, timeout)| timeout == number)
        {
            link.disconnect();
            link.alarm.ring();
        }
    }
}
