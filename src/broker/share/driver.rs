//! The background task for one share group and partition. The task loads the group's progress,
//! expires record locks and retry delays, writes dead letters, and saves changes of the delivery
//! state with the group's coordinator.
//!
//! Only one save runs at a time. All changes made during a save go into the next save.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use ottla_config::share::OffsetReset;
use ottla_coordinator::group::share::StoreShare;
use ottla_coordinator::share::{Claim, Progress, Stored, Window};
use ottla_metadata::BrokerEpoch;
use ottla_replica::view::View;
use ottla_security::shortened;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::problems::{Code, Problem, Reporter};
use ottla_telemetry::{clock, steps};
use ottla_wire::error_code::ErrorCode;
use tokio::sync::Notify;

use super::partition::SharePartition;
use super::{Refusal, dead_letters, log, store, warnings};
use crate::request::context::Context;
use crate::request::partitions;

/// Each consecutive failure adds this much to the retry pause, for up to [`RETRY_PAUSE_STEPS_MAX`]
/// failures.
const RETRY_PAUSE_STEP: Duration = Duration::from_millis(20);
const RETRY_PAUSE_STEPS_MAX: u32 = 25;

const RESTORE_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// After a save, changes made through `update_and_request_delayed_save` wait for up to this long,
/// so that they share the next save.
const SAVE_LINGER: Duration = Duration::from_millis(10);

struct Driver {
    cx: Context,
    share_partition: Arc<SharePartition>,
    failure_count: u32,
    reporter: Reporter,
    /// The partition's latest offset when the task first tried to load the group's progress. A new
    /// group that resets to `latest` starts at this offset, however long loading takes.
    latest: Option<Offset>,
    /// The error that fetches get after the task has ended, if any.
    refusal: Option<Refusal>,
}

/// Starts the share partition's background task on the current thread. The task runs with the
/// node's own principal, and may outlive the connection of `cx`.
pub(super) fn spawn(cx: &Context, share_partition: Arc<SharePartition>) {
    let cx = Context::for_internal_request(cx.broker.clone(), cx.core.clone(), cx.api);
    let driver = Driver {
        reporter: cx.broker.problem_list().reporter(),
        cx,
        share_partition,
        failure_count: 0,
        latest: None,
        refusal: None,
    };
    tokio::task::spawn_local(steps::timed(
        "the upkeep of a share partition",
        driver.run(),
    ));
}

impl Driver {
    async fn run(mut self) {
        let cx = self.cx.clone();
        let share_partition = self.share_partition.clone();
        let _watching = share_partition.replica.watch(share_partition.clone());
        if !self.await_topic_restore().await {
            self.refusal = Some(ErrorCode::NotLeaderOrFollower.into());
            return;
        }
        let epoch = loop {
            self.refusal = Some(match self.load_progress().await {
                Ok(epoch) => break epoch,
                Err(ErrorCode::GroupIdNotFound) => {
                    let message = "No share group with this id subscribes to the topic. Join the group before fetching.";
                    Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
                }
                Err(ErrorCode::FencedStateEpoch) => ErrorCode::NotLeaderOrFollower.into(),
                Err(code @ (ErrorCode::NotLeaderOrFollower | ErrorCode::KafkaStorageError)) => {
                    code.into()
                }
                Err(code)
                    if self.back_off_after_failure(code).await
                        && self.is_still_leader(None)
                        && !share_partition.stop_if_unused(false) =>
                {
                    continue;
                }
                Err(_) => ErrorCode::NotLeaderOrFollower.into(),
            });
            return;
        };
        self.reporter.clear();
        let letters_pending = Notify::new();
        tokio::select! {
            () = self.maintain_delivery_state(epoch, &letters_pending) => {}
            () = dead_letters::run_writer(&cx, &share_partition, &letters_pending) => {}
        }
    }

