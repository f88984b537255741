//! `ottla reassign verify`: shows the progress of a plan, and removes its throttle once it is
//! complete.

use std::collections::BTreeSet;
use std::path::PathBuf;

use anyhow::{Result, bail};
use ottla_cli_base::Reporting;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::output::print;
use ottla_client::{Client, Topics};
use ottla_platform::collect::CollectTree as _;

use super::apply::Refusals;
use super::directories::{self, Progress};
use super::moves;
use super::outcomes::Outcomes;
use super::plan_file::{PlanFile, Target};
use super::release::release_plan;
use crate::queries::log_dirs;

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// The plan that was applied, or - for standard input
    #[arg(value_name = "PLAN")]
    plan: PathBuf,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    reporting: Reporting,
}

pub(super) async fn run(options: Options) -> Result<()> {
    let plan = PlanFile::read(&options.plan)?;
    let mut client = options.reporting.connect.client()?;
    let targets = plan.targets_for(&client.cluster().await?.id)?;
    let outcomes = outcomes(&mut client, &targets, Refusals::new()).await?;
    print(&outcomes, options.reporting.format())?;
    let all = outcomes.partitions.len();
    let done = outcomes.count(&["done"]);
    if done < all {
        bail!(
            "{} of {all} partitions are not where the plan says",
            all - done
        );
    }
    if options.dry_run.is_on {
        options.dry_run.note_validated();
        return Ok(());
    }
    let names = targets.iter().map(Target::name).collect_tree();
    release_plan(&mut client, &names).await
}

/// Returns the status of each partition, or the reason why its move was refused.
pub(super) async fn outcomes(
    client: &mut Client,
    targets: &[Target],
    mut refusals: Refusals,
) -> Result<Outcomes> {
    let ongoing = moves::ongoing(client).await?;
    let metadata = client.metadata(Topics::All).await?;
    let brokers: BTreeSet<_> = targets
        .iter()
        .flat_map(Target::directories)
        .map(|(id, _)| id)
        .collect_tree();
    let dirs = log_dirs::query(client, &Vec::from_iter(brokers), None).await;
    let mut outcomes = Outcomes::default();
    for target in targets {
        let name = target.name();
        let topic = metadata.topics.get(&name.0);
        let found = topic.and_then(|topic| topic.partitions.get(&name.1));
        let status = match (ongoing.get(&name), found) {
            (Some(moving), _) if moving.target() == target.replicas => "moving",
            (None, Some(found)) if found.replicas == target.replicas => {
                match directories::progress(&dirs, target) {
                    Progress::Done => "done",
                    Progress::Moving => "moving",
                    Progress::Unknown => "unknown",
                    Progress::Elsewhere => "elsewhere",
                }
            }
            (_, Some(_)) => "elsewhere",
            (_, None) => "absent",
        };
        let refusal = refusals.remove(&name);
        outcomes.add(name, target.replicas.clone(), status, refusal);
    }
    Ok(outcomes)
}
