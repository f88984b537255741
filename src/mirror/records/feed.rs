//! Fetches the records of one mirror from one broker of the source, as a consumer with a fetch
//! session.
//!
//! - The cost of a round depends only on the partitions that have changed. An idle partition stays
//!   in the session and is not visited.
//! - Every fetch includes the source's leader epoch and the last epoch of the local log. Therefore
//!   only the leader answers, and it reports whether the two logs have diverged.
//! - After each new connection, a lane ignores the source's records and offsets until the last
//!   batches of the two logs have been compared too.

mod compare;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, bail};
use bytes::Bytes;
use ottla_client::{At, Link, Said};
use ottla_fetcher::{Ask, Position, Session, records_of, said};
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_replica::ReplicaKey;
use ottla_replica::following::Answer;
use ottla_replica::mirrored::Step;
use ottla_storage::pace::Backoff;
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::clock;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{
    FetchPartition, FetchRequest, FetchTopic, ForgottenTopic, PartitionData,
};
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

use super::contradiction::Contradiction;
use super::copier::{Copier, refusal};
use super::fetch_size::FetchSize;
use super::lane::{Lane, Route, Stage};

use super::reread::SourceLog;
use crate::source::{Source, explained};

/// How long the source may hold a fetch. While a partition is about to be ready, the wait starts at
/// the minimum and doubles.
const WAIT_MIN: Duration = Duration::from_millis(1);
pub(crate) const WAIT_MAX: Duration = Duration::from_millis(500);
const NOT_READY_PAUSE: Duration = Duration::from_millis(10);
/// The time allowed for transferring a full response over a slow link, in addition to the usual
/// timeout.
pub(crate) const TRANSFER_WITHIN: Duration = Duration::from_secs(20);

/// The state that a feed's task shares with its lanes.
pub(crate) struct Feed {
    /// The partitions whose entry in the fetch session may need an update.
    changed: RefCell<BTreeSet<ReplicaKey>>,
    wake: Notify,
    /// The send time of the last fetch whose response has been processed completely.
    pub(crate) answered_at: Cell<WallMillis>,
    /// Like `answered_at`, but for the last response that was nearly empty, so that it cannot have
    /// omitted a partition for lack of room.
    pub(crate) had_room_at: Cell<WallMillis>,
    /// The latest time until which a throttle, a quota or a full response has delayed partitions.
    pub(crate) busy_until: Cell<WallMillis>,
}

impl Feed {
    pub(crate) fn new() -> Self {
        Self {
            changed: RefCell::default(),
            wake: Notify::new(),
            answered_at: Cell::new(WallMillis::NONE),
            had_room_at: Cell::new(WallMillis::NONE),
            busy_until: Cell::new(WallMillis::NONE),
        }
    }

    pub(crate) fn notify_changed(&self, key: ReplicaKey) {
        self.mark_changed(key);
        self.wake.notify_one();
    }

    fn mark_changed(&self, key: ReplicaKey) {
        self.changed.borrow_mut().insert(key);
    }
}

/// Runs until it is dropped.
pub(crate) async fn run(
    copier: Rc<Copier>,
    feed: Rc<Feed>,
    source: Source,
    link: Link,
    rate: Option<u64>,
) {
    let mut task = FeedTask {
        copier,
        feed,
        source,
        link,
        was_connected: false,
        size: FetchSize::new(rate).within(ottla_platform::memory::usable_bytes()),
        behind: BTreeSet::new(),
        session: Session::default(),
        names: Names::default(),
        wait: Backoff::new(WAIT_MIN, WAIT_MAX),
    };
    loop {
        if let Err(error) = task.round().await {
            task.session.reset();
            task.size.reset();
            for lane in task.copier.lanes() {
                if task.routed_lane(lane.replica.key()).is_some() {
                    lane.wait(error.to_string());
                }
            }
        }
    }
}

