//! Finds the other groups that will also receive the redriven records.

use std::collections::BTreeSet;

use anyhow::Result;
use ottla_client::{Client, Topics, message};
use ottla_telemetry::listing::listed;
use ottla_wire::messages::list_groups::ListGroupsRequest;

use ottla_cli_base::share;

pub(super) async fn warning(client: &mut Client, group: &str, topics: &[String]) -> Option<String> {
    match others(client, group, topics).await {
        Ok(names) if names.is_empty() => None,
        Ok(names) => Some(format!(
            "these other groups read {} and also receive the records that are sent back: {}; with \
             --to, you can choose a topic that only {group} reads",
            listed(topics),
            listed(names)
        )),
        Err(error) => Some(format!(
            "could not check whether other groups read {}: {}",
            listed(topics),
            message(&error)
        )),
    }
}

/// The brokers list only the groups that the user may describe.
async fn others(client: &mut Client, group: &str, topics: &[String]) -> Result<BTreeSet<String>> {
    let metadata = client
        .metadata(Topics::Named {
            names: topics,
            may_create: false,
        })
        .await?;
    let is_affected = |place: &(String, i32)| topics.contains(&place.0);
    let mut found = BTreeSet::new();
    for broker in metadata.brokers.into_keys() {
        let link = client.broker(broker)?;
        let answer = link.call(&ListGroupsRequest::default()).await?;
        let response = answer.decode()?;
        let mut consumers = Vec::new();
        answer.check(response.error_code)?;
        for other in response.groups.iter().filter(|it| it.group_id != group) {
            let name = other.group_id.to_string();
            if !other.group_type.eq_ignore_ascii_case(share::TYPE) {
                consumers.push(name);
            } else if share::partitions(client, &name)
                .await?
                .keys()
                .any(is_affected)
            {
                found.insert(name);
            }
        }
        let mut committed = link.committed(&consumers).await?;
        committed.retain(|_, offsets| offsets.keys().any(is_affected));
        found.extend(committed.into_keys());
    }
    Ok(found)
}
