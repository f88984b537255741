//! `ottla reassign cancel`: cancels moves in progress, or gives them other targets.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Result, bail};
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::extent::Name;
use ottla_cli_base::output::{joined, print};
use ottla_cli_base::{Reporting, say};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;

use super::apply::Refusals;
use super::check::Obstacle;
use super::layout::{Layout, Located};
use super::outcomes::Outcomes;
use super::plan_file::{PlanFile, Target};
use super::release::release_plan;
use super::{auto, directories, moves, retarget, weakening};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The plan whose reassignments to cancel, or - for standard input
    #[arg(value_name = "PLAN", required_unless_present = "all")]
    plan: Option<PathBuf>,
    /// Cancel all reassignments in progress
    #[arg(long, conflicts_with = "plan")]
    all: bool,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let plan = options.plan.as_deref().map(PlanFile::read).transpose()?;
    let mut client = options.reporting.connect.client()?;
    let layout = Layout::query(&mut client, &[]).await?;
    let targets = plan
        .map(|plan| plan.targets_for(&layout.cluster_id))
        .transpose()?;
    let planned: Option<BTreeSet<_>> =
        targets.map(|targets| targets.iter().map(Target::name).collect_tree());
    let is_meant = |name: &Name| {
        planned
            .as_ref()
            .is_none_or(|planned| planned.contains(name))
    };
    // To cancel a move between directories, ask for the directory that the replica is already in.
    let local = directories::ongoing(&layout.dirs);
    let local = local.iter().map(|one| {
        (
            (one.topic.clone(), one.partition),
            one.broker,
            one.from.as_str(),
        )
    });
    let local = local.filter(|(name, ..)| is_meant(name));
    let mut refusals = if options.dry_run.is_on {
        Refusals::new()
    } else {
        directories::choose(&client, local.clone()).await?
    };
    let mut cancelled: BTreeSet<_> = local.map(|(name, ..)| name).collect_tree();
    let retargeted = retarget::targets(&layout, is_meant)?;
    for warning in weakening::of_moves(&layout, &retargeted) {
        say(&format!("warning: {warning}"));
    }
    let retargeted = retargeted.into_iter().map(|it| (it.name(), it.replicas));
    let retargeted: BTreeMap<_, _> = retargeted.collect_tree();
    let moving = layout
        .partitions
        .iter()
        .filter(|(name, now)| now.ongoing.is_some() && is_meant(name));
    let mut wanted = Vec::new();
    let mut continuing = BTreeMap::new();
    for (name, now) in moving {
        cancelled.insert(name.clone());
        if let Some(replicas) = retargeted.get(name) {
            wanted.push((name.clone(), Some(replicas.clone())));
            let status = options.dry_run.status("retargeted", "would be retargeted");
            continuing.insert(name, (replicas, status));
        } else if let Some(source) = retarget::leaving_source(&layout, now) {
            // The controller would immediately restart this move.
            let stuck = retarget::stuck_targets(&layout, name, now);
            if stuck.is_empty() && !retargeted.is_empty() {
                continuing.insert(name, (&now.replicas, "moving"));
            } else {
                refusals.insert(name.clone(), refusal(source, &stuck));
            }
        } else if !retargeted.is_empty() && retarget::has_dead_source(&layout, now) {
            continuing.insert(name, (&now.replicas, "moving"));
        } else {
            wanted.push((name.clone(), None));
        }
    }
    let returning = wanted.iter().filter(|(_, target)| target.is_none());
    let returning = returning.filter_map(|(name, _)| {
        let settled = layout.partitions.get(name)?.settled();
        Some(Target::new(name.0.clone(), name.1, settled))
    });
    auto::warn_of_undoing(&mut client, &layout, &returning.collect::<Vec<_>>()).await?;
    if options.dry_run.is_on {
        wanted.clear();
    }
    note_healing(&layout, &wanted);
    for (name, refusal) in moves::alter(&mut client, &wanted).await? {
        refusals.extend(refusal.map(|refusal| (name, refusal)));
    }
    let mut outcomes = Outcomes::default();
    for name in planned.as_ref().unwrap_or(&cancelled) {
        let settled = || layout.partitions.get(name).map_or_default(Located::settled);
        let (replicas, status) = match continuing.get(name) {
            Some(&(replicas, status)) => (replicas.clone(), status),
            None if cancelled.contains(name) => (
                settled(),
                options.dry_run.status("cancelled", "would be cancelled"),
            ),
            None => (settled(), "not moving"),
        };
        outcomes.add(name.clone(), replicas, status, refusals.remove(name));
    }
    if outcomes.partitions.is_empty() {
        say("nothing moves");
    }
    print(&outcomes, options.reporting.format())?;
    let silent = directories::silent(&layout.dirs, layout.brokers.keys().copied());
    directories::warn_of(&silent);
    if options.dry_run.is_on {
        options.dry_run.note_unvalidated();
    } else if silent.is_empty() || !cancelled.is_empty() {
        let mut names = planned.clone().unwrap_or(cancelled);
        names.retain(|name| !continuing.contains_key(name));
        release_plan(&mut client, &names).await?;
    }
    let all = outcomes.partitions.len();
    let failed = outcomes.count(&["failed"]);
    if failed > 0 {
        bail!("{failed} of {all} moves could not be cancelled");
    }
    Ok(())
}

/// Why a move off the leaving broker `source` stays as it is.
fn refusal(source: i32, stuck: &[i32]) -> (ErrorCode, String) {
    let obstacle = Obstacle::Decommissioned(source);
    if stuck.is_empty() {
        return (obstacle.code(), obstacle.to_string());
    }
    let stuck = joined(stuck);
    let reason = format!(
        "no broker can take the place of broker {stuck}, so start or add one with the others' settings, or free some space; {obstacle}"
    );
    (obstacle.code(), reason)
}

fn note_healing(layout: &Layout, wanted: &[(Name, Option<Vec<i32>>)]) {
    let cancelled = wanted.iter().filter(|(_, target)| target.is_none());
    let mut partitions = cancelled.filter_map(|(name, _)| layout.partitions.get(name));
    if partitions.any(|now| now.settled().iter().any(|id| now.offline.contains(id))) {
        say(
            "note: if healing is on, it replaces offline replicas again; `ottla broker drain` prevents that",
        );
    }
}
