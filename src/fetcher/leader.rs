//! The task that fetches from one leader.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use ottla_storage::batch::Batches;
use ottla_storage::{LeaderEpoch, Offset};
use tokio::sync::mpsc;

use super::Settings;
use super::exchange::{self, ExchangeError};
use super::partitions::{Followed, Partitions, Ready, position};
use super::session::{Position, Session};
use crate::clock;
use crate::metadata::{BrokerId, PartitionIndex, TopicId};
use crate::net::peer::PeerConnection;
use crate::replica::ReplicaKey;
use crate::replica::following::{Answer, FetchOrder, FromLeader, LeaderState};
use crate::throttle::Side;
use crate::wire::api::ApiKey;
use crate::wire::error_code::ErrorCode;
use crate::wire::messages::fetch::{FetchResponse, PartitionData};
use crate::wire::records::Records;

/// The first and the longest pause after a leader could not be reached.
const PAUSE_MIN: Duration = Duration::from_millis(20);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long the others wait for a partition that is about to be ready, and how soon it is looked at again.
const BUSY: Duration = Duration::from_millis(10);
/// How long a node that is not registered waits.
const UNREGISTERED: Duration = Duration::from_millis(20);

struct Leader {
    settings: Arc<Settings>,
    id: BrokerId,
    orders: mpsc::UnboundedReceiver<FetchOrder>,
    partitions: Partitions,
    session: Session,
    connection: Option<Arc<PeerConnection>>,
    pause: Duration,
    /// What the last fetch asked for and is held back.
    throttled: BTreeSet<ReplicaKey>,
    /// What has had all that is committed with the last answer.
    caught_up: BTreeSet<ReplicaKey>,
    /// The leader's last state of each partition whose replica is not aligned yet: the answer told it to truncate, or came
    /// while its log was closed. The session does not name an idle partition again.
    unaligned: BTreeMap<ReplicaKey, LeaderState>,
}

/// Why a round ended without an answer.
enum Interrupted {
    /// Nobody gives orders any more.
    Ended,
    /// There is something new to fetch.
    NewOrder,
    Failed(ExchangeError),
}

/// Runs until nobody gives orders any more.
pub(super) async fn run(
    settings: Arc<Settings>,
    id: BrokerId,
    orders: mpsc::UnboundedReceiver<FetchOrder>,
) {
    let mut leader = Leader {
        settings,
        id,
        orders,
        partitions: Partitions::default(),
        session: Session::default(),
        connection: None,
        pause: PAUSE_MIN,
        throttled: BTreeSet::new(),
        caught_up: BTreeSet::new(),
        unaligned: BTreeMap::new(),
    };
    while leader.take_orders().await {
        leader.round().await;
    }
}

impl Leader {
    /// Takes the orders that are there; without a partition, waits for one. `false` at the end.
    async fn take_orders(&mut self) -> bool {
        loop {
            match self.orders.try_recv() {
                Ok(order) => {
                    self.take(order);
                }
                Err(mpsc::error::TryRecvError::Disconnected) => return false,
                Err(mpsc::error::TryRecvError::Empty) if !self.partitions.is_empty() => {
                    return true;
                }
                Err(mpsc::error::TryRecvError::Empty) => match self.orders.recv().await {
                    Some(order) => {
                        self.take(order);
                    }
                    None => return false,
                },
            }
        }
    }

    /// Whether there is something new to fetch: an order that only repeats another one changes nothing.
    fn take(&mut self, order: FetchOrder) -> bool {
        match order {
            FetchOrder::Follow {
                replica,
                leader_epoch,
                ..
            } => self.partitions.follow(replica, leader_epoch),
            FetchOrder::Stop(key) => {
                self.partitions.stop(key);
                false
            }
        }
    }

