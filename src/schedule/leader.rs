//! The state machine of one partition of a schedule topic, for one leader epoch.
//!
//! The leader loads the stored progress, reads the committed records from there on, and indexes
//! those that wait. It delivers them in *rounds*. A round fixes a time and an offset first, and then
//! delivers every record below that offset that is due by that time.
//!
//! - A record is finished only after the target has acknowledged its copy.
//! - If records can be replaced, a round reads up to the end that the log had at the round's time,
//!   and has the leadership confirmed. It then knows every cancellation that was acknowledged by
//!   that time.
//!
//! The driver repeats a load, a confirmation, a commit or a trim until it succeeds. It reads and trims
//! the log only in the machine's leader epoch, because the offsets may later belong to other records.
//! After [`Event::Stop`], it may give up on the machine at any time, which only repeats records.

mod commits;
mod trimming;

use std::collections::BTreeSet;
use std::time::Duration;

use ottla_storage::Offset;
use ottla_storage::time::{MonoMillis, WallMillis};

use self::commits::Commits;
use self::trimming::Trimming;
use crate::index::{Index, KeyHash, Turn};
use crate::progress::{Progress, Step};
use crate::settings::Settings;

/// How long a new leader waits for its predecessor to close the progress.
const HANDOVER_WAIT: Duration = Duration::from_secs(3);
const RELOAD_PAUSE: Duration = Duration::from_millis(50);
/// The pause after a delivery that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(500);
const RECORDS_PER_DELIVERY_MAX: usize = 2000;

#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub mono: MonoMillis,
    /// The time that has certainly passed. It can stand still, and it can go back.
    pub expiry: WallMillis,
}

/// The ends of the leader's log. The driver reads them after the clock.
#[derive(Clone, Copy, Debug)]
pub struct LogEnds {
    pub last_stable: Offset,
    pub high_watermark: Offset,
    pub end: Offset,
}

/// A committed record. The records of aborted transactions are left out. The driver does not read
/// past a record whose due time it cannot tell.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    pub offset: Offset,
    /// `None` for a cancellation.
    pub due: Option<WallMillis>,
    /// `None` unless records replace each other.
    pub key: Option<KeyHash>,
}

/// The progress that some leader has committed.
#[derive(Clone, Debug)]
pub struct Stored {
    pub progress: Progress,
    /// Where the epoch of that leader ends in this log, or the log's end if that epoch is a later one.
    pub epoch_end: Offset,
}

#[derive(Clone, Debug)]
pub enum Event {
    /// A time of [`Leader::wake`] has come.
    Tick,
    Loaded(Option<Stored>),
    /// The records from [`Leader::next_to_read`] up to `end`, which is at most the last stable offset.
    Read {
        entries: Vec<Entry>,
        end: Offset,
    },
    Confirmed,
    /// The delivery has ended. The driver may have left out records, for example to limit its bytes.
    Delivered {
        acknowledged: BTreeSet<Offset>,
        /// Whether the target has failed to take the first of the other records.
        has_failed: bool,
    },
    Committed,
    Paused(bool),
    /// An operator gives up on the record at which the last delivery has failed.
    Skip(Offset),
    /// The broker has lost the partition, or is stopping.
    Stop,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Fetch the stored progress.
    Load,
    /// Make sure that no other broker had become the leader by now, by asking the replicas that
    /// could have, or the controller. Only answers to new requests count.
    Confirm,
    /// Copy these records to the target in this order, with `acks=all`.
    Deliver(Vec<Turn>),
    /// Commit this with the leader epoch.
    Commit(Progress),
    /// Delete the records below this offset.
    Trim(Offset),
    /// The machine has stopped, and can be dropped.
    Finish,
}

/// The machine needs [`Event::Tick`] when one of the clocks reaches its time here.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Wake {
    pub mono: Option<MonoMillis>,
    pub expiry: Option<WallMillis>,
}

