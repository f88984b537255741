//! Metrics of consumer groups, share groups and their lag.

use std::time::Duration;

use super::GroupLag;
use super::catalog::Metric;
use super::coverage::Coverage;
use super::page::{Labels, Page};

/// The states of both protocols, with Kafka's gauge where it has one.
const STATES: [(&str, Option<Metric>); 6] = [
    ("Empty", Some(Metric::EmptyGroups)),
    ("PreparingRebalance", Some(Metric::PreparingGroups)),
    ("CompletingRebalance", Some(Metric::CompletingGroups)),
    ("Assigning", None),
    ("Reconciling", None),
    ("Stable", Some(Metric::StableGroups)),
];

pub(super) fn of_node(page: &mut Page, groups: &[GroupLag], coverage: &Coverage) {
    page.set(Metric::AllGroups, coverage.group_count());
    page.add(Metric::OmittedGroups, &[&"limit"], coverage.excess_groups);
    page.add(Metric::OmittedGroups, &[&"timeout"], coverage.late_groups);
    page.set(Metric::SilentCoordinators, coverage.silent_coordinators);
    for (state, gauge) in STATES {
        let count = coverage.states.get(state).copied().unwrap_or(0);
        page.add(Metric::Groups, &[&state], count);
        if let Some(gauge) = gauge {
            page.set(gauge, count);
        }
    }
    for GroupLag {
        group,
        backlogs,
        counts,
    } in groups
    {
        let labels: Labels<'_> = &[&group.listed.group];
        page.add(Metric::GroupMembers, labels, group.member_count);
        page.add(Metric::GroupEpoch, labels, group.epoch);
        for (metric, count) in counts.iter().flatten() {
            page.add(*metric, labels, *count);
        }
        let unknown = backlogs
            .iter()
            .filter(|backlog| backlog.age_ms.is_none() || backlog.records.is_none());
        let known = backlogs.iter().filter_map(|backlog| backlog.records);
        page.add(Metric::GroupUnknown, labels, unknown.count());
        if let Some(records) = known.reduce(u64::saturating_add) {
            page.add(Metric::GroupLag, labels, records);
        }
        if let Some(age) = backlogs.iter().filter_map(|backlog| backlog.age_ms).max() {
            page.add(Metric::GroupLagTime, labels, Duration::from_millis(age));
        }
    }
}

pub(super) fn of_partitions(page: &mut Page, groups: &[GroupLag]) {
    for GroupLag {
        group, backlogs, ..
    } in groups
    {
        let id = &group.listed.group;
        let mut backlogs = backlogs.iter();
        for offsets in group
            .offsets
            .chunk_by(|one, next| one.0.topic == next.0.topic)
        {
            let topic = &offsets[0].0.topic;
            let mut offset_sum = 0;
            let mut lag_sum = None;
            for ((of, offset), backlog) in offsets.iter().zip(&mut backlogs) {
                let labels: Labels<'_> = &[id, topic, &of.partition];
                page.add(Metric::Committed, labels, *offset);
                offset_sum = offset.saturating_add(offset_sum);
                if let Some(records) = backlog.records {
                    page.add(Metric::Lag, labels, records);
                    lag_sum = Some(records.saturating_add(lag_sum.unwrap_or(0)));
                }
                if let Some(age) = backlog.age_ms {
                    page.add(Metric::LagTime, labels, Duration::from_millis(age));
                }
            }
            page.add(Metric::CommittedSum, &[id, topic], offset_sum);
            if let Some(records) = lag_sum {
                page.add(Metric::LagSum, &[id, topic], records);
            }
        }
    }
}
