//! The world of a history. It applies the plan's events, and between them runs rounds in which
//! messages arrive and logs advance.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla::config::{GroupConfig, TransactionConfig};
use ottla::coordinator::transaction::shard::Record;
use ottla::coordinator::transaction::state::{Producer, State, Transaction};
use ottla::coordinator::{GroupMachine, TransactionMachine, batch};
use ottla::metadata::MetadataImage;
use ottla_storage::Offset;
use ottla_storage::batch::BatchView;
use ottla_storage::producer_state::{AppendOrigin, TxnContext, TxnVersion};
use ottla_storage::time::{MonoMillis, WallMillis};

use super::broker::{Job, MARKER_PAUSE, Waiter};
use super::client::{Client, TIMEOUT_MAX};
use super::coordinator::Coordinator;
use super::ledger::{Ledger, OFFSET_KEYS, id_name};
use super::log::{Log, OFFSETS, STATES, malformed, records_in};
use super::network::{Call, Message, Network, Question, Reply};
use super::plan::{Act, Plan};
use crate::rng::Rng;
use crate::sim::check::Violation;
use crate::sim::count::Counts;
use crate::sim::simulated::{Outcome, Simulated as _};
use crate::sim::trace::Trace;

const WALL_BEGIN: i64 = 1_700_000_000_000;
const ID_EXPIRATION: Duration = Duration::from_secs(40);
/// The number of rounds that a healed world gets to finish its pending work.
const SETTLING_ROUNDS: usize = 20;

/// The brokers' settings.
pub(super) struct Settings {
    pub(super) transactions: TransactionConfig,
    pub(super) groups: GroupConfig,
}

pub(super) struct World<'p> {
    pub(super) plan: &'p Plan,
    pub(super) now: u64,
    pub(super) wall: WallMillis,
    has_clock_gone_back: bool,
    /// The randomness of the current event.
    pub(super) rng: Rng,
    pub(super) settings: Settings,
    pub(super) image: MetadataImage,
    pub(super) logs: [Log; STATES + 1],
    pub(super) coordinator: Coordinator<TransactionMachine, Question>,
    /// The previous coordinator, until it learns of the move. It commits nothing.
    pub(super) deposed: Option<Coordinator<TransactionMachine, Question>>,
    pub(super) groups: Coordinator<GroupMachine, Waiter>,
    pub(super) jobs: BTreeMap<u64, Job>,
    /// The requests that wait until a data partition is committed up to an offset.
    pub(super) waiting: Vec<(usize, Offset, Waiter)>,
    /// Those at `2 * id` and `2 * id + 1` share a transactional id.
    clients: Vec<Option<Client>>,
    network: Network,
    pub(super) ledger: Ledger,
    /// The last number that an instance, a job or a producer was given.
    number: u64,
    /// Events that had an effect.
    acts: usize,
    rounds: u64,
    pub(super) counts: Counts,
    trace: Trace,
    story: Option<Vec<String>>,
}

/// Builds a shard's context, with the settings of the given name.
macro_rules! cx {
    ($world:expr, $settings:ident) => {
        ottla::coordinator::core::Cx {
            now: ottla_storage::time::MonoMillis::from_millis($world.now),
            wall: $world.wall,
            expiry: $world.wall,
            image: &$world.image,
            settings: &$world.settings.$settings,
        }
    };
}
pub(super) use cx;

impl<'p> World<'p> {
    pub(super) fn new(plan: &'p Plan, is_told: bool) -> Self {
        Self {
            plan,
            now: 0,
            wall: WallMillis::from_millis(WALL_BEGIN),
            has_clock_gone_back: false,
            rng: Rng::new(0),
            settings: Settings {
                transactions: TransactionConfig {
                    id_expiration: ID_EXPIRATION,
                    ..TransactionConfig::default()
                },
                groups: GroupConfig::default(),
            },
            image: MetadataImage::default(),
            logs: std::array::from_fn(|_| Log::new()),
            coordinator: Coordinator::new(&Log::new()),
            deposed: None,
            groups: Coordinator::new(&Log::new()),
            jobs: BTreeMap::new(),
            waiting: Vec::new(),
            clients: (0..plan.shape.client_count()).map(|_| None).collect(),
            network: Network::default(),
            ledger: Ledger::default(),
            number: 0,
            acts: 0,
            rounds: 0,
            counts: Counts::of_kinds(Plan::KINDS),
            trace: Trace::default(),
            story: is_told.then(Vec::new),
        }
    }

