//! Reads and trims the log of a partition, only in its leader's epoch.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_broker::aborted::AbortedBatches;
use ottla_quorum::relay::node_link;
use ottla_schedule::{Entry, KeyHasher, RecordCopy, Settings, Turn, Written};
use ottla_storage::batch::{BatchHeader, Batches, Record};
use ottla_storage::time::WallMillis;
use ottla_storage::{LogView, Offset, ReadLimits};
use ottla_wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};

use crate::cache::Cached;
use crate::partition::Partition;

/// The size of one step through the log, both on disk and without compression. A step takes at least
/// one batch.
const INDEX_STEP_BYTES: usize = 256 << 10;
const COPY_STEP_BYTES: usize = 32 << 10;
const TRIM_TIMEOUT_MS: u16 = 5000;

#[derive(Clone, Copy)]
struct Step {
    /// The step begins with the batch that holds this offset.
    from: Offset,
    /// It passes over the records of that batch below this offset.
    lowest: Offset,
    bytes: usize,
}

/// The next committed records from `from` on, and the offset after them.
pub(crate) async fn read_entries(
    partition: &Partition,
    from: Offset,
    hasher: KeyHasher,
) -> Result<(Vec<Entry>, Offset)> {
    let settings = partition.settings;
    let step = Step {
        from,
        lowest: from,
        bytes: INDEX_STEP_BYTES,
    };
    read(partition, step, move |header, record| {
        let key = record.key.filter(|_| settings.replaces);
        Ok(Some(Entry {
            offset: record.offset,
            due: due_time(&settings, header, record)?,
            key: key.map(|it| hasher.hash(it)),
        }))
    })
    .await
}

/// Copies the record `first`, and those near it in the log whose turns come after it and are
/// due by `horizon`.
pub(crate) async fn read_copies(
    partition: &Partition,
    first: Turn,
    horizon: WallMillis,
) -> Result<Vec<(Turn, Cached)>> {
    let settings = partition.settings;
    let topic = partition.replica.topic().clone();
    let copy = move |header: &BatchHeader, record: &Record<'_>| {
        let offset = record.offset;
        let turn = due_time(&settings, header, record)?.map(|due| Turn { due, offset });
        let Some(turn) = turn.filter(|it| *it >= first && it.due <= horizon) else {
            return Ok(None);
        };
        let cached = Cached {
            copy: RecordCopy::of(&topic, record),
            compression: header.attributes().compression()?,
        };
        Ok(Some((turn, cached)))
    };
    // The due times in a batch may descend, and each record must not cost a read of the whole batch.
    let step = Step {
        from: first.offset,
        lowest: Offset::ZERO,
        bytes: COPY_STEP_BYTES,
    };
    Ok(read(partition, step, copy).await?.0)
}

/// `None` for a cancellation.
fn due_time(
    settings: &Settings,
    header: &BatchHeader,
    record: &Record<'_>,
) -> Result<Option<WallMillis>> {
    let written = Written::of(record);
    if settings.is_cancellation(&written) {
        return Ok(None);
    }
    let due = settings.due_time(&written, header.max_timestamp());
    let due = due.with_context(|| format!("the record at offset {} has no time", record.offset))?;
    Ok(Some(due))
}

/// Returns what `convert` makes of the step's committed records, and the offset after them.
async fn read<T: Send + 'static>(
    partition: &Partition,
    step: Step,
    convert: impl Fn(&BatchHeader, &Record<'_>) -> Result<Option<T>> + Send + 'static,
) -> Result<(Vec<T>, Offset)> {
    let led = partition.led().context("the leader has changed")?;
    let take_step = move || {
        let mut converted = Vec::new();
        let mut visit = |header: &BatchHeader, record: &Record<'_>| {
            converted.extend(convert(header, record)?);
            Ok(())
        };
        let end = visit_records(&led.log, step, led.last_stable_offset(), &mut visit)?;
        Ok((converted, end))
    };
    let read = partition.broker().read_from_disk(take_step).await;
    ensure!(partition.led().is_some(), "the leader has changed");
    read
}

fn visit_records(
    log: &LogView,
    step: Step,
    last_stable: Offset,
    visit: &mut dyn FnMut(&BatchHeader, &Record<'_>) -> Result<()>,
) -> Result<Offset> {
    let from = step.from.max(log.log_start());
    let lowest = step.lowest.max(log.log_start());
    if from >= last_stable {
        return Ok(last_stable);
    }
    let limits = ReadLimits {
        bytes_max: step.bytes as u64,
        upper_bound: last_stable,
        is_one_batch_due: true,
    };
    let range = log.read(from, limits)?;
    let aborted = AbortedBatches::of(log, from, &range)?;
    let bytes = range.read_to_vec()?;
    let mut end = from;
    let mut visited_bytes = 0;
    for batch in Batches::new(&bytes) {
        let batch = batch?;
        let header = batch.header();
        // A copy gets a new checksum, which would hide any damage since the log's own check.
        let is_intact = batch.is_crc_valid();
        if !is_intact {
            range.distrust();
        }
        ensure!(
            is_intact,
            "the batch at offset {} is damaged",
            header.base_offset()
        );
        if aborted.leave_records_in(header) {
            // The leader has limited this size when it accepted the batch.
            let records = batch.records(usize::MAX)?;
            visited_bytes += records.body().len();
            for record in &records {
                let record = record?;
                if record.offset >= lowest {
                    visit(header, &record)?;
                }
            }
        }
        end = header.next_offset();
        if visited_bytes >= step.bytes {
            break;
        }
    }
    ensure!(end > from, "the log has no batch at offset {from}");
    Ok(end)
}

/// Deletes the records below an offset.
pub(crate) async fn trim(partition: &Partition, below: Offset) -> Result<()> {
    if partition.led().is_none_or(|it| below <= it.log.log_start()) {
        return Ok(());
    }
    let broker = partition.broker();
    let timeout = 2 * Duration::from_millis(TRIM_TIMEOUT_MS.into());
    let link = node_link(broker, &partition.node.to_replicas, broker.id, timeout);
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: (**partition.replica.topic()).into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: partition.replica.key().partition.get(),
                offset: below.get(),
            }],
        }],
        timeout_ms: TRIM_TIMEOUT_MS.into(),
    };
    let answer = link
        .context("this broker is not registered")?
        .call(&request)
        .await?;
    for trimmed in answer.decode()?.topics.iter().flat_map(|it| &it.partitions) {
        answer.check(trimmed.error_code)?;
    }
    Ok(())
}
