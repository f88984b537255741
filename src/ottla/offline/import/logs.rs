//! Matches the logs in Kafka's directories with the node's replicas, and imports them on a few
//! threads.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use ottla_client::offline::import::{Finding, ImportReport, ImportRequest, Progress};
use ottla_storage::batch::BatchView;
use ottla_storage::checkpoint::{
    LEADER_EPOCH_FILE, LOG_START_FILE, RECOVERY_POINT_FILE, REPLICATION_FILE, decode_epochs,
};
use ottla_storage::import::{ImportError, ImportOptions, ImportedLog, KafkaLog};
use ottla_storage::journal::LogKey;
use ottla_storage::{LeaderEpoch, LogId, clean_shutdown, partition_metadata};

use super::continuity::Continuity;
use super::judge::{KafkaDir, log_name, topic_of_replica};
use super::source::read_text;
use crate::clock;
use crate::config::{Layers, NodeConfig, TopicConfig};
use crate::metadata::{BrokerId, GROUP_TOPIC, MetadataImage};
use crate::offline::target::{JournalEntry, Target};
use crate::wire::reader::Reader;

/// The threads mostly wait for the disks.
const THREAD_COUNT: usize = 8;
const PROGRESS_EVERY: Duration = Duration::from_secs(10);
const RECORDS_BYTES_MAX: usize = 64 << 20;

/// One log to import.
pub(super) struct Job {
    /// The position of its directory, among Kafka's as among the new ones.
    directory: usize,
    key: LogKey,
    log: KafkaLog,
    is_compacted: bool,
    producer_expiry: Duration,
}

enum Verdict {
    /// With the groups in the log that ottla cannot continue.
    Taken(ImportedLog, BTreeSet<String>),
    Refused(String),
}

pub(super) fn find(
    dirs: &[&KafkaDir],
    image: &MetadataImage,
    config: &NodeConfig,
    node: BrokerId,
    report: &mut ImportReport,
) -> Result<Vec<Job>> {
    let mut jobs = Vec::new();
    let mut found = BTreeSet::new();
    for (directory, dir) in dirs.iter().enumerate() {
        let checkpoints = [
            dir.checkpoint(LOG_START_FILE)?,
            dir.checkpoint(REPLICATION_FILE)?,
            dir.checkpoint(RECOVERY_POINT_FILE)?,
        ];
        let is_clean = dir.path.join(clean_shutdown::FILE).exists();
        for subdirectory in &dir.subdirectories {
            let path = dir.path.join(subdirectory);
            let Some(name) = log_name(subdirectory) else {
                if subdirectory.ends_with("-stray") || subdirectory.ends_with("-future") {
                    report.left_out.push(Finding::new(
                        path.display().to_string(),
                        &"Kafka had set it aside, or had not finished copying it",
                    ));
                }
                continue;
            };
            let id = topic_id(&path.join(partition_metadata::FILE))?;
            let Some(topic) = topic_of_replica(image, node, &name, id) else {
                report.left_out.push(Finding::new(
                    path.display().to_string(),
                    &"its topic was deleted, or its replica has moved to another broker",
                ));
                continue;
            };
            let key = LogKey {
                log: topic.id().log_id(),
                partition: name.partition,
            };
            ensure!(
                found.insert(key),
                "{subdirectory} is in two of the directories: move the outdated one away"
            );
            // As in Kafka, a log that a checkpoint does not list has no deleted, committed or
            // synced records.
            let [log_start, high_watermark, recovery_point] = checkpoints
                .each_ref()
                .map(|all| all.get(&name).copied().unwrap_or_default());
            let settings = TopicConfig::resolve(&Layers {
                topic: image.topic_overrides(topic.id()),
                broker: image.broker_overrides(node),
                cluster: image.cluster_overrides(),
                fixed: &config.values,
            });
            jobs.push(Job {
                directory,
                key,
                log: KafkaLog {
                    dir: path,
                    topic: name.topic,
                    id: key.log,
                    log_start,
                    high_watermark,
                    recovery_point,
                    is_clean,
                },
                producer_expiry: settings.producer_id_expiration,
                is_compacted: settings.cleanup.compact,
            });
        }
    }
    for topic in image.topics().iter_by_name() {
        for (index, partition) in topic.partitions() {
            let key = LogKey {
                log: topic.id().log_id(),
                partition: index.get().unsigned_abs(),
            };
            if partition.last_known_elr.contains(&node) && !found.contains(&key) {
                report.refused.push(Finding::new(
                    format!("partition {}-{index}", topic.name()),
                    &"Kafka's metadata assigns a replica to this node, but no DIR holds it. \
                         Give all of the node's log.dirs, or start Kafka once and stop it cleanly",
                ));
            }
        }
    }
    // Sorted by partition, the threads work on all disks at once.
    jobs.sort_unstable_by_key(|job| job.key);
    Ok(jobs)
}

/// Kafka may not have written the file yet for a log that is empty.
fn topic_id(file: &std::path::Path) -> Result<Option<LogId>> {
    let id = read_text(file)?.map(|bytes| partition_metadata::decode(&bytes));
    id.transpose().with_context(|| {
        format!(
            "{} is damaged; copy it from another partition of the topic",
            file.display()
        )
    })
}

/// The latest epoch in the log's checkpoint, if that can be read.
fn listed_epoch(log: &KafkaLog) -> Option<LeaderEpoch> {
    let bytes = read_text(&log.dir.join(LEADER_EPOCH_FILE)).ok()??;
    Some(decode_epochs(&bytes).ok()?.latest()?.epoch)
}

