//! Asks which brokers' settings speak against a plan, and says so.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use ottla_balance::flaws::Inspection;
use ottla_balance::{Flaw, Needs, Place, Terms, flaws_against_balancing};
use ottla_cli_base::{configs, facts};
use ottla_client::Client;
use ottla_metadata::BrokerId;
use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::facts::{POSITIONS, Position};
use tokio::time::{Instant, sleep};

use super::layout::{Layout, broker_ids};
use super::plan_file::Target;

/// A broker declares its settings within about a second of its start.
const DECLARATION_TIMEOUT: Duration = Duration::from_secs(3);
const DECLARATION_PAUSE: Duration = Duration::from_millis(100);

/// The terms of each broker, after a short wait for those of `live` that have just started.
pub(super) async fn terms(client: &mut Client, live: &[i32]) -> BTreeMap<i32, Terms> {
    let deadline = Instant::now() + DECLARATION_TIMEOUT;
    loop {
        let positions = positions_with_settings(client, live).await;
        let mut undeclared = positions.iter().filter(|it| it.is_undeclared);
        if !undeclared.any(|it| live.contains(&it.node)) || Instant::now() >= deadline {
            let positions = positions.iter();
            let terms = positions.map(|it| (it.node, Terms::new(&it.settings, it.is_undeclared)));
            return terms.collect_tree();
        }
        sleep(DECLARATION_PAUSE).await;
    }
}

/// Kafka and older releases report no settings. During an upgrade, another broker may.
async fn positions_with_settings(client: &mut Client, live: &[i32]) -> Vec<Position> {
    let has_settings = |all: &Vec<Position>| {
        all.iter()
            .any(|it| it.is_undeclared || !it.settings.is_empty())
    };
    if let Some(positions) = facts::positions(client).await.filter(has_settings) {
        return positions;
    }
    let answers = facts::of_each(client, live, POSITIONS).await;
    answers.into_values().find(has_settings).unwrap_or_default()
}

/// The needs of those topics that have settings of their own.
pub(super) async fn needs(
    client: &mut Client,
    topics: &[String],
) -> Result<BTreeMap<String, Arc<Needs>>> {
    let keys: Vec<_> = Needs::settings().collect();
    let own = configs::own_of_topics(client, topics, &keys)
        .await?
        .into_iter();
    Ok(own
        .map(|(topic, own)| (topic, Arc::new(Needs::new(&own))))
        .collect_tree())
}

/// Finds the flaws of a plan's brokers.
pub(super) struct Inspector<'a> {
    layout: &'a Layout,
    places: BTreeMap<BrokerId, Place>,
}

impl<'a> Inspector<'a> {
    /// `None` if the brokers are alike.
    pub(super) fn new(layout: &'a Layout) -> Option<Self> {
        let places = layout.places(&BTreeSet::new()).ok();
        let places = places.filter(|_| layout.do_terms_differ())?;
        Some(Self { layout, places })
    }

    /// The flaws of a move, from the mildest on. A move that is under way is not judged again.
    fn flaws(&self, target: &Target) -> BTreeSet<(Flaw, BrokerId)> {
        let now = self.layout.partitions.get(&target.name());
        let Some(now) = now.filter(|now| now.replicas != target.replicas) else {
            return BTreeSet::new();
        };
        let needs = self.layout.needs_of(&target.topic);
        let inspection = Inspection {
            places: &self.places,
            needs: &needs,
        };
        inspection.flaws_of_move(&broker_ids(&now.settled()), &broker_ids(&target.replicas))
    }

    /// The worst flaw through which a move would lose records.
    pub(super) fn loss(&self, target: &Target) -> Option<(Flaw, BrokerId)> {
        let worst = self.flaws(target).pop_last();
        worst.filter(|(flaw, _)| flaw.loses_records())
    }
}

/// The flaws through which these moves would lose records.
pub(super) fn losses(layout: &Layout, targets: &[Target]) -> BTreeSet<(Flaw, BrokerId)> {
    let Some(inspector) = Inspector::new(layout) else {
        return BTreeSet::new();
    };
    let flaws = targets.iter().flat_map(|target| inspector.flaws(target));
    flaws
        .filter(|(flaw, _)| flaw.loses_records())
        .collect_tree()
}

/// One warning for each flaw that does not stop a move.
pub(super) fn of_moves(layout: &Layout, targets: &[Target]) -> Vec<String> {
    let Some(inspector) = Inspector::new(layout) else {
        return Vec::new();
    };
    let mut counts = BTreeMap::<_, usize>::new();
    let flaws = targets.iter().flat_map(|target| inspector.flaws(target));
    for flaw in flaws.filter(|(flaw, _)| !flaw.loses_records()) {
        *counts.entry(flaw).or_default() += 1;
    }
    let warnings = counts.into_iter().map(|((flaw, id), count)| {
        format!(
            "{}, and gets {count} of these replicas: {}",
            flaw.reason(id),
            flaw.cure(id)
        )
    });
    warnings.collect()
}

/// Why balancing gives some brokers less than their share, once the moves to `targets` are over.
pub(super) fn against_balancing(
    layout: &Layout,
    only: &BTreeSet<i32>,
    targets: &[Target],
) -> Result<Vec<String>> {
    let flaws = flaws_against_balancing(&layout.places(only)?, &layout.movables_after(targets));
    let warnings = flaws.into_iter().map(|(id, flaw)| {
        format!(
            "broker {id} does not get its share of the replicas, because {}: {}",
            flaw.reason(id),
            flaw.cure(id)
        )
    });
    Ok(warnings.collect())
}
