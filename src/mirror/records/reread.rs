//! Reads the source's log outside of any fetch session, usually at offsets that the copy has
//! already passed.

use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use bytes::Bytes;
use ottla_client::{Link, Said};
use ottla_replica::Replica;
use ottla_storage::batch::Batches;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::Uuid;
use ottla_wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla_wire::records::Records;
use tokio::time::sleep;

use super::feed::{TRANSFER_WITHIN, WAIT_MAX};
use crate::source::explained;

/// A read needs retries, because a source returns no records while it enforces a quota or loads
/// them from its object store.
const ATTEMPTS_MAX: usize = 6;

/// The source's leader of a partition, in one leader epoch.
pub(crate) struct SourceLog<'a> {
    pub(crate) link: &'a Link,
    pub(crate) replica: &'a Replica,
    pub(crate) topic_id: Uuid,
    pub(crate) leader_epoch: LeaderEpoch,
}

impl SourceLog<'_> {
    /// Returns at least one whole batch that reaches `offset`. The last batch may be cut off.
    pub(crate) async fn read(&self, offset: Offset, bytes_max: i32) -> Result<Bytes> {
        let partitions = vec![FetchPartition {
            partition: self.replica.key().partition.get(),
            current_leader_epoch: self.leader_epoch.get(),
            fetch_offset: offset.get(),
            partition_max_bytes: bytes_max,
            ..FetchPartition::default()
        }];
        let request = FetchRequest {
            max_wait_ms: WAIT_MAX.as_millis().try_into()?,
            min_bytes: 1,
            max_bytes: bytes_max,
            topics: vec![FetchTopic {
                topic: self.replica.topic().to_string().into(),
                topic_id: self.topic_id,
                partitions,
            }],
            ..FetchRequest::default()
        };
        for _ in 0..ATTEMPTS_MAX {
            let answer = self
                .link
                .call_waiting(&request, TRANSFER_WITHIN)
                .await
                .map_err(explained)?;
            let response = answer.decode()?;
            let data = response
                .responses
                .first()
                .and_then(|it| it.partitions.first());
            let code = data.map_or(response.error_code, |it| it.error_code);
            ensure!(
                !code.is_error(),
                "the source cannot read offset {offset}: {}",
                Said(code)
            );
            let records = data
                .and_then(|it| it.records.as_ref())
                .and_then(Records::as_slice)
                .unwrap_or_default();
            if let Some(first) = Batches::new(records).next() {
                let first = first.ok().filter(|it| it.header().last_offset() >= offset);
                first.with_context(|| {
                    format!("the source has sent no valid batch for offset {offset}")
                })?;
                return Ok(answer.frame().slice_ref(records));
            }
            let throttle = Duration::from_millis(response.throttle_time_ms.try_into().unwrap_or(0));
            sleep(throttle.min(TRANSFER_WITHIN)).await;
        }
        bail!("the source sends no records at offset {offset}")
    }
}
