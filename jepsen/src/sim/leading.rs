//! A leader's side of fetching. The node's real sessions decide which partitions a fetch reads, and
//! when it is woken.
//!
//! The rule "wake-up" compares that with a scan of all partitions: an answer must omit no partition
//! that has something to send, and a fetch that has something to send must not sleep until its
//! deadline.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::Poll;

use ottla::broker::fetch_session::{
    Admission, PartitionAsk, PartitionKey, Place, SessionAsk, SessionCache, TopicKey, Viewpoint,
    Visit,
};
use ottla::broker::handler::records::fetch::read::PartitionRead;
use ottla::fetcher::{Accepted, Position, Purpose};
use ottla::metadata::PartitionIndex;
use ottla::replica::ReplicaKey;
use ottla::replica::following::Answer;
use ottla::replica::view::View;
use ottla_storage::batch::Batches;

use super::check::{Violation, broken};
use super::fetch::{
    Alarm, Fetched, Request, Response, Target, ask_from, bytes_of, is_worth_sending,
};
use super::network::{Body, Message};
use super::node::{Process, position};
use super::plan::FEW_SLOTS;
use super::world::{Event, World};

/// How long a fetch waits for records.
pub(super) const FETCH_WAIT: u64 = 50;
/// How long a fetch that was woken may wait for its thread.
const WAKE_DELAY_MAX: u64 = 25;
/// A history is too short for a session to be evicted by its age. With few slots, one in this many
/// fetches loses its session instead.
const FETCHES_PER_EVICTION: u64 = 97;

/// A process's state for the followers that fetch from it.
#[derive(Debug)]
pub(super) struct Leading {
    sessions: SessionCache,
    parked: BTreeMap<u64, Served>,
    /// The requests that have arrived. A connection delivers each once.
    seen: BTreeSet<u64>,
    streams: BTreeMap<i32, Streams>,
}

/// For the checks: the positions of the partitions in a session with grants, according to its
/// requests and responses.
#[derive(Debug)]
struct Streams {
    requested: BTreeMap<ReplicaKey, Position>,
    /// The position after the records that each stream has sent, or `None` if the stream has ended.
    sent: BTreeMap<i32, Option<Position>>,
}

impl Streams {
    fn note(&mut self, key: ReplicaKey, fetched: &Fetched) {
        let id = fetched.data.stream.id;
        let Some((Answer::Records { records, .. }, requested)) =
            fetched.answer().zip(self.requested.get(&key))
        else {
            self.sent.insert(id, None);
            return;
        };
        if let Some(last) = Batches::new(&records).map_while(Result::ok).last() {
            let offset = last.header().next_offset();
            let last_epoch = last.header().leader_epoch();
            self.sent.insert(
                id,
                Some(Position {
                    offset,
                    last_epoch,
                    ..*requested
                }),
            );
        }
    }

    fn positions(&self) -> BTreeMap<ReplicaKey, Position> {
        let position = |requested: &Position| {
            self.sent
                .get(&requested.stream_id)
                .copied()
                .unwrap_or(Some(*requested))
        };
        self.requested
            .iter()
            .filter_map(|(key, requested)| Some((*key, position(requested)?)))
            .collect()
    }
}

