//! One mirrored partition that this broker leads: it carries out the verdicts of [`Progress`], and reports its state.

mod tier;
mod transactions;

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::mirror::{OffsetRange, PartitionState, PartitionStatus};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LeaderEpoch, Offset};

use super::feed::Feed;
use super::partition::{ADDED_LATER, TopicPartition};
use super::progress::{Fork, Log, Progress, Rules, Verdict, unusable};
use super::status::{PartitionReport, Producers, Scope};
use crate::broker::Broker;
use crate::clock;
use crate::config::TopicConfig;
use crate::metadata::mirror::{Mirror, MirrorState, MirroredTopic, OpenTransaction, Phase};
use crate::replica::Replica;
use crate::replica::mirrored::{NotTaken, Step};
use crate::replica::view::{Led, View};
use crate::wire::Uuid;

/// With this many bytes above the high watermark, the next fetch waits. Otherwise the followers would fall out of the ISR.
const UNREPLICATED_BYTES_MAX: usize = 1 << 20;
/// After this long without an append, the status names the wait for the followers or for the source's records.
const STANDSTILL_MS_MAX: i64 = 10_000;
/// A source answers twice a second. After this long without an answer, a lag of 0 is no longer believed.
const SILENCE_MS_MAX: u64 = 3000;
/// A wait that lasts this long is a problem. A failover of Kafka takes about half of it.
const STALLED_AFTER: Duration = Duration::from_secs(20);

/// Where the partition is fetched.
#[derive(Clone)]
pub(super) struct Route {
    pub(super) feed: Rc<Feed>,
    pub(super) topic_id: Uuid,
    pub(super) leader_epoch: LeaderEpoch,
}

pub(super) struct Lane {
    broker: Arc<Broker>,
    pub(super) replica: Arc<Replica>,
    pub(super) progress: RefCell<Progress>,
    pub(super) state: RefCell<Arc<MirroredTopic>>,
    /// The local leader epoch that belongs to `state`.
    pub(super) leader_epoch: Cell<LeaderEpoch>,
    is_paused: Cell<bool>,
    route: RefCell<Option<Route>>,
    /// Whether the source would have told the feed of a new high watermark.
    is_watched: Cell<bool>,
    wait: RefCell<Option<String>>,
    /// The reason to stop, until the metadata have it.
    stop: RefCell<Option<String>>,
    /// Why the last step could not be written.
    disk_fault: RefCell<Option<String>>,
    /// The last offsets that the source deleted before they were copied.
    missed: Cell<Option<(i64, i64)>>,
    unreplicated_bytes: Cell<usize>,
    appended_at: Cell<WallMillis>,
    began_at: WallMillis,
    /// Since when every report has found the partition waiting, without an append in between.
    waiting_since: Cell<Option<MonoMillis>>,
    tier: RefCell<tier::Tier>,
}

impl Lane {
    pub(super) fn new(
        broker: Arc<Broker>,
        replica: Arc<Replica>,
        state: Arc<MirroredTopic>,
    ) -> Self {
        let now = clock::wall();
        Self {
            broker,
            replica,
            progress: RefCell::default(),
            state: RefCell::new(state),
            leader_epoch: Cell::new(LeaderEpoch::ZERO),
            is_paused: Cell::new(false),
            route: RefCell::default(),
            is_watched: Cell::new(false),
            wait: RefCell::default(),
            stop: RefCell::default(),
            disk_fault: RefCell::default(),
            missed: Cell::default(),
            unreplicated_bytes: Cell::new(0),
            appended_at: Cell::new(now),
            began_at: now,
            waiting_since: Cell::default(),
            tier: RefCell::default(),
        }
    }

    pub(super) fn index(&self) -> i32 {
        self.replica.key().partition.get()
    }

    pub(super) fn name(&self) -> TopicPartition {
        TopicPartition::new(self.replica.topic(), self.replica.key().partition)
    }

