//! A lane is one mirrored partition that this broker leads. It applies the verdicts of `Progress`
//! to the log, and reports the partition's state.

mod state;
mod tiering;
mod transactions;

pub(crate) use state::{Assignment, Stage};

use std::cell::{RefCell, RefMut};
use std::rc::Rc;
use std::sync::Arc;

use ottla_broker::Broker;
use ottla_client::mirror::OffsetRange;
use ottla_config::TopicConfig;
use ottla_metadata::mirror::OpenTransaction;
use ottla_replica::Replica;
use ottla_replica::mirrored::{NotTaken, Step};
use ottla_replica::view::{Led, View};
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::clock;
use ottla_wire::Uuid;

use super::contradiction::Contradiction;
use super::feed::Feed;
use super::progress::{Log, Rules, Verdict, unusable};
use crate::partition::TopicPartition;
use crate::status::{PartitionReport, Producers, Scope};
use state::{Observed, State};

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_mirror::lane";

/// The feed that fetches the partition, with the topic id and the leader epoch at the source.
#[derive(Clone)]
pub(crate) struct Route {
    pub(crate) feed: Rc<Feed>,
    pub(crate) topic_id: Uuid,
    pub(crate) leader_epoch: LeaderEpoch,
}

pub(crate) struct Lane {
    broker: Arc<Broker>,
    pub(crate) replica: Arc<Replica>,
    state: RefCell<State>,
    route: RefCell<Option<Route>>,
    tiering_calls: RefCell<tiering::TieringCalls>,
}

impl Lane {
    pub(crate) fn new(broker: Arc<Broker>, replica: Arc<Replica>, assignment: Assignment) -> Self {
        let state = State::new(clock::wall(), replica.key().partition, assignment);
        Self {
            broker,
            replica,
            state: RefCell::new(state),
            route: RefCell::default(),
            tiering_calls: RefCell::default(),
        }
    }