/// Why records that are due are not delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Obstacle {
    /// An open transaction may hold a cancellation.
    Transaction,
    /// Records that are not replicated yet may hold a cancellation.
    Replication,
    /// The in-sync replicas have not confirmed the leadership.
    Unconfirmed,
    /// The target has not taken the record with this offset.
    Target(Offset),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// `reload_at` is `None` while a load is in flight.
    Loading {
        until: MonoMillis,
        reload_at: Option<MonoMillis>,
    },
    Leading,
    Stopping,
    Stopped,
}

#[derive(Debug)]
struct Round {
    /// What is true once the round is complete.
    goal: Step,
    is_confirmed: bool,
    in_flight: Vec<Turn>,
    /// Records that are due, but lie beyond the round's offset.
    later: Vec<Turn>,
}

/// The record at which the last delivery has failed.
#[derive(Clone, Copy, Debug)]
struct Failure {
    turn: Turn,
    /// The offset of its round.
    below: Offset,
    retry_at: MonoMillis,
}

#[derive(Debug)]
pub struct Leader {
    settings: Settings,
    phase: Phase,
    index: Index,
    read_to: Offset,
    progress: Progress,
    commits: Commits,
    trimming: Trimming,
    round: Option<Round>,
    failure: Option<Failure>,
    wake: Wake,
}

impl Leader {
    pub fn new(settings: Settings, now: MonoMillis, effects: &mut Vec<Effect>) -> Self {
        effects.push(Effect::Load);
        Self {
            settings,
            phase: Phase::Loading {
                until: now.saturating_add(HANDOVER_WAIT),
                reload_at: None,
            },
            index: Index::default(),
            read_to: Offset::ZERO,
            progress: Progress::default(),
            commits: Commits::default(),
            trimming: Trimming::default(),
            round: None,
            failure: None,
            wake: Wake::default(),
        }
    }

    /// Where the driver goes on reading, whenever the last stable offset is higher. If the log starts
    /// later, it reads from there.
    pub fn next_to_read(&self) -> Option<Offset> {
        (self.phase == Phase::Leading).then_some(self.read_to)
    }

    pub const fn wake(&self) -> Wake {
        self.wake
    }

    /// The record at which the last delivery has failed, and which [`Event::Skip`] gives up.
    pub fn refused(&self) -> Option<Offset> {
        self.failure.map(|it| it.turn.offset)
    }

    /// How many of the records that were read still wait.
    pub const fn waiting_count(&self) -> usize {
        self.index.len()
    }

    /// The earliest due time among the waiting records.
    pub fn next_due(&mut self) -> Option<WallMillis> {
        let round = self.round.iter();
        let taken = round.flat_map(|it| it.in_flight.first().into_iter().chain(it.later.first()));
        taken.map(|it| it.due).chain(self.index.next_due()).min()
    }

    /// The first `count` waiting records, or the one with this key. It takes time in proportion to
    /// the index.
    pub fn waiting_records(&self, count: usize, key: Option<KeyHash>) -> Vec<Turn> {
        let round = self.round.iter();
        let taken = round.flat_map(|it| it.in_flight.iter().chain(&it.later));
        self.index.earliest(taken, count, key)
    }

    pub fn obstacle(&self, log: LogEnds) -> Option<Obstacle> {
        match &self.round {
            Some(round) if log.high_watermark < round.goal.below => Some(Obstacle::Replication),
            Some(round) if log.last_stable < round.goal.below => Some(Obstacle::Transaction),
            Some(round) if !round.is_confirmed => Some(Obstacle::Unconfirmed),
            _ => self.refused().map(Obstacle::Target),
        }
    }

