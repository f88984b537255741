//! Remembers the late writes that this broker has seen. The source of a promoted mirror is often shut down, and cannot be asked again.

use std::collections::BTreeMap;

use ottla_client::mirror::OffsetRange;

use super::BrokerReport;
use super::local::topics_of;
use crate::metadata::MetadataImage;

pub(super) const FILE: &str = "late-writes.json";

pub(super) type Ranges = BTreeMap<String, Vec<OffsetRange>>;

/// The remembered late writes of one mirror, by the names of its topics.
pub(super) fn recall(remembered: &Ranges, image: &MetadataImage, mirror: &str) -> Ranges {
    let known = promotions(image, mirror)
        .filter_map(|(topic, key)| Some((topic.to_owned(), remembered.get(&key)?.clone())));
    known.collect()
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
    known.collect()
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
