//! Fetches records from the source again, for a hole that nothing in this cluster can fill.
//!
//! X4: the source lends a batch only if it has the same topic id, and the local log has the batch's leader epoch at its offset.

use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use ottla_storage::{LogView, Offset};
use tokio::task::spawn_blocking;

use super::copier::leader_of;
use super::local::find;
use super::progress::markers::headers;
use super::reread::SourceLog;
use super::source::Source;
use super::topics::is_same_topic;
use crate::broker::Broker;
use crate::broker::apply::partition_config;
use crate::metadata::mirror::MirrorState;
use crate::replica::repair::Lent;
use crate::replica::view::View;
use crate::replica::{Replica, ReplicaKey};
use crate::task;

/// Each piece becomes a segment of its own.
const PIECE_BYTES_MAX: i32 = 8 << 20;

/// Answers the repairs of this broker until it is dropped.
pub(super) async fn run(broker: Arc<Broker>) {
    let mut loans = broker.loans();
    while let Some(loan) = loans.recv().await {
        let broker = broker.clone();
        task::spawn_local(async move {
            let lent = lend(&broker, loan.key, loan.hole).await;
            drop(loan.answer.send(lent.map_err(|error| error.to_string())));
        });
    }
}

async fn lend(broker: &Broker, key: ReplicaKey, hole: Range<Offset>) -> Result<Option<Lent>> {
    let replica = broker
        .replicas
        .find(key.topic, key.partition)
        .context("the replica was removed")?;
    let Some(records) = fetch(broker, &replica, hole.start).await? else {
        return Ok(None);
    };
    let log = match &**replica.view() {
        View::Led(led) => led.log.clone(),
        View::Followed(followed) => followed.log.clone(),
        View::Closed | View::Refused(_) => bail!("the local log is not open"),
    };
    let Some(piece) = Piece::of(&records, &hole, &log) else {
        return Ok(None);
    };
    let config = partition_config(broker.here(), &broker.metadata.image(), key);
    if config.cleanup.compact || broker.replicas.cleaned_to(&replica) > log.log_start() {
        // The two cleaners do not wait for each other, as those of replicas do (R10). The source's may have removed a tombstone or a
        // marker for an earlier local record, and the local one may have removed one for a record in the hole.
        let may_miss = piece.has_gaps && hole.start > log.log_start();
        ensure!(
            !may_miss && !spawn_blocking(move || log.has_gaps(hole.end..log.log_end())).await??,
            "the topic was compacted, so a repair could bring deleted keys back: delete the local topic to copy it again"
        );
    }
    Ok(Some(Lent::Records {
        records: records.slice(..piece.bytes),
        end: piece.end,
    }))
}

/// The source's batches from `offset` on, or `None` if it has replaced the topic.
async fn fetch(broker: &Broker, replica: &Replica, offset: Offset) -> Result<Option<Bytes>> {
    let (image, key, name) = (broker.metadata.image(), replica.key(), replica.topic());
    let state = image
        .mirrors()
        .topic(key.topic)
        .context("the topic was deleted")?;
    let mirror = find(&image, &state.mirror)?;
    ensure!(
        mirror.state == MirrorState::Running,
        "the mirror is paused: run `ottla mirror resume`"
    );
    let mut source = Source::of(broker, mirror)?;
    let metadata = source.metadata(Some(&[name.to_string()])).await?;
    let (topic, address, leader_epoch) =
        leader_of(&metadata, replica).map_err(anyhow::Error::msg)?;
    if !is_same_topic(state, topic) {
        return Ok(None);
    }
    ensure!(
        state.stop_of(key.partition.get()).is_none(),
        "the mirror has stopped copying the partition: see `ottla mirror status`"
    );
    let link = &source.client.own_link(address.clone());
    let log = SourceLog {
        link,
        replica,
        topic_id: topic.id,
        leader_epoch,
    };
    log.read(offset, PIECE_BYTES_MAX).await.map(Some)
}

/// The part of the source's answer that belongs into a hole.
struct Piece {
    bytes: usize,
    end: Offset,
    has_gaps: bool,
}

impl Piece {
    /// Returns `None` if the first batch is from another history.
    fn of(records: &[u8], hole: &Range<Offset>, log: &LogView) -> Option<Self> {
        let mut piece = Self {
            bytes: 0,
            end: hole.start,
            has_gaps: false,
        };
        for header in headers(records) {
            let first = header.base_offset().max(hole.start);
            if piece.end == hole.end || header.leader_epoch() != log.epoch_at(first) {
                break;
            }
            piece.has_gaps |=
                first > piece.end || header.record_count() <= header.last_offset_delta();
            if header.next_offset() <= hole.end {
                piece.bytes += header.size();
            } else if first < hole.end && header.record_count() > 0 {
                // The same history has no batch that crosses the end of the hole.
                break;
            }
            piece.end = header.next_offset().min(hole.end);
        }
        (piece.end > hole.start).then_some(piece)
    }
}
