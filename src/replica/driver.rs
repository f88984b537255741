//! The single writer of a partition. It passes the queued events to the state machine (the *core*),
//! and carries out the core's effects.
//!
//! The driver runs on whichever thread holds the partition's lock, and handles events in groups
//! called *turns*.
//!
//! - Each turn first changes the log, then publishes the *view* for readers, and finally answers
//!   the requests.
//! - Requests that the log cannot accept yet wait here in order, and are dropped at their
//!   deadlines.
//! - Decisions about requests and about the log belong in the core. The driver only carries them
//!   out.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::{Arc, Weak};

use ottla_metadata::{BrokerId, ImageVersion, PartitionEpoch};
use ottla_platform::sync::Mutex;
use ottla_storage::log::PartitionLog;
use ottla_storage::producer_state::ProducerStates;
use ottla_storage::time::MonoMillis;
use ottla_storage::{Clock, LeaderEpoch, LogEvent, Offset};
use ottla_telemetry::counters::Counters;
use ottla_telemetry::traffic::ReplicaTraffic;
use tokio::sync::oneshot;

use super::combining;
use super::core::effect::{
    self, Effect, Effects, FollowerFetch, Refusal, RequestOutcome, RequestTicket,
};
use super::core::first_batch::FirstBatchCheck;
use super::core::judge::{WholeLogFacts, WholeLogRemoval};
use super::core::partition::{Partition, RoleState};
use super::core::policy::WriteOrigin;
use super::core::role::AssignedRole;
use super::directories::Directories;
use super::following::FromLeader;
use super::isr_change::{IsrAnswer, IsrProposal, IsrProposals};
use super::last_fetches::LastFetches;
use super::producer_holds::ProducerIdAccounting;
use super::replicas::Outbound;
use super::request::{AskedBy, Batch, DeleteRecords, Done, Produce, Request, RequestError, Writer};
use super::schedule::{Chore, ReplicaDueTimes};
use super::settings::PartitionConfig;
use super::view::PublishedView;
use super::{OpenFailure, OpenedLog, Replica};

mod append;
mod flush;
mod follow;
mod giving_way;
mod log;
mod mirror;
mod periodic_work;
mod publish;
mod remove;
mod repair;
mod tiered;
mod waiting;

use append::PendingAppend;
use log::{Log, LogActionOnStop, log_bounds};
use waiting::WaitingRequests;

pub(crate) use giving_way::WaitGuard;
pub(crate) use log::{CloseGuard, LogSender};
pub(crate) use remove::evict_log;
pub(crate) use repair::RepairRequest;

/// An entry in a partition's queue.
#[derive(Debug)]
pub(crate) enum Event {
    /// A client's request.
    Request(Request),
    /// Asks the driver to process the next group of waiting requests.
    Resume,
    /// Asks the driver to open the log.
    Open,
    /// Asks the driver to create the files of a log that has never been written to.
    CreateLog,
    /// Asks the driver to send its log through the given channel, so that the receiver can move the
    /// log to another data directory.
    HandOutLog(LogSender),
    /// The I/O thread has opened the log, or could not.
    Opened(Box<Result<OpenedLog, OpenFailure>>),
    /// Asks the driver to fill a damaged range of offsets with another replica's records, or to
    /// give the range up as lost.
    Repair(Box<RepairRequest>),
    /// The I/O thread has tried to reopen the log after a repair. The flag says whether the repair
    /// succeeded.
    Repaired(Box<Result<OpenedLog, OpenFailure>>, bool),
    /// The metadata give this broker the role of leader or follower.
    AssignRole(AssignedRole),
    /// A follower has asked for records.
    FollowerFetch(FollowerFetch),
    /// This follower has received the leader's fetch response.
    FromLeader(Box<FromLeader>),
    /// A request to change the log, from the mirror that copies this partition from another
    /// cluster.
    Mirror(Box<super::mirrored::MirrorChangeRequest>),
    /// A message from tiered storage.
    Tiered(Box<super::tiered::TieredStorageMessage>),
    /// The controller has answered the ISR change that this leader proposed at the given partition
    /// epoch.
    IsrAnswered(PartitionEpoch, IsrAnswer),
    /// As of this metadata version, the follower is not allowed in the ISR.
    FollowerGone(BrokerId, ImageVersion),
    /// The directories whose leaders give way have changed. The driver drops the guard once the
    /// followers have what this leader has acknowledged alone.
    GiveWay(WaitGuard),
    /// See [`effect::Event::Deposed`].
    Deposed(Option<LeaderEpoch>),
    /// It is time for periodic work.
    Chore(Chore),
    /// The partition's settings have changed.
    Configure(Arc<PartitionConfig>),
    /// A notification from the storage crate, such as a finished flush.
    Log(LogEvent),
    /// A deadline of a waiting request has passed.
    Tick,
    /// Asks for the log's producer state. The driver answers only if the log is open and ready, or
    /// has never been written to.
    Producers(oneshot::Sender<ProducerStates>),
    /// Asks for the offsets that await a flush.
    Unflushed(oneshot::Sender<Option<Range<Offset>>>),
    /// The log's directory has failed.
    Offline,
    /// Stops the replica permanently. The first field determines what happens to the log's files.
    /// Requests fail with the given `Refusal`.
    Evict(WholeLogRemoval, Refusal),
    /// The node is shutting down. The `CloseGuard` is dropped when the attempt to close the log has
    /// ended.
    Close(CloseGuard),
}

