//! Reads the positions of a topic's groups from a backup's copy of `__consumer_offsets`.

use std::collections::BTreeMap;

use anyhow::Context as _;
use futures_util::{StreamExt, TryStreamExt, stream};
use ottla_coordinator::group::readers::Readers;
use ottla_metadata::{GROUP_TOPIC, PartitionIndex, TopicId};
use ottla_remote::Result;
use ottla_remote::backup::LogBackup;
use ottla_storage::Excerpt;
use ottla_storage::batch::Batches;
use ottla_telemetry::listing::listed;

use super::PARTITIONS_AT_ONCE;
use super::places::Place;
use super::positions::{self, Groups};
use super::source::Source;
use crate::{Agent, run_blocking};

/// What a backup says about a topic's groups.
#[derive(Default)]
pub(super) struct Found {
    pub(super) groups: Groups,
    /// The reasons why `groups` may be incomplete, in full sentences.
    pub(super) gaps: Vec<String>,
}

/// The replay state after the last backup that was read. A later backup usually has the same chunks
/// and some more, so its replay continues from this state.
#[derive(Default)]
pub(super) struct Replays(BTreeMap<PartitionIndex, Replay>);

struct Replay {
    topic: TopicId,
    readers: Readers,
    /// The nonces of the chunks that were applied to `readers`.
    applied: Vec<u64>,
}

impl Replays {
    /// Reads the positions of the groups in `topic`. `offsets` is the backup's
    /// `__consumer_offsets`. Only a failure that may be transient is an error. Lost or invalid
    /// records are reported in `Found::gaps`.
    pub(super) async fn read(
        &mut self,
        agent: &Agent,
        place: &Place,
        topic: &Source,
        offsets: Option<&Source>,
    ) -> Result<Found> {
        let mut found = Found::default();
        let Some(offsets) = offsets else {
            return Ok(found);
        };
        let mut earlier = std::mem::take(&mut self.0);
        let logs = offsets.logs.iter();
        let jobs = logs.map(|(index, log)| (*index, log, earlier.remove(index)));
        let replays = stream::iter(jobs).map(async |(index, log, earlier)| {
            match replay(agent, place, topic, log, earlier).await {
                Err(error) if error.is_loss() => Ok((index, Err(error.to_string()))),
                result => result.map(|it| (index, it)),
            }
        });
        let replays: Vec<_> = replays.buffered(PARTITIONS_AT_ONCE).try_collect().await?;
        for (index, result) in replays {
            match result {
                Ok(replay) => {
                    found
                        .groups
                        .extend(replay.readers.positions(topic.partition_count));
                    self.0.insert(index, replay);
                }
                Err(error) => found.gaps.push(format!(
                    "the positions of the groups in {GROUP_TOPIC}-{index} cannot be read: {error}"
                )),
            }
        }
        let all = (0..offsets.partition_count).filter_map(PartitionIndex::from_position);
        let missing: Vec<_> = all.filter(|it| !offsets.logs.contains_key(it)).collect();
        if !missing.is_empty() {
            found.gaps.push(format!(
                "the backup lacks the positions of the groups in the partitions {} of {GROUP_TOPIC}",
                listed(missing)
            ));
        }
        found.groups = positions::to_bring(found.groups, &topic.bounds);
        Ok(found)
    }
}

/// Replays one partition of `__consumer_offsets`. The inner error says why its records cannot be
/// decoded.
async fn replay(
    agent: &Agent,
    place: &Place,
    topic: &Source,
    log: &LogBackup,
    earlier: Option<Replay>,
) -> Result<Result<Replay, String>> {
    let mut chunks = Vec::new();
    for (directory, log) in log.logs() {
        let from = (log.start, i64::MIN);
        let spans = place
            .bucket()
            .chunks(directory, &log, from, usize::MAX)
            .await?;
        chunks.extend(spans.into_iter().map(|it| (directory, it)));
    }
    let nonces: Vec<_> = chunks.iter().map(|(_, it)| it.object.nonce).collect();
    let usable = earlier.filter(|it| it.topic == topic.id && nonces.starts_with(&it.applied));
    let skipped = usable.as_ref().map_or(0, |it| it.applied.len());
    let mut readers = usable.map_or_else(|| Readers::of(topic.id, &topic.name), |it| it.readers);
    for (directory, chunk) in chunks.into_iter().skip(skipped) {
        let bytes = place.read_chunk(agent, directory, &chunk).await?;
        readers = match run_blocking(move || Ok(apply(readers, &bytes))).await? {
            Ok(readers) => readers,
            Err(error) => return Ok(Err(format!("{error:#}"))),
        };
    }
    Ok(Ok(Replay {
        topic: topic.id,
        readers,
        applied: nonces,
    }))
}

fn apply(mut readers: Readers, chunk: &[u8]) -> anyhow::Result<Readers> {
    let records = Excerpt::records(chunk).context("a chunk has an unknown format")?;
    for batch in Batches::new(records) {
        readers.replay(&batch?).context("a batch is invalid")?;
    }
    Ok(readers)
}