    async fn round(&mut self) {
        let Some(broker_epoch) = (self.settings.broker_epoch)() else {
            return tokio::time::sleep(UNREGISTERED).await;
        };
        let mut ready = self.partitions.ready(clock::mono());
        if ready.is_any_busy {
            self.wait(BUSY).await;
            ready = self.partitions.ready(clock::mono());
        }
        self.hold_back(&mut ready);
        if ready.positions.is_empty() {
            let pause = ready.next.map(|next| next.since(clock::mono()));
            let busy = ready.is_any_busy.then_some(BUSY);
            return self
                .wait(pause.into_iter().chain(busy).min().unwrap_or(PAUSE_MAX))
                .await;
        }
        let Some(connection) = self.connected().await else {
            return;
        };
        // A partition that is due soon must not wait behind a fetch that the leader parks.
        let mut wait = self.settings.wait_max;
        if ready.is_any_busy {
            wait = wait.min(BUSY);
        }
        if let Some(next) = ready.next {
            wait = wait.min(next.since(clock::mono()));
        }
        let asked = ready.positions.clone();
        let ask = self.session.ask(ready.positions);
        let settings = self.settings.clone();
        let fetch = exchange::fetch(&settings, &connection, broker_epoch, &ask, wait);
        match self.unless_interrupted(fetch).await {
            Ok(frame) => {
                if let Err(error) = self.answered(&connection, frame, &asked).await {
                    self.failed(&error).await;
                }
            }
            Err(Interrupted::NewOrder | Interrupted::Ended) => self.disconnect(),
            Err(Interrupted::Failed(error)) => self.failed(&error).await,
        }
    }

    /// Finds the replicas whose copies are held back, and leaves them out while nothing may pass.
    fn hold_back(&mut self, ready: &mut Ready) {
        self.throttled.clear();
        let (throttle, me) = (&self.settings.throttle, self.settings.me);
        if !throttle.is_set() {
            self.caught_up.clear();
            return;
        }
        let image = self.settings.metadata.load();
        let throttled = ready.positions.keys().filter(|key| {
            let side = (Side::Follower, me, me);
            !self.caught_up.contains(key)
                && throttle.covers(&image, (key.topic, key.partition), side)
        });
        self.throttled = throttled.copied().collect();
        let now = clock::mono();
        if let Some(wait) = throttle
            .closed_for(now)
            .filter(|_| !self.throttled.is_empty())
        {
            let opens = now.saturating_add(wait);
            ready.next = Some(ready.next.map_or(opens, |next| next.min(opens)));
            ready
                .positions
                .retain(|key, _| !self.throttled.contains(key));
        }
    }

    /// Waits for an answer, unless something new is to be fetched meanwhile: a parked fetch would hold it up.
    async fn unless_interrupted(
        &mut self,
        answer: impl Future<Output = Result<Bytes, ExchangeError>>,
    ) -> Result<Bytes, Interrupted> {
        tokio::pin!(answer);
        loop {
            tokio::select! {
                biased;
                answer = &mut answer => return answer.map_err(Interrupted::Failed),
                order = self.orders.recv() => match order {
                    None => return Err(Interrupted::Ended),
                    Some(order) => if self.take(order) {
                        return Err(Interrupted::NewOrder);
                    },
                },
            }
        }
    }

    /// Waits until a partition changes, an order comes, or time is up.
    async fn wait(&mut self, at_most: Duration) {
        let nudge = self.partitions.nudge.clone();
        tokio::select! {
            biased;
            order = self.orders.recv() => if let Some(order) = order {
                self.take(order);
            },
            () = nudge.nudged() => {}
            () = tokio::time::sleep(at_most) => {}
        }
    }

    async fn connected(&mut self) -> Option<Arc<PeerConnection>> {
        if let Some(connection) = self.connection.as_ref().filter(|open| !open.is_broken()) {
            return Some(connection.clone());
        }
        self.disconnect();
        match exchange::connect(&self.settings, self.id).await {
            Ok(connection) => {
                self.connection = Some(connection.clone());
                Some(connection)
            }
            Err(error) => {
                self.failed(&error).await;
                None
            }
        }
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.session.reset();
    }

