//! A leader's record of one follower: its log's offsets, and the time at which it was last caught
//! up.

use std::time::Duration;

use ottla_metadata::{BrokerEpoch, ImageVersion};
use ottla_storage::ids::Offset;
use ottla_storage::time::MonoMillis;

use super::effect::FollowerFetch;

/// The progress of one follower in one leader epoch. A follower that has not fetched yet is assumed
/// to have no records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct FollowerProgress {
    log_end: Option<Offset>,
    log_start: Offset,
    broker_epoch: Option<BrokerEpoch>,
    is_eligible: bool,
    /// The metadata version at which the follower was last marked as ineligible for the ISR. If a
    /// fetch found the follower eligible in an older version, that finding is outdated and is
    /// ignored.
    ineligible_since: ImageVersion,
    /// The latest time at which the follower was caught up with the leader's log end. `None` if it
    /// has not caught up in this leader epoch.
    caught_up_at: Option<MonoMillis>,
    /// The time of a recent fetch, and the leader's log end offset at that time. A follower that
    /// reaches this offset counts as caught up as of that time.
    last_fetch: Option<(MonoMillis, Offset)>,
}

impl FollowerProgress {
    /// Returns a follower's progress at the start of a leader epoch. An ISR member is treated as
    /// caught up at `now`, which gives it `replica.lag.time.max.ms` to send its first fetch.
    pub(crate) fn initial(now: MonoMillis, is_in_sync: bool) -> Self {
        Self {
            caught_up_at: is_in_sync.then_some(now),
            ..Self::default()
        }
    }

    /// Carries the progress over to the same leader's next epoch. The follower's offsets remain
    /// valid.
    pub(crate) fn for_next_epoch(
        self,
        now: MonoMillis,
        is_in_sync: bool,
        leader_end: Offset,
    ) -> Self {
        Self {
            caught_up_at: is_in_sync.then_some(now),
            last_fetch: is_in_sync.then_some((now, leader_end)),
            ..self
        }
    }

    /// Records a fetch whose leader epoch the caller has checked. Ignores a delayed fetch from an
    /// older broker epoch.
    pub(crate) fn record_fetch(&mut self, now: MonoMillis, fetch: &FollowerFetch) {
        if fetch.broker_epoch < self.broker_epoch {
            return;
        }
        if fetch.offset >= fetch.leader_end {
            self.caught_up_at = self.caught_up_at.max(Some(now));
        } else if let Some((at, end)) = self.last_fetch
            && fetch.offset >= end
        {
            // The follower now has everything that the leader had at the time of an earlier fetch
            // (`last_fetch`). So it counts as having been caught up at that time.
            self.caught_up_at = self.caught_up_at.max(Some(at));
        }
        // `last_fetch` holds an earlier log end of the leader, which the follower has to reach. Do
        // not replace it if the records up to that offset have been sent but not yet acknowledged.
        // A later fetch will acknowledge them.
        let is_in_flight =
            |(_, end): &(MonoMillis, Offset)| fetch.offset < *end && fetch.sent_end >= Some(*end);
        self.last_fetch = self
            .last_fetch
            .filter(is_in_flight)
            .or(Some((now, fetch.leader_end)));
        self.log_end = Some(fetch.offset);
        self.log_start = fetch.log_start;
        self.broker_epoch = fetch.broker_epoch;
        self.is_eligible = self.fetch_shows_isr_eligibility(fetch);
    }

    /// Whether `fetch` would lower the follower's recorded offsets, or make the follower ineligible
    /// for the ISR. A delayed fetch from an abandoned connection can do so.
    pub(crate) fn would_lower_progress(&self, fetch: &FollowerFetch) -> bool {
        Some(fetch.offset) < self.log_end
            || fetch.log_start < self.log_start
            || (self.is_eligible && !self.fetch_shows_isr_eligibility(fetch))
    }

    fn fetch_shows_isr_eligibility(&self, fetch: &FollowerFetch) -> bool {
        fetch.is_eligible && fetch.judged_by >= self.ineligible_since
    }

    /// Records that the follower still had the leader's whole log at the time `at`.
    pub(crate) fn mark_caught_up(&mut self, at: Option<MonoMillis>) {
        self.caught_up_at = self.caught_up_at.max(at);
    }

    /// Marks the follower as ineligible for the ISR. A fetch that was checked against metadata
    /// older than `since` cannot make it eligible again.
    pub(crate) fn mark_ineligible(&mut self, since: ImageVersion) {
        self.is_eligible = false;
        self.ineligible_since = self.ineligible_since.max(since);
    }

    /// Records that the controller has kept the follower out of the ISR or removed it. The follower
    /// is ineligible until it fetches again.
    pub(crate) fn mark_refused_by_controller(&mut self) {
        self.is_eligible = false;
    }

