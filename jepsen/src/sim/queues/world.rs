//! Plays a plan: it applies each event, and then lets the leaders, the network and the coordinator
//! advance by chance.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla::coordinator::core::{AskId, Event};
use ottla::coordinator::group::error::GroupError;
use ottla::coordinator::group::request::{Request, Response};
use ottla::coordinator::group::share::{AlterShareOffsets, SharePartition, StoreShare};
use ottla::coordinator::share::{Appetite, Claim, Extent, Stored, Window};
use ottla::metadata::{PartitionIndex, TopicId};
use ottla::wire::Uuid;

use super::coordinator::Coordinator;
use super::leader::{Log, SimSharePartition};
use super::ledger::{ACCEPT, Checked, Ledger, REJECT, RELEASE, RENEW, Term, require};
use super::plan::{Act, Plan};
use crate::rng::Rng;
use crate::sim::simulated::Outcome;

const GROUP: &str = "g";
const PARTITION: SharePartition = (TopicId::new(Uuid::from_u128(7)), PartitionIndex::ZERO);
const MEMBER_COUNT: usize = 4;
/// Enough rounds to deliver each record of a history in a fetch of its own.
const FINAL_ROUNDS_MAX: usize = 20_000;

#[derive(Debug, Default)]
struct Leader {
    epoch: i32,
    share_partition: Option<SimSharePartition>,
    /// The load or the save that it waits for.
    call: Option<(AskId, Stored)>,
}

#[derive(Debug)]
pub(super) struct World {
    ledger: Ledger,
    rng: Rng,
    pace: u64,
    steps: u64,
    log: Log,
    coordinator: Coordinator,
    /// The current leader, and then the deposed ones that are still running.
    leaders: Vec<Leader>,
    /// The offsets that each member believes it holds.
    held: Vec<Vec<i64>>,
    requests: Vec<(AskId, Stored)>,
    serial: i64,
    /// The era in which the coordinator received each request.
    eras: BTreeMap<AskId, usize>,
}

impl World {
    pub(super) fn new(plan: &Plan, is_told: bool) -> Self {
        Self {
            ledger: Ledger::new(plan.rules, is_told),
            rng: Rng::new(0),
            pace: plan.pace,
            steps: 0,
            log: Log::default(),
            coordinator: Coordinator::new(),
            leaders: vec![Leader::default()],
            held: vec![Vec::new(); MEMBER_COUNT],
            requests: Vec::new(),
            serial: 0,
            eras: BTreeMap::new(),
        }
    }

    pub(super) fn run(mut self, plan: &Plan) -> Outcome {
        let violation = self.play(plan).err();
        let Ledger {
            counts,
            trace,
            story,
            ..
        } = self.ledger;
        Outcome {
            violation,
            counts,
            acts: plan.events.len(),
            steps: self.steps,
            hash: trace.hash(),
            story: story.unwrap_or_default(),
        }
    }

    fn play(&mut self, plan: &Plan) -> Checked {
        self.reset(0)?;
        for &(act, seed) in &plan.events {
            self.rng = Rng::new(seed);
            self.step()?;
            self.act(act)?;
        }
        self.finish()
    }

    fn below(&mut self, end: i64) -> i64 {
        self.rng.below(end.cast_unsigned()).cast_signed()
    }

