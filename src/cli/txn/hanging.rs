//! Finds transactions that are open in a partition and that no coordinator will end.
//!
//! A coordinator tracks a partition from before the transaction's first record until after its
//! marker. A transaction is therefore hanging if it is open both before and after its coordinator
//! reports that it does not track the partition. This needs no guess about the transaction's age.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result};
use ottla_client::{Client, ClientError, Metadata, Topics};
use ottla_metadata::TRANSACTION_TOPIC;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::list_transactions::ListTransactionsRequest;

use super::describe::describe;
use super::list::{Listed, list};
use super::visibility::require_all_ids;
use crate::producer::{self, Producer};

/// Returns the hanging transactions in the named topics, or in all topics if none is named.
pub(super) async fn find(client: &mut Client, topics: &[String]) -> Result<Vec<Producer>> {
    let open = producer::list(client, topics, None).await;
    let mut open =
        open.context("some partitions could not be queried (--topic limits the search to the topics that you name)")?;
    open.retain(|one| one.start_offset.is_some());
    let owners = owners(client, &open).await?;
    let mut unknown = open
        .into_iter()
        .zip(owners)
        .filter(|(_, owner)| owner.is_none())
        .peekable();
    if unknown.peek().is_none() {
        return Ok(Vec::new());
    }
    let key = |one: &Producer| (one.topic.clone(), one.partition, one.id, one.start_offset);
    let unknown: BTreeSet<_> = unknown.map(|(one, _)| key(&one)).collect_tree();
    let mut still_open = producer::list(client, topics, None).await?;
    still_open.retain(|one| unknown.contains(&key(one)));
    Ok(still_open)
}

/// For each of the open transactions, the transactional id whose coordinator will end it.
pub(super) async fn owners(client: &mut Client, open: &[Producer]) -> Result<Vec<Option<String>>> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let producer_ids: BTreeSet<_> = open.iter().map(|one| one.id).collect_tree();
    let request = ListTransactionsRequest {
        producer_id_filters: producer_ids.into_iter().collect(),
        ..ListTransactionsRequest::default()
    };
    let mut known = BTreeMap::new();
    let query =
        async |client: &Client, metadata: &Metadata| list_whole(client, metadata, &request).await;
    let listed = client.ask_brokers(Topics::NONE, query).await;
    for listed in
        listed.context("cannot tell which transactions are hanging, because some coordinators could not be queried")?
    {
        let described = describe(client, &listed.transactional_id).await?;
        known.insert(
            listed.producer_id,
            (listed.transactional_id, described.topics),
        );
    }
    if open.iter().any(|one| !known.contains_key(&one.id)) {
        require_all_ids(client).await?;
    }
    let owners = open.iter().map(|one| {
        let (id, topics) = known.get(&one.id)?;
        let topic = topics.iter().find(|topic| topic.name == one.topic)?;
        topic
            .partitions
            .contains(&one.partition)
            .then(|| id.clone())
    });
    Ok(owners.collect())
}

/// Lists the transactions of all coordinators. A broker lists only the coordinator partitions that
/// it leads, so this fails unless each partition had the same leader before and after that leader's
/// response.
async fn list_whole(
    client: &Client,
    metadata: &Metadata,
    request: &ListTransactionsRequest<'_>,
) -> Result<Vec<Listed>, ClientError> {
    let mut all = Vec::new();
    let mut is_covered = BTreeMap::<i32, bool>::new();
    for (&id, broker) in &metadata.brokers {
        let mut alone = client.only(broker.address.clone());
        let before = leaders(&mut alone).await?;
        all.extend(list(client, id, request).await?);
        for (partition, led) in leaders(&mut alone).await? {
            *is_covered.entry(partition).or_default() |=
                led.0 == Some(id) && before.get(&partition) == Some(&led);
        }
    }
    match is_covered.into_iter().find(|(_, is_covered)| !is_covered) {
        None => Ok(all),
        Some((partition, _)) => Err(ClientError::Partition {
            topic: TRANSACTION_TOPIC.to_owned(),
            partition,
            code: ErrorCode::LeaderNotAvailable,
        }),
    }
}

/// The leader and its epoch for each partition of the coordinators' topic.
async fn leaders(client: &mut Client) -> Result<BTreeMap<i32, (Option<i32>, i32)>, ClientError> {
    let topics = Topics::Named {
        names: &[TRANSACTION_TOPIC.to_owned()],
        may_create: false,
    };
    let metadata = client.metadata(topics).await?;
    match metadata.existing(TRANSACTION_TOPIC) {
        Ok(topic) => {
            let partitions = topic.partitions.iter();
            Ok(partitions
                .map(|(index, it)| (*index, (it.leader, it.leader_epoch)))
                .collect_tree())
        }
        Err(ClientError::Topic {
            code: ErrorCode::UnknownTopicOrPartition,
            ..
        }) => Ok(BTreeMap::new()),
        Err(error) => Err(error),
    }
}
