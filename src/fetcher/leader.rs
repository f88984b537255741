//! The task that fetches from one leader.

use std::future::poll_fn;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;
use tokio::sync::mpsc;

use super::Settings;
use super::answer::said;
use super::exchange::{self, ExchangeError};
use super::partitions::{Limit, Partitions};
use super::session::Ask;
use super::tiered;
use crate::clock;
use crate::metadata::{BrokerEpoch, BrokerId, MetadataImage, PartitionIndex, TopicId};
use crate::net::peer::PeerConnection;
use crate::replica::ReplicaKey;
use crate::replica::following::{Answer, FetchOrder};
use crate::telemetry::problems::{Code, Problem, Reporter};
use crate::wire::api::ApiKey;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::fetch::{FetchResponse, PartitionData};

/// The first and the longest pause after a leader could not be reached.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
/// How long a node that is not registered waits.
const UNREGISTERED: Duration = Duration::from_millis(20);

struct Leader {
    settings: Arc<Settings>,
    id: BrokerId,
    orders: mpsc::UnboundedReceiver<FetchOrder>,
    /// Nobody gives orders any more.
    is_ended: bool,
    /// Every partition was taken away since the last fetch was sent. The leader may be gone then, and its next process must not
    /// wait for this connection to time out.
    is_deserted: bool,
    partitions: Partitions,
    connection: Option<Arc<PeerConnection>>,
    backoff: Backoff,
    reporter: Reporter,
}

