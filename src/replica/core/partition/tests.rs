//! Tests of a partition's state machine with a simulated log. Every sequence of events must keep
//! the invariants R1, R2, R4 and R5 of docs/internals/invariants.md. Each request must be answered
//! exactly once, and a write may succeed only if its records are in the log.

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::MinInsyncReplicas;
use ottla_metadata::{ImageVersion, PartitionEpoch};
use proptest::prelude::*;

use super::super::effect::{Acks, FollowerFetch, IsrMembership, LeaderState};
use super::super::judge::{self, ReplicaFacts};
use super::*;
use crate::isr_change::IsrAnswer;

mod giving_way;
mod handover;

const LAG_MAX: std::time::Duration = std::time::Duration::from_millis(40);
const LOCAL_BROKER: BrokerId = BrokerId::from_wire(1).unwrap();

fn epoch(raw: u16) -> LeaderEpoch {
    LeaderEpoch::from(raw)
}

fn offset(raw: u32) -> Offset {
    Offset::from(raw)
}

fn leader_metadata(leader_epoch: u16, partition_epoch: i32, others: &[i32]) -> LeaderMetadata {
    let set = |others: &[i32]| -> BTreeSet<BrokerId> {
        let others = others.iter().map(|id| BrokerId::from_wire(*id).unwrap());
        others.chain([LOCAL_BROKER]).collect()
    };
    LeaderMetadata {
        leader_epoch: epoch(leader_epoch),
        partition_epoch: PartitionEpoch::from_wire(partition_epoch).unwrap(),
        replicas: set(&[2, 3]),
        settled_count: 3,
        isr: set(others),
        is_handing_over: false,
    }
}

fn settings(min_insync_replicas: u32, flush_on_ack: bool) -> Settings {
    Settings {
        min_insync_replicas: MinInsyncReplicas::Given(min_insync_replicas),
        flush_on_ack,
        lag_max: LAG_MAX,
        policy: LogPolicy::default(),
    }
}

/// A partition together with a minimal simulation of its driver.
struct SimulatedReplica {
    partition: Partition,
    bounds: LogBounds,
    now: u64,
    next_ticket: u64,
    flushing_to: Option<Offset>,
    failing: bool,
    /// Retention deletes the records below this offset, or below the high watermark if that is
    /// lower.
    retention: Offset,
    /// The outcome of each request, or `None` while the request is pending.
    answers: BTreeMap<RequestTicket, Option<RequestOutcome>>,
    ends: BTreeMap<RequestTicket, (Acks, Offset)>,
    started_epochs: Vec<LeaderEpoch>,
    /// The partition epoch and the members of each ISR proposal.
    proposals: Vec<(PartitionEpoch, Vec<BrokerId>)>,
    truncations: Vec<Offset>,
}

impl SimulatedReplica {
    fn new(settings: Settings) -> Self {
        Self {
            partition: Partition::new(LOCAL_BROKER, settings),
            bounds: LogBounds::default(),
            now: 0,
            next_ticket: 0,
            flushing_to: None,
            failing: false,
            retention: Offset::ZERO,
            answers: BTreeMap::new(),
            ends: BTreeMap::new(),
            started_epochs: Vec::new(),
            proposals: Vec::new(),
            truncations: Vec::new(),
        }
    }

    fn leader_state(&self) -> Result<EpochState, Refusal> {
        match self.partition.role_state() {
            RoleState::Leads(state) => Ok(state),
            RoleState::Follows { .. } => Err(Refusal::NotLeader),
            RoleState::Refuses(refusal) => Err(refusal),
        }
    }

    fn register_request(&mut self) -> RequestTicket {
        let ticket = RequestTicket(self.next_ticket);
        self.next_ticket += 1;
        self.answers.insert(ticket, None);
        ticket
    }

    fn produce(&mut self, acks: Acks, wait: u64) -> RequestTicket {
        let ticket = self.register_request();
        let deadline = MonoMillis::from_millis(self.now + wait);
        self.handle(Event::Produce {
            ticket,
            origin: WriteOrigin::Client,
            acks,
            deadline,
        });
        ticket
    }

    fn handle(&mut self, event: Event) {
        let before = self.leader_state();
        let mut effects = Effects::new();
        let now = MonoMillis::from_millis(self.now);
        self.partition.handle(now, event, &mut effects);
        self.assert_leader_invariants(before);
        self.assert_unneeded_isr_check_is_noop();
        for effect in effects {
            self.execute_effect(effect);
        }
        if self.partition.settings.flush_on_ack && self.bounds.flushed_end < self.bounds.end {
            self.flushing_to.get_or_insert(self.bounds.end);
        }
    }

    /// Checks that `CheckIsr` has no effect while `needs_isr_checks` is false. The driver relies on
    /// this to skip the ISR check.
    fn assert_unneeded_isr_check_is_noop(&self) {
        if self.partition.needs_isr_checks() {
            return;
        }
        let mut later = self.partition.clone();
        let mut effects = Effects::new();
        later.handle(MonoMillis::MAX, Event::CheckIsr, &mut effects);
        assert_eq!(
            (later.role_state(), effects),
            (self.partition.role_state(), Effects::new())
        );
    }

