//! `ottla reassign apply`: starts the moves of a plan, either all of them or none.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use anyhow::{Result, bail};
use ottla_cli_base::confirm::Consent;
use ottla_cli_base::dry_run::DryRun;
use ottla_cli_base::extent::Name;
use ottla_cli_base::output::print;
use ottla_cli_base::{Reporting, say, value};
use ottla_client::Client;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;

use super::layout::Layout;
use super::moves::{self, Ongoing};
use super::outcomes::Outcomes;
use super::plan_file::{PlanFile, Target};
use super::polling::Polling;
use super::release::{Finished, is_any_throttled, release};
use super::status::Status;
use super::{auto, check, directories, drops, throttle, verify, weakening};

#[derive(Debug, clap::Args)]
pub(crate) struct Options {
    /// A plan from `ottla reassign plan --out` or `kafka-reassign-partitions.sh --generate`, or -
    /// for standard input; it may have comments, trailing commas and quoted numbers
    #[arg(value_name = "PLAN")]
    plan: PathBuf,
    #[command(flatten)]
    moving: Moving,
    #[command(flatten)]
    dry_run: DryRun,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    reporting: Reporting,
}

// How replicas are moved.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Moving {
    /// Limit each broker's reassignment traffic, in bytes per second, such as 50MiB; in-sync
    /// replicas are not throttled
    #[arg(long, value_name = "SIZE", value_parser = value::rate)]
    throttle: Option<u64>,
    /// Wait until the reassignments finish; they continue if you interrupt the command
    #[arg(long)]
    pub(super) wait: bool,
    /// Proceed even if a target broker is fenced or has too little disk space, or if a partition
    /// would have fewer replicas than min.insync.replicas, leave a rack that is down, or go to a
    /// broker that cannot read its tiered records
    #[arg(long)]
    pub(crate) force: bool,
    /// Whether the command is about to change `min.insync.replicas`, so that the present value is
    /// no obstacle.
    #[arg(skip)]
    pub(crate) changes_minimum: bool,
}

/// Kafka's error code and the reason for each refused partition.
pub(super) type Refusals = BTreeMap<Name, (ErrorCode, String)>;

pub(super) async fn run(options: Options) -> Result<()> {
    let plan = PlanFile::read(&options.plan)?;
    let mut client = options.reporting.connect.client()?;
    let layout = Layout::query(&mut client, &[]).await?;
    let targets = plan.targets_for(&layout.cluster_id)?;
    let moving = &options.moving;
    let format = options.reporting.format();
    let all = targets.len();
    let mut refusals = moving.check(&layout, &targets);
    let failed = refusals.len();
    if failed > 0 {
        let mut outcomes = Outcomes::default();
        for target in targets {
            let refusal = refusals.remove(&target.name());
            outcomes.add(target.name(), target.replicas, "not begun", refusal);
        }
        print(&outcomes, format)?;
        bail!("{failed} of {all} partitions were refused, so nothing was changed");
    }
    auto::warn_of_undoing(&mut client, &layout, &targets).await?;
    let consequences = drops::consequences(&layout, &targets, moving.force);
    options
        .consent
        .obtain(consequences, options.dry_run.is_on)?;
    if options.dry_run.is_on {
        let mut outcomes = verify::outcomes(&mut client, &targets, refusals).await?;
        for one in &mut outcomes.partitions {
            if one.status == "elsewhere" {
                one.status = "would move";
            }
        }
        options.dry_run.note_unvalidated();
        return print(&outcomes, format);
    }
    let refusals = moving.begin(&mut client, &layout, &targets).await?;
    let failed = refusals.len();
    if failed == 0 && moving.wait {
        // The report is printed once, and shows how the moves have ended.
        let finished = moving.finish(&mut client, &targets).await;
        let outcomes = verify::outcomes(&mut client, &targets, refusals).await;
        let printed = outcomes.and_then(|outcomes| print(&outcomes, format));
        finished?;
        printed?;
        say("done: every partition is where the plan says");
        return Ok(());
    }
    print(
        &verify::outcomes(&mut client, &targets, refusals).await?,
        format,
    )?;
    if failed > 0 {
        bail!(
            "{failed} of {all} partitions were refused after the plan was checked: `ottla reassign cancel` cancels the other moves"
        );
    }
    moving.finish(&mut client, &targets).await
}

impl Moving {
    /// Returns the refusals, and warns if the moves would weaken the cluster.
    pub(super) fn check(&self, layout: &Layout, targets: &[Target]) -> Refusals {
        for warning in weakening::of_moves(layout, targets) {
            say(&format!("warning: {warning}"));
        }
        let refusals = check::obstacles(layout, targets)
            .into_iter()
            .filter(|(_, obstacle)| {
                !(self.changes_minimum && matches!(obstacle, check::Obstacle::BelowMinimum { .. }))
            })
            .filter_map(|(name, obstacle)| {
                let reason = match (obstacle.can_be_forced(), self.force) {
                    (true, true) => return None,
                    (true, false) => format!("{obstacle} (--force moves it anyway)"),
                    (false, _) => obstacle.to_string(),
                };
                Some((name, (obstacle.code(), reason)))
            });
        refusals.collect_tree()
    }

