//! Computes the lag of many groups at once. It fetches their offsets from the coordinators, and
//! then the end offsets of all those logs.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli_base::{say, share};
use ottla_client::{At, Client, ClientError, CommittedOffsets, Isolation};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;
use tokio::task::JoinSet;

/// The end offset of each log, or the partition's error.
pub(super) type Ends = BTreeMap<(String, i32), Result<i64, ErrorCode>>;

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
    let (ends, failure_at_ends) = log_ends(client, committed.values()).await;
    if let Some(error) = failure.or(failure_at_ends) {
        say(&format!(
            "warning: the lag of some partitions is unknown: {error}"
        ));
    }
    let lags = committed.into_iter();
    lags.filter_map(|(group, offsets)| Some((group, total(&offsets, &ends)?)))
        .collect_tree()
}

/// Asks for the ends of the logs that `groups` have offsets for. Also returns why some are missing.
pub(super) async fn log_ends<'a>(
    client: &mut Client,
    groups: impl Iterator<Item = &'a CommittedOffsets>,
) -> (Ends, Option<ClientError>) {
    let partitions = groups.flat_map(CommittedOffsets::keys);
    let partitions = Vec::from_iter(partitions.cloned().collect_tree::<BTreeSet<_>>());
    if partitions.is_empty() {
        return (Ends::new(), None);
    }
    let level = Isolation::ReadUncommitted;
    let asked = client.offsets_now(&partitions, At::Latest, level).await;
    let answers = asked.answers.into_iter();
    let ends =
        answers.filter_map(|(key, found)| Some((key, found.map(|it| it.offset).transpose()?)));
    (ends.collect_tree(), asked.failure)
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
fn total(offsets: &CommittedOffsets, ends: &Ends) -> Option<i64> {
    let lags = offsets.iter().map(|(key, committed)| {
        let offset = committed.as_ref().ok()?.as_ref()?.offset;
        Some(ends.get(key)?.ok()?.saturating_sub(offset).max(0))
    });
    lags.reduce(|sum, lag| Some(sum?.saturating_add(lag?)))?
}
