//! The cluster around the leaders: its clients, its operator, its elections, and the passing of time.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_schedule::{Event, Leader, Obstacle, Refusal, Settings, Written};
use ottla_storage::Offset;
use ottla_storage::time::MonoMillis;

use super::clock::{Clock, true_time};
use super::ledger::{Checked, Ledger, Record};
use super::log::{Content, Log, Slot, position};
use super::plan::{Act, Plan};
use super::reign::Reign;
use crate::rng::Rng;
use crate::sim::check::Violation;
use crate::sim::simulated::Outcome;

const NODES: usize = 3;
const KEYS: u64 = 24;
const DELAY_MAX: Duration = Duration::from_hours(3);
const HOUR_MS: u64 = 3_600_000;
const YEAR_MS: i64 = 31_536_000_000;
/// The last messages of a fault take no longer than this.
const AFTERMATH_MS: u64 = 150;
/// A new leader may wait for its predecessor this long.
const TAKEOVER_MS: u64 = 3200;
/// A history that takes more steps has a leader that spins.
const STEPS_MAX: u64 = 1_000_000;

/// The progress as the group coordinator has it.
#[derive(Clone, Debug)]
pub(super) struct Committed {
    pub(super) offset: Offset,
    pub(super) metadata: String,
    pub(super) epoch: usize,
}

/// Something that happens later, on behalf of the leader of one epoch.
#[derive(Debug)]
pub(super) enum Step {
    Tick,
    Answer(Event),
    Load,
    Read,
    Confirm,
    /// These records reach the target, each as its offset and its number.
    Write(Vec<(usize, usize)>),
    Acknowledge {
        positions: Vec<usize>,
        has_failed: bool,
    },
    Commit(Committed),
    /// The in-sync replicas have fetched up to this offset.
    Replicate(usize),
}

pub(super) struct World {
    pub(super) now: u64,
    pub(super) rng: Rng,
    steps: u64,
    /// By time, and then in the order of planning.
    planned: BTreeMap<(u64, u64), (usize, Step)>,
    planned_count: u64,
    settings: Settings,
    pub(super) clocks: [Clock; NODES],
    /// By leader epoch. The last one leads.
    pub(super) reigns: Vec<Reign>,
    pub(super) committed: Option<Committed>,
    /// Whether the stored progress has overwritten that of a later leader.
    pub(super) is_progress_outdated: bool,
    transaction: Option<usize>,
    pub(super) commits_late_until: u64,
    pub(super) target_fails_until: u64,
    replication_late_until: u64,
    pub(super) ledger: Ledger,
}

impl World {
    pub(super) fn new(replaces: bool, is_told: bool) -> Self {
        Self {
            now: 0,
            rng: Rng::new(0),
            steps: 0,
            planned: BTreeMap::new(),
            planned_count: 0,
            settings: Settings {
                delay: Duration::from_secs(4),
                replaces,
                delay_max: DELAY_MAX,
                is_paused: false,
            },
            clocks: [Clock::default(); NODES],
            reigns: Vec::new(),
            committed: None,
            is_progress_outdated: false,
            transaction: None,
            commits_late_until: 0,
            target_fails_until: 0,
            replication_late_until: 0,
            ledger: Ledger::new(replaces, is_told),
        }
    }

    pub(super) fn run(mut self, plan: &Plan) -> Outcome {
        let violation = self.play(plan).err();
        Outcome {
            violation,
            counts: self.ledger.counts,
            acts: plan.events.len(),
            steps: self.steps,
            hash: self.ledger.trace.hash(),
            story: self.ledger.story.unwrap_or_default(),
        }
    }

    fn play(&mut self, plan: &Plan) -> Checked {
        self.elect(Log::default())?;
        for &(act, seed) in &plan.events {
            self.rng = Rng::new(seed);
            self.ledger.tell(self.now, || format!("{act:?}"));
            self.act(act)?;
            let pause = self.rng.below(60);
            self.pass(pause)?;
        }
        self.finish()
    }

    pub(super) const fn epoch(&self) -> usize {
        self.reigns.len() - 1
    }

    fn log(&mut self) -> &mut Log {
        let epoch = self.epoch();
        &mut self.reigns[epoch].log
    }

    pub(super) fn plan_step(&mut self, after: u64, epoch: usize, step: Step) {
        self.planned_count += 1;
        self.planned
            .insert((self.now + after, self.planned_count), (epoch, step));
    }

