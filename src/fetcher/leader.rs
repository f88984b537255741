//! The task that fetches from one leader.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex, TopicId};
use ottla_net::peer::{Awaited, PeerConnection, PeerError};
use ottla_replica::ReplicaKey;
use ottla_replica::following::{Answer, FetchOrder};
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;
use ottla_telemetry::problems::{Code, Problem, Reporter};
use ottla_wire::api::ApiKey;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::fetch::{FetchResponse, PartitionData};
use tokio::sync::mpsc;
use tokio::time::Sleep;

use super::Settings;
use super::answer::{records_of, said};
use super::exchange::{self, ExchangeError};
use super::partitions::{Limit, Partitions};
use super::pipeline::{Accepted, Pipeline, Step};
use super::tiered;
use super::window::Gauge;

/// The first and the longest pause after a leader could not be reached.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// A leader answers each incremental fetch after `replica.fetch.wait.max.ms` at the latest. If
/// nothing arrives for this much longer, the connection is replaced: a firewall may have forgotten
/// it.
const SILENCE_MAX: Duration = Duration::from_secs(3);
/// The shortest time between two confirmations that the partitions are being copied. Each visits
/// all partitions, including the idle ones. It must be well below `SILENCE_MAX`.
const CONFIRMATION_INTERVAL: Duration = Duration::from_secs(1);
/// The pause before the task checks again whether this broker has registered.
const REGISTRATION_POLL_INTERVAL: Duration = Duration::from_millis(20);

struct Leader {
    settings: Arc<Settings>,
    id: BrokerId,
    orders: mpsc::UnboundedReceiver<FetchOrder>,
    /// Whether the channel of orders has closed.
    is_ended: bool,
    /// Whether the task has run out of partitions at some time since the connection was opened. The
    /// leader may have exited then, and fetching from its next process must not wait for this
    /// connection to time out.
    is_deserted: bool,
    partitions: Partitions,
    gauge: Gauge,
    /// The timer and its deadline. The timer is not reset when the wanted deadline becomes later,
    /// because that happens with every answer.
    timer: Option<(MonoMillis, Pin<Box<Sleep>>)>,
    /// A second connection for the rare other requests, which would otherwise wait behind the
    /// fetches.
    side_connection: Option<PeerConnection>,
    backoff: Backoff,
    next_confirmation: MonoMillis,
    reporter: Reporter,
}

/// Fetches from the leader `id` until the channel of orders closes.
pub(super) async fn run(
    settings: Arc<Settings>,
    id: BrokerId,
    orders: mpsc::UnboundedReceiver<FetchOrder>,
) {
    let mut leader = Leader {
        reporter: settings.problems.reporter(),
        settings,
        id,
        orders,
        is_ended: false,
        is_deserted: false,
        partitions: Partitions::default(),
        gauge: Gauge::default(),
        timer: None,
        side_connection: None,
        backoff: BACKOFF,
        next_confirmation: clock::mono(),
    };
    while !leader.is_ended {
        let outcome = leader.run_round().await;
        leader.side_connection = None;
        leader.partitions.reset();
        if let Err(error) = outcome {
            leader.on_failure(&error).await;
        }
    }
}

impl Settings {
    fn limit<'a>(&'a self, image: &'a MetadataImage) -> Limit<'a> {
        Limit {
            throttle: &self.throttle,
            image,
            me: self.me,
        }
    }
}

impl Leader {
    /// Waits until there is something to fetch, or uses one connection until it ends.
    async fn run_round(&mut self) -> Result<(), ExchangeError> {
        self.apply_changes();
        if !self.partitions.is_ready() {
            self.reporter.clear();
            self.wait_for_change(self.partitions.next_look()).await;
            return Ok(());
        }
        if (self.settings.broker_epoch)().is_none() {
            self.wait_for_order(REGISTRATION_POLL_INTERVAL).await;
            return Ok(());
        }
        self.is_deserted = self.is_ended;
        let connection = exchange::connect(&self.settings, self.id).await?;
        self.fetch(&connection).await
    }

    /// Applies the queued orders, and examines the partitions that have changed.
    fn apply_changes(&mut self) {
        while let Ok(order) = self.orders.try_recv() {
            self.on_order(Some(order));
        }
        let image = self.settings.metadata.load();
        let limit = self.settings.limit(&image);
        self.partitions.look(clock::mono(), limit);
    }

    fn on_order(&mut self, order: Option<FetchOrder>) {
        match order {
            Some(FetchOrder::Follow {
                replica,
                leader_epoch,
                ..
            }) => self.partitions.follow(clock::mono(), replica, leader_epoch),
            Some(FetchOrder::Stop(key)) => {
                self.partitions.stop(key);
                self.is_deserted |= self.partitions.is_empty();
            }
            None => (self.is_ended, self.is_deserted) = (true, true),
        }
    }