    fn execute_effect(&mut self, effect: Effect) {
        match effect {
            Effect::Append {
                ticket,
                acks,
                deadline,
                leader_epoch,
            } => {
                assert_eq!(
                    Ok(leader_epoch),
                    self.leader_state().map(|r| r.leader_epoch),
                    "R5"
                );
                if self.failing {
                    self.record_answer(ticket, RequestOutcome::Refused(Refusal::Offline));
                    return;
                }
                self.bounds.end = self.bounds.end.saturating_add(10);
                let end = self.bounds.end;
                self.ends.insert(ticket, (acks, end));
                self.handle(Event::Moved(self.bounds));
                self.handle(Event::Appended {
                    ticket,
                    acks,
                    deadline,
                    end,
                });
            }
            Effect::StartEpoch(leader_epoch) => {
                assert!(
                    self.started_epochs
                        .last()
                        .is_none_or(|last| *last < leader_epoch),
                    "R5"
                );
                assert_eq!(self.leader_state().unwrap().epoch_start, self.bounds.end);
                self.started_epochs.push(leader_epoch);
            }
            Effect::Remove(removal) => self.apply_removal(&removal),
            Effect::ProposeIsr {
                partition_epoch,
                isr,
                ..
            } => {
                let members = isr.into_iter().map(|(id, _)| id).collect();
                self.proposals.push((partition_epoch, members));
            }
            Effect::Answer { ticket, outcome } => self.record_answer(ticket, outcome),
        }
    }

    /// Applies a removal to the simulated log. `decide_removal` must allow every removal that the
    /// state machine itself requests.
    fn apply_removal(&mut self, removal: &Removal) {
        let facts = ReplicaFacts {
            role_state: self.partition.role_state(),
            next_epoch: None,
            policy: self.partition.policy(),
            floor: None,
            bounds: self.bounds,
            last_epoch: None,
            aligned_epoch: None,
            knows_unclean_elections: false,
            flushes_on_ack: false,
        };
        match facts.decide_removal(removal).unwrap() {
            judge::RemovalAction::AdvanceStart(to) => self.bounds.start = self.bounds.start.max(to),
            judge::RemovalAction::Expire => {
                let to = self.retention.min(self.partition.high_watermark().unwrap());
                self.bounds.start = self.bounds.start.max(to);
            }
            judge::RemovalAction::Truncate(to, _) => {
                self.bounds.end = to;
                self.bounds.flushed_end = self.bounds.flushed_end.min(to);
                self.truncations.push(to);
            }
            judge::RemovalAction::Restart(at, _) => {
                self.bounds = LogBounds {
                    start: at,
                    end: at,
                    flushed_end: at,
                    flushed_start: at,
                };
                return self.handle(Event::Restarted(self.bounds));
            }
            judge::RemovalAction::SkipHoles => panic!("only an operator skips holes"),
        }
        self.handle(Event::Moved(self.bounds));
    }

    fn record_answer(&mut self, ticket: RequestTicket, outcome: RequestOutcome) {
        let decided = self
            .answers
            .get_mut(&ticket)
            .expect("an answer to a request");
        assert_eq!(*decided, None, "W2: one answer each");
        *decided = Some(outcome);
        if outcome == RequestOutcome::Done {
            let (acks, end) = self
                .ends
                .get(&ticket)
                .expect("success only for what was appended");
            let led = self.leader_state().expect("success only from a leader");
            assert!(*acks != Acks::All || *end <= led.high_watermark, "R4");
        }
    }

    fn assert_leader_invariants(&self, before: Result<EpochState, Refusal>) {
        let Ok(after) = self.leader_state() else {
            return;
        };
        assert!(self.bounds.start <= after.high_watermark, "R1");
        assert!(after.high_watermark <= self.bounds.end, "R1");
        if let Ok(before) = before {
            assert!(before.leader_epoch <= after.leader_epoch, "R5");
            assert!(before.high_watermark <= after.high_watermark, "R2");
        }
    }

    fn finish_flush(&mut self) {
        if let Some(end) = self.flushing_to.take() {
            self.bounds.flushed_start = self.bounds.start;
            self.bounds.flushed_end = end.min(self.bounds.end).max(self.bounds.flushed_end);
            self.handle(Event::Moved(self.bounds));
        }
    }

    fn lead(&mut self, leadership: LeaderMetadata) {
        let high_watermark = Offset::ZERO;
        self.handle(Event::Lead {
            leadership,
            bounds: self.bounds,
            high_watermark,
        });
    }

    fn follow(&mut self, leader_epoch: u16) {
        let following = FollowerMetadata {
            leader: BrokerId::from_wire(2),
            leader_epoch: epoch(leader_epoch),
            partition_epoch: PartitionEpoch::from_wire(i32::from(leader_epoch)).unwrap(),
            unclean_epoch: None,
            outsider_epoch: None,
            is_recovering: false,
            is_replaced: false,
            membership: IsrMembership::InSync,
        };
        self.handle(Event::Follow {
            following,
            bounds: self.bounds,
            high_watermark: Offset::ZERO,
        });
    }

    /// Simulates a follower's fetch at the offset `at`. `is_eligible` tells whether the follower's
    /// broker may join the ISR.
    fn fetch(&mut self, follower: i32, at: Offset, is_eligible: bool) {
        self.fetch_with_log_start(follower, Offset::ZERO, at, is_eligible);
    }

    /// Simulates a fetch by a follower whose log starts at `start` and ends at `at`.
    fn fetch_with_log_start(
        &mut self,
        follower: i32,
        start: Offset,
        at: Offset,
        is_eligible: bool,
    ) {
        let leader_epoch = self
            .leader_state()
            .map_or(LeaderEpoch::ZERO, |r| r.leader_epoch);
        self.handle(Event::FollowerFetch(FollowerFetch {
            sent_end: None,
            follower: BrokerId::from_wire(follower).unwrap(),
            broker_epoch: None,
            is_eligible,
            judged_by: ImageVersion(1),
            leader_epoch,
            offset: at.min(self.bounds.end),
            log_start: start,
            leader_end: self.bounds.end,
        }));
    }

