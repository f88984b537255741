//! Computes a consumer's backlog in the partitions that this broker leads: the number of unread
//! records, and the oldest unread record's age.
//!
//! Finding the age requires reading a batch header, which may block on the disk, so lookups run on
//! separate threads.

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{PartitionIndex, TopicId};
use ottla_replica::Replica;
use ottla_replica::ReplicaKey;
use ottla_replica::view::View;
use ottla_storage::{LogView, Offset};
use ottla_telemetry::clock;
use ottla_wire::backlog::{self, Backlog, Position};

use super::Broker;
use crate::remote::Call;

/// The maximum number of concurrent lookups of a consumer's backlog (its unread records). Each
/// lookup uses a thread, so this limits how many threads a hung disk can block.
pub(super) const CONCURRENT_LOOKUPS_MAX: usize = 2;
/// How long a backlog lookup waits for a free thread. A later result would be too late for the
/// metrics scrape that asked for it.
const THREAD_WAIT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a backlog lookup waits for closed logs to open, and also how long it waits for
/// timestamps from the object store. A log that takes longer continues to open in the background,
/// so that a later lookup can use it.
const STORAGE_WAIT_TIMEOUT: Duration = Duration::from_millis(300);

/// Answers another node's request for consumer backlogs. The answer is empty if `body` is malformed
/// or no thread becomes free in time.
pub async fn answer(broker: Arc<Broker>, body: &[u8]) -> Vec<u8> {
    let backlogs = async { look_up(broker, backlog::decode_call(body)?).await }.await;
    backlogs.as_deref().map_or_default(backlog::encode_answer)
}

/// Returns the backlog for each consumer position (a partition and an offset). `None` if no thread
/// becomes free in time.
pub async fn look_up(broker: Arc<Broker>, positions: Vec<Position>) -> Option<Vec<Backlog>> {
    let permit = broker.backlog_lookups.clone().acquire_owned();
    let permit = tokio::time::timeout(THREAD_WAIT_TIMEOUT, permit)
        .await
        .ok()?
        .ok()?;
    let all = move || {
        let _permit = permit;
        open_logs_with_backlog(&broker, &positions);
        let backlogs: Vec<_> = positions
            .iter()
            .map(|position| backlog_at(&broker, position).unwrap_or_default())
            .collect();
        (broker, positions, backlogs)
    };
    let (broker, positions, mut backlogs) = tokio::task::spawn_blocking(all).await.ok()?;
    let deadline = clock::mono().saturating_add(STORAGE_WAIT_TIMEOUT);
    for (position, backlog) in positions.iter().zip(&mut backlogs) {
        if backlog.records.is_some()
            && let Some(key) = key_if_backlog_is_remote(&broker, position)
        {
            backlog.age_ms =
                remote_chunk_age_ms(&broker, key, position.offset, deadline.since(clock::mono()))
                    .await;
        }
    }
    Some(backlogs)
}

/// Returns the partition's key if this broker leads it and the consumer's first unread record is
/// only in the object store.
fn key_if_backlog_is_remote(broker: &Broker, position: &Position) -> Option<ReplicaKey> {
    let replica = find_replica(broker, position)?;
    let first = broker.remote.log(replica.key())?.start.max(position.offset);
    let View::Led(led) = &**replica.view() else {
        return None;
    };
    (first < led.log.log_start().get()).then(|| replica.key())
}

/// Finds the chunk (an object in tiered storage) that holds `offset`, and returns the age of the
/// chunk's newest record. The timestamp comes from the partition's list of chunks, so no records
/// are downloaded.
async fn remote_chunk_age_ms(
    broker: &Broker,
    key: ReplicaKey,
    offset: i64,
    within: Duration,
) -> Option<u64> {
    if within.is_zero() {
        return None;
    }
    let located = broker
        .remote
        .ask_tiering_thread(|answer| Call::Locate(key, (offset, 0), answer));
    let (_, written) = tokio::time::timeout(within, located).await.ok()?.ok()??;
    Some(u64::try_from(clock::wall().as_millis() - written).unwrap_or(0))
}

fn find_replica(broker: &Broker, position: &Position) -> Option<Arc<Replica>> {
    let partition = PartitionIndex::from_wire(position.partition)?;
    broker
        .replicas
        .find(TopicId::new(position.topic), partition)
}

/// Starts opening each closed log that has records at or after a consumer's position, and waits a
/// limited time for these logs to open.
fn open_logs_with_backlog(broker: &Broker, positions: &[Position]) {
    let image = broker.metadata.image();
    let deadline = clock::uptime() + STORAGE_WAIT_TIMEOUT;
    let is_closed = |replica: &Arc<Replica>| matches!(**replica.view(), View::Closed);
    let unread = |position: &Position| {
        let replica = find_replica(broker, position).filter(is_closed)?;
        let extent = broker.replicas.extent(&replica, &image)?;
        (position.offset.max(extent.start.get()) < extent.end.get()).then_some(replica)
    };
    let opening: Vec<_> = positions.iter().filter_map(unread).collect();
    for replica in &opening {
        replica.ask_open();
    }
    while opening.iter().any(is_closed) && clock::uptime() < deadline {
        std::thread::park_timeout(Duration::from_millis(5));
    }
}

fn backlog_at(broker: &Broker, position: &Position) -> Option<Backlog> {
    let replica = find_replica(broker, position)?;
    let offset = Offset::from_wire(position.offset)?;
    let extent = broker.replicas.extent(&replica, &broker.metadata.load())?;
    let unread_from = offset.max(extent.start);
    let age_ms = match &*replica.view_owned() {
        View::Followed(_) | View::Refused(_) => return None,
        View::Closed if unread_from < extent.end => None,
        View::Led(led) if unread_from < extent.high_watermark => {
            broker
                .replicas
                .home_of(&replica)
                .filter(|dir| broker.replicas.answers(dir))?;
            oldest_unread_age_ms(&led.log, unread_from..extent.high_watermark)
        }
        View::Closed | View::Led(_) => Some(0),
    };
    Some(Backlog {
        records: Some(extent.high_watermark.since(offset).unwrap_or(0)),
        age_ms,
    })
}

/// The age of the oldest unread record, ignoring transaction markers and aborted records. A
/// consumer application never receives those, so its committed offset can stay below them even when
/// it has processed everything.
fn oldest_unread_age_ms(log: &LogView, unread: Range<Offset>) -> Option<u64> {
    let Some(first) = log.first_record_in(unread).ok()? else {
        return Some(0);
    };
    let written = log.timestamp_near(first).ok()??;
    Some(u64::try_from(clock::wall().millis_since(written)).unwrap_or(0))
}
