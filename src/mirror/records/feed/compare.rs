//! Compares the last batch of each connecting lane with the source's, in one request for many
//! partitions.

use std::rc::Rc;

use anyhow::Result;
use ottla_client::{At, Said};
use ottla_replica::ReplicaKey;
use ottla_storage::batch::BatchHeader;
use ottla_storage::{LogView, ReadError, ReadLimits};
use ottla_wire::error_code::ErrorCode;
use tokio::task::spawn_blocking;

use super::FeedTask;
use crate::records::contradiction::Contradiction;
use crate::records::lane::{Lane, Stage};
use crate::records::last_batch::{Facts, Reply, Verdict};
use crate::records::probe::{self, PROBES_MAX, Probe};
use crate::source::explained;

impl FeedTask {
    /// Compares as many of these partitions as fit in one response. The next round visits all of
    /// them again.
    pub(super) async fn compare(&mut self, keys: &[ReplicaKey]) -> Result<()> {
        for key in keys {
            self.feed.mark_changed(*key);
        }
        let batches = self.last_batches(keys).await?;
        let mut probes = Vec::new();
        for (lane, own) in &batches {
            probes.extend(lane.route().map(|route| Probe {
                key: lane.name(),
                topic_id: route.topic_id,
                leader_epoch: Some(route.leader_epoch),
                offset: own.last_offset(),
                bytes_max: own.size(),
            }));
        }
        if probes.is_empty() {
            return Ok(());
        }
        let replies = probe::send(&self.link, &probes).await.map_err(explained)?;
        let out_of_range = replies
            .iter()
            .filter(|(_, it)| **it == Reply::Refused(ErrorCode::OffsetOutOfRange));
        let out_of_range: Vec<_> = out_of_range.map(|(key, _)| key.clone()).collect();
        let (starts, _) = self.source.offsets(&out_of_range, At::Earliest).await;
        let has_other_batches = replies.values().any(|it| matches!(it, Reply::Batch(_)));
        for (lane, own) in batches {
            if !self.is_comparing(&lane) {
                continue;
            }
            let key = lane.name();
            let facts = Facts {
                own,
                reply: replies.get(&key).copied(),
                source_start: starts.get(&key).copied(),
                is_compacted: lane.state().progress.is_compacted(),
                has_other_batches,
            };
            let offset = own.last_offset();
            match facts.judge() {
                Verdict::Continue => self.agree(&lane),
                Verdict::Stop => lane.contradict(Contradiction::OtherRecords, &format!(" at offset {offset}")),
                Verdict::AskAgain => {}
                Verdict::Wait(code) => lane.wait(format!(
                    "the mirror has to compare the batch at offset {offset} before it continues, but the source cannot read it: {}",
                    Said(code)
                )),
            }
        }
        Ok(())
    }

    /// Returns the lanes that have a last batch to compare, each with that batch's header. A lane
    /// without such a batch continues, and a lane that cannot read it waits.
    async fn last_batches(&mut self, keys: &[ReplicaKey]) -> Result<Vec<(Rc<Lane>, BatchHeader)>> {
        let mut lanes = Vec::new();
        let mut logs = Vec::new();
        for (lane, _) in keys
            .iter()
            .filter_map(|key| self.routed_lane(*key))
            .take(PROBES_MAX)
        {
            if let Some((led, _)) = lane.led() {
                logs.push(led.log);
                lanes.push(lane);
            }
        }
        let found: Vec<_> =
            spawn_blocking(move || logs.iter().map(|log| last_batch(log)).collect()).await?;
        let mut batches = Vec::new();
        for (lane, found) in lanes.into_iter().zip(found) {
            if !self.is_comparing(&lane) {
                continue;
            }
            match found {
                Ok(Some(header)) => batches.push((lane, header)),
                Ok(None) => self.agree(&lane),
                Err(error) => lane.wait(format!("the local leader cannot read its last batch ({error}): run `ottla cluster health`")),
            }
        }
        Ok(batches)
    }

    /// Whether the lane still waits for this feed's comparison. It may have been rerouted during a
    /// read.
    fn is_comparing(&self, lane: &Lane) -> bool {
        self.routed_lane(lane.replica.key()).is_some() && lane.stage() == Stage::Comparing
    }

    fn agree(&mut self, lane: &Lane) {
        lane.agree();
        // The source sent its offsets before the lane could trust them, and repeats them only in a
        // new session.
        self.session.reset();
        self.wait.reset();
    }
}

/// Returns the header of the log's last batch, or `None` if that batch was deleted, lost or moved
/// to the object store.
fn last_batch(log: &LogView) -> Result<Option<BatchHeader>, ReadError> {
    let end = log.log_end();
    if log.log_start() == end {
        return Ok(None);
    }
    let limits = ReadLimits {
        bytes_max: 1,
        upper_bound: end,
        is_one_batch_due: true,
    };
    let range = match log.read(end.saturating_sub(1), limits) {
        Err(ReadError::Lost { .. }) => return Ok(None),
        range => range?,
    };
    let mut last = None;
    log.walk_headers(&range, &mut |header| {
        last = Some(*header);
        false
    })?;
    Ok(last)
}
