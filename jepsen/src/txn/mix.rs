//! The clients of the transactions workload. They run transactions of a few sends and polls, single
//! polls, and queries of the last stable offset.

use std::rc::Rc;
use std::time::Duration;

use tokio::time::{Instant, sleep};

use super::client::PAUSE_MAX;
use super::process::Process;
use super::producer::{Plan, Producer};
use super::{Run, Thread};
use crate::history::{Action, Key, Kind, MicroOp, Verb};
use crate::rng::Rng;

/// The most sends and polls of a transaction.
const PARTS_MAX: u64 = 5;

/// A client thread.
#[derive(Debug)]
pub(crate) struct Worker {
    process: Process,
    producer: Producer,
    keys: Vec<Key>,
    rng: Rng,
}

impl Worker {
    /// Creates a worker that reads all keys from their beginnings.
    pub(crate) fn new(run: &Rc<dyn Run>, thread: Thread, keys: &[Key], rng: Rng) -> Self {
        let mut process = Process::new(run, thread);
        process.assign(keys.iter().map(|key| (*key, 0)).collect());
        Self {
            process,
            producer: Producer::new(run, thread),
            keys: keys.to_vec(),
            rng,
        }
    }

    /// One operation.
    pub(crate) async fn step(&mut self) {
        let key = self.any_key();
        match self.rng.below(100) {
            0..20 => drop(self.process.look(key).await),
            20..45 => drop(self.process.poll(key).await),
            _ => {
                let count = 1 + self.rng.below(PARTS_MAX);
                let mut parts = vec![self.send_to(key)];
                for _ in 1..count {
                    let key = self.any_key();
                    let part = if self.rng.chance(60) {
                        self.send_to(key)
                    } else {
                        MicroOp::Poll(None)
                    };
                    parts.insert(self.rng.index(parts.len() + 1), part);
                }
                let plan = self.producer.draw_plan(&mut self.rng);
                self.transact(plan, parts).await;
            }
        }
    }

    fn any_key(&mut self) -> Key {
        self.keys[self.rng.index(self.keys.len())]
    }

    fn send_to(&self, key: Key) -> MicroOp {
        MicroOp::Send {
            key,
            offset: None,
            value: self.process.run().next_value(),
        }
    }

    /// Runs one transaction, and returns whether it committed.
    async fn transact(&mut self, plan: Plan, mut parts: Vec<MicroOp>) -> bool {
        if self.producer.begin(plan).await.is_err() {
            return false;
        }
        self.process
            .invoke(Action::MicroOps(Verb::Txn, parts.clone()));
        let mut positions = self.process.positions.clone();
        let work = async {
            for part in &mut parts {
                match part {
                    MicroOp::Send { key, offset, value } => {
                        *offset = Some(self.producer.send(*key, &[*value]).await?);
                        if self.rng.chance(50) {
                            self.producer.disturb().await?;
                        }
                    }
                    MicroOp::Poll(polled) => {
                        let key = self.any_key();
                        *polled = self.process.fetch(key, &mut positions).await.ok();
                    }
                }
            }
            Ok(())
        };
        let work = work.await;
        let (kind, notes) = self.producer.finish(work).await;
        if kind == Kind::Ok {
            self.process.positions = positions;
        }
        self.process
            .complete(Action::MicroOps(Verb::Txn, parts), kind, notes);
        kind == Kind::Ok
    }
}

/// After the faults: every worker commits once more, on all keys, and `reader` reads everything.
/// Each part may take `within`.
pub(crate) async fn finish(
    workers: Vec<Worker>,
    run: &Rc<dyn Run>,
    reader: Thread,
    keys: &[Key],
    within: Duration,
) {
    let until = Instant::now() + within;
    for mut worker in workers {
        loop {
            let parts = keys.iter().map(|key| worker.send_to(*key)).collect();
            if worker.transact(Plan::Commit, parts).await {
                break;
            }
            if Instant::now() >= until {
                run.problem("a producer can't commit after the faults".to_owned());
                return Process::new(run, reader)
                    .read_everything(keys, within)
                    .await;
            }
            sleep(PAUSE_MAX).await;
        }
    }
    Process::new(run, reader)
        .read_everything(keys, within)
        .await;
}