    fn answer_isr_proposal(&mut self, answer: IsrAnswer) {
        let partition_epoch = self.proposals.last().unwrap().0;
        self.handle(Event::IsrAnswered {
            partition_epoch,
            answer,
        });
    }

    /// Simulates a fetch response with `count` records and the leader's high watermark.
    fn receive_records(&mut self, leader_epoch: u16, count: u32, high_watermark: u32) {
        self.bounds.end = self.bounds.end.saturating_add(u64::from(count));
        self.handle(Event::Replicated {
            leader_epoch: epoch(leader_epoch),
            state: LeaderState {
                high_watermark: offset(high_watermark),
                log_start: Offset::ZERO,
            },
            bounds: self.bounds,
            last_epoch: Some(epoch(leader_epoch)),
        });
    }

    fn high_watermark(&self) -> Offset {
        self.partition.high_watermark().unwrap()
    }
}

#[derive(Clone, Debug)]
enum Step {
    Lead {
        leader_epoch: u16,
        partition_epoch: i32,
        others: usize,
    },
    Configure(Settings),
    Produce {
        acks: Acks,
        wait: u64,
    },
    FailWrites(bool),
    Delete {
        before: Option<u32>,
    },
    Retain {
        drop: u32,
    },
    FinishFlush,
    Follow {
        leader_epoch: u16,
    },
    Fetch {
        follower: i32,
        back: u32,
        is_eligible: bool,
    },
    CheckIsr,
    AnswerIsr(u8),
    Replicate {
        leader_epoch: u16,
        count: u32,
        high_watermark: u32,
    },
    Diverge {
        leader_epoch: u16,
        end: u32,
    },
    Wait {
        millis: u64,
    },
    Offline,
    Stop,
}

fn any_step() -> impl Strategy<Value = Step> {
    let acks = prop_oneof![Just(Acks::None), Just(Acks::Leader), Just(Acks::All)];
    prop_oneof![
        3 => (0_u16..5, 0_i32..5, 0_usize..3).prop_map(|(leader_epoch, partition_epoch, others)| {
            Step::Lead { leader_epoch, partition_epoch, others }
        }),
        1 => (1_u32..4, any::<bool>()).prop_map(|(min, flush)| Step::Configure(settings(min, flush))),
        8 => (acks, 0_u64..100).prop_map(|(acks, wait)| Step::Produce { acks, wait }),
        1 => any::<bool>().prop_map(Step::FailWrites),
        2 => proptest::option::of(0_u32..100).prop_map(|before| Step::Delete { before }),
        2 => (0_u32..100).prop_map(|drop| Step::Retain { drop }),
        4 => Just(Step::FinishFlush),
        1 => (0_u16..5).prop_map(|leader_epoch| Step::Follow { leader_epoch }),
        6 => (2..4, 0_u32..15, any::<bool>()).prop_map(|(follower, back, is_eligible)| {
            Step::Fetch { follower, back, is_eligible }
        }),
        2 => Just(Step::CheckIsr),
        3 => (0_u8..3).prop_map(Step::AnswerIsr),
        3 => (0_u16..5, 0_u32..20, 0_u32..200).prop_map(|(leader_epoch, count, high_watermark)| {
            Step::Replicate { leader_epoch, count, high_watermark }
        }),
        1 => (0_u16..5, 0_u32..100).prop_map(|(leader_epoch, end)| Step::Diverge { leader_epoch, end }),
        2 => (0_u64..80).prop_map(|millis| Step::Wait { millis }),
        1 => Just(Step::Offline),
        1 => Just(Step::Stop),
    ]
}

fn apply_step(world: &mut SimulatedReplica, step: &Step) {
    match *step {
        Step::Lead {
            leader_epoch,
            partition_epoch,
            others,
        } => {
            world.lead(leader_metadata(
                leader_epoch,
                partition_epoch,
                &[2, 3][..others],
            ));
        }
        Step::Configure(settings) => world.handle(Event::Configure(settings)),
        Step::Produce { acks, wait } => {
            world.produce(acks, wait);
        }
        Step::FailWrites(failing) => world.failing = failing,
        Step::Delete { before } => {
            let ticket = world.register_request();
            let deadline = MonoMillis::from_millis(world.now + 50);
            let before = before.map(offset);
            world.handle(Event::DeleteRecords {
                ticket,
                before,
                deadline,
            });
        }
        Step::Retain { drop } => {
            world.retention = offset(drop);
            world.handle(Event::Retain);
        }
        Step::FinishFlush => world.finish_flush(),
        Step::Follow { leader_epoch } => world.follow(leader_epoch),
        Step::Fetch {
            follower,
            back,
            is_eligible,
        } => {
            let at = world.bounds.end.get() - i64::from(back);
            let at = Offset::from_wire(at).unwrap_or_default();
            world.fetch(follower, at, is_eligible);
        }
        Step::CheckIsr => world.handle(Event::CheckIsr),
        Step::AnswerIsr(kind) => answer_isr_proposal(world, kind),
        Step::Replicate {
            leader_epoch,
            count,
            high_watermark,
        } => {
            if matches!(world.partition.role_state(), RoleState::Follows { following, .. }
                if following.leader_epoch == epoch(leader_epoch))
            {
                world.receive_records(leader_epoch, count, high_watermark);
            }
        }
        Step::Diverge { leader_epoch, end } => world.handle(Event::Diverged {
            leader_epoch: epoch(leader_epoch),
            epoch: epoch(leader_epoch),
            end: offset(end).max(world.bounds.start),
            own: None,
        }),
        Step::Wait { millis } => {
            world.now += millis;
            world.handle(Event::Tick);
        }
        Step::Offline => world.handle(Event::Offline),
        Step::Stop => world.handle(Event::Stop(Refusal::Gone)),
    }
}

