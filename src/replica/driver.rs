//! The one writer of a partition: runs the core over the queue's events and carries out its effects.
//!
//! - The order of a turn is: change the log, publish the view, answer.
//! - What the log cannot take yet waits here, in order, and no longer than its asker does: then it is dropped.
//! - Nothing here decides: what happens to a request or a log is what the core said.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use ottla_metadata::{BrokerId, ImageVersion, PartitionEpoch};
use ottla_storage::log::PartitionLog;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::time::MonoMillis;
use ottla_storage::{Clock, LeaderEpoch, LogEvent, Offset};
use ottla_telemetry::counters::Counters;
use ottla_telemetry::traffic::ReplicaTraffic;
use tokio::sync::oneshot;

use super::agenda::{Chore, Entries};
use super::combining;
use super::core::effect::{
    self, Effect, Effects, FollowerFetch, Following, Leadership, Outcome, Refusal, Ticket,
};
use super::core::judge::Eviction;
use super::core::partition::{Partition, Standing};
use super::core::policy::Author;
use super::directories::Directories;
use super::following::FromLeader;
use super::isr_change::{IsrAnswer, IsrProposal, IsrProposals};
use super::last_fetches::LastFetches;
use super::producer_holds::ProducerHolds;
use super::replicas::Outbound;
use super::request::{AskedBy, Batch, DeleteRecords, Done, Produce, Request, RequestError, Writer};
use super::settings::PartitionConfig;
use super::view::Published;
use super::{OpenFailure, OpenedLog, Replica};

mod append;
mod chores;
mod follow;
mod log;
mod mirror;
mod publish;
mod remove;
mod repair;
mod tiered;
mod waiting;

use append::ToAppend;
use log::{Disposal, Log, bounds};
use waiting::Waiting;

pub(crate) use log::{Closing, Departure};
pub(crate) use remove::evict;
pub(crate) use repair::Order;

/// Everything that can happen to a partition, in the order of its queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// What a client asks.
    Request(Request),
    /// What waited for the log is due, some of it in each turn.
    Resume,
    /// Someone needs the log.
    Open,
    /// Someone wants a log that was never written to have files.
    Make,
    /// Someone wants the log, to bring it to another directory.
    Depart(Departure),
    /// The I/O thread has opened the log, or could not.
    Opened(Box<Result<OpenedLog, OpenFailure>>),
    /// Somebody wants a hole to be filled.
    Repair(Box<Order>),
    /// The I/O thread has opened the log after a repair, and says whether the repair was done.
    Repaired(Box<Result<OpenedLog, OpenFailure>>, bool),
    /// The metadata says which part this broker plays.
    Play(Part),
    /// A follower has asked for records.
    FollowerFetch(FollowerFetch),
    /// The leader has answered this follower.
    FromLeader(Box<FromLeader>),
    /// A mirror changes the log.
    Mirror(Box<super::mirrored::Asked>),
    /// Tiered storage has something for the log.
    Tiered(Box<super::tiered::Told>),
    /// The controller has answered the proposal made at this epoch.
    IsrAnswered(PartitionEpoch, IsrAnswer),
    /// The metadata lets this follower be in sync no more.
    FollowerGone(BrokerId, ImageVersion),
    /// It is time for periodic work.
    Chore(Chore),
    /// Settings changed.
    Configure(Arc<PartitionConfig>),
    /// The log's I/O came further.
    Log(LogEvent),
    /// A deadline of a waiting request has passed.
    Tick,
    /// Someone wants to know the producers. There is no answer unless the log is open, or was never written.
    Producers(oneshot::Sender<ProducerStates>),
    /// The directory is lost.
    Offline,
    /// The partition is not this broker's any more. Requests get the refusal, and the judge decides whether the log stays.
    Evict(Eviction, Refusal),
    /// The node stops: the log is closed in order, then the sender is dropped.
    Close(Closing),
}

impl Event {
    /// Whether a follower's unchanged position may lead to another decision after this event, such as joining the ISR. A fetch
    /// session reports the position again only after a new view.
    fn outdates_reports(&self) -> bool {
        matches!(
            self,
            Self::IsrAnswered(..) | Self::FollowerGone(..) | Self::Configure(_)
        )
    }
}

/// The part that the metadata gives to this broker.
#[derive(Clone, Debug)]
pub(crate) enum Part {
    Lead(Leadership),
    Follow(Following),
}

impl Part {
    fn leader_epoch(&self) -> LeaderEpoch {
        match self {
            Self::Lead(leadership) => leadership.leader_epoch,
            Self::Follow(following) => following.leader_epoch,
        }
    }
}