    fn act(&mut self, act: Act) -> Checked {
        let member = self.rng.index(MEMBER_COUNT);
        let at = if self.rng.chance(25) {
            self.rng.index(self.leaders.len())
        } else {
            0
        };
        match act {
            Act::Produce => {
                let offsets = self.log.end..self.log.end + 1 + self.below(8);
                let is_deliverable = self.rng.chance(85);
                if !is_deliverable {
                    self.ledger.note("marker or aborted batch", offsets.start);
                }
                self.log.end = offsets.end;
                self.ledger
                    .written
                    .extend(offsets.clone().map(|_| is_deliverable));
                self.log.batches.push(Extent {
                    offsets,
                    is_deliverable,
                });
            }
            Act::Fetch => self.fetch(at, member)?,
            Act::Acknowledge => {
                let offsets = self.held[member]
                    .extract_if(.., |_| self.rng.chance(80))
                    .collect();
                self.acknowledge(
                    at,
                    member,
                    offsets,
                    &[
                        ACCEPT, ACCEPT, ACCEPT, ACCEPT, RELEASE, RELEASE, REJECT, RENEW,
                    ],
                )?;
            }
            Act::Meddle => self.acknowledge(
                at,
                (member + 1) % MEMBER_COUNT,
                self.held[member].clone(),
                &[ACCEPT],
            )?,
            Act::Disconnect => {
                self.held[member].clear();
                self.ledger.disconnected(member);
                for share_partition in self
                    .leaders
                    .iter_mut()
                    .filter_map(|it| it.share_partition.as_mut())
                {
                    share_partition.disconnect(member, &self.ledger);
                }
            }
            Act::Wait => self.pass(2000),
            Act::LoseMessage => {
                if self.requests.pop().is_some() || self.coordinator.answers.pop().is_some() {
                    self.ledger.note("message lost", 0);
                }
            }
            Act::TimeOut => {
                self.leaders[at].call = None;
                if let Some(share_partition) = &mut self.leaders[at].share_partition {
                    share_partition.answer(true, &mut self.ledger, &mut self.held)?;
                }
            }
            Act::MoveLeader => {
                let epoch = self.leaders[0].epoch + 1;
                self.ledger.note("leader move", epoch.into());
                self.leaders.truncate(self.rng.index(3));
                self.leaders.insert(
                    0,
                    Leader {
                        epoch,
                        ..Leader::default()
                    },
                );
            }
            Act::MoveCoordinator => {
                self.coordinator
                    .fail_over(&mut self.rng, &mut self.ledger)?;
                self.leaders[0].call = None;
            }
            Act::Retain => {
                self.log.start += self.below(self.log.end - self.log.start + 1);
                self.ledger.retained(self.log.start);
            }
            // The cleaner keeps the last batch.
            Act::Compact if self.log.batches.len() < 2 => {}
            Act::Compact => {
                let last = self.log.batches.len() - 1;
                let batch = self
                    .log
                    .batches
                    .remove(last - 1 - self.rng.index(last.min(6)));
                self.ledger
                    .note("batch compacted away", batch.offsets.start);
            }
            Act::Reset => {
                let start = self.below(self.log.end + 1);
                self.ledger.note("start offset reset", start);
                self.reset(start)?;
            }
        }
        Ok(())
    }

    fn fetch(&mut self, at: usize, member: usize) -> Checked {
        let appetite = Appetite {
            records: 1 + self.below(12),
            is_strict: self.rng.chance(50),
            has_records: self.rng.chance(10),
        };
        let behind = (self.below(20) - 14).max(0);
        let Some(share_partition) = &mut self.leaders[at].share_partition else {
            return Ok(());
        };
        if at > 0 {
            self.ledger.note("fetch at a deposed leader", 0);
        }
        share_partition.fetch(member, appetite, behind, &self.log, &mut self.ledger)
    }

    fn acknowledge(
        &mut self,
        at: usize,
        member: usize,
        mut offsets: Vec<i64>,
        types: &[i8],
    ) -> Checked {
        offsets.sort_unstable();
        offsets.dedup();
        let verdicts: Vec<_> = offsets
            .into_iter()
            .map(|offset| (offset, types[self.rng.index(types.len())]))
            .collect();
        self.held[member].extend(verdicts.iter().filter(|it| it.1 == RENEW).map(|it| it.0));
        match &mut self.leaders[at].share_partition {
            Some(share_partition) if !verdicts.is_empty() => {
                share_partition.acknowledge(member, &verdicts, &mut self.ledger)
            }
            _ => Ok(()),
        }
    }

    /// Resets the group's start offset, without notifying any leader.
    fn reset(&mut self, start: i64) -> Checked {
        let alter = AlterShareOffsets {
            group: GROUP.into(),
            starts: [(PARTITION, Some(start))].into(),
            copies: [].into(),
        };
        self.coordinator.handle(
            Event::Ask(AskId(0), Request::AlterShareOffsets(alter)),
            false,
        )?;
        self.ledger.resets.push((self.ledger.now, start));
        self.coordinator.commit(usize::MAX)
    }

    fn pass(&mut self, millis_max: u64) {
        let now = self
            .ledger
            .now
            .saturating_add(Duration::from_millis(1 + self.rng.below(millis_max)));
        self.ledger.now = now;
        self.ledger.expire();
        for share_partition in self
            .leaders
            .iter_mut()
            .filter_map(|it| it.share_partition.as_mut())
        {
            let rules = &self.ledger.rules;
            if !rules.retry_delay.is_zero()
                || share_partition
                    .window
                    .next_deadline()
                    .is_some_and(|at| at <= now)
            {
                share_partition.window.expire(now, rules);
            }
        }
    }