/// Simulates the controller's answer to the last ISR proposal. `kind` selects the answer: 0 is
/// `Accepted`, 1 is `NotApplied`, and any other value is `Ambiguous`. Does nothing if the leader
/// has made no proposal.
fn answer_isr_proposal(world: &mut SimulatedReplica, kind: u8) {
    let Some((at, members)) = world.proposals.last().cloned() else {
        return;
    };
    let leader_epoch = world
        .leader_state()
        .map_or(LeaderEpoch::ZERO, |r| r.leader_epoch);
    world.answer_isr_proposal(match kind {
        0 => IsrAnswer::Accepted {
            leader_epoch,
            partition_epoch: at.next().unwrap(),
            isr: members,
        },
        1 => IsrAnswer::NotApplied,
        _ => IsrAnswer::Ambiguous,
    });
}

/// Makes the replica the leader, runs the steps, and stops the replica. `SimulatedReplica` checks
/// the invariants after each event.
fn run_steps(settings: Settings, steps: &[Step]) {
    let mut world = SimulatedReplica::new(settings);
    world.lead(leader_metadata(0, 0, &[]));
    for step in steps {
        apply_step(&mut world, step);
    }
    world.handle(Event::Stop(Refusal::Gone));
    assert!(world.answers.values().all(Option::is_some));
}

proptest! {
    /// Random events must keep the invariants that `SimulatedReplica` asserts (R1, R2, R4, R5).
    /// Each request is answered once, at the latest when the replica stops.
    #[test]
    fn the_invariants_hold_for_any_sequence_of_events(
        min in 1_u32..4,
        flush in any::<bool>(),
        steps in prop::collection::vec(any_step(), 0..80),
    ) {
        run_steps(settings(min, flush), &steps);
    }
}

/// Regression: the property test found that these steps broke an invariant.
#[test]
fn a_follower_with_an_unflushed_record_keeps_the_invariants_when_it_leads() {
    let steps = [
        Step::Follow { leader_epoch: 2 },
        Step::Replicate {
            leader_epoch: 2,
            count: 1,
            high_watermark: 0,
        },
        Step::Lead {
            leader_epoch: 3,
            partition_epoch: 0,
            others: 0,
        },
    ];
    run_steps(settings(1, true), &steps);
}

#[test]
fn a_leader_alone_in_the_isr_commits_an_append_at_once() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    let ticket = world.produce(Acks::All, 10);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    assert_eq!(world.high_watermark(), offset(10));
}

/// Invariant R7: with `flush.on.ack`, a record is neither visible nor acknowledged until it has
/// been flushed.
#[test]
fn with_flush_on_ack_the_answer_waits_for_the_flush() {
    let mut world = SimulatedReplica::new(settings(1, true));
    world.lead(leader_metadata(1, 1, &[]));
    let first = world.produce(Acks::All, 10);
    let second = world.produce(Acks::Leader, 10);
    assert_eq!(world.answers[&first], None);
    assert_eq!(world.high_watermark(), Offset::ZERO);
    world.finish_flush();
    assert_eq!(world.answers[&first], Some(RequestOutcome::Done));
    assert_eq!(
        world.answers[&second], None,
        "appended after the flush began"
    );
    world.finish_flush();
    assert_eq!(world.answers[&second], Some(RequestOutcome::Done));
}

#[test]
fn no_write_waits_for_a_flush_after_flush_on_ack_is_turned_off() {
    let mut world = SimulatedReplica::new(settings(1, true));
    world.lead(leader_metadata(1, 1, &[]));
    let write = world.produce(Acks::Leader, 10);
    world.handle(Event::Configure(settings(1, false)));
    assert_eq!(world.answers[&write], Some(RequestOutcome::Done));
}

/// Invariant R3 (KIP-966): while the ISR is below its minimum size, writes with `acks=all` are
/// refused and no records are committed.
#[test]
fn the_high_watermark_does_not_advance_below_min_isr() {
    let mut world = SimulatedReplica::new(settings(2, false));
    world.lead(leader_metadata(1, 1, &[]));
    let refused = world.produce(Acks::All, 10);
    assert_eq!(
        world.answers[&refused],
        Some(RequestOutcome::Refused(Refusal::NotEnoughReplicas))
    );
    let appended = world.produce(Acks::Leader, 10);
    assert_eq!(world.answers[&appended], Some(RequestOutcome::Done));
    assert_eq!(world.high_watermark(), Offset::ZERO);
}

#[test]
fn pending_requests_fail_when_the_leader_epoch_ends() {
    let mut world = SimulatedReplica::new(settings(1, true));
    world.lead(leader_metadata(1, 1, &[]));
    let ticket = world.produce(Acks::All, 10);
    world.lead(leader_metadata(2, 2, &[]));
    assert_eq!(
        world.answers[&ticket],
        Some(RequestOutcome::Refused(Refusal::NotLeader))
    );
}

#[test]
fn a_pending_produce_times_out_at_its_deadline() {
    let mut world = SimulatedReplica::new(settings(1, true));
    world.lead(leader_metadata(1, 1, &[]));
    let ticket = world.produce(Acks::All, 10);
    world.now = 10;
    world.handle(Event::Tick);
    assert_eq!(
        world.answers[&ticket],
        Some(RequestOutcome::Refused(Refusal::TimedOut))
    );
}