    pub(super) fn plan_soon(&mut self, epoch: usize, step: Step) {
        let after = self.rng.below(20);
        self.plan_step(after, epoch, step);
    }

    fn pass(&mut self, millis: u64) -> Checked {
        let until = self.now + millis;
        while let Some(next) = self.planned.first_entry().filter(|it| it.key().0 <= until) {
            let ((at, _), (epoch, step)) = next.remove_entry();
            self.now = at;
            self.steps += 1;
            if self.steps > STEPS_MAX {
                return Err(Violation::new(
                    "liveness",
                    "a leader never rests".to_owned(),
                ));
            }
            self.take_step(epoch, step)?;
        }
        self.now = until;
        let reign = &self.reigns[self.epoch()];
        let is_settled = reign.log.last_stable() == reign.log.slots.len();
        if self.settings.is_paused || !is_settled || !self.clocks[reign.node].is_right() {
            self.ledger.note_hindrance(self.now);
        }
        self.ledger.check_overdue(self.now)
    }

    fn act(&mut self, act: Act) -> Checked {
        let node = self.rng.index(NODES);
        let a_while = self.now + self.rng.below(8000);
        match act {
            Act::Schedule | Act::SchedulePoison | Act::Cancel => {
                let key = u8::try_from(self.rng.below(KEYS)).unwrap_or_default();
                self.produce(key, act != Act::Cancel, act == Act::SchedulePoison);
            }
            Act::CancelJustInTime => self.cancel_just_in_time()?,
            Act::BeginTransaction if self.transaction.is_none() => {
                self.transaction = Some(self.ledger.outcomes.len());
                self.ledger.outcomes.push(None);
            }
            Act::BeginTransaction => {}
            Act::EndTransaction => self.end_transaction(),
            Act::WaitBriefly => {
                let pause = self.rng.below(3000);
                self.pass(pause)?;
            }
            Act::WaitAnHour => self.pass_quietly(HOUR_MS + 120_000)?,
            Act::TogglePause => {
                let is_paused = !self.settings.is_paused && self.rng.chance(50);
                self.set_paused(is_paused)?;
            }
            Act::Skip => self.skip()?,
            Act::ChangeDelay => {
                let delay = Duration::from_millis(self.rng.below(8000));
                let changed = Settings {
                    delay,
                    ..self.settings
                };
                if self.settings.check_change(&changed).is_ok() {
                    self.settings = changed;
                }
            }
            Act::HandOver | Act::Crash | Act::CutOff | Act::CutLog => self.replace_leader(act)?,
            Act::DelayCommits => {
                self.commits_late_until = self.commits_late_until.max(a_while);
                self.ledger.note_fault(a_while + AFTERMATH_MS);
                self.ledger.note_hindrance(a_while);
            }
            Act::DelayReplication => {
                self.replication_late_until = a_while;
                self.ledger.note_hindrance(a_while);
            }
            Act::FailTarget => {
                self.target_fails_until = a_while;
                self.ledger.note_fault(a_while);
            }
            Act::JumpClock => {
                self.clocks[node].jump_ms = if self.rng.chance(70) {
                    YEAR_MS
                } else {
                    -YEAR_MS
                }
            }
            Act::StopClock => {
                self.clocks[node].stopped_at = Some(self.clocks[node].expiry(self.now).as_millis());
            }
            Act::SkewClock => self.clocks[node].skew_ms = self.rng.below(6000).cast_signed() - 3000,
            Act::MendClock => self.clocks[node].mend(),
        }
        // A driver notices when its clock changes. Otherwise the machine has to ask for its ticks.
        if matches!(act, Act::JumpClock | Act::SkewClock | Act::MendClock) {
            self.feed(self.epoch(), Event::Tick)?;
        }
        Ok(())
    }

