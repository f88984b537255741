//! Finds the records that a source has accepted after a promotion. This broker remembers them,
//! because such a source is often shut down, and cannot be asked again.

mod judge;

use std::collections::BTreeMap;

use anyhow::Result;
use ottla_client::mirror::OffsetRange;
use ottla_client::{At, Metadata, Topic};
use ottla_metadata::mirror::{MirrorState, MirroredTopic};
use ottla_metadata::{MetadataImage, PartitionIndex};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;

use crate::BrokerReport;
use crate::local::{find, topics_of};
use crate::partition::TopicPartition;
use crate::source::partitions_of;

use crate::sync::Syncer;
use crate::sync::topics::is_same_topic;

use judge::Relation;

pub(crate) const FILE: &str = "late-writes.json";

pub(crate) type Ranges = BTreeMap<String, Vec<OffsetRange>>;

/// The remembered late writes of one mirror, by the names of its topics.
pub(crate) fn recall(remembered: &Ranges, image: &MetadataImage, mirror: &str) -> Ranges {
    let known = promotions(image, mirror)
        .filter_map(|(topic, key)| Some((topic.to_owned(), remembered.get(&key)?.clone())));
    known.collect_tree()
}

/// Returns the late writes to remember after these reports. For a mirror that this broker does not
/// sync, the remembered ones are kept.
pub(crate) fn update(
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

/// Returns the name of each promoted topic, and a key that uniquely identifies its promotion.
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
    /// Reports the records in topics that the source has created, or created anew, since the
    /// promotion.
    pub(crate) async fn find_late_topics(&mut self, metadata: &Metadata) -> Result<()> {
        let image = self.local.image();
        let mirror = find(&image, self.name)?;
        let own = topics_of(&image, self.name);
        let late = metadata
            .topics
            .iter()
            .filter(|(name, topic)| match own.get(name.as_str()) {
                Some((_, state)) => relation(state, topic) == Some(Relation::Successor),
                None => {
                    mirror.state == MirrorState::Promoted
                        && self.selection.has_topic(name)
                        && mirror.promoted.binary_search(name).is_err()
                        && judge::is_written_by_clients(lowest_epoch(topic))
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

    pub(crate) async fn find_late_writes(
        &mut self,
        metadata: &Metadata,
        found: &mut BTreeMap<String, Vec<OffsetRange>>,
    ) {
        let image = self.local.image();
        let mut reversed = Vec::new();
        let mut promoted = BTreeMap::new();
        for (name, (_, state)) in topics_of(&image, self.name) {
            match metadata
                .topics
                .get(name)
                .and_then(|topic| relation(state, topic))
            {
                Some(Relation::Original) => {
                    promoted.extend(state.promotion().map(|it| (name.to_owned(), it)));
                }
                Some(Relation::Reversed) => reversed.push(name),
                Some(Relation::Successor) | None => {}
            }
        }
        if !reversed.is_empty() {
            self.status.notes.push(format!(
                "late writes are no longer reported for {}, because the source has been reversed \
                 or has recovered its quorum",
                listed(reversed)
            ));
        }
        found.retain(|name, _| promoted.contains_key(name));
        let names: Vec<_> = promoted.keys().cloned().collect();
        let partitions = partitions_of(metadata, &names);
        let (ends, _) = self.source.offsets(&partitions, At::Latest).await;
        let silent = listed(partitions.iter().filter(|it| !ends.contains_key(*it)));
        if !silent.is_empty() {
            self.status.notes.push(format!("the mirror cannot check {silent} for late writes, because no leader at the source answers"));
        }
        for (name, promotion) in promoted {
            let ends = ends
                .range(TopicPartition::new(&name, PartitionIndex::ZERO)..)
                .take_while(|(key, _)| key.topic == name);
            let ends = ends.map(|(key, end)| (key.index, *end)).collect_tree();
            let known = found.get(&name).map_or(&[][..], Vec::as_slice);
            let late = judge::ranges(&promotion.end_offsets, &ends, known);
            if !late.is_empty() {
                found.insert(name, late);
            }
        }
    }
}

/// `None` unless the local topic is promoted.
fn relation(state: &MirroredTopic, source: &Topic) -> Option<Relation> {
    let first_epoch = state.promotion()?.first_epoch;
    Some(judge::relation(
        is_same_topic(state, source),
        lowest_epoch(source),
        first_epoch,
    ))
}

fn lowest_epoch(topic: &Topic) -> Option<i32> {
    topic.partitions.values().map(|it| it.leader_epoch).min()
}
