//! Determines the log end offsets of frozen topics, for a promotion or a reversal.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Result;
use ottla_client::RETRY_BACKOFF;
use ottla_client::mirror::Receipt;
use ottla_metadata::mirror::{PRODUCER_ID_MARGIN, Phase, Promotion};
use ottla_metadata::{MetadataImage, TopicImage};
use ottla_telemetry::clock;
use tokio::time::{Instant, sleep};

use crate::local::{Local, topics_of};
use crate::status::{Gathered, Scope};
use crate::sync::groups::Bounds;

pub(crate) const SETTLE_WITHIN: Duration = Duration::from_secs(30);

/// The `Promotion` that each topic would get, by topic name.
pub(crate) type Endings = BTreeMap<String, Promotion>;

/// An error that means that the attempt should be retried later. It contains the reason.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct NotYet(pub(crate) String);

impl NotYet {
    /// Converts a `NotYet` into a receipt that tells the command to retry. Returns any other error
    /// unchanged.
    pub(crate) fn into_receipt(error: anyhow::Error) -> Result<Receipt> {
        error.downcast().map(|Self(reason)| Receipt {
            waiting_for: Some(reason),
            ..Receipt::default()
        })
    }
}

/// Builds the `Promotion` that would be stored for the topic at the reported end offsets.
pub(crate) fn ending(
    image: &MetadataImage,
    gathered: &Gathered,
    topic: &TopicImage,
    must_be_settled: bool,
) -> Result<Promotion, NotYet> {
    let mut end_offsets = Vec::new();
    let mut aborted = Vec::new();
    let mut highest_id = image.next_producer_id();
    let mut first_epoch = i32::MAX;
    for (index, report) in gathered.about(topic) {
        let report = report.filter(|it| it.is_settled || !must_be_settled);
        let known = report.and_then(|it| {
            Some((
                it.leader_epoch,
                it.status.end_offset?,
                it.producers.as_ref()?,
            ))
        });
        let (epoch, end, producers) = known.ok_or_else(|| {
            NotYet(format!(
                "{}-{index} lacks a leader or in-sync replicas in this cluster: run \
                 `ottla cluster health`",
                topic.name()
            ))
        })?;
        end_offsets.push(end);
        aborted.extend(&producers.open);
        highest_id = highest_id.max(producers.highest_id);
        first_epoch = first_epoch.min(epoch);
    }
    let first_producer_id = highest_id.saturating_add(PRODUCER_ID_MARGIN);
    Ok(Promotion {
        at_ms: clock::wall().as_millis(),
        forced: false,
        end_offsets,
        first_epoch,
        first_producer_id,
        aborted,
    })
}

/// Waits until the in-sync replicas agree on the logs of the topics in the phase `frozen`.
pub(crate) async fn settle(
    local: &Local,
    mirror: &str,
    frozen: &Phase,
) -> Result<(Bounds, Endings)> {
    let deadline = Instant::now() + SETTLE_WITHIN;
    loop {
        let image = local.image();
        let topics = topics_of(&image, mirror)
            .into_values()
            .filter(|(_, state)| state.phase == *frozen);
        let topics: Vec<_> = topics.map(|(topic, _)| topic).collect();
        if topics.is_empty() {
            return Ok(Default::default());
        }
        let gathered = local.gather(Some(mirror), Scope::Producers).await?;
        let endings = topics
            .iter()
            .map(|it| Ok((it.name().to_string(), ending(&image, &gathered, it, true)?)));
        match endings.collect::<Result<_>>() {
            Err(_) if Instant::now() < deadline => sleep(RETRY_BACKOFF).await,
            endings => return Ok((gathered.bounds(topics.into_iter()), endings?)),
        }
    }
}

/// Lets the mirror write again to the topics in the phase `frozen`.
pub(crate) async fn thaw(local: &Local, mirror: &str, frozen: &Phase) -> Result<()> {
    local
        .edit_topics(mirror, &|_, state| {
            if state.phase == *frozen {
                state.phase = Phase::Following;
            }
        })
        .await
}
