//! The state of one queue, summed over its partitions.

use std::collections::BTreeSet;

use anyhow::Result;
use ottla_client::{Client, Said};
use serde::Serialize;

use ottla_cli_base::say;
use ottla_cli_base::share::{self, Counts};

#[derive(Debug, Default, Serialize)]
pub(super) struct Summary {
    pub(super) queue: String,
    pub(super) topics: Vec<String>,
    /// Null if the queue's coordinator has not answered.
    pub(super) workers: Option<usize>,
    #[serde(flatten)]
    pub(super) counts: Counts,
    /// Why jobs stay unfinished, or why counts are missing.
    pub(super) problems: BTreeSet<String>,
}

impl Summary {
    /// `None` if no group has this name.
    pub(super) async fn load(client: &mut Client, queue: &str) -> Result<Option<Self>> {
        let Some(workers) = share::member_count(client, queue).await? else {
            return Ok(None);
        };
        let partitions = share::partitions(client, queue).await?;
        let mut summary = Self {
            queue: queue.to_owned(),
            workers: Some(workers),
            counts: Counts::sum(&partitions),
            ..Self::default()
        };
        for ((topic, _), partition) in partitions {
            if partition.error.is_error() {
                summary
                    .problems
                    .insert(format!("topic {topic}: {}", Said(partition.error)));
            }
            summary.problems.extend(partition.problem);
            summary.topics.push(topic);
        }
        summary.topics.dedup();
        Ok(Some(summary))
    }

    pub(super) fn warn(&self) {
        for problem in &self.problems {
            say(&format!("warning: queue {}: {problem}", self.queue));
        }
    }
}
