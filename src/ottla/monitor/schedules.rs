//! Metrics of schedule topics. Each partition is reported by its leader.

use super::catalog::Metric;
use super::page::Page;
use crate::broker::Broker;
use crate::telemetry::clock;

pub(super) fn of_node(page: &mut Page, broker: &Broker) {
    let image = broker.metadata.load();
    let now = clock::wall();
    let statuses = broker.schedules.statuses();
    for partitions in statuses.chunk_by(|(one, _), (other, _)| one.topic == other.topic) {
        let Some(topic) = image.topics().by_id(partitions[0].0.topic) else {
            continue;
        };
        let each = || partitions.iter().map(|(_, status)| status);
        let waiting: u64 = each().filter_map(|it| it.waiting).sum();
        let lateness = each().map(|it| it.lateness(now)).max().unwrap_or_default();
        page.add(Metric::ScheduleWaiting, &[topic.name()], waiting);
        page.add(Metric::ScheduleLate, &[topic.name()], lateness);
    }
}
