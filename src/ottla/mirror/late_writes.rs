//! Finds the records that a source has accepted after a promotion. This broker remembers them, because such a source is often shut
//! down, and cannot be asked again.

use std::collections::BTreeMap;

use anyhow::Result;
use ottla_client::mirror::OffsetRange;
use ottla_client::{At, Metadata, Topic};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;

use super::BrokerReport;
use super::local::{find, topics_of};
use super::partition::TopicPartition;
use super::source::partitions_of;
use super::status::beyond;
use super::sync::Syncer;
use super::topics::is_same_topic;
use crate::metadata::epochs::MIRROR_LEAD;
use crate::metadata::mirror::MirrorState;
use crate::metadata::{MetadataImage, PartitionIndex};
use crate::telemetry::listing::listed;

pub(super) const FILE: &str = "late-writes.json";

pub(super) type Ranges = BTreeMap<String, Vec<OffsetRange>>;

/// The remembered late writes of one mirror, by the names of its topics.
pub(super) fn recall(remembered: &Ranges, image: &MetadataImage, mirror: &str) -> Ranges {
    let known = promotions(image, mirror)
        .filter_map(|(topic, key)| Some((topic.to_owned(), remembered.get(&key)?.clone())));
    known.collect_tree()
}

/// What to remember after these reports. Until this broker syncs a mirror, it keeps what it knew.
pub(super) fn update(
    remembered: &Ranges,
    image: &MetadataImage,
    reports: &[BrokerReport],
) -> Ranges {
    let known = image.mirrors().iter().flat_map(|(name, _)| {
        let synced = reports
            .iter()
            .find(|it| it.mirror == **name && it.sync.is_some());
        promotions(image, name).filter_map(move |(topic, key)| {
            let ranges = match synced {
                Some(report) => report.late_writes.get(topic)?,
                None => remembered.get(&key)?,
            };
            Some((key, ranges.clone()))
        })
    });
    known.collect_tree()
}

/// The name of each promoted topic, and a key that no other promotion has.
fn promotions<'i>(
    image: &'i MetadataImage,
    mirror: &'i str,
) -> impl Iterator<Item = (&'i str, String)> {
    topics_of(image, mirror)
        .into_iter()
        .filter_map(|(name, (topic, state))| {
            Some((
                name,
                format!("{}/{}", topic.id(), state.promotion()?.first_epoch),
            ))
        })
}

impl Syncer<'_> {
    /// Reports the records in topics that the source has created, or created anew, since the promotion.
    pub(super) async fn find_late_topics(&mut self, metadata: &Metadata) -> Result<()> {
        let image = self.local.image();
        let (mirror, own) = (find(&image, self.name)?, topics_of(&image, self.name));
        let late = metadata
            .topics
            .iter()
            .filter(|(name, topic)| match own.get(name.as_str()) {
                Some((_, state)) => state.promotion().is_some_and(|it| {
                    !is_same_topic(state, topic) && !is_reversed(topic, it.first_epoch)
                }),
                None => {
                    mirror.state == MirrorState::Promoted
                        && self.selection.has_topic(name)
                        && mirror.promoted.binary_search(name).is_err()
                        && !is_reversed(topic, MIRROR_LEAD)
                }
            });
        let late: Vec<_> = late.map(|(name, _)| name.clone()).collect();
        let (ends, _) = self
            .source
            .offsets(&partitions_of(metadata, &late), At::Latest)
            .await;
        let mut written: Vec<_> = ends
            .into_iter()
            .filter(|(_, end)| *end > Offset::ZERO)
            .map(|(key, _)| key.topic)
            .collect();
        written.dedup();
        if !written.is_empty() {
            self.status.problems.push(format!(
                "the source has records in {}, which the mirror had not copied at the promotion: \
                 move the producers, and copy the records if you need them",
                listed(written)
            ));
        }
        Ok(())
    }

    pub(super) async fn find_late_writes(
        &mut self,
        metadata: &Metadata,
        found: &mut BTreeMap<String, Vec<OffsetRange>>,
    ) {
        let image = self.local.image();
        let mut reversed = Vec::new();
        let promoted = topics_of(&image, self.name)
            .into_iter()
            .filter_map(|(name, (_, state))| {
                let (promotion, topic) = (state.promotion()?, metadata.topics.get(name)?);
                let is_reversed = is_reversed(topic, promotion.first_epoch);
                reversed.extend(is_reversed.then_some(name));
                (is_same_topic(state, topic) && !is_reversed).then(|| (name.to_owned(), promotion))
            });
        let promoted: BTreeMap<_, _> = promoted.collect_tree();
        if !reversed.is_empty() {
            self.status.notes.push(format!(
                "late writes are no longer reported for {}, because the source has been reversed \
                 or has recovered its quorum",
                listed(reversed)
            ));
        }
        found.retain(|name, _| promoted.contains_key(name));
        let names: Vec<_> = promoted.keys().cloned().collect();
        let (ends, _) = self
            .source
            .offsets(&partitions_of(metadata, &names), At::Latest)
            .await;
        for (name, promotion) in promoted {
            let ends = ends
                .range(TopicPartition::new(&name, PartitionIndex::ZERO)..)
                .take_while(|(key, _)| key.topic == name);
            let late = beyond(
                &promotion.end_offsets,
                ends.map(|(key, end)| (key.index.get(), end.get())),
            );
            if !late.is_empty() {
                found.insert(name, late);
            }
        }
    }
}

/// After a reversal the source copies this cluster's records, in leader epochs that it would not reach by itself.
fn is_reversed(topic: &Topic, first_epoch: i32) -> bool {
    topic
        .partitions
        .values()
        .all(|it| it.leader_epoch >= first_epoch)
}
