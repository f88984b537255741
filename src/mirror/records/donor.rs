//! Fetches records from the source again, to fill a hole that no replica in this cluster can fill.
//!
//! X4: a batch from the source is used only if the source's topic id is unchanged, and the local
//! log has the batch's leader epoch at the batch's offset.

mod piece;

use std::ops::Range;
use std::sync::Arc;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use ottla_broker::Broker;
use ottla_broker::apply::partition_config;
use ottla_metadata::mirror::MirrorState;
use ottla_replica::repair::Lent;
use ottla_replica::view::View;
use ottla_replica::{Replica, ReplicaKey};
use ottla_runtime::task;
use ottla_storage::Offset;
use tokio::task::spawn_blocking;

use super::contradiction::halt;
use super::copier::leader_of;
use crate::local::find;

use super::reread::SourceLog;
use crate::source::Source;
use crate::sync::topics::is_same_topic;
use piece::{Piece, Surroundings};

/// Each piece becomes a segment of its own.
const PIECE_BYTES_MAX: i32 = 8 << 20;

/// Serves this broker's repair requests until the future is dropped.
pub(crate) async fn run(broker: Arc<Broker>) {
    let mut loans = broker.loans();
    while let Some(loan) = loans.recv().await {
        let broker = broker.clone();
        task::spawn_local(async move {
            let lent = supply_patch(&broker, loan.key, loan.hole).await;
            drop(loan.answer.send(lent.map_err(|error| error.to_string())));
        });
    }
}

async fn supply_patch(
    broker: &Broker,
    key: ReplicaKey,
    hole: Range<Offset>,
) -> Result<Option<Lent>> {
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
    let Some(piece) = Piece::of(&records, &hole, &|offset| log.epoch_at(offset)) else {
        return Ok(None);
    };
    let config = partition_config(broker.here(), &broker.metadata.image(), key);
    if config.cleanup.compact || broker.replicas.cleaned_to(&replica) > log.log_start() {
        let around = Surroundings {
            has_earlier_records: hole.start > log.log_start(),
            has_later_gaps: spawn_blocking(move || log.has_gaps(hole.end..log.log_end())).await??,
        };
        ensure!(
            !piece.may_revive_keys(around),
            "the topic was compacted, so a repair could bring deleted keys back: if the source still has all that you need, \
                 delete the local topic to copy it again"
        );
    }
    Ok(Some(Lent::Records {
        records: records.slice(..piece.bytes),
        end: piece.end,
    }))
}

/// The source's batches from `offset` on, or `None` if it has replaced the topic.
async fn fetch(broker: &Broker, replica: &Replica, offset: Offset) -> Result<Option<Bytes>> {
    let image = broker.metadata.image();
    let key = replica.key();
    let name = replica.topic();
    let state = image
        .mirrors()
        .topic(key.topic)
        .context("the topic was deleted")?;
    let mirror = find(&image, &state.mirror)?;
    ensure!(
        mirror.state == MirrorState::Running,
        crate::complete::PAUSED
    );
    let mut source = Source::of(broker, mirror)?;
    let metadata = source.metadata(Some(&[name.to_string()])).await?;
    let (topic, address, leader_epoch) =
        leader_of(&metadata, replica).map_err(anyhow::Error::msg)?;
    if !is_same_topic(state, topic) {
        return Ok(None);
    }
    ensure!(
        state.stop_of(key.partition.get()).is_none() && halt(&image, &state.mirror).is_none(),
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