    /// Waits while the topic is being restored from a backup. If the group's progress were loaded
    /// earlier, it would be truncated to the end of the incomplete log.
    ///
    /// Returns `false` if the task must stop instead, for example because this broker no longer
    /// leads the partition.
    async fn await_topic_restore(&self) -> bool {
        let broker = &self.cx.broker;
        let topic = self.share_partition.replica.key().topic;
        while broker.metadata.load().is_restoring(topic) {
            let is_leader = self.epoch_if_leader().is_some();
            if !is_leader
                || broker.purgatory.is_closed()
                || self.share_partition.stop_if_unused(false)
            {
                return false;
            }
            tokio::time::sleep(RESTORE_POLL_INTERVAL).await;
        }
        true
    }

    async fn load_progress(&mut self) -> Result<LeaderEpoch, ErrorCode> {
        let cx = &self.cx;
        let replica = &self.share_partition.replica;
        let epoch = self
            .epoch_if_leader()
            .ok_or(ErrorCode::NotLeaderOrFollower)?;
        let first = partitions::await_leader_view(cx, replica, epoch).await?;
        let epoch = first.state.leader_epoch;
        // A new leader's high watermark may lag behind the previous leader's, so use at least the
        // first offset of this leader epoch.
        let end = first.high_watermark().max(first.state.epoch_start);
        let latest = *self.latest.get_or_insert(end);
        let claim = Claim {
            leader_epoch: epoch.get(),
            broker_epoch: BrokerEpoch::to_wire(cx.broker.epoch()),
            serial: cx.broker.shares.load_serial.fetch_add(1, Ordering::Relaxed) + 1,
        };
        let progress = if let Some(progress) = self
            .load_or_save_progress(Stored::load(claim))
            .await?
            .progress
        {
            progress
        } else {
            let reset = OffsetReset::of(
                cx.broker
                    .metadata
                    .load()
                    .group_overrides(self.share_partition.group.as_str()),
            );
            Progress::at(
                log::initial_offset(
                    cx,
                    replica,
                    &first,
                    latest,
                    reset.unwrap_or(OffsetReset::Latest),
                )
                .await?,
            )
        };
        // Take a fresh view of the log. The progress that was just loaded may refer to records that
        // were appended after the view `first` was taken.
        let led = partitions::await_leader_view(cx, replica, epoch).await?;
        let mut window = Window::new(
            claim,
            &progress,
            log::end_of_epoch(&led, progress.log_epoch),
        );
        if progress.log_epoch < 0 {
            // Save the group's initial offset at once. Otherwise the next leader could choose a
            // later offset, and skip the records in between.
            window.touch();
        }
        if let Some(state) = window.next_save() {
            window.saved(state.revision);
            self.load_or_save_progress(state).await?;
        }
        self.share_partition.start_serving(epoch, window);
        Ok(epoch)
    }

    /// Keeps expiring locks and saving the changes.
    async fn maintain_delivery_state(&mut self, epoch: LeaderEpoch, letters_pending: &Notify) {
        let share_partition = self.share_partition.clone();
        let mut linger_end = None;
        // Stop expiring locks once the cluster is read-only. Members cannot acknowledge records
        // then, so each expired lock would be wrongly counted as a failed delivery.
        while self.cx.broker.metadata.load().read_only().is_none() {
            let now = clock::mono();
            linger_end = linger_end.filter(|end| now < *end);
            share_partition
                .is_lingering
                .store(linger_end.is_some(), Ordering::SeqCst);
            let rules = super::rules_of_group(&self.cx.broker, &share_partition.group);
            share_partition.set_share_rules(rules);
            let mut overdue = None;
            let mut dropped = Vec::new();
            let due = share_partition.update_delivery_state(|window, _| {
                overdue = window.overdue(now);
                window.expire(now, &rules);
                match window.dead_letters().1 {
                    letters if letters.is_empty() => {}
                    _ if rules.has_dead_letters => letters_pending.notify_one(),
                    letters => {
                        window.bury(&letters);
                        dropped = letters;
                    }
                }
                let deadlines = [window.next_deadline(), window.next_retry(&rules)];
                (window.next_save(), deadlines.into_iter().flatten().min())
            });
            if let Some((member, offset)) = overdue {
                warnings::warn_of_expired_lock(&self.cx.broker, &share_partition, &member, offset);
            }
            if let Some(first) = dropped.first() {
                warnings::warn_of_dropped_record(&self.cx.broker, &share_partition, first);
            }
            let (save, deadline) = due.unwrap_or_default();
            let is_idle = save.is_none();
            if let Some(state) = save {
                let revision = state.revision;
                match self.load_or_save_progress(state).await {
                    Ok(_) => {
                        self.failure_count = 0;
                        self.reporter.clear();
                        share_partition.mark_saved(revision);
                        linger_end = Some(clock::mono().saturating_add(SAVE_LINGER));
                    }
                    Err(ErrorCode::FencedStateEpoch | ErrorCode::GroupIdNotFound) => return,
                    Err(code) if self.back_off_after_failure(code).await => {}
                    Err(_) => return,
                }
            }
            let may_abandon = is_idle && self.cx.broker.purgatory.is_closed();
            if !self.is_still_leader(Some(epoch)) || share_partition.stop_if_unused(may_abandon) {
                return;
            }
            match deadline.into_iter().chain(linger_end).min() {
                _ if !is_idle => {}
                Some(at) => drop(
                    tokio::time::timeout(
                        at.since(clock::mono()),
                        share_partition.driver_wakeup.notified(),
                    )
                    .await,
                ),
                None => share_partition.driver_wakeup.notified().await,
            }
        }
    }