/// Checks all logs, and writes them if `writes` is set. After a refusal it only checks, so that the
/// report names every obstacle.
pub(super) fn import(
    jobs: &[Job],
    request: &ImportRequest,
    target: &Target,
    writes: bool,
    progress: Progress,
    report: &mut ImportReport,
) -> Result<Vec<JournalEntry>> {
    let next = AtomicUsize::new(0);
    let writes = AtomicBool::new(writes);
    let work = |job: &Job| {
        let dir = &target.dirs[job.directory];
        let to = dir.path.join(job.name());
        let mut groups = BTreeSet::new();
        let options = ImportOptions {
            to: writes.load(Ordering::Relaxed).then_some(to.as_path()),
            links_on: (!request.copies_all).then_some(dir.device),
            now: clock::wall(),
            producer_expiry: job.producer_expiry,
        };
        let mut continuity = Continuity::default();
        let holds_groups = job.log.topic == GROUP_TOPIC;
        let imported = job.log.import(options, &mut |batch| {
            continuity.add(batch.header());
            if holds_groups {
                note_foreign_groups(batch, &mut groups);
            }
        });
        match imported {
            Ok(log) => {
                let may_have_gaps = job.is_compacted || request.allows_gaps;
                let obstacle =
                    continuity.obstacle(&job.log, &log, listed_epoch(&job.log), may_have_gaps);
                Ok(match obstacle {
                    Some(reason) => Verdict::Refused(reason),
                    None => Verdict::Taken(log, groups),
                })
            }
            Err(error @ (ImportError::Read(..) | ImportError::Write(..))) => Err(error),
            Err(error) => Ok(Verdict::Refused(error.to_string())),
        }
    };
    std::thread::scope(|scope| {
        // The threads end when the receiver is dropped.
        let (sender, results) = sync_channel(THREAD_COUNT);
        for sender in std::iter::repeat_n(sender, THREAD_COUNT) {
            let next = &next;
            let work = &work;
            std::thread::Builder::new().spawn_scoped(scope, move || {
                while let Some(job) = jobs.get(next.fetch_add(1, Ordering::Relaxed))
                    && sender.send((job, work(job))).is_ok()
                {}
            })?;
        }
        let mut entries = Vec::new();
        let mut reported_at = clock::mono();
        for (done, (job, result)) in (1..).zip(results) {
            match result? {
                Verdict::Taken(log, groups) => {
                    job.note(&log, report);
                    entries.extend(log.state.map(|state| (job.directory, job.key, state)));
                    report.left_out.extend(groups.into_iter().map(left_out));
                }
                Verdict::Refused(reason) => {
                    writes.store(false, Ordering::Relaxed);
                    report
                        .refused
                        .push(Finding::new(format!("partition {}", job.name()), &reason));
                }
            }
            if clock::mono() >= reported_at.saturating_add(PROGRESS_EVERY) {
                progress(done, jobs.len());
                reported_at = clock::mono();
            }
        }
        Ok(entries)
    })
}

impl Job {
    fn name(&self) -> String {
        format!("{}-{}", self.log.topic, self.key.partition)
    }

    fn note(&self, log: &ImportedLog, report: &mut ImportReport) {
        let name = self.name();
        let end = log.log_end;
        report.linked_bytes += log.linked_bytes;
        report.copied_bytes += log.copied_bytes;
        if let Ok(at) = report
            .topics
            .binary_search_by(|it| it.name.cmp(&self.log.topic))
        {
            report.topics[at].local_replicas += 1;
            report.topics[at].local_bytes += log.linked_bytes + log.copied_bytes;
        }
        if log.torn_bytes > 0 {
            let reason = format!(
                "a write at offset {end} is incomplete, and Kafka would truncate the log there too"
            );
            report.left_out.push(Finding::new(
                format!("the last {} bytes of {name}", log.torn_bytes),
                &reason,
            ));
        }
        let reached = self.log.recovery_point.max(self.log.high_watermark);
        if end < reached {
            report.warnings.push(format!(
                "{name} ends at offset {end}, but Kafka's checkpoints say that it had reached \
                 {reached}. Check whether files are missing."
            ));
        }
    }
}

const SHARE_GROUP: &str = "share group";

fn left_out(group: String) -> Finding {
    let reason = if group.starts_with(SHARE_GROUP) {
        "its position is not imported, so set its start offsets before its workers connect; see docs/queues.md"
    } else {
        "ottla does not have this group protocol; see docs/import.md"
    };
    Finding::new(group, &reason)
}

/// Keeps the set of the share groups and streams groups that exist, whose records ottla's
/// coordinator skips.
fn note_foreign_groups(batch: &BatchView<'_>, groups: &mut BTreeSet<String>) {
    let Ok(records) = batch.records(RECORDS_BYTES_MAX) else {
        return;
    };
    for record in records.iter().flatten() {
        let mut key = Reader::new(record.key.unwrap_or_default());
        let group = match (key.i16(), key.string()) {
            (Ok(11), Ok(name)) => format!("{SHARE_GROUP} {name}"),
            (Ok(17), Ok(name)) => format!("streams group {name}"),
            _ => continue,
        };
        if record.value.is_some() {
            groups.insert(group);
        } else {
            groups.remove(&group);
        }
    }
}

#[cfg(test)]
mod tests {
    /// The report denied that ottla has share groups.
    #[test]
    fn a_share_group_is_told_how_to_continue() {
        let reason = |group: &str| super::left_out(group.to_owned()).reason;
        assert!(reason("share group a").contains("start offsets"));
        assert!(reason("streams group a").contains("does not have"));
    }
}