    pub(crate) fn log_end(&self) -> Option<Offset> {
        self.log_end
    }

    pub(crate) fn log_start(&self) -> Offset {
        self.log_start
    }

    pub(crate) fn broker_epoch(&self) -> Option<BrokerEpoch> {
        self.broker_epoch
    }

    pub(crate) fn is_isr_eligible(&self) -> bool {
        self.is_eligible
    }

    pub(crate) fn has_fetched_within(&self, now: MonoMillis, time: Duration) -> bool {
        let last = self.last_fetch.map(|(at, _)| at).max(self.caught_up_at);
        last.is_some_and(|at| now.since(at) <= time)
    }

    /// Whether the follower has the leader's whole log now, or had it within the last `lag_max`.
    pub(crate) fn is_caught_up(
        &self,
        now: MonoMillis,
        leader_end: Offset,
        lag_max: Duration,
    ) -> bool {
        self.log_end == Some(leader_end)
            || self.caught_up_at.is_some_and(|at| now.since(at) <= lag_max)
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::BrokerId;
    use ottla_storage::ids::LeaderEpoch;

    use super::*;

    const LAG_MAX: Duration = Duration::from_millis(100);

    fn follower_fetch(offset: u32, leader_end: u32) -> FollowerFetch {
        FollowerFetch {
            follower: BrokerId::ZERO,
            broker_epoch: None,
            is_eligible: true,
            judged_by: ImageVersion(1),
            leader_epoch: LeaderEpoch::ZERO,
            offset: Offset::from(offset),
            log_start: Offset::ZERO,
            leader_end: Offset::from(leader_end),
            sent_end: None,
        }
    }

    /// KAFKA-15221: a fetch that a follower sent before it restarted can reach the leader
    /// afterwards. Its fetch offset may then claim records that the follower no longer has.
    #[test]
    fn stale_metadata_and_stale_broker_epochs_are_ignored() {
        let now = MonoMillis::ZERO;
        let mut progress = FollowerProgress::initial(now, true);
        progress.mark_ineligible(ImageVersion(5));
        let judged_by = |version| FollowerFetch {
            judged_by: ImageVersion(version),
            broker_epoch: BrokerEpoch::from_wire(7),
            ..follower_fetch(9, 10)
        };
        progress.record_fetch(now, &judged_by(4));
        assert!(!progress.is_isr_eligible());
        progress.record_fetch(now, &judged_by(5));
        assert!(progress.is_isr_eligible());
        let of_before = FollowerFetch {
            broker_epoch: BrokerEpoch::from_wire(6),
            offset: Offset::from(10_u32),
            ..judged_by(6)
        };
        progress.record_fetch(now, &of_before);
        assert_eq!(progress.log_end(), Some(Offset::from(9_u32)));
        assert_eq!(progress.broker_epoch(), BrokerEpoch::from_wire(7));
    }

    /// Invariant R13: records that the leader has sent do not count as the follower's progress
    /// until a later fetch acknowledges them.
    #[test]
    fn a_follower_with_pipelined_fetches_is_caught_up_only_if_it_acknowledges_responses() {
        let is_caught_up = |acknowledged: fn(u32) -> u32, unsent: u32| {
            let mut progress = FollowerProgress::initial(MonoMillis::ZERO, true);
            for end in 30..500 {
                let sent_end = Some(Offset::from(end - unsent));
                let fetch = FollowerFetch {
                    sent_end,
                    ..follower_fetch(acknowledged(end), end)
                };
                progress.record_fetch(MonoMillis::from_millis(end.into()), &fetch);
            }
            progress.is_caught_up(MonoMillis::from_millis(500), Offset::from(500_u32), LAG_MAX)
        };
        assert!(is_caught_up(|end| end - 20, 0));
        assert!(!is_caught_up(|_| 10, 0), "it acknowledges nothing");
        assert!(
            !is_caught_up(|end| end - 20, 10),
            "no answer reaches the end"
        );
    }

    #[test]
    fn a_follower_is_caught_up_if_it_reaches_the_log_end_of_its_previous_fetch() {
        let at = MonoMillis::from_millis;
        let end = Offset::from(40_u32);
        let mut progress = FollowerProgress::initial(at(0), true);
        progress.record_fetch(at(80), &follower_fetch(0, 10));
        progress.record_fetch(at(160), &follower_fetch(10, 20));
        assert!(progress.is_caught_up(at(170), end, LAG_MAX), "as of 80");
        progress.record_fetch(at(240), &follower_fetch(15, 40));
        assert!(
            !progress.is_caught_up(at(240), end, LAG_MAX),
            "still as of 80"
        );
        progress.record_fetch(at(250), &follower_fetch(40, 40));
        assert!(
            progress.is_caught_up(at(9_999), end, LAG_MAX),
            "it has everything"
        );
    }
}
