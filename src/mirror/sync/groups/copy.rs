//! Carries out the verdicts of `judge` for all groups, and reports those that it cannot copy.

use std::collections::BTreeMap;

use anyhow::Result;
use ottla_client::mirror::SyncStatus;
use ottla_client::{Client, Said};
use ottla_config::agreement;
use ottla_config::keys::broker_keys;
use ottla_metadata::feature::Feature;
use ottla_platform::collect::CollectTree as _;
use ottla_platform::shell::command_for;
use ottla_telemetry::listing::listed;
use ottla_wire::error_code::ErrorCode;
use tokio::time::Instant;

use super::judge::{self, Changes, Mode, Obstacle, Pair, Repeats, Rules};
use super::listing::LocalGroups;
use super::position::{Bounds, Group, Kind, Later};
use super::requests::{self, Outcome, Refusal};
use super::{Groups, Occasion, is_exact};
use crate::complete::named;
use crate::history;
use crate::partition::Offsets;
use crate::source::explained;
use crate::sync::Syncer;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_mirror::groups::copy";

/// The groups that do not have the source's offsets, each with its partitions.
#[derive(Default)]
struct Leftovers {
    ahead: Vec<String>,
    with_members: Vec<String>,
    /// The names of the groups that failed, by reason.
    failed: BTreeMap<String, Vec<String>>,
}

impl Groups {
    /// Stores these groups' offsets in this cluster, where they differ. A standby also deletes the
    /// groups and offsets that the source lacks.
    pub(crate) async fn copy(
        &self,
        sync: &mut Syncer<'_>,
        bounds: &Bounds,
        occasion: Occasion,
    ) -> Result<()> {
        if occasion != Occasion::Sync {
            self.check(bounds, &mut sync.status);
            let ends = bounds.iter().map(|(key, log)| (key.clone(), *log.end()));
            self.report_repeats(sync, &ends.collect_tree());
        }
        let image = sync.local.image();
        let mut client = sync.local.client();
        let retention = agreement::duration(
            &sync.local.broker.config_layers(&image, None),
            &image,
            broker_keys::OFFSETS_RETENTION_MINUTES.name,
        );
        let mode = if is_exact(sync) {
            Mode::Standby
        } else if history::of(&image, sync.name).is_reversal {
            Mode::Reversal
        } else {
            Mode::Ordinary
        };
        let followed = super::followed(&image, sync.name);
        let renewed_at = sync.memory.renewed_at;
        let rules = Rules {
            mode,
            bounds,
            followed: &followed,
            renews: renewed_at.is_none_or(|it| it.elapsed() >= retention / 10),
            stores_progress: image.supports(Feature::Standby),
        };
        let is_standby = mode == Mode::Standby;
        let mut here =
            LocalGroups::list(&mut client, &|name| is_standby || self.0.contains_key(name)).await?;
        let mut leftovers = Leftovers::default();
        for (name, there) in &self.0 {
            let is_due = there.is_about(bounds) || (is_standby && there.offsets.is_some());
            if !is_due {
                continue;
            }
            if there.kind == Kind::Queue && !image.supports(Feature::ShareGroups) {
                sync.status.notes.push(format!(
                    "the share group {name} is not copied, because {}",
                    Feature::ShareGroups.refusal()
                ));
                continue;
            }
            let pair = Pair {
                there,
                here: here.get(&mut client, name).await?,
                earlier: sync.memory.source.get(name),
            };
            let changes = match judge::judge(pair, &rules) {
                Ok(changes) => changes,
                Err(Obstacle::Unknown(code)) => {
                    leftovers.fail(name, code);
                    continue;
                }
                Err(Obstacle::OtherKind(kind)) => {
                    sync.status.problems.push(format!(
                        "the source's {} {name} is not copied, because this cluster has a {kind} of its own \
                         with that name: if `{}` here shows no progress that you need, \
                         stop its members and run `{}` here",
                        there.kind,
                        command_for("group describe", name, ""),
                        command_for("group delete", name, "")
                    ));
                    continue;
                }
            };
            let has_members = pair.here.is_some_and(|it| it.has_members);
            let outcome = if has_members && !changes.commits.is_empty() {
                Err(Refusal::HasMembers)
            } else if occasion == Occasion::DryRun {
                Ok(())
            } else {
                apply(&mut client, name, there, &changes).await?
            };
            leftovers.add(name, &changes, outcome);
            if outcome.is_ok() {
                sync.memory.source.insert(name.clone(), there.clone());
            }
        }
        if is_standby {
            let unlisted = here
                .listing
                .names()
                .filter(|name| !self.0.contains_key(*name));
            for name in unlisted {
                let outcome = delete_if_gone(sync, &mut client, name, occasion).await?;
                leftovers.add(name, &Changes::default(), outcome);
            }
        }
        sync.memory
            .source
            .retain(|name, _| self.0.contains_key(name));
        if rules.renews {
            sync.memory.renewed_at = Some(Instant::now());
        }
        leftovers.report(occasion == Occasion::Sync && !is_standby, &mut sync.status);
        Ok(())
    }

