//! Maintains the copy of a partition's local records that backups use. Each backup extends the
//! previous backup's copy, where that is safe.

use std::ops::Range;
use std::time::Duration;

use ottla_metadata::remote::RemoteLog;
use ottla_storage::time::WallMillis;

use crate::bucket::Destination;
use crate::mend::found;
use crate::name::Directory;
use crate::upload::Source;
use crate::{Bucket, Result};

/// A copy may have this many more chunks than its size and its segments account for. Beyond that it
/// is uploaded again from scratch, which merges the chunks.
const SPARE_CHUNKS: u64 = 32;
const SMALL_CHUNK_BYTES: u64 = 64 << 10;

/// After this many small chunks in a row, backups stop adding small chunks to a remote log.
const SMALL_REMOTE_CHUNKS_MAX: usize = 8;

/// A copy and the progress of its upload.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub log: RemoteLog,
    /// When the copy was last complete, or when it began.
    pub as_of: WallMillis,
}

/// The records that a copy should hold.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub offsets: Range<i64>,
    /// The time at which the source's view of the log was taken.
    pub seen_at: WallMillis,
    /// For a compacted log: its size, and `delete.retention.ms`.
    pub compaction: Option<(u64, Duration)>,
}

impl Progress {
    /// Returns the part of `earlier` that the wanted copy can reuse, or else an empty copy.
    pub fn towards(earlier: Option<Self>, wanted: &Wanted, source: &dyn Source) -> Self {
        let Range { start, end } = wanted.offsets;
        // An unclean election may have replaced the records.
        let is_usable = |Self { log, .. }: &Self| {
            (log.start..log.end).contains(&start)
                && log.end <= end
                && source.epoch_at(log.end - 1) == log.last_epoch
        };
        match earlier.filter(is_usable) {
            Some(earlier) => Self {
                log: earlier.log.starting_at(start),
                ..earlier
            },
            None => Self {
                log: RemoteLog::empty_at(start),
                as_of: wanted.seen_at,
            },
        }
    }

    /// B4: makes the copy match the log exactly at the offsets that it covers. The copy then
    /// neither keeps an erased value, nor misses the tombstone for one.
    pub async fn refresh(
        &mut self,
        bucket: &Bucket,
        place: (Directory, u64),
        wanted: &Wanted,
        source: &dyn Source,
    ) -> Result<()> {
        let destination = Destination::new(place.0, place.1);
        let refreshed = found(refreshed(bucket, destination, self.log, wanted, source).await)?;
        self.log = refreshed
            .flatten()
            .unwrap_or_else(|| RemoteLog::empty_at(wanted.offsets.start));
        Ok(())
    }

    /// Uploads the next chunks, and returns whether the copy is complete.
    pub async fn step(
        &mut self,
        bucket: &Bucket,
        place: (Directory, u64),
        wanted: &Wanted,
        source: &dyn Source,
    ) -> Result<bool> {
        let destination = Destination::new(place.0, place.1);
        if self.log.end < wanted.offsets.end {
            self.log = bucket
                .extend(destination, &self.log, source, wanted.offsets.end)
                .await?;
        } else if self.log.oldest.end <= self.log.start {
            self.log = bucket.measured(destination.directory, self.log).await?;
        }
        let is_complete = self.log.end >= wanted.offsets.end;
        if is_complete {
            self.as_of = wanted.seen_at;
        }
        Ok(is_complete)
    }
}

/// Returns the copy after matching it to the log, or `None` if it must be uploaded from scratch.
async fn refreshed(
    bucket: &Bucket,
    destination: Destination,
    mut log: RemoteLog,
    wanted: &Wanted,
    source: &dyn Source,
) -> Result<Option<RemoteLog>> {
    // A log with damaged ranges cannot be compared, and the copy may be all that is left of them.
    let Some((bytes, segments)) = source.measure(log.start..log.end).await? else {
        return Ok(Some(log));
    };
    if bytes == log.bytes && log.end == wanted.offsets.end && log.start < log.oldest.end {
        return Ok(Some(log));
    }
    let mut chunks = bucket.all_chunks(destination.directory, &log).await?;
    // Sizes can be equal by chance, but a tombstone that the copy would miss always leaves a gap.
    if chunks.len() as u64 > SPARE_CHUNKS + segments as u64 + bytes / SMALL_CHUNK_BYTES
        || (wanted.compaction.is_some() && source.has_gaps(log.end..wanted.offsets.end).await?)
    {
        return Ok(None);
    }
    if let Some(trimmed) = chunks
        .first()
        .filter(|it| it.object.number < log.start)
        .map(|it| log.start..it.extent.end)
    {
        if source.has_gaps(trimmed.clone()).await? {
            return Ok(None);
        }
        let rest = bucket.upload_all(destination, trimmed, source).await?;
        chunks.splice(..1, rest);
        log = bucket.rewrite(destination, &log, chunks).await?;
    }
    Ok(Some(bucket.measured(destination.directory, log).await?).filter(|it| it.bytes == bytes))
}

/// Whether a backup should upload `bytes` of new records to a partition's remote log, instead of to
/// its copy.
///
/// The chunks of a remote log are never merged, so a partition with little traffic must not get a
/// small chunk from each backup.
pub async fn is_worth_tiering(
    bucket: &Bucket,
    directory: Directory,
    log: &RemoteLog,
    bytes: u64,
) -> Result<bool> {
    let manifest = bucket.manifest(directory, log).await?;
    let sizes = manifest.chunks.iter().rev().map(|it| it.extent.bytes);
    Ok([bytes]
        .into_iter()
        .chain(sizes)
        .take_while(|it| *it < 16 * SMALL_CHUNK_BYTES)
        .count()
        <= SMALL_REMOTE_CHUNKS_MAX)
}
