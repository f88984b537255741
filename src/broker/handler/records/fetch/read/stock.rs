//! Reads a partition for a stock consumer, which knows only the answers that Kafka gives (decision
//! 0061).
//!
//! - A batch without records is left out if a record follows that the consumer may read. Otherwise
//!   the consumer gets the last such batch, which takes it to the end of the log.
//! - One call reads at most the consumer's size limit. If that holds no record, the caller repeats
//!   the call on the pool for disk reads.
//! - At a hole, the leader returns no records and no error, and a follower sends the consumer to
//!   the leader.

use ottla_storage::{Offset, Sifted};
use ottla_wire::error_code::ErrorCode;

use super::{FetchResults, PartitionAsk, PartitionRead, Reader, Source, report_read_error};

/// A response reads no further partition once it has this many bytes of copied batches. No single
/// copy is larger either.
const JOINED_BYTES_MAX: i32 = 4 << 20;

pub(super) fn read(
    source: &Source<'_>,
    ask: &PartitionAsk,
    mut reader: Reader,
    results: &mut FetchResults,
) -> Result<PartitionRead, ErrorCode> {
    let log = source.view.log;
    let joined_max = u64::from(JOINED_BYTES_MAX.unsigned_abs());
    let mut ask = *ask;
    if let Some(next) = results.continues_at {
        ask.fetch_offset = next.get();
        // The first step has checked the consumer's epoch against its own offset.
        ask.last_fetched_epoch = -1;
    }
    let Some(offset) = Offset::from_wire(ask.fetch_offset) else {
        return source.read(&ask, reader, results);
    };
    let upper_bound = reader.upper_bound(&source.view);
    let key = source.replica.key();
    let store = source.remote.filter(|_| offset < log.log_start());
    let known_end = store.and_then(|store| store.end_of_empty_batches(key, offset));
    if let Some(end) = known_end.filter(|end| *end < upper_bound) {
        return Ok(continued(source, end));
    }
    if results.joined_bytes >= joined_max {
        reader.bytes_left = 0;
    }
    if ask.max_bytes > JOINED_BYTES_MAX && log.has_empty_batches_near(offset) {
        // More would be verified, but not sent.
        ask.max_bytes = JOINED_BYTES_MAX;
    }
    let was_urgent = results.is_urgent;
    let mut read = match source.read(&ask, reader, results) {
        Err(ErrorCode::KafkaStorageError) if log.holes().any(|it| it.contains(&offset)) => {
            return at_hole(source);
        }
        read => read?,
    };
    let Some(range) = read.range.take() else {
        return Ok(read);
    };
    let sifted = range.without_empty_batches(joined_max);
    match sifted.map_err(|error| report_read_error(log, offset, &error))? {
        Sifted::Records(range) => {
            if range.file().is_none() {
                results.joined_bytes += range.len();
            }
            read.range = Some(range);
        }
        Sifted::OnlyEmpty { last, end } if end >= upper_bound => read.range = Some(last),
        Sifted::OnlyEmpty { end, .. } => {
            if let Some(store) = store {
                store.note_empty_batches(key, offset..end);
            }
            // A downloaded chunk ends the wait only if it has something to send.
            results.is_urgent = was_urgent;
            return Ok(continued(source, end));
        }
    }
    Ok(read)
}

fn continued(source: &Source<'_>, next: Offset) -> PartitionRead {
    PartitionRead {
        continues_at: Some(next),
        ..PartitionRead::without_records_from_view(&source.view)
    }
}

fn at_hole(source: &Source<'_>) -> Result<PartitionRead, ErrorCode> {
    if source.view.led.is_none() {
        return Err(ErrorCode::NotLeaderOrFollower);
    }
    let mut read = PartitionRead::without_records_from_view(&source.view);
    let tiered = source.remote.and_then(|it| it.log(source.replica.key()));
    if let Some(log) = tiered {
        read.log_start_offset = log.start;
    }
    Ok(read)
}