impl Leading {
    pub(super) fn new(session_count: usize) -> Self {
        Self {
            sessions: SessionCache::new(session_count),
            parked: BTreeMap::new(),
            seen: BTreeSet::new(),
            streams: BTreeMap::new(),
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
    /// Whether it was woken and has not read again yet.
    is_woken: bool,
    has_turn: bool,
}

impl Served {
    fn find_targets(&mut self, process: &Process) {
        let Some(mut session) = self.visit.open() else {
            return;
        };
        let image = process.publisher.image();
        let follower = self.request.follower;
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
            Some((place, Target::find(process, &image, key, *ask, follower)))
        };
        let partitions = &mut session.partitions;
        let found = partitions.find(&viewpoint, find, |found| found.as_ref()?.1.replica.as_ref());
        self.targets = found.into_iter().flatten().collect();
    }

    fn read(&self, bytes_max: u64) -> Vec<PartitionRead> {
        let is_hurry = self.request.ask.purpose == Purpose::Hurry;
        let mut bytes = 0;
        let bytes_max = if is_hurry { 0 } else { bytes_max };
        let read = |(_, target): &(Place, Target)| {
            let read = target.read(bytes, bytes_max);
            bytes += bytes_of(&read);
            read
        };
        self.targets.iter().map(read).collect()
    }

    /// Reads the session's partitions that this node leads, even the resting ones, except for those
    /// in `skipped`.
    fn read_all(
        &self,
        process: &Process,
        skipped: &BTreeSet<ReplicaKey>,
    ) -> Vec<(ReplicaKey, PartitionRead)> {
        let streams = process
            .leading
            .streams
            .get(&self.request.ask.session_id)
            .filter(|_| self.is_incremental);
        let all = streams.map_or_else(|| self.request.all.clone(), Streams::positions);
        all.iter()
            .filter(|(key, _)| !skipped.contains(key))
            .filter_map(|(key, from)| {
                // The replicas go by the metadata that they have applied.
                let follower = self.request.follower;
                let target = Target::find(process, &process.seen, *key, ask_from(from), follower);
                let is_led = matches!(**target.replica.as_ref()?.view(), View::Led(_));
                is_led.then(|| (*key, target.read(0, 1)))
            })
            .collect()
    }
}

impl World<'_> {
    pub(super) fn serve_fetch(&mut self, node: usize, request: Request) -> Result<(), Violation> {
        let now = self.mono();
        let evicts = self.plan.shape.session_slots == FEW_SLOTS
            && request.number.is_multiple_of(FETCHES_PER_EVICTION);
        let Some(process) = self.process(node).filter(|process| process.is_serving) else {
            return Ok(());
        };
        if !process.leading.seen.insert(request.number) {
            return Ok(());
        }

        let ask = request.session_ask();
        if evicts {
            let close = SessionAsk {
                session_epoch: -1,
                ..ask.clone()
            };
            drop(process.leading.sessions.admit(now, &close));
        }
        let (visit, is_incremental) = match process.leading.sessions.admit(now, &ask) {
            Ok(Admission::Incremental(visit)) => (visit, true),
            Ok(Admission::Full | Admission::Sessionless) => (Visit::first(&ask), false),
            Err(_) => {
                self.respond(node, &request, None);
                return Ok(());
            }
        };
        if is_incremental && let Some(streams) = process.leading.streams.get_mut(&ask.session_id) {
            streams.requested.clone_from(&request.all);
        }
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
            has_turn: false,
        };
        served.find_targets(process);
        for (_, target) in &served.targets {
            target.note_progress(served.request.follower);
        }
        self.take_turn(node, served)
    }

    /// A fetch reads once the earlier ones of its session are answered and the follower's window
    /// has room.
    fn take_turn(&mut self, node: usize, mut served: Served) -> Result<(), Violation> {
        match served.visit.poll_turn(&served.alarm.waker()) {
            Poll::Ready(true) => served.has_turn = true,
            Poll::Ready(false) => {
                self.respond(node, &served.request, None);
                return Ok(());
            }
            Poll::Pending => {
                self.park(node, served);
                return Ok(());
            }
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

    /// Reads again for a parked fetch, because it was woken or because its wait `is_over`.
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
        if !std::mem::take(&mut served.is_woken) && served.has_turn {
            let all = served.read_all(process, &BTreeSet::new());
            // Only records count here. A read that has just failed or found damage does not mean
            // that the partition changed.
            if let Some((key, _)) = all.iter().find(|(_, read)| bytes_of(read) > 0) {
                let text = "a fetch slept until its deadline although there were records";
                return Err(broken("wake-up", node, *key, text));
            }
        }
        let session = served.visit.open();
        if session.is_some_and(|mut session| session.partitions.gather())
            || served.request.grant.is_some()
        {
            served.find_targets(process);
        }
        if !served.has_turn {
            return self.take_turn(node, served);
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
        let waits = may_wait && session.may_wait() && !reads.iter().any(is_worth_sending);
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
        self.park(node, served);
        Ok(())
    }

    fn park(&mut self, node: usize, served: Served) {
        if let Some(process) = self.process(node) {
            process.leading.parked.insert(served.request.number, served);
        }
    }

    fn answer_fetch(
        &mut self,
        node: usize,
        served: &Served,
        reads: &[PartitionRead],
    ) -> Result<(), Violation> {
        let now = self.mono();
        let mut ids = self.rng.fork();
        let Some(process) = self.process(node) else {
            return Ok(());
        };
        let mut session_id = served.request.ask.session_id;
        if !served.is_incremental {
            let candidate = || u32::try_from(ids.next_u64() >> 32).unwrap_or_default();
            let sessions = &mut process.leading.sessions;
            let ask = served.request.session_ask();
            session_id = sessions.create(None, now, &ask, &served.visit, candidate);
        }
        let bytes = reads.iter().map(bytes_of).sum();
        let accepted = Accepted {
            session_id,
            takes_grants: served.request.grant.is_some(),
            has_records: bytes > 0,
        };
        let mut response = Response {
            accepted,
            ..Response::default()
        };
        if let Some(mut session) = served.visit.open() {
            session.end_turn(bytes);
            for ((place, target), read) in served.targets.iter().zip(reads) {
                if session.partitions.learn(*place, &read.answer()) || !served.is_incremental {
                    response.named.push((target.key, target.fetched(read)));
                }
            }
        }
        if accepted.takes_grants && session_id != 0 {
            let streams = process
                .leading
                .streams
                .entry(session_id)
                .or_insert_with(|| Streams {
                    requested: served.request.all.clone(),
                    sent: BTreeMap::new(),
                });
            for (key, fetched) in &response.named {
                streams.note(*key, fetched);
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
