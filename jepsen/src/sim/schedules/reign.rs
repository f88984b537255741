//! The driver of one leader in one epoch: it feeds the state machine, and carries out its effects.

use ottla_schedule::{
    Effect, Entry, Event, KeyHasher, Leader, Now, Obstacle, Progress, Settings, Stored, Written,
};
use ottla_storage::time::MonoMillis;

use super::ledger::{Checked, Delivery};
use super::log::{Log, offset, position};
use super::world::{Committed, Step, World};
use crate::sim::check::Violation;

pub(super) struct Reign {
    pub(super) node: usize,
    /// It stays as it is once a successor has been elected.
    pub(super) log: Log,
    /// `None` once the machine has finished, or its process has died.
    pub(super) machine: Option<Leader>,
    /// The topic's settings when the machine started.
    pub(super) settings: Settings,
    pub(super) is_reading: bool,
    pub(super) tick_at: Option<u64>,
}

impl World {
    /// Passes an event to the leader of `epoch`, if it still runs.
    pub(super) fn feed(&mut self, epoch: usize, event: Event) -> Checked {
        let reign = &mut self.reigns[epoch];
        let Some(machine) = &mut reign.machine else {
            return Ok(());
        };
        let now = Now {
            mono: MonoMillis::from_millis(self.now),
            expiry: self.clocks[reign.node].expiry(self.now),
        };
        self.ledger
            .tell(self.now, || format!("epoch {epoch} gets {event:?}"));
        let ends = reign.log.ends();
        let mut effects = Vec::new();
        machine.handle(now, ends, event, &mut effects);
        match machine.obstacle(ends) {
            Some(Obstacle::Transaction) => self.ledger.counts.add("round waits for a transaction"),
            Some(Obstacle::Replication) => self.ledger.counts.add("round waits for replication"),
            Some(Obstacle::Unconfirmed) => self.ledger.counts.add("round waits for a confirmation"),
            Some(Obstacle::Target(_)) | None => {}
        }
        let wake = machine.wake();
        let until_due = wake
            .expiry
            .map(|due| self.now + due.millis_since(now.expiry).unsigned_abs());
        let tick_at = wake
            .mono
            .map(MonoMillis::as_millis)
            .into_iter()
            .chain(until_due)
            .min();
        if let Some(at) = tick_at.filter(|at| reign.tick_at.is_none_or(|planned| *at < planned)) {
            reign.tick_at = Some(at);
            self.plan_step(at - self.now, epoch, Step::Tick);
        }
        self.read_if_behind(epoch);
        self.carry_out(epoch, effects)
    }

    pub(super) fn read_if_behind(&mut self, epoch: usize) {
        let reign = &mut self.reigns[epoch];
        let next = reign.machine.as_ref().and_then(Leader::next_to_read);
        if !reign.is_reading && next.is_some_and(|it| position(it) < reign.log.last_stable()) {
            reign.is_reading = true;
            self.plan_soon(epoch, Step::Read);
        }
    }

    pub(super) fn carry_out(&mut self, epoch: usize, effects: Vec<Effect>) -> Checked {
        for effect in effects {
            self.ledger
                .tell(self.now, || format!("epoch {epoch} asks for {effect:?}"));
            match effect {
                Effect::Load => self.plan_soon(epoch, Step::Load),
                Effect::Confirm => self.plan_soon(epoch, Step::Confirm),
                Effect::Deliver(turns) => {
                    let positions: Vec<_> = turns.iter().map(|it| position(it.offset)).collect();
                    self.send(epoch, &positions)?;
                }
                Effect::Commit(progress) => {
                    let delay =
                        self.commits_late_until.saturating_sub(self.now) + self.rng.below(20);
                    let delay = self.rng.below(delay + 1);
                    let commit = Committed {
                        offset: progress.offset,
                        metadata: progress.metadata(),
                        epoch,
                    };
                    self.plan_step(delay, epoch, Step::Commit(commit));
                }
                Effect::Trim(below) if epoch == self.epoch() => {
                    let log = &mut self.reigns[epoch].log;
                    log.start = log.start.max(position(below).min(log.high_watermark));
                    self.ledger.counts.add("log trimmed");
                }
                Effect::Trim(_) => {}
                Effect::Finish => self.reigns[epoch].machine = None,
            }
        }
        Ok(())
    }

    pub(super) fn take_step(&mut self, epoch: usize, step: Step) -> Checked {
        match step {
            Step::Tick if self.reigns[epoch].tick_at == Some(self.now) => {
                self.reigns[epoch].tick_at = None;
                self.feed(epoch, Event::Tick)
            }
            Step::Answer(event) => self.feed(epoch, event),
            Step::Load => self.load(epoch),
            Step::Read => self.read(epoch),
            Step::Confirm if epoch == self.epoch() => {
                self.plan_soon(epoch, Step::Answer(Event::Confirmed));
                Ok(())
            }
            Step::Tick | Step::Confirm => Ok(()),
            Step::Write(records) => self.write_to_target(epoch, &records),
            Step::Acknowledge {
                positions,
                has_failed,
            } => {
                let log = &self.reigns[epoch].log;
                let ids: Vec<_> = positions
                    .iter()
                    .filter_map(|at| log.record_at(*at))
                    .collect();
                self.ledger.on_acknowledgement(epoch, &ids);
                let acknowledged = positions.into_iter().map(offset).collect();
                self.feed(
                    epoch,
                    Event::Delivered {
                        acknowledged,
                        has_failed,
                    },
                )
            }
            Step::Commit(commit) => {
                if self.committed.as_ref().is_some_and(|it| it.epoch > epoch) {
                    self.ledger.counts.add("commit overwrites a successor's");
                    self.is_progress_outdated = true;
                } else if epoch == self.epoch() {
                    self.is_progress_outdated = false;
                }
                if commit.metadata.contains("closed") {
                    self.ledger.counts.add("progress closed");
                }
                self.committed = Some(commit);
                self.plan_soon(epoch, Step::Answer(Event::Committed));
                Ok(())
            }
            Step::Replicate(end) => {
                self.replicate(epoch, end);
                Ok(())
            }
        }
    }

