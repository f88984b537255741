//! Metrics of mirrors. Each partition is reported by its leader, and the sync by the broker that
//! runs it.

use std::time::Duration;

use ottla_client::mirror::PartitionState;
use ottla_mirror::BrokerReport;

use super::catalog::Metric;
use super::page::{Labels, Page};

/// A promoted partition is an ordinary one, and has no series here.
const STATES: [PartitionState; 5] = [
    PartitionState::Mirroring,
    PartitionState::Waiting,
    PartitionState::Paused,
    PartitionState::Stopped,
    PartitionState::Promoting,
];

pub(super) fn of_node(page: &mut Page, reports: &[BrokerReport]) {
    for report in reports {
        let mirror = &report.mirror;
        let partitions = || {
            let all = report.partitions.iter().map(|it| &it.status);
            all.filter(|it| STATES.contains(&it.state))
        };
        page.add(Metric::MirrorBytes, &[mirror], report.bytes);
        for state in STATES {
            let count = partitions().filter(|it| it.state == state).count();
            page.add(Metric::MirrorPartitions, &[mirror, &state.name()], count);
        }
        let lag = partitions()
            .filter_map(|it| it.lag)
            .fold(0, u64::saturating_add);
        let lag_ms = partitions().filter_map(|it| it.lag_ms).max().unwrap_or(0);
        page.add(Metric::MirrorLag, &[mirror], lag);
        page.add(
            Metric::MirrorLagTime,
            &[mirror],
            Duration::from_millis(lag_ms),
        );
        let Some(sync) = &report.sync else {
            continue;
        };
        page.add(
            Metric::MirrorProblems,
            &[mirror],
            sync.problems.len() + sync.missed.len() + sync.lacking.len(),
        );
        if let Some(at) = sync.synced_at_ms {
            page.add(Metric::MirrorSynced, &[mirror], at / 1000);
        }
        let late = report
            .late_writes
            .values()
            .flatten()
            .map(|range| range.end.saturating_sub(range.start));
        page.add(
            Metric::MirrorLateRecords,
            &[mirror],
            late.fold(0, i64::saturating_add),
        );
    }
}

pub(super) fn of_partitions(page: &mut Page, reports: &[BrokerReport]) {
    for report in reports {
        for one in report
            .partitions
            .iter()
            .filter(|it| STATES.contains(&it.status.state))
        {
            let status = &one.status;
            let labels: Labels<'_> = &[&report.mirror, &one.topic, &status.partition];
            page.add(
                Metric::MirrorPartitionStopped,
                labels,
                status.state == PartitionState::Stopped,
            );
            if let Some(lag) = status.lag {
                page.add(Metric::MirrorPartitionLag, labels, lag);
            }
            if let Some(ms) = status.lag_ms {
                page.add(
                    Metric::MirrorPartitionLagTime,
                    labels,
                    Duration::from_millis(ms),
                );
            }
        }
    }
}