/// Maps between the local topics and the source's names and ids. Fetch requests identify topics by
/// name up to version 12, and by id in later versions.
#[derive(Default)]
struct Names {
    of_local: BTreeMap<TopicId, (Arc<str>, Uuid)>,
    by_name: BTreeMap<Arc<str>, TopicId>,
    by_id: BTreeMap<Uuid, TopicId>,
}

struct FeedTask {
    copier: Rc<Copier>,
    feed: Rc<Feed>,
    source: Source,
    link: Link,
    /// Whether the link has answered since its connection was last found closed.
    was_connected: bool,
    size: FetchSize,
    /// The partitions whose log ends before the source's.
    behind: BTreeSet<ReplicaKey>,
    session: Session,
    names: Names,
    wait: Backoff,
}

impl FeedTask {
    /// Returns the partition's lane and route, if the partition is routed to this feed.
    fn routed_lane(&self, key: ReplicaKey) -> Option<(Rc<Lane>, Route)> {
        let lane = self.copier.lane(key)?;
        let route = lane.route().filter(|it| Rc::ptr_eq(&it.feed, &self.feed))?;
        Some((lane, route))
    }

    async fn round(&mut self) -> Result<()> {
        self.notice_closed_link().await;
        let mut comparing = Vec::new();
        for key in self.feed.changed.take() {
            let lane = self.routed_lane(key).map(|(lane, _)| lane);
            if lane
                .as_ref()
                .is_some_and(|it| it.stage() == Stage::Comparing)
            {
                comparing.push(key);
                self.session.want(key, None);
                continue;
            }
            let has_agreed = lane.as_ref().is_some_and(|it| it.state().has_agreed());
            if has_agreed && lane.is_some_and(|it| it.is_behind()) {
                self.behind.insert(key);
            } else {
                self.behind.remove(&key);
            }
            let position = self.prepare(key).await;
            self.session.want(key, position);
        }
        if !comparing.is_empty() {
            self.compare(&comparing).await?;
        }
        let is_settled = self.feed.changed.borrow().is_empty();
        let wait = if is_settled {
            self.wait.reset();
            WAIT_MAX
        } else {
            self.wait.fail()
        };
        if self.session.is_empty() {
            let _ = timeout(wait, self.feed.wake.notified()).await;
        } else if let Some(pause) = self.copier.throttle.closed_for(clock::mono()) {
            self.feed
                .busy_until
                .set(clock::wall().saturating_add(pause));
            sleep(pause).await;
        } else {
            self.fetch(wait).await?;
        }
        Ok(())
    }

    /// Makes the lanes compare their logs again if the connection has closed between two requests.
    /// The link would reconnect without an error, although the source may have restarted.
    async fn notice_closed_link(&mut self) {
        if !self.was_connected || self.link.is_connected().await {
            return;
        }
        self.was_connected = false;
        for lane in self.copier.lanes() {
            if let Some((_, route)) = self.routed_lane(lane.replica.key()) {
                lane.set_route(Some(route));
            }
        }
    }