    pub fn handle(&mut self, now: Now, log: LogEnds, event: Event, effects: &mut Vec<Effect>) {
        match event {
            Event::Loaded(stored) => self.on_loaded(now.mono, stored),
            Event::Read { entries, end } => self.on_read(&entries, end),
            Event::Confirmed => {
                if let Some(round) = &mut self.round {
                    round.is_confirmed = true;
                }
            }
            Event::Delivered {
                acknowledged,
                has_failed,
            } => self.on_delivered(now.mono, &acknowledged, has_failed),
            Event::Committed => self
                .trimming
                .on_commit(now.mono, self.commits.acknowledge().offset),
            Event::Paused(is_paused) => self.settings.is_paused = is_paused,
            Event::Skip(offset) => self.on_skip(offset),
            // Without an open progress, the leader has delivered nothing. Its successor may not be
            // waiting for it, and a closed progress would then overwrite the successor's open one.
            Event::Stop if self.commits.is_open() => self.phase = Phase::Stopping,
            Event::Stop if self.phase != Phase::Stopped => self.finish(effects),
            Event::Tick | Event::Stop => {}
        }
        self.wake = Wake::default();
        match self.phase {
            Phase::Loading {
                until,
                reload_at: Some(at),
            } if at <= now.mono => {
                self.phase = Phase::Loading {
                    until,
                    reload_at: None,
                };
                effects.push(Effect::Load);
            }
            Phase::Loading { reload_at, .. } => self.wake.mono = reload_at,
            Phase::Leading => self.lead(now, log, effects),
            Phase::Stopping => self.close(now.mono, effects),
            Phase::Stopped => {}
        }
    }

    fn on_loaded(&mut self, now: MonoMillis, stored: Option<Stored>) {
        let Phase::Loading { until, .. } = self.phase else {
            return;
        };
        if let Some(Stored {
            mut progress,
            epoch_end,
        }) = stored
        {
            if progress.is_open && now < until {
                let reload_at = Some(now.saturating_add(RELOAD_PAUSE));
                self.phase = Phase::Loading { until, reload_at };
                return;
            }
            progress.clip(epoch_end);
            self.progress = progress;
        }
        self.progress.is_open = true;
        self.read_to = self.progress.offset;
        self.trimming.on_commit(now, self.progress.offset);
        self.phase = Phase::Leading;
    }

    fn on_read(&mut self, entries: &[Entry], end: Offset) {
        for &Entry { offset, due, key } in entries {
            let waits_until = due.filter(|due| !self.progress.covers(*due, offset));
            if let Some(due) = waits_until {
                self.index.insert(Turn { due, offset }, key);
            } else if let Some(key) = key {
                // A finished record still replaces. It may have been due before the one that it
                // replaced, and then no step covers that one.
                self.index.finish_key(key);
            }
        }
        self.read_to = end;
    }

    fn on_delivered(&mut self, now: MonoMillis, acknowledged: &BTreeSet<Offset>, has_failed: bool) {
        let Some(round) = &mut self.round else {
            return;
        };
        let below = round.goal.below;
        let is_acknowledged = |turn: &Turn| acknowledged.contains(&turn.offset);
        let sent = std::mem::take(&mut round.in_flight);
        // Steps can only describe the records before the first gap.
        if let Some(&last) = sent.iter().take_while(|it| is_acknowledged(it)).last() {
            self.add_steps_up_to(last, below);
        }
        let (delivered, left): (Vec<_>, Vec<_>) = sent.into_iter().partition(is_acknowledged);
        for turn in delivered {
            self.index.finish(turn.offset);
        }
        let retry_at = now.saturating_add(RETRY_PAUSE);
        let failed = left.first().filter(|_| has_failed);
        self.failure = failed.map(|&turn| Failure {
            turn,
            below,
            retry_at,
        });
        // A cancellation can still reach these records, however long the target refuses them.
        self.index.put_back(left);
        if self.failure.is_some() {
            self.end_round();
        }
    }

    fn on_skip(&mut self, offset: Offset) {
        if let Some(Failure { turn, below, .. }) =
            self.failure.take_if(|it| it.turn.offset == offset)
        {
            self.index.finish(offset);
            self.add_steps_up_to(turn, below);
        }
    }

    /// Notes that a round with the offset `below` has finished its records up to and including `last`.
    fn add_steps_up_to(&mut self, last: Turn, below: Offset) {
        let due_by = last.due.saturating_sub(Duration::from_millis(1));
        self.progress.add(Step { due_by, below });
        self.progress.add(Step {
            due_by: last.due,
            below: last.offset.next(),
        });
    }

