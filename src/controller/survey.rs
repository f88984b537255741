//! What automatic moves depend on besides the metadata: how long brokers have been in trouble, and
//! how full their disks are. Pure: it uses no I/O and no clock.
//!
//! These facts exist only in the controller's memory. A new controller starts its clocks again,
//! which can only delay a move.

mod clocks;
mod disks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_config::healing;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_storage::ids::DirectoryId;

use crate::Settings;
use crate::decide::spreads_replicas;

pub use clocks::Clocks;
pub use disks::Disks;

/// Once a broker has been down for longer than a restart, health says whether its copies will fit.
const FORECAST_AFTER: Duration = Duration::from_mins(1);

/// Why a broker cannot keep a replica in sync.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Trouble {
    /// The broker is fenced or unregistered.
    Down,
    /// The broker runs, but cannot use the replicas with this directory id.
    Offline(DirectoryId),
    /// A disk of the broker is full.
    Full,
}

/// The facts of one moment. [`Clocks::survey`] supplies the times.
#[derive(Clone, Debug, Default)]
pub struct Survey {
    /// For each current trouble, how much longer moves wait for its end.
    pub(crate) remaining: BTreeMap<(BrokerId, Trouble), Duration>,
    /// How much longer healing pauses, because a broker has returned from a long absence.
    pub(crate) pause: Duration,
    /// The quorum's voters.
    pub voters: BTreeSet<BrokerId>,
    /// The latest measurement, while [`Self::needs_disks`] holds.
    pub disks: Option<Arc<Disks>>,
}

impl Survey {
    /// The troubles whose end is no longer waited for.
    pub(crate) fn overdue(&self) -> impl Iterator<Item = (BrokerId, Trouble)> {
        let overdue = self.remaining.iter().filter(|(_, left)| left.is_zero());
        overdue.map(|(key, _)| *key)
    }

    /// Whether a plan may copy much at once, so that it needs the disks as they are now.
    pub fn needs_fresh_disks(&self, image: &MetadataImage) -> bool {
        let mut sources = self.overdue().map(|(id, _)| id).chain(image.leaving());
        sources.any(|id| image.has_any_replica(id))
    }

    /// Whether an automatic move may be due.
    pub fn needs_disks(&self, settings: &Settings, image: &MetadataImage) -> bool {
        let wait = healing::wait(&settings.fixed, image);
        let may_move = self.remaining.iter().any(|(&(id, trouble), &left)| {
            let load = image.topics().load(id);
            let is_target = load.replicas > load.settled;
            let may_heal = wait.is_some_and(|wait| left <= wait.saturating_sub(FORECAST_AFTER));
            (is_target && left.is_zero())
                || (may_heal && trouble != Trouble::Full && load.replicas > 0)
        });
        // Only the broker's report tells a failed directory from other offline replicas.
        let mut troubles = self.remaining.keys();
        may_move
            || troubles.any(|(_, trouble)| matches!(trouble, Trouble::Offline(_)))
            || image.leaving().any(|id| image.has_any_replica(id))
            || spreads_replicas(&settings.fixed, image)
    }

    /// Whether both surveys are so alike that the same metadata need no new plan.
    pub fn is_like(&self, other: &Self) -> bool {
        let are_disks_alike = match (&self.disks, &other.disks) {
            (Some(own), Some(others)) => Arc::ptr_eq(own, others) || own.is_like(others),
            (own, others) => own.is_none() && others.is_none(),
        };
        are_disks_alike
            && self.overdue().eq(other.overdue())
            && self.pause.is_zero() == other.pause.is_zero()
            && self.voters == other.voters
    }
}