/// A failed write is never acknowledged, and none of its records become visible.
#[test]
fn a_produce_gets_an_error_if_its_append_fails() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.failing = true;
    let ticket = world.produce(Acks::Leader, 10);
    assert_eq!(
        world.answers[&ticket],
        Some(RequestOutcome::Refused(Refusal::Offline))
    );
    assert_eq!(world.high_watermark(), Offset::ZERO);
}

#[test]
fn records_are_deleted_up_to_the_high_watermark_and_no_further() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.produce(Acks::Leader, 10);
    let ask = |world: &mut SimulatedReplica, before| {
        let ticket = world.register_request();
        let deadline = MonoMillis::from_millis(100);
        world.handle(Event::DeleteRecords {
            ticket,
            before,
            deadline,
        });
        world.answers[&ticket]
    };
    let deleted = |raw| {
        Some(RequestOutcome::Deleted {
            log_start: offset(raw),
        })
    };
    assert_eq!(ask(&mut world, Some(offset(4))), deleted(4));
    assert_eq!(ask(&mut world, Some(offset(2))), deleted(4));
    let outside = Some(RequestOutcome::Refused(Refusal::OffsetOutOfRange));
    assert_eq!(ask(&mut world, Some(offset(11))), outside);
    assert_eq!(ask(&mut world, None), deleted(10));
}

fn broker_ids(ids: &[i32]) -> Vec<BrokerId> {
    ids.iter()
        .filter_map(|id| BrokerId::from_wire(*id))
        .collect()
}

/// Invariant R4: every ISR member has every record that was acknowledged with `acks=all`.
#[test]
fn a_record_is_committed_when_every_member_has_fetched_beyond_it() {
    let mut world = SimulatedReplica::new(settings(2, false));
    world.lead(leader_metadata(1, 1, &[2, 3]));
    let ticket = world.produce(Acks::All, 100);
    world.fetch(2, offset(10), true);
    assert_eq!(world.answers[&ticket], None);
    world.fetch(3, offset(9), true);
    assert_eq!(world.high_watermark(), offset(9));
    world.fetch(3, offset(10), true);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

/// To join the ISR, a follower must be eligible, and must have reached both the high watermark and
/// the start of the leader epoch. Each proposal adds one member.
#[test]
fn a_follower_joins_the_isr_only_after_reaching_the_high_watermark_and_epoch_start() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.produce(Acks::All, 100);
    // The next leader epoch begins at offset 10, which is also the high watermark.
    world.lead(leader_metadata(2, 2, &[]));
    world.fetch(2, offset(9), true);
    assert_eq!(world.proposals, []);
    world.fetch(2, offset(10), false);
    assert_eq!(world.proposals, [], "fenced");
    world.fetch(2, offset(10), true);
    let expected = (PartitionEpoch::from_wire(2).unwrap(), broker_ids(&[1, 2]));
    assert_eq!(world.proposals, [expected]);
    world.fetch(3, offset(10), true);
    assert_eq!(world.proposals.len(), 1, "one change at a time");
    // The high watermark waits for broker 2 as soon as the leader proposes adding broker 2 to the
    // ISR.
    let ticket = world.produce(Acks::All, 100);
    world.fetch(3, offset(20), true);
    assert_eq!(world.answers[&ticket], None);
    world.fetch(2, offset(20), true);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

/// KIP-497: the high watermark keeps waiting for a follower until the controller confirms the
/// follower's removal from the ISR.
#[test]
fn an_isr_shrink_takes_effect_only_after_the_controller_accepts_it() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    let ticket = world.produce(Acks::All, 1_000);
    world.now = 41;
    world.handle(Event::CheckIsr);
    assert_eq!(world.proposals.len(), 1);
    world.answer_isr_proposal(IsrAnswer::Ambiguous);
    assert_eq!(world.answers[&ticket], None);
    world.handle(Event::CheckIsr);
    assert_eq!(world.proposals.len(), 1, "still pending");
    world.answer_isr_proposal(IsrAnswer::Accepted {
        leader_epoch: epoch(1),
        partition_epoch: PartitionEpoch::from_wire(2).unwrap(),
        isr: broker_ids(&[1]),
    });
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

/// Newer metadata resolve a pending ISR proposal. If the controller's answer to the proposal
/// arrives afterwards, it is ignored.
#[test]
fn newer_metadata_resolve_a_pending_isr_proposal() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    world.produce(Acks::Leader, 10);
    world.now = 41;
    world.handle(Event::CheckIsr);
    world.lead(leader_metadata(1, 3, &[2]));
    world.answer_isr_proposal(IsrAnswer::Accepted {
        leader_epoch: epoch(1),
        partition_epoch: PartitionEpoch::from_wire(2).unwrap(),
        isr: broker_ids(&[1]),
    });
    assert_eq!(
        world.high_watermark(),
        Offset::ZERO,
        "the second is a member still"
    );
    world.handle(Event::CheckIsr);
    assert_eq!(world.proposals.len(), 2, "asked again, of what is so now");
}

#[test]
fn a_follower_caps_the_leaders_high_watermark_at_its_own_log_end() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.follow(1);
    world.receive_records(1, 10, 20);
    assert_eq!(world.high_watermark(), offset(10));
    world.receive_records(1, 0, 5);
    assert_eq!(world.high_watermark(), offset(5), "it may move back");
    world.receive_records(2, 0, 9);
    assert_eq!(
        world.high_watermark(),
        offset(5),
        "R5: not of another leader epoch"
    );
}

