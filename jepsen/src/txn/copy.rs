//! The clients of the copy workload: one transactional producer writes the source, and three groups
//! copy it on, level by level.
//!
//! - A member copies its polled records and commits its offsets in one transaction. It resumes from
//!   the group's committed offsets after a transaction that may not have committed, and whenever
//!   its keys may have changed.
//! - Members leave at once, after two transactions or after many, and new ones join. Some vanish,
//!   and some are silent for longer than their session in the middle of a transaction.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::client::{PAUSE_MAX, RequestError};
use super::member::{Assignor, Member, SESSION};
use super::process::{Positions, Process};
use super::producer::{Plan, Producer};
use super::{Run, Thread};
use crate::copy::{Levels, copy_of};
use crate::history::{Action, Key, Kind, MicroOp, Offset, Value, Verb};
use crate::rng::Rng;
use crate::transactions::Consumed;

/// The assignor of each group, in the order of the levels.
const ASSIGNORS: [Assignor; 3] = [Assignor::Range, Assignor::Uniform, Assignor::RoundRobin];
/// The number of levels, including the source. A run needs at least this many keys and threads.
pub(crate) const PARTS: usize = 1 + ASSIGNORS.len();
/// The most values that the source sends to one key in a transaction.
const BATCH_MAX: u64 = 40;
/// The percentage of transactions in which a member falls silent, and the time by which that
/// silence exceeds its session.
const SILENT_PERCENT: u64 = 2;
const SILENT_BEYOND: Duration = Duration::from_millis(500);
/// The maximum number of transactions before a member leaves.
const LIFE_MAX: u64 = 100;

/// A client thread: the first writes the source, and the others are members of the groups in turn.
#[derive(Debug)]
pub(crate) struct Worker {
    process: Process,
    producer: Producer,
    /// None for the source.
    member: Option<Member>,
    level: usize,
    input: Vec<Key>,
    output: Vec<Key>,
    /// Transactions until the member leaves.
    life: u64,
    /// Set once the faults are over. The worker then commits every transaction.
    is_calm: bool,
    rng: Rng,
}

/// The values that a transaction sends to one key.
type Batch = (Key, Vec<Value>);

/// Distributes the keys over the levels round robin. Neighbouring keys have different leaders, so
/// each level has partitions on several nodes.
fn levels(keys: &[Key]) -> Levels {
    let level = |number| keys.iter().copied().skip(number).step_by(PARTS).collect();
    Levels((0..PARTS).map(level).collect())
}

impl Worker {
    /// One of at least [`PARTS`] threads over at least as many keys.
    pub(crate) fn new(run: &Rc<dyn Run>, thread: Thread, keys: &[Key], rng: Rng) -> Self {
        let process = Process::new(run, thread);
        let levels = levels(keys);
        let level = match usize::try_from(thread.number).unwrap_or(0) {
            0 => 0,
            number => 1 + (number - 1) % ASSIGNORS.len(),
        };
        let input = level.checked_sub(1).map(|before| levels.0[before].clone());
        let member = input
            .clone()
            .map(|keys| Member::new(run, format!("level-{level}"), ASSIGNORS[level - 1], keys));
        if member.is_none() {
            process.state(levels.action());
        }
        Self {
            process,
            producer: Producer::new(run, thread),
            member,
            level,
            input: input.unwrap_or_default(),
            output: levels.0[level].clone(),
            life: 2,
            is_calm: false,
            rng,
        }
    }

    /// Runs at most one transaction.
    pub(crate) async fn step(&mut self) {
        if self.rng.chance(10) {
            let key = self.output[self.rng.index(self.output.len())];
            self.process.look(key).await;
        } else if self.member.is_none() {
            self.write_source().await;
        } else if self.find_positions().await.is_ok() {
            self.copy().await;
        }
    }

    /// Writes one transaction to the source, and returns whether it committed.
    async fn write_source(&mut self) -> bool {
        let mut batches = Vec::new();
        for &key in &self.output {
            let count = 1 + self.rng.below(BATCH_MAX);
            batches.push((
                key,
                (0..count)
                    .map(|_| self.process.run().next_value())
                    .collect(),
            ));
        }
        self.transact(&batches, Vec::new()).await
    }

    /// Keeps the membership up to date, and loads the group's offsets if the worker has no
    /// positions.
    async fn find_positions(&mut self) -> Result<(), RequestError> {
        let Some(member) = &mut self.member else {
            return Ok(());
        };
        if member.keep_up().await? {
            self.process.assign(Positions::new());
        }
        if self.life == 0 && !self.is_calm {
            member.leave().await;
            self.process.assign(Positions::new());
            self.life = [0, 2, self.rng.below(LIFE_MAX), LIFE_MAX][self.rng.index(4)];
        }
        let owned = member.owned();
        if self.process.positions.is_empty() && !owned.is_empty() {
            self.process.assign(member.committed(&owned).await?);
        }
        Ok(())
    }

