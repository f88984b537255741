//! `--skip-topic`: partitions that are restored without their records. They go on at their ends, so
//! no group is ahead (B1). Pure.

use std::collections::BTreeMap;

use anyhow::{Result, ensure};
use ottla_client::offline::import::Finding;
use ottla_remote::backup::Backup;

use crate::metadata::record::Record;
use crate::metadata::remote::RemoteLog;

/// Empties the logs that `names` select, each as `TOPIC` or `TOPIC:PARTITION`, and returns the
/// offsets that are lost.
pub(super) fn empty(backup: &mut Backup, names: &[String]) -> Result<Vec<Finding>> {
    let mut topics = BTreeMap::new();
    for record in backup.facts()? {
        if let Record::Topic { id, name } = record {
            topics.insert(id, name);
        }
    }
    let mut unknown = names.to_vec();
    let mut lost = Vec::new();
    for log in &mut backup.logs {
        let Some(topic) = topics.get(&log.topic) else {
            continue;
        };
        let partition = format!("{topic}:{}", log.partition);
        if names.contains(topic) || names.contains(&partition) {
            unknown.retain(|it| it != topic && *it != partition);
            let start = log.tier.unwrap_or(log.copy).start;
            let end = log.copy.end;
            (log.tier, log.copy) = (None, RemoteLog::empty_at(end));
            if start < end {
                let name = format!(
                    "the offsets {start} to {} of {topic}-{}",
                    end - 1,
                    log.partition
                );
                lost.push(Finding::new(name, &"you gave --skip-topic"));
            }
        }
    }
    ensure!(
        unknown.is_empty(),
        "--skip-topic names {}, which the backup does not have",
        unknown.join(", ")
    );
    Ok(lost)
}
