//! Adjusts this cluster's own offsets during a forced promotion or a reversal.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use ottla_client::Said;
use ottla_metadata::feature::Feature;
use ottla_platform::collect::CollectTree as _;
use tokio::time::timeout;

use super::position::{Bounds, Commits, Group, Kind, Position};
use super::requests::{self, Refusal};
use super::{Groups, judge};
use crate::failover::freeze::NotYet;
use crate::failover::reversal::Plan;
use crate::local::Local;
use crate::partition::{Offsets, TopicPartition};

/// The timeouts for renewing the offsets and for listing the groups. They limit how long an
/// unavailable coordinator delays a forced promotion.
const RENEW_WITHIN: Duration = Duration::from_secs(15);
const LIST_WITHIN: Duration = Duration::from_secs(5);

impl Group {
    /// The commits that give each partition the position that `choose` returns for it.
    fn moved(&self, choose: impl Fn(&TopicPartition, &Position) -> Option<Position>) -> Commits {
        let moved = self.positions();
        moved
            .filter_map(|(key, own)| Some((key.clone(), choose(key, own)?)))
            .collect()
    }
}

/// Commits the copied offsets again, so that they do not expire before their consumers start.
/// Returns a note if that fails.
pub(crate) async fn renew(local: &Local, bounds: &Bounds) -> Option<String> {
    let renewed = async {
        let mut client = local.client();
        let mut is_all = true;
        for (name, group) in Groups::read_local(&mut client, &|_| true).await?.0 {
            if group.kind == Kind::Queue || group.has_members {
                continue;
            }
            let commits = group.moved(|key, own| {
                (bounds.contains_key(key) && !own.is_from_consumer).then(|| own.clone())
            });
            let outcome = requests::store(&mut client, &name, group.kind, &commits).await?;
            is_all &= !matches!(outcome, Err(Refusal::Code(_)));
        }
        anyhow::Ok(is_all)
    };
    let is_done = matches!(timeout(RENEW_WITHIN, renewed).await, Ok(Ok(true)));
    (!is_done).then(|| {
        "some copied offsets could not be committed again, so they expire earlier than \
         offsets.retention.minutes from now: start the consumers soon"
            .to_owned()
    })
}

/// Returns the warning about the groups of these topics, for a forced promotion whose offsets the
/// mirror has not confirmed.
pub(crate) async fn unconfirmed_warning(local: &Local, topics: &[String]) -> Option<String> {
    let mut client = local.client();
    let groups = match timeout(LIST_WITHIN, Groups::read_local(&mut client, &|_| true)).await {
        Ok(Ok(here)) => {
            let mut names = here.of_topics(&topics.iter().map(String::as_str).collect_tree());
            names.retain(|it| it != ottla_metadata::schedules::GROUP);
            if names.is_empty() {
                return None;
            }
            format!("the groups {}", names.join(", "))
        }
        _ => "all groups".to_owned(),
    };
    Some(format!(
        "the offsets of {groups} may be ahead of records that were not copied: if their members write \
         their results to topics, compare those with the offsets, and move the offsets back with \
         `ottla group reset-offsets` before you start them"
    ))
}

/// Moves back the local positions that lie beyond `ends`, because a reversal puts other records
/// there.
pub(crate) async fn rewind(local: &Local, ends: &Offsets, is_check: bool) -> Result<()> {
    let mut client = local.client();
    let stores_progress = local.image().supports(Feature::Standby);
    for (name, group) in Groups::read_local(&mut client, &|_| true).await?.0 {
        let is_known = group.offsets.as_ref().is_some_and(|all| {
            all.iter()
                .all(|(key, it)| it.is_ok() || !ends.contains_key(key))
        });
        ensure!(
            is_known,
            NotYet(format!(
                "the coordinator of the group {name} is not ready: try again"
            ))
        );
        let beyond = group
            .moved(|key, own| judge::rewound(group.kind, own, *ends.get(key)?, stores_progress));
        let outcome = if !is_check {
            requests::store(&mut client, &name, group.kind, &beyond).await?
        } else if group.has_members && !beyond.is_empty() {
            Err(Refusal::HasMembers)
        } else {
            Ok(())
        };
        match outcome {
            Ok(()) => {}
            Err(Refusal::HasMembers) => bail!(NotYet(format!(
                "the group {name} has read records that the reversal sets aside, and still has \
                 members: stop its consumers first, or wait until their sessions have expired"
            ))),
            Err(Refusal::Code(code)) => bail!(
                "the offsets of the group {name} cannot be moved back: {}",
                Said(code)
            ),
        }
    }
    Ok(())
}

/// In these methods, `self` holds the local groups as they were before a reversal.
impl Groups {
    /// For each offset that the source also has, commits the local one again without its leader
    /// epoch, so that the sync treats it as a copy. No offset moves forward, so this can run before
    /// the reversal is stored.
    pub(crate) async fn yield_to(
        &self,
        local: &Local,
        source: &Self,
        plan: &Plan,
    ) -> Result<Vec<String>> {
        self.move_all(local, &|name, key, own| {
            let there = source.0.get(name)?.position(key)?;
            let is_cut_in_place = plan.states.contains_key(&key.topic);
            judge::yielded(self.0.get(name)?.kind, own, there).filter(|_| is_cut_in_place)
        })
        .await
    }

    /// Commits the offsets that only this cluster has in the topics that are copied again.
    pub(crate) async fn carry_over(
        &self,
        local: &Local,
        source: Option<&Self>,
        plan: &Plan,
    ) -> Result<Vec<String>> {
        let stores_progress = local.image().supports(Feature::Standby);
        self.move_all(local, &|name, key, own| {
            carried(source, plan, name, key, own, stores_progress)
        })
        .await
    }

    /// Describes the commits of `carry_over` for the operator, because after an interruption those
    /// offsets remain only with the deleted topics.
    pub(crate) fn to_carry_over(&self, source: Option<&Self>, plan: &Plan) -> Vec<String> {
        let mut changes = Vec::new();
        for (name, group) in &self.0 {
            let commits = group.moved(|key, own| carried(source, plan, name, key, own, false));
            changes.extend(commits.iter().map(|(key, position)| {
                let offset = position.offset;
                format!("Group:{name}: commit the offset {offset} in the new copy of {key}")
            }));
        }
        changes
    }

    /// Returns a note about each group that could not be moved.
    async fn move_all(
        &self,
        local: &Local,
        choose: &impl Fn(&str, &TopicPartition, &Position) -> Option<Position>,
    ) -> Result<Vec<String>> {
        let mut client = local.client();
        let mut notes = Vec::new();
        for (name, group) in &self.0 {
            let commits = group.moved(|key, own| choose(name, key, own));
            let outcome = requests::store(&mut client, name, group.kind, &commits).await?;
            if outcome.is_err() {
                notes.push(format!(
                    "the mirror could not set the offsets of the group {name}, which may still \
                     have members here: check them with `ottla group describe`"
                ));
            }
        }
        Ok(notes)
    }
}

fn carried(
    source: Option<&Groups>,
    plan: &Plan,
    group: &str,
    key: &TopicPartition,
    own: &Position,
    stores_progress: bool,
) -> Option<Position> {
    if !plan.kept.contains_key(&key.topic) {
        return None;
    }
    let there = source.and_then(|it| it.0.get(group)?.position(key));
    judge::carried(own, there, *plan.shared_ends.get(key)?, stores_progress)
}