/// Runs until nobody gives orders any more.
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
        connection: None,
        backoff: BACKOFF,
    };
    while !leader.is_ended {
        if let Err(error) = leader.round().await {
            leader.failed(&error).await;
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
    async fn round(&mut self) -> Result<(), ExchangeError> {
        self.look();
        if !self.partitions.is_ready() {
            self.reporter.clear();
            self.wait_for_change(self.partitions.next_look()).await;
            return Ok(());
        }
        let Some(broker_epoch) = (self.settings.broker_epoch)() else {
            self.rest(UNREGISTERED).await;
            return Ok(());
        };
        let open = self.connection.as_ref().filter(|open| !open.is_broken());
        let Some(connection) = open.cloned() else {
            self.disconnect();
            self.connection = Some(exchange::connect(&self.settings, self.id).await?);
            // Connecting takes time, in which the partitions may have changed.
            return Ok(());
        };
        self.fetch(&connection, broker_epoch).await
    }

    /// Takes the orders that are there, and looks at the partitions that have changed.
    fn look(&mut self) {
        while let Ok(order) = self.orders.try_recv() {
            self.take(Some(order));
        }
        let image = self.settings.metadata.load();
        let limit = self.settings.limit(&image);
        self.partitions.look(clock::mono(), limit);
    }

    fn take(&mut self, order: Option<FetchOrder>) {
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

    /// Waits until a partition changes, an order comes, or time is up.
    async fn wait_for_change(&mut self, until: Option<MonoMillis>) {
        let is_up = async {
            match until {
                Some(until) => tokio::time::sleep(until.since(clock::mono())).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            order = self.orders.recv() => self.take(order),
            () = poll_fn(|task| self.partitions.poll_news(task.waker())) => {}
            () = is_up => {}
        }
    }

    /// Waits until an order comes, or time is up.
    async fn rest(&mut self, pause: Duration) {
        if let Ok(order) = tokio::time::timeout(pause, self.orders.recv()).await {
            self.take(order);
        }
    }

    /// Sends one fetch and takes in its answer. If there is something new to ask meanwhile, the leader is hurried.
    async fn fetch(
        &mut self,
        connection: &PeerConnection,
        broker_epoch: BrokerEpoch,
    ) -> Result<(), ExchangeError> {
        let (settings, ask) = (self.settings.clone(), self.partitions.ask());
        let answer = exchange::fetch(&settings, connection, broker_epoch, &ask);
        tokio::pin!(answer);
        self.is_deserted = false;
        let is_outdated = |partitions: &Partitions| ask.may_wait() && partitions.has_new_position();
        if let Some(frame) = self.await_unless(&mut answer, is_outdated).await {
            return self.answered(connection, &ask, frame?, false).await;
        }
        // A leader that keeps no session loses nothing with the connection.
        if let Some(hurry) = self.partitions.hurry() {
            let hurried = exchange::fetch(&settings, connection, broker_epoch, &hurry);
            let both = async { tokio::try_join!(biased; answer, hurried) };
            if let Some(frames) = self.await_unless(both, |_| false).await {
                let (first, second) = frames?;
                self.answered(connection, &ask, first, true).await?;
                return self.answered(connection, &hurry, second, false).await;
            }
        }
        self.disconnect();
        Ok(())
    }

    /// Waits for the leader, and takes orders and news meanwhile. Gives up if the leader is deserted, or `is_outdated` says so.
    async fn await_unless<T>(
        &mut self,
        answer: impl Future<Output = T>,
        is_outdated: impl Fn(&Partitions) -> bool,
    ) -> Option<T> {
        tokio::pin!(answer);
        while !self.is_deserted && !is_outdated(&self.partitions) {
            tokio::select! {
                biased;
                answer = &mut answer => return Some(answer),
                () = self.wait_for_change(self.partitions.next_look()) => self.look(),
            }
        }
        None
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.partitions.reset();
    }

    async fn failed(&mut self, error: &ExchangeError) {
        tracing::debug!(leader = %self.id, %error, "could not fetch");
        let message = format!(
            "this broker cannot replicate from broker {}: {error}",
            self.id
        );
        let problem = Problem::new(Code::LeaderUnreachable, message);
        self.reporter.raise(problem.affecting("broker", [self.id]));
        self.disconnect();
        let pause = self.backoff.fail();
        self.rest(pause).await;
    }

    /// Takes in the answer to `ask`. A fetch that `was_hurried` is refused if it was still waiting, and the next answer tells all.
    async fn answered(
        &mut self,
        connection: &PeerConnection,
        ask: &Ask,
        frame: Bytes,
        was_hurried: bool,
    ) -> Result<(), ExchangeError> {
        self.backoff.reset();
        self.reporter.clear();
        let mut reader = exchange::fetch_body(&frame)?;
        let response = FetchResponse::decode(&mut reader, ApiKey::Fetch.served().max)?;
        if response.error_code.is_error() {
            if !was_hurried {
                self.refused(response.error_code).await;
            }
            return Ok(());
        }
        self.partitions.begin_answer(ask, response.session_id);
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
                let answer = self.understand(connection, &frame, key, data).await?;
                let (now, limit) = (clock::mono(), self.settings.limit(&image));
                self.partitions.hear(now, limit, (key, data), answer);
            }
        }
        self.partitions.end_answer();
        Ok(())
    }

    /// The leader has lost the session, or does not know this broker's registration yet.
    async fn refused(&mut self, code: ErrorCode) {
        self.partitions.reset();
        let is_lost = matches!(
            code,
            ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
        );
        if !is_lost {
            tracing::debug!(leader = %self.id, ?code, "a fetch was refused");
            self.rest(self.backoff.pause()).await;
        }
    }

    /// What one partition's answer means to its replica, if anything.
    async fn understand(
        &self,
        connection: &PeerConnection,
        frame: &Bytes,
        key: ReplicaKey,
        data: &PartitionData<'_>,
    ) -> Result<Option<Answer>, ExchangeError> {
        let (replica, asked) = (self.partitions.replica(key), self.partitions.asked(key));
        let Some((replica, asked)) = replica.zip(asked) else {
            return Ok(None);
        };
        if let Some(start) = tiered::shortcut(&self.settings, key, asked) {
            return tiered::skip_to(&self.settings, connection, replica, asked, start).await;
        }
        if !data.error_code.is_error() {
            return Ok(Some(said(frame, data)));
        }
        let is_moved = data.error_code == ErrorCode::OffsetMovedToTieredStorage;
        if !is_moved && data.error_code != ErrorCode::OffsetOutOfRange {
            let code = data.error_code;
            tracing::debug!(topic = %replica.topic(), partition = %key.partition, ?code, "not fetched");
            return Ok(None);
        }
        let bounds = exchange::bounds(&self.settings, connection, replica, key, asked).await?;
        if let Some((start, _)) = bounds
            && start > asked.offset
            && (is_moved || replica.is_tiered())
        {
            return tiered::skip_to(&self.settings, connection, replica, asked, start).await;
        }
        Ok(bounds.map(|(start, end)| Answer::OutOfRange { start, end }))
    }
}