/// A request that is not decided.
#[derive(Debug)]
struct Asked {
    by: AskedBy,
    /// Its batch until it is appended.
    batch: Option<Batch>,
    /// Where its batch is, once appended.
    done: Option<Done>,
}

/// The state behind a partition's lock.
#[derive(Debug)]
pub(crate) struct Driver {
    replica: Weak<Replica>,
    directories: Arc<Directories>,
    published: Arc<Published>,
    core: Partition,
    log: Log,
    config: Arc<PartitionConfig>,
    proposals: IsrProposals,
    clock: Arc<dyn Clock>,
    counters: Arc<Counters>,
    traffic: Arc<ReplicaTraffic>,
    /// The part that waits for the log to be open.
    part: Option<Part>,
    /// How far the partition was committed when the log was opened.
    opened_high_watermark: Offset,
    asked: HashMap<Ticket, Asked>,
    next_ticket: u64,
    /// What waits for the log to be open.
    waiting: Waiting,
    turn: Turn,
    /// What the last view showed.
    shown: Option<Standing>,
    /// Where the last view's log started and ended.
    shown_bounds: (Offset, Offset),
    /// The last view's last stable offset.
    shown_stable: Offset,
    damage: repair::Damage,
    /// When the core asked for the flush that acknowledgements are waiting for.
    flush_asked: Option<MonoMillis>,
    /// Whether the state of the producers may have entries from a mirror's source.
    may_have_foreign_producers: bool,
    /// The producers of uploaded records, which wait until this follower's log starts after them.
    earlier_producers: Option<Box<ProducerStates>>,
    producer_holds: ProducerHolds,
    entries: Entries,
    last_fetches: Arc<LastFetches>,
}

/// What a turn collects, kept for its allocations.
#[derive(Debug, Default)]
struct Turn {
    effects: Effects,
    appends: Vec<ToAppend>,
    answers: Vec<(Ticket, Result<Outcome, RequestError>)>,
    appended_bytes: u64,
    is_changed: bool,
    may_have_changed_log: bool,
}

impl combining::Writer<Event> for Driver {
    fn accepts_requests(&self) -> bool {
        !self.must_wait() || self.waiting.has_room()
    }

    fn turn(&mut self, events: &mut Vec<Event>) {
        let now = self.clock.mono();
        for event in events.drain(..) {
            if !matches!(event, Event::Request(Request::Produce(_))) {
                self.append_group(now);
            }
            self.turn.may_have_changed_log |= event.may_change_log();
            self.turn.is_changed |= event.outdates_reports();
            self.take_in(now, event);
        }
        self.append_group(now);
        self.tend_tier(now);
        self.tend(now);
        self.count_producers();
        self.publish();
        self.answer();
        self.resume_later();
        self.plan_chores();
    }
}

impl Driver {
    pub(crate) fn new(
        replica: Weak<Replica>,
        directories: Arc<Directories>,
        published: Arc<Published>,
        core: Partition,
        config: Arc<PartitionConfig>,
        traffic: Arc<ReplicaTraffic>,
        (entries, last_fetches): (Entries, Arc<LastFetches>),
        outbound: &Outbound,
    ) -> Self {
        Self {
            replica,
            directories,
            published,
            core,
            log: Log::Closed,
            config,
            proposals: outbound.isr_proposals.clone(),
            clock: outbound.clock.clone(),
            counters: outbound.counters.clone(),
            traffic,
            part: None,
            opened_high_watermark: Offset::ZERO,
            asked: HashMap::new(),
            next_ticket: 0,
            waiting: Waiting::default(),
            turn: Turn::default(),
            shown: None,
            shown_bounds: (Offset::ZERO, Offset::ZERO),
            shown_stable: Offset::ZERO,
            damage: repair::Damage::default(),
            flush_asked: None,
            may_have_foreign_producers: true,
            earlier_producers: None,
            producer_holds: ProducerHolds::default(),
            entries,
            last_fetches,
        }
    }