    /// Waits until a partition changes, an order comes, or time is up. It may return earlier.
    async fn wait_for_change(&mut self, until: Option<MonoMillis>) {
        if let Some(until) = until
            && self.timer.as_ref().is_none_or(|(at, _)| until < *at)
        {
            self.timer = Some((
                until,
                Box::pin(tokio::time::sleep(until.since(clock::mono()))),
            ));
        }
        let is_up = poll_fn(|task| {
            self.timer
                .as_mut()
                .map_or(Poll::Pending, |(_, sleep)| sleep.as_mut().poll(task))
        });
        tokio::select! {
            biased;
            order = self.orders.recv() => self.on_order(order),
            () = poll_fn(|task| self.partitions.poll_news(task.waker())) => {}
            () = is_up => self.timer = None,
        }
    }

    /// Waits until an order comes, or time is up.
    async fn wait_for_order(&mut self, pause: Duration) {
        if let Ok(order) = tokio::time::timeout(pause, self.orders.recv()).await {
            self.on_order(order);
        }
    }

    /// Sends fetches and processes their answers, until the connection has to be closed.
    async fn fetch(&mut self, connection: &PeerConnection) -> Result<(), ExchangeError> {
        let settings = self.settings.clone();
        let mut pipeline = Pipeline::new(settings.allows_spare_fetch);
        let mut heard_at = clock::mono();
        let mut heard_bytes = connection.received_bytes();
        let mut pending: VecDeque<(Duration, Awaited)> = VecDeque::new();
        loop {
            self.apply_changes();
            if self.is_deserted {
                return Ok(());
            }
            if !pipeline.expects_answer() {
                heard_at = clock::mono();
            }
            match pipeline.step(&mut self.partitions, self.gauge.window()) {
                Step::Wait => {}
                Step::Disconnect => return Ok(()),
                Step::Send(ask, grant) => {
                    let Some(epoch) = (settings.broker_epoch)().filter(|_| !connection.is_broken())
                    else {
                        return Ok(());
                    };
                    let sent_at = clock::uptime();
                    let sending = exchange::send_fetch(&settings, connection, epoch, &ask, grant);
                    let awaited = self.unless_deserted(sending).await.transpose()?;
                    pending.extend(awaited.map(|it| (sent_at, it)));
                    continue;
                }
            }
            let next_look = self.partitions.next_look();
            let Some((sent_at, awaited)) = pending.front_mut() else {
                self.wait_for_change(next_look).await;
                continue;
            };
            // For the first fetches, the leader may have to open many logs.
            let silence_max = if pipeline.is_settled() {
                SILENCE_MAX.min(settings.request_timeout)
            } else {
                settings.request_timeout
            };
            let patience = settings.wait_max.saturating_add(silence_max);
            let deadline = pipeline
                .expects_answer()
                .then(|| heard_at.saturating_add(patience));
            let frame = tokio::select! {
                biased;
                frame = awaited => frame?,
                () = self.wait_for_change(deadline.into_iter().chain(next_look).min()) => {
                    if connection.received_bytes() > heard_bytes {
                        (heard_at, heard_bytes) = (clock::mono(), connection.received_bytes());
                    } else if deadline.is_some_and(|it| clock::mono() >= it) {
                        return self.on_silence(&pipeline, patience);
                    }
                    continue;
                }
            };
            if !self.on_response(&mut pipeline, *sent_at, frame).await? {
                return Ok(());
            }
            pending.pop_front();
            (heard_at, heard_bytes) = (clock::mono(), connection.received_bytes());
        }
    }

    /// Ends a silent connection. The leader counts as unreachable only if a new connection fails
    /// too.
    fn on_silence(&self, pipeline: &Pipeline, after: Duration) -> Result<(), ExchangeError> {
        if !pipeline.is_settled() {
            return Err(PeerError::Timeout { after }.into());
        }
        tracing::info!(leader = %self.id, "a replication connection has been silent for {} ms, so \
            this broker replaces it", after.as_millis());
        Ok(())
    }