    /// Writes a record with `acks=all`.
    fn produce(&mut self, key: u8, has_value: bool, is_poison: bool) {
        let clock = self.clocks[self.reigns[self.epoch()].node];
        let delay_ms = match self.rng.below(100) {
            0 => Some(4 * HOUR_MS),
            1 => Some(self.rng.below(2 * HOUR_MS)),
            2..20 => None,
            // Round times, so that many records are due together.
            20..50 => Some(self.rng.below(6) * 1000 + 1000 - self.now % 1000),
            _ => Some(self.rng.below(9000)),
        };
        let asked = delay_ms.map(|it| true_time(self.now + it));
        let deliver_at = asked.map(|it| it.to_string());
        let written = Written {
            key: Some(&[key]),
            has_value,
            deliver_at: deliver_at.as_deref().map(str::as_bytes),
        };
        match self.settings.admit(&written, clock.trusted(self.now)) {
            Ok(()) => {}
            Err(Refusal::ClockInDoubt) => {
                return self.ledger.counts.add("write refused for the clock");
            }
            Err(_) => return self.ledger.counts.add("write refused as too late"),
        }
        // A producer cannot know of a jump, so that does not move the time that it has asked for.
        let written_at = clock.wall(self.now).as_millis() - clock.jump_ms.max(0);
        let delay_ms = i64::try_from(self.settings.delay.as_millis()).unwrap_or_default();
        let due = asked.map_or(written_at + delay_ms, |it| it.max(written_at));
        let transaction = self.transaction.filter(|_| self.rng.chance(60));
        let id = self.ledger.records.len();
        let record = Record {
            key,
            has_value,
            deliver_at,
            due,
            transaction,
            is_poison,
            ..Record::default()
        };
        self.ledger
            .tell(self.now, || format!("record {id} is {record:?}"));
        self.ledger.add(record);
        self.append(Content::Record { id, transaction });
    }

    fn append(&mut self, content: Content) {
        let epoch = self.epoch();
        let appended = self.clocks[self.reigns[epoch].node].wall(self.now);
        self.log().slots.push(Slot {
            epoch,
            appended,
            content,
        });
        self.plan_replication();
    }

    fn plan_replication(&mut self) {
        let delay = self.replication_late_until.saturating_sub(self.now) + self.rng.below(20);
        let end = self.log().slots.len();
        self.plan_step(delay, self.epoch(), Step::Replicate(end));
    }

    pub(super) fn replicate(&mut self, epoch: usize, end: usize) {
        if epoch != self.epoch() {
            return;
        }
        let log = &mut self.reigns[epoch].log;
        for id in (log.replicated..end).filter_map(|at| log.record_at(at)) {
            self.ledger.records[id].acknowledged_at = Some(true_time(self.now));
        }
        log.replicated = log.replicated.max(end);
        log.high_watermark = log.high_watermark.max(end);
        self.read_if_behind(epoch);
    }

    /// Waits until shortly before the next record is due, and writes its key again.
    fn cancel_just_in_time(&mut self) -> Checked {
        let now = true_time(self.now);
        let coming = self
            .ledger
            .records
            .iter()
            .filter(|it| it.has_value && (now + 50..now + 3000).contains(&it.due));
        if let Some((due, key)) = coming.map(|it| (it.due, it.key)).min() {
            let pause = (due - now)
                .unsigned_abs()
                .saturating_sub(25 + self.rng.below(200));
            self.pass(pause)?;
            let has_value = self.rng.chance(30);
            self.produce(key, has_value, false);
        }
        Ok(())
    }

    fn end_transaction(&mut self) {
        if let Some(transaction) = self.transaction.take() {
            // A producer commits only after all its records have been acknowledged.
            let mut records = self.ledger.records.iter();
            let is_whole = records
                .all(|it| it.transaction != Some(transaction) || it.acknowledged_at.is_some());
            self.ledger.outcomes[transaction] = Some(is_whole && self.rng.chance(75));
            self.append(Content::Marker { transaction });
        }
    }

    fn set_paused(&mut self, is_paused: bool) -> Checked {
        self.settings.is_paused = is_paused;
        self.feed(self.epoch(), Event::Paused(is_paused))
    }

    /// Skips the record at which the deliveries have stopped, if the target will never take it.
    fn skip(&mut self) -> Checked {
        let Reign { machine, log, .. } = &self.reigns[self.epoch()];
        if let Some(Obstacle::Target(at)) = machine.as_ref().and_then(|it| it.obstacle(log.ends()))
            && let Some(id) = log.record_at(position(at))
            && self.ledger.records[id].is_poison
        {
            self.ledger.records[id].is_skipped = true;
            self.feed(self.epoch(), Event::Skip(at))?;
        }
        Ok(())
    }