    async fn failed(&mut self, error: &ExchangeError) {
        tracing::debug!(leader = %self.id, %error, "could not fetch");
        self.disconnect();
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE_MAX);
        self.wait(pause).await;
    }

    async fn answered(
        &mut self,
        connection: &PeerConnection,
        frame: Bytes,
        asked: &BTreeMap<ReplicaKey, Position>,
    ) -> Result<(), ExchangeError> {
        self.pause = PAUSE_MIN;
        let mut reader = exchange::fetch_body(&frame)?;
        let response = FetchResponse::decode(&mut reader, ApiKey::Fetch.served().max)?;
        if response.error_code.is_error() {
            // The leader lost the session, or this broker's registration is not known there yet.
            self.session.reset();
            let is_lost = matches!(
                response.error_code,
                ErrorCode::FetchSessionIdNotFound | ErrorCode::InvalidFetchSessionEpoch
            );
            if !is_lost {
                tracing::debug!(leader = %self.id, code = ?response.error_code, "a fetch was refused");
                self.wait(PAUSE_MIN).await;
            }
            return Ok(());
        }
        self.session.answered(response.session_id);
        let mut omitted = std::mem::take(&mut self.unaligned);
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
                omitted.remove(&key);
                let records = data.records.as_ref().and_then(Records::as_slice);
                let records = records.unwrap_or_default();
                if self.throttled.contains(&key) {
                    let bytes = records.len() as u64;
                    self.settings.throttle.passed(clock::mono(), bytes);
                }
                if let Some(asked) = asked.get(&key) {
                    // Its leader may be about to let it in, and producers wait for it from then on.
                    if self.settings.throttle.is_set()
                        && end_after(asked.offset, records).get() >= data.high_watermark
                    {
                        self.caught_up.insert(key);
                    } else {
                        self.caught_up.remove(&key);
                    }
                    self.take_in(connection, &frame, key, *asked, data).await?;
                }
            }
        }
        for (key, state) in omitted {
            self.repeat(key, asked.get(&key), state);
        }
        Ok(())
    }

    /// Gives a replica the answer that the leader implied by leaving its partition out: the logs agree, and nothing has changed.
    fn repeat(&mut self, key: ReplicaKey, asked: Option<&Position>, state: LeaderState) {
        let Some(Followed { replica, .. }) = self.partitions.find(key) else {
            return;
        };
        if let Some(asked) = asked {
            let records = Bytes::new();
            replica.leader_said(FromLeader {
                leader_epoch: asked.leader_epoch,
                offset: asked.offset,
                answer: Answer::Records { records, state },
            });
        }
        if !asked.is_some_and(|asked| replica.is_aligned_in(asked.leader_epoch)) {
            self.unaligned.insert(key, state);
        }
    }

    /// Brings one partition's answer to its replica.
    async fn take_in(
        &mut self,
        connection: &PeerConnection,
        frame: &Bytes,
        key: ReplicaKey,
        asked: Position,
        data: &PartitionData<'_>,
    ) -> Result<(), ExchangeError> {
        let Some(followed) = self.partitions.find(key) else {
            return Ok(());
        };
        let replica = followed.replica.clone();
        let mut must_move = false;
        let answer = match data.error_code {
            ErrorCode::None => {
                let answer = said(frame, data);
                must_move =
                    !matches!(&answer, Answer::Records { records, .. } if records.is_empty());
                Some(answer)
            }
            ErrorCode::OffsetOutOfRange => {
                must_move = true;
                let bounds = exchange::bounds(&self.settings, connection, &replica, key, asked);
                let bounds = bounds.await?;
                bounds.map(|(start, end)| Answer::OutOfRange { start, end })
            }
            code => {
                tracing::debug!(topic = %replica.topic(), partition = %key.partition, ?code, "not fetched");
                None
            }
        };
        let Some(answer) = answer else {
            self.partitions.pause(clock::mono(), key);
            return Ok(());
        };
        replica.leader_said(FromLeader {
            leader_epoch: asked.leader_epoch,
            offset: asked.offset,
            answer,
        });
        if !data.error_code.is_error() && !replica.is_aligned_in(asked.leader_epoch) {
            self.unaligned.insert(key, state_of(data));
        }
        let is_where_it_was = |position: Position| {
            (position.offset, position.last_epoch) == (asked.offset, asked.last_epoch)
        };
        let now_at = self.partitions.find(key).and_then(position);
        match now_at {
            Some(Ok(position)) if must_move && is_where_it_was(position) => {
                self.partitions.pause(clock::mono(), key);
            }
            _ => self.partitions.resume(key),
        }
        Ok(())
    }
}

