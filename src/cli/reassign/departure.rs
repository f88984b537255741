//! Plans the decommission of a broker as the controller will.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use ottla_balance::Extent;
use ottla_cli_base::output::joined;
use ottla_cli_base::{facts, say};
use ottla_client::Client;
use ottla_platform::collect::CollectTree as _;

use super::check::Obstacle;
use super::flaws::Inspector;
use super::layout::Layout;
use super::plan::{Plan, possible_targets};
use super::plan_file::Target;
use super::weakening;
use crate::quorum;

/// Returns the topics that move, and a one-line summary. Warns if the decommission has to wait, or
/// leaves the cluster dependent on a node or a rack.
pub(crate) async fn plan_without(
    client: &mut Client,
    id: i32,
    throttle: Option<u64>,
    is_forced: bool,
) -> Result<(BTreeSet<String>, String)> {
    let mut layout = Layout::query(client, &[]).await?;
    let Some(broker) = layout.brokers.get_mut(&id) else {
        bail!(
            "there is no broker {id}: `ottla broker list` shows them. To take out a node that is \
             only a controller, run `ottla quorum remove {id}` and stop it"
        );
    };
    let has_begun = std::mem::replace(&mut broker.is_decommissioned, true);
    let its = layout
        .partitions
        .iter()
        .filter(|(_, now)| now.replicas.contains(&id) || now.settled().contains(&id));
    let topics = its.map(|((topic, _), _)| topic.clone()).collect_tree();
    if has_begun {
        return Ok((topics, super::progress(client).await?));
    }
    if is_forced {
        layout.dirs.clear();
        say("note: a replica that fits on no other broker waits for free space");
    }
    let (targets, awaited) = possible_targets(&layout, &BTreeSet::new(), None, Extent::Needed)
        .with_context(|| format!("broker {id} cannot be decommissioned"))?;
    let plan = Plan::of(&layout, &targets, throttle);
    let inspector = Inspector::new(&layout);
    for target in &targets {
        if let Some((flaw, broker)) = inspector.as_ref().and_then(|it| it.loss(target)) {
            let Target {
                topic, partition, ..
            } = target;
            let obstacle = Obstacle::LosesRecords(flaw, broker);
            bail!("broker {id} cannot be decommissioned: {topic}-{partition}: {obstacle}");
        }
    }
    match plan.refusal() {
        None => {}
        Some(refusal) if is_forced => say(&format!("warning: {refusal}")),
        Some(refusal) => {
            bail!("broker {id} cannot be decommissioned: {refusal} (--force starts anyway)");
        }
    }
    let mut summary = plan.summary();
    if !awaited.is_empty() {
        let ids = joined(&awaited);
        summary = format!(
            "{summary}; further partitions wait for the rack of broker {ids}, which is down, so start or decommission broker {ids}"
        );
    }
    let mut warnings = plan.warnings;
    if let Ok(quorum) = quorum::query(client).await
        && let Some(mut positions) = facts::positions(client).await
    {
        for one in &mut positions {
            one.may_vote &= layout.brokers.get(&one.node).is_none_or(|it| !it.is_fenced);
        }
        warnings.extend(weakening::of_departure(&positions, &quorum.voters(), id));
    }
    for warning in warnings {
        say(&format!("warning: {warning}"));
    }
    Ok((topics, summary))
}
