//! The records of share groups by state. Records after a start offset may be finished, so the distance to the log's end is not the lag.

use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use super::GroupLag;
use crate::broker::Broker;
use crate::wire::messages::describe_share_group_offsets::DescribeShareGroupOffsetsResponseTopic as Topic;

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Counts {
    pub(super) waiting: u64,
    pub(super) lent: u64,
    pub(super) dead: u64,
}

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
            if let [Ok(unfinished), Ok(lent), Ok(dead)] =
                [one.lag, one.lent, one.dead].map(u64::try_from)
            {
                let waiting = unfinished.saturating_sub(lent);
                known.insert(
                    (&*topic.topic_name, one.partition_index),
                    Counts {
                        waiting,
                        lent,
                        dead,
                    },
                );
            }
        }
    }
    // A partial sum of the dead records would look like a counter that has been reset.
    lag.counts = Some(Counts::default());
    for ((of, _), backlog) in lag.group.offsets.iter().zip(&mut lag.backlogs) {
        let counts = known.get(&(&*of.topic, of.partition));
        backlog.records = counts.map(|one| one.waiting + one.lent);
        lag.counts = lag.counts.zip(counts).map(|(sum, one)| Counts {
            waiting: sum.waiting.saturating_add(one.waiting),
            lent: sum.lent.saturating_add(one.lent),
            dead: sum.dead.saturating_add(one.dead),
        });
    }
}
