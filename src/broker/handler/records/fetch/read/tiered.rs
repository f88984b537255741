//! Reads a partition that may have records in the object store.
//!
//! Consumers see a log start offset that includes the object store, while followers see the start
//! of the local log. If the records have not been downloaded yet, the partition returns no records
//! and no error, so the other partitions of the fetch do not wait for the store.

use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::error_code::ErrorCode;

use super::{
    FetchResults, PartitionAsk, PartitionRead, PartitionView, Reader, Source, check_leader_epoch,
    read_from_view,
};
use crate::remote::Remote;

pub(super) fn read(
    remote: &Remote,
    source: &Source<'_>,
    ask: &PartitionAsk,
    reader: Reader,
    results: &mut FetchResults,
) -> Result<PartitionRead, ErrorCode> {
    let replica = source.replica;
    let view = &source.view;
    let read_log = source.read_log;
    check_leader_epoch(view.leader_epoch, ask.current_leader_epoch)?;
    let offset = Offset::from_wire(ask.fetch_offset).ok_or(ErrorCode::OffsetOutOfRange)?;
    let is_local = offset >= view.log.log_start();
    let Some(log) = remote.log(replica.key()) else {
        if !is_local && view.led.is_none() && replica.is_tiered() {
            // Send the consumer to the leader, because the offset may still be valid. The records
            // may have been uploaded to remote storage and deleted locally before this follower's
            // metadata shows the upload.
            return Err(ErrorCode::NotLeaderOrFollower);
        }
        return read_from_view(view, ask, reader, read_log);
    };
    if reader.is_follower && is_local {
        return read_from_view(view, ask, reader, read_log);
    }
    let mut read = if offset.get() < log.start {
        return Err(ErrorCode::OffsetOutOfRange);
    } else if reader.is_follower {
        return Err(ErrorCode::OffsetMovedToTieredStorage);
    } else if is_local {
        read_from_view(view, ask, reader, read_log)?
    } else if reader.bytes_left == 0 && !reader.is_one_batch_due {
        PartitionRead::without_records_from_view(view)
    } else {
        let wakeup_count = remote.wakeup_count();
        if let Some(chunk) = remote.get_or_request_chunk_at(replica.key(), offset) {
            // Answer at once. A read stops at the end of this downloaded chunk, so waiting for
            // `min_bytes` would not enlarge the result.
            results.is_urgent = true;
            // The usual divergence check is unreliable on a chunk (one downloaded object), which
            // holds only part of the leader epoch history. Skip the check, except in one clear
            // case: the record before `offset` has a newer epoch than the last one that the client
            // fetched. The client, for example a mirror, then holds a record that has since been
            // replaced.
            let before = chunk.epoch_at(offset.saturating_sub(1));
            let is_replaced = ask.last_fetched_epoch < LeaderEpoch::to_wire(before);
            read_from_view(
                &PartitionView {
                    log: &chunk,
                    led: None,
                    ..*view
                },
                &PartitionAsk {
                    last_fetched_epoch: if is_replaced {
                        ask.last_fetched_epoch
                    } else {
                        -1
                    },
                    ..*ask
                },
                reader,
                read_log,
            )?
        } else {
            results.download_count_at_miss.get_or_insert(wakeup_count);
            PartitionRead::without_records_from_view(view)
        }
    };
    read.log_start_offset = log.start;
    Ok(read)
}
