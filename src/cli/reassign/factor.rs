//! More or fewer replicas for whole topics: a plan that is made and applied at once.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::Result;
use ottla_balance::Extent;
use ottla_client::Client;
use ottla_platform::collect::CollectTree as _;

use super::apply::Moving;
use super::layout::Layout;
use super::moves::Refusal;
use super::plan;

/// Gives each partition of topics so many replicas, or says with `dry_run` whether that can be. By topic: its state in a word,
/// or the first refusal.
pub(crate) async fn with_factor(
    client: &mut Client,
    (topics, factor): (&[String], u16),
    moving: &Moving,
    dry_run: bool,
) -> Result<BTreeMap<String, (&'static str, Refusal)>> {
    let layout = Layout::ask(client, topics).await?;
    let mut targets = plan::targets(&layout, &BTreeSet::new(), (Some(factor), Extent::Needed))?;
    // Those that move already are throttled and waited for, too: the command may be given again.
    let planned: BTreeSet<_> = targets
        .iter()
        .map(super::plan_file::Target::name)
        .collect_tree();
    let ongoing = layout
        .partitions
        .iter()
        .filter(|(name, now)| now.ongoing.is_some() && !planned.contains(name));
    targets.extend(ongoing.map(plan::as_it_is));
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
