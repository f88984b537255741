//! One topic in a backup, and its description for the operator. Pure.

use std::collections::BTreeMap;

use ottla_client::remote::{GroupInBackup, GroupOffset, PartitionInBackup, TopicInBackup};
use ottla_coordinator::group::readers::Position;
use ottla_metadata::record::{Record, Resource};
use ottla_metadata::remote::BACKUP_EXCLUDE;
use ottla_metadata::{GROUP_TOPIC, Overrides, PartitionIndex, TopicId};
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::name::Directory;
use ottla_remote::{Error, Result};
use ottla_storage::Offset;

use super::positions::{Bounds, Groups};

pub(super) struct Source {
    pub(super) id: TopicId,
    pub(super) name: String,
    pub(super) partition_count: usize,
    /// The logs of the partitions. A partial backup may lack some.
    pub(super) logs: BTreeMap<PartitionIndex, LogBackup>,
    pub(super) bounds: BTreeMap<PartitionIndex, Bounds>,
    pub(super) replication_factor: usize,
    pub(super) settings: Overrides,
}

/// Limits on the entries that a topic's description lists. Its totals always cover everything.
#[derive(Clone, Copy)]
pub(super) struct Detail {
    partitions: usize,
    groups: usize,
    /// The limit on the offsets of all groups together.
    offsets: usize,
}

impl Detail {
    pub(super) const BRIEF: Self = Self {
        partitions: 8,
        groups: 8,
        offsets: 32,
    };
    pub(super) const FULL: Self = Self {
        partitions: 10_000,
        groups: 1_000,
        offsets: 10_000,
    };
}

impl Source {
    pub(super) fn named(backup: &Backup, wanted: &str) -> Result<Option<Self>> {
        Self::find(backup, &|_, name| name == wanted)
    }

    pub(super) fn with_id(backup: &Backup, wanted: [u8; 16]) -> Result<Option<Self>> {
        Self::find(backup, &|id, _| id == wanted)
    }

    /// The backup's `__consumer_offsets`. A cluster that has never had a group lacks that topic.
    pub(super) fn of_groups(backup: &Backup) -> Result<Option<Self>> {
        Self::named(backup, GROUP_TOPIC)
    }

    fn find(backup: &Backup, is_wanted: &dyn Fn([u8; 16], &str) -> bool) -> Result<Option<Self>> {
        let facts = backup.facts()?;
        let found = facts.iter().find_map(|record| match record {
            Record::Topic { id, name } if is_wanted(*id, name) => Some((*id, name.clone())),
            _ => None,
        });
        let Some((id, name)) = found else {
            return Ok(None);
        };
        let invalid = || Error::Damaged(format!("of backup {}", backup.moment_ms));
        let mut source = Self {
            id: TopicId::from_wire(id).ok_or_else(invalid)?,
            name,
            partition_count: 0,
            logs: BTreeMap::new(),
            bounds: BTreeMap::new(),
            replication_factor: 0,
            settings: Overrides::new(),
        };
        for record in facts {
            source.note(record);
        }
        for log in backup.logs.iter().filter(|it| it.topic == id) {
            let index = PartitionIndex::from_wire(log.partition).ok_or_else(invalid)?;
            let bounds = Bounds {
                start: Offset::from_wire(log.tier.unwrap_or(log.copy).start).ok_or_else(invalid)?,
                end: Offset::from_wire(log.copy.end).ok_or_else(invalid)?,
            };
            source.bounds.insert(index, bounds);
            source.logs.insert(index, log.clone());
        }
        Ok(Some(source))
    }

    fn note(&mut self, record: Record) {
        let id = self.id.to_bytes();
        match record {
            Record::Partition { topic, state, .. } if topic == id => {
                let replicas = state.replicas.len().saturating_sub(state.removing.len());
                self.partition_count += 1;
                self.replication_factor = self.replication_factor.max(replicas);
            }
            // Drop the lists of throttled replicas, because they name the old replicas.
            Record::Config { key, .. } if key.ends_with(".replication.throttled.replicas") => {}
            Record::Config {
                resource,
                key,
                value: Some(value),
            } if resource == Resource::Topic(id) => drop(self.settings.insert(key, value)),
            _ => {}
        }
    }

    /// Why the backup does not have all the topic's records.
    pub(super) fn lack(&self) -> Option<String> {
        let excluded = self.settings.get(BACKUP_EXCLUDE);
        if excluded.is_some_and(|it| it == "true") {
            return Some(format!("{BACKUP_EXCLUDE} has left out the records"));
        }
        let missing = self.partition_count.saturating_sub(self.logs.len());
        (missing > 0).then(|| {
            format!("the backup is partial, and lacks {missing} of the topic's partitions")
        })
    }

    pub(super) fn owns(&self, directory: Directory) -> bool {
        directory.partition().is_some_and(|it| it.0 == self.id)
    }

    pub(super) fn offset_count(&self) -> u64 {
        let counts = self.bounds.values().filter_map(|it| it.end.since(it.start));
        counts.sum()
    }

    /// Adds the topic's id and offsets to a description.
    pub(super) fn describe(&self, detail: Detail, line: &mut TopicInBackup) {
        let partitions = self.bounds.iter().map(|(index, it)| PartitionInBackup {
            partition: index.get(),
            start_offset: it.start.get(),
            end_offset: it.end.get(),
        });
        line.topic_id = Some(self.id.to_string());
        line.partition_count = self.partition_count;
        line.offset_count = self.offset_count();
        line.partitions = partitions.take(detail.partitions).collect();
    }

    /// Adds the topic's groups to a description.
    pub(super) fn describe_groups(
        &self,
        groups: &Groups,
        detail: Detail,
        line: &mut TopicInBackup,
    ) {
        line.group_count = Some(groups.len());
        let mut room = detail.offsets;
        for (id, positions) in groups.iter().take(detail.groups) {
            let lags = positions
                .iter()
                .filter_map(|(index, it)| Some(self.bounds.get(index)?.lag(it)));
            let mut group = GroupInBackup {
                group: id.to_string(),
                queue: positions
                    .values()
                    .any(|it| matches!(it, Position::Shared(_))),
                lag: lags.sum(),
                offsets: Vec::new(),
            };
            if let Some(left) = room.checked_sub(positions.len()) {
                room = left;
                let offsets = positions.iter().map(|(index, it)| GroupOffset {
                    partition: index.get(),
                    offset: it.offset(),
                });
                group.offsets = offsets.collect();
            }
            line.groups.push(group);
        }
    }
}
