//! The work of a tiered partition's leader. [`trim`] needs no store, so it can run while
//! [`advance`] waits for one.
//!
//! T1: the local log's start moves only up to the end of the remote log that the metadata have
//! recorded.

use async_trait::async_trait;
use ottla_metadata::remote::{LogChange, RemoteLog};

use crate::adopt::adopt;
use crate::bucket::Destination;
use crate::name::Directory;
use crate::plan::Survey;
use crate::upload::Source;
use crate::{Bucket, Result};

/// A tiered partition in one leader epoch. Its methods fail with [`crate::Error::Outdated`] once
/// that epoch is known to be over.
#[async_trait(?Send)]
pub trait Leader: Source {
    fn directory(&self) -> Directory;

    async fn survey(&self) -> Result<Survey>;

    /// Asks the controller to record a change. After a success, the next survey includes the
    /// change. After a failure, the change may still take effect.
    async fn record(&self, change: LogChange) -> Result<()>;

    /// Moves the start of the local log. The followers then move theirs.
    fn start_locally_at(&self, offset: i64);

    /// Whether the local log has an acknowledged record at `offset` that differs from the record in
    /// this chunk, which is from a lost history.
    async fn contradicts(&self, _chunk: &[u8], _offset: i64) -> Result<bool> {
        Ok(false)
    }

    /// Whether the remote log ends with records that the reversal of a mirror has discarded. The
    /// local log may not have other records at those offsets yet.
    fn has_taken_back(&self, _log: &RemoteLog) -> bool {
        false
    }
}

/// Applies retention as far as that is possible without the store. Returns the survey on which the
/// last decision was based.
pub async fn trim(leader: &dyn Leader) -> Result<Survey> {
    let mut survey = leader.survey().await?;
    if survey.may_have_forgotten {
        return Ok(survey);
    }
    if survey.has_gap() {
        let log = Box::new(RemoteLog::empty_at(survey.local_start));
        leader
            .record(LogChange::Replace {
                base: survey.log.manifest,
                generation: survey.generation,
                log,
            })
            .await?;
        survey = leader.survey().await?;
    }
    let start = survey.start_due_without_store();
    if start > survey.log.start {
        leader.record(LogChange::StartAt(start)).await?;
        survey = leader.survey().await?;
    }
    let local_start = survey.local_start_due();
    if local_start > survey.local_start {
        leader.start_locally_at(local_start);
    }
    Ok(survey)
}

/// Takes one step that needs the store, and returns whether there was one to take. The stable
/// records below `forced_end` are uploaded even if they are not due.
pub async fn advance(bucket: &Bucket, leader: &dyn Leader, forced_end: i64) -> Result<bool> {
    let survey = trim(leader).await?;
    let directory = leader.directory();
    let generation = survey.generation;
    let destination = Destination::new(directory, generation);
    let mut log = survey.log;
    if survey.may_have_forgotten || survey.has_gap() {
        log = adopt(bucket, leader, &survey).await?;
    } else if !survey.lost.is_empty()
        && let Some(mended) = bucket.mend(directory, &survey, leader).await?
    {
        log = mended;
    } else {
        if survey.has_expired_chunk() {
            let extents: Vec<_> = bucket
                .front(directory, &log)
                .await?
                .iter()
                .map(|it| it.extent)
                .collect();
            log = bucket
                .measured(directory, log.starting_at(survey.start_due(&extents)))
                .await?;
        }
        let forced_end = if survey.tiering.is_copying {
            forced_end.min(survey.stable_end)
        } else {
            0
        };
        let end = survey
            .due()
            .last()
            .map_or(0, |it| it.end.get())
            .max(forced_end);
        let longer = if end > log.end {
            bucket.extend(destination, &log, leader, end).await
        } else if log.inherited_bytes > 0 {
            bucket.copy_inherited(destination, &log, leader).await
        } else if log == survey.log {
            return Ok(false);
        } else {
            Ok(log)
        };
        match longer {
            // Copy inherited chunks after an upload too. Otherwise a partition that always has
            // something to upload would depend on the old prefix forever.
            Ok(longer) if longer.end > log.end && longer.inherited_bytes > 0 => {
                log = bucket
                    .copy_inherited(destination, &longer, leader)
                    .await
                    .unwrap_or(longer);
            }
            Ok(longer) => log = longer,
            // Record the expiry even though the upload failed. A full store accepts no uploads
            // until the expired records are deleted.
            Err(_) if log != survey.log => {}
            Err(error) => return Err(error),
        }
    }
    leader
        .record(LogChange::Replace {
            base: survey.log.manifest,
            generation,
            log: Box::new(log),
        })
        .await?;
    Ok(true)
}
