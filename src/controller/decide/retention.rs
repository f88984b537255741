//! Keeps a partition from brokers whose defaults would delete its records sooner (invariant H3).
//!
//! Only the brokers that hold a partition decide what it keeps. While their defaults differ, a move
//! or the place of a new partition can therefore shorten its retention.

use std::collections::BTreeMap;

use ottla_balance::flaws::Inspection;
use ottla_balance::{Flaw, Needs, Place};
use ottla_config::Overrides;
use ottla_config::agreement::{self, Holders};
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_platform::collect::CollectTree as _;

use super::spread::situation::terms_of;

/// What each broker's defaults keep.
pub(super) struct Retentions {
    places: BTreeMap<BrokerId, Place>,
}

impl Retentions {
    /// Returns `None` if all brokers are known to keep the same.
    pub(super) fn if_different(image: &MetadataImage) -> Option<Self> {
        let brokers = || image.brokers().iter().map(|it| it.id);
        let place = |id| Place {
            terms: terms_of(image, id),
            ..Place::default()
        };
        let may_differ =
            Holders::matter(image) || brokers().any(|id| agreement::is_undeclared(image, id));
        may_differ.then(|| Self {
            places: brokers().map(|id| (id, place(id))).collect_tree(),
        })
    }

    /// The flaw through which a move from `old` to `new` would shorten what a partition keeps. `own`
    /// are the settings of its topic.
    pub(super) fn shortening(
        &self,
        own: Option<&Overrides>,
        old: &[BrokerId],
        new: &[BrokerId],
    ) -> Option<(Flaw, BrokerId)> {
        let inspection = Inspection {
            places: &self.places,
            needs: &own.map_or_default(Needs::new),
        };
        inspection.shortening(old, new)
    }

    /// The brokers on which a new partition would keep less than on `holders`. The list is empty if
    /// no active broker would keep as much, because nothing is gained by avoiding some of them.
    pub(super) fn to_avoid(
        &self,
        image: &MetadataImage,
        own: Option<&Overrides>,
        holders: &[BrokerId],
    ) -> Vec<BrokerId> {
        let inspection = Inspection {
            places: &self.places,
            needs: &own.map_or_default(Needs::new),
        };
        let mut brokers = inspection.keeping_less(holders);
        let mut active = image.brokers().iter().filter(|it| it.is_active());
        if active.all(|it| brokers.contains(&it.id)) {
            brokers.clear();
        }
        brokers
    }
}