    pub(super) fn run(mut self) -> Outcome {
        let violation = self.history().err();
        if let Some(violation) = &violation {
            self.tell(|| violation.to_string());
        }
        Outcome {
            violation,
            counts: self.counts,
            acts: self.acts,
            steps: self.rounds,
            hash: self.trace.hash(),
            story: self.story.unwrap_or_default(),
        }
    }

    fn history(&mut self) -> Result<(), Violation> {
        self.write_old_ids()?;
        for planned in &self.plan.events {
            self.pass(planned.wait);
            self.rng = Rng::new(planned.salt);
            self.round()?;
            self.tell(|| format!("{:?}", planned.act));
            self.acts += usize::from(self.act(planned.act)?);
            self.round()?;
            self.round()?;
        }
        self.finish()
    }

    /// Some ids have nearly used up their epochs before the history begins.
    fn write_old_ids(&mut self) -> Result<(), Violation> {
        for (id, epoch) in self.plan.shape.ids.iter().enumerate() {
            let Some(epoch) = *epoch else { continue };
            let value = Transaction {
                producer: Producer {
                    id: self.next_producer_id(),
                    epoch,
                },
                previous_id: None,
                next_id: None,
                last_epoch: None,
                timeout_ms: 1,
                state: State::Empty,
                partitions: BTreeSet::new(),
                started_at: WallMillis::NONE,
                updated_at: self.wall,
                version: TxnVersion::V1,
            };
            let record = Record {
                id: id_name(id),
                value: Some(value),
            };
            let bytes = batch::encode(&[record], self.wall).map_err(malformed)?;
            self.coordinator.replay(&bytes)?;
            let origin = AppendOrigin::Coordinator;
            let verdict = self.logs[STATES].append(bytes, origin, TxnContext::default())?;
            verdict.map_err(malformed)?;
            self.commit(STATES)?;
        }
        Ok(())
    }

    /// Clients stop and faults end. After the longest timeout nothing is open, and a fetch sees
    /// every commit.
    fn finish(&mut self) -> Result<(), Violation> {
        self.tell(|| "HEALED".to_owned());
        self.clients.clear();
        self.network.is_healed = true;
        self.end_deposed();
        for wait in [MARKER_PAUSE, TIMEOUT_MAX] {
            self.pass(wait);
            (0..SETTLING_ROUNDS).try_for_each(|_| self.round())?;
        }
        self.ledger.close()?;
        let before = self.counts.of("stable offset fetched");
        self.fetch();
        self.round()?;
        if self.counts.of("stable offset fetched") - before != OFFSET_KEYS as u64 {
            let text = "offsets are not stable in the end".to_owned();
            return Err(Violation::new("timeout", text));
        }
        Ok(())
    }

    fn pass(&mut self, millis: u64) {
        self.now += millis;
        self.wall = self.wall.saturating_add(Duration::from_millis(millis));
    }

    /// Applies an event, and returns whether it had an effect.
    fn act(&mut self, act: Act) -> Result<bool, Violation> {
        match act {
            Act::Everybody => {
                let stepped = (0..self.clients.len()).filter(|client| self.step(*client));
                return Ok(stepped.count() > 0);
            }
            Act::Start(client) => self.start(client),
            Act::Crash(client) => return Ok(self.clients[client].take().is_some()),
            Act::GiveUp(client) => {
                let client = self.clients[client].as_mut();
                return Ok(client.is_some_and(|it| it.give_up(&mut self.rng)));
            }
            Act::Fetch => self.fetch(),
            Act::Elect(log) => self.elect(log)?,
            Act::EndDeposed => return Ok(self.end_deposed()),
            Act::Stall(log, millis) => self.logs[log].stalled_until = self.now + millis,
            Act::Jump(millis) => {
                self.counts.add("wall clock jump");
                self.wall = WallMillis::from_millis(self.wall.as_millis() + millis);
                self.has_clock_gone_back |= millis < 0;
            }
        }
        Ok(true)
    }