    fn step(&mut self) -> Checked {
        self.steps += 1;
        self.pass(20);
        for leader in self.leaders.iter_mut().filter(|it| it.call.is_none()) {
            self.serial += 1;
            let state = match &mut leader.share_partition {
                Some(share_partition) => share_partition.window.next_save(),
                None => Some(Stored::load(Claim {
                    leader_epoch: leader.epoch,
                    broker_epoch: 0,
                    serial: self.serial,
                })),
            };
            leader.call = state.map(|state| (AskId(self.serial.cast_unsigned()), state));
            self.requests.extend(leader.call.clone());
        }
        let arrived: Vec<_> = self
            .requests
            .extract_if(.., |_| self.rng.chance(self.pace))
            .collect();
        for (ask, state) in arrived {
            let is_for_deposed =
                self.pace < 100 && self.coordinator.has_deposed() && self.rng.chance(3);
            if is_for_deposed {
                self.ledger.note("request to a deposed coordinator", 0);
            }
            self.eras.insert(ask, self.ledger.resets.len());
            let store = StoreShare {
                group: GROUP.into(),
                of: PARTITION,
                state,
            };
            self.coordinator
                .handle(Event::Ask(ask, Request::StoreShare(store)), is_for_deposed)?;
        }
        if self.rng.chance(self.pace) {
            self.coordinator.commit(1 + self.rng.index(3))?;
        }
        let answers: Vec<_> = self
            .coordinator
            .answers
            .extract_if(.., |_| self.rng.chance(self.pace))
            .collect();
        for (ask, response) in answers {
            if let Response::StoreShare(answer) = response {
                self.hear(ask, answer);
            }
        }
        for share_partition in self
            .leaders
            .iter_mut()
            .filter_map(|it| it.share_partition.as_mut())
        {
            share_partition.answer(false, &mut self.ledger, &mut self.held)?;
            share_partition.write_dead_letters(&mut self.ledger)?;
        }
        Ok(())
    }

    fn hear(&mut self, ask: AskId, answer: Result<Stored, GroupError>) {
        let waiting = self
            .leaders
            .iter_mut()
            .enumerate()
            .find_map(|(at, it)| Some((at, it.call.take_if(|call| call.0 == ask)?.1)));
        let Some((at, sent)) = waiting else {
            return self.ledger.note("answer came too late", 0);
        };
        let leader = &mut self.leaders[at];
        match (answer, &mut leader.share_partition) {
            (Ok(_), Some(share_partition)) => share_partition.window.saved(sent.revision),
            (Ok(loaded), None) => {
                let term = Term {
                    era: self.eras[&ask],
                    leader_epoch: leader.epoch,
                };
                leader.share_partition = loaded.progress.map(|it| {
                    SimSharePartition::new(Window::new(sent.claim, &it, self.log.end), term)
                });
            }
            (Err(_), Some(_)) => {
                self.ledger.note("save fenced", leader.epoch.into());
                leader.share_partition = None;
            }
            (Err(_), None) => {
                self.ledger.note("load fenced", leader.epoch.into());
                self.leaders.truncate(at.max(1));
            }
        }
    }

    /// Without faults, one member accepts everything until a new leader finds nothing left to do.
    fn finish(&mut self) -> Checked {
        self.pace = 100;
        self.leaders.truncate(1);
        self.leaders[0].call = None;
        let mut is_reloaded = false;
        for _ in 0..FINAL_ROUNDS_MAX {
            self.step()?;
            let window = self.leaders[0]
                .share_partition
                .as_ref()
                .map(|it| &it.window);
            if window.is_some_and(|it| {
                it.is_at_rest() && it.next_offset(&self.ledger.rules) == Some(self.log.end)
            }) {
                if std::mem::replace(&mut is_reloaded, true) {
                    let records = self
                        .log
                        .batches
                        .iter()
                        .filter(|it| it.is_deliverable)
                        .flat_map(|it| it.offsets.clone());
                    return records
                        .filter(|offset| *offset >= self.log.start)
                        .try_for_each(|offset| self.ledger.check_finished(offset));
                }
                self.leaders[0] = Leader {
                    epoch: self.leaders[0].epoch + 1,
                    ..Leader::default()
                };
            }
            let offsets = std::mem::take(&mut self.held[0]);
            self.acknowledge(0, 0, offsets, &[ACCEPT])?;
            self.fetch(0, 0)?;
            self.pass(100);
        }
        require(false, "progress", self.log.end, "is never reached")
    }
}
