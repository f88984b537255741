//! Finds the data and readers of a topic that a plan would delete. A part that cannot be read is
//! shown as unknown, and is not an error.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::Result;
use ottla_cli_base::{extent, value};
use ottla_client::{Client, Topics};
use ottla_telemetry::listing::listed;
use serde::Serialize;

use super::plan::{Action, Plan};
use super::state::Id;
use crate::group::list::readers_by_topic;
use crate::queries::log_dirs;

#[derive(Debug, Serialize)]
pub(super) struct Usage {
    /// The number of offsets, which includes compacted records and transaction markers.
    records: Option<u64>,
    /// The size of one replica of each partition on the brokers' disks.
    bytes: Option<u64>,
    /// The groups and queues that have a position in the topic.
    readers: Option<Vec<String>>,
}

pub(super) async fn of_deleted_topics(
    client: &mut Client,
    planned: &Plan,
) -> Result<BTreeMap<Id, Usage>> {
    let deletions = planned
        .steps
        .iter()
        .filter(|it| it.action == Action::DeleteTopic);
    let names: Vec<_> = deletions.map(|it| it.id.name()).collect();
    let mut usages = BTreeMap::new();
    if names.is_empty() {
        return Ok(usages);
    }
    let metadata = client
        .metadata(Topics::Named {
            names: &names,
            may_create: false,
        })
        .await?;
    let brokers: Vec<_> = metadata.brokers.keys().copied().collect();
    let sizes = log_dirs::sizes(&log_dirs::query(client, &brokers, None).await);
    let mut readers = readers_by_topic(client).await.ok();
    for (name, topic) in &metadata.topics {
        let partitions: Vec<_> = topic
            .partitions
            .keys()
            .map(|index| (name.clone(), *index))
            .collect();
        let usage = Usage {
            records: extent::record_count(client, &partitions).await,
            bytes: partitions
                .iter()
                .map(|it| sizes.get(it)?.values().max())
                .sum(),
            readers: readers
                .as_mut()
                .map(|all| all.remove(name).into_iter().flatten().collect()),
        };
        usages.insert(Id::Topic(name.clone()), usage);
    }
    Ok(usages)
}

impl fmt::Display for Usage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let known = |text: Option<String>| text.unwrap_or_else(|| "unknown".to_owned());
        let readers = self.readers.as_ref().map(|it| {
            if it.is_empty() {
                "no group that you can see".to_owned()
            } else {
                listed(it)
            }
        });
        write!(
            out,
            "records: {}, size: {}, readers: {}",
            known(self.records.map(|it| it.to_string())),
            known(self.bytes.map(value::bytes)),
            known(readers)
        )
    }
}
