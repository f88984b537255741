//! Looks in the backups for records that no replica has any more.
//!
//! A backup supplies a batch only if it is from the same topic id, and the local log has the
//! batch's leader epoch at its offset.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use ottla_broker::apply::partition_config;
use ottla_metadata::remote::RemoteLog;
use ottla_remote::backup::LogBackup;
use ottla_remote::manifest::Span;
use ottla_remote::name::Directory;
use ottla_remote::{Bucket, Result, catalog};
use ottla_replica::ReplicaKey;
use ottla_replica::repair::Lent;
use ottla_replica::view::View;
use ottla_storage::batch::{BatchView, Batches};
use ottla_storage::{Excerpt, LogView, Offset};

use super::judge::losses::{Cleaning, may_fill_holes};
use super::losses::read_chunk;
use super::partition::offset;
use super::{Agent, local_error, run_blocking};

/// The ranges of offsets that no backup has, as a map from partition and start to end. They are
/// cached, because a later backup cannot have them either.
#[derive(Default)]
pub(super) struct LackingRanges(RefCell<BTreeMap<(ReplicaKey, Offset), Offset>>);

/// Returns the first records of a hole, or else the next offset from which a backup may have
/// records. `None` means that there are no backups.
pub(super) async fn supply_patch(
    agent: &Agent,
    key: ReplicaKey,
    hole: Range<Offset>,
    is_ordered: bool,
) -> Result<Option<Lent>> {
    let image = agent.image();
    let searched = (key, hole.start);
    if is_ordered {
        agent.lacking_ranges.0.borrow_mut().remove(&searched);
    }
    if let Some(&until) = agent.lacking_ranges.0.borrow().get(&searched) {
        return Ok(Some(Lent::Lacks {
            until: until.min(hole.end),
        }));
    }
    if agent.broker.config.remote.url.is_none() && !image.remote().is_in_use() {
        return Ok(None);
    }
    let replica = agent.broker.replicas.find(key.topic, key.partition);
    let log = replica.and_then(|it| match &**it.view() {
        View::Led(led) => Some(led.log.clone()),
        View::Followed(followed) => Some(followed.log.clone()),
        View::Closed | View::Refused(_) => None,
    });
    let connection = agent.connection()?;
    connection.cloud.check_mark().await?;
    let search = Search {
        agent,
        bucket: &connection.bucket,
        log: log.ok_or_else(|| local_error("the log is not open"))?,
        hole,
        is_compacted: partition_config(agent.broker.here(), &image, key)
            .cleanup
            .compact,
    };
    let generation = image.remote().store().map_or(0, |it| it.generation);
    let mut tried = BTreeSet::new();
    let mut until = search.hole.end;
    for entry in catalog::entries(search.bucket, &image)
        .await?
        .iter()
        .rev()
        .filter(|it| may_fill_holes(it, generation))
    {
        let found = async {
            let (backup, _) = entry.read(search.bucket).await?;
            let mut logs = backup
                .logs
                .iter()
                .filter(|it| it.key() == (key.topic, key.partition))
                .flat_map(LogBackup::logs);
            match logs.find(|(_, it)| it.end > search.hole.start.get()) {
                Some((_, log)) if log.start > search.hole.start.get() => Ok(Some(Lent::Lacks {
                    until: offset(log.start)?,
                })),
                Some((directory, log)) if tried.insert(log.lineage) => {
                    search.look_in(directory, log).await
                }
                _ => Ok(None),
            }
        };
        match found.await {
            Ok(None) => {}
            Ok(Some(Lent::Lacks { until: next })) => until = until.min(next),
            Err(error) if error.is_loss() => {}
            found => return found,
        }
    }
    agent.lacking_ranges.0.borrow_mut().insert(searched, until);
    Ok(Some(Lent::Lacks { until }))
}

struct Search<'a> {
    agent: &'a Agent,
    bucket: &'a Bucket,
    log: Arc<LogView>,
    hole: Range<Offset>,
    is_compacted: bool,
}

impl Search<'_> {
    async fn look_in(&self, directory: Directory, remote: RemoteLog) -> Result<Option<Lent>> {
        let chunks = self
            .bucket
            .chunks(
                directory,
                &remote,
                (self.hole.start.get(), i64::MIN),
                usize::MAX,
            )
            .await?;
        let Some((first, last)) = chunks.first().zip(chunks.last()) else {
            return Ok(None);
        };
        let bytes = match read_chunk(self.agent, directory, first).await {
            Err(error) if error.is_loss() => {
                return Ok(Some(Lent::Lacks {
                    until: offset(first.extent.end)?,
                }));
            }
            bytes => bytes?,
        };
        let mut records = Vec::new();
        let mut end = None;
        for batch in batches(&bytes) {
            let header = batch.header();
            if (self.hole.start..self.hole.end).contains(&header.last_offset()) {
                if header.leader_epoch() != self.log.epoch_at(header.last_offset()) {
                    return Ok(None);
                }
                records.extend_from_slice(batch.bytes());
                end = Some(header.next_offset());
            }
        }
        let copy_end = offset(last.extent.end)?;
        if self
            .cleaning(directory, &chunks, copy_end)
            .await?
            .may_revive()
        {
            return Ok(None);
        }
        Ok(end.map(|end| Lent::Records {
            records: records.into(),
            end,
        }))
    }

    /// Compares the local log with a backup. `chunks` are the backup's chunks from the hole up to
    /// `copy_end`.
    async fn cleaning(
        &self,
        directory: Directory,
        chunks: &[Span],
        copy_end: Offset,
    ) -> Result<Cleaning> {
        let hole_end = self.hole.end;
        let has_gaps_from = async |start| {
            let log = self.log.clone();
            run_blocking(move || log.has_gaps(start..log.log_end()).map_err(local_error)).await
        };
        if copy_end < hole_end {
            return Ok(Cleaning::Unknown {
                is_compacted: self.is_compacted,
                has_gaps: has_gaps_from(self.log.log_start()).await?,
            });
        }
        if !has_gaps_from(hole_end).await? {
            return Ok(Cleaning::Untouched);
        }
        let mut later = chunks.iter().filter(|it| it.extent.end > hole_end.get());
        let mut backup_bytes = 0;
        let mut local_bytes = None;
        if let Some(shared) = later.next() {
            let shared = read_chunk(self.agent, directory, shared).await?;
            let rest = batches(&shared)
                .filter(|it| it.header().next_offset() > hole_end)
                .map(|it| it.bytes().len() as u64);
            backup_bytes = rest.chain(later.map(|it| it.extent.bytes)).sum::<u64>();
            let log = self.log.clone();
            let measured = run_blocking(move || Ok(log.measure(hole_end..copy_end))).await?;
            local_bytes = measured.map(|(bytes, _)| bytes);
        }
        Ok(Cleaning::Gaps {
            backup_bytes,
            local_bytes,
            has_gaps_after_backup: has_gaps_from(copy_end).await?,
        })
    }
}

fn batches(chunk: &[u8]) -> impl Iterator<Item = BatchView<'_>> {
    Batches::new(Excerpt::records(chunk).unwrap_or_default()).map_while(Result::ok)
}