/// KIP-101: a follower must keep the records above its own high watermark when the leader epoch
/// changes. They may be committed, because a follower learns the high watermark one fetch late.
#[test]
fn a_follower_does_not_truncate_to_its_high_watermark_in_a_new_epoch() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.follow(3);
    world.receive_records(3, 30, 4);
    world.follow(4);
    assert_eq!(
        (world.bounds.end, &*world.truncations),
        (offset(30), &[][..])
    );
}

/// KIP-279: if the follower's log lacks the epoch that the leader reports, the logs may diverge
/// before that epoch's end offset. The follower therefore truncates to the end of its own preceding
/// epoch, and fetches again.
#[test]
fn a_follower_that_lacks_the_reported_epoch_truncates_to_the_end_of_an_earlier_epoch() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.follow(4);
    world.receive_records(4, 30, 0);
    // In the follower's log, epoch 1 ends at offset 20 and epoch 3 follows. In the leader's log,
    // epoch 2 ends at offset 25.
    let diverge = |world: &mut SimulatedReplica, at: u16, end: u32, own: (u16, u32)| {
        world.handle(Event::Diverged {
            leader_epoch: epoch(4),
            epoch: epoch(at),
            end: offset(end),
            own: Some((epoch(own.0), offset(own.1))),
        });
        world.bounds.end
    };
    assert_eq!(diverge(&mut world, 2, 25, (1, 20)), offset(20));
    // The follower's next fetch carries epoch 1, which ends at offset 15 in the leader's log.
    assert_eq!(diverge(&mut world, 1, 15, (1, 20)), offset(15));
}

/// KAFKA-9491: a follower discards its log and continues from the leader's log start. Its high
/// watermark must then rise to that offset.
#[test]
fn restarting_a_log_resets_its_high_watermark() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.follow(1);
    world.receive_records(1, 10, 4);
    world.handle(Event::OutOfRange {
        leader_epoch: epoch(1),
        start: offset(50),
        end: offset(90),
    });
    assert_eq!(world.bounds.start, offset(50));
    assert_eq!(world.high_watermark(), offset(50), "R1");
}

/// KIP-841: the leader does not propose a fenced or shutting-down follower for the ISR, even if the
/// follower has caught up.
#[test]
fn an_ineligible_follower_is_not_proposed_for_the_isr() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.produce(Acks::Leader, 100);
    world.fetch(2, offset(10), false);
    assert_eq!(world.proposals, []);
    world.fetch(2, offset(10), true);
    assert_eq!(world.proposals.len(), 1);
}

/// KIP-497: after an ambiguous answer, the leader cannot tell whether the controller has added the
/// follower to the ISR. If the leader assumed a rejection, the high watermark could advance beyond
/// the log end of an ISR member.
#[test]
fn an_ambiguous_answer_leaves_the_isr_proposal_pending() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.fetch(2, offset(0), true);
    assert_eq!(world.proposals.len(), 1);
    world.answer_isr_proposal(IsrAnswer::Ambiguous);
    let ticket = world.produce(Acks::All, 1_000);
    assert_eq!(world.answers[&ticket], None, "the second may be a member");
    // The metadata show that the controller applied the proposal.
    world.lead(leader_metadata(1, 2, &[2]));
    assert_eq!(world.answers[&ticket], None);
    world.fetch(2, offset(10), true);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

/// KAFKA-13790: after the controller has accepted an ISR proposal, the leader can still receive
/// metadata from before that change. Those metadata must not undo the change. The leader must still
/// apply newer metadata, or its ISR would never change again.
#[test]
fn only_metadata_newer_than_the_isr_answer_change_the_isr() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.fetch(2, offset(0), true);
    let accept = |world: &mut SimulatedReplica, at| {
        world.answer_isr_proposal(IsrAnswer::Accepted {
            leader_epoch: epoch(1),
            partition_epoch: PartitionEpoch::from_wire(at).unwrap(),
            isr: broker_ids(&[1, 2]),
        });
    };
    accept(&mut world, 2);
    // Let `LAG_MAX` (40 ms) pass, so that the write below waits for broker 2 only if broker 2 is
    // still in the ISR.
    world.now = 41;
    world.lead(leader_metadata(1, 1, &[]));
    let ticket = world.produce(Acks::All, 1_000);
    assert_eq!(world.answers[&ticket], None, "the second is a member");
    world.lead(leader_metadata(1, 2, &[2]));
    assert_eq!(world.answers[&ticket], None);
    world.fetch(3, offset(10), true);
    let (at, asked_for) = world.proposals.last().unwrap();
    assert_eq!((at.get(), asked_for), (2, &broker_ids(&[1, 2, 3])));
    // Apply the metadata of partition epoch 2 again. They are not newer, so the proposal to add
    // broker 3 must stay pending.
    world.lead(leader_metadata(1, 2, &[2]));
    world.fetch(2, offset(10), true);
    assert_eq!(world.proposals.len(), 2);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    world.lead(leader_metadata(1, 3, &[]));
    let ticket = world.produce(Acks::All, 1_000);
    world.handle(Event::FollowerGone(
        BrokerId::from_wire(2).unwrap(),
        ImageVersion(2),
    ));
    world.handle(Event::FollowerGone(
        BrokerId::from_wire(3).unwrap(),
        ImageVersion(2),
    ));
    assert_eq!(
        world.answers[&ticket],
        Some(RequestOutcome::Done),
        "alone again"
    );
}

