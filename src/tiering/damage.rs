//! Determines which backups are damaged, because they need an object that the store has lost.

use std::collections::{BTreeMap, BTreeSet};

use ottla_remote::catalog::Entry;
use ottla_remote::damage::Inspection;
use ottla_remote::name::Directory;
use ottla_remote::sweep::Swept;
use ottla_remote::{Bucket, Result};

use super::Agent;
use super::judge::losses::{unexamined, with_losses};

pub(super) fn lost(object: &str) -> String {
    format!("the object {object} is missing or damaged")
}

/// The backups that a sweep's losses affect, each with the first reason.
pub(super) async fn after_sweep(
    agent: &Agent,
    bucket: &Bucket,
    swept: &Swept,
) -> Result<BTreeMap<i64, String>> {
    let mut found = BTreeMap::new();
    for (id, error) in &swept.unreadable {
        found.insert(*id, error.to_string());
    }
    // Keep the known damage, because only a sweep that has read every directory can show that a
    // loss was repaired.
    if !unexamined(swept).is_empty() {
        let backups = swept.backups.iter();
        found.extend(backups.filter_map(|it| Some((it.id, known(agent, it.id)?))));
    }
    let affected = with_losses(swept);
    let is_affected = |it: Directory| affected.contains(&it);
    if affected.is_empty() {
        return Ok(found);
    }
    let damaged: BTreeSet<_> = agent.losses.nonces();
    let inspection = Inspection::new(bucket, &damaged);
    for entry in &swept.backups {
        if let Some(reason) = of_entry(bucket, entry, &inspection, &is_affected).await? {
            found.insert(entry.id, reason);
        }
    }
    Ok(found)
}

/// Checks a backup that is being pinned, and returns the warning for the operator.
pub(super) async fn before_pin(agent: &Agent, bucket: &Bucket, entry: &Entry) -> Option<String> {
    let damaged = agent.losses.nonces();
    let inspection = Inspection::new(bucket, &damaged);
    let id = entry.id;
    match of_entry(bucket, entry, &inspection, &|_| true).await {
        Ok(None) => None,
        Ok(Some(reason)) => {
            announce(agent, id);
            Some(format!(
                "backup {id} is damaged, and cannot be restored completely: {reason}. See `ottla backup list`"
            ))
        }
        Err(error) => Some(format!(
            "backup {id} could not be checked for lost objects: {error}"
        )),
    }
}

/// The reason why the latest sweep found the backup damaged, if it did.
pub(super) fn known(agent: &Agent, id: i64) -> Option<String> {
    let findings = agent.scheduler.findings.borrow();
    findings.as_ref()?.damaged.get(&id).cloned()
}

/// Discards the findings so that they are computed again, unless they already list this backup as
/// damaged.
pub(super) fn announce(agent: &Agent, id: i64) {
    if known(agent, id).is_none() {
        agent.scheduler.findings.take();
    }
}

async fn of_entry(
    bucket: &Bucket,
    entry: &Entry,
    inspection: &Inspection<'_>,
    is_wanted: &dyn Fn(Directory) -> bool,
) -> Result<Option<String>> {
    match entry.read(bucket).await {
        Ok((backup, _)) => {
            let object = inspection.first_loss(&backup, is_wanted).await?;
            Ok(object.as_deref().map(lost))
        }
        Err(error) if error.is_loss() => Ok(Some(error.to_string())),
        Err(error) => Err(error),
    }
}