impl Event {
    /// Whether the leader must look at its followers' fetch offsets again after this event, even if
    /// they are unchanged. For example, the same offset may now qualify a follower for the ISR.
    /// Fetch sessions skip unchanged partitions, so after such an event the driver publishes the
    /// partition as changed.
    fn needs_fetch_recheck(&self) -> bool {
        matches!(
            self,
            Self::IsrAnswered(..) | Self::FollowerGone(..) | Self::Configure(_)
        )
    }
}

/// A request that has not been answered yet.
#[derive(Debug)]
struct PendingRequest {
    by: AskedBy,
    /// The result of the append, once the batch is in the log.
    done: Option<Done>,
}

/// The state that a partition's lock protects.
#[derive(Debug)]
pub(crate) struct Driver {
    replica: Weak<Replica>,
    directories: Arc<Directories>,
    published: Arc<PublishedView>,
    core: Partition,
    log: Log,
    config: Arc<PartitionConfig>,
    proposals: IsrProposals,
    clock: Arc<dyn Clock>,
    counters: Arc<Counters>,
    traffic: Arc<ReplicaTraffic>,
    /// The role that the replica will take once its log is ready.
    pending_role: Option<AssignedRole>,
    /// The high watermark that was stored on disk when the log was opened.
    opened_high_watermark: Offset,
    /// The end of the records that the log still has from before a clean stop. It is 0 after a
    /// crash.
    end_at_clean_stop: Offset,
    pending_requests: HashMap<RequestTicket, PendingRequest>,
    next_ticket: u64,
    /// The requests that wait for the log to open, or for the disk to catch up.
    waiting: WaitingRequests,
    /// The writes that wait for a handover. They arrived before those in `waiting`.
    held: Option<Box<WaitingRequests>>,
    /// Keeps the broker from giving way, while the followers lack acknowledged records.
    giving_way: Option<WaitGuard>,
    turn: TurnState,
    /// The replica's role state in the view that was last published to readers.
    published_state: Option<RoleState>,
    /// The log's start and end offsets, as this replica last published them to readers while it was
    /// the leader.
    published_bounds: (Offset, Offset),
    /// The last stable offset, as this replica last published it to readers while it was the
    /// leader.
    published_last_stable: Offset,
    damage: repair::DamageTracker,
    /// Since when acknowledgements have waited for a flush. It is used only to measure that wait.
    flush_requested_at: Option<MonoMillis>,
    /// Whether the log's producer state may include producers from a mirror's source cluster.
    may_have_foreign_producers: bool,
    /// The producer state of the records in tiered storage. A follower keeps it here until its
    /// local log start has reached the end of those records, and then merges it into the log's own
    /// producer state.
    earlier_producers: Option<Box<ProducerStates>>,
    producer_accounting: ProducerIdAccounting,
    /// Shared with the guards of batches, which report failures from any thread.
    pub(crate) first_batches: Arc<Mutex<FirstBatchCheck>>,
    due_times: ReplicaDueTimes,
    last_fetches: Arc<LastFetches>,
}

/// The working state of the current turn, which handles one group of queued events. It is kept
/// between turns to reuse its allocations.
#[derive(Debug, Default)]
struct TurnState {
    effects: Effects,
    /// The batch about which the state machine is deciding. It is taken from here if it may be
    /// appended.
    offered: Option<Batch>,
    appends: Vec<PendingAppend>,
    answers: Vec<(RequestTicket, Result<RequestOutcome, RequestError>)>,
    appended_bytes: u64,
    is_changed: bool,
    may_have_changed_log: bool,
}