    /// The result must be dropped before the next call of any method of the lane.
    pub(crate) fn state(&self) -> RefMut<'_, State> {
        self.state.borrow_mut()
    }

    pub(crate) fn stage(&self) -> Stage {
        self.state().stage
    }

    pub(crate) fn leader_epoch(&self) -> LeaderEpoch {
        self.state().assignment.leader_epoch
    }

    pub(crate) fn index(&self) -> i32 {
        self.replica.key().partition.get()
    }

    pub(crate) fn name(&self) -> TopicPartition {
        TopicPartition::new(self.replica.topic(), self.replica.key().partition)
    }

    /// Applies the current metadata to the lane.
    pub(crate) fn follow(&self, assignment: Assignment, rules: Rules, config: &TopicConfig) {
        self.tiering_calls.borrow_mut().configure(config);
        let must_leave = self.state().follow(assignment, rules);
        if must_leave {
            self.set_route(None);
        }
    }

    pub(crate) fn is_active(&self) -> bool {
        self.state().is_active()
    }

    pub(crate) fn is_halted(&self) -> bool {
        self.state().is_halted()
    }

    /// Only an active lane has a route.
    pub(crate) fn route(&self) -> Option<Route> {
        self.route.borrow().clone()
    }

    pub(crate) fn set_route(&self, route: Option<Route>) {
        self.note_unchanged_offsets();
        self.state().disconnect();
        for route in self.route.replace(route.clone()).into_iter().chain(route) {
            route.feed.notify_changed(self.replica.key());
        }
    }

    /// Removes the lane from its feed until the copier has read the source's metadata again.
    pub(crate) fn wait(&self, reason: String) {
        self.state().wait = Some(reason);
        self.set_route(None);
    }

    pub(crate) fn stop(&self, reason: String) {
        tracing::error!(
            target: LOG_TARGET,
            topic = %self.replica.topic(),
            partition = self.index(),
            "the mirror has stopped: {reason}"
        );
        self.state().stop = Some(reason);
        self.set_route(None);
    }

    pub(crate) fn contradict(&self, contradiction: Contradiction, details: &str) {
        let is_standby = self.state().progress.rules.is_standby;
        self.stop(contradiction.reason(details, is_standby));
    }

    /// Records that the comparison has found no contradiction. If the mirror is halted, the lane
    /// then becomes inactive.
    pub(crate) fn agree(&self) {
        self.state().agree();
        if !self.is_active() {
            self.set_route(None);
        }
    }

    pub(crate) fn set_watched(&self, is_watched: bool) {
        self.note_unchanged_offsets();
        self.state().set_watched(is_watched);
    }

    /// A fetch session omits idle partitions from its responses, so the last response confirms that
    /// the source's start and end offsets are unchanged.
    fn note_unchanged_offsets(&self) {
        if self.stage() != Stage::Watched {
            return;
        }
        let start = self.state().progress.seen_start();
        let end = self.state().progress.source_end();
        if let Some((route, end)) = self.route().zip(end) {
            self.saw(route.feed.answered_at.get(), start, end);
        }
    }

    pub(crate) fn saw(&self, at: WallMillis, source_start: Option<Offset>, source_end: Offset) {
        if let Some((_, log)) = self.led() {
            let progress = &mut self.state().progress;
            // After a recovery of the quorum, the object store may have a log start that the
            // metadata lack, so do not compare the starts.
            progress.saw_start(source_start.filter(|_| !self.doubts_remote_log()), &log);
            progress.saw(at, source_end, &log);
        }
    }

    /// Returns the partition's state, if its log is open and this broker leads it in the lane's
    /// leader epoch.
    pub(crate) fn led(&self) -> Option<(Led, Log)> {
        self.replica.ask_open();
        let View::Led(led) = &**self.replica.view() else {
            return None;
        };
        let remote = self.broker.remote.log(self.replica.key());
        let remote_end = remote.and_then(|it| Offset::from_wire(it.end));
        // A log that was restarted at the end of the remote log has no local epoch. Use the last
        // uploaded epoch, so that the source can check for divergence.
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
        (led.state.leader_epoch == self.leader_epoch()).then(|| (led.clone(), log))
    }

    pub(crate) fn is_behind(&self) -> bool {
        self.led()
            .is_some_and(|(_, log)| self.state().progress.source_end() > Some(log.end))
    }

    /// Carries out a verdict about `log`. Returns whether the log has changed.
    pub(crate) async fn carry_out(&self, log: &Log, verdict: Verdict) -> bool {
        let Some(step) = verdict.map_err(|reason| self.stop(reason)).ok().flatten() else {
            return false;
        };
        if self.is_halted() {
            self.agree();
            return false;
        }
        // T1: a new log start is stored in the metadata before it is applied to the local log.
        if let Step::StartAt(start) = step
            && self.record_start(log, start)
        {
            return false;
        }
        let taken = self
            .replica
            .mirror(self.leader_epoch(), log.end, step.clone())
            .await;
        let topic = self.replica.topic();
        let partition = self.index();
        self.state().disk_fault = None;
        match (&taken, step) {
            (Ok(()), Step::Append(records)) => {
                self.state().appended(clock::wall(), log, records.len());
                self.tiering_calls.borrow_mut().appended(records.len());
            }
            (Ok(()), Step::StartAt(start)) if start > log.end && log.end > Offset::ZERO => {
                self.state().missed = Some((log.end, start.saturating_sub(1)));
                tracing::warn!(
                    target: LOG_TARGET,
                    %topic,
                    partition,
                    from = %log.end,
                    before = %start,
                    "the source has deleted records before the mirror could copy them"
                );
            }
            (Err(NotTaken::Disk(cause)), _) => {
                self.state().disk_fault = Some(cause.clone());
                self.wait(format!("the local leader cannot write: {cause}"));
            }
            (Err(NotTaken::Invalid(cause)), _) => self.stop(unusable(log.end, cause)),
            (Ok(()) | Err(NotTaken::Outdated), _) => {}
        }
        taken.is_ok()
    }

    pub(crate) async fn report(&self, scope: Scope) -> PartitionReport {
        let mut report = self.report_now();
        if scope == Scope::Producers {
            report.producers = self.producers().await;
        }
        report
    }

    fn report_now(&self) -> PartitionReport {
        self.note_unchanged_offsets();
        let led = self.led();
        let seen = self.observed(led.as_ref());
        let leader_epoch = self.leader_epoch();
        let mut state = self.state();
        state.observe(&seen);
        // The common start is known once every in-sync follower has compared its log with the
        // leader's. A cut makes it unknown again.
        let agreed = led
            .filter(|(led, _)| led.state.common_start < Offset::MAX)
            .map(|(_, log)| log);
        PartitionReport {
            topic: self.replica.topic().to_string(),
            status: state.status(&seen),
            topic_id: self.replica.key().topic.to_bytes(),
            leader_epoch: leader_epoch.get(),
            is_settled: agreed.is_some_and(|log| log.high_watermark == log.end),
            is_past_reversal: state.has_agreed()
                && agreed.is_some_and(|log| state.progress.is_past_fork(&log)),
            new_stop: state.stop.clone(),
            safe_since: state.progress.safe_since.map(WallMillis::as_millis),
            disk_fault: state.disk_fault.clone(),
            missed: state.missed.map(|(first, last)| (first.get(), last.get())),
            producers: None,
        }
    }

    fn observed(&self, led: Option<&(Led, Log)>) -> Observed {
        let now = clock::wall();
        let feed = self.route().map(|it| it.feed);
        let mut seen = Observed {
            now,
            mono: clock::mono(),
            log: None,
            is_damaged: false,
            store_fault: None,
            had_room_at: feed.as_ref().map(|it| it.had_room_at.get()),
            held_back_until: feed.map(|it| it.busy_until.get()),
            missing: Vec::new(),
        };
        if let Some((led, log)) = led {
            seen.log = Some(*log);
            seen.is_damaged = led.log.is_suspect() || led.log.holes().next().is_some();
            seen.store_fault = self.store_fault(log);
            seen.missing = self.missing(led, log);
            if self.is_ahead_of_uploads(&self.tiering_calls.borrow(), log) {
                seen.held_back_until = Some(now);
            }
        }
        seen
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
            .state()
            .progress
            .missing(log, lost.chain(led.log.holes()));
        let ranges = missing.iter().map(|it| OffsetRange {
            partition: self.index(),
            start: it.start.get(),
            end: it.end.get(),
        });
        ranges.collect()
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
        // Ignore huge ids. No cluster allocates that many, but a client can put any id into its
        // batches.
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