    fn take_in(&mut self, now: MonoMillis, event: Event) {
        match event {
            Event::Request(request) => {
                if request.is_write() {
                    self.make_if_led(now);
                }
                if self.must_wait() {
                    self.waiting.add(now, request);
                } else {
                    self.ask(now, request);
                }
            }
            Event::Resume => self.resume(now),
            Event::Open => self.open(now),
            Event::Make => self.make(now),
            Event::Depart(taker) => self.depart(&taker),
            Event::Opened(result) => self.opened(now, *result),
            Event::Repair(order) => self.order_repair(now, *order),
            Event::Repaired(result, is_done) => {
                self.opened(now, *result);
                self.repaired(now, is_done);
            }
            Event::Play(part) => self.play(now, part),
            Event::FollowerFetch(fetch) => {
                self.last_fetches.note(fetch.follower, now);
                // R12: such a follower counts as one that does not fetch.
                if self.retains_below(now, fetch.log_start) {
                    return;
                }
                // If the fetch is a late one, the new view makes the follower's session report its true position again.
                self.turn.is_changed |= self.core.is_set_back_by(&fetch);
                self.decide(now, effect::Event::FollowerFetch(fetch));
            }
            Event::FromLeader(answer) => self.hear_leader(now, *answer),
            Event::Mirror(asked) => self.mirror(now, *asked),
            Event::Tiered(told) => self.hear_of_tier(now, *told),
            Event::IsrAnswered(partition_epoch, answer) => self.decide(
                now,
                effect::Event::IsrAnswered {
                    partition_epoch,
                    answer,
                },
            ),
            Event::FollowerGone(id, since) => {
                self.decide(now, effect::Event::FollowerGone(id, since));
            }
            Event::Chore(chore) => self.attend(now, chore),
            Event::Configure(config) => self.configure(now, config),
            Event::Log(event) => self.log_event(now, event),
            Event::Tick => {
                self.waiting.expire(now);
                self.decide(now, effect::Event::Tick);
            }
            Event::Producers(to) => {
                let producers = match &mut self.log {
                    Log::Open(log) => log.is_ready().then(|| log.producers().clone()),
                    Log::Unwritten(_) | Log::Making => Some(ProducerStates::new(Offset::ZERO)),
                    _ => None,
                };
                if let Some(producers) = producers {
                    // Who does not wait any more needs no answer.
                    let _ = to.send(producers);
                }
            }
            Event::Offline => self.end(now, effect::Event::Offline, Disposal::Keep),
            Event::Evict(eviction, refusal) => {
                let disposal = eviction
                    .judge()
                    .map_or(Disposal::Keep, |_| Disposal::Evict(eviction));
                self.end(now, effect::Event::Stop(refusal), disposal);
                if let Some(replica) = self.replica.upgrade() {
                    self.directories.breaches().remove(&replica.key());
                }
            }
            Event::Close(closing) => {
                self.end(now, effect::Event::Resign, Disposal::Close(closing));
            }
        }
    }

    fn ask(&mut self, now: MonoMillis, request: Request) {
        // A log that cannot be opened or created fails the request like a failed write. A client that was told "not the leader"
        // would look for the leader and find it here.
        let is_unavailable = match &self.log {
            Log::Unavailable => matches!(self.part, Some(Part::Lead(_))),
            Log::Unwritten(_) => request.is_write() && self.leads(),
            _ => false,
        };
        if is_unavailable {
            let offline = Refusal::Offline;
            return request.into_asker().tell(Err(offline.into()));
        }
        match request {
            Request::Produce(Produce {
                batch,
                acks,
                deadline,
                by,
            }) => {
                let author = match batch.writer {
                    Writer::Client => Author::Client,
                    Writer::Marker(_) => Author::Marker,
                    Writer::Coordinator(epoch, _) | Writer::Verified(epoch, _) => {
                        Author::InEpoch(epoch)
                    }
                };
                let ticket = self.ticket(by, Some(batch));
                self.decide(
                    now,
                    effect::Event::Produce {
                        ticket,
                        author,
                        acks,
                        deadline,
                    },
                );
            }
            Request::DeleteRecords(DeleteRecords {
                before,
                deadline,
                by,
            }) => {
                let ticket = self.ticket(by, None);
                self.decide(
                    now,
                    effect::Event::DeleteRecords {
                        ticket,
                        before,
                        deadline,
                    },
                );
            }
        }
    }

    fn leads(&self) -> bool {
        matches!(self.core.standing(), Standing::Leads(_))
    }

    /// Has a log made if there is none yet. A broker that does not lead refuses the write, so it needs none.
    fn make_if_led(&mut self, now: MonoMillis) {
        if self.leads() {
            self.make(now);
        }
    }

    fn ticket(&mut self, by: AskedBy, batch: Option<Batch>) -> Ticket {
        let ticket = Ticket(self.next_ticket);
        self.next_ticket += 1;
        self.asked.insert(
            ticket,
            Asked {
                by,
                batch,
                done: None,
            },
        );
        ticket
    }

