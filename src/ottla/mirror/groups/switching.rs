//! What a forced promotion and a reversal do to this cluster's own offsets.

use std::time::Duration;

use anyhow::{Result, bail, ensure};
use ottla_client::Said;
use ottla_storage::Offset;
use tokio::time::timeout;

use super::{Bounds, Commits, Group, Groups, Position, requests};
use crate::mirror::freeze::NotYet;
use crate::mirror::local::Local;
use crate::mirror::partition::{Offsets, TopicPartition};
use crate::mirror::reversal::Plan;

/// A coordinator that is down delays a forced promotion by at most this much.
const RENEW_WITHIN: Duration = Duration::from_secs(15);

impl Group {
    /// The commits that give each offset the value that `choose` returns for it.
    fn moved(&self, choose: impl Fn(&TopicPartition, &Position) -> Option<Offset>) -> Commits<'_> {
        let offsets = self.offsets.iter().flatten().filter_map(|(key, _)| {
            let it = self.offset(key)?;
            Some((key, choose(key, it)?, it.metadata.as_str()))
        });
        offsets.collect()
    }
}

/// Commits the copied offsets again, so that they do not expire before their consumers start. Returns a note if that fails.
pub(in crate::mirror) async fn renew(local: &Local, bounds: &Bounds) -> Option<String> {
    let renewed = async {
        let (mut client, mut is_all) = (local.client(), true);
        for (name, group) in Groups::read_local(&mut client, &|_| true)
            .await?
            .0
            .iter()
            .filter(|(_, it)| !it.is_shared && !it.has_members)
        {
            let commits = group.moved(|key, it| {
                (bounds.contains_key(key) && it.leader_epoch.is_none()).then_some(it.offset)
            });
            is_all &= requests::store(&mut client, name, false, &commits)
                .await?
                .is_ok();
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

/// Moves the local offsets back that lie beyond `ends`, because a reversal puts other records there. A share group also forgets which
/// of the later records it has finished.
pub(in crate::mirror) async fn rewind(local: &Local, ends: &Offsets, is_check: bool) -> Result<()> {
    let mut client = local.client();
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
        let beyond = group.moved(|key, it| {
            ends.get(key)
                .filter(|end| it.offset > **end || group.is_shared)
                .map(|end| it.offset.min(*end))
        });
        let is_done = if is_check {
            Ok(beyond.is_empty() || !group.has_members)
        } else {
            requests::store(&mut client, &name, group.is_shared, &beyond).await?
        };
        match is_done {
            Ok(true) => {}
            Ok(false) => bail!(NotYet(format!(
                "the group {name} has read records that the reversal sets aside, and still has \
                 members: stop its consumers first, or wait until their sessions have expired"
            ))),
            Err(code) => bail!(
                "the offsets of the group {name} cannot be moved back: {}",
                Said(code)
            ),
        }
    }
    Ok(())
}

/// These functions take the local groups as they were before a reversal.
impl Groups {
    /// Commits the offsets that the source has too without their leader epochs, so that the sync treats them as its own. It moves none
    /// forward, so it can run before the reversal is stored.
    pub(in crate::mirror) async fn yield_to(
        &self,
        local: &Local,
        source: &Self,
        plan: &Plan,
    ) -> Result<Vec<String>> {
        self.move_all(local, &|name, key, own| {
            plan.states
                .contains_key(&key.topic)
                .then_some(source.0.get(name)?.offset(key)?.offset.min(own.offset))
        })
        .await
    }

    /// Commits the offsets that only this cluster has in the topics that are copied again.
    pub(in crate::mirror) async fn carry_over(
        &self,
        local: &Local,
        source: Option<&Self>,
        plan: &Plan,
    ) -> Result<Vec<String>> {
        self.move_all(local, &|name, key, own| {
            carried(source, plan, name, key, own)
        })
        .await
    }

    /// Names those offsets, because an interruption leaves them with the deleted topics.
    pub(in crate::mirror) fn to_carry_over(
        &self,
        source: Option<&Self>,
        plan: &Plan,
    ) -> Vec<String> {
        let mut changes = Vec::new();
        for (name, group) in &self.0 {
            let commits = group.moved(|key, own| carried(source, plan, name, key, own));
            changes.extend(commits.iter().map(|(key, offset, _)| {
                format!("Group:{name}: commit the offset {offset} in the new copy of {key}")
            }));
        }
        changes
    }

    /// Returns a note about each group that could not be moved.
    async fn move_all(
        &self,
        local: &Local,
        choose: &impl Fn(&str, &TopicPartition, &Position) -> Option<Offset>,
    ) -> Result<Vec<String>> {
        let (mut client, mut notes) = (local.client(), Vec::new());
        for (name, group) in &self.0 {
            if requests::store(
                &mut client,
                name,
                group.is_shared,
                &group.moved(|key, own| choose(name, key, own)),
            )
            .await?
                != Ok(true)
            {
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
) -> Option<Offset> {
    let is_due = plan.kept.contains_key(&key.topic)
        && source.and_then(|it| it.0.get(group)?.offset(key)).is_none();
    is_due.then_some(own.offset.min(*plan.shared_ends.get(key)?))
}
