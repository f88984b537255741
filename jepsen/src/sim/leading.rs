//! A leader's side of fetching: the node's own sessions say which partitions a fetch looks at, and when it is woken.
//!
//! The rule "wake-up" compares that with a look at every partition: an answer leaves out none that has something to send, and a fetch
//! that has something to send does not sleep until its deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla::broker::fetch_session::{
    Admission, PartitionAsk, PartitionKey, Place, SessionCache, TopicKey, Viewpoint, Visit,
};
use ottla::broker::handler::fetch::read::PartitionRead;
use ottla::fetcher::Purpose;
use ottla::metadata::PartitionIndex;
use ottla::replica::ReplicaKey;
use ottla::replica::view::View;

use super::check::{Violation, broken};
use super::fetch::{Alarm, Request, Response, Target, ask_from, bytes_of, is_worth_sending};
use super::network::{Body, Message};
use super::node::{Process, position};
use super::world::{Event, World};

/// How long a fetch waits for records.
pub(super) const FETCH_WAIT: u64 = 50;
/// How long a fetch that was woken may wait for its thread.
const WAKE_DELAY_MAX: u64 = 25;

/// What a process keeps for the followers that fetch from it.
#[derive(Debug)]
pub(super) struct Leading {
    sessions: SessionCache,
    parked: BTreeMap<u64, Served>,
    /// The requests that have arrived. A connection delivers each once.
    seen: BTreeSet<u64>,
}

impl Leading {
    pub(super) fn new(session_count: usize) -> Self {
        Self {
            sessions: SessionCache::new(session_count),
            parked: BTreeMap::new(),
            seen: BTreeSet::new(),
        }
    }
}

/// A fetch that was admitted.
#[derive(Debug)]
struct Served {
    request: Request,
    visit: Visit,
    is_incremental: bool,
    targets: Vec<(Place, Target)>,
    alarm: Arc<Alarm>,
    /// Whether it was woken and has not looked yet.
    is_woken: bool,
}

impl Served {
    fn find_targets(&mut self, process: &Process) {
        let Some(mut session) = self.visit.open() else {
            return;
        };
        let (image, follower) = (process.publisher.image(), self.request.follower);
        let viewpoint = Viewpoint {
            rules: image.brokers_and_acls_version(),
            follower: Some(follower),
            ..Viewpoint::default()
        };
        let find = |place, key: &PartitionKey, ask: &PartitionAsk| {
            let TopicKey::Id(topic) = key.topic else {
                return None;
            };
            let partition = PartitionIndex::from_wire(key.partition)?;
            let key = ReplicaKey { topic, partition };
            Some((place, Target::find((process, &image), key, *ask, follower)))
        };
        let partitions = &mut session.partitions;
        let found = partitions.find(&viewpoint, find, |found| found.as_ref()?.1.replica.as_ref());
        self.targets = found.into_iter().flatten().collect();
    }

    fn read(&self, bytes_max: u64) -> Vec<PartitionRead> {
        let is_hurry = self.request.ask.purpose == Purpose::Hurry;
        let (mut bytes, bytes_max) = (0, if is_hurry { 0 } else { bytes_max });
        let read = |(_, target): &(Place, Target)| {
            let read = target.read(bytes, bytes_max);
            bytes += bytes_of(&read);
            read
        };
        self.targets.iter().map(read).collect()
    }

    /// Reads the session's partitions that lead here, whether they rest or not, except for those in `skipped`.
    fn read_all(
        &self,
        process: &Process,
        skipped: &BTreeSet<ReplicaKey>,
    ) -> Vec<(ReplicaKey, PartitionRead)> {
        let all = self.request.all.iter();
        all.filter(|(key, _)| !skipped.contains(key))
            .filter_map(|(key, from)| {
                // The replicas go by the metadata that they have applied.
                let (here, follower) = ((process, &*process.seen), self.request.follower);
                let target = Target::find(here, *key, ask_from(from), follower);
                let is_led = matches!(**target.replica.as_ref()?.view(), View::Led(_));
                is_led.then(|| (*key, target.read(0, 1)))
            })
            .collect()
    }
}