    /// Performs any step that the partition needs before its next fetch. Returns the position to
    /// fetch from, or `None` if the partition cannot be fetched now.
    async fn prepare(&mut self, key: ReplicaKey) -> Option<Position> {
        let Some((lane, route)) = self.routed_lane(key) else {
            self.copier.unrouted.notify_one();
            return None;
        };
        let ready = lane
            .led()
            .filter(|(_, log)| !lane.state().awaits_followers(log));
        let Some((led, log)) = ready.filter(|(_, log)| !lane.awaits_store(log)) else {
            lane.set_watched(false);
            self.feed.mark_changed(key);
            return None;
        };
        let verdict = lane.state().progress.before_fetch(&log);
        if verdict != Ok(None) {
            lane.set_watched(false);
            self.feed.mark_changed(key);
            lane.carry_out(&log, verdict).await;
            return None;
        }
        let is_older = log.last_epoch > Some(route.leader_epoch);
        if lane.state().stays_older(clock::mono(), is_older) {
            lane.contradict(Contradiction::OlderEpoch, ", so only this copy has them");
            return None;
        }
        if is_older {
            lane.wait(format!(
                "{}, so the partition stops if that persists",
                Contradiction::OlderEpoch.opening()
            ));
            return None;
        }
        if lane.stage() == Stage::Connecting {
            let has_no_batch = led.log.log_start() == log.end;
            if has_no_batch && !lane.is_halted() {
                lane.agree();
            } else {
                // Keep the fetch's wait short, because the source holds a fetch for which it has no
                // records.
                self.feed.mark_changed(key);
            }
        }
        let source_start = lane.state().progress.source_start;
        if source_start > log.start {
            // The local log start follows the source's only as far as the local high watermark.
            lane.record_start(&log, source_start.min(log.high_watermark));
            self.feed.mark_changed(key);
        }
        let name = lane.replica.topic();
        self.names
            .of_local
            .insert(key.topic, (name.clone(), route.topic_id));
        self.names.by_id.insert(route.topic_id, key.topic);
        if self
            .names
            .by_name
            .insert(name.clone(), key.topic)
            .is_some_and(|before| before != key.topic)
        {
            // The local topic was deleted and is being copied again. Start a new session, because
            // removing the old partition from this one would also remove the new partition.
            self.session.reset();
        }
        if lane.stage() != Stage::Watched {
            // This makes the next fetch name the partition even at its old position.
            self.session.want(key, None);
        }
        Some(Position {
            leader_epoch: route.leader_epoch,
            offset: log.end,
            last_epoch: log.last_epoch,
            log_start: Offset::ZERO,
            stream_id: 0,
        })
    }

    async fn fetch(&mut self, wait: Duration) -> Result<()> {
        let ask = self.session.ask();
        let sent_at = clock::wall();
        let began = clock::uptime();
        let request = self.request(&ask, wait);
        let answer = self
            .link
            .call_waiting(&request, wait + TRANSFER_WITHIN)
            .await
            .map_err(explained)?;
        self.was_connected = true;
        let response = answer.decode()?;
        match response.error_code {
            ErrorCode::None => self.session.answered(&ask, response.session_id),
            ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
                if ask.session_epoch != 0 =>
            {
                self.session.reset();
                return Ok(());
            }
            code => bail!("the source rejected the fetch request: {}", Said(code)),
        }
        let mut silent: BTreeSet<_> = ask.named.iter().map(|(key, _)| *key).collect_tree();
        let mut out_of_range = Vec::new();
        let mut fed = BTreeSet::new();
        let mut pause = Duration::ZERO;
        for topic in &response.responses {
            let known = self
                .names
                .by_name
                .get(&*topic.topic)
                .or_else(|| self.names.by_id.get(&topic.topic_id))
                .copied();
            for data in &topic.partitions {
                let Some((topic, partition)) =
                    known.zip(PartitionIndex::from_wire(data.partition_index))
                else {
                    continue;
                };
                let key = ReplicaKey { topic, partition };
                silent.remove(&key);
                fed.extend((!records_of(data).is_empty()).then_some(key));
                self.feed.mark_changed(key);
                match (self.routed_lane(key), data.error_code) {
                    (None, _) => {}
                    (Some(_), ErrorCode::None) => {
                        pause = pause.max(
                            self.on_partition_data(key, sent_at, answer.frame(), data)
                                .await
                                .unwrap_or_default(),
                        );
                    }
                    (Some((lane, _)), ErrorCode::OffsetOutOfRange) => {
                        lane.set_watched(false);
                        out_of_range.push(lane);
                    }
                    (Some((lane, _)), code) => lane.wait(refusal(code)),
                }
            }
        }
        // A source that is enforcing a quota returns an empty response, even if it has records.
        let throttle = Duration::from_millis(u64::try_from(response.throttle_time_ms).unwrap_or(0));
        for key in silent {
            let Some((lane, _)) = self.routed_lane(key) else {
                continue;
            };
            if !throttle.is_zero() {
                self.feed.mark_changed(key);
            } else if !lane.state().has_agreed() {
                lane.state().epochs_agree();
                self.feed.mark_changed(key);
            } else if lane.state().progress.source_end().is_some() {
                lane.set_watched(true);
            } else {
                // The source sent its offsets in a response that the lane could not use, and
                // repeats them only in a new session.
                self.session.reset();
                pause = pause.max(NOT_READY_PAUSE);
            }
        }
        if !throttle.is_zero() || !self.size.had_room(answer.frame().len()) {
            self.feed.busy_until.set(clock::wall());
        }
        if throttle.is_zero() {
            self.feed.answered_at.set(sent_at);
            self.repeat_starved(&fed, answer.frame().len());
            if self.size.had_room(answer.frame().len()) {
                self.feed.had_room_at.set(sent_at);
            } else {
                self.resize(answer.frame().len(), clock::uptime().saturating_sub(began))
                    .await?;
            }
        }
        self.find_starts(&out_of_range).await?;
        pause = pause.max(throttle.min(TRANSFER_WITHIN));
        if !pause.is_zero() {
            sleep(pause).await;
        }
        Ok(())
    }