/// A new leader's high watermark can be below records that the previous leader committed. All such
/// records are below the start of the new epoch, so a follower must reach that offset before it
/// joins the ISR and can be elected.
#[test]
fn a_follower_below_the_epoch_start_cannot_join_the_isr() {
    let mut world = SimulatedReplica::new(settings(2, false));
    world.follow(1);
    world.receive_records(1, 10, 4);
    world.lead(leader_metadata(2, 2, &[2]));
    assert_eq!(world.high_watermark(), offset(4));
    world.fetch(3, offset(9), true);
    assert_eq!(world.proposals, []);
    world.fetch(3, offset(10), true);
    assert_eq!(world.proposals.len(), 1);
}

/// KIP-279: the leader reports a diverging epoch and its end offset, and the follower truncates.
/// The three cases are:
///
/// - The follower's log has that epoch.
/// - It lacks that epoch, but has an earlier one.
/// - It has neither that epoch nor an earlier one.
#[test]
fn a_follower_truncates_to_where_the_logs_diverge() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.follow(3);
    world.receive_records(3, 30, 30);
    let diverge = |world: &mut SimulatedReplica, at: u16, end: u32, own: Option<(u16, u32)>| {
        world.handle(Event::Diverged {
            leader_epoch: epoch(3),
            epoch: epoch(at),
            end: offset(end),
            own: own.map(|(at, end)| (epoch(at), offset(end))),
        });
        world.bounds.end
    };
    assert_eq!(diverge(&mut world, 2, 25, Some((2, 28))), offset(25));
    assert_eq!(
        diverge(&mut world, 2, 24, Some((1, 20))),
        offset(20),
        "and asks again"
    );
    assert_eq!(diverge(&mut world, 1, 7, None), offset(7));
    assert_eq!(world.high_watermark(), offset(7), "R1");
    assert_eq!(world.truncations, [offset(25), offset(20), offset(7)]);
}

/// Invariant R5: a leader becomes a follower only in a later epoch, and then refuses its pending
/// requests.
#[test]
fn a_replaced_leader_follows_and_refuses_its_pending_requests() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    let ticket = world.produce(Acks::All, 10);
    world.follow(1);
    assert!(
        world.leader_state().is_ok(),
        "the same epoch has one leader"
    );
    world.follow(2);
    assert_eq!(
        world.answers[&ticket],
        Some(RequestOutcome::Refused(Refusal::NotLeader))
    );
    world.lead(leader_metadata(2, 9, &[]));
    assert!(world.leader_state().is_err(), "nor the other way round");
    world.lead(leader_metadata(3, 9, &[]));
    assert!(world.leader_state().is_ok());
}

/// The high watermark also waits for a follower that has caught up but is not yet in the ISR, so
/// that the follower can join the ISR under load. Once that follower is fenced, the high watermark
/// must advance without it.
#[test]
fn a_fenced_follower_does_not_delay_commits() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.produce(Acks::All, 100);
    world.fetch(2, offset(0), true);
    world.fetch(2, offset(10), true);
    world.lead(leader_metadata(1, 2, &[]));
    let ticket = world.produce(Acks::All, 100);
    assert_eq!(world.answers[&ticket], None, "it is about to be let in");
    world.handle(Event::FollowerGone(
        BrokerId::from_wire(2).unwrap(),
        ImageVersion(2),
    ));
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

/// The broker checks a follower's fetch and finds the follower eligible for the ISR. The follower
/// is then fenced before the fetch reaches the partition. This outdated fetch must not make the
/// follower eligible again.
#[test]
fn an_outdated_fetch_does_not_make_a_fenced_follower_eligible() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    world.produce(Acks::All, 100);
    world.fetch(2, offset(10), true);
    world.lead(leader_metadata(1, 2, &[]));
    world.handle(Event::FollowerGone(
        BrokerId::from_wire(2).unwrap(),
        ImageVersion(2),
    ));
    world.fetch(2, offset(10), true);
    let ticket = world.produce(Acks::All, 100);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
    assert!(world.proposals.is_empty(), "nor is it let in");
}

/// Once the controller has removed a follower from the ISR, the high watermark stops waiting for
/// it, even if it had caught up.
#[test]
fn a_follower_removed_from_the_isr_does_not_delay_commits() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    world.fetch(2, Offset::ZERO, true);
    let ticket = world.produce(Acks::All, 10);
    assert_eq!(world.answers[&ticket], None);
    world.lead(leader_metadata(1, 2, &[]));
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

#[test]
fn a_rejected_isr_expansion_does_not_delay_commits() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.fetch(2, offset(0), true);
    assert_eq!(world.proposals.len(), 1);
    let ticket = world.produce(Acks::All, 100);
    assert_eq!(world.answers[&ticket], None);
    world.answer_isr_proposal(IsrAnswer::NotApplied);
    assert_eq!(world.answers[&ticket], Some(RequestOutcome::Done));
}

/// Regression: an idle partition kept timed-out requests until its next event. The periodic ISR
/// check must fail such requests.
#[test]
fn an_isr_check_times_out_expired_requests() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.produce(Acks::Leader, 10);
    world.lead(leader_metadata(1, 2, &[3]));
    let late = world.produce(Acks::All, 10);
    world.now = 20;
    world.handle(Event::CheckIsr);
    let timed_out = RequestOutcome::Refused(Refusal::TimedOut);
    assert_eq!(world.answers[&late], Some(timed_out));
}

