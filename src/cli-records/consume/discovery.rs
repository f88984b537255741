//! Keeps the topics of `consume --regex` up to date while it waits for records.
//!
//! A partition that appears later is read from its start, so that the records from before its
//! discovery are not lost. That includes the old records of a restored topic.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use ottla_cli_base::say;
use ottla_cli_base::selection::compile;
use ottla_client::Metadata;
use ottla_config::pattern::Pattern;

use super::cursor::{Cursor, Key};
use super::member::TopicIdPartition;

/// How often the topics are listed.
pub(super) const INTERVAL: Duration = Duration::from_secs(3);

pub(super) struct Discovery {
    patterns: Vec<Pattern>,
    /// The partitions to read in each topic. Empty means all.
    partitions: Vec<i32>,
    /// The positions in partitions that have disappeared. A topic can reappear, if it is restored
    /// or if a lagging broker omitted it.
    parked: BTreeMap<TopicIdPartition, i64>,
}

impl Discovery {
    pub(super) fn new(expressions: &[String], partitions: &[i32]) -> Result<Self> {
        let patterns = expressions.iter().map(|expression| compile(expression));
        Ok(Self {
            patterns: patterns.collect::<Result<_>>()?,
            partitions: partitions.to_vec(),
            parked: BTreeMap::new(),
        })
    }

    /// Reduces `all` to the matching topics, and tells the user how they differ from the `known`
    /// ones.
    pub(super) fn select(&self, known: &Metadata, mut all: Metadata) -> Metadata {
        all.topics.retain(|name, topic| {
            !topic.is_internal && self.patterns.iter().any(|it| it.matches(name))
        });
        for name in known
            .topics
            .keys()
            .filter(|it| !all.topics.contains_key(*it))
        {
            say(&format!("note: topic {name} is gone"));
        }
        for name in all
            .topics
            .keys()
            .filter(|it| !known.topics.contains_key(*it))
        {
            say(&format!("note: also reading the new topic {name}"));
        }
        all
    }

    /// Changes the cursors from the partitions of `old` to those of `new`.
    pub(super) fn adjust(
        &mut self,
        cursors: &mut BTreeMap<Key, Cursor>,
        old: &Metadata,
        new: &Metadata,
    ) {
        cursors.retain(|(name, index), cursor| {
            let id_in = |metadata: &Metadata| metadata.topics.get(&**name).map(|topic| topic.id);
            let vanished = id_in(old).filter(|id| id_in(new) != Some(*id));
            if let Some(id) = vanished {
                self.parked.insert((id, *index), cursor.position);
            }
            vanished.is_none()
        });
        for (name, topic) in &new.topics {
            for &index in topic.partitions.keys() {
                if !self.partitions.is_empty() && !self.partitions.contains(&index) {
                    continue;
                }
                cursors
                    .entry((name.as_str().into(), index))
                    .or_insert_with(|| {
                        let position = self.parked.remove(&(topic.id, index)).unwrap_or(0);
                        let mut cursor = Cursor::new(position, None);
                        // The user did not choose this position, so it is no error if the log
                        // starts later.
                        cursor.is_proven = true;
                        cursor
                    });
            }
        }
    }
}