    /// Makes the next fetch list the partitions that are behind but received no records. Otherwise
    /// the session would keep their old size limits.
    fn repeat_starved(&mut self, fed: &BTreeSet<ReplicaKey>, size: usize) {
        let starved: Vec<_> = self
            .behind
            .difference(fed)
            .copied()
            .filter(|key| self.session.asked(*key).is_some())
            .collect();
        if !starved.is_empty() && self.size.note_starved(size) {
            for key in starved {
                self.session.want(key, None);
                self.feed.mark_changed(key);
            }
        }
    }

    /// Adapts the next fetches to how long this one took.
    async fn resize(&mut self, size: usize, took: Duration) -> Result<()> {
        if self.size.needs_round_trip(clock::mono()) {
            // The source answers a fetch without partitions and without a session at once.
            let began = clock::uptime();
            self.link
                .call(&FetchRequest::default())
                .await
                .map_err(explained)?;
            self.size
                .set_round_trip(clock::mono(), clock::uptime().saturating_sub(began));
        }
        self.size.note(size, took);
        Ok(())
    }

    /// Processes the response for one partition. Returns how long to pause before the next write to
    /// the disk.
    async fn on_partition_data(
        &mut self,
        key: ReplicaKey,
        sent_at: WallMillis,
        frame: &Bytes,
        data: &PartitionData<'_>,
    ) -> Option<Duration> {
        let ((lane, route), requested) = self.routed_lane(key).zip(self.session.asked(key))?;
        let Some((led, log)) = lane.led().filter(|(_, log)| log.end == requested.offset) else {
            // The offsets in this response are discarded, and the source repeats them only in a new
            // session.
            lane.set_watched(false);
            self.session.reset();
            return None;
        };
        let mut size = 0;
        let has_agreed = lane.state().has_agreed();
        let verdict = match said(frame, data) {
            Answer::Records { .. } if !has_agreed => {
                lane.state().epochs_agree();
                return None;
            }
            Answer::Records { records, state } => {
                size = records.len();
                self.copier.bytes.update(|bytes| bytes + size as u64);
                self.copier.throttle.passed(clock::mono(), size as u64);
                lane.set_watched(true);
                let progress = &mut lane.state().progress;
                progress.source_start = progress.source_start.max(state.log_start);
                progress.saw_start(Offset::from_wire(data.log_start_offset), &log);
                progress.saw(sent_at, state.high_watermark, &log);
                progress.on_records(clock::wall(), &log, records, requested.leader_epoch)
            }
            Answer::Diverged { epoch, end } => {
                lane.set_watched(false);
                let own_end = led.log.end_offset_for(epoch).map_or(log.end, |own| own.end);
                lane.state().progress.on_divergence(&log, own_end.min(end))
            }
            Answer::OutOfRange { .. } => Ok(None),
        };
        if let Ok(Some(Step::Append(records))) = &verdict {
            let source = SourceLog {
                link: &self.link,
                replica: &lane.replica,
                topic_id: route.topic_id,
                leader_epoch: requested.leader_epoch,
            };
            if !lane.admits(&source, sent_at, &log, records).await {
                return None;
            }
        }
        let has_step = matches!(verdict, Ok(Some(_)));
        if lane.carry_out(&log, verdict).await {
            self.wait.reset();
        } else if has_step {
            // The log's files are not ready. Pause, because the source would resend the same
            // records immediately.
            return Some(NOT_READY_PAUSE);
        }
        Some(led.log.write_pause(size))
    }

