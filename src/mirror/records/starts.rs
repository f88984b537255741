//! Deals with copies that start later than their source. A log grows only at its end, so such a
//! topic has to be copied again.

mod judge;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::Result;
use ottla_client::{At, Client, ClientError};
use ottla_config::keys::topic_keys;
use ottla_metadata::feature::Feature;
use ottla_metadata::mirror::{Addition, MirrorChange, Phase};
use ottla_metadata::{MetadataImage, TopicId};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::clock;
use tokio::time::Instant;

use super::contradiction;
use crate::complete::{missing_start, named};
use crate::failover::fork;
use crate::failover::reversal::{Plan, REVERSING, cuts_of};
use crate::local::topics_of;
use crate::partition::{Offsets, TopicPartition};
use crate::source::explained;
use crate::status::Gathered;
use crate::sync::Syncer;
use crate::sync::groups::Groups;
use crate::sync::settings::{Described, value};

use judge::Verdict;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_mirror::starts";

/// The partitions in which a cluster has records below `ends` that are still within their topic's
/// `retention.ms`. Each cluster deletes whole segments of its own, so the starts of two logs may
/// differ by expired records.
pub(crate) async fn retained_below(
    client: &mut Client,
    ends: &Offsets,
    retention: &dyn Fn(&str) -> Option<Duration>,
) -> Result<BTreeSet<TopicPartition>, ClientError> {
    let mut by_retention = BTreeMap::<_, Vec<_>>::new();
    for key in ends.keys() {
        by_retention
            .entry(retention(&key.topic))
            .or_default()
            .push(key.clone());
    }
    let mut retained = BTreeSet::new();
    for (retention, partitions) in by_retention {
        let since = retention
            .map(|it| clock::wall().saturating_sub(it).as_millis())
            .filter(|it| *it > 0);
        let at = since.map_or(At::Earliest, At::TimestampMs);
        let firsts = fork::existing_offsets(client, &partitions, at).await?;
        retained.extend(
            firsts
                .into_iter()
                .filter(|(key, first)| ends.get(key).is_some_and(|end| first < end))
                .map(|(key, _)| key),
        );
    }
    Ok(retained)
}

/// The age at which the source deletes a topic's records.
pub(crate) fn source_retention(described: &Described, topic: &str) -> Option<Duration> {
    let settings = described.get(topic)?.as_ref().ok()?;
    let millis = value(settings, topic_keys::RETENTION_MS.key.name)?
        .parse()
        .ok()?;
    value(settings, topic_keys::CLEANUP_POLICY.key.name)?
        .contains("delete")
        .then(|| Duration::from_millis(millis))
}

impl Syncer<'_> {
    /// Reports the partitions that lack only expired records. Copies a topic again once it has
    /// lacked unexpired records for ten minutes.
    pub(crate) async fn sync_starts(&mut self, gathered: &Gathered) -> Result<()> {
        let image = self.local.image();
        let topics = topics_of(&image, self.name);
        let mut starts = Offsets::new();
        for (name, (topic, _)) in &topics {
            starts.extend(gathered.about(topic).filter_map(|(index, report)| {
                Some((
                    TopicPartition::new(name, index),
                    Offset::from_wire(missing_start(&report?.status)?.end)?,
                ))
            }));
        }
        let retained = self.retained_at_source(&starts).await?;
        let expired: Vec<_> = starts
            .into_keys()
            .filter(|it| !retained.contains(it))
            .collect();
        self.status.expired_starts = expired.iter().map(TopicPartition::to_wire).collect();
        if !expired.is_empty() {
            self.status.notes.push(format!(
                "the source still has records before the start of {}, which are older than its \
                 retention.ms",
                named(expired.iter())
            ));
        }
        let is_halted = contradiction::halt(&image, self.name).is_some();
        let before = std::mem::take(&mut self.lacks_start_since);
        let mut due = BTreeSet::new();
        for (topic, state) in retained
            .iter()
            .filter_map(|it| topics.get(it.topic.as_str()))
        {
            let since = before
                .get(&topic.id())
                .copied()
                .unwrap_or_else(Instant::now);
            let verdict = judge::of_missing_start(state, is_halted, since.elapsed());
            if verdict != Verdict::Leave {
                self.lacks_start_since.insert(topic.id(), since);
            }
            if verdict == Verdict::CopyAgain {
                due.insert(topic.id());
            }
        }
        self.copy_again(&due, &Phase::Following).await
    }

    pub(crate) async fn retained_at_source(
        &mut self,
        below: &Offsets,
    ) -> Result<BTreeSet<TopicPartition>> {
        let mut names: Vec<_> = below.keys().map(|it| it.topic.clone()).collect();
        names.dedup();
        let described = self.source.settings(&names).await?;
        retained_below(&mut self.source.client, below, &|name| {
            source_retention(&described, name)
        })
        .await
        .map_err(explained)
    }

    /// Replaces the topics with empty copies if they are still in `phase`. The old ones stay
    /// restorable.
    pub(crate) async fn copy_again(
        &mut self,
        ids: &BTreeSet<TopicId>,
        phase: &Phase,
    ) -> Result<()> {
        let image = self.local.image();
        if ids.is_empty() || !image.supports(Feature::Failover) {
            return Ok(());
        }
        let names: Vec<_> = ids
            .iter()
            .filter_map(|id| Some(image.topics().by_id(*id)?.name().to_string()))
            .collect();
        let metadata = self.source.metadata(Some(&names)).await?;
        let described = self.source.settings(&names).await?;
        let local = self.local;
        let name = self.name;
        let groups = Groups::read_local(&mut local.client(), &|_| true).await?;
        let mut plan = Plan::default();
        let mut decide = |image: &MetadataImage| {
            let mut due = topics_of(image, self.name);
            due.retain(|name, (topic, state)| {
                let source_id = metadata.topics.get(*name).map(|it| *it.id.as_bytes());
                ids.contains(&topic.id()) && judge::may_replace(state, phase, source_id)
            });
            let mut shared_ends = Offsets::new();
            for (name, (topic, state)) in &due {
                shared_ends.extend(TopicPartition::all_of(topic).map(|key| (key, Offset::MAX)));
                if *phase == REVERSING {
                    shared_ends.extend(cuts_of(name, state));
                }
            }
            plan = Plan {
                shared_ends,
                kept: due
                    .iter()
                    .map(|(name, (it, _))| ((*name).to_owned(), it.id()))
                    .collect_tree(),
                ..Plan::default()
            };
            let mut topics =
                self.comparison(image, &metadata)
                    .changes(&described, &plan, &mut self.status);
            topics.retain(|it| plan.kept.contains_key(&it.name));
            let keep = topics
                .iter()
                .filter_map(|it| Some(plan.kept.get(&it.name)?.to_bytes()))
                .collect();
            Ok(MirrorChange {
                topics,
                addition: Addition {
                    history: None,
                    keep,
                    now_ms: clock::wall().as_millis(),
                },
                ..MirrorChange::default()
            })
        };
        local.update(name, &mut decide).await?;
        for note in groups.carry_over(local, None, &plan).await? {
            tracing::warn!(target: LOG_TARGET, mirror = name, "{}", ottla_client::printable(&note));
        }
        Ok(())
    }
}
