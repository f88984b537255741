//! Decides which ids are used up (G2). That includes the ids which a lost or foreign part of the
//! topic's history may have given out.

use std::collections::BTreeMap;

use ottla_metadata::MetadataImage;
use ottla_metadata::image::COUNTER_MARGIN;
use ottla_metadata::schemas::TOPIC;
use ottla_storage::time::WallMillis;
use uuid::Uuid;

/// After a fork of the history, ids jump by at least this much.
const MARGIN: i64 = 100_000;
/// The clock adds up to this much. Otherwise two restores of one backup would continue with the
/// same ids.
const SPREAD: i64 = 1_000_000;
const MILLIS_PER_ID: i64 = 10;

#[derive(Debug, Default)]
pub(crate) struct Ids {
    highest: i32,
    /// The leader epoch in which ottla last recorded the highest id.
    recorded_in: Option<i32>,
    /// Whether a record after that one is missing or unusable.
    is_doubtful: bool,
    /// The digests of the schemas that were deleted permanently.
    pub(crate) retired: BTreeMap<i32, Uuid>,
}

impl Ids {
    pub(crate) fn mark_used(&mut self, id: i32) {
        self.highest = self.highest.max(id);
    }

    pub(crate) fn mark_recorded(&mut self, highest: i32, leader_epoch: i32) {
        self.mark_used(highest);
        (self.recorded_in, self.is_doubtful) = (Some(leader_epoch), false);
    }

    pub(crate) fn mark_doubtful(&mut self) {
        self.is_doubtful = true;
    }

    /// The highest id that a client may have been given.
    pub(crate) fn highest_used_id(&self, image: &MetadataImage, now: WallMillis) -> i32 {
        if !self.is_doubtful && !self.may_have_forked(image) {
            return self.highest;
        }
        let spread = (now.as_millis() / MILLIS_PER_ID).rem_euclid(SPREAD);
        i32::try_from(i64::from(self.highest) + MARGIN + spread).unwrap_or(i32::MAX)
    }

    fn may_have_forked(&self, image: &MetadataImage) -> bool {
        let mut partitions = image
            .topics()
            .by_name(TOPIC)
            .into_iter()
            .flat_map(|it| it.partitions());
        // The lost history may have had the whole topic. Promotions show in the producer ids.
        let may_have_had_another = || {
            image.is_recovered()
                || image.next_producer_id() >= COUNTER_MARGIN
                || image.deletions().iter().any(|it| *it.name == *TOPIC)
        };
        partitions.any(|(_, it)| it.may_have_forked_since(self.recorded_in.unwrap_or(0)))
            || (self.recorded_in.is_none() && may_have_had_another())
    }
}