impl World<'_> {
    pub(super) fn serve_fetch(&mut self, node: usize, request: Request) -> Result<(), Violation> {
        let now = self.mono();
        let Some(process) = self.process(node).filter(|process| process.is_serving) else {
            return Ok(());
        };
        if !process.leading.seen.insert(request.number) {
            return Ok(());
        }

        let ask = request.session_ask();
        let (visit, is_incremental) = match process.leading.sessions.admit(now, &ask) {
            Ok(Admission::Incremental(visit)) => (visit, true),
            Ok(Admission::Full | Admission::Sessionless) => (Visit::first(&ask), false),
            Err(_) => {
                self.respond(node, &request, None);
                return Ok(());
            }
        };
        process.replicas.heard_from(request.follower.id);
        if let Some(mut session) = visit.open() {
            session.partitions.begin();
        }
        let mut served = Served {
            request,
            visit,
            is_incremental,
            targets: Vec::new(),
            alarm: Arc::default(),
            is_woken: false,
        };
        served.find_targets(process);
        for (_, target) in &served.targets {
            target.note_progress(served.request.follower);
        }
        let may_wait = served.request.ask.may_wait();
        if may_wait {
            self.schedule_on(node, FETCH_WAIT, Event::WaitOver(served.request.number));
        }
        self.answer_or_park(node, served, may_wait)
    }

    /// Schedules the fetches that were woken in this step.
    pub(super) fn wake_fetches(&mut self, node: usize) {
        let Some(process) = self.process(node) else {
            return;
        };
        let mut woken = Vec::new();
        for (number, served) in &mut process.leading.parked {
            if served.alarm.has_rung() {
                served.is_woken = true;
                woken.push(*number);
            }
        }
        for number in woken {
            let delay = 1 + self.rng.below(WAKE_DELAY_MAX);
            self.schedule_on(node, delay, Event::Reread(number));
        }
    }

    /// A parked fetch looks again, because it was woken or because its wait `is_over`.
    pub(super) fn reread(
        &mut self,
        node: usize,
        number: u64,
        is_over: bool,
    ) -> Result<(), Violation> {
        let Some(process) = self.process(node) else {
            return Ok(());
        };
        let Some(mut served) = process.leading.parked.remove(&number) else {
            return Ok(());
        };
        if !std::mem::take(&mut served.is_woken) {
            let all = served.read_all(process, &BTreeSet::new());
            // A read that has just failed, or found damage, is no change of the partition.
            if let Some((key, _)) = all.iter().find(|(_, read)| bytes_of(read) > 0) {
                let text = "a fetch slept until its deadline although there were records";
                return Err(broken("wake-up", node, *key, text));
            }
        }
        let session = served.visit.open();
        if session.is_some_and(|mut session| session.partitions.gather()) {
            served.find_targets(process);
        }
        self.answer_or_park(node, served, !is_over)
    }

    fn answer_or_park(
        &mut self,
        node: usize,
        served: Served,
        may_wait: bool,
    ) -> Result<(), Violation> {
        let reads = served.read(self.plan.shape.response_bytes);
        let Some(session) = served.visit.open() else {
            self.respond(node, &served.request, None);
            return Ok(());
        };
        let waits = may_wait && !session.is_closed() && !reads.iter().any(is_worth_sending);
        if waits
            && session
                .partitions
                .poll_news(1, &served.alarm.waker())
                .is_ready()
        {
            served.alarm.ring();
        }
        drop(session);
        if !waits {
            return self.answer_fetch(node, &served, &reads);
        }
        if let Some(process) = self.process(node) {
            process.leading.parked.insert(served.request.number, served);
        }
        Ok(())
    }

    fn answer_fetch(
        &mut self,
        node: usize,
        served: &Served,
        reads: &[PartitionRead],
    ) -> Result<(), Violation> {
        let (now, mut ids) = (self.mono(), self.rng.fork());
        let Some(process) = self.process(node) else {
            return Ok(());
        };
        let mut response = Response {
            session_id: served.request.ask.session_id,
            ..Response::default()
        };
        if !served.is_incremental {
            let candidate = || u32::try_from(ids.next_u64() >> 32).unwrap_or_default();
            let (sessions, ask) = (&mut process.leading.sessions, served.request.session_ask());
            response.session_id = sessions.create(now, &ask, &served.visit, candidate);
        }
        if let Some(mut session) = served.visit.open() {
            for ((place, target), read) in served.targets.iter().zip(reads) {
                if session.partitions.learn(*place, &read.answer()) || !served.is_incremental {
                    response.named.push((target.key, target.fetched(read)));
                }
            }
        }
        let looked_at = served.targets.iter().map(|(_, target)| target.key);
        for (key, read) in served.read_all(process, &looked_at.collect()) {
            if is_worth_sending(&read) {
                let text = format!("a fetch did not look at it although it has news: {read:?}");
                return Err(broken("wake-up", node, key, &text));
            }
            response.omitted.push((key, read.high_watermark));
        }
        self.respond(node, &served.request, Some(response));
        Ok(())
    }

    fn respond(&mut self, node: usize, request: &Request, response: Option<Response>) {
        let body = Body::Fetched {
            boot: request.boot,
            number: request.number,
            response: response.map(Box::new),
        };
        self.send(&Message {
            from: node,
            to: position(request.follower.id),
            body,
        });
    }
}