    fn replace_leader(&mut self, how: Act) -> Checked {
        let epoch = self.epoch();
        let log = self.log_of_successor(how == Act::CutLog);
        let stop_after = match how {
            // A leader that has only just begun could miss a successor that does not wait for it.
            Act::HandOver if self.committed.as_ref().is_none_or(|it| it.epoch != epoch) => Some(0),
            Act::HandOver => Some(self.rng.below(50)),
            Act::CutOff => Some(self.rng.below(10_000)),
            Act::CutLog if self.rng.chance(30) => Some(self.rng.below(10_000)),
            _ => None,
        };
        match stop_after {
            None => self.reigns[epoch].machine = None,
            Some(0) => self.feed(epoch, Event::Stop)?,
            Some(after) => self.plan_step(after, epoch, Step::Answer(Event::Stop)),
        }
        if how != Act::HandOver || self.is_progress_outdated {
            self.ledger
                .note_fault(self.now + stop_after.unwrap_or(0) + AFTERMATH_MS);
        } else if stop_after > Some(0) {
            self.ledger.counts.add("handover learnt late");
        }
        self.elect(log)
    }

    fn log_of_successor(&mut self, is_unclean: bool) -> Log {
        let mut source = self.epoch();
        if is_unclean && source > 0 && self.rng.chance(30) {
            source -= 1 + self.rng.index(source.min(3));
            self.ledger.counts.add("older log elected");
        }
        let mut log = self.reigns[source].log.clone();
        let lost_max = if is_unclean { 30 } else { 0 };
        let lowest = log.start.max(log.replicated.saturating_sub(lost_max));
        let kept = lowest + self.rng.index(log.slots.len() - lowest + 1);
        log.slots.truncate(kept);
        log.replicated = log.replicated.min(kept);
        // A follower learns the high watermark one fetch late.
        let known = log.high_watermark.min(kept);
        log.high_watermark = known.saturating_sub(self.rng.index(4)).max(log.start);
        let before = &self.reigns[self.epoch()].log;
        for at in 0..before.slots.len() {
            if let Some(id) = before
                .record_at(at)
                .filter(|id| log.record_at(at) != Some(*id))
            {
                self.ledger.records[id].is_cut = true;
            }
        }
        log
    }

    fn elect(&mut self, log: Log) -> Checked {
        self.ledger.note_hindrance(self.now + TAKEOVER_MS);
        let open = log.open_transactions(log.slots.len());
        let mut effects = Vec::new();
        let machine = Leader::new(
            self.settings,
            MonoMillis::from_millis(self.now),
            &mut effects,
        );
        self.reigns.push(Reign {
            node: self.rng.index(NODES),
            log,
            machine: Some(machine),
            settings: self.settings,
            is_reading: false,
            tick_at: None,
        });
        self.plan_replication();
        // A coordinator repeats its markers until a leader has acknowledged them.
        for transaction in open.into_keys() {
            if self.ledger.outcomes[transaction].is_some() {
                self.append(Content::Marker { transaction });
            }
        }
        self.carry_out(self.epoch(), effects)
    }

    /// Lets a long time pass, in which the clocks are right and an operator skips what the target refuses.
    fn pass_quietly(&mut self, millis: u64) -> Checked {
        self.clocks.iter_mut().for_each(Clock::mend);
        self.feed(self.epoch(), Event::Tick)?;
        let until = self.now + millis;
        while let Some(&(at, _)) = self.planned.keys().next().filter(|(at, _)| *at <= until) {
            self.pass(at - self.now)?;
            self.skip()?;
        }
        self.pass(until - self.now)
    }

    /// Ends all faults, and waits until every record is due. The last leader then hands over, so that
    /// its stored progress is judged too.
    fn finish(&mut self) -> Checked {
        self.end_transaction();
        self.set_paused(false)?;
        self.pass_quietly(5 * HOUR_MS)?;
        self.ledger.check_all_are_judged()?;
        self.replace_leader(Act::HandOver)?;
        self.pass_quietly(2 * HOUR_MS)?;
        self.ledger.check_cancellations()?;
        let log = self.log();
        if log.start < log.slots.len() {
            let text = format!(
                "the log still begins at {} of {}",
                log.start,
                log.slots.len()
            );
            return Err(Violation::new("liveness", text));
        }
        Ok(())
    }
}
