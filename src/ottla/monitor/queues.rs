//! The records of share groups by state. Records after a start offset may be finished, so the distance to the log's end is not the lag.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::GroupLag;
use super::catalog::Metric;
use crate::broker::Broker;
use crate::wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};

/// The sums over a group's partitions. A figure that one partition lacks is left out, because a partial sum would look like a
/// counter that has been reset.
pub(super) type Counts = Vec<(Metric, u64)>;

/// Reads a figure, which is negative if it is unknown.
type Figure = fn(&Partition<'_>) -> i64;

const FIGURES: [(Metric, Figure); 8] = [
    (Metric::ShareWaiting, |it| it.lag - it.lent.max(0)),
    (Metric::ShareLent, |it| it.lent),
    (Metric::ShareDelayed, |it| it.delayed),
    (Metric::ShareDead, |it| it.dead),
    (Metric::ShareExpired, |it| it.expired),
    (Metric::ShareRedelivered, |it| it.redelivered),
    (Metric::ShareTimedOut, |it| it.timed_out),
    (Metric::ShareIncomplete, |it| it.incomplete_letters),
];

/// Each call returns the position of its group and the description.
type Counting = JoinSet<(usize, Option<Vec<Topic<'static>>>)>;

fn is_share(lag: &GroupLag) -> bool {
    lag.group.listed.kind == "share"
}

pub(super) fn begin(broker: &Arc<Broker>, groups: &[GroupLag]) -> Counting {
    let mut calls = JoinSet::new();
    for (at, lag) in groups.iter().enumerate().filter(|(_, lag)| is_share(lag)) {
        let (broker, name) = (Arc::clone(broker), lag.group.listed.group.to_string());
        calls.spawn(async move { (at, broker.share_group_offsets(name).await) });
    }
    calls
}

/// Replaces the share groups' lag in records. Without an answer by the deadline, it is unknown.
pub(super) async fn finish(mut calls: Counting, groups: &mut [GroupLag], deadline: Instant) {
    for lag in groups.iter_mut().filter(|lag| is_share(lag)) {
        for backlog in &mut lag.backlogs {
            backlog.records = None;
        }
    }
    while let Ok(Some(answer)) = timeout_at(deadline, calls.join_next()).await {
        if let Ok((at, Some(topics))) = answer {
            apply(&mut groups[at], &topics);
        }
    }
    calls.detach_all();
}

fn apply(lag: &mut GroupLag, topics: &[Topic<'_>]) {
    let mut known = BTreeMap::new();
    for topic in topics {
        for one in &topic.partitions {
            known.insert((&*topic.topic_name, one.partition_index), one);
        }
    }
    let offsets = lag.group.offsets.iter();
    let partitions: Vec<_> = offsets
        .map(|(of, _)| known.get(&(&*of.topic, of.partition)).copied())
        .collect();
    for (one, backlog) in partitions.iter().zip(&mut lag.backlogs) {
        backlog.records = one.and_then(|it| it.lag.try_into().ok());
    }
    let sums = FIGURES.into_iter().filter_map(|(metric, figure)| {
        let sum = partitions.iter().try_fold(0_u64, |sum, &one| {
            Some(sum.saturating_add(figure(one?).try_into().ok()?))
        });
        Some((metric, sum?))
    });
    lag.counts = Some(sums.collect());
}