    /// Reports the queues whose finished jobs would run again after a promotion. `ends` has the
    /// source's end offsets.
    pub(super) fn report_repeats(&self, sync: &mut Syncer<'_>, ends: &Offsets) {
        let stores_progress = sync.local.image().supports(Feature::Standby);
        for (name, group) in &self.0 {
            let jobs = match judge::repeats(group, ends, stores_progress) {
                Repeats::Counted(0) => continue,
                Repeats::Counted(count) => format!("about {count} finished jobs"),
                Repeats::Unknown => "any finished jobs after its start offsets".to_owned(),
            };
            let is_told = group
                .positions()
                .any(|(_, it)| matches!(it.later, Later::Exact(_)));
            let reason = if is_told {
                Feature::Standby
                    .refusal_of("copying more than its start offsets")
                    .to_string()
            } else {
                "the source tells only its start offsets".to_owned()
            };
            sync.status.differences.push(format!(
                "the share group {name} will get {jobs} again after a promotion, because {reason}"
            ));
        }
    }
}

async fn apply(
    client: &mut Client,
    name: &str,
    there: &Group,
    changes: &Changes,
) -> Result<Outcome> {
    if changes.replaces {
        let deleted = requests::delete_group(client, name).await?;
        if deleted.is_err() {
            return Ok(deleted);
        }
        tracing::info!(
            target: LOG_TARGET,
            group = name,
            "the mirror has deleted a group, because the source's is a {}",
            there.kind
        );
    }
    let stored = requests::store(client, name, there.kind, &changes.commits).await?;
    if stored.is_err() {
        return Ok(stored);
    }
    requests::delete_offsets(client, name, there, &changes.deletions).await
}

/// Deletes a local group that the source has not listed. First asks the source for the group by
/// name, because no broker lists a group while its coordinator moves.
async fn delete_if_gone(
    sync: &mut Syncer<'_>,
    client: &mut Client,
    name: &str,
    occasion: Occasion,
) -> Result<Outcome> {
    for kind in [Kind::Consumer, Kind::Queue] {
        let found = requests::read_positions(&mut sync.source.client, name, kind).await;
        let Some(found) = found.map_err(explained)? else {
            sync.status.differences.push(format!(
                "the group {name} stays although the source does not list it, because the source does \
                 not describe it either: grant the mirror's user Describe on all groups"
            ));
            return Ok(Ok(()));
        };
        match occasion {
            _ if found.is_empty() => {}
            Occasion::Sync => return Ok(Ok(())),
            _ => return Ok(Err(Refusal::Code(ErrorCode::CoordinatorNotAvailable))),
        }
    }
    if occasion == Occasion::DryRun {
        return Ok(Ok(()));
    }
    // Do not delete the group if the source was rebuilt during this sync, because such a source
    // lacks every group.
    sync.confirm_origin().await?;
    let deleted = requests::delete_group(client, name).await?;
    if deleted.is_ok() {
        tracing::info!(
            target: LOG_TARGET,
            mirror = sync.name,
            group = name,
            "the mirror has deleted a group that the source lacks"
        );
    }
    Ok(deleted)
}

impl Leftovers {
    fn fail(&mut self, name: &str, code: ErrorCode) {
        let names = self.failed.entry(Said(code).to_string()).or_default();
        names.push(name.to_owned());
    }

    fn add(&mut self, name: &str, changes: &Changes, outcome: Outcome) {
        if !changes.kept.is_empty() {
            self.ahead
                .push(format!("{name} ({})", listed(&changes.kept)));
        }
        match outcome {
            Ok(()) => {}
            Err(Refusal::HasMembers) if changes.commits.is_empty() => {
                self.with_members.push(name.to_owned());
            }
            Err(Refusal::HasMembers) => {
                let partitions = named(changes.commits.iter().map(|(key, _)| key));
                self.with_members.push(format!("{name} ({partitions})"));
            }
            Err(Refusal::Code(code)) => self.fail(name, code),
        }
    }

    fn report(self, allows_members: bool, status: &mut SyncStatus) {
        if !self.ahead.is_empty() {
            status.notes.push(format!(
                "consumers of these groups have read further in this cluster than at the source, \
                 and keep their offsets: {}; if that was only a trial, move them back with \
                 `ottla group reset-offsets`",
                self.ahead.join(", ")
            ));
        }
        let with_members = self.with_members.join(", ");
        if !with_members.is_empty() && allows_members {
            status.notes.push(format!(
                "these groups have members in this cluster, so their offsets are not copied: {with_members}"
            ));
        } else if !with_members.is_empty() {
            status.problems.push(format!(
                "these groups have members in this cluster, which must stop so that their offsets \
                 can be copied: {with_members}"
            ));
        }
        for (reason, names) in self.failed {
            status.problems.push(format!(
                "the offsets of the groups {} were not copied: {reason}",
                names.join(", ")
            ));
        }
    }
}
