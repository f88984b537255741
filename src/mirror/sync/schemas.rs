//! A mirror's notes for the operator about the schema registry.

use anyhow::{Context as _, Result, ensure};
use ottla_client::{At, Client, Isolation, Metadata};
use ottla_metadata::PartitionIndex;
use ottla_metadata::schemas::TOPIC;
use ottla_registry::Registry;
use ottla_storage::batch::Batches;

use super::Syncer;
use crate::failover::fork;
use crate::partition::TopicPartition;
use crate::records::verify::fetch;

const LISTED_MAX: usize = 100;

/// Adds a note if the mirror copies records but not the source's schema registry.
pub(crate) fn note_if_left_out(sync: &mut Syncer<'_>, source: &Metadata) {
    if source.topics.contains_key(TOPIC) && !sync.selection.has_topic(TOPIC) {
        sync.status.notes.push(
            "the mirror leaves out the source's schema registry (the topic _schemas): decode the \
             copied records with that registry, because their ids can mean other schemas in this \
             cluster"
                .to_owned(),
        );
    }
}

/// Adds notes that list the schemas that a reversal removes from this cluster's registry.
pub(crate) async fn note_reversal(sync: &mut Syncer<'_>, source: &Metadata) {
    let is_there = source.topics.contains_key(TOPIC);
    if sync.selection.has_topic(TOPIC) && sync.local.image().topics().by_name(TOPIC).is_some() {
        let notes = only_here(
            &mut sync.local.client(),
            is_there.then_some(&mut sync.source.client),
        )
        .await;
        sync.status.notes.extend(notes.unwrap_or_else(|error| {
            vec![format!(
                "cannot tell which schemas only this cluster has: {error:#}"
            )]
        }));
    }
}

async fn only_here(local: &mut Client, source: Option<&mut Client>) -> Result<Vec<String>> {
    let own = read(local)
        .await
        .context("cannot read the local _schemas")?;
    let other = match source {
        Some(source) => read(source)
            .await
            .context("cannot read the source's _schemas")?,
        None => Registry::default(),
    };
    let listed = own.missing_in(&other).take(LISTED_MAX);
    let mut notes: Vec<_> = listed
        .map(|(id, subject, version)| {
            format!("only this cluster has schema id {id} (subject {subject}, version {version})")
        })
        .collect();
    if !notes.is_empty() {
        let count = own.missing_in(&other).count();
        notes.push(format!(
            "the source lacks {count} of this cluster's schema versions, and cannot decode records \
             with their ids: see \"After a failover\" in docs/schemas.md"
        ));
    }
    Ok(notes)
}

/// Reads the registry directly from its topic. That way the mirror's user needs no rights on
/// subjects, and an external registry works too.
async fn read(client: &mut Client) -> Result<Registry> {
    let key = TopicPartition::new(TOPIC, PartitionIndex::ZERO);
    let mut registry = Registry::default();
    let starts = fork::offsets(client, std::slice::from_ref(&key), At::Earliest).await?;
    let mut next = key.offset_in(&starts)?;
    loop {
        let from = next;
        let fetched = fetch(client, &key, from, Isolation::ReadUncommitted)
            .await?
            .context("its records were deleted meanwhile")?;
        for batch in Batches::new(&fetched.bytes).map_while(Result::ok) {
            registry.replay(&batch)?;
            next = batch.header().next_offset();
        }
        if next.get() >= fetched.stable_end {
            return Ok(registry);
        }
        ensure!(next > from, "it has no valid batch at offset {from}");
    }
}
