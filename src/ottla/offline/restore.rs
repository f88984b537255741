//! The work of `ottla cluster restore`: a backup becomes the directories of a new node (decision
//! 0040).
//!
//! B2: the old cluster's prefix is only read. The new directories are written like those of an
//! import, and the cluster begins in the same way (decision 0038).

mod choice;
mod image;
mod judge;
mod logs;
mod report;
mod skipped;

use std::path::PathBuf;

use anyhow::{Context as _, Result};
use ottla_client::offline::import::Finding;
use ottla_client::offline::restore::{Progress, RestoreOutcome, RestoreReport, RestoreRequest};
use ottla_platform::collect::CollectTree as _;
use siphasher::sip128::SipHasher13;
use uuid::Uuid;

use super::target::{self, Target};
use crate::metadata::{MetadataImage, snapshot};
use crate::node::directories::{cluster_uuid, format_cluster_id};

/// Lists the backups, or restores one node.
pub(crate) fn run(request: &RestoreRequest, progress: Progress) -> Result<RestoreOutcome> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    if request.only_lists {
        return Ok(RestoreOutcome::Listed {
            backups: runtime.block_on(choice::list(request))?,
        });
    }
    let nodes = judge::brokers(request)?;
    let store = request
        .from
        .strip_prefix("file://")
        .map(PathBuf::from)
        .filter(|it| it.exists());
    let mut target = Target::check(&request.config, store.as_slice())?;
    let outcome = tokio::task::LocalSet::new()
        .block_on(&runtime, restore(request, &nodes, &mut target, progress));
    // This waits for the writes that are still under way after an error.
    drop(runtime);
    outcome
        .map(|report| RestoreOutcome::Restored(Box::new(report)))
        .map_err(|error| {
            if target.suspend() {
                return error
                    .context("the restore is incomplete. Repeat the command to continue it");
            }
            target.undo();
            target::explain(error, "restored")
        })
}

async fn restore(
    request: &RestoreRequest,
    nodes: &[i32],
    target: &mut Target,
    progress: Progress,
) -> Result<RestoreReport> {
    let config = &request.config;
    let racks = judge::racks(request, nodes)?;
    let mut chosen = choice::choose(request).await?;
    let skipped = skipped::empty(&mut chosen.backup, &request.skipped_topics)?;
    let secrets = judge::secrets(request, &chosen.backup)?;
    let plan = image::Plan {
        backup: &chosen.backup,
        url: &chosen.found.url,
        generation: chosen.generation,
        nodes,
        racks,
        secrets,
        keeps_records: request.keeps_records,
        pauses_mirrors: request.pauses_mirrors || request.keeps_records,
        own: &config.values,
    };
    let image = plan.image()?;
    judge::check_own_store(config, &image, &chosen.found.url)?;
    let raised = plan.raised_defaults()?.into_iter();
    let raised: Vec<_> = raised
        .map(|(name, value)| format!("-c {name}={value}"))
        .collect();
    let incarnation = incarnation(&plan, &image, &skipped, &raised);
    let jobs = logs::find(&chosen.backup, &image, config)?;
    let mut report = report::of(&plan, &image, config, &jobs)?;
    report.restore_id = format_cluster_id(incarnation);
    report.left_out.extend(skipped);
    report.choices = [request.choices(), raised].concat();
    report.warnings.extend(chosen.later_partial.map(|id| {
        format!("backup {id} is newer, but partial. `--backup {id} --dry-run` shows what it lacks.")
    }));

    if request.is_dry_run {
        let lack = target.lack_of_room(jobs.iter().map(|it| it.log.copy.bytes).sum());
        report.warnings.extend(lack.map(|it| it.to_string()));
        logs::restore(&jobs, &chosen, None, config, progress).await?;
    } else {
        target.resumable = jobs.iter().map(logs::Job::place).collect_tree();
        target.begin(
            cluster_uuid(&chosen.backup.cluster_id),
            incarnation,
            config.node_id,
            &[],
        )?;
        let written = logs::restore(&jobs, &chosen, Some(target), config, progress)
            .await
            .with_context(|| format!("backup {}", chosen.backup.moment_ms))?;
        target.finish(&written.entries, &snapshot::encode(&image)?)?;
        (report.abort_markers, report.done) = (written.abort_markers, true);
    }
    Ok(report)
}

/// An id that is equal on all nodes that were restored in the same way. Its generation is 0, so no
/// node of the old cluster can rejoin.
fn incarnation(
    plan: &image::Plan<'_>,
    image: &MetadataImage,
    skipped: &[Finding],
    raised: &[String],
) -> Uuid {
    // The image's digest would do, but it depends on the secrets.
    let origin = if image.remote().inherited_bytes() > 0 {
        plan.url
    } else {
        ""
    };
    let inputs = serde_json::json!([
        plan.backup.cluster_id,
        plan.backup.moment_ms,
        origin,
        skipped.iter().map(|it| &it.name).collect::<Vec<_>>(),
        plan.nodes,
        plan.secrets.is_some(),
        plan.keeps_records
    ]);
    let mut inputs = inputs.to_string();
    // Further inputs count only where they have an effect, so that a restore that an earlier
    // release began can be continued.
    if plan.pauses_mirrors && image.mirrors().iter().next().is_some() {
        inputs += "paused";
    }
    inputs += &raised.concat();
    if !plan.racks.is_empty() {
        inputs += &serde_json::json!(plan.racks).to_string();
    }
    let hash = SipHasher13::new().hash(inputs.as_bytes());
    super::incarnation::new(0, hash.as_bytes())
}
