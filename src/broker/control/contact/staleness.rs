//! Decides whether other nodes have shown that this broker's metadata are out of date. Pure: it
//! uses no I/O and no clock.
//!
//! Only answers from other nodes count as evidence, so a broker that reaches no other node keeps
//! serving (decision 0016).

use std::time::Duration;

use ottla_metadata::ImageVersion;
use ottla_storage::time::MonoMillis;

/// A broker's metadata count as stale once they have been stuck at one version, behind the
/// controller's, for this long. At least `LAGGING_HEARTBEATS_UNTIL_STALE` heartbeat answers must
/// also have shown the lag. A single answer proves little: after a quorum election, it can arrive
/// before the new leader's Raft entries do.
const STALE_AFTER: Duration = Duration::from_secs(4);
const LAGGING_HEARTBEATS_UNTIL_STALE: u32 = 3;

#[derive(Debug, Default)]
pub(super) struct Staleness {
    applied: ImageVersion,
    /// The newest metadata version in which this broker is fenced, according to the reports of
    /// other nodes.
    fenced_in: ImageVersion,
    /// Metadata up to this version still name this broker as the leader of a partition that it has
    /// lost.
    deposed_in: Option<ImageVersion>,
    /// Whether calls from other nodes fail to reach this node, in which case metadata changes
    /// cannot reach it either.
    is_deaf: bool,
    /// Set while this broker's metadata are behind the controller's, or cannot be updated. The
    /// values are:
    /// - the metadata version at which the broker is stuck;
    /// - when the first heartbeat response arrived while the broker was stuck there;
    /// - how many heartbeat responses have arrived while it was stuck there.
    stuck: Option<(ImageVersion, MonoMillis, u32)>,
    /// While the metadata are stale, the version that they must reach to count as current again.
    awaited: Option<ImageVersion>,
}

impl Staleness {
    pub(super) fn is_stale(&self) -> bool {
        self.awaited.is_some()
    }

    pub(super) fn has_unapplied_fencing(&self) -> bool {
        self.is_fenced_after(self.applied)
    }

    pub(super) fn is_fenced_after(&self, version: ImageVersion) -> bool {
        version < self.fenced_in
    }

    pub(super) fn has_unapplied_deposal(&self) -> bool {
        Some(self.applied) <= self.deposed_in
    }

    pub(super) fn record_deposed_in_version(&mut self, version: ImageVersion) {
        self.deposed_in = self.deposed_in.max(Some(version));
    }

    pub(super) fn record_applied_version(&mut self, version: ImageVersion) {
        self.applied = version;
    }

    pub(super) fn record_fenced_in_version(&mut self, version: ImageVersion) {
        self.fenced_in = self.fenced_in.max(version);
    }

    pub(super) fn set_unreachable(&mut self, is_deaf: bool) {
        self.is_deaf = is_deaf;
    }

    /// Updates `is_stale` after a heartbeat. `own` is this broker's metadata version, and
    /// `controllers` is the controller's version.
    pub(super) fn record_heartbeat_versions(
        &mut self,
        now: MonoMillis,
        own: ImageVersion,
        controllers: ImageVersion,
    ) {
        // `fenced_in` is the metadata version in which another node has seen this broker fenced.
        // Cap it at the controller's version, because a higher value can only have come from a node
        // whose metadata have diverged.
        self.fenced_in = self.fenced_in.min(controllers);
        let is_behind = own < controllers;
        let before = self.stuck.filter(|(version, ..)| *version == own);
        let (since, answers) = before.map_or((now, 1), |(_, since, answers)| {
            (since, answers.saturating_add(1))
        });
        self.stuck = (is_behind || self.is_deaf).then_some((own, since, answers));
        let has_lasted = self.stuck.is_some()
            && answers >= LAGGING_HEARTBEATS_UNTIL_STALE
            && now.since(since) >= STALE_AFTER;
        let goes_on = self
            .awaited
            .is_some_and(|awaited| self.is_deaf || own < awaited);
        let is_stuck = has_lasted || goes_on || (is_behind && self.is_deaf);
        self.awaited = is_stuck.then_some(controllers);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether the metadata are stale after each heartbeat. Each input holds the controller's
    /// metadata version, the broker's version, and whether calls from other nodes fail to reach the
    /// broker.
    fn staleness_after_each_heartbeat<const N: usize>(answers: [(u64, u64, bool); N]) -> [bool; N] {
        let mut staleness = Staleness::default();
        let mut now = MonoMillis::ZERO;
        answers.map(|(controllers, own, is_deaf)| {
            now = now.saturating_add(Duration::from_secs(2));
            staleness.set_unreachable(is_deaf);
            staleness.record_heartbeat_versions(now, ImageVersion(own), ImageVersion(controllers));
            staleness.is_stale()
        })
    }

    #[test]
    fn metadata_that_stop_advancing_are_stale_until_they_catch_up() {
        assert_eq!(
            staleness_after_each_heartbeat([
                (9, 1, false),
                (9, 2, false),
                (9, 3, false),
                (9, 4, false)
            ]),
            [false; 4]
        );
        let stuck = [
            (5, 4, false),
            (5, 4, false),
            (6, 4, false),
            (7, 5, false),
            (8, 7, false),
        ];
        assert_eq!(
            staleness_after_each_heartbeat(stuck),
            [false, false, true, true, false]
        );
    }

    #[test]
    fn an_unreachable_broker_becomes_stale_even_without_a_metadata_change() {
        assert_eq!(
            staleness_after_each_heartbeat([(4, 4, true); 3]),
            [false, false, true]
        );
        assert_eq!(
            staleness_after_each_heartbeat([(5, 4, true), (5, 5, false)]),
            [true, false]
        );
    }

    /// Invariant N1: when another node tells a broker that it has been fenced, the broker must stop
    /// acting on its own copy of the metadata. It may resume once it has applied the metadata
    /// version that contains the fencing.
    #[test]
    fn a_reported_fencing_is_pending_until_its_version_is_applied() {
        let mut staleness = Staleness::default();
        staleness.record_applied_version(ImageVersion(5));
        staleness.record_fenced_in_version(ImageVersion(3));
        assert!(!staleness.has_unapplied_fencing(), "that node is behind");
        staleness.record_fenced_in_version(ImageVersion(7));
        staleness.record_fenced_in_version(ImageVersion(3));
        staleness.record_applied_version(ImageVersion(6));
        assert!(staleness.has_unapplied_fencing());
        assert!(!staleness.is_stale(), "it would ask for a second fence");
        staleness.record_applied_version(ImageVersion(7));
        assert!(!staleness.has_unapplied_fencing());
    }

    #[test]
    fn a_fencing_reported_above_the_controllers_version_is_discarded() {
        let mut staleness = Staleness::default();
        let own = ImageVersion(80);
        staleness.record_applied_version(own);
        staleness.record_fenced_in_version(ImageVersion(100));
        staleness.record_heartbeat_versions(MonoMillis::ZERO, own, own);
        assert!(!staleness.has_unapplied_fencing());
    }
}
