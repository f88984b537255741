//! Plans the decommission of a broker as the controller will.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, bail};
use ottla_balance::{Extent, Flaw};
use ottla_cli_base::output::joined;
use ottla_cli_base::{facts, say};
use ottla_client::Client;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;

use super::check::Obstacle;
use super::layout::Layout;
use super::plan::{Plan, possible_targets};
use super::{flaws, weakening};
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
    let mut losses = flaws::losses(&layout, &targets);
    losses.extend(losses_after_waiting(&layout, &awaited)?);
    let loss = losses
        .last()
        .map(|(flaw, id)| Obstacle::LosesRecords(*flaw, *id).to_string());
    match plan.refusal().or(loss) {
        None => {}
        Some(refusal) if !is_forced => {
            bail!("broker {id} cannot be decommissioned: {refusal} (--force starts anyway)");
        }
        Some(refusal) if losses.is_empty() => say(&format!("warning: {refusal}")),
        Some(_) => flaws::warn_of(losses),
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

/// The flaws through which the partitions that wait for the `awaited` brokers would lose records,
/// whether those return or not.
fn losses_after_waiting(layout: &Layout, awaited: &[i32]) -> Result<BTreeSet<(Flaw, BrokerId)>> {
    let mut losses = BTreeSet::new();
    if awaited.is_empty() {
        return Ok(losses);
    }
    for is_lost in [false, true] {
        let mut later = layout.clone();
        // The brokers that are down have not described their directories.
        later.dirs.clear();
        for (_, broker) in later
            .brokers
            .iter_mut()
            .filter(|(id, _)| awaited.contains(id))
        {
            (broker.is_fenced, broker.is_lost) = (is_lost, is_lost);
        }
        let (targets, _) = possible_targets(&later, &BTreeSet::new(), None, Extent::Needed)?;
        losses.extend(flaws::losses(&later, &targets));
    }
    Ok(losses)
}

#[cfg(test)]
mod tests {
    use ottla_balance::Terms;

    use super::super::layout::{Broker, Located};
    use super::*;

    /// Broker 2 leaves, and is the only one of the partition that keeps records for ever.
    #[test]
    fn a_partition_that_waits_for_a_rack_is_checked_against_its_later_target() {
        for (retention_of_others, count) in [("-1", 0), ("7", 2)] {
            let broker = |rack: &str, retention: &str| Broker {
                rack: Some(rack.to_owned()),
                terms: Terms::new(
                    &[("log.retention.ms".into(), retention.into())].into(),
                    false,
                ),
                ..Broker::default()
            };
            let brokers = [
                broker("a", "7"),
                Broker {
                    is_decommissioned: true,
                    ..broker("b", "-1")
                },
                Broker {
                    is_fenced: true,
                    ..broker("b", retention_of_others)
                },
                broker("a", retention_of_others),
            ];
            let located = Located {
                replicas: vec![1, 2],
                isr: vec![1, 2],
                ..Located::default()
            };
            let layout = Layout {
                brokers: (1..).zip(brokers).collect(),
                partitions: [(("t".to_owned(), 0), located)].into(),
                ..Layout::default()
            };
            let (targets, awaited) =
                possible_targets(&layout, &BTreeSet::new(), None, Extent::Needed).unwrap();
            assert_eq!((targets.len(), &awaited[..]), (0, &[3][..]));
            assert_eq!(
                losses_after_waiting(&layout, &awaited).unwrap().len(),
                count
            );
        }
    }
}
