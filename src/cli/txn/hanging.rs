//! Finds transactions that are open in a partition and that no coordinator will end.
//!
//! A coordinator knows of a partition from before a transaction's first record until after its marker. So one hangs if it is open
//! both before and after its coordinator says that it does not know the partition. No age has to be guessed.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;

use super::describe::describe;
use super::list::list;
use crate::cli::client::Client;
use crate::cli::producer::{self, Producer};
use crate::wire::messages::list_transactions::ListTransactionsRequest;

/// Those of the topics, or of all if none is named.
pub(super) async fn find(client: &mut Client, topics: &[String]) -> Result<Vec<Producer>> {
    let mut open = producer::list(client, topics, None).await?;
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
    let unknown: BTreeSet<_> = unknown.map(|(one, _)| key(&one)).collect();
    let mut still_open = producer::list(client, topics, None).await?;
    still_open.retain(|one| unknown.contains(&key(one)));
    Ok(still_open)
}

/// For each of the open transactions, the transactional id whose coordinator will end it.
pub(super) async fn owners(client: &mut Client, open: &[Producer]) -> Result<Vec<Option<String>>> {
    if open.is_empty() {
        return Ok(Vec::new());
    }
    let producer_ids: BTreeSet<_> = open.iter().map(|one| one.id).collect();
    let request = ListTransactionsRequest {
        producer_id_filters: producer_ids.into_iter().collect(),
        ..ListTransactionsRequest::default()
    };
    let mut known = BTreeMap::new();
    for listed in list(client, &request).await? {
        let described = describe(client, &listed.transactional_id).await?;
        known.insert(
            listed.producer_id,
            (listed.transactional_id, described.topics),
        );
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