    fn lead(&mut self, now: Now, log: LogEnds, effects: &mut Vec<Effect>) {
        if !self.settings.is_paused {
            self.continue_round(now.expiry, effects);
            if self.round.is_none() {
                self.begin_round_if_due(now, log, effects);
            }
        }
        self.advance_progress();
        match self.commits.next_at(&self.progress) {
            Some(at) if at <= now.mono => self.commit(now.mono, effects),
            at => self.wake_at(at),
        }
        effects.extend(self.trimming.take_due(now.mono).map(Effect::Trim));
        self.wake_at(self.trimming.next_at());
    }

    fn begin_round_if_due(&mut self, now: Now, log: LogEnds, effects: &mut Vec<Effect>) {
        if let Some(failure) = self.failure.filter(|it| now.mono < it.retry_at) {
            return self.wake_at(Some(failure.retry_at));
        }
        let next_due = self.index.next_due();
        if next_due.is_none_or(|due| now.expiry < due) {
            self.failure = None;
            self.wake.expiry = next_due;
            return;
        }
        let replaces = self.settings.replaces;
        let below = if replaces { log.end } else { log.last_stable };
        effects.extend(replaces.then_some(Effect::Confirm));
        self.round = Some(Round {
            goal: Step {
                due_by: now.expiry,
                below,
            },
            is_confirmed: !replaces,
            in_flight: Vec::new(),
            later: Vec::new(),
        });
        self.continue_round(now.expiry, effects);
        if self.round.is_none() {
            self.wake_at(Some(now.mono));
        }
    }

    /// Sends the round's next records, or completes it.
    fn continue_round(&mut self, expiry: WallMillis, effects: &mut Vec<Effect>) {
        let Some(round) = &mut self.round else {
            return;
        };
        let is_ready =
            round.is_confirmed && self.read_to >= round.goal.below && self.commits.is_open();
        if !is_ready || !round.in_flight.is_empty() {
            return;
        }
        // The clock may have gone back while the round was waiting.
        round.goal.due_by = round.goal.due_by.min(expiry);
        while round.in_flight.len() < RECORDS_PER_DELIVERY_MAX
            && let Some(turn) = self.index.take(round.goal.due_by)
        {
            if turn.offset < round.goal.below {
                round.in_flight.push(turn);
            } else {
                round.later.push(turn);
            }
        }
        if round.in_flight.is_empty() {
            self.progress.add(round.goal);
            self.end_round();
        } else {
            effects.push(Effect::Deliver(round.in_flight.clone()));
        }
    }

    fn end_round(&mut self) {
        if let Some(round) = self.round.take() {
            self.index.put_back(round.later);
        }
    }

    /// Waits for the delivery and the commit in flight, and then closes the progress.
    fn close(&mut self, now: MonoMillis, effects: &mut Vec<Effect>) {
        let is_delivering = self
            .round
            .as_ref()
            .is_some_and(|it| !it.in_flight.is_empty());
        if is_delivering || self.commits.is_in_flight() {
            return;
        }
        if self.commits.is_open() {
            self.advance_progress();
            self.progress.is_open = false;
            self.commit(now, effects);
        } else {
            self.finish(effects);
        }
    }

    fn finish(&mut self, effects: &mut Vec<Effect>) {
        self.phase = Phase::Stopped;
        effects.push(Effect::Finish);
    }

    fn advance_progress(&mut self) {
        self.progress
            .advance_to(self.index.lowest_offset().unwrap_or(self.read_to));
    }

    fn commit(&mut self, now: MonoMillis, effects: &mut Vec<Effect>) {
        self.commits.begin(now, self.progress.clone());
        effects.push(Effect::Commit(self.progress.clone()));
    }

    fn wake_at(&mut self, at: Option<MonoMillis>) {
        self.wake.mono = self.wake.mono.into_iter().chain(at).min();
    }
}

#[cfg(test)]
mod tests;