    fn load(&mut self, epoch: usize) -> Checked {
        let mut stored = None;
        if let Some(Committed {
            offset: start,
            metadata,
            epoch: of_commit,
        }) = &self.committed
        {
            let progress = Progress::decode(*start, metadata)
                .map_err(|error| Violation::new("format", format!("{metadata}: {error}")))?;
            let epoch_end = offset(self.reigns[epoch].log.end_of_epoch(*of_commit));
            if epoch_end < progress.offset {
                self.ledger.counts.add("progress clipped");
            }
            stored = Some(Stored {
                progress,
                epoch_end,
            });
        }
        self.plan_soon(epoch, Step::Answer(Event::Loaded(stored)));
        Ok(())
    }

    /// Reads some of the committed records that the machine lacks.
    fn read(&mut self, epoch: usize) -> Checked {
        let reign = &mut self.reigns[epoch];
        reign.is_reading = false;
        let Some(from) = reign.machine.as_ref().and_then(Leader::next_to_read) else {
            return Ok(());
        };
        let from = position(from).max(reign.log.start);
        let end = reign.log.last_stable().min(from + 1 + self.rng.index(40));
        let hasher = KeyHasher::new(&(epoch as u128).to_be_bytes());
        let mut entries = Vec::new();
        for at in from..end {
            let Some(id) = reign
                .log
                .record_at(at)
                .filter(|id| self.ledger.is_committed(*id))
            else {
                continue;
            };
            let record = &self.ledger.records[id];
            let key = [record.key];
            let written = Written {
                key: Some(&key),
                has_value: record.has_value,
                deliver_at: record.deliver_at.as_deref().map(str::as_bytes),
            };
            let settings = &reign.settings;
            let due = (!settings.is_cancellation(&written))
                .then(|| settings.due_time(&written, reign.log.slots[at].appended));
            entries.push(Entry {
                offset: offset(at),
                due: due
                    .transpose()
                    .map_err(|error| Violation::new("format", error.to_string()))?,
                key: settings.replaces.then(|| hasher.hash(&key)),
            });
        }
        self.feed(
            epoch,
            Event::Read {
                entries,
                end: offset(end),
            },
        )
    }

    fn send(&mut self, epoch: usize, positions: &[usize]) -> Checked {
        let reign = &self.reigns[epoch];
        let mut ids = Vec::new();
        for &at in positions {
            let id = reign.log.record_at(at).filter(|_| at >= reign.log.start);
            let id = id.ok_or_else(|| {
                Violation::new(
                    "D2",
                    format!("offset {at} is due, but the log has no record there"),
                )
            })?;
            let ahead_ms = self.clocks[reign.node].skew_ms.max(0);
            self.ledger.on_send(
                self.now,
                Delivery {
                    id,
                    epoch,
                    ahead_ms,
                },
            )?;
            ids.push(id);
        }
        if !ids.is_sorted_by_key(|id| (self.ledger.records[*id].due, *id)) {
            return Err(Violation::new(
                "order",
                format!("the records {ids:?} are not in the order of their times"),
            ));
        }
        if epoch != self.epoch() {
            self.ledger
                .counts
                .add("delivery by a leader that is cut off");
        }
        self.plan_soon(
            epoch,
            Step::Write(positions.iter().copied().zip(ids).collect()),
        );
        Ok(())
    }

    /// `records` are pairs of an offset and a number.
    fn write_to_target(&mut self, epoch: usize, records: &[(usize, usize)]) -> Checked {
        if self.reigns[epoch].machine.is_none() && self.rng.chance(50) {
            return Ok(());
        }
        let mut records = records;
        if records.len() > 1 && self.rng.chance(10) {
            records = &records[..records.len().div_ceil(2)];
            self.ledger.counts.add("delivery shortened");
        }
        let is_failing = self.now < self.target_fails_until;
        let mut positions = Vec::new();
        let mut has_failed = false;
        for &(at, id) in records {
            // After a failure, only the records for other partitions of the target get through.
            let is_stored = !self.ledger.records[id].is_poison
                && (!(is_failing || has_failed) || self.rng.chance(40));
            let is_acknowledged = is_stored && (!is_failing || self.rng.chance(70));
            if is_stored {
                self.ledger.on_arrival(self.now, id)?;
                self.ledger.records[id].is_beyond_gap |= has_failed;
            }
            if is_acknowledged {
                positions.push(at);
            } else if is_stored {
                self.ledger.counts.add("answer of the target lost");
            }
            has_failed |= !is_acknowledged;
        }
        if has_failed {
            self.ledger.note_hindrance(self.now + 600);
            if !positions.is_empty() {
                self.ledger.counts.add("delivery partly acknowledged");
            }
        }
        self.plan_soon(
            epoch,
            Step::Acknowledge {
                positions,
                has_failed,
            },
        );
        Ok(())
    }
}
