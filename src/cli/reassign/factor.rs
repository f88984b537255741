//! Changes the replication factor of whole topics, by making a plan and applying it immediately.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ottla_balance::Extent;
use ottla_cli_base::consequences::Consequence;
use ottla_client::Client;
use ottla_platform::collect::CollectTree as _;

use super::apply::Moving;
use super::layout::Layout;
use super::moves::Refusal;
use super::plan_file::Target;
use super::{drops, plan};

async fn planned(
    client: &mut Client,
    topics: &[String],
    factor: u16,
    moving: &Moving,
) -> Result<(Layout, Vec<Target>)> {
    let mut layout = Layout::query(client, topics).await?;
    for broker in layout.brokers.values_mut() {
        broker.is_lost |= moving.force && broker.is_fenced;
    }
    let targets = plan::targets(&layout, &BTreeSet::new(), Some(factor), Extent::Needed)?;
    Ok((layout, targets))
}

/// What [`with_factor`] would destroy. If there is no plan, it reports why, and changes nothing.
pub(crate) async fn dropped_by_factor(
    client: &mut Client,
    topics: &[String],
    factor: u16,
    moving: &Moving,
) -> Vec<Consequence> {
    match planned(client, topics, factor, moving).await {
        Ok((layout, targets)) => drops::consequences(&layout, &targets, moving.force),
        Err(_) => Vec::new(),
    }
}

/// Changes each partition of the topics to `factor` replicas, or with `dry_run` only checks that
/// this is possible. Returns each topic's status and its first refusal, if any.
pub(crate) async fn with_factor(
    client: &mut Client,
    topics: &[String],
    factor: u16,
    moving: &Moving,
    dry_run: bool,
) -> Result<BTreeMap<String, (&'static str, Refusal)>> {
    let (layout, mut targets) = planned(client, topics, factor, moving).await?;
    // Also throttle and wait for the partitions that are already moving, because this may be a
    // repeated run of the command.
    let planned: BTreeSet<_> = targets.iter().map(Target::name).collect_tree();
    let ongoing = layout
        .partitions
        .iter()
        .filter(|(name, now)| now.ongoing.is_some() && !planned.contains(name));
    targets.extend(ongoing.map(|(name, now)| plan::current_target(name, now)));
    let mut refusals = moving.check(&layout, &targets);
    let mut state = "not begun";
    if refusals.is_empty() && !dry_run {
        refusals = moving.begin(client, &layout, &targets).await?;
        state = "moving";
        if refusals.is_empty() && moving.wait {
            moving.finish(client, &targets).await?;
            state = "moved";
        }
    }
    let of = |topic: &String| {
        let refusal = refusals.iter().find(|((name, _), _)| name == topic);
        let refusal = refusal
            .map(|((_, index), (code, reason))| (*code, format!("partition {index}: {reason}")));
        let has_moves = targets.iter().any(|one| one.topic == *topic);
        (
            topic.clone(),
            (if has_moves { state } else { "unchanged" }, refusal),
        )
    };
    Ok(topics.iter().map(of).collect_tree())
}
