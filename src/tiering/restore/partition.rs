//! Copies one partition from a backup into the log of its leader. The followers replicate it as
//! usual.

use std::time::Duration;

use ottla_remote::backup::LogBackup;
use ottla_remote::{Error, Result};
use ottla_replica::mirrored::{NotTaken, Step};
use ottla_storage::batch::{BatchBuilder, Batches, EndTxnMarker, ProducerStamp};
use ottla_storage::time::WallMillis;
use ottla_storage::{Excerpt, Offset};
use ottla_telemetry::clock;

use super::places::Listed;
use crate::partition::{Partition, offset};
use crate::{Agent, local_error, rounds};

/// The leader appends about this much and then waits for its followers, which would otherwise fall
/// out of the ISR.
const APPEND_BYTES: usize = 1 << 20;
const COMMIT_WITHIN: Duration = Duration::from_secs(30);
const COMMIT_POLL: Duration = Duration::from_millis(2);

/// A tiered partition is uploaded each time this many chunks were restored, so that the whole
/// partition need not fit on the local disks.
const CHUNKS_PER_UPLOAD: usize = 32;

/// Restores the partition from `source`, and returns the committed end offset.
pub(super) async fn restore(
    agent: &Agent,
    partition: &Partition,
    backup: &Listed,
    source: &LogBackup,
) -> Result<Offset> {
    let end = || partition.view().map(|it| it.log.log_end());
    let start = offset(source.tier.unwrap_or(source.copy).start)?;
    if partition.open().await?.log.log_end() < start {
        take(partition, Step::StartAt(start)).await?;
    }
    for (directory, log) in source.logs() {
        while end()?.get() < log.end {
            let chunks = backup
                .place
                .bucket()
                .chunks(directory, &log, (end()?.get(), i64::MIN), CHUNKS_PER_UPLOAD)
                .await?;
            let before = end()?;
            for chunk in chunks {
                let bytes = backup.place.read_chunk(agent, directory, &chunk).await?;
                // The log may accept only a part of a piece, so each piece starts at the log's
                // current end.
                while let piece = piece_from(Excerpt::records(&bytes).unwrap_or_default(), end()?)
                    && !piece.is_empty()
                {
                    take(partition, Step::Append(bytes.slice_ref(piece))).await?;
                }
                if end()?.get() != chunk.extent.end {
                    break;
                }
            }
            if end()? == before {
                return Err(local_error(format!(
                    "the backup has no valid batch at offset {before}"
                )));
            }
            if partition.replica.is_tiered() {
                rounds::flush(agent, partition).await?;
            }
        }
    }
    abort_open_transactions(partition, WallMillis::from_millis(backup.entry.id)).await?;
    committed(partition).await
}

/// The next batches to append to a log that ends at `end`.
fn piece_from(records: &[u8], end: Offset) -> &[u8] {
    let mut skipped = 0;
    let mut length = 0;
    for batch in Batches::new(records).map_while(Result::ok) {
        if batch.header().next_offset() <= end {
            skipped += batch.header().size();
        } else if length < APPEND_BYTES {
            length += batch.header().size();
        } else {
            break;
        }
    }
    &records[skipped..][..length]
}

/// B1: aborts the transactions that were open at the backup's moment, because no coordinator knows
/// them.
async fn abort_open_transactions(partition: &Partition, moment: WallMillis) -> Result<()> {
    let producers = partition.replica.producers().await.ok_or(Error::Outdated)?;
    for (id, entry) in &producers {
        if let (Some(epoch), Some(_)) = (entry.epoch(), entry.txn_first_offset()) {
            let marker = EndTxnMarker {
                is_commit: false,
                coordinator_epoch: entry.coordinator_epoch().max(0),
            };
            let builder = BatchBuilder::end_txn(
                ProducerStamp {
                    id: *id,
                    epoch,
                    base_sequence: None,
                },
                marker,
                moment,
            )
            .map_err(local_error)?;
            let batch = builder
                .base_offset(partition.view()?.log.log_end())
                .leader_epoch(partition.epoch)
                .build()
                .map_err(local_error)?;
            take(partition, Step::Append(batch.into())).await?;
        }
    }
    Ok(())
}

async fn take(partition: &Partition, step: Step) -> Result<()> {
    let end = committed(partition).await?;
    let deadline = clock::uptime() + COMMIT_WITHIN;
    let taken = loop {
        let taken = partition
            .replica
            .mirror(partition.epoch, end, step.clone())
            .await;
        // Retry, because the log's files may not be ready yet, and a failure would cause the chunk
        // to be downloaded again.
        if taken != Err(NotTaken::Outdated)
            || partition.view()?.log.log_end() != end
            || clock::uptime() > deadline
        {
            break taken;
        }
        tokio::time::sleep(COMMIT_POLL).await;
    };
    taken.map_err(|error| match error {
        NotTaken::Outdated => Error::Outdated,
        NotTaken::Disk(reason) | NotTaken::Invalid(reason) => local_error(reason),
    })
}

/// Waits until the whole log is committed, and returns its end.
async fn committed(partition: &Partition) -> Result<Offset> {
    let deadline = clock::uptime() + COMMIT_WITHIN;
    while clock::uptime() < deadline {
        let led = partition.view()?;
        if led.high_watermark() == led.log.log_end() {
            return Ok(led.high_watermark());
        }
        tokio::time::sleep(COMMIT_POLL).await;
    }
    Err(local_error(
        "its replicas do not confirm the records: see `ottla cluster health`",
    ))
}
