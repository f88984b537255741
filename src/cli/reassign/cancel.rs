//! `ottla reassign cancel`: cancels moves in progress.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, bail};
use ottla_platform::collect::CollectTree as _;

use super::apply::Refusals;
use super::check::Obstacle;
use super::directories;
use super::layout::{Layout, Located};
use super::moves::{self, Name};
use super::outcomes::Outcomes;
use super::plan_file::{PlanFile, Target};
use super::release::release_plan;
use crate::dry_run::DryRun;
use crate::output::print;
use crate::{Reporting, say};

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
    let moving = layout
        .partitions
        .iter()
        .filter(|(name, now)| now.ongoing.is_some() && is_meant(name));
    let mut wanted = Vec::new();
    for (name, now) in moving {
        let is_leaving = |id: &i32| {
            layout
                .brokers
                .get(id)
                .is_some_and(|broker| broker.is_decommissioned)
        };
        // The controller would immediately restart a move off a broker that is being
        // decommissioned.
        match now
            .settled()
            .into_iter()
            .find(is_leaving)
            .map(Obstacle::Decommissioned)
        {
            Some(obstacle) => {
                refusals.insert(name.clone(), (obstacle.code(), obstacle.to_string()));
            }
            None if options.dry_run.is_on => {}
            None => wanted.push((name.clone(), None)),
        }
        cancelled.insert(name.clone());
    }
    for (name, refusal) in moves::alter(&mut client, &wanted).await? {
        refusals.extend(refusal.map(|refusal| (name, refusal)));
    }
    let mut outcomes = Outcomes::default();
    for name in planned.as_ref().unwrap_or(&cancelled) {
        let status = if cancelled.contains(name) {
            options.dry_run.status("cancelled", "would be cancelled")
        } else {
            "not moving"
        };
        let stays = layout
            .partitions
            .get(name)
            .map(Located::settled)
            .unwrap_or_default();
        outcomes.add(name.clone(), stays, status, refusals.remove(name));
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
        let names = planned.as_ref().unwrap_or(&cancelled);
        release_plan(&mut client, names).await?;
    }
    let all = outcomes.partitions.len();
    let failed = outcomes.count(&["failed"]);
    if failed > 0 {
        bail!("{failed} of {all} moves could not be cancelled");
    }
    Ok(())
}