    /// Keeps applying orders while `work` runs. Cancels `work` and returns `None` once
    /// `is_deserted` is set.
    async fn unless_deserted<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        tokio::pin!(work);
        while !self.is_deserted {
            tokio::select! {
                biased;
                outcome = &mut work => return Some(outcome),
                order = self.orders.recv() => self.on_order(order),
            }
        }
        None
    }

    async fn on_failure(&mut self, error: &ExchangeError) {
        tracing::debug!(leader = %self.id, %error, "could not fetch");
        let message = format!(
            "this broker cannot replicate from broker {}: {error}",
            self.id
        );
        let problem = Problem::new(Code::LeaderUnreachable, message);
        self.reporter.raise(problem.affecting("broker", [self.id]));
        let pause = self.backoff.fail();
        self.wait_for_order(pause).await;
    }

    /// Processes the answer to the oldest fetch. Returns whether the connection is still usable.
    async fn on_response(
        &mut self,
        pipeline: &mut Pipeline,
        sent_at: Duration,
        frame: Bytes,
    ) -> Result<bool, ExchangeError> {
        let arrived_at = clock::uptime();
        self.backoff.reset();
        self.reporter.clear();
        let mut reader = exchange::fetch_body(&frame)?;
        let response = FetchResponse::decode(&mut reader, ApiKey::Fetch.served().max)?;
        if response.error_code.is_error() {
            self.on_refusal(response.error_code).await;
            return Ok(pipeline.refused(&mut self.partitions));
        }
        let held = u64::try_from(response.held_micros).map(Duration::from_micros);
        let mut named = response.responses.iter().flat_map(|it| &it.partitions);
        let accepted = Accepted {
            session_id: response.session_id,
            takes_grants: held.is_ok(),
            has_records: named.any(|data| !records_of(data).is_empty()),
        };
        pipeline.accepted(&mut self.partitions, accepted);
        let image = self.settings.metadata.image();
        for topic in &response.responses {
            let Some(id) = TopicId::from_wire(*topic.topic_id.as_bytes()) else {
                continue;
            };
            for data in &topic.partitions {
                let Some(partition) = PartitionIndex::from_wire(data.partition_index) else {
                    continue;
                };
                let key = ReplicaKey {
                    topic: id,
                    partition,
                };
                let answer = self.interpret_answer(&frame, key, data).await?;
                let now = clock::mono();
                let limit = self.settings.limit(&image);
                self.partitions.hear(now, limit, (key, data), answer);
            }
        }
        self.partitions.end_answer();
        if self.settings.reads_nearby {
            self.confirm_copying_if_due(clock::mono());
        }
        // Full fetches are not measured, because their duration depends more on the number of
        // partitions than on the link.
        if let Ok(held) = held
            && pipeline.is_settled()
        {
            let trip = arrived_at.saturating_sub(sent_at).saturating_sub(held);
            self.gauge.note(arrived_at, trip, frame.len());
            self.gauge
                .note_work(clock::uptime().saturating_sub(arrived_at));
        }
        Ok(true)
    }

    /// Tells the replicas that they still copy, so that consumers may wait at their ends.
    fn confirm_copying_if_due(&mut self, now: MonoMillis) {
        if now < self.next_confirmation {
            return;
        }
        self.next_confirmation = now.saturating_add(CONFIRMATION_INTERVAL);
        let patience = self.settings.wait_max.saturating_add(SILENCE_MAX);
        self.partitions
            .confirm_copying(now.saturating_add(patience));
    }

    /// Handles an error for a whole fetch. Pauses unless the leader has only lost the session. The
    /// leader may not know this broker's registration yet, for example.
    async fn on_refusal(&mut self, code: ErrorCode) {
        let is_lost = matches!(
            code,
            ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
        );
        if !is_lost {
            tracing::debug!(leader = %self.id, ?code, "a fetch was refused");
            self.wait_for_order(self.backoff.pause()).await;
        }
    }

    /// Converts the leader's answer about one partition into an `Answer` for its replica. Returns
    /// `None` if the answer is stale, or is an error that calls for a retry.
    async fn interpret_answer(
        &mut self,
        frame: &Bytes,
        key: ReplicaKey,
        data: &PartitionData<'_>,
    ) -> Result<Option<Answer>, ExchangeError> {
        let replica = self.partitions.replica(key);
        let requested = self.partitions.answered_position(key, data);
        let Some((replica, requested)) = replica.zip(requested) else {
            return Ok(None);
        };
        let shortcut = tiered::shortcut(&self.settings, key, requested);
        if shortcut.is_none() && !data.error_code.is_error() {
            return Ok(Some(said(frame, data)));
        }
        let is_moved = data.error_code == ErrorCode::OffsetMovedToTieredStorage;
        if shortcut.is_none() && !is_moved && data.error_code != ErrorCode::OffsetOutOfRange {
            let code = data.error_code;
            tracing::debug!(topic = %replica.topic(), partition = %key.partition, ?code, "not fetched");
            return Ok(None);
        }
        let connection = match self.side_connection.take().filter(|it| !it.is_broken()) {
            Some(open) => open,
            None => exchange::connect(&self.settings, self.id).await?,
        };
        let connection = &*self.side_connection.insert(connection);
        if let Some(start) = shortcut {
            return tiered::skip_to(&self.settings, connection, replica, requested, start).await;
        }
        let bounds =
            exchange::request_bounds(&self.settings, connection, replica, key, requested).await?;
        if let Some((start, _)) = bounds
            && start > requested.offset
            && (is_moved || replica.is_tiered())
        {
            return tiered::skip_to(&self.settings, connection, replica, requested, start).await;
        }
        Ok(bounds.map(|(start, end)| Answer::OutOfRange { start, end }))
    }
}
