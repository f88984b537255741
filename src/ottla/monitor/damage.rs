//! Metrics of damaged replicas and of the scrubber. Each node reports its own replicas.

use std::ops::Range;
use std::time::Duration;

use ottla_storage::Offset;
use ottla_storage::time::WallMillis;

use super::catalog::Metric;
use super::page::Page;
use crate::broker::Broker;
use crate::clock;

/// `started` is when this process started.
pub(super) fn of_node(page: &mut Page, broker: &Broker, started: WallMillis) {
    let damaged = broker.troubled_replicas();
    let conditions = || damaged.iter().filter_map(|one| one.condition.as_ref());
    let conflicts = conditions().filter(|it| it.conflict.is_some()).count();
    page.set(Metric::DamagedReplicas, damaged.len());
    page.set(Metric::ConflictingReplicas, conflicts);
    page.set(
        Metric::MissingOffsets,
        count(conditions().flat_map(|it| &it.holes)),
    );
    page.set(
        Metric::LostOffsets,
        count(damaged.iter().flat_map(|one| &one.lost)),
    );

    let scrub = broker.scrub_status();
    let since = scrub.scheduled.finished.unwrap_or(started);
    let age = clock::wall().as_millis().saturating_sub(since.as_millis());
    page.set(
        Metric::ScrubAge,
        Duration::from_millis(age.try_into().unwrap_or(0)),
    );
    page.set(
        Metric::ScrubInterval,
        broker.live.borrow().scrub_interval.unwrap_or_default(),
    );
    page.set(Metric::ScrubbedBytes, scrub.bytes);
}

fn count<'a>(ranges: impl Iterator<Item = &'a Range<Offset>>) -> i64 {
    let lengths = ranges.map(|range| range.end.get() - range.start.get());
    lengths.fold(0, i64::saturating_add)
}