/// What the leader said of a partition without an error. Where the logs part it says how far its own is committed, too,
/// and that is not true of this one (KAFKA-14704).
pub fn said(frame: &Bytes, data: &PartitionData<'_>) -> Answer {
    if let Some((epoch, end)) = diverging(data) {
        return Answer::Diverged { epoch, end };
    }
    let records = data.records.as_ref().and_then(Records::as_slice);
    Answer::Records {
        records: frame.slice_ref(records.unwrap_or_default()),
        state: state_of(data),
    }
}

fn state_of(data: &PartitionData<'_>) -> LeaderState {
    LeaderState {
        high_watermark: offset(data.high_watermark),
        log_start: offset(data.log_start_offset),
    }
}

fn diverging(data: &PartitionData<'_>) -> Option<(LeaderEpoch, Offset)> {
    let epoch = LeaderEpoch::from_wire(data.diverging_epoch.epoch)?;
    Some((epoch, Offset::from_wire(data.diverging_epoch.end_offset)?))
}

fn offset(raw: i64) -> Offset {
    Offset::from_wire(raw).unwrap_or_default()
}

/// Where a log ends once these records are in it.
fn end_after(end: Offset, records: &[u8]) -> Offset {
    let last = Batches::new(records).map_while(Result::ok).last();
    last.map_or(end, |last| last.header().next_offset())
}

#[cfg(test)]
mod tests {
    use ottla_storage::batch::{BatchBuilder, NewRecord};
    use ottla_storage::time::WallMillis;

    use super::*;
    use crate::wire::messages::fetch::EpochEndOffset;

    /// KAFKA-14704: a former leader took the high watermark from the very answer that told it to truncate, and showed
    /// records as committed that were about to go.
    #[test]
    fn an_answer_that_says_the_logs_part_brings_no_high_watermark() {
        let data = PartitionData {
            high_watermark: 20,
            log_start_offset: 5,
            diverging_epoch: EpochEndOffset {
                epoch: 2,
                end_offset: 12,
            },
            ..PartitionData::default()
        };
        let answer = said(&Bytes::new(), &data);
        assert!(
            matches!(answer, Answer::Diverged { epoch, end }
                if (epoch.get(), end.get()) == (2, 12)),
            "{answer:?}"
        );
        let together = PartitionData {
            diverging_epoch: EpochEndOffset::default(),
            ..data
        };
        let answer = said(&Bytes::new(), &together);
        assert!(
            matches!(answer, Answer::Records { state, .. }
                if state.high_watermark.get() == 20),
            "{answer:?}"
        );
    }

    /// Producers waited for a replica that was held back although each answer brought all that its leader had.
    #[test]
    fn who_gets_the_rest_with_an_answer_has_caught_up() {
        let mut batch = BatchBuilder::new();
        for _ in 0..3 {
            let record = NewRecord {
                timestamp: WallMillis::ZERO,
                key: None,
                value: Some(b"v"),
                headers: &[],
            };
            batch.append(&record).unwrap();
        }
        let mut records = batch.build().unwrap();
        records[..8].copy_from_slice(&5_i64.to_be_bytes());
        let five = Offset::from_wire(5).unwrap();
        assert_eq!(end_after(five, &records).get(), 8);
        assert_eq!(end_after(five, &[]), five);
    }
}