    /// Takes over what the metadata say.
    pub(super) fn follow(
        &self,
        mirror: &Mirror,
        state: &Arc<MirroredTopic>,
        config: &TopicConfig,
        leader_epoch: LeaderEpoch,
    ) {
        let own =
            |ends: &[i64]| Offset::from_wire(*ends.get(self.replica.key().partition.position())?);
        let rules = Rules {
            tombstones_last: config.cleanup.compact.then_some(config.delete_retention),
            allows_missed_deletes: mirror.options.allow_missed_deletes,
            fork: state.reversal.as_ref().map(|it| Fork {
                shared_end: own(&it.shared_ends).unwrap_or(ADDED_LATER),
                own_end: own(&it.own_ends),
                first_epoch: it.first_epoch,
            }),
        };
        {
            let mut progress = self.progress.borrow_mut();
            if state.stop_of(self.index()).is_some()
                || rules.allows_missed_deletes != progress.rules.allows_missed_deletes
            {
                self.stop.take();
            }
            if rules.tombstones_last != progress.rules.tombstones_last {
                progress.source_tombstones_last = None;
            }
            progress.rules = rules;
            progress.safe_since = progress
                .safe_since
                .max(Some(WallMillis::from_millis(state.complete_at)));
        }
        self.tier.borrow_mut().configure(config);
        self.state.replace(state.clone());
        self.is_paused.set(mirror.state == MirrorState::Paused);
        if self.leader_epoch.replace(leader_epoch) != leader_epoch || !self.is_active() {
            self.set_route(None);
        }
    }

    /// Why the partition is not copied at all, if it is not.
    fn rest(&self) -> Option<(PartitionState, Option<String>)> {
        let state = self.state.borrow();
        let stop = state
            .stop_of(self.index())
            .map(str::to_owned)
            .or_else(|| self.stop.borrow().clone());
        if state.phase != Phase::Following {
            let way_out = "if no `ottla mirror promote` is running, it was interrupted: run it again, or run `ottla mirror resume`";
            Some((PartitionState::Promoting, Some(way_out.to_owned())))
        } else if stop.is_some() {
            Some((PartitionState::Stopped, stop))
        } else {
            self.is_paused
                .get()
                .then_some((PartitionState::Paused, None))
        }
    }

    pub(super) fn is_active(&self) -> bool {
        self.rest().is_none()
    }

    /// Only an active lane has a route.
    pub(super) fn route(&self) -> Option<Route> {
        self.route.borrow().clone()
    }

    pub(super) fn set_route(&self, route: Option<Route>) {
        self.set_watched(false);
        if route.is_none() {
            self.wait
                .borrow_mut()
                .get_or_insert_with(|| "the mirror is connecting to the source".to_owned());
        }
        for route in self.route.replace(route.clone()).into_iter().chain(route) {
            route.feed.look_at(self.replica.key());
        }
    }

    /// Leaves the feed until the source's metadata have been read again.
    pub(super) fn wait(&self, reason: String) {
        self.wait.replace(Some(reason));
        self.set_route(None);
    }

    pub(super) fn stop(&self, reason: String) {
        tracing::error!(topic = %self.replica.topic(), partition = self.index(), "the mirror has stopped: {reason}");
        self.stop.replace(Some(reason));
        self.set_route(None);
    }

    pub(super) fn is_watched(&self) -> bool {
        self.is_watched.get()
    }

    pub(super) fn set_watched(&self, is_watched: bool) {
        self.note_silence();
        self.is_watched.set(is_watched);
        if is_watched {
            self.wait.take();
        }
    }

    /// A fetch session says nothing about an idle partition, and that silence confirms its start and its end.
    fn note_silence(&self) {
        let end = self.progress.borrow().source_end();
        if let Some((route, end)) = self.route().zip(end).filter(|_| self.is_watched.get()) {
            let start = self.progress.borrow().seen_start();
            self.saw(route.feed.answered_at.get(), start, end);
        }
    }

    pub(super) fn saw(&self, at: WallMillis, source_start: Option<Offset>, source_end: Offset) {
        if let Some((_, log)) = self.led() {
            let mut progress = self.progress.borrow_mut();
            // After a recovery of the quorum, the store may have a start that the metadata lack.
            progress.saw_start(source_start.filter(|_| !self.doubts_remote_log()), &log);
            progress.saw(at, source_end, &log);
        }
    }

