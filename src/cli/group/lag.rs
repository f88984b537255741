//! Computes the lag of many groups at once. It fetches their offsets from the coordinators, and
//! then the end offsets of all those logs.

use std::collections::{BTreeMap, BTreeSet};

use ottla_client::{At, Client, CommittedOffsets, Isolation};
use ottla_platform::collect::CollectTree as _;
use tokio::task::JoinSet;

use super::share;
use crate::say;

/// `groups` is keyed by coordinator. The result omits the groups whose lag is unknown.
pub(super) async fn of_groups(
    client: &mut Client,
    groups: BTreeMap<i32, Vec<String>>,
) -> BTreeMap<String, i64> {
    let mut calls = JoinSet::new();
    for (broker, names) in groups {
        let link = client.broker(broker);
        calls.spawn(async move { link?.committed(&names).await });
    }
    let mut committed = BTreeMap::new();
    let mut failure = None;
    for answer in calls.join_all().await {
        match answer {
            Ok(offsets) => committed.extend(offsets),
            Err(error) => failure = Some(error),
        }
    }
    let partitions = committed.values().flat_map(CommittedOffsets::keys);
    let partitions = Vec::from_iter(partitions.cloned().collect_tree::<BTreeSet<_>>());
    let mut ends = BTreeMap::new();
    if !partitions.is_empty() {
        let level = Isolation::ReadUncommitted;
        let asked = client.offsets_now(&partitions, At::Latest, level).await;
        failure = failure.or(asked.failure);
        let answers = asked.answers.into_iter();
        ends.extend(answers.filter_map(|(key, found)| Some((key, found.ok()?.offset?))));
    }
    if let Some(error) = failure {
        say(&format!(
            "warning: the lag of some partitions is unknown: {error}"
        ));
    }
    let lags = committed.into_iter();
    lags.filter_map(|(group, offsets)| Some((group, total(&offsets, &ends)?)))
        .collect_tree()
}

/// The coordinator of a share group computes the lag itself.
pub(super) async fn of_share_group(client: &mut Client, group: &str) -> Option<i64> {
    let partitions = share::partitions(client, group).await;
    let partitions = partitions.inspect_err(|error| {
        say(&format!(
            "warning: the lag of {group} is not known: {error}"
        ));
    });
    share::total(&partitions.ok()?, |one| one.lag)
}

/// `None` unless the group has offsets and the lag of each is known.
fn total(offsets: &CommittedOffsets, ends: &BTreeMap<(String, i32), i64>) -> Option<i64> {
    let lags = offsets.iter().map(|(key, committed)| {
        let offset = committed.as_ref().ok()?.as_ref()?.offset;
        Some(ends.get(key)?.saturating_sub(offset).max(0))
    });
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}