    fn start(&mut self, client: usize) {
        let version = if self.rng.chance(self.plan.shape.version_2) {
            TxnVersion::V2
        } else {
            TxnVersion::V1
        };
        let instance = self.next_number();
        self.clients[client] = Some(Client::new(client / 2, instance, version, &mut self.rng));
    }

    /// Runs one step of a client, and returns whether it sent something. Starts an instance if the
    /// transactional id has none.
    fn step(&mut self, client: usize) -> bool {
        if self.clients[client].is_none() && self.clients[client ^ 1].is_none() {
            self.start(client);
        }
        let client = self.clients[client].as_mut();
        let message = client.and_then(|it| it.step(self.now, &mut self.ledger, &mut self.rng));
        message.map(|message| self.send(message)).is_some()
    }

    pub(super) fn hear(&mut self, call: Call, reply: Reply) {
        for place in &mut self.clients {
            place.take_if(|client| client.call == call && !client.hear(reply, &mut self.rng));
        }
    }

    fn elect(&mut self, position: usize) -> Result<(), Violation> {
        let log = &mut self.logs[position];
        let has_lost = log.elect(&mut self.rng)?;
        let turned_away: Vec<_> = match position {
            STATES => return self.move_coordinator(has_lost),
            OFFSETS => {
                self.counts.add("group coordinator move");
                let old = std::mem::replace(&mut self.groups, Coordinator::new(log));
                for (bytes, _) in &log.batches {
                    self.groups.replay(bytes)?;
                }
                old.end().collect()
            }
            _ => {
                self.counts.add("partition leader change");
                let waiting = self.waiting.extract_if(.., |(log, ..)| *log == position);
                waiting.map(|(.., waiter)| waiter).collect()
            }
        };
        for waiter in turned_away {
            self.answer_as_unclear(waiter);
        }
        Ok(())
    }

    fn move_coordinator(&mut self, has_lost: bool) -> Result<(), Violation> {
        self.end_deposed();
        let log = &self.logs[STATES];
        self.deposed = Some(std::mem::replace(
            &mut self.coordinator,
            Coordinator::new(log),
        ));
        let cleaned = if self.rng.chance(50) {
            self.rng.index(log.committed + 1)
        } else {
            0
        };
        let compacted = log.compacted(cleaned, self.rng.chance(50))?;
        let rest = log.batches[cleaned..].iter().map(|(bytes, _)| bytes);
        for bytes in compacted.iter().chain(rest) {
            self.coordinator.replay(bytes)?;
        }
        let kinds = [
            (true, "coordinator move"),
            (has_lost, "coordinator move that lost a batch"),
            (
                self.ledger.has_prepared(),
                "coordinator move with markers to write",
            ),
            (cleaned > 0, "compacted load"),
        ];
        for (_, kind) in kinds.into_iter().filter(|(happened, _)| *happened) {
            self.counts.add(kind);
        }
        Ok(())
    }

    /// Ends the deposed coordinator, and returns whether there was one.
    fn end_deposed(&mut self) -> bool {
        let Some(deposed) = self.deposed.take() else {
            return false;
        };
        self.jobs
            .retain(|_, job| job.coordinator_epoch != deposed.epoch);
        for question in deposed.end() {
            self.send(Message::Reply(question.call, Reply::Again));
        }
        true
    }