/// A broker that leads in epoch 1 and again in epoch 3 must discard its followers' recorded
/// progress, because a follower may have truncated its log under the leader of epoch 2. From epoch
/// 1 to epoch 2, the progress carries over.
#[test]
fn follower_progress_carries_over_only_to_the_next_epoch() {
    for (next, committed) in [(2, 10), (3, 0)] {
        let mut world = SimulatedReplica::new(settings(2, false));
        world.lead(leader_metadata(1, 1, &[]));
        world.produce(Acks::Leader, 100);
        world.fetch(2, offset(10), true);
        assert_eq!(world.high_watermark(), offset(0), "one is not enough");
        world.lead(leader_metadata(next, 2, &[2]));
        world.handle(Event::Moved(world.bounds));
        assert_eq!(world.high_watermark(), offset(committed));
    }
}

/// A deletion must reach every ISR member, or the records could reappear after a failover.
#[test]
fn delete_records_waits_for_every_isr_member() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[2]));
    world.produce(Acks::Leader, 100);
    world.fetch(2, offset(10), true);
    // Begin another leader epoch, in which the follower has not fetched yet.
    world.lead(leader_metadata(3, 2, &[2]));
    let ticket = world.register_request();
    let deadline = MonoMillis::from_millis(1_000);
    world.handle(Event::DeleteRecords {
        ticket,
        before: None,
        deadline,
    });
    assert_eq!(world.answers[&ticket], None);
    world.fetch_with_log_start(2, offset(10), offset(10), true);
    let log_start = offset(10);
    assert_eq!(
        world.answers[&ticket],
        Some(RequestOutcome::Deleted { log_start })
    );
}

/// A follower that missed a `DeleteRecords` must delete the records before it joins the ISR.
/// Otherwise it could serve them as leader.
#[test]
fn a_follower_joins_the_isr_only_after_adopting_the_leaders_log_start() {
    let mut world = SimulatedReplica::new(settings(1, false));
    world.lead(leader_metadata(1, 1, &[]));
    world.produce(Acks::All, 100);
    let ticket = world.register_request();
    let deadline = MonoMillis::from_millis(1_000);
    world.handle(Event::DeleteRecords {
        ticket,
        before: Some(offset(4)),
        deadline,
    });
    world.fetch(2, offset(10), true);
    assert_eq!(world.proposals, []);
    world.fetch_with_log_start(2, offset(4), offset(10), true);
    assert_eq!(world.proposals.len(), 1);
}

/// `NOT_ENOUGH_REPLICAS` tells a client that its batch was not written, so the client sends it
/// again. A batch that is already in the log must therefore never get that error, even if the ISR
/// shrinks below its minimum.
#[test]
fn the_not_enough_replicas_error_is_never_returned_after_the_append() {
    let mut world = SimulatedReplica::new(settings(2, false));
    world.lead(leader_metadata(1, 1, &[2]));
    let ticket = world.produce(Acks::All, 10);
    assert_eq!(world.bounds.end, offset(10));
    world.lead(leader_metadata(1, 2, &[]));
    assert_eq!(world.answers[&ticket], None, "it may be committed yet");
    let next = world.produce(Acks::All, 10);
    let unwritten = RequestOutcome::Refused(Refusal::NotEnoughReplicas);
    assert_eq!(world.answers[&next], Some(unwritten));
    assert_eq!(world.bounds.end, offset(10), "and nothing was written");
    world.now = 10;
    world.handle(Event::Tick);
    let undecided = RequestOutcome::Refused(Refusal::TimedOut);
    assert_eq!(world.answers[&ticket], Some(undecided));
}

/// Invariants X1 and T4: clients cannot write to a mirrored log, or in a leader epoch for which
/// tiered storage has blocked writes. `held` is the last blocked epoch, and the leader is in
/// epoch 5.
#[test]
fn x1_t4_client_writes_are_refused_in_a_mirrored_log_or_a_blocked_epoch() {
    let mirrored = RequestOutcome::Refused(Refusal::Mirrored);
    let not_leader = RequestOutcome::Refused(Refusal::NotLeader);
    for (writers, held, origin, expected) in [
        (AllowedWriters::Mirror, None, WriteOrigin::Client, mirrored),
        (AllowedWriters::Mirror, None, WriteOrigin::Marker, mirrored),
        (AllowedWriters::Markers, None, WriteOrigin::Client, mirrored),
        (
            AllowedWriters::Markers,
            None,
            WriteOrigin::Marker,
            RequestOutcome::Done,
        ),
        (
            AllowedWriters::Clients,
            None,
            WriteOrigin::InEpoch(epoch(4)),
            not_leader,
        ),
        (
            AllowedWriters::Clients,
            None,
            WriteOrigin::InEpoch(epoch(5)),
            RequestOutcome::Done,
        ),
        (
            AllowedWriters::Clients,
            Some(5),
            WriteOrigin::Client,
            not_leader,
        ),
        (
            AllowedWriters::Clients,
            Some(4),
            WriteOrigin::Client,
            RequestOutcome::Done,
        ),
    ] {
        let policy = LogPolicy {
            writers,
            is_tiered: held.is_some(),
        };
        let mut world = SimulatedReplica::new(Settings {
            policy,
            ..settings(1, false)
        });
        world.handle(Event::RemoteLog(RemoteLogRestrictions {
            floor: None,
            no_writes_until: held.map(epoch),
        }));
        world.lead(leader_metadata(5, 0, &[]));
        let ticket = world.register_request();
        world.handle(Event::Produce {
            ticket,
            origin,
            acks: Acks::Leader,
            deadline: MonoMillis::MAX,
        });
        assert_eq!(
            world.answers[&ticket],
            Some(expected),
            "{writers:?} {origin:?}"
        );
    }
}