    async fn load_or_save_progress(&self, state: Stored) -> Result<Stored, ErrorCode> {
        let group = self.share_partition.group.clone();
        let key = self.share_partition.replica.key();
        store::load_or_save_at_coordinator(
            &self.cx.broker,
            StoreShare {
                group,
                of: (key.topic, key.partition),
                state,
            },
        )
        .await
    }

    /// The partition's leader epoch, if the metadata names this broker as the leader.
    fn epoch_if_leader(&self) -> Option<LeaderEpoch> {
        let image = self.cx.broker.metadata.load();
        let key = self.share_partition.replica.key();
        let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
        (partition.leader == Some(self.cx.broker.id)).then_some(partition.leader_epoch)
    }

    /// Whether this broker still leads the partition. If `epoch` is given, the leader epoch must
    /// also equal it. A closed log does not count as lost leadership, so members keep their record
    /// locks while the log is moved or repaired.
    fn is_still_leader(&self, epoch: Option<LeaderEpoch>) -> bool {
        matches!(
            **self.share_partition.replica.view(),
            View::Led(_) | View::Closed
        ) && self
            .epoch_if_leader()
            .is_some_and(|now| epoch.is_none_or(|it| it == now))
    }

    /// Reports a failed load or save, and waits before the next attempt. Returns `false` if the
    /// node is stopping.
    async fn back_off_after_failure(&mut self, code: ErrorCode) -> bool {
        self.failure_count = self.failure_count.saturating_add(1);
        let group = shortened(self.share_partition.group.as_str());
        let replica = &self.share_partition.replica;
        let topic = &**replica.topic();
        let partition = replica.key().partition.get();
        let message = format!(
            "share group {group} gets no records from {topic}-{partition}, because its progress cannot be loaded or saved ({code})"
        );
        let problem = Problem::new(Code::QueueStalled, message)
            .affecting("group", [self.share_partition.group.as_str()])
            .affecting("partition", [format!("{topic}-{partition}")]);
        self.reporter.raise(problem);
        if self.failure_count == RETRY_PAUSE_STEPS_MAX {
            tracing::warn!(group, topic, partition, %code, "share groups: no records are delivered \
                until the group's coordinator stores its progress");
        }
        tokio::time::sleep(RETRY_PAUSE_STEP * self.failure_count.min(RETRY_PAUSE_STEPS_MAX)).await;
        !self.cx.broker.purgatory.is_closed()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.share_partition.stop_serving(self.refusal.take());
        let key = (
            self.share_partition.group.clone(),
            self.share_partition.replica.key(),
        );
        let mut share_partitions = self.cx.broker.shares.share_partitions.lock();
        if share_partitions
            .get(&key)
            .is_some_and(|it| Arc::ptr_eq(it, &self.share_partition))
        {
            share_partitions.remove(&key);
        }
    }
}