    /// Asks for the source's log start offsets, after it has reported the fetch offsets of these
    /// lanes as out of range.
    async fn find_starts(&mut self, lanes: &[Rc<Lane>]) -> Result<()> {
        let names: Vec<_> = lanes.iter().map(|it| it.name()).collect();
        let (ends, _) = self.source.offsets(&names, At::Latest).await;
        let (starts, result) = self.source.offsets(&names, At::Earliest).await;
        for (lane, name) in lanes.iter().zip(&names) {
            let key = lane.replica.key();
            let requested = self.routed_lane(key).and_then(|_| self.session.asked(key));
            let led = lane
                .led()
                .filter(|(_, log)| requested.is_some_and(|it| it.offset == log.end));
            let [start, end] = [&starts, &ends].map(|all| all.get(name).copied());
            match (led, start.zip(end)) {
                // Check the range, because Kafka also returns this error while it cannot find a
                // tiered segment.
                (Some((_, log)), Some((start, end))) if !(start..end).contains(&log.end) => {
                    let verdict = lane.state().progress.on_out_of_range(&log, start);
                    lane.carry_out(&log, verdict).await;
                }
                _ => lane.wait(refusal(ErrorCode::OffsetOutOfRange)),
            }
        }
        result
    }

    /// The fetch size limit for a partition. It is minimal for a lane that is still connecting,
    /// which would discard the records.
    fn partition_bytes(&self, key: ReplicaKey) -> i32 {
        let is_connecting = self
            .copier
            .lane(key)
            .is_some_and(|it| it.stage() == Stage::Connecting);
        if is_connecting {
            1
        } else {
            self.size.partition(self.behind.len())
        }
    }

    fn request(&self, ask: &Ask, wait: Duration) -> FetchRequest<'static> {
        let named = |key: &ReplicaKey| {
            self.names
                .of_local
                .get(&key.topic)
                .map(|(name, id)| (name.to_string().into(), *id))
        };
        let topics = ask
            .named
            .chunk_by(|one, next| one.0.topic == next.0.topic)
            .filter_map(|positions| {
                let (topic, topic_id) = named(&positions.first()?.0)?;
                let partitions = positions.iter().map(|(key, position)| FetchPartition {
                    partition: key.partition.get(),
                    current_leader_epoch: position.leader_epoch.get(),
                    fetch_offset: position.offset.get(),
                    last_fetched_epoch: LeaderEpoch::to_wire(position.last_epoch),
                    partition_max_bytes: self.partition_bytes(*key),
                    ..FetchPartition::default()
                });
                Some(FetchTopic {
                    topic,
                    topic_id,
                    partitions: partitions.collect(),
                })
            });
        let forgotten = ask.forgotten.iter().filter_map(|key| {
            let (topic, topic_id) = named(key)?;
            Some(ForgottenTopic {
                topic,
                topic_id,
                partitions: vec![key.partition.get()],
            })
        });
        FetchRequest {
            max_wait_ms: if ask.may_wait() {
                i32::try_from(wait.as_millis()).unwrap_or(i32::MAX)
            } else {
                0
            },
            min_bytes: 1,
            max_bytes: self.size.response(),
            session_id: ask.session_id,
            session_epoch: ask.session_epoch,
            topics: topics.collect(),
            forgotten_topics_data: forgotten.collect(),
            ..FetchRequest::default()
        }
    }
}
