//! Counts the records of topics by their offsets.

use std::collections::BTreeMap;

use ottla_client::{At, Client, Isolation, Metadata, Topics};
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::listing::listed;

use crate::consequences::{self, Consequence, Loss, survey};
use crate::schedules::{self, Schedule};

/// A topic and the index of one of its partitions.
pub type Name = (String, i32);

/// The offsets that the leaders give at once. The inner `None` means that no record is that late.
pub async fn offsets(
    client: &mut Client,
    partitions: &[Name],
    at: At,
) -> BTreeMap<Name, Option<i64>> {
    let asked = client.offsets_now(partitions, at, Isolation::ReadUncommitted);
    let answers = asked.await.answers.into_iter();
    answers
        .filter_map(|(name, answer)| Some((name, answer.ok()?.offset)))
        .collect_tree()
}

pub fn partitions_in(metadata: &Metadata) -> Vec<Name> {
    let topics = metadata.topics.iter();
    topics
        .flat_map(|(name, topic)| topic.partitions.keys().map(|index| (name.clone(), *index)))
        .collect()
}

/// The number of offsets in these partitions, if all of their leaders answer.
pub async fn record_count(client: &mut Client, partitions: &[Name]) -> Option<u64> {
    let starts = offsets(client, partitions, At::Earliest).await;
    let ends = offsets(client, partitions, At::Latest).await;
    let count = |name| u64::try_from((*ends.get(name)?)? - (*starts.get(name)?)?).ok();
    partitions.iter().map(count).sum()
}

pub async fn metadata_of(client: &mut Client, names: &[String]) -> Option<Metadata> {
    let topics = Topics::Named {
        names,
        may_create: false,
    };
    client.metadata(topics).await.ok()
}

/// What the deletion of these topics destroys. `None` if none of them exists.
pub async fn of_deletion(client: &Client, names: &[String]) -> Option<Consequence> {
    let mut names = names.to_vec();
    let count = survey(client, async |client| {
        let metadata = metadata_of(client, &names).await?;
        names.retain(|name| metadata.existing(name).is_ok());
        record_count(client, &partitions_in(&metadata)).await
    })
    .await;
    let mut message = format!(
        "this deletes {} with {}, and the offsets of the groups that read them",
        listed(&names),
        consequences::records(count)
    );
    let schedules = survey(client, async |client| {
        schedules::among(client, None).await.ok()
    })
    .await;
    for Schedule { topic, target, .. } in schedules.iter().flatten() {
        if names.contains(topic) {
            message = format!(
                "{message}; the waiting records of the schedule {topic} will not be delivered"
            );
        } else if names.contains(target) {
            message = format!(
                "{message}; the schedule {topic} delivers nothing while {target} is missing"
            );
        }
    }
    (!names.is_empty()).then(|| Loss::Records.of(count, message))
}