    /// Lets the core decide, and carries out what it says.
    fn decide(&mut self, now: MonoMillis, event: effect::Event) {
        let mut effects = std::mem::take(&mut self.turn.effects);
        self.core.handle(now, event, &mut effects);
        for effect in effects.drain(..) {
            self.execute(now, effect);
        }
        // A decision inside of an effect has left its own, empty, list here.
        self.turn.effects = effects;
    }

    fn execute(&mut self, now: MonoMillis, effect: Effect) {
        match effect {
            Effect::Append {
                ticket,
                acks,
                deadline,
                leader_epoch,
            } => {
                let asked = self.asked.get_mut(&ticket);
                if let Some(batch) = asked.and_then(|asked| asked.batch.take()) {
                    self.turn.appends.push(ToAppend {
                        ticket,
                        acks,
                        deadline,
                        leader_epoch,
                        batch,
                        result: None,
                    });
                }
            }
            Effect::Answer { ticket, outcome } => {
                self.turn.answers.push((ticket, Ok(outcome)));
            }
            Effect::StartEpoch(leader_epoch) => {
                self.turn.is_changed = true;
                self.may_have_foreign_producers = true;
                if let Some(epoch) = self.core.policy().epoch_in_log(leader_epoch) {
                    // A log that has a later epoch rejects this one, and then fails the check of R5.
                    self.with_log(|log| _ = log.assign_epoch(epoch));
                }
            }
            // The next fetch or the next round of retention asks again.
            Effect::Remove(removal) => drop(self.remove(now, &removal)),
            Effect::ProposeIsr {
                leader_epoch,
                partition_epoch,
                isr,
            } => {
                let Some(replica) = self.replica.upgrade() else {
                    return;
                };
                // Fails while the node stops: there is no task any more that would send it.
                let _ = self.proposals.send(IsrProposal {
                    key: replica.key(),
                    leader_epoch,
                    partition_epoch,
                    isr,
                });
            }
            Effect::Flush => {
                self.flush_asked = Some(now);
                self.with_log(PartitionLog::request_flush);
            }
        }
    }

    fn with_log(&mut self, then: impl FnOnce(&mut PartitionLog)) {
        if let Log::Open(log) = &mut self.log {
            then(log);
        }
    }

    /// Tells the core where the log lies now.
    fn moved(&mut self, now: MonoMillis) {
        self.turn.is_changed = true;
        if let Log::Open(log) = &self.log {
            let bounds = bounds(log);
            self.core
                .before_growth(bounds.end, |follower| self.last_fetches.of(follower));
            self.decide(now, effect::Event::Moved(bounds));
        }
    }

    fn play(&mut self, now: MonoMillis, part: Part) {
        match &self.log {
            Log::Open(_) | Log::Unwritten(_) | Log::Making => {
                self.part = Some(part);
                self.play_waiting(now);
            }
            Log::Closed
            | Log::Opening { .. }
            | Log::Recovering
            | Log::Unavailable
            | Log::Moving(_) => {
                self.turn.is_changed = true;
                self.part = Some(part);
            }
            Log::Doomed(_) | Log::Gone => {}
        }
        if let Some(Part::Lead(leadership)) = &self.part {
            let mut effects = Effects::new();
            self.core.lead_later(leadership, &mut effects);
            for effect in effects {
                self.execute(now, effect);
            }
        }
    }

    /// Plays the part that waits for the log, if there is one.
    fn play_waiting(&mut self, now: MonoMillis) {
        self.turn.is_changed = true;
        self.damage.is_stale = true;
        let is_ready = self.reach_floor(now);
        let Some(part) = self.part.take_if(|_| is_ready) else {
            return;
        };
        if let Part::Follow(following) = &part {
            self.carry_alignment(following);
        }
        let (bounds, high_watermark) = (self.bounds(), self.opened_high_watermark);
        let event = match part {
            Part::Lead(leadership) => effect::Event::Lead {
                leadership,
                bounds,
                high_watermark,
            },
            Part::Follow(following) => effect::Event::Follow {
                following,
                bounds,
                high_watermark,
            },
        };
        self.decide(now, event);
        self.check_invariants(now);
    }

    fn configure(&mut self, now: MonoMillis, config: Arc<PartitionConfig>) {
        let settings = config.settings;
        self.with_log(|log| log.set_config(config.log.clone()));
        if !settings.policy.is_tiered {
            self.earlier_producers = None;
        }
        self.config = config;
        self.decide(now, effect::Event::Configure(settings));
    }
}