    /// The partition, once its log is open and it leads in the lane's epoch.
    pub(super) fn led(&self) -> Option<(Led, Log)> {
        self.replica.ask_open();
        let View::Led(led) = &**self.replica.view() else {
            return None;
        };
        let remote = self.broker.remote.log(self.replica.key());
        let remote_end = remote.and_then(|it| Offset::from_wire(it.end));
        // A log that has begun anew at the end of the remote log has no epoch by which the source could compare it.
        let uploaded_epoch = remote
            .filter(|_| remote_end == Some(led.log.log_end()))
            .and_then(|it| LeaderEpoch::from_wire(it.last_epoch));
        let log = Log {
            start: self.broker.remote.log_start(self.replica.key(), &led.log),
            high_watermark: led.high_watermark(),
            end: led.log.log_end(),
            has_open_transaction: led.log.last_stable_offset(led.log.log_end()) < led.log.log_end(),
            last_epoch: led.log.last_epoch().or(uploaded_epoch),
            remote_end: self
                .replica
                .is_tiered()
                .then(|| remote_end.unwrap_or_default()),
        };
        (led.state.leader_epoch == self.leader_epoch.get()).then(|| (led.clone(), log))
    }

    pub(super) fn is_behind(&self) -> bool {
        self.led()
            .is_some_and(|(_, log)| self.progress.borrow().source_end() > Some(log.end))
    }

    pub(super) fn awaits_followers(&self, log: &Log) -> bool {
        log.high_watermark < log.end && self.unreplicated_bytes.get() >= UNREPLICATED_BYTES_MAX
    }

    /// Carries out a verdict about `log`. Returns whether the log has changed.
    pub(super) async fn obey(&self, log: &Log, verdict: Verdict) -> bool {
        let Some(step) = verdict.map_err(|reason| self.stop(reason)).ok().flatten() else {
            return false;
        };
        // T1: the metadata get a new start before the local log does.
        if let Step::StartAt(start) = step
            && self.record_start(log, start)
        {
            return false;
        }
        let taken = self
            .replica
            .mirror(self.leader_epoch.get(), log.end, step.clone())
            .await;
        let (topic, partition) = (self.replica.topic(), self.index());
        self.disk_fault.take();
        match (&taken, step) {
            (Ok(()), Step::Append(records)) => {
                let before = if log.high_watermark < log.end {
                    self.unreplicated_bytes.get()
                } else {
                    0
                };
                self.unreplicated_bytes.set(before + records.len());
                self.tier.borrow_mut().appended(records.len());
                self.appended_at.set(clock::wall());
                self.waiting_since.take();
            }
            (Ok(()), Step::StartAt(start)) if start > log.end && log.end > Offset::ZERO => {
                self.missed.set(Some((log.end.get(), start.get() - 1)));
                tracing::warn!(%topic, partition, from = %log.end, before = %start, "the source \
                    has deleted records before the mirror could copy them");
            }
            (Err(NotTaken::Disk(cause)), _) => {
                self.disk_fault.replace(Some(cause.clone()));
                self.wait(format!("the local leader cannot write: {cause}"));
            }
            (Err(NotTaken::Invalid(cause)), _) => self.stop(unusable(log.end, cause)),
            (Ok(()) | Err(NotTaken::Outdated), _) => {}
        }
        taken.is_ok()
    }

    pub(super) async fn report(&self, scope: Scope) -> PartitionReport {
        self.note_silence();
        let (led, log) = self.led().unzip();
        let mut report = PartitionReport {
            topic: self.replica.topic().to_string(),
            status: self.status(led.as_ref(), log.as_ref()),
            topic_id: self.replica.key().topic.to_bytes(),
            leader_epoch: self.leader_epoch.get().get(),
            // The common start is known once every in-sync follower has compared its log with the leader's.
            is_settled: led.is_some_and(|it| {
                it.high_watermark() == it.log.log_end() && it.state.common_start < Offset::MAX
            }),
            new_stop: self.stop.borrow().clone(),
            safe_since: self.progress.borrow().safe_since.map(WallMillis::as_millis),
            disk_fault: self.disk_fault.borrow().clone(),
            missed: self.missed.get(),
            producers: None,
        };
        if scope == Scope::Producers {
            report.producers = self.producers().await;
        }
        report
    }

