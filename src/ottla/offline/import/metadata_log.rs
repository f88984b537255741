//! Reads copies of Kafka's metadata log, and chooses the one with which the cluster continues.
//!
//! No file says how much of a log was committed. As in an election of Kafka's own, the copy with
//! the highest epoch wins, then the longest, and all of it counts.

use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_client::offline::import::ImportReport;
use ottla_storage::batch::BatchView;
use ottla_storage::fs::{Fs as _, StdFs};
use ottla_storage::import::{FileEnd, ImportError, read_batches, segments};
use ottla_storage::{LeaderEpoch, Offset};

use super::judge::{KafkaDir, LogEnd, Next};
use super::records::{KafkaMetadata, Replay};
use super::source::{METADATA_LOG, Source};

/// Kafka's own batches of metadata have at most 8 MiB.
const RECORDS_BYTES_MAX: usize = 64 << 20;
/// The key of the control record with which a whole snapshot ends.
const SNAPSHOT_FOOTER: &[u8] = &[0, 0, 0, 4];

pub(super) struct MetadataLog {
    pub(super) end: LogEnd,
    pub(super) metadata: KafkaMetadata,
}

/// The newest of the logs that all nodes are given. The node's own log is used only if there are no
/// other nodes.
pub(super) fn newest(source: &Source, report: &mut ImportReport) -> Result<MetadataLog> {
    let own = source
        .own
        .iter()
        .find(|dir| dir.path.join(METADATA_LOG).exists());
    let mut best: Option<(MetadataLog, &KafkaDir)> = None;
    for dir in source
        .given
        .iter()
        .chain(own.filter(|_| source.given.is_empty()))
    {
        let log = read(dir)?;
        if best.as_ref().is_none_or(|(best, _)| best.end < log.end) {
            best = Some((log, dir));
        }
    }
    let (log, dir) = best.context(
        "no DIR holds __cluster_metadata-0: add the directory that Kafka's metadata.log.dir names",
    )?;
    let KafkaMetadata {
        brokers,
        controllers,
        ..
    } = &log.metadata;
    if source.given.is_empty() {
        ensure!(
            brokers
                .keys()
                .chain(controllers)
                .all(|id| *id == source.node.get()),
            "this cluster has several nodes, and their copies of the metadata may differ. Copy meta.properties and \
             __cluster_metadata-0 of each controller into a directory of its own, and give all of these with --metadata on every node"
        );
    } else {
        match own
            .context("no DIR holds __cluster_metadata-0")
            .and_then(|dir| Ok((read(dir)?.end, dir)))
        {
            Ok((end, own)) => ensure!(
                end <= log.end,
                "{} has newer metadata (epoch {}, offset {}) than any --metadata (epoch {}, offset {}). Add it with --metadata on \
                 every node, and repeat the imports that are done",
                own.path.display(),
                end.epoch,
                end.offset,
                log.end.epoch,
                log.end.offset
            ),
            Err(error) => report.warnings.push(format!(
                "this node's own metadata may be newer than --metadata, and was not compared: \
                 {error:#}."
            )),
        }
        for id in controllers
            .iter()
            .filter(|id| source.given.iter().all(|dir| dir.node.get() != **id))
        {
            report.warnings.push(format!("no --metadata is from controller {id}. If its log is newer, the latest changes are missing."));
        }
    }
    report.metadata_directory = dir.path.display().to_string();
    report.metadata_epoch = log.end.epoch.get();
    report.metadata_offset = log.end.offset.get();
    Ok(log)
}

fn read(dir: &KafkaDir) -> Result<MetadataLog> {
    let dir = dir.path.join(METADATA_LOG);
    replay(&dir).with_context(|| format!("cannot use the metadata in {}", dir.display()))
}

fn replay(dir: &Path) -> Result<MetadataLog> {
    let mut replay = Replay::default();
    let mut end = LogEnd::default();
    let files = StdFs.list(dir)?;
    // The snapshot at offset 0 holds what formatting has made, and the log repeats that.
    let snapshots = files
        .iter()
        .filter_map(|file| Some((snapshot_end(&file.name)?, &file.name)));
    if let Some((covered, name)) = snapshots.filter(|(it, _)| it.offset > Offset::ZERO).max() {
        let path = dir.join(name);
        let mut is_whole = false;
        let found = each_batch(&path, &mut |batch| {
            let records = batch.records(RECORDS_BYTES_MAX)?;
            is_whole = records
                .iter()
                .flatten()
                .any(|it| it.key == Some(SNAPSHOT_FOOTER));
            apply(&mut replay, batch, Offset::ZERO)
        })?;
        ensure!(
            is_whole && !found.is_early,
            ImportError::Damaged(path, found.position)
        );
        end = covered;
    }
    let all = segments(dir)?;
    let covered = all
        .partition_point(|(base, _)| *base <= end.offset)
        .saturating_sub(1);
    for (at, (base, _)) in all.iter().enumerate().skip(covered) {
        let path = dir.join(format!("{:020}.log", base.get()));
        let missing = |from| {
            format!(
                "the records from offset {from} on are missing: copy the whole directory, with its .checkpoint files"
            )
        };
        ensure!(*base <= end.offset, missing(end.offset));
        let found = each_batch(&path, &mut |batch| {
            let header = batch.header();
            match end.judge(
                header.leader_epoch(),
                header.base_offset()..header.next_offset(),
            ) {
                Next::Replaced => {}
                Next::AfterGap => bail!(missing(end.offset)),
                Next::Continues(reached) => {
                    apply(&mut replay, batch, end.offset)?;
                    end = reached;
                }
            }
            Ok(())
        })?;
        let is_torn_tail = at + 1 == all.len() && !found.hides_batches;
        ensure!(
            !found.is_early || is_torn_tail,
            ImportError::Damaged(path, found.position)
        );
    }
    Ok(MetadataLog {
        end,
        metadata: replay.finish(),
    })
}

/// The epoch and the offset in the name of a snapshot.
fn snapshot_end(name: &str) -> Option<LogEnd> {
    let (offset, epoch) = name.strip_suffix(".checkpoint")?.split_once('-')?;
    Some(LogEnd {
        epoch: LeaderEpoch::from_wire(epoch.parse().ok()?)?,
        offset: Offset::from_wire(offset.parse().ok()?)?,
    })
}

fn each_batch(path: &Path, each: &mut dyn FnMut(&BatchView<'_>) -> Result<()>) -> Result<FileEnd> {
    let mut outcome = Ok(());
    let end = read_batches(path, &mut |batch| {
        outcome = each(batch);
        outcome.is_ok()
    });
    outcome?;
    Ok(end?)
}

/// Applies the records from the offset `from` on. Control batches concern only Kafka's quorum.
fn apply(replay: &mut Replay, batch: &BatchView<'_>, from: Offset) -> Result<()> {
    if batch.header().attributes().is_control() {
        return Ok(());
    }
    for record in &batch.records(RECORDS_BYTES_MAX)? {
        let record = record?;
        if record.offset >= from {
            replay
                .apply(record.value.unwrap_or_default())
                .with_context(|| format!("the record at offset {}", record.offset))?;
        }
    }
    Ok(())
}