impl combining::Writer<Event> for Driver {
    fn accepts_requests(&self) -> bool {
        let can_hold = self.held.as_ref().is_none_or(|held| held.has_room());
        can_hold && (!self.new_request_must_wait() || self.waiting.has_room())
    }

    fn turn(&mut self, events: &mut Vec<Event>) {
        let now = self.clock.mono();
        for event in events.drain(..) {
            if !matches!(event, Event::Request(Request::Produce(_))) {
                self.append_pending_batches(now);
            }
            self.turn.may_have_changed_log |= event.may_make_expiry_earlier();
            self.turn.is_changed |= event.needs_fetch_recheck();
            self.handle_event(now, event);
        }
        self.append_pending_batches(now);
        self.resume_tiered_work(now);
        self.handle_damage(now);
        self.request_due_flush(now);
        self.report_producer_count();
        self.publish_view();
        self.send_pending_answers();
        self.finish_giving_way();
        self.release_held_writes(now);
        self.queue_resume_if_unblocked();
        self.publish_write_progress(now);
        self.schedule_periodic_work();
    }
}

impl Driver {
    pub(crate) fn new(
        replica: Weak<Replica>,
        directories: Arc<Directories>,
        published: Arc<PublishedView>,
        core: Partition,
        config: Arc<PartitionConfig>,
        traffic: Arc<ReplicaTraffic>,
        due_times: ReplicaDueTimes,
        last_fetches: Arc<LastFetches>,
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
            pending_role: None,
            opened_high_watermark: Offset::ZERO,
            end_at_clean_stop: Offset::ZERO,
            pending_requests: HashMap::new(),
            next_ticket: 0,
            waiting: WaitingRequests::default(),
            held: None,
            giving_way: None,
            turn: TurnState::default(),
            published_state: None,
            published_bounds: (Offset::ZERO, Offset::ZERO),
            published_last_stable: Offset::ZERO,
            damage: repair::DamageTracker::default(),
            flush_requested_at: None,
            may_have_foreign_producers: true,
            earlier_producers: None,
            producer_accounting: ProducerIdAccounting::default(),
            first_batches: Arc::default(),
            due_times,
            last_fetches,
        }
    }

    fn handle_event(&mut self, now: MonoMillis, event: Event) {
        match event {
            Event::Request(request) => {
                if request.is_produce() {
                    self.create_log_if_leader(now);
                }
                if self.new_request_must_wait() {
                    self.waiting.add(now, request);
                } else {
                    self.start_request(now, request);
                }
            }
            Event::Resume => self.resume_waiting_requests(now),
            Event::Open => self.open_log_if_closed(now),
            Event::CreateLog => self.start_creating_log_if_due(now),
            Event::HandOutLog(taker) => self.hand_out_log_for_move(&taker),
            Event::Opened(result) => self.on_log_opened(now, *result),
            Event::Repair(request) => self.handle_repair_request(now, *request),
            Event::Repaired(result, is_done) => {
                self.on_log_opened(now, *result);
                self.on_repaired(now, is_done);
            }
            Event::AssignRole(role) => self.assign_role(now, role),
            Event::FollowerFetch(fetch) => {
                self.last_fetches.record_fetch(fetch.follower, now);
                // Invariant R12: ignore the fetch if the follower's log starts later than this
                // leader's log, and so lacks records that the leader still has. If those records
                // have expired, the leader first tries to delete them too.
                if self.expiry_leaves_records_below(now, fetch.log_start) {
                    return;
                }
                // An old fetch that arrives late, for example from an abandoned connection, can
                // lower the follower's recorded progress. In that case mark the partition as
                // changed, so that the follower's fetch session reports the current fetch offset
                // again.
                self.turn.is_changed |= self.core.would_lower_progress(&fetch);
                self.run_state_machine(now, effect::Event::FollowerFetch(fetch));
            }
            Event::FromLeader(answer) => self.apply_fetch_response(now, *answer),
            Event::Mirror(request) => self.handle_mirror_request(now, *request),
            Event::Tiered(message) => self.handle_tiered_storage_message(now, *message),
            Event::IsrAnswered(partition_epoch, answer) => self.run_state_machine(
                now,
                effect::Event::IsrAnswered {
                    partition_epoch,
                    answer,
                },
            ),
            Event::FollowerGone(id, since) => {
                self.run_state_machine(now, effect::Event::FollowerGone(id, since));
            }
            Event::GiveWay(guard) => {
                self.giving_way = Some(guard);
                self.check_giving_way(now);
            }
            Event::Deposed(leader_epoch) => {
                self.turn.is_changed = true;
                self.run_state_machine(now, effect::Event::Deposed(leader_epoch));
            }
            Event::Chore(chore) => self.run_periodic_work(now, chore),
            Event::Configure(config) => self.configure(now, config),
            Event::Log(event) => self.handle_log_event(now, event),
            Event::Tick => {
                self.waiting.expire(now);
                if let Some(held) = &mut self.held {
                    held.expire(now);
                }
                self.run_state_machine(now, effect::Event::Tick);
            }
            Event::Producers(to) => {
                let producers = match &mut self.log {
                    Log::Open(log) => log.is_ready().then(|| log.producers().clone()),
                    Log::Unwritten(_) | Log::Creating => Some(ProducerStates::new(Offset::ZERO)),
                    _ => None,
                };
                if let Some(producers) = producers {
                    // The send fails only if the caller has stopped waiting.
                    let _ = to.send(producers);
                }
            }
            // The send fails only if the caller has stopped waiting.
            Event::Unflushed(to) => _ = to.send(self.unflushed_offsets()),
            Event::Offline => self.stop_replica(now, effect::Event::Offline, LogActionOnStop::Keep),
            Event::Evict(eviction, refusal) => {
                let eviction = eviction.after_following(self.damage.state.aligned);
                // The facts decide only how a log is removed, and not whether.
                let action = eviction
                    .decide_handling(WholeLogFacts::default())
                    .map_or(LogActionOnStop::Keep, |_| LogActionOnStop::Evict(eviction));
                self.stop_replica(now, effect::Event::Stop(refusal), action);
                if let Some(replica) = self.replica.upgrade() {
                    self.directories
                        .lock_invariant_violations()
                        .remove(&replica.key());
                }
            }
            Event::Close(closing) => {
                self.stop_replica(now, effect::Event::Resign, LogActionOnStop::Close(closing));
            }
        }
    }

    fn start_request(&mut self, now: MonoMillis, request: Request) {
        if self.must_hold(now, &request) {
            return self.held.get_or_insert_default().add(now, request);
        }
        // If the log cannot be opened or created, report a storage error rather than "not the
        // leader". The latter would only make the client refresh its metadata and come straight
        // back to this broker.
        let is_unavailable = match &self.log {
            Log::Unavailable => matches!(self.pending_role, Some(AssignedRole::Lead(_))),
            Log::Unwritten(_) => request.is_produce() && self.is_leader(),
            _ => false,
        };
        if is_unavailable {
            let offline = Refusal::Offline;
            return request.into_result_destination().tell(Err(offline.into()));
        }
        match request {
            Request::Produce(Produce {
                batch,
                acks,
                deadline,
                by,
            }) => {
                let origin = match batch.writer {
                    Writer::Client => WriteOrigin::Client,
                    Writer::Marker(_) => WriteOrigin::Marker,
                    Writer::Coordinator(epoch, _) | Writer::Verified(epoch, _) => {
                        WriteOrigin::InEpoch(epoch)
                    }
                };
                let ticket = self.register_request(by);
                self.turn.offered = Some(batch);
                self.run_state_machine(
                    now,
                    effect::Event::Produce {
                        ticket,
                        origin,
                        acks,
                        deadline,
                    },
                );
                self.turn.offered = None;
            }
            Request::DeleteRecords(DeleteRecords {
                before,
                deadline,
                by,
            }) => {
                let ticket = self.register_request(by);
                self.run_state_machine(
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

    fn is_leader(&self) -> bool {
        matches!(self.core.role_state(), RoleState::Leads(_))
    }

    /// Starts creating the log if this broker leads and the log does not exist. A replica that does
    /// not lead refuses clients' writes, so it creates no log here.
    fn create_log_if_leader(&mut self, now: MonoMillis) {
        if self.is_leader() {
            self.start_creating_log_if_due(now);
        }
    }

    fn register_request(&mut self, by: AskedBy) -> RequestTicket {
        let ticket = RequestTicket(self.next_ticket);
        self.next_ticket += 1;
        self.pending_requests
            .insert(ticket, PendingRequest { by, done: None });
        ticket
    }

    /// Passes an event to the partition's state machine, and carries out the resulting effects.
    fn run_state_machine(&mut self, now: MonoMillis, event: effect::Event) {
        let mut effects = std::mem::take(&mut self.turn.effects);
        self.core.handle(now, event, &mut effects);
        for effect in effects.drain(..) {
            self.execute_effect(now, effect);
        }
        // Put the empty vector back to reuse its allocation. This overwrites no pending effect: if
        // `execute_effect` has called this function again, that inner call has already executed all
        // its effects.
        self.turn.effects = effects;
    }

    fn execute_effect(&mut self, now: MonoMillis, effect: Effect) {
        match effect {
            Effect::Append {
                ticket,
                acks,
                deadline,
                leader_epoch,
            } => {
                if let Some(batch) = self.turn.offered.take() {
                    self.turn.appends.push(PendingAppend {
                        ticket,
                        acks,
                        deadline,
                        leader_epoch,
                        batch,
                        result: None,
                    });
                }
            }
            Effect::Answer { ticket, outcome } => self.turn.answers.push((ticket, Ok(outcome))),
            Effect::StartEpoch(leader_epoch) => {
                self.turn.is_changed = true;
                self.may_have_foreign_producers = true;
                if let Some(epoch) = self.core.policy().epoch_to_record(leader_epoch) {
                    // `assign_epoch` fails if the log has a later epoch. `enforce_invariants` then
                    // stops the replica (invariant R5).
                    self.with_log(|log| _ = log.assign_epoch(epoch));
                }
            }
            // The result is not needed: `remove_records` handles a permanent failure, and a later
            // fetch retries a failed truncation.
            Effect::Remove(removal) => drop(self.remove_records(now, &removal)),
            Effect::ProposeIsr {
                leader_epoch,
                partition_epoch,
                isr,
            } => {
                let Some(replica) = self.replica.upgrade() else {
                    return;
                };
                // The send fails only during a shutdown, when the task that forwards proposals has
                // exited.
                let _ = self.proposals.send(IsrProposal {
                    key: replica.key(),
                    leader_epoch,
                    partition_epoch,
                    isr,
                });
            }
        }
    }

    fn with_log(&mut self, then: impl FnOnce(&mut PartitionLog)) {
        if let Log::Open(log) = &mut self.log {
            then(log);
        }
    }

    /// Reports the log's current start, end and flushed end to the state machine.
    fn on_bounds_changed(&mut self, now: MonoMillis) {
        self.turn.is_changed = true;
        if let Log::Open(log) = &self.log {
            let bounds = log_bounds(log);
            self.core.mark_followers_caught_up(bounds.end, |follower| {
                self.last_fetches.last_fetch_time(follower)
            });
            self.run_state_machine(now, effect::Event::Moved(bounds));
        }
    }

    fn assign_role(&mut self, now: MonoMillis, role: AssignedRole) {
        self.first_batches.lock().on_failure(now);
        if matches!(role, AssignedRole::Follow(_)) {
            self.refuse_waiting_requests();
        }
        match &self.log {
            Log::Open(_) | Log::Unwritten(_) | Log::Creating => {
                self.pending_role = Some(role);
                self.apply_pending_role(now);
            }
            Log::Closed
            | Log::Opening { .. }
            | Log::Recovering
            | Log::Unavailable
            | Log::Moving(_) => {
                self.turn.is_changed = true;
                self.pending_role = Some(role);
            }
            Log::Doomed(_) | Log::Gone => {}
        }
        if let Some(AssignedRole::Lead(leadership)) = &self.pending_role {
            let mut effects = Effects::new();
            self.core
                .on_elected_before_log_is_ready(leadership, &mut effects);
            for effect in effects {
                self.execute_effect(now, effect);
            }
        }
    }

    /// Makes the replica a leader or a follower, if a role change is pending and the log is ready.
    fn apply_pending_role(&mut self, now: MonoMillis) {
        self.turn.is_changed = true;
        self.damage.is_stale = true;
        let is_ready = self.ensure_log_continues_remote_log(now);
        let Some(role) = self.pending_role.take_if(|_| is_ready) else {
            return;
        };
        if let AssignedRole::Follow(following) = &role {
            self.carry_alignment_over(following);
        }
        let event = role.into_event(self.log_bounds(), self.opened_high_watermark);
        self.run_state_machine(now, event);
        self.enforce_invariants(now);
    }

    fn configure(&mut self, now: MonoMillis, config: Arc<PartitionConfig>) {
        let settings = config.settings;
        self.with_log(|log| log.set_config(config.log.clone()));
        if !settings.policy.is_tiered {
            self.earlier_producers = None;
        }
        self.config = config;
        self.run_state_machine(now, effect::Event::Configure(settings));
    }
}