    /// Coordinators work, messages arrive, and logs move on.
    fn round(&mut self) -> Result<(), Violation> {
        self.rounds += 1;
        self.coordinate()?;
        self.send_markers();
        for message in self.network.arrived(self.now) {
            self.deliver(message)?;
        }
        let states = cx!(self, transactions);
        let offsets = cx!(self, groups);
        let is_healed = self.network.is_healed;
        let progress = if is_healed {
            100
        } else {
            self.plan.shape.progress
        };
        while self.rng.chance(progress)
            && self
                .coordinator
                .append(&states, &mut self.logs[STATES])?
                .is_some()
        {}
        while self.rng.chance(progress)
            && let Some(verdict) = self.groups.append(&offsets, &mut self.logs[OFFSETS])?
        {
            if verdict.is_ok() {
                self.check_last_batch(OFFSETS)?;
            }
        }
        for log in 0..=STATES {
            while self.logs[log].uncommitted_count() > 0
                && (is_healed || self.logs[log].stalled_until <= self.now)
                && self.rng.chance(progress)
            {
                self.commit(log)?;
            }
        }
        let logs = &self.logs;
        let is_committed =
            |(log, end, _): &mut (usize, Offset, _)| *end <= logs[*log].high_watermark();
        let committed: Vec<_> = self.waiting.extract_if(.., is_committed).collect();
        let mut waiters = committed.into_iter();
        waiters.try_for_each(|(.., waiter)| self.decided(waiter, Ok(())))
    }

    fn coordinate(&mut self) -> Result<(), Violation> {
        self.coordinator.high_watermark = self.logs[STATES].high_watermark();
        self.groups.high_watermark = self.logs[OFFSETS].high_watermark();
        let cx = cx!(self, transactions);
        let said = self.coordinator.work(&cx)?;
        let of_deposed = self.deposed.as_mut().map(|it| it.work(&cx)).transpose()?;
        if let Some(serving_since) = self.coordinator.serving_since
            && self.coordinator.is_written()
            && self.logs[STATES].uncommitted_count() == 0
        {
            // A new coordinator has only the wall clock to tell how long a transaction has been
            // open.
            let not_before = if self.has_clock_gone_back {
                serving_since
            } else {
                MonoMillis::ZERO
            };
            self.ledger.check_timeouts(cx.now, not_before)?;
        }
        let deposed_epoch = self.coordinator.epoch - 1;
        let both = [
            Some((self.coordinator.epoch, said)),
            of_deposed.map(|it| (deposed_epoch, it)),
        ];
        for (epoch, said) in both.into_iter().flatten() {
            for markers in said.work {
                self.begin_job(epoch, markers)?;
            }
            for (question, response) in said.answers {
                self.answer(question, response, epoch == deposed_epoch)?;
            }
        }
        for (waiter, response) in self.groups.work(&cx!(self, groups))?.answers {
            self.answer_of_groups(waiter, response)?;
        }
        Ok(())
    }

    /// Commits the next batch of a log, so that it can no longer be lost.
    fn commit(&mut self, position: usize) -> Result<(), Violation> {
        let log = &mut self.logs[position];
        let (bytes, end) = &log.batches[log.committed];
        log.committed += 1;
        for byte in bytes {
            self.trace.add(u64::from(*byte));
        }
        let batch = BatchView::parse(bytes).map_err(malformed)?;
        if let Some(story) = &mut self.story {
            let states = (position == STATES).then(|| records_in::<Record>(&batch));
            story.push(format!(
                "{:>8} COMMITTED log {position} to {end}: {states:?}",
                self.now
            ));
        }
        let now = MonoMillis::from_millis(self.now);
        self.ledger
            .committed(now, position, &batch, &mut self.counts)
    }

    pub(super) fn send(&mut self, message: Message) {
        let shape = &self.plan.shape;
        self.network
            .send(self.now, message, shape, &mut self.rng, &mut self.counts);
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.number += 1;
        self.number
    }

    pub(super) fn next_producer_id(&mut self) -> i64 {
        self.next_number().cast_signed()
    }

    pub(super) fn tell(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(format!("{:>8} {}", self.now, line()));
        }
    }
}
