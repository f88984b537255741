//! Finds records by timestamp, both in the local log and in tiered storage.

use std::sync::Arc;

use ottla_replica::ReplicaKey;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LogView, Offset, ReadError, TimestampHit};
use ottla_wire::error_code::ErrorCode;

use super::Call;
use crate::threads::thread_pool::FIRST_ATTEMPT_BUDGET;
use crate::{Broker, ToErrorCode as _};

type LookupResult = Result<Option<TimestampHit>, ErrorCode>;

impl Broker {
    /// Finds the first record at or after `timestamp`, or the first record with the highest
    /// timestamp if `timestamp` is `None`. `deadline` limits only the search in the object store.
    pub(crate) async fn find_by_timestamp(
        &self,
        key: ReplicaKey,
        local: &LogView,
        timestamp: Option<WallMillis>,
        deadline: MonoMillis,
    ) -> LookupResult {
        let start = self.remote.log_start(key, local);
        let nearby = self
            .find_timestamp_in_log_view(local.starting_at(start), timestamp)
            .await;
        let Some(log) = self.remote.log(key).filter(|_| start < local.log_start()) else {
            return nearby;
        };
        let highest = || {
            nearby.map(|hit| {
                hit.map_or(0, |it| it.timestamp.as_millis())
                    .max(log.max_timestamp)
            })
        };
        let timestamp = timestamp.map_or_else(highest, |it| Ok(it.as_millis()))?;
        if log.end < local.log_start().get() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        if log.max_timestamp < timestamp {
            return nearby;
        }
        let within = deadline.since(ottla_telemetry::clock::mono());
        let earlier = tokio::time::timeout(
            within,
            Box::pin(self.find_timestamp_in_remote_log(key, start..local.log_start(), timestamp)),
        )
        .await;
        earlier
            .map_err(|_| ErrorCode::RequestTimedOut)??
            .map_or(nearby, |hit| Ok(Some(hit)))
    }

    async fn find_timestamp_in_remote_log(
        &self,
        key: ReplicaKey,
        mut offsets: std::ops::Range<Offset>,
        timestamp: i64,
    ) -> LookupResult {
        loop {
            let located = self
                .remote
                .ask_tiering_thread(|answer| {
                    Call::Locate(key, (offsets.start.get(), timestamp), answer)
                })
                .await;
            let Some((from, _)) = located
                .map_err(|_| ErrorCode::OffsetNotAvailable)?
                .filter(|it| it.0 < offsets.end)
            else {
                return Ok(None);
            };
            // If retention has deleted the chunk since it was located, locate the next candidate.
            let Some(chunk) = self.remote.wait_for_chunk(key, from).await else {
                continue;
            };
            if let Some(hit) = self
                .find_timestamp_in_log_view(
                    chunk.starting_at(from),
                    Some(WallMillis::from_millis(timestamp)),
                )
                .await?
            {
                return Ok(Some(hit));
            }
            offsets.start = chunk.log_end();
        }
    }

    async fn find_timestamp_in_log_view(
        &self,
        log: LogView,
        timestamp: Option<WallMillis>,
    ) -> LookupResult {
        let log = Arc::new(log);
        let search = move |work_max| {
            let found = match timestamp {
                Some(timestamp) => log.offset_for_timestamp(timestamp, work_max),
                None => log.max_timestamp(work_max),
            };
            (!matches!(found, Err(ReadError::Longer))).then_some(found)
        };
        let first = search.clone();
        let found = match self
            .disk_reads
            .run(move || first(FIRST_ATTEMPT_BUDGET))
            .await
        {
            Some(found) => found,
            // The search needs more work than `FIRST_ATTEMPT_BUDGET` allows, so repeat it in a
            // thread pool. The pools have only a few threads, which limits the memory used for
            // decompression.
            None => self.worker_pools.run_with_growing_budget(search).await,
        };
        found.map_err(|error| {
            tracing::error!(
                error = &error as &dyn std::error::Error,
                "could not look up a timestamp"
            );
            error.code()
        })
    }
}