    async fn copy(&mut self) {
        let before = self.process.positions.clone();
        let Some(&key) = before.keys().nth(self.rng.index(before.len())) else {
            return;
        };
        let Some(polled) = self.process.poll(key).await else {
            return;
        };
        let moves = before.into_iter().zip(self.process.positions.values());
        let consumed = moves.map(|((key, from), to)| Consumed {
            key,
            offsets: from..*to,
        });
        let consumed: Vec<_> = consumed.filter(|one| !one.offsets.is_empty()).collect();
        if consumed.is_empty() {
            return;
        }
        let mut batches = Vec::new();
        for (key, records) in polled {
            let place = self
                .input
                .iter()
                .position(|input| *input == key)
                .unwrap_or(0);
            let copies = records
                .iter()
                .map(|record| copy_of(record.value, self.process.run().next_value()));
            batches.push((self.output[place % self.output.len()], copies.collect()));
        }
        self.life = self.life.saturating_sub(1);
        if !self.transact(&batches, consumed).await {
            self.process.assign(Positions::new());
        }
    }

    /// Runs one transaction, and returns whether it committed.
    async fn transact(&mut self, batches: &[Batch], consumed: Vec<Consumed>) -> bool {
        let is_calm = self.is_calm || batches.is_empty();
        let plan = if is_calm {
            Plan::Commit
        } else {
            self.producer.draw_plan(&mut self.rng)
        };
        if self.producer.begin(plan).await.is_err() {
            return false;
        }
        let mut bases = Vec::new();
        self.process.invoke(sends(batches, &bases));
        let work = async {
            for (key, values) in batches {
                bases.push(self.producer.send(*key, values).await?);
            }
            if self.rng.chance(50) {
                self.producer.disturb().await?;
            }
            let Some(member) = &mut self.member else {
                return Ok(());
            };
            if !is_calm && plan == Plan::Commit && self.rng.chance(SILENT_PERCENT) {
                sleep(SESSION + SILENT_BEYOND).await;
            }
            self.producer.send_offsets(member, consumed).await
        };
        let work = work.await;
        let (kind, notes) = self.producer.finish(work).await;
        self.process.complete(sends(batches, &bases), kind, notes);
        if let (Plan::Abandon, Some(member)) = (plan, &mut self.member) {
            member.vanish();
        }
        kind == Kind::Ok
    }

    /// Works until this level has every record of the previous one. Returns whether it finished in
    /// time.
    async fn catch_up(&mut self, until: Instant) -> bool {
        self.is_calm = true;
        let ends = self.process.await_settled(&self.input, until).await;
        while Instant::now() < until {
            let is_done = match &mut self.member {
                None => self.write_source().await,
                Some(member) => member.committed(&self.input).await.is_ok_and(|committed| {
                    ends.iter()
                        .all(|(key, end)| committed.get(key) >= Some(end))
                }),
            };
            if is_done {
                return true;
            }
            if self.member.is_some() && self.find_positions().await.is_ok() {
                self.copy().await;
            }
            if self.process.positions.is_empty() {
                sleep(PAUSE_MAX).await;
            }
        }
        false
    }
}

/// The operation that sends `batches`. `bases` has the offsets of the leading batches that were
/// acknowledged.
fn sends(batches: &[Batch], bases: &[Offset]) -> Action {
    let mut sends = Vec::new();
    for (number, (key, values)) in batches.iter().enumerate() {
        sends.extend(values.iter().zip(0..).map(|(value, delta)| MicroOp::Send {
            key: *key,
            offset: bases.get(number).map(|base| Offset(base.0 + delta)),
            value: *value,
        }));
    }
    Action::MicroOps(Verb::Txn, sends)
}

/// After the faults: the source commits once more, one member of each level copies the rest, and
/// `reader` reads everything. Each of the three parts may take `within`.
pub(crate) async fn finish(
    mut workers: Vec<Worker>,
    run: &Rc<dyn Run>,
    reader: Thread,
    keys: &[Key],
    within: Duration,
) {
    let until = Instant::now() + within;
    workers.sort_by_key(|worker| worker.level);
    workers.dedup_by_key(|worker| worker.level);
    for mut worker in workers {
        if !worker.catch_up(until).await {
            run.problem(format!(
                "level {} does not get its work done after the faults",
                worker.level
            ));
            break;
        }
    }
    Process::new(run, reader)
        .read_everything(keys, within)
        .await;
}