    /// Starts moves that have been checked. The throttle is set first, so that nothing is copied
    /// unthrottled.
    pub(super) async fn begin(
        &self,
        client: &mut Client,
        layout: &Layout,
        targets: &[Target],
    ) -> Result<Refusals> {
        let is_throttled = self.set_throttle(client, layout, targets).await?;
        // Choose the directories before assigning the replicas, so that new replicas are created in
        // the right place.
        let chosen = targets
            .iter()
            .flat_map(|one| one.directories().map(|(id, path)| (one.name(), id, path)));
        let mut refusals = directories::choose(client, chosen).await?;
        let changes = |one: &&Target| {
            layout
                .partitions
                .get(&one.name())
                .is_none_or(|now| now.replicas != one.replicas)
        };
        let wanted = targets
            .iter()
            .filter(changes)
            .filter(|one| !refusals.contains_key(&one.name()));
        let wanted: Vec<_> = wanted
            .map(|one| (one.name(), Some(one.replicas.clone())))
            .collect();
        let answered = moves::alter(client, &wanted).await?.into_iter();
        refusals.extend(answered.filter_map(|(name, refusal)| Some((name, refusal?))));
        if is_throttled && throttle::ends_by_itself(client).await? {
            self.set_throttle(client, layout, targets).await?;
        } else if is_throttled && !self.wait {
            say(
                "note: this cluster keeps the throttle after the moves: `ottla reassign throttle --off` removes it",
            );
        }
        Ok(refusals)
    }

    /// Returns whether a throttle was given and anything has to be copied.
    async fn set_throttle(
        &self,
        client: &mut Client,
        layout: &Layout,
        targets: &[Target],
    ) -> Result<bool> {
        let Some(rate) = self.throttle else {
            return Ok(false);
        };
        let copies = targets.iter().filter_map(|target| {
            let from = layout.partitions.get(&target.name())?.settled();
            let ongoing = Ongoing::between(&from, &target.replicas);
            (!ongoing.adding.is_empty()).then(|| (target.name(), ongoing))
        });
        let copies: BTreeMap<_, _> = copies.collect_tree();
        let has_directories = targets.iter().any(|one| one.directories().next().is_some());
        if copies.is_empty() && !has_directories {
            return Ok(false);
        }
        throttle::set(client, &copies, has_directories, rate).await?;
        Ok(true)
    }

    /// Waits for the started moves if `--wait` is given, and then elects their preferred leaders.
    pub(super) async fn finish(&self, client: &mut Client, targets: &[Target]) -> Result<()> {
        let names: BTreeSet<_> = targets.iter().map(Target::name).collect_tree();
        if self.wait {
            let outcomes = wait(client, targets, &names).await?;
            // If no partition of this plan is throttled, the brokers' rates may have been set for
            // something else.
            if self.throttle.is_some() || is_any_throttled(client, &names).await? {
                release(client, Finished::Partitions(&names)).await?;
            }
            let all = targets.len();
            let missed = outcomes.count(&["elsewhere", "absent"]);
            if missed > 0 {
                let hint = match outcomes.count(&["absent"]) {
                    0 => "",
                    _ => "; a topic also looks deleted if you have lost the Describe permission",
                };
                if hint.is_empty() && auto::is_on(client).await? == Some(true) {
                    bail!(
                        "{missed} of {all} moves were undone by automatic balancing, or were \
                         cancelled: the nodes' logs say why. To keep the plan's result, run `ottla \
                         reassign auto off` before you apply it again"
                    );
                }
                bail!(
                    "{missed} of {all} moves were cancelled, replaced or abandoned, or their \
                     topic was deleted: the nodes' logs say why, and the same command starts them \
                     again{hint}"
                );
            }
        }
        // For partitions that are still moving, the controller does this later.
        moves::prefer_leaders(client, &Vec::from_iter(names)).await
    }
}

/// Waits until none of these partitions is moving.
async fn wait(client: &mut Client, targets: &[Target], names: &BTreeSet<Name>) -> Result<Outcomes> {
    let mut polling = Polling::new(client.timeout());
    loop {
        let line = match Status::query(client, Some(names)).await {
            Ok(status) if status.is_empty() => {
                match verify::outcomes(client, targets, Refusals::new()).await {
                    Ok(outcomes) if outcomes.count(&["moving", "unknown"]) == 0 => {
                        return Ok(outcomes);
                    }
                    Ok(_) => Ok(
                        "waiting for brokers to say in which directories their replicas are"
                            .to_owned(),
                    ),
                    Err(error) => Err(error),
                }
            }
            Ok(status) => Ok(status.line()),
            Err(error) => Err(error),
        };
        polling.pause(line).await?;
    }
}
