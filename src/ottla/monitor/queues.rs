//! The records of share groups by state. Records after a start offset may be finished, so the
//! distance to the log's end is not the lag.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::GroupLag;
use super::catalog::Metric;
use crate::broker::Broker;
use crate::wire::messages::describe_share_group_offsets::{
    DescribeShareGroupOffsetsResponsePartition as Partition,
    DescribeShareGroupOffsetsResponseTopic as Topic,
};

/// The sums over a group's partitions. A figure that one partition lacks is left out, because a
/// partial sum would look like a counter that has been reset.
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

/// Each share group takes a call of its own. Calls beyond these wait for a permit, and are not made
/// after the deadline.
const CALLS_MAX: usize = 128;

/// The calls for the share groups of one measurement.
pub(super) struct Counting {
    /// Each call returns the index of its group and the description.
    calls: JoinSet<(usize, Option<Vec<Topic<'static>>>)>,
    unanswered: BTreeSet<usize>,
    permits: Arc<Semaphore>,
}

impl Default for Counting {
    fn default() -> Self {
        Self {
            calls: JoinSet::new(),
            unanswered: BTreeSet::new(),
            permits: Arc::new(Semaphore::new(CALLS_MAX)),
        }
    }
}

impl Counting {
    /// Starts the calls for the share groups from index `first` on.
    pub(super) fn begin(&mut self, broker: &Arc<Broker>, groups: &[GroupLag], first: usize) {
        let added = groups.iter().enumerate().skip(first);
        for (at, lag) in added.filter(|(_, lag)| lag.group.listed.kind == "share") {
            let broker = Arc::clone(broker);
            let name = lag.group.listed.group.to_string();
            let permit = Arc::clone(&self.permits).acquire_owned();
            self.unanswered.insert(at);
            self.calls.spawn(async move {
                match permit.await {
                    Ok(_permit) => (at, broker.share_group_offsets(name).await),
                    Err(_) => (at, None),
                }
            });
        }
    }

    /// Replaces the share groups' lag in records. Returns the indexes of those without an answer by
    /// the deadline, whose lag is unknown.
    pub(super) async fn finish(
        mut self,
        groups: &mut [GroupLag],
        deadline: Instant,
    ) -> BTreeSet<usize> {
        for at in &self.unanswered {
            for backlog in &mut groups[*at].backlogs {
                backlog.records = None;
            }
        }
        while let Ok(Some(answer)) = timeout_at(deadline, self.calls.join_next()).await {
            let Ok((at, topics)) = answer else {
                continue;
            };
            self.unanswered.remove(&at);
            if let Some(topics) = topics {
                apply(&mut groups[at], &topics);
            }
        }
        self.permits.close();
        self.calls.detach_all();
        self.unanswered
    }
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