    /// Why the copy does not advance.
    fn obstacle(&self, now: WallMillis, log: &Log) -> Option<String> {
        let is_overdue =
            |at: WallMillis| at.millis_since(self.appended_at.get()) > STANDSTILL_MS_MAX;
        if log.high_watermark < log.end && is_overdue(now) {
            return Some("the local replicas have not confirmed the last records: run `ottla cluster health`".to_owned());
        }
        if self.is_watched()
            && self.is_behind()
            && self
                .route()
                .is_some_and(|it| is_overdue(it.feed.had_room_at.get()))
        {
            return Some("the source has further records but does not send them: if they are tiered, check its object store".to_owned());
        }
        self.store_fault(log).or_else(|| self.wait.borrow().clone())
    }

    fn missing(&self, led: &Led, log: &Log) -> Vec<OffsetRange> {
        // The leader uploads a lost object again if it still has the records.
        let lost = self.broker.remote.lost.load();
        let lost = lost
            .get(&self.replica.key())
            .into_iter()
            .flatten()
            .map(|it| it.start..it.end.min(led.log.log_start()));
        let missing = self
            .progress
            .borrow()
            .missing(log, lost.chain(led.log.holes()));
        let ranges = missing.iter().map(|it| OffsetRange {
            partition: self.index(),
            start: it.start.get(),
            end: it.end.get(),
        });
        ranges.collect()
    }

    fn status(&self, led: Option<&Led>, log: Option<&Log>) -> PartitionStatus {
        let (now, progress) = (clock::wall(), self.progress.borrow());
        let lag = progress
            .source_end()
            .zip(log)
            .map(|(end, log)| end.since(log.high_watermark).unwrap_or(0));
        let age = now
            .millis_since(progress.complete_at.unwrap_or(self.began_at))
            .max(0)
            .unsigned_abs();
        let wait = match log {
            None => Some("the local log is not open yet".to_owned()),
            Some(_) if led.is_some_and(|it| it.log.is_suspect() || it.log.holes().next().is_some()) => {
Some("the local log is damaged: if `ottla log repair` shows no progress, delete the local topic to copy it again".to_owned())
}
Some(log) => self.obstacle(now, log).or_else(|| {
                (lag == Some(0) && age > SILENCE_MS_MAX)
                    .then(|| "the source has not confirmed its end offset for a few seconds".to_owned())
            }),
        };
        let active = if wait.is_some() {
            PartitionState::Waiting
        } else {
            PartitionState::Mirroring
        };
        let (state, reason) = self.rest().unwrap_or((active, wait));
        let is_waiting = matches!(state, PartitionState::Waiting | PartitionState::Promoting);
        let since = is_waiting.then(|| self.waiting_since.get().unwrap_or_else(clock::mono));
        self.waiting_since.set(since);

        PartitionStatus {
            partition: self.index(),
            state,
            reason,
            stalled: since.is_some_and(|it| clock::mono().since(it) >= STALLED_AFTER),
            start_offset: log.map(|it| it.start.get()),
            end_offset: log.map(|it| it.high_watermark.get()),
            source_start_offset: progress.seen_start().map(Offset::get),
            missing: led
                .zip(log)
                .map(|(led, log)| self.missing(led, log))
                .unwrap_or_default(),
            source_end_offset: progress.source_end().map(Offset::get),
            lag,
            lag_ms: Some(if lag == Some(0) && state == PartitionState::Mirroring {
                0
            } else {
                age
            }),
        }
    }

    async fn producers(&self) -> Option<Producers> {
        let all = self.replica.producers().await?;
        let open = all.iter().filter_map(|(id, entry)| {
            Some(OpenTransaction {
                partition: self.index(),
                producer_id: id.get(),
                producer_epoch: entry.epoch()?.get(),
                coordinator_epoch: entry.coordinator_epoch(),
                first_offset: entry.txn_first_offset()?.get(),
            })
        });
        // No cluster counts that far, but a client can put any id into its batches.
        let highest_id = all
            .iter()
            .map(|(id, _)| id.get())
            .filter(|id| *id < i64::MAX / 2)
            .max();
        let ended = all
            .iter()
            .filter(|(_, entry)| entry.coordinator_epoch() >= 0);
        Some(Producers {
            open: open.collect(),
            ended: ended
                .map(|(id, entry)| (id.get(), entry.last_timestamp().as_millis()))
                .collect(),
            highest_id: highest_id.unwrap_or(0),
        })
    }
}
